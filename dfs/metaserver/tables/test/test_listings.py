"""What a listing reads, when its page ends, and the copies in the rows of names."""

from itertools import count

from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.compile import Malformed
from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.files import names
from dfs.metaserver.tables import folders, history, queries, schema
from dfs.metaserver.tables.name_row import MAX_COPY, NameCodec, NameRow
from dfs.metaserver.tables.paging import MIN_PAGE_ENTRIES, TimeLimit
from dfs.metaserver.test.bench import Bench
from dfs.metaserver.test.test_scale import Counting
from dfs.protocol import messages as m
from dfs.protocol.values import TAG, Properties, When

NAMES = [f"a/{number * 37 % 100:02}" for number in range(100)]  # in no order of arrival
LATE = TimeLimit(0.0, float)


class ListingCase(SynchronousTestCase):
    def setUp(self):
        self.bench = Bench(Counting)
        self.bench.nodes(3)
        self.tables = self.bench.machine.store

    def store(self, names):
        for name in names:
            self.bench.store_file(name, 0)

    def listed(self):
        """All files, and the reads by key that they took."""
        self.tables.taken()
        return queries.list_files(self.tables, "", b"", 1000, with_properties=True).files, self.tables.taken()[0]

    def stated(self, names):
        """The files as their own records describe them."""
        ids = [queries.named(self.tables, name) for name in sorted(names)]
        return tuple(queries.get_file(self.tables, None, file_id, True) for file_id in ids)


class CopyTests(ListingCase):
    def test_bytes(self):
        """A row without a copy has the bytes of the first release.  Both forms end with the file id."""
        for row, raw in ((NameRow(7), "01" + "00" * 7 + "07"), (NameRow(7, b"ab"), "026162" + "00" * 7 + "07")):
            self.assertEqual((NameCodec.encode(row).hex(), NameCodec.decode(bytes.fromhex(raw))), (raw, row))
        for raw in (b"", b"\x01" + bytes(7), b"\x02" + bytes(8), b"\x01" + bytes(9), b"\x03" + bytes(9)):
            self.assertRaises(Malformed, NameCodec.decode, raw)

    def test_no_read_for_each_name(self):
        """A listing of a new cluster reads no record of a file, and tells what a stat does.  Nothing is migrated."""
        self.bench.upgrade()
        self.store(NAMES)
        self.assertEqual(self.listed(), (self.stated(NAMES), 0))
        self.assertTrue(folders.is_copied(self.tables))

    def test_lookup(self):
        """A lookup by name reads one row, or two if an older release wrote it."""
        self.store(["a/old"])
        self.bench.upgrade()
        self.store(["a/new"])
        for name, reads in (("a/new", 1), ("a/old", 2)):
            (expected,) = self.stated([name])
            self.tables.taken()
            found = queries.get_file(self.tables, name, None, True)
            self.assertEqual((found, self.tables.taken()[0]), (expected, reads))

    def test_change_in_place(self):
        """A record that changes while it keeps its name is listed as it is now.  A long one is read from its table."""
        self.bench.upgrade()
        self.store(["a/x"])
        for value, reads in (("short", 0), ("x" * MAX_COPY, 1), ("short again", 0)):
            tags = Properties().changed({TAG + "k": value})
            self.bench.do(m.SetProperties(self.bench.operation(), "a/x", 0, tags, None, 0))
            self.assertEqual(self.listed(), (self.stated(["a/x"]), reads))
            self.assertEqual(self.listed()[0][0].properties, tags)

    def test_migration(self):
        """Rows keep their old bytes until all members understand the new ones.  Then they are migrated in steps, while
        names come."""
        self.store(NAMES)
        self.bench.do(c.CopyFiles())
        self.assertEqual({len(value) for _, value in schema.NAMES.scan(self.tables, 1000)}, {9})
        self.assertEqual(self.listed(), (self.stated(NAMES), len(NAMES)))
        self.bench.upgrade()
        self.assertEqual(self.bench.do(c.CopyFiles()).count, names.COPY_STEP)
        self.store(["a/", "b"])
        self.assertEqual(self.listed()[1], len(NAMES) - names.COPY_STEP)
        while not folders.is_copied(self.tables):
            self.bench.do(c.CopyFiles())
        self.assertEqual(self.listed(), (self.stated([*NAMES, "a/", "b"]), 0))


class TimeTests(ListingCase):
    def setUp(self):
        super().setUp()
        self.bench.upgrade()
        self.bench.do(c.SetClock(1_700_000_000_000))
        self.all = sorted(["a/", *NAMES[:9], *(f"a/{number}x/file" for number in range(9))])
        self.store(self.all)

    def pages(self, delimiter, when=None, time=LATE):
        pages, token = [], b""
        while token or not pages:
            page = history.list_files(self.tables, m.ListFiles("a/", token, 1000, delimiter, True, when), time)
            pages.append(sorted([*page.folders, *(info.name for info in page.files)]))
            token = page.token
        return pages

    def test_short_pages(self):
        """A page that is late ends with a token, but never before it has so many entries that no released client takes
        it for the end.  The pages join, also with a delimiter and in the past."""
        for when in (None, When(history.present_stamp(self.bench.machine.head))):
            for delimiter in ("", "/"):
                pages = self.pages(delimiter, when)
                wanted = [name.removesuffix("file") if delimiter else name for name in self.all]
                self.assertEqual([name for page in pages for name in page], wanted)
                self.assertEqual([len(page) for page in pages], [4, 4, 4, 4, 3])

    def test_time_begins_with_the_page(self):
        """Each page gets the whole time."""
        self.assertEqual([len(page) for page in self.pages("", time=TimeLimit(5, count().__next__))], [8, 8, 3])

    def test_past_without_files(self):
        """A page of the past that finds nothing ends in time too, and each makes progress."""
        self.assertEqual(self.pages("", When(1)), [[]] * len(self.all))

    def test_versions(self):
        """A late page of versions says that more follow."""
        page = history.list_versions(self.tables, m.ListVersions("a/", "", "", None, 1000), LATE)
        self.assertEqual(([each.name for each in page.versions], page.more), (self.all[:MIN_PAGE_ENTRIES], True))
