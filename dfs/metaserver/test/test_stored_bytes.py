"""The bytes of all that a metadata server stores: records, commands of the log, remembered answers."""

import itertools
import lzma
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from attrs import evolve
from construct import ConstructError
from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.compile import Codec, Malformed, UnknownVersion
from dfs.codec.declare import declared
from dfs.codec.test.values import values
from dfs.metaserver.apply import answers, commands, table
from dfs.metaserver.tables import audit, raft_snapshot, schema
from dfs.metaserver.tables.records import (
    AccountRecord,
    FolderRecord,
    Head,
    KeyRecord,
    NotifyRecord,
    RenameCheck,
    RenameRecord,
    TargetRecord,
)
from dfs.metaserver.test.bench import Bench
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, InternalError
from dfs.protocol.messages import KeyInfo, KeyTerms, User, UserTerms
from dfs.protocol.messages.permits import Condition, NamedPolicy, Statement
from dfs.protocol.rights.beginnings import Beginning
from dfs.protocol.test.samples import sample
from dfs.raft.interfaces import Command
from dfs.test.marks import slow
from dfs.test.properties import given, settings

GOLDEN = Path(__file__).parent / "golden" / "stored.hex"
"""Running this module adds the lines of new records, commands and answers.  No line is ever changed."""


def codecs() -> Iterator[tuple[str, Codec[Any]]]:
    """Each with the name that it has in the golden file."""
    for codec in (*(each.codec for each in schema.TABLES.values()), raft_snapshot.stream_head_codec):
        if isinstance(codec, Codec):
            yield f"record {codec.cls.__name__}", codec
    for code, codec in table.CODECS.items():
        yield f"command {code} {codec.cls.__name__}", codec
    for code, codec in answers.CODECS.items():
        yield f"answer {code} {codec.cls.__name__}", codec
    yield "answer 0 Failure", answers.FAILURE


def missing_lines() -> list[str]:
    """The lines that the golden file lacks."""
    present = {line.rsplit(" ", 2)[0] for line in GOLDEN.read_text("ascii").splitlines()}
    return [
        f"{name} {variant} {codec.encode(sample(codec.layout, variant == 'full', itertools.count(1))).hex()}"
        for name, codec in dict(codecs()).items()
        if name not in present
        for variant in ("full", "bare")
    ]


