"""Computes the free space for new files, whether uploads work, and when the disks will be full.  Pure."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import linear_regression
from typing import Literal

from dfs.client.health.answer import Capacity
from dfs.client.health.facts import Facts
from dfs.client.health.layout import Disk, Layout
from dfs.protocol.messages import ProblemKind, SpaceSample
from dfs.protocol.redundancy import Scheme, current_capacity
from dfs.protocol.values import NodeState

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
    scheme = _on(facts.scheme, expected)
    written = _on(facts.scheme, len(working))
    has_free_space = written.parity >= scheme.parity and can_upload(facts) is not False

    with_ample_space = [disk for disk in working if not disk.is_nearly_full]
    troubled = _troubled(facts)
    is_any_short = any(disk.is_nearly_full and (disk.free or disk.name not in troubled) for disk in working)
    is_nearly_full = is_any_short and (len(with_ample_space) < written.pieces or not fitting(written, with_ample_space))

    growth = growth_rate(samples_until_now(facts))
    fits = fitting(written, working) if has_free_space else 0
    lowers_quorum = facts.safety is not None and facts.safety.lowers_quorum
    return Capacity(scheme, written, fits, facts.write_quorum, is_nearly_full, growth, lowers_quorum)


def _troubled(facts: Facts) -> set[str]:
    """The names of the disks with an alarm.  A disk that cannot measure its free space reports none, although it is not
    full.
    """
    return {alarm.subject for alarm in facts.alarms if alarm.kind == ProblemKind.DISK}


def _on(scheme: Scheme, disks: int) -> Scheme:
    """The scheme that new files get with so many disks: ``scheme`` itself, or copies if the disks are too few for
    it."""
    return scheme if disks >= scheme.pieces else Scheme.copies(max(1, min(scheme.written_copies, disks)))


def uploads_with(disks: int, scheme: Scheme, quorum: int) -> Literal["whole", "degraded", "refused"]:
    """Whether new files would be stored whole, degraded or not at all, with so many working disks."""
    if disks < quorum:
        return "refused"
    return "whole" if _on(scheme, disks).parity >= scheme.parity else "degraded"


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
