"""All users and their keys in memory: each Hello and each request looks there."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.records import AccessRecord, AccountRecord, KeyRecord
from dfs.metaserver.tables.schema import ACCESS, USERS
from dfs.protocol.messages.users import ADMIN, MAX_USERS, User


@frozen(eq=False)
class Accounts:
    """Never changed, so any thread may read it: the state machine replaces it when a command changed a record."""

    protected: bool
    revoked: tuple[int, ...]
    by_name: Mapping[str, AccountRecord]
    by_key: Mapping[int, tuple[User, KeyRecord]]
    by_chosen: Mapping[str, KeyRecord]
    at_rest: bool = False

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
    )
