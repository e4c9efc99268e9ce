"""What each request of the kernel means: protocol 7.31 of ``linux/fuse.h``, see fuse(4).

A request has the fixed fields of its kind, then names or bytes, all in the machine's byte order.  What OPERATIONS lacks
the kernel does by itself (locks, ``copy_file_range``) or refuses (extended attributes, ``fallocate``).
"""

from __future__ import annotations

import errno
import os
import stat as modes
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from struct import Struct, pack
from typing import NamedTuple

from dfs.mount.files import Files, Handle
from dfs.mount.inodes import FRESH, LONGEST_PART, Inode, Inodes, pair, refusal
from dfs.mount.listing import Listing
from dfs.mount.namespace import Namespace
from dfs.protocol.values import LINK, SPECIAL

ATTRIBUTES = Struct("=3Q3q9I4x")  # fuse_attr
ENTRY = Struct("=Q8xQQ8x")  # fuse_entry_out up to its attributes: inode, seconds for the name and for the attributes
NAME = Struct("=QQII")  # fuse_dirent: inode, the next position, length of the name, type
NO_ENTRY = bytes(ENTRY.size + ATTRIBUTES.size)

RENAME, RENAME2 = 12, 45
ATOMIC_O_TRUNC, BIG_WRITES, READDIRPLUS, PARALLEL_DIROPS, MAX_PAGES = (1 << bit for bit in (3, 5, 13, 18, 22))
SET_MODE, SET_UID, SET_GID, SET_SIZE, SET_ATIME, SET_MTIME, SET_BY_HANDLE = (1 << bit for bit in range(7))
DIRECT_IO, KEEP_CACHE, NO_FLUSH = 1, 2, 32
FROM_CACHE = 1  # a write of mapped pages
NO_REPLACE = 1
UNKNOWN_INODE = 0xFFFFFFFF
SECOND = 10**9
BLOCK = 4096

LARGEST_WRITE = 1 << 20
AT_ONCE = 256  # requests at work; each of the others is a thread that waits in the kernel


class Request(NamedTuple):
    inode: Inode
    owner: tuple[int, int]
    thread: int
    rest: memoryview

    @property
    def names(self) -> list[str]:
        try:
            return str(self.rest, "utf-8").split("\0")
        except UnicodeDecodeError:
            raise refusal(errno.EILSEQ) from None


