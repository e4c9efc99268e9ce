"""The rules for a member that serves a throwaway copy of a member's folder, under `dfs serve --read-only`.

Its own tables do change: chunk servers register, and their inventories correct the record.  But it refuses what a
client would change, runs no job that ends a file or moves a chunk, and neither dials nor names a server of the cluster
that it was copied from (see also dfs.metaserver.cluster.members).
"""

from datetime import datetime

from dfs.metaserver.apply.answers import Changed, NodeRegistered
from dfs.metaserver.apply.commands import EndMaintenance, NodeDied, RegisterNode
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import NodeRecord
from dfs.protocol import messages as m
from dfs.protocol.errors import Forbidden
from dfs.protocol.messages import table

NOWHERE = "255.255.255.255:1"
"""The kernel refuses a connection to it without sending anything."""

_HARMLESS = frozenset((
    m.Register, m.Heartbeat, m.Inventory, m.CompareInventory, m.ReportHealth, m.ReportDamage, m.GetUnderstood,
    m.GetRoom, m.GetRing, m.GetProtection, m.GetTemporaryKey,
))  # fmt: skip
_OF_UPLOADS = frozenset((m.AllocateChunks, m.ReplaceChunk, m.CommitShards, m.StoreChunk, m.RenewLease))


def check(request: object) -> None:
    """Raise Forbidden if a request would change anything."""
    kind = type(request)
    if kind in _OF_UPLOADS or (table.rights_of(kind).changes and kind not in _HARMLESS):
        raise Forbidden("nothing can be changed, because the disks are served with `dfs serve --read-only`")


async def begin(services: Services) -> None:
    """Raise an alarm that says how old the state is, and record every chunk server as dead and without an address.  The
    servers of the named disks then register again.  Call this before any other command.  Raises DFSError, RaftError.
    """
    database = services.database
    head = await database.read_stale(queries.head)
    if not any(alarm.kind == m.ProblemKind.READ_ONLY for alarm in services.alarms.present(services.roster)):
        when = "an unknown time"
        if head is not None and head.wall_offset_ms:
            when = f"{datetime.fromtimestamp((head.time_ms + head.wall_offset_ms) / 1000).astimezone():%F %T %Z}"
        services.alarms.set(m.ProblemKind.READ_ONLY, "", f"the disks are served read-only, in their state of {when}")
    nodes: list[tuple[int, NodeRecord]] = []
    while page := await database.read_stale(queries.nodes_page, nodes[-1][0] if nodes else 0):
        nodes += page
    for number, _ in nodes:  # first, because a name is taken only from the dead
        await database.propose(EndMaintenance(number, lapsed=False), Changed)
        await database.propose(NodeDied(number), Changed)
    for number, node in nodes:
        await database.propose(RegisterNode(node.name, node.incarnation, NOWHERE, node.rack), NodeRegistered)
        await database.propose(NodeDied(number), Changed)
