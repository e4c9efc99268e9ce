"""Makes locks and O_EXCL hold across all mounts (doc/adr/mount.md).

dfs.mount.locks decides among the programs of this mount.  In front of it, each owner of locks has a claim of the same
mode on the whole file (dfs.client.claims).  The order of the steps is the promise:

| call | steps |
|---|---|
| lock | wait for this mount's programs, get the claim, make the open file the present version, drop its cached pages |
| unlock, ``close`` | store the file, end the lock, give the claim back |
| create with O_EXCL | get the claim, see that the name is free; give the claim back when the file is stored |
| with write-back | an exclusive lock or a creation's claim ends only after all changes up to then are stored |
| rename | claim the new names of all that is locked; the old ones stay claimed, because others may wait there |

What is changed under a claim carries its holder's id as a fence.  That is each change of the claimed file, and each
change by the session of a program that has an exclusive lock: `flock` guards other files than the one that it locks,
and SQLite commits by deleting its journal.
"""

import errno
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, nullcontext, suppress
from contextvars import Token
from functools import partial
from typing import Protocol

from attrs import Factory, define
from twisted.internet.defer import Deferred

from dfs.client.claims import Claims, Grant, Holder, Refused
from dfs.client.errors import Forbidden, Unavailable
from dfs.mount.callers import UNKNOWN, session_of
from dfs.mount.fences import FENCE
from dfs.mount.files import Files
from dfs.mount.folder_claims import FolderClaims
from dfs.mount.inodes import Dentry, Inode, Inodes, refusal
from dfs.mount.locks import Lock, Locks
from dfs.mount.open_file import OpenFile
from dfs.protocol.messages import ClaimMode, ClaimOutcome
from dfs.protocol.values import StoreReason

CREATOR = -1  # stands for the owner of the claim for a creation
MAX_NAMED = 10  # lost locks in a warning


class Kernel(Protocol):
    """What the locks need of the channel.  None of it may be called by a request that has a turn."""

    def using(self, inode: Inode) -> AbstractAsyncContextManager[object]:
        """A context in which no folder above the inode is renamed."""

    async def drop_stale(self) -> None:
        """Have the kernel write and drop the pages that are marked as stale."""

    async def drop_name(self, dentry: Dentry) -> None:
        """Have the kernel look a name up again."""


class NoKernel:
    """Serves until a channel is connected."""

    def using(self, inode: Inode) -> AbstractAsyncContextManager[object]:
        return nullcontext()

    async def drop_stale(self) -> None:
        """Do nothing, since no pages are cached."""

    async def drop_name(self, dentry: Dentry) -> None:
        """Do nothing, since no names are cached."""


class Wait:
    """A program's wait for a lock.  A signal ends it, but cancels no store that runs on its behalf."""

    def __init__(self) -> None:
        self._current: Deferred[object] | None = None
        self._is_interrupted = False

    def interrupt(self) -> None:
        self._is_interrupted = True
        if self._current is not None:
            self._current.cancel()

    async def on[T](self, work: Deferred[T]) -> T:
        """Wait for something that can be cancelled.  Raises CancelledError after a signal."""
        self._current = work  # type: ignore[assignment]
        if self._is_interrupted:
            work.cancel()
        try:
            return await work
        finally:
            self._current = None


@define
class Owner:
    """The claims that cover one owner's locks on a file.  ``session`` is that of the program, if it is exclusive."""

    grants: list[Grant] = Factory(list)
    session: int | None = None

    def grant(self, name: str, mode: ClaimMode) -> Grant | None:
        return next((each for each in self.grants if (each.claim.name, each.claim.mode) == (name, mode)), None)


def _mode_of(lock: Lock) -> ClaimMode:
    return ClaimMode.EXCLUSIVE if lock.is_exclusive else ClaimMode.SHARED


