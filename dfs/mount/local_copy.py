"""Keeps the bytes of a file that is being written in a local file, until they are stored.

A write is in the local copy before it is answered, so a mount that is killed loses none.  Copies are not synced.

The copy of an edited file is sparse: what did not change stays in the cluster.  A text file beside it, named like it
with RANGES at the end, tells the user which bytes it holds.  Each line has the offset and the length of one range.

A hole is a range of zeros that is stored nowhere.  Growing a file makes one, and so does punching.

The copy of a long file is *freed* where its upload has stored it (dfs.mount.early_upload).  Its name then ends in
INCOMPLETE, because it has the size of the file and would pass for it.
"""

import errno
import fcntl
import os
import sys
import tempfile
import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from dfs.disk.errors import DiskError, DiskFull
from dfs.disk.real import KEEP_SIZE, PUNCH_HOLE, RealDisk, RealFile, fallocate
from dfs.disk.sparse import BLOCK, ZEROS, write_sparse
from dfs.protocol.messages import FileInfo
from dfs.runtime.interfaces import IThreads

RANGES = ".ranges"
INCOMPLETE = ".incomplete"

MIN_HOLE = 4096  # fewer zeros are stored as bytes

MAX_INLINE_BYTES = 128 << 10
MAX_INLINE_SECONDS = 0.002

MAX_RESERVE = 1 << 30  # bytes of the local disk that are left to other programs, or a twentieth of a smaller disk
MAX_KEPT = 256 << 20  # bytes that a copy keeps although the cluster has them
MEASURE_SECONDS = 1.0  # the free space is measured again after so long, and after so many written bytes
MEASURE_BYTES = 1 << 20


class LocalDiskFull(OSError):
    """A write has not fitted on the local disk.  The copy is as good as before."""


