"""Links of Signature Version 2, forms, attributes and keys of one's own choice, as boto3 makes and reads them."""

import json
from random import Random
from types import SimpleNamespace

from attrs import evolve

from dfs.gateway.s3.forms.data import MAX_FIELDS
from dfs.gateway.test.fuzz import FORM_TYPE, form_body
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.metaserver.access.user_keys import UserKeys
from dfs.protocol.errors import BadRequest, FileExists
from dfs.protocol.messages import Right, Rule


def code_of(answer):
    """Of the error, else the status."""
    return answer.content.partition(b"<Code>")[2].partition(b"<")[0].decode() or answer.status


class LinkTests(GatewayCase):
    def link(self, operation, keys=None, expires=60, **arguments):
        client = self.boto(keys or self.keys, signature=None)
        link = client.generate_presigned_url(operation, BOX | arguments, ExpiresIn=expires)
        self.assertIn("AWSAccessKeyId=", link)
        return link

    def test_default_links(self):
        """What boto3 makes without settings puts, gets and deletes an object, with the rights of its maker."""
        key = "a b+é/%.txt"
        put = self.link("put_object", Key=key, ContentType="text/plain", Metadata={"by": "me"})
        self.assertEqual(code_of(self.ask("PUT", put, b"x", {"Content-Type": "text/html"})), "SignatureDoesNotMatch")
        self.assertEqual(self.ask("PUT", put, b"text").status, 200)
        got = self.ask("GET", self.link("get_object", Key=key, ResponseContentDisposition='inline; filename="é"'))
        self.assertEqual(
            (got.content, got.getheader("Content-Type"), got.getheader("x-amz-meta-by")), (b"text", "text/plain", "me")
        )
        self.assertEqual(code_of(self.ask("GET", self.link("get_object", Key=key, expires=-5))), "AccessDenied")
        reader = self.user("reader", Rule("box/", Right.READ))
        self.assertEqual(self.ask("DELETE", self.link("delete_object", reader, Key=key)).status, 403)
        self.assertEqual(
            code_of(self.ask("GET", self.link("get_object", (reader[0], "wrong"), Key=key))), "SignatureDoesNotMatch"
        )
        self.assertEqual(self.ask("DELETE", self.link("delete_object", Key=key)).status, 204)
        upload = self.s3.create_multipart_upload(**BOX, Key=key)["UploadId"]
        self.assertEqual(
            self.ask("PUT", self.link("upload_part", Key=key, UploadId=upload, PartNumber=1), b"x").status, 200
        )

    def test_holder_cannot_add(self):
        """A link with a further x-amz- parameter or header, another operation or another object is refused."""
        self.s3.put_object(**BOX, Key="secret", Body=b"secret")
        link = self.link("put_object", Key="k")
        for added in (
            "x-amz-copy-source=box/secret",
            "X-Amz-Meta-A=1",
            "x-amz-checksum-crc32=AAAAAA%3D%3D",
            "tagging",
            "retention",
            "acl",
        ):
            self.assertEqual(self.ask("PUT", f"{link}&{added}", b"x").status, 403, added)
        self.assertEqual(self.ask("PUT", link, b"x", {"x-amz-copy-source": "box/secret"}).status, 403)
        self.assertEqual(self.ask("PUT", link.replace("/k?", "/secret?"), b"x").status, 403)
        self.assertEqual(self.ask("GET", self.link("list_objects")).status, 403)
        joined = self.link("put_object", Key="k", Metadata={"a": "1", "b": "2"}).replace(
            "&x-amz-meta-b=", "%0Ax-amz-meta-b:"
        )
        self.assertEqual(self.ask("PUT", joined, b"x").status, 403)
        self.assertEqual(self.s3.list_objects_v2(**BOX)["KeyCount"], 1)


