"""The rules for a folder's history: its retention window, its snapshots and their schedules.

A snapshot is one row, whatever the folder holds.  It takes effect when a file is given its next holder (see past.py).
When a window moves on or a snapshot is dropped, the leader has the files that they held passed on, NAMES_PER_ENTRY
an entry.

The settings of the folder "" are the default of all buckets (Transaction.history), and hold for the files outside
buckets.  Nothing is copied into the buckets, so one entry changes them all.  An inherited schedule takes no snapshots
of a bucket that is gone.  It drops those that are left as their time ends, and then nothing remains of the bucket.
"""

import shlex
from contextlib import suppress

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import TendHistory
from dfs.metaserver.apply.files import feed, locks, past, public_folders, quota, settings, subscriptions
from dfs.metaserver.apply.files.folders import check_top_folder
from dfs.metaserver.tables.clock import date_of, wall_time
from dfs.metaserver.tables.folders import NAMES_PER_ENTRY
from dfs.metaserver.tables.history import floor_of, present_stamp
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import MAX_CLOCKS, NEVER, SnapshotRecord
from dfs.metaserver.tables.schema import (
    CLOCKS,
    IN_SNAPSHOT,
    IN_WINDOW,
    MIRRORS,
    NAMES,
    REMOVALS,
    SNAPSHOTS,
    SUBSCRIPTIONS,
)
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, HistoryGone, Locked, PreconditionFailed
from dfs.protocol.levels import DEFAULT_HISTORY_LEVEL, LEVEL_11
from dfs.protocol.messages import Done, HistorySettings, Schedule
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import (
    MAX_SNAPSHOTS,
    CreateSnapshot,
    DropHistory,
    DropSnapshot,
    LockSnapshot,
    SetHistory,
    Snapshot,
)
from dfs.protocol.messages.mirror_targets import MAX_MIRRORS
from dfs.protocol.messages.mirrors import FinishRound

MIN_PERIOD_MS = 1000


def set_history(state: Transaction, command: SetHistory) -> Done:
    folder = command.folder
    history = command.history
    is_default = not folder and state.has_level(DEFAULT_HISTORY_LEVEL)
    if is_default:
        _check_default(history)
    else:
        check_top_folder(folder)
    _check_schedules(history)
    if (history.window_ms and history.is_window_off) or (history.schedules and history.are_schedules_off):
        raise BadRequest("a window or a schedule cannot be both set and off")
    record = state.folder(folder)
    if command.former != record.settings.history:
        raise PreconditionFailed(f"somebody else changed the history settings of {quoted(folder)}", hint="try again")
    if is_default:
        state.put_folder(folder, evolve(record, default_stamp=state.stamp(), schedule_ms=0))
        settings.change(state, folder, history=history)
        return Done()
    if not history.feed:
        _check_feed_is_unused(state, folder)

    if state.history(folder).window_ms and not history.in_force(state.default_history(folder)).window_ms:
        record = evolve(record, dropped_before=state.stamp())  # the record stays until the window is empty
    if history.feed:
        record = feed.begun(state, record)
    state.put_folder(folder, evolve(record, schedule_ms=0))
    settings.change(state, folder, history=history)
    return Done()


def _check_default(history: HistorySettings) -> None:
    if history != HistorySettings(history.window_ms, history.schedules):
        raise BadRequest("the default has only a retention and schedules", hint="set the feed for one bucket")
    if any(each.after_rounds for each in history.schedules):
        raise BadRequest("a default schedule cannot wait for a mirror's rounds", hint="set it for the mirror's copy")


def _check_schedules(history: HistorySettings) -> None:
    periods = [schedule.every_ms for schedule in history.schedules]
    if len(set(periods)) < len(periods) or any(period < MIN_PERIOD_MS for period in periods):
        raise BadRequest("each schedule needs a period of its own, of at least a second")

    counts = [schedule.count for schedule in history.schedules]
    if 0 in counts or sum(counts) + len(counts) > MAX_SNAPSHOTS:
        raise BadRequest(f"a schedule keeps at least one snapshot, and a folder fewer than {MAX_SNAPSHOTS} in all")


