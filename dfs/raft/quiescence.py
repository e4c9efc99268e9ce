"""Members that all run in one process stop their ticks while they have nothing to do (doc/adr/idle-servers.md).

Heartbeats tell the members that the others still run.  Members that share an event loop see that without a message,
and none of them can stall alone.  So an idle group *quiesces*: nobody ticks, sends heartbeats or expects them.
Any input to any member wakes all of them, and so does the end of a member.

The core does not know of this.  For it no time passes, and Raft's safety never depends on time.
"""

from collections.abc import Callable, Sequence
from typing import Any

from attrs import frozen

from dfs.runtime.periodic import IDLE_TEMPO, Ticker

QUIESCE_AFTER = 3.0
"""Seconds without work.  By then the followers have applied everything, and the log has its commit marker."""

CHECK_INTERVAL = 1.0


@frozen
class LocalMember:
    """A Raft member as other members in the same process see it, without messages.

    :ivar followed: returns the leader that it follows, and its term.
    """

    followed: Callable[[], tuple[str | None, int]]
    quiescence: Quiescence


class Quiescence:
    """Stops and starts the ticks of one member.  It reaches the others through their own reactors.

    :param ticker: of the member's ticks.
    :param upkeep: is called at each CHECK_INTERVAL in their place, with the seconds that have passed.
    :ivar is_quiescent: the ticks have stopped.
    :ivar resting: other tickers of the member, of one second each.  They slow down to IDLE_TEMPO meanwhile.
    """

    def __init__(self, reactor: Any, ticker: Ticker, upkeep: Callable[[float], None]) -> None:
        self.is_quiescent = False
        self.resting: Sequence[Ticker] = ()
        self._reactor = reactor
        self._ticker = ticker
        self._upkeep = upkeep
        self._checker = Ticker(reactor, CHECK_INTERVAL, self._check, f"{ticker.name} at rest")
        self._group: Sequence[Quiescence] = ()  # with this member; empty unless it is quiescent
        self._has_stopped = False
        self._worked_at = reactor.seconds()
        self._checked_at = 0.0

    @property
    def is_idle(self) -> bool:
        """Whether this member has had no work but heartbeats for QUIESCE_AFTER seconds."""
        return not self._has_stopped and self._reactor.seconds() - self._worked_at >= QUIESCE_AFTER

    def begin(self, others: Sequence[Quiescence]) -> bool:
        """Stop the ticks of the whole group if all its members are idle, and return whether they are.  Only the leader
        calls this.

        :param others: all other members.  They must follow this one.
        """
        group = (self, *others)
        if not all(each.is_idle for each in group):
            return False
        for each in group:
            each._reactor.callFromThread(each._quiesce, group)
        return True

    def wake(self) -> None:
        """Note that this member has work, and restart the ticks of the whole group if they had stopped."""
        self._worked_at = self._reactor.seconds()
        if self.is_quiescent:
            group = self._group
            self._resume()
            self._resume_others(group)

    def stop(self) -> None:
        """Wake the group because this member is stopping.  The others count its silence from now on."""
        self._has_stopped = True
        self.wake()

    def _quiesce(self, group: Sequence[Quiescence]) -> None:
        if not self.is_idle:  # work has come since the leader looked
            self._resume_others(group)
            return
        self.is_quiescent = True
        self._group = group
        self._checked_at = self._reactor.seconds()
        self._ticker.stop()
        self._checker.start()
        for each in self.resting:
            each.rest(IDLE_TEMPO)

    def _resume(self) -> None:
        self._worked_at = self._reactor.seconds()
        if self.is_quiescent:
            self.is_quiescent = False
            self._group = ()
            self._checker.stop()
            if not self._has_stopped:
                self._ticker.start()
            for each in self.resting:
                each.rest(1)

    def _resume_others(self, group: Sequence[Quiescence]) -> None:
        for each in group:
            if each is not self:
                each._reactor.callFromThread(each._resume)

    def _check(self, intervals: int) -> None:
        """Run the periodic upkeep while quiescent, and wake the group if a member's reactor has silently stopped.
        Normally that member's closed connections wake the others.
        """
        self._checked_at = self._reactor.seconds()
        if not all(each._is_running for each in self._group):
            self.wake()
        self._upkeep(intervals * CHECK_INTERVAL)

    @property
    def _is_running(self) -> bool:
        return bool(self._reactor.running) and self._reactor.seconds() - self._checked_at < 2 * CHECK_INTERVAL
