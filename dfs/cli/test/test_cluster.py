"""The local cluster's files and processes; whole clusters are in dfs/test/functional."""

import io
import json
import os
import signal
import socket
import subprocess
import sys
from collections import deque
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.logger import Logger, LogLevel, textFileLogObserver
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import fake_runtime
from dfs.cli.admin.init import init
from dfs.cli.cluster import change as changing
from dfs.cli.cluster import config as layouts
from dfs.cli.cluster import lifecycle
from dfs.cli.cluster.lifecycle import alone, changed_settings, lay_out, start_nodes, wait_serving
from dfs.cli.cluster.processes import command_line, died, exit_entry, running_pid, signal_and_wait, started
from dfs.cli.connect import meta_addresses, settings_of
from dfs.cli.errors import CommandFailed
from dfs.cli.main import call
from dfs.cli.parse import parse
from dfs.disk.real import RealDisk
from dfs.protocol.errors import VersionMismatch
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.values import cluster_id_of
from dfs.runtime.local_cluster import is_free
from dfs.runtime.logging import json_observer
from dfs.runtime.options import META
from dfs.runtime.supervisor import ExitCause

SLOW_TO_DIE = """
import socket, sys
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
memory = b"x" * (256 << 20)  # the kernel frees it before it closes the port
print(flush=True)
sys.stdin.read()
"""


class Nodes:
    """A client of a cluster that has these chunk servers."""

    def __init__(self, *names: str) -> None:
        self.operator, self._names = self, names

    async def __aenter__(self) -> Nodes:
        return self

    async def __aexit__(self, *_: object) -> None:
        """Nothing is open."""

    async def nodes(self) -> list[SimpleNamespace]:
        return [SimpleNamespace(name=name) for name in self._names]


class ClusterCase(SynchronousTestCase):
    """A folder, and what is said."""

    def setUp(self) -> None:
        self.folder = os.path.abspath(self.mktemp())
        self.said: list[str] = []

    def plan(self, folder: str = "") -> layouts.Layout:
        environment = {"DFS_DEAD_AFTER": "5", "DFS_META": "h:1", "DFS_STATE": "s", "HOME": "h"}
        return layouts.plan(folder or self.folder, 3, 2, "ab" * 16, environment, Random(1))

    def written(self) -> layouts.Layout:
        os.makedirs(self.folder)
        layout = self.plan()
        layouts.write(layout)
        return layout

    def act(self, *words: str) -> Deferred[int]:
        options = parse(["cluster", *words, "--dir", self.folder])
        return Deferred.fromCoroutine(call(options, runtime=fake_runtime(), say=self.said.append))

    def failure(self, *words: str) -> CommandFailed:
        error = self.failureResultOf(self.act(*words), CommandFailed).value
        assert isinstance(error, CommandFailed)
        return error


