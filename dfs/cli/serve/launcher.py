"""Starts the servers as forks of one process that has imported them, so that they share most of their memory.

The launcher is forked before `dfs serve` has a reactor or a thread, and never gets either. It takes orders and sends
reports as JSON datagrams. When `dfs serve` ends, even by SIGKILL, the launcher ends, and the kernel kills the servers.
"""

from __future__ import annotations

import ctypes
import gc
import json
import os
import select
import signal
import socket
import sys
import time
import traceback
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from typing import Any, NoReturn

from attrs import define, evolve
from twisted.logger import LogEvent, LogLevel, formatEvent, globalLogBeginner

from dfs.disk.keys import WARNING
from dfs.runtime.logging import format_json

PLUGINS = {"dfs-meta": "dfs.metaserver.tap", "dfs-chunk": "dfs.chunkserver.tap", "dfs-s3": "dfs.gateway.tap"}
SHARED_MODULES = (
    *PLUGINS.values(),
    "twisted.internet.epollreactor",
    "Crypto.Hash.SHA256",
    "Crypto.Protocol.KDF",
    "dfs.kv.semidbm_store",
)
MAX_DATAGRAM = 64 << 10
MAX_WORDS = 2000
REPEAT_AFTER = 60.0
PR_SET_PDEATHSIG, PR_SET_NAME = 1, 15


class LauncherGone(Exception):
    """The launcher was killed, and with it all servers."""


@define
class Process:
    """One start of a server. ``words`` is the reason that it gave for ending."""

    number: int
    has_ended: bool = False
    words: str = ""


class Launcher:
    """:param is_verbose: the servers log changes of state too, and not only warnings and errors."""

    def __init__(self, is_verbose: bool, is_json: bool) -> None:
        from dfs.kv.engines import BERKELEYDB, is_installed

        for name in SHARED_MODULES:
            import_module(name)
        is_installed(BERKELEYDB)  # imports it
        gc.collect()
        gc.freeze()  # a collection would write to every shared page
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._processes: dict[int, Process] = {}
        self._count = 0
        sys.stdout.flush()
        parent = os.getpid()
        if os.fork() == 0:
            try:
                self._socket.close()
                _end_with(parent, "dfs launcher")
                os.setsid()  # Ctrl-C is for `dfs serve`, which stops the servers in order
                _serve_orders(theirs, _Log(theirs, is_verbose, is_json))
            except BaseException:  # noqa: BLE001 - a fork must never return into its parent's code
                traceback.print_exc()
            os._exit(1)
        theirs.close()

    def start(self, name: str, plugin: str, arguments: Sequence[str], requires: str = "") -> Process:
        """:param requires: a path that must exist, or the server does not start."""
        self._count += 1
        process = self._processes[self._count] = Process(self._count)
        self._send(start=process.number, name=name, plugin=plugin, arguments=list(arguments), requires=requires)
        return process

    def signal(self, process: Process, number: signal.Signals) -> None:
        self._send(process=process.number, signal=int(number))

    def _send(self, **order: Any) -> None:
        try:
            self._socket.send(json.dumps(order).encode())
        except OSError as error:
            raise LauncherGone from error

    def poll(self) -> None:
        """Bring the processes up to date. Raises LauncherGone."""
        while select.select([self._socket], [], [], 0)[0]:
            try:
                report = json.loads(self._socket.recv(MAX_DATAGRAM))
            except (OSError, ValueError) as error:
                raise LauncherGone from error
            if process := self._processes.get(report["process"]):
                process.words = process.words or report["words"]
                if report.get("has_ended"):
                    self._processes.pop(process.number).has_ended = True


def _end_with(parent: int, name: str) -> None:
    """Have the kernel kill this process when its parent ends, and name it for `ps` and `top`."""
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_PDEATHSIG, int(signal.SIGKILL))
    libc.prctl(PR_SET_NAME, name.encode()[-15:])
    if os.getppid() != parent:
        os._exit(1)


