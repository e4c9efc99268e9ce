"""The census counts how many lost disks, drives and machines the stored chunks survive, by where their copies and
shards lie now.

A count reads every chunk's record, so it is made only when a client asks, and only after a change.  A small cluster is
counted within the request, and a client that asks for a recount waits a moment for a larger one.  What takes longer
goes on in the background, and rests between two counts; meanwhile clients get the last count with its age.  A count
holds only for the disks with which it was made, so not while one of them is lost or silent, or another has returned.

A long count keeps its place and its result in the tables.  They hold for any leader that finds the same disks.

Rejected: sums that each command keeps up to date.  They would slow every upload, and a lost disk changes them all.
"""

from collections.abc import Callable, Mapping

from attrs import define, field
from twisted.internet.task import deferLater

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import KeepPlace
from dfs.metaserver.services import Services
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.census import FailureDomains, Tally, changes, count_page, digest
from dfs.metaserver.tables.records import CensusRecord, Walker, WalkRecord
from dfs.metaserver.tables.walks import KEEP_EVERY
from dfs.protocol.messages import Census
from dfs.protocol.messages.safety import MAX_GROUPS
from dfs.runtime.rest import Rest

PAGES = 10  # of one step
PAGES_WHILE_BUSY = 2  # of a step for which nobody waits, while the tables are busy
RECOUNT_TIMEOUT = 1.5  # seconds for which a recount is waited for; clients give up after 2
POLL_INTERVAL = 0.02


@define
class _Count:
    """
    One run of the census.  ``after`` is where it goes on, and None once it is finished.  Until ``hurries_until`` it
    does not pause.  ``resumed`` is when it was taken from the tables, where it may have lain for days.  It gives way
    to clients until ``rests_until``, and has done so for ``rested`` seconds in all.
    """

    places: Mapping[int, FailureDomains]
    changes: bytes
    began: float
    after: bytes | None = b""
    steps: int = 0
    hurries_until: float = 0.0
    rests_until: float = 0.0
    rested: float = 0.0
    resumed: float | None = None
    tally: Tally = field(factory=Tally)

    def is_due(self, changes: bytes, may_recount: bool) -> bool:
        """Whether the count should be repeated although the disks have not changed."""
        is_old = self.after is None and self.changes != changes
        return is_old and (self.steps == 1 or may_recount)


