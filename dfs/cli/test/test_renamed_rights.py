"""What `dfs mv` says of the rights that a folder leaves behind, and when it refuses to drop a protection."""

from dfs.cli.test.test_history import HistoryCase
from dfs.client.errors import Forbidden
from dfs.gateway.test.attempts import policy, statement
from dfs.protocol.messages import PublicPolicy, Right, RightHolders, Rule


class RenameTests(HistoryCase):
    def do(self, coroutine):
        return self.cluster.run(coroutine)

    def test_rights(self):
        """It names the users and policies whose rights name the folder, and nobody else."""
        users = self.fs.users
        self.do(users.add("aunt", "p/sub/:read"))
        self.do(users.add("wide", "p/:read"))
        self.do(users.set_policy("team", "p/sub/deep/:read"))
        self.do(users.set_policy("homes", policy(statement("GetObject", "p/${aws:username}/*")).encode()))
        self.do(users.add("sub", policies=["homes"]))
        self.dfs("mv -r p/sub p/new")
        self.assertIn("rights of the user aunt, the user sub and the policy team stay with the name p/sub/", self.err)
        self.dfs("mv -r p/new p/newer")
        self.assertEqual(self.err, "")
        self.dfs("mv -r p/ q/ all/")
        self.assertIn("stay with the name p/,", self.err)

    def test_names_are_for_admins(self):
        """Another user learns only that there are such rights."""
        self.do(self.fs.users.add("aunt", "p/sub/:read"))
        login = self.do(self.fs.users.add("uncle", "p/:all"))
        uncle = self.fs.acting_as(login.access_key_id)
        self.assertEqual(self.do(uncle.folders.right_holders("p/sub")), RightHolders(1, ()))

    def test_public_access(self):
        """It says that the rule of `dfs public` ends, and that the rule of an S3 policy stays."""
        self.do(self.fs.users.set_public("p/sub/", Right.READ))
        self.dfs("mv -r p/sub p/new")
        self.assertIn("Public access to p/sub/ ends.", self.err)
        self.do(self.fs.users.set_public_policy("p/", PublicPolicy((Rule("p/new/", Right.READ.value),))))
        self.dfs("mv -r p/new p/newer")
        self.assertIn("keeps the name p/new/ public", self.err)

    def test_block(self):
        """A bucket's block is not dropped by a move that goes file by file either."""
        self.do(self.fs.users.set_public_block("p/", 31))
        self.assertRaises(Forbidden, self.do, self.fs.trees.rename("p", "new", print))
        self.dfs("mv -r p/ q/ all/", code=1)
        self.assertIn("public access block", self.err)
        self.assertEqual(self.do(self.fs.read("p/a")), b"a")
