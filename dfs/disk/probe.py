"""A failure detector for disks: it tests a server's data folder periodically, without waiting for a client.

A probe checks that the path still leads to the folder that the server opened.  Then it writes a page to the file
``probe``, syncs it, drops it from the kernel's cache and reads it back.

One bad sector must not condemn a disk.  So a probe that fails is repeated with a new file, which gets other sectors.
If that fails too, the *reference files* decide, which the folder always has.  The disk is read-only if it reads any of
them, and has failed if it reads none.

A full disk is sound: servers report their free space anyway.  An error of the process, such as a lack of descriptors,
says nothing about the disk and changes nothing.
"""

import enum
import errno
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Any

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.disk.errors import DiskError, DiskFull, Locked, NotFound
from dfs.disk.interfaces import IDisk

_log = Logger()

NAME = "probe"
PAGE = 4096
PROBE_TIMEOUT_TICKS = 3
"""Ticks after which a disk that has not answered a probe hangs."""
LONG_TICK_SECONDS = 20.0
"""Seconds.  A longer interval is cut into ticks of at least this length, so that a disk can spin up within
PROBE_TIMEOUT_TICKS."""
SUSPECT_AFTER_SECONDS = 5.0
"""Seconds for which a call waits for the disk until that is a reason to probe it."""
SPIN_DOWN_INTERVAL = 300.0
"""Seconds between two probes from which a disk may spin down."""
PROCESS_ERRORS = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOMEM))


class DiskState(enum.IntEnum):
    """The health of a disk.  READ_ONLY: the disk refuses writes and still reads.  FAILED: it fails reads too, is gone,
    or hangs.
    """

    SOUND = 1
    READ_ONLY = 2
    FAILED = 3


@frozen
class Condition:
    """The state of a disk, with the reason if it is not sound.

    :ivar reason: why it is not sound, in a few words.
    :ivar is_gone: the path does not lead to the folder that was opened.
    :ivar is_remounted: it leads to another data folder, as after the disk was mounted again.  The lock and the open
        files of this process belong to the former mount, so only a new process can use it.
    """

    state: DiskState
    reason: str = ""
    is_gone: bool = False
    is_remounted: bool = False


SOUND = Condition(DiskState.SOUND)


