"""Finding the leader, and patience."""

import gc
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.endpoints import TCP4ServerEndpoint
from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.connecting.leader import FORMER_AFTER, LEARN_INTERVAL, MAX_HINTS, Attempts, LeaderCaller, Route
from dfs.protocol.connecting.listen import ServerFactory
from dfs.protocol.errors import (
    BadRequest,
    Busy,
    Cancelled,
    DeadlinePassed,
    DFSError,
    Disconnected,
    FileNotFound,
    Forbidden,
    NotLeader,
    NotReady,
    Unavailable,
    WrongCluster,
)
from dfs.protocol.messages import GetMembers, GetStatus, Lease, MemberInfo, Members
from dfs.protocol.test.nodes import ASK, CLUSTER, PORT, Service, identity
from dfs.protocol.values import Role
from dfs.runtime.address import NO_PORT
from dfs.simulation.world.host import World

CLIENT = identity(Role.CLIENT, "client", key=b"", cluster=b"")


def members_of(node: str, addresses: list[str]) -> Members:
    """What a leader says of who belongs."""
    members = tuple(MemberInfo(address, address, True, 1, True, True) for address in addresses)
    return Members(node, node, 1, 1, members)


class CallerCase(SynchronousTestCase):
    """Three metadata servers, of which meta-1 leads, and a client."""

    def setUp(self) -> None:
        self.world = World(3)
        self.me = self.world.host("me")
        self.nodes = [self.world.host(f"meta-{number}") for number in (1, 2, 3)]
        self.addresses = [f"{node.ip}:{PORT}" for node in self.nodes]
        self.services = [Service() for _ in self.nodes]
        for node, service in zip(self.nodes, self.services, strict=True):
            self.start(node, service)
        self.lead(0)
        self.caller = LeaderCaller(self.me.runtime, CLIENT, self.addresses)

    def start(self, node: Any, service: Service) -> None:
        """Listen."""
        factory = ServerFactory(node.runtime, identity(Role.META, node.name), service, lambda: 1_000_000)
        self.world.run_until(TCP4ServerEndpoint(node.reactor, PORT).listen(factory))

    def lead(self, leader: int | None, hint: bool = True) -> None:
        """Let this one lead and the others point at it."""
        for number, service in enumerate(self.services):
            address = self.addresses[leader] if leader is not None and hint else ""
            refuse = NotLeader("not me", leader=address)
            service.answer = Lease(number) if number == leader else lambda _, refuse=refuse: fail(refuse)

    def call(self, **settings: Any) -> Any:
        """The answer."""
        return self.world.run_until(self.caller.call(ASK, **settings), 120)

    def asked(self) -> list[int]:
        """How often each was asked."""
        return [sum(event[0] == "request" for event in service.events) for service in self.services]


class StartTests(CallerCase):
    def test_first_leader_is_found_soon(self) -> None:
        """A caller that no leader has answered yet asks often, because the members may be starting with it."""
        self.lead(None)
        answer = self.caller.call(ASK)
        self.world.run(0.5)
        self.assertGreaterEqual(sum(self.asked()), 8)
        self.lead(1)
        self.world.run(0.15)
        self.assertEqual(self.successResultOf(answer), Lease(1))


