"""Checks reads by time under wrong clocks: a time at which the leader's clock was right keeps its meaning, and a clock
that is plainly wrong is reported.
"""

from datetime import UTC, datetime

from dfs.client.errors import BadRequest, FileNotFound, HistoryGone
from dfs.metaserver.tables.clock import EARLIEST_MS
from dfs.protocol.messages import ProblemKind
from dfs.simulation.mirror.clocks import YEAR, WrongClocks
from dfs.simulation.mirror.sites import DAY, Sites
from dfs.simulation.world.host import EPOCH

NOTES = "notes/"
NOTE = NOTES + "today"
NOTICED = 3.0
"""Seconds within which a leader has recorded a step of its clock."""


class Moments:
    """Writes one file again and again, and remembers what it held at times when the clock was right."""

    def __init__(self, sites: Sites, clocks: WrongClocks) -> None:
        self._sites = sites
        self._clocks = clocks
        self._marks: list[tuple[float, bytes]] = []

    async def prepare(self) -> None:
        await self._sites.files.history.configure(NOTES, keep=30 * DAY)

    async def step(self) -> None:
        sites = self._sites
        leader = self._sites.leader()
        await sites.sleep(NOTICED)
        await sites.files.upload(content := b"%f" % sites.now, NOTE, replace=True, replication=1)
        await sites.sleep(1.0)
        if leader is None or leader != sites.leader():
            return
        if not leader[1]:
            self._marks.append((sites.now, content))
        elif self._is_plain(leader[1]):
            status = await sites.files.status()
            if leader == sites.leader() and status.node == getattr(sites.source.leader(), "name", ""):
                kinds = [each.kind for each in (await sites.files.monitor.health(counts=False)).problems]
                if leader == sites.leader():
                    sites.operations["health"] += 1
                    sites.check(ProblemKind.CLOCK in kinds, f"health is silent on a clock {leader[1]:+.0f} s ahead")

    def _is_plain(self, error: float) -> bool:
        """Whether a clock with this error is so plainly wrong that health must report it.  A clock that is somewhat
        ahead looks like an outage.  One that goes back by less than the outages so far looks like the correction of
        that, and so may any jump in a cluster that was founded with a wrong clock.
        """
        shown = self._sites.now + error
        if 1000 * (EPOCH + shown) < EARLIEST_MS:
            return True
        return all(first for _, first, _ in self._clocks.errors) and (error > 2 * YEAR or shown < -120.0)

    async def finish(self) -> None:
        """Check that a read at each remembered time returns what the file held then.  Call it when all clocks are right
        again.
        """
        sites = self._sites
        for time, content in self._marks:
            if self._clocks.may_have_shown(time):
                continue
            sites.operations["read by time"] += 1
            try:
                moment = await sites.files.history.moment(NOTES, datetime.fromtimestamp(EPOCH + time, UTC))
                found: object = await sites.files.at(moment).read(NOTE)
            except (BadRequest, FileNotFound, HistoryGone) as error:
                found = error
            sites.check(found == content, f"the time {time:.3f} now reads {found!r}, not {content!r}")
