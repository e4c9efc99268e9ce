"""Mirrors between two simulated clusters, of which one is put back to a snapshot of all its disks (S88)."""

import json

from dfs.cli.errors import CommandFailed
from dfs.cli.mirror import clusters as command
from dfs.client.api import ClientOptions, connect
from dfs.client.backup.target.state import STATE
from dfs.client.backup.test.test_rounds import CHECK, NEW, MirrorCase
from dfs.client.sync.cluster import ToCluster
from dfs.protocol import lineage
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.messages import Fork, ProblemKind
from dfs.simulation.cluster.cluster import SimulatedCluster


class TwoClustersCase(MirrorCase):
    """``fs`` is a client of the source, and ``far`` one of the target."""

    def setUp(self):
        super().setUp()
        self.target = SimulatedCluster(self.world, self.cluster.settings, "far-")
        self.target.start()
        self.do(self.target.wait_ready())
        self.far = self.do(self.far_client().__aenter__())
        self.patch(command, "_client", lambda *given: self.client(self.reader) if given[-1] else self.far_client())
        self.world.run(2.0)

    def far_client(self):
        options, host = ClientOptions(login=self.target.login, state_folder="/far"), self.host
        return connect(self.target.meta_addresses, runtime=host.runtime, disk=host.disk, options=options)

    def copy(self):
        return self.do(self.far.read("b/old"))

    def put_back(self, image):
        self.cluster.put_back(image)
        self.world.run(15.0)

    def lose_a_round(self):
        """The target has a file that the source has forgotten."""
        self.round()
        image = self.cluster.take_image()
        self.world.run(30.0)
        self.put("old", content=b"newer")
        self.round()
        return image

    def as_written_by_0_4_0(self):
        state = json.loads(self.do(self.far.read("b/" + STATE)))
        content = json.dumps({key: state[key] for key in state if key not in NEW}).encode()
        self.do(self.far.upload(content, "b/" + STATE, replace=True, replication=1))

    def assert_waits(self):
        """Until an admin confirms, and then the old file replaces the newer one."""
        self.assertIn("dfs mirror confirm m", self.assertRaises(CommandFailed, self.round).hint)
        self.world.run(10.0)
        problems = self.do(self.fs.monitor.health()).problems
        self.assertIn("put back", "".join(each.sentence for each in problems if each.kind is ProblemKind.MIRROR))
        self.assertEqual(self.copy(), b"newer")
        self.mirror("confirm m")
        self.round()
        self.assertEqual((self.copy(), self.round()["compared_all"]), (b"old", False))


class AgeTests(TwoClustersCase):
    """The target's position is from before all runs that the source lists."""

    def grow_old(self):
        self.patch(lineage, "MAX_RUNS", 2)
        for _ in range(3):
            self.put_back(self.cluster.take_image())

    def test_target_in_a_drawer(self):
        """The mirror goes on."""
        self.round()
        self.grow_old()
        self.put("old", content=b"newer")
        self.round()
        self.assertEqual(self.copy(), b"newer")

    def test_source_was_put_back(self):
        """The stamps still tell (S88)."""
        self.put_back(self.lose_a_round())
        self.put("1", "2", "3")
        self.grow_old()
        self.assert_waits()


class PutBackTests(TwoClustersCase):
    def test_source(self):
        """Also when it has more changes and higher stamps by now.  A repair is refused too (S88)."""
        self.put_back(self.lose_a_round())
        self.world.run(60.0)
        self.put("1", "2", "3")
        self.assertRaises(CommandFailed, self.mirror, f"{CHECK} --repair")
        self.assert_waits()

    def test_unfinished_round(self):
        """The position is saved before the round writes (S88)."""
        self.round()
        image = self.cluster.take_image()
        self.put("old", content=b"newer")
        self.stop(self.hang_after("old"))
        self.put_back(image)
        self.assert_waits()

    def test_to_before_it_was_added(self):
        """Adding it again is no confirmation (S88)."""
        self.do(self.fs.mirrors.remove("m"))
        image = self.cluster.take_image()
        self.do(self.fs.mirrors.add("m", "a", user="reader"))
        self.lose_a_round()
        self.put_back(image)
        self.do(self.fs.mirrors.add("m", "a", user="reader"))
        self.assert_waits()

    def test_state_without_a_position(self):
        """Its stamp tells (S88)."""
        image = self.lose_a_round()
        self.as_written_by_0_4_0()
        self.put_back(image)
        self.world.run(60.0)
        self.assert_waits()

    def test_open_fork(self):
        """No round begins until the owner has chosen (S88)."""
        self.do(self.fs.monitor.report_witness(Fork(Lineage((Run(5, 1),), 9, 9), "elsewhere")))
        self.assertIn("has forked", self.assertRaises(CommandFailed, self.round).message)

    def test_target_within_a_round(self):
        """What it has lost is copied again before the round counts as finished (S88)."""
        self.round()
        self.put("old", content=b"newer")
        copy = ToCluster._copy

        async def copy_and_lose(route, change, advance):
            patch.restore()
            image, size = self.target.take_image(), await copy(route, change, advance)
            self.target.put_back(image)
            return size

        patch = self.patch(ToCluster, "_copy", copy_and_lose)
        self.round()
        self.assertEqual(self.copy(), b"newer")
