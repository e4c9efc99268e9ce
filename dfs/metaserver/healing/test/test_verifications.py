"""Who says that a replica is corrupt can make its node look, and not much more."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing.verifications import MAX_HINTS, VERIFY_TIMEOUT, Verifications


class VerificationTests(SynchronousTestCase):
    def test_hints_leave_room(self) -> None:
        """S11, S43: however much clients say, a node is asked for a hundred re-reads at once for their sake; what a
        chunk server says is looked at all the same, and other nodes are not concerned."""
        verifications = Verifications(1)
        asked = [verifications.ask(1, (1, index, 1), True, 0.0) for index in range(1_000)]
        self.assertEqual([number for number in asked if number], list(range(1, MAX_HINTS + 1)))
        self.assertTrue(verifications.ask(1, (2, 0, 1), False, 0.0))
        self.assertTrue(verifications.ask(2, (1, 0, 1), True, 0.0))
        verifications.answered(1, (1, 0, 1))
        verifications.answered(1, (1, 1, 1))
        self.assertTrue(verifications.ask(1, (3, 0, 1), True, 0.0))
        self.assertFalse(verifications.ask(1, (3, 1, 1), True, 0.0))

    def test_asked_once(self) -> None:
        """A replica is asked for once, and again when nothing was heard for long (S12)."""
        verifications = Verifications(1)
        asked = [verifications.ask(1, (1, 0, 1), True, now) for now in (0.0, 1.0, VERIFY_TIMEOUT, VERIFY_TIMEOUT + 1.0)]
        self.assertEqual(asked, [1, None, 2, None])
        verifications.forget(1)
        self.assertTrue(verifications.ask(1, (1, 0, 1), True, VERIFY_TIMEOUT + 2.0))
