"""Scrubbing: every replica is verified in the background, so that bit rot is found while other replicas are intact.

One replica at a time, a megabyte at a time.  A bad replica takes the way of every other that was read wrongly
(dfs.chunkserver.store.damage): read again, quarantined, reported.

A *pass* verifies every replica that was there when it began, in the order of the index, so one position says what is
left.  What is written meanwhile belongs to the next pass, which begins one period after this one began.  Between two
passes the scrub neither reads nor writes, so that the disk can spin down.

The pace: always fast enough to end within the period, as long as that is below MAX_RATE.  While clients or copies use
the disk no faster than that; else at IDLE_RATE, so that the pass ends early.  Seeks count as the bytes that the disk
could have read meanwhile.  Within a pass time counts while the server runs; between passes it counts always.

The file ``scrub`` has two slots of 512 bytes, written in turn and in place, each with a checksum.  It is not synced:
what a crash takes away is read once more.  Slot (64 bytes, the rest zero)::

    offset size
       0     1   version, 2
       1     3   magic, "DFV"
       4     4   zero
       8     8   number of the pass, from 1
      16     8   number of the last add that belongs to the pass
      24    12   file id and index up to which it has come; 12 x ff when it is done
      36     8   milliseconds of the pass so far
      44     8   bytes verified in the pass
      52     8   when the slot was written, in milliseconds since 1970
      60     4   CRC-32C of bytes 0 to 59

Version 1 went down by the numbers of adds.  It has the highest number that is left (8) at offset 24, then milliseconds,
bytes and the CRC-32C.
"""

import struct
from collections.abc import Callable

from attrs import evolve, frozen
from crc32c import crc32c
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.chunkserver.files.reader import READ, WantedRange
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.store.handles import ReadHandle
from dfs.chunkserver.store.index import FIRST, LAST, ListedReplica
from dfs.chunkserver.store.store import ChunkStore
from dfs.disk.errors import NotFound
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DFSError, DiskFailed, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.values import ChunkRef
from dfs.runtime.interfaces import Runtime

_log = Logger()

BATCH_REPLICAS = 512
"""Replicas taken from the index in one turn of the reactor."""

MAX_PAUSE = 1.0
"""Longest wait in seconds before the pace is asked for anew."""

SAVE_INTERVAL = 60.0

ERROR_RETRY_DELAY = 60.0
"""Seconds to wait after a disk's error."""

VERSION = 2
MAGIC = b"DFV"
SLOT = 512
_SLOT = struct.Struct(">B3s4xQQ12sQQQ")
_SLOT_1 = struct.Struct(">B3s4xQQQQQ")

IDLE_RATE = 32 << 20
"""Bytes/s while nobody else uses the disk."""

MAX_RATE = 64 << 20
"""Bytes/s at most, also where the period is too short for what there is."""

SEEK_COST = 1 << 20
"""Bytes that a spinning disk reads in the time of one seek, about."""

NEAR_COST = 256 << 10
"""What a packed replica costs that needs no seek.  It bounds the CPU time that tiny replicas take."""

PERIOD_SHARE = 0.9
"""Of the period: the pass aims at its end a little before."""


@frozen
class ScrubPass:
    """The progress of one pass of the scrub over all replicas.  ``top``: adds above it belong to the next pass.
    ``after``: the position up to which all is verified, LAST when the pass is done.  ``elapsed`` in seconds, ``done``
    in bytes.  ``saved_ms``: the wall time of its last save.
    """

    number: int
    top: int
    after: bytes = FIRST
    elapsed: float = 0.0
    done: int = 0
    saved_ms: int = 0

    def resumed(self, now_ms: int) -> ScrubPass:
        """This state as of a restart.  The pause after a finished pass is never saved, so it is added from the wall
        clock.
        """
        if self.after != LAST or not self.saved_ms:
            return self
        return evolve(self, elapsed=self.elapsed + max(0, now_ms - self.saved_ms) / 1000)


def seek_cost(location: RecordLocation | None, former: RecordLocation | None) -> int:
    """The cost of seeking to a replica from the one read before, as the bytes that the disk could read meanwhile.  A
    file takes one seek for its inode and one for its bytes.
    """
    if location is None:
        return 2 * SEEK_COST
    is_near = (
        former is not None and former.segment == location.segment and abs(location.offset - former.offset) <= SEEK_COST
    )
    return NEAR_COST if is_near else SEEK_COST


def rate(remaining: int, elapsed: float, period: float, busy: bool) -> float:
    """The speed to scrub at, in bytes per second and above 0: enough to read ``remaining`` bytes in the rest of the
    period, but at most MAX_RATE.  A disk that is not ``busy`` gets at least IDLE_RATE.
    """
    needed = max(1.0, remaining / max(1.0, period * PERIOD_SHARE - elapsed))
    return min(float(MAX_RATE), needed if busy else max(needed, float(IDLE_RATE)))


