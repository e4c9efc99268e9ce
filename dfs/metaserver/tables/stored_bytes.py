"""Reads how many stored bytes the names, the versions, the history and the trash hold, each byte once.
dfs.metaserver.apply.files.stored_bytes keeps the counts.

After an upgrade from 0.8.0 the counts are incomplete for a while.  Until then these queries answer with the sizes that
files show, which are an upper bound.
"""

from dfs.codec.record import evolve
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import (
    NEVER,
    Claim,
    ExtentRecord,
    FileRecord,
    FileState,
    Head,
    Holder,
    Keeper,
    PartRecord,
    StoredBytes,
    UsageRecord,
)
from dfs.protocol.messages.folders import PastUsage, top_folder
from dfs.protocol.messages.space import MAX_TRASHED_NAMES, TrashedName

_KEEPERS = frozendict(
    {
        Holder.VERSION: Keeper.VERSION,
        Holder.WINDOW: Keeper.HISTORY,
        Holder.SNAPSHOT: Keeper.HISTORY,
        Holder.TRASH: Keeper.TRASH,
    }
)


def claim_of(file: FileRecord) -> Claim | None:
    """The claim that a file has on the bytes that it shows.  None if it is only the content of other files."""
    if (state := file.state) is FileState.CONTENT:
        return None
    return Claim(Keeper.NAME if state is FileState.LIVE else _KEEPERS[file.past.holder], top_folder(file.name))


def targets_of_file(file: FileRecord, recipe: PartRecord | None) -> list[int]:
    """The ids of what a composed file holds: its extent list, and the content of its recipe."""
    return [file.extents] if recipe is None else [file.extents, recipe.content]


def targets_of_row(row: ExtentRecord | None, recipe: PartRecord | None) -> list[int]:
    """The ids of what a row of an extent list holds: its content or list, and the recipe that ends with the row."""
    if row is None:
        return []
    return [target for target in (row.content, recipe.content if recipe else 0) if target]


def is_counted(head: Head) -> bool:
    """Whether the counts cover all files."""
    return head.counted_to == NEVER


def total(head: Head) -> StoredBytes:
    """The stored bytes of the whole cluster.  In the upper bound, the versions are part of the history."""
    if is_counted(head):
        return head.stored
    return StoredBytes(head.file_bytes, 0, head.held_bytes, head.waiting_bytes, head.waiting)


def of_folder(store: IKeyValueStore, folder: str) -> StoredBytes:
    """The stored bytes of a top folder.  Bytes that several folders hold alike count for one of them."""
    head = schema.HEAD.get(store)
    if head is None or is_counted(head):
        return schema.STORED.get(store, folder) or StoredBytes()
    usage = schema.USAGE.get(store, folder) or UsageRecord()
    past = usage.past or PastUsage()
    return StoredBytes(usage.bytes, past.version_bytes, past.held_bytes, past.trashed_bytes, past.trashed)


def best_sharer(store: IKeyValueStore, content: int) -> Keeper | None:
    """The best keeper among the other files that share a content.  None if there is none, or it is not known yet."""
    head = schema.HEAD.get(store)
    claims = schema.CLAIMS.get(store, content) if head and is_counted(head) and not head.unsettled else None
    return claims.best.keeper if claims and claims.best else None


def for_clients(past: PastUsage, stored: StoredBytes) -> PastUsage:
    """A folder's past with the stored bytes in place of the sizes that its files show."""
    versions = None if stored.versions == past.version_bytes else stored.versions
    return evolve(past, trashed_bytes=stored.trash, held_bytes=stored.history, stored_version_bytes=versions)


def largest_in_trash(store: IKeyValueStore) -> tuple[TrashedName, ...]:
    """The names whose former states add most to the trash, the largest first."""
    head = schema.HEAD.get(store)
    if head is None or not is_counted(head):
        return ()
    keys = (schema.TRASH_BY_SIZE.parse(key) for key, _ in schema.TRASH_BY_SIZE.scan(store, MAX_TRASHED_NAMES))
    return tuple(TrashedName(name, NEVER - rank) for rank, name in keys)
