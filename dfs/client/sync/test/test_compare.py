"""The comparison of a folder of the cluster with a disk that ignores case."""

from functools import partial

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.sync.compare import Change, Entry, TreeComparison
from dfs.client.sync.exclude import Excludes


class CaseTests(SynchronousTestCase):
    def changes(self, source, target, fold):
        """The sides map paths to sizes."""

        async def level(side, fold, folder):
            below = {path[len(folder) :]: size for path, size in side.items() if fold(path).startswith(fold(folder))}
            return {"": Entry()} | {"".join(path.partition("/")[:2]): Entry(size) for path, size in below.items()}

        async def exists(path):
            return any(f"{fold(each)}/".startswith(f"{fold(path)}/") for each in target)

        async def collect():
            sides = partial(level, source, str), partial(level, target, fold)
            steps = TreeComparison(*sides, True, True, False, Excludes([]), exists=exists).changes()
            return [(each.action if isinstance(each, Change) else "fail", each.path) async for each in steps]

        return self.successResultOf(Deferred.fromCoroutine(collect()))

    def test_other_case(self):
        """A file or folder whose name has changed only in case is the same one, unless the disk tells them apart."""
        source, target = {"A": 1, "B": 2, "Dir/x": 1}, {"a": 1, "b": 1, "dir/x": 1, "dir/y": 1}
        found = self.changes(source, target, str.lower)
        self.assertEqual(found, [("same", "A"), ("copy", "B"), ("same", "Dir/x"), ("delete", "Dir/y")])
        self.assertEqual(self.changes({"A": 1}, {"a": 1}, str), [("copy", "A"), ("delete", "a")])

    def test_both_cases(self):
        """A file that would overwrite one of another case is reported."""
        self.assertEqual(self.changes({"A": 2, "a": 1}, {"a": 1}, str.lower), [("fail", "A"), ("same", "a")])
