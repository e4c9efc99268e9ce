"""Which of the leaders that answer is a machine's own (S85, S86)."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.messages import LineageReport, MetaMember
from dfs.serve.branches import Branch
from dfs.serve.forks.leaders import Observation, addresses_to_avoid, decide
from dfs.serve.test.histories import COMMON, FURTHER_LEFT, LEFT, RIGHT

MEMBERS = {name: f"{name}:7001" for name in "abc"}


def report(name, state, members="abc", epoch=0, leads=False, **more):
    """A member's address is that of the first letter of its name."""
    listed = tuple(MetaMember(each, f"{each[0]}:7001") for each in members)
    lineage = state.in_epoch(epoch)
    return LineageReport(name, lineage.term, lineage, 0 if leads else None, members=listed, **more)


def on_c(state, *reports, **more):
    """The decision of the machine of the member c, whose folder has this state.  It remembers nothing."""
    local = Branch(0, MEMBERS, (state.member(),))
    by_address = {f"{each.node[0]}:7001": each for each in reports}
    return decide(Observation(local, (), {"c": state.lineage}, by_address, **more))


class DecideTests(SynchronousTestCase):
    def test_ordinary_leader(self):
        """A deposed leader that does not know it yet is neither followed nor foreign."""
        leader = report("a", FURTHER_LEFT, leads=True)
        decision = on_c(COMMON, report("b", LEFT, leads=True), leader)
        self.assertEqual((decision.leader, decision.is_new, decision.foreign), (leader, False, frozenset()))

    def test_recovery_that_has_everything(self):
        """The machine follows it."""
        decision = on_c(LEFT, report("a2", FURTHER_LEFT, ["a2"], epoch=5, leads=True))
        self.assertEqual((decision.is_new, decision.branch.epoch, decision.leader.node), (True, 5, "a2"))

    def test_recovery_that_lacks_a_change(self):
        """The machine stays, although it has no leader, and keeps its servers from that address."""
        decision = on_c(LEFT, report("a2", RIGHT, ["a2"], epoch=5, leads=True))
        self.assertEqual((decision.is_new, decision.leader, decision.foreign), (False, None, {"a:7001"}))

    def test_change_that_only_another_machine_has(self):
        """It counts too, or this member would take the majority from the one that has it."""
        recovered = report("a2", COMMON.run(9), ["a2"], epoch=5, leads=True)
        self.assertTrue(on_c(COMMON, recovered, is_overdue=True).is_new)
        self.assertFalse(on_c(COMMON, recovered, report("b", LEFT), report("c", COMMON), is_overdue=True).is_new)

    def test_founder_that_was_put_back(self):
        """It leads under our epoch and name.  Our member's folder shows that it is foreign, also without a memory."""
        decision = on_c(LEFT, report("a", RIGHT, ["a"], leads=True))
        self.assertEqual((decision.leader, decision.dismissed, decision.foreign), (None, frozenset(), {"a:7001"}))

    def test_majority_that_was_put_back(self):
        """It has elected the leader, so the member here is stopped and set aside."""
        leader = report("a", RIGHT, leads=True)
        decision = on_c(LEFT, leader, report("b", RIGHT), report("c", LEFT), last_position=LEFT.lineage.position())
        self.assertEqual((decision.leader, decision.dismissed), (leader, {"c"}))

    def test_outvoted_beside_a_recovery(self):
        """The machine's clients may have stored files at its members' new leader.  So it takes that one, although a
        recovery has the change that it has served."""
        leader = report("a", RIGHT, leads=True)
        recovered = report("d2", FURTHER_LEFT, ["d2"], epoch=5, leads=True)
        decision = on_c(LEFT, recovered, leader, last_epoch=0, last_position=LEFT.lineage.position())
        self.assertEqual((decision.leader, list(decision.foreign_leaders.values())), (leader, [recovered]))

    def test_two_leaders_of_one_epoch(self):
        """The one that the member here follows is ours, although the other has the higher term."""
        ours, theirs = report("b", LEFT, leads=True), report("a", RIGHT.run(8), ["a"], leads=True)
        decision = on_c(COMMON, theirs, ours, report("c", LEFT))
        self.assertEqual((decision.leader, list(decision.foreign_leaders.values())), (ours, [theirs]))

    def test_leader_on_a_new_port(self):
        """Status would not find it, so the machine takes its members.  That holds for a new member too."""
        for name, members in ("a", "abc"), ("d", "abcd"):
            follower = report("b", LEFT, members)
            leader = report(name, LEFT, members, leads=True)
            self.assertFalse(on_c(LEFT, leader, follower).is_new)

            listed = (evolve(each, address=f"{name}:7004") if each.name == name else each for each in leader.members)
            decision = on_c(LEFT, evolve(leader, members=tuple(listed)), follower)
            self.assertEqual((decision.is_new, decision.branch.members[name]), (True, f"{name}:7004"))

    def test_unknown_member_at_a_foreign_address(self):
        """Status would ask it, and so show the foreign leader for good.  The machine takes its leader's members."""
        leader = report("a", LEFT, "abcd", leads=True)
        ours = (leader, report("b", LEFT, "abcd"))
        self.assertFalse(on_c(LEFT, *ours).is_new)
        self.assertFalse(on_c(LEFT, *ours, report("b2", RIGHT, ["b2"], epoch=5, leads=True)).is_new)

        decision = on_c(LEFT, *ours, report("d2", RIGHT, ["d2"], epoch=5, leads=True))
        self.assertEqual((decision.is_new, decision.leader, decision.foreign), (True, leader, {"d:7001"}))

    def test_leads(self):
        """A foreign member names the others of its branch, and any member passes on who has asked it."""
        decision = on_c(LEFT, report("a2", RIGHT, ["a2", "x"], epoch=5), report("b", LEFT, rivals=("y:7001",)))
        self.assertEqual(set(decision.to_ask), {"a:7001", "x:7001", "y:7001"})


