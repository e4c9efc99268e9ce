"""Counters of the requests that one process serves.

A request costs two readings of the clock, one callback and a few additions.  Nothing is formatted until somebody asks.
"""

from bisect import bisect_left
from collections.abc import Callable

from twisted.internet.defer import CancelledError, Deferred
from twisted.python.components import proxyForInterface
from twisted.python.failure import Failure

from dfs.protocol import errors
from dfs.protocol.interfaces import IBlockSink, IConnection, IIncomingStream, IOutgoingStream, IService
from dfs.protocol.messages.metrics import BOUNDS, MAX_CODES, MAX_OPERATIONS, ErrorCount, Histogram, Metrics
from dfs.protocol.messages.table import TABLE, code_within
from dfs.protocol.messages.users import AsUser

OTHER = "Other"
"""The name under which operations and errors are counted once their table is full."""

FAULTS = (
    errors.InternalError,
    errors.Unavailable,
    errors.DeadlinePassed,
    errors.DiskFailed,
    errors.ReplicaCorrupt,
    errors.QuorumFailed,
    errors.NoSpace,
)


class Durations:
    """A histogram of the durations of one operation."""

    def __init__(self) -> None:
        self._counts = [0] * (len(BOUNDS) + 1)
        self._sum = 0.0

    def add(self, seconds: float) -> None:
        self._counts[bisect_left(BOUNDS, seconds)] += 1
        self._sum += seconds

    def histogram(self, operation: str) -> Histogram:
        return Histogram(operation, tuple(self._counts), max(0, round(self._sum * 1e6)))


class RequestCounters:
    """
    Counts a server's requests, their durations and their errors.

    :param seconds: a monotonic clock.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._started = seconds()
        self._in_flight = self._faults = 0
        self._durations: dict[str, Durations] = {}
        self._errors: dict[tuple[str, str], int] = {}

    def count(self, operation: str, seconds: float, code: str = "", is_fault: bool = False) -> None:
        """Count a finished request.  ``code`` names its error, or is "" for success."""
        if operation not in self._durations and len(self._durations) >= MAX_OPERATIONS - 1:
            operation = OTHER
        if code:
            if (operation, code) not in self._errors and len(self._errors) >= MAX_CODES - 1:
                operation = code = OTHER
            self._errors[operation, code] = self._errors.get((operation, code), 0) + 1
            self._faults += is_fault
        if operation not in self._durations:
            self._durations[operation] = Durations()
        self._durations[operation].add(seconds)

    def failed(self, operation: str, error: BaseException | None, seconds: float = 0.0) -> None:
        """Count a request that ended with an exception."""
        if isinstance(error, errors.DFSError):
            self.count(operation, seconds, type(error).__name__, isinstance(error, FAULTS))
        elif isinstance(error, CancelledError):
            self.count(operation, seconds, "Cancelled")
        else:
            self.count(operation, seconds, "InternalError", is_fault=True)

    def watch[T](self, operation: str, answer: Deferred[T]) -> Deferred[T]:
        """Count a request that begins now and ends with ``answer``."""
        self._in_flight += 1
        return answer.addBoth(self._ended, operation, self._seconds())

    def _ended[T](self, result: T, operation: str, began: float) -> T:
        self._in_flight -= 1
        if isinstance(result, Failure):
            self.failed(operation, result.value, self._seconds() - began)
        else:
            self.count(operation, self._seconds() - began)
        return result

    def metrics(self, received: int = 0, sent: int = 0) -> Metrics:
        """The counters as a Metrics message."""
        return Metrics(
            uptime_ms=max(0, int(1000 * (self._seconds() - self._started))),
            in_flight=self._in_flight,
            faults=self._faults,
            received=received,
            sent=sent,
            requests=tuple(durations.histogram(name) for name, durations in self._durations.items()),
            errors=tuple(ErrorCount(*key, count) for key, count in self._errors.items()),
            first_byte=None,
        )


class CountedService(proxyForInterface(IService)):  # type: ignore[misc]
    """Counts the requests of a service.  A put lasts until it is durable, a get until its first byte."""

    def __init__(self, original: IService, counters: RequestCounters) -> None:
        self.original = original
        self._counters = counters

    def handle(self, connection: IConnection, request: object) -> Deferred[object]:
        wrapped = isinstance(request, AsUser) and TABLE.get(code_within(request))
        name = (wrapped.cls if wrapped else type(request)).__name__
        return self._counters.watch(name, self._begin(name, self.original.handle, connection, request))

    def put_opened(
        self, connection: IConnection, request: object, stream: IIncomingStream
    ) -> tuple[IBlockSink, Deferred[object]]:
        name = type(request).__name__
        sink, answer = self._begin(name, self.original.put_opened, connection, request, stream)
        return sink, self._counters.watch(name, answer)

    def get_opened(self, connection: IConnection, request: object, stream: IOutgoingStream) -> Deferred[object]:
        name = type(request).__name__
        return self._counters.watch(name, self._begin(name, self.original.get_opened, connection, request, stream))

    def _begin[T](self, operation: str, begin: Callable[..., T], *arguments: object) -> T:
        try:
            return begin(*arguments)
        except Exception as error:
            self._counters.failed(operation, error)
            raise
