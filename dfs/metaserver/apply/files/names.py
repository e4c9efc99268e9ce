"""The namespace: every rule that gives a file a name or takes it away goes through this module.

A name is unique, and changes whole, by one entry, or not at all.  Each change has a stamp, so a file had its name from
``since`` until ``until``, and the spans of one name never overlap.  An id has one name for one span: when it goes on
under another name or with other properties, a stand-in takes its place in the past (dfs.metaserver.apply.files.past).
"""

from attrs import evolve

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import CopyFiles
from dfs.metaserver.apply.files import (
    drafts,
    due,
    feed,
    folder_times,
    following,
    locks,
    past,
    provenance,
    quota,
    settings,
    versions,
)
from dfs.metaserver.tables import expiry
from dfs.metaserver.tables.clock import DAY_MS
from dfs.metaserver.tables.records import KEPT, NEVER, FileRecord, FileState, History, Holder
from dfs.metaserver.tables.schema import ALL_COUNTED, COPIED, EXPIRY, LOCK_HOLDERS, NAMES
from dfs.metaserver.tables.transaction import MAX_TIME_MS, Transaction
from dfs.protocol.errors import Fenced
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_11
from dfs.protocol.messages.claims import FIRST_HOLDER
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Cause, ChangeKind, Version
from dfs.protocol.tally import Effect
from dfs.protocol.values import Provenance

COPY_STEP = 32  # names.  Each may cost a seek, during which the member serves nothing.


def is_fenced(state: Transaction, fence: int | None) -> bool:
    """Whether a change is fenced off: its fencing token is the id of a file that was deleted or replaced, or that of a
    holder of locks that was removed.
    """
    if not fence or (fence >= FIRST_HOLDER and state.has(LOCK_HOLDERS, fence)):
        return False
    return (file := state.file(fence)) is None or file.state is not FileState.LIVE


def check_fence(state: Transaction, fence: int) -> None:
    """Raises Fenced if a change with this fencing token is fenced off."""
    if not is_fenced(state, fence):
        return
    if fence >= FIRST_HOLDER:
        raise Fenced("the change was made under a lock that this mount has lost")
    raise Fenced("the file that allowed this writer to make changes was deleted or replaced")


def link(
    state: Transaction,
    file_id: int,
    file: FileRecord,
    checks_quota: bool = True,
    is_restoring: bool = False,
    cause: Cause = Cause.PLAIN,
) -> FileRecord:
    """Give a file its name, and return its record as stored.  A file that had the name moves to the trash or the
    history.

    Raises QuotaExceeded, Fenced, Locked, and BadRequest for a lock that the folder does not allow.

    :param is_restoring: the file is newer than the backup that these tables came from.  It fitted the quota then, and
        the file that had the name may have been renamed instead of replaced, so that one is spared.
    """
    if file.spec is not None and file.spec.fence:
        check_fence(state, file.spec.fence)
        file = evolve(file, spec=evolve(file.spec, fence=None))
    coming = file.spec.provenance if file.spec else None
    if coming:
        locks.check_null_version(state, file.name, coming)
        file = provenance.dated(state, file, coming)

    if (former := state.named_file(file.name)) is not None:
        _remove_name(state, former[1])
        if drafts.supersedes(file, former[1]):
            past.keep(state, *former, False, is_restoring)
            file = drafts.following(state, file, former[1])
        else:
            replaced = drafts.closed(state, former[1])
            past.keep(state, former[0], replaced, versions.outlives(state, replaced, coming), is_restoring)
        if not (coming and coming.import_id):
            file = _changed(state, file, _last_change(state, former[1]) + 1)
    if state.has_level(LEVEL_5):
        file = drafts.begin(state, versions.begin(state, file, coming))
    settings.name_came(state, file.name)
    if former is None and cause is not Cause.PROPERTIES:
        folder_times.name_came(state, file.name)
    if file.name.endswith("/") and cause is not Cause.PROPERTIES:
        folder_times.marker_stored(state, file.name, file.properties)
    state.effects.append(Effect.OTHER if file.name.endswith("/") else Effect.FILE_STORED)
    return _give_name(state, file_id, file, checks_quota and not is_restoring, _unless_imported(cause, coming))


def unlink(state: Transaction, file_id: int, file: FileRecord, coming: Provenance | None = None) -> Version:
    """Delete a file: it loses its name, and moves to the trash or the history.  Returns the delete marker, as
    :func:`vacate` does.
    """
    state.effects.append(Effect.OTHER if file.name.endswith("/") else Effect.FILE_DELETED)
    _remove_name(state, file)
    past.keep(state, file_id, drafts.closed(state, file), versions.outlives(state, file, coming))
    return vacate(state, file.name, file, coming)


