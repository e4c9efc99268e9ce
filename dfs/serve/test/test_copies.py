"""Which redundancy a cluster gets by itself."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.redundancy import Scheme, affordable_scheme, limit_with_space, policy_for
from dfs.serve.copies import next_scheme, scheme_for_witness


def after(scheme, before, now, automatic=True, is_whole=True, is_empty=False):
    found = next_scheme(policy_for(Scheme.parse(scheme), before, automatic), now, is_empty, is_whole)
    return found and str(found)


class CopiesTests(SynchronousTestCase):
    def test_new_cluster(self):
        """It gets a code only where that survives as much as copies."""
        found = [str(next_scheme(None, [disks], True, True)) for disks in (1, 2, 3, 4, 8)]
        self.assertEqual(found, ["1 copy", "2 copies", "3 copies", "2+2", "4+2"])

    def test_sites(self):
        """A code that would not survive the loss of a site gives way to copies, which do."""
        machines = [1] * 8
        found = [str(next_scheme(None, machines, True, True, sites)) for sites in ([8], [6, 1, 1])]
        self.assertEqual(found, ["4+2", "3 copies"])
        present = policy_for(Scheme(4, 2), machines, automatic=True)
        self.assertEqual(next_scheme(present, machines, True, True, [6, 1, 1]), Scheme.copies(3))

    def test_growth(self):
        """Copies rise up to three.  A code gives way to a safer scheme only while nothing is stored."""
        self.assertEqual([after("1", [1], now) for now in ([1], [1, 1], [4])], [None, "2 copies", "3 copies"])
        self.assertIsNone(after("3", [3], [8]))
        self.assertEqual(after("4+2", [6], [6, 1, 1], is_empty=True), "3 copies")
        self.assertEqual([after("4+2", [6], now) for now in ([6, 6], [6, 1, 1])], ["4+2", "4+2"])

    def test_spreading(self):
        """A code that stays is set again for more machines, so that fewer of its pieces share one."""
        self.assertEqual(after("2+2", [4], [4, 2]), "2+2")
        self.assertIsNone(after("2+2", [4, 2], [4, 2]))

    def test_fewer_machines(self):
        """A code is set again if its limit for a machine cannot be met after a retirement, but not during one."""
        self.assertEqual([after("2+2", [4, 2], [4]), after("4+2", [4, 3], [4, 2])], ["2+2", "4+2"])
        self.assertEqual(after("3", [1, 1, 1], [3]), "3 copies")
        self.assertEqual([after(each, [4, 2], [4], is_whole=False) for each in ("2+2", "3")], [None, None])

    def test_never_lowered(self):
        """Missing disks change nothing, and a person's choice is left alone."""
        for scheme, before in (("3", [3]), ("2+2", [4]), ("4+2", [2, 2, 2])):
            for is_whole in (False, True):
                self.assertIsNone(after(scheme, before, [2], is_whole=is_whole))
        self.assertIsNone(after("1", [1], [4], automatic=False))


class UnequalTests(SynchronousTestCase):
    def test_affordable(self):
        """A machine makes the scheme safer only if the cluster then holds no less, but always brings a second copy."""
        for sizes, expected in (
            ([[3000], [400]], "2 copies"),
            ([[3000], [400], [3000]], "2 copies"),
            ([[3000], [400], [400], [3000]], "2 copies"),
            ([[3000], [400], [3000], [3000]], "3 copies"),
            ([[3000] * 6, [400] * 2], "4+2"),
            ([[3000] * 6] * 2, "2+2"),
            ([[3000] * 4] * 3, "3 copies"),
        ):
            self.assertEqual(str(affordable_scheme(sizes)), expected, sizes)

    def test_limit(self):
        """The limit for a machine rises no further than it must, and not at all if the disks are too few anyway."""
        policy = policy_for(Scheme(4, 2), [6, 6, 2])
        found = [limit_with_space(policy, machines) for machines in ([6, 6, 2], [6, 6, 1], [6], [5])]
        self.assertEqual(found, [2, 3, 6, 2])

    def test_witness(self):
        """With a witness, files get a scheme that survives either machine, if they fit apart in it and no person has
        chosen theirs.
        """
        six = [3000] * 6
        for sizes, used, expected in (
            ([six, six], 9000, "2+2"),
            ([six, [3000]], 3000, "3 copies"),
            ([six, [400]], 300, "3 copies"),
            ([six, [400]], 3000, "None"),
            ([six, [0]], 0, "None"),
            ([six], 0, "None"),
        ):
            found = scheme_for_witness(policy_for(Scheme(4, 2), [6], True), sizes, used)
            self.assertEqual(str(found), expected, (sizes, used))
        self.assertIsNone(scheme_for_witness(policy_for(Scheme(4, 2), [6]), [six, six], 0))
