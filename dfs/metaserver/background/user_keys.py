"""Removes users' keys that have expired.  After the cluster's key was rotated, it encrypts the other keys, the
secrets of mirrors' targets and the targets of notifications again.
"""

from dfs.metaserver.access.user_keys import UserKeys, reseal_notify_targets
from dfs.metaserver.apply.commands import ReplaceKey, ResealTarget
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables.mirrors import stored_targets
from dfs.protocol.messages import Done


async def round(leader: Leader) -> bool:
    services = leader.services
    if len(services.keys.secrets) > 1:
        await _reseal_targets(leader)
    await reseal_notify_targets(leader)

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


async def _reseal_targets(leader: Leader) -> None:
    services = leader.services
    keys = UserKeys(services)
    for name, record in await services.database.read_stale(stored_targets):
        former = record.secrets
        if former is not None and former.sealed_by < services.keys.current and leader.active:
            await services.database.propose(
                ResealTarget(name, former, keys.seal_target(keys.unseal_target(former))), Done
            )
