"""The same API for scripts and notebooks: plain calls, no reactor in sight.

::

    from dfs.client import blocking

    with blocking.connect("127.0.0.1:7001") as fs:
        fs.upload("data.csv", "reports/data.csv")
        print([info.name for info in fs.list("reports/")])
        table = pandas.read_csv(fs.open("reports/data.csv"))

A client may be used by several threads, in the children of a fork, and beside asyncio or a running reactor.  Clients
and open files can be pickled: whoever gets them connects anew.  See :mod:`dfs.client.reactor_thread`.
"""

from __future__ import annotations

import io
import os
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from types import TracebackType
from typing import Any, BinaryIO, TypeVar, overload

from twisted.internet.defer import Deferred

from dfs.client import api
from dfs.client.concurrency import gather
from dfs.client.folders import Folder
from dfs.client.names import check_name
from dfs.client.output_file import OutputFile
from dfs.client.reactor_thread import Calls, ThreadClient, ThreadFile, reactor_thread, wait
from dfs.client.results import DownloadResult, UploadResult
from dfs.protocol.messages import ChunkInfo, FileInfo, Source, TrashedFile
from dfs.protocol.values import PIECE, Properties

T = TypeVar("T")
Item = TypeVar("Item")


async def _collect(items: AsyncIterator[T]) -> list[T]:
    return [item async for item in items]


class _Raw(io.RawIOBase):
    """What :class:`BlockingFile` fills its buffer from."""

    mode = "rb"

    def __init__(self, file: ThreadFile) -> None:
        super().__init__()
        self.file = file
        self.name = file.remote.info.name

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        return self.file.remote.seek(offset, whence)

    def tell(self) -> int:
        return self.file.remote.tell()

    def readinto(self, buffer: Any) -> int:
        view = memoryview(buffer).cast("B")
        found = wait(self.file.begin(lambda file: file.read_some(len(view))))
        view[: len(found)] = found
        return len(found)

    def readall(self) -> bytes:
        return wait(self.file.begin(lambda file: file.read()))

    def close(self) -> None:
        if not self.closed:
            self.file.close()
        super().close()


class BlockingFile(io.BufferedReader):
    """A stored file as Python's own open files are: ``read(size)``, lines, ``seek``, ``with``.  Use
    :meth:`BlockingClient.open`."""

    def __init__(self, file: ThreadFile) -> None:
        super().__init__(_Raw(file), PIECE)
        self._file = file

    def __reduce__(self) -> tuple[Any, ...]:
        return _at, (self._file, self.tell())

    def __reduce_ex__(self, protocol: Any) -> tuple[Any, ...]:
        return self.__reduce__()

    @property
    def info(self) -> FileInfo:
        """What is known of it."""
        return self._file.remote.info

    @property
    def size(self) -> int:
        """Bytes."""
        return self._file.remote.size

    @overload
    def read(self, size: int | None = -1, /) -> bytes: ...

    @overload
    def read(self, offset: int = 0, length: int | None = None) -> bytes: ...

    def read(self, *arguments: Any, **keywords: Any) -> bytes:
        """``read(size)`` gives the next bytes, ``read()`` all that are left; ``read(offset, length)`` and the keywords
        give a range and leave the position alone.  See :meth:`dfs.client.remote_file.RemoteFile.read`."""
        if keywords or len(arguments) > 1:
            return wait(self._file.begin(lambda file: file.read_range(*arguments, **keywords)))
        return super().read(*arguments)


def _at(file: ThreadFile, position: int) -> BlockingFile:
    """A file that came by pickle."""
    found = BlockingFile(file)
    found.seek(position)
    return found


