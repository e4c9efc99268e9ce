"""Sends folders and selections as one ZIP, which is streamed while it is made.

The files are those of one moment.  They are not compressed, and are read only as fast as the browser takes them.  What
stays in memory is the ZIP's index; it is counted against the gateway's memory before the first byte is sent.

Links, special files and what the user may not read are left out, and a name that is unsafe to unpack is changed.  A
text file in the ZIP names each of them.

If a file cannot be read, the connection is cut before the index is written.  The browser then reports a failed
download, and unzip refuses what has arrived.
"""

import re
import struct
import time
from bisect import bisect_left
from collections.abc import AsyncIterator, Iterable
from functools import partial
from posixpath import splitext
from stat import S_IFDIR, S_IFREG
from typing import IO, Any, cast
from zipfile import ZipFile, ZipInfo

from attrs import evolve

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.folders import is_marker
from dfs.client.remote_file import RemoteFile
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.codec.record import record
from dfs.gateway.console import past
from dfs.gateway.console.call import Call, Document, selection
from dfs.gateway.console.files import attachment
from dfs.gateway.http import HttpError, Response, Write
from dfs.gateway.memory import Share, busy, stream
from dfs.protocol.messages import Action, FileInfo, Right
from dfs.protocol.messages.rights import Throughout
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import LINK, SPECIAL
from dfs.runtime.concurrency import gather, pause

MAX_INDEX = 48 << 20  # bytes of memory for one archive: about 50,000 files
INDEX_ENTRY_BYTES = 750  # bytes of memory that one file takes beside its name
READ_AHEAD_FILES = 32  # files that are opened at once
MAX_READ_AHEAD_FILE = 64 << 10  # bytes up to which a file is also read then
IN_THREAD = 256 << 10  # bytes from which a checksum is computed outside the reactor
EARLIEST = 315_619_200  # the first and the last time that a ZIP can hold
LATEST = (1 << 31) - 1
NOTES = "left out or renamed.txt"


@record
class Contents:
    """The files of an archive: the client that reads them, their names and their paths in the archive, their total
    size, and the memory that their index takes.

    :ivar notes: a line for each entry that is left out or renamed.  They are stored under ``notes_path``.
    """

    fs: Client
    names: list[str]
    paths: list[str]
    size: int
    memory: int
    notes: list[str]
    notes_path: str


def safe_path(name: str) -> str:
    """A relative path that stays in the folder where it is unpacked, on any system.  A folder keeps its last ``/``."""
    parts = [re.sub(r"[\x00-\x1f\\]|(?<=^[A-Za-z]):", "_", part) for part in name.removesuffix("/").split("/")]
    return "/".join(part if part.strip(". ") else "_" for part in parts) + "/" * name.endswith("/")


def unique_paths(names: Iterable[str]) -> list[str]:
    """The safe path of each name.  A file gets a number if its path is that of a folder or of another file."""
    paths = [safe_path(name) for name in names]
    in_order = sorted(paths)

    def is_folder(path: str) -> bool:
        """Search the paths.  A set of their folders would grow with the square of their depth."""
        place = bisect_left(in_order, f"{path}/")
        return place < len(in_order) and in_order[place].startswith(f"{path}/")

    taken: set[str] = set()
    numbers: dict[str, int] = {}
    for index, path in enumerate(paths):
        stem, extension = splitext(path)
        while not path.endswith("/") and (paths[index] in taken or is_folder(paths[index])):
            numbers[path] = numbers.get(path, 1) + 1
            paths[index] = f"{stem} ({numbers[path]}){extension}"
        taken.add(paths[index])
    return paths


