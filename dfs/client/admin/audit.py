"""The audit logs of all metadata servers as one, oldest line first."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime
from typing import Any

from dfs.client.context import Context
from dfs.client.errors import DFSError, PermissionDenied
from dfs.protocol import messages as m

TIMEOUT = 20.0
MAX_LINE = 8 << 20  # bytes; a longer one was damaged
TIME = slice(10, 39)  # where each line has its time
Line = dict[str, Any]


async def audit_lines(
    context: Context, user: str, name: str, since: datetime | None, missed: Callable[[str, DFSError], None] | None
) -> AsyncIterator[Line]:
    """See :meth:`dfs.client.admin.users.Users.audit`."""
    first = since.astimezone(UTC).isoformat(timespec="milliseconds").encode() if since else b""
    members = (await context.ask(m.GetStatus(), m.Status)).members
    failed: set[str] = set()

    async def lines(member: m.MetaMember, of_refusals: bool) -> AsyncIterator[Line]:
        try:
            async for text in _texts(context, member.address, of_refusals):
                if text[TIME] >= first and (line := _parsed(text)) and _fits(line, user, name):
                    yield line | {"member": member.name}
        except DFSError as error:
            if missed is None or isinstance(error, PermissionDenied):
                raise
            if member.name not in failed:
                failed.add(member.name)
                missed(member.name, error)

    logs = [lines(member, of_refusals) for member in members for of_refusals in (False, True)]
    heads = {log: line for log in logs if (line := await anext(log, None))}
    while heads:
        log = min(heads, key=lambda each: heads[each]["time"])
        yield heads.pop(log)
        if line := await anext(log, None):
            heads[log] = line


async def _texts(context: Context, address: str, of_refusals: bool) -> AsyncIterator[bytes]:
    page, rest = m.AuditPage((), b"", 0), b""
    while True:
        answer = await context.caller.call_member(address, m.ReadAudit(of_refusals, page.head, page.offset), TIMEOUT)
        assert isinstance(answer, m.AuditPage)
        if not answer.pieces:
            return
        *texts, rest = b"".join((rest[:MAX_LINE] if answer.head == page.head else b"", *answer.pieces)).split(b"\n")
        page = answer
        for text in texts:
            yield text


def _parsed(text: bytes) -> Line | None:
    """None for what a crash has left of a line."""
    try:
        line = json.loads(text)
    except ValueError:
        return None
    return line if isinstance(line, dict) and "time" in line else None


def _fits(line: Line, user: str, name: str) -> bool:
    is_user = not user or user in (line.get(field) for field in ("user", "access_key", "key", "temporary_key"))
    return is_user and (not name or any(each.startswith(name) for each in line.get("names", ())))