def _check_feed_is_unused(state: Transaction, folder: str) -> None:
    """Raises BadRequest if a mirror or a bucket notification reads the folder's change feed."""
    for (name,) in state.keys(MIRRORS, MAX_MIRRORS):
        mirror = state.get(MIRRORS, name)
        if mirror and mirror.folder == folder:
            raise BadRequest(f"the mirror {name} reads the feed of {quoted(folder)}", hint="remove the mirror first")

    if state.has(SUBSCRIPTIONS, folder):
        hint = "remove their rules first, with `dfs notify events BUCKET --off`"
        raise BadRequest(f"bucket notifications read the feed of {quoted(folder)}", hint=hint)


def drop_history(state: Transaction, command: DropHistory) -> Done:
    _check_has_past(state, command.folder)
    record = state.folder(command.folder)
    stamp = max(record.dropped_before, min(command.stamp, present_stamp(state.head)))
    state.put_folder(command.folder, evolve(record, dropped_before=stamp))
    return Done()


def _check_has_past(state: Transaction, folder: str) -> None:
    """Raises BadRequest unless this is a bucket, or "" for the files outside buckets."""
    if folder or not state.has_level(LEVEL_11):
        check_top_folder(folder)


# ---- snapshots


def _all(state: Transaction, folder: str) -> list[SnapshotRecord]:
    return [row for stamp in state.folder(folder).snapshots if (row := state.get(SNAPSHOTS, folder, stamp))]


def _labelled(state: Transaction, folder: str, label: str) -> SnapshotRecord:
    _check_has_past(state, folder)
    for row in _all(state, folder):
        if row.snapshot.label != label:
            continue
        if name := row.snapshot.mirror:
            hint = f"`dfs mirror remove {shlex.quote(name)}` ends it"
            raise Locked(f"the snapshot {quoted(label)} belongs to the mirror {name}", hint=hint)
        return row
    raise FileNotFound(f"{quoted(folder)} has no snapshot {quoted(label)}", hint="`dfs snapshot list` shows them")


def create(state: Transaction, command: CreateSnapshot) -> Snapshot:
    check_top_folder(command.folder)
    if command.stamp is None:
        stamp = state.stamp()
        wall_ms = state.wall_ms()
    elif floor_of(state.get, command.folder, state.head) <= command.stamp <= present_stamp(state.head):
        clocks = [(key[0], row) for key in state.keys(CLOCKS, MAX_CLOCKS) if (row := state.get(CLOCKS, *key))]
        stamp = command.stamp
        wall_ms = wall_time(clocks, command.stamp)
    else:
        raise HistoryGone(f"not all files that {quoted(command.folder)} had at that moment are kept")
    return add(state, command.folder, Snapshot(command.label, stamp, wall_ms, 0, command.lock))


def add(state: Transaction, folder: str, snapshot: Snapshot) -> Snapshot:
    record = state.folder(folder)
    stamp = snapshot.stamp
    if not snapshot.label or "\0" in snapshot.label:
        raise BadRequest("a snapshot needs a label")
    for row in _all(state, folder):
        if row.snapshot.label == snapshot.label or row.snapshot.stamp == stamp:
            raise FileExists(f"{quoted(folder)} has the snapshot {quoted(row.snapshot.label)} already")
    if len(record.snapshots) + len(record.dropped) >= MAX_SNAPSHOTS:
        raise BadRequest(f"{quoted(folder)} has {MAX_SNAPSHOTS} snapshots", hint="delete some, then wait a moment")
    state.put(SNAPSHOTS, folder, stamp, SnapshotRecord(snapshot, locks.new_lock(state, snapshot.lock)))
    dropped = tuple(each for each in record.dropped if each != stamp)
    state.put_folder(folder, evolve(record, snapshots=tuple(sorted((*record.snapshots, stamp))), dropped=dropped))
    return snapshot


