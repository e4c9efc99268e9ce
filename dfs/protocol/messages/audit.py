"""Messages that read and feed the audit log, and that ask why a request is refused."""

import enum
from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost, Blob, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_8, LEVEL_9
from dfs.protocol.messages.users import AccessKey, Facts, UserName, Word
from dfs.protocol.values import Name, NodeName

MAX_REASON_TEXT = 1024
MAX_REPORTED = 64  # kinds of refusals in one report
AUDIT_PIECES = 8  # of one page, of 65,535 bytes each
FILE_HEAD = 64

MAX_AUDIT_FIELDS = 0xFFFF  # bytes of JSON that describe one request
MAX_AUDITED_NAMES = 32  # in one AuditedChange
MAX_AUDITED_CHANGES = 512  # in one page
MAX_AUDITED_MEMBERS = 1024

Reason = Annotated[str, Text(MAX_REASON_TEXT)]


def cut(text: str, limit: int) -> str:
    """Truncate a text to at most ``limit`` bytes of UTF-8, so that it fits a field."""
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
    """The answer to CheckAccess.  ``reason`` names the policy statement that decides."""

    is_allowed: bool
    reason: Reason


@record
class GatewayRefusal:
    """Requests that a gateway has refused by itself.  ``user`` is "" unless the signature was right.
    ``address`` and ``unnamed_proxy`` are as in Facts.
    """

    user: UserName
    access_key: AccessKey
    address: Word
    request: Word
    name: Name
    outcome: Word
    reason: Reason
    count: U32
    unnamed_proxy: Annotated[Word, Since(LEVEL_9)] = ""


@record
class ReportRefusals:
    """A gateway reports the requests that it refused, for the audit log.  ``left_out`` counts those that did not
    fit."""

    refusals: Annotated[tuple[GatewayRefusal, ...], AtMost(MAX_REPORTED)]
    left_out: U32


@record
class ReadAudit:
    """Read one of a member's two audit files.  The first request has no ``head``, and each later one repeats the last
    two fields of the page before."""

    of_refusals: bool
    head: Annotated[bytes, Blob(FILE_HEAD)]
    offset: U64


@record
class AuditPage:
    """The next bytes of the log, or none at its end.  A file is known by its ``head``, since it may be renamed.

    :ivar unwritten: in the last page, how many lines the disk has refused since it last took one.
    """

    pieces: Annotated[tuple[Annotated[bytes, Blob(0xFFFF)], ...], AtMost(AUDIT_PIECES)]
    head: Annotated[bytes, Blob(FILE_HEAD)]
    offset: U64
    unwritten: Annotated[U64, Since(LEVEL_8)] = 0


class Effect(enum.IntEnum):
    """The effect that an audited command had on a name."""

    AS_REQUESTED = 0  # the fields of the request say it.  The name may be empty.
    STORED = 1
    DELETED = 2
    ERASED = 3
    RENAMED = 4
    ABORTED = 5  # an upload, which never had the name


class GapCause(enum.IntEnum):
    """Why the tables may lack the lines of some changes."""

    NONE = 0
    NOT_RECORDED = 1  # a member was older than 0.6.0, or the leader's audit log was off
    RECOVERY = 2  # the metadata went on from a state that may have lacked changes


@record
class AuditedName:
    """One line of the audit log.  ``target`` is the new name after a rename."""

    effect: Effect
    name: Name
    file_id: U64 = 0
    target: Name = ""


@record
class AuditedChange:
    """The audit record of one request in one log entry, as the tables keep it.

    :ivar fields: a JSON object with the fields that all its lines share, such as the user.
    :ivar gap: lines may be missing between the change before and this one.
    """

    wall_ms: U64
    fields: Annotated[bytes, Blob(MAX_AUDIT_FIELDS)]
    names: Annotated[tuple[AuditedName, ...], AtMost(MAX_AUDITED_NAMES)]
    gap: GapCause = GapCause.NONE


@record
class PlacedChange:
    """An audited change with its position.  ``position`` counts the bytes of all changes before this one, so it is the
    same at each member.
    """

    position: U64
    change: AuditedChange


@record
class ListAuditedChanges:
    """Read the changes in a member's tables from a position on.  Any member answers, with what it has applied."""

    position: U64


@record
class AuditedChangePage:
    """A page of the audited changes in a member's tables.  The tables have the changes from ``start`` up to ``end``.

    :ivar following: the position of the next page.
    :ivar gap: lines may be missing after the last of them.
    :ivar members: in a page without changes, all members that the cluster has ever had.
    """

    changes: Annotated[tuple[PlacedChange, ...], AtMost(MAX_AUDITED_CHANGES)]
    following: U64
    start: U64
    end: U64
    gap: GapCause
    members: Annotated[tuple[NodeName, ...], AtMost(MAX_AUDITED_MEMBERS)] = ()
