"""The rules for mirrors, which replicate a folder to another place in rounds.  A mirror holds at most two snapshots:
the last one copied (its position), and that of the round under way.

So its user, who needs no right to change anything, can make the folder keep no more than those two moments.
"""

from attrs import evolve

from dfs.metaserver.apply.files import quota, snapshots
from dfs.metaserver.apply.files.folders import check_top_folder
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NEVER, NumberRecord
from dfs.metaserver.tables.schema import MIRROR_FAILURES, MIRROR_TARGETS, MIRRORS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, PreconditionFailed
from dfs.protocol.levels import LEVEL_6, LEVEL_7, MIRROR_ALARM_LEVEL
from dfs.protocol.messages.mirror_targets import MAX_MIRRORS
from dfs.protocol.messages.mirrors import DEFAULT_ALARM_MS, MIRROR_NAME, RESTORED, Mirror, MirrorStep, waiting

FORMER_DEFAULT_ALARM_MS = 900_000  # up to 0.6.0


def check_new(state: Transaction, name: str) -> None:
    """Raises BadRequest or FileExists unless a mirror of this name may be added."""
    if not MIRROR_NAME.fullmatch(name):
        raise BadRequest(f"{quoted(name)} cannot be the name of a mirror", hint="use letters, digits, _, . and -")
    if state.has(MIRRORS, name):
        raise FileExists(f"there is a mirror named {name} already", hint="choose another name")
    if len(state.keys(MIRRORS, MAX_MIRRORS)) == MAX_MIRRORS:
        raise BadRequest(f"the cluster has {MAX_MIRRORS} mirrors, which is the limit", hint="remove one")


def add(state: Transaction, command: m.AddMirror) -> Mirror:
    name = command.name
    folder = command.folder
    check_top_folder(folder)
    check_new(state, name)
    former = state.folder(folder).settings.history
    snapshots.set_history(state, m.SetHistory(command.operation, folder, evolve(former, feed=True), former))
    mirror = Mirror(name, folder, command.user, command.alarm_ms, state.stamp(), position_ms=state.wall_ms())
    state.put(MIRRORS, name, mirror)
    return mirror


def remove(state: Transaction, command: m.RemoveMirror) -> Mirror:
    """Remove a mirror, and release its snapshots.  The folder's change feed stays on, because others may read it."""
    mirror = named(state, command.name)
    release_snapshots(state, mirror)
    forget(state, mirror.name)
    return mirror


def forget(state: Transaction, name: str) -> None:
    state.put(MIRRORS, name, None)
    if state.has(MIRROR_TARGETS, name):
        state.put(MIRROR_TARGETS, name, None)
    _end_failure(state, name)


def confirm(state: Transaction, command: m.ConfirmDeletes) -> Mirror:
    """Confirm the deletes that a mirror holds back, or let a mirror go on that was stopped by a recovery.  Nothing is
    confirmed in advance by accident: that would still hold on the day of a mistake.
    """
    mirror = named(state, command.name)
    if mirror.doubted == RESTORED:
        if command.count:  # the admin was shown deletes, and not that newer files at the target would be replaced
            raise waiting(mirror.name)
        return _begin_anew(state, mirror)
    check_confirmation(mirror, command)
    mirror = evolve(mirror, confirmed=NEVER if command.always else mirror.held_at or state.stamp())
    state.put(MIRRORS, mirror.name, mirror)
    return mirror


def check_confirmation(mirror: Mirror, command: m.ConfirmDeletes) -> None:
    """Raises BadRequest or PreconditionFailed unless the admin has seen the deletes that are held."""
    if not command.always and not mirror.report.held_deletes:
        raise BadRequest(f"the mirror {mirror.name} holds no deletes back", hint="there is nothing to confirm")
    held = mirror.report.held_deletes
    if command.count not in (0, held):
        message = f"the mirror {mirror.name} now holds {held} deletes back, not {command.count}"
        raise PreconditionFailed(message, hint="nothing was confirmed; look at the folder again")


def stop_all(state: Transaction) -> None:
    """Stop every mirror until an admin confirms it.  Log entries may have been lost, so a target may hold the only copy
    of newer files.
    """
    for (name,) in state.keys(MIRRORS, MAX_MIRRORS):
        state.put(MIRRORS, name, evolve(named(state, name), doubted=RESTORED))


def resume_all(state: Transaction) -> None:
    """Let the mirrors that wait for an admin go on.  One of a single folder compares all its files first."""
    for (name,) in state.keys(MIRRORS, MAX_MIRRORS):
        mirror = named(state, name)
        if mirror.doubted == RESTORED:
            state.put(MIRRORS, name, evolve(mirror, doubted=0 if mirror.is_whole else state.stamp()))


def raise_default_alarms(state: Transaction) -> None:
    """Give the mirrors that have the former default alarm the present one.  This runs once, when MIRROR_ALARM_LEVEL is
    pinned.  A mirror runs two rounds within that time, so the former one would add too many versions at its target.
    """
    for (name,) in state.keys(MIRRORS, MAX_MIRRORS):
        mirror = named(state, name)
        if mirror.alarm_ms == FORMER_DEFAULT_ALARM_MS:
            state.put(MIRRORS, name, evolve(mirror, alarm_ms=DEFAULT_ALARM_MS))


