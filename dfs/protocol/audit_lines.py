"""Turns a change that the tables have recorded into lines of the audit log.  Pure."""

import json
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

from dfs.protocol.messages import Action, AuditedChange, Effect
from dfs.protocol.messages.rights import DELETE, GET, PUT, on_name
from dfs.protocol.rights.actions import action_name

type Line = dict[str, Any]
"""A field that would be empty is left out."""

_ACTIONS = {
    Effect.STORED: PUT,
    Effect.DELETED: DELETE,
    Effect.ERASED: Action.ERASE.value,
    Effect.ABORTED: Action.ABORT_UPLOAD.value,
}


def time_text(seconds: float) -> str:
    """Format a wall time for the audit log, as ISO 8601 in UTC.  These texts sort as the times do."""
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")


@lru_cache(256)
def action_text(choices: tuple[int, ...]) -> str:
    """The ``action`` field of an audit line: one action name for each set of alternatives that the request needs."""
    return ",".join(filter(None, dict.fromkeys(map(action_name, choices))))


def lines_of(change: AuditedChange, position: int | None) -> list[Line]:
    """The audit lines for a recorded change, one for each name that it touched.

    :param position: None if the tables do not have the change.
    """
    shared: Line = {"time": time_text(change.wall_ms / 1000), **json.loads(change.fields), "outcome": "ok"}
    if position is not None:
        shared["position"] = position

    lines = []
    for each in change.names:
        line = shared.copy()
        if each.effect is Effect.RENAMED:
            line["action"] = action_text((GET, DELETE, PUT))
            line["names"] = [each.name, each.target]
        elif each.effect is not Effect.AS_REQUESTED:
            line.setdefault("action", action_text((on_name(_ACTIONS[each.effect], each.name),)))
            line["names"] = [each.name]
        elif each.name and each.name not in line.get("names", ()):
            line["names"] = [*line.get("names", ()), each.name]
        if each.file_id:
            line["file_ids"] = [each.file_id]
        lines.append(line)
    return lines
