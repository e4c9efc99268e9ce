"""Everything that a member keeps on disk, behind one interface.

The folder holds ``identity``, ``term-and-vote``, ``boundary``, the segments
``log-<sequence>``, and a ``lock``.

A folder whose disk failed a sync has the mark ``sync-failed.BOOT`` and is refused until a reboot
(:mod:`dfs.disk.failed_sync`).

A new folder is founded in an order that a crash cannot confuse: first
``identity.new``, then everything else with entry 1 (none for a member that joins), last the rename to
``identity``.  A folder with only ``identity.new`` never voted and is founded
again; one with files but neither name is refused.
"""

from collections.abc import Callable
from typing import Any

from attrs import frozen

from dfs.disk import failed_sync
from dfs.disk.errors import DiskError, Locked, NotFound, SyncFailed
from dfs.disk.interfaces import IDisk, IDiskLock
from dfs.raft.codec import encode_entry
from dfs.raft.core.types import HardState, LogView, SnapshotMark
from dfs.raft.errors import StorageCorrupt, StorageFailed
from dfs.raft.messages import Entry, EntryKind
from dfs.raft.storage.hard_state import HardStateFile
from dfs.raft.storage.identity import FILE_NAME as IDENTITY_NAME
from dfs.raft.storage.identity import KIND as IDENTITY_KIND
from dfs.raft.storage.identity import UNFINISHED_NAME, Identity, decode_identity, encode_identity
from dfs.raft.storage.installing import InstallingFile
from dfs.raft.storage.log import SEGMENT_LENGTH, Log
from dfs.raft.storage.mirrored_record import MirroredRecord
from dfs.raft.storage.segment import NoSpace

LOCK_NAME = "lock"
FOUNDING_TERM = 1
"""The term of entry 1 on every founder."""


@frozen
class Write:
    """One atomic write to the log, preceded by one of term and vote.  The fields are those of a Ready."""

    hard_state: HardState | None = None
    reset_to: SnapshotMark | None = None
    truncate_from: int | None = None
    entries: tuple[Entry, ...] = ()
    commit: int = 0
    reset_configuration: bytes = b""


