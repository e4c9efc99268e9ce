"""Grants, sealed frames, revocation and rotation on real processes."""

import json
import os
import subprocess
from pathlib import Path

from dfs.test.functional.cluster import RealClusterCase

MIB = 1 << 20
SERVED = """\
own GetChunk GetChunks LocateChunk
none
another's
expired
guest
put False True
changed ends 1 same True
dropped ends 1 same True
repeated ends 1 same True
readable False
"""


class KeyTests(RealClusterCase):
    def test_keys(self):
        """Chunk servers serve only the session of a grant; a relay can neither read nor change an upload; a revoked
        key ends a download; the cluster's key changes amid an upload while a node is down (S43)."""
        self.up(1, 4)
        self.upload(self.local("file", 16 * MIB), "file")
        script = "from dfs.test.functional.odd_client import main; main()"
        self.assertEqual(self.python(script, self.nodes()["meta-1"]["address"], f"{self.dir}/cluster.key"), SERVED)
        self.revoke_amid_download()
        self.rotate_amid_upload()

    def begin_as(self, user, *words, **options):
        self.environment["DFS_LOGIN"] = self.dfs("user", "add", user, "--allow", "large/:read,write")
        process = self.begin(*words, **options)
        del self.environment["DFS_LOGIN"]
        return process

    def revoke_amid_download(self):
        self.dfs("compose", *["file"] * 64, "large/gib")
        download = self.begin_as("reader", "cat", "large/gib")
        download.stdout.read(MIB)
        self.dfs("user", "revoke", "reader")
        self.assertLess(sum(map(len, iter(lambda: download.stdout.read(MIB), b""))), 512 * MIB)
        self.ends(download, 7)

        def audited():
            lines = map(json.loads, Path(self.dir, "meta-1/data/audit.log").read_text().splitlines())
            return any((line["user"], line["outcome"]) == ("reader", "PermissionDenied") for line in lines)

        self.until(audited, "the refusal in the audit log")

    def rotate_amid_upload(self):
        path, old_login = self.local("steps", 3 * MIB), Path(self.dir, "admin.login").read_text()
        words = "upload", "--file", "-", "--name", "large/steps", "--chunk-size", "256KiB"
        upload = self.begin_as("writer", *words, stdin=subprocess.PIPE)
        os.chmod(f"{self.dir}/cluster.key", 0o440)
        with open(path, "rb") as source:
            upload.stdin.write(source.read(MIB))
            self.kill("chunk-4")
            self.assertIn("no answer from chunk-4", self.dfs("key", "rotate"))
            self.assertIn("--force", self.dfs("key", "retire", code=1))
            upload.stdin.write(source.read(MIB))
            self.heal()
            self.assertEqual(self.document("key", "retire")["keys"], [1])
            upload.stdin.write(source.read(MIB))
        self.ends(upload)
        self.assert_all_same({"large/steps": path})
        self.dfs("ls", code=7, DFS_LOGIN=old_login)
        self.assertEqual(os.stat(f"{self.dir}/cluster.key").st_mode & 0o777, 0o440)
