"""What `dfs serve` keeps on each disk, beside the folders of the servers.

::

    DISK/disk.json      the record below
    DISK/cluster.key    the cluster's key; sealed if there is a disk key
    DISK/admin.login    admin's login, with the present addresses of the metadata members; not with a disk key
    DISK/chunks/        the folder of the disk's chunk server
    DISK/metadata/      the folder of its metadata member, if it has one

``disk.json`` is written last, so a folder that has it is a whole disk. Everything here blocks and raises OSError.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress

from attrs import asdict, field, frozen

from dfs.disk.keys import is_sealed
from dfs.runtime.local_cluster import DISK_FILE, member_name

VERSION = 1
CHUNKS = "chunks"
METADATA = "metadata"
MAX_FILE = 1 << 20
KEEP = (
    "if `dfs status` says that no file is lost without this disk, erase it and it is filled again; "
    "otherwise keep it as it is, and see doc/recovery.md"
)
"""What to do with a disk that has files and no usable record. It may hold their only copies."""


@frozen
class KnownDisk:
    """Where a disk of this machine was last seen.

    :ivar mount: the mount point of its file system at that time.
    :ivar is_replaced: a new disk took its place, so the cluster may forget it.
    """

    path: str
    mount: str
    is_replaced: bool = False


@frozen
class Notes:
    """What a machine knows. Each of its disks has a copy, and the newest copy counts.

    :ivar disks: by name.
    :ivar members: the addresses of the cluster's metadata members, by name.
    :ivar epoch: how often the cluster went on from a survivor.
    :ivar is_founding: the first member has not led yet.
    """

    disks: Mapping[str, KnownDisk] = field(factory=dict)
    members: Mapping[str, str] = field(factory=dict)
    epoch: int = 0
    revision: int = 0
    is_founding: bool = False


@frozen
class DiskRecord:
    """One disk.

    :ivar cluster: the cluster's id in hex.
    :ivar name: of the disk and of its chunk server: the machine's name, a dash and a number.
    :ivar port: of the chunk server.
    :ivar member_number: counts the members that were ever made on this disk.
    :ivar member_port: of its member, or 0 if it has none.
    :ivar is_retired: the cluster has forgotten this disk.
    :ivar sets_member_aside: its last member was dropped by a recovery, so that member's folder is renamed and not
        deleted. The folder is cleared after the record is saved, and a crash may come in between.
    """

    cluster: str
    name: str
    port: int
    notes: Notes
    member_number: int = 0
    member_port: int = 0
    is_retired: bool = False
    sets_member_aside: bool = False

    @property
    def member(self) -> str:
        """The name of its metadata member, or "" if it has none."""
        return member_name(self.name, self.member_number) if self.member_port else ""


def encode(record: DiskRecord) -> bytes:
    return json.dumps({"version": VERSION, **asdict(record)}, indent=1).encode() + b"\n"


def decode(content: bytes) -> DiskRecord:
    """Raises ValueError with the end of a sentence that begins with the file's name."""
    try:
        fields = json.loads(content)
        if (version := fields.pop("version")) != VERSION:
            raise ValueError(f"has version {version}: upgrade dfs on this machine")
        notes = fields.pop("notes")
        disks = {name: KnownDisk(**each) for name, each in notes.pop("disks").items()}
        return DiskRecord(notes=Notes(disks, **notes), **fields)
    except (json.JSONDecodeError, UnicodeDecodeError, KeyError, TypeError, AttributeError):
        raise ValueError(f"is damaged: {KEEP}") from None


def read_file(folder: int, name: str) -> bytes:
    """:param folder: a descriptor, so that a disk that was unmounted is never confused with its mount point."""
    with open(name, "rb", opener=lambda path, flags: os.open(path, flags, dir_fd=folder)) as file:
        return file.read(MAX_FILE)


def write_files(folder: int, record: DiskRecord, secrets: Mapping[str, bytes]) -> None:
    """Write the record and these other files durably. After a crash each has its old or its new content.

    A secret without content is removed. What a sealed secret replaces, or what is removed, is overwritten with zeros.
    """
    _write_new(folder, DISK_FILE, encode(record))  # first, so that a half-made disk is recognized as ours
    for name, content in secrets.items():
        with suppress(FileNotFoundError):
            if read_file(folder, name) == content:
                continue
        with _erasing(folder, name) if not content or is_sealed(content) else nullcontext():
            if content:
                _write_new(folder, name, content)
                os.rename(f"{name}.new", name, src_dir_fd=folder, dst_dir_fd=folder)
            else:
                with suppress(FileNotFoundError):
                    os.unlink(name, dir_fd=folder)
            os.fsync(folder)
    os.rename(f"{DISK_FILE}.new", DISK_FILE, src_dir_fd=folder, dst_dir_fd=folder)
    os.fsync(folder)


@contextmanager
def _erasing(folder: int, name: str) -> Iterator[None]:
    """Afterwards overwrite the file that has this name now, so that it does not linger in the disk's free space.

    A file that still has another name, such as a hard link in a backup, is left as it is.
    """
    try:
        former = os.open(name, os.O_WRONLY, dir_fd=folder)
    except FileNotFoundError:
        yield
        return
    try:
        yield
        status = os.fstat(former)
        if not status.st_nlink:
            os.write(former, bytes(status.st_size))
            os.fsync(former)
    finally:
        os.close(former)


def _write_new(folder: int, name: str, content: bytes) -> None:
    with open(f"{name}.new", "wb", opener=lambda path, flags: os.open(path, flags, 0o600, dir_fd=folder)) as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
