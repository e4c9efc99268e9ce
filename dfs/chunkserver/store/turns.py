"""Jobs take turns at their disk, so that each reads a long run without a seek.

Several jobs read from one disk at once, a MiB at a time.  Side by side they make a spinning disk seek for two thirds
of its time, and every sync and every client waits behind all of them.  So one job has the *turn*, and keeps it from
one call to the next.  While others wait, the turn ends

- when the job is done with its replica;
- when the job makes no further call within MAX_PAUSE, as when its peer is slow;
- when its time is over, even in the middle of a call.  So a call that hangs holds up no other.

Clients take no turns.  They find about one read of a heal before them in the disk's queue.

Rejected: reading 8 MiB with one call.  Each reader would hold that much memory, a client would wait for all of it, and
a bad sector would have to be sought in a second pass.
"""

import math
from collections.abc import Awaitable, Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.chunkserver.files.reader import READ

TURN_SECONDS = 0.15
"""Seconds of one turn.  A spinning disk moves about 20 MiB in that time, and needs less than a tenth of it to seek."""

ROUND_SECONDS = 2.0
"""Seconds that the waiting jobs share.  Many get shorter turns, because a silent source is given up after ten."""

MAX_PAUSE = 0.01
"""Seconds for which the disk waits for the next call of a turn.  A seek would cost as much."""


class Turn:
    """One job's place in the turns of a disk.  Make one call at a time, and end with :meth:`leave`.

    :param turns: None if it takes no turns, so that every call begins at once.
    """

    def __init__(self, turns: Turns | None) -> None:
        self._turns = turns

    async def run[T](self, call: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        """Make a call in this job's turn, and return its result."""
        if self._turns is None:
            return await call(*arguments)
        await self._turns.enter(self)
        try:
            return await call(*arguments)
        finally:
            self._turns.pause(self)

    def leave(self) -> None:
        """Give the disk to the next job.  Idempotent."""
        if self._turns is not None:
            self._turns.leave(self)


NO_TURN = Turn(None)


class Turns:
    """Gives one disk to its jobs in turn, first come, first served."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._holder: Turn | None = None
        self._began = 0.0
        self._paused_since = math.inf
        self._waiting: dict[Turn, Deferred[None]] = {}  # in the order of arrival
        self._timer: IDelayedCall | None = None
        self._is_stopped = False

    def turn_for(self, length: int) -> Turn:
        """A place for a job that reads so many bytes.  It takes no turns if one call does for them."""
        return Turn(self) if length > READ else NO_TURN

    def stop(self) -> None:
        """Let all jobs go on at once.  One that waits uses no thread, so a stopping server would take the disk for
        idle.
        """
        self._is_stopped = True
        while self._waiting:
            self._pass_on()

    async def enter(self, turn: Turn) -> None:
        """Wait until a job may begin a call."""
        if self._is_stopped:
            return
        if self._holder is None and not self._waiting:
            self._begin(turn)
        elif self._holder is not turn:
            waiting = self._waiting[turn] = Deferred(lambda _: self.leave(turn))
            self._set_timer()
            await waiting
        self._paused_since = math.inf
        self._set_timer()

    def pause(self, turn: Turn) -> None:
        """Note that a job's call has ended."""
        if self._holder is turn:
            self._paused_since = self._clock.seconds()
            self._set_timer()

    def leave(self, turn: Turn) -> None:
        """Note that a job makes no further call."""
        self._waiting.pop(turn, None)
        if self._holder is turn:
            self._holder = None
        self._set_timer()

    def _set_timer(self) -> None:
        """Set the timer for the end of the turn, if anybody waits for that."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        if self._waiting:
            self._timer = self._clock.callLater(max(0.0, self._end() - self._clock.seconds()), self._pass_on)

    def _end(self) -> float:
        if self._holder is None:
            return -math.inf
        seconds = min(TURN_SECONDS, ROUND_SECONDS / len(self._waiting))
        return min(self._began + seconds, self._paused_since + MAX_PAUSE)

    def _pass_on(self) -> None:
        turn = next(iter(self._waiting))
        self._begin(turn)
        self._waiting.pop(turn).callback(None)

    def _begin(self, turn: Turn) -> None:
        self._holder = turn
        self._began = self._clock.seconds()