class PutBackTests(SynchronousTestCase):
    """The machine has served LEFT in the epoch 5.  Then its disk was put back to COMMON in the epoch 0."""

    def decision(self, *reports, aside=LEFT.lineage):
        return on_c(COMMON, *reports, last_epoch=5, last_position=LEFT.lineage.position(), served_aside=aside)

    def test_remembered_branch(self):
        """The machine returns to it, and also follows a later recovery that has its changes."""
        for epoch in 5, 9:
            leader = report("a2", FURTHER_LEFT, ["a2"], epoch=epoch, leads=True)
            self.assertEqual(self.decision(leader).leader, leader)

    def test_recovery_that_lacks_what_was_served(self):
        """The machine follows it only if no set-aside folder has that change, or if the owner has chosen it."""
        leader = report("a2", RIGHT, ["a2"], epoch=9, leads=True)
        decision = self.decision(leader)
        self.assertEqual((decision.leader, decision.foreign), (None, {"a:7001"}))

        self.assertEqual(self.decision(leader, aside=None).leader, leader)
        chosen = evolve(leader, overruled=(5,))
        self.assertEqual(self.decision(chosen).leader, chosen)

    def test_two_recoveries_serve(self):
        """The machine goes to the one that has what it has served, whichever has the higher epoch."""
        for served_epoch, other_epoch in (5, 3), (5, 9), (7, 9):
            served = report("a2", FURTHER_LEFT, ["a2"], epoch=served_epoch, leads=True)
            other = report("b2", RIGHT, ["b2"], epoch=other_epoch, leads=True)
            self.assertEqual(self.decision(served, other, aside=None).leader, served)

    def test_our_members_have_a_leader(self):
        """The machine's clients reach it, so the machine leaves it only for a branch that has its changes."""
        recovered = report("a2", LEFT, ["a2"], epoch=5, leads=True)
        leader = report("b", RIGHT, leads=True)
        self.assertEqual(self.decision(recovered, leader).leader, leader)
        self.assertEqual(self.decision(recovered, report("b", COMMON.run(9), leads=True)).leader, recovered)


class AvoidTests(SynchronousTestCase):
    """Our branch has two members on the host a, which has recovered without a change of ours."""

    def avoided(self, reports, before=(), own_host="c"):
        local = Branch(0, {"a": "a:7001", "d": "a:7002", "b": "b:7001", "c": "c:7001"}, (LEFT.member(),))
        decision = decide(Observation(local, (), {"c": LEFT.lineage}, reports))
        return addresses_to_avoid(decision, reports, frozenset(before), own_host)

    def test_other_port(self):
        """It is avoided while it is silent or has a new member.  The machine's own host is an exception."""
        reports = {"a:7001": report("a2", RIGHT, ["a2"], epoch=5, leads=True)}
        new = {"a:7002": evolve(report("d2", COMMON), term=0)}
        self.assertEqual(self.avoided(reports), {"a:7001", "a:7002"})
        self.assertEqual(self.avoided(reports | new), {"a:7001", "a:7002"})
        self.assertEqual(self.avoided(reports | {"a:7002": report("d", LEFT)}), {"a:7001"})
        self.assertEqual(self.avoided(reports, own_host="a"), {"a:7001"})

    def test_no_leader_there(self):
        """That branch cannot add a member."""
        self.assertEqual(self.avoided({"a:7001": report("a2", RIGHT, ["a2"], epoch=5)}), {"a:7001"})

    def test_parted_member_with_a_higher_term(self):
        """It would hide our leader from status.  One that can depose that leader is not avoided."""
        leader = report("b", LEFT, leads=True)
        for history, terms_ahead, avoided in (RIGHT, 1, {"a:7001"}), (RIGHT, 0, set()), (LEFT, 1, set()):
            other = evolve(report("a", history), term=leader.term + terms_ahead)
            self.assertEqual(self.avoided({"b:7001": leader, "a:7001": other}), avoided)

    def test_our_member_returns(self):
        """Its address is free again, and a silent one is not."""
        self.assertEqual(self.avoided({"a:7001": report("a", LEFT)}, ["a:7001", "a:7002"]), {"a:7002"})


class ReturnTests(SynchronousTestCase):
    """The machine has left the branch of a, b and c for a recovery, which has then lost its leader."""

    def returns(self, recovered=LEFT, waiting=LEFT, is_overdue=True, **more):
        followed = Branch(5, {"b2": "b:7001"}, (recovered.member(),), is_newly_followed=True)
        former = Branch(0, MEMBERS, (LEFT.member(),))
        reports = {"a:7001": report("a", waiting)} if waiting else {}
        return decide(Observation(evolve(followed, **more), (former,), {}, reports, 0, is_overdue=is_overdue)).is_new

    def test_member_waits(self):
        """It returns if its own member or the waiting one has all changes of the recovery."""
        self.assertTrue(self.returns())
        self.assertTrue(self.returns(FURTHER_LEFT, FURTHER_LEFT))
        self.assertFalse(self.returns(FURTHER_LEFT))

    def test_stays(self):
        """Nobody waits, the leader may still come, the owner has chosen, or it has served the recovery."""
        for reason in {"waiting": None}, {"is_overdue": False}, {"overruled": (0,)}, {"is_newly_followed": False}:
            self.assertFalse(self.returns(**reason), reason)
