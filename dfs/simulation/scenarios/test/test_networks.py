"""A simulated cluster on bad networks."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class NetworkScenarios(ScenarioCase):
    """Links that are slow, far or silent, or that lose large packets."""

    def test_a_vanished_server(self):
        """An upload waits once, and briefly, for a host that goes silent (S22)."""
        self.play("S22", "a vanished server")

    def test_a_leader_behind_a_small_mtu(self):
        """The error names the MTU (S22)."""
        self.play("S22", "a leader behind a small MTU")

    def test_a_chunk_server_behind_a_small_mtu(self):
        """Uploads go on, and an alarm names the MTU while it lasts (S22)."""
        self.play("S22", "a chunk server behind a small MTU")

    def test_an_unplugged_client(self):
        """The error points at the client's own network (S22)."""
        self.play("S22", "an unplugged client")

    def test_one_of_four_drips(self):
        """A slow server holds up nobody, is named, and gets no new chunks (S23)."""
        self.play("S23", "one of four drips")

    def test_one_of_three_drips(self):
        """The quorum goes on without a slow server, and repair brings its replicas (S23)."""
        self.play("S23", "one of three drips")

    def test_nobody_is_slow(self):
        """Neither a busy server nor equally narrow links cost a replica (S23)."""
        self.play("S23", "nobody is slow")

    def test_two_sites(self):
        """Clients read from near servers and write to near primaries (S23)."""
        self.play("S23", "two sites")

    def test_a_small_file_from_afar(self):
        """A new client stores a small file in six round trips (S23)."""
        self.play("S23", "a small file from afar")
