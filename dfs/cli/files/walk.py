"""The files of a folder of this machine, as they are found.

Links, unfinished downloads, what is no regular file, and folders of clusters and servers are named and passed over.
Nothing is held but the folders that are open and one page of names.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from itertools import islice

from attrs import frozen

from dfs.cli.connect import KEY_FILE
from dfs.client.download.download import is_partial
from dfs.runtime.local_cluster import CLUSTER_FILE

UNREADABLE = "check its permissions, then run the same command again with --skip-same"

PAGE = 256
"""Names found by one call on a thread."""


@frozen
class Skipped:
    """A path whose files are not uploaded, and why; ``failed``: files are missing that nobody left out on purpose,
    and ``hint`` says what to do."""

    path: str
    why: str
    failed: bool = False
    hint: str = UNREADABLE


OWNERS = {
    "a local cluster": (CLUSTER_FILE, KEY_FILE),
    "the folder of a chunk server": ("identity", "numbers", "chunks"),
    "the folder of a metadata server": ("raft/identity", "tables"),
}
"""By what lies in a folder: whoever uploads it would store the cluster in itself."""


def owner_of(folder: str) -> str:
    """What of ours works in a folder, "" for nothing."""
    for owner, names in OWNERS.items():
        if all(os.path.exists(os.path.join(folder, name)) for name in names):
            return owner
    return ""


class Walk:
    """The regular files below a folder, in no order; blocks.

    :param skipped: told of paths that are links or no regular files, and of folders that cannot be read.
    :ivar empty: folders with nothing in them.
    """

    def __init__(self, folder: str, skipped: Callable[[Skipped], None]) -> None:
        self._skipped = skipped
        self.empty = 0
        self._folders = [folder]
        self._files = self._walk()

    def page(self) -> list[str]:
        """The next paths; none at the end."""
        return list(islice(self._files, PAGE))

    def _walk(self) -> Iterator[str]:
        while self._folders:
            here = self._folders.pop()
            if owner := owner_of(here):
                self._skipped(Skipped(here, f"is {owner} and is left out"))
                continue
            try:
                is_empty = True
                with os.scandir(here) as entries:
                    for entry in entries:
                        is_empty = False
                        if (path := self._file(entry)) is not None:
                            yield path
                self.empty += is_empty
            except OSError as error:
                self._skipped(Skipped(here, f"cannot be read: {error.strerror}", failed=True))

    def _file(self, entry: os.DirEntry[str]) -> str | None:
        """Its path, if it is a file to be uploaded; a folder's turn comes later."""
        if entry.is_symlink():
            self._skipped(Skipped(entry.path, "is a link and is not followed"))
        elif entry.is_dir(follow_symlinks=False):
            self._folders.append(entry.path)
        elif is_partial(entry.name):
            self._skipped(Skipped(entry.path, "is an unfinished download"))
        elif entry.is_file(follow_symlinks=False):
            return entry.path
        else:
            self._skipped(Skipped(entry.path, "is no regular file"))
        return None
