"""Emulated spinning disks: ext4 on a loop device over ``spinning.c``.  Needs root, a C compiler and FUSE.

disk = SpinningDisk(folder, "disk1", cleanup, size=4 << 30)      # serve `disk.path`
disk.set(seek=0, rate=0)                                         # fill it quickly
disk.set()                                                       # 10 ms a seek and 180 MB/s again
disk.drop_cache()
before = disk.counts()
...
seeks = (disk.counts() - before).read_seeks
"""

import ctypes
import mmap
import os
import shutil
import signal
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import attrs

from bench.lab.disks import SIZE, LoopDisk, run
from bench.lab.network import NotPermitted

MICROSECONDS = 1_000_000
SEEK = 0.010
RATE = 180_000_000
KNOBS = ("seek", "rate", "stall_every", "next_stall", "spin_up", "flush")


@attrs.frozen
class Counts:
    """The counters of an emulated disk.  Subtract two of them for the time between.

    :ivar write_extents: runs of adjacent writes between two flushes.
    :ivar busy: seconds spent on seeks and transfers, without stalls and spin-ups.
    """

    reads: int
    read_seeks: int
    writes: int
    write_extents: int
    flushes: int
    bytes_read: int
    bytes_written: int
    busy: float
    stalls: int
    spin_ups: int

    def __sub__(self, earlier: Counts) -> Counts:
        return Counts(*(now - then for now, then in zip(attrs.astuple(self), attrs.astuple(earlier), strict=True)))

    @property
    def requests(self) -> int:
        """The sum of reads, writes and flushes.  Any of these would wake a sleeping disk."""
        return self.reads + self.writes + self.flushes


class Panel(ctypes.Structure):
    """The settings and counters that are shared with the emulated drive: `struct panel` of spinning.c."""

    _fields_ = [(name, ctypes.c_int64) for name in (*KNOBS, *attrs.fields_dict(Counts))]


class SpinningDisk(LoopDisk):
    """An emulated spinning disk with a file system.  It begins with the defaults of :meth:`set`.  Raises
    NotPermitted.

    :param sorts: the drive sorts its waiting reads.  Otherwise it serves them in the order of arrival.
    """

    def __init__(
        self, folder: Path, name: str, cleanup: ExitStack, size: int = SIZE, kind: str = "ext4", sorts: bool = True
    ) -> None:
        self._sorts = sorts
        self._program = folder / "spinning"
        if not self._program.exists():
            if not shutil.which("cc"):
                raise NotPermitted("a spinning disk needs a C compiler")
            run("cc", "-O2", "-o", self._program, Path(__file__).with_name("spinning.c"), "-lm")
        self._drive = folder / f"{name}.drive"
        self._panel_file = folder / f"{name}.panel"
        self._drive.touch()
        self._panel_file.write_bytes(bytes(ctypes.sizeof(Panel)))
        with self._panel_file.open("r+b") as file:
            self._panel = Panel.from_buffer(mmap.mmap(file.fileno(), 0))
        super().__init__(folder, name, cleanup, size, kind)
        self.set()

    def set(self, seek: float = SEEK, rate: int = RATE, stall_every: float = 0, flush: float = 0) -> None:
        """Set all knobs; those that are not given return to their defaults.

        :param rate: bytes a second, or 0 for no limit.
        :param stall_every: the mean time from one stall to the next, or 0.  A stall holds a flush for 2 to 8 s.
        :param flush: seconds that every flush takes besides, and holds up the requests behind it.
        """
        self._panel.rate = rate
        self._panel.flush = round(flush * MICROSECONDS)
        self._panel.seek = round(seek * MICROSECONDS)
        self._panel.stall_every = round(stall_every * MICROSECONDS)

    def spin_down(self, spin_up: float = 12) -> None:
        """Spin the disk down, so that its next request of any kind waits for ``spin_up`` seconds."""
        self._panel.spin_up = round(spin_up * MICROSECONDS)

    def stall(self, seconds: float) -> None:
        """Make the next flush, and all requests behind it, wait for ``seconds``."""
        self._panel.next_stall = round(seconds * MICROSECONDS)

    @contextmanager
    def hanging(self) -> Iterator[None]:
        """Let the disk answer nothing while the block runs.  Not even SIGKILL ends a thread that looks a name up on
        it."""
        for step in "--freeze", "--unfreeze":  # the journal lets go of the blocks of folders
            run("fsfreeze", step, self.path)
        run("mount", "-o", "remount", self.path)  # forgets the names
        with open(self.device, "rb") as device:
            os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def counts(self) -> Counts:
        counted = {name: getattr(self._panel, name) for name in attrs.fields_dict(Counts)}
        return Counts(**counted | {"busy": counted["busy"] / MICROSECONDS})

    def drop_cache(self) -> None:
        """Write back and forget the cached contents of its files.  The caches of other disks stay."""
        self.forget(Path(top, name) for top, _, names in os.walk(self.path) for name in names)  # folders may vanish

    def forget(self, files: Iterable[Path]) -> None:
        """Write back and forget the cached contents of these files, and the blocks of the file system itself."""
        run("sync", "--file-system", self.path)
        for path in (*filter(Path.is_file, files), Path(self.device)):
            with suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def _attach(self) -> None:
        # A real drive does not wait for the host's processors.
        words: list[str | Path] = ["nice", "-n", "-20", self._program, self.image, self._drive, self._panel_file]
        self._process = subprocess.Popen([*words, "sorted" if self._sorts else "unsorted"], stdout=subprocess.PIPE)
        assert self._process.stdout
        with self._process.stdout as output:
            if not output.readline():
                self._process.wait()
                raise NotPermitted("a spinning disk needs root and FUSE")
        try:
            # Only with direct I/O does a loop device pass on a request before the last one is answered.
            direct = "on" if self._sorts else "off"
            self.device = run("losetup", "--find", "--show", f"--direct-io={direct}", self._drive)
        except OSError, subprocess.CalledProcessError:
            self._stop_drive()
            raise

    def _detach(self) -> None:
        if self.device:
            super()._detach()
            self._stop_drive()

    def _stop_drive(self) -> None:
        run("umount", "--lazy", self._drive)
        try:
            self._process.wait(10)
        except subprocess.TimeoutExpired:  # a file is still open on it, and sees the disk fail
            self._process.kill()
            self._process.wait()
