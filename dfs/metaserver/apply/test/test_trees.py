"""Edits by the real rules, against lists of (content, unit) that Python keeps."""

from random import Random

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.files import trees
from dfs.metaserver.requests.files import locate_extents, open_range
from dfs.metaserver.tables import extents, queries, schema
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.errors import BadRequest, PreconditionFailed
from dfs.protocol.levels import LEVEL_10
from dfs.protocol.messages import ChosenPart, DeleteFile, ListExtents, OpenRange, Source
from dfs.protocol.values import ANYTHING, APPEND, HOLE, FileSpec, Origin, PartKey, Patch, PatchRange, patch_key
from dfs.simulation.checks.sharing import sharing_problem
from dfs.simulation.checks.stored_bytes import stored_bytes_problem
from dfs.test.marks import slow

UNITS = 64  # of a content
UNIT = CHUNK // UNITS
ZERO = HOLE, 0


class TreeTests(SynchronousTestCase):
    def setUp(self):
        self.patch(trees, "MAX_WIDTH", 4)
        self.patch(trees, "MIN_WIDTH", 2)
        self.bench = Bench()
        self.bench.upgrade()
        self.bench.nodes(3)
        self.store = self.bench.machine.store
        self.get = extents.reader(self.store)
        self.model = {}
        self.upload("a", ANYTHING)

    def upload(self, name, replaces, **more):
        """Store one content, and return its units."""
        bench = self.bench
        command = commands.CreateUpload(bench.operation(), name, None, CHUNK, 3, 2, 7, ((1, 2, 3),), replaces)
        granted = bench.do(evolve(command, **more))
        bench.write(granted, granted.placements[0])
        bench.finish(granted.file_id, 1, 1)
        units = [(granted.file_id, unit) for unit in range(UNITS)]
        if not more:
            self.model[name] = (self.model[name] if replaces == APPEND else []) + units
        return units

    def edit(self, name, *ranges, version=None):
        """Patch a file.  Each range has an origin, a first unit and a count."""
        version = version or queries.named(self.store, name)
        patch = Patch(tuple(PatchRange(origin, first * UNIT, count * UNIT) for origin, first, count in ranges))
        sent = self.upload(name, version, spec=FileSpec(patch=patch), part=patch_key(version))
        origins = {Origin.KEPT: self.model[name], Origin.SENT: sent, Origin.HOLE: [ZERO] * UNITS}
        self.model[name] = [unit for origin, first, count in ranges for unit in origins[origin][first : first + count]]

    def scatter(self, name, random):
        size = len(self.model[name])
        cuts = [0, *sorted(random.randrange(size + 1) for _ in range(2 * random.randint(1, 3))), size]
        ranges = []
        for first, end in zip(cuts[::2], cuts[1::2], strict=True):
            origin = random.choice([Origin.SENT, Origin.HOLE]) if ranges else Origin.SENT
            offset = random.randrange(8) if origin is Origin.SENT else 0
            ranges += [(origin, offset, random.randint(1, 9)), (Origin.KEPT, first, end - first)]
        self.edit(name, *(each for each in ranges if each[2]))

    def join(self, name, random):
        """Make a file of ranges of all files and a hole, by a multipart edit in steps."""
        bench = self.bench
        upload = bench.do(commands.BeginMultipart(bench.operation(), name, 3, None, wall_ms=1)).upload_id
        chosen = [ChosenPart(0, 0, 0, UNIT)]
        units = [ZERO]
        for number, (other, its_units) in enumerate(self.model.items(), 1):
            part = bench.do(commands.CopyPart(bench.operation(), name, PartKey(upload, number), Source(other), None, 1))
            first = random.randrange(len(its_units))
            taken = its_units[first : first + 200]
            chosen.append(ChosenPart(number, part.version, first * UNIT, len(taken) * UNIT))
            units += taken
        place = 0
        while place < len(chosen):
            step = upload, bytes(32), len(chosen), not place, place, tuple(chosen[place : place + 2]), ANYTHING, None
            place = bench.do(commands.CompleteMultipart(bench.operation(), name, *step, is_edit=True, wall_ms=1)).next
        bench.do(commands.EndMultipart(upload, 1 << 60))
        self.model[name] = units

    def shown(self, name):
        file_id, file = queries.named_file(self.store, name)
        if not file.extents:
            return [(file_id, unit) for unit in range(UNITS)]
        found = []
        while len(found) * UNIT < file.size:
            for each in queries.list_extents(self.store, file_id, len(found) * UNIT, 7).extents:
                units = range(each.offset // UNIT, (each.offset + each.length) // UNIT)
                found += [ZERO if each.is_hole else (each.content.file_id, unit) for unit in units]
        self.assertEqual(file.holes, found.count(ZERO) * UNIT)
        pieces = list(extents.pieces(self.get, file.extents))
        for first in (0, len(pieces) // 2, len(pieces) - 1, len(pieces)):
            self.assertEqual(list(extents.pieces_from(self.get, file.extents, first)), pieces[first:])
        return found

    def height(self, name):
        """Check that a file's tree is balanced, and return its height."""
        root = queries.named_file(self.store, name)[1].extents
        if not root or not extents.header(self.get, root).height:
            return 0
        for _, list_id, head in extents.tree_lists(self.get, root, lambda *_: True):
            self.assertTrue((1 if list_id == root else trees.MIN_WIDTH) <= head.rows <= trees.MAX_WIDTH)
            for row in extents.rows(self.get, list_id, head.rows if head.has_branches else 0):
                lower = extents.header(self.get, row.content)
                self.assertEqual((lower.height, lower.length), (head.height - 1, row.length))
        return head.height

    @slow
    def test_any_changes(self):
        """Each file shows what was put there, and a content is freed exactly when no file shows any of it."""
        random = Random(1)
        highest = 0
        for _ in range(80):
            name = random.choice(list(self.model))
            other = random.choice("abc")
            act = random.choice(["edit"] * 6 + ["append", "copy", "join", "delete"])
            if act == "edit":
                self.scatter(name, random)
            elif act == "append":
                self.upload(name, APPEND)
            elif act == "copy":
                self.bench.do(commands.ComposeFile(self.bench.operation(), other, (Source(name),), ANYTHING, None, 1))
                self.model[other] = self.model[name]
            elif act == "join":
                self.join(other, random)
            elif len(self.model) > 1:
                self.bench.do(DeleteFile(self.bench.operation(), name, None))
                del self.model[name]

            self.assertEqual((sharing_problem(self.store), stored_bytes_problem(self.store)), ("", ""))
            while ended := queries.ended_lists(self.store, 1):
                self.bench.do(commands.EndExtents(*ended))
            self.assertEqual({name: self.shown(name) for name in self.model}, self.model)
            kept = {file_id for file_id, file in schema.FILES.page(self.store, 1000) if file.count}
            self.assertEqual(kept, {content for units in self.model.values() for content, _ in units} - {HOLE})
            highest = max(highest, *map(self.height, self.model))
        self.assertGreaterEqual(highest, 3)

    def test_refusals(self):
        """A patch must fit the version that it names, and leaves nothing if it does not."""
        sent = Origin.SENT, 0, 1
        self.assertRaises(PreconditionFailed, self.edit, "a", sent, version=12345)
        self.assertRaises(BadRequest, self.edit, "a", sent, version=ANYTHING)
        for ranges in (
            [(Origin.KEPT, 0, 1)],
            [sent, (Origin.KEPT, 1, UNITS)],
            [(Origin.SENT, UNITS, 1)],
            [sent, (Origin.HOLE, 0, 0)],
        ):
            self.assertRaises(BadRequest, self.edit, "a", *ranges)
        self.assertEqual((self.shown("a"), sharing_problem(self.store)), (self.model["a"], ""))

    def test_older_reader(self):
        """A client of the previous release reads a few pieces.  For a hole or a tree it is told to upgrade."""

        def listed():
            return locate_extents(
                self.store, bytes(16), ListExtents(queries.named(self.store, "a"), 0, 9), {}, LEVEL_10
            )

        self.patch(queries, "only_chunk", lambda *_: None)
        self.edit("a", (Origin.SENT, 0, 1), (Origin.KEPT, 1, 5))
        self.assertEqual(len(listed().extents), 2)
        for ranges in ([(Origin.SENT, 0, 1), (Origin.HOLE, 0, 1)], [(Origin.SENT, 0, 1)] * 5):
            self.edit("a", *ranges)
            self.assertIn("upgrade", self.assertRaises(BadRequest, listed).hint)
            self.assertRaises(BadRequest, open_range, self.store, bytes(16), None, OpenRange("a", 0, 1), {}, LEVEL_10)
