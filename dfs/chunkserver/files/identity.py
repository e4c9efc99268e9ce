"""The identity file, which names the node and cluster of a data folder, and the lock against a second process.

Identity file (kept twice, see dfs.disk.small_files), big endian::

    offset size
       0     1   version, 1; 2 where the folder has segments; 3 where it is encrypted
       1     3   magic, "DFI"
       4    16   cluster id
      20    16   incarnation, random
      36     1   length n of the node's name, 1 to 255
      37     n   name of the node, UTF-8
    37+n    92   in version 3 only: the sealed folder key (see dfs.chunkserver.files.encryption)
     end     4   CRC-32C of all bytes before

What is on disk wins over what flags say: a folder of another node or
cluster is refused with a message.  Everything here blocks.
"""

from attrs import evolve
from crc32c import crc32c

from dfs.chunkserver.errors import CHECK_FOLDER, RefusedStart
from dfs.chunkserver.files.numbers import format_numbers
from dfs.chunkserver.files.paths import HEX, chunk_folders
from dfs.codec.record import record
from dfs.disk import keys, small_files
from dfs.disk.errors import DiskError, DiskFull, Locked, NotFound, ReadOnly
from dfs.disk.interfaces import IDisk, IDiskLock

VERSION = 1
SEGMENTS_VERSION = 2
"""A program that knows no segments would start without what they hold."""
ENCRYPTED_VERSION = 3
"""Such a folder may have segments too."""
SEALED_KEY = keys.OVERHEAD + keys.KEY
MAGIC = b"DFI"
FILES = tuple(f"{name}{end}" for name in small_files.both("identity") for end in ("", ".new"))
"""Its copies and their drafts."""


@record
class FolderIdentity:
    """The content of a data folder's identity file.  ``cluster`` and ``incarnation`` have 16 bytes each."""

    node: str
    cluster: bytes
    incarnation: bytes
    version: int = VERSION
    sealed_key: bytes = b""


@record
class OpenFolder:
    """A data folder that this process has locked.  ``identity`` is None until it is formatted (see :func:`claim`)."""

    root: str
    identity: FolderIdentity | None
    lock: IDiskLock


def encode(identity: FolderIdentity) -> bytes:
    """Encode an identity as the content of its file."""
    name = identity.node.encode()
    assert 1 <= len(name) <= 255, identity.node
    body = bytes([identity.version]) + MAGIC + identity.cluster + identity.incarnation + bytes([len(name)]) + name
    body += identity.sealed_key
    return body + crc32c(body).to_bytes(4, "big")


def _is_sound(content: bytes) -> bool:
    return len(content) >= 42 and crc32c(content[:-4]).to_bytes(4, "big") == content[-4:] and content[1:4] == MAGIC


def decode(content: bytes, path: str) -> FolderIdentity:
    """Parse an identity file.  Raises RefusedStart."""
    if content[1:4] == MAGIC and content[0] not in (VERSION, SEGMENTS_VERSION, ENCRYPTED_VERSION):
        raise RefusedStart(
            f"{path} has version {content[0]}, not {VERSION} to {ENCRYPTED_VERSION}: upgrade dfs to the version that "
            "wrote it"
        )
    if not _is_sound(content):
        raise RefusedStart(
            f"{path} is damaged: restore it from a backup, or start with an empty folder and let the cluster repair"
        )
    length = content[36]
    if len(content) != 41 + length + (SEALED_KEY if content[0] == ENCRYPTED_VERSION else 0):
        raise RefusedStart(f"{path} is damaged: the length of its name is wrong")
    name = content[37 : 37 + length].decode("utf-8", "replace")
    return FolderIdentity(name, content[4:20], content[20:36], content[0], content[37 + length : -4])


def open_folder(disk: IDisk, root: str, node: str, cluster: bytes) -> OpenFolder:
    """Lock the folder, then read its identity.  Raises RefusedStart; the lock is given back then."""
    try:
        disk.make_folders(root)
        lock = disk.lock(f"{root}/lock")
    except Locked as error:
        raise RefusedStart(f"{root} is in use by another process; stop it, or choose another folder") from error
    except DiskError as error:
        raise RefusedStart(explain(root, error)) from error
    try:
        return OpenFolder(root, _read(disk, root, node, cluster), lock)
    except DiskError as error:
        lock.release()
        raise RefusedStart(explain(root, error)) from error
    except RefusedStart:
        lock.release()
        raise


