"""Logs in the user who runs `dfs serve`, and prints the welcome text once the machine is ready."""

import os
import sys
from collections.abc import Callable

from dfs.cli.connect import save_admin
from dfs.cli.environment_marks import Marks
from dfs.cli.first_key import FirstKey
from dfs.cli.output import print_json
from dfs.cli.serve import welcome
from dfs.cli.serve.key_file import InheritedFile
from dfs.client import logins
from dfs.client.api import connect
from dfs.client.errors import DFSError, LocalFileError, Unavailable
from dfs.client.importing.transient import note_transient
from dfs.client.logins import Login
from dfs.health import Health
from dfs.protocol.connecting.greeting import greet
from dfs.protocol.redundancy import Scheme
from dfs.protocol.security.logins import FIRST_USER_KEY
from dfs.runtime.container import has_private_network
from dfs.runtime.disk_names import machine_of
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.runtime.memory import release_freed_memory
from dfs.runtime.service_unit import tell_serving
from dfs.serve import labels, mounts
from dfs.serve.machine import Machine
from dfs.serve.outage_report import STUCK_AFTER
from dfs.serve.reconciler import Reconciler, View
from dfs.serve.servers import GATEWAY, Servers
from dfs.serve.system import SERVED

COUNT_TIMEOUT = 4.0
"""Seconds after which a start is announced although the leader has not counted the chunks yet."""

NOTE_TIMEOUT = 10.0
TAKEN_OVER = "your commands now use this cluster, because the one that you served before does not run"


def log_in(login: Login, is_attended: bool = True) -> bool:
    """Save admin's login for this user. Returns whether commands find this cluster without --dir. Blocks.

    A cluster that is new to this user takes the place of a default that the user has stopped, such as a first trial.

    :param is_attended: the user has just started the cluster by hand, so it takes that place even if it is not new.  At
        a boot it must not, because the default cluster may only be slower to start.
    """
    may_take_over = is_attended or not os.path.exists(logins.path_of(login.cluster))
    save_admin(login)
    default = logins.default()
    if default is None or (may_take_over and default.cluster != login.cluster and _is_stopped_here(default)):
        former = default
        default = logins.read(logins.path_of(login.cluster)) or login  # a login from `dfs login` stays
        try:
            logins.make_default(default)
        except OSError, LocalFileError:  # save_admin has said so
            return False
        if former is not None:
            print(f"dfs: {TAKEN_OVER}", file=sys.stderr, flush=True)
    return default.cluster == login.cluster and default.key < FIRST_USER_KEY


def _is_stopped_here(login: Login) -> bool:
    """Whether this user has served the login's cluster on this machine, and none of its members answers.  Blocks."""
    is_own = login.cluster.hex() in mounts.remembered(SERVED)
    return is_own and all(greet(login.cluster, address) is None for address in login.meta)