def drop(state: Transaction, command: DropSnapshot) -> Done:
    _drop(state, command.folder, _labelled(state, command.folder, command.label), command.bypass)
    return Done()


def _term(row: SnapshotRecord) -> locks.Term:
    return locks.Term(row.snapshot.lock or locks.UNLOCKED, row.deadline_ms)


def _drop(state: Transaction, folder: str, row: SnapshotRecord, bypass: bool) -> None:
    locks.check_lock(state, f"the snapshot {quoted(row.snapshot.label)}", _term(row), bypass)
    release(state, folder, row.snapshot.stamp)


def release(state: Transaction, folder: str, stamp: int) -> None:
    """End a snapshot that no lock protects."""
    record = state.folder(folder)
    state.put(SNAPSHOTS, folder, stamp, None)
    left = tuple(each for each in record.snapshots if each != stamp)
    state.put_folder(folder, evolve(record, snapshots=left, dropped=(*record.dropped, stamp)))


def lock(state: Transaction, command: LockSnapshot) -> Snapshot:
    row = _labelled(state, command.folder, command.label)
    new = locks.changed(state, f"the snapshot {quoted(command.label)}", _term(row), command)
    snapshot = evolve(row.snapshot, lock=None if new.lock == locks.UNLOCKED else new.lock)
    state.put(SNAPSHOTS, command.folder, snapshot.stamp, SnapshotRecord(snapshot, new.deadline_ms))
    return snapshot


def finish_round(state: Transaction, command: FinishRound) -> Done:
    folder = top_folder(command.prefix)
    check_top_folder(folder)
    _run_schedules(state, folder, after_round=True)
    return Done()


def _run_schedules(state: Transaction, folder: str, after_round: bool = False) -> None:
    """Take the snapshots that are due, and drop the oldest beyond each schedule's count.  Locked ones stay."""
    now_ms = state.head.time_ms
    due = []
    is_gone = _is_gone(state, folder)
    for schedule in state.history(folder).schedules:
        if schedule.after_rounds != after_round:
            continue
        if is_gone:
            due.append(_expire(state, folder, schedule))
            continue
        own = [row for row in _all(state, folder) if row.snapshot.every_ms == schedule.every_ms]
        due_ms = own[-1].snapshot.stamp // 1000 + schedule.every_ms if own else 0
        if due_ms <= now_ms:
            due_ms = now_ms + schedule.every_ms
            state.begin(state.index)
            label = f"every-{_period(schedule.every_ms)}-{date_of(state.wall_ms()):%Y%m%dT%H%M%SZ}"
            with suppress(FileExists, BadRequest):  # the folder has too many: the next period tries again
                add(state, folder, Snapshot(label, state.stamp(), state.wall_ms(), schedule.every_ms))
            own = [row for row in _all(state, folder) if row.snapshot.every_ms == schedule.every_ms]

        for row in own[: -schedule.count]:
            with suppress(Locked):
                _drop(state, folder, row, False)
        due.append(min(due_ms, NEVER))
    if after_round:
        return

    record = evolve(state.folder(folder), schedule_ms=min(due, default=NEVER))
    if folder and is_gone and record.schedule_ms == NEVER:
        record = evolve(record, schedule_ms=0, default_stamp=0)
    elif record.settings.history.inherits_schedules:
        record = evolve(record, default_stamp=state.defaults().default_stamp)
    state.put_folder(folder, record)


def _is_gone(state: Transaction, folder: str) -> bool:
    """Whether a bucket has neither a name nor schedules of its own.  For "", whether no file lies outside buckets."""
    if not folder:
        return not quota.usage(state, folder).files
    return state.folder(folder).settings.history.inherits_schedules and state.first(NAMES, folder) is None


