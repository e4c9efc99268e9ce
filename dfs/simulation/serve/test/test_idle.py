"""An idle `dfs serve` seldom wakes, and notices failures as soon as a busy one."""

from attrs import evolve

from dfs.metaserver.config import MetaConfig
from dfs.metaserver.server import MetaServer
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import disk_of
from dfs.serve.idle import MAX_ROUND_INTERVAL
from dfs.simulation.serve import launcher
from dfs.simulation.serve.launcher import RAFT_TICK
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_recovery import ServeCase

MAX_EVENTS = 68
"""Timers, results of threads and deliveries in a second, on all simulated hosts together.  There are 65."""

HEARTBEAT = 3.0
SUSPECT_AFTER = 10.0
DEAD_AFTER = 30.0


def with_default_times(*arguments, **settings):
    config = MetaConfig(*arguments, **settings)
    return evolve(config, heartbeat_interval=HEARTBEAT, suspect_after=SUSPECT_AFTER, dead_after=DEAD_AFTER)


def leadership_of(server):
    return server._service.leader if isinstance(server, MetaServer) and server._service else None


class IdleTests(ServeCase):
    def setUp(self):
        super().setUp()
        self.patch(launcher, "MetaConfig", with_default_times)
        self.nas = self.machine(4)
        self.wait(MAX_ROUND_INTERVAL + 15.0)

    def leader(self):
        """The state of the leadership, or None."""
        terms = map(leadership_of, self.nas.launcher.members())
        return next((term for term in terms if term is not None and term.loaded), None)

    def seconds_until(self, condition):
        began = self.world.clock.now
        self.world.run_until(condition)
        return self.world.clock.now - began

    def members(self):
        return [server._service.services for server in self.nas.launcher.members()]

    def node_of(self, leader):
        return next(each for each in self.nas.launcher.nodes() if leadership_of(each.program) is leader)

    def wait_for_longest_pause(self):
        """Run until just after the heartbeats that the followers get too."""
        roster = next(each.roster for each in self.members() if each is not self.leader().services)
        entry = roster.entry(roster.numbers()[0])
        heard = entry.heard
        self.world.run_until(lambda: entry.heard != heard)
        self.world.run(0.1)

    def has_heard_all(self, leader):
        return all(leader.liveness.boot(number) for number in leader.services.roster.numbers())

    def test_wake_ups(self):
        """An idle machine has fewer than MAX_EVENTS timers, messages and jobs a second."""
        before = self.world.clock.events
        self.world.run(60.0)
        self.assertLess((self.world.clock.events - before) / 60.0, MAX_EVENTS)

    def test_all_is_well_meanwhile(self):
        """No member takes a resting chunk server for silent, the disks' report never expires, and time goes on."""
        began_ms = self.leader().now_ms()
        for _ in range(100):
            self.world.run(1.0)
            self.assertTrue(self.leader().machine_reports)
            for each in self.members():
                states = {each.roster.opinion(number, each.seconds()) for number in each.roster.numbers()}
                self.assertEqual(states, {NodeState.ALIVE})
        self.assertAlmostEqual(self.leader().now_ms() - began_ms, 100_000, delta=100)

    def test_leader_is_killed(self):
        """Another one serves without waiting for an election time-out, and the next poll starts the server again.
        The chunk servers have found the new leader after one heartbeat."""
        self.wait_for_longest_pause()
        former = self.leader()
        self.node_of(former).kill()
        elected = self.seconds_until(lambda: self.leader() not in (None, former))
        restarted = elected + self.seconds_until(lambda: len(self.nas.launcher.members()) == 3)
        found = restarted + self.seconds_until(lambda: self.has_heard_all(self.leader()))
        self.assertLess(elected, 3 * RAFT_TICK)
        self.assertLess(restarted, 0.6)
        self.assertLess(found, HEARTBEAT + 0.1)

    def test_chunk_server_stands_still(self):
        """It is suspect, and then dead, within a look of the failure detector after its time-outs."""
        self.wait_for_longest_pause()
        leader = self.leader()
        node = next(each for each in self.nas.launcher.nodes() if not isinstance(each.program, MetaServer))
        number = leader.services.roster.find(node.program.config.node)

        node.host.pause(2 * DEAD_AFTER)
        suspect = self.seconds_until(lambda: leader.state(number) is NodeState.SUSPECT)
        dead = suspect + self.seconds_until(lambda: leader.state(number) is NodeState.DEAD)
        self.assertLess(suspect, SUSPECT_AFTER + 0.6)
        self.assertLess(dead, DEAD_AFTER + 0.6)

    def test_disk_goes_away(self):
        """The owner is told within two looks, and the disk is declared dead in time.  After the next probe the lead
        has moved, and the new leader knows of the failure."""
        self.wait_for_longest_pause()
        former = self.leader()
        name = disk_of(former.services.config.node)
        (path,) = (path for path, drive in self.nas.drives.items() if record_of(drive).name == name)
        roster = former.services.roster
        (number,) = (each for each in roster.numbers() if roster.name(each) == name)

        self.nas.messages.clear()
        self.nas.pull(path)
        told = self.seconds_until(lambda: any(path in message for message in self.nas.messages))
        moved = told + self.seconds_until(lambda: self.leader() not in (None, former))
        suspect = self.seconds_until(lambda: self.leader().state(number) is NodeState.SUSPECT)
        dead = suspect + self.seconds_until(lambda: self.leader().state(number) is NodeState.DEAD)
        self.assertLess(told, 2.0)
        self.assertLess(moved, 5.0 + 3 * RAFT_TICK)
        self.assertLess(moved + suspect, 5.0 + 3 * RAFT_TICK)
        self.assertLess(moved + dead, 5.0 + DEAD_AFTER + 1.0)