def relink(
    state: Transaction, file_id: int, file: FileRecord, new: FileRecord, checks_quota: bool, fits: bool = False
) -> FileRecord:
    """Link an existing file id again with the record ``new``: for a rename, a change of properties, or a restore.
    Returns the record as stored.  A draft stays one only through a change of properties.

    :param fits: the caller has checked the quota, also for the version that a rename leaves.
    """
    is_live = file.state is FileState.LIVE
    stays_draft = is_live and new.name == file.name and drafts.can_be_superseded(file)
    if is_live:
        _remove_name(state, file)
        file = file if stays_draft else drafts.closed(state, file)
    is_version = versions.outlives(state, file) and not stays_draft if is_live else file.past.holder is Holder.VERSION
    stand_in = past.leave_stand_in(state, file_id, file, is_version)
    new = evolve(locks.without(provenance.without(new)), ends_ms=0, history=_inherited_history(file, stand_in))
    new = drafts.following(state, new, file) if stays_draft else drafts.without(new)
    if is_live and _expires_sooner(state, new, file):
        new = _with_new_age(state, new)
    elif is_live and state.has_level(LEVEL_6):
        new = evolve(new, history=evolve(new.past, aged_from=file.aged_from, former_age_ms=file.past.former_age_ms))
    if not is_live:
        # The quota has counted the bytes of a version already, so it does not stand in the way of an undo.
        new = _with_new_age(state, new)
        is_counted = is_version and new.name == file.name and state.has_level(LEVEL_6)
        checks_quota = not is_counted

    cause = Cause.PLAIN
    if is_live:
        cause = Cause.PROPERTIES if new.name == file.name else Cause.COPY
    new = link(state, file_id, _changed(state, new, state.wall_ms()), checks_quota, cause=cause)
    if is_version and is_live and new.size and not fits:
        quota.check(state, new.name, 0)  # it counts twice now
    if not is_live:
        following.restored(state, file_id, new)
    elif new.name != file.name:
        vacate(state, file.name, file)
    following.moved(state, file_id, file.name, new)
    return new


def vacate(state: Transaction, name: str, file: FileRecord | None, coming: Provenance | None = None) -> Version:
    """Record that a name no longer has a file.  Returns the delete marker that a folder with versions gets for it."""
    marker = versions.mark_deleted(state, name, max(state.wall_ms(), _last_change(state, file) if file else 0), coming)
    cause = _unless_imported(Cause.MARKER if versions.mode(state, name) else Cause.PLAIN, coming)
    feed.note(state, name, ChangeKind.DELETED, marker.version_id, None, cause)
    due.changed(state, name, None)
    settings.name_left(state, name)
    if file is not None:
        folder_times.name_left(state, name)
    return marker


def erase(state: Transaction, name: str, version_id: int, bypass: bool = False) -> Version:
    """Remove one version.  If the newest one left is a file, it gets the name again.  Raises FileNotFound, Locked."""
    had_file = state.name(name) is not None
    erased = versions.find(state, name, version_id)
    file = None if erased.info is None else state.file(erased.info.file_id)
    if file is not None:
        locks.check(state, file, bypass)

    if erased.info is not None and file is not None and file.state is FileState.LIVE:
        _remove_name(state, file)
        past.keep(state, erased.info.file_id, drafts.without(file), False)
    else:
        versions.drop(state, name, version_id)
    feed.note(state, name, ChangeKind.DELETED if erased.is_latest and file else ChangeKind.ERASED, version_id)
    present = state.named_file(name)
    due.changed(state, name, present[1] if present else None)

    if state.name(name) is None:
        if (newest := versions.newest_file(state, name)) is None:
            settings.name_left(state, name)
            if had_file:
                folder_times.name_left(state, name)
        else:
            if not had_file:
                folder_times.name_came(state, name)
            file_id, file = newest
            kept = _inherited_history(file, past.leave_stand_in(state, file_id, file, False)) or History()
            kept = evolve(kept, version_id=file.past.version_id, deadline_ms=file.past.deadline_ms)
            kept = evolve(kept, has_default_lock=file.past.has_default_lock)
            if not kept.version_id and state.has_level(LEVEL_6):
                kept = evolve(kept, order=file.order)
            file = _with_new_age(state, file)
            _give_name(state, file_id, evolve(file, ends_ms=0, since=state.stamp(), history=kept), False)
    return erased


