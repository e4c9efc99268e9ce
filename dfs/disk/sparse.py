"""Writing that leaves blocks of zeros as holes."""

from __future__ import annotations

from collections.abc import Sequence

from dfs.disk.interfaces import IDiskFile

BLOCK = 64 << 10
ZEROS = bytes(BLOCK)


def write_sparse(file: IDiskFile, pieces: Sequence[memoryview], offset: int) -> None:
    """As ``file.pwrite``, but a block of zeros is left out where the file has nothing else there.  So the file may stay
    shorter: the caller sets its length, or writes behind it.  Blocks; raises DiskError.

    Other bytes cost a look at the beginning of each block."""
    run: list[memoryview] = []
    start = offset
    for piece in pieces:
        first = 0
        length = piece.nbytes
        for at in range(0, length, BLOCK):
            if piece[at]:
                continue
            block = piece[at : at + BLOCK]
            if not ZEROS.startswith(block):
                continue
            if ZEROS.startswith(file.pread(len(block), offset + at)):
                if start < offset + at:
                    file.pwrite([*run, piece[first:at]], start)
                first = at + len(block)
                run = []
                start = offset + first
        run += (piece[first:],)
        offset += length
    if start < offset:
        file.pwrite(run, start)
