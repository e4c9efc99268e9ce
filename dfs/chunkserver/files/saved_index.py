"""The list of replicas as a clean stop left it, so that the next start need not open every file.

The file ``index`` is only a copy of what the footers say.  It is believed while two things are as they were:

- The reservation of numbers.  Every add and remove takes a number, and the first after a start or after this file was
  written makes a new reservation durable.  That holds for releases that do not know this file, too.
- The names in the 256 folders, which tell of whatever else moved a file.

If it is missing, torn or outdated, the files are read instead, so it is not synced.  Everything here blocks.
Big endian::

    offset size
         0    1   version, 1
         1    3   magic, "DFL"
         4   16   cluster id
        20    8   the reservation of numbers
        28    8   the highest number that was given
        36   32   SHA-256 of the folders' sorted names
        68        blocks: length u32, the sum of the replicas' hashes (16), records of dfs.chunkserver.store.index
       end    4   CRC-32C of all before
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Sequence
from contextlib import closing, suppress

from crc32c import crc32c

from dfs.chunkserver.files.numbers import read_reserved
from dfs.chunkserver.files.paths import Layout, chunk_folders
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk

LEAST = 5000  # fewer files are read within moments, and are checked by that
MAGIC = b"\x01DFL"
STEP = 1 << 20  # bytes of one read or write
_HEAD = struct.Struct(">4s16sQQ32s")
_BLOCK = struct.Struct(">I16s")

Block = tuple[bytearray, bytes]
"""Records, and the sum of their hashes."""


def save(disk: IDisk, layout: Layout, blocks: Sequence[Block], files: int, highest: int) -> None:
    """Nothing is written if numbers above ``highest`` were reserved meanwhile, or unless the folders hold just
    ``files`` names.  Raises DiskError."""
    reserved, (count, names) = read_reserved(disk, layout.numbers), _names(disk, layout)
    if reserved is None or reserved > highest or count != files:
        return
    content = bytearray(_HEAD.pack(MAGIC, layout.cluster, reserved, highest, names))
    for records, total in blocks:
        content += _BLOCK.pack(len(records), total) + records
    content += crc32c(content).to_bytes(4, "big")
    try:
        with closing(disk.open(layout.index, create=True)) as file:
            file.truncate(0)
            for at in range(0, len(content), STEP):
                file.pwrite([bytes(content[at : at + STEP])], at)
    except DiskError:
        with suppress(DiskError):
            disk.unlink(layout.index)
        raise


def load(disk: IDisk, layout: Layout) -> tuple[list[Block], int] | None:
    """The blocks and the highest number, or None if the files have to be read."""
    try:
        with closing(disk.open(layout.index, writable=False)) as file:
            content = memoryview(b"".join(file.pread(STEP, at) for at in range(0, file.size(), STEP)))
        if len(content) < _HEAD.size + 4 or crc32c(content[:-4]).to_bytes(4, "big") != content[-4:]:
            return None
        magic, cluster, reserved, highest, names = _HEAD.unpack_from(content)
        is_current = (magic, cluster, reserved) == (MAGIC, layout.cluster, read_reserved(disk, layout.numbers))
        if not is_current or names != _names(disk, layout)[1]:
            return None
    except DiskError:  # if it is the disk's fault, reading the files will tell
        return None
    blocks, at = [], _HEAD.size
    while at < len(content) - 4:
        length, total = _BLOCK.unpack_from(content, at)
        at += _BLOCK.size + length
        blocks.append((bytearray(content[at - length : at]), total))
    return blocks, highest


def _names(disk: IDisk, layout: Layout) -> tuple[int, bytes]:
    """How many names the folders of replicas hold, and their digest."""
    count, digest = 0, hashlib.sha256()
    for folder in chunk_folders(layout.root):
        names = sorted(disk.list_folder(folder))
        count += len(names)
        digest.update(("/".join(names) + "\0").encode(errors="surrogateescape"))
    return count, digest.digest()
