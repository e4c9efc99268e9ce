"""An import opens nothing that the source keeps closed."""

from dfs.client.importing.test.minio import FakeMinio
from dfs.client.importing.test.test_move import MoveCase
from dfs.gateway.test.attempts import policy, statement
from dfs.protocol.messages import Right

BLOCK = "<PublicAccessBlockConfiguration><{0}>true</{0}></PublicAccessBlockConfiguration>"
AFTER_A_DAY = "<L><Rule><ID>a</ID><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></L>"


def readable(pattern):
    return policy(statement("GetObject", f"old/{pattern}", Principal="*"))


class PolicyTests(MoveCase):
    def setUp(self):
        super().setUp()
        self.fill({"a.txt": [b"1"], "b.jpg": [b"2"]})
        self.minio.documents["policy"] = readable("*")

    def public_keys(self):
        self.cluster.world.clock.advance(10)  # the gateway keeps a bucket's settings for a moment
        return [key for key in self.there() if self.ask("GET", f"/old/{key}").status == 200]

    def test_policy_out_of_force(self):
        """A policy that the source has, but does not obey, is named and makes nothing public."""
        for resource, document in (
            ("publicAccessBlock", BLOCK.format("RestrictPublicBuckets")),
            ("requestPayment", "<R><Payer>Requester</Payer></R>"),
        ):
            self.bring(move=False)
            self.assertEqual(self.public_keys(), ["a.txt", "b.jpg"])
            self.minio.documents[resource] = document
            self.bring(move=False)
            self.assertIn("its policy", *self.observed.omissions)
            self.assertEqual((self.public_keys(), self.observed.errors), ([], []))
            del self.minio.documents[resource]

    def test_policy_by_address(self):
        """The import that brings it names the flag that it needs behind a proxy."""
        self.bring(move=False)
        self.assertEqual(self.observed.warnings, [])
        local = {"IpAddress": {"aws:sourceip": "192.168.0.0/16"}}
        self.minio.documents["policy"] = policy(statement("GetObject", "old/*", Principal="*", Condition=local))
        self.bring(move=False)
        (warning,) = self.observed.warnings
        self.assertIn("--trusted-proxy", warning)
        self.bring(move=False)
        self.assertEqual(self.observed.warnings, [])

    def test_narrowed_behind_a_block(self):
        """Where the imported block refuses a narrower policy, the wider one does not stay."""
        self.minio.documents["publicAccessBlock"] = BLOCK.format("BlockPublicPolicy")
        self.bring(move=False)
        self.assertEqual(self.public_keys(), ["a.txt", "b.jpg"])
        self.minio.documents["policy"] = readable("a*")
        self.bring(move=False)
        self.assertIn("public access block", *self.observed.errors)
        self.assertEqual(self.public_keys(), [])

    def test_folder_that_is_public_already(self):
        """It gets nothing from a source whose policy opens only a pattern."""
        self.do(self.fs.folders.make("old"))
        self.do(self.fs.users.set_public("old/", Right.READ))
        self.minio.documents["policy"] = readable("*.jpg")
        self.bring(move=False)
        self.assertIn("more public", *self.observed.errors)
        self.assertEqual(self.stored(), {})


class SecondSourceTests(MoveCase):
    """A bucket was moved, so dfs has its only copy.  Now another bucket of that name is imported with --force."""

    def setUp(self):
        super().setUp()
        self.fill({"first": [b"1"]})
        self.bring()
        self.minio = FakeMinio(deployment="second", made_ms=2)
        self.fill({"second": [b"2"]})

    def test_policy_and_lifecycle(self):
        """They would publish and delete the moved files, so each run leaves them out."""
        self.minio.documents |= {"policy": readable("*"), "lifecycle": AFTER_A_DAY}
        for _ in range(2):
            self.bring(force=True)
            self.assertEqual(self.ask("GET", "/old/first").status, 403)
            self.assertEqual(self.do(self.fs.folders.expiry("old/")), ())
            self.assertEqual(sum("moved from another bucket" in each for each in self.observed.omissions), 2)
        self.assertEqual((self.stored(), self.there()), ({"first": [b"1"], "second": [b"2"]}, {}))

    def test_folder_that_was_made_public(self):
        """The private files of the second bucket are not copied into it."""
        self.do(self.fs.users.set_public("old/", Right.READ))
        self.bring(force=True)
        self.assertEqual((self.stored(), self.there()), ({"first": [b"1"]}, {"second": [b"2"]}))
        self.assertIn("more public", *self.observed.errors)

    def test_same_name(self):
        """It does not replace a moved object.  Both are kept once the folder is renamed, as the error advises."""
        self.fill({"first": [b"other"]})
        self.bring(force=True)
        self.assertEqual((self.stored(), len(self.there())), ({"first": [b"1"]}, 2))
        self.assertIn("would replace 1 object", *self.observed.errors)
        self.do(self.fs.folders.rename("old", "former"))
        self.bring()
        self.assertEqual((self.stored()["first"], self.do(self.fs.read("former/first"))), ([b"other"], b"1"))

    def test_same_name_later(self):
        """Nor does an object that the second bucket gets after its first import."""
        self.bring(force=True, move=False)
        self.fill({"first": [b"other"]})
        self.bring(force=True, move=False)
        self.assertEqual(self.stored()["first"], [b"1"])
        self.assertIn("would replace 1 object", *self.observed.errors)
