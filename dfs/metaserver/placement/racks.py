"""Rack awareness: the failure domains of a node, and how close it is to other nodes at each level.  Pure.

Racks are paths, ``dc1/r7``.  The last level is the machine: where several nodes share one (a chunk server for each
disk, say), its failure takes all of them, so it counts as a place of its own (:func:`place_of`).
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache

LEVELS = 4  # of a rack's path that count
_MACHINE = "\0"  # before the machine's name, which no rack has


def place_of(rack: str, machine: str = "") -> str:
    """Combine a node's rack and machine into one string, its place.  ``machine`` is "" if the node shares it with no
    other.
    """
    return f"{rack}{_MACHINE}{machine}" if machine else rack


def rack_of(place: str) -> str:
    """The rack of a place, without its machine."""
    return place.partition(_MACHINE)[0]


def site_of(rack: str) -> str:
    """The first level of a rack's path.  `dfs serve --site` names only this level."""
    return rack.partition("/")[0]


@lru_cache(4096)
def _prefixes(place: str) -> tuple[str, ...]:
    """The failure domains of a place: its rack's path down to each level, prefixed by the level, and then its machine.
    The last is "" for a machine that is not shared.
    """
    path = rack_of(place).split("/")
    racks = (f"{level}/" + "/".join(path[:level]) for level in range(1, LEVELS + 1))
    return (*racks, place if _MACHINE in place else "")


def counts(racks: Sequence[str]) -> dict[str, int]:
    """How many of the racks share each path prefix."""
    found: dict[str, int] = {}
    for rack in racks:
        for prefix in filter(None, _prefixes(rack)):
            found[prefix] = found.get(prefix, 0) + 1
    return found


def closeness_by(rack: str, counted: Mapping[str, int]) -> tuple[int, ...]:
    """Compute :func:`closeness` from the :func:`counts` of the other racks."""
    return tuple([counted.get(prefix, 0) for prefix in _prefixes(rack)])


def closeness(rack: str, others: Sequence[str]) -> tuple[int, ...]:
    """How many of ``others`` share the rack's path, a number for each level; the first level weighs most."""
    return closeness_by(rack, counts(others))


def crowding(rack: str, others: Sequence[str], parity: int) -> tuple[int, ...]:
    """The :func:`closeness` of a shard, preceded by how many shards its machine would have beyond ``parity``.  That
    weighs most, because the loss of such a machine makes the chunk unreadable.
    """
    near = closeness(rack, others)
    return (max(0, near[-1] + 1 - parity), *near)
