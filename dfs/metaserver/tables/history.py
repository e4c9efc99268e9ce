"""Point-in-time queries: names as they were at a moment, versions, snapshots and the change feed.  Each call reads one
bounded page.

At the stamp T a name shows its present file if that has ``since <= T``.  Otherwise it shows the first former file with
``until > T``, if that has ``since <= T``.  That is one seek, however long the history of the name is.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import clock, queries, schema
from dfs.metaserver.tables.clock import wall_time
from dfs.metaserver.tables.paging import NO_LIMIT, PAGE_BYTES, PageBudget, TimeLimit
from dfs.metaserver.tables.queries import AFTER_ALL, MAX_PAGE, ROW_BYTES, describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NEVER, FileRecord, FolderRecord, Head, VersionRecord
from dfs.metaserver.tables.table import Table
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, DeleteMarker, FileNotFound, HistoryGone, NotReady
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import MAX_NAME, MAX_PROPERTIES, Properties, When, check_name, length_of, without_tags

MAX_NAMES = 2000  # that one page looks at; it may be empty then
SCAN_ROWS = 64  # former files of a name that one scan reads


class Get(Protocol):
    """A function that reads one record of a table: Transaction.get, or what :func:`getter` returns."""

    def __call__[Record](self, table: Table[Record], *key: Any) -> Record | None: ...


def getter(store: IKeyValueStore) -> Get:
    def get[Record](table: Table[Record], *key: Any) -> Record | None:
        return table.get(store, *key)

    return get


# ---- moments


def present_stamp(head: Head) -> int:
    """
    The stamp of the present moment.  All changes so far have this stamp or a lower one, and all later ones a higher
    one.
    """
    return max(head.stamp, head.time_ms * 1000 - 1)


def floor_of(get: Get, folder: str, head: Head) -> int:
    """The oldest stamp from which on a folder's history is complete.  The folder "" stands for all folders, and the
    name of a file outside buckets for all such files.
    """
    usage = get(schema.USAGE, top_folder(folder))
    if not folder:
        return max(head.first_stamp, head.highest_floor)
    return max(head.first_stamp, usage.floor if usage else head.floor)


def get_moment(store: IKeyValueStore, request: m.GetMoment, latest_ms: int = NEVER, time_ms: int = 0) -> m.Moment:
    """
    Resolve a time or a snapshot's label to a Moment.  Raises FileNotFound for an unknown snapshot, BadRequest,
    NotReady.

    :param latest_ms: a later time lies in the future, unless the clock has shown it before.
    :param time_ms: cluster time, if it is later than that of the tables.  It only names the present moment.
    """
    folder = request.folder
    head = queries.head(store)
    clocks = clock.read(store)
    if folder != top_folder(folder) and not _is_only_file(store, folder):
        raise BadRequest(f"{folder!r} is not a top folder")
    if head is None or not clocks:
        raise NotReady("the history is not ready yet; try again in a moment")

    floor = floor_of(getter(store), folder, head)
    if request.label:
        found = [each for each in list_snapshots(store, top_folder(folder)).snapshots if each.label == request.label]
        if not found:
            raise FileNotFound(f"{folder!r} has no snapshot {request.label!r}", hint="`dfs snapshot list` shows them")
        stamp = found[0].stamp
        return m.Moment(
            folder, stamp, found[0].wall_ms, _is_whole(store, folder, stamp, head), wall_time(clocks, floor)
        )

    stamp = present_stamp(head)
    if request.wall_ms is not None:
        if request.wall_ms > latest_ms and not clock.has_shown(clocks, request.wall_ms, stamp):
            raise BadRequest("that time lies in the future", hint="check its time zone, and this machine's clock")
        stamp = clock.stamp_at(clocks, request.wall_ms, stamp)
    wall_ms = wall_time(clocks, max(stamp, time_ms * 1000 - 1)) if request.wall_ms is None else request.wall_ms
    return m.Moment(folder, stamp, wall_ms, _is_whole(store, folder, stamp, head), wall_time(clocks, floor))


def _is_only_file(store: IKeyValueStore, name: str) -> bool:
    """Whether a name is or was that of a file outside buckets, and does not reach into a bucket as a prefix."""
    is_file = schema.NAMES.get(store, name) is not None or schema.FORMER.scan(store, 1, name + "\0")
    return "/" not in name and bool(is_file) and not schema.USAGE.scan(store, 1, name)


def _is_whole(store: IKeyValueStore, folder: str, stamp: int, head: Head) -> bool:
    """Whether all files of a moment are kept.  A snapshot of "" keeps no bucket, so it does not count for ""."""
    return _is_exact(store, folder, stamp, head) if folder else stamp >= floor_of(getter(store), folder, head)


def _is_exact(store: IKeyValueStore, folder: str, stamp: int, head: Head) -> bool:
    is_snapshot = schema.SNAPSHOTS.get(store, top_folder(folder), stamp) is not None
    return is_snapshot or stamp >= floor_of(getter(store), folder, head)


def _check_exact(store: IKeyValueStore, when: When) -> None:
    head = queries.head(store)
    if when.exact_in is not None and (head is None or not _is_exact(store, when.exact_in, when.stamp, head)):
        raise HistoryGone("some files of that moment are not kept any more", hint="choose a later moment")


def list_snapshots(store: IKeyValueStore, folder: str) -> m.Snapshots:
    return m.Snapshots(tuple(row.snapshot for _, row in schema.SNAPSHOTS.page(store, m.MAX_SNAPSHOTS, folder + "\0")))


# ---- names at a stamp


def _last_file(store: IKeyValueStore, name: str) -> tuple[int, FileRecord] | None:
    """The id and record of the last file that had a name before, or None.  A long history is bisected, so no backward
    scan is needed.
    """
    rows = schema.FORMER.page(store, SCAN_ROWS, name + "\0")
    end = NEVER
    if not rows:
        return None
    until, last = rows[-1]
    while len(rows) == SCAN_ROWS and until + 1 < end:  # no row lies at ``end`` or behind it
        middle = (until + end) // 2
        if later := schema.FORMER.page(store, 1, name + "\0", start=(name, middle)):
            until, last = later[0]
        else:
            end = middle
    return last.number, queries.readable_file(store, last.number)


def _file_at(store: IKeyValueStore, name: str, when: When) -> tuple[int, FileRecord] | None:
    present = queries.named_file(store, name)
    stamp = when.stamp
    if when.is_deleted:
        return _last_file(store, name) if present is None else None
    if present is not None and present[1].since <= stamp:
        return present
    for _, row in schema.FORMER.page(store, 1, name + "\0", start=(name, min(stamp + 1, NEVER))):
        if (file := queries.readable_file(store, row.number)).since <= stamp:
            return row.number, file
    return None


def get_file(store: IKeyValueStore, request: m.GetFile) -> m.FileInfo:
    """Answer a GetFile request: look up a file now, at a past moment, or by version.  Raises FileNotFound, HistoryGone,
    BadRequest.
    """
    name = request.name
    file_id = request.file_id
    when = request.when
    if when is None or (name is None) == (file_id is None):
        return queries.get_file(store, name, file_id, request.properties)
    if name is None:
        assert file_id is not None
        return describe(file_id, queries.readable_file(store, file_id), request.properties)
    check_name(name)
    if when.version_id is not None:
        return describe(*version_file(getter(store), name, when.version_id), request.properties)
    _check_exact(store, when)
    if (found := _file_at(store, name, when)) is None:
        if when.is_deleted:
            raise FileNotFound(f"no deleted file named {name!r} is kept")
        raise FileNotFound(f"there was no file named {name!r} at that moment")
    return describe(*found, request.properties)


class Names:
    """Iterates in order over the union of the names in NAMES and in another table whose keys begin with a name."""

    def __init__(self, store: IKeyValueStore, other: Table[Any], prefix: str) -> None:
        self._store = store
        self._prefix = prefix
        self._next: dict[Table[Any], bytes | None] = {schema.NAMES: b"", other: b""}

    def after(self, token: bytes) -> str | None:
        """The first name that is greater than ``token``."""
        for table, known in self._next.items():
            if known is not None and known <= token:
                begin = table.prefix(self._prefix)
                pairs = self._store.scan(max(begin, table.letter + token + b"\x01"), prefix_end(begin), 1)
                self._next[table] = pairs[0][0][1:].partition(b"\0")[0] if pairs else None
        found = min((name for name in self._next.values() if name is not None), default=None)
        return None if found is None else found.decode()


def _folder_of(name: str, prefix: str, delimiter: str) -> str:
    """The common prefix up to the next delimiter, which a listing shows in place of the name; "" if there is none."""
    cut = name.find(delimiter, len(prefix)) if delimiter else -1
    return name[: cut + len(delimiter)] if cut >= 0 else ""


def list_files(store: IKeyValueStore, request: m.ListFiles, time: TimeLimit = NO_LIMIT) -> m.FilePage:
    """Answer a ListFiles request: a page of the files now or at a past moment.  Raises HistoryGone, BadRequest."""
    prefix = request.prefix
    token = request.token
    when = request.when
    if when is None:
        return queries.list_files(store, prefix, token, request.limit, request.delimiter, request.properties, time)
    if when.version_id is not None:
        raise BadRequest("a version id belongs to one name, so no listing can have one")
    queries.check_limit(request.limit)
    _check_exact(store, when)
    files: list[m.FileInfo] = []
    folders: list[str] = []

    names = Names(store, schema.FORMER, prefix)
    budget = PageBudget(request.limit, time)
    for looked in range(MAX_NAMES):
        if (name := names.after(token)) is None:
            return m.FilePage(tuple(files), b"", tuple(folders))
        if budget.is_full or (looked and not budget.count and budget.is_late):
            break
        token = name.encode()
        if (found := _file_at(store, name, when)) is None:
            continue
        budget.add(len(token) + ROW_BYTES + length_of(found[1].properties))
        if folder := _folder_of(name, prefix, request.delimiter):
            folders.append(folder)
            token = folder.encode() + AFTER_ALL
        else:
            files.append(describe(*found, request.properties))
    return m.FilePage(tuple(files), token, tuple(folders))


def list_former(store: IKeyValueStore, request: m.ListFormer) -> m.FormerPage:
    name = request.name
    clocks = clock.read(store)
    limit = PAGE_BYTES // (MAX_NAME + MAX_PROPERTIES)
    check_name(name)
    if request.newest:
        limit = min(limit, request.newest)
        rows = schema.FORMER.page_backwards(store, limit, name + "\0", end=(name, request.after or NEVER))
    else:
        rows = schema.FORMER.page(store, limit, name + "\0", start=(name, min(request.after + 1, NEVER)))
    files = [(describe(row.number, queries.readable_file(store, row.number), True), until) for until, row in rows]
    return m.FormerPage(tuple(m.FormerFile(info, until, wall_time(clocks, until)) for info, until in files))


# ---- versions


def _present(get: Get, name: str) -> tuple[int, VersionRecord] | None:
    """The order and the version row of a name's present file, as :func:`find_version` returns them, or None."""
    file = None if (named := get(schema.NAMES, name)) is None else get(schema.FILES, named.number)
    if named is None or file is None:
        return None
    return file.order, VersionRecord(file.past.version_id, named.number, file.last_change_ms)


