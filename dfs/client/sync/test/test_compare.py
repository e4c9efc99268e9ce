"""The comparison of a folder of the cluster with a local one."""

from functools import partial

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.many_files.walk import Skipped
from dfs.client.sync.compare import Entry, Swap, TreeComparison
from dfs.client.sync.exclude import Excludes
from dfs.client.sync.last_run import Seen

KINDS = {Skipped: "fail", Swap: "swap"}


class CaseTests(SynchronousTestCase):
    def changes(self, source, target, fold):
        """The sides map paths to sizes."""

        async def level(side, fold, folder):
            below = {path[len(folder) :]: size for path, size in side.items() if fold(path).startswith(fold(folder))}
            return {"": Entry()} | {"".join(path.partition("/")[:2]): Entry(size) for path, size in below.items()}

        async def is_one_name(folder, name, other):
            return fold(name) == fold(other)

        async def collect():
            sides = partial(level, source, str), partial(level, target, fold)
            steps = TreeComparison(*sides, True, True, False, Excludes([]), is_one_name=is_one_name).changes()
            return [(KINDS.get(type(each)) or each.action, each.path) async for each in steps]

        return self.successResultOf(Deferred.fromCoroutine(collect()))

    def test_other_case(self):
        """A file or folder whose name has changed only in case is the same one, unless the disk tells them apart."""
        source, target = {"A": 1, "B": 2, "Dir/x": 1}, {"a": 1, "b": 1, "dir/x": 1, "dir/y": 1}
        found = self.changes(source, target, str.lower)
        self.assertEqual(found, [("same", "A"), ("copy", "B"), ("same", "Dir/x"), ("delete", "Dir/y")])
        self.assertEqual(self.changes({"A": 1}, {"a": 1}, str), [("copy", "A"), ("delete", "a")])

    def test_deep_name(self):
        """The deepest name is copied, deleted or replaced like any other."""
        deep = "d/" * 2000 + "file"
        folders = ["d/" * depth for depth in range(1, 2001)]
        found = self.changes({"a": 1, deep: 1, "z": 1}, {}, str)
        self.assertEqual(found[-2:], [("copy", deep), ("copy", "z")])
        found = self.changes({}, {deep: 1}, str)
        self.assertEqual(found, [("delete", path) for path in (deep, *reversed(folders))])
        self.assertEqual(self.changes({"d": 1}, {deep: 1}, str), [("swap", "d")])

    def test_both_cases(self):
        """A file that would overwrite one of another case is reported."""
        self.assertEqual(self.changes({"A": 2, "a": 1}, {"a": 1}, str.lower), [("fail", "A"), ("same", "a")])

    def test_both_are_new(self):
        """Of two new names that the disk takes for one, the second is reported."""
        for first, second, fold in (("A", "a", str.lower), ("a", "a.", lambda name: name.rstrip("."))):
            source = {first: 1, second: 1}
            self.assertEqual(self.changes(source, {}, fold), [("copy", first), ("fail", second)])
            self.assertEqual(self.changes(source, {}, str), [("copy", first), ("copy", second)])


class SameSizeAndTimeTests(SynchronousTestCase):
    def is_read(self, source_ns, target_ns, seen, source_info=None):
        """Whether the bytes of a file and its copy are compared, if they last changed at these times."""

        async def level(changed_ns, info, folder):
            return {"": Entry(), "file": Entry(1, 1, info=info, changed_ns=changed_ns)}

        async def first():
            sides = partial(level, source_ns, source_info), partial(level, target_ns, None)
            return [
                each async for each in TreeComparison(*sides, True, False, False, Excludes([]), seen=seen).changes()
            ]

        (change,) = self.successResultOf(Deferred.fromCoroutine(first()))
        return change.action == "copy"

    def test_first_run(self):
        """Without an earlier run, a source is read if it has changed after its copy."""
        self.assertEqual([self.is_read(each, 5, Seen()) for each in (4, 6)], [False, True])

    def test_later_run(self):
        """A file is read if either side has changed since the last run, and only then."""
        found = [self.is_read(*times, Seen(10, 20)) for times in ((9, 5), (9, 19), (11, 19), (9, 21))]
        self.assertEqual(found, [False, False, True, True])

    def test_replaced_during_download(self):
        """A stored file is read if it was replaced while the last run fetched its former bytes."""
        self.assertTrue(self.is_read(15, 19, Seen(10, 20), source_info=object()))
