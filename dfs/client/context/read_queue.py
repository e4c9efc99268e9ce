"""Reads whole copies and shards of short files from one disk of this machine (doc/adr/short-circuit.md).

A cached read takes less time than the way to a thread and back.  So the reads of one turn of the reactor share a job,
its timeout, and the opening of a segment.  A lone read waits for nobody.
"""

from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import groupby
from operator import attrgetter

from attrs import define
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.disk.read_ahead import RecordReadAhead
from dfs.protocol.digests import matches
from dfs.protocol.messages import ChunkInfo, ReplicaPlace
from dfs.runtime.interfaces import ISerialExecutor

_log = Logger()

# The first read of a job is answered with its last.  That may take a seek for each, and the hashing of all bytes.
MAX_JOB_READS = 8
MAX_JOB_LENGTH = 256 << 10


@define(eq=False)
class _Read:
    """One queued read of a copy or a shard.  The disk's thread sets ``content`` once that is verified."""

    disk: IDisk
    place: ReplicaPlace
    piece: ChunkInfo
    done: Deferred[bytes | None]
    content: bytes | None = None


class ReadQueue:
    """Batches the short-circuit reads that wait for one disk into jobs for its thread.

    :param timeout: seconds for which a read waits.
    :param on_trouble: called with the reason after an error or a timeout.
    :ivar depth: the reads that the disk has not answered, also those that have timed out.
    """

    def __init__(
        self, reactor: IReactorTime, executor: ISerialExecutor, timeout: float, on_trouble: Callable[[object], None]
    ) -> None:
        self.depth = 0
        self._reactor = reactor
        self._executor = executor
        self._timeout = timeout
        self._on_trouble = on_trouble
        self._gathered: list[_Read] = []
        self._gathered_length = 0
        self._is_flush_due = False
        self._read_ahead = RecordReadAhead()

    def add(self, disk: IDisk, place: ReplicaPlace, piece: ChunkInfo) -> Deferred[bytes | None]:
        """Read a piece, and compare it with its committed hash.  Gives None if it has to be read otherwise."""
        read = _Read(disk, place, piece, Deferred())
        self.depth += 1
        self._gathered.append(read)
        self._gathered_length += piece.length

        if len(self._gathered) >= MAX_JOB_READS or self._gathered_length >= MAX_JOB_LENGTH:
            self._start_job()
        elif not self._is_flush_due:
            self._is_flush_due = True
            self._reactor.callLater(0, self._flush)
        return read.done

    def close(self) -> None:
        """Let the thread end after the reads that wait.  Nobody waits for that, because its disk may hang."""
        self._flush()
        self._executor.stop()  # type: ignore[unused-awaitable]

    def _flush(self) -> None:
        self._is_flush_due = False
        if self._gathered:
            self._start_job()

    def _start_job(self) -> None:
        reads = self._gathered
        self._gathered = []
        self._gathered_length = 0
        timer = self._reactor.callLater(self._timeout, self._timed_out, reads)
        job = self._executor.run(_read_all, reads, self._read_ahead)
        job.addBoth(self._job_ended, reads, timer)  # type: ignore[unused-awaitable]

    def _timed_out(self, reads: Sequence[_Read]) -> None:
        self._on_trouble("it is slow")
        _answer(reads)

    def _job_ended(self, failure: Failure | None, reads: Sequence[_Read], timer: IDelayedCall) -> None:
        self.depth -= len(reads)
        if timer.active():
            timer.cancel()
        if failure is not None:
            if not failure.check(DiskError):
                _log.failure("reading a file of this machine failed", failure)
            self._on_trouble(failure.value)
        _answer(reads)


def _answer(reads: Sequence[_Read]) -> None:
    for read in reads:
        if not read.done.called:  # else it has timed out, or its caller gave up
            read.done.callback(read.content)


def _read_all(reads: Sequence[_Read], read_ahead: RecordReadAhead) -> None:
    """Read the pieces, on the disk's thread.  Those that are missing or differ get no content.  Raises DiskError."""
    by_place = sorted(reads, key=attrgetter("place.path", "place.offset"))
    for (disk, path), of_file in groupby(by_place, attrgetter("disk", "place.path")):
        try:
            file = disk.open(path, writable=False)
        except NotFound:
            continue
        with closing(file):
            for read in of_file:
                read.content = _verified(file, read.place.offset, read.piece)
                read_ahead.note(disk, path, read.place.offset)


def _verified(file: IDiskFile, offset: int, piece: ChunkInfo) -> bytes | None:
    content = file.pread(piece.length, offset)
    return content if matches(content, piece.sha256, piece.fast_hash) else None
