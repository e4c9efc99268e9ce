"""A line on stderr that says what a command waits for, once it has waited for two seconds."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.internet.task import LoopingCall

from dfs.cli.output import printable

QUIET_SECONDS = 2.0
"""Seconds of waiting before anything is printed."""


@contextmanager
def explained(
    reactor: Any, obstacle: Callable[[float], str], timeout: float | None, at_first: Callable[[], None]
) -> Iterator[None]:
    """Within this block, print on stderr what the command is waiting for, each time that it begins to wait.

    :param obstacle: see dfs.client.api.Client.obstacle.
    :param timeout: seconds after which the command gives up, or None if that depends on the call.
    :param at_first: called before anything is printed (it ends a progress line).
    """
    reported = ""
    limit = "" if timeout is None else f", for at most {timeout:g} s"

    def poll() -> None:
        nonlocal reported
        found = obstacle(QUIET_SECONDS)
        if found and not reported:
            at_first()
            sys.stderr.write(f"dfs: still waiting{limit}: {printable(found)}\n")
            sys.stderr.flush()
        reported = found

    polling = LoopingCall(poll)
    polling.clock = reactor
    ended = polling.start(QUIET_SECONDS / 4, now=False)
    ended.addErrback(lambda failure: failure.trap(OSError))  # type: ignore[unused-awaitable]  # nobody reads stderr
    try:
        yield
    finally:
        if polling.running:
            polling.stop()
