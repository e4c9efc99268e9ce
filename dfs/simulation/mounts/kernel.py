"""The mount's real handlers below a stand-in for the kernel, which keeps all that FUSE allows it to keep.

It keeps a name until that expires or is recalled, a listing as ``opendir`` allows, and the bytes of an inode.  One lock
stands for those of all folders.  Calls raise OSError and DFSError.
"""

import errno
import os
import stat as modes
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from itertools import count
from struct import unpack_from
from typing import Any, NamedTuple

from attrs import Factory, define

from dfs.client.api import Client
from dfs.mount.files import Files
from dfs.mount.inodes import Holding, Inode, Inodes
from dfs.mount.loans import POLL_INTERVAL
from dfs.mount.namespace import Namespace
from dfs.mount.operations import ATTRIBUTES, CACHE_DIR, ENTRY, NAME, NO_ENTRY, SECOND, SET_MODE, Operations, Request
from dfs.mount.sending import WriteOptions
from dfs.runtime.byte_semaphore import ByteSemaphore

FIRST_THREAD = 1 << 23  # no real thread has such a number
ALL_TURNS = 1000  # of the lock.  A reader takes one


class Stat(NamedTuple):
    """What the checks compare of a file or a folder."""

    is_folder: bool
    size: int
    mode: int


@define(eq=False)
class Node:
    """An inode as the kernel has it.

    :ivar listing: None unless it is kept whole.
    :ivar drops: how often its pages were dropped.
    """

    inode: Inode
    stat: Stat
    lookups: int = 0
    children: dict[str, Entry] = Factory(dict)
    content: bytes | None = None
    listing: list[str] | None = None
    drops: int = 0

    def drop_pages(self) -> None:
        self.content = self.listing = None
        self.drops += 1


class Entry(NamedTuple):
    """A name as the kernel has it.  The times are those of the mount's clock."""

    node: Node
    asked_at: float
    answered_at: float
    until: float


@define(eq=False)
class Call:
    """One system call.  The kernel does not forget the inodes that it holds."""

    thread: int
    held: list[Node] = Factory(list)


