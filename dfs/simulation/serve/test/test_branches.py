"""Two branches that both have changes, on different machines; and the folders of former members (S85, S86)."""

import re

from twisted.internet.defer import CancelledError, Deferred, succeed

from dfs.client.errors import DFSError
from dfs.protocol.messages import ProblemKind
from dfs.runtime.disk_names import METADATA
from dfs.serve.contents import SET_ASIDE
from dfs.serve.forks.branch_search import SEARCH_INTERVAL, BranchSearch
from dfs.serve.forks.branch_tracker import BranchTracker
from dfs.serve.forks.leaders import branch_of
from dfs.serve.members import VOTERS
from dfs.simulation.cluster.disk_view import clone
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import FOLLOWS, record_of
from dfs.simulation.serve.test.test_forks import ForkCase
from dfs.simulation.serve.test.test_recovery import ONE, TWO


def only_member(machine):
    (node,) = (each for each in machine.launcher.nodes() if each.program in machine.launcher.members())
    return node


class BranchCase(ForkCase):
    def at(self, machine, work):
        """With the login of this machine."""

        async def asking():
            async with self.owner.client(machine) as client:
                return await work(client)

        return self.do(asking())

    def names_at(self, machine):
        async def listing(client):
            return [info.name async for info in client.list("")]

        return self.at(machine, listing)

    def forks_at(self, machine):
        return [each for each in self.do(self.owner.health(machine)).problems if each.kind is ProblemKind.FORKED]

    def choices_at(self, machine):
        """The steps of the fork's advice that choose a side."""
        (fork,) = self.forks_at(machine)
        return [step for step in fork.advice if step.commands and "--recover" in step.commands[0]]

    def type_advice(self, machine, step, on):
        """Type the command of this choice, as the machine's status prints it."""
        (command,) = self.choices_at(machine)[step].commands
        self.do(self.owner.recover(on, command[command.index("--from") + 1]))
        self.wait()

    def with_recovered_clone(self):
        """Returns the first of two machines, and a spare one that is cut off and serves a clone of the second."""
        nas, attic = self.machine(3), self.machine(1)
        image = self.owner.take_image()
        attic.cut_power()
        nas.cut_power()
        spare = self.do(self.owner.start_stand_in(image.drives[attic.drives[ONE]]))
        self.owner.switch.cut(nas.name, spare.name)
        nas.start()
        self.wait()
        return nas, spare

    def assert_one_branch(self, machines):
        self.assertEqual(len({(each.state.config.epoch, *each.state.config.members) for each in machines}), 1)
        self.assertEqual(self.forks_at(machines[0]), [])


