"""The fast hashes of data shards, in a simulated cluster."""

from attrs import evolve

from dfs.client.download import fetch, receive
from dfs.client.small import requests
from dfs.metaserver.requests.policies import for_older_client
from dfs.metaserver.tables import queries
from dfs.protocol import digests
from dfs.protocol.errors import VersionMismatch
from dfs.protocol.messages import ChunkInfo, ChunkPage, Shard, Stripe
from dfs.protocol.redundancy import Scheme
from dfs.simulation.scenarios.test.case import ScenarioCase


class FastHashScenarios(ScenarioCase):
    def watch(self, module, name):
        """The results of all calls from now on."""
        function, results = getattr(module, name), []

        def watched(*arguments):
            results.append(function(*arguments))
            return results[-1]

        self.patch(module, name, watched)
        return results

    def test_no_sha256(self):
        """A reader of sound shards needs no SHA-256 (S60)."""
        self.patch(requests, "matches", lambda content, _, fast_hash: digests.fast_hash_of([content]) == fast_hash)
        self.patch(receive, "Comparison", lambda _, fast_hash: digests.Comparison(bytes(32), fast_hash))
        self.play("S60", "files are read by their fast hashes")

    def test_older_client(self):
        """One of 0.4.0 is served a shard with a SHA-256, and is told to upgrade for one without (S39)."""
        shards = [Stripe(Scheme(2, 1), (Shard(bytes(16) + end, ()),) * 3) for end in (bytes(16), digests.FAST_TAG)]
        old, new = (ChunkPage((ChunkInfo(0, bytes(32), 1, 9, bytes(32), (), None, each),), None) for each in shards)
        self.assertEqual(for_older_client(old, 6), old)
        self.assertRaises(VersionMismatch, for_older_client, new, 6)

    def test_wrong_fast_hashes(self):
        """Shards whose fast hashes are all wrong are read by their SHA-256, and not reported as corrupt (S60)."""
        info, reports = queries.ChunkInfo, self.watch(fetch, "ReportCorrupt")

        def spoilt(*fields):
            chunk = info(*fields)
            return evolve(chunk, fast_hashes=(bytes(16),) * len(chunk.fast_hashes))

        self.patch(queries, "ChunkInfo", spoilt)
        self.play("S60", "files are read by their fast hashes")
        self.assertEqual(reports, [])
