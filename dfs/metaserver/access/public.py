"""What the public rules of buckets allow.  The guard adds them for everyone who comes through a gateway.

They are narrower than a user's rules, so that they give no more than the same policy does in S3:

- They count only for REQUESTS: to get, list, put and delete objects.
- They never cover the bucket's marker, or what a policy denies to the user who signed.
- Only ``read`` shows the size and properties of a file, and a listing must lie wholly within a public prefix.
"""

from __future__ import annotations

from collections.abc import Iterable

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.schema import FOLDERS
from dfs.protocol import messages as m
from dfs.protocol.messages import Right, Rule, User
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.public import PUBLIC_PAGE
from dfs.protocol.messages.rights import Below, Need

REQUESTS = frozenset((
    m.GetFile, m.OpenFiles, m.OpenRange, m.ListChunks, m.ListExtents, m.LocatePart, m.ReportCorrupt, m.ListFiles,
    m.CreateUpload, m.CreateUploads, m.ReserveUploads, m.AbortReserved, m.AllocateChunks, m.ReplaceChunk, m.RenewLease,
    m.CommitFile, m.CommitFiles, m.AbortUpload, m.ComposeFile, m.GetRecipe, m.DeleteFile, m.DeleteFiles,
    m.BeginMultipart, m.CopyPart, m.CompleteMultipart, m.AbortMultipart, m.ListParts,
    m.CommitShards, m.FinishCodedUploads, m.StoreFiles, m.StoreChunk,
    m.GetPolicy,  # how many copies an upload is to have
))  # fmt: skip

_NARROWED: dict[int, Right] = {Right.ALL: Right.READ, Right.WRITE | Right.LIST: Right.WRITE}
"""The one public right that counts where a user needs any of several."""


def applies(request: object) -> bool:
    """Whether public rules count for the request.  They never do for the past, for versions or for locks."""
    parts = [request, getattr(request, "source", None)]
    parts += [part for name in ("files", "sources", "uploads") for part in getattr(request, name, ())]
    parts += [getattr(part, "spec", None) for part in parts]
    beyond = (getattr(part, name, None) for part in parts for name in ("when", "version_id", "lock"))
    return type(request) in REQUESTS and all(value is None for value in beyond)


def _name(need: Need) -> str:
    subject = need[1]
    return subject.prefix if isinstance(subject, Below) else subject if isinstance(subject, str) else ""


def beyond(user: User, needs: Iterable[Need]) -> list[Need]:
    """The needs that the user's own rights do not fully cover."""
    if user.allowed:  # the action PUT, unlike the right, does not show a file's size
        return [need for need in needs if not user.may(_NARROWED.get(need[0], need[0]), _name(need))]
    return [need for need in needs if not user.may(need[0], _name(need))]


def granted(store: IKeyValueStore, needs: list[Need]) -> dict[Need, Rule]:
    """The needs that public access satisfies, each with the rule that does."""
    records = {folder: FOLDERS.get(store, folder) for folder in {top_folder(_name(need)) for need in needs}}
    rules = {folder: record.settings.public.rules(folder) for folder, record in records.items() if record}
    found: dict[Need, Rule] = {}
    for need in needs:
        right, name = _NARROWED.get(need[0], need[0]), _name(need)
        if name != top_folder(name) or isinstance(need[1], Below):
            for rule in rules.get(top_folder(name), ()):
                if rule.rights & right and name.startswith(rule.prefix):
                    found[need] = rule
    return found


def page(store: IKeyValueStore, start: str) -> m.PublicPage:
    """See ListPublic."""
    records = FOLDERS.page(store, PUBLIC_PAGE + 1, start=(start,))
    rules = [rule for folder, record in records[:PUBLIC_PAGE] for rule in record.settings.public.rules(folder)]
    return m.PublicPage(tuple(rules), records[PUBLIC_PAGE][0] if len(records) > PUBLIC_PAGE else "")
