"""An idle `dfs serve` seldom wakes, and notices failures as soon as a busy one."""

from dfs.metaserver.server import MetaServer
from dfs.protocol.values import NodeState
from dfs.runtime.local_cluster import disk_of
from dfs.simulation.serve.launcher import DEAD_AFTER, TICK
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_recovery import ServeCase

MAX_EVENTS = 109
"""Timers, results of threads and deliveries in a second, on all simulated hosts together.  There are 103."""


def leadership_of(server):
    return server._service.leader if isinstance(server, MetaServer) and server._service else None


class IdleTests(ServeCase):
    def setUp(self):
        super().setUp()
        self.nas = self.machine(4)
        self.wait(30.0)

    def leader(self):
        """The state of the leadership, or None."""
        terms = map(leadership_of, self.nas.launcher.members())
        return next((term for term in terms if term is not None and term.loaded), None)

    def seconds_until(self, condition):
        began = self.world.clock.now
        self.world.run_until(condition)
        return self.world.clock.now - began

    def test_wake_ups(self):
        """An idle machine has fewer than MAX_EVENTS timers, messages and jobs a second."""
        before = self.world.clock.events
        self.world.run(60.0)
        self.assertLess((self.world.clock.events - before) / 60.0, MAX_EVENTS)

    def test_leader_is_killed(self):
        """Another one serves without waiting for an election time-out, and the next poll starts the server again."""
        former = self.leader()
        (node,) = (each for each in self.nas.launcher.nodes() if leadership_of(each.program) is former)
        node.kill()
        elected = self.seconds_until(lambda: self.leader() not in (None, former))
        restarted = elected + self.seconds_until(lambda: len(self.nas.launcher.members()) == 3)
        self.assertLess(elected, 3 * TICK)
        self.assertLess(restarted, 0.6)

    def test_disk_goes_away(self):
        """The owner is told within two looks, the lead moves after the next probe, and the disk is declared dead."""
        former = self.leader()
        name = disk_of(former.services.config.node)
        (path,) = (path for path, drive in self.nas.drives.items() if record_of(drive).name == name)
        roster = former.services.roster
        (number,) = (each for each in roster.numbers() if roster.name(each) == name)

        self.nas.told.clear()
        self.nas.pull(path)
        told = self.seconds_until(lambda: any(path in message for message in self.nas.told))
        moved = told + self.seconds_until(lambda: self.leader() not in (None, former))
        dead = self.seconds_until(lambda: self.leader().state(number) is NodeState.DEAD)
        self.assertLess(told, 2.0)
        self.assertLess(moved, 5.0 + 3 * TICK)
        self.assertLess(dead, DEAD_AFTER + 1.0)
