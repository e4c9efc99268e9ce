"""Detects forks: whether one state of the metadata descends from another (doc/adr/lineage.md).  Pure.

A new leader begins a *run*, which gets a random id, unless its own process has begun the latest one.  So two copies of
a state that both go on never share a run again, whatever their clocks, terms and counters say.  A *change* is a command
that a client asked for.  One state contains another if it has all its changes.

A state lists only its latest runs.  One from before all of them is *too old* to compare, which is no sign of a fork.
"""

import enum
from bisect import bisect_left
from typing import Annotated

from attrs import evolve

from dfs.codec.compile import Codec
from dfs.codec.fields import U64, AtMost, Since
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_8
from dfs.protocol.tally import Tallies

RUNS_LIMIT = 512
"""The most runs that the formats can hold."""

MAX_RUNS = RUNS_LIMIT
"""The tables keep so many.  Only this module reads it, so that a simulation can lower it."""

EVIDENCE_RUNS = 64
"""How many runs a member's file keeps."""

POSITION_RUNS = 8
"""How many runs a position keeps."""


def newest[T](per_run: tuple[T, ...]) -> tuple[T, ...]:
    """Cut a list that grows with each run to what the tables keep of it."""
    return per_run[-MAX_RUNS:]


class Order(enum.Enum):
    """How another state relates to ours."""

    CONTAINED = "ours has all its changes"
    AHEAD = "it has all our changes, and more"
    FORKED = "each has changes that the other lacks"


@record
class Run:
    """A stretch of the log that one leader's process began, known by a random id.

    :ivar index: of its first log entry.  The run at 0 stands for all that a cluster did before it kept runs.  Its id
        is the cluster's epoch, and each of its entries counts as a change.
    :ivar changes: how many came before it.
    :ivar time_ms: the cluster time of its beginning.  ``wall_ms`` is the wall time, which is only shown.
    :ivar first_id: every file with a lower id was committed or had ended before it.
    :ivar term: of the entry before it, which its leader has written.
    """

    id: U64
    index: U64 = 0
    changes: U64 = 0
    time_ms: U64 = 0
    wall_ms: U64 = 0
    first_id: U64 = 1
    term: U64 = 0


@record
class Lineage:
    """The ancestry of a state of the metadata: its latest runs, the oldest first, and how far the last one has come.

    :ivar changed_ms: the cluster time of its last change.
    :ivar term: of the entry at ``index``.
    :ivar tallies: of its latest changes, as far as the member that tells this has counted them.
    """

    runs: Annotated[tuple[Run, ...], AtMost(RUNS_LIMIT)] = ()
    index: U64 = 0
    changes: U64 = 0
    changed_ms: U64 = 0
    term: U64 = 0
    tallies: Annotated[Tallies, Since(LEVEL_8)] = ()

    @property
    def has_runs(self) -> bool:
        """Whether the cluster records runs, which it does once all its members have had LINEAGE_LEVEL."""
        return bool(self.runs and self.runs[-1].index)

    @property
    def is_position(self) -> bool:
        """Whether this names no log entry, like a result of :meth:`position`."""
        return not self.index

    @property
    def changed_run(self) -> Run | None:
        """The run in which the last change was made, or None if that run is no longer listed."""
        return self.runs[count - 1] if (count := self._until_change) else None

    @property
    def stage(self) -> tuple[tuple[Run, ...], Run | None]:
        """A value that changes when a run begins, and at the run's first change.  Fork evidence is written at once
        then.
        """
        return self.runs[-1:], self.changed_run

    @property
    def _until_change(self) -> int:
        return bisect_left(self.runs, self.changes, key=lambda run: run.changes)

    @property
    def changed_at(self) -> int:
        """The wall time of its last change in ms, or 0 if that is not known."""
        return _wall_ms(run, self.changed_ms) if (run := self.changed_run) else 0

    def tail(self, count: int = EVIDENCE_RUNS) -> Lineage:
        return evolve(self, runs=self.runs[-count:])

    def position(self) -> Lineage:
        """A shortened lineage to keep as fork evidence: some runs up to the last change.  The latest run is among them
        too, because a cluster that only reads goes on to drop the others.
        """
        end = self._until_change
        runs = *self.runs[max(0, end - POSITION_RUNS) : end], *self.runs[end:][-1:]
        return Lineage(runs, 0, self.changes, self.changed_ms)