class RecoveredElsewhereTests(BranchCase):
    def recovered_on_the_third(self):
        """Only the first two machines have a rename, and they are off.  Only the third has files/03."""
        *self.old, self.third = (self.machine(1) for _ in range(VOTERS))
        self.third.cut_power()
        self.wait(DEAD_AFTER / 2)
        self.name = self.renamed(self.old[0])
        self.wait(2.0)
        for each in self.old:
            each.cut_power()
        self.recover(self.third)
        self.assertTrue(self.do(self.owner.store(self.third, b"recovered")))

    def test_both_go_on(self):
        """Each shows the fork, and no client strays to the other.  Keeping one adds the files of the other (S86)."""
        self.recovered_on_the_third()
        for each in self.old:
            each.start()
        self.wait()
        self.assertEqual([self.names_at(each)[0] for each in (*self.old, self.third)], [self.name] * 2 + ["files/00"])
        self.assertEqual([len(self.forks_at(each)) for each in (self.old[0], self.third)], [1, 1])

        leading = next(each for each in self.old if f"on {each.name}" in self.choices_at(each)[0].text)
        self.type_advice(self.old[0], 0, on=leading)
        self.assert_one_branch([*self.old, self.third])
        self.assertEqual(self.names_at(self.third)[0], self.name)
        self.assertEqual(self.at(self.old[0], lambda client: client.read("files/03")), b"recovered")

    def first_returns_alone(self):
        self.recovered_on_the_third()
        first = self.old[0]
        first.system.memory.clear()  # so only its log has the rename
        first.start()
        self.wait(4 * DEAD_AFTER)
        self.assertEqual((first.state.config.epoch, self.do(self.owner.health(first))), (0, None))
        self.assertIn(f"were used separately, and {self.third.host.ip} lacks changes", first.messages[-1])
        return first

    def test_minority_waits_until_the_recovery_is_kept(self):
        """It follows then, and its member's folder stays (S86)."""
        first = self.first_returns_alone()
        self.type_advice(self.third, 0, on=self.third)
        self.assert_one_branch([self.third, first])
        self.assertEqual((self.names_at(first)[0], self.kept(first)), ("files/00", [ONE]))

    def test_minority_is_chosen(self):
        """The command in its log is enough: the recovery follows, and its file is added (S86)."""
        first = self.first_returns_alone()
        self.do(self.owner.recover(first, re.findall(r"--from (\S+)", first.messages[-1])[0]))
        self.wait()
        self.assert_one_branch([first, self.third])
        self.assertEqual(self.names_at(self.third)[0], self.name)
        self.assertIn("files/03", self.names_at(self.third))

    def test_machine_without_a_member(self):
        """No member of its branch answers, and still it hears of the owner's choice (S86)."""
        first, second, third, fourth = (self.machine(1) for _ in range(VOTERS + 1))
        third.cut_power()
        self.renamed(fourth)
        self.wait(DEAD_AFTER / 2)
        self.do(fourth.state.last_served.write())  # as it does once a minute
        for each in first, second, fourth:
            each.cut_power()
        self.recover(third)
        fourth.start()
        self.wait()
        self.assertEqual(fourth.state.config.epoch, 0)
        self.do(self.owner.choose(False, third))
        self.wait()
        self.assert_one_branch([third, fourth])

    def test_two_recoveries_and_two_restarts(self):
        """Neither machine has an address of the other's member any more.  They find each other all the same (S86)."""
        machines = [self.machine(1), self.machine(1)]
        for each in machines:
            each.cut_power()
        for each in machines:
            self.recover(each)
            self.assertTrue(self.do(self.owner.store(each, b"alone")))
            each.cut_power()
        for each in machines:
            each.start()
        self.wait(6 * DEAD_AFTER)
        self.assertEqual([len(self.forks_at(each)) for each in machines], [1, 1])


class BackupOfOutvotingMembersTests(BranchCase):
    """Two machines are put back, and elect a leader in a lower term than that of the third.  They take an upload, make
    a backup and lose their folders.  The owner recovers on the third machine.
    """

    def setUp(self):
        super().setUp()
        machines = [self.machine(1) for _ in range(3)]
        self.settle()
        self.image = self.owner.take_image()
        for _ in range(3):
            for each in machines:
                each.cut_power()
            for each in machines:
                each.start()
            self.settle()
        name = self.ask(lambda client: client.membership.members()).leader
        (self.leader,) = (each for each in machines if name in each.state.own_members)
        self.others = [each for each in machines if each is not self.leader]

    def outvote_and_recover(self):
        self.leader.cut_power()
        for each in self.others:
            self.owner.put_back(self.image, each, [ONE], with_memory=True)
        for each in self.others:
            each.start()
        self.wait()
        self.assertTrue(self.do(self.owner.store(self.others[0], b"new")))
        self.at(self.others[0], lambda client: client.backups.make())
        for each in self.others:
            each.cut_power()
            each.drives[ONE].files.remove_tree(f"{ROOT}/{METADATA}")
            each.start()
        self.leader.start()
        self.wait(100.0)
        self.recover(self.leader)
        self.wait()

    def test_log_ends_in_a_proposal(self):
        """That was never acknowledged, so the recovery takes the backup."""

        async def propose_alone(client):
            await client.stat("files/00")
            for each in self.others:
                each.cut_power()
            proposal = Deferred.fromCoroutine(client.rename("files/00", "files/proposed"))
            await self.owner.sleep(0.2)
            self.assertNoResult(proposal)
            self.leader.cut_power()
            proposal.cancel()
            self.failureResultOf(proposal)

        self.at(self.leader, propose_alone)
        self.outvote_and_recover()
        self.assertEqual(self.names_at(self.leader), ["files/00", "files/01", "files/02", "files/03"])

    def test_both_have_acknowledged_changes(self):
        """The recovery takes the member.  The other machines hold the upload, so a fork opens."""
        name = self.renamed(self.leader)
        self.wait()
        self.outvote_and_recover()
        self.assertIn(name, self.names_at(self.leader))
        self.assertEqual(len(self.forks_at(self.leader)), 1)


