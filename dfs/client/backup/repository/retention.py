"""Decides which snapshots stay.  Pure.

The first rule that applies to a snapshot decides:

====================================================  =====
restic has made it                                    stays
it is the newest                                      stays
the newest one holds it until the owner confirms      stays
the owner has asked to erase it, to make room         goes
it is the newest whole one                            stays
a whole one replaced it less than ``keep`` ago        stays
any other                                             goes
====================================================  =====

Time is read from the later snapshots, never from a clock, and only the *days of use* count: those on which a whole
snapshot was made.  So neither a clock that jumps nor a year in a drawer ends the history.
"""

from collections.abc import Collection, Sequence
from math import ceil

from dfs.client.backup.repository.snapshots import Snapshot

DAY_MS = 86_400_000


def staying(
    snapshots: Sequence[Snapshot], keep_seconds: int, released: Collection[int] = (), erase_up_to: int = 0
) -> list[Snapshot]:
    """The snapshots that stay, of a list that is sorted by number.

    :param released: the numbers whose hold the owner has ended, although no snapshot says so yet.
    :param erase_up_to: the number of the newest snapshot that the owner has asked to erase.
    """
    own = [each for each in snapshots if each.number]
    if not own:
        return list(snapshots)
    newest = own[-1].number
    held = {number for each in own if each.number == newest for number in each.holds} - set(released)
    newest_whole = max((each.number for each in own if not each.is_partial), default=0)
    expired = _expired(own, keep_seconds * 1000)

    def stays(number: int) -> bool:
        if number in (0, newest) or number in held:
            return True
        if number <= erase_up_to:
            return False
        return number == newest_whole or number not in expired

    return [each for each in snapshots if stays(each.number)]


def _expired(own: Sequence[Snapshot], keep_ms: int) -> set[int]:
    """The numbers of the snapshots that were replaced long enough ago.  Only a whole snapshot replaces another."""
    expired = set()
    later_days: set[int] = set()
    replaced_ms = None
    for snapshot in reversed(own):
        if replaced_ms is not None:
            days_of_use = len(later_days) - 1  # without the day on which it was replaced
            # More days than `keep` spans are enough by themselves: a clock that was ahead may have given the time.
            has_passed = own[-1].time_ms - replaced_ms >= keep_ms or days_of_use > ceil(keep_ms / DAY_MS)
            if has_passed and days_of_use >= keep_ms // DAY_MS:
                expired.add(snapshot.number)
        if not snapshot.is_partial:
            replaced_ms = snapshot.time_ms
            later_days.add(snapshot.time_ms // DAY_MS)
    return expired
