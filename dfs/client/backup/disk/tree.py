"""Reads the directories of a store: which names each has, and where the bytes of each version lie.

The index says what should be there, and the listing of the directory what is.  A file that has no line counts as a
version without a record, so a damaged index costs no file.  Everything here blocks, and raises DiskError.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import suppress
from math import inf
from typing import NamedTuple

from attrs import Factory, define

from dfs.client.backup.disk import index, names
from dfs.client.backup.disk.drives import Held
from dfs.client.backup.disk.index import Version
from dfs.disk.errors import NotFound

MAX_DIRECTORIES = 2000
MAX_NAMES = 200_000
"""The directories that are kept in memory have so many names at most, not counting the large ones."""

LARGE = 10_000
MAX_LARGE = 8
"""So many directories with LARGE names or more are kept in memory, one for each bucket that is copied at a time."""

MAX_DEPTH = 100


@define(eq=False)
class Directory:
    """What is known of one directory on the disk.

    :ivar path: below the top of the store.  Each of its parts begins with a slash.
    :ivar versions: by name, oldest first.  The name "" is the marker of the folder itself.
    :ivar children: the names on the disk of its directories, by their true names.
    :ivar incoming: the files in it that have not got their names yet.
    :ivar taken: the folded names on the disk of its directories and present files, also of staged or missing ones.
    :ivar order: the names of ``versions``, and those of ``children`` with a slash, sorted.  None after a change.
    """

    path: str
    index_name: str = names.INDEX
    versions: dict[str, list[Version]] = Factory(dict)
    children: dict[str, str] = Factory(dict)
    incoming: set[str] = Factory(set)
    taken: set[str] = Factory(set)
    order: list[str] | None = None
    signature: object = None

    @property
    def name_count(self) -> int:
        return len(self.versions) + len(self.children)

    def latest(self, name: str) -> Version | None:
        return self.versions[name][-1] if name in self.versions else None

    def add(self, name: str, version: Version) -> None:
        """Add a version.  A second line of the latest one takes the place of the first."""
        if name not in self.versions:
            self.order = None
        versions = self.versions.setdefault(name, [])
        if version.moved_to and versions and versions[-1].time_us == version.time_us:
            versions.pop()
        versions.append(version)


class Found(NamedTuple):
    """A version whose bytes are there.  ``path`` is "" if it has no file, and ``size`` is that on the disk."""

    directory: Directory
    version: Version
    path: str
    size: int


def incoming_name(version: Version) -> str:
    return f"{names.INCOMING}{version.time_us}"


class Tree:
    """The directories below a held one.

    :param settle: is called with each directory that was read, if this process has the lock.  Without it, another
        process may change the directories at any time.
    """

    def __init__(self, held: Held, is_strict: bool, settle: Callable[[Directory], None] | None) -> None:
        self._disk = held.disk
        self._top = held.path
        self._is_strict = is_strict
        self._settle = settle
        self._known: dict[str, Directory] = {}  # the least recently used first
        self._new_directories = 0  # read since the last trim
        self._new_names = 0
        self.may_forget = True

    # ---- paths on the disk

    def path(self, directory: Directory, name: str) -> str:
        return f"{self._top}{directory.path}/{name}"

    def past_directory(self, directory: Directory, successor: Version) -> str:
        return f"{self._top}/{names.PAST}/{names.day_of(successor.time_us)}{directory.path}"

    def past_path(self, directory: Directory, version: Version, successor: Version) -> str:
        return f"{self.past_directory(directory, successor)}/{names.past_name(version.file, successor.time_us)}"

    def found(self, directory: Directory, name: str, number: int) -> Found | None:
        """Find the bytes of the version with this index.  None if they are gone.  A deletion is always found."""
        version = holder = directory.versions[name][number]
        found = self._under_own_name(directory, name, number)
        while found is None and holder.moved_to:
            key, time_us = holder.moved_to
            other, other_name = self.directory_of(key)
            times = [each.time_us for each in other.versions.get(other_name, ())] if other else []
            if other is None or time_us not in times:
                return None
            holder = other.versions[other_name][times.index(time_us)]
            found = self._under_own_name(other, other_name, times.index(time_us))
        return found and Found(directory, version, found.path, found.size)

    def _under_own_name(self, directory: Directory, name: str, number: int) -> Found | None:
        version, *later = directory.versions[name][number : number + 2]
        if not version.file:
            return Found(directory, version, "", version.size)

        paths = [self.path(directory, version.file)]
        if later:
            is_moved = incoming_name(later[0]) not in directory.incoming
            paths = [self.past_path(directory, version, later[0]), *([] if is_moved else paths)]
        elif incoming_name(version) in directory.incoming:
            paths = [self.path(directory, incoming_name(version))]
        for path in paths:
            with suppress(NotFound):
                return Found(directory, version, path, self._disk.stat(path).length)
        return None

    def present(self, directory: Directory, name: str) -> Found | None:
        """Find the file that has this name now."""
        latest = directory.latest(name)
        if latest is None or latest.is_deletion:
            return None
        return self.found(directory, name, len(directory.versions[name]) - 1)

    # ---- directories

    def at(self, path: str) -> Directory:
        """The directory with this path on the disk.  Raises NotFound."""
        directory = self._known.pop(path, None)
        if directory is None or (self._settle is None and directory.signature != self._signature(path)):
            # A trim looks at all known directories, so many small ones share one.
            if self._new_directories >= MAX_DIRECTORIES // 10 or self._new_names >= min(LARGE, MAX_NAMES // 10):
                self.trim(path)
            directory = self._read(path)
            self._new_directories += 1
            self._new_names += directory.name_count
        self._known[path] = directory
        return directory

    def child(self, parent: Directory, name: str) -> Directory | None:
        if name in parent.children:
            with suppress(NotFound):
                return self.at(f"{parent.path}/{parent.children[name]}")
        return None

    def directory_of(self, key: str) -> tuple[Directory | None, str]:
        """The directory of a key, if there is one, and the rest of the key."""
        *parts, name = key.split("/")
        directory: Directory | None = self.at("")
        for part in parts:
            directory = directory and self.child(directory, part)
        return directory, name

    def forget(self) -> None:
        self._known.clear()

    def trim(self, path: str = "") -> None:
        """Forget the directories that were not used for longest, if too many are known.

        Small directories never push a large one out, because it takes long to read.  Those above ``path`` stay too: a
        listing comes back to them with each page.
        """
        if not self.may_forget:
            return
        self._new_directories = self._new_names = 0
        large = [each for each in self._known.values() if each.name_count >= LARGE]
        small = [each for each in self._known.values() if each.name_count < LARGE]
        self._forget_oldest(large, path, MAX_LARGE, inf)
        self._forget_oldest(small, path, MAX_DIRECTORIES, MAX_NAMES)

    def _forget_oldest(self, among: list[Directory], path: str, max_directories: int, max_names: float) -> None:
        directory_count = len(among)
        name_count = sum(each.name_count for each in among)
        for oldest in among:
            if directory_count <= max_directories and name_count <= max_names:
                return
            if not path.startswith(f"{oldest.path}/"):
                del self._known[oldest.path]
                directory_count -= 1
                name_count -= oldest.name_count

    def _signature(self, path: str) -> object:
        """A value that changes when another process changes the directory."""
        length = -1
        with suppress(NotFound):
            length = self._disk.stat(f"{self._top}{path}/{names.INDEX}").length
        return length, self._disk.stat(self._top + path).modified

    def _read(self, path: str) -> Directory:
        directory = Directory(path, signature=self._signature(path))
        entries = set(self._disk.list_folder(self._top + path))
        directory.incoming = {each for each in entries if each.startswith(names.INCOMING)}
        if names.INDEX not in entries and names.NEXT_INDEX in entries:  # exFAT does not replace a file in one step
            directory.index_name = names.NEXT_INDEX
        if directory.index_name in entries:
            for line in index.read_lines(self._disk, self.path(directory, directory.index_name)):
                if told := index.version_in(line):
                    directory.add(*told)

        for versions in directory.versions.values():
            directory.taken.add(names.folded(versions[-1].file, self._is_strict))
            is_torn = incoming_name(versions[-1]) in directory.incoming
            entries.difference_update(each.file for each in versions[-2 if is_torn else -1 :])
        for name in sorted(entries):
            if not names.is_own(name):
                self._note_entry(directory, name)
        if self._settle is not None:
            self._settle(directory)
        return directory

    def _note_entry(self, directory: Directory, name: str) -> None:
        """Add an entry of which the index says nothing: a directory, or a file without a record."""
        try:
            found = self._disk.stat(self.path(directory, name))
        except NotFound:
            return
        latest = directory.latest(name)
        if found.is_folder:
            directory.children[self._true_name(directory, name)] = name
            directory.taken.add(names.folded(name, self._is_strict))
        elif not found.is_stream and (latest is None or latest.is_deletion):
            time_us = min(max(0, int(found.modified * 10**6)), index.MAX_TIME_US - 1)
            directory.add(name, Version(max(time_us, latest.time_us + 1 if latest else 0), name, found.length))

    def _true_name(self, parent: Directory, name: str) -> str:
        """The name of a directory.  One that lies under a substitute has it in its own index."""
        for log in (names.INDEX, names.NEXT_INDEX) if names.is_substitute(name) else ():
            with suppress(NotFound):
                for line in index.read_lines(self._disk, self.path(parent, f"{name}/{log}")):
                    if isinstance(told := line.fields.get("folder"), str) and names.substitute(told, True) == name:
                        return told
        return name

    # ---- listing

    def walk(self, prefix: str, after: str | None) -> Iterator[tuple[str, Directory, str]]:
        """Yield each key that begins with ``prefix`` and follows ``after`` in order, with its directory and name."""
        directory, name = self.directory_of(prefix)
        if directory is not None:
            base = prefix.removesuffix(name)
            yield from self._walk(directory, base, name, None if after is None else after.removeprefix(base))

    def _walk(
        self, directory: Directory, base: str, beginning: str, after: str | None
    ) -> Iterator[tuple[str, Directory, str]]:
        if directory.order is None:
            directory.order = sorted((*directory.versions, *(f"{each}/" for each in directory.children)))
        order = directory.order
        first, slash, rest = (after or "").partition("/")

        for position in range(bisect_left(order, max(beginning, first + slash)), len(order)):
            entry = order[position]
            if not entry.startswith(beginning):
                return
            if not entry.endswith("/"):
                if entry != after:
                    yield base + entry, directory, entry
            elif directory.path.count("/") < MAX_DEPTH and (child := self.child(directory, entry[:-1])):
                yield from self._walk(child, base + entry, "", rest if entry == first + slash else None)
