"""Erasure coding in a simulated cluster."""

from dfs.codec import erasure
from dfs.simulation.scenarios.test.case import ScenarioCase


class CodingScenarios(ScenarioCase):
    def test_two_disks_away(self):
        """At 4+2 files take 1.5 times their size, are read with any two disks away, and leave no shard (S60)."""
        self.play("S60", "two disks of six are away")

    def test_changes_of_scheme(self):
        """A folder goes from copies through several codes and back, and no read fails (S61)."""
        self.play("S61", "a folder changes its scheme")

    def test_change_during_a_proof(self):
        """A chunk whose goal changes during its conversion is converted again at once (S61)."""
        self.play("S61", "a scheme changes during a proof")

    def test_repair(self):
        """Lost and rotten shards are rebuilt on different disks, and drains and rebalancing move shards (S62)."""
        self.play("S62", "shards are repaired and moved")

    def test_death_after_a_return(self):
        """The surplus shards of a disk that has returned do not hold up the next repair (S62)."""
        self.play("S62", "a disk dies after another has returned")

    def test_drain_after_a_return(self):
        """Nor do they hold up a drain (S62)."""
        self.play("S62", "a disk is drained after another has returned")

    def test_crashes(self):
        """Servers die at any step of a conversion, and nothing is lost or left over (S63)."""
        self.play("S63", "conversions through crashes")

    def test_full_disk(self):
        """Chunks keep their copies while a shard has no place, and the cluster says why (S63)."""
        self.play("S63", "a disk fills during coding")

    def test_rebuild(self):
        """A multipart object comes back after all metadata and two disks are lost (S64)."""
        self.play("S64", "a rebuild from shards")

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

    def test_lost_log_entries(self):
        """A chunk is recovered from four shards that the metadata has never heard of (S65)."""
        self.play("S65", "coding is forgotten")

    def test_lost_way_back(self):
        """A chunk that is recorded as coded is recovered from a copy (S65)."""
        self.play("S65", "the way back is forgotten")

    def test_lost_change_of_scheme(self):
        """A chunk is recovered from shards of a scheme that no policy names (S65)."""
        self.play("S65", "a change of scheme is forgotten")

    def test_written_wrongly(self):
        """The proof reads each shard from its disk, and not from the system's cache (S63)."""
        self.play("S63", "a disk writes a shard wrongly")

    def test_little_room(self):
        """A cluster that is full of copies is coded, and a conversion that would not fit is refused (S63)."""
        self.play("S63", "coding with little room")

    def test_moved_and_copied(self):
        """Files that leave a folder with one copy soon become as safe as their new folder says (S66)."""
        self.play("S66", "files leave a folder with one copy")

    def test_lowered_beside_a_copy(self):
        """Bytes that a safer folder shows are never lowered with their first folder (S66)."""
        self.play("S66", "a folder is lowered beside a copy")
