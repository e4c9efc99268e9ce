"""The one place where a metadata server checks rights: each request of a client passes :meth:`Guard.serve`.

Users and rules are in memory, so a request by name costs no read; one by file id costs one, unless an admin asks.  A
batch is refused whole.  A member's memory may lag behind the log, so:

- it catches up before it refuses;
- a read, which catches up by itself, is checked again if the users changed meanwhile;
- only a leader that has applied the entries of former terms takes a change.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from attrs import evolve, frozen
from twisted.internet.defer import CancelledError

from dfs.metaserver.access import actions, public
from dfs.metaserver.access.audit import AuditLog, Line, describe, describe_temporary
from dfs.metaserver.access.guests import GuestList
from dfs.metaserver.access.temporary_keys import GRACE_MS, TemporaryKeys, check_reach
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries, visible
from dfs.metaserver.tables.policy_rights import without_admin
from dfs.protocol import messages as m
from dfs.protocol.errors import DFSError, FileNotFound, Forbidden, NotLeader, NotReady, PermissionDenied
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages import Right, User, table
from dfs.protocol.messages.keys import Claim
from dfs.protocol.messages.rights import Below, Chunks, Need, Rank, Rights
from dfs.protocol.messages.users import GUEST
from dfs.protocol.security.logins import ANONYMOUS, Login, access_key_id

LOG_IN = "run `dfs login` with the line from `dfs user add`, or `dfs login --key-file FILE` with the cluster's key"
ASK_ADMIN = "`dfs login --show` shows your rights; an admin changes them with `dfs user change`"
OPEN_GUEST = evolve(GUEST, admin=True)
UNSIGNED = evolve(GUEST)  # whoever sends a gateway a request without a signature

Handler = Callable[[Any, User], Awaitable[object]]


@frozen
class Caller:
    """
    The sender of a request.  ``key`` is None for a guest; ``gateway`` is who asks in this caller's name.  A temporary
    key has a ``token``.
    """

    key: int | None
    gateway: Caller | None = None
    token: bytes = b""


class Guard:
    """
    Authenticates clients, and checks the rights of each request.

    :param leading: raises NotLeader or Unavailable unless this member leads.
    """

    def __init__(self, services: Services, audit: AuditLog, leading: Callable[[], object]) -> None:
        self._services, self._audit, self._leading = services, audit, leading
        self._keys, self._temporary = UserKeys(services), TemporaryKeys(services)
        self.guests = GuestList()

    def secret(self, claim: Claim, token: bytes = b"") -> bytes:
        """
        The secret that a client must prove in Hello.  Raises PermissionDenied; NotLeader or Unavailable where the key
        may be newer than this member's memory.
        """
        accounts = self._services.machine.accounts
        user = accounts.holder(claim.key) if claim.key in accounts.by_key else self._keys.find(claim.key)
        if user is None and claim.key not in accounts.revoked:
            self._leading()
        login = self._temporary_login(token) if token else self._keys.login(claim.key)
        if (login.user, login.key) != (claim.user, claim.key):
            raise PermissionDenied(f"permission denied: this key does not belong to {claim.user!r}", LOG_IN)
        return login.secret

    def _temporary_login(self, token: bytes) -> Login:
        try:
            return self._temporary.login(token)
        except PermissionDenied:
            self._leading()  # a provider's rule may be newer than this member's memory
            raise

    def note_refused(self, claim: Claim, address: str) -> None:
        self.note_login(claim.user, claim.key, address, is_refused=True)

    def note_login(self, user: str, key: int, address: str, is_refused: bool = False, token: bytes = b"") -> None:
        line: Line = {"user": user, "key": access_key_id(key), "address": address, "request": "Login"}
        if token:
            line |= describe_temporary(token)
        self._audit.note(line | {"outcome": "PermissionDenied" if is_refused else "ok"}, is_refused, not is_refused)

    async def serve(self, peer: PeerInfo, request: object, handler: Handler) -> object:
        """The handler's answer, as far as the peer may see it.  Raises PermissionDenied."""
        caller = Caller(peer.key if peer.user else None, None, peer.token)
        if isinstance(request, m.AsUser):
            caller, request = Caller(request.key, caller, request.token), table.unwrap(request)
        row = table.rights_of(type(request))
        if caller.key is None and row.rank is not Rank.GUEST:
            self.guests.came(peer.address.rpartition(":")[0], type(request).__name__, self._services.seconds())
        try:
            answer = await self._serve(caller, row, request, handler)
        except (DFSError, CancelledError) as error:
            if isinstance(error, PermissionDenied) or (row.changes and not isinstance(error, NotLeader)):
                self._note(peer, caller, row, request, error)
            if isinstance(error, PermissionDenied) and not peer.level:  # older clients would retry an unknown error
                raise Forbidden(error.message, error.hint) from None
            raise
        if row.changes or (self._services.config.audit_reads and row.needs(request)):
            self._note(peer, caller, row, request, answer)
        return answer

    async def _serve(self, caller: Caller, row: Rights, request: object, handler: Handler) -> object:
        machine = self._services.machine
        if row.changes:
            self._leading()
        accounts = machine.accounts
        try:
            user, request = await self._check(caller, row, request)
        except PermissionDenied:
            await self._catch_up(caller)
            user, request = await self._check(caller, row, request)
        if row.changes:
            return await handler(request, user)
        try:
            answer = await handler(request, user)
            return answer if user.admin else _visible(answer, user)
        finally:  # an error tells something too
            if machine.accounts is not accounts and self._user(caller) != user:
                raise NotReady("the user's rights changed during the request")

    async def _catch_up(self, caller: Caller) -> None:
        try:
            await self._services.database.read(queries.head)
        except DFSError:
            if caller.key is not None:  # a guest is refused at once, also while nobody leads
                raise

    async def _check(self, caller: Caller, row: Rights, request: object) -> tuple[User, object]:
        """Authorise a request.  Returns the user, and the request to pass to the handler.  Raises PermissionDenied."""
        user = self._user(caller)
        if row.login and None in (caller.key, (caller.gateway or caller).key):
            raise PermissionDenied("permission denied: this needs a login, even in an open cluster", LOG_IN)
        if row.login and isinstance(request, m.GetTemporaryKey) and caller.key is not None:
            request = m.GetTemporaryKey(request.wish, caller.key, caller.token)
        if caller.token:
            check_reach(caller.token, request)
        if user.admin:
            return user, request
        may_be_public = caller.gateway is not None and public.applies(request)
        _check_rank(GUEST if user is UNSIGNED and not may_be_public else user, row.rank)
        needs = asked = list(row.needs(request))
        if any(isinstance(subject, int | Chunks) for _, subject in asked):
            needs, unknown = await self._services.database.read(visible.by_name, asked)
            request = _without(request, unknown) if unknown else request
        lacking = public.beyond(user, needs) if may_be_public else []
        if user.denied:
            lacking = [need for need in lacking if not actions.denies(user, request, need)]
        granted = await self._services.database.read(public.granted, lacking) if lacking else {}
        for need in needs:
            if need not in granted and not (_permits(user, request, need) if user.allowed else _has(user, need)):
                raise _refusal(user, need, is_named=need in asked)
        if user.allowed:
            user = actions.for_listing(user, request)
        if granted and user.denied:  # such a user has permits in place of rules
            permits = (m.Permit(rule.prefix, rule.rights) for rule in granted.values())
            return evolve(user, allowed=(*user.allowed, *permits)), request
        return evolve(user, rules=(*user.rules, *granted.values())) if granted else user, request

    def _user(self, caller: Caller) -> User:
        """The user on whose behalf the caller acts.  Raises PermissionDenied."""
        if caller.token:
            user = self._temporary.owner(caller.token, GRACE_MS if caller.gateway else 0)
        elif caller.key == ANONYMOUS:
            user = UNSIGNED
        elif caller.key is not None:
            user = self._keys.owner(caller.key)
        else:
            user = GUEST if self._services.machine.accounts.protected else OPEN_GUEST
        if caller.gateway is not None:
            gateway = self._user(caller.gateway)
            _check_rank(gateway, table.rights_of(m.AsUser).rank)
            if user.admin and not gateway.admin:
                return without_admin(user)
        return user

    def _note(self, peer: PeerInfo, caller: Caller, row: Rights, request: object, outcome: object) -> None:
        name, owner = peer.user or GUEST.name, self._keys.find(caller.key)
        line: Line = {
            "user": (owner or GUEST).name if caller.gateway else name,
            "key": caller.key is not None and caller.key != ANONYMOUS and access_key_id(caller.key),
            "gateway": caller.gateway and name,
            "address": peer.address,
            "request": type(request).__name__,
        }
        if caller.token:
            line |= describe_temporary(caller.token)
        if caller.key == ANONYMOUS:
            is_stranger = isinstance(outcome, Exception)
        else:
            is_guest = owner is None and (caller.gateway is not None or not peer.user)
            is_stranger = is_guest and self._services.machine.accounts.protected
        if is_stranger:
            self._audit.note(line | {"outcome": type(outcome).__name__}, is_stranger=True)
        else:
            self._audit.note(line | describe(row, request, outcome))


