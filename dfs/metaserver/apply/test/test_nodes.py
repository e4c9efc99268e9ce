"""Who is who; what follows from death and return, drains, maintenance and removals."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import NodeRegistered
from dfs.metaserver.apply.cluster import events as eventlog
from dfs.metaserver.apply.machine import MAX_STEP_MS
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import DesiredState, Standing
from dfs.metaserver.tables.schema import pin_of
from dfs.metaserver.test.bench import Bench, NodeStates
from dfs.protocol.errors import BadRequest, Forbidden, Unavailable
from dfs.protocol.levels import LEVEL
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages import ChunkCommit, DurableReplica, EventKind
from dfs.protocol.messages.chunks import AddReplicas
from dfs.protocol.messages.files import DeleteFile
from dfs.protocol.values import FileId, Generation, NodeNumber

ONE, TWO = b"1" * 16, b"2" * 16


class NodeTests(SynchronousTestCase):
    """Registration, death, return."""

    def setUp(self) -> None:
        self.bench = Bench()

    def register(self, name: str, incarnation: bytes, address: str = "h:1", rack: str = "") -> NodeRegistered:
        answer = self.bench.do(commands.RegisterNode(name, incarnation, address, rack))
        assert isinstance(answer, NodeRegistered)
        return answer

    def test_number_belongs_to_the_folder(self) -> None:
        """The same folder keeps its number over restarts and new addresses."""
        first = self.register("a", ONE)
        again = self.register("a", ONE, "h:2", "r1")
        self.assertEqual((first.joined, again.joined, again.node), (True, False, first.node))
        record = queries.node(self.bench.machine.store, first.node)
        assert record is not None
        self.assertEqual((record.address, record.rack), ("h:2", "r1"))

    def test_wiped_folder(self) -> None:
        """A new folder under a living name is refused for now; once the former is dead it gets a number of its own."""
        first = self.register("a", ONE)
        with self.assertRaises(Unavailable):
            self.register("a", TWO)
        self.bench.do(commands.NodeDied(first.node))
        second = self.register("a", TWO)
        self.assertNotEqual(second.node, first.node)
        with self.assertRaises(Unavailable):
            self.register("a", ONE)
        with self.assertRaises(Forbidden):
            self.bench.do(commands.NodeReturned(first.node))

    def test_folder_under_another_name(self) -> None:
        """A folder that belongs to one name is refused under another (a directory cloned or mixed up: S19)."""
        self.register("a", ONE)
        with self.assertRaises(Forbidden):
            self.register("b", ONE)

    def test_death_is_one_record(self) -> None:
        """Death and return change the node's record and nothing else (S01, S03)."""
        self.bench.nodes(3)
        self.bench.store_file("a", 3)
        tables = dict(self.bench.machine.store.scan(b"A", b"E"))
        self.assertEqual(self.bench.do(commands.NodeDied(2)).count, 1)
        self.assertEqual(self.bench.do(commands.NodeDied(2)).count, 0)
        dead = dict(self.bench.machine.store.scan(b"A", b"E"))
        self.assertEqual([key for key in tables if tables[key] != dead[key]], [b"D\0\0\0\2"])
        page = queries.list_chunks(self.bench.machine.store, b"c" * 16, 1 << 48 | 1, 0, 10, NodeStates())
        self.assertEqual(len(page.chunks[0].replicas), 3)
        self.assertEqual(self.bench.do(commands.NodeReturned(2)).count, 1)

    def test_registration_is_a_return(self) -> None:
        """A dead node that registers is alive again (S03)."""
        first = self.register("a", ONE)
        self.bench.do(commands.NodeDied(first.node))
        self.assertTrue(self.register("a", ONE).returned)
        record = queries.node(self.bench.machine.store, first.node)
        assert record is not None
        self.assertEqual(record.standing, Standing.ALIVE)

    def test_a_rack_of_control_characters(self) -> None:
        """Whatever a label is made of, the event that tells of it can be written: else no member could go on (S43)."""
        self.register("a", ONE, rack="\x01" * 255)
        self.register("a", ONE, rack="\x02" * 255)
        (event,) = eventlog.page(self.bench.machine.store, 0, 1).events
        self.assertEqual((event.kind, len(event.detail)), (EventKind.RELABELLED, MAX_MESSAGE_TEXT))

    def test_unknown_node(self) -> None:
        """Death of a node that never was is refused."""
        with self.assertRaises(BadRequest):
            self.bench.do(commands.NodeDied(9))

    def test_member_is_pinned(self) -> None:
        """The first incarnation of a metadata member stays, whoever comes later under its name (S28, R35)."""
        self.assertEqual(self.bench.do(commands.PinMember("meta-1", ONE)).incarnation, ONE)
        self.assertEqual(self.bench.do(commands.PinMember("meta-1", TWO)).incarnation, ONE)
        self.assertEqual(self.bench.do(commands.PinMember("meta-2", TWO)).incarnation, TWO)


