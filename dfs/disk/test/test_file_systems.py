"""Which file systems keep what was synced."""

from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import file_systems
from dfs.disk.file_systems import Durability, mount_of, risk_of


def table(kind, options="rw"):
    return f"20 1 8:1 / / rw - ext4 /dev/root rw\n21 20 0:50 / /mnt/my\\040disk rw shared:1 - {kind} source {options}\n"


def durability(kind, options="rw"):
    risk = risk_of(mount_of(table(kind, options), "/mnt/my disk/dfs"))
    return risk and risk.durability


class RiskTests(SynchronousTestCase):
    def test_kinds(self):
        """Each kind that owners have is judged, and one that nobody has heard of is never called safe."""
        for expected, kinds in (
            (None, "ext4 xfs btrfs zfs bcachefs f2fs ceph overlay"),
            (Durability.UNSAFE, "fuse.mergerfs fuse.shfs fuse.mhddfs cifs smb3 exfat vfat vboxsf fuse.rclone fuse.dfs"),
            (Durability.UNKNOWN, "nfs nfs4 virtiofs 9p fakeowner fuse.grpcfuse fuseblk ntfs3 ext2 fuse fuse.new newfs"),
            (Durability.TRANSIENT, "tmpfs ramfs rootfs"),
        ):
            for kind in kinds.split():
                self.assertIs(durability(kind), expected, kind)

    def test_options(self):
        """An option that turns syncs off counts, and a path that only contains its name does not."""
        self.assertIs(durability("ext4", "rw,nobarrier"), Durability.UNKNOWN)
        self.assertIs(durability("overlay", "rw,upperdir=/a,fsync=volatile"), Durability.TRANSIENT)
        self.assertIsNone(durability("overlay", "rw,upperdir=/a\\054volatile"))

    def test_warning(self):
        """A daemon warns of an unsafe folder, and of one that it cannot judge.  Of a safe one it says nothing."""

        def no_proc():
            raise FileNotFoundError

        with capturedLogs() as events:
            self.patch(file_systems, "read_mount_table", lambda: table("fuse.mergerfs"))
            file_systems.warn_of_file_system("/mnt/my disk2")
            file_systems.warn_of_file_system("/mnt/my disk/chunks")
            self.patch(file_systems, "read_mount_table", no_proc)
            file_systems.warn_of_file_system("/a")
        pool, unknown = map(formatEvent, events)
        self.assertEqual(pool, "/mnt/my disk/chunks is on a mergerfs pool, where a power cut can lose stored files")
        self.assertIn("does not know", unknown)
