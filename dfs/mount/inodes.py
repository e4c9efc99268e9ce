"""The files and folders that the kernel knows, and how their attributes are kept in properties.

An inode stands for one version of a file, and for those that this mount makes of it.  A version from elsewhere gets a
new inode, as if it had been renamed over the old one.  So the kernel's cache never mixes two versions, and whoever has
the old one open goes on reading it.
"""

from __future__ import annotations

import errno
import os
import re
import stat as modes
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from itertools import count
from typing import Any

from attrs import Factory, define, evolve
from twisted.internet.defer import Deferred, DeferredLock

from dfs.client.concurrency import pause
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import LINK, MAX_NAME, SPECIAL, Properties

OWNER = "dfs.owner"  # "uid:gid"; without it a file belongs to whoever mounts
SPECIAL_TYPES = (modes.S_IFIFO, modes.S_IFSOCK, modes.S_IFCHR, modes.S_IFBLK)

FRESH = 1  # seconds for which names and attributes are taken as known
LONGEST_PART = 255  # bytes


def refusal(number: int) -> OSError:
    """The error that the calling program gets."""
    return OSError(number, os.strerror(number))


def pair(text: str) -> tuple[int, int] | None:
    """The numbers of OWNER or SPECIAL.  Any client may have written the text."""
    found = re.fullmatch(r"([0-9]{1,10}):([0-9]{1,10})", text) if text else None
    return (int(found[1]), int(found[2])) if found and max(map(int, found.groups())) < 1 << 32 else None


def type_of(properties: Properties) -> int:
    """Of what is no folder, as in ``st_mode``."""
    if not properties.own:
        return modes.S_IFREG
    if properties.get(LINK):
        return modes.S_IFLNK
    special = pair(properties.get(SPECIAL))
    return special[0] if special and special[0] in SPECIAL_TYPES else modes.S_IFREG


def with_mode(properties: Properties, mode: int) -> Properties:
    """In properties 0 is "unknown", so a mode without permissions keeps a bit of the type."""
    return evolve(properties, mode=modes.S_IMODE(mode) or modes.S_IFREG)


@asynccontextmanager
async def holding(reactor: Any, acquired: Deferred[Any], release: Callable[[], None]) -> AsyncIterator[None]:
    """A lock.  Who had to wait goes on in a turn of its own, and not on the stack of all who came before."""
    if not acquired.called:
        await acquired
        await pause(reactor, 0)
    try:
        yield
    finally:
        release()


@define(eq=False)
class Inode:
    """:ivar part: its name within ``parent``; of the root, the mount's prefix.
    :ivar version: the file id, that of its marker for a folder; 0 while nothing is stored.
    :ivar info: the version as the cluster last told it; this mount may have stored another since.
    :ivar edited_at: when this mount last changed it, by the reactor's clock.  Older answers of the cluster are void.
    :ivar is_dirty: it has changes that are not stored.
    :ivar is_removed: this mount took its name, so nothing of it is stored any more.
    """

    number: int
    type: int
    parent: Inode | None
    part: str
    properties: Properties
    modified_ns: int
    changed_ns: int
    accessed_ns: int | None = None
    size: int = 0
    version: int = 0
    info: FileInfo | None = None
    lookups: int = 0
    edited_at: float = 0.0
    is_dirty: bool = False
    is_removed: bool = False
    children: dict[str, Inode] = Factory(dict)
    lock: DeferredLock = Factory(DeferredLock)

    @property
    def is_folder(self) -> bool:
        return self.type == modes.S_IFDIR

    @property
    def name(self) -> str:
        """In the cluster; that of a folder ends in ``/``."""
        name, inode = "", self
        while inode.parent is not None:
            name, inode = inode.part + "/" * inode.is_folder + name, inode.parent
        return inode.part + name

    @property
    def mode(self) -> int:
        if self.type == modes.S_IFLNK:
            return self.type | 0o777
        return self.type | modes.S_IMODE(self.properties.mode or (0o755 if self.is_folder else 0o644))

    def name_of(self, part: str) -> str:
        """Of a file in this folder.  Raises OSError."""
        name = self.name + part
        if len(part.encode()) > LONGEST_PART or len(name.encode()) >= MAX_NAME:
            raise refusal(errno.ENAMETOOLONG)
        return name

    def detach(self) -> None:
        """Its name no longer leads to it."""
        if self.parent is not None and self.parent.children.get(self.part) is self:
            del self.parent.children[self.part]


