"""Computes which losses of disks and machines the files and their names survive, and puts that into words.  Pure."""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from functools import reduce
from itertools import accumulate
from operator import and_
from typing import Literal

from dfs.health import advice
from dfs.health.answer import Losses, Survival
from dfs.health.facts import Facts
from dfs.health.layout import Disk, Layout, Member, Starter
from dfs.health.mirror_status import MirrorStatus
from dfs.health.sites import site_sentence, site_survival
from dfs.health.words import NUMBERS, count, joined, listed, spelled
from dfs.protocol.messages import ALL_BUCKETS, LostFiles
from dfs.protocol.redundancy import Scheme, drives_survived, machines_survived
from dfs.protocol.values import NodeState


def can_read(facts: Facts) -> bool | None:
    """Whether every file can be read.  None while that depends on a silent disk, or while the leader still counts."""
    healing = facts.healing
    census = facts.census
    disks = facts.layout.disks
    if healing is None:
        return None if facts.leader or facts.followed else False

    has_lost = census is not None and any(each.left < each.scheme.data for each in census.groups)
    if healing.lost or (has_lost and census and not census.age_ms):
        return False
    if census is not None and not has_lost:  # or it is outdated, and the lost file may have been erased since
        return all(group.sure >= group.scheme.data for group in census.groups) or None
    is_counted = not healing.counting and all(disk.is_counted for disk in disks)
    return is_counted or None


def lost_files(facts: Facts) -> LostFiles | None:
    """The files that cannot be read, if their number is known: the count is fresh, and no others wait for a disk."""
    census = facts.census
    if census is None or census.age_ms or census.lost is None or census.lost.shared:
        return None
    is_sure = not any(group.sure < group.scheme.data <= group.left for group in census.groups)
    return census.lost if is_sure and (census.lost.present or census.lost.past) else None


def awaited(facts: Facts) -> list[Disk]:
    """The disks that are silent or in maintenance, if some files cannot be read without them."""
    groups = facts.census.groups if facts.census else ()
    if can_read(facts) is False or all(group.sure >= group.scheme.data for group in groups):
        return []
    return [disk for disk in facts.layout.in_state(NodeState.SUSPECT, NodeState.MAINTENANCE) if not disk.is_lost]


def survival(facts: Facts) -> Survival | None:
    """Compute which further losses are survived, from the leader's census of the chunks.

    With no chunks stored, the scheme for new files counts.  Returns None without a census, or if it is empty and
    outdated.
    """
    if facts.census is None or (facts.census.age_ms and not facts.census.groups):
        return None
    layout = facts.layout
    groups = facts.census.groups
    stored = [Losses(group.disks, group.machines) for group in groups]
    files = reduce(and_, stored) if stored else of_scheme(facts.scheme, layout)

    working = [disk for disk in layout.disks if disk.is_working]
    writable = [disk for disk in working if disk.free]
    # A full disk still counts for the quorum, so the loss of the others does not lower it to one.
    is_lowered = facts.safety and facts.safety.lowers_quorum and len(writable) == len(working)
    needed = 1 if is_lowered else facts.write_quorum
    uploads = _leaving(writable, needed) if len(writable) >= facts.write_quorum else files
    majority = sum(member.is_voter for member in layout.members) // 2 + 1
    without_pause = files & uploads & _leaving(_voters(layout), majority)
    return Survival(files, of_names(layout), without_pause, site_survival(facts, _voters(layout), needed))


def of_scheme(scheme: Scheme, layout: Layout) -> Losses:
    """The losses that a file survives once it is stored in this scheme on the disks that work now."""
    disks = [disk for disk in layout.disks if disk.is_working]
    if len(disks) < scheme.pieces:
        scheme = Scheme.copies(max(1, min(scheme.written_copies, len(disks))))
    machines, drives = ([*Counter(places).values()] for places in _places(disks))
    return Losses(drives_survived(scheme, machines, drives), machines_survived(scheme, machines))


def of_chunk(scheme: Scheme, holders: Collection[Disk]) -> Losses:
    """The losses that one chunk survives, if each of these disks has another of its pieces."""
    return _leaving(holders, scheme.data)


def of_names(layout: Layout) -> Losses:
    return _leaving(_voters(layout), 1)


