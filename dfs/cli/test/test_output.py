"""What is printed, to the letter."""

import argparse
import errno
import io
import json
import os
import stat
import sys
from collections.abc import AsyncIterator, Coroutine
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.cli import output
from dfs.cli.admin import status
from dfs.cli.connect import flag
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.files import download, namespace, upload
from dfs.cli.output import Bar, describe, print_error, printable, show_time, table
from dfs.cli.parse import parse
from dfs.cli.run import exit_code_of
from dfs.client.admin.status import Look, alarms_of, best_view, merge, with_redundancy
from dfs.client.errors import ChunkUnreadable, FileExists, FileNotFound, LocalFileError, OutputExists, Unavailable
from dfs.client.progress import Progress
from dfs.client.results import DownloadResult, UploadResult
from dfs.health.assessment import assess
from dfs.health.facts import Facts
from dfs.health.layout import layout_of
from dfs.health.words import in_order
from dfs.protocol import messages as m
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileId, Generation, NodeState
from dfs.runtime.errors import SettingError
from dfs.runtime.options import SHARED
from dfs.runtime.settings import resolve

INFO = m.FileInfo("a\nб", FileId(7), 5, bytes(32), 3, 4 << 20, 1, 1_700_000_000_999)
DIGEST = "dfs1:" + "00" * 32


class Terminal(io.StringIO):
    """A stream that is one."""

    def isatty(self) -> bool:
        return True


class FakeClient:
    """A client whose answers are known."""

    @property
    def folders(self) -> FakeClient:
        return self

    async def schemes(self, files: Any) -> Any:
        return [Scheme.copies(info.replication) for info in files]

    async def upload(self, source: Any, name: str, **options: Any) -> UploadResult:
        self.source = source
        self.options = options
        return UploadResult(name, 7, 5, DIGEST, 1, True, 3, 2, 0.5)

    async def download(self, name: str, out: Any, **options: Any) -> DownloadResult:
        if callable(out):
            await out(bytearray(b"bytes"))
            return DownloadResult(name, 5, DIGEST, 0.5, "-")
        part = f"{out}.part"
        with open(part, "wb") as file:
            file.write(b"bytes")
        os.chmod(part, 0o600)
        os.rename(part, out)
        return DownloadResult(name, 5, DIGEST, 0.5, out, 5)

    async def list(self, prefix: str, limit: int | None) -> AsyncIterator[m.FileInfo]:
        yield INFO

    async def delete(self, name: str | None, file_id: int | None) -> m.FileInfo:
        return INFO

    async def stat(self, name: str) -> m.FileInfo:
        return INFO

    async def chunks(self, info: m.FileInfo) -> AsyncIterator[m.ChunkInfo]:
        replicas = (m.Replica("chunk-1", "h:1", NodeState.ALIVE), m.Replica("chunk-2", "h:2", NodeState.DEAD))
        yield m.ChunkInfo(0, b"\xab" * 32, Generation(1), 5, b"\xcd" * 32, replicas)


