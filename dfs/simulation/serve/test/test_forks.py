"""Disks that are put back, copied and read elsewhere (S85 to S87)."""

from contextlib import closing
from itertools import product

from attrs import evolve

from dfs.chunkserver.reports.members import Reporters
from dfs.metaserver import lineage_file
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.cluster.lineage import has_issued
from dfs.metaserver.apply.commands import AdvanceTime
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import ProblemKind
from dfs.raft.storage.log_format import SECTOR
from dfs.runtime.disk_names import METADATA
from dfs.serve import labels
from dfs.serve.contents import SET_ASIDE
from dfs.serve.forks.branch_search import SEARCH_INTERVAL
from dfs.simulation.cluster.disk_view import clone, paths, peek, remove_file, write_file
from dfs.simulation.serve.changes import RENAMED
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.events import YEAR
from dfs.simulation.serve.launcher import DEAD_AFTER, Lifetimes
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import SETTLED, record_of
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase


def cut_log(files, folder):
    for segment in [each for each in paths(files, f"{folder}/raft") if "/log-" in each]:
        header = peek(files, segment)[:SECTOR]
        remove_file(files, segment)
        write_file(files, segment, header)


class ForkCase(ServeCase):
    def names(self):
        return self.do(self.owner.names())

    def forks(self):
        return self.do(self.owner.problems(ProblemKind.FORKED))

    def put_back(self, image, nas, *paths, with_memory=True, mounted=None):
        self.owner.put_back(image, nas, paths, with_memory)
        self.boot(nas, *(mounted or nas.drives))

    def replace(self, nas, path):
        nas.pull(path)
        self.wait()
        self.owner.replace(nas, path)
        self.wait()

    def tables(self, nas):
        return next(node.program._machine for node in nas.launcher.nodes() if hasattr(node.program, "_machine"))

    def cut(self, nas, *others):
        """No packet passes between this machine and the others."""
        hosts = self.world.hosts.values()
        near = [host.ip for host in hosts if host.name.startswith(nas.name)]
        far = [host.ip for host in hosts if host.name.startswith(tuple(each.name for each in others))]
        for one, other in product(near, far):
            self.world.network.partition(one, other)

    def renamed(self, nas, name="files/00"):
        self.do(self.owner.rename(nas, name))
        return name + RENAMED

    def two_of_three_put_back(self, third=THREE):
        """They have stored files/02, and the third disk has files/01 and a rename.  It is mounted last."""
        nas, two = self.machine(3), [path for path in (ONE, TWO, THREE) if path != third]
        image = self.owner.take_image()
        self.store()
        self.renamed(nas)
        self.put_back(image, nas, *two, mounted=two)
        self.store()
        nas.mount(third)
        self.wait()
        return nas


