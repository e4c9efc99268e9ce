"""The console's calls on users, groups, keys, policies and quotas.  The cluster lets those who are no admins manage
only their own keys.
"""

from typing import cast

from attrs import asdict, evolve

from dfs.client.admin.users import Users, parse_policy, show_permits
from dfs.client.iam.policies import policy_text
from dfs.client.names import is_bucket_name
from dfs.gateway.console.call import Call, Document, argument
from dfs.gateway.console.settings import size_in, usage_document
from dfs.gateway.http import HttpError
from dfs.protocol.messages import Account, KeySettings, KeyTerms, NamedPolicy, Right, Rule
from dfs.protocol.messages.machines import is_invitation
from dfs.protocol.messages.permits import BUILT_IN
from dfs.protocol.rights.rules import is_folder
from dfs.protocol.security.logins import Login, access_key_id, key_number

MAX_BUCKETS = 1000


def _account(account: Account) -> Document:
    keys = [
        {"key": access_key_id(key.number), "chosen": key.access_key, "at": key.created_ms, "until": key.expires_ms}
        | asdict(key.terms)
        for key in account.keys
    ]
    more = {"groups": account.groups, "keys": keys, "is_invitation": is_invitation(account.user)}
    return asdict(account.user) | asdict(account.terms) | more


def _policy(policy: NamedPolicy) -> Document:
    rights = ["everything, as an admin"] if policy.admin else show_permits(policy)
    is_built_in = policy == BUILT_IN.get(policy.name)
    return {"name": policy.name, "rights": rights, "text": policy_text(policy), "built_in": is_built_in}


def _secrets(login: Login) -> Document:
    return {"key": login.access_key_id, "secret": login.secret_access_key, "login": login.line()}


def _rule(call: Call) -> Rule:
    prefix = call.text("prefix")
    if "*" in prefix or prefix.startswith(("/", "s3://")):
        raise HttpError(400, "Name a folder as in photos/2026, or leave it empty for all files.")
    return Rule(prefix, argument(call.arguments, "rights", int) & (Right.ALL | Right.MANAGE).value)


async def _new_rule(call: Call) -> Rule:
    """The form asks for a folder, so a new rule never covers that folder's neighbours.  Its bucket must exist, or have
    a name that a new one could get.
    """
    rule = _rule(call)
    if not is_folder(rule.prefix):
        rule = evolve(rule, prefix=f"{rule.prefix}/")
    bucket = rule.prefix.partition("/")[0]
    if bucket and not is_bucket_name(bucket) and not await call.fs.folders.exists(bucket):
        is_miswritten = await call.fs.folders.exists(bucket.lower())
        hint = f"Did you mean {bucket.lower()}?" if is_miswritten else "Choose one of the list, or make it first."
        raise HttpError(400, f"There is no bucket {bucket}. {hint}")
    return rule


async def overview(call: Call) -> Document:
    users = [_account(each) for each in await call.fs.users.list()]
    buckets = []
    async for usage in call.fs.folders.usage():
        if usage.folder:
            exists = usage.files > 0 or (await call.fs.folders.info(usage.folder)).exists  # a quota outlasts it
            in_s3 = is_bucket_name(usage.folder[:-1])
            buckets.append(usage_document(usage) | {"folder": usage.folder, "in_s3": in_s3, "exists": exists})
        if len(buckets) > MAX_BUCKETS:
            break
    policies = [_policy(each) for each in await call.fs.users.policies()]
    groups = [asdict(each) for each in await call.fs.users.groups()]
    found = {"users": users, "groups": groups, "policies": policies}
    return found | {"buckets": buckets[:MAX_BUCKETS], "more": len(buckets) > MAX_BUCKETS}


async def _reach(call: Call) -> tuple[Users, str]:
    """The API for managing users, limited to the caller's own account unless that is an admin; and the caller's
    name."""
    user = (await call.fs.users.whoami()).user
    return call.fs.users if user.admin else call.fs.users.only(user.name), user.name


async def own_keys(call: Call) -> Document:
    """List the caller's keys, except the one that has signed in.  For a user who is no admin, that is the main key."""
    users, name = await _reach(call)
    account = await users.get(name)
    further = tuple(key for key in account.keys if access_key_id(key.number) != call.access_key)
    return _account(evolve(account, keys=further))


