"""One level of names, and patterns."""

from collections.abc import AsyncIterator
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.folders import Folder, fixed_part, matching, one_level
from dfs.client.test.fake_listing import page_of
from dfs.protocol import messages as m
from dfs.protocol.values import FileId


class Names:
    """Metadata that has these names, and counts what it is asked."""

    def __init__(self, *names: str) -> None:
        self.names, self.pages = names, 0

    async def __call__(self, request: m.ListFiles) -> m.FilePage:
        self.pages += 1
        return page_of(self.names, request, lambda name: m.FileInfo(name, FileId(1), 0, bytes(32), 3, 1, 0, 0))


class FolderTests(SynchronousTestCase):
    def names(self, entries: AsyncIterator[Any]) -> list[str]:
        async def collect() -> list[str]:
            return [entry.name async for entry in entries]

        return self.successResultOf(Deferred.fromCoroutine(collect()))

    def test_level(self) -> None:
        """Files and folders in byte order, each once; what sorts beside a / is no part of the folder."""
        names = Names("a", "b!", "b/x", "b/y/z", "b0", "c/é/1", "c/é/2")
        self.assertEqual(self.names(one_level(names, "")), ["a", "b!", "b/", "b0", "c/"])
        self.assertEqual(self.names(one_level(names, "b/")), ["b/x", "b/y/"])
        self.assertEqual(self.names(one_level(names, "c/é")), ["c/é/"])

    def test_large_folders_cost_little(self) -> None:
        """Folders with many names come with one page, and nothing after them is missed."""
        names = Names(*(f"big/{number}" for number in range(20_000)), "big0", "next/1", "z")
        self.assertEqual(self.names(one_level(names, "")), ["big/", "big0", "next/", "z"])
        self.assertEqual(names.pages, 1)

    def test_many_files(self) -> None:
        """Pages of files alone are all read."""
        wanted = [f"{number:05}" for number in range(3000)]
        self.assertEqual(self.names(one_level(Names(*wanted), "")), wanted)

    def test_patterns(self) -> None:
        """``*`` and ``?`` stand for no /; a / at the end means folders only."""
        names = Names("a.csv", "r/a.csv", "r/b.csv", "r/b.txt", "r/x/c.csv", "s/a.csv", "s*/1")
        for pattern, found in (
            ("*.csv", ["a.csv"]),
            ("r/*.csv", ["r/a.csv", "r/b.csv"]),
            ("*/a.csv", ["r/a.csv", "s/a.csv"]),
            ("r/?", ["r/x/"]),
            ("?/", ["r/", "s/"]),
            ("s[*]/*", ["s*/1"]),
            ("*/x/*", ["r/x/c.csv"]),
            ("[ab].*", ["a.csv"]),
            ("no*", []),
        ):
            self.assertEqual(self.names(matching(names, pattern)), found, pattern)
        self.assertEqual([fixed_part(pattern) for pattern in ("a/b", "a/b*c/d", "*")], ["a/", "a/", ""])
        self.assertIsInstance(Folder("a/"), Folder)
