"""Works out the one number that says what fits: the bytes of new files that the disks take until they refuse uploads.

It is the estimate of the status (dfs.protocol.redundancy.capacity_until_full), with the quarantine and the trash that
would give way.  A mount accepts writes by it, so it errs on the low side.  The check before a long upload
(CheckRoom) errs on the high side, because it may refuse only what cannot fit.
"""

from dfs.metaserver.cluster.roster import ChunkServerEntry
from dfs.metaserver.leader import trash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.requests.policies import MIN_LARGE_CHUNKS
from dfs.metaserver.tables import space, stored_bytes
from dfs.protocol.messages import FreeSpace
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import Scheme, capacity_until_full, scheme_on
from dfs.protocol.values import CHUNK_SIZE, MAX_CHUNK_SIZE, NodeState


async def free_space(leader: Leader, name: str, copies: int) -> FreeSpace:
    """What fits in the top folder of a name, in so many ``copies``, or with 0 in its own scheme.  Raises DFSError."""
    scheme = Scheme.copies(copies) if copies else await leader.services.database.read_stale(space.scheme_for, name)
    yielding = await _yielding_trash(leader, name)

    roster = leader.services.roster
    working = (view.number for view in leader.views() if view.state in (NodeState.ALIVE, NodeState.SUSPECT))
    entries = [entry for entry in map(roster.entry, working) if entry]
    scheme = scheme_on(scheme, len(entries))
    used = sum(entry.used for entry in entries)
    freed = min(used, int(yielding * scheme.overhead))

    disks = []
    for entry in entries:
        returning = entry.quarantined_bytes + freed * entry.used // max(1, used)
        left = entry.available - entry.promised_bytes + returning - roster.watermarks(entry).uploads
        device = entry.disk.device if entry.disk else entry.record.name
        disks.append((entry.record.machine, device, max(0, left - _last_chunk(leader, entry, scheme))))

    quorum = leader.write_quorum(scheme.written_copies)
    free = 0 if leader.disk_space.short else capacity_until_full(scheme, disks, quorum)[0]
    is_known = len(entries) >= quorum and all(entry.total for entry in entries)
    return FreeSpace(free + int((used - freed) / scheme.overhead), free, is_known)


async def _yielding_trash(leader: Leader, name: str) -> int:
    """The stored bytes of the trash that would end for an upload of unknown size: only those of its own top folder."""
    head = await leader.head.read_stale()
    if head is None or leader.disk_space.is_read_only or leader.is_forked:
        return 0
    whole = min(stored_bytes.total(head).trash, trash.freeable(leader, head))
    if not (name and whole):
        return whole
    return min(whole, await leader.services.database.read_stale(space.trashed_bytes, top_folder(name)))


def _last_chunk(leader: Leader, entry: ChunkServerEntry, scheme: Scheme) -> int:
    """The free bytes below which a disk refuses the next chunk.  An upload keeps its large chunks to its end."""
    may_be_large = scheme.is_coded and entry.total >= MIN_LARGE_CHUNKS * leader.services.config.large_chunk
    return MAX_CHUNK_SIZE if may_be_large else CHUNK_SIZE
