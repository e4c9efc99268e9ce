"""No member has sound tables, and `dfs serve` makes them anew by itself (S82)."""

from contextlib import closing

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.metaserver import lineage_file
from dfs.metaserver.cluster import disk_space, metadata_backup_log
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.damaged_tables import ASIDE, DAMAGED, MAX_REPLAYS, WEEK, note_damage
from dfs.protocol.messages import ProblemKind
from dfs.raft.codec import encode_entry
from dfs.raft.membership import encode_configuration
from dfs.raft.messages import EntryKind
from dfs.raft.storage.storage import Write
from dfs.raft.survivor import end_of, open_log
from dfs.runtime.disk_names import METADATA
from dfs.serve import reconciler
from dfs.serve.forks.branch_search import SEARCH_INTERVAL
from dfs.serve.recovery import drafts, lost_tables, restore
from dfs.simulation.cluster.disk_view import clone, peek
from dfs.simulation.faults.tables import fail_a_check
from dfs.simulation.serve.ageing import regains_voters
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.test.test_branches import BranchCase
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase

FOLDER, SEGMENT = f"{ROOT}/{METADATA}", 4096
FILES = {"files/renamed": b"content"}
NEVER_CAUGHT_UP = -(1 << 30)


class LostTablesCase(ServeCase):
    def backed_up(self, disks, *others):
        """The logs lack their first entries, and only the backup keeps the last segments.  A file was renamed since."""
        raft, short = MetaConfig.raft, {"trailing_length": 0, "segment_length": SEGMENT, "sync_interval": 1.0}
        self.patch(MetaConfig, "raft", lambda self: evolve(raft(self), **short))
        self.nas = self.machine(disks)
        for count in others:
            self.do(self.owner.add_machine(count))
            self.wait()
        self.ask(lambda client: client.backups.make())
        self.ask(lambda client: client.rename("files/00", "files/renamed"))
        self.write_segments()
        return self.nas

    def write_segments(self):
        async def rename(client):
            for _ in range(12):
                await client.rename("files/renamed", f"files/{'x' * 900}")
                await client.rename(f"files/{'x' * 900}", "files/renamed")

        self.ask(rename)
        self.wait(3.0)

    def damage(self, reason="a page fails its check"):
        """All members find it at once, while they run."""
        for machine in self.owner.machines:
            for path in filter(machine.is_mounted, machine.drives):
                if machine.drives[path].files.exists(FOLDER):
                    note_damage(machine.drives[path].files, FOLDER, reason)
            for start, node in machine.launcher.running.values():
                if start.name in machine.state.config.members and node.up:
                    fail_a_check(node)


