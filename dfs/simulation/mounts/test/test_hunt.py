"""Seeds of `dfs sim --focus mounts` that, between them, find each bug that is planted for it."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.runs.run import Run

CHECKS = {"open", "look-up", "listing", "lent name", "listing from the kernel", "kept folder", "rights", "deny"}


class HuntTests(SynchronousTestCase):
    def check(self, seed):
        """No promise is broken, and each kind of check has had something to judge.  Returns what was judged."""
        (result,) = Run(seed, focus="mounts").results()
        self.assertEqual(result.violations, ())
        self.assertLessEqual(CHECKS, set(result.operations))
        return result.operations

    def test_on_one_machine(self):
        """The mounts use the counter in shared memory."""
        self.assertIn("run with the counter", self.check(5))

    def test_on_other_machines(self):
        """The mounts ask the leader."""
        self.assertNotIn("run with the counter", self.check(6))
