"""The headline that says whether the files are safe, its detail, and what to do besides the problems.  Pure.

The worst thing that holds decides.  Nothing is called safe while a disk is silent or the leader still counts.
"""

from collections.abc import Iterable

from dfs.disk.probe import DiskState
from dfs.health import advice
from dfs.health.answer import Advice, Health, Problem, Survival, Tone, Verdict
from dfs.health.facts import Facts
from dfs.health.layout import Disk
from dfs.health.problems import CHECKING
from dfs.health.survival import awaited, further, limits, stop
from dfs.health.words import count, joined, listed, repair_need, rounded
from dfs.protocol.messages import ProblemKind as Kind
from dfs.protocol.messages import RepairObstacle
from dfs.protocol.values import NodeState
from dfs.runtime.units import format_size

HEADLINE_KINDS = (
    Kind.NO_LEADER, Kind.TOO_OLD, Kind.UNREADABLE, Kind.TOO_FEW_DISKS, Kind.FULL, Kind.MACHINE, Kind.DISK, Kind.HEALING,
    Kind.READ_ONLY, Kind.FORKED,
)  # fmt: skip
"""The problems that matter more to an owner than what the files survive."""

LESS_SAFE = "Some files are less safe than they should be."
STILL_STORED = "Stored files stay on the disks."


def verdict(facts: Facts, health: Health) -> Verdict:
    """Choose the headline and the detail that sum up a cluster's health.

    :param health: the assessment, complete except for its verdict.
    """
    is_leaderless = facts.leader is None
    main_problem = next((each for each in health.problems if each.kind in HEADLINE_KINDS or is_leaderless), None)
    if main_problem is not None and is_leaderless:
        return _without_leader(main_problem)

    shortage = _shortage(facts)
    doubt = _doubt(facts)
    readable = "All files can be read." if health.can_read else _unreadable_for_now(facts)

    if main_problem is not None:
        if health.is_read_only:
            files = joined(readable, *(each.summary for each in health.problems if each is not main_problem))
            return Verdict(
                main_problem.tone, main_problem.summary, joined(main_problem.effect, files), main_problem, files
            )
        is_shortage_worse = bool(shortage) and main_problem.tone is Tone.DOUBT
        if not is_shortage_worse:
            return _led_by(main_problem, facts, health, shortage, readable)

    if shortage and facts.healing is not None:
        headline = "Some files would not survive a lost disk." if facts.healing.single else LESS_SAFE
        counts = "" if _is_coded(facts) else shortage
        return Verdict(
            Tone.MISSING, headline, joined(counts, _progress(facts), readable, *doubt[:1], _single_copies(facts))
        )
    if doubt:
        return Verdict(Tone.DOUBT, doubt[0], joined(readable, *doubt[1:]))
    headline, detail = _protection(facts, health.survives, tells_stop=False)
    tone = Tone.DOUBT if health.problems else Tone.WELL
    return Verdict(tone, headline, detail, stop=stop(health.survives, facts.layout))


def _without_leader(problem: Problem) -> Verdict:
    """The verdict while no leader answers.  The problem's effect is the headline, if it has one."""
    headline = problem.effect or problem.summary
    why = problem.summary if problem.effect else ""
    return Verdict(problem.tone, headline, joined(why, STILL_STORED), problem, STILL_STORED)


def _led_by(problem: Problem, facts: Facts, health: Health, shortage: str, readable: str) -> Verdict:
    """The verdict whose headline is this problem.  Its detail says how safe the files are meanwhile.

    :param shortage: the sentence about missing copies or shards, or "".
    :param readable: the sentence on whether all files can be read, or "" if that is not known.
    """
    headline, effect = _split(problem)

    is_whole = not shortage and health.survives is not None and health.can_read
    safety: tuple[str, ...] = _protection(facts, health.survives, tells_stop=True) if is_whole else ()
    if problem.kind in (Kind.FULL, Kind.TOO_FEW_DISKS) or awaited(facts):  # no promise that nothing stops
        safety = (readable, *safety[:1], _age(facts) if safety else "")

    progress = "" if health.can_read is False else _progress(facts, problem)  # what cannot be read does not heal
    files = joined(shortage, progress, *safety)
    is_said = any(safety) or _states_losses(problem)
    unsaid = "" if is_said else (readable or CHECKING)
    return Verdict(problem.tone, headline, joined(effect, files), problem, joined(unsaid, files))


def _states_losses(problem: Problem) -> bool:
    """Whether the problem's own text already says if files are lost."""
    return problem.tone is Tone.MISSING and problem.kind in (Kind.DISK, Kind.MACHINE, Kind.TOO_OLD, Kind.UNREADABLE)