def find_version(get: Get, name: str, version_id: int, only_older: bool = False) -> tuple[int, VersionRecord]:
    """Look up a version of a name.  Returns the stamp by which it is ordered, and its row.  Raises FileNotFound,
    BadRequest.
    """
    check_name(name)
    present = None if only_older else _present(get, name)
    if present and present[1].version_id == version_id:
        return present
    null = None if version_id else get(schema.NULL_VERSIONS, name)
    order = null.number if null else version_id
    if (row := get(schema.VERSIONS, name, NEVER - order)) is None or row.version_id != version_id:
        raise FileNotFound(f"{quoted(name)} has no version {version_id or 'null'}", hint="`dfs versions` shows them")
    return order, row


def version_file(get: Get, name: str, version_id: int) -> tuple[int, FileRecord]:
    """The file of a version, with its id.  Raises FileNotFound, DeleteMarker."""
    file_id = find_version(get, name, version_id)[1].file_id
    if (file := get(schema.FILES, file_id)) is None:
        raise DeleteMarker(f"version {version_id or 'null'} of {quoted(name)} is a delete marker")
    return file_id, file


def describe_version(get: Get, name: str, row: VersionRecord, is_latest: bool) -> m.Version:
    file = get(schema.FILES, row.file_id)
    info = None if file is None else describe(row.file_id, file, True)
    return m.Version(name, row.version_id, is_latest, row.changed_ms, info, 0, row.marker_provenance)


