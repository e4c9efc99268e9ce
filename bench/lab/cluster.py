"""A cluster set up as doc/install.md says: metadata on hosts 1 to 3, chunks on 1 to 4, the client on 5."""

from __future__ import annotations

import filecmp
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bench.lab.network import HOSTS, Network, address

MIB = 1 << 20
META, CHUNK, CLIENT = (1, 2, 3), (1, 2, 3, 4), 5
NEAR, FAR = (1, 2, CLIENT), (3, 4)
PROGRAMS = Path(sys.executable).parent
TRANSFER = (sys.executable, "-P", str(Path(__file__).with_name("transfer.py")))
LONGEST = 300.0  # seconds for any step


def wait_until(condition: Callable[[], object], interval: float = 0.5) -> None:
    """Raises TimeoutError."""
    deadline = time.monotonic() + LONGEST
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {LONGEST:g} s for {condition}")
        threading.Event().wait(interval)


class Cluster:
    """Runs until ``cleanup`` ends it.  Transfers carry the file that :meth:`make_file` made, and return seconds."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.network = Network(folder, cleanup)
        self.folder, self._cleanup = folder, cleanup
        meta = {f"meta-{host}": f"{address(host)}:7000" for host in META}
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("DFS_")}
        self._environment |= {"DFS_META": ",".join(meta.values()), "DFS_STATE": str(folder / "state")}
        self._environment["XDG_CONFIG_HOME"] = str(folder / "config")  # where the login is kept
        self.dfs("init", "--key-file", "key").check_returncode()
        for host in META:
            self._serve(host, "meta", "--listen", "tcp:7000", "--peers", ",".join(map("=".join, meta.items())))
        for host in CHUNK:
            self._serve(host, "chunk", "--listen", "tcp:7100", "--advertise", f"{address(host)}:7100")
        self.dfs("login", "--key-file", "key").check_returncode()
        wait_until(lambda: self.dfs("status").stdout.count("alive") >= len(CHUNK))

    def _start(self, host: int, command: Sequence[str | Path], **streams: Any) -> subprocess.Popen[str]:
        command = [*self.network.on(host), *command]
        process = subprocess.Popen(command, cwd=self.folder, env=self._environment, text=True, **streams)
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)
        return process

    def _serve(self, host: int, kind: str, *flags: str) -> None:
        name = f"{kind}-{host}"
        words = f"-n --pidfile= dfs-{kind} --key-file key --data {name} --node-id {name}".split()
        with open(self.folder / f"{name}.log", "w") as log:
            self._start(host, [PROGRAMS / "twistd", *words, *flags], stdout=log, stderr=log)

    def dfs(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run the command on the client's host."""
        process = self._start(CLIENT, [PROGRAMS / "dfs", *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output = process.communicate(timeout=LONGEST)
        return subprocess.CompletedProcess(words, process.returncode, *output)

    def second_site(self) -> list[str]:
        """Start another cluster on the client's host.  Returns the flags that name it."""
        flags = ["--dir", "second"]
        self._cleanup.callback(self.dfs, "cluster", "down", *flags)
        self.dfs("cluster", "up", "--no-gateway", "-m", "1", "-s", "3", *flags).check_returncode()
        return flags

    def leader(self) -> int:
        """Its host."""
        return int(json.loads(self.dfs("status", "--json").stdout)["leader"].removeprefix("meta-"))

    def make_file(self, size: int) -> None:
        with open(self.folder / "file", "wb") as file:
            file.writelines(os.urandom(min(MIB, size - offset)) for offset in range(0, size, MIB))
            os.fsync(file)

    def _begin(self, host: int, *words: str) -> subprocess.Popen[str]:
        process = self._start(host, [*TRANSFER, *words], stdout=subprocess.PIPE)
        assert process.stdout is not None
        os.read(process.stdout.fileno(), 1)
        return process

    def _seconds(self, process: subprocess.Popen[str]) -> float:
        output, _ = process.communicate(timeout=LONGEST)
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, process.args)
        return float(output)

    def upload(self, name: str, vanishing: int | None = None) -> float:
        """:param vanishing: a host whose packets are all lost once a third of the file is sent."""
        third = self.network.sent([CLIENT]) + (self.folder / "file").stat().st_size // 3
        process = self._begin(CLIENT, "upload", "file", name)
        if vanishing is not None:
            wait_until(lambda: self.network.sent([CLIENT]) > third or process.poll() is not None, 0.01)
            self.network.path([vanishing], HOSTS, loss=1)
        return self._seconds(process)

    def download(self, name: str) -> float:
        """Raises AssertionError unless the bytes are those of the file."""
        seconds = self._seconds(self._begin(CLIENT, "download", name, "copy"))
        if not filecmp.cmp(self.folder / "file", self.folder / "copy", shallow=False):
            raise AssertionError(f"{name} came back with other bytes")
        (self.folder / "copy").unlink()
        return seconds

    def socket_copy(self) -> float:
        """From the client to host 1."""
        self._begin(1, "listen", address(1))
        return self._seconds(self._begin(CLIENT, "send", address(1), "file"))


@contextmanager
def laboratory() -> Iterator[Cluster]:
    """A new cluster on a sound network.  Raises NotPermitted."""
    with tempfile.TemporaryDirectory(prefix="dfs-lab-") as folder, ExitStack() as cleanup:
        former = signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the hosts are removed then too
        cleanup.callback(signal.signal, signal.SIGTERM, former)
        yield Cluster(Path(folder), cleanup)
