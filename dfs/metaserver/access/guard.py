"""Authentication and authorization at a metadata server: each request of a client passes :meth:`Guard.serve`.

Users and policies are in memory, so a request by name costs no read; one by file id costs one, unless an admin asks.
A batch is refused whole.  A member's memory may lag behind the log, so:

- it catches up before it refuses;
- a read, which catches up by itself, is checked again if the users changed meanwhile;
- only a leader that has applied the entries of former terms takes a change.
"""

from collections.abc import Awaitable, Callable
from functools import lru_cache, partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import CancelledError

from dfs.codec.record import record
from dfs.metaserver.access import hidden_tags, own_keys, public
from dfs.metaserver.access.audit import AuditLog
from dfs.metaserver.access.audit_changes import BY_NAME, ChangeAuditor, ClientRequest
from dfs.metaserver.access.audit_fields import (
    Denial,
    describe_answer,
    describe_error,
    describe_refused_items,
    describe_temporary,
)
from dfs.metaserver.access.decisions import NamedNeed, check_versions, decide, denied_side_effect
from dfs.metaserver.access.guests import GuestList
from dfs.metaserver.access.temporary_keys import GRACE_MS, TemporaryKeys, check_reach
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.audit import name_of_id
from dfs.metaserver.tables.principals import without_admin
from dfs.protocol import messages as m
from dfs.protocol.audit_lines import Line
from dfs.protocol.errors import (
    Advice,
    DFSError,
    FileNotFound,
    NotLeader,
    NotReady,
    PermissionDenied,
)
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages import Action, Right, table
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.keys import Claim
from dfs.protocol.messages.permits import LISTINGS
from dfs.protocol.messages.rights import ANY, STAT, Below, Chunks, Former, Need, Rank, Rights, name_of
from dfs.protocol.messages.users import GUEST
from dfs.protocol.rights.actions import action_name
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.logins import ANONYMOUS, access_key_id
from dfs.protocol.values import FileId
from dfs.raft.errors import RaftError

LOG_IN = "run `dfs login` with the line from `dfs user add`, or `dfs login --key-file FILE` with the cluster's key"
ASK_ADMIN = "`dfs login --show` shows your rights; an admin changes them with `dfs user change`"
NOBODY = Principal(GUEST)
OPEN_GUEST = Principal(evolve(GUEST, admin=True))
UNSIGNED = Principal(GUEST)  # whoever sends a gateway a request without a signature
LOOKUPS = (m.GetSigningKey, m.GetChosenSigningKey, m.CheckSignature)
"""A gateway asks these for a client whom it does not know yet."""
OF_READERS = (m.MoveMirror, m.NoteMirror, m.KeepFeed)
"""These change only the position of a mirror or of another reader."""
_VERBS = {STAT: "see", ANY: "see", Action.CREATE_BUCKET.value: "create", Action.DELETE_BUCKET.value: "delete"}
_VERBS |= {right.value: str(right.name).lower() for right in (Right.READ, Right.WRITE, Right.DELETE)}

type Handler = Callable[[Any, Principal], Awaitable[object]]


@record
class Caller:
    """The sender of a request.  ``key`` is None for a guest.  ``gateway`` is the gateway that asks on this caller's
    behalf, if any.  A temporary key has a ``token``.  ``facts``, for policy conditions, is None if the gateway
    sends none.
    """

    key: int | None
    facts: m.Facts | None
    gateway: Caller | None = None
    token: bytes = b""


@lru_cache(1024)
def _facts_of(address: str, is_sealed: bool) -> m.Facts:
    """The facts about a connection that policy conditions test: its host, and whether it is secure.  Loopback counts as
    encrypted.
    """
    host = address.rpartition(":")[0].removeprefix("::ffff:")
    return m.Facts(host, is_sealed or host.startswith("127.") or host == "::1")


