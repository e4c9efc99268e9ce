"""Requests about mirrors; see dfs.protocol.messages.mirrors."""

from __future__ import annotations

from collections.abc import Callable

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.mirrors import list_mirrors
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound, PermissionDenied, PreconditionFailed
from dfs.protocol.rights.judge import Principal


class MirrorRequests:
    """
    Handles the requests about mirrors.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services, self._database, self._leading = services, services.database, leading

    async def mirrors(self, request: m.ListMirrors, user: Principal) -> m.MirrorList:
        time_ms = self._leading().now_ms()
        found = await self._database.read(list_mirrors, self._services.wall_ms(), time_ms)
        return m.MirrorList(tuple(each for each in found if user.may(m.Right.LIST, each.mirror.folder)))

    async def add(self, request: m.AddMirror) -> m.Mirror:
        self._leading()
        if (name := request.user) and name != m.ADMIN.name:
            accounts = await self._database.read(lambda _: self._services.machine.accounts)
            if name not in accounts.by_name:
                raise FileNotFound(f"there is no user named {name!r}", hint="add one with `dfs user add`")
            if not all(accounts.user(name).may(right, request.folder) for right in (m.Right.READ, m.Right.LIST)):
                hint = "give both rights with `dfs user change`"
                raise BadRequest(f"{name} may not read and list all of {request.folder!r}", hint)
        return await self._database.propose(request, m.Mirror)

    async def change(self, request: m.RemoveMirror | m.ConfirmDeletes) -> m.Mirror:
        return await self._propose(request)

    async def move(self, request: m.MoveMirror, user: Principal) -> m.Mirror:
        mirror = await self._database.read(schema.MIRRORS.get, request.name)
        if mirror is not None and not user.admin and user.name != mirror.user:
            who = f"{mirror.user} and admins" if mirror.user else "admins"
            raise PermissionDenied(f"permission denied: only {who} may run the mirror {mirror.name}", "log in as one")
        leader = self._leading()
        if request.step in (m.MirrorStep.BEGIN, m.MirrorStep.RENEW) and leader.is_forked:
            message = f"the mirror {request.name} waits, because the cluster's history has forked"
            raise PreconditionFailed(message, "`dfs status` shows an admin how to choose a side")
        return await self._propose(request)

    async def finish_round(self, request: m.FinishRound) -> m.Done:
        leader = self._leading()
        done = await self._database.propose(request, m.Done)
        leader.wake("history")  # a snapshot may have ended
        return done

    async def _propose(self, request: object) -> m.Mirror:
        leader = self._leading()
        mirror = await self._database.propose(request, m.Mirror)
        leader.wake("history")  # a snapshot may have ended
        return mirror
