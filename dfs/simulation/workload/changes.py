"""Clients that change a few shared files: they replace, append, edit, copy, compose, send parts, set properties,
delete and restore, with and without conditions. :mod:`dfs.simulation.history.versions` checks the answers.
"""

from collections.abc import Callable, Coroutine
from contextlib import suppress
from itertools import count, pairwise
from typing import Any, Protocol

from attrs import evolve
from zope.interface import implementer

from dfs.client import Client, Properties, Source
from dfs.client.errors import DFSError, FileExists, FileGone, FileNotFound, PreconditionFailed, UploadGone
from dfs.client.parts.edits import Edit, Shared
from dfs.client.small.transfer import HeldSource
from dfs.client.upload.sources import ChunkBody, IReceivingSource
from dfs.metaserver.tables import merges
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.values import CHUNK_SIZE
from dfs.runtime.concurrency import pause
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.history.versions import CHANGING, Condition, Effect, State, Version, VersionHistory
from dfs.simulation.world.dice import Dice

NAMES = [f"{CHANGING}/{number}" for number in range(3)]
LONGEST_SOURCE = 100_000
REMEMBERED = 200  # versions
REFUSALS = (FileExists, FileNotFound, PreconditionFailed)

type Act = Callable[[Client, Dice, str], Coroutine[Any, Any, None]]


class Work(Protocol):
    """A kind of work that several clients do at the same moment, every ``period`` seconds, so that they race."""

    period: float

    def draw(self, dice: Dice) -> tuple[Act, str]:
        """Choose the next action at random, and the name that it works on."""

    async def read(self, files: Client, name: str) -> None:
        """Read a name after an action on it."""

    async def finish(self, files: Client) -> None:
        """Read everything after the faults have ended, and check the recorded history."""


@implementer(IReceivingSource)
class Received(HeldSource):
    """A part as a gateway hands over a long one, so that it takes that route (:mod:`dfs.client.small.long_part`)."""

    async def choose_chunk_size(self, large: int) -> int:
        return CHUNK_SIZE

    def receive_ahead(self) -> None:
        """Do nothing: it has all of its bytes."""

    def stored(self, body: ChunkBody) -> None:
        """Do nothing: it has no temporary file."""


def always(state: object) -> bool:
    return True


def is_absent(state: State) -> bool:
    return state is None