class Operations:
    """A method for each kind of request: from its fields to the body of its answer."""

    def __init__(self, inodes: Inodes, namespace: Namespace, files: Files) -> None:
        self.inodes, self._namespace, self.files = inodes, namespace, files
        self._numbers = count(1)
        self._handles: dict[int, Handle] = {}
        self._listings: dict[int, Listing] = {}
        self._reopening: dict[int, str] = {}  # by thread, the name whose open the kernel repeats

    def _attributes(self, inode: Inode) -> bytes:
        size, device, accessed = inode.size, 0, inode.modified_ns if inode.accessed_ns is None else inode.accessed_ns
        if inode.type == modes.S_IFLNK:
            size = len(inode.properties.get(LINK).encode())
        elif inode.type != modes.S_IFREG and (special := pair(inode.properties.get(SPECIAL))):
            device = special[1]
        modified, changed = inode.modified_ns, inode.changed_ns
        return ATTRIBUTES.pack(
            inode.number, size, -(-size // 512), accessed // SECOND, modified // SECOND, changed // SECOND,
            accessed % SECOND, modified % SECOND, changed % SECOND,
            inode.mode, not inode.is_removed, *self.inodes.owner(inode), device, LARGEST_WRITE,
        )  # fmt: skip

    def _entry(self, inode: Inode) -> bytes:
        inode.lookups += 1
        return ENTRY.pack(inode.number, FRESH, FRESH) + self._attributes(inode)

    def _opened(self, handle: Handle, flags: int) -> bytes:
        """Writes that nobody can map go past the page cache; so do appends, whose offset the kernel may not know."""
        self._handles[number := next(self._numbers)] = handle
        is_direct = handle.writes and flags & (os.O_WRONLY | os.O_APPEND)
        return pack("=QI4x", number, (DIRECT_IO if is_direct else KEEP_CACHE) | (0 if handle.writes else NO_FLUSH))

    async def init(self, request: Request, read_ahead: int, offered: int) -> bytes:
        flags = offered & (ATOMIC_O_TRUNC | BIG_WRITES | READDIRPLUS | PARALLEL_DIROPS | MAX_PAGES)
        pages = LARGEST_WRITE // os.sysconf("SC_PAGE_SIZE")
        return pack("=4I2H2IH34x", 7, 31, read_ahead, flags, AT_ONCE // 2, AT_ONCE // 4, LARGEST_WRITE, 1, pages)

    async def statfs(self, request: Request) -> bytes:
        total, free = (size // BLOCK for size in await self._namespace.space())
        return pack("=3Q16x3I28x", total, free, free, BLOCK, LONGEST_PART, BLOCK)

    async def lookup(self, request: Request) -> bytes:
        try:
            return self._entry(await self._namespace.look_up(request.inode, request.names[0]))
        except Exception:
            self._reopening.pop(request.thread, None)
            raise

    async def getattr(self, request: Request) -> bytes:
        return pack("=Q8x", FRESH) + self._attributes(request.inode)

    async def setattr(
        self, request: Request, valid: int, handle: int, size: int, atime: int, mtime: int, atime_ns: int,
        mtime_ns: int, mode: int, uid: int, gid: int,
    ) -> bytes:  # fmt: skip
        inode = request.inode
        if valid & SET_SIZE and valid & SET_BY_HANDLE:
            await self.files.truncate(self._handles[handle].written_by(0), size)
        elif valid & SET_SIZE:
            await self._namespace.truncate(inode, size)
        if valid & SET_ATIME:
            inode.accessed_ns = atime * SECOND + atime_ns
        elif inode.accessed_ns is None:
            inode.accessed_ns = inode.modified_ns
        given = {SET_MODE: mode, SET_UID: uid, SET_GID: gid, SET_MTIME: mtime * SECOND + mtime_ns}
        await self._namespace.set_attributes(inode, *(value if valid & bit else None for bit, value in given.items()))
        return await self.getattr(request)

    async def readlink(self, request: Request) -> bytes:
        return request.inode.properties.get(LINK).encode()

    async def _make(self, request: Request, mode: int, own: dict[str, str] | None) -> Inode:
        return await self._namespace.make(request.inode, request.names[0], mode, request.owner, own)

    async def symlink(self, request: Request) -> bytes:
        return self._entry(await self._make(request, modes.S_IFLNK, {LINK: request.names[1]}))

    async def mknod(self, request: Request, mode: int, device: int) -> bytes:
        own = {} if modes.S_ISREG(mode) else {SPECIAL: f"{modes.S_IFMT(mode)}:{device}"}
        return self._entry(await self._make(request, mode, own))

    async def mkdir(self, request: Request, mode: int) -> bytes:
        return self._entry(await self._make(request, modes.S_IFDIR | mode, {}))

    async def create(self, request: Request, flags: int, mode: int) -> bytes:
        inode = await self._make(request, mode, None)
        return self._entry(inode) + self._opened(await self.files.open(inode, flags, is_fresh=True), flags)

    async def link(self, request: Request) -> None:
        raise refusal(errno.EPERM)  # what link(2) says of a file system without hard links

    async def unlink(self, request: Request) -> None:
        await self._namespace.unlink(request.inode, request.names[0])

    async def rmdir(self, request: Request) -> None:
        await self._namespace.remove_folder(request.inode, request.names[0])

    async def rename(self, request: Request, folder: int, flags: int = 0) -> None:
        if flags & ~NO_REPLACE:
            raise refusal(errno.EINVAL)
        old, new = request.names[:2]
        await self._namespace.rename(request.inode, old, self.inodes.known[folder], new, replace=not flags)

    async def open(self, request: Request, flags: int) -> bytes:
        """After ESTALE the kernel tries only once more.  That try takes the version that it just looked up, so a file
        that changes all the time can be opened."""
        is_fresh = self._reopening.pop(request.thread, None) == request.inode.name
        try:
            return self._opened(await self.files.open(request.inode, flags, is_fresh), flags)
        except OSError as error:
            if error.errno == errno.ESTALE:
                self._reopening[request.thread] = request.inode.name
                if len(self._reopening) > AT_ONCE:
                    del self._reopening[next(iter(self._reopening))]
            raise

    async def read(self, request: Request, handle: int, offset: int, length: int) -> bytes:
        return await self.files.read(self._handles[handle], offset, length)

    async def write(self, request: Request, handle: int, offset: int, kind: int, process: int, flags: int) -> bytes:
        """``process`` is the kernel's lock owner, 0 for a write through the page cache."""
        appends = flags & os.O_APPEND and not kind & FROM_CACHE
        await self.files.write(self._handles[handle].written_by(process), None if appends else offset, request.rest)
        return pack("=I4x", len(request.rest))

    async def flush(self, request: Request, handle: int, process: int) -> None:
        await self.files.flush(self._handles[handle], process)

    async def fsync(self, request: Request, handle: int) -> None:
        await self.files.store(self._handles[handle].file)

    async def release(self, request: Request, handle: int) -> None:
        await self.files.release(self._handles.pop(handle))

    async def opendir(self, request: Request) -> bytes:
        self._listings[number := next(self._numbers)] = self._namespace.listing(request.inode)
        return pack("=Q8x", number)

    async def readdirplus(self, request: Request, handle: int, position: int, room: int) -> bytes:
        listing, answer = self._listings[handle], bytearray()
        for following, name in enumerate(await listing.names(position, min(256, room // len(NO_ENTRY))), position + 1):
            text = name.part.encode()
            padded = text + bytes(-len(text) % 8)
            if len(answer) + len(NO_ENTRY) + NAME.size + len(padded) > room:
                break
            inode = listing.inode(name)
            answer += self._entry(inode) if inode else NO_ENTRY
            inode = inode or listing.folder.children.get(name.part)
            answer += NAME.pack(inode.number if inode else UNKNOWN_INODE, following, len(text), name.type >> 12)
            answer += padded
        return bytes(answer)

    async def releasedir(self, request: Request, handle: int) -> None:
        del self._listings[handle]

    async def release_all(self) -> None:
        """The kernel may drop its last releases when it unmounts."""
        while self._handles:
            with suppress(OSError):  # the user was warned
                await self.files.release(self._handles.popitem()[1])


OPERATIONS: dict[int, tuple[Callable[..., Awaitable[bytes | None]], Struct]] = {
    1: (Operations.lookup, Struct("")),
    3: (Operations.getattr, Struct("")),
    4: (Operations.setattr, Struct("=I4xQQ8xqq8xII4xI4xII4x")),
    5: (Operations.readlink, Struct("")),
    6: (Operations.symlink, Struct("")),
    8: (Operations.mknod, Struct("=II8x")),
    9: (Operations.mkdir, Struct("=I4x")),
    10: (Operations.unlink, Struct("")),
    11: (Operations.rmdir, Struct("")),
    RENAME: (Operations.rename, Struct("=Q")),
    13: (Operations.link, Struct("")),
    14: (Operations.open, Struct("=I")),
    15: (Operations.read, Struct("=QQI")),
    16: (Operations.write, Struct("=QQ4xIQI4x")),
    17: (Operations.statfs, Struct("")),
    18: (Operations.release, Struct("=Q")),
    20: (Operations.fsync, Struct("=Q")),
    25: (Operations.flush, Struct("=Q8xQ")),
    26: (Operations.init, Struct("=8xII")),
    27: (Operations.opendir, Struct("")),
    29: (Operations.releasedir, Struct("=Q")),
    35: (Operations.create, Struct("=II8x")),
    44: (Operations.readdirplus, Struct("=QQI")),
    RENAME2: (Operations.rename, Struct("=QI4x")),
}
"""By their numbers in ``enum fuse_opcode``, with the fields that are used."""
