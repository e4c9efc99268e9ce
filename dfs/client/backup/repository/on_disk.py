"""The files of a repository as plain files in a directory of this machine, such as one on a USB disk.

dfs.client.backup.disk.service holds the directory, checks its mark, takes its lock and explains its errors.  The disk
may be pulled at any moment, so a file is written under the name INCOMING, synced, and only then renamed.  One thread of
one process writes at a time.  So that one name serves all files, and the next write removes what a torn one has left.
"""

import posixpath
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from functools import partial

from dfs.client.backup.disk import names, volume
from dfs.client.backup.disk.drives import Held
from dfs.client.backup.disk.operations import Unreadable
from dfs.client.backup.disk.service import DirectoryService
from dfs.client.backup.repository.backend import Listed
from dfs.client.errors import FileNotFound
from dfs.client.sync.route import RateLimit
from dfs.disk.errors import MEDIA_ERRORS, DiskError, DiskFull, NotFound, ReadOnly
from dfs.disk.interfaces import FileStat

INCOMING = f"{names.INCOMING}file"
ID_DIGITS = 64

RESERVE = 64 << 20
"""Bytes that a round leaves free, because pruning must write before it may delete."""

RESERVE_SHARE = 8
"""A tiny disk reserves only its size divided by this."""


class DirectoryBackend:
    """A Backend at the top of a marked directory.

    :param limit: for the bytes that are written.
    """

    def __init__(self, service: DirectoryService, title: str, limit: RateLimit | None) -> None:
        self.title = title
        self._service = service
        self._limit = limit

    async def put(self, path: str, content: bytes, uses_reserve: bool = False) -> None:
        if self._limit:
            await self._limit.take_in_pieces(len(content))
        await self._service.use(partial(_write, path, content, uses_reserve), writes=True)

    async def get(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        content = await self._service.use(partial(_read, path, offset, length))
        if content is None:
            raise FileNotFound(f"{self.title} has no file {path}")
        return content

    async def list(self, folder: str) -> AsyncIterator[Listed]:
        folders = [folder.rstrip("/")]
        while folders:  # one call for each, so that neither a pause nor the memory grows with the disk
            files, subfolders = await self._service.use(partial(_entries, folders.pop()))
            folders += subfolders
            for each in files:
                yield each

    async def delete(self, path: str) -> None:
        await self._service.use(partial(_delete, path), writes=True)

    async def free_bytes(self) -> int | None:
        """The bytes that can be written without the reserve."""
        return max(0, await self._service.use(_room))

    async def free_with_reserve(self) -> int:
        """The bytes that a pruning can write."""
        return await self._service.use(lambda held: held.disk.space(held.path).free)

    async def shortfall(self, size: int) -> int:
        """The bytes that must be freed before so many can be written without the reserve."""
        return max(0, size - await self._service.use(_room))


# ---- on the directory's thread


def _room(held: Held) -> int:
    """The free bytes without the reserve.  They are negative while that is in use."""
    space = held.disk.space(held.path)
    return space.free - min(RESERVE, space.total // RESERVE_SHARE)


def _write(path: str, content: bytes, uses_reserve: bool, held: Held) -> None:
    disk = held.disk
    incoming = f"{held.path}/{INCOMING}"
    target = f"{held.path}/{path}"
    folder = posixpath.dirname(target)
    with suppress(NotFound):
        disk.unlink(incoming)  # it is not overwritten, because after a torn rename it may be a second name of a file
    if not uses_reserve and len(content) > _room(held):
        raise DiskFull(target, "only the reserve is left")

    try:
        if folder != held.path:
            disk.make_folders(folder)
        with closing(disk.open(incoming, exclusive=True)) as file:
            file.pwrite([content], 0)
            file.sync()
        disk.rename(incoming, target)
    except DiskFull:
        with suppress(NotFound):
            disk.unlink(incoming)
        raise
    for each in dict.fromkeys((folder, held.path)):
        disk.sync_folder(each)


def _read(path: str, offset: int, length: int | None, held: Held) -> bytes | None:
    """Returns None if there is no such file."""
    try:
        with closing(held.disk.open(f"{held.path}/{path}", writable=False)) as file:
            file.distrust_cache()  # a check is to test the disk
            left = max(0, file.size() - offset)
            return file.pread(left if length is None else min(length, left), offset) if left else b""
    except NotFound:
        _check_still_there(held)
        return None
    except ReadOnly:  # the user lacks the right
        raise
    except DiskError as error:
        raise Unreadable(error.path, error.reason, error.errno) from error


def _entries(folder: str, held: Held) -> tuple[list[Listed], list[str]]:
    """The files in one folder, and the paths of its subfolders."""
    files: list[Listed] = []
    subfolders: list[str] = []
    try:
        found = held.disk.list_folder(f"{held.path}/{folder}")
    except NotFound:
        _check_still_there(held)
        return files, subfolders

    for path in (f"{folder}/{name}" for name in found):
        try:
            stat = held.disk.stat(f"{held.path}/{path}")
        except NotFound:  # another program has just deleted it
            _check_still_there(held)
            continue
        except DiskError as error:
            if error.errno not in MEDIA_ERRORS or len(posixpath.basename(path)) != ID_DIGITS:
                raise
            _check_still_there(held)
            stat = FileStat(0, 0.0, is_folder=False)  # one damaged inode must not hide all other files
        if stat.is_folder:
            subfolders.append(path)
        else:
            files.append(Listed(path, stat.length, int(stat.modified * 1000)))
    return files, subfolders


def _delete(path: str, held: Held) -> None:
    target = f"{held.path}/{path}"
    try:
        held.disk.unlink(target)
    except NotFound:
        _check_still_there(held)
    if held.disk.exists(folder := posixpath.dirname(target)):
        held.disk.sync_folder(folder)  # also for a missing file, whose deleter may have been killed before its sync


def _check_still_there(held: Held) -> None:
    """Raises DiskError unless the mark can be read.  Then it is not one file that is gone, but the whole disk."""
    volume.read_mark(held, held.path)
