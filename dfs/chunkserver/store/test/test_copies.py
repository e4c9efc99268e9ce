"""One of two copies of a replica goes only if the other is proven to have its bytes (S17)."""

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import Deferred

from dfs.chunkserver.files import quarantine
from dfs.chunkserver.files.segment_format import PAGE, RecordLocation
from dfs.chunkserver.store import record_copy
from dfs.chunkserver.test.fakes import fake_runtime, put, sha256_of
from dfs.chunkserver.test.packed import PackedCase, bytes_of, ref
from dfs.chunkserver.upkeep.quarantine import QuarantineReview
from dfs.erasing.proofs import Copy, Place
from dfs.protocol.errors import Forbidden
from dfs.protocol.messages import QuarantineVerdict, SetAside

FIRST = RecordLocation(1, PAGE)


class CopyTests(PackedCase):
    def setUp(self) -> None:
        super().setUp()
        self.put(1)

    def trim(self) -> None:
        self.run_now(self.store.trim(ref(1), self.store.index.get(ref(1)).number, "surplus"))

    def test_listed_place(self) -> None:
        """It stays, whether the caller names it as the other copy too, or names another one."""
        listed = self.run_now(self.store.listed_copy(ref(1)))
        for kept in listed, Copy(ref(1), Place("elsewhere"), listed.sha256):
            erasing = self.store.packed.erase_duplicate(ref(1), FIRST, listed.sha256, kept)
            self.failureResultOf(Deferred.fromCoroutine(erasing), Forbidden)
        self.assertTrue(self.holds(1))

    def check_spoiled_copy(self, module: Any, name: str, spoiled: Any) -> None:
        """The first copy into the quarantine is bad.  The record stays, and the next try saves it."""
        patch = self.patch(module, name, spoiled)
        self.trim()
        patch.restore()
        self.assertEqual((len(self.store.quarantine), self.disk.list_folder(self.layout.quarantine)), (0, []))

        entry = self.run_now(self.store.packed.retry(FIRST))
        file = self.disk.open(f"{self.layout.quarantine}/{entry.name}", writable=False)
        self.assertEqual(file.pread(1000, 0), bytes_of(1))

    def test_misread(self) -> None:
        """A cable spoils one read of a healthy record."""
        real, wrong = record_copy._raw_body, [b"wrong"]
        self.check_spoiled_copy(record_copy, "_raw_body", lambda *at: (wrong.pop() if wrong else b"") + real(*at))

    def test_miswritten(self) -> None:
        """The disk spoils the copy of a healthy record."""
        real = quarantine.set_bytes_aside

        def spoiled(*arguments: Any) -> quarantine.Entry:
            entry = real(*arguments)
            self.disk.flip_bits(f"{self.layout.quarantine}/{entry.name}", 10)
            return entry

        self.check_spoiled_copy(quarantine, "set_bytes_aside", spoiled)

    def test_other_bytes_in_a_segment(self) -> None:
        """A start keeps both intact records of one generation if they differ."""
        self.store.index.remove(ref(1))
        self.run_now(put(self.store, ref(1), bytes_of(2)))
        before = self.content()
        self.restart()
        self.assertEqual(self.content(), before)
        self.assertEqual(self.run_now(self.store.verify(ref(1))).sha256, sha256_of(bytes_of(2)))

    def test_other_bytes_in_the_quarantine(self) -> None:
        """A listed replica with other bytes does not replace one in the quarantine whose time is over."""
        self.store.quarantine.time_ms = lambda: 1
        self.trim()
        self.run_now(put(self.store, ref(1), bytes_of(2)))
        self.store.quarantine.time_ms = lambda: 100_000

        async def keep(offers: tuple[SetAside, ...]) -> Sequence[QuarantineVerdict]:
            return [QuarantineVerdict.KEEP] * len(offers)

        self.run_now(QuarantineReview(fake_runtime(), "chunk-1", self.store, 80.0, keep, lambda held: None).round())
        self.assertEqual(len(self.disk.list_folder(self.layout.quarantine)), 1)
