"""The bytes of a file that is being written: in a file of this machine, and the last few in memory."""

from __future__ import annotations

import os
import tempfile

from zope.interface import implementer

from dfs.client.concurrency import Gate
from dfs.client.upload.sources import FileBody, ISource
from dfs.disk.real import RealDisk, RealFile
from dfs.disk.sparse import write_sparse
from dfs.runtime.interfaces import IThreads

BUFFER = 256 << 10
"""Bytes at the end that stay in memory: a small file never touches the disk, and small writes share one."""


class LocalCopy:
    """One call at a time.  Each raises DiskError or OSError.

    :ivar missing: so many bytes at the beginning are in the cluster only.
    :ivar written: the length of the local file; the buffer follows it.
    """

    def __init__(self, threads: IThreads, folder: str, label: str, missing: int) -> None:
        self._threads, self._folder, self._label = threads, folder, label
        self._buffer = bytearray()
        self.file: RealFile | None = None
        self.missing = self.written = missing

    @property
    def size(self) -> int:
        return self.written + len(self._buffer)

    async def read(self, offset: int, length: int) -> bytes:
        """Of what is not missing."""
        front = b""
        if offset < self.written:
            assert self.file is not None
            front = await self._threads.run(self.file.pread, min(length, self.written - offset), offset)
        return front + self._buffer[max(0, offset - self.written) : max(0, offset + length - self.written)]

    async def write(self, offset: int, data: memoryview) -> None:
        at, end = offset - self.written, offset + len(data)
        if 0 <= at <= len(self._buffer) and at + len(data) <= BUFFER:
            self._buffer[at : at + len(data)] = data
        else:
            await self._change(max(self.size, end), offset, data)

    async def truncate(self, size: int) -> None:
        """Also moves the buffer to the local file."""
        await self._change(size, 0, memoryview(b""))

    async def keep(self) -> str:
        """Make it durable and leave it to the user; its path."""
        await self.truncate(self.size)
        file, self.file = self.file, None
        assert file is not None
        await self._threads.run(file.sync)
        await self._threads.run(file.close)
        await self._threads.run(RealDisk().sync_folder, self._folder)
        return file.path

    async def discard(self) -> None:
        file, self.file = self.file, None
        if file is not None:
            await self._threads.run(file.close)
            await self._threads.run(os.unlink, file.path)

    async def _change(self, size: int, offset: int, data: memoryview) -> None:
        def change() -> None:
            if self.file is None:
                descriptor, path = tempfile.mkstemp(prefix=f"{self._label[:50]}.", dir=self._folder)
                self.file = RealFile(path, descriptor)
            if self._buffer:
                self.file.pwrite([self._buffer], self.written)
            write_sparse(self.file, [data], offset)
            if self.file.size() != size:
                self.file.truncate(size)

        await self._threads.run(change)
        self.written, self._buffer = size, bytearray()


@implementer(ISource)
class CopySource:
    """The chunks of a local copy from ``start`` on, each as soon as it is written."""

    def __init__(self, copy: LocalCopy, start: int, chunk_size: int) -> None:
        self._copy, self._start, self._chunk_size = copy, start, chunk_size
        self.grown = Gate()
        self._taken = start
        self.size: int | None = None

    async def end(self) -> None:
        """No more is written."""
        await self._copy.truncate(self._copy.size)
        self.size = self._copy.size - self._start
        self.grown.open()

    async def next_body(self) -> FileBody | None:
        copy, start = self._copy, self._taken
        while self.size is None and copy.written <= start + self._chunk_size:
            self.grown.shut()
            await self.grown.passed()
        if start == copy.written:
            return None
        assert copy.file is not None
        self._taken = min(copy.written, start + self._chunk_size)
        index = (start - self._start) // self._chunk_size
        return FileBody(copy.file, index, start, self._taken - start, self._taken == copy.written)

    async def check_unchanged(self) -> None:
        """Whoever changes what was written cancels the upload first."""

    def close(self) -> None:
        """The copy stays."""