def _begin_anew(state: Transaction, mirror: Mirror) -> Mirror:
    """Reset a mirror after a recovery, so that it compares everything again.  Its new ``added`` stamp voids the stamps
    of the lost history that the target has recorded.
    """
    release_snapshots(state, mirror)
    new = Mirror(mirror.name, mirror.folder, mirror.user, mirror.alarm_ms, state.stamp(), position_ms=state.wall_ms())
    confirmed = NEVER if mirror.confirmed == NEVER else 0
    new = evolve(new, confirmed=confirmed, doubted=new.added if state.has_level(LEVEL_7) else 0)
    state.put(MIRRORS, new.name, new)
    return new


def move(state: Transaction, command: m.MoveMirror) -> Mirror:
    mirror = stepped(state, named(state, command.name), command)
    state.put(MIRRORS, mirror.name, mirror)
    time_failure(state, command)
    return mirror


def time_failure(state: Transaction, command: m.MoveMirror) -> None:
    """Record since when a mirror fails.  Only a round that runs to its end ends that, because each new try clears the
    problem in the report.
    """
    if command.step is MirrorStep.FINISH:
        _end_failure(state, command.name)
    elif command.step is MirrorStep.REPORT and command.report:
        if not command.report.problem:
            _end_failure(state, command.name)
        elif state.has_level(MIRROR_ALARM_LEVEL) and not state.has(MIRROR_FAILURES, command.name):
            state.put(MIRROR_FAILURES, command.name, NumberRecord(state.stamp()))


def _end_failure(state: Transaction, name: str) -> None:
    if state.has(MIRROR_FAILURES, name):
        state.put(MIRROR_FAILURES, name, None)


def stepped(state: Transaction, mirror: Mirror, command: m.MoveMirror) -> Mirror:
    """Apply one step of a mirror's round, and take or release its snapshots.  Returns the record that the caller must
    store.
    """
    step = command.step
    if mirror.folder != command.folder:  # the user's rights were checked for the folder of the command
        raise PreconditionFailed(f"the mirror {mirror.name} is one of another folder now", hint="start it again")
    if mirror.doubted == RESTORED and step not in (MirrorStep.REPORT, MirrorStep.WAIT):
        raise waiting(mirror.name)
    is_running_round = command.runner == mirror.runner and mirror.round
    if step in (MirrorStep.RENEW, MirrorStep.FINISH) and not is_running_round:
        raise taken_over(mirror.name)

    # A BEGIN goes on with the snapshot of an unfinished round, if there is one.
    if step is MirrorStep.RENEW or (step is MirrorStep.BEGIN and not mirror.round):
        _release(state, mirror, mirror.round)
        stamp = state.stamp()
        wall_ms = state.wall_ms()
        files = quota.usage(state, mirror.folder).files
        snapshot = m.Snapshot(f"mirror-{mirror.name}-{stamp}", stamp, wall_ms, mirror=mirror.name)
        snapshots.add(state, mirror.folder, snapshot)
        mirror = evolve(mirror, round=stamp, round_ms=wall_ms, round_files=files)

    if step is MirrorStep.BEGIN:
        mirror = evolve(mirror, runner=command.runner)
    elif step is MirrorStep.FINISH:
        _release(state, mirror, mirror.position)
        mirror = evolve(mirror, position=mirror.round, position_ms=mirror.round_ms, round=0, round_ms=0, held_at=0)
        if command.report and command.report.held_deletes:  # only a repository's round ends so
            mirror = evolve(mirror, held_at=mirror.position)
        elif mirror.confirmed != NEVER:
            mirror = evolve(mirror, confirmed=0)  # it held for this round only
    elif step is MirrorStep.WAIT:
        mirror = evolve(mirror, doubted=RESTORED)
    elif step is MirrorStep.DOUBT:
        mirror = evolve(mirror, doubted=state.stamp())
    elif step is MirrorStep.REPORT and command.report:
        has_run_to_end = not command.report.problem
        if has_run_to_end and state.has_level(LEVEL_6):
            mirror = evolve(mirror, held_at=mirror.round if command.report.held_deletes else 0)
    return evolve(mirror, report=command.report or mirror.report)


def taken_over(name: str) -> PreconditionFailed:
    return PreconditionFailed(f"another process has taken over the mirror {name}", hint="run only one")


def named(state: Transaction, name: str) -> Mirror:
    if (mirror := state.get(MIRRORS, name)) is None:
        raise FileNotFound(f"there is no mirror named {quoted(name)}", hint="`dfs mirror list` shows them")
    return mirror


def release_snapshots(state: Transaction, mirror: Mirror) -> None:
    _release(state, mirror, mirror.position)
    _release(state, mirror, mirror.round)


def _release(state: Transaction, mirror: Mirror, stamp: int) -> None:
    if stamp:
        snapshots.release(state, mirror.folder, stamp)