class FindingTests(CallerCase):
    def test_redirect(self) -> None:
        """The hint of a follower is followed at once, and remembered."""
        began = self.world.clock.now
        self.assertEqual(self.call(), Lease(0))
        self.assertLess(self.world.clock.now - began, 0.05)
        self.assertEqual(self.caller.leader, self.addresses[0])
        before = sum(self.asked())
        for _ in range(5):
            self.call()
        self.assertEqual(sum(self.asked()), before + 5)

    def test_without_hints(self) -> None:
        """Without hints every node is asked in turn."""
        self.lead(2, hint=False)
        self.assertEqual(self.call(), Lease(2))

    def test_last_try_is_cut_short(self) -> None:
        """A slow leader's reason is told, although the patience ended before its last answer."""
        lack = Unavailable("the disks are full", hint="try again")
        self.services[0].answer = lambda _: deferLater(self.nodes[0].reactor, 3.0, fail, lack)
        error = self.assertRaises(Unavailable, self.call, patience=5.0)
        self.assertEqual((error.message, self.asked()[0]), ("the disks are full (after 5 s)", 2))

    def test_fail_over(self) -> None:
        """When the leader dies the next one is found, though the old one is still named for a while."""
        self.call()
        self.lead(0)
        self.nodes[0].kill()
        calls = [self.caller.call(ASK) for _ in range(20)]
        self.world.run(1.0)
        for call in calls:
            self.assertNoResult(call)
        self.lead(1)
        began = self.world.clock.now
        for call in calls:
            self.assertEqual(self.world.run_until(call), Lease(1))
        self.assertLess(self.world.clock.now - began, 1.0)

    def test_hanging_leader(self) -> None:
        """A call leaves a leader that hangs as soon as another member leads."""
        self.call()
        self.nodes[0].pause(60)
        call = self.caller.call(ASK)
        self.world.run(1.2)
        self.services[1].answer = lambda request: Lease(1) if request == ASK else members_of("meta-2", self.addresses)
        self.world.run(0.6)
        self.assertEqual(self.successResultOf(call), Lease(1))

    def test_slow_leader(self) -> None:
        """A leader that is only slow is asked once, also if it is known under two addresses."""
        leader, slow = self.nodes[0], Deferred[Lease]()
        self.world.network.forwarded["10.9.9.9", PORT] = leader.ip, PORT
        self.services[0].answer = lambda request: slow if request == ASK else members_of("meta-1", self.addresses)
        self.caller = LeaderCaller(self.me.runtime, CLIENT, [*self.addresses, f"10.9.9.9:{PORT}"])
        leader.reactor.callLater(4.5, slow.callback, Lease(0))
        self.assertEqual(self.call(), Lease(0))
        self.assertEqual(self.services[0].events.count(("request", "RenewLease")), 1)

    def test_machines_that_are_gone(self) -> None:
        """A machine without power answers nothing: it costs a moment, not a time-out, though every new client meets
        it."""
        for node in self.nodes[:2]:
            node.crash()
        self.lead(2)
        for _ in range(6):  # each begins somewhere else
            caller = LeaderCaller(self.me.runtime, CLIENT, self.addresses)
            began = self.world.clock.now
            self.assertEqual(self.world.run_until(caller.call(ASK)), Lease(2))
            self.assertLess(self.world.clock.now - began, 0.6)
            self.world.run_until(caller.stop())

    def test_stop_is_given_up(self) -> None:
        """Who waits no longer for the connections to close leaves no failure for the log."""
        self.call()
        self.caller.stop().cancel()
        gc.collect()
        self.assertEqual(self.flushLoggedErrors(), [])

    def test_far_away(self) -> None:
        """Nodes that take longer to answer than others are waited for are reached all the same, by one attempt each."""
        for node in self.nodes:
            self.world.network.slow(self.me.ip, node.ip, 0.4)
        self.assertEqual(self.call(), Lease(0))
        self.assertLessEqual(sum(event[0] == "connected" for service in self.services for event in service.events), 3)

    def test_partition(self) -> None:
        """A leader out of reach costs one time-out, then another one is found."""
        self.call()
        self.world.isolate("meta-1")
        self.lead(1)
        self.assertEqual(self.call(timeout=2.0), Lease(1))

    def test_forgotten_connection(self) -> None:
        """A connection on which nothing comes back any more costs one time-out: the next try has another.  The old one
        is closed when nobody waits on it."""
        self.call()
        service, handle = self.services[0], self.services[0].handle
        old = service.connections[0]
        self.patch(service, "handle", lambda one, request: Deferred() if one is old else handle(one, request))
        patient = self.caller.call(ASK, timeout=20.0)
        began = self.world.clock.now
        self.assertEqual(self.call(timeout=2.0), Lease(0))
        self.assertLess(self.world.clock.now - began, 3.0)
        ended = old.when_closed()
        self.assertNoResult(ended)
        self.assertEqual(self.world.run_until(patient), Lease(0))
        self.world.run(0.1)
        self.successResultOf(ended)

    def test_one_connection_each(self) -> None:
        """Many calls at once share one connection to each node."""
        calls = [self.caller.call(ASK) for _ in range(50)]
        for call in calls:
            self.assertEqual(self.world.run_until(call), Lease(0))
        self.assertLessEqual(max(len(service.connections) for service in self.services), 1)

    def test_learns(self) -> None:
        """Cluster id and cluster time are learned from Hello, and the time goes on by our own clock."""
        self.assertEqual((self.caller.cluster, self.caller.cluster_time_ms()), (b"", 0))
        self.call()
        self.assertEqual(self.caller.cluster, CLUSTER)
        self.assertLess(abs(self.caller.cluster_time_ms() - 1_000_000), 500)
        self.world.run(60)
        self.assertLess(abs(self.caller.cluster_time_ms() - 1_060_000), 500)

    def test_members_are_learnt(self) -> None:
        """A caller that was given one address learns the other members from the leader, and finds them when that one
        is gone."""
        caller = LeaderCaller(self.me.runtime, CLIENT, self.addresses[:1])
        members = members_of("meta-1", self.addresses)
        self.services[0].answer = lambda request: members if isinstance(request, GetMembers) else Lease(0)
        self.world.run_until(caller.call(ASK))
        self.world.run(LEARN_INTERVAL)
        self.world.run_until(caller.call(ASK))
        self.world.run(1.0)
        self.nodes[0].kill()
        self.lead(2)
        self.assertEqual(self.world.run_until(caller.call(ASK)), Lease(2))
        self.world.run_until(caller.stop())

    def test_former_members_stay_known(self) -> None:
        """A leader whose disk was put back names old members.  The present ones are still found when it has gone."""
        route = Route(["given"], 0)
        route.learn(["given", "second", "third"])
        route.learn(["given", "old"])
        self.assertEqual({route.next_address() for _ in range(FORMER_AFTER)}, {"given", "old"})
        self.assertEqual({route.next_address() for _ in range(4)}, {"given", "old", "second", "third"})
        for number in range(3 * MAX_HINTS):
            route.learn([f"member-{number}"])
        self.assertEqual(len({route.next_address() for _ in range(3 * MAX_HINTS)}), MAX_HINTS + 2)

    def test_status_of_anyone(self) -> None:
        """Whoever answers a status is not taken for the leader."""
        for service in self.services:
            service.answer = lambda _: fail(FileNotFound("stands for any answer"))
        self.assertRaises(FileNotFound, self.world.run_until, self.caller.call(GetStatus()))
        self.assertEqual(self.caller.leader, "")


