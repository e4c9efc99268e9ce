"""A reactor on a thread of its own, for programs that run none: :mod:`dfs.client.blocking`, :mod:`dfs.client.aio`.

Each process has one, started with the first call.  The global reactor is left to the program, which may run it, or
asyncio, beside this one.

A forked child has the parent's objects, but not its threads.  It gets a reactor of its own, and its clients connect
anew.  The sockets that it inherited are closed without a word to the servers, for the parent goes on using them.  The
reactor uses ``poll``, which keeps its list of sockets in the process; that of ``epoll`` is shared with the children.
"""

import atexit
import inspect
import os
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from concurrent.futures import Future
from concurrent.futures import wait as wait_for
from functools import partial
from operator import attrgetter
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.pollreactor import PollReactor
from twisted.python.failure import Failure

from dfs.client import api
from dfs.client.errors import Cancelled, DFSError
from dfs.client.parts import recipes
from dfs.client.remote_file import RemoteFile
from dfs.protocol.values import When
from dfs.runtime.clock import install_monotonic
from dfs.runtime.errors import SettingError

type Work[T] = Callable[[], Coroutine[Deferred[Any], Any, T]]
type Finder = Callable[[api.Client], Any]
"""Finds a method, or a group of calls, at the client on the reactor's thread."""

GROUP_MAKERS = frozenset({"only"})  # the calls of a group that return another group


class ReactorThread:
    """A Twisted reactor on a daemon thread, which runs coroutines for other threads."""

    def __init__(self) -> None:
        self.reactor: Any = PollReactor()
        self.reactor._registerAsIOThread = False  # that is the global reactor's
        install_monotonic(self.reactor)
        self._thread = threading.Thread(target=self.reactor.run, args=(False,), name="dfs-reactor", daemon=True)
        self._thread.start()

    def begin[T](self, work: Work[T]) -> Future[T]:
        """
        Run ``work`` on the reactor's thread, and return a future of its result.  Cancelling the future cancels the
        work.
        """
        if threading.current_thread() is self._thread:
            raise RuntimeError("a blocking call cannot be made from a callback of the client; use another thread")
        future: Future[T] = Future()
        self.reactor.callFromThread(self._start, work, future)
        return future

    def _start[T](self, work: Work[T], future: Future[T]) -> None:
        def cancel(future: Future[T]) -> None:
            if future.cancelled():
                self.reactor.callFromThread(running.cancel)

        def end(result: T | Failure) -> None:
            if not future.set_running_or_notify_cancel():
                return  # nobody waits any more
            if isinstance(result, Failure):
                future.set_exception(_plain(result.value))
            else:
                future.set_result(result)

        running = Deferred.fromCoroutine(work())
        future.add_done_callback(cancel)
        running.addBoth(end)  # type: ignore[unused-awaitable]  # the future tells

    def deferred[T](self, future: Future[T]) -> Deferred[T]:
        """Wrap a future of another thread in a Deferred that can be awaited on the reactor's thread."""

        def end(_: object) -> None:
            if waiting.called:
                return
            if future.cancelled():
                waiting.errback(Failure(Cancelled("what the program does for this was cancelled")))
            else:
                waiting.callback(Failure(error) if (error := future.exception()) else future.result())

        def cancel(_: object) -> None:
            future.cancel()

        waiting: Deferred[T] = Deferred(cancel)
        future.add_done_callback(lambda _: self.reactor.callFromThread(end, None))
        return waiting

    def leave_to_parent(self) -> None:
        """Close a forked child's copies of the reactor's sockets, which the parent goes on using."""
        for each in {*self.reactor.getReaders(), *self.reactor.getWriters()}:
            if hasattr(each, "socket"):
                each.socket.close()


def _plain(error: BaseException | None) -> BaseException:
    """Strip the traceback and the cause from an expected error, so that the caller sees only its message."""
    if isinstance(error, DFSError | SettingError):
        error.__cause__ = None
        error.__suppress_context__ = True
        return error.with_traceback(None)
    return error or RuntimeError("it failed without an error")


_lock = threading.Lock()
_thread: ReactorThread | None = None
_of_parents: list[ReactorThread] = []  # never freed: the coroutines on them would run their last lines in the child


def reactor_thread() -> ReactorThread:
    """The reactor thread of this process, which is created on first use."""
    global _thread
    with _lock:
        if _thread is None:
            _thread = ReactorThread()
        return _thread


def _after_fork() -> None:
    global _lock, _thread
    _lock = threading.Lock()
    if _thread is not None:
        _thread.leave_to_parent()
        _of_parents.append(_thread)
        _thread = None


def _at_exit() -> None:
    """Store the pending recipes when the program exits.  Nobody closes the client behind ``dfs://`` URLs."""
    if (thread := _thread) is not None:
        wait_for([thread.begin(lambda: recipes.close_queues(thread.reactor))], recipes.RECIPE_TIMEOUT)


os.register_at_fork(after_in_child=_after_fork)
atexit.register(_at_exit)


def wait[T](future: Future[T]) -> T:
    """Block until a future has its result, and return that.  Ctrl-C cancels the work on the reactor's thread too."""
    try:
        error = future.exception()
    except BaseException:
        future.cancel()
        raise
    if error is not None:
        raise error
    return future.result()