def metadata_after(layout: Layout, lost: Collection[str]) -> Literal["serves", "stops", "lost"]:
    """Whether the metadata would still be served, would stop, or would be lost, without these members."""
    voters = sum(member.is_voter for member in layout.members)
    if 2 * sum(member.name not in lost for member in _voters(layout)) > voters:
        return "serves"
    return "stops" if any(member.is_up and member.name not in lost for member in layout.members) else "lost"


def _voters(layout: Layout) -> list[Member]:
    """The voting members that are up and whose disk is not lost.  A member may answer for a while after its disk has
    failed.
    """
    lost = {disk.name for disk in layout.disks if disk.is_lost}
    return [member for member in layout.members if member.is_voter and member.is_up and member.disk not in lost]


def _places(servers: Collection[Disk | Member]) -> tuple[list[object], list[object]]:
    return [each.host for each in servers], [each.drive for each in servers]


def _leaving(servers: Collection[Disk | Member], needed: int) -> Losses:
    """How many drives, or machines, can be lost at worst so that ``needed`` of these servers are left."""

    def max_losses(places: Iterable[object]) -> int:
        lost = accumulate(sorted(Counter(places).values(), reverse=True))
        return sum(len(servers) - each >= needed for each in lost)

    machines, drives = _places(servers)
    return Losses(max_losses(drives), max_losses(machines))


# ---- in words


def phrase(losses: Losses, noun: str = "disk") -> str:
    """Put losses into the words that follow "survives", as in "the loss of any two disks"."""
    if not losses.disks:
        return f"no lost {noun}"
    machines = f" or {spelled(losses.machines, 'machine')}" if losses.machines else ""
    return f"the loss of any {spelled(losses.disks, noun)}{machines}"


def further(losses: Losses, layout: Layout) -> str:
    """Like :func:`phrase`, but it says "more disks" if the cluster has lost a disk already."""
    if not (losses.disks and layout.has_lost_disks):
        return phrase(losses)
    machines = f" or {spelled(losses.machines, 'machine')}" if losses.machines else ""
    return f"the loss of {spelled(losses.disks, 'more disk')}{machines}"


def promise(scheme: Scheme, machines: Sequence[int], layout: Layout) -> str:
    """Say which losses a scheme would make files survive, for somebody who chooses one.  The words follow "survives".

    :param machines: the number of chunk servers in service on each machine.
    """
    said = phrase(Losses(scheme.parity, machines_survived(scheme, machines)), layout.noun)
    return f"{said} once {count(scheme.pieces, layout.noun)} work" if _is_unmet(scheme, layout) else said


def _in_service(layout: Layout) -> int:
    return sum(not (disk.is_lost or disk.is_leaving) for disk in layout.disks)


def _is_unmet(scheme: Scheme, layout: Layout) -> bool:
    return bool(scheme.parity and layout.disks) and _in_service(layout) < scheme.pieces


def limits_of_promise(schemes: Collection[Scheme], layout: Layout) -> str:
    """Explain why files may survive less than :func:`promise` says, or return ""."""
    unmet = ""
    if wanted := [str(scheme) for scheme in dict.fromkeys(schemes) if _is_unmet(scheme, layout)]:
        unmet = f"{listed(wanted)} cannot be met now, with {count(_in_service(layout), layout.noun)} in service."
    if layout.noun != "disk":
        return joined(unmet, "Some servers share a disk, so the copies or shards on them would be lost together.")
    promised = (of_scheme(scheme, layout) for scheme in schemes)
    names = of_names(layout)
    return joined(unmet, "" if all(files & names == files for files in promised) else _names_only(layout))


def _names_only(layout: Layout) -> str:
    kept = f"The list of the files is in the metadata, which survives {phrase(of_names(layout))}."
    return f"{kept} Without it, {advice.find_names(layout)}."


