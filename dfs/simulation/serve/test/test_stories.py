"""Stories that drawn seeds have found.  They are scripts, because a seed tells another story once the draw changes."""

import errno

from attrs import evolve
from twisted.internet.defer import fail

from dfs.client.admin import status
from dfs.disk.errors import DiskError, Locked
from dfs.disk.watermarks import watermarks_of
from dfs.metaserver.damaged_tables import note_damage
from dfs.metaserver.leader.liveness import Liveness
from dfs.metaserver.server import MetaServer
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import NodeChange, ProblemKind
from dfs.protocol.values import CHUNK_SIZE, NodeState
from dfs.runtime import supervisor
from dfs.runtime.address import NO_PORT
from dfs.runtime.disk_names import METADATA
from dfs.serve import reconciler
from dfs.serve.contents import SET_ASIDE
from dfs.serve.forks.member_starts import AWAITS_MOUNTS
from dfs.serve.last_served import WRITE_INTERVAL
from dfs.serve.launching import Start
from dfs.serve.network import LIKELY_MEMBER_PORTS
from dfs.serve.record import RECORD_FILES, encode
from dfs.serve.recovery import drafts, restore
from dfs.simulation.cluster.disk_view import clone, write_file
from dfs.simulation.serve.drives import CAPACITY, ROOT
from dfs.simulation.serve.holdings import record_of
from dfs.simulation.serve.launcher import DEAD_AFTER, SimulatedLauncher
from dfs.simulation.serve.owner import FOLLOWS
from dfs.simulation.serve.served import STRAY_TIMEOUT
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase

FOUR = "/mnt/4"


