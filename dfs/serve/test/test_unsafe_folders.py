"""Folders on pools and other unsafe file systems.  dfs.test.functional.test_file_systems has a real mergerfs."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.serve.admission import Surroundings, objection
from dfs.serve.folder_trouble import Cause
from dfs.serve.mounts import FileSystem, find
from dfs.serve.unsafe_folders import drive_names


def mounted(kind):
    return find(f"21 20 0:901 / /pool rw - {kind} x rw", "/pool")


def drive(*names):
    return FileSystem(f"/{names[0]}", names[0], drives=frozenset(names))


HIDDEN_POOL = mounted("fuse.mergerfs")
POOL = evolve(HIDDEN_POOL, branches=("/a", "/b c"), drives=frozenset("ab"))


class AdmissionTests(SynchronousTestCase):
    def test_refusals(self):
        """A new disk on an unsafe file system is refused with what to name instead, unless the owner insists."""
        for found, instead in (
            (POOL, "instead: /a/dfs '/b c/dfs' (--any-folder"),
            (evolve(POOL, branches=tuple(f"/{each}" for each in "abcde")), "/d/dfs and so on"),
            (HIDDEN_POOL, "each of the pool's disks"),
            (mounted("fuse.shfs"), "/mnt/disk1/"),
            (mounted("exfat"), "ext4 or XFS"),
        ):
            self.assertIn(instead, objection("/pool/x", False, found, Surroundings({})).message("/pool/x"))
            self.assertIsNone(objection("/pool/x", False, found, Surroundings({}), any_folder=True))

    def test_doubt_refuses_nothing(self):
        """A file system that may well be safe, or that is meant for a trial, takes a new disk."""
        for kind in ("nfs4", "virtiofs", "tmpfs", "newfs"):
            self.assertIsNone(objection("/pool/x", False, mounted(kind), Surroundings({})), kind)

    def test_branch_of_a_served_pool(self):
        """A branch takes a new disk, but never where the pool would mix it into the disk that it serves."""
        around = Surroundings({"/pool/x": POOL})
        self.assertIsNone(objection("/a/y", False, drive("a"), around))
        self.assertIs(objection("/a/x", False, drive("a"), around, any_folder=True).cause, Cause.IN_POOLED_DISK)
        whole = Surroundings({"/pool": POOL})
        self.assertIs(objection("/a", True, drive("a"), whole, any_folder=True).cause, Cause.IN_POOLED_DISK)


class DriveTests(SynchronousTestCase):
    def test_shared_drives(self):
        """Disks have one name if a drive could take them together, in whichever order they come."""
        for disks, count in (
            ([drive("a"), drive("b")], 2),
            ([POOL, drive("a")], 1),
            ([POOL, drive("c")], 2),
            ([drive("a"), drive("b"), POOL, drive("c")], 2),
            ([drive("a", "b"), drive("c", "d"), drive("b", "c")], 1),
            ([HIDDEN_POOL, drive("a"), drive("c")], 1),
        ):
            for ordered in (disks, disks[::-1]):
                names = drive_names({str(number): each for number, each in enumerate(ordered)})
                self.assertEqual(len(set(names.values())), count, ordered)
