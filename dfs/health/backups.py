"""Says whether one bucket is backed up, and how one mirror is doing, from the answers that the status shows.  Pure."""

from collections.abc import Iterable, Sequence

from attrs import frozen

from dfs.health.mirror_status import MirrorStatus
from dfs.protocol.messages import ALL_BUCKETS, Unprotected
from dfs.runtime.units import format_duration


@frozen
class Finding:
    """Words for the owner, and whether they tell of something that needs attention."""

    text: str
    is_alarming: bool


def progress_of(mirror: MirrorStatus) -> Finding:
    """How a mirror is doing, in words that follow "The mirror is"."""
    lag = format_duration(mirror.lag_seconds)
    if mirror.shares_disk:
        return Finding("no backup", True)
    if mirror.held_deletes:
        return Finding("waiting for a confirmation", True)
    if mirror.state == "behind":
        return Finding(f"{lag} behind", True)
    if mirror.problem and mirror.disk != "absent":  # the target may be gone, with all its files
        return Finding("failing", True)
    if mirror.test_problem:
        return Finding("damaged", True)
    if mirror.refused:
        return Finding("incomplete", True)
    words = {"current": "up to date", "first round": f"in its first round for {lag}", "copying": f"{lag} behind"}
    return Finding(words[mirror.state], False)


def mirrors_of(bucket: str, mirrors: Iterable[MirrorStatus]) -> list[MirrorStatus]:
    """Those of the mirrors that copy a bucket."""
    return [each for each in mirrors if each.folder in (bucket, ALL_BUCKETS) and bucket not in each.left_out]


def backup_of(bucket: str, mirrors: Sequence[MirrorStatus], unprotected: Unprotected) -> Finding:
    """Whether a bucket is backed up.  The sentences name no mirror and no target, so every user may read them.

    :param mirrors: all of the cluster.
    :param unprotected: as an admin gets it.  It lacks the buckets that are empty, left out or exempt.
    """
    copying = mirrors_of(bucket, mirrors)
    apart = [each for each in copying if not each.shares_disk]
    finished = [each for each in apart if each.copied_up_to_ms is not None]
    named = [each.folder for each in unprotected.buckets]

    if copying and not apart:
        return Finding("This bucket has no backup. Its copy lies on a disk of the cluster.", True)
    if not copying and any(bucket in each.left_out for each in mirrors):
        return Finding("This bucket has no backup. An admin has left it out.", False)
    if not copying:
        return Finding("This bucket has no backup.", True)
    if not finished or bucket in named:
        return Finding("This bucket has no backup yet. Its first copy is not complete.", True)
    if unprotected.is_cut and bucket > max(named, default=""):
        return Finding("So many buckets wait for their first copy that the state of this one is not known.", True)

    findings = [progress_of(each) for each in finished]
    if all(each.is_alarming for each in findings):
        return Finding(f"The backup of this bucket is {findings[0].text}.", True)
    if any(each.state == "current" and not progress_of(each).is_alarming for each in finished):
        return Finding("This bucket is backed up.", False)
    return Finding("This bucket is backed up, but the latest changes may not be copied yet.", False)
