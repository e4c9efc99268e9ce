"""What the tables keep for the alarms of a mirror."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.mirrors import failing_since
from dfs.metaserver.test.bench import Bench
from dfs.protocol.levels import LEVEL_8, MIRROR_ALARM_LEVEL
from dfs.protocol.messages import AddMirror, MirrorReport, MirrorStep, MoveMirror, RemoveMirror


class MirrorAlarmTests(SynchronousTestCase):
    def setUp(self):
        self.bench = bench = Bench()
        self.pin(LEVEL_8)
        bench.do(AddMirror(bench.operation(), "m", "a/", "", 900_000))

    def pin(self, level):
        self.bench.do(commands.PinMember(schema.pin_of(level), bytes(16)))

    def step(self, step, problem=""):
        """Returns since when the mirror fails after it."""
        bench = self.bench
        bench.do(MoveMirror(bench.operation(), "m", "a/", 1, step, MirrorReport(problem=problem)))
        return failing_since(bench.machine.store).get("m")

    def test_upgrade(self):
        """The former default becomes the present one, and another time stays.  Before, no error is timed."""
        bench = self.bench
        bench.do(AddMirror(bench.operation(), "chosen", "a/", "", 300_000))
        self.assertIsNone(self.step(MirrorStep.REPORT, "away"))
        self.pin(MIRROR_ALARM_LEVEL)
        alarms = [schema.MIRRORS.get(bench.machine.store, name).alarm_ms for name in ("m", "chosen")]
        self.assertEqual(alarms, [3_600_000, 300_000])

    def test_failure(self):
        """It counts from the first error through all tries, and ends with a round or with the mirror."""
        self.pin(MIRROR_ALARM_LEVEL)
        since = self.step(MirrorStep.REPORT, "away")
        self.assertTrue(since)
        self.assertEqual([self.step(MirrorStep.BEGIN), self.step(MirrorStep.REPORT, "again")], [since, since])
        self.assertIsNone(self.step(MirrorStep.FINISH))

        self.assertGreater(self.step(MirrorStep.REPORT, "away"), since)
        self.bench.do(RemoveMirror(self.bench.operation(), "m"))
        self.assertEqual(failing_since(self.bench.machine.store), {})
