"""Finds the kind of file system that a folder is on, and whether it keeps what was synced (doc/adr/file-systems.md).

A server acknowledges a file after it has synced the file and its folder.  Some file systems report success for such a
sync and do nothing, and no call shows that.  So the kinds are told apart by their names in the mount table.
"""

import enum
import os
import re
from collections.abc import Iterator
from typing import NamedTuple

from attrs import frozen
from twisted.logger import Logger

_log = Logger()


class Mount(NamedTuple):
    """A line of the mount table; see proc(5).

    :ivar number: of the device, as MAJOR:MINOR.
    :ivar root: which folder of the file system is mounted.
    :ivar options: those of the file system.
    """

    point: str
    number: str = ""
    root: str = "/"
    kind: str = ""
    source: str = ""
    options: tuple[str, ...] = ()


class Durability(enum.Enum):
    """The kinds of risk that a file system loses a file although it was synced."""

    UNSAFE = "unsafe"  # it does not, and no setting changes that
    UNKNOWN = "unknown"  # it depends on what dfs cannot see, or the kind is not known
    TRANSIENT = "transient"  # it was made to forget, as for a trial


@frozen
class Risk:
    """The reason why a file system may lose synced files.

    :ivar description: completes "The folder is on ...", with what may happen there.
    """

    durability: Durability
    description: str

    @property
    def is_unsafe(self) -> bool:
        return self.durability is Durability.UNSAFE


MERGERFS = "fuse.mergerfs"
UNRAID_SHARE = "fuse.shfs"
POOLS = frozenset((MERGERFS, UNRAID_SHARE, "fuse.mhddfs", "fuse.unionfs", "fuse.unionfs-fuse"))
"""They spread one folder over other file systems, which are called their branches."""

SAFE = frozenset(("ext3", "ext4", "xfs", "btrfs", "zfs", "bcachefs", "f2fs", "jfs", "ceph", "overlay"))
"""An overlay passes each sync on to the file system below it."""

NO_FLUSH_OPTIONS = frozenset(("nobarrier", "barrier=0", "fsync_mode=nobarrier", "journal_flush_disabled"))
NO_SYNC_OPTIONS = frozenset(("volatile", "fsync=volatile"))  # of an overlay, as with `podman run --rm`

_LOSES = "where a power cut can lose stored files"
_BY_HOST = "so the host decides whether stored files survive a power cut"
_RISKS = (
    ((MERGERFS,), Durability.UNSAFE, f"a mergerfs pool, {_LOSES}"),
    ((UNRAID_SHARE,), Durability.UNSAFE, "a user share of Unraid, which hides on which disk a file lies"),
    (POOLS, Durability.UNSAFE, f"a pool of folders ({{kind}}), {_LOSES}"),
    (("cifs", "smb3"), Durability.UNSAFE, "an SMB share, where a power cut of the server can lose stored files"),
    (("vfat", "msdos", "exfat"), Durability.UNSAFE, f"a file system without a journal ({{kind}}), {_LOSES}"),
    (("vboxsf",), Durability.UNSAFE, f"a shared folder of VirtualBox, {_LOSES}"),
    (
        ("fuse.sshfs", "fuse.rclone", "fuse.s3fs", "fuse.gcsfuse", "fuse.dfs"),
        Durability.UNSAFE,
        "a mount of remote storage ({kind}), where a crash can lose stored files",
    ),
    (("nfs", "nfs4"), Durability.UNKNOWN, "NFS, where stored files survive a power cut only if the export has `sync`"),
    (
        ("virtiofs", "9p", "fakeowner", "fuse.grpcfuse"),  # the last two are Docker Desktop's
        Durability.UNKNOWN,
        f"a folder of the virtual machine's host ({{kind}}), {_BY_HOST}",
    ),
    (("tmpfs", "ramfs", "rootfs"), Durability.TRANSIENT, "{kind}, which a reboot empties"),
)
"""The first row that has a kind counts."""


def risk_of(mount: Mount) -> Risk | None:
    """The reason why this mount may lose a file that was synced, or None if it is safe."""
    for kinds, durability, description in _RISKS:
        if mount.kind in kinds:
            return Risk(durability, description.format(kind=mount.kind))
    if mount.kind not in SAFE:
        kind = mount.kind or "a file system that is not in the mount table"
        return Risk(Durability.UNKNOWN, f"{kind}, and dfs does not know whether stored files survive a power cut there")

    if NO_SYNC_OPTIONS.intersection(mount.options):
        return Risk(Durability.TRANSIENT, "a volatile overlay, which a crash of the machine discards")
    if options := NO_FLUSH_OPTIONS.intersection(mount.options):
        unless = "unless the drive's cache has a battery"
        return Risk(Durability.UNKNOWN, f"{mount.kind} with the option {min(options)}, {_LOSES} {unless}")
    return None


def warn_of_file_system(path: str) -> None:
    """Log a warning unless a server's folder is on a safe file system.  Blocks."""
    try:
        risk = risk_of(mount_of(read_mount_table(), os.path.realpath(path)))
    except OSError:  # a chroot may have no /proc
        risk = risk_of(Mount("/"))
    if risk is not None:
        _log.warn("{path} is on {description}", path=path, description=risk.description)


def read_mount_table() -> str:
    """Read the kernel's mount table as text.  Blocks.  Raises OSError."""
    with open("/proc/self/mountinfo", "rb") as file:
        return os.fsdecode(file.read())


def listed_in_fstab(fstab: str = "/etc/fstab") -> set[str]:
    """The mount points that the system should mount."""
    try:
        with open(fstab, "rb") as file:
            rows = [line.split() for line in os.fsdecode(file.read()).splitlines()]
    except OSError:
        return set()
    return {unescaped(row[1]).rstrip("/") for row in rows if row[1:] and row[0][0] != "#" and row[1][0] == "/"} - {""}


def mounts_in(table: str) -> Iterator[Mount]:
    for line in table.splitlines():
        head, _, tail = line.partition(" - ")
        _, _, number, root, point, *_ = head.split(" ")
        kind, source, *options = tail.split(" ")
        yield Mount(unescaped(point), number, root, kind, source, tuple(",".join(options).split(",")))


def mount_of(table: str, path: str) -> Mount:
    """Find the mount that holds a path without symbolic links, or would hold it if it existed.  A later mount hides
    earlier ones.
    """
    found = Mount("/")
    for mount in mounts_in(table):
        if is_within(path, mount.point) and (mount.point != "/" or found.point == "/"):
            found = mount
    options = tuple(map(unescaped, found.options))
    return found._replace(root=unescaped(found.root), source=unescaped(found.source), options=options)


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def unescaped(text: str) -> str:
    """Decode the octal escapes in a field of the mount table or of /etc/fstab."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), text)
