"""Repair waits for a whole machine, and for nothing less."""

from dfs.chunkserver.reports.members import Reporters
from dfs.health import ProblemKind
from dfs.metaserver.healing.planner import Planner
from dfs.protocol.messages import NodeChange
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState
from dfs.simulation.serve import reboots
from dfs.simulation.serve.launcher import DEAD_AFTER, MACHINE_WAIT
from dfs.simulation.serve.test.test_recovery import ONE, TWO, ServeCase
from dfs.simulation.world.dice import Dice

FILES = 6


class RebootCase(ServeCase):
    def cluster(self, *disks):
        for count in disks:
            self.do(self.owner.add_machine(count))
        self.wait(DEAD_AFTER)
        return self.owner.machines

    def fill(self, folder, scheme):
        """Store some files in this scheme.  Returns their ids."""
        self.ask(lambda client: client.folders.set_redundancy(folder, scheme))
        names = [f"{folder}/{number}" for number in range(FILES)]
        for name in names:
            self.write(name, bytes(300_000))
        self.wait(DEAD_AFTER)
        return {self.ask(lambda client, name=name: client.stat(name)).file_id for name in names}

    def pieces(self, files, *machines):
        """How many copies and shards of these files the machines hold."""
        drives = (drive for machine in machines for drive in machine.drives.values())
        held = (self.owner.ledger.holdings([drive]).replicas for drive in drives)
        return sum(file_id in files for replicas in held for file_id, _ in replicas)

    def health(self):
        return self.do(self.owner.health())

    def disks(self, machine):
        return self.health().layout.machines[machine.host.ip]

    def shut_down(self, machine):
        self.do(reboots.shut_down(self.owner, machine))

    def leader_first(self):
        """The machines, beginning with that of the leader."""
        members = self.ask(lambda client: client.membership.members())
        return sorted(self.owner.machines, key=lambda machine: not members.leader.startswith(f"{machine.name}-"))


