"""Injects bit rot: flips bits in files on a disk."""

import os
from pathlib import Path
from random import Random

PAGE = 4096


def flip_bits(path: Path, chance: Random, limit: int | None = 1) -> int:
    """Flip one bit in each of ``limit`` pages of a file, or in all pages if that is None.  Returns the number of bits.

    Zeros are spared, because padding and reserved space are never read.  So is a file that was deleted meanwhile.
    """
    try:
        with path.open("r+b") as file:
            content = file.read()
            pages = [start for start in range(0, len(content), PAGE) if content[start : start + PAGE].strip(b"\0")]
            pages = pages if limit is None else chance.sample(pages, min(limit, len(pages)))
            for start in pages:
                offset = chance.choice([at for at, byte in enumerate(content[start : start + PAGE], start) if byte])
                file.seek(offset)
                file.write(bytes([content[offset] ^ 1 << chance.randrange(8)]))
            file.flush()
            os.fsync(file.fileno())  # or a power cut would undo it
    except FileNotFoundError:
        return 0
    return len(pages)
