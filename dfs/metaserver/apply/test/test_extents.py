"""Files that share stored bytes: copies, appends, compositions, and their ends."""

import random

from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import prefix_end
from dfs.metaserver.apply import commands
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, PreconditionFailed
from dfs.protocol.messages import DeleteFile, Source
from dfs.protocol.messages.table import MAX_MESSAGE, encode
from dfs.protocol.values import ANYTHING, APPEND, NO_DIGEST, NOTHING, extended_digest
from dfs.test.marks import slow

UNIT = CHUNK // 4


class ExtentsTests(SynchronousTestCase):
    """What each file shows is compared with lists of (content, unit) that Python keeps."""

    def setUp(self):
        self.bench = Bench()
        self.bench.nodes(3)
        self.store = self.bench.machine.store

    def put(self, name, replaces=NOTHING):
        """Store a chunk; the units of its content."""
        granted = self.bench.create(name, replaces=replaces)
        self.bench.write(granted, granted.placements[0])
        self.bench.finish(granted.file_id, 1, 1)
        return [(granted.file_id, unit) for unit in range(CHUNK // UNIT)]

    def compose(self, target, *sources, replaces=NOTHING):
        made = tuple(Source(name, version, offset, length) for name, version, offset, length in sources)
        return self.bench.do(
            commands.ComposeFile(self.bench.operation(), target, made, replaces, None, self.bench.time_ms)
        )

    def copy(self, name, target, replaces=NOTHING):
        return self.compose(target, (name, 0, 0, None), replaces=replaces)

    def delete(self, name):
        return self.bench.do(DeleteFile(self.bench.operation(), name, None))

    def shown(self, file):
        """Units, read from the start and, for the same, from the middle."""
        if file.count or not file.size:
            return [(file.file_id, unit) for unit in range(file.size // UNIT)]
        found, digest = [], NO_DIGEST
        while len(found) * UNIT < file.size:
            page = queries.list_extents(self.store, file.file_id, len(found) * UNIT, 3)
            for extent in page.extents:
                self.assertEqual(extent.start, len(found) * UNIT)
                first = extent.offset // UNIT
                found += [(extent.content.file_id, first + unit) for unit in range(extent.length // UNIT)]
                digest = extended_digest(digest, extent.content.digest, extent.offset, extent.length)
        self.assertEqual(digest, file.digest)
        middle = len(found) // 2
        extent = queries.list_extents(self.store, file.file_id, middle * UNIT, 1).extents[0]
        self.assertEqual((extent.content.file_id, extent.offset // UNIT), found[middle])
        return found

    def end_lists(self):
        while lists := queries.ended_lists(self.store, 10):
            for extents in lists:
                self.bench.do(commands.EndExtents(extents))

    def rows(self):
        return [key for letter in (b"X", b"Y", b"V", b"J") for key, _ in self.store.scan(letter, prefix_end(letter), 9)]

    def test_copy(self):
        """Each of two copies outlives the other; the bytes are garbage when both are gone."""
        units = self.put("a")
        copy = self.copy("a", "b")
        self.assertEqual((self.shown(copy), copy.size, copy.count), (units, CHUNK, 0))
        self.delete("a")
        self.end_lists()
        self.assertEqual((self.shown(copy), self.bench.machine.head.garbage), (units, 0))
        self.copy("b", "c")
        self.delete("b")
        self.end_lists()
        self.assertEqual(self.bench.machine.head.garbage, 0)
        self.delete("c")
        self.end_lists()
        self.assertEqual((self.bench.machine.head.garbage, self.rows()), (1, []))

    def test_refusals(self):
        """Names that are taken or missing, other versions, and ranges that are not there."""
        self.put("a")
        self.assertRaises(FileExists, self.copy, "a", "a")
        self.assertRaises(FileNotFound, self.copy, "x", "b")
        self.assertRaises(PreconditionFailed, self.compose, "b", ("a", 7, 0, None))
        self.assertRaises(BadRequest, self.compose, "b", ("a", 0, 1, CHUNK))
        self.assertRaises(BadRequest, self.compose, "b")
        self.assertEqual((self.bench.machine.head.files, self.rows()), (1, []))

    def test_nothing(self):
        """What shows no byte is an ordinary empty file."""
        self.put("a")
        for offset in (0, CHUNK):
            empty = self.compose("b", ("a", 0, offset, 0), replaces=ANYTHING)
            self.assertEqual((empty.size, empty.count, self.rows()), (0, 0, []))

    def test_content_is_no_file(self):
        """What was appended can be read by its id, and neither be deleted nor restored by it."""
        self.put("a")
        ((content, _), *_) = self.put("a", APPEND)
        self.assertEqual(queries.get_file(self.store, None, content).size, CHUNK)
        self.assertRaises(FileNotFound, self.bench.do, DeleteFile(self.bench.operation(), None, content))

    def test_append_said_again(self):
        """A commit that is repeated is answered with the file that has grown."""
        self.put("a")
        granted = self.bench.create("a", replaces=APPEND)
        self.bench.write(granted, granted.placements[0])
        first = self.bench.finish(granted.file_id, 1, 1)
        self.assertEqual((self.bench.finish(granted.file_id, 1, 1), first.size), (first, 2 * CHUNK))

    def test_more_than_can_be_counted(self):
        """Copies take no space, so their sizes add up to anything: the one that goes too far is refused."""
        self.put("a")
        with self.assertRaises(BadRequest):
            for _ in range(64):
                self.compose("a", ("a", 0, 0, None), ("a", 0, 0, None), replaces=ANYTHING)
                self.copy("a", "b", ANYTHING)
        self.put("c")

    def test_long_names(self):
        """A page of extents fits into a message whatever the names of the contents are."""
        name = "n" * 4096
        self.put(name)
        for _ in range(8):
            file = self.compose(name, *[(name, 0, 0, 1)] * 256, replaces=APPEND)
        page = queries.list_extents(self.store, file.file_id, 0, 1000)
        self.assertLess(len(encode(page)), MAX_MESSAGE)
        self.assertEqual(page.extents[0].start, 0)

    @slow
    def test_any_order(self):
        """Whatever is stored, copied, cut, appended, replaced and deleted, with and without waiting: each file shows
        its own bytes, and in the end nothing is left."""
        for seed in range(20):
            with self.subTest(seed=seed):
                self.setUp()
                self.walk(random.Random(seed))

    def walk(self, chance):
        keep_ms = chance.choice((0, 60_000))
        self.bench.do(commands.SetTrashTime(keep_ms))
        files, stored = {}, 0
        for _ in range(60):
            name, other = chance.choice("abcd"), chance.choice("abcd")
            act = chance.randrange(6)
            if act == 0:
                replaces = chance.choice((ANYTHING, APPEND))
                units = self.put(name, replaces)
                stored += 1
                files[name] = files.get(name, []) + units if replaces == APPEND else units
            elif act == 1 and name in files:
                self.delete(name)
                del files[name]
            elif act == 2:
                self.end_lists()
            elif act == 3 and name in files:
                self.copy(name, other, ANYTHING)
                files[other] = files[name]
            elif name in files and len(files[name]) < 200:
                replaces = chance.choice((ANYTHING, APPEND))
                first = chance.randrange(len(files[name]) + 1)
                count = chance.randrange(len(files[name]) + 1 - first)
                self.compose(
                    other, (name, 0, first * UNIT, count * UNIT), (name, 0, 0, UNIT if files[name] else 0),
                    replaces=replaces,
                )  # fmt: skip
                made = files[name][first : first + count] + files[name][:1]
                files[other] = files.get(other, []) + made if replaces == APPEND else made
            for each, units in files.items():
                self.assertEqual(self.shown(queries.get_file(self.store, each, None)), units)
        self.assertEqual(self.bench.machine.head.files, len(files))
        for name in files:
            self.delete(name)
        waiting = [each.file_id for each in self.bench.trash()]
        self.assertEqual(bool(waiting), bool(keep_ms))
        for first in range(0, len(waiting), 100):
            self.bench.do(commands.PurgeTrash(tuple(waiting[first : first + 100]), True))
        self.end_lists()
        head = self.bench.machine.head
        self.assertEqual((head.garbage, head.files, head.file_bytes, head.waiting, self.rows()), (stored, 0, 0, 0, []))
