"""Changes the files of a directory so that the disk may be pulled at any moment.

A change is *staged*, and many are *committed* together, because a sync takes long on a spinning disk.  The changes of a
batch take each step together, and share its sync:

1. The new file is written beside its place, under the name ``.dfs-new-TIME``.  A deletion writes an empty one.
2. That file and its name are synced.
3. Its line is added to the index, and synced.  From now on the change counts.
4. The former file is moved into the past, and that is synced.
5. The new file gets its name, and that is synced.  Only now the caller is answered.

So a file ``.dfs-new-TIME`` tells that a change was torn.  With a line it is finished, and without one removed, when a
writer next reads that directory.  A round that was cut short runs again, and so reads it.  A reader changes nothing,
and finds the bytes wherever they are (tree.py).

A *move* gives a file another name, and keeps the past true without a second copy.  Each step is synced:

1. The new name gets its line.  While its file is missing, the name counts as missing.
2. The line of the former name is written again, and now says which version has its bytes.
3. The file is renamed.
4. The former name gets the line of a deletion.  If that is torn, the next writer adds it.

A move to the same name only gives the file a new record.  It adds the line of step 2 and then that of step 1, at once.

One process writes at a time, and one thread of it.  Everything here blocks, and raises DiskError.
"""

import errno
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import islice
from math import ceil
from typing import Any, NamedTuple

from attrs import Factory, define

from dfs.client.backup.disk import index, names
from dfs.client.backup.disk.drives import Held
from dfs.client.backup.disk.index import Version
from dfs.client.backup.disk.tree import MAX_DEPTH, Directory, Tree, incoming_name
from dfs.disk.errors import DiskError, DiskFull, NotFound
from dfs.disk.interfaces import IDiskFile
from dfs.disk.shared_sync import sync_files_at_once, sync_folders_at_once

DAY_US = 86_400 * 10**6
MAX_BATCH = 256  # changes.  Each holds a descriptor until its commit, and most processes may have 1024
MAX_PATH = 3000  # bytes of a directory's path.  The kernel takes 4096 for all of a path
MAX_DIRECTORY_NAMES = 2_000_000  # a directory is in memory whole, with about 700 bytes for each name
BAD_NAME = (errno.EINVAL, errno.ENAMETOOLONG, errno.EILSEQ)


class Staged(NamedTuple):
    """A change whose new ``file`` is written and still open.  ``details`` go into its line."""

    directory: Directory
    name: str
    version: Version
    details: Mapping[str, Any]
    file: IDiskFile


class Move(NamedTuple):
    """A file that is to get another key, or keep its own.  ``details`` replace those of its line."""

    source: str
    key: str
    details: Mapping[str, Any]
    modified_ns: int = 0


@define(eq=False)
class Batch:
    """The changes that are committed together, by their keys.  ``error`` is why that has failed."""

    changes: dict[str, Staged] = Factory(dict)
    error: DiskError | None = None


@define
class _Moves:
    """The moves that are carried out together: their lines by directory, and their new paths and keys by the former."""

    new_lines: dict[Directory, list[dict[str, Any]]] = Factory(dict)
    former_lines: dict[Directory, list[dict[str, Any]]] = Factory(dict)
    paths: dict[str, str] = Factory(dict)
    keys: dict[str, str] = Factory(dict)


