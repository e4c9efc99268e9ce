"""Writes sparse files: blocks of zeros are left as holes."""

from collections.abc import Sequence

from dfs.disk.interfaces import IDiskFile

BLOCK = 64 << 10
ZEROS = bytes(BLOCK)


def write_sparse(file: IDiskFile, pieces: Sequence[memoryview], offset: int) -> None:
    """Write like ``file.pwrite``, but skip blocks of zeros where the file reads as zeros already.  The file may thus
    stay shorter, so the caller sets its length or writes behind it.  Blocks.  Raises DiskError.

    Other data costs only a check of the beginning of each block.
    """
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
