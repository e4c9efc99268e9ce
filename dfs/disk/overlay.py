"""A disk that reads another one, and keeps all changes in memory.

With it, code that tidies a folder when it opens it can look at one that must not change.  The disk below is only ever
asked to read, and no lock is taken on it.  Nothing here is durable, and nothing limits the memory: it is for the few
writes of a start.
"""

import errno
from collections.abc import Sequence
from contextlib import closing

from attrs import define, evolve, field
from zope.interface import implementer

from dfs.disk.errors import Exists, NotFound, ReadOnly
from dfs.disk.interfaces import FileStat, IDisk, IDiskFile, IDiskLock, Space

PAGE = 4096


@define(eq=False)
class _Content:
    """The in-memory content of a file that was created or changed in the overlay.  Its first ``kept`` bytes are those
    of ``source``, but for the ``pages``.
    """

    source: str = ""
    kept: int = 0
    length: int = 0
    pages: dict[int, bytes] = field(factory=dict)


@implementer(IDiskFile, IDiskLock)
class OverlayFile:
    """An open file whose changes stay in memory.  It also serves as a lock that does nothing.  Made by
    :class:`OverlayDisk` only.
    """

    def __init__(self, below: IDisk, path: str, content: _Content) -> None:
        self.path = path
        self._below = below
        self._content = content

    def size(self) -> int:
        return self._content.length

    def pread(self, length: int, offset: int) -> bytes:
        content = self._content
        start = offset - offset % PAGE
        end = min(offset + length, content.length)
        found = bytearray(max(0, end - start) + PAGE)
        if start < min(end, content.kept):
            with closing(self._below.open(content.source, writable=False)) as file:
                kept = file.pread(min(end, content.kept) - start, start)
            found[: len(kept)] = kept
        for at in range(start, end, PAGE):
            if page := content.pages.get(at):
                found[at - start : at - start + PAGE] = page
        return bytes(found[offset - start : max(end, offset) - start])

    def pwrite(self, pieces: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        if not (new := b"".join(pieces)):
            return 0
        start = offset - offset % PAGE
        end = offset + len(new)
        whole = self.pread(offset - start, start).ljust(offset - start, b"\0") + new + self.pread(-end % PAGE, end)
        for at in range(0, len(whole), PAGE):
            self._content.pages[start + at] = whole[at : at + PAGE].ljust(PAGE, b"\0")
        self._content.length = max(self._content.length, end)
        return len(new)

    def truncate(self, length: int) -> None:
        content = self._content
        content.kept = min(content.kept, length)
        content.length = length
        cut = ((at, page[: length - at]) for at, page in content.pages.items() if at < length)
        content.pages = {at: page.ljust(PAGE, b"\0") for at, page in cut}

    def punch_hole(self, length: int, offset: int) -> bool:
        return False

    def allocate(self, length: int) -> None:
        """Do nothing, because an overlay in memory reserves no disk space."""

    def sync(self) -> None: ...

    def bypass_cache(self, bypasses: bool = True) -> None: ...

    def begin_writeback(self, length: int, offset: int) -> None: ...

    def read_ahead(self, length: int, offset: int) -> None: ...

    def distrust_cache(self) -> None: ...

    def close(self) -> None: ...

    def release(self) -> None: ...


@implementer(IDisk)
class OverlayDisk:
    """A disk that reads another one, and keeps all changes in memory.  A file that is open only for reading does not
    show a later first change to it.  Folders cannot be renamed.
    """

    def __init__(self, below: IDisk) -> None:
        self._below = below
        self._files: dict[str, _Content] = {}
        self._folders: set[str] = set()
        self._removed: set[str] = set()  # these paths of the disk below are hidden, with all that is in them

    def _shown(self, path: str) -> str:
        """Return the path, unless the overlay has removed it or one of its parents.  Raises NotFound."""
        step = path
        while step and self._removed:
            if step in self._removed:
                raise NotFound(path, "No such file or directory", errno.ENOENT)
            step = step.rpartition("/")[0]
        return path

    def _content(self, path: str) -> _Content:
        if path not in self._files:
            if (found := self.stat(path)).is_folder:
                raise ReadOnly(path, "it is a folder", errno.EROFS)
            self._files.setdefault(path, _Content(path, found.length, found.length))
        return self._files[path]

    def open(self, path: str, create: bool = False, exclusive: bool = False, writable: bool = True) -> IDiskFile:
        if (create or exclusive) and not self.exists(path):
            self.stat(path.rpartition("/")[0] or "/")
            self._files.setdefault(path, _Content())
        elif exclusive:
            raise Exists(path, "File exists", errno.EEXIST)
        if writable or path in self._files:
            return OverlayFile(self._below, path, self._content(path))
        return self._below.open(self._shown(path), writable=False)

    def stat(self, path: str) -> FileStat:
        if (content := self._files.get(path)) is not None:
            found = self._below.stat(content.source) if content.source else FileStat(0, 0.0, False)
            return evolve(found, length=content.length)
        return FileStat(0, 0.0, True) if path in self._folders else self._below.stat(self._shown(path))

    def exists(self, path: str) -> bool:
        try:
            self.stat(path)
        except NotFound:
            return False
        return True

    def list_folder(self, path: str) -> list[str]:
        below = [] if path in self._folders else self._below.list_folder(self._shown(path))
        places = (each.rpartition("/") for each in (*self._files, *self._folders))
        own = {name for parent, _, name in places if parent == path}
        return sorted(own.union(name for name in below if f"{path}/{name}" not in self._removed))

    def make_folders(self, *paths: str, private: bool = True) -> None:
        for path in paths:
            while path and not self.exists(path):
                self._folders.add(path)
                path = path.rpartition("/")[0]

    def rename(self, source: str, target: str) -> None:
        content = self._content(source)
        self.unlink(source)
        self._files[target] = content

    def unlink(self, path: str) -> None:
        self.stat(path)
        self._removed.add(path)
        self._files.pop(path, None)

    def remove_tree(self, path: str) -> None:
        self._removed.add(path)
        for each in (*self._files, *self._folders):
            if f"{each}/".startswith(f"{path}/"):
                self._files.pop(each, None)
                self._folders.discard(each)

    def space(self, path: str) -> Space:
        while path in self._folders or path in self._files:
            path = path.rpartition("/")[0] or "/"
        return self._below.space(path)

    def boot_id(self) -> str:
        """Return a fixed id instead of the machine's, so that the mark of a failed sync does not keep a reader out."""
        return "overlay"

    def lock(self, path: str, private: bool = True) -> IDiskLock:
        """Return a lock that excludes nobody, because the disk below must not be changed."""
        return OverlayFile(self._below, path, _Content())

    def restore(self, path: str, modified_ns: int, mode: int) -> None:
        """Do nothing, because the overlay keeps no times or permissions."""

    def sync_folder(self, path: str) -> None: ...

    def write_in_place(self, path: str) -> None: ...
