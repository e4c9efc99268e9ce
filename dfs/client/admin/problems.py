"""What needs a person's attention, in sentences.  `dfs status --check`, notifications and /health all use this."""

from __future__ import annotations

import re
from typing import Any

_FIGURE = re.compile(r"(?<![\w./:-])\d[\d,]*(\.\d+)?(?![\w:-]|\.\d)( (([KMGTP]i)?B|s|min|h|d)\b)?|s\b")


def problems(status: dict[str, Any]) -> list[str]:
    """:param status: the document of ``dfs status --json``.

    Healing that makes progress is no problem, and neither is a server that is silent for a moment or in maintenance.
    """
    found = list(status["alarms"])
    if status["leader"] is None:
        found.append("the metadata servers have no leader, so no file can be read or stored; see `dfs status`")
    found += [
        f"metadata server {member['name']} at {member['address']} does not answer"
        for member in status["meta"]
        if member["role"] == "unreachable"
    ]
    found += [
        f"chunk server {server['name']} at {server['address']} is dead"
        for server in status["chunk_servers"]
        if server["state"] == "dead" and not any(is_named(alarm, server["name"]) for alarm in status["alarms"])
    ]
    if lost := status["debt"].get("no_copy"):
        found.append(f"{lost} of the chunks cannot be read; `dfs fsck` names their files")
    if stuck := status.get("healing", {}).get("aside"):
        found.append(f"no server can take the missing copies of {stuck} of the chunks; add a disk, or make room")
    return found


def is_named(sentence: str, server: str) -> bool:
    """Whether an alarm is about this server."""
    return re.search(rf"(?<![\w-]){re.escape(server)}(?![\w-])", sentence) is not None


def subject_of(problem: str) -> str:
    """The sentence without its figures and plurals, so that a problem stays the same while its counts change."""
    return _FIGURE.sub("", problem)