class Store:
    """The files below a held directory.

    :param writes: this process has the lock.
    :ivar batch: the changes that are staged.
    """

    def __init__(self, held: Held, wall_time: Callable[[], float], writes: bool) -> None:
        self.held = held
        self.writes = writes
        self.batch = Batch()
        self._disk = held.disk
        self._wall_time = wall_time
        self._last_us = 0
        self._is_strict = writes and self._has_rules_of_windows()
        self.tree = Tree(held, self._is_strict, self._settle if writes else None)

    def _has_rules_of_windows(self) -> bool:
        if self._disk.exists(f"{self.held.path}/{names.MARK.upper()}"):
            return True
        probe = f"{self.held.path}/{names.INCOMING}:"
        try:
            self._disk.open(probe, create=True).close()
        except DiskFull:
            return True
        except DiskError as error:
            if error.errno not in (*BAD_NAME, errno.ENOENT):
                raise
            return True
        self._disk.unlink(probe)
        return False

    def new_time(self, former: Version | None = None) -> int:
        """The time for a new version.  It follows the earlier ones although the clock was set back, unless by more than
        a day.  Then it was they that had the wrong time.
        """
        now_us = int(self._wall_time() * 10**6)
        earlier = [former] if self._last_us else [former, *(each[-1] for each in self.tree.at("").versions.values())]
        floors = [each.time_us + 1000 for each in earlier if each and each.time_us < now_us + DAY_US]  # S3 shows ms
        self._last_us = max(now_us, self._last_us + 1, *floors)
        return self._last_us

    # ---- staging

    def put(self, key: str, content: bytes, etag: str, details: Mapping[str, Any], modified_ns: int) -> None:
        def write(path: str) -> IDiskFile:
            file = self._disk.open(path, exclusive=True)
            try:
                if content:
                    file.pwrite([content], 0)
                    file.begin_writeback(len(content), 0)
                self._set_time(path, modified_ns)
            except DiskError:
                file.close()
                self._disk.unlink(path)
                raise
            return file

        self._stage(key, len(content), etag, details, write)

    def move_in(self, key: str, source: str, etag: str, details: Mapping[str, Any], modified_ns: int) -> None:
        """Stage a file that lies elsewhere on the disk."""

        def move(path: str) -> IDiskFile:
            self._set_time(source, modified_ns)
            self._disk.rename(source, path)
            return self._disk.open(path)

        self._stage(key, self._disk.stat(source).length, etag, details, move)

    def delete(self, key: str) -> None:
        if key in self.batch.changes:
            self.commit(self.batch)
        directory, name = self.tree.directory_of(key)
        if directory and (latest := directory.latest(name)) and not latest.is_deletion:
            self._stage(key, -1, "", {}, lambda path: self._disk.open(path, exclusive=True))

    def _set_time(self, path: str, modified_ns: int) -> None:
        with suppress(DiskError):  # it is only for people.  On exFAT only the owner of the mount may set it
            self._disk.restore(path, modified_ns, 0)

    def _stage(
        self, key: str, size: int, etag: str, details: Mapping[str, Any], make: Callable[[str], IDiskFile]
    ) -> None:
        if key in self.batch.changes or len(self.batch.changes) >= MAX_BATCH:
            self.commit(self.batch)
        self.tree.trim()
        self.tree.may_forget = False  # a directory that is read anew would take a staged file for a torn one
        try:
            directory, name = self._make_directories(key)
            former = directory.latest(name)
            if former is None:
                _check_name_count(directory)
            has_file = size > 0 or (size == 0 and bool(name))
            file_name = (former and former.file) or self._free_name(directory, name, False) if has_file else ""
            version = Version(self.new_time(former), file_name, size, etag)
            if former and not former.is_deletion:
                self._make_past_directory(directory, version)
            file = make(self.tree.path(directory, incoming_name(version)))
            directory.taken.add(names.folded(file_name, self._is_strict))
            self.batch.changes[key] = Staged(directory, name, version, details, file)
        finally:
            self.tree.may_forget = not self.batch.changes

    def _make_directories(self, key: str) -> tuple[Directory, str]:
        """The directory of a key, which is made if it is missing, and the rest of the key."""
        *parts, name = key.split("/")
        directory = self.tree.at("")
        for part in parts:
            directory = self.tree.child(directory, part) or self._make_directory(directory, part)
        return directory, name

    def _free_name(self, directory: Directory, name: str, is_directory: bool) -> str:
        """The name on the disk for a new entry."""
        if names.fits(name, self._is_strict) and names.folded(name, self._is_strict) not in directory.taken:
            try:
                if not self._disk.exists(self.tree.path(directory, name)):
                    return name
            except DiskError as error:
                if error.errno not in BAD_NAME:
                    raise
        return names.substitute(name, is_directory)

    def _make_directory(self, parent: Directory, name: str) -> Directory:
        if parent.path.count("/") >= MAX_DEPTH or len(parent.path.encode()) > MAX_PATH:
            raise _too_deep(parent.path)
        _check_name_count(parent)
        disk_name = self._free_name(parent, name, True)
        path = self.tree.path(parent, disk_name)
        self._disk.make_folders(path)
        if disk_name != name:
            index.append(self._disk, f"{path}/{names.INDEX}", [{"folder": name}])
            parent.children.pop(disk_name, None)  # it was made before, and did not get that line
        parent.children[name] = disk_name
        parent.taken.add(names.folded(disk_name, self._is_strict))
        parent.order = None
        return self.tree.at(f"{parent.path}/{disk_name}")

    def _make_past_directory(self, directory: Directory, successor: Version) -> None:
        """Make the place for a former file.  It also tells :meth:`expire` which indexes have old lines."""
        if not self._disk.exists(path := self.tree.past_directory(directory, successor)):
            self._disk.make_folders(path)

    # ---- committing

    def commit(self, batch: Batch) -> None:
        """Make the changes of a batch durable, unless that is done.  Raises the error of the batch, if it has one."""
        if batch is self.batch and batch.changes and batch.error is None:
            self.batch = Batch()
            try:
                self._commit(list(batch.changes.values()))
            except DiskError as error:
                batch.error = error
                self.tree.forget()  # what was torn is settled when its directory is read again
            finally:
                self.tree.may_forget = True
                _close_all(batch)
        if batch.error is not None:
            raise batch.error

    def abandon(self, error: DiskError) -> None:
        """Give up the staged changes."""
        if self.batch.changes:
            self.batch.error = error
            _close_all(self.batch)

    def _commit(self, changes: list[Staged]) -> None:
        directories = dict.fromkeys(each.directory for each in changes)
        for directory in directories:  # first, so that one commit of a journal does for all bytes and names
            self._disk.open(self.tree.path(directory, names.INDEX), create=True).close()
        self._sync_files([each.file for each in changes])
        for change in changes:
            change.file.close()
        self._sync_directories(self.held.path + each.path for each in directories)

        rows: dict[Directory, list[dict[str, Any]]] = {each: [] for each in directories}
        for directory, name, version, details, _ in changes:
            former = directory.latest(name)
            if former and not former.length:  # it was found without a line, and needs one to be found in the past
                rows[directory].append(directory.versions[name].pop().fields(name))
            rows[directory].append(version.fields(name) | dict(details))
        self._append(rows)
        self._finish([(each.directory, each.name) for each in changes])

    def _append(self, rows: Mapping[Directory, list[dict[str, Any]]]) -> None:
        """Add lines to the indexes of directories, durably.  The name of a new index is not synced."""
        left = iter(rows)
        while group := list(islice(left, MAX_BATCH)):
            with ExitStack() as opened:
                paths = [self.tree.path(each, names.INDEX) for each in group]
                files = [opened.enter_context(closing(self._disk.open(path, create=True))) for path in paths]
                sync = partial(self._sync_files, files)
                written = index.append_to_each(self._disk, files, [rows[each] for each in group], sync)

            for directory, lines in zip(group, written, strict=True):
                for line in lines:
                    told = index.version_in(line)
                    assert told is not None
                    directory.add(*told)

    def _finish(self, changed: list[tuple[Directory, str]]) -> None:
        """Carry out the last lines of these names: move their former files away, and give the new ones their names."""
        moved = []
        for directory, name in changed:
            *earlier, version = directory.versions[name][-2:]
            if earlier and earlier[0].file and self._move_to_past(directory, earlier[0], version):
                moved += [self.tree.past_directory(directory, version), self.held.path + directory.path]
        self._sync_directories(moved)

        for directory, name in changed:
            version = directory.versions[name][-1]
            incoming = self.tree.path(directory, incoming_name(version))
            if version.file:
                self._disk.rename(incoming, self.tree.path(directory, version.file))
            else:
                self._disk.unlink(incoming)
        self._sync_directories(self.held.path + directory.path for directory, _ in changed)

    def _move_to_past(self, directory: Directory, former: Version, successor: Version) -> bool:
        """Returns False if there is nothing to move."""
        source = self.tree.path(directory, former.file)
        target = self.tree.past_path(directory, former, successor)
        if not successor.file:
            directory.taken.discard(names.folded(former.file, self._is_strict))
        if not self._disk.exists(source) or (successor.file and self._disk.exists(target)):
            return False
        self._make_past_directory(directory, successor)
        self._disk.rename(source, target)
        return True

    def _sync_files(self, files: Sequence[IDiskFile]) -> None:
        if not sync_files_at_once(self._disk, files):
            for file in files:
                file.sync()

    def _sync_directories(self, paths: Iterable[str]) -> None:
        distinct = list(dict.fromkeys(paths))
        if not sync_folders_at_once(self._disk, distinct):
            for path in distinct:
                self._disk.sync_folder(path)

    def _settle(self, directory: Directory) -> None:
        """Finish or remove the torn changes of a directory that was just read."""
        path = self.tree.path(directory, names.INDEX)
        if directory.index_name != names.INDEX:
            self._disk.rename(self.tree.path(directory, directory.index_name), path)
            directory.index_name = names.INDEX
        if not directory.incoming:
            return self._end_moved(directory, directory.versions)

        torn = [
            name for name, versions in directory.versions.items() if incoming_name(versions[-1]) in directory.incoming
        ]
        for name in sorted(directory.incoming - {incoming_name(directory.versions[each][-1]) for each in torn}):
            self._disk.unlink(self.tree.path(directory, name))
        if torn:  # their writer was killed, or its sync has failed
            index.write_again(self._disk, path, min(directory.versions[name][-1].offset for name in torn))
            self._finish([(directory, name) for name in torn])
        directory.incoming.clear()
        self._end_moved(directory, directory.versions)

    # ---- moving

    def move(self, moves: Iterable[Move]) -> dict[str, str]:
        """Rename files, durably.  Returns their new keys by their former ones.

        A file stays if it is damaged, or if its new key has a file or does not fit the disk.
        """
        self.commit(self.batch)
        self.tree.trim()
        self.tree.may_forget = False
        try:
            plan = _Moves()
            for move in moves:
                try:
                    self._plan_move(move, plan)
                except DiskError as error:
                    if error.errno not in (*BAD_NAME, errno.EMLINK):
                        raise
            self._carry_out(plan)
            return plan.keys
        except DiskError:
            self.tree.forget()  # what was torn is settled when its directory is read again
            raise
        finally:
            self.tree.may_forget = True

    def _plan_move(self, move: Move, plan: _Moves) -> None:
        source, source_name = self.tree.directory_of(move.source)
        found = self.tree.present(source, source_name) if source else None
        if source is None or found is None or not found.path or found.size != found.version.size:
            return
        fields = index.read_line(self._disk, self.tree.path(source, names.INDEX), found.version)
        directory, name = self._make_directories(move.key)
        stays = move.key == move.source
        if not fields or (self.tree.present(directory, name) and not stays):
            return

        former = directory.latest(name)
        if former is None:
            _check_name_count(directory)
        file_name = (former and former.file) or self._free_name(directory, name, False)
        time_us = max(self.new_time(former), found.version.time_us + 1000)
        version = Version(time_us, file_name, found.size, found.version.etag)
        directory.taken.add(names.folded(file_name, self._is_strict))

        kept = {key: value for key, value in fields.items() if key != "moved_to"}
        new_line = kept | version.fields(name) | dict(move.details)
        former_line = kept | {"moved_to": [move.key, time_us]}
        if stays:
            self._make_past_directory(directory, version)
            self._set_time(found.path, move.modified_ns)
            plan.new_lines.setdefault(directory, []).extend((former_line, new_line))
        else:
            plan.new_lines.setdefault(directory, []).append(new_line)
            plan.former_lines.setdefault(source, []).append(former_line)
            plan.paths[found.path] = self.tree.path(directory, file_name)
        plan.keys[move.source] = move.key

    def _carry_out(self, plan: _Moves) -> None:
        self._append(plan.new_lines)
        self._sync_directories(self.held.path + each.path for each in plan.new_lines)
        self._append(plan.former_lines)

        for source, target in plan.paths.items():
            self._disk.rename(source, target)
        self._sync_directories(self.held.path + each.path for each in (*plan.new_lines, *plan.former_lines))

        for directory, rows in plan.former_lines.items():
            self._end_moved(directory, [each["name"] for each in rows])

    def _end_moved(self, directory: Directory, candidates: Iterable[str]) -> None:
        """Delete those of these names whose files were moved away."""
        rows = []
        for name in candidates:
            latest = directory.versions[name][-1]
            if latest.moved_to and not self._disk.exists(self.tree.path(directory, latest.file)):
                deletion = Version(latest.moved_to[1])
                self._make_past_directory(directory, deletion)
                directory.taken.discard(names.folded(latest.file, self._is_strict))
                rows.append(deletion.fields(name))
        if rows:
            self._append({directory: rows})

    # ---- the past

    def expire(self, keep: int) -> None:
        """Count today as a day of use, and remove the former files that have stayed for ``keep`` seconds of such days.

        The past has a directory for each day of use.  So neither a drawer nor a clock that jumps makes a file older.
        """
        past = f"{self.held.path}/{names.PAST}"
        today = names.day_of(int(self._wall_time() * 10**6))
        if not self._disk.exists(f"{past}/{today}"):
            with suppress(DiskFull):  # the days that go below may make room
                self._disk.make_folders(f"{past}/{today}")
        listed = self._list_past()
        earlier_days = sorted(each for each in listed if names.is_day(each) and each < today)
        kept_days = ceil(keep * 10**6 / DAY_US)
        self.erase_past(earlier_days[:-kept_days])

    def erase_past(self, days: Iterable[str]) -> None:
        """Remove the former files of these days, and their lines.  The days must be the oldest, in order.  Those that
        are pinned stay.
        """
        pinned = self.pinned_day()
        for day in days:
            if pinned and day >= pinned:
                return
            self.commit(self.batch)
            self._expire_below(f"{self.held.path}/{names.PAST}/{day}", "", day)
            self.tree.forget()

    def pin(self, prefix: str, time_us: int | None) -> None:
        """Keep all former files from this time on, durably, for the sake of the copy at ``prefix``.  None ends that."""
        past = f"{self.held.path}/{names.PAST}"
        suffix = names.pin_suffix(prefix)
        pins = [each for each in self._list_past() if each.endswith(suffix)]
        if time_us is None:
            for name in pins:
                self._disk.unlink(f"{past}/{name}")
        elif not any(names.pinned_day(each) <= names.day_of(time_us) for each in pins):
            self._disk.make_folders(past)
            self._disk.open(f"{past}/{names.day_of(time_us)}{suffix}", create=True).close()
            self._disk.sync_folder(past)

    def pinned_day(self) -> str:
        """The first day of the past that must stay, or ""."""
        return min(filter(None, map(names.pinned_day, self._list_past())), default="")

    def _list_past(self) -> list[str]:
        past = f"{self.held.path}/{names.PAST}"
        return self._disk.list_folder(past) if self._disk.exists(past) else []

    def past_sizes(self) -> dict[str, int]:
        """The bytes of the former files, by their day."""
        past = f"{self.held.path}/{names.PAST}"
        return {day: self._size_of(f"{past}/{day}") for day in self._list_past() if names.is_day(day)}

    def _size_of(self, path: str) -> int:
        found = self._disk.stat(path)
        if not found.is_folder:
            return found.length
        return sum(self._size_of(f"{path}/{name}") for name in self._disk.list_folder(path))

    def _expire_below(self, day_path: str, path: str, day: str) -> None:
        """Remove one file or directory of a day.  A directory goes after its lines, so a torn run is repeated."""
        try:
            return self._disk.unlink(day_path + path)  # so a link is removed, and never followed
        except DiskError as error:
            if error.errno != errno.EISDIR:
                raise
        for name in self._disk.list_folder(day_path + path):
            self._expire_below(day_path, f"{path}/{name}", day)
        with suppress(NotFound, DiskFull):  # lines without files do no harm, and go with those of a later day
            self._compact(self.tree.at(path), day)
        self._disk.remove_tree(day_path + path)

    def _compact(self, directory: Directory, day: str) -> None:
        """Drop the lines of the versions that ended by that day.  A directory that has nothing left is removed."""
        kept: set[int] = set()
        for versions in directory.versions.values():
            first = 0
            while first + 1 < len(versions) and names.day_of(versions[first + 1].time_us) <= day:
                first += 1
            kept.update(each.offset for each in versions[first + versions[first].is_deletion :] if each.length)

        self.tree.forget()
        path = self.tree.path(directory, names.INDEX)
        entries = self._disk.list_folder(self.held.path + directory.path)
        if directory.path and not kept and set(entries) <= {names.INDEX, names.NEXT_INDEX}:
            self._disk.remove_tree(self.held.path + directory.path)
            return

        next_path = self.tree.path(directory, names.NEXT_INDEX)
        lines = index.read_lines(self._disk, path) if names.INDEX in entries else ()
        with closing(self._disk.open(next_path, create=True)) as file:
            file.truncate(0)
            offset = 0
            for line in lines:
                if line.offset in kept or "folder" in line.fields:
                    offset += file.pwrite([index.encode(line.fields) + b"\n"], offset)
            file.sync()
        self._disk.rename(next_path, path)
        self._disk.sync_folder(self.held.path + directory.path)


def check_depth(key: str) -> None:
    """Raise DiskError if a key lies below more directories than the store makes."""
    if key.count("/") > MAX_DEPTH:
        raise _too_deep(key)


def _too_deep(path: str) -> DiskError:
    return DiskError(path, "its path is too deep for a disk", errno.ENAMETOOLONG)


def _check_name_count(directory: Directory) -> None:
    """Refuse a further name in a directory that has too many.  Deleted ones count until their past expires."""
    if directory.name_count >= MAX_DIRECTORY_NAMES:
        reason = f"a backup on a disk holds at most {MAX_DIRECTORY_NAMES:,} names in one folder"
        raise DiskError(directory.path, reason, errno.EMLINK)


def _close_all(batch: Batch) -> None:
    for change in batch.changes.values():
        with suppress(DiskError):  # the batch has its error already
            change.file.close()
