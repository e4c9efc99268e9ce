"""Replacing the secrets on a disk."""

import os

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.security.sealing import seal
from dfs.serve.record import DiskRecord, Notes, write_files
from dfs.simulation.cluster.cluster import KEY_FILE, SimulatedCluster
from dfs.simulation.world.host import World


class ErasingTests(SynchronousTestCase):
    def setUp(self):
        self.folder = os.path.abspath(self.mktemp())
        os.mkdir(self.folder)
        self.key_file = os.path.join(self.folder, "cluster.key")
        with open(self.key_file, "wb") as file:
            file.write(b"former")

    def former_after_sealing(self):
        """What the replaced key file holds afterwards."""
        sealed = seal(b"key", DiskKeys("disk.key", (bytes(32),)))
        with open(self.key_file, "rb") as former:
            write_files(RealDisk(), self.folder, DiskRecord("00", "a-1", 1, Notes()), {"cluster.key": sealed})
            return former.read()

    def test_erased(self):
        """The former key does not stay in the disk's free space."""
        self.assertEqual(self.former_after_sealing(), bytes(6))

    def test_hard_link(self):
        """A backup that was made with hard links keeps its key."""
        os.link(self.key_file, self.mktemp())
        self.assertEqual(self.former_after_sealing(), b"former")


class RotationTests(SynchronousTestCase):
    def test_written_by_both(self):
        """`dfs key rotate` succeeds while `dfs serve` replaces the same key file, because they share no new file."""
        cluster = SimulatedCluster(World(1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        user, record = cluster.client(), DiskRecord("00", "a-1", 1, Notes())
        folder, name = os.path.split(KEY_FILE)

        def rotate(rotation):
            rotation.prepare = lambda new: write_files(user.host.disk, folder, record, {name: b"of dfs serve"})
            return rotation.rotate()

        state = cluster.run(user.change_keys(rotate))
        self.assertEqual(read_key_file(user.host.disk, KEY_FILE), state.ring.encode())
