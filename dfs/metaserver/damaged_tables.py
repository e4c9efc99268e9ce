"""Replaces a member's damaged tables at its next start (doc/adr/damaged-tables.md).  The log and the vote are never
touched.

A server that finds damage leaves the file DAMAGED among its tables, and ends.  The next start sets them aside and
begins with empty ones, which Raft fills from the log or from the leader.  The scrub removes the former tables once it
has proven the new ones.

If there is no such source, the tables stay where they are.  The start reads all of them, because the error may have
been a passing one.  If they fail again, it writes the reason into DAMAGED, and no later start opens them.
`dfs serve` then gives the member the tables of a backup, if its log has all that came after them.

Under `dfs serve` nobody is there to put a file back, so tables with a missing or shortened file count as damaged too.

Everything here blocks.
"""

from contextlib import closing
from errno import EIO

from twisted.logger import Logger

from dfs.disk import small_files
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.kv.engines import AUTO
from dfs.kv.errors import MarkerLost, StoreCorrupt, StoreError
from dfs.kv.folder import MARKER
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.config import MetaConfig, open_tables
from dfs.metaserver.tables import schema
from dfs.raft.storage.log import known_base
from dfs.raft.survivor import log_end, needs_tables

_log = Logger()

DAMAGED = "DAMAGED"
ASIDE = "tables.damaged"
REPLAYS = "tables.replays"
MAX_REPLAYS = 3
WEEK = 7 * 86_400
MAX_REASON = 1000
SLICE_RECORDS = 1000


class TablesLost(StoreCorrupt):
    """The tables are damaged, and neither the log nor another member can replace them."""


class TablesHang(StoreCorrupt):
    """Raised when a call into the store does not return.  Only the end of the process ends its thread."""


def note_damage(disk: IDisk, folder: str, verdict: str = "") -> None:
    """Remember for the next start that the tables in a member's folder failed.

    :param verdict: a reason not to read them again.
    """
    try:
        with closing(disk.open(f"{folder}/tables/{DAMAGED}", create=True)) as file:
            if verdict:
                file.pwrite([verdict.encode(errors="backslashreplace")[:MAX_REASON]], 0)
            file.sync()
        disk.sync_folder(f"{folder}/tables")
    except DiskError as error:  # the next start then finds out by itself, or fails as this one did
        _log.warn("the damage of the tables could not be recorded: {error}", error=error)


def is_marked(disk: IDisk, folder: str) -> bool:
    return bool(disk.exists(f"{folder}/tables/{DAMAGED}"))


def are_missing(disk: IDisk, folder: str) -> bool:
    """Whether the tables are gone, or both copies of the file that names them.  No start may have noticed that yet."""
    return not any(map(disk.exists, small_files.both(f"{folder}/tables/{MARKER}")))


def can_be_opened(disk: IDisk, folder: str) -> bool:
    """Whether a stopped member's tables are there, and are not known to be damaged."""
    return not is_marked(disk, folder) and not are_missing(disk, folder)


def was_damaged(disk: IDisk, folder: str) -> bool:
    """Whether a member has found its tables damaged, and has not verified new ones since."""
    return is_marked(disk, folder) or bool(disk.exists(f"{folder}/{ASIDE}"))


def recent_replays(disk: IDisk, folder: str, now: float) -> list[int]:
    """The wall times within a week of ``now`` at which :func:`note_replay` was called.  Raises DiskError."""
    if not disk.exists(f"{folder}/{REPLAYS}"):
        return []
    with closing(disk.open(f"{folder}/{REPLAYS}", writable=False)) as file:
        content = file.pread(8 * MAX_REPLAYS, 0)
    times = (int.from_bytes(content[at : at + 8], "big", signed=True) for at in range(0, len(content), 8))
    return [each for each in times if abs(now - each) < WEEK]


def note_replay(disk: IDisk, folder: str, now: float) -> None:
    """Record that `dfs serve` gives the member the tables of a backup by itself.  Raises DiskError."""
    times = [*recent_replays(disk, folder, now), int(now)][-MAX_REPLAYS:]
    with closing(disk.open(f"{folder}/{REPLAYS}", create=True)) as file:
        file.pwrite([each.to_bytes(8, "big", signed=True) for each in times], 0)
        file.truncate(8 * len(times))
        file.sync()
    disk.sync_folder(folder)


