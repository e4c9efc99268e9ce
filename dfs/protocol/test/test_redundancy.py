"""Schemes, and which of them fit a cluster."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol import redundancy as r
from dfs.protocol.errors import BadRequest
from dfs.protocol.values import Description, Label


class SchemeTests(SynchronousTestCase):
    def test_auto(self):
        """The table of doc/redundancy.md: the scheme, the machines that it survives, and what `dfs serve` takes."""
        for machines, best, survived, safe in (
            ([1], "1 copy", 0, "1 copy"),
            ([2], "2 copies", 0, "2 copies"),
            ([3], "2+1", 0, "3 copies"),
            ([4], "2+2", 0, "2+2"),
            ([5], "3+2", 0, "3+2"),
            ([12], "4+2", 0, "4+2"),
            ([4, 4], "2+2", 1, "2+2"),
            ([4, 1], "3 copies", 1, "3 copies"),
            ([1] * 3, "2+1", 1, "3 copies"),
            ([4] * 3, "4+2", 1, "3 copies"),
            ([1] * 6, "4+2", 2, "4+2"),
        ):
            scheme = r.best_scheme(machines)
            found = str(scheme), r.machines_survived(scheme, machines), str(r.safe_scheme(machines))
            self.assertEqual(found, (best, survived, safe), machines)

    def test_impossible(self):
        """What dfs cannot store is refused."""
        for text in ("0", "17", "0+0", "4+0", "2+3", "13+2", "8+5", "4+", "-1", "4+2+1", "four", "", "٤"):
            self.assertRaises(BadRequest, r.Scheme.parse, text)
        error = self.assertRaises(BadRequest, r.policy_for, r.Scheme(4, 2), [4])
        self.assertEqual(error.hint, "these fit: 2+2, 3+1, up to 4 copies")

    def test_stored_forms(self):
        """The index and the label of a shard never change."""
        self.assertEqual(r.Scheme(4, 2).indexes(3), tuple(range(0x80000340, 0x80000346)))
        label = r.ShardLabel(2, 70_001, b"\xab" * 32, Description(Label("a\0b", 5, 65_536, 3), True, 7))
        self.assertEqual(label.encode().label.name, f"rs1.2.70001.{'ab' * 32}\0a\0b")
        self.assertEqual(r.ShardLabel.decode(label.encode()), label)
