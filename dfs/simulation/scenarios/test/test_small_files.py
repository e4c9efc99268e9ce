"""Small files under reserved ids in a simulated cluster."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class SmallFileScenarios(ScenarioCase):
    def test_one_entry(self):
        """A batch takes one log entry, and is durable when it is answered (S05)."""
        self.play("S05", "small files take one entry")

    def test_ids_rise(self):
        """Files that are uploaded later have higher ids (S28)."""
        self.play("S28", "reserved ids rise")

    def test_one_name_twice(self):
        """The commit decides who gets a name (S46)."""
        self.play("S46", "two small files want one name")

    def test_lost_answer(self):
        """A writer that hears nothing does not write twice (S26)."""
        self.play("S26", "the answer for a small file is lost")

    def test_late_commit(self):
        """A commit that comes after the abort has no effect (S26)."""
        self.play("S26", "the commit of a small file is late")

    def test_interrupted(self):
        """What an interrupted writer left is deleted, but only after its range was closed (S15)."""
        self.play("S15", "a small file is interrupted")

    def test_put_back(self):
        """No range covers files that metadata has forgotten (S16)."""
        self.play("S16", "older metadata reserves no ids")

    def test_few_rounds(self):
        """A download shares its requests, however the files were uploaded (S45)."""
        self.play("S45", "small files come down together")