class LayoutTests(ClusterCase):
    """cluster.toml."""

    def test_names(self) -> None:
        """Nodes are meta-1, ... and chunk-1, ..., each with a folder of its name and a port of its own."""
        layout = self.plan()
        self.assertEqual([node.name for node in layout.nodes], ["meta-1", "meta-2", "meta-3", "chunk-1", "chunk-2"])
        self.assertEqual({node.folder for node in layout.nodes}, {f"{self.folder}/{n.name}" for n in layout.nodes})
        self.assertEqual(len({node.port for node in layout.nodes}), 5)

    def test_environment(self) -> None:
        """The settings that `up` was given are kept for restarts; the client's own are not."""
        self.assertEqual(self.plan().environment, {"DFS_DEAD_AFTER": "5"})

    def test_round_trip(self) -> None:
        """Whatever the path holds, what is written is read."""
        for name in ("plain", 'with "quotes" and \\', "tab\tand\nline", "наш кластер", "\U0001f600"):
            folder = os.path.join(self.folder, name)
            os.makedirs(folder)
            layout = self.plan(folder)
            layouts.write(layout)
            self.assertEqual(layouts.read(folder), layout)

    def test_moved(self) -> None:
        """A cluster's folder may be moved or copied: its nodes are those that lie in it, not at the former place, where
        an empty cluster would be founded; the next `up` writes that down."""
        self.written()
        former, self.folder = self.folder, self.folder + "-moved"
        os.rename(former, self.folder)
        layout = layouts.must_read(self.folder)
        self.assertEqual({node.folder for node in layout.nodes}, {f"{self.folder}/{n.name}" for n in layout.nodes})
        lay_out(parse(["cluster", "up"]), self.folder, fake_runtime())
        self.assertNotIn(f'"{former}/', Path(self.folder, "cluster.toml").read_text(encoding="utf-8"))

    def test_racks(self) -> None:
        """Chunk servers lie in as many racks as were asked for, in turn; that is kept, and said at their start."""
        os.makedirs(self.folder, exist_ok=True)
        layout = layouts.plan(self.folder, 1, 3, "ab" * 16, {}, Random(1), racks=2)
        self.assertEqual([node.rack for node in layout.nodes], ["", "rack-1", "rack-2", "rack-1"])
        layouts.write(layout)
        self.assertEqual(layouts.read(self.folder), layout)
        self.assertEqual(command_line(layout, layout.nodes[2])[-2:], ["--rack", "rack-2"])

    def test_membership(self) -> None:
        """What a change of the metadata members leaves behind is read again: founders are always started with the list
        of the founding, one that joined with --join and those that are there, and no name is used twice."""
        layout = self.written()
        founding = layout.founding()
        joined = layouts.Node("meta-4", "meta", "127.0.0.1:1234", f"{self.folder}/meta-4", joined=True)
        nodes = (*(node for node in layout.nodes if node.name != "meta-1"), joined)
        layout = evolve(layout, nodes=nodes, founders=founding, retired=("meta-1", "meta-5"))
        layouts.write(layout)
        self.assertEqual(layouts.read(self.folder), layout)
        self.assertEqual((layout.new_name("meta"), layout.new_name("chunk")), ("meta-6", "chunk-3"))
        words = command_line(layout, layout.named("meta-2"))
        self.assertEqual(words[words.index("--peers") + 1], founding)
        self.assertNotIn("--join", words)
        words = command_line(layout, joined)
        there = ",".join(f"{name}={layout.named(name).address}" for name in ("meta-2", "meta-3"))
        self.assertEqual(words[words.index("--peers") + 1], there)
        self.assertIn("--join", words)

    def test_damaged(self) -> None:
        """A damaged cluster.toml is a sentence, a missing one is none."""
        self.assertIsNone(layouts.read(self.folder))
        os.makedirs(self.folder)
        for text in ("[[node]", "x = 1", '[[node]]\nname = "a"', "node = 3"):
            Path(self.folder, "cluster.toml").write_text(text, encoding="utf-8")
            self.assertRaises(CommandFailed, layouts.read, self.folder)

    def test_ports(self) -> None:
        """Ports that somebody listens on are not taken, and none the kernel may give to outgoing connections."""
        self.patch(layouts, "_claims", deque())
        taken = layouts.free_ports(1, Random(5))[0]
        with socket.create_server(("127.0.0.1", taken)):
            layouts._claims.pop().close()
            self.assertNotIn(taken, layouts.free_ports(3, Random(5)))
        self.assertTrue(all(20_000 <= port < 32_768 for port in layouts.free_ports(50, Random(6))))

    def test_ports_are_claimed(self) -> None:
        """Another command that draws the same numbers gets other ports, although no server listens yet."""
        ours = layouts.free_ports(3, Random(7))
        script = "import random, dfs.cli.cluster.config as c; print(c.free_ports(3, random.Random(7)))"
        theirs = json.loads(subprocess.check_output([sys.executable, "-c", script]))
        self.assertEqual(len({*ours, *theirs}), 6)

    def test_ports_of_stopped_nodes(self) -> None:
        """A further server does not get a port that is taken, although nobody listens there."""
        even = range(0, 65_536, 2)
        self.assertEqual([port % 2 for port in layouts.free_ports(20, Random(8), even)], [1] * 20)

    def test_found_by_clients(self) -> None:
        """A client finds the metadata nodes of --dir; --meta comes first.  Without a cluster, or
        with a stopped one, it is told what to do."""
        layout = self.written()

        def found(*words: str) -> list[str]:
            options = parse(["list", *words])
            return meta_addresses(options, settings_of(options), META)

        error = self.assertRaises(CommandFailed, found, "--dir", self.folder)
        self.assertEqual(error.exit_code, 5)
        self.assertIn("is stopped", error.message)
        self.assertIn(f"dfs cluster up --dir {self.folder}", error.hint)
        with alone(self.folder):  # it is being started
            self.assertEqual(found("--dir", self.folder), [node.address for node in layout.of_kind("meta")])
        with socket.create_server(("127.0.0.1", layout.of_kind("meta")[-1].port)):
            self.assertEqual(found("--dir", self.folder), [node.address for node in layout.of_kind("meta")])
        self.assertEqual(found("--dir", self.folder, "--meta", "h:1,i:2"), ["h:1", "i:2"])
        error = self.assertRaises(CommandFailed, found, "--dir", self.folder + "x")
        self.assertEqual(error.exit_code, 2)
        self.assertRegex(error.hint, "^check --dir; .* mount that disk")
        self.assertNotIn("dfs cluster up", error.hint)