class StandingCase(SynchronousTestCase):
    """Five nodes."""

    def setUp(self) -> None:
        self.bench = Bench()
        self.bench.nodes(5)

    def standing(self, node: int) -> Standing:
        record = queries.node(self.bench.machine.store, node)
        assert record is not None
        return Standing(record.standing)

    def copy(self, file_id: int, index: int, node: int) -> None:
        """A copy becomes durable there."""
        chunk = queries.copies(self.bench.machine.store, file_id, index)
        assert chunk is not None
        self.bench.numbers[node] = self.bench.numbers.get(node, 0) + 1
        durable = (DurableReplica(NodeNumber(node), self.bench.numbers[node]),)
        item = ChunkCommit(FileId(file_id), index, Generation(chunk.generation), chunk.length, chunk.sha256, durable)
        self.bench.do(AddReplicas((item,)))

    def kinds(self) -> list[EventKind]:
        page = eventlog.page(self.bench.machine.store, 0, 1000)
        return [event.kind for event in page.events]


class DrainTests(StandingCase):
    def test_drained(self) -> None:
        """A drain that a walk found finished is finished, and is an event (S18)."""
        self.bench.store_file("a", 1, (2, 3, 4))
        self.bench.do(commands.DrainNode(1))
        self.assertEqual(self.standing(1), Standing.DRAINING)
        self.assertEqual(self.bench.do(commands.NodeDrained(1, self.bench.index)).count, 1)
        self.assertEqual(self.standing(1), Standing.DRAINED)
        self.assertEqual(self.kinds()[-2:], [EventKind.DRAINING, EventKind.DRAINED])

    def test_recorded_meanwhile(self) -> None:
        """A replica that was recorded there since the walk began is not passed over: the walk is made again (S18)."""
        self.bench.do(commands.DrainNode(1))
        since = self.bench.index
        self.bench.store_file("a", 1, (1, 2, 3))
        self.assertEqual(self.bench.do(commands.NodeDrained(1, since)).count, 0)
        self.assertEqual(self.standing(1), Standing.DRAINING)

    def test_lost_elsewhere_meanwhile(self) -> None:
        """Another replica of one of its chunks was struck off, or another node died or is drained too: again (S18)."""
        info = self.bench.store_file("a", 1, (1, 2, 3))
        lost = commands.RemoveReplicas(2, 9, (commands.Lost(info.file_id, 0, 1),))
        for command in (lost, commands.NodeDied(4), commands.DrainNode(5)):
            self.bench.do(commands.DrainNode(1))
            since = self.bench.index
            self.bench.do(command)
            self.assertEqual(self.bench.do(commands.NodeDrained(1, since)).count, 0, command)

    def test_written_after_the_end(self) -> None:
        """A writer that had the node before it was drained commits there: it is draining again (S18)."""
        granted = self.bench.create("a", 1, (1, 2, 3))
        self.bench.do(commands.DrainNode(1))
        self.bench.do(commands.NodeDrained(1, self.bench.index))
        self.assertEqual(self.standing(1), Standing.DRAINED)
        self.bench.write(granted, granted.placements[0], (1, 2, 3))
        self.assertEqual(self.standing(1), Standing.DRAINING)

    def test_wish_outlives_death(self) -> None:
        """A node that dies while it is drained comes back draining; undrained, it is alive."""
        self.bench.do(commands.DrainNode(1))
        self.bench.do(commands.NodeDied(1))
        self.assertEqual(self.standing(1), Standing.DEAD)
        self.bench.do(commands.NodeReturned(1))
        self.assertEqual(self.standing(1), Standing.DRAINING)
        self.bench.do(commands.UndrainNode(1))
        self.assertEqual(self.standing(1), Standing.ALIVE)
        self.assertEqual(self.bench.do(commands.UndrainNode(1)).count, 0)


