"""Who is asked for `dfs status`, in a simulated cluster."""

from __future__ import annotations

from attrs import evolve
from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.commands.status import redundancy_lines, show
from dfs.client.admin.status import ask, ask_all, merge, status
from dfs.protocol.errors import Disconnected
from dfs.protocol.messages import GetStatus, Status
from dfs.runtime.errors import NameNotFound
from dfs.runtime.names import Names
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.world.host import World


class RedundancyTests(SynchronousTestCase):
    def test_lines(self) -> None:
        """A better scheme is only suggested if it is no less safe."""
        for folders, advised, waiting, said in (
            ({}, "3", 0, ""),
            ({}, "4+2", 0, "as 3 copies; `dfs redundancy / 4+2` would take 50% less space"),
            ({"/": "2+1"}, "2+2", 0, "as 2+1; `dfs redundancy / 2+2` would be safer"),
            ({"/": "3+3"}, "4+2", 0, "as 3+3"),
            ({"/": "4+2", "a": "2"}, "4+2", 9, "as 4+2; 1 folder set separately; 9 B wait for their conversion"),
        ):
            found = {"folders": folders, "advised": advised, "waiting_bytes": waiting, "obstacle": ""}
            found |= {"machines": [6], "exposed_bytes": 0}
            self.assertEqual(redundancy_lines({"redundancy": found}), [f"stored  {said}"] if said else [])

    def test_growth(self) -> None:
        """After a machine has joined, a scheme that survives its loss is suggested.  Exposed bytes are named."""
        found = {"folders": {"/": "4+2"}, "advised": "2+2", "machines": [6, 6], "obstacle": ""}
        (line,) = redundancy_lines({"redundancy": found | {"waiting_bytes": 9, "exposed_bytes": 5}})
        self.assertIn("; 5 B of them are less safe than their folder asks for; ", line)
        self.assertIn("`dfs redundancy / 2+2` would survive the loss of 1 machine, at 2.00 times", line)


class StatusTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world)
        self.cluster.start()
        self.cluster.run(self.cluster.wait_ready())
        self.reader = self.world.host("reader")
        self.login = self.cluster.login

    def roles(self, address: str) -> list[str]:
        """The roles shown when this address alone is given."""
        document = self.world.run_until(status(self.reader.runtime, [address], self.login))
        assert document is not None
        return sorted(member["role"] for member in document["meta"])

    def test_one_address_is_enough(self) -> None:
        """Members that were not given, but are named by the one that was, are asked too: only what is down is
        unreachable."""
        leader = self.cluster.leader()
        assert leader is not None
        given, other = (node for node in self.cluster.meta.values() if node is not leader)
        address = self.cluster.peers[given.host.name]
        self.assertEqual(self.roles(address), ["follower", "follower", "leader"])
        other.kill()
        self.assertEqual(self.roles(address), ["follower", "leader", "unreachable"])

    def test_failed_disk(self) -> None:
        """The table has each server's folder and marks a failed disk; the repair line does not say "nothing to do"."""
        self.cluster.chunks["chunk-2"].host.disk.shut_down()
        self.world.run_until(self.cluster.sleep(1.5))
        document = self.world.run_until(status(self.reader.runtime, list(self.cluster.peers.values()), self.login))
        assert document is not None
        for line in ("repair  not begun.*", "meta-3 .* /data", r"chunk-2 .* /data \(FAILED\)"):
            self.assertRegex(show(document), f"(?m)^{line}$")

    def test_leader_without_address(self) -> None:
        """A leader whose name cannot be looked up here is named all the same, with the reason: it is no election."""
        leader = self.cluster.leader()
        assert leader is not None
        name = leader.host.name

        where = "gone.example:7000"

        def hide(view: Status) -> Status:
            members = (evolve(each, address=where) if each.name == name else each for each in view.members)
            return evolve(view, members=tuple(members))

        addresses = [address for each, address in self.cluster.peers.items() if each != name]
        views = self.world.run_until(Deferred.fromCoroutine(ask_all(self.reader.runtime, addresses, via=self.login)))
        views = [hide(view) for view in views if view.node != name]
        names = Names(self.reader.reactor, lambda _, host: fail(NameNotFound(host, "no such name")))
        found = Deferred.fromCoroutine(
            ask(evolve(self.reader.runtime, names=names), where, GetStatus(), Status, self.login)
        )
        problem = self.assertRaises(Disconnected, self.world.run_until, found).message
        shown = show(merge(views, {where: problem}))
        self.assertIn(f"leader  {name} as the others say", shown)
        self.assertIn(f"{name} is unreachable: gone.example:7000 cannot be reached: the name gone.example", shown)

    def test_alarms(self) -> None:
        """All alarms of the leader are shown, and what the others say of themselves: a leader does not see how full
        their disks are (R32)."""
        addresses = list(self.cluster.peers.values())
        views = self.world.run_until(Deferred.fromCoroutine(ask_all(self.reader.runtime, addresses, via=self.login)))
        assert views is not None
        leader = next(view for view in views if view.node == view.leader)
        alarms = {view.node: (f"{view.node}: little room", "chunk-1: of a former leadership") for view in views}
        shown = merge([evolve(view, alarms=alarms[view.node]) for view in views])["alarms"]
        others = [alarms[view.node][0] for view in views if view is not leader]
        self.assertEqual(shown, [*alarms[leader.node], *others])
