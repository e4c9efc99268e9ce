"""Uploads, downloads, deletes or renames many files with one call, as ``--recursive`` does."""

import os
import posixpath
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial

from dfs.client.errors import BadName, LocalFileChanged, LocalFileError
from dfs.client.folders import check_may_dissolve, is_marker, remove_emptied, under
from dfs.client.many_files.local_names import LocalNames
from dfs.client.many_files.many import DownloadMany, Ended, OnFileDone, Pair, UploadMany, next_of
from dfs.client.names import check_name, check_parallel
from dfs.client.progress import Meter, Observer
from dfs.client.small.requests import SharedRequests
from dfs.client.upload.begin import UploadOptions, verify_finished
from dfs.client.upload.sources import PathSource
from dfs.disk.errors import DiskError, ReadOnly
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import (
    BadRequest,
    DFSError,
    FileNotFound,
    Unavailable,
)
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import ANYTHING, NOTHING
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock, locked

PARALLEL_FILES = 16
"""Files in flight."""

MAX_KNOWN_FOLDERS = 10_000
"""Local folders that are remembered as created and checked."""

GROUP_AND_OTHER_BITS = 0o077
"""The permissions of a folder that are carried.  Its owner keeps all, or nothing could be written into it."""

USUAL_FOLDER_MODES = (0o055, 0o075)
"""With these a folder needs no marker in the cluster."""