class ProcessTests(ClusterCase):
    """Whose process a pid is."""

    def running(self, node: layouts.Node, *arguments: str) -> subprocess.Popen[bytes]:
        """A process with these words on its command line, and the node's pid file with its number."""
        os.makedirs(node.folder, exist_ok=True)
        command = [sys.executable, "-c", "import sys; sys.stdin.read()", *arguments]
        process = subprocess.Popen(command, stdin=-1, cwd=node.folder)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        Path(node.pid_file).write_text(str(process.pid), encoding="ascii")
        return process

    def test_own_process(self) -> None:
        """A process counts as the node's if its command line names the node's data folder."""
        node = self.plan().nodes[0]
        process = self.running(node, "--data", node.data)
        # the command line is the old one until the process has begun
        while b"--data" not in Path(f"/proc/{process.pid}/cmdline").read_bytes():
            continue
        self.assertEqual(running_pid(node), process.pid)

    def test_another_path(self) -> None:
        """A node that was started by one path to its folder is found by another, and belongs to no other folder."""
        node = self.plan().nodes[0]
        process = self.running(node, "--pidfile", node.pid_file, "--data", node.data)
        while b"--data" not in Path(f"/proc/{process.pid}/cmdline").read_bytes():
            continue
        link = os.path.abspath(self.mktemp())
        os.symlink(os.path.dirname(node.folder), link)
        self.assertEqual(running_pid(evolve(node, folder=f"{link}/{node.name}")), process.pid)
        os.rename(node.folder, f"{node.folder}-moved")
        os.mkdir(node.folder)
        self.assertIsNone(running_pid(node))

    def test_no_pid_file(self) -> None:
        """A process whose pid file is not there yet, because the command that started it was interrupted, is the
        node's: it is neither started twice nor forgotten by `down` (S48)."""
        node = self.plan().nodes[0]
        process = self.running(node, "--pidfile", node.pid_file, "--data", node.data)
        while b"--data" not in Path(f"/proc/{process.pid}/cmdline").read_bytes():
            continue
        os.unlink(node.pid_file)
        self.assertEqual(running_pid(node), process.pid)
        self.assertEqual(signal_and_wait([node], signal.SIGKILL, 60.0), [])
        self.assertIsNone(running_pid(node))

    def test_without_pidfd(self) -> None:
        """A node is stopped on a Python that was built without pid file descriptors, as conda-forge's is."""
        for module, name in ((os, "pidfd_open"), (signal, "pidfd_send_signal")):
            if hasattr(module, name):
                self.patch(module, name, None)
        node = self.plan().nodes[0]
        process = self.running(node, "--data", node.data)
        while b"--data" not in Path(f"/proc/{process.pid}/cmdline").read_bytes():
            continue
        self.assertEqual(signal_and_wait([node], signal.SIGCONT, 0.0), [node])
        self.assertEqual(signal_and_wait([node], signal.SIGTERM, 60.0), [])
        self.assertEqual(process.poll(), -signal.SIGTERM)

    def test_just_killed(self) -> None:
        """`up` right after `kill -9` starts the node again, and not before the former process has given up its port."""
        node = self.written().named("chunk-1")
        os.makedirs(node.folder)
        command = [sys.executable, "-c", SLOW_TO_DIE, str(node.port), node.data]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=node.folder)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        Path(node.pid_file).write_text(str(process.pid), encoding="ascii")
        assert process.stdout is not None
        process.stdout.readline()
        seen = []

        def try_nodes(layout: layouts.Layout, nodes: list[layouts.Node]) -> None:
            seen.append((node in nodes, is_free(node.port)))
            raise CommandFailed("no further")

        self.patch(lifecycle, "try_nodes", try_nodes)
        self.patch(lifecycle, "save_logins", lambda layout: None)
        process.kill()
        self.assertEqual(self.failure("up").message, "no further")
        self.assertEqual(seen, [(True, True)])

    def test_missing_disk(self) -> None:
        """A node whose folder links to a disk that is not mounted says so."""
        layout = self.written()
        os.symlink(f"{self.folder}/unmounted/chunk", layout.named("chunk-1").folder)
        error = self.assertRaises(CommandFailed, start_nodes, layout, [layout.named("chunk-1")])
        self.assertIn("unmounted/chunk, which is missing", error.message)

    def test_foreign_pids(self) -> None:
        """A pid file that outlived its process names nobody, nor does another's process that has the number now."""
        node = self.plan().nodes[0]
        self.assertIsNone(running_pid(node))
        self.running(node, "--data", node.data + "-other")
        self.assertIsNone(running_pid(node))
        for text in ("", "x", "-1", "999999999", str(os.getpid())):
            Path(node.pid_file).write_text(text, encoding="ascii")
            self.assertIsNone(running_pid(node), text)
        self.assertEqual(signal_and_wait([node], 9, 1.0), [])  # type: ignore[arg-type]

    def test_start_that_fails(self) -> None:
        """A node that does not start is told with the last line that it printed."""
        node = self.plan().nodes[0]
        script = "import sys; print('first', flush=True); sys.exit('the port is taken')"
        process = subprocess.Popen([sys.executable, "-c", script], stdout=-1, stderr=subprocess.STDOUT)
        error = self.assertRaises(CommandFailed, started, node, process, 60.0)
        self.assertEqual(error.message, "meta-1 did not start: the port is taken")

    def test_port_taken_since(self) -> None:
        """A port that somebody took between planning and starting is a sentence that names the node."""
        layout = self.plan()
        with socket.create_server(("127.0.0.1", layout.nodes[0].port)):
            error = self.assertRaises(CommandFailed, start_nodes, layout, [layout.nodes[0]])
        self.assertIn(f"the port of meta-1, {layout.nodes[0].port}, is in use", error.message)

    def test_command_line(self) -> None:
        """Each daemon is told its folder, port, name and key, and the metadata nodes."""
        layout = self.plan()
        words = command_line(layout, layout.named("meta-2"))
        self.assertIn("dfs-meta", words)
        peers = ",".join(f"{node.name}={node.address}" for node in layout.of_kind("meta"))
        self.assertEqual(words[words.index("--peers") + 1], peers)
        words = command_line(layout, layout.named("chunk-1"))
        self.assertEqual(words[words.index("--meta") + 1].count(","), 2)
        self.assertEqual(words[words.index("--key-file") + 1], layout.key_file)


