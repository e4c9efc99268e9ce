"""Messages with the metrics of servers and gateways, and with what the console shows of repairs."""

from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_10
from dfs.protocol.messages.sign_on import MAX_PROVIDERS, Outage
from dfs.protocol.messages.space import TrashState
from dfs.protocol.values import Name, NodeName

BOUNDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0, 60.0)
"""The upper ends of a histogram's buckets, in seconds.  They are part of the protocol."""

MAX_OPERATIONS = 96
MAX_CODES = 128
MAX_GATEWAYS = 24
MAX_ROUTES = 50
MAX_PROXIES = 4
MAX_CERTIFICATE_PROBLEM = 600  # bytes; it must fit into an alarm

REPORT_INTERVAL = 1.0
"""Seconds between the reports of a gateway whose figures change."""
IDLE_REPORT_INTERVAL = 6.0
"""The same while they do not."""
KEPT_REPORT_INTERVAL = 3.0
"""Seconds between the reports of a mount that keeps files which it could not store."""

Word = Annotated[str, Text(64)]


@record
class Histogram:
    """
    The durations of one operation.  ``counts`` has one number for each of BOUNDS and one for the rest; they are not
    cumulative.
    """

    operation: Word
    counts: Annotated[tuple[U64, ...], AtMost(len(BOUNDS) + 1)]
    sum_us: U64


@record
class ErrorCount:
    """How often an operation ended with the error of this name."""

    operation: Word
    code: Word
    count: U64


@record
class Metrics:
    """The counters of one process since its start.  ``faults`` are those errors that the client is not to blame for;
    ``received`` and ``sent`` are bytes of files."""

    uptime_ms: U64
    in_flight: U32
    faults: U64
    received: U64
    sent: U64
    requests: Annotated[tuple[Histogram, ...], AtMost(MAX_OPERATIONS)]
    errors: Annotated[tuple[ErrorCount, ...], AtMost(MAX_CODES)]
    first_byte: Histogram | None


@record
class UploadLoad:
    """The uploads of a gateway that are not simply in memory.

    :ivar spooled: chunks that are gathered on a disk, because their sender is slow or memory is short.
    :ivar waiting: uploads that wait for memory.
    :ivar reason: why they wait, if that has lasted lately; else "".
    """

    spooled: U32
    waiting: U32
    reason: Annotated[str, Text(255)]


@record
class ReportGateway:
    """A gateway tells the leader where it serves and what it counted.  The leader keeps that in memory.

    :ivar stopping: the gateway is being stopped, so its silence is no alarm.
    :ivar local_url: where clients on its own machine reach it: by HTTP, or at its external URL.
    :ivar outages: of the OpenID Connect providers that it cannot use.
    :ivar platform: "container" or "pod" if it runs in one.
    :ivar unknown_proxies: the addresses of proxies that sent requests lately, and that --trusted-proxy does not name.
    :ivar certificate_problem: why it cannot use its renewed certificate, or "".
    """

    name: NodeName
    url: Annotated[str, Text(1024)]
    metrics: Metrics
    stopping: Annotated[bool, Since(LEVEL_5)] = False
    local_url: Annotated[str, Text(1024), Since(LEVEL_5)] = ""
    outages: Annotated[tuple[Outage, ...], AtMost(MAX_PROVIDERS), Since(LEVEL_6)] = ()
    platform: Annotated[str, Text(16), Since(LEVEL_7)] = ""
    unknown_proxies: Annotated[tuple[Word, ...], AtMost(MAX_PROXIES), Since(LEVEL_8)] = ()
    uploads: Annotated[UploadLoad | None, Since(LEVEL_8)] = None
    certificate_problem: Annotated[str, Text(MAX_CERTIFICATE_PROBLEM), Since(LEVEL_10)] = ""


@record
class ReportKeptCopies:
    """A mount tells the leader how many files that it could not store lie in the folder ``path`` of its ``machine``.
    The leader keeps that in memory.
    """

    machine: NodeName
    path: Name
    count: U32


@record
class GatewayInfo:
    """A gateway that has reported to the leader.  It ``is_silent`` if its reports ceased without a notice that it
    stops.
    """

    name: NodeName
    url: Annotated[str, Text(1024)]
    is_silent: bool
    local_url: Annotated[str, Text(1024)] = ""
    platform: Annotated[str, Text(16), Since(LEVEL_7)] = ""


@record
class GetMetrics:
    """Ask for a server's counters.  Any metadata server answers for itself."""


@record
class MetaMetrics:
    """A metadata server's own metrics, and those of the gateways that recently reported to it."""

    own: Metrics
    gateways: Annotated[tuple[ReportGateway, ...], AtMost(MAX_GATEWAYS)]


@record
class GetChunkMetrics:
    """Ask a chunk server for its Metrics."""


@record
class GetOverview:
    """Ask the leader for the figures that the console shows in addition to Status and Redundancy."""


@record
class CopyRoute:
    """Two chunk servers between which chunks were copied in the last seconds."""

    source: NodeName
    target: NodeName


@record
class Overview:
    """
    The answer to GetOverview.  ``replicas`` of the ``chunks`` are recorded on nodes that are not dead.  ``dead_in_ms``:
    until the first suspect node counts as dead.  ``keep_ms``: how long deleted files can be restored.
    """

    chunks: U64
    replicas: U64
    routes: Annotated[tuple[CopyRoute, ...], AtMost(MAX_ROUTES)]
    dead_in_ms: U64 | None
    keep_ms: U64
    trash: Annotated[TrashState, Since(LEVEL_7)] = TrashState()