class LogStorage:
    """A member's durable state: its log, term, vote and identity.  Every method blocks, and all run on one executor.
    Any error but NoSpace is final: the storage refuses every later call.

    :ivar machine_reserved: returns how many bytes the state machine can write on a disk without free space.
    :ivar is_slight: returns whether a command may use the last of those bytes.
    """

    def __init__(
        self,
        disk: IDisk,
        folder: str,
        lock: IDiskLock,
        identity: Identity,
        hard: HardStateFile,
        log: Log,
        spare: int,
    ) -> None:
        self._disk = disk
        self._folder = folder
        self._lock = lock
        self._hard = hard
        self._log = log
        self._spare_length = spare
        self._incoming = InstallingFile(disk, folder)
        self._failed: str | None = None
        self.identity = identity
        self.machine_reserved: Callable[[], int] = lambda: 0
        self.is_slight: Callable[[bytes], bool] = lambda payload: False

    @property
    def hard_state(self) -> HardState:
        """The term and vote that are on disk."""
        return self._hard.state

    @property
    def base(self) -> SnapshotMark:
        """The index and term of the last entry that was compacted away or replaced by a snapshot."""
        return self._log.base

    @property
    def configuration(self) -> bytes:
        """The encoded configuration that was active at the log's base, or b"" if it is the founders'."""
        return self._log.configuration

    @property
    def membership_changed(self) -> bool:
        """Whether the log holds, or held, another configuration than the founders'."""
        later = any(entry.index > 1 for entry in self._log.found.configurations)
        return later or self._log.configuration not in (b"", self.identity.configuration)

    @property
    def last_index(self) -> int:
        """The last durable entry."""
        return self._log.last_index

    @property
    def commit_index(self) -> int:
        """A lower bound of the commit index, at most last_index."""
        return min(max(self._log.commit_index, self._hard.commit), self._log.last_index)

    @property
    def reserved(self) -> int:
        """How many bytes the log can take on a disk without free space.  Any thread may read this."""
        return self._log.reserved

    def reserve(self, length: int) -> None:
        """Preallocate space so that the log can grow by ``length`` bytes on a full disk, if that much is free now.  A
        DiskError from here does not end the storage.
        """
        if self._failed is None:
            self._log.reserve(length)

    def view(self) -> LogView:
        """Summarise the stored log, for starting the Raft core."""
        tail = self._guarded(self._log.tail)
        return LogView(
            boundary=self._log.base,
            last_index=self._log.last_index,
            runs=tuple(self._log.found.runs),
            last_checksum=tail[-1].checksum if tail else 0,
            tail=tuple(tail),
            configurations=tuple(self._log.found.configurations),
        )

    def write(self, write: Write) -> None:
        """Carry out a Write.  All of it is durable when this returns.  Raises NoSpace: the log is as it was."""
        self._guarded(self._write, write)

    def _write(self, write: Write) -> None:
        cut = self._log.last_index if write.truncate_from is None else write.truncate_from - 1
        if write.hard_state is not None:
            # A crash may leave this without the rest: of the log as it is, only what stays is what the index speaks of.
            known = min(write.commit, cut) if write.reset_to is None else 0
            self._hard.write(write.hard_state, max(known, self.commit_index))

        if write.reset_to is not None and write.reset_to != self._log.fresh_at():
            self._log.reset(write.reset_to, write.reset_configuration)
            cut = write.reset_to.index

        if write.entries and (reserved := self.machine_reserved()) < self._spare_length:
            is_slight = all(self.is_slight(each.payload) for each in write.entries if each.kind is EntryKind.COMMAND)
            self._spare(reserved, self._spare_length // 8 if is_slight else self._spare_length)
        if write.entries or cut < self._log.last_index:
            self._log.append(cut, write.entries, write.commit)

    def _spare(self, reserved: int, least: int) -> None:
        """Raise NoSpace unless ``least`` bytes are left for the state machine, counting its ``reserved`` ones.  The log
        can wait for space, and applying its entries cannot.
        """
        try:
            free = self._disk.space(self._folder).writable + reserved
        except NotFound:
            return  # the folder is gone, which the probe of the disk reports in plain words
        if free < least:
            raise NoSpace(f"{self._folder}: {free >> 20} MiB are left for the tables, and they need {least >> 20}")

    def mark_commit(self, commit: int) -> None:
        """Record in the log that its entries up to ``commit`` are committed, so that recovery would notice their
        loss."""
        self._guarded(self._log.mark_commit, commit)

    def read(self, first: int, last: int, limit: int) -> list[Entry]:
        """Read the entries from ``first`` to at most ``last``: at least one, then up to ``limit`` bytes.  Returns none
        if they were compacted away.
        """
        if first <= self._log.base.index:
            return []
        return self._guarded(self._log.read, first, last, limit)

    def before_last(self, length: int) -> int:
        """The last entry that compaction can discard while keeping at least ``length`` bytes of log.  It is the end of
        a segment.
        """
        return self._log.before_last(length)

    def compact(self, mark: SnapshotMark, configuration: bytes) -> None:
        """Discard the entries up to ``mark``, which the state machine holds durably.  ``configuration`` is the payload
        that was active there.
        """
        self._guarded(self._log.compact, mark, configuration)

    def note_incoming(self, mark: SnapshotMark, configuration: bytes) -> None:
        """Durably record the configuration of a snapshot that the state machine is about to switch to.  Raises NoSpace:
        nothing is noted.
        """
        self._guarded(self._incoming.write, mark, configuration)

    def brought_by(self, mark: SnapshotMark) -> bytes:
        """The encoded configuration that :meth:`note_incoming` recorded last, if that was for this mark; else b""."""
        return self._incoming.configuration(mark)

    def close(self) -> None:
        """Close all files, and release the folder's lock."""
        self._hard.close()
        self._log.close()
        self._incoming.close()
        self._lock.release()

    def _guarded[Result](self, function: Callable[..., Result], *arguments: Any) -> Result:
        """Call ``function``.  Any error other than NoSpace marks the storage as failed for good."""
        if self._failed is not None:
            raise StorageFailed(f"the storage has already failed: {self._failed}")
        try:
            return function(*arguments)
        except NoSpace:
            raise
        except DiskError as error:
            self._failed = str(error)
            if isinstance(error, SyncFailed):
                failed_sync.leave_mark(self._disk, self._folder)
            raise StorageFailed(f"the disk failed: {error}") from error
        except BaseException as error:
            self._failed = str(error)
            raise


def open_storage(
    disk: IDisk,
    folder: str,
    founder: Identity,
    segment_length: int = SEGMENT_LENGTH,
    spare_length: int = 0,
) -> LogStorage:
    """Open a member's folder.  A new folder is first initialised with the identity ``founder``.  Blocks.

    :param spare_length: the log counts the disk as full when the state machine could write less than this.

    Raises StorageCorrupt, StorageFailed, and Locked where another process has it.
    """
    try:
        disk.make_folders(folder)
        lock = disk.lock(f"{folder}/{LOCK_NAME}")
        try:
            if doubt := failed_sync.reason_to_refuse(disk, folder):
                raise StorageFailed(doubt)
            _found_if_new(disk, folder, founder, segment_length)
            storage = _open(disk, folder, lock, segment_length, spare_length)
        except SyncFailed:
            failed_sync.leave_mark(disk, folder)
            lock.release()
            raise
        except BaseException:
            lock.release()
            raise
    except Locked:
        raise
    except DiskError as error:
        raise StorageFailed(f"the log cannot be opened: {error}") from error
    return storage


def _open(disk: IDisk, folder: str, lock: IDiskLock, segment_length: int, spare_length: int) -> LogStorage:
    try:
        record = MirroredRecord.open(disk, f"{folder}/{IDENTITY_NAME}", IDENTITY_KIND)
        hard = HardStateFile.open(disk, folder)
        identity = decode_identity(record.payload)
        record.close()
        log = Log.open(disk, folder, identity.incarnation, segment_length)
    except NotFound as error:
        raise StorageCorrupt(
            f"{error.path} is missing, and this member may have voted, so it must not vote with this folder. Keep it "
            "for inspection, and see `dfs manual by-hand` to replace the member."
        ) from error
    if hard.commit > log.last_index:
        raise StorageCorrupt(
            f"{folder}: entries up to {hard.commit} were durable and committed, but the log ends at {log.last_index}. "
            "Keep the folder for inspection, and see `dfs manual by-hand` to replace the member."
        )
    return LogStorage(disk, folder, lock, identity, hard, log, spare_length)


def _found_if_new(disk: IDisk, folder: str, founder: Identity, segment_length: int) -> None:
    names = [name for name in disk.list_folder(folder) if name != LOCK_NAME]
    if IDENTITY_NAME in names:
        return
    if names and UNFINISHED_NAME not in names:
        raise StorageCorrupt(
            f"{folder} is not empty ({', '.join(names[:4])}) and has no {IDENTITY_NAME} record: give the node an empty "
            "folder, or restore the record if this folder was in use."
        )

    for name in names:
        if name != UNFINISHED_NAME:
            disk.unlink(f"{folder}/{name}")
    MirroredRecord.create(disk, f"{folder}/{UNFINISHED_NAME}", IDENTITY_KIND, encode_identity(founder)).close()
    disk.sync_folder(folder)

    Log.create(disk, folder, founder.incarnation, segment_length)
    HardStateFile.create(disk, folder, HardState(FOUNDING_TERM if founder.configuration else 0), 0).close()
    if founder.configuration:
        log = Log.open(disk, folder, founder.incarnation, segment_length)
        log.append(0, [first_entry(founder.configuration)], 0)
        log.close()
    disk.sync_folder(folder)
    disk.rename(f"{folder}/{UNFINISHED_NAME}", f"{folder}/{IDENTITY_NAME}")
    disk.sync_folder(folder)


def first_entry(configuration: bytes) -> Entry:
    """Build log entry 1 from the founders' configuration.  It is the same bytes on every founder."""
    return encode_entry(1, FOUNDING_TERM, EntryKind.CONFIGURATION, configuration, 0)
