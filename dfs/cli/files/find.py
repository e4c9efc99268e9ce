"""The files of the cluster that are meant by names, patterns and folders of a command line."""

from __future__ import annotations

import argparse
from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import groupby

from dfs.cli.files.names import line
from dfs.cli.files.tally import Tally
from dfs.cli.files.walk import Skipped
from dfs.client.api import Client
from dfs.client.errors import FileExists, FileNotFound, PermissionDenied
from dfs.client.folders import fixed_part, is_pattern, under
from dfs.protocol.messages import FileInfo


def named(options: argparse.Namespace) -> list[str]:
    """All names: those of --name first."""
    return [*(options.name or ()), *options.names]


async def is_folder(client: Client, name: str) -> bool:
    """Whether any file lies below it, as far as the user may know."""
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
    except (FileNotFound, PermissionDenied):
        return False
    return True


async def sole(client: Client, options: argparse.Namespace, names: list[str]) -> str | None:
    """The name of the one file that is meant; None where there may be several."""
    if len(names) != 1 or getattr(options, "recursive", False):
        return None
    (name,) = names
    if options.name or not is_pattern(name) or await is_file(client, name):
        return name
    return None


async def missing(
    client: Client, options: argparse.Namespace, name: str, error: FileNotFound, target: str | None = None
) -> FileNotFound:
    """The error of a name that no file has, with what was probably meant."""
    if name in (options.name or ()):
        return error
    if name.strip("/") and await is_folder(client, name):
        verb = options.typed
        meant = (
            line("ls", under(name))
            if verb in ("stat", "cat")
            else line(verb, "--recursive", under(name), *([target] if target else []))
        )
        return FileNotFound(f"{name!r} is a folder", f"type {meant}")
    if name.startswith("/"):
        return FileNotFound(error.message, f"names in the cluster do not begin with /: try {name.lstrip('/')!r}")
    if options.command == "copy":  # other tools' cp may take files of this machine
        store = line("put", name, *([target] if target else []))
        return FileNotFound(error.message, f"see {line('ls')}; {store} stores a local file")
    return FileNotFound(error.message, error.hint or f"see {line('ls')}")


def nothing_below(name: str) -> FileNotFound:
    """The error of a folder that is none."""
    return FileNotFound(f"there is no file below {under(name)!r}", "`dfs ls` shows what is there")


async def files(
    client: Client, options: argparse.Namespace, names: Iterable[str], tally: Tally
) -> AsyncIterator[FileInfo]:
    """Each file that is meant; ``tally`` hears of names that mean none.  Folders count with --recursive only."""
    recursive = getattr(options, "recursive", False)
    for name in names:
        none = True
        if name not in (options.name or ()) and is_pattern(name) and not await is_file(client, name):
            async for found in client.matching(name):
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
        try:
            if none or not name.endswith("/"):
                yield await client.stat(name)
        except FileNotFound as error:
            if none:
                tally.failed(name, await missing(client, options, name, error))


class Groups:
    """Names that follow one another and lie in the same folder, as (that folder, their files).

    Several folders may have files of the same name: where all go to one place the first gets it, and the others are
    told to ``tally``, so that none replaces another.
    """

    def __init__(self, client: Client, options: argparse.Namespace, names: list[str], tally: Tally) -> None:
        self._client, self._options, self._tally = client, options, tally
        self._groups = [(folder, list(group)) for folder, group in groupby(names, folder_of)]
        self._taken: set[str] = set()

    def __iter__(self) -> Iterator[tuple[str, AsyncIterator[FileInfo]]]:
        for folder, names in self._groups:
            found = files(self._client, self._options, names, self._tally)
            yield folder, found if len(self._groups) == 1 else self._once(folder, found)

    async def _once(self, folder: str, found: AsyncIterator[FileInfo]) -> AsyncIterator[FileInfo]:
        async for info in found:
            place = info.name.removeprefix(folder)
            if place in self._taken:
                error = FileExists(f"another source is called {place!r} too", "move it by itself")
                self._tally.failed(info.name, error)
            else:
                self._taken.add(place)
                yield info


def folder_of(name: str) -> str:
    """The folder that a file, a folder or the matches of a pattern lie in."""
    return fixed_part(name.rstrip("/"))
