"""Schedules the sweeps: slow scans for chunks that lack no copy, but could be placed better or have surplus replicas.

The sweep of the chunks has its place in the tables (dfs.metaserver.background.sweep).  It reads

- all chunks when a node joins, comes back from the dead or changes its rack, and as a rare routine;
- the new chunks, if there are several racks, because a writer may have had to avoid one.  That happens once an hour,
  after an election, and within seconds after an upload has avoided a node;
- the chunks that were stored, repaired or swept while a rack was silent or full, when a rack can take chunks again.

The sweep for surplus replicas reads only the table of over-replicated chunks: after an election, when a queue has
overflowed, and hourly while it finds any.  Pure.
"""

from collections.abc import Sequence
from zlib import crc32

from attrs import define, evolve, field

from dfs.metaserver.healing.scans import SURPLUS, SWEEP, Reply, just_before
from dfs.metaserver.placement.policy import NodeView, Racks
from dfs.metaserver.placement.replication import LEAVING
from dfs.metaserver.tables.records import Stage, SweepRecord, WalkRecord
from dfs.metaserver.tables.walks import ROUTINE_MS
from dfs.protocol.values import NodeState
from dfs.runtime.rest import Rest

PAGE_PAUSE = 0.2  # seconds between two pages
RESWEEP_INTERVAL = 3600.0  # seconds until the new chunks, or the surplus replicas, are swept again
PROMPT_INTERVAL = 10.0  # the same for the new chunks, for PROMPT_PERIOD seconds after an upload has avoided a node
PROMPT_PERIOD = 300.0


@define
class Sweeps:
    """Holds the positions and due times of the sweeps, during one leadership.

    :ivar after: where each sweep that is under way goes on.
    :ivar is_held: the trimmer has enough to do for now, or the free space of some node is not known yet.
    :ivar has_missed_surplus: chunks with surplus replicas may be in no queue.
    :ivar has_met_surplus: some were found since the last sweep for them began.  Their trims may fail.
    :ivar walk: the record of the sweep of the chunks; None until it was read.  ``kept`` is what the tables have of it,
        since the time ``kept_at``.
    :ivar stored: the last generation, the number of chunks and the first unfinished file when the last sweep began, at
        the time ``new_at``.  None before the first sweep of this leadership.
    :ivar prompt_until: a sweep that begins before this time is followed by another after PROMPT_INTERVAL.
    :ivar has_repaired: a missing piece was ordered since the nodes were last looked at.
    :ivar all_began: when the sweep of all chunks began that is under way.  ``rest`` follows from that.
    """

    after: dict[int, bytes] = field(factory=dict)
    is_held: bool = False
    has_missed_surplus: bool = False
    has_met_surplus: bool = False
    walk: WalkRecord | None = None
    kept: WalkRecord | None = None
    kept_at: float = 0.0
    stored: tuple[int, int, int] | None = None
    new_at: float = 0.0
    prompt_until: float = 0.0
    has_repaired: bool = False
    all_began: float | None = None
    rest: Rest = field(factory=Rest)
    _surplus_at: float = 0.0
    _is_for_missed: bool = False
    _when: float = 0.0

    def due(self, now: float) -> dict[int, bytes]:
        """The sweeps whose next page should be read now, with their positions."""
        return {} if self.is_held or now < self._when else self.after

    def read(self, reply: Reply, now: float) -> None:
        """Advance a sweep past the page that was read.  The page does not count if the sweep has restarted
        meanwhile."""
        scan = reply.request.scan
        self._when = now + PAGE_PAUSE
        if scan is not None and self.after.get(scan) == reply.request.after:
            del self.after[scan]
            if reply.after is not None:
                self.after[scan] = reply.after

    def begin_surplus_if_due(self, now: float) -> None:
        if SURPLUS in self.after:
            self._surplus_at = now
        elif self.has_missed_surplus or (self.has_met_surplus and now >= self._surplus_at + RESWEEP_INTERVAL):
            self.after[SURPLUS] = b""
            self._surplus_at = now
            self._is_for_missed = self.has_missed_surplus
            self.has_missed_surplus = self.has_met_surplus = False

    def wants_new(self, stored: tuple[int, int, int], now: float) -> bool:
        """Whether it is time for a sweep of the new chunks."""
        interval = PROMPT_INTERVAL if self.new_at < self.prompt_until else RESWEEP_INTERVAL
        return self.stored is None or (stored != self.stored and now >= self.new_at + interval)

    def go_on_with(self, walk: WalkRecord) -> None:
        """Resume the sweep of the chunks at the position in this record, unless it is running and still before that."""
        if walk.stage is Stage.WALKING:
            self.after[SWEEP] = min(walk.at, self.after.get(SWEEP, walk.at))

    @property
    def is_counting(self) -> bool:
        """Whether there may be surplus replicas that no sweep has found yet."""
        return self.has_missed_surplus or (self._is_for_missed and SURPLUS in self.after)


def begin_if_due(
    walk: WalkRecord,
    views: Sequence[NodeView],
    now_ms: int,
    first_unfinished: int,
    wants_new: bool,
    must_rest: bool = False,
    has_repaired: bool = False,
) -> tuple[WalkRecord, bool]:
    """Decide whether a sweep of the chunks begins, given the present nodes.  Returns the updated record, and that
    decision.

    :param first_unfinished: see dfs.metaserver.tables.walks.
    :param wants_new: it is time for a sweep of the new chunks.
    :param must_rest: the routine sweep of all chunks has to wait.
    :param has_repaired: chunks of any age may have got a new piece since the last call.
    """
    known = walk.sweep or SweepRecord()
    staying = [view for view in views if view.state not in (NodeState.DEAD, *LEAVING)]
    racks = {view.rack for view in staying}
    usable = Racks(staying)
    nodes = _checksums([f"{view.number} {view.rack}" for view in staying])
    with_space = _checksums([rack for rack in racks if usable.has(rack)])
    is_routine_due = walk.due_ms <= now_ms and not must_rest

    # A sweep that is due starts at the first chunk, at those that a rack has missed, or at the new ones.
    start = None
    owed = known.owed_from
    is_resting = walk.stage is Stage.RESTING
    has_new_node = not set(nodes) <= set(known.nodes)
    has_regained_rack = not set(with_space) <= set(known.racks)
    if has_new_node or (is_resting and is_routine_due):
        start = b""
    elif owed is not None and has_regained_rack:
        start = owed
    elif wants_new and len(racks) > 1 and is_resting:
        start = known.new_from

    if start is not None:
        at = min(start, walk.at) if walk.stage is Stage.WALKING else start
        due_ms = now_ms + ROUTINE_MS if is_routine_due else walk.due_ms
        walk = evolve(walk, stage=Stage.WALKING, at=at, due_ms=due_ms)

    # What is stored, repaired or swept while a rack takes no chunks is owed another sweep.
    if len(racks) < 2 or all(map(usable.has, racks)):
        owed = None
    else:
        places = [b"" if has_repaired else known.new_from]
        if walk.stage is Stage.WALKING:
            places.append(walk.at)
        if owed is not None:
            places.append(owed)
        owed = min(places)

    new_from = known.new_from if start is None else just_before((first_unfinished, 0))
    return evolve(walk, sweep=SweepRecord(nodes, with_space, new_from, owed)), start is not None


def _checksums(texts: Sequence[str]) -> tuple[int, ...]:
    return tuple(sorted({crc32(text.encode()) for text in texts}))
