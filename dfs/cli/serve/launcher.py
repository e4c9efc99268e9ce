"""Starts the servers in a few :mod:`hosts <dfs.cli.serve.host>`, and decides which servers share one.

The process that the user started becomes the *launcher*, once it has imported the servers. Everything else is a fork of
it, and so shares much of its memory: the hosts, and the *supervisor*, which goes on with the command and gives the
launcher its orders.

The launcher has no thread and touches no disk. That matters because a process cannot end while one of its threads hangs
in the kernel: the launcher always can. When it ends, even by SIGKILL, all the others end too.

The launcher alone decides what a SIGHUP means (:mod:`dfs.runtime.hangup`).  To a host it always means a reload, and
the supervisor passes over it.  So it may be sent to any of the processes, or to all.
"""

import ctypes
import gc
import hmac
import json
import linecache
import os
import select
import signal
import socket
import sys
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from types import FunctionType
from typing import Any, NoReturn

from attrs import define, field
lazy from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dfs.cli.serve.host import MAX_DATAGRAM, PLUGINS, RELEASE_TIMEOUT, Host, Log
from dfs.cli.serve.ports import MAX_DESCRIPTORS, GatewayPorts
from dfs.runtime.capacity import memory_kills, usable_cores, usable_memory
from dfs.runtime.hangup import handle_hangup, survive_hangup
from dfs.runtime.memory import use_one_arena
from dfs.runtime.supervisor import ExitCause
from dfs.runtime.units import format_size
from dfs.serve.launching import EXIT_TIMEOUT, FURTHER_GATEWAY, MIRROR, Start
from dfs.serve.members import VOTERS
lazy from dfs.kv.engines import BERKELEYDB, large_engine

SHARED_MODULES = (*PLUGINS.values(), "dfs.codec.declare", "Crypto.Hash.SHA256", "Crypto.Protocol.KDF")
PR_SET_PDEATHSIG = 1
PR_SET_NAME = 15
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
PASSED_SIGNALS = (*STOP_SIGNALS, signal.SIGHUP)
DEFAULT_PROCESSES = 2  # one for the gateway, and one for storage, whose servers save work by sharing it
MAX_DEFAULT_GATEWAYS = 4  # by default; one storage process keeps no more of them busy
MEMORY_OF_A_GATEWAY = 768 << 20  # so that a machine that is sold with 2 GiB gets two
OUT_OF_MEMORY = "the kernel killed it for lack of memory"
MAX_FAILED_MEMBERS = 2
"""A host takes no new member once so many have failed in it.  Berkeley DB cannot free its cache after a failure, so
each leaves up to 80 MiB behind.  The replacement for one dead disk still shares the host, which is faster."""


class LauncherGone(Exception):
    """`dfs serve` was killed, and with it all servers."""