def claim(disk: IDisk, folder: OpenFolder, node: str, cluster: bytes, incarnation: bytes) -> FolderIdentity:
    """Format an empty folder for this node of this cluster; the identity is durable when it returns.
    Raises RefusedStart."""
    return format_folder(disk, folder, FolderIdentity(node, cluster, incarnation))


def format_folder(disk: IDisk, folder: OpenFolder, identity: FolderIdentity) -> FolderIdentity:
    """Format an empty folder with the given identity, durably.  Raises RefusedStart."""
    assert folder.identity is None
    try:
        return _format(disk, folder.root, identity)
    except DiskError as error:
        raise RefusedStart(explain(folder.root, error)) from error


def explain(root: str, error: DiskError) -> str:
    """Turn a disk error into a message that tells the operator why the folder cannot be used."""
    if isinstance(error, ReadOnly):
        return (
            f"{root} cannot be written ({error.reason}): check its owner, its mode and whether it is mounted read-only"
        )
    if isinstance(error, DiskFull):
        return f"the disk of {root} is full: remove what other programs have stored there, or use another disk"
    return f"{root} cannot be used: {error}"


def _read(disk: IDisk, root: str, node: str, cluster: bytes) -> FolderIdentity | None:
    if not exists(disk, root):
        left = set(disk.list_folder(root)) - {"lock", "chunks", "quarantine", "numbers", "identity.tmp", *FILES}
        if left:
            raise RefusedStart(f"{root} is not empty ({min(left)}) and has no identity: choose an empty folder")
        _check_empty(disk, root)
        return None
    found = read(disk, root)
    if found.cluster != cluster:
        raise RefusedStart(
            f"{root} belongs to cluster {found.cluster.hex()}, but the key is for {cluster.hex()}: {CHECK_FOLDER}"
        )
    if found.node != node:
        raise RefusedStart(f"{root} belongs to node {found.node}, not {node}: each node needs its own folder")
    return found


def exists(disk: IDisk, root: str) -> bool:
    """Whether the folder is formatted.  Raises DiskError."""
    return small_files.exists(disk, f"{root}/identity")


def read(disk: IDisk, root: str) -> FolderIdentity:
    """Read the folder's identity from its file, or from the copy if the file is damaged.  Raises RefusedStart,
    DiskError.
    """
    path = f"{root}/identity"
    return decode(small_files.read_either(disk, path, _is_sound), path)


def mend(disk: IDisk, root: str, identity: FolderIdentity) -> None:
    """Rewrite each copy of the identity file that differs from ``identity``.  Raises SyncFailed."""
    small_files.mend(disk, f"{root}/identity", encode(identity), is_secret=bool(identity.sealed_key))


def mark_segments(disk: IDisk, root: str) -> None:
    """
    Mark the folder as one that may have segments, so that a version without them refuses it.  Durable when this
    returns.  Raises RefusedStart, DiskError.
    """
    found = read(disk, root)
    if found.version < SEGMENTS_VERSION:
        write(disk, root, evolve(found, version=SEGMENTS_VERSION))


def _check_empty(disk: IDisk, root: str) -> None:
    """Raise RefusedStart if a folder without an identity holds replicas: formatting it would give them to a node that
    metadata does not know for them.  An interrupted format leaves only empty subfolders.
    """
    for folder in (*chunk_folders(root), f"{root}/quarantine"):
        try:
            files = disk.list_folder(folder)
        except NotFound:
            continue
        if files:
            raise RefusedStart(
                f"{root} holds replicas ({folder}/{files[0]}), but its identity file is missing: restore that file "
                "from a backup, or choose an empty folder and let the cluster repair"
            )


def _format(disk: IDisk, root: str, identity: FolderIdentity) -> FolderIdentity:
    """Create the subfolders and files of a new store.  The identity comes last, so an interrupted format is redone."""
    disk.make_folders(*chunk_folders(root), f"{root}/quarantine")
    for folder in _parents(root):  # a format cut short may have made them and not have synced what names them
        disk.sync_folder(folder)
    format_numbers(disk, f"{root}/numbers")
    write(disk, root, identity)
    return identity


def write(disk: IDisk, root: str, identity: FolderIdentity) -> None:
    """Replace both copies of the identity file durably.  Raises DiskError."""
    small_files.write_both(disk, f"{root}/identity", encode(identity))


def _parents(root: str) -> list[str]:
    """The folders that must be synced to make the 256 replica folders durable, including the parent of ``root``."""
    above = root.rpartition("/")[0] or ("/" if root.startswith("/") else ".")
    return [above, root, f"{root}/chunks", *(f"{root}/chunks/{digit}" for digit in HEX)]
