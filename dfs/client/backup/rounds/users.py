"""Saves the cluster's users in the catalog of a backup of all buckets."""

from attrs import evolve

from dfs.client.backup.target.catalog import Catalog, as_text
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError
from dfs.client.sync.observer import SyncObserver

USERS_KEPT = "the target keeps the users of the former cluster, because this one has none"


async def with_users(client: BaseClient, name: str, catalog: Catalog, observer: SyncObserver) -> Catalog:
    """The catalog with the source's present users in it, sealed for the mirror ``name``.  A source without users
    replaces only those that it has removed itself.
    """
    sealed, data = await client.mirrors.sealed_users(name, bytes.fromhex(catalog.digest))
    would_lose = not sealed.has_users and (catalog.has_users or (catalog.has_keys and not sealed.has_keys))
    if catalog.are_users_inherited and would_lose:
        observer.problem(DFSError(USERS_KEPT), "bring them back with `dfs mirror restore --all --backup-key`")
        return catalog

    access = await client.users.whoami()
    return evolve(
        catalog,
        users=as_text(data) or catalog.users,
        digest=sealed.digest.hex(),
        has_users=sealed.has_users,
        has_keys=sealed.has_keys,
        are_users_inherited=False,
        is_protected=access.protected,
        is_encrypted=access.at_rest,
    )
