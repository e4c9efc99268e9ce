"""Counts what uses the cluster's space, and finds the one step that would free the most."""

from collections import Counter

from attrs import evolve

from dfs.disk.watermarks import Fullness
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.space import PADDING, Margins
from dfs.metaserver.leader.unfinished import unfinished
from dfs.metaserver.tables import space, stored_bytes
from dfs.protocol.messages.space import MAX_FILLED, FilledDisk, Remedy, SpaceUse
from dfs.protocol.redundancy import DEFAULT_COPIES
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import disk_of, disk_path
from dfs.runtime.locks import Lock
from dfs.runtime.rest import rest_after

MIN_GAIN_DIVISOR = 100
"""A remedy is advised if it frees at least one part in so many of all that is stored."""


class SpaceCount:
    """Counts the use of space on demand, one count at a time.  A result is reused for a rest period that grows with the
    time it took.
    """

    def __init__(self) -> None:
        self._lock = Lock()
        self._found = SpaceUse()
        self._good_until = 0.0

    async def of(self, leader: Leader) -> SpaceUse:
        """What uses the cluster's space, from a count that is cached for a while.  Raises DFSError."""
        seconds = leader.services.seconds
        async with self._lock:
            if (began := seconds()) >= self._good_until:
                self._found = await _count(leader)
                self._good_until = seconds() + rest_after(seconds() - began)
        use = _with_other_files(_if_enough(self._found, leader), leader)
        if filled := _full_members(leader):
            return evolve(use, remedy=Remedy.FREE_MEMBER, place="", frees=0, may_be_locked=False, filled=filled)
        return use


async def _count(leader: Leader) -> SpaceUse:
    head = await leader.head.read_stale()
    if head is None:
        return SpaceUse()

    versions = snapshots = uploads = idle = 0
    stored = stored_bytes.total(head)
    trash = stored.trash  # of it, what nothing else would go on holding
    drop = locked_drop = 0, Remedy.DROP_HISTORY, ""
    of_mirror = Counter[str]()  # by a mirror's name, what only it keeps
    maybe_of_mirror = Counter[str]()  # that, and what other history may keep too
    folder: str | None = ""
    while folder is not None:
        pasts, folder = await leader.services.database.read_stale(space.folder_pasts, folder, leader.now_ms())
        for past in pasts:
            versions += past.stored.versions
            snapshots += past.stored.history
            trash -= 0 if past.frees_trash else past.stored.trash
            of_mirror.update(_kept_by_mirrors(past) if len(past.mirrors) == 1 and not past.has_history else {})
            maybe_of_mirror.update(_kept_by_mirrors(past))
            drop = max(drop, _drop(past), key=lambda each: each[0])
            locked_drop = max(locked_drop, _drop(past, with_locked=True), key=lambda each: each[0])
    async for each in unfinished(leader):
        uploads += each.bytes
        if each.is_idle:
            idle += each.bytes

    largest = await leader.services.database.read_stale(stored_bytes.largest_in_trash)
    use = SpaceUse(stored.names, stored.trash, versions, snapshots, uploads, largest_in_trash=largest)
    least = use.stored // MIN_GAIN_DIVISOR
    # Of steps that free the same, the one that gives up the least comes first.
    steps = (least, Remedy.DELETE_FILES, ""), (trash, Remedy.EMPTY_TRASH, ""), (trash + idle, Remedy.END_UPLOADS, "")
    frees, remedy, place = max((*steps, _removal(of_mirror), drop), key=lambda each: each[0])
    unsure = max(_removal(maybe_of_mirror), locked_drop, key=lambda each: each[0])
    may_be_locked = remedy is Remedy.DELETE_FILES and unsure[0] > least
    if may_be_locked:
        frees, remedy, place = unsure
    if remedy is Remedy.DELETE_FILES:
        return use
    return evolve(use, remedy=remedy, place=place, frees=frees, may_be_locked=may_be_locked)


def _has_stuck_mirror(past: space.FolderPast) -> bool:
    return any(each.is_stuck for each in past.mirrors)


def _kept_by_mirrors(past: space.FolderPast) -> dict[str, int]:
    """By name, the most bytes that each mirror keeps in a folder.  A mirror that works lets go with its next round, so
    it counts only where nothing else can explain the held files.
    """
    stored = past.stored
    if _has_stuck_mirror(past):
        return {each.name: stored.history + stored.trash for each in past.mirrors if each.is_stuck}
    return {} if past.has_history else {each.name: stored.history for each in past.mirrors}


