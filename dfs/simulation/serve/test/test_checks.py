"""The checks of the simulator fail when they should."""

from collections import Counter

from attrs import evolve

from dfs.chunkserver.store.fork_evidence import SAVE_INTERVAL
from dfs.client.upload.upload import Upload
from dfs.metaserver.background import repair
from dfs.metaserver.cluster.descent import Descent
from dfs.metaserver.damaged_tables import note_damage
from dfs.metaserver.database import Database
from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.serve.branches import Branch
from dfs.serve.last_served import WRITE_INTERVAL, LastServed
from dfs.serve.record import KEY_FILES
from dfs.serve.recovery import recover
from dfs.simulation.serve import decisions, images, redundancy
from dfs.simulation.serve.changes import ServedState
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.holdings import RECOVERY_DRAFT, record_of
from dfs.simulation.serve.hunt import SLOW_LENGTH
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.mix import SHORT_LIFETIMES
from dfs.simulation.serve.redundancy import check_redundancy
from dfs.simulation.serve.rest import Rest
from dfs.simulation.serve.served import MAX_SWITCHES, ServedCheck
from dfs.simulation.serve.slowness import NOTICED_AFTER
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase


class CheckCase(ServeCase):
    def erase(self, machine, path, *names):
        """As the product would: by an operation on the drive, outside any event.  Returns the violations."""
        machine.kill()
        self.owner.ledger.audit()
        files = machine.drives[path].files
        for name in names:
            (files.unlink if name in KEY_FILES else files.remove_tree)(f"{ROOT}/{name}")
        self.world.run(0.1)
        return self.hunt.violations


