"""Reads and edits the trees of a snapshot, as a sorted map from the names of dfs to their files.

A *key* is a whole name of the cluster.  Each folder on its way is a tree, so restic restores a file under its own path.
A folder's marker lies in the folder's node.

A tree is read and written whole, so its size is bounded.  A folder beyond MAX_NAMES or MAX_LENGTH is *split*: its tree
then lists only *parts*, each a tree with one range of its names.  An edit writes only the parts that it changes.  The
folder is joined again at half of those bounds.

Memory holds the trees on one path, however many files there are.
"""

from bisect import bisect_left, bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from operator import attrgetter
from typing import Protocol

from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.nodes import (
    OWN_FOLDER,
    BackedUpFile,
    Kind,
    Node,
    Totals,
    decode_tree,
    encode_tree,
    file_node,
    folder_node,
    part_node,
    totals_of,
)
from dfs.client.backup.repository.packs import BlobType
from dfs.runtime.concurrency import next_or
from dfs.runtime.interfaces import IThreads

MAX_NAMES = 5000
MAX_LENGTH = 16 << 20  # characters of a folder's nodes: the ids of 1 TB of files
PARTS_IN_MAX = 8  # a new part has this fraction of the bounds, and is cut in two at twice as much

# Below these bounds, the rest of a key is one name.  So a path stays within what restic can restore.
MAX_DEPTH = 48
MAX_FOLDER_BYTES = 1536

CACHED_LENGTH = 16 << 20  # bytes of the trees that a reader keeps decoded
NAMES_IN_TURN = 200  # that are encoded or decoded on the reactor, in about a millisecond
_NODE_LENGTH = 400  # bytes of a usual node

type OnDamage = Callable[[str, int], None]
"""Is told of a folder of which some or all names cannot be read, and of how many files that hides."""

type Replaced = Callable[[str, BackedUpFile, BackedUpFile | None], Awaitable[None]]
"""Is awaited with a key, the file that it had, and the one that it gets."""

type Changes = AsyncIterator[tuple[str, BackedUpFile | None]]

_name_of = attrgetter("name")


class BlobReader(Protocol):
    async def read(self, blob_type: BlobType, blob_id: bytes, /) -> bytes: ...


class BlobWriter(BlobReader, Protocol):
    async def add(self, blob_type: BlobType, content: bytes, /) -> bytes: ...


def _step(folder: str, key: str) -> tuple[str, bool]:
    """The name in ``folder`` that leads to a key below it, and whether that is a folder's."""
    name, slash, _ = key[len(folder) :].partition("/")
    if slash and folder.count("/") < MAX_DEPTH and len(f"{folder}{name}".encode()) < MAX_FOLDER_BYTES:
        return name + slash, True
    return key[len(folder) :], False


def _is_split(nodes: Sequence[Node]) -> bool:
    return bool(nodes) and nodes[0].kind is Kind.PART


def _from(nodes: list[Node], folder: str, first: str) -> Iterator[Node]:
    """The nodes of a tree of ``folder``, without those that lie wholly before the key ``first``."""
    before = bisect_right(nodes, first[len(folder) :], key=_name_of) if first.startswith(folder) else 0
    return iter(nodes[max(0, before - 1) :])


def _length_of(nodes: Sequence[Node]) -> int:
    return sum(len(each.text) for each in nodes)


async def _load(blobs: BlobReader, threads: IThreads, tree: bytes) -> list[Node]:
    blob = await blobs.read(BlobType.TREE, tree)
    try:
        return decode_tree(blob) if len(blob) < NAMES_IN_TURN * _NODE_LENGTH else await threads.run(decode_tree, blob)
    except ValueError as error:
        raise Damaged(f"the tree {tree.hex()[:8]} was not written by dfs: {error}") from None


