"""The audit log: one line of JSON for each login, change and refusal that this member answered.

Lines wait in memory for up to a second and are written on a thread, without a sync: the log never holds a request up.
It is bounded: when ``audit.log`` has half of the size, it replaces ``audit.log.1``.  Refusals of strangers are bounded
in each second too, so that they cannot push the history out quickly.  Lines that were left out are counted in the log.

Where the disk is to rest, a login alone does not wake it, because gateways and monitors log in by themselves.
"""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime
from enum import Enum
from typing import Any

from attrs import asdict
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.messages import AdmitPerson, FileInfo, IssuedKey, NewKey, NotifyTarget, Operation, RevokeKeys
from dfs.protocol.messages.rights import Rank, Rights
from dfs.protocol.security import session_tokens
from dfs.protocol.security.logins import access_key_id
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Lock

_log = Logger()

FILE_NAME = "audit.log"
DELAY = 1.0
MAX_WAITING = 8 << 20  # bytes
LINE_LENGTH = 200  # about, without names
MAX_HELD = 1 << 20  # bytes of lines that wait for a resting disk
MAX_STRANGERS = 10  # lines in one DELAY

Line = dict[str, Any]


class AuditLog:
    """
    Writes the audit log, which rotates between two files.

    :param size: bytes of both files together; with 0 nothing is written.
    :param disk_rests: lines that can wait do so until another line is written, or :meth:`flush` is called.
    """

    def __init__(self, runtime: Runtime, disk: IDisk, folder: str, size: int, disk_rests: bool = False) -> None:
        self._disk_rests = disk_rests
        self._runtime, self._disk = runtime, disk
        self._path, self._size = f"{folder}/{FILE_NAME}", size
        self._waiting: list[tuple[float, Line]] = []
        self._length = self._strangers = self._left_out = 0
        self._timer: IDelayedCall | None = None
        self._writing = Lock()
        self._stopped = not size

    def note(self, line: Line, is_stranger: bool = False, can_wait: bool = False) -> None:
        """Fields that are empty are not written."""
        if self._stopped:
            return
        self._strangers += is_stranger
        if self._length >= MAX_WAITING or (is_stranger and self._strangers > MAX_STRANGERS):
            self._left_out += 1
        else:
            self._waiting.append((self._runtime.wall_time(), line))
            self._length += LINE_LENGTH + sum(map(len, line.get("names", ())))
        if not (can_wait and self._disk_rests and self._length < MAX_HELD):
            self.flush()

    def flush(self) -> None:
        """Write what waits, after DELAY."""
        if self._timer is None and not self._stopped and (self._waiting or self._strangers):
            self._timer = self._runtime.reactor.callLater(DELAY, self._writing.run, self._flush)

    def stop(self) -> Deferred[None]:
        """Write what waits."""
        self._stopped = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        return self._writing.run(self._flush)

    async def _flush(self) -> None:
        lines, left_out = self._waiting, self._left_out
        self._waiting, self._timer = [], None
        self._length = self._strangers = self._left_out = 0
        if not lines:
            return
        gap = [(self._runtime.wall_time(), {"left_out": left_out})] if left_out else []
        try:
            await self._runtime.threads.run(self._write, lines + gap)
        except DiskError as error:
            self._left_out += left_out + len(lines)
            _log.warn("the audit log cannot be written: {error}", error=error)

    def _write(self, lines: list[tuple[float, Line]]) -> None:
        data = "".join(_encode(time, line) for time, line in lines).encode()
        length = self._disk.stat(self._path).length if self._disk.exists(self._path) else 0
        if length and length + len(data) > self._size // 2:
            self._disk.rename(self._path, f"{self._path}.1")
            length = 0
        file = self._disk.open(self._path, create=True)
        try:
            is_torn = length > 0 and file.pread(1, length - 1) != b"\n"
            file.pwrite([b"\n" + data if is_torn else data], length)
        finally:
            file.close()


def _encode(time: float, line: Line) -> str:
    when = datetime.fromtimestamp(time, UTC).isoformat(timespec="milliseconds")
    return json.dumps({"time": when} | {key: value for key, value in line.items() if value}) + "\n"


def describe(row: Rights, request: Any, outcome: object) -> Line:
    """What a request was about, and how it ended: ``outcome`` is the answer or the error.  Never a secret."""
    subjects = [subject[0] if isinstance(subject, tuple) else subject for _, subject in row.needs(request)]
    parts = getattr(outcome, "outcomes", ())
    files = [outcome, *[getattr(part, "info", None) for part in parts]]
    subjects += [file.name for file in files if isinstance(file, FileInfo)]
    line: Line = {
        "names": list({subject: None for subject in subjects if isinstance(subject, str)}),
        "file_ids": list({subject: None for subject in subjects if isinstance(subject, int)}),
        "outcome": type(outcome).__name__ if isinstance(outcome, Exception) else "ok",
        "failed": [part.refusal.message for part in parts if getattr(part, "refusal", None)],
        "new_key": isinstance(outcome, NewKey) and access_key_id(outcome.number),
    }
    if row.login and isinstance(outcome, IssuedKey):
        key = session_tokens.read(outcome.token)
        line |= {"new_key": key.access_key_id, "session": key.label}
    if row.login and isinstance(request, AdmitPerson):
        line |= {"person": request.person.name, "subject": request.person.subject}
    if row.rank is Rank.ADMIN:
        line["arguments"] = asdict(request, filter=_is_shown, value_serializer=_shown)
    return line


def describe_temporary(token: bytes) -> Line:
    """The audit log's fields for the user of a temporary key.  Empty if the token is malformed."""
    try:
        key = session_tokens.read(token)
    except PermissionDenied:
        return {}
    subject = key.person and key.person.subject
    return {"user": key.user, "temporary_key": key.access_key_id, "session": key.label, "subject": subject}


def _is_shown(field: Any, value: object) -> bool:
    return not isinstance(value, Operation | bytes)


def _shown(record: object, field: Any, value: object) -> object:
    if isinstance(record, RevokeKeys) and field.name == "key" and record.key is not None:
        return access_key_id(record.key)
    if isinstance(record, NotifyTarget) and field.name == "text":
        return _without_secret(record)
    return value.name if isinstance(value, Enum) else value


def _without_secret(target: NotifyTarget) -> str:
    """The host of a webhook, or the program of a command.  The rest often holds a password or a token."""
    pattern = r"\s*([\w./-]+)(?:\s|$)" if target.is_command else r"\w+://(?:[^/?#]*@)?([^/?#@]*)[^@]*$"
    found = re.match(pattern, target.text)
    return f"{found[1]} ..." if found else "..."
