"""Imports the users, groups, service accounts and policies of MinIO's export.

What an import creates carries its origin, and a later one changes only that.  A change by an admin clears the
origin.  Each step is one command, and policies come before their groups, and those before their users, so an
interrupted run widens nothing.

The cluster also keeps a note on each user, group and key: a digest of what the source had at the last import.  It
outlives them.  So what was changed or removed here stays so, unless the source has ended it since: then it is disabled.
"""

import hashlib
import re
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import chain, count

from attrs import evolve, frozen

from dfs.client.base import BaseClient
from dfs.client.importing.iam_export import MAX_ARCHIVE, IamExport, ServiceAccount, SourceUser, read_export
from dfs.client.importing.proxies import NAME_THE_PROXY, asks_for_address
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, PreconditionFailed
from dfs.protocol.messages import Account, ChosenKey, Group, KeyInfo, KeySettings, KeyTerms, NamedPolicy, UserTerms
from dfs.protocol.messages.permits import BUILT_IN, MAX_ATTACHED, is_policy_name
from dfs.protocol.messages.users import ADMIN, is_user_name
from dfs.protocol.security.logins import check_chosen

__all__ = ["MAX_ARCHIVE", "UsersReport", "import_users"]

BY_HAND = "`dfs user add NAME --access-key` gives the key to another user"
GONE = "which the source no longer has"
ENDED = "ended"  # the note on what the source has disabled or removed


@frozen
class UsersReport:
    """The outcome of an import of users, as messages: what was done or is planned, what dfs cannot keep, and what the
    cluster refused.  ``conflicts`` were changed on both sides, and are reported once.  ``unchanged`` counts users,
    groups, service accounts and policies.
    """

    changed: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    unchanged: int = 0
    conflicts: tuple[str, ...] = ()


async def import_users(
    fs: BaseClient, archive: bytes, *, dry_run: bool, root: str, origin: str = "minio"
) -> UsersReport:
    """Import the users, groups, keys and policies in MinIO's export.  Raises BadRequest for a damaged archive, and
    DFSError if the cluster is away or the caller is no admin.

    :param root: the access key of the source's root, which the archive does not tell.  Its service accounts become keys
        of admin.  Those of other unknown parents, such as users of LDAP, are left out.
    :param origin: tells sources apart, and must be the same in each run.  Users and keys of this origin that the
        archive no longer has are disabled.
    """
    assert origin
    runtime = fs._context.runtime
    export = await runtime.threads.run(read_export, archive)
    notes = await fs.users.import_notes(f"rights {origin}/")
    run = _Run(fs, await fs.users.list(), await fs.users.groups(), await fs.users.policies(), notes, origin, dry_run)
    return await run.bring(export, root, int(runtime.wall_time() * 1000))


def _proxy_advice(policy: NamedPolicy | None) -> str:
    """The advice on --trusted-proxy for a policy that depends on the client's address, or ""."""
    return f". {NAME_THE_PROXY}" if policy is not None and asks_for_address(policy.statements) else ""


