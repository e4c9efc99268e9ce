"""`dfs redundancy --fast-shards`, on a simulated cluster that stands for an upgraded one."""

from dfs.cli.test import test_history
from dfs.simulation.cluster.cluster import ClusterSettings


class FastShardsTests(test_history.HistoryCase):
    settings = ClusterSettings(meta_nodes=1, fast_shards=False)

    def are_offered(self):
        return self.cluster.run(self.fs.folders.coding()).offers_fast_shards

    def test_asks_first(self):
        """It cannot be undone, so it needs a yes, and it holds for no single folder."""
        self.dfs("redundancy --fast-shards", 2)
        self.assertIn("cannot be undone", self.err)
        self.dfs("redundancy p --fast-shards --yes", 2)
        self.assertTrue(self.are_offered())
        self.assertEqual(self.document("redundancy --fast-shards --yes"), [{"fast_shards": True}])
        self.assertFalse(self.are_offered())
