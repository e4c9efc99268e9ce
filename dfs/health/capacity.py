"""Computes the free space for new files, whether uploads work, and when the disks will be full.  Pure."""

from collections import Counter
from collections.abc import Sequence
from statistics import linear_regression
from typing import Literal

from dfs.health.answer import Capacity
from dfs.health.facts import Facts
from dfs.health.layout import Disk, Layout
from dfs.health.words import joined, rounded
from dfs.protocol.messages import ProblemKind, SpaceSample
from dfs.protocol.redundancy import (
    NO_LESS,
    Scheme,
    capacity_until_full,
    current_capacity,
    machines_survived,
    scheme_on,
)
from dfs.protocol.values import CHUNK_SIZE, NodeState
from dfs.runtime.units import format_size

FAR_LESS = 1 / 3  # of the space of the largest machine
RATE_HOURS = 7 * 24
MIN_HOURS = 24  # backups and clean-ups come once a day, so a shorter time says little


def tables_length(files: int, pieces: int) -> int:
    """Estimate the bytes of a member's tables for so many files and so many copies or shards, in the largest storage
    engine.
    """
    return 700 * files + 300 * pieces


def free_space(facts: Facts) -> Capacity:
    """Compute how many bytes of new files still fit, and how fast the used space grows.

    It reports 0 while new files are less safe than they should be, because fewer copies would make it look larger.
    """
    layout = facts.layout
    working = [disk for disk in layout.disks if disk.is_working]
    expected = sum(not disk.is_leaving and not (disk.is_lost and layout.successor(disk)) for disk in layout.disks)
    scheme = scheme_on(facts.scheme, expected)
    written = scheme_on(facts.scheme, len(working))
    has_free_space = written.parity >= scheme.parity and can_upload(facts) is not False

    with_ample_space = [disk for disk in working if not disk.is_nearly_full]
    troubled = _troubled(facts)
    is_any_short = any(disk.is_nearly_full and (disk.free or disk.name not in troubled) for disk in working)
    is_nearly_full = is_any_short and (len(with_ample_space) < written.pieces or not fitting(written, with_ample_space))

    growth = growth_rate(samples_until_now(facts))
    fits = fitting(written, working) if has_free_space else 0
    lowers_quorum = facts.safety is not None and facts.safety.lowers_quorum
    free = [(disk.host, disk.drive, disk.free) for disk in working]
    in_all, safe = capacity_until_full(written, free, facts.write_quorum) if has_free_space else (0, 0)
    if fits >= NO_LESS * in_all:  # two figures that differ only by the last chunks would confuse
        in_all = fits
    machine_safe = min(safe, in_all) if len(layout.machines) > 1 else None
    trash = facts.space.trash if facts.space and has_free_space else 0
    return Capacity(
        scheme, written, fits, facts.write_quorum, is_nearly_full, growth, lowers_quorum, in_all, machine_safe, trash
    )


