"""Encryption at rest for a chunk server's data folder.  doc/adr/encryption-at-rest.md gives the reasons.

A folder is encrypted from its formatting or never.  It has a random *folder key*, which lies in its identity, sealed
with the disk key.  So a change of the disk key rewrites only that file and its copy.  Everything here blocks.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import identity as identities
from dfs.chunkserver.files.identity import ENCRYPTED_VERSION, FolderIdentity, OpenFolder
from dfs.disk.encrypted import EncryptedDisk
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import KEY, DiskKeys, WrongKey
from dfs.disk.small_files import both, erasing
from dfs.protocol.messages import SealedKey

type Entropy = Callable[[int], bytes]


def _purpose(identity: FolderIdentity) -> bytes:
    return b"folder key" + identity.cluster + identity.incarnation


def sealed_key(identity: FolderIdentity) -> SealedKey | None:
    """The folder's sealed key, for a local reader that has the disk key.  None for a folder that is not encrypted."""
    return SealedKey(_purpose(identity), identity.sealed_key) if identity.sealed_key else None


def folder_key(root: str, identity: FolderIdentity, keys: DiskKeys | None) -> bytes:
    """Unseal and return the folder's key, or b"" if the folder is not encrypted.  Raises RefusedStart if the keys do
    not fit the folder.
    """
    if keys is None and identity.sealed_key:
        raise RefusedStart(f"{root} is encrypted: give its key with --disk-key-file")
    if keys is None:
        return b""
    if not identity.sealed_key:
        raise RefusedStart(
            f"{root} is not encrypted, and only an empty folder can be: start without --disk-key-file, or see "
            "`dfs manual security convert-a-running-cluster`"
        )
    try:
        return keys.unseal(_purpose(identity), identity.sealed_key, root)
    except WrongKey as error:
        raise RefusedStart(str(error)) from error


def files_of(disk: IDisk, root: str, identity: FolderIdentity, keys: DiskKeys | None, entropy: Entropy) -> IDisk:
    """Return ``disk`` wrapped to encrypt the folder's files, or unchanged if the folder is not encrypted.  Raises
    RefusedStart.
    """
    key = folder_key(root, identity, keys)
    return EncryptedDisk(disk, key, entropy, {f"{root}/{name}" for name in identities.FILES}) if key else disk


def claim(
    disk: IDisk, folder: OpenFolder, identity: FolderIdentity, keys: DiskKeys, entropy: Entropy
) -> FolderIdentity:
    """Format an empty folder as an encrypted one.  Raises RefusedStart."""
    sealed = keys.seal(_purpose(identity), entropy(KEY), entropy)
    identity = evolve(identity, version=ENCRYPTED_VERSION, sealed_key=sealed)
    return identities.format_folder(files_of(disk, folder.root, identity, keys, entropy), folder, identity)


def seal_again(disk: IDisk, root: str, identity: FolderIdentity, keys: DiskKeys, entropy: Entropy) -> FolderIdentity:
    """Seal the folder key with the current disk key.  After a crash either key opens the folder, and the key file has
    both.  The former identity is then overwritten, so that the former key finds nothing in the disk's free space.
    If it has another name, such as a hard link in a backup, it is left as it is.  Raises RefusedStart."""
    try:
        return change_identity(disk, root, identity, identity, keys, entropy)
    except DiskError as error:
        raise RefusedStart(identities.explain(root, error)) from error


def change_identity(
    disk: IDisk, root: str, former: FolderIdentity, wanted: FolderIdentity, keys: DiskKeys | None, entropy: Entropy
) -> FolderIdentity:
    """Replace a folder's identity durably, and return the new one.  The key of an encrypted folder is sealed for it.
    Raises RefusedStart, DiskError.
    """
    if not former.sealed_key:
        identities.write(disk, root, wanted)
        return wanted

    key = folder_key(root, former, keys)
    assert keys is not None
    identity = evolve(wanted, sealed_key=keys.seal(_purpose(wanted), key, entropy))
    with erasing(disk, *both(f"{root}/identity")):
        identities.write(disk, root, identity)
    return identity
