"""The one place where names change.  Every rule that gives a file a name or takes it away comes through here.

A name is unique, and changes whole, by one entry, or not at all.  Its time of last change never goes back.
"""

from __future__ import annotations

from attrs import evolve

from dfs.metaserver.apply import past, quota, settings
from dfs.metaserver.tables.records import KEPT, FileRecord, FileState, NumberRecord
from dfs.metaserver.tables.schema import NAMES
from dfs.metaserver.tables.transaction import MOST_MS, Transaction


def link(state: Transaction, file_id: int, file: FileRecord, checks_quota: bool = True) -> FileRecord:
    """The file takes its name, and is stored as it is returned.  A file that had the name goes to the trash.

    Raises QuotaExceeded."""
    if (former := state.named_file(file.name)) is not None:
        _take_name(state, former[1])
        past.keep(state, *former)
        file = _changed(state, file, former[1].last_change_ms + 1)
    if quota.count(state, file.name, 1, file.size) and file.size and checks_quota:
        quota.check(state, file.name, 0)
    state.put(NAMES, file.name, NumberRecord(file_id))
    state.put_file(file_id, file)
    state.head.files += 1
    state.head.file_bytes += file.size
    settings.name_came(state, file.name)
    return file


def unlink(state: Transaction, file_id: int, file: FileRecord) -> None:
    """The file is deleted: it loses its name and goes to the trash."""
    _take_name(state, file)
    past.keep(state, file_id, file)
    settings.name_left(state, file.name)


def relink(state: Transaction, file_id: int, file: FileRecord, new: FileRecord, checks_quota: bool) -> FileRecord:
    """The id goes on as ``new``: under another name, with other properties, or back from the trash."""
    if file.state is FileState.LIVE:
        _take_name(state, file)
    else:
        past.leave_trash(state, file_id, file)
    new = link(state, file_id, _changed(state, evolve(new, ends_ms=0), state.wall_ms()), checks_quota)
    if file.state is FileState.LIVE and new.name != file.name:
        settings.name_left(state, file.name)
    return new


def hide(state: Transaction, file_id: int, file: FileRecord, name: str) -> None:
    """A rebuild has found that the file is only content of another one, which was uploaded as ``name``."""
    _take_name(state, file)
    state.put_file(file_id, evolve(file, name=name, ends_ms=KEPT))


def _take_name(state: Transaction, file: FileRecord) -> None:
    quota.count(state, file.name, -1, -file.size)
    state.put(NAMES, file.name, None)
    state.head.files -= 1
    state.head.file_bytes -= file.size


def _changed(state: Transaction, file: FileRecord, at_ms: int) -> FileRecord:
    return evolve(file, changed_ms=min(at_ms, MOST_MS)) if at_ms > file.last_change_ms and state.has_level(5) else file
