"""SSE-S3 is answered only while every disk is encrypted."""

from attrs import evolve

from dfs.gateway.s3.encryption import CACHE_SECONDS
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.errors import BadRequest
from dfs.test.marks import slow

SSE = {"ServerSideEncryption": "AES256"}
DEFAULT = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": False}]}


class EncryptionTests(GatewayCase):
    settings = evolve(GatewayCase.settings, encrypted=True)

    def require(self, on=True):
        self.cluster.run(self.wait(1.0))
        self.cluster.run(self.fs.operator.require_encryption(on))

    async def wait(self, seconds):
        await self.cluster.sleep(seconds)

    def plain_server(self):
        self.cluster.encrypts["chunk-4"] = False
        node = self.cluster.add_chunk_server("chunk-4")
        node.start()
        return node

    def assert_refused(self):
        self.assertEqual(outcome(self.s3.put_object, Key="no", Body=b"x", **SSE), "NotImplemented")
        self.assertEqual(outcome(self.s3.head_object, Key="no"), "404")
        refused = outcome(self.s3.put_bucket_encryption, ServerSideEncryptionConfiguration=DEFAULT)
        self.assertEqual(refused, "NotImplemented")
        self.assertEqual(outcome(self.s3.get_bucket_encryption), "ServerSideEncryptionConfigurationNotFoundError")
        self.assertNotIn("ServerSideEncryption", self.s3.put_object(**BOX, Key="plain", Body=b"x"))

    @slow
    def test_only_under_the_promise(self):
        """The header and the bucket's default are refused before the promise and after it, and obeyed under it."""
        self.assert_refused()
        self.require()
        written = self.s3.put_object(**BOX, Key="a", Body=b"x", **SSE)
        copied = self.s3.copy_object(**BOX, Key="b", CopySource="box/a", **SSE)
        begun = self.s3.create_multipart_upload(**BOX, Key="c", **SSE)
        for each in (written, copied, begun, self.s3.head_object(**BOX, Key="plain")):
            self.assertEqual(each["ServerSideEncryption"], "AES256")
        self.s3.put_bucket_encryption(**BOX, ServerSideEncryptionConfiguration=DEFAULT)
        self.assertEqual(self.s3.get_bucket_encryption(**BOX)["ServerSideEncryptionConfiguration"], DEFAULT)
        self.require(False)
        self.cluster.run(self.wait(CACHE_SECONDS))
        self.assert_refused()

    @slow
    def test_other_kinds(self):
        """KMS and customers' keys are refused, and so are headers that contradict one another or a read."""
        self.require()
        customer = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
        for arguments, code in (
            ({"ServerSideEncryption": "aws:kms"}, "NotImplemented"),
            (customer, "NotImplemented"),
            (customer | SSE, "InvalidArgument"),
            ({"SSEKMSKeyId": "key"} | SSE, "InvalidArgument"),
            ({"ServerSideEncryption": "rot13"}, "InvalidArgument"),
        ):
            self.assertEqual(outcome(self.s3.put_object, Key="a", Body=b"x", **arguments), code, arguments)
        headers = self.signed("GET", "/box/a", {"x-amz-server-side-encryption": "AES256"})
        self.assertEqual(self.ask("GET", "/box/a", headers=headers).status, 400)

    def test_plain_disk_prevents_it(self):
        """One plain disk is named and prevents the promise, also while its server is dead."""
        node = self.plain_server()
        for _ in range(2):
            self.assertIn("chunk-4", str(self.assertRaises(BadRequest, self.require)))
            node.kill()
            self.cluster.run(self.wait(5.0))
        self.assert_refused()

    def test_plain_disk_is_not_admitted(self):
        """Under the promise a server with a plain disk stops with a sentence, and is not recorded."""
        self.require()
        node = self.plain_server()
        self.cluster.run(self.cluster.until(lambda: node.fatal, 5.0, "it stops"))
        self.assertIn("only on encrypted disks", node.fatal[0])
        self.assertEqual(len(self.cluster.run(self.fs.operator.nodes())), 3)