def _check_rank(user: User, rank: Rank) -> None:
    if user.admin or rank is Rank.GUEST:
        return
    if user is GUEST:
        raise PermissionDenied("permission denied: this cluster is protected, and you are not logged in", LOG_IN)
    if not (rank is Rank.USER or (rank is Rank.GATEWAY and user.gateway)):
        raise PermissionDenied(f"permission denied: {user.name} does not have {rank.name.lower()} rights", ASK_ADMIN)


def _permits(user: User, request: object, need: Need) -> bool:
    """Whether the policies or the rules of a user satisfy a need."""
    return actions.permits(user, request, need) or _has(User(user.name, user.rules, gateway=user.gateway), need)


def _has(user: User, need: Need) -> bool:
    right, subject = need
    if isinstance(subject, Below):
        return user.may(right, subject.prefix) or any(each.startswith(subject.prefix) for each in user.prefixes(right))
    return isinstance(subject, str) and user.may(right, subject)


def _refusal(user: User, need: Need, is_named: bool) -> DFSError:
    """:param is_named: the request has the name, so the sentence may tell it."""
    right, subject = need
    if not right:
        return PermissionDenied(f"permission denied: only an admin may do this, and {user.name} is none", ASK_ADMIN)
    name = subject.prefix if isinstance(subject, Below) else subject
    if user.allowed and user.may(right, str(name)):
        sentence = f"permission denied: the policies of {user.name} do not allow this action"
        return PermissionDenied(f"{sentence} on {name!r}" if is_named else sentence, ASK_ADMIN)
    is_denied = any(str(name).startswith(each.prefix) for each in user.denied)
    if right is Right.ALL and is_named and not is_denied and _has(user, (right, Below(f"{str(name).rstrip('/')}/"))):
        return FileNotFound(f"there is no file named {name!r}")  # tools ask so about each folder on their way
    verb = "see" if right is Right.ALL else " or ".join(str(each.name).lower() for each in Right if each & right)
    what = "this file" if not is_named else repr(name) if name else "files"
    return PermissionDenied(f"permission denied: {user.name} may not {verb} {what}", ASK_ADMIN)


