"""The files and folders that the kernel knows, and how their attributes are kept in properties.

An inode stands for one version of a file, and for those that this mount makes of it.  A version from elsewhere gets a
new inode, so the kernel's cache never mixes two versions, and whoever has the old one open goes on reading it.  The
inodes of one file share a dentry, which holds what outlasts a version: the name, and through it the locks.

The number that programs see (``st_ino``) is not the one by which the kernel names an inode.  It comes from the id of
the file or of the folder's marker, which the cluster never issues twice.  A file keeps it from version to version.
"""

import errno
import hashlib
import os
import re
import secrets
import stat as modes
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from itertools import count
from typing import Any

from attrs import Factory, define, evolve, field, frozen
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import LINK, MAX_NAME, SPECIAL, Properties
from dfs.runtime.concurrency import pause
from dfs.runtime.locks import Lock

OWNER = "dfs.owner"  # "uid:gid"; without it a file belongs to whoever mounts
SPECIAL_TYPES = (modes.S_IFIFO, modes.S_IFSOCK, modes.S_IFCHR, modes.S_IFBLK)

CACHE_SECONDS = 1  # seconds for which names and attributes are taken as known
MAX_PART_LENGTH = 255  # bytes
PAGE = os.sysconf("SC_PAGE_SIZE")

# Ranges of st_ino above those of file ids.  All stay below 2**53, which JavaScript can still tell apart.
HASHED = 1 << 51
SPARE = 1 << 52
MAX_PASSED_ON = 1024


def refusal(number: int) -> OSError:
    """The OSError by which the calling program gets this errno."""
    return OSError(number, os.strerror(number))


def pair(text: str) -> tuple[int, int] | None:
    """Parse the two numbers in the property OWNER or SPECIAL.  None if the text is malformed, since any client may have
    written it.
    """
    found = re.fullmatch(r"([0-9]{1,10}):([0-9]{1,10})", text) if text else None
    return (int(found[1]), int(found[2])) if found and max(map(int, found.groups())) < 1 << 32 else None


def type_of(properties: Properties) -> int:
    """The ``st_mode`` file type of anything but a folder."""
    if not properties.own:
        return modes.S_IFREG
    if properties.get(LINK):
        return modes.S_IFLNK
    special = pair(properties.get(SPECIAL))
    return special[0] if special and special[0] in SPECIAL_TYPES else modes.S_IFREG


def with_mode(properties: Properties, mode: int) -> Properties:
    """
    A copy of ``properties`` with this mode.  In properties 0 is "unknown", so a mode without permissions keeps a bit of
    the type.
    """
    return evolve(properties, mode=modes.S_IMODE(mode) or modes.S_IFREG)


def serial_of(name: str, version: int) -> int:
    """The ``st_ino`` of a file or folder, on which all mounts agree.  It comes from the file id, or from the name for a
    folder without a marker.
    """
    if version:
        return version + 1  # the root is 1
    return HASHED + int.from_bytes(hashlib.sha256(name.encode()).digest()) % HASHED


@define
class Holding:
    """Holds a lock in ``async with``.  A caller that had to wait goes on in a new turn of the reactor, so that the
    stack stays short.  It is a class because each request uses it, and a generator costs several times as much."""

    reactor: Any
    acquired: Deferred[Any]
    release: Callable[[], None]

    async def __aenter__(self) -> None:
        if not self.acquired.called:
            await self.acquired
            await pause(self.reactor, 0)

    async def __aexit__(self, *_: object) -> None:
        self.release()


@frozen
class View:
    """A read-only tree of inodes that shows the cluster's ``folder`` once more: see :mod:`~dfs.mount.snapshots`.

    :ivar client: reads it.
    :ivar stamp: that of the snapshot; None for a folder that lists snapshots.
    """

    client: Client = field(eq=False)
    folder: str
    stamp: int | None


