"""Finds the names that a local disk takes for one, so that no download overwrites another.

Disks ignore case (exFAT, macOS), the Unicode form (macOS, ZFS) or final dots and spaces (FAT, SMB), each in its own way
and some for single folders.  So names that are *similar* are tried on the disk itself.  Other names cost no call.
"""

import posixpath
import secrets
import unicodedata
from collections.abc import Iterable
from itertools import permutations

from dfs.client.download.download import partial_path, unwritable
from dfs.client.errors import LocalFileError
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.runtime.interfaces import IThreads


def folded(name: str) -> str:
    """What is left of a name without all that some disk ignores.  Names are similar if that is equal."""
    if not name.isascii():
        decomposed = unicodedata.normalize("NFKD", unicodedata.normalize("NFKD", name).upper().casefold())
        name = "".join(each for each in decomposed if unicodedata.category(each) != "Cf")
    return name.lower().rstrip("/. ")


def is_one_name(disk: IDisk, folder: str, name: str, other: str) -> bool:
    """Whether the disk takes two names in a folder for the same file.  Neither they nor the folder need exist.
    Blocks; raises LocalFileError.
    """
    path = posixpath.join(folder, name)
    try:
        for there, missing in permutations((path, posixpath.join(folder, other))):
            if disk.exists(there) and not disk.exists(missing):  # in this order, because a download may end in between
                return False
        while not disk.exists(folder):
            folder = posixpath.dirname(folder)
        trial = partial_path(posixpath.join(folder, "names"), secrets.randbits(64))
        disk.make_folders(trial)
        try:
            disk.open(posixpath.join(trial, other), create=True).close()
            return disk.exists(posixpath.join(trial, name))
        finally:
            disk.remove_tree(trial)
    except DiskError as error:
        raise unwritable(path, error) from error


def _check_apart(disk: IDisk, folder: str, name: str, similar: Iterable[str]) -> None:
    for other in similar:
        if is_one_name(disk, folder, name, other):
            message = f"the disk of {folder} takes {name!r} and {other!r} for the same name"
            raise LocalFileError(message, "rename one of them, or download it to another disk")


def check_paths(disk: IDisk, paths: Iterable[str]) -> None:
    """Raises LocalFileError if the disk takes two of these absolute paths for one.  Blocks."""
    taken: dict[tuple[str, str], list[str]] = {}
    for path in sorted(paths):
        folder, name = posixpath.split(path)
        while name and name not in (similar := taken.setdefault((folder, folded(name)), [])):
            _check_apart(disk, folder, name, similar)
            similar.append(name)
            folder, name = posixpath.split(folder)


class LocalNames:
    """The names that one download has given away below ``out``.

    Only the folders on the latest path are remembered, so the paths of one folder must come together, as in a listing.
    """

    def __init__(self, disk: IDisk, threads: IThreads, out: str) -> None:
        self._disk = disk
        self._threads = threads
        self._out = out
        self._folders: list[str] = []  # the parts of the latest path, without the last
        # Of ``out`` and of these: the similar names, each with a slash, by the hash of their folded form.  A million
        # names would take 90 MB more as tuples by that form.
        self._levels: list[dict[int, str]] = [{}]

    async def claim(self, relative: str) -> None:
        """Take a path below ``out``.  Raises LocalFileError if the disk cannot tell it from one that was taken."""
        *folders, last = relative.split("/")
        while self._folders != folders[: len(self._folders)]:
            self._folders.pop()
            self._levels.pop()
        for folder in folders[len(self._folders) :]:
            await self._claim(folder)
            self._folders.append(folder)
            self._levels.append({})
        await self._claim(last)

    async def _claim(self, name: str) -> None:
        key = hash(folded(name))
        known = self._levels[-1].get(key, "")
        similar = known.split("/")[:-1]
        if name in similar:
            return
        if similar:
            folder = posixpath.join(self._out, *self._folders)
            await self._threads.run(_check_apart, self._disk, folder, name, similar)
        self._levels[-1][key] = f"{known}{name}/"
