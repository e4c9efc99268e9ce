"""Refuses a write that a quota would refuse when the file is stored.  Many programs ignore the errors of ``close``, and
Windows does not pass them on.

The cluster still decides.  The mount only foresees its answer, from the usage of a second ago and from what its own
open files will add.  It lets a write pass where it does not know: while the cluster is away, and for a user who may not
list the top folder.
"""

import errno
from collections.abc import Collection
from contextlib import suppress

from attrs import Factory, define
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.mount.inodes import CACHE_SECONDS, Inode, Inodes, refusal
from dfs.protocol.messages import Versioning
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import pause

ANSWER_TIMEOUT = 5.0  # seconds after a question to the cluster from which writes no longer wait for its answer
MAX_FOLDERS = 1024


@define(eq=False)
class Allowance:
    """The answer to one question about the quota of a top folder.

    :ivar quota: None if there is none, or if it is not known.
    :ivar used: the bytes that count against it, with those that open files will add.
    :ivar keeps_versions: a file that is replaced goes on counting, unless it is a draft.
    :ivar answered_at: None while the cluster is being asked.
    :ivar waiting: the pauses of those who wait for that.
    """

    asked_at: float
    quota: int | None = None
    used: int = 0
    keeps_versions: bool = False
    answered_at: float | None = None
    waiting: list[Deferred[None]] = Factory(list)

    def growth(self, inode: Inode, size: int) -> int:
        """The bytes that storing a file with this size would add to the usage."""
        if self.keeps_versions and not inode.is_draft:
            return size
        return size - (inode.replaced_size if inode.is_dirty else inode.size)

    def reserved(self, inode: Inode) -> int:
        """The bytes that are set aside for a file's changes.  One that has shrunk frees nothing until it is stored."""
        return max(0, self.growth(inode, inode.size)) if inode.is_dirty and not inode.is_removed else 0

    def reserve(self, inode: Inode, size: int) -> bool:
        """Set aside what a file needs to have this size, if that fits."""
        more = self.growth(inode, size) - self.reserved(inode)
        if self.quota is not None and self.used + more > self.quota:
            return False
        self.used += max(0, more)
        return True


class Quotas:
    """The quotas of the top folders that a mount writes to.

    :param opened: the files that are open, at any time.
    """

    def __init__(self, client: Client, inodes: Inodes, opened: Collection[Inode]) -> None:
        self._client = client
        self._reactor = inodes.reactor
        self._opened = opened
        self._allowances: dict[str, Allowance] = {}

    async def admit(self, inode: Inode, size: int) -> None:
        """Raises EDQUOT unless a file may be changed, and then have this size.  It may always become empty."""
        folder = top_folder(inode.name)
        if not size or not folder or inode.is_removed:
            return
        if (await self._allowance(folder, CACHE_SECONDS)).reserve(inode, size):
            return
        if not (await self._allowance(folder, 0)).reserve(inode, size):  # files may have been deleted just now
            raise refusal(errno.EDQUOT)

    async def limited(self, inode: Inode, total: int, free: int) -> tuple[int, int]:
        """The total and the free bytes for the top folder of an inode, given those of the cluster."""
        if not (folder := top_folder(inode.name)):
            return total, free
        allowance = await self._allowance(folder, 0)
        if allowance.quota is None:
            return total, free
        return min(allowance.quota, allowance.used + free), min(max(0, allowance.quota - allowance.used), free)

    async def _allowance(self, folder: str, max_age: float) -> Allowance:
        """What is known of a folder's quota, after asking the cluster if its last answer has this age."""
        now = self._reactor.seconds()
        allowance = self._allowances.get(folder)
        if allowance is None or (allowance.answered_at is not None and now - allowance.answered_at >= max_age):
            if len(self._allowances) >= MAX_FOLDERS:
                self._allowances.clear()
            allowance = self._allowances[folder] = Allowance(now)
            Deferred.fromCoroutine(self._ask(folder, allowance))  # type: ignore[unused-awaitable]  # it outlasts us

        if allowance.answered_at is None and (left := allowance.asked_at + ANSWER_TIMEOUT - now) > 0:
            allowance.waiting.append(waiting := pause(self._reactor, left))
            with suppress(CancelledError):
                await waiting
        return allowance

    async def _ask(self, folder: str, allowance: Allowance) -> None:
        def end_waits() -> None:
            allowance.answered_at = self._reactor.seconds()
            while allowance.waiting:
                allowance.waiting.pop(0).cancel()

        with Afterwards(end_waits), suppress(DFSError):  # without an answer, the store finds out
            await self._fill(folder, allowance)

    async def _fill(self, folder: str, allowance: Allowance) -> None:
        """Fill in an allowance.  The usage is read last, so that a file which is stored meanwhile counts once."""
        allowance.keeps_versions = (await self._client.folders.info(folder)).settings.versioning is Versioning.ENABLED
        async for usage in self._client.folders.usage(folder):
            if usage.quota is not None:
                unstored = sum(allowance.reserved(each) for each in self._opened if each.name.startswith(folder))
                allowance.used = usage.bytes + (usage.past.version_bytes if usage.past else 0) + unstored
                allowance.quota = usage.quota
