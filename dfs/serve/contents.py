"""Reads a folder that was named on the command line, and says whether it is a disk of dfs, empty or unusable.
Everything here blocks.
"""

import errno
import os
import re
import shlex
from collections.abc import Callable, Collection, Sequence

from attrs import evolve, field, frozen

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import identity as identities
from dfs.chunkserver.files.identity import FolderIdentity
from dfs.client.logins import ADMIN_FILE
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import Space
from dfs.disk.keys import DiskKeys, WrongKey
from dfs.disk.small_files import read_file
from dfs.disk.watermarks import LOG_WATERMARK, watermarks_of
from dfs.health.advice import WITHOUT_RECORD
from dfs.metaserver.damaged_tables import was_damaged
from dfs.metaserver.lineage_file import has_log_or_tables
from dfs.protocol.errors import DFSError, Forbidden
from dfs.protocol.security import sealing
from dfs.protocol.security.ring import Ring
from dfs.protocol.security.ring_store import RingStore
from dfs.runtime.disk_names import BESIDE_MINIO, CHUNKS, DISK_FILE, METADATA
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import KEY_FILE
from dfs.runtime.owners import name_of
from dfs.serve import record as records
from dfs.serve.mounts import FileSystem, Hardware
from dfs.serve.record import KEY_FILES, RECORD_FILES, DiskRecord
from dfs.serve.system import MINIO_FOLDER, Folder, ISystem

RECOVER_FILE = "recover.requested"
DISCARD_FILE = "discard.requested"
SET_ASIDE = f"{METADATA}.before-recovery"
_OWN_NAME = re.compile(rf"{re.escape(SET_ASIDE)}(\.[2-9])?")  # the parts of a split archive have longer numbers

WATCHED_ENTRIES = (*RECORD_FILES, *KEY_FILES, CHUNKS, METADATA)
"""The entries of a disk that :func:`read_folder` reads.  What it reads in the two folders is replaced as a whole."""


@frozen
class FolderContents:
    """The result of reading one named folder: a disk's ``record`` and ``key``, a ``problem``, or nothing if the folder
    is empty.  A disk that has lost its key has only the record.

    :ivar folder: None if it cannot be read.
    :ivar problem: the end of a message that begins with the folder's path.
    :ivar damaged: the files of the record and of the key that cannot be used.
    :ivar has_metadata: the folder of a member is there.
    :ivar has_damaged_tables: that member has found damage, and has no proven tables since.
    :ivar set_aside: the names of folders with metadata that the cluster went on without.
    :ivar requests: the names of the files that commands have left; see :mod:`dfs.serve.recovery.requests`.
    :ivar is_sealed: its cluster key is sealed with a disk key. Without a ``key`` that is not the one that was given.
    :ivar identity: of its chunk server's folder; None if that is not formatted, or cannot be read.
    :ivar is_unwritable: it has nothing in it, and this user may not write it.
    :ivar space: of a disk's file system.
    """

    path: str
    folder: Folder | None = None
    record: DiskRecord | None = None
    key: bytes = field(default=b"", repr=False)
    problem: str = ""
    damaged: tuple[str, ...] = ()
    has_metadata: bool = False
    has_damaged_tables: bool = False
    set_aside: tuple[str, ...] = ()
    requests: tuple[str, ...] = ()
    is_sealed: bool = False
    identity: FolderIdentity | None = None
    is_unwritable: bool = False
    space: Space | None = None
    hardware: Hardware = Hardware()

    @property
    def is_full(self) -> bool:
        """Whether the disk has too little free space for a metadata member to start."""
        return self.space is not None and self.space.writable < LOG_WATERMARK

    @property
    def is_nearly_full(self) -> bool:
        """Whether the disk has less free space than is kept for a metadata member, which may then take no changes."""
        return self.space is not None and self.space.writable < watermarks_of(self.space.total).member

    @property
    def is_plain(self) -> bool:
        """Whether its chunk server's folder was formatted without encryption."""
        return self.identity is not None and not self.identity.sealed_key

    @property
    def file_system(self) -> FileSystem:
        return self.folder.file_system if self.folder else FileSystem("/", "")

    @property
    def inode(self) -> tuple[int, int] | None:
        return self.folder.inode if self.folder else None

    @property
    def is_empty(self) -> bool:
        return self.record is None and not self.problem

    def is_like(self, other: FolderContents) -> bool:
        """Whether two reads of a folder have found the same, apart from the exact free space."""
        is_same_place = (self.inode, self.file_system, self.is_full) == (other.inode, other.file_system, other.is_full)
        return is_same_place and evolve(self, folder=other.folder, space=other.space) == other


