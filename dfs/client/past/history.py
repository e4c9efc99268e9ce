"""The past of folders: moments, differences, windows, snapshots and the feed of changes (doc/history.md)."""

from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Protocol

from attrs import evolve, frozen

from dfs.client.context import Context
from dfs.client.errors import BadTime
from dfs.client.folders import PAGE_SIZE, Folder, Folders, under
from dfs.client.names import check_name
from dfs.client.past.times import FORMS, age_of, parse_time, show_time, with_zone
from dfs.client.past.undo import Difference, DifferenceKind, Differences, Names, Undo, UndoResult, compare_listings
from dfs.client.past.versions import Versions
from dfs.protocol import messages as m
from dfs.protocol.errors import (
    BadRequest,
    DFSError,
    FileNotFound,
    HistoryGone,
    Locked,
)
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.messages.folders import FolderRemoval, HistorySettings, Schedule, top_folder
from dfs.protocol.messages.history import Moment, Retention, Snapshot
from dfs.protocol.values import Lock, When
from dfs.runtime.concurrency import gather

__all__ = [
    "Difference", "DifferenceKind", "Emptied", "History", "KeptVersion", "Past", "UndoResult", "milliseconds", "view_of"
]  # fmt: skip


PARALLEL_REQUESTS = 32  # requests that erase or purge

type Past = str | datetime | Moment
"""A time as people type it, the label of a snapshot, a datetime, or a moment that was found before."""


class Files(Names, Protocol):
    """The part of :class:`dfs.client.api.Client` that History uses."""

    @property
    def folders(self) -> Folders: ...

    def at(self, moment: Moment) -> Files: ...

    def list(self, prefix: str) -> AsyncIterator[FileInfo]: ...

    def level(self) -> AsyncIterator[FileInfo | Folder]: ...

    async def stat(self, name: str) -> FileInfo: ...

    def trash(self, prefix: str, order: m.TrashOrder) -> AsyncIterator[m.TrashedFile]: ...


@frozen
class KeptVersion:
    """One entry in the history of a name: a file that had it from ``since_ms`` on, or without ``info`` a delete marker.

    A file that has lost the name did so at the stamp ``until``, at ``until_ms``.  Only an S3 version has a
    ``version_id``.
    """

    since_ms: int
    info: FileInfo | None
    version_id: int | None
    until: int | None = None
    until_ms: int | None = None


@frozen
class Emptied:
    """The result of emptying the trash: the ``files`` erased, and at most how many stored ``bytes`` that frees.
    ``uploads`` counts the unfinished uploads that were given up, with ``upload_bytes``.
    """

    files: int = 0
    bytes: int = 0
    uploads: int = 0
    upload_bytes: int = 0


def view_of(moment: Moment) -> When:
    """The When with which requests read at a moment.  If the moment is exact, those reads fail once it stops being
    so."""
    return When(moment.stamp, moment.folder if moment.is_exact else None)


def milliseconds(seconds: float) -> int:
    """Convert seconds to milliseconds.  Raises BadRequest."""
    if not 0 <= seconds < 1 << 40:
        raise BadRequest(f"{seconds} is not a usable number of seconds")
    return round(seconds * 1000)