class Changes:
    """The :class:`Work` of clients that change shared files.  ``violated`` is called with each violation."""

    period = 1.0

    def __init__(self, faults: FaultContext, violated: Callable[[str], None]) -> None:
        self.history = VersionHistory[State](None)
        self._faults = faults
        self._violated = violated
        self._stamps = count(1)
        self._versions: dict[int, Version] = {}  # that were read, by file id
        self._latest: dict[str, tuple[int, Version]] = {}  # that was read, by name

    def draw(self, dice: Dice) -> tuple[Act, str]:
        acts = [self.replace, self.append, self.append, self.compose, self.parts, self.set, self.remove, self.restore]
        return dice.pick([*acts, self.read_on, self.edit, self.edit]), dice.pick(NAMES)

    async def finish(self, files: Client) -> None:
        for name in NAMES:
            try:
                await self.read(files, name)
            except DFSError as error:
                self._violated(f"{name!r} could not be read after all was well again: {error}")
        for message in self.history.violations():
            self._violated(message)

    async def read(self, files: Client, name: str) -> None:
        look = self.history.begin(name, "read", always)
        try:
            file = await files.open(name, length=MAX_SMALL if look.began % 2 else None)
        except FileNotFound:
            self.history.saw(look, "nothing", is_absent)
            return
        properties = file.info.properties or Properties()
        file_id = file.info.file_id
        found = Version(int(properties.content_type or 0), await file.read(), properties.mode)
        text = f"{found.stamp}, {len(found.content)} bytes, mode {found.mode}"
        self.history.saw(look, text, lambda state: state in (found, evolve(found, mode=None)))
        if not found.is_in(self._versions.setdefault(file_id, found)):
            self._violated(f"version {file_id:x} of {name!r} was other bytes before")
        if len(self._versions) > REMEMBERED:
            del self._versions[next(iter(self._versions))]
        self._latest[name] = file_id, found

    # ---- the acts

    async def replace(self, files: Client, dice: Dice, name: str) -> None:
        options, condition = self._condition(dice, name)
        new = Version(next(self._stamps), _content(dice))
        upload = files.upload(new.content, name, properties=lambda: _stamped(new.stamp), **options)
        await self._change(name, f"replace {new.stamp} {options}", upload, condition, lambda _: new)

    async def append(self, files: Client, dice: Dice, name: str) -> None:
        """Append once, or in half of the cases so many lines that one of them merges the others."""
        await self._append(files, name, dice.content(8) + _content(dice))
        for _ in range(dice.pick([0, merges.MIN_PIECES + 1])):
            await self._append(files, name, dice.content(8))

    async def _append(self, files: Client, name: str, content: bytes) -> None:
        new = Version(next(self._stamps), content)

        def grow(state: State) -> State:
            return new if state is None else evolve(state, content=state.content + new.content)

        upload = files.upload(new.content, name, properties=_stamped(new.stamp), append=True)
        await self._change(name, f"append {new.stamp}, {len(new.content)} bytes", upload, always, grow)

    async def compose(self, files: Client, dice: Dice, name: str) -> None:
        if not self._latest:
            return
        sources, contents = zip(*(self._source(dice) for _ in range(dice.pick([1, 1, 3]))), strict=True)
        options, condition = self._condition(dice, name)
        new = Version(next(self._stamps), b"".join(contents))
        composing = files.compose(sources, name, properties=_stamped(new.stamp), **options)
        await self._change(name, f"compose {new.stamp} {options}", composing, condition, lambda _: new, FileExists)

    async def parts(self, files: Client, dice: Dice, name: str) -> None:
        multipart = files.multipart
        stamp = next(self._stamps)
        is_received = self._faults.cluster.settings.short_circuit and stamp % 2 == 0
        parts = {}
        upload = await multipart.begin(name, _stamped(stamp))
        for number in [1 + dice.below(3) for _ in range(3)]:
            if self._latest and dice.chance(0.3):
                source, content = self._source(dice)
                parts[number] = await multipart.copy_part(upload, number, source), content
            else:
                content = _content(dice)
                given = Received(content) if is_received else content
                parts[number] = await multipart.upload_part(upload, number, given), content
        if dice.chance(0.8):
            chosen, contents = zip(*parts.values(), strict=True)
            options, condition = self._condition(dice, name)
            new = Version(stamp, b"".join(contents))
            completing = multipart.complete(upload, chosen, **options)
            first = await self._change(name, f"complete {stamp} {options}", completing, condition, lambda _: new)
            if await multipart.complete(upload, chosen, **options) != first:
                self._violated(f"upload {upload.upload_id:x} was completed twice")
        with suppress(UploadGone):
            await multipart.abort(upload)

    async def edit(self, files: Client, dice: Dice, name: str) -> None:
        """Overwrite a few ranges of a file, and perhaps shorten it or punch a hole, as a mount does."""
        await self.read(files, name)
        info = await files.stat(name)
        seen = self._versions.get(info.file_id)
        if seen is None or not seen.content:
            return
        size = dice.pick([info.size, info.size, 1 + dice.below(info.size)])
        content = bytearray(seen.content[:size])
        shared = []
        holes = []
        for turn, (start, end) in enumerate(pairwise(sorted({0, size, *(dice.below(size) for _ in range(4))}))):
            if turn == 3 and end % 2:
                content[start:end] = bytes(end - start)
                holes.append((start, end))
            elif turn % 2:
                content[start:end] = dice.content(end - start)
            else:
                shared.append(Shared(start, end, info, start))
        new = Version(next(self._stamps), bytes(content))

        async def source(start: int, end: int) -> bytes:
            return new.content[start:end]

        storing = files.store_edit(Edit(name, info.file_id, size, shared, source, _stamped(new.stamp), holes=holes))
        await self._change(name, f"edit {new.stamp}", storing, seen.is_in, lambda _: new)

    async def set(self, files: Client, dice: Dice, name: str) -> None:
        if name in self._latest:
            file_id, seen = self._latest[name]
            mode = 1 + dice.below(0o777)
            setting = files.set_properties(name, _stamped(seen.stamp, mode), if_version=file_id)
            await self._change(name, f"set {mode}", setting, seen.is_in, lambda _: evolve(seen, mode=mode))

    async def remove(self, files: Client, dice: Dice, name: str) -> None:
        if name in self._latest:
            file_id, seen = self._latest[name]
            await self._change(name, "delete", files.delete(name, if_version=file_id), seen.is_in, lambda _: None)

    async def restore(self, files: Client, dice: Dice, name: str) -> None:
        waiting = [each.info.file_id async for each in files.trash()]
        if known := [(file_id, self._versions[file_id]) for file_id in waiting if file_id in self._versions]:
            file_id, seen = dice.pick(known)
            with suppress(*REFUSALS):
                await self.remove(files, dice, name)
            restoring = files.restore(file_id, name)
            back = evolve(seen, mode=None)
            await self._change(name, f"restore {back.stamp}", restoring, is_absent, lambda _: back, FileExists)

    async def read_on(self, files: Client, dice: Dice, name: str) -> None:
        """Open a file, replace or delete it, and then read a range of the open file.  Only a full disk may cut its
        grace period short.
        """
        clock = self._faults.world.clock
        grace = self._faults.cluster.settings.keep_deleted / 2  # clocks drift
        await self.read(files, name)
        began = clock.now
        file = await files.open(name)
        if (seen := self._versions.get(file.info.file_id)) is None:
            return
        await dice.pick([self.replace, self.remove])(files, dice, name)
        await pause(files._context.runtime.reactor, dice.between(0.0, grace))
        offset = dice.below(file.size + 1)
        length = 1 + dice.below(file.size + 1)
        try:
            if await file.read_range(offset, length) != seen.content[offset : offset + length]:
                self._violated(f"a reader of {name!r} got other bytes than those that it opened")
        except FileGone, FileNotFound:
            if clock.now - began < grace and not self._faults.counts["full disk"]:
                self._violated(f"a reader lost {name!r} {clock.now - began:.1f} s after it opened it")
            raise

    # ---- parts of these

    def _condition(self, dice: Dice, name: str) -> tuple[dict[str, Any], Condition]:
        """Choose the condition of a write at random.  Returns its keyword arguments, and the same condition for the
        model.
        """
        if name in self._latest and dice.chance(0.5):
            file_id, seen = self._latest[name]
            return {"if_version": file_id}, seen.is_in
        return ({"replace": True}, always) if dice.chance(0.7) else ({}, is_absent)

    def _source(self, dice: Dice) -> tuple[Source, bytes]:
        """Choose a version that was read before, or a range of it, as the source of a change.  Returns it with its
        bytes.
        """
        name = dice.pick(list(self._latest))
        file_id, seen = self._latest[name]
        offset = dice.pick([0, dice.below(len(seen.content) + 1)])
        content = seen.content[offset : offset + LONGEST_SOURCE]
        return Source(name, file_id, offset, len(content)), content

    async def _change(
        self,
        name: str,
        text: str,
        doing: Coroutine[Any, Any, Any],
        condition: Condition,
        effect: Effect,
        of_name: type[DFSError] = DFSError,
    ) -> Any:
        """Carry out a change, and record it in the history.  A refusal has no effect; one of the class ``of_name`` also
        says that the condition failed.
        """
        change = self.history.begin(name, text, condition, effect)
        try:
            result = await doing
        except REFUSALS as error:
            found = (lambda state: not condition(state)) if isinstance(error, of_name) else always
            self.history.saw(change, type(error).__name__, found)
            raise
        self.history.done(change)
        return result


def _content(dice: Dice) -> bytes:
    return dice.content(dice.pick([0, 5, 5, 300, MAX_SMALL + 1]))


def _stamped(stamp: int, mode: int = 0) -> Properties:
    return Properties(mode=mode, content_type=str(stamp))
