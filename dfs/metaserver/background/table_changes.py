"""Keeps the leader's memory in step with its tables: passes each applied change on to healing, the leases and the
roster.
"""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.files.uploads import RECOVERED
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import NodeAdminRecord, NodeRecord, Standing
from dfs.metaserver.tables.transaction import (
    Event,
    FileEnded,
    FileMoved,
    FileStored,
    NodeChanged,
    ShortChunk,
    SparePiece,
    UploadBegan,
    UploadCommitted,
)


async def load(leader: Leader) -> None:
    """Load all nodes and uploads from the tables, and restart the planner's scans.  This runs when a leadership begins,
    and when the queue of changes has overflowed.
    """
    await _load_nodes(leader)
    await _load_uploads(leader)
    leader.repair_planner.start(leader.views())


async def round(leader: Leader) -> bool:
    """Handle the changes that were applied since the last round."""
    services = leader.services
    applied = services.database.applied
    if applied == leader.followed:
        return False

    was_current = leader.is_current
    leader.is_current = False  # if this round fails the next one loads everything
    events, overflowed = await services.database.read_stale(lambda _: services.machine.take_events())
    if not leader.active:
        return False

    if overflowed or not was_current:
        await load(leader)
        leader.conversions.events_missed()
    if overflowed:
        leader.garbage.events_missed()
    for event in events:
        await _happened(leader, event)
    leader.followed = applied
    leader.is_current = True
    if events:
        leader.wake(PeriodicJob.REPAIR)
    return False


async def _load_nodes(leader: Leader) -> None:
    """
    Load the chunk servers from the tables.  Each node gets a full timeout from now.  A node that was removed meanwhile
    is forgotten.
    """
    after = 0
    gone = set(leader.services.roster.numbers())
    while page := await leader.services.database.read_stale(_nodes_page, after):
        for number, record, life in page:
            _recorded(leader, number, record, life)
            gone.discard(number)
        after = page[-1][0]
    for number in sorted(gone):
        leader.node_removed(number)


async def _load_uploads(leader: Leader) -> None:
    """Load the open uploads from the tables.  Each upload that was not known gets a full lease from now."""
    after = 0
    while page := await leader.services.database.read_stale(queries.uploads_page, after):
        for file_id, upload in page:
            if upload.epoch != RECOVERED:
                leader.leases.began(file_id, upload.epoch, leader.now_ms())
        after = page[-1][0]


async def _happened(leader: Leader, event: Event) -> None:
    match event:
        case ShortChunk():
            leader.repair_planner.short(event.file_id, event.index)
        case UploadBegan():
            leader.leases.began(event.file_id, event.epoch, leader.now_ms())
        case SparePiece():
            leader.conversions.doubt((event.file_id, event.index))
        case FileMoved():
            leader.conversions.file_moved(event.file_id)
        case FileStored():
            leader.conversions.file_stored(event.file_id, leader.services.seconds())
        case UploadCommitted():
            leader.leases.ended(event.file_id)
        case FileEnded():
            leader.leases.ended(event.file_id)
            leader.garbage.ended(event.file_id)
        case NodeChanged():
            record, life = await leader.services.database.read_stale(_node, event.node)
            if record is None:
                leader.node_removed(event.node)
            else:
                _recorded(leader, event.node, record, life)
                leader.node_changed(event.node)


def _recorded(leader: Leader, number: int, record: NodeRecord, life: NodeAdminRecord) -> None:
    leader.services.roster.recorded(number, record, life)
    leader.liveness.known(number, record.standing == Standing.DEAD, leader.services.seconds())


def _node(store: IKeyValueStore, number: int) -> tuple[NodeRecord | None, NodeAdminRecord]:
    return queries.node(store, number), queries.life(store, number)


def _nodes_page(store: IKeyValueStore, after: int) -> list[tuple[int, NodeRecord, NodeAdminRecord]]:
    return [(number, record, queries.life(store, number)) for number, record in queries.nodes_page(store, after)]
