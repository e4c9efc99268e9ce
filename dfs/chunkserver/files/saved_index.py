"""The list of replicas at some earlier time, so that a start need not open every file.

The file ``index`` is only a copy of what the footers say.  A start compares it with the names in the 256 folders, and
opens just the files that it does not list.  That is right as long as no listed name was given to a new file, which has
another number.  dfs.chunkserver.store.saved deletes the index before that happens.

Earlier releases do not know this rule.  But the first add or remove after any start makes a new reservation of numbers
durable, and only releases that keep the rule copy it to the end of this file.  So the index is believed only if the two
are equal.  Everything here blocks.  Big endian::

    offset size
         0    1   version, 1
         1    3   magic, "DFL"
         4   16   cluster id
        20        blocks: length u32, the sum of the replicas' hashes (16), records of dfs.chunkserver.store.index
    end-12    4   CRC-32C of all before
     end-8    8   the reservation of numbers; rewritten in place, and not synced
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from contextlib import closing, suppress

from crc32c import crc32c

from dfs.chunkserver.files.numbers import read_reserved
from dfs.chunkserver.files.paths import Layout
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk

MAGIC = b"\x01DFL"
STEP = 1 << 20  # bytes of one read or write
_BLOCK = struct.Struct(">I16s")
_END = struct.Struct(">IQ")

Block = tuple[bytearray, bytes]
"""Records, and the sum of their hashes."""


def save(disk: IDisk, layout: Layout, blocks: Sequence[Block]) -> None:
    """Replace the index durably.  It is not believed before :func:`follow`.  Raises DiskError."""
    content, new = bytearray(MAGIC + layout.cluster), f"{layout.index}.new"
    for records, total in blocks:
        content += _BLOCK.pack(len(records), total) + records
    content += _END.pack(crc32c(content), (1 << 64) - 1)
    try:
        with closing(disk.open(new, create=True)) as file:
            file.truncate(0)
            for at in range(0, len(content), STEP):
                file.pwrite([bytes(content[at : at + STEP])], at)
            file.sync()
        disk.rename(new, layout.index)
    except DiskError:
        with suppress(DiskError):
            disk.unlink(new)
        raise
    disk.sync_folder(layout.root)


def follow(disk: IDisk, layout: Layout) -> None:
    """Copy the present reservation to the index.  If that fails, the next start reads all files."""
    with suppress(DiskError):
        if (reserved := read_reserved(disk, layout.numbers)) is not None:
            with closing(disk.open(layout.index)) as file:
                file.pwrite([reserved.to_bytes(8, "big")], file.size() - 8)


def delete(disk: IDisk, layout: Layout) -> None:
    """Durably.  Raises DiskError."""
    with suppress(NotFound):
        disk.unlink(layout.index)
    disk.sync_folder(layout.root)


def load(disk: IDisk, layout: Layout) -> list[Block] | None:
    """None if all files have to be read."""
    head = MAGIC + layout.cluster
    try:
        with closing(disk.open(layout.index, writable=False)) as file:
            content = memoryview(b"".join(file.pread(STEP, at) for at in range(0, file.size(), STEP)))
        end = len(content) - _END.size
        if end < len(head) or content[: len(head)] != head:
            return None
        if _END.unpack_from(content, end) != (crc32c(content[:end]), read_reserved(disk, layout.numbers)):
            return None
    except DiskError:  # if it is the disk's fault, reading the files will tell
        return None
    blocks, at = [], len(head)
    while at < end:
        length, total = _BLOCK.unpack_from(content, at)
        at += _BLOCK.size + length
        blocks.append((bytearray(content[at - length : at]), total))
    return blocks
