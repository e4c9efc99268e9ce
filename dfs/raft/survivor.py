"""Makes one member the only voter, after a majority of the members was lost for good.

This steps outside Raft: entries that were committed without the survivor are gone. Two things keep the lost members
from doing harm if they return after all:

- The survivor takes a new name. Members connect by name, so the old ones never reach it, and it never calls them.
- Its term jumps to a later multiple of EPOCH. So anyone who sees both groups knows which one is the later.

A crash at any step leaves a folder that does not lead, and the same call again finishes the work. Everything blocks.
"""

from __future__ import annotations

from collections.abc import Generator

from attrs import evolve, frozen

from dfs.disk.interfaces import IDisk
from dfs.raft.codec import MAX_CONFIGURATION, encode_entry
from dfs.raft.core.types import HardState, SnapshotMark
from dfs.raft.errors import StorageCorrupt
from dfs.raft.membership import Configuration, decode_configuration, encode_configuration, fits
from dfs.raft.messages import Entry, EntryKind
from dfs.raft.storage import identity as identities
from dfs.raft.storage.mirrored_record import MirroredRecord
from dfs.raft.storage.storage import LogStorage, Write, open_storage

EPOCH = 1_000_000
FIRST_SECOND = 1_577_836_800  # 2020; epochs count from then, so that terms stay exact in the numbers of JSON readers
LAST_EPOCH = 1 << 32
SPREAD = 100_000
READ = 1 << 20  # bytes of entries at a time


def epoch_of(term: int) -> int:
    return term // EPOCH


def next_epoch(known: int, wall_time: float, chance: float) -> int:
    """
    Choose the epoch of a recovery.  Two survivors that know nothing of each other get different epochs, and the later
    one gets the higher.  Where the clock is plainly wrong, chance keeps them apart.

    :param chance: from 0 to 1.
    """
    seconds = int(wall_time) - FIRST_SECOND
    return seconds if known < seconds < LAST_EPOCH else known + 1 + int(chance * SPREAD)


@frozen
class LogEnd:
    """How far a member's log goes, who the members are by its end, and the latest epoch that it has seen.  ``base``
    is the last entry that was compacted away."""

    term: int
    index: int
    configuration: Configuration
    epoch: int
    base: int = 0


def open_log(disk: IDisk, folder: str) -> LogStorage:
    """The storage of a stopped member.  Raises StorageCorrupt if the folder has none."""
    if not disk.exists(f"{folder}/{identities.FILE_NAME}"):
        raise StorageCorrupt(f"{folder} holds no log")
    return open_storage(disk, folder, identities.Identity("", b"", b"", b""))


def _end_of(storage: LogStorage, is_interrupted: bool = False) -> LogEnd:
    view = storage.view()
    runs, index = list(view.runs), view.last_index
    while is_interrupted and runs and runs[-1][1] and not runs[-1][1] % EPOCH:  # an election raises the term first
        index = runs.pop()[0] - 1
    configurations = [entry for entry in view.configurations if entry.index <= index]
    payload = configurations[-1].payload if configurations else storage.configuration
    if not (payload := payload or storage.identity.configuration):
        raise StorageCorrupt("this member has not received anything yet")
    term = runs[-1][1] if runs else view.boundary.term
    return LogEnd(term, index, decode_configuration(payload), epoch_of(storage.hard_state.term), storage.base.index)


def log_end(disk: IDisk, folder: str, is_interrupted: bool = False) -> LogEnd:
    """
    The end of a stopped member's log.  Raises RaftError, DiskError.

    :param is_interrupted: a recovery was begun on it and not finished.  What :func:`go_on_alone` has appended is then
        left out, because its term is the highest although it holds no change.
    """
    storage = open_log(disk, folder)
    try:
        return _end_of(storage, is_interrupted)
    finally:
        storage.close()


def needs_tables(disk: IDisk, folder: str) -> bool:
    """Whether a stopped member could not replace its state machine: it is the only voter, and its log lacks the first
    entries. Raises RaftError, DiskError."""
    storage = open_log(disk, folder)
    try:
        return storage.base.index > 0 and _end_of(storage).configuration.voters == (storage.identity.node,)
    finally:
        storage.close()


def can_replay(disk: IDisk, folder: str, mark: SnapshotMark) -> bool:
    """Whether the log of a stopped member holds this entry, and can be read from there.  Raises RaftError, DiskError.

    The boundary of the log does not count.  A restored member begins at the mark of its backup, with another state.
    """
    storage = open_log(disk, folder)
    try:
        index, last = mark.index, storage.last_index
        if not storage.base.index < index <= last or storage.read(index, index, 0)[0].term != mark.term:
            return False
        while index < last:
            index = storage.read(index + 1, last, READ)[-1].index
        return True
    except StorageCorrupt:
        return False
    finally:
        storage.close()


def last_commands(disk: IDisk, folder: str) -> Generator[bytes, None, None]:
    """
    Yield the commands in a stopped member's log, latest first.  The caller must close the generator.  Raises RaftError,
    DiskError.
    """
    storage = open_log(disk, folder)
    try:
        for index in range(storage.last_index, storage.base.index, -1):
            (entry,) = storage.read(index, index, 0)
            if entry.kind is EntryKind.COMMAND:
                yield entry.payload
    finally:
        storage.close()


def go_on_alone(disk: IDisk, folder: str, name: str, command: bytes, epoch: int = 0) -> int:
    """Make a stopped member the only voter, under a new name. Returns its new epoch. Raises RaftError, DiskError.

    :param command: for the state machine; it is applied before anything that is proposed later. It may be empty.
    :param epoch: from :func:`next_epoch`. It gets a higher one if it has seen this one.
    """
    storage = open_log(disk, folder)
    try:
        end, identity = _end_of(storage), storage.identity
        former = end.configuration
        removed = tuple(sorted({*former.removed, *former.members} - {name}))
        alone = evolve(former, voters=(name,), learners=(), contacts=(), removed=removed)
        if not fits(alone) or len(encode_configuration(alone)) > MAX_CONFIGURATION // 2:  # new members need room too
            alone = evolve(alone, removed=())
        term, checksum = max(epoch, end.epoch + 1) * EPOCH, storage.view().last_checksum
        entries: list[Entry] = []
        for kind, payload in ((EntryKind.COMMAND, command), (EntryKind.CONFIGURATION, encode_configuration(alone))):
            if payload:
                entries.append(encode_entry(end.index + 1 + len(entries), term, kind, payload, checksum))
                checksum = entries[-1].checksum
        storage.write(Write(HardState(term), entries=tuple(entries)))
        record = MirroredRecord.open(disk, f"{folder}/{identities.FILE_NAME}", identities.KIND)
        try:
            record.write(identities.encode_identity(evolve(identity, node=name)))
        finally:
            record.close()
    finally:
        storage.close()
    return epoch_of(term)
