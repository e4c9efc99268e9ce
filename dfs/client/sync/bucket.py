"""The calls to an S3 service, made by boto3 on threads, and their errors as ours.

boto3 finds endpoint and credentials, signs, and repeats a request that failed.  A download that breaks off in the
middle is continued here.
"""

from __future__ import annotations

import hashlib
import re
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from operator import itemgetter
from typing import Any, TypeVar
from urllib.parse import parse_qsl, quote, urlencode

import boto3
import jwt
from attrs import Factory, frozen
from botocore import UNSIGNED
from botocore import exceptions as boto
from botocore.config import Config
from botocore.session import Session
from botocore.utils import parse_timestamp
from xxhash import xxh3_128

from dfs.client.errors import BadRequest, ChunkUnreadable, DFSError, FileNotFound, PermissionDenied, Unavailable
from dfs.client.sync.bucket_settings import SETTINGS, BucketSetting
from dfs.client.sync.compare import Entry, Listing
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock
from dfs.runtime.settings import pasted

T = TypeVar("T")

RESUMES = 3
"""How often in a row a download is continued without getting any further."""

MOST_FAILURES = 32
"""If the service fails on so many requests in a row, it is taken to be down or full."""

TOKEN_SECONDS = 3600

CHECKSUM_HEADER = "x-amz-checksum-"

MINIO_OWNER = {"DisplayName": "minio", "ID": "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"}
"""Of the buckets of every MinIO.  It shows one behind a proxy that replaces the header Server, as nginx does."""

KEYS = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or choose a profile with --profile"
ADDRESS = "check --endpoint-url or AWS_ENDPOINT_URL"
PADDED = "AWS_SECRET_ACCESS_KEY begins or ends with a space; remove that, unless it belongs to the key"
BROKEN = (boto.ConnectionError, boto.HTTPClientError, boto.IncompleteReadError)
HINTS = {
    "InvalidAccessKeyId": f"{ADDRESS}, and {KEYS}",
    "SignatureDoesNotMatch": KEYS,
    "RequestTimeTooSkewed": "correct the clock of this machine",
    "NoSuchBucket": "check its name; dfs does not create buckets",
    "NoSuchKey": "it was deleted during the run; run the same command again",
    "PreconditionFailed": "it was replaced during the run; run the same command again",
    "InvalidObjectState": "it is archived; restore it first",
}


class Refused(BadRequest):
    """The service refused one request.  Others may succeed."""


class Replaced(Refused):
    """The object is no longer the one that was listed."""


class ServiceFailed(DFSError):
    """The service failed on one request, however often it was repeated."""

    exit_code = 5


class Unsupported(ServiceFailed):
    """The service does not have this operation."""


class NotAllowed(Refused):
    """Some services say so instead."""


UNSUPPORTED = (Unsupported, NotAllowed)
BY_CODE = {"NotImplemented": Unsupported, "MethodNotAllowed": NotAllowed, "PreconditionFailed": Replaced}

UNANSWERED = (PermissionDenied, Refused, ServiceFailed, FileNotFound)
"""What comes of a question that the keys may not ask, or that the service does not know."""


@frozen
class _Resource:
    """What a GetObject asks for instead of an object.

    :ivar url: "" for that of the bucket.
    :ivar credentials: headers that take the place of the signature.
    """

    url: str
    query: str
    credentials: Mapping[str, str] = Factory(dict)


