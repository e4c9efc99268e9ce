"""The state that all kinds of fault share: the cluster, the random choices, the record of faults, and timers that end
them.

Each fault is a numbered decision that draws from a generator of its own, what follows from it later too.  So a run
can leave decisions out without changing what the others draw: that is how a failing run is made smaller (a shrinker's
work).  A kind of fault draws from ``ground.dice``, ends by :meth:`FaultContext.later`, tells what it does by
:meth:`FaultContext.note`, and need not care.
"""

from collections import Counter
from collections.abc import Callable

from attrs import frozen

from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.world.dice import Dice

SOON_DEAD = 3.0
"""Seconds after which a silent server is dead in most runs; faults end after times that go with it."""


@frozen
class Decision:
    """One entry of the schedule of faults: its number, its time, and what was done."""

    number: int
    time: float
    what: str

    def __str__(self) -> str:
        return f"{self.number}: {self.time:.3f} {self.what}"


class FaultContext:
    """The cluster, the random choices and the bookkeeping that every kind of fault uses.

    :ivar counts: how often each kind came.
    :ivar schedule: what was done, in order; a decision may do several things, or nothing.
    :ivar dice: the random choices of the present decision.
    :ivar active: whether faults still come; False after the last one.
    :ivar broken: names of servers whose machine must be restarted before they can run again.
    :ivar excused: names of servers that a fault may have made end by themselves.
    :ivar squeezed: names of members whose disk was made smaller than its content: they may end for lack of space.
    :ivar highest: the protocol version of the last upgrade.
    :ivar retired: names of servers whose disk is lost for good: they never run again.
    :ivar violations: broken promises that were seen, one message each.
    """

    def __init__(self, cluster: SimulatedCluster) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.dice = self.dice_of(0)
        self.counts: Counter[str] = Counter()
        self.schedule: list[Decision] = []
        self.active = False
        self.broken: dict[str, None] = {}
        self.excused: dict[str, None] = {}
        self.squeezed: set[str] = set()
        self.highest = 1
        self.retired: dict[str, None] = {}
        self.violations: list[str] = []
        self._number = 0

    def dice_of(self, number: int) -> Dice:
        """Return the source of random choices for the fault of this number."""
        return Dice(self.world.random(f"fault {number}"))

    def deciding(self, number: int, dice: Dice, act: Callable[[], object]) -> None:
        """Call ``act`` as part of the fault of this number, with that fault's random choices."""
        self._number = number
        self.dice = dice
        act()

    def note(self, kind: str, what: str) -> None:
        """Count a fault, and put it in the trace."""
        self.counts[kind] += 1
        self.schedule.append(Decision(self._number, self.world.clock.now, f"{kind} {what}"))
        self.world.note(f"fault {kind} {what}")

    def violated(self, message: str) -> None:
        """Record a broken promise."""
        self.violations.append(message)
        self.world.note(f"VIOLATION {message}")

    def later(self, low: float, high: float, end: Callable[[], object]) -> None:
        """Call ``end`` after a random time between two bounds, unless all faults have ended before.  Where servers
        take longer to count as dead, the time is longer too."""
        pace = self.cluster.settings.dead_after / SOON_DEAD
        self.world.clock.callLater(self.dice.between(low * pace, high * pace), self.bound(end))

    def bound(self, act: Callable[[], object]) -> Callable[[], None]:
        """Wrap ``act`` so that a later call counts as part of the present fault.  It does nothing once the faults have
        ended.
        """
        number = self._number
        dice = self.dice

        def do() -> None:
            if self.active:
                self.deciding(number, dice, act)

        return do

    def start(self, node: SimulatedNode) -> None:
        """Start a server, unless its disk is broken or it has left the cluster."""
        away = node.name in self.broken or node.name in self.retired
        if not away and node.name in self.cluster.nodes:
            node.start()

    def any_node(self) -> SimulatedNode:
        """Pick a random server."""
        return self.dice.pick(list(self.cluster.nodes.values()))

    def pair(self) -> tuple[str, str]:
        """Pick the names of two different hosts at random."""
        names = list(self.world.hosts)
        one = self.dice.pick(names)
        return one, self.dice.pick([name for name in names if name != one])

    def ip(self, name: str) -> str:
        """Return the IP address of the host of this name."""
        return self.world.hosts[name].ip