class CommandTests(ClusterCase):
    """What goes wrong is a sentence."""

    def test_unknown(self) -> None:
        """A folder without a cluster, and a node that it does not have, are told with exit code 3."""
        for words in (["down"], ["status"], ["kill", "chunk-1"], ["restart", "chunk-1"], ["logs"]):
            self.assertEqual(self.failure(*words).exit_code, 3, words)
        self.written()
        for words in (["kill", "chunk-9"], ["restart", "x"], ["logs", "x"]):
            error = self.failure(*words)
            self.assertEqual(error.exit_code, 3, words)
            self.assertIn("meta-1", error.hint)

    def test_not_running(self) -> None:
        """What does not run cannot be killed, and has no log yet; stopping it is fine."""
        self.written()
        self.assertEqual(self.failure("kill", "chunk-1").exit_code, 1)
        self.assertIn("no log", self.failure("logs").message)
        self.assertEqual(self.successResultOf(self.act("down")), 0)

    def test_end_without_a_sentence(self) -> None:
        """A node that stopped while it started is always told with a reason: a signal, or the error of a traceback."""
        node = self.written().named("chunk-1")
        os.makedirs(node.folder)
        self.assertIn("stopped while it started: it was told to stop", died(node).message)
        Path(node.pid_file).write_text("999999999", encoding="ascii")
        self.assertIn("stopped while it started: it was killed", died(node).message)
        error = Failure(OSError("no way"))
        event = {"log_level": LogLevel.critical, "log_format": "Unhandled", "log_failure": error, "log_time": 0.0}
        for observer in (textFileLogObserver, json_observer):
            with open(node.log, "w", encoding="utf-8") as log:
                observer(log)(event)
                observer(log)({"log_level": LogLevel.info, "log_format": "two\nlines", "log_time": 0.0})
            self.assertRegex(died(node).message, r"started: Unhandled \(.*OSError: no way\)$")

    def test_last_words(self) -> None:
        """What a node said when it stopped is told where its process is missed; what an earlier process said is not."""
        node = self.written().named("meta-1")
        self.assertEqual(exit_entry(node).message, "")
        os.makedirs(node.folder)
        log = Path(node.log)
        start = "2026-01-01T00:00:00+0000 [twisted.scripts._twistd_unix.UnixAppLogger#info] twistd 26 starting up.\n"
        words = "2026-01-01T00:00:01+0000 [dfs.metaserver.server#critical] meta-1 stops: the disk said no\n"
        log.write_text(start + words + "2026-01-01T00:00:02+0000 [-] Server Shut Down.\n", encoding="utf-8")
        self.assertEqual(exit_entry(node).message, "meta-1 stops: the disk said no")
        self.assertIn("meta-1 stopped while it started: meta-1 stops: the disk said no", died(node).message)
        with log.open("a", encoding="utf-8") as file:
            file.write(start)
        self.assertEqual(exit_entry(node).message, "")
        with log.open("a", encoding="utf-8") as file:
            file.write('{"time": 1, "level": "critical", "message": "it \\"ends\\""}\n')
        self.assertEqual(exit_entry(node).message, 'it "ends"')

    def test_removed_node(self) -> None:
        """The cause of its end decides the hint, in both forms of the log.  The words of the message do not."""
        node = self.written().named("meta-1")
        os.makedirs(node.folder)
        for observer in textFileLogObserver, json_observer:
            for cause in ExitCause:
                with open(node.log, "w", encoding="utf-8") as log:
                    Logger(cause.logger_name, observer=observer(log)).critical("it was removed from the cluster")
                self.assertEqual("dfs cluster remove meta-1" in died(node).hint, cause is ExitCause.WAS_REMOVED)

    def test_other_shape(self) -> None:
        """`up` with other numbers than the cluster has is a mistake (exit code 2), not another cluster."""
        self.written()
        error = self.failure("up", "-m", "5")
        self.assertEqual((error.exit_code, "has 3 metadata servers" in error.message), (2, True))

    def test_chunk_servers_leave_first(self) -> None:
        """`dfs cluster remove` takes a chunk server off the list that the cluster has forgotten, and no other."""
        layout = self.written()
        self.patch(changing, "client_of", lambda *_: Nodes("chunk-1"))
        self.assertEqual(self.failure("remove", "chunk-1").exit_code, 2)
        self.assertEqual(layouts.read(self.folder), layout)
        self.assertEqual(self.successResultOf(self.act("remove", "chunk-2")), 0)
        self.assertEqual([node.name for node in layouts.must_read(self.folder).of_kind("chunk")], ["chunk-1"])

    def test_changed_settings(self) -> None:
        """`up` knows which settings of servers are others than those with which the cluster was made."""
        layout = self.written()
        self.assertEqual(changed_settings(layout, {"DFS_REPLICATION": "1", "PATH": "/", "DFS_STATE": "/x"}), {})
        wished = {"DFS_DEAD_AFTER": "7", "DFS_SCRUB_PERIOD": "1d"}
        self.assertEqual(changed_settings(layout, {**wished, "DFS_PARALLEL": "1"}), wished)
        self.assertEqual(changed_settings(evolve(layout, environment=wished), wished), {})

    def test_who_is_not_missed(self) -> None:
        """`up` and `restart` wait for no node that an operator announced as away, or drains (S18)."""
        layout = self.written()
        states = ("alive", "maintenance", "draining", "drained")
        servers = [{"name": f"chunk-{number}", "state": state} for number, state in enumerate(states)]

        async def status(*_: object) -> dict[str, Any]:
            return {"leader": "meta-1", "meta": [], "chunk_servers": servers}

        self.patch(lifecycle, "status_document", status)
        waiting = wait_serving(fake_runtime(), layout, {server["name"] for server in servers})
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(waiting))["leader"], "meta-1")

    def test_servers_too_old(self) -> None:
        """`up` does not wait for running servers that are too old, and says how to replace them (S39)."""

        async def status(*_: object) -> dict[str, Any]:
            raise VersionMismatch("meta-1 runs dfs 0.3.0")

        self.patch(lifecycle, "status_document", status)
        waiting = Deferred.fromCoroutine(wait_serving(fake_runtime(), self.written(), {"meta-1"}))
        failure = self.failureResultOf(waiting, CommandFailed).value
        self.assertRegex(f"{failure.message}; {failure.hint}", "runs dfs 0.3.0; .*dfs cluster down")

    def test_one_start_at_a_time(self) -> None:
        """A second `up` in the same folder says that another one is at work."""
        os.makedirs(self.folder)
        with alone(self.folder):
            self.assertIn("another command", self.failure("up").message)

    def test_open_key(self) -> None:
        """Whatever starts servers warns on stderr of a key or an admin's login that everybody may read."""
        os.makedirs(self.folder)
        for name in ("cluster.key", "admin.login"):
            path = Path(self.folder, name)
            path.touch()
            for mode, warns in ((0o644, True), (0o600, False)):
                path.chmod(mode)
                self.patch(sys, "stderr", errors := io.StringIO())
                with alone(self.folder):
                    self.assertEqual(f"chmod 600 {path}" in errors.getvalue(), warns)

    def test_unwritable_folder(self) -> None:
        """A folder that cannot be made is a sentence."""
        Path(self.folder).write_text("a file", encoding="ascii")
        self.folder += "/cluster"
        self.assertIn("--dir", self.failure("up").hint)