def _split(problem: Problem) -> tuple[str, str]:
    """Split a problem into a headline and its detail.  The effect joins the headline where an owner asks about it
    first.
    """
    if problem.tone is Tone.MISSING and problem.kind in (Kind.DISK, Kind.MACHINE, Kind.FULL):
        return joined(problem.summary, problem.effect), ""
    return problem.summary, problem.effect


# ---- while something is missing or in doubt


def _is_coded(facts: Facts) -> bool:
    """Whether any scheme is an erasure code.  The leader then counts missing shards, not chunks, so its counts are not
    shown.
    """
    return any(scheme.is_coded for scheme in facts.schemes)


def _shortage(facts: Facts) -> str:
    healing = facts.healing
    if healing is None or healing.chunks == healing.lost:
        return ""
    if _is_coded(facts):
        return "Some files would not survive another loss." if healing.single else "Some files lack a shard or copy."
    if healing.single:
        return f"{count(healing.single, 'chunk has', 'chunks have')} only one copy."
    return f"{count(healing.chunks, 'chunk lacks', 'chunks lack')} a copy."


def _progress(facts: Facts, main_problem: Problem | None = None) -> str:
    """Say how the repair of missing copies and shards is going, and how long it will take."""
    healing = facts.healing
    layout = facts.layout
    if healing is None or healing.chunks == healing.lost:
        has_failed = any(each.condition is DiskState.FAILED and not each.is_counted for each in layout.disks)
        if has_failed or layout.in_state(NodeState.SUSPECT):
            return _countdown(facts)
        if any(disk.is_stopped for disk in layout.disks):
            return joined(*_stopped(facts))
        is_gone = main_problem is not None and any(
            disk.name in main_problem.disks for disk in layout.in_state(NodeState.DEAD)
        )
        is_healed = healing is not None and not (healing.chunks or healing.counting)
        return "Its data is on the other disks now." if is_gone and is_healed else ""

    if healing.aside:
        part = "Healing" if healing.aside >= healing.chunks else "A part of the healing"
        away = [disk for disk in layout.disks if disk.repair_in is not None]
        if away and (healing.obstacle is RepairObstacle.OTHER or any(disk.is_stopped for disk in away)):
            return f"{part} waits for {layout.phrase(away)}, for at most {rounded(_wait(away))}."
        return f"{part} waits for {repair_need(healing.obstacle, layout.noun)}."
    left = f"{format_size(healing.bytes)} are left"
    if healing.left_ms is None:
        return f"{left} to heal. Limited by: {healing.limit}."
    return f"Healed in about {rounded(healing.left_ms / 1000)}: {left}, at {format_size(healing.rate)}/s."


def _unreadable_for_now(facts: Facts) -> str:
    away = facts.layout.sentence(awaited(facts), "is away", "are away")
    return away and f"Some files cannot be read while {away}"


def _countdown(facts: Facts) -> str:
    if awaited(facts):  # what cannot be read does not heal
        return ""
    left = [disk for disk in facts.layout.in_state(NodeState.ALIVE) if disk.condition is not DiskState.FAILED]
    if len(left) < facts.scheme.pieces:
        return f"If that lasts, healing needs {repair_need(RepairObstacle.TOO_FEW_DISKS, facts.layout.noun)}."
    missing = [disk for disk in facts.layout.disks if disk.state is NodeState.SUSPECT or disk.is_stopped]
    if missing and all(disk.repair_in is not None for disk in missing):
        later = f"Repair begins in about {rounded(_wait(missing))} unless the machine is back"
        is_announced = all(disk.is_stopped for disk in missing)
        return f"{later}." if is_announced else f"{later}, and sooner for files with no redundancy left."
    when = "If that lasts," if facts.dead_in_ms is None else f"In about {rounded(facts.dead_in_ms / 1000)}"
    return f"{when} the cluster starts to heal."


def _wait(disks: Iterable[Disk]) -> float:
    """The seconds until repair stops waiting for the first of these disks."""
    return min(disk.repair_in for disk in disks if disk.repair_in is not None)


def _stopped(facts: Facts) -> tuple[str, ...]:
    """The sentences about the machines that have stopped in order: which, what that risks, and when repair begins."""
    layout = facts.layout
    hosts = dict.fromkeys(disk.host for disk in layout.disks if disk.is_stopped)
    headline = f"{listed([*map(layout.machine_name, hosts)])} {'was' if len(hosts) == 1 else 'were'} stopped."
    groups = facts.census.groups if facts.census else ()
    is_exposed = any(group.scheme.parity and group.sure == group.scheme.data for group in groups)
    risk = "Meanwhile some files have no copy or shard to spare." if is_exposed else ""
    return headline, _countdown(facts), risk, _single_copies(facts)


def _single_copies(facts: Facts) -> str:
    is_alone = sum(disk.is_working and disk.free > 0 for disk in facts.layout.disks) == facts.write_quorum == 1
    return "New files get only one copy." if is_alone and facts.scheme.parity else ""