def _visible(answer: object, user: User) -> object:
    """
    A copy of the answer without the names that the user may not see.  Listings by name never read them
    (tables.visible.within).
    """
    match answer:
        case m.TrashPage(files=files):
            return evolve(answer, files=tuple(file for file in files if user.may(Right.LIST, file.info.name)))
        case m.ExtentPage(extents=extents):
            return evolve(answer, extents=tuple(map(_unnamed, extents)))
        case m.RangeOpened(extents=located):
            return evolve(answer, extents=tuple(evolve(each, extent=_unnamed(each.extent)) for each in located))
    return answer


def _unnamed(extent: m.Extent) -> m.Extent:
    """The content may have another name than the file that shows it."""
    return evolve(extent, content=evolve(extent.content, name=""))


def _without(request: Any, unknown: set[int]) -> Any:
    """
    A copy of the request in which the ids that had no name to check are 0, which no file has.  A file may get such an
    id before the handler runs; this way the handler says that there is none, or repeats the answer that it gave to the
    operation before.
    """
    if hasattr(request, "request"):
        return evolve(request, request=_without(request.request, unknown))
    if isinstance(request, m.CommitShards):
        return evolve(request, chunk=_without(request.chunk, unknown))
    if hasattr(request, "files"):
        return evolve(request, files=tuple(_without(file, unknown) for file in request.files))
    return evolve(request, file_id=0) if request.file_id in unknown else request
