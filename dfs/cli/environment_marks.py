"""Marks the keys, public buckets and webhooks that the environment has made, and takes back what it no longer names.

A mark names the machine whose start last asked for the thing.  A start leaves the marks of the cluster's other machines
alone, because their variables may differ.  A key has its mark in its ``origin``.  The other marks are notes.

A key is revoked only if the environment has surely given it, and now gives another.  In two other cases programs may
still need it, so it gets a mark for which the leader raises an alarm: when the environment names no key any more, and
when the key is older than the marks.  `dfs user enable` confirms such a key, because it clears the origin.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress

from attrs import evolve, frozen

from dfs.client.api import Client
from dfs.client.errors import PreconditionFailed
from dfs.protocol.messages import KeyInfo, NotifyTarget, Public, PublicPolicy, Right, Rule
from dfs.protocol.messages.imports import (
    DOUBTED_MARK,
    ENVIRONMENT_MARK,
    FORMER_MARK,
    KEYS_NOTE,
    PUBLIC_NOTE,
    WEBHOOK_NOTE,
)
from dfs.protocol.messages.public import PublicBlock
from dfs.protocol.messages.users import ADMIN


@frozen
class Marks:
    """The marks as one machine sees them.  Every call may raise DFSError.

    :ivar others: the names of the cluster's other machines.
    :ivar log: is told of all that is taken back.
    """

    machine: str
    others: Collection[str]
    log: Callable[[str], None]

    @property
    def own(self) -> str:
        return ENVIRONMENT_MARK + self.machine

    def _may_take_back(self, mark: str) -> bool:
        return mark.startswith(ENVIRONMENT_MARK) and mark.removeprefix(ENVIRONMENT_MARK) not in self.others

    async def keep_only_key(self, client: Client, access_key: str) -> None:
        """Mark this key of admin, and revoke those that earlier variables gave."""
        for key in (await client.users.get(ADMIN.name)).keys:
            if key.access_key == access_key:
                await _mark_key(client, key, self.own)
            elif self._may_take_back(key.terms.origin):
                await client.users.revoke(ADMIN.name, key.number)
                self.log(f"the access key {key.access_key} is revoked, because the environment names another one")
        await self._doubt_older_keys(client)

    async def _doubt_older_keys(self, client: Client) -> None:
        """Mark the chosen keys of admin that have no origin, once for the cluster.  Up to 0.7.0 a key of the variables
        got no mark, so it looks like one that was made by hand.
        """
        if await client.users.import_notes(KEYS_NOTE):
            return
        for key in (await client.users.get(ADMIN.name)).keys:
            if key.access_key and not (key.terms.origin or key.terms.disabled):
                await _mark_key(client, key, DOUBTED_MARK)
        await client.users.set_import_note(f"{KEYS_NOTE}checked", self.own)

    async def name_no_key(self, client: Client) -> None:
        """Mark the keys of admin that earlier variables gave, for a start whose variables give none."""
        for key in (await client.users.get(ADMIN.name)).keys:
            if self._may_take_back(key.terms.origin):
                await _mark_key(client, key, FORMER_MARK)

    async def keep_only_public(self, client: Client, buckets: Collection[str]) -> None:
        """Mark these public buckets, and make private those that earlier variables made public."""
        await self._keep_only(client, PUBLIC_NOTE, buckets, self._make_private)

    async def keep_only_webhooks(self, client: Client, names: Collection[str]) -> None:
        """Mark the webhooks of these names, and remove those that earlier variables added."""
        await self._keep_only(client, WEBHOOK_NOTE, names, self._remove_webhook)

    async def _keep_only(
        self, client: Client, kind: str, names: Collection[str], take_back: Callable[[Client, str], Awaitable[None]]
    ) -> None:
        marks = await client.users.import_notes(kind)
        for name in names:
            if marks.get(name) != self.own:
                await client.users.set_import_note(kind + name, self.own)
        for name, mark in marks.items():
            if name not in names and self._may_take_back(mark):
                await take_back(client, name)
                await client.users.set_import_note(kind + name, "")

    async def _make_private(self, client: Client, bucket: str) -> None:
        folder = f"{bucket}/"
        public = (await client.folders.info(folder)).settings.public
        if _opens(public.rules(folder), folder):
            rest = _narrowed(public, folder)
            await client.users.set_public_policy(folder, rest, acl=0)
            state = "public only in parts" if Public(rest).rules(folder) else "private"
            self.log(f"the bucket {bucket} is {state} now, because DFS_BUCKETS no longer has {bucket}:public")

    async def _remove_webhook(self, client: Client, name: str) -> None:
        """Remove a webhook, and first the rules that name it."""
        for folder in [usage.folder async for usage in client.folders.usage() if usage.folder]:
            rules = await client.notify.rules(folder)
            if any(rule.target == name for rule in rules):
                await client.notify.set_rules(folder, [rule for rule in rules if rule.target != name])
                self.log(f"the rules that sent the events of {folder} to the webhook {name} are removed")
        await client.notify.remove(NotifyTarget("", name=name))
        self.log(f"the webhook {name} is removed, because the environment no longer names it")


async def _mark_key(client: Client, key: KeyInfo, origin: str) -> None:
    if key.terms.origin != origin:
        settings = await client.users.key_settings(key)
        marked = evolve(settings, terms=evolve(settings.terms, origin=origin))
        with suppress(PreconditionFailed):  # a machine that starts at the same time has marked or replaced it
            await client.users.change_key(ADMIN.name, key, marked)


async def is_public(client: Client, bucket: str) -> bool:
    """Whether anyone may read the whole bucket."""
    return _opens(await client.users.public(), f"{bucket}/")


def _opens(rules: Iterable[Rule], folder: str) -> bool:
    return any(rule.prefix == folder and rule.rights & Right.READ for rule in rules)


def _narrowed(public: Public, folder: str) -> PublicPolicy:
    """A bucket's policy without what opens the whole bucket.  Its denials and its public prefixes stay."""
    policy = public.policy
    if public.block & PublicBlock.NEW_POLICIES:  # which would refuse all that is public
        return PublicPolicy(statements=policy.denials, binds_keys=policy.binds_keys)

    rules = tuple(rule for rule in policy.rules if rule.prefix != folder)
    opened_by = {each: Public(PublicPolicy(statements=(each,))).rules(folder) for each in policy.statements}
    statements = tuple(each for each, opened in opened_by.items() if all(rule.prefix != folder for rule in opened))
    return evolve(policy, rules=rules, text="", statements=statements)
