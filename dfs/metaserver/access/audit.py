"""A member's audit files: one line of JSON for each login, change and refusal that it answered (doc/adr/audit.md).

The lines of changes are copies, for programs that follow the file; the tables have the originals.

Lines wait in memory for up to a second and are written on a thread, without a sync: the log never holds a request up.
It is bounded: a file that has half of its share replaces the one with ``.1``.  Each file holds space behind its end,
for the day on which another program fills the disk.

Refusals must not push other lines out.  Those of one key and address are counted, and the count is written once a
minute.  These counts and all refusals of strangers go to a second file.  Lines that were left out are counted too.

Where the disk is to rest, a login alone does not wake it, because gateways and monitors log in by themselves.
"""

import json
from contextlib import closing

from attrs import Factory, define
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.disk.preallocation import preallocate
from dfs.protocol.audit_lines import Line, time_text
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages.audit import AUDIT_PIECES, FILE_HEAD, AuditPage, ReadAudit
from dfs.protocol.messages.users import PIECE_LENGTH
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Lock

_log = Logger()

FILE_NAMES = {False: "audit.log", True: "audit-refused.log"}
REFUSED_SHARE = 8  # the second file has an eighth of the size
FLUSH_DELAY = 1.0
COUNTING_INTERVAL = 60.0  # seconds
MAX_WAITING = 8 << 20  # bytes
LINE_LENGTH = 200  # about, without names
MAX_HELD = 1 << 20  # bytes of lines that wait for a resting disk
RESERVE_BYTES = 256 << 10  # bytes that a file holds behind its end, at most
MAX_STRANGERS = 10  # lines in one FLUSH_DELAY
MAX_SOURCES = 1024  # keys and addresses whose refusals are counted
MAX_KINDS = 8  # different refusals of one of them that get a line of their own

type Waiting = list[tuple[float, Line]]


@define
class _Source:
    """The recent refusals of one key from one address.  ``count`` of them have no line yet, and ``last`` is the
    latest."""

    last: Line
    kinds: set[str] = Factory(set)
    count: int = 0


