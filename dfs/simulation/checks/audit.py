"""Compares the audit log with what clients were told.  For the simulator, and for tests on real processes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable

from dfs.protocol.audit_lines import Line

Deed = tuple[str, str]
"""The action of a line, or its request if it has none or several; and its first name, or the user that it is about."""


def deed_of(line: Line) -> Deed:
    action = line.get("action", ",")
    arguments = line.get("arguments", {})
    subjects = [*line.get("names", ()), arguments.get("name") or arguments.get("user", {}).get("name", "")]
    return line.get("request", "") if "," in action else action, subjects[0]


def compare_audit(lines: Iterable[Line], required: Iterable[Deed], possible: Container[Deed]) -> list[str]:
    """Return a message for each line that the audit log lacks, has twice, or should not have.  No action may have been
    tried twice.

    :param required: each must have its line.
    :param possible: all that may have happened.
    """
    logged = Counter(deed_of(line) for line in lines if line.get("outcome") == "ok")
    wrong = [f"the audit log lacks {' of '.join(deed)}" for deed in required if deed not in logged]
    for deed, count in logged.items():
        if deed not in possible:
            wrong.append(f"the audit log has {' of '.join(deed)}, which did not happen")
        elif count > 1:
            wrong.append(f"the audit log has {' of '.join(deed)} {count} times")
    return wrong