class BlockingClient:
    """:class:`dfs.client.api.Client` with calls that return when they are done.  Use :func:`connect`."""

    def __init__(self, client: ThreadClient) -> None:
        self._client = client

    def _run(self, work: Callable[[api.Client], Coroutine[Deferred[Any], Any, T]]) -> T:
        return wait(self._client.begin(work))

    def __enter__(self) -> BlockingClient:
        self._run(lambda client: client.__aenter__())
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._run(lambda client: client.close())

    def upload(self, source: str | os.PathLike[str] | bytes | BinaryIO, name: str, **options: Any) -> UploadResult:
        """See :meth:`dfs.client.api.Client.upload`."""
        return self._run(lambda client: client.upload(source, name, **options))

    def download(self, name: str, out: str | os.PathLike[str], **options: Any) -> DownloadResult:
        """See :meth:`dfs.client.api.Client.download`."""
        return self._run(lambda client: client.download(name, out, **options))

    def open(self, name: str, **options: Any) -> BlockingFile:
        """See :meth:`dfs.client.api.Client.open`."""
        return BlockingFile(wait(self._client.open(lambda client: client.open(name, **options))))

    def create(self, name: str, **options: Any) -> OutputFile:
        """A file to write, which has its name when it is closed; not when an exception leaves the ``with``.

        ``try/finally: close()`` publishes half a file after an exception: use ``with`` or ``discard()``.

        :param options: as for :meth:`dfs.client.api.Client.upload`, such as ``replace=True``.
        """
        check_name(name)
        return OutputFile(self._client, name, options)

    def read(self, name: str, offset: int = 0, length: int | None = None) -> bytes:
        """A range of a file that is read once, or all of it."""

        async def read(client: api.Client) -> bytes:
            return await (await client.open(name, offset=offset, length=length)).read_range(offset, length)

        return self._run(read)

    def list(self, prefix: str = "", limit: int | None = None) -> list[FileInfo]:
        """See :meth:`dfs.client.api.Client.list`."""
        return self._run(lambda client: _collect(client.list(prefix, limit)))

    def level(self, prefix: str = "") -> Sequence[FileInfo | Folder]:
        """See :meth:`dfs.client.api.Client.level`."""
        return self._run(lambda client: _collect(client.level(prefix)))

    def each(
        self,
        work: Callable[[api.Client, Item], Coroutine[Deferred[Any], Any, T]],
        items: Iterable[Item],
        parallel: int = 16,
    ) -> Sequence[T]:
        """Do something with every item, several at once; the results in order.  Small files share their requests::

            fs.each(lambda client, name: client.delete(name), names)

        :param work: is called on the thread that moves the bytes, with the client of :mod:`dfs.client.api`, and must
            not block.  The first failure ends the others and is raised.
        """
        todo: Sequence[Item] = tuple(items)
        results: dict[int, T] = {}

        async def run(client: api.Client) -> None:
            numbers = iter(range(len(todo)))

            async def some() -> None:
                for number in numbers:
                    results[number] = await work(client, todo[number])

            await gather(reactor_thread().reactor, (some() for _ in range(min(parallel, len(todo)))))

        self._run(run)
        return [results[number] for number in range(len(todo))]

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

    def stat(self, name: str) -> FileInfo:
        """See :meth:`dfs.client.api.Client.stat`."""
        return self._run(lambda client: client.stat(name))

    def chunks(self, info: FileInfo) -> list[ChunkInfo]:  # type: ignore[valid-type]
        """See :meth:`dfs.client.api.Client.chunks`."""
        return self._run(lambda client: _collect(client.chunks(info)))

    def delete(self, name: str, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.delete`."""
        return self._run(lambda client: client.delete(name, **options))

    def set_properties(self, name: str, properties: Properties, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.set_properties`."""
        return self._run(lambda client: client.set_properties(name, properties, **options))

    def trash(self) -> list[TrashedFile]:  # type: ignore[valid-type]
        """See :meth:`dfs.client.api.Client.trash`."""
        return self._run(lambda client: _collect(client.trash()))

    def restore(self, file_id: int, name: str = "") -> FileInfo:
        """See :meth:`dfs.client.api.Client.restore`."""
        return self._run(lambda client: client.restore(file_id, name))

    def rename(self, name: str, target: str, *, replace: bool = False) -> FileInfo:
        """See :meth:`dfs.client.api.Client.rename`."""
        return self._run(lambda client: client.rename(name, target, replace=replace))

    def copy(self, name: str | Source, target: str, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.copy`."""
        return self._run(lambda client: client.copy(name, target, **options))

    def compose(self, names: Sequence[str | Source], target: str, **options: Any) -> FileInfo:
        """See :meth:`dfs.client.api.Client.compose`."""
        return self._run(lambda client: client.compose(names, target, **options))


def connect(meta: str | Iterable[str] | None = None, **options: Any) -> BlockingClient:
    """A client, to be used with ``with``.

    :param meta: the metadata servers, ``host:port`` separated by commas; without them the cluster that the command
        takes: that of DFS_META, else that of ``./dfs-cluster``.
    :param options: as for :func:`dfs.client.api.connect`, such as ``patience``, the seconds without any progress after
        which a call gives up (30).
    """
    return BlockingClient(ThreadClient.connect(meta, options))
