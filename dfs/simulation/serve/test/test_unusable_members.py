"""A member that stops at each start, because its folder is damaged or has another history than the leader."""

from dfs.protocol.messages import ProblemKind
from dfs.runtime import supervisor
from dfs.runtime.disk_names import METADATA, disk_of
from dfs.serve import reconciler
from dfs.serve.contents import SET_ASIDE
from dfs.simulation.cluster.disk_view import write_file
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import SETTLED
from dfs.simulation.serve.test.test_lost_tables import NEVER_CAUGHT_UP
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase


class UnusableMemberTests(ServeCase):
    """The first machine has a majority of the voters.  The second has the member in question."""

    def setUp(self):
        super().setUp()
        self.patch(supervisor, "MAX_DELAY", DEAD_AFTER)  # they are equal at the defaults
        self.first = self.machine(3)

    def add_second(self, is_voter):
        limit = reconciler.MAX_UNAPPLIED if is_voter else NEVER_CAUGHT_UP
        self.promotion = self.patch(reconciler, "MAX_UNAPPLIED", limit)
        self.second = self.machine(1)
        self.wait(DEAD_AFTER)
        self.former = self.member()
        self.assertEqual(self.former.voter, is_voter)

    def member(self):
        members = self.ask(lambda client: client.membership.members()).members
        (found,) = (each for each in members if disk_of(each.name) == "nasb-1")
        return found

    def outvote(self):
        """Changes of membership do not show in a lineage, so nothing keeps the member from starting afterwards."""
        image = self.owner.take_image()
        self.ask(lambda client: client.membership.let_in("guest", f"{self.first.host.ip}:7099"))
        self.ask(lambda client: client.membership.remove("guest"))
        self.wait(SETTLED)
        self.second.cut_power()
        self.owner.put_back(image, self.first, [ONE, TWO, THREE], with_memory=True)
        self.first.start()
        self.write("files/later", b"later")

    def assert_is_replaced(self, cause):
        """Its folder is kept, and its disk gets a new member."""
        self.promotion.restore()
        self.second.start()
        self.settle(4 * DEAD_AFTER)
        self.assertIn(cause, "".join(self.second.messages))

        successor = self.member()
        self.assertNotEqual(successor.name, self.former.name)
        self.assertTrue(successor.voter and successor.alive)
        self.assertIn(SET_ASIDE, self.second.drives[ONE].files.list_folder(ROOT))
        self.assertEqual(self.do(self.owner.problems(ProblemKind.DISK)), [])

    def test_outvoted_voter(self):
        """It has committed entries that the others have lost.  It is not started again, so it falls silent."""
        self.add_second(is_voter=True)
        self.outvote()
        self.assert_is_replaced("the other members were put back")

    def test_outvoted_learner(self):
        """Silence alone does not remove a learner, but its machine knows the cause."""
        self.add_second(is_voter=False)
        self.outvote()
        self.assert_is_replaced("the other members were put back")

    def test_learner_with_a_damaged_log(self):
        """It can never start, so it is replaced too."""
        self.add_second(is_voter=False)
        self.second.cut_power()
        files = self.second.drives[ONE].files
        for name in files.list_folder(folder := f"{ROOT}/{METADATA}/raft"):
            write_file(files, f"{folder}/{name}", b"rot" * 100)
        self.assert_is_replaced("any other members go on without it")

    def test_outvoted_member_starts_without_a_leader(self):
        """The members that were put back may leave, and those that return may need its vote."""
        self.add_second(is_voter=True)
        self.outvote()
        self.second.start()
        self.wait(DEAD_AFTER / 2)
        self.assertTrue(self.second.servers.has_ended(self.former.name))
        self.first.cut_power()
        self.wait(2 * DEAD_AFTER)
        self.assertFalse(self.second.servers.has_ended(self.former.name))
