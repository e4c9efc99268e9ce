"""The two meanings of SIGHUP: a daemon reloads, and a program whose terminal has hung up stops.

The signal does not say which is meant, and `kill -HUP` may also reach a program in a terminal.  So the terminal
decides: the process stops only if it had one, and has lost it.
"""

import os
import signal
from collections.abc import Callable

RECHECK_AFTER = 1.0
"""Seconds after a SIGHUP at which the terminal is checked again.  A window sends the signal before it closes."""


def has_terminal() -> bool:
    """Whether this process has a controlling terminal that has not hung up."""
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY))
    except OSError:
        return False
    return True


def ends_with_terminal() -> bool:
    """Whether this process has a terminal, and was not told by `nohup` to outlive it."""
    return signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN and has_terminal()


def survive_hangup() -> None:
    """Let SIGHUP do nothing.  Unlike SIG_IGN, this is not passed on to the programs that this process runs."""
    signal.signal(signal.SIGHUP, lambda *_: None)


def handle_hangup(
    reload: Callable[[], object], stop: Callable[[], object], later: Callable[[float, Callable[[], None]], object]
) -> None:
    """Install the handler of SIGHUP.  The three functions must be safe to call from a signal handler.

    :param later: calls a function after so many seconds.
    """
    is_attached = ends_with_terminal()

    def stop_if_hung_up() -> None:
        if not has_terminal():
            stop()

    def on_signal(*_: object) -> None:
        if is_attached and not has_terminal():
            stop()
            return
        reload()
        if is_attached:
            later(RECHECK_AFTER, stop_if_hung_up)

    signal.signal(signal.SIGHUP, on_signal)
