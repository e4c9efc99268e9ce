"""Reports why nothing is served: to the log, to the members that run, and to this machine's commands and gateway."""

from collections.abc import Callable, Iterable
from contextlib import suppress

from dfs.client.admin.status import ask
from dfs.client.errors import DFSError
from dfs.health.outages import SYMPTOMS, TRANSIENT_CAUSES, problem_of, rank
from dfs.protocol.messages import Done, OutageCause, ReportOutage, ServeOutage
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import Runtime
from dfs.serve import labels
from dfs.serve.machine import Machine

REPORT_AFTER = 3.0
"""Seconds after which status names a cause.  A usual start or election is over by then."""

STUCK_AFTER = 15.0
"""Seconds after which the log names it.  Status waits as long with a mere symptom, whose advice is a recovery."""

REPORT_INTERVAL = 5.0
ANSWERS_AGAIN = "the cluster answers again"


async def wait_for_disks(machine: Machine, log: Callable[[str], None]) -> None:
    """Wait until one of the folders holds a disk that can be used.  Raises CommandFailed."""
    paths = machine.options.paths or machine.options.folders
    log(f"waiting for a disk of the cluster at {', '.join(paths)}")
    while not await machine.find_disks():
        machine.log_troubles()
        await machine.publish(labels.outage(machine, OutageCause.NO_DISK, paths))
        await machine.poll_once()
    await machine.publish(None)


class OutageReporter:
    """Gets the outcome of each round of the reconciler, and reports an outage once it has lasted long enough."""

    def __init__(self, machine: Machine, runtime: Runtime, log: Callable[[str], None]) -> None:
        self._machine = machine
        self._runtime = runtime
        self._log = log
        self._failing_since: float | None = self._now()
        self._logged: ServeOutage | None = None
        self._has_logged_error = False
        self._sent: ServeOutage | None = None
        self._next_send = 0.0

    def _now(self) -> float:
        return float(self._runtime.reactor.seconds())

    def _duration(self) -> float:
        """Return the seconds since the first failed round.  It does not count from the last success, because the whole
        machine may have been paused.
        """
        if self._failing_since is None:
            self._failing_since = self._now()
        return self._now() - self._failing_since

    def restart_clock(self) -> None:
        """Count the outage from now, because the members were just stopped on purpose and need time to start."""
        self._failing_since = self._now()

    async def note_success(self) -> None:
        if self._logged is not None or self._has_logged_error:
            self._log(ANSWERS_AGAIN)
        self._failing_since = None
        self._logged = None
        self._has_logged_error = False
        await self._machine.publish(None)

    def note_error(self, message: str) -> None:
        """Note a round in which the members answered but a request failed.  The message is logged once, if that
        lasts."""
        is_explained = self._has_logged_error or (
            self._logged is not None and self._logged.cause not in TRANSIENT_CAUSES
        )
        if self._duration() > STUCK_AFTER and not is_explained:
            self._has_logged_error = True
            self._log(message)

    async def note_outage(self, outage: ServeOutage, members: Iterable[str]) -> None:
        """Note a round without a leader.  Once the outage has lasted, log it and send it to the members.

        :param members: the addresses of those that answer.
        """
        duration = self._duration()
        is_still_passing = self._logged is not None and {self._logged.cause, outage.cause} <= TRANSIENT_CAUSES
        if is_still_passing:  # what follows it may be a mere election, and gets its time too
            self.restart_clock()
        elif duration > STUCK_AFTER and _is_news(outage, self._logged):
            self.log(outage)

        if is_still_passing or duration > (STUCK_AFTER if outage.cause in SYMPTOMS else REPORT_AFTER):
            await self._machine.publish(outage)
            await self._send(outage, members)

    def log(self, outage: ServeOutage) -> None:
        self._logged = outage
        self._log(problem_of(outage).message)

    async def _send(self, outage: ServeOutage, members: Iterable[str]) -> None:
        if outage == self._sent and self._now() < self._next_send:
            return
        self._sent = outage
        self._next_send = self._now() + REPORT_INTERVAL

        async def send_to(address: str) -> None:
            with suppress(DFSError):  # it has just stopped
                await ask(self._runtime, address, ReportOutage(outage), Done, self._machine.login)

        await gather(self._runtime.reactor, map(send_to, members))


def _is_news(outage: ServeOutage, logged: ServeOutage | None) -> bool:
    """Whether an outage is worth another log message, because the advice of the ``logged`` one no longer holds."""
    if logged is None or logged.cause in TRANSIENT_CAUSES:
        return True
    if OutageCause.FORKED in (outage.cause, logged.cause):
        return logged.cause != OutageCause.FORKED
    return outage.cause not in TRANSIENT_CAUSES and rank(outage) < rank(logged)
