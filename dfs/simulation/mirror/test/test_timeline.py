"""The rules by which the simulator judges a restore."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.mirror.timeline import Claim, Timeline

STATES = ({"a/x": b"1"}, {"a/x": b"22"}, {"a/x": b"22", "a/y": b"333"}, {"a/y": b"333"})


class TimelineTests(SynchronousTestCase):
    """The files get their STATES at the times 10, 20, 30 and 40.  Each change takes a second."""

    def setUp(self):
        self.timeline = Timeline()
        for number, tree in enumerate(STATES, 1):
            self.timeline.add(tree, 10 * number, 10 * number + 1)

    def test_restore(self):
        """A restore has every change before its time.  If it passes, it is of one moment, but for held deletes."""
        mixed = {"a/x": b"1", "a/y": b"333"}
        for restored, claim, is_true in (
            (STATES[0], Claim({"a/": 15}, 50, True), True),
            (STATES[0], Claim({"a/": 20.5}, 50, True), True),
            (STATES[0], Claim({"a/": 25}, 50, False), False),
            (STATES[1], Claim({"a/": 35}, 50, False), False),
            (STATES[2], Claim({"a/": 15}, 25, True), False),
            (mixed, Claim({"a/": 15}, 50, False), True),
            (mixed, Claim({"a/": 15}, 50, True), False),
            (STATES[2], Claim({"a/": 45}, 50, True), False),
            (STATES[2], Claim({"a/": 45}, 50, True, ["a/"]), True),
            (STATES[3], Claim({"a/": 35}, 50, True, printed=35), False),
            (STATES[2], Claim({"a/": 45}, 50, False, printed=35), True),
            (STATES[0], Claim({"a/": 25}, 35, True, ["a/"]), False),
        ):
            self.assertEqual(not self.timeline.faults_of_restore(claim, restored), is_true, (restored, claim))

    def test_counts(self):
        """A test that passes has counted the files of one moment since its time."""
        claim = Claim({"a/": 25, "": 25}, 50, True)
        self.assertTrue(self.timeline.explains_test(claim, 2, 5))
        self.assertFalse(self.timeline.explains_test(claim, 1, 1))
        self.assertFalse(self.timeline.explains_test(claim, 2, 4))
