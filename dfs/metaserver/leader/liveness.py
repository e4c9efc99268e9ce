"""The state of the failure detector: which chunk servers this leader takes for alive, suspect or dead.  Pure.

Suspect is an opinion of this leader alone; dead is recorded by a command.  A new leader has heard nobody yet, so every
node has the full timeout from the leader's first moment.  A node that is recorded as dead and sends a heartbeat
is back.  A node that has said that it stops is suspect at once, until another process registers for it.

One folder run by two processes shows as two boots under one incarnation: the boot that registered last counts; a
heartbeat of an earlier one is a conflict.

Silence counts only while this server listens: the time for which this process itself stood still counts against nobody.
"""

import enum

from attrs import define, field

from dfs.protocol.values import NodeState

GRACE = 0.5  # seconds by which a check of the nodes may be late: more, and this process stood still
_FORMER_BOOTS = 4


class Beat(enum.Enum):
    """How the leader should treat the sender of a heartbeat."""

    OK = "ok"
    RETURNED = "returned"  # recorded as dead: propose NodeReturned
    REGISTER = "register"  # never registered with this leader: ask for it
    CONFLICT = "conflict"  # a second process runs on the same folder: refuse it, alarm


@define
class _Node:
    heard: float
    dead: bool
    boot: bytes = b""
    has_stopped: bool = False  # the process ``boot`` has said so
    former: list[bytes] = field(factory=list)
    claim: tuple[bytes, float] = (b"", 0.0)  # a process that wants to take over, and since when


class Liveness:
    """
    Tracks which chunk servers are alive, during one leadership.  Times are monotonic seconds.

    :param suspect_after: seconds of silence, DFS_SUSPECT_AFTER; ``dead_after``: DFS_DEAD_AFTER.
    """

    def __init__(self, suspect_after: float, dead_after: float) -> None:
        self._suspect_after = suspect_after
        self._dead_after = dead_after
        self._nodes: dict[int, _Node] = {}
        self._next_check: float | None = None

    def known(self, number: int, dead: bool, now: float) -> None:
        """Note whether the tables record a node as dead.  A node that is new to this leader, or back from the dead,
        gets a full timeout.  Otherwise its timeout keeps running.
        """
        node = self._nodes.get(number)
        if node is None:
            self._nodes[number] = _Node(now, dead)
        else:
            if node.dead and not dead:
                node.heard = now
            node.dead = dead

    def forget(self, number: int) -> None:
        """Forget a node that was removed."""
        self._nodes.pop(number, None)

    def registered(self, number: int, boot: bytes, now: float) -> None:
        """Make this process the current one of its node, after its registration was applied."""
        node = self._nodes.setdefault(number, _Node(now, False))
        if node.boot and node.boot != boot:
            node.former = [*node.former, node.boot][-_FORMER_BOOTS:]
        if boot in node.former:
            node.former.remove(boot)
        node.has_stopped = node.has_stopped and node.boot == boot
        node.boot = boot
        node.heard = now
        node.dead = False
        node.claim = (b"", 0.0)

    def stops(self, number: int, boot: bytes, now: float) -> None:
        """Note that a process stops in order.  The notice of one that another has replaced is ignored."""
        node = self._nodes.get(number)
        if node is not None and node.boot in (boot, b""):
            node.boot = boot
            node.has_stopped = True
            node.heard = now

    def has_stopped(self, number: int) -> bool:
        """Whether the node's latest process has told this leader that it stops."""
        node = self._nodes.get(number)
        return node is not None and node.has_stopped

    def boot(self, number: int) -> bytes:
        """The boot id of the process that registered last for a node, or b"" if none has."""
        node = self._nodes.get(number)
        return b"" if node is None else node.boot

    def claim(self, number: int, boot: bytes, now: float) -> float:
        """Note that another process wants to take over a node, and return since when it has."""
        node = self._nodes.setdefault(number, _Node(now, False))
        if node.claim[0] != boot:
            node.claim = boot, now
        return node.claim[1]

    def heard(self, number: int, boot: bytes, now: float) -> Beat:
        """Record a heartbeat, and return how to treat its sender."""
        node = self._nodes.get(number)
        if node is None:
            return Beat.REGISTER
        if boot in node.former:
            return Beat.CONFLICT
        if node.boot != boot:
            return Beat.REGISTER
        node.heard = now
        return Beat.RETURNED if node.dead else Beat.OK

    def spoke(self, number: int, now: float) -> None:
        """
        Count a message other than a heartbeat as a sign of life, if it came with the node's incarnation.  Only a
        heartbeat brings back a node that is recorded as dead.
        """
        node = self._nodes.get(number)
        if node is not None and not node.dead:
            node.heard = now

    def give_up(self, number: int, now: float) -> None:
        """Make a node's timeout expire now."""
        if (node := self._nodes.get(number)) is not None:
            node.heard = min(node.heard, now - self._dead_after)

    def heard_last(self, number: int) -> float:
        """When the node was heard last; 0 for one that is not known."""
        node = self._nodes.get(number)
        return 0.0 if node is None else node.heard

    def begin_check(self, now: float) -> float:
        """Begin a check of all nodes, and return for how many seconds this process stood still.  A late check means
        that it was stopped, swapped out or busy, with heartbeats unread in its sockets.  So every node gets that time
        back.
        """
        late = now - self._next_check if self._next_check is not None else 0.0
        if late <= GRACE:
            return 0.0
        for node in self._nodes.values():
            node.heard = min(now, node.heard + late)
        return late

    def next_check(self, when: float) -> None:
        """Set when the next check of the nodes is due."""
        self._next_check = when

    def may_become_suspect(self, by: float) -> bool:
        """Whether a node that is not dead will be suspect at that time, unless it is heard before."""
        return any(not node.dead and by - node.heard >= self._suspect_after for node in self._nodes.values())

    def newly_dead(self, now: float) -> tuple[int, ...]:
        """The nodes whose timeout has passed, for the caller to propose NodeDied.  Each is returned until :meth:`known`
        says that it is recorded.
        """
        return tuple(
            number
            for number, node in sorted(self._nodes.items())
            if not node.dead and now - node.heard >= self._dead_after
        )

    def state(self, number: int, now: float) -> NodeState:
        """Whether a node is alive, suspect or dead.  A silent node stays suspect until its death is recorded in the
        tables.
        """
        node = self._nodes.get(number)
        if node is None or node.dead:
            return NodeState.DEAD
        is_silent = node.has_stopped or now - node.heard >= self._suspect_after
        return NodeState.SUSPECT if is_silent else NodeState.ALIVE
