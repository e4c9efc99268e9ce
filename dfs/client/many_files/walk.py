"""Walks a local folder for the files to upload, and yields them as they are found.

Links, unfinished downloads, what is no regular file, folders of clusters and servers, and mounts of the cluster itself
are named and passed over.  Nothing is held but the folders that are open and one page of names.
"""

import os
import re
from collections.abc import Callable, Collection, Iterator
from itertools import islice
from urllib.parse import quote, unquote

from dfs.client.download.download import is_partial
from dfs.client.folders import under
from dfs.codec.record import record
from dfs.runtime.local_cluster import CLUSTER_FILE, KEY_FILE

UNREADABLE = "check its permissions, then run the same command again with --skip-same"

PAGE_SIZE = 256
"""Names found by one call on a thread."""


@record
class Skipped:
    """A path that is not uploaded, and why.  With ``failed`` it was not left out on purpose, and ``hint`` says what to
    do.
    """

    path: str
    why: str
    failed: bool = False
    hint: str = UNREADABLE


OWNERS = {
    "a local cluster": (CLUSTER_FILE, KEY_FILE),
    "the folder of a chunk server": ("identity", "numbers", "chunks"),
    "the folder of a metadata server": ("raft/identity", "tables"),
}
"""The files by which the folders of dfs itself are recognised.  Uploading one would store the cluster in itself."""


def local_kind(path: str) -> str:
    """Classify a local path: ``folder``, ``file`` for anything else that exists and for ``-``, or "" if it is missing.
    Blocks.
    """
    if path == "-" or os.path.lexists(path):
        return "folder" if os.path.isdir(path) else "file"
    return ""


def mount_source(cluster_id: bytes, prefix: str) -> str:
    """The source that a mount of this cluster and prefix has in the kernel's mount table."""
    return f"dfs:{cluster_id.hex()[:16]}/{quote(prefix)}"


def mounts_of(cluster_id: bytes) -> dict[str, str | None]:
    """The folders on which this cluster is mounted, each with the prefix that it shows.  Older versions name neither
    cluster nor prefix; their mounts count too, with None.  Blocks."""
    found: dict[str, str | None] = {}
    own = mount_source(cluster_id, "")
    try:
        with open("/proc/self/mountinfo", "rb") as table:
            rows = [row.rstrip(b"\n").split(b" ") for row in table]
    except FileNotFoundError:  # a container or chroot without /proc
        return found
    for row in rows:
        root, folder, kind, source = (_unescaped(field) for field in (row[3], row[4], row[-3], row[-2]))
        if kind == "fuse.dfs" and source == "dfs":
            found[folder] = None
        elif kind == "fuse.dfs" and source.startswith(own):
            found[folder] = unquote(source.removeprefix(own)) + under(root.lstrip("/"))
    return found


def _unescaped(field: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda found: bytes([int(found[1], 8)]), field))


def owner_of(folder: str, mounts: Collection[str]) -> str:
    """Name the part of dfs that uses a local folder, such as "a local cluster", or return "" if none does."""
    if mounts and os.path.realpath(folder) in mounts:
        return "a mount of this cluster"
    for owner, names in OWNERS.items():
        if all(os.path.exists(os.path.join(folder, name)) for name in names):
            return owner
    return ""


class Walk:
    """Lists the regular files below a local folder, in no order.  It blocks.

    :param skipped: called with paths that are links or no regular files, and with folders that cannot be read.
    :param mounts: those of the cluster; they are left out where they lie below the folder.
    :ivar empty: folders with nothing in them.
    """

    def __init__(self, folder: str, skipped: Callable[[Skipped], None], mounts: Collection[str] = ()) -> None:
        self._mounts = set(mounts) - {os.path.realpath(folder)}
        self._skipped = skipped
        self.empty = 0
        self._folders = [folder]
        self._files = self._walk()

    def page(self) -> list[str]:
        """The next paths, at most PAGE_SIZE.  Empty at the end."""
        return list(islice(self._files, PAGE_SIZE))

    def _walk(self) -> Iterator[str]:
        while self._folders:
            here = self._folders.pop()
            if owner := owner_of(here, self._mounts):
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
        """The path of a directory entry, if it is a file to upload.  A folder is queued for later."""
        if entry.is_symlink():
            self._skipped(Skipped(entry.path, "is a link and is not followed"))
        elif entry.is_dir(follow_symlinks=False):
            self._folders.append(entry.path)
        elif is_partial(entry.name):
            self._skipped(Skipped(entry.path, "is an unfinished download"))
        elif entry.is_file(follow_symlinks=False):
            return entry.path
        else:
            self._skipped(Skipped(entry.path, "is not a regular file"))
        return None