def room_sentences(capacity: Capacity) -> str:
    """Say what ``fits`` leaves out: how much fits with fewer copies, how much the trash adds, and how much survives the
    loss of a machine.
    """
    is_much = capacity.trash > max(CHUNK_SIZE, capacity.fits // 10)
    from_trash = f"Up to {format_size(capacity.trash)} more fit when the trash gives way." if is_much else ""
    return joined(_redundancy_sentences(capacity), from_trash)


def _redundancy_sentences(capacity: Capacity) -> str:
    in_all = capacity.fits_in_all
    safe = capacity.machine_safe
    more = f"With fewer copies, about {format_size(in_all)} fit in all." if capacity.fits < in_all else ""
    if safe is None or not in_all:
        return more
    if not safe:
        return joined(more, "New files would not survive the loss of a machine.")
    if safe >= NO_LESS * in_all:
        return joined(more, "All of that can survive the loss of a machine.")
    lasts = "" if capacity.machine_safe_for is None else f", which lasts about {rounded(capacity.machine_safe_for)}"
    return joined(more, f"Only about {format_size(safe)} of that can survive the loss of a machine{lasts}.")


def machine_sizes(layout: Layout) -> dict[str, int]:
    """By host, the bytes that the working disks of each machine hold once they are full."""
    sizes = Counter[str]()
    for disk in layout.disks:
        if disk.is_working:
            sizes[disk.host] += disk.used + disk.free // layout.drives[disk.drive]
    return dict(sizes)


def small_machines(layout: Layout) -> list[str]:
    """The hosts of the machines that have far less space than the largest.  Empty while a disk does not work."""
    if not all(disk.is_working for disk in layout.disks):
        return []
    sizes = machine_sizes(layout)
    return [host for host, size in sizes.items() if size < FAR_LESS * max(sizes.values())]


def limiting_disks(facts: Facts, capacity: Capacity) -> list[Disk]:
    """The full disks, if they are why new files no longer survive the loss of a machine although they fit."""
    working = [disk for disk in facts.layout.disks if disk.is_working]
    could_survive = machines_survived(capacity.written, [*Counter(disk.host for disk in working).values()])
    if capacity.machine_safe != 0 or not capacity.fits_in_all or not could_survive:
        return []
    troubled = _troubled(facts)
    return [disk for disk in working if not disk.free and disk.name not in troubled]


def _troubled(facts: Facts) -> set[str]:
    """The names of the disks with an alarm.  A disk that cannot measure its free space reports none, although it is not
    full.
    """
    return {alarm.subject for alarm in facts.alarms if alarm.kind == ProblemKind.DISK}


def uploads_with(disks: int, scheme: Scheme, quorum: int) -> Literal["whole", "degraded", "refused"]:
    """Whether new files would be stored whole, degraded or not at all, with so many working disks."""
    if disks < quorum:
        return "refused"
    return "whole" if scheme_on(scheme, disks).parity >= scheme.parity else "degraded"


def fitting(scheme: Scheme, disks: Sequence[Disk]) -> int:
    """The bytes of large files that still fit on these disks in this scheme."""
    return current_capacity(scheme, [(disk.host, disk.drive, disk.free) for disk in disks])


def has_too_few_disks(facts: Facts) -> bool:
    """Whether uploads are refused because too few disks work.  A silent disk counts, since it may be back in a moment.

    A cluster without a default scheme may have been meant for fewer copies, which its writers then ask for.
    """
    disks = facts.layout.disks
    is_meant = facts.default is None and len(disks) < facts.write_quorum
    return not is_meant and sum(disk.is_working or disk.is_in_doubt for disk in disks) < facts.write_quorum


def has_one_disk_left(facts: Facts) -> bool:
    """Whether uploads go on with one copy although they should have more, because the other disks are lost."""
    disks = facts.layout.disks
    is_alone = sum(disk.is_working or disk.is_in_doubt for disk in disks) == 1 and any(disk.is_lost for disk in disks)
    return is_alone and facts.write_quorum == 1 < facts.scheme.pieces


def full_beside_one(facts: Facts) -> list[Disk]:
    """The full disks, if uploads go on with one copy because only one other disk has free space."""
    disks = facts.layout.disks
    full = [disk for disk in disks if disk.is_working and disk.has_reported and not disk.free]
    others = [disk for disk in disks if (disk.is_working or disk.is_in_doubt) and disk not in full]
    is_alone = len(others) == 1 and others[0].is_working
    return full if is_alone and facts.write_quorum == 1 < facts.scheme.pieces else []


def has_one_roomy_disk(facts: Facts) -> bool:
    """Whether uploads need several disks, and the full ones leave just one, which has ample space."""
    with_space = [disk for disk in facts.layout.disks if disk.is_working and disk.free]
    return facts.write_quorum > 1 and len(with_space) == 1 and not with_space[0].is_nearly_full


def is_full(facts: Facts) -> bool:
    """Whether uploads are refused for lack of space."""
    alarmed = {alarm.subject for alarm in facts.alarms if alarm.kind == ProblemKind.METADATA_SPACE}
    voters = [member for member in facts.layout.members if member.is_voter]
    is_any_short = any(member.name in alarmed for member in voters)
    unable = sum(member.name in alarmed or not member.is_up for member in voters) if is_any_short else 0

    usable = [disk for disk in facts.layout.disks if disk.is_working or disk.is_in_doubt]
    with_free_space = sum(bool(disk.free) or not disk.has_reported for disk in usable)
    are_disks_full = with_free_space < min(facts.write_quorum, len(usable))
    is_metadata_full = 0 < len(voters) <= 2 * unable  # no majority of the voters can write
    return are_disks_full or is_metadata_full


def can_upload(facts: Facts) -> bool | None:
    if facts.healing is None:
        return None if facts.leader or facts.followed else False
    if has_too_few_disks(facts) or is_full(facts) or any(each.kind == ProblemKind.READ_ONLY for each in facts.alarms):
        return False
    troubled = _troubled(facts)
    takers = sum(disk.is_working and disk.free > 0 and disk.name not in troubled for disk in facts.layout.disks)
    return takers >= facts.write_quorum or None


def used_space(layout: Layout, to_heal: int) -> int:
    """The bytes used on all disks, plus those that healing will add, so that a dead disk does not look like a
    clean-up."""
    return sum(disk.used for disk in layout.disks if disk.state is not NodeState.DEAD) + to_heal


def samples_until_now(facts: Facts) -> list[SpaceSample]:
    """The stored samples of the used space, and one of now."""
    present = SpaceSample(facts.hour, used_space(facts.layout, facts.healing.bytes if facts.healing else 0))
    return [*(each for each in facts.samples if each.hour < present.hour), present]


def growth_rate(samples: Sequence[SpaceSample]) -> float | None:
    """The growth of the used space in bytes an hour, by linear regression over the last week.  None for less than a day
    of samples.
    """
    recent = [each for each in samples if samples[-1].hour - each.hour <= RATE_HOURS]
    if not recent or recent[-1].hour - recent[0].hour < MIN_HOURS:
        return None
    return linear_regression([each.hour for each in recent], [each.used for each in recent]).slope
