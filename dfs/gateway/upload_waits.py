"""Finds out whether uploads wait for memory, and why, for `dfs status` and the metrics."""

import os
from collections.abc import Callable

from dfs.protocol.messages.metrics import UploadLoad
from dfs.runtime.ledger import Column, Ledger

MIN_WAIT_SECONDS = 5.0  # seconds for which uploads must have waited without a break
REMEMBER_SECONDS = 60.0


class UploadWaits:
    """Watches whether the uploads of users wait for memory, in the ledger of all gateway processes.  Guests do not
    count, since they wait only for each other.
    """

    def __init__(self, seconds: Callable[[], float], ledger: Ledger) -> None:
        self._seconds = seconds
        self._ledger = ledger
        self._waiting_since: float | None = None
        self._reason = ""
        self._reason_ends = 0.0

    def sample(self) -> UploadLoad:
        """Measure how many uploads are spooled or waiting, and why they wait.  Call it about once a second."""
        now = self._seconds()
        waiting = self._ledger[Column.USERS_WAITERS].total
        if not waiting:
            self._waiting_since = None
        elif self._waiting_since is None:
            self._waiting_since = now
        elif now - self._waiting_since >= MIN_WAIT_SECONDS:
            self._reason = self._why()
            self._reason_ends = now + REMEMBER_SECONDS
        reason = self._reason if now < self._reason_ends else ""
        return UploadLoad(self._ledger[Column.SPOOL_FILES].total, waiting, reason)

    def _why(self) -> str:
        if error := max(self._ledger[Column.SPOOL_ERROR].cells):
            return f"slow uploads stay in memory, because no disk takes their bytes ({os.strerror(error)})"
        return "other transfers hold all of it"