class Trees:
    """Upload, download, delete or rename many files with one call."""

    def __init__(
        self,
        requests: SharedRequests,
        listing: Callable[[str], AsyncIterator[FileInfo]],
        delete: Callable[[str], Awaitable[FileInfo]],
        rename: Callable[..., Awaitable[FileInfo]],
        copy: Callable[..., Awaitable[FileInfo]],
    ) -> None:
        self._requests = requests
        self._listing = listing
        self._delete = delete
        self._rename = rename
        self._copy = copy

    async def upload(
        self,
        pairs: AsyncIterator[Pair] | Iterable[Pair],
        told: OnFileDone,
        *,
        replication: int | None = None,
        chunk_size: int | None = None,
        parallel: int | None = None,
        skip_same: bool = False,
        progress: Observer | None = None,
        replace: bool = False,
        resume: bool = True,
    ) -> None:
        """Store each local file under its name.  ``told`` is called with the outcome of each, also if it failed.

        :param chunk_size: see :meth:`dfs.client.api.Client.upload`.
        :param parallel: files in flight at once, and chunks of all larger files together; None takes 16.
        :param skip_same: a name that is there with the same bytes is as good as uploaded; with other bytes it
            is replaced, or fails with FileExists, as without.
        :param replace: replace files that are there, each in one step.
        :param resume: continue the interrupted uploads of these files.
        :raises Unavailable: no progress for the patience given; files that were not reported may be there or not.
        """
        at_once = PARALLEL_FILES if parallel is None else parallel
        check_parallel(at_once)

        async def options_for(name: str) -> UploadOptions:
            check_name(name)
            copies, spec = await self._requests.context.policies.copies(name, replication)
            replaces = ANYTHING if replace else NOTHING
            return UploadOptions(name, chunk_size, copies, parallel, resume, replaces, spec=spec)

        meter = Meter(self._requests.context.runtime.reactor.seconds, None, progress)
        given = pairs if isinstance(pairs, AsyncIterator) else _one_by_one(pairs)
        await UploadMany(self._requests, given, options_for, skip_same, told, meter).run(at_once)

    async def download(
        self,
        prefix: str,
        out: str | os.PathLike[str],
        told: OnFileDone,
        *,
        parallel: int = 16,
        force: bool = False,
        skip_same: bool = False,
        sync: bool = True,
        files: AsyncIterator[FileInfo] | None = None,
        progress: Observer | None = None,
        real_path: Callable[[str], str] = os.path.realpath,
    ) -> None:
        """Download and verify every file below a prefix, into the folder ``out``.  ``told`` is called with the outcome
        of each.

        A name is refused if it would lead out of the folder, or if the disk takes it for another one of this call.
        Each file has its name only when it is whole.

        :param force: overwrite files that are there; ``skip_same``: but not those with the same bytes.
        :param sync: each file is durable before ``told`` is called for it; see :meth:`dfs.client.api.Client.download`.
        :param files: fetch these, whose names begin with the prefix, and not all.
        :param real_path: resolves links; see :class:`LocalFolder`.
        :raises Unavailable: as :meth:`upload`.
        """
        check_parallel(parallel)
        context = self._requests.context
        path_of = LocalFolder(context.disk, context.runtime.threads, os.path.abspath(os.fspath(out)), prefix, real_path)
        meter = Meter(context.runtime.reactor.seconds, None, progress)
        infos = self._listing(under(prefix)) if files is None else files
        await DownloadMany(self._requests, infos, path_of, force, skip_same, sync, told, meter, parallel).run()

    async def has_same_bytes(self, path: str, info: FileInfo) -> bool:
        """Whether a local file has the bytes of a stored one.  Raises LocalFileError if it cannot be read."""
        context = self._requests.context
        source = PathSource(context.disk, context.runtime.threads, path, info.chunk_size)
        try:
            await source.open()
            await verify_finished(context, source, info, parallel=2)
        except LocalFileChanged:
            return False
        finally:
            source.close()
        return True

    async def delete(
        self, prefix: str, told: OnFileDone, *, files: AsyncIterator[FileInfo] | None = None, parallel: int = 16
    ) -> None:
        """Delete every file below a prefix.  ``told`` is called with the outcome of each.  A file that is stored there
        meanwhile may or may not be deleted.

        :param files: remove these, and not all.
        :raises BadRequest: the prefix is empty: that would be every file there is.
        :raises Unavailable: as :meth:`upload`.
        """
        if not under(prefix) and files is None:
            raise BadRequest("an empty name would remove every file there is", "name the folder to remove")
        await self._each(self._listing(under(prefix)) if files is None else files, self._delete, told, parallel)
        if files is None:
            await remove_emptied(self._requests.context, under(prefix))

    async def rename(
        self,
        prefix: str,
        target: str,
        told: OnFileDone,
        *,
        replace: bool = False,
        files: AsyncIterator[FileInfo] | None = None,
        parallel: int = 16,
        keep: bool = False,
    ) -> None:
        """Move every file below ``prefix`` to the same place below ``target``.  Each file moves in one step.  After an
        interruption, repeat the call.  The settings of a top folder end; ``fs.folders.rename`` takes them along.

        :param replace: files that have such names are deleted, each with the step that replaces it.
        :param files: rename these, whose names begin with ``prefix``, and not all.
        :param keep: each file keeps its name, and a copy gets the new one; see :meth:`dfs.client.api.Client.copy`.
        :raises BadName: one of the two lies below the other.
        :raises Forbidden: a whole bucket would lose its Deny or its public access block.
        :raises Unavailable: as :meth:`upload`.
        """
        old = under(prefix)
        new = under(target)
        if files is None and (old.startswith(new) or new.startswith(old)):
            raise BadName(f"{old!r} cannot move to {new!r}: one lies below the other", "move it via a third name")
        if files is None and not keep:
            await check_may_dissolve(self._requests.context, old, new)
        act = self._copy if keep else self._rename
        outcomes = set[bool]()

        async def rename(name: str) -> FileInfo:
            return await act(name, new + name.removeprefix(old), replace=replace)

        def report(end: Ended) -> None:
            outcomes.add(end.error is None)
            told(end)

        await self._each(self._listing(old) if files is None else files, rename, report, parallel)
        if files is None and not keep and outcomes == {True}:
            await remove_emptied(self._requests.context, old)

    async def _each(
        self, infos: AsyncIterator[FileInfo], act: Callable[[str], Awaitable[FileInfo]], told: OnFileDone, parallel: int
    ) -> None:
        """Call ``act`` for every file.  A file that is gone by then is no error."""
        check_parallel(parallel)
        feeding = Lock()

        async def work() -> None:
            while (info := await locked(feeding, partial(next_of, infos))) is not None:
                error: DFSError | None = None
                try:
                    await act(info.name)
                except FileNotFound:
                    pass
                except Unavailable:
                    raise
                except DFSError as failure:
                    error = failure
                told(Ended(info.name, "", info.size, False, error))

        await gather(self._requests.context.runtime.reactor, (work() for _ in range(parallel)))


