"""A *pack*: the file in which blobs of one type lie.  Pure.

It has the sealed blobs, then the sealed header, then the length of that in four bytes.  The header has an entry for
each blob.  Numbers are little endian.

======  ======  ===============================================================
offset  length  entry
======  ======  ===============================================================
0       1       0 for data, 1 for a tree; 2 more if the blob is compressed
1       4       the length of the sealed blob
5       4       only if it is compressed: its plain length
5 or 9  32      its id, the SHA-256 of its plain bytes
======  ======  ===============================================================
"""

import enum
import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from compression import zstd
from functools import partial
from typing import NamedTuple

from dfs.client.backup.repository.backend import id_of
from dfs.client.backup.repository.crypto import OVERHEAD, Ciphers, Inauthentic, MasterKey

TRAILER = struct.Struct("<I")
_PLAIN_ENTRY = struct.Struct("<BI32s")
_COMPRESSED_ENTRY = struct.Struct("<BII32s")
_IS_COMPRESSED = 2

LEVEL = 1
SAMPLE = 16 << 10
"""A long blob is compressed only if so many bytes of its start, middle or end shrink.  Photos and films do not."""


class BlobType(enum.IntEnum):
    DATA = 0  # a piece of a file
    TREE = 1  # the entries of a folder


class Blob(NamedTuple):
    """The place of a blob in its pack.

    :ivar plain_length: 0 unless the blob is compressed.
    """

    type: BlobType
    id: bytes
    offset: int
    length: int
    plain_length: int


class Sealed(NamedTuple):
    """A blob as a pack holds it."""

    id: bytes
    content: bytes | memoryview
    plain_length: int


class Pack(NamedTuple):
    """What an index knows of a pack."""

    id: bytes
    blobs: Sequence[Blob]

    @property
    def size(self) -> int:
        """The length of its file."""
        entries = sum((_COMPRESSED_ENTRY if each.plain_length else _PLAIN_ENTRY).size for each in self.blobs)
        return sum(each.length for each in self.blobs) + entries + OVERHEAD + TRAILER.size


def seal_blobs(key: MasterKey, nonces: Iterable[bytes], blobs: Mapping[bytes, bytes]) -> list[Sealed]:
    """Compress and encrypt blobs, given by their ids.  Each takes one nonce, and is a zstd frame of its own."""
    ciphers = Ciphers(key)
    compress = partial(zstd.ZstdCompressor(LEVEL).compress, mode=zstd.ZstdCompressor.FLUSH_FRAME)
    sealed = []
    for nonce, (blob_id, plain) in zip(nonces, blobs.items(), strict=True):
        if _may_shrink(plain, compress) and len(compressed := compress(plain)) < len(plain):
            sealed.append(Sealed(blob_id, ciphers.seal(nonce, compressed), len(plain)))
        else:
            sealed.append(Sealed(blob_id, ciphers.seal(nonce, plain), 0))
    return sealed


def _may_shrink(plain: bytes, compress: Callable[[bytes], bytes]) -> bool:
    if len(plain) <= 4 * SAMPLE:
        return True
    middle = len(plain) // 2
    sample = plain[:SAMPLE] + plain[middle : middle + SAMPLE] + plain[-SAMPLE:]
    return len(compress(sample)) < len(sample) * 0.97


def open_blob(key: MasterKey | Ciphers, blob_id: bytes, sealed: bytes | memoryview, plain_length: int) -> bytes | None:
    """The plain bytes of a blob, or None unless they are those of its id."""
    try:
        plain = key.unseal(sealed)
        if plain_length:
            plain = zstd.decompress(plain)
    except Inauthentic, zstd.ZstdError:
        return None
    return plain if id_of(plain) == blob_id else None


def make_pack(key: MasterKey, nonce: bytes, kind: BlobType, contents: Iterable[Sealed]) -> tuple[Pack, bytes]:
    """A pack and its file.  Another nonce gives another pack of the same blobs."""
    blobs = []
    parts = []
    offset = 0
    for each in contents:
        blobs.append(Blob(kind, each.id, offset, len(each.content), each.plain_length))
        parts.append(each.content)
        offset += len(each.content)

    header = key.seal(nonce, b"".join(map(_entry, blobs)))
    content = b"".join((*parts, header, TRAILER.pack(len(header))))
    return Pack(id_of(content), blobs), content


def _entry(blob: Blob) -> bytes:
    if blob.plain_length:
        return _COMPRESSED_ENTRY.pack(blob.type | _IS_COMPRESSED, blob.length, blob.plain_length, blob.id)
    return _PLAIN_ENTRY.pack(blob.type, blob.length, blob.id)


def read_header(key: MasterKey, sealed: bytes) -> list[Blob]:
    """The blobs that a pack's header names.  Raises Inauthentic."""
    header = key.unseal(sealed)
    blobs = []
    position = offset = 0
    while position < len(header):
        if header[position] & _IS_COMPRESSED:
            kind, length, plain_length, blob_id = _COMPRESSED_ENTRY.unpack_from(header, position)
            position += _COMPRESSED_ENTRY.size
        else:
            kind, length, blob_id = _PLAIN_ENTRY.unpack_from(header, position)
            plain_length = 0
            position += _PLAIN_ENTRY.size
        blobs.append(Blob(BlobType(kind & ~_IS_COMPRESSED), blob_id, offset, length, plain_length))
        offset += length
    return blobs
