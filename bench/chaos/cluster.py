"""Three machines of `dfs serve` with two encrypted disks each, and a mirror to a second cluster."""

import json
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from attrs import define

from bench.chaos.client import FAR_LOGIN
from bench.chaos.journal import BUCKET, COPY
from bench.lab.case import CLIENT, Laboratory
from bench.lab.disks import LoopDisk
from bench.lab.network import HOSTS, address
from dfs.serve.launching import EXIT_TIMEOUT
from dfs.test.harness.processes import Process, end, kill_all, pause, require
from dfs.test.pieces import ROOT

MACHINES = 3
DISKS = 2
SCHEME = "2+2"
SETTINGS = {
    "DFS_DEAD_AFTER": "6",
    "DFS_MACHINE_WAIT": "12",
    "DFS_SUSPECT_AFTER": "3",
    "DFS_HEARTBEAT_INTERVAL": "0.5",
    "DFS_PROBE_INTERVAL": "2",
    "DFS_SETTLE_AFTER": "5",
    "DFS_TRASH": "0",  # soon only versions and snapshots keep what was deleted
    "DFS_READ_GRACE": "5",
}
MIRROR = ("far", f"dfs:{COPY}", "--to", FAR_LOGIN)
SETTLE = 180.0
"""Seconds after a fault within which the cluster must be whole."""
FULL_READ = 900.0
"""Seconds for a command that reads all stored bytes.  The clients store several GB in an hour."""
FULL_READERS = (("fsck", "--repair"), ("fsck", "--deep"), ("mirror", "check"))


@define(eq=False)
class Machine:
    """One machine of the cluster, with its disks.  ``served`` is its `dfs serve`, or None while the machine is off."""

    name: str
    host: int
    disks: list[LoopDisk]
    served: Process | None = None

    def signal(self, number: signal.Signals) -> list[int]:
        """Send a signal to all processes of the machine.  Returns their ids."""
        return self.served.signal(number) if self.served else []


