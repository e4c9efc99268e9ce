"""An import opens nothing that the source keeps closed."""

from dfs.client.sync.importing.test.test_move import MoveCase
from dfs.gateway.test.attempts import policy, statement
from dfs.protocol.messages import Right

BLOCK = "<PublicAccessBlockConfiguration><{0}>true</{0}></PublicAccessBlockConfiguration>"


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
            self.assertIn("its policy", *self.told.omissions)
            self.assertEqual((self.public_keys(), self.told.errors), ([], []))
            del self.minio.documents[resource]

    def test_narrowed_behind_a_block(self):
        """Where the imported block refuses a narrower policy, the wider one does not stay."""
        self.minio.documents["publicAccessBlock"] = BLOCK.format("BlockPublicPolicy")
        self.bring(move=False)
        self.assertEqual(self.public_keys(), ["a.txt", "b.jpg"])
        self.minio.documents["policy"] = readable("a*")
        self.bring(move=False)
        self.assertIn("public access block", *self.told.errors)
        self.assertEqual(self.public_keys(), [])

    def test_folder_that_is_public_already(self):
        """It gets nothing from a source whose policy opens only a pattern."""
        self.do(self.fs.folders.make("old"))
        self.do(self.fs.users.set_public("old/", Right.READ))
        self.minio.documents["policy"] = readable("*.jpg")
        self.bring(move=False)
        self.assertIn("more public", *self.told.errors)
        self.assertEqual(self.stored(), {})
