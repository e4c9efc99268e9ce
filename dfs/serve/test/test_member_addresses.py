"""Where a machine looks for the metadata members."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import ChunkServerInfo, LineageReport, MetaMember
from dfs.protocol.values import NodeState
from dfs.serve.cluster_status import ClusterStatus, MemberStatus
from dfs.serve.member_addresses import Located, hint_from_leader, locate

MEMBERS = "a-1.m1", "a-ssd1.m1"
"""One on a data disk, and one on a metadata disk of the same machine."""


def status_with(member, answers_at, registered_at):
    """A status under a leader, in which the data disk a-1 has registered from this host."""
    disk = ChunkServerInfo("a-1", f"{registered_at}:7101", NodeState.ALIVE, "", 0, 1, 0, 0, 0, 0, 0)
    own_address = f"{answers_at}:7001" if answers_at else ""
    listed = MemberStatus(member, "home:7001", answers=bool(answers_at), own_address=own_address)
    return ClusterStatus("b-1.m1", 1, (listed,), (disk,))


class LocateTests(SynchronousTestCase):
    def test_clone_has_registered(self):
        """A member that still answers at its address stays there."""
        for member in MEMBERS:
            known = {member: "home:7001"}
            self.assertEqual(locate(status_with(member, "home", "spare"), known, {}).members, known)

    def test_disk_has_moved(self):
        """A member follows the disk if it is silent, or if it answers at the new address."""
        for member in MEMBERS:
            for answers_at in None, "new":
                located = locate(status_with(member, answers_at, "new"), {member: "home:7001"}, {})
                self.assertEqual(located.members, {member: "new:7001"})

    def test_other_machine_has_its_address(self):
        """A member on a metadata disk answers at its new address, and another machine's disk is at the former one."""
        member = "a-ssd1.m1"
        status = status_with(member, "new", "new")
        successor = evolve(status.chunk_servers[0], name="b-1", address="home:7101")
        status = evolve(status, chunk_servers=(*status.chunk_servers, successor))
        self.assertEqual(locate(status, {member: "home:7001"}, {}).members, {member: "new:7001"})

    def test_hint(self):
        """A hint counts more than a registration, and is kept only until the member answers there."""
        for member in MEMBERS:
            known, hints = {member: "spare:7001"}, {member: "home"}
            found = {member: "home:7001"}
            self.assertEqual(locate(status_with(member, None, "spare"), known, hints), Located(found, hints))
            self.assertEqual(locate(status_with(member, "home", "spare"), known, hints), Located(found, {}))

    def test_hint_from_leader(self):
        """A leader gives a hint only about itself, and only if the machine looks for it on another host."""
        listed = MetaMember("a", "home:7001"), MetaMember("b", "stale:7001")
        leader = LineageReport("a", 1, Lineage(), 0, members=listed)
        self.assertEqual(hint_from_leader(leader, {"a": "spare:7001", "b": "b:7001"}), {"a": "home"})
        self.assertEqual(hint_from_leader(leader, {"a": "home:7001", "b": "b:7001"}), {})
        self.assertEqual(hint_from_leader(leader, {"b": "b:7001"}), {})