@define(eq=False)
class Dentry:
    """A name in a folder.  A rename or a delete on this mount changes it for all versions that are open.

    :ivar part: the name within ``parent``; of the root, the mount's prefix.
    :ivar inodes: the versions that the kernel knows, the oldest first.
    :ivar is_removed: this mount took the name away, so nothing of the file is stored any more.
    :ivar removals: how many calls wait for the lock in order to take the name away.
    """

    parent: Inode | None
    part: str
    inodes: list[Inode] = Factory(list)
    is_removed: bool = False
    removals: int = 0
    lock: Lock = Factory(Lock)

    def detach(self) -> None:
        """Remove this entry from its parent folder."""
        if self.parent is not None and self.parent.children.get(self.part) is self:
            del self.parent.children[self.part]


@define(eq=False)
class Inode:
    """One version of a file, or a folder, that the kernel knows.

    :ivar number: the kernel's name for it.
    :ivar serial: its ``st_ino``.
    :ivar replaced_size: while it is dirty, the size of the version that is stored.
    :ivar holes: the bytes of the stored version that lie in holes.
    :ivar version: the file id, that of its marker for a folder; 0 while nothing is stored.
    :ivar info: the version as the cluster last told it; this mount may have stored another since.
    :ivar edited_at: when this mount last changed it, by the reactor's clock.  Older answers of the cluster are void.
    :ivar reported_change_ms: the cluster's time of its last change; None after a change by this mount.
    :ivar readers: how many handles have it open for reading.
    :ivar cached: the kernel has no pages of it from this offset on.
    :ivar is_dirty: it has changes that are not stored.
    :ivar is_draft: this mount has stored it as a draft, and has not closed that.
    :ivar is_outdated: its name leads to another version, or to nothing.
    :ivar view: the snapshot that it is part of; None in the present.
    """

    number: int
    serial: int
    type: int
    dentry: Dentry
    properties: Properties
    modified_ns: int
    changed_ns: int
    accessed_ns: int | None = None
    size: int = 0
    replaced_size: int = 0
    holes: int = 0
    version: int = 0
    info: FileInfo | None = None
    lookups: int = 0
    edited_at: float = 0.0
    reported_change_ms: int | None = 0
    readers: int = 0
    cached: int = 0
    is_dirty: bool = False
    is_draft: bool = False
    is_outdated: bool = False
    children: dict[str, Dentry] = Factory(dict)
    view: View | None = None

    @property
    def is_removed(self) -> bool:
        return self.dentry.is_removed

    @property
    def is_folder(self) -> bool:
        return self.type == modes.S_IFDIR

    @property
    def name(self) -> str:
        """The inode's name in the cluster.  A folder's name ends in ``/``."""
        name = ""
        inode = self
        while inode.dentry.parent is not None and inode.dentry.parent.view is self.view:
            name = inode.dentry.part + "/" * inode.is_folder + name
            inode = inode.dentry.parent
        return (self.view.folder if self.view else inode.dentry.part) + name

    @property
    def mode(self) -> int:
        if self.type == modes.S_IFLNK:
            return self.type | 0o777
        return self.type | modes.S_IMODE(self.properties.mode or (0o755 if self.is_folder else 0o644))

    def name_of(self, part: str) -> str:
        """The cluster's name for the file ``part`` in this folder.  Raises OSError."""
        name = self.name + part
        if len(part.encode()) > MAX_PART_LENGTH or len(name.encode()) >= MAX_NAME:
            raise refusal(errno.ENAMETOOLONG)
        return name

    def serial_for(self, part: str, version: int) -> int:
        """The ``st_ino`` of a name in this folder.  A file has another one in each snapshot, or ``cp`` and Samba would
        take the old file and the present one for the same.
        """
        if self.view is not None:
            return serial_of(f"{self.serial}/{part}", 0)
        return serial_of(self.name + part, version)

    def check_changeable(self) -> None:
        """Raises EROFS if this is part of a snapshot."""
        if self.view is not None:
            raise refusal(errno.EROFS)

    def child(self, part: str) -> Inode | None:
        """The inode to which a name in this folder leads, as far as this mount knows."""
        dentry = self.children.get(part)
        return None if dentry is None or dentry.inodes[-1].is_outdated else dentry.inodes[-1]

    def unstored(self) -> list[Inode]:
        """The new files in this folder, of which the cluster knows nothing yet."""
        latest = (dentry.inodes[-1] for dentry in self.children.values())
        return [inode for inode in latest if inode.is_dirty and not inode.version]

    def cache(self, end: int) -> None:
        """Note that the kernel has cached the pages of a read or a write up to the offset ``end``."""
        self.cached = max(self.cached, end + -end % PAGE)