class StoryTests(ServeCase):
    def test_removed_member_has_the_port_of_its_successor(self):
        """It returns beside the member that has replaced it, and the cluster comes to rest."""
        nas = self.machine(4, has_ssd=True)
        nas.leaves_out = True
        self.boot(nas, ONE, TWO, THREE, FOUR)
        self.store()
        nas.leaves_out = False
        self.boot(nas, FOUR, nas.metadata)
        self.finish()

    def test_leader_has_given_its_port_away(self):
        """The disk of its predecessor was put back, and has that port.  The other machine finds the new one."""
        self.machine(2)
        other = self.machine(1)
        image = self.owner.take_image()
        former = record_of(other.drives[ONE])
        self.ask(lambda client: client.membership.remove(former.member))
        self.world.run_until(lambda: not record_of(other.drives[ONE]).member)
        other.metadata = other.plug()
        other.start()
        self.wait()
        self.assertEqual(record_of(other.drives[TWO]).member_port, former.member_port)

        self.owner.put_back(image, other, [ONE], with_memory=True)
        self.cut_off(other)
        self.boot(other, ONE)
        other.mount(TWO)
        self.wait(DEAD_AFTER)
        moved = record_of(other.drives[TWO])
        self.assertNotEqual(moved.member_port, former.member_port)

        self.finish()
        self.assertEqual(self.ask(lambda client: client.membership.members()).leader, moved.member)

    def test_members_have_other_ports_after_an_absence(self):
        """A machine knows only members that were replaced while it was off.  It finds their successors."""
        first, *others, away = (self.machine(1) for _ in range(4))
        known = set(away.state.config.members.values())
        for machine in *others, away:
            machine.cut_power()
        self.recover(first)

        first.kill()
        files = first.drives[ONE].files
        record = evolve(record_of(first.drives[ONE]), member_port=LIKELY_MEMBER_PORTS[-1])
        for name in RECORD_FILES:
            write_file(files, f"{ROOT}/{name}", encode(record))
        first.start()
        self.wait()
        self.assertFalse(known & set(first.state.config.members.values()))

        away.start()
        self.wait()
        self.assertIsNotNone(self.do(self.owner.health(away)))

    def test_disk_returns_before_its_member(self):
        """A chunk server starts faster than a member.  That member keeps its place all the same."""
        nas = self.machine(3)
        members = [record.member for record in self.owner.records()]
        nas.pull(THREE)
        self.wait()
        self.start_members_slowly()
        nas.mount(THREE)
        self.wait()
        self.assertEqual([record.member for record in self.owner.records()], members)

    def test_machine_returns_before_its_member(self):
        """The same holds after a long reboot, when another machine decides."""
        *_, rebooted = (self.machine(1) for _ in range(3))
        members = [record.member for record in self.owner.records()]
        rebooted.cut_power()
        self.wait()
        self.start_members_slowly()
        rebooted.start()
        self.wait()
        self.assertEqual([record.member for record in self.owner.records()], members)

    def test_no_leader_while_a_member_is_away(self):
        """Nobody has seen its disk go, and the next leader calls that alive.  The member keeps its place."""
        build = Liveness.__init__
        self.patch(Liveness, "__init__", lambda liveness, *times: build(liveness, DEAD_AFTER - 0.1, DEAD_AFTER))
        leader, first, second = (self.machine(1) for _ in range(3))
        members = [record.member for record in self.owner.records()]
        first.cut_power()
        self.world.run_until(lambda: leader.service._reconciler._silent_members._since)
        second.cut_power()
        self.do(self.owner.add_user(leader))  # only this log gets the entry, so the same member leads again
        self.wait()

        second.start()
        self.wait(DEAD_AFTER - 1.0)
        first.start()
        self.wait()
        self.assertEqual([record.member for record in self.owner.records()], members)

    def test_removed_member_makes_no_majority(self):
        """It runs beside the only member that is left.  The owner is told to recover, and not to wait for it."""
        nas = self.machine(4)
        nas.pull(ONE)
        self.wait()
        self.store()
        self.boot(nas, ONE, FOUR)
        self.assertEqual(len(nas.launcher.members()), 2)
        self.assertRegex(nas.messages[-1], "Only 1 of 3 metadata servers answers.*--recover")

    def test_member_that_is_cut_off_names_another_branch(self):
        """It cannot see the recovery at that address.  A client of a machine that has seen it does not go there."""
        nas, blind, recovered = (self.machine(1) for _ in range(3))
        image = self.owner.take_image()
        self.do(self.owner.rename(nas, "files/00"))
        self.do(self.owner.inspect_machines())
        self.cut_off(nas)
        for machine in blind, recovered:
            self.owner.put_back(image, machine, [ONE], with_memory=True)
            machine.start()
        self.wait(DEAD_AFTER)
        self.assertTrue(self.do(self.owner.store(blind, b"parts the members")))

        recovered.kill()
        self.owner.switch.heal()
        self.owner.switch.cut(blind.name, recovered.name)
        self.recover(recovered)
        self.assertTrue(nas.state.avoided)
        self.assertEqual(self.do(self.owner.inspect_machines()), [recovered])
        self.assertFalse(self.do(self.owner.store(nas, b"must not go to the other branch")))
        self.finish()

    def test_recovery_is_rolled_back_beside_an_older_majority(self):
        """The machine's former member is outvoted.  A fork names its folder, and the owner gets the rename back."""
        majority, nas = self.machine(2), self.machine(1)
        before_rename = self.owner.take_image()
        self.do(self.owner.rename(nas, "files/00"))
        renamed = set(self.do(self.owner.names()))
        self.wait(DEAD_AFTER)
        self.cut_off(nas)
        self.owner.put_back(before_rename, majority, [ONE, TWO], with_memory=True)
        majority.start()
        self.wait(DEAD_AFTER)
        self.assertTrue(self.do(self.owner.store(majority, b"parts the members")))

        before_recovery = self.owner.take_image()
        self.recover(nas)
        self.assertEqual(nas.refusals, [])
        self.owner.put_back(before_recovery, nas, [ONE], with_memory=False)
        nas.start()
        self.owner.switch.heal()
        self.wait()
        self.assertIn("files/00", self.do(self.owner.names()))
        self.assertEqual(self.kept(nas), [ONE])

        self.assertTrue(self.do(self.owner.choose(other_branch=True)))
        self.wait()
        self.assertEqual(set(self.do(self.owner.names())), renamed | {"files/02"})
        self.finish()

    def test_chunk_server_misses_every_new_member(self):
        """All members move to SSDs while it asks nobody.  Its machine tells it where they are, without a restart."""
        *moving, bystander = (self.machine(1) for _ in range(4))
        before = set(bystander.state.config.members.values())
        (server,) = (node.program for node in bystander.launcher.nodes())
        silence = self.patch(server._leader, "call", lambda *_, **__: fail(Unavailable("it asks nobody")))
        for machine in moving:
            machine.metadata = machine.plug()
            machine.start()
            self.wait(DEAD_AFTER)
        self.wait()
        self.assertFalse(before.intersection(bystander.state.config.members.values()))

        silence.restore()
        self.wait(DEAD_AFTER)
        nodes = self.ask(lambda client: client.operator.nodes())
        self.assertEqual([node.state for node in nodes], [NodeState.ALIVE] * 4)
        self.assertEqual([node.program for node in bystander.launcher.nodes()], [server])

    def test_foreign_leader_on_our_own_disk(self):
        """Its machine follows another branch.  It keeps its clients away from that leader, but not its followers.

        When the machine's own branch has a leader again, the higher term of the other one does not hide it.
        """
        off, follower, nas = self.machine(1), self.machine(1), self.machine(2)
        (returning,) = (path for path, drive in nas.drives.items() if record_of(drive).member)
        image = self.owner.take_image()
        self.store()
        of_first_branch = self.owner.take_image()
        nas.pull(returning)
        for machine in off, follower:
            self.owner.put_back(image, machine, [ONE], with_memory=True)
            machine.start()
        self.wait()
        self.store()
        self.wait()

        off.cut_power()
        self.owner.put_back(of_first_branch, follower, [ONE], with_memory=True)
        self.wait(DEAD_AFTER)
        nas.mount(returning)
        follower.start()
        self.wait()
        leader = record_of(nas.drives[returning])
        self.ask(lambda client: client.membership.transfer(leader.member))
        term = self.ask(lambda client: client.monitor.lineage()).term
        self.wait()
        report = self.ask(lambda client: client.monitor.lineage())
        self.assertEqual((report.node, report.term), (leader.member, term))
        self.assertFalse([each for each in report.members if each.address.endswith(f":{NO_PORT}")])
        self.assertEqual(self.do(self.owner.inspect_machines()), [follower])

        off.start()
        self.wait(DEAD_AFTER)
        self.assertTrue(all(self.do(self.owner.health(machine)) for machine in (off, nas)))
        self.finish()

    def test_removed_members_return_as_a_majority(self):
        """They elect a leader beside the present one.  No client gets there, even before its machine has noticed."""
        away, *moved = (self.machine(1) for _ in range(3))
        image = self.owner.take_image()
        for machine in moved:
            machine.metadata = machine.plug()
            machine.start()
            self.settle()
        self.store()

        self.cut_off(away)
        for machine in moved:
            self.owner.put_back(image, machine, [ONE], with_memory=False)
            machine.start()
        for _ in range(10):
            self.wait(0.5)
            self.do(self.owner.inspect_machines())
        self.finish()

    def test_no_failover_after_both_disks_were_away(self):
        """The pair waits for the leader's disk, whose log alone has the last change."""
        nas = self.machine(2)
        follower, leading = self.follower_and_leader(nas)
        nas.pull(follower)
        self.do(self.owner.rename(nas, "files/00"))
        nas.pull(leading)
        for path in follower, leading:
            nas.mount(path)
            self.wait()
        self.assertEqual((self.do(self.owner.names()), self.kept(nas)), (["files/00.renamed"], []))
        self.finish()

    def test_no_failover_to_a_disk_that_was_away(self):
        """One of the pair returns from a snapshot.  The machine's memory lacks the last upload too, so only the other
        disk knows of it (S69).
        """
        nas = self.machine(2)
        follower, leading = self.follower_and_leader(nas)
        image = self.owner.take_image()
        self.owner.settles = False
        self.assertTrue(self.do(self.owner.store(nas, b"last")))
        for path in follower, leading:
            nas.pull(path)
        self.wait(5.0)
        nas.drives[leading].put_back(image.drives[nas.drives[leading]])
        self.owner.ledger.is_whole = False
        nas.mount(leading)
        self.wait()
        self.assertFalse(self.is_serving())
        self.assertIn(f"Bring back {follower}", self.do(self.owner.status(nas)).problems[0].message)

        nas.mount(follower)
        self.wait()
        self.assertEqual(len(self.do(self.owner.names())), 2)
        self.finish()

    def test_failover_after_a_read_error(self):
        """The survivor's folder cannot be read once, but its disk has never left."""
        nas = self.machine(2)
        follower, leading = self.follower_and_leader(nas)
        nas.pull(leading)
        self.wait(4.0)
        nas.drives[follower].files.inject("list_folder", ROOT, count=1)
        self.wait()
        self.assertIn(f"{follower} cannot be read", "".join(nas.messages))
        self.assertTrue(self.is_serving())

    def test_no_failover_beside_a_hanging_disk(self):
        """The member on that disk still answers, but status asks for the disk and offers a recovery."""
        nas = self.machine(2)
        follower, leading = self.follower_and_leader(nas)
        nas.drives[leading].files.freeze()
        self.wait(3.0)
        nas.pull(follower)
        self.wait(3.0)
        nas.mount(follower)
        self.wait(200.0)
        message = self.do(self.owner.status(nas)).problems[0].message
        self.assertRegex(message, f"Bring back {leading} .* `dfs serve --recover")

    def test_no_failover_to_an_older_state(self):
        """Its disk stays mounted while the member is put back, but it lacks what the machine has served (S69)."""
        nas = self.machine(2)
        image = self.owner.take_image()
        self.do(self.owner.rename(nas, "files/00"))
        self.wait()
        nas.pull(TWO)
        self.roll_back_in_place(nas, image, ONE)
        self.assertIn("/mnt/1 lacks changes that this machine has served", "".join(nas.messages))
        self.assertIn("Bring back /mnt/2", self.do(self.owner.status(nas)).problems[0].message)

        nas.mount(TWO)
        self.wait()
        self.assertEqual(self.do(self.owner.names()), ["files/00.renamed"])
        self.finish()

    def test_failover_leaves_an_acknowledged_change_behind(self):
        """The same just after a change, which the machine's memory lacks too.  The other's folder is not called
        harmless, and stays until the owner discards it.
        """
        nas = self.machine(2)
        follower, leading = self.follower_and_leader(nas)
        image = self.owner.take_image()
        self.owner.settles = False
        self.do(self.owner.rename(nas, "files/00"))
        nas.pull(follower)
        self.roll_back_in_place(nas, image, leading)
        nas.mount(follower)
        self.wait()
        self.assertTrue(self.owner.ledger.files["files/00"].is_renamed)
        self.assertEqual((self.do(self.owner.names()), self.kept(nas)), (["files/00"], [follower]))

    def roll_back_in_place(self, nas, image, path):
        """Put a member's folder back to the image, while its disk stays mounted."""
        drive = nas.drives[path]
        (member,) = (node for start, node in nas.launcher.running.values() if start.name == record_of(drive).member)
        member.kill()
        drive.files.remove_tree(f"{ROOT}/{METADATA}")
        clone(image.drives[drive], drive.files, f"{ROOT}/{METADATA}")
        self.owner.ledger.is_whole = False
        self.wait()

    def test_survivor_of_a_pair_is_full(self):
        """A failover needs space, so the owner is told to free some, and not to wait."""
        nas = self.machine(2)
        files = nas.drives[TWO].files
        nas.pull(ONE)
        for _ in range(60):  # it also takes the ballast that the member gives back
            files.fill(0)
            self.wait(1.0)
        self.assertIn("/mnt/2 on nasa is so full", self.do(self.owner.status(nas)).problems[0].summary)
        files.fill(files.capacity)
        self.wait(60.0)
        self.assertTrue(self.is_serving())

    def follower_and_leader(self, nas):
        """The paths of a pair."""
        leader = self.ask(lambda client: client.membership.members()).leader
        return sorted(nas.drives, key=lambda path: record_of(nas.drives[path]).member == leader)

    def test_members_move_to_a_machine_that_knows_none(self):
        """It was off while they replaced those of its config.  They find each other on it."""
        *others, away = (self.machine(1) for _ in range(4))
        away.cut_power()
        for machine in others:
            machine.metadata = machine.plug()
            machine.start()
            self.wait()
        self.store()

        for machine in others:
            machine.cut_power()
            for path in list(machine.drives):
                away.attach(machine.detach(path))
        away.start()
        self.wait()
        self.assertEqual(len(self.do(self.owner.names())), 5)

    def test_recovery_adds_a_member_at_another_address_of_ours(self):
        """That address is avoided while it is still silent, so no client gets there before the next search."""
        recovered, nas = self.machine(2), self.machine(1)
        image = self.owner.take_image()
        self.do(self.owner.rename(nas, "files/00"))
        self.cut_off(nas)
        self.owner.put_back(image, recovered, [ONE, TWO], with_memory=True)
        recovered.pull(TWO)
        self.recover(recovered)
        self.owner.switch.heal()
        self.wait()
        there = {at for at in nas.state.config.members.values() if at.startswith(f"{recovered.host.ip}:")}
        self.assertEqual((len(there), nas.state.avoided), (2, there))

        recovered.mount(TWO)
        self.world.run_until(lambda: len(recovered.launcher.members()) == 2)
        self.assertFalse(self.do(self.owner.store(nas, b"must not go to the other branch")))
        self.finish()

    def test_foreign_leader_that_only_our_member_lists(self):
        """Status finds it, but the rounds cannot ask it.  They go on searching, and so learn of the owner's choice."""
        nas, second, third = (self.machine(1) for _ in range(3))
        leader = record_of(third.drives[ONE]).member
        image = self.owner.take_image()
        self.store()
        nas.cut_power()
        record = record_of(nas.drives[ONE])
        members = {name: address for name, address in record.config.members.items() if name != leader}
        stale = evolve(record, config=evolve(record.config, members=members))
        for name in RECORD_FILES:
            write_file(nas.drives[ONE].files, f"{ROOT}/{name}", encode(stale))

        for machine in second, third:
            self.owner.put_back(image, machine, [ONE], with_memory=True)
            machine.start()
        self.wait(DEAD_AFTER)
        self.assertTrue(self.do(self.owner.store(second, b"parts the members")))
        self.ask(lambda client: client.membership.transfer(leader))
        nas.start()
        self.wait(DEAD_AFTER)
        self.assertTrue(nas.state.avoided)

        self.do(self.owner.recover(second, f"{ONE}/{METADATA}"))
        self.wait()
        self.assertIn(FOLLOWS, "".join(nas.log))
        self.finish()

    def test_only_sound_tables_are_those_of_a_learner(self):
        """It is cut off when the voter restores the backup.  A fork then opens for the changes that only it has."""
        nas, learner = self.machine(1), self.machine(1)
        no_promotion = self.patch(reconciler, "MAX_UNAPPLIED", -1)
        self.cut_off(learner)
        self.recover(nas)  # after which the log lacks its first entries
        self.owner.switch.heal()
        self.wait()

        self.ask(lambda client: client.backups.make())
        self.do(self.owner.add_user(nas))
        self.wait(2.0)
        self.cut_off(learner)
        nas.kill()
        note_damage(nas.drives[ONE].files, f"{ROOT}/{METADATA}")
        self.patch(drafts, "can_replay", lambda *arguments: False)
        self.recover(nas)

        no_promotion.restore()
        self.owner.switch.heal()
        self.wait()
        self.assertTrue(self.do(self.owner.problems(ProblemKind.FORKED, nas)))
        self.do(self.owner.recover(learner, f"{ONE}/{METADATA}"))
        self.finish()
        self.assertIn("user0", self.ask(self.owner.served_state).has_key)

    def test_choice_on_a_full_disk(self):
        """The choice stands although the command fails.  Its message says so, and a plain start finishes it."""
        nas, _, lone = (self.machine(1) for _ in range(3))
        self.cut_off(lone)
        self.recover(lone)
        self.assertTrue(self.do(self.owner.store(lone, b"alone")))
        self.do(self.owner.rename(nas, "files/00"))
        self.owner.switch.heal()
        self.wait()

        files = lone.drives[ONE].files
        install = restore.install

        def install_and_fill(target):
            install(target)
            files.fill(watermarks_of(CAPACITY).log)

        self.patch(restore, "install", install_and_fill)
        self.do(self.owner.recover(lone, f"{ONE}/{SET_ASIDE}"))
        self.assertRegex(lone.refusals[-1], "the recovery is not finished: .* full")
        self.assertIn("the rename of files/00", map(str, self.owner.ledger.given_up))
        self.do(self.owner.recover(lone, f"{ONE}/{SET_ASIDE}.2"))
        self.assertRegex(lone.refusals[-1], "^--from was not used")

        files.fill(files.capacity)
        self.wait(DEAD_AFTER)
        self.assertIn(f"goes on from the metadata on {ONE}/{SET_ASIDE}. ", "".join(lone.log))
        self.finish()

    def test_recovery_at_the_address_of_a_removed_member(self):
        """The leader still tries to tell that member.  A machine that reaches both goes on as it is."""
        nas, removed, between = (self.machine(1) for _ in range(3))
        member = record_of(removed.drives[ONE]).member
        self.cut_off(removed)
        self.recover(removed)
        self.assertTrue(self.do(self.owner.store(removed, b"only there")))
        self.store()
        self.ask(lambda client: client.membership.remove(member))
        self.wait(3.0)

        self.owner.switch.heal()
        self.owner.switch.cut(nas.name, removed.name)
        self.wait(2 * DEAD_AFTER)
        self.assertEqual([line for line in between.log if line.endswith(FOLLOWS)], [])
        self.finish()

    def test_disk_is_retired_beside_a_silent_one(self):
        """The silent disk may have the copies that replace its own.  So it stays until that one answers again."""
        nas = self.machine(5)
        records = [record_of(drive) for drive in nas.drives.values()]
        leaving, silent = (record.name for record in records if not record.member)

        def states():
            return {node.name: node.state for node in self.ask(lambda client: client.operator.nodes())}

        self.ask(lambda client: client.operator.change(leaving, NodeChange.DRAIN))
        self.wait()
        self.assertIs(states()[leaving], NodeState.DRAINED)
        self.world.hosts[f"{nas.name} {silent}"].pause(DEAD_AFTER - 1.0)
        self.wait(5.0)
        self.assertIs(states()[silent], NodeState.SUSPECT)

        self.ask(lambda client: client.operator.change(leaving, NodeChange.REMOVE))
        self.wait(1.5)
        self.assertIs(states().get(leaving), NodeState.DRAINED)
        self.wait()
        self.assertNotIn(leaving, states())

    def test_only_disk_returns_with_another_branch(self):
        """Its machine has served the cluster meanwhile.  Only the machine still knows those members."""
        nas, _, lone = (self.machine(1) for _ in range(3))
        self.cut_off(lone)
        self.recover(lone)
        self.assertTrue(self.do(self.owner.store(lone, b"alone")))
        self.assertTrue(self.do(self.owner.store(nas, b"together")))
        self.owner.switch.heal()
        self.wait(DEAD_AFTER)
        lone.pull(ONE)
        self.do(self.owner.recover(nas, f"{ONE}/{METADATA}"))
        self.wait()
        self.assertEqual(lone.state.last_served.epoch, 0)

        self.boot(lone, ONE)
        self.finish()

    def test_log_of_a_retired_disk(self):
        """The log says to unplug the disk, and nothing of the end of its chunk server and its member."""
        nas = self.machine(4)
        path, record = next((path, record_of(drive)) for path, drive in nas.drives.items() if record_of(drive).member)
        self.assertTrue(self.do(self.owner.retire(record.name, 60.0)))
        self.wait()
        self.assertIn(f"{path} was removed from the cluster: unplug it", "".join(nas.log))
        self.assertEqual([message for message in nas.log if message.startswith(record.name)], [])

    def test_retired_disk_is_unplugged_while_the_machine_waits(self):
        """The log has said to unplug it.  So its empty mount point is no problem once the other disks are there."""
        nas = self.machine(4)
        self.assertTrue(self.do(self.owner.retire(record_of(nas.drives[FOUR]).name, 60.0)))
        self.wait()
        self.boot(nas, FOUR)
        self.assertIn("unplug it", nas.log[-1])
        nas.system.mounts.pop(FOUR)
        self.wait(DEAD_AFTER)
        for path in ONE, TWO, THREE:
            nas.mount(path)
        self.wait()
        self.assertEqual(self.do(self.owner.health()).problems, ())

    def test_member_of_another_epoch_without_a_leader(self):
        """It has the address of one of ours, and may lead clients to its leader at any moment.  So it is avoided."""
        *lost, recovered = (self.machine(1) for _ in range(3))
        image = self.owner.take_image()
        for machine in *lost, recovered:
            machine.cut_power()
        self.recover(recovered)
        for machine in lost:
            self.owner.machines.remove(machine)
        joined = self.machine(1)
        address = next(at for at in joined.state.config.members.values() if at.startswith(f"{recovered.host.ip}:"))

        self.owner.put_back(image, recovered, [ONE], with_memory=True)
        recovered.start()
        self.wait(DEAD_AFTER)
        self.assertEqual(joined.state.avoided, {address})

    def test_disk_returns_full(self):
        """Its record has not changed, but cannot be written again.  That problem ends once there is space."""
        nas = self.machine(3)
        nas.pull(THREE)
        self.wait()
        files = nas.drives[THREE].files
        files.fill(0)
        nas.mount(THREE)
        self.wait(DEAD_AFTER)
        self.assertIn("/mnt/3 cannot be written", "".join(nas.log))

        files.fill(files.capacity)
        self.wait(DEAD_AFTER)
        self.assertEqual([disk.problem for disk in nas.state.disks], ["", "", ""])

    def test_disk_goes_again_while_it_is_locked_by_another(self):
        """Nothing was saved on it yet.  The bare mount point is not taken for a new disk."""
        nas = self.machine(3)
        nas.pull(THREE)
        self.wait()
        tried = []

        def unmount_and_refuse(folder):
            tried.append(folder.file_system.mount)
            nas.system.mounts.pop(THREE, None)
            raise DiskError(folder.path, "it is locked", errno.EAGAIN)

        nas.system.lock = unmount_and_refuse
        nas.mount(THREE)
        self.wait(DEAD_AFTER)
        self.assertEqual(tried, [THREE])

    def test_disk_goes_again_before_it_is_locked(self):
        """Its record and the key are not written into the bare mount point."""
        nas = self.machine(3)
        nas.pull(THREE)
        self.wait()
        lock = nas.system.lock
        tried = []

        def unmount_and_lock(folder):
            tried.append(folder.file_system.mount)
            nas.system.mounts.pop(THREE, None)
            return lock(folder)

        nas.system.lock = unmount_and_lock
        nas.mount(THREE)
        self.wait(DEAD_AFTER)
        self.assertEqual(tried, [THREE])

    def start_members_slowly(self):
        start = MetaServer.startService
        self.patch(MetaServer, "startService", lambda server: self.world.clock.callLater(DEAD_AFTER / 2, start, server))

    def test_chunk_servers_know_only_a_dead_member(self):
        """Their disks are put back to a time before the present members were made."""
        nas = self.machine(2)
        image = self.owner.take_image()
        self.machine(1)
        nas.plug()
        self.boot(nas, ONE, THREE)
        nas.mount(TWO)
        nas.pull(ONE)
        self.wait()
        self.owner.put_back(image, nas, [ONE, TWO], with_memory=False)
        nas.system.mounts.pop(THREE)
        nas.start()
        self.finish()

    def test_other_branch_at_an_unknown_address(self):
        """Old notes lack a member, at whose address the leader of a recovery answers.  The branches meet."""
        nas = self.machine(4)
        nas.pull(FOUR)
        other = self.machine(1)
        self.boot(nas, FOUR)
        self.recover(other)
        other.metadata = other.plug()
        self.boot(other, *other.drives)
        self.finish()

    def test_leader_is_cut_off_as_a_recovery_appears(self):
        """That happens just after it has told its status.  The machine soon keeps its clients from the recovery."""
        nas, recovered, leader = (self.machine(1) for _ in range(3))
        self.ask(lambda client: client.membership.transfer(record_of(leader.drives[ONE]).member))
        self.cut_off(recovered)
        self.store()
        self.recover(recovered)
        self.assertTrue(self.do(self.owner.store(recovered, b"only there")))

        ask_all, cuts = status.ask_all, []

        async def ask_and_cut(runtime, *arguments):
            views = await ask_all(runtime, *arguments)
            if runtime is nas.state._runtime and not cuts:
                cuts.append(self.cut_off(leader))
            return views

        self.patch(status, "ask_all", ask_and_cut)
        self.world.run_until(lambda: cuts)
        self.assertTrue(self.do(self.owner.until(lambda: nas.state.avoided, STRAY_TIMEOUT)))

    def test_recovery_of_our_branch_is_given_up(self):
        """The other machine recovers our state, and then chooses its own earlier one.  The two come together."""
        nas = self.machine(2)
        image = self.owner.take_image()
        other = self.machine(1)
        self.store()
        self.owner.put_back(image, nas, [ONE, TWO], with_memory=True)
        nas.plug()
        self.boot(nas, ONE, TWO, THREE)
        self.store()
        self.wait()

        nas.cut_power()
        self.recover(other)
        self.do(self.owner.recover(other, f"{ONE}/{SET_ASIDE}"))
        self.owner.put_back(image, nas, [ONE, TWO], with_memory=False)
        self.finish()

    def test_empty_member_beside_a_stale_one(self):
        """The third member has every change, and needs the stale one's vote.  The empty one has started first."""
        nas = self.machine(3)
        nas.pull(THREE)
        self.store()
        self.wait(WRITE_INTERVAL)
        nas.cut_power()
        nas.drives[TWO].files.remove_tree(f"{ROOT}/{METADATA}")
        nas.drives[TWO].files.sync_folder(ROOT)
        self.boot(nas, ONE, TWO)
        self.assertEqual((len(nas.launcher.members()), self.is_serving()), (2, False))

        nas.mount(THREE)
        self.wait()
        self.assertEqual((self.is_serving(), nas.state.config.epoch), (True, 0))
        self.finish()

    def test_member_that_received_nothing(self):
        """Its disk fails while it is made, after a recovery.  Its empty folder is no problem."""
        nas = self.machine(2)
        nas.pull(ONE)
        self.wait()
        files = nas.drives[ONE].files
        former = files.tree.find(f"{ROOT}/{METADATA}")
        nas.mount(ONE)
        self.world.run_until(lambda: files.tree.find(f"{ROOT}/{METADATA}") not in (None, former))
        self.world.run_until(lambda: files.tree.find(f"{ROOT}/{METADATA}/raft/identity"))
        nas.pull(ONE)
        self.wait()
        self.finish()

    def test_member_that_received_part_of_a_snapshot(self):
        """It has not applied its removal, so its folder stays.  Status lists it as old metadata."""
        nas = self.machine(2)
        self.boot(nas, TWO)
        self.recover(nas)
        nas.mount(ONE)
        files = nas.drives[ONE].files
        self.world.run_until(lambda: files.tree.find(f"{ROOT}/{METADATA}/tables/tables-000002"))
        nas.kill()
        files.rename(f"{ROOT}/{METADATA}", f"{ROOT}/{SET_ASIDE}.2")
        nas.start()
        self.wait()
        self.assertIn(f"{ONE}/{SET_ASIDE}.2", self.superseded(nas))

    def test_former_leader_is_elected_by_a_restored_member(self):
        """It was cut off meanwhile.  What only the third machine has is kept, and no file id is issued twice."""
        former, restored, third = (self.machine(1) for _ in range(3))
        self.ask(lambda client: client.membership.transfer(record_of(third.drives[ONE]).member))
        image = self.owner.take_image()
        self.store()
        self.cut_off(former)
        self.assertTrue(self.do(self.owner.store(third, b"only on the third")))

        self.cut_off(third)
        self.owner.put_back(image, restored, [ONE], with_memory=True)
        restored.start()
        self.wait(5.0)
        self.store()
        self.finish()
        self.assertEqual(self.hunt.operations["fork"], 1)

    def test_new_leader_lacks_one_committed_entry(self):
        """Its own first entry makes its log as long as that of the third member, which keeps what it has."""
        nas = self.machine(3)
        self.wait(1.0)
        image = self.owner.take_image()
        self.do(self.owner.rename(nas, "files/00"))
        self.owner.put_back(image, nas, [ONE, TWO], with_memory=True)
        nas.start()
        self.wait()
        self.assertIn("the other members were put back", "".join(nas.log))
        self.finish()

    def test_full_disks_end_the_trash(self):
        """Status shows that for a day, and the cluster is at rest all the same."""
        self.logs.observe = self.hunt.observe
        nas = self.machine(1)
        self.do(self.owner.store(nas, bytes(70_000)))
        self.do(self.owner.delete(nas, "files/01"))
        watermarks = watermarks_of(CAPACITY)
        nas.drives[ONE].files.fill(max(watermarks.trash, watermarks.uploads + CHUNK_SIZE) - 1000)
        self.wait()
        self.finish()
        self.assertEqual([each.kind for each in self.do(self.owner.health()).problems], [ProblemKind.TRASH])


