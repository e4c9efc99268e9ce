"""The bytes of a backup of the metadata: the snapshot stream (dfs.kv.stream), compressed and encrypted.  Pure.

======  =====  ==============================================================================
offset  bytes  meaning
======  =====  ==============================================================================
0       1      version, 1
1       3      magic, ``DFB``
4       4      number of the cluster key
8       8      wall time of the tables, in ms
16      16     salt
32             blocks: a length (4), then AES-256-GCM over at most BLOCK bytes, deflated
======  =====  ==============================================================================

The nonce of a block is its number, and the 32 bytes of the head are its associated data.  The snapshot stream has an
end of its own, by which a cut is noticed.
"""

from __future__ import annotations

import hmac
import struct
import zlib
from collections.abc import Callable, Iterator

from attrs import frozen
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

BLOCK = 1 << 20
_START = b"\x01DFB"
_HEAD = struct.Struct(">4sIQ16s")


class BadBackup(ValueError):
    """The message is the end of a sentence that begins with the backup."""


@frozen
class BackupHead:
    key_number: int
    wall_ms: int
    salt: bytes

    def encode(self) -> bytes:
        return _HEAD.pack(_START, self.key_number, self.wall_ms, self.salt)


def backup_key(secret: bytes, salt: bytes) -> bytes:
    """Derive the key of one backup from a cluster key and a salt."""
    return hmac.digest(secret, b"dfs metadata backup 1" + salt, "sha256")


def seal_block(head: BackupHead, key: bytes, number: int, data: bytes) -> bytes:
    """
    Compress and encrypt one block of a backup.

    :param number: counts the blocks from 0.
    """
    assert len(data) <= BLOCK
    sealed = AESGCM(key).encrypt(number.to_bytes(12), zlib.compress(data, 1), head.encode())
    return len(sealed).to_bytes(4) + sealed


class BackupReader:
    """Takes the file in pieces of any size.

    :param key_of: raises BadBackup if it has no key for this head.
    :ivar head: once it has come.  It can be trusted after the first block.
    """

    def __init__(self, key_of: Callable[[BackupHead], bytes]) -> None:
        self._key_of = key_of
        self._buffer = bytearray()
        self._number = 0
        self.head: BackupHead | None = None

    def receive(self, piece: bytes | bytearray) -> Iterator[bytes]:
        """The blocks of the snapshot stream that are complete now.  Raises BadBackup."""
        buffer = self._buffer
        buffer += piece
        if self.head is None:
            if len(buffer) < _HEAD.size:
                return
            start, *fields = _HEAD.unpack_from(buffer)
            if start != _START:
                raise BadBackup("is damaged, or of a newer version")
            self.head = BackupHead(*fields)
            del buffer[: _HEAD.size]
        while len(buffer) >= 4:
            end = 4 + int.from_bytes(buffer[:4])
            if end > 2 * BLOCK:
                raise BadBackup("is damaged")
            if len(buffer) < end:
                return
            cipher = AESGCM(self._key_of(self.head))
            try:
                packed = cipher.decrypt(self._number.to_bytes(12), bytes(buffer[4:end]), self.head.encode())
            except InvalidTag:
                raise BadBackup("is damaged, or was not made with this cluster's key") from None
            del buffer[:end]
            self._number += 1
            yield zlib.decompressobj().decompress(packed, BLOCK)
