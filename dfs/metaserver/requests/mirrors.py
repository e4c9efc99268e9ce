"""Requests about mirrors; see dfs.protocol.messages.mirrors."""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.access.saved_users import UserSealer
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.metaserver.tables import schema, unprotected
from dfs.metaserver.tables.mirrors import list_buckets, list_mirrors, whole_mirror
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound, PermissionDenied, PreconditionFailed
from dfs.protocol.rights.evaluation import Principal


class MirrorRequests:
    """
    Handles the requests about mirrors.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading
        self._sealer = UserSealer(services)

    async def mirrors(self, request: m.ListMirrors, user: Principal) -> m.MirrorList:
        time_ms = self._leading().now_ms()
        found = await self._database.read(list_mirrors, self._services.wall_ms(), time_ms)
        shown = (each for each in found if user.may(m.Right.LIST, m.mirrored_prefix(each.mirror.folder)))
        shown = (each if user.admin else _without_key(each) for each in shown)
        return m.MirrorList(tuple(shown))

    async def buckets(self, request: m.ListMirrorBuckets) -> m.MirrorBucketPage:
        self._leading()
        return await self._database.read(list_buckets, request)

    async def sealed_users(self, request: m.GetSealedUsers, user: Principal) -> m.SealedUsers:
        self._leading()
        whole, record = await self._database.read(whole_mirror, request.name)
        check_runner(whole, user)

        accounts = await self._database.read(lambda _: self._services.machine.accounts)
        targets = tuple(map(UserKeys(self._services).unseal_notify_target, accounts.notify_targets))
        return await self._sealer.piece(request, accounts, targets, record.public_key)

    async def unprotected(self, request: m.ListUnprotected, user: Principal) -> m.Unprotected:
        """List the buckets that have no finished backup by a mirror.  They are read in pages, so that other requests
        get their turn in between.
        """
        self._leading()
        found, start = await self._database.read(unprotected.page, user, "")
        while start is not None and len(found) <= m.MAX_UNPROTECTED:
            more, start = await self._database.read(unprotected.page, user, start)
            found += more
        return m.Unprotected(tuple(found[: m.MAX_UNPROTECTED]), len(found) > m.MAX_UNPROTECTED)

    async def set_exempt(self, request: m.SetExempt) -> m.Done:
        self._leading()
        return await self._database.propose(request, m.Done)

    async def add(self, request: m.AddMirror, user: Principal) -> m.Mirror:
        await check_new_mirror(self._leading(), request, user)
        return await self._database.propose(request, m.Mirror)

    async def change(self, request: m.RemoveMirror | m.ConfirmDeletes) -> m.Mirror:
        return await self._propose(request)

    async def move(self, request: m.MoveMirror, user: Principal) -> m.Mirror:
        mirror = await self._database.read(schema.MIRRORS.get, request.name)
        if mirror is not None:
            check_runner(mirror, user)
        leader = self._leading()
        if request.step in (m.MirrorStep.BEGIN, m.MirrorStep.RENEW) and leader.is_forked:
            message = f"the mirror {request.name} waits, because the cluster's history has forked"
            raise PreconditionFailed(message, "`dfs status` shows an admin how to choose a side")
        return await self._propose(request)

    async def finish_round(self, request: m.FinishRound) -> m.Done:
        leader = self._leading()
        done = await self._database.propose(request, m.Done)
        leader.wake(PeriodicJob.HISTORY)  # a snapshot may have ended
        return done

    async def _propose(self, request: object) -> m.Mirror:
        leader = self._leading()
        mirror = await self._database.propose(request, m.Mirror)
        leader.wake(PeriodicJob.HISTORY)  # a snapshot may have ended
        return mirror


async def check_new_mirror(leader: Leader, new: m.AddMirror | m.NewMirror, user: Principal) -> None:
    """Raises DFSError unless ``user`` may add this mirror, and the mirror's own user could run it."""
    services = leader.services
    if new.public_key:
        if user.name == m.GUEST.name:  # in an open cluster, a guest must not choose who can read the secrets
            raise PermissionDenied("a mirror of all buckets saves keys, so it needs a login", "run `dfs login`")
        await leader.run(PeriodicJob.USAGE)  # the mirror finds the buckets by their usage
    if (name := new.user) and name != m.ADMIN.name:
        accounts = await services.database.read(lambda _: services.machine.accounts)
        if name not in accounts.by_name:
            raise FileNotFound(f"there is no user named {name!r}", hint="add one with `dfs user add`")
        prefix = m.mirrored_prefix(new.folder)
        if not all(accounts.user(name).may(right, prefix) for right in (m.Right.READ, m.Right.LIST)):
            hint = "give both rights with `dfs user change`"
            raise BadRequest(f"{name} may not read and list all of {new.folder!r}", hint)


def check_runner(mirror: m.Mirror, user: Principal) -> None:
    if not user.admin and user.name != mirror.user:
        who = f"{mirror.user} and admins" if mirror.user else "admins"
        raise PermissionDenied(f"permission denied: only {who} may run the mirror {mirror.name}", "log in as one")


def _without_key(found: m.MirrorLag) -> m.MirrorLag:
    """A mirror as it is shown to a user who is no admin."""
    target = found.details.target
    return evolve(found, details=evolve(found.details, target=target and evolve(target, access_key="")))