def default_gateways(processes: int) -> int:
    """Return the default number of gateway processes: one for two cores, because storage, hashing and the kernel's
    network code run beside them.  Blocks.

    Whoever asks for one process is short of memory.
    """
    fitting = min(int(usable_cores() / 2), usable_memory() // MEMORY_OF_A_GATEWAY, MAX_DEFAULT_GATEWAYS)
    return 1 if processes == 1 else max(1, fitting)


def hosts_for(plugin: str, processes: int, disks: int) -> list[str]:
    """Return the names of the host processes among which the servers of this plugin are spread.

    The gateway is the first to get its own host, and the members are next. Servers of one kind stay together for as
    long as possible, because code that has just run for one of them is still in the processor's cache.
    """
    if processes == 1:
        return ["servers"]
    if plugin == MIRROR:
        return ["mirrors"]  # boto3's threads would take the interpreter from the gateway
    if plugin not in ("dfs-meta", "dfs-chunk"):
        return ["gateway"]
    if processes == 2:
        return ["storage"]
    for_members = max(1, processes - 1 - disks)
    kind, count = ("metadata", for_members) if plugin == "dfs-meta" else ("disks", processes - 1 - for_members)
    return [f"{kind}-{number}" for number in range(1, count + 1)]


def prepare_for_sharing(keeps_annotations: bool = False) -> None:
    """Import and initialise before the forks what every process needs, so that they share that memory.  A fork gets its
    own copy of each page that it writes to.

    :param keeps_annotations: for a process that does more than serve, and may read them.
    """
    gc.unfreeze()  # the imports so far have left garbage, whose memory the next ones can use
    for name in SHARED_MODULES:
        linecache.clearcache()  # attrs keeps the source of its generated methods there
        if not keeps_annotations:
            _forget_annotations()
        gc.collect()
        import_module(name)
    if large_engine() != BERKELEYDB:  # asking imports it
        import_module("dfs.kv.semidbm_store")  # new tables begin in that

    nothing = bytes(32)  # OpenSSL builds its tables at their first use; this draws no random numbers
    key = X25519PrivateKey.from_private_bytes(nothing)
    AESGCM(hmac.digest(key.exchange(key.public_key()), nothing, "sha256")).encrypt(nothing[:12], nothing, None)
    gc.collect()
    gc.freeze()  # a collection would write to every shared page


def _forget_annotations() -> None:
    """Free the code that Python keeps for the annotations of each function, several MiB in all.  Only the handlers of
    the metadata server are found by theirs.
    """
    for function in [each for each in gc.get_objects() if type(each) is FunctionType]:
        module = function.__module__ or ""
        if module.startswith("dfs.") and not module.startswith("dfs.metaserver.requests."):
            function.__annotate__ = None


@define
class _Link:
    """The connection to one host process, and the servers that run in it.

    :ivar members: the numbers of those starts that are members.
    :ivar failed_members: how many members have failed in it.
    """

    number: int
    socket: socket.socket
    starts: dict[int, Start] = field(factory=dict)
    ports: dict[int, GatewayPorts] = field(factory=dict)
    members: set[int] = field(factory=set)
    failed_members: int = 0


class Launcher:
    """Starts and stops servers for the supervisor, by orders to the launcher process and the hosts.  Creating it forks,
    and returns only in the supervisor.

    :param processes: how many hosts the servers share.
    :param disks: how many disks were named.
    """

    def __init__(self, processes: int, disks: int, log: Log) -> None:
        prepare_for_sharing()
        use_one_arena()  # a host has threads before its servers are built
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._processes = processes
        self._disks = disks
        self._links: dict[str, _Link] = {}
        self._failed: set[str] = set()
        self._count = 0
        sys.stdout.flush()
        launcher = os.getpid()
        signal.pthread_sigmask(signal.SIG_BLOCK, PASSED_SIGNALS)  # until the launcher can pass them on
        if supervisor := os.fork():
            try:
                self._socket.close()
                os.chdir("/")
                _serve_orders(theirs, log, _Supervisor(supervisor))
            except BaseException:  # noqa: BLE001 - only the supervisor may return into the command
                traceback.print_exc()
            os._exit(1)
        theirs.close()
        survive_hangup()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, PASSED_SIGNALS)
        signal.signal(signal.SIGUSR1, _end_soon)  # until then it unlocks the disks that answer
        _end_with(launcher, "dfs supervisor", signal.SIGUSR1)

    def finish(self, code: int) -> None:
        """Tell the launcher that the supervisor is about to exit with this code.  If it cannot, `dfs serve` ends
        without it.
        """
        with suppress(LauncherGone):
            self._ask({"exit": code})

    def start(self, name: str, plugin: str, arguments: Sequence[str], requires: str = "") -> Start:
        """Start a server in the least busy of its hosts.

        :param requires: a path that must exist, or the server does not start.
        """
        hosts = self._possible_hosts(name, plugin)
        host = min(hosts, key=lambda host: len(self._links[host].starts) if host in self._links else 0)
        link = self._links.get(host) or self._fork(host)
        self._count += 1
        start = link.starts[self._count] = Start(self._count, name, host)
        if plugin == "dfs-meta":
            link.members.add(start.number)
        sharing = 1 if host == name else 1 + (self._disks + VOTERS) // len(hosts)  # servers, for its descriptors
        self._order(
            link, start=start.number, name=name, plugin=plugin, arguments=arguments, requires=requires, sharing=sharing
        )
        return start

    def _possible_hosts(self, name: str, plugin: str) -> list[str]:
        """Return the names of the hosts that may run this server.  One that has failed before gets a host of its own,
        so that repeated failures harm no other server.  So does a member that no shared host takes any more.
        """
        if name in self._failed or name.startswith(FURTHER_GATEWAY):
            return [name]
        hosts = hosts_for(plugin, self._processes, self._disks)
        if plugin != "dfs-meta":
            return hosts
        closed = {host for host, link in self._links.items() if link.failed_members >= MAX_FAILED_MEMBERS}
        return [host for host in hosts if host not in closed] or [name]

    def stop(self, start: Start) -> None:
        self._order(self._links[start.host], stop=start.number)

    def members_moved(self, start: Start, addresses: Mapping[str, str]) -> None:
        self._order(self._links[start.host], tell=start.number, members=addresses)

    def kill_host(self, start: Start) -> None:
        """Kill the process that hosts this server, because it takes no orders any more.  All its servers end."""
        self._ask({"kill": self._links[start.host].number})

    def _fork(self, host: str) -> _Link:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._count += 1
        with theirs:
            self._ask({"fork": self._count, "name": host}, theirs.fileno())
        link = self._links[host] = _Link(self._count, ours)
        return link

    def _ask(self, order: dict[str, Any], *descriptors: int) -> None:
        try:
            socket.send_fds(self._socket, [json.dumps(order).encode()], descriptors)
        except OSError as error:
            raise LauncherGone from error

    def _order(self, link: _Link, **order: Any) -> None:
        with suppress(ConnectionError):  # the host has ended, and the next poll finds out why
            link.socket.send(json.dumps(order).encode())

    def poll(self) -> None:
        """Bring the starts up to date, and end the hosts that run nothing. Raises LauncherGone."""
        with suppress(BlockingIOError):
            with suppress(ConnectionError):
                self._socket.recv(1, socket.MSG_DONTWAIT)  # it never writes here
            raise LauncherGone
        for link in list(self._links.values()):
            while link.starts and (report := _next_report(link.socket)):
                self._take(link, report)
            if len(link.starts) == 1 and any(each.is_stuck() for each in link.ports.values()):
                self._take(link, {"words": "it was killed while it waited for a disk", "has_failed": False})
        for host, link in list(self._links.items()):
            if not link.starts:
                self._links.pop(host).socket.close()

    def _take(self, link: _Link, report: dict[str, Any]) -> None:
        """Update the starts with one report of a host.  A report that names no server is about the whole host."""
        if "ports" in report:
            if report["ports"]:  # none arrive if this process is out of descriptors
                link.ports[report["server"]] = GatewayPorts(report["ports"])
            return
        if "is_leaving" in report:  # its name is free for a new host
            host = next(host for host, each in self._links.items() if each is link)
            self._links[f"{host} {link.number}"] = self._links.pop(host)
            for start in link.starts.values():
                start.host = f"{host} {link.number}"
            return
        for number in [report["server"]] if "server" in report else list(link.starts):
            link.starts[number].is_stopping = True
            if "cause" in report:
                link.starts[number].exit_cause = ExitCause(report["cause"])
            if "reason" in report:
                link.starts[number].exit_message = report["reason"]
            if "words" in report:
                if number in link.ports:
                    link.ports.pop(number).free()
                start = link.starts.pop(number)
                start.has_ended = True
                start.exit_message = start.exit_message or report["words"]
                start.lacked_memory = start.exit_message.startswith(OUT_OF_MEMORY)
                if report["has_failed"]:
                    self._failed.add(start.name)
                    link.failed_members += number in link.members
                link.members.discard(number)


