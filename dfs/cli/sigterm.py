"""SIGTERM is the ordinary end of `dfs serve`, also while it starts: a service manager must not see a failure.

Until the first server is started there is nothing to stop in order, and what was written so far survives any crash.
This module imports little, because it is needed before all others.
"""

import os
import signal

from dfs.runtime.hangup import has_terminal, survive_hangup


def _leave(*_: object) -> None:
    os._exit(0)


def expect_sigterm(is_expected: bool = True) -> None:
    """Make SIGTERM end this process at once with exit code 0, until another handler is set.  With False, restore its
    default.

    A service also survives a SIGHUP from now on, because a reload may come while it starts.
    """
    signal.signal(signal.SIGTERM, _leave if is_expected else signal.SIG_DFL)
    if is_expected and not has_terminal():
        survive_hangup()


def is_sigterm_expected() -> bool:
    return signal.getsignal(signal.SIGTERM) is _leave
