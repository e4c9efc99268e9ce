"""The same API for programs on asyncio: FastAPI, notebooks, whatever awaits and has no reactor.

::

    from dfs.client import aio

    async with aio.connect("127.0.0.1:7001") as fs:
        await fs.upload("data.csv", "reports/data.csv")
        async for info in fs.list("reports/"):
            print(info.name, info.size)
        async with await fs.open("reports/data.csv") as file:
            head = await file.read(100)

The work is done on a thread of its own (:mod:`dfs.client.reactor_thread`), so a busy event loop does not slow it down.
Cancelling a task gives up what it waits for there too.
"""

from __future__ import annotations

import asyncio
import io
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from types import TracebackType
from typing import Any, BinaryIO, TypeVar, overload

from twisted.internet.defer import Deferred

from dfs.client import api
from dfs.client.progress import Observer, Progress
from dfs.client.reactor_thread import Calls, ThreadClient, ThreadFile, reactor_thread
from dfs.client.results import DownloadResult, UploadResult
from dfs.protocol.messages import ChunkInfo, FileInfo, Source

T = TypeVar("T")

TOGETHER = 1000  # items of a list that come over from the other thread at once


class AsyncioFile:
    """:class:`dfs.client.remote_file.RemoteFile` for asyncio.  Use :meth:`AsyncioClient.open`."""

    def __init__(self, file: ThreadFile) -> None:
        self._file = file

    @property
    def info(self) -> FileInfo:
        """What is known of it."""
        return self._file.remote.info

    @property
    def size(self) -> int:
        """Bytes."""
        return self._file.remote.size

    @overload
    async def read(self, size: int | None = -1, /) -> bytes: ...

    @overload
    async def read(self, offset: int = 0, length: int | None = None) -> bytes: ...

    async def read(self, *arguments: Any, **keywords: Any) -> bytes:
        """``read(size)`` gives the next bytes, ``read()`` all that are left; ``read(offset, length)`` and the keywords
        give a range and leave the position alone.  See :meth:`dfs.client.remote_file.RemoteFile.read`."""
        return await asyncio.wrap_future(self._file.begin(lambda file: file.read(*arguments, **keywords)))

    async def readline(self) -> bytes:
        """The next line with its end; b"" at the end of the file."""
        return await asyncio.wrap_future(self._file.begin(lambda file: file.readline()))

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while line := await self.readline():
            yield line

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Go on reading there; the new position."""
        return self._file.remote.seek(offset, whence)

    def tell(self) -> int:
        """The position: where the next read begins."""
        return self._file.remote.tell()

    def close(self) -> None:
        """Let go of what was read ahead."""
        self._file.close()

    async def __aenter__(self) -> AsyncioFile:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class AsyncioClient:
    """:class:`dfs.client.api.Client` for asyncio.  Use :func:`connect`."""

    def __init__(self, client: ThreadClient) -> None:
        self._client = client

    def _run(self, work: Callable[[api.Client], Coroutine[Deferred[Any], Any, T]]) -> asyncio.Future[T]:
        return asyncio.wrap_future(self._client.begin(work))

    async def __aenter__(self) -> AsyncioClient:
        await self._run(lambda client: client.__aenter__())
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """End all connections."""
        await self._run(lambda client: client.close())

    async def upload(
        self,
        source: str | os.PathLike[str] | bytes | BinaryIO | AsyncIterator[bytes],
        name: str,
        *,
        progress: Observer | None = None,
        **options: Any,
    ) -> UploadResult:
        """See :meth:`dfs.client.api.Client.upload`."""
        loop = asyncio.get_running_loop()
        if isinstance(source, AsyncIterator):
            source = _pieces(loop, source)
        return await self._run(
            lambda client: client.upload(source, name, progress=_observer(loop, progress), **options)
        )

    async def download(
        self,
        name: str,
        out: str | os.PathLike[str] | Callable[[bytearray], Awaitable[None]],
        *,
        progress: Observer | None = None,
        **options: Any,
    ) -> DownloadResult:
        """See :meth:`dfs.client.api.Client.download`."""
        loop = asyncio.get_running_loop()
        target: Any = out

        async def write(data: bytearray) -> None:
            await _on_loop(loop, target(data))

        return await self._run(
            lambda client: client.download(
                name, write if callable(target) else target, progress=_observer(loop, progress), **options
            )
        )

    async def open(self, name: str, **options: Any) -> AsyncioFile:
        """See :meth:`dfs.client.api.Client.open`."""
        return AsyncioFile(await asyncio.wrap_future(self._client.open(lambda client: client.open(name, **options))))

    async def read(self, name: str, offset: int = 0, length: int | None = None) -> bytes:
        """A range of a file that is read once, or all of it."""

        async def read(client: api.Client) -> bytes:
            return await (await client.open(name, offset=offset, length=length)).read_range(offset, length)

        return await self._run(read)

    @property
    def multipart(self) -> Calls:
        """See :class:`dfs.client.multipart.Multipart`."""
        return Calls(self._run, "multipart")

    @property
    def users(self) -> Calls:
        """See :class:`dfs.client.admin.users.Users`."""
        return Calls(self._run, "users")

    @property
    def folders(self) -> Calls:
        """See :class:`dfs.client.folders.Folders`."""
        return Calls(self._run, "folders")

    async def stat(self, name: str) -> FileInfo:
        """See :meth:`dfs.client.api.Client.stat`."""
        return await self._run(lambda client: client.stat(name))

    async def delete(self, name: str, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.delete`."""
        return await self._run(lambda client: client.delete(name, **options))

    async def rename(self, name: str, target: str, *, replace: bool = False) -> FileInfo:
        """See :meth:`dfs.client.api.Client.rename`."""
        return await self._run(lambda client: client.rename(name, target, replace=replace))

    async def copy(self, name: str | Source, target: str, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.copy`."""
        return await self._run(lambda client: client.copy(name, target, **options))

    async def compose(self, names: Sequence[str | Source], target: str, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.compose`."""
        return await self._run(lambda client: client.compose(names, target, **options))

    def chunks(self, info: FileInfo) -> AsyncIterator[ChunkInfo]:
        """See :meth:`dfs.client.api.Client.chunks`."""
        return self._items(lambda client: client.chunks(info))

    def list(self, prefix: str = "", limit: int | None = None) -> AsyncIterator[FileInfo]:
        """See :meth:`dfs.client.api.Client.list`."""
        return self._items(lambda client: client.list(prefix, limit))

    async def _items(self, begin: Callable[[api.Client], AsyncIterator[T]]) -> AsyncIterator[T]:
        items: AsyncIterator[T] | None = None

        async def more(client: api.Client) -> Sequence[T]:
            nonlocal items
            items = items or begin(client)
            found: list[T] = []
            async for item in items:
                found.append(item)
                if len(found) == TOGETHER:
                    break
            return found

        while found := await self._run(more):
            for item in found:
                yield item


def _on_loop(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> Deferred[T]:
    """A coroutine of the event loop, to be awaited by the client."""
    return reactor_thread().deferred(asyncio.run_coroutine_threadsafe(work, loop))


async def _pieces(loop: asyncio.AbstractEventLoop, source: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    async def following() -> bytes | None:
        return await anext(source, None)

    while (piece := await _on_loop(loop, following())) is not None:
        yield piece


def _observer(loop: asyncio.AbstractEventLoop, progress: Observer | None) -> Observer | None:
    if progress is None:
        return None

    def tell(state: Progress) -> None:
        loop.call_soon_threadsafe(progress, state)

    return tell


def connect(meta: str | Iterable[str] | None = None, **options: Any) -> AsyncioClient:
    """A client, to be used with ``async with``.

    :param meta: the metadata servers, ``host:port`` separated by commas; without them the cluster that the command
        takes: that of DFS_META, else that of ``./dfs-cluster``.
    :param options: as for :func:`dfs.client.api.connect`, such as ``patience``, the seconds without any progress after
        which a call gives up (30).
    """
    return AsyncioClient(ThreadClient.connect(meta, options))
