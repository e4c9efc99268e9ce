"""Sends one chunk to its primary, with backpressure: as fast as the slowest replica takes it.

Reading, checksums and hashing run on a thread a READ_LENGTH at a time, one batch ahead
of the network; the transport's flow control shuts a gate that the loop waits at.
At most two batches (2 MiB) and what the transport buffers are held per chunk.
"""

import hashlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.client.upload.known_hash import chunk_digest
from dfs.client.upload.sources import READ_LENGTH, ChunkBody
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import Cancelled, ReplicaCorrupt
from dfs.protocol.interfaces import Block, IConnection, IPut
from dfs.protocol.messages import ChunkWritten, PutChunk
from dfs.runtime.concurrency import cancellable
from dfs.runtime.flow_switch import FlowSwitch
from dfs.runtime.interfaces import IThreads


@implementer(IPushProducer)
class GateProducer:
    """A push producer that shuts a gate when the transport pauses it, and opens the gate when it resumes."""

    def __init__(self, gate: FlowSwitch) -> None:
        self._gate = gate

    def pauseProducing(self) -> None:
        self._gate.shut()

    def resumeProducing(self) -> None:
        self._gate.open()

    def stopProducing(self) -> None:
        self._gate.open()


def read_batch(body: ChunkBody, digest: Any, offset: int) -> list[Block]:
    """Read the next READ_LENGTH bytes of a body as blocks, and add them to ``digest``.  It blocks, so it runs on a
    thread.
    """
    data = body.read(offset, min(READ_LENGTH, body.length - offset))
    digest.update(data)
    return cut_blocks(data, offset)


def hash_body(body: ChunkBody) -> bytes:
    """SHA-256 of a whole body.  Blocks: runs on a thread."""
    digest = hashlib.sha256()
    for offset in range(0, body.length, READ_LENGTH):
        digest.update(body.read(offset, min(READ_LENGTH, body.length - offset)))
    return digest.digest()


class Content(Protocol):
    """The bytes of a chunk or a shard that one put sends."""

    @property
    def length(self) -> int: ...

    def read(self, offset: int) -> Deferred[list[Block]]:
        """Read the next blocks, from ``offset`` on.  Each call continues where the last one ended."""

    def sha256(self) -> bytes:
        """The SHA-256 of the content, once all of it has been read."""


class BodyContent:
    """A body that is read and hashed on a thread while it is sent."""

    def __init__(self, body: ChunkBody, threads: IThreads) -> None:
        self._body = body
        self._threads = threads
        self._digest = chunk_digest(body.known_hash)
        self.length = body.length

    def read(self, offset: int) -> Deferred[list[Block]]:
        return self._threads.run(read_batch, self._body, self._digest, offset)

    def sha256(self) -> bytes:
        return self._digest.digest()


class ChunkSender:
    """One try to send one chunk or shard.

    :param moved: called with the bytes handed to the transport, and with minus all of them if the put fails.
    """

    def __init__(
        self,
        connection: IConnection,
        request: PutChunk,
        content: Content,
        idle_timeout: float,
        moved: Callable[[int], None],
    ) -> None:
        self._content = content
        self._moved = moved
        self._sent = 0
        self._gate = FlowSwitch()
        self._over = False
        self._put: IPut = connection.open_put(request, idle_timeout)
        self._node = request.targets[request.position].name
        self._answer: Deferred[Any] = cancellable(self._put.answer.addBoth(self._ended))
        self._put.register_producer(GateProducer(self._gate))
        self._ahead = content.read(0)

    def _ended[R](self, result: R) -> R:
        """Wake the sender, because the answer came or the put failed."""
        self._over = True
        self._gate.open()
        return result

    async def send(self) -> None:
        """Write all blocks to the transport, unless the put ends earlier.  Call :meth:`answer` next.

        Both raise DFSError, and abort the stream if they fail or are cancelled.
        """
        with self._aborting():
            while not self._over:
                self._write(await self._ahead)
                if self._sent == self._content.length:
                    self._put.end(self._sent, self._content.sha256())
                    return
                self._ahead = self._content.read(self._sent)
                await self._gate.passed()
            self._ahead.addErrback(_heard).cancel()

    async def answer(self) -> ChunkWritten:
        """Wait until the replicas are durable, and return the primary's answer.  Raises ReplicaCorrupt if it stored
        other bytes.
        """
        with self._aborting():
            written = self._checked(await self._answer)
        self._put.unregister_producer()
        return written

    @contextmanager
    def _aborting(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            self._put.unregister_producer()
            self._moved(-self._sent)
            self._put.abort(Cancelled("the sender gave the chunk up"))
            self._answer.addErrback(_heard).cancel()
            self._ahead.addErrback(_heard).cancel()
            raise

    def _write(self, batch: list[Block]) -> None:
        for block in batch:
            self._put.write(block)
            self._sent += block.length
            self._moved(block.length)
        batch.clear()  # the Deferred that brought it lives until the answer comes

    def _checked(self, written: ChunkWritten) -> ChunkWritten:
        if (written.length, written.sha256) != (self._content.length, self._content.sha256()):
            raise ReplicaCorrupt(f"{self._node} says that it stored other bytes than were sent", nodes=(self._node,))
        return written


def _heard(failure: Failure) -> Any:
    """Swallow a further error of an attempt that has failed already.  Only the first error is reported."""
