"""The bytes of a backup of the metadata: the snapshot stream (dfs.kv.stream), compressed and encrypted.  Pure.

======  =====  ==============================================================================
offset  bytes  meaning
======  =====  ==============================================================================
0       1      version, 2
1       3      magic, ``DFB``
4       4      number of the cluster key
8       8      wall time of the tables, in ms
16      16     salt
32      2      length of the position; version 1 has neither of the two
34             the position of the tables (dfs.protocol.lineage)
               blocks: a length (4), then AES-256-GCM over at most BLOCK bytes, deflated
======  =====  ==============================================================================

The nonce of a block is its number, and all bytes before the blocks are its associated data.  The snapshot stream has an
end of its own, by which a cut is noticed.
"""

import hmac
import struct
import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress

from attrs import frozen
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dfs.codec.compile import Malformed
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage

BLOCK = 1 << 20
_PLAIN = b"\x01DFB"
_WITH_POSITION = b"\x02DFB"
_HEAD = struct.Struct(">4sIQ16s")


class BadBackup(ValueError):
    """A backup cannot be read.  The message says why, and is worded to follow the backup's name ("is damaged")."""


@frozen
class BackupHead:
    key_number: int
    wall_ms: int
    salt: bytes
    position: Lineage | None = None

    def encode(self) -> bytes:
        fields = self.key_number, self.wall_ms, self.salt
        if self.position is None:
            return _HEAD.pack(_PLAIN, *fields)
        position = LINEAGE_CODEC.encode(self.position)
        return _HEAD.pack(_WITH_POSITION, *fields) + len(position).to_bytes(2) + position


def read_head(start: bytes | bytearray) -> BackupHead | None:
    """Parse the header from the first bytes of a backup.  None if they are too few yet.  Raises BadBackup."""
    if len(start) < _HEAD.size + 2:
        return None
    version, key_number, wall_ms, salt = _HEAD.unpack_from(start)
    if version == _PLAIN:
        return BackupHead(key_number, wall_ms, salt)
    end = _HEAD.size + 2 + int.from_bytes(start[_HEAD.size : _HEAD.size + 2])
    if version == _WITH_POSITION and len(start) < end:
        return None
    with suppress(Malformed):
        if version == _WITH_POSITION:
            return BackupHead(key_number, wall_ms, salt, LINEAGE_CODEC.decode(bytes(start[_HEAD.size + 2 : end])))
    raise BadBackup("is damaged, or of a newer version")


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
    """Decrypts and decompresses a backup file, which is fed to it in pieces of any size.

    :param key_of: raises BadBackup if it has no key for this head.
    :ivar head: once it has come.  It can be trusted after the first block.
    """

    def __init__(self, key_of: Callable[[BackupHead], bytes]) -> None:
        self._key_of = key_of
        self._buffer = bytearray()
        self._number = 0
        self.head: BackupHead | None = None

    def receive(self, piece: bytes | bytearray) -> Iterator[bytes]:
        """Take the next bytes of the file, and yield the blocks of the snapshot stream that are complete now.  Raises
        BadBackup.
        """
        buffer = self._buffer
        buffer += piece
        if self.head is None:
            self.head = read_head(buffer)
            if self.head is None:
                return
            del buffer[: len(self.head.encode())]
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
