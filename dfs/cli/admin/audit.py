"""`dfs audit`: who did what, and who was refused."""

import argparse
import sys
from datetime import datetime
from typing import Any

from dfs.cli.command import Command, Parser
from dfs.cli.output import print_json, printable
from dfs.client.admin.audit import Gap, GapKind, names_of
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.client.past.times import parse_time

INCOMPLETE = 5

_GAPS = {
    GapKind.NOT_RECORDED: "changes{span} may be missing: a server was older than 0.6.0, or DFS_AUDIT_SIZE was 0",
    GapKind.RECOVERY: "changes{span} may be missing: the metadata was recovered from a disk or a backup",
    GapKind.DROPPED: "changes{span} may be missing: the log has reached its size, which DFS_AUDIT_SIZE sets",
    GapKind.MEMBER_GONE: "the logins and refusals that {member} answered are missing: it has left the cluster",
    GapKind.ROTATED: "logins and refusals of {member}{span} may be missing: its file has reached its size",
    GapKind.LEFT_OUT: "{member} left out {count} lines{span}: its disk did not take them, or too many came at once",
}


async def audit(client: Client, options: argparse.Namespace) -> int:
    missed: list[str] = []

    def miss(member: str, error: DFSError) -> None:
        missed.append(member)
        print(f"dfs: the lines that only {member} has are missing: {error.message}", file=sys.stderr)

    def warn(gap: Gap) -> None:
        print(f"dfs: {printable(_gap_message(gap))}", file=sys.stderr)

    since = parse_time(options.since, datetime.now().astimezone()) if options.since else None
    async for line in client.users.audit(options.user, options.name, since, miss, warn):
        if options.refused and line.get("outcome") == "ok":
            continue
        if options.json:
            print_json(line)
        elif (line.get("request"), line.get("outcome")) != ("Login", "ok"):  # each command logs in at each member
            print(printable(_shown(line)))
    return INCOMPLETE if missed else 0


def _gap_message(gap: Gap) -> str:
    start = f" after {gap.start.astimezone():%F %T}" if gap.start else ""
    end = f" before {gap.end.astimezone():%F %T}" if gap.end else ""
    span = f"{start} and{end}" if start and end else start + end
    return _GAPS[gap.kind].format(span=span, member=gap.member, count=gap.count)


def _shown(line: dict[str, Any]) -> str:
    time = f"{datetime.fromisoformat(line['time']).astimezone():%F %T}"
    if "left_out" in line:
        return f"{time}  {line['left_out']} lines were left out"
    key = line.get("access_key") or line.get("temporary_key") or line.get("key")
    names = names_of(line) or _changed(line.get("arguments", {}))
    what = " ".join(names[:3]) + f" and {len(names) - 3} more" * (len(names) > 3)
    outcome = line.get("outcome", "") + f" ({line.get('count')} more times)" * ("count" in line)
    action = line.get("request") if "," in line.get("action", ",") else line["action"]
    address = line.get("address", "-") + " (unnamed proxy)" * ("unnamed_proxy" in line)
    words = time, line.get("user", "-"), key or "-", address, action
    return "  ".join(filter(None, (*words, what, outcome, line.get("reason"), *line.get("failed", ())[:1])))


def _changed(arguments: dict[str, Any]) -> list[str]:
    """Return the name of the user, group or policy that an admin's request is about, as a list of at most one."""
    records = arguments, arguments.get("user"), arguments.get("policy")
    return [str(each["name"]) for each in records if isinstance(each, dict) and each.get("name")][:1]


def _flags(parser: Parser) -> None:
    parser.add_argument("--user", default="", help="only the lines of this user or access key")
    parser.add_argument("--name", default="", metavar="PREFIX", help="only those about names that begin so")
    parser.add_argument("--since", metavar="TIME", help="only those from this time on, as in 2h or 2026-03-01")
    parser.add_argument("--refused", action="store_true", help="only what was refused or has failed")


AUDIT = Command(audit, _flags)