class FormTests(GatewayCase):
    def form(self, key="up/${filename}", fields=None, conditions=(), signature=None, keys=None, expires=60):
        conditions = [*conditions, *({name: value} for name, value in (fields or {}).items())]
        client = self.boto(keys or self.keys, signature=signature)
        return client.generate_presigned_post("box", key, fields, conditions, expires)["fields"]

    def post(self, fields, content=b"text", path="/box"):
        return self.ask("POST", path, form_body(fields, content, "C:\\\\dir\\\\é.txt"), {"Content-Type": FORM_TYPE})

    def test_upload(self):
        """Forms of both versions store small and large files with their fields, and answer as they ask."""
        tagging = "<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>"
        fields = {"Content-Type": "text/plain", "x-amz-meta-by": "me", "tagging": tagging}
        for signature, content in ((None, b""), ("s3v4", Random(1).randbytes(300_000))):
            self.assertEqual(self.post(self.form(fields=fields, signature=signature), content).status, 204)
            got = self.s3.get_object(**BOX, Key="up/é.txt")
            self.assertEqual((got["ContentType"], got["Metadata"], got["TagCount"]), ("text/plain", {"by": "me"}, 1))
            self.assertTrue(got["Body"].read() == content)
        created = self.post(self.form("k", {"success_action_status": "201"}))
        self.assertEqual(created.status, 201)
        self.assertIn(b"<Location>http://127.0.0.1:1/box/k</Location>", created.content)
        moved = self.post(self.form("k", {"success_action_redirect": "https://app.test/done?a=1"}))
        self.assertEqual(moved.status, 303)
        self.assertRegex(moved.getheader("Location"), r"^https://app.test/done\?a=1&bucket=box&key=k&etag=%22\w+%22$")

    def test_refused(self):
        """A form that breaks its signature, its policy or its signer's rights stores nothing."""
        self.s3.create_bucket(Bucket="other")
        sized = self.form(conditions=[["content-length-range", 5, 100_000]])
        typed = self.form(conditions=[["starts-with", "$Content-Type", "image/"]])
        for code, answer in [
            ("AccessDenied", self.post(self.form() | {"key": "elsewhere"})),
            ("AccessDenied", self.post(self.form() | {"x-amz-meta-added": "1"})),
            ("AccessDenied", self.post(typed | {"Content-Type": "image/png, text/html"})),
            ("AccessDenied", self.post(self.form(), path="/other")),
            ("AccessDenied", self.post(self.form() | {"bucket": "box"}, path="/other")),
            ("AccessDenied", self.post(self.form(expires=-5))),
            ("AccessDenied", self.post(self.form(keys=self.user("reader", Rule("box/", Right.READ))))),
            ("AccessDenied", self.post({"key": "unsigned"})),
            ("SignatureDoesNotMatch", self.post(self.form() | {"policy": sized["policy"]})),
            ("SignatureDoesNotMatch", self.post(self.form(signature="s3v4") | {"policy": sized["policy"]})),
            ("InvalidArgument", self.post(self.form() | {"KEY": "up/twice"})),
            ("InvalidArgument", self.post(self.form(fields={"x-amz-copy-source": "box/a"}))),
            ("NotImplemented", self.post(self.form(fields={"x-amz-server-side-encryption": "AES256"}))),
            ("KeyTooLongError", self.post(self.form() | {"key": "up/" + "x" * 5000})),
            ("BadDigest", self.post(self.form() | {"x-amz-checksum-crc32": "AAAAAA=="})),
            ("EntityTooSmall", self.post(sized, b"four")),
            ("EntityTooLarge", self.post(sized, bytes(100_001))),
            (
                "MalformedPOSTRequest",
                self.ask("POST", "/box", form_body(sized, bytes(90_000))[:-20], {"Content-Type": FORM_TYPE}),
            ),
        ]:
            self.assertEqual(code_of(answer), code, answer.content)
        self.assertEqual([self.s3.list_objects_v2(Bucket=name)["KeyCount"] for name in ("box", "other")], [0, 0])

    def test_refused_at_once(self):
        """Too many fields, and a body far beyond the policy's size, are refused before the rest is sent."""
        announced = {"Content-Type": FORM_TYPE, "Content-Length": str(10**9)}
        for code, fields in [
            (b"MaxPostPreDataLengthExceededError", {"x-ignore-a": "x" * (MAX_FIELDS + 10_000)}),
            (b"EntityTooLarge", self.form(conditions=[["content-length-range", 0, 1000]])),
        ]:
            socket = self.begin("POST", "/box", form_body(fields, b"text")[:-20], announced)
            self.cluster.run(self.cluster.until(socket.value, 1, "an answer"))
            self.assertIn(code, socket.value())


