"""Write-back on a real mount, with the programs that it is for."""

import os
import signal
import subprocess
from pathlib import Path

from dfs.mount import fusermount
from dfs.mount.test.functional.mounts import MountCase

TIME = 10**18


def state_of(top):
    """The mode, time and bytes of all that lies below a folder."""
    found = {path: path.stat() for path in top.rglob("*")}
    return {
        path.relative_to(top): (status.st_mode, status.st_mtime_ns, path.is_file() and path.read_bytes())
        for path, status in found.items()
    }


class WriteBackTests(MountCase):
    def mount_with_flag(self, name):
        found = self.document("mount", name, "--write-back")
        self.addCleanup(subprocess.run, [fusermount.PROGRAM, "-uzq", found["folder"]], stderr=subprocess.DEVNULL)
        return Path(found["folder"], "box"), found["pid"]

    def test_write_back(self):
        """A tree is copied exactly and removed, and no closed file is lost when the mount is stopped or killed."""
        self.assertIn("nothing to store", self.dfs("mount", "refused", "--write-back", "--read-only", code=2))
        self.witness = self.mount("witness") / "box"
        self.witness.mkdir()
        self.copied_and_terminated()
        self.killed()

    def copied_and_terminated(self):
        source = Path(self.folder, "tree")
        for number in range(30):
            path = source / str(number % 2) / str(number % 3) / str(number)
            path.parent.mkdir(0o750, parents=True, exist_ok=True)
            path.write_bytes(os.urandom(number * 100))
        (source / "empty").mkdir(0o700)
        for path in source.rglob("*"):
            os.utime(path, ns=(TIME, TIME))

        box, pid = self.mount_with_flag("a")
        subprocess.run(["cp", "-a", source, box / "removed"], check=True)
        subprocess.run(["sync", box], check=True)
        self.assertEqual(state_of(self.witness / "removed"), state_of(source))
        subprocess.run(["cp", "-a", source, box / "kept"], check=True)
        self.assertEqual(state_of(box / "kept"), state_of(source))
        subprocess.run(["rm", "-r", box / "removed"], check=True)
        self.assertEqual(os.listdir(box), ["kept"])

        os.kill(pid, signal.SIGTERM)
        self.until(lambda: os.listdir(self.witness) == ["kept"], "the last batch")
        self.until(lambda: state_of(self.witness / "kept") == state_of(source), "the copy")
        self.assertEqual(self.log(), "")

    def killed(self):
        box, pid = self.mount_with_flag("b")
        (box / "temporary").write_bytes(b"closed")
        (box / "temporary").rename(box / "renamed")
        os.kill(pid, signal.SIGKILL)
        self.until(lambda: fusermount._is_dead(box.parent), "the end of the mount")
        left = [*Path(self.folder, "state/mount").glob("box%2Frenamed.*"), self.witness / "renamed"]
        self.assertEqual(left[0].read_bytes(), b"closed")
