"""Users, their rights and keys, and the cluster's protection: ``fs.users``.  Most of it is for admins."""

import builtins
import hmac
import re
import shlex
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Any

from attrs import evolve

from dfs.client.admin.audit import AuditReader, Gap
from dfs.client.context import Context
from dfs.client.errors import (
    BadName,
    BadRequest,
    DFSError,
    FileExists,
    FileNotFound,
    PermissionDenied,
    PreconditionFailed,
)
from dfs.client.iam.policies import exact_policy, policy_of
from dfs.client.names import check_length, check_name
from dfs.protocol import messages as m
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.messages import Action, Right, Rule, User
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import MAX_ATTACHED, ON_OBJECTS, policy_of_key
from dfs.protocol.messages.public import folder_of, merged
from dfs.protocol.messages.sign_on import MAX_LABEL
from dfs.protocol.messages.users import is_user_name
from dfs.protocol.rights.actions import action_name, action_names, one_action
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.rights.rules import is_folder, rule_of, show_prefix, show_rule
from dfs.protocol.rights.statements import show_statement
from dfs.protocol.security import session_tokens
from dfs.protocol.security.logins import Login, check_chosen, is_chosen, key_and_token
from dfs.protocol.security.logins import access_key_id as id_of

SIGNING_KEY_LIFE = 5.0  # seconds for which a signing key is not asked for again
MAX_SIGNING_KEYS = 1024
MAX_ATTEMPTS = 20  # of a change that other admins get in the way of

type Allow = Iterable[str | Rule]


def parse_rule(text: str) -> Rule:
    """Parse a rule such as ``reports/:read,list``.  An empty prefix or ``*`` means all names.  Raises BadName.

    A bucket's bare name means that bucket.  ``reports*`` means all names that begin so.
    """
    word, colon, names = text.rpartition(":")
    rights = [Right.__members__.get(name.strip().upper(), 0) for name in names.split(",")]
    if not colon or not all(rights):
        hint = "write PREFIX:RIGHTS, as in reports/:read,list; the rights are read, write, list, delete, all and manage"
        raise BadName(f"{text!r} is not a rule", hint)
    prefix = word.removesuffix("*")
    if "*" in prefix or prefix.startswith("/"):
        hint = "write the beginning of names, as in reports/, or * for all names"
        raise BadName(f"{prefix!r} is a pattern or a path, and a rule takes a prefix", hint)
    if prefix:
        check_name(prefix)
    if prefix == word:
        prefix = as_folder(word)
    held = sum(right.value for right in Right if any(right & each for each in rights))
    return Rule(prefix, held, has_star=not is_folder(prefix))


def as_folder(word: str) -> str:
    """The prefix that a rule without a ``*`` stands for.  Raises BadName if the word may be a file too."""
    if is_folder(word):
        return word
    if "/" in word:
        hint = f"write {word}/ for that folder, or {word}* for all names that begin so"
        raise BadName(f"the prefix {word!r} ends in neither / nor *", hint)
    return f"{word}/"


def show_permits(holder: User | m.NamedPolicy) -> list[str]:
    """Format permits for display: each as a rule if an equivalent one exists, or else as S3 actions."""
    if statements := getattr(holder, "statements", ()):
        return [f"{show_statement(each)};" for each in statements]
    found = []
    for permit in (each for each in holder.allowed if each.actions):
        rule = rule_of(permit)
        found.append(show_rule(rule) if rule else _show_permit(permit))
    return found + [f"not {_show_permit(permit)}" for permit in holder.denied]


def _show_permit(permit: m.Permit) -> str:
    actions = ",".join(name.removeprefix("s3:") for name in action_names(permit.actions))
    return f"{show_prefix(permit.prefix)}:{actions}"


async def principal_of(users: Users) -> Principal:
    """The rights of the calling user, so that a front end can predict whether the cluster will allow a request."""
    return Principal.of(await users.whoami())


async def require_actions(users: Users, actions: Action, folder: str) -> None:
    """Check each of these actions before a change of several steps, so that it is not refused half way.

    Raises PermissionDenied."""
    user = await principal_of(users)
    for action in actions:
        if not user.allows(action.value, folder):
            message = f"permission denied: {user.name} may not use {action_name(action.value)} on {folder!r}"
            raise PermissionDenied(message, "it needs the right manage, or a policy that allows it")


