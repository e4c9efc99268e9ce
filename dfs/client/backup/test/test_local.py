"""A restore into a folder of this machine."""

import errno
import json
import os
from pathlib import Path
from stat import S_IMODE

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import UsageError
from dfs.client.backup.restore import local
from dfs.client.backup.target import locations
from dfs.client.backup.target.state import StateDamaged, decode
from dfs.client.backup.test.test_encrypted import EncryptedCase
from dfs.client.backup.test.test_removable import UsbCase
from dfs.client.backup.test.test_trial import without_cluster
from dfs.client.errors import DFSError
from dfs.client.sync.s3 import ToMirror
from dfs.client.sync.test.test_services import TARGET
from dfs.client.unix_properties import OWNER
from dfs.disk.errors import SyncFailed
from dfs.disk.real import RealDisk
from dfs.mount.xattrs import with_attribute
from dfs.protocol.values import LINK, Properties


def files_in(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


class DiskTests(UsbCase):
    def setUp(self):
        super().setUp()
        self.folder = Path(self.mktemp()).absolute()

    def restore(self, path="", more="", code=0):
        without_cluster(self)
        return self.mirror(f"restore /mnt/usb/backup{path} {self.folder} {more}", code)

    def test_folder(self):
        """Files get their bytes, times and modes.  A damaged one, and one whose name leads out, are not written."""
        self.do(self.fs.upload(b"", "a/sub/", replication=1, properties=Properties(mode=0o40700)))
        self.put("sub/secret", properties=Properties(10**18, 0o100600))
        self.put("../out")
        self.round()
        self.disk.flip_bits("/mnt/usb/backup/old", 1)
        self.assertEqual(self.restore(code=1)["failed"], 2)
        self.assertEqual(list(self.folder.parent.iterdir()), [self.folder])
        self.assertEqual(files_in(self.folder), {"gone": b"gone", "kept": b"kept", "sub/secret": b"sub/secret"})
        secret, sub = (self.folder / "sub/secret").stat(), (self.folder / "sub").stat()
        self.assertEqual((secret.st_mtime_ns, S_IMODE(secret.st_mode), S_IMODE(sub.st_mode)), (10**18, 0o600, 0o700))

    def test_shared_syncs(self):
        """Small files share the sync of their folder, and each is reported only after it."""
        names = [f"many/{number}" for number in range(40)]
        self.put(*names)
        self.round()
        synced = []

        def fail_for_many(disk, folder):
            synced.append(Path(folder).name)
            if synced[-1] == "many" and os.listdir(folder):
                raise SyncFailed(folder, "the disk has failed")

        self.patch(RealDisk, "sync_folder", fail_for_many)
        self.patch(RealDisk, "sync_folders_together", lambda disk, folders: False)
        self.assertEqual(self.restore(code=1)["failed"], len(names))
        self.assertLessEqual(synced.count("many"), 2)

    def test_many_folders(self):
        """A folder gets its time after its files, also if too many folders wait for theirs."""
        self.patch(local, "MAX_WAITING_FOLDERS", 1)
        for name in "xyz":
            self.do(self.fs.upload(b"", f"a/{name}/", replication=1, properties=Properties(10**18)))
            self.put(f"{name}/file")
        self.round()
        self.restore()
        self.assertEqual([(self.folder / name).stat().st_mtime_ns for name in "xyz"], [10**18] * 3)

    def put_link(self, path, target):
        self.put(path, content=target.encode(), properties=Properties(10**18).changed({LINK: target}))

    def test_unix_properties(self):
        """Links, extended attributes, owners and holes come back, and a second run finds all of them there."""
        owners = []
        self.patch(os, "lchown", lambda path, *owner: owners.append(owner))
        noted = with_attribute(Properties(10**18, 0o500), b"user.note", b"\xff")
        self.do(self.fs.upload(b"", "a/sub/", replication=1, properties=noted.changed({OWNER: "3:4"})))
        self.put("sub/noted", content=bytes(1 << 20), properties=noted.changed({OWNER: "1:2"}))
        self.put_link("link", "nowhere")
        self.round()
        self.restore()
        self.assertEqual(owners, [(1, 2), (3, 4)])
        self.assertEqual([os.getxattr(self.folder / each, "user.note") for each in ("sub", "sub/noted")], [b"\xff"] * 2)
        self.assertEqual((self.folder / "sub").stat().st_mtime_ns, 10**18)
        link, zeros = self.folder / "link", self.folder / "sub/noted"
        self.assertEqual((os.readlink(link), link.lstat().st_mtime_ns), ("nowhere", 10**18))
        self.assertEqual(zeros.read_bytes(), bytes(1 << 20))
        self.assertLess(zeros.stat().st_blocks, 100)
        self.assertEqual(self.restore()["skipped"], 5)

    def test_not_through_links(self):
        """No file is written through a link, in the same run or a later one.  --force replaces the link itself."""
        outside = self.folder.parent / "outside"
        outside.mkdir()
        self.put_link("out", str(outside))
        self.put_link("to-dir", "dir")
        self.round()
        self.mirror(f"restore /mnt/usb/backup {self.folder}")
        (self.folder / "old").unlink()
        (self.folder / "old").symlink_to(outside / "old")
        self.put_link("new", str(outside))
        self.put("dir/own", "new/file", "out/file", "to-dir/file")
        self.round()

        self.assertEqual(self.restore(code=1)["failed"], 4)
        self.assertEqual(self.restore(more="--force", code=1)["failed"], 3)
        self.assertEqual((self.folder / "old").read_bytes(), b"old")
        self.assertEqual((files_in(outside), files_in(self.folder / "dir")), ({}, {"own": b"dir/own"}))

    def test_plain_file_system(self):
        """Where links, owners and attributes are refused, the bytes come back, and a warning names each loss."""

        def refuse(*arguments, **options):
            raise OSError(errno.EPERM, "refused")

        for name in ("symlink", "lchown", "setxattr"):
            self.patch(os, name, refuse)
        self.put_link("link", "old")
        self.put("noted", properties=with_attribute(Properties(), b"user.note", b"").changed({OWNER: "1:2"}))
        self.round()
        self.restore()
        self.assertEqual((self.folder / "link").read_bytes(), b"old")
        for words in ("came back as text", "former owner", "former extended attributes"):
            self.assertIn(words, self.errors.getvalue())

    def test_earlier_file(self):
        """A restore can be repeated.  Another version replaces the file only with --force."""
        self.round()
        self.world.run(5.0)
        self.put("old", content=b"new")
        self.round()
        self.restore("/old")
        self.assertEqual(self.restore("/old")["skipped"], 1)
        self.out.truncate(0)
        self.out.seek(0)
        self.mirror("times /mnt/usb/backup")
        first = json.loads(self.out.getvalue().splitlines()[0])["at"]
        self.restore("/old", f"--at {first}", 4)
        self.assertEqual(files_in(self.folder), {"old": b"new"})
        self.restore("/old", f"--at {first} --force")
        self.assertEqual(files_in(self.folder), {"old": b"old"})

    def test_unfinished_round(self):
        """A copy that a round has begun to change fails the restore.  The last finished round can still be had."""
        self.round()
        self.world.run(5.0)
        self.put("old", content=b"new")
        copy = ToMirror._copy

        async def copy_and_fail(*arguments):
            await copy(*arguments)
            raise DFSError("the round ends here")

        self.patch(ToMirror, "_copy", copy_and_fail)
        self.assertRaises(DFSError, self.round)
        self.world.run(2.0)
        self.restore(code=1)
        self.assertIn("may mix older and newer files", self.errors.getvalue())
        self.assertEqual(files_in(self.folder)["old"], b"new")
        self.restore(more="--at now --force")
        self.assertEqual(files_in(self.folder)["old"], b"old")

    def test_refused(self):
        """The backup itself gets no files, and a state that is too long is damaged."""
        self.round()
        self.assertRaises(UsageError, self.mirror, "restore /mnt/usb/backup /mnt/usb/backup/x")
        self.patch(locations, "MAX_STATE", 10)
        self.refusal(StateDamaged, f"restore /mnt/usb/backup {self.folder}")


class EncryptedTests(EncryptedCase):
    def test_one_file(self):
        """The backup key is all that a file of an encrypted service needs."""
        self.run_once()
        without_cluster(self)
        folder = Path(self.mktemp()).absolute()
        self.mirror(f"restore {TARGET}/a/old {folder} --backup-key {self.key}")
        self.assertEqual(files_in(folder), {"old": b"old"})


class StateTests(SynchronousTestCase):
    def test_nested(self):
        """A state that is nested too deeply to be parsed is damaged."""
        self.assertRaises(StateDamaged, decode, b"[" * 100_000, "")