class Probe:
    """Tests whether a folder's disk can still be written and read.  Everything here blocks, also the constructor, which
    raises DiskError.

    :param lock: the name of the lock file that this process holds in the folder.
    :param reference_files: names of files in the folder.  The first is always there, and no other folder has it.
    :ivar device: the number of the file system.  Folders of one machine with the same number share their space.
    """

    def __init__(self, disk: IDisk, folder: str, lock: str, reference_files: Sequence[str]) -> None:
        self._disk = disk
        self.folder = folder
        self._lock = lock
        self._reference_files = reference_files
        found = disk.stat(folder)
        self.device = found.device
        self._inode = found.inode
        self._count = 0

    def run(self) -> Condition | None:
        """Probe the disk, and return its condition, or None if an error of this process prevented the test."""
        try:
            return self.gone() or self._exercise()
        except DiskError as error:
            return None if error.errno in PROCESS_ERRORS else Condition(DiskState.FAILED, error.reason)

    def gone(self) -> Condition | None:
        """Check that the path still leads to the folder that was opened.  Returns a failed Condition if not, else None.
        Raises DiskError.
        """
        try:
            found = self._disk.stat(self.folder)
            self._disk.stat(f"{self.folder}/{self._reference_files[0]}")
        except NotFound:
            return Condition(DiskState.FAILED, "the folder is gone: it was unmounted, moved or deleted", is_gone=True)
        except DiskError as error:
            if error.path == self.folder:
                raise
            return None  # the reference file may lie on a bad sector

        if (found.device, found.inode) == (self.device, self._inode):
            return None
        try:
            self._disk.lock(f"{self.folder}/{self._lock}").release()
        except Locked:  # by this process: some file systems do not keep their inode numbers
            return None
        return Condition(DiskState.FAILED, "the folder was mounted again or replaced", is_gone=True, is_remounted=True)

    def _exercise(self) -> Condition:
        path = f"{self.folder}/{NAME}"
        with suppress(DiskError):
            self._round_trip(path)
            return SOUND

        # One bad sector must not condemn the disk, so try a new file, which gets other sectors.
        try:
            with suppress(NotFound):
                self._disk.unlink(f"{path}.spare")
            self._round_trip(f"{path}.spare")
        except DiskError as error:
            if error.errno in PROCESS_ERRORS:
                raise
            self._read_a_reference_file()
            return SOUND if isinstance(error, DiskFull) else Condition(DiskState.READ_ONLY, error.reason)
        with suppress(DiskError):  # the next probe then takes the same detour
            self._disk.rename(f"{path}.spare", path)
        return SOUND

    def _round_trip(self, path: str) -> None:
        self._count += 1
        page = self._count.to_bytes(8, "big") * (PAGE // 8)
        with closing(self._disk.open(path, create=True)) as file:
            file.pwrite([page], 0)
            file.sync()
            file.distrust_cache()
            if file.pread(PAGE, 0) != page:
                raise DiskError(path, "it returns other bytes than were written", errno.EIO)

    def _read_a_reference_file(self) -> None:
        """Read one of the reference files, bypassing the cache.  Raises the first one's DiskError if the disk reads
        none.
        """
        errors = []
        for name in self._reference_files:
            try:
                with closing(self._disk.open(f"{self.folder}/{name}", writable=False)) as file:
                    file.distrust_cache()
                    file.pread(PAGE, 0)
                return
            except DiskError as error:
                errors.append(error)
        raise errors[0]


class DiskWatch:
    """Probes a disk periodically, one probe at a time, and detects a probe that hangs.  Used on the reactor thread.

    A hang is counted in ticks and not in seconds, so a process that was suspended does not blame its disk.

    A long interval lets a disk rest, and must not hide one that hangs in use or has come back.  So a disk that is in
    doubt, or is not sound, is probed at each tick.

    :param run: calls a function on a thread that does nothing else, because a hanging disk takes all other threads.
    :param interval: seconds between two probes of a sound disk.
    :param found: called after each probe, and at each tick while the disk hangs.
    :ivar tick_length: seconds between two calls of :meth:`tick`.
    :ivar is_in_doubt: returns whether ordinary calls wait for the disk, or have failed.
    """

    def __init__(
        self, probe: Probe, run: Callable[..., Deferred[Any]], interval: float, found: Callable[[Condition], None]
    ) -> None:
        self.probe = probe
        self.interval = interval
        self.condition = SOUND
        self._run = run
        self._notify = found
        self._interval_ticks = max(1, int(interval // LONG_TICK_SECONDS))
        self._rested_ticks = 0
        self.tick_length = length = interval / self._interval_ticks
        self.is_in_doubt: Callable[[], bool] = bool
        self._hangs = Condition(
            DiskState.FAILED, f"it has not answered for more than {PROBE_TIMEOUT_TICKS * length:g} s"
        )
        self._ticks: int | None = None  # since the running probe began
        self._waiting: list[Deferred[Condition]] = []  # for the running probe
        self._next: list[Deferred[Condition]] = []  # for the one after it

    def tick(self, ticks: int = 1) -> None:
        """Advance by ``ticks`` periods of :attr:`tick_length`, and start or time out a probe."""
        self._rested_ticks += ticks
        if self._ticks is None:
            if self._rested_ticks >= self._interval_ticks or self.condition != SOUND or self.is_in_doubt():
                self._begin()
            return
        self._ticks += 1
        if self._ticks >= PROBE_TIMEOUT_TICKS:
            waiting = self._waiting + self._next
            self._waiting = []
            self._next = []
            self._found(self._hangs, waiting)

    def check(self) -> Deferred[Condition]:
        """Probe the disk now.  Fires with the result of a probe that begins after this call, or once the disk is known
        to hang.
        """
        checked: Deferred[Condition] = Deferred()
        self._next.append(checked)
        if self._ticks is None:
            self._begin()
        return checked

    def probe_between_ticks(self) -> None:
        """Begin a probe, unless one is running.  It has no less time to answer than one that a tick begins."""
        if self._ticks is None:
            self._begin(ticks=-1)

    def _begin(self, ticks: int = 0) -> None:
        self._ticks = ticks
        self._waiting = self._next
        self._next = []
        self._rested_ticks = 0
        self._probing = Deferred.fromCoroutine(self._probe())

    async def _probe(self) -> None:
        try:
            found: Condition | None = await self._run(self.probe.run)
        except Exception:  # noqa: BLE001 - a defect here must not look like a disk that hangs
            _log.failure("a probe of {folder} failed", folder=self.probe.folder)
            found = None
        waiting = self._waiting
        self._waiting = []
        self._ticks = None
        self._found(found or self.condition, waiting)
        if self._next and self._ticks is None:
            self._begin()

    def _found(self, condition: Condition, waiting: list[Deferred[Condition]]) -> None:
        if condition != self.condition:
            self.condition = condition
            if condition.state is DiskState.SOUND:
                _log.info("the disk of {folder} works again", folder=self.probe.folder)
            else:
                _log.critical("the disk of {folder} {what}", folder=self.probe.folder, what=describe(condition))
        self._notify(condition)
        for each in waiting:
            each.callback(condition)


def describe(condition: Condition) -> str:
    """Describe a disk that is not sound, in words that follow "the disk" in a message."""
    return f"{'has failed' if condition.state is DiskState.FAILED else 'takes no more writes'}: {condition.reason}"
