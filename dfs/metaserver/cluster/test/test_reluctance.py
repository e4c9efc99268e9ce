"""A member with a reason not to lead hands the leadership on."""

from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster.reluctance import Reluctance
from dfs.raft.errors import TransferFailed
from dfs.raft.interfaces import MemberProgress, RaftStatus

WITNESS = "pi-witness1.m1"


class ReluctanceTests(SynchronousTestCase):
    """The test itself is the member "a", whose transfers all fail."""

    def setUp(self) -> None:
        self.now = 0
        self.tries: list[tuple[int, str | None]] = []

    def status(self) -> RaftStatus:
        others = (
            ("b", True, True),
            ("c", True, True),
            ("down", False, True),
            ("late", True, False),
            (WITNESS, True, True),
        )
        progress = tuple(MemberProgress(name, 1, *rest) for name, *rest in (*others, ("learner", True, True)))
        voters = ("a", *(name for name, *_ in others))
        return RaftStatus("a", "leader", 1, "a", 1, 1, 1, voters, progress=progress)

    def transfer(self, to: str | None = None) -> Deferred[str]:
        self.tries.append((self.now, to))
        return fail(TransferFailed("no answer"))

    def lead(self, reason: str) -> None:
        reluctance = Reluctance(self, lambda: self.now, lambda: reason)
        while self.now < 20:
            reluctance.check()
            self.now += 1

    def test_in_turn(self) -> None:
        """It tries the voters that could lead in turn, with growing pauses."""
        self.lead("its disk is slow")
        self.assertEqual(self.tries, [(0, "b"), (2, "c"), (6, "b"), (14, "c")])

    def test_no_reason(self) -> None:
        """Without a reason it leads on."""
        self.lead("")
        self.assertEqual(self.tries, [])