def retag(state: Transaction, file_id: int, file: FileRecord, cause: Cause) -> None:
    """Store a file whose tags have changed.  As in S3 they change in place, and are no change of the name."""
    state.put_file(file_id, file)
    if file.state is FileState.LIVE:
        feed.note(state, file.name, ChangeKind.PUT, file.past.version_id, file, cause)


def hide(state: Transaction, file_id: int, file: FileRecord, name: str) -> None:
    """Remove a recovered file from the namespace, because a rebuild has found that it is only content of another file,
    uploaded as ``name``.
    """
    locks.check(state, file, False)
    _remove_name(state, file)
    folder_times.name_left(state, file.name)
    content = evolve(file, name=name, ends_ms=KEPT)
    state.put_file(file_id, content)
    walks.stored(state, file_id, content, has_new_chunks=True)
    if state.has_level(LEVEL_5):
        past.note_gap(state, file.name, state.stamp())


def copy_files(state: Transaction, command: CopyFiles) -> Changed:
    """Copy the records of the next files into the rows of their names.  This is one step of the migration from older
    releases.
    """
    mark = state.get(COPIED) or b""
    if mark == ALL_COUNTED or not state.has_level(LEVEL_6):
        return Changed(0)
    names = state.names("", mark.decode(), COPY_STEP)
    state.put(COPIED, names[-1].encode() if len(names) == COPY_STEP else ALL_COUNTED)
    for name in names:
        if (found := state.named_file(name)) is not None:
            state.put_file(*found)
    return Changed(len(names))


def _unless_imported(cause: Cause, coming: Provenance | None) -> Cause:
    return Cause.IMPORT if coming and coming.import_id else cause


def _give_name(
    state: Transaction, file_id: int, file: FileRecord, checks_quota: bool, cause: Cause = Cause.PLAIN
) -> FileRecord:
    if quota.count(state, file.name, 1, file.size) and file.size and checks_quota:
        quota.check(state, file.name, 0)
    state.put_named_file(file_id, file)
    drafts.index(state, file, 1)
    state.head.files += 1
    state.head.file_bytes += file.size
    walks.stored(state, file_id, file)
    due.changed(state, file.name, file)
    feed.note(state, file.name, ChangeKind.PUT, file.past.version_id, file, cause)
    return file


def _remove_name(state: Transaction, file: FileRecord) -> None:
    quota.count(state, file.name, -1, -file.size)
    state.put(NAMES, file.name, None)
    drafts.index(state, file, -1)
    state.head.files -= 1
    state.head.file_bytes -= file.size


def _inherited_history(file: FileRecord, stand_in: int) -> History | None:
    """The part of a file's History that survives a rename or restore: its origin and its latest stand-in.  None if it
    has neither.
    """
    origin = file.past.origin
    stand_in = stand_in or file.past.stand_in
    if not (origin or stand_in):
        return None
    return History(origin=origin, stand_in=stand_in, origin_digest=file.past.origin_digest)


def _with_new_age(state: Transaction, file: FileRecord) -> FileRecord:
    """Restart the age of a restored or moved file, or an expiry rule might delete it at once."""
    return evolve(file, restored_ms=state.wall_ms()) if state.has_level(LEVEL_6) else file


def _expires_sooner(state: Transaction, moved: FileRecord, file: FileRecord) -> bool:
    """Whether the expiry rules give a file a shorter life under its new name than under its former one."""
    if moved.name == file.name or not state.has_level(LEVEL_11):
        return False
    lifetime_ms = _lifetime_ms(state, moved)
    return lifetime_ms < NEVER and lifetime_ms < _lifetime_ms(state, file)


def _lifetime_ms(state: Transaction, file: FileRecord) -> int:
    """The age at which a file expires under its name, or NEVER."""
    record = state.get(EXPIRY, top_folder(file.name))
    rules = expiry.rules_for(record.expiry, file.name) if record else []
    return expiry.lifetime_ms(rules, file) or NEVER


def _last_change(state: Transaction, file: FileRecord) -> int:
    """The earliest time that the next change of the file's name may have.  A time from a clock that was far ahead
    counts as 0, or it would stay with the name for years.
    """
    is_far_ahead = file.last_change_ms > state.wall_ms() + DAY_MS
    return 0 if is_far_ahead and state.has_level(LEVEL_6) else file.last_change_ms


def _changed(state: Transaction, file: FileRecord, at_ms: int) -> FileRecord:
    """The file's record with ``at_ms`` as its time of last change, unless that would move the time back."""
    return (
        evolve(file, changed_ms=min(at_ms, MAX_TIME_MS))
        if at_ms > file.last_change_ms and state.has_level(LEVEL_5)
        else file
    )