class PutBackBeforeRecoveryTests(BranchCase):
    """The third machine has served a recovery, and remembers that.  Its disk is put back to before the recovery."""

    def setUp(self):
        super().setUp()
        self.first, self.second, self.third = (self.machine(disks) for disks in (2, 1, 1))
        self.settle()
        self.image = self.owner.take_image()
        for each in self.owner.machines:
            each.cut_power()

    def test_upload_before_the_memory_is_replaced(self):
        """It forms the old branch with the second machine, and takes an upload.  Then the recovery answers again."""
        self.recover(self.first)
        self.third.start()
        self.wait()
        self.assertTrue(self.do(self.owner.store(self.third, b"recovered")))
        self.wait()

        self.cut_off(self.first)
        self.owner.put_back(self.image, self.third, [ONE], with_memory=False)
        replacing = self.patch(BranchTracker, "remember", lambda *_, **__: succeed(None))
        for each in self.second, self.third:
            each.start()
        self.wait()
        self.assertTrue(self.do(self.owner.store(self.third, b"old branch")))
        self.owner.switch.heal()
        self.wait(SEARCH_INTERVAL)
        replacing.restore()
        self.assertEqual(self.at(self.third, lambda client: client.read("files/04")), b"old branch")
        self.assertEqual([len(self.forks_at(each)) for each in (self.first, self.third)], [1, 1])

    def test_change_that_it_only_remembers(self):
        """Another recovery lacks that change.  No folder has it any more, so the machine follows, and a fork opens."""
        self.recover(self.third)
        self.renamed(self.third)
        self.wait()
        self.owner.put_back(self.image, self.third, [ONE], with_memory=False)
        self.recover(self.first)
        self.third.start()
        self.wait(4 * DEAD_AFTER)
        self.assertEqual(self.third.state.config.epoch, self.first.state.config.epoch)
        self.assertEqual(len(self.forks_at(self.third)), 1)

    def holds_a_served_folder(self):
        """Its rename is left only in the folder that it had recovered from.  It does not follow another recovery."""
        for each in self.owner.machines:
            each.start()
        self.settle()
        name = self.renamed(self.third)
        self.wait(2.0)
        for each in self.first, self.second:
            self.owner.put_back(self.image, each, list(each.drives), with_memory=True)
        self.third.cut_power()
        for starting in [self.first, self.second], [self.third]:
            for each in starting:
                each.start()
            self.wait()
        outvoted = self.owner.take_image()

        for each in self.owner.machines:
            each.cut_power()
        self.do(self.owner.recover(self.third, f"{ONE}/{SET_ASIDE}"))
        self.wait()
        self.owner.put_back(outvoted, self.third, [ONE], with_memory=False)
        self.recover(self.first)
        self.third.start()
        self.wait(4 * DEAD_AFTER)
        self.assertEqual((self.third.state.config.epoch, self.do(self.owner.health(self.third))), (0, None))
        return name

    def test_served_folder_is_chosen(self):
        """The command in its log names that folder, and brings the rename back."""
        name = self.holds_a_served_folder()
        self.assertIn(f"--read-only --from {ONE}/{SET_ASIDE} ", self.third.messages[-1])
        self.do(self.owner.recover(self.third, re.findall(r"--from (\S+)", self.third.messages[-1])[0]))
        self.wait()
        self.assert_one_branch([self.first, self.third])
        self.assertIn(name, self.names_at(self.first))

    def test_served_folder_is_given_up(self):
        """The machine follows the other recovery once the owner has kept that.  The later changes that it only
        remembers then open a fork of their own."""
        name = self.holds_a_served_folder()
        self.type_advice(self.first, 0, on=self.first)
        self.assertNotIn(name, self.names_at(self.third))
        self.assertIn("memory", self.forks_at(self.third)[0].effect)
        self.type_advice(self.first, 0, on=self.first)
        self.assert_one_branch([self.first, self.third])


