"""Compares the audit log with what clients were told.  For the simulator, and for tests on real processes."""

from collections import Counter
from collections.abc import Container, Iterable, Sequence

from dfs.protocol.audit_lines import Line

type Deed = tuple[str, str]
"""The action of a line, or its request if it has none or several; and its first name, or the user that it is about."""


def deed_of(line: Line) -> Deed:
    action = line.get("action", ",")
    arguments = line.get("arguments", {})
    subjects = [*line.get("names", ()), arguments.get("name") or arguments.get("user", {}).get("name", "")]
    return line.get("request", "") if "," in action else action, subjects[0]


def compare_audit(
    lines: Iterable[Line], required: Iterable[Deed], possible: Container[Deed], sent: Sequence[Deed] = ()
) -> list[str]:
    """Return a message for each line that the audit log lacks, has too often, or should not have.

    :param required: each must have its line.
    :param possible: all that may have happened.
    :param sent: the actions that a client may have asked for more than once, as often as it did.
    """
    logged = Counter(deed_of(line) for line in lines if line.get("outcome") == "ok")
    wrong = [f"the audit log lacks {' of '.join(deed)}" for deed in required if deed not in logged]
    for deed, count in logged.items():
        if deed not in possible:
            wrong.append(f"the audit log has {' of '.join(deed)}, which did not happen")
        elif count > max(1, sent.count(deed)):
            wrong.append(f"the audit log has {' of '.join(deed)} {count} times")
    return wrong
