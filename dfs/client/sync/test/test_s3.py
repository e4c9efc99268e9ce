"""The parts of `dfs sync` with a bucket that need no server."""

from random import Random

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import DFSError
from dfs.client.sync import objects, sender
from dfs.client.sync.bucket import Refused
from dfs.client.sync.compare import Entry, FlatComparison
from dfs.client.sync.exclude import Excludes
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import LINK, TAG, Properties, for_other_bytes

MIB = 1 << 20


class PureTests(SynchronousTestCase):
    def changes(self, source, target, passes=1):
        def side(paths):
            async def listing():
                for path in paths:
                    yield path, Entry(1)

            return listing

        async def is_same(path, one, other):
            self.asked.append(path)
            return not path.endswith("7")

        async def collect():
            for _ in range(passes):
                found = [(each.action, each.path) async for each in comparison.changes()]
            return found

        self.asked = []
        comparison = FlatComparison(side(source), side(target), is_same, True, Excludes([]), "", Clock(), 4)
        return Deferred.fromCoroutine(collect())

    def test_merge(self):
        """The merge of two listings finds what sets would, and asks about each common name once in all passes."""
        random = Random(2)
        source, target = ({f"{random.randrange(900)}" for _ in range(600)} for _ in range(2))
        expected = dict.fromkeys(target, "delete") | dict.fromkeys(source, "copy")
        expected |= {path: "same" for path in source & target if not path.endswith("7")}
        found = self.successResultOf(self.changes(sorted(source), sorted(target), passes=2))
        self.assertEqual(found, [(expected[path], path) for path in sorted(expected)])
        self.assertEqual(sorted(self.asked), sorted(source & target))

    def test_unsorted(self):
        """A listing that is out of order ends the comparison; otherwise names would look deleted."""
        self.failureResultOf(self.changes(["b", "a"], ["a", "b"]), DFSError)

    def test_part_sizes(self):
        """Parts stay within the limits of S3: at most 10,000, of 5 MiB to 5 GiB."""
        for size in (
            sender.PART_SIZE + 1,
            sender.PART_SIZE * 10_000,
            sender.PART_SIZE * 10_000 + 1,
            5 << 40,
            (5 << 30) * 10_000,
        ):
            self.assertTrue(
                5 * MIB <= sender.part_size(size) <= 5 << 30 and sender.part_size(size) * 10_000 >= size, size
            )
        self.assertRaises(Refused, sender.part_size, (5 << 30) * 10_000 + 1)

    def test_properties_come_back(self):
        """Properties survive the headers, also those that a header cannot hold, and the receipt notices any change."""
        own = {
            LINK: "é\n",
            "Key": "1",
            "key": " 2",
            "a b": "",
            "mtime": "noon",
            "dfs-sync": "x",
            "cache-control": "own",
        }
        properties = Properties(5, 0o640).changed(
            {**own, "dfs.s3.expires": "0", "dfs.s3.content-language": "", f"{TAG}t": "ü"}
        )
        headers = objects.to_headers(FileInfo("f.txt", 1, 0, bytes(32), 1, MIB, 0, 0, properties))
        self.assertTrue(all(value.isprintable() for value in headers.values()))
        received = {name.lower(): value.encode().decode("latin-1").strip() for name, value in headers.items()}
        back = objects.to_properties(received, [("t", "ü")], Entry())
        self.assertEqual((objects.essence(back), back.modified_ns), (objects.essence(properties), 5))
        listed = Entry(0, 7, etag="e")
        kept = objects.with_receipt(back, listed, "e")
        for given, entry, is_copy in (
            (kept, listed, True), (kept, Entry(0, 8, etag="e"), False), (kept, Entry(0, 7, etag="f"), False),
            (kept.changed({"new": "1"}), listed, False), (for_other_bytes(kept), listed, False),
        ):  # fmt: skip
            self.assertEqual(
                objects.is_copy_of_object(FileInfo("f", 1, 0, bytes(32), 1, MIB, 0, 0, given), entry), is_copy
            )
