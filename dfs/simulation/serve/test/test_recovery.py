"""Lost members, recoveries, and disks that return (S69 to S71)."""

import errno
import gc
import re
from datetime import datetime

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.watch import batches
from dfs.disk.errors import DiskError, Locked
from dfs.disk.watermarks import LOG_WATERMARK
from dfs.health.outages import NOT_SERVED
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.damaged_tables import ASIDE, note_damage
from dfs.metaserver.requests import status
from dfs.metaserver.server import MetaServer
from dfs.protocol.errors import HistoryGone
from dfs.protocol.messages import MetaMember, NodeChange, ProblemKind
from dfs.protocol.redundancy import Scheme
from dfs.raft.apply import Applier
from dfs.runtime.disk_names import METADATA
from dfs.serve import reconciler
from dfs.serve.contents import SET_ASIDE
from dfs.serve.disk import HANGS_AFTER
from dfs.serve.launching import Start
from dfs.serve.recovery import recover, restore, survivors
from dfs.serve.service import CALM_INTERVAL
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.cluster.disk_view import write_file
from dfs.simulation.serve.drives import CAPACITY, ROOT
from dfs.simulation.serve.events import YEAR
from dfs.simulation.serve.hunt import Hunt, run_hunt
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.settling import Settling
from dfs.simulation.world.host import World

ONE, TWO, THREE = (f"/mnt/{number}" for number in (1, 2, 3))


class ServeCase(SynchronousTestCase):
    def setUp(self):
        # Last, after LogCheck has collected the garbage.  Trial keeps this world, and later tests need not walk it.
        self.addCleanup(gc.freeze)
        self.world = World(1)
        self.hunt = Hunt(self.world)
        self.owner = self.hunt.owner
        self.logs = LogCheck(self.world).__enter__()
        self.addCleanup(self.logs.__exit__, None, None, None)

    def do(self, coroutine):
        self.owner.ledger.excuse("the test has changed a drive")
        return self.world.run_until(Deferred.fromCoroutine(coroutine), 1000.0)

    def machine(self, disks, has_ssd=False):
        self.do(self.owner.add_machine(disks, has_ssd))
        self.wait(DEAD_AFTER)
        self.store()
        return self.owner.machines[-1]

    def wait(self, seconds=3 * DEAD_AFTER):
        """Let the whole time pass: for a timeout of the product, or to show that something does not happen."""
        self.do(self.owner.sleep(seconds))

    def wait_until(self, condition, timeout=3 * DEAD_AFTER):
        self.assertTrue(self.do(self.owner.until(condition, timeout)), f"the state did not come within {timeout} s")

    def settle(self, timeout=3 * DEAD_AFTER):
        """Wait until the running machines serve, all members vote, and nothing is under way."""
        self.wait_until(Settling(self.owner).is_over, timeout)

    def wait_for_one_branch(self, machine, other, timeout):
        """Wait until a machine has found the branch of the other, and all have settled.  It seems settled between its
        searches too.
        """
        settling = Settling(self.owner)

        def has_followed():
            branches = {(each.state.config.epoch, *sorted(each.state.config.members)) for each in (machine, other)}
            return settling.is_over() and len(branches) == 1

        self.wait_until(has_followed, timeout)

    def write(self, name, content):
        write_file(self.world.hosts["owner"].disk, "/files/written", content)
        self.ask(lambda client: client.upload("/files/written", name))

    def store(self):
        """Returns the id of the file."""
        self.assertTrue(self.do(self.owner.store(self.owner.machines[0], b"content")))

        async def file_id():
            async with self.owner.client() as client:
                return (await client.stat(list(self.owner.ledger.files)[-1])).file_id

        return self.do(file_id())

    def ask(self, work):
        async def asking():
            async with self.owner.client() as client:
                return await work(client)

        return self.do(asking())

    def is_serving(self):
        return self.do(self.owner.health()) is not None

    def power_cycle(self, machine, *paths, is_reinstalled=False):
        machine.cut_power()
        machine.system.mounts.clear()
        if is_reinstalled:
            machine.system.memory.clear()
        for path in paths:
            machine.mount(path)
        machine.start()

    def boot(self, machine, *paths, is_reinstalled=False):
        self.power_cycle(machine, *paths, is_reinstalled=is_reinstalled)
        self.wait()

    def cut_off(self, machine):
        self.owner.switch.heal()
        for other in self.owner.machines:
            if other is not machine:
                self.owner.switch.cut(machine.name, other.name)

    def recover(self, machine):
        self.do(self.owner.recover(machine))
        self.wait()

    def superseded(self, machine):
        """The paths of the folders that status lists as old metadata which nothing needs."""
        health = self.do(self.owner.health(machine))
        folders = health.backups.superseded if health and health.backups else ()
        return [folder.path for folder in folders if folder.host == machine.host.ip]

    def kept(self, machine):
        """The drives with any other folder that is set aside."""
        harmless = self.superseded(machine)
        folders = [(path, name) for path, drive in machine.drives.items() for name in drive.files.list_folder(ROOT)]
        others = (path for path, name in folders if name.startswith(SET_ASIDE) and f"{path}/{name}" not in harmless)
        return list(dict.fromkeys(others))

    def damaged_behind_a_backup(self, nas, *paths):
        """Their logs lack the first entries, and reach back to the backup.  Returns the files, one of them renamed."""
        raft = MetaConfig.raft
        self.patch(MetaConfig, "raft", lambda self: raft(evolve(self, trailing_entries=40, sync_interval=1.0)))
        self.power_cycle(nas, *nas.drives)
        self.settle()
        for number in range(40):
            self.ask(lambda client, number=number: client.folders.set_quota("files/", (1 << 30) + number))
        self.ask(lambda client: client.backups.make())
        self.ask(lambda client: client.rename("files/00", "files/renamed"))
        self.wait(5.0)
        nas.kill()
        for path in paths:
            note_damage(nas.drives[path].files, f"{ROOT}/{METADATA}", "a page fails its check")
        return {"files/renamed": b"content"}

    def finish(self):
        self.do(self.hunt.finish())
        self.assertEqual((self.hunt.violations, self.logs.failures, self.hunt.operations["last recovery"]), ([], [], 0))