class Announcer:
    """Saves admin's login, applies the first key and buckets, and prints the welcome text of `dfs serve`.

    :param ready_file: is written once the ``first`` key and buckets are there. The gateway's /health waits for it.
    :param replication: the copies that the gateway asks for, whatever the cluster's default is.
    """

    def __init__(
        self,
        machine: Machine,
        servers: Servers,
        runtime: Runtime,
        log: Callable[[str], None],
        first: FirstKey,
        ready_file: InheritedFile,
        is_json: bool,
        replication: int | None,
    ) -> None:
        self._machine = machine
        self._servers = servers
        self._runtime = runtime
        self._log = log
        self._first = first
        self._is_json = is_json
        self._replication = replication
        self._ready_file = ready_file
        self._is_default = False
        self._is_provided = False
        self._has_noted_disks = False
        self._saved: object = None
        self._ready_at = float("inf")

    async def announce(self, reconciler: Reconciler, view: View) -> bool:
        """Print the welcome text once the gateway reports and the first key is set.  Returns False to be called again
        after the next round.
        """
        if not self._is_provided:
            self._is_provided = await self._first.provide(self._machine.login, self._runtime, self._marks(view))
        if not self._has_noted_disks:
            self._has_noted_disks = await self._note_transient_disks()
        if not (self._gateway_reports(reconciler) and self._is_provided and self._has_noted_disks):
            return False
        if self._ready_at == float("inf"):  # not sooner, or `dfs console` would find no gateway
            self._ready_file.write(b"ready\n")
        health = await self._counted_health(reconciler)
        if health is None:
            return False
        self._print(view, health)
        release_freed_memory()  # of the start; the servers' processes do that whenever they are idle
        return True

    def _marks(self, view: View) -> Marks:
        """The marks of the environment as this machine sees them.  Its disks may bear a former name of it."""
        own = {self._machine.name, *(machine_of(record.name) for _, record in self._machine.in_use())}
        return Marks(self._machine.name, set(map(machine_of, view.nodes)) - own, self._log)

    async def _note_transient_disks(self) -> bool:
        """Tell the cluster which of this machine's disks are deleted with the container.  Returns False if it should be
        tried again.
        """
        login = self._machine.login
        transient = labels.transient(self._machine)
        paths = {}
        for disk, record in self._machine.in_use():
            if disk.contents:
                paths[record.name] = disk.contents.path if disk.contents.path in transient else ""

        try:
            async with connect(login.meta, runtime=self._runtime, patience=NOTE_TIMEOUT, login=login) as client:
                await note_transient(client, paths)
        except Unavailable:
            return False
        except DFSError as error:
            self._log(f"cannot note which disks go with the container: {error.message}")
        return True

    def _gateway_reports(self, reconciler: Reconciler) -> bool:
        """Whether this machine's gateway has reported to the cluster.  Raises CommandFailed if the gateway refuses its
        flags.
        """
        if message := self._servers.exit_message(GATEWAY):
            raise CommandFailed(f"the gateway cannot start: {message}")
        status = reconciler.status
        return status is not None and self._servers.gateway_name in status.gateways

    async def save_login(self) -> None:
        """Save admin's login with the members' present addresses, and the disks' mount points, whenever they have
        changed.
        """
        machine = self._machine
        login = machine.login
        paths = {known.path: known.mount for known in machine.config.disks.values()}
        systems = [disk.contents.file_system for disk in machine.disks if disk.contents and disk.is_present]
        roots = {each.mount: each.root for each in systems}
        if (login, paths, roots) != self._saved:
            is_attended = self._saved is None and sys.stderr.isatty()
            self._saved = login, paths, roots
            self._is_default = await self._runtime.threads.run(log_in, login, is_attended)
            await self._runtime.threads.run(mounts.remember, paths)
            await self._runtime.threads.run(mounts.remember, roots, mounts.ROOTS)

    async def _counted_health(self, reconciler: Reconciler) -> Health | None:
        """Return the cluster's health for the welcome text, or None while it is worth waiting for the leader to count
        what the files survive.
        """
        now = self._runtime.reactor.seconds()
        self._ready_at = min(self._ready_at, now)
        try:
            health = await reconciler.health(self._replication)
        except DFSError as error:
            return welcome.unknown(error.message) if now - self._ready_at > STUCK_AFTER else None
        is_counted = health.is_complete and health.survives is not None
        return health if is_counted or now - self._ready_at > COUNT_TIMEOUT else None

    def _print(self, view: View, health: Health) -> None:
        machine = self._machine
        gateway_addresses = self._servers.gateway_addresses
        scheme = Scheme.copies(self._replication) if self._replication else view.scheme
        urls = gateway_addresses.urls(machine.host)
        if self._is_json:
            disks = {record.name: disk.path for disk, record in machine.in_use() if record.has_chunks}
            survives = welcome.safety(health, scheme)
            print_json(welcome.document(urls, disks, health, view.scheme) | {"survives": survives})
        else:
            cluster = [] if self._is_default else ["--dir", machine.in_use()[0][0].path]
            is_inner = not gateway_addresses.external_url and has_private_network()
            health = welcome.for_small_machine(health, machine.shown_host)
            print("\n".join(welcome.lines(urls, cluster, health, scheme, is_inner)))
        sys.stdout.flush()
        tell_serving(f"S3 is served at {' and '.join(urls)}")