def encode_slot(state: ScrubPass) -> bytes:
    """Encode the scrub's progress as one 512-byte slot of its file."""
    elapsed_ms = round(state.elapsed * 1000)
    body = _SLOT.pack(VERSION, MAGIC, state.number, state.top, state.after, elapsed_ms, state.done, state.saved_ms)
    return (body + crc32c(body).to_bytes(4, "big")).ljust(SLOT, b"\0")


def decode_slot(content: bytes) -> ScrubPass | None:
    """Decode the scrub's progress from one slot of its file, or return None if the slot is invalid."""
    layout = {bytes([1]) + MAGIC: _SLOT_1, bytes([VERSION]) + MAGIC: _SLOT}.get(content[:4])
    if layout is None or len(content) < SLOT:
        return None
    body = content[: layout.size]
    if crc32c(body).to_bytes(4, "big") != content[layout.size : layout.size + 4]:
        return None
    if layout is _SLOT_1:
        _, _, number, _, left, elapsed_ms, done = layout.unpack(body)
        return ScrubPass(number, left, FIRST if left else LAST, elapsed_ms / 1000, done)
    _, _, number, top, after, elapsed_ms, done, saved_ms = layout.unpack(body)
    return ScrubPass(number, top, after, elapsed_ms / 1000, done, saved_ms)


def load(disk: IDisk, path: str) -> tuple[ScrubPass | None, int]:
    """Read the scrub's saved progress (None if there is none), and the number of the slot to write next.  Blocks.
    Raises DiskError.
    """
    try:
        file = disk.open(path, writable=False)
    except NotFound:
        return None, 0
    try:
        slots = [decode_slot(file.pread(SLOT, offset)) for offset in (0, SLOT)]
    finally:
        file.close()
    found = [(state.number, state.after, state.elapsed, at) for at, state in enumerate(slots) if state is not None]
    newest = max(found)[-1] if found else 1
    return slots[newest], 1 - newest


def save(disk: IDisk, path: str, state: ScrubPass, slot: int) -> None:
    """Write the scrub's progress to one slot of its file.  Blocks.  Raises DiskError."""
    file = disk.open(path, create=True)
    try:
        file.pwrite([encode_slot(state)], slot * SLOT)
    finally:
        file.close()