def _allow(text: str) -> bytes | list[str]:
    """Parse the text of a policy, which is an IAM document or has a rule on each line."""
    text = text.strip().removeprefix("\ufeff")
    return text.encode() if text.startswith("{") else [line.strip() for line in text.splitlines() if line.strip()]


async def add_user(call: Call) -> Document:
    return _secrets(await call.fs.users.add(call.text("name"), [await _new_rule(call)]))


async def remove_user(call: Call) -> None:
    await call.fs.users.remove(call.text("name"))


async def add_key(call: Call) -> Document:
    """Make a key for a user.  The request may give a ``label``, a policy of its own as ``text``, and an expiry in
    ``seconds``.
    """
    name = call.text("name")
    given = {"label": "", "text": "", "seconds": 0} | cast(Document, call.arguments)
    label = argument(given, "label", str)
    seconds = argument(given, "seconds", int)
    allow = _allow(argument(given, "text", str))
    if not 0 <= seconds < 1 << 40 or len(label.encode()) > 64:
        raise HttpError(400, "A key's name may have 64 bytes, and its expiry must lie in the future.")
    settings = KeySettings(KeyTerms(label=label), 0, parse_policy("", allow) if allow else None)
    return _secrets(await call.fs.users.new_key(name, seconds or None, None, settings))


async def revoke_key(call: Call) -> None:
    await call.fs.users.revoke(call.text("name"), key_number(call.text("key")))


async def change_rights(call: Call) -> None:
    """Give or take some rights to one prefix; the others stay."""
    name = call.text("name")
    change = _rule(call)
    rules = [rule for each in await call.fs.users.list() if each.user.name == name for rule in each.user.rules]
    starred = {rule.prefix for rule in rules if rule.has_star}
    if all(rule.prefix != change.prefix for rule in rules):
        change = await _new_rule(call)
    rights: dict[str, int] = {}
    for rule in (*rules, change):
        rights[rule.prefix] = rights.get(rule.prefix, 0) | rule.rights
    if not argument(call.arguments, "on", bool):
        rights[change.prefix] &= ~change.rights
    await call.fs.users.change(name, [Rule(prefix, held, prefix in starred) for prefix, held in rights.items() if held])


async def attach(call: Call) -> None:
    name = call.text("name")
    policies = [call.text("policy")]
    if argument(call.arguments, "on", bool):
        await call.fs.users.change_terms(name, attach=policies)
    else:
        await call.fs.users.change_terms(name, detach=policies)


async def enable(call: Call) -> None:
    """Enable or disable a user, or only one ``key`` if that is not empty."""
    key = key_number(call.text("key")) if call.text("key") else None
    await (await _reach(call))[0].enable(call.text("name"), key, argument(call.arguments, "on", bool))


async def set_policy(call: Call) -> None:
    """Create a policy.  Only the form that shows a present policy sends ``confirmed``, and so replaces it."""
    await call.fs.users.set_policy(call.text("name"), _allow(call.text("text")), replace=call.is_confirmed)


async def change_group(call: Call) -> None:
    """Make one change to a group.  ``step`` names the change, and ``word`` the member or the policy."""
    name = call.text("name")
    step = call.text("step")
    word = call.text("word")
    users = call.fs.users
    if step == "remove":
        await users.remove_group(name)
    elif step == "create":
        if any(each.name == name for each in await users.groups()):
            raise HttpError(409, f"There is a group {name} already. Choose another name.")
        await users.change_group(name, create=True)
    elif step in ("enable", "disable"):
        await users.change_group(name, disabled=step == "disable")
    elif step in ("add", "drop", "attach", "detach"):
        await users.change_group(name, **cast(Document, {step: [word]}))
    else:
        raise HttpError(400, "The gateway does not know this step. Reload the page.")


async def remove_policy(call: Call) -> None:
    await call.fs.users.remove_policy(call.text("name"))


async def set_quota(call: Call) -> None:
    await call.fs.folders.set_quota(call.text("folder"), size_in(call, "quota") if call.text("quota") else None)
