"""Messages to bytes and back."""

from typing import Any

import attrs
from construct import ConstructError
from hypothesis import HealthCheck
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.declare import declared
from dfs.codec.fields import layout_of, level_of
from dfs.codec.test.values import values
from dfs.protocol import messages
from dfs.protocol.errors import BadRequest, DFSError, UnknownRequest
from dfs.protocol.limits import MAX_COMMITS, MAX_NODES
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import CommitChunks, GetFile, GetStatus, Lease, Operation, ReplaceChunk
from dfs.protocol.messages import table as wire
from dfs.protocol.messages.health import DiskStats, ReportHealth
from dfs.protocol.messages.metrics import UploadLoad
from dfs.protocol.messages.safety import FailedStart
from dfs.protocol.messages.table import TABLE
from dfs.protocol.test.samples import golden, samples
from dfs.protocol.values import FileId, Generation, NodeNumber, NodeState, Purpose, Role
from dfs.test.marks import slow
from dfs.test.properties import given, settings

FEW = settings(max_examples=25)


def interpreted(code: int, data: bytes) -> Any:
    """What construct's interpreter makes of bytes; None for an error."""
    try:
        return declared(TABLE[code].cls).parse(data)
    except ConstructError:
        return None


def compiled(code: int, data: bytes) -> Any:
    """What the codec makes of bytes; None for a clean error."""
    try:
        return wire.decode(code, data)
    except DFSError:
        return None