class FilesTests(SynchronousTestCase):
    """The JSON documents are a contract: fields may be added, none renamed."""

    def setUp(self) -> None:
        self.client: Any = FakeClient()
        self.threads = InlineThreads()
        self.out = io.StringIO()
        self.patch(sys, "stdout", self.out)
        self.bar = Bar("", io.StringIO(), False)

    def run_command(self, command: Coroutine[Any, Any, int]) -> str:
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(command)), 0)
        return self.out.getvalue()

    def options(self, *words: str) -> tuple[argparse.Namespace, Any]:
        options = parse(words)
        return options, resolve(SHARED, {setting.name: flag(options, setting) for setting in SHARED}, {}, "", "")

    def upload(self, *words: str) -> str:
        options, settings = self.options("upload", *words)
        return self.run_command(upload.upload(self.client, options, settings, self.bar, self.threads))

    def download(self, *words: str) -> str:
        options, settings = self.options("download", *words)
        return self.run_command(download.download(self.client, options, settings, self.bar, self.threads))

    def test_upload(self) -> None:
        """upload --json is one document with the promised fields."""
        path = self.mktemp()
        with open(path, "wb") as file:
            file.write(b"bytes")
        document = json.loads(self.upload("--file", path, "--json", "--replication", "2"))
        expected = {"file_id": 7, "size": 5, "digest": DIGEST, "chunks": 1, "degraded": True, "sent": 3, "resumed": 2}
        self.assertEqual(document, {"name": os.path.basename(path), "seconds": 0.5, "warning": "", **expected})
        self.assertEqual((self.client.source, self.client.options["replication"]), (path, 2))

    def test_upload_for_people(self) -> None:
        """Without --json it says what was not sent again, and that copies are missing."""
        path = self.mktemp()
        with open(path, "wb"):
            pass
        self.patch(sys, "stderr", warnings := io.StringIO())
        said = self.upload("--file", path, "--name", "a\x1b[2J")
        self.assertIn("a\\x1b[2J: 5 B in 1 chunk,", said)
        self.assertIn("2 B of it were stored already", said)
        self.assertIn("degraded", warnings.getvalue())

    def test_upload_of_streams(self) -> None:
        """stdin needs a name; a pipe is a stream, for its length tells nothing; a missing file is a sentence."""
        options, settings = self.options("upload", "--file", "-")
        command = upload.upload(self.client, options, settings, self.bar, self.threads)
        self.failureResultOf(Deferred.fromCoroutine(command), UsageError)
        read, write = os.pipe()
        os.close(write)
        self.addCleanup(os.close, read)
        source = upload.open_source(f"/proc/self/fd/{read}")
        assert not isinstance(source, str)
        self.assertEqual(source.read(), b"")
        source.close()
        self.assertRaises(LocalFileError, upload.open_source, self.mktemp())

    def test_upload_from_a_terminal(self) -> None:
        """What is typed ends at the first Ctrl-D: nothing is read after it."""
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.patch(sys, "stdin", os.fdopen(terminal, encoding="utf-8"))
        self.addCleanup(sys.stdin.close)
        os.write(keyboard, b"typed\n\x04and more\n\x04")
        source = upload.open_source("-")
        assert not isinstance(source, str)
        self.assertEqual((source.read(1 << 20), source.read(1 << 20)), (b"typed\n", b""))

    def test_download(self) -> None:
        """download --json has the promised fields."""
        path = self.mktemp()
        document = json.loads(self.download("--name", "n", "--out", path, "--json"))
        self.assertEqual(document, {"name": "n", "size": 5, "digest": DIGEST, "seconds": 0.5, "short_circuit": 5})

    def test_download_to_stdout(self) -> None:
        """With --out - there is nothing on stdout but the file's bytes."""
        out = io.TextIOWrapper(io.BytesIO())
        self.patch(sys, "stdout", out)
        options, settings = self.options("download", "--name", "n", "--out", "-", "--json")
        command = download.download(self.client, options, settings, self.bar, self.threads)
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(command)), 0)
        self.assertEqual(out.buffer.getvalue(), b"bytes")

    def test_download_to_stdout_by_another_name(self) -> None:
        """`--out /dev/stdout` is stdout: no word of ours follows the file's bytes."""
        read, write = os.pipe()
        self.addCleanup(os.close, read)
        with open(write, "w", encoding="utf-8") as out:
            self.patch(sys, "stdout", out)
            options, settings = self.options("download", "--name", "n", "--out", f"/proc/self/fd/{write}")
            command = download.download(self.client, options, settings, self.bar, self.threads)
            self.assertEqual(self.successResultOf(Deferred.fromCoroutine(command)), 0)
        self.assertEqual(os.read(read, 1000), b"bytes")

    def test_download_to_stdout_that_is_a_file(self) -> None:
        """`--out /dev/stdout --force > file` writes to that file; the link stays."""
        path, link = self.mktemp(), self.mktemp()
        os.symlink(os.path.abspath(path), link)
        with open(path, "w", encoding="utf-8") as out:
            self.patch(sys, "stdout", out)
            options, settings = self.options("download", "--name", "n", "--out", link, "--force")
            command = download.download(self.client, options, settings, self.bar, self.threads)
            self.assertEqual(self.successResultOf(Deferred.fromCoroutine(command)), 0)
        with open(path, "rb") as read:
            self.assertEqual(read.read(), b"bytes")
        self.assertTrue(os.path.islink(link))

    def test_download_through_a_link(self) -> None:
        """A link is written through, though nothing is there yet."""
        path, link = self.mktemp(), self.mktemp()
        os.symlink(os.path.abspath(path), link)
        self.download("--name", "n", "--out", link, "--json")
        self.assertTrue(os.path.islink(link))
        self.assertTrue(os.path.isfile(path))

    def test_download_into_a_pipe_or_device(self) -> None:
        """`--out /dev/null` and a named pipe are written to; they are never replaced by a file, whatever is forced."""
        path = self.mktemp()
        os.mkfifo(path)
        reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        document = json.loads(self.download("--name", "n", "--out", path, "--json", "--force"))
        self.assertEqual((document["size"], os.read(reader, 10)), (5, b"bytes"))
        self.assertTrue(stat.S_ISFIFO(os.stat(path).st_mode))
        options, settings = self.options("download", "--name", "n", "--out", "/nowhere", "--force")
        self.patch(download, "kind_of", lambda path: stat.S_IFBLK)
        command = download.download(self.client, options, settings, self.bar, self.threads)
        self.failureResultOf(Deferred.fromCoroutine(command), OutputExists)

    def test_sync_of_a_stream(self) -> None:
        """--sync is refused where there is no file to be synced, and not passed over."""
        self.patch(sys, "stdout", io.TextIOWrapper(io.BytesIO()))
        options, settings = self.options("download", "--name", "n", "--out", "-", "--sync")
        command = download.download(self.client, options, settings, self.bar, self.threads)
        self.failureResultOf(Deferred.fromCoroutine(command), UsageError)

    def test_list(self) -> None:
        """list --json is one document a line; `created` is RFC 3339; text escapes line ends (S44)."""
        options, _ = self.options("list", "--json")
        lines = self.run_command(namespace.list_files(self.client, options)).splitlines()
        expected = {"name": "a\nб", "file_id": 7, "size": 5, "created": "2023-11-14T22:13:20Z"}
        self.assertEqual([json.loads(line) for line in lines], [expected])
        self.assertTrue(lines[0].isascii())
        self.out.truncate(0)
        self.out.seek(0)
        options, _ = self.options("list")
        self.assertEqual(self.run_command(namespace.list_files(self.client, options)), "a\\nб\n")

    def test_delete(self) -> None:
        """delete --json names what is gone."""
        options, _ = self.options("delete", "--id", "7", "--json")
        self.assertEqual(
            json.loads(self.run_command(namespace.delete(self.client, options))), {"name": "a\nб", "file_id": 7}
        )

    def test_stat(self) -> None:
        """stat --json tells where each replica is and how its node fares."""
        options, _ = self.options("stat", "--name", "n", "--json")
        document = json.loads(self.run_command(namespace.stat(self.client, options)))
        replicas = [{"node": "chunk-1", "state": "alive"}, {"node": "chunk-2", "state": "dead"}]
        chunk = {"index": 0, "id": "ab" * 32, "length": 5, "sha256": "cd" * 32, "replicas": replicas}
        for field, value in {"name": "a\nб", "file_id": 7, "size": 5, "digest": DIGEST, "replication": 3}.items():
            self.assertEqual(document[field], value)
        self.assertEqual(document["chunks"], [chunk])


