"""Users and their keys as they are stored, and all of them in memory: each Hello and each request looks there."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

from attrs import frozen

from dfs.codec.compile import Codec
from dfs.codec.fields import U32, U64, AtMost, Bytes32
from dfs.kv.interfaces import IKeyValueStore, scan_all
from dfs.metaserver.tables import keys as tables
from dfs.protocol.messages.users import ADMIN, MAX_KEYS, KeyInfo, User

MAX_REVOKED = 64


@frozen
class KeyRecord:
    """A user's key; its secret is sealed with the cluster key of number ``sealed_by``."""

    info: KeyInfo
    sealed_by: U32
    sealed: Bytes32


@frozen
class AccountRecord:
    user: User
    keys: Annotated[tuple[KeyRecord, ...], AtMost(MAX_KEYS)] = ()


@frozen
class AccessRecord:
    """One record; a cluster without it is open.  ``revoked``: the keys that ended last, for chunk servers."""

    protected: bool = False
    users: U32 = 0
    revoked: Annotated[tuple[U64, ...], AtMost(MAX_REVOKED)] = ()


account_codec = Codec(AccountRecord, version=1)
access_codec = Codec(AccessRecord, version=1)


@frozen(eq=False)
class Accounts:
    """Never changed, so any thread may read it: the state machine replaces it when a command changed a record."""

    protected: bool
    revoked: tuple[int, ...]
    by_name: Mapping[str, AccountRecord]
    by_key: Mapping[int, tuple[User, KeyRecord]]

    @property
    def sealed_by(self) -> set[int]:
        """The numbers of the cluster keys that are needed to open the users' keys."""
        return {key.sealed_by for _, key in self.by_key.values()}


def read_accounts(store: IKeyValueStore) -> Accounts:
    """At most MAX_USERS records."""
    raw = store.get(tables.ACCESS)
    access = AccessRecord() if raw is None else access_codec.decode(raw)
    records = [AccountRecord(ADMIN), *(account_codec.decode(value) for _, value in scan_all(store, tables.USERS))]
    return Accounts(
        access.protected,
        access.revoked,
        {record.user.name: record for record in records},
        {key.info.number: (record.user, key) for record in records for key in record.keys},
    )
