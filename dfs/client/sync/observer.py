"""The observer that receives the events of a sync or a mirror while it runs."""

from dfs.client.errors import DFSError
from dfs.client.many_files.many import Ended
from dfs.client.many_files.walk import Skipped
from dfs.client.progress import Progress
from dfs.client.results import Mismatch, RoundResult


class SyncObserver:
    """Receives the events of a sync.  This base class ignores them all.  No method may block or raise."""

    def compared(self, number: int) -> None:
        """Called with the number of names that were compared."""

    def differs(self, found: Mismatch) -> None:
        """Called when a dry run or a check has found a difference."""

    def progress(self, progress: Progress) -> None:
        """Called when more bytes have been copied."""

    def ended(self, end: Ended) -> None:
        """Called when a file was copied, was there already, or has failed."""

    def deleted(self, path: str) -> None:
        """Called when a name was removed from the target."""

    def failed(self, name: str, error: DFSError) -> None:
        """Called when the work on one name has failed.  The others go on."""

    def skipped(self, path: Skipped) -> None:
        """Called when a path is left alone, such as a file that cannot be read."""

    def warn(self, message: str, hint: str = "") -> None:
        """Called with a warning for the user, which is no failure."""

    def problem(self, error: DFSError, hint: str) -> None:
        """Called at each try while a mirror is held up."""

    def round_ended(self, result: RoundResult) -> None:
        """Called when a round of a mirror has run to its end."""