class PutBackTests(ForkCase):
    def test_two_of_three(self):
        """The served side goes on, and one problem shows both.  No id is issued twice (S85)."""
        nas = self.two_of_three_put_back()
        (problem,) = self.do(self.owner.health()).problems
        self.assertIn(f"/mnt/3/{SET_ASIDE} on nasa holds changes", problem.effect)
        self.assertIn("forked at 2023-11-14", problem.summary)
        self.assertRegex(problem.effect, r"only there: .*, until .* served metadata: 1 file stored, until")
        self.assertEqual(self.names(), ["files/00", "files/02"])
        self.finish()
        self.assertEqual((self.names()[:3], self.kept(nas)), (["files/00", "files/01", "files/02"], [THREE]))

    def test_two_disks_get_one_name(self):
        """Each branch has replaced the same disk.  Both new disks are served, with the files that only one has."""
        nas = self.machine(3)
        image = self.owner.take_image()
        self.replace(nas, THREE)
        self.store()
        nas.cut_power()
        self.owner.replace(nas, THREE)
        self.put_back(image, nas, ONE, TWO, with_memory=False)
        self.wait()
        self.store()

        self.owner.bring_back(self.owner.shelf[-1])
        self.wait()
        self.assertEqual(len({record.name for record in self.owner.records()}), 4)
        self.assertTrue(self.do(self.owner.choose(other_branch=False)))
        self.wait()
        self.assertEqual(self.names(), ["files/00", "files/01", "files/02"])
        self.finish()

    def test_recovery_among_forked_members(self):
        """A plain `--recover` takes one of two members that each have changes of their own.  The fork stays open."""
        nas = self.machine(2)
        before = self.owner.take_image()
        name = self.renamed(nas)
        after = self.owner.take_image()
        self.put_back(before, nas, ONE, TWO)
        self.store()
        self.put_back(after, nas, ONE, with_memory=False)
        self.do(self.owner.recover(nas))
        self.wait()
        self.assertEqual((len(self.forks()), name in self.names()), (1, False))
        self.assertNotIn("has every change", "".join(nas.log))

        self.assertTrue(self.do(self.owner.choose(other_branch=True)))
        self.wait()
        self.assertEqual((self.forks(), self.names()), ([], [name, "files/01"]))

    def test_choice_is_changed(self):
        """Each time the side that is chosen keeps its names, and gets the files of the other (S85)."""
        nas, files = self.two_of_three_put_back(), ["files/01", "files/02"]
        self.assertTrue(self.do(self.owner.choose(other_branch=True)))
        self.wait()
        self.assertEqual((self.names(), self.forks()), ([f"files/00{RENAMED}", *files], []))
        self.do(self.owner.recover(nas, f"{ONE}/{SET_ASIDE}"))
        self.wait()
        self.assertEqual((self.names(), self.forks()), (["files/00", *files], []))
        self.finish()

    def test_choice_waits_for_a_silent_disk(self):
        """It has the only copy of a file of the other side.  Only a dead disk is left out (S85)."""
        nas = self.two_of_three_put_back()
        nas.pull(THREE)
        self.wait(1.0)
        self.do(self.owner.choose(other_branch=False))
        self.assertRegex(nas.refusals[-1], "the fork is still open: the chunk server at .*:7103 does not answer")
        nas.mount(THREE)
        self.wait()
        self.assertTrue(self.do(self.owner.choose(other_branch=False)))
        self.assertEqual(self.names(), ["files/00", "files/01", "files/02"])

    def test_choice_names_a_dead_disk(self):
        """The fork ends without it, and the owner hears that (S85)."""
        nas = self.two_of_three_put_back()
        nas.pull(THREE)
        self.wait()
        self.do(self.owner.choose(other_branch=False))
        self.assertRegex("".join(nas.messages), "the fork has ended.* These disks were not asked: /mnt/3")

    def test_choice_asks_a_full_disk(self):
        """The file that only this disk has comes back (S85)."""
        nas = self.two_of_three_put_back()
        nas.drives[THREE].files.fill(0)
        self.wait(1.0)
        self.do(self.owner.choose(other_branch=False))
        self.assertEqual(self.names(), ["files/00", "files/01", "files/02"])

    def test_same_name_on_both_sides(self):
        """The served file keeps it, although the other is not older (S85)."""
        nas = self.machine(3)
        image = self.owner.take_image()
        self.write("files/both", b"theirs")
        self.wait(2.0)
        self.put_back(image, nas, ONE, TWO, mounted=(ONE, TWO))
        self.write("files/both", b"ours")
        nas.mount(THREE)
        self.wait()
        self.do(self.owner.choose(other_branch=False))
        self.wait()
        found = self.ask(self.owner.read_all)
        self.assertEqual([found[name] for name in found if "both" in name], [b"ours", b"theirs"])

    def test_restored_on_the_other_side(self):
        """The served side has the file in the trash, and its time there ends after the choice (S85)."""
        self.owner.lifetimes = Lifetimes(trash=100.0)
        nas = self.machine(3)
        deleted = self.ask(lambda client: client.delete("files/00"))
        self.wait(2.0)
        image = self.owner.take_image()
        self.ask(lambda client: client.restore(deleted.file_id))
        self.wait(2.0)
        self.put_back(image, nas, ONE, TWO, mounted=[ONE, TWO])
        self.store()
        nas.mount(THREE)
        self.wait()

        self.assertTrue(self.do(self.owner.choose(other_branch=False)))
        self.wait(100.0)
        self.ask(lambda client: client.restore(deleted.file_id))
        self.assertEqual(self.ask(self.owner.read_all)["files/00"], b"content")

    def test_restored_on_the_side_that_is_left(self):
        """The same holds if the owner goes on from the other side, which has the file in the trash (S85)."""
        self.owner.lifetimes = Lifetimes(trash=200.0)
        nas = self.machine(3)
        deleted = self.ask(lambda client: client.delete("files/00"))
        self.wait(2.0)
        image = self.owner.take_image()
        self.store()
        self.put_back(image, nas, ONE, TWO, mounted=[ONE, TWO])
        self.ask(lambda client: client.restore(deleted.file_id))
        nas.mount(THREE)
        self.wait()

        self.assertTrue(self.do(self.owner.choose(other_branch=True)))
        self.wait(200.0)
        self.ask(lambda client: client.restore(deleted.file_id))
        self.assertEqual(self.ask(self.owner.read_all)["files/00"], b"content")

    def test_nothing_is_erased_meanwhile(self):
        """Not even what the owner deletes for good, because the other side still has it (S85)."""
        self.two_of_three_put_back()
        self.ask(lambda client: client.delete("files/00"))
        self.ask(lambda client: client.history.empty_trash())
        self.wait(120.0)
        self.do(self.owner.choose(other_branch=True))
        self.wait()
        self.assertEqual(self.ask(self.owner.read_all)[f"files/00{RENAMED}"], b"content")

    def test_newer_disk_is_there(self):
        """The two cannot elect one of themselves, so they catch up, whatever the machine remembers (S85)."""
        nas = self.machine(3)
        image = self.owner.take_image()
        name = self.renamed(nas)
        self.wait()
        for _ in range(3):  # each disk could be the first to ask for votes
            self.put_back(image, nas, ONE, TWO)
            self.assertEqual((self.names(), self.forks(), self.kept(nas)), ([name], [], []))

    def test_machine_remembers(self):
        """Disks that are all older than what was served wait, until the owner goes back on purpose (S85)."""
        nas = self.machine(1)
        image = self.owner.take_image()
        self.renamed(nas)
        self.wait(60.0)
        self.put_back(image, nas, ONE, with_memory=False)
        self.assertFalse(self.is_serving())
        self.assertIn("The disks hold an older state", nas.messages[-1])
        self.recover(nas)
        self.assertEqual((self.names(), self.forks()), (["files/00"], []))

    def test_one_machine_of_three(self):
        """Its member catches up under the same leader, although it had acknowledged more (S85)."""
        machines = [self.machine(1) for _ in range(3)]
        self.wait()
        image, members = self.owner.take_image(), self.ask(lambda client: client.membership.members())
        follower = next(each for each in machines if not members.leader.startswith(each.name))
        name = self.renamed(follower)
        self.put_back(image, follower, ONE)
        after = self.ask(lambda client: client.membership.members())
        self.assertEqual((after.term, [each.caught_up for each in after.members]), (members.term, [True] * 3))
        self.assertEqual((self.names()[0], self.forks(), self.kept(follower)), (name, [], []))

    def test_founder_is_alone_again(self):
        """It was the only member then, so it elects itself.  Its machine finds the others, and follows them (S85)."""
        founder = self.machine(1)
        image = self.owner.take_image()
        self.machine(1)
        self.machine(1)
        self.settle()
        name = self.renamed(founder)
        self.put_back(image, founder, ONE)
        self.wait()
        self.assertEqual((self.names()[0], self.forks(), self.kept(founder)), (name, [], []))

    def test_founder_is_alone_beside_a_minority(self):
        """Only the founder has a leader, but nobody follows its older state, and it stops no recovery (S85)."""
        founder = self.machine(1)
        image = self.owner.take_image()
        other, lost = self.machine(1), self.machine(1)
        self.settle()
        name = self.renamed(other)
        lost.cut_power()
        self.put_back(image, founder, ONE)
        self.assertEqual((len(other.state.config.members), self.kept(other)), (3, []))
        self.assertIn("Some disks were restored to an older state", other.messages[-1])
        self.recover(other)
        self.assertEqual({*founder.state.config.members}, {*other.state.config.members})
        self.assertEqual((self.names()[0], self.forks()), (name, []))

    def test_third_machine_returns_with_more(self):
        """Two were put back, and serve.  Status offers the side of the third, which has a rename (S85)."""
        *restored, third = (self.machine(1) for _ in range(3))
        self.settle()
        image = self.owner.take_image()
        name = self.renamed(third)
        third.cut_power()
        for each in restored:
            self.owner.put_back(image, each, [ONE], with_memory=True)
        for starting in restored, [third]:
            for each in starting:
                each.start()
            self.wait()
        self.assertIn("To go on from the other metadata", "".join(step.text for step in self.forks()[0].advice))
        self.do(self.owner.choose(True))
        self.wait()
        self.assertEqual((self.names()[0], self.forks()), (name, []))

    def test_former_leader_is_elected_by_a_restored_member(self):
        """It was cut off and has run on, so only a new run tells its changes from those of the third member (S85)."""
        cut_off, restored, third = (self.machine(1) for _ in range(3))
        self.settle()
        self.ask(lambda client: client.membership.transfer(record_of(third.drives[ONE]).member))
        self.wait(SETTLED)
        image = self.owner.take_image()
        self.store()  # so the restored member has the shorter log, and is not elected
        self.cut(cut_off, restored, third)
        name = self.renamed(third)
        third.cut_power()
        self.owner.put_back(image, restored, [ONE], with_memory=True)
        self.world.network.heal()
        restored.start()
        self.wait()
        self.store()
        self.store()
        third.start()
        self.wait()
        self.assertEqual((len(self.forks()), name in self.owner.held([third.drives[ONE]])), (1, True))

    def test_stale_pair_beside_a_sound_majority(self):
        """A replaced member and one that was put back elect a leader.  The other two do not follow it (S85)."""
        replaced, restored, third = (self.machine(1) for _ in range(3))
        image = self.owner.take_image()
        replaced.cut_power()
        self.owner.machines.append(self.owner.machines.pop(0))  # the next one joins through the first
        self.do(self.owner.add_machine(1))
        successor = self.owner.machines[-1]
        self.wait(4 * DEAD_AFTER)
        name = self.renamed(third)
        for each in restored, third, successor:
            each.cut_power()
        self.owner.put_back(image, restored, [ONE], with_memory=True)
        for starting in [replaced, restored], [third], [successor]:
            for each in starting:
                each.start()
            self.wait(DEAD_AFTER)
        self.wait(SEARCH_INTERVAL)
        self.assertEqual(len({frozenset(each.state.config.members) for each in self.owner.machines}), 1)
        self.assertEqual(self.names()[0], name)

    def test_removed_member_holds_nobody_back(self):
        """It starts first, beside one of the present majority.  The other, which is behind, is mounted later (S85)."""
        nas = self.machine(4)
        self.wait()
        first, behind, removed = (path for path, drive in nas.drives.items() if record_of(drive).member)
        (successor,) = nas.drives.keys() - {first, behind, removed}
        self.boot(nas, first, behind, successor)
        self.wait()
        nas.cut_power()
        del nas.system.mounts[behind]
        nas.start()
        self.wait(DEAD_AFTER / 2)
        self.store()
        self.wait(SETTLED)
        self.boot(nas, first, removed)
        nas.mount(behind)
        self.wait()
        self.assertTrue(self.is_serving())

    def test_log_that_looks_empty(self, path=THREE):
        """The other side's log is cut behind its header, and its lineage is gone.  Its tables are kept (S85)."""
        nas = self.two_of_three_put_back(path)
        nas.cut_power()
        files, folder = nas.drives[path].files, f"{ROOT}/{SET_ASIDE}"
        cut_log(files, folder)
        self.assertTrue(lineage_file.read_member(files, folder).is_damaged)
        remove_file(files, f"{folder}/{lineage_file.NAME}")
        self.boot(nas, ONE, TWO, THREE)
        self.assertEqual(self.kept(nas), [path])

    def test_log_of_the_founder_that_looks_empty(self):
        """The same, although a founder knows its members without any entry (S85)."""
        self.test_log_that_looks_empty(ONE)

    def damaged_log_behind_an_old_lineage(self):
        """Only the third disk's tables have a rename, because the machine was killed before it noted their lineage.
        That disk is not mounted.  Returns the machine and the new name.
        """
        nas = self.machine(3)
        image = self.owner.take_image()
        name = self.renamed(nas)
        nas.kill()
        files, folder = nas.drives[THREE].files, f"{ROOT}/{METADATA}"
        for path in paths(files, f"{folder}/tables"):  # the kernel writes them back
            with closing(files.open(path)) as file:
                file.sync()
        self.put_back(image, nas, ONE, TWO, mounted=(ONE, TWO))
        self.store()
        cut_log(files, folder)
        return nas, name

    def test_damaged_log_behind_an_old_lineage(self):
        """The member tries to start, and so notes the lineage of its tables.  That opens a fork (S85)."""
        nas, name = self.damaged_log_behind_an_old_lineage()
        nas.mount(THREE)
        self.wait(6 * DEAD_AFTER)
        self.assertIn(name, self.owner.held([nas.drives[THREE]]))
        self.assertEqual(len(self.forks()), 1)

    def test_damaged_log_of_a_member_that_never_starts(self):
        """Nothing tells what its tables hold, so they are kept and reported (S85)."""
        nas, name = self.damaged_log_behind_an_old_lineage()
        nas.servers.dismissed |= {record_of(nas.drives[THREE]).member}
        nas.mount(THREE)
        self.wait(6 * DEAD_AFTER)
        self.assertIn(name, self.owner.held([nas.drives[THREE]]))
        self.assertEqual(len(self.do(self.owner.problems(ProblemKind.METADATA_SET_ASIDE))), 1)

    def test_only_a_follower_of_the_founder_is_known(self):
        """It has three members of its own again.  The others reach one that does not lead, and find the rest (S85)."""
        founder = self.machine(3)
        image = self.owner.take_image()
        other, third = self.machine(1), self.machine(1)
        name = self.renamed(other)
        self.owner.put_back(image, founder, [ONE, TWO, THREE], with_memory=True)
        other.cut_power()
        third.cut_power()
        self.boot(founder, TWO, THREE)
        founder.mount(ONE)
        self.wait()
        other.start()
        third.start()
        self.wait_for_one_branch(founder, other, SEARCH_INTERVAL + 2 * DEAD_AFTER)
        self.assertEqual({*founder.state.config.members}, {*other.state.config.members})
        self.assertEqual(self.names()[0], name)

    def test_founder_was_replaced(self):
        """It knows none of the others, and they have no member on it any more (S85)."""
        founder = self.machine(1)
        image = self.owner.take_image()
        other, _, _ = (self.machine(1) for _ in range(3))
        name = self.renamed(other)
        self.owner.put_back(image, founder, [ONE], with_memory=True)
        self.wait(SEARCH_INTERVAL)
        founder.start()
        self.wait(SEARCH_INTERVAL + DEAD_AFTER)
        self.assertEqual({*founder.state.config.members}, {*other.state.config.members})
        self.assertEqual((self.names()[0], self.forks()), (name, []))

    def test_change_before_a_power_cut(self):
        """A member has it, but has not recorded that it is committed.  It is replaced, and its folder kept (S85)."""
        nas = self.machine(4)
        self.wait()
        image, leader = self.owner.take_image(), self.ask(lambda client: client.membership.members()).leader
        last = next(path for path, drive in nas.drives.items() if record_of(drive).member not in ("", leader))
        others = [path for path in nas.drives if path != last]
        self.ask(lambda client: client.rename("files/00", "files/renamed"))
        self.wait(0.05)
        self.put_back(image, nas, *others, mounted=others)
        self.wait()
        nas.mount(last)
        self.wait()
        self.assertEqual((self.names(), self.kept(nas)), (["files/00"], [last]))
        (problem,) = self.do(self.owner.problems(ProblemKind.METADATA_SET_ASIDE))
        self.assertIn("may have changes that the cluster lacks", problem.sentence)

    def record_time(self):
        """One entry that is no change."""
        nodes = [node for machine in self.owner.machines for node in machine.launcher.nodes()]
        (leading,) = filter(None, (getattr(node.program, "_leadership", None) for node in nodes))
        self.do(leading.leader.services.database.propose(AdvanceTime(), Changed))
        self.wait(SETTLED)

    def test_one_entry_more(self):
        """The others have their no-op in its place.  Only the terms show that, and the member is replaced (S85)."""
        nas = self.machine(3)
        self.wait()
        image = self.owner.take_image()
        self.record_time()
        self.owner.put_back(image, nas, (ONE, TWO), with_memory=True)
        del nas.system.mounts[THREE]
        nas.start()
        self.wait(SETTLED)
        nas.mount(THREE)
        self.wait()
        members = self.ask(lambda client: client.membership.members()).members
        self.assertEqual(([each.caught_up for each in members], self.logs.failures), ([True] * 3, []))

    def parted_pair(self, go_on):
        """Of three machines two were put back and have run, and one of these is lost.  Returns the other two."""
        old, lost, new = (self.machine(1) for _ in range(3))
        self.wait(6 * DEAD_AFTER)
        image = self.owner.take_image()
        go_on()
        new.cut_power()
        for each in old, lost:
            self.owner.put_back(image, each, [ONE], with_memory=True)
        for each in old, lost:
            each.start()
        self.wait(DEAD_AFTER)
        lost.cut_power()
        self.wait()
        new.start()
        self.wait()
        self.assertIn("Some disks were restored to an older state", new.messages[-1])
        return old, new

    def test_parted_members_are_no_majority(self):
        """Two of three answer, and still the cluster needs a recovery (S85)."""
        old, _ = self.parted_pair(self.record_time)
        self.recover(old)
        self.assertEqual((len(self.names()), self.forks()), (3, []))

    def test_newer_of_parted_members_recovers(self):
        """The other's machine says so (S85)."""
        old, new = self.parted_pair(lambda: self.renamed(self.owner.machines[0]))
        self.recover(old)
        self.assertIn("has newer metadata", old.refusals[-1])
        self.recover(new)
        self.assertEqual((self.names()[0], self.forks()), (f"files/00{RENAMED}", []))

    def test_new_disk_beside_members_of_the_old_side(self):
        """No other disk of its machine can note its name before those members are replaced (S85)."""
        first, second = self.machine(1), self.machine(1)
        second.cut_power()
        self.recover(first)
        second.plug()
        self.boot(second, ONE, TWO)
        self.assertIsNotNone(record_of(second.drives[TWO]))

    def test_machine_from_before_the_join(self):
        """It knows of no other, and its member was given up.  The other tells the owner, whose step ends it (S85)."""
        founder = self.machine(1)
        image = self.owner.take_image()
        other = self.machine(1)
        name = self.renamed(other)
        self.owner.put_back(image, founder, [ONE], with_memory=True)
        self.recover(other)
        self.boot(other, ONE)
        self.boot(founder, ONE)
        self.wait(SEARCH_INTERVAL + 3 * DEAD_AFTER)
        self.assertNotEqual(founder.state.config.epoch, other.state.config.epoch)
        kinds = {problem.kind for problem in self.do(self.owner.health(other)).problems}
        self.assertEqual(kinds & {ProblemKind.MACHINE, ProblemKind.SPLIT_BRAIN}, {ProblemKind.SPLIT_BRAIN})
        self.assertTrue(self.do(self.owner.reunite()))
        self.wait_for_one_branch(founder, other, SEARCH_INTERVAL + 3 * DEAD_AFTER)
        self.assertEqual(founder.state.config.epoch, other.state.config.epoch)
        self.assertIn(name, self.names())
        self.assertEqual(self.do(self.owner.problems(ProblemKind.SPLIT_BRAIN)), [])

    def test_clone_on_a_laptop_draws_nobody(self):
        """To the laptop the real machine is dead.  It advises no --meta, and the real one never hears of it (S86)."""
        nas, laptop = self.machine(3), ServedMachine(self.owner.world, "laptop")
        self.addCleanup(laptop.cut_power)
        epoch = nas.state.config.epoch
        laptop.plug(ONE)
        clone(nas.drives[ONE].files, laptop.drives[ONE].files, ROOT)
        laptop.start(recover=True)
        self.wait(SEARCH_INTERVAL + 8 * DEAD_AFTER)
        kinds = {problem.kind for problem in self.do(self.owner.health(laptop)).problems}
        self.assertEqual(kinds & {ProblemKind.MACHINE, ProblemKind.SPLIT_BRAIN}, {ProblemKind.MACHINE})
        self.assertEqual((nas.state.config.epoch, self.forks()), (epoch, []))

    def test_removed_member_makes_no_majority(self):
        """By its own log it is one of three.  One of the two real members is lost, so a recovery is needed (S85)."""
        nas = self.machine(2, has_ssd=True)
        self.wait()
        nas.leaves_out = True
        self.boot(nas, ONE, TWO)
        nas.leaves_out = False
        self.boot(nas, ONE, nas.metadata)
        self.recover(nas)
        self.assertEqual((nas.refusals, self.is_serving()), ([], True))

    def test_file_follows_the_tables(self):
        """A stopped member tells the lineage that its tables would have, also after a power cut (S85)."""
        nas = self.machine(1)
        self.boot(nas, ONE)
        self.renamed(nas)
        served = self.ask(lambda client: client.monitor.lineage()).lineage
        nas.cut_power()
        files, folder = nas.drives[ONE].files, f"{ROOT}/{METADATA}"
        self.assertLess(lineage_file.read_file(files, folder).changes, served.changes)
        committed = lineage_file.read_member(files, folder).committed
        self.assertEqual(evolve(committed, tallies=served.tallies), served)


