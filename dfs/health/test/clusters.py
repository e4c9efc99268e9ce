"""Facts of small clusters, for tests.  The census is counted by the leader's own rule."""

from collections import Counter

from attrs import evolve

from dfs.disk.probe import DiskState
from dfs.health.facts import Facts
from dfs.health.layout import Disk, Layout, Member, Starter
from dfs.metaserver.tables.census import FailureDomains, margin
from dfs.protocol.messages import Census, Redundancy, Safety, TrashState
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState

ONE, TWO, THREE, CODED = Scheme.copies(1), Scheme.copies(2), Scheme.copies(3), Scheme(2, 2)
COPIES, SHARDS, SINGLE = (THREE, (0, 1, 2)), (CODED, (0, 1, 2, 3)), (ONE, (3,))
QUIET = Redundancy(0, 0, 0, 0, 0, False, 0, 0, 0, 0, "", None, ())
STATES = {
    "failed": {"state": NodeState.SUSPECT, "condition": DiskState.FAILED, "reason": "Input/output error"},
    "read-only": {"condition": DiskState.READ_ONLY, "reason": "Read-only file system", "free": 0},
    "unheard": {"has_reported": False, "free": 0, "used": 0},
    "nearly full": {"is_nearly_full": True, "free": 3},
    "full": {"is_nearly_full": True, "free": 0},
}


def facts(*states, hosts="abcd", drives="123456", seats=(0, 1, 2), silent=(), files=None, scheme=THREE, **more):
    """A disk for each letter of ``hosts``.

    :param states: of the first disks.
    :param seats: the numbers of the disks that have a member, of which the ``silent`` ones do not answer.
    :param files: one chunk each, as its scheme and the numbers of the disks of its pieces.  None: there is no census.
    :param more: fields of Redundancy or of Facts, ``starter``, or ``sites`` with a letter for each disk.
    """
    starter = more.pop("starter", Starter.OPERATOR)
    sites = dict(zip(hosts, more.pop("sites", ()), strict=False))
    disks = []
    for number, (host, drive, state) in enumerate(zip(hosts, drives, (*states, *["alive"] * 6), strict=False), 1):
        name = f"nas{host}-{number}" if starter is Starter.SERVE else "abcdef"[number - 1]
        disk = Disk(name, f"{host}:{number}", f"/mnt/{number}", (host, drive), chunks=75, used=75, free=100)
        disks.append(evolve(disk, rack=sites.get(host, ""), **STATES.get(state) or {"state": NodeState[state.upper()]}))
    members = [
        Member(f"{disk.name}.m1", f"{disk.host}:700{at}", disk.drive, disk.name * (starter is Starter.SERVE))
        for at, disk in enumerate(disks)
        if at in seats
    ]
    members = [evolve(member, is_up=at not in silent) for at, member in zip(seats, members, strict=False)]
    members = [evolve(member, path=f"/mnt/{at + 1}") for at, member in zip(seats, members, strict=False)]
    members = [evolve(member, site=sites.get(member.host, "")) for member in members]
    healing = evolve(QUIET, **{key: more.pop(key) for key in list(more) if hasattr(QUIET, key)})
    safety = Safety(scheme, scheme.written_copies // 2 + 1, None if files is None else census(disks, files))
    usual = {"leader": "m", "files": len(files or ()), "bytes": 100, "healing": healing, "safety": safety}
    usual["trash"] = TrashState()
    return Facts(Layout(tuple(disks), tuple(members), starter), **usual | more)


def served(*states, hosts="aaaa", **more):
    return facts(*states, hosts=hosts, starter=Starter.SERVE, **more)


def census(disks, files):
    left = {at: disk for at, disk in enumerate(disks) if not disk.is_lost}
    places = {
        at: FailureDomains(disk.drive, disk.host, not disk.is_in_doubt, disk.site or None) for at, disk in left.items()
    }
    margins = Counter(margin(scheme, [(at,) for at in holders], places) for scheme, holders in files)
    return Census(tuple(each.group(chunks, 100 * chunks) for each, chunks in margins.items()), 0)
