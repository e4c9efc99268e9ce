"""Makes one member the only voter, after a majority of the members was lost for good.

This steps outside Raft: entries that were committed without the survivor are gone. Two things keep the lost members
from doing harm if they return after all:

- The survivor takes a new name. Members connect by name, so the old ones never reach it, and it never calls them.
- Its term jumps to the next multiple of EPOCH. So anyone who sees both groups knows which one is the later.

A crash at any step leaves a folder that does not lead, and the same call again finishes the work. Everything blocks.
"""

from __future__ import annotations

from attrs import evolve, frozen

from dfs.disk.interfaces import IDisk
from dfs.raft.codec import encode_entry
from dfs.raft.core.types import HardState
from dfs.raft.errors import StorageCorrupt
from dfs.raft.membership import Configuration, decode_configuration, encode_configuration, fits
from dfs.raft.messages import EntryKind
from dfs.raft.storage import identity as identities
from dfs.raft.storage.mirrored_record import MirroredRecord
from dfs.raft.storage.storage import LogStorage, Write, open_storage

EPOCH = 1_000_000


def epoch_of(term: int) -> int:
    return term // EPOCH


@frozen
class LogEnd:
    """How far a member's log goes, and who the members are by its end."""

    term: int
    index: int
    configuration: Configuration


def _open(disk: IDisk, folder: str) -> LogStorage:
    if not disk.exists(f"{folder}/{identities.FILE_NAME}"):
        raise StorageCorrupt(f"{folder} holds no log")
    return open_storage(disk, folder, identities.Identity("", b"", b"", b""))


def _end_of(storage: LogStorage) -> LogEnd:
    view = storage.view()
    payload = view.configurations[-1].payload if view.configurations else storage.configuration
    if not (payload := payload or storage.identity.configuration):
        raise StorageCorrupt("this member has not received anything yet")
    return LogEnd(view.runs[-1][1] if view.runs else view.boundary.term, view.last_index, decode_configuration(payload))


def log_end(disk: IDisk, folder: str) -> LogEnd:
    """Of a stopped member. Raises RaftError, DiskError."""
    storage = _open(disk, folder)
    try:
        return _end_of(storage)
    finally:
        storage.close()


def go_on_alone(disk: IDisk, folder: str, name: str, command: bytes, after_epoch: int = 0) -> int:
    """Make a stopped member the only voter, under a new name. Returns its new epoch. Raises RaftError, DiskError.

    :param command: for the state machine; it is applied before anything that is proposed later.
    :param after_epoch: the highest epoch that is known elsewhere.
    """
    storage = _open(disk, folder)
    try:
        end, identity = _end_of(storage), storage.identity
        former = end.configuration
        removed = tuple(sorted({*former.removed, *former.members} - {name}))
        alone = evolve(former, voters=(name,), learners=(), contacts=(), removed=removed)
        if not fits(alone):
            alone = evolve(alone, removed=())
        term = (max(after_epoch, epoch_of(storage.hard_state.term)) + 1) * EPOCH
        payload = encode_configuration(alone)
        first = encode_entry(end.index + 1, term, EntryKind.COMMAND, command, storage.view().last_checksum)
        second = encode_entry(end.index + 2, term, EntryKind.CONFIGURATION, payload, first.checksum)
        storage.write(Write(HardState(term), entries=(first, second)))
        record = MirroredRecord.open(disk, f"{folder}/{identities.FILE_NAME}", identities.KIND)
        try:
            record.write(identities.encode_identity(evolve(identity, node=name)))
        finally:
            record.close()
    finally:
        storage.close()
    return epoch_of(term)
