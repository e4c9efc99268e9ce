"""The option parsing, start-up checks and exit that the twistd plugins share.

A start that must be refused is refused here, while standard error is still the user's: one message, exit code 1,
with and without ``-n``.  What can only be found later ends the process through :func:`end_process`.
"""

import atexit
import contextlib
import gc
import os
import signal
import sys
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

from twisted.internet.error import ReactorNotRunning
from twisted.logger import Logger
from twisted.python import usage

from dfs.codec.text import NotText, text_of
from dfs.runtime.errors import CommandFailed, SettingError
from dfs.runtime.hangup import handle_hangup
from dfs.runtime.logging import choose_log
from dfs.runtime.options import LOG_FORMAT, SHARED
from dfs.runtime.owners import check_owner
from dfs.runtime.settings import Setting, Settings, resolve
from dfs.runtime.supervisor import ExitCause

_log = Logger()

GC_THRESHOLD = 10_000
"""New objects between two garbage collections.  Some megabytes of cycles at most wait for one."""


def spare_garbage_collector(reactor: Any) -> None:
    """Make garbage collection rarer once the reactor runs, when everything is imported and twistd has forked.

    A full run of the collector walks everything that was ever imported: 80 ms and more, in which no request is
    answered.  So what is there by now is never looked at again, and new objects only when there are many of them.
    """
    reactor.callWhenRunning(settle)


