"""When the chunks are swept, and from where."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing.scans import just_before
from dfs.metaserver.healing.sweeps import begin_if_due
from dfs.metaserver.healing.test.test_planner import view
from dfs.metaserver.tables.records import Stage, WalkRecord
from dfs.metaserver.tables.walks import ROUTINE_MS
from dfs.protocol.values import NodeState


def before(file_id):
    return just_before((file_id, 0))


class BeginTests(SynchronousTestCase):
    """Only the record goes from one call to the next, as it does from one leader to the next."""

    def setUp(self):
        self.walk = WalkRecord()
        self.views = {number: evolve(view(number), rack=rack) for number, rack in enumerate("aabb", 1)}
        self.assertEqual(self.swept_from(), b"")

    def swept_from(self, now_ms=1, first_unfinished=100, wants_new=False):
        """Where a sweep begins, or None.  It ends at once."""
        walk, begins = begin_if_due(self.walk, list(self.views.values()), now_ms, first_unfinished, wants_new)
        self.walk = evolve(walk, stage=Stage.RESTING, at=b"")
        return walk.at if begins else None

    def change(self, *numbers, **changes):
        for number in numbers:
            self.views[number] = evolve(self.views[number], **changes)

    def test_routine(self):
        """While nothing changes, the record stays the same until the routine sweep is due."""
        kept = self.walk
        self.assertIsNone(self.swept_from(ROUTINE_MS, 500))
        self.assertEqual(self.walk, kept)
        self.assertEqual(self.swept_from(ROUTINE_MS + 1), b"")

    def test_new_machine(self):
        """A node that joins, or moves to another rack, starts a sweep, so that stored chunks spread to it."""
        self.views[7] = view(7)
        self.assertEqual(self.swept_from(), b"")
        self.change(1, rack="new")
        self.assertEqual(self.swept_from(), b"")

    def test_death_and_return(self):
        """A death starts no sweep, because the node's own replicas are scanned.  A return does."""
        self.change(1, state=NodeState.DEAD)
        self.assertIsNone(self.swept_from())
        self.change(1, state=NodeState.ALIVE)
        self.assertEqual(self.swept_from(), b"")

    def test_new_chunks(self):
        """With several racks the chunks are swept that were unfinished or not begun at the last sweep."""
        self.assertEqual(self.swept_from(first_unfinished=200, wants_new=True), before(100))
        self.assertEqual(self.swept_from(first_unfinished=300, wants_new=True), before(200))

    def test_one_rack(self):
        """Without a second rack a writer cannot have chosen badly."""
        self.change(3, 4, rack="a")
        self.swept_from()
        self.assertIsNone(self.swept_from(wants_new=True))

    def test_rack_returns(self):
        """What was stored while a rack was silent or full is swept again when it takes chunks, and nothing older."""
        for first, away in ((100, {"state": NodeState.SUSPECT}), (300, {"free": 0})):
            sound = dict(self.views)
            self.change(3, 4, **away)
            self.assertIsNone(self.swept_from())
            self.swept_from(first_unfinished=first + 100, wants_new=True)
            self.views = sound
            self.assertEqual(self.swept_from(first_unfinished=first + 200), before(first))