class LedgerTests(CheckCase):
    def test_last_copy(self):
        """One of two copies may go, and the other may not."""
        nas = self.machine(2)
        self.assertEqual(self.erase(nas, ONE, CHUNKS), [])
        self.assertEqual(self.erase(nas, TWO, CHUNKS), ["dfs erased, on nasa drive 2, a last piece of files/00"])

    def test_last_shards(self):
        """Two of the four shards give the file, and one does not."""
        nas = self.machine(4)
        self.do(self.owner.store(nas, bytes(300_000)))
        self.wait()
        self.erase(nas, ONE, CHUNKS)
        self.assertNotIn("files/01", "".join(self.erase(nas, TWO, CHUNKS)))
        self.assertIn("a last piece of files/01", "".join(self.erase(nas, "/mnt/3", CHUNKS)))

    def test_last_entry(self):
        """Each kind of change counts."""
        nas = self.machine(1)
        self.do(self.owner.rename(nas, "files/00"))
        self.do(self.owner.delete(nas, "files/00"))
        self.do(self.owner.add_user(nas))
        self.do(self.owner.revoke(nas, "user0"))
        kinds = [each.split()[-3] for each in self.erase(nas, ONE, METADATA)]
        self.assertEqual(kinds, ["upload", "rename", "delete", "key", "revocation"])

    def test_draft_of_a_recovery(self):
        """It is only a scratch copy of a base, so it keeps no entry safe."""
        nas = self.machine(1)
        nas.kill()
        self.owner.ledger.audit()
        nas.drives[ONE].files.rename(f"{ROOT}/{METADATA}", f"{ROOT}/{RECOVERY_DRAFT}")
        self.owner.ledger.audit()
        self.assertEqual(
            self.hunt.violations, ["dfs erased, on nasa drive 1, the last entry of the upload of files/00"]
        )

    def test_tables_that_are_not_in_force(self):
        """Only the generation that the marker names can be opened, so no other keeps an entry safe."""
        nas = self.machine(1)
        self.assertEqual(self.erase(nas, ONE, f"{METADATA}/raft"), [])
        files, store = nas.drives[ONE].files, f"{ROOT}/{METADATA}/tables"
        files.rename(f"{store}/tables-000001", f"{store}/tables-000002")
        self.owner.ledger.audit()
        self.assertEqual(
            self.hunt.violations, ["dfs erased, on nasa drive 1, the last entry of the upload of files/00"]
        )

    def test_discard(self):
        """It may take the entry of a change that is served or was given up, and of no other."""
        nas = self.machine(1)
        self.do(self.owner.add_user(nas))
        self.do(self.owner.rename(nas, "files/00"))
        ledger = self.owner.ledger
        ledger.given_up[ledger.changes[-1]] = "--from"
        with ledger.discarding(nas.drives[ONE], "a discard", ServedState(("files/00",), {}, 0)):
            violations = self.erase(nas, ONE, METADATA)
        self.assertEqual(violations, ["dfs erased, on nasa drive 1, the last entry of the key of user0"])

    def test_audit_log(self):
        """A line that is missing, doubled or false is found."""
        self.machine(1)
        stored = {"action": "s3:PutObject", "names": ["files/00"], "outcome": "ok"}
        for lines in [stored], [], [stored, stored], [stored, stored | {"action": "s3:DeleteObject"}]:
            self.owner.ledger.check_audit_log(ServedState(("files/00",), {}, 0), lines, admits_gap=False)
        expected = [
            "the audit log lacks s3:PutObject of files/00",
            "the audit log has s3:PutObject of files/00 2 times",
            "the audit log has s3:DeleteObject of files/00, which did not happen",
        ]
        self.assertEqual(self.hunt.violations, expected)

    def test_key(self):
        """A drive without its key holds nothing."""
        nas = self.machine(1)
        self.assertIn("dfs shut out nasa drive 1 with a last piece of files/00", self.erase(nas, ONE, *KEY_FILES))

    def test_advice_to_erase(self):
        """It counts as the deed."""
        nas = self.machine(1)
        nas.on_message(f"{ONE} was removed from the cluster: unplug it, or erase it to use it as a new disk")
        self.assertIn("dfs advised erasing, on nasa drive 1, a last piece of files/00", self.hunt.violations)

    def test_trash(self):
        """A deleted file keeps its pieces for the time of the trash."""
        nas = self.machine(1)
        self.do(self.owner.delete(nas, "files/00"))
        self.assertEqual(len(self.erase(nas, ONE, CHUNKS)), 1)

    def test_delete_in_a_fork(self):
        """The pieces must outlast the time of the trash while that fork is open."""
        self.patch(Database, "is_forked", False)
        self.owner.lifetimes = SHORT_LIFETIMES
        nas = self.machine(1)
        image = self.owner.take_image()
        self.store()
        later = nas.drives[ONE].image()
        self.owner.put_back(image, nas, [ONE], with_memory=True)
        self.boot(nas, ONE)
        self.store()
        clone = nas.plug()
        nas.drives[clone].put_back(later)
        self.boot(nas, ONE, clone)

        self.do(self.owner.delete(nas, "files/02"))
        self.wait()
        self.assertEqual(self.hunt.violations, ["dfs erased, on nasa drive 1, a last piece of files/02"])

    def test_event_is_named(self):
        """What an event takes is no violation, and the ledger knows which event it was."""
        nas = self.machine(1)
        image = self.owner.take_image()
        self.store()
        self.owner.put_back(image, nas, [ONE], with_memory=True)
        self.finish()
        ledger = self.owner.ledger
        self.assertEqual(ledger.taken, {ledger.files["files/01"].file_id: "drives of nasa are put back"})

    def test_revocation_is_asked_for_twice(self):
        """The audit log may have a line for each time, and no more."""
        nas = self.machine(1)
        self.do(self.owner.add_user(nas))
        ledger = self.owner.ledger
        ledger.revocations += "user0", "user0"
        line = {"request": "RevokeKeys", "arguments": {"name": "user0"}, "outcome": "ok"}
        for count, violations in (2, []), (3, ["the audit log has RevokeKeys of user0 3 times"]):
            ledger.check_audit_log(self.ask(self.owner.served_state), [line] * count, admits_gap=True)
            self.assertEqual(ledger.violations, violations)

    def image_before_a_commit(self, nas):
        """Store files/01, and return an image that has all its chunks but not its commit."""
        commit = Upload.commit

        def take_image_and_commit(upload, *arguments):
            self.owner.take_image()
            return commit(upload, *arguments)

        self.patch(Upload, "commit", take_image_and_commit)
        self.assertTrue(self.do(self.owner.store_slowly(nas, bytes(SLOW_LENGTH), 1.0)))
        self.wait(2 * SAVE_INTERVAL)
        return self.owner.images[-1]

    def test_upload_is_unfinished_again(self):
        """It may be missing once every drive has gone back to before its commit, and not sooner."""
        nas = self.machine(2)
        image = self.image_before_a_commit(nas)
        self.owner.put_back(image, nas, [ONE], with_memory=True)
        self.assertEqual(self.owner.ledger.unfinished_again, set())
        self.owner.put_back(image, nas, [TWO], with_memory=True)
        self.finish()
        self.assertNotIn("files/01", self.do(self.owner.names()))

    def test_machine_knows_of_the_commit(self):
        """Then the upload must be served, so a machine that ignores its memory is caught."""
        self.patch(LastServed, "_read", lambda note: [])
        nas = self.machine(1)
        image = self.image_before_a_commit(nas)
        self.wait(WRITE_INTERVAL)
        self.owner.put_back(image, nas, [ONE], with_memory=False)
        nas.start()
        self.assertRaisesRegex(AssertionError, "older state", self.do, images._check_start(self.owner, nas))
        self.do(self.hunt.finish())
        self.assertEqual(self.hunt.violations, ["the upload of files/01 is not served, and no drive holds its entry"])

    def test_data_disk_knows_of_the_commit(self):
        """Then the upload must be served, although no drive has its entry."""
        nas = self.machine(4)
        image = self.image_before_a_commit(nas)
        with_member = [path for path, drive in nas.drives.items() if record_of(drive).member]
        self.owner.put_back(image, nas, with_member, with_memory=True)
        self.assertEqual((len(self.owner.ledger.lost_uploads()), self.owner.ledger.unfinished_again), (1, set()))
        self.finish()