class Guard:
    """
    Authenticates clients, and checks the rights of each request.

    :param leading: raises NotLeader or Unavailable unless this member leads.
    """

    def __init__(self, services: Services, audit: AuditLog, leading: Callable[[], object]) -> None:
        self._services = services
        self._audit = audit
        self._leading = leading
        self._keys = UserKeys(services)
        self._temporary = TemporaryKeys(services)
        self.guests = GuestList()
        self.auditor = ChangeAuditor(services, audit)

    def secret(self, claim: Claim, token: bytes = b"") -> bytes:
        """The secret that a client must prove to know in its Hello.  Raises PermissionDenied, or NotLeader or
        Unavailable if the key may be newer than this member's state.
        """
        accounts = self._services.machine.accounts
        try:
            login = self._temporary.login(token) if token else self._keys.login(claim.key)
        except PermissionDenied:
            if token or claim.key not in accounts.revoked:
                self._leading()
            raise
        if (login.user, login.key) != (claim.user, claim.key):
            raise PermissionDenied(f"permission denied: this key does not belong to {claim.user!r}", LOG_IN)
        return login.secret

    def note_refused(self, claim: Claim, address: str) -> None:
        self.note_login(claim.user, claim.key, address, is_refused=True)

    def note_login(self, user: str, key: int, address: str, is_refused: bool = False, token: bytes = b"") -> None:
        line: Line = {"user": user, "key": access_key_id(key), "address": address, "request": "Login"}
        if token:
            line |= describe_temporary(token)
        if is_refused:
            self._audit.note_refusal(line | {"outcome": "PermissionDenied"}, is_stranger=True)
        else:
            self._audit.note(line | {"outcome": "ok"}, can_wait=True)

    async def serve(self, peer: PeerInfo, request: object, handler: Handler) -> object:
        """Authorise a request, run its handler, and write the audit log.  Returns the answer without what the peer may
        not see.  Raises PermissionDenied.
        """
        caller = Caller(peer.key if peer.user else None, _facts_of(peer.address, peer.sealed), None, peer.token)
        if isinstance(request, m.AsUser):
            caller = Caller(request.key, request.facts, caller, request.token)
            request = table.unwrap(request)
        row = table.rights_of(type(request))
        if caller.key is None and row.rank is not Rank.GUEST:
            self.guests.came(peer.address.rpartition(":")[0], type(request).__name__, self._services.seconds())

        asked = ClientRequest(request, row, partial(self._sender, peer, caller, request))
        if row.changes:
            self.auditor.announce(asked)
        try:
            answer = await self._serve(caller, row, request, handler)
        except (DFSError, CancelledError) as error:
            if isinstance(error, PermissionDenied) or (row.changes and _is_failure(asked, error)):
                await self._note_error(peer, caller, asked, error)
            raise
        finally:
            if row.changes:
                self.auditor.forget(asked)

        # Write the lines of the audit log that no log entry writes.
        hands_out_users = isinstance(request, m.GetSealedUsers) and isinstance(answer, m.SealedUsers) and answer.piece
        hands_out_secrets = hands_out_users or isinstance(answer, m.OpenedTarget)
        if type(request) in BY_NAME:
            if isinstance(answer, m.UploadsGranted):
                self.auditor.note_grants(asked, answer)
            for line in describe_refused_items(request, answer):
                self._audit.note(asked.sender() | await self._with_name(line))
        elif row.changes or hands_out_secrets or (self._services.config.audit_reads and list(row.needs(request))):
            if not asked.is_proposed:  # or its log entry has written the lines
                self._audit.note(asked.sender() | describe_answer(row, request, answer))
        return answer

    async def _serve(self, caller: Caller, row: Rights, request: object, handler: Handler) -> object:
        machine = self._services.machine
        if row.changes:
            self._leading()
        accounts = machine.accounts
        denials = machine.bucket_denials
        try:
            user, admitted = await self._check(caller, row, request)
        except PermissionDenied:
            await self._catch_up(caller)
            user, admitted = await self._check(caller, row, request)
        if user.denials & hidden_tags.GET_TAGS and caller.gateway is None:
            handler = partial(self._with_hidden_tags, handler)
        if row.changes:
            return await handler(admitted, user)
        try:
            answer = await handler(admitted, user)
            if user.uses_tags:  # the name may have got another file since the check
                await self._check(caller, row, request)
            return answer if user.is_unlimited else _visible(answer, user)
        finally:  # an error reveals something too
            if machine.accounts is not accounts and not self._user(caller).has_rights_of(user):
                raise NotReady("the user's rights changed during the request")
            if machine.bucket_denials is not denials and list(row.needs(request)):
                raise NotReady("the policy of a bucket changed during the request")

    async def _with_hidden_tags(self, handler: Handler, request: object, user: Principal) -> object:
        """Run a handler for a user who may not see the tags of some files."""
        if isinstance(request, m.SetProperties):
            request = await self._services.database.read(hidden_tags.kept, user, request)
        return hidden_tags.left_out(await handler(request, user), user)

    async def _catch_up(self, caller: Caller) -> None:
        try:
            await self._services.database.read(queries.head)
        except DFSError:
            if caller.key is not None:  # a guest is refused at once, also while nobody leads
                raise

    async def _check(self, caller: Caller, row: Rights, request: object) -> tuple[Principal, object]:
        """Authorise a request.  Returns the user, and the request to pass to the handler.  Raises PermissionDenied."""
        user = self._user(caller)
        involves_guest = None in (caller.key, (caller.gateway or caller).key)
        if row.login and involves_guest:
            raise PermissionDenied("permission denied: this needs a login, even in an open cluster", LOG_IN)
        if row.login and isinstance(request, m.GetTemporaryKey) and caller.key is not None:
            request = m.GetTemporaryKey(request.wish, caller.key, caller.token)
        if caller.token:
            check_reach(caller.token, request)

        if user.admin and not (self._services.machine.bucket_denials.binding and _can_be_denied(caller, request)):
            return user, request
        own = self._about_own_keys(caller, request) if row.for_own_keys and not user.admin else None
        if own is not None:
            return user, own

        is_public = caller.gateway is not None and public.applies(request)
        _check_rank(NOBODY if user is UNSIGNED and not is_public else user, row.rank)
        user = user.in_request(caller.facts, self._services.wall_ms())
        asked = list(row.needs(request))
        is_direct = caller.gateway is None
        is_bound = not user.gateway or _can_be_denied(caller, request)
        outcome = await decide(self._services, user, asked, caller.facts, is_direct, is_public, is_bound)
        lacking = outcome.lacking or await denied_side_effect(self._services, outcome.principal, request)
        if lacking:
            named = {name_of(each) for _, each in asked if not isinstance(each, int | Chunks)}
            raise _refusal(outcome.principal, lacking, named)
        if row.changes and _names_version(request, asked) and not outcome.principal.is_unlimited:
            await self._services.database.read(check_versions, outcome.principal, request, asked)
        return outcome.principal, _without(request, outcome.unknown) if outcome.unknown else request

    def _about_own_keys(self, caller: Caller, request: object) -> object | None:
        """The request to pass on if it only manages the caller's own keys, else None.  That is never allowed through a
        gateway that is no admin, because it must not get a lasting secret.
        """
        if caller.key is None or caller.token or (caller.gateway and not self._user(caller.gateway).admin):
            return None
        return own_keys.admitted(self._services.machine.accounts, caller.key, request)

    def _user(self, caller: Caller) -> Principal:
        """The user on whose behalf the caller acts.  Raises PermissionDenied."""
        if caller.token:
            user = self._temporary.owner(caller.token, GRACE_MS if caller.gateway else 0)
        elif caller.key == ANONYMOUS:
            user = UNSIGNED
        elif caller.key is not None:
            user = self._keys.owner(caller.key)
        else:
            user = NOBODY if self._services.machine.accounts.protected else OPEN_GUEST

        if caller.gateway is not None:
            gateway = self._user(caller.gateway)
            _check_rank(gateway, table.rights_of(m.AsUser).rank)
            if user.admin and not gateway.admin:
                return without_admin(user)
        return user

    def _sender(self, peer: PeerInfo, caller: Caller, request: object) -> Line:
        """The fields of the audit log that say who has sent a request."""
        name = peer.user or GUEST.name
        owner = self._keys.find(caller.key)
        facts = caller.gateway and caller.facts
        line: Line = {
            "user": (owner or GUEST).name if caller.gateway else name,
            "key": caller.key is not None and caller.key != ANONYMOUS and access_key_id(caller.key),
            "access_key": facts and facts.access_key,
            "gateway": caller.gateway and name,
            "address": (facts.address or facts.unnamed_proxy) if facts else peer.address,
            "unnamed_proxy": bool(facts and facts.unnamed_proxy),
            "request": type(request).__name__,
        }
        if caller.token:
            line |= describe_temporary(caller.token)
        return line

    async def _note_error(self, peer: PeerInfo, caller: Caller, asked: ClientRequest, error: Exception) -> None:
        request = asked.request
        if isinstance(request, LOOKUPS) and isinstance(error, PermissionDenied) and self._is_gateway(caller):
            return  # the gateway reports it, with the client's address

        sender = asked.sender()
        lines = describe_error(asked.row, request, error)
        if self._is_stranger(peer, caller):
            brief = {"names": lines[0]["names"][:1], "file_ids": (), "arguments": ()}
            self._audit.note_refusal(sender | lines[0] | brief, is_stranger=True)
            return
        for each in lines:
            if isinstance(error, PermissionDenied):
                self._audit.note_refusal(sender | each, is_stranger=False)
            else:
                self._audit.note(sender | await self._with_name(each))

    async def _with_name(self, line: Line) -> Line:
        """Add the name of the upload or file to a line that has only its id."""
        if line["names"] or not line["file_ids"]:
            return line
        try:
            name = await self._services.database.read_stale(name_of_id, line["file_ids"][0])
        except RaftError:  # this member is stopping
            return line
        return line | {"names": [name] if name else []}

    def _is_stranger(self, peer: PeerInfo, caller: Caller) -> bool:
        if caller.key == ANONYMOUS:
            return True
        if peer.user and caller.gateway is None:  # it has proven its key, even if that is revoked by now
            return False
        is_known = self._keys.find(caller.key) is not None
        return not is_known and (caller.key is not None or self._services.machine.accounts.protected)

    def _is_gateway(self, caller: Caller) -> bool:
        owner = self._keys.find(caller.key)
        return owner is not None and (owner.admin or owner.gateway)


