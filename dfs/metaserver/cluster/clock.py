"""Cluster time: milliseconds since the founding, by the leaders' monotonic clocks (doc/adr/idle-disks.md).

Each command carries the leader's time into the tables.  An idle cluster writes nothing, so its time goes on in memory:
the leader counts it, and the other members ask the leader and count on from there.  The next leader continues where its
own count stands.  Only if that member has just started, the time since the last entry is lost like an outage.

Cluster time never runs fast.  It stands still while nobody leads, and a process that was stopped for an hour counts
MAX_STEP_MS for that.
"""

from collections.abc import Callable
from contextlib import suppress

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime

from dfs.metaserver.apply.machine import MAX_STEP_MS, MetadataMachine
from dfs.metaserver.cluster.peers import Peers
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import ListNodes, NodePage
from dfs.raft.interfaces import RaftStatus
from dfs.runtime.periodic import Ticker

INTERVAL = 1.0
MAX_LAG_MS = 2_000
"""So far the time in the tables may be behind, and still counts as up to date."""
RESYNC_INTERVAL = 30.0
"""Seconds after which a follower asks the same leader for the time again."""


class ClusterClock:
    """One member's estimate of cluster time.  Pure: ``now`` is always monotonic seconds."""

    def __init__(self, now: float) -> None:
        self._base_ms = 0.0
        self._since = now
        self._runs = False
        self._term = 0  # of the leader whose time it continues
        self._applied_ms = 0

    def now_ms(self, now: float) -> int:
        """The cluster time.  It is at least 1, because a session created at 0 would count as expired."""
        return max(1, int(self._exact_ms(now)))

    def _exact_ms(self, now: float) -> float:
        return self._base_ms + (min((now - self._since) * 1000, MAX_STEP_MS) if self._runs else 0)

    def tick(self, now: float, runs: bool) -> None:
        """Advance the clock.  Call this more often than every MAX_STEP_MS, or time is lost.

        :param runs: whether the time from now on counts.
        """
        self._base_ms = self._exact_ms(now)
        self._since = now
        self._runs = runs

    def synchronize(self, time_ms: int, term: int, now: float) -> None:
        """Set the clock to the time of the leader of ``term``."""
        self._base_ms = time_ms
        self._since = now
        self._term = term

    def applied(self, time_ms: int, term: int, now: float) -> None:
        """Adjust the clock to the time in the tables, whose last entry has this term.

        A command of a later leader can also set the count back.  That leader may have lost time, and what it stored
        since would otherwise seem older than it is.
        """
        if time_ms != self._applied_ms and (term > self._term or time_ms > self.now_ms(now)):
            self.synchronize(time_ms, max(term, self._term), now)
        self._applied_ms = time_ms

    def lead(self, term: int, now: float) -> None:
        """
        Start the clock on becoming leader.  Its first command changes the tables' time, by which the others notice it.
        """
        self.synchronize(max(self.now_ms(now), self._applied_ms + 1), term, now)
        self._runs = True


class Timekeeper:
    """Keeps this member's clock going, and in step with the tables and the leader.

    :ivar is_held: whether the time is to stand still although this member leads.
    """

    def __init__(
        self, reactor: IReactorTime, machine: MetadataMachine, raft: Callable[[], RaftStatus], peers: Peers
    ) -> None:
        self._seconds = reactor.seconds
        self._machine = machine
        self._raft = raft
        self._peers = peers
        self._clock = ClusterClock(self._seconds())
        self.ticker = Ticker(reactor, INTERVAL, self._tick, "cluster time")
        self._held_ms = 0
        self._synced_term = 0
        self._synced_at = 0.0
        self._asking: Deferred[None] | None = None
        self.is_held: Callable[[], bool] = lambda: False

    def start(self) -> None:
        self.ticker.start(now=True)

    def stop(self) -> None:
        """Stop the ticker.  Idempotent."""
        self.ticker.stop()

    def now_ms(self) -> int:
        """Cluster time.  Within one leadership it never goes back."""
        now = self._seconds()
        self._clock.applied(*self._machine.time, now)
        return self._clock.now_ms(now)

    def running_ms(self) -> int:
        """Like :meth:`now_ms`, but it goes on while this leader holds the time.  It must not be stored."""
        return self.now_ms() + self._held_ms

    def unrecorded_ms(self) -> int:
        """How far the time in the tables lags behind cluster time."""
        return self.now_ms() - self._machine.time[0]

    def lead(self, term: int) -> None:
        """Start the clock, once this member leads and has applied all entries of former leaders."""
        self.now_ms()
        self._clock.lead(term, self._seconds())

    async def follow(self) -> None:
        """Ask the leader for the cluster time, unless this member leads or has asked lately."""
        raft = self._raft()
        if raft.leader is None or not self._should_ask(raft):
            return
        with suppress(DFSError, CancelledError):  # its own count serves until the next try
            page = await self._peers.ask(raft.leader, ListNodes(0, 1), NodePage)
            if self._raft().term == raft.term:
                self._synced_term = raft.term
                self._synced_at = self._seconds()
                self._clock.synchronize(page.cluster_time_ms, raft.term, self._synced_at)

    def _should_ask(self, raft: RaftStatus) -> bool:
        is_fresh = raft.term == self._synced_term and self._seconds() - self._synced_at < RESYNC_INTERVAL
        return not is_fresh and raft.leader not in (None, raft.node)

    def _tick(self, ticks: int) -> None:
        raft = self._raft()
        self.now_ms()
        is_held_here = raft.leader == raft.node and self.is_held()
        if is_held_here:
            self._held_ms += min(int(ticks * INTERVAL * 1000), MAX_STEP_MS)
        self._clock.tick(self._seconds(), runs=raft.leader is not None and not is_held_here)
        if self._should_ask(raft) and (self._asking is None or self._asking.called):
            self._asking = Deferred.fromCoroutine(self.follow())
