"""Copies and deletes files between the cluster and a folder of this machine, for a sync."""

import errno
import os
import shutil
from abc import abstractmethod
from collections.abc import AsyncIterator
from contextlib import nullcontext, suppress
from stat import S_IMODE

from attrs import evolve, frozen

from dfs.client.download.download import is_partial, partial_path, restore_properties
from dfs.client.errors import LocalFileError
from dfs.client.many_files.local_names import is_one_name
from dfs.client.many_files.many import OnFileDone, Pair
from dfs.client.many_files.trees import GROUP_AND_OTHER_BITS
from dfs.client.progress import Observer
from dfs.client.sync.compare import Change, Level, local_level, stored_level
from dfs.client.sync.route import Route
from dfs.disk.real import RealDisk
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import LINK, Properties, with_time


@frozen
class DiskRoute(Route):
    """
    The base of the routes between a local folder and the cluster.

    :ivar mounts: those of the cluster, which are left out.
    """

    folder: str
    mounts: frozenset[str]

    async def local(self, path: str) -> Level:
        level: Level = await self.runtime.threads.run(local_level, os.path.join(self.folder, path), self.mounts)
        return level

    async def is_one_name(self, folder: str, name: str, other: str) -> bool:
        path = os.path.normpath(os.path.join(self.folder, folder))
        return bool(await self.runtime.threads.run(is_one_name, RealDisk(), path, name, other))

    async def has_same_bytes(self, path: str, info: FileInfo) -> bool:
        return await self.client.trees.has_same_bytes(os.path.join(self.folder, path), info)

    async def stored(self, path: str) -> Level:
        return await stored_level(self.client, self.prefix + path)

    @abstractmethod
    async def make(self, change: Change) -> None:
        """Create a folder or a link, or change the mode of a folder."""

    @abstractmethod
    async def touch(self, change: Change) -> None:
        """Set the time and the mode of a file whose bytes were the same, so that the next run need not read them."""


class FromDisk(DiskRoute):
    """The route of a sync from a local folder: it makes its changes in the cluster."""

    async def transfer(self, changes: AsyncIterator[Change], on_file_done: OnFileDone, progress: Observer) -> None:
        options = self.options
        await self.client.trees.upload(
            (Pair(os.path.join(self.folder, each.path), self.prefix + each.path) async for each in changes),
            on_file_done,
            replication=options.replication,
            chunk_size=options.chunk_size,
            skip_same=True,
            replace=True,
            parallel=options.parallel,
            progress=progress,
        )

    async def make(self, change: Change) -> None:
        """Store a folder's marker or a link, or change a folder's mode.  The target of a link is its content too, for
        programs that do not know links.
        """
        link = change.entry.link
        if change.former and change.path.endswith("/"):
            return await self.touch(change)
        await self.client.upload(
            link.encode(),
            self.prefix + change.path,
            replication=self.options.replication,
            replace=True,
            properties=Properties().changed({LINK: link}) if link else Properties(mode=change.entry.mode),
        )

    async def touch(self, change: Change) -> None:
        if change.former is not None and (info := change.former.info) is not None:
            kept = (info.properties or Properties()).changed({LINK: None})
            properties = with_time(evolve(kept, mode=change.entry.mode), change.entry.modified_ns)
            await self.client.set_properties(info.name, properties, if_version=info.file_id)

    async def remove(self, change: Change) -> bool:
        return await self.remove_stored(change)


class ToDisk(DiskRoute):
    """The route of a sync to a local folder: it makes its changes on this machine, and never follows a link."""

    async def transfer(self, changes: AsyncIterator[Change], on_file_done: OnFileDone, progress: Observer) -> None:
        async def files() -> AsyncIterator[FileInfo]:
            async for change in changes:
                assert change.entry.info is not None
                yield change.entry.info

        await self.client.trees.download(
            self.prefix,
            self.folder,
            on_file_done,
            files=files(),
            force=True,
            skip_same=True,
            sync=self.options.sync,
            progress=progress,
            parallel=self.options.at_once,
        )

    async def make(self, change: Change) -> None:
        await self.runtime.threads.run(self._make, change)

    async def touch(self, change: Change) -> None:
        properties = with_time(Properties(mode=change.entry.mode), change.entry.modified_ns)
        await self.runtime.threads.run(lambda: restore_properties(RealDisk(), self._path(change.path), properties))

    async def remove(self, change: Change) -> bool:
        """Delete a local file or folder.  Returns False for a folder that is not empty."""
        remove = _remove_folder if change.path.endswith("/") else os.unlink
        try:
            await self.runtime.threads.run(lambda: remove(self._path(change.path)))
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:
                raise
            return False
        return True

    def hidden_beside(self, path: str) -> ToDisk:
        """A copy of this route that writes into a new hidden folder beside ``path``.  Blocks."""
        folder = partial_path(self._path(path), 0)
        if os.path.lexists(folder):  # of a run that was killed
            shutil.rmtree(folder)
        os.makedirs(os.path.join(folder, os.path.dirname(path.removesuffix("/"))))
        return evolve(self, folder=folder)

    def take(self, hidden: ToDisk, path: str) -> None:
        """Move ``path`` from the hidden folder to its real place.  Blocks."""
        os.replace(hidden._path(path), self._path(path))

    def _make(self, change: Change) -> None:
        path = self._path(change.path)
        if not change.entry.link:
            mode = (change.entry.mode or 0o777) & GROUP_AND_OTHER_BITS
            if not change.former:
                os.mkdir(path, mode | 0o700)
            if change.entry.mode:  # whatever the umask is
                with suppress(PermissionError) if not change.former else nullcontext():  # FAT has no permissions
                    os.chmod(path, S_IMODE(os.stat(path).st_mode) & ~GROUP_AND_OTHER_BITS | mode)
            return
        partial = partial_path(path, int.from_bytes(self.runtime.entropy(8)))
        os.symlink(change.entry.link, partial)
        try:
            os.replace(partial, path)
        except OSError:
            os.unlink(partial)
            raise

    def _path(self, relative: str) -> str:
        path = os.path.join(self.folder, relative.removesuffix("/"))
        if os.path.realpath(folder := os.path.dirname(path)) != folder:
            raise LocalFileError(f"the path {path} leads through a symbolic link", "remove the link")
        return path


def _remove_folder(path: str) -> None:
    """Remove a folder that is empty except for unfinished downloads.  Blocks."""
    for name in () if os.path.islink(path) else filter(is_partial, os.listdir(path)):
        partial = os.path.join(path, name)
        if os.path.isdir(partial) and not os.path.islink(partial):
            shutil.rmtree(partial)
        else:
            os.unlink(partial)
    os.rmdir(path)