def versions_of(store: IKeyValueStore, name: str, below: int, limit: int) -> Iterator[tuple[m.Version, int]]:
    """Yield the versions of a name whose order is below the stamp ``below``, newest first, each with its order."""
    get = getter(store)
    present = queries.named_file(store, name)
    if present and present[1].order < below:
        file = present[1]
        yield m.Version(name, file.past.version_id, True, file.last_change_ms, describe(*present, True)), file.order
    newest = [] if present else [key for key, _ in schema.VERSIONS.page(store, 1, name + "\0")]
    for key, row in schema.VERSIONS.page(store, limit, name + "\0", start=(name, NEVER - below + 1)) if below else ():
        yield describe_version(get, name, row, key in newest), NEVER - key


def list_versions(store: IKeyValueStore, request: m.ListVersions, time: TimeLimit = NO_LIMIT) -> m.VersionPage:
    """Answer a ListVersions request: a page of versions and delete markers.  Raises BadRequest."""
    queries.check_limit(request.limit)
    versions: list[m.Version] = []
    folders: list[str] = []
    created_ms: list[int] = []
    lists_top_folders = request.delimiter == "/" and "/" not in request.prefix
    last = (request.after, request.after_id)
    budget = PageBudget(request.limit, time)
    for entry, order in _entries(store, request):
        if budget.is_full:
            return m.VersionPage(tuple(versions), tuple(folders), True, *last, tuple(created_ms))
        if isinstance(entry, str):
            folders.append(entry)
            last = entry, None
            budget.add(len(entry.encode()))
            if lists_top_folders:
                first = queries.list_files(store, entry, b"", 1).files
                created_ms.append(first[0].created_ms if first else 0)
        else:
            versions.append(evolve(entry, stamp=order))
            last = entry.name, order or None  # nothing lies behind a version from before there were stamps
            properties = entry.info.properties if entry.info else None
            budget.add(2 * len(entry.name.encode()) + ROW_BYTES + length_of(properties))
    return m.VersionPage(tuple(versions), tuple(folders), False, "", None, tuple(created_ms))


