"""One side of a comparison: a storage system that runs on this machine."""

import hmac
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from hashlib import sha256
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Self

from bench.lab.disks import run
from bench.lab.spinning import RATE, SEEK, SpinningDisk
from dfs.gateway.s3.auth.signature import ALGORITHM, REGION, UNSIGNED, Signature, moment_of
from dfs.gateway.test.links import presign
from dfs.test.harness import DFS, Process, ServeCluster, pause, require, wait
from dfs.test.harness.processes import TIMEOUT, kill_all

BUCKET = "bench"
PRIVATE = "10.77.0.1"  # exists only in the namespace of enter_own_network
UNSORTED = "the emulated disks serve their reads in the order of arrival"  # the help of --unsorted
MARK = f"{BUCKET}/mark"
SETTLING = 1.0  # seconds for the work that follows a start


def enter_own_network(module: str) -> None:
    """Start this program again in a network namespace that has only loopback, with PRIVATE as a further address.  In a
    container, a MinIO of several processes does not start on 127.0.0.0/8.  The program also gets mounts of its own,
    because a disk stays in use while a namespace of another program has a copy of its mount."""
    if "BENCH_OWN_NETWORK" not in os.environ:
        setup = f'ip link set lo up && ip address add {PRIVATE}/32 dev lo && BENCH_OWN_NETWORK=1 exec "$@"'
        unshare = ["unshare", "--net", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
        os.execvp("unshare", [*unshare, "sh", "-c", setup, "sh", sys.executable, "-m", module, *sys.argv[1:]])


def installed(program: str) -> str:
    """Return the absolute path of a program.  Ends the benchmark if it is not on the PATH."""
    if not (path := shutil.which(program)):
        sys.exit(f"{program} is not on the PATH; doc/internals/benchmarks.md says how to install it")
    return os.path.abspath(path)


class Side:
    """A storage system that a benchmark starts, measures and stops.  It is a context manager.  After :meth:`begin` it
    has the bucket BUCKET.

    :param machines: how many disks each machine has.
    :param folder: for the disks, which are then kept.
    :ivar name: as shown in tables.
    """

    name = ""
    port = 9000
    keys = ("bench", "bench-secret")

    def __init__(self, machines: Sequence[int], folder: str = "") -> None:
        self.cluster = ServeCluster(DFS, folder)
        self.cluster.environment = {"PATH": os.environ["PATH"], "HOME": self.cluster.folder}
        self.hosts = [self.cluster.address(number + 1) for number in range(len(machines))]
        self.disks = [[self.path(f"m{at}-d{n}") for n in range(count)] for at, count in enumerate(machines)]
        self.running: list[Process] = []
        self.drives: list[SpinningDisk] = []
        self._mounts: dict[Path, Process] = {}
        self._slowdown = 1

    def __enter__(self) -> Self:
        self.cluster.__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        try:
            kill_all(*self.running)
        finally:
            self.cluster.__exit__()

    @property
    def url(self) -> str:
        return f"http://{self.hosts[0]}:{self.port}"

    def path(self, name: str) -> str:
        """Return the path of a working folder of this name, which is made if it is missing."""
        os.makedirs(path := os.path.join(self.cluster.folder, name), exist_ok=True)
        return path

    def use_spinning_disks(self, slowdown: int = 1, sorts: bool = True) -> None:
        """Mount an emulated spinning disk on the folder of each disk.  Call it before :meth:`begin`.

        :param slowdown: after :meth:`pace_disks`, seeks and transfers take so many times as long as on a real disk.
        :param sorts: the drives sort their waiting reads.
        """
        self._slowdown = slowdown
        self.cluster.at_end((cleanup := ExitStack()).close)
        for disk in (Path(each) for own in self.disks for each in own):
            disk.rmdir()
            self.drives.append(SpinningDisk(disk.parent, disk.name, cleanup, 32 << 30, sorts=sorts))

    def pace_disks(self) -> None:
        """Give the emulated disks the speed at which they are measured."""
        for drive in self.drives:
            drive.set(seek=SEEK * self._slowdown, rate=RATE // self._slowdown)

    @contextmanager
    def quick_disks(self) -> Iterator[None]:
        """Let the emulated disks answer at once during the block, for work that is not measured."""
        for drive in self.drives:
            drive.set(seek=0, rate=0)
        try:
            yield
        finally:
            self.pace_disks()

    def drop_caches(self) -> None:
        """Make the kernel forget the contents of the files on the emulated disks."""
        with self.quick_disks():
            for drive in self.drives:
                drive.drop_cache()

    def restart_cold(self) -> None:
        """Restart the system, so that neither it nor the kernel has a name, an inode or a byte of its disks cached."""
        with self.quick_disks():
            self.wait_for("PUT", MARK)
            self.halt()
            self.launch()
            self.wait_for("GET", MARK)
            pause(SETTLING)
            for drive in self.drives:
                run("mount", "-o", "remount", drive.path)  # forgets the names
                drive.forget(path for path in self.files_read_at_start() if path.is_relative_to(drive.path))

    def halt(self) -> None:
        """Stop the system, and mount its emulated disks anew."""
        self.stop()
        for drive in self.drives:
            self.until(drive.unmount_if_free)
            drive.mount()

    def empty_disk(self, disk: str) -> None:
        """Stop the system, and remove all files of a disk, as if it had been replaced."""
        with self.quick_disks():
            self.stop()
            run("find", disk, "-mindepth", "1", "-delete")

    def files_read_at_start(self) -> list[Path]:
        """Return the files that the system has open.  A walk over the disks would fill the cache of inodes."""
        return [Path(os.path.realpath(link)) for pid in self.pids() for link in Path(f"/proc/{pid}/fd").glob("*")]

    def busy_seconds(self) -> float:
        """Return the seconds that an emulated disk has spent on seeks and transfers, as the mean of all."""
        return sum(drive.counts().busy for drive in self.drives) / max(1, len(self.drives))

    def hide_sha_instructions(self) -> None:
        """Make OpenSSL and Go compute SHA-256 as on an x86 CPU without them.  Call it before :meth:`begin`."""
        self.cluster.environment |= {"OPENSSL_ia32cap": ":~0x20000000", "GODEBUG": "cpu.sha=off"}

    def spawn(self, name: str, *command: str) -> None:
        self.running.append(self.cluster.spawn_logged(name, command))

    def _attempt(self, command: Sequence[str], data: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command, cwd=self.cluster.folder, env=self.cluster.environment, input=data, capture_output=True, text=True,
            check=False, timeout=TIMEOUT,
        )  # fmt: skip

    def succeeds(self, *command: str) -> bool:
        return self._attempt(command).returncode == 0

    def run(self, *command: str, data: str = "") -> str:
        """Run a command that must succeed, and return its output."""
        done = self._attempt(command, data)
        require(done.returncode == 0, f"{' '.join(command)}: {done.stdout}{done.stderr}")
        return done.stdout

    def mount_command(self, folder: str) -> list[str]:
        """Return a command that mounts the system on this folder, and stays in the foreground."""
        raise NotImplementedError

    def remote_mount_command(self, folder: str) -> list[str]:
        """Return such a command for a machine that has none of the disks."""
        return self.mount_command(folder)

    def mount(self, name: str, flags: Sequence[str] = ()) -> Path:
        folder = self.path(name)
        return self.mount_by([*self.mount_command(folder), *flags], Path(folder))

    def mount_by(self, command: Sequence[str], folder: Path) -> Path:
        """Start a command that mounts the system on the folder, and wait until it has."""
        self.spawn(folder.name, *command)
        self._mounts[folder] = self.running[-1]
        self.cluster.at_end(self.succeeds, "umount", "--lazy", str(folder))
        self.until(lambda: os.path.ismount(folder))
        return folder

    def unmount(self, folder: Path) -> None:
        """Unmount a folder, and kill its program."""
        self.run("umount", "--lazy", str(folder))
        self.running.remove(program := self._mounts.pop(folder))
        kill_all(program)

    def logs(self) -> str:
        """Return the end of the output of each of the system's programs."""
        return "\n".join((each.out + each.errors)[-2000:] for each in self.running)

    def until(self, condition: Callable[[], object]) -> None:
        wait(condition, self.name, situation=self.logs)

    def start(self, is_new: bool) -> None:
        """Start all machines."""
        raise NotImplementedError

    def launch(self, is_new: bool = False) -> None:
        """Start all machines, and wait as little as possible."""
        self.start(is_new)

    def begin(self) -> None:
        self.start(is_new=True)
        self.wait_for("PUT", BUCKET)

    def stop(self) -> None:
        while self.running:
            self.running.pop().stop()

    def start_again(self) -> None:
        self.start(is_new=False)
        self.wait_for("PUT", f"{BUCKET}/restarted")

    def settle(self) -> None:
        """Wait until the system has done the work that it put off while it stored objects."""

    def wait_for(self, method: str, name: str) -> None:
        def succeeds() -> bool:
            connection = HTTPConnection(self.hosts[0], self.port, timeout=30)
            try:
                connection.request(method, self.links(method, [name])[0], b"x" if "/" in name else b"")
                return connection.getresponse().status == 200
            except OSError, HTTPException:
                return False
            finally:
                connection.close()

        self.until(succeeds)

    def links(self, method: str, names: list[str]) -> list[str]:
        """Return the path and query of a presigned URL for each name."""
        now = time.time()
        key = self._signing_key(now)
        return [presign(method, self.url, name, self.keys[0], key, now, 3600).removeprefix(self.url) for name in names]

    def signed_fields(
        self, method: str, name: str, body: memoryview | None, query: str = "", more: Mapping[str, str] | None = None
    ) -> str:
        """Return the header lines that sign a request, together with its body if that is given.

        :param query: quoted, and sorted by name.
        :param more: further fields, sorted by name.  Their names come after ``x-amz-date``.
        """
        now = time.time()
        digest = UNSIGNED if body is None else sha256(body).hexdigest()
        fields = {"x-amz-content-sha256": digest, "x-amz-date": moment_of(now), **(more or {})}
        signed = {"host": f"{self.hosts[0]}:{self.port}"} | fields
        names = ";".join(signed)

        signature = Signature(self.keys[0], REGION, moment_of(now), names, digest)
        canonical = signature.canonical_request(method, f"/{name}", query, signed)
        value = signature.sign(self._signing_key(now), "", sha256(canonical).hexdigest())
        credential = f"{self.keys[0]}/{signature.scope}"
        fields["authorization"] = f"{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={value}"
        return "".join(f"{field}: {text}\r\n" for field, text in fields.items())

    def _signing_key(self, now: float) -> bytes:
        key = f"AWS4{self.keys[1]}".encode()
        for part in (moment_of(now)[:8], REGION, "s3", "aws4_request"):
            key = hmac.digest(key, part.encode(), "sha256")
        return key

    def pids(self) -> list[int]:
        return [pid for each in self.running for pid in each.family()]

    def _of_processes(self, name: str) -> list[str]:
        """Read the file of this name in /proc for each process of the system."""
        texts = []
        for pid in self.pids():
            with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
                texts.append(Path(f"/proc/{pid}/{name}").read_text())
        return texts

    def cpu_seconds(self) -> float:
        """Return the CPU seconds that the system's running processes have used."""
        fields = (text.rpartition(")")[2].split() for text in self._of_processes("stat"))
        return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK")

    def memory(self) -> float:
        """Return the proportional set size of all processes of the system, in MiB."""
        texts = self._of_processes("smaps_rollup")
        return sum(int(re.findall(r"^Pss: +(\d+)", text, re.MULTILINE)[0]) for text in texts) / 1024
