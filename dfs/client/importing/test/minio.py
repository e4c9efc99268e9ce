"""One bucket of a MinIO, in memory, with the habits that matter to a move."""

import hashlib
import io
import json
from datetime import UTC, datetime
from types import SimpleNamespace
from urllib.parse import quote

from dfs.client.errors import FileNotFound, Unavailable
from dfs.client.sync.boto_service import BotoService

LOCKED = "<X-Amz-Object-Lock-Legal-Hold>ON</X-Amz-Object-Lock-Legal-Hold>"


class FakeMinio(BotoService):
    """
    :ivar objects: by key its versions, oldest first.  A delete marker has no ``body``.
    :ivar notifications: the ARN and the event of each rule.
    :ivar documents: by sub-resource, those of further settings.
    :ivar stored_as: what the listing says about the place and the shards of each version.
    :ivar in_flight: by bucket, how many PutObject requests its metrics show.
    :ivar has_bucket_metrics: an older MinIO has only those of the cluster.
    :ivar hook: is called with the name of each request before it, and with "erased" after each erased version.
    :ivar on_erase: is called with each version before it is erased.
    """

    def __init__(self, bucket="old", deployment="first", made_ms=1):
        self.url, self.now_ms = "http://minio.test", 1_700_000_000_000
        self.bucket = bucket
        self.deployment = deployment
        self.made_ms = made_ms
        self.documents = {}
        self.stored_as = "<StorageClass>STANDARD</StorageClass><Internal><K>2</K><M>2</M></Internal>"
        self.is_compressed = False
        self.on_erase = lambda version: None
        self.is_minio = self.allows_any_origin = True
        self.client, self.meta = self, SimpleNamespace(events=SimpleNamespace(register=lambda *_, **__: None))
        self.objects, self.uploads, self.versioning, self.parity, self.is_replicated = {}, [], "", 0, False
        self.notifications = []
        self.in_flight = {}
        self.has_bucket_metrics = True
        self.hook, self.is_dead = lambda step: None, False

    def put(self, key, body, is_locked=False):
        self.now_ms += 2000
        version_id = str(self.now_ms) if self.versioning else "null"
        etag = hashlib.md5(body or b"").hexdigest()
        version = SimpleNamespace(id=version_id, body=body, time_ms=self.now_ms, etag=etag, is_locked=is_locked)
        self.objects[key] = [*(each for each in self.objects.get(key, ()) if each.id != version_id), version]

    def _step(self, name):
        self.hook(name)
        if self.is_dead:
            raise Unavailable("killed")

    async def run(self, function, *arguments):
        return function(*arguments)

    request = run  # it repeats nothing, so that a kill ends the import

    async def call(self, operation, **parameters):
        self._step(operation)
        if not hasattr(self, operation):
            raise FileNotFound(operation)
        return getattr(self, operation)(**parameters)

    async def host_id(self, bucket):
        return ""

    async def probe_cors(self):
        pass

    async def identity(self, bucket):
        return ""

    async def buckets(self):
        return {self.bucket: self.made_ms}

    async def document(self, bucket, query, limit, path=""):
        if path.endswith("info"):
            drives = [{}] * 2 * max(1, self.parity)
            info = {"servers": [{"drives": drives}], "backend": {"standardSCParity": self.parity}}
            return json.dumps(info | {"deploymentID": self.deployment}).encode()
        for resource in query.keys() & self.documents.keys():
            return self.documents[resource].encode()
        if "versioning" in query:
            return f"<V><Status>{self.versioning}</Status></V>".encode()
        if "notification" in query:
            self._step("notification")
            rule = "<QueueConfiguration><Queue>{}</Queue><Event>{}</Event></QueueConfiguration>"
            return f"<N>{''.join(rule.format(*each) for each in self.notifications)}</N>".encode()
        if "versions" not in query:
            raise FileNotFound("no such setting")
        self._step("list")
        keys = (key for key in sorted(self.objects) if key.startswith(query["prefix"]))
        seen = (key for key in keys if key > query.get("key-marker", "") and key.rpartition("/")[0] not in self.objects)
        rows = "".join(_listed(key, each, self.stored_as) for key in seen for each in reversed(self.objects[key]))
        head = "<IsTruncated>false</IsTruncated><EncodingType>url</EncodingType>"
        return f"<ListVersionsResult>{head}{rows}</ListVersionsResult>".encode()

    async def metrics(self, path, limit):
        self._step("metrics")
        if path.endswith("cluster"):
            samples = [("minio_s3_requests", "", sum(self.in_flight.values()))]
        elif self.has_bucket_metrics:
            counts = {self.bucket: 0} | self.in_flight
            samples = [("minio_bucket_requests", f'bucket="{name}",', number) for name, number in counts.items()]
        else:
            raise FileNotFound(path)
        return "".join(
            f'{family}_inflight_total{{api="{api}",{label}server="127.0.0.1:9000"}} {value}\n'
            for family, label, number in samples
            for api, value in (("getobject", 2), ("putobject", number))
        ).encode()

    def get_object(self, Bucket, Key, VersionId="null"):
        self._step("get_object")
        for each in self.objects.get(Key, ()):
            if each.id == VersionId:
                answer = {"Body": io.BytesIO(each.body), "ETag": each.etag, "ContentLength": len(each.body)}
                return answer | {"ResponseMetadata": {"HTTPHeaders": {"etag": each.etag}}}
        raise FileNotFound(Key)

    def head_object(self, **at):
        answer = self.get_object(**at)
        if self.is_compressed:
            answer["ResponseMetadata"]["HTTPHeaders"]["x-minio-compressed"] = "s2"
        return answer

    def get_bucket_replication(self, Bucket):
        return {"Rules": self.is_replicated}

    def get_bucket_versioning(self, Bucket):
        return {"Status": self.versioning}

    def put_bucket_versioning(self, Bucket, VersioningConfiguration):
        self.versioning = VersioningConfiguration["Status"]

    def list_multipart_uploads(self, Bucket):
        return {"Uploads": [{"Key": key} for key in self.uploads]}

    def delete_objects(self, Bucket, Delete):
        for each in Delete["Objects"]:
            self.delete_object(Bucket, **each)
        return {}

    def delete_object(self, Bucket, Key, VersionId):
        assert not any(each.is_locked for each in self.objects[Key])
        self.on_erase(next(each for each in self.objects[Key] if each.id == VersionId))
        self.objects[Key] = [each for each in self.objects[Key] if each.id != VersionId]
        if not self.objects[Key]:
            del self.objects[Key]
        self._step("erased")
        return {}


def _listed(key, version, stored_as):
    time = datetime.fromtimestamp(version.time_ms / 1000, UTC).isoformat()
    fields = f"<Key>{quote(key)}</Key><VersionId>{version.id}</VersionId><LastModified>{time}</LastModified>"
    if version.body is None:
        return f"<DeleteMarker>{fields}</DeleteMarker>"
    metadata = f"<UserMetadata>{LOCKED * version.is_locked}</UserMetadata>{stored_as}"
    return f"<Version>{fields}<Size>{len(version.body)}</Size><ETag>{version.etag}</ETag>{metadata}</Version>"