class Scrubber:
    """
    Reads and verifies all replicas in the background.

    :param period: seconds from one pass to the next.
    :param busy: whether others use the disk now.
    :ivar state: the pass as it stands; None until its file was read.
    """

    def __init__(self, runtime: Runtime, store: ChunkStore, period: float, busy: Callable[[], bool]) -> None:
        self.state: ScrubPass | None = None
        self._store = store
        self._period = period
        self._busy = busy
        self._clock = runtime.reactor
        self._wall_time = runtime.wall_time
        self._path = store.disk.layout.scrub
        self._slot = 0
        self._remaining = self._seeks = 0  # bytes that are left of the pass, and the cost of its seeks; estimates
        self._location: RecordLocation | None = None  # of the packed replica that was read last
        self._counted = self._saved = 0.0
        self._running = False
        self._task: Deferred[None] | None = None
        self._sleep: Deferred[None] | None = None
        self._timer: IDelayedCall | None = None

    @property
    def progress(self) -> tuple[int, int]:
        """The bytes verified in this pass, and an estimate of the pass's total."""
        done = 0 if self.state is None else self.state.done
        return done, done + self._remaining

    def start(self) -> None:
        """Start scrubbing, from the position that the previous process saved."""
        self._running = True
        self._task = Deferred.fromCoroutine(self._run())

    async def stop(self) -> None:
        """Stop scrubbing.  Returns when the last read has ended and the cursor is saved."""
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
        self.state = loaded.resumed(self._now_ms()) if loaded else ScrubPass(1, self._store.numbers.as_of)
        self._counted = self._saved = self._clock.seconds()
        self._estimate()

        while self._running:
            try:
                await self._round()
            except DFSError as error:
                _log.warn("the scrub waits after an error: {error}", error=error)
                await self._wait(ERROR_RETRY_DELAY)
            except Exception:  # noqa: BLE001 - a defect must not end the scrub for good
                _log.failure("a round of the scrub failed")
                await self._wait(ERROR_RETRY_DELAY)
        await self._save()

    async def _round(self) -> None:
        """Scrub one batch, or wait for the next pass."""
        state = self._count()
        if state.after == LAST:
            await self._wait(max(0.0, self._period - state.elapsed))
            if self._running:
                self.state = ScrubPass(state.number + 1, self._store.numbers.as_of)
                self._counted = self._clock.seconds()
                self._estimate()
            return

        batch, upto = self._store.index.page(b"" if state.after == FIRST else state.after, BATCH_REPLICAS)
        ends = [held.position for held in batch]
        for at, held in enumerate(batch):
            if held.number > state.top:
                continue
            await self._scrub(held)
            if not self._running:
                return
            now = self._count()
            is_last = ends[at + 1 : at + 2] != [ends[at]]  # of the generations of its chunk
            self.state = evolve(now, after=ends[at] if is_last else now.after, done=now.done + held.length)
            self._remaining = max(0, self._remaining - held.length)
            if self._clock.seconds() - self._saved >= SAVE_INTERVAL:
                await self._save()
                self._estimate()

        self.state = state = evolve(self._count(), after=upto)
        if upto == LAST:
            _log.info("scrub: pass {number} is done, {bytes} bytes verified", number=state.number, bytes=state.done)
            self._store.stats.scrub_ended()
            self._estimate()
            await self._save()
        else:
            await self._wait(0.0)

    def _estimate(self) -> None:
        """Estimate the bytes and seeks that are left in this pass, from the totals of the index."""
        assert self.state is not None
        index = self._store.index
        share = index.count_above(self.state.after) / max(1, len(index))
        self._remaining = max(index.bytes - self.state.done, round(index.bytes * share)) if share else 0
        self._seeks = round(share * (index.files * 2 * SEEK_COST + (len(index) - index.files) * SEEK_COST))

    def _now_ms(self) -> int:
        return max(0, int(self._wall_time() * 1000))

    def _count(self) -> ScrubPass:
        """Add the time since the last call to the pass's elapsed time, and return the updated state."""
        assert self.state is not None
        now = self._clock.seconds()
        self.state = evolve(self.state, elapsed=self.state.elapsed + now - self._counted)
        self._counted = now
        return self.state

    async def _scrub(self, held: ListedReplica) -> None:
        """Verify one replica, and report any damage before returning.  A replica deleted meanwhile is skipped."""
        ref = held.ref
        if self._store.index.get(ref) != held:
            return
        location = self._store.index.location(ref)
        cost = seek_cost(location, self._location)
        self._location = location
        try:
            reading = await self._store.open_reader(ref, WantedRange(0, held.length, is_hashed=True, from_disk=True))
            try:
                await self._read(ref, reading, cost)
            finally:
                reading.close()
        except ReplicaCorrupt, ReplicaNotFound:
            return  # told by the store
        except DiskFailed as error:
            _log.warn("the scrub skips {ref}: {error}", ref=ref, error=error)
            await self._wait(MAX_PAUSE)
        finally:
            self._seeks = max(0, self._seeks - max(cost, SEEK_COST))

    async def _read(self, ref: ChunkRef, reading: ReadHandle, cost: int) -> None:
        length = reading.footer.length
        digest = reading.digest
        for offset in range(0, max(1, length), READ):
            if not self._running:
                return
            await reading.read(offset, READ, digest)
            await self._pay(min(READ, length - offset) + (0 if offset else cost))
        if self._running and (digest is None or digest.digest() != reading.footer.sha256):
            await self._store.damage.recheck(ref, "the bytes on disk do not match the hash in the footer")

    async def _pay(self, length: int) -> None:
        """Rate-limit the scrub: wait as long as ``length`` bytes take at the current speed, which may change
        meanwhile."""
        debt = float(length)
        while debt > 0 and self._running:
            speed = rate(self._remaining + self._seeks, self._count().elapsed, self._period, self._busy())
            before = self._clock.seconds()
            await self._wait(min(debt / speed, MAX_PAUSE))
            debt -= max(1.0, speed * (self._clock.seconds() - before))

    async def _save(self) -> None:
        """Save the cursor.  A failure is only logged, since it merely causes replicas to be read twice."""
        self._saved = self._clock.seconds()
        slot = self._slot
        self._slot = 1 - slot
        state = evolve(self._count(), saved_ms=self._now_ms())
        try:
            await self._store.disk.run(save, self._store.disk.files, self._path, state, slot)
        except DFSError as error:
            _log.warn("the position of the scrub cannot be saved: {error}", error=error)

    async def _wait(self, seconds: float) -> None:
        if self._running:
            self._sleep = Deferred()
            self._timer = self._clock.callLater(seconds, self._wake)
            await self._sleep

    def _wake(self) -> None:
        timer = self._timer
        self._timer = None
        if timer is not None and timer.active():
            timer.cancel()
        sleep = self._sleep
        self._sleep = None
        if sleep is not None:
            sleep.callback(None)
