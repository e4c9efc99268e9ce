"""Short-circuit writes: the shared memory from which this machine's chunk servers store uploads
(doc/adr/short-circuit.md).

Each chunk has a slot in it while it is under way.  New pages cost as much as a copy, so the memory is kept until the
client is idle.  After a put that did not succeed, a disk may still be written from its slot.  So that memory gives out
no more slots, and ends with the last one.
"""

from bisect import bisect
from typing import Any

from attrs import define
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IMachine, ISharedMemory

_log = Logger()

PAGE_LENGTH = 4096
SMALL_FILE_RESERVE = 8 << 20  # bytes for the slots of small files, for which a gateway counts twice their length anyway
MAX_SIZE = 1 << 30  # offsets have 32 bits
IDLE_TIMEOUT = 5.0  # seconds after which unused memory goes back to the system
HOLD_OFF_SECONDS = 60.0  # seconds for which sockets are used after the servers did not store from shared memory


def pages(length: int) -> int:
    """``length`` rounded up to whole pages."""
    return -(-length // PAGE_LENGTH) * PAGE_LENGTH


@define(eq=False)
class Slot:
    """The part of the shared memory that holds one chunk: ``view`` lies at ``offset`` of the memory with this
    ``address``.
    """

    address: str
    offset: int
    view: memoryview


class SharedMemory:
    """Allocates slots for the chunks of uploads, in memory that is shared with this machine's chunk servers.

    :ivar size: the bytes that the chunks in flight hold at most.
    :ivar is_offered: the leader's latest answer said that the chunk servers run on its machine.
    """

    def __init__(self, reactor: Any, machine: IMachine, size: int) -> None:
        self.size = min(size, MAX_SIZE)
        self.is_offered = False
        self._reactor = reactor
        self._machine = machine
        self._memory: ISharedMemory | None = None
        self._gaps: list[tuple[int, int]] = []  # start and end of what is free, in order
        self._in_use = 0
        self._is_spoiled = self._is_closed = False
        self._held_off = self._used = 0.0  # until when, and when last
        self._idle: IDelayedCall | None = None

    @property
    def is_usable(self) -> bool:
        return self.is_offered and not self._is_closed and self._reactor.seconds() >= self._held_off

    def take(self, length: int) -> Slot | None:
        """Allocate a slot, or return None if the chunk has to go over sockets.

        Short slots lie at the end, so they split no gap that a long one needs.
        """
        if not self.is_usable or self._is_spoiled:
            return None
        memory = self._memory or self._open()
        if memory is None:
            return None

        length = pages(length)
        fitting = [at for at, (start, end) in enumerate(self._gaps) if end - start >= length]
        if not fitting:
            return None

        is_long = length > SMALL_FILE_RESERVE
        at = fitting[0 if is_long else -1]
        start, end = self._gaps[at]
        offset = start if is_long else end - length
        rest = (start + length, end) if is_long else (start, end - length)
        self._gaps[at : at + 1] = [rest] if rest[0] < rest[1] else []
        self._in_use += 1
        return Slot(memory.address, offset, memory.view[offset : offset + length])

    def give_back(self, slot: Slot, is_done: bool) -> None:
        """Free a slot.  Unless ``is_done``, the memory gives out no more slots and is released with the last one.

        :param is_done: no thread and no server uses it any more.
        """
        self._in_use -= 1
        self._used = self._reactor.seconds()
        self._is_spoiled |= not is_done

        # Merge the slot with the gaps before and after it.
        start = slot.offset
        end = slot.offset + len(slot.view)
        first = last = bisect(self._gaps, (start, end))
        if first and self._gaps[first - 1][1] == start:
            first -= 1
            start = self._gaps[first][0]
        if last < len(self._gaps) and self._gaps[last][0] == end:
            end = self._gaps[last][1]
            last += 1
        self._gaps[first:last] = [(start, end)]
        if not self._in_use and (self._is_spoiled or self._is_closed):
            self._release()

    def hold_off(self, reason: str) -> None:
        _log.debug("shared memory is not used for a minute: {reason}", reason=reason)
        self._held_off = self._reactor.seconds() + HOLD_OFF_SECONDS

    def _open(self) -> ISharedMemory | None:
        try:
            self._memory = self._machine.share_memory(size := pages(self.size) + SMALL_FILE_RESERVE)
        except DiskError as error:
            self.hold_off(error.reason)
            return None
        self._gaps = [(0, size)]
        self._idle = self._reactor.callLater(IDLE_TIMEOUT, self._release_if_idle)
        return self._memory

    def _release_if_idle(self) -> None:
        left = IDLE_TIMEOUT if self._in_use else self._used + IDLE_TIMEOUT - self._reactor.seconds()
        if left > 0.001:
            self._idle = self._reactor.callLater(left, self._release_if_idle)
        else:
            self._release()

    def _release(self) -> None:
        if self._idle is not None and self._idle.active():
            self._idle.cancel()
        if self._memory is not None:
            self._memory.close()
        self._memory = None
        self._is_spoiled = False

    def close(self) -> None:
        self._is_closed = True
        self._release()