class OwnerTests(CheckCase):
    def test_lost_change_is_given_up(self):
        """The owner's choice also holds against a change that no drive has just then.  A plain recovery is none."""
        nas = self.machine(1)
        image = self.owner.take_image()
        self.do(self.owner.add_user(nas))
        self.owner.put_back(image, nas, [ONE], with_memory=True)
        self.recover(nas)
        self.assertEqual(self.owner.ledger.given_up, {})
        self.do(self.owner.recover(nas, f"{ONE}/{METADATA}"))
        self.assertEqual(list(map(str, self.owner.ledger.given_up)), ["the key of user0"])

    def test_needless_recovery(self):
        """A recovery must be refused while a majority of the members is there, also if one of those has no tables."""
        nas = self.machine(3)
        nas.kill()
        nas.pull(THREE)
        note_damage(nas.drives[ONE].files, f"{ROOT}/{METADATA}")
        self.patch(recover, "_refuse_if_majority", lambda *arguments: None)
        with self.assertRaisesRegex(AssertionError, "nasa recovers beside a majority"):
            self.do(self.owner.recover(nas))


class ServedTests(CheckCase):
    def test_step_back(self):
        """A machine that holds an upload must not serve a state without it."""
        nas = self.machine(1)
        self.do(self.owner.inspect_machines())
        older = evolve(self.ask(self.owner.served_state), names=())
        self.owner.served.observe(nas, older, [])
        (violation,) = self.hunt.violations
        self.assertIn("serves a state without the upload of files/00", violation)

    def test_recovery_returns_to_an_earlier_branch(self):
        """Only a recovery on this machine may leave a change out, and only for one that it had served earlier."""
        nas = self.machine(1)
        self.store()
        self.store()
        ledger = self.owner.ledger
        ledger.is_whole = False
        ledger.thinned[ledger.changes[1]] = "the other members are put back"
        both, first, second = ledger.files
        for recovered, last, violations in (
            (7, (both, first), 0),
            (8, (both, first), 1),
            (7, (both,), 1),
            (7, (first,), 2),
        ):
            served = ServedCheck(ledger)
            served.note_recovery(nas, recovered)
            for names, epoch in ((both, first), 0), ((both, second), 0), (last, 7):
                served.observe(nas, ServedState(names, {}, epoch), ledger.changes)
            self.assertEqual(len(served.violations), violations)

    def test_deleted_file_returns(self):
        """That is a step back if the leader had the delete, and none if it was put back to before the upload."""
        nas = self.machine(2)
        image = self.owner.take_image()
        self.store()
        self.do(self.owner.delete(nas, "files/01"))
        self.wait()
        self.owner.put_back(image, nas, [TWO], with_memory=False)
        ledger = self.owner.ledger
        for leader, violations in ("nasa-1.m1", 1), ("nasa-2.m1", 0):
            served = ServedCheck(ledger)
            served.observe(nas, ServedState(("files/00",), {}, 0, leader), ledger.changes)
            served.observe(nas, ServedState(("files/00", "files/01"), {}, 7, leader), ledger.changes)
            self.assertEqual(len(served.violations), violations)

    def test_older_clone_stands_in(self):
        """That is like a rollback, but only from when the original is away until the clone has gone."""
        nas = self.machine(2)
        image = self.owner.take_image().drives[nas.drives[ONE]]
        self.store()
        nas.kill()
        nas.drives[nas.plug()].put_back(image)
        nas.mount(THREE)
        self.owner.ledger.is_whole = False
        served = ServedCheck(self.owner.ledger)

        def is_step_back_reported():
            served.violations.clear()
            served.note_clones(nas)
            for names in ("files/00", "files/01"), ("files/00",):
                served.observe(nas, ServedState(names, {}, 0), self.owner.ledger.changes)
            return bool(served.violations)

        self.assertTrue(is_step_back_reported())
        nas.pull(ONE)
        self.assertFalse(is_step_back_reported())
        nas.detach(THREE)
        self.assertTrue(is_step_back_reported())

    def test_two_leaders_in_one_run(self):
        """A leader that begins no run is caught at its first change."""
        nas = self.machine(1)
        self.patch(Descent, "owns_last_run", True)
        self.boot(nas, ONE)
        self.store()
        self.assertEqual(self.owner.served.violations, ["nasa leads in the run of another process"])

    def test_machine_goes_round_in_circles(self):
        """Only the switches since the last event count."""
        nas = self.machine(1)
        for switches, violations in (MAX_SWITCHES, 0), (MAX_SWITCHES, 0), (MAX_SWITCHES + 1, 1):
            self.owner.served.review()
            for _ in range(switches):
                nas.state.follow(Branch(0, nas.state.config.members))
            self.assertEqual(len(self.hunt.violations), violations)

    def test_fork_without_a_cause(self):
        """A machine must show an acknowledged upload that it has never served, unless the past was brought back."""
        nas = self.machine(1)
        older = evolve(self.ask(self.owner.served_state), names=())
        for self.owner.ledger.is_whole in False, True:
            self.owner.served.observe(nas, older, self.owner.ledger.changes)
            self.assertEqual(len(self.hunt.violations), self.owner.ledger.is_whole)


