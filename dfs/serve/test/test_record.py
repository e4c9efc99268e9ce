"""Replacing the secrets on a disk."""

import os
from itertools import product
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.errors import ReadOnly
from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import key_file_text, read_key_file
from dfs.protocol.security.ring import Ring
from dfs.protocol.security.sealing import seal
from dfs.serve.record import DiskRecord, MachineConfig, write_files
from dfs.simulation.cluster.cluster import KEY_FILE, SimulatedCluster
from dfs.simulation.world.host import World

RECORD = DiskRecord("00", "a-1", 1, MachineConfig())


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
            write_files(RealDisk(), self.folder, RECORD, {"cluster.key": sealed})
            return former.read()

    def test_erased(self):
        """The former key does not stay in the disk's free space."""
        self.assertEqual(self.former_after_sealing(), bytes(6))

    def test_hard_link(self):
        """A backup that was made with hard links keeps its key."""
        os.link(self.key_file, self.mktemp())
        self.assertEqual(self.former_after_sealing(), b"former")

    def test_leftovers(self):
        """A plain key that a killed program left is erased when the disk is retired, or its key is sealed."""
        sealed = seal(b"key", DiskKeys("disk.key", (bytes(32),)))
        for content, suffix in product((sealed, b""), (".new", ".tmp")):
            Path(self.key_file + suffix).write_bytes(b"plain")
            with open(self.key_file + suffix, "rb") as leftover:
                write_files(RealDisk(), self.folder, RECORD, {"cluster.key": content})
                self.assertEqual((leftover.read(), os.path.exists(leftover.name)), (bytes(5), False))

    def test_files_of_root(self):
        """A key and a leftover that cannot be opened are removed all the same."""

        class Disk(RealDisk):
            def open(self, path, **options):
                if "cluster.key" in os.path.basename(path):
                    raise ReadOnly(path, "Permission denied")
                return super().open(path, **options)

        Path(f"{self.key_file}.tmp").touch()
        write_files(Disk(), self.folder, RECORD, {"cluster.key": b""})
        self.assertEqual(sorted(os.listdir(self.folder)), ["disk.json", "disk.json.copy"])


class RotationTests(SynchronousTestCase):
    def test_later_step_stays(self):
        """`dfs serve` replaces an earlier step of a rotation and another cluster's key, but not a later step."""
        folder = Path(self.mktemp()).absolute()
        folder.mkdir()
        first = Ring.decode(bytes(32))
        ours = first.added(b"1" * 32)
        foreign = Ring.decode(b"2" * 32).added(b"3" * 32).switched()
        for found, kept in (first, ours), (foreign, ours), (ours.switched(), ours.switched()):
            (folder / "cluster.key").write_bytes(key_file_text(found.encode()))
            write_files(RealDisk(), str(folder), RECORD, {"cluster.key": key_file_text(ours.encode())})
            self.assertEqual(read_key_file(RealDisk(), f"{folder}/cluster.key"), kept.encode())

    def test_written_by_both(self):
        """`dfs key rotate` succeeds while `dfs serve` replaces the same key file, because they share no new file."""
        cluster = SimulatedCluster(World(1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        user = cluster.client()
        folder, name = os.path.split(KEY_FILE)

        def rotate(rotation):
            rotation.prepare = lambda new: write_files(user.host.disk, folder, RECORD, {name: b"of dfs serve"})
            return rotation.rotate()

        state = cluster.run(user.change_keys(rotate))
        self.assertEqual(read_key_file(user.host.disk, KEY_FILE), state.ring.encode())
