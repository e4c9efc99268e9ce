"""Measures a cluster: the upload and download of a large file, small files, and operations on names.

Everything goes through the client that every program uses, with nothing switched off.  A part ends after its
time, whatever is left of it, and what was stored is removed again, also when something fails on the way.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any

from attrs import field, frozen

from dfs.client.api import Client
from dfs.client.download.download import DOWNLOAD_PARALLEL
from dfs.client.errors import FileNotFound
from dfs.protocol.values import NodeState
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import Runtime

MIB = 1 << 20
PREFIX = ".dfs-bench/"
"""The names of a run's files begin with this, so that those of an interrupted run can be found."""

SMALL = 4096
AT_ONCE = 16
SLACK = 1.25
"""A run needs this many times the space of its files, so that it fills no disk to the last byte."""


@frozen
class Wanted:
    """The size of a benchmark run.  It uploads and downloads ``size`` bytes with ``parallel`` chunks in flight (None
    for the client's default) and ``copies`` of each.  It then times ``files`` small files and operations, each kind for
    at most ``seconds``.
    """

    size: int = 256 * MIB
    parallel: int | None = None
    copies: int = 3
    files: int = 400
    seconds: float = 15.0


@frozen
class Figure:
    """One measurement: ``count`` operations or bytes in ``seconds``.  ``latencies`` has the seconds of each operation,
    sorted.
    """

    count: int
    seconds: float
    latencies: tuple[float, ...] = field(default=(), repr=False)

    @property
    def rate(self) -> float:
        """Operations or bytes a second."""
        return self.count / self.seconds if self.seconds > 0 else 0.0

    def latency(self, share: float) -> float:
        """Return a quantile of the latencies in seconds, such as the median for a ``share`` of 0.5."""
        return self.latencies[min(len(self.latencies) - 1, int(share * len(self.latencies)))]


async def missing_space(client: Client, wanted: Wanted) -> int:
    """Return how many bytes of free space the live chunk servers lack for this run; 0 or less if they have enough."""
    servers = (await client.status()).chunk_servers
    free = sum(server.free for server in servers if server.state is NodeState.ALIVE)
    return int(SLACK * wanted.copies * (wanted.size + wanted.files * SMALL)) - free


class Run:
    """One run of the benchmark.  Each part adds its result to ``figures``."""

    def __init__(self, client: Client, runtime: Runtime, wanted: Wanted) -> None:
        self.figures: dict[str, Figure] = {}
        self._client = client
        self._runtime = runtime
        self._wanted = wanted
        self._prefix = f"{PREFIX}{runtime.entropy(6).hex()}/"
        self._block = runtime.entropy(MIB)
        self._made: dict[str, None] = {}

    async def measure(self, report: Callable[[str], None]) -> None:
        """Run all parts of the benchmark, and call ``report`` with the name of each before it begins.  Raises DFSError.
        Leaves nothing behind.
        """
        try:
            await self._large(report)
            files = range(self._wanted.files)
            small = f"{self._prefix}small/"
            empty = f"{self._prefix}empty/"
            await self._timed("small up", self._small_up, (f"{small}{number}" for number in files), report)
            await self._timed("small down", self._small_down, self._made_below(small), report)
            await self._timed("create", self._create, (f"{empty}{number}" for number in files), report)
            await self._timed("stat", self._client.stat, (f"{self._prefix}large" for _ in files), report)
            await self._timed("delete", self._delete, self._made_below(empty), report)
        finally:
            await self._clean()

    async def _large(self, report: Callable[[str], None]) -> None:
        wanted = self._wanted
        name = f"{self._prefix}large"
        report("upload")
        began = self._now()
        self._made[name] = None
        await self._client.upload(self._content(wanted.size), name, parallel=wanted.parallel, replication=wanted.copies)
        self.figures["upload"] = Figure(wanted.size, self._now() - began)
        report("download")
        began = self._now()
        result = await self._client.download(name, _drop, parallel=wanted.parallel or DOWNLOAD_PARALLEL)
        self.figures["download"] = Figure(result.size, self._now() - began)

    def _now(self) -> float:
        return float(self._runtime.reactor.seconds())

    async def _content(self, size: int) -> AsyncIterator[bytes]:
        """Random bytes, each MiB marked by its number so that no two are alike."""
        for start in range(0, size, MIB):
            mark = start.to_bytes(8, "big")
            yield (mark + self._block[8:])[: min(MIB, size - start)]

    def _made_below(self, prefix: str) -> list[str]:
        """Return the names that this run has stored below a prefix.  They are fewer than were wanted if its time ran
        out.
        """
        return [name for name in self._made if name.startswith(prefix)]

    async def _timed(
        self, part: str, work: Callable[[str], Awaitable[Any]], names: Iterable[str], report: Callable[[str], None]
    ) -> None:
        """Call ``work`` for each name, AT_ONCE at a time, until all are done or the time is over, and record the
        figure.
        """
        report(part)
        latencies: list[float] = []
        began = self._now()
        left = iter(names)

        async def worker() -> None:
            for name in left:
                since = self._now()
                if since - began > self._wanted.seconds:
                    return
                await work(name)
                latencies.append(self._now() - since)

        await gather(self._runtime.reactor, [worker() for _ in range(AT_ONCE)])
        self.figures[part] = Figure(len(latencies), self._now() - began, tuple(sorted(latencies)))

    async def _store(self, name: str, size: int) -> None:
        self._made[name] = None
        await self._client.upload(self._content(size), name, replication=self._wanted.copies)

    async def _small_up(self, name: str) -> None:
        await self._store(name, SMALL)

    async def _small_down(self, name: str) -> None:
        await self._client.download(name, _drop)

    async def _create(self, name: str) -> None:
        await self._store(name, 0)

    async def _delete(self, name: str) -> None:
        await self._client.delete(name)
        del self._made[name]

    async def _clean(self) -> None:
        """Delete what is left.  Raises DFSError when metadata cannot be reached any more."""
        names = iter(list(self._made))

        async def worker() -> None:
            for name in names:
                try:
                    await self._client.delete(name)
                except FileNotFound:
                    pass  # it never became a file: its upload failed
                del self._made[name]

        await gather(self._runtime.reactor, [worker() for _ in range(AT_ONCE)])


async def _drop(piece: bytearray) -> None:
    """Discard a downloaded piece, which the client has verified already."""