class RecoveryTests(ServeCase):
    def test_one_of_two_disks_dies(self):
        """The other goes on by itself and takes uploads, and a new disk is filled (S69)."""
        nas = self.machine(2)
        nas.pull(ONE)
        self.wait()
        self.store()
        self.assertIn("goes on from that on /mnt/2, which has every change", "".join(nas.messages))
        nas.plug(ONE)
        self.finish()

    def test_quick_replacement(self):
        """A disk that is not dead yet is not counted beside its replacement, so two disks keep two copies (S69)."""
        nas = self.machine(2, has_ssd=True)
        nas.pull(ONE)
        nas.plug(ONE)
        self.wait()
        self.assertIsNotNone(record_of(nas.drives[ONE]))
        (default,) = self.ask(lambda client: client.folders.coding()).policies
        self.assertEqual(default.policy.scheme, Scheme.copies(2))
        self.finish()

    def test_replacement_in_maintenance(self):
        """The same if the owner has announced that the disk will be away (S69)."""
        nas = self.machine(2, has_ssd=True)
        name = record_of(nas.drives[ONE]).name
        self.ask(lambda client: client.operator.change(name, NodeChange.MAINTENANCE, 600))
        nas.pull(ONE)
        nas.plug(ONE)
        self.wait()
        self.assertNotEqual(record_of(nas.drives[ONE]).name, name)
        (default,) = self.ask(lambda client: client.folders.coding()).policies
        self.assertEqual(default.policy.scheme, Scheme.copies(2))

    def test_learner_applies_before_it_votes(self):
        """It has the whole log.  As the leader it would serve nothing until its tables have followed (S69)."""
        nas, apply, held = self.machine(2), Applier.apply, []
        self.wait(60.0)
        nas.plug(THREE)

        def slow(applier, entries):
            is_new = applier is held[0][0] if held else entries[0].index == 1
            return held.append((applier, entries)) if is_new else apply(applier, entries)

        def voters():
            return [member.voter for member in self.ask(lambda client: client.membership.members()).members]

        self.patch(reconciler, "MAX_UNAPPLIED", 5)
        patch = self.patch(Applier, "apply", slow)
        self.boot(nas, ONE, TWO, THREE)
        self.assertEqual(voters(), [True, True, False])
        patch.restore()
        for batch in held:
            apply(*batch)
        self.wait()
        self.assertEqual(voters(), [True, True, True])

    def test_slow_start_advises_no_recovery(self):
        """Members that convert their tables do not answer for a while, but they are not lost."""
        nas = self.machine(3)
        patch = self.patch(MetaServer, "startService", lambda server: None)
        self.boot(nas, ONE, TWO, THREE)
        self.wait()
        patch.restore()
        self.assertIn("The metadata on /mnt/1, /mnt/2 and /mnt/3 is still being opened", nas.messages[-1])
        self.assertNotIn("--recover", "".join(nas.messages))

        for member in nas.launcher.members():
            member.startService()
        self.wait()
        self.assertTrue(self.is_serving())

    def test_stale_disk_starts_alone(self):
        """It waits, also on a system that remembers nothing.  Beside the current disk it is made anew (S69)."""
        nas = self.machine(2)
        nas.pull(ONE)
        self.wait()
        self.store()
        self.boot(nas, ONE, is_reinstalled=True)
        self.assertFalse(self.is_serving())
        self.assertIn("dfs serve --recover /mnt/1 /mnt/2", nas.messages[-1])
        self.finish()
        self.assertEqual(self.kept(nas), [])

    def test_power_cut_while_it_goes_on(self):
        """The log has its new name, and the record does not.  The next start finishes that, also alone (S69)."""
        nas, go_on_alone = self.machine(2), survivors.go_on_alone

        def cut_short(*arguments):
            epoch = go_on_alone(*arguments)
            nas.drives[ONE].files.crash_at(1)
            return epoch

        patch = self.patch(survivors, "go_on_alone", cut_short)
        nas.pull(TWO)
        self.wait()
        patch.restore()
        self.assertIsNone(nas.state)
        self.boot(nas, ONE)
        self.store()
        self.finish()
        self.assertEqual(self.kept(nas), [])

    def test_survivor_is_full(self):
        """It cannot record a recovery, so it makes none, and both members go on when the other disk is back (S69)."""
        nas = self.machine(2)
        nas.pull(TWO)
        for _ in range(400):
            nas.drives[ONE].files.fill(0)
            self.wait(0.05)
        self.assertIn("cannot go on with one metadata server", "".join(nas.messages))
        nas.cut_power()
        self.finish()

    def test_disk_fails_while_another_gets_its_name(self):
        """The new disk is not written, so the next new disk may have that name (S71)."""
        nas = self.machine(1)
        nas.plug()
        nas.start()
        self.world.run_until(lambda: len(nas.state.in_use()) == 2)
        nas.pull(ONE)
        self.wait()
        nas.plug()
        self.boot(nas, ONE, THREE)
        self.finish()

    def test_two_of_three_disks_die(self):
        """The third may lack changes, so it waits (S69)."""
        nas = self.machine(3)
        nas.pull(ONE)
        nas.pull(TWO)
        self.wait()
        self.assertFalse(self.is_serving())
        self.finish()

    def test_member_without_an_address(self):
        """A member that is catching up names such a one.  That ends neither `dfs status` nor `dfs serve`."""
        nas, members = self.machine(2), status.StatusRequests._members
        former = MetaMember("gone-1.m1", "", None)
        self.patch(status.StatusRequests, "_members", lambda *arguments: (*members(*arguments), former))
        self.wait()
        self.assertEqual((nas.defects, self.is_serving()), ([], True))

    def test_one_of_two_machines_dies(self):
        """Somebody may recover on the other machine, so neither goes on by itself (S69)."""
        self.machine(1)
        self.machine(1).cut_power()
        self.wait()
        self.assertFalse(self.is_serving())
        self.finish()

    def recovered_on_the_third(self):
        nas = self.machine(3)
        self.boot(nas, THREE)
        self.do(self.owner.recover(nas))
        self.settle()
        self.store()
        self.wait(2 * CALM_INTERVAL)  # the machine learns of a change in its next round
        return nas

    def test_old_majority_starts_first(self):
        """The machine remembers its recovery, so they wait for the survivor (S70)."""
        nas = self.recovered_on_the_third()
        self.boot(nas, ONE, TWO)
        self.assertFalse(self.is_serving())
        self.assertRegex(nas.messages[-1], "hold an older state .* Bring back /mnt/3 on nasa.*--read-only.*--recover")
        self.finish()
        self.assertEqual(self.kept(nas), [])

    def test_survivor_is_lost_after_all(self):
        """`--recover` goes back to the old majority, and says that changes are missing (S70)."""
        nas = self.recovered_on_the_third()
        self.boot(nas, ONE, TWO)
        self.recover(nas)
        self.assertIn("Other changes from then on may be missing", "".join(nas.messages))
        self.store()
        self.finish()
        self.assertIn(THREE, self.kept(nas))

    def test_survivor_is_mounted_last(self):
        """On a system that remembers nothing the old members lead until then.  No name is wasted for new ones (S70)."""
        nas = self.recovered_on_the_third()
        self.boot(nas, ONE, TWO, is_reinstalled=True)
        self.assertTrue(self.is_serving())
        self.finish()
        self.assertEqual([record_of(drive).member_number for drive in nas.drives.values()], [2, 2, 2])
        self.assertEqual((self.kept(nas), self.hunt.operations["fork"]), ([], 0))

    def test_members_are_only_unmounted(self):
        """No backup is restored while a named folder may hold a member, because it would win over that member (S70)."""
        nas = self.machine(4)
        self.boot(nas, "/mnt/4")
        self.recover(nas)
        self.assertEqual(nas.refusals, ["no metadata has survived on these disks"])
        self.finish()
        self.assertEqual(self.kept(nas), [])

    def unfinished(self, nas):
        mark = f"{ROOT}/{METADATA}/{restore.UNFINISHED}"
        return [path for path, drive in nas.drives.items() if drive.files.exists(mark)]

    def without_metadata(self):
        """A stopped machine that has lost all members.  One of its two files is newer than its backup."""
        nas = self.machine(3)
        self.ask(lambda client: client.backups.make())
        self.store()
        nas.kill()
        for drive in nas.drives.values():
            drive.files.remove_tree(f"{ROOT}/{METADATA}")
        return nas

    def interrupt_restore(self, nas):
        """Restore until the new member is in place, and boot without its disk.  Returns the path of that disk."""
        nas.start(recover=True)
        self.world.run_until(lambda: self.unfinished(nas), 60.0)
        self.wait(0.05)
        (late,) = self.unfinished(nas)
        self.boot(nas, *(path for path in nas.drives if path != late))
        return late

    def assert_restore_is_finished(self, nas):
        self.wait()
        self.assertEqual((nas.refusals, nas.defects, self.unfinished(nas)), ([], [], []))
        self.assertEqual(self.ask(self.owner.read_all), {"files/00": b"content", "files/01": b"content"})
        self.assertEqual("".join(nas.messages).count("restored from its backup"), 1)

    def test_restore_is_finished_late(self):
        """A restore is cut short, and the next boot mounts its disk late.  The newer files are added then."""
        nas = self.without_metadata()
        nas.mount(self.interrupt_restore(nas))
        self.assert_restore_is_finished(nas)

    def test_restore_is_finished_on_a_full_disk(self):
        """Not even its record can be saved.  The newer files are added as soon as the owner has freed space."""
        nas = self.without_metadata()
        late = self.interrupt_restore(nas)
        nas.drives[late].files.fill(0)
        nas.mount(late)
        self.wait()
        nas.drives[late].files.fill(CAPACITY)
        self.assert_restore_is_finished(nas)

    def test_restore_is_finished_after_a_read_error(self):
        """A disk that could not tell whether a restore is unfinished is asked again."""
        nas = self.without_metadata()
        late = self.interrupt_restore(nas)
        is_unfinished = restore.is_unfinished

        def fail_once(target):
            self.patch(restore, "is_unfinished", is_unfinished)
            raise DiskError(late, "Input/output error")

        self.patch(restore, "is_unfinished", fail_once)
        nas.mount(late)
        self.assert_restore_is_finished(nas)

    def test_member_dies_while_a_start_finishes_the_restore(self):
        """The start stays up and reports the outage once.  It adds the newer files when the member is back."""
        nas = self.without_metadata()
        late = self.interrupt_restore(nas)
        finish, stuck = restore.finish, Start(0, "stuck", "stuck")
        patches = []

        def kill_and_finish(*arguments):
            self.patch(restore, "finish", finish)
            patches.append(self.patch(nas.launcher, "start", lambda *_: stuck))
            (member,) = (node for node in nas.launcher.nodes() if node.program in nas.launcher.members())
            member.kill()
            return finish(*arguments)

        self.patch(restore, "finish", kill_and_finish)
        nas.kill()
        nas.mount(late)
        nas.start()
        self.wait(90.0)
        self.assertEqual((nas.refusals, nas.log.count(recover.CANNOT_FINISH)), ([], 1))
        self.assertEqual("".join(nas.log).count(NOT_SERVED), 1)
        self.assertIsNotNone(nas.system.outage)
        said = list(nas.log)
        self.wait()
        self.assertEqual(nas.log, said)

        patches[0].restore()
        stuck.has_ended = True
        self.wait(60.0)
        self.assert_restore_is_finished(nas)

    def newest_member_beside_an_older_one(self):
        """A stopped machine that has lost its first disk.  Only the second one knows of a rename."""
        nas = self.machine(3)
        nas.pull(THREE)
        self.wait(5.0)
        self.ask(lambda client: client.rename("files/00", "files/renamed"))
        self.wait(5.0)
        nas.kill()
        nas.detach(ONE)
        nas.mount(THREE)
        return nas

    def test_newest_member_is_full(self):
        """The recovery is refused, because it would lose the rename.  With free space none is needed."""
        nas = self.newest_member_beside_an_older_one()
        nas.drives[TWO].files.fill(0)
        self.recover(nas)
        self.assertEqual(nas.refusals, ["/mnt/2 is too full to open its metadata, which may be the newest"])
        nas.drives[TWO].files.fill(CAPACITY)
        self.wait(60.0)
        self.assertEqual(self.do(self.owner.names()), ["files/renamed"])

    def test_full_disk_is_left_out(self):
        """That is the refusal's advice for an owner who cannot free any space."""
        nas = self.newest_member_beside_an_older_one()
        nas.drives[TWO].files.fill(0)
        nas.start(recover=True)
        self.wait()
        nas.detach(TWO)
        self.recover(nas)
        self.assertEqual((len(nas.refusals), self.do(self.owner.names())), (1, ["files/00"]))

    def test_base_on_a_nearly_full_disk(self):
        """Its member can be opened there, but could take no change.  So the new member gets the other disk."""
        nas = self.machine(3)
        nas.kill()
        nas.detach(ONE)
        nas.drives[TWO].files.fill(3 * LOG_WATERMARK)
        nas.drives[THREE].files.remove_tree(f"{ROOT}/{METADATA}")
        nas.start(recover=True)
        self.world.run_until(lambda: nas.state.config.epoch)
        self.assertEqual(list(nas.state.config.members), ["nasa-3.m2"])
        self.wait()
        self.assertEqual((nas.refusals, self.do(self.owner.names())), ([], ["files/00"]))

    def test_newest_member_is_locked(self):
        """An older member does not take its place either."""
        nas = self.newest_member_beside_an_older_one()
        files = nas.drives[TWO].files
        lock = files.lock

        def lock_all_but_the_log(path, private=True):
            if path == f"{ROOT}/{METADATA}/raft/lock":
                raise Locked(path, "Resource temporarily unavailable", errno.EWOULDBLOCK)
            return lock(path, private)

        locking = self.patch(files, "lock", lock_all_but_the_log)
        self.recover(nas)
        self.assertEqual(nas.refusals, ["the metadata on /mnt/2 is still in use, perhaps by a server that is slow"])
        locking.restore()
        self.wait(60.0)
        self.assertEqual(self.do(self.owner.names()), ["files/renamed"])

    def test_time_of_the_last_change(self):
        """A member that has been away for long does not give the time of its new start (S71)."""
        nas = self.machine(3)
        nas.pull(THREE)
        pulled = nas.host.wall_time()
        self.wait()
        self.boot(nas, THREE)
        self.recover(nas)
        said = datetime.fromisoformat(re.search(r"last wrote there at ([-\d]+ [:\d]+)", "".join(nas.messages))[1])
        self.assertApproximates(said.timestamp(), pulled, 2.0)

        # The lost disks are named as the owner knows them.
        for words in ("goes on without", "without that on", "were not asked:"):
            self.assertIn(f"{words} {ONE}, {TWO}", "".join(nas.messages))

    def test_two_recoveries(self):
        """Each disk goes on without the other.  They share no id, and the one that serves goes on serving (S70)."""
        nas, ids = self.machine(2), set()
        for path in (ONE, TWO):
            self.boot(nas, path, is_reinstalled=True)
            self.recover(nas)
            ids.add(self.store() >> 20)
        self.finish()
        self.assertEqual((len(ids), self.kept(nas), self.hunt.operations["fork"]), (2, [ONE], 1))

    def test_disks_return_while_it_recovers(self):
        """Their new members get the ports of the old ones, which the survivor still tries to reach (S70)."""
        nas = self.machine(3)
        self.boot(nas, THREE)
        self.do(self.owner.recover(nas))
        self.finish()
        self.assertEqual([record_of(drive).member_number for drive in nas.drives.values()], [2, 2, 2])

    def failed_on_the_third(self, step):
        """The step of `restore` fails."""
        nas = self.machine(3)
        self.boot(nas, THREE)

        def fail(*arguments):
            raise DiskError(THREE, "Input/output error")

        patch = self.patch(restore, step, fail)
        self.do(self.owner.recover(nas))
        patch.restore()
        self.assertIn("the recovery failed", nas.refusals[-1])
        return nas

    def test_failed_recovery_and_the_majority_returns(self):
        """The owner was told that it failed, so it does not win over what the other members take later (S70)."""
        nas = self.failed_on_the_third("install")
        self.boot(nas, ONE, TWO)
        self.store()
        self.boot(nas, ONE, TWO, THREE, is_reinstalled=True)
        self.owner.ledger.is_whole = True
        self.finish()
        self.assertEqual((nas.state.config.epoch, self.kept(nas)), (0, []))

    def test_failed_recovery_is_repeated(self):
        """Its base is set aside by then, and the new member is not in place.  The next one finds that base (S70)."""
        nas = self.failed_on_the_third("install")
        self.assertFalse(self.is_serving())
        self.recover(nas)
        self.assertIn(f"goes on from the metadata on /mnt/3/{SET_ASIDE}", "".join(nas.messages))
        self.assertNotIn("no metadata has survived", "".join(nas.messages))
        self.assertEqual((self.ask(self.owner.read_all), self.kept(nas)), ({"files/00": b"content"}, []))

    def test_second_recovery_beside_the_majority(self):
        """A recovery that has failed does not outweigh members that can go on (S70)."""
        nas = self.failed_on_the_third("_write_progress")
        self.boot(nas, ONE, TWO)
        self.store()
        nas.kill()
        nas.mount(THREE)
        self.recover(nas)
        self.assertEqual(len(self.ask(self.owner.read_all)), 2)
        self.assertEqual(nas.refusals[-1], "the cluster needs no recovery: 3 of 3 metadata servers are there")
        self.finish()

    def test_recovery_without_a_change_and_the_majority_returns(self):
        """It has nothing that they lack, so they go on.  Only its backup is left, which a rebuild takes up (S70)."""
        nas = self.machine(3)
        self.boot(nas, THREE)
        self.recover(nas)
        self.boot(nas, ONE, TWO)
        self.store()
        nas.mount(THREE)
        self.wait()
        self.do(self.owner.rebuild())
        self.owner.ledger.is_whole = True
        self.finish()
        self.assertEqual((nas.state.config.epoch, self.kept(nas)), (0, []))

    def damaged(self, *paths):
        """A stopped machine with a backup and short logs, on which the tables of these disks have failed."""
        raft = MetaConfig.raft
        self.patch(MetaConfig, "raft", lambda self: raft(evolve(self, trailing_entries=1, sync_interval=1.0)))
        nas = self.machine(3)
        self.ask(lambda client: client.backups.make())
        self.store()
        self.wait(5.0)
        nas.kill()
        for path in paths:
            note_damage(nas.drives[path].files, f"{ROOT}/{METADATA}")
        return nas

    def test_no_member_has_tables(self):
        """Three members run, but all have set their tables aside.  The recovery loads the backup (S82)."""
        nas = self.damaged(ONE, TWO, THREE)
        self.boot(nas, ONE, TWO, THREE)
        self.assertFalse(self.is_serving())
        self.recover(nas)
        self.assertEqual(self.ask(self.owner.read_all), {"files/00": b"content", "files/01": b"content"})
        self.assertEqual(self.kept(nas), [ONE, TWO, THREE])

    def test_slow_start_finds_no_tables(self):
        """The owner who was told to wait is also told what to do once waiting cannot help (S82)."""
        nas, slow = self.damaged(ONE, TWO, THREE), []
        patch = self.patch(MetaServer, "startService", lambda server: slow.append(server))
        self.boot(nas, ONE, TWO, THREE)
        self.wait()
        patch.restore()
        self.assertIn("is still being opened", nas.messages[-1])
        for server in slow:
            server.startService()
        self.wait()
        self.assertIn("Every copy of the metadata is damaged", nas.messages[-1])

    def check_replay(self, *paths):
        nas = self.machine(len(paths))
        files = self.damaged_behind_a_backup(nas, *paths)
        self.patch(restore, "MAX_REPLAYS", 0)  # so it waits for the owner
        self.boot(nas, *paths)
        self.assertFalse(self.is_serving())
        self.recover(nas)
        self.assertEqual((self.ask(self.owner.read_all), self.kept(nas)), (files, []))
        self.assertIn("No change is missing", "".join(nas.messages))
        self.store()

    def test_log_of_the_only_member_is_replayed(self):
        """The changes since the backup are not lost with the tables (S82)."""
        self.check_replay(ONE)

    def test_logs_of_three_members_are_replayed(self):
        """The same if all members have lost their tables at once (S82)."""
        self.check_replay(ONE, TWO, THREE)

    def test_log_of_a_minority_is_not_replayed(self):
        """It may lack changes, so a new history begins from it, and the chunk servers are searched (S82)."""
        nas = self.machine(3)
        files = self.damaged_behind_a_backup(nas, ONE)
        nas.drives = {ONE: nas.drives[ONE]}
        self.boot(nas, ONE)
        self.recover(nas)
        self.assertNotIn("made anew", "".join(nas.messages))
        self.assertIn("Later files are added", "".join(nas.messages))
        self.assertEqual(self.ask(self.owner.read_all), files)

    def test_one_of_two_is_dead_and_the_other_damaged(self):
        """The backup and the survivor's log together have every change (S82)."""
        nas = self.machine(2)
        files = self.damaged_behind_a_backup(nas, ONE)
        nas.detach(TWO)
        self.recover(nas)
        self.assertIn("It has every change", "".join(nas.messages))
        self.assertEqual(self.ask(self.owner.read_all), files)

    def test_damage_soon_after_a_recovery(self):
        """Its first change makes a backup due, because the new member's log does not go on from the old one (S82)."""
        nas = self.machine(2)
        self.damaged_behind_a_backup(nas)
        nas.detach(TWO)
        self.recover(nas)
        self.wait(70.0)
        self.assertEqual(self.ask(lambda client: client.backups.state()).count, 1)
        self.ask(lambda client: client.rename("files/renamed", "files/first"))
        self.wait()
        self.ask(lambda client: client.rename("files/first", "files/last"))
        nas.kill()
        note_damage(nas.drives[ONE].files, f"{ROOT}/{METADATA}", "a page fails its check")
        self.boot(nas, ONE)
        self.assertEqual(self.ask(self.owner.read_all), {"files/last": b"content"})

    def forked_pair(self, *damaged):
        """The second disk has what was served.  The first returns from an abandoned side with a higher term."""
        nas = self.machine(2)
        self.damaged_behind_a_backup(nas)
        self.boot(nas, ONE, TWO)
        common = self.owner.take_image()
        self.boot(nas, ONE, TWO)
        self.boot(nas, ONE, TWO)
        self.ask(lambda client: client.rename("files/renamed", "files/abandoned"))
        abandoned = self.owner.take_image()
        self.owner.put_back(common, nas, [ONE, TWO], with_memory=True)
        self.boot(nas, ONE, TWO)
        self.ask(lambda client: client.rename("files/renamed", "files/served"))
        self.wait(70.0)

        self.owner.put_back(abandoned, nas, [ONE], with_memory=False)
        for path in damaged:
            note_damage(nas.drives[path].files, f"{ROOT}/{METADATA}", "a page fails its check")
        return nas

    def test_damaged_members_have_forked(self):
        """The log of the side that was served is applied (S82)."""
        self.recover(self.forked_pair(ONE, TWO))
        self.assertEqual(self.ask(self.owner.read_all), {"files/served": b"content"})

    def test_served_side_of_a_fork_is_damaged(self):
        """Its log and the backup go before the sound tables of the other side (S82)."""
        self.recover(self.forked_pair(TWO))
        self.assertEqual(self.ask(self.owner.read_all), {"files/served": b"content"})

    def test_owner_chooses_a_damaged_side(self):
        """`--from` applies its log to the backup (S82)."""
        nas = self.forked_pair(ONE)
        self.do(self.owner.recover(nas, f"{ONE}/{METADATA}"))
        self.wait()
        self.assertEqual(nas.refusals, [])
        self.assertIn("the cluster goes on from the metadata on /mnt/1", "".join(nas.messages))
        self.assertIn("files/abandoned", self.ask(self.owner.read_all))

    def test_newer_disk_returns_after_a_recovery(self):
        """The machine follows it, and its partner was replaced.  The owner is not told to bring that disk back."""
        nas = self.machine(2)
        image = self.owner.take_image()
        self.store()
        self.owner.put_back(image, nas, [ONE], with_memory=True)
        newer = nas.detach(TWO)
        self.recover(nas)
        nas.attach(newer)
        nas.start()
        self.wait(60.0)
        (problem,) = self.do(self.owner.status(nas)).problems
        self.assertNotIn("Bring back", problem.message)
        self.assertIn("To go on, run this on nasa", problem.message)
        self.recover(nas)
        self.assertEqual(len(self.ask(self.owner.read_all)), 2)

    def recovery_fails_beside_a_damaged_member(self):
        """Its folder is set aside by then, and the new member is not in place.  Returns the machine and the files."""

        def fail(target):
            raise DiskError(target.folder, "Input/output error", errno.EIO)

        nas = self.machine(2)
        files = self.damaged_behind_a_backup(nas, ONE)
        nas.detach(TWO)
        failing = self.patch(restore, "install", fail)
        self.recover(nas)
        failing.restore()
        self.assertFalse(self.is_serving())
        return nas, files

    def test_log_of_a_damaged_member_outlasts_a_failed_recovery(self):
        """The next recovery applies it from where it was set aside, also on a reinstalled machine (S82)."""
        nas, files = self.recovery_fails_beside_a_damaged_member()
        nas.kill()
        nas.system.memory.clear()
        self.recover(nas)
        self.assertEqual(self.ask(self.owner.read_all), files)

    def test_log_is_lost_after_a_failed_recovery(self):
        """The next recovery restores the backup without it (S82)."""
        nas, _ = self.recovery_fails_beside_a_damaged_member()
        nas.kill()
        nas.drives[ONE].files.remove_tree(f"{ROOT}/{SET_ASIDE}/raft")
        self.recover(nas)
        self.assertEqual(self.ask(self.owner.read_all), {"files/00": b"content"})

    def test_power_cut_before_the_replay(self):
        """The damaged tables are aside, and the new ones are not in place.  The next recovery loses nothing (S82)."""
        nas = self.machine(1)
        files, disk = self.damaged_behind_a_backup(nas, ONE), nas.drives[ONE].files
        disk.rename(f"{ROOT}/{METADATA}/tables", f"{ROOT}/{METADATA}/{ASIDE}")
        self.recover(nas)
        self.assertEqual(self.ask(self.owner.read_all), files)

    def test_member_without_tables_counts_for_the_majority(self):
        """Its log may have changes that the other lacks, so the two need no recovery (S82)."""
        nas = self.damaged(ONE)
        nas.pull(THREE)
        self.recover(nas)
        self.assertIn("needs no recovery", nas.refusals[0])

    def test_unnoticed_loss_of_tables(self):
        """That member counts for the majority too, although it has not started since (S82)."""
        nas = self.damaged()
        nas.drives[ONE].files.remove_tree(f"{ROOT}/{METADATA}/tables")
        nas.pull(THREE)
        self.recover(nas)
        self.assertIn("needs no recovery", nas.refusals[0])
        self.assertTrue(self.is_serving())

    def test_unnoticed_loss_of_the_only_tables(self):
        """The log is replayed onto the backup, so a later rename is kept (S82)."""
        nas = self.machine(1)
        files = self.damaged_behind_a_backup(nas)
        nas.drives[ONE].files.remove_tree(f"{ROOT}/{METADATA}/tables")
        self.recover(nas)
        self.assertEqual(self.ask(self.owner.read_all), files)

    def test_survivor_has_only_its_whole_log(self):
        """The recovery makes the tables from it (S82)."""
        nas = self.machine(3)
        self.do(self.owner.rename(nas, "files/00"))
        self.wait(1.0)
        nas.kill()
        for name in "STORE", "STORE.copy":
            nas.drives[ONE].files.unlink(f"{ROOT}/{METADATA}/tables/{name}")
        nas.drives = {ONE: nas.drives[ONE]}
        self.recover(nas)
        self.assertEqual(self.do(self.owner.names()), ["files/00.renamed"])

    def test_survivor_hangs(self):
        """The command ends with an error, and does not wait for ever (S70)."""
        nas = self.machine(3)
        self.boot(nas, THREE)
        nas.start(recover=True)

        calls = []  # a call that nothing refers to would end when it is collected

        def never(*work):
            calls.append(Deferred())
            return calls[-1]

        async def hang(*arguments):
            nas.state.disks[2].executor.run = never
            await never()

        self.patch(restore, "prepare", hang)
        self.wait(survivors.DISK_TIMEOUT + HANGS_AFTER)
        self.assertEqual(nas.refusals, ["the recovery failed: /mnt/3 does not answer"])

    def test_lost_delete(self):
        """The running `dfs serve` recovers, and a file is back.  A server that deleted it takes a copy again (S70)."""
        nas = self.machine(4)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(4)))
        self.store()
        self.wait()

        def held():
            chunks = {node.name: node.chunks for node in self.ask(lambda client: client.operator.nodes())}["nasa-4"]
            return chunks - self.ask(lambda client: client.backups.state()).count

        before = held()
        nas.pull(THREE)
        self.ask(lambda client: client.delete("files/01"))
        self.ask(lambda client: client.history.empty_trash())
        self.wait(DEAD_AFTER / 2)
        nas.pull(ONE)
        nas.pull(TWO)
        self.wait(60.0)
        nas.mount(THREE)
        self.wait()
        self.do(recover.go_on(nas.state, nas.servers, nas.host.runtime, nas.messages.append))
        self.wait()
        self.assertEqual(held(), before)

    def test_new_disk_in_each_history(self):
        """They get different names, so both are used when the histories meet (S71)."""
        nas = self.machine(2)
        for path in (ONE, TWO):
            self.boot(nas, path, is_reinstalled=True)
            self.recover(nas)
            self.boot(nas, path, nas.plug())
            self.store()
        self.assertEqual(len({record_of(drive).name for drive in nas.drives.values()}), 4)
        self.finish()

    def watch(self, after):
        """The names that have changed, and the position behind them."""

        async def watching(client):
            found = [each async for each in batches(client.history, self.world.clock, "files", after, follow=False)]
            return [event.name for events, _ in found for event in events], found[-1][1]

        return self.ask(watching)

    def position_of_a_lost_change(self):
        """Only the first two disks know that change."""
        nas = self.machine(3)
        self.ask(lambda client: client.mirrors.add("away", "files"))
        self.ask(lambda client: client.backups.make())
        nas.pull(THREE)
        self.wait()
        self.store()
        return nas, self.watch(None)[1]

    def assert_readers_are_told(self, position):
        self.store()
        self.wait(6 * DEAD_AFTER)  # the cluster's time passes the position again
        self.assertRaises(HistoryGone, self.watch, position)
        _, new = self.watch(None)
        self.store()
        self.assertEqual(self.watch(new)[0], [list(self.owner.ledger.files)[-1]])
        alarms = [each.sentence for each in self.do(self.owner.health()).problems if each.kind is ProblemKind.MIRROR]
        self.assertIn("dfs mirror confirm away", "".join(alarms))

    def test_readers_after_a_recovery(self):
        """A position of the lost history is refused, and new ones work.  Mirrors wait for an admin (S70)."""
        nas, position = self.position_of_a_lost_change()
        self.boot(nas, THREE)
        self.recover(nas)
        self.assert_readers_are_told(position)

    def test_readers_after_a_restore(self):
        """The same holds when the metadata comes from a backup (S28)."""
        nas, position = self.position_of_a_lost_change()
        nas.kill()
        for path, drive in nas.drives.items():
            drive.files.remove_tree(f"{ROOT}/{METADATA}")
            nas.mount(path)
        self.recover(nas)
        self.assert_readers_are_told(position)

    def test_reader_runs_through_a_recovery(self):
        """It is told too, although it has asked for its position before (S70)."""
        nas, _ = self.position_of_a_lost_change()

        async def watching(client):
            feed = batches(client.history, self.world.clock, "files", None)
            await anext(feed)
            nas.pull(ONE)
            nas.pull(TWO)
            nas.mount(THREE)
            await self.owner.recover(nas)
            await self.owner.sleep(3 * DEAD_AFTER)
            await anext(feed)

        self.assertRaises(HistoryGone, self.ask, watching)

    def test_readers_when_nothing_is_lost(self):
        """They go on where they were when one of two disks goes on by itself (S69)."""
        nas = self.machine(2)
        self.ask(lambda client: client.history.configure("files", feed=True))
        _, position = self.watch(None)
        nas.pull(ONE)
        self.wait()
        self.store()
        self.assertEqual(self.watch(position)[0], ["files/01"])

    def test_wrong_clock(self):
        """The cluster reports it, and the simulator takes that for right."""
        nas = self.machine(1)
        nas.host.wall_offset = -50 * YEAR
        self.boot(nas, ONE)
        self.finish()
        self.assertEqual([each.kind for each in self.do(self.owner.health()).problems], [ProblemKind.CLOCK])

    def test_same_seed(self):
        """A seed gives the same run again, and finds nothing (S71)."""
        one, other = run_hunt(22), run_hunt(22)
        self.assertEqual((one.violations, one.trace), ((), other.trace))
