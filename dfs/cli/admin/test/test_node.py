"""`dfs node`, `dfs rebalance`, `dfs events`: words and what is shown."""

from contextlib import redirect_stdout
from io import StringIO
from typing import cast

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin import node
from dfs.cli.admin import rebalance as moves
from dfs.cli.errors import UsageError
from dfs.cli.parse import parse
from dfs.client.api import Client
from dfs.protocol.messages import (
    Alarm,
    Event,
    EventKind,
    NodeAnswer,
    NodeFill,
    NodeInfo,
    Rebalanced,
    Redundancy,
    RepairObstacle,
)
from dfs.protocol.values import NodeNumber, NodeState

INFO = NodeInfo(
    node=NodeNumber(3),
    name="chunk-3",
    address="h:7003",
    rack="dc1/r7",
    state=NodeState.DRAINING,
    removing=False,
    total=100 << 30,
    free=40 << 30,
    used=60 << 30,
    chunks=1500,
    bytes=6 << 30,
    streams=2,
    client_rate=0,
    until_ms=0,
    left_chunks=200,
    left_bytes=800 << 20,
    rate=40 << 20,
)


class WordTests(SynchronousTestCase):
    def test_node(self) -> None:
        """Each action has its node; what destroys can be tried dry."""
        options = parse(["node", "drain", "chunk-3", "--dry-run", "--json"])
        self.assertEqual((options.command, options.action, options.node), ("node", "drain", "chunk-3"))
        self.assertTrue(options.dry_run and options.json)
        self.assertEqual(parse(["node", "maintenance", "a", "--for", "10m"]).seconds, 600.0)
        self.assertTrue(parse(["node", "maintenance", "a", "--off"]).end)
        self.assertTrue(parse(["node", "remove", "a", "--dry-run"]).dry_run)
        self.assertTrue(parse(["node", "remove", "a", "--discard-unknown"]).discard_unknown)
        self.assertEqual(parse(["node", "list"]).action, "list")

    def test_rebalance(self) -> None:
        """The threshold is a percentage, and one thing is asked at a time."""
        self.assertEqual(parse(["rebalance", "--threshold", "2.5%"]).threshold, 2.5)
        self.assertEqual(parse(["rebalance", "--pause"]).what, "pause")
        for words in (
            ["rebalance", "--threshold", "0"],
            ["rebalance", "--threshold", "much"],
            ["rebalance", "--pause", "--resume"],
            ["node", "drain"],
            ["node", "maintenance", "a"],
            ["node", "maintenance", "a", "--for", "-1"],
            ["events", "--limit", "0"],
        ):
            self.assertRaises(UsageError, parse, words)


class FakeClient:
    """A cluster of one chunk server: a drain that has no place, until somebody adds another."""

    def __init__(self) -> None:
        self.info = INFO
        self.typed_alarms: tuple[Alarm, ...] = (
            Alarm("drain", "chunk-33", "the drain of chunk-33 is stuck"),
            Alarm("drain", "chunk-3", "the drain of chunk-3 is stuck"),
        )

    @property
    def operator(self) -> FakeClient:
        return self

    async def change(self, *words: object) -> NodeAnswer:
        return NodeAnswer(self.info, ())

    async def nodes(self) -> list[NodeInfo]:
        return [self.info]

    async def status(self) -> FakeClient:
        return self


class WaitTests(SynchronousTestCase):
    def test_no_place(self) -> None:
        """S18: who waits for a drain that is stuck is told so once, and what to do."""
        client, clock, printed = FakeClient(), Clock(), StringIO()
        with redirect_stdout(printed):
            options = parse(["node", "drain", "chunk-3", "--wait"])
            waiting = Deferred.fromCoroutine(node.node(cast(Client, client), options, clock))
            clock.pump([node.POLL_INTERVAL] * 3)
            client.info, client.typed_alarms = evolve(INFO, state=NodeState.DRAINED), ()
            clock.advance(node.POLL_INTERVAL)
        self.assertEqual(self.successResultOf(waiting), 0)
        told = [line for line in printed.getvalue().splitlines() if "is stuck" in line]
        self.assertEqual(told, ["the drain of chunk-3 is stuck; `dfs status` says what to do"])


class ShowTests(SynchronousTestCase):
    def test_list(self) -> None:
        """The table has a row a node, with what is left of a drain."""
        text = node.show([INFO, evolve(INFO, name="chunk-4", state=NodeState.ALIVE, rack="")])
        self.assertIn("draining (200 left)", text)
        self.assertIn("alive", text.splitlines()[2])

    def test_two_folders_of_one_name(self) -> None:
        """Nodes that had one name are told apart by their numbers, which the other commands take."""
        text = node.show([INFO, evolve(INFO, node=NodeNumber(9)), evolve(INFO, name="chunk-4")])
        self.assertEqual([line.split()[0] for line in text.splitlines()[1:]], ["chunk-3/3", "chunk-3/9", "chunk-4"])

    def test_progress(self) -> None:
        """A drain tells what is left and how long that takes at its rate; without a rate it promises nothing."""
        self.assertIn("200 chunks, 800.0 MiB left, 40.0 MiB/s, about 20 s", node.progress(INFO))
        self.assertNotIn("about", node.progress(evolve(INFO, rate=0)))
        self.assertEqual(node.progress(evolve(INFO, state=NodeState.DRAINED)), "chunk-3: drained")
        self.assertEqual(node.document(INFO)["eta_seconds"], 20.0)
        self.assertIsNone(node.document(evolve(INFO, rate=0))["eta_seconds"])

    def test_rebalance(self) -> None:
        """What is said of a rebalance: its state, what is left, each node's filling."""
        found = Rebalanced(True, False, 100, 7, 7 << 20, 1 << 30, 0, (NodeFill("chunk-1", 734, 1 << 30, 0),))
        repair = Redundancy(0, 0, 0, 0, 0, False, 0, 0, 0, 0, "", None, ())
        text = moves.show(found, False, {"chunk-1": "/mnt/a"}, repair)
        self.assertIn("running: 1.0 GiB from disks 10 % above the mean", text)
        self.assertIn("/mnt/a  73.4 %", text)
        self.assertNotIn("repair", text)
        text = moves.show(found, True, {}, evolve(repair, obstacle=RepairObstacle.TOO_FEW_DISKS))
        self.assertRegex(text, "would move.*\nrepair waits for another disk")
        self.assertEqual(moves.document(found, True)["nodes"][0]["filled_percent"], 73.4)

    def test_events(self) -> None:
        """A line an event: time, kind, node, sums, detail."""
        event = Event(9, 100, 0, EventKind.COPIED, "chunk-1", 12, 12 << 20, "lacked copies", wall_ms=1000)
        self.assertIn("1970-01-01T00:00:01Z  copied", moves.line(event, {}))
        self.assertIn("/mnt/a  12 chunks, 12.0 MiB  lacked copies", moves.line(event, {"chunk-1": "/mnt/a"}))
        self.assertEqual(moves.event_document(event)["at"], "1970-01-01T00:00:01Z")
        ended = evolve(event, kind=EventKind.MAINTENANCE_ENDED, count=0, detail="")
        self.assertNotIn("chunks", moves.line(ended, {}))
