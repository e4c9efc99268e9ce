"""The scrub: every replica is read and verified in the background, so that rot is found while others are whole.

One replica at a time, a megabyte at a time.  A bad replica takes the way of every other that was read wrongly
(dfs.chunkserver.store.damage): looked at again, set aside, reported.

The order is that of the adds, newest first, and the index is ordered by chunk; so the next BATCH replicas are found by
one walk over the index, in slices, which is also when what is left of the pass is summed up.

A *pass* verifies every replica that was there when it began, the most recently written first: numbers of adds only
rise at a node, so the pass goes down from the number at its beginning, and one number says what is left.  What is
written meanwhile is first in the next pass.  A pass begins one period after the one before.

The pace: always fast enough to end within the period, as long as that is below MAX_RATE.  While clients or copies use
the disk no faster than that; else at IDLE_RATE, so that a quiet hour buys a quiet pass.  Time counts while the server
runs.

The file ``scrub`` has two slots of 512 bytes, written in turn and in place, each with a checksum.  It is not synced:
what a crash takes away is read once more.  Slot (52 bytes, the rest zero)::

    offset size
       0     1   version, 1
       1     3   magic, "DFV"
       4     4   zero
       8     8   number of the pass, from 1
      16     8   number of the last add when the pass began
      24     8   adds up to this number, inclusive, are left
      32     8   milliseconds of the pass so far
      40     8   bytes verified in the pass
      48     4   CRC-32C of bytes 0 to 47
"""

from __future__ import annotations

import hashlib
import heapq
import struct
from collections.abc import Callable

from attrs import evolve, frozen
from crc32c import crc32c
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.chunkserver.files.reader import READ, Digest, WantedRange
from dfs.chunkserver.store.handles import ReadHandle
from dfs.chunkserver.store.store import ChunkStore
from dfs.disk.errors import NotFound
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DFSError, DiskFailed, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import ChunkRef, FileId, Generation
from dfs.runtime.interfaces import Runtime

_log = Logger()

BATCH = 4096
"""Replicas chosen by one walk over the index."""

SLICE = 2048
"""Records of the index looked at in one turn of the reactor."""

STEP = 1.0
"""Longest wait in seconds before the pace is asked for anew."""

SAVE_INTERVAL = 60.0

WAIT = 60.0
"""Longest wait in seconds between two passes, and the wait after a disk's error."""


VERSION = 1
MAGIC = b"DFV"
SLOT = 512
_SLOT = struct.Struct(">B3s4xQQQQQ")

IDLE_RATE = 8 << 20
"""Bytes/s while nobody else uses the disk."""

MAX_RATE = 64 << 20
"""Bytes/s at most, also where the period is too short for what there is."""

MARGIN = 0.9
"""Of the period: the pass aims at its end a little before."""


@frozen
class ScrubPass:
    """``top``: adds above it belong to the next pass.  ``left``: adds up to it are still to be verified, 0 when the
    pass is done.  ``elapsed`` in seconds, ``done`` in bytes."""

    number: int
    top: int
    left: int
    elapsed: float
    done: int

    def verified(self, number: int, length: int) -> ScrubPass:
        """The replica of that add was verified, or is gone: all above it too."""
        return evolve(self, left=number - 1, done=self.done + length)

    def next(self, top: int) -> ScrubPass:
        """The pass after this one."""
        return ScrubPass(self.number + 1, top, top, 0.0, 0)


def rate(remaining: int, elapsed: float, period: float, busy: bool) -> float:
    """Bytes/s for ``remaining`` bytes of a pass that has gone on for ``elapsed`` seconds; above 0."""
    needed = max(1.0, remaining / max(1.0, period * MARGIN - elapsed))
    return min(float(MAX_RATE), needed if busy else max(needed, float(IDLE_RATE)))


def encode_slot(state: ScrubPass) -> bytes:
    """One slot's 512 bytes."""
    body = _SLOT.pack(VERSION, MAGIC, state.number, state.top, state.left, round(state.elapsed * 1000), state.done)
    return (body + crc32c(body).to_bytes(4, "big")).ljust(SLOT, b"\0")