class GoldenTests(SynchronousTestCase):
    def test_bytes_never_change(self) -> None:
        """Every message has the bytes that are checked in, so that a changed layout is noticed (S39)."""
        expected = golden()
        for code, variant, message in samples():
            self.assertEqual(wire.encode(message).hex(), expected[code, variant].hex(), f"{message}")
            self.assertEqual(wire.decode(code, expected[code, variant]), message)
        self.assertEqual(len(expected), 2 * len(TABLE))

    def test_versions(self) -> None:
        """The program's version follows the fields of level 5, and older peers get none."""
        report = ReportHealth(0, bytes(16), "", 0, 0, 0, 0, 0, version="0.4.0")
        older = wire.encode(wire.for_level(report, 5))
        self.assertEqual(wire.encode(report).removeprefix(older).hex(), "0000000005302e342e30")

    def test_disk_stats_of_level_9(self) -> None:
        """A disk's counts follow the fields of level 8, and older servers do not get them."""
        report = ReportHealth(0, bytes(16), "", 0, 0, 0, 0, 0, version="0.7.0", stats=DiskStats(1, 2, 3))
        older = wire.encode(wire.request_for_level(report, 8))
        self.assertEqual(wire.encode(report).removeprefix(older).hex(), f"01{1:016x}{2:016x}{3:016x}00")

    def test_sync_time_of_level_9(self) -> None:
        """Older servers get heartbeats without the sync time, and older readers are not told of slow disks."""
        beat = messages.Heartbeat(NodeNumber(1), bytes(16), bytes(16), 0, 0, 0, 0, 0, 0, 0, (), ())
        self.assertEqual(wire.request_for_level(attrs.evolve(beat, sync_us=5, is_busy=True), 8), beat)

        def page(is_slow: bool) -> messages.ChunkPage:
            replica = messages.Replica("a", "a:1", NodeState.ALIVE, is_slow)
            return messages.ChunkPage(
                (messages.ChunkInfo(0, bytes(16), Generation(1), 1, bytes(32), (replica,)),), None
            )

        self.assertEqual(wire.for_level(page(True), 8), page(False))

    def test_message_of_level_9(self) -> None:
        """An admin's message follows the fields of level 8."""
        self.assertEqual(wire.encode(messages.GetNotifications(True, "a")).hex(), "01000161")
        answer = messages.Notifications((), None, 1, 1, message="a")
        older = wire.encode(wire.for_level(answer, 8))
        self.assertEqual(wire.encode(answer).removeprefix(older).hex(), "0000000161")

    def test_gateways_of_level_8(self) -> None:
        """What gateways say of proxies and uploads follows the fields of level 7, and older servers get none."""
        metrics = messages.Metrics(0, 0, 0, 0, 0, (), (), None)
        report = messages.ReportGateway("g", "", metrics, platform="pod")
        for request, added in (
            (messages.AsUser(None, 1, (), facts=messages.Facts(has_unknown_scheme=True)), "01"),
            (attrs.evolve(report, unknown_proxies=("::1",)), "000100033a3a3100"),
            (attrs.evolve(report, uploads=UploadLoad(1, 2, "x")), "0000010000000100000002000178"),
        ):
            older = wire.encode(wire.request_for_level(request, 7))
            self.assertEqual(wire.encode(request).removeprefix(older).hex(), added)

    def test_unnamed_proxies_of_level_9(self) -> None:
        """The address of an unnamed proxy follows the fields of level 8, and older servers do not get it."""
        facts = messages.Facts(has_unknown_scheme=True, unnamed_proxy="::1")
        refusal = messages.GatewayRefusal("", "", "", "", "", "", "", 1, unnamed_proxy="::1")
        for request in (messages.AsUser(None, 1, (), facts=facts), messages.ReportRefusals((refusal,), 0)):
            older = wire.encode(wire.request_for_level(request, 8))
            self.assertEqual(wire.encode(request).removeprefix(older).hex(), "00033a3a31")

    def test_unsafe_folders_of_level_8(self) -> None:
        """The disks on unsafe file systems follow the fields of level 7."""
        report = messages.ReportDisks("h", (), (), (), unsafe=(messages.UnusedFolder("/a", "b"),))
        older, newer = (wire.encode(wire.for_level(report, level)) for level in (7, 8))
        self.assertEqual(newer.removeprefix(older).hex(), "000000000000000100022f610001620000")

    def test_failed_starts_of_level_9(self) -> None:
        """The servers that cannot start follow the four lists and texts of levels 7 and 8, which are empty here."""
        report = messages.ReportDisks("h", (), (), (), failed=(FailedStart("a", "b", True),))
        older = wire.encode(wire.for_level(report, 8))
        self.assertEqual(wire.encode(report).removeprefix(older).hex(), "0000" * 4 + "000100016100016201")

    def test_deliveries_of_level_8(self) -> None:
        """A stuck and a skipped event follow the fields of level 7, and older servers get neither."""
        target = messages.NotifyTarget("u", name="t")
        event = messages.EventId(1, 2, "n")
        plain = messages.PollNotifications("g", 0, (messages.Delivery(target),))
        poll = attrs.evolve(plain, deliveries=(messages.Delivery(target, "", event, event),))
        golden = (
            "0001670000000000000000000100017500000000000000017400000100000000000000"
            "010000000200016e0100000000000000010000000200016e"
        )
        self.assertEqual(wire.encode(poll).hex(), golden)
        self.assertEqual(wire.request_for_level(poll, 7), plain)
        self.assertEqual(wire.request_for_level(messages.PollWithoutLeader(poll), 7).poll, plain)

    def test_lists_of_level_8(self) -> None:
        """The end of a list of replicas, and the count of those that remain, follow the fields of level 7."""
        no_tallies = "0000"  # of the page's lineage
        for message, added in (
            (messages.ListReplicas(bytes(12), 1, b"\1" * 12), "01" * 13),
            (messages.ReplicaPage("a", b"", bytes(12), (), 0, Lineage(), 2), "0000000000000002" + no_tallies),
        ):
            self.assertEqual(wire.encode(message).removeprefix(wire.encode(wire.for_level(message, 7))).hex(), added)

    def test_events_and_repair_of_level_8(self) -> None:
        """The wall time of an event, the obstacle of repair and the owed inventories follow the fields of level 7."""
        event = messages.Event(1, 2, 3, messages.EventKind.DEAD, "a", 0, 0, "", wall_ms=5)
        repair = messages.Redundancy(1, 1, 0, 0, 1, False, 0, 0, 0, 0, "", None, ())
        for message, added in (
            (messages.EventPage((event,), 1), "0000000000000005"),
            (attrs.evolve(repair, obstacle=messages.RepairObstacle.NO_FREE_SPACE, owed_inventories=3), "0200000003"),
        ):
            self.assertEqual(wire.encode(message).removeprefix(wire.encode(wire.for_level(message, 7))).hex(), added)

    @slow
    def test_cut_anywhere(self) -> None:
        """A message cut at any byte, or with one byte more, is refused by codec and declaration (S43)."""
        for (code, _), data in golden().items():
            for length in range(len(data)):
                self.assertRaises(BadRequest, wire.decode, code, data[:length])
            self.assertRaises(BadRequest, wire.decode, code, data + b"\0")
            for length in {0, len(data) // 3, len(data) - 1} - {len(data), -1}:
                self.assertIsNone(interpreted(code, data[:length]))

    @slow
    def test_any_bit_flipped(self) -> None:
        """With any bit flipped a message is refused or is another message, and encodes to just those bytes (S43)."""
        for (code, _), data in golden().items():
            for bit in range(8 * len(data)):
                flipped = bytearray(data)
                flipped[bit // 8] ^= 1 << bit % 8
                found = compiled(code, bytes(flipped))
                if found is not None:
                    self.assertEqual(wire.encode(found), bytes(flipped))
                if bit % 61 == 0:
                    self.assertEqual(found, interpreted(code, bytes(flipped)))


class TableTests(SynchronousTestCase):
    def test_every_message_has_a_code(self) -> None:
        """Every class of dfs.protocol.messages is in the table or is a field of one that is."""
        reached: set[type[Any]] = set()

        def walk(kind: Any) -> None:
            if hasattr(kind, "cls"):
                reached.add(kind.cls)
                for field in kind.fields:
                    walk(field.kind)
            elif hasattr(kind, "kind"):
                walk(kind.kind)

        for entry in TABLE.values():
            walk(layout_of(entry.cls))
        said = {
            found
            for found in vars(messages).values()
            if isinstance(found, type) and attrs.has(found) and found.__module__.startswith(messages.__name__)
        }
        self.assertEqual(said - reached, set())

    def test_requests_and_answers(self) -> None:
        """No code is used twice, and each answer of a request is in the table."""
        self.assertEqual(set(wire.REQUESTS) & set(wire.ANSWERS), set())
        for entry in wire.REQUESTS.values():
            self.assertTrue(entry.answers)
            self.assertLessEqual(set(entry.answers), set(wire.ANSWERS.values()))

    @slow
    def test_answers_for_released_peers(self) -> None:
        """An answer loses the fields of level 5 for a peer of a released version, and nothing else."""
        for cls in wire.ANSWERS.values():
            self.check_for_level(layout_of(cls))

    def test_fork_in_a_heartbeat(self) -> None:
        """S39: the fields of level 8 keep their bytes, and a chunk server of 0.5.0 gets the same order without them."""
        job = messages.Job(1, messages.JobKind.DELETE, FileId(2), 3, Generation(4), 0, bytes(32), (), None)
        former = messages.HeartbeatAnswer(True, 5, 6, False, False, (job,))
        answer = attrs.evolve(former, jobs=(attrs.evolve(job, is_in_doubt=True),), is_forked=True)
        self.assertEqual(
            wire.encode(answer).hex(),
            "0100000000000000050000000000000006000000010000000000000001020000000000000002000000030000000000000004"
            "0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
            "00000000000101",
        )
        self.assertEqual(wire.for_level(answer, 7), former)

    def check_for_level(self, layout: Any) -> None:
        @settings(max_examples=4, suppress_health_check=list(HealthCheck))
        @given(values(layout))
        def check(answer: object) -> None:
            older = wire.for_level(answer, 4)
            self.assertLessEqual(level_of(layout, older), 4)
            self.assertEqual(older == answer, level_of(layout, answer) <= 4)

        check()

    def test_strangers(self) -> None:
        """A client may ask for nothing that only nodes may say."""
        for cls in (messages.Register, messages.Heartbeat, messages.Inventory, CommitChunks, messages.AddReplicas):
            self.assertFalse(wire.may_ask(Role.CLIENT, Purpose.CONTROL, wire.code_of(cls)))
            self.assertTrue(wire.may_ask(Role.CHUNK, Purpose.CONTROL, wire.code_of(cls)))
        self.assertTrue(wire.may_ask(Role.CLIENT, Purpose.CONTROL, wire.code_of(messages.CreateUpload)))

    def test_unknown_code(self) -> None:
        """A code of a newer version is refused as unknown, not as malformed (S39)."""
        self.assertRaises(UnknownRequest, wire.decode, 0xFFFF, b"")


class LimitTests(SynchronousTestCase):
    def test_counts_are_checked_before_reading(self) -> None:
        """A count above its limit is refused although its items never come (S43)."""
        code = wire.code_of(CommitChunks)
        error = self.assertRaises(BadRequest, wire.decode, code, (MAX_COMMITS + 1).to_bytes(2, "big"))
        self.assertIn("limit", error.message)
        error = self.assertRaises(BadRequest, wire.decode, wire.code_of(GetFile), b"\x01\xff\xff")
        self.assertIn("limit", error.message)

    def test_values_beyond_their_limit_are_not_sent(self) -> None:
        """A value that the peer would refuse is refused at home, with a sentence."""
        operation = Operation(bytes(16), 1, 0)
        many = ("chunk",) * (MAX_NODES + 1)
        for message in (
            ReplaceChunk(operation, FileId(1), 1, 0, Generation(1), many),
            GetFile("x" * 4097, None),
            GetFile("\ud800", None),
            Lease(2**32),
            Lease(-1),
            messages.AbortUpload(Operation(bytes(15), 1, 0), FileId(1), 1),
        ):
            self.assertRaises(BadRequest, wire.encode, message)

    def test_not_utf8(self) -> None:
        """A name that is no UTF-8 is refused (S44)."""
        self.assertRaises(BadRequest, wire.decode, wire.code_of(GetFile), b"\x01\x00\x01\xff\x00")

    def test_presence_is_zero_or_one(self) -> None:
        """A presence byte of 2 is refused: every message has one encoding."""
        self.assertRaises(BadRequest, wire.decode, wire.code_of(GetFile), b"\x00\x02")

    def test_empty_message(self) -> None:
        """A message without fields has no bytes."""
        self.assertEqual(wire.encode(GetStatus()), b"")


class EqualityTests(SynchronousTestCase):
    """The compiled codec is equal to construct's interpretation of the same declaration."""

    @slow
    def test_values(self) -> None:
        """Any value of any message has the same bytes by both, and comes back by both."""
        for code, entry in TABLE.items():
            self.check_values(code, entry.cls)

    def check_values(self, code: int, cls: type[Any]) -> None:
        @FEW
        @given(values(layout_of(cls)))
        def check(message: Any) -> None:
            data = wire.encode(message)
            self.assertEqual(declared(cls).build(message), data)
            self.assertEqual(wire.decode(code, data), message)
            self.assertEqual(interpreted(code, data), message)

        check()

    @slow
    def test_noise(self) -> None:
        """Any bytes are taken for the same value, or refused, by both."""

        @settings(max_examples=300)
        @given(st.sampled_from(sorted(TABLE)), st.binary(max_size=120))
        def check(code: int, data: bytes) -> None:
            self.assertEqual(compiled(code, data), interpreted(code, data))

        check()
