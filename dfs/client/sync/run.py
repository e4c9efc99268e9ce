"""Runs one sync, whatever its sides are: it compares, copies, and then deletes.

The sides are compared several times, so that no list of all files is kept: to count the bytes, to copy, and to delete.

What the source lacks is deleted last, and only if nothing failed.  It must have been lacking from the start, because a
disk may be unmounted during the run.  A folder that is moved while the sides are compared can hide from that
comparison, but not from the next.  So nothing is deleted before two comparisons in a row have had their new files
copied.  A file in a folder's place, or the reverse, is deleted once all of its replacement is there.
"""

import shutil
from collections.abc import AsyncIterator, Awaitable

from attrs import evolve

from dfs.client.errors import DFSError, LocalFileError, Unavailable
from dfs.client.many_files.many import Ended
from dfs.client.many_files.walk import Skipped
from dfs.client.progress import Progress
from dfs.client.results import Mismatch
from dfs.client.sync.compare import Change, Comparison, Step, Swap
from dfs.client.sync.disk import DiskRoute, ToDisk
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.route import Route
from dfs.runtime.concurrency import gather

AT_ONCE = 16  # deletions, and changes of times


class Sync:
    """
    Carries out the changes that a comparison finds.

    :param top: stands before the name of each difference, where one call syncs several folders.
    :ivar has_work: the sides differed.
    """

    def __init__(
        self, route: Route, comparison: Comparison, observer: SyncObserver, dry_run: bool, top: str = ""
    ) -> None:
        self._route = route
        self._comparison = comparison
        self._observer = observer
        self._dry_run = dry_run
        self._top = top
        self.has_work = False
        self._under_way: dict[str, Change] = {}
        self._touched: list[Change] = []
        self._lacking: set[int] = set()  # hashes of the paths that the survey found to delete
        self._skipped: set[Skipped] = set()  # the failures among them, which are told once
        self._total = self._compared = self._failures = 0

    @property
    def has_failed(self) -> bool:
        """Whether any name was not copied or deleted."""
        return bool(self._failures)

    async def run(self, is_new: bool = False) -> None:
        """Compare the sides, copy what differs, and delete what the source lacks.

        :param is_new: the target does not exist yet.
        """
        actions = await self._survey(self._comparison.changes(is_new=is_new))
        self.has_work = bool(actions)
        if self._dry_run:
            return
        if actions:
            await self._copy(self._route, self._comparison.changes())
        if {"add", "delete"} <= actions and not self._failures:
            await self._copy(self._route, _additions(self._comparison.changes()))
        await self._route.clean_up(self._observer.warn)
        if "delete" in actions and self._failures:
            self._observer.warn("what the source lacks was not deleted, because of the failures above")
        elif "delete" in actions:
            await self._delete(self._comparison.changes())

    async def _survey(self, steps: AsyncIterator[Step]) -> set[str]:
        actions = set[str]()
        async for change in steps:
            self._compared += 1
            self._observer.compared(self._compared)
            if isinstance(change, Skipped):
                self._skip(change)
            elif isinstance(change, Swap):
                await self._survey(change.removals)
                actions |= {"add", *await self._survey(change.copies)}
            elif change.action == "same":
                self._observer.ended(Ended(change.path, "", change.entry.size, True, None))
            else:
                if change.action == "delete":
                    self._lacking.add(hash(change.path))
                    actions.add("delete")
                else:
                    self._total += change.entry.size
                    actions.add("update" if change.former else "add")
                if self._dry_run:
                    self._observer.differs(Mismatch(change.kind, self._top + change.path, change.entry.size))
        return actions

    def _skip(self, skipped: Skipped) -> None:
        if skipped not in self._skipped:
            self._failures += skipped.failed
            self._observer.skipped(skipped)
        if skipped.failed:
            self._skipped.add(skipped)

    async def _copy(self, route: Route, steps: AsyncIterator[Step]) -> bool:
        """Copy the changes.  Returns whether all succeeded."""
        failed = self._failures
        left = list[Swap | Skipped]()
        await route.transfer(self._files(route, steps, left), self._ended, self._show)
        await self._touch()
        done = [isinstance(each, Swap) and await self._try(each, self._swap(each)) for each in left]
        return all(done) and failed == self._failures

    async def _files(
        self, route: Route, steps: AsyncIterator[Step], left: list[Swap | Skipped]
    ) -> AsyncIterator[Change]:
        """Yield the files to copy, and make folders and links on the way.  Swaps and failures are added to ``left``."""
        async for change in steps:
            if len(self._touched) >= AT_ONCE:
                await self._touch()
            if isinstance(change, Skipped):
                if change.failed:
                    self._skip(change)
                    left.append(change)
            elif isinstance(change, Swap):
                left.append(change)
            elif change.action != "copy":
                continue
            elif isinstance(route, DiskRoute) and (change.entry.link or change.path.endswith("/")):
                if await self._try(change, route.make(change)) and change.entry.link:
                    self._observer.ended(Ended(change.path, "", 0, False, None))
            elif isinstance(route, ToDisk) and change.former and change.former.link:  # a download would follow it
                left.append(Swap(change.path, _each(), _each(evolve(change, former=None))))
            else:
                self._under_way[route.prefix + change.path] = change
                yield change

    async def _swap(self, swap: Swap) -> bool:
        """
        Replace a file by a folder, or the reverse.  Returns whether the copies were made.  The cluster can hold a file
        and a folder of one name; a disk cannot.
        """
        route = self._route
        threads = self._route.runtime.threads
        if not isinstance(route, ToDisk):
            if is_copied := await self._copy(route, swap.copies):
                await self._delete(swap.removals)
            return is_copied
        hidden = await threads.run(route.hidden_beside, swap.path)
        try:
            if is_copied := await self._copy(hidden, swap.copies):
                await self._delete(swap.removals)
                await threads.run(route.take, hidden, swap.path)
            return is_copied
        finally:
            await threads.run(shutil.rmtree, hidden.folder)

    def _ended(self, end: Ended) -> None:
        change = self._under_way.pop(end.name)
        new = change.entry
        old = change.former
        if end.skipped and old and (new.modified_ns, new.mode, "") != (old.modified_ns, old.mode, old.link):
            self._touched.append(change)
        self._failures += end.error is not None
        self._observer.ended(end)

    def _show(self, progress: Progress) -> None:
        total = max(self._total, progress.done)
        remaining = (total - progress.done) / progress.rate if progress.rate else None
        self._observer.progress(evolve(progress, total=total, remaining=remaining))

    async def _touch(self) -> None:
        changes = self._touched
        self._touched = []
        if isinstance(route := self._route, DiskRoute):
            await gather(route.runtime.reactor, (self._try(each, route.touch(each)) for each in changes))

    async def _delete(self, steps: AsyncIterator[Step]) -> None:
        reactor = self._route.runtime.reactor
        batch = list[Change]()
        async for change in steps:
            if isinstance(change, Change) and change.action == "delete" and hash(change.path) in self._lacking:
                if len(batch) == AT_ONCE or change.path.endswith("/"):  # a folder waits for its files
                    await gather(reactor, map(self._remove, batch))
                    batch = []
                batch.append(change)
        await gather(reactor, map(self._remove, batch))

    async def _remove(self, change: Change) -> None:
        if await self._try(change, self._route.remove(change)):
            self._observer.deleted(change.path)

    async def _try(self, change: Change | Swap, work: Awaitable[bool | None]) -> bool:
        """
        Apply one change, and return whether it was done.  A failure goes to the observer; only Unavailable ends the
        run.
        """
        try:
            return await work is not False
        except Unavailable:
            raise
        except DFSError as error:
            self._observer.failed(change.path, error)
        except OSError as error:
            self._observer.failed(change.path, LocalFileError(f"cannot change it: {error.strerror}"))
        self._failures += 1
        return False


async def _additions(steps: AsyncIterator[Step]) -> AsyncIterator[Step]:
    async for step in steps:
        if not isinstance(step, Change) or step.former is None:
            yield step


async def _each[T](*items: T) -> AsyncIterator[T]:
    for item in items:
        yield item
