"""The model of reserved ids, explored to the end."""

from attrs import fields_dict
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.test.models.ranges import Rules, explore


class RangesModelTests(SynchronousTestCase):
    def test_all_rules_keep_the_promise(self):
        """No order of events makes a file twice, deletes its bytes, or keeps bytes that nobody can delete."""
        explored = explore(Rules())
        self.assertEqual((explored.hole, explored.road), ("", ()))
        self.assertGreater(explored.states, 300)

    def test_each_rule_is_needed(self):
        """Without any one of them there is a hole."""
        self.assertEqual(
            {rule: explore(Rules(**{rule: False})).hole for rule in fields_dict(Rules)},
            {
                "id_is_used_once": "one upload took effect twice",
                "abort_fences": "one upload took effect twice",
                "close_fences": "a file has no bytes",
                "abort_tells_of_use": "one upload took effect twice",
                "deletion_needs_evidence": "a file has no bytes",
                "leftovers_keep_the_record": "bytes are kept for nobody",
            },
        )
