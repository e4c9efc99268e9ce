"""Bucket policies and public access.  The guard adds a bucket's statements for everyone who comes through a gateway.

They give no more than the same policy does in S3: they count only for REQUESTS, which get, list, put and delete
objects, and a listing must lie wholly within what is public.
"""

from collections.abc import Iterable
from functools import lru_cache

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.schema import FOLDERS
from dfs.protocol import messages as m
from dfs.protocol.messages.public import PUBLIC_PAGE
from dfs.protocol.rights.evaluation import Rules
from dfs.protocol.rights.statements import of_public

REQUESTS = frozenset((
    m.GetFile, m.OpenFiles, m.OpenRange, m.ListChunks, m.ListExtents, m.LocatePart, m.ReportCorrupt, m.ListFiles,
    m.CreateUpload, m.ReserveUploads, m.AbortReserved, m.AllocateChunks, m.ReplaceChunk, m.RenewLease,
    m.CommitFile, m.AbortUpload, m.ComposeFile, m.GetRecipe, m.DeleteFile, m.DeleteFiles,
    m.BeginMultipart, m.CopyPart, m.CompleteMultipart, m.AbortMultipart, m.ListParts,
    m.CommitShards, m.FinishCodedUploads, m.StoreFiles, m.StoreChunk,
    m.PlanEdit, m.GetPatched,
    m.GetPolicy,  # how many copies an upload is to have
))  # fmt: skip


def applies(request: object) -> bool:
    """Whether public rules count for the request.  They never do for the past, for versions or for locks."""
    parts = [request, getattr(request, "source", None)]
    parts += [part for name in ("files", "sources", "uploads") for part in getattr(request, name, ())]
    parts += [getattr(part, "spec", None) for part in parts]
    beyond = (getattr(part, name, None) for part in parts for name in ("when", "version_id", "lock"))
    return type(request) in REQUESTS and all(value is None for value in beyond)


def in_force(store: IKeyValueStore, folders: Iterable[str]) -> dict[str, Rules]:
    """The public rules of these top folders, by folder."""
    records = {folder: FOLDERS.get(store, folder) for folder in folders if folder}
    return {folder: _rules(record.settings.public, folder) for folder, record in records.items() if record}


@lru_cache(256)
def _rules(public: m.Public, folder: str) -> Rules:
    return Rules(m.Layer(folder, tuple(of_public(public, folder))))


def page(store: IKeyValueStore, start: str) -> m.PublicPage:
    """A page of the public rules of all buckets, from the folder ``start`` on; see ListPublic."""
    records = FOLDERS.page(store, PUBLIC_PAGE + 1, start=(start,))
    rules = [rule for folder, record in records[:PUBLIC_PAGE] for rule in record.settings.public.rules(folder)]
    return m.PublicPage(tuple(rules), records[PUBLIC_PAGE][0] if len(records) > PUBLIC_PAGE else "")
