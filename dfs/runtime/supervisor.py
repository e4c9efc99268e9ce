"""Keeps servers running, for `dfs serve`."""

import signal
from collections.abc import Callable, Iterable
from enum import Enum
from typing import Protocol

from attrs import define, frozen

FIRST_DELAY = 1.0
MAX_DELAY = 30.0
STEADY_AFTER = 10.0
"""Seconds that a server must run until its next end counts as a first one."""


class ExitCause(Enum):
    """Why a server has ended, where its supervisor must act on that.  The exit message is only for people."""

    OTHER = "other"
    WAS_REMOVED = "removed"  # by `dfs meta remove` or `dfs node remove`
    OTHER_HISTORY = "other-history"  # the other members were put back to an older state than this one's
    DAMAGED_FOLDER = "damaged-folder"  # this member cannot mend it, and the others go on without it

    @property
    def logger_name(self) -> str:
        """The logger of the exit message.  By this name `dfs cluster` learns the cause from a daemon's log."""
        return f"dfs.exit.{self.value}"


@frozen
class Ending:
    """The reason why a server has ended.  With ``is_final`` it is not to be started again."""

    message: str
    is_final: bool = False


class Server(Protocol):
    @property
    def name(self) -> str: ...

    def ending(self) -> Ending | None:
        """How the server ended, or None while it runs."""

    def start(self) -> None:
        """Restart the server.  A failure shows in the next :meth:`ending`."""


@define
class _History:
    started: float
    delay: float = 0.0
    logged: str = ""


class Supervisor:
    """Starts a server again when it ends: at once the first time, then after ever longer delays.

    :param log: gets one message for each end, unless the reason is that of the time before.
    """

    def __init__(self, seconds: Callable[[], float], log: Callable[[str], None]) -> None:
        self._seconds = seconds
        self._log = log
        self._histories: dict[str, _History] = {}

    def keep(self, servers: Iterable[Server]) -> None:
        """Poll these servers once, and restart those that have ended and whose delay is over.  All others are
        forgotten.
        """
        now = self._seconds()
        former = self._histories
        self._histories = {}
        for server in servers:
            history = self._histories[server.name] = former.get(server.name) or _History(now)
            ending = server.ending()
            if ending is None:
                if now - history.started > STEADY_AFTER:
                    history.delay = 0.0
                    history.logged = ""
                continue
            if ending.message != history.logged:
                history.logged = ending.message
                self._log(f"{server.name} {'stopped' if ending.is_final else 'is started again'}: {ending.message}")
            if not ending.is_final and now >= history.started + history.delay:
                history.started = now
                history.delay = min(MAX_DELAY, max(FIRST_DELAY, 2 * history.delay))
                server.start()


def stop_signals() -> list[int]:
    """Install handlers for SIGTERM and Ctrl-C.  Returns a list to which each signal that arrives is appended."""
    signals: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: signals.append(number))
    return signals
