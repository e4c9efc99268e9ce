"""Queries about top folders: their settings, their usage, and renames in progress."""

from struct import Struct

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries, schema, stored_bytes
from dfs.metaserver.tables.records import FileRecord, FolderRecord, RenameRecord, UsageRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, Unavailable
from dfs.protocol.levels import DEFAULT_HISTORY_LEVEL
from dfs.protocol.messages import FileInfo, Usage, UsagePage
from dfs.protocol.messages.folders import MAX_REMOVALS, FolderInfo, FolderRemoval, PastUsage, top_folder
from dfs.protocol.values import Properties

NAMES_PER_ENTRY = 256  # names that one log entry renames, counts or expires
PAGE_FOLDERS = 200  # folders; with the longest names a page still fits a frame
MAX_RENAMES = 64  # records of renames; beyond it the oldest finished one is dropped
FOLDER_TIME = Struct(">QQ")  # a row of FOLDER_TIMES: the wall time in ms, and the files that the folder has at least


def folder_properties(record: FolderRecord, marker: FileRecord | FileInfo | None) -> Properties:
    """A top folder's properties.  Until any are set, its marker's apply, because earlier releases keep them there."""
    return record.settings.properties or (marker.properties if marker else None) or Properties()


def get_folder(store: IKeyValueStore, folder: str) -> FolderInfo:
    """Describe a top folder and its settings.  Raises BadRequest."""
    if folder != top_folder(folder):
        raise BadRequest(f"{folder!r} is not a top folder", hint=f"name {top_folder(folder + '/')!r}")
    record = schema.FOLDERS.get(store, folder) or FolderRecord()
    first = next(iter(queries.list_files(store, folder, b"", 1, with_properties=True).files), None)
    marker = first if first and first.name == folder else None
    settings = evolve(record.settings, properties=folder_properties(record, marker))
    counted = (schema.USAGE.get(store, folder) or UsageRecord()).past
    past = stored_bytes.for_clients(counted, stored_bytes.of_folder(store, folder)) if counted else PastUsage()
    exists = bool(first or past.versions)
    removed = schema.REMOVALS.page(store, MAX_REMOVALS, folder + "\0")
    removals = tuple(FolderRemoval(stamp, bool(row.settings.public.rules(folder))) for stamp, row in removed)

    state = Transaction.for_reading(store)
    default = state.default_history(folder) if state.has_level(DEFAULT_HISTORY_LEVEL) else None
    return FolderInfo(exists, marker is not None, first.created_ms if first else 0, settings, past, removals, default)


def is_counted(store: IKeyValueStore) -> bool:
    """Whether the folders' usage covers every name.  After an upgrade from a release without usage, that takes a
    while."""
    return store.get(schema.COUNTED.letter) == schema.ALL_COUNTED


def is_copied(store: IKeyValueStore) -> bool:
    """Whether the migration is complete that copies each file's record into the row of its name."""
    return store.get(schema.COPIED.letter) == schema.ALL_COUNTED


def list_usage(store: IKeyValueStore, prefix: str, token: bytes) -> UsagePage:
    """A page of the usage of top folders.  Raises Unavailable until the files of an older version are counted."""
    if not is_counted(store):
        raise Unavailable("the files that were stored before the upgrade are still being counted", hint="ask later")
    pairs = schema.USAGE.scan(store, PAGE_FOLDERS, prefix, after=token)
    records = [(key[1:].decode(), schema.USAGE.codec.decode(value)) for key, value in pairs]
    usages = [_usage(store, folder, each) for folder, each in records]
    folders = tuple(usage for usage in usages if usage.files or usage.quota is not None or usage.past)
    return UsagePage(folders, pairs[-1][0][1:] if len(pairs) == PAGE_FOLDERS else b"")


def _usage(store: IKeyValueStore, folder: str, usage: UsageRecord) -> Usage:
    stored = stored_bytes.of_folder(store, folder)
    past = usage.past
    kept = stored_bytes.for_clients(past, stored) if past and (past.versions or past.held) else None
    return Usage(
        folder, usage.files, usage.bytes, usage.quota, kept, None if stored.names == usage.bytes else stored.names
    )


def changed_ms(store: IKeyValueStore, folder: str) -> int:
    """The wall time at which a folder of any depth last gained or lost a name; 0 if its marker's time holds."""
    row = schema.FOLDER_TIMES.get(store, folder)
    return FOLDER_TIME.unpack(row)[0] if row else 0


def running_renames(store: IKeyValueStore, only_blocking: bool = False) -> list[int]:
    """The numbers of the folder renames in progress, or only of those for which readers wait."""
    renames = schema.RENAMES.page(store, MAX_RENAMES)
    return [number for number, each in renames if (each.is_moving_whole if only_blocking else each.progress.number)]


def rename_of(store: IKeyValueStore, folder: str, number: int) -> RenameRecord:
    """The record of a folder rename.  Raises FileNotFound for a rename that is over and forgotten."""
    record = schema.RENAMES.get(store, number)
    if record is None or record.folder != folder:
        raise FileNotFound(f"{folder!r} is not being renamed any more", hint="`dfs ls` shows where its files are")
    return record
