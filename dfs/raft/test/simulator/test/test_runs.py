"""Swarms of raft groups: what a seed draws never breaks a property, and is the same every time."""

import json
import os
import subprocess
import sys

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core import Config
from dfs.raft.test.simulator import Plan, plan_of, run_plan, run_seed
from dfs.raft.test.simulator.group import Group
from dfs.raft.test.simulator.plan import ClientSettings, DiskSettings, NetworkSettings

SEEDS = int(os.environ.get("DFS_CONSENSUS_SEEDS", "100"))


class SwarmTests(SynchronousTestCase):
    """Many lopsided runs."""

    def test_no_seed_breaks_a_property(self) -> None:
        """R01 to R03, R13 to R18, R21, R23, R39, R44, R47, S24, S25: under drawn limits, networks, disks and troubles
        every property holds after every step, and within ten election time-outs of the heal (R09) one leader, equal
        logs and a fresh commit are back."""
        found = [(result.seed, result.violations) for result in map(run_seed, range(SEEDS)) if result.violations]
        self.assertEqual(found, [], "repeat one with: python -m dfs.raft.test.simulator --events --seed N")

    def test_the_swarm_reaches_what_it_should(self) -> None:
        """The drawn runs hold elections, crashes, lost tables, snapshots, repeated questions, losses and doubles."""
        faults: dict[str, int] = {}
        operations: dict[str, int] = {}
        for seed in range(30):
            result = run_seed(seed)
            for total, part in ((faults, result.faults), (operations, result.operations)):
                for name, count in part.items():
                    total[name] = total.get(name, 0) + count
        for name in ("crash", "crash_all", "isolate", "split", "pause", "slow", "message lost", "message doubled"):
            self.assertGreater(faults[name], 10, name)
        self.assertGreater(faults["tables lost"], 5)
        for name in ("append done", "read done", "late", "unknown", "burst taken", "elections", "snapshots"):
            self.assertGreater(operations[name], 10, name)


class CheckTests(SynchronousTestCase):
    """What is right is no violation."""

    def test_a_leader_dies_as_it_is_elected(self) -> None:
        """R16: a leader that dies when its first appends have left did lead: they may be acknowledged."""
        group = Group(1, Plan(load=ClientSettings(clients=0)))
        members = group.members.values()
        while not (candidates := [member for member in members if member.up.role == "candidate"]):
            group.clock.run_until(group.clock.now + 1)
        candidates[0].dies_before = "sent"
        group.clock.run_until(group.clock.now + 100)
        self.assertIsNone(candidates[0].core)


class TraceTests(SynchronousTestCase):
    """One seed, one run."""

    def test_same_seed_same_trace(self) -> None:
        """A seed gives the same trace in other processes with other hash seeds."""
        script = (
            "import json, sys; from dfs.raft.test.simulator import run_seed;"
            "print(json.dumps([run_seed(seed).trace for seed in range(6)]))"
        )
        here = [run_seed(seed).trace for seed in range(6)]
        environ = {**os.environ, "PYTHONHASHSEED": "77", "PYTHONPATH": os.pathsep.join(sys.path)}
        done = subprocess.run([sys.executable, "-c", script], env=environ, capture_output=True, check=True)
        self.assertEqual(json.loads(done.stdout), here)
        self.assertEqual(len(set(here)), 6)

    def test_nothing_wrong_no_change_of_leader(self) -> None:
        """S24: without a fault there is one election, and every operation is answered by its first member."""
        plan = Plan(3, 20.0, Config("?"), NetworkSettings(), DiskSettings(), ClientSettings(clients=3, think=100))
        result = run_plan(5, plan)
        self.assertEqual(result.violations, ())
        self.assertEqual(result.operations["elections"], 1)
        self.assertNotIn("unknown", result.operations)
        self.assertGreater(result.operations["append done"], 200)

    def test_a_plan_says_it_all(self) -> None:
        """A run is told by its plan: with other faults it is another run."""
        plan = plan_of(4)
        self.assertEqual(plan, plan_of(4))
        calm = run_plan(4, evolve(plan, faults=()))
        self.assertEqual(calm.violations, ())
        self.assertNotEqual(calm.trace, run_plan(4, plan).trace)
