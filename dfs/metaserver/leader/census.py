"""The census: what the stored chunks survive, by where their copies and shards lie now.

A count reads every chunk's record, so it is made only when a client asks, and only after a change.  A small cluster is
counted within the request, and a client that asks for a recount waits a moment for a larger one.  What takes longer
goes on in the background, and rests between two counts; meanwhile clients get the last count with its age.  A count is
void as soon as a disk is lost, falls silent or returns.

Rejected: sums that each command keeps up to date.  They would slow every upload, and a lost disk changes them all.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping

from attrs import define, field
from twisted.internet.task import deferLater

from dfs.metaserver.services import Services
from dfs.metaserver.tables.census import Place, Tally, changes, count_page
from dfs.protocol.messages import Census, ChunkGroup
from dfs.protocol.messages.safety import MAX_GROUPS

PAGES = 10  # of one step
REST = 10  # between two counts of several steps, as a multiple of the time that the last one took
CREDIT = 60.0  # seconds of rest that can be saved up, so that a few short counts may follow each other at once
WAIT = 1.5  # seconds for which a recount is waited for; clients give up after 2
POLL = 0.02


@define
class _Count:
    """``after`` is where it goes on, and None once it is finished.  Until ``hurries_until`` it does not pause."""

    places: Mapping[int, Place]
    changes: Hashable
    began: float
    after: bytes | None = b""
    steps: int = 0
    hurries_until: float = 0.0
    tally: Tally = field(factory=Tally)

    def is_due(self, changes: Hashable, may_recount: bool) -> bool:
        """Whether it is to be repeated although the disks are the same."""
        is_old = self.after is None and self.changes != changes
        return is_old and (self.steps == 1 or may_recount)


class CensusTaker:
    """For one leadership."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._running: _Count | None = None
        self._finished: _Count | None = None
        self._changes: Hashable = None  # as of the last request
        self._next_due = float("-inf")

    async def begin_if_due(self, places: Mapping[int, Place], recount: bool) -> bool:
        """Returns whether a count is in its first step, which is worth waiting for."""
        self._changes = await self._services.database.look(changes)
        now, last = self._services.seconds(), self._running or self._finished
        if last is None or last.places != places or last.is_due(self._changes, recount and now >= self._next_due):
            self._running = _Count(places, self._changes, now)
        if recount and self._running is not None:
            self._running.hurries_until = self._running.began + WAIT
        return self._running is not None and not self._running.steps

    async def wait(self, until: float) -> None:
        """For the end of a count that hurries, but not beyond that time."""
        count = self._running
        while count is not None and count is self._running:
            if self._services.seconds() >= min(until, count.hurries_until):
                return
            await deferLater(self._services.runtime.reactor, POLL)

    def is_older_than(self, moment: float) -> bool:
        """Whether the latest count has ended, and began before that."""
        return self._running is None and self._finished is not None and self._finished.began < moment

    async def step(self) -> bool:
        """A round of the periodic job: read the next pages of the count that is under way, if any."""
        count = self._running
        if count is None:
            return False
        for _ in range(PAGES):
            page, count.after = await self._services.database.look(count_page, count.after, count.places)
            count.tally.add(page)
            if count is not self._running:
                break
            if count.after is None:
                now = self._services.seconds()
                if count.steps:
                    self._next_due = max(self._next_due, now - CREDIT) + REST * (now - count.began)
                self._running, self._finished = None, count
                break
        count.steps += 1
        return self._running is not None and self._services.seconds() < self._running.hurries_until

    def result(self, places: Mapping[int, Place]) -> Census | None:
        """The last count, if it was made with these disks."""
        count = self._finished
        if count is None or count.places != places:
            return None
        groups = [ChunkGroup(*each, chunks, count.tally.bytes[each]) for each, chunks in count.tally.chunks.items()]
        groups.sort(key=lambda group: (group.left >= group.scheme.data, group.disks, group.machines, group.sure))
        age_ms = 0 if count.changes == self._changes else max(1, int(1000 * (self._services.seconds() - count.began)))
        return Census(tuple(groups[:MAX_GROUPS]), age_ms, count.tally.lost_files())
