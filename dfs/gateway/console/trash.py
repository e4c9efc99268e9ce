"""Finds and restores deleted or replaced files for the console: those in the trash, and those of buckets with versions.

The cluster keeps files, not deletions.  Files that went at about the same time, and left their folder empty,
are shown and restored as that folder.  That holds also if new files were stored under its name since.

A search is bounded, and its answer says where it stopped.  The restore of a folder reads everything in it.
"""

import re
from collections.abc import AsyncIterator
from contextlib import suppress
from datetime import UTC, datetime

from attrs import define

from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import BadTime, FileNotFound, HistoryGone, PermissionDenied
from dfs.client.past.undo import Difference
from dfs.codec.record import record
from dfs.gateway.console import past
from dfs.gateway.console.call import Call, Document, argument, each_entry, versions_in
from dfs.gateway.console.search import folded
from dfs.gateway.http import HttpError
from dfs.health.words import sentence_of, trash_warning
from dfs.protocol.messages import FileInfo, Right, TrashOrder, Version, VersionPage
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.concurrency import gather, next_or, pause

MAX_FILES = 60_000  # that one request holds at a time
MAX_TRASHED = 200_000  # the newest, that one search reads
MAX_VERSIONS = 20_000  # the same
MAX_ROWS = 500
SAMPLED_FILES = 20  # of a folder, to tell whether it is newer than a deletion
MAX_LOOKS_BACK = 200  # into the history of folders, in one search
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
                if each.info.name.startswith(self._folder) and text in folded(each.info.name):
                    found.append(each)
        hidden = [each async for each in self._behind_markers(after, MAX_VERSIONS) if text in folded(each.info.name)]
        return sorted([*found, *hidden], key=lambda each: -each.at_ms)

    async def all(self, after: str = "") -> AsyncIterator[Gone]:
        """Yield all deleted files whose names follow ``after``, in the order of their names."""
        hidden = self._behind_markers(after, None)
        waiting = await next_or(hidden, None)
        async for each in self._in_trash(self._folder, TrashOrder.BY_NAME, after):
            while waiting and waiting.info.name < each.info.name:
                yield waiting
                waiting = await next_or(hidden, None)
            yield each
        while waiting:
            yield waiting
            waiting = await next_or(hidden, None)

    async def _in_trash(self, prefix: str, order: TrashOrder, after: str = "") -> AsyncIterator[Gone]:
        call = self._call
        began_ms = int(1000 * call.services.runtime.wall_time()) - await call.fs.cluster_time_ms()
        async for each in call.fs.trash(prefix, order, after=after):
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
    """Finds the folders that went with a file.  The cluster is asked once for the present of each."""

    def __init__(self, fs: Client) -> None:
        self._fs = fs
        self._since_ms: dict[str, int | None] = {}  # when its oldest file was stored, or None if the folder is gone
        self._restored_ms: dict[str, int] = {}  # since when its files are back, or 0 unless all were restored
        self._looks_back = 0

    def is_present(self, folder: str) -> bool:
        return self._since_ms[folder] is not None

    async def highest_missing(self, folders: list[str], at_ms: int) -> str:
        """The first of these folders that is gone, or that was gone at this time and has only newer files.  Or ""."""
        for folder in folders:
            if folder not in self._since_ms:
                page = await self._fs.folders.page(folder, delimiter="", limit=SAMPLED_FILES)
                self._since_ms[folder] = min((info.created_ms for info in page.files), default=None)
                self._restored_ms[folder] = min((info.restored_ms for info in page.files), default=0)
            if self._restored_ms[folder] > at_ms:  # its restore was stopped before this file
                return folder
            since_ms = self._since_ms[folder]
            if since_ms is None or (since_ms > at_ms and await self._was_missing(folder, at_ms)):
                return folder
        return ""

    async def _was_missing(self, folder: str, at_ms: int) -> bool:
        """Ask the history, because a folder whose files were all replaced has only newer files too."""
        self._looks_back += 1
        if self._looks_back <= MAX_LOOKS_BACK:
            with suppress(BadTime, HistoryGone, PermissionDenied):  # then its files are listed one by one
                when = datetime.fromtimestamp((at_ms + 0.5) / 1000, UTC)
                moment = await self._fs.history.moment(folder, when, partial=True)
                return not await self._fs.at(moment).folders.exists(folder)
        return False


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
        above = [folder for folder in _folders_above(name) if each.at_ms and search in folded(folder)]
        of_folders = (latest[folder] for folder in above if folder in latest)
        if row := next((row for row in of_folders if row.oldest.at_ms - each.at_ms <= DELETION_GAP_MS), None):
            row.files.setdefault(name, each)
        elif len(rows) <= MAX_ROWS:
            folder = await folders.highest_missing(above, each.at_ms)
            if folder or not name.endswith("/"):
                rows.append(Row(folder or name, {name: each}))
            if folder:
                latest[folder] = rows[-1]

    # The only file of a folder that is there again is shown as a file, which can be restored under another name.
    for row in rows:
        if row.name.endswith("/") and folders.is_present(row.name) and len(row.files) == 1:
            row.name = row.newest.info.name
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
    text = folded(call.text("search"))
    search = _Search(call, "")
    rows = await _rows(call, await search.newest(text, call.request.query.get("after", "")), text)
    shown = await gather(call.services.runtime.reactor, (_row_document(call.fs, row) for row in rows[:MAX_ROWS]))
    user = await principal_of(call.fs.users)
    for row, document in zip(rows, shown, strict=False):
        document["may_restore"] = user.may(Right.WRITE, row.newest.info.name)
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