def how_to_close(public: Rule) -> str:
    """The hint that names the command which removes a public rule."""
    typed = shlex.quote(public.prefix if public.prefix.endswith("/") else f"{public.prefix}*")
    return f"make that one private, with `dfs public {typed} --off`"


def _rules(allow: Allow) -> tuple[Rule, ...]:
    rules = [allow] if isinstance(allow, str) else allow
    return tuple(parse_rule(rule) if isinstance(rule, str) else rule for rule in rules)


def _attached(names: Iterable[str]) -> tuple[str, ...]:
    found = {names} if isinstance(names, str) else set(names)
    if len(found) > MAX_ATTACHED:
        raise BadRequest(f"a user or a group may have {MAX_ATTACHED} policies", "put several of them into one")
    return tuple(sorted(found))


def parse_policy(name: str, allow: Allow | bytes) -> m.NamedPolicy:
    """A policy of rules, or of the bytes of an IAM document.  Raises BadRequest."""
    if isinstance(allow, bytes):
        return exact_policy(name, allow)
    rules = _rules(allow)
    policy = policy_of(User(name, merged(rules)))
    return evolve(policy, has_star=any(rule.has_star for rule in rules))


def key_wish(lifetime: float | None, allow: Allow | bytes | None, label: str) -> m.KeyWish:
    """Build the request for a temporary key.  Raises BadRequest."""
    check_length("label", label, MAX_LABEL)
    lifetime_ms = 0 if lifetime is None else max(1, int(lifetime * 1000))
    policy = None if allow is None else evolve(parse_policy("", allow), has_star=False)  # status reads no token
    return m.KeyWish(lifetime_ms, label, policy)


async def issued(context: Context, request: m.GetTemporaryKey | m.AdmitPerson) -> Login:
    answer = await context.ask(request, m.IssuedKey)
    key = session_tokens.read(answer.token)
    caller = context.caller
    return Login(caller.cluster, key.user, key.parent, answer.secret, tuple(caller.addresses), answer.token)


