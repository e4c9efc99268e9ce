"""The changes of names that a mount with write-back puts off: folders and their attributes, deletes, and the rename of
a file that waits itself.

| what a program does | what is stored |
|---|---|
| it makes a folder, and sets its mode and time | one marker |
| it writes a file, and renames it | the file under its last name, in the place of the version that had that |
| it deletes a small file, and makes one of that name | the new file, in the place of the old one |
| it deletes what is not stored yet | nothing |

Buckets are made, changed and removed at once, because they have settings.
"""

from collections.abc import Callable
from contextlib import suppress

from attrs import define, evolve

from dfs.client.api import Client, delete_in_batch
from dfs.client.errors import Fenced, FileExists, FileNotFound, PreconditionFailed
from dfs.client.unix_properties import OWNER
from dfs.mount.fences import FENCE, fenced
from dfs.mount.files import Files
from dfs.mount.inodes import Inode, Inodes
from dfs.mount.waiting import Change, Kind, succeed
from dfs.protocol.messages import Right
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import Properties, time_of, with_time


@define
class _DirtyFolder:
    """A folder whose marker or attributes wait.

    :ivar stored: the properties that the cluster has.
    :ivar has_time: its time is to be stored.
    :ivar is_set: a program has set its mode, owner or time.
    """

    stored: Properties
    has_time: bool = False
    is_set: bool = False


class LaterNames:
    """Decides which changes of names may wait, and stores them when their round has come."""

    def __init__(self, client: Client, inodes: Inodes, files: Files) -> None:
        self._storing = client.with_patience(files.options.patience)
        self._inodes = inodes
        self._files = files
        self._write_back = files.write_back
        self._dirty: dict[Inode, _DirtyFolder] = {}

    async def _takes(self, right: Right, name: str) -> bool:
        """Wait for room, and return whether a change may be put off.  One that may be refused must not."""
        if not self._write_back.takes_changes or name == top_folder(name):
            return False
        if not await self._files.surely_may(right, name):
            return False
        await self._write_back.wait_for_room()
        return self._write_back.takes_changes

    # ---- folders

    async def takes_folder(self, name: str) -> bool:
        """Whether :meth:`store_folder` may be called for the folder of this name."""
        return await self._takes(Right.WRITE, name)

    def store_folder(self, folder: Inode, has_time: bool, is_set: bool = False) -> None:
        """Store a folder later, with the properties that it has then.  Call it before they are changed."""
        fence = FENCE.get()
        dirty = self._dirty.setdefault(folder, _DirtyFolder(folder.properties))
        dirty.has_time |= has_time
        dirty.is_set |= is_set
        folder.is_dirty = True

        async def store() -> None:
            if not folder.is_removed:
                await self._files.until_stopped(self._store_folder(folder, dirty, fenced(self._storing, fence)))

        async def end(error: Exception | None) -> None:
            folder.edited_at = self._inodes.reactor.seconds()
            if not self._write_back.has(folder):
                folder.is_dirty = False
                folder.properties = self._dirty.pop(folder).stored

        self._write_back.add(Change(Kind.FOLDER, folder, folder, store, end, needs_earlier=is_set))

    async def _store_folder(self, folder: Inode, dirty: _DirtyFolder, client: Client) -> None:
        name = folder.name
        ours = with_time(folder.properties, folder.modified_ns) if dirty.has_time else folder.properties
        try:
            if folder.version:
                await client.set_properties(name, ours, if_version=folder.version, former=dirty.stored)
            else:
                stored = await client.upload(b"", name, replication=self._files.options.replication, properties=ours)
                folder.version = stored.file_id
            dirty.stored = ours
        except Fenced:
            raise
        except FileExists, PreconditionFailed:  # another machine has made or changed it too
            marker = await client.stat(name)
            folder.version = marker.file_id
            dirty.stored = theirs = marker.properties or Properties()
            if dirty.is_set:
                both = evolve(theirs, mode=ours.mode).changed({OWNER: ours.get(OWNER) or None})
                both = with_time(both, time_of(ours)) if dirty.has_time else both
                await client.set_properties(name, both, if_version=folder.version, former=theirs)
                dirty.stored = both

    # ---- deletes

    async def takes_delete(self, inode: Inode) -> bool:
        """Whether :meth:`delete` may be called.  The kernel may have kept the name of a version that is replaced."""
        folder = inode.dentry.parent
        if folder is None or not await self._takes(Right.DELETE, inode.name):
            return False
        if inode.is_dirty or inode.is_folder or (kept := await self._files.cache.get(folder)) is None:
            return True
        found = kept.find(inode.dentry.part)
        return found is not None and found.info is not None and found.info.file_id == inode.version

    def delete(self, inode: Inode) -> None:
        """Delete this version of a file or of a folder's marker later, and hide its name until then."""
        folder = inode.dentry.parent
        part = inode.dentry.part
        name = inode.name
        fence = FENCE.get()
        assert folder is not None

        async def store() -> None:
            if inode.version:  # a folder's marker may have been under way at the call
                with suppress(FileNotFound):
                    await self._files.until_stopped(delete_in_batch(fenced(self._storing, fence), name, inode.version))

        async def end(error: Exception | None) -> None:
            folder.leaving.discard(part)

        folder.leaving.add(part)
        self._write_back.add(Change(Kind.DELETE, (folder, part), inode, store, end, fence=fence, destroys=True))

    # ---- renames

    async def rename(self, inode: Inode, target: Inode, part: str, move: Callable[[], None]) -> bool:
        """Give a new file that waits another name, if that needs no request.  Returns whether it has.

        :param move: changes the mount's names.
        """
        name = target.name_of(part)
        file = self._files.opened.get(inode)
        if file is None or not self._write_back.has(file) or top_folder(name) != top_folder(inode.name):
            return False
        if not await self._takes(Right.WRITE, name):
            return False

        change = self._write_back.queued(file)
        is_closed = file.pace is None and not any(each.writes for each in file.handles)
        if change is None or not is_closed or inode.version or not inode.is_dirty or inode.dentry.was_locked:
            return False
        former = target.child(part)
        must_outlast_delete = part in target.leaving and not self._write_back.replaceable(target, part)
        if must_outlast_delete or not self._is_settled(former):
            return False

        if former is not None:
            succeed(inode, former)
        self._write_back.take_over(inode, target, part)
        move()
        self._inodes.names_changed(target)
        self._write_back.pin(change)
        change.destroys = self._write_back.replaces_read(inode)
        if former is not None or inode.version:
            self._write_back.move_to_end(change)
        if file.copy is not None:
            async with self._inodes.locked(inode.dentry):
                await file.copy.rename(name)
        return True

    def _is_settled(self, inode: Inode | None) -> bool:
        """Whether no store of a file is under way, or will come from a program, so that its version is known."""
        if inode is None:
            return True
        if inode.dentry.lock.locked or inode.dentry.was_locked or inode.dentry.stored_part is not None:
            return False
        for each in inode.dentry.inodes:
            file = self._files.opened.get(each)
            is_taken = file is not None and self._write_back.has(file) and not self._write_back.queued(file)
            if is_taken or (file is not None and any(handle.writes for handle in file.handles)):
                return False
        return True
