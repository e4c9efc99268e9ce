"""The choice of a branch, searched over all pairs and triples of a small scope (S85, S86)."""

from functools import cache
from itertools import permutations, product

from attrs import evolve, frozen
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.messages import Fork
from dfs.serve.branches import Branch, Choice, best_branch, choose, may_return, newly_followed
from dfs.serve.test.histories import COMMON, FURTHER_LEFT, LEFT, RIGHT, STATES
from dfs.test.marks import slow

THREE, OTHER_THREE, ONE = ("a", "b", "c"), ("a", "b", "d"), ("a",)
LED, ELECTING, MINORITY = (True, False), (False, True), (False, False)


def branch(state, epoch=0, members=THREE, condition=LED, **more):
    has_leader, has_majority = condition
    return Branch(epoch, dict.fromkeys(members, ""), (state.member(epoch),), has_leader, has_majority, **more)


def given_up(state, epoch):
    return Fork(state.in_epoch(epoch), "host:/disk/metadata", has_member=True, is_given_up=True)


@frozen
class Case:
    changes: frozenset
    branch: Branch


@cache
def cases():
    """Every branch of the scope.  The owner has chosen none of them."""
    scope = product(STATES, (0, 1, 2), (THREE, OTHER_THREE, ONE), (LED, ELECTING, MINORITY))
    return [Case(state.changes, branch(state, *rest)) for state, *rest in scope]


@cache
def pairs():
    """Each with the choice of a machine that has served the first."""
    possible = (pair for pair in permutations(cases(), 2) if can_coexist(pair[0].branch, pair[1].branch))
    return [(one, other, choose(one.branch, other.branch, one.branch.epoch)) for one, other in possible]


def can_coexist(one, other):
    """The same members have only one majority."""
    return not (one.can_serve and other.can_serve and (one.epoch, one.members) == (other.epoch, other.members))


def has_our_members(ours, theirs):
    is_elected = theirs.has_leader and not ours.has_leader
    return is_elected and ours.epoch == theirs.epoch and ours.members == theirs.members


def after(found, story):
    """The states and their forks, by epoch, after these steps.  A step on a branch that is not there is skipped."""
    found = list(found)
    for run_id, (step, at, other) in enumerate(story, 100):
        if max(at, other) < len(found):
            state, forks = found[at]
            if step == "recover":
                found.append((state.run(run_id), forks))
            else:
                chosen = (given_up(found[other][0], other),) if step == "keep" else ()
                found[at] = state.run(run_id).change(run_id), (*forks, *chosen)
    return found