def _doubt(facts: Facts) -> tuple[str, ...]:
    """The headline and detail for a cluster whose safety is in doubt, as with a silent disk.  Empty if nothing is in
    doubt.
    """
    layout = facts.layout
    if silent := [disk for disk in layout.in_state(NodeState.SUSPECT) if not disk.is_lost]:
        return layout.sentence(silent, "is silent", "are silent"), _countdown(facts)
    if facts.healing is None:
        return "How safe the files are is not known yet.", "The metadata server has just started, or is busy."
    if any(disk.is_stopped for disk in layout.disks):
        return _stopped(facts)
    if witness := next((member for member in layout.witnesses if member.is_stopped), None):
        detail = "Without its vote, the loss of another machine may stop dfs."
        return f"The witness {layout.machine_name(witness.host)} was stopped.", detail
    if unheard := [disk for disk in layout.in_state(NodeState.ALIVE) if not disk.has_reported]:
        return (layout.sentence(unheard, "has not reported yet", "have not reported yet"),)
    if facts.healing.counting:
        return "The copies are being counted.", "A disk or a metadata server has just joined or left."
    if resting := layout.in_state(NodeState.MAINTENANCE):
        detail = "The data there may be unreachable. It is not replaced until the maintenance ends."
        return layout.sentence(resting, "is in maintenance", "are in maintenance"), detail, _single_copies(facts)
    return ()


# ---- what the files survive


def _protection(facts: Facts, survives: Survival | None, tells_stop: bool) -> tuple[str, str]:
    """The headline and detail that say which losses the files survive.

    Files may have other schemes than their folders, so only the census counts.
    """
    layout = facts.layout
    census = facts.census
    if survives is None or census is None:
        changed = "Files have changed since the last count." if census else ""
        return "No file lacks a copy or a shard.", joined(changed, "Which losses the files survive is not counted yet.")

    age = _age(facts)
    if not census.groups:
        promise = f"New files will survive {further(survives.total, layout)}."
        if not survives.total.disks:
            promise = "New files would not survive a lost disk."
        headline = "So far there are only folders or empty files." if facts.files else "Nothing is stored yet."
        return headline, joined(promise, limits(survives, layout, tells_stop))

    if len(layout.drives) == 1:
        shared = f"The {layout.drives.total()} chunk servers share it." if layout.drives.total() > 1 else ""
        return "All files are on one disk.", joined(shared, "If that disk fails, the files are lost.")
    if exposed := [group for group in census.groups if not group.disks]:
        size = format_size(sum(group.bytes for group in exposed))
        is_all = len(exposed) == len(census.groups)
        is_crowded = any(group.sure > group.scheme.data for group in exposed)
        why = "Several of their copies or shards lie in folders that share a disk." if is_crowded else ""
        headline = f"{'The' if is_all else f'{size} of'} files would not survive a lost disk."
        return headline, joined(age, why, _conversion(facts))
    if not survives.names.disks:
        return "The list of the files is on one disk only.", joined(age, limits(survives, layout, tells_stop))
    headline = f"Every file survives {further(survives.total, layout)}."
    return headline, joined(age, limits(survives, layout, tells_stop), _conversion(facts))


def _age(facts: Facts) -> str:
    age_ms = facts.census.age_ms if facts.census else 0
    return f"This was counted {rounded(age_ms / 1000)} ago. Files have changed since." if age_ms else ""


def _conversion(facts: Facts) -> str:
    exposed = facts.coding.exposed_bytes if facts.coding else 0
    return f"Until they are converted, {format_size(exposed)} are less safe than intended." if exposed else ""


def further_advice(facts: Facts, health: Health) -> list[Advice]:
    """The advice besides that of the problems: while something is wrong only what helps with it, and else
    precautions."""
    healing = facts.healing
    layout = facts.layout
    census = facts.census
    if healing is None:
        return []
    if any(
        problem.kind in HEADLINE_KINDS for problem in health.problems
    ):  # its own advice says whether waiting is enough
        return []
    if healing.chunks:
        heals_by_itself = health.can_read is not False and not (healing.aside or awaited(facts))
        return [advice.WAIT_FOR_HEALING] if heals_by_itself else []
    if silent := layout.in_state(NodeState.SUSPECT):
        if awaited(facts):
            return [advice.await_disks(silent, layout)]
        return [advice.announce_maintenance(silent)]

    small = advice.use_small_machines(layout, health.room) if health.room else []
    todo = [*advice.finish_upgrade(layout), *small, *advice.precautions(facts)]
    if census and len(layout.drives) > 1 and any(not group.scheme.parity for group in census.groups):
        if facts.coding and facts.coding.waiting_bytes and not facts.coding.obstacle:
            return [advice.WAIT_FOR_CONVERSION, *todo]
        todo.insert(0, advice.get_second_copies(facts))
    return todo