def read_folder(system: ISystem, path: str, runtime: Runtime, keys: DiskKeys | None = None) -> FolderContents:
    """Read the record, the key and the entries of the folder at ``path``.  A failure is returned as the ``problem``."""
    try:
        folder = system.find(path)
        path = folder.path
        if folder.inode is None:
            return FolderContents(path, folder, problem=_why_not_here(folder))
        names = set(folder.files.list_folder(folder.root))
        if names.isdisjoint(RECORD_FILES):
            is_unwritable = not names and not folder.is_writable
            return FolderContents(path, folder, problem=_why_unusable(folder, names), is_unwritable=is_unwritable)
        return _read_disk(system, folder, names, runtime, keys)
    except WrongKey as error:
        return FolderContents(path, problem=f"cannot be opened: {error}", is_sealed=True)
    except DiskError as error:
        cure = f": {_take_over(path)}" if error.errno == errno.EACCES else ""
        return FolderContents(path, problem=f"cannot be read: {error.reason}{cure}")
    except records.DamagedRecord:
        return FolderContents(path, problem=f"has a {DISK_FILE} that is damaged: {WITHOUT_RECORD}")
    except ValueError as error:
        return FolderContents(path, problem=f"has a {DISK_FILE} that {error}")


def _read_disk(
    system: ISystem, folder: Folder, names: set[str], runtime: Runtime, keys: DiskKeys | None
) -> FolderContents:
    files = folder.files
    root = folder.root
    found, errors = _read_copies(RECORD_FILES, names, lambda name: _read_record(folder, name))
    if not found:
        raise errors[0]

    record = next(iter(found.values()))
    requests = tuple(name for name in (RECOVER_FILE, DISCARD_FILE) if name in names)
    seen = FolderContents(folder.path, folder, record, requests=requests)
    if record.is_retired:
        return seen

    sound, errors = _read_copies(KEY_FILES, names, lambda name: _read_key(folder, name, record.cluster, keys))
    if not sound:  # a wrong disk key or a missing permission is no damage, and has its own advice
        for error in errors:
            is_forbidden = isinstance(error, DiskError) and error.errno == errno.EACCES
            if isinstance(error, WrongKey) or is_forbidden:
                raise error

    has_copies = not names.isdisjoint((RECORD_FILES[1], KEY_FILES[1]))  # the first version made none
    expected = (*RECORD_FILES, *KEY_FILES) if has_copies else (DISK_FILE, KEY_FILE)
    return evolve(
        seen,
        key=_newest_key(folder, sound.values(), runtime),
        damaged=tuple(name for name in expected if name not in found and name not in sound),
        has_metadata=METADATA in names,
        has_damaged_tables=METADATA in names and _has_damaged_tables(folder),
        set_aside=tuple(sorted(name for name in names if _is_set_aside(folder, name))),
        is_sealed=any(sealing.sealed_content(f"{root}/{name}", files) for name in sound),
        identity=_read_identity(folder),
        space=files.space(root),
        hardware=system.hardware(folder.file_system.device),
    )


def _is_set_aside(folder: Folder, name: str) -> bool:
    """Whether an entry of a disk is the folder of a former member.

    Unless it has one of the first names that dfs gives, it must look like one.  The owner's archive of such a folder
    would otherwise pass for a member that has received nothing, and be erased."""
    if not name.startswith(SET_ASIDE):
        return False

    path = f"{folder.root}/{name}"
    try:
        if not folder.files.stat(path).is_folder:
            return False
        return bool(_OWN_NAME.fullmatch(name)) or has_log_or_tables(folder.files, path)
    except NotFound:
        return False
    except DiskError:  # a folder that cannot be read is kept, and reported
        return True