def settle() -> None:
    """Freeze the existing objects and make garbage collection rarer, at once.  This needs no reactor."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(GC_THRESHOLD, 10, 10)


SHUTDOWN_TIMEOUT = 10.0
"""Seconds that an orderly shutdown may take."""


def end_process(reactor: Any, grace: float = SHUTDOWN_TIMEOUT, last_act: Callable[[], None] | None = None) -> None:
    """Stop the reactor (a real one); the process exits with 1, after ``grace`` seconds at the latest.

    twistd exits with 0 whenever its reactor stops, a SystemExit in a reactor's call is logged and swallowed, and
    os._exit at once would leave the pid file and lose the last lines of the log.  So the reactor stops as by SIGTERM,
    and the interpreter's last act is to exit with 1, or ``last_act``.
    """
    last_act = last_act or exit_now
    atexit.register(last_act)  # among the last: handlers run in the reverse order of their registration
    reactor.callLater(grace, last_act)
    reactor.callWhenRunning(_stop, reactor)


def restart_process(reactor: Any, folder: str, pid_file: str | None) -> None:
    """End the process, and run its command again in its place.  That also ends a thread that spins in C.

    :param folder: where the command was run.
    """

    def execute() -> None:
        try:
            if pid_file and os.path.exists(pid_file):  # twistd would take it for that of another process
                os.unlink(pid_file)
            os.chdir(folder)
            os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
        except OSError as error:
            _log.critical("the process cannot start itself again: {error}", error=error)
            exit_now()

    for number in (signal.SIGINT, signal.SIGTERM):  # whoever stops it meanwhile does not want it back
        signal.signal(number, lambda *_: exit_now())
    end_process(reactor, last_act=execute)


def reload_on_hangup(reactor: Any, reload: Callable[[], None]) -> None:
    """Call ``reload`` at each SIGHUP, and stop in order if the terminal has hung up.  The handler is installed once the
    reactor runs, because twistd gives its terminal up when it forks.
    """
    soon = reactor.callFromThread
    later = partial(soon, reactor.callLater)
    reactor.callWhenRunning(handle_hangup, partial(soon, reload), partial(soon, _stop, reactor), later)


def outlast_hangup(reactor: Any) -> None:
    """Like :func:`reload_on_hangup`, for a server that has nothing to reload."""
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # that of `nohup` must last through restart_process
        reload_on_hangup(reactor, lambda: None)


def _stop(reactor: Any) -> None:
    try:
        reactor.stop()
    except ReactorNotRunning:
        """It is stopping already."""


def exit_now() -> None:
    """Flush the output and exit with code 1 at once, whatever still runs."""
    for stream in (sys.stdout, sys.stderr):
        if stream is not None and not stream.closed:
            with contextlib.suppress(OSError):  # nobody reads it any more
                stream.flush()
    os._exit(1)


MAX_NODE_NAME = 255


class UnusableFolder(SettingError):
    """A server cannot open its data folder."""

    def __init__(self, message: str, exit_cause: ExitCause) -> None:
        super().__init__(message)
        self.exit_cause = exit_cause


class DaemonOptions(usage.Options):
    """The base class for a twistd plugin's options.  A mistake gives one line on standard error and exit code 1, where
    twistd would print a page of usage and exit with 0.  Subclasses set ``program`` and implement :meth:`check`.
    """

    program = ""
    exit_cause = ExitCause.OTHER  # of a start that was refused

    def parseOptions(self, options: Any = None) -> None:
        try:
            super().parseOptions(options)  # type: ignore[no-untyped-call]
        except (usage.UsageError, SettingError) as error:
            if isinstance(error, UnusableFolder):
                self.exit_cause = error.exit_cause
            raise SystemExit(f"{self.program}: {error}") from None
        except CommandFailed as failure:
            raise SystemExit(f"{self.program}: {failure.message}; {failure.hint}") from None

    def postOptions(self) -> None:
        """Resolve the settings, choose the log and check both, once Twisted has parsed the flags."""
        settings = self.read_settings(os.environ)
        self["settings"] = settings
        if self.parent is not None:
            choose_log(self.parent, settings[LOG_FORMAT] == "json")
        self.check(settings)

    def check(self, settings: Settings) -> None:
        """Check the options and settings.  A subclass raises SettingError here for what cannot work."""

    def try_start(self) -> None:
        """Make the last checks before the server is built.  Blocks.  Raises SystemExit with a message."""

    def read_settings(self, environment: Mapping[str, str]) -> Settings:
        """Resolve each setting from the flags, else the environment, else the file of ``--config``, else its default.
        Raises SettingError.
        """
        path = self["config"]
        text = ""
        if path:
            try:
                with open(path, "rb") as file:
                    text = text_of(file.read(), has_notes=True)
            except (OSError, NotText) as error:
                raise SettingError(f"--config {path} cannot be read: {error}") from None
        return resolve(SHARED, self, environment, text, path or "")

    def check_user(self, folder: str, made_first: str) -> None:
        """Refuse to run as root in another user's folder (:func:`dfs.runtime.owners.check_owner`), unless twistd's
        --uid drops root.
        """
        if self.parent is None or not self.parent.get("uid"):
            check_owner(folder, made_first)

    def required(self, *names: str) -> tuple[str, ...]:
        """The values of options that must be given."""
        for name in names:
            if not self[name]:
                raise SettingError(f"--{name} is needed; twistd {self.program} --help lists the options")
        return tuple(self[name] for name in names)


def setting_flags(settings: Iterable[Setting[Any]]) -> list[list[Any]]:
    """Twisted's ``optParameters`` for these settings.  They have no defaults, so the environment and the file can
    decide.
    """
    return [[setting.flag.removeprefix("--"), None, None, setting.help] for setting in settings]


def check_node_name(name: str) -> str:
    """Return a node's name if it is valid.  Raises SettingError."""
    usable = all(letter.isprintable() and letter not in " =,/" for letter in name)
    if not usable or not 1 <= len(name.encode()) <= MAX_NODE_NAME:
        raise SettingError(
            f"{name!r} is not a valid node name: use 1 to {MAX_NODE_NAME} bytes without spaces, '=', ',' or '/'"
        )
    return name


def check_rack(label: str) -> str:
    """Return a rack's name if it is valid; "" stands for no rack.  Raises SettingError."""
    if not label.isprintable() or len(label.encode()) > MAX_NODE_NAME:
        raise SettingError(
            f"{label!r} is not a valid rack name: use up to {MAX_NODE_NAME} bytes without control characters"
        )
    return label
