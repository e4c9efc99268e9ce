"""The fast hashes of data shards, in a simulated cluster."""

from attrs import evolve

from dfs.client.download import fetch, receive
from dfs.client.small import requests
from dfs.metaserver.tables import queries
from dfs.protocol import digests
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

    def test_wrong_fast_hashes(self):
        """Shards whose fast hashes are all wrong are read by their SHA-256, and not reported as corrupt (S60)."""
        info, reports = queries.ChunkInfo, self.watch(fetch, "ReportCorrupt")

        def spoilt(*fields):
            chunk = info(*fields)
            return evolve(chunk, fast_hashes=(bytes(16),) * len(chunk.fast_hashes))

        self.patch(queries, "ChunkInfo", spoilt)
        self.play("S60", "files are read by their fast hashes")
        self.assertEqual(reports, [])