def _next_report(link: socket.socket) -> dict[str, Any] | None:
    """Read a host's next report without waiting; None if there is none.  Raises LauncherGone."""
    try:
        flags = socket.MSG_DONTWAIT | socket.MSG_CMSG_CLOEXEC  # socket.recv_fds ignores its flags
        datagram, passed, _, _ = link.recvmsg(MAX_DATAGRAM, socket.CMSG_SPACE(4 * MAX_DESCRIPTORS), flags)
        report: dict[str, Any] = json.loads(datagram)
    except BlockingIOError:
        return None
    except ConnectionResetError:  # the host left orders unread; its reports follow
        return _next_report(link)
    except (OSError, ValueError) as error:
        raise LauncherGone from error
    if "ports" in report:
        report["ports"] = [each for _, _, numbers in passed for each in memoryview(numbers).cast("i")]
    return report


def _end_with(parent: int, name: str, how: signal.Signals) -> None:
    """Have the kernel send this process a signal when its parent ends, and name it for `ps` and `top`."""
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_PDEATHSIG, int(how))
    libc.prctl(PR_SET_NAME, name.encode()[-15:])
    if os.getppid() != parent:
        os._exit(1)


def _end_soon(*_: object) -> None:
    signal.setitimer(signal.ITIMER_REAL, 2 * RELEASE_TIMEOUT)


