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
import secrets
import stat as modes
import time
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from itertools import count
from typing import Any

from attrs import Factory, define, evolve, field, frozen
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.unix_properties import OWNER, pair
from dfs.mount.names import MAX_NEW_PART, FolderState, Name, spellings
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import MAX_NAME, Properties, time_of
from dfs.runtime.concurrency import pause
from dfs.runtime.locks import Lock

CACHE_SECONDS = 1  # seconds for which names and attributes are taken as known
KERNEL_DELAY = 1.0  # seconds by which the kernel may keep a name for longer: it counts from when the caller wakes
PAGE = os.sysconf("SC_PAGE_SIZE")

# Ranges of st_ino above those of file ids.  All stay below 2**53, which JavaScript can still tell apart.
HASHED = 1 << 51
SPARE = 1 << 52
MAX_PASSED_ON = 1024
PASSED_ON_SECONDS = 10.0  # in which the kernel repeats a look-up, also on a busy machine
MAX_RETAINED = 50_000


def refusal(number: int) -> OSError:
    """The OSError by which the calling program gets this errno."""
    return OSError(number, os.strerror(number))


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
    :ivar stored_part: what the cluster has instead, if ``part`` is a substitute (dfs.mount.names).
    :ivar has_alias: the kernel may know the file under two Unicode forms of its name.
    :ivar creator: the process that has given it this name, if that is not ASCII; otherwise 0.
    :ivar is_exact: the last look-up by another Unicode form was the creator's, and has passed it over.
    :ivar cached_until: until when the kernel may use the name without a look-up, by the reactor's clock.
    :ivar lent_until: the same under a loan (dfs.mount.loans); 0 without one.
    :ivar inodes: the versions that the kernel knows, the oldest first.
    :ivar is_removed: this mount took the name away, so nothing of the file is stored any more.
    :ivar removals: how many calls wait for the lock in order to take the name away.
    :ivar was_locked: a program has asked for a file lock on it.
    """

    parent: Inode | None
    part: str
    inodes: list[Inode] = Factory(list)
    is_removed: bool = False
    removals: int = 0
    was_locked: bool = False
    lock: Lock = Factory(Lock)
    stored_part: str | None = None
    has_alias: bool = False
    creator: int = 0
    is_exact: bool = False
    cached_until: float = 0.0
    lent_until: float = 0.0

    @property
    def in_cluster(self) -> str:
        return self.part if self.stored_part is None else self.stored_part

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
    :ivar is_dirty: it has changes that are not stored.  A folder has such only with write-back.
    :ivar is_draft: this mount has stored it as a draft, and has not closed that.
    :ivar is_outdated: its name leads to another version, or to nothing.
    :ivar view: the snapshot that it is part of; None in the present.
    :ivar names_changed_ms: of a folder, ``FolderState.changed_ms`` as the cluster told it at ``checked_at``.
    :ivar own_change_ns: of a folder, when this mount changed its names, if the cluster has not told of that yet.
    :ivar listed: of a folder, what the kernel's pages may hold of its listing (dfs.mount.listing).
    :ivar leaving: of a folder, the parts whose deletes wait to be stored.  Look-ups and listings hide what the cluster
        has under these.  A dirty inode with such a name is a new one, and is shown.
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
    names_changed_ms: int = 0
    checked_at: float = 0.0
    own_change_ns: int = 0
    leaving: set[str] = Factory(set)
    listed: Any = None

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
            name = inode.dentry.in_cluster + "/" * inode.is_folder + name
            inode = inode.dentry.parent
        return (self.view.folder if self.view else inode.dentry.part) + name

    @property
    def mode(self) -> int:
        if self.type == modes.S_IFLNK:
            return self.type | 0o777
        return self.type | modes.S_IMODE(self.properties.mode or (0o755 if self.is_folder else 0o644))

    def name_of(self, part: str) -> str:
        """The cluster's name for the file ``part`` in this folder.  Raises OSError if a new one is too long."""
        if (known := self.child(part)) is not None:
            return self.name + known.dentry.in_cluster
        name = self.name + part
        if len(part.encode()) > MAX_NEW_PART or len(name.encode()) >= MAX_NAME:
            raise refusal(errno.ENAMETOOLONG)
        return name

    def spelled(self, part: str) -> str:
        """The Unicode form of a name that a look-up has found in this folder, or else the name as it is."""
        known = (each for each in spellings(part) if self.child(each))
        return next((each for each in known if each == part or not self.children[each].is_exact), part)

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
    :ivar recalled: the names that the kernel must look up again.  Each stays until the kernel has been told.
    """

    def __init__(self, reactor: Any, prefix: str) -> None:
        self.reactor = reactor
        self._numbers = count(2)
        self._spare_serials = count(SPARE + secrets.randbelow(HASHED))
        self._serials = Counter[int]()
        self._passed_on: dict[tuple[int, str], tuple[int, float]] = {}
        self._retained = OrderedDict[Dentry, Inode]()
        self._user = os.getuid(), os.getgid()
        now = time.time_ns()
        self.root = Inode(1, 1, modes.S_IFDIR, Dentry(None, prefix), Properties(), now, now, lookups=1)
        self.known = {1: self.root}
        self.stale: dict[Inode, int] = {}
        self.recalled: set[Dentry] = set()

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
        inode = Inode(number, serial, kind, dentry, properties, time_of(properties) or changed_ns, changed_ns)
        inode.view = parent.view
        dentry.inodes.append(inode)
        self.known[number] = inode
        self._serials[serial] += 1
        return inode

    def learn(self, parent: Inode, name: Name, asked_at: float, opening: bool = False) -> Inode:
        """Find or create the inode for an answer of the cluster.

        :param opening: the kernel repeats an ``open`` that found a newer version.
        """
        part = name.part
        kind = name.type
        info = name.state.marker if name.state else name.info
        inode = parent.child(part)
        if inode is not None and inode.view is not parent.view:  # a stored name takes the place of .snapshot
            inode = None
        if inode is not None and self.is_ahead(inode, asked_at):
            return inode

        properties = (info.properties if info else None) or Properties()
        if inode is None or inode.type != kind or (info and not inode.is_folder and inode.version != info.file_id):
            serial = self._inherit(parent, part, asked_at, opening) if kind == modes.S_IFREG else 0
            if not serial:
                serial = parent.serial_for(part, info.file_id if info else 0)
                if serial in self._serials:  # a file that was renamed elsewhere has left it to its former name
                    serial = 0

            changed_ns = info.created_ms * 10**6 if info else 0
            inode = self.add(parent, part, kind, properties, changed_ns, serial)
            inode.changed_ns = info.last_change_ms * 10**6 if info else changed_ns  # a rename moves only the ctime
        inode.dentry.stored_part = name.stored_part
        if name.state is None:
            self.update(inode, info)
        else:
            self.update_folder(inode, name.state, asked_at)
        return inode

    def _inherit(self, parent: Inode, part: str, asked_at: float, opening: bool) -> int:
        """The ``st_ino`` that a new version takes over from the file's former version, or 0.  ``cp`` compares the
        serials before and after its ``open``.

        A version that is being read keeps its serial to itself where it can: ``tail -F`` takes a new one as its sign to
        open the file again.  The kernel forgets a replaced inode and then looks the name up once more, so the serial is
        remembered for a moment.  A file that programs lock always keeps it, or SQLite would take it for moved.
        """
        key = (parent.number, part)
        dentry = parent.children.get(part)
        serial, noted_at = self._passed_on.pop(key, (0, 0.0))
        if asked_at - noted_at > PASSED_ON_SECONDS or serial in self._serials:
            serial = 0
        if dentry is not None and not serial:  # otherwise a newer version than the dentry's has just been forgotten
            former = dentry.inodes[-1]
            passes_on = opening or dentry.was_locked or not former.readers
            serial = former.serial if former.type == modes.S_IFREG and passes_on else 0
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
        if (modified_ns := time_of(properties)) not in (0, time_of(inode.properties)):
            inode.modified_ns = modified_ns
        inode.info = info
        inode.properties = properties
        inode.version, inode.size, inode.holes = (info.file_id, info.size, info.holes) if info else (0, 0, 0)

    def update_folder(self, folder: Inode, state: FolderState, asked_at: float) -> None:
        """Update a folder from the cluster's answer.

        After a change of its own the mount keeps its time, which is a little later than the cluster's.  Otherwise
        ``tar`` would see a second change.
        """
        self.update(folder, state.marker)
        folder.checked_at = asked_at
        if state.changed_ms == folder.names_changed_ms:
            return

        changed_ns = state.changed_ms * 10**6
        if not changed_ns and state.marker is not None:  # its time was set
            folder.modified_ns = time_of(folder.properties) or state.marker.created_ms * 10**6
        elif changed_ns > folder.own_change_ns:
            folder.modified_ns = changed_ns
            folder.changed_ns = max(folder.changed_ns, changed_ns)
        folder.names_changed_ms = state.changed_ms
        folder.own_change_ns = 0

    def names_changed(self, folder: Inode) -> None:
        """Update a folder's times after this mount has changed its names."""
        self.edited(folder, modified=True)
        folder.own_change_ns = folder.modified_ns

    def valid_for(self, inode: Inode, seconds: float = CACHE_SECONDS) -> float:
        """The seconds for which the kernel may keep an inode's attributes: those of its loan, or else ``seconds``."""
        if not inode.dentry.lent_until or inode.is_dirty or inode.is_outdated or not inode.version:
            return seconds
        return max(seconds, float(inode.dentry.lent_until - self.reactor.seconds()))

    def lend_name(self, inode: Inode, seconds: float) -> float:
        """The seconds for which the kernel may keep an inode's name, at most ``seconds``.

        The kernel takes two Unicode forms for two names, and would keep one after the other was removed.  So it has to
        look up a file with an alias each time.
        """
        if inode.dentry.has_alias:
            return 0.0
        inode.dentry.cached_until = self.reactor.seconds() + CACHE_SECONDS + KERNEL_DELAY
        return seconds

    async def outlast_aliases(self, *dentries: Dentry | None) -> None:
        """Wait until the kernel keeps no second form of these names.  It may, from before their alias was found."""
        until = max((each.cached_until for each in dentries if each and each.has_alias), default=0.0)
        if (seconds := until - self.reactor.seconds()) > 0:
            await pause(self.reactor, seconds)

    def make_current(self, inode: Inode) -> bool:
        """Let a file's name lead to this inode, which has the present version.  Returns whether it has led to another.
        One with changes keeps the name.
        """
        inodes = inode.dentry.inodes
        former = inodes[-1]
        if former is not inode and former.is_dirty:
            return False
        former.is_outdated = True
        inode.is_outdated = False
        inodes.remove(inode)
        inodes.append(inode)
        return former is not inode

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

    def recall(self, dentry: Dentry) -> None:
        """Mark a file's name as one that the kernel must look up again.

        The notice makes the kernel forget the file, so its inode is retained until the first look-up after that.
        Otherwise the file would get another ``st_ino``, and ``cp`` would skip it as replaced.
        """
        self.recalled.add(dentry)
        if dentry not in self._retained:
            self._retain(dentry.inodes[-1])

    def _retain(self, inode: Inode) -> None:
        self._retained[inode.dentry] = inode
        inode.lookups += 1
        if len(self._retained) > MAX_RETAINED:
            self.stop_retaining(next(iter(self._retained)))

    def stop_retaining(self, dentry: Dentry) -> None:
        """Leave it to the kernel again when a recalled file is forgotten."""
        if (inode := self._retained.pop(dentry, None)) is not None:
            self.forget(inode.number, 1)

    def count_look_up(self, inode: Inode) -> None:
        """Note that the kernel gets an inode once more."""
        inode.lookups += 1
        if inode.dentry in self._retained:
            self.stop_retaining(inode.dentry)
            if inode.dentry in self.recalled:  # the notice will undo this look-up too
                self._retain(inode)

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
