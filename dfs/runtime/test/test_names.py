"""Host names when name servers are slow, dead or wrong."""

from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.errors import NameNotFound
from dfs.runtime.names import LOOKUP_TIMEOUT, MAX_NAMES, USE_CACHED_AFTER, Names, look_up


class NamesTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.looking: list[Deferred[Any]] = []
        self.names = Names(self.clock, self.run_later)

    def run_later(self, function: Any, host: str) -> Deferred[Any]:
        """The thread that the test plays."""
        self.looking.append(Deferred())
        return self.looking[-1]

    def test_shared(self) -> None:
        """Who asks again, or gives up, begins no second look-up."""
        first, second, third = (self.names.addresses("a") for _ in range(3))
        second.cancel()
        self.failureResultOf(second, CancelledError)
        self.assertTrue(self.names.is_resolving("a"))
        self.looking[0].callback(("10.0.0.1",))
        self.assertEqual(self.successResultOf(first), ("10.0.0.1",))
        self.assertEqual(self.successResultOf(third), ("10.0.0.1",))
        self.assertEqual(len(self.looking), 1)
        self.assertFalse(self.names.is_resolving("a"))
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_last_good(self) -> None:
        """Where a name was found before, those addresses serve when the look-up is slow or fails."""
        self.names.addresses("a")
        self.looking.pop().callback(("10.0.0.1",))
        slow = self.names.addresses("a")
        self.assertNoResult(slow)
        self.clock.advance(USE_CACHED_AFTER)
        self.assertEqual(self.successResultOf(slow), ("10.0.0.1",))
        failing = self.names.addresses("a")
        self.looking.pop().errback(NameNotFound("a", "no answer"))
        self.assertEqual(self.successResultOf(failing), ("10.0.0.1",))

    def test_moved(self) -> None:
        """A name that moved is found at its new address by the next who asks."""
        for address in ("10.0.0.1", "10.0.0.2"):
            asked = self.names.addresses("a")
            self.looking.pop().callback((address,))
            self.assertEqual(self.successResultOf(asked), (address,))

    def test_never_answered(self) -> None:
        """A look-up that does not end is given up, and what it finds later serves."""
        asked = self.names.addresses("a")
        self.clock.advance(LOOKUP_TIMEOUT)
        self.assertIn("a cannot be looked up", str(self.failureResultOf(asked, NameNotFound).value))
        self.looking.pop().callback(("10.0.0.1",))
        asked = self.names.addresses("a")
        self.clock.advance(USE_CACHED_AFTER)
        self.assertEqual(self.successResultOf(asked), ("10.0.0.1",))

    def test_bound(self) -> None:
        """The table of known names has a bound; the oldest goes."""
        for number in range(MAX_NAMES + 5):
            self.names.addresses(str(number))
            self.looking.pop().callback(("10.0.0.1",))
        self.assertEqual(len(self.names._known), MAX_NAMES)

    def test_look_up(self) -> None:
        """The system's resolver is asked, and what it says is passed on."""
        self.assertIn("127.0.0.1", look_up("localhost"))
        wrong = "x" * 70 + ".invalid"
        self.assertIn(wrong, str(self.assertRaises(NameNotFound, look_up, wrong)))
