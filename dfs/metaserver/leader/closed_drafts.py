"""The drafts that their writers have closed, and that the log does not show as closed yet (doc/adr/drafts.md).

Whatever replaces, deletes or renames a draft closes it too.  That often follows the ``close`` at once: a database
deletes its journal, and an editor renames its new file.  So the log entry of a ``close`` waits for a moment, and is
left out if the draft has lost its name by then.  It does not wait in a bucket that would show the difference.
"""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import FolderRecord
from dfs.protocol.messages import CloseDraft, Versioning
from dfs.protocol.messages.folders import top_folder

CLOSE_DELAY = 1.0  # seconds
MAX_WAITING = 1024


def folder_of_draft(store: IKeyValueStore, close: CloseDraft) -> FolderRecord | None:
    """The bucket of the draft that is to be closed.  None if its name has another file, or no draft."""
    found = queries.named_file(store, close.name)
    if found is None or found[0] != close.file_id or not found[1].is_draft:
        return None
    return schema.FOLDERS.get(store, top_folder(close.name)) or FolderRecord()


def shows_closes(folder: FolderRecord, time_ms: int) -> bool:
    """Whether a ``close`` in this bucket sends an event, or makes a version that may get a lock."""
    settings = folder.settings
    has_events = settings.history.feed or time_ms < folder.listened_ms
    return has_events or settings.versioning is not Versioning.OFF


class ClosedDrafts:
    """The closes that wait for their log entries, at most one for each name."""

    def __init__(self) -> None:
        self._waiting: dict[str, tuple[float, CloseDraft]] = {}

    def add(self, close: CloseDraft, now: float) -> bool:
        """Let a close wait.  Returns False if too many do."""
        self._waiting.pop(close.name, None)
        if len(self._waiting) >= MAX_WAITING:
            return False
        self._waiting[close.name] = now + CLOSE_DELAY, close
        return True

    def due(self, now: float) -> list[CloseDraft]:
        """The closes that have waited long enough, the oldest first."""
        return [close for at, close in self._waiting.values() if at <= now]

    def done(self, close: CloseDraft) -> None:
        """Forget a close, unless a later one of its name has taken its place."""
        if close.name in self._waiting and self._waiting[close.name][1] == close:
            del self._waiting[close.name]