class EqualBranchesTests(BranchCase):
    def test_upload_during_the_search(self):
        """Two recoveries without changes meet.  The one that would give way has just stored a file, and keeps it."""
        machines = [self.machine(1), self.machine(1)]
        for each in machines:
            each.cut_power()
        for each in machines:
            self.recover(each)
            each.cut_power()
        younger = max(machines, key=lambda each: record_of(each.drives[ONE]).member_epoch)
        ask, stored = BranchSearch.ask, []

        async def ask_and_store(search, *arguments):
            reports = await ask(search, *arguments)
            if search._machine is younger.state and sum(each.is_leader for each in reports.values()) == 2:
                if not stored:
                    stored.append(await self.owner.store(younger, b"just in time"))
            return reports

        self.patch(BranchSearch, "ask", ask_and_store)
        for each in machines:
            each.start()
        self.wait(6 * DEAD_AFTER)
        self.assertEqual(stored, [True])
        self.assertEqual([message for message in younger.messages if "follows it" in message], [])
        self.assertEqual(self.at(younger, lambda client: client.read("files/02")), b"just in time")

    def test_leader_stalls_after_the_search(self):
        """It has just stored a file.  Its machine does not leave by the report that it gave before."""
        nas, spare = self.with_recovered_clone()
        self.renamed(nas)
        ask, stored = BranchSearch.ask, []

        async def ask_and_store(search, *arguments):
            reports = await ask(search, *arguments)
            if search._machine is spare.state and not stored and sum(each.is_leader for each in reports.values()) == 2:
                stored.append(await self.owner.store(spare, b"just in time"))
                only_member(spare).host.pause(2.5)
            return reports

        self.patch(BranchSearch, "ask", ask_and_store)
        self.owner.switch.heal()
        self.wait(SEARCH_INTERVAL + DEAD_AFTER)
        self.assertEqual(stored, [True])
        self.assertEqual(self.at(spare, lambda client: client.read("files/02")), b"just in time")

    def test_election_during_the_search(self):
        """A machine had no leader when it found one that is ahead.  By the end of that search it has stored a file."""
        nas, spare = self.with_recovered_clone()
        self.renamed(nas)
        ask, stored = BranchSearch.ask, []

        async def ask_and_store(search, served, further):
            reports = await ask(search, served, further)
            if search._machine is spare.state and not stored and any(each.is_leader for each in reports.values()):
                await self.owner.until(lambda: not member.host.paused, 30.0)
                stored.append(served is None and await self.owner.store(spare, b"just in time"))
            return reports

        self.patch(BranchSearch, "ask", ask_and_store)
        member = only_member(spare)
        member.host.pause(20.0)
        self.wait(10.0)
        self.owner.switch.heal()
        self.wait(30.0)
        self.assertEqual(stored, [True])
        self.assertEqual([message for message in spare.messages if message.endswith(FOLLOWS)], [])
        self.assertEqual(self.at(spare, lambda client: client.read("files/02")), b"just in time")


