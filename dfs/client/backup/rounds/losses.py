"""Finds the files whose bytes a folder has lost since the mirror's last finished round.  mass_loss.py judges them.

After an alarm the round holds back the deletes and the overwrites of those files, so the target keeps the originals.
The mirror's position stays meanwhile, and each round counts anew from there.  The alarm ends when all of the files are
back, or with a confirmation.

An ordinary round looks only at the names that have changed.  All buckets are searched only before an alarm is raised.
"""

from collections.abc import AsyncIterator, Callable, Iterable

from attrs import evolve

from dfs.client.backup import mass_loss
from dfs.client.backup.mass_loss import LostFile, Window
from dfs.client.backup.source.appended import Appends
from dfs.client.backup.target.state import Watch
from dfs.client.base import BaseClient
from dfs.client.past.undo import Difference
from dfs.protocol.messages import FileInfo
from dfs.runtime.concurrency import batches

BATCH_FILES = 100_000
"""So many changed files are in memory at a time.  Each batch may search all buckets."""

type Differences = Callable[[], AsyncIterator[Difference]]
type Files = Callable[[], AsyncIterator[FileInfo]]


class Losses:
    """The losses of one round.

    :param before: shows the folder at the mirror's position, and ``after`` at the round's snapshot.
    :param everything: lists the files of all buckets that the mirror copies.
    :ivar windows: those to save if the round finishes.
    :ivar alarm: the window whose state must stay, or None.
    :ivar overwritten: with an alarm, the names that have lost their bytes to another file.
    :ivar files: how many files this round has found lost.
    """

    def __init__(self, before: BaseClient, after: BaseClient, everything: Files) -> None:
        self._everything = everything
        self._appends = Appends(before, after)
        self.windows: list[Window] = []
        self.alarm: Window | None = None
        self.overwritten = set[str]()
        self.files = 0

    async def judge(self, watch: Watch, differences: Differences, now_ms: int) -> None:
        """Count the lost files, and decide on the alarm.  Raises DFSError.

        :param watch: as of the mirror's position.
        :param differences: the changes since then that no confirmation covers.
        """
        previous = Window(watch.ended_ms, watch.time_ms, watch.files, watch.bytes)
        opened = mass_loss.open_window(mass_loss.decode(watch.windows), previous, now_ms)
        await self._count(opened, differences, is_thorough=False)
        if not (watch.alarm_at or mass_loss.mass_loss_in(self.windows)):
            return

        await self._count(opened, differences, is_thorough=True)
        if self.files and watch.alarm_at:
            self.alarm = evolve(self.windows[-1], mark=watch.kept_from_ms)
        elif self.files:
            self.alarm = mass_loss.mass_loss_in(self.windows)

    async def _count(self, opened: list[Window], differences: Differences, is_thorough: bool) -> None:
        self.windows = opened
        self.files = 0
        async for batch in batches(differences(), BATCH_FILES):
            new = {digest for each in batch if each.after for digest in _digests(each.after)}
            lost = [
                each for each in batch if each.before and each.before.size and new.isdisjoint(_digests(each.before))
            ]
            if is_thorough and lost:
                lost = [
                    each
                    for each in await _found_nowhere(lost, self._everything)
                    if not await self._was_appended_to(each)
                ]
                self.overwritten.update(each.name for each in lost if each.after)
            self.windows = mass_loss.with_lost(self.windows, _as_lost(lost))
            self.files += len(lost)

    async def _was_appended_to(self, changed: Difference) -> bool:
        before, after = changed.before, changed.after
        assert before is not None
        return after is not None and await self._appends.has_only_grown(changed.name, before.size, after.size)


async def count_found(differences: Differences, files: Files) -> int:
    """Count the deleted files whose bytes one of ``files`` has."""
    found = 0
    async for batch in batches(differences(), BATCH_FILES):
        deleted = [each for each in batch if each.after is None and each.before and each.before.size]
        found += len(deleted) - len(await _found_nowhere(deleted, files))
    return found


async def _found_nowhere(lost: list[Difference], files: Files) -> list[Difference]:
    sought = {digest for each in lost if each.before for digest in _digests(each.before)}
    found = set[bytes]()
    async for info in files():
        found |= sought & _digests(info)
    return [each for each in lost if each.before and found.isdisjoint(_digests(each.before))]


def _digests(info: FileInfo) -> set[bytes]:
    return {info.digest, info.origin_digest or info.digest}


def _as_lost(changes: Iterable[Difference]) -> list[LostFile]:
    return [LostFile(each.before.size, each.before.created_ms) for each in changes if each.before]
