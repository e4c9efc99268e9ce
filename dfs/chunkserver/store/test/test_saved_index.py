"""A start believes the saved index only while it is true."""

import struct
from pathlib import Path
from random import Random

from crc32c import crc32c
from twisted.internet.defer import Deferred

from dfs.chunkserver.files import numbers, startup
from dfs.chunkserver.files.writer import WriteRules
from dfs.chunkserver.store import index, saved
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.test.fakes import ENDED, keeping, opened
from dfs.chunkserver.test.storecase import StoreCase
from dfs.protocol.values import ChunkRef, FileId, Generation

REFS = [ChunkRef(FileId(file_id), 0, Generation(1)) for file_id in range(1, 8)]


class SavedIndexTests(StoreCase):
    def setUp(self) -> None:
        self.patch(index, "BLOCK_RECORDS", 2)
        self.patch(saved, "MIN_REPLICAS", 1)
        super().setUp()
        for ref in REFS:
            self.put(ref, bytes(ref.file_id))
        self.examined = 0
        examine = startup.examine

        def counted(*arguments):
            self.examined += 1
            return examine(*arguments)

        self.patch(startup, "examine", counted)

    def save(self) -> None:
        self.successResultOf(Deferred.fromCoroutine(self.store.saved.save()))

    def delete(self, ref: ChunkRef) -> None:
        self.successResultOf(Deferred.fromCoroutine(self.store.delete(ref, ENDED)))

    def restart(self) -> None:
        """The new store lists what the former one did."""

        def listed(store: ChunkStore):
            return store.index.page(b"", 99), store.index.ranges(b"", 9, 99), len(store.index), store.index.bytes

        former, self.store = self.store, self.reopened()
        self.assertEqual(listed(self.store), listed(former))

    def test_no_file_is_opened(self) -> None:
        """Packed replicas are left to their segments, and the index goes on working."""
        packing = opened(self.runtime, self.disk, self.root, rules=WriteRules(watermarks=keeping(0), segments=True))
        self.store, self.examined = self.successResultOf(Deferred.fromCoroutine(packing)), 0
        packed = ChunkRef(FileId(2), 1, Generation(1))
        self.put(packed, b"small")
        self.assertIsNotNone(self.store.index.location(packed))
        self.save()
        self.restart()
        self.restart()
        self.assertEqual(self.examined, 0)
        highest = self.store.index.get(REFS[-1]).number
        self.delete(REFS[3])
        self.assertGreater(self.put(ChunkRef(FileId(4), 1, Generation(1))).number, highest)
        self.restart()

    def test_same_name_again(self) -> None:
        """A replica that is made anew has its old name and a new number, in this process or in the next."""
        for is_restarted in (False, True):
            self.save()
            if is_restarted:
                self.restart()
            self.delete(REFS[2])
            self.put(REFS[2])
            self.restart()

    def test_file_removed_by_hand(self) -> None:
        """A listed replica without a file is not held."""
        self.save()
        Path(self.layout.path(REFS[0])).unlink()
        self.assertIsNone(self.reopened().index.get(REFS[0]))

    def test_torn(self) -> None:
        """An empty, cut or damaged index is ignored."""
        self.save()
        whole = Path(self.layout.index).read_bytes()
        for content in (b"", whole[:-80], whole[:4200] + bytes([whole[4200] ^ 1]) + whole[4201:]):
            Path(self.layout.index).write_bytes(content)
            self.restart()
        self.assertEqual(self.examined, 3 * len(REFS))

    def test_killed(self) -> None:
        """After a kill only the files are opened that came since the last save."""
        self.save()
        self.restart()
        self.delete(REFS[0])
        self.put(ChunkRef(FileId(9), 0, Generation(1)))
        self.restart()
        self.assertEqual(self.examined, 1)

    def test_earlier_release(self) -> None:
        """The index is ignored once a release that does not know it has reserved numbers."""
        self.save()
        reserved = numbers.read_reserved(self.disk, self.layout.numbers)
        numbers.reserve(self.disk, self.layout.numbers, reserved + numbers.RANGE)
        self.restart()
        self.delete(REFS[0])
        self.examined = 0
        self.restart()
        self.assertEqual(self.examined, len(REFS) - 1)

    def test_version_1(self) -> None:
        """The index of the last release spares the first start its reading."""
        listed = self.store.index.page(b"", 99)[0]
        records = b"".join(struct.pack(">QIQIQ40x", *each) for each in listed)
        digest = self.store.index.ranges(b"", 1, 99)[0].digest
        content = b"\x01DFL" + self.layout.cluster + struct.pack(">I", len(records)) + digest + records
        reserved = numbers.read_reserved(self.disk, self.layout.numbers)
        Path(self.layout.index).write_bytes(content + struct.pack(">IQ", crc32c(content), reserved))
        self.restart()
        self.assertEqual(self.examined, 0)
        self.delete(REFS[2])
        self.put(REFS[2])
        self.restart()

    def test_any_order(self) -> None:
        """Whatever is saved, deleted, made anew and killed, in any order, a start lists exactly what is there."""
        random = Random(1)
        for _ in range(60):
            ref = random.choice(REFS[:3])
            random.choice((self.save, self.restart, lambda: None))()
            self.delete(ref) if self.store.index.get(ref) else self.put(ref, b"again")
        self.restart()