def view(node: str, role: str, term: int, leader: str | None = None, applied: int = 1) -> m.Status:
    members = tuple(m.MetaMember(f"meta-{n}", f"h:{n}") for n in (1, 2, 3))
    server = m.ChunkServerInfo("chunk-1", "h:9", NodeState.SUSPECT, "r", 1, 2, 3, 4, 5, 6, 7)
    found = m.Status(bytes(16), node, role, leader, term, applied, b"", members, (server,), 5, 6, 7, 8, 9, ("look",))
    return evolve(found, typed_alarms=(m.Alarm("other", "", "look"),))


def shown_status(views: list[m.Status], healing: m.Redundancy | None = None) -> str:
    seen = Look(tuple(views), redundancy=healing)
    facts = Facts(layout_of(best_view(views), views), leader=seen.leader, alarms=alarms_of(views), healing=healing)
    return status.show(assess(facts), seen.document(), is_verbose=True)


class StatusTests(SynchronousTestCase):
    """Views of several nodes as one document."""

    def test_replaced_at_another_address(self) -> None:
        """A lost disk belongs to the machine that has replaced it, whoever has its former address now."""
        blank = view("pod-1-1.m1", "leader", 4)
        for former in ("gone", "b"):
            hosts = {"pod-0-1": former, "pod-0-2": "a", "pod-1-1": "b"}
            lost, *others = (
                evolve(blank.chunk_servers[0], name=name, address=f"{host}:7101", state=NodeState.ALIVE)
                for name, host in hosts.items()
            )
            best = evolve(
                blank,
                members=(m.MetaMember("pod-0-1.m1", f"{former}:7001"), m.MetaMember("pod-1-1.m1", "b:7002")),
                chunk_servers=(evolve(lost, state=NodeState.DEAD), *others),
                labels=tuple(m.DiskLabel(name, "/mnt/disk1", machine=name[:5]) for name in hosts),
            )
            layout = layout_of(best, [best])
            problems = assess(Facts(layout, leader=best.node)).problems
            self.assertIn("/mnt/disk1 on pod-0 was replaced", problems[0].summary)
            self.assertEqual((list(layout.machines), layout.members[0].host), (["a", "b"], "a"))

    def test_address_of_an_absent_pod(self) -> None:
        """The pod that has got it is not blamed, because the advice would be to delete its sound volume."""
        blank = view("pod-1-1.m1", "leader", 4)
        states = {"pod-0-1": NodeState.DEAD, "pod-1-1": NodeState.ALIVE}
        best = evolve(
            blank,
            members=(m.MetaMember("pod-0-1.m1", "b:7001"), m.MetaMember("pod-1-1.m1", "b:7002")),
            chunk_servers=tuple(
                evolve(blank.chunk_servers[0], name=name, address="b:7101", state=state, free=1 << 30)
                for name, state in states.items()
            ),
            labels=tuple(m.DiskLabel(name, "/mnt/disk1", machine=name[:5]) for name in states),
            gateways=(m.GatewayInfo("b:9000", "http://b:9000", False, platform="pod"),),
        )
        (problem,) = assess(Facts(layout_of(best, [best]), leader=best.node, replication=1)).problems
        self.assertEqual(problem.summary, "The machine pod-0 does not answer.")
        self.assertNotIn("pod-1", problem.sentence)

    def test_document(self) -> None:
        """status --json has the promised fields."""
        views = [view("meta-2", "follower", 4, "meta-1", 10), view("meta-1", "leader", 4, "meta-1", 11)]
        document = merge(views)
        self.assertEqual((document["leader"], document["term"]), ("meta-1", 4))
        self.assertEqual(
            [(member["name"], member["role"], member["applied"]) for member in document["meta"]],
            [("meta-1", "leader", 11), ("meta-2", "follower", 10), ("meta-3", "unreachable", None)],
        )
        server = {"name": "chunk-1", "address": "h:9", "state": "suspect", "rack": "r", "used": 1, "free": 2}
        more = {"quarantined_bytes": 5, "scrub": {"done": 6, "total": 7}, "disk": None, "label": None}
        more["version"] = more["repair_in"] = None
        self.assertEqual(document["chunk_servers"], [{**server, "chunks": 3, "quarantined": 4, **more}])
        self.assertEqual((document["files"], document["bytes"]), (5, 6))
        self.assertEqual(document["debt"], {"chunks": 7, "bytes": 8, "single_copy": 9})
        self.assertIn("PROBLEM look", shown_status(views))

    def test_silent_servers(self) -> None:
        """What lies on a server that is silent is doubtful at once, not only when the server counts as dead."""
        leading = view("meta-1", "leader", 4, "meta-1", 11)
        leading = evolve(leading, chunk_servers=(evolve(leading.chunk_servers[0], free=1 << 30),))
        self.assertRegex(shown_status([leading]), "^PROBLEM .*\n.*\nchunk-1 is silent")
        alive = evolve(leading.chunk_servers[0], state=NodeState.ALIVE)
        self.assertNotIn("silent", shown_status([evolve(leading, chunk_servers=(alive,))]))

    def test_debt(self) -> None:
        """The debt is one line: how much, how urgent, how fast, how long, what limits it; no time is made up."""
        document = merge([view("meta-1", "leader", 4, "meta-1", 11)])
        self.assertEqual(status.repair(document), "8 B to copy; some files would not survive another lost disk")
        found = m.Redundancy(2, 8 << 20, 1, 0, 0, False, 2, 4 << 20, 0, 0, "DFS_MOVE_RATE", 2000, ("rebalancing",))
        shown = shown_status([view("meta-1", "leader", 4, "meta-1", 11)], found)
        self.assertIn("repair  8.0 MiB to copy, at 4.0 MiB/s, about 2.0 s to go, limited by: DFS_MOVE_RATE; ", shown)
        self.assertIn("waiting rebalancing", shown)
        stuck = m.Redundancy(2, 8 << 20, 0, 0, 2, False, 0, 0, 0, 0, "why", None, ())
        for found, line in (
            (evolve(stuck, obstacle=m.RepairObstacle.TOO_FEW_DISKS), "wait for another disk (why)"),
            (evolve(stuck, obstacle=m.RepairObstacle.NO_FREE_SPACE), "wait for free space (why)"),
            (evolve(stuck, lost=1), "cannot be copied now (why); SOME DATA CANNOT BE READ"),
            (evolve(stuck, aside=1, limit=""), "to copy; a part waits for a disk that can take the data"),
        ):
            self.assertEqual(status.repair(with_redundancy(document, found)), f"8.0 MiB {line}")
        found = m.Redundancy(0, 0, 0, 0, 0, True, 0, 0, 0, 0, "", None, ())
        self.assertIn("still counting", status.repair(with_redundancy(document, found)))
        found = m.Redundancy(0, 0, 0, 0, 0, False, 0, 0, 0, 0, "", None, ())
        self.assertIn("not begun: a disk is silent", status.repair(with_redundancy(document, found)))
        document["chunk_servers"][0]["state"] = "alive"
        self.assertEqual(status.repair(with_redundancy(document, found)), "nothing to do")
        owed = with_redundancy(document, evolve(found, owed_inventories=2))
        self.assertEqual(status.repair(owed), "nothing to do as far as known, still counting the data on 2 disks")

    def test_order(self) -> None:
        """Nodes are listed as one counts."""
        names = ["chunk-10", "chunk-2", "a", "chunk-1"]
        self.assertEqual(sorted(names, key=in_order), ["a", "chunk-1", "chunk-2", "chunk-10"])

    def test_election(self) -> None:
        """During an election `leader` is null, also where a follower still names the dead one (S25)."""
        views = [view("meta-2", "follower", 4, "meta-1"), view("meta-3", "candidate", 5)]
        self.assertIsNone(merge(views)["leader"])
        self.assertIn("none (election)", shown_status(views))
        self.assertIn("repair  not known without a leader", shown_status(views))

    def test_leader_of_old(self) -> None:
        """A node that still believes to lead in an older term is not the leader (S25)."""
        views = [view("meta-1", "leader", 4, "meta-1", 99), view("meta-2", "follower", 5)]
        document = merge(views)
        self.assertEqual((document["leader"], document["term"]), (None, 5))


