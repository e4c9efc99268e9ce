"""A machine with far less space, and `dfs serve --witness`."""

from collections import Counter
from functools import partial
from random import Random

from dfs.cli.admin.status import health_document, witness_lines
from dfs.cli.serve import welcome
from dfs.disk.watermarks import watermarks_of
from dfs.metaserver.config import MetaConfig
from dfs.protocol.messages import ProblemKind
from dfs.protocol.redundancy import Scheme
from dfs.runtime.disk_names import disk_of, is_witness, machine_of
from dfs.serve import members
from dfs.simulation.serve import space, unequal
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.redundancy import check_redundancy, pieces_by_drive
from dfs.simulation.serve.test.test_recovery import ServeCase
from dfs.simulation.world.dice import Dice
from dfs.test.marks import slow

SMALL = 200 << 20
CODED = bytes(range(256)) * 400


class UnequalCase(ServeCase):
    def health(self):
        return self.do(self.owner.health())

    def small_machine(self, disks):
        self.do(unequal.add_small_machine(self.owner, disks, SMALL))
        return self.owner.machines[-1]

    def fill(self, machine, free):
        for drive in machine.drives.values():
            drive.files.fill(free)
        self.wait(DEAD_AFTER)

    def schemes(self):
        """How many chunks have each scheme, and how many lost machines they survive."""
        self.wait(6 * DEAD_AFTER)
        found = Counter()
        for group in self.health().census.groups:
            found[str(group.scheme), group.machines] += group.chunks
        return found


