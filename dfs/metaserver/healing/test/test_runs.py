"""Which small chunks the planner copies together, and how their jobs reach the source."""

import random
from collections import Counter

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing import scans
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.planner import Planner
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.healing.test.test_planner import view
from dfs.metaserver.leader.jobs import Jobs, make_job
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.messages import JobKind
from dfs.protocol.values import NodeState


class RunTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bench = Bench()
        self.bench.nodes(5)

    def store(self, count: int, nodes: tuple[int, ...]) -> None:
        for number in range(0, count, 10):
            self.bench.store_file(f"{nodes} {number}", 10, nodes)

    def plan(
        self, racks: str = "aaaaa", streams: int = 8, rate_limit: RateLimit | None = None, client_rate: int = 0
    ) -> list[Copy]:
        """Plan the first copies after the death of node 1."""
        self.planner = planner = Planner(random.Random(1).random, 1 << 32, streams, rate_limit=rate_limit)
        states = (NodeState.DEAD, *[NodeState.ALIVE] * 4)
        views = (view(at + 1, state, rack=racks[at]) for at, state in enumerate(states))
        planner.start(tuple(evolve(each, client_rate=client_rate) for each in views))
        while (request := planner.request()) is not None:
            planner.receive(scans.answer(self.bench.machine.store, request), 0.0)
        return planner.plan(0.0)

    def test_neighbours(self) -> None:
        """A run has the next 64 chunks, and takes eight streams.  The debt counts each chunk."""
        self.store(200, (1, 2, 3))
        copies = self.plan()
        self.assertEqual(list(Counter((each.run, each.source, each.target) for each in copies).values()), [64, 64])
        keys = [(each.chunk.file_id, each.chunk.index) for each in copies]
        self.assertEqual((keys, self.planner.debt().chunks), (sorted(set(keys)), 200))

    def test_beside_clients(self) -> None:
        """Reads that show only in a node's rate make runs short, and halve their number."""
        self.store(300, (1, 2, 3))
        self.assertEqual(list(Counter(each.run for each in self.plan(streams=16)).values()), [64] * 4)
        self.assertEqual(list(Counter(each.run for each in self.plan(streams=16, client_rate=1)).values()), [16] * 2)

    def test_last_copies(self) -> None:
        """Chunks with only one live copy take priority over clients."""
        self.store(70, (1, 2))
        self.assertEqual(len(self.plan(client_rate=1)), 64)

    def test_placement(self) -> None:
        """No chunk joins a run whose target holds it, or shares a rack with it while another node does not."""
        for nodes in ((1, 2, 3), (1, 2, 4), (1, 2, 5)):
            self.store(10, nodes)
        copies = self.plan("abcbd", streams=48)
        targets = {
            nodes: {each.target for each in copies if each.chunk.nodes == nodes} for nodes in ((1, 2, 3), (1, 2, 5))
        }
        self.assertEqual((len(copies), targets), (30, {(1, 2, 3): {5}, (1, 2, 5): {3}}))

    def test_rate_limit(self) -> None:
        """A run ends where the rate of its nodes or of the cluster is used up."""
        self.store(30, (1, 2, 3))
        for limit in (RateLimit(node_rate=10 * CHUNK), RateLimit(cluster_rate=10 * CHUNK)):
            self.assertEqual(set(Counter(each.run for each in self.plan(rate_limit=limit)).values()), {10})

    def test_one_failure(self) -> None:
        """A run that loses its connection is one failure of its link, and all its chunks are retried."""
        self.store(20, (1, 2, 3))
        for copy in self.plan():
            self.planner.result(copy.job, False, 1.0, is_unreachable=True)
        self.assertEqual((self.planner.links.reported(2.0, lambda node: 2.0), self.planner.work().retrying), ([], 20))

    def test_answers(self) -> None:
        """The answer to a heartbeat has whole runs, and at most two long ones."""
        jobs = Jobs(self.fail)
        for number in range(1, 201):
            jobs.put(1, make_job(number, JobKind.COPY, number, 0, 1, run=number - (number - 1) % 50), 10.0)
        self.assertEqual([each.job for each in jobs.due(1, 64, 0.0, False)], list(range(1, 101)))