def decode_slot(content: bytes) -> ScrubPass | None:
    """The pass in a slot, or None if it is no valid slot."""
    body = content[: _SLOT.size]
    if len(content) < SLOT or crc32c(body).to_bytes(4, "big") != content[_SLOT.size : _SLOT.size + 4]:
        return None
    version, magic, number, top, left, elapsed_ms, done = _SLOT.unpack(body)
    return ScrubPass(number, top, left, elapsed_ms / 1000, done) if (version, magic) == (VERSION, MAGIC) else None


def load(disk: IDisk, path: str) -> tuple[ScrubPass | None, int]:
    """The newer pass on disk, None where there is none, and the slot to write next; blocking.  Raises DiskError."""
    try:
        file = disk.open(path, writable=False)
    except NotFound:
        return None, 0
    try:
        slots = [decode_slot(file.pread(SLOT, offset)) for offset in (0, SLOT)]
    finally:
        file.close()
    found = [(state.number, state.elapsed, at) for at, state in enumerate(slots) if state is not None]
    newest = max(found)[2] if found else 1
    return slots[newest], 1 - newest


def save(disk: IDisk, path: str, state: ScrubPass, slot: int) -> None:
    """Write a slot; blocking.  Raises DiskError."""
    file = disk.open(path, create=True)
    try:
        file.pwrite([encode_slot(state)], slot * SLOT)
    finally:
        file.close()


