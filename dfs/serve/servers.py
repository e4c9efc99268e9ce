"""The servers that this machine runs: a chunk server for each data disk, a member for some, and the gateway."""

import os
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping

from attrs import define, field, frozen

from dfs.runtime.address import Address
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import CHUNKS, DISK_FILE, METADATA
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ledger import Ledger
from dfs.runtime.supervisor import STEADY_AFTER, Ending, ExitCause, Supervisor
from dfs.serve import network
from dfs.serve.disk import Disk
from dfs.serve.launching import EXIT_TIMEOUT, FURTHER_GATEWAY, MIRROR, STOP_TIMEOUT, IKeyFile, ILauncher, Start
from dfs.serve.machine import Machine
from dfs.serve.mirrors import MirrorJobs
from dfs.serve.record import DiskRecord

KILL_TIMEOUT = 2.0  # a server that waits for a hanging disk never ends
STOP_ALL_TIMEOUT = EXIT_TIMEOUT - 10.0  # seconds for all servers; the rest is for unlocking the disks
POLL_INTERVAL = 0.02
GATEWAY = "gateway"
SHORTAGE_LASTS = 86400.0  # seconds for which a kill for lack of memory is a problem


@frozen
class GatewayAddresses:
    """Where the gateway listens. ``flags`` are more flags for it."""

    http: Address
    https: Address | None
    flags: tuple[str, ...] = ()
    external_url: str = ""

    @property
    def arguments(self) -> tuple[str, ...]:
        https = [f"--https={network.endpoint(self.https)}"] if self.https else []
        return f"--listen={network.endpoint(self.http)}", *https, *self.flags

    def urls(self, host: str) -> list[str]:
        """Return the URLs to show to people: the external URL, or those of HTTP and HTTPS."""
        if self.external_url:
            return [self.external_url]
        return [
            f"{scheme}://{Address(host if at.host in (network.EVERYWHERE, '::') else at.host, at.port)}"
            for scheme, at in (("http", self.http), ("https", self.https))
            if at
        ]


@frozen
class Wanted:
    """A server that should run. It is restarted when ``version`` changes; other changes wait for its next start.

    :ivar members: their addresses, by name.  The server is told of a change at once, because it could not find them
        if all had moved before it asked one.
    """

    name: str
    plugin: str
    arguments: tuple[str, ...]
    version: Hashable
    disk: Disk | None = None
    members: Mapping[str, str] = field(factory=dict)

    @property
    def must_wait(self) -> bool:
        """Whether this is a member whose log `dfs serve` itself has locked, to read it."""
        return self.plugin == "dfs-meta" and self.disk is not None and self.disk.is_reading_log


