"""All users and their keys in memory: each Hello and each request looks there."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import field, frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.policy_rights import narrowed, with_policies
from dfs.metaserver.tables.records import AccessRecord, AccountRecord, KeyRecord
from dfs.metaserver.tables.schema import ACCESS, NAMED_POLICIES, USERS
from dfs.protocol.messages.permits import BUILT_IN, MAX_NAMED_POLICIES, NamedPolicy
from dfs.protocol.messages.sign_on import Provider
from dfs.protocol.messages.users import ADMIN, MAX_USERS, User

ACCOUNT_TABLES = (USERS.letter, ACCESS.letter, NAMED_POLICIES.letter)


@frozen(eq=False)
class Accounts:
    """An immutable view of all accounts, which any thread may read.  The state machine replaces it after a change."""

    protected: bool
    revoked: tuple[int, ...]
    by_name: Mapping[str, AccountRecord]
    by_key: Mapping[int, tuple[User, KeyRecord]]
    by_chosen: Mapping[str, KeyRecord]
    at_rest: bool = False
    policies: Mapping[str, NamedPolicy] = BUILT_IN
    _holders: dict[int, User] = field(factory=dict, init=False)

    def user(self, name: str) -> User:
        """A user, with the rights of the attached policies."""
        account = self.by_name[name]
        return with_policies(account.user, [self.policies[each] for each in account.terms.policies])

    def holder(self, number: int) -> User | None:
        """The user with the rights that this key has; None if it is unknown or disabled."""
        if number not in self._holders:
            if number not in self.by_key:
                return None
            owner, key = self.by_key[number]
            if key.info.terms.disabled or self.by_name[owner.name].terms.disabled:
                return None
            user, policy = self.user(owner.name), key.info.terms.policy
            self._holders[number] = narrowed(user, self.policies[policy]) if policy else user
        return self._holders[number]

    def providers(self) -> dict[str, tuple[Provider, KeyRecord]]:
        """The identity providers by name, each with its key."""
        return {each.provider.name: (each.provider, each.keys[0]) for each in self.by_name.values() if each.provider}

    @property
    def sealed_by(self) -> set[int]:
        """The numbers of the cluster keys that are needed to open the users' keys."""
        return {key.sealed_by for _, key in self.by_key.values()}


def read_accounts(store: IKeyValueStore) -> Accounts:
    access = ACCESS.get(store) or AccessRecord()
    records = [AccountRecord(ADMIN), *(record for _, record in USERS.page(store, MAX_USERS + 1))]
    return Accounts(
        access.protected,
        access.revoked,
        {record.user.name: record for record in records},
        {key.info.number: (record.user, key) for record in records for key in record.keys},
        {key.info.access_key: key for record in records for key in record.keys if key.info.access_key},
        access.at_rest,
        BUILT_IN | {policy.name: policy for _, policy in NAMED_POLICIES.page(store, MAX_NAMED_POLICIES)},
    )