class Kernel:
    """One mount of the whole cluster, and the system calls on it.  Paths have no slash at either end.

    :ivar requests: how many the mount has sent to the leader, by the names of their classes.
    :ivar hits: how often a name, a listing or the bytes of a file came from the kernel's memory.
    """

    def __init__(self, client: Client, warn: Callable[[str], None], writes_back: bool = False) -> None:
        runtime = client._context.runtime
        self.reactor = runtime.reactor
        self.inodes = Inodes(self.reactor, "")
        options = WriteOptions("/unused", 1, None, writes_back=writes_back)  # no call here needs a local copy
        self.files = Files(client, runtime.threads, self.inodes, options, warn)
        self.namespace = Namespace(client, self.inodes, self.files)
        self.requests = _count_requests(client)
        self.hits = Counter[str]()
        self._operations = Operations(self.inodes, self.namespace, self.files)
        self._root = Node(self.inodes.root, Stat(True, 0, 0o755))
        self._nodes = {self.inodes.root.number: self._root}
        self._calls: list[Call] = []
        self._threads = count(FIRST_THREAD)
        self._lock = ByteSemaphore(ALL_TURNS)
        self.reactor.callLater(POLL_INTERVAL, self._poll)

    # ---- what the kernel is told, and what it forgets

    def _poll(self) -> None:
        """Do what dfs.mount.channel does at this interval."""
        self.reactor.callLater(POLL_INTERVAL, self._poll)
        self.namespace.lookup.loans.poll()
        for dentry in [each for each in self.inodes.recalled if not each.lock.locked]:
            self.inodes.recalled.remove(dentry)
            if dentry.parent is not None and (folder := self._nodes.get(dentry.parent.number)):
                folder.children.pop(dentry.part, None)
        self._drop_stale()
        self._forget_unused()

    def _drop_stale(self) -> None:
        for inode in self.inodes.stale:
            if (node := self._nodes.get(inode.number)) is not None:
                node.drop_pages()
        self.inodes.stale.clear()

    def _forget_unused(self) -> None:
        used = set[Node]()
        found = [self._root, *(node for call in self._calls for node in call.held)]
        while found:
            if (node := found.pop()) not in used:
                used.add(node)
                found += [entry.node for entry in node.children.values()]
        for number in [number for number, node in self._nodes.items() if node not in used]:
            self.inodes.forget(number, self._nodes.pop(number).lookups)

    def drop_names(self) -> None:
        """Forget all that no call holds, as under a lack of memory."""
        held = {node for call in self._calls for node in call.held}
        for node in self._nodes.values():
            node.children = {part: entry for part, entry in node.children.items() if entry.node in held}
        self._forget_unused()

    # ---- requests

    @contextmanager
    def _call(self) -> Iterator[Call]:
        self._calls.append(call := Call(next(self._threads)))
        try:
            yield call
        finally:
            self._calls.remove(call)

    def _locked(self, turns: int) -> Holding:
        return Holding(self.reactor, self._lock.acquire(turns), lambda: self._lock.release(turns))

    async def _ask(
        self, call: Call, handler: Callable[..., Awaitable[Any]], node: Node, *fields: int, names: str = ""
    ) -> Any:
        request = Request(node.inode, (0, 0), call.thread, memoryview(f"{names}\0".encode()), 0)
        answer = await handler(self._operations, request, *fields)
        if request.needs_fresh_pages:
            self._drop_stale()
        return answer

    def _enter(self, folder: Node, part: str, answer: bytes, asked_at: float) -> Entry:
        """Keep the name of an answer."""
        number, seconds, _, rest_ns, _ = ENTRY.unpack_from(answer)
        stat = _stat_in(answer, ENTRY.size)
        node = self._nodes.setdefault(number, Node(self.inodes.known[number], stat))
        node.stat = stat
        node.lookups += 1
        now = self.reactor.seconds()
        entry = folder.children[part] = Entry(node, asked_at, now, now + seconds + rest_ns / SECOND)
        return entry

    async def _look_up(self, call: Call, folder: Node, part: str) -> Entry:
        asked_at = self.reactor.seconds()
        try:
            answer = await self._ask(call, Operations.lookup, folder, names=part)
        except Exception:
            folder.children.pop(part, None)
            raise
        return self._enter(folder, part, answer, asked_at)

    async def _walk(self, call: Call, path: str, is_fresh: bool = False) -> Entry:
        """Find a path.  With ``is_fresh`` each of its names is looked up again."""
        entry = Entry(self._root, 0.0, 0.0, 0.0)
        for part in filter(None, path.split("/")):
            folder = entry.node
            known = folder.children.get(part)
            if known is not None and not is_fresh and self.reactor.seconds() < known.until:
                self.hits["name"] += 1
                entry = known
                call.held.append(entry.node)
                continue
            async with self._locked(1):
                entry = await self._look_up(call, folder, part)
                call.held.append(entry.node)
        return entry

    # ---- calls that read

    async def stat(self, path: str, is_fresh: bool = False) -> Entry:
        with self._call() as call:
            return await self._walk(call, path, is_fresh)

    async def read(self, path: str) -> bytes:
        """Open a file, and read it whole."""
        with self._call() as call:
            try:
                node = (await self._walk(call, path)).node
                opened = await self._ask(call, Operations.open, node, os.O_RDONLY, 0)
            except OSError as error:
                if error.errno != errno.ESTALE:
                    raise
                node = (await self._walk(call, path, is_fresh=True)).node
                opened = await self._ask(call, Operations.open, node, os.O_RDONLY, 0)

            (handle,) = unpack_from("=Q", opened)
            try:
                if (content := node.content) is not None:
                    self.hits["bytes"] += 1
                    return content
                node.content = content = bytes(await self._ask(call, Operations.read, node, handle, 0, 1 << 17))
                return content
            finally:
                await self._ask(call, Operations.release, node, handle)

    async def names(self, path: str, length: int = 4096) -> list[str]:
        """Open a folder, and list it in answers of up to ``length`` bytes."""
        with self._call() as call:
            folder = (await self._walk(call, path)).node
            handle, flags = unpack_from("=QI", await self._ask(call, Operations.opendir, folder))
            try:
                if flags & CACHE_DIR and folder.listing is not None:
                    self.hits["listing"] += 1
                    return folder.listing[2:]
                drops = folder.drops
                parts: list[str] = []
                while more := await self._read_names(call, folder, handle, len(parts), length):
                    parts += more
                if flags & CACHE_DIR and drops == folder.drops:
                    folder.listing = parts
                return parts[2:]
            finally:
                await self._ask(call, Operations.releasedir, folder, handle)

    async def _read_names(self, call: Call, folder: Node, handle: int, position: int, length: int) -> list[str]:
        async with self._locked(1):
            asked_at = self.reactor.seconds()
            answer = await self._ask(call, Operations.readdirplus, folder, handle, position, length)
            parts = []
            while answer:
                start = len(NO_ENTRY) + NAME.size
                end = start + NAME.unpack_from(answer, len(NO_ENTRY))[2]
                parts.append(answer[start:end].decode())
                if not answer.startswith(NO_ENTRY):
                    self._enter(folder, parts[-1], answer, asked_at)
                answer = answer[end + -end % 8 :]
            return parts

    # ---- calls that change.  Each looks its names up first, so it concerns their present versions

    @asynccontextmanager
    async def _changing(self, *paths: str) -> AsyncIterator[tuple[Call, list[tuple[Node, str]]]]:
        """Yield the folder and the last part of each path."""
        with self._call() as call:
            places = []
            for path in paths:
                folder, _, part = path.rpartition("/")
                places.append(((await self._walk(call, folder, is_fresh=True)).node, part))
            async with self._locked(ALL_TURNS):
                for node, part in places:
                    try:
                        call.held.append((await self._look_up(call, node, part)).node)
                    except FileNotFoundError:
                        continue
                yield call, places

    async def make(self, path: str, mode: int) -> None:
        """Make an empty file or a folder."""
        async with self._changing(path) as (call, [(folder, part)]):
            asked_at = self.reactor.seconds()
            if modes.S_ISDIR(mode):
                answer = await self._ask(call, Operations.mkdir, folder, modes.S_IMODE(mode), names=part)
            else:
                answer = await self._ask(call, Operations.mknod, folder, mode, 0, names=part)
            self._enter(folder, part, answer, asked_at)
            folder.drop_pages()

    async def unlink(self, path: str) -> None:
        async with self._changing(path) as (call, [(folder, part)]):
            await self._ask(call, Operations.unlink, folder, names=part)
            folder.children.pop(part, None)
            folder.drop_pages()

    async def rename(self, path: str, target: str) -> None:
        """Rename a file.  Its entry stays valid for as long as it was."""
        async with self._changing(path, target) as (call, [(folder, part), (new_folder, new_part)]):
            await self._ask(call, Operations.rename, folder, new_folder.inode.number, names=f"{part}\0{new_part}")
            new_folder.children.pop(new_part, None)
            if (entry := folder.children.pop(part, None)) is not None:
                new_folder.children[new_part] = entry
            folder.drop_pages()
            new_folder.drop_pages()

    async def chmod(self, path: str, mode: int) -> None:
        with self._call() as call:
            node = (await self._walk(call, path, is_fresh=True)).node
            answer = await self._ask(call, Operations.setattr, node, SET_MODE, 0, 0, 0, 0, 0, 0, mode, 0, 0)
            node.stat = _stat_in(answer, len(answer) - ATTRIBUTES.size)

    async def sync(self, path: str) -> None:
        """Call ``fsync`` on a folder."""
        with self._call() as call:
            await self._ask(call, Operations.fsyncdir, (await self._walk(call, path)).node)


def _stat_in(answer: bytes, offset: int) -> Stat:
    fields = ATTRIBUTES.unpack_from(answer, offset)
    size, mode = fields[1], fields[9]
    return Stat(modes.S_ISDIR(mode), size, modes.S_IMODE(mode))


def _count_requests(client: Client) -> Counter[str]:
    """Return a counter of the requests that a client sends to the leader from now on."""
    requests = Counter[str]()
    caller: Any = client._context.caller
    call = caller.call

    def counting(request: object, *arguments: Any, **options: Any) -> Any:
        requests[type(request).__name__] += 1
        return call(request, *arguments, **options)

    caller.call = counting
    return requests
