"""A mount's claims on names, which the leader grants (dfs.protocol.messages.claims).

A claim serves all who want it during its first TURN seconds, and goes back when the last of them has left.  So a busy
mount sends few requests, and yet joins the leader's queue again and again.  The next request tells of the claims that
were given back, and one of its own is sent only if none follows soon.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from itertools import batched

from attrs import Factory, define
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall

from dfs.client.context import Context
from dfs.protocol.errors import DFSError, PermissionDenied, UnknownRequest
from dfs.protocol.messages import (
    FIRST_HOLDER,
    MAX_HELD_CLAIMS,
    RECLAIMED_AT_ONCE,
    AddHolder,
    ClaimAnswer,
    ClaimMode,
    ClaimOutcome,
    Done,
    FindClaim,
    KeepClaims,
    NameClaim,
    Reclaim,
    RemoveHolder,
    TakeClaim,
)
from dfs.runtime.concurrency import after
from dfs.runtime.locks import Lock
from dfs.runtime.periodic import Periodic

TURN = 0.05
RENEW_INTERVAL = 2.0  # a new leader grants nothing until it has heard every holder
MAX_IDLE = 600.0  # seconds without a claim after which the holder is removed, so that no new leader waits for it
RETRY_UNKNOWN = 60.0  # seconds for which servers that know no claims are not asked again


class Refused(Exception):
    """A claim was not granted.  The ``outcome`` is TAKEN, DEADLOCK or FULL."""

    def __init__(self, outcome: ClaimOutcome) -> None:
        super().__init__(outcome.name)
        self.outcome = outcome


@define(eq=False)
class Holder:
    """One registration of a mount.

    :ivar term: that of the leader who knows its claims; 0 until it is registered.
    :ivar reclaims: how often it has begun to reclaim.  A grant that arrives after that is unknown to the new leader.
    :ivar last: the highest number of a claim so far.
    :ivar asking: the numbers of the claims that have no answer yet.
    """

    id: int
    term: int = 0
    reclaims: int = 0
    last: int = 0
    asking: set[int] = Factory(set)
    grants: dict[int, Grant] = Factory(dict)
    is_lost: bool = False

    def keep(self) -> KeepClaims:
        return KeepClaims(self.id, self.term, self.last, (*self.grants, *self.asking))


@define(eq=False)
class Grant:
    """A claim that was granted.

    :ivar version: the id of the file that had the name then, or 0.
    """

    holder: Holder
    claim: NameClaim
    version: int
    granted_at: float
    users: int = 0


@define
class _Question:
    """A request for a claim that is under way.  All who want the same claim meanwhile share its outcome."""

    ended: Deferred[None] = Factory(Deferred)
    refusal: ClaimOutcome | None = None


class Claims:
    """Takes, renews and gives back the claims of one mount.  Calls raise DFSError.

    :ivar on_lost: called when the holder turns out to be removed.
    :ivar on_unknown: called when the servers turn out to know no claims.
    :ivar is_fence: whether changes that are yet to be stored carry this holder's id.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._reactor = context.runtime.reactor
        self._holder: Holder | None = None
        self._newest: dict[tuple[str, ClaimMode], Grant] = {}
        self._unused: dict[Grant, None] = {}
        self._questions: dict[tuple[str, ClaimMode, bool], _Question] = {}
        self._registering = Lock()
        self._reclaiming = Lock()
        self._used_at = 0.0
        self._unknown_until = -math.inf
        self._timer: IDelayedCall | None = None
        self._renewals: Periodic | None = None
        self.on_lost: Callable[[Holder], None] = lambda holder: None
        self.on_unknown: Callable[[], None] = lambda: None
        self.is_fence: Callable[[int], bool] = lambda holder: False

    async def take(self, name: str, mode: ClaimMode, is_conversion: bool = False) -> Grant | None:
        """Get a claim, which the caller must :meth:`release`.  Returns None if the servers know no claims.  Raises
        Refused.  It may be cancelled.
        """
        key = name, mode, is_conversion
        while self._reactor.seconds() >= self._unknown_until:
            grant = self._newest.get((name, mode))
            if grant is not None and self._reactor.seconds() - grant.granted_at < TURN:
                grant.users += 1
                self._unused.pop(grant, None)
                return grant
            if (question := self._questions.get(key)) is not None:
                await after(question.ended)
                if question.refusal is not None:
                    raise Refused(question.refusal)
                continue

            question = self._questions[key] = _Question()
            try:
                if grant := await self._ask(await self._registered(), name, mode, is_conversion):
                    return grant
            except Refused as error:
                question.refusal = error.outcome
                raise
            except UnknownRequest:
                self._note_unknown()
            finally:
                del self._questions[key]
                self._reactor.callLater(0, question.ended.callback, None)
        return None

    def release(self, grant: Grant) -> None:
        grant.users -= 1
        self._used_at = self._reactor.seconds()
        if not grant.users and not grant.holder.is_lost:
            self._unused[grant] = None
            self._tell_soon()

    async def is_taken(self, name: str) -> bool:
        """Whether another mount has an exclusive claim on a name."""
        try:
            while self._reactor.seconds() >= self._unknown_until:
                answer = await self._context.ask(FindClaim(self._holder.id if self._holder else 0, name), ClaimAnswer)
                if answer.outcome is not ClaimOutcome.RECOVERING:
                    return answer.outcome is ClaimOutcome.TAKEN
        except UnknownRequest:
            self._note_unknown()
        return False

    def stop(self) -> None:
        """Stop renewing, so that the claims lapse."""
        if self._renewals is not None:
            self._renewals.stop()
            self._renewals = None
        self._cancel_timer()

    async def close(self) -> None:
        """Give up all claims, and the registration."""
        self.stop()
        await self._retire()

    # ---- asking

    async def _registered(self) -> Holder:
        """The present holder, which is registered first if need be.  Raises Refused."""
        async with self._registering:
            while self._holder is None or not self._holder.term:
                holder = self._holder = self._holder or self._new_holder()
                answer = await self._context.mutate(lambda each: AddHolder(each, holder.id), ClaimAnswer)  # noqa: B023
                if answer.outcome is ClaimOutcome.FULL:
                    raise Refused(answer.outcome)
                holder.term = answer.term
            return self._holder

    def _new_holder(self) -> Holder:
        self._used_at = self._reactor.seconds()
        if self._renewals is None:
            self._renewals = Periodic(self._reactor, "renewal of claims", RENEW_INTERVAL, self._renew, (DFSError,))
            self._renewals.start()
        return Holder(FIRST_HOLDER | int.from_bytes(self._context.runtime.entropy(8)))

    async def _ask(self, holder: Holder, name: str, mode: ClaimMode, is_conversion: bool) -> Grant | None:
        """Ask the leader once.  Returns None if it must be asked again.  Raises Refused."""
        self._drop_unused(of_any_age=mode in (ClaimMode.CREATION, ClaimMode.FOLDER))
        if len(holder.grants) + len(holder.asking) >= MAX_HELD_CLAIMS:
            raise Refused(ClaimOutcome.FULL)
        if not self._unused:
            self._cancel_timer()  # this request tells it all

        holder.last += 1
        claim = NameClaim(holder.last, name, mode)
        reclaims = holder.reclaims
        holder.asking.add(claim.number)
        try:
            answer = await self._context.ask(TakeClaim(holder.keep(), claim, is_conversion), ClaimAnswer)
        except Exception:
            self._tell_soon()  # it may be granted all the same
            raise
        finally:
            holder.asking.remove(claim.number)

        match answer.outcome:
            case ClaimOutcome.OK if reclaims == holder.reclaims and not holder.is_lost:
                grant = Grant(holder, claim, answer.version, self._reactor.seconds(), users=1)
                holder.grants[claim.number] = self._newest[name, mode] = grant
                return grant
            case ClaimOutcome.TAKEN | ClaimOutcome.DEADLOCK | ClaimOutcome.FULL:
                self._newest.pop((name, ClaimMode.SHARED), None)  # the other mount may be waiting for it
                raise Refused(answer.outcome)
        await self._follow(holder, answer, reclaims)
        return None

    async def _follow(self, holder: Holder, answer: ClaimAnswer, reclaims: int) -> None:
        """Do what an answer demands of the holder.  ``reclaims`` is its count from before the request."""
        if answer.outcome is ClaimOutcome.RECLAIM:
            async with self._reclaiming:
                if reclaims == holder.reclaims:
                    answer = await self._reclaim(holder, answer.term)
        if answer.outcome is ClaimOutcome.LOST:
            self._lose(holder)

    async def _reclaim(self, holder: Holder, term: int) -> ClaimAnswer:
        holder.reclaims += 1
        holder.term = term
        claims = [grant.claim for grant in holder.grants.values()]
        pages = list(batched(claims, RECLAIMED_AT_ONCE, strict=False)) or [()]
        for page in pages:
            try:
                answer = await self._context.ask(Reclaim(holder.id, term, page, page is pages[-1]), ClaimAnswer)
            except PermissionDenied:  # the user has lost a right that one of the claims needs
                await self._context.ask(RemoveHolder(holder.id), Done)
                return ClaimAnswer(ClaimOutcome.LOST, term)
            if answer.outcome is not ClaimOutcome.OK:
                break
        return answer

    def _lose(self, holder: Holder) -> None:
        if holder is self._holder:
            self._forget(holder)
            self.on_lost(holder)

    def _forget(self, holder: Holder) -> None:
        holder.is_lost = True
        self._holder = None
        self._newest.clear()
        self._unused.clear()

    def _note_unknown(self) -> None:
        if self._unknown_until == -math.inf:
            self.on_unknown()
        self._unknown_until = self._reactor.seconds() + RETRY_UNKNOWN

    # ---- giving back, and renewing

    def _drop_unused(self, of_any_age: bool = False) -> None:
        """Give up the claims that nobody uses and whose turn is over.  The next request tells the leader."""
        now = self._reactor.seconds()
        for grant in [each for each in self._unused if of_any_age or now - each.granted_at >= TURN]:
            del self._unused[grant]
            del grant.holder.grants[grant.claim.number]
            if self._newest.get(key := (grant.claim.name, grant.claim.mode)) is grant:
                del self._newest[key]

    def _tell_soon(self) -> None:
        if self._renewals is not None and not (self._timer and self._timer.active()):
            self._timer = self._reactor.callLater(TURN, self._renewals.wake)

    def _cancel_timer(self) -> None:
        if self._timer and self._timer.active():
            self._timer.cancel()

    async def _renew(self) -> bool:
        holder = self._holder
        if holder is None:
            return False
        self._drop_unused()
        if self._unused:
            self._tell_soon()
        is_in_use = holder.grants or holder.asking or self._registering.locked or self.is_fence(holder.id)
        if not is_in_use and self._reactor.seconds() - self._used_at >= MAX_IDLE:
            await self._retire()
        elif holder.term:
            reclaims = holder.reclaims
            await self._follow(holder, await self._context.ask(holder.keep(), ClaimAnswer), reclaims)
        return False

    async def _retire(self) -> None:
        if (holder := self._holder) is not None:
            self._forget(holder)
            with suppress(UnknownRequest):  # then it was never registered
                await self._context.ask(RemoveHolder(holder.id), Done)