def metadata_sentence(layout: Layout) -> str:
    """Say how many metadata servers keep the names of the files, and which loss would stop them."""
    members = len(layout.members)
    running = [member.name for member in layout.members if member.is_up]
    if members == 1 and len(layout.drives) <= 1:
        return "File names are on one metadata server."
    if members == 1:
        return f"File names are on one metadata server. If its disk is lost, {advice.find_names(layout)}."

    line = f"File names are on {members} metadata servers"
    line += "." if len(running) == members else f", of which {len(running)} answer{'s' * (len(running) == 1)}."
    if is_pair(layout):
        return f"{line} If one fails, the other goes on after a short pause."
    if any(metadata_after(layout, {name}) != "serves" for name in running):
        return f"{line} If another one fails, the cluster stops until it is back or recovered."
    hosts = dict.fromkeys(member.host for member in layout.members)
    vital = [host for host in hosts if metadata_after(layout, layout.members_on({host})) != "serves"]
    if vital and len(layout.machines) > 1:
        return f"{line} One may fail, but the cluster stops without {listed([*map(layout.machine_name, vital)])}."
    spare = len(running) - members // 2 - 1
    return f"{line} {NUMBERS.get(spare, 'one').title()} may fail without a pause. More would stop the cluster."


def whole_backup(mirrors: Iterable[MirrorStatus]) -> str:
    """The name of the most recent backup of all buckets and users that lies outside the cluster's disks, or ""."""
    usable = (each for each in mirrors if each.folder == ALL_BUCKETS and not each.shares_disk)
    return max(((each.copied_up_to_ms, each.name) for each in usable if each.copied_up_to_ms), default=(0, ""))[1]


def metadata_fate(
    layout: Layout, lost: Collection[str], disks_left: int, backups: int, backups_left: int, mirror: str = ""
) -> str:
    """Say what losing these members would mean for the cluster, or return "" if it would go on without a pause.

    :param backups: the number of metadata backups; ``backups_left`` of them could still be read.
    :param mirror: as :func:`whole_backup` names it.
    """
    outcome = metadata_after(layout, lost)
    if outcome == "serves":
        return ""
    if outcome == "lost" and not disks_left:
        restore = f" A new cluster would have to be restored from the backup {mirror}." if mirror else ""
        return f"No disk would be left to recover from.{restore}"
    if outcome == "lost":
        return f"All metadata servers would be lost. {advice.after_all_members(layout, backups, backups_left, mirror)}"
    if is_pair(layout):
        return "The cluster would pause briefly, and go on by itself."
    return f"The cluster would stop until {advice.recovery(layout)} goes on from a metadata server that is left."


def is_pair(layout: Layout) -> bool:
    """Whether `dfs serve` lets either of two members go on without the other."""
    is_two = len(layout.members) == len(_voters(layout)) == 2
    return is_two and layout.starter is Starter.SERVE and layout.members[0].host == layout.members[1].host


def _pause(found: Survival, layout: Layout) -> str:
    """Say which of the survivable losses would interrupt the service, or return "" if no loss is survived."""
    total = found.total
    smooth = found.without_pause
    if not total.disks:
        return ""
    if smooth == total:
        return f"dfs keeps running after {further(smooth, layout)}."
    recovery = advice.recovery(layout)
    may_stop = f"dfs may stop and need {recovery}"
    if is_pair(layout):
        pause = f"After one {'more ' * layout.has_lost_disks}lost disk, dfs pauses briefly and goes on"
        return f"{pause}. If that disk is lost while the machine is off, dfs needs {recovery}."
    if not smooth.disks:
        return f"After one {'more ' * layout.has_lost_disks}lost disk, {may_stop}."
    return f"dfs keeps running after {further(smooth, layout)}. After a greater loss, {may_stop}."


def stop(found: Survival | None, layout: Layout) -> str:
    """Say which of the survivable losses would stop dfs until it is recovered, or return "" if none would."""
    return "" if found is None or found.without_pause == found.total else _pause(found, layout)


def limits(found: Survival, layout: Layout, tells_stop: bool) -> str:
    """The caveats after a headline about ``found.total``: a whole machine or site, the metadata, and pauses.

    :param tells_stop: include the sentences of :func:`stop`, which name the command for an emergency.
    """
    machine = ""
    if found.total.disks and not found.total.machines and len(layout.machines) > 1:
        what = "The list of the files" if found.files.machines else "Some files"
        machine = f"{what} would not survive the loss of a whole machine."
    names = "" if found.names.disks >= found.files.disks else _names_only(layout)
    pause = _pause(found, layout) if tells_stop or not stop(found, layout) else ""
    return joined(names or machine, site_sentence(found.sites, layout), pause)
