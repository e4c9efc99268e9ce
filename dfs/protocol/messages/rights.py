"""The terms in which the table of messages says what a user needs for a request.

dfs.metaserver.access.guard checks them before the handler runs.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from dfs.protocol import messages as m
from dfs.protocol.values import FileSpec

READ, WRITE, LIST, DELETE, ANY = m.Right.READ, m.Right.WRITE, m.Right.LIST, m.Right.DELETE, m.Right.ALL
ONLY_ADMIN = m.Right(0)  # no rule gives it


class Rank(enum.Enum):
    """The lowest kind of user that may send a request."""

    GUEST = enum.auto()
    USER = enum.auto()
    GATEWAY = enum.auto()
    ADMIN = enum.auto()


class Below(NamedTuple):
    """Some of the names that begin with ``prefix``: the answer is cut down to those that the user may list."""

    prefix: str


class Chunks(NamedTuple):
    """
    The chunks of a file, or of content that another file shows, as the subject of a right.  Those of an upload need the
    right to write instead.
    """

    file_id: int
    shown_by: m.ShownBy | None


Subject = str | int | Below | Chunks
"""A name or a whole prefix; or a file id, which stands for the name that the file or upload has now, or had last."""

Need = tuple[m.Right, Subject]
"""At least one of the rights."""


class Rights(NamedTuple):
    """:ivar needs: of a request; the user must have each.
    :ivar changes: the request changes something, and so stands in the audit log.
    :ivar login: guests of an open cluster may not ask either: they could keep a way in, or lock themselves out.
    """

    needs: Callable[[Any], Iterable[Need]] = lambda request: ()
    rank: Rank = Rank.USER
    changes: bool = False
    login: bool = False


def on_files(right: m.Right, *files: m.GetFile | m.DeleteFile) -> list[Need]:
    return [(right, subject) for file in files for subject in (file.name, file.file_id) if subject is not None]


def on_upload(request: Any) -> list[Need]:
    return [(WRITE, request.file_id)]


def to_upload(request: m.CreateUpload) -> list[Need]:
    """The rights that an upload needs.  No right allows a backup of the metadata, so only an admin stores one."""
    is_backup = request.part is not None and not request.part.owner
    return [(ONLY_ADMIN, request.name) if is_backup else to_write(request.name, request.spec)]


def to_write(name: str, spec: FileSpec | None) -> Need:
    """The right that writing a file needs.  Only an admin sets the time of a file."""
    return ONLY_ADMIN if spec is not None and spec.provenance else WRITE, name


def to_upload_all(request: m.CreateUploads | m.ReserveUploads | m.StoreFiles) -> list[Need]:
    return [to_write(upload.name, upload.spec) for upload in request.uploads]


def to_move(source: Subject, target: str, replace: bool) -> list[Need]:
    """The rights that a move needs.  Without READ a user could move a file to where they may read it."""
    return [(READ, source), (DELETE, source), (WRITE, target), *([(DELETE, target)] if replace else [])]


def to_publish(request: m.SetPublic) -> list[Need]:
    """The rights that making names public needs: MANAGE and each right given, so nobody gains a right that way."""
    rules = m.Public(request.policy or m.PublicPolicy(), request.acl or 0).rules(request.folder)
    if request.block is not None:  # it may bring any stored rule into force
        rules = (m.Rule(request.folder, m.Right.ALL),)
    given = [(right, rule.prefix) for rule in rules for right in m.Right if right & rule.rights]
    return [(m.Right.MANAGE, request.folder), *given]


def past_lock(right: m.Right, name: str, weakens: bool) -> list[Need]:
    """Getting past a lock needs MANAGE as well."""
    return [(right, name), *([(m.Right.MANAGE, name)] if weakens else [])]


def needs(of_request: Callable[[Any], Iterable[Need]]) -> Rights:
    """The Rights of a request that the audit log treats as a read."""
    return Rights(of_request)


def changes(of_request: Callable[[Any], Iterable[Need]]) -> Rights:
    """The Rights of a request that changes something."""
    return Rights(of_request, changes=True)


ANY_USER = Rights()
ADMIN_READ = Rights(rank=Rank.ADMIN)
ADMIN_CHANGE = Rights(rank=Rank.ADMIN, changes=True)
KEY_CHANGE = Rights(rank=Rank.ADMIN, changes=True, login=True)
