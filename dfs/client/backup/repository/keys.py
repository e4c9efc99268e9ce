"""The keys of a repository, which follow from the backup key.

The master key is derived from the mirror key, which the cluster keeps.  So dfs reads no key file, and a damaged one
costs it nothing.  The key file is there for `restic`.  Its password is the backup key's line, which the cluster never
has.  So the file is made once, where the owner gives the key, and the cluster keeps it for further disks.
"""

from collections.abc import Callable

from dfs.client.backup.repository.crypto import MasterKey, make_key_file
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.security.mirror_keys import MirrorKey

MASTER_KEY_LENGTH = 64


def master_key(key: MirrorKey) -> MasterKey:
    return MasterKey.decode(key.derive("repository", b"", length=MASTER_KEY_LENGTH))


def key_file_for(key: BackupKey, entropy: Callable[[int], bytes]) -> bytes:
    """The key file with which `restic` opens the repositories of this backup key.  Blocks."""
    return make_key_file(master_key(key.mirror_key), key.line(), entropy)
