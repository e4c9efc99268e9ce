"""Virtual time: a heap of calls, each run when nothing earlier is left.

``twisted.internet.task.Clock`` sorts its list at every call and gives 11,000
events/s with 500 calls pending; this heap gives over 500,000 whatever is pending.

More than half of all calls are due at once (a turn of a reactor, a socket that became ready): they wait in a queue
beside the heap, in which all are due now, since time does not move while it holds any.  What nobody will cancel or
move is posted: it costs a tuple and no ScheduledCall.

Invariants:

- time never goes back, and is exactly a call's time while it runs;
- calls of equal time run in the order of their scheduling (a sequence number breaks ties), so a run is
  the same whatever the hash seed;
- cancelling and rescheduling leave a stale entry (found by its sequence number) and heap and queue are rebuilt, in
  place, when more than half of the heap's length is stale;
- a call of an owner that is no longer ``running`` is dropped, not run: that is how a host's crash silences it.

What a call raises is logged as by a real reactor, and the clock goes on.
"""

from collections import deque
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from math import inf
from typing import Any, Protocol

from twisted.internet.error import AlreadyCalled, AlreadyCancelled
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

_log = Logger()

FEW = 512
"""A heap below this length is not worth a rebuild."""


type Entry = tuple[float, int, "Owner", Callable[..., Any] | None, Any]
"""Time, sequence number, owner; then a function and its arguments, or None and the ScheduledCall that has them."""


class Owner(Protocol):
    """The owner of scheduled calls: a host, whose clock may run fast or slow, or the world."""

    running: bool
    rate: float

    def seconds(self) -> float: ...


@implementer(IDelayedCall)
class ScheduledCall:
    """One scheduled call.  ``time`` is the world's; ``getTime`` tells it by the owner's clock."""

    __slots__ = ("_clock", "arguments", "function", "keywords", "owner", "sequence", "state", "time")

    def __init__(
        self,
        clock: SimulatedClock,
        owner: Owner,
        time: float,
        function: Callable[..., Any],
        arguments: tuple[Any, ...],
        keywords: dict[str, Any],
        sequence: int,
    ) -> None:
        self._clock = clock
        self.owner = owner
        self.time = time
        self.function: Callable[..., Any] | None = function
        self.arguments = arguments
        self.keywords = keywords
        self.sequence = sequence
        self.state = "pending"

    def getTime(self) -> float:
        return self.owner.seconds() + (self.time - self._clock.now) * self.owner.rate

    def cancel(self) -> None:
        self._check_pending()
        self.state = "cancelled"
        self.function = None
        self.arguments = ()
        self._clock.forget(self)

    def delay(self, secondsLater: float) -> None:
        self._check_pending()
        self._clock.move(self, self.time + secondsLater / self.owner.rate)

    def reset(self, secondsFromNow: float) -> None:
        self._check_pending()
        self._clock.move(self, self._clock.now + secondsFromNow / self.owner.rate)

    def active(self) -> bool:
        return self.state == "pending"

    def make(self) -> None:
        """Call the scheduled function.  The clock does this when it is due."""
        self.state = "called"
        function = self.function
        assert function is not None
        if self.keywords:
            function(*self.arguments, **self.keywords)
        else:
            function(*self.arguments)

    def _check_pending(self) -> None:
        if self.state == "cancelled":
            raise AlreadyCancelled
        if self.state == "called":
            raise AlreadyCalled


