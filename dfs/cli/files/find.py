"""Finds the stored files that the names, patterns and folders of a command line mean.

A name that exists is never read as a pattern.  That holds for the folders at its beginning too, so
``trip [2020]/*.jpg`` means the pictures in that folder.
"""

import argparse
import glob
from collections.abc import AsyncIterator, Iterable
from itertools import accumulate, groupby
from operator import itemgetter
from typing import NamedTuple

from dfs.cli.files.names import line
from dfs.cli.files.tally import Tally
from dfs.client.api import Client
from dfs.client.errors import FileExists, FileNotFound, PermissionDenied
from dfs.client.folders import Folder, fixed_part, is_marker, is_pattern, under
from dfs.client.many_files.walk import Skipped
from dfs.protocol.messages import FileInfo


def named(options: argparse.Namespace) -> list[str]:
    """Return all names on the command line, those of --name first."""
    return [*(options.name or ()), *options.names]


async def is_folder(client: Client, name: str) -> bool:
    """Whether any stored file lies below this name, as far as the user may know."""
    try:
        async for _ in client.list(under(name), 1):
            return True
    except PermissionDenied:
        return False
    return False


async def is_file(client: Client, name: str) -> bool:
    """Whether a file has just that name, as far as the user may know."""
    try:
        await client.stat(name)
    except FileNotFound, PermissionDenied:
        return False
    return True


class Pattern(NamedTuple):
    """A glob pattern of the command line.  ``rest`` is matched against the names below ``folder``, which is taken as it
    is written.
    """

    folder: str
    rest: str

    @property
    def escaped(self) -> str:
        """The folder and the rest as one glob pattern, with the folder's special characters escaped."""
        return glob.escape(self.folder) + self.rest

    def matches(self, client: Client) -> AsyncIterator[FileInfo | Folder]:
        return client.matching(self.escaped)


async def pattern_of(client: Client, word: str, options: argparse.Namespace | None = None) -> Pattern | None:
    """Return the glob pattern that an argument stands for, or None if it is a plain name.  Names given with --name are
    always plain.
    """
    if not is_pattern(word) or word in (getattr(options, "name", None) or ()) or await is_file(client, word):
        return None
    folder = ""
    for above in accumulate(f"{part}/" for part in word.removesuffix("/").split("/")):
        if is_pattern(above[len(folder) :]):
            if not await is_folder(client, above):
                break
            folder = above
    rest = word[len(folder) :]
    return Pattern(folder + fixed_part(rest), rest.removeprefix(fixed_part(rest))) if is_pattern(rest) else None


async def sole(client: Client, options: argparse.Namespace, names: list[str]) -> str | None:
    """Return the name if the arguments mean exactly one file, or None if they may mean several."""
    if len(names) != 1 or getattr(options, "recursive", False):
        return None
    (name,) = names
    return None if await pattern_of(client, name, options) else name


async def names_marker(client: Client, name: str) -> bool:
    """Whether this is the name of a folder's marker.  The cluster takes that for a file, but people mean the folder."""
    try:
        return name.endswith("/") and is_marker(await client.stat(name))
    except FileNotFound, PermissionDenied:
        return False


def not_a_file(options: argparse.Namespace, name: str, target: str | None = None) -> FileNotFound:
    """Return the error for a folder that was named in the place of a file."""
    if hasattr(options, "recursive"):
        meant = line(options.typed, "--recursive", under(name), *([target] if target else []))
    else:
        meant = line("ls", under(name))
    return FileNotFound(f"{name!r} is a folder", f"type {meant}")


async def refuse_marker(client: Client, options: argparse.Namespace, name: str, target: str | None = None) -> None:
    """Raise FileNotFound if the name is that of a folder's marker, as for a folder that has none."""
    if await names_marker(client, name):
        raise not_a_file(options, name, target)


async def missing(
    client: Client, options: argparse.Namespace, name: str, error: FileNotFound, target: str | None = None
) -> FileNotFound:
    """Return the error for a name that no file has, with a hint on what was probably meant."""
    if name in (options.name or ()):
        return error
    if name.strip("/") and await is_folder(client, name):
        return not_a_file(options, name, target)
    if name.startswith("/"):
        return FileNotFound(error.message, f"names in the cluster do not begin with /: try {name.lstrip('/')!r}")
    if options.command == "copy":  # other tools' cp may take files of this machine
        store = line("put", name, *([target] if target else []))
        return FileNotFound(error.message, f"see {line('ls')}; {store} stores a local file")
    return FileNotFound(error.message, error.hint or f"see {line('ls')}")


def nothing_below(name: str) -> FileNotFound:
    """Return the error for a folder that has no files."""
    return FileNotFound(f"there is no file below {under(name)!r}", "`dfs ls` shows what is there")


async def files(
    client: Client, options: argparse.Namespace, names: Iterable[str], tally: Tally, target: str | None = None
) -> AsyncIterator[FileInfo]:
    """Yield each stored file that these names and patterns mean, and report those that match nothing to ``tally``.
    Folders count only with --recursive.

    :param target: where the files go.  The hint for a folder names it.
    """
    recursive = getattr(options, "recursive", False)
    for name in names:
        none = True
        if pattern := await pattern_of(client, name, options):
            async for found in pattern.matches(client):
                none = False
                if isinstance(found, FileInfo):
                    yield found
                elif recursive:
                    async for info in client.list(found.name):
                        yield info
                else:
                    tally.skipped(Skipped(found.name, "is a folder and needs --recursive"))
            if none:
                tally.failed(name, FileNotFound("no file matches this pattern"))
            continue
        if recursive:
            async for info in client.list(under(name)):
                none = False
                yield info
        elif options.command != "stat" and await names_marker(client, name):
            tally.failed(name, not_a_file(options, name, target))
            continue
        try:
            if none or not name.endswith("/"):
                yield await client.stat(name)
        except FileNotFound as error:
            if none:
                tally.failed(name, await missing(client, options, name, error, target))


async def groups(
    client: Client, options: argparse.Namespace, names: list[str], tally: Tally, target: str | None
) -> list[tuple[str, AsyncIterator[FileInfo]]]:
    """Group consecutive names that lie in the same folder.  Returns each such folder with an iterator of its files.

    Several folders may have files of the same name.  If all go to one place the first gets it, and ``tally`` hears of
    the others, so that none replaces another.
    """
    taken: set[str] = set()

    async def once(folder: str, found: AsyncIterator[FileInfo]) -> AsyncIterator[FileInfo]:
        async for info in found:
            place = info.name.removeprefix(folder)
            if place in taken:
                tally.failed(info.name, FileExists(f"another source is called {place!r} too", "move it by itself"))
            else:
                taken.add(place)
                yield info

    placed = [(await _folder_of(client, options, name), name) for name in names]
    grouped = [
        (folder, files(client, options, [name for _, name in group], tally, target))
        for folder, group in groupby(placed, itemgetter(0))
    ]
    return grouped if len(grouped) == 1 else [(folder, once(folder, found)) for folder, found in grouped]


async def _folder_of(client: Client, options: argparse.Namespace, name: str) -> str:
    """The folder that a file, a folder or the matches of a pattern lie in."""
    if pattern := await pattern_of(client, name, options):
        return pattern.folder
    return name[: name.rstrip("/").rfind("/") + 1]