@define
class Running:
    """A server that `dfs serve` has started, in the form in which the supervisor watches and restarts it.

    :ivar failed_run: the start before the latest one, unless the server has served since.
    :ivar failures: how many starts before the latest one have ended since it last served.
    :ivar doubted_until: the latest start has come further than the failed one if it still runs then.
    """

    launcher: ILauncher
    wanted: Wanted
    restarts: Counter[str]
    has_leader: Callable[[], bool]
    seconds: Callable[[], float]
    latest: Start | None = None
    kill_at: float | None = None
    started_at: float = 0.0
    failed_run: Start | None = None
    failures: int = 0
    doubted_until: float = 0.0

    @property
    def name(self) -> str:
        return self.wanted.name

    @property
    def has_ended(self) -> bool:
        return self.latest is None or self.latest.has_ended

    def ending(self) -> Ending | None:
        if self.latest is None or not self.latest.has_ended:
            return None
        disk = self.wanted.disk
        is_disk_gone = disk is not None and not disk.is_present

        # Such a member answers the leader once at each start.  It would never be silent long enough to be replaced.
        is_outvoted = self.exit_cause is ExitCause.OTHER_HISTORY and self.has_leader()
        return Ending(self.latest.exit_message, is_final=self.is_removed or is_disk_gone or is_outvoted)

    @property
    def exit_cause(self) -> ExitCause:
        return self.latest.exit_cause if self.latest else ExitCause.OTHER

    @property
    def is_removed(self) -> bool:
        return self.exit_cause is ExitCause.WAS_REMOVED

    @property
    def failure(self) -> str:
        """Why the server cannot start, or "".  One end alone is no such failure, because the next start may succeed.
        The reason holds during the next try too, so that status does not change with each.
        """
        if self.latest is None or self.failed_run is None or self.is_removed:
            return ""
        if self.latest.has_ended:
            return self.latest.exit_message
        is_doubted = self.failures > 1 and self.seconds() < self.doubted_until
        return self.failed_run.exit_message if is_doubted else ""

    def note_serving(self) -> None:
        if not self.has_ended:  # otherwise the cluster has not noticed its end yet
            self.failed_run = None
            self.failures = 0

    def start(self) -> None:
        now = self.seconds()
        if self.latest is not None:
            self.failed_run = self.latest
            self.failures += 1
            self.doubted_until = now + STEADY_AFTER + 2 * (now - self.started_at)
        self.started_at = now

        wanted = self.wanted
        self.restarts[self.name] += self.latest is not None
        requires = os.path.join(wanted.disk.path, DISK_FILE) if wanted.disk else ""
        self.latest = self.launcher.start(wanted.name, wanted.plugin, wanted.arguments, requires)

    def update(self, wanted: Wanted) -> None:
        if wanted.members != self.wanted.members and self.latest is not None and not self.latest.has_ended:
            self.launcher.members_moved(self.latest, wanted.members)
        self.wanted = wanted

    def stop(self, now: float) -> None:
        """Ask the process that hosts this server to stop it.  A host that does not even confirm that in time is
        killed."""
        if self.latest is None or self.latest.has_ended:
            return
        if self.kill_at is None:
            self.kill_at = now + STOP_TIMEOUT
            self.launcher.stop(self.latest)
        elif now > self.kill_at and not self.latest.is_stopping:
            self.kill_at = now + STOP_TIMEOUT
            self.launcher.kill_host(self.latest)


