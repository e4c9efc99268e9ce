"""Keeps the bytes of a file that is being written in a local file, until they are stored (write-back).

A write is in the local copy before it is answered, so a mount that is killed leaves whole copies.  They are not synced.
"""

from __future__ import annotations

import fcntl
import os
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

from zope.interface import implementer

from dfs.client.upload.sources import FileBody, IResizableSource
from dfs.disk.real import RealDisk, RealFile
from dfs.disk.sparse import BLOCK, write_sparse
from dfs.protocol.values import CHUNK_SIZE
from dfs.runtime.flow_switch import FlowSwitch
from dfs.runtime.interfaces import IThreads

T = TypeVar("T")

TAIL_BYTES = 256 << 10
"""Bytes at the end of a copy that its upload leaves for later, because programs often go back a little."""

MAX_INLINE_BYTES = 128 << 10
MAX_INLINE_SECONDS = 0.002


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

    async def run(self, size: int, job: Callable[[], T]) -> T:
        return (
            self._timed(job)
            if self._is_quick and size <= MAX_INLINE_BYTES
            else await self.threads.run(self._timed, job)
        )

    def _timed(self, job: Callable[[], T]) -> T:
        began = time.monotonic()
        try:
            return job()
        finally:
            self._is_quick = time.monotonic() - began < MAX_INLINE_SECONDS


def abandoned(folder: str) -> list[str]:
    """The paths of the local copies that no mount is writing, as after a crash.  Blocks."""
    found = []
    for name in sorted(os.listdir(folder)):
        with suppress(OSError), open(path := os.path.join(folder, name), "rb") as file:  # in use, or just removed
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            found.append(path)
    return found


class LocalCopy:
    """
    The local copy of a file that is being changed.  Make one call at a time; each raises DiskError or OSError.

    :param name: the file's name in the cluster, after which the copy is named.
    :ivar missing: so many bytes at the beginning are in the cluster only.
    :ivar file: None until the first change.
    """

    def __init__(self, folder: CopyFolder, name: str, missing: int) -> None:
        self._folder = folder
        self._name = name
        self._descriptor = -1
        self.file: RealFile | None = None
        self.missing = self.size = missing

    async def read(self, offset: int, length: int) -> bytes:
        """Read a range of the copy.  It must lie behind the ``missing`` bytes."""
        if offset >= self.size:
            return b""
        assert self.file is not None
        length = min(length, self.size - offset)
        return await self._folder.run(length, partial(self.file.pread, length, offset))

    async def write(self, offset: int, data: memoryview) -> None:
        size = max(self.size, offset + len(data))

        def write() -> None:
            file = self._opened()
            if len(data) < BLOCK and os.pwrite(self._descriptor, data, offset) == len(data):
                return
            write_sparse(file, [data], offset)
            if file.size() < size:  # zeros at the end were left out
                file.truncate(size)

        await self._folder.run(len(data), write)
        self.size = size

    async def truncate(self, size: int) -> None:
        await self._folder.run(self.size, lambda: self._opened().truncate(size))
        self.size = size

    async def keep(self) -> str:
        """Make the copy durable and leave it to the user.  Returns its path."""

        def keep() -> str:
            file = self._opened()
            self.file = None
            file.sync()
            file.close()
            RealDisk().sync_folder(self._folder.path)
            return file.path

        path: str = await self._folder.threads.run(keep)
        return path

    async def discard(self) -> None:
        def discard(file: RealFile) -> None:
            with suppress(FileNotFoundError):  # the user has tidied the folder
                os.unlink(file.path)
            file.close()

        file = self.file
        self.file = None
        if file is not None:
            await self._folder.run(self.size, partial(discard, file))

    def _opened(self) -> RealFile:
        if self.file is None:
            label = self._name.replace("/", "%2F").encode()[-200:].decode(errors="ignore")
            self._descriptor, path = tempfile.mkstemp(prefix=f"{label}.", dir=self._folder.path)
            self.file = RealFile(path, self._descriptor)
            fcntl.flock(self._descriptor, fcntl.LOCK_EX)  # tells other mounts that it is in use
            if self.size:
                self.file.truncate(self.size)
        return self.file


@implementer(IResizableSource)
class CopySource:
    """The source of an upload that gives the chunks of a local copy from ``start`` on, each as soon as it is written.

    :ivar taken: the bytes before this offset belong to the upload and must not change.
    """

    def __init__(self, copy: LocalCopy, start: int, chunk_size: int | None) -> None:
        self._copy = copy
        self._start = start
        self._chunk_size = chunk_size or CHUNK_SIZE
        self.grown = FlowSwitch()
        self.taken = start
        self.size: int | None = None

    async def choose_chunk_size(self, large: int) -> int:
        """Take the large chunk size that the folder advises, if the file is longer than one usual chunk.  The bytes
        wait on the disk, so large chunks cost no memory here.
        """
        if large and self._copy.size - self._start > self._chunk_size:
            self._chunk_size = large
        return self._chunk_size

    def end(self) -> None:
        """Fix the size of the source, because writing has ended."""
        self.size = self._copy.size - self._start
        self.grown.open()

    async def next_body(self) -> FileBody | None:
        copy = self._copy
        start = self.taken
        while self.size is None and copy.size <= start + self._chunk_size + TAIL_BYTES:
            self.grown.shut()
            await self.grown.passed()
        if start == copy.size:
            return None
        assert copy.file is not None
        self.taken = min(copy.size, start + self._chunk_size)
        index = (start - self._start) // self._chunk_size
        return FileBody(copy.file, index, start, self.taken - start, self.taken == copy.size)

    async def check_unchanged(self) -> None:
        """Do nothing: a write to bytes that were already read cancels the upload first."""

    def close(self) -> None:
        """Do nothing: the local copy outlives its upload."""
