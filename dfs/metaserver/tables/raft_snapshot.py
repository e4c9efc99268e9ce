"""Raft snapshots: sends the tables as a stream, and receives such a stream into a folder beside the tables in use.

The stream is dfs.kv.stream's; its header is ours:

======  =====  ========================================
offset  bytes  meaning
======  =====  ========================================
0       1      version, 1
1       16     cluster id
17      8      index of the last entry it covers
25      8      term of that entry
33      32     state hash at that entry
======  =====  ========================================

The sender adds up the records as it reads them.  If they miss the hash, the stream fails before its end, so a backup of
damaged tables is never complete.

The receiver fills a second folder, reads each piece back from there and adds up its records.  Only if they give the
hash does it switch by a rename; until that is durable the former state is untouched.  No call reads all of the tables,
because a long call counts as a hang.
"""

from collections.abc import Callable

from zope.interface import implementer

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import U64, Bytes16, Bytes32
from dfs.codec.record import record
from dfs.kv.errors import BadStream, StoreCorrupt
from dfs.kv.folder import IStoreFolder
from dfs.kv.interfaces import IKeyValueStore, IStoreSnapshot
from dfs.kv.state_hash import EMPTY, MODULUS, sum_of_hashes
from dfs.kv.stream import SnapshotLoader, SnapshotWriter
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import Head
from dfs.metaserver.tables.scrub import check_sum, with_records
from dfs.raft.interfaces import ISnapshotSink, ISnapshotSource, SnapshotMark

LARGE_STREAM_BYTES = 4 << 20
"""Bytes of a stream.  One that grows longer is loaded anew, into the engine that would soon take over."""


@record
class StreamHead:
    """The header of a snapshot stream: its cluster, the last log entry that it covers, and the state hash there."""

    cluster_id: Bytes16
    index: U64
    term: U64
    state_hash: Bytes32


stream_head_codec = Codec(StreamHead, version=1)


@implementer(IStoreSnapshot)
class _Summed:
    """Wraps a store's snapshot, and sums the hashes of the records that are read.  At the end it raises StoreCorrupt
    unless the sum is the expected one.
    """

    def __init__(self, view: IStoreSnapshot, expected: bytes) -> None:
        self._view = view
        self._expected = expected
        self._total = EMPTY

    @property
    def is_too_old(self) -> bool:
        return bool(self._view.is_too_old)

    @property
    def has_paused(self) -> bool:
        return bool(self._view.has_paused)

    def read(self, limit: int) -> list[tuple[bytes, bytes]]:
        pairs = self._view.read(limit)
        self._total = with_records(self._total, pairs)
        if not pairs and self._expected and not self.has_paused:
            check_sum(self._total, self._expected)
        return pairs

    def close(self) -> None:
        self._expected = b""  # a closed view ends early
        self._view.close()


@implementer(ISnapshotSource)
class Source:
    """A consistent stream of the tables as they were when it was opened, while entries go on being applied.

    :param damaged: called with the damage that a read finds, which is then raised.
    """

    def __init__(
        self,
        snapshot: IStoreSnapshot,
        cluster_id: bytes,
        head: Head,
        state_hash: bytes,
        damaged: Callable[[StoreCorrupt], None],
    ) -> None:
        self.mark = SnapshotMark(head.index, head.term)
        self.is_open = True
        self._snapshot = _Summed(snapshot, head.hash)
        self._damaged = damaged
        header = stream_head_codec.encode(StreamHead(cluster_id, head.index, head.term, state_hash))
        self._writer = SnapshotWriter(self._snapshot, header)

    def read(self, limit: int) -> bytes:
        try:
            return self._writer.read(limit)
        except StoreCorrupt as error:
            self._damaged(error)
            raise

    @property
    def is_too_old(self) -> bool:
        """Whether the stream has given up, because too much has changed in the tables since it was opened."""
        return self._snapshot.is_too_old

    def close(self) -> None:
        self.is_open = False
        self._snapshot.close()


@implementer(ISnapshotSink)
class Sink:
    """Receives a snapshot stream into a new store, verifies it, and switches the tables to it.

    :param applied: what is applied now; a stream that is older is refused, for applied never goes back.
    :param installed: called with the store once the folder has switched to it.
    """

    def __init__(
        self,
        folder: IStoreFolder,
        cluster_id: bytes,
        applied: int,
        installed: Callable[[IKeyValueStore], SnapshotMark],
    ) -> None:
        self._folder = folder
        self._cluster_id = cluster_id
        self._applied = applied
        self._installed = installed
        self._loader = SnapshotLoader(folder.begin)
        self._beginning = bytearray() if folder.is_provisional else None  # until the stream turns out to be large
        self._position = b""  # the records below this key were read back
        self._total = EMPTY  # the sum of their hashes
        self.is_open = True

    def write(self, piece: bytes) -> None:
        if self._beginning is not None:
            self._beginning += piece
            if len(self._beginning) > LARGE_STREAM_BYTES:
                piece = bytes(self._beginning)
                self._beginning = None
                self._loader.abort()
                self._loader = SnapshotLoader(lambda: self._folder.begin(self._folder.successor()))
                self._position = b""
                self._total = EMPTY
        self._loader.receive(piece)
        while (store := self._loader.store) is not None and (pairs := store.scan(self._position)):
            self._position = pairs[-1][0] + b"\0"
            self._total = with_records(self._total, pairs)

    def commit(self) -> SnapshotMark:
        try:
            header, store = self._loader.finish()
            self._check(header, store)
        except ValueError:
            self.abort()
            raise
        self.is_open = False
        return self._installed(self._folder.switch())

    def _check(self, header: bytes, store: IKeyValueStore) -> None:
        """Verify the received snapshot's cluster, index and hash before it replaces the tables.  Raises BadStream."""
        try:
            stream = stream_head_codec.decode(header)
            head = schema.HEAD.codec.decode(store.get(schema.HEAD.letter) or b"")
        except Malformed as error:
            raise BadStream(f"snapshot stream: {error}") from error
        if stream.cluster_id != self._cluster_id or head.cluster_id != self._cluster_id:
            raise BadStream(f"the snapshot is of cluster {stream.cluster_id.hex()}, not {self._cluster_id.hex()}")
        if (stream.index, stream.term) != (head.index, head.term):
            raise BadStream(f"the stream names entry {stream.index}, its tables {head.index}")
        if stream.index < self._applied:
            raise BadStream(f"the snapshot ends at {stream.index}; {self._applied} is applied here")
        of_head = sum_of_hashes([(schema.HEAD.letter, schema.HEAD.codec.encode(head))])
        whole = (int.from_bytes(self._total) + of_head) % MODULUS
        if self._total != head.hash or whole.to_bytes(32, "big") != stream.state_hash:
            raise BadStream("the records of the snapshot do not have the hash that it names (S38)")

    def abort(self) -> None:
        if self.is_open:
            self.is_open = False
            self._loader.abort()
            self._folder.abandon()
