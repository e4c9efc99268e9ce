"""Disaster recovery: makes one member the only voter, after a majority of the members was lost for good.

This steps outside Raft: entries that were committed without the survivor are gone. Two things keep the lost members
from doing harm if they return after all:

- The survivor takes a new name. Members connect by name, so the old ones never reach it, and it never calls them.
- Its term jumps to a later multiple of EPOCH. That *epoch* names the group.  It does not say which of two groups
  should go on; their lineages do (dfs.protocol.lineage).

A crash at any step leaves a folder that does not lead, and the same call again finishes the work. Everything blocks.
"""

from collections.abc import Iterator
from contextlib import closing

from attrs import evolve, frozen

from dfs.disk.interfaces import IDisk
from dfs.raft.codec import MAX_CONFIGURATION, encode_entry
from dfs.raft.core.types import HardState, SnapshotMark
from dfs.raft.errors import StorageCorrupt
from dfs.raft.membership import Configuration, decode_configuration, encode_configuration, fits, without_removed
from dfs.raft.messages import Entry, EntryKind
from dfs.raft.storage import identity as identities
from dfs.raft.storage.mirrored_record import MirroredRecord
from dfs.raft.storage.storage import LogStorage, Write, open_storage

EPOCH = 1_000_000
EPOCH_SPREAD = 100_000
READ_BYTES = 1 << 20  # bytes of entries at a time


def epoch_of(term: int) -> int:
    return term // EPOCH


def next_epoch(known: int, chance: float) -> int:
    """Choose the epoch for a recovery, above the ``known`` one.  It is random, so that two survivors that know nothing
    of each other get different ones.

    :param chance: from 0 to 1.
    """
    return known + 1 + int(chance * EPOCH_SPREAD)


@frozen
class LogEnd:
    """The end of a member's log: its last term and index, the configuration there, and the latest epoch that it has
    seen.  ``base`` is the last entry that was compacted away.
    """

    term: int
    index: int
    configuration: Configuration
    epoch: int
    base: int = 0


def has_log(disk: IDisk, folder: str) -> bool:
    return bool(disk.exists(f"{folder}/{identities.FILE_NAME}"))


def open_log(disk: IDisk, folder: str) -> LogStorage:
    """Open the storage of a stopped member.  Raises StorageCorrupt if the folder has none."""
    if not has_log(disk, folder):
        raise StorageCorrupt(f"{folder} holds no log")
    return open_storage(disk, folder, identities.Identity("", b"", b"", b""))


def end_of(storage: LogStorage) -> LogEnd:
    view = storage.view()
    payload = view.configurations[-1].payload if view.configurations else storage.configuration
    payload = payload or storage.identity.configuration
    if not payload:
        raise StorageCorrupt("this member has not received anything yet")
    term = view.runs[-1][1] if view.runs else view.boundary.term
    epoch = epoch_of(storage.hard_state.term)
    return LogEnd(term, view.last_index, decode_configuration(payload), epoch, storage.base.index)


def knows_its_removal(storage: LogStorage) -> bool:
    """Whether this member has the entry that removes it, and knows that the entry is committed."""
    committed = [entry.payload for entry in storage.view().configurations if entry.index <= storage.commit_index]
    payload = committed[-1] if committed else storage.configuration
    return bool(payload) and storage.identity.node in decode_configuration(payload).removed


def log_end(disk: IDisk, folder: str) -> LogEnd:
    """Read where a stopped member's log ends, and who the members are there.  Raises RaftError, DiskError."""
    with closing(open_log(disk, folder)) as storage:
        return end_of(storage)


def needs_tables(disk: IDisk, folder: str) -> bool:
    """Whether a stopped member depends on its tables, because it could not rebuild them: it is the only voter, and its
    log lacks the first entries.  Raises RaftError, DiskError.
    """
    storage = open_log(disk, folder)
    try:
        return storage.base.index > 0 and end_of(storage).configuration.voters == (storage.identity.node,)
    finally:
        storage.close()


def can_replay(disk: IDisk, folder: str, mark: SnapshotMark) -> bool:
    """Whether the log of a stopped member holds this entry, and can be read from there.  Raises RaftError, DiskError.

    The boundary of the log does not count.  A restored member begins at the mark of its backup, with another state.
    """
    storage = open_log(disk, folder)
    try:
        index = mark.index
        last = storage.last_index
        if not storage.base.index < index <= last or storage.read(index, index, 0)[0].term != mark.term:
            return False
        return sum(1 for _ in entries_after(storage, index)) == last - index
    except StorageCorrupt:
        return False
    finally:
        storage.close()


def entries_after(storage: LogStorage, index: int) -> Iterator[Entry]:
    """Yield the log's entries after ``index``, which must not be below its base.  Raises RaftError, DiskError."""
    while index < storage.last_index:
        entries = storage.read(index + 1, storage.last_index, READ_BYTES)
        yield from entries
        index = entries[-1].index


def go_on_alone(disk: IDisk, folder: str, name: str, command: bytes, epoch: int = 0) -> int:
    """Make a stopped member the only voter, under a new name. Returns its new epoch. Raises RaftError, DiskError.

    :param command: for the state machine; it is applied before anything that is proposed later. It may be empty.
    :param epoch: from :func:`next_epoch`. It gets a higher one if it has seen this one.
    """
    storage = open_log(disk, folder)
    try:
        end = end_of(storage)
        identity = storage.identity
        former = end.configuration
        removed = tuple(sorted({*former.removed, *former.members} - {name}))
        alone = evolve(former, voters=(name,), learners=(), contacts=(), removed=removed)
        if not fits(alone) or len(encode_configuration(alone)) > MAX_CONFIGURATION // 2:  # new members need room too
            alone = without_removed(alone)

        term = max(epoch, end.epoch + 1) * EPOCH
        checksum = storage.view().last_checksum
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
