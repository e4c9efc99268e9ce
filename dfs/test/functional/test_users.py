"""A new cluster as its maker, a stranger and a reader meet it."""

import json
import os
from pathlib import Path

from dfs.test.functional.cluster import RealClusterCase


class UserTests(RealClusterCase):
    def other(self, *words, code=0, data=None, **changes):
        """A command of somebody with an empty home; all that it printed."""
        done = self.run_dfs(*words, data=data, XDG_CONFIG_HOME="", HOME=os.path.join(self.folder, "home"), **changes)
        self.assertEqual(done.returncode, code, (words, done.stderr))
        return (done.stdout + done.stderr).decode()

    def test_protected_from_the_start(self):
        """The maker needs nothing, a stranger is told how to log in, and a reader reads only what is allowed."""
        self.up(1, 3, DFS_TRASH="1h")
        path, meta = self.local("a", 100_000), self.nodes()["meta-1"]["address"]
        for name in ("reports/a", "reports/old", "secret/b", "secret/old"):
            self.upload(path, name)
        self.dfs("rm", "reports/old", "secret/old")
        self.assert_same("secret/b", path)
        self.assert_all_same({"secret/b": path})
        self.assertIn("protected; you are admin", self.dfs("status", "-v"))

        for words in (("ls",), ("status",), ("put", path), ("get", "reports/a")):
            self.assertRegex(self.other(*words, "--meta", meta, code=7), r"(?s)permission denied.*dfs login")

        line = self.dfs("user", "add", "reader", "--allow", "reports/:read,list")
        self.assertEqual(self.other("ls", DFS_LOGIN=line), "reports/a\n")
        self.keys_of_the_one_meant(line)
        self.other("login", data=line[:40].encode(), code=2)
        self.assertIn("logged in as reader", self.other("login", data=line.encode()))
        self.assertEqual(self.other("ls", "--meta", meta.replace("127.0.0.1", "localhost")), "reports/a\n")
        self.assertIn("reports/old", self.dfs("trash", "list"))
        self.assertEqual(self.other("trash", "list", "--json"), "")
        self.other("trash", "restore", "reports/old", code=3)
        self.other("get", "--recursive", "reports")
        self.assertEqual(Path(self.folder, "reports/a").read_bytes(), Path(path).read_bytes())
        for command in (
            "put a reports/c", "put -r -f reports", "rm reports/a", "rm -r reports/", "mv reports/a reports/c",
            "get secret/b", "ls --deleted reports/", "node drain chunk-1", "rebalance", "protect off",
        ):  # fmt: skip
            self.assertIn("permission denied", self.other(*command.split(), code=7))
        self.assertEqual(self.dfs("ls"), "reports/a\nsecret/b\n")
        self.assertEqual(set(self.states().values()), {"alive"})

        self.dfs("user", "change", "reader", "--allow", "drop/:write", "--allow", "drop/mine/:read,list")
        self.other("put", "a", "drop/a")
        self.other("put", "a", "drop/mine/a")
        self.other("get", "drop/mine/a", "copy")
        self.assertEqual(self.other("ls", "*/*/a"), "drop/mine/a\n")
        self.assertEqual(json.loads(self.other("du", "--summarize", "--json"))["files"], 1)

        self.dfs("user", "revoke", "reader")
        self.assertIn("revoked", self.other("ls", code=7))
        self.other("login", "--key-file", os.path.join(self.dir, "cluster.key"))
        self.assertIn("secret/b", self.other("ls"))
        self.other("logout")
        self.other("ls", "--meta", meta, code=7)

    def keys_of_the_one_meant(self, line):
        """A login on stdin counts before the saved one and does not replace it.  Other input is left unread."""
        Path(self.folder, "reader.login").write_text(line)
        with open(os.path.join(self.folder, "reader.login"), "rb") as file:
            self.assertEqual(json.loads(self.ends(self.begin("login", "--s3", "--json", stdin=file)))["user"], "reader")
        self.assertEqual(self.document("login", "--show", data=line.encode())["user"], "reader")
        self.dfs("login", "--s3", data=line[:40].encode(), code=2)
        reading, writing = os.pipe()
        with open(reading, "rb", 0) as rest, open(writing, "wb", 0) as script:
            script.write(b"echo next\n")
            self.assertEqual(json.loads(self.ends(self.begin("login", "--s3", "--json", stdin=rest)))["user"], "admin")
            script.close()
            self.assertEqual(rest.read(), b"echo next\n")
        added = self.run_dfs("user", "key", "reader", "--dir", self.dir)
        self.assertIn(self.dfs("login", "--s3", data=added.stdout), added.stderr.decode())

    def test_open(self):
        """With --open nobody needs a login."""
        self.dfs("cluster", "up", "--open", "-m", "1", "-s", "1")
        self.assertIn("access  open", self.other("status", "--meta", self.nodes()["meta-1"]["address"]))
