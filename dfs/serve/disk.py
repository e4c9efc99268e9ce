"""One folder that was named on the command line.

Only the folder's own thread touches it, so a disk that hangs delays nothing else. The rest of `dfs serve` reads
:attr:`Disk.contents`, sets :attr:`Disk.record`, and never waits for the disk.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shlex
import shutil
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from itertools import chain, count

from attrs import evolve, field, frozen
from twisted.internet.defer import Deferred

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files.encryption import is_encrypted
from dfs.client.logins import ADMIN_FILE
from dfs.disk.errors import DiskError
from dfs.disk.keys import DiskKeys, WrongKey
from dfs.disk.marks import LOG_MARK
from dfs.disk.real import RealDisk, space_of
from dfs.metaserver.cluster import ballast
from dfs.protocol.errors import DFSError
from dfs.protocol.security import sealing
from dfs.protocol.security.ring_store import RingStore
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import DISK_FILE, KEY_FILE
from dfs.runtime.owners import name_of
from dfs.serve import record as records
from dfs.serve.mounts import FileSystem, Hardware, file_system_of, hardware_of
from dfs.serve.record import CHUNKS, METADATA, DiskRecord

LOOK_INTERVAL = 1.0
HANGS_AFTER = 10.0  # seconds without an answer
RECOVER_FILE = "recover.requested"
SET_ASIDE = f"{METADATA}.before-recovery"
IN_USE = "is in use by another `dfs serve`"
LEFT_LOCKED = "is still locked by a `dfs serve` that has ended but hangs on it: check the disk and its cable"


@frozen
class FolderContents:
    """What a folder holds: a ``record`` and its ``key``, a ``problem``, or nothing.

    :ivar problem: the end of a sentence that begins with the folder's path.
    :ivar inode: device and inode of the folder. It changes when another file system is mounted there.
    :ivar is_sealed: its cluster key is sealed with a disk key. Without a ``key`` that is not the one that was given.
    :ivar is_plain: its chunk server's folder was formatted without encryption.
    :ivar is_unwritable: it has nothing in it, and this user may not write it.
    :ivar is_full: too little is free for a member to start.
    """

    path: str
    file_system: FileSystem = field(factory=lambda: FileSystem("/", ""))
    inode: tuple[int, int] | None = None
    record: DiskRecord | None = None
    key: bytes = field(default=b"", repr=False)
    problem: str = ""
    wants_recovery: bool = False
    is_sealed: bool = False
    is_plain: bool = False
    is_unwritable: bool = False
    is_full: bool = False
    hardware: Hardware = Hardware()

    @property
    def is_empty(self) -> bool:
        return self.record is None and not self.problem


def look(path: str, runtime: Runtime, keys: DiskKeys | None = None) -> FolderContents:
    """Blocks."""
    try:
        path = os.path.realpath(path)
        file_system = file_system_of(path)
        try:
            status, names = os.stat(path), set(os.listdir(path))
        except FileNotFoundError:
            return FolderContents(path, file_system)
        inode = status.st_dev, status.st_ino
        if DISK_FILE not in names:
            is_unwritable = not names and not os.access(path, os.W_OK | os.X_OK)
            problem = _why_unusable(path, names)
            return FolderContents(path, file_system, inode, problem=problem, is_unwritable=is_unwritable)
        with open(os.path.join(path, DISK_FILE), "rb") as file:
            record = records.decode(file.read(records.MAX_FILE))
        seen = FolderContents(path, file_system, inode, record, wants_recovery=RECOVER_FILE in names)
        if record.is_retired:
            return seen
        seen = evolve(seen, hardware=hardware_of(file_system.device), is_full=_is_full(path))
        is_sealed = bool(sealing.sealed_content(f"{path}/{KEY_FILE}"))
        return evolve(seen, key=_newest_key(path, runtime, keys), is_sealed=is_sealed, is_plain=_is_plain(path))
    except WrongKey as error:
        return FolderContents(path, problem=f"cannot be opened: {error}", is_sealed=True)
    except OSError as error:
        cure = f": {_take_over(path)}" if error.errno == errno.EACCES else ""
        return FolderContents(path, problem=f"cannot be read: {error.strerror}{cure}")
    except (DiskError, DFSError) as error:
        cure = f"copy it from another disk with `sudo cp -p OTHER_DISK/{KEY_FILE} {shlex.quote(path)}`"
        if isinstance(error, DiskError) and error.errno == errno.EACCES:
            cure = _take_over(path)
        return FolderContents(path, problem=f"has no usable key ({error}): {cure}")
    except ValueError as error:
        return FolderContents(path, problem=f"has a {DISK_FILE} that {error}")


def _chown(*words: str, path: str) -> str:
    user = name_of(os.geteuid()).removeprefix("user ")  # chown takes the bare number of a user without a name
    return shlex.join(["sudo", "chown", *words, user, path])


def _take_over(path: str) -> str:
    """After a reinstall the disks belong to another uid, and a key that root has copied belongs to root."""
    return f"if it is a disk of dfs that no other user serves, run `{_chown('-R', path=path)}`"


def _why_unusable(path: str, names: set[str]) -> str:
    strangers = names - {"lost+found", ".snapshots", ".zfs"}
    if f"{DISK_FILE}.new" in names:  # an earlier start was cut short
        strangers -= {f"{name}{end}" for name in (DISK_FILE, KEY_FILE, ADMIN_FILE) for end in ("", ".new")}
    if CHUNKS in strangers and KEY_FILE in strangers:
        return f"has lost its {DISK_FILE}: {records.KEEP}"
    if strangers:
        return f"is not empty ({min(strangers)}): name a new folder in it, such as {os.path.join(path, 'dfs')}"
    if not os.access(path, os.W_OK | os.X_OK):
        return f"cannot be written: mount it writable, and run `{_chown(path=path)}`"
    return ""


def _is_full(path: str) -> bool:
    return space_of(os.statvfs(path)).writable < LOG_MARK


def _is_plain(path: str) -> bool:
    try:
        return is_encrypted(RealDisk(), os.path.join(path, CHUNKS)) is False
    except (RefusedStart, DiskError):  # its chunk server will say what is wrong
        return False


def _newest_key(path: str, runtime: Runtime, keys: DiskKeys | None) -> bytes:
    """The key file's key, or the newer one that the chunk server was given by `dfs key rotate`."""
    rings = RingStore(runtime, RealDisk(), os.path.join(path, CHUNKS), sealing.read_key(f"{path}/{KEY_FILE}", keys))
    rings.load()
    return rings.keys.ring.encode()


