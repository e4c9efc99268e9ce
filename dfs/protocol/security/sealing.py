"""Encrypts the cluster's key file on a disk of `dfs serve --disk-key-file`.

It is sealed with the disk key, because whoever has it is an admin of the cluster. Such a disk has no login of admin.
Everything here blocks.
"""

import os
from collections.abc import Callable
from contextlib import closing

from dfs.disk.interfaces import IDisk
from dfs.disk.keys import DiskKeys, WrongKey, is_sealed
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import read_key_file

PURPOSE = b"cluster key"
MAX_FILE = 1 << 16
_REAL = RealDisk()


def seal(key: bytes, keys: DiskKeys, entropy: Callable[[int], bytes] = os.urandom) -> bytes:
    """Encrypt the cluster key with the disk key, and return the content of its key file."""
    return keys.seal(PURPOSE, key, entropy)


def sealed_content(path: str, disk: IDisk = _REAL) -> bytes:
    """Read an encrypted key file without decrypting it.  Returns b"" if it is not encrypted.  Raises DiskError."""
    with closing(disk.open(path, writable=False)) as file:
        content = file.pread(MAX_FILE, 0)
    return content if is_sealed(content) else b""


def read_key(path: str, keys: DiskKeys | None, disk: IDisk = _REAL) -> bytes:
    """The cluster's key from a key file of either kind. Raises WrongKey, DiskError, Forbidden."""
    if not (sealed := sealed_content(path, disk)):
        return read_key_file(disk, path)
    if keys is None:
        raise WrongKey(
            f"{path} is encrypted, and needs the disk key: give `dfs serve` --disk-key-file, or set DFS_DISK_KEY_FILE"
        )
    return keys.unseal(PURPOSE, sealed, path)