def _removal(kept: Counter[str]) -> tuple[int, Remedy, str]:
    """The step for the mirror that keeps the most."""
    name, size = max(kept.items(), key=lambda each: each[1], default=("", 0))
    return size, Remedy.REMOVE_MIRROR, name


def _drop(past: space.FolderPast, with_locked: bool = False) -> tuple[int, Remedy, str]:
    """The bytes that `dfs history drop` would free in a folder, with the remedy and the folder.  ``with_locked``
    includes what a lock may keep.  What a mirror keeps is never included.
    """
    stored = past.stored
    if (past.has_locked_snapshots and not with_locked) or _has_stuck_mirror(past):
        return 0, Remedy.DROP_HISTORY, ""
    if not past.folder and not past.has_history:  # emptying the trash frees as much
        return 0, Remedy.DROP_HISTORY, ""
    versions = 0 if past.may_lock_versions and not with_locked else stored.versions
    remedy = Remedy.DROP_VERSIONS if versions else Remedy.DROP_HISTORY
    held = 0 if past.mirrors and not past.has_history else stored.history
    return stored.trash + held + versions, remedy, past.folder or "/"


def _if_enough(use: SpaceUse, leader: Leader) -> SpaceUse:
    """Withdraw the suggested remedy if uploads would still be refused after it."""
    margins = Margins(leader.services.roster, leader.views())
    quorum = min(leader.write_quorum(DEFAULT_COPIES), len(margins))
    if margins.could_help(use.frees, use.stored, quorum):
        return use
    return evolve(use, remedy=Remedy.DELETE_FILES, place="", frees=0, may_be_locked=False)


def _path(leader: Leader, folder: str) -> str:
    """The path at which the owner should look for other programs' files.  Under `dfs serve` that is beside the server's
    folder, not in it.
    """
    return disk_path(folder) if any(map(disk_of, leader.services.members)) else folder


def _full_members(leader: Leader) -> tuple[FilledDisk, ...]:
    """The members whose full disks block new files, and which deleting in dfs cannot help: no chunk server shares their
    disks, or the metadata is read-only.
    """
    services = leader.services
    members = leader.disk_space
    shared = {entry.device for entry in map(services.roster.entry, services.roster.numbers()) if entry and entry.disk}
    disks = {**members.disks, services.config.node: services.own_disk.info}
    found = []
    for name in members.short:
        disk = disks.get(name)
        host = services.members.get(name, "").rpartition(":")[0]
        if disk and (members.is_read_only or (host, disk.device) not in shared):
            found.append(FilledDisk(name, f"{_path(leader, disk.folder)} at {host}"))
    return tuple(found)


def _with_other_files(use: SpaceUse, leader: Leader) -> SpaceUse:
    roster = leader.services.roster
    other = _other_files(leader, [n for n in roster.numbers() if leader.state(n) is NodeState.ALIVE])
    if not other:
        return use
    use = evolve(use, other=other.total())
    held = sum(entry.used for number in roster.numbers() if (entry := roster.entry(number)))
    if use.other <= use.frees * max(1, held / max(1, use.stored)):  # ``frees`` does not count copies and parity
        return use
    filled = tuple(disk for disk, _ in other.most_common(MAX_FILLED))
    return evolve(use, remedy=Remedy.REMOVE_OTHER_FILES, place="", frees=use.other, may_be_locked=False, filled=filled)


def _other_files(leader: Leader, numbers: list[int]) -> Counter[FilledDisk]:
    """Estimate how many bytes other programs use on each nearly full disk.  A disk is left out if they could be the
    file system's own needs, the metadata member, or gaps in segments.
    """
    roster = leader.services.roster
    entries = [entry for number in numbers if (entry := roster.entry(number)) and entry.disk and entry.total]
    ours = Counter[tuple[str, int]]()
    for entry in entries:
        ours[entry.device] += entry.used + entry.quarantined_bytes + PADDING * entry.chunks
    found = Counter[FilledDisk]()
    machines = {entry.record.machine for entry in entries}
    for device, entry in {entry.device: entry for entry in entries}.items():
        rest = entry.total - entry.available - ours[device]
        unsure = entry.total // 8 + 2 * roster.watermarks(entry).member + roster.tables
        if entry.disk and roster.fullness(entry) >= Fullness.NEARLY_FULL and rest > unsure:
            path = _path(leader, entry.disk.folder)
            folder = f"{path} at {device[0]}" if len(machines) > 1 else path
            found[FilledDisk(entry.record.name, folder)] = rest
    return found