@define
class _Supervisor:
    """The supervisor process, as the launcher tracks it.  ``code`` is the exit code that it has announced."""

    pid: int
    deadline: float | None = None
    code: int | None = None

    def pass_on(self, number: int, _: object) -> None:
        self._end_within(EXIT_TIMEOUT)
        with suppress(ProcessLookupError):
            os.kill(self.pid, number)

    def announces(self, code: int) -> None:
        self.code = code
        self._end_within(2 * RELEASE_TIMEOUT)

    def _end_within(self, seconds: float) -> None:
        self.deadline = min(self.deadline or float("inf"), time.monotonic() + seconds)

    def time_left(self) -> float | None:
        """Return the seconds until the supervisor must have ended, or None if it need not end.  If that time is over,
        the launcher exits.
        """
        if self.deadline is None:
            return None
        if (left := self.deadline - time.monotonic()) > 0:
            return left
        if self.code is not None:
            os._exit(self.code)
        _fail(f"the servers did not stop within {EXIT_TIMEOUT:.0f} s, so they are killed; check the disks")

    def has_ended(self, code: int, message: str) -> NoReturn:
        if code >= 0:
            os._exit(code)
        _fail(f"the supervisor of the servers has ended: {message}; start `dfs serve` again")


class _Kills:
    """Recognises a child that the kernel has killed for lack of memory (an OOM kill), by the kernel's count of such
    kills.
    """

    POLL_INTERVAL = 60.0  # seconds; the count may be that of other programs too

    def __init__(self) -> None:
        self._explained = memory_kills()

    def message(self, code: int) -> str:
        if code == -signal.SIGKILL and memory_kills() > self._explained:
            self._explained += 1
            return f"{OUT_OF_MEMORY}, of which dfs may use {format_size(usable_memory())}"
        return f"it was killed by {signal.strsignal(-code)!r}" if code < 0 else f"it ended with exit code {code}"


def _fail(message: str) -> NoReturn:
    with suppress(OSError):
        if select.select([], [2], [], 0)[1]:  # a full pipe must not keep the launcher from ending
            os.write(2, f"dfs: {message}\n".encode())
    os._exit(1)


def _reap_children(supervisor: _Supervisor, links: dict[int, _Link], kills: _Kills) -> None:
    """Collect the children that have ended, and report each host's end.  With the supervisor, the launcher exits."""
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if not pid:
            return
        code = os.waitstatus_to_exitcode(status)
        message = kills.message(code)
        if pid == supervisor.pid:
            supervisor.has_ended(code, message)
        if pid not in links:  # as process 1 of a container it inherits orphans
            continue
        # SIGKILL comes from outside, often for lack of memory, and separate hosts would need more of that.
        _report_end(links.pop(pid).socket, message, has_failed=code != -signal.SIGKILL)


