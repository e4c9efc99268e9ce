"""Retries with exponential backoff: how long an operation has been failing, and the pause before the next attempt."""

from itertools import count

from twisted.internet.defer import Deferred

from dfs.client.context import Context
from dfs.runtime.backoff import full_jitter
from dfs.runtime.concurrency import pause

MAX_BACKOFF = 2.0


class RetryBudget:
    """Limits the retries of one operation: it is given up once it has failed for ``context.patience`` seconds.

    The time since the first failure counts, except while bytes are moving.  So a slow link with interruptions is
    endured.  A transfer that fails each time after all was sent still ends, because the pauses between attempts count.

    :ivar lasted: the seconds that count so far.
    """

    def __init__(self, context: Context, first_pause: float = 0.05) -> None:
        self._context = context
        self._seconds = context.runtime.reactor.seconds
        self._first_pause = first_pause
        self._pauses = count()
        self.start_anew()

    def start_anew(self) -> None:
        """Reset the budget, because a similar operation has succeeded."""
        self.lasted = 0.0
        self._since: float | None = None  # the last failure, or the last bytes after it
        self._moves = False

    def moved(self) -> None:
        """Record that the transfer has made progress."""
        if self._since is not None:
            now = self._seconds()
            if not self._moves:
                self.lasted += now - self._since
            self._since = now
            self._moves = True

    def is_over(self, reason: object) -> bool:
        """Record a failure, and return whether the budget is used up.

        If it is not, :meth:`dfs.client.api.Client.obstacle` reports ``reason`` meanwhile.
        """
        now = self._seconds()
        if self._since is not None:
            self.lasted += now - self._since
        self._since = now
        self._moves = False
        if self.lasted >= self._context.patience:
            return True
        self._context.held_up(self.lasted, reason)
        return False

    def pause(self) -> Deferred[None]:
        """Wait before the next attempt, with exponential backoff and jitter."""
        runtime = self._context.runtime
        return pause(runtime.reactor, full_jitter(runtime.random, self._first_pause, MAX_BACKOFF)(next(self._pauses)))
