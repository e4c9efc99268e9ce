"""A pool of receive buffers, which are reused from block to block.

A newly allocated MiB costs 256 page faults.  A buffer that was just used is already mapped and in the CPU cache.

No code releases a buffer, because a block may be waiting for a disk, other servers or a thread.  A ``bytearray`` cannot
be resized while a view of it exists, so trying to resize it shows whether it is free.

The buffers are shared by all connections of a process.
"""

import mmap
from collections import deque

from dfs.protocol.values import BLOCK

MAX_KEPT = 16
"""Buffers kept for the next block; what is wanted beyond them is made and given back each time."""

BUFFER_LENGTH = BLOCK + 256
"""A block with all that a sealed frame has around it."""

MAX_UNPOOLED_LENGTH = 64 << 10
"""Blocks up to this length get a buffer of their own: to clear it costs less than to look for one."""


def is_free(buffer: bytearray) -> bool:
    """Whether no memoryview of the buffer is left.  The test does not change its bytes."""
    try:
        last = buffer.pop()
    except BufferError:
        return False
    buffer.append(last)
    return True


def can_detect_views() -> bool:
    """Whether this interpreter refuses to resize a bytearray that has a view.  PyPy does not, so no buffer may be
    reused there: an old view would see the next block's bytes.
    """
    buffer = bytearray(2)
    with memoryview(buffer):
        return not is_free(buffer)


class Buffers:
    """A pool of receive buffers.  Use it on the reactor thread only; views of the buffers may be dropped on any."""

    def __init__(self, kept: int = MAX_KEPT) -> None:
        self._limit = kept if can_detect_views() else 0
        self._kept: deque[bytearray] = deque()

    def __len__(self) -> int:
        """How many buffers the pool keeps, in use or not."""
        return len(self._kept)

    def take(self, length: int) -> memoryview:
        """A buffer of ``length`` bytes (at most BUFFER_LENGTH) with arbitrary content.  It returns to the pool when no
        view of it is left.
        """
        if length <= MAX_UNPOOLED_LENGTH:
            return memoryview(bytearray(length))
        for _ in range(len(self._kept)):
            self._kept.rotate(-1)  # the one that was looked at longest ago is most likely free
            if is_free(buffer := self._kept[-1]):
                return memoryview(buffer)[:length]
        buffer = bytearray(BUFFER_LENGTH)
        if len(self._kept) < self._limit:
            self._kept.append(buffer)
        return memoryview(buffer)[:length]

    def give_back(self) -> None:
        """Release the buffers that are not in use."""
        self._kept = deque(buffer for buffer in self._kept if not is_free(buffer))


BUFFERS = Buffers()
"""Those of this process."""

WASTE = memoryview(mmap.mmap(-1, BLOCK, access=mmap.ACCESS_COPY))
"""Where blocks are received that nobody wants: any number at the same time, for nobody looks at it.
It is a mapping, which takes no memory until that happens."""
