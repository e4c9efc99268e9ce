"""The checks of a run see a product that is broken all the time, faults or not."""

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.store.store import ChunkStore
from dfs.metaserver.apply.files import extents, files
from dfs.metaserver.requests.uploads import UploadRequests
from dfs.protocol.errors import Forbidden
from dfs.protocol.values import ChunkRef
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.runs.run import Run
from dfs.simulation.workload import workload
from dfs.simulation.workload.plan import Plan
from dfs.simulation.workload.workload import run_plan
from dfs.simulation.world.disk import SimulatedFile


class ChecksTests(SynchronousTestCase):
    def violations(self, seed: int = 2) -> str:
        """Of three seconds without a fault, and few more for the end."""
        self.patch(workload, "SETTLE", 12.0)
        return "; ".join(Run(seed, keep=frozenset(), clients=2, seconds=3.0).results()[0].violations)

    def test_nothing_wrong(self) -> None:
        """The run that the others break."""
        self.assertEqual(self.violations(), "")

    def test_no_upload_succeeds(self) -> None:
        """Metadata that refuses every upload breaks no promise but one: that the cluster is of use."""

        async def refuse(*arguments: Any) -> None:
            raise Forbidden("this upload may not be")

        self.patch(UploadRequests, "create", refuse)
        self.assertIn("a fresh write failed", self.violations())

    def test_acknowledged_before_it_is_durable(self) -> None:
        """S05: disks that say that they synced, and no power cut that would show it."""
        self.patch(SimulatedFile, "sync", lambda file: None)
        self.assertIn("is acknowledged, of", self.violations())

    def test_deleted_bytes_stay(self) -> None:
        """S15: a chunk server that says that it deleted a replica, and keeps its bytes."""

        async def keep(store: ChunkStore, ref: ChunkRef, order: object, only: int | None = None) -> int:
            number = await store.numbers.take()
            store.index.remove(ref)
            store.numbers.settle(number)
            return number

        self.patch(ChunkStore, "delete", keep)
        runs = map(self.violations, range(4, 12))  # not every run deletes a file
        self.assertTrue(any("replicas of files that are gone" in found for found in runs))

    def changes(self, seed: int = 1) -> str:
        """The violations of a short run in which clients only change shared files."""
        plan = Plan(ClusterSettings(meta_nodes=1, upload_ttl=3.0), clients=0, changers=4, seconds=25.0, mix={})
        return " ".join(run_plan(seed, plan).violations)

    def test_conditions_are_ignored(self) -> None:
        """A composition takes its name whatever has it."""
        self.patch(files, "check_target", lambda *arguments: None)
        runs = map(self.changes, range(1, 6))  # not every run has a race for one name
        self.assertTrue(any("the order of the changes" in found for found in runs))

    def test_parts_are_never_released(self) -> None:
        """A part that goes keeps its count."""
        self.patch(extents, "drop_part", lambda state, owner, number: state.put_part(owner, number, None))
        self.assertIn("kept for nobody", self.changes())
