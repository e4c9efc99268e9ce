"""Gives a disk a new name if another disk has the same.

Problem: each branch of a fork names its new disks by itself, so two different disks can get one name.  Only one of
them can register under it, and the other may hold the only copy of some files.

Design: the unused one becomes a new node, with all its replicas.  Its record gets the new name first, and its chunk
server's folder then follows.  The name is derived from that folder, so a start can finish what a crash has cut short.
"""

import errno

from attrs import evolve

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import identity as identities
from dfs.chunkserver.files.encryption import Entropy, change_identity
from dfs.chunkserver.files.identity import FolderIdentity
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import DiskKeys
from dfs.runtime.disk_names import machine_of

NUMBERS = range(10_000, 100_000)


def are_different(one: FolderIdentity | None, other: FolderIdentity | None) -> bool:
    """Whether two chunk folders were formatted separately, so that neither is a clone of the other."""
    return one is not None and other is not None and one.incarnation != other.incarnation


def new_name(identity: FolderIdentity) -> str:
    """Return the name that the disk with this chunk folder gets if its own is taken."""
    number = NUMBERS[int.from_bytes(identity.incarnation) % len(NUMBERS)]
    return f"{machine_of(identity.node)}-{number}"


def is_unfinished(identity: FolderIdentity | None, name: str) -> bool:
    """Whether a disk's record has its new ``name`` already, and its chunk folder has not."""
    return identity is not None and identity.node != name and new_name(identity) == name


def finish(files: IDisk, root: str, name: str, keys: DiskKeys | None, entropy: Entropy) -> None:
    """Give a chunk folder the new name of its disk, if that is due.  Blocks; raises DiskError.

    The folder also gets a new incarnation, because the cluster may know the former one under the former name.
    """
    try:
        identity = identities.read(files, root)
        if is_unfinished(identity, name):
            change_identity(files, root, identity, evolve(identity, node=name, incarnation=entropy(16)), keys, entropy)
    except RefusedStart as error:
        raise DiskError(root, str(error), errno.EIO) from error