class _Run:
    def __init__(
        self,
        fs: BaseClient,
        accounts: list[Account],
        groups: list[Group],
        policies: list[NamedPolicy],
        notes: dict[str, str],
        origin: str,
        dry_run: bool,
    ) -> None:
        self._users = fs.users
        self._origin = origin
        self._dry_run = dry_run
        self._accounts = {account.user.name: account for account in accounts}
        self._keys = {key.access_key: (each.user.name, key) for each in accounts for key in each.keys if key.access_key}
        self._policies = {policy.name: policy for policy in policies}
        self._used_by_others = {
            name for each in accounts if each.terms.origin != origin for name in each.terms.policies
        }
        self._used_by_others |= {key.terms.policy for each in accounts for key in each.keys}
        self._used_by_others |= {name for each in groups if each.origin != origin for name in each.policies}
        self._groups = {group.name: group for group in groups}
        self._of_source: dict[str, str | None] = {}  # the names of groups here, by those there; None if one is missing
        self._brought: dict[str, NamedPolicy | None] = {}  # by the name at the source; None if it failed
        self._changed: list[str] = []
        self._left_out: list[str] = []
        self._failed: list[str] = []
        self._conflicts: list[str] = []
        self._unchanged = 0
        self._notes = notes

    async def bring(self, export: IamExport, root: str, now_ms: int) -> UsersReport:
        unused = BUILT_IN.keys() - {name for user in export.users for name in user.policies}
        unused -= {name for group in export.groups for name in group.policies}
        self._left_out += [message for name, message in export.gaps if name not in unused]

        self._brought = dict.fromkeys(policy.name for policy in export.policies)
        for policy in export.policies:
            if policy.name not in unused:
                await self._policy(policy)
        for group in export.groups:
            self._of_source[group.name] = await self._group(group)

        # By a user's name at the source, who gets its service accounts here.
        names = {user.name for user in export.users}
        owners = {root: ADMIN.name} if root and root not in names else {}
        for user in export.users:
            if await self._user(user):
                owners[user.name] = user.name
        unexpired = [each for each in export.service_accounts if not 0 < each.settings.expires_ms <= now_ms]
        for account in unexpired:
            await self._service_account(account, owners.get(account.parent))

        await self._end_missing(names, {account.access_key for account in unexpired})
        return UsersReport(
            changed=tuple(self._changed),
            left_out=tuple(self._left_out),
            failed=tuple(self._failed),
            unchanged=self._unchanged,
            conflicts=tuple(self._conflicts),
        )

    async def _note(self, what: str, state: str) -> None:
        """Record in the cluster the state that the source had of a user, group or key.  Call it after the change, so
        that an interrupted run is not taken for a removal here.
        """
        if self._notes.get(what) != state and not self._dry_run:
            await self._users.set_import_note(f"rights {self._origin}/{what}", state)
        self._notes[what] = state

    async def _keep(self, what: str, state: str, disable: Callable[[], Awaitable[object]] | None) -> None:
        """Leave alone a user, group or key that an admin has changed or removed in dfs, but disable it if the source
        has ended it since.  ``disable`` is None if it does not work anyway.
        """
        if state != ENDED:
            is_conflict = state != self._notes[what]
            message = f"the {what}, which was changed or removed in dfs{' and changed at the source' * is_conflict}"
            (self._conflicts if is_conflict else self._left_out).append(f"{message}; it stays as it is in dfs")
        elif self._notes[what] != ENDED and disable:
            if not await self._do(f"disable the {what}, which the source has ended", disable):
                return
        await self._note(what, state)

    async def _keep_user(self, name: str, state: str) -> None:
        is_on = name in self._accounts and not self._accounts[name].terms.disabled
        await self._keep(f"user {name}", state, partial(self._users.enable, name, on=False) if is_on else None)

    async def _keep_key(self, name: str, state: str) -> None:
        owner, key = self._keys.get(name, ("", None))
        disable = partial(self._disable, owner, key) if key and not key.terms.disabled else None
        await self._keep(f"key {name}", state, disable)

    async def _do(self, message: str, change: Callable[[], Awaitable[object]], advice: str = "") -> bool:
        """Make one change and report it.  Returns False if the cluster refuses it."""
        try:
            if not self._dry_run:
                await change()
        except (BadRequest, FileExists, FileNotFound, PreconditionFailed) as error:
            self._failed.append(f"cannot {message or 'change a user'}: {error.message}")
            return False
        if message:
            self._changed.append(message + advice)
        return True

    async def _policy(self, policy: NamedPolicy) -> None:
        name = self._name_for(policy)
        wanted = evolve(policy, name=name, origin=self._origin)
        present = self._policies.get(name)
        if present is not None and present.means(policy):
            self._unchanged += 1
        else:
            renamed = "" if name == policy.name else f", since the name {policy.name!r} cannot be used here"
            message = f"{'change' if present else 'add'} the policy {name}{renamed}"
            if not await self._do(message, partial(self._users.set_policy, name, wanted), _proxy_advice(policy)):
                return
        self._brought[policy.name] = wanted

    def _name_for(self, policy: NamedPolicy) -> str:
        """A name under which importing a policy changes the rights only of this origin's users."""

        def fits(name: str) -> bool:
            if (present := self._policies.get(name)) is None or present.means(policy):
                return True
            return present.origin == self._origin and name not in self._used_by_others

        if is_policy_name(policy.name) and fits(policy.name):
            return policy.name
        taken = {*self._brought, *(each.name for each in self._brought.values() if each)}
        stem = _other_name(policy.name)
        names = chain([stem], (f"{stem}-{number}" for number in count(2)))
        return next(name for name in names if name not in taken and fits(name))

    def _as_set_here(self, name: str, present: tuple[str, ...]) -> str | None:
        """Find the attached policy that was imported as ``name``, and that an admin has changed since."""
        own = (each for each in present if not (self._policies[each].origin or each in BUILT_IN))
        pattern = rf"{re.escape(_other_name(name))}(-\d+)?"
        return next((each for each in own if each == name or re.fullmatch(pattern, each)), None)

    def _attached(self, user: SourceUser | Group, present: tuple[str, ...]) -> tuple[str, ...] | None:
        """The names of the policies that a user or group gets in dfs, or None if a needed one cannot be attached.
        Nobody gets what one policy allows without what another denies.
        """
        found = []
        for name in user.policies:
            if name not in self._brought:
                self._left_out.append(f"the policy {name!r} of {user.name}, which the source does not have either")
            elif (policy := self._brought[name]) is None:
                self._failed.append(f"{user.name} gets no rights, because the policy {name!r} is missing")
                return None
            elif policy.name not in present and (own := self._as_set_here(name, present)):
                self._left_out.append(f"the policy {policy.name} for {user.name}, who keeps {own} as it was set in dfs")
                found.append(self._policies[own])
            else:
                found.append(policy)

        found.sort(key=lambda policy: not (policy.denied or policy.denies_admin))
        if beyond := found[MAX_ATTACHED:]:
            kept = 0 if beyond[0].denied or beyond[0].denies_admin else MAX_ATTACHED
            names = ", ".join(each.name for each in found[kept:])
            found = found[:kept]
            self._left_out.append(f"the policies {names} of {user.name}, who may have {MAX_ATTACHED}; merge some")
            if not kept:
                return None
        return tuple(sorted({policy.name for policy in found}))

    async def _group(self, group: Group) -> str | None:
        """Import a group without its members.  Returns its name in dfs, or None if it could not be imported."""
        name = group.name if is_policy_name(group.name) else _other_name(group.name)
        if name in self._groups and self._groups[name].origin != self._origin and f"group {name}" not in self._notes:
            name = _other_name(name)
        present = self._groups.get(name)
        state = ENDED if group.disabled else _digest(self._origin, group.policies)

        was_imported = f"group {name}" in self._notes
        is_imported = present is not None and present.origin == self._origin
        if was_imported and not is_imported:  # an admin has changed or removed it
            disable = partial(self._users.change_group, name, disabled=True)
            await self._keep(f"group {name}", state, disable if present and not present.disabled else None)
            return name if present else None
        if (present and not is_imported) or name in self._of_source.values():
            self._left_out.append(f"the group {group.name!r}, because dfs has another group called {name}")
            return None

        former_policies = present.policies if present else ()
        policies = self._attached(group, former_policies)
        if policies is None:
            return None
        wanted = Group(name, present.members if present else (), policies, group.disabled, self._origin)
        detach = set(former_policies).difference(policies)
        change = partial(self._users.change_group, name, attach=policies, detach=detach, disabled=group.disabled)
        what = f"{'change' if present else 'add'} the group {name} ({_shown(group.disabled, policies)})"
        self._unchanged += wanted == present
        if wanted != present and not await self._do(what, partial(change, create=True, origin=self._origin)):
            return None

        self._groups[name] = wanted
        await self._note(f"group {name}", state)
        return name

    async def _join(self, user: SourceUser, is_joining: bool) -> bool:
        """Put a user into the source's groups, or take the user out of its other ones."""
        for there, name in self._of_source.items():
            group = self._groups.get(name or "")
            is_member_there = there in user.groups
            is_member_here = bool(group and user.name in group.members)
            if is_member_there != is_joining or is_member_here == is_joining:
                continue
            if group is None:
                self._failed.append(f"{user.name} gets no rights, because the group {there!r} is missing")
                return False
            add = [user.name] * is_joining
            drop = [user.name] * (not is_joining)
            change = partial(self._users.change_group, group.name, add=add, drop=drop, origin=group.origin)
            message = f"put {user.name} into" if is_joining else f"take {user.name} out of"
            if not await self._do(f"{message} the group {group.name}", change):
                return False
        return True

    async def _user(self, user: SourceUser) -> bool:
        """Import one user.  Returns whether the user now has the rights of the source, and so may get its service
        accounts.
        """
        account = self._accounts.get(user.name)
        is_ended = user.disabled or user.is_shut_out
        state = ENDED if is_ended else _digest(self._origin, user.secret, user.policies, user.groups)
        if f"user {user.name}" in self._notes and (account is None or account.terms.origin != self._origin):
            await self._keep_user(user.name, state)
            return False
        is_here = await self._follow_user(user, account, is_ended or state != self._notes.get(f"user {user.name}"))
        if is_here or await self._was_added_here(user.name, user.secret, user.name if account else None):
            await self._note(f"user {user.name}", state)
        return is_here

    async def _was_added_here(self, access_key: str, secret: str, owner: str | None = None) -> bool:
        """Whether an admin has added or changed this same key.  It needs a note, to stay away once it is revoked."""
        holder, key = self._keys.get(access_key, ("", None))
        if key is None or owner not in (None, holder):
            return False
        is_own = self._origin != key.terms.origin or self._origin != self._accounts[holder].terms.origin
        return is_own and await self._users.has_secret(access_key, secret)

    async def _follow_user(self, user: SourceUser, account: Account | None, is_changed: bool) -> bool:
        """Create the user, or give it the source's policies, groups and secret.  Returns whether it has the source's
        rights.

        :param is_changed: at the source.  Otherwise the user stays in the groups that an admin has chosen here.
        """
        name = user.name
        if not is_user_name(name) or (account is not None and account.terms.origin != self._origin):
            reason = "dfs has its own user of that name, or an admin changed it" if account else "dfs has no such names"
            self._left_out.append(f"the user {name!r}, because {reason}; {BY_HAND}")
            return False
        if account is None and not self._is_free(name, name, user.secret):
            return False

        found = self._attached(user, account.terms.policies if account else ())
        policies = found or ()
        is_off = user.disabled or (found is None and bool(user.groups))
        terms = UserTerms(policies, is_off, self._origin)
        users = self._users
        what = f"the user {name} ({_shown(is_off, policies)})"
        former = account.terms if account else terms
        if account is None:
            former = evolve(terms, disabled=True) if user.groups else terms  # until their denials hold
            add = partial(users.add, name, policies=policies, disabled=former.disabled, origin=self._origin)
            if not await self._do(f"add {what}", partial(add, s3_keys=(name, user.secret))):
                return False

        has_groups = not is_changed or await self._join(user, is_joining=True)
        if not has_groups:  # a missing group may have held a denial
            terms = evolve(terms, disabled=True)
        is_same = former == terms
        if not is_same:
            message = f"change {what}" if account and has_groups else ""
            if not await self._do(message, partial(users.set_terms, name, terms, former)):
                return False
        if not has_groups:
            return False
        if account is None:  # a new user has got its key already, and has no group to leave
            return True

        if is_changed and not await self._join(user, is_joining=False):
            return False
        has_key = await self._key(name, name, user.secret, KeySettings(KeyTerms()))
        self._unchanged += is_same and has_key
        return True

    async def _service_account(self, account: ServiceAccount, owner: str | None) -> None:
        name = account.access_key
        settings = account.settings
        failures = len(self._failed)
        state = ENDED if settings.terms.disabled else _digest(self._origin, account.secret, _meaning(settings))
        holder, key = self._keys.get(name, ("", None))
        if f"key {name}" in self._notes and (key is None or (holder, key.terms.origin) != (owner, self._origin)):
            await self._keep_key(name, state)
            return
        if await self._was_added_here(name, account.secret):
            await self._note(f"key {name}", state)
        if owner is None:
            reason = f"its user {account.parent!r} is not imported"
            self._left_out.append(f"the key {account.access_key!r}, because {reason}; {BY_HAND}")
            return
        if settings.own_policy is not None and owner != account.parent:  # root has another name here
            settings = evolve(settings, own_policy=settings.own_policy.for_user(account.parent))
        if self._is_free(owner, name, account.secret):
            self._unchanged += await self._key(owner, name, account.secret, settings)
            if len(self._failed) == failures:
                await self._note(f"key {name}", state)

    def _is_free(self, owner: str, access_key: str, secret: str) -> bool:
        """Whether this import may set the key.  If not, the report says why."""
        try:
            check_chosen(ChosenKey(access_key, secret.encode()))
        except BadRequest as error:
            self._left_out.append(f"the key {access_key!r}, because {error.message}; `dfs user key` makes another")
            return False
        holder, key = self._keys.get(access_key, (owner, None))
        if key is not None and (holder, key.terms.origin) != (owner, self._origin):
            self._left_out.append(f"the key {access_key}, which {holder} has in dfs; it stays as it is there")
            return False
        return True

    async def _key(self, owner: str, access_key: str, secret: str, settings: KeySettings) -> bool:
        """Import an access key.  Returns whether it was already up to date."""
        if not self._is_free(owner, access_key, secret):
            return False
        what = f"the key {access_key} of {owner}"
        users = self._users
        marked = evolve(settings, terms=evolve(settings.terms, origin=self._origin))
        advice = _proxy_advice(settings.own_policy)
        if access_key not in self._keys:
            await self._do(f"add {what}", partial(users.new_key, owner, None, (access_key, secret), marked), advice)
            return False
        key = self._keys[access_key][1]
        if _meaning(await users.key_settings(key)) == _meaning(settings) and await users.has_secret(access_key, secret):
            return True
        await self._do(f"change {what}", partial(users.change_key, owner, key, marked, secret), advice)
        return False

    async def _end_missing(self, users: set[str], service_accounts: set[str]) -> None:
        """Disable the users and keys, and remove the groups and policies, that the source no longer has."""
        await self._disable_missing(users, service_accounts)
        await self._end_changed_here(users, service_accounts)
        await self._remove_missing()

    async def _disable_missing(self, users: set[str], service_accounts: set[str]) -> None:
        off = UserTerms((), True, self._origin)
        for name, account in self._accounts.items():
            is_imported = account.terms.origin == self._origin
            if is_imported and name not in users and account.terms != off:
                disable = partial(self._users.set_terms, name, off, account.terms)
                await self._do(f"disable the user {name}, {GONE}", disable)

        for name, (owner, key) in self._keys.items():
            is_imported_service_account = key.terms.origin == self._origin and name != owner
            if is_imported_service_account and name not in service_accounts and not key.terms.disabled:
                await self._do(f"disable the key {name} of {owner}, {GONE}", partial(self._disable, owner, key))

    async def _end_changed_here(self, users: set[str], service_accounts: set[str]) -> None:
        """End the missing users and keys that an admin has changed or removed since an import brought them."""
        for kind, _, name in [what.partition(" ") for what in self._notes]:
            if kind == "user" and name not in users:
                if name not in self._accounts or self._accounts[name].terms.origin != self._origin:
                    await self._keep_user(name, ENDED)
            elif kind == "key" and name not in service_accounts:
                if name not in self._keys or self._keys[name][1].terms.origin != self._origin:
                    await self._keep_key(name, ENDED)

    async def _remove_missing(self) -> None:
        """Remove the missing groups and policies.  After any failure they stay, since somebody may still need them."""
        for name, group in self._groups.items():
            if group.origin == self._origin and name not in self._of_source.values() and not self._failed:
                await self._do(f"remove the group {name}, {GONE}", partial(self._remove_group, group))

        needed = self._used_by_others | {policy.name for policy in self._brought.values() if policy}
        for name, policy in self._policies.items():
            if policy.origin == self._origin and name not in needed and not self._failed:
                await self._do(f"remove the policy {name}, {GONE}", partial(self._users.remove_policy, name))

    async def _remove_group(self, group: Group) -> None:
        members = (await self._users.group(group.name)).members
        await self._users.change_group(group.name, drop=members, origin=self._origin)
        await self._users.remove_group(group.name)
        await self._users.set_import_note(f"rights {self._origin}/group {group.name}", "")

    async def _disable(self, owner: str, key: KeyInfo) -> None:
        settings = await self._users.key_settings(key)
        terms = evolve(settings.terms, disabled=True, origin=key.terms.origin)
        await self._users.change_key(owner, key, evolve(settings, terms=terms))


def _shown(disabled: bool, policies: tuple[str, ...]) -> str:
    return f"{'disabled; ' * disabled}policies: {', '.join(policies) or 'none'}"


def _other_name(name: str) -> str:
    """The name in dfs for a policy or a group whose own name is taken or not allowed."""
    return "".join(each if each.isascii() and is_policy_name(each) else "-" for each in name[:100]) + "-imported"


def _digest(*values: object) -> str:
    return hashlib.sha256(ascii(values).encode()).hexdigest()[:16]


def _meaning(settings: KeySettings) -> KeySettings:
    """The settings of a key without the name and text of its policy, for comparing them.  MinIO writes the actions of a
    policy in another order each time.
    """
    return evolve(settings, own_policy=settings.own_policy and evolve(settings.own_policy, name="", text=""))
