"""Tells the cluster which snapshots a repository has, so that the console shows them without reaching the target."""

from collections.abc import Sequence

from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import Repository
from dfs.client.base import BaseClient
from dfs.protocol.messages import MAX_LISTED_SNAPSHOTS, BackupHistory, BackupSnapshot

NEWEST = 12


def history_of(snapshots: Sequence[Snapshot]) -> BackupHistory:
    """Summarize the snapshots of dfs, which are given oldest first.  A partial one has no time to restore, and is left
    out.  The list has the newest, the oldest, and as many of the held ones as fit.
    """
    whole = [each for each in snapshots if not each.is_partial]
    holds = snapshots[-1].holds if snapshots else ()
    held = [each for each in whole if each.number in holds]
    wanted = dict.fromkeys((*whole[-NEWEST:], *whole[:1], *held))
    listed = sorted([*wanted][:MAX_LISTED_SNAPSHOTS], key=lambda each: -each.number)
    return BackupHistory(
        len(whole),
        tuple(BackupSnapshot(each.time_ms, each.files, each.size, each.added, each.number in holds) for each in listed),
    )


async def note_history(client: BaseClient, name: str, repository: Repository) -> None:
    """Record the snapshots that this process knows, if the cluster has others.  It sends the target no request."""
    found = await client.mirrors.find(name)
    history = history_of(repository.known_snapshots())
    if history != (found.details.history or BackupHistory()):
        await client.mirrors.note_history(found.mirror, history)
