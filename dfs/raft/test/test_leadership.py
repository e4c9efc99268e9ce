"""Who is told that this member leads, and when."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core.types import Role, SoftState
from dfs.raft.leadership import Leadership


class LeadershipTests(SynchronousTestCase):
    """When observers are told."""

    def test_order(self) -> None:
        """S29: an entry of an older term does not announce; the own term's does, once; losing it is told once."""
        told: list[tuple[bool, int]] = []

        class Observer:
            def leadership_changed(self, leads: bool, term: int) -> None:
                told.append((leads, term))

        leadership = Leadership()
        leadership.watch(Observer())
        leadership.stands(SoftState(Role.LEADER, 5, "a"))
        leadership.applied(4)
        self.assertEqual(told, [])
        leadership.applied(5)
        leadership.applied(5)
        leadership.stands(SoftState(Role.FOLLOWER, 6, "b"))
        leadership.ended()
        self.assertEqual(told, [(True, 5), (False, 5)])