class StopTests(RebootCase):
    def test_leader_reboots(self):
        """Nothing is copied, also where a chunk has no copy or shard to spare meanwhile.  Status sees no problem."""
        self.cluster(2, 2, 2)
        files = self.fill("two", Scheme.copies(2)) | self.fill("coded", Scheme(2, 2))
        gone, *others = self.leader_first()
        before = self.pieces(files, *others)
        self.shut_down(gone)
        self.wait(2 * DEAD_AFTER)

        health = self.health()
        self.assertEqual((health.verdict.headline, health.problems), (f"{gone.name} was stopped.", ()))
        self.assertIn("Repair begins in about 25 s", health.verdict.detail)
        self.assertIn("no copy or shard to spare", health.verdict.detail)
        self.assertEqual(health.survives.files.disks, 0)

        gone.start()
        self.wait(DEAD_AFTER)
        self.assertEqual({(disk.state, disk.repair_in) for disk in self.disks(gone)}, {(NodeState.ALIVE, None)})
        self.assertEqual(self.pieces(files, *others), before)

    def test_files_of_the_meantime(self):
        """Each machine in turn gets its copy of what was written while it was away."""
        machines = self.cluster(2, 2, 2)
        for number, gone in enumerate(machines):
            self.shut_down(gone)
            files = self.fill(f"folder{number}", Scheme.copies(3))
            gone.start()
            self.wait(1.5 * DEAD_AFTER)
            self.assertEqual(self.pieces(files, gone), FILES)

    def test_short_restart(self):
        """A file that was stored on one machine gets a copy on the other, however soon that is back."""
        _, gone = self.cluster(3, 1)
        self.store()
        for _ in range(3):
            self.wait(2 * DEAD_AFTER + 0.7)
            self.shut_down(gone)
            file = self.store()
            gone.start()
            self.wait(2 * DEAD_AFTER)
            self.assertEqual(self.pieces({file}, gone), 1)

    def test_repair_meanwhile(self):
        """What is repaired while a machine is stopped gets a copy on that machine after its return."""
        _, gone = self.cluster(3, 3)
        files = {file for folder in "abc" for file in self.fill(folder, Scheme.copies(3))}
        self.ask(lambda client: client.membership.transfer())  # the sweep of the new chunks gets past them
        self.wait(2 * DEAD_AFTER)
        held = self.patch(Planner, "plan", lambda *_: [])
        gone.pull(TWO)
        self.wait(2 * DEAD_AFTER)
        self.shut_down(gone)
        held.restore()
        self.wait(2 * DEAD_AFTER)
        gone.start()
        self.wait(3 * DEAD_AFTER)
        left = self.owner.ledger.holdings(drive for path, drive in gone.drives.items() if path != TWO).replicas
        self.assertEqual(files - {file_id for file_id, _ in left}, set())

    def test_second_copy(self):
        """A file that was acknowledged with one copy during a reboot has its second within seconds of the return."""
        first, gone, _ = self.cluster(1, 1, 0)
        self.wait(6 * DEAD_AFTER)
        self.shut_down(gone)
        file = self.store()
        self.wait(2 * DEAD_AFTER)
        self.assertEqual(self.pieces({file}, first, gone), 1)
        gone.start()
        self.wait(5.0)
        self.assertEqual(self.pieces({file}, first, gone), 2)

    def test_machine_stays_away(self):
        """It is healed when the wait ends.  A change of the leader does not prolong that."""
        self.cluster(2, 2, 1)
        files = self.fill("two", Scheme.copies(2))
        *others, gone = self.owner.machines
        self.shut_down(gone)
        self.wait(MACHINE_WAIT - DEAD_AFTER)
        self.ask(lambda client: client.membership.transfer())
        self.assertLess(self.pieces(files, *others), 2 * FILES)
        self.wait(2 * DEAD_AFTER)
        self.assertEqual(self.pieces(files, *others), 2 * FILES)
        self.assertIn(ProblemKind.MACHINE, [problem.kind for problem in self.health().problems])

    def test_machine_returns_without_a_disk(self):
        """That disk then has only the timeout of a single disk."""
        gone, *_ = self.cluster(2, 1, 1)
        self.shut_down(gone)
        gone.pull(ONE)
        gone.start()
        self.wait(2 * DEAD_AFTER)
        states = [(disk.state, disk.repair_in) for disk in self.disks(gone)]
        self.assertEqual(states, [(NodeState.DEAD, None), (NodeState.ALIVE, None)])

    def test_second_machine(self):
        """With two machines stopped, the chunks with one copy left are repaired.  The others still wait."""
        machines = self.cluster(1, 1, 1, 1, 1)
        files = self.fill("three", Scheme.copies(3))
        others, gone = machines[:3], machines[3:]
        before = [self.pieces({file}, *others) for file in sorted(files)]
        self.assertEqual({1, 2} - set(before), set())
        for machine in gone:
            self.shut_down(machine)
        self.wait(2 * DEAD_AFTER)
        self.assertEqual([self.pieces({file}, *others) for file in sorted(files)], [max(2, each) for each in before])

    def test_owner_prolongs_and_ends_the_wait(self):
        """`dfs node maintenance` does both."""
        *_, gone = self.cluster(1, 1, 1)
        self.shut_down(gone)
        [disk] = self.disks(gone)
        self.ask(lambda client: client.operator.change(disk.name, NodeChange.MAINTENANCE, 3600))
        self.assertGreater(self.disks(gone)[0].repair_in, 3500)
        self.ask(lambda client: client.operator.change(disk.name, NodeChange.END_MAINTENANCE))
        self.assertEqual([(disk.state, disk.repair_in) for disk in self.disks(gone)], [(NodeState.DEAD, None)])

    def test_witness(self):
        """Each of two machines and their witness reboots, and uploads go on.  Only a long absence is a problem."""
        machines = self.cluster(1, 1, 0)
        for gone, other in zip(machines, (machines[1], machines[0], machines[0]), strict=True):
            self.shut_down(gone)
            self.assertTrue(self.do(self.owner.store(other, b"meanwhile")))
            self.wait(DEAD_AFTER)
            health = self.health()
            self.assertEqual(health.problems, ())
            self.assertIn(f"{gone.name} was stopped.", f"{health.verdict.headline} {health.verdict.detail}")
            if gone.is_witness:
                self.wait(MACHINE_WAIT)
                self.assertIn("does not answer", self.health().problems[0].summary)
            else:
                gone.start()
                self.wait(2 * DEAD_AFTER)

    def test_maintenance_before_the_stop(self):
        """Uploads go on as after a plain stop, and the maintenance outlasts the reboot."""
        other, gone, _ = self.cluster(1, 1, 0)
        [disk] = self.disks(gone)
        self.ask(lambda client: client.operator.change(disk.name, NodeChange.MAINTENANCE, 3600))
        self.shut_down(gone)
        self.assertTrue(self.do(self.owner.store(other, b"meanwhile")))
        self.wait(DEAD_AFTER)
        health = self.health()
        self.assertEqual(health.problems, ())
        self.assertIn("New files get only one copy.", health.verdict.detail)
        gone.start()
        self.wait(DEAD_AFTER)
        self.assertEqual(self.disks(gone)[0].state, NodeState.MAINTENANCE)

    def test_check_of_the_event(self):
        """The event of the hunts fails if a chunk server stops without a word."""

        async def say_nothing(reporters):
            reporters.stop()

        gone, *_ = self.cluster(1, 1, 1)
        self.store()
        self.patch(Reporters, "sign_off", say_nothing)
        self.patch(Dice, "pick", lambda self, choices: choices[1])
        with self.assertRaisesRegex(AssertionError, "takes no upload|counts as a failure"):
            self.do(reboots.machine_reboots(self.owner, gone, Dice(self.world.random("event"))))


class SilenceTests(RebootCase):
    def test_machine_loses_its_power(self):
        """Only the chunks without redundancy are repaired before the wait ends, and status counts the others."""
        *others, gone = self.cluster(2, 2, 2)
        two, three = self.fill("two", Scheme.copies(2)), self.fill("three", Scheme.copies(3))
        gone.cut_power()
        self.wait(2.5 * DEAD_AFTER)
        self.assertEqual((self.pieces(two, *others), self.pieces(three, *others)), (2 * FILES, 2 * FILES))
        health = self.health()
        self.assertEqual([problem.kind for problem in health.problems], [ProblemKind.MACHINE])
        self.assertGreaterEqual(health.healing.chunks, FILES)
        self.assertIn(f"waits for {gone.name}, for at most", health.verdict.detail)

        self.wait(MACHINE_WAIT - DEAD_AFTER)
        self.assertEqual(self.pieces(three, *others), 3 * FILES)

    def test_only_disk_of_a_machine_fails(self):
        """Its machine runs, so it is healed as soon as any other disk."""
        *others, gone = self.cluster(2, 1, 1)
        files = self.fill("three", Scheme.copies(3))
        gone.pull(ONE)
        self.wait(2.5 * DEAD_AFTER)
        self.assertEqual(self.pieces(files, *others), 3 * FILES)
