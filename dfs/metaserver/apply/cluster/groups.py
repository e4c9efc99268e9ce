"""The rules for groups of users.  Every member and every policy that a group names exists."""

from collections import defaultdict

from attrs import evolve

from dfs.metaserver.apply.cluster import named_policies
from dfs.metaserver.apply.cluster.beginnings import changing_rights
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.schema import GROUPS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages import ChangeGroup, Done, Group, RemoveGroup
from dfs.protocol.messages.permits import MAX_ATTACHED, is_policy_name
from dfs.protocol.messages.users import ADMIN, MAX_GROUPS, MAX_OF_GROUPS, is_user_name


def change(state: Transaction, command: ChangeGroup) -> Done:
    name = command.name
    others = [each for each in state.groups() if each.name != command.name]
    if not is_policy_name(name):
        raise BadRequest(f"no group can be called {quoted(name)}", hint="use up to 128 bytes, without blanks or commas")
    former = (state.get(GROUPS, name) or Group(name)) if command.may_create else _group(state, name)
    if len(others) >= MAX_GROUPS:
        raise BadRequest(f"there are {MAX_GROUPS} groups already", hint="remove some with `dfs user group`")
    for member in command.add:
        if member == ADMIN.name:
            raise BadRequest("admin cannot be in a group", hint="add another user with `dfs user add`")
        if not is_user_name(member) or state.account(member) is None:
            raise FileNotFound(f"there is no user {quoted(member)}", hint="`dfs user list` shows them")
    named_policies.check_exist(state, command.attach)
    members = tuple(sorted({*former.members, *command.add}.difference(command.drop)))
    policies = tuple(sorted({*former.policies, *command.attach}.difference(command.detach)))
    if len(policies) > MAX_ATTACHED:
        raise BadRequest(f"a group may have {MAX_ATTACHED} policies", hint="put several of them into one")
    group = Group(name, members, policies, former.disabled if command.disabled is None else command.disabled)
    _check_counts([*others, group])
    staying = set(members) & set(former.members) if policies == former.policies else set()
    with changing_rights(state, {*members, *former.members} - staying):
        state.put(GROUPS, name, evolve(group, origin=command.origin))
    return Done()


def remove(state: Transaction, command: RemoveGroup) -> Done:
    if _group(state, command.name).members:
        raise BadRequest(f"the group {command.name} still has members", hint="remove them first")
    state.put(GROUPS, command.name, None)
    return Done()


def forget(state: Transaction, user: str) -> None:
    """Remove a user from all groups, so that a later user of the same name does not inherit them."""
    for group in state.groups():
        if user in group.members:
            state.put(GROUPS, group.name, evolve(group, members=tuple(each for each in group.members if each != user)))


def _group(state: Transaction, name: str) -> Group:
    group = state.get(GROUPS, name) if is_policy_name(name) else None
    if group is None:
        raise FileNotFound(f"there is no group {quoted(name)}", hint="`dfs user group` lists them")
    return group


def _check_counts(groups: list[Group]) -> None:
    """Raises BadRequest if these groups give a user more than MAX_OF_GROUPS policies.  Each request evaluates all
    policies of its user.
    """
    policies: defaultdict[str, set[str]] = defaultdict(set)
    for group in groups:
        for member in group.members:
            policies[member].update(group.policies)
            if len(policies[member]) > MAX_OF_GROUPS:
                raise BadRequest(f"{member} may get {MAX_OF_GROUPS} policies from groups", hint="merge some of them")
