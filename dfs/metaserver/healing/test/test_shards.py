"""Where shards are placed, rebuilt and moved, on three machines of four disks."""

import random
from collections import Counter

from attrs import evolve

from dfs.metaserver.apply.test.test_shards import CodingCase
from dfs.metaserver.healing import conversion, scans
from dfs.metaserver.healing.balance import Balance, Load
from dfs.metaserver.healing.planner import Planner
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.racks import place_of
from dfs.metaserver.placement.replication import surplus
from dfs.metaserver.tables import conversions
from dfs.metaserver.test.bench import CHUNK
from dfs.protocol.redundancy import Policy, Scheme, capacity_for, policy_for
from dfs.protocol.values import NodeState

CODE = Scheme(4, 2)
MACHINES = {node: f"m{(node - 1) // 4}" for node in range(1, 13)}


def views(dead=(), racks=("", "", "")):
    return {
        node: NodeView(
            node, place_of(racks[int(machine[1])], machine), NodeState.DEAD if node in dead else NodeState.ALIVE,
            20 << 30, 10 << 30, 0,
        )
        for node, machine in MACHINES.items()
    }  # fmt: skip


class PlacementTests(CodingCase):
    def targets(self, found, seed=1):
        chunk, nodes = conversions.pieces(self.store, self.file_id, 0), conversion.Nodes(found, MACHINES)
        return conversion.targets(chunk, Policy(CODE, 2), nodes, (), random.Random(seed).random)

    def test_limit_of_a_machine(self):
        """Each machine gets two shards, even where spreading over racks would give one of them three."""
        for seed in range(10):
            chosen = self.targets(views(racks=("a", "b", "b")), seed)
            self.assertEqual(Counter(MACHINES[each.node] for each in chosen), {"m0": 2, "m1": 2, "m2": 2})

    def test_room(self):
        """A cluster with disks of different size takes what "room for" says, within a tenth."""
        length, draw = 16 << 20, random.Random(1).random
        chunk = conversions.pieces(self.store, self.file_id, 0)
        chunk = evolve(chunk, by_index={0: evolve(chunk.by_index[0], record=evolve(chunk.chunk, length=length))})
        for scheme, sizes in (
            (CODE, [[1, 1, 1, 1, 1, 1, 3, 3, 3]]),
            (CODE, [[1, 1, 2, 4], [1, 2, 2], [4, 4]]),
            (Scheme(2, 2), [[1, 1, 4], [1, 1], [2, 2]]),
            (Scheme(2, 1), [[1], [1], [2], [2]]),
        ):
            disks = [(f"m{number}", size << 29) for number, machine in enumerate(sizes) for size in machine]
            machines, goal = {node: each[0] for node, each in enumerate(disks)}, policy_for(scheme, [*map(len, sizes)])
            found = {
                node: NodeView(node, place_of("", machine), NodeState.ALIVE, size, size, 0)
                for node, (machine, size) in enumerate(disks)
            }
            stored = 0
            while chosen := conversion.targets(chunk, goal, conversion.Nodes(found, machines), (), draw):
                stored += length
                for node in (each.node for each in chosen):
                    found[node] = evolve(found[node], free=found[node].free - length // scheme.data)
            promised = capacity_for(scheme, [[size << 29 for size in machine] for machine in sizes])
            self.assertLess(abs(stored / promised - 1), 0.1, sizes)

    def test_machine_is_off(self):
        """While a machine is off the chunk keeps its copies."""
        self.assertIsNone(self.targets(views(dead=(9, 10, 11, 12))))


class RepairTests(CodingCase):
    def start(self, nodes, found, limit=None):
        self.switch(self.write(nodes, CODE), CODE, 6)
        self.planner = Planner(random.Random(1).random, 1, rate_limit=limit)
        self.planner.start(tuple(found.values()))

    def heal(self):
        """Carry out what is planned until nothing is."""
        made = []
        while True:
            while (request := self.planner.request()) is not None:
                self.planner.receive(scans.answer(self.store, request), 0.0)
            if not (copies := self.planner.plan(0.0)):
                return made
            for copy in copies:
                self.add(copy.chunk.index, copy.target, CHUNK // 4)
                self.planner.result(copy.job, True, 0.0)
            made += copies

    def test_two_lost_shards(self):
        """Two lost shards with two places left get one each, from a node that has another shard (S62)."""
        found = views(dead=(1, 2, 7, 8, 11, 12))
        found[3] = evolve(found[3], free=20 << 30)
        found[4] = evolve(found[4], free=100 << 20)
        self.start((1, 2, 5, 6, 9, 10), found)
        made = self.heal()
        self.assertEqual(sorted(copy.target for copy in made), [3, 4])
        self.assertTrue(all(copy.is_rebuild for copy in made))
        self.assertEqual([copy.urgency for copy in made], [1, 2])

    def test_same_machine(self):
        """A lost shard is rebuilt on the machine that lacks one, so a whole machine may still fail (S62)."""
        self.start((1, 2, 5, 6, 9, 10), views(dead=(9,), racks=("a", "b", "b")))
        self.assertEqual([MACHINES[copy.target] for copy in self.heal()], ["m2"])

    def test_rate(self):
        """A rebuilt shard counts for the rate limit with the three shards that are fetched for it."""
        limit = RateLimit(cluster_rate=CHUNK)
        self.start((1, 2, 5, 6, 9, 10), views(dead=(9,)), limit)
        self.heal()
        self.assertEqual((limit.is_open(0.0), limit.is_open(0.001)), (False, True))

    def test_too_few(self):
        """With three shards lost nothing is planned, and the chunk counts as lost."""
        self.start((1, 2, 5, 6, 9, 10), views(dead=(1, 2, 5)))
        self.assertEqual((self.heal(), self.planner.debt().lost), ([], 3))

    def test_moved_back(self):
        """A machine with three shards gives one to the machine that has one, and loses the surplus replica."""
        self.start((1, 2, 3, 5, 6, 9), views())
        self.planner.short(self.file_id, CODE.indexes(0)[0])
        (copy,) = self.heal()
        self.assertEqual((copy.source, MACHINES[copy.target], copy.is_rebuild), (1, "m2", False))
        self.assertEqual(surplus((1, copy.target), 1, views(), copy.chunk.others, 2), (1, (copy.target,)))

    def test_rebalancing_keeps_the_limit(self):
        """Both shards of a machine are on overfull disks.  While one moves within it, the other does not leave for a
        machine that has two (S62)."""
        self.start((1, 2, 5, 6, 9, 10), views())
        self.add(CODE.indexes(0)[0], 3, CHUNK // 4)
        held = {2: 900, 7: 0}
        self.planner.rebalance(Balance([Load(node, 1000, held.get(node, 500)) for node in MACHINES], 50), 0.0)
        self.planner.short(self.file_id, CODE.indexes(0)[1])
        self.assertEqual(self.heal(), [])
