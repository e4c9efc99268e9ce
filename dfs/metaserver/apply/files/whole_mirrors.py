"""The rules for whole mirrors, which copy all buckets.  The commands of single-bucket mirrors pass through here to
mirrors.py.

Each bucket has a Mirror of its own, which follows the rules of mirrors.py.  It is made by the first step in the bucket,
and ends when a round has finished and the bucket is gone.  The whole mirror's own record takes no snapshot.  It says
who runs it, whether it waits, and when the users were saved.

A mirror to a repository needs one moment of all buckets.  So the beginning of its round takes the buckets' snapshots,
and its end says that the target has them all.  Any other mirror asks for such snapshots by a RENEW.

No command changes more than NAMES_PER_ENTRY buckets.
"""

from collections.abc import Iterator
from itertools import islice

from attrs import evolve

from dfs.metaserver.apply.files import feed, mirror_work, mirrors, quota
from dfs.metaserver.tables.folders import NAMES_PER_ENTRY
from dfs.metaserver.tables.mirrors import MAX_SUMMED, bucket_title, is_current
from dfs.metaserver.tables.records import NEVER, WholeRecord
from dfs.metaserver.tables.schema import (
    MIRROR_BUCKETS,
    MIRROR_TARGETS,
    MIRROR_TROUBLES,
    MIRROR_WORK,
    MIRRORS,
    USAGE,
    WHOLE_MIRRORS,
)
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound, PreconditionFailed
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages.mirrors import ALL_BUCKETS, MAX_WHOLE_MIRRORS, RESTORED, Mirror, MirrorStep, waiting
from dfs.protocol.values import check_name

PUBLIC_KEY_LENGTH = 32


def add(state: Transaction, command: m.AddMirror) -> Mirror:
    if command.folder != ALL_BUCKETS or not command.public_key:
        return mirrors.add(state, command)
    if len(command.public_key) != PUBLIC_KEY_LENGTH:
        raise BadRequest(f"the public key of a mirror has {PUBLIC_KEY_LENGTH} bytes")
    mirrors.check_new(state, command.name)
    if len(state.head.whole_mirrors) == MAX_WHOLE_MIRRORS:
        raise BadRequest(f"{MAX_WHOLE_MIRRORS} mirrors cover all buckets, which is the limit", hint="remove one")

    whole = Mirror(command.name, ALL_BUCKETS, command.user, command.alarm_ms, state.stamp())
    state.head.whole_mirrors += (whole.name,)
    state.put(WHOLE_MIRRORS, whole.name, WholeRecord(command.public_key))
    return _store(state, evolve(whole, position_ms=state.wall_ms()))


def remove(state: Transaction, command: m.RemoveMirror) -> Mirror:
    whole = mirrors.named(state, command.name)
    if not whole.is_whole:
        return mirrors.remove(state, command)

    name = whole.name
    folders = [
        folder for table in (MIRROR_BUCKETS, MIRROR_WORK) for _, folder in state.keys(table, NAMES_PER_ENTRY, name, "")
    ]
    for folder in folders[:NAMES_PER_ENTRY]:
        _forget(state, name, folder)
    if len(folders) >= NAMES_PER_ENTRY:  # it waits meanwhile, so that a removal which was cut short raises an alarm
        return _store(state, evolve(whole, doubted=RESTORED))

    state.head.whole_mirrors = tuple(each for each in state.head.whole_mirrors if each != name)
    state.put(WHOLE_MIRRORS, name, None)
    mirrors.forget(state, name)
    return whole


def confirm(state: Transaction, command: m.ConfirmDeletes) -> Mirror:
    """Confirm the deletes that a mirror holds back, in one bucket or in all.  Returns the mirror with the number of
    deletes that were confirmed.
    """
    whole = mirrors.named(state, command.name)
    if not whole.is_whole:
        if command.bucket not in (None, whole.folder):
            raise BadRequest(f"the mirror {whole.name} is one of another bucket", hint="leave the bucket out")
        return mirrors.confirm(state, command)
    if whole.doubted == RESTORED:
        if command.count or command.bucket is not None:
            raise waiting(whole.name)
        return _begin_anew(state, whole)

    buckets = _buckets_to_confirm(state, whole, command.bucket)
    held = min(sum(each.report.held_deletes for each in buckets), NEVER)
    shown = evolve(whole, report=evolve(whole.report, held_deletes=held))
    mirrors.check_confirmation(shown, command)

    if command.always and command.bucket is None:
        _store(state, evolve(whole, confirmed=NEVER))
        return shown
    for bucket in buckets:
        confirmed = NEVER if command.always else bucket.held_at or state.stamp()
        state.put(MIRROR_BUCKETS, whole.name, bucket.folder, evolve(bucket, confirmed=confirmed))
    return shown


