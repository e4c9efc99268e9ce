"""Lets the simulator read an encrypted data folder as its server does, so that every check works with and without
encryption.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import encryption, identity
from dfs.disk.encrypted import HEAD, EncryptedFile, Piece
from dfs.disk.keys import DiskKeys
from dfs.disk.small_files import both
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.inode import Inode

DISK_KEYS = DiskKeys("/etc/disk.key", (b"the key of every simulated disk.",))
IDENTITY = "/data/identity"

_keys: WeakKeyDictionary[SimulatedDisk, tuple[bytes, bytes]] = WeakKeyDictionary()


class StoredBytes:
    """The raw bytes of a simulated file, behind as much of IDiskFile as the simulator needs."""

    path = ""

    def __init__(self, inode: Inode, content: bytearray) -> None:
        self._inode = inode
        self._content = content

    def size(self) -> int:
        return len(self._content)

    def pread(self, length: int, offset: int) -> bytes:
        return bytes(self._content[offset : offset + length])

    def pwrite(self, pieces: Sequence[Piece], offset: int) -> int:
        content = b"".join(pieces)
        self._inode.overwrite(offset, content)
        return len(content)


def view(disk: SimulatedDisk, inode: Inode, durable: bool = False) -> StoredBytes | EncryptedFile:
    """Open a file's content for the simulator, decrypted if need be.  With ``durable`` it is as a power cut would leave
    it.
    """
    content = inode.durable() if durable else inode.content
    stored: Any = StoredBytes(inode, content)
    return EncryptedFile(stored, _folder_key(disk), bytes) if content.startswith(HEAD) else stored


def _folder_key(disk: SimulatedDisk) -> bytes:
    """Return the encryption key of the data folder on this disk.  While both copies of its identity are damaged or
    gone, this is the last known key.
    """
    inode = disk.tree.find(IDENTITY)
    read, key = _keys.get(disk, (b"", b""))
    if not key or (isinstance(inode, Inode) and inode.content != read):
        for each in (each for each in map(disk.tree.find, reversed(both(IDENTITY))) if isinstance(each, Inode)):
            with suppress(RefusedStart):
                key = encryption.folder_key("", identity.decode(bytes(each.content), ""), DISK_KEYS)
        _keys[disk] = bytes(inode.content) if isinstance(inode, Inode) else b"", key
    return key
