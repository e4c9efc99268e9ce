"""The census: what the stored chunks survive, by where their copies and shards lie now.

A count reads every chunk's record, so it is made only when a client asks, and only after a change.  A small cluster is
counted within the request.  A large one is counted in the background, and rests between two counts; meanwhile clients
get the last count with its age.  A count is void as soon as a disk is lost, falls silent or returns.

Rejected: sums that each command keeps up to date.  They would slow every upload, and a lost disk changes them all.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping

from attrs import define, field

from dfs.metaserver.services import Services
from dfs.metaserver.tables.census import Place, Tally, changes, count_page
from dfs.protocol.messages import Census, ChunkGroup
from dfs.protocol.messages.safety import MAX_GROUPS

PAGES = 10  # of one step
REST = 10  # between two counts of several steps, as a multiple of the time that the last one took


@define
class _Count:
    """``after`` is where it goes on, and None once it is finished."""

    places: Mapping[int, Place]
    changes: Hashable
    began: float
    after: bytes | None = b""
    steps: int = 0
    next_due: float = 0.0
    tally: Tally = field(factory=Tally)

    def is_due(self, changes: Hashable, now: float, recount: bool) -> bool:
        """Whether it is to be repeated although the disks are the same."""
        is_old = self.after is None and self.changes != changes
        return is_old and (self.steps == 1 or (recount and now >= self.next_due))


class CensusTaker:
    """For one leadership."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._running: _Count | None = None
        self._finished: _Count | None = None
        self._changes: Hashable = None  # as of the last request

    async def begin_if_due(self, places: Mapping[int, Place], recount: bool) -> bool:
        """Returns whether a count is in its first step, which is worth waiting for."""
        self._changes = await self._services.database.look(changes)
        now, last = self._services.seconds(), self._running or self._finished
        if last is None or last.places != places or last.is_due(self._changes, now, recount):
            self._running = _Count(places, self._changes, now)
        return self._running is not None and not self._running.steps

    async def step(self) -> bool:
        """A round of the periodic job: read the next pages of the count that is under way, if any."""
        count = self._running
        if count is None:
            return False
        for _ in range(PAGES):
            tally, count.after = await self._services.database.look(count_page, count.after, count.places)
            count.tally.chunks.update(tally.chunks)
            count.tally.bytes.update(tally.bytes)
            if count is not self._running:
                break
            if count.after is None:
                now = self._services.seconds()
                count.next_due = now + REST * (now - count.began)
                self._running, self._finished = None, count
                break
        count.steps += 1
        return False

    def result(self, places: Mapping[int, Place]) -> Census | None:
        """The last count, if it was made with these disks."""
        count = self._finished
        if count is None or count.places != places:
            return None
        groups = [ChunkGroup(*each, chunks, count.tally.bytes[each]) for each, chunks in count.tally.chunks.items()]
        groups.sort(key=lambda group: (group.left >= group.scheme.data, group.disks, group.machines, group.sure))
        age_ms = 0 if count.changes == self._changes else max(1, int(1000 * (self._services.seconds() - count.began)))
        return Census(tuple(groups[:MAX_GROUPS]), age_ms)
