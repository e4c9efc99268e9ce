"""The overlay behaves like a disk, and the disk below does not change."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.disk.overlay import OverlayDisk
from dfs.disk.small_files import read_file
from dfs.simulation.world.disk import SimulatedDisk

FOLDERS = ("/d/a", "/d/b")
FILES = ("/d/a/1", "/d/a/2", "/d/b/1", "/d/3")


def filled():
    disk = SimulatedDisk()
    disk.make_folders("/d/a")
    for path in FILES[:2]:
        disk.open(path, create=True).pwrite([Random(path).randbytes(10_000)], 0)
    return disk


def step(disk, draw):
    path, other, folder = draw.choice(FILES), draw.choice(FILES), draw.choice(FOLDERS)
    length, offset = draw.randrange(6000), draw.choice([0, 4096, draw.randrange(12_000)])
    return draw.choice([
        lambda: disk.open(path, create=True).pwrite([draw.randbytes(length)], offset),
        lambda: disk.open(path).pwrite([draw.randbytes(length)], offset),
        lambda: disk.open(path, writable=False).pread(length, offset),
        lambda: disk.open(path).truncate(offset),
        lambda: disk.open(path, exclusive=True).size(),
        lambda: path != other and disk.exists(other.rpartition("/")[0]) and disk.rename(path, other),
        lambda: disk.unlink(path),
        lambda: disk.make_folders(folder),
        lambda: disk.remove_tree(folder),
    ])()  # fmt: skip


def outcome(work, *arguments):
    try:
        return work(*arguments)
    except DiskError as error:
        return type(error)


def state(disk):
    listed = [outcome(disk.list_folder, folder) for folder in ("/d", *FOLDERS)]
    return listed, [outcome(read_file, disk, path) for path in FILES]


class OverlayTests(SynchronousTestCase):
    def test_beside_a_disk(self):
        """Random steps have the same outcomes on both."""
        for seed in range(40):
            below, plain = filled(), filled()
            overlay = OverlayDisk(below)
            verifyObject(IDisk, overlay)
            for number in range(25):
                found, wanted = (outcome(step, disk, Random(100 * seed + number)) for disk in (overlay, plain))
                self.assertEqual((found, state(overlay)), (wanted, state(plain)), (seed, number))
            self.assertEqual(state(below), state(filled()))
