"""Tracks the leader's snapshot transfers.  The bytes are sent outside the core."""

from dfs.raft.core import config_change, replication
from dfs.raft.core.progress import Mode, Progress
from dfs.raft.core.state import State
from dfs.raft.core.types import SnapshotMark


def _waiting(s: State, member: str) -> Progress | None:
    progress = s.progress.get(member)
    return progress if progress is not None and progress.snapshot_index is not None else None


def started(s: State, member: str, mark: SnapshotMark) -> None:
    """Record that the snapshot for ``member`` ends at ``mark``, so that the entries after it are kept."""
    progress = _waiting(s, member)
    if progress is not None:
        progress.snapshot_index = mark.index


def sent(s: State, member: str, mark: SnapshotMark) -> None:
    """Resume replication after a member has installed a snapshot, unless it has resumed already."""
    progress = _waiting(s, member)
    if progress is None:
        return
    progress.snapshot_index = None
    progress.lacks_tables = False
    if progress.mode is Mode.SNAPSHOT:
        progress.probe(mark.index + 1)
        replication.send_appends(s, member)


def failed(s: State, member: str) -> None:
    """Record that a snapshot transfer to ``member`` failed.  The next heartbeat finds out again what it needs."""
    progress = _waiting(s, member)
    if progress is None:
        return
    progress.snapshot_index = None
    progress.put_off = True
    if progress.mode is Mode.SNAPSHOT:
        progress.probe(progress.next)
        progress.paused = True


def keep_from(s: State, for_late: bool) -> int:
    """The first entry that compaction must keep for snapshot transfers in progress, or the index after the last if
    there is none.

    With ``for_late`` this also covers living members that were sent a snapshot and have not caught up, if the log still
    has what they need.
    """
    kept = [p.snapshot_index + 1 for p in s.progress.values() if p.snapshot_index]
    if for_late:
        late = [(m, p) for m, p in s.progress.items() if p.is_late and p.mode is not Mode.SNAPSHOT]
        needed = [p.next if p.mode is Mode.PROBE else p.match + 1 for m, p in late if config_change.alive(s, m)]
        kept += [index for index in needed if index > s.log.boundary.index]
    return min(kept, default=s.log.last_index + 1)


def lagging_from(s: State) -> int:
    """
    The lowest index that a follower fed from the log may still need.  A member not heard in this term has an unknown
    match, so it may need the whole log.
    """
    fed = [p for p in s.progress.values() if p.next > s.log.boundary.index and not p.leaving_index]
    return min((progress.match + 1 for progress in fed), default=s.log.last_index + 1)
