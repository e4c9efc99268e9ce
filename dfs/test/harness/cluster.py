"""A real cluster in a folder, driven as a user would: by the `dfs` command and by signals."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

from dfs.cli.cluster.config import claim, read
from dfs.cli.cluster.processes import running_pid
from dfs.test.harness.fork import COMMAND, in_place
from dfs.test.harness.processes import TIMEOUT, WAIT_TIMEOUT, Process, end, require, wait

DFS = (sys.executable, "-m", "dfs.cli.entry")
"""The command of this tree, as it starts when it is installed."""
LOGS = ("*.out", "*.err", "*.log", "state/*.log", "cluster*/*/*.log")
"""Where in a cluster's folder its programs write."""


class Cluster:
    """Use it with ``with``, which ends all that it has started.  What goes wrong raises AssertionError.

    :param folder: is kept at the end.  Without it the cluster has a temporary one.
    :ivar dfs_program: the words that start `dfs`, such as those of another release.  With the default, the command is
        a fork of this process, which is much quicker.
    :ivar environment: of all its programs.  It has none of the caller's DFS_ settings or logins.
    :ivar dir: what commands get as --dir.
    """

    command_timeout = TIMEOUT

    def __init__(self, dfs_program: Sequence[str] = COMMAND, folder: str = "") -> None:
        self.dfs_program = dfs_program
        self.folder = folder or tempfile.mkdtemp(prefix="dfs-cluster-")
        self.dir = os.path.join(self.folder, "cluster")
        self.environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("DFS_")},
            "DFS_STATE": os.path.join(self.folder, "state"),
            "XDG_CONFIG_HOME": os.path.join(self.folder, "config"),
        }
        self._exits, self._claims, self._claimed = ExitStack(), ExitStack(), set[int]()
        self.at_end(self._claims.close)
        if not folder:
            self.at_end(shutil.rmtree, self.folder, ignore_errors=True)
        if kept := os.environ.get("KEEP_LOGS_IN"):
            self.at_end(self._keep_logs, Path(kept, os.path.basename(self.folder)))
        self.at_end(self._stop_nodes)

    def __enter__(self) -> Self:
        former = signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
        self.at_end(signal.signal, signal.SIGTERM, former)
        return self

    def __exit__(self, *_: object) -> None:
        self._exits.close()

    def at_end(self, function: Callable[..., object], *arguments: Any, **options: Any) -> None:
        """Call the function at the end, before those that were given earlier."""
        self._exits.callback(function, *arguments, **options)

    def _keep_logs(self, target: Path) -> None:
        for log in (path for pattern in LOGS for path in Path(self.folder).glob(pattern)):
            target.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(log, target / "-".join(log.relative_to(self.folder).parts))

    def _stop_nodes(self) -> None:
        left = self.stop_all()
        require(not left, f"these servers did not stop: {left}")

    def stop_all(self) -> list[str]:
        """Wake and stop every node; the names of those that stay."""
        running = [pid for pid in self.pids().values() if pid is not None]
        for pid in running:
            os.kill(pid, signal.SIGCONT)
        if running or os.path.exists(os.path.join(self.dir, "gateway")):
            self.run_dfs("cluster", "down", "--dir", self.dir)
        return [name for name, pid in self.pids().items() if pid is not None]

    # ---- any program -----------------------------------------------------------------------

    def spawn(self, command: Sequence[str], **options: Any) -> subprocess.Popen[bytes]:
        """Start a program in the folder.  It is killed at the end.  The options are those of Popen."""
        options = {"env": self.environment, "cwd": self.folder, **options}
        process = subprocess.Popen(command, preexec_fn=in_place(command, options["env"]), **options)
        self.at_end(end, process)
        return process

    def spawn_logged(self, name: str, command: Sequence[str], **options: Any) -> Process:
        """Start a program that writes to NAME.out and NAME.err."""
        out, errors = (Path(self.folder, f"{name}.{stream}") for stream in ("out", "err"))
        with out.open("wb") as stdout, errors.open("wb") as stderr:
            process = self.spawn(command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, **options)
        return Process(process, out, errors)

    def execute(
        self, command: Sequence[str], data: bytes | None = None, **changes: str
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a program in the folder, to its end."""
        environment = {**self.environment, **changes}
        return subprocess.run(
            command, preexec_fn=in_place(command, environment), env=environment, cwd=self.folder, input=data,
            capture_output=True, check=False, timeout=self.command_timeout,
        )  # fmt: skip

    # ---- the command -----------------------------------------------------------------------

    def command(self, *words: str) -> list[str]:
        """The command line of `dfs`."""
        return [*self.dfs_program, *words]

    def begin(self, *words: str, **options: Any) -> subprocess.Popen[bytes]:
        """Start a command on the cluster and go on."""
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return self.spawn(self.command(*words, "--dir", self.dir), **pipes, **options)

    def run_dfs(self, *words: str, data: bytes | None = None, **changes: str) -> subprocess.CompletedProcess[bytes]:
        """Run a command to its end."""
        return self.execute(self.command(*words), data, **changes)

    def dfs(self, *words: str, code: int = 0, data: bytes | None = None, **changes: str) -> str:
        """Run a command on the cluster; what it printed.  Fails unless it ends with ``code``."""
        try:
            done = self.run_dfs(*words, "--dir", self.dir, data=data, **changes)
        except subprocess.TimeoutExpired as error:
            late = f"dfs {' '.join(words)} did not end within {error.timeout:.0f} s"
            raise AssertionError(f"{late}\n{self.situation()}") from None
        said = f"{done.stdout[-500:]!r} {done.stderr.decode()[-2000:]}"
        require(done.returncode == code, f"dfs {' '.join(words)} ended with {done.returncode}, not {code}: {said}")
        if code:
            require(b"Traceback" not in done.stderr, done.stderr.decode())
            return done.stderr.decode()
        if words[:2] in (("cluster", "up"), ("cluster", "add")):
            self.claim_ports()
        return done.stdout.decode()

    def ends(self, process: subprocess.Popen[bytes], code: int = 0) -> str:
        """Wait for a command that was begun; what it printed."""
        out, error = process.communicate(timeout=self.command_timeout)
        said = error.decode()
        require(process.returncode == code, f"{process.args!r} ended with {process.returncode}: {said[-2000:]}")
        require("Traceback" not in said, said)
        return out.decode("utf-8", "surrogateescape")

    def together(self, *commands: tuple[str, ...], code: int = 0) -> list[str]:
        """Run commands at the same time; what they printed.  Fails unless each ends with ``code``."""
        return [self.ends(process, code) for process in [self.begin(*words) for words in commands]]

    def document(self, *words: str, **options: Any) -> Any:
        """The one JSON document of a command."""
        return json.loads(self.dfs(*words, "--json", **options))

    # ---- the cluster -----------------------------------------------------------------------

    def up(self, meta: int = 3, chunks: int = 4, **settings: str) -> None:
        """Start it."""
        self.environment.update(settings)
        self.dfs("cluster", "up", "--no-gateway", "-m", str(meta), "-s", str(chunks))

    def claim_ports(self) -> bool:
        """Hold the ports until the end, so that no other cluster gets that of a server which was killed here.

        Returns whether it holds them all."""
        ports = layout.ports if (layout := read(self.dir)) else ()
        for port in set(ports) - self._claimed:
            if claimed := claim(port):
                self._claims.enter_context(claimed)
                self._claimed.add(port)
        return self._claimed.issuperset(ports)

    def nodes(self) -> dict[str, dict[str, Any]]:
        """By name: name, kind, address, pid."""
        return {node["name"]: node for node in self.document("cluster", "status")["nodes"]}

    def meta_addresses(self) -> str:
        """What a client connects to."""
        return ",".join(node["address"] for node in self.nodes().values() if node["kind"] == "meta")

    def pids(self) -> dict[str, int | None]:
        """By node name, from the pid files; empty before the cluster is there."""
        layout = read(self.dir)
        return {node.name: running_pid(node) for node in layout.nodes} if layout is not None else {}

    def signal(self, name: str, number: signal.Signals) -> None:
        """Send a node's process a signal."""
        pid = self.pids()[name]
        assert pid is not None, name
        os.kill(pid, number)

    def kill(self, *names: str) -> None:
        """SIGKILL, all at once."""
        pids = self.pids()
        for name in names:
            pid = pids[name]
            assert pid is not None, name
            os.kill(pid, signal.SIGKILL)

    def heal(self) -> None:
        """Start whatever does not run, and wait until all serve."""
        self.dfs("cluster", "up", "--no-gateway")

    def leader(self) -> str:
        """Wait until there is one."""
        return str(self.until(lambda: self.document("status")["leader"], "a leader"))

    def until(self, condition: Callable[[], Any], what: str, patience: float = WAIT_TIMEOUT) -> Any:
        """Ask until the answer is true, and return it.  A failure shows the state of the cluster."""
        return wait(condition, what, patience, situation=self.situation)

    def situation(self) -> str:
        """What the cluster says of itself, for the reader of a failure."""
        words = (("status", "-v"), ("fsck",), ("events", "--limit", "60"))
        return "\n".join(self.run_dfs(*each, "--dir", self.dir).stdout.decode() for each in words)
