"""The choice of a base and of a clone, searched over a small scope (S86, S87)."""

from itertools import permutations, product

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Run
from dfs.raft.membership import Configuration
from dfs.raft.survivor import LogEnd
from dfs.serve.clones import Clone, goes_before
from dfs.serve.recovery.bases import (
    Reason,
    choose_base,
    first_id_after_backup,
    first_id_of_better_backups,
    lineage_beside,
)
from dfs.serve.test.histories import COMMON, FURTHER_LEFT, IDLE, LEFT, SAME_RUN, STATES


class BaseTests(SynchronousTestCase):
    def test_search(self):
        """No base has all changes of the chosen one and more, and none has more of what was served."""
        reasons = set()
        for states, served in product(permutations(STATES, 3), (None, *STATES)):
            position = served.lineage.position() if served else Lineage()
            chosen = choose_base([state.lineage for state in states], position)
            changes = states[chosen.index].changes
            reasons.add(chosen.reason)

            self.assertFalse(any(changes < state.changes for state in states), (states, served))
            wanted = served.changes if served else frozenset()
            most = max(len(wanted & state.changes) for state in states)
            first_with_most = next(state for state in states if len(wanted & state.changes) == most)
            self.assertLessEqual(first_with_most.changes, changes, (states, served))
        self.assertEqual(reasons, set(Reason))

    def test_no_common_run(self):
        """A side that was abandoned long ago may count more changes than a stale member, which still comes first."""
        served = evolve(FURTHER_LEFT.lineage, changes=100)
        abandoned = Lineage((Run(9, 50, 50),), 90, 90)
        self.assertEqual(choose_base([LEFT.lineage, abandoned], served).index, 0)

    def test_unknown_lineage(self):
        """A member of 0.4.0 tells none.  It keeps its place, unless another base has what was served."""
        for state in STATES:
            self.assertEqual(choose_base([None, state.lineage], Lineage()).index, 0)
            self.assertEqual(choose_base([None, state.lineage], state.lineage.position()).index, 1)


class DroppedEndTests(SynchronousTestCase):
    """A member has committed COMMON, and its log ends in one more change."""

    def lineage(self, backup, served=Lineage(), epoch=0, term=1):
        end = LogEnd(term, 7, Configuration(("a", "b", "c")), epoch)
        return lineage_beside(MemberLineage(COMMON.lineage, SAME_RUN.lineage, end), [backup.lineage.position()], served)

    def test_cluster_has_gone_on_without_it(self):
        """The end does not count if a backup of the same epoch has another change in its place."""
        self.assertEqual(self.lineage(LEFT), COMMON.lineage)

    def test_recovery_came_later(self):
        """The leader that has dropped the end decides, and not the epoch in which the backup was made."""
        recovered = evolve(LEFT, lineage=LEFT.in_epoch(5)).run(9).change("after the recovery")
        self.assertEqual(self.lineage(recovered), COMMON.lineage)

        recovered_at_once = evolve(COMMON, lineage=COMMON.in_epoch(5)).run(9).change("after the recovery")
        self.assertEqual(self.lineage(recovered_at_once), SAME_RUN.lineage)

    def test_earlier_leader(self):
        """A recovery may have applied a proposal of that leader.  The end may have been acknowledged in its place."""
        recovered = evolve(LEFT, lineage=LEFT.in_epoch(5)).run(9).change("after the recovery")
        self.assertEqual(self.lineage(recovered, term=3), SAME_RUN.lineage)

    def test_members_were_put_back(self):
        """They use lower terms again.  What their backup has is committed, so it goes before the end."""
        self.assertEqual(self.lineage(LEFT, term=3), COMMON.lineage)

    def test_it_may_be_acknowledged(self):
        """The end counts if the backup has no other change, is of a recovery, or if the machine has served the end."""
        self.assertEqual(self.lineage(IDLE), SAME_RUN.lineage)
        self.assertEqual(self.lineage(SAME_RUN), SAME_RUN.lineage)
        self.assertEqual(self.lineage(LEFT, epoch=5), SAME_RUN.lineage)
        self.assertEqual(self.lineage(LEFT, served=SAME_RUN.lineage.position()), SAME_RUN.lineage)


class SearchTests(SynchronousTestCase):
    """How far down the search for backups has to go."""

    FIRST = Run(1, index=1, changes=1, first_id=1)
    SERVED = Run(2, index=20, changes=10, first_id=100)
    OTHER = Run(3, index=20, changes=10, first_id=101)

    def test_after_a_backup(self):
        """A better backup has a higher id, unless this one is of a run that has only skipped ids."""
        for position, expected in (
            (None, 5000),
            (Lineage((self.FIRST, self.OTHER), changes=11), 5000),
            (Lineage((self.FIRST, self.OTHER), changes=10), 101),
        ):
            self.assertEqual(first_id_after_backup(position, 5000), expected)

    def test_better_backups(self):
        """The search goes below a base only if that has left the branch which this machine has served."""
        served = Lineage((self.FIRST, self.SERVED), changes=15)
        for lineage, position, expected in (
            (None, served, 5000),
            (served, served, 5000),
            (Lineage((self.FIRST, self.SERVED), changes=12), served, 5000),
            (Lineage((self.FIRST, self.OTHER), changes=12), served, 100),
            (Lineage((self.FIRST, self.OTHER), changes=12), Lineage(), 5000),
        ):
            self.assertEqual(first_id_of_better_backups(lineage, 5000, position), expected)


class CloneTests(SynchronousTestCase):
    def test_search(self):
        """The owner's word counts first, then what descends from the other, then what is or was served."""
        marks = ({}, {"is_chosen": True}, {"is_in_use": True}, {"was_served": True})
        for (first, second), own, others in product(product(STATES, repeat=2), marks, marks):
            if own and own == others:
                continue
            one, other = Clone(first.member(), **own), Clone(second.member(), **others)
            if one.is_chosen or other.is_chosen:
                expected = one.is_chosen
            elif first.changes < second.changes or second.changes < first.changes:
                expected = second.changes < first.changes
            else:
                expected = one.is_in_use or (one.was_served and not other.is_in_use)
            self.assertEqual(goes_before(one, other), expected, (one, other))