class LentTests(ForkCase):
    def lent(self, content=b""):
        """The cluster has renamed its file since."""
        nas = self.machine(3)
        nas.cut_power()
        self.do(self.owner.lend(nas, THREE, YEAR, content))
        self.boot(nas, ONE, TWO)
        self.renamed(nas)
        nas.mount(THREE)
        self.wait()
        return nas

    def test_only_read(self):
        """It has nothing that the cluster lacks, so it catches up and nobody is asked (S86)."""
        nas = self.lent()
        self.assertEqual((self.names(), self.forks(), self.kept(nas)), ([f"files/00{RENAMED}"], [], []))

    def test_written(self):
        """The cluster goes on, also after a start on a system that remembers nothing (S86)."""
        nas = self.lent(b"on the laptop")
        self.boot(nas, THREE, TWO, ONE, is_reinstalled=True)
        self.assertEqual((self.names(), len(self.forks())), ([f"files/00{RENAMED}"], 1))
        self.finish()
        self.assertEqual(self.ask(self.owner.read_all)["files/01"], b"on the laptop")

    def test_address_of_the_laptop(self):
        """The tables still have it for the lent disk.  Another machine does not look for the member there (S86)."""
        nas, other = self.machine(1), self.machine(1)
        nas.cut_power()
        other.cut_power()
        self.do(self.owner.lend(nas, ONE))
        self.patch(Reporters, "start", lambda reporters: None)  # so the disk does not register at home yet
        nas.mount(ONE)
        nas.start()
        other.start()
        noted = set()
        self.do(self.owner.until(lambda: noted.add(other.state.config.members.get("nasa-1.m2")), DEAD_AFTER))
        self.assertEqual(noted, {None, f"{nas.host.ip}:7001"})
        self.wait()

    def test_ids_of_another_recovery(self):
        """They lie among those that ours has skipped, so their files are not taken for ones that have ended (S86)."""
        nas = self.machine(3)
        self.boot(nas, THREE)
        self.recover(nas)
        issued = self.store()
        machine = self.tables(nas)
        state = Transaction.for_reading(machine.store)
        skipped = (issued + state.get(schema.REBUILD).file_id) // 2
        found = [has_issued(state.head, machine.lineage_record, each) for each in (issued, skipped)]
        self.assertEqual(found, [True, False])


