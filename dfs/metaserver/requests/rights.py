"""Handles the requests about the audit log, and explains why a request is refused; see dfs.protocol.messages.audit."""

from dfs.metaserver.access.audit import AuditLog
from dfs.metaserver.access.decisions import decide
from dfs.metaserver.access.guard import UNSIGNED
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.services import Services
from dfs.metaserver.tables.audit import list_changes
from dfs.protocol import messages as m
from dfs.protocol.audit_lines import Line
from dfs.protocol.errors import FileNotFound, PermissionDenied
from dfs.protocol.messages.audit import MAX_REASON_TEXT, cut
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import ALL_ACTIONS, LISTINGS, OF_POLICY
from dfs.protocol.messages.rights import ANY, FEED, Below, Listing, Need, each_of
from dfs.protocol.rights.evaluation import Principal


class RightsRequests:
    def __init__(self, services: Services, audit: AuditLog) -> None:
        self._services = services
        self._audit = audit
        self._keys = UserKeys(services)

    async def check(self, request: m.CheckAccess, user: Principal) -> m.Decision:
        """Say whether a user's request through a gateway would be allowed, and why."""
        if request.user and not user.admin:
            hint = f"ask about {user.name}; the answer is for the key that you are logged in with"
            raise PermissionDenied("permission denied: only an admin may ask about other users and keys", hint)
        try:
            principal = await self._principal(request) if request.user else user.unsettled
        except PermissionDenied as error:
            return m.Decision(False, error.message.removeprefix("permission denied: "))

        actions = request.actions & ALL_ACTIONS
        services = self._services
        asked: list[Need] = each_of(actions, request.name)
        if actions & LISTINGS or not asked:
            asked = [(actions & LISTINGS, Listing(request.name, request.delimiter))]
        elif actions == m.Action.LISTEN:
            asked = [(FEED, Listing(request.name))]

        principal = principal.in_request(request.facts, services.wall_ms())
        outcome = await decide(services, principal, asked, request.facts, is_direct=False, is_public=True)
        if principal.admin and (outcome.lacking is None or not actions & ~OF_POLICY):
            return m.Decision(True, f"{principal.name} is an admin")
        need = outcome.lacking or (outcome.needs or [(actions, request.name)])[0]
        if user.admin or principal.allows(ANY, Below(top_folder(request.name))):  # as for the bucket's settings
            reason = outcome.principal.reason(*need)
        else:  # a bucket's policy may hold a secret, such as a Referer
            is_own = outcome.lacking or principal.allows(*need)
            reason = principal.reason(*need) if is_own else "the bucket policy allows it"
            if outcome.lacking and principal.allows(*need):
                reason = "the bucket policy denies it"
        return m.Decision(outcome.lacking is None, cut(reason, MAX_REASON_TEXT))

    async def _principal(self, request: m.CheckAccess) -> Principal:
        accounts = await self._services.database.read(lambda _: self._services.machine.accounts)
        if request.user == UNSIGNED.name:
            return UNSIGNED
        if request.user not in accounts.by_name or accounts.by_name[request.user].provider:
            raise FileNotFound(f"there is no user {request.user!r}", hint="`dfs user list` shows them")
        if request.key is None:
            return accounts.enabled_user(request.user)
        if (owner := self._keys.find(request.key)) is None or owner.name != request.user:
            raise FileNotFound(f"{request.user} has no such key", hint="`dfs user list` shows the keys")
        return self._keys.owner(request.key)

    async def report(self, request: m.ReportRefusals, user: Principal) -> m.Done:
        for each in request.refusals:
            line: Line = {"user": each.user, "access_key": each.access_key, "gateway": user.name}
            line |= {"address": each.address or each.unnamed_proxy, "unnamed_proxy": bool(each.unnamed_proxy)}
            line |= {"request": each.request, "names": [each.name] * bool(each.name)}
            self._audit.note_refusal(line | {"outcome": each.outcome, "reason": each.reason}, not each.user, each.count)
        self._audit.leave_out(request.left_out)
        return m.Done()

    async def read(self, request: m.ReadAudit) -> m.AuditPage:
        return await self._audit.read(request)

    async def list_changes(self, request: m.ListAuditedChanges) -> m.AuditedChangePage:
        """List the audited changes in this member's tables.  This needs no leader, so it also works during an
        outage."""
        return await self._services.database.read_stale(list_changes, request.position)
