"""Messages that rebuild lost metadata from the chunk servers alone.

Whoever asks holds the cluster's key and speaks as a metadata server: an operator's command, or a metadata server.
"""

import struct
from typing import Annotated

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Blob, Bytes16, Since
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8
from dfs.protocol.limits import MAX_INDEX_PAGE, MAX_RECOVERED, MAX_REPLICA_PAGE
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages.chunks import HeldReplica
from dfs.protocol.messages.files import CommittedChunk
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import Description, FileId, Generation, Name, NodeName, Position, Properties, Sha256


@record
class ListReplicas:
    """Ask a chunk server for a page of its replicas: at most ``limit`` with (file_id, index) above ``after``, 12 bytes
    as in an Inventory.  A page may pass the limit by the generations of one chunk.  Each replica costs the server a
    read of its footer.  It lists none above ``upto``.
    """

    after: Position
    limit: U16
    upto: Annotated[Position | None, Since(LEVEL_8)] = None


@record
class DescribedReplica:
    """
    A replica, and what its footer says of its file.  ``description`` is None where the replica does not name its file
    (footer version 1).
    """

    held: HeldReplica
    description: Description | None


@record
class ReplicaPage:
    """A page of a chunk server's replicas, with what their footers say.  ``upto`` is the last position that the page
    covers, 12 x ff at the end.  ``founding`` is that of the cluster that the server stays with, b"" before its first;
    ``unreadable`` counts replicas left out, whose footer was not read.  ``position`` is the one that the server would
    register with.  ``remaining`` counts the replicas behind this page, unless the request had an end.
    """

    node: NodeName
    founding: Annotated[bytes, Blob(32)]
    upto: Position
    replicas: Annotated[tuple[DescribedReplica, ...], AtMost(MAX_REPLICA_PAGE)]
    unreadable: U32
    position: Annotated[Lineage | None, Since(LEVEL_7)] = None
    remaining: Annotated[U64, Since(LEVEL_8)] = 0


INDEX_ROW = struct.Struct(">QIQIQ")
"""A replica in an IndexPage: file id, index, generation, length, and the number of its add."""


@record
class ListIndex:
    """List a chunk server's replicas like ListReplicas, but from its index in memory.  No footer is read, so a replica
    that is listed may be gone.
    """

    after: Position
    upto: Position
    limit: U16


@record
class IndexPage:
    """A page of a chunk server's index of replicas.  ``upto`` is the last position that the page covers.  ``rows`` has
    an INDEX_ROW for each replica, in order.
    """

    upto: Position
    rows: Annotated[bytes, Blob(INDEX_ROW.size * MAX_INDEX_PAGE)]


@record
class AdoptCluster:
    """Tell a chunk server to leave the cluster of the founding ``former``, whose metadata is lost, for that of
    ``founding``.  A server refuses while it hears a leader of the former one, and ends once it has done it: it is
    started again.
    """

    former: Annotated[bytes, Blob(32)]
    founding: Bytes16


@record
class BeginRebuild:
    """
    Begin to rebuild the metadata from the chunk servers.  ``file_id`` and ``generation`` are the highest that chunk
    servers hold.  Only an empty namespace begins a rebuild once, and from then on every id that it issues is far above
    both.

    :ivar known_below: unless it is 0, a namespace that has files begins one too.  It is to get the files of a fork,
        which have this id or higher ones.  Its own files keep their names.
    """

    file_id: FileId
    generation: Generation
    known_below: Annotated[U64, Since(LEVEL_7)] = 0


@record
class FoundShard:
    index: U32
    sha256: Sha256


@record
class FoundShards:
    """The shards that chunk servers hold of one chunk.  ``scheme`` is None if they hold a whole copy too."""

    index: U32
    scheme: Scheme | None
    shards: Annotated[tuple[FoundShard, ...], AtMost(256)]


@record
class RecoverFile:
    """Add to the metadata a part of a file that chunk servers hold whole: the chunks from ``first_index`` on, at most
    ``MAX_RECOVERED``.  With the last part the name appears; parts come in order and may come again.  ``digest`` is
    :func:`dfs.protocol.values.file_digest`.
    """

    file_id: FileId
    name: Name
    size: U64
    chunk_size: U32
    replication: U8
    count: U32
    digest: Sha256
    created_ms: U64
    first_index: U32
    chunks: Annotated[tuple[CommittedChunk, ...], AtMost(MAX_RECOVERED)]
    properties: Annotated[Properties | None, Since(LEVEL_5)] = None
    shards: Annotated[tuple[FoundShards, ...], AtMost(MAX_RECOVERED), Since(LEVEL_5)] = ()
    is_backup: Annotated[bool, Since(LEVEL_6)] = False  # of the metadata; it gets no name


@record
class Recovered:
    """
    The answer to a part of a recovered file.  ``new``: whether the part told anything that was not recorded before.
    """

    new: bool
