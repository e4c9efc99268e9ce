"""The record that `dfs serve` keeps on each disk, and the other files beside the folders of the servers.

::

    DISK/disk.json      the record below
    DISK/cluster.key    the cluster's key; sealed if there is a disk key
    DISK/*.copy         a second copy of each of these two, from which a damaged one is mended
    DISK/admin.login    admin's login, with the present addresses of the metadata members; not with a disk key
    DISK/chunks/        the folder of the disk's chunk server; a metadata disk has none
    DISK/metadata/      the folder of its metadata member, if it has one

The record is written last, so a folder that has one is a whole disk. What takes an IDisk blocks and raises DiskError.
"""

import json
import zlib
from collections.abc import Iterable, Mapping
from contextlib import nullcontext, suppress
from typing import Any

from attrs import asdict, field, frozen

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import is_sealed
from dfs.disk.small_files import both, erasing, read_file, write_both, write_draft
from dfs.protocol.errors import Forbidden
from dfs.protocol.security.ring import Ring
from dfs.runtime.disk_names import DISK_FILE, is_metadata_disk, member_name
from dfs.runtime.local_cluster import KEY_FILE, ROTATION_SUFFIX

VERSION = 3
RECORD_FILES = both(DISK_FILE)
KEY_FILES = both(KEY_FILE)
UNKNOWN_EPOCH = -1
STORED_AS = {"config": "notes"}
"""The fields of a record that have another name in the file."""


@frozen
class KnownDisk:
    """Where a disk of this machine was last seen.

    :ivar mount: the mount point of its file system at that time.
    :ivar is_replaced: a new disk took its place, so the cluster may forget it.
    :ivar root: see FileSystem; "" if it is not known.
    """

    path: str
    mount: str
    is_replaced: bool = False
    root: str = ""


@frozen
class MachineConfig:
    """The disks of a machine, and the members that it follows.

    Each of its disks has a copy.  A disk with a member of another branch keeps the copy of that branch.

    :ivar disks: by name.
    :ivar members: the addresses of the cluster's metadata members, by name.
    :ivar epoch: names the branch that these members are of.  It is 0 until the first recovery.
    :ivar is_founding: the first member has not led yet.
    :ivar named_in: the epoch in which a new disk last got its name here.
    :ivar last_number: the highest in the name of a forgotten disk.  That disk may return, so no new one gets it.
    """

    disks: Mapping[str, KnownDisk] = field(factory=dict)
    members: Mapping[str, str] = field(factory=dict)
    epoch: int = 0
    revision: int = 0
    is_founding: bool = False
    named_in: int = 0
    last_number: int = 0


@frozen
class Recovery:
    """The saved decision that one member of a pair goes on alone, in this new epoch.

    :ivar continues: the epoch of the pair.  0.4.0 left None after a `--recover` that was interrupted.
    """

    epoch: int
    continues: int | None


@frozen
class DiskRecord:
    """The content of a disk's disk.json: its identity, its ports, its member, and a copy of the machine's config.

    :ivar cluster: the cluster's id in hex.
    :ivar name: of the disk and of its chunk server: the machine's name, a dash and a number.  The number of a
        metadata disk follows "ssd".
    :ivar port: of the chunk server, or 0.
    :ivar member_number: counts the members that were ever made on this disk.
    :ivar member_port: of its member, or 0 if it has none.
    :ivar is_retired: the cluster has forgotten this disk.
    :ivar member_epoch: the latest in which its member is known to have belonged to the cluster, or UNKNOWN_EPOCH.
    :ivar recovery: is saved before the member's log is changed, so that a start can finish it.
    """

    cluster: str
    name: str
    port: int
    config: MachineConfig
    member_number: int = 0
    member_port: int = 0
    is_retired: bool = False
    member_epoch: int = 0
    recovery: Recovery | None = None

    @property
    def has_chunks(self) -> bool:
        return not is_metadata_disk(self.name)

    @property
    def member(self) -> str:
        """The name of its metadata member, or "" if it has none."""
        return member_name(self.name, self.member_number) if self.member_port else ""


