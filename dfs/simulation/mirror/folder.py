"""The mirrored folder: its changes, and every state that it had."""

from collections.abc import Coroutine, Iterable, Mapping
from typing import Any

from attrs import frozen

from dfs.client.api import Client
from dfs.client.backup.target.state import OWN_FILES
from dfs.runtime.concurrency import gather
from dfs.simulation.mirror.sites import FOLDER, Sites

type Tree = Mapping[str, bytes]
"""The content of each path."""


@frozen
class Change:
    """One change of the mirrored folder: it became ``tree`` between the stamps ``after`` and ``until``.  Unless it was
    atomic, each path changed at its own moment.
    """

    after: int
    until: int
    tree: Tree
    is_atomic: bool


async def paths_of(client: Client, prefix: str) -> list[str]:
    """List the paths below a prefix, without folder markers and the mirror's own files."""
    paths = [info.name.removeprefix(prefix) async for info in client.list(prefix) if not info.name.endswith("/")]
    return [path for path in paths if path not in OWN_FILES]


class Folder:
    """Changes the mirrored folder, and remembers every state that it had.  One change is made at a time, so the states
    are known without asking the cluster.
    """

    def __init__(self, sites: Sites) -> None:
        self._sites = sites
        self._files = sites.files
        self.changes = [Change(0, 0, {}, True)]

    @property
    def tree(self) -> Tree:
        return self.changes[-1].tree

    async def write(self, files: Tree) -> None:
        calls = (self._files.upload(files[path], FOLDER + path, replace=True, replication=1) for path in files)
        await self._change({**self.tree, **files}, calls)

    async def delete(self, paths: Iterable[str]) -> None:
        gone = dict.fromkeys(paths)
        left = {path: content for path, content in self.tree.items() if path not in gone}
        await self._change(left, (self._files.delete(FOLDER + path) for path in gone))

    async def rename(self, path: str, target: str) -> None:
        tree = dict(self.tree)
        tree[target] = tree.pop(path)
        await self._change(tree, [self._files.rename(FOLDER + path, FOLDER + target, replace=True)])

    async def bring_back(self, path: str, content: bytes, restore: Coroutine[Any, Any, object]) -> None:
        """Run a restore that is to give one path this content."""
        await self._change({**self.tree, path: content}, [restore])

    async def _change(self, tree: Tree, calls: Iterable[Coroutine[Any, Any, object]]) -> None:
        after = (await self._files.history.moment(FOLDER, partial=True)).stamp
        count = len(await gather(self._sites.laptop.reactor, calls))
        until = (await self._files.history.moment(FOLDER, partial=True)).stamp
        self.changes.append(Change(after, until, tree, count == 1))
        self._sites.operations["change"] += count

    async def read(self, client: Client, prefix: str) -> Tree:
        """Read all files below a prefix, and return their contents by path."""
        paths = await paths_of(client, prefix)
        contents = await gather(self._sites.laptop.reactor, (client.read(prefix + path) for path in paths))
        return dict(zip(paths, contents, strict=True))

    def differing(self, copy: Tree, stamp: int) -> list[str]:
        """Return the paths at which a copy differs from the folder's state at this stamp."""
        index = max(index for index, change in enumerate(self.changes) if change.after < stamp)
        change = self.changes[index]
        former = self.changes[index - 1].tree if stamp <= change.until else change.tree
        paths = sorted({*copy, *former, *change.tree})
        old, new = ([path for path in paths if copy.get(path) != tree.get(path)] for tree in (former, change.tree))
        return min(old, new, key=len) if change.is_atomic else [path for path in old if path in new]
