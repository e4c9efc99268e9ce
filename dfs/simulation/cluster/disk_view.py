"""Direct access to the files on a simulated disk, for checks and faults: no operation is counted, takes time or fails.

Encrypted files are seen decrypted, but by :func:`peek`, which gives what a thief would see.
"""

from contextlib import closing

from dfs.disk.encrypted import EncryptedFile
from dfs.disk.interfaces import IDisk
from dfs.protocol.digests import hash_of, is_fast, matches
from dfs.simulation.cluster.decrypted import StoredBytes, view
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.folders import Folder
from dfs.simulation.world.inode import Inode


def peek(disk: SimulatedDisk, path: str) -> bytes | None:
    """A file's bytes as a process would read them; None if there is none."""
    inode = disk.tree.find(path)
    return bytes(inode.content) if isinstance(inode, Inode) else None


def peek_part(disk: SimulatedDisk, path: str, offset: int, length: int) -> bytes:
    """Read a range of a file, decrypted if need be.  Returns b"" if there is no such file."""
    inode = disk.tree.find(path)
    return view(disk, inode).pread(length, offset) if isinstance(inode, Inode) else b""


_HASHES = {fast: lambda content, fast=fast: hash_of([content], fast) for fast in (False, True)}


def begins_with(disk: SimulatedDisk, path: str, length: int, recorded: bytes) -> bool:
    """Whether a file's first ``length`` bytes have this hash."""
    inode = disk.tree.find(path)
    if not isinstance(inode, Inode):
        return False
    if isinstance(file := view(disk, inode), EncryptedFile):
        return file.size() >= length and matches(file.pread(length, 0), recorded)
    return len(inode.content) >= length and inode.sum(length, _HASHES[is_fast(recorded)]) == recorded


def durable_part(disk: SimulatedDisk, path: str, offset: int, length: int) -> bytes:
    """Read a range of a file as a power cut now would leave it."""
    inode = disk.tree.find_durable(path)
    return view(disk, inode, durable=True).pread(length, offset) if isinstance(inode, Inode) else b""


def length_of(disk: SimulatedDisk, path: str) -> int:
    """The length of a file, 0 if there is none."""
    inode = disk.tree.find(path)
    return view(disk, inode).size() if isinstance(inode, Inode) else 0


def paths(disk: SimulatedDisk, folder: str) -> list[str]:
    """Paths of all files below a folder, sorted; none where the folder is missing."""
    place = disk.tree.find(folder)
    found: list[str] = []
    if isinstance(place, Folder):
        for name in sorted(place.entries):
            path = f"{folder.rstrip('/')}/{name}"
            found += paths(disk, path) if place.entries[name].is_folder else [path]
    return found


def folders(disk: SimulatedDisk, folder: str) -> list[str]:
    """Paths of all folders below a folder, parents first."""
    place = disk.tree.find(folder)
    found: list[str] = []
    if isinstance(place, Folder):
        for name in sorted(place.entries):
            if place.entries[name].is_folder:
                path = f"{folder.rstrip('/')}/{name}"
                found += [path, *folders(disk, path)]
    return found


def clone(source: SimulatedDisk, target: IDisk, folder: str) -> None:
    """Copy a folder durably to another disk, as somebody does who clones a machine.  Reserved space is reserved
    again."""
    target.make_folders(folder)
    for inner in folders(source, folder):
        target.make_folders(inner)
    for path in paths(source, folder):
        inode = source.tree.find(path)
        assert isinstance(inode, Inode), path
        write_file(target, path, bytes(inode.content))
        if inode.reserved:
            with closing(target.open(path)) as file:
                file.allocate(inode.reserved)


def write_file(disk: IDisk, path: str, content: bytes) -> None:
    """Write a file durably."""
    parent = path.rpartition("/")[0]
    disk.make_folders(parent)
    file = disk.open(path, create=True)
    file.truncate(0)
    file.pwrite([content], 0)
    file.sync()
    file.close()
    disk.sync_folder(parent)


def remove_file(disk: IDisk, path: str) -> None:
    """Delete a file durably, if it exists."""
    if disk.exists(path):
        disk.unlink(path)
        disk.sync_folder(path.rpartition("/")[0])


def overwrite(disk: SimulatedDisk, path: str, offset: int, content: bytes, raw: bool = False) -> bytes:
    """Change bytes on the disk itself, as damage does, without an operation of the system; returns what was there.

    :param raw: offset and content are those of :func:`peek`.
    """
    inode = disk.tree.find(path)
    assert isinstance(inode, Inode), path
    file = StoredBytes(inode, inode.content) if raw else view(disk, inode)
    before = file.pread(len(content), offset)
    assert len(before) == len(content), f"{path} ends before {offset + len(content)}"
    file.pwrite([content], offset)
    return before