class SmallMachineTests(UnequalCase):
    @slow
    def test_code_within_one_machine(self):
        """The join tells both figures.  Once the small machine is full, files are coded on the other, and that is one
        problem.  They spread when it has space again."""
        self.machine(4)
        small = self.small_machine(2)
        health = self.health()
        self.assertTrue(0 < 5 * health.room.machine_safe < health.room.fits)
        self.assertRegex(health.advice[0].text + health.advice[0].reason, "nasb has only.*in all.*for a backup")
        self.assertNotIn("--witness", health.advice[0].reason)  # beside one large machine, a witness gains nothing
        self.write("files/spread", CODED)

        self.fill(small, 50 << 20)
        self.write("files/crowded", CODED)
        self.assertEqual({key for key in self.schemes() if key[0] == "2+2"}, {("2+2", 0), ("2+2", 1)})
        health = self.health()
        (problem,) = health.problems
        self.assertEqual((problem.kind, problem.summary), (ProblemKind.FULL, "nasb is full."))
        room = health_document(health)["room"]
        self.assertEqual((room["machine_safe_bytes"], room["bytes"] > 1 << 30), (0, True))

        self.fill(small, SMALL)
        self.assertEqual(({machines for _, machines in self.schemes()}, self.health().problems), ({1}, ()))

    @slow
    def test_surplus_shard_takes_the_place(self):
        """A shard was rebuilt on the second disk of a machine, and the first one is back.  The file spreads once that
        disk has settled, and the surplus shard has gone."""
        self.patch(unequal, "SPREAD_TIMEOUT", 2 * DEAD_AFTER)
        large, small = self.machine(4), self.small_machine(2)
        for machine in large, small:
            machine.launcher.member_config = partial(MetaConfig, settle_after=4 * DEAD_AFTER)
            machine.start()
        first, second = small.data_paths
        small.drives[second].files.fill(30 << 20)
        self.wait(DEAD_AFTER)
        self.write("files/coded", CODED)
        file_id = self.ask(lambda client: client.stat("files/coded")).file_id
        pieces = pieces_by_drive(self.owner)
        (spare,) = (drive for drive in large.drives.values() if file_id not in dict(pieces[drive]))

        spare.files.fill(30 << 20)
        small.pull(first)
        self.wait(2 * DEAD_AFTER)
        small.drives[second].files.volume.foreign = 0
        self.wait(DEAD_AFTER)
        small.mount(first)
        self.wait(DEAD_AFTER)
        self.assertEqual(self.health().survives.files.machines, 0)
        self.do(unequal.await_spreading(self.owner))

    @slow
    def test_conversion(self):
        """Copies that lie on one machine are coded there.  Those that survive its loss stay while the other is full."""
        self.machine(4)
        small = self.small_machine(2)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(3)))
        self.write("files/spread", CODED)
        self.fill(small, 30 << 20)
        self.write("files/crowded", CODED)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme(2, 2)))
        self.wait()
        found = self.schemes()
        self.assertEqual((found["2+2", 0], found["2+2", 1]), (1, 0))

    @slow
    def test_conversion_while_off(self):
        """Copies that survive the loss of a machine stay also while the full one is off."""
        self.machine(4)
        small = self.small_machine(2)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(3)))
        self.write("files/spread", CODED)
        self.fill(small, 30 << 20)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme(2, 2)))
        self.wait()
        small.cut_power()
        self.wait(4 * DEAD_AFTER)
        small.start()
        self.assertEqual(self.schemes()["2+2", 0], 0)

    @slow
    def test_small_third_machine(self):
        """It does not raise the copies, is told a better use, and does not end the trash while a large one reboots.
        Once it is full, the last disk takes no upload alone."""
        self.machine(1)
        second = self.machine(1)
        small = self.small_machine(1)
        health = welcome.for_small_machine(self.health(), small.host.ip)
        self.assertEqual(str(health.room.scheme), "2 copies")
        self.assertIn("make it a witness with `dfs serve --witness`", health.advice[0].reason)

        self.do(self.owner.delete(second, "files/00"))
        self.fill(small, watermarks_of(SMALL).trash - (1 << 20))
        self.assertEqual(self.health().problems, ())
        second.cut_power()
        self.wait(2 * DEAD_AFTER)
        self.assertEqual((self.do(self.owner.erased()), self.health().trash.threat), ([], None))

        self.fill(small, 60 << 20)
        self.assertFalse(self.do(self.owner.store(self.owner.machines[0], b"alone")))
        self.assertFalse(self.health().can_upload)

    @slow
    def test_one_of_two_disks_is_full(self):
        """Uploads are refused, status names the setting for one copy last, and they go on when there is space."""
        nas = self.machine(2)
        small, _ = nas.drives.values()
        small.files.fill(60 << 20)
        self.wait(DEAD_AFTER)
        health = self.health()
        self.assertEqual((health.room.quorum, health.can_upload, health.room.fits_in_all), (2, False, 0))
        self.assertIn("DFS_WRITE_QUORUM=1", health.problems[0].advice[-1].text)
        self.assertFalse(self.do(self.owner.store(nas, b"alone")))

        small.files.volume.foreign = 0
        self.wait(DEAD_AFTER)
        self.assertIn((self.store(), 0), self.owner.ledger.holdings([small]).replicas)
        self.assertEqual(self.health().problems, ())

    @slow
    def test_second_disk_is_too_small(self):
        """Files keep one copy, and uploads go on, until the second disk has space for all of them."""
        nas = self.machine(1)
        self.write("files/large", bytes(range(256)) * (8 << 12))
        small = nas.drives[nas.plug(capacity=SMALL)]
        small.files.fill(watermarks_of(SMALL).uploads + (5 << 20))
        nas.start()
        self.wait(3 * DEAD_AFTER)
        self.assertEqual((str(self.health().room.scheme), self.health().survives.total.disks), ("1 copy", 0))
        self.assertIn("as soon as they fit twice", self.health().advice[0].reason)
        self.store()

        small.files.volume.foreign = 0
        self.assertEqual(set(self.schemes()), {("2 copies", 0)})

    @slow
    def test_second_disk_is_too_small_for_the_trash(self):
        """Present files get their second copy if they fit without the trash, and no snapshot keeps that."""
        nas = self.machine(1)
        self.write("other/large", bytes(range(256)) * (12 << 12))
        self.ask(lambda client: client.history.create_snapshot("other/", "kept"))
        self.ask(lambda client: client.delete("other/large"))
        small = nas.drives[nas.plug(capacity=SMALL)]
        small.files.fill(watermarks_of(SMALL).uploads + (8 << 20))
        nas.start()
        self.wait(3 * DEAD_AFTER)
        self.assertEqual(str(self.health().room.scheme), "1 copy")

        small.files.fill(watermarks_of(SMALL).uploads + (8 << 20))  # a member has moved there meanwhile
        self.ask(lambda client: client.history.delete_snapshot("other/", "kept"))
        self.assertEqual(set(self.schemes()), {("2 copies", 0)})
        self.do(check_redundancy(self.owner))

    @slow
    def test_trash_on_a_small_disk(self):
        """The trash on a small disk gives way to the third copy of present files."""
        self.logs.observe = self.hunt.observe
        self.do(self.owner.add_machine(3, sizes=[unequal.SMALLER_CAPACITY]))
        self.wait(DEAD_AFTER)
        self.do(unequal.fill_with_trash(self.owner, Dice(Random(0))))
        self.assertEqual(self.do(self.owner.erased()), ["files/00"])
        self.assertEqual(self.hunt.violations, [])

    @slow
    def test_edits_beside_a_small_disk(self):
        """Small edits of a large file cost no deleted file, where the trash cannot make room for the copies."""
        self.logs.observe = self.hunt.observe
        self.do(self.owner.add_machine(3, sizes=[unequal.SMALLER_CAPACITY]))
        self.wait(DEAD_AFTER)
        self.do(space.edit_beside_outgrown_drives(self.owner, Dice(Random(0))))
        self.assertEqual((self.hunt.violations, self.do(self.owner.erased())), ([], []))
        self.do(space.check_figures(self.owner))

    @slow
    def test_trash_of_an_edited_file(self):
        """As many former states give way as a writer needs, however large a file they show."""
        self.logs.observe = self.hunt.observe
        self.machine(1)
        self.assertTrue(self.do(space.fill_with_edits(self.owner, Dice(Random(0)))))
        self.assertEqual(self.hunt.violations, [])

    @slow
    def test_scheme_for_the_other_machines(self):
        """If a full machine leaves 4+2 on two machines, status names a scheme that survives either."""
        for _ in range(3):
            self.do(self.owner.add_machine(3))
        self.settle()
        self.ask(lambda client: client.folders.set_redundancy("", Scheme(4, 2)))
        self.fill(self.owner.machines[-1], 50 << 20)
        (problem,) = self.health().problems
        commands = [command for each in problem.advice for command in each.commands]
        self.assertIn(("dfs", "redundancy", "/", "2+2", "--dry-run"), commands)