async def _next_step(search: _Search, first: int, last: int, after: str) -> tuple[list[FileInfo], bool]:
    """The last file that each of the next names lost between these times, and whether more follow."""
    files: dict[str, Gone] = {}
    async for each in search.all(after):
        name = each.info.name
        if first <= each.at_ms <= last:
            if name not in files and len(files) == past.STEP:
                return [gone.info for gone in files.values()], True
            files[name] = max(each, files.get(name, each), key=lambda gone: gone.at_ms)
    if not files and not after:
        raise HttpError(404, "This folder was restored already, or is no longer kept. Reload the page.")
    return [gone.info for gone in files.values()], False


async def restore_folder(call: Call) -> Document:
    """Give each name in the folder the last file that it lost in the deletion from ``first`` to ``last``.

    It makes one step, as :func:`past.undo` does.
    """
    folder = call.text("folder")
    first = argument(call.arguments, "first", int)
    last = argument(call.arguments, "last", int)
    after = call.optional("after")
    if not folder.endswith("/"):
        raise HttpError(400, "The name of a folder ends in /.")
    search = _Search(call, folder)
    history = call.fs.history
    if not after:
        first, last = await _whole_deletion(search, first, last)
    then = datetime.fromtimestamp(min(max(0, first - 1) / 1000, call.services.runtime.wall_time()), UTC)
    moment = await history.moment(folder, then, partial=True)  # a bucket gets the settings that it had then

    files, more = await _next_step(search, first, last, after)
    step = [Difference(info.name, info, None) for info in files]
    before = await history.moment(folder)
    result = await past.make_step(call, moment, [folder], step)
    answer = await past.answer_of(call, before, step, result)
    if more:
        answer["next"] = {"first": first, "last": last, "after": files[-1].name}
    return answer


async def _had_name(fs: Client, file_id: int, name: str) -> bool:
    async for former in fs.history.former(name):
        if former.info.file_id == file_id:
            return True
    async for trashed in fs.trash(name):  # what 0.2.0 or earlier has deleted is no former file
        if trashed.info.file_id == file_id:
            return trashed.info.name == name
    return False


async def restore(call: Call) -> Document:
    """
    Restore files, as `dfs trash restore` does.  The former name needs the history and the right to write, and any other
    also the rights of a move.
    """

    async def one(name: str, version: int) -> None:
        try:
            await call.fs.restore(version, name)
        except PermissionDenied:
            if not await _had_name(call.fs, version, name):
                raise
            await call.fs.restore(version)

    return await each_entry(call, versions_in(call), one)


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
