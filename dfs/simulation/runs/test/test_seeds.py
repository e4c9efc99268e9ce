"""The whole cluster in one process, on virtual time, by seeds: `dfs sim --seed N` repeats each."""

import hashlib
import json
import os
import subprocess
import sys
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.checks.durability import DurabilityCheck
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.runs.report import Totals
from dfs.simulation.workload.plan import Plan
from dfs.simulation.workload.workload import run_plan, run_seed
from dfs.simulation.world.host import World
from dfs.test.pieces import ROOT


class SkeletonTests(SynchronousTestCase):
    """The shortest scenario."""

    def test_upload_lose_two_download(self) -> None:
        """A file is uploaded, the leader and a chunk server are killed, and it comes back byte for byte (S24)."""
        world = World(1)
        cluster = SimulatedCluster(world)
        durability = DurabilityCheck(cluster)
        content = world.random("content").getrandbits(8 * 300_001).to_bytes(300_001, "big")

        async def script() -> bytes:
            cluster.start()
            durability.watch()
            await cluster.wait_ready()
            client = cluster.client()
            await client.upload(content, "a/b")
            (await cluster.wait_leader()).kill()
            cluster.chunks["chunk-1"].kill()
            found = await client.download("a/b")
            cluster.start()
            await durability.settled(60.0)
            return found

        self.assertEqual(world.run_until(Deferred.fromCoroutine(script()), 200.0), content)
        self.assertEqual(durability.violations, [])


class SeedTests(SynchronousTestCase):
    """Clients and faults drawn from seeds; everything acknowledged is kept, and all is well again in time."""

    def check(self, seeds: range) -> None:
        done = 0
        for seed in seeds:
            result = run_seed(seed)
            self.flushLoggedErrors()  # what is a defect among them is a violation
            self.assertEqual(result.violations, (), f"repeat it: dfs sim --seed {seed} --real-thresholds")
            done += result.operations.get("upload done", 0)
        self.assertGreater(done, 20, "these seeds show nothing")

    def test_first_seeds(self) -> None:
        """The promise is kept under faults drawn from seeds 0 to 4.  `make test-rest` runs more."""
        self.check(range(5))


class DeterminismTests(SynchronousTestCase):
    """One seed decides everything."""

    def command(self, hash_seed: int, *words: str) -> dict[str, Any]:
        """What `dfs sim --json` prints in a process of its own."""
        environment = {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": str(ROOT)}
        command = [sys.executable, "-m", "dfs.cli.main", "sim", "--json", *words]
        printed = subprocess.run(command, capture_output=True, text=True, check=True, env=environment, cwd=ROOT)
        document: dict[str, Any] = json.loads(printed.stdout)
        return document

    def test_same_trace(self) -> None:
        """The same seeds give the same traces in this process and in workers of another, whatever the hash seed."""
        here = Totals()
        for seed in (2, 3):
            here.add(run_seed(seed), "")
        self.flushLoggedErrors()
        self.assertEqual(self.command(77, "--seeds", "2..3", "--jobs", "2")["trace"], here.document()["trace"])

    def test_written_trace(self) -> None:
        """A trace that is written to a file is the whole of what its digest is of."""
        path = os.path.abspath(self.mktemp())
        document = self.command(5, "--seed", "0", "--phase", "1", "--keep", "none", "--trace", path)
        with open(path, "rb") as written:
            digest = hashlib.sha256(written.read()).hexdigest()
        self.assertEqual(document["trace"], digest)

    def test_other_seeds_differ(self) -> None:
        """Another seed gives another trace of the same plan."""
        plan = Plan(clients=1, seconds=0.5)
        self.assertNotEqual(run_plan(1, plan).trace, run_plan(2, plan).trace)
