"""Says what fits, for ``df``, and refuses a change that could not be stored.  Many programs ignore the errors of
``close``, and Windows does not pass them on.

There are three limits: the free space that the leader names, the quota of the top folder, and the local disk.

The cluster still decides.  The mount only foresees its answer, from the figures of a second ago and from what its own
open files will add.  It lets a write pass where it does not know: while the cluster is away, and past the quota of a
folder that the user may not list.
"""

import errno
import math
from collections import deque
from collections.abc import Mapping
from contextlib import suppress

from attrs import Factory, define
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.mount.inodes import CACHE_SECONDS, Inode, Inodes, refusal
from dfs.mount.local_copy import CopyFolder
from dfs.mount.open_file import OpenFile
from dfs.mount.write_back import WriteBack
from dfs.protocol.messages import FreeSpace, Versioning
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import pause

ANSWER_TIMEOUT = 5.0  # seconds after a question to the cluster from which writes no longer wait for its answer
RETURN_TIMEOUT = 15.0  # seconds that a write waits for space that is being freed; Samba's client gives up after 20
RETURN_POLL_INTERVAL = 0.5
MAX_FOLDERS = 1024
REPORT_SECONDS = 7.0
"""After so long the leader knows of sent bytes.  A heartbeat carries what was measured at the one before, so that takes
two of their usual intervals."""


@define(eq=False)
class Allowance:
    """The answer to one question about the free space and the quota of a top folder.

    :ivar space: as the leader has named it.  None if it has not.
    :ivar spent: of the bytes that the mount has admitted so far, those that ``space`` takes into account.
    :ivar in_doubt: further ones that were sent a moment ago.  It may or may not take them into account.
    :ivar quota: None if there is none, or if it is not known.
    :ivar used: the bytes that count against it, with those that open files will add.
    :ivar keeps_versions: a file that is replaced goes on counting, unless it is a draft.
    :ivar answered_at: None while the cluster is being asked.
    :ivar waiting: the pauses of those who wait for that.
    """

    asked_at: float
    space: FreeSpace | None = None
    spent: int = 0
    in_doubt: int = 0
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