class Cluster(Laboratory):
    """The machines, and the programs that use them.

    :ivar machines: those that belong to the cluster and are not being retired.
    :ivar programs: the clients and the mirror that should be running, by name.
    """

    def __init__(self) -> None:
        super().__init__()
        self.machines: list[Machine] = []
        self.programs: dict[str, subprocess.Popen[bytes]] = {}
        self._machines_made = self._disks_made = 0

    def build(self) -> None:
        """Set up and start the clusters.  Call it after ``make_hosts``."""
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith("AWS_")}
        self.environment |= SETTINGS | {"PYTHONPATH": str(ROOT), "AWS_EC2_METADATA_DISABLED": "true"}
        far_disk = str(self.disk("far").path)
        far = self.start(["--processes", "1", far_disk], self.on(CLIENT), **self._home("far"))
        self.at_end(self.kill_machines, Machine("far", CLIENT, [], far))
        self.ask("disk-key", "create", "disk.key")
        self.environment["DFS_DISK_KEY_FILE"] = f"{self.folder}/disk.key"
        first = self.new_machine()
        self.dir = str(first.disks[0].path)
        self.boot(first)
        self.wait_until_serving(first)
        keys = self.document("login", "--s3", data=b"")
        self.dfs("login", "--key-file", f"{self.dir}/cluster.key")
        self.environment["AWS_ACCESS_KEY_ID"] = keys["access_key_id"]
        self.environment["AWS_SECRET_ACCESS_KEY"] = keys["secret_access_key"]
        self.join(MACHINES - 1)
        self.ask("redundancy", "/", SCHEME, "--yes")
        self.ask("protect", "--at-rest")
        self.s3(f"http://{address(first.host)}:9000", keys, 30).create_bucket(
            Bucket=BUCKET, ObjectLockEnabledForBucket=True
        )
        self.serving(far)
        login = self.ask("user", "add", "near", "--allow", f"{COPY}/:all", **self._home("far"))
        Path(self.folder, FAR_LOGIN).write_text(login)
        self.ask("mirror", "add", MIRROR[0], BUCKET, "--no-history")
        self.ask("mirror", "confirm", MIRROR[0], "--always")
        self.start_mirror()
        self.wait_until_whole()

    # ---- machines

    def home_of(self, name: str) -> str:
        """Return the folder with all that a machine keeps outside its disks."""
        return f"{self.folder}/home-{name}"

    def _home(self, name: str) -> dict[str, str]:
        return dict.fromkeys(("HOME", "XDG_CONFIG_HOME", "DFS_STATE"), self.home_of(name))

    def new_disk(self) -> LoopDisk:
        self._disks_made += 1
        return self.disk(f"disk{self._disks_made}")

    def copy_disks(self, disks: list[LoopDisk]) -> list[LoopDisk]:
        """Copy these disks as they are at one moment, and mount each copy at a path of its own.  The originals may be
        in use.
        """
        copies = [self.new_disk() for _ in disks]
        with ExitStack() as frozen:
            for disk in disks:
                frozen.callback(disk.thaw)
                disk.freeze()
            for copy, disk in zip(copies, disks, strict=True):
                copy.copy_from(disk)
        return copies

    def new_machine(self) -> Machine:
        self._machines_made += 1
        host = min(set(HOSTS) - {CLIENT} - {each.host for each in self.machines})
        self.machines.append(Machine(f"m{self._machines_made}", host, [self.new_disk() for _ in range(DISKS)]))
        return self.machines[-1]

    def join(self, count: int) -> None:
        joining = [self.new_machine() for _ in range(count)]
        for machine in joining:
            self.boot(machine, "--join", self.ask("invite").strip())
        for machine in joining:
            self.wait_until_serving(machine)

    def boot(self, machine: Machine, *flags: str) -> None:
        words = ["--name", machine.name, "--processes", "2", *flags, *(str(disk.path) for disk in machine.disks)]
        machine.served = self.start(words, self.on(machine.host), **self._home(machine.name))
        self.at_end(self.kill_machines, machine)

    def wait_until_serving(self, machine: Machine) -> None:
        served = machine.served
        assert served is not None
        self.until(lambda: served.out or served.process.poll() is not None, f"the start of {machine.name}", SETTLE)
        self.serving(served)

    def kill_machines(self, *machines: Machine) -> None:
        """Send SIGKILL to all processes of these machines."""
        kill_all(*(machine.served for machine in machines if machine.served))
        for machine in machines:
            machine.served = None

    def stop(self, machine: Machine) -> None:
        assert machine.served is not None
        machine.served.process.terminate()
        self.ends_by_itself(machine)

    def ends_by_itself(self, machine: Machine) -> None:
        served = machine.served
        machine.served = None
        assert served is not None
        self.until(lambda: served.process.poll() is not None, f"the end of {machine.name}", EXIT_TIMEOUT + 10)
        require(served.process.returncode == 0, f"{machine.name} ended badly: {served.errors[-2000:]}")

    # ---- clients

    def launch(self, name: str, command: Iterable[str]) -> subprocess.Popen[bytes]:
        with Path(self.folder, f"{name}.err").open("ab") as log:
            process = subprocess.Popen(
                list(command), env=self.environment, cwd=self.folder, stdin=subprocess.PIPE, stdout=log, stderr=log
            )
        assert process.stdin is not None
        self.at_end(process.stdin.close)
        self.at_end(process.wait)
        self.at_end(process.kill)
        return process

    def start_mirror(self) -> None:
        self.programs["mirror"] = self.launch("mirror", self.command("mirror", "run", *MIRROR, "--interval", "2"))

    def kill_mirror(self) -> None:
        end(self.programs.pop("mirror"))

    def start_client(self, name: str, seed: int, start: float) -> None:
        command = [sys.executable, "-m", "bench.chaos.client", name, str(seed), str(start)]
        self.programs[name] = self.launch(name, command)

    def finish_client(self, name: str) -> None:
        """Let a client finish its current work, and wait until it has ended.  Only the time between two operations is
        limited, because the last read of all snapshots grows with the square of the run's length.
        """
        process = self.programs.pop(name)
        assert process.stdin is not None
        process.stdin.close()
        journal = Path(self.folder, f"{name}.jsonl")

        def has_gone_on(length: int) -> bool:
            return process.poll() is not None or _length_of(journal) > length

        while process.poll() is None:
            self.until(partial(has_gone_on, _length_of(journal)), f"the next operation of {name}", SETTLE)
        require(process.returncode == 0, f"{name} failed")

    # ---- questions

    def attempt(self, *argv: str, **changes: str) -> subprocess.CompletedProcess[bytes]:
        """Run a command with the saved login.  Its errors go to a log."""
        usual = self.command_timeout
        self.command_timeout = FULL_READ if argv[:2] in FULL_READERS else usual
        try:
            done = self.run_dfs(*argv, data=b"", **changes)
        finally:
            self.command_timeout = usual
        with Path(self.folder, "commands.err").open("ab") as log:
            log.write(done.stderr)
        return done

    def ask(self, *argv: str, **changes: str) -> str:
        """Run a `dfs` command that must succeed, and return its output."""
        done = self.attempt(*argv, **changes)
        require(done.returncode == 0, f"dfs {' '.join(argv)}: {(done.stdout + done.stderr).decode()[-2000:]}")
        return done.stdout.decode()

    def status(self) -> dict[str, Any]:
        done = self.attempt("status", "--json")
        return json.loads(done.stdout) if done.returncode == 0 else {"meta": [], "chunk_servers": [], "leader": None}

    def situation(self) -> str:
        reports = (["status", "-v"], ["events", "--limit", "30"])
        return "\n".join(self.attempt(*words).stdout.decode() for words in reports)

    def watch(self, seconds: float) -> None:
        """Let time pass, and fail if a program has ended that should be running."""
        pause(seconds)
        running = self.programs | {each.name: each.served.process for each in self.machines if each.served}
        for name, process in running.items():
            require(process.poll() is None, f"{name} has ended by itself")

    def wait_for(self, amiss: Callable[[], str], seconds: float = SETTLE) -> None:
        """Wait until ``amiss`` returns an empty message.  Raises AssertionError with its message after ``seconds``."""
        latest = time.monotonic() + seconds
        while message := amiss():
            if time.monotonic() > latest:
                raise AssertionError(f"after {seconds:.0f} s {message}\n{self.situation()}")
            self.watch(1.0)

    def wait_until_whole(self) -> None:
        for machine in self.machines:
            self.wait_until_serving(machine)
        self.wait_for(self._amiss)

    def _amiss(self) -> str:
        status = self.status()
        if not status["leader"]:
            return "there is no leader"
        disks = sorted((each["state"], (each.get("label") or {}).get("path", "")) for each in status["chunk_servers"])
        if disks != sorted(("alive", str(disk.path)) for each in self.machines for disk in each.disks):
            return f"the disks are {disks}"
        voters = [each["address"] for each in status["meta"] if each["role"] in ("leader", "follower")]
        if not len({each.partition(":")[0] for each in voters}) == len(status["meta"]) == MACHINES:
            return "the members are not three voters on three machines"
        if problems := [each["summary"] for each in status["health"]["problems"]]:
            return f"there are problems: {problems}"
        return "" if self.attempt("fsck").returncode == 0 else "`dfs fsck` finds damage"


def _length_of(path: Path) -> int:
    return path.stat().st_size if path.exists() else 0
