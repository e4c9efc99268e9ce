"""Holds back the changes of a round that would destroy the last good copy of a file.

The owner of a file that cannot be read deletes it, or puts something else in its place.  The target may then have the
only bytes of that file.  So such a change is held like a mass delete, and the same confirmation releases it.

The name of a file whose delete is held may get another file, as when a program makes its database anew.  That change is
held too, because only the file's own return ends its hold.  After a gap in the feed nothing tells a delete from an
overwrite.  So each file of the mirror's position then counts as held that the target still has, and the source has not.

Nothing is stored.  The mirror's snapshot keeps the metadata of the lost file, and its position stays while a change is
held, so each round decides anew.  The hold therefore also ends when the disks or the file's bytes are back.
"""

from collections import deque
from collections.abc import AsyncIterator

from dfs.client.backup.options import Setup
from dfs.client.backup.source.lost import CHECKS_AT_ONCE, is_lost, verified
from dfs.client.backup.target.locations import Location, stored_entry
from dfs.client.backup.target.state import State
from dfs.client.base import BaseClient
from dfs.client.errors import ChunkUnreadable, DFSError
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.compare import Change, Entry
from dfs.protocol.messages import FileInfo, FormerPage, ListFormer, Mirror, Moment
from dfs.runtime.concurrency import batches, gather

MAX_LATER_FILES = 4
"""Of the files that a name has had since the last finished round, the first one and so many last ones are looked at."""


class LastCopies:
    """Filters the changes of one round.

    :param source: shows the folder at the round's snapshot.
    :param missed: the state of a target that has missed rounds, as when it was put back.  Otherwise None.
    :ivar awaited: the paths whose delete is held.  The round sets them before it copies.
    :ivar overwritten: the paths whose overwrite is held, because the folder has lost most of its bytes.
    :ivar gap_until: is set in their place after a gap in the feed.  The deletes up to this stamp are held.
    :ivar held: how many changes were held back.
    :ivar held_as_lost: how many of them are neither ``awaited`` nor ``overwritten``.
    :ivar holds_a_copy: one of them is no delete, so the target lacks a file of the round's snapshot.
    """

    def __init__(
        self,
        setup: Setup,
        client: BaseClient,
        source: BaseClient,
        mirror: Mirror,
        location: Location,
        missed: State | None,
    ) -> None:
        self._setup = setup
        self._location = location
        self._client = client
        self._source = source
        self._mirror = mirror
        self._missed = missed
        self.awaited = set[str]()
        self.overwritten = set[str]()
        self.gap_until = 0
        self.held = self.held_as_lost = 0
        self.holds_a_copy = False

    async def allowed(self, changes: AsyncIterator[Change]) -> AsyncIterator[Change]:
        """Yield the changes that are not held back."""
        async for batch in batches(changes, CHECKS_AT_ONCE):
            verdicts = await gather(self._setup.runtime.reactor, map(self._must_wait, batch))
            for change, must_wait in zip(batch, verdicts, strict=True):
                if must_wait:
                    self._hold(change)
                else:
                    yield change

    def _hold(self, change: Change) -> None:
        self.held += 1
        self.holds_a_copy |= change.action == "copy"
        if change.path in self.awaited and self.gap_until:
            reason = "it was overwritten or made anew, perhaps after it was deleted with most of its folder"
        elif change.path in self.awaited:
            reason = "it was deleted with most of its folder, and another file has its name"
        elif change.path in self.overwritten:
            reason = "it was overwritten with most of its folder"
        else:
            self.held_as_lost += 1
            reason = f"it was {'deleted' if change.action == 'delete' else 'replaced'} while it could not be read"
        message = f"{reason}, so its copy stays until you restore it or confirm"
        self._setup.observer.failed(self._mirror.folder + change.path, DFSError(message))

    async def _must_wait(self, change: Change) -> bool:
        at_target = change.entry if change.action == "delete" else change.former
        if at_target is None or not at_target.size:
            return False
        if change.path in self.overwritten:
            return True
        successor = change.entry.info if change.action == "copy" else None
        formers = await self._former_files(self._mirror.folder + change.path, self._since(change))
        if successor is not None and self.gap_until and await self._is_held_in_gap(change.path, at_target):
            self.awaited.add(change.path)
        if successor is not None and change.path in self.awaited and at_target.size > 0:
            return not await self._has_returned(successor, formers, at_target.size)
        for former in formers:
            if successor is not None and _digest(successor) == _digest(former):
                continue
            if await is_lost(self._client, former) and not (successor and await self._has_bytes(successor, former)):
                return True
        return False

    async def _is_held_in_gap(self, path: str, at_target: Entry) -> bool:
        """Whether the target has the file of the mirror's position, and that lost its name up to ``gap_until``."""
        folder = self._mirror.folder
        position = self._mirror.position
        page = await self._client._context.ask(ListFormer(folder + path, position), FormerPage)
        if not page.files or page.files[0].until > self.gap_until:
            return False

        before = self._client.at(Moment(folder, position, 0, True, 0))
        former = await stored_entry(before, folder, path)
        return former is not None and await self._location.route_from(before, folder).is_same(path, former, at_target)

    async def _has_returned(self, successor: FileInfo, formers: list[FileInfo], size: int) -> bool:
        """Whether a file is the deleted one whose copy has this size.  If the source has forgotten that file, only the
        size can tell.
        """
        deleted = next((each for each in formers if each.size == size), None)
        if deleted is None:
            return successor.size == size
        return _digest(successor) == _digest(deleted) or await self._has_bytes(successor, deleted)

    def _since(self, change: Change) -> int:
        """The stamp after which a change that the target lacks may have happened.  The position of a target also moves
        past a delete that it has held back.
        """
        if self._missed is None:
            return self._mirror.position
        return self._missed.first if change.action == "delete" else self._missed.position

    async def _former_files(self, name: str, since: int) -> list[FileInfo]:
        """The files that lost this name between a stamp, or a later confirmation, and this round."""
        mirror = self._mirror
        after = max(since, mirror.confirmed)
        first: list[FileInfo] = []
        later = deque[FileInfo](maxlen=MAX_LATER_FILES)
        while after < mirror.round:
            page = await self._client._context.ask(ListFormer(name, after), FormerPage)
            for each in page.files:
                if each.until <= mirror.round:
                    (later if first else first).append(each.info)
            after = page.files[-1].until if page.files else mirror.round
        return [*first, *later]

    async def _has_bytes(self, successor: FileInfo, lost: FileInfo) -> bool:
        """Whether a file has the bytes of the lost one that it replaces, although it is cut into other chunks."""

        async def has_same_time() -> bool:
            return _time_ns(successor) == _time_ns(lost)

        if successor.size != lost.size:
            return False
        try:
            async with await self._source.open(successor.name) as file:
                async for _ in verified(self._client, lost, file.read, has_same_time):
                    pass
        except ChunkUnreadable:
            return False
        return True


def _digest(info: FileInfo) -> bytes:
    return info.origin_digest or info.digest


def _time_ns(info: FileInfo) -> int:
    return properties_of(info).modified_ns or info.created_ms * 10**6