class CopyFolder:
    """The local folder that holds the copies.  It also runs the calls on them.

    Handing a small job to a thread costs several times as much as the job, which only changes the page cache.  So jobs
    of up to MAX_INLINE_BYTES bytes run on the reactor, as long as the job before took less than MAX_INLINE_SECONDS
    seconds.
    """

    def __init__(self, threads: IThreads, path: str) -> None:
        self.threads = threads
        self.path = path
        self._is_quick = True
        self._room = 0
        self._written = 0  # since the room was measured
        self._measured_at = -MEASURE_SECONDS

    def room(self, wanted: int = 0) -> int:
        """The bytes that copies may still take of the local disk.  Fewer than ``wanted`` are never an old figure."""
        now = time.monotonic()
        is_old = now - self._measured_at >= MEASURE_SECONDS or self._written >= MEASURE_BYTES
        if is_old or self._room - self._written < wanted:
            self._room = self._measure()
            self._written = 0
            self._measured_at = now
        return max(0, self._room - self._written)

    def _measure(self) -> int:
        disk = os.statvfs(self.path)
        if not disk.f_blocks:  # it does not tell its size
            return sys.maxsize
        return disk.f_bavail * disk.f_frsize - min(MAX_RESERVE, disk.f_blocks * disk.f_frsize // 20)

    def may_keep(self, length: int) -> bool:
        """Whether a copy may hold so many bytes that it could do without."""
        return length <= min(MAX_KEPT, self.room() // 4)

    def wrote(self, length: int) -> None:
        self._written += length

    async def run[T](self, size: int, job: Callable[[], T]) -> T:
        return (
            self._timed(job)
            if self._is_quick and size <= MAX_INLINE_BYTES
            else await self.threads.run(self._timed, job)
        )

    def _timed[T](self, job: Callable[[], T]) -> T:
        began = time.monotonic()
        try:
            return job()
        finally:
            self._is_quick = time.monotonic() - began < MAX_INLINE_SECONDS


def abandoned(folder: str) -> list[str]:
    """The paths of the local copies that no mount is writing, as after a crash.  Blocks."""
    found = []
    for name in sorted(name for name in os.listdir(folder) if not name.endswith(RANGES)):
        with suppress(OSError), open(path := os.path.join(folder, name), "rb") as file:  # in use, or just removed
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            found.append(path)
    return found


def _label(name: str) -> str:
    """The beginning of the name of a file's copy."""
    return name.replace("/", "%2F").encode()[-200:].decode(errors="ignore")


class StoredRange(NamedTuple):
    """The bytes from ``start`` to ``end`` of a copy, which need not be sent: the cluster has them, or they are a hole.

    :ivar file: has them from ``offset`` on.  None stands for the stored version of the file itself.
    :ivar is_missing: they are in the cluster only.
    """

    start: int
    end: int
    file: FileInfo | None
    offset: int
    is_missing: bool
    is_hole: bool = False

    @property
    def length(self) -> int:
        return self.end - self.start

    def cut(self, start: int, end: int) -> StoredRange:
        """The part of this range that lies between ``start`` and ``end``."""
        start = max(start, self.start)
        return self._replace(start=start, end=min(end, self.end), offset=self.offset + start - self.start)


class LocalCopy:
    """
    The local copy of a file that is being changed.  Make one change at a time.  Calls raise DiskError or OSError.

    :param name: the file's name in the cluster, after which the copy is named.
    :param size: that of the stored version, all of which is missing at first.
    :ivar stored: the ranges that need not be sent, in order.
    :ivar file: None until the first change.
    :ivar has_list: the list of its ranges lies beside the file.
    :ivar freed: the offsets of changed bytes that only an unfinished upload has.
    """

    def __init__(self, folder: CopyFolder, name: str, size: int) -> None:
        self.folder = folder
        self._name = name
        self._descriptor = -1
        self.file: RealFile | None = None
        self.size = size
        self.stored = [StoredRange(0, size, None, 0, True)] if size else []
        self.has_list = False
        self.freed = range(0)
        self._is_partial = bool(size)  # some bytes may be missing
        self._stored_length = size  # of all ranges in ``stored``
        self._can_punch = True

    @property
    def changed_length(self) -> int:
        """The bytes that lie in no stored range."""
        return self.size - self._stored_length

    @property
    def is_freed(self) -> bool:
        return bool(self.freed)

    def is_freed_within(self, start: int, end: int) -> bool:
        return max(start, self.freed.start) < min(end, self.freed.stop)

    def change_around(self, offset: int) -> tuple[int, int]:
        """The start and the end of the run of changed bytes that ends at ``offset`` or has it."""
        index = bisect_right(self.stored, offset, key=lambda each: each.end)
        start = self.stored[index - 1].end if index else 0
        return start, self.stored[index].start if index < len(self.stored) else self.size

    def join_changes(self, start: int) -> int:
        """The end of the run of changed bytes from ``start`` on.  Holes that are too short to be stored as such become
        part of it.
        """
        while True:
            end = self.change_around(start)[1]
            following, gap_end = self.range_at(end)
            if following is None or not following.is_hole or following.length >= MIN_HOLE:
                return end
            self.unshare(end, gap_end)

    def holding(self, start: int, end: int) -> RealFile:
        """The local file, to read a range of which nothing is missing.  Raises DiskError if that was freed."""
        assert self.file is not None
        if self.is_freed_within(start, end):
            raise DiskError(self.file.path, "a part of it was freed, and its upload has ended", errno.EIO)
        return self.file

    def missing(self, start: int = 0, end: int | None = None) -> list[StoredRange]:
        """The ranges between ``start`` and ``end`` that are in the cluster only."""
        end = self.size if end is None else end
        return [each.cut(start, end) for each in self.stored[self._overlap(start, end)] if each.is_missing]

    def holes(self) -> list[tuple[int, int]]:
        """The start and the end of each hole that was made since the copy was stored."""
        return [(each.start, each.end) for each in self.stored if each.is_hole and each.length >= MIN_HOLE]

    def range_at(self, offset: int) -> tuple[StoredRange | None, int]:
        """The stored range from ``offset`` on and its end.  For a changed byte, None and the end of the change."""
        index = bisect_right(self.stored, offset, key=lambda each: each.end)
        if index == len(self.stored):
            return None, self.size
        found = self.stored[index]
        return (found.cut(offset, found.end), found.end) if found.start <= offset else (None, found.start)

    async def read(self, offset: int, length: int) -> bytes:
        """Read a range of the copy.  None of it may be missing."""
        if offset >= self.size:
            return b""
        length = min(length, self.size - offset)
        return await self.folder.run(length, partial(self.holding(offset, offset + length).pread, length, offset))

    async def write(self, offset: int, data: memoryview) -> None:
        """Change a range.  Raises LocalDiskFull."""
        end = offset + len(data)
        former = self.size
        try:
            await self._write(offset, data)
        except (DiskFull, OSError) as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            await self._undo_write(offset, end)
            raise LocalDiskFull(errno.ENOSPC, os.strerror(errno.ENOSPC)) from error
        await self._change(min(offset, former), end, max(former, end))
        self._add_hole(former, offset)

    async def _undo_write(self, start: int, end: int) -> None:
        """Take back what a failed write has left in holes and beyond the end.  Elsewhere a part of it may stay, as on
        any file system.
        """
        if self.file is None:
            return
        await self.folder.run(0, partial(self.file.truncate, self.size))
        for each in [each.cut(start, end) for each in self.stored[self._overlap(start, end)]]:
            if each.is_hole:
                await self._write_zeros(each.start, each.end)
            elif not each.is_missing:
                self.unshare(each.start, each.end)

    async def free(self, start: int, end: int) -> None:
        """Give the local disk back the space of changed bytes that an upload has stored, if it can punch holes.  Each
        call has the same ``start``.
        """

        def free() -> None:
            file = self._opened()
            if not file.path.endswith(INCOMPLETE):
                fallocate(self._descriptor, PUNCH_HOLE | KEEP_SIZE, self.size, 1)  # a trial, beyond the end
                self._remove_list(file)
                with suppress(FileNotFoundError):  # the user has tidied the folder
                    os.rename(file.path, file.path + INCOMPLETE)
                file.path += INCOMPLETE
            self.freed = range(start, end)
            fallocate(self._descriptor, PUNCH_HOLE | KEEP_SIZE, first, end - first)

        first = max(start, self.freed.stop)
        if self._can_punch and first < end:
            try:
                await self.folder.run(end - first, free)
            except OSError as error:
                if error.errno != errno.EOPNOTSUPP:
                    raise
                self._can_punch = False

    async def truncate(self, size: int) -> None:
        former = self.size
        await self.folder.run(former, lambda: self._opened().truncate(size))
        await self._change(min(size, former), max(size, former), size)
        self._add_hole(former, size)

    async def punch(self, start: int, end: int) -> None:
        """Make a hole of a range within the copy."""
        await self._write_zeros(start, end)
        await self._change(start, end, self.size)
        self._add_hole(start, end)

    def _add_hole(self, start: int, end: int) -> None:
        """Note that a changed range is a hole.  It is joined with the holes beside it."""
        if start >= end:
            return
        for each in self.stored[self._overlap(start - 1, end + 1)]:
            if each.is_hole:
                start, end = min(start, each.start), max(end, each.end)
        if end - start >= MIN_HOLE:
            self._replace(start, end, [StoredRange(start, end, None, start, False, True)])

    async def share(self, start: int, end: int, file: FileInfo, offset: int) -> None:
        """Let a range be that of a stored file from ``offset`` on, without fetching it."""
        former = self.size
        await self.folder.run(0, lambda: self._opened().truncate(max(former, end)))
        self.size = max(former, end)
        self._is_partial = True

        # A long copy comes in several calls.  Joined, they are one part of the edit.
        for before in self.missing(start - 1, start):
            if before.file is not None and (before.file.file_id, before.offset) == (file.file_id, offset - 1):
                whole = self.stored[self._overlap(start - 1, start).start]
                start, offset = whole.start, whole.offset
        self._replace(start, end, [StoredRange(start, end, file, offset, True)])
        await self._note(former, max(former, start))
        self._add_hole(former, start)

    async def fill(self, offset: int, data: memoryview) -> None:
        """Put in missing bytes that were fetched."""
        await self._write(offset, data)
        self._mark_fetched(offset, offset + len(data))

    async def fill_hole(self, start: int, end: int) -> None:
        """Put in missing bytes that are a hole in the cluster."""
        await self._write_zeros(start, end)
        self._mark_fetched(start, end)

    def _mark_fetched(self, start: int, end: int) -> None:
        self._replace(start, end, [each._replace(is_missing=False) for each in self.missing(start, end)])

    def unshare(self, start: int, end: int) -> None:
        """Let a range count as changed.  None of it may be missing."""
        self._replace(start, end, [])

    async def mark_whole(self) -> None:
        """Note that all missing bytes were fetched."""
        self._is_partial = False
        if self.has_list:
            await self.folder.run(0, partial(self._remove_list, self._opened()))

    async def mark_stored(self) -> None:
        """Note that the copy, of which nothing is missing, has become the stored version."""
        self.stored = [StoredRange(0, self.size, None, 0, False)] if self.size else []
        self._stored_length = self.size
        await self.mark_whole()

    def mark_front_stored(self, end: int) -> None:
        """Note that the bytes before ``end`` have become the stored version."""
        self._replace(0, end, [StoredRange(0, end, None, 0, self.is_freed)])
        self._is_partial |= self.is_freed
        self.freed = range(0)

    def _overlap(self, start: int, end: int) -> slice:
        """The place in ``stored`` of the ranges that have a byte between ``start`` and ``end``."""
        first = bisect_right(self.stored, start, key=lambda each: each.end)
        return slice(first, bisect_left(self.stored, end, key=lambda each: each.start) if start < end else first)

    def _replace(self, start: int, end: int, ranges: list[StoredRange]) -> None:
        place = self._overlap(start, end)
        former = self.stored[place]
        before = [each.cut(each.start, start) for each in former[:1] if each.start < start]
        after = [each.cut(end, each.end) for each in former[-1:] if end < each.end]
        self.stored[place] = present = before + ranges + after
        self._stored_length += sum(each.length for each in present) - sum(each.length for each in former)

    async def _write(self, offset: int, data: memoryview) -> None:
        size = max(self.size, offset + len(data))

        def write() -> None:
            file = self._opened()
            if len(data) < BLOCK and os.pwrite(self._descriptor, data, offset) == len(data):
                return
            write_sparse(file, [data], offset)
            if file.size() < size:  # zeros at the end were left out
                file.truncate(size)

        self.folder.wrote(len(data))
        await self.folder.run(len(data), write)

    async def _write_zeros(self, start: int, end: int) -> None:
        def write() -> None:
            file = self._opened()
            try:
                fallocate(self._descriptor, PUNCH_HOLE | KEEP_SIZE, start, end - start)
            except OSError as error:
                if error.errno != errno.EOPNOTSUPP:
                    raise
                for offset in range(start, end, BLOCK):
                    write_sparse(file, [memoryview(ZEROS)[: end - offset]], offset)

        await self.folder.run(end - start, write)

    async def _change(self, start: int, end: int, size: int) -> None:
        """Note that the bytes from ``start`` to ``end`` have changed, and that the copy now has this size."""
        is_edit = bool(self.stored and self.stored[self._overlap(start, end)])
        is_longer = size > self.size
        self.size = size
        if is_edit:
            self._replace(start, end, [])
        begins_list = is_edit and self._is_partial
        if begins_list or (self.has_list and is_longer):
            await self._note(start, min(end, size))

    async def _note(self, start: int, end: int) -> None:
        """Add a changed range to the list beside the copy.  A new list gets all changes so far.  A freed copy has no
        list, because it lacks some of them.
        """
        if self.is_freed:
            return
        ranges = [(start, end)] if self.has_list else self._changed()
        text = "".join(f"{first} {last - first}\n" for first, last in ranges if first < last)

        def note() -> None:
            with open(os.open(self._opened().path + RANGES, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "w") as out:
                out.write(text)

        await self.folder.run(len(text), note)
        self.has_list = True

    def _changed(self) -> Iterator[tuple[int, int]]:
        start = 0
        for each in self.stored:
            if not each.is_hole:
                yield start, each.start
                start = each.end
        yield start, self.size

    def _remove_list(self, file: RealFile) -> None:
        if self.has_list:
            with suppress(FileNotFoundError):  # the user has tidied the folder
                os.unlink(file.path + RANGES)
        self.has_list = False

    async def rename(self, name: str) -> None:
        """Name the copy after another file, so that the user can tell what it is."""

        def rename(file: RealFile) -> None:
            path = os.path.join(self.folder.path, _label(name) + os.path.splitext(file.path)[1])
            with suppress(FileNotFoundError):  # the user has tidied the folder
                os.rename(file.path, path)
                file.path = path

        self._name = name
        if self.file is not None and not (self.has_list or self.is_freed):
            await self.folder.run(0, partial(rename, self.file))

    async def keep(self) -> str:
        """Make the copy durable and leave it to the user.  Returns its path."""

        def keep() -> str:
            file = self._opened()
            self.file = None
            file.sync()
            file.close()
            if self.has_list:
                with open(file.path + RANGES, "a") as ranges:
                    os.fsync(ranges)
            RealDisk().sync_folder(self.folder.path)
            return file.path

        path: str = await self.folder.threads.run(keep)
        return path

    async def discard(self) -> None:
        def discard(file: RealFile) -> None:
            with suppress(FileNotFoundError):  # the user has tidied the folder
                os.unlink(file.path)
            self._remove_list(file)
            file.close()

        file = self.file
        self.file = None
        if file is not None:
            await self.folder.run(self.size, partial(discard, file))

    def _opened(self) -> RealFile:
        if self.file is None:
            self._descriptor, path = tempfile.mkstemp(prefix=f"{_label(self._name)}.", dir=self.folder.path)
            self.file = RealFile(path, self._descriptor)
            fcntl.flock(self._descriptor, fcntl.LOCK_EX)  # tells other mounts that it is in use
            if self.size:
                self.file.truncate(self.size)
        return self.file