class SearchTests(SynchronousTestCase):
    @slow
    def test_no_change_is_left_behind(self):
        """A machine leaves what it has served only for a branch that contains it, or that its own members elected."""
        for ours, theirs, choice in pairs():
            if choice.follows and not has_our_members(ours.branch, theirs.branch):
                self.assertLessEqual(ours.changes, theirs.changes, (ours, theirs, choice))

    @slow
    def test_no_memory_is_needed_against_a_leader(self):
        """A reinstalled machine does not follow a leader that lacks what its disks hold either."""
        for ours, theirs, choice in pairs():
            if theirs.branch.has_leader:
                self.assertIs(choose(ours.branch, theirs.branch, None), choice)

    def test_service_is_not_given_up(self):
        """No machine leaves a leader for a branch that cannot elect one."""
        for ours, theirs, choice in pairs():
            self.assertFalse(choice.follows and ours.branch.has_leader and not theirs.branch.can_serve)

    def test_nobody_is_asked_without_a_fork(self):
        """If a branch with a leader contains one that cannot serve or has a leader too, the two become one."""
        for ours, theirs, choice in pairs():
            is_electing = ours.branch.has_majority and ours.changes == theirs.changes
            if theirs.branch.has_leader and ours.changes <= theirs.changes and not is_electing:
                comes_to_us = choose(theirs.branch, ours.branch, theirs.branch.epoch).follows
                self.assertTrue(choice.follows or comes_to_us, (ours, theirs, choice))

    def test_no_fork_is_hidden(self):
        """A leader that has a choice against our changes shows no fork for them.  So we follow, or can show it."""
        for ours, state, epoch in product(cases(), STATES, (0, 1, 2)):
            fork = given_up(state, epoch)
            theirs = branch(RIGHT.change("kept"), 3, ONE, given_up=(fork,))
            is_settled = fork.settles(Fork(ours.branch.lineages[0].logged, "", has_member=True))
            is_later_recovery = ours.branch.epoch > epoch and ours.branch.can_serve
            if is_settled and ours.branch.changes_missing_in(theirs) and not is_later_recovery:
                self.assertTrue(choose(ours.branch, theirs, None).follows, (ours, fork))

    @slow
    def test_no_swap(self):
        """Two machines that follow each other would leave both branches without members."""
        for ours, theirs, choice in pairs():
            if choice.follows:
                self.assertFalse(choose(theirs.branch, ours.branch, theirs.branch.epoch).follows, (ours, theirs))

    @slow
    def test_no_way_back(self):
        """A machine that has left its branch for a leader, and loses that leader, does not return."""
        for ours, theirs, choice in pairs():
            if choice.follows and theirs.branch.has_leader and theirs.branch.epoch != ours.branch.epoch:
                lost = newly_followed(Branch(theirs.branch.epoch, theirs.branch.members), theirs.branch)
                left = evolve(ours.branch, has_leader=False)
                self.assertIs(best_branch(lost, [left], left.epoch), lost, (ours, theirs))

    @slow
    def test_no_way_back_after_a_choice(self):
        """Nor if the owner has chosen, and its disks show a majority for members that have never elected a leader."""
        for ours, state, epoch, condition in product(cases(), STATES, (0, 1, 2), (ELECTING, MINORITY)):
            theirs = branch(RIGHT.change("kept"), 3, ONE, given_up=(given_up(state, epoch),))
            if choose(ours.branch, theirs, ours.branch.epoch).follows:
                lost = newly_followed(Branch(theirs.epoch, theirs.members), theirs)
                left = evolve(ours.branch, has_leader=False, has_majority=condition is ELECTING)
                self.assertIs(best_branch(lost, [left], left.epoch), lost, (ours, theirs))

    def test_return_after_a_swap(self):
        """It takes every change of the lost leader, and a machine that has not served that one."""
        for ours, theirs, choice in pairs():
            if choice.follows and theirs.branch.has_leader and theirs.branch.epoch != ours.branch.epoch:
                lost = newly_followed(Branch(theirs.branch.epoch, theirs.branch.members), theirs.branch)
                served = evolve(theirs.branch, has_leader=False)
                for state in STATES:
                    waiting = branch(state, ours.branch.epoch, condition=MINORITY)
                    self.assertIs(may_return(lost, waiting), theirs.changes <= state.changes)
                    self.assertFalse(may_return(served, waiting))
                    self.assertFalse(may_return(evolve(lost, overruled=[waiting.epoch]), waiting))

    def test_no_way_on_to_less(self):
        """Nor does it go on to a third leader that lacks changes of the one that it has lost."""
        for followed, third in product(STATES, repeat=2):
            lost = newly_followed(Branch(1, {}), branch(followed, 1))
            self.assertIs(choose(lost, branch(third, 2, ONE), 0).follows, followed.changes <= third.changes)

    def test_way_back_to_a_late_change(self):
        """The member that it has stopped had acknowledged a change in the last moment."""
        lost = newly_followed(Branch(1, {}), branch(RIGHT, 1))
        self.assertIs(choose(lost, branch(LEFT, condition=ELECTING), 0), Choice.LAST_SERVED)

    def test_no_circle(self):
        """Three leaders that meet do not send their machines round and round."""
        led = [case.branch for case in cases() if case.branch.has_leader]
        follows = [{at for at, theirs in enumerate(led) if choose(ours, theirs, None).follows} for ours in led]
        for first, seconds in enumerate(follows):
            self.assertFalse(any(first in follows[third] for second in seconds for third in follows[second]))

    @slow
    def test_no_circle_of_choices(self):
        """Nor do they after any few recoveries and choices of the owner, each of which is a change."""
        steps = [("recover", at, at) for at in range(2)] + [("keep", *pair) for pair in permutations(range(3), 2)]
        steps += [("change", at, at) for at in range(3)]
        first = [(LEFT, ()), (RIGHT, ())]
        for story in product(steps, repeat=3):
            found = after(first, story)
            led = [branch(state, epoch, (str(epoch),), given_up=forks) for epoch, (state, forks) in enumerate(found)]
            for size in 2, 3:
                for ring in permutations(led, size):
                    moves = zip(ring, (*ring[1:], ring[0]), strict=True)
                    self.assertFalse(all(choose(ours, theirs, None).follows for ours, theirs in moves), story)

    def test_one_machine_comes_to_rest(self):
        """Of two branches on its disks, it settles on the same one whichever it finds first."""
        local = [case.branch for case in cases() if not case.branch.has_leader and case.branch.members.keys() == {"a"}]
        for (one, other), last_served in product(permutations(local, 2), (None, 0, 1)):
            if one.epoch != other.epoch:
                self.assertIs(best_branch(one, [other], last_served), best_branch(other, [one], last_served))

    @slow
    def test_start_comes_to_rest(self):
        """Whichever three branches lie on the disks, and whichever of them the machine has last served."""
        for three in product(product(STATES, (ELECTING, MINORITY)), repeat=3):
            found = [branch(state, epoch, ONE, condition) for epoch, (state, condition) in enumerate(three)]
            for ours, last_served in product(found, range(3)):
                followed = [ours]
                for _ in range(4):
                    others = [each for each in found if each is not followed[-1]]
                    followed.append(best_branch(followed[-1], others, last_served))
                self.assertIs(followed[-1], followed[-2])


