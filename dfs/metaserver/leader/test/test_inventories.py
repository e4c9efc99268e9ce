"""Whose inventory is asked for, and what waits for it."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.leader.inventories import (
    FIRST_PLACE,
    IDLE_INTERVAL,
    INTERVAL,
    QUIET_SECONDS,
    SETTLE_TIMEOUT,
    InventoryTurns,
)
from dfs.metaserver.tables.schema import LAST_PLACE

NODES = (1, 2, 3)


class TurnsCase(SynchronousTestCase):
    """Three nodes whose inventories were taken."""

    def setUp(self) -> None:
        self.now = 100.0
        self.turns = InventoryTurns()
        for node in NODES:
            self.assertTrue(self.ask(node))
            self.send(node)

    def ask(self, node: int) -> bool:
        return self.turns.ask(node, self.now)

    def send(self, node: int) -> None:
        """The whole inventory."""
        turn = self.turns.turn(node, self.now)
        turn.begin()
        turn.cover(FIRST_PLACE, LAST_PLACE)
        self.assertTrue(self.turns.end_if_whole(node, turn))

    def is_settled(self) -> bool:
        return self.turns.is_settled(NODES, self.now)


class AskTests(TurnsCase):
    def test_idle_node(self) -> None:
        """A node that agreed with the record is spared until it changes, may hold garbage, or a long time is over."""
        for number, later, may_hold_garbage in ((7, 0, False), (8, 0, False), (8, IDLE_INTERVAL, False), (8, 0, True)):
            self.now += INTERVAL + later
            if may_hold_garbage:
                self.turns.due_by(self.now)
            self.assertTrue(self.turns.ask(1, self.now, number))
            self.send(1)
            self.now += INTERVAL
            self.assertFalse(self.turns.ask(1, self.now, number))

    def test_rest(self) -> None:
        """After an hour of reading for one of three nodes, it rests for sixty.  A new process does not wait."""
        for node in (1, 2):
            self.turns.turn(node, self.now).worked = 3600.0
            self.send(node)
        self.now += 60 * 3600.0 - 1
        self.turns.registered(2, is_new_process=True)
        self.assertEqual([self.ask(1), self.ask(2)], [False, True])
        self.now += 1
        self.assertTrue(self.ask(1))

    def test_now_and_then(self) -> None:
        """A node whose inventory is whole may delete, and is asked again much later."""
        self.assertTrue(self.turns.may_delete(1))
        self.assertFalse(self.ask(1))
        self.now += INTERVAL
        self.assertTrue(self.ask(1))

    def test_connection_broke(self) -> None:
        """S15: a node that registers again while its inventory is under way is asked again at once, and once."""
        self.turns.wanted(1)
        self.assertTrue(self.ask(1))
        self.assertFalse(self.ask(1), "it is sending one")
        self.turns.registered(1, False)
        self.assertTrue(self.ask(1))
        self.assertFalse(self.ask(1))

    def test_process_ended(self) -> None:
        """S15: so is one whose process is new."""
        self.turns.registered(1, True)
        self.assertFalse(self.turns.may_delete(1))
        self.assertTrue(self.ask(1))
        self.assertFalse(self.ask(1))

    def test_whole_one(self) -> None:
        """A node that registers again after its inventory was whole is not asked: it reports what changes by itself."""
        self.turns.registered(2, False)
        self.assertFalse(self.ask(2))
        self.assertTrue(self.turns.may_delete(2))


class LatePageTests(SynchronousTestCase):
    def test_node_is_still_asked(self) -> None:
        """S15: a page of a former process that arrives late does not keep the new one from being asked."""
        turns = InventoryTurns()
        turns.registered(1, is_new_process=True)
        turns.turn(1, 10.0)
        self.assertEqual([turns.ask(1, 11.0), turns.ask(1, 12.0)], [True, False])


class RecoveredTests(TurnsCase):
    """What chunk servers hold of recovered files is asked for before anything is healed."""

    def test_healing_waits_for_all(self) -> None:
        """After files were recovered every node is asked once it is quiet, and nothing is healed or deleted before all
        have answered: until then chunks only seem to lack copies."""
        self.assertTrue(self.is_settled())
        self.turns.recovered(self.now)
        self.assertFalse(self.ask(1), "it is not quiet")
        self.assertFalse(self.is_settled() or self.turns.may_delete(1))
        self.now += QUIET_SECONDS
        for node in NODES:
            self.assertFalse(self.is_settled())
            self.assertTrue(self.ask(node))
            self.send(node)
        self.assertTrue(self.is_settled())

    def test_inventory_that_was_under_way(self) -> None:
        """One that was begun before the last file was recorded proves nothing: the node is asked again after it."""
        self.turns.wanted(1)
        self.assertTrue(self.ask(1))
        self.turns.recovered(self.now)
        self.now += QUIET_SECONDS
        self.assertFalse(self.ask(2))
        self.send(1)
        self.assertTrue(self.ask(1))

    def test_not_without_end(self) -> None:
        """A node that never answers delays healing for a limited time (S12)."""
        self.turns.recovered(self.now)
        self.now += QUIET_SECONDS + SETTLE_TIMEOUT
        self.assertTrue(self.is_settled())
