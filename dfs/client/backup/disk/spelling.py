"""Gives the names in a backup to the kernel in UTF-8, whatever the locale of this process is.

dfs 0.7.0 wrote them in the encoding of its locale.  So a name that is no UTF-8 is read as Latin-1, and is found under
that spelling for as long as it lies there.  Everything here blocks, and raises DiskError.
"""

import os
from collections.abc import Sequence
from contextlib import suppress

from dfs.disk.interfaces import FileStat
from dfs.disk.real import RealDisk, RealFile


class Utf8Disk(RealDisk):
    """The real file system, for the calls with which a store reaches the names of a copy."""

    def open(self, path: str, create: bool = False, exclusive: bool = False, writable: bool = True) -> RealFile:
        return super().open(_spelled(path), create, exclusive, writable)

    def stat(self, path: str) -> FileStat:
        return super().stat(_spelled(path))

    def list_folder(self, path: str) -> list[str]:
        return sorted(set(map(_text_of, super().list_folder(_spelled(path)))))

    def make_folders(self, *paths: str, private: bool = True) -> None:
        RealDisk().make_folders(*map(_spelled, paths), private=private)  # our own would spell each path twice

    def rename(self, source: str, target: str) -> None:
        super().rename(_spelled(source), _spelled(target))

    def restore(self, path: str, modified_ns: int, mode: int) -> None:
        super().restore(_spelled(path), modified_ns, mode)

    def unlink(self, path: str) -> None:
        super().unlink(_spelled(path))

    def remove_tree(self, path: str) -> None:
        super().remove_tree(_spelled(path))

    def sync_folder(self, path: str) -> None:
        super().sync_folder(_spelled(path))

    def sync_folders_together(self, paths: Sequence[str]) -> bool:
        return super().sync_folders_together([_spelled(path) for path in paths])


def _spelled(path: str) -> str:
    """An absolute path as ``os`` takes it.  Each part is in UTF-8, unless it exists only in Latin-1."""
    if path.isascii():
        return path
    spelled = b""
    for part in path.split("/")[1:]:
        parent = spelled + b"/"
        spelled = parent + part.encode()
        if not part.isascii() and not os.path.lexists(spelled):
            with suppress(UnicodeEncodeError):
                former = part.encode("latin-1")
                if _decoded(former) == part and os.path.lexists(parent + former):  # else it is another name's UTF-8
                    spelled = parent + former
    return os.fsdecode(spelled)


def _text_of(name: str) -> str:
    """The text of a name that ``os`` has listed."""
    return name if name.isascii() else _decoded(os.fsencode(name))


def _decoded(name: bytes) -> str:
    try:
        return name.decode()
    except UnicodeDecodeError:
        return name.decode("latin-1")
