"""Writes downloaded small files into local folders, a group of them with one call on a thread.

Each has its name only when it is written (S41).  Until then it lies where a download of its own would put it, and under
the same lock, so that two downloads of one tree never write to one file.

A group shares two syncs, where the file system allows that: one for all bytes, and then one for all names.
"""

import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from attrs import define

from dfs.client.download.download import (
    check_replaceable,
    final_properties,
    lock_partial,
    partial_path,
    restore_properties,
    sync_folder,
    unwritable,
)
from dfs.client.errors import LocalFileError, OutputExists
from dfs.codec.record import record
from dfs.disk.errors import DiskError, Locked, ReadOnly
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.disk.shared_sync import sync_files_at_once, sync_folders_at_once
from dfs.protocol.errors import DFSError
from dfs.protocol.values import Properties

MAX_GROUP = 128
"""Files that are synced together.  Each holds two descriptors until then."""

GROUP_SECONDS = 0.5
"""How long small files wait at most for others to share their sync."""


@record
class Write:
    """A small file to write.

    :ivar finish: is called with the path of the temporary file when that is whole, before it gets its time and mode.
    """

    path: str
    content: bytes
    file_id: int
    force: bool
    skip_same: bool
    properties: Properties | None = None
    finish: Callable[[str], None] | None = None


@define
class _Step:
    """How far a write has come.

    :ivar file: is open until the bytes are synced.
    :ivar partial: the temporary file that is ours to rename or remove, or "".
    """

    write: Write
    folder: str
    file: IDiskFile | None = None
    partial: str = ""
    properties: Properties | None = None
    was_there: bool = False
    error: DFSError | None = None


def write_files(disk: IDisk, writes: Sequence[Write], sync: bool = True) -> list[bool | DFSError]:
    """Write these files.  Returns for each True if it was there already, False if it was written, or its error.
    Blocks.

    :param sync: make each durable before it gets its time and name, and the names before this returns.
    """
    steps = [_Step(write, posixpath.dirname(write.path)) for write in writes]
    with ExitStack() as held:
        for step in steps:
            with _failing(step):
                _fill(disk, step, held)
            if step.error is not None:  # the next file may need its space
                _discard(disk, step)

        groups = _by_file_system(disk, steps) if sync else []
        for group in groups:
            _sync_bytes(disk, group)
        for step in _sound(steps):
            with _failing(step):
                _give_name(disk, step)
        for group in groups:
            _sync_names(disk, _sound(group))

        for step in steps:
            if step.error is not None:
                _discard(disk, step)
    return [step.error or step.was_there for step in steps]


def _sound(steps: Iterable[_Step]) -> list[_Step]:
    return [step for step in steps if step.error is None]


@contextmanager
def _failing(*steps: _Step) -> Iterator[None]:
    """A context whose error becomes the outcome of these writes."""
    try:
        yield
    except (DFSError, DiskError) as error:
        for step in steps:
            step.error = _explained(step.write.path, error)


def _explained(path: str, error: DFSError | DiskError) -> DFSError:
    if isinstance(error, Locked):
        return LocalFileError(f"another download to {path} runs", "wait for it, or choose another --out")
    return unwritable(path, error) if isinstance(error, DiskError) else error


def _fill(disk: IDisk, step: _Step, held: ExitStack) -> None:
    """Write the temporary file, unless the target has the same bytes already."""
    write = step.write
    replaced = check_replaceable(disk, write.path) if disk.exists(write.path) else None
    if replaced and write.skip_same and replaced.length == len(write.content):
        step.file = disk.open(write.path, writable=False)
        held.callback(step.file.close)
        step.was_there = bytes(step.file.pread(len(write.content) + 1, 0)) == write.content
        if step.was_there:
            return
        step.file.close()
    if replaced and not write.force:
        raise OutputExists(f"{write.path} exists already", "choose another --out, or overwrite it with --force")

    step.properties = final_properties(write.properties, replaced)
    partial = partial_path(write.path, write.file_id)
    held.callback(lock_partial(disk, partial, bool(step.properties.mode)).release)
    step.partial = partial
    step.file = disk.open(partial, create=True)
    held.callback(step.file.close)
    if step.file.size():  # a download that was killed has left something
        step.file.truncate(0)
    step.file.pwrite([memoryview(write.content)], 0)


def _discard(disk: IDisk, step: _Step) -> None:
    """Remove what a failed write has left.  A small file is not resumed, so half of it is only litter."""
    with suppress(DiskError):
        if step.file is not None:
            step.file.close()
    with suppress(DiskError):
        if step.partial:
            disk.unlink(step.partial)
    step.partial = ""


def _by_file_system(disk: IDisk, steps: Sequence[_Step]) -> list[list[_Step]]:
    devices: dict[str, int] = {}
    groups: dict[int, list[_Step]] = {}
    for step in _sound(steps):
        with _failing(step):
            if step.folder not in devices:
                devices[step.folder] = disk.stat(step.folder).device
            groups.setdefault(devices[step.folder], []).append(step)
    return list(groups.values())


def _sync_bytes(disk: IDisk, steps: Sequence[_Step]) -> None:
    files = [step.file for step in steps if step.file is not None]
    with _failing(*steps):
        if sync_files_at_once(disk, files):
            return
        for step, file in zip(steps, files, strict=True):
            with _failing(step):
                file.sync()


def _give_name(disk: IDisk, step: _Step) -> None:
    assert step.file is not None
    step.file.close()  # a network file system may tell only here that it is full
    if step.partial:
        if step.write.finish:
            step.write.finish(step.partial)
        restore_properties(disk, step.partial, step.properties)
        disk.rename(step.partial, step.write.path)
        step.partial = ""


def _sync_names(disk: IDisk, steps: Sequence[_Step]) -> None:
    folders = list(dict.fromkeys(step.folder for step in steps))
    with _failing(*steps):
        with suppress(ReadOnly):  # the first folder is a drop box
            if sync_folders_at_once(disk, folders):
                return
        for folder in folders:
            with _failing(*(step for step in steps if step.folder == folder)):
                sync_folder(disk, folder)


def sync_file(disk: IDisk, path: str) -> None:
    """Make a file that is there already durable with its name.  Blocks; raises LocalFileError."""
    try:
        file = disk.open(path, writable=False)
        try:
            file.sync()
        finally:
            file.close()
        sync_folder(disk, posixpath.dirname(path))
    except DiskError as error:
        raise unwritable(path, error) from error