class AttributeTests(GatewayCase):
    options = {"replication": 1}

    def test_pages_of_parts(self):
        """GetObjectAttributes gives the size and checksum of each part, in pages."""
        upload = {**BOX, "Key": "k"}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload, ChecksumAlgorithm="CRC32")["UploadId"]
        sent = [self.s3.upload_part(**upload, PartNumber=n, Body=bytes(size)) for n, size in ((1, 5 << 20), (2, 3))]
        parts = [{"PartNumber": n, "ETag": each["ETag"]} for n, each in enumerate(sent, 1)]
        self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        asked = {**BOX, "Key": "k", "ObjectAttributes": ["ObjectParts"], "MaxParts": 1}
        first, last = (self.s3.get_object_attributes(**asked, PartNumberMarker=n)["ObjectParts"] for n in (0, 1))
        self.assertEqual((first["IsTruncated"], first["NextPartNumberMarker"], first["TotalPartsCount"]), (True, 1, 2))
        self.assertEqual(last["Parts"], [{"PartNumber": 2, "Size": 3, "ChecksumCRC32": sent[1]["ChecksumCRC32"]}])
        self.assertFalse(last["IsTruncated"])
        self.assertEqual(outcome(self.s3.get_object_attributes, Key="k", ObjectAttributes=["Size"]), "InvalidArgument")


class ChosenKeyTests(GatewayCase):
    KEYS = ("my-app", "the old: secret")

    def add(self, name, keys):
        return self.cluster.run(self.fs.users.add(name, ["box/:all"], s3_keys=keys))

    def test_chosen(self):
        """They sign requests, links and the console's login, until they are revoked; then the id is free again."""
        login = self.add("app", self.KEYS)
        app = self.boto(self.KEYS)
        app.put_object(**BOX, Key="k", Body=b"text")
        self.assertEqual(outcome(app.create_bucket, Bucket="other"), "AccessDenied")
        link = self.boto(self.KEYS, signature=None).generate_presigned_url("get_object", {**BOX, "Key": "k"})
        self.assertEqual(self.ask("GET", link).content, b"text")
        self.assertEqual(self.console(self.KEYS)("GET file?name=box/k").content, b"text")
        wrong = self.ask("POST", "/_console/api/login", b'{"key": "my-app", "secret": "wrong"}', {"X-Dfs-Token": "x"})
        self.assertEqual(wrong.status, 401)
        self.assertEqual(outcome(self.boto(("my-app", "wrong")).list_objects), "SignatureDoesNotMatch")
        self.assertRaises(FileExists, self.add, "second", ("my-app", "another secret"))
        self.cluster.run(self.fs.users.revoke("app", login.key))
        self.assertIn(outcome(app.list_objects), ("AccessDenied", "InvalidAccessKeyId"))
        self.add("second", ("my-app", "another secret"))
        self.cluster.world.clock.advance(6)
        self.assertEqual(outcome(app.list_objects), "SignatureDoesNotMatch")
        self.assertEqual(outcome(self.boto(("my-app", "another secret")).list_objects), "")

    def test_pasted(self):
        """The console drops the spaces around a secret, unless they belong to it."""
        self.add("clean", ("clean", "a secret"))
        self.add("padded", ("padded", "a secret "))
        for key, secret, status in (
            ("clean ", "\ufeffa secret  \r\n", 200),
            ("padded", "a secret \n", 200),
            ("padded", "a secret", 401),
        ):
            given = json.dumps({"key": key, "secret": secret}).encode()
            self.assertEqual(self.ask("POST", "/_console/api/login", given, {"X-Dfs-Token": "x"}).status, status)

    def test_bad(self):
        """Ids of the cluster's own form, short secrets and the like are refused."""
        for keys in ((self.keys[0], "long enough"), ("a/b", "long enough"), ("app", "short"), ("app", "two\nlines!")):
            self.assertRaises(BadRequest, self.add, "app", keys)

    def test_sealed(self):
        """The tables do not hold the secret, and it survives being sealed with a new cluster key."""
        self.add("app", self.KEYS)
        services = self.cluster.leader().program._service.services
        key = services.machine.accounts.by_chosen["my-app"]
        self.assertNotIn(b"secret", key.sealed_chosen)
        ring = SimpleNamespace(secrets={**services.keys.secrets, 99: bytes(32)}, current=99)
        accounts = evolve(services.machine.accounts, by_chosen={})
        keys = UserKeys(SimpleNamespace(keys=ring, machine=SimpleNamespace(accounts=accounts)))
        accounts.by_chosen["my-app"] = resealed = keys.resealed(key)
        self.assertNotEqual(resealed.sealed_chosen, key.sealed_chosen)
        self.assertEqual(keys.s3_secret("my-app"), (key.info.number, self.KEYS[1]))
