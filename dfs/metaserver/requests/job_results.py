"""Records the results of jobs, which chunk servers report in their heartbeats.

A copy counts when AddReplicas has recorded it, with the checksum that was committed.  Where the outcome could not
be recorded the heartbeat fails, and the node reports it again.
"""

from collections.abc import Sequence

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import Lost, RemoveReplicas
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.requests.damage import verify
from dfs.metaserver.tables import queries
from dfs.protocol.errors import DeadlinePassed, Disconnected, ReplicaCorrupt, ReplicaNotFound, Unavailable
from dfs.protocol.limits import MAX_COMMITS
from dfs.protocol.messages import (
    PROBE_FILE,
    AddReplicas,
    ChunkCommit,
    DurableReplica,
    EventKind,
    Heartbeat,
    JobKind,
    JobResult,
)

_COPIES = (JobKind.COPY, JobKind.RESTORE)
_GONE = (0, ReplicaNotFound.code)
_DAMAGED = (ReplicaCorrupt.code, ReplicaNotFound.code)
_UNREACHABLE = (Disconnected.code, DeadlinePassed.code, Unavailable.code)


async def record(leader: Leader, beat: Heartbeat) -> None:
    """Record the job results that a heartbeat reports.  Raises DFSError."""
    copied = [result for result in beat.results if result.kind in _COPIES and result.file_id != PROBE_FILE]
    for result in beat.results:
        if result.kind is JobKind.COPY and result.file_id == PROBE_FILE and result.code == 0:
            leader.repair_planner.links.connected(beat.node, result.node)
    if copied:
        await _copied(leader, beat.node, copied)
        leader.check()

    for result in beat.results:
        match result.kind:
            case JobKind.DELETE:
                leader.garbage.result(result.job, result.code in _GONE)
                leader.wake(PeriodicJob.GARBAGE)
            case JobKind.VERIFY:
                await _verified(leader, beat.node, result)
                leader.check()
            case JobKind.TRIM:
                _trimmed(leader, beat.node, result)
            case JobKind.SALVAGE:
                await _salvaged(leader, beat.node, result)

    if recoded := [result for result in beat.results if result.kind is JobKind.RECODE]:
        await _recoded(leader, recoded)
    for result in beat.results:
        leader.conversions.ended(result.job, result)


async def _recoded(leader: Leader, results: Sequence[JobResult]) -> None:
    """Record the pieces that were written, with the hashes that the job reports, and have bad sources read again."""
    database = leader.services.database
    written = tuple(commit for result in results if result.recoded for commit in result.recoded.written)
    for first in range(0, len(written), MAX_COMMITS):
        await database.propose(AddReplicas(written[first : first + MAX_COMMITS]), Changed)
    for result in results:
        for failed in result.recoded.failed if result.recoded else ():
            piece = await database.read_stale(queries.chunk, result.file_id, failed.index)
            if failed.code in _DAMAGED and piece is not None and failed.node in piece.nodes:
                verify(leader, failed.node, result.file_id, failed.index, result.generation, False, piece.sha256)
        leader.check()
        now = leader.services.seconds()
        copy = leader.repair_planner.result(result.job, result.code == 0, now)
        if copy is not None and result.code == 0:
            leader.activity.copied(copy, now)
    leader.wake(PeriodicJob.REPAIR)


async def _copied(leader: Leader, node: int, results: Sequence[JobResult]) -> None:
    """Record the results of copies that a source reports, and of replicas that a node was to restore."""
    is_recorded = await _record_copies(leader, [result for result in results if result.code == 0])
    leader.check()
    now = leader.services.seconds()
    for result in results:
        if result.code in _DAMAGED and result.kind is JobKind.COPY:
            verify(leader, node, result.file_id, result.index, result.generation, is_hint=False)
        copy = leader.repair_planner.result(result.job, result.code == 0, now, is_recorded, result.code in _UNREACHABLE)
        if copy is not None and result.code == 0:
            leader.activity.copied(copy, now)
    leader.wake(PeriodicJob.REPAIR)


async def _salvaged(leader: Leader, node: int, result: JobResult) -> None:
    """Record the replica that a node has made from a stale one, or note that it has none."""
    if result.code == 0:
        await _record_copies(leader, [result])
        leader.check()
        leader.repair_planner.short(result.file_id, result.index)  # it is no longer lost, even if one copy is enough
        leader.wake(PeriodicJob.REPAIR)

    chunk = leader.salvage.ended(node, result.job, is_refused=result.code == ReplicaNotFound.code)
    if chunk is not None and result.code == 0:
        leader.activity.add(EventKind.RESTORED, node, chunk.length, "salvaged from a write that was repeated")


async def _record_copies(leader: Leader, results: Sequence[JobResult]) -> bool:
    """
    Record finished copies in as few log entries as possible, and return whether all were recorded.  Copies of deleted
    files are noted too, so that their node deletes them.
    """
    database = leader.services.database
    commits = await database.read_stale(_commits, results) if results else ()
    recorded = 0
    for first in range(0, len(commits), MAX_COMMITS):
        recorded += (await database.propose(AddReplicas(commits[first : first + MAX_COMMITS]), Changed)).count
    return recorded == len(results)


def _commits(store: IKeyValueStore, results: Sequence[JobResult]) -> tuple[ChunkCommit, ...]:
    """Build the records of finished copies, with the checksums that were committed.  A copy whose file was deleted and
    collected meanwhile has no checksum, and becomes garbage.
    """
    commits = []
    for result in results:
        chunk = queries.chunk(store, result.file_id, result.index)
        length, sha256 = (0, bytes(32)) if chunk is None else (chunk.length, chunk.sha256)
        there = (DurableReplica(result.node, result.number),)
        commits.append(ChunkCommit(result.file_id, result.index, result.generation, length, sha256, there))
    return tuple(commits)


async def _verified(leader: Leader, node: int, result: JobResult) -> None:
    """Handle the result of a verification, which follows reported damage or precedes a trim.  A corrupt or missing
    replica is taken off the record, and the planner replaces it.  The report may come late, so a newer record stays.
    The bytes stay in the node's quarantine.
    """
    leader.verifications.answered(node, (result.file_id, result.index, result.generation))
    if leader.trims.verified(result.job, result.code == 0):
        leader.wake(PeriodicJob.TRIMS)
    if result.code not in _DAMAGED:
        return
    database = leader.services.database
    replica = await database.read_stale(queries.replica, node, result.file_id, result.index)
    if replica is not None and replica.number <= result.number:
        lost = Lost(result.file_id, result.index, replica.number)
        await database.propose(RemoveReplicas(node, result.number, (lost,)), Changed)
        leader.activity.add(EventKind.REPLICA_LOST, node, replica.length, "corrupt or missing")


def _trimmed(leader: Leader, node: int, result: JobResult) -> None:
    """Handle a node's report that it has removed a surplus or stale replica, or has refused to."""
    stale = leader.stale.ended(result.job)
    if stale is not None and result.code == 0:
        leader.activity.add(EventKind.TRIMMED, node, stale.length, "stale generation")
    trim = leader.trims.trimmed(result.job, result.code == 0)
    if trim is not None:
        leader.activity.add(EventKind.TRIMMED, node, trim.copies.length, "surplus")
        leader.wake(PeriodicJob.TRIMS)
        # A surplus replica hides that the other copies or shards are crowded, and may have misled the choice.
        for index in (trim.copies.index, *trim.copies.siblings):
            leader.repair_planner.short(trim.copies.file_id, index)