def _buckets_to_confirm(state: Transaction, whole: Mirror, folder: str | None) -> list[Mirror]:
    """The record of one bucket, or with None those of the buckets that hold deletes back."""
    if folder is None:
        troubled = [_bucket(state, whole, key[1]) for key in state.keys(MIRROR_TROUBLES, MAX_SUMMED, whole.name, "")]
        return [each for each in troubled if each.report.held_deletes]

    check_bucket(folder)
    if not quota.usage(state, folder).files and not state.has(MIRROR_BUCKETS, whole.name, folder):
        raise FileNotFound(f"the mirror {whole.name} does not know {bucket_title(folder)}", "check the name")
    if mirror_work.is_left_out(state, whole.name, folder):
        raise BadRequest(f"the mirror {whole.name} leaves {bucket_title(folder)} out", "there is nothing to confirm")
    return [_bucket(state, whole, folder)]


def move(state: Transaction, command: m.MoveMirror) -> Mirror:
    whole = mirrors.named(state, command.name)
    step = command.step
    if not whole.is_whole:
        return mirrors.move(state, command)
    if whole.doubted == RESTORED and step not in (MirrorStep.REPORT, MirrorStep.WAIT):
        raise waiting(whole.name)
    if step is MirrorStep.WAIT:  # what one bucket's copy shows holds for all
        return _store(state, evolve(whole, doubted=RESTORED))
    if command.folder == ALL_BUCKETS:
        whole = _move_whole(state, whole, command)
        mirrors.time_failure(state, command)
        return _store(state, whole)
    if step is not MirrorStep.DOUBT and command.runner != whole.runner:
        raise mirrors.taken_over(whole.name)
    return _move_bucket(state, whole, command)


# ---- the whole


def _store(state: Transaction, whole: Mirror) -> Mirror:
    state.put(MIRRORS, whole.name, whole)
    return whole


def _record(state: Transaction, name: str) -> WholeRecord:
    record = state.get(WHOLE_MIRRORS, name)
    assert record is not None
    return record


def _begin_anew(state: Transaction, whole: Mirror) -> Mirror:
    """Reset a whole mirror after a recovery.  Its new ``added`` stamp voids the records of all buckets, and ``doubted``
    holds the same stamp as the admin's consent.
    """
    _list_again(state, whole.name)
    new = Mirror(whole.name, ALL_BUCKETS, whole.user, whole.alarm_ms, state.stamp(), position_ms=state.wall_ms())
    return _store(state, evolve(new, confirmed=whole.confirmed, doubted=new.added))


def _move_whole(state: Transaction, whole: Mirror, command: m.MoveMirror) -> Mirror:
    name = whole.name
    step = command.step
    target = state.get(MIRROR_TARGETS, name)
    is_repository = target is not None and target.details.is_repository
    if step in (MirrorStep.BEGIN, MirrorStep.RENEW) and is_repository:
        whole = _take_moment(state, evolve(whole, runner=command.runner), command)
    elif step in (MirrorStep.BEGIN, MirrorStep.RENEW):
        _list_buckets(state, name)
        mirror_work.cover(state, name, ALL_BUCKETS)
        whole = evolve(whole, runner=command.runner, round=state.stamp(), round_ms=state.wall_ms())
        if step is MirrorStep.RENEW and state.has_level(LEVEL_11):
            _begin_buckets(state, whole, command)
    elif step is MirrorStep.FINISH:
        if command.runner != whole.runner or not whole.round:
            raise mirrors.taken_over(name)
        mirror_work.finish(state, name, ALL_BUCKETS)
        state.put(WHOLE_MIRRORS, name, evolve(_record(state, name), saved=whole.round))
        if whole.position or is_repository or _has_copied_all(state, whole):
            whole = evolve(whole, position=whole.round, position_ms=whole.round_ms)
        whole = evolve(whole, round=0, round_ms=0)
    elif step is MirrorStep.DOUBT:
        _list_again(state, name)
    return evolve(whole, report=command.report or whole.report)