def _expire(state: Transaction, folder: str, schedule: Schedule) -> int:
    """Drop the snapshots that a schedule would have replaced by now, if their bucket were not gone.  Returns when to
    look again, or NEVER.
    """
    now_ms = state.head.time_ms
    for row in _all(state, folder):
        is_old = row.snapshot.stamp // 1000 + schedule.count * schedule.every_ms <= now_ms
        if row.snapshot.every_ms == schedule.every_ms and is_old:
            with suppress(Locked):
                _drop(state, folder, row, False)
    has_more = any(row.snapshot.every_ms == schedule.every_ms for row in _all(state, folder))
    return min(now_ms + schedule.every_ms, NEVER) if has_more else NEVER


def _period(every_ms: int) -> str:
    units = (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1))
    return next(f"{every_ms // size}{unit}" for unit, size in units if not every_ms % size)


# ---- the leader's part


def _outside_window(state: Transaction, folder: str, limit: int) -> list[int]:
    start = past.window_start(state, folder)
    return [file_id for _, until, file_id in state.keys(IN_WINDOW, limit, folder + "\0") if until <= start]


def _schedules_due_ms(state: Transaction, folder: str) -> int:
    """The cluster time at which :func:`_run_schedules` has work in a folder, or NEVER."""
    if not state.history(folder).schedules:
        return NEVER
    record = state.folder(folder)
    if not record.settings.history.inherits_schedules:
        return record.schedule_ms
    if not record.default_stamp and _is_gone(state, folder):
        return NEVER
    return record.schedule_ms if record.default_stamp == state.defaults().default_stamp else 0


def due_ms(state: Transaction, folder: str) -> int:
    """The cluster time from which :func:`maintain_history` has work in a folder, unless the folder changes before; or
    NEVER.
    """
    record = state.folder(folder)
    history = state.history(folder)
    if record.dropped or (record.dropped_before and not history.window_ms):
        return 0
    if public_folders.needs_upgrade(state, folder):
        return 0

    times = [feed.due_ms(state, folder), settings.removals_due_ms(state, folder), _schedules_due_ms(state, folder)]
    if history.window_ms or state.defaults().default_stamp:  # a default that has ended leaves files in the window
        oldest = state.keys(IN_WINDOW, 1, folder + "\0")
        times += [past.leaves_window_ms(state, folder, until) for _, until, _ in oldest]
    return min(times)


def maintain_history(state: Transaction, command: TendHistory) -> Changed:
    """Run one step of the upkeep of a folder's history: take scheduled snapshots, trim the feed, release old files."""
    folder = command.folder
    if folder:  # the files outside buckets have a past too
        check_top_folder(folder)
    if _schedules_due_ms(state, folder) <= state.head.time_ms:
        _run_schedules(state, folder)
    public_folders.upgrade(state, folder)
    feed.trim(state, folder, NAMES_PER_ENTRY)
    subscriptions.note_missed(state, folder)
    for stamp in settings.outdated_removals(state, folder):
        state.put(REMOVALS, folder, stamp, None)

    # Find the files that have left the window, and those of the first dropped snapshot.
    record = state.folder(folder)
    due = _outside_window(state, folder, NAMES_PER_ENTRY)
    if len(due) < NAMES_PER_ENTRY and not state.history(folder).window_ms:
        record = evolve(record, dropped_before=0)
    rows_left = NAMES_PER_ENTRY - len(due)
    if record.dropped and rows_left:
        held = [file_id for _, _, file_id in state.keys(IN_SNAPSHOT, rows_left, folder, record.dropped[0])]
        if len(held) < rows_left:  # these are its last files
            record = evolve(record, dropped=record.dropped[1:])
        due += held
    state.put_folder(folder, record)

    for file_id in due:
        file = state.file(file_id)
        assert file is not None
        past.let_go(state, file_id, file)
    return Changed(len(due))
