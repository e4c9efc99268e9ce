"""The clients for programs without a reactor: plain calls, and asyncio."""

import asyncio
import csv
import gc
import io
import os
import pickle
import threading
import traceback
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import Future
from typing import Any

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import aio, api, blocking
from dfs.client.progress import Progress
from dfs.client.threaded.reactor_thread import ReactorThread, reactor_thread
from dfs.protocol.errors import Cancelled, FileNotFound

TEXT = b"n,m\n1,2\n"


@frozen
class Info:
    name: str
    size: int


class FakeFile(io.BytesIO):
    """Stands for a :class:`dfs.client.remote_file.RemoteFile`."""

    def __init__(self, position: int = 0) -> None:
        super().__init__(TEXT)
        self.seek(position)
        self.size = len(TEXT)
        self.info = Info("a", self.size)

    @property
    def state(self) -> int:
        return self.tell()

    async def read_some(self, size: int) -> bytes:
        return super().read(min(size, 5))

    async def read(self, *arguments: int) -> bytes:
        return super().read(*arguments)

    async def readline(self) -> bytes:
        return super().readline()

    async def read_range(self, offset: int = 0, length: int | None = None) -> bytes:
        return TEXT[offset : None if length is None else offset + length]


class FakeClient:
    """Stands for a :class:`dfs.client.api.Client`."""

    def __init__(self, reactor: Any) -> None:
        self.reactor = reactor
        self.meta: tuple[str, ...] = ()
        self.ended = threading.Event()
        self.closed = threading.Event()

    async def close(self) -> None:
        self.closed.set()

    async def stat(self, name: str) -> Any:
        if name == "bad":
            raise FileNotFound("there is no bad")
        if name == "bug":
            raise KeyError(name)
        if name == "thread":
            return threading.current_thread().name, os.getpid()
        if name == "never":
            try:
                await Deferred()
            finally:
                self.ended.set()
        return f"stat of {name}"

    @property
    def trees(self) -> FakeClient:
        return self

    async def delete(self, prefix: str, told: Any) -> None:
        told(prefix)
        await self.stat(prefix)

    async def open(self, name: str) -> FakeFile:
        return FakeFile()

    async def reopen(self, state: int) -> FakeFile:
        return FakeFile(state)

    async def list(self, prefix: str = "", limit: int | None = None) -> AsyncIterator[int]:
        for number in range(2500):
            yield number

    async def upload(self, source: Any, name: str, progress: Any) -> bytes:
        progress(Progress(1, 2, 3.0, None))
        return b"".join([piece async for piece in source])

    async def download(self, name: str, out: Any, progress: Any = None) -> None:
        await out(bytearray(b"one"))
        await out(bytearray(b"two"))


class Case(SynchronousTestCase):
    """A client whose calls end on the thread."""

    def setUp(self) -> None:
        self.made: list[FakeClient] = []

        def connect(meta: Sequence[str], reactor: Any, when: object = None) -> FakeClient:
            self.made.append(FakeClient(reactor))
            self.made[-1].meta = tuple(meta)
            return self.made[-1]

        self.patch(api, "connect", connect)
        self.patch(api, "known_meta", lambda client: client.meta)


class SameCallsTests(SynchronousTestCase):
    """The three clients."""

    def test_same_calls(self) -> None:
        """`api`, `blocking` and `aio` offer the same calls, apart from those that doc/reference/python.md names."""

        def calls(cls: type) -> set[str]:
            return {name for name in dir(cls) if not name.startswith("_")}

        only_in_api = {"acting_as", "change_login", "fenced_by", "login", "obstacle", "reopen"}
        only_in_api |= {"store_edit", "takes_drafts", "close_draft", "may_share", "free_space", "with_patience"}
        shared = calls(api.Client) - only_in_api
        self.assertEqual(calls(aio.AsyncioClient), shared)
        self.assertEqual(calls(blocking.BlockingClient), shared | {"create", "each"})