LINEAGE_CODEC: Codec[Lineage] = Codec(Lineage, 1)
"""Encodes a lineage for the files that keep fork evidence."""


def without_runs(epoch: int, index: int) -> Lineage:
    """The lineage of a state whose cluster keeps no runs yet."""
    return Lineage((Run(epoch),), index, index)


@record
class Parting:
    """The point at which two states of the metadata diverged.

    :ivar changes: how many they share; 0 if they list no common run.
    :ivar wall_ms: 0 if it is not known.
    :ivar first_id: the other state has no file with a lower id that ours has never had.
    """

    changes: int = 0
    wall_ms: int = 0
    first_id: int = 1


def parting(ours: Lineage, theirs: Lineage) -> Parting:
    """Find the point at which two lineages diverged: the end of the latest run that both list."""
    positions = {run: at for at, run in enumerate(theirs.runs)}
    for at in reversed(range(len(ours.runs))):
        if (run := ours.runs[at]) in positions:
            changes, time_ms = min(_end(ours, at), _end(theirs, positions[run]))
            return Parting(changes, _wall_ms(run, time_ms), ours.runs[at : at + 2][-1].first_id)
    return Parting()


def compare(ours: Lineage, theirs: Lineage) -> Order:
    """Compare another state's lineage with ours.  Only a state that is CONTAINED may be replaced by ours, and only one
    that is AHEAD may replace ours.
    """
    shared = parting(ours, theirs).changes
    if theirs.changes <= shared:
        return Order.CONTAINED
    return Order.AHEAD if ours.changes <= shared else Order.FORKED


def contains(ours: Lineage, theirs: Lineage) -> bool:
    """Whether ours is proven to have all their changes."""
    return compare(ours, theirs) is Order.CONTAINED


def is_too_old(ours: Lineage, theirs: Lineage) -> bool:
    """Whether their state is from before all runs that ours still lists, so that the two cannot be compared.

    Every ancestor of ours gets there in time.  A state with more changes, a later entry or a later term than our oldest
    run began with is no ancestor, and so is not too old.
    """
    if len(ours.runs) < MAX_RUNS or not theirs.runs:
        return False
    oldest = ours.runs[0]
    last = theirs.runs[-1]
    return last.index < oldest.index and last.term <= oldest.term and theirs.changes <= oldest.changes


def supersedes(ours: Lineage, theirs: Lineage) -> bool:
    """Whether nothing shows a change of theirs that ours lacks: it is contained, or too old.  That is no proof."""
    return contains(ours, theirs) or is_too_old(ours, theirs)


def is_prefix(earlier: Lineage, later: Lineage) -> bool:
    """Whether the log of ``later`` goes on from that of ``earlier``, also in the entries that are no changes."""
    if not earlier.runs or earlier.runs[-1] not in later.runs:
        return False
    if following := later.runs[later.runs.index(earlier.runs[-1]) + 1 :]:
        run = following[0]  # the no-op before it may have the index of another entry of ``earlier``
        is_before = earlier.index + 1 < run.index or (earlier.index + 1, earlier.term) == (run.index, run.term)
        return is_before and earlier.changes <= run.changes
    return earlier.index <= later.index


def have_parted(one: Lineage, other: Lineage) -> bool:
    """Whether two members have applied different entries, so that Raft cannot bring them together."""
    return one.has_runs and other.has_runs and not is_prefix(one, other) and not is_prefix(other, one)


def _end(lineage: Lineage, at: int) -> tuple[int, int]:
    """The number of changes and the cluster time at the end of the lineage's run with the index ``at``."""
    if following := lineage.runs[at + 1 : at + 2]:
        return following[0].changes, following[0].time_ms
    return lineage.changes, lineage.changed_ms


def _wall_ms(run: Run, time_ms: int) -> int:
    return run.wall_ms and run.wall_ms + max(0, time_ms - run.time_ms)
