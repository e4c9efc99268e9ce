"""How the C library treats the memory of a process that moves chunks."""

from __future__ import annotations

from contextlib import suppress


def keep_freed_memory() -> None:
    """Have glibc use freed memory again.  By itself it gives the MiBs of a chunk back to the kernel, and the next chunk
    pays a page fault for every 4 KiB: a quarter of a gateway's work.  Other C libraries stay as they are."""
    with suppress(ImportError, AttributeError):
        from ctypes import CDLL

        for parameter, value in MALLOC.items():
            CDLL(None).mallopt(parameter, value)


MALLOC = {
    -1: 128 << 20,  # M_TRIM_THRESHOLD: so many free bytes are kept
    -3: 8 << 20,  # M_MMAP_THRESHOLD: only larger blocks are mapped each time
    -8: 1,  # M_ARENA_MAX: all threads share what is free
}