class History:
    """``fs.history``: read, compare and restore the past of a folder.  Settings and snapshots belong to top folders,
    and to admins.
    """

    def __init__(self, context: Context, client: Files) -> None:
        self._context = context
        self._client = client

    async def moment(self, name: str, when: Past = "now", *, partial: bool = False) -> Moment:
        """Find a moment in the past of a file or folder, for :meth:`dfs.client.api.Client.at`.

        :param name: only its top folder counts, so write a top folder with its ``/``.  "" stands for all folders.
        :param when: such as ``10m``, ``yesterday``, ``2026-03-01T12:00``, the label of a snapshot, or a datetime.
        :param partial: accept a moment of which some files may be gone.  Its ``is_exact`` is false then.
        :raises BadTime: ``when`` is no time and no snapshot, is ambiguous, or lies in the future.
        :raises HistoryGone: the moment is older than the history.
        """
        moment = when if isinstance(when, Moment) else await self._find(top_folder(name), when)
        if not moment.is_exact and not isinstance(when, Moment) and name and "/" not in name:
            with suppress(BadRequest):  # it is no file outside buckets, whose past does not depend on any bucket
                moment = await self._find(name, when)
        if not moment.is_exact and not partial:
            raise HistoryGone(
                f"the history of {moment.folder or 'the cluster'} is complete only from "
                f"{show_time(moment.exact_from_ms + 999)} on, and {show_time(moment.wall_ms)} is before that",
                hint="choose a later time or a snapshot, or take what is left with --partial",
            )
        return moment

    async def _find(self, folder: str, when: str | datetime) -> Moment:
        now = datetime.fromtimestamp(self._context.runtime.wall_time(), UTC)
        try:
            time = parse_time(when, now) if isinstance(when, str) else with_zone(when)
        except BadTime as error:
            if not isinstance(when, str) or not 0 < len(when.encode(errors="replace")) < 256:
                raise
            try:
                return await self._context.ask(m.GetMoment(folder, None, when), Moment)
            except FileNotFound:
                if error.hint != FORMS:
                    raise error from None  # it is a time, but an ambiguous one
                raise BadTime(f"{when!r} is neither a time nor a snapshot of {folder or '/'}", FORMS) from None
        wall_ms = max(0, round(time.timestamp() * 1000))
        if time > now:
            raise BadTime(f"{time.isoformat()} lies in the future", "check the date and the time zone")
        return await self._context.ask(m.GetMoment(folder, None if time == now else wall_ms, ""), Moment)

    async def former(self, name: str) -> AsyncIterator[m.FormerFile]:
        """The files that had this name and are still kept, oldest first.  Any of them can be restored by its id."""
        check_name(name)
        after = 0
        while files := (await self._context.ask(m.ListFormer(name, after), m.FormerPage)).files:
            for file in files:
                yield file
            after = files[-1].until

    async def _newest_former(self, name: str, count: int) -> list[m.FormerFile]:
        """The last ``count`` files of :meth:`former`, or more."""
        check_name(name)
        found: list[m.FormerFile] = []
        while len(found) < count:
            request = m.ListFormer(name, found[-1].until if found else 0, newest=min(count - len(found), PAGE_SIZE))
            page = await self._context.ask(request, m.FormerPage)
            if not page.files:
                break
            found += page.files
        return found[::-1]

    async def versions(self, name: str, *, limit: int | None = None) -> list[KeptVersion]:
        """The present file of a name and all that is kept of its past, newest first, as `dfs versions` shows it.

        :param limit: give only so many, and do not read the older ones.
        """
        if limit is None:
            former = [each async for each in self.former(name)]
        elif limit < 1:
            raise BadRequest(f"the limit must be 1 or more, not {limit}")
        else:
            former = await self._newest_former(name, limit)
        kept = [KeptVersion(each.info.last_change_ms, each.info, None, each.until, each.until_ms) for each in former]
        with suppress(FileNotFound):
            info = await self._client.stat(name)
            kept.append(KeptVersion(info.last_change_ms, info, None))

        markers: list[KeptVersion] = []
        ids: dict[int, int] = {}
        if top_folder(name) and (await self._client.folders.info(top_folder(name))).settings.versioning:
            async for version in Versions(self._context).list(name, page_size=min(limit or PAGE_SIZE, PAGE_SIZE)):
                if version.name != name or len(markers) + len(ids) == limit:
                    break
                if version.info is None:
                    markers.append(KeptVersion(version.changed_ms, None, version.version_id))
                else:
                    ids[version.info.file_id] = version.version_id
        files = [evolve(each, version_id=ids.get(each.info.file_id)) for each in reversed(kept) if each.info]
        entries = files + markers
        entries.sort(key=lambda each: (bool(each.info and not each.until), each.since_ms), reverse=True)
        return entries[:limit]

    async def diff(
        self, prefix: str, before: Past, after: Past | None = None, *, partial: bool = False
    ) -> AsyncIterator[Difference]:
        """The names with this prefix that differ between two moments, in byte order.  ``after`` is now unless given."""
        old = self._client.at(await self.moment(prefix, before, partial=partial)).list(prefix)
        later = self._client if after is None else self._client.at(await self.moment(prefix, after, partial=partial))
        async for each in compare_listings(old, later.list(prefix)):
            yield each

    async def removed_folders(self, prefix: str, since: Past) -> dict[str, FolderRemoval]:
        """The top folders that were there at a moment and have lost their settings since, by being removed or renamed.

        :param prefix: a top folder with its ``/``, or "" for all.  Any other prefix gives none.
        """
        if prefix != top_folder(prefix):
            return {}
        moment = await self.moment(prefix, since, partial=True)
        found = {}
        then = self._client.at(moment)
        for folder in [prefix] if prefix else [each.name async for each in then.level() if isinstance(each, Folder)]:
            later = [each for each in (await self._client.folders.info(folder)).removals if each.stamp > moment.stamp]
            if later and await then.folders.exists(folder):
                found[folder] = later[0]
        return found

    async def undo(
        self,
        prefix: str,
        to: Past,
        *,
        delete: bool = False,
        partial: bool = False,
        differences: Sequence[Difference] | Differences | None = None,
        settings: bool | None = None,
        told: Callable[[Difference, DFSError | None], None] | None = None,
    ) -> UndoResult:
        """Give the names with this prefix the files and properties that they had at a moment.  No bytes are moved.
        It can be repeated after an interruption, and it can be undone itself.

        :param delete: also delete the names that were added since.  The moment must be exact for that.  If a file
            cannot be restored, they are kept: one of them may be that file under a new name.
        :param partial: see :meth:`moment`.
        :param differences: undo only these, as :meth:`diff` gave them.  A name that has changed since is not touched.
        :param settings: also give the :meth:`removed_folders` their settings back, except public access and those that
            were set again.  By default that is done only without ``differences``, because a former expiry rule would
            delete files that the caller did not choose.
        :param told: is called after each name, with the error if it failed.
        """
        moment = await self.moment(prefix, to, partial=partial)
        if delete and not moment.is_exact:
            hint = "leave --delete out, or choose a later time"
            raise BadRequest("some files of that moment are gone, so new names cannot be told from old ones", hint)
        settings = differences is None if settings is None else settings
        with closing(Differences()) as found:
            if differences is None:
                differences = found
                async for each in self.diff(prefix, moment, partial=True):
                    found.append(each)
            removed = await self.removed_folders(prefix, moment) if settings else {}
            return await Undo(self._context, self._client, told).run(differences, removed, delete=delete)

    # ---- windows

    async def configure(
        self,
        folder: str,
        *,
        keep: float | None = None,
        schedules: Sequence[Schedule] | None = None,
        feed: bool | None = None,
    ) -> HistorySettings:
        """Change what a top folder keeps.  What is None stays as it is; ``fs.folders.info`` shows the settings.

        The folder ``"/"`` has the default window and schedules of all present and future buckets, and of the files
        outside buckets.  A bucket's own setting wins, also if it is off; :meth:`use_default` ends it.

        :param keep: the window, in seconds: every moment that is younger can be read and restored.  0 turns it off.
        :param schedules: at most four, in place of those that it has, and none to turn them off.  Snapshots that were
            taken stay.
        :param feed: whether it records its changes for :meth:`changes`.
        """
        folder = "" if folder == "/" else folder
        info = await self._client.folders.info(folder)
        default = info.default_history or HistorySettings()

        # Of a bucket that is gone nothing is recorded, unless it would inherit something otherwise.
        wanted = info.settings.history
        if keep is not None:
            is_recorded = bool(folder) and (info.exists or default.window_ms > 0)
            window_ms = milliseconds(keep)
            wanted = evolve(wanted, window_ms=window_ms, is_window_off=is_recorded and not window_ms)
        if schedules is not None:
            is_recorded = bool(folder) and (info.exists or bool(default.schedules))
            wanted = evolve(wanted, schedules=tuple(schedules), are_schedules_off=is_recorded and not schedules)
        if feed is not None:
            wanted = evolve(wanted, feed=feed)
        await self._set(folder, wanted, info.settings.history)
        return wanted

    async def use_default(self, folder: str, *, keep: bool = True, schedules: bool = True) -> HistorySettings:
        """Have a bucket inherit the default again: its window with ``keep``, and its schedules with ``schedules``.  If
        the default keeps less than the bucket did, the rest is erased.
        """
        if not folder.strip("/"):
            raise BadRequest("the default inherits nothing", "name a bucket")
        former = wanted = (await self._client.folders.info(folder)).settings.history
        if keep:
            wanted = evolve(wanted, window_ms=0, is_window_off=False)
        if schedules:
            wanted = evolve(wanted, schedules=(), are_schedules_off=False)
        await self._set(folder, wanted, former)
        return wanted

    async def _set(self, folder: str, wanted: HistorySettings, former: HistorySettings) -> None:
        check_name(folder or "/")
        await self._context.mutate(
            lambda operation: m.SetHistory(operation, under(folder), wanted, former), m.Done, repeatable=False
        )

    async def drop(self, folder: str, before: Past = "now", *, versions: bool = False) -> list[Snapshot]:
        """Give up the past of a top folder before a moment, to get its space back: the window, the trash and the
        snapshots.  Returns the snapshots that stay because they are locked.

        :param folder: ``"/"`` stands for the files outside buckets, as in the calls on snapshots.
        :param before: see :meth:`drop_moment`.
        :param versions: also erase the S3 versions that were replaced or deleted by then, unless they are locked.
        """
        moment = await self.drop_moment(folder, before)
        stamp = moment.stamp
        locked = []

        await self._change(m.DropHistory, m.Done, folder, stamp)
        for snapshot in await self.snapshots(folder):
            is_dropped = snapshot.stamp < stamp or (before == "now" and snapshot.stamp == stamp)
            if is_dropped:
                try:
                    await self.delete_snapshot(folder, snapshot.label)
                except Locked:
                    locked.append(snapshot)
                except FileNotFound:
                    continue  # its mirror or schedule has given it up meanwhile

        top = _top(folder)
        if versions and top:
            await self._erase_versions(top, None if before == "now" else moment)
        await self._purge(top, lambda each: each.until <= stamp and top_folder(each.info.name) == top)
        return locked

    async def drop_moment(self, folder: str, before: Past) -> Moment:
        """The moment before which :meth:`drop` ends the past.  An age such as ``7d`` counts only the time in which the
        cluster has run, so a clock that is ahead cannot make new files look old."""
        moment = await self.moment(_top(folder), before, partial=True)
        age = None
        if isinstance(before, str):
            with suppress(BadTime):  # it is the label of a snapshot
                age = age_of(before)
        if not age:
            return moment
        now = await self.moment(_top(folder), partial=True)
        stamp = max(0, now.stamp - age // timedelta(microseconds=1))
        if stamp >= moment.stamp:
            return moment
        return evolve(moment, stamp=stamp, wall_ms=max(0, moment.wall_ms - (moment.stamp - stamp) // 1000))

    async def _erase_versions(self, folder: str, before: Moment | None) -> None:
        """Erase the older S3 versions in a folder that were superseded by the moment ``before``, or all older ones for
        None.

        The newest version of a name stays, also if it is a delete marker.  So no file gets its name back.
        """
        versions = Versions(self._context)

        async def older() -> AsyncIterator[m.Version]:
            newer: m.Version | None = None
            async for version in versions.list(folder):
                if newer and not version.is_latest and (before is None or _came_by(newer, before)):
                    yield version
                newer = version

        async def erase(version: m.Version) -> None:
            with suppress(FileNotFound, Locked):
                await versions.erase_older(version)

        await self._for_each(older(), erase)

    async def empty_trash(self, prefix: str = "", *, uploads: bool = False) -> Emptied:
        """
        Erase the deleted files with this prefix now, to get their space back.  What a window or a snapshot holds stays
        there.  Only an admin may.

        :param uploads: also give up all unfinished uploads, multipart ones too, that nobody has written to for a
            minute.  That takes no prefix.
        """
        if uploads and prefix:
            raise BadRequest("unfinished uploads are given up in all folders at once", hint="name no folder")

        ended = m.UploadsEnded(0, 0, uploads)
        count = 0
        length = 0
        while ended.more:
            ended = await self._context.ask(m.EndIdleUploads(), m.UploadsEnded)
            count += ended.count
            length += ended.bytes

        stored = await self._trashed_bytes(top_folder(prefix))
        purged = await self._purge(prefix, lambda each: True)
        return Emptied(purged.files, min(purged.bytes, stored), count, length)

    async def _trashed_bytes(self, folder: str) -> int:
        """The stored bytes that only the trash of a top folder holds, or for "" the whole trash."""
        if folder:
            return (await self._context.ask(m.GetFolder(folder), m.FolderInfo)).past.trashed_bytes
        return (await self._context.ask(m.GetSpace(), m.SpaceUse)).trash

    async def _purge(self, prefix: str, is_chosen: Callable[[m.TrashedFile], bool]) -> Emptied:
        """Erase the chosen files with this prefix that are in the trash now."""
        files = size = 0

        async def purge(trashed: m.TrashedFile) -> None:
            nonlocal files, size
            try:
                await self._context.mutate(partial(m.PurgeFile, file_id=trashed.info.file_id), FileInfo)
            except FileNotFound:
                return  # it has ended or was restored meanwhile
            files += 1
            size += trashed.info.size

        listed = self._client.trash(prefix, m.TrashOrder.NEWEST)  # so it never meets what is deleted meanwhile
        await self._for_each((each async for each in listed if is_chosen(each)), purge)
        return Emptied(files, size)

    async def _for_each[Answer](
        self, items: AsyncIterator[Answer], do: Callable[[Answer], Coroutine[Any, Any, None]]
    ) -> None:
        """Call ``do`` for each item, PARALLEL_REQUESTS at a time.  It reads one item ahead, because the request for
        the next page of a listing may refer to an item that ``do`` deletes.
        """
        batch: list[Answer] = []
        async for item in items:
            if len(batch) == PARALLEL_REQUESTS:
                await gather(self._context.runtime.reactor, map(do, batch))
                batch = []
            batch.append(item)
        await gather(self._context.runtime.reactor, map(do, batch))

    # ---- snapshots

    async def create_snapshot(
        self, folder: str, label: str, *, at: Past | None = None, lock: Lock | None = None
    ) -> Snapshot:
        """Keep a top folder as it is now, or as it was ``at`` an exact moment.  It takes no time and copies nothing.

        :raises FileExists: the folder has a snapshot with this label, or of that very moment.
        """
        if not _top(folder):
            raise BadRequest("a snapshot keeps one bucket", hint="name it, or give / a schedule")
        with suppress(BadTime):
            parse_time(label, datetime.fromtimestamp(self._context.runtime.wall_time(), UTC))
            raise BadRequest(f"{label!r} would be read as a time", hint=f"choose another label, such as snap-{label}")
        stamp = None if at is None else (await self.moment(under(folder), at)).stamp
        return await self._change(m.CreateSnapshot, Snapshot, folder, label, stamp, lock)

    async def snapshots(self, folder: str) -> tuple[Snapshot, ...]:
        """The snapshots of a top folder, oldest first."""
        return (await self._context.ask(m.ListSnapshots(_top(folder)), m.Snapshots)).snapshots

    async def delete_snapshot(self, folder: str, label: str, *, bypass: bool = False) -> None:
        """Delete a snapshot, and with it the files that nothing else keeps.  Raises FileNotFound, Locked."""
        await self._change(m.DropSnapshot, m.Done, folder, label, bypass)

    async def lock_snapshot(
        self,
        folder: str,
        label: str,
        *,
        retention: Retention | None = None,
        legal_hold: bool | None = None,
        bypass: bool = False,
    ) -> Snapshot:
        """Change the lock of a snapshot, as ``fs.versions.set_lock`` does for a version."""
        return await self._change(m.LockSnapshot, Snapshot, folder, label, retention, legal_hold, bypass)

    # ---- the feed

    async def changes(self, folder: str, after: int | None = None, *, properties: bool = False) -> m.ChangePage:
        """The next changes in a top folder after a stamp.  Without one it gives only the present ``position``.

        :param properties: give those of the files that still have their names, except for tags.
        :raises HistoryGone: the feed keeps seven days or 200,000 changes, and some after that stamp are gone.
        """
        return await self._context.ask(m.ListChanges(under(folder), after, properties), m.ChangePage)

    async def _change[Answer](
        self, request: Callable[..., object], answer: type[Answer], folder: str, *fields: Any
    ) -> Answer:
        check_name(folder)
        return await self._context.mutate(
            lambda operation: request(operation, _top(folder), *fields), answer, repeatable=False
        )


def _top(folder: str) -> str:
    """A top folder as requests name it.  ``/`` stands for the files outside buckets, whose folder is ""."""
    return "" if folder == "/" else under(folder)


def _came_by(version: m.Version, moment: Moment) -> bool:
    """Whether a version was made at or before a moment.  One from before the history was kept has no stamp, so its time
    counts.
    """
    return version.stamp <= moment.stamp if version.stamp else version.changed_ms <= moment.wall_ms