class ClusterLocks:
    """The locks of a mount.  Calls raise OSError and DFSError.

    :param claims: None for a mount of the past, which nobody can change.
    :param warn: takes a message for the user.
    """

    def __init__(
        self,
        claims: Claims | None,
        inodes: Inodes,
        files: Files,
        warn: Callable[[str], None] = lambda message: None,
        is_read_only: bool = False,
    ) -> None:
        self.kernel: Kernel = NoKernel()
        self._claims = claims
        self._folders = None if claims is None else FolderClaims(claims, inodes.reactor)
        self._inodes = inodes
        self._files = files
        self._warn = warn
        self._is_read_only = is_read_only
        self._local = Locks()
        self._owners: dict[Dentry, dict[int, Owner]] = {}
        self._sessions: dict[int, Holder] | None = {}  # of exclusive locks; None if that must be found anew
        if claims is not None:
            files.on_created = lambda inode: self._settle(inode.dentry)
            claims.on_lost = self._lost
            claims.on_unknown = lambda: warn("locks hold only on this mount, until all servers are upgraded to 0.9.0")
            claims.is_fence = lambda holder: any(each.fence == holder for each in files.opened.values())

    def _claims_for(self, inode: Inode) -> Claims | None:
        """The claims, unless no other mount can change this file."""
        return None if inode.view is not None or inode.is_removed else self._claims

    # ---- locking

    async def lock(self, file: OpenFile, lock: Lock, wait: Wait | None, thread: int) -> None:
        """Take a lock.  Raises EAGAIN without ``wait``; EDEADLK, ENOLCK, EBADF, or EIO after a lost lock."""
        inode = file.inode
        dentry = inode.dentry
        dentry.was_locked = True
        if not lock.is_exclusive:
            await self._before_unlock(dentry, lock)

        while True:
            self._check_not_lost(dentry)
            if any(self._local.conflicts(dentry, lock)):
                await self._wait_here(file, lock, wait)
                continue
            name = inode.name
            try:
                grant = await self._claim(inode, lock, wait)
            except Refused as refused:
                if not await self._gave_way(file, lock):
                    _raise_unless_waiting(refused, wait)
                continue
            try:
                if grant is not None:
                    await self._refresh(file, grant)
                is_valid = grant is None or (inode.name == name and not grant.holder.is_lost)
                if is_valid and not any(self._local.conflicts(dentry, lock)):
                    self._add(dentry, lock, grant, thread)
                    return
            finally:
                self._release(grant)

    async def _wait_here(self, file: OpenFile, lock: Lock, wait: Wait | None) -> None:
        if await self._gave_way(file, lock):
            return
        if wait is None:
            raise refusal(errno.EAGAIN)
        await wait.on(self._local.until_free(file.inode.dentry, lock))

    async def _gave_way(self, file: OpenFile, lock: Lock) -> bool:
        """End the ``flock`` that this one is to replace, or two who convert theirs would wait for each other."""
        if not (lock.is_flock and any(each.owner == lock.owner for each in self._local.held(file.inode.dentry))):
            return False
        await self.unlock(file.inode.dentry, lock)
        return True

    async def _claim(self, inode: Inode, lock: Lock, wait: Wait | None) -> Grant | None:
        """A claim that covers a lock, or None if it needs none.  The caller releases it.  Raises Refused."""
        if (claims := self._claims_for(inode)) is None:
            return None
        if lock.is_exclusive and self._is_read_only:
            raise refusal(errno.EBADF)  # as on NFS: who cannot write must not keep the readers out
        owner = self._owners.get(inode.dentry, {}).get(lock.owner)
        if owner is not None and (grant := owner.grant(inode.name, _mode_of(lock))):
            grant.users += 1
            return grant

        taking = Deferred.fromCoroutine(claims.take(inode.name, _mode_of(lock), owner is not None))
        try:
            return await (wait.on(taking) if wait else taking)
        except Forbidden:
            raise refusal(errno.EBADF) from None
        except Unavailable:
            if wait is None:
                raise
            raise Refused(ClaimOutcome.TAKEN) from None  # the wait goes on, as for a store

    async def _refresh(self, file: OpenFile, grant: Grant) -> None:
        """Make an open file show what the last holder of a lock has stored."""
        inode = file.inode
        if file.early is not None and not file.fence:  # that upload has begun without a fence
            async with self.kernel.using(inode):
                await self._files.store(file, StoreReason.UNASKED)
        if inode.version != grant.version or inode.is_outdated:
            async with self.kernel.using(inode):
                is_there = await self._files.refresh(file)
            grant.version = inode.version if is_there else 0
            inode.is_outdated |= not is_there
            if not is_there or self._inodes.make_current(inode):
                await self.kernel.drop_name(inode.dentry)
        await self.kernel.drop_stale()

    def _add(self, dentry: Dentry, lock: Lock, grant: Grant | None, thread: int) -> None:
        self._local.take(dentry, lock)
        if grant is not None:
            owner = self._owners.setdefault(dentry, {}).setdefault(lock.owner, Owner())
            if grant not in owner.grants:
                grant.users += 1
                owner.grants.append(grant)
            if lock.is_exclusive and owner.session is None:
                owner.session = session_of(thread)
                self._sessions = None
        self._settle(dentry)

    async def conflict(self, inode: Inode, lock: Lock) -> Lock | None:
        """A lock in the way of this one, for F_GETLK.  An exclusive one of another mount covers the whole file.

        Shared locks of other mounts are left out, since their ranges are unknown here.  SQLite would take a reader for
        a writer, and not roll back the journal of a dead one.
        """
        for held in self._local.conflicts(inode.dentry, lock):
            return held
        claims = self._claims_for(inode)
        is_claimed = any(not grant.holder.is_lost for grant in self._grants(inode.dentry))
        if claims is None or is_claimed or not await claims.is_taken(inode.name):
            return None
        return Lock(0, 0, False, 0, (1 << 63) - 1, True)

    # ---- unlocking

    async def unlock(self, dentry: Dentry, lock: Lock) -> None:
        """Release what the lock's owner holds in its range.  That is done also if the file cannot be stored."""
        try:
            await self._before_unlock(dentry, lock)
        finally:
            self._local.unlock(dentry, lock)
            self._settle(dentry)

    async def _before_unlock(self, dentry: Dentry, lock: Lock) -> None:
        """Store a file, with the pages that a map has changed, if its owner's exclusive lock in this range ends."""
        own = (each for each in self._local.held(dentry) if each.owner == lock.owner and each.meets(lock))
        if not any(each.is_exclusive for each in own):
            return
        for file in self._open_files(dentry):
            if file.inode.cached and any(each.writes and not each.is_direct for each in file.handles):
                self._inodes.invalidate(file.inode, 0)
        await self.kernel.drop_stale()
        async with self.kernel.using(dentry.inodes[-1]):
            await self._store(dentry)

    async def close(self, file: OpenFile, ends: Callable[[Lock], bool], closing: Callable[[], Awaitable[None]]) -> None:
        """Run a ``close`` or the release of a handle, and then end the locks for which ``ends`` is true."""
        inode = file.inode
        dentry = inode.dentry
        try:
            try:
                await self._adopt_empty(file)
            finally:
                await closing()
            if any(each.is_exclusive and ends(each) for each in self._local.held(dentry)):
                await self._store(dentry)
        finally:
            if dentry.was_locked and inode.version and not inode.is_outdated:
                self._note_stored(inode)
            self._local.release(dentry, ends)
            self._settle(dentry)

    async def _adopt_empty(self, file: OpenFile) -> None:
        """Let a lock file that ``open`` has created or emptied be the empty one that another mount has stored."""
        if file.is_blank and file.inode.dentry.was_locked and self._claims_for(file.inode):
            with suppress(Unavailable):  # the store waits for longer
                await self._files.refresh(file, only_if_empty=True)

    def _open_files(self, dentry: Dentry) -> list[OpenFile]:
        return [self._files.opened[each] for each in dentry.inodes if each in self._files.opened]

    async def _store(self, dentry: Dentry) -> None:
        """Store what the next holder of a lock must see: the file, and all changes that wait."""
        await self._files.write_back.store_all(is_patient=True)
        for file in self._open_files(dentry):
            inode = file.inode
            if inode.is_dirty:
                await self._adopt_empty(file)
                await self._files.store(file, StoreReason.SYNCED, may_retry=False)
            if not inode.is_outdated:
                self._note_stored(inode)

    def _note_stored(self, inode: Inode) -> None:
        """Spare the next lock under the same claims the question for the version."""
        for grant in self._grants(inode.dentry):
            grant.version = inode.version

    def _settle(self, dentry: Dentry) -> None:
        """Give back the claims on a file that nothing needs any more."""
        owners = self._owners.get(dentry)
        if owners is None:
            return
        needed = {(each.owner, _mode_of(each)) for each in self._local.held(dentry)}
        if not dentry.is_removed and any(each.is_dirty and not each.version for each in dentry.inodes):
            needed.add((CREATOR, ClaimMode.CREATION))
        for number, owner in list(owners.items()):
            for grant in [each for each in owner.grants if (number, each.claim.mode) not in needed]:
                owner.grants.remove(grant)
                if number == CREATOR and not _is_stored_as(dentry, grant.claim.name):  # it may have been a lock file
                    self._files.write_back.afterwards(partial(self._release, grant))
                else:
                    self._release(grant)
            if owner.session is not None and (number, ClaimMode.EXCLUSIVE) not in needed:
                owner.session = self._sessions = None
            if not owner.grants:
                del owners[number]
        if not owners:
            del self._owners[dentry]

    def _release(self, grant: Grant | None) -> None:
        if grant is not None and self._folders is not None:
            self._folders.release(grant)

    def _grants(self, dentry: Dentry, with_creation: bool = False) -> Iterator[Grant]:
        for number, owner in self._owners.get(dentry, {}).items():
            if with_creation or number != CREATOR:
                yield from owner.grants

    # ---- names

    async def create(self, folder: Inode, part: str, make: Callable[[], Awaitable[Inode]]) -> Inode:
        """Make a file for O_EXCL.  Raises EEXIST if another mount has made it, or ENOLCK."""
        if (claims := self._claims_for(folder)) is None or self._folders is None:
            return await make()
        write_back = self._files.write_back
        await write_back.wait_for_room()
        name = folder.name_of(part)
        deleted = write_back.deleted(folder, part)
        try:
            if write_back.takes_changes:
                grant = await self._folders.take(folder, name)
            else:
                grant = await claims.take(name, ClaimMode.CREATION)
        except Refused as refused:
            raise refusal(errno.ENOLCK if refused.outcome is ClaimOutcome.FULL else errno.EEXIST) from None
        try:
            if grant is not None and (found := grant.version):
                grant.version = 0  # a call that shares this claim has looked the name up since
                if deleted is None or found != deleted.version:
                    raise refusal(errno.EEXIST)
            inode = await make()
        except Exception:
            self._release(grant)
            raise
        if grant is not None:
            self._owners.setdefault(inode.dentry, {}).setdefault(CREATOR, Owner()).grants.append(grant)
        return inode

    @contextmanager
    def removing(self, folder: Inode, part: str) -> Iterator[None]:
        """A context for a call that takes a name away.  A file that was created under it needs its claim no more."""
        inode = folder.child(folder.spelled(part))
        try:
            yield
        finally:
            if inode is not None:
                self._settle(inode.dentry)

    @asynccontextmanager
    async def renaming(self, folder: Inode, part: str, target: Inode, new_part: str) -> AsyncIterator[None]:
        """A context for a rename.  Raises EBUSY if another mount has a lock on the new name of a locked file."""
        moved = folder.child(folder.spelled(part))
        taken: list[tuple[Dentry, int, Grant]] = []
        try:
            if moved is not None and self._claims is not None:
                if moved.is_folder:  # so that only open files have claims that must follow
                    await self._files.write_back.store_before()
                new_name = target.name_of(target.spelled(new_part)) + "/" * moved.is_folder
                for dentry, number, grant in self._below(moved):
                    name = new_name + grant.claim.name.removeprefix(moved.name)
                    if new := await self._claims.take(name, grant.claim.mode):
                        taken.append((dentry, number, new))
            with self.removing(folder, part), self.removing(target, new_part):
                yield
            while taken:
                dentry, number, grant = taken.pop()
                self._owners.setdefault(dentry, {}).setdefault(number, Owner()).grants.append(grant)
                self._settle(dentry)
        except Refused:
            raise refusal(errno.EBUSY) from None
        finally:
            for _, _, grant in taken:
                self._release(grant)

    def _below(self, moved: Inode) -> list[tuple[Dentry, int, Grant]]:
        """The claims that must follow a rename, with their files and owners.  A file that moves is stored first."""
        found = []
        for dentry in self._owners if moved.is_folder else self._owners.keys() & {moved.dentry}:
            name = dentry.inodes[-1].name
            if dentry.is_removed or not name.startswith(moved.name):
                continue
            for number, owner in self._owners[dentry].items():
                if moved.is_folder or number != CREATOR:
                    found += [(dentry, number, each) for each in owner.grants if each.claim.name == name]
        return found

    # ---- fences

    def fencing(self, inode: Inode, thread: int) -> Token[int]:
        """A context for a change of an inode, or of a folder's names.  Raises EIO if it is under a lost lock."""
        holders = [each.holder for each in self._grants(inode.dentry, with_creation=not inode.version)]
        if sessions := self._locking_sessions():
            holders += filter(None, (sessions.get(session_of(thread)), sessions.get(UNKNOWN)))
        if any(each.is_lost for each in holders):
            raise refusal(errno.EIO)
        return FENCE.set(holders[0].id if holders else FENCE.get())

    def _locking_sessions(self) -> dict[int, Holder]:
        """The holder of each session's exclusive locks.  That is a lost one, if any is."""
        if self._sessions is None:
            self._sessions = {}
            for owner in (each for owners in self._owners.values() for each in owners.values()):
                for grant in owner.grants:
                    if owner.session is not None and (grant.holder.is_lost or owner.session not in self._sessions):
                        self._sessions[owner.session] = grant.holder
        return self._sessions

    def _check_not_lost(self, dentry: Dentry) -> None:
        if any(each.holder.is_lost for each in self._grants(dentry)):
            raise refusal(errno.EIO)

    def _lost(self, holder: Holder) -> None:
        self._sessions = None
        if names := sorted({each.claim.name for each in holder.grants.values() if each.users}):
            shown = ", ".join(map(repr, names[:MAX_NAMED])) + ", ..." * (len(names) > MAX_NAMED)
            self._warn(f"the mount was cut off, and has lost its locks on {shown}: restart the programs that had them")


def _is_stored_as(dentry: Dentry, name: str) -> bool:
    """Whether a file keeps this name taken in the cluster."""
    return not dentry.is_removed and any(each.version and each.name == name for each in dentry.inodes)


def _raise_unless_waiting(refused: Refused, wait: Wait | None) -> None:
    if refused.outcome is ClaimOutcome.FULL:
        raise refusal(errno.ENOLCK)
    if wait is None:
        raise refusal(errno.EAGAIN)
    if refused.outcome is ClaimOutcome.DEADLOCK:
        raise refusal(errno.EDEADLK)