class TreeReader:
    """Reads the files below one root, which is None for no files.  Its calls raise Damaged for an unreadable tree."""

    def __init__(self, blobs: BlobReader, threads: IThreads, root: bytes | None) -> None:
        self.root = root
        self._blobs = blobs
        self._threads = threads
        self._cache: dict[bytes, tuple[list[Node], int]] = {}  # with their lengths, the latest used last
        self._cached_length = 0

    async def look_up(self, key: str) -> BackedUpFile | None:
        """The file or the marker of this key.  Keys that are looked up in their order read each tree once."""
        node = await self._node_of(key)
        if node is not None and node.kind is Kind.FOLDER:
            node = node if node.file() else await self._find(node.subtree, "")  # a name with a slash may have bytes
        return node.file() if node else None

    async def totals(self, folder: str = "") -> Totals:
        """The number and the bytes of the files in a bucket or a folder, or with "" of all."""
        if not folder:
            return totals_of(await self._nodes(self.root))
        node = await self._node_of(folder)
        return node.totals if node else Totals()

    async def top_folders(self) -> list[str]:
        """The folders at the root, each with its slash."""
        found = []
        top = await self._nodes(self.root)
        for tree in [each.subtree for each in top] if _is_split(top) else [self.root]:
            found += [each.name for each in await self._nodes(tree) if each.kind is Kind.FOLDER]
        return [each for each in found if each != OWN_FOLDER]

    async def walk(
        self, prefix: str = "", after: str = "", on_damage: OnDamage | None = None, is_deep: bool = True
    ) -> AsyncIterator[tuple[str, BackedUpFile]]:
        """List the keys that begin with ``prefix`` and sort behind ``after``, in the order of the cluster's listings.
        OWN_FOLDER is listed only if the prefix names it.

        :param on_damage: makes the walk go on behind a tree that cannot be read, unless that is the root.
        :param is_deep: also list the keys that have a slash behind the prefix.
        """
        first = max(prefix, after)
        path = [("", _from(await self._nodes(self.root), "", first))]
        while path:
            folder, nodes = path[-1]
            if (node := next(nodes, None)) is None:
                path.pop()
                continue

            key = folder + node.name
            if key > prefix and not key.startswith(prefix):
                return
            if node.kind is Kind.PART:
                path.append((folder, _from(await self._below(node, folder, on_damage), folder, first)))
                continue
            if (key == OWN_FOLDER and not prefix) or (not is_deep and "/" in key[len(prefix) :]):
                continue

            if key > after and key.startswith(prefix) and (file := node.file()):
                yield key, file
            if node.kind is Kind.FOLDER and (key >= first or first.startswith(key)):
                path.append((key, _from(await self._below(node, key, on_damage), key, first)))

    async def _below(self, node: Node, folder: str, on_damage: OnDamage | None) -> list[Node]:
        try:
            return await self._nodes(node.subtree)
        except Damaged:
            if on_damage is None:
                raise
            on_damage(folder, node.totals.files)
            return []

    async def _node_of(self, key: str) -> Node | None:
        folder = ""
        tree = self.root
        while True:
            name, is_folder = _step(folder, key)
            node = await self._find(tree, name)
            folder += name
            if node is None or not is_folder or folder == key:
                return node
            tree = node.subtree

    async def _find(self, tree: bytes | None, name: str) -> Node | None:
        nodes = await self._nodes(tree)
        if _is_split(nodes):
            nodes = await self._nodes(nodes[max(0, bisect_right(nodes, name, key=_name_of) - 1)].subtree)
        index = bisect_left(nodes, name, key=_name_of)
        return nodes[index] if index < len(nodes) and nodes[index].name == name else None

    async def _nodes(self, tree: bytes | None) -> list[Node]:
        if tree is None:
            return []
        if tree not in self._cache:
            nodes = await _load(self._blobs, self._threads, tree)
            if tree not in self._cache:  # another call may have read it meanwhile
                self._cache[tree] = nodes, _NODE_LENGTH + _length_of(nodes)
                self._cached_length += self._cache[tree][1]

        self._cache[tree] = found = self._cache.pop(tree)
        while self._cached_length > CACHED_LENGTH and len(self._cache) > 1:
            self._cached_length -= self._cache.pop(next(iter(self._cache)))[1]
        return found[0]


async def edit(
    writer: BlobWriter, threads: IThreads, root: bytes | None, changes: Changes, replaced: Replaced | None = None
) -> bytes:
    """Write the trees that differ from those below ``root`` by some changes, and return the new root.  This flushes
    nothing.  Raises Damaged if a tree on the way to a change cannot be read.

    :param changes: keys in ascending order, each with its file, or with None to remove it if it is there.
    :param replaced: hears of each change of a key that had a file.
    """
    editor = _Editor(writer, threads, changes, replaced)
    await editor.advance()
    if root is not None and editor.key is None:
        return root
    folder = _NewFolder(writer, threads, None)
    await editor.rewrite("", root, folder)
    return await folder.store(await folder.finish())


