"""The literal table of rights: what a user needs for each request that a client may send to a metadata server.

dfs.metaserver.access.guard checks it before the handler runs.  A request without a row is for admins only.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from dfs.protocol import messages as m

READ, WRITE, LIST, DELETE, ANY = m.Right.READ, m.Right.WRITE, m.Right.LIST, m.Right.DELETE, m.Right.ALL


class Rank(enum.Enum):
    """Who may ask at all."""

    GUEST = enum.auto()
    USER = enum.auto()
    GATEWAY = enum.auto()
    ADMIN = enum.auto()


class Below(NamedTuple):
    """Some of the names that begin with ``prefix``: the answer is cut down to those that the user may list."""

    prefix: str


class Chunks(NamedTuple):
    """Those of a file, or of content that another file shows.  Those of an upload need the right to write instead."""

    file_id: int
    shown_by: m.ShownBy | None


Subject = str | int | Below | Chunks
"""A name or a whole prefix; or a file id, which stands for the name that the file or upload has now, or had last."""

Need = tuple[m.Right, Subject]
"""At least one of the rights."""


class Row(NamedTuple):
    """:ivar needs: of a request; the user must have each.
    :ivar changes: the request changes something, and so stands in the audit log.
    :ivar login: guests of an open cluster may not ask either: they could keep a way in, or lock themselves out.
    """

    needs: Callable[[Any], Iterable[Need]] = lambda request: ()
    rank: Rank = Rank.USER
    changes: bool = False
    login: bool = False


def _files(right: m.Right, *files: m.GetFile | m.DeleteFile) -> list[Need]:
    return [(right, subject) for file in files for subject in (file.name, file.file_id) if subject is not None]


def _upload(request: Any) -> list[Need]:
    return [(WRITE, request.file_id)]


def _move(source: Subject, target: str, replace: bool) -> list[Need]:
    """It needs READ too: otherwise a user could move a file to where they may read it."""
    return [(READ, source), (DELETE, source), (WRITE, target), *([(DELETE, target)] if replace else [])]


def _inner(request: Any) -> Iterable[Need]:
    return RIGHTS[type(request.request)].needs(request.request)


ADMIN_READ = Row(rank=Rank.ADMIN)
ADMIN_CHANGE = Row(rank=Rank.ADMIN, changes=True)
KEY_CHANGE = Row(rank=Rank.ADMIN, changes=True, login=True)

RIGHTS: dict[type[Any], Row] = {
    # uploads
    m.CreateUpload: Row(lambda r: [(WRITE, r.name)], changes=True),
    m.CreateUploads: Row(lambda r: [(WRITE, upload.name) for upload in r.uploads], changes=True),
    m.ReserveUploads: Row(lambda r: [(WRITE, upload.name) for upload in r.uploads], changes=True),
    m.AbortReserved: Row(lambda r: [(WRITE, r.name)], changes=True),
    m.ResumeUpload: Row(_upload, changes=True),
    m.AllocateChunks: Row(_upload),
    m.ReplaceChunk: Row(_upload),
    m.RenewLease: Row(_upload),
    m.CommitFile: Row(_upload, changes=True),
    m.CommitFiles: Row(lambda r: [(WRITE, file.file_id) for file in r.files], changes=True),
    m.AbortUpload: Row(_upload, changes=True),
    m.BeginMultipart: Row(lambda r: [(WRITE, r.name)], changes=True),
    m.CopyPart: Row(lambda r: [(READ, r.source.name), (WRITE, r.name)], changes=True),
    m.CompleteMultipart: Row(lambda r: [(WRITE, r.name)], changes=True),
    m.AbortMultipart: Row(lambda r: [(WRITE, r.name)], changes=True),
    m.GetRecipe: Row(lambda r: [(WRITE, r.name)]),
    m.ListParts: Row(lambda r: [(WRITE | LIST, r.name)]),
    m.ListMultiparts: Row(lambda r: [(LIST, Below(r.prefix))]),
    m.GetTicket: Row(login=True),
    # reads
    m.OpenRange: Row(lambda r: [(READ, r.name)]),
    m.LocatePart: Row(lambda r: [(READ, r.file_id)]),
    m.GetFile: Row(lambda r: _files(ANY, r)),
    m.OpenFiles: Row(lambda r: _files(READ, *r.files)),
    m.ListChunks: Row(lambda r: [(READ, Chunks(r.file_id, r.shown_by))]),
    m.ListExtents: Row(lambda r: [(READ, r.file_id)]),
    m.Explain: Row(lambda r: [(READ, r.file_id)]),
    m.ListFiles: Row(lambda r: [(LIST, Below(r.prefix))]),
    m.ListTrash: Row(lambda r: [(LIST, Below(""))]),
    m.GetFileAt: Row(_inner),
    m.ListChunksAt: Row(_inner),
    m.ListFilesAt: Row(_inner),
    m.ReportCorrupt: Row(),  # a hint: the chunk server reads the replica again before anybody believes it
    # names
    m.DeleteFile: Row(lambda r: _files(DELETE, r), changes=True),
    m.DeleteFiles: Row(lambda r: _files(DELETE, *r.files), changes=True),
    m.RenameFile: Row(lambda r: _move(r.name, r.target, r.replace), changes=True),
    m.RestoreFile: Row(lambda r: _move(r.file_id, r.name, False) if r.name else [(WRITE, r.file_id)], changes=True),
    m.SetProperties: Row(lambda r: [(WRITE, r.name)], changes=True),
    m.ComposeFile: Row(lambda r: [*((READ, source.name) for source in r.sources), (WRITE, r.target)], changes=True),
    # folders
    m.RemoveFolder: Row(lambda r: [(DELETE, r.folder)], changes=True),
    m.RenameFolder: Row(lambda r: _move(r.folder, r.target, r.replace), changes=True),
    m.GetFolderRename: Row(lambda r: [(DELETE, r.folder)]),
    m.ListUsage: Row(lambda r: [(LIST, Below(r.prefix))]),
    m.SetQuota: ADMIN_CHANGE,
    m.GetExpiry: Row(lambda r: [(LIST | DELETE, r.folder)]),
    m.SetExpiry: Row(lambda r: [(DELETE, r.folder)], changes=True),
    # the cluster
    m.Echo: Row(rank=Rank.GUEST),  # the connection itself answers it
    m.GetStatus: Row(),
    m.GetMembers: Row(),
    m.ListNodes: Row(),
    m.GetRedundancy: Row(),
    m.GetMetrics: Row(),
    m.GetOverview: Row(),
    m.ReportGateway: Row(rank=Rank.GATEWAY),
    m.ListEvents: ADMIN_READ,
    m.Survey: ADMIN_READ,
    m.ChangeNode: ADMIN_CHANGE,
    m.Rebalance: ADMIN_CHANGE,
    m.ChangeMember: ADMIN_CHANGE,
    m.TransferLeadership: ADMIN_CHANGE,
    # users
    m.GetAccess: Row(rank=Rank.GUEST),
    m.ListUsers: ADMIN_READ,
    m.ListGuests: ADMIN_READ,
    m.AddKey: KEY_CHANGE,
    m.ChangeUser: KEY_CHANGE,
    m.RevokeKeys: KEY_CHANGE,
    m.Protect: KEY_CHANGE,
    m.GetSigningKey: Row(rank=Rank.GATEWAY, login=True),
    m.AsUser: Row(rank=Rank.GATEWAY),
}