class Users:
    """Manage users, keys and rights.  Every call may raise PermissionDenied, and FileNotFound for an unknown user.
    Lifetimes are in seconds."""

    def __init__(self, context: Context, only: str = "") -> None:
        self._context = context
        self._only = only
        self._signing_keys: dict[object, tuple[float, str, bytes]] = {}

    async def whoami(self) -> m.Access:
        """This client's user and rights, and whether the cluster is protected."""
        return await self._context.ask(m.GetAccess(), m.Access)

    def only(self, name: str) -> Users:
        """Restrict these calls to one user.  With that, a user who is no admin can list, add, change and revoke their
        own keys.
        """
        return Users(self._context, name)

    async def whose(self, word: str) -> tuple[str, int | None]:
        """Resolve a user name or an access key to the user and the key number that :meth:`why` takes."""
        own = (await self.whoami()).user
        if not own.admin or word == m.GUEST.name:
            return "" if word == own.name else word, None
        accounts = await self.list()
        for account in [each for each in accounts if each.user.name == word] or accounts:
            for key in account.keys:
                if word in (key.access_key, id_of(key.number)):
                    return account.user.name, key.number
        return word, None

    def audit(
        self,
        user: str = "",
        name: str = "",
        since: datetime | None = None,
        missed: Callable[[str, DFSError], None] | None = None,
        gap: Callable[[Gap], None] | None = None,
    ) -> AsyncIterator[dict[str, Any]]:
        """The lines of the audit log, oldest first.

        :param user: only the lines of this user or access key.
        :param name: only those about names that begin so.
        :param missed: is called for a server that does not answer.  By default its error is raised.
        :param gap: is called with each span in which lines may be missing for good: its ``kind``, ``start`` and
            ``end``.
        """
        return AuditReader(self._context, since, missed, gap).lines(user, name)

    async def why(
        self,
        action: str,
        name: str,
        *,
        user: str = "",
        key: int | None = None,
        facts: m.Facts | None = None,
        delimiter: str = "",
    ) -> m.Decision:
        """Whether an action such as ``s3:GetObject`` is allowed on a name, and the statement that decides.

        :param user: by default this client with its key.  Only an admin may ask about others, and about ``guest``.
        :param facts: of the request, for conditions.
        """
        actions = one_action(action)
        if not actions & ON_OBJECTS and "/" not in name:
            name += "/"
        check_name(name)
        request = m.CheckAccess(user, key, actions, name, delimiter, facts or m.Facts())
        return await self._context.ask(request, m.Decision)

    async def list(self) -> builtins.list[m.Account]:
        """All users by name, with their keys; never with secrets."""
        found: builtins.list[m.Account] = []
        while True:
            after = found[-1].user.name if found else ""
            page = await self._context.ask(m.ListUsers(after, self._only), m.AccountPage)
            if not page.accounts:
                return found
            found += page.accounts

    async def get(self, name: str) -> m.Account:
        """One user, with keys and terms."""
        after = name[:-1]
        while is_user_name(name) and after < name:
            page = (await self._context.ask(m.ListUsers(after, self._only), m.AccountPage)).accounts
            for account in page:
                if account.user.name == name:
                    return account
            after = page[-1].user.name if page else name
        raise FileNotFound(f"there is no user {name!r}", "`dfs user list` shows them")

    async def add(
        self,
        name: str,
        allow: Allow = (),
        *,
        admin: bool = False,
        gateway: bool = False,
        lifetime: float | None = None,
        s3_keys: tuple[str, str] | None = None,
        policies: Iterable[str] = (),
        disabled: bool = False,
        origin: str = "",
    ) -> Login:
        """Create a user with a first key.  The login is returned only this once.  Raises FileExists.

        :param s3_keys: an access key and a secret of your choice.  They work beside those of the login.
        :param policies: the names of policies, which add to ``allow``.
        :param origin: for imports: where the user comes from.
        """
        if not is_user_name(name):
            raise BadName(f"no user can be called {name!r}", "use up to 64 letters, digits and . _ @ -, but not guest")
        user = User(name, _rules(allow), admin, gateway)
        terms = m.UserTerms(_attached(policies), disabled, origin)
        return await self._add_key(user, terms, lifetime, s3_keys, m.KeySettings(m.KeyTerms(origin=origin)))

    async def new_key(
        self,
        name: str,
        lifetime: float | None = None,
        s3_keys: tuple[str, str] | None = None,
        settings: m.KeySettings | None = None,
    ) -> Login:
        """Add a key.  The user's other keys go on working.

        :param settings: with ``KeySettings(KeyTerms(policy="readonly"))`` it may do only what that policy allows too.
        """
        return await self._add_key(User(name), None, lifetime, s3_keys, settings or m.KeySettings())

    async def temporary_key(
        self, lifetime: float | None = None, allow: Allow | bytes | None = None, label: str = ""
    ) -> Login:
        """Create a temporary key with this client's rights to files, for an hour unless you say otherwise.  Any user
        may ask.  It cannot manage anything or create keys, and ends with the key of this client.

        :param allow: rules, or the bytes of an IAM document.  The key may do only what these allow too.
        :param label: appears in the audit log.
        """
        return await issued(self._context, m.GetTemporaryKey(key_wish(lifetime, allow, label)))

    async def _add_key(
        self,
        user: User,
        terms: m.UserTerms | None,
        lifetime: float | None,
        s3_keys: tuple[str, str] | None,
        settings: m.KeySettings,
        replaces: m.KeyInfo | None = None,
    ) -> Login:
        """Create a key for a user, and return its login.

        :param terms: the terms of the user if that is to be created too, and else None.
        """
        is_new = terms is not None
        more = (terms or m.UserTerms(), settings, replaces)
        chosen = m.ChosenKey(s3_keys[0], s3_keys[1].encode()) if s3_keys else None
        if chosen is not None:
            check_chosen(chosen)
        context = self._context
        lifetime_ms = 0 if lifetime is None else max(1, int(lifetime * 1000))
        status = await context.ask(m.GetStatus(), m.Status)
        key = await context.mutate(
            lambda operation: m.AddKey(operation, user, is_new, lifetime_ms, chosen, *more), m.NewKey, False
        )
        meta = tuple(member.address for member in status.members if member.address)
        return Login(status.cluster_id, user.name, key.number, key.secret, meta)

    async def change(
        self, name: str, allow: Allow | None = None, *, admin: bool | None = None, gateway: bool | None = None
    ) -> User:
        """Change a user's rights.  ``allow`` replaces all rules; an argument that is None changes nothing."""
        former = (await self.get(name)).user
        user = evolve(
            former,
            rules=former.rules if allow is None else _rules(allow),
            admin=former.admin if admin is None else admin,
            gateway=former.gateway if gateway is None else gateway,
        )
        await self._context.mutate(lambda operation: m.ChangeUser(operation, user, former), m.Done, False)
        return user

    async def change_terms(
        self, name: str, *, attach: Iterable[str] = (), detach: Iterable[str] = (), disabled: bool | None = None
    ) -> m.UserTerms:
        """Attach and detach policies by name, or disable and enable all of a user's keys.  Returns the former terms."""
        added = _attached(attach)
        removed = _attached(detach)
        for _ in range(MAX_ATTEMPTS):
            former = (await self.get(name)).terms
            policies = _attached({*former.policies, *added}.difference(removed))
            terms = m.UserTerms(policies, former.disabled if disabled is None else disabled)
            with suppress(PreconditionFailed):
                if terms != evolve(former, origin=""):
                    await self.set_terms(name, terms, former)
                return former
        raise PreconditionFailed(f"others keep changing the rights of {name}", "try again")

    async def set_terms(self, name: str, terms: m.UserTerms, former: m.UserTerms) -> None:
        """Replace a user's terms.  Raises PreconditionFailed unless they are still ``former``."""
        await self._context.mutate(lambda operation: m.ChangeTerms(operation, name, terms, former), m.Done, False)

    async def key_settings(self, key: m.KeyInfo) -> m.KeySettings:
        """The present settings of a key, to be changed and given to :meth:`change_key`."""
        is_own = key.terms.policy == policy_of_key(key.number)
        terms = evolve(key.terms, policy="" if is_own else key.terms.policy, origin="")
        return m.KeySettings(terms, key.expires_ms, await self.policy(key.terms.policy) if is_own else None)

    async def change_key(self, name: str, key: m.KeyInfo, settings: m.KeySettings, secret: str | None = None) -> None:
        """Replace the settings of a user's key.  Another ``secret`` for its chosen access key also ends its login."""
        if secret is not None and not key.access_key:
            raise BadRequest("only an access key of your own choice can get another secret", "create a new key")
        if secret is not None and (self._only or not await self.has_secret(key.access_key, secret)):
            await self._add_key(User(name), None, None, (key.access_key, secret), settings, key)
        else:
            await self._context.mutate(lambda operation: m.ChangeKey(operation, name, settings, key), m.Done, False)

    async def enable(self, name: str, key: int | None = None, on: bool = True) -> None:
        """Let a user or one key work again, or with False disable it.  Unlike revoking, that can be undone."""
        if key is None:
            await self.change_terms(name, disabled=not on)
            return
        found = next((each for each in (await self.get(name)).keys if each.number == key), None)
        if found is None:
            raise FileNotFound(f"{name} has no such key", "`dfs user list` shows the keys")
        settings = await self.key_settings(found)
        await self.change_key(name, found, evolve(settings, terms=evolve(settings.terms, disabled=not on)))

    async def has_secret(self, access_key: str, secret: str) -> bool:
        """Whether this is the secret of a chosen access key, which may be disabled."""
        signature = b64encode(hmac.digest(secret.encode(), b"", "sha1")).decode()
        return (await self._context.ask(m.CheckSignature(access_key, b"", signature, True), m.SignatureChecked)).matches

    async def policies(self) -> builtins.list[m.NamedPolicy]:
        """All named policies by name, with the built-in ones."""
        found: builtins.list[m.NamedPolicy] = []
        while page := await self._policies(found[-1].name if found else ""):
            found += page
        return [policy for policy in found if m.is_policy_name(policy.name)]

    async def policy(self, name: str) -> m.NamedPolicy:
        """Look up a named policy.  Raises FileNotFound."""
        after = name[:-1]
        while after < name and (page := await self._policies(after)):
            for policy in page:
                if policy.name == name:
                    return policy
            after = page[-1].name
        raise FileNotFound(f"there is no policy {name!r}", "`dfs user policy` lists them")

    async def _policies(self, after: str) -> tuple[m.NamedPolicy, ...]:
        return (await self._context.ask(m.ListNamedPolicies(after, self._only), m.NamedPolicyPage)).policies

    async def set_policy(
        self, name: str, allow: Allow | bytes | m.NamedPolicy, *, replace: bool = True
    ) -> m.NamedPolicy:
        """Create or replace a named policy, from rules or from the bytes of an IAM document.  It applies at once to
        all who have it.

        :param replace: False raises FileExists if a different policy has this name, also a built-in one.
        :raises BadRequest: the document cannot be enforced exactly.  The message names the statement.
        """
        policy = evolve(allow, name=name) if isinstance(allow, m.NamedPolicy) else parse_policy(name, allow)
        if not replace and any(each.name == name and each != policy for each in await self.policies()):
            raise FileExists(f"there is a policy {name} already", "choose another name, or change that one")
        await self._context.mutate(lambda operation: m.SetNamedPolicy(operation, policy, False), m.Done, False)
        return policy

    async def remove_policy(self, name: str) -> None:
        """Remove a named policy.  Raises FileNotFound, or BadRequest while a user or a key has it."""
        policy = m.NamedPolicy(name)
        await self._context.mutate(lambda operation: m.SetNamedPolicy(operation, policy, True), m.Done, False)

    async def groups(self) -> builtins.list[m.Group]:
        """All groups by name."""
        found: builtins.list[m.Group] = []
        while page := (await self._context.ask(m.ListGroups(found[-1].name if found else ""), m.GroupPage)).groups:
            found += page
        return found

    async def group(self, name: str) -> m.Group:
        """Look up a group.  Raises FileNotFound."""
        for group in await self.groups():
            if group.name == name:
                return group
        raise FileNotFound(f"there is no group {name!r}", "`dfs user group` lists them")

    async def change_group(
        self,
        name: str,
        *,
        add: Iterable[str] = (),
        drop: Iterable[str] = (),
        attach: Iterable[str] = (),
        detach: Iterable[str] = (),
        disabled: bool | None = None,
        create: bool = False,
        origin: str = "",
    ) -> None:
        """Add and drop members, attach and detach policies, or disable a group, all in one step.  Its members have its
        policies.  While it is disabled, none of their keys works.

        :param create: create the group if there is none.
        :param origin: for imports: where the group comes from.
        """
        added, dropped = (tuple(sorted({each} if isinstance(each, str) else {*each})) for each in (add, drop))
        change = added, dropped, _attached(attach), _attached(detach), disabled, origin, create
        await self._context.mutate(lambda operation: m.ChangeGroup(operation, name, *change), m.Done, False)

    async def remove_group(self, name: str) -> None:
        """Remove a group.  Raises FileNotFound, or BadRequest while it has members."""
        await self._context.mutate(lambda operation: m.RemoveGroup(operation, name), m.Done, False)

    async def import_notes(self, prefix: str) -> dict[str, str]:
        """For `dfs import`: its stored notes whose subjects begin with ``prefix``, by the rest of the subject."""
        found = dict[str, str]()
        after = prefix
        while after.startswith(prefix):
            if not (page := (await self._context.ask(m.ListImportNotes(after), m.ImportNotePage)).notes):
                break
            found |= {each.subject[len(prefix) :]: each.value for each in page if each.subject.startswith(prefix)}
            after = page[-1].subject
        return found

    async def set_import_note(self, subject: str, value: str) -> None:
        """For `dfs import`: store a note, or with an empty value remove it."""
        await self._context.mutate(lambda operation: m.SetImportNote(operation, m.ImportNote(subject, value)), m.Done)

    async def revoke(self, name: str, key: int | None = None) -> None:
        """Revoke one key of a user, or all of them.  The user and the rights stay."""
        await self._context.mutate(lambda operation: m.RevokeKeys(operation, name, key, False), m.Done, False)

    async def remove(self, name: str) -> None:
        """Remove a user and all keys.  Files have no owner, so they stay."""
        await self._context.mutate(lambda operation: m.RevokeKeys(operation, name, None, True), m.Done, False)

    async def protect(self, on: bool = True) -> None:
        """Require a login from every client, or with False open the cluster again."""
        await self._context.mutate(lambda operation: m.Protect(operation, on), m.Done)

    async def guests(self) -> tuple[m.Guest, ...]:
        """The machines that have connected without a login since the metadata servers started, the latest first."""
        return (await self._context.ask(m.ListGuests(True), m.Guests)).guests

    async def public(self) -> builtins.list[Rule]:
        """The rules of public access: what anyone may do through a gateway without a key, in the top folders that this
        user may list.
        """
        found: builtins.list[Rule] = []
        start = ""
        while True:
            page = await self._context.ask(m.ListPublic(start), m.PublicPage)
            found += page.rules
            if not (start := page.next):
                return found

    async def set_public(self, prefix: str, rights: int) -> builtins.list[Rule]:
        """Let anyone use the names that begin with ``prefix`` through a gateway.  With no rights, these names become
        private again.  For a folder that includes a rule without its last ``/``, as `mc anonymous` sets it.
        It needs the right ``manage``, and each right that is public in the top folder afterwards.

        The folder of the prefix is made if it is missing.  Public access ends when that folder is deleted or renamed.

        Returns the rules of shorter prefixes, which go on applying to these names.

        :raises BadRequest: the names have no rule of their own to remove, and a shorter prefix keeps them public.
        """
        check_name(prefix)
        if "/" not in prefix or re.search(r"[*?]|\$\{", prefix):
            raise BadName(f"{prefix!r} cannot be made public", "name a top folder or a prefix in it, without * ? ${")

        folder = top_folder(prefix)
        public = (await self._context.ask(m.GetFolder(folder), m.FolderInfo)).settings.public
        if public.policy.binds_keys and prefix != folder:
            hint = f"change it with `mc anonymous set-json`, or remove it with `dfs public {shlex.quote(folder)} --off`"
            raise BadRequest(f"the policy of {folder!r} has a Deny, which a change of a prefix would remove", hint)

        former = public.rules(folder)
        if rights:
            await self._check_is_no_file(folder_of(prefix))
            kept = [rule for rule in former if rule.prefix != prefix]
        else:
            without_slash = prefix.removesuffix("/")
            kept = [rule for rule in former if rule.prefix != without_slash and not rule.prefix.startswith(prefix)]

        wider = [rule for rule in kept if prefix.startswith(rule.prefix)]
        if wider and not rights and len(kept) == len(former):
            raise BadRequest(f"{prefix!r} lies within the public prefix {wider[0].prefix!r}", how_to_close(wider[0]))

        policy = m.PublicPolicy(merged([*kept, Rule(prefix, int(rights))]))
        request = partial(m.SetPublic, folder=folder, policy=policy, acl=0, former=former)
        try:
            await self._context.mutate(partial(request, prefix=prefix), m.Done, False)
        except UnknownRequest:  # a metadata server is of 0.8.0, and its upgrade ties the rule
            await self._context.mutate(request, m.Done, False)
        return wider

    async def _check_is_no_file(self, folder: str) -> None:
        """Raises BadName if a missing folder has the name of a file, which its marker would hide on a mount."""
        with suppress(FileNotFound, PermissionDenied):
            info = await self._context.ask(m.GetFile(folder[:-1], None), m.FileInfo)
            if not (await self._context.ask(m.ListFiles(folder, b"", 1), m.FilePage)).files:
                raise BadName(f"{info.name!r} is a file", "name a folder, or share a link to the file in `dfs console`")

    async def set_public_policy(self, folder: str, policy: m.PublicPolicy | None, acl: int | None = None) -> None:
        """For gateways: replace the S3 policy of a top folder, or the rights that its ACL gives.  None keeps one."""
        await self._context.mutate(lambda operation: m.SetPublic(operation, folder, policy, acl, None), m.Done, False)

    async def set_public_block(self, folder: str, block: int) -> None:
        """For gateways: replace the public access block of a top folder, a ``PublicBlock``.  0 ends it."""
        request = partial(m.SetPublic, folder=folder, policy=None, acl=None, former=None, block=int(block))
        await self._context.mutate(request, m.Done, False)

    async def signing_key(self, access_key_id: str, day: str, region: str, service: str = "s3") -> bytes:
        """
        For gateways: the Signature Version 4 signing key of an access key, for one day, region and service.

        :raises PermissionDenied: the key is not known, or was revoked.
        :raises BadRequest: the day is not from a week ago to tomorrow.
        """
        return (await self.signer(access_key_id, day, region, service))[1]

    async def signer(self, access_key_id: str, day: str, region: str, service: str = "s3") -> tuple[str, bytes]:
        """For gateways: like :meth:`signing_key`, but returns the key's id for ``acting_as`` too, which differs for a
        chosen key.
        """
        scope = access_key_id, day, region, service
        now: float = self._context.runtime.reactor.seconds()
        until, given, key = self._signing_keys.get(scope, (now, "", b""))
        if until <= now:
            request: object
            if is_chosen(access_key_id):
                request = m.GetChosenSigningKey(*scope)
            else:
                number, token = key_and_token(access_key_id)
                request = m.GetSigningKey(number, day, region, service, token)
            answer = await self._context.ask(request, m.SigningKey)
            given = id_of(answer.number) if answer.number else access_key_id
            key = answer.key
            if len(self._signing_keys) >= MAX_SIGNING_KEYS:
                self._signing_keys.clear()
            self._signing_keys[scope] = now + SIGNING_KEY_LIFE, given, key
        return given, key

    async def token_key(self, access_key_id: str, day: str, region: str, service: str) -> m.SigningKey:
        """For the console: the signing key of an access key, with the tokens that were ended.  It is never cached."""
        number, token = key_and_token(access_key_id)
        return await self._context.ask(m.GetSigningKey(number, day, region, service, token), m.SigningKey)

    async def end_token(self, access_key_id: str, token: m.EndedToken) -> None:
        """For the console: end a session or a shared link that this access key has signed."""
        number, _ = key_and_token(access_key_id)
        await self._context.mutate(lambda operation: m.EndToken(operation, number, token), m.Done)

    async def check_signature(self, access_key_id: str, text: bytes, signature: str) -> str | None:
        """
        For gateways: verify an S3 Version 2 signature.  Returns the id for ``acting_as``, or None if it is wrong.

        :raises PermissionDenied: the key is not known, or was revoked.
        """
        token = b"" if is_chosen(access_key_id) else key_and_token(access_key_id)[1]
        signature = signature if len(signature.encode()) <= 64 else ""
        request = m.CheckSignature("" if token else access_key_id, text, signature, token=token)
        answer = await self._context.ask(request, m.SignatureChecked)
        if not answer.matches:
            return None
        return access_key_id if token else id_of(answer.number)

    async def check_token(self, access_key_id: str, text: bytes, signature: bytes) -> bool:
        """For gateways: verify the HS512 signature of a JWT.  Raises PermissionDenied for a key that is not known."""
        request = m.CheckSignature(access_key_id, text, "", sha512=signature)
        return (await self._context.ask(request, m.SignatureChecked)).matches

    async def report_refusals(self, refusals: Iterable[m.GatewayRefusal], left_out: int) -> None:
        """For gateways: tell the audit log what the gateway has refused by itself."""
        await self._context.ask(m.ReportRefusals(tuple(refusals), left_out), m.Done)

    async def body_key(self, access_key_id: str, salt: bytes, is_argon2: bool) -> bytes:
        """For gateways that act as a user: the key with which `mc` encrypts a body under that user's secret."""
        return (await self._context.ask(m.GetBodyKey(access_key_id, salt, is_argon2), m.SigningKey)).key
