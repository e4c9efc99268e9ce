"""Computes how much the disks can still store together, and how much space they lack.  Pure."""

from collections.abc import Sequence

from dfs.protocol.redundancy import PACKING_EFFICIENCY, Scheme, capacity_for


def max_file_size(scheme: Scheme, quorum: int, free: Sequence[int]) -> int:
    """The size of the largest file that fits on disks with these ``free`` bytes.  Space that the scheme cannot use is
    counted for chunks with as few copies as the write quorum allows.
    """
    whole = 0
    if len(free) >= scheme.pieces:
        whole = int(capacity_for(scheme, [[each] for each in free]) / PACKING_EFFICIENCY)
    rest = (sum(free) - int(whole * scheme.overhead)) // quorum
    if quorum > 1:  # the roomiest disk takes only one piece of a chunk, so the others may be full first
        others = sum(free) - max(free, default=0) - whole * (scheme.pieces - 1) // scheme.data
        rest = min(rest, others // (quorum - 1))
    return whole + max(0, rest)


def shortfall(margins: Sequence[int], needed: int) -> int:
    """How many bytes must be freed, over all disks, until ``needed`` of them are above a watermark.

    :param margins: by how much each disk is above it; negative if it is below.
    """
    best = sorted(margins, reverse=True)[:needed]
    return sum(-each for each in best if each < 0) * len(margins) // max(1, len(best))
