"""Pages of the survey: every file and chunk once, whatever the page's size."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables.survey import survey
from dfs.metaserver.test.bench import Bench
from dfs.metaserver.test.counting import Counting
from dfs.protocol.errors import BadRequest
from dfs.protocol.limits import MAX_BODY
from dfs.protocol.messages import Source, SurveyPage
from dfs.protocol.messages.files import DeleteFile, RenameFile
from dfs.protocol.messages.table import encode
from dfs.protocol.values import NOTHING, NodeState


class SurveyTests(SynchronousTestCase):
    """What fsck and whatif see."""

    def setUp(self) -> None:
        self.bench = Bench()
        self.bench.nodes(3)
        self.store = self.bench.machine.store

    def pages(self, limit: int, prefix: str = "") -> list[SurveyPage]:
        pages, after = [], b""
        while True:
            page = survey(self.store, after, limit, {}, prefix)
            pages.append(page)
            after = page.next
            if not after:
                return pages

    def rows(self, limit: int, prefix: str = "") -> list[tuple[str, int | None]]:
        found: list[tuple[str, int | None]] = []
        for page in self.pages(limit, prefix):
            for file in page.files:
                found += [(file.info.name, chunk.index) for chunk in file.chunks] or [(file.info.name, None)]
        return found

    def test_every_row_once(self) -> None:
        """Whatever the page's size, every chunk of every file appears once, and an empty file as itself."""
        self.bench.store_file("two", 2)
        granted = self.bench.create("empty", 0)
        self.bench.finish(granted.file_id, 1, 0)
        self.bench.store_file("five", 5)
        self.bench.store_file("one", 1)
        expected: list[tuple[str, int | None]] = [("two", 0), ("two", 1), ("empty", None)]
        expected += [("five", index) for index in range(5)] + [("one", 0)]
        for limit in range(1, 12):
            self.assertEqual(self.rows(limit), expected, limit)

    def test_trash(self) -> None:
        """A file in the trash can still be read, so it is shown, as a file of the past."""
        self.bench.do(commands.SetTrashTime(60_000))
        names = [str(number) for number in range(10)]
        for name in names:
            self.bench.store_file(name)
        for name in names[1:8:3]:
            self.bench.do(DeleteFile(self.bench.operation(), name, None))
        for limit in range(1, 12):
            self.assertEqual(self.rows(limit), [(name, 0) for name in names], limit)
            past = [file.info.name for page in self.pages(limit) for file in page.files if file.is_past]
            self.assertEqual(past, ["1", "4", "7"], limit)

    def test_places_that_a_stream_did_not_need(self) -> None:
        """A stream is given places for more chunks than it turns out to have: they are none of the file's."""
        for name, count in (("empty", 0), ("short", 1)):
            granted = self.bench.create(name, 4)
            for placement in granted.placements[:count]:
                self.bench.write(granted, placement)
            self.bench.finish(granted.file_id, granted.epoch, count)
        self.bench.store_file("next", 1)
        for limit in range(1, 6):
            self.assertEqual(self.rows(limit), [("empty", None), ("short", 0), ("next", 0)], limit)

    def test_a_page_is_short(self) -> None:
        """No page has more rows than were asked for."""
        self.bench.store_file("five", 5)
        self.assertEqual([sum(len(file.chunks) for file in page.files) for page in self.pages(2)], [2, 2, 1])

    def test_file_that_goes_meanwhile(self) -> None:
        """A file deleted between two pages ends where it was; the next files are shown."""
        file_id = self.bench.store_file("five", 5).file_id
        self.bench.store_file("one", 1)
        page = survey(self.store, b"", 2, {})
        self.bench.do(DeleteFile(self.bench.operation(), None, file_id))
        rest = survey(self.store, page.next, 10, {})
        self.assertEqual([(file.info.name, len(file.chunks)) for file in rest.files], [("one", 1)])
        self.assertEqual(rest.next, b"")

    def test_nodes_are_named(self) -> None:
        """Each node of the page is named once, with its state as the leader sees it."""
        self.bench.store_file("two", 2)
        page = survey(self.store, b"", 10, {1: NodeState.SUSPECT})
        self.assertEqual(
            sorted((node.number, node.state) for node in page.nodes),
            [(1, NodeState.SUSPECT), (2, NodeState.ALIVE), (3, NodeState.ALIVE)],
        )

    def test_fits_a_frame(self) -> None:
        """A page of the longest names can be sent (S44)."""
        for number in range(400):
            granted = self.bench.create(f"{number:04}" + "n" * 4092, 0)
            self.bench.finish(granted.file_id, 1, 0)
        pages = self.pages(1000)
        self.assertEqual(sum(len(page.files) for page in pages), 400)
        self.assertGreater(len(pages), 1)
        for page in pages:
            self.assertLess(len(encode(page)), MAX_BODY)

    def test_prefix(self) -> None:
        """Under a prefix come the present files, the deleted ones, and the bytes that a copy from elsewhere shows."""
        bench = self.bench
        bench.upgrade()
        bench.do(commands.SetTrashTime(60_000))
        for name, chunks in (("b/source", 2), ("a/kept", 3), ("a/deleted", 2), ("a/former name", 1), ("b/other", 1)):
            bench.store_file(name, chunks)
        source = Source("b/source", 0, 0, None)
        bench.do(commands.ComposeFile(bench.operation(), "a/copy", (source,), NOTHING, None, 0))
        bench.do(DeleteFile(bench.operation(), "a/deleted", None))
        bench.do(RenameFile(bench.operation(), "a/former name", "a/renamed", False))
        counts = {"b/source": 2, "a/kept": 3, "a/renamed": 1, "a/deleted": 2}
        for limit in (1, 2, 3, 1000):
            self.assertEqual(self.rows(limit, "a/"), [(name, n) for name in counts for n in range(counts[name])])

    def test_prefix_reads_no_other_file(self) -> None:
        """Checking a folder of one file costs the same whatever the other folders hold."""
        self.bench.store_file("small/hello")
        survey(alone := Counting(self.store), b"", 500, {}, "small/")
        for number in range(50):
            self.bench.store_file(f"{('big', 'wide')[number % 2]}/{number}")
        page = survey(beside := Counting(self.store), b"", 500, {}, "small/")
        self.assertEqual((len(page.files), page.next, beside.rows), (1, b"", alone.rows))

    def test_renamed_between_pages(self) -> None:
        """A long file that leaves the prefix between two pages is still shown to its end."""
        self.bench.store_file("a/long", 3)
        page = survey(self.store, b"", 2, {}, "a/")
        self.bench.do(RenameFile(self.bench.operation(), "a/long", "b/long", False))
        (rest,) = survey(self.store, page.next, 2, {}, "a/").files
        self.assertEqual([chunk.index for chunk in rest.chunks], [2])

    def test_bad_asks(self) -> None:
        """A limit or a place that cannot be is refused."""
        for after, limit in ((b"", 0), (b"", 1001), (b"abc", 10)):
            with self.assertRaises(BadRequest):
                survey(self.store, after, limit, {})
