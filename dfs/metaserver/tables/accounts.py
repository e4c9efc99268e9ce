"""An in-memory copy of all users, keys, groups and policies, which each login and each request consults."""

import shlex
from collections.abc import Mapping

from attrs import field, frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.principals import has_history_by_rule, narrowed, with_policies
from dfs.metaserver.tables.records import AccessRecord, AccountRecord, KeyRecord, NotifyRecord
from dfs.metaserver.tables.schema import ACCESS, ENDED_TOKENS, GROUPS, NAMED_POLICIES, NOTIFY_TARGETS, USERS
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.messages.notify import NotifyTarget
from dfs.protocol.messages.permits import BUILT_IN, MAX_NAMED_POLICIES, NamedPolicy
from dfs.protocol.messages.sign_on import Provider
from dfs.protocol.messages.users import ADMIN, MAX_GROUPS, MAX_USERS, Group, User
from dfs.protocol.rights.evaluation import Principal, Since
from dfs.protocol.security.logins import access_key_id

ACCOUNT_TABLES = (USERS.letter, ACCESS.letter, NAMED_POLICIES.letter, GROUPS.letter, NOTIFY_TARGETS.letter)


@frozen(eq=False)
class Accounts:
    """An immutable view of all accounts, which any thread may read.  The state machine replaces it after a change.

    :ivar notify_targets: the targets of notifications as they are stored, which is sealed like the users' keys.
    :ivar failing_targets: those of them whose last attempt has failed, each with the cluster time of its first failure.
    :ivar sealed_by: the numbers of the cluster keys that are needed to open the users' keys.
    :ivar first_expiry_ms: the wall time at which the first of the users' keys ends; 0 if none does.
    """

    protected: bool
    revoked: tuple[int, ...]
    by_name: Mapping[str, AccountRecord]
    by_key: Mapping[int, tuple[User, KeyRecord]]
    by_chosen: Mapping[str, KeyRecord]
    at_rest: bool = False
    policies: Mapping[str, NamedPolicy] = BUILT_IN
    groups: Mapping[str, Group] = field(factory=dict)
    notify_targets: tuple[NotifyTarget, ...] = ()
    failing_targets: Mapping[NotifyTarget, int] = field(factory=dict)
    _users: dict[str, Principal] = field(factory=dict, init=False)
    _holders: dict[int, Principal] = field(factory=dict, init=False)
    _by_rule: dict[str, bool] = field(factory=dict, init=False)
    sealed_by: frozenset[int] = field(init=False)
    first_expiry_ms: int = field(init=False)

    @sealed_by.default
    def _find_seals(self) -> frozenset[int]:
        return frozenset(key.sealed_by for _, key in self.by_key.values())

    @first_expiry_ms.default
    def _find_first_expiry(self) -> int:
        return min((key.info.expires_ms for _, key in self.by_key.values() if key.info.expires_ms), default=0)

    def groups_of(self, name: str) -> list[Group]:
        return [group for group in self.groups.values() if name in group.members]

    def policies_of(self, name: str) -> list[str]:
        """The sorted names of a user's policies, including those of the user's groups."""
        of_groups = (each for group in self.groups_of(name) for each in group.policies)
        return sorted({*self.by_name[name].terms.policies, *of_groups})

    def user(self, name: str) -> Principal:
        """The principal of a user, with the rights of all the user's policies."""
        if name not in self._users:
            policies = [self.policies[each] for each in self.policies_of(name)]
            account = self.by_name[name]
            since = Since(account.beginnings)
            self._users[name] = with_policies(account.user, policies, "", since, self.has_history_by_rule(name))
        return self._users[name]

    def has_history_by_rule(self, name: str) -> bool:
        """Whether an account of 0.8.0 keeps more of the history than the same rights would open today."""
        if name not in self._by_rule:
            account = self.by_name[name]
            names = () if account.is_history_separate else {*account.policies, *self.policies_of(name)}
            self._by_rule[name] = has_history_by_rule(account, [self.policies[each] for each in names])
        return self._by_rule[name]

    def enabled_user(self, name: str) -> Principal:
        """Like :meth:`user`, but raises PermissionDenied if the user or one of the user's groups is disabled.  A
        disabled group shuts its members out, so that disabling it lifts no denial.
        """
        if self.by_name[name].terms.disabled:
            hint = f"an admin can enable it with `dfs user enable {shlex.quote(name)}`"
            raise PermissionDenied(f"permission denied: the user {name} is disabled", hint)
        for group in self.groups_of(name):
            if group.disabled:
                hint = f"an admin can enable it with `dfs user group {shlex.quote(group.name)} --enable`"
                message = f"permission denied: {name} is in the group {group.name}, which is disabled"
                raise PermissionDenied(message, hint)
        return self.user(name)

    def holder(self, number: int) -> Principal:
        """The user of a known key, with the rights that the key has.  Raises PermissionDenied."""
        if number not in self._holders:
            owner, key = self.by_key[number]
            user = self.enabled_user(owner.name)
            terms = key.info.terms
            shown = key.info.access_key or access_key_id(number)
            if terms.disabled:
                command = shlex.join(["dfs", "user", "enable", owner.name, "--key", shown])
                hint = f"an admin can enable it with `{command}`"
                raise PermissionDenied(f"permission denied: the key {shown} is disabled", hint)
            if terms.policy:
                label = f"the policy of the key {shown}"
                user = narrowed(user, self.policies[terms.policy], label, self.has_history_by_rule(owner.name))
            self._holders[number] = user
        return self._holders[number]

    def providers(self) -> dict[str, tuple[Provider, KeyRecord]]:
        """The identity providers by name, each with its key."""
        return {each.provider.name: (each.provider, each.keys[0]) for each in self.by_name.values() if each.provider}


def ended_tokens(store: IKeyValueStore, key: int) -> tuple[int, ...]:
    """The ids of the console's sessions and links that this key has signed, and that were ended early."""
    record = ENDED_TOKENS.get(store, key)
    return tuple(each.id for each in record.tokens) if record else ()


def read_accounts(store: IKeyValueStore) -> Accounts:
    access = ACCESS.get(store) or AccessRecord()
    notify = NOTIFY_TARGETS.get(store) or NotifyRecord()
    records = [AccountRecord(ADMIN), *(record for _, record in USERS.page(store, MAX_USERS + 1))]
    return Accounts(
        access.protected,
        access.revoked,
        {record.user.name: record for record in records},
        {key.info.number: (record.user, key) for record in records for key in record.keys},
        {key.info.access_key: key for record in records for key in record.keys if key.info.access_key},
        access.at_rest,
        BUILT_IN | {policy.name: policy for _, policy in NAMED_POLICIES.page(store, MAX_NAMED_POLICIES)},
        {group.name: group for _, group in GROUPS.page(store, MAX_GROUPS)},
        notify.targets,
        {each.target: each.since_ms for each in notify.failing},
    )
