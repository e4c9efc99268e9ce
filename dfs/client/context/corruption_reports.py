"""Reports replicas that look corrupt to the leader (S11), while the read goes on with another replica."""

from typing import Any

from twisted.internet.defer import Deferred, DeferredList
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.messages import ReportCorrupt
from dfs.runtime.concurrency import cancellable
from dfs.runtime.timeout import wait_at_most

_log = Logger()

REPORT_TIMEOUT = 5.0
MAX_IN_FLIGHT = 64  # on their way at once; more are dropped, for the next reader reports them again
CLOSE_TIMEOUT = 1.0  # seconds that a client that is closed waits for those on their way


class Reports:
    """Sends one client's reports of corrupt replicas in the background."""

    def __init__(self, reactor: Any, caller: LeaderCaller) -> None:
        self._reactor = reactor
        self._caller = caller
        self._running: dict[ReportCorrupt, Deferred[None]] = {}

    def send(self, report: ReportCorrupt) -> None:
        """Send a report, unless the same one is on its way."""
        if report in self._running or len(self._running) >= MAX_IN_FLIGHT:
            return
        sending = cancellable(self._caller.call(report, patience=REPORT_TIMEOUT))
        self._running[report] = sending.addCallbacks(lambda _: None, self._log_failure).addCallback(
            lambda _: self._forget(report)
        )
        if self._running[report].called:
            self._forget(report)

    def _forget(self, report: ReportCorrupt) -> None:
        self._running.pop(report, None)

    def _log_failure(self, failure: Failure) -> None:
        _log.warn("could not report a corrupt replica: {reason}", reason=failure.getErrorMessage())

    async def finish(self) -> None:
        """Wait a moment for the reports on their way, then cancel them."""
        if self._running:
            await wait_at_most(self._reactor, CLOSE_TIMEOUT, DeferredList(list(self._running.values())))
