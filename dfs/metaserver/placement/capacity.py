"""How much the disks still take together, and how much they lack.  Pure."""

from __future__ import annotations

from collections.abc import Sequence

from dfs.protocol.redundancy import PACKING_EFFICIENCY, Scheme, capacity_for


def max_file_size(scheme: Scheme, quorum: int, free: Sequence[int]) -> int:
    """The bytes of one file that disks with so much room take at best.  What the scheme cannot use is left to chunks
    with as few copies as the write quorum allows."""
    whole = (
        int(capacity_for(scheme, [[each] for each in free]) / PACKING_EFFICIENCY) if len(free) >= scheme.pieces else 0
    )
    return whole + max(0, sum(free) - int(whole * scheme.overhead)) // quorum


def shortfall(margins: Sequence[int], needed: int) -> int:
    """How many bytes must be freed, over all disks, until ``needed`` of them are above a mark.

    :param margins: by how much each disk is above it; negative if it is below.
    """
    best = sorted(margins, reverse=True)[:needed]
    return sum(-each for each in best if each < 0) * len(margins) // max(1, len(best))
