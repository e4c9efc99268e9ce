"""Requests about folders; see dfs.protocol.messages.folders."""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.access.right_holders import right_holders
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import decode_answer
from dfs.metaserver.apply.commands import filled
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.metaserver.tables import expiry, folders
from dfs.metaserver.tables.visible import within
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import MAX_HOLDERS, PastUsage
from dfs.protocol.rights.evaluation import Principal


class FolderRequests:
    """
    Handles the requests about folders: settings, renames, usage, quotas and expiry.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def get(self, request: m.GetFolder, user: Principal) -> m.FolderInfo:
        """
        Describe a top folder.  The size of its history, like its usage, is shown only to users who may list all of it.
        """
        self._leading()
        info = await self._database.read(folders.get_folder, request.folder)
        return info if user.may(m.Right.LIST, request.folder) else evolve(info, past=PastUsage())

    async def change(self, request: m.RemoveFolder | m.SetFolderProperties) -> m.Done:
        """Remove a folder or set its properties, by proposing the request itself as the command."""
        self._leading()
        return await self._database.propose(request, m.Done)

    async def restore_settings(self, request: m.RestoreSettings) -> m.Done:
        leader = self._leading()
        leader.conversions.has_policies = True  # one may come back, and writers must be told of it at once
        try:
            return await self._database.propose(request, m.Done)
        finally:  # it may be applied even if the answer was not waited for
            leader.conversions.policy_changed()
            leader.wake(PeriodicJob.EXPIRED_FILES)

    async def rename(self, request: m.RenameFolder, user: Principal) -> m.FolderRename:
        """Begin to rename a folder.  Its settings move along only if the user has all rights on the target, because an
        expiry rule deletes files.
        """
        leader = self._leading()
        rights = (m.Right.READ, m.Right.WRITE, m.Right.LIST, m.Right.DELETE)
        if not (user.admin or all(user.may(right, request.target) for right in rights)):
            request = evolve(request, leaves_settings=True)
        progress = await self._database.propose(request, m.FolderRename)
        leader.wake(PeriodicJob.FOLDER_RENAMES)
        return progress

    async def rename_progress(self, request: m.GetFolderRename) -> m.FolderRename:
        """Tell how far a rename is, or raise the error with which its check has ended."""
        self._leading()
        record = await self._database.read(folders.rename_of, request.folder, request.number)
        if record.refusal:
            decode_answer(record.refusal)
        return record.progress

    async def right_holders(self, request: m.GetRightHolders, user: Principal) -> m.RightHolders:
        self._leading()
        found = list(right_holders(self._services.machine.accounts, request.folder))
        return m.RightHolders(len(found), tuple(found[:MAX_HOLDERS]) if user.admin else ())

    async def usage(self, request: m.ListUsage, user: Principal) -> m.UsagePage:
        await self._leading().run(PeriodicJob.USAGE)
        return await self._database.read(within, user, folders.list_usage, request.prefix, request.token)

    async def set_quota(self, request: m.SetQuota) -> m.Done:
        await self._leading().run(PeriodicJob.USAGE)
        return await self._database.propose(request, m.Done)

    async def expiry(self, request: m.GetExpiry) -> m.Expiry:
        """Return a folder's expiry rules."""
        self._leading()
        return await self._database.read(expiry.get_expiry, request.folder)

    async def set_expiry(self, request: m.SetExpiry) -> m.Done:
        """Replace a folder's expiry rules."""
        leader = self._leading()
        command = filled(commands.SetExpiry, request, wall_ms=self._services.wall_ms())
        done = await self._database.propose(command, m.Done)
        leader.wake(PeriodicJob.EXPIRED_FILES)
        return done
