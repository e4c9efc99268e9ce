"""Encrypts the users and their secrets for the target of a mirror of all buckets.  They never leave the leader in the
clear.
"""

import hashlib

from attrs import evolve

from dfs.codec.record import record
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.services import Services
from dfs.metaserver.tables.accounts import Accounts
from dfs.metaserver.tables.records import KeyRecord
from dfs.protocol import messages as m
from dfs.protocol.messages.permits import BUILT_IN, policy_of_key
from dfs.protocol.messages.users import PIECE_LENGTH
from dfs.protocol.security import backup_keys
from dfs.protocol.security.backup_keys import SavedAccount, SavedUsers

type Targets = tuple[m.NotifyTarget, ...]


@record
class _Sealed:
    accounts: Accounts
    targets: Targets
    data: bytes
    answer: m.SealedUsers


class UserSealer:
    """Encrypts the users and their secrets to a mirror's public key.  It caches the last result for each key, because a
    mirror fetches it in pieces and asks in each round.
    """

    def __init__(self, services: Services) -> None:
        self._runtime = services.runtime
        self._keys = UserKeys(services)
        self._sealed: dict[bytes, _Sealed] = {}

    async def piece(
        self, request: m.GetSealedUsers, accounts: Accounts, targets: Targets, public_key: bytes
    ) -> m.SealedUsers:
        sealed = self._sealed.get(public_key)
        if sealed is None or sealed.accounts is not accounts or sealed.targets != targets:
            entropy = self._runtime.entropy(backup_keys.KEY_LENGTH)
            sealed = await self._runtime.threads.run(self._seal, accounts, targets, public_key, entropy)
            if len(self._sealed) >= m.MAX_WHOLE_MIRRORS and public_key not in self._sealed:
                self._sealed.clear()
            self._sealed[public_key] = sealed
        if request.known == sealed.answer.digest:
            return sealed.answer
        return evolve(sealed.answer, piece=sealed.data[request.offset : request.offset + PIECE_LENGTH])

    def _seal(self, accounts: Accounts, targets: Targets, public_key: bytes, entropy: bytes) -> _Sealed:
        saved = self._saved(accounts, targets)
        plain = backup_keys.SAVED_USERS.encode(saved)
        data = backup_keys.seal(plain, public_key, entropy)

        has_users = bool(len(saved.accounts) > 1 or saved.groups or saved.policies or saved.providers)
        has_keys = bool(accounts.by_name[m.ADMIN.name].keys)
        edition = hashlib.sha256(data).digest()
        answer = m.SealedUsers(backup_keys.digest_of(plain, public_key), edition, has_users, has_keys, len(data), b"")
        return _Sealed(accounts, targets, data, answer)

    def _saved(self, accounts: Accounts, targets: Targets) -> SavedUsers:
        def saved_key(key: KeyRecord) -> m.SavedKey:
            is_own = key.info.terms.policy == policy_of_key(key.info.number)
            own_policy = accounts.policies[key.info.terms.policy] if is_own else None
            return m.SavedKey(key.info, self._keys.unseal(key), self._keys.unseal_chosen(key), own_policy)

        users = [each for each in accounts.by_name.values() if each.provider is None]
        named = [each for name, each in accounts.policies.items() if m.is_policy_name(name)]
        providers = accounts.providers().values()
        return SavedUsers(
            accounts=tuple(SavedAccount(each.user, each.terms, tuple(map(saved_key, each.keys))) for each in users),
            groups=tuple(accounts.groups.values()),
            policies=tuple(each for each in named if each != BUILT_IN.get(each.name)),
            providers=tuple(m.Registration(provider, self._keys.unseal_chosen(key)) for provider, key in providers),
            targets=targets,
        )