def _unused_name(names: Collection[str]) -> str:
    """For a member's folder that is set aside.  That of an earlier recovery stays."""
    candidates = chain([SET_ASIDE], (f"{SET_ASIDE}.{number}" for number in count(2)))
    return next(name for name in candidates if name not in names)


def _has_ended(pid: str) -> bool:
    with open(f"/proc/{pid}/stat", "rb") as file:
        return file.read().rpartition(b")")[2].split()[0] == b"Z"


def _why_locked(seen: FolderContents) -> str:
    """A process that has exited keeps its locks for as long as one of its threads hangs in the kernel. Blocks."""
    with suppress(OSError), open("/proc/locks", encoding="ascii") as file:
        rows = [line.split() for line in file]
        # The roots of many file systems have the same inode, and btrfs shows another device here than to stat.
        device, inode = seen.inode or (0, 0)
        locks = [(row[4], row[5]) for row in rows if row[1] == "FLOCK" and row[5].endswith(f":{inode}")]
        exact = f"{os.major(device):02x}:{os.minor(device):02x}:{inode}"
        holders = [pid for pid, place in locks if place == exact] or [pid for pid, _ in locks]
        if holders and all(map(_has_ended, holders)):
            return LEFT_LOCKED
    return IN_USE


class Disk:
    """:ivar contents: the latest look, None before the first.
    :ivar record: what the disk should say, None while it is not in use.
    :ivar saved: what it is known to say. Servers run as this says.
    :ivar failure: why the last attempt to lock or write it failed.
    """

    def __init__(
        self, path: str, runtime: Runtime, secrets: Callable[[], Mapping[str, bytes]], keys: DiskKeys | None = None
    ) -> None:
        self.path, self._keys = path, keys
        self.contents: FolderContents | None = None
        self.record: DiskRecord | None = None
        self.saved: DiskRecord | None = None
        self.failure = ""
        self.lane = runtime.threads.lane(f"disk {path}")
        self._runtime, self._secrets = runtime, secrets
        self._saved_secrets: Mapping[str, bytes] = {}
        self._folder: int | None = None  # locked while the disk is in use; only the lane uses it
        self._inode: tuple[int, int] | None = None
        self._busy_since: float | None = None
        self._next_look = 0.0
        self._last_seen = 0.0

    @property
    def is_present(self) -> bool:
        """Whether the disk is in use and was there at the latest look."""
        seen = self.contents
        return self.saved is not None and seen is not None and seen.record is not None and seen.inode == self._inode

    @property
    def is_busy(self) -> bool:
        """Whether its thread is at work, so that the contents may be older than the record."""
        return self._busy_since is not None

    @property
    def away_for(self) -> float:
        """Seconds since a disk in use was last present, or was taken into use."""
        return float(self._runtime.reactor.seconds() - self._last_seen)

    @property
    def problem(self) -> str:
        """What is wrong, as the end of a sentence that begins with the path; "" if nothing is."""
        if self._busy_since is not None and self._runtime.reactor.seconds() - self._busy_since > HANGS_AFTER:
            return "does not answer: check the disk and its cable"
        return (self.contents.problem if self.contents else "") or self.failure

    def use(self, record: DiskRecord) -> None:
        """Lock the folder, and keep this record in it."""
        self.record, self._last_seen = record, self._runtime.reactor.seconds()

    def release(self) -> None:
        """Stop using the disk, so that it can be unmounted."""
        self.record = self.saved = self.contents = None
        self.failure = ""
        self.lane.run(self._close).addErrback(self._unexpected)  # type: ignore[unused-awaitable]

    def tend(self) -> None:
        """Begin to save the record if it changed, and to look at the folder if that is due."""
        now = self._runtime.reactor.seconds()
        is_unsaved = self.record is not None and (self.record, self._secrets()) != (self.saved, self._saved_secrets)
        if self._busy_since is None and (now >= self._next_look or (is_unsaved and not self.failure)):
            self._busy_since = now
            tending = Deferred.fromCoroutine(self._tend(is_unsaved))
            tending.addErrback(self._unexpected)  # type: ignore[unused-awaitable]

    async def _tend(self, is_unsaved: bool) -> None:
        record, secrets, before = self.record, self._secrets() if is_unsaved else {}, self.contents
        try:
            failure = await self._save(before, record, secrets) if is_unsaved and before and record else None
            self.contents = await self.lane.run(look, self.path, self._runtime, self._keys)
        finally:
            self._busy_since = None
            self._next_look = self._runtime.reactor.seconds() + LOOK_INTERVAL
        if failure is not None and before is not None and self.record is not None:
            self.failure = failure
            if not failure:
                self.saved, self._saved_secrets = record, secrets
            elif self.saved is None and failure not in (IN_USE, LEFT_LOCKED):
                self.saved = before.record  # a full or read-only disk still serves what it holds
        if self.is_present:
            self._last_seen = self._runtime.reactor.seconds()

    async def _save(self, seen: FolderContents, record: DiskRecord, secrets: Mapping[str, bytes]) -> str:
        """Returns why it failed, or ""."""
        try:
            await self.lane.run(self._write, seen, record, secrets)
        except OSError as error:
            if error.errno == errno.EAGAIN:
                reason: str = await self.lane.run(_why_locked, seen)
                return reason
            return f"cannot be written: {error.strerror}"
        return ""

    def _write(self, seen: FolderContents, record: DiskRecord, secrets: Mapping[str, bytes]) -> None:
        folder = self._folder = self._lock(seen) if self._folder is None else self._folder
        # A look that failed, or that saw another folder at the path, says nothing about the folder that is locked.
        former = seen.record if seen.record is not None and seen.inode == self._inode else self.saved
        if record.member and (former is None or not former.member):
            self._clear_member(folder, record)  # what a crash left of an earlier member
        records.write_files(folder, record, {} if record.is_retired else secrets)
        if not record.member:
            self._clear_member(folder, record)
        for name in secrets if record.is_retired else ():
            with suppress(FileNotFoundError):
                os.unlink(name, dir_fd=folder)

    def _clear_member(self, folder: int, record: DiskRecord) -> None:
        with suppress(FileNotFoundError):
            os.stat(METADATA, dir_fd=folder)
            if record.sets_member_aside:
                with suppress(FileNotFoundError):
                    os.unlink(f"{METADATA}/{ballast.NAME}", dir_fd=folder)
                os.rename(METADATA, _unused_name(os.listdir(folder)), src_dir_fd=folder, dst_dir_fd=folder)
            else:
                shutil.rmtree(METADATA, dir_fd=folder)
            os.fsync(folder)

    def _lock(self, seen: FolderContents) -> int:
        if seen.inode is None:
            try:
                RealDisk().make_folders(seen.path)
            except DiskError as error:
                raise OSError(errno.EIO, error.reason) from error
        folder = os.open(seen.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            status = os.fstat(folder)
            if seen.inode not in (None, (status.st_dev, status.st_ino)):
                raise OSError(errno.ESTALE, "it was mounted or unmounted just now")
            fcntl.flock(folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if seen.record is None and DISK_FILE in os.listdir(folder):
                raise OSError(errno.EAGAIN, IN_USE)
        except OSError:
            os.close(folder)
            raise
        self._inode = status.st_dev, status.st_ino
        return folder

    def _close(self) -> None:
        if self._folder is not None:
            os.close(self._folder)
        self._folder = self._inode = None

    def _unexpected(self, failure: object) -> None:
        self.failure = f"failed unexpectedly: {getattr(failure, 'value', failure)!r}"
