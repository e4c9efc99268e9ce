"""Finds the process behind a FUSE request, and its pending signals.  The kernel names only the calling thread, and
/proc tells the rest.

These read ``status`` and never ``stat``, which waits for a process that closes its files in ``execve``.
"""

import os
import re
import signal

UNKNOWN = 0

KILLED = 1 << signal.SIGKILL - 1
"""The kernel marks each thread with SIGKILL when any signal is about to end its process."""
TERMINATING_SIGNALS = KILLED | sum(1 << number - 1 for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGTERM))


def _status(thread: int) -> bytes:
    try:
        with open(f"/proc/{thread}/status", "rb", buffering=0) as file:
            return file.readall()
    except OSError:  # it runs in another process namespace, or /proc hides it
        return b""


def process_of(thread: int) -> int:
    """The id of the thread's process, or UNKNOWN."""
    found = re.search(rb"\nTgid:\s*(\d+)", _status(thread))
    return int(found[1]) if found else UNKNOWN


def session_of(thread: int) -> int:
    """The id of the thread's session, or UNKNOWN."""
    try:
        return os.getsid(thread) if thread else UNKNOWN
    except OSError:  # it has ended
        return UNKNOWN


def has_signal(thread: int, signals: int) -> bool:
    """
    Whether a signal of the mask ``signals`` is pending for the thread, and not blocked.  True for a thread that /proc
    does not show.
    """
    masks = [int(mask, 16) for mask in re.findall(rb"\n(?:SigPnd|ShdPnd|SigBlk):\s*(\w+)", _status(thread))]
    if not masks:
        return True
    own, shared, blocked = masks
    return bool((own | shared) & ~blocked & signals)