def _read_copies[T](
    copies: Sequence[str], names: Collection[str], read: Callable[[str], T]
) -> tuple[dict[str, T], list[Exception]]:
    """Read each existing copy of a file.  Returns the sound copies by name, and the errors of the others."""
    found: dict[str, T] = {}
    errors: list[Exception] = []
    for name in filter(names.__contains__, copies):
        try:
            found[name] = read(name)
        except (DiskError, DFSError, WrongKey, ValueError) as error:
            errors.append(error)
    return found, errors


def _read_record(folder: Folder, name: str) -> DiskRecord:
    return records.decode(read_file(folder.files, f"{folder.root}/{name}"))


def _read_key(folder: Folder, name: str, cluster: str, keys: DiskKeys | None) -> bytes:
    """Read a key file, and check that it is this cluster's.  A first key has no checksum, but the cluster's id is
    derived from it.
    """
    key = sealing.read_key(f"{folder.root}/{name}", keys, folder.files)
    if Ring.decode(key).cluster.hex() != cluster:
        raise Forbidden(f"{name} is not the key of this disk's cluster")
    return key


def _newest_key(folder: Folder, found: Collection[bytes], runtime: Runtime) -> bytes:
    """Return the newest cluster key on this disk: that of its key files, or a newer one that its chunk server was given
    by `dfs key rotate`.
    """
    if not found:
        return b""
    key = max(found, key=lambda key: Ring.decode(key).version)
    rings = RingStore(runtime, folder.files, f"{folder.root}/{CHUNKS}", key)
    rings.load()
    return rings.keys.ring.encode()


def _has_damaged_tables(folder: Folder) -> bool:
    try:
        return was_damaged(folder.files, f"{folder.root}/{METADATA}")
    except DiskError:  # its member will say what is wrong
        return False


def _read_identity(folder: Folder) -> FolderIdentity | None:
    root = f"{folder.root}/{CHUNKS}"
    try:
        return identities.read(folder.files, root) if identities.exists(folder.files, root) else None
    except RefusedStart, DiskError:  # its chunk server will say what is wrong
        return None


def _chown(*words: str, path: str) -> str:
    user = name_of(os.geteuid()).removeprefix("user ")  # chown takes the bare number of a user without a name
    return shlex.join(["sudo", "chown", *words, user, path])


def how_to_create(path: str) -> str:
    """Return the advice for a new folder that this user may not create."""
    return f"run `sudo mkdir -p {shlex.quote(path)}` and `{_chown(path=path)}`"


def _take_over(path: str) -> str:
    """Return the advice for a disk that this user may not read.  After a reinstall the disks belong to another uid, and
    a key that root has copied belongs to root.
    """
    return f"if it is a disk of dfs that no other user serves, run `{_chown('-R', path=path)}`"


def _why_not_here(folder: Folder) -> str:
    if not folder.minio_drive:
        return ""
    hidden = os.path.join(folder.minio_drive, BESIDE_MINIO)
    return f"lies in a drive of MinIO, which would show it as an empty bucket and could erase it: use {hidden} instead"


def _why_unusable(folder: Folder, names: set[str]) -> str:
    strangers = names - {"lost+found", ".snapshots", ".zfs"}
    path = folder.path
    if f"{DISK_FILE}.new" in names:  # an earlier start was cut short
        strangers -= {f"{name}{end}" for name in (*RECORD_FILES, *KEY_FILES, ADMIN_FILE) for end in ("", ".new")}
    if CHUNKS in strangers and KEY_FILE in strangers:
        return f"has lost its {DISK_FILE}: {WITHOUT_RECORD}"
    hidden = os.path.join(path, BESIDE_MINIO)
    if BESIDE_MINIO in strangers:
        return f"has a folder of dfs in it: use {hidden} instead"
    if folder.minio_drive:
        return _why_not_here(folder)
    if MINIO_FOLDER in strangers:
        return (
            f"holds MinIO's data, which dfs cannot read and has not changed: serve an empty folder, such as {hidden},"
            " run MinIO beside it, and copy everything with `dfs import http://MINIO:PORT`"
        )
    if strangers:
        return f"is not empty ({min(strangers)}): name a new folder in it, such as {os.path.join(path, 'dfs')}"
    if not folder.is_writable:
        return f"cannot be written: run `{_chown(path=path)}`. If the disk is read-only, mount it writable first"
    return ""
