"""Keeps the users who come back early out of the buckets that a restore has not finished.

An application would take a part of its bucket for the whole, and could change a file before it has its lock.  A
bucket's own policy cannot prevent that, because its denials limit only what the bucket gives.  So the users are put
into a group whose policy denies everything outside the finished buckets.  No policy limits an admin.

The policy is also the record of an interrupted restore: the buckets that it names are in use.  It has one name for
all backups, because the target gets another owner when the new cluster takes it over.
"""

from collections.abc import Iterable
from contextlib import suppress

from attrs import evolve

from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, FileNotFound
from dfs.protocol import messages as m
from dfs.protocol.messages.permits import ALL_ACTIONS
from dfs.protocol.patterns import Pattern, escaped
from dfs.protocol.rights.statements import as_permits, check_limits
from dfs.protocol.security.backup_keys import SavedUsers
from dfs.runtime.locks import Lock

NAME = "unfinished-restore"  # of the group and of its policy


def without_gate(saved: SavedUsers) -> SavedUsers:
    """The users of a backup, without the gate of a restore that had not ended when they were saved."""
    groups = tuple(each for each in saved.groups if each.name != NAME)
    return evolve(saved, groups=groups, policies=tuple(each for each in saved.policies if each.name != NAME))


def policy_for(buckets: Iterable[str]) -> m.NamedPolicy:
    """The policy that denies everything outside these buckets.  Raises BadRequest if they are too many."""
    patterns = tuple(f"{escaped(folder)}*" for folder in buckets)
    statements = (m.Statement(True, ALL_ACTIONS, patterns, is_negated=True, label="the restore has not ended"),)
    check_limits(statements)
    return m.NamedPolicy(NAME, denied=as_permits(statements)[1], statements=statements)


class Gate:
    """The group and the policy of one restore.  All its calls raise DFSError.

    :ivar is_up: the policy is stored.
    :ivar opened: the buckets that the users may reach.
    """

    def __init__(self, client: BaseClient) -> None:
        self._users = client.users
        self._storing = Lock()
        self.is_up = False
        self.opened: list[str] = []

    async def load(self) -> None:
        """Read what an interrupted restore has left."""
        with suppress(FileNotFound):
            statements = (await self._users.policy(NAME)).statements
            self.opened = [Pattern(text).beginning for each in statements for text in each.patterns]
            self.is_up = True

    async def put_up(self, saved: SavedUsers) -> m.Group:
        """Store the policy.  Returns the group that these users must be in before they get keys.  A user who has a key
        already is in it, or is at work in this cluster.
        """
        await self._store()
        self.is_up = True
        at_work = {each.user.name for each in await self._users.list() if each.keys}
        members = (each.user.name for each in saved.accounts if not each.user.admin)
        return m.Group(NAME, tuple(name for name in members if name not in at_work), (NAME,))

    async def open(self, folder: str) -> None:
        """Let the users into a finished bucket.  The files outside buckets, and the buckets for which the policy has no
        room, wait for the end.
        """
        if not folder:
            return
        try:
            policy_for([*self.opened, folder])
        except BadRequest:
            return
        self.opened.append(folder)
        if self.is_up:
            await self._store()

    async def _store(self) -> None:
        async with self._storing:
            await self._users.set_policy(NAME, policy_for(self.opened))

    async def take_down(self) -> None:
        """Give the users all their rights.  The policy goes last, because it is the record."""
        with suppress(FileNotFound):
            await self._users.change_group(NAME, drop=(await self._users.group(NAME)).members)
            await self._users.remove_group(NAME)
        await self._users.remove_policy(NAME)
        self.is_up = False