class Servers:
    """Starts, restarts and stops this machine's servers, so that they match its disks.

    :ivar has_gateway: the gateway is held back until the reconciler has seen the cluster.
    :ivar has_members: the members are held back while one of them is made the survivor.
    :ivar has_leader: the branch that this machine follows has one.
    :ivar cleared: the members that may run.  Those that are ``held_back`` were put back to an older state.
    :ivar dismissed: members that are stopped, so that their folders can be set aside.
    :ivar restarts: how often each server has ended by itself and was started again, since this was cleared.
    :ivar is_terse: a server's end that was logged lately is not logged again, because the owner knows its cause.
    :ivar mirrors: they start with the gateway.
    :ivar ledger: there the gateway says which further gateway processes it wants.
    """

    def __init__(
        self,
        machine: Machine,
        gateway_addresses: GatewayAddresses,
        launcher: ILauncher,
        key_file: IKeyFile,
        runtime: Runtime,
        log: Callable[[str], None],
    ) -> None:
        self.gateway_addresses = gateway_addresses
        self.mirrors = MirrorJobs(log)
        self.ledger = Ledger()
        self.has_gateway = False
        self.has_members = True
        self.has_leader = False
        self.cleared: set[str] = set()
        self.held_back: set[str] = set()
        self.dismissed: set[str] = set()
        self.restarts: Counter[str] = Counter()
        self._machine = machine
        self._launcher = launcher
        self._key_file = key_file
        self._reactor = runtime.reactor
        self.is_terse = False
        self._log = log
        self._logged = deque[str](maxlen=16)
        self._supervisor = Supervisor(runtime.reactor.seconds, self._log_end)
        self._running: dict[str, Running] = {}
        self._other_starts = 0
        self._shortage = "", 0.0  # and until when

    def _log_end(self, message: str) -> None:
        if not (self.is_terse and message in self._logged):
            self._logged.append(message)
            self._log(message)

    def restart_others(self) -> None:
        """Restart the chunk servers and the gateway at the next poll, so that they forget members that were given up
        and may still run elsewhere.
        """
        self._other_starts += 1

    @property
    def _others_version(self) -> int:
        return self._other_starts + self._machine.branch_changes

    @property
    def shortage(self) -> str:
        """The message about the latest server that was killed for lack of memory, or ""."""
        message, until = self._shortage
        return message if self._reactor.seconds() < until else ""

    def runs(self, plugin: str) -> bool:
        return any(each.wanted.plugin == plugin and not each.has_ended for each in self._running.values())

    def has_ended(self, name: str) -> bool:
        return name not in self._running or self._running[name].has_ended

    def is_removed(self, name: str) -> bool:
        """Whether this server has ended for good, because the cluster has removed it."""
        return name in self._running and self._running[name].is_removed

    def has_unusable_folder(self, member: str) -> bool:
        """Whether this member has ended because its folder is damaged, or has another history than the leader."""
        running = self._running.get(member)
        causes = ExitCause.DAMAGED_FOLDER, ExitCause.OTHER_HISTORY
        return running is not None and running.has_ended and running.exit_cause in causes

    def exit_message(self, name: str) -> str:
        """Why a server does not run, or "" if it does."""
        ending = self._running[name].ending() if name in self._running else None
        return ending.message if ending else ""

    def failure(self, name: str) -> str:
        """Why a server cannot start, in its own words, or "" unless it has ended repeatedly without serving."""
        reason = self._running[name].failure if name in self._running else ""
        return reason.removeprefix(f"{name} cannot start: ")

    def note_serving(self, names: Iterable[str]) -> None:
        """Note that the cluster hears these servers, which ends their :meth:`failure`.  A gateway is named by its
        address.
        """
        for name in names:
            if running := self._running.get(GATEWAY if name == self.gateway_name else name):
                running.note_serving()

    @property
    def gateway_name(self) -> str:
        """The name under which this machine's gateway reports to the cluster."""
        addresses = self.gateway_addresses
        return f"{self._machine.host}:{(addresses.https or addresses.http).port}"

    @property
    def ended(self) -> list[str]:
        """The servers that are wanted or being stopped, and do not run."""
        return [name for name, running in self._running.items() if running.has_ended]

    def poll_launcher(self) -> None:
        """Find out which servers have ended, without starting or stopping any.  Raises LauncherGone."""
        self._launcher.poll()

    def poll(self) -> None:
        """Start what should run, and stop what should not. Raises LauncherGone."""
        self._launcher.poll()
        self._key_file.put(self._machine.key)
        if self.has_ended(GATEWAY):
            self.ledger.want_none()

        wanted = {each.name: each for each in self._wanted()}
        now = self._reactor.seconds()
        for name, running in list(self._running.items()):
            latest = running.latest
            if latest and latest.lacked_memory:
                self._shortage = (
                    f"{name} on {self._machine.name} has ended: {latest.exit_message}",
                    now + SHORTAGE_LASTS,
                )
            is_wanted = name in wanted and wanted[name].version == running.wanted.version
            if is_wanted and running.kill_at is None:
                running.update(wanted[name])
            elif running.has_ended:
                del self._running[name]
            else:
                running.stop(now)

        for name in [name for name in wanted if name not in self._running and not wanted[name].must_wait]:
            self._running[name] = Running(
                self._launcher, wanted[name], self.restarts, lambda: self.has_leader, self._reactor.seconds
            )
            self._running[name].start()

        # The end of a removed server is not logged: its advice is for those who start servers by hand.
        kept = (each for each in self._running.values() if each.kill_at is None and not each.is_removed)
        self._supervisor.keep(each for each in kept if not each.wanted.must_wait)

    async def stop(self) -> None:
        """Stop the mirrors and the gateway, then the chunk servers, then the members."""
        latest = self._reactor.seconds() + STOP_ALL_TIMEOUT
        for plugin in (MIRROR, "dfs-s3", "dfs-chunk", "dfs-meta"):
            end = min(latest, self._reactor.seconds() + STOP_TIMEOUT + KILL_TIMEOUT)
            while self.runs(plugin) and self._reactor.seconds() < end:
                for running in self._running.values():
                    if running.wanted.plugin == plugin:
                        running.stop(self._reactor.seconds())
                await pause(self._reactor, POLL_INTERVAL)
                self._launcher.poll()

    def _wanted(self) -> Iterator[Wanted]:
        machine = self._machine
        members = dict[int, Wanted]()
        for disk, record in machine.in_use():
            if disk.saved is not None:
                if record.has_chunks and not disk.is_being_renamed:
                    yield self._chunk_server(disk, record)
                is_member = machine.has_current_member(record) and record.member in self.cleared - self.dismissed
                # A member that was removed while its disk was away may have the port of its successor.
                has_port = record.member_port not in members or record.member in machine.config.members
                if self.has_members and is_member and has_port and disk.saved.member == record.member:
                    members[record.member_port] = self._member(disk, record)
        yield from members.values()
        if self.has_gateway:
            yield self._gateway(0)
            yield from (self._gateway(row) for row, start in enumerate(self.ledger.wanted) if start)
            for job in self.mirrors:
                arguments = (self._key_file.path, ",".join(machine.addresses), *job.words)
                version = frozenset(machine.addresses), self._others_version, job.version
                yield Wanted(job.name, MIRROR, arguments, version)

    def _common(self, name: str, folder: str, port: int) -> tuple[str, ...]:
        machine = self._machine
        return (
            f"--node-id={name}",
            f"--data={folder}",
            f"--listen={network.endpoint(Address(machine.interface, port))}",
            f"--advertise={Address(machine.host, port)}",
            f"--key-file={self._key_file.path}",
        )

    def _chunk_server(self, disk: Disk, record: DiskRecord) -> Wanted:
        machine = self._machine
        arguments = self._common(record.name, os.path.join(disk.path, CHUNKS), record.port)
        is_plain = disk.contents is not None and disk.contents.is_plain
        arguments += ("--disk-key-file=",) if is_plain else ()  # the others find the disk key in their environment
        arguments += (f"--meta={','.join(machine.addresses)}",)
        arguments += (f"--rack={machine.options.site}",) if machine.options.site else ()
        version = (disk.path, machine.host, record.port, self._others_version)
        return Wanted(record.name, "dfs-chunk", arguments, version, disk, machine.branch_members)

    def _member(self, disk: Disk, record: DiskRecord) -> Wanted:
        machine = self._machine
        own = str(Address(self._machine.host, record.member_port))
        # The config may be older than members whose disks were moved here.
        unlisted = {
            name: address for name, address in machine.own_members.items() if name not in machine.config.members
        }
        known = {**unlisted, **machine.config.members}

        # One name for each address: the config of a disk that was put back may give a port to a former member too.
        names = {address: name for name, address in known.items() if name != record.member}
        peers = {name: address for address, name in {**names, own: record.member}.items()}
        if own not in machine.avoided:  # otherwise it is of the foreign branch itself, which may depend on it
            peers = {name: machine.unless_avoided(address) for name, address in peers.items()}
        arguments = (
            *self._common(record.member, os.path.join(disk.path, METADATA), record.member_port),
            f"--peers={','.join(f'{name}={address}' for name, address in peers.items())}",
            *(() if machine.config.is_founding else ("--join",)),
            "--invitations",
        )
        if machine.options.is_witness and machine.options.site:
            arguments += (f"--site={machine.options.site}",)
        return Wanted(record.member, "dfs-meta", arguments, (disk.path, own), disk, peers)

    def _gateway(self, row: int) -> Wanted:
        machine = self._machine
        arguments = (
            f"--key-file={self._key_file.path}",
            f"--meta={','.join(machine.addresses)}",
            f"--advertise={machine.host}",
            *self.gateway_addresses.arguments,
            *([f"--ledger={self.ledger.text(row)}"] if self.ledger.is_shared else []),
        )
        name = f"{FURTHER_GATEWAY}{row + 1}" if row else GATEWAY
        version = self.ledger.wanted[row] if row else (machine.host, self._others_version)
        return Wanted(name, "dfs-s3", arguments, version, members=machine.branch_members)
