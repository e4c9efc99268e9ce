"""A restore into a folder of this machine."""

import json
from pathlib import Path
from stat import S_IMODE

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import UsageError
from dfs.client.backup.target import locations
from dfs.client.backup.target.state import StateDamaged, decode
from dfs.client.backup.test.test_encrypted import EncryptedCase
from dfs.client.backup.test.test_removable import UsbCase
from dfs.client.backup.test.test_trial import without_cluster
from dfs.client.errors import DFSError
from dfs.client.sync.s3 import ToMirror
from dfs.client.sync.test.test_services import TARGET
from dfs.protocol.values import Properties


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
