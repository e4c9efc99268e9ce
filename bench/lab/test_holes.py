"""The space of removed records on real file systems that are full to their last block, and after a power cut."""

import contextlib
import os
from pathlib import Path

from attrs import evolve
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.lab.disks import LoopDisk, run
from bench.lab.network import NotPermitted
from dfs.chunkserver.files import encryption
from dfs.chunkserver.files.identity import FolderIdentity, open_folder
from dfs.chunkserver.test.fakes import CLUSTER, DISK_KEYS, ENDED, fake_runtime, result_of, sha256_of, store_on
from dfs.chunkserver.test.packed import PACK, bytes_of, ref, small
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.disk.real import OpenFiles, RealDisk

LENGTH = 250_000
KEPT = range(1, 65, 2)
REMOVED = range(2, 65, 2)
RULES = evolve(PACK, segment_size=4 << 20)


class HoleTests(SynchronousTestCase):
    def test_ext4(self) -> None:
        self.story("ext4", has_holes=True)

    def test_ext4_with_a_disk_key(self) -> None:
        self.story("ext4", has_holes=True, is_encrypted=True)

    def test_xfs(self) -> None:
        self.story("xfs", has_holes=True)

    def test_btrfs(self) -> None:
        """Neighbours share an extent there, so compaction has to do it."""
        self.story("btrfs", has_holes=False)

    def test_ext4_with_clusters(self) -> None:
        """A hole frees only whole clusters there, so compaction has to do it."""
        self.story("ext4 -b 4096 -O bigalloc", has_holes=False)

    def test_overlays(self) -> None:
        """An overlay gets holes if the file system below it would."""
        for kind, has_holes in (("ext4", True), ("btrfs", False)):
            self.make_disk(kind, is_encrypted=False)
            with contextlib.ExitStack() as cleanup:
                lower, upper, work, merged = folders = [self.disk.path / name for name in "luwm"]
                for folder in folders:
                    folder.mkdir()
                run("mount", "-t", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={work}", "none", merged)
                cleanup.callback(run, "umount", merged)

                (merged / "file").write_bytes(bytes(LENGTH))
                file = cleanup.enter_context(contextlib.closing(RealDisk().open(str(merged / "file"))))
                self.assertEqual(file.punch_hole(4096, 4096), has_holes, kind)

    def story(self, kind: str, has_holes: bool, is_encrypted: bool = False) -> None:
        """Every second replica is removed from a full disk, and the power is cut.  The others are whole, and the space
        is back: by holes without a copy, or else by compaction."""
        self.make_disk(kind, is_encrypted)
        self.start()
        result_of(self.store.put_small([small(file_id, LENGTH) for file_id in range(1, 65)]))
        result_of(self.store.close())
        free_before = self.free()
        fillers = self.fill(spare=0 if has_holes else 2 << 20)  # btrfs copies the page of a mark

        for file_id in REMOVED:
            result_of(self.store.delete(ref(file_id), ENDED))
        self.cut_power()
        for filler in fillers:
            filler.unlink(missing_ok=True)

        compactor = Compactor(fake_runtime(), self.store)
        while result_of(compactor.round()) or result_of(compactor.punch_next()):
            pass
        self.assertEqual(compactor.moved == 0, has_holes)
        counted = result_of(self.store.disk.space()).free - self.store.disk.free_space.space.free
        self.assertGreater(self.free() + counted - free_before, 0.9 * LENGTH * len(REMOVED))
        self.assertEqual([each.file_id for each in self.store.index.page(b"", 99)[0]], list(KEPT))
        for file_id in KEPT:
            self.assertEqual(result_of(self.store.verify(ref(file_id))).sha256, sha256_of(bytes_of(file_id, LENGTH)))

    def make_disk(self, kind: str, is_encrypted: bool) -> None:
        folder = Path(self.mktemp()).absolute()
        folder.mkdir()
        cleanup = contextlib.ExitStack()
        self.addCleanup(cleanup.close)
        try:
            self.disk = LoopDisk(folder, "disk", cleanup, 320 << 20, kind)
        except NotPermitted as error:
            raise SkipTest(str(error)) from None
        self.root = str(self.disk.path / "data")
        self.files: OpenFiles = set()
        cleanup.callback(self.close_files)
        if is_encrypted:
            opened = open_folder(RealDisk(), self.root, "chunk-1", CLUSTER)
            encryption.claim(RealDisk(), opened, FolderIdentity("chunk-1", CLUSTER, b"i" * 16), DISK_KEYS, os.urandom)
            opened.lock.release()

    def start(self) -> None:
        self.store = store_on(fake_runtime(), RealDisk(self.files), self.root, "chunk-1", RULES)
        self.assertEqual(result_of(self.store.open()).damaged, 0)

    def close_files(self) -> None:
        for file in list(self.files):
            file.close()

    def cut_power(self) -> None:
        self.disk.shut_down()
        self.close_files()
        self.disk.replug()
        self.start()

    def fill(self, spare: int) -> list[Path]:
        """Take all but so many bytes, in ever smaller steps.  Returns the files that have them."""
        fillers = [self.disk.path / f"filler-{shift}" for shift in (24, 20, 16, 12)]
        for filler, shift in zip(fillers, (24, 20, 16, 12), strict=True):
            with contextlib.suppress(OSError), filler.open("wb") as file:  # until there is no space
                length = 0
                while not spare or self.free() > spare + (1 << shift):
                    os.posix_fallocate(file.fileno(), length, 1 << shift)
                    length += 1 << shift
        self.assertLess(self.free(), spare + (1 << 20))
        return fillers

    def free(self) -> int:
        self.disk.freeze()  # the file system then frees what it frees in the background
        self.disk.thaw()
        return RealDisk().space(self.root).free
