"""What a user can really do, and which rule, policy or group gives it.

The cluster decides each right, as for `dfs user why`, so denials and the policies of buckets count.
"""

from typing import NamedTuple

from dfs.client.admin.users import Users
from dfs.gateway.console.call import Call, Document
from dfs.protocol.messages import Account, Action, Layer, Statement, User
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.rights import Throughout
from dfs.protocol.patterns import Pattern
from dfs.protocol.rights.actions import action_name
from dfs.protocol.rights.evaluation import Principal, Rules
from dfs.protocol.rights.statements import listed_prefixes, of_policy, of_rules
from dfs.runtime.concurrency import gather

MAX_PLACES = 50
ACTIONS = {
    "read": Action.GET,
    "list": Action.LIST,
    "write": Action.PUT,
    "delete": Action.DELETE,
    "manage": Action.BYPASS,
}


class Source(NamedTuple):
    """A user's own rules, or one of the policies."""

    title: str
    statements: list[Statement]

    def gives(self, action: Action, prefix: str) -> bool:
        """Whether it allows an action on all names with a prefix, if its denials are left aside."""
        allowing = Layer("", tuple(each for each in self.statements if not each.denies))
        return Principal(User(""), [Rules(allowing)]).allows(action.value, Throughout(prefix))


async def _sources(users: Users, account: Account) -> list[Source]:
    name = account.user.name
    attached = [(policy, f"the policy {policy}") for policy in account.terms.policies]
    for group in await users.groups():
        if name in group.members:
            attached += [(policy, f"the policy {policy} of the group {group.name}") for policy in group.policies]

    policies = {each.name: each for each in await users.policies()}
    return [
        Source(f"a rule of {name}", [*of_rules(account.user)]),
        *(
            Source(title, [each.for_user(name) for each in of_policy(policies[policy])])
            for policy, title in attached
            if policy in policies
        ),
    ]


def _is_prefix(text: str) -> bool:
    """Whether a pattern stands for a bucket, or for all names with a prefix."""
    pattern = Pattern(text)
    return pattern.is_prefix or (pattern.is_literal and text == top_folder(text))


def _prefixes(sources: list[Source]) -> list[str]:
    """The prefixes at which the user's rights may change."""
    found = set()
    for statement in (each for source in sources for each in source.statements):
        beginnings = [Pattern(each).beginning for each in statement.patterns]
        if statement.is_negated:
            found.add("")
        else:
            found.update(Pattern(each).beginning for each in statement.patterns if _is_prefix(each))
        if statement.conditions and statement.actions & Action.LIST:
            found.update(bucket + rest for bucket in beginnings for rest in listed_prefixes(statement))
    return sorted(found)


def _patterns(sources: list[Source]) -> list[tuple[str, int]]:
    """The patterns that are no prefixes, and those of a NotResource, each with the actions of their statements."""
    found: dict[str, int] = {}
    for statement in (each for source in sources for each in source.statements):
        for pattern in statement.patterns:
            if statement.is_negated or not _is_prefix(pattern):
                found[pattern] = found.get(pattern, 0) | statement.actions
    return sorted(found.items())


async def _right_to_pattern(users: Users, name: str, word: str, pattern: str) -> Document:
    """Whether a user has a right to the files that match a pattern, and why.  Its text serves as one such name."""
    decision = await users.why(action_name(ACTIONS[word].value), pattern, user=name)
    return {"right": word, "allowed": decision.is_allowed, "why": decision.reason}


async def _right(users: Users, name: str, sources: list[Source], word: str, prefix: str) -> Document | None:
    """Whether a user has a right below a prefix, and why.  It is None if nothing gives the right."""
    action = ACTIONS[word]
    givers = [source.title for source in sources if source.gives(action, prefix)]
    if action is Action.LIST and not givers:  # the cluster also allows a listing that it cuts down
        return None
    some_name = prefix if action is Action.LIST else f"{prefix}*"
    decision = await users.why(action_name(action.value), some_name or "*", user=name)
    if not (decision.is_allowed or givers):
        return None
    why = ", and ".join(givers) if decision.is_allowed and givers else decision.reason
    return {"right": word, "allowed": decision.is_allowed, "why": why}


async def of_user(call: Call) -> Document:
    """List the rights of the user ``name`` at each prefix and pattern of a rule or a policy, or only at ``prefix``."""
    users = call.fs.users
    name = call.text("name")
    sources = await _sources(users, await users.get(name))
    if "prefix" in call.request.query:
        prefixes, patterns = [call.text("prefix")], []
    else:
        prefixes, patterns = _prefixes(sources), _patterns(sources)

    reactor = call.services.runtime.reactor
    places: list[Document] = []
    for prefix in prefixes[:MAX_PLACES]:
        asked = (_right(users, name, sources, word, prefix) for word in ACTIONS)
        if rights := [each for each in await gather(reactor, asked) if each]:
            places.append({"prefix": prefix, "rights": rights})
    for pattern, actions in patterns[:MAX_PLACES]:
        if words := [word for word, action in ACTIONS.items() if actions & action and action is not Action.LIST]:
            answers = await gather(reactor, (_right_to_pattern(users, name, word, pattern) for word in words))
            places.append({"pattern": pattern, "rights": answers})
    return {"places": places, "more": max(len(prefixes), len(patterns)) > MAX_PLACES}