class ErrorTests(SynchronousTestCase):
    """Exit codes and sentences."""

    def setUp(self) -> None:
        self.err = io.StringIO()
        self.patch(sys, "stderr", self.err)

    def test_exit_codes(self) -> None:
        """Each kind of failure has its exit code."""
        for error, code in (
            (LocalFileError("x"), 1),
            (CommandFailed("x"), 1),
            (UsageError("x"), 2),
            (SettingError("x"), 2),
            (FileNotFound("x"), 3),
            (FileExists("x"), 4),
            (Unavailable("x"), 5),
            (ChunkUnreadable("x"), 6),
            (KeyboardInterrupt(), 130),
            (ValueError("x"), 1),
        ):
            self.assertEqual(exit_code_of(error, False), code, error)

    def test_errors_of_the_system(self) -> None:
        """A full disk behind `>` and a current folder that was removed are sentences, not failures to be reported."""
        for error, sentence in (
            (OSError(errno.ENOSPC, "No space left on device"), "cannot write the output: No space left on device"),
            (FileNotFoundError(errno.ENOENT, "No such file or directory"), "the current folder does not exist"),
        ):
            self.assertEqual(exit_code_of(error, False), 1)
            self.assertIn(sentence, self.err.getvalue())
            self.assertNotIn("unexpected", self.err.getvalue())

    def test_error_document(self) -> None:
        """With --json an error is one document on stderr."""
        exit_code_of(FileNotFound("there is none", "list them"), True)
        self.assertEqual(
            json.loads(self.err.getvalue()), {"error": {"code": 3, "message": "there is none", "hint": "list them"}}
        )

    def test_error_for_people(self) -> None:
        """Else a sentence and what to do next; what a name holds is never an instruction to the terminal (S44)."""
        print_error(3, "no file 'a\x1b[2J\nb'", "look", False)
        self.assertEqual(self.err.getvalue(), "dfs: no file 'a\\x1b[2J\\nb'\n     look\n")


