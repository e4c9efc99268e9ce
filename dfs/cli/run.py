"""Running one command on the reactor, from its coroutine to an exit code.

Ctrl-C cancels the coroutine, which lets go of what it holds, and the process
ends within a second whatever a thread may still be doing (S48).
"""

import errno
import os
import signal
import sys
import traceback
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import ILogObserver, globalLogBeginner
from twisted.python.failure import Failure
from zope.interface import provider

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.output import print_error
from dfs.cli.sigterm import is_sigterm_expected
from dfs.client.errors import DFSError
from dfs.runtime.clock import install_monotonic
from dfs.runtime.errors import SettingError

INTERRUPTED = 130
OUTPUT_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EBADF)
"""With these a standard stream refuses what is printed; errors of other files have classes of their own."""
SIGNAL_ECHO_SECONDS = 0.1  # seconds in which a second signal is the first again, passed on by a parent that got it too
CANCEL_TIMEOUT = 0.7  # seconds that a cancelled command has to let go


def _report(code: int, message: str, hint: str, as_json: bool) -> None:
    with suppress(OSError):  # nobody reads stderr any more, but the command must still end
        print_error(code, message, hint, as_json)


def exit_code_of(error: BaseException, as_json: bool, if_interrupted: str = "") -> int:
    """Print the error that has ended a command, and return the exit code for it.  ``if_interrupted`` is the hint after
    Ctrl-C.
    """
    if isinstance(error, KeyboardInterrupt | CancelledError):
        _report(INTERRUPTED, "interrupted", if_interrupted, as_json)
        return INTERRUPTED
    if isinstance(error, DFSError | CommandFailed):
        _report(error.exit_code, error.message, error.hint, as_json)
        return error.exit_code
    if isinstance(error, SettingError | UsageError):
        _report(2, str(error), getattr(error, "hint", "see dfs --help"), as_json)
        return 2
    if isinstance(error, BrokenPipeError):
        return 1
    if isinstance(error, OSError) and error.errno in OUTPUT_ERRORS:
        _report(1, f"cannot write the output: {error.strerror}", "", as_json)
        return 1
    if isinstance(error, FileNotFoundError) and error.filename is None:
        _report(1, "the current folder does not exist any more", "change to another folder", as_json)
        return 1
    if os.environ.get("DFS_DEBUG"):
        traceback.print_exception(error)
    name = type(error).__name__
    _report(
        1, f"unexpected failure: {name}: {error}", "please report this bug; DFS_DEBUG=1 prints a traceback", as_json
    )
    return 1


@provider(ILogObserver)
def log_nothing(event: Any) -> None:
    """Discard a log event.  A command prints its own messages, and the log of its libraries would only disturb."""


def run_command(
    begin: Callable[[Any], Coroutine[Deferred[Any], Any, int]],
    as_json: bool,
    at_end: Callable[[], None],
    if_interrupted: str = "",
) -> int:
    """Run the coroutine ``begin(reactor)`` on the reactor, with handlers for Ctrl-C, and return its exit code.
    ``at_end`` runs last (it ends a progress line).
    """
    from twisted.internet import reactor as global_reactor  # noqa: PLC0415 - importing it installs the reactor

    reactor: Any = global_reactor
    install_monotonic(reactor)
    globalLogBeginner.beginLoggingTo([log_nothing], redirectStandardIO=False, discardBuffer=True)
    outcome: list[int] = []
    interrupted: list[float] = []  # when

    async def whole() -> int:
        code = await begin(reactor)
        sys.stdout.flush()  # what was not written is no success
        return code

    def ended(result: int | Failure) -> None:
        at_end()
        if isinstance(result, Failure):
            error = result.value or RuntimeError(str(result))
            outcome.append(exit_code_of(KeyboardInterrupt() if interrupted else error, as_json, if_interrupted))
        else:
            outcome.append(INTERRUPTED if interrupted else result)
        if interrupted:
            leave(INTERRUPTED)
        if reactor.running:
            reactor.stop()

    def interrupt(number: int, frame: Any) -> None:
        signal.signal(signal.SIGALRM, lambda *_: os._exit(INTERRUPTED))  # a full pipe holds the reactor's thread
        signal.setitimer(signal.ITIMER_REAL, 1.0)
        reactor.callFromThread(give_up)

    def give_up() -> None:
        if not interrupted:
            interrupted.append(reactor.seconds())
            reactor.callLater(CANCEL_TIMEOUT, leave, INTERRUPTED)
            command.cancel()
        elif reactor.seconds() > interrupted[0] + SIGNAL_ECHO_SECONDS:
            leave(INTERRUPTED)

    def leave(code: int) -> None:
        at_end()
        flush()
        os._exit(code)

    signal.signal(signal.SIGINT, interrupt)
    if not is_sigterm_expected():
        signal.signal(signal.SIGTERM, interrupt)
    command: Deferred[Any] = Deferred()
    reactor.callWhenRunning(lambda: command.callback(None))
    command = command.addCallback(lambda _: Deferred.fromCoroutine(whole())).addBoth(ended)
    reactor.run(installSignalHandlers=False)
    flush()
    return outcome[0] if outcome else INTERRUPTED


def flush() -> None:
    """Flush stdout and stderr.  A stream that refuses is redirected to /dev/null, so that the interpreter does not fail
    on it at the exit.
    """
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except OSError:
            devnull = os.open(os.devnull, os.O_WRONLY)
            os.dup2(devnull, stream.fileno())
