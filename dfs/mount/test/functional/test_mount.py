"""Two mounts of a real cluster, as on two machines."""

import errno
import json
import mmap
import os
import shutil
import signal
import subprocess
from pathlib import Path

from dfs.mount import channel, fusermount
from dfs.mount.test.functional.mounts import MountCase
from dfs.mount.test.functional.system_calls import copy_file_range

MIB = 1 << 20


class MountTests(MountCase):
    def test_mount(self):
        """What one mount closed the other opens, whole; what cannot be stored fails and is kept."""
        self.patch(channel, "MAX_INODES", 300)
        self.put_off_unasked_stores()
        self.a, self.b = self.mount("a"), self.mount("b")
        for step in (
            self.close_to_open, self.two_writers, self.large_files, self.edits, self.names, self.many_names,
            self.properties, self.rights, self.the_command, self.lost_cluster,
        ):  # fmt: skip
            step()

    def close_to_open(self):
        here, there, old = self.a / "file", self.b / "file", os.urandom(MIB)
        here.write_bytes(old)
        with there.open("rb") as reader:
            with here.open("wb", buffering=0) as writer:
                os.close(os.dup(writer.fileno()))
                writer.write(b"new")
                subprocess.run(["true"], check=True)
                self.assertEqual(here.read_bytes(), b"new")
                self.assertEqual(self.document("stat", "file")["size"], MIB)
            self.assertEqual(there.read_bytes(), b"new")
            self.assertTrue(reader.read() == old)
        for text in (b"NEW", b"longer"):
            here.write_bytes(text)
            self.assertEqual(there.read_bytes(), text)
        with here.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            mapped[:1] = b"L"
            mapped.flush()
            self.assertEqual(there.read_bytes(), b"Longer")
        here.write_bytes(b"")
        self.until(lambda: not there.read_bytes(), "the emptied file")

    def two_writers(self):
        for name in ("file", "new"):
            with (self.a / name).open("wb") as loser:
                loser.write(name.encode())
                (self.b / name).write_bytes(b"winner")
                self.refused(errno.ESTALE, loser.close)
            self.assertEqual(((self.a / name).read_bytes(), self.kept()), (b"winner", name.encode()))
        with (self.a / "log").open("ab", 0) as one, (self.b / "log").open("ab", 0) as other:
            for number, file in enumerate([one, other] * 2):
                file.write(b"%d" % number)
                os.fsync(file)
        self.assertEqual([(each / "log").read_bytes() for each in (self.a, self.b)], [b"0123"] * 2)

    def large_files(self):
        content = os.urandom(8 * MIB)
        (self.a / "old").mkdir()
        with (self.a / "old/large").open("wb", 0) as moved, (self.a / "patched").open("wb", 0) as patched:
            moved.write(content)
            patched.write(content)
            self.assertEqual(os.listdir(self.a / "old"), ["large"])
            self.refused(errno.ENOTEMPTY, os.rmdir, self.a / "old")
            (self.a / "old").rename(self.a / "folder")
            os.pwrite(patched.fileno(), b"head", 0)
        with (self.a / "grown").open("wb", 0) as file:
            for _ in range(2):
                file.write(content)
                os.fsync(file)
        for name, wanted in {"folder/large": content, "patched": b"head" + content[4:], "grown": content * 2}.items():
            self.assertTrue((self.b / name).read_bytes() == wanted, name)
        self.assertEqual(self.document("stat", "grown")["digest"][:5], "dfs2:")

    def edits(self):
        content = bytearray(os.urandom(MIB))
        (self.a / "edited").write_bytes(content)
        with (self.a / "edited").open("r+b", 0) as file, (self.a / "copied").open("w+b", 0) as copy:
            os.pwrite(file.fileno(), b"page", 5000)
            content[5000:5004] = b"page"
            os.fsync(file)
            self.assertEqual(copy_file_range(file.fileno(), copy.fileno(), 2 * MIB), MIB)
            self.assertTrue(os.pread(copy.fileno(), MIB, 0) == content)
        self.assertEqual([(self.b / name).read_bytes() == content for name in ("edited", "copied")], [True] * 2)
        (digest,) = {self.document("stat", name)["digest"] for name in ("edited", "copied")}
        self.assertEqual(digest[:5], "dfs2:")

    def names(self):
        with (self.a / "file").open("r+b", 0) as replaced, (self.a / "saved").open("wb", 0) as saved:
            saved.write(b"saved")
            os.fchmod(saved.fileno(), 0o640)
            (self.a / "saved").rename(self.a / "file")
            replaced.write(b"W")
            self.assertEqual((replaced.read(), os.fstat(replaced.fileno()).st_nlink), (b"inner", 0))
        os.utime(self.a / "file", ns=(7, 7))
        (self.a / "link").symlink_to("file")
        self.assertEqual((self.b / "link").read_bytes(), b"saved")
        found = (self.b / "file").stat()
        self.assertEqual((found.st_mode, found.st_mtime_ns), (0o100640, 7))
        self.refused(errno.EILSEQ, os.mkdir, self.a / "\udcff")
        self.refused(errno.EPERM, os.link, self.a / "file", self.a / "hard")

    def many_names(self):
        names, local = sorted(f"{number}" for number in range(1100)), Path(self.folder, "local")
        for path in (*(f"many/{name}" for name in names), *(f"many.{number}" for number in range(5)), "few/one"):
            (local / path).parent.mkdir(parents=True, exist_ok=True)
            (local / path).touch()
        self.dfs("sync", "local", "dfs:t")
        (self.a / "t/many/0").write_bytes(b"a new version, whose number shows only when the old one is forgotten")
        first = (self.a / "t/many/0").stat().st_ino
        self.assertEqual(os.listdir(self.a / "t/many"), names)
        for name in names[-channel.MAX_INODES :]:  # a listing makes inodes only for a second, so a slow one makes few
            (self.a / "t/many" / name).stat()
        self.until(lambda: (self.a / "t/many/0").stat().st_ino != first, "the eviction of old inodes")
        (self.a / "t/few/one").unlink()
        self.assertEqual(os.listdir(self.b / "t/few"), [])
        shutil.rmtree(self.a / "t/few")

    def properties(self):
        path = self.a / "noted"
        path.write_bytes(b"old")
        with path.open("rb") as file:
            self.dfs("set", "noted", "place=coast", "mtime=12", "md5chksum=old")
            os.fchmod(file.fileno(), 0o600)
        self.assertIn("md5chksum", self.dfs("stat", "noted"))
        path.write_bytes(b"new")
        shown = self.dfs("stat", "noted")
        self.assertEqual([each for each in ("0600", "coast", "mtime", "md5chksum") if each in shown], ["0600", "coast"])

    def rights(self):
        login = self.dfs("user", "add", "reader", "--allow", "folder/:read,list").strip()
        theirs = self.mount("theirs", DFS_LOGIN=login)
        self.assertEqual(os.listdir(theirs), ["folder"])
        for name in ("folder/large", "folder/new"):
            self.refused(errno.EACCES, os.open, theirs / name, os.O_WRONLY | os.O_CREAT)

    def the_command(self):
        self.assertIn("is not empty", self.dfs("mount", "local", code=1))
        self.assertIn("already", self.dfs("mount", "a", code=1))
        for number, code in ((signal.SIGKILL, -9), (signal.SIGTERM, 0)):
            process = self.begin("mount", "c", "--foreground", "--read-only", "--prefix", "folder", "--json")
            folder = Path(json.loads(process.stdout.readline())["folder"])
            self.addCleanup(subprocess.run, [fusermount.PROGRAM, "-uzq", folder])
            self.assertEqual(os.listdir(folder), ["large"])
            self.refused(errno.EROFS, (folder / "large").unlink)
            process.send_signal(number)
            self.ends(process, code)
        self.assertEqual(os.listdir(folder), [])

    def lost_cluster(self):
        content, hasty = os.urandom(5 * MIB), self.mount("hasty", DFS_PATIENCE="4")
        with (hasty / "file").open("wb", 0) as file:
            self.power_off(self.machine)
            file.write(content)
            listing = subprocess.Popen(["ls", hasty], stderr=subprocess.PIPE, env={**os.environ, "LC_ALL": "C"})
            self.refused(errno.EIO, file.close)
        self.assertIn(b"Input/output error", listing.communicate()[1])
        self.assertTrue(self.kept() == content)
        self.machine = self.power_on(self.machine)
        self.assertEqual([(each / "file").read_bytes() for each in (self.a, hasty)], [b"saved"] * 2)
        self.assertEqual(len(os.listdir(Path(self.folder, "state/mount"))), 3)
