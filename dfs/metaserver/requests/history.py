"""Handles the requests about a folder's past: moments, snapshots, versions, locks and the change feed; see
dfs.protocol.messages.history.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.requests import purging
from dfs.metaserver.services import Services
from dfs.metaserver.tables import history, moving
from dfs.metaserver.tables.paging import TimeLimit
from dfs.metaserver.tables.reach import LIST_VERSIONS, Reach, reached
from dfs.metaserver.tables.visible import within
from dfs.protocol import messages as m
from dfs.protocol.messages.rights import GET
from dfs.protocol.rights.evaluation import Principal

AHEAD_MS = 2000  # by which a client's clock may be ahead of the leader's


class HistoryRequests:
    """
    Handles the requests about moments, snapshots, versions and the change feed.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def moment(self, request: m.GetMoment, user: Principal) -> m.Moment:
        leader = self._leading()
        # No stamp is given out that the tables have not reached, and the present does not lie before a sign-in.
        if request.wall_ms is not None or user.since.signed_in_ms:
            await leader.record_time()
        latest_ms = self._services.wall_ms() + AHEAD_MS
        return await self._database.read(history.get_moment, request, latest_ms, leader.now_ms())

    async def former(self, request: m.ListFormer, user: Principal) -> m.FormerPage:
        self._leading()
        return await self._database.read(reached, user, GET, history.list_former, request)

    async def snapshots(self, request: m.ListSnapshots, user: Principal) -> m.Snapshots:
        self._leading()
        return await self._database.read(_snapshots, user, request.folder)

    async def versions(self, request: m.ListVersions, user: Principal) -> m.VersionPage:
        self._leading()
        return await self._database.read(_versions, user, request, self._services.page_time)

    async def changes(self, request: m.ListChanges, user: Principal) -> m.ChangePage:
        self._leading()
        page = await self._database.read(_changes, user, request)
        changes = [each for each in page.changes if user.visible.has(each.name)]
        if request.properties and not (user.admin or user.gateway):
            changes = [each if user.may(m.Right.READ, each.name) else evolve(each, properties=None) for each in changes]
        return evolve(page, changes=tuple(changes))

    async def set_history(self, request: m.SetHistory) -> m.Done:
        return await self._propose(request)

    async def drop(self, request: m.DropHistory | m.DropSnapshot) -> m.Done:
        return await self._propose(request)

    async def _propose(self, request: m.SetHistory | m.DropHistory | m.DropSnapshot) -> m.Done:
        leader = self._leading()
        done = await self._database.propose(request, m.Done)
        leader.wake(PeriodicJob.HISTORY)
        leader.returning.expect(leader.services.seconds())
        return done

    async def configure(self, request: m.SetVersioning | m.SetLocking) -> m.Done:
        self._leading()
        return await self._database.propose(request, m.Done)

    async def snapshot(self, request: m.CreateSnapshot | m.LockSnapshot) -> m.Snapshot:
        self._leading()
        return await self._database.propose(request, m.Snapshot)

    async def delete(self, request: m.MarkDeleted | m.EraseVersion | m.EraseOlderVersion) -> m.Version:
        self._leading()
        return await self._database.propose(request, m.Version)

    async def lock(self, request: m.SetLock) -> m.FileInfo:
        self._leading()
        return await self._database.propose(request, m.FileInfo)

    async def purge(self, request: m.PurgeFile) -> m.FileInfo:
        self._leading()
        async with purging.with_stand_ins(self._database, [request.file_id]):
            return await self._database.propose(request, m.FileInfo)


def _versions(store: IKeyValueStore, user: Principal, request: m.ListVersions, time: TimeLimit) -> m.VersionPage:
    page = within(Reach(store, user, LIST_VERSIONS).view(), user, history.list_versions, request, time)
    moving.check_versions(store, request, page)
    return page


def _snapshots(store: IKeyValueStore, user: Principal, folder: str) -> m.Snapshots:
    """The snapshots of a folder of which the user reaches some name."""
    found = history.list_snapshots(store, folder)
    if user.is_unlimited:
        return found
    reach = Reach(store, user)
    return m.Snapshots(tuple(each for each in found.snapshots if reach.has_moment(folder, each.stamp)))


def _changes(store: IKeyValueStore, user: Principal, request: m.ListChanges) -> m.ChangePage:
    """A page of the feed, without the changes from before the user had the right to list."""
    page = history.list_changes(store, request)
    reach = Reach(store, user)
    return evolve(page, changes=tuple(each for each in page.changes if reach.has_change(each.name, each.stamp)))
