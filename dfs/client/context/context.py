"""The state that all operations of one client share, and how they send requests to the metadata servers."""

import math
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from typing import Any
from weakref import proxy

from attrs import define, evolve, field, frozen
from twisted.internet.defer import Deferred, DeferredList

from dfs.client.context.any_member import AnyMember
from dfs.client.context.corruption_reports import Reports
from dfs.client.context.local_files import LocalFiles
from dfs.client.context.login import LoginSearch
from dfs.client.context.policies import Policies
from dfs.client.context.read_rates import ReadRates
from dfs.client.context.session import Session, is_dated
from dfs.client.context.shared_memory import SMALL_FILE_RESERVE, SharedMemory
from dfs.disk.interfaces import IDisk, IMachine
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.connecting.probes import large_messages_lost
from dfs.protocol.connecting.tickets import TicketPool
from dfs.protocol.errors import (
    DeadlinePassed,
    Forbidden,
    InternalError,
    MalformedMessage,
    SessionExpired,
    Unavailable,
    UnknownRequest,
)
from dfs.protocol.interfaces import IConnection
from dfs.protocol.limits import MAX_MEDIUM
from dfs.protocol.messages import (
    ChunkServerInfo,
    GetFile,
    ListFiles,
    ListNodes,
    NodePage,
    OpenFiles,
    Operation,
)
from dfs.protocol.messages.files import OpenRange
from dfs.protocol.messages.table import rights_of
from dfs.protocol.values import FileId, NodeState, ReadGrant, Target, When
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.concurrency import after, cancellable
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Semaphore
from dfs.runtime.timeout import wait_at_most

UPLOAD_MEMORY = 128 << 20
"""Bytes that the chunks in flight of all uploads hold together, where nobody said how many these are to be.  That is
two large chunks at 2+2, so one is coded while the other is stored."""

LONG_STREAMS = 4
"""Streams of one client that get large chunks at the same time.  Each holds one while it gathers it."""

DECODING_MEMORY = 32 << 20
"""Bytes of shards that are held at once to decode ranges."""

LARGE_TRANSFER = 1 << 20
"""Bytes of a transfer from which on it pays to look for the nearest server, and its time tells a rate."""

FEW_SERVERS = 8
HELLO_SECONDS = 0.02  # seconds that a server may need for Hello, besides the round trips


@define
class Obstacle:
    """The latest reason why a call is being retried, for how long the call had been failing, and when that was
    noted."""

    reason: str = ""
    lasted: float = 0.0
    noted: float = 0.0


OBSTACLE_TTL = 3.0
"""Seconds after which a reason that was not noted again is past: pauses between tries are shorter."""


def in_the_past(request: object, when: When) -> object:
    """A copy of the request that reads at the moment ``when``.  Raises Forbidden if the request is a change."""
    if isinstance(request, GetFile | ListFiles | OpenRange):
        return evolve(request, when=when)
    if isinstance(request, OpenFiles):
        return evolve(request, files=tuple(evolve(file, when=when) for file in request.files))
    if rights_of(type(request)).changes:
        raise Forbidden("the past cannot be changed", hint="use a client that was not made by `at`")
    return request


