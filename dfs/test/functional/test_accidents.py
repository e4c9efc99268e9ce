"""What happens to people who run a cluster: a disk is not mounted, a folder is copied, everything was stopped."""

import os
import shutil

from dfs.test.functional.cluster import RealClusterCase


class AccidentTests(RealClusterCase):
    """On one cluster."""

    def test_accidents(self) -> None:
        """Each is told in a sentence, costs nothing, and is over when its cause is."""
        self.up(meta=3, chunks=1, DFS_REPLICATION="1")
        path = self.local("file", 1000)
        self.upload(path, "file")
        self.unmounted()
        self.copied()
        self.all_stopped()
        self.assert_same("file", path)

    def unmounted(self) -> None:
        """S28, R35: a metadata server that finds an empty folder is refused, and `dfs status` says why."""
        victim = next(name for name in ("meta-1", "meta-2") if name != self.leader())
        data, away = os.path.join(self.dir, victim, "data"), os.path.join(self.folder, "away")
        self.dfs("cluster", "kill", victim)
        os.rename(data, away)
        self.assertIn("mount its disk and start it again", self.dfs("cluster", "restart", victim, code=1))
        self.assertIn(f"PROBLEM {victim} was started with another folder", self.dfs("status"))
        shutil.rmtree(data)
        os.rename(away, data)
        self.dfs("cluster", "restart", victim)
        self.until(lambda: not self.document("status")["alarms"], "the end of the alarm")

    def copied(self) -> None:
        """A copy of the folder changes nothing at the original, which runs."""
        copy = os.path.join(self.folder, "copy")
        shutil.copytree(self.dir, copy)
        for words in (("delete", "--name", "file"), ("cluster", "add", "chunk"), ("cluster", "remove", "chunk-1")):
            done = self.run_dfs(*words, "--dir", copy)
            self.assertEqual(done.returncode, 2, words)
            self.assertIn("belongs to another folder", done.stderr.decode())
        self.assertEqual(self.dfs("list"), "file\n")

    def all_stopped(self) -> None:
        """One of three metadata servers starts alone, and the command names the others; settings change meanwhile."""
        done = self.run_dfs("cluster", "up", "--dir", self.dir, DFS_LEASE="70")
        self.assertIn("DFS_LEASE=70 changes nothing while servers run", done.stderr.decode())
        self.dfs("cluster", "down")
        self.assertIn("stopped: meta-2, meta-3", self.dfs("cluster", "restart", "meta-1"))
        self.dfs("cluster", "down")
        self.dfs("cluster", "up", DFS_LEASE="70")
        with open(os.path.join(self.dir, "cluster.toml"), encoding="utf-8") as file:
            self.assertIn('DFS_LEASE = "70"', file.read())
