"""Writes downloaded small files into local folders, several with one call on a thread.

Each has its name only when it is written (S41).  Until then it lies where a download of its own would put it, and under
the same lock, so that two downloads of one tree never write to one file.
"""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from contextlib import suppress

from dfs.client.download.download import check_replaceable, lock_partial, partial_path, restore_properties, unwritable
from dfs.client.errors import LocalFileError, OutputExists
from dfs.codec.record import record
from dfs.disk.errors import DiskError, Locked
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DFSError
from dfs.protocol.values import Properties


@record
class Write:
    """A small file to write."""

    path: str
    content: bytes
    file_id: int
    force: bool
    skip_same: bool
    properties: Properties | None = None


def write_files(disk: IDisk, writes: Sequence[Write], sync: bool = False) -> list[bool | DFSError]:
    """Write these files.  Returns for each True if it was there already, False if it was written, or its error.
    Blocks.

    :param sync: make each durable before it gets its name, and the names before this returns.
    """
    outcomes: list[bool | DFSError] = []
    folders: dict[str, None] = {}
    for write in writes:
        try:
            there = _write(disk, write, sync)
        except DFSError as error:
            outcomes.append(error)
        except Locked:
            outcomes.append(
                LocalFileError(f"another download to {write.path} runs", "wait for it, or choose another --out")
            )
        except DiskError as error:
            outcomes.append(unwritable(write.path, error))
        else:
            outcomes.append(there)
            folders[posixpath.dirname(write.path)] = None
    for folder in folders if sync else ():
        disk.sync_folder(folder)
    return outcomes


def _write(disk: IDisk, write: Write, sync: bool) -> bool:
    if disk.exists(write.path):
        check_replaceable(disk, write.path)
        if write.skip_same and _holds(disk, write.path, write.content, sync):
            return True
        if not write.force:
            raise OutputExists(f"{write.path} exists already", "choose another --out, or overwrite it with --force")
    partial = partial_path(write.path, write.file_id)
    lock = lock_partial(disk, partial)
    try:
        _fill(disk, partial, write.content, sync)
        restore_properties(disk, partial, write.properties)
        disk.rename(partial, write.path)
    except DiskError:
        with suppress(DiskError):  # a small file is not resumed: half of it is only litter
            disk.unlink(partial)
        raise
    finally:
        lock.release()
    return False


def _fill(disk: IDisk, path: str, content: bytes, sync: bool) -> None:
    """Write ``content`` to a local file, in place of whatever it held."""
    file = disk.open(path, create=True)
    try:
        file.truncate(0)  # a download that was killed may have left something
        file.pwrite([memoryview(content)], 0)
        if sync:
            file.sync()
    finally:
        file.close()


def sync_file(disk: IDisk, path: str) -> None:
    """Make a file that is there already durable with its name.  Blocks; raises LocalFileError."""
    try:
        file = disk.open(path, writable=False)
        try:
            file.sync()
        finally:
            file.close()
        disk.sync_folder(posixpath.dirname(path))
    except DiskError as error:
        raise unwritable(path, error) from error


def _holds(disk: IDisk, path: str, content: bytes, sync: bool) -> bool:
    """Whether a local file holds exactly ``content``.  With ``sync`` a matching file is also made durable."""
    if disk.stat(path).length != len(content):
        return False
    file = disk.open(path, writable=False)
    try:
        same = bytes(file.pread(len(content) + 1, 0)) == content
        if same and sync:
            file.sync()
        return same
    finally:
        file.close()
