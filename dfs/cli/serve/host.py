"""A host is a process that runs one or more servers.

Each server has its own reactor, its own threads and its own list of open files. So it can end as a process would, while
the others go on: its timers and sockets are dropped, and its files are closed once its last thread has returned.
Until then it keeps the lock of its folder, and counts as running. The host's own thread never touches a disk.

A thread that spins cannot be ended. If a server says that one of its threads ``hangs``, its host stops the others in
order and then exits. If such a thread holds the interpreter, the kernel ends the host after :data:`FROZEN_AFTER`.

Orders and reports are JSON datagrams. An order starts or stops the server with a number, or tells it where the
``members`` are. A report says that the server ``is_stopping``, or gives the ``words`` with which it has ended and
whether it ``has_failed``. A host that ``is_leaving`` wants no more servers; before it exits, it gives the ``reason``
for the end of each that is left. A gateway that has started sends its ``ports`` (:mod:`dfs.cli.serve.ports`).
"""

import gc
import json
import os
import signal
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from typing import Any, NoReturn

from attrs import define, evolve, field
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.logger import LogEvent, Logger, LogLevel, formatEvent, globalLogBeginner
from twisted.python.failure import Failure

from dfs.cli.serve.ports import send_ports
from dfs.disk.errors import DiskError
from dfs.disk.keys import WARNING
from dfs.disk.real import OpenFiles
from dfs.runtime.daemon import settle
from dfs.runtime.disk_names import disk_of
from dfs.runtime.errors import ThreadsStopped
from dfs.runtime.logging import format_json
from dfs.runtime.periodic import Ticker
from dfs.runtime.reactors import Loop, SharedReactor
from dfs.runtime.real import serving_runtime
from dfs.runtime.supervisor import ExitCause
from dfs.runtime.threads import PoolThreads, owner_of
from dfs.serve.launching import MIRROR, STOP_TIMEOUT

_log = Logger()

PLUGINS = {"dfs-meta": "dfs.metaserver.tap", "dfs-chunk": "dfs.chunkserver.tap", "dfs-s3": "dfs.gateway.tap"}
RARE_PLUGINS = {MIRROR: "dfs.cli.serve.mirror"}
"""They are imported only by a host that runs one."""

MAX_DATAGRAM = 64 << 10
MAX_MESSAGE = 2000
REPEAT_AFTER = 60.0
RELEASE_TIMEOUT = 1.0
"""Seconds that a host without `dfs serve` waits for the threads of its servers."""
FROZEN_AFTER = 120.0
"""Seconds of the processor that a host may use without a turn of its loop. Waiting for a disk does not count."""


@define
class Log:
    """Writes the log of each server under its name, on the standard error that the host inherited.

    :param is_verbose: changes of state too, and not only warnings and errors.
    :param has_copied_member: its warnings are left out, because they are about a copy that lags behind the chunks.
    """

    is_verbose: bool
    is_json: bool
    has_copied_member: bool = False
    _last: dict[str, tuple[str, float]] = field(factory=dict)

    def _repeats(self, name: str, text: str) -> bool:
        """Whether this message repeats the server's last one, and is left out.  A failed disk gives the same warning
        every few seconds. It is printed once a minute.
        """
        now = time.monotonic()
        last, when = self._last.get(name, ("", 0.0))
        if not self.is_verbose and text == last and now - when < REPEAT_AFTER:
            return True
        self._last[name] = text, now
        return False

    def write(self, name: str, event: LogEvent) -> None:
        if (failure := event.get("log_failure")) and failure.check(ThreadsStopped):
            words = f"{formatEvent(event).strip() or 'some work failed'}, because the server is stopping"
            event = {**event, "log_level": LogLevel.info, "log_failure": None, "log_format": "{words}", "words": words}
        level = event.get("log_level", LogLevel.info)
        if level < (LogLevel.info if self.is_verbose else LogLevel.warn):
            return
        if self.has_copied_member and disk_of(name) and not (self.is_verbose or event.get("log_failure")):
            return
        text = formatEvent(event)
        is_end = level is LogLevel.critical and text.startswith((f"{name} stops", f"{name} cannot start"))
        if is_end or event.get("log_format") == WARNING or self._repeats(name, text):
            return  # `dfs serve` itself tells why a server ended, and warns once of the disk key
        if self.is_json:
            line = format_json({**event, "log_namespace": f"{name}/{event.get('log_namespace', '')}"}) or ""
        else:
            failure = event.get("log_failure")
            line = f"{name}: {text}\n{failure.getTraceback() if failure else ''}"
        with suppress(OSError):  # nobody reads it any more
            os.write(2, line.encode(errors="backslashreplace"))