async def _one_by_one(pairs: Iterable[Pair]) -> AsyncIterator[Pair]:
    for pair in pairs:
        yield pair


def relative_path(name: str, prefix: str) -> str:
    """A file's path within the folder.  Raises LocalFileError for a name that leads out of it, or nowhere (S44)."""
    relative = name.removeprefix(under(prefix))
    if any(part in ("", ".", "..") for part in relative.split("/")):
        raise LocalFileError(
            f"{name!r} has no place in a folder: a part of its name is empty, . or ..", "download it alone with --out"
        )
    return relative


def _create(disk: IDisk, folder: str, private: bool) -> None:
    try:
        disk.make_folders(folder, private=private)
    except ReadOnly:
        if not disk.exists(folder):  # else it was made in a drop box, which only its owner can sync
            raise


def make_folder(disk: IDisk, folder: str, mode: int) -> None:
    """Create a folder and its parents.  Blocks; raises DiskError.

    :param mode: that of its marker, or 0.  A new folder takes the permissions of group and others from it.
    """
    shared = mode & GROUP_AND_OTHER_BITS
    if not mode or shared in USUAL_FOLDER_MODES or disk.exists(folder):
        _create(disk, folder, private=False)
        return
    _create(disk, posixpath.dirname(folder), private=False)
    _create(disk, folder, private=True)
    if shared and (made := disk.stat(folder).mode):
        with suppress(OSError):  # FAT has no permissions
            os.chmod(folder, made | shared)  # IDisk.restore would drop an inherited setgid bit


class LocalFolder:
    """Gives paths below ``out`` for names that begin with ``prefix``, and makes their folders.

    :param real_path: resolves the links of a path; blocks.
    """

    def __init__(self, disk: IDisk, threads: IThreads, out: str, prefix: str, real_path: Callable[[str], str]) -> None:
        self._disk = disk
        self._threads = threads
        self._out = out
        self._prefix = prefix
        self._real_path = real_path
        self._names = LocalNames(disk, threads, out)
        self._known: dict[str, None] = {}

    async def __call__(self, info: FileInfo) -> str:
        """The local path for a file, with its folder made.  Raises LocalFileError."""
        mode = info.properties.mode if is_marker(info) and info.properties else 0
        return await self.path_of(info.name, is_marker(info), mode)

    async def path_of(self, name: str, is_folder: bool = False, mode: int = 0) -> str:
        """The same for a name.  With ``is_folder`` it is that of a folder's marker, which has this ``mode``."""
        path = self._out
        if not (is_folder and name == under(self._prefix)):
            relative = relative_path(name[:-1] if is_folder else name, self._prefix)
            await self._names.claim(relative)
            path = posixpath.join(self._out, relative)
        folder = path if is_folder else posixpath.dirname(path)
        if folder not in self._known:
            try:
                await self._threads.run(self._make, folder, mode)
            except DiskError as error:
                raise LocalFileError(f"cannot make the folder of {name!r}: {error}", "check --out") from error
            if len(self._known) >= MAX_KNOWN_FOLDERS:
                self._known.clear()
            self._known[folder] = None
        return path

    def _make(self, folder: str, mode: int) -> None:
        """Create a folder, unless a symbolic link would put it outside the output folder (S44)."""
        out = self._real_path(self._out)
        if posixpath.commonpath([out, self._real_path(folder)]) != out:
            raise LocalFileError(f"{folder} leads out of {self._out} by a link", "choose another folder with --out")
        make_folder(self._disk, folder, mode)
