"""Reads the audit log as one list, oldest line first, and reports where it has gaps (doc/adr/audit.md).

The changes come from the tables of the member that has applied most.  All other lines come from the files of the member
that answered the request.  The files also have copies of changes, which count only where the tables lack them.
"""

import enum
import json
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import UTC, datetime

from attrs import frozen

from dfs.client.context import Context
from dfs.client.errors import DFSError, PermissionDenied
from dfs.protocol import messages as m
from dfs.protocol.audit_lines import Line, lines_of, time_text
from dfs.runtime.concurrency import next_or

PAGE_TIMEOUT = 20.0
MAX_LINE = 8 << 20  # bytes; a longer one was damaged
TIME_FIELD = slice(10, 39)  # where each line has its time
END_POSITION = (1 << 64) - 1  # above every position


class GapKind(enum.Enum):
    """The reason why lines may be missing from the audit log."""

    NOT_RECORDED = "not recorded"  # a server was of an older release, or the log was off
    RECOVERY = "recovery"
    DROPPED = "dropped"  # the oldest changes have made room for newer ones
    MEMBER_GONE = "member gone"  # with its files
    ROTATED = "rotated"  # the oldest lines of a file have made room for newer ones
    LEFT_OUT = "left out"  # of a file, because the disk refused them or too many came at once


@frozen
class Gap:
    """A span of time in which lines may be missing.

    :ivar start: None if it has no known beginning.  ``end`` is None if it has no known end.
    :ivar member: whose files lack them.  Empty if they are changes.
    :ivar count: how many lines were left out.
    """

    kind: GapKind
    start: datetime | None = None
    end: datetime | None = None
    member: str = ""
    count: int = 0


_KINDS = {m.GapCause.NOT_RECORDED: GapKind.NOT_RECORDED, m.GapCause.RECOVERY: GapKind.RECOVERY}


