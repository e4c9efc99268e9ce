"""Detects failed fsyncs that Berkeley DB hides by retrying them, and syncs its folder, which it never does.

libdb 5.3 retries a failed fsync; Linux reports a failed write-back once to each open
descriptor, drops the pages, and the retry succeeds on nothing (Rebello et al., ATC 2020).
So we hold descriptors of our own on the same files, opened before the engine syncs, and
sync them after it: a failure that it swallowed is reported to us as well.  Where nothing
is dirty the second sync costs a system call.

libdb makes its log files one after the other and never syncs their folder: what it flushed
into a new file could be gone with the file's name.  So the folder is synced whenever a
file is there that was not when it was synced last.
"""

from dfs.disk.errors import NotFound
from dfs.disk.interfaces import IDisk, IDiskFile


class SyncChecker:
    """Holds descriptors of our own on the engine's files, through which a failed write-back is reported to us too."""

    def __init__(self, disk: IDisk, folder: str) -> None:
        self._disk = disk
        self._folder = folder
        self._files: dict[str, IDiskFile] = {}
        self._named: set[str] = set()

    def watch(self) -> None:
        """Open the engine's new files, and close those that it has removed.  Call this before the engine syncs."""
        names = self._names()
        for name in set(self._files) - names:
            self._files.pop(name).close()
        for name in sorted(names - set(self._files)):
            try:
                self._files[name] = self._disk.open(f"{self._folder}/{name}", writable=False)
            except NotFound:  # a log file that the engine removed just now holds nothing that matters
                continue

    def file(self, name: str) -> IDiskFile | None:
        """Our descriptor of one of the engine's files, if that is watched."""
        return self._files.get(name)

    def confirm(self) -> None:
        """Sync the watched files and their folder, after the engine has synced.  Raises SyncFailed if any write-back
        has failed since :meth:`watch`.
        """
        for file in self._files.values():
            file.sync()
        self.confirm_names()

    def confirm_names(self) -> set[str]:
        """Sync the folder if the engine has created files in it.  Returns the names of the engine's files.  Raises
        SyncFailed.
        """
        names = self._names()
        if not names <= self._named:
            self._disk.sync_folder(self._folder)
        self._named = set(names)
        return names

    def _names(self) -> set[str]:
        return {name for name in self._disk.list_folder(self._folder) if is_engine_file(name)}

    def close(self) -> None:
        """Close all descriptors, and forget which names were synced.  Idempotent."""
        for file in self._files.values():
            file.close()
        self._files.clear()
        self._named.clear()


def is_engine_file(name: str) -> bool:
    """Whether the name is that of one of the engine's logs or databases, which must be durable."""
    return name.startswith("log.") or name.endswith(".db")
