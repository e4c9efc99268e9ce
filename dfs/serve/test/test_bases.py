"""The choice of a base and of a clone, searched over a small scope (S86, S87)."""

from itertools import permutations, product

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.lineage import Lineage
from dfs.serve.bases import Reason, choose_base
from dfs.serve.clones import Clone, goes_before
from dfs.serve.test.histories import STATES


class BaseTests(SynchronousTestCase):
    def test_search(self):
        """No base has all changes of the chosen one and more, and it has what was served if any base has that."""
        reasons = set()
        for states, served in product(permutations(STATES, 3), (None, *STATES)):
            position = served.lineage.position() if served else Lineage()
            chosen = choose_base([state.lineage for state in states], position)
            changes = states[chosen.index].changes
            reasons.add(chosen.reason)

            self.assertFalse(any(changes < state.changes for state in states), (states, served))
            if served and any(served.changes <= state.changes for state in states):
                self.assertLessEqual(served.changes, changes)
            else:
                self.assertLessEqual(states[0].changes, changes)
        self.assertEqual(reasons, set(Reason))

    def test_unknown_lineage(self):
        """A member of 0.4.0 tells none.  It keeps its place, unless another base has what was served."""
        for state in STATES:
            self.assertEqual(choose_base([None, state.lineage], Lineage()).index, 0)
            self.assertEqual(choose_base([None, state.lineage], state.lineage.position()).index, 1)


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