class PatienceTests(CallerCase):
    def test_final_errors(self) -> None:
        """An error whose advice is to fail is not tried again."""
        self.services[0].answer = lambda _: fail(FileNotFound("no such file"))
        self.assertRaises(FileNotFound, self.call)
        self.assertEqual(self.asked()[0], 1)

    def test_busy_is_tried_again(self) -> None:
        """A leader that is busy is asked again, not another node."""
        answers = [fail(Busy("full")), fail(Busy("full"))]
        self.services[0].answer = lambda _: answers.pop() if answers else Lease(9)
        self.assertEqual(self.call(), Lease(9))
        self.assertEqual(self.asked()[0], 3)

    def test_gives_up(self) -> None:
        """Without a leader the caller gives up after its patience, naming what it tried at each node."""
        self.lead(None)
        began = self.world.clock.now
        error = self.assertRaises(Unavailable, self.call, patience=10.0)
        self.assertLess(abs(self.world.clock.now - began - 10), 1)
        for address in self.addresses:
            self.assertIn(address, error.message)
        self.assertIn("not me", error.message)
        self.assertTrue(error.hint)
        self.assertLess(sum(self.asked()), 200)

    def test_obstacle(self) -> None:
        """What a call waits for can be asked while it waits, not at its beginning and not after its end."""
        self.services[0].answer = lambda _: fail(Unavailable("no room", "add a disk"))
        waiting = self.caller.call(ASK, patience=10.0)
        self.world.run(1.0)
        self.assertEqual((self.caller.obstacle(2.0), self.caller.obstacle(0.5)), ("", "no room"))
        self.assertRaises(Unavailable, self.world.run_until, waiting, 120)
        self.assertEqual(self.caller.obstacle(0.0), "")

    def test_all_dead(self) -> None:
        """With every node dead the sentence says that none could be reached."""
        for node in self.nodes:
            node.kill()
        error = self.assertRaises(Unavailable, self.call, patience=3.0)
        for address in self.addresses:
            self.assertEqual(error.message.count(address), 1)
        self.assertIn("no server runs there", error.message)
        self.assertIn("dfs status", error.hint)

    def test_wrong_cluster(self) -> None:
        """When every node that was named refuses us there is no sense in waiting."""
        stranger = identity(Role.CLIENT, "client", key=b"", cluster=b"z" * 16)
        caller = LeaderCaller(self.me.runtime, stranger, self.addresses)
        began = self.world.clock.now
        self.assertRaises(WrongCluster, self.world.run_until, caller.call(ASK))
        self.assertLess(self.world.clock.now - began, 3)

    def test_no_address(self) -> None:
        """Without an address the user is told how to give one."""
        caller = LeaderCaller(self.me.runtime, CLIENT, [])
        self.failureResultOf(caller.call(ASK), BadRequest)

    def test_cancel(self) -> None:
        """A call that is given up stops, wherever it is."""
        self.services[0].answer = lambda _: Deferred()
        for wait in (0.0, 0.001, 0.01, 0.5):
            call = self.caller.call(ASK)
            self.world.run(wait)
            call.cancel()
            self.failureResultOf(call, Cancelled)

    def test_stop(self) -> None:
        """Stopping ends calls and connections and leaves nothing on the clock."""
        self.services[0].answer = lambda _: Deferred()
        call = self.caller.call(ASK)
        self.world.run(1)
        self.world.run_until(self.caller.stop())
        self.failureResultOf(call, Cancelled)
        self.failureResultOf(self.caller.call(ASK), Disconnected)
        self.world.run(1)
        self.assertEqual(self.me.reactor.getDelayedCalls(), [])


