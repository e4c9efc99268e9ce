"""Marks the keys, public buckets and webhooks that the environment has made, and takes back what it no longer names.

A mark names the machine whose start last asked for the thing.  A start leaves the marks of the cluster's other machines
alone, because their variables may differ.  A key has its mark in its ``origin``.  The other marks are notes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress

from attrs import evolve, frozen

from dfs.client.api import Client
from dfs.client.errors import PreconditionFailed
from dfs.protocol.messages import KeyInfo, NotifyTarget, Right
from dfs.protocol.messages.imports import PUBLIC_NOTE, WEBHOOK_NOTE
from dfs.protocol.messages.users import ADMIN

MARK = "environment of "  # and the name of a machine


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
        return MARK + self.machine

    def _may_take_back(self, mark: str) -> bool:
        return mark.startswith(MARK) and mark.removeprefix(MARK) not in self.others

    async def keep_only_key(self, client: Client, access_key: str) -> None:
        """Mark this key of admin, and revoke those that earlier variables gave."""
        for key in (await client.users.get(ADMIN.name)).keys:
            if key.access_key == access_key:
                await self._mark_key(client, key)
            elif self._may_take_back(key.terms.origin):
                await client.users.revoke(ADMIN.name, key.number)
                self.log(f"the access key {key.access_key} is revoked, because the environment names another one")

    async def _mark_key(self, client: Client, key: KeyInfo) -> None:
        if key.terms.origin != self.own:
            settings = await client.users.key_settings(key)
            marked = evolve(settings, terms=evolve(settings.terms, origin=self.own))
            with suppress(PreconditionFailed):  # a machine that starts at the same time has marked or replaced it
                await client.users.change_key(ADMIN.name, key, marked)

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
        if await is_public(client, bucket):
            await client.users.set_public(f"{bucket}/", 0)
            self.log(f"the bucket {bucket} is private now, because DFS_BUCKETS no longer has {bucket}:public")

    async def _remove_webhook(self, client: Client, name: str) -> None:
        """Remove a webhook, and first the rules that name it."""
        for folder in [usage.folder async for usage in client.folders.usage() if usage.folder]:
            rules = await client.notify.rules(folder)
            if any(rule.target == name for rule in rules):
                await client.notify.set_rules(folder, [rule for rule in rules if rule.target != name])
                self.log(f"the rules that sent the events of {folder} to the webhook {name} are removed")
        await client.notify.remove(NotifyTarget("", name=name))
        self.log(f"the webhook {name} is removed, because the environment no longer names it")


async def is_public(client: Client, bucket: str) -> bool:
    """Whether anyone may read the whole bucket."""
    return any(rule.prefix == f"{bucket}/" and rule.rights & Right.READ for rule in await client.users.public())
