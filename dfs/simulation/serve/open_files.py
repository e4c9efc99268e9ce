"""The owner's programs, which keep a database and a log open on a mount.  They edit, append, copy, sync and close.

They send what a mount sends.  Each file must always have a state that it really had, and none older than the last one
that was acknowledged.  That holds only where no drive is put back, so only ordinary seeds have these programs.
"""

from collections import Counter
from collections.abc import Awaitable, Mapping
from contextlib import suppress

from attrs import Factory, define

from dfs.client.api import Client
from dfs.client.errors import DFSError, FileNotFound
from dfs.client.parts.edits import Edit, Shared
from dfs.protocol.messages import FileInfo, Source
from dfs.protocol.values import Draft, Properties, StoreReason
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.dice import Dice

DATABASE = "open/database"
LOG = "open/log"
COPY = "open/copy"
DATABASE_LENGTH = 70_000
PAGE = 4096


@define
class OpenFile:
    """What a program knows of its file.

    :ivar states: the last one that was acknowledged or read, and those whose stores have failed since.  None stands for
        no file.
    :ivar has_draft: its last store was a draft.
    """

    states: list[bytes | None] = Factory(lambda: [None])
    has_draft: bool = False

    def draft(self, dice: Dice) -> Draft:
        """How to mark the next store.  Now and then the mount was killed before it, and has opened the file anew."""
        reason = dice.weighted([(StoreReason.SYNCED, 4.0), (StoreReason.UNASKED, 1.0), (StoreReason.CLOSED, 1.0)])
        draft = Draft(reason, self.has_draft and not dice.chance(0.1))
        self.has_draft = reason is not StoreReason.CLOSED
        return draft


class Programs:
    """The programs of one run.

    :param operations: counts what was acknowledged.
    """

    def __init__(self, owner: Owner, operations: Counter[str]) -> None:
        self._owner = owner
        self._operations = operations
        self.files = {name: OpenFile() for name in (DATABASE, LOG, COPY)}
        self.violations: list[str] = []

    async def work(self, machine: ServedMachine, dice: Dice) -> None:
        """Make a few changes, unless one fails."""
        with suppress(DFSError):
            async with self._owner.client(machine) as client:
                for _ in range(dice.pick([1, 2, 4])):
                    await dice.pick([self._edit, self._edit, self._append, self._copy, self._close])(client, dice)

    def check_end(self, found: Mapping[str, bytes | Exception]) -> None:
        """Check the files of a cluster at rest."""
        for name in self.files:
            content = found.get(name)
            if isinstance(content, Exception):
                self.violations.append(f"{name} cannot be read: {content}")
            else:
                self._check(name, content)

    def _check(self, name: str, content: bytes | None) -> None:
        states = self.files[name].states
        if content in states:
            del states[: states.index(content)]
        else:
            self.violations.append(f"{name} has a state that it never had, or one from before its last store")

    async def _read(self, client: Client, name: str) -> tuple[FileInfo | None, bytes]:
        """Read a file and check it.  Raises DFSError."""
        try:
            file = await client.open(name)
        except FileNotFound:
            self._check(name, None)
            return None, b""
        content = await file.read()
        self._check(name, content)
        return file.info, content

    async def _store(self, name: str, content: bytes, storing: Awaitable[object], operation: str) -> None:
        """Await a store whose condition is the state that was just read.  Raises DFSError."""
        file = self.files[name]
        file.states.append(content)
        await storing
        file.states = [content]
        self._operations[operation] += 1

    async def _edit(self, client: Client, dice: Dice) -> None:
        """Overwrite a page of the database, or punch a hole."""
        info, old = await self._read(client, DATABASE)
        draft = self.files[DATABASE].draft(dice)
        if info is None:
            new = dice.content(DATABASE_LENGTH)
            return await self._store(DATABASE, new, client.upload(new, DATABASE, draft=draft), "upload")

        start = dice.below(len(old) - PAGE)
        end = start + PAGE
        holes = [(start, end)] if dice.chance(0.2) else []
        new = old[:start] + (bytes(PAGE) if holes else dice.content(PAGE)) + old[end:]

        async def source(first: int, last: int) -> bytes:
            return new[first:last]

        shared = [Shared(first, last, info, first) for first, last in ((0, start), (end, len(old))) if first < last]
        edit = Edit(DATABASE, info.file_id, len(new), shared, source, Properties(), holes=holes, draft=draft)
        await self._store(DATABASE, new, client.store_edit(edit), "edit")

    async def _append(self, client: Client, dice: Dice) -> None:
        """Append a line, unless one is in doubt.  An append has no condition, so that one could land later."""
        await self._read(client, LOG)
        file = self.files[LOG]
        if len(file.states) > 1:
            return
        line = dice.content(100)
        storing = client.upload(line, LOG, append=True, draft=file.draft(dice))
        await self._store(LOG, (file.states[0] or b"") + line, storing, "append")

    async def _copy(self, client: Client, dice: Dice) -> None:
        name = dice.pick([DATABASE, LOG])
        source, content = await self._read(client, name)
        former, _ = await self._read(client, COPY)
        if source is not None:
            copying = client.copy(Source(name, source.file_id), COPY, if_version=former and former.file_id)
            await self._store(COPY, content, copying, "copy")

    async def _close(self, client: Client, dice: Dice) -> None:
        """Close a file that has no new bytes."""
        name = dice.pick([DATABASE, LOG])
        info, _ = await self._read(client, name)
        self.files[name].has_draft = False
        if info is not None:
            await client.close_draft(name, info.file_id)