@implementer(IReactorTime)
class SimulatedClock:
    """The virtual clock of the world, with all calls that are scheduled on it.  ``now`` is seconds since the world
    began.

    :ivar events: how many calls have run.
    """

    running = True
    rate = 1.0

    def __init__(self) -> None:
        self.now = 0.0
        self.events = 0
        self._heap: list[Entry] = []
        self._at_once: deque[Entry] = deque()
        self._sequence = 0
        self._stale = 0

    def seconds(self) -> float:
        return self.now

    def callLater(self, delay: float, callable: Callable[..., Any], *args: Any, **kwargs: Any) -> ScheduledCall:
        return self.schedule(self, delay, callable, args, kwargs)

    def getDelayedCalls(self) -> list[ScheduledCall]:
        return self.pending()

    def schedule(
        self, owner: Owner, delay: float, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> ScheduledCall:
        """Schedule a call of ``owner`` after ``delay`` seconds of the world's time, which must be at least 0."""
        self._sequence = sequence = self._sequence + 1
        time = self.now + delay
        call = ScheduledCall(self, owner, time, function, args, kwargs, sequence)
        if delay > 0:
            heappush(self._heap, (time, sequence, owner, None, call))
        else:
            self._put((time, sequence, owner, None, call), delay)
        return call

    def post(self, owner: Owner, delay: float, function: Callable[..., Any], *args: Any) -> None:
        """Schedule a call that cannot be cancelled or moved, which is cheaper than ``schedule``."""
        self._sequence = sequence = self._sequence + 1
        if delay > 0:
            heappush(self._heap, (self.now + delay, sequence, owner, function, args))
        else:
            self._put((self.now, sequence, owner, function, args), delay)

    def post_at(self, time: float, function: Callable[..., Any], *args: Any) -> None:
        """Schedule a call of the world at exactly ``time``, or now if that is past.  A delay would be rounded."""
        self._sequence = sequence = self._sequence + 1
        heappush(self._heap, (max(time, self.now), sequence, self, function, args))

    def _put(self, entry: Entry, delay: float) -> None:
        if delay > 0:
            heappush(self._heap, entry)
        elif delay == 0:
            self._at_once.append(entry)
        else:
            raise ValueError(f"a delay of {delay} s is in the past")

    def pending(self, owner: Owner | None = None) -> list[ScheduledCall]:
        """Return the scheduled calls that can be cancelled, in order: those of one owner, or all."""
        return [
            entry[4]
            for entry in sorted([*self._heap, *self._at_once], key=_place)
            if entry[3] is None and _lives(entry) and (owner is None or entry[2] is owner)
        ]

    def hold(self, owner: Owner, end: float) -> None:
        """Postpone all of an owner's calls that are due before ``end`` to that time.  They keep their order."""
        mine = sorted((entry for entry in [*self._heap, *self._at_once] if entry[2] is owner), key=_place)
        early = [entry for entry in mine if entry[0] < end and _lives(entry)]
        posted = {entry[1] for entry in early if entry[3] is not None}
        self._keep(lambda entry: entry[1] not in posted)
        for _, _, _, function, what in early:
            if function is None:
                self.move(what, end)
            else:
                self.post(owner, end - self.now, function, *what)

    def forget(self, call: ScheduledCall) -> None:
        """Mark the heap entry of a cancelled or moved call as stale.  Only ScheduledCall and the clock use this."""
        call.sequence = 0
        self._stale += 1
        if self._stale > FEW and self._stale * 2 > len(self._heap):
            self._keep(_lives)
            self._stale = 0

    def _keep(self, wanted: Callable[[Entry], bool]) -> None:
        """Drop the entries that are not ``wanted``.  The heap and the queue are changed in place, since a running loop
        may hold them.
        """
        self._heap[:] = [entry for entry in self._heap if wanted(entry)]
        heapify(self._heap)
        at_once = [entry for entry in self._at_once if wanted(entry)]
        self._at_once.clear()
        self._at_once.extend(at_once)

    def move(self, call: ScheduledCall, time: float) -> None:
        """Move a scheduled call to another time, or to now if that is past."""
        self.forget(call)
        call.time = max(time, self.now)
        call.sequence = self._sequence = self._sequence + 1
        heappush(self._heap, (call.time, call.sequence, call.owner, None, call))

    def step(self) -> bool:
        """Run the next call, moving time to it; False when none is left."""
        before = self.events
        self.run_until_true(lambda: self.events > before, inf)
        return self.events > before

    def advance(self, seconds: float) -> None:
        """Run all calls of the next ``seconds``."""
        self.run_until(self.now + seconds)

    def run_until(self, time: float) -> None:
        """Run all calls that are due by ``time``, also those scheduled meanwhile, and then set the clock to it."""
        self.run_until_true(_never, time)
        if time > self.now:
            self.now = time

    def run_until_true(self, condition: Callable[[], Any], limit: float) -> bool:
        """Run the calls that are due by ``limit`` until a condition holds, which is tested before each.  Returns
        whether it does.
        """
        heap = self._heap
        at_once = self._at_once
        while not condition():
            while True:  # to the next that is to run: stale ones and those of dead owners are gone
                if at_once and (not heap or heap[0][0] > self.now or heap[0][1] > at_once[0][1]):
                    if self.now > limit:
                        return False
                    entry = at_once.popleft()
                elif heap and heap[0][0] <= limit:
                    entry = heappop(heap)
                else:
                    return False
                time, sequence, owner, function, what = entry
                if function is None and what.sequence != sequence:
                    self._stale -= 1
                elif owner.running:
                    break
            self.now = time
            self.events += 1
            try:
                if function is not None:
                    function(*what)
                else:
                    what.make()
            except Exception:  # noqa: BLE001 - as a reactor does: one call's error is not the next one's
                _log.failure("a call failed at {now:.6f}", now=self.now)
        return True


def _never() -> bool:
    return False


def _place(entry: Entry) -> tuple[float, int]:
    return entry[:2]


def _lives(entry: Entry) -> bool:
    """Whether a heap entry is still to run: its call was neither cancelled nor moved."""
    return entry[2].running and (entry[3] is not None or entry[4].sequence == entry[1])