class Space:
    """The limits of the top folders that a mount writes to.

    :param opened: the files that are open, at any time.
    :param replication: the mount's option.
    """

    def __init__(
        self,
        client: Client,
        inodes: Inodes,
        opened: Mapping[Inode, OpenFile],
        copies: CopyFolder,
        write_back: WriteBack,
        replication: int | None,
    ) -> None:
        self._client = client
        self._reactor = inodes.reactor
        self._opened = opened
        self._copies = copies
        self._write_back = write_back
        self._replication = replication
        self._allowances: dict[str, Allowance] = {}
        self._admitted = 0  # bytes of all writes so far
        self._sent = deque([(-math.inf, 0)])  # the times of the last questions, and how many of them were sent by then

    async def admit(self, inode: Inode, size: int, length: int = 0) -> None:
        """Raises EDQUOT or ENOSPC unless ``length`` bytes may be written to a file, which then has this size.  It may
        always become empty.
        """
        if length and length > self._copies.room(length):
            await self._write_back.store_all(is_patient=True)  # which removes their copies
            if length > self._copies.room(length):
                raise refusal(errno.ENOSPC)
        if not size or inode.is_removed:
            return
        await self.check_free(inode, length)
        self._admitted += length
        name = inode.name
        if not top_folder(name) or (await self._allowance(name, CACHE_SECONDS)).reserve(inode, size):
            return
        await self._store_deletes(is_patient=True)
        if not (await self._allowance(name, 0)).reserve(inode, size):  # files may have been deleted just now
            raise refusal(errno.EDQUOT)

    async def check_free(self, inode: Inode, length: int) -> None:
        """Raises ENOSPC unless the cluster has room for so many more bytes of a file."""
        if not length or inode.is_removed or self._fits(await self._allowance(inode.name, CACHE_SECONDS), length):
            return
        await self._store_deletes(is_patient=True)
        deadline = self._reactor.seconds() + RETURN_TIMEOUT
        while not self._fits(allowance := await self._allowance(inode.name, 0, length), length):
            is_returning = allowance.space is not None and allowance.space.is_returning
            # The bytes in doubt may be counted here, on the disks, and as promised space.
            may_fit = is_returning or self._fits(allowance, length - 2 * allowance.in_doubt)
            if not may_fit or self._reactor.seconds() >= deadline:
                raise refusal(errno.ENOSPC)
            await pause(self._reactor, RETURN_POLL_INTERVAL)

    async def _store_deletes(self, is_patient: bool) -> None:
        """Let the cluster know of the deletes that wait, so that it counts what they free."""
        if self._write_back.has_deletes:
            await self._write_back.store_all(is_patient)

    def _fits(self, allowance: Allowance, length: int) -> bool:
        space = allowance.space
        return space is None or not space.is_known or self._admitted - allowance.spent + length <= space.free

    async def total_and_free(self, inode: Inode) -> tuple[int, int]:
        """The bytes that ``df`` shows for the top folder of an inode.  The local disk counts only once it is full,
        because a file passes through it.
        """
        await self._store_deletes(is_patient=False)
        folder = top_folder(inode.name)
        allowance = await self._allowance(folder, 0) if folder else Allowance(0)
        space = allowance.space or await self._client.free_space(folder, self._replication)
        free = max(0, space.free - self._unsent()) if self._copies.room(1) else 0
        if allowance.quota is None:
            return space.total, free
        return min(allowance.quota, allowance.used + free), min(max(0, allowance.quota - allowance.used), free)

    def _unsent(self) -> int:
        return sum(file.unsent for file in self._opened.values())

    async def _allowance(self, name: str, max_age: float, wanted: int = 0) -> Allowance:
        """What is known of a name's top folder, after asking the cluster if its last answer has this age."""
        now = self._reactor.seconds()
        folder = top_folder(name)
        allowance = self._allowances.get(folder)
        if allowance is None or (allowance.answered_at is not None and now - allowance.answered_at >= max_age):
            if len(self._allowances) >= MAX_FOLDERS:
                self._allowances.clear()
            allowance = self._allowances[folder] = Allowance(now)
            asking = self._ask(name, allowance, wanted)
            Deferred.fromCoroutine(asking)  # type: ignore[unused-awaitable]  # it outlasts us

        if allowance.answered_at is None and (left := allowance.asked_at + ANSWER_TIMEOUT - now) > 0:
            allowance.waiting.append(waiting := pause(self._reactor, left))
            with suppress(CancelledError):
                await waiting
        return allowance

    async def _ask(self, name: str, allowance: Allowance, wanted: int) -> None:
        def end_waits() -> None:
            allowance.answered_at = self._reactor.seconds()
            while allowance.waiting:
                allowance.waiting.pop(0).cancel()

        with Afterwards(end_waits):  # without an answer, the store finds out
            unsent = self._unsent()
            sent = self._admitted - unsent
            allowance.spent = self._reported(sent)
            allowance.in_doubt = sent - allowance.spent
            with suppress(DFSError):
                allowance.space = await self._client.free_space(name, self._replication, wanted and wanted + unsent)
            if folder := top_folder(name):
                with suppress(DFSError):
                    await self._fill_quota(folder, allowance)

    def _reported(self, sent: int) -> int:
        """Note how many bytes are sent by now, and return how many of them the leader surely knows of."""
        now = self._reactor.seconds()
        self._sent.append((now, sent))
        while self._sent[1][0] <= now - REPORT_SECONDS:
            self._sent.popleft()
        return min(sent, self._sent[0][1])

    async def _fill_quota(self, folder: str, allowance: Allowance) -> None:
        """Fill in the quota.  The usage is read last, so that a file which is stored meanwhile counts once."""
        allowance.keeps_versions = (await self._client.folders.info(folder)).settings.versioning is Versioning.ENABLED
        async for usage in self._client.folders.usage(folder):
            if usage.quota is not None:
                unstored = sum(allowance.reserved(each) for each in self._opened if each.name.startswith(folder))
                allowance.used = usage.bytes + (usage.past.version_bytes if usage.past else 0) + unstored
                allowance.quota = usage.quota
