"""Restores the users of a backup into a cluster.

Nobody may do more than before at any moment, so the keys come last: after the policies, the users and their groups.
A user gets no key while any of those is missing or differs, because that could lift a denial.  Whatever the cluster
has already stays as it is, so this can be repeated.
"""

from collections.abc import Awaitable, Sequence
from contextlib import suppress

from attrs import evolve

from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileExists, PermissionDenied, Unavailable
from dfs.client.sync.observer import SyncObserver
from dfs.protocol import messages as m
from dfs.protocol.messages.imports import ENVIRONMENT_MARK
from dfs.protocol.messages.permits import BUILT_IN
from dfs.protocol.security.backup_keys import SavedAccount, SavedUsers
from dfs.protocol.security.logins import access_key_id

REMOVE = "remove it, and restore again"


def without_ended_keys(past: SavedUsers, present: SavedUsers | None) -> tuple[SavedUsers, int]:
    """Take out of an earlier backup of the users each key that has ended or changed since.  Returns the rest, and how
    many keys were left out.
    """
    working = set()
    if present is not None:
        shut_out = {name for group in present.groups if group.disabled for name in group.members}
        enabled = (each for each in present.accounts if not each.terms.disabled and each.user.name not in shut_out)
        working = {key for account in enabled for key in account.keys}

    accounts = tuple(evolve(each, keys=tuple(key for key in each.keys if key in working)) for each in past.accounts)
    left_out = sum(len(each.keys) for each in past.accounts) - sum(len(each.keys) for each in accounts)
    return evolve(past, accounts=accounts), left_out


async def has_users(client: BaseClient, copy_folder: str | None) -> bool:
    """Whether the cluster has a user besides admin, or a provider through which people sign in.

    :param copy_folder: the bucket of this cluster that holds the backup.  Its logins do not count.
    """

    def serves_the_copy(account: m.Account) -> bool:
        user = account.user
        has_more = user.admin or user.gateway or account.terms.policies or account.groups
        if copy_folder is None or has_more or not user.rules:
            return False
        return all(rule.prefix.startswith(copy_folder) for rule in user.rules)

    others = [each for each in await client.users.list() if each.user != m.ADMIN and not serves_the_copy(each)]
    return bool(others or await client.providers.list())


async def lacking_keys(client: BaseClient, saved: SavedUsers) -> list[tuple[str, m.SavedKey]]:
    """The keys of a backup that a restore would add to the cluster, each with its user's name."""
    infos = await _keys_here(client)
    numbers = {key.number for key in infos}
    access_keys = {key.access_key for key in infos if key.access_key}
    keys = ((account.user.name, key) for account in saved.accounts for key in account.keys)
    return [
        (name, key)
        for name, key in keys
        if not (key.info.number in numbers or key.info.access_key in access_keys or _is_replaced(key, saved, infos))
    ]


async def _keys_here(client: BaseClient) -> list[m.KeyInfo]:
    return [key for account in await client.users.list() for key in account.keys]


def _is_replaced(key: m.SavedKey, saved: SavedUsers, here: Sequence[m.KeyInfo]) -> bool:
    """Whether the environment of `dfs serve` gave this key of a backup, and has given this cluster another one.  If it
    were restored, it would work only until the next start.
    """
    if not key.info.terms.origin.startswith(ENVIRONMENT_MARK):
        return False
    former = {each.info.access_key for account in saved.accounts for each in account.keys}
    given = {each.access_key for each in here if each.terms.origin.startswith(ENVIRONMENT_MARK)}
    return bool(given - former) and key.info.access_key not in given


async def lacking_rights(client: BaseClient, saved: SavedUsers) -> list[str]:
    """Name all that a restore of these users would add to the cluster."""
    policies = {each.name: each for each in await client.users.policies()}
    users = {each.user.name for each in await client.users.list()} | {m.ADMIN.name}
    groups = {each.name: each.members for each in await client.users.groups()}
    providers = {each.name for each in await client.providers.list()}
    targets = {each.target.name for each in (await client.notify.list()).deliveries}

    found = []
    for policy in saved.policies:
        present = policies.get(policy.name)
        if present != policy and present in (None, BUILT_IN.get(policy.name)):
            found.append(f"the policy {policy.name}")
    new_users = (each.user for each in saved.accounts if each.user.name not in users)
    found += [f"the user {user.name}" + ", an admin" * user.admin for user in new_users]
    for group in saved.groups:
        if group.name not in groups:
            found.append(f"the group {group.name}")
        members = groups.get(group.name, ())
        found += [f"{name} as a member of the group {group.name}" for name in group.members if name not in members]

    found += [_key_title(name, key) for name, key in await lacking_keys(client, saved)]
    found += [f"the provider {each.provider.name}" for each in saved.providers if each.provider.name not in providers]
    found += [f"the {each.kind} target {each.name}" for each in saved.targets if each.name and each.name not in targets]
    return found


def _key_title(user: str, key: m.SavedKey) -> str:
    return f"the key {key.info.access_key or access_key_id(key.info.number)} of {user}"