class InitTests(ClusterCase):
    """`dfs init`."""

    def init(self, *words: str) -> Deferred[int]:
        options = parse(["init", "--key-file", self.folder, *words])
        return Deferred.fromCoroutine(init(options, fake_runtime(), self.said.append))

    def test_key(self) -> None:
        """It writes a key that only its owner reads, and tells the id of the cluster that it makes."""
        out = io.StringIO()
        self.patch(sys, "stdout", out)
        self.assertEqual(self.successResultOf(self.init("--json")), 0)
        key = read_key_file(RealDisk(), self.folder)
        self.assertEqual(os.stat(self.folder).st_mode & 0o777, 0o600)
        expected = {"key_file": self.folder, "cluster_id": cluster_id_of(key).hex()}
        self.assertEqual(json.loads(out.getvalue()), expected)

    def test_steps(self) -> None:
        """For people it says what to do next with the very file."""
        self.assertEqual(self.successResultOf(self.init()), 0)
        self.assertIn(f"dfs-meta --key-file {self.folder}", self.said[1])

    def test_never_replaced(self) -> None:
        """A key that is there is never replaced: its cluster could not be opened without it (exit code 4)."""
        self.successResultOf(self.init())
        before = read_key_file(RealDisk(), self.folder)
        error = self.failureResultOf(self.init(), CommandFailed).value
        self.assertEqual(getattr(error, "exit_code", None), 4)
        self.assertEqual(read_key_file(RealDisk(), self.folder), before)

    def test_no_folder(self) -> None:
        """A folder that is missing is a sentence."""
        self.folder += "/no/such"
        self.failureResultOf(self.init(), CommandFailed)