class AuditLog:
    """
    Writes and reads the audit files.

    :param size: bytes of all its files together; with 0 nothing is written.
    :param disk_rests: lines that can wait do so until another line is written, or :meth:`flush` is called.
    """

    def __init__(self, runtime: Runtime, disk: IDisk, folder: str, size: int, disk_rests: bool = False) -> None:
        self._disk_rests = disk_rests
        self._runtime = runtime
        self._disk = disk
        self._paths = {is_second: f"{folder}/{name}" for is_second, name in FILE_NAMES.items()}
        self._sizes = {False: size - size // REFUSED_SHARE, True: size // REFUSED_SHARE}
        self._waiting: dict[bool, Waiting] = {False: [], True: []}
        self._sources: dict[tuple[str, ...], _Source] = {}
        self._length = self._strangers = 0
        self._left_out = {False: 0, True: 0}
        self._unwritten = {False: 0, True: 0}  # lines that the disk has refused
        self._timer: IDelayedCall | None = None
        self._counting: IDelayedCall | None = None
        self._writing = Lock()
        self._stopped = not size

    def note(self, line: Line, can_wait: bool = False, is_second: bool = False) -> None:
        """Queue a line for the audit log, or with ``is_second`` for the file of refusals.  Empty fields are not
        written.  With ``can_wait`` the line does not wake a resting disk.
        """
        if self._stopped:
            return
        if self._length >= MAX_WAITING:
            self._left_out[is_second] += _is_original(line)
        else:
            self._waiting[is_second].append((self._runtime.wall_time(), line))
            self._length += LINE_LENGTH + sum(map(len, line.get("names", ())))
        if not (can_wait and self._disk_rests and self._length < MAX_HELD):
            self.flush()

    def note_refusal(self, line: Line, is_stranger: bool, count: int = 1) -> None:
        """Log a refused request, with a rate limit: the first refusal of its kind from a key and address gets a line,
        and repeats are only counted.
        """
        if self._stopped:
            return
        host = str(line.get("address", "")) if line.get("gateway") else str(line.get("address", "")).rpartition(":")[0]
        key = str(line.get("access_key") or line.get("key")), str(line.get("user")), host
        if key not in self._sources and len(self._sources) >= MAX_SOURCES // (2 if is_stranger else 1):
            self.leave_out(count)
            return

        source = self._sources.setdefault(key, _Source(line))
        kind = repr((line.get("request"), line.get("names", ())[:1], line.get("outcome")))
        is_within_limits = len(source.kinds) < MAX_KINDS and not (is_stranger and self._strangers >= MAX_STRANGERS)
        if is_within_limits and kind not in source.kinds:
            source.kinds.add(kind)
            self._strangers += is_stranger
            self.note(line, is_second=is_stranger)
            count -= 1
        source.last = line | {"names": line.get("names", ())[:1], "arguments": ()}
        source.count += count
        self._count_later()

    def leave_out(self, count: int) -> None:
        """Count refusals that get no line."""
        self._left_out[True] += count
        self._count_later()

    def _count_later(self) -> None:
        if self._counting is None and not self._stopped and (self._sources or self._left_out[True]):
            self._counting = self._runtime.reactor.callLater(COUNTING_INTERVAL, self._write_counts)

    def _write_counts(self) -> None:
        """Write the counts of repeated refusals, and of those that were left out.  A source is forgotten after a minute
        without a repeated refusal.
        """
        self._sources = {key: source for key, source in self._sources.items() if source.count}
        for source in self._sources.values():
            self.note(source.last | {"count": source.count}, is_second=True)
            source.count = 0
        if count := self._left_out[True]:
            self._left_out[True] = 0
            self.note({"left_out": count}, is_second=True)
        self._counting = None
        self._count_later()

    def flush(self) -> None:
        """Schedule the queued lines to be written after FLUSH_DELAY."""
        if self._timer is None and not self._stopped and self._length:
            self._timer = self._runtime.reactor.callLater(FLUSH_DELAY, self._writing.run, self._flush)

    def stop(self) -> Deferred[None]:
        """Write the queued lines and counts, and accept no more."""
        counting = self._counting
        self._write_counts()
        self._stopped = True
        for timer in counting, self._counting:
            if timer is not None and timer.active():
                timer.cancel()
        return self._writing.run(self._flush)

    async def read(self, request: ReadAudit) -> AuditPage:
        """Read a page of the audit files.  Queued lines are written before the first page.  Raises Unavailable."""
        if not request.head:
            await self._writing.run(self._flush)
        try:
            page: AuditPage = await self._writing.run(self._runtime.threads.run, self._read, request)
        except DiskError as error:
            raise Unavailable(f"the audit log cannot be read: {error}") from None
        return page if page.pieces else AuditPage((), page.head, page.offset, self._unwritten[request.of_refusals])

    async def _flush(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        waiting = self._waiting
        self._waiting = {False: [], True: []}
        self._timer = None
        self._length = self._strangers = 0
        self._unwritten[False] += self._left_out[False]  # the second file gets its count once a minute
        self._left_out[False] = 0
        for is_second, lines in waiting.items():
            if not lines:
                continue

            unwritten = self._unwritten[is_second]
            gap = [(self._runtime.wall_time(), {"left_out": unwritten})] if unwritten else []
            try:
                await self._runtime.threads.run(self._write, is_second, lines + gap)
            except DiskError as error:
                self._unwritten[is_second] += sum(line.get("left_out") or _is_original(line) for _, line in lines)
                _log.warn("the audit log cannot be written: {error}", error=error)
            else:
                self._unwritten[is_second] = 0

    def _write(self, is_second: bool, lines: Waiting) -> None:
        data = "".join([_encode(time, line) for time, line in lines]).encode()
        path = self._paths[is_second]
        max_length = self._sizes[is_second] // 2
        length = self._disk.stat(path).length if self._disk.exists(path) else 0
        if length and length + len(data) > max_length:
            self._disk.rename(path, f"{path}.1")
            length = 0

        with closing(self._disk.open(path, create=True)) as file:
            is_torn = length > 0 and file.pread(1, length - 1) != b"\n"
            end = length + file.pwrite([b"\n" + data if is_torn else data], length)

            # In steps of half the reserve, so that most writes find their space allocated.
            step = RESERVE_BYTES // 2
            preallocate(self._disk, file, min((end // step + 2) * step, max_length))

    def _read(self, request: ReadAudit) -> AuditPage:
        path = self._paths[request.of_refusals]
        paths = [each for each in (f"{path}.1", path) if self._disk.exists(each)]
        heads = [self._bytes(each, FILE_HEAD, 0) for each in paths]
        is_known = bool(request.head) and request.head in heads
        first, offset = (heads.index(request.head), request.offset) if is_known else (0, 0)
        for each, head in zip(paths[first:], heads[first:], strict=True):
            if data := self._bytes(each, AUDIT_PIECES * PIECE_LENGTH, offset):
                pieces = tuple(data[at : at + PIECE_LENGTH] for at in range(0, len(data), PIECE_LENGTH))
                return AuditPage(pieces, head, offset + len(data))
            offset = 0
        return AuditPage((), request.head, request.offset)

    def _bytes(self, path: str, limit: int, offset: int) -> bytes:
        if (length := min(limit, self._disk.stat(path).length - offset)) <= 0:
            return b""
        file = self._disk.open(path, writable=False)
        try:
            return file.pread(length, offset)
        finally:
            file.close()


def _encode(time: float, line: Line) -> str:
    if "time" in line:  # of a change, which is complete
        return json.dumps(line) + "\n"
    return json.dumps({"time": time_text(time)} | {key: value for key, value in line.items() if value}) + "\n"


def _is_original(line: Line) -> bool:
    """Whether a line exists only in the audit file.  The others are copies of rows in the tables, so dropping one
    leaves no gap.
    """
    return "position" not in line