def _reload_hosts(links: Mapping[int, _Link]) -> None:
    for pid in list(links):
        with suppress(ProcessLookupError):  # it was collected just now
            os.kill(pid, signal.SIGHUP)


def _call_later(seconds: float, function: Callable[[], None]) -> None:
    signal.signal(signal.SIGALRM, lambda *_: function())
    signal.setitimer(signal.ITIMER_REAL, seconds)


def _serve_orders(orders: socket.socket, log: Log, supervisor: _Supervisor) -> NoReturn:
    links: dict[int, _Link] = {}  # by pid; the host's end, on which its exit is reported
    woken, wake = os.pipe2(os.O_NONBLOCK)
    for number in STOP_SIGNALS:
        signal.signal(number, supervisor.pass_on)
    handle_hangup(lambda: _reload_hosts(links), lambda: supervisor.pass_on(signal.SIGTERM, None), _call_later)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.set_wakeup_fd(wake)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, PASSED_SIGNALS)

    me = os.getpid()
    watched = [orders.fileno(), woken]
    kills = _Kills()
    os.write(wake, b"\0")  # the supervisor may have ended before there was a handler
    while True:
        ready = select.select(watched, [], [], supervisor.time_left() or _Kills.POLL_INTERVAL)[0]
        if not ready:
            kills = _Kills()
        if woken in ready:
            os.read(woken, 4096)
        _reap_children(supervisor, links, kills)

        if orders.fileno() not in ready:
            continue
        datagram, descriptors, _, _ = socket.recv_fds(orders, MAX_DATAGRAM, 1)
        if not datagram:
            watched.remove(orders.fileno())
            continue
        order = json.loads(datagram)
        if "exit" in order:
            supervisor.announces(order["exit"])
            continue
        if "kill" in order:
            for pid in [pid for pid, link in links.items() if link.number == order["kill"]]:
                os.kill(pid, signal.SIGKILL)
            continue

        # The order is to fork a host.
        link = _Link(order["fork"], socket.socket(fileno=descriptors[0]))
        try:
            child = _fork_host()
        except OSError as error:
            _report_end(link.socket, f"no process can be started: {error.strerror}", has_failed=False)
            continue
        if child == 0:
            signal.set_wakeup_fd(-1)
            for inherited in (orders, *(each.socket for each in links.values())):
                inherited.close()
            os.close(woken)
            os.close(wake)
            _become_host(me, order["name"], link.socket, log)
        links[child] = link


def _fork_host() -> int:
    """Fork like `os.fork`.  The child never runs the launcher's handler of SIGHUP."""
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
    try:
        child = os.fork()
        if child == 0:
            survive_hangup()
        return child
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])


def _report_end(link: socket.socket, message: str, has_failed: bool) -> None:
    with link, suppress(OSError):  # the supervisor has closed its end if it ended the host itself
        link.send(json.dumps({"words": message, "has_failed": has_failed}).encode())


def _become_host(launcher: int, name: str, orders: socket.socket, log: Log) -> NoReturn:
    """Turn this forked process into a host, and run it.  A host ends in order when its connection is closed. If it
    fails to, an alarm ends it soon after the launcher.
    """

    def disconnect(*_: object) -> None:
        _end_soon()
        orders.shutdown(socket.SHUT_RD)  # a supervisor that hangs keeps its end open

    os.setsid()  # Ctrl-C is for the supervisor, which stops the servers in order
    for number in (*STOP_SIGNALS, signal.SIGCHLD, signal.SIGALRM):
        signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGUSR1, disconnect)
    _end_with(launcher, name, signal.SIGUSR1)
    Host(orders, log).run()
