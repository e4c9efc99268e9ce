"""Makes the backups of the metadata when they are due."""

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.client.api import connect
from dfs.protocol.messages import Backups
from dfs.protocol.security.logins import Login
from dfs.runtime.interfaces import Runtime
from dfs.runtime.rest import rest_after

RETRY_AFTER = 600.0  # seconds at least


class BackupSchedule:
    """Starts a backup of the metadata when one is due, and retries after a failure.  A backup runs beside the
    reconciler's rounds and with a client of its own, so that it delays no repair.
    """

    def __init__(self, runtime: Runtime, log: Callable[[str], None]) -> None:
        self._runtime = runtime
        self._log = log
        self._running: Deferred[None] | None = None
        self._began = 0.0
        self._not_before = 0.0
        self._logged = ""

    def poll(self, login: Login, state: Backups) -> None:
        """Start a backup in the background if one is due.  Call it on the leader's machine only, with admin's login."""
        if state.is_due and self._runtime.reactor.seconds() >= self._not_before:
            self._not_before = float("inf")
            self._began = self._runtime.reactor.seconds()
            self._running = Deferred.fromCoroutine(self._make(login)).addErrback(self._failed)

    async def _make(self, login: Login) -> None:
        async with connect(login.meta, runtime=self._runtime, login=login) as client:
            if (await client.backups.state()).is_due:  # the caller's answer may be older than the last backup
                await client.backups.make()
        self._not_before = 0.0
        self._logged = ""

    def _failed(self, failure: Failure) -> None:
        now = self._runtime.reactor.seconds()
        self._not_before = now + max(RETRY_AFTER, rest_after(now - self._began))
        if (message := f"the metadata was not backed up: {failure.getErrorMessage()}") != self._logged:
            self._logged = message
            self._log(message)
