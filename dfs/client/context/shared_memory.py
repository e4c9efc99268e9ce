"""The memory in which a client leaves its batches for the chunk servers of its machine (doc/adr/neighbours.md).

Each batch has a memory of its own while it is under way.  New pages cost as much as the copy, so a memory is kept for
the next batch until the client is idle.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, TypeVar

from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IMachine, ISharedMemory

T = TypeVar("T")
_log = Logger()

MOST = 8  # memories
LONGEST = 9 << 20  # bytes of one, which holds the longest batch at 2+2
IDLE = 5.0  # seconds after which unused memory goes back to the system
HELD_OFF = 60.0  # seconds for which sockets are used after a batch was not stored from shared memory


class SharedMemories:
    def __init__(self, reactor: Any, machine: IMachine) -> None:
        self._reactor, self._machine = reactor, machine
        self._free: list[ISharedMemory] = []
        self._in_use = 0
        self._held_off = 0.0  # until when
        self._idle: IDelayedCall | None = None
        self._is_closed = False

    @property
    def is_usable(self) -> bool:
        return not self._is_closed and self._reactor.seconds() >= self._held_off

    async def offer(self, pieces: Sequence[memoryview], put: Callable[[str], Awaitable[Sequence[T]]]) -> Sequence[T]:
        """Call ``put`` with the address of a memory that has these bytes.  Its outcomes, or none if the batch is to go
        over sockets."""
        if self._in_use >= MOST or sum(map(len, pieces)) > LONGEST or (memory := self._filled(pieces)) is None:
            return ()
        self._in_use += 1
        try:
            outcomes = await put(memory.address)
        except Exception:
            self._give_back(memory)
            raise
        self._give_back(memory)
        if not outcomes:
            self._hold_off("the servers did not store a batch from it")
        return outcomes

    def _filled(self, pieces: Sequence[memoryview]) -> ISharedMemory | None:
        memory = None
        try:
            memory = self._free.pop() if self._free else self._machine.share_memory()
            memory.write(pieces)
        except DiskError as error:
            if memory is not None:
                memory.close()
            self._hold_off(error.reason)
            return None
        return memory

    def _hold_off(self, reason: str) -> None:
        _log.debug("shared memory is not used for a minute: {reason}", reason=reason)
        self._held_off = self._reactor.seconds() + HELD_OFF

    def _give_back(self, memory: ISharedMemory) -> None:
        self._in_use -= 1
        self._free.append(memory)
        if self._is_closed:
            self._release()
        elif self._idle is not None and self._idle.active():
            self._idle.reset(IDLE)
        else:
            self._idle = self._reactor.callLater(IDLE, self._release)

    def _release(self) -> None:
        while self._free:
            self._free.pop().close()

    def close(self) -> None:
        self._is_closed = True
        if self._idle is not None and self._idle.active():
            self._idle.cancel()
        self._release()
