"""No log entry grows with the number of parts or of copies.  DFS_TEST_COPIES=100000 tries more copies."""

import os

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import Batch
from dfs.metaserver.apply import commands
from dfs.metaserver.tables import multipart, queries, schema
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.test.bench import CHUNK, Bench, sha
from dfs.protocol.errors import BadRequest, PreconditionFailed
from dfs.protocol.messages import ChosenPart, DeleteFile, LocatePart, PartRange, Source
from dfs.protocol.messages.multipart import MAX_PARTS
from dfs.protocol.values import NOTHING, PartKey
from dfs.test.marks import slow

COPIES = int(os.environ.get("DFS_TEST_COPIES", "300"))


class LargeTests(SynchronousTestCase):
    def setUp(self):
        self.bench = bench = Bench()
        bench.nodes(3)
        self.content = bench.store_file("source").file_id
        self.upload = bench.do(commands.BeginMultipart(bench.operation(), "a", 3, None, 0)).upload_id
        self.touched, batch = [], Overlay.batch  # keys that each entry read or wrote
        self.patch(Overlay, "batch", lambda overlay: self.touched.append(len(overlay.originals)) or batch(overlay))

    def part(self, number, length=2):
        key, source = PartKey(self.upload, number), Source("source", 0, number % CHUNK, length)
        part = self.bench.do(commands.CopyPart(self.bench.operation(), "a", key, source, None, 0))
        return ChosenPart(number, part.version)

    def step(self, parts, first):
        fields = sha(len(parts)), len(parts), not first, first, tuple(parts[first : first + 256]), NOTHING, None, 0
        return self.bench.do(commands.CompleteMultipart(self.bench.operation(), "a", self.upload, *fields))

    @slow
    def test_bounded(self):
        """A file of 10,000 parts is completed, copied and ended in bounded entries; its bytes go with the last copy."""
        bench, store = self.bench, self.bench.machine.store
        parts = [self.part(number + 1) for number in range(MAX_PARTS)]
        for first in range(0, MAX_PARTS, 256):
            file = self.step(parts, first).file
        self.assertEqual(multipart.locate_part(store, LocatePart(file.file_id, 7001)), PartRange(14_000, 2, MAX_PARTS))
        self.assertEqual(queries.list_extents(store, file.file_id, 14_000, 1).extents[0].offset, 7001)
        while multipart.idle_uploads(store, 0, 1):
            bench.do(commands.EndMultipart(self.upload, 0))
        names = [f"copy/{number}" for number in range(COPIES)]
        for name in names:
            bench.do(commands.ComposeFile(bench.operation(), name, (Source("a"),), NOTHING, None, 0))
        self.assertLess(max(self.touched[-COPIES:]), 20)
        for name in ("source", "a", *names):
            self.assertEqual((queries.ended_lists(store, 1), queries.garbage(store, self.content)), ([], None))
            bench.do(DeleteFile(bench.operation(), name, None))
        while lists := queries.ended_lists(store, 1):
            bench.do(commands.EndExtents(*lists))
        self.assertIsNotNone(queries.garbage(store, self.content))
        self.assertLess(max(self.touched), 600)

    def test_too_many_bytes(self):
        """Copies of copies cost no space.  Parts whose sum outgrows 64 bits are refused, and stop no member."""
        store = self.bench.machine.store
        huge = evolve(queries.readable_file(store, self.content), size=1 << 60)
        store.apply(Batch({schema.FILES.key(self.content): schema.FILES.codec.encode(huge)}))
        self.assertRaises(BadRequest, self.step, [self.part(1, None)] * 300, 0)

    def test_two_choices(self):
        """Of two callers that complete with different parts the later one wins, and their rows never mix."""
        parts = [self.part(number + 1) for number in range(300)]
        self.step(parts, 0)
        self.step(parts[1:], 0)
        self.assertRaises(PreconditionFailed, self.step, parts, 256)
        self.assertEqual(self.step(parts[1:], 256).file.size, 2 * 299)
