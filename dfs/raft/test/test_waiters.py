"""Who waits for proposals and reads is answered once."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core.types import Proposed, ReadState, Refusal
from dfs.raft.errors import Busy, NotLeader, OutcomeUnknown, Stopped
from dfs.raft.test.shells import outcome
from dfs.raft.waiters import Proposals, Reads


class ProposalTests(SynchronousTestCase):
    """Each Deferred fires exactly once (R62)."""

    def test_ends(self) -> None:
        """R46 R62: applied, overwritten, unknown, refused and stopped proposals end once, each in its own way."""
        proposals = Proposals(1000)
        answers = [outcome(proposals.add(b"%d" % number)) for number in range(6)]
        proposals.propose(lambda payloads: Proposed(10, 3, 4, Refusal.BUSY))
        proposals.applied(10, 3, b"ten")
        proposals.applied(10, 3, b"again")
        proposals.applied(11, 4, b"other")
        proposals.unknown(12, 12, "gone")
        late = outcome(proposals.add(b"late"))
        proposals.stop()
        proposals.stop()
        kinds = [[found if isinstance(found, bytes) else type(found) for found in each] for each in [*answers, late]]
        self.assertEqual(
            kinds, [[b"ten"], [OutcomeUnknown], [OutcomeUnknown], [OutcomeUnknown], [Busy], [Busy], [Stopped]]
        )
        self.assertEqual(len(proposals), 0)

    def test_cancelled(self) -> None:
        """R62: a proposal whose caller gave up is applied without a second firing."""
        proposals = Proposals(1000)
        answer = proposals.add(b"x")
        results = outcome(answer)
        proposals.propose(lambda payloads: Proposed(1, 1, 1))
        answer.cancel()
        proposals.applied(1, 1, b"late")
        self.assertEqual(len(results), 1)

    def test_bound(self) -> None:
        """R25: beyond the limit of queued bytes a proposal is refused at once."""
        proposals = Proposals(10)
        outcome(proposals.add(b"12345678"))
        self.assertRaises(Busy, proposals.add, b"123")
        proposals.propose(lambda payloads: Proposed(1, 1, 1))
        outcome(proposals.add(b"123"))

    def test_reads(self) -> None:
        """R47: a confirmed read waits for its index; a lost one names the leader; each fires once."""
        reads = Reads(20)
        numbers: list[int] = []
        answers = [outcome(reads.add(lambda number: numbers.append(number), lambda: "b")) for _ in range(4)]
        self.assertEqual(len(set(numbers)), 4)
        reads.confirmed(ReadState(numbers[0], 7), 5)
        reads.confirmed(ReadState(numbers[1], 5), 5)
        self.assertEqual((answers[0], answers[1]), ([], [5]))
        reads.applied(8)
        reads.lost(numbers[2], "b")
        reads.stop()
        self.assertEqual(answers[0], [8])
        self.assertEqual([type(each[0]) for each in answers[2:]], [NotLeader, Stopped])

    def test_reads_age(self) -> None:
        """R62: a confirmed read ends after its patience where this member is not the leader; a younger one goes on."""
        reads = Reads(20)
        numbers: list[int] = []
        answers = [outcome(reads.add(lambda number: numbers.append(number), lambda: "b")) for _ in range(2)]
        reads.confirmed(ReadState(numbers[0], 7), 5)
        reads.tick(10, False, "b")
        reads.confirmed(ReadState(numbers[1], 6), 5)
        reads.tick(10, True, "a")
        self.assertEqual(answers, [[], []])
        reads.tick(1, False, "b")
        self.assertEqual([type(one) for one in answers[0]], [NotLeader])
        reads.applied(7)
        self.assertEqual((len(answers[0]), answers[1]), (1, [7]))