@frozen
class Context:
    """The connections, settings, caches and limits that all operations of one client share.

    :ivar patience: seconds without any progress after which an operation gives up.
    :ivar idle_timeout: seconds without progress after which one transfer is given up and another replica tried.
    :ivar hedge_after: seconds without an answer after which a second replica is asked too.
    :ivar any_member: if set, it sends lookups of names and chunks to any member instead of the leader.
    :ivar machine, local_files, shared_memory: the short circuits to the servers on this machine.
    :ivar renewed: by file, read grants that replace those in the chunk lists of files that are open for long.
    :ivar shunned: by chunk server, until when its shards are asked for last.
    :ivar decoding_memory: limits the reads that decode a range to DECODING_MEMORY bytes.
    :ivar upload_memory: limits the chunks of all uploads to UPLOAD_MEMORY bytes.
    :ivar short_memory: a further reserve for medium files, so that they never wait for long chunks.
    :ivar long_streams: limits the streams with large chunks.
    :ivar long_reads: the open file that has the deep read-ahead now, if one has (dfs.client.download.long_read).
    :ivar coders: limits the chunks that are being coded.  Coding all at once would leave the disks idle meanwhile.
    :ivar short_coders: the same for chunks of up to MAX_MEDIUM bytes.
    """

    runtime: Runtime
    disk: IDisk
    caller: LeaderCaller
    pool: TicketPool
    session: Session
    reports: Reports
    state_folder: str
    patience: float = 30.0
    idle_timeout: float = 10.0
    hedge_after: float = 1.0
    any_member: AnyMember | None = None
    upload_memory: ByteSemaphore = field(factory=lambda: ByteSemaphore(UPLOAD_MEMORY))
    short_memory: ByteSemaphore = field(factory=lambda: ByteSemaphore(SMALL_FILE_RESERVE))
    search: LoginSearch = field(factory=LoginSearch)
    read_rates: ReadRates = field(factory=ReadRates)
    when: When | None = None  # names are read as they were then, and nothing can be changed
    fence: int = 0  # changes are refused once the file of this id has lost its name
    is_proof: bool = False  # chunks are read from the disks of their servers, and not from a cache
    renewed: dict[FileId, ReadGrant] = field(init=False, factory=dict)
    shunned: dict[str, float] = field(factory=dict)
    decoding_memory: ByteSemaphore = field(factory=lambda: ByteSemaphore(DECODING_MEMORY))
    long_streams: Semaphore = field(factory=lambda: Semaphore(LONG_STREAMS))
    machine: IMachine | None = None
    local_files: LocalFiles | None = None
    shared_memory: SharedMemory | None = None
    coders: Semaphore = field()
    short_coders: Semaphore = field()
    long_reads: set[object] = field(factory=set)
    policies: Policies = field(init=False)
    _latest: Obstacle = field(init=False, factory=Obstacle)

    @coders.default
    def _coders(self) -> Semaphore:
        return Semaphore(max(1, self.runtime.cores // 2))

    @short_coders.default
    def _short_coders(self) -> Semaphore:
        return self._coders()

    @policies.default
    def _policies(self) -> Policies:
        return Policies(self.runtime.reactor.seconds, partial(Context.ask, proxy(self)))  # a cycle would be freed late

    def coders_for(self, length: int) -> Semaphore:
        """The semaphore to hold while erasure-coding a chunk of this length.  Short chunks do not wait for long
        ones."""
        return self.short_coders if length <= MAX_MEDIUM else self.coders

    async def log_in(self) -> None:
        """Find the login to use.  Call this before the first request.  Raises Unavailable, SettingError."""
        await self.search.finish(self.runtime, self.caller, self.patience)

    def held_up(self, lasted: float, reason: object) -> None:
        """Record that a call has been failing for ``lasted`` seconds, and will be retried."""
        self._latest.reason = str(reason)
        self._latest.lasted = lasted
        self._latest.noted = self.runtime.reactor.seconds()

    def obstacle(self, after: float) -> str:
        """The reason why a call has been waiting for more than ``after`` seconds, or "" if none is waiting."""
        latest = self._latest
        if latest.lasted > after and self.runtime.reactor.seconds() - latest.noted < OBSTACLE_TTL:
            return latest.reason
        return (self.search.probe or self.caller).obstacle(after)

    def read[A](self, request: object, answer: type[A]) -> Coroutine[Deferred[Any], Any, A]:
        """Like :meth:`ask`, for GetFile, ListChunks and ListFiles.  With ``any_member`` a follower may answer."""
        return self._ask(request, answer, self.any_member)

    def ask[A](self, request: object, answer: type[A]) -> Coroutine[Deferred[Any], Any, A]:
        """Send a request to the leader, and return its answer, which is of the class ``answer``.

        Raises the leader's error, or Unavailable after ``patience``.
        """
        return self._ask(request, answer, None)

    async def _ask[A](self, request: object, answer: type[A], any_member: AnyMember | None) -> A:
        if not self.search.is_over:  # a client need not be entered
            await self.log_in()
        if self.when is not None:
            request = in_the_past(request, self.when)
        try:
            if any_member is not None:
                found = await any_member.ask(request, self.patience)
            else:
                found = await cancellable(self.caller.call(request, patience=self.patience))
        except MalformedMessage as error:
            raise UnknownRequest(  # our bytes are sound, so the reader is older than a field in them
                "the metadata servers are of an older version, which does not know this request", "upgrade them first"
            ) from error
        if not isinstance(found, answer):
            raise InternalError(f"metadata answered with {type(found).__name__} where {answer.__name__} belongs")
        return found

    def connect_early(self, servers: Sequence[ChunkServerInfo]) -> None:
        """If the cluster is small and far away, start connecting to its chunk servers, to save round trips later."""
        if self.caller.is_far and len(servers) <= FEW_SERVERS:
            for server in servers:
                if server.state is NodeState.ALIVE:
                    self.pool.explore(server.address, server.name)

    async def find_nearest(self, servers: Mapping[str, str]) -> None:
        """Wait briefly until ``pool.paths`` has measured which of these servers is nearest.  ``servers`` has names by
        address.
        """
        pool = self.pool
        reactor = self.runtime.reactor
        tries = [each for server in servers.items() if (each := pool.explore(*server)) is not None]
        if not tries:
            return
        if min(map(pool.paths.round_trip, servers)) == math.inf:
            await wait_at_most(reactor, self.hedge_after, DeferredList(map(after, tries), True, consumeErrors=True))
        wait = min(self.hedge_after, 2 * min(map(pool.paths.round_trip, servers)) + HELLO_SECONDS)
        await wait_at_most(reactor, wait, DeferredList(map(after, tries), consumeErrors=True))

    def mtu_error(self, addresses: Iterable[str]) -> Unavailable | None:
        """The error to raise if large packets are known to be lost on the way to one of these chunk servers, or
        None."""
        return next(map(large_messages_lost, filter(self.pool.paths.probes.loses_large, addresses)), None)

    async def put_at[A](self, server: Target, put: Callable[[IConnection], Coroutine[Deferred[Any], Any, A]]) -> A:
        """Call ``put`` with a pooled connection to a chunk server.

        The connection is reused afterwards, unless the put timed out: the next put would then wait behind unsent bytes.
        """
        connection = await cancellable(self.pool.acquire(server.address, server.name), self.pool.release)
        try:
            result = await put(connection)
        except DeadlinePassed:
            connection.abort()  # the pool learns of it by itself
            raise
        except Exception:
            self.pool.release(connection)
            raise
        self.pool.release(connection)
        return result

    async def cluster_time_ms(self) -> int:
        """Ask the leader for the cluster time in milliseconds.  The times of events refer to it."""
        return (await self.ask(ListNodes(0, 1), NodePage)).cluster_time_ms

    async def mutate[A](self, make: Callable[[Operation], object], answer: type[A], repeatable: bool = True) -> A:
        """Send a change to the leader, so that it is applied exactly once.  ``make`` builds the request from an
        operation id.

        :param repeatable: doing it twice does no harm, so a session that was forgotten meanwhile is no reason to fail.
        """
        try:
            with self.session.operation(self.fence) as operation:
                return await self.ask(make(operation), answer)
        except SessionExpired:
            self.session.expire(time_ms := await self.cluster_time_ms())
            if not repeatable and is_dated(operation, time_ms):
                raise
        with self.session.operation(self.fence) as operation:
            return await self.ask(make(operation), answer)
