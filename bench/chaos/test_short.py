"""A short run of the chaos."""

from collections.abc import Sequence
from subprocess import CompletedProcess

from twisted.trial.unittest import SynchronousTestCase

from bench.chaos import cluster as cluster_module
from bench.chaos.cluster import FULL_READ, MIRROR, Cluster
from bench.chaos.run import run

KINDS = ("kill of a machine", "power cut", "dead disk", "rot in chunks")


class ShortChaosTests(SynchronousTestCase):
    timeout = 900

    def test_run(self) -> None:
        """Under a kill, a power cut, a dead disk and rot, the model explains all that clients were told of files,
        versions, locks, snapshots and the mirror, and no log has a traceback (S01, S05, S11, S12, S24, S27)."""
        report = run(4, 0, print, KINDS, longest=2.0)
        self.assertEqual(report.violations, [], "\n".join([*report.violations, f"the logs are in {report.kept}"]))


class TimeLimitTests(SynchronousTestCase):
    def test_full_read(self) -> None:
        """A command that reads all stored bytes has more time than the others, which keep the usual limit."""
        limits = []

        class Recording(Cluster):
            def execute(self, command: Sequence[str], data: bytes | None = None, **_: str) -> CompletedProcess[bytes]:
                limits.append(self.command_timeout)
                return CompletedProcess(command, 0, b"", b"")

        with Recording() as cluster:
            for words in (("fsck", "--repair"), ("fsck", "--deep"), ("mirror", "check", *MIRROR), ("fsck",)):
                cluster.attempt(*words)
            self.assertEqual(limits, [FULL_READ, FULL_READ, FULL_READ, Cluster.command_timeout])

    def test_stuck_client(self) -> None:
        """A client that neither ends nor finishes an operation fails the run."""
        self.patch(cluster_module, "SETTLE", 0.1)
        self.patch(Cluster, "situation", lambda _: "")
        with Cluster() as cluster:
            cluster.programs["stuck"] = cluster.launch("stuck", ["sleep", "infinity"])
            with self.assertRaisesRegex(AssertionError, "the next operation of stuck did not come"):
                cluster.finish_client("stuck")
