"""The client API for programs that run on asyncio, such as FastAPI and notebooks.

::

    from dfs.client import aio

    async with aio.connect("127.0.0.1:7001") as fs:
        await fs.upload("data.csv", "reports/data.csv")
        async for info in fs.list("reports/"):
            print(info.name, info.size)
        async with await fs.open("reports/data.csv") as file:
            head = await file.read(100)

The work is done on a thread of its own (:mod:`dfs.client.threaded.reactor_thread`), so a busy event loop does not slow
it down. Cancelling a task gives up what it waits for there too.
"""

import asyncio
import inspect
import io
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from functools import partial, update_wrapper
from operator import attrgetter
from types import TracebackType
from typing import Any, Concatenate, cast, overload

from twisted.internet.defer import Deferred

from dfs.client import api
from dfs.client.past.history import view_of
from dfs.client.results import DownloadResult
from dfs.client.threaded.reactor_thread import Finder, ThreadClient, ThreadFile, outcome, part, reactor_thread
from dfs.protocol.messages import FileInfo
from dfs.protocol.messages.history import Moment
from dfs.protocol.values import When
from dfs.runtime.concurrency import next_or

ITEMS_PER_BATCH = 1000  # items of a list that come over from the other thread at once
CALLBACKS = ("progress", "found", "told", "watch", "missed", "gap", "ready", "on_tested")
"""The parameters that take a function whose result is not used."""


class AsyncioFile:
    """:class:`dfs.client.remote_file.RemoteFile` for asyncio.  Use :meth:`AsyncioClient.open`."""

    def __init__(self, file: ThreadFile) -> None:
        self._file = file

    @property
    def info(self) -> FileInfo:
        """The file's FileInfo."""
        return self._file.remote.info

    @property
    def size(self) -> int:
        """The file's size in bytes."""
        return self._file.remote.size

    @overload
    async def read(self, size: int | None = -1, /) -> bytes: ...

    @overload
    async def read(self, offset: int = 0, length: int | None = None) -> bytes: ...

    async def read(self, *arguments: Any, **keywords: Any) -> bytes:
        """``read(size)`` gives the next bytes, ``read()`` all that are left; ``read(offset, length)`` and the keywords
        give a range and leave the position alone.  See :meth:`dfs.client.remote_file.RemoteFile.read`."""
        return await asyncio.wrap_future(self._file.begin(lambda file: file.read(*arguments, **keywords)))

    async def read_range(self, offset: int = 0, length: int | None = None) -> bytes:
        """Read a range, and leave the position alone."""
        return await self.read(offset, length)

    async def read_some(self, size: int) -> bytes:
        """Like :meth:`read`, but it may return fewer bytes if those are at hand.  It returns b"" only at the end."""
        return await asyncio.wrap_future(self._file.begin(lambda file: file.read_some(size)))

    async def readline(self) -> bytes:
        """The next line with its end; b"" at the end of the file."""
        return await asyncio.wrap_future(self._file.begin(lambda file: file.readline()))

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while line := await self.readline():
            yield line

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Set the read position, and return it."""
        return self._file.remote.seek(offset, whence)

    def tell(self) -> int:
        """The position: where the next read begins."""
        return self._file.remote.tell()

    def close(self) -> None:
        """Close the file, and free its read-ahead buffers."""
        self._file.close()

    async def __aenter__(self) -> AsyncioFile:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def _call[**P, T](
    method: Callable[Concatenate[api.Client, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncioClient, P], Coroutine[Any, Any, T]]:
    """Wrap a method of :class:`dfs.client.api.Client` for asyncio, keeping its signature and docstring."""

    async def call(self: AsyncioClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return cast(T, await self._invoke(attrgetter(method.__name__), *arguments, **options))

    return update_wrapper(call, method)


def _listing[**P, T](
    method: Callable[Concatenate[api.Client, P], AsyncIterator[T]], together: int | None = None
) -> Callable[Concatenate[AsyncioClient, P], AsyncIterator[T]]:
    """Wrap a client method that returns an async iterator, for use under asyncio."""

    async def call(self: AsyncioClient, /, *arguments: P.args, **options: P.kwargs) -> AsyncIterator[T]:
        items: AsyncIterator[T] | None = None

        async def more(client: api.Client) -> list[T]:
            nonlocal items
            items = items or getattr(client, method.__name__)(*arguments, **options)
            found: list[T] = []
            async for item in items:
                found.append(item)
                if len(found) == (together or ITEMS_PER_BATCH):
                    break
            return found

        while found := await self._run(more):
            for item in found:
                yield item

    return update_wrapper(call, method)


class AsyncioClient:
    """:class:`dfs.client.api.Client` for asyncio.  Use :func:`connect`."""

    def __init__(self, client: ThreadClient) -> None:
        self._client = client

    async def _run[T](self, work: Callable[[api.Client], Coroutine[Deferred[Any], Any, T]]) -> T:
        """Run ``work`` on the reactor's thread.  The callbacks that it sends to the event loop run before this ends."""
        result = asyncio.wrap_future(self._client.begin(work))
        if result.done():
            await asyncio.sleep(0)  # awaiting a finished future would not let the loop run them
        return await result

    async def _invoke(self, find: Finder, /, *arguments: Any, **options: Any) -> Any:
        loop = asyncio.get_running_loop()

        async def work(client: api.Client) -> Any:
            method = find(client)
            bound = inspect.signature(method).bind(*arguments, **options)
            bound.arguments.update({key: _bridged(loop, key, value) for key, value in bound.arguments.items()})
            return await outcome(method(*bound.args, **bound.kwargs))

        return await self._run(work)

    async def __aenter__(self) -> AsyncioClient:
        await self._run(lambda client: client.__aenter__())
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def download(
        self, name: str, out: str | os.PathLike[str] | Callable[[bytearray], Awaitable[None]], **options: Any
    ) -> DownloadResult:
        """Fetch a file into a path, or to a coroutine function that runs on the event loop and takes its bytes."""
        loop = asyncio.get_running_loop()
        target: Any = out

        async def write(data: bytearray) -> None:
            await _on_loop(loop, target(data))

        done = await self._invoke(attrgetter("download"), name, write if callable(out) else out, **options)
        return cast(DownloadResult, done)

    async def open(self, name: str, **options: Any) -> AsyncioFile:
        """Open a file for reading.  Raises FileNotFound."""
        return AsyncioFile(await asyncio.wrap_future(self._client.open(lambda client: client.open(name, **options))))

    def at(self, moment: Moment) -> AsyncioClient:
        """A client that reads the past; see :meth:`dfs.client.api.Client.at`.  It has connections of its own."""
        return AsyncioClient(self._client.at(view_of(moment)))

    def at_version(self, version_id: int) -> AsyncioClient:
        """A client that reads one S3 version of a name; see :meth:`dfs.client.api.Client.at_version`."""
        return AsyncioClient(self._client.at(When(version_id=version_id)))

    def at_deletion(self) -> AsyncioClient:
        """A client that reads deleted files; see :meth:`dfs.client.api.Client.at_deletion`."""
        return AsyncioClient(self._client.at(When(is_deleted=True)))

    upload = _call(api.Client.upload)
    stat = _call(api.Client.stat)
    read = _call(api.Client.read)
    delete = _call(api.Client.delete)
    rename = _call(api.Client.rename)
    copy = _call(api.Client.copy)
    compose = _call(api.Client.compose)
    set_properties = _call(api.Client.set_properties)
    restore = _call(api.Client.restore)
    explain = _call(api.Client.explain)
    status = _call(api.Client.status)
    sync = _call(api.Client.sync)
    import_from = _call(api.Client.import_from)
    check = _call(api.Client.check)
    cluster_time_ms = _call(api.Client.cluster_time_ms)
    close = _call(api.Client.close)

    list = _listing(api.Client.list)
    level = _listing(api.Client.level)
    matching = _listing(api.Client.matching)
    chunks = _listing(api.Client.chunks)
    explain_file = _listing(api.Client.explain_file)
    trash = _listing(api.Client.trash)
    survey = _listing(api.Client.survey)
    watch = _listing(api.Client.watch, together=1)

    folders = part(api.Client.folders)
    history = part(api.Client.history)
    versions = part(api.Client.versions)
    mirrors = part(api.Client.mirrors)
    multipart = part(api.Client.multipart)
    trees = part(api.Client.trees)
    users = part(api.Client.users)
    providers = part(api.Client.providers)
    operator = part(api.Client.operator)
    backups = part(api.Client.backups)
    notify = part(api.Client.notify)
    monitor = part(api.Client.monitor)
    membership = part(api.Client.membership)