class Inodes:
    """By number, the oldest first.  One stays until the kernel forgets it."""

    def __init__(self, reactor: Any, prefix: str) -> None:
        self.reactor = reactor
        self._numbers = count(2)
        self._user = os.getuid(), os.getgid()
        self._began_ns = time.time_ns()
        self.root = Inode(1, modes.S_IFDIR, None, prefix, Properties(), self._began_ns, self._began_ns, lookups=1)
        self.known = {1: self.root}

    def add(self, parent: Inode, part: str, kind: int, properties: Properties, changed_ns: int) -> Inode:
        """In place of the one that has this name."""
        number, modified_ns = next(self._numbers), properties.modified_ns or changed_ns
        inode = Inode(number, kind, parent, part, properties, modified_ns, changed_ns)
        self.known[number] = parent.children[part] = inode
        return inode

    def learn(self, parent: Inode, part: str, info: FileInfo | None, asked_at: float) -> Inode:
        """The inode for what the cluster told: a file, a marker, or with None a folder that has no marker."""
        inode = parent.children.get(part)
        if inode is not None and self.is_ahead(inode, asked_at):
            return inode
        properties = (info.properties if info else None) or Properties()
        kind = type_of(properties) if info and not info.name.endswith("/") else modes.S_IFDIR
        if inode is None or inode.type != kind or (info and not inode.is_folder and inode.version != info.file_id):
            inode = self.add(parent, part, kind, properties, info.created_ms * 10**6 if info else self._began_ns)
        self.update(inode, info)
        return inode

    def update(self, inode: Inode, info: FileInfo | None) -> None:
        """Take over what the cluster told of it."""
        properties = (info.properties if info else None) or Properties()
        if properties.modified_ns not in (0, inode.properties.modified_ns):
            inode.modified_ns = properties.modified_ns
        inode.info, inode.properties = info, properties
        inode.version, inode.size = (info.file_id, info.size) if info else (0, 0)

    def is_ahead(self, inode: Inode, asked_at: float) -> bool:
        """Whether this mount may know better than the answer to a question of that time."""
        return inode.is_dirty or inode.lock.locked or inode.edited_at >= asked_at

    def edited(self, inode: Inode, modified: bool = False) -> None:
        """This mount changed its attributes or its name; if ``modified``, its bytes or the names in it."""
        inode.edited_at, inode.changed_ns = self.reactor.seconds(), time.time_ns()
        if modified:
            inode.accessed_ns = inode.modified_ns if inode.accessed_ns is None else inode.accessed_ns
            inode.modified_ns = inode.changed_ns

    def forget(self, number: int, lookups: int) -> None:
        inode = self.known[number]
        inode.lookups -= lookups
        if inode.lookups <= 0:
            inode.detach()
            del self.known[number]

    def locked(self, inode: Inode) -> AbstractAsyncContextManager[None]:
        """Held by whatever changes it."""
        return holding(self.reactor, inode.lock.acquire(), inode.lock.release)

    def owner(self, inode: Inode) -> tuple[int, int]:
        return (pair(inode.properties.get(OWNER)) if inode.properties.own else None) or self._user

    def with_owner(self, properties: Properties, uid: int, gid: int) -> Properties:
        return properties.changed({OWNER: None if (uid, gid) == self._user else f"{uid}:{gid}"})
