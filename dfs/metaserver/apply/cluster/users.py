"""The rules of users and their keys.  The user ``admin`` is always there, so nobody can lock everybody out."""

import shlex
from collections.abc import Sequence

from attrs import evolve

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.cluster import groups, named_policies
from dfs.metaserver.apply.cluster.beginnings import changing_rights
from dfs.metaserver.apply.files import public_folders, settings
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import MAX_REVOKED, AccountRecord, EndedTokensRecord, KeyRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, Forbidden, PreconditionFailed
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_10
from dfs.protocol.messages import (
    ChangeKey,
    ChangeTerms,
    ChangeUser,
    Done,
    EndToken,
    KeyInfo,
    KeySettings,
    Protect,
    Public,
    RequireEncryption,
    RevokeKeys,
    Right,
    Rule,
    SetImportNote,
    SetPublic,
    User,
)
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import policy_of_key
from dfs.protocol.messages.public import PublicBlock, merged
from dfs.protocol.messages.users import (
    ADMIN,
    FORMER_MAX_KEYS,
    MAX_ENDED_TOKENS,
    MAX_KEYS,
    MAX_RULE_BYTES,
    MAX_RULES,
    MAX_USERS,
    is_user_name,
)
from dfs.protocol.tally import Effect

ENDED_TOKEN_MARGIN_MS = 3600_000
"""So long an ended token is remembered after it has expired, because a gateway's clock may be behind."""


def add_key(state: Transaction, command: commands.AddKey) -> KeyRecord:
    """Add an access key to a user, who is created first if new.  The answer is remembered, so a client that retries
    gets the same key.
    """
    with changing_rights(state, [command.user.name]):
        return _add_key(state, command)


def _add_key(state: Transaction, command: commands.AddKey) -> KeyRecord:
    account = _new_account(state, command.user) if command.is_new else _account(state, command.user.name)
    name = account.user.name
    if command.is_new:
        named_policies.check_exist(state, command.terms.policies)
        account = evolve(account, terms=command.terms)
    if command.key.made_by not in (0, *(key.info.number for key in account.keys)):
        raise PreconditionFailed(f"the main key of {name} was revoked meanwhile", hint="ask an admin for a key")
    if command.replaces is not None:
        end_keys(state, account, [_key(account, command.replaces)])
        account = _with_new_maker(_account(state, name), command.replaces.number, command.key.info.number)

    limit = MAX_KEYS if state.has_level(LEVEL_6) else FORMER_MAX_KEYS
    if len(account.keys) >= limit:
        raise BadRequest(
            f"{name} has {limit} keys already", hint=f"end one: `dfs user revoke {shlex.quote(name)} --key ID`"
        )
    if chosen := command.key.info.access_key:
        for (other,) in state.keys(schema.USERS, MAX_USERS + 1):
            theirs = state.account(other)
            if theirs and any(key.info.access_key == chosen for key in theirs.keys):
                hint = f"revoke it first: `dfs user revoke {shlex.quote(other)} --key {shlex.quote(chosen)}`"
                raise FileExists(f"{other} has the access key {chosen} already", hint)

    info = command.key.info
    added = _with_settings(state, command.key, KeySettings(info.terms, info.expires_ms, command.own_policy))
    state.put_account(name, evolve(account, keys=(*account.keys, added)))
    return added


def _with_new_maker(account: AccountRecord, former: int, new: int) -> AccountRecord:
    """The account in which the keys that ``former`` made end with ``new``, which is that key with another secret."""
    keys = tuple(evolve(key, made_by=new) if key.made_by == former else key for key in account.keys)
    return evolve(account, keys=keys)