class UserRestore:
    """Restores the users, groups, policies, keys and providers of a backup.

    :ivar failures: how many were reported to the observer.  ``users`` counts the users that came back with all their
        keys.
    """

    def __init__(self, client: BaseClient, saved: SavedUsers, observer: SyncObserver) -> None:
        self._client = client
        self._saved = saved
        self._observer = observer
        self._lacking: set[str] = set()  # policies
        self.failures = self.users = 0

    async def bring_targets(self) -> None:
        """Restore the targets of notifications.  The rules of buckets name them, so they come before the buckets."""
        names = {each.target.name for each in (await self._client.notify.list()).deliveries} - {""}
        for target in (each for each in self._saved.targets if each.name not in names):
            adding = self._client.notify.add(
                target.text,
                command=target.is_command,
                heartbeat=target.is_heartbeat,
                name=target.name,
                token=target.token.decode(errors="replace"),
            )
            await self._try(f"the {target.kind} target {target.name}".rstrip(), adding)

    async def bring_users(self, more_groups: Sequence[m.Group] = ()) -> None:
        """Restore the policies, the users, their groups and their keys, in this order.

        :param more_groups: are treated like those of the backup.
        """
        await self._bring_policies()

        made = {}
        for account in self._saved.accounts:
            if await self._try(f"the user {account.user.name}", self._bring_user(account)):
                made[account.user.name] = account

        lacking_a_group = await self._bring_groups([*self._saved.groups, *more_groups], made)
        for name, account in made.items():
            has_all = await self._try(f"the keys of {name}", self._bring_keys(account, name in lacking_a_group))
            if has_all and account.user != m.ADMIN:
                self.users += 1

    async def bring_providers(self) -> None:
        """Restore the providers of single sign-on, after ``bring_users``."""
        providers = {each.name for each in await self._client.providers.list()}
        for each in self._saved.providers:
            if each.provider.name not in providers:
                await self._try(f"the provider {each.provider.name}", self._bring_provider(each))

    async def _bring_policies(self) -> None:
        """Restore the policies, and note those that are not as they were."""
        saved = self._saved
        policies = {each.name: each for each in await self._client.users.policies()}
        for policy in saved.policies:
            if not await self._try(f"the policy {policy.name}", self._bring_policy(policy, policies.get(policy.name))):
                self._lacking.add(policy.name)

        # A built-in policy that was replaced here may allow more than it did.
        replaced = {name for name, policy in BUILT_IN.items() if policies.get(name) != policy}
        self._lacking |= replaced - {each.name for each in saved.policies}

    async def _bring_groups(self, wanted: Sequence[m.Group], users: dict[str, SavedAccount]) -> set[str]:
        """Restore the groups with these users in them.  Returns the names of the users whose group has failed."""
        groups = {each.name: each for each in await self._client.users.groups()}
        lacking_a_group: set[str] = set()
        for group in wanted:
            members = [name for name in group.members if name in users]
            bringing = self._bring_group(group, groups.get(group.name), members)
            if not await self._try(f"the group {group.name}", bringing):
                lacking_a_group.update(members)
        return lacking_a_group

    async def _try(self, name: str, work: Awaitable[object]) -> bool:
        try:
            await work
        except Unavailable:
            raise
        except DFSError as error:
            self.failures += 1
            self._observer.failed(name, error)
            return False
        return True

    def _check_policies(self, names: tuple[str, ...]) -> None:
        if lacking := self._lacking.intersection(names):
            raise FileExists(f"the policy {min(lacking)} is not what it was", "mend that, and restore again")

    async def _bring_policy(self, policy: m.NamedPolicy, present: m.NamedPolicy | None) -> None:
        if present in (None, BUILT_IN.get(policy.name)):
            await self._client.users.set_policy(policy.name, policy)
        elif present != policy:
            raise FileExists("another policy has this name", REMOVE)

    async def _bring_user(self, account: SavedAccount) -> None:
        self._check_policies(account.terms.policies)
        await self._client.mirrors.restore_account(account.user, account.terms, None)

    async def _bring_group(self, group: m.Group, present: m.Group | None, members: list[str]) -> None:
        self._check_policies(group.policies)
        if present is not None and (present.policies, present.disabled) != (group.policies, group.disabled):
            raise FileExists("another group has this name", REMOVE)
        await self._client.users.change_group(
            group.name, add=members, attach=group.policies, disabled=group.disabled, create=True, origin=group.origin
        )

    async def _bring_keys(self, account: SavedAccount, lacks_group: bool) -> None:
        if lacks_group and account.keys:
            raise FileExists("a group of this user was not restored", "mend that, and restore again")
        for key in account.keys:
            await self._try(_key_title(account.user.name, key), self._bring_key(account, key))

    async def _bring_key(self, account: SavedAccount, key: m.SavedKey) -> None:
        self._check_policies((key.info.terms.policy,))
        if account.user == m.ADMIN and _is_replaced(key, self._saved, await _keys_here(self._client)):
            message = f"admin's access key {key.info.access_key} is not restored, because `dfs serve` has another one"
            self._observer.warn(message, "to change that, start `dfs serve` with the former one in its environment")
            return

        try:
            await self._client.mirrors.restore_account(account.user, account.terms, key)
        except FileExists:
            access_key = key.info.access_key
            if not await self._is_first_key(account, access_key):
                raise
            if not await self._has_secret(key):
                message = f"admin's access key {access_key} keeps its new secret, so the former one does not work"
                self._observer.warn(message, "to change that, start `dfs serve` with the former one in its environment")

    async def _is_first_key(self, account: SavedAccount, access_key: str) -> bool:
        """Whether admin has this access key already, as `dfs serve` gives it from its environment."""
        if account.user != m.ADMIN or not access_key:
            return False
        admins = (each for each in await self._client.users.list() if each.user == m.ADMIN)
        return any(key.access_key == access_key for admin in admins for key in admin.keys)

    async def _has_secret(self, key: m.SavedKey) -> bool:
        with suppress(PermissionDenied):
            return await self._client.users.has_secret(key.info.access_key, key.chosen_secret.decode(errors="replace"))
        return False

    async def _bring_provider(self, saved: m.Registration) -> None:
        self._check_policies(tuple(rule.policy for rule in saved.provider.rules))
        await self._client.mirrors.restore_provider(saved)