class ThreadClient:
    """A picklable handle of a :class:`dfs.client.api.Client` on the reactor's thread.  Each process connects its
    own."""

    def __init__(self, meta: Sequence[str], options: dict[str, Any]) -> None:
        """Remember how to connect.  The connection is made on first use.

        :param options: as for :func:`dfs.client.api.connect`.
        """
        self._meta = meta
        self._options = options
        self._thread: ReactorThread | None = None
        self._client: api.Client | None = None

    @classmethod
    def connect(cls, meta: str | Iterable[str] | None, options: dict[str, Any]) -> ThreadClient:
        """Create a client.  The errors of :func:`dfs.client.api.connect` are raised at once."""

        async def nothing(_: api.Client) -> None:
            pass

        login = options.get("login") or getattr(options.get("options"), "login", None)
        client = cls(api.find_meta(meta, login), options)  # the same cluster for all who get it, wherever they run
        wait(client.begin(nothing))
        return client

    def at(self, when: When) -> ThreadClient:
        """Another client of the same cluster, which reads the past.  It connects when it is first used."""
        return ThreadClient(self._known_meta(), {**self._options, "when": when})

    def __reduce__(self) -> tuple[Any, ...]:
        return ThreadClient, (self._known_meta(), self._options)

    def _known_meta(self) -> Sequence[str]:
        return self._meta if self._client is None else api.known_meta(self._client)

    def begin[T](self, work: Callable[[api.Client], Coroutine[Deferred[Any], Any, T]]) -> Future[T]:
        """Run ``work`` with the client on the reactor's thread, connecting first if need be.  Returns a future of its
        result.
        """
        thread = reactor_thread()

        async def run() -> T:
            if self._client is None or self._thread is not thread:
                self._client = api.connect(self._meta, thread.reactor, **self._options)
                self._thread = thread
            return await work(self._client)

        return thread.begin(run)

    def soon(self, call: Callable[[], object]) -> None:
        """Schedule ``call`` on the reactor's thread, unless this process has not used the client.  Never waits."""
        if self._thread is not None and self._thread is _thread:
            self._thread.reactor.callFromThread(call)

    def __del__(self) -> None:
        """Close the client.  Pool workers that unpickle clients and files seldom do so themselves."""
        client = self._client
        if client is not None:
            self.soon(lambda: Deferred.fromCoroutine(client.close()))

    def open(self, begin: Callable[[api.Client], Coroutine[Deferred[Any], Any, RemoteFile]]) -> Future[ThreadFile]:
        """Run ``begin``, which opens a file, on the reactor's thread.  Returns a future of the file as a ThreadFile."""

        async def run(client: api.Client) -> ThreadFile:
            return ThreadFile(self, client, await begin(client))

        return self.begin(run)


class Calls:
    """A proxy of a group of calls, such as ``fs.folders``, for callers on other threads.  It has the same methods, but
    those that return an async iterator return a list here.

    :param call: calls the method that a Finder gives, and returns the result or something to await.
    """

    def __init__(self, call: Callable[..., Any], group: Finder) -> None:
        self._invoke = call
        self._group = group

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name.startswith("_"):
            raise AttributeError(name)
        method = partial(self._method, name)
        return partial(self._further_group if name in GROUP_MAKERS else self._invoke, method)

    def _method(self, name: str, client: api.Client) -> Any:
        return getattr(self._group(client), name)

    def _further_group(self, method: Finder, /, *arguments: Any, **options: Any) -> Calls:
        return Calls(self._invoke, lambda client: method(client)(*arguments, **options))


def part(original: Any) -> Calls:
    """Wrap a property of :class:`dfs.client.api.Client` that holds a group of calls, for the blocking or the asyncio
    client.
    """
    group = attrgetter(original.fget.__name__)
    offered: Any = property(lambda self: Calls(self._invoke, group), doc=original.__doc__)
    return cast(Calls, offered)


async def outcome(found: Any) -> Any:
    """The result of a client call, whatever it has returned: a coroutine is awaited, the items of an async iterator
    are collected in a list, and a plain value is the result already.
    """
    if isinstance(found, AsyncIterator):
        return [each async for each in found]
    return await found if inspect.isawaitable(found) else found


class ThreadFile:
    """A picklable handle of a RemoteFile on the reactor's thread.  Another process reopens the file when it uses it.

    :ivar remote: the file; only its position may be used from other threads.
    """

    def __init__(self, client: ThreadClient, opener: api.Client, file: RemoteFile) -> None:
        self._client = client
        self._opener = opener
        self.remote = file

    def __reduce__(self) -> tuple[Any, ...]:
        return _reopen, (self._client, self.remote.state)

    def begin[T](self, work: Callable[[RemoteFile], Coroutine[Deferred[Any], Any, T]]) -> Future[T]:
        """Run ``work`` with the file on the reactor's thread, and return a future of its result."""

        async def run(client: api.Client) -> T:
            if client is not self._opener:
                self.remote = await client.reopen(self.remote.state)
                self._opener = client
            return await work(self.remote)

        return self._client.begin(run)

    def close(self) -> None:
        """Close the file.  Never waits, for garbage collection calls this on any thread."""
        self._client.soon(self.remote.close)


def _reopen(client: ThreadClient, state: tuple[Any, ...]) -> ThreadFile:
    return wait(client.open(lambda opener: opener.reopen(state)))
