"""Reads the lineage of a stopped member, without opening its tables.

Each sync of the tables leaves their lineage in the file `lineage`, and the log has the entries that came after it.
Everything here blocks.
"""

from contextlib import closing, suppress
from functools import partial

from attrs import evolve
from twisted.logger import Logger

from dfs.codec.compile import Malformed
from dfs.codec.record import record
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.kv.folder import has_begun_replacement
from dfs.metaserver.apply.cluster.lineage import with_run
from dfs.metaserver.apply.commands import BeginRun
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.apply.table import NotUnderstood, decode_command, is_change
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage, without_runs
from dfs.raft.errors import RaftError, StorageCorrupt
from dfs.raft.messages import Entry, EntryKind
from dfs.raft.storage.mirrored_record import MirroredRecord, peek
from dfs.raft.survivor import LogEnd, end_of, entries_after, epoch_of, has_log, knows_its_removal, open_log

_log = Logger()

NAME = "lineage"
KIND = 5


@record
class MemberLineage:
    """The lineage of a stopped member, as its lineage file and its log show it.

    :ivar committed: up to the last entry that it knows to be committed.  It may lack the two seconds before a crash.
    :ivar logged: up to the end of its log.  No majority lacks an acknowledged change there.
    :ivar end: of its log; None if that was not read, or is empty.
    :ivar is_damaged: its log cannot be read, and may have had more.
    :ivar is_removed: its log has the entry that removes it from the members, and shows that entry as committed.
    :ivar has_snapshot: its log is empty, but it has received a snapshot, or a part of one.
    """

    committed: Lineage
    logged: Lineage
    end: LogEnd | None = None
    is_damaged: bool = False
    is_removed: bool = False
    has_snapshot: bool = False

    @property
    def has_entries(self) -> bool:
        """Whether the member has ever received anything."""
        return self.logged.index > 0 or self.has_snapshot

    def acknowledged(self, served: Lineage) -> Lineage:
        """The part of this member's lineage that a leader with the lineage ``served`` must contain, or else the history
        has forked.

        The end of the log counts if a recovery has gone on without it, from a member that may lack that end.  Within
        one epoch it is most likely a proposal that Raft has dropped.  So it is if the other one of two voters has gone
        on in the same run, because nothing is committed without that one.
        """
        if self.end is None or self.end.epoch == epoch_of(served.term):
            return self.committed
        is_of_a_pair = len(self.end.configuration.voters) == 2
        is_in_served_run = self.logged.has_runs and self.logged.runs[-1] in served.runs
        return self.committed if is_of_a_pair and is_in_served_run else self.logged


NOTHING = MemberLineage(Lineage(), Lineage())


def read_file(disk: IDisk, folder: str) -> Lineage | None:
    """Read a member's lineage file, or return None if it is missing or damaged.  This writes nothing."""
    with suppress(Malformed):
        if payload := peek(disk, f"{folder}/{NAME}", KIND):
            return LINEAGE_CODEC.decode(payload)
    return None


def write_file(disk: IDisk, folder: str, lineage: Lineage) -> None:
    """Save a lineage in a member's file, unless that has a later one, as it does while the tables are refilled.  After
    a failure the file is old, and :func:`read_member` sees that.
    """
    path = f"{folder}/{NAME}"
    payload = LINEAGE_CODEC.encode(lineage.tail())
    former = read_file(disk, folder)
    if former is not None and former.index >= lineage.index:
        return
    try:
        try:
            with closing(MirroredRecord.open(disk, path, KIND)) as record:
                record.write(payload)
        except NotFound, StorageCorrupt:
            MirroredRecord.create(disk, path, KIND, payload).close()
            disk.sync_folder(folder)
    except DiskError as error:
        _log.warn("the lineage of the tables could not be recorded: {error}", error=error)


def follow(disk: IDisk, folder: str, machine: MetadataMachine) -> None:
    """Load the saved tallies into a member that is starting, and keep its lineage file up to date from now on."""
    if saved := read_file(disk, folder):
        machine.resume_tallies(saved.tallies)
    machine.synced = partial(write_file, disk, folder)
    machine.synced(machine.lineage)


def has_log_or_tables(disk: IDisk, folder: str) -> bool:
    """Whether a member has ever been started in this folder.  Raises DiskError."""
    return has_log(disk, f"{folder}/raft") or disk.exists(f"{folder}/tables/STORE")


def read_member(disk: IDisk, folder: str) -> MemberLineage | None:
    """Read a stopped member's lineage from its file and its log.  Returns None if it cannot be known, as in a folder
    that a release before 0.5.0 has left.

    A log that is damaged is of no use to anybody, so the file alone counts then.
    """
    lineage = read_file(disk, folder)
    try:
        if lineage is None and not has_log_or_tables(disk, folder):
            return NOTHING
        with closing(open_log(disk, f"{folder}/raft")) as log:
            if not log.last_index:
                return _without_log(disk, folder, lineage) if lineage else None
            committed = logged = lineage or Lineage()
            if log.base.index > logged.index:
                return None
            for entry in entries_after(log, logged.index):
                logged = _after(logged, entry)
                committed = logged if entry.index <= log.commit_index else committed
            end = end_of(log)
            if end.configuration.voters == (log.identity.node,):
                committed = logged
            return MemberLineage(committed, logged, end, is_removed=knows_its_removal(log))
    except StorageCorrupt:
        return MemberLineage(lineage, lineage, is_damaged=True) if lineage else None
    except RaftError, DiskError, NotUnderstood:
        return None


def _without_log(disk: IDisk, folder: str, lineage: Lineage) -> MemberLineage:
    """Describe a member whose log is empty.  Either it is new, or the log was cut.  Raises DiskError."""
    has_snapshot = has_begun_replacement(disk, f"{folder}/tables")
    return MemberLineage(lineage, lineage, is_damaged=bool(lineage.index), has_snapshot=has_snapshot)


def _after(lineage: Lineage, entry: Entry) -> Lineage:
    """The lineage after one more log entry, as MetadataMachine would compute it."""
    if entry.kind is EntryKind.CONFIGURATION:
        return lineage
    time_ms = 0
    command = None
    if entry.payload:
        with suppress(Malformed):
            time_ms, command = decode_command(entry.payload)
    if isinstance(command, BeginRun):
        return with_run(lineage, command, entry.index)
    if not lineage.has_runs:
        return without_runs(epoch_of(entry.term), entry.index)
    if command is not None and is_change(command):
        # The log does not tell what the change has done, so the tallies stay behind.
        return Lineage(lineage.runs, entry.index, lineage.changes + 1, time_ms, entry.term, lineage.tallies)
    return evolve(lineage, index=entry.index, term=entry.term)
