"""The interfaces of a connection: requests, streams of blocks, one-way messages.

A connection is symmetrical: after Hello either side may ask.  On a BULK connection
at most one stream runs at a time, so the transport's own flow control *is* the
stream's: a slow sink pauses its transport, TCP fills, and the far producer is paused.

Everything here is called and fires on the reactor thread.
"""

from collections.abc import Sequence

from attrs import field, frozen
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer
from zope.interface import Attribute, Interface

from dfs.codec.record import record
from dfs.protocol.errors import DFSError
from dfs.protocol.levels import LEVEL
from dfs.protocol.messages.files import ReplicaPlace
from dfs.protocol.messages.keys import Claim
from dfs.protocol.messages.shared import SharedPiece
from dfs.protocol.security.credentials import Credential
from dfs.protocol.security.keys import KeyRing
from dfs.protocol.values import ChunkRef, Description, Purpose, Role
from dfs.runtime.tcp import TcpInfo

PROTOCOL_VERSIONS = (1, 1)
"""The lowest and the highest version of the protocol that this program speaks."""


@record
class PeerInfo:
    """The peer of a connection, as the handshake identified it.  It is ``trusted`` if it proved the cluster key.  The
    ``name`` of an untrusted peer is only its own claim.
    """

    role: Role
    name: str
    purpose: Purpose
    incarnation: bytes
    trusted: bool
    address: str  # of the socket
    founding: bytes = b""  # of its cluster, b"" where it does not know
    user: str = ""  # whose login it proved, "" for none
    key: int = 0  # the number of that login's key
    claim: Claim | None = None  # whose secret both sides proved by Noise
    level: int = 0  # of the messages that it knows; 0: a release that does not tell
    sealed: bool = False  # whether the connection is encrypted
    token: bytes = b""  # of the temporary key that it proved; ``key`` is then its parent
    round_trip: float = 0.0  # seconds, if it has connected from another machine and the system tells


@frozen
class Identity:
    """The identity and the credentials that this node or client presents in Hello.  ``cluster`` b"" means: not known
    yet (a client learns it from the first answer).  ``key`` is a server's ring, or what a key file holds; a client has
    b"" there, and a ``credential`` unless it is a guest.  ``founding`` (16 bytes, b"": not known) tells two clusters of
    one key apart: nodes of different ones refuse one another.  ``versions``: the lowest and the highest version of the
    protocol that this node speaks.
    """

    role: Role
    name: str
    cluster: bytes
    incarnation: bytes
    key: KeyRing | bytes = field(repr=False)
    founding: bytes = b""
    versions: tuple[int, int] = PROTOCOL_VERSIONS
    credential: Credential | None = None
    level: int = LEVEL


@record
class Block:
    """A checksummed run of a chunk's bytes, as streams carry it.  ``offset`` is a multiple of PIECE; ``pieces`` are
    memoryviews in order with ``length`` bytes together (at most BLOCK), cut anywhere; ``crcs`` has one CRC-32C for each
    PIECE of data, the last one perhaps shorter.  Nobody has checked them yet: the sink does, off the reactor thread.
    """

    offset: int
    length: int
    crcs: tuple[int, ...]
    pieces: tuple[memoryview, ...]


class IIncomingStream(Interface):
    """The receiver's handle on a stream of blocks, by which it pauses or refuses the stream."""

    missing = Attribute("Bytes that the block that is coming still waits for, an int; 0 while none is.")

    def pause() -> None:
        """Stop reading from the transport (idempotent).  At most one receive buffer more arrives."""

    def resume() -> None:
        """Resume a paused stream.  Idempotent."""

    def refuse(error: DFSError) -> None:
        """Tell the sender to stop, with the reason; the sink gets no more calls.  Blocks on their way are dropped."""


class IBlockSink(Interface):
    """Takes a stream's blocks.  Exactly one of end_received and stream_failed comes last."""

    def block_received(block: Block) -> None:
        """Take the stream's next block.  It must return at once; a sink that falls behind pauses the stream."""

    def end_received(length: int, sha256: bytes) -> None:
        """Called when the sender has sent all: ``length`` bytes, with the whole chunk's SHA-256, or b"" for a range."""

    def stream_failed(error: DFSError) -> None:
        """Called when the sender aborted, the connection ended, or the stream's bytes were malformed."""


class IOutgoingStream(Interface):
    """The sender's handle on a stream of blocks, by which it writes and ends the stream."""

    buffered = Attribute("Bytes written and not yet taken by the kernel, an int; also once the stream is over.")

    def write(block: Block) -> None:
        """Queue a block; the pieces must not change afterwards.  Ignored after the stream failed."""

    def end(length: int, sha256: bytes) -> None:
        """End the stream, stating its length and SHA-256."""

    def abort(error: DFSError) -> None:
        """Give the stream up, telling the other side why; idempotent; the connection stays usable."""

    def register_producer(producer: IPushProducer) -> None:
        """Register a producer for backpressure.  It is paused and resumed as the transport fills and drains (high-water
        mark 1 MiB), and stopped when the stream fails or the connection is gone.
        """

    def unregister_producer() -> None:
        """Remove the stream's producer.  Idempotent."""


