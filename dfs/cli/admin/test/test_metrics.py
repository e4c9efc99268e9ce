"""What Prometheus is told, read back by Prometheus's own parser."""

from typing import Any

from attrs import evolve
from prometheus_client.parser import text_string_to_metric_families
from twisted.internet.address import IPv4Address
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.server import Site

from dfs.cli.admin.metrics import MetricsPage
from dfs.client.admin.monitor import Snapshot
from dfs.client.admin.prometheus import exposition
from dfs.client.admin.status import status
from dfs.client.errors import Unavailable
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.world.host import World


def read(text: str) -> dict[tuple[str, ...], float]:
    """Each sample by its name and the values of its labels."""
    return {
        (sample.name, *sample.labels.values()): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


class ExpositionTests(SynchronousTestCase):
    def test_a_cluster(self) -> None:
        """The document of a living cluster becomes samples that the parser understands."""
        world = World(1)
        cluster = SimulatedCluster(world)
        cluster.start()
        cluster.run(cluster.wait_ready())
        document: dict[str, Any] | None = world.run_until(
            status(world.host("reader").runtime, list(cluster.peers.values()), cluster.login)
        )
        assert document is not None
        found = read(exposition(Snapshot(document)))
        self.assertEqual(found["dfs_up",], 1)
        self.assertEqual(found["dfs_has_leader",], 1)
        self.assertEqual(found["dfs_debt_single_copy_chunks",], 0)
        self.assertEqual(found["dfs_coding_waiting_bytes",], 0)
        self.assertEqual([found["dfs_meta_up", name] for name in cluster.peers], [1, 1, 1])
        for server in document["chunk_servers"]:
            where = server["name"], server["rack"]
            self.assertEqual(found["dfs_chunk_server_free_bytes", *where], server["free"])
            self.assertEqual(found["dfs_chunk_server_state", *where, "alive"], 1)
            self.assertEqual(found["dfs_chunk_server_state", *where, "dead"], 0)

    def test_sync_times(self) -> None:
        """Each disk has its sync time in seconds, and is not slow."""
        cluster = SimulatedCluster(World(1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        found = read(exposition(cluster.run(cluster.run(cluster.client().enter()).monitor.snapshot())))
        for name in cluster.chunks:
            self.assertTrue(0 < found["dfs_disk_sync_seconds", name] < 0.01)
            self.assertEqual(found["dfs_disk_slow", name], 0)

    def test_age_of_the_count(self) -> None:
        """What is survived comes with the age of the count that it rests on, in seconds."""
        cluster = SimulatedCluster(World(1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        client = cluster.run(cluster.client().enter())
        cluster.run(client.upload(b"text", "box/a"))
        snapshot = cluster.run(client.monitor.snapshot())
        self.assertEqual(read(exposition(snapshot))["dfs_survived_age_seconds",], 0)
        snapshot.health = evolve(snapshot.health, census=evolve(snapshot.health.census, age_ms=90_500))
        self.assertEqual(read(exposition(snapshot))["dfs_survived_age_seconds",], 90.5)

    def test_still_counting(self) -> None:
        """A new leader does not know yet what is short: a figure of 0 would end an alert."""
        document: dict[str, Any] = {
            "leader": "a", "term": 1, "files": 0, "bytes": 0, "alarms": [], "meta": [], "chunk_servers": [],
            "debt": {"single_copy": 0}, "healing": {"counting": True, "rate": 0},
        }  # fmt: skip
        self.assertNotIn(("dfs_debt_single_copy_chunks",), read(exposition(Snapshot(document))))
        document["healing"]["counting"] = False
        self.assertIn(("dfs_debt_single_copy_chunks",), read(exposition(Snapshot(document))))

    def test_nobody_answers(self) -> None:
        """A cluster that is away is a value, not a missing one."""
        self.assertEqual(read(exposition(None)), {("dfs_up",): 0})

    def test_labels_are_escaped(self) -> None:
        """A rack may be called anything."""
        rack = 'a"b\\c\nd'
        server = {"name": "chunk-1", "rack": rack, "state": "alive", "used": 1, "free": 2, "chunks": 3}
        document: dict[str, Any] = {
            "leader": None, "term": 1, "files": 0, "bytes": 0, "alarms": [], "meta": [], "debt": {},
            "chunk_servers": [{**server, "quarantined": 0, "quarantined_bytes": 0}],
        }  # fmt: skip
        found = read(exposition(Snapshot(document)))
        self.assertEqual(found["dfs_chunk_server_used_bytes", "chunk-1", rack], 1)
        self.assertEqual(found["dfs_has_leader",], 0)

    def test_two_folders_of_one_name(self) -> None:
        """A server that lost its disk and came back is listed twice, and told once, as it is now: Prometheus refuses a
        page on which a series comes twice."""
        figures = {"rack": "", "free": 2, "chunks": 3, "quarantined": 0, "quarantined_bytes": 0}
        dead, alive = ({"name": "a", "state": state, "used": len(state), **figures} for state in ("dead", "alive"))
        for servers in ([dead, alive], [alive, dead]):
            document: dict[str, Any] = {
                "leader": None, "term": 1, "files": 0, "bytes": 0, "alarms": [], "meta": [], "debt": {},
                "chunk_servers": servers,
            }  # fmt: skip
            text = exposition(Snapshot(document))
            self.assertEqual(text.count("dfs_chunk_server_used_bytes{"), 1)
            self.assertEqual(read(text)["dfs_chunk_server_used_bytes", "a", ""], len("alive"))


class PageTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.looks: list[Deferred[dict[str, Any]]] = []
        self.given_up: list[Deferred[dict[str, Any]]] = []

        def look() -> Deferred[dict[str, Any]]:
            self.looks.append(Deferred(self.given_up.append))
            return self.looks[-1]

        site = Site(MetricsPage(look), reactor=Clock())
        self.channel = site.buildProtocol(IPv4Address("TCP", "127.0.0.1", 1))
        self.transport = StringTransport()
        self.channel.makeConnection(self.transport)
        self.channel.dataReceived(b"GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")

    def test_away(self) -> None:
        """A scrape of a cluster that is away is answered, so that an alert can tell it from a dead exporter."""
        self.looks[0].errback(Unavailable("nobody answers"))
        head, body = self.transport.value().split(b"\r\n\r\n", 1)
        self.assertIn(b"200 OK", head)
        self.assertIn(b"dfs_up 0\n", body)

    def test_scraper_goes_away(self) -> None:
        """Nobody goes on asking the cluster for a scraper that has left."""
        self.channel.connectionLost(Failure(ConnectionDone()))
        self.assertEqual(self.given_up, self.looks)
