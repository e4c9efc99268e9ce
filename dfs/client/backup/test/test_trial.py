"""`dfs mirror test`, which tries a restore."""

from dfs.cli.errors import CommandFailed
from dfs.cli.mirror import clusters as command
from dfs.cli.mirror import testing
from dfs.client.backup.restore import trial
from dfs.client.backup.target import sample
from dfs.client.backup.target.state import STATE
from dfs.client.backup.test.test_encrypted import EncryptedCase, key_file
from dfs.client.backup.test.test_removable import UsbCase
from dfs.client.backup.test.test_spot_check import alarms, shorten_the_week
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import PermissionDenied
from dfs.client.sync.test.services import AMAZON
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.protocol.security.backup_keys import BackupKey


def without_cluster(case):
    case.patch(command, "_client", lambda *given: case.fail("it has asked for a cluster"))


def figures(result, *names):
    return tuple(result[name] for name in names)


class EncryptedTests(EncryptedCase):
    def test_passes(self):
        """By the mirror's name, or by its address without a cluster.  The target is only read."""
        self.run_once()
        del self.service.seen[:]
        by_name = self.mirror(f"test m --backup-key {self.key}")
        self.assertEqual(figures(by_name, "buckets", "users", "read_files", "is_encrypted"), (1, 1, 3, True))
        without_cluster(self)
        self.assertEqual(self.mirror(f"test {TARGET} --backup-key {self.key}"), by_name)
        self.assertLessEqual({each.method for each in self.service.seen}, {"GET", "HEAD"})

    def test_key(self):
        """A wrong key fails although the cluster has the right one.  Without a key, it says that none was tried."""
        self.run_once()
        wrong = key_file(self, BackupKey(bytes(32), True).line())
        self.assertRaises(CommandFailed, self.mirror, f"test m --backup-key {wrong}")
        result = self.do(self.fs.mirrors.try_restore("m"))
        self.assertEqual((result.users, result.read_files), (None, 3))
        self.assertIn("The backup key was not tried", "".join(testing._lines(result, has_key=False)))

    def test_damage(self):
        """A flipped bit and a deleted object fail the trial, and the weekly test finds both."""
        self.run_once()
        old = self.stored("a/old")
        old.body = old.body[:-1] + bytes([old.body[-1] ^ 1])
        del self.service.buckets["backup"]["p/a/gone"]
        result = self.mirror(f"test m --backup-key {self.key}", 1)
        self.assertEqual(figures(result, "read_files", "failed", "missing", "passed"), (1, 1, 1, False))
        self.assertIn("a/old: its object is damaged", self.errors.getvalue())

        shorten_the_week(self)
        self.run_once()
        self.assertIn("2 missing or damaged", self.status().test_problem)
        (problem,) = alarms(self)
        self.assertEqual(self.mirror(problem.advice[0].lines()[0].removeprefix("dfs mirror "))["repaired"], 2)
        self.assertEqual(self.status().test_problem, "")

    def test_parts(self):
        """The weekly test reads an encrypted file from any offset."""
        self.patch(sample, "MAX_OF_FILE", 2)
        shorten_the_week(self)
        self.run_once()
        test = self.do(self.fs.mirrors.find("m")).details.test
        self.assertEqual((test.files, test.wrong), (3, 0))


class PlainTests(ServiceCase):
    def test_one_bucket(self):
        """A changed byte is found by the checksum."""
        self.serve(AMAZON)
        self.run_once()
        without_cluster(self)
        self.assertEqual(figures(self.mirror(f"test {TARGET}"), "folder", "files", "read_bytes"), ("a/", 3, 11))
        self.assertTrue(self.do(self.fs.mirrors.try_restore(TARGET)).has_passed)
        self.service.objects()["p/old"].body = b"ole"
        self.assertEqual(self.mirror(f"test {TARGET}", 1)["failed"], 1)


class UsbTests(UsbCase):
    def test_flipped_bit(self):
        """A disk is tried without a cluster, and a flipped bit in a file fails the trial."""
        self.round()
        without_cluster(self)
        self.assertEqual(self.mirror("test /mnt/usb/backup")["read_files"], 3)
        self.disk.flip_bits("/mnt/usb/backup/old", 1)
        self.assertEqual(self.mirror("test /mnt/usb/backup", 1)["failed"], 1)


class ClusterTests(WholeCase):
    def trial(self, code=0):
        return self.mirror(f"test dfs:backup --from far --backup-key {self.key_file}", code)

    def test_buckets(self):
        """A bucket whose state is damaged fails the trial, and the others are still read.  So does a wrong key."""
        self.put("x", folder="b/")
        self.round()
        self.patch(sample, "MAX_OF_FILE", 3)
        self.assertEqual(figures(self.trial(), "buckets", "read_files", "read_in_part"), (2, 4, 2))
        self.write_at_target("a/" + STATE, b"junk")
        self.assertEqual(figures(self.trial(1), "failed", "read_files"), (1, 1))
        self.key_file = key_file(self, BackupKey(bytes(32)).line())
        self.assertRaises(PermissionDenied, self.trial)

    def test_changed_meanwhile(self):
        """A file that a running mirror deletes after the listing is no failure."""
        self.round()
        read = trial._read

        async def delete_first(location, path, *more):
            await self.far.delete(location.prefix + path)
            await read(location, path, *more)

        self.patch(trial, "_read", delete_first)
        self.assertEqual(figures(self.trial(), "failed", "read_files"), (0, 0))