class UnfinishedRecoveryTests(ServeCase):
    """The new member is damaged before the newer files are added.  A further `--recover` must still work."""

    def setUp(self):
        super().setUp()
        self.nas = self.machine(3)
        self.wait(1.0)
        self.boot(self.nas, ONE)
        self.files = self.nas.drives[ONE].files
        install = restore.install

        def install_and_fill(target):
            install(target)
            self.files.fill(watermarks_of(CAPACITY).log)

        filling = self.patch(restore, "install", install_and_fill)
        self.do(self.owner.recover(self.nas))
        self.assertIn("the recovery is not finished", self.nas.refusals[0])
        self.nas.kill()
        filling.restore()
        self.files.fill(self.files.capacity)

    def assert_recovers(self):
        self.nas.refusals.clear()
        self.do(self.owner.recover(self.nas))
        self.settle()
        self.assertEqual(self.nas.refusals, [])
        self.assertEqual(self.ask(self.owner.read_all), {"files/00": b"content"})

    def test_damaged_tables(self):
        """The second recovery goes on from another base."""
        note_damage(self.files, f"{ROOT}/{METADATA}", "a page fails its check")
        self.assert_recovers()

    def test_plain_start(self):
        """It stays up, and advises the recovery."""
        note_damage(self.files, f"{ROOT}/{METADATA}", "a page fails its check")
        self.nas.refusals.clear()
        self.nas.start()
        self.wait(90.0)
        self.assertEqual(self.nas.refusals, [])
        self.assertIn("dfs serve --recover /mnt/1", self.nas.messages[-1])

    def test_member_is_always_starting(self):
        """A member that is slow to fail is started again as soon as it ends, so its process always seems to run."""
        self.patch(supervisor, "MAX_DELAY", 0.0)
        self.test_plain_start()
        self.assert_recovers()

    def test_member_starts_late(self):
        """The start stays up meanwhile, and then finishes the recovery without a command."""
        self.nas.refusals.clear()
        stuck = Start(0, "stuck", "stuck")
        waiting = self.patch(SimulatedLauncher, "start", lambda *_: stuck)
        self.nas.start()
        self.wait(90.0)
        self.assertFalse(self.is_serving())
        waiting.restore()
        stuck.has_ended = True
        self.wait(60.0)
        self.assertEqual(self.nas.refusals, [])
        self.assertIsNone(self.files.tree.find(f"{ROOT}/{METADATA}/{restore.UNFINISHED}"))
        self.assertEqual(self.ask(self.owner.read_all), {"files/00": b"content"})

    def test_locked_member(self):
        """It may be sound, so no older base takes its place."""
        member = record_of(self.nas.drives[ONE]).member
        lock = type(self.files).lock

        def lock_all_but_the_log(files, path, private=True):
            if path == f"{ROOT}/{METADATA}/raft/lock":
                raise Locked(path, "Resource temporarily unavailable", errno.EWOULDBLOCK)
            return lock(files, path, private)

        locking = self.patch(type(self.files), "lock", lock_all_but_the_log)
        self.recover(self.nas)
        locking.restore()
        self.assertIn("the metadata on /mnt/1 is still in use", self.nas.refusals[-1])
        self.assert_recovers()
        self.assertEqual(record_of(self.nas.drives[ONE]).member, member)

    def test_tables_are_only_in_doubt(self):
        """They are read again and pass, so the member is kept."""
        member = record_of(self.nas.drives[ONE]).member
        note_damage(self.files, f"{ROOT}/{METADATA}")
        self.assert_recovers()
        self.assertEqual(record_of(self.nas.drives[ONE]).member, member)

    def test_damaged_progress(self):
        """The refusal names the file to delete."""
        write_file(self.files, path := f"{ROOT}/{METADATA}/{restore.UNFINISHED}", b'{"rot": 1}')
        self.recover(self.nas)
        self.assertIn(f"{path} is damaged", self.nas.refusals[-1])
        self.files.unlink(path)
        self.nas.start()
        self.wait()
        self.assertTrue(self.is_serving())

    def test_missing_tables(self):
        """No start has noticed the loss before the command."""
        self.files.remove_tree(f"{ROOT}/{METADATA}/tables")
        self.assert_recovers()

    def test_damaged_log(self):
        """The member cannot start without its log either."""
        for name in self.files.list_folder(folder := f"{ROOT}/{METADATA}/raft"):
            write_file(self.files, f"{folder}/{name}", b"rot" * 100)
        self.assert_recovers()


