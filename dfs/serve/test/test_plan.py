"""What a machine does in one round.  Each case changes one thing of a machine at rest."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.messages import Backups, Coding, FolderPolicy, MemberInfo, Members, NodeInfo
from dfs.protocol.redundancy import Scheme, policy_for
from dfs.protocol.values import NodeState
from dfs.serve import plan
from dfs.serve.members import MemberView, Promote, Remove
from dfs.serve.plan import AbsentDisk, LocalDisk, Observation, data_disk_views, make_plan
from dfs.serve.record import DiskRecord, KnownDisk, MachineConfig

HOST, DEAD_AFTER = "10.0.0.1", 30.0
THREE_COPIES = evolve(policy_for(Scheme.copies(3), (3,)), automatic=True)


def node(number, state=NodeState.ALIVE, **more):
    info = NodeInfo(number, f"a-{number}", f"{HOST}:{7100 + number}", "", state, False, 1000, *[0] * 10)
    return evolve(info, **more)


def disk(number, has_member=True, **more):
    port = 7000 + number if has_member else 0
    record = DiskRecord("", f"a-{number}", 7100 + number, MachineConfig(), int(has_member), port)
    return LocalDisk(f"/{number}", record, record, is_on_our_branch=has_member, **more)


def absent(number, is_replaced=False, **more):
    return {f"a-{number}": AbsentDisk(KnownDisk(f"/{number}", "/", is_replaced), **more)}


def member(number, **more):
    return MemberView(f"a-{number}.m1", **more)


def planned(disks=None, nodes=None, members=None, policies=None, leader="a-1.m1", **more):
    """By default three disks have three members and three copies."""
    disks = tuple(disks or map(disk, (1, 2, 3)))
    nodes = tuple(nodes or map(node, (1, 2, 3)))
    members = tuple(members or map(member, (1, 2, 3)))
    listed = tuple(MemberInfo(each.name, "", each.is_voter, 0, each.silent_for is None, True) for each in members)
    in_service = sum(each.state is NodeState.ALIVE for each in nodes)
    seen = Observation(
        host=HOST,
        epoch=0,
        dead_after=DEAD_AFTER,
        disks=disks,
        absent={},
        new_folders=(),
        listed=nodes,
        members=Members(leader, leader, 1, 1, listed),
        member_views=members,
        disk_views=data_disk_views(nodes, disks, HOST),
        coding=Coding((in_service,), 0, False, "", policies or (FolderPolicy("", THREE_COPIES),)),
        backups=Backups(0, None, 0, False, False, has_files=True),
    )
    return make_plan(evolve(seen, **more))


class PlanTests(SynchronousTestCase):
    def check(self, found, *actions, is_settled=False):
        self.assertEqual((found.actions, found.is_settled), (actions, is_settled))

    def test_at_rest(self):
        """Nothing is done, and stored data spreads only once all else is done."""
        self.check(planned(), is_settled=True)
        self.check(planned(has_grown=True), plan.Rebalance(), is_settled=True)
        self.check(planned(has_grown=True, nodes=[node(1), node(2), node(3, total=0)]))

    def test_new_disk(self):
        """Neither the scheme nor the members change until it has registered, or has failed."""
        self.check(planned(new_folders=("/4",)), plan.AdoptFolder("/4"))
        disks = [disk(1), disk(2), disk(3, has_member=False)]
        two = {"nodes": [node(1), node(2)], "members": [member(1), member(2)]}
        self.assertEqual((planned(disks, **two).actions, planned(disks, **two).is_adding), ((), True))
        self.check(planned([*disks[:2], evolve(disks[2], has_ended=True)], **two), is_settled=True)

    def test_namesake(self):
        """It is renamed only once the leader cannot take it for the living node of that name."""

        def is_renamed(unused_for, **holder):
            namesakes = (plan.Namesake("/4", "a-3", unused_for),)
            found = planned(nodes=[node(1), node(2), node(3, **holder)], namesakes=namesakes)
            return plan.RenameDisk("/4") in found.actions

        self.assertTrue(is_renamed(DEAD_AFTER + 1))
        self.assertTrue(is_renamed(DEAD_AFTER + 1, state=NodeState.DEAD))
        self.assertFalse(is_renamed(DEAD_AFTER))
        self.assertFalse(is_renamed(DEAD_AFTER + 1, total=0))
        self.assertFalse(is_renamed(DEAD_AFTER + 1, state=NodeState.SUSPECT))
        self.assertFalse(is_renamed(DEAD_AFTER + 1, state=NodeState.MAINTENANCE))

    def test_new_member(self):
        """Its record is on the disk before the cluster hears of it.  The leader's machine promotes it."""
        two, made = [member(1), member(2)], disk(3)
        self.check(planned([disk(1), disk(2), disk(3, has_member=False)], members=two), plan.CreateMember("/3"))
        self.check(planned([disk(1), disk(2), evolve(made, saved=disk(3, has_member=False).record)], members=two))
        self.check(planned([disk(1), disk(2), made], members=two), plan.AddLearner("/3", "a-3.m1"))
        self.check(planned(members=[*two, member(3, is_voter=False)]), Promote("a-3.m1"))
        self.check(planned(members=[*two, member(3, is_voter=False)], leader="b-1.m1"))

    def test_clone_gets_no_member(self):
        """Another machine serves its disk, and makes a member of the same name.  The cluster would accept only one."""
        nodes = [node(1), node(2), node(3, address="10.0.0.2:7103")]
        disks = [disk(1), disk(2), disk(3, has_member=False)]
        self.assertEqual(planned(disks, nodes, [member(1), member(2)]).actions, ())

    def test_member_that_is_not_listed(self):
        """It gets time to apply its removal, is then dismissed, and at last set aside."""
        three, nodes = [disk(1), disk(2), disk(3)], list(map(node, (1, 2, 3, 4)))
        self.check(planned([*three, disk(4, may_drop_member=False)], nodes), is_settled=True)
        self.check(planned([*three, disk(4)], nodes), plan.DismissMember("/4", "a-4.m1"))
        self.check(planned([*three, disk(4, is_dismissed=True)], nodes), plan.SetMemberAside("/4", "a-4.m1"))

    def test_absent_disk(self):
        """It is forgotten only when it was replaced and is dead, or when it serves on another machine."""
        dead = [node(1), node(2), node(3), node(4, NodeState.DEAD)]
        self.check(planned(nodes=dead, absent=absent(4)), is_settled=True)
        self.check(planned(nodes=dead, absent=absent(4, is_replaced=True)), plan.RemoveNode("a-4", 4), is_settled=True)
        self.check(planned(absent=absent(4)), plan.ForgetDisk("a-4"), is_settled=True)
        alive = list(map(node, (1, 2, 3, 4)))
        self.check(planned(nodes=alive, absent=absent(4, is_replaced=True)), is_settled=True)
        moved = absent(4, alive_for=DEAD_AFTER + 1)
        self.check(planned(nodes=alive, absent=moved), plan.ForgetDisk("a-4"), is_settled=True)

    def test_disk_of_an_older_state(self):
        """The machine has replaced and forgotten it, and a recovery has brought its record back."""
        living, dead = list(map(node, (1, 2, 3))), node(4, NodeState.DEAD)
        self.check(planned(nodes=[*living, dead]), is_settled=True)
        replaced = evolve(dead, address=living[0].address)
        self.check(planned(nodes=[*living, replaced]), plan.RemoveNode("a-4", 4), is_settled=True)

    def test_removed_disk(self):
        """It gives up its member first, and is retired then."""
        refused = disk(3, has_ended=True, is_refused=True)
        rest = {"nodes": [node(1), node(2)], "members": [member(1), member(2), member(3, silent_for=1.0)]}
        self.check(planned([disk(1), disk(2), refused], **rest), Remove("a-3.m1"))
        without = disk(4, has_member=False, has_ended=True, is_refused=True)
        self.check(planned([disk(1), disk(2), disk(3), without]), plan.RetireDisk("/4"), is_settled=True)

    def test_scheme(self):
        """Copies rise with the disks, but not while one of those may be gone or the metadata is read-only."""
        two = (FolderPolicy("", evolve(policy_for(Scheme.copies(2), (2,)), automatic=True)),)
        self.check(planned(policies=two), plan.SetDefaultScheme(Scheme.copies(3), Scheme.copies(2)), is_settled=True)
        self.check(planned(policies=two, nodes=[*map(node, (1, 2, 3)), node(4, NodeState.SUSPECT)]), is_settled=True)
        self.check(planned(policies=two, backups=None))

    def test_limit_of_a_scheme_that_a_person_has_chosen(self):
        """After a machine is retired it is set again, so that it can be written, and it stays that person's."""
        chosen = policy_for(Scheme(2, 1), (1, 1, 1))
        policies = FolderPolicy("", THREE_COPIES), FolderPolicy("box", chosen)
        self.check(planned(policies=policies), plan.RenewPolicy("box", chosen.scheme), is_settled=True)

    def test_pair(self):
        """Only two voters of this machine, with no change under way, may go on alone later."""
        two = {"disks": [disk(1), disk(2)], "nodes": [node(1), node(2)]}
        self.assertEqual(planned(**two, members=[member(1), member(2)]).pair, {"a-1.m1", "a-2.m1"})
        self.assertEqual(planned(**two, members=[member(1), member(2, is_voter=False)]).pair, set())
        self.assertEqual(planned([disk(1)], two["nodes"], [member(1), member(2)]).pair, set())
        self.assertEqual(planned().pair, set())