def _on_loop[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> Deferred[T]:
    """Run a coroutine on the program's event loop, and return a Deferred that the reactor's thread can await."""
    return reactor_thread().deferred(asyncio.run_coroutine_threadsafe(work, loop))


async def _pieces[T](loop: asyncio.AbstractEventLoop, source: AsyncIterator[T]) -> AsyncIterator[T]:
    async def following() -> T | None:
        return await next_or(source, None)

    while (piece := await _on_loop(loop, following())) is not None:
        yield piece


def _bridged(loop: asyncio.AbstractEventLoop, name: str, value: Any) -> Any:
    """Adapt an argument for the reactor's thread, so that the program's iterators and callbacks still run on its event
    loop.
    """
    if isinstance(value, AsyncIterator):
        return _pieces(loop, value)
    return partial(loop.call_soon_threadsafe, value) if name in CALLBACKS and value is not None else value


def connect(meta: str | Iterable[str] | None = None, **options: Any) -> AsyncioClient:
    """Create a client for asyncio.  Use it with ``async with``.

    :param meta: the metadata servers, ``host:port`` separated by commas; without them the cluster that the command
        takes: that of DFS_META, else that of ``./dfs-cluster``.
    :param options: as for :func:`dfs.client.api.connect`, such as ``patience``, the seconds without any progress after
        which a call gives up (30).
    """
    return AsyncioClient(ThreadClient.connect(meta, options))