class LostTablesTests(LostTablesCase):
    def count_messages(self, words):
        return sum(words in message for message in self.nas.messages)

    def segments(self):
        return sum(name.startswith("log-") for name in self.nas.drives[ONE].files.list_folder(f"{FOLDER}/raft"))

    def check_whole(self):
        self.assertEqual((self.ask(self.owner.read_all), self.kept(self.nas)), (FILES, []))

    def check_heals(self, disks):
        nas = self.backed_up(disks)
        self.damage()
        self.wait(40.0)
        self.check_whole()
        self.assertTrue(nas.drives[ONE].files.exists(f"{FOLDER}/{ASIDE}"))
        self.assertIn(ProblemKind.METADATA_DAMAGED, [each.kind for each in self.do(self.owner.health()).problems])
        self.wait(70.0)
        self.assertFalse(any(drive.files.exists(f"{FOLDER}/{ASIDE}") for drive in nas.drives.values()))
        self.assertEqual((self.count_messages("No change is missing"), self.count_messages("--recover /")), (1, 0))
        self.assertEqual(nas.state.config.epoch, 0)
        self.store()

    def test_only_member(self):
        """No change is lost, the owner is told once, and the damaged tables stay until a scrub has passed (S82)."""
        self.check_heals(1)

    def test_two_members(self):
        """The same with two disks (S82)."""
        self.check_heals(2)

    def test_three_machines(self):
        """No machine has a majority of the logs (S82)."""
        self.backed_up(1, 1, 1)
        self.damage()
        self.settle(90.0)
        self.check_whole()

    def test_other_disk_is_dead(self):
        """One of two members has every change, so it gets tables and then goes on alone (S82)."""
        self.backed_up(2).pull(TWO)
        self.damage()
        self.wait(90.0)
        self.check_whole()

    def test_minority_waits(self):
        """One of three gets no tables until a second one is back (S82)."""
        nas = self.backed_up(3)
        self.damage()
        self.boot(nas, THREE)
        self.wait(100.0)
        self.assertEqual((self.count_messages("made anew"), self.count_messages("Bring back")), (0, 1))
        nas.mount(ONE)
        self.wait()
        self.check_whole()

    def check_missing(self, disks, remove):
        nas = self.backed_up(disks)
        nas.kill()
        for drive in nas.drives.values():
            remove(drive.files)
        self.boot(nas, *nas.drives)
        self.wait()
        self.check_whole()

    def test_tables_are_gone(self):
        """A check of the file system has taken their files, so that no engine finds damage (S82)."""
        self.check_missing(1, lambda files: files.remove_tree(f"{FOLDER}/tables/tables-000001"))

    def test_tables_of_two_members_are_gone(self):
        """The same with members that wait for each other's snapshot (S82)."""
        self.check_missing(2, lambda files: files.remove_tree(f"{FOLDER}/tables"))

    def test_marker_is_gone(self):
        """Under `dfs serve` nobody is there to put it back (S82)."""
        self.check_missing(1, lambda files: [files.unlink(f"{FOLDER}/tables/STORE{end}") for end in ("", ".copy")])

    def with_stale_third(self):
        """It was away so long that the logs of the others cannot bring it up to date.  Those lose their tables."""
        nas = self.backed_up(3)
        nas.pull(THREE)
        self.wait()
        self.write_segments()
        self.ask(lambda client: client.backups.make())
        self.write_segments()
        self.damage()
        self.boot(nas, ONE, TWO, THREE)
        self.wait(50.0)
        return nas

    def test_only_stale_tables_are_left(self):
        """They can never lead, so they do not hold up the replay (S82)."""
        self.with_stale_third()
        self.check_whole()

    def test_recovery_beside_stale_tables(self):
        """Nor do they make `--recover` say that nothing is wrong (S82)."""
        self.patch(restore, "MAX_REPLAYS", 0)
        nas = self.with_stale_third()
        self.wait(100.0)
        self.assertEqual(
            (self.count_messages("cannot repair it by itself"), self.count_messages("looking for")), (1, 1)
        )
        self.recover(nas)
        self.check_whole()

    def take_back(self, nas, stand_in):
        """Boot with the stand-in's disk again, and wait until the new member on it votes."""
        self.owner.dismiss(stand_in)
        self.boot(nas, ONE, TWO, THREE)
        self.assertTrue(self.ask(lambda client: regains_voters(self.owner, client)))

    def test_backup_of_a_stand_in(self):
        """A disk was read elsewhere, and returns with the newest backup.  The log goes on from an older one (S82)."""
        nas = self.backed_up(3)
        nas.cut_power()
        del nas.system.mounts[THREE]
        stand_in = self.do(self.owner.start_stand_in(nas.drives[THREE]))
        self.wait(3.0)

        async def back_up():
            async with self.owner.client(stand_in) as client:
                await client.backups.make()

        self.do(back_up())
        self.take_back(nas, stand_in)
        self.ask(lambda client: client.rename("files/renamed", "files/last"))
        self.damage()
        self.wait(60.0)
        self.assertEqual(self.ask(self.owner.read_all), {"files/last": b"content"})
        self.assertEqual((nas.state.config.epoch, self.count_messages("is not used, because the metadata")), (0, 1))

    def test_stale_log_beside_a_newer_backup(self):
        """Neither has all that was served.  The backup is taken, because the log is of an abandoned side (S82)."""
        nas = self.backed_up(3)
        image = self.owner.take_image()
        self.ask(lambda client: client.rename("files/renamed", "files/abandoned"))
        self.wait(2.0)
        self.owner.put_back(image, nas, [ONE, TWO], with_memory=True)
        self.boot(nas, ONE, TWO)
        self.ask(lambda client: client.rename("files/renamed", "files/served"))
        self.ask(lambda client: client.backups.make())
        self.write("files/later", b"later")
        self.wait(70.0)

        self.leave_only_a_log(nas, THREE)
        self.recover(nas)
        self.assertEqual(sorted(self.ask(self.owner.read_all)), ["files/later", "files/served"])

    def beside_a_forked_backup(self):
        """A stand-in has changed its copy, and so made the newest backup.  The disk returns, and a file is renamed."""
        nas = self.backed_up(3)
        self.boot(nas, ONE, TWO)
        self.ask(lambda client: client.rename("files/renamed", "files/earlier"))
        nas.cut_power()
        stand_in = self.do(self.owner.start_stand_in(nas.drives[THREE]))
        self.wait(3.0)

        async def change():
            async with self.owner.client(stand_in) as client:
                await client.folders.set_quota("files/", 1 << 30)
                await client.backups.make()

        self.do(change())
        self.take_back(nas, stand_in)
        self.ask(lambda client: client.rename("files/earlier", "files/last"))
        self.wait(3.0)
        return nas

    def leave_only_a_log(self, nas, path):
        """Switch the machine off.  The member on this drive has damaged tables, and the others have no folders."""
        nas.cut_power()
        for other in nas.drives.keys() - {path}:
            nas.drives[other].files.remove_tree(FOLDER)
        note_damage(nas.drives[path].files, FOLDER, "a page fails its check")
        nas.mount(path)

    def test_forked_backup_after_a_reinstall(self):
        """The machine remembers nothing, so its members' logs come before the stand-in's backup (S82)."""
        nas = self.beside_a_forked_backup()
        self.damage()
        nas.cut_power()
        self.owner.reinstall(nas)
        self.recover(nas)
        self.assertEqual(sorted(self.ask(self.owner.read_all)), ["files/last"])

    def test_forked_backup_beside_a_lagging_log(self):
        """The log lacks an upload, but has more of what was served than the stand-in's backup (S82)."""
        nas = self.beside_a_forked_backup()
        nas.pull(ONE)
        self.wait(1.0)
        self.write("files/later", b"later")
        self.wait(70.0)
        self.leave_only_a_log(nas, ONE)
        self.recover(nas)
        self.assertEqual(sorted(self.ask(self.owner.read_all)), ["files/last", "files/later"])

    def test_log_without_a_lineage_file(self):
        """A check of the file system has taken that file too.  The log is applied all the same (S82)."""
        nas = self.backed_up(3)
        self.wait(70.0)
        self.leave_only_a_log(nas, THREE)
        nas.drives[THREE].files.unlink(f"{FOLDER}/{lineage_file.NAME}")
        self.recover(nas)
        self.assertEqual(self.ask(self.owner.read_all), FILES)

    def test_named_log_is_older_than_the_backup(self):
        """`--from` passes over the newest backup, for the one from which that log goes on (S82)."""
        nas = self.backed_up(3)
        nas.pull(THREE)
        self.wait(3.0)
        self.ask(lambda client: client.rename("files/renamed", "files/last"))
        self.ask(lambda client: client.backups.make())
        self.leave_only_a_log(nas, THREE)
        self.do(self.owner.recover(nas, f"{THREE}/{METADATA}"))
        self.wait()
        self.assertEqual(self.ask(self.owner.read_all), FILES)

    def test_log_ends_in_a_dropped_proposal(self):
        """The others went on without it, made a backup, and lost their folders.  They still answer, but make no
        majority with the old leader.  The recovery takes the backup (S82).
        """
        self.backed_up(1, 1, 1)
        name = self.ask(lambda client: client.membership.members()).leader
        (leader,) = (each for each in self.owner.machines if name in each.state.own_members)
        others = [each for each in self.owner.machines if each is not leader]

        async def propose_alone():
            async with self.owner.client(leader) as client:
                await client.stat("files/renamed")
                for machine in others:
                    machine.cut_power()
                proposal = Deferred.fromCoroutine(client.folders.set_quota("files/", 1 << 30))
                await self.owner.sleep(0.2)
                self.assertNoResult(proposal)
                leader.cut_power()
                proposal.cancel()
                self.failureResultOf(proposal)

        async def go_on():
            async with self.owner.client(others[0]) as client:
                await client.rename("files/renamed", "files/last")
                await client.backups.make()

        self.do(propose_alone())
        for machine in others:
            machine.start()
        self.wait()
        self.do(go_on())

        for machine in others:
            machine.cut_power()
            machine.drives[ONE].files.remove_tree(FOLDER)
            machine.start()
        note_damage(leader.drives[ONE].files, FOLDER, "a page fails its check")
        leader.start()
        self.wait(100.0)
        self.assertNotIn("No change is missing", " ".join(leader.messages))
        self.recover(leader)
        self.settle()
        self.assertEqual(sorted(self.ask(self.owner.read_all)), ["files/last"])

    def test_room_is_made(self):
        """The next try does not wait for the delay, which may have grown to a day (S82)."""
        self.patch(lost_tables, "FIRST_DELAY", lost_tables.MAX_DELAY)
        files = self.backed_up(1).drives[ONE].files
        self.damage()
        self.wait(2.0)
        for _ in range(1500):  # it also takes the ballast that the member gives back
            files.fill(0)
            self.wait(0.01)
        self.assertEqual(self.count_messages("dfs then goes on by itself"), 1)
        files.fill(files.capacity)
        self.wait()
        self.check_whole()

    def test_log_is_outrun(self):
        """The log has a bound.  Beyond it nothing is changed, and the owner is told once what to type (S82)."""
        self.patch(disk_space, "MAX_BACKLOG", SEGMENT)
        self.patch(metadata_backup_log.BackupLog, "due_length", lambda _: 1 << 30)
        nas = self.backed_up(1)
        self.damage()
        self.wait(200.0)
        self.assertFalse(self.is_serving())
        self.assertRegex(nas.messages[-1], "does not reach back .* `dfs serve --recover /mnt/1")
        self.assertEqual((self.count_messages("does not reach back"), self.count_messages("looking for")), (1, 1))
        files = nas.drives[ONE].files
        self.assertTrue(files.exists(f"{FOLDER}/tables/{DAMAGED}"))
        self.assertFalse(files.exists(f"{FOLDER}.restoring"))
        self.recover(nas)
        self.assertEqual(self.count_messages("restored from its backup"), 1)
        self.assertTrue(self.is_serving())

        # The disk may be a clone, so what its log had is given up without a choice against the original.
        forks = self.ask(lambda client: client.monitor.lineage()).forks
        self.assertEqual([fork.is_left_by_recovery for fork in forks if fork.has_member], [True])

    def test_again_and_again(self):
        """It stops after three times, also over a restart, and keeps the first tables.  A week later it goes on."""
        nas = self.backed_up(1)
        for number in range(MAX_REPLAYS + 1):
            self.check_whole()
            self.damage(f"damage {number}")
            self.boot(nas, ONE)
        self.assertFalse(self.is_serving())
        self.assertIn("3 times in a week", nas.messages[-1])
        self.assertEqual(peek(nas.drives[ONE].files, f"{FOLDER}/{ASIDE}/{DAMAGED}"), b"damage 0")
        nas.host.wall_offset = WEEK
        self.boot(nas, ONE)
        self.check_whole()

    def test_power_cuts(self):
        """At each step of the exchange of the tables.  The next start goes on by itself (S82)."""
        nas, take, steps, done = self.backed_up(1), restore.take_tables, [], []
        self.patch(restore, "MAX_REPLAYS", 100)

        def cut_short(disk, *folders):
            if not steps:
                return take(disk, *folders)
            disk.crash_at(steps.pop())
            take(disk, *folders)
            disk.crash_at(None)
            return done.append(True)

        self.patch(restore, "take_tables", cut_short)
        for step in range(1, 40):
            steps.append(step)
            nas.drives[ONE].files.remove_tree(f"{FOLDER}/{ASIDE}")
            self.damage()
            self.boot(nas, ONE)
            self.power_cycle(nas, ONE)
            self.settle()
            self.check_whole()
            if done:
                break
        self.assertEqual((done, step > 5), ([True], True))

    def test_long_log_causes_a_backup(self):
        """It does not wait for the hour, and then the log is short again.  No further backup follows."""
        self.patch(metadata_backup_log, "DUE_LENGTH", SEGMENT)
        self.backed_up(1)
        for _ in range(3):
            self.write_segments()
        self.assertGreater(self.segments(), 10)
        self.wait(200.0)
        self.assertTrue(100_000 < self.ask(lambda client: client.backups.state()).age_ms < 200_000)
        self.assertLessEqual(self.segments(), 2)

    def test_three_members_keep_less(self):
        """Beyond their bound they keep nothing for a backup, so that a start stays quick.  The next one counts."""
        self.patch(metadata_backup_log, "REPLICATED_LENGTH", 30 * SEGMENT)
        self.backed_up(3)
        for _ in range(4):
            self.write_segments()
        self.assertEqual(self.segments(), 1)

        # These logs keep no trailing entries, so a compaction during the backup would outrun it.  Have that one now.
        self.ask(lambda client: client.rename("files/renamed", "files/00"))
        self.ask(lambda client: client.rename("files/00", "files/renamed"))
        self.wait(0.3)
        self.ask(lambda client: client.backups.make())
        self.write_segments()
        self.assertGreater(self.segments(), 3)

    def test_log_yields_to_a_filling_disk(self):
        """It goes before the owner is warned, also if nothing is being written."""
        files = self.backed_up(1).drives[ONE].files
        self.wait(100.0)
        self.assertGreater(self.segments(), 3)
        files.fill(files.capacity // 10)
        self.wait(3.0)
        self.assertEqual(self.segments(), 1)


class LearnerTests(LostTablesCase):
    """The only voter loses its tables beside a learner that has sound ones.  A learner cannot lead."""

    def with_learner(self, voter, learner):
        """The voter's log begins at a recovery.  A file is renamed after the backup."""
        self.nas = nas = self.machine(3)
        self.no_promotion = self.patch(reconciler, "MAX_UNAPPLIED", NEVER_CAUGHT_UP)
        self.boot(nas, voter)
        self.do(self.owner.recover(nas))
        self.settle()
        nas.mount(learner)
        self.wait_until(lambda: len(nas.state.config.members) == 2)
        self.wait(DEAD_AFTER)  # in which the learner catches up
        self.ask(lambda client: client.backups.make())
        self.ask(lambda client: client.rename("files/00", "files/renamed"))
        self.wait(2.0)
        members = self.ask(lambda client: client.membership.members()).members
        self.assertEqual(sorted(member.voter for member in members), [False, True])

    def damage_voter(self, path):
        self.nas.kill()
        note_damage(self.nas.drives[path].files, FOLDER, "a page fails its check")
        self.no_promotion.restore()

    def check_heals(self, voter, learner):
        self.with_learner(voter, learner)
        self.damage_voter(voter)
        self.nas.start()
        self.wait(60.0)
        self.assertIn("No change is missing", "".join(self.nas.messages))
        self.assertEqual(self.ask(self.owner.read_all), FILES)

    def test_voter_is_on_the_first_disk(self):
        """It gets the tables of the backup, and replays its log (S82)."""
        self.check_heals(ONE, TWO)

    def test_learner_is_on_the_first_disk(self):
        """The same, whichever of two equally long logs is found first (S82)."""
        self.check_heals(TWO, ONE)

    def test_log_does_not_reach_the_backup(self):
        """`--recover` then goes on from the learner's tables, which are newer than the backup (S82)."""
        self.patch(drafts, "can_replay", lambda *arguments: False)
        self.with_learner(ONE, TWO)
        self.damage_voter(ONE)
        self.recover(self.nas)
        self.assertEqual(self.ask(self.owner.read_all), FILES)

    def test_learner_is_behind_the_log(self):
        """`--recover` applies the voter's log to the learner's tables, because it has one more change (S82)."""
        self.patch(restore, "MAX_REPLAYS", 0)
        self.with_learner(ONE, TWO)
        self.nas.detach(THREE)
        self.nas.pull(TWO)
        self.ask(lambda client: client.rename("files/renamed", "files/last"))
        self.damage_voter(ONE)
        self.nas.mount(TWO)
        self.recover(self.nas)
        self.assertEqual(self.ask(self.owner.read_all), {"files/last": b"content"})

    def test_only_the_learner_has_its_promotion(self):
        """The voter's disk never got that entry.  So it stays down, and does not count for a majority (S82)."""
        self.with_learner(ONE, TWO)
        self.damage_voter(ONE)
        with closing(open_log(self.nas.drives[TWO].files, f"{FOLDER}/raft")) as log:
            end = end_of(log)
            both = evolve(end.configuration, voters=tuple(sorted(end.configuration.members)), learners=())
            payload, checksum = encode_configuration(both), log.view().last_checksum
            log.write(
                Write(entries=(encode_entry(end.index + 1, end.term, EntryKind.CONFIGURATION, payload, checksum),))
            )
        self.recover(self.nas)
        self.assertEqual(self.ask(self.owner.read_all), FILES)


class RestoredElsewhereTests(LostTablesCase, BranchCase):
    """A plain --recover has to restore the backup, and so leaves out renames that only a log has."""

    def test_majority_returns(self):
        """It keeps the renames.  Both branches show the fork, and the owner can still keep the recovery (S86)."""
        self.patch(drafts, "can_replay", lambda *arguments: False)
        self.backed_up(1, 1, 1)
        *old, third = self.owner.machines
        for each in self.owner.machines:
            each.cut_power()
        third.drives[ONE].files.remove_tree(f"{FOLDER}/tables/tables-000001")
        self.recover(third)
        for each in old:
            each.start()
        self.wait()
        self.assertEqual([self.names_at(each) for each in (self.nas, third)], [["files/renamed"], ["files/00"]])
        self.assertEqual([len(self.forks_at(each)) for each in (self.nas, third)], [1, 1])

        self.type_advice(self.nas, 1, on=third)
        self.wait_for_one_branch(self.nas, third, SEARCH_INTERVAL)
        self.assert_one_branch([*old, third])
        self.assertEqual(self.names_at(self.nas), ["files/00"])

    def keep_no_log_for_backups(self):
        self.patch(disk_space, "MAX_BACKLOG", SEGMENT)
        self.patch(metadata_backup_log, "REPLICATED_LENGTH", SEGMENT)
        self.patch(metadata_backup_log.BackupLog, "due_length", lambda _: 1 << 30)

    def test_original_of_a_damaged_clone(self):
        """Two machines return with just the changes that the clone's log had.  They keep them (S86)."""
        self.keep_no_log_for_backups()
        self.backed_up(1, 1)
        for each in self.owner.machines:
            each.cut_power()

        spare = ServedMachine(self.world, "spare")
        self.addCleanup(spare.cut_power)
        spare.plug(ONE)
        clone(self.nas.drives[ONE].files, spare.drives[ONE].files, ROOT)
        note_damage(spare.drives[ONE].files, FOLDER, "a page fails its check")
        spare.start(recover=True)
        self.wait()

        for each in self.owner.machines:
            each.start()
        self.wait(SEARCH_INTERVAL)
        self.assertEqual([self.names_at(each) for each in (self.nas, spare)], [["files/renamed"], ["files/00"]])
        self.assertEqual(len(self.forks_at(spare)), 1)

    def test_learner_on_another_machine(self):
        """It has the renames in its tables.  A fork opens, and the owner can go on from there (S82)."""
        self.keep_no_log_for_backups()
        self.patch(reconciler, "MAX_UNAPPLIED", NEVER_CAUGHT_UP)
        nas = self.backed_up(1, 1)
        learner = self.owner.machines[1]
        nas.kill()
        note_damage(nas.drives[ONE].files, FOLDER, "a page fails its check")
        self.recover(nas)
        self.assertEqual(self.names_at(nas), ["files/00"])
        self.assertTrue(self.forks_at(nas))

        self.do(self.owner.recover(learner, f"{ONE}/{METADATA}"))
        self.wait_until(lambda: nas.state.config.epoch == learner.state.config.epoch, SEARCH_INTERVAL)
        self.wait(DEAD_AFTER)
        self.assertEqual(self.names_at(nas), ["files/renamed"])

    def test_nobody_has_tables(self):
        """The other machines answer, and cannot go on either.  They follow without a fork (S82)."""
        self.keep_no_log_for_backups()
        self.backed_up(1, 1, 1)
        self.damage()
        self.wait()
        self.do(self.owner.recover(self.nas))
        self.settle()
        self.assertEqual(self.names_at(self.nas), ["files/00"])
        self.assert_one_branch(self.owner.machines)