def open_machine(config: MetaConfig, disk: IDisk) -> MetadataMachine:
    """Open the tables, or empty ones in the place of damaged ones.  Raises StoreError, RaftError, DiskError."""
    folder = config.folder
    reason = "a check failed while they were in use"
    was_marked = is_marked(disk, folder)
    try:
        if not was_marked:
            return _open(config, disk)
    except StoreCorrupt as error:
        if not disk.exists(f"{folder}/raft/identity") or (isinstance(error, MarkerLost) and not config.is_backed_up):
            raise
        reason = str(error)
    if needs_tables(disk, f"{folder}/raft"):
        if not was_marked:
            note_damage(disk, folder)
            raise TablesLost(reason)
        return _open_if_sound(config, disk)
    _log.error("the tables are damaged and are restored from the log or from another member: {reason}", reason=reason)
    _set_aside(disk, folder)
    return _open(config, disk)


def _set_aside(disk: IDisk, folder: str) -> None:
    remove_aside(disk, folder)  # of an earlier time: whole tables were fetched since
    disk.rename(f"{folder}/tables", f"{folder}/{ASIDE}")
    disk.sync_folder(folder)


def take_tables(disk: IDisk, folder: str, draft: str) -> None:
    """Move the tables in ``draft`` to a stopped member that lacks its own, and remove ``draft``.  After a crash the
    member has these tables, or still none.  Raises DiskError.
    """
    lock = disk.lock(f"{folder}/LOCK")
    try:
        if is_marked(disk, folder) and not disk.exists(f"{folder}/{ASIDE}"):
            _set_aside(disk, folder)
        elif disk.exists(f"{folder}/tables"):  # they have waited for a snapshot, or failed before they were proven
            disk.rename(f"{folder}/tables", f"{draft}/tables.unproven")
        disk.rename(f"{draft}/tables", f"{folder}/tables")
        disk.sync_folder(folder)
        disk.sync_folder(draft)
        disk.remove_tree(draft)
    finally:
        lock.release()


def remove_aside(disk: IDisk, folder: str) -> None:
    """Delete the damaged tables that were set aside, if there are any.  Raises DiskError."""
    if disk.exists(f"{folder}/{ASIDE}"):
        disk.remove_tree(f"{folder}/{ASIDE}")


def _open(config: MetaConfig, disk: IDisk) -> MetadataMachine:
    folder = config.open_tables(disk, f"{config.folder}/tables", config.store)
    try:
        machine = MetadataMachine(folder, config.cluster_id)
        if config.is_backed_up:
            _check_reach(disk, config.folder, machine.applied().index)
    except BaseException:
        folder.close()
        raise
    return machine


def _check_reach(disk: IDisk, folder: str, applied: int) -> None:
    """Raise StoreCorrupt if the tables end before the log begins, unless they are the empty replacement of damaged
    ones.  An engine takes a file that was emptied, cut or removed for an earlier state.
    """
    base = known_base(disk, f"{folder}/raft")
    if applied < base and (applied or not disk.exists(f"{folder}/{ASIDE}")):
        raise StoreCorrupt(f"{folder}/tables is missing or cut short: it has {applied} of at least {base} log entries")


def _open_if_sound(config: MetaConfig, disk: IDisk) -> MetadataMachine:
    mark = f"{config.folder}/tables/{DAMAGED}"
    with closing(disk.open(mark, writable=False)) as file:
        if verdict := file.pread(MAX_REASON, 0):
            raise TablesLost(verdict.decode(errors="replace"))
    _log.warn("the tables failed a check, so all of them are read before they are used again")
    machine = None
    try:
        machine = _open(config, disk)
        while not machine.scrub_next(SLICE_RECORDS):
            pass
        disk.unlink(mark)
    except BaseException as error:
        if machine is not None:
            machine.close()
        if not isinstance(error, StoreCorrupt):
            raise
        if machine is not None:  # an opening that fails costs little, and is tried at each start
            note_damage(disk, config.folder, str(error))
        raise TablesLost(str(error)) from error
    return machine


def has_tables(disk: IDisk, folder: str) -> bool:
    """Whether a stopped member has its tables, or can make them from its log.  Raises DiskError, RaftError."""
    if not was_damaged(disk, folder) and not are_missing(disk, folder):
        return True
    lock = disk.lock(f"{folder}/LOCK")  # a start may be reading them
    try:
        base = log_end(disk, f"{folder}/raft").base
        return not base or (can_be_opened(disk, folder) and _applied(disk, folder) >= base)
    finally:
        lock.release()


def _applied(disk: IDisk, folder: str) -> int:
    try:
        with closing(open_tables(disk, f"{folder}/tables", AUTO)) as tables:
            head = schema.HEAD.get(tables.open())
    except StoreCorrupt:
        return 0
    except StoreError as error:
        raise DiskError(folder, str(error), EIO) from error
    return 0 if head is None else head.index
