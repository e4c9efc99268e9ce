"""Encrypted folders: their keys, and what they show."""

import hashlib
import os
from pathlib import Path
from random import Random

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import encryption, identity
from dfs.chunkserver.files.inspect import inspect_folder, layout_of, open_files
from dfs.chunkserver.test.fakes import DISK_KEYS, blocks_of, content_of, encrypted_disk, formatted
from dfs.chunkserver.test.packed import ROOT, open_packed, ref
from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.protocol.values import Description, Label
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk

ROTATED = DiskKeys("/key", (b"n" * 32, *DISK_KEYS.keys))
NEW = DiskKeys("/key", ROTATED.keys[:1])


def image(disk):
    return b"".join(disk.open(path).pread(1 << 24, 0) for path in paths(disk, ROOT))


class EncryptionTests(SynchronousTestCase):
    def key(self, disk, keys):
        return encryption.folder_key(ROOT, identity.read(disk, ROOT), keys)

    def test_nothing_shows(self):
        """No name, content or SHA-256 of a large, small or quarantined replica is found; on a plain disk each is."""

        async def fill(disk):
            store, _ = await open_packed(disk)
            secrets = []
            for number, length in enumerate((200_000, 1000, 200_000, 1000), 1):
                content, name = content_of(length, number), f"the secret name {number}"
                digest = hashlib.sha256(content).digest()
                description = Description(Label(name, length, 1 << 20, 3), True, 0)
                writing = store.begin(ref(number), length, length, description)
                await writing.finish(blocks_of(content), length, digest)
                secrets += [name.encode(), digest, content[:16], content[-16:]]
            for number in (3, 4):
                await store.trim(ref(number), store.index.get(ref(number)).number, "surplus")
            return [secret in image(disk) for secret in secrets]

        disk = encrypted_disk(ROOT)
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(fill(SimulatedDisk()))), [True] * 16)
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(fill(disk))), [False] * 16)
        self.assertFalse(self.key(disk, DISK_KEYS) in image(disk) or DISK_KEYS.keys[0] in image(disk))
        found = inspect_folder(open_files(disk, ROOT, DISK_KEYS), layout_of(disk, ROOT), verify=True)
        self.assertEqual([(each.length, each.problem) for each in found], [(200_000, ""), (1000, "")])

    def test_former_identity(self):
        """A new disk key overwrites the former identity, unless a backup has a hard link to it."""
        content = encrypted_disk(ROOT).open(f"{ROOT}/identity").pread(4096, 0)
        for is_linked in (True, False):
            path = Path(self.mktemp(), "identity").absolute()
            path.parent.mkdir()
            path.write_bytes(content)
            if is_linked:
                path.with_name("backup").hardlink_to(path)
            with path.open("rb") as former:
                root = str(path.parent)
                encryption.seal_again(RealDisk(), root, identity.read(RealDisk(), root), ROTATED, os.urandom)
                self.assertEqual(former.read(), content if is_linked else bytes(len(content)))
            self.assertNotEqual(path.read_bytes(), content)

    def test_refusals(self):
        """A missing key, a wrong key, and a key for a plain folder are each refused with what to do."""
        plain, disk = SimulatedDisk(), encrypted_disk(ROOT)
        formatted(plain, ROOT)
        for on, keys, words in ((disk, None, "give its key"), (disk, NEW, "not in /key"), (plain, NEW, "convert")):
            self.assertIn(words, str(self.assertRaises(RefusedStart, self.key, on, keys)))

    def test_power_cut_in_a_change_of_key(self):
        """After a cut at any step the key file still opens the folder.  At the end only the new key does."""
        for count in range(1, 60):
            disk = encrypted_disk(ROOT)
            before = self.key(disk, DISK_KEYS)
            former = [disk.open(f"{ROOT}/{name}") for name in ("identity", "identity.copy")]
            found = identity.read(disk, ROOT)
            disk.crash_at(count)
            try:
                encryption.seal_again(disk, ROOT, found, ROTATED, os.urandom)
            except SimulatedCrash:
                disk.crash(Random(count))
                self.assertEqual(self.key(disk, ROTATED), before)
                continue
            disk.crash_at(None)
            self.assertEqual((self.key(disk, NEW), any(any(each.pread(1000, 0)) for each in former)), (before, False))
            self.assertRaises(RefusedStart, self.key, disk, DISK_KEYS)
            return
        self.fail("the change never ended")
