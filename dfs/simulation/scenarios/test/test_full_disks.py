"""Disks that members share with chunk servers fill up, at the real marks (S21)."""

from __future__ import annotations

from dfs.simulation.scenarios.test.case import ScenarioCase


class FullDiskScenarios(ScenarioCase):
    def test_endless_upload(self):
        """An upload that is larger than the room is refused, and reading and deleting go on."""
        self.play("S21", "an endless upload")

    def test_stale_leader(self):
        """A chunk server enforces its mark itself, whatever the leader believes."""
        self.play("S21", "the leader's view is old")

    def test_garbage_at_a_restart(self):
        """A new leader does not call the disks full while it has yet to delete what ended before."""
        self.play("S21", "garbage at a restart")

    def test_too_large(self):
        """A file that cannot fit is refused before its first byte."""
        self.play("S21", "a file that is too large")

    def test_trash_yields(self):
        """After everything is deleted from small full disks, uploads work again."""
        self.play("S21", "the trash yields")

    def test_trash_yields_last(self):
        """One full disk among roomy ones costs no deleted file, and the oldest files end first."""
        self.play("S21", "the trash yields last")

    def test_trash_stays(self):
        """It ends only where that can help."""
        self.play("S21", "the trash does not end in vain")

    def test_trash_is_spread(self):
        """A disk is credited with only its share of the trash."""
        self.play("S21", "the trash is spread over many disks")

    def test_large_chunks(self):
        """The trash yields until the writer that waits has the room that its chunks need."""
        self.play("S21", "the trash yields to large chunks")

    def test_versions(self):
        """Dropping the past frees what the refusal has named."""
        self.play("S21", "versions hold the space", encrypted=True)

    def test_healing(self):
        """Healing goes further than uploads, and leaves the members their part."""
        self.play("S21", "healing fills the disks")

    def test_foreign_program(self):
        """The members go on with their reserves (R32)."""
        self.play("S21", "another program fills the disks")

    def test_runaway_program(self):
        """Reading never ends, although that program takes every byte that becomes free (R32)."""
        self.play("S21", "another program never stops writing")

    def test_slow_runaway(self):
        """Free space is no reason to use the reserve up (R32)."""
        self.play("S21", "it takes the last bytes late")

    def test_runaway_beside_a_dead_member(self):
        """A member that does not answer is not counted on (R32)."""
        self.play("S21", "it does so beside a dead member")

    def test_disk_is_added(self):
        """A new disk ends a full cluster without a wait for the quarantine."""
        self.play("S21", "a disk is added to full ones")

    def test_surplus_of_deleted_files(self):
        """No surplus copy stays in the quarantine for good."""
        self.play("S21", "the surplus of deleted files")
