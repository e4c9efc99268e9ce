"""A header that changes the meaning of a request is obeyed or refused."""

import re
from base64 import b64encode
from datetime import timedelta
from hashlib import md5, sha256
from pathlib import Path
from random import Random
from types import SimpleNamespace

import botocore.session
from botocore.auth import SigV4Auth
from twisted.trial.unittest import SynchronousTestCase

import dfs
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.gateway.http import parse_query
from dfs.gateway.s3 import api, headers
from dfs.gateway.s3.operations import OPERATIONS
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.messages import Right, Rule

WITHOUT_EFFECT = {
    "x-amz-confirm-remove-self-bucket-access": "a policy takes no right from anyone",
    "x-amz-request-payer": "nobody pays",
    "x-amz-object-annotation-directive": "objects have no annotations",
    "x-amz-optional-object-attributes": "no object is archived",
    "x-amz-skip-destination-validation": "a target of events is not called when its rule is set",
    "x-amz-transition-default-minimum-object-size": "rules with transitions are refused",
}
COMPOSED = ("x-amz-checksum-", "x-amz-copy-source-if-", "x-amz-metadata-directive", "x-amz-tagging-directive")
"""The operations read these by names that they put together."""
NEWER = {"GetBucketDefaultStorageClass", "GetPart", "PutBucketDefaultStorageClass"}
"""The operations that the newest botocore has, and the pinned one lacks."""
RENAMED = {
    "GetBucketLifecycle": "GetBucketLifecycleConfiguration",
    "PutBucketLifecycle": "PutBucketLifecycleConfiguration",
    "GetBucketNotification": "GetBucketNotificationConfiguration",
    "PutBucketNotification": "PutBucketNotificationConfiguration",
}


def routed(operation, value):
    """The name of the operation that the gateway takes one of botocore's model for; None if it is refused.

    :param value: of the parameters that need none.
    """
    path, _, query = operation.http["requestUri"].partition("?")
    given = {"querystring": {name: text or value for name, text in parse_query(query).items()}, "header": {}}
    members = operation.input_shape.members
    for name, member in members.items():
        place = member.serialization.get("location")
        if place == "querystring" or (place == "header" and name in operation.input_shape.required_members):
            given[place][member.serialization["name"]] = "1"
    request = SimpleNamespace(method=operation.http["method"], query=given["querystring"], headers=given["header"])
    found = OPERATIONS.get(api.route_of(request, "box" * ("Bucket" in path), "k" * ("Key" in path)))
    return found and found.name


class ModelTests(SynchronousTestCase):
    def test_every_header(self):
        """Each header that botocore can send for an operation is read, refused, or known to have no effect."""
        model = botocore.session.get_session().get_service_model("s3")
        paths = *Path(api.__file__).parent.glob("*.py"), Path(metadata.__file__)
        source = "".join(path.read_text() for path in paths)
        known = {*WITHOUT_EFFECT, *map(str.lower, metadata.KEPT), "content-length"}
        overlooked = {
            name
            for operation in {each.name for each in OPERATIONS.values()} & set(model.operation_names)
            for member in model.operation_model(operation).input_shape.members.values()
            if member.serialization.get("location") == "header"
            and (name := member.serialization["name"].lower()) not in known
            and not name.startswith((*headers.UNSUPPORTED, *COMPOSED))
            and f'{name}"' not in source.replace("{prefix}", "")
        }
        self.assertEqual(overlooked, set())

    def test_table_of_operations(self):
        """The manual names every operation of botocore's model once, and says rightly whether it is refused."""
        model = botocore.session.get_session().get_service_model("s3")
        doc = Path(dfs.__file__).parents[1] / "doc"
        text = (doc / "s3.md").read_text() + (doc / "internals/gateway.md").read_text()
        rows = re.findall(r"^\| (works|refused) \| (.*?) \|", text, re.MULTILINE)
        told = sorted((name, outcome) for outcome, names in rows for name in names.split(", "))
        ours = {each.name for each in OPERATIONS.values()} | RENAMED.keys()
        names = sorted({*ours, *NEWER, *model.operation_names})
        self.assertEqual(told, [(name, "works" if name in ours else "refused") for name in names])

    def test_none_is_taken_for_another(self):
        """Each operation of botocore's model reaches its own handler or none, also if its subresource has a value."""
        model = botocore.session.get_session().get_service_model("s3")
        ours = {each.name for each in OPERATIONS.values()}
        for name in model.operation_names:
            own = RENAMED.get(name, name)
            for value in ("", "true"):
                self.assertEqual(routed(model.operation_model(name), value), own if own in ours else None, name)


