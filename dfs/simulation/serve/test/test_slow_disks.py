"""One slow disk slows nobody, and the owner is told (S23)."""

from twisted.internet.defer import succeed

from dfs.gateway.notify.evidence import Absent, Evidence
from dfs.metaserver.cluster import slow_disks
from dfs.protocol.messages import ProblemKind
from dfs.runtime.disk_names import disk_of
from dfs.serve.metadata_disk import LEAD_PAUSE
from dfs.simulation.serve import slowness
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.slowness import NOTICED_AFTER, QUICK
from dfs.simulation.serve.test.test_recovery import ServeCase
from dfs.simulation.world.dice import Dice
from dfs.test.marks import slow

MIB = 1 << 20


class SlowDiskTests(ServeCase):
    def health(self):
        return self.do(self.owner.health())

    def leading_disk(self):
        return disk_of(self.ask(lambda client: client.membership.members()).leader)

    def drive(self, name):
        return next(drive for _, _, drive in self.owner.drives() if record_of(drive).name == name)

    def seconds_of(self, work):
        began = self.world.clock.now
        work()
        return self.world.clock.now - began

    def check_nobody_waits(self):
        """Slow down the leader's disk, and time uploads and reads.  Returns the disk's name."""
        contents = {"small": b"x" * 4096, "medium": b"y" * 300_000, "large": b"z" * (5 * MIB)}
        for name, content in contents.items():
            self.write(f"files/old-{name}", content)
        disk = self.leading_disk()
        self.drive(disk).slow_down(0.8)  # too little for Raft's own rule
        self.wait(NOTICED_AFTER)

        self.assertNotEqual(self.leading_disk(), disk)
        for name, content in contents.items():
            self.assertLess(self.seconds_of(lambda: self.write(f"files/new-{name}", content)), QUICK, name)  # noqa: B023
        for _ in range(3):
            self.assertLess(self.seconds_of(lambda: self.ask(self.owner.read_all)), QUICK)
        return disk

    def first_chunk(self, name):
        async def chunks(client):
            return [chunk async for chunk in client.chunks(await client.stat(name))]

        return self.ask(chunks)[0]

    def copies(self, name):
        return {replica.node for replica in self.first_chunk(name).replicas}

    @slow
    def test_three_disks(self):
        """The third copy follows later.  Status names the disk after some minutes, until it has recovered."""
        self.patch(slow_disks, "ALARM_AFTER", 45.0)
        self.patch(slow_disks, "PROBATION", 20.0)
        self.machine(3)
        disk = self.check_nobody_waits()
        self.assertEqual(self.health().problems, ())
        absent = Absent(ProblemKind.SLOW_DISK, disk, None)
        self.assertFalse(Evidence(self.health()).has_ended(absent))

        self.wait(35.0)
        self.assertIn(disk, self.copies("files/new-small"))
        (problem,) = self.health().problems
        self.assertEqual((problem.kind, problem.subject, problem.disks), (ProblemKind.SLOW_DISK, disk, (disk,)))
        self.assertRegex(problem.summary, r"slow: it takes \d\.\d s to sync a write, and the other disks take .* ms")
        self.assertEqual(problem.advice[-1].commands, (("dfs", "retire", disk),))

        self.drive(disk).recover()
        self.wait(40.0)
        self.assertEqual(self.health().problems, ())
        self.assertTrue(Evidence(self.health()).has_ended(absent))
        self.write("files/last", b"x")
        self.assertIn(disk, self.copies("files/last"))

    @slow
    def test_coded_files(self):
        """With six disks, every stripe needs the slow one.  Old files are decoded without it.  New ones are copies
        first, and are coded while the disk is still slow."""
        self.machine(6)
        self.check_nobody_waits()
        self.assertIsNone(self.first_chunk("files/new-large").stripe)
        self.wait(60.0)
        self.assertIsNotNone(self.first_chunk("files/new-large").stripe)

    @slow
    def test_three_machines(self):
        """Two machines acknowledge an upload without the third, whose only disk is slow."""
        for _ in range(3):
            self.machine(1)
        self.settle()
        self.check_nobody_waits()

    @slow
    def test_second_machine_is_waited_for(self):
        """No upload is acknowledged on one machine only, because the disk of the other is slow."""
        self.machine(2)
        (drive,) = self.machine(1).drives.values()
        drive.slow_down(0.8)
        self.wait(NOTICED_AFTER)
        self.assertEqual([disk.name for disk in self.health().layout.disks if disk.is_slow], [record_of(drive).name])
        self.write("files/new", b"x")
        self.assertIn(record_of(drive).name, self.copies("files/new"))

    @slow
    def test_metadata_disk(self):
        """A slow disk without a chunk server loses the leadership, does not get it back, and is a problem too."""
        self.patch(slow_disks, "ALARM_AFTER", 10.0)
        nas = self.machine(3, has_ssd=True)
        ssd = nas.drives[nas.metadata]
        ssd.slow_down(0.8)
        self.wait(NOTICED_AFTER)
        (problem,) = self.health().problems
        self.assertEqual((problem.kind, disk_of(problem.subject)), (ProblemKind.SLOW_DISK, record_of(ssd).name))
        self.assertNotEqual(self.leading_disk(), record_of(ssd).name)

        term = self.ask(lambda client: client.membership.members()).term
        self.wait(LEAD_PAUSE * DEAD_AFTER + 5)
        self.assertEqual(self.ask(lambda client: client.membership.members()).term, term)

    @slow
    def test_leader_that_hears_nobody(self):
        """A slow leader whose chunk servers have all become suspect there hands over, and uploads go on."""
        nas = self.machine(3)
        leader = self.ask(lambda client: client.membership.members()).leader
        for record in self.owner.records():
            self.world.partition(f"{nas.name} {leader}", f"{nas.name} {record.name}")
        self.wait(DEAD_AFTER / 2)
        self.drive(disk_of(leader)).slow_down(0.8)
        self.wait(NOTICED_AFTER)
        self.assertNotEqual(self.leading_disk(), disk_of(leader))
        self.store()

    @slow
    def test_check_notices_failed_uploads(self):
        """An upload that fails quickly does not pass the simulator's event."""
        nas = self.machine(3)
        self.patch(self.owner, "store", lambda *_, **__: succeed(False))
        with self.assertRaisesRegex(AssertionError, "an upload fails"):
            self.do(slowness.disk_slows_down(self.owner, nas, Dice(self.world.random("event"))))

    @slow
    def test_check_can_fail(self):
        """The simulator's event notices if uploads go on waiting."""
        self.patch(slow_disks, "SLOW_RATIO", 1e9)
        nas = self.machine(3)
        with self.assertRaisesRegex(AssertionError, "an upload waits"):
            self.do(slowness.disk_slows_down(self.owner, nas, Dice(self.world.random("event"))))
