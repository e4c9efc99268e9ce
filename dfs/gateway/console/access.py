"""Users, keys, policies and quotas.  The cluster refuses whoever is no admin."""

from __future__ import annotations

from attrs import asdict

from dfs.client.admin.users import show_permits
from dfs.client.iam.policies import policy_text
from dfs.client.names import is_bucket_name
from dfs.gateway.console.call import Call, Document, argument
from dfs.gateway.http import HttpError
from dfs.protocol.messages import Account, NamedPolicy, Right, Rule
from dfs.protocol.messages.permits import BUILT_IN
from dfs.protocol.security.logins import Login, access_key_id, key_number
from dfs.runtime.units import parse_size

MAX_BUCKETS = 1000


def _account(account: Account) -> Document:
    keys = [
        {"key": access_key_id(key.number), "chosen": key.access_key, "at": key.created_ms, "until": key.expires_ms}
        | asdict(key.terms)
        for key in account.keys
    ]
    return {**asdict(account.user), **asdict(account.terms), "keys": keys}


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


async def overview(call: Call) -> Document:
    users, buckets = [_account(each) for each in await call.fs.users.list()], []
    async for usage in call.fs.folders.usage():
        if usage.folder:
            buckets.append(asdict(usage) | {"in_s3": is_bucket_name(usage.folder[:-1])})
        if len(buckets) > MAX_BUCKETS:
            break
    policies = [_policy(each) for each in await call.fs.users.policies()]
    return {"users": users, "policies": policies, "buckets": buckets[:MAX_BUCKETS], "more": len(buckets) > MAX_BUCKETS}


async def add_user(call: Call) -> Document:
    return _secrets(await call.fs.users.add(call.text("name"), [_rule(call)]))


async def remove_user(call: Call) -> None:
    await call.fs.users.remove(call.text("name"))


async def add_key(call: Call) -> Document:
    return _secrets(await call.fs.users.new_key(call.text("name")))


async def revoke_key(call: Call) -> None:
    await call.fs.users.revoke(call.text("name"), key_number(call.text("key")))


async def change_rights(call: Call) -> None:
    """Give or take some rights to one prefix; the others stay."""
    name, change = call.text("name"), _rule(call)
    rules = [rule for each in await call.fs.users.list() if each.user.name == name for rule in each.user.rules]
    rights: dict[str, int] = {}
    for rule in (*rules, change):
        rights[rule.prefix] = rights.get(rule.prefix, 0) | rule.rights
    if not argument(call.arguments, "on", bool):
        rights[change.prefix] &= ~change.rights
    await call.fs.users.change(name, [Rule(prefix, held) for prefix, held in rights.items() if held])


async def attach(call: Call) -> None:
    name, policies = call.text("name"), [call.text("policy")]
    if argument(call.arguments, "on", bool):
        await call.fs.users.change_terms(name, attach=policies)
    else:
        await call.fs.users.change_terms(name, detach=policies)


async def enable(call: Call) -> None:
    """A user, or one ``key`` unless that is empty."""
    key = key_number(call.text("key")) if call.text("key") else None
    await call.fs.users.enable(call.text("name"), key, argument(call.arguments, "on", bool))


async def set_policy(call: Call) -> None:
    """Create or replace a named policy.  ``text`` is an IAM document, or has a rule on each line."""
    text = call.text("text").strip()
    rules = [line.strip() for line in text.splitlines() if line.strip()]
    await call.fs.users.set_policy(call.text("name"), text.encode() if text.startswith("{") else rules)


async def remove_policy(call: Call) -> None:
    await call.fs.users.remove_policy(call.text("name"))


async def set_quota(call: Call) -> None:
    text = " ".join(call.text("quota").split())
    await call.fs.folders.set_quota(call.text("folder"), parse_size(text) if text else None)
