"""The index of one directory: a log with a line for each version of each of its files.

A file system such as exFAT has no place for a file's record, and a second small file for each would take a whole
cluster of up to 256 KiB.  So the records of a directory share one file, which only grows until old versions expire.

A line is the CRC-32 of its text in hexadecimal, a space, and a JSON object.  A line that is torn or damaged is skipped,
and costs no other line.  Everything here blocks, and raises DiskError.
"""

import json
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any, NamedTuple

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, IDiskFile

READ_LENGTH = 1 << 20
MAX_LINE = 1 << 20
MAX_TIME_US = 10**17  # about the year 5000
END_OF_TORN = b"!\n"  # ends a torn last line, and spoils it: one that only lacks its end must not come to count now


class Line(NamedTuple):
    """A sound line, and where it lies in its file."""

    fields: dict[str, Any]
    offset: int
    length: int


class Version(NamedTuple):
    """One state of a name.  Its headers and parts stay on the disk, in the line at ``offset``.

    :ivar time_us: when it was written.  It also identifies the version.
    :ivar file: its name on the disk.  It is "" if there is no file: for a deletion, and for the marker of a folder.
    :ivar size: -1 for a deletion.
    :ivar length: of its line.  It is 0 for a file that was found without one.
    :ivar moved_to: the key and the time of a later version, which has this one's bytes if its own file is gone.
    """

    time_us: int
    file: str = ""
    size: int = -1
    etag: str = ""
    offset: int = 0
    length: int = 0
    moved_to: tuple[str, int] | None = None

    @property
    def is_deletion(self) -> bool:
        return self.size < 0

    def fields(self, name: str) -> dict[str, Any]:
        return {"name": name, "time": self.time_us, "file": self.file, "size": self.size, "etag": self.etag}


def version_in(line: Line) -> tuple[str, Version] | None:
    """The name and the version that a line tells of, if it is such a line.  None names a file of another directory."""
    match line.fields:
        case {"name": str(name), "time": int(time_us), "file": str(file), "size": int(size), "etag": str(etag)}:
            is_here = "/" not in name + file and "\0" not in file and file not in (".", "..")
            if is_here and 0 <= time_us < MAX_TIME_US:
                return name, Version(time_us, file, size, etag, line.offset, line.length, _moved_to(line, time_us))
    return None


def _moved_to(line: Line, time_us: int) -> tuple[str, int] | None:
    match line.fields.get("moved_to"):
        case [str(key), int(later_us)] if later_us > time_us:  # so no chain of moves is a loop
            return key, later_us
    return None


def encode(fields: Mapping[str, Any]) -> bytes:
    text = json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode()
    return b"%08x %s" % (zlib.crc32(text), text)


def decode(line: bytes) -> dict[str, Any] | None:
    if line[:9] == b"%08x " % zlib.crc32(line[9:]):
        with suppress(ValueError, RecursionError):
            if isinstance(fields := json.loads(line[9:]), dict):
                return fields
    return None


def read_lines(disk: IDisk, path: str) -> Iterator[Line]:
    """Yield the sound lines of a log."""
    with closing(disk.open(path, writable=False)) as file:
        rest = b""
        end = 0
        while piece := file.pread(READ_LENGTH, end):
            offset = end - len(rest)
            end += len(piece)
            *lines, rest = (rest + piece).split(b"\n")
            rest = rest[-MAX_LINE:]
            for line in lines:
                if (fields := decode(line)) is not None:
                    yield Line(fields, offset, len(line))
                offset += len(line) + 1


def read_line(disk: IDisk, path: str, version: Version) -> dict[str, Any]:
    """All fields of a version's line.  There are none if it has no line, or if that has changed."""
    if not version.length:
        return {}
    with closing(disk.open(path, writable=False)) as file:
        fields = decode(file.pread(version.length, version.offset)) or {}
    return fields if fields.get("time") == version.time_us else {}


def append(disk: IDisk, path: str, rows: Iterable[Mapping[str, Any]]) -> None:
    """Add lines to a log, and sync it.  The name of a new log is not synced."""
    with closing(disk.open(path, create=True)) as file:
        append_to_each(disk, [file], [rows], file.sync)


def append_to_each(
    disk: IDisk, files: Sequence[IDiskFile], rows: Sequence[Iterable[Mapping[str, Any]]], sync: Callable[[], None]
) -> list[list[Line]]:
    """Add its rows to each open log, and call ``sync``, which makes them all durable.

    If that fails, the lines are written once more, because the next round will read them and build on them.  They are
    not cut off: they may have reached the disk, and would then come back after it is pulled.
    """
    starts = [file.size() for file in files]
    lines = list(map(_write_lines, files, starts, rows, strict=True))
    try:
        sync()
    except DiskError:
        with suppress(DiskError):  # the caller hears of the first failure
            for file, start in zip(files, starts, strict=True):
                write_again(disk, file.path, start)
        raise
    return lines


def write_again(disk: IDisk, path: str, offset: int) -> None:
    """Make the lines of a log durable from ``offset`` on, whatever became of their first sync.

    Linux keeps the bytes of a failed sync in its cache, but no later sync writes them.
    """
    start = max(0, offset - len(END_OF_TORN))
    with closing(disk.open(path)) as file:
        file.pwrite([file.pread(file.size() - start, start)], start)
        file.sync()


def _write_lines(file: IDiskFile, start: int, rows: Iterable[Mapping[str, Any]]) -> list[Line]:
    is_torn = start > 0 and file.pread(1, start - 1) != b"\n"
    content = bytearray(END_OF_TORN if is_torn else b"")
    lines = []
    for fields in rows:
        line = encode(fields)
        lines.append(Line(dict(fields), start + len(content), len(line)))
        content += line + b"\n"
    file.pwrite([content], start)
    return lines