class Service:
    """One S3 endpoint.  Creating it blocks, and raises CommandFailed.

    :param patience: seconds without an answer after which a request is repeated.
    :ivar now_ms: the time of its last answer, by its own clock.
    """

    _hints = HINTS

    def __init__(
        self, threads: IThreads, endpoint: str | None, profile: str | None, patience: float, pool: int
    ) -> None:
        self._threads = threads
        self._failures = self.now_ms = 0
        self.is_minio = self.allows_any_origin = False
        self._buckets: dict[str, int | None] | None = None
        self._asking = Lock()
        config = Config(
            connect_timeout=patience, read_timeout=patience, max_pool_connections=pool, signature_version="s3v4",
            # Many services refuse the checksums that boto3 adds by default.  All of them check Content-MD5.
            request_checksum_calculation="when_required", response_checksum_validation="when_required",
        )  # fmt: skip
        try:
            session = Session(profile=profile)
            session.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=_timestamp)
            if profile and not endpoint:  # AWS_ENDPOINT_URL would win, and it often names the cluster's own gateway
                endpoint = session.get_scoped_config().get("endpoint_url")
            self.client = boto3.Session(botocore_session=session).client("s3", endpoint_url=endpoint, config=config)
            credentials = session.get_credentials()
        except (boto.BotoCoreError, ValueError) as error:
            raise CommandFailed(f"cannot use S3: {error}", "check the flags and the AWS configuration", 2) from error
        if credentials is None:
            raise CommandFailed("no S3 credentials were found", KEYS, 7)
        if credentials.method == "env":  # the client signs with this object
            credentials.access_key = pasted(credentials.access_key)
            credentials.token = credentials.token and pasted(credentials.token)
            secret = credentials.secret_key = pasted(credentials.secret_key, keeps_spaces=True)
            self._hints = HINTS if secret == pasted(secret) else HINTS | {"SignatureDoesNotMatch": PADDED}
        self._credentials = credentials
        self.access_key: Callable[[], str] = lambda: credentials.access_key  # it may block
        self.url: str = self.client.meta.endpoint_url
        for operation in ("PutObject", "CreateMultipartUpload"):
            self.client.meta.events.register(f"provide-client-params.s3.{operation}", _keep_headers)
            self.client.meta.events.register(f"before-call.s3.{operation}", _send_headers)
        self.client.meta.events.register("provide-client-params.s3.GetObject", _keep_resource)
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_resource)
        self.client.meta.events.register_first("choose-signer.s3.GetObject", _sign_unless_token)
        self.client.meta.events.register("after-call.s3", self._note_time)

    def _note_time(self, http_response: Any, **_: Any) -> None:
        with suppress(ValueError, OverflowError):  # without a time, nothing counts as old
            self.now_ms = int(parsedate_to_datetime(http_response.headers.get("date", "")).timestamp()) * 1000

    def ask_for_checksums(self) -> None:
        """From now on, downloads have the checksum that their object was stored with."""
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_checksum)

    async def run(self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function that uses ``client`` on a thread.  Raises DFSError."""
        try:
            with self._translated():
                result: T = await self._threads.run(function, *arguments)
        except ServiceFailed as error:
            self._failures += not isinstance(error, Unsupported)
            if self._failures < MOST_FAILURES:
                raise
            message = f"{MOST_FAILURES} requests in a row failed; {error.message}"
            raise Unavailable(message, "run the same command again when the service has recovered") from error
        self._failures = 0
        return result

    async def call(self, operation: str, **parameters: Any) -> Any:
        """Make one request.  Raises DFSError."""
        return await self.run(lambda: getattr(self.client, operation)(**parameters))

    async def document(self, bucket: str, query: Mapping[str, str], most: int, path: str = "") -> bytes:
        """GET a resource of a bucket as it is, or else what lies at ``path``.  It may have ``most`` bytes."""
        resource = _Resource(path and self.url.rstrip("/") + path, urlencode(query, quote_via=quote))
        return await self.run(self._fetch, bucket, resource, most, path or f"/{bucket}?{next(iter(query))}")

    async def metrics(self, path: str, limit: int) -> bytes:
        """GET a page of MinIO's metrics, which takes a token instead of a signature.  It may have ``limit`` bytes."""

        def fetch() -> bytes:
            keys = self._credentials.get_frozen_credentials()
            claims = {"sub": keys.access_key, "iss": "prometheus", "exp": self.now_ms // 1000 + TOKEN_SECONDS}
            secret = _hmac_block(keys.secret_key)
            headers = {"Authorization": f"Bearer {jwt.encode(claims, secret, 'HS512')}"}
            if keys.token:
                headers["X-Amz-Security-Token"] = keys.token
            return self._fetch("minio", _Resource(self.url.rstrip("/") + path, "", headers), limit, path)

        return await self.run(fetch)

    def _fetch(self, bucket: str, resource: _Resource, limit: int, title: str, tries: int = RESUMES) -> bytes:
        """Send a GetObject with another URL, because boto3 parses the answer of every other operation.  It blocks."""
        try:
            with closing(self.client.get_object(Bucket=bucket, Key="-", Resource=resource)["Body"]) as body:
                if len(content := bytes(body.read(limit))) == limit or body.read(1):
                    raise Refused(f"{self.url} has sent a document of more than {limit >> 20} MiB")
                return content
        except boto.ClientError as error:
            error.operation_name = f"GET {title}"
            raise
        except (boto.ResponseStreamingError, boto.IncompleteReadError):
            if tries == 1:
                raise
        return self._fetch(bucket, resource, limit, title, tries - 1)

    async def host_id(self, bucket: str) -> str:
        """The header by which a service tells which of its machines answered.  A gateway of dfs names its cluster.

        Call it first: it also learns whether the service is MinIO."""
        answer = await (self.call("list_objects_v2", Bucket=bucket, MaxKeys=1) if bucket else self.call("list_buckets"))
        if answer["ResponseMetadata"]["HTTPHeaders"].get("server", "").startswith("MinIO"):
            self.is_minio = True
            self.client.meta.events.register("before-call.s3.GetObject", _ask_for_tags, unique_id="dfs-tags")
        return str(answer["ResponseMetadata"].get("HostId", ""))

    async def probe_cors(self) -> None:
        """Sets ``allows_any_origin``.  MinIO has one list of origins for all buckets, which S3 does not show."""
        self.client.meta.events.register("before-call.s3.ListBuckets", _send_origin)
        answer = await self.call("list_buckets")
        self.allows_any_origin = "access-control-allow-origin" in answer["ResponseMetadata"]["HTTPHeaders"]

    async def buckets(self) -> dict[str, int | None]:
        """The names of all buckets, each with the wall time in ms at which it was made."""
        pages: list[Any] = await self.run(list, self.client.get_paginator("list_buckets").paginate())
        self.is_minio |= pages[0].get("Owner") == MINIO_OWNER
        found = [bucket for page in pages for bucket in page.get("Buckets", ())]
        return {each["Name"]: _time_ms(each, "CreationDate") if "CreationDate" in each else None for each in found}

    async def identity(self, bucket: str) -> str:
        """Tells a bucket from one of the same name that is at another address, or was made anew.  It is "" if the keys
        may not list the buckets."""
        async with self._asking:
            if self._buckets is None:
                try:
                    self._buckets = await self.buckets()
                except UNANSWERED:
                    self._buckets = {}
        if (made_ms := self._buckets.get(bucket)) is None:
            return ""
        return hashlib.sha256(ascii((self.url.rstrip("/"), bucket, made_ms)).encode()).hexdigest()[:12]

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except boto.ClientError as error:
            found, status = error.response.get("Error", {}), error.response["ResponseMetadata"]["HTTPStatusCode"]
            code = found.get("Code") or str(status)
            kinds: dict[int, type[DFSError]] = {401: PermissionDenied, 403: PermissionDenied, 404: FileNotFound}
            kind = kinds.get(status, ServiceFailed if status >= 500 or status == 429 else Refused)
            kind = ServiceFailed if "Quota" in code else kind  # it is full, whether it says so by 400 or by 403
            kind = BY_CODE.get(code, kind)
            message = f"{self.url} answered {code} to {error.operation_name}: {found.get('Message') or 'no reason'}"
            raise kind(message, self._hints.get(code, "")) from error
        except boto.SSLError as error:
            raise Unavailable(str(error), "if the certificate is your own, name it in AWS_CA_BUNDLE") from error
        except boto.ConnectionError as error:
            raise Unavailable(f"{self.url} does not answer: {error}", f"{ADDRESS}, then run this again") from error
        except BROKEN as error:  # some services hang up on an object that they refuse, so the others are still tried
            raise ServiceFailed(f"{self.url} did not finish its answer: {error}", "run this again") from error
        except boto.BotoCoreError as error:
            raise Refused(" ".join(str(error).split())) from error


def _keep_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """Our parameter ``Headers`` is sent as it is.  boto3 would refuse metadata that is not ASCII, and parse Expires."""
    context["dfs_headers"] = params.pop("Headers")


def _send_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    params["headers"].update(context["dfs_headers"])


def _keep_resource(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    context["dfs_resource"] = params.pop("Resource", None)


def _ask_for_resource(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    if resource := context["dfs_resource"]:
        params["url"] = f"{resource.url or params['url'].removesuffix('-')}?{resource.query}".removesuffix("?")
        params["headers"].update(resource.credentials)


def _sign_unless_token(context: dict[str, Any], **_: Any) -> object:
    resource = context.get("dfs_resource")
    return UNSIGNED if resource and resource.credentials else None


def _hmac_block(secret: str) -> bytes:
    """Pad a secret with zeros, as HMAC does itself.  PyJWT warns of the short secrets that MinIO allows."""
    return secret.encode().ljust(hashlib.sha512().block_size, b"\0")


def _ask_for_checksum(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """
    Request the stored checksum by a header.  The parameter would make boto3 compute it, which fails for a resumed
    download.
    """
    if not context["dfs_resource"]:
        params["headers"][f"{CHECKSUM_HEADER}mode"] = "ENABLED"


def _ask_for_tags(params: dict[str, Any], **_: Any) -> None:
    """MinIO then sends an object's tags along with it, which saves a request for each."""
    params["headers"]["x-amz-tagging-directive"] = "ACCESS"


def _send_origin(params: dict[str, Any], **_: Any) -> None:
    params["headers"]["Origin"] = "http://any.invalid"


def _timestamp(text: str) -> datetime:
    """botocore's own parser takes most of the time of a listing."""
    try:
        return datetime.fromisoformat(text) if text.endswith("Z") else parsedate_to_datetime(text)
    except ValueError:
        parsed: datetime = parse_timestamp(text)
        return parsed


def _time_ms(listed: dict[str, Any], key: str = "LastModified") -> int:
    time: datetime = listed[key]
    return round(time.timestamp() * 1000)


def _newness(listed: dict[str, Any]) -> tuple[int, bool, bool]:
    return _time_ms(listed), bool(listed.get("IsLatest")), "Size" in listed


def _md5(data: bytes = b"") -> Any:
    return hashlib.md5(data, usedforsecurity=False)


@frozen
class Bucket:
    """The objects of a bucket whose keys begin with ``prefix``.  With ``until_ms``, as its versions show them at
    that time.  Those are only read."""

    service: Service
    name: str
    prefix: str
    until_ms: int | None = None

    def at(self, path: str, version: str = "") -> dict[str, str]:
        """The parameters that name an object."""
        return {"Bucket": self.name, "Key": self.prefix + path} | ({"VersionId": version} if version else {})

    async def settings(self, among: Iterable[BucketSetting] = SETTINGS) -> AsyncIterator[str]:
        """The title of each setting that the bucket has, or that could not be read.  Raises Unavailable."""
        for row in among:
            try:
                if row.probe and row.probe.is_set(await self.service.call(row.probe.operation, Bucket=self.name)):
                    yield row.title
            except Unavailable:
                raise
            except DFSError as error:
                if not isinstance(error, (FileNotFound, *UNSUPPORTED)):
                    yield f"{row.title} (could not be read)"

    def entries(self) -> Listing:
        """Every object, by its path below the prefix, in the service's order."""
        return self._present() if self.until_ms is None else self._past(self.until_ms)

    async def _past(self, until_ms: int) -> Listing:
        """
        Yield each key's newest version up to ``until_ms``, unless that is a delete marker.

        Versions and markers come in two lists.  Where their times cannot tell the order, the version counts.
        """
        paginator = self.service.client.get_paginator("list_object_versions")
        pages, best = iter(paginator.paginate(Bucket=self.name, Prefix=self.prefix)), None
        while (page := await self.service.run(next, pages, None)) is not None:
            for found in sorted((*page.get("Versions", ()), *page.get("DeleteMarkers", ())), key=itemgetter("Key")):
                if best and best["Key"] != found["Key"]:
                    if "Size" in best:
                        yield self._listed(best)
                    best = None
                if _time_ms(found) <= until_ms and (not best or _newness(found) > _newness(best)):
                    best = found
        if best and "Size" in best:
            yield self._listed(best)

    async def versions(self, path: str) -> AsyncIterator[Entry]:
        """Yield the versions of one object, newest first, without delete markers."""
        paginator, key = self.service.client.get_paginator("list_object_versions"), self.prefix + path
        pages = iter(paginator.paginate(Bucket=self.name, Prefix=key))
        while (page := await self.service.run(next, pages, None)) is not None:
            for found in page.get("Versions", ()):
                if found["Key"] == key:
                    yield self._listed(found)[1]

    def _listed(self, found: dict[str, Any]) -> tuple[str, Entry]:
        etag, version = found.get("ETag", "").strip('"'), found.get("VersionId") or ""
        entry = Entry(found["Size"], _time_ms(found) * 10**6, etag=etag, version=version)
        return found["Key"].removeprefix(self.prefix), entry

    async def has_versions(self) -> bool | None:
        """Whether versioning is on.  None if the keys may not ask."""
        try:
            answer = await self.service.call("get_bucket_versioning", Bucket=self.name)
        except UNANSWERED:
            return None
        return bool(answer.get("Status") == "Enabled")

    async def _present(self) -> Listing:
        pages = iter(
            self.service.client.get_paginator("list_objects_v2").paginate(Bucket=self.name, Prefix=self.prefix)
        )
        while (page := await self.service.run(next, pages, None)) is not None:
            if "IsTruncated" not in page or (page["IsTruncated"] and not page.get("NextContinuationToken")):
                raise Refused(f"{self.service.url} does not list objects as S3 does (ListObjectsV2)", ADDRESS)
            for found in page.get("Contents", ()):
                yield self._listed(found)

    async def head(self, path: str, version: str = "") -> Entry:
        """Look up an object and its headers.  Raises FileNotFound."""
        found = await self.service.call("head_object", **self.at(path, version))
        headers, etag = found["ResponseMetadata"]["HTTPHeaders"], found.get("ETag", "").strip('"')
        return Entry(found.get("ContentLength", 0), etag=etag, headers=headers)

    async def send(self, operation: str, path: str, body: bytes, **parameters: Any) -> str:
        """Upload an object or a part with its MD5, which the service verifies.  Returns the ETag."""

        def send() -> str:
            digest = b64encode(_md5(body).digest()).decode()
            call = getattr(self.service.client, operation)
            return str(call(**self.at(path), Body=body, ContentMD5=digest, **parameters)["ETag"])

        return await self.service.run(send)


class Download:
    """An object that is read from beginning to end, and compared with its ETag.  Everything here blocks.

    The ETag is the MD5 of the bytes.  For a multipart upload it is the MD5 of the parts' MD5s, so the service is asked
    for the length of each part.  That of an object encrypted with KMS says nothing about the bytes.

    :ivar is_verified: false if only the length can be checked.
    :ivar fast_hash: of the bytes so far.
    :ivar etag: at the end, the ETag for a copy.
    """

    def __init__(self, bucket: Bucket, path: str, use_etag: bool, version: str = "") -> None:
        self._client, self._object = bucket.service.client, bucket.at(path, version)
        answer = self._client.get_object(**self._object)
        self._body = answer["Body"]
        self._version = {**self._object, "IfMatch": answer["ETag"]}
        self.headers: dict[str, str] = answer["ResponseMetadata"]["HTTPHeaders"]
        self.size: int = answer["ContentLength"]
        self.etag: str = answer["ETag"].strip('"').lower()
        self.tags = parse_qsl(self.headers.get("x-amz-tagging", ""), keep_blank_values=True)
        if len(self.tags) != answer.get("TagCount", 0):
            tags = self._client.get_object_tagging(**self._object)["TagSet"]
            self.tags = [(tag["Key"], tag["Value"]) for tag in tags]
        self.done, self.fast_hash = 0, xxh3_128()
        form = re.fullmatch(r"[0-9a-f]{32}(?:-([1-9]\d*))?", self.etag)
        self.is_verified = use_etag and bool(form) and not answer.get("ServerSideEncryption", "").startswith("aws:kms")
        self._part_ends = self._ends(int(form[1])) if self.is_verified and form and form[1] else []
        self._digests: list[bytes] = []
        self._digest = _md5()

    @property
    def checksum(self) -> str:
        """The object's checksum in the format of the property CHECKSUM, or ""."""
        for name, value in self.headers.items():
            if name.startswith(CHECKSUM_HEADER) and not name.endswith(("-type", "-algorithm")):
                return f"{name.removeprefix(CHECKSUM_HEADER).upper()}:{value}"
        return ""

    def _ends(self, count: int) -> list[int]:
        """Where each part ends.  None are returned if the service does not tell."""
        ends = [0]
        for number in range(1, count + 1):
            try:
                part = self._client.head_object(**self._version, PartNumber=number)
            except boto.ClientError as error:
                if error.response["ResponseMetadata"]["HTTPStatusCode"] not in (400, 416, 501):
                    raise
                break
            if part.get("PartsCount") != count:
                break
            ends.append(ends[-1] + part["ContentLength"])
        self.is_verified = len(ends) == count + 1 and ends[-1] == self.size
        return ends[1:] if self.is_verified else []

    def read(self, length: int) -> bytes:
        """The next bytes, fewer only at the end.  The last call raises ChunkUnreadable if the bytes are wrong."""
        pieces, end = [], min(self.size, self.done + length)
        while self.done < end:
            pieces.append(self._read(min([end, *self._part_ends[len(self._digests) :][:1]]) - self.done))
            self._digest.update(pieces[-1])
            self.fast_hash.update(pieces[-1])
            self.done += len(pieces[-1])
            while self._part_ends[len(self._digests) :][:1] == [self.done]:
                self._digests.append(self._digest.digest())
                self._digest = _md5()
        if self.done == self.size:
            self._finish()
        return b"".join(pieces)

    def _read(self, length: int) -> bytes:
        for _ in range(RESUMES):
            try:
                return bytes(self._body.read(length)) if length else b""
            except BROKEN:
                self._body.close()
                answer = self._client.get_object(**self._version, Range=f"bytes={self.done}-")
                self._body = answer["Body"]
                if answer["ContentLength"] != self.size - self.done:
                    break
        raise ServiceFailed(f"the download broke off after {self.done} of {self.size} bytes", "run this again")

    def _finish(self) -> None:
        found = self._digest.hexdigest()
        if self._part_ends:
            self._digests += [_md5().digest()] * (len(self._part_ends) - len(self._digests))  # those of an empty object
            found = f"{_md5(b''.join(self._digests)).hexdigest()}-{len(self._digests)}"
        if self.is_verified and found != self.etag:
            hint = "it is damaged at the source or on the way; if this service's ETags are not MD5s, add --ignore-etags"
            raise ChunkUnreadable(f"its bytes have the MD5 {found}, but its ETag is {self.etag}", hint)
        if "-" not in self.etag:
            self.etag = found

    def close(self) -> None:
        """Give up the connection, unless all was read."""
        if self.done < self.size:
            self._body.close()
        else:
            self._body.read()  # puts the connection back into the pool