class MaintenanceTests(StandingCase):
    def pass_time(self, milliseconds: int) -> None:
        for _ in range(0, milliseconds, MAX_STEP_MS):
            self.bench.time_ms += MAX_STEP_MS
            self.bench.do(commands.AdvanceTime())

    def test_is_not_dead(self) -> None:
        """Who announced its silence is not dead before the time is over, by cluster time (S04, S34)."""
        until = self.bench.time_ms + 60_000
        self.bench.do(commands.BeginMaintenance(1, until))
        self.assertEqual(self.bench.do(commands.NodeDied(1)).count, 0)
        self.assertEqual(self.bench.do(commands.EndMaintenance(1, True)).count, 0)
        self.assertEqual(self.standing(1), Standing.MAINTENANCE)
        self.pass_time(65_000)
        self.assertEqual(self.bench.do(commands.EndMaintenance(1, True)).count, 1)
        self.assertEqual(self.bench.do(commands.NodeDied(1)).count, 1)
        self.assertEqual(self.standing(1), Standing.DEAD)

    def test_bounds(self) -> None:
        """It may last a week; only what is alive can be away."""
        for until in (self.bench.time_ms, self.bench.time_ms + 8 * 24 * 3_600_000):
            with self.assertRaises(BadRequest):
                self.bench.do(commands.BeginMaintenance(1, until))
        self.bench.do(commands.NodeDied(1))
        with self.assertRaises(BadRequest):
            self.bench.do(commands.BeginMaintenance(1, self.bench.time_ms + 1000))

    def test_ended(self) -> None:
        """It can be ended before its time."""
        self.bench.do(commands.BeginMaintenance(1, self.bench.time_ms + 60_000))
        self.bench.do(commands.EndMaintenance(1, False))
        self.assertEqual(self.standing(1), Standing.ALIVE)

    def test_registration_does_not_end_it(self) -> None:
        """The node may restart as often as it likes: it stays announced."""
        self.bench.do(commands.BeginMaintenance(1, self.bench.time_ms + 60_000))
        self.bench.node("chunk-1")
        self.assertEqual(self.standing(1), Standing.MAINTENANCE)

    def test_stopped_machine(self) -> None:
        """Its maintenance ends with its return.  If the time is over first, it is dead at once."""
        for end, standing in (
            (commands.NodeReturned(1), Standing.ALIVE),
            (commands.EndMaintenance(1, True), Standing.DEAD),
        ):
            self.bench.do(commands.BeginMaintenance(1, self.bench.time_ms + 60_000, is_awaited=True))
            self.assertEqual(self.bench.do(commands.NodeDied(1)).count, 0)
            self.pass_time(65_000)
            self.bench.do(end)
            self.assertEqual(self.standing(1), standing)

    def test_silent_machine(self) -> None:
        """The wait for it can be changed while it lasts, and a drain ends it."""
        longer = commands.BeginMaintenance(1, self.bench.time_ms + 120_000)
        self.bench.do(commands.NodeDied(1, awaited_until_ms=self.bench.time_ms + 60_000))
        self.assertEqual((self.bench.do(longer).count, self.standing(1)), (1, Standing.DEAD))
        self.bench.do(commands.DrainNode(1))
        self.assertRaises(BadRequest, self.bench.do, longer)


class RemovalTests(StandingCase):
    def test_only_what_is_out(self) -> None:
        """A node that is alive or still draining is not removed."""
        with self.assertRaises(BadRequest):
            self.bench.do(commands.RemoveNode(1))
        self.bench.do(commands.DrainNode(1))
        with self.assertRaises(BadRequest):
            self.bench.do(commands.RemoveNode(1))
        with self.assertRaises(BadRequest):
            self.bench.do(commands.ForgetNode(1))

    def test_what_is_needed_stays(self) -> None:
        """Of a dead node only what is whole elsewhere is forgotten, and the node only when nothing is left (S16)."""
        info = self.bench.store_file("a", 2, (1, 2, 3))
        self.copy(info.file_id, 0, 4)
        self.bench.do(commands.NodeDied(1))
        places = tuple(commands.ChunkKey(info.file_id, index) for index in (0, 1))
        with self.assertRaises(BadRequest):
            self.bench.do(commands.ForgetReplicas(1, places))
        self.bench.do(commands.RemoveNode(1))
        self.assertEqual(self.bench.do(commands.ForgetReplicas(1, places)).count, 1)
        with self.assertRaises(BadRequest):
            self.bench.do(commands.ForgetNode(1))
        self.copy(info.file_id, 1, 5)
        self.assertEqual(self.bench.do(commands.ForgetReplicas(1, places)).count, 2)
        self.assertEqual(self.bench.do(commands.ForgetNode(1)).count, 1)
        self.assertIsNone(queries.node(self.bench.machine.store, 1))
        self.assertEqual(self.kinds()[-1], EventKind.REMOVED)

    def forget(self) -> None:
        for command in (commands.NodeDied(1), commands.RemoveNode(1), commands.ForgetNode(1)):
            self.bench.do(command)

    def test_forgotten_folder_returns(self) -> None:
        """It gets a new number, and is being drained and removed."""
        self.bench.upgrade()
        self.forget()
        self.assertEqual(self.bench.node("chunk-1"), 6)
        self.assertEqual(self.standing(6), Standing.DRAINING)
        self.assertEqual(queries.life(self.bench.machine.store, 6).wish, DesiredState.REMOVE)

    def test_forgotten_folder_during_an_upgrade(self) -> None:
        """Members of 0.5.0 would not record it, so it waits.  It is not refused as removed (S39)."""
        self.bench.do(commands.PinMember(pin_of(7), bytes(16)))
        self.forget()
        self.assertIn("upgrade", self.assertRaises(Unavailable, self.bench.node, "chunk-1").hint)

    def test_name_of_a_forgotten_folder(self) -> None:
        """It is free for another folder.  The forgotten one then waits, or returns under another name."""
        self.bench.upgrade()
        self.forget()
        answer = self.bench.do(commands.RegisterNode("chunk-1", b"another folder..", "h:1", ""))
        self.assertEqual((answer.node, answer.joined), (6, True))
        self.assertRaises(Unavailable, self.bench.node, "chunk-1")
        answer = self.bench.do(commands.RegisterNode("returned", b"chunk-1".ljust(16, b"."), "h:2", ""))
        self.assertEqual(queries.life(self.bench.machine.store, answer.node).wish, DesiredState.REMOVE)

    def test_return_of_a_node_that_is_removed(self) -> None:
        """It comes back in the middle: it is draining, and nothing more of it is forgotten until it is drained."""
        self.bench.store_file("a", 1, (1, 2, 3))
        self.bench.do(commands.NodeDied(1))
        self.bench.do(commands.RemoveNode(1))
        self.bench.do(commands.NodeReturned(1))
        self.assertEqual(self.standing(1), Standing.DRAINING)
        with self.assertRaises(BadRequest):
            self.bench.do(commands.ForgetReplicas(1, ()))

    def test_garbage_of_a_removed_node(self) -> None:
        """What a removed node held of ended files is forgotten as well (S15)."""
        info = self.bench.store_file("a", 1, (1, 2, 3))
        self.bench.do(commands.NodeDied(1))
        self.bench.do(DeleteFile(self.bench.operation(), "a", None))
        self.bench.do(commands.RemoveNode(1))
        self.assertEqual(self.bench.do(commands.ForgetReplicas(1, (commands.ChunkKey(info.file_id, 0),))).count, 1)
        self.assertEqual(self.bench.do(commands.ForgetNode(1)).count, 1)