class StoredBytesTests(SynchronousTestCase):
    def test_bytes_never_change(self) -> None:
        """What earlier releases stored is read, and written again with the same bytes (S39)."""
        known = dict(codecs())
        for line in GOLDEN.read_text("ascii").splitlines():
            name, variant, data = line.rsplit(" ", 2)
            codec = known[name]
            value = sample(codec.layout, variant == "full", itertools.count(1))
            self.assertEqual(codec.encode(value).hex(), data, name)
            self.assertEqual(codec.decode(bytes.fromhex(data)), value)

    def test_all_have_golden_bytes(self) -> None:
        """No record, command or answer lacks them.  `python -m dfs.metaserver.test.test_stored_bytes` adds them."""
        self.assertEqual(missing_lines(), [])

    def test_beginnings(self) -> None:
        """They end an account's record."""
        account = AccountRecord(User("a"), beginnings=(Beginning("b/", 1, 2, 3, 4),), is_history_separate=True)
        stamps = "".join(f"{stamp:016x}" for stamp in (1, 2, 3, 4))
        self.assertEqual(schema.USERS.codec.encode(account)[-39:].hex(), "0001" + "0002622f" + stamps + "01")

    def test_whole_rename(self) -> None:
        """Its check and its refusal end the record of a rename."""
        progress = m.FolderRename(0, 0, 0, 0)
        rename = RenameRecord("", "", False, "", progress, False, b"", True, RenameCheck(True, False, 2), b"x")
        self.assertEqual(schema.RENAMES.codec.encode(rename)[-15:].hex(), f"01010100{2:016x}000178")

    def test_terms(self) -> None:
        """Those of a user and of its keys follow the bytes of earlier releases."""
        account = AccountRecord(
            User("a"),
            (KeyRecord(KeyInfo(1, 2, 3, "k", KeyTerms("p", True, "l", "d", "o")), 4, bytes(32)),),
            UserTerms(("q",), True, "o"),
        )
        golden = (
            "01000161000000000001000000000000000100000000000000020000000000000003000000040000000000000000000000000000"
            "00000000000000000000000000000000000000016b0000000000000001700100016c00016400016f00010001710100016f00"
        )
        self.assertEqual(schema.USERS.codec.decode(bytes.fromhex(golden)), account)

    def test_keeps_trash(self) -> None:
        """The field follows the bytes of earlier releases."""
        operation = m.Operation(bytes(16), 0, 0)
        for code, command, tail in (
            (10, m.DeleteFile(operation, None, None, keeps_trash=True), "0000000000000000000001"),
            (53, m.DeleteFiles(operation, (), keeps_trash=True), "000001"),
            (53, m.DeleteFiles(operation, (), versions=(7,)), "000000" + "0001" + "00" * 7 + "07"),
        ):
            self.assertEqual(table.CODECS[code].encode(command).hex(), "01" + "00" * 40 + tail)

    def test_accepted_weaknesses(self) -> None:
        """What the owner accepts of a mirror follows the bytes of earlier releases."""
        note = m.NoteMirror(m.Operation(bytes(16), 0, 0), "", "", None, None, True, False, True)
        self.assertEqual(table.CODECS[156].encode(note).hex(), "01" + "00" * 46 + "01000101")
        earlier = schema.MIRROR_TARGETS.codec.encode(TargetRecord())
        accepted = TargetRecord(m.MirrorDetails(accepts_no_history=True))
        self.assertEqual(schema.MIRROR_TARGETS.codec.encode(accepted), earlier + bytes.fromhex("000100"))

    def test_secrets_of_level_10(self) -> None:
        """A sealed target of notifications and the maker of a key follow the bytes of earlier releases."""
        targets = NotifyRecord((m.NotifyTarget("", name="t", sealed=b"s"),))
        self.assertEqual(schema.NOTIFY_TARGETS.codec.encode(targets).hex(), "010001000000000001740000000173")
        key = KeyRecord(m.KeyInfo(1, 2, 3), 4, bytes(32), made_by=5)
        self.assertEqual(
            schema.USERS.codec.encode(AccountRecord(m.User("u"), (key,))).hex(),
            (
                "010001750000000000010000000000000001000000000000000200000000000000030000000400000000000000000000"
                "000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
                "0000000005"
            ),
        )

    def test_bucket_notifications(self) -> None:
        """Their fields follow the bytes of earlier releases."""
        rule = m.DatedRule(m.EventRule("t", ("e",), "p", "s", "n", "r"), 1, 2)
        event = m.EventId(5, 6, "n")
        for table_, value, golden in (
            (schema.SUBSCRIPTIONS, m.Subscriptions((rule,), (m.FeedPosition("t", 3, 4),)),
             "010001000174000100016500017000017300016e0001720000000000000001000000000000000200"
             "0100017400000000000000030000000000000004"),
            (schema.SUBSCRIPTIONS, m.Subscriptions((), (m.FeedPosition("t", 3, 4, m.Skipped(event, 7, 8)),)),
             "0100000001000174000000000000000300000000000000040100000000000000050000"
             "000600016e00000000000000070000000000000008"),
            (schema.FEED, m.Change(1, "n", m.ChangeKind.PUT, 2, 3, 4, "e", m.Cause.IMPORT),
             "01000000000000000100016e010000000000000002000000000000000300000000000000040001650700"),
            (schema.NOTIFY_TARGETS, NotifyRecord((m.NotifyTarget("u", name="t", token=b"k"),)),
             "010001000175000000017400016b"),
        ):  # fmt: skip
            self.assertEqual(table_.codec.decode(bytes.fromhex(golden)), value)

    def test_whole_mirrors(self) -> None:
        """Their fields follow the bytes of earlier releases."""
        adding, confirming = table.CODECS[145], table.CODECS[147]
        for codec, value, golden in (
            (schema.FOLDERS.codec, FolderRecord(m.FolderSettings(is_exempt=True), mirrored=2),
             "0100000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "00000000000000000000000000000000000000000102"),
            (schema.HEAD.codec, Head(bytes(16), whole_mirrors=("m",)),
             "0100000000000000000000000000000000000000000000000000000000000000000000000000000000000100000000000000"
             "0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "000000000000000000000000000000000000000000000100016d" + "00" * 17),
            (adding, evolve(sample(adding.layout, False, itertools.count(1)), public_key=b"k"),
             "0100000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "000000000000016b"),
            (confirming, evolve(sample(confirming.layout, False, itertools.count(1)), bucket="b/"),
             "0100000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
             "0000010002622f"),
        ):  # fmt: skip
            self.assertEqual(codec.decode(bytes.fromhex(golden)), value)

    def test_key_file(self) -> None:
        """That of a repository follows the fields of level 10."""
        record = TargetRecord(m.MirrorDetails(m.MirrorTarget("/usb", key_file=b"{}"), shares_disk=True))
        self.assertEqual(schema.MIRROR_TARGETS.codec.encode(record)[-6:].hex(), "01" + "00027b7d" + "00")

    def test_backup_history(self) -> None:
        """It follows the fields of level 10, in the record and in the command."""
        history = m.BackupHistory(1, (m.BackupSnapshot(2, 3, 4, 5, True),))
        golden = "01" + f"{1:016x}" + "0001" + "".join(f"{each:016x}" for each in (2, 3, 4, 5)) + "01"
        record = TargetRecord(m.MirrorDetails(history=history))
        note = m.NoteMirror(m.Operation(bytes(16), 0, 0), "", "", None, None, history=history)
        self.assertEqual(schema.MIRROR_TARGETS.codec.encode(record).hex()[-len(golden) :], golden)
        self.assertEqual(table.CODECS[156].encode(note).hex()[-len(golden) :], golden)

    def test_ties_of_public_rules(self) -> None:
        """They follow the fields of level 10."""
        policy = m.PublicPolicy(tied=("a/",), unclear=("b/",), binds_keys=True)
        record = FolderRecord(m.FolderSettings(public=m.Public(policy)))
        self.assertEqual(schema.FOLDERS.codec.encode(record)[-14:].hex(), "01" + "0100010002612f" + "00010002622f")

    def test_default_history(self) -> None:
        """The fields of level 9 follow those of level 8, which are empty here."""
        history = m.HistorySettings(is_window_off=True)
        newer = schema.FOLDERS.codec.encode(
            FolderRecord(m.FolderSettings(history=history), mirrored=1, default_stamp=7)
        )
        older = schema.FOLDERS.codec.encode(FolderRecord(mirrored=1))
        self.assertEqual(newer.removeprefix(older).hex(), "01000000000000000007")

    def test_audit_log(self) -> None:
        """An entry that says who asked, the row that it leaves, and the new fields at the ends of two records."""
        attribution = commands.Attribution(1, 2, True, b"{}", (commands.Writer(b"w", (3,)),))
        plain = table.encode_command(1, commands.NodeDied(1))
        entry = bytes.fromhex("ff00000021010000000000000001000000020100027b7d000100017700010000000000000003") + plain
        self.assertEqual(table.with_attribution(attribution, plain), entry)
        self.assertEqual(table.decode_attribution(entry), attribution)
        self.assertEqual(table.decode_command(entry), (1, commands.NodeDied(1)))

        change = m.AuditedChange(1, b"{}", (m.AuditedName(m.Effect.RENAMED, "a", 2, "b"),), m.GapCause.RECOVERY)
        row = "01000000000000000100027b7d000104000161000000000000000200016202"
        self.assertEqual(audit.CODEC.encode(change).hex(), row)
        head = Head(bytes(16), audit_start=1, audit_end=2, audit_gap=m.GapCause.NOT_RECORDED)
        self.assertEqual(schema.HEAD.codec.encode(head)[-19:].hex(), "00000000000000000001000000000000000201")
        rename = RenameRecord("", "", False, "", m.FolderRename(0, 0, 0, 0), True, b"{}")
        self.assertEqual(schema.RENAMES.codec.encode(rename)[-5:].hex(), "0100027b7d")

    def test_statements(self) -> None:
        """Those of a policy follow the bytes of earlier releases."""
        statement = Statement(True, 1, ("a/*",), True, (Condition("Bool", "k", ("v",)),), "l")
        golden = (
            "0100017000000000000000000000000101000000000000000100010003612f2a0100010004426f6f6c00016b000100017600016c00"
        )
        policy = NamedPolicy("p", statements=(statement,))
        self.assertEqual(schema.NAMED_POLICIES.codec.decode(bytes.fromhex(golden)), policy)

    def test_released_log(self) -> None:
        """A log that commit 051896f9 wrote gives the state hash that it gave there, so a mixed cluster agrees."""
        lines = lzma.decompress(GOLDEN.with_name("released-log.xz").read_bytes()).decode().split()
        machine = Bench().machine
        machine.apply([Command(index, 1, bytes.fromhex(line)) for index, line in enumerate(lines, 1)])
        self.assertEqual(machine.state_hash().hex(), "38c618365310cd38e0481445ebdd640b4fb1c87bb83e3f2943f2ef057f0ae90c")

    @slow
    def test_equal_to_the_declaration(self) -> None:
        """Any value has the same bytes by construct, and comes back by both."""
        for _, codec in codecs():
            self.check_values(codec, declared(codec.cls, codec.forms))

    def check_values(self, codec: Codec[Any], layout: Any) -> None:
        @settings(max_examples=15)
        @given(values(codec.layout))
        def check(value: Any) -> None:
            data = codec.encode(value)
            self.assertEqual(b"\1" + layout.build(value), data)
            self.assertEqual(codec.decode(data), value)
            self.assertEqual(layout.parse(data[1:]), value)

        check()

    @slow
    def test_damage(self) -> None:
        """What is cut is Malformed, also to construct, and so are more bytes; another version byte is a newer one."""
        for _, codec in codecs():
            layout = declared(codec.cls, codec.forms)
            data = codec.encode(sample(codec.layout, True, itertools.count(1)))
            for length in range(len(data)):
                self.assertRaises(Malformed, codec.decode, data[:length])
                if length:
                    self.assertRaises(ConstructError, layout.parse, data[1:length])
            self.assertRaises(Malformed, codec.decode, data + b"\0")  # perhaps a field that is cut
            self.assertRaises(UnknownVersion, codec.decode, b"\2" + data[1:])

    def test_newer_command(self) -> None:
        """A command with more fields than are known stops the member, which would else part from the others (S39)."""
        entry = table.encode_command(1, commands.NodeReturned(1))
        self.assertEqual(table.decode_command(entry), (1, commands.NodeReturned(1)))
        self.assertRaises(table.NotUnderstood, table.decode_command, entry + b"\1")

    def test_failures_travel(self) -> None:
        """A DFSError comes out as it went in, cut to its bound; one of an unknown code as InternalError."""
        encoded = answers.encode_answer(FileNotFound("é" * 4096, "look again"))
        with self.assertRaises(FileNotFound) as caught:
            answers.decode_answer(encoded)
        self.assertEqual((caught.exception.message, caught.exception.hint), ("é" * 2048, "look again"))
        odd = b"\0" + answers.FAILURE.encode(answers.Failure(250, "m", ""))
        with self.assertRaises(InternalError):
            answers.decode_answer(odd)
        for bad in (b"", b"\xc8\1"):
            with self.assertRaises(Malformed):
                answers.decode_answer(bad)


if __name__ == "__main__":
    added = missing_lines()
    with GOLDEN.open("a", encoding="ascii") as file:
        file.writelines(f"{line}\n" for line in added)