def _take_moment(state: Transaction, whole: Mirror, command: m.MoveMirror) -> Mirror:
    """Give a round one moment of all buckets.  A BEGIN goes on with that of an unfinished round, if there is one.

    A bucket that has not changed since its snapshot still shows the present, so only the others get a new one.  If they
    are too many for one command, the mirror's ``round`` is 0, and the runner repeats the step.
    """
    name = whole.name
    if command.step is MirrorStep.BEGIN and whole.round and _record(state, name).is_listed:
        return whole
    _list_buckets(state, name)

    outdated = list(islice(_outdated_buckets(state, whole), NAMES_PER_ENTRY + 1))
    for folder in outdated[:NAMES_PER_ENTRY]:
        bucket = evolve(_bucket(state, whole, folder), runner=whole.runner)
        step = MirrorStep.RENEW if bucket.round else MirrorStep.BEGIN
        bucket = mirrors.stepped(state, bucket, evolve(command, folder=folder, step=step, report=None))
        state.put(MIRROR_BUCKETS, name, folder, bucket)
        mirror_work.cover(state, name, folder)
    if len(outdated) > NAMES_PER_ENTRY or not _record(state, name).is_listed:
        return evolve(whole, round=0, round_ms=0)
    mirror_work.cover(state, name, ALL_BUCKETS)
    return evolve(whole, round=state.stamp(), round_ms=state.wall_ms())


def _begin_buckets(state: Transaction, whole: Mirror, command: m.MoveMirror) -> None:
    """Begin a round in each changed bucket that has none, so that their snapshots have one stamp.  Of too many buckets,
    none gets one.
    """
    name = whole.name
    folders = [folder for _, folder in state.keys(MIRROR_WORK, NAMES_PER_ENTRY, name, "")]
    if len(folders) == NAMES_PER_ENTRY or not _record(state, name).is_listed:
        return
    for folder in folders:
        work = state.get(MIRROR_WORK, name, folder)
        if folder == ALL_BUCKETS or work is None or not work.has_changed:
            continue
        bucket = _bucket(state, whole, folder)
        if not (bucket.round or bucket.report.problem):
            bucket = mirrors.stepped(state, bucket, evolve(command, folder=folder, step=MirrorStep.BEGIN, report=None))
            state.put(MIRROR_BUCKETS, name, folder, bucket)
            mirror_work.cover(state, name, folder)


def _outdated_buckets(state: Transaction, whole: Mirror) -> Iterator[str]:
    """The buckets with work that have no snapshot of the present."""
    name = whole.name
    after: tuple[str, ...] = ()
    while keys := state.keys(MIRROR_WORK, NAMES_PER_ENTRY, name, "", after=after):
        for _, folder in keys:
            work = state.get(MIRROR_WORK, name, folder)
            assert work is not None
            if folder != ALL_BUCKETS and (work.has_changed or not work.is_covered):
                yield folder
        after = keys[-1]


def _list_again(state: Transaction, name: str) -> None:
    """Give the users and every bucket a new round, because the mirror's target may lack anything."""
    state.put(WHOLE_MIRRORS, name, evolve(_record(state, name), listed_to=None, is_listed=False))
    mirror_work.add(state, name, ALL_BUCKETS)


def _list_buckets(state: Transaction, name: str) -> None:
    """One step of the search for the buckets that were there before the mirror."""
    record = _record(state, name)
    if record.is_listed:
        return
    after = () if record.listed_to is None else (record.listed_to,)
    folders = [folder for (folder,) in state.keys(USAGE, NAMES_PER_ENTRY, after=after)]
    for folder in folders:
        if quota.usage(state, folder).files:
            mirror_work.add(state, name, folder)
    is_listed = len(folders) < NAMES_PER_ENTRY
    state.put(WHOLE_MIRRORS, name, evolve(record, listed_to=None if is_listed else folders[-1], is_listed=is_listed))


