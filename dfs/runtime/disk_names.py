"""The names that `dfs serve` gives to disks, to their members, and to what lies on them.

The disk nas-2 of the machine nas has the member nas-2.m1.
"""

BESIDE_MINIO = ".dfs"  # the folder for dfs on a drive of MinIO, which takes any other one for a bucket
DISK_FILE = "disk.json"
"""In each disk of `dfs serve`."""

CHUNKS = "chunks"
METADATA = "metadata"
"""The folders of such a disk's chunk server and member, if it has them."""


def member_name(disk: str, number: int) -> str:
    return f"{disk}.m{number}"


def disk_of(member: str) -> str:
    """The name of a member's disk, or "" for a member that `dfs serve` did not make."""
    disk, _, number = member.rpartition(".m")
    return disk if number.isdecimal() else ""


def number_of(member: str) -> int:
    """How many members `dfs serve` has made on a member's disk, up to this one.  0 if it did not make this one."""
    return int(member.rpartition(".m")[2]) if disk_of(member) else 0


def disk_path(folder: str) -> str:
    """The folder that `dfs serve` was given, from the folder that a chunk server or a member has in it."""
    path, _, name = folder.rpartition("/")
    return (path or "/") if name in (CHUNKS, METADATA) else folder


def metadata_disk_name(machine: str, number: int, is_of_witness: bool = False) -> str:
    return f"{machine}-{'witness' if is_of_witness else 'ssd'}{number}"


def is_metadata_disk(disk: str) -> bool:
    """Whether a disk name belongs to `dfs serve --metadata` or `--witness`.  Such a disk has no chunk server."""
    return disk.rpartition("-")[2].startswith(("ssd", "witness"))


def is_witness(disk: str) -> bool:
    """Whether a disk name belongs to `dfs serve --witness`: the metadata disk of a machine that stores no files."""
    return disk.rpartition("-")[2].startswith("witness")


def machine_of(disk: str) -> str:
    """The name of the machine on which a disk was first used."""
    return disk.rpartition("-")[0]