class WitnessTests(UnequalCase):
    def voters(self):
        found = self.ask(lambda client: client.membership.members())
        return sorted(machine_of(disk_of(each.name)) for each in found.members if each.voter and each.alive)

    def with_witness(self, first, second):
        self.machine(first)
        self.machine(second)
        witness = self.machine(0)
        self.settle(6 * DEAD_AFTER)
        self.assertEqual(self.voters(), ["nasa", "nasb", "nasc"])
        return witness

    @slow
    def test_one_disk_each(self):
        """It counts in no scheme or space, any machine may be off, and status says so."""
        self.with_witness(1, 1)
        health = self.health()
        self.assertEqual((str(health.room.scheme), health.survives.without_pause.machines), ("2 copies", 1))
        self.assertEqual(witness_lines(health.layout), ["witness nasc votes, and stores no files"])
        self.do(unequal.switch_each_off(self.owner))
        self.finish()

    @slow
    def test_code_gives_way(self):
        """A code that would not survive the loss of the larger machine is replaced, although files are stored."""
        self.machine(4)
        self.write("files/coded", CODED)
        self.machine(1)
        self.assertEqual(str(self.health().room.scheme), "2+2")
        self.machine(0)
        self.assertEqual(set(self.schemes()), {("3 copies", 1)})

    @slow
    def test_code_stays_beside_a_full_machine(self):
        """The code stays if the smaller machine has no space for its share of the files."""
        self.machine(4)
        self.write("files/coded", CODED)
        self.small_machine(1)
        self.do(unequal.add_witness(self.owner, is_small_machine_full=True))

    @slow
    def test_hands_the_lead_on(self):
        """It does not stay the leader."""
        self.with_witness(1, 1)
        (name,) = (each.name for each in self.health().layout.witnesses)
        self.ask(lambda client: client.membership.transfer(name))
        self.wait(DEAD_AFTER)
        self.assertFalse(is_witness(disk_of(self.ask(lambda client: client.membership.members()).leader)))

    @slow
    def test_away_for_long(self):
        """Its absence is one problem.  A data disk takes its place after a while, and gives it back."""
        witness = self.with_witness(2, 1)
        witness.cut_power()
        self.wait()
        self.assertEqual([each.summary for each in self.health().problems], ["The witness nasc does not answer."])
        self.patch(members, "MACHINE_TIMEOUT", DEAD_AFTER)
        self.wait()
        self.assertEqual(self.voters(), ["nasa", "nasa", "nasb"])
        witness.start()
        self.settle(6 * DEAD_AFTER)
        self.assertEqual(self.voters(), ["nasa", "nasb", "nasc"])

    @slow
    def test_new_address(self):
        """It gets its vote back at another address."""
        former = self.with_witness(2, 1)
        former.cut_power()
        moved = self.owner._new_machine("elsewhere")
        moved.name, moved.is_witness = former.name, True
        moved.metadata = moved.attach(former.detach(former.metadata))
        self.owner.machines[-1] = moved
        moved.start()
        self.settle(8 * DEAD_AFTER)
        self.assertEqual(self.voters(), ["nasa", "nasb", "nasc"])
        self.assertEqual([each.host for each in self.health().layout.witnesses], [moved.host.ip])

    @slow
    def test_waits_for_a_second_machine(self):
        """Beside one machine it gets no vote, which status tells."""
        self.machine(1)
        self.machine(0)
        self.assertEqual(self.voters(), ["nasa"])
        self.assertIn("no vote until a second machine", self.health().problems[0].summary)
        self.machine(1)
        self.wait()
        self.assertEqual((self.voters(), self.health().problems), (["nasa", "nasb", "nasc"], ()))