def _has_copied_all(state: Transaction, whole: Mirror) -> bool:
    """Whether a whole mirror has copied every bucket at least once.  If many buckets have work, only the first of them
    are checked.
    """
    if not _record(state, whole.name).is_listed:
        return False
    for _, folder in state.keys(MIRROR_WORK, NAMES_PER_ENTRY, whole.name, ""):
        bucket = state.get(MIRROR_BUCKETS, whole.name, folder)
        is_copied = bucket is not None and bucket.position > 0 and is_current(bucket, whole)
        if folder != ALL_BUCKETS and not is_copied:
            return False
    return True


# ---- one bucket


def check_bucket(folder: str) -> None:
    quota.check_top(folder)
    check_name(folder or "/")


def _bucket(state: Transaction, whole: Mirror, folder: str) -> Mirror:
    """The record of one bucket of a whole mirror.  If it has no current one, a new one is stored, and the bucket's
    change feed is turned on.
    """
    former = state.get(MIRROR_BUCKETS, whole.name, folder)
    if former is not None and is_current(former, whole):
        return former
    if former is not None:
        mirrors.release_snapshots(state, former)
    else:
        record = feed.begun(state, state.folder(folder))
        state.put_folder(folder, evolve(record, mirrored=record.mirrored + 1))

    new = Mirror(whole.name, folder, whole.user, whole.alarm_ms, state.stamp(), position_ms=state.wall_ms())
    if whole.doubted == whole.added:  # an admin has given up what the target has from a lost history
        new = evolve(new, doubted=new.added)
    if former is not None and former.confirmed == NEVER:
        new = evolve(new, confirmed=NEVER)
    state.put(MIRROR_BUCKETS, whole.name, folder, new)
    mirror_work.add(state, whole.name, folder)
    return new


def _move_bucket(state: Transaction, whole: Mirror, command: m.MoveMirror) -> Mirror:
    name = whole.name
    folder = command.folder
    check_bucket(folder)
    if mirror_work.is_left_out(state, name, folder):
        if command.step in (MirrorStep.REPORT, MirrorStep.DOUBT):  # of a round that was under way
            return Mirror(name, folder, whole.user, whole.alarm_ms, 0)
        raise PreconditionFailed(f"the mirror {name} leaves {bucket_title(folder)} out now")
    before = _bucket(state, whole, folder)
    bucket = mirrors.stepped(state, before, command)
    state.put(MIRROR_BUCKETS, name, folder, bucket)

    report = bucket.report
    has_trouble = report.problem or report.refused or report.held_deletes
    state.put(MIRROR_TROUBLES, name, folder, MARK if has_trouble else None)

    if command.step in (MirrorStep.REPORT, MirrorStep.FINISH) and mirror_work.is_exempt_copy(state, folder):
        _forget(state, name, folder)
    elif command.step is MirrorStep.DOUBT:
        mirror_work.add(state, name, folder)
    elif command.step is MirrorStep.FINISH:
        has_work = mirror_work.finish(state, name, folder, has_trouble=report.refused + report.held_deletes > 0)
        if not has_work and not quota.usage(state, folder).files and bucket.confirmed != NEVER:
            _forget(state, name, folder)
    elif bucket.round != before.round:
        mirror_work.cover(state, name, folder)
    return evolve(bucket, confirmed=NEVER) if whole.confirmed == NEVER else bucket


def reconsider(state: Transaction, name: str, folder: str) -> None:
    """Act on a bucket that a whole mirror leaves out from now on, or copies again.  The first frees its snapshots."""
    if mirror_work.is_left_out(state, name, folder):
        _forget(state, name, folder)
    else:
        mirror_work.add(state, name, folder)


def _forget(state: Transaction, name: str, folder: str) -> None:
    if (bucket := state.get(MIRROR_BUCKETS, name, folder)) is not None:
        mirrors.release_snapshots(state, bucket)
        record = state.folder(folder)
        state.put_folder(folder, evolve(record, mirrored=record.mirrored - 1))
    for table in (MIRROR_BUCKETS, MIRROR_WORK, MIRROR_TROUBLES):
        state.put(table, name, folder, None)
