"""The client API for scripts and notebooks: each call blocks until it has its result.

::

    from dfs.client import blocking

    with blocking.connect("127.0.0.1:7001") as fs:
        fs.upload("data.csv", "reports/data.csv")
        print([info.name for info in fs.list("reports/")])
        table = pandas.read_csv(fs.open("reports/data.csv"))

A client may be used by several threads, in the children of a fork, and beside asyncio or a running reactor.  Clients
and open files can be pickled: whoever gets them connects anew.  See :mod:`dfs.client.threaded.reactor_thread`.
"""

import io
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence
from functools import update_wrapper, wraps
from operator import attrgetter
from types import TracebackType
from typing import Any, Concatenate, cast, overload

from twisted.internet.defer import Deferred

from dfs.client import api
from dfs.client.names import check_name
from dfs.client.past.history import view_of
from dfs.client.threaded.output_file import OutputFile
from dfs.client.threaded.reactor_thread import Finder, ThreadClient, ThreadFile, outcome, part, reactor_thread, wait
from dfs.client.watch import FileEvent
from dfs.protocol.messages import FileInfo
from dfs.protocol.messages.history import Moment
from dfs.protocol.values import PIECE, When
from dfs.runtime.concurrency import gather


class _Raw(io.RawIOBase):
    """The unbuffered stream from which :class:`BlockingFile` fills its buffer."""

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
        size = len(view)
        is_for_buffer = size <= PIECE  # the program may need less, so nothing is fetched only to fill it
        found = wait(self.file.begin(lambda file: file.read_some(size) if is_for_buffer else file.read(size)))
        view[: len(found)] = found
        return len(found)

    def readall(self) -> bytes:
        return wait(self.file.begin(lambda file: file.read()))

    def close(self) -> None:
        if not self.closed:
            self.file.close()
        super().close()


class BlockingFile(io.BufferedReader):
    """A stored file as a standard binary file object, with ``read(size)``, lines, ``seek`` and ``with``.  Use
    :meth:`BlockingClient.open`.
    """

    def __init__(self, file: ThreadFile) -> None:
        super().__init__(_Raw(file), PIECE)
        self._file = file
        self._long_lock = threading.Lock()  # threads that share the file each get bytes that belong together

    def __reduce__(self) -> tuple[Any, ...]:
        return _at, (self._file, self.tell())

    def __reduce_ex__(self, protocol: Any) -> tuple[Any, ...]:
        return self.__reduce__()

    @property
    def info(self) -> FileInfo:
        """The file's FileInfo."""
        return self._file.remote.info

    @property
    def size(self) -> int:
        """The file's size in bytes."""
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
        if arguments and arguments[0] is not None and arguments[0] > PIECE:
            return self._read_long(arguments[0])
        return super().read(*arguments)

    def read_range(self, offset: int = 0, length: int | None = None) -> bytes:
        """Read a range, and leave the position alone."""
        return self.read(offset, length)

    def read_some(self, size: int) -> bytes:
        """Like :meth:`read`, but it may return fewer bytes if those are at hand.  It returns b"" only at the end."""
        return self.read1(size)

    def _read_long(self, size: int) -> bytes:
        """Take what the buffer holds, and the rest in one call.  BufferedReader would ask for the last piece apart."""
        pieces = []
        with self._long_lock:
            while size and (piece := self.read1(size)):
                pieces.append(piece)
                size -= len(piece)
        return b"".join(pieces)


def _at(file: ThreadFile, position: int) -> BlockingFile:
    """Recreate a pickled BlockingFile at its former position."""
    found = BlockingFile(file)
    found.seek(position)
    return found


def _call[**P, T](
    method: Callable[Concatenate[api.Client, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[BlockingClient, P], T]:
    """Wrap a method of :class:`dfs.client.api.Client` so that it blocks, keeping its signature and docstring."""

    def call(self: BlockingClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return cast(T, self._invoke(attrgetter(method.__name__), *arguments, **options))

    return update_wrapper(call, method)


def _listing[**P, T](
    method: Callable[Concatenate[api.Client, P], AsyncIterator[T]],
) -> Callable[Concatenate[BlockingClient, P], list[T]]:
    """Wrap a client method that returns an async iterator, so that it blocks and returns a list."""
    return _call(cast(Any, method))


class BlockingClient:
    """:class:`dfs.client.api.Client` with calls that return when they are done.  Use :func:`connect`."""

    def __init__(self, client: ThreadClient) -> None:
        self._client = client

    def _run[T](self, work: Callable[[api.Client], Coroutine[Deferred[Any], Any, T]]) -> T:
        return wait(self._client.begin(work))

    def _invoke(self, find: Finder, /, *arguments: Any, **options: Any) -> Any:
        async def work(client: api.Client) -> Any:
            return await outcome(find(client)(*arguments, **options))

        return self._run(work)

    def __enter__(self) -> BlockingClient:
        self._run(lambda client: client.__aenter__())
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def open(self, name: str, **options: Any) -> BlockingFile:
        """Open a file for reading, as a standard binary file object.  Raises FileNotFound."""
        return BlockingFile(wait(self._client.open(lambda client: client.open(name, **options))))

    @wraps(api.Client.watch, assigned=["__doc__"])
    def watch(self, folder: str, *, after: int | None = None) -> Iterator[FileEvent]:
        events: AsyncIterator[FileEvent] | None = None

        async def take(client: api.Client) -> FileEvent:
            nonlocal events
            events = events or client.watch(folder, after=after)
            return await anext(events)

        while True:
            yield self._run(take)

    def create(self, name: str, **options: Any) -> OutputFile:
        """Open a new file for writing.  It is stored when it is closed or committed; see :class:`OutputFile`.

        :param options: as for :meth:`dfs.client.api.Client.upload`, such as ``replace=True``.
        """
        check_name(name)
        return OutputFile(self._client, name, options)

    def each[Item, T](
        self,
        work: Callable[[api.Client, Item], Coroutine[Deferred[Any], Any, T]],
        items: Iterable[Item],
        parallel: int = 16,
    ) -> Sequence[T]:
        """Call ``work`` for every item, several at once, and return the results in order.  Small files share their
        requests::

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

    def at(self, moment: Moment) -> BlockingClient:
        """A client that reads the past; see :meth:`dfs.client.api.Client.at`.  It has connections of its own."""
        return BlockingClient(self._client.at(view_of(moment)))

    def at_version(self, version_id: int) -> BlockingClient:
        """A client that reads one S3 version of a name; see :meth:`dfs.client.api.Client.at_version`."""
        return BlockingClient(self._client.at(When(version_id=version_id)))

    def at_deletion(self) -> BlockingClient:
        """A client that reads deleted files; see :meth:`dfs.client.api.Client.at_deletion`."""
        return BlockingClient(self._client.at(When(is_deleted=True)))

    upload = _call(api.Client.upload)
    download = _call(api.Client.download)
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


def connect(meta: str | Iterable[str] | None = None, **options: Any) -> BlockingClient:
    """Create a blocking client.  Use it with ``with``.

    :param meta: the metadata servers, ``host:port`` separated by commas; without them the cluster that the command
        takes: that of DFS_META, else that of ``./dfs-cluster``.
    :param options: as for :func:`dfs.client.api.connect`, such as ``patience``, the seconds without any progress after
        which a call gives up (30).
    """
    return BlockingClient(ThreadClient.connect(meta, options))