class CensusTaker:
    """
    Takes the census of chunks during one leadership.

    :param now_ms: gives the cluster time.
    :param may_write: whether a count may be recorded now.  Status must work while the metadata is read-only.
    """

    def __init__(self, services: Services, now_ms: Callable[[], int], may_write: Callable[[], bool]) -> None:
        self._services = services
        self._now_ms = now_ms
        self._may_write = may_write
        self._kept: dict[Walker, WalkRecord] | None = None
        self._kept_at = 0.0
        self._running: _Count | None = None
        self._finished: _Count | None = None
        self._changes = b""  # as of the last request
        self._rest = Rest()  # between two counts of several steps

    async def begin_if_due(self, places: Mapping[int, FailureDomains], recount: bool) -> bool:
        """Start a count if one is due.  Returns whether a count is in its first step, which is worth waiting for."""
        self._changes = await self._services.database.read_stale(changes)
        if self._kept is None:
            rows = await self._services.database.read_stale(schema.WALKS.page, len(Walker))
            self._kept = self._kept or {Walker(walker): row for walker, row in rows if row.census}

        last = self._running or self._finished
        if last is None or last.places != places:
            self._resume(places, self._kept)
        now = self._services.seconds()
        last = self._running or self._finished
        if last is None or last.places != places or last.is_due(self._changes, recount and not self._rest.left(now)):
            self._running = _Count(places, self._changes, now)
        if recount and self._running is not None:
            self._running.hurries_until = self._running.began + RECOUNT_TIMEOUT
        return self._running is not None and not self._running.steps

    def _resume(self, places: Mapping[int, FailureDomains], kept: Mapping[Walker, WalkRecord]) -> None:
        """Resume the long counts in the tables that were made with the same disks."""
        now = self._services.seconds()
        counts = {}
        zero = now - self._now_ms() / 1000
        for walker, walk in kept.items():
            sums = walk.census
            if sums is not None and sums.places == digest(sorted(places.items())):
                after = walk.at if walker is Walker.CENSUS else None
                began = zero + sums.began_ms / 1000
                counts[walker] = _Count(places, sums.changes, began, after, steps=2, resumed=now, tally=Tally.of(sums))
                self._rest.until = max(self._rest.until, zero + sums.rests_until_ms / 1000)
        if counts:
            self._running = counts.get(Walker.CENSUS)
            self._finished = counts.get(Walker.LAST_CENSUS, self._finished)

    async def _keep(self, count: _Count) -> None:
        """Checkpoint a long count in the tables now and then, and at its end.  The end of any count replaces what was
        recorded.
        """
        now = self._services.seconds()
        groups = tuple(count.tally.groups())
        walk = WalkRecord()
        is_long = now - count.began >= KEEP_EVERY and len(groups) <= MAX_GROUPS
        if is_long:
            began_ms, rests_until_ms = (self._cluster_ms(each) for each in (count.began, max(now, self._rest.until)))
            sums = groups, count.tally.lost_files(), count.tally.last_lost
            census = CensusRecord(digest(sorted(count.places.items())), count.changes, began_ms, rests_until_ms, *sums)
            walk = WalkRecord(at=count.after or b"", census=census)
        if count.after is None:
            await self._record(Walker.CENSUS, WalkRecord())
            await self._record(Walker.LAST_CENSUS, walk)
        elif is_long and now - self._kept_at >= KEEP_EVERY:
            self._kept_at = now
            await self._record(Walker.CENSUS, walk)

    def _cluster_ms(self, seconds: float) -> int:
        return max(0, self._now_ms() + int(1000 * (seconds - self._services.seconds())))

    async def _record(self, walker: Walker, walk: WalkRecord) -> None:
        assert self._kept is not None
        if self._kept.get(walker, WalkRecord()) != walk and self._may_write():
            self._kept[walker] = walk
            await self._services.database.propose(KeepPlace(walker, walk), Changed)

    async def wait(self, until: float) -> None:
        """Wait for a count that a client has asked for to end, at most until the time ``until``."""
        count = self._running
        while count is not None and count is self._running:
            if self._services.seconds() >= min(until, count.hurries_until):
                return
            await deferLater(self._services.runtime.reactor, POLL_INTERVAL)

    @property
    def is_running(self) -> bool:
        return self._running is not None

    def is_older_than(self, moment: float) -> bool:
        """Whether no count is running, and the latest one began before ``moment``."""
        return self._running is None and self._finished is not None and self._finished.began < moment

    async def step(self) -> bool:
        """Read the next pages of the count that is under way, if any.  This is a round of the periodic job.

        A count for which nobody waits slows down while the tables are busy.  It does so much more if it only renews a
        result that clients can be given meanwhile.
        """
        count = self._running
        database = self._services.database
        began = self._services.seconds()
        if count is None:
            return False

        gives_way = database.is_busy() and count.steps > 0 and began >= count.hurries_until
        if gives_way and began < count.rests_until:
            return False

        for _ in range(min(PAGES, PAGES_WHILE_BUSY) if gives_way else PAGES):
            page, count.after = await database.read_stale(count_page, count.after, count.places)
            count.tally.add(page)
            if count is not self._running:
                break
            if count.after is None:
                self._finish(count)
                break
        count.steps += 1

        only_renews = self._finished is not None and self._finished.places == count.places
        if gives_way and only_renews:
            now = self._services.seconds()
            rest = database.rest_after(now - began)
            count.rests_until = now + rest
            count.rested += rest

        if count is self._running or count is self._finished:
            await self._keep(count)
        return self._running is not None and self._services.seconds() < self._running.hurries_until

    def _finish(self, count: _Count) -> None:
        """Make a count the latest result.  One of several steps is followed by a rest."""
        now = self._services.seconds()
        if count.steps:
            worked = max(0.0, now - (count.resumed or count.began) - count.rested)
            self._rest.add(worked, now)
        self._running = None
        self._finished = count

    def result(self, places: Mapping[int, FailureDomains]) -> Census | None:
        """The result of the last count, or None if that was not made with these disks."""
        count = self._finished
        if count is None or count.places != places:
            return None
        age_ms = 0 if count.changes == self._changes else max(1, int(1000 * (self._services.seconds() - count.began)))
        return Census(tuple(count.tally.groups()[:MAX_GROUPS]), age_ms, count.tally.lost_files())
