"""Users' keys end when their time is over, and are sealed again after the cluster's key was rotated."""

from __future__ import annotations

from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.apply.commands import ReplaceKey
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.messages import Done


async def round(leader: Leader) -> bool:
    services = leader.services
    keys, now_ms = UserKeys(services), services.wall_ms()
    for user, key in services.machine.accounts.by_key.values():
        successor = None if 0 < key.info.expires_ms <= now_ms else keys.resealed(key)
        if successor is not key and leader.active:
            await services.database.propose(ReplaceKey(user.name, key, successor), Done)
    return False
