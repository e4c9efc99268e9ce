"""Decides which folder is served when two hold the same disk, as after that disk was cloned.  Pure."""

from attrs import frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import contains


@frozen
class Clone:
    """One of two folders that hold the same disk, with the facts that decide which is served.

    :ivar lineage: of its member; None if that is not known.
    :ivar is_chosen: the owner has named it with --from.
    :ivar was_served: this machine has last served the disk from this path.
    """

    lineage: MemberLineage | None
    is_chosen: bool = False
    is_in_use: bool = False
    was_served: bool = False


def goes_before(one: Clone, other: Clone) -> bool:
    """Whether ``one`` is to be served in the place of ``other``."""
    if one.is_chosen or other.is_chosen:
        return one.is_chosen
    if _is_ahead(one.lineage, other.lineage):
        return True
    if other.is_in_use or _is_ahead(other.lineage, one.lineage):
        return False
    return one.is_in_use or (one.was_served and not other.was_served)


def _is_ahead(one: MemberLineage | None, other: MemberLineage | None) -> bool:
    """Whether ``one`` descends from ``other`` and has more changes, whatever becomes of the ends of their logs."""
    if one is None or other is None:
        return False
    return contains(one.logged, other.logged) and not contains(other.logged, one.committed)