def restore_account(state: Transaction, command: commands.RestoreAccount) -> Done:
    """Restore a user and one key from a mirror's saved users.  This can be repeated, and never undoes what an admin has
    done since.
    """
    name = command.user.name
    if name != ADMIN.name and state.account(name) is None:
        named_policies.check_exist(state, command.terms.policies)
        with changing_rights(state, [name]):
            state.put_account(name, evolve(_new_account(state, command.user), terms=command.terms))

    account = _account(state, name)
    if account.user != command.user or evolve(account.terms, origin="") != evolve(command.terms, origin=""):
        raise FileExists(
            f"there is a user {name} with other rights already", hint="remove that user, and restore again"
        )

    known = (*(each.info.number for each in account.keys), *state.access().revoked)
    if command.key is not None and command.key.info.number not in known:
        add_key(
            state, commands.AddKey(command.operation, account.user, False, command.key, own_policy=command.own_policy)
        )
    return Done()


def change_key(state: Transaction, command: ChangeKey) -> Done:
    account = _account(state, command.name)
    former = _key(account, command.former)
    with changing_rights(state, [command.name]):
        _end_own_policy(state, former)
        changed = _with_settings(state, former, command.settings)
        keys = tuple(changed if key is former else key for key in account.keys)
        state.put_account(command.name, evolve(account, keys=keys))
    return Done()


def change_terms(state: Transaction, command: ChangeTerms) -> Done:
    account = _account(state, command.name)
    if account.user == ADMIN:
        raise BadRequest("admin cannot be disabled, and has no policies", hint="add another user with `dfs user add`")
    if account.terms != command.former:
        raise PreconditionFailed(f"somebody else changed the rights of {command.name}", hint="try again")
    named_policies.check_exist(state, command.terms.policies)
    with changing_rights(state, [command.name]):
        state.put_account(command.name, evolve(account, terms=command.terms))
    return Done()


def change(state: Transaction, command: ChangeUser) -> Done:
    _check(state, command.user)
    account = _account(state, command.user.name)
    if account.user == ADMIN:
        raise BadRequest("the rights of admin cannot be changed", hint="add another user with `dfs user add`")
    if account.user != command.former:
        raise PreconditionFailed(f"somebody else changed the rights of {account.user.name}", hint="try again")
    with changing_rights(state, [command.user.name], confirms=True):
        state.put_account(command.user.name, evolve(_as_own(account), user=command.user))
    return Done()


def revoke(state: Transaction, command: RevokeKeys) -> Done:
    """End one key with the keys that it made, or all keys of a user."""
    account = _account(state, command.name)
    ended = [key for key in account.keys if command.remove or command.key in (None, key.info.number)]
    if account.user == ADMIN and (command.remove or command.key is None or not ended):
        hint = "`dfs key rotate` replaces that key; revoke the others one by one with --key"
        raise BadRequest("admin always has a key, which follows from the cluster's", hint)
    if command.key is not None and not ended:
        raise FileNotFound(f"{command.name} has no such key", hint="`dfs user list` shows the keys")
    numbers = {key.info.number for key in ended}
    ended += [key for key in account.keys if key.made_by in numbers and key not in ended]
    end_keys(state, account if command.by_user else _as_own(account), ended)
    if command.remove:
        remove_account(state, command.name)
        groups.forget(state, command.name)
    return Done()


def end_token(state: Transaction, command: EndToken) -> Done:
    """Remember that a session or a link of the console has ended, and forget those of its key that have expired."""
    former = state.get(schema.ENDED_TOKENS, command.key) or EndedTokensRecord()
    expired_ms = state.wall_ms() - ENDED_TOKEN_MARGIN_MS
    others = [each for each in former.tokens if each.expires_ms > expired_ms and each.id != command.token.id]
    if len(others) >= MAX_ENDED_TOKENS:
        message = f"{MAX_ENDED_TOKENS:,} sessions and links of this key were ended already"
        raise BadRequest(message, hint="revoke the key to end all others")
    state.put(schema.ENDED_TOKENS, command.key, EndedTokensRecord((*others, command.token)))
    return Done()