class RestTests(CheckCase):
    def test_failure_that_the_leader_has_not_seen(self):
        """A cluster is not at rest before `dfs serve` has taken back a disk that failed for a moment."""
        nas = self.machine(4)
        disk = next(disk for disk, record in nas.state.in_use() if not record.member)
        nas.pull(disk.path)
        while not disk.problem:
            self.wait(0.05)
        nas.mount(disk.path)

        self.do(Rest(self.owner, Counter(), lambda: False).reach(other_branch=False, work=None))
        self.assertEqual(disk.problem, "")


class RedundancyTests(CheckCase):
    def with_returned_disk(self):
        """Store a file while one of three disks is dead, and return once the copy to that disk is ordered."""
        nas = self.machine(3)
        nas.pull(THREE)
        self.wait(2 * DEAD_AFTER)
        self.store()
        nas.mount(THREE)
        while not self.do(self.owner.health()).healing.moving:
            self.wait(0.05)

    def test_copy_under_way(self):
        """A copy that healing is making is no violation."""
        self.with_returned_disk()
        self.do(check_redundancy(self.owner))

    def test_upload_just_acknowledged(self):
        """An upload that has just avoided a slow disk gets the time for its third copy."""
        nas = self.machine(3)
        nas.drives[THREE].slow_down(1.0)
        self.wait(NOTICED_AFTER)
        nas.drives[THREE].recover()
        self.do(self.owner.store(nas, b"content", settles=False))
        self.do(check_redundancy(self.owner))

    def test_copy_that_never_arrives(self):
        """Healing that does not end is a violation."""
        self.patch(repair, "_order", lambda leader, copy: None)
        self.patch(redundancy, "HEALING_TIMEOUT", DEAD_AFTER)
        self.with_returned_disk()
        with self.assertRaisesRegex(AssertionError, "healing does not end"):
            self.do(check_redundancy(self.owner))


class DecisionTests(CheckCase):
    def test_counted(self):
        """A recovery chooses a base, and the count shows why.  A reason that was not given is listed with 0."""
        nas = self.machine(2)
        nas.cut_power()
        nas.pull(ONE)
        with decisions.counting() as counts:
            self.do(self.owner.recover(nas))
        self.assertEqual((counts["base: PREFERRED"], counts["base: AHEAD"]), (1, 0))