class Inodes:
    """
    The inode table, by number and oldest first.  An inode stays until the kernel forgets it.

    :ivar stale: the inodes whose pages the kernel must drop, each from an offset on.
    """

    def __init__(self, reactor: Any, prefix: str) -> None:
        self.reactor = reactor
        self._numbers = count(2)
        self._spare_serials = count(SPARE + secrets.randbelow(HASHED))
        self._serials = Counter[int]()
        self._passed_on: dict[tuple[int, str], tuple[int, float]] = {}
        self._user = os.getuid(), os.getgid()
        self._began_ns = now = time.time_ns()
        self.root = Inode(1, 1, modes.S_IFDIR, Dentry(None, prefix), Properties(), now, now, lookups=1)
        self.known = {1: self.root}
        self.stale: dict[Inode, int] = {}

    def add(
        self, parent: Inode, part: str, kind: int, properties: Properties, changed_ns: int, serial: int = 0
    ) -> Inode:
        """Create an inode, in place of the one that has this name.  Without a ``serial`` it gets a spare ``st_ino``."""
        dentry = parent.children.get(part)
        if dentry is not None:
            dentry.inodes[-1].is_outdated = True
        if dentry is None or not kind == dentry.inodes[-1].type == modes.S_IFREG:
            dentry = parent.children[part] = Dentry(parent, part)
        number = next(self._numbers)
        serial = serial or next(self._spare_serials)
        inode = Inode(number, serial, kind, dentry, properties, properties.modified_ns or changed_ns, changed_ns)
        inode.view = parent.view
        dentry.inodes.append(inode)
        self.known[number] = inode
        self._serials[serial] += 1
        return inode

    def learn(self, parent: Inode, part: str, info: FileInfo | None, asked_at: float, opening: bool = False) -> Inode:
        """Find or create the inode for an answer of the cluster: a file, a marker, or with None a folder that has no
        marker.

        :param opening: the kernel repeats an ``open`` that found a newer version.
        """
        inode = parent.child(part)
        if inode is not None and inode.view is not parent.view:  # a stored name takes the place of .snapshot
            inode = None
        if inode is not None and self.is_ahead(inode, asked_at):
            return inode

        properties = (info.properties if info else None) or Properties()
        kind = type_of(properties) if info and not info.name.endswith("/") else modes.S_IFDIR
        if inode is None or inode.type != kind or (info and not inode.is_folder and inode.version != info.file_id):
            serial = self._inherit(parent, part, asked_at, opening) if kind == modes.S_IFREG else 0
            if not serial:
                serial = parent.serial_for(part, info.file_id if info else 0)
                if serial in self._serials:  # a file that was renamed elsewhere has left it to its former name
                    serial = 0

            changed_ns = info.created_ms * 10**6 if info else self._began_ns
            inode = self.add(parent, part, kind, properties, changed_ns, serial)
            inode.changed_ns = info.last_change_ms * 10**6 if info else changed_ns  # a rename moves only the ctime
        self.update(inode, info)
        return inode

    def _inherit(self, parent: Inode, part: str, asked_at: float, opening: bool) -> int:
        """The ``st_ino`` that a new version takes over from the file's former version, or 0.  ``cp`` compares the
        serials before and after its ``open``.

        A version that is being read keeps its serial to itself where it can: ``tail -F`` takes a new one as its sign to
        open the file again.  The kernel forgets a replaced inode and then looks the name up once more, so the serial is
        remembered for a moment.
        """
        key = (parent.number, part)
        dentry = parent.children.get(part)
        serial, noted_at = self._passed_on.pop(key, (0, 0.0))
        if dentry is not None:
            former = dentry.inodes[-1]
            serial = former.serial if former.type == modes.S_IFREG and (opening or not former.readers) else 0
        elif asked_at - noted_at > CACHE_SECONDS or serial in self._serials:
            serial = 0
        if serial:
            self._passed_on[key] = serial, self.reactor.seconds()
            if len(self._passed_on) > MAX_PASSED_ON:
                del self._passed_on[next(iter(self._passed_on))]
        return serial

    def update(self, inode: Inode, info: FileInfo | None) -> None:
        """
        Update an inode from the cluster's FileInfo.

        After a change of its own the mount keeps its ctime.  The cluster's is a little later, and ``tar`` or ``git``
        would take it for a second change.
        """
        properties = (info.properties if info else None) or Properties()
        if info is not None:
            if inode.reported_change_ms not in (None, info.last_change_ms) or properties != inode.properties:
                inode.changed_ns = max(inode.changed_ns, info.last_change_ms * 10**6)
            inode.reported_change_ms = info.last_change_ms
        if properties.modified_ns not in (0, inode.properties.modified_ns):
            inode.modified_ns = properties.modified_ns
        inode.info = info
        inode.properties = properties
        inode.version, inode.size, inode.holes = (info.file_id, info.size, info.holes) if info else (0, 0, 0)

    def is_ahead(self, inode: Inode, asked_at: float) -> bool:
        """Whether this mount may have changed the inode since the cluster was asked at ``asked_at``, so that the answer
        is outdated.
        """
        return inode.is_dirty or inode.dentry.lock.locked or inode.edited_at >= asked_at

    def edited(self, inode: Inode, modified: bool = False) -> None:
        """Update an inode's ctime after a change through this mount, and with ``modified`` its mtime too."""
        inode.edited_at = self.reactor.seconds()
        inode.changed_ns = time.time_ns()
        inode.reported_change_ms = None
        if modified:
            inode.accessed_ns = inode.modified_ns if inode.accessed_ns is None else inode.accessed_ns
            inode.modified_ns = inode.changed_ns

    def invalidate(self, inode: Inode, offset: int) -> None:
        """Mark the kernel's cache of an inode as stale: its size, and its bytes from ``offset`` on."""
        offset -= offset % PAGE
        self.stale[inode] = min(offset, self.stale.get(inode, offset))
        inode.cached = min(inode.cached, offset)

    def forget(self, number: int, lookups: int) -> None:
        inode = self.known[number]
        inode.lookups -= lookups
        if inode.lookups > 0 or inode is self.root:
            return
        del self.known[number]
        inode.dentry.inodes.remove(inode)
        if not inode.dentry.inodes:
            inode.dentry.detach()
        self._serials[inode.serial] -= 1
        if not self._serials[inode.serial]:
            del self._serials[inode.serial]

    def locked(self, dentry: Dentry | None) -> AbstractAsyncContextManager[None]:
        """The lock that every change of a file holds, whichever version it changes."""
        return Holding(self.reactor, dentry.lock.acquire(), dentry.lock.release) if dentry else nullcontext()

    @asynccontextmanager
    async def locked_for_removal(self, dentry: Dentry | None) -> AsyncIterator[None]:
        """Like :meth:`locked`, for a call that takes the file's name away.  A store under way stops sending."""
        if dentry is None:
            yield
            return
        dentry.removals += 1
        try:
            async with self.locked(dentry):
                yield
        finally:
            dentry.removals -= 1

    def owner(self, inode: Inode) -> tuple[int, int]:
        return (pair(inode.properties.get(OWNER)) if inode.properties.own else None) or self._user

    def with_owner(self, properties: Properties, uid: int, gid: int) -> Properties:
        return properties.changed({OWNER: None if (uid, gid) == self._user else f"{uid}:{gid}"})
