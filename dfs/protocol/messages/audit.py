"""The audit log, and the question why a request is refused."""

from __future__ import annotations

from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost, Blob, Text
from dfs.codec.record import record
from dfs.protocol.messages.users import AccessKey, Facts, UserName, Word
from dfs.protocol.values import Name

MAX_REASON_TEXT = 1024
MAX_REPORTED = 64  # kinds of refusals in one report
AUDIT_PIECES = 8  # of one page, of 65,535 bytes each
FILE_HEAD = 64

Reason = Annotated[str, Text(MAX_REASON_TEXT)]


def cut(text: str, limit: int) -> str:
    """The beginning of a text that fits a field."""
    return text.encode(errors="replace")[:limit].decode(errors="ignore")


@record
class CheckAccess:
    """Ask whether a user, or with ``key`` one key, may do each of the ``actions`` on a name.  The user "" is whoever
    asks, with the key that asks.  Only an admin may ask about others, and about the user ``guest``."""

    user: UserName
    key: U64 | None
    actions: U64
    name: Name
    delimiter: Word
    facts: Facts


@record
class Decision:
    """``reason`` names the statement that decides."""

    is_allowed: bool
    reason: Reason


@record
class GatewayRefusal:
    """Requests that a gateway has refused by itself.  ``user`` is "" unless the signature was right."""

    user: UserName
    access_key: AccessKey
    address: Word
    request: Word
    name: Name
    outcome: Word
    reason: Reason
    count: U32


@record
class ReportRefusals:
    """For the audit log.  ``left_out`` counts those for which the report had no room."""

    refusals: Annotated[tuple[GatewayRefusal, ...], AtMost(MAX_REPORTED)]
    left_out: U32


@record
class ReadAudit:
    """Read one of a member's two audit logs.  The first request has no ``head``, and each later one repeats the last
    two fields of the page before."""

    of_refusals: bool
    head: Annotated[bytes, Blob(FILE_HEAD)]
    offset: U64


@record
class AuditPage:
    """The next bytes of the log, or none at its end.  A file is known by its ``head``, since it may be renamed."""

    pieces: Annotated[tuple[Annotated[bytes, Blob(0xFFFF)], ...], AtMost(AUDIT_PIECES)]
    head: Annotated[bytes, Blob(FILE_HEAD)]
    offset: U64
