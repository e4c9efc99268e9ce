"""Finds and restores deleted or replaced files for the console: those in the trash, and those of buckets with versions.

The cluster keeps files, not deletions.  Files that went at about the same time, from a folder that is no longer there,
are shown and restored as that folder.

A search is bounded, and its answer says where it stopped.  The restore of a folder reads everything in it.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import suppress
from datetime import UTC, datetime

from attrs import define

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.past.undo import Difference
from dfs.codec.record import record
from dfs.gateway.console import past
from dfs.gateway.console.call import Call, Document, argument, versions_in
from dfs.gateway.http import HttpError
from dfs.health.words import sentence_of, trash_warning
from dfs.protocol.messages import FileInfo, TrashOrder, Version, VersionPage
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.concurrency import gather, pause

MAX_FILES = 60_000  # that one request holds at a time
MAX_TRASHED = 200_000  # the newest, that one search reads
MAX_VERSIONS = 20_000  # the same
MAX_ROWS = 500
MAX_RECENT = 5  # changes that are offered as moments
DELETION_GAP_MS = 30_000  # a longer pause ends the deletion of a folder
MAX_DELETION_MS = 86_400_000  # how far a restore looks beyond the times that it is given
CHANGE_GAP_MS = 3_000  # a longer pause ends a change that is offered as a moment


@record
class Gone:
    """A file that was deleted or replaced at ``at_ms``, which is 0 where an older server did not record it.  It is kept
    until ``ends_ms``, or with None as an S3 version.
    """

    info: FileInfo
    at_ms: int
    ends_ms: int | None


@define
class Row:
    """A row of the page of deleted files: one file, or a deleted folder with the last file of each name, the newest
    first.
    """

    name: str
    files: dict[str, Gone]

    @property
    def newest(self) -> Gone:
        return next(iter(self.files.values()))

    @property
    def oldest(self) -> Gone:
        return next(reversed(self.files.values()))


class _Search:
    """Finds the deleted files below a folder.  It sets ``stopped_at`` if it did not search the names behind that one,
    and ``is_cut`` if it did not search the older files of the trash.
    """

    def __init__(self, call: Call, folder: str) -> None:
        self._call = call
        self._folder = folder
        self.stopped_at = ""
        self.is_cut = False

    async def newest(self, text: str = "", after: str = "") -> list[Gone]:
        """
        The deleted files whose names contain ``text``, newest first.

        :param after: go on where a former search stopped.  That one has covered the trash.
        """
        found: list[Gone] = []
        if not after:
            inspected = 0
            async for each in self._in_trash("", TrashOrder.NEWEST):
                if len(found) == MAX_FILES or inspected == MAX_TRASHED:
                    self.is_cut = True
                    break
                inspected += 1
                if each.info.name.startswith(self._folder) and text in each.info.name.casefold():
                    found.append(each)
        hidden = [each async for each in self._behind_markers(after, MAX_VERSIONS) if text in each.info.name.casefold()]
        return sorted([*found, *hidden], key=lambda each: -each.at_ms)

    async def all(self) -> AsyncIterator[Gone]:
        """Yield all deleted files, in the order of their names."""
        hidden = self._behind_markers("", None)
        waiting = await anext(hidden, None)
        async for each in self._in_trash(self._folder, TrashOrder.BY_NAME):
            while waiting and waiting.info.name < each.info.name:
                yield waiting
                waiting = await anext(hidden, None)
            yield each
        while waiting:
            yield waiting
            waiting = await anext(hidden, None)

    async def _in_trash(self, prefix: str, order: TrashOrder) -> AsyncIterator[Gone]:
        call = self._call
        began_ms = int(1000 * call.services.runtime.wall_time()) - await call.fs.cluster_time_ms()
        async for each in call.fs.trash(prefix, order):
            yield Gone(each.info, each.until_ms, began_ms + each.ends_ms)

    async def _behind_markers(self, after: str, limit: int | None) -> AsyncIterator[Gone]:
        """Yield the last version of each name that now has a delete marker on top.  At the ``limit`` it stops, but only
        between two names.
        """
        versions = self._call.fs.versions
        seen = 0
        last = after
        for bucket in await self._buckets_with_versions():
            page = VersionPage((), (), bucket >= top_folder(after), after, None)
            marker: Version | None = None
            while page.more:
                after_id = page.after_id if marker else None  # the rest of that name's versions does not matter
                page = await versions.page(self._folder or bucket, after=page.after, after_id=after_id)
                for version in page.versions:
                    if version.is_latest and limit is not None and seen >= limit:
                        self.stopped_at = last
                        return
                    if version.is_latest:
                        marker = None if version.info else version
                    elif marker and version.info:
                        yield Gone(version.info, marker.changed_ms, None)
                        marker = None
                    seen += 1
                    last = version.name

    async def _buckets_with_versions(self) -> list[str]:
        fs = self._call.fs
        top = top_folder(self._folder)
        found = {each.folder async for each in fs.folders.usage(top) if each.past and each.past.versions}
        for prefix in (await principal_of(fs.users)).visible.shown:
            bucket = top_folder(prefix)  # who may list only a part of it sees no usage
            is_wanted = prefix.startswith(self._folder) or self._folder.startswith(prefix)
            if bucket and bucket != prefix and is_wanted and (await fs.folders.info(bucket)).settings.versioning:
                found.add(bucket)
        return sorted(found)


class _Folders:
    """Remembers which folders exist, so that the cluster is asked once for each."""

    def __init__(self, fs: Client) -> None:
        self._fs = fs
        self._exists: dict[str, bool] = {}

    async def highest_missing(self, folders: list[str]) -> str:
        """The first of these folders that is gone, or ""."""
        for folder in folders:
            if folder not in self._exists:
                self._exists[folder] = await self._fs.folders.exists(folder)
            if not self._exists[folder]:
                return folder
        return ""


def _folders_above(name: str) -> list[str]:
    """The folders that contain a name, outermost first.  A marker is its own folder."""
    return [name[: slash.end()] for slash in re.finditer("/", name)]


async def _rows(call: Call, gone: list[Gone], search: str) -> list[Row]:
    """Group deleted files into rows, the newest first.  It returns one more than MAX_ROWS if there are more."""
    rows: list[Row] = []
    folders = _Folders(call.fs)
    latest = dict[str, Row]()
    for number, each in enumerate(gone):
        if number % 1000 == 999:
            await pause(call.services.runtime.reactor, 0.0)  # other requests get their turn
        name = each.info.name
        above = [folder for folder in _folders_above(name) if each.at_ms and search in folder.casefold()]
        if len(rows) > MAX_ROWS:  # only the folders that have a row can still grow
            above = [folder for folder in above if folder in latest]
        folder = await folders.highest_missing(above)
        if (row := latest.get(folder)) and row.oldest.at_ms - each.at_ms <= DELETION_GAP_MS:
            row.files.setdefault(name, each)
        elif len(rows) <= MAX_ROWS and (folder or not name.endswith("/")):
            rows.append(Row(folder or name, {name: each}))
            if folder:
                latest[folder] = rows[-1]
    return rows


async def _row_document(fs: Client, row: Row) -> Document:
    files = [each for name, each in row.files.items() if not name.endswith("/")]
    document: Document = {
        "name": row.name,
        "size": sum(each.info.size for each in files),
        "at": row.newest.at_ms,
        "until": min((each.ends_ms for each in row.files.values() if each.ends_ms), default=None),
    }
    if row.name.endswith("/"):
        return document | {"files": len(files), "first": row.oldest.at_ms}
    document["version"] = str(row.newest.info.file_id)
    with suppress(FileNotFound):
        document["replaced_by"] = str((await fs.stat(row.name)).file_id)
    return document


async def deleted(call: Call) -> Document:
    """List the deleted files and folders whose names contain ``search``.  If the answer has ``stopped_at``, another
    call can go on ``after`` that name.
    """
    text = call.text("search").casefold()
    search = _Search(call, "")
    rows = await _rows(call, await search.newest(text, call.request.query.get("after", "")), text)
    shown = await gather(call.services.runtime.reactor, (_row_document(call.fs, row) for row in rows[:MAX_ROWS]))
    more = len(rows) > MAX_ROWS or search.is_cut or bool(search.stopped_at)
    return {"entries": shown, "more": more, "stopped_at": search.stopped_at, "is_cut": search.is_cut}


async def _whole_deletion(search: _Search, first: int, last: int) -> tuple[int, int]:
    """Widen the times ``first`` and ``last`` until they cover the whole deletion of a folder.  A search that stopped
    early has seen only a part of it.
    """
    spans: dict[int, tuple[int, int]] = {}  # no pause within one of them ends a deletion
    async for each in search.all():
        if 0 < max(first - each.at_ms, each.at_ms - last) <= MAX_DELETION_MS:
            begin, end = spans.get(slot := each.at_ms // DELETION_GAP_MS, (each.at_ms, each.at_ms))
            spans[slot] = min(begin, each.at_ms), max(end, each.at_ms)
    for begin, end in sorted(spans.values()):
        last = max(last, end) if begin - last <= DELETION_GAP_MS else last
    for begin, end in sorted(spans.values(), reverse=True):
        first = min(first, begin) if first - end <= DELETION_GAP_MS else first
    return first, last


async def _batches(search: _Search, first: int, last: int) -> AsyncIterator[tuple[list[FileInfo], bool]]:
    """Yield the last file that each name lost between these times, MAX_FILES names at a time, and whether more
    follow."""
    files: dict[str, Gone] = {}
    async for each in search.all():
        name = each.info.name
        if first <= each.at_ms <= last:
            if name not in files and len(files) == MAX_FILES:
                yield [gone.info for gone in files.values()], True
                files = {}
            files[name] = max(each, files.get(name, each), key=lambda gone: gone.at_ms)
    if not files:
        raise HttpError(404, "This folder was restored already, or is no longer kept. Reload the page.")
    yield [gone.info for gone in files.values()], False


async def restore_folder(call: Call) -> Document:
    """Give each name in the folder the last file that it lost in the deletion from ``first`` to ``last``."""
    folder = call.text("folder")
    first = argument(call.arguments, "first", int)
    last = argument(call.arguments, "last", int)
    if not folder.endswith("/"):
        raise HttpError(400, "The name of a folder ends in /.")
    search = _Search(call, folder)
    first, last = await _whole_deletion(search, first, last)
    before = datetime.fromtimestamp(min(max(0, first - 1) / 1000, call.services.runtime.wall_time()), UTC)
    moment = await call.fs.history.moment(folder, before, partial=True)  # a bucket gets the settings that it had then
    is_gone = not await call.fs.folders.exists(folder)  # a former expiry rule must not reach the files of a new one
    done: Document = {}
    async for files, more in _batches(search, first, last):
        differences = [Difference(info.name, info, None) for info in files]
        done = past.joined(done, await past.apply(call, moment, differences, False, settings=is_gone and not more))
    return done


async def _had_name(fs: Client, file_id: int, name: str) -> bool:
    async for former in fs.history.former(name):
        if former.info.file_id == file_id:
            return True
    async for trashed in fs.trash(name):  # what 0.2.0 or earlier has deleted is no former file
        if trashed.info.file_id == file_id:
            return trashed.info.name == name
    return False


async def restore(call: Call) -> None:
    """
    Restore files, as `dfs trash restore` does.  The former name needs the right to write, and any other the rights of a
    move.
    """

    async def one(name: str, version: int) -> None:
        try:
            await call.fs.restore(version, name)
        except PermissionDenied:
            if not await _had_name(call.fs, version, name):
                raise
            await call.fs.restore(version)

    await gather(call.services.runtime.reactor, [one(*each) for each in versions_in(call)])


async def retention(call: Call) -> Document:
    """Report how long the trash keeps files, how many more it takes if it has a limit, and why it may erase early."""
    overview = await call.fs.monitor.overview()
    trash = overview.trash
    files_left = None if trash.limit is None else max(0, trash.limit - trash.files)
    return {"keep_ms": overview.keep_ms, "room": files_left, "warning": sentence_of(trash_warning(trash))}


async def timeline(call: Call) -> Document:
    """List the moments of a folder's past that the page offers: its snapshots, and those just before files were deleted
    or replaced.
    """
    folder = call.text("folder")
    now = await call.fs.history.moment(folder)
    changes: list[Document] = []
    search = _Search(call, folder)
    for each in await search.newest():
        if not each.at_ms:
            break
        if not changes or changes[-1]["before"] - each.at_ms > CHANGE_GAP_MS:
            if len(changes) == MAX_RECENT:
                break
            changes.append({"files": 0, "name": each.info.name})
        changes[-1]["before"] = each.at_ms - 1
        if not each.info.name.endswith("/"):
            changes[-1] |= {"files": changes[-1]["files"] + 1, "name": each.info.name}
    return {
        "complete_from": now.exact_from_ms + 999,
        "changes": changes,
        "stopped_at": search.stopped_at,
        "is_cut": search.is_cut,
        "snapshots": await past.snapshots_of(call.fs, now.folder),
    }
