"""Counts a disk's errors and damaged replicas, and remembers when its last scrub ended.

The counts lie on the disk that they describe, in the file ``stats``.  So they outlast restarts and changes of the
leader, and move with the disk to another machine.  The file is written only after the disk has erred or was scrubbed,
so it wakes no disk.  It holds a version byte, DiskStats, and a CRC-32C of both.

Without a valid file the counts begin at zero, and ``since_ms`` says when.
"""

from collections.abc import Callable

from attrs import evolve
from crc32c import crc32c
from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store.disk import StoreDisk
from dfs.codec.compile import Codec, Malformed
from dfs.disk import small_files
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.protocol.messages.health import DiskStats

_log = Logger()

VERSION = 1
_CODEC: Codec[DiskStats] = Codec(DiskStats, VERSION)


def encode(stats: DiskStats) -> bytes:
    body = _CODEC.encode(stats)
    return body + crc32c(body).to_bytes(4, "big")


def decode(content: bytes) -> DiskStats | None:
    """Decode the file ``stats``, or return None if it is damaged."""
    try:
        stats = _CODEC.decode(content[:-4])
    except Malformed:
        return None
    return stats if encode(stats) == content else None


def _read(disk: IDisk, layout: Layout) -> DiskStats | None:
    """Read the saved counts, or return None if there are none.  Blocks."""
    try:
        return decode(small_files.read_file(disk, layout.stats))
    except NotFound:
        return None
    except DiskError as error:
        _log.warn("the counts of the disk's errors cannot be read, so they begin anew: {error}", error=error)
        return None


def _write(disk: IDisk, layout: Layout, stats: DiskStats) -> bool:
    """Replace the saved counts, and return whether that worked.  Blocks.

    A failure is not raised, because it would count as an error and cause the next write.
    """
    try:
        small_files.write_draft(disk, layout.stats, encode(stats))
        small_files.publish(disk, layout.stats)
    except DiskError as error:
        _log.info("the counts of the disk's errors were not saved: {error}", error=error)
        return False
    return True


class StatsKeeper:
    """Keeps the DiskStats of one disk.  Until :meth:`open` it neither reads nor writes the file.

    :ivar current: the counts, with those that are not saved yet.
    """

    def __init__(self, disk: StoreDisk, wall_time: Callable[[], float]) -> None:
        self._disk = disk
        self._wall_time = wall_time
        self.current = DiskStats(since_ms=self._now_ms())
        self._saved: DiskStats | None = None  # None while it is not open
        self._writing: Deferred[None] = succeed(None)

    async def open(self) -> None:
        """Read the saved counts, and add what this start has found so far."""
        saved: DiskStats | None = await self._disk.with_files(_read)
        found = self.current
        self._saved = saved or DiskStats(found.since_ms)
        self._set(
            evolve(self._saved, errors=self._saved.errors + found.errors, damaged=self._saved.damaged + found.damaged)
        )

    async def close(self) -> None:
        """Wait for the write in progress, and try once more to save what an earlier write could not."""
        await self._writing
        await self._save()

    def count_error(self) -> None:
        self._set(evolve(self.current, errors=self.current.errors + 1))

    def count_damaged(self, replicas: int = 1) -> None:
        self._set(evolve(self.current, damaged=self.current.damaged + replicas))

    def scrub_ended(self) -> None:
        self._set(evolve(self.current, scrub_ended_ms=self._now_ms()))

    def _now_ms(self) -> int:
        return max(0, int(self._wall_time() * 1000))

    def _set(self, stats: DiskStats) -> None:
        self.current = stats
        if self._writing.called:
            self._writing = Deferred.fromCoroutine(self._save())

    async def _save(self) -> None:
        """Write until the file is current.  After a failure, the next change or the stop tries again."""
        while self._saved not in (None, self.current) and not self._disk.failure:
            stats = self.current
            if not await self._disk.with_files(_write, stats):
                return
            self._saved = stats