class EventTests(StandingCase):
    def test_every_change_of_state(self) -> None:
        """Each change of a node's state is one event, with its node, time and log entry."""
        self.bench.do(commands.NodeDied(2))
        self.bench.do(commands.NodeReturned(2))
        (event,) = eventlog.page(self.bench.machine.store, 0, 1).events
        self.assertEqual((event.kind, event.node, event.index), (EventKind.RETURNED, "chunk-2", self.bench.index))
        self.assertEqual(event.at_ms, self.bench.machine.head.time_ms)
        self.assertEqual(self.kinds()[-2:], [EventKind.DEAD, EventKind.RETURNED])

    def test_wall_time_outlasts_an_outage(self) -> None:
        """An event keeps its wall time although cluster time has stood still since."""
        before_ms = 1_800_000_000_000
        after_ms = before_ms + 86_400_000
        self.bench.do(commands.PinMember(pin_of(LEVEL), bytes(16)))
        for wall_ms, command in ((before_ms, commands.NodeDied(2)), (after_ms, commands.NodeReturned(2))):
            self.bench.time_ms += 10
            self.bench.do(commands.SetClock(wall_ms))
            self.bench.do(command)
        died, returned = eventlog.page(self.bench.machine.store, 0, 2).events
        self.assertApproximates(died.wall_ms, before_ms, 100)
        self.assertApproximates(returned.wall_ms, after_ms, 100)

    def test_bounded(self) -> None:
        """The log keeps the newest; pages follow one another without a gap."""
        self.patch(eventlog, "MAX_KEPT", 10)
        for number in range(25):
            self.bench.do(commands.NoteEvent(int(EventKind.COPIED), 1, number, 2, "why"))
        page = eventlog.page(self.bench.machine.store, 0, 3)
        self.assertEqual([event.count for event in page.events], [22, 23, 24])
        seen, after = [], page.oldest
        while found := eventlog.page(self.bench.machine.store, after, 4).events:
            seen += [event.sequence for event in found]
            after = found[-1].sequence
        self.assertEqual(seen, list(range(page.oldest + 1, page.oldest + 10)))

    def test_balancing(self) -> None:
        """What is wished of the balance is replicated, and an event where it changes."""
        self.assertEqual(self.bench.do(commands.SetBalancing(1, 50)).count, 1)
        self.assertEqual(self.bench.do(commands.SetBalancing(1, 50)).count, 0)
        stored = eventlog.events_and_balance(self.bench.machine.store)
        self.assertEqual((stored.balancing, stored.threshold), (1, 50))
        self.assertEqual(self.kinds()[-1], EventKind.REBALANCE)