class BlockingTests(Case):
    """`dfs.client.blocking`."""

    def setUp(self) -> None:
        super().setUp()
        self.client = blocking.connect("host:1")

    def test_calls(self) -> None:
        """A call runs on the reactor's thread and returns its result, or raises what it raised."""
        self.assertEqual(self.client.stat("a"), "stat of a")
        self.assertEqual(self.client.stat("thread"), ("dfs-reactor", os.getpid()))
        self.assertRaises(KeyError, self.client.stat, "bug")

    def test_long_read(self) -> None:
        """A read that is longer than the buffer is passed on whole, so that it can be one request."""
        asked = []

        async def read(file: FakeFile, size: int) -> bytes:
            asked.append(size)
            return bytes(size)

        self.patch(FakeFile, "read", read)
        with self.client.open("a") as file:
            self.assertEqual(file.read(500_000), bytes(500_000))
            self.assertEqual(file.read(1), TEXT[:1])
            self.assertEqual(file.read(500_000), TEXT[1:5] + bytes(499_996))
        self.assertEqual(asked, [500_000, 499_996])

    def test_each(self) -> None:
        """Something is done with many items, a bounded number at once; the results keep their order, and a failure is
        raised."""
        running: list[str] = []

        async def stat(client: FakeClient, name: str) -> Any:
            running.append(name)
            most.append(len(running))
            await deferLater(client.reactor, 0.0)
            running.remove(name)
            return await client.stat(name)

        most: list[int] = []
        names = [str(number) for number in range(50)]
        self.assertEqual(self.client.each(stat, names, 7), [f"stat of {name}" for name in names])
        self.assertEqual(max(most), 7)
        self.assertEqual(self.client.each(stat, []), [])
        self.assertRaises(FileNotFound, self.client.each, stat, ["a", "bad", "b"])

    def test_error_is_a_sentence(self) -> None:
        """What the cluster refuses is raised here, without the way that it came."""
        error = self.assertRaises(FileNotFound, self.client.stat, "bad")
        self.assertNotIn("twisted/internet", "".join(traceback.format_exception(error)))

    def test_file(self) -> None:
        """An open file is one of Python's: for csv, by pieces, lines and ranges."""
        with self.client.open("a") as file:
            self.assertEqual(list(csv.reader(io.TextIOWrapper(file))), [["n", "m"], ["1", "2"]])
        self.assertTrue(file.closed)
        file = self.client.open("a")
        self.assertEqual((file.read(2), file.read(1, 2), file.tell()), (b"n,", b",m", 2))
        self.assertEqual((file.readline(), list(file), file.seek(-4, 2)), (b"m\n", [b"1,2\n"], 4))
        self.assertEqual((file.read(), file.read()), (b"1,2\n", b""))
        self.assertEqual((file.read(length=3), file.read(offset=4), file.size), (b"n,m", b"1,2\n", 8))
        buffer = bytearray(6)
        self.assertEqual((file.seek(1), file.readinto(buffer), buffer), (1, 6, TEXT[1:7]))
        self.assertEqual((file.name, file.mode, file.writable()), ("a", "rb", False))

    def test_pickled(self) -> None:
        """Clients and open files go by pickle; a file is read on from where it was."""
        file = self.client.open("a")
        file.read(4)
        client, file = pickle.loads(pickle.dumps((self.client, file)))  # noqa: S301
        self.assertEqual((client.stat("a"), file.read(), len(self.made)), ("stat of a", b"1,2\n", 2))
        self.assertFalse(self.made[1].closed.is_set())
        del client, file
        gc.collect()
        self.assertTrue(self.made[1].closed.wait(10.0))
        self.assertFalse(self.made[0].closed.is_set())

    def test_members_that_moved(self) -> None:
        """A client for the past, and one that was pickled, begin with the members that their origin has learnt."""
        self.made[0].meta = moved = ("other:2", "host:1")
        for client in (self.client.at_deletion(), pickle.loads(pickle.dumps(self.client))):  # noqa: S301
            client.stat("a")
        self.assertEqual([each.meta for each in self.made[1:]], [moved, moved])

    def test_not_on_its_own_thread(self) -> None:
        """A call on the thread that does the work, as from a progress function, is refused: it would never end."""

        async def work() -> None:
            self.client.stat("a")

        self.assertIsInstance(reactor_thread().begin(work).exception(10.0), RuntimeError)


class AsyncioTests(Case):
    """`dfs.client.aio`."""

    def test_calls(self) -> None:
        """Calls are awaited on the event loop; what they call back is called there."""
        threads = []

        async def source() -> AsyncIterator[bytes]:
            for piece in (b"one", b"two"):
                await asyncio.sleep(0)
                threads.append(threading.current_thread())
                yield piece

        async def main() -> None:
            client = aio.connect("host:1")
            self.assertEqual(await client.stat("a"), "stat of a")
            with self.assertRaises(FileNotFound):
                await client.stat("bad")
            self.assertEqual([item async for item in client.list()], list(range(2500)))
            seen: list[Progress] = []
            self.assertEqual(await client.upload(source(), "a", progress=seen.append), b"onetwo")
            self.assertEqual(seen, [Progress(1, 2, 3.0, None)])
            pieces: list[bytes] = []

            async def take(data: bytearray) -> None:
                threads.append(threading.current_thread())
                pieces.append(bytes(data))

            await client.trees.delete("a", lambda _: threads.append(threading.current_thread()))
            self.assertEqual(len(threads), 3)
            await client.download("a", take)
            self.assertEqual(pieces, [b"one", b"two"])
            async with await client.open("a") as file:
                self.assertEqual((await file.read(2), file.tell(), file.seek(4)), (b"n,", 2, 4))
                self.assertEqual([line async for line in file], [b"1,2\n"])

        asyncio.run(main())
        self.assertEqual(set(threads), {threading.current_thread()})

    def test_callbacks_before_the_end(self) -> None:
        """A call returns or raises only after its callbacks have run, even if it ends before the event loop waits."""
        begin = ReactorThread.begin

        def begin_and_finish(thread: ReactorThread, work: Any) -> Future[Any]:
            future = begin(thread, work)
            future.exception(10.0)
            return future

        self.patch(ReactorThread, "begin", begin_and_finish)

        async def main() -> None:
            client = aio.connect("host:1")
            told: list[str] = []
            await client.trees.delete("a", told.append)
            self.assertEqual(told, ["a"])
            with self.assertRaises(FileNotFound):
                await client.trees.delete("bad", told.append)
            self.assertEqual(told, ["a", "bad"])

        asyncio.run(main())

    def test_source_that_is_cancelled(self) -> None:
        """A source or a target that ends because it was cancelled ends the call too."""

        async def source() -> AsyncIterator[bytes]:
            yield b"one"
            raise asyncio.CancelledError

        async def take(data: bytearray) -> None:
            raise asyncio.CancelledError

        async def main() -> None:
            client = aio.connect("host:1")
            for call in (client.upload(source(), "a", progress=lambda _: None), client.download("a", take)):
                with self.assertRaises(Cancelled):
                    await asyncio.wait_for(call, 10.0)

        asyncio.run(main())

    def test_cancelled(self) -> None:
        """Who cancels a task ends the work on the other thread too."""

        async def main() -> None:
            client = aio.connect("host:1")
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(client.stat("never"), 0.05)

        asyncio.run(main())
        self.assertTrue(self.made[0].ended.wait(10.0))