def replace_key(state: Transaction, command: commands.ReplaceKey) -> Done:
    """Replace a key's record by a newly sealed one, or end an expired key.  A key that was revoked meanwhile stays
    revoked.
    """
    account = state.account(command.name)
    if account is not None and command.former in account.keys:
        if command.key is None:
            end_keys(state, account, [command.former])
        else:
            keys = tuple(command.key if key == command.former else key for key in account.keys)
            state.put_account(command.name, evolve(account, keys=keys))
    return Done()


def protect(state: Transaction, command: Protect) -> Done:
    state.put(schema.ACCESS, evolve(state.access(), protected=command.on))
    return Done()


def set_public(state: Transaction, command: SetPublic) -> Done:
    """Set a bucket's policy, ACL or public access block.  They are stored with the folder's settings, and so end with
    the folder.
    """
    folder = command.folder
    present = state.folder(command.folder).settings.public
    public = Public(command.policy or present.policy, present.acl if command.acl is None else command.acl)
    rules = public.rules(folder)
    public = evolve(public, block=present.block if command.block is None else command.block)

    if public.block & _blocks_against(command):
        hint = "end it with `aws s3api delete-public-access-block`"
        raise Forbidden(f"{quoted(folder)} has a public access block", hint=hint)
    _check_public_rules(folder, rules, public)

    if public != Public() and state.first(schema.NAMES, folder) is None:
        raise FileNotFound(f"there is no folder named {quoted(folder)}", hint="create it with `dfs mkdir`")
    if present.policy.statements and command.former is not None and public.policy.rules:
        word = shlex.quote(folder)
        hint = f"change it with `mc anonymous set-json`, or remove it with `dfs public {word} --off`"
        if not state.has_level(LEVEL_10):  # the answer is stored, and 0.7.0 stored it without quotes
            hint = hint.replace(word, folder)
        raise BadRequest(f"{quoted(folder)} has a bucket policy that prefixes cannot express", hint=hint)
    if command.former not in (None, present.rules(folder)):
        raise PreconditionFailed(f"somebody else changed what is public in {quoted(folder)}", hint="try again")
    if command.policy is not None:
        public = evolve(public, policy=public_folders.tie(state, command, command.policy))
    settings.change(state, folder, public=public)
    return Done()


def _check_public_rules(folder: str, rules: Sequence[Rule], public: Public) -> None:
    """Raises BadRequest unless the public rules lie within this top folder, and keep to the limits."""
    is_top_folder = folder and folder == top_folder(folder)
    if not is_top_folder or not all(rule.prefix.startswith(folder) for rule in rules):
        raise BadRequest(f"public rules must lie within one top folder, and not all lie in {quoted(folder)}")
    if any(rule.rights > Right.ALL for rule in rules):
        raise BadRequest("only read, write, list and delete can be public")

    prefix_bytes = sum(len(each.prefix.encode()) for each in public.policy.rules)
    if len(public.policy.rules) > MAX_RULES or prefix_bytes > MAX_RULE_BYTES:
        raise BadRequest(f"a folder may have {MAX_RULES} public prefixes of {MAX_RULE_BYTES} bytes together")


def _blocks_against(command: SetPublic) -> int:
    """The bits of a public access block that forbid this command.  As in S3, a policy may be stored even if it will not
    be in force, but a rule of `dfs public` may not.
    """
    against = PublicBlock.NEW_ACLS if command.acl else 0
    if command.policy is not None and any(not each.denies for each in command.policy.statements):
        return against | PublicBlock.NEW_POLICIES
    if command.policy is None or not command.policy.rules:
        return against

    former = command.former
    if former is None:  # an S3 policy
        return against | PublicBlock.NEW_POLICIES
    is_narrowed = merged((*former, *command.policy.rules)) == former
    return 0 if is_narrowed else against | PublicBlock.NEW_POLICIES | PublicBlock.POLICIES


def require_encryption(state: Transaction, command: RequireEncryption) -> Done:
    state.put(schema.ACCESS, evolve(state.access(), at_rest=command.on))
    return Done()