class CopyTests(ForkCase):
    def with_copy(self):
        """Of the only disk, from before a rename.  It is named first."""
        nas = self.machine(1)
        image = self.owner.take_image().drives[nas.drives[ONE]]
        self.renamed(nas)
        self.wait()
        nas.cut_power()
        nas.drives[nas.plug()].put_back(image)
        nas.drives = dict(reversed(nas.drives.items()))
        return nas

    def test_older_copy_is_named_first(self):
        """The newer one is served, also on a system that remembers nothing (S86)."""
        nas = self.with_copy()
        self.boot(nas, TWO, ONE, is_reinstalled=True)
        self.assertEqual((self.names(), self.forks()), ([f"files/00{RENAMED}"], []))
        self.assertIn("/mnt/2 is a clone or a second mount of /mnt/1 and is not used", nas.messages)

    def test_original_is_mounted_late(self):
        """The copy waits, and then makes way (S86)."""
        nas = self.with_copy()
        self.boot(nas, TWO)
        self.assertFalse(self.is_serving())
        nas.mount(ONE)
        self.wait()
        self.assertEqual(self.names(), [f"files/00{RENAMED}"])

    def test_copy_with_a_change_at_the_end_of_its_log(self):
        """Its member did not know yet that the change was committed, so no fork opens.  Status says to keep it."""
        self.owner.settles = False
        nas = self.machine(2)
        before = self.owner.take_image()
        self.store()
        after = self.owner.take_image().drives[nas.drives[TWO]]
        self.put_back(before, nas, ONE, TWO)
        nas.drives[nas.plug()].put_back(after)
        self.boot(nas, ONE, TWO, THREE)
        (problem,) = self.do(self.owner.health()).problems
        self.assertRegex(problem.sentence, "^/mnt/3 is a clone .* may hold the only copy of some files")

    def with_only_copy_on_the_original(self):
        """An old clone of a data disk is served, and its original has the only copy of files/02.  No fork shows."""
        nas, other = self.machine(1, has_ssd=True), self.machine(1)
        image = self.owner.take_image().drives[nas.drives[ONE]]
        other.cut_power()
        self.wait()
        self.store()
        nas.cut_power()
        nas.drives[nas.plug()].put_back(image)
        self.owner.ledger.is_whole = False
        self.boot(nas, TWO, THREE)
        other.start()  # only now, or it might elect the clone's member, which opens a fork
        self.wait(DEAD_AFTER)
        nas.mount(ONE)
        self.wait()
        self.assertEqual((self.do(self.owner.health()).can_read, self.forks()), (False, []))

    def test_original_has_the_only_copy(self):
        """The steps that status names bring the file back."""
        self.with_only_copy_on_the_original()
        self.finish()
        self.assertEqual(self.ask(lambda client: client.read("files/02")), b"content")

    def test_original_is_unplugged_without_advice(self):
        """If status does not name those steps, the simulator reports the loss."""
        self.patch(labels, "TRY_CLONE", "It is not needed")
        self.with_only_copy_on_the_original()
        self.do(self.hunt.finish())
        self.assertIn("dfs erased, on nasa drive 1, a last piece of files/02", self.hunt.violations)

    def test_recovery_of_a_copy(self):
        """The machine's memory of it says nothing about the original.  Beside it, the copy is a fork (S86)."""
        nas = self.with_copy()
        drives = nas.drives
        nas.drives = {TWO: drives[TWO]}
        self.boot(nas, TWO)
        self.recover(nas)
        self.store()
        nas.drives = {ONE: drives[ONE]}
        self.boot(nas, ONE)
        self.assertEqual(self.names(), [f"files/00{RENAMED}"])
        nas.drives = drives
        self.boot(nas, TWO, ONE)
        self.assertEqual((self.names(), len(self.forks())), ([f"files/00{RENAMED}"], 1))
        self.assertIn("files that only the clone has are not added", self.forks()[0].message)
        self.do(self.owner.choose(other_branch=True))
        self.boot(nas, TWO, ONE)
        self.assertEqual((self.names(), self.forks()), (["files/00", "files/01"], []))
        (unused,) = self.do(self.owner.problems(ProblemKind.UNUSED_FOLDER))
        self.assertRegex(unused.sentence, "^/mnt/1 is a clone .* may hold the only copy of some files")


class BaseTests(ForkCase):
    def test_old_trash_stays(self):
        """The file may have been restored in the changes that are lost (S87)."""
        nas = self.machine(3)
        self.ask(lambda client: client.delete("files/00"))
        self.wait(2.0)
        self.boot(nas, THREE)
        self.recover(nas)
        ends_ms, _ = Transaction.for_reading(self.tables(nas).store).first(schema.WAITING)
        self.assertGreater(ends_ms, 1000 * YEAR)

    def test_backup_is_newer_than_the_member(self):
        """Then the backup is the base (S87)."""
        nas = self.machine(3)
        image = self.owner.take_image().drives[nas.drives[THREE]]
        name = self.renamed(nas)
        self.ask(lambda client: client.backups.make())
        self.wait(2.0)
        nas.cut_power()
        files = nas.drives[THREE].files
        files.remove_tree(f"{ROOT}/{METADATA}")
        clone(image, files, f"{ROOT}/{METADATA}")
        self.boot(nas, THREE, is_reinstalled=True)
        self.recover(nas)
        self.assertIn("restored from its backup", "".join(nas.messages))
        self.assertEqual((self.names(), self.kept(nas)), ([name], []))
