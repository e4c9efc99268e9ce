"""One of two disks with the same name becomes a new node."""

import os
import shutil
from pathlib import Path

from attrs import evolve

from dfs.chunkserver.files import encryption
from dfs.chunkserver.files import identity as identities
from dfs.chunkserver.files.identity import FolderIdentity
from dfs.disk.errors import DiskError
from dfs.disk.keys import DiskKeys
from dfs.runtime.disk_names import CHUNKS
from dfs.serve import namesakes
from dfs.serve.folder_trouble import Cause, Trouble
from dfs.serve.test.test_machine import MachineCase
from dfs.simulation.world.disk import SimulatedDisk

CLUSTER = bytes(16)


class NamesakeTests(MachineCase):
    def format_chunks(self, files, root, incarnation, keys=None):
        folder = identities.open_folder(files, root, "nas-2", CLUSTER)
        identity = FolderIdentity("nas-2", CLUSTER, incarnation * 16)
        try:
            if keys:
                return encryption.claim(files, folder, identity, keys, os.urandom)
            return identities.format_folder(files, folder, identity)
        finally:
            folder.lock.release()

    def twice_named(self, incarnation):
        """The folders b and c are both nas-2."""
        self.start(self.a, self.b)
        self.stop()
        shutil.copytree(self.b, self.c)
        for disk, each in zip(self.start(self.a, self.b, self.c).disks[1:], (b"b", incarnation), strict=True):
            self.format_chunks(disk.contents.folder.files, f"{disk.contents.folder.root}/{CHUNKS}", each)
        self.run_for(1)
        return self.machine.disks[2]

    def test_clone_keeps_its_name(self):
        """It may be a second mount, or the owner's backup."""
        disk = self.twice_named(b"b")
        self.assertEqual((self.machine.namesakes(), self.machine.trouble(disk).cause), ([], Cause.CLONE))

    def test_renaming_is_cut_short(self):
        """The record has the new name, and the next start gives it to the chunk server's folder too."""
        disk = self.twice_named(b"c")
        self.assertEqual((self.machine.namesakes(), self.machine.trouble(disk).cause), ([disk], Cause.NAMESAKE))

        def fail(*arguments):
            raise DiskError(self.c, "the power is cut", 5)

        patch = self.patch(namesakes, "finish", fail)
        self.machine.rename(disk, ())
        self.run_for(1)
        self.stop()
        patch.restore()
        self.assertEqual(identities.decode(Path(self.c, CHUNKS, "identity").read_bytes(), "").node, "nas-2")

        seen = self.start(self.a, self.b, self.c).disks[2].contents
        self.assertEqual(len(set(self.names().values())), 3)
        self.assertEqual(seen.identity.node, seen.record.name)
        self.assertNotEqual(seen.identity.incarnation, b"c" * 16)

    def test_earlier_copy_of_a_renamed_disk(self):
        """It is a clone of that disk, and is not promised a new name."""
        disk = self.twice_named(b"c")
        copy = f"{self.c}-copy"
        shutil.copytree(self.c, copy)
        self.machine.rename(disk, ())
        self.run_for(1)
        self.stop()

        machine = self.start(self.a, self.b, self.c, copy)
        self.assertEqual((machine.namesakes(), machine.trouble(machine.disks[3])), ([], Trouble(Cause.CLONE, self.c)))

    def test_identity_is_unreadable_for_a_moment(self):
        """The record is saved meanwhile.  The chunk server's folder gets its name all the same."""
        disk = self.twice_named(b"c")
        self.machine.rename(disk, ())
        disk.contents = evolve(disk.contents, identity=None)
        self.run_for(3)
        self.assertEqual(disk.contents.identity.node, disk.saved.name)

    def test_encrypted_folder_keeps_its_key(self):
        """That is sealed with the incarnation.  A second call changes nothing."""
        files, keys = SimulatedDisk(), DiskKeys("/key", (bytes(32),))
        former = self.format_chunks(files, "/chunks", b"c", keys)
        found = []
        for _ in range(2):
            namesakes.finish(files, "/chunks", namesakes.new_name(former), keys, os.urandom)
            found.append(identities.read(files, "/chunks"))
        self.assertEqual((found[0].node, found[0]), (namesakes.new_name(former), found[1]))
        self.assertEqual(encryption.folder_key("", found[0], keys), encryption.folder_key("", former, keys))
