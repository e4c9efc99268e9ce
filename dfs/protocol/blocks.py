"""Cutting a chunk's bytes into blocks, and checking blocks.

CPU work over many bytes: these run on a thread, not on the reactor's.
"""

from crc32c import crc32c

from dfs.protocol.interfaces import Block
from dfs.protocol.values import BLOCK, PIECE

_KEEP_LOCK = 0


def piece_crc(data: memoryview, crc: int = 0) -> int:
    """CRC-32C of a piece, or of a part of one after ``crc``.  It keeps the interpreter lock: 64 KiB take 4 us, less
    than it costs to give the lock away and to wait for it again."""
    found: int = crc32c(data, crc, _KEEP_LOCK)
    return found


def piece_crcs(data: memoryview) -> tuple[int, ...]:
    """The CRC-32C of each piece."""
    if 0 < len(data) <= PIECE:  # every small file
        return (crc32c(data, 0, _KEEP_LOCK),)
    return tuple([crc32c(data[at : at + PIECE], 0, _KEEP_LOCK) for at in range(0, len(data), PIECE)])


def cut_blocks(data: memoryview, offset: int) -> list[Block]:
    """Cut ``data`` into blocks, with their checksums.  It lies at ``offset`` of its chunk, a multiple of PIECE."""
    blocks = []
    for start in range(0, len(data), BLOCK):
        run = data[start : start + BLOCK]
        blocks.append(Block(offset=offset + start, length=len(run), crcs=piece_crcs(run), pieces=(run,)))
    return blocks


def first_unsound(block: Block) -> int | None:
    """The number of the block's first 64 KiB piece that does not match its checksum, or None if all do.  The block's
    memoryviews may be cut anywhere; a single one is fastest.
    """
    crcs = block.crcs
    if len(block.pieces) == 1 and len(block.pieces[0]) == block.length and len(crcs) == -(-block.length // PIECE):
        data = block.pieces[0]
        for at, crc in enumerate(crcs):
            if crc32c(data[at * PIECE : (at + 1) * PIECE], 0, _KEEP_LOCK) != crc:
                return at
        return None
    return _first_unsound_of_many(block)


def _first_unsound_of_many(block: Block) -> int | None:
    position = 0
    crc = 0
    missing = PIECE
    seen = 0
    for view in block.pieces:
        while view:
            run = view[:missing]
            crc = piece_crc(run, crc)
            missing -= len(run)
            seen += len(run)
            view = view[len(run) :]
            if missing == 0 or seen == block.length:
                if position >= len(block.crcs) or crc != block.crcs[position]:
                    return position
                position = position + 1
                crc = 0
                missing = PIECE
    return None if seen == block.length and position == len(block.crcs) else position


def block_is_sound(block: Block) -> bool:
    """Whether the block's bytes have the checksums that it carries."""
    return first_unsound(block) is None
