"""What the caller of a sync or a mirror is told while it runs."""

from __future__ import annotations

from dfs.client.errors import DFSError
from dfs.client.many import Ended
from dfs.client.progress import Progress
from dfs.client.results import Mismatch, RoundResult
from dfs.client.walk import Skipped


class SyncObserver:
    """Receives the events of a sync.  This base class ignores them all.  No method may block or raise."""

    def compared(self, number: int) -> None:
        """Called with the number of names that were compared."""

    def differs(self, found: Mismatch) -> None:
        """A dry run or a check has found a difference."""

    def progress(self, progress: Progress) -> None:
        """Bytes have moved."""

    def ended(self, end: Ended) -> None:
        """A file was copied, was there already, or has failed."""

    def deleted(self, path: str) -> None:
        """A name was removed from the target."""

    def failed(self, name: str, error: DFSError) -> None:
        """Something could not be done for one name.  The others go on."""

    def skipped(self, path: Skipped) -> None:
        """A path is left alone."""

    def warn(self, message: str, hint: str = "") -> None:
        """Something that the user should know, but that is no failure."""

    def problem(self, error: DFSError, hint: str) -> None:
        """A mirror is held up.  It is told at each try."""

    def round_ended(self, result: RoundResult) -> None:
        """A round of a mirror has run to its end."""