def _serve_orders(orders: socket.socket, log: _Log) -> NoReturn:
    woken, wake = os.pipe2(os.O_NONBLOCK)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.set_wakeup_fd(wake)
    numbers: dict[int, int] = {}  # by pid
    me = os.getpid()
    while True:
        ready = select.select([orders.fileno(), woken], [], [])[0]
        if woken in ready:
            os.read(woken, 4096)
        while numbers and (ended := os.waitpid(-1, os.WNOHANG))[0]:
            code = os.waitstatus_to_exitcode(ended[1])
            words = f"it was killed by {signal.strsignal(-code)!r}" if code < 0 else f"it ended with exit code {code}"
            orders.send(json.dumps({"process": numbers.pop(ended[0]), "words": words, "has_ended": True}).encode())
        if orders.fileno() not in ready:
            continue
        if not (datagram := orders.recv(MAX_DATAGRAM)):
            os._exit(0)
        order = json.loads(datagram)
        if "signal" in order:
            for pid in [pid for pid, number in numbers.items() if number == order["process"]]:
                os.kill(pid, order["signal"])
        elif child := _fork(orders, order):
            numbers[child] = order["start"]
        elif child == 0:
            signal.set_wakeup_fd(-1)
            for number in (signal.SIGTERM, signal.SIGCHLD):
                signal.signal(number, signal.SIG_DFL)
            os.close(woken)
            os.close(wake)
            _end_with(me, order["name"])
            _run(order, evolve(log, name=order["name"], number=order["start"]))


def _fork(orders: socket.socket, order: dict[str, Any]) -> int | None:
    try:
        return os.fork()
    except OSError as error:
        words = f"no process can be started: {error.strerror}"
        orders.send(json.dumps({"process": order["start"], "words": words, "has_ended": True}).encode())
        return None


def _run(order: dict[str, Any], log: _Log) -> NoReturn:
    """Run a plugin as `twistd --nodaemon` does, without twistd's search for plugins and its files."""
    os.chdir("/")
    globalLogBeginner.beginLoggingTo([log], redirectStandardIO=False, discardBuffer=True)  # type: ignore[list-item]
    try:
        if order["requires"] and not os.path.exists(order["requires"]):
            raise SystemExit(f"{order['requires']} is missing")
        plugin = import_module(PLUGINS[order["plugin"]])
        options = plugin.Options()
        options.parseOptions(order["arguments"])
        service = plugin.makeService(options)
    except SystemExit as refusal:
        log.report(str(refusal.code).removeprefix(f"{order['plugin']}: "))
        os._exit(1)
    from twisted.internet import reactor as global_reactor

    reactor: Any = global_reactor
    service.privilegedStartService()
    service.startService()
    reactor.addSystemEventTrigger("before", "shutdown", service.stopService)
    reactor.run()
    os._exit(0)


@define
class _Log:
    """A server's log, on the standard error that it inherited."""

    reports: socket.socket
    is_verbose: bool
    is_json: bool
    name: str = ""
    number: int = 0
    last: tuple[str, float] = ("", 0.0)

    def report(self, words: str) -> None:
        self.reports.send(json.dumps({"process": self.number, "words": words[:MAX_WORDS]}).encode())

    def _repeats(self, text: str) -> bool:
        """A failed disk gives the same warning every few seconds. It is printed once a minute."""
        now = time.monotonic()
        if not self.is_verbose and text == self.last[0] and now - self.last[1] < REPEAT_AFTER:
            return True
        self.last = text, now
        return False

    def __call__(self, event: LogEvent) -> None:
        level, text = event.get("log_level", LogLevel.info), formatEvent(event)
        if level is LogLevel.critical and text.startswith((f"{self.name} stops", f"{self.name} cannot start")):
            self.report(text.partition(": ")[2])
        elif event.get("log_format") == WARNING:
            pass  # `dfs serve` has said it once for all disks
        elif level >= (LogLevel.info if self.is_verbose else LogLevel.warn) and not self._repeats(text):
            if self.is_json:
                line = format_json({**event, "log_namespace": f"{self.name}/{event.get('log_namespace', '')}"}) or ""
            else:
                failure = event.get("log_failure")
                line = f"{self.name}: {text}\n{failure.getTraceback() if failure else ''}"
            with suppress(OSError):  # nobody reads it any more
                os.write(2, line.encode(errors="backslashreplace"))