class _NewFolder:
    """Collects the nodes of a folder in their order, and stores parts of them as soon as they are too many."""

    def __init__(self, writer: BlobWriter, threads: IThreads, marker: BackedUpFile | None) -> None:
        self.marker = marker
        self._writer = writer
        self._threads = threads
        self._parts: list[Node] = []
        self._pending: list[Node] = []
        self._pending_length = 0

    @property
    def _fullness(self) -> float:
        """The size of the pending nodes, in new parts."""
        return PARTS_IN_MAX * max(len(self._pending) / MAX_NAMES, self._pending_length / MAX_LENGTH)

    @property
    def has_remnant(self) -> bool:
        """Whether some nodes are pending that are too few for a part of their own."""
        return 0 < self._fullness < 1 / 4

    async def add(self, node: Node) -> None:
        self._pending.append(node)
        self._pending_length += len(node.text)
        while self._fullness > (2 if self._parts else PARTS_IN_MAX):
            await self._store_part(max(1, int(len(self._pending) / self._fullness)))

    async def add_part(self, part: Node) -> None:
        """Add a part that stays as it is."""
        await self._store_part(len(self._pending))
        self._parts.append(part)

    async def finish(self) -> list[Node]:
        """The nodes for the folder's own tree."""
        if not self._parts:
            return self._pending
        names = len(self._pending) + sum(each.names for each in self._parts)
        length = self._pending_length + sum(each.length for each in self._parts)
        if names > MAX_NAMES // 2 or length > MAX_LENGTH // 2:
            await self._store_part(len(self._pending))
            return self._parts

        joined = []
        for part in self._parts:
            joined += await _load(self._writer, self._threads, part.subtree)
        return joined + self._pending

    async def store(self, nodes: list[Node]) -> bytes:
        blob = encode_tree(nodes) if len(nodes) < NAMES_IN_TURN else await self._threads.run(encode_tree, nodes)
        return await self._writer.add(BlobType.TREE, blob)

    async def _store_part(self, count: int) -> None:
        if nodes := self._pending[:count]:
            del self._pending[:count]
            self._pending_length -= _length_of(nodes)
            self._parts.append(part_node(await self.store(nodes), nodes))


class _Editor:
    """Merges a stream of changes with the trees that they concern.

    :ivar key: that of the next change, or None after the last.
    """

    def __init__(self, writer: BlobWriter, threads: IThreads, changes: Changes, replaced: Replaced | None) -> None:
        self.key: str | None = ""
        self._file: BackedUpFile | None = None
        self._writer = writer
        self._threads = threads
        self._changes = changes
        self._replaced = replaced

    async def advance(self) -> None:
        former = self.key
        self.key, self._file = await next_or(self._changes, (None, None))
        assert self.key is None or (former is not None and former < self.key), "the changes are not in order"

    def _next_in(self, folder: str, end: str | None) -> str | None:
        """The key of the next change if that lies in ``folder``, before its name ``end``."""
        key = self.key
        return key if key is not None and key.startswith(folder) and (end is None or key < folder + end) else None

    async def rewrite(self, folder: str, tree: bytes | None, new: _NewFolder) -> None:
        """Give ``new`` the nodes of a folder's tree, with all changes below that folder."""
        nodes = [] if tree is None else await _load(self._writer, self._threads, tree)
        if not _is_split(nodes):
            return await self._merge(folder, nodes, None, new)
        for part, end in zip(nodes, [*map(_name_of, nodes[1:]), None], strict=True):
            if self._next_in(folder, end) or new.has_remnant:
                await self._merge(folder, await _load(self._writer, self._threads, part.subtree), end, new)
            else:
                await new.add_part(part)

    async def _merge(self, folder: str, nodes: list[Node], end: str | None, new: _NewFolder) -> None:
        """Give ``new`` these nodes, with the changes before the name ``end``."""
        done = 0
        while key := self._next_in(folder, end):
            name, is_folder = _step(folder, key)
            index = bisect_left(nodes, name, done, key=_name_of)
            for node in nodes[done:index]:
                await new.add(node)

            former = nodes[index] if index < len(nodes) and nodes[index].name == name else None
            done = index + (former is not None)
            if is_folder:
                changed = await self._changed_folder(folder, name, former)
            else:
                changed = await self._changed_file(key, name, former, new)
            if changed is not None:
                await new.add(changed)
        for node in nodes[done:]:
            await new.add(node)

    async def _changed_folder(self, parent: str, name: str, former: Node | None) -> Node | None:
        """The node of a folder after all changes below it.  None if it has no files and no marker."""
        new = _NewFolder(self._writer, self._threads, former.file() if former else None)
        await self.rewrite(parent + name, former.subtree if former else None, new)
        nodes = await new.finish()
        return folder_node(name, await new.store(nodes), nodes, new.marker) if nodes or new.marker else None

    async def _changed_file(self, key: str, name: str, former: Node | None, new: _NewFolder) -> Node | None:
        """Take the next change, and return its node if it needs one."""
        file = self._file
        former_marker = None if name else new.marker
        if self._replaced and (had := former.file() if former else former_marker):
            await self._replaced(key, had, file)
        await self.advance()

        is_marker = not name and file is not None and not file.size
        if not name:
            new.marker = file if is_marker else None
        return None if file is None or is_marker else file_node(name, file)