def _is_failure(asked: ClientRequest, error: Exception) -> bool:
    """Whether the audit log may say that a change has failed.  One that is tried again may yet succeed, or has.  An
    upload whose abort fails may have become a file."""
    if isinstance(error, NotLeader) or isinstance(asked.request, m.AbortUpload | m.AbortReserved):
        return False
    is_final = isinstance(error, DFSError) and error.advice is Advice.FAIL
    return is_final or not (asked.is_proposed or type(asked.request) in BY_NAME)


def _can_be_denied(caller: Caller, request: object) -> bool:
    """Whether a bucket's Deny holds for this request of an admin or a gateway.

    They can always read and replace the policy.  And outside a gateway they can always read, because gateways and
    backups work with such keys: a policy must not stop a backup.
    """
    if isinstance(request, m.GetFolder | m.SetPublic):
        return False
    row = table.rights_of(type(request))
    return caller.gateway is not None or (row.changes and not isinstance(request, OF_READERS))


def _names_version(request: object, asked: list[Need]) -> bool:
    return isinstance(request, m.EraseVersion) or any(isinstance(subject, Former) for _, subject in asked)


def _check_rank(user: Principal, rank: Rank) -> None:
    if user.admin or rank is Rank.GUEST:
        return
    if user is NOBODY:
        raise PermissionDenied("permission denied: this cluster is protected, and you are not logged in", LOG_IN)
    if not (rank is Rank.USER or (rank is Rank.GATEWAY and user.gateway)):
        raise PermissionDenied(f"permission denied: {user.name} does not have {rank.name.lower()} rights", ASK_ADMIN)


