"""Schedules the inventories (block reports) of the chunk servers, and remembers whose this leader has seen.  Pure.

Each node is asked once in each leadership when its process is new to this leader, and again now and then, a few nodes
at a time.  An inventory is whole when the compared ranges and the listed pages together cover everything, from the
first place to the last.  A node whose last inventory agreed with the record, and that has stored and removed nothing
since, is asked much more rarely, so that idle disks can rest.  An inventory that had to read much is followed by the
rest of a routine job (dfs.runtime.rest).

No order to delete goes to a node before this leader has seen its whole inventory.
"""

from collections.abc import Iterable

from attrs import define, field

from dfs.metaserver.tables.schema import LAST_PLACE
from dfs.runtime.rest import rest_after

MAX_CONCURRENT = 4  # nodes that send an inventory at a time
PAGE_TIMEOUT = 120.0  # seconds without a page until its turn is over
INTERVAL = 6 * 3600.0  # seconds between two inventories of one node
IDLE_INTERVAL = 30 * 86_400.0  # the same while it holds what it held, and that is as recorded
QUIET_SECONDS = 2.0  # seconds from the last file that a rebuild recorded until inventories are asked for
SETTLE_TIMEOUT = 600.0  # seconds for which healing waits for these inventories at most
FIRST_PLACE = bytes(12)  # where every inventory begins


@define
class Turn:
    """One node's inventory.  ``unknown`` counts the listed replicas that metadata does not know.  Everything up to
    ``covered`` is compared, and so are the ``spans`` above it, end by beginning.  ``cut``: the node's connection broke,
    so it is asked again.  ``number`` was that of its last change when it was asked; it is None once a range differs.
    ``worked`` are the seconds for which the tables were read for it."""

    heard: float
    unknown: int = 0
    covered: bytes = FIRST_PLACE
    cut: bool = False
    number: int | None = None
    worked: float = 0.0
    spans: dict[bytes, bytes] = field(factory=dict)

    def begin(self) -> None:
        """Reset the progress, because the node sends its inventory from the start again."""
        self.unknown = 0
        self.covered = FIRST_PLACE
        self.spans.clear()

    def cover(self, after: bytes, upto: bytes) -> None:
        """Mark a range of the inventory as compared."""
        self.spans[after] = upto
        while self.covered in self.spans:
            self.covered = self.spans.pop(self.covered)


class InventoryTurns:
    """Schedules the inventories of chunk servers, by node number.  Times are monotonic seconds."""

    def __init__(self) -> None:
        self._due: dict[int, float] = {}
        self._turns: dict[int, Turn] = {}
        self._seen: dict[int, int] = {}  # whose whole inventory was seen, and how many unknown replicas it had
        self._agreed: dict[int, tuple[int, float]] = {}  # the node's number then, and until when that spares it a turn
        self._rests_until: dict[int, float] = {}  # counts only for those in `_seen`
        self._all_are_due = self._is_recovering = False
        self._quiet_at = 0.0

    def wanted(self, node: int) -> None:
        """Ask a node for an inventory soon, because it may hold other replicas than are recorded."""
        self._due[node] = 0.0
        self._agreed.pop(node, None)
        self._seen.pop(node, None)
        self._turns.pop(node, None)

    def due_by(self, latest: float) -> None:
        """Make every node's next inventory due by the time ``latest``, because any of them may hold garbage now."""
        self._due = {node: min(due, latest) for node, due in self._due.items()}
        self._agreed.clear()
        for turn in self._turns.values():
            turn.number = None

    def registered(self, node: int, is_new_process: bool) -> None:
        """
        Note a registration.  A new process owes an inventory; after a reconnect, an inventory in progress was cut off.
        """
        turn = self._turns.get(node)
        if is_new_process:
            self.wanted(node)
        elif turn is not None:
            turn.cut = True

    def recovered(self, now: float) -> None:
        """Note that a rebuild has recorded files without their nodes.  Once it is quiet, every node is asked for its
        inventory.
        """
        self._quiet_at = now + QUIET_SECONDS
        self._all_are_due = self._is_recovering = True
        self._seen.clear()

    def is_settled(self, nodes: Iterable[int], now: float) -> bool:
        """Whether all of ``nodes`` have sent their inventory since a rebuild, or SETTLE_TIMEOUT has passed.  Before
        that, chunks only seem to lack replicas, and should not be copied.
        """
        if self._is_recovering:
            has_all = not self._all_are_due and all(node in self._seen for node in nodes)
            self._is_recovering = not has_all and now < self._quiet_at + SETTLE_TIMEOUT
        return not self._is_recovering

    def may_delete(self, node: int) -> bool:
        """Whether this leader has seen a node's whole inventory, so that it may order the node to delete."""
        return node in self._seen

    def unknown(self, node: int) -> int | None:
        """How many replicas of the node's last whole inventory the metadata did not know.  None while one is owed."""
        return None if self._all_are_due else self._seen.get(node)

    def ask(self, node: int, now: float, number: int | None = None) -> bool:
        """Decide whether the answer to a node's heartbeat asks for an inventory.  If so, the node's turn begins.

        :param number: of the last replica that the node has added or removed.
        """
        for other in [other for other, turn in self._turns.items() if now - turn.heard >= PAGE_TIMEOUT]:
            del self._turns[other]
            self._due[other] = now
        turn = self._turns.get(node)
        if turn is not None and turn.cut:
            turn.cut = False
            turn.heard = now
            return True

        if self._all_are_due:
            if now < self._quiet_at or self._turns:
                return False  # an inventory that is under way was begun before the last file was recorded
            self._all_are_due = False
            self._due.clear()
            self._agreed.clear()
            self._seen.clear()

        if node in self._turns or now < self._due.get(node, 0.0) or len(self._turns) >= MAX_CONCURRENT:
            return False
        if node in self._seen and now < self._rests_until.get(node, 0.0):
            return False
        if node in self._agreed:
            agreed_number, spared_until = self._agreed[node]
            if agreed_number == number and now < spared_until:
                return False  # the node has changed nothing since it agreed with the record

        self._agreed.pop(node, None)
        self._turns[node] = Turn(now, number=number)
        self._due[node] = now + INTERVAL
        return True

    def turn(self, node: int, now: float) -> Turn:
        """Return the turn of a node that is sending a part of its inventory.  A part that was not asked for may come
        from a former process, and nothing may follow it.  So the node is asked again at its next heartbeat.
        """
        turn = self._turns.setdefault(node, Turn(0.0, cut=True))
        turn.heard = now
        return turn

    def end_if_whole(self, node: int, turn: Turn) -> bool:
        """End a node's turn if its inventory is complete, and return whether it was."""
        if turn.covered != LAST_PLACE or self._turns.get(node) is not turn:
            return False
        del self._turns[node]
        self._seen[node] = turn.unknown

        # The inventories of all nodes read the same tables, so together they are one job.
        self._rests_until[node] = turn.heard + rest_after(turn.worked * len(self._due))
        if turn.number is not None:
            self._agreed[node] = turn.number, turn.heard + IDLE_INTERVAL
        return True
