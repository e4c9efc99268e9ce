"""The running `dfs serve`: one loop tends the disks and the servers, and another runs the steward."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Sequence

from twisted.internet.defer import CancelledError, Deferred
from twisted.python.failure import Failure

from dfs.cli.connect import save_admin
from dfs.cli.errors import CommandFailed
from dfs.cli.first_key import FirstKey
from dfs.cli.output import print_json
from dfs.cli.serve import mounts, recover, welcome
from dfs.cli.serve.machine import Machine
from dfs.cli.serve.servers import GATEWAY, Servers
from dfs.cli.serve.steward import Steward, View
from dfs.client import logins
from dfs.client.concurrency import pause
from dfs.client.errors import DFSError, LocalFileError
from dfs.client.health import Health
from dfs.client.logins import Login
from dfs.protocol.redundancy import Scheme
from dfs.protocol.security.logins import FIRST_USER_KEY
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import disk_of

QUICK, CALM = 0.1, 2.0  # seconds between rounds while something is under way, and otherwise
SETTLE_TIMEOUT = 30.0
"""Seconds after which a start is announced although disks or members are still being added."""

COUNT_TIMEOUT = 4.0
"""Seconds after which a start is announced although the leader has not counted the chunks yet."""

STUCK_AFTER = 15.0
"""Seconds after which the user is told that the steward gets nowhere."""


def log_in(login: Login) -> bool:
    """Save admin's login for this user. Returns whether commands find this cluster without --dir. Blocks."""
    save_admin(login)
    default = logins.default()
    if default is None:
        try:
            logins.make_default(login)
        except (OSError, LocalFileError):  # save_admin has said so
            return False
    return default is None or (default.cluster == login.cluster and default.key < FIRST_USER_KEY)


