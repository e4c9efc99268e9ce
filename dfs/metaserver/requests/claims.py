"""Handles the claims of mounts on names (dfs.metaserver.leader.claims).

A claim takes no log entry.  Its answer follows a linearizable read, so a former leader grants none.
"""

from collections.abc import Callable, Iterable

from twisted.internet.defer import Deferred

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply import commands
from dfs.metaserver.leader.claims import MAX_HOLDERS, Holder, key_of
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables.schema import LOCK_HOLDERS, NAMES
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages import Action, ClaimAnswer, ClaimMode, ClaimOutcome
from dfs.protocol.rights.evaluation import Principal
from dfs.runtime.concurrency import pause
from dfs.runtime.timeout import result_within

CLAIM_WAIT = 0.5
"""Seconds for which a request waits for a name.  A mount gives a claim back well within that after its last lock."""


class ClaimRequests:
    """Handles the requests about claims and their holders.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading
        self._now_ms = services.clock.running_ms  # readers take locks also while the metadata is read-only
        self._waiting: dict[bytes, dict[Deferred[bool], None]] = {}  # by key; a connection has few requests at once

    async def add_holder(self, request: m.AddHolder, user: Principal) -> ClaimAnswer:
        _check_user(user)
        if request.holder < m.FIRST_HOLDER:
            raise BadRequest(f"the id of a holder is at least {m.FIRST_HOLDER}")
        leader = await self._loaded()
        if request.holder not in leader.claims.holders:
            await self._remove_lapsed(leader, leader.claims.crowd(user.name))
            if leader.claims.crowd(user.name):
                return ClaimAnswer(ClaimOutcome.FULL, leader.term)
        await self._database.propose(commands.AddHolder(request.operation, request.holder, user.name), m.Done)
        holder = await self._holder(leader, request.holder, user)
        return ClaimAnswer(ClaimOutcome.OK if holder else ClaimOutcome.LOST, leader.term)

    async def remove_holder(self, request: m.RemoveHolder, user: Principal) -> m.Done:
        leader = await self._loaded()
        if holder := await self._holder(leader, request.holder, user):
            await self._remove(leader, holder)
        return m.Done()

    async def reclaim(self, request: m.Reclaim, user: Principal) -> ClaimAnswer:
        leader = await self._loaded()
        if (holder := await self._holder(leader, request.holder, user)) is None:
            return ClaimAnswer(ClaimOutcome.LOST, leader.term)
        if request.term != leader.term:  # another leader may have got the former pages
            return ClaimAnswer(ClaimOutcome.RECLAIM, leader.term)
        leader.claims.reclaim(holder, request.claims, request.is_last, self._now_ms())
        return ClaimAnswer(ClaimOutcome.OK, leader.term)

    async def keep(self, request: m.KeepClaims, user: Principal) -> ClaimAnswer:
        leader = await self._loaded()
        return ClaimAnswer(await self._keep(leader, request, user), leader.term)

    async def claim(self, request: m.TakeClaim, user: Principal) -> ClaimAnswer:
        leader = await self._loaded()
        claims = leader.claims
        claim = request.claim
        if (outcome := await self._keep(leader, request.keep, user)) is not ClaimOutcome.OK:
            return ClaimAnswer(outcome, leader.term)
        holder = claims.holders[request.keep.holder]

        def ask(is_last_try: bool) -> ClaimOutcome:
            if holder.is_ending:
                return ClaimOutcome.RECOVERING  # the next request is told more
            return claims.ask(holder, claim, request.is_conversion, is_last_try, self._now_ms())

        outcome = await self._wait(leader, holder, claim.name, claim.mode, ask)
        if outcome is ClaimOutcome.FULL:
            await self._remove_lapsed(leader, claims.holders.values())
            outcome = ask(True)
        version = await self._database.read(_version, claim.name, by_key=True) if outcome is ClaimOutcome.OK else 0
        leader.check()
        return ClaimAnswer(outcome, leader.term, version)

    async def find(self, request: m.FindClaim) -> ClaimAnswer:
        leader = await self._loaded()
        claims = leader.claims
        holder = claims.holders.get(request.holder)

        def ask(is_last_try: bool) -> ClaimOutcome:
            if not claims.in_the_way(holder, request.name, ClaimMode.SHARED):
                return ClaimOutcome.OK
            return ClaimOutcome.RECOVERING if claims.unheard else ClaimOutcome.TAKEN

        return ClaimAnswer(await self._wait(leader, holder, request.name, ClaimMode.SHARED, ask), leader.term)

    # ---- parts of these

    async def _loaded(self) -> Leader:
        """The present leadership, once it knows the holders of former terms."""
        leader = self._leading()
        if not leader.claims.is_loaded:
            registered = await self._database.read(_registered)
            leader.check()
            if not leader.claims.is_loaded:
                leader.claims.on_change = self._wake
                leader.claims.load(registered)
        return leader

    async def _holder(self, leader: Leader, number: int, user: Principal) -> Holder | None:
        """The user's holder of this id, or None if the log has removed it.  Raises PermissionDenied."""
        _check_user(user)
        holder = leader.claims.holders.get(number)
        if holder is None:
            owner = await self._database.read(LOCK_HOLDERS.get, number)
            leader.check()
            if owner is None:
                return None
            holder = leader.claims.add(number, owner.decode(), self._now_ms())
        if holder.user != user.name:
            raise PermissionDenied("these locks belong to another user")
        if holder.is_ending:
            await self._remove(leader, holder)
            return None
        return holder

    async def _keep(self, leader: Leader, request: m.KeepClaims, user: Principal) -> ClaimOutcome:
        if (holder := await self._holder(leader, request.holder, user)) is None:
            return ClaimOutcome.LOST
        if request.term != leader.term or holder in leader.claims.unheard:
            return ClaimOutcome.RECLAIM
        leader.claims.keep(holder, request, self._now_ms())
        return ClaimOutcome.OK

    async def _wait(
        self, leader: Leader, holder: Holder | None, name: str, mode: ClaimMode, ask: Callable[[bool], ClaimOutcome]
    ) -> ClaimOutcome:
        """Call ``ask`` after each change of a name's claims, until it has a final outcome or CLAIM_WAIT is over."""
        until = self._services.seconds() + CLAIM_WAIT
        is_last_try = False
        while True:
            await self._remove_lapsed(leader, leader.claims.in_the_way(holder, name, mode))
            outcome = ask(is_last_try)
            is_final = mode is ClaimMode.FOLDER and outcome is ClaimOutcome.TAKEN
            if is_last_try or is_final or outcome not in (ClaimOutcome.TAKEN, ClaimOutcome.RECOVERING):
                return outcome
            is_last_try = not await self._changes(key_of(name, mode), max(0.0, until - self._services.seconds()))
            leader.check()

    async def _changes(self, key: bytes, seconds: float) -> bool:
        """Wait for a change of the claims under a key.  Returns False if there was none for so long."""
        reactor = self._services.runtime.reactor
        changed: Deferred[bool] = Deferred()
        waiting = self._waiting.setdefault(key, {})
        waiting[changed] = None
        try:
            if not await result_within(reactor, seconds, changed):
                return False
        finally:
            del waiting[changed]
            if not waiting:
                del self._waiting[key]
        await pause(reactor, 0)  # the table is in the middle of that change
        return True

    def _wake(self, key: bytes | None) -> None:
        for each in list(self._waiting) if key is None else [key]:
            for changed in list(self._waiting.get(each, ())):
                changed.callback(True)

    async def _remove_lapsed(self, leader: Leader, holders: Iterable[Holder]) -> None:
        for holder in list(holders):
            if holder.has_lapsed(self._now_ms()):
                await self._remove(leader, holder)

    async def _remove(self, leader: Leader, holder: Holder) -> None:
        """Remove a holder.  Its claims end only when the log refuses its changes."""
        holder.is_ending = True
        await self._database.propose(m.RemoveHolder(holder.id), m.Done)
        leader.check()
        leader.claims.remove(holder)


def _check_user(user: Principal) -> None:
    if not user.is_granted((Action.GET | Action.PUT).value):
        raise PermissionDenied(f"{user.name} may neither read nor write files, and so can lock none")


def _registered(store: IKeyValueStore) -> list[tuple[int, str]]:
    """All holders, by id and user.  Registrations that run at once may exceed MAX_HOLDERS."""
    found: list[tuple[int, bytes]] = []
    while page := LOCK_HOLDERS.page(store, MAX_HOLDERS, start=(found[-1][0] if found else 0,))[bool(found) :]:
        found += page
    return [(number, user.decode()) for number, user in found]


def _version(store: IKeyValueStore, name: str) -> int:
    row = NAMES.get(store, name)
    return 0 if row is None else row.number