class AuditReader:
    """Merges the audit lines of all members into one list, for one query.  See
    :meth:`dfs.client.admin.users.Users.audit` for the parameters.
    """

    def __init__(
        self,
        context: Context,
        since: datetime | None,
        missed: Callable[[str, DFSError], None] | None,
        gap: Callable[[Gap], None] | None,
    ) -> None:
        self._context = context
        self._since = since.astimezone(UTC) if since else None
        self._first = self._since.isoformat(timespec="milliseconds") if self._since else ""
        self._missed = missed
        self._gap = gap
        self._failed: set[str] = set()
        self._seen: set[str] = set()  # members that wrote a line of this reading, or were removed in one

    async def lines(self, user: str, name: str) -> AsyncIterator[Line]:
        members = (await self._context.ask(m.GetStatus(), m.Status)).members
        spans = await self._spans(members)
        if not spans:
            return

        spans.sort(key=lambda each: (each[1].end, each[1].gap), reverse=True)
        _, span = spans[0]
        in_tables = range(span.start, span.end)
        sources = [self._changes([member for member, _ in spans], span)]
        for member in members:
            if member.name not in self._failed:
                sources += [self._file(member, of_refusals, in_tables) for of_refusals in (False, True)]

        heads = {source: line for source in sources if (line := await next_or(source, None))}
        while heads:
            source = min(heads, key=lambda each: heads[each]["time"])
            line = heads[source]
            self._seen.add(line["member"])
            if line.get("request") == "ChangeMember":
                self._seen.add(line.get("arguments", {}).get("name", ""))

            if _fits(line, user, name):
                yield line
            elif "left_out" in line:  # they might have fitted
                end = datetime.fromisoformat(line["time"])
                self._report(Gap(GapKind.LEFT_OUT, None, end, line["member"], line["left_out"]))

            if following := await next_or(source, None):
                heads[source] = following
            else:
                del heads[source]

        former = set(span.members) - {member.name for member in members}
        for member_name in sorted(former & self._seen if self._since else former):
            self._report(Gap(GapKind.MEMBER_GONE, member=member_name))

    # ---- the tables

    async def _spans(self, members: Sequence[m.MetaMember]) -> list[tuple[m.MetaMember, m.AuditedChangePage]]:
        """Ask each member which range of audited changes its tables hold.  Members that do not answer are left out."""
        spans = []
        for member in members:
            try:
                spans.append((member, await self._page(member, END_POSITION)))
            except DFSError as error:
                self._miss(member, error)
        return spans

    async def _page(self, member: m.MetaMember, position: int) -> m.AuditedChangePage:
        page = await self._context.caller.call_member(member.address, m.ListAuditedChanges(position), PAGE_TIMEOUT)
        assert isinstance(page, m.AuditedChangePage)
        return page

    async def _changes(self, members: Sequence[m.MetaMember], span: m.AuditedChangePage) -> AsyncIterator[Line]:
        """Yield the audit lines of the changes in the tables, up to the end of the first member's ``span``.

        If a member fails, the next one goes on.  A change has the same position in the tables of all.
        """
        member, *others = members
        position = 0
        previous: datetime | None = None
        while position < span.end:
            try:
                page = await self._page(member, position)
            except DFSError as error:
                self._miss(member, error)
                if not others:
                    return
                member, *others = others
                continue
            if not page.changes:
                break

            is_dropped = page.start > position
            for placed in page.changes:
                if placed.position >= span.end:
                    break
                time = datetime.fromtimestamp(placed.change.wall_ms / 1000, UTC)
                if is_dropped or placed.change.gap:
                    self._report(Gap(GapKind.DROPPED if is_dropped else _KINDS[placed.change.gap], previous, time))
                is_dropped = False
                previous = time

                if time_text(placed.change.wall_ms / 1000) >= self._first:
                    for line in lines_of(placed.change, placed.position):
                        yield line
            position = page.following

        if span.gap:
            self._report(Gap(_KINDS[span.gap], previous))

    # ---- the files

    async def _file(self, member: m.MetaMember, of_refusals: bool, in_tables: range) -> AsyncIterator[Line]:
        first = self._first.encode()
        try:
            async for text in self._texts(member, of_refusals):
                if text[TIME_FIELD] >= first and (line := _parsed(text)) and line.get("position", -1) not in in_tables:
                    yield line | {"member": member.name}
        except DFSError as error:
            self._miss(member, error)

    async def _texts(self, member: m.MetaMember, of_refusals: bool) -> AsyncIterator[bytes]:
        page = m.AuditPage((), b"", 0)
        rest = b""
        while True:
            request = m.ReadAudit(of_refusals, page.head, page.offset)
            answer = await self._context.caller.call_member(member.address, request, PAGE_TIMEOUT)
            assert isinstance(answer, m.AuditPage)
            if answer.unwritten:
                self._report(Gap(GapKind.LEFT_OUT, member=member.name, count=answer.unwritten))
            if not answer.pieces:
                return

            if page.head and answer.head != page.head:
                self._report(Gap(GapKind.ROTATED, end=_time_of(page.head), member=member.name))

            begun = rest[:MAX_LINE] if answer.head == page.head else b""
            *texts, rest = b"".join((begun, *answer.pieces)).split(b"\n")
            page = answer
            for text in texts:
                yield text

    # ---- what is missing

    def _miss(self, member: m.MetaMember, error: DFSError) -> None:
        if self._missed is None or isinstance(error, PermissionDenied):
            raise error
        if member.name not in self._failed:
            self._failed.add(member.name)
            self._missed(member.name, error)

    def _report(self, gap: Gap) -> None:
        is_earlier = self._since is not None and gap.end is not None and gap.end < self._since
        if self._gap is not None and not is_earlier:
            self._gap(gap)


def _parsed(text: bytes) -> Line | None:
    """Parse one line of an audit file.  Returns None if it is invalid, as when a crash has cut it short."""
    try:
        line = json.loads(text)
    except ValueError:
        return None
    return line if isinstance(line, dict) and "time" in line else None


def _time_of(head: bytes) -> datetime | None:
    """The time of a file's first line, or None if that is damaged."""
    try:
        return datetime.fromisoformat(head[TIME_FIELD].decode())
    except ValueError:
        return None


def names_of(line: Line) -> list[str]:
    """The file or folder names that an audit line is about.  An admin's change of a bucket has the bucket in its
    arguments.
    """
    folder = line.get("arguments", {}).get("folder")
    return line.get("names") or ([folder] if folder else [])


def _fits(line: Line, user: str, name: str) -> bool:
    is_user = not user or user in (line.get(field) for field in ("user", "access_key", "key", "temporary_key"))
    return is_user and (not name or any(each.startswith(name) for each in names_of(line)))
