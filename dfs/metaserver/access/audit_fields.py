"""Builds the fields of an audit line that say what a request was about, and why it was refused.  They never hold a
secret.
"""

import re
from collections.abc import Iterator
from enum import Enum
from typing import Any

from attrs import asdict

from dfs.protocol import messages as m
from dfs.protocol.audit_lines import Line, action_text
from dfs.protocol.errors import PermissionDenied, error_of
from dfs.protocol.messages import NotifyTarget, Operation, RevokeKeys
from dfs.protocol.messages.rights import DELETE, Chunks, Rank, Rights, name_of, on_name
from dfs.protocol.security import session_tokens
from dfs.protocol.security.logins import access_key_id

BATCHES = (m.ReserveUploads, m.StoreFiles, m.FinishCodedUploads, m.DeleteFiles)
"""Requests whose names have nothing to do with one another."""


class Denial(PermissionDenied):
    """A request was refused by the user's rights or policies.  Only the audit log gets the ``reason``, since it may
    quote another user's policy.

    :ivar subject: the name that was refused.
    """

    actions = 0
    subject = ""
    reason = ""


def describe(row: Rights, request: Any) -> Line:
    """The audit fields that say what a request is about: its action, names and file ids, and the arguments of an
    admin's request.
    """
    needs = list(row.needs(request))
    by_file = [it.file_id if isinstance(it, Chunks) else it for _, it in needs]
    subjects = [it if isinstance(it, int) else name_of(it) for it in by_file]
    taken = {on_name(actions, it) if isinstance(it, str) else actions: None for actions, it in needs}
    line: Line = {
        "action": action_text(tuple(taken)),
        "names": list({subject: None for subject in subjects if isinstance(subject, str)}),
        "file_ids": list({subject: None for subject in subjects if isinstance(subject, int)}),
    }
    if isinstance(request, m.AdmitPerson):
        line |= {"person": request.person.name, "subject": request.person.subject}
    if isinstance(request, m.GetSealedUsers):
        line |= {"action": "", "names": [], "arguments": {"name": request.name}}
    if isinstance(request, m.SkipEvent):
        line |= {"names": [request.event.name], "arguments": {"target": request.target}}
    if row.rank is Rank.ADMIN:
        line["arguments"] = asdict(request, filter=_is_shown, value_serializer=_shown)
    return line


def describe_answer(row: Rights, request: object, answer: object) -> Line:
    """The audit line of a request that has succeeded without changing the metadata, such as a read or a sign-in."""
    line = describe(row, request) | {"outcome": "ok"}
    if isinstance(answer, m.FileInfo) and answer.name not in line["names"]:
        line["names"].append(answer.name)
    if isinstance(answer, m.IssuedKey):
        key = session_tokens.read(answer.token)
        line |= {"new_key": key.access_key_id, "session": key.label}
    return line


def describe_error(row: Rights, request: object, error: Exception) -> list[Line]:
    """The audit lines of a request that has failed as a whole.  A batch gets a line for each name, unless one name was
    the reason.
    """
    line = describe(row, request) | {"outcome": type(error).__name__}
    if isinstance(error, Denial):
        line |= {"outcome": "PermissionDenied", "action": action_text((error.actions,)), "reason": error.reason}
        return [line | {"names": [error.subject], "file_ids": []} if error.subject else line]
    if not isinstance(request, BATCHES):
        return [line]

    by_name = [line | {"names": [name], "file_ids": []} for name in line["names"]]
    by_id = [line | {"names": [], "file_ids": [file_id]} for file_id in line["file_ids"]]
    return by_name + by_id or [line]


def describe_refused_items(request: object, answer: object) -> Iterator[Line]:
    """Yield an audit line for each item of a batch that the answer refuses."""
    if isinstance(request, m.DeleteFiles) and isinstance(answer, m.FilesDeleted):
        for file, deleted in zip(request.files, answer.outcomes, strict=False):
            if deleted.refusal is not None:
                yield _refused(DELETE, file.name, file.file_id, deleted.refusal)


def _refused(actions: int, name: str | None, file_id: int | None, refusal: m.Refusal) -> Line:
    return {
        "action": action_text((on_name(actions, name) if name else actions,)),
        "names": [name] if name else [],
        "file_ids": [file_id] if file_id else [],
        "outcome": type(error_of(refusal.code, refusal.message)).__name__,
        "failed": [refusal.message],
    }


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
    """Shorten a notification target to the host of its webhook or the program of its command.  The rest often holds a
    password or a token.
    """
    pattern = r"\s*([\w./-]+)(?:\s|$)" if target.is_command else r"\w+://(?:[^/?#]*@)?([^/?#@]*)[^@]*$"
    found = re.match(pattern, target.text)
    return f"{found[1]} ..." if found else "..."
