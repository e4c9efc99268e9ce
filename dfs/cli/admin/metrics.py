"""`dfs metrics`: the figures of a cluster as Prometheus reads it; printed once, or served to whoever scrapes.

The cluster is asked anew for each scrape, so nothing is kept here and one exporter anywhere serves a whole cluster.
"""

import argparse
from collections.abc import Awaitable, Callable
from importlib.resources import files
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import CannotListenError
from twisted.python.failure import Failure
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Request, Site

from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client.admin.monitor import Monitor, Snapshot
from dfs.client.admin.prometheus import CONTENT_TYPE, exposition
from dfs.client.errors import Unavailable
from dfs.runtime.listening import server_endpoint


class MetricsPage(Resource):
    """The web page that Prometheus scrapes.

    :param take_snapshot: returns the cluster as it is now; raises Unavailable.
    """

    isLeaf = True

    def __init__(self, take_snapshot: Callable[[], Awaitable[Snapshot]]) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._take_snapshot = take_snapshot

    def render_GET(self, request: Request) -> int:
        """Answer one scrape.  If the scraper goes away, the requests to the cluster are cancelled."""
        answering = Deferred.fromCoroutine(self._answer(request))
        request.notifyFinish().addErrback(lambda _: answering.cancel())  # type: ignore[unused-awaitable]
        answering.addErrback(self._failed, request)  # type: ignore[unused-awaitable]
        return NOT_DONE_YET

    async def _answer(self, request: Request) -> None:
        snapshot: Snapshot | None
        try:
            snapshot = await self._take_snapshot()
        except Unavailable:
            snapshot = None
        request.setHeader(b"content-type", CONTENT_TYPE)
        request.write(exposition(snapshot).encode())
        request.finish()

    def _failed(self, failure: Failure, request: Request) -> None:
        if not failure.check(CancelledError):
            request.processingFailed(failure)


async def serve(reactor: Any, description: str, take_snapshot: Callable[[], Awaitable[Snapshot]]) -> None:
    """Answer scrapes at an endpoint, such as ``tcp:9464:interface=127.0.0.1``, until cancelled."""
    endpoint = server_endpoint(reactor, description)
    try:
        port = await endpoint.listen(Site(MetricsPage(take_snapshot)))
    except CannotListenError as error:
        raise CommandFailed(f"cannot listen at {description}: {error.socketError}", "choose another port") from error
    try:
        await Deferred()
    finally:
        port.stopListening()


async def metrics(monitor: Monitor, reactor: Any, options: argparse.Namespace) -> int:
    """`dfs metrics`: print the cluster's metrics once, or with --listen serve them until interrupted."""
    if options.listen is not None:
        await serve(reactor, options.listen, monitor.snapshot)
    if options.json:
        print_json(await monitor.status())
    else:
        print(exposition(await monitor.snapshot()), end="")
    return 0


def _metrics_flags(parser: Parser) -> None:
    parser.add_argument(
        "--listen", metavar="ENDPOINT", help="serve the metrics over HTTP, as in tcp:9464:interface=127.0.0.1"
    )
    for option, name, text in (
        ("--dashboard", "dashboard.json", "print a dashboard for Grafana"),
        ("--alerts", "alerts.yml", "print alert rules for Prometheus"),
    ):
        parser.add_argument(option, dest="template", action="store_const", const=name, help=text)


def print_template(options: argparse.Namespace) -> int | None:
    """`dfs metrics --dashboard` and `--alerts` print a file, and need no cluster."""
    if not options.template:
        return None
    print(files("dfs.cli").joinpath("monitoring").joinpath(options.template).read_text(), end="")
    return 0


METRICS = Command(metrics, _metrics_flags, before=print_template, needs_cluster=False)