def _refusal(user: Principal, need: NamedNeed, named: set[str]) -> DFSError:
    """The error for a need that the user's rights do not meet.

    :param named: the names in the request.  The message reveals no other name.
    """
    actions = need[0]
    name = name_of(need[1])
    if not actions:
        return PermissionDenied(f"permission denied: only an admin may do this, and {user.name} is none", ASK_ADMIN)
    is_named = name in named or name in map(top_folder, named)
    if actions == STAT and is_named and _leads_to_rights(user, name.rstrip("/")):
        return FileNotFound(f"there is no file named {name!r}")  # tools ask so about each folder on their way

    verb = _VERBS.get(actions) or ("list" if actions & LISTINGS else f"use {action_name(actions)} on")
    what = "this file"
    if is_named:
        what = repr(name) if name else "files"
    hint = "`dfs user why` names the statement that decides" if user.has_policies or user.denials else ASK_ADMIN
    error = Denial(f"permission denied: {user.name} may not {verb} {what}", hint)
    error.actions = actions
    error.reason = user.reason(*need)
    error.subject = name
    return error


def _leads_to_rights(user: Principal, name: str) -> bool:
    """Whether the name is only a parent folder on the way to the user's rights: the user has some below it, but none on
    it or beside it.
    """
    has_some = user.allows(ANY, Below(f"{name}/")) and not user.allows(ANY, Below(f"{name}\0"))
    return has_some and not (user.allows(ANY, name) or user.denies(ANY, name))