class RouteTests(SynchronousTestCase):
    def test_hints_are_bounded(self) -> None:
        """Hints of a hostile node do not pile up (S43)."""
        route = Route(["a:1"], 0)
        for number in range(1000):
            route.follow(f"h{number}:1")
        route.leave("h999:1")
        self.assertEqual(len({route.next_address() for _ in range(1000)}), MAX_HINTS + 1)

    def test_hidden_host(self) -> None:
        """Only addresses that are known already pass on a host where another branch answers."""
        route = Route(["a:7001", f"b:{NO_PORT}", "b:7002"], 0)
        listed = ["a:7003", "b:7001", "b:7002", "c:7001"]
        self.assertEqual(route.without_hidden(listed), ["a:7003", "b:7002", "c:7001"])

    def test_given_addresses_are_replaced(self) -> None:
        """The former ones are not tried any more, but a hidden host stays hidden."""
        route = Route(["a:7001", f"b:{NO_PORT}"], 0)
        route.replace_given(["c:7001"])
        self.assertEqual({route.next_address() for _ in range(100)}, {"c:7001", f"b:{NO_PORT}"})
        self.assertEqual(route.without_hidden(["a:7001", "b:7001"]), ["a:7001"])

    def test_redirects_are_bounded(self) -> None:
        """Two nodes that point at one another are not asked without pause."""
        attempts = Attempts(Route(["a:1", "b:1"], 0), ["a:1", "b:1"])
        at_once = [
            attempts.failed("ab"[turn % 2] + ":1", NotLeader("no", leader="ba"[turn % 2] + ":1")) for turn in range(10)
        ]
        self.assertEqual(at_once, [True] * 3 + [False] * 7)

    def test_the_leaders_reason(self) -> None:
        """What the leader lacks is told with what helps, not as if nobody had led; what passes by itself is not."""
        attempts = Attempts(Route(["a:1", "b:1"], 0), ["a:1", "b:1"])
        attempts.failed("a:1", NotReady("getting ready"))
        self.assertIn("handled the request within 30 s (a:1: getting ready)", attempts.give_up(30.0).message)
        attempts.failed("a:1", Unavailable("1 chunk servers can take it", hint="start more"))
        attempts.failed("b:1", NotLeader("no", leader="a:1"))
        error = attempts.give_up(30.0)
        self.assertEqual((error.message, error.hint), ("1 chunk servers can take it (after 30 s)", "start more"))
        attempts.failed("a:1", Disconnected("gone"))
        self.assertIn("no metadata server", attempts.give_up(30.0).message)

    def test_one_refusal_is_not_all(self) -> None:
        """One node of another cluster does not keep us from the others."""
        attempts = Attempts(Route(["a:1", "b:1"], 0), ["a:1", "b:1"])
        attempts.not_connected("a:1", WrongCluster("other"))
        attempts.not_connected("b:1", Disconnected("dead"))
        self.assertRaises(DFSError, attempts.not_connected, "b:1", Forbidden("no"))


class SilentLeaderTests(SynchronousTestCase):
    def test_another_is_next(self):
        """After the former leader's machine was silent, another member is tried, wherever the turn stood."""
        addresses = ("a:1", "b:1", "c:1")
        for first in range(len(addresses)):
            route = Route(addresses, first)
            route.follow("b:1")
            Attempts(route, addresses).not_connected(route.next_address(), DeadlinePassed("it is silent"))
            self.assertNotEqual(route.next_address(), "b:1")