class IPut(IOutgoingStream):
    """The outgoing stream that uploads a chunk to a chunk server, with that server's answer."""

    answer = Attribute("Deferred[ChunkWritten]; fails with DFSError, also before all was sent: then stop sending.")


class IConnection(Interface):
    """One open connection that has finished Hello."""

    peer = Attribute("PeerInfo")
    cluster = Attribute('The cluster id of the other side, 16 bytes, b"" when it does not know it yet.')
    cluster_time_ms = Attribute("The other side's cluster time at Hello, an int.")
    streaming = Attribute("True while a stream runs in either direction.")
    is_local = Attribute("True where the peer is on this machine.")
    unsent = Attribute("Bytes written and not yet taken by the kernel, an int.")
    last_received = Attribute("The clock's seconds when bytes last came.")

    def call(request: object, timeout: float) -> Deferred[object]:
        """Send a request, and return a Deferred for its answer, a class of dfs.protocol.messages.  Fails with DFSError
        (DeadlinePassed after ``timeout`` seconds, Disconnected).  Cancelling tells the other side to stop.
        """

    def open_put(request: object, timeout: float) -> IPut:
        """Open a PutChunk stream; ``timeout`` bounds the time without any progress, in seconds."""

    def open_get(request: object, sink: IBlockSink, timeout: float) -> Deferred[tuple[object, IIncomingStream]]:
        """Ask for a GetChunk stream: fires with (ChunkHead, the stream) before the first block comes.
        ``timeout`` bounds the time without any progress, while not paused by us.  Cancelling ends it."""

    def send(payload: bytes) -> bool:
        """Send a one-way message of opaque bytes, on a RAFT or SNAPSHOT connection.  False if it was dropped; never
        raises.
        """

    def close() -> None:
        """Send what was written so far, then close the connection."""

    def retire() -> None:
        """Close the connection as soon as none of our calls waits for its answer."""

    def abort(reason: DFSError | None = None) -> None:
        """Close the connection at once.  Whatever waits on it fails with Disconnected and the message of ``reason``."""

    def ping() -> None:
        """Send a few bytes that need no answer."""

    def tcp_info() -> TcpInfo | None:
        """The kernel's TCP statistics for this connection, or None if the system gives none."""

    def when_closed() -> Deferred[DFSError]:
        """A new Deferred that fires with the reason once the connection has ended."""


class IService(Interface):
    """The request handlers that a listening node provides to its connections.  Methods may be coroutines (``async
    def``) where a Deferred is named.  An exception that is no DFSError is logged and reaches the peer as InternalError
    without details.
    """

    def connected(connection: IConnection) -> None:
        """Called when a connection has completed Hello."""

    def disconnected(connection: IConnection) -> None:
        """Called when a connection has ended."""

    def handle(connection: IConnection, request: object) -> Deferred[object]:
        """Answer a request.  Cancelled when the peer cancels, its deadline passes or the connection ends."""

    def put_opened(
        connection: IConnection, request: object, stream: IIncomingStream
    ) -> tuple[IBlockSink, Deferred[object]]:
        """Accept a peer's PutChunk.  Returns the sink for its blocks and a Deferred for the answer, which may fail
        early.  The answer is never cancelled: a stream that ends early says so to the sink, and what became whole goes
        on.
        """

    def get_opened(connection: IConnection, request: object, stream: IOutgoingStream) -> Deferred[object]:
        """Serve a peer's GetChunk.  The Deferred fires with the ChunkHead.  Only from then on may blocks be written to
        ``stream``, which is ended by ``end`` or ``abort``.
        """

    def message_received(connection: IConnection, payload: bytes) -> None:
        """Handle a one-way message.  Raising a DFSError ends the connection with that reason."""


@record
class SharedReplica:
    """A replica that is to be stored from shared memory.  ``is_spare``: readers will ask another one first."""

    ref: ChunkRef
    length: int
    piece: SharedPiece
    description: Description
    is_spare: bool


class IShortCircuit(Interface):
    """The calls that a metadata server makes directly to a chunk server in its own process (doc/adr/short-circuit.md).
    No byte of a file passes here.  The metadata server has checked the client's rights.
    """

    def locate(ref: ChunkRef) -> ReplicaPlace | None:
        """The file and offset at which a replica lies now, or None if it must be read over a socket."""

    def store(memory: str, replicas: Sequence[SharedReplica], is_batch: bool) -> Deferred[list[int]]:
        """Make replicas durable from shared memory, and give their numbers.  Those of a batch are packed.  Fails with
        DFSError, and never fires if the server ends first.  It fires in the chunk server's turn of the reactor."""
