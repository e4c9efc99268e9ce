"""Short-circuit reads: whole chunks from the files of a chunk server on this machine (doc/adr/short-circuit-reads.md).

The server passes the open file; we read, verify and write on a thread, and no byte goes through a socket.  Nobody tells
us who is on this machine: we ask each server's socket, and one that is not here costs a system call a minute.  Whatever
cannot be had like this, or goes wrong, is read in the ordinary way.

Invariant: once :meth:`ShortCircuit.read` came back, by an error too, nothing more is written to the
destination, though a thread may still hang in a sick disk.
"""

from __future__ import annotations

import hashlib
import os
import threading
from contextlib import closing, suppress
from typing import Any

from twisted.internet.defer import CancelledError
from twisted.logger import Logger
from twisted.python.failure import Failure
from xxhash import xxh3_128

from dfs.client.concurrency import after, at_most, locked
from dfs.client.destination import Destination
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDiskFile, IFilePassing, ITrustedFile
from dfs.protocol.errors import Cancelled, DeadlinePassed, ReplicaCorrupt
from dfs.protocol.messages import ChunkInfo
from dfs.protocol.security.credentials import Credential
from dfs.protocol.short_circuit import ReaderProof, encode_question, proof_of, socket_name
from dfs.protocol.values import ChunkRef, FileId
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Semaphore

_log = Logger()

PIECE = 512 << 10
"""Bytes read, hashed and written at a time: few calls, and they stay in the processor's cache."""

AT_ONCE = 4
"""Chunks, of the 8 threads there are: where a disk hangs the ordinary way still has some."""

HELD_OFF = 60.0
"""Seconds until a server is asked again that is not on this machine, or passed something bad."""


class Copy:
    """
    Copies one chunk from a local chunk server's file to its destination.

    :ivar done: bytes so far.
    """

    def __init__(self, chunk: ChunkInfo, destination: Destination, node: str) -> None:
        self._chunk, self._destination, self._node = chunk, destination, node
        self._writing = threading.Lock()
        self._over = False
        self.done = 0

    def run(self, files: IFilePassing, name: str, question: bytes, timeout: float) -> bool:
        """
        Copy the chunk, on a thread.  Returns whether it was written.  Raises DiskError, ReplicaCorrupt, and what the
        destination raises.
        """
        file = files.ask_for_file(name, question, timeout)
        if file is None:
            return False
        fast_hash = self._chunk.fast_hash if ITrustedFile.providedBy(file) else None
        with closing(file):
            if fast_hash is not None and self._copy(file, xxh3_128()) == fast_hash:
                return True
            if self._copy(file, hashlib.sha256()) != self._chunk.sha256:
                raise ReplicaCorrupt(f"{self._node} holds other bytes than were committed", nodes=(self._node,))
        return True

    def _copy(self, file: IDiskFile, digest: Any) -> bytes:
        """Write the chunk from its start, and return its hash."""
        self.done = 0
        while self.done < self._chunk.length:
            if self._over:  # before the next read, which may hang
                raise Cancelled("the read was given up")
            content = file.pread(min(PIECE, self._chunk.length - self.done), self.done)
            if not content:
                break
            digest.update(content)
            with self._writing:
                if self._over:
                    raise Cancelled("the read was given up")
                self._destination.write(self.done, (memoryview(content),))
            self.done += len(content)
        return bytes(digest.digest())

    def give_up(self) -> bool:
        """From the reactor's thread: write nothing more.  False while something is being written: then wait for the
        thread, which ends after that."""
        self._over = True
        return not self.is_writing

    @property
    def is_writing(self) -> bool:
        return self._writing.locked()


class ShortCircuit:
    """What one client knows of the chunk servers on its machine.

    :param answer_timeout: seconds that a server has to pass a file.
    :param idle_timeout: seconds without progress after which a disk counts as hanging (S23).
    """

    def __init__(self, runtime: Runtime, files: IFilePassing, answer_timeout: float, idle_timeout: float) -> None:
        self._runtime, self._files = runtime, files
        self._answer_timeout, self._idle_timeout = answer_timeout, idle_timeout
        self._held_off: dict[str, float] = {}  # until when
        self._places = Semaphore(AT_ONCE)
        self._hangs = False
        self._threads = 0  # at work for us, also for reads that were given up

    async def read(
        self,
        cluster: bytes,
        node: str,
        file_id: FileId,
        chunk: ChunkInfo,
        destination: Destination,
        ticket: Credential | None = None,
    ) -> bool:
        """Whether the whole chunk is written now, verified.  Raises ReplicaCorrupt, and what the destination
        raises."""
        if not self._may_ask(node):
            return False
        ref, proof = ChunkRef(file_id, chunk.index, chunk.generation), None
        if ticket is not None and chunk.grant is not None:
            proof = ReaderProof(ticket.claim, chunk.grant, proof_of(ticket.secret, node, os.geteuid(), ref))
        question = encode_question(ref, proof)
        return await locked(self._places, lambda: self._read(cluster, node, question, chunk, destination))

    def _may_ask(self, node: str) -> bool:
        return not self._hangs and self._held_off.get(node, 0.0) <= self._runtime.reactor.seconds()

    async def _read(
        self, cluster: bytes, node: str, question: bytes, chunk: ChunkInfo, destination: Destination
    ) -> bool:
        if self._threads >= AT_ONCE or not self._may_ask(node):  # found out while we waited for our turn
            return False
        copy = Copy(chunk, destination, node)
        try:
            return await self._watched(copy, socket_name(cluster, node), question)
        except ReplicaCorrupt:
            self._hold_off(node)
            raise
        except DeadlinePassed as error:
            self._hangs = True  # for good: each further try might cost a thread
            _log.warn("no more short-circuit reads: {error}", error=error)
        except Cancelled:
            _log.debug("a chunk of {node} was written too slowly, and is read anew", node=node)
        except DiskError as error:
            self._hold_off(node)
            _log.debug("{node} is read over the network: {error}", node=node, error=error)
        return False

    def _hold_off(self, node: str) -> None:
        self._held_off[node] = self._runtime.reactor.seconds() + HELD_OFF

    async def _watched(self, copy: Copy, name: str, question: bytes) -> bool:
        """The copy's result.  Raises DeadlinePassed when it makes no progress, and what it raises."""
        working = self._runtime.threads.run(copy.run, self._files, name, question, self._answer_timeout)
        outcome: list[bool | Failure] = []

        def ended(result: bool | Failure) -> None:
            self._threads -= 1
            outcome.append(result)

        self._threads += 1
        working.addBoth(ended)  # type: ignore[unused-awaitable]  # awaited below
        try:
            while not outcome:
                before = copy.done
                await at_most(self._runtime.reactor, self._idle_timeout, after(working))
                if not outcome and copy.done == before and copy.give_up():
                    raise DeadlinePassed(f"the disk gave no byte in {self._idle_timeout:g} s")
        except CancelledError:
            copy.give_up()
            while copy.is_writing and not outcome:
                with suppress(CancelledError):  # whoever gives us up twice must wait, too
                    await after(working)
            raise
        result = outcome[0]
        if isinstance(result, Failure):
            result.raiseException()
        return result
