"""The figures of the data path: as `dfs top` shows them, as Prometheus reads them, as dashboard and alerts use them."""

import json
import re
from functools import cache
from importlib.resources import files

from attrs import evolve
from prometheus_client.parser import text_string_to_metric_families
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.top import quantile, rates, show
from dfs.client.admin.prometheus import exposition
from dfs.client.errors import FileNotFound
from dfs.protocol.counters import Durations, RequestCounters
from dfs.protocol.messages import ReportGateway, table
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import slow

SIZE = 300_000


@cache
def snapshots():
    """Before some work, after it, and a while after a chunk server and the gateway fell silent."""
    cluster = SimulatedCluster(World(1))
    cluster.start()
    cluster.run(cluster.wait_ready())

    async def work():
        fs = await cluster.client().enter()
        before = await fs.monitor.snapshot()
        await fs.upload(bytes(SIZE), "photos/a", chunk_size=1 << 18)  # two chunks, so it ends with CommitFile
        await (await fs.open("photos/a")).read()
        await fs.folders.set_quota("photos/", 10 * SIZE)
        try:
            await fs.rename("missing", "other")
        except FileNotFound:
            await cluster.sleep(1)
        counters = RequestCounters(lambda: 0.0)
        counters.count("GetObject", 0.2, "InternalError", is_fault=True)
        metrics = evolve(counters.metrics(), first_byte=Durations().histogram("GetObject"))
        await fs.monitor.report(ReportGateway("gate", "http://gate", metrics))
        after = await fs.monitor.snapshot()
        cluster.world.hosts["chunk-1"].crash()
        await cluster.sleep(11)
        return before, after, await fs.monitor.snapshot()

    return cluster.run(work())


def samples():
    return [each for family in text_string_to_metric_families(exposition(snapshots()[1])) for each in family.samples]


def total(name, **labels):
    return sum(each.value for each in samples() if each.name == name and labels.items() <= each.labels.items())


class PrometheusTests(SynchronousTestCase):
    @slow
    def test_counts(self):
        """One file up and down and one failed request are counted exactly."""
        self.assertEqual(total("dfs_chunk_bytes_total", way="received"), 3 * SIZE)
        self.assertEqual(total("dfs_chunk_bytes_total", way="sent"), SIZE)
        self.assertEqual(total("dfs_meta_requests_total", op="CommitFile", code="OK"), 1)
        self.assertEqual(total("dfs_meta_requests_total", op="RenameFile", code="FileNotFound"), 1)
        self.assertEqual(total("dfs_meta_requests_total", op="RenameFile", code="OK"), 0)
        self.assertEqual(total("dfs_bucket_bytes", bucket="photos"), SIZE)
        self.assertEqual(total("dfs_s3_faults_total"), 1)
        self.assertEqual([total("dfs_s3_request_seconds_bucket", le=le) for le in ("0.1", "0.25", "+Inf")], [0, 1, 1])

    def test_dashboard_and_alerts(self):
        """Each name and label that they use is exported."""
        folder = files("dfs.cli") / "monitoring"
        panels = json.loads((folder / "dashboard.json").read_text())["panels"]
        queries = [each["expr"] + each.get("legendFormat", "") for panel in panels for each in panel["targets"]]
        queries += (folder / "alerts.yml").read_text().split("- alert:")[1:]
        exported = {each.name: {"instance", *each.labels} for each in samples()}
        for query in queries:
            names = set(re.findall(r"dfs_\w+", query))
            self.assertTrue(names and names <= exported.keys(), query)
            used = re.findall(r'(\w+)!?="|(?:by|without) \(([^)]*)|\{\{(\w+)|\$labels\.(\w+)', query)
            labels = {label for groups in used for label in "".join(groups).split(", ")}
            self.assertLessEqual(labels, set().union(*map(exported.get, names)), query)

    def test_bounds(self):
        """However many names there are, the counters fit into a request and lose no count."""
        counters = RequestCounters(lambda: 0.0)
        for number in range(1000):
            counters.count(f"{number:064}", 0.0, f"{number:064}")
        metrics = counters.metrics()
        self.assertLess(len(table.encode(metrics)), 40_000)
        self.assertEqual(sum(sum(each.counts) for each in metrics.requests), 1000)
        self.assertEqual(sum(each.count for each in metrics.errors), 1000)


class TopTests(SynchronousTestCase):
    def test_work(self):
        """It shows the work between two snapshots, and leaves heartbeats out."""
        before, after, _ = snapshots()
        document = rates(before, after)
        operations = {each["name"]: each for each in document["operations"]}
        self.assertEqual(operations["RenameFile"]["errors"], operations["RenameFile"]["requests"])
        self.assertNotIn("Heartbeat", operations)
        self.assertEqual(sum(each.get("received", 0) > 0 for each in document["servers"]), 3)
        self.assertRegex(show(after, document), r"CommitFile +meta +\d\.\d +0\.0 ")

    def test_silent_and_restarted(self):
        """A server that is silent, or whose counters began anew, has no figures; a silent gateway is forgotten."""
        before, after, later = snapshots()
        self.assertEqual([each["name"] for each in rates(after, later)["servers"] if "p50" not in each], ["chunk-1"])
        self.assertEqual(rates(after, before)["operations"], [])

    def test_quantile(self):
        """It is interpolated within its bucket."""
        self.assertAlmostEqual(quantile([0, 0, 0, 10], 0.5), 0.0075)
        self.assertEqual(quantile([0] * 12 + [1], 0.5), 60)
        self.assertIsNone(quantile([0, 0], 0.5))
