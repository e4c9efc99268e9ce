"""Tunes glibc's malloc for a process that moves chunks.

By itself glibc gives the MiBs of a chunk back to the kernel, and the next chunk pays a page fault for every 4 KiB.
That is a quarter of the work of a gateway, or of a chunk server that codes.  Other C libraries stay as they are.
"""

import gc
import time
from collections.abc import Callable
from contextlib import suppress
lazy from ctypes import CDLL

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.runtime.capacity import memory_share
from dfs.runtime.periodic import until_next

M_ARENA_MAX = -8
M_MMAP_THRESHOLD = -3
M_TRIM_THRESHOLD = -1
M_PERTURB = -6
MAX_HEAP_BLOCK = 8 << 20  # only larger blocks are mapped each time
MAX_FREE_BYTES = 128 << 20  # free bytes at most
IDLE_CHECK_INTERVAL = 5.0  # seconds
COLLECT_AFTER = 0.25  # seconds in which a failed transfer winds up
IDLE_CPU_SHARE = 0.1  # a process that uses a smaller share of one core is idle


def _call(name: str, *arguments: int) -> None:
    with suppress(ImportError, AttributeError):
        getattr(CDLL(None), name)(*arguments)


def use_one_arena() -> None:
    """Have all threads share what is free.  Call it before the first thread starts: glibc keeps every arena that it has
    made, and malloc_trim leaves up to 64 MiB at the end of each further one.
    """
    _call("mallopt", M_ARENA_MAX, 1)


def keep_freed_memory() -> None:
    """Have glibc use freed memory again.  A server also calls :func:`release_when_idle`."""
    use_one_arena()
    _call("mallopt", M_MMAP_THRESHOLD, MAX_HEAP_BLOCK)
    _call("mallopt", M_TRIM_THRESHOLD, memory_share(MAX_FREE_BYTES, 16))


def wipe_freed_memory() -> None:
    """Have glibc overwrite memory when it is freed, and zero it when it is allocated.

    Berkeley DB writes the unused parts of its pages as it got them from malloc.  In a process that it shares with a
    chunk server, these would hold the plain bytes of files.
    """
    _call("mallopt", M_PERTURB, 0xFF)


def release_freed_memory() -> None:
    _call("malloc_trim", 0)


def release_when_idle(
    clock: IReactorTime,
    cpu_seconds: Callable[[], float] = time.process_time,
    release: Callable[[], None] = release_freed_memory,
) -> None:
    """Give freed memory back to the kernel whenever the process is idle, for as long as the clock runs."""

    def check(before: float) -> None:
        if (now := cpu_seconds()) - before < IDLE_CPU_SHARE * IDLE_CHECK_INTERVAL:
            release()
        clock.callLater(until_next(clock.seconds(), IDLE_CHECK_INTERVAL), check, now)

    clock.callLater(IDLE_CHECK_INTERVAL, check, cpu_seconds())


class Collector:
    """Runs the garbage collector soon after a transfer has failed.  A failure in Twisted is a cycle that holds its
    frames, and with them the buffers of a transfer.  The garbage collector counts objects and not bytes, so it would
    come too late.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._due: IDelayedCall | None = None

    def soon(self) -> None:
        if self._due is None or not self._due.active():
            self._due = self._clock.callLater(COLLECT_AFTER, gc.collect)