class RuleTests(SynchronousTestCase):
    def test_every_choice(self):
        """Each rule has a case, and so has each way in which it just fails to apply."""
        position = Fork(LEFT.lineage.position(), "a-1", is_given_up=True)
        unchosen = evolve(given_up(LEFT, 0), where="")
        kept_left, kept_right = LEFT.change("kept"), RIGHT.change("kept too")
        table = [
            # The owner.
            (branch(LEFT), branch(RIGHT, 1, overruled=[0]), Choice.CHOSEN_BY_OWNER),
            (branch(LEFT, 1, overruled=[0]), branch(FURTHER_LEFT), Choice.KEPT_BY_OWNER),
            (branch(FURTHER_LEFT), branch(RIGHT, 1, given_up=(given_up(LEFT, 0),)), Choice.CHOSEN_BY_OWNER),
            (branch(LEFT, 2), branch(RIGHT, 1, given_up=(given_up(LEFT, 0),)), Choice.LACKS_OUR_CHANGES),
            (branch(LEFT), branch(COMMON, 1, given_up=(given_up(RIGHT, 0),)), Choice.LACKS_OUR_CHANGES),
            # The owner has given up a recovery of our branch.
            (branch(LEFT), branch(RIGHT, 2, given_up=(given_up(LEFT, 1),)), Choice.CHOSEN_BY_OWNER),
            (branch(FURTHER_LEFT), branch(RIGHT, 2, given_up=(given_up(LEFT, 1),)), Choice.LACKS_OUR_CHANGES),
            # A plain recovery has given up what a log had.  Only those follow who have no more.
            (branch(LEFT), branch(RIGHT, 1, given_up=(unchosen,)), Choice.CHOSEN_BY_OWNER),
            (branch(FURTHER_LEFT), branch(RIGHT, 1, given_up=(unchosen,)), Choice.LACKS_OUR_CHANGES),
            # Any recovery gives up the positions that it finds, so only a choice within an epoch counts.
            (branch(LEFT), branch(RIGHT, 1, given_up=(position,)), Choice.LACKS_OUR_CHANGES),
            (branch(LEFT), branch(RIGHT, 0, ONE, given_up=(position,)), Choice.CHOSEN_BY_OWNER),
            # A choice is changed by a recovery from the folder that was given up.
            (branch(RIGHT, 1, given_up=(given_up(LEFT, 0),)), branch(LEFT, 2, overruled=[1]), Choice.CHOSEN_BY_OWNER),
            # Each was kept.  Only a choice that knew of the other one counts.
            (
                branch(kept_left, 0, given_up=(given_up(RIGHT, 1),)),
                branch(kept_right, 1, given_up=(given_up(LEFT, 0),)),
                Choice.LACKS_OUR_CHANGES,
            ),
            (
                branch(kept_left, 0, given_up=(given_up(RIGHT, 1),)),
                branch(kept_right, 1, given_up=(given_up(kept_left, 0),)),
                Choice.CHOSEN_BY_OWNER,
            ),
            # Members that were put back.
            (branch(LEFT, condition=MINORITY), branch(RIGHT), Choice.ELECTED_BY_OUR_MEMBERS),
            (
                branch(LEFT, condition=MINORITY),
                branch(RIGHT, 0, OTHER_THREE, followers=frozenset("ab")),
                Choice.ELECTED_BY_OUR_MEMBERS,
            ),
            (
                branch(LEFT, condition=MINORITY),
                branch(RIGHT, 0, OTHER_THREE, followers=frozenset("ad")),
                Choice.LACKS_OUR_CHANGES,
            ),
            # Containment.
            (branch(LEFT), branch(FURTHER_LEFT, 1, ONE), Choice.AHEAD),
            (branch(LEFT), branch(FURTHER_LEFT, 1, condition=MINORITY), Choice.CANNOT_SERVE),
            (branch(LEFT, condition=MINORITY), branch(LEFT, 1), Choice.ONLY_ONE_WITH_LEADER),
            (branch(LEFT, condition=ELECTING), branch(LEFT, 1), Choice.NO_BETTER),
            (branch(LEFT, 1), branch(LEFT, 0), Choice.OLDER_EQUAL),
            (branch(LEFT, 1, condition=ELECTING), branch(LEFT, 0), Choice.NO_BETTER),
            (branch(LEFT, 1), branch(LEFT, 0, condition=ELECTING), Choice.NO_BETTER),
            (branch(LEFT, 1), branch(RIGHT, 7, condition=ELECTING), Choice.LACKS_OUR_CHANGES),
            (Branch(0, {}, has_majority=True), branch(LEFT, 1), Choice.NO_BETTER),
        ]
        at_start = [
            (branch(LEFT, 1, condition=ELECTING), branch(RIGHT, 7, condition=MINORITY), Choice.LAST_SERVED),
            (branch(LEFT, 2, condition=MINORITY), branch(RIGHT, 1, condition=ELECTING), Choice.BEST_AT_START),
            (branch(LEFT, 1, condition=MINORITY), branch(COMMON, 7, condition=ELECTING), Choice.LACKS_OUR_CHANGES),
            (Branch(1, {}), branch(LEFT, 2, condition=MINORITY), Choice.BEST_AT_START),
            (branch(LEFT, 1, condition=ELECTING), Branch(2, {}), Choice.BEST_AT_START),
        ]
        for ours, theirs, expected in (*table, *at_start):
            self.assertIs(choose(ours, theirs, last_served=7), expected, (ours, theirs))
        self.assertEqual({expected for _, _, expected in (*table, *at_start)}, set(Choice))

    def test_end_of_the_log(self):
        """After a power cut no member may know that its last entry was committed, and still it may have been."""
        ours = evolve(branch(COMMON, condition=MINORITY), lineages=(MemberLineage(COMMON.lineage, LEFT.lineage),))
        self.assertIs(choose(ours, branch(RIGHT, 1, ONE), 0), Choice.LACKS_OUR_CHANGES)
        self.assertIs(choose(ours, branch(RIGHT, 1, ONE, ELECTING), 0), Choice.NO_BETTER)