class LostLeaderTests(BranchCase):
    """A machine follows another branch, and loses that leader before it has served anything there."""

    def follow_and_lose(self, machine, leader):
        """Let the machine meet this leader, cut the link when it follows, and check that it goes nowhere else."""
        read = machine.on_message

        def cut(message):
            read(message)
            if message.endswith(FOLLOWS):
                self.owner.switch.cut(machine.name, leader.name)

        machine.on_message = cut
        self.owner.switch.heal()
        self.wait(SEARCH_INTERVAL + 3 * DEAD_AFTER)
        self.assertEqual(machine.state.config.epoch, leader.state.config.epoch)
        self.assertEqual(sum(message.endswith(FOLLOWS) for message in machine.messages), 1)

        machine.on_message = read
        self.owner.switch.heal()
        self.wait()
        self.assertEqual(self.names_at(machine), self.names_at(leader))

    def test_branch_is_ahead(self):
        """It has a change more than the one on the machine's disk."""
        nas, spare = self.with_recovered_clone()
        self.renamed(nas)
        self.follow_and_lose(spare, nas)

    def test_branch_is_equal(self):
        """It has the same changes, and was there first."""
        nas, spare = self.with_recovered_clone()
        self.follow_and_lose(spare, nas)

    def test_branch_was_chosen(self):
        """It lacks a change that the machine has served, which the owner has given up."""
        nas, spare = self.with_recovered_clone()
        self.renamed(nas)
        self.assertTrue(self.do(self.owner.store(spare, b"given up")))
        self.owner.switch.heal()
        self.wait(SEARCH_INTERVAL + DEAD_AFTER)
        self.owner.switch.cut(nas.name, spare.name)
        self.do(self.owner.recover(nas, f"{ONE}/{METADATA}"))
        self.follow_and_lose(spare, nas)

    def test_two_machines_swap(self):
        """Each has seen only the other's leader, and both stop their members.  The one that is waited for returns."""
        nas, second, recovered = (self.machine(1) for _ in range(3))
        for machine in nas, second:
            self.owner.switch.cut(machine.name, recovered.name)
        self.recover(recovered)

        old, new = (branch_of(each.service._reconciler.branches.served) for each in (nas, recovered))
        second.service._reconciler.branches._follow(new)
        recovered.service._reconciler.branches._follow(old)
        self.owner.switch.cut(nas.name, second.name)  # until the old leader has stepped down
        self.wait(4.0)
        self.owner.switch.heal()
        self.wait()
        self.assertEqual(self.do(self.owner.inspect_machines()), [nas, second, recovered])
        self.finish()


class StandInTests(BranchCase):
    def test_whole_cluster_returns(self):
        """A stand-in has served an old clone meanwhile.  The choice reaches it also after all have restarted (S86)."""
        nas, attic = self.machine(1), self.machine(1)
        spare = ServedMachine(self.world, "spare")
        self.addCleanup(spare.cut_power)
        spare.plug(ONE)
        clone(nas.drives[ONE].files, spare.drives[ONE].files, ROOT)
        name = self.renamed(nas)
        self.wait(2.0)
        for each in nas, attic:
            each.cut_power()
        spare.start(recover=True)
        self.wait(6 * DEAD_AFTER)
        self.assertTrue(self.do(self.owner.store(spare, b"meanwhile")))

        for each in attic, nas:  # one is back long before the other
            each.start()
            self.wait(SEARCH_INTERVAL + DEAD_AFTER)
        self.assertEqual([self.names_at(each)[0] for each in (nas, attic, spare)], [name, name, "files/00"])
        self.assertEqual([len(self.forks_at(each)) for each in (attic, spare)], [1, 1])
        self.assertEqual(self.choices_at(attic)[1].commands[0][-2:], (f"{ONE}/metadata", ONE))

        for each in nas, attic, spare:
            each.start()
        self.wait()
        self.do(self.owner.recover(nas, f"{ONE}/metadata"))
        self.wait_for_one_branch(spare, nas, SEARCH_INTERVAL + DEAD_AFTER)
        self.assertEqual((spare.state.config.epoch, self.names_at(spare)[0]), (0, name))

    def returns_beside_a_stand_in(self, path):
        """Returns a machine that is just starting, and a spare one that has stored a file on a clone of this disk."""
        nas = self.machine(3)
        image = self.owner.take_image()
        nas.cut_power()
        spare = self.do(self.owner.start_stand_in(image.drives[nas.drives[path]]))
        self.wait()
        self.assertTrue(self.do(self.owner.store(spare, b"meanwhile")))
        nas.hints = tuple(spare.state.config.members.values())
        nas.start()
        return nas, spare

    def test_stand_in_is_ahead(self):
        """The original machine returns and follows it, although that member is named after one of its own disks."""
        nas, spare = self.returns_beside_a_stand_in(ONE)
        self.wait(SEARCH_INTERVAL)
        self.assertEqual(self.at(nas, lambda client: client.read("files/01")), b"meanwhile")
        self.assertEqual(self.at(spare, lambda client: client.read("files/01")), b"meanwhile")
        self.finish()

    def test_restart_after_following_the_stand_in(self):
        """The disks are taken up one by one.  The member on the clone of a later one keeps its address."""
        nas, spare = self.returns_beside_a_stand_in(TWO)
        self.world.run_until(lambda: any(record_of(each).config.epoch for each in nas.drives.values()))

        nas.hints = ()
        self.boot(nas, *nas.drives)
        self.assertEqual(self.at(nas, lambda client: client.read("files/01")), b"meanwhile")
        self.owner.dismiss(spare)

    def test_stand_in_has_gone_again(self):
        """The other machine knows our disk only at the stand-in's address.  Both recover alone, and status tells."""
        nas, attic = self.machine(1), self.machine(1)
        nas.cut_power()
        spare = ServedMachine(self.world, "spare")
        self.addCleanup(spare.cut_power)
        spare.plug(ONE)
        clone(nas.drives[ONE].files, spare.drives[ONE].files, ROOT)
        self.recover(attic)
        spare.hints = tuple(attic.state.config.members.values())
        spare.start()
        self.wait(2 * DEAD_AFTER)
        for each in spare, attic:
            each.cut_power()

        for each in nas, attic:
            self.recover(each)
            self.assertTrue(self.do(self.owner.store(each, b"alone")))
            each.cut_power()
        for each in nas, attic:
            each.start()
        self.wait(SEARCH_INTERVAL)
        self.assertTrue(self.do(self.owner.reunite()))
        self.wait(6 * DEAD_AFTER)
        self.assertEqual([len(self.forks_at(each)) for each in (nas, attic)], [1, 1])