class HostedServer:
    """One server that runs in a host process, from its start to its end.  All methods but :meth:`release` run in the
    turn of its reactor.

    :param on_stopped: called when it has stopped in order, or has taken too long for that.
    :param on_hang: called when it has ended and one of its threads never will.
    :ivar exit_message, exit_cause: why it stops.
    """

    def __init__(
        self,
        loop: Loop,
        order: dict[str, Any],
        on_stopped: Callable[[HostedServer], None],
        on_hang: Callable[[], None] = lambda: None,
    ) -> None:
        self.number: int = order["start"]
        self.name: str = order["name"]
        self.is_gateway = order.get("plugin") == "dfs-s3"
        self.exit_message = ""
        self.exit_cause = ExitCause.OTHER
        self.has_failed = False
        self.hangs = False
        self.reactor: Any = SharedReactor(loop)
        self.threads = PoolThreads(self.reactor, owner=self.name)
        self._order = order
        self._on_stopped = on_stopped
        self._on_hang = on_hang
        self._files: OpenFiles = set()
        self._service: Any = None
        self._members: dict[str, str] = {}

    async def start(self) -> None:
        """Run a plugin as `twistd --nodaemon` does, without twistd's search for plugins and its files."""
        plugin = import_module((PLUGINS | RARE_PLUGINS)[self._order["plugin"]])
        options = plugin.Options()
        try:
            await self.threads.run(self._check, options)
            if self.exit_message:
                return
            runtime = serving_runtime(self.reactor, self.threads)
            runtime = evolve(runtime, descriptors=runtime.descriptors // self._order["sharing"])
            service = plugin.build(options, runtime, self.fail, self._files)
            service.privilegedStartService()
            self._service = service
            self.members_moved(self._members)
            service.startService()
        except SystemExit as refusal:
            message = str(refusal.code).removeprefix(f"{self._order['plugin']}: ")
            self.stop(message, getattr(options, "exit_cause", ExitCause.OTHER))
            self.has_failed = True
        except Exception as error:  # noqa: BLE001 - the other servers go on
            _log.failure("the start failed")
            self.fail(f"{type(error).__name__}: {error}")

    def members_moved(self, addresses: dict[str, str]) -> None:
        """Give the server the new addresses of the metadata members.  One that has not started yet gets them when it
        does.
        """
        self._members = addresses
        if addresses and self._service:
            self._service.members_moved(addresses)

    def reload(self) -> None:
        """Have a gateway read its certificate again.  The other servers have nothing to reload."""
        if self.is_gateway and self._service:
            self._service.reload()

    @property
    def listening(self) -> list[int]:
        """The descriptors of a gateway's ports."""
        return [port.fileno() for port in self._service.ports] if self.is_gateway and self._service else []

    def _check(self, options: Any) -> None:
        """Parse the server's arguments, and check that it can start.  Blocks.  Raises SystemExit with a message."""
        if (required := self._order["requires"]) and not os.path.exists(required):
            raise SystemExit(f"{required} is missing")
        options.parseOptions(self._order["arguments"])
        options.try_start()

    def fail(self, message: str) -> None:
        self.has_failed = True
        self.stop(message.removeprefix(f"{self.name} stops: "), getattr(self._service, "exit_cause", ExitCause.OTHER))
        if getattr(self._service, "hangs", False):
            self.hangs = True
            self._on_hang()

    def stop(self, message: str, cause: ExitCause = ExitCause.OTHER) -> None:
        if not self.exit_message:
            self.exit_message = message[:MAX_MESSAGE]
            self.exit_cause = cause
            self.reactor.callLater(STOP_TIMEOUT, self._give_up)
            self.reactor.callLater(0, self._stop)

    def _stop(self) -> None:
        stopping = maybeDeferred(self._service.stopService if self._service else lambda: None)
        self._stopping = stopping.addErrback(self._stop_failed).addCallback(lambda _: self._on_stopped(self))

    def _stop_failed(self, failure: Failure) -> None:
        self.has_failed = True
        _log.failure("the stop failed", failure)

    def _give_up(self) -> None:
        self.has_failed = True
        self._on_stopped(self)

    def release(self) -> None:
        """Wait for the server's threads, then close its files, and its locks last.  Blocks for as long as its disk
        hangs.
        """
        if not self.is_gateway:  # it owns no folder, and its reads may hang in any disk
            self.threads.join()
        for each in sorted(self._files, key=lambda each: each.is_lock):
            with suppress(DiskError):  # the descriptor is closed all the same
                each.close()


class Host:
    """A process that starts and stops servers as `dfs serve` orders, and reports their ends.

    :param orders: its connection to `dfs serve`.
    """

    def __init__(self, orders: socket.socket, log: Log) -> None:
        self._loop = Loop()
        self._reactor: Any = SharedReactor(self._loop)
        self._orders = orders
        self._log = log
        self._servers: dict[int, HostedServer] = {}
        self._releases: dict[HostedServer, threading.Thread] = {}

    def run(self) -> NoReturn:
        settle()
        globalLogBeginner.beginLoggingTo([self._observe], redirectStandardIO=False, discardBuffer=True)  # type: ignore[list-item]
        self._reactor.addReader(self)
        signal.signal(signal.SIGTERM, lambda *_: self._reactor.callFromThread(self._stop_all))
        signal.signal(signal.SIGHUP, lambda *_: self._reactor.callFromThread(self._reload_all))
        Ticker(self._reactor, 5.0, lambda _: None).start()  # the loop turns even if only threads have work
        armed = 0.0
        while True:
            if (now := time.monotonic()) - armed > 1.0:
                armed = now
                signal.setitimer(signal.ITIMER_VIRTUAL, FROZEN_AFTER)
            self._loop.run_once()

    def _observe(self, event: LogEvent) -> None:
        servers = list(self._servers.values())
        current = self._loop.current
        name = owner_of(threading.current_thread()) or next((g.name for g in servers if g.reactor is current), "dfs")
        self._log.write(name, event)

    # ---- the orders, as a reader of the reactor

    def fileno(self) -> int:
        return self._orders.fileno()

    def logPrefix(self) -> str:
        return "host"

    def doRead(self) -> None:
        try:
            datagram = self._orders.recv(MAX_DATAGRAM)
        except ConnectionError:
            datagram = b""
        if not datagram:
            self._leave()
        order = json.loads(datagram)
        if "start" in order:
            server = self._servers[order["start"]] = HostedServer(self._loop, order, self._stopped, self._hung)
            server.reactor.callFromThread(lambda: Deferred.fromCoroutine(self._start(server)))
        elif told := self._servers.get(order.get("tell")):
            told.reactor.callFromThread(told.members_moved, order["members"])
        elif (number := order.get("stop")) in self._servers:
            self._report(server=number, is_stopping=True)
            self._servers[number].reactor.callFromThread(self._servers[number].stop, "it was asked to stop")

    async def _start(self, server: HostedServer) -> None:
        await server.start()
        if listening := server.listening:
            with suppress(OSError):  # `dfs serve` is gone, or there is no /proc
                send_ports(self._orders, json.dumps({"server": server.number, "ports": True}).encode(), listening)

    def connectionLost(self, reason: Any) -> None:
        """Exit, because an order could not be carried out.  The log says why, and `dfs serve` starts another host."""
        self._leave()

    def _report(self, **report: Any) -> None:
        with suppress(OSError):  # `dfs serve` is gone, which the next read shows
            self._orders.send(json.dumps(report).encode())

    def _reload_all(self) -> None:
        for server in self._servers.values():
            server.reactor.callFromThread(server.reload)

    # ---- the end of a server

    def _stop_all(self) -> None:
        for server in self._servers.values():
            server.reactor.callFromThread(server.stop, "its process got SIGTERM")

    def _hung(self) -> None:
        self._report(is_leaving=True)
        self._reactor.callFromThread(self._leave_when_alone, time.monotonic() + STOP_TIMEOUT)

    def _leave_when_alone(self, latest: float) -> None:
        """After a server has hung, stop the others, and exit once they have ended or the time is over.  The launcher
        reports the end of those that are left, once the kernel has released their locks.
        """
        others = [server for server in self._servers.values() if not server.hangs]
        for server in others:
            server.reactor.callFromThread(server.stop, "another server of its process hangs")
        if others and time.monotonic() < latest:
            self._reactor.callLater(RELEASE_TIMEOUT / 10, self._leave_when_alone, latest)
            return
        for server in self._servers.values():
            self._report(server=server.number, reason=server.exit_message, cause=server.exit_cause.value)
        self._leave()

    def _stopped(self, server: HostedServer) -> None:
        self._reactor.callFromThread(self._evict, server)

    def _evict(self, server: HostedServer) -> None:
        if server in self._releases or server.number not in self._servers:
            return
        self._loop.remove(server.reactor)  # first: whoever loses a connection may still ask for a thread
        server.threads.stop()  # type: ignore[unused-awaitable]
        self._releases[server] = thread = threading.Thread(target=self._release, args=(server,), daemon=True)
        thread.start()

    def _release(self, server: HostedServer) -> None:
        server.release()
        self._reactor.callFromThread(self._forget, server)

    def _forget(self, server: HostedServer) -> None:
        del self._servers[server.number], self._releases[server]
        cause = server.exit_cause.value
        self._report(server=server.number, words=server.exit_message, cause=cause, has_failed=server.has_failed)
        self._reactor.callLater(1.0, gc.collect)  # frees its memory, and closes connections that it had paused

    def _leave(self) -> NoReturn:
        """Release all servers and exit, because `dfs serve` has ended or needs this host no more.

        One thread that hangs on a disk keeps all descriptors of the process open, even after SIGKILL. So the ports and
        locks of the other disks are given back first.
        """
        for server in list(self._servers.values()):
            self._evict(server)
        end = time.monotonic() + RELEASE_TIMEOUT
        for thread in self._releases.values():
            thread.join(max(0.0, end - time.monotonic()))
        os._exit(1 if self._servers else 0)