class AbsentDiskTests(ServeCase):
    def boot_with_lent_disk(self):
        """The power cut comes before the machine's memory has noted the last upload."""
        nas = self.machine(3)
        nas.cut_power()
        self.do(self.owner.lend(nas, THREE, content=b"on the laptop"))
        self.boot(nas, ONE, TWO)
        memory = dict(nas.system.memory)
        self.store()
        nas.cut_power()
        nas.system.memory.update(memory)
        nas.system.mounts.clear()
        nas.mount(THREE)
        nas.start()
        return nas

    def test_lent_disk_is_mounted_first(self):
        """The machine waits for its other disks, and serves what it has served before."""
        nas = self.boot_with_lent_disk()
        for path in ONE, TWO:
            self.wait(6.0)
            nas.mount(path)
        self.wait()
        self.assertEqual(list(self.do(self.owner.names())), ["files/00", "files/02"])
        self.finish()

    def test_only_the_lent_disk_is_left(self):
        """The wait for the others ends by itself, before the log advises a recovery."""
        nas = self.boot_with_lent_disk()
        self.wait()
        self.assertEqual(list(self.do(self.owner.names())), ["files/00", "files/01"])
        self.assertNotIn("--recover", "".join(nas.log))

    def test_slow_mounts(self):
        """Each further disk prolongs the wait.  The log says so once, and advises no recovery."""
        nas = self.machine(5)
        nas.cut_power()
        self.do(self.owner.lend(nas, THREE))
        nas.system.mounts.clear()
        nas.start()
        for path in THREE, FOUR, "/mnt/5":
            nas.mount(path)
            self.wait(8.0)
        self.assertEqual(nas.launcher.members(), [])
        self.wait()
        log = "".join(nas.log)
        self.assertEqual((self.is_serving(), log.count(AWAITS_MOUNTS), "--recover" in log), (True, 1, False))

    def test_choice_against_a_member_that_is_held_back(self):
        """It is a majority on its disk, but lacks what its machine has served.  That machine follows once."""
        first, second, chosen = (self.machine(1) for _ in range(3))
        self.lend_while_all_are_off(chosen)
        for machine in first, second:
            machine.start()
        self.wait()
        self.store()
        self.wait(1.0)
        image = self.owner.take_image()
        self.do(self.owner.add_user(first))
        self.wait(WRITE_INTERVAL + DEAD_AFTER)
        self.owner.put_back(image, second, [ONE], with_memory=False)
        self.lend_while_all_are_off(second)
        for machine in self.owner.machines:
            self.boot(machine, ONE)
        self.assertTrue(self.do(self.owner.choose(False, chosen)))
        self.wait(60.0)
        self.assertEqual("".join(second.log).count(FOLLOWS), 1)
        self.finish()

    def lend_while_all_are_off(self, lender):
        for machine in self.owner.machines:
            machine.cut_power()
        self.do(self.owner.lend(lender, ONE))

    def choose_against_a_memory(self):
        """Returns the machine that is off with the other branch's only current member, and the one that serves."""
        voter, witness, recovered = (self.machine(1) for _ in range(3))
        for other in voter, witness:
            self.owner.switch.cut(recovered.name, other.name)
        self.recover(recovered)
        self.assertTrue(self.do(self.owner.store(recovered, b"after the recovery")))
        image = self.owner.take_image()
        self.do(self.owner.add_user(voter))
        self.wait(WRITE_INTERVAL + DEAD_AFTER)
        voter.cut_power()
        self.owner.put_back(image, witness, [ONE], with_memory=False)
        witness.start()
        self.owner.switch.heal()
        self.wait()
        self.assertTrue(self.do(self.owner.choose(False, recovered)))
        self.wait()
        self.assertEqual(self.do(self.owner.problems(ProblemKind.FORKED, witness)), [])
        return voter, recovered

    def test_choice_against_a_memory(self):
        """The owner could not have kept that branch.  So the fork opens again when its member returns."""
        voter, recovered = self.choose_against_a_memory()
        voter.start()
        self.wait()
        [fork] = self.do(self.owner.problems(ProblemKind.FORKED, recovered))
        self.assertIn(f"{ONE}/{SET_ASIDE} on nasa holds changes", fork.message)
        self.finish()
