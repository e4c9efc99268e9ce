"""The S3 gateway of a real cluster, used by boto3 and by hand."""

import hashlib
import os
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path
from random import Random

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from dfs.cli.cluster.config import free_ports
from dfs.cli.cluster.processes import TWISTD
from dfs.gateway.test.clients import REGION, boto_client, client_environment, run_script
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase

BOX = {"Bucket": "box"}
LARGE = Random(1).randbytes(5 << 20)


def keys_of(document):
    return document["access_key_id"], document["secret_access_key"]


def outcome(call, **arguments):
    """The error code of a call on the bucket, "" for none."""
    try:
        call(**BOX | arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


class S3Tests(ServeCase):
    def test_gateway(self):
        """The gateway keeps the promises of doc/s3.md."""
        served = self.serve_new(3, DFS_READ_GRACE="600")
        self.url, self.keys = self.gateway_url, self.admin_keys()
        self.s3 = boto_client(self.url, self.keys)
        self.shared_with_the_command()
        self.listings()
        self.nothing_half_stored()
        self.one_writer_wins()
        self.completed_twice()
        self.ranges()
        self.rights()
        self.no_false_promises()
        self.tags_and_cors()
        self.second_gateway()
        self.rules_go_with_their_bucket()
        self.outlives_the_cluster_key()
        self.assertNotIn("Traceback", served.errors)

    def send(self, method, path, body=b"", headers=(), url=None):
        """Sign and send a request just as it is given; its connection."""
        url = url or self.url
        request = AWSRequest(method, url + path, {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD", **dict(headers)})
        SigV4Auth(Credentials(*self.keys), "s3", REGION).add_auth(request)
        connection = HTTPConnection(url.removeprefix("http://"), timeout=TIMEOUT)
        self.addCleanup(connection.close)
        connection.request(method, path, body, dict(request.headers))
        return connection

    def get(self, key, **arguments):
        return self.s3.get_object(**BOX, Key=key, **arguments)["Body"].read()

    def shared_with_the_command(self):
        """Each sees the other's files, and a bucket outlives its last object."""
        self.dfs("upload", "--file", "-", "--name", "box/put.txt", data=b"by the command")
        found = self.s3.get_object(**BOX, Key="put.txt")
        self.assertEqual((found["Body"].read(), found["ContentType"]), (b"by the command", "text/plain"))
        self.assertRegex(found["ETag"], '^"[0-9a-f]{32}-1"$')
        self.s3.delete_object(**BOX, Key="put.txt")
        self.assertEqual(self.s3.list_objects_v2(**BOX)["KeyCount"], 0)
        etag = self.s3.put_object(**BOX, Key="kept", Body=b"by S3")["ETag"]
        self.assertEqual((etag, self.dfs("cat", "box/kept")), (f'"{hashlib.md5(b"by S3").hexdigest()}"', "by S3"))

    def listings(self):
        """Pages of one give each key and prefix once, in byte order."""
        for key in ("l/", "l/a", "l/a+b/c", "l/a/b", "l/a/c", "l/é <&\x01"):
            self.s3.put_object(**BOX, Key=key)
        for operation in ("list_objects", "list_objects_v2", "list_object_versions"):
            pages = self.s3.get_paginator(operation).paginate(**BOX, Prefix="l/", Delimiter="/", MaxKeys=1)
            found = pages.search("[Contents[].Key, Versions[].Key, CommonPrefixes[].Prefix][]")
            self.assertEqual(list(found), ["l/", "l/a", "l/a+b/", "l/a/", "l/é <&\x01"])

    def nothing_half_stored(self):
        """A client that lies or vanishes changes neither an object nor a part."""
        upload = {**BOX, "Key": "kept", "UploadId": self.s3.create_multipart_upload(**BOX, Key="kept")["UploadId"]}
        part = f"/box/kept?partNumber=1&uploadId={upload['UploadId']}"
        streaming = {"X-Amz-Content-SHA256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER"}
        trailing = {**streaming, "x-amz-trailer": "x-amz-checksum-crc32"}
        for path, data in (("/box/kept", b"small"), ("/box/kept", LARGE), (part, b"small")):
            vanishing = self.send("PUT", path, data, {"Content-Length": str(len(data) + 1)})
            vanishing.sock.shutdown(socket.SHUT_WR)
            self.assertRaises(ConnectionError, vanishing.getresponse)
            framed = b"%x\r\n%s\r\n0\r\n" % (len(data), data)
            for code, body, headers in [
                (b"BadDigest", data, {"Content-MD5": "A" * 22 + "=="}),
                (b"BadDigest", data, {"x-amz-checksum-crc32c": "AAAAAA=="}),
                (b"XAmzContentSHA256Mismatch", data, {"X-Amz-Content-SHA256": "0" * 64}),
                (b"BadDigest", framed + b"x-amz-checksum-crc32:AAAAAA==\r\n\r\n", trailing),
                (b"MalformedTrailerError", framed, trailing),
                (b"IncompleteBody", framed[:-3], streaming),
                (b"IncompleteBody", framed, {**streaming, "x-amz-decoded-content-length": str(len(data) + 1)}),
                (b"IncompleteBody", framed, {**streaming, "x-amz-decoded-content-length": str(len(data) - 1)}),
            ]:
                self.assertIn(code, self.send("PUT", path, body, headers).getresponse().read())
        self.assertEqual(self.get("kept"), b"by S3")
        self.assertNotIn("Parts", self.s3.list_parts(**upload))

    def one_writer_wins(self):
        def race(bodies, **condition):
            with ThreadPoolExecutor(4) as pool:
                codes = list(pool.map(lambda b: outcome(self.s3.put_object, Key="lock", Body=b, **condition), bodies))
            self.assertEqual(sorted(codes), ["", *["PreconditionFailed"] * 3])
            self.assertEqual(self.get("lock"), bodies[codes.index("")])

        race([b"the same"] * 4, IfNoneMatch="*")
        race([b"1", b"2", b"3" * 70_000, b"4" * 70_000], IfMatch=hashlib.md5(b"the same").hexdigest())

    def completed_twice(self):
        """The same answer, at once and later; neither that nor an abort harms what has the name."""
        s3, name = self.s3, {**BOX, "Key": "parts"}
        upload = {
            **name,
            "UploadId": s3.create_multipart_upload(**name, ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")[
                "UploadId"
            ],
        }
        etags = {n: s3.upload_part(**upload, PartNumber=n, Body=body)["ETag"] for n, body in ((7, b"end"), (2, LARGE))}
        parts = [{"PartNumber": n, "ETag": etags[n]} for n in (2, 7)]

        def complete(_=None):
            return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}) | {"ResponseMetadata": 0}

        with ThreadPoolExecutor(2) as pool:
            first, second = pool.map(complete, range(2))
        self.assertEqual(outcome(s3.abort_multipart_upload, **upload), "NoSuchUpload")
        other = {"Parts": parts[:1]}
        self.assertEqual(outcome(s3.complete_multipart_upload, **upload, MultipartUpload=other), "NoSuchUpload")
        self.assertEqual(self.get("parts", PartNumber=2), b"end")
        reading = s3.get_object(**name)  # boto3 compares the checksum with the bytes
        s3.put_object(**name, Body=b"newer")
        self.assertEqual([second, complete(), self.get("parts")], [first, first, b"newer"])
        self.assertEqual(reading["ChecksumCRC32"], first["ChecksumCRC32"])
        self.assertTrue(reading["Body"].read() == LARGE + b"end")

    def ranges(self):
        for text, data in {"1-1": b"y", "3-": b"S3", "-2": b"S3", "-9": b"by S3", f"4-{10**25}": b"3"}.items():
            self.assertEqual(self.get("kept", Range=f"bytes={text}"), data)
        for text in ("5-", "-0", f"{10**25}-"):
            self.assertEqual(outcome(self.s3.get_object, Key="kept", Range=f"bytes={text}"), "InvalidRange")

    def rights(self):
        self.s3.create_bucket(Bucket="other")
        keys = keys_of(self.document("user", "add", "ann", "--allow", "box/ann/:read,write,list"))
        ann = boto_client(self.url, keys)
        ann.create_bucket(**BOX)
        ann.put_object(**BOX, Key="ann/file", Body=LARGE)
        self.assertTrue(ann.get_object(**BOX, Key="ann/file")["Body"].read() == LARGE)
        self.assertEqual([each["Name"] for each in ann.list_buckets()["Buckets"]], ["box"])
        pages = ann.get_paginator("list_objects_v2").paginate(**BOX, MaxKeys=1)
        self.assertEqual(list(filter(None, pages.search("Contents[].Key"))), ["ann/file"])
        refused = [
            outcome(ann.get_object, Key="kept"),
            outcome(ann.put_object, Key="kept"),
            outcome(ann.delete_object, Key="ann/file"),
            outcome(ann.copy_object, Key="ann/copy", CopySource="box/kept"),
            outcome(ann.create_bucket, Bucket="anns"),
            outcome(ann.delete_bucket, Bucket="other"),
            outcome(ann.delete_bucket_lifecycle),
            outcome(ann.delete_bucket_cors),
            outcome(ann.delete_objects, Delete={"Objects": [{"Key": "kept"}]}),  # she may delete nothing here
        ]
        self.assertEqual(refused, ["AccessDenied"] * len(refused))
        self.assertEqual(outcome(boto_client(self.url, (keys[0], "wrong")).list_objects), "SignatureDoesNotMatch")
        self.assertEqual(outcome(boto_client(self.url, ("who", keys[1])).list_objects), "InvalidAccessKeyId")
        self.dfs("user", "revoke", "ann")
        self.assertIn(outcome(ann.get_object, Key="ann/file"), ("AccessDenied", "InvalidAccessKeyId"))

    def no_false_promises(self):
        """What is not supported is refused, and not taken for a plainer request."""
        tiered = {"Status": "Enabled", "Filter": {}, "Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}
        refused = [
            outcome(self.s3.put_object, Key="kept", ServerSideEncryption="AES256"),
            outcome(self.s3.put_object, Key="kept", WriteOffsetBytes=5),
            outcome(self.s3.delete_bucket_replication, Bucket="other"),
            outcome(self.s3.put_bucket_versioning, VersioningConfiguration={"MFADelete": "Enabled"}),
            outcome(self.s3.put_bucket_lifecycle_configuration, LifecycleConfiguration={"Rules": [tiered]}),
        ]
        self.assertEqual(refused, ["NotImplemented"] * len(refused))
        hold = {"Key": "kept", "LegalHold": {"Status": "ON"}}
        self.assertEqual(outcome(self.s3.put_object_legal_hold, **hold), "InvalidRequest")
        self.assertEqual(outcome(self.s3.delete_object, Key="kept", VersionId="7"), "NoSuchVersion")
        self.assertEqual(outcome(self.s3.put_object, Key="kept", Metadata={"dfs.link": "x"}), "InvalidArgument")
        self.assertEqual(outcome(self.s3.put_object, Key="kept", Metadata={"a": "x" * 9000}), "MetadataTooLarge")
        entity = b'<!DOCTYPE d [<!ENTITY k "kept">]><Delete><Object><Key>&k;</Key></Object></Delete>'
        self.assertIn(b"MalformedXML", self.send("POST", "/box?delete", entity).getresponse().read())
        for query in ("prefix", "marker", "delimiter", "uploads&prefix", "uploads&key-marker", "max-keys"):
            self.assertEqual(self.send("GET", f"/box?{query}={'x' * 20_000}").getresponse().status, 400, query)
        self.assertEqual(self.get("kept"), b"by S3")

    def tags_and_cors(self):
        tags = [{"Key": "a b", "Value": "ü&"}]
        self.s3.put_object_tagging(**BOX, Key="kept", Tagging={"TagSet": tags})
        changes = {"MetadataDirective": "REPLACE", "Metadata": {"m": "1"}}
        copy = self.s3.copy_object(**BOX, Key="kept", CopySource="box/kept", **changes)["CopyObjectResult"]
        self.assertEqual(self.s3.get_object_tagging(**BOX, Key="kept")["TagSet"], tags)
        head = self.s3.head_object(**BOX, Key="kept", IfMatch=copy["ETag"])
        self.assertEqual((head["Metadata"], head["ETag"][1:-1]), ({"m": "1"}, hashlib.md5(b"by S3").hexdigest()))
        rules = [{"AllowedOrigins": ["https://*.example"], "AllowedMethods": ["PUT"]}]
        self.s3.put_bucket_cors(**BOX, CORSConfiguration={"CORSRules": rules})
        self.assertEqual(self.s3.get_bucket_cors(**BOX)["CORSRules"], rules)
        for origin, allowed in (("https://a.example", "https://a.example"), ("https://a.example.test", None)):
            asked = self.send("OPTIONS", "/box/k", b"", {"Origin": origin, "Access-Control-Request-Method": "PUT"})
            self.assertEqual(asked.getresponse().getheader("Access-Control-Allow-Origin"), allowed)

    def second_gateway(self):
        """With a login of its own, a certificate that it makes, and buckets as host names."""
        http, https = free_ports(2, Random())
        login = self.document("user", "add", "door", "--gateway")["login"]
        command = [sys.executable, "-c", TWISTD, "-n", "-l", "second.log", "dfs-s3", "--data=tls", "--domain=s3.test"]
        command += [f"--listen=tcp:{http}:interface=127.0.0.1", f"--https=tcp:{https}:interface=127.0.0.1"]
        self.spawn(command, env={**self.environment, "DFS_LOGIN": login})
        log = Path(self.folder, "second.log")
        self.until(lambda: log.exists() and "serving https" in log.read_text(), "the second gateway")
        hosted = self.send("GET", "/kept", b"", {"Host": "box.s3.test"}, f"http://127.0.0.1:{http}").getresponse()
        self.assertEqual((hosted.read(), hosted.getheader("Content-Security-Policy")), (b"by S3", "sandbox"))
        certificate = os.path.join(self.folder, "tls", "certificate.pem")
        run_script("boto3", client_environment(f"https://127.0.0.1:{https}", self.keys, self.folder, certificate))

    def rules_go_with_their_bucket(self):
        rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}]
        self.s3.put_bucket_lifecycle_configuration(Bucket="other", LifecycleConfiguration={"Rules": rules})
        self.assertEqual(self.s3.get_bucket_lifecycle_configuration(Bucket="other")["Rules"], rules)
        self.assertIn("other/logs/", self.dfs("expire", "other/"))
        self.s3.delete_bucket(Bucket="other")
        self.s3.create_bucket(Bucket="other")
        code = outcome(self.s3.get_bucket_lifecycle_configuration, Bucket="other")
        self.assertEqual(code, "NoSuchLifecycleConfiguration")

    def outlives_the_cluster_key(self):
        self.dfs("key", "rotate")
        self.dfs("key", "retire")
        self.s3 = boto_client(self.url, keys_of(self.document("login", "--s3")))
        self.until(lambda: not outcome(self.s3.head_bucket), "the gateway's new login", patience=10)
        self.s3.put_object(**BOX, Key="later", Body=b"new key")
        self.assertEqual(self.get("later"), b"new key")