class FormerMemberTests(BranchCase):
    def folders(self, nas):
        return [path for path, drive in nas.drives.items() if drive.files.exists(f"{ROOT}/{SET_ASIDE}")]

    def test_member_that_moves(self):
        """It applies its own removal, so its folder is deleted (S85)."""
        nas = self.machine(3)
        self.machine(1)
        self.wait()
        self.assertEqual(sum(bool(record_of(drive).member) for drive in nas.drives.values()), 2)
        self.assertEqual(self.folders(nas), [])

    def test_member_that_was_away(self):
        """It was replaced meanwhile.  Its folder stays, and status gives its size but calls it no problem (S85)."""
        nas = self.machine(4)
        self.wait()
        path = next(path for path, drive in nas.drives.items() if record_of(drive).member)
        nas.pull(path)
        self.wait(4 * DEAD_AFTER)
        nas.mount(path)
        self.wait()
        health = self.do(self.owner.health())
        self.assertEqual((self.folders(nas), health.problems), ([path], ()))
        self.assertRegex(health.advice[-1].text, r"free the [1-9][\d.]* [KM]iB")
        self.assertEqual((self.do(self.owner.discard(health)), self.folders(nas)), (1, []))

    def test_one_of_two_fails_during_a_change(self):
        """Only its log has that entry, so the change was never acknowledged, and no fork opens (S69)."""
        nas = self.machine(2)
        leader = self.ask(lambda client: client.membership.members()).leader
        leading, other = sorted((ONE, TWO), key=lambda path: record_of(nas.drives[path]).member != leader)
        hosts = [self.world.hosts[f"{nas.name} {record_of(nas.drives[path]).member}"] for path in (leading, other)]

        async def rename_without_the_other(client):
            await client.stat("files/00")
            self.world.network.partition(hosts[0].ip, hosts[1].ip)
            renaming = Deferred.fromCoroutine(client.rename("files/00", "files/renamed"))
            await self.owner.sleep(0.5)
            nas.pull(leading)
            renaming.addErrback(lambda failure: failure.trap(CancelledError, DFSError)).cancel()

        self.ask(rename_without_the_other)
        self.assertTrue(nas.drives[leading].holds("metadata", [b"files/renamed"]))
        self.wait()
        nas.mount(leading)
        self.wait()
        self.assertEqual((self.names(), self.forks()), (["files/00"], []))