class Service:
    def __init__(
        self,
        machine: Machine,
        servers: Servers,
        runtime: Runtime,
        dead_after: float,
        is_json: bool,
        tell: Callable[[str], None],
        replication: int | None = None,
    ) -> None:
        self._replication = replication  # which the gateway asks for, whatever the cluster's default is
        self._machine, self._servers, self._runtime, self._is_json, self._tell = (
            machine,
            servers,
            runtime,
            is_json,
            tell,
        )
        self._steward = Steward(machine, servers, runtime, dead_after, tell)
        self._is_stopping = False
        self._is_announced = self._is_default = False
        self._saved: object = None
        self._trouble = ""
        self._ready_at = float("inf")
        self._worked_at = self._begun = self._settled_at = runtime.reactor.seconds()

    async def run(self, signals: Sequence[int], is_new: bool, must_recover: bool, first: FirstKey) -> int:
        """Serve until a signal comes. Raises CommandFailed, LauncherGone."""
        if is_new:
            self._steward.has_joined()
        self._servers.has_members = not must_recover
        failures: list[Failure] = []
        stewarding = Deferred.fromCoroutine(self._keep_stewarding(is_new, must_recover, first))
        stewarding = stewarding.addErrback(failures.append)
        try:
            while not signals and not failures and not self._is_retired():
                self._machine.tend()
                self._servers.tend()
                await pause(self._runtime.reactor, self._interval() / 4)
            # Later failures come from the stop.  So may earlier ones, if the signal went to the servers too.
            failure = failures[0] if failures and not signals else None
        finally:
            self._is_stopping = True  # a request that is cancelled may end as if a server had not answered
            stewarding.cancel()
            try:
                await self._servers.stop()
            finally:
                await self._machine.release()
        if failure is not None and not failure.check(CancelledError):
            failure.raiseException()
        if not signals:
            self._tell("all disks of this machine were removed from the cluster, so `dfs serve` ends")
        return 0

    def _is_retired(self) -> bool:
        machine = self._machine
        return not machine.notes.disks and all(disk.saved == disk.record for disk in machine.disks)

    def _interval(self) -> float:
        """Quick while something is under way, but not for ever."""
        view, now = self._steward.view, self._runtime.reactor.seconds()
        if view is not None and view.is_settled and self._is_announced:
            self._settled_at = now
            return CALM
        return QUICK if now - self._settled_at < SETTLE_TIMEOUT else CALM

    async def _keep_stewarding(self, is_new: bool, must_recover: bool, first: FirstKey) -> None:
        machine, servers, steward = self._machine, self._servers, self._steward
        is_growing = bool(machine.new_disks())  # S3 then waits a moment, so that it stores with the new redundancy
        if must_recover:
            self._tell(await recover.go_on(machine, servers, self._runtime))
        while not self._is_stopping:
            await recover.answer_requests(machine, servers, self._runtime, self._tell)
            try:
                await steward.round()
                self._note_trouble("" if steward.view else self._no_leader())
            except DFSError as error:
                self._note_trouble(error.message if steward.status else self._no_leader())
            await self._save_login()
            if self._is_stopping:
                return
            view = steward.view
            is_ready = view is not None and (view.is_settled or self._age() > SETTLE_TIMEOUT)
            may_store = not is_growing or (view is not None and not view.is_adding) or self._age() > SETTLE_TIMEOUT
            servers.has_gateway |= is_ready or (may_store and not is_new)
            if view is not None and is_ready and not self._is_announced and self._gateway_reports():
                health = await self._counted_health()
                if health is not None and await first.provide(machine.login, self._runtime, self._tell):
                    self._announce(view, health)
            await pause(self._runtime.reactor, self._interval())

    def _age(self) -> float:
        return float(self._runtime.reactor.seconds() - self._begun)

    def _gateway_reports(self) -> bool:
        """Raises CommandFailed if the gateway refuses its flags."""
        if words := self._servers.last_words(GATEWAY):
            raise CommandFailed(f"the gateway cannot start: {words}")
        status, doors = self._steward.status, self._servers.doors
        own = f"{self._machine.host}:{(doors.https or doors.http).port}"
        return status is not None and any(each["name"] == own for each in status["gateways"])

    def _note_trouble(self, sentence: str) -> None:
        now = self._runtime.reactor.seconds()
        if not sentence:
            if self._trouble:
                self._tell("the cluster answers again")
            self._worked_at, self._trouble = now, ""
        elif now - self._worked_at > STUCK_AFTER and not self._trouble:
            self._trouble = sentence
            self._tell(sentence)

    def _no_leader(self) -> str:
        machine, status = self._machine, self._steward.status
        answering = {each["name"] for each in status["meta"] if each["role"] != "unreachable"} if status else set()
        silent = [disk for disk, record in machine.in_use() if record.member and record.member not in answering]
        if full := [disk.path for disk in silent if disk.sighting and disk.sighting.is_full]:
            return (
                f"nothing is served, because the metadata cannot be written on a full disk: {', '.join(full)}. "
                "Remove what other programs have stored there, and the service goes on by itself"
            )
        missing = [
            f"{known.path} here"
            if (known := machine.notes.disks.get(disk_of(name)))
            else f"{disk_of(name)} at {address}"
            for name, address in machine.notes.members.items()
            if name not in answering
        ]
        if not missing:
            return "the metadata members find no leader: check the free space of their disks, and the firewall"
        recovery = shlex.join(["dfs", "serve", "--recover", *machine.wishes.paths])
        return (
            f"nothing is served, because too few metadata members answer. Missing: {', '.join(missing)}. "
            f"Bring them back; or, if they are lost for good, go on without them: {recovery}"
        )

    async def _save_login(self) -> None:
        """Whoever runs `dfs serve` is logged in, at the members' present addresses."""
        machine = self._machine
        login, paths = machine.login, {known.path: known.mount for known in machine.notes.disks.values()}
        if (login, paths) != self._saved:
            self._saved = login, paths
            self._is_default = await self._runtime.threads.run(log_in, login)
            await self._runtime.threads.run(mounts.remember, paths)

    async def _counted_health(self) -> Health | None:
        """None while a start still waits for the leader to count, so that it can tell what the files survive."""
        now = self._runtime.reactor.seconds()
        self._ready_at = min(self._ready_at, now)
        try:
            health = await self._steward.health(self._replication)
        except DFSError as error:
            return welcome.unknown(error.message) if now - self._ready_at > STUCK_AFTER else None
        is_counted = health.is_complete and health.survives is not None
        return health if is_counted or now - self._ready_at > COUNT_TIMEOUT else None

    def _announce(self, view: View, health: Health) -> None:
        machine, doors = self._machine, self._servers.doors
        self._is_announced = True
        scheme = Scheme.copies(self._replication) if self._replication else view.scheme
        urls = [doors.url(machine.host), *([doors.url(machine.host, is_secure=True)] if doors.https else [])]
        if self._is_json:
            disks = {record.name: disk.path for disk, record in machine.in_use()}
            survives = welcome.safety(health, scheme)
            print_json(welcome.document(urls, disks, health, view.scheme) | {"survives": survives})
        else:
            cluster = [] if self._is_default else ["--dir", machine.in_use()[0][0].path]
            print("\n".join(welcome.lines(urls, cluster, health, scheme)))
        sys.stdout.flush()