def header_of(path: str, info: FileInfo) -> ZipInfo:
    """The ZIP header of a file.  The size that is given here makes zipfile choose ZIP64 where that is needed."""
    properties = properties_of(info)
    seconds = min(max(properties.modified_ns // 10**9 or info.created_ms // 1000, EARLIEST), LATEST)
    header = ZipInfo(path, time.localtime(seconds)[:6])
    header.extra = struct.pack("<HHBl", 0x5455, 5, 1, seconds)  # the "extended timestamp", which is in UTC
    mode = S_IFDIR | 0o755 if path.endswith("/") else S_IFREG | (properties.mode & 0o777 or 0o644)
    header.external_attr = mode << 16
    header.file_size = info.size
    return header


class Outbox:
    """The file that zipfile writes to.  It cannot seek, so sizes and checksums follow each file's bytes."""

    def __init__(self, send: Write) -> None:
        self._send = send
        self._pieces: list[Any] = []

    def write(self, piece: Any) -> int:
        self._pieces.append(piece)
        return len(piece)

    def flush(self) -> None:
        """Do nothing: bytes leave only through :meth:`send`."""

    async def send(self, reactor: Any) -> None:
        """Send all that was written, and return when the client has taken it."""
        pieces = self._pieces
        self._pieces = []
        for start in range(0, len(pieces), 1000):
            if start:
                await pause(reactor, 0.0)  # the index has several pieces for each file
            await self._send(*pieces[start : start + 1000])


async def _readers(call: Call, folder: str, has_history: bool) -> tuple[Client, Client]:
    """The client that lists the files, and the one that reads them.

    The present is taken as a moment too, so a rename during the download leaves no file out.  Only the listing needs
    the moment to stay complete: later it is enough that the listed files are still kept.  A user without the
    history reads the present itself, so that a rename breaks the download off.
    """
    if token := call.request.query.get("moment"):
        moment = past.moment_of(token, folder)
    elif has_history:
        moment = await call.fs.history.moment(folder)
    else:
        return call.fs, call.fs
    return call.fs.at(moment), call.fs.at(evolve(moment, is_exact=False))


async def _files(fs: Client, chosen: list[str]) -> AsyncIterator[FileInfo]:
    for name in chosen:
        if name and not name.endswith("/"):
            yield await fs.stat(name)
        else:
            async for info in fs.list(name):
                yield info


def _why_left_out(info: FileInfo, user: Principal, is_past: bool) -> str:
    """Why a file cannot be in the archive, or "".  A link could lead the next files out of the folder."""
    properties = properties_of(info)
    if not user.may(Right.READ, info.name) or (is_past and not user.allows(Action.HISTORY.value, info.name)):
        return "you may not read it"
    if target := properties.get(LINK):
        return f"it is a link to {_quoted(target)}"
    return "it is a pipe, a socket or a device" if properties.get(SPECIAL) else ""


def _quoted(name: str) -> str:
    """A name in quotes, on one line."""
    return '"' + re.sub(r"[\x00-\x1f]", lambda found: repr(found[0])[1:-1], name) + '"'


def _place(names: list[str], wanted: list[str]) -> tuple[list[str], list[str], str]:
    """The paths of the files in the archive, a note on each that is not its name, and a free path for the notes.

    :param wanted: the names, but with one more character where a name that ends in ``/`` is a file with bytes.
    """
    *paths, notes_path = unique_paths([*wanted, NOTES])
    changed = ((name, path) for name, path in zip(names, paths, strict=True) if name != path)
    return paths, [f"{_quoted(name)} is renamed to {_quoted(path)}." for name, path in changed], notes_path


async def _contents(call: Call) -> Contents:
    """Collect the files for an archive.  Raises HttpError for whatever can be refused before the first byte."""
    chosen = selection(call)
    folder = call.text("folder")
    user = await principal_of(call.fs.users)
    subjects = (Throughout(name) if name[-1:] in ("", "/") else name for name in chosen)
    lister, reader = await _readers(call, folder, all(user.allows(Action.HISTORY.value, each) for each in subjects))
    names = []
    wanted = []
    notes = []
    size = 0
    memory = 0
    async for info in _files(lister, chosen):
        relative = info.name.removeprefix(folder)
        if not relative and not info.size:
            continue  # the marker of the folder itself
        if reason := _why_left_out(info, user, is_past=reader is not call.fs):
            notes.append(f"{_quoted(relative or info.name)} is left out: {reason}.")
            memory += 2 * len(notes[-1].encode())
        else:
            names.append(info.name)
            wanted.append(relative + "_" * (relative.endswith("/") and not is_marker(info)))
            size += info.size
        memory += INDEX_ENTRY_BYTES + 4 * len(info.name.encode())
        if memory > MAX_INDEX:
            hint = "Choose a smaller folder, or use the command dfs get -r."
            raise HttpError(400, f"More than {len(names) + len(notes):,} files are too many for one ZIP. {hint}")
    if not names:
        raise HttpError(403 if notes else 404, " ".join(["There is nothing to download here.", *notes[:1]]))

    relatives = [name.removeprefix(folder) for name in names]
    paths, renamed, notes_path = await call.services.runtime.threads.run(_place, relatives, wanted)
    memory += 2 * sum(map(len, renamed))
    return Contents(reader, names, paths, size, memory, notes + renamed, notes_path)


async def measure(call: Call) -> Document:
    """Count the files and bytes of an archive without sending it.  The page asks this first, because a browser does not
    show why a download was refused.
    """
    contents = await _contents(call)
    return {
        "files": sum(not path.endswith("/") for path in contents.paths),
        "size": contents.size,
        "changed": len(contents.notes),
        "notes": contents.notes_path if contents.notes else "",
    }


async def download(call: Call) -> Response:
    contents = await _contents(call)
    chosen = selection(call)
    title = (chosen[0] if len(chosen) == 1 else call.text("folder")).removesuffix("/") or "files"
    headers = {"Content-Type": "application/zip", "Content-Disposition": attachment(f"{title}.zip")}
    return Response(200, headers, partial(_send, call, contents))


async def _send(call: Call, contents: Contents, send: Write) -> None:
    index = Share(call.services.http.memory)
    index.trust()
    if not index.for_answer(contents.memory + min(contents.size, READ_AHEAD_FILES * MAX_READ_AHEAD_FILE)):
        raise busy()
    try:
        await _write_archive(call, contents, Outbox(send))
    finally:
        index.release()


async def _write_archive(call: Call, contents: Contents, outbox: Outbox) -> None:
    runtime = call.services.runtime
    paths = contents.paths
    archive = ZipFile(cast(IO[bytes], outbox), "w")
    try:
        for start in range(0, len(paths), READ_AHEAD_FILES):
            names = contents.names[start : start + READ_AHEAD_FILES]
            opened = await gather(runtime.reactor, (_open(contents.fs, name) for name in names))
            for path, (file, content) in zip(paths[start : start + READ_AHEAD_FILES], opened, strict=True):
                with archive.open(header_of(path, file.info), "w") as entry:
                    if content is None:
                        await _stream_file(call, file, entry, outbox)
                    else:
                        entry.write(content)
            await outbox.send(runtime.reactor)
        if contents.notes:
            header = ZipInfo(contents.notes_path, time.localtime(runtime.wall_time())[:6])
            header.external_attr = (S_IFREG | 0o644) << 16
            await runtime.threads.run(archive.writestr, header, "".join(f"{note}\n" for note in contents.notes))
    finally:
        await runtime.threads.run(archive.close)  # writes the index, which is sent only if all went well
    await outbox.send(runtime.reactor)


async def _open(fs: Client, name: str) -> tuple[RemoteFile, bytes | None]:
    """Open a file, and read its bytes too if it is small.  Small reads that run at the same time share their
    requests."""
    file = await fs.open(name)
    return file, await file.read_range() if file.size <= MAX_READ_AHEAD_FILE else None


async def _stream_file(call: Call, file: RemoteFile, entry: IO[bytes], outbox: Outbox) -> None:
    runtime = call.services.runtime

    async def write(*pieces: Any) -> None:
        if sum(map(len, pieces)) < IN_THREAD:
            entry.writelines(pieces)
        else:
            await runtime.threads.run(entry.writelines, pieces)
        await outbox.send(runtime.reactor)

    await stream(call.request.share, file, 0, file.size, write)