class TextTests(SynchronousTestCase):
    """Small things."""

    def test_printable(self) -> None:
        """Control characters, line ends and marks that turn the text around are escaped; scripts are not (S44)."""
        self.assertEqual(printable("a\r\n\x00\u202eб"), "a\\r\\n\\x00\\u202eб")

    def test_time_and_table(self) -> None:
        """Times are UTC; columns are as wide as they must be."""
        self.assertEqual(show_time(0), "1970-01-01T00:00:00Z")
        self.assertEqual(table([("a", "b"), ("long", "")]), "a     b\nlong")
        self.assertEqual(table([]), "")

    def test_bar_only_on_a_terminal(self) -> None:
        """A terminal gets a line that is redrawn and ended; a pipe gets nothing (S48)."""
        for stream, wanted in ((Terminal(), True), (io.StringIO(), True), (Terminal(), False)):
            bar = Bar("sending", stream, wanted)
            bar(Progress(50, 100, 10.0, 5.0))
            bar.end()
            bar.end()
            shown = stream.getvalue()
            if isinstance(stream, Terminal) and wanted:
                self.assertEqual((shown[0], shown.count("\n"), shown[-1]), ("\r", 1, "\n"))
                self.assertIn(" 50%", shown)
            else:
                self.assertEqual(shown, "")

    def test_bar_on_a_narrow_terminal(self) -> None:
        """A line that the terminal would wrap is cut: it could not be drawn over, and would scroll."""
        self.patch(output, "columns", lambda stream: 20)
        terminal = Terminal()
        Bar("sending", terminal, True)(Progress(50 << 20, 100 << 20, 1e6, 50.0))
        self.assertEqual(terminal.getvalue(), "\rsending   50%  50.0")

    def test_describe(self) -> None:
        """Nothing is divided by zero: empty files are done, unknown lengths have no percent."""
        self.assertIn("100%", describe(Progress(0, 0, 0.0, None)))
        self.assertNotIn("%", describe(Progress(5, None, 0.0, None)))