def set_import_note(state: Transaction, command: SetImportNote) -> Done:
    note = command.note
    if not note.subject or "\0" in note.subject:
        raise BadRequest("a note needs a subject without NUL")
    state.put(schema.IMPORT_NOTES, note.subject, note if note.value else None)
    return Done()


def _as_own(account: AccountRecord) -> AccountRecord:
    """The account without the note that it was imported, so that no later import undoes what an admin has changed."""
    return evolve(account, terms=evolve(account.terms, origin=""))


def _key(account: AccountRecord, info: KeyInfo) -> KeyRecord:
    for key in account.keys:
        if key.info == info:
            return key
    raise PreconditionFailed(f"somebody else changed or revoked this key of {account.user.name}", hint="try again")


def _with_settings(state: Transaction, key: KeyRecord, wanted: KeySettings) -> KeyRecord:
    terms = wanted.terms
    if wanted.own_policy is not None:
        terms = evolve(terms, policy=policy_of_key(key.info.number))
        named_policies.store(state, evolve(wanted.own_policy, name=terms.policy))
    elif terms.policy:
        named_policies.check_exist(state, [terms.policy])
    return evolve(key, info=evolve(key.info, terms=terms, expires_ms=wanted.expires_ms))


def _end_own_policy(state: Transaction, key: KeyRecord) -> None:
    if key.info.terms.policy == policy_of_key(key.info.number):
        state.put(schema.NAMED_POLICIES, key.info.terms.policy, None)


def end_keys(state: Transaction, account: AccountRecord, ended: list[KeyRecord]) -> None:
    for each in ended:
        _end_own_policy(state, each)
        if state.has(schema.ENDED_TOKENS, each.info.number):
            state.put(schema.ENDED_TOKENS, each.info.number, None)
        state.effects.append(Effect.KEY_REVOKED)
    state.put_account(account.user.name, evolve(account, keys=tuple(key for key in account.keys if key not in ended)))
    revoked = (*state.access().revoked, *(key.info.number for key in ended))
    state.put(schema.ACCESS, evolve(state.access(), revoked=revoked[-MAX_REVOKED:]))


def _account(state: Transaction, name: str) -> AccountRecord:
    account = state.account(name)
    if (account is None and name != ADMIN.name) or (account and account.provider):
        raise FileNotFound(f"there is no user {quoted(name)}", hint="`dfs user list` shows them")
    return account or AccountRecord(ADMIN)


def _new_account(state: Transaction, user: User) -> AccountRecord:
    _check(state, user)
    if user.name == ADMIN.name or state.account(user.name) is not None:
        raise FileExists(
            f"there is a user {user.name} already", hint=f"`dfs user key {shlex.quote(user.name)}` makes a new key"
        )
    count_account(state)
    return AccountRecord(user)


def count_account(state: Transaction) -> None:
    """Count a new account.  Raises BadRequest if there are MAX_USERS already."""
    access = state.access()
    if access.users >= MAX_USERS:
        raise BadRequest(f"there are {MAX_USERS} users already", hint="remove some with `dfs user remove`")
    state.put(schema.ACCESS, evolve(access, users=access.users + 1))


def remove_account(state: Transaction, name: str) -> None:
    state.put_account(name, None)
    state.put(schema.ACCESS, evolve(state.access(), users=state.access().users - 1))


def _check(state: Transaction, user: User) -> None:
    if not is_user_name(user.name):
        raise BadRequest(f"no user can be called {quoted(user.name)}", hint="use letters, digits and . _ @ -")
    if user.allowed or user.denied:
        raise BadRequest("a user gets actions only from policies")
    known = Right.ALL | Right.MANAGE if state.has_level(LEVEL_5) else Right.ALL
    if any(not 0 < rule.rights <= known for rule in user.rules):
        raise BadRequest("a rule gives no right, or one that is not known")
    if sum(len(rule.prefix.encode()) for rule in user.rules) > MAX_RULE_BYTES:
        raise BadRequest(f"the prefixes of one user have at most {MAX_RULE_BYTES} bytes together")