class HeaderTests(GatewayCase):
    def setUp(self):
        super().setUp()
        self.s3.put_object(**BOX, Key="k", Body=b"kept")

    def send(self, method, path, body=b"", **given):
        given = {name.replace("_", "-"): value for name, value in given.items()}
        return self.ask(method, path, body, self.signed(method, path, given))

    def test_refused(self):
        """What would not be obeyed is refused, and changes nothing."""
        s3, copy = self.s3, {"Key": "k2", "CopySource": "box/k"}
        for code, call, arguments in [
            ("NotImplemented", s3.put_object, {"Key": "k", "WebsiteRedirectLocation": "/other"}),
            ("NotImplemented", s3.put_object, {"Key": "k", "GrantRead": "id=anna"}),
            ("InvalidStorageClass", s3.put_object, {"Key": "k", "StorageClass": "COLD"}),
            ("InvalidArgument", s3.put_object, {"Key": "k", "ACL": "secret"}),
            ("AccessDenied", s3.delete_object, {"Key": "k", "ExpectedBucketOwner": "123456789012"}),
            ("NotImplemented", s3.delete_object, {"Key": "k", "MFA": "device 123456"}),
            ("AccessDenied", s3.copy_object, {**copy, "ExpectedSourceBucketOwner": "123456789012"}),
            ("NotImplemented", s3.copy_object, {**copy, "CopySourceSSECustomerAlgorithm": "AES256"}),
        ]:
            self.assertEqual(outcome(call, **arguments), code, arguments)
        unknown = b"<Delete><Object><Key>k</Key><Owner>anna</Owner></Object></Delete>"
        self.assertIn(b"<Code>NotImplemented<", self.send("POST", "/box?delete=", unknown).content)
        for answer in (
            self.send("PUT", "/box/k", b"x", Content_Range="bytes 4-4/5"),
            self.send("PUT", "/box/k", b"x", If_Unmodified_Since="Sat, 01 Jan 2000 00:00:00 GMT"),
            self.send("DELETE", "/box/k", If_None_Match="*"),
            self.send("DELETE", "/box/k?tagging=", If_Match='"other"'),
            self.send("PUT", "/box/k2", x_amz_copy_source="box/k", x_amz_copy_source_range="bytes=0-1"),
        ):
            self.assertEqual(answer.status, 501, answer.content)
        self.assertEqual(self.send("POST", "/box/k?uploads=", If_None_Match="*").status, 412)
        self.assertEqual(self.send("PUT", "/box/k").status, 411)
        self.assertEqual(
            (self.get("k", ExpectedBucketOwner="dfs"), s3.list_objects_v2(**BOX)["KeyCount"]), (b"kept", 1)
        )

    def test_unknown_subresources(self):
        """They are refused.  Only a link to an object may have parameters of its own."""
        upload = self.s3.create_multipart_upload(**BOX, Key="k")["UploadId"]
        for method, path in (
            ("GET", f"/box/k?part=&partNumber=1&uploadId={upload}"),
            ("GET", "/box/k?future=&tagging="),
            ("GET", "/box/k?future="),
            ("DELETE", "/box/k?annotation=true"),
            ("DELETE", "/box?replication=true"),
        ):
            self.assertEqual(self.send(method, path).status, 501, path)
        self.assertEqual(self.send("GET", "/box/k?1699999999=&part=2").content, b"kept")
        self.cluster.run(self.fs.users.set_public("box/", Right.READ))
        for query in ("future", "1699999999", "part=2", "session=1", "location=home"):
            self.assertEqual(self.ask("GET", f"/box/k?{query}").content, b"kept", query)

    def test_conditions_of_a_delete(self):
        """The ETag, the size and the time must all hold, in DeleteObject and in DeleteObjects."""

        def one(**given):
            names = {"ETag": "IfMatch", "Size": "IfMatchSize", "LastModifiedTime": "IfMatchLastModifiedTime"}
            return outcome(self.s3.delete_object, Key="k", **{names[name]: given[name] for name in given})

        def many(**given):
            errors = self.s3.delete_objects(**BOX, Delete={"Objects": [{"Key": "k", **given}]}).get("Errors")
            return errors[0]["Code"] if errors else ""

        for status, delete in (None, one), (None, many), ("Enabled", one), ("Enabled", many):
            if status:
                self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": status})
            self.s3.put_object(**BOX, Key="k", Body=b"kept")
            [listed] = self.s3.list_objects_v2(**BOX)["Contents"]
            right = {"ETag": listed["ETag"], "Size": 4, "LastModifiedTime": listed["LastModified"]}
            wrong = {"ETag": '"other"', "Size": 0, "LastModifiedTime": listed["LastModified"] - timedelta(seconds=1)}
            for name, value in wrong.items():
                self.assertEqual({delete(**{name: value}), delete(**right | {name: value})}, {"PreconditionFailed"})
            self.assertEqual(self.get("k"), b"kept")
            self.assertEqual((delete(**right), outcome(self.s3.head_object, Key="k")), ("", "404"))

    def test_unreadable_condition_of_a_delete(self):
        """It is refused, and deletes nothing."""
        for given in ({"x_amz_if_match_size": "four"}, {"x_amz_if_match_last_modified_time": "today"}):
            self.assertEqual(self.send("DELETE", "/box/k", **given).status, 400)
        self.assertEqual(self.get("k"), b"kept")

    def test_sandbox(self):
        """Only what every browser takes for a sound, a video or a PDF is sent without it, stored or overridden."""
        free = (
            "application/pdf", "Application/PDF ; x=y", "audio/wav", "application/ogg", "video/webm;codecs=vp8,opus",
            'video/mp4; codecs="avc1.4d002a, mp4a.40.2"',
        )  # fmt: skip
        sandboxed = (
            "text/html", "TEXT/HTML; x=video/mp4", "image/svg+xml", "application/xml", "video/x+xml", "audio/x+XML;a=b",
            "video/mp4,text/html", "video/mp4; x=y, text/html", "application/pdf;,text/html", "video/mp4 text/html",
            "application/pdfx", "video/", "video", "*/*", "multipart/x-mixed-replace; boundary=video",
        )  # fmt: skip
        for kind in (*free, *sandboxed):
            self.s3.put_object(**BOX, Key="typed", ContentType=kind)
            self.s3.put_object(**BOX, Key="k", ContentType="text/html" if kind in free else "video/mp4")
            for arguments in ({"Key": "typed"}, {"Key": "k", "ResponseContentType": kind}):
                sent = self.s3.get_object(**BOX, **arguments)["ResponseMetadata"]["HTTPHeaders"]
                guards = sent.get("content-security-policy"), sent["x-content-type-options"]
                self.assertEqual(guards, (None if kind in free else "sandbox", "nosniff"), kind)

    def test_obeyed(self):
        """A new bucket gets its tags, a copy its source's checksum, and a named origin may send credentials."""
        tags = [{"Key": "team", "Value": "a"}]
        self.s3.create_bucket(Bucket="new", CreateBucketConfiguration={"Tags": tags})
        self.assertEqual(self.s3.get_bucket_tagging(Bucket="new")["TagSet"], tags)
        tagged = self.s3.put_bucket_tagging(**BOX, Tagging={"TagSet": tags})
        self.assertEqual(tagged["ResponseMetadata"]["HTTPStatusCode"], 200)  # MinIO's SDK for JavaScript takes no other
        copy = self.s3.copy_object(**BOX, Key="k2", CopySource="box/k", ChecksumAlgorithm="CRC32")
        self.assertIn("ChecksumCRC32", copy["CopyObjectResult"])
        stored = self.send("PUT", "/box/k3", b"x", x_amz_sdk_checksum_algorithm="SHA1")
        self.assertEqual(stored.getheader("x-amz-checksum-sha1"), "EfatjsUqKYSrqv18O1FlA3hcIHI=")
        rules = [{"AllowedOrigins": [origin], "AllowedMethods": ["GET"]} for origin in ("https://a.test", "*")]
        self.s3.put_bucket_cors(**BOX, CORSConfiguration={"CORSRules": rules})
        answers = [self.send("GET", "/box/k", Origin=origin) for origin in ("https://a.test", "https://b.test")]
        self.assertEqual([each.getheader("Access-Control-Allow-Credentials") for each in answers], ["true", None])

    def test_copy_gets_a_checksum(self):
        """A copy gets a checksum that its source lacks, also onto itself, and keeps its bytes and its metadata."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        for target, body in (("copy", b""), ("k", b"small"), ("copy", Random(1).randbytes(2_500_000))):
            self.s3.put_object(**BOX, Key="k", Body=body, Metadata={"a": "b"})
            copy = self.s3.copy_object(**BOX, Key=target, CopySource="box/k", ChecksumAlgorithm="SHA256")
            head = self.s3.head_object(**BOX, Key=target, ChecksumMode="ENABLED")
            wanted = b64encode(sha256(body).digest()).decode(), f'"{md5(body).hexdigest()}"'
            for answer in (copy["CopyObjectResult"], head):
                self.assertEqual((answer["ChecksumSHA256"], answer["ETag"]), wanted)
            self.assertEqual((head["VersionId"], head["Metadata"]), (copy["VersionId"], {"a": "b"}))
            self.assertTrue(self.get(target) == body)
        refused = {"Key": "copy", "CopySource": "box/k", "ChecksumAlgorithm": "SHA1", "IfNoneMatch": "*"}
        self.assertEqual(outcome(self.s3.copy_object, **refused), "PreconditionFailed")

    def test_settings_that_no_bucket_has(self):
        """Notifications, logging, websites and replication are answered as S3 does where none is set."""
        s3 = self.s3
        for call in (s3.get_bucket_notification_configuration, s3.get_bucket_logging):
            self.assertEqual((list(call(**BOX)), outcome(call, Bucket="none")), (["ResponseMetadata"], "NoSuchBucket"))
        self.assertEqual(outcome(s3.get_bucket_website), "NoSuchWebsiteConfiguration")
        self.assertEqual(outcome(s3.get_bucket_replication), "ReplicationConfigurationNotFoundError")
        self.assertEqual([self.send("GET", f"/box?{each}=").status for each in ("website", "replication")], [404, 404])

    def test_repeated_parameter(self):
        """It is part of the signature.  Two values for one thing are refused, but a listener has several events."""
        for path, status, words in (
            ("/box?events=a&events=b&ping=10&prefix=&suffix=", 400, b"is not an event"),
            ("/?events=a&ping=10&prefix=&suffix=.jpg", 501, b"one bucket at a time"),
            ("/box?prefix=k&prefix=k", 200, b"<Key>k</Key>"),
            ("/box?prefix=k&prefix=a", 400, b"prefix has several values"),
        ):
            answer = self.send("GET", path)
            self.assertEqual((answer.status, words in answer.content), (status, True), answer.content)
        added = self.ask("GET", "/box?prefix=a&prefix=k", b"", self.signed("GET", "/box?prefix=k"))
        self.assertIn(b"SignatureDoesNotMatch", added.content)

    def test_repeated_parameter_as_minio_signs_it(self):
        """Its clients sort the parameters by name only."""

        def by_name(auth, parts):
            return "&".join(sorted(parts.query.split("&"), key=lambda pair: pair.partition("=")[0]))

        self.patch(SigV4Auth, "_canonical_query_string_url", by_name)
        self.assertIn(b"is not an event", self.send("GET", "/box?ping=10&events=b&events=a").content)

    def test_maintenance(self):
        """`mc ready --maintenance` is told that no machine may stop, since one of them has the only metadata server."""
        answer = self.ask("GET", "/minio/health/cluster?maintenance=true")
        self.assertEqual((answer.status, answer.content), (412, b"needed\n"))

    def test_sizes_for_the_crt_client(self):
        """A refused range tells the size, and so does part 1 of an object that has no parts."""
        self.assertIn(b"<ActualObjectSize>4<", self.send("GET", "/box/k", Range="bytes=4-").content)
        part = self.send("GET", "/box/k?partNumber=1")
        self.assertEqual((part.status, part.getheader("Content-Range"), part.content), (206, "bytes 0-3/4", b"kept"))

    def test_announced_size(self):
        """An object or a part beyond the quota is refused before its body is asked for."""
        self.cluster.run(self.fs.folders.set_quota("box/", 1 << 20))
        upload = self.s3.create_multipart_upload(**BOX, Key="big")["UploadId"]
        announced = {"Content-Length": "50000000", "Expect": "100-continue"}
        for path in ("/box/big", f"/box/big?partNumber=1&uploadId={upload}"):
            socket = self.begin("PUT", path, b"", announced | self.signed("PUT", path))
            self.cluster.run(self.cluster.until(socket.value, 5, "an answer"))
            self.assertRegex(socket.value(), rb"(?s)^HTTP/1.1 403 .*QuotaExceeded")

    def test_console_resumes_one_version(self):
        """A download that is resumed with If-Match, as Firefox does it, never joins two versions."""
        console = self.console(self.keys)
        resume = {"Range": "bytes=2-", "If-Match": console("GET file?name=box/k").getheader("ETag")}
        self.assertEqual(console("GET file?name=box/k", headers=resume).content, b"pt")
        self.s3.put_object(**BOX, Key="k", Body=b"other")
        self.assertEqual(console("GET file?name=box/k", headers=resume).status, 412)
        self.assertEqual(console("PUT file?name=box/k&replace=yes").status, 411)

    def test_console_needs_the_rights_of_the_command(self):
        """Folders are made and moved without the right to list, and a file is restored with the history."""
        mover = self.console(self.user("mover", Rule("box/", Right.READ | Right.WRITE | Right.DELETE)))
        self.assertEqual(mover("POST folder", {"parent": "box/", "name": "a"}).status, 200)
        self.assertEqual(mover("POST rename", {"source": "box/a/", "parent": "box/", "name": "b"}).status, 200)
        owner = self.console(self.user("owner", Rule("box/", Right.ALL)))
        version = str(self.cluster.run(self.fs.delete("box/k")).file_id)
        writer = self.console(self.user("writer", Rule("box/", Right.WRITE | Right.LIST)))
        self.assertEqual(writer("POST restore", {"files": [{"name": "box/k", "version": version}]}).status, 403)
        self.assertEqual(owner("POST restore", {"files": [{"name": "mine", "version": version}]}).status, 403)
        self.assertEqual(owner("POST restore", {"files": [{"name": "box/k", "version": version}]}).status, 200)
        self.assertEqual(self.get("k"), b"kept")