def _entries(store: IKeyValueStore, request: m.ListVersions) -> Iterator[tuple[m.Version | str, int]]:
    """Yield what a listing of versions shows, in order: each version with its stamp, and each common prefix with 0."""
    prefix = request.prefix
    after = request.after
    names = Names(store, schema.VERSIONS, prefix)
    token = after.encode()
    if after.startswith(prefix) and (folder := _folder_of(after, prefix, request.delimiter)):
        token = folder.encode() + AFTER_ALL
    elif request.after_id is not None and _is_listed(store, after, prefix):
        below = request.after_id or NEVER  # if the null version is gone, repeating is better than skipping
        if not request.after_id:
            with suppress(FileNotFound):
                below = find_version(getter(store), after, 0)[0]
        yield from versions_of(store, after, below, request.limit + 1)
    while (name := names.after(token)) is not None:
        if folder := _folder_of(name, prefix, request.delimiter):
            yield folder, 0
            token = folder.encode() + AFTER_ALL
        else:
            yield from versions_of(store, name, NEVER, request.limit + 1)
            token = name.encode()


def _is_listed(store: IKeyValueStore, name: str, prefix: str) -> bool:
    """Whether a listing of ``prefix`` shows the name.  This scans, because only scans hide what a user may not list."""
    starts = (schema.NAMES.key(name), schema.VERSIONS.prefix(name))
    return bool(name) and name.startswith(prefix) and any(store.scan(start, start + b"\x01", 1) for start in starts)


# ---- the feed


def list_changes(store: IKeyValueStore, request: m.ListChanges) -> m.ChangePage:
    """A page of a folder's change feed.  It never ends between two changes of one stamp.  Raises HistoryGone,
    BadRequest.
    """
    folder = request.folder
    after = request.after
    head = queries.head(store)
    record = schema.FOLDERS.get(store, folder) or FolderRecord()
    if head is None or not record.has_feed(head.time_ms):
        raise BadRequest(f"{folder!r} has no feed of changes", hint="an admin turns it on with `dfs history set`")
    page = partial(m.ChangePage, offset=head.position_offset, first=head.first_position)
    if after is None:
        return page((), present_stamp(head), False)
    if after < record.feed_from:
        raise HistoryGone(f"the feed of {folder!r} does not reach back that far", hint="compare the folder anew")
    changes: list[m.Change] = []
    size = 0
    for _, change in schema.FEED.page(store, MAX_PAGE, folder + "\0", start=(folder, min(after + 1, NEVER))):
        if changes and change.stamp != changes[-1].stamp and (size > PAGE_BYTES or len(changes) >= MAX_PAGE // 2):
            return page(tuple(changes), changes[-1].stamp, True)
        if request.properties and change.kind is m.ChangeKind.PUT and size <= PAGE_BYTES:
            change = evolve(change, properties=_properties_after(store, change))
        changes.append(change)
        size += len(change.name.encode()) + ROW_BYTES + len(change.etag) + length_of(change.properties)
    return page(tuple(changes), max(after, present_stamp(head)), False)


def _properties_after(store: IKeyValueStore, change: m.Change) -> Properties | None:
    """The properties, without tags, of the file that a change has left.  None if the name has had another change
    since."""
    present = queries.named_file(store, change.name)
    return without_tags(present[1].properties) if present and present[1].since <= change.stamp else None
