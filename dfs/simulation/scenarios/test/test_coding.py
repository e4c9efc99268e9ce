"""Erasure coding in a simulated cluster."""

from dfs.codec import erasure
from dfs.simulation.scenarios.test.case import ScenarioCase


class CodingScenarios(ScenarioCase):
    def test_coder_with_bad_memory(self):
        """Shards that were made wrongly fail their proof; the copies stay, and the chunk is coded again (S63)."""
        encode, spoilt = erasure.encode_parts, []

        def wrongly(chunk, k, positions, step):
            shards = encode(chunk, k, positions, step)
            if len(spoilt) < 2:
                spoilt.append(chunk)
                shards[-1] = [memoryview(bytes(len(part))) for part in shards[-1]]
            return shards

        self.patch(erasure, "encode_parts", wrongly)
        self.play("S63", "a folder is coded")
        self.assertEqual(len(spoilt), 2)
