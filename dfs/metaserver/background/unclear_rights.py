"""Finds the stored rights that do not mean what the same words would mean if they were typed today.  Pure.

They keep their meaning, so that neither an upgrade nor an import locks anybody out.  Each is an alarm until an admin
stores it again.
"""

import shlex
from collections.abc import Iterator, Sequence
from itertools import islice

from attrs import evolve

from dfs.metaserver.tables.accounts import Accounts
from dfs.metaserver.tables.bucket_denials import BucketDenials
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import AccountRecord
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages import NamedPolicy, Rule
from dfs.protocol.messages.imports import DOUBTED_MARK, FORMER_MARK
from dfs.protocol.messages.permits import is_policy_name, policy_of_key
from dfs.protocol.messages.users import ADMIN
from dfs.protocol.rights.rules import right_names, rule_of, show_rule
from dfs.protocol.security.logins import access_key_id

MAX_SHOWN = 10  # alarms of each kind, so that they leave room for others; the next come when these are settled


def wide_rules(accounts: Accounts) -> dict[str, str]:
    """The alarms of the users, policies and keys that have a prefix with neither a ``/`` nor a ``*``, by subject."""
    return dict(islice(_wide_rules(accounts), MAX_SHOWN))


def _wide_rules(accounts: Accounts) -> Iterator[tuple[str, str]]:
    for name, account in accounts.by_name.items():
        if not account.user.admin and any(map(_is_unclear, account.user.rules)):
            yield f"user {name}", _message(f"the user {name}", ["change", name], account.user.rules)

    for name, policy in accounts.policies.items():
        if is_policy_name(name) and (rules := _rules_to_settle(policy)):
            yield f"policy {name}", _message(f"the policy {name}", ["policy", name, "--yes"], rules)

    for number, (user, key) in accounts.by_key.items():
        own = policy_of_key(number)
        if key.info.terms.policy == own and (rules := _rules_to_settle(accounts.policies[own])):
            holder = f"key {access_key_id(number)}"
            cure = "makes a key for the folder alone, and then you revoke this one"
            yield holder, _message(f"the {holder} of {user.name}", ["key", user.name], rules, cure)


def _rules_to_settle(policy: NamedPolicy) -> list[Rule]:
    """All rules of a policy that was made of rules, if one of them is unclear.  A document always has its ``*``."""
    is_document = policy.text or policy.origin or policy.statements or policy.denied
    if is_document or policy.has_star or not any(_may_be_folder(each.prefix) for each in policy.allowed):
        return []
    rules = [rule for rule in map(rule_of, policy.allowed) if rule]
    return rules if len(rules) == len(policy.allowed) else []


def _may_be_folder(prefix: str) -> bool:
    """Whether a prefix looks like a folder without its ``/``.  One such as ``backup-`` was meant as a prefix."""
    return prefix[-1:] not in ("", "/", "-", "_", ".")


def _is_unclear(rule: Rule) -> bool:
    return _may_be_folder(rule.prefix) and not rule.has_star


def _message(holder: str, words: list[str], rules: Sequence[Rule], cure: str = "limits it to the folder") -> str:
    prefix = next(filter(_is_unclear, rules)).prefix
    found = f"a rule of {holder} opens all names that begin with {quoted(prefix)}, and not only that folder"

    narrowed = [evolve(rule, prefix=f"{rule.prefix}/") if _is_unclear(rule) else rule for rule in rules]
    command = shlex.join(["dfs", "user", *words, *(f"--allow={show_rule(rule)}" for rule in narrowed)])
    message = f"{found}; `{command}` {cure}"
    if len(message.encode()) > MAX_MESSAGE_TEXT or not message.isprintable():
        return f"{found}; give all the rules again with `dfs user {shlex.join(words)} --allow`"
    return message


def unnamed_keys(accounts: Accounts) -> dict[str, str]:
    """The alarms of the chosen keys of admin that a start has found missing from its variables, by access key."""
    keys = (key.info for key in accounts.by_name[ADMIN.name].keys if not key.info.terms.disabled)
    unnamed = (key.access_key for key in keys if key.terms.origin in (FORMER_MARK, DOUBTED_MARK))
    return {
        key: f"the access key {key} still has the rights of admin, although no variable of `dfs serve` names it"
        for key in islice(unnamed, MAX_SHOWN)
    }


def open_histories(accounts: Accounts) -> dict[str, str]:
    """The alarms of the users and providers of 0.8.0 that see more of the history than new ones would, by subject."""
    found = (accounts.by_name[name] for name in accounts.by_name if accounts.has_history_by_rule(name))
    return dict(map(_open_history, islice(found, MAX_SHOWN)))


def _open_history(account: AccountRecord) -> tuple[str, str]:
    if account.provider:
        name = account.provider.name
        found = f"the people of the provider {name} see files that were deleted before they signed in"
        return f"provider {name}", f"{found}; `dfs sso add {shlex.quote(name)}` with the same rules ends that"

    name = account.user.name
    found = f"the user {name} sees deleted and replaced files where {name} may only read or list"
    flags = [f"--allow={show_rule(rule)}" for rule in account.user.rules]
    command = shlex.join(["dfs", "user", "change", name, *flags])
    if not flags or len(command.encode()) > MAX_MESSAGE_TEXT // 2 or not command.isprintable():
        command = f"dfs user change {shlex.quote(name)} --no-admin"  # it states the same rights again
    return f"user {name}", f"{found}; `{command}` ends that"


def weak_denials(denials: BucketDenials) -> dict[str, str]:
    """The alarms of the buckets whose Deny holds for no key, by top folder."""
    return {
        folder: f"the Deny in the policy of the bucket {quoted(folder[:-1])} limits only what is public, and no key"
        for folder in sorted(denials.not_binding)[:MAX_SHOWN]
    }


def loose_public_rules(denials: BucketDenials) -> dict[str, str]:
    """The alarms of the buckets with a public rule that is tied to no folder, by top folder.  Each names the first."""
    return {folder: _loose_message(denials.unclear[folder][0]) for folder in sorted(denials.unclear)[:MAX_SHOWN]}


def _loose_message(rule: Rule) -> str:
    found = f"a rule from before the upgrade makes every later folder at {quoted(rule.prefix)} public"
    typed = rule.prefix if rule.prefix.endswith("/") else f"{rule.prefix}*"
    name = ["--", typed] if typed.startswith("-") else [typed]
    end = shlex.join(["dfs", "public", "--off", *name])
    keep = shlex.join(["dfs", "public", f"--allow={','.join(right_names(rule.rights))}", *name])
    message = f"{found}; `{end}` ends it, and `{keep}` keeps it until that folder is deleted"
    if len(message.encode()) > MAX_MESSAGE_TEXT or not message.isprintable():
        return "a rule from before the upgrade makes later folders of a bucket public; `dfs public` shows the rules"
    return message
