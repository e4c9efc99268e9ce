"""`dfs metrics`: what `dfs status` knows, as Prometheus reads it; printed once, or served to whoever scrapes.

The cluster is asked anew for each scrape, so nothing is kept here and one exporter anywhere serves a whole cluster.
A cluster that does not answer is a value too, ``dfs_up 0``: that is what alerts are for.
"""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

from attrs import frozen
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import CannotListenError
from twisted.python.failure import Failure
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Request, Site

from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client.admin.status import status
from dfs.client.errors import Unavailable
from dfs.runtime.interfaces import Runtime
from dfs.runtime.listening import server_endpoint

CONTENT_TYPE = b"text/plain; version=0.0.4; charset=utf-8"
STATES = ("alive", "suspect", "dead", "maintenance", "draining", "drained")
NODE_FIGURES = (
    ("used", "used_bytes", "Bytes of replicas on the chunk server."),
    ("free", "free_bytes", "Bytes that writes may still use there."),
    ("chunks", "replicas", "Replicas on the chunk server."),
    ("quarantined", "quarantined_replicas", "Replicas in quarantine there."),
    ("quarantined_bytes", "quarantined_bytes", "Bytes of them."),
)
DEBT_FIGURES = (
    ("chunks", "chunks", "Chunks that lack copies."),
    ("bytes", "bytes", "Bytes that have to be copied for them."),
    ("single_copy", "single_copy_chunks", "Chunks with one live copy: alert on this."),
    ("no_copy", "lost_chunks", "Chunks without any live copy."),
)
ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
Labels = Mapping[str, str]
Sample = tuple[Labels, float]


@frozen
class Gauge:
    """A family of samples.  ``name`` goes without the prefix ``dfs_``."""

    name: str
    help: str
    samples: tuple[Sample, ...]

    def text(self) -> str:
        """The exposition format: HELP, TYPE, a line a sample."""
        name = f"dfs_{self.name}"
        lines = [f"# HELP {name} {self.help}", f"# TYPE {name} gauge"]
        lines += [f"{name}{label_text(labels)} {value:.17g}" for labels, value in self.samples]
        return "\n".join(lines) + "\n"


def label_text(labels: Labels) -> str:
    """``{name="value",...}``, with what the format wants escaped; nothing where there are no labels."""
    if not labels:
        return ""
    return "{" + ",".join(f'{name}="{value.translate(ESCAPES)}"' for name, value in labels.items()) + "}"


def one(name: str, text: str, value: float) -> Gauge:
    """A gauge without labels."""
    return Gauge(name, text, (({}, value),))


def exposition(document: Mapping[str, Any] | None) -> str:
    """The document of ``dfs status --json`` as text for Prometheus; None: nobody answered."""
    gauges = [one("up", "Whether any metadata server answers.", document is not None)]
    if document is not None:
        gauges += [*_cluster(document), *_members(document["meta"]), *_servers(document["chunk_servers"])]
    return "".join(gauge.text() for gauge in gauges)


def _cluster(document: Mapping[str, Any]) -> Iterable[Gauge]:
    yield one("has_leader", "Whether the metadata servers have a leader.", document["leader"] is not None)
    yield one("term", "Raft's term: it rises with each election.", document["term"])
    yield one("files", "Files in the namespace.", document["files"])
    yield one("file_bytes", "Bytes of all files, one copy of each.", document["bytes"])
    yield one("alarms", "Sentences that want an operator; `dfs status` shows them.", len(document["alarms"]))
    debt, healing = document["debt"], document.get("healing")
    if healing is None or not healing["counting"]:  # a new leader knows of nothing yet: no figure is better than 0
        yield from (one(f"debt_{name}", text, debt[key]) for key, name, text in DEBT_FIGURES if key in debt)
    if healing is not None:
        yield one("healing_bytes_per_second", "How fast replicas are copied.", healing["rate"])


def _members(members: Iterable[Mapping[str, Any]]) -> Iterable[Gauge]:
    up, applied = [], []
    for member in members:
        labels = {"node": member["name"]}
        up.append((labels, float(member["role"] != "unreachable")))
        if member["applied"] is not None:
            applied.append((labels, float(member["applied"])))
    yield Gauge("meta_up", "Whether the metadata server answers.", tuple(up))
    yield Gauge("meta_applied_index", "The last entry of the log in its tables.", tuple(applied))


def _servers(servers: Iterable[Mapping[str, Any]]) -> Iterable[Gauge]:
    # a folder that was lost is listed beside the one that has its name now: no series may come twice
    by_name = {server["name"]: server for server in sorted(servers, key=lambda server: server["state"] != "dead")}
    labelled = [({"node": name, "rack": server["rack"]}, server) for name, server in by_name.items()]
    states = tuple(
        ({**labels, "state": state}, float(server["state"] == state)) for labels, server in labelled for state in STATES
    )
    yield Gauge("chunk_server_state", "1 for the state that the chunk server is in.", states)
    for key, name, text in NODE_FIGURES:
        yield Gauge(f"chunk_server_{name}", text, tuple((labels, float(server[key])) for labels, server in labelled))


class MetricsPage(Resource):
    """:param look: the status document of now; raises Unavailable."""

    isLeaf = True

    def __init__(self, look: Callable[[], Awaitable[Mapping[str, Any]]]) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._look = look

    def render_GET(self, request: Request) -> int:
        """See twisted.web.resource.IResource.  A scraper that goes away ends its look at the cluster."""
        answering = Deferred.fromCoroutine(self._answer(request))
        request.notifyFinish().addErrback(lambda _: answering.cancel())  # type: ignore[unused-awaitable]
        answering.addErrback(self._failed, request)  # type: ignore[unused-awaitable]
        return NOT_DONE_YET

    async def _answer(self, request: Request) -> None:
        document: Mapping[str, Any] | None
        try:
            document = await self._look()
        except Unavailable:
            document = None
        request.setHeader(b"content-type", CONTENT_TYPE)
        request.write(exposition(document).encode())
        request.finish()

    def _failed(self, failure: Failure, request: Request) -> None:
        if not failure.check(CancelledError):
            request.processingFailed(failure)


async def serve(reactor: Any, description: str, look: Callable[[], Awaitable[Mapping[str, Any]]]) -> None:
    """Answer scrapes at an endpoint, such as ``tcp:9464:interface=127.0.0.1``, until cancelled."""
    endpoint = server_endpoint(reactor, description)
    try:
        port = await endpoint.listen(Site(MetricsPage(look)))
    except CannotListenError as error:
        raise CommandFailed(f"cannot listen at {description}: {error.socketError}", "choose another port") from error
    try:
        await Deferred()
    finally:
        port.stopListening()


async def metrics(reactor: Any, runtime: Runtime, addresses: list[str], options: argparse.Namespace) -> int:
    """`dfs metrics`."""
    if options.listen is not None:
        await serve(reactor, options.listen, lambda: status(runtime, addresses))
    document = await status(runtime, addresses)
    if options.json:
        print_json(document)
    else:
        print(exposition(document), end="")
    return 0