def _checksum(fields: Mapping[str, Any]) -> int:
    return zlib.crc32(json.dumps(fields, sort_keys=True).encode())


def encode(record: DiskRecord) -> bytes:
    fields = {"version": VERSION} | {STORED_AS.get(name, name): value for name, value in asdict(record).items()}
    return json.dumps({**fields, "checksum": _checksum(fields)}, indent=1).encode() + b"\n"


class DamagedRecord(ValueError):
    """A disk.json cannot be parsed, or fails its checksum."""


def decode(content: bytes) -> DiskRecord:
    """Parse and verify the content of a disk.json.  Version 1 has no checksum. Raises DamagedRecord.  For an
    unknown version it raises ValueError, with the end of a message that begins with the file's name.
    """
    try:
        fields = json.loads(content)
        checksum = fields.pop("checksum", None)
        if checksum != _checksum(fields):
            needs_checksum = checksum is not None or fields["version"] in (2, VERSION)
            if needs_checksum:
                raise DamagedRecord
        version = fields.pop("version")
        if version not in (1, 2, VERSION):
            raise ValueError(f"has version {version}: upgrade dfs on this machine")

        config = fields.pop(STORED_AS["config"])
        fields.pop("sets_member_aside", None)
        config.pop("continues", None)
        if version == 1 and config["epoch"]:  # two recoveries could get the same epoch then
            fields["member_epoch"] = UNKNOWN_EPOCH
        if recovery := fields.get("recovery"):
            fields["recovery"] = Recovery(**recovery)
        disks = {name: KnownDisk(**each) for name, each in config.pop("disks").items()}
        return DiskRecord(config=MachineConfig(disks, **config), **fields)
    except json.JSONDecodeError, UnicodeDecodeError, KeyError, TypeError, AttributeError:
        raise DamagedRecord from None


def write_files(files: IDisk, root: str, record: DiskRecord, secrets: Mapping[str, bytes]) -> None:
    """Write the record and these other files durably. After a crash each has its old or its new content.

    A secret without content is removed. What a sealed secret replaces, or what is removed, is overwritten with zeros.
    """
    write_draft(files, f"{root}/{DISK_FILE}", encode(record))  # first, so that a half-made disk is recognized as ours
    for name, content in secrets.items():
        path = f"{root}/{name}"
        is_hidden = not content or is_sealed(content)
        if is_hidden:
            _erase_leftovers(files, root, name)
        if _is_up_to_date(files, path, content):
            continue
        with erasing(files, path) if is_hidden else nullcontext():
            if content:
                write_draft(files, path, content)
                files.rename(f"{path}.new", path)
            else:
                with suppress(NotFound):
                    files.unlink(path)
            files.sync_folder(root)
    write_both(files, f"{root}/{DISK_FILE}", encode(record), has_draft=True)


def secret_paths(root: str, names: Iterable[str]) -> list[str]:
    """The files that may hold these secrets."""
    return [path for name in names for path in (*_leftovers(root, name), f"{root}/{name}")]


def _leftovers(root: str, name: str) -> tuple[str, str]:
    """Return the temporary files that `dfs serve` or `dfs key` leaves if it is killed while it replaces this secret."""
    return f"{root}/{name}.new", f"{root}/{name}{ROTATION_SUFFIX}"


def _is_up_to_date(files: IDisk, path: str, content: bytes) -> bool:
    """Whether the file has this content, or a later step of a key rotation.

    `dfs key` writes each step to the key file before `dfs serve` learns of it.
    """
    try:
        if (found := read_file(files, path)) == content:
            return True
        theirs, ours = (Ring.decode(bytes.fromhex(text.decode())) for text in (found, content))
    except DiskError, ValueError, Forbidden:  # it cannot be read, or one of the two is no plain key
        return False
    return theirs.cluster == ours.cluster and theirs.version > ours.version


def _erase_leftovers(files: IDisk, root: str, name: str) -> None:
    for path in filter(files.exists, _leftovers(root, name)):
        with erasing(files, path):
            files.unlink(path)
            files.sync_folder(root)
