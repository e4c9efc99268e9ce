"""Removes users' keys that have expired, and encrypts the others again after the cluster's key was rotated."""

from __future__ import annotations

from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.apply.commands import ReplaceKey
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.messages import Done


async def round(leader: Leader) -> bool:
    services = leader.services
    accounts = services.machine.accounts
    now_ms = services.wall_ms()
    has_expired_key = 0 < accounts.first_expiry_ms <= now_ms
    has_old_seal = any(number < services.keys.current for number in accounts.sealed_by)
    if not (has_expired_key or has_old_seal):
        return False

    keys = UserKeys(services)
    for user, key in accounts.by_key.values():
        successor = None if 0 < key.info.expires_ms <= now_ms else keys.resealed(key)
        if successor is not key and leader.active:
            await services.database.propose(ReplaceKey(user.name, key, successor), Done)
    return False