class Scrubber:
    """:param period: seconds from one pass to the next.
    :param busy: whether others use the disk now.
    :ivar state: the pass as it stands; None until its file was read.
    """

    def __init__(self, runtime: Runtime, store: ChunkStore, period: float, busy: Callable[[], bool]) -> None:
        self.state: ScrubPass | None = None
        self._store, self._period, self._busy = store, period, busy
        self._clock = runtime.reactor
        self._path = store.disk.layout.scrub
        self._slot = 0
        self._remaining = 0
        self._counted = self._saved = 0.0
        self._running = False
        self._task: Deferred[None] | None = None
        self._sleep: Deferred[None] | None = None
        self._timer: IDelayedCall | None = None

    @property
    def progress(self) -> tuple[int, int]:
        """Bytes verified in this pass, and about how many it will be in all."""
        done = 0 if self.state is None else self.state.done
        return done, done + self._remaining

    def start(self) -> None:
        """Go on where the process before stopped."""
        self._running = True
        self._task = Deferred.fromCoroutine(self._run())

    async def stop(self) -> None:
        """No read begins after this; fires when the last one ended and the cursor is saved."""
        self._running = False
        self._wake()
        if self._task is not None:
            await self._task

    async def _run(self) -> None:
        try:
            loaded, self._slot = await self._store.disk.run(load, self._store.disk.files, self._path)
        except DFSError as error:
            _log.warn("the scrub cannot read its saved position, so it starts from the beginning: {error}", error=error)
            loaded = None
        self.state = loaded or ScrubPass(0, 0, 0, self._period, 0).next(self._store.numbers.as_of)
        self._counted = self._saved = self._clock.seconds()
        while self._running:
            try:
                await self._round()
            except DFSError as error:
                _log.warn("the scrub waits after an error: {error}", error=error)
                await self._wait(WAIT)
            except Exception:  # noqa: BLE001 - a defect must not end the scrub for good
                _log.failure("a round of the scrub failed")
                await self._wait(WAIT)
        await self._save()

    async def _round(self) -> None:
        """One batch, or a wait for the next pass."""
        state = self._count()
        batch = await self._choose(state.left)
        if not self._running:
            return
        if not batch:
            if state.left:
                _log.info("scrub: pass {number} is done, {bytes} bytes verified", number=state.number, bytes=state.done)
                self.state = state = evolve(state, left=0)
                await self._save()
            if state.elapsed >= self._period:
                self.state = state.next(self._store.numbers.as_of)
                return
            await self._wait(min(WAIT, self._period - state.elapsed))
            await self._save_if_due()
            return
        for held in batch:
            if not self._running:
                return
            await self._scrub(held)
            if not self._running:
                return
            state = self._count()
            self.state = state.verified(held.number, held.length)
            self._remaining = max(0, self._remaining - held.length)
            await self._save_if_due()

    def _count(self) -> ScrubPass:
        """Add the time since the last call to the pass."""
        assert self.state is not None
        now = self._clock.seconds()
        self.state = evolve(self.state, elapsed=self.state.elapsed + now - self._counted)
        self._counted = now
        return self.state

    async def _choose(self, highest: int) -> list[HeldReplica]:
        """The newest replicas at or below a number, newest first; sums up what is left on the way."""
        chosen: list[tuple[int, int, int, int]] = []
        remaining, after = 0, b""
        while self._running and highest and after != b"\xff" * 12:
            replicas, after = self._store.index.page(after, SLICE)
            for held in replicas:
                if held.number > highest:
                    continue
                remaining += held.length
                one = (held.number, held.file_id, held.index, held.generation)
                if len(chosen) < BATCH:
                    heapq.heappush(chosen, one)
                elif one > chosen[0]:
                    heapq.heapreplace(chosen, one)
            await self._wait(0.0)
        self._remaining = remaining
        refs = (ChunkRef(FileId(file_id), at, Generation(made)) for _, file_id, at, made in sorted(chosen)[::-1])
        found = [held for held in map(self._store.index.get, refs) if held is not None]
        return found if found or not chosen else await self._choose(highest)  # all of them were deleted meanwhile

    async def _scrub(self, held: HeldReplica) -> None:
        """Verify one replica.  What is bad was told when this returns; what is deleted meanwhile is no matter."""
        ref = ChunkRef(held.file_id, held.index, held.generation)
        if self._store.index.get(ref) != held:
            return
        digest = hashlib.sha256()
        try:
            reading = await self._store.open_reader(ref, WantedRange(0, held.length, digest, from_disk=True))
            try:
                await self._read(ref, reading, digest)
            finally:
                reading.close()
        except (ReplicaCorrupt, ReplicaNotFound):
            return  # told by the store
        except DiskFailed as error:
            _log.warn("the scrub skips {ref}: {error}", ref=ref, error=error)
            await self._wait(STEP)

    async def _read(self, ref: ChunkRef, reading: ReadHandle, digest: Digest) -> None:
        length = reading.footer.length
        for offset in range(0, length, READ):
            if not self._running:
                return
            await reading.read(offset, READ, digest)
            await self._pay(min(READ, length - offset))
        if self._running and digest.digest() != reading.footer.sha256:
            await self._store.damage.look_again(ref, "the bytes on disk do not match the SHA-256 of the footer")

    async def _pay(self, length: int) -> None:
        """Wait as long as ``length`` bytes take at the present pace, which may change meanwhile."""
        debt = float(length)
        while debt > 0 and self._running:
            speed = rate(self._remaining, self._count().elapsed, self._period, self._busy())
            before = self._clock.seconds()
            await self._wait(min(debt / speed, STEP))
            debt -= max(1.0, speed * (self._clock.seconds() - before))

    async def _save_if_due(self) -> None:
        if self._clock.seconds() - self._saved >= SAVE_INTERVAL:
            await self._save()

    async def _save(self) -> None:
        """Now and then, and at the end; a cursor that cannot be written costs a second reading and no more."""
        self._saved, slot = self._clock.seconds(), self._slot
        self._slot = 1 - slot
        try:
            await self._store.disk.run(save, self._store.disk.files, self._path, self._count(), slot)
        except DFSError as error:
            _log.warn("the position of the scrub cannot be saved: {error}", error=error)

    async def _wait(self, seconds: float) -> None:
        if self._running:
            self._sleep = Deferred()
            self._timer = self._clock.callLater(seconds, self._wake)
            await self._sleep

    def _wake(self) -> None:
        timer, self._timer = self._timer, None
        if timer is not None and timer.active():
            timer.cancel()
        sleep, self._sleep = self._sleep, None
        if sleep is not None:
            sleep.callback(None)