def _visible(answer: object, user: Principal) -> object:
    """
    A copy of the answer without the names that the user may not see.  Listings by name never read them
    (tables.visible.within).
    """
    match answer:
        case m.TrashPage(files=files):
            return evolve(answer, files=tuple(file for file in files if user.visible.has(file.info.name)))
        case m.Subscriptions(positions=positions):
            return evolve(answer, positions=tuple(_visible_position(each, user) for each in positions))
        case m.ExtentPage(extents=extents):
            return evolve(answer, extents=tuple(map(_unnamed, extents)))
        case m.RangeOpened(extents=located):
            return evolve(answer, extents=tuple(evolve(each, extent=_unnamed(each.extent)) for each in located))
    return answer


def _visible_position(position: m.FeedPosition, user: Principal) -> m.FeedPosition:
    is_hidden = position.skipped is not None and not user.visible.has(position.skipped.last.name)
    return evolve(position, skipped=None) if is_hidden else position


def _unnamed(extent: m.Extent) -> m.Extent:
    """The content may have another name than the file that shows it."""
    return evolve(extent, content=evolve(extent.content, name=""))


def _without(request: Any, unknown: set[int]) -> Any:
    """A copy of the request with 0, which no file has, for each ``unknown`` file id.  Such an id had no name to check
    rights by, but a file may get it before the handler runs.  With 0 the handler says that there is no such file, or
    repeats its earlier answer to the operation.
    """
    if hasattr(request, "request"):
        return evolve(request, request=_without(request.request, unknown))
    if isinstance(request, m.CommitShards):
        return evolve(request, chunk=_without(request.chunk, unknown))
    if isinstance(request, m.GetSchemes):
        return evolve(request, file_ids=tuple(FileId(0) if each in unknown else each for each in request.file_ids))
    if hasattr(request, "files"):
        return evolve(request, files=tuple(_without(file, unknown) for file in request.files))
    return evolve(request, file_id=0) if request.file_id in unknown else request
