"""Decides whether the folder of a former metadata member is kept or erased.

Such a folder is renamed, and so *set aside*.  dfs.erasing lets it be deleted only if the member has applied its own
removal.  Every other one stays until the owner types `dfs meta discard`, which status prints.
"""

import enum
import os
from functools import partial

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs.disk.errors import DiskError
from dfs.erasing.gate import try_permit
from dfs.erasing.proofs import DiscardedFolder, DiskKey, MemberFolder
from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, contains, supersedes
from dfs.protocol.messages import Fork, LineageReport
from dfs.protocol.messages.forks import has_own_changes
from dfs.runtime.disk_names import METADATA, is_metadata_disk
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve.disk import Disk
from dfs.serve.machine import Machine

DISCARD_TIMEOUT = 60.0  # seconds; the reconciler waits meanwhile


class Standing(enum.Enum):
    """How a folder that is set aside relates to the served state."""

    REMOVED = "its member was removed, and it is about to be deleted"
    SUPERSEDED = "the served state has all its changes, or it is too old to compare"
    FORKED = "it is the other branch of an open fork"
    DOUBTFUL = "it may have changes that the served state lacks, and no fork is open for them"
    DOUBTFUL_CLONE = "it is doubtful, and lies on an unused clone of a disk, or on one that is being renamed"


@frozen
class KeptFolder:
    """A former member's folder, or an unused clone, that stays on its disk.

    :ivar length: the bytes that it takes on its disk, or 0 if that is not known.
    """

    path: str
    standing: Standing
    length: int = 0


def standing_of(member: MemberLineage | None, served: LineageReport) -> Standing:
    """Classify a former member's folder by comparing its lineage with the served one.  Pure.

    :param member: None if the lineage of the folder is not known.
    """
    if member is None:
        return Standing.DOUBTFUL

    evidence = Fork(member.acknowledged(served.lineage).tail(), "", has_member=True)
    if has_own_changes(served.forks, served.lineage, evidence.lineage):
        is_given_up = any(fork.settles(evidence) for fork in served.forks)
        return Standing.DOUBTFUL if is_given_up else Standing.FORKED

    # A damaged log may have had more.  The end of a sound one may be committed, if the other members were put back.
    if member.is_damaged or not supersedes(served.lineage, member.logged):
        return Standing.DOUBTFUL
    is_dispensable = (member.is_removed or not member.has_entries) and contains(served.lineage, member.logged)
    return Standing.REMOVED if is_dispensable else Standing.SUPERSEDED


def kept_folders(machine: Machine, served: LineageReport) -> list[KeptFolder]:
    """The folders that are set aside on this machine, and the unused clones that may have changes of their own."""
    found = []
    for disk, _ in machine.in_use():
        for name in _names(disk):
            assert disk.contents is not None
            standing = standing_of(disk.lineages[name], served)
            found.append(KeptFolder(f"{disk.contents.path}/{name}", standing, disk.lengths.get(name, 0)))

    for disk in machine.unused_clones():
        member = disk.lineages.get(METADATA)
        has_doubtful_member = member is not None and standing_of(member, served) is Standing.DOUBTFUL

        # After a fork it may hold files that no recovery has added.  Its member does not tell: it may be a newer one.
        if (served.forks or has_doubtful_member) and disk.contents is not None:
            found.append(KeptFolder(disk.contents.path, Standing.DOUBTFUL_CLONE))

    being_renamed = (disk.contents for disk in machine.disks if disk.is_being_renamed)
    found += [KeptFolder(seen.path, Standing.DOUBTFUL_CLONE) for seen in being_renamed if seen]
    return found


def discard_removed_members(machine: Machine, served: LineageReport) -> None:
    """Have the disks delete those folders of former members that dfs.erasing allows to be deleted."""
    for disk, _ in machine.in_use():
        for name in _names(disk):
            proof = folder_proof(disk.lineages[name], served)
            if try_permit(proof) is not None:
                disk.discard(name, proof)


def folder_proof(member: MemberLineage | None, served: LineageReport) -> MemberFolder:
    """Collect the facts from which dfs.erasing decides whether a former member's folder is deleted automatically.
    Pure.
    """
    return MemberFolder(
        has_entries=member is None or member.has_entries,
        has_applied_removal=member is not None and member.is_removed,
        logged=_logged(member),
        served=served.lineage,
        is_forked=bool(served.open_forks),
    )


async def discard(machine: Machine, path: str, served: LineageReport, runtime: Runtime) -> str:
    """Erase the folder at this real path for the owner.  Returns the message for the owner.  Raises CommandFailed."""
    root, name = os.path.split(path)
    disk = next((disk for disk, _ in machine.in_use() if disk.contents and disk.contents.path == root), None)
    if disk is None or disk.contents is None or name not in disk.contents.set_aside:
        raise CommandFailed(f"{path} is no metadata that dfs has set aside", "name a folder that `dfs status` shows", 3)

    erasing = Deferred.fromCoroutine(disk.erase(name, partial(discard_proof, served=served)))
    try:
        verdict = await deadline(erasing, DISCARD_TIMEOUT, runtime.reactor)
    except DiskError as error:
        raise CommandFailed(f"cannot erase {path}: {error.reason}", "check the disk") from error
    except DeadlineExceeded:
        raise CommandFailed(f"{root} is slow, and {path} may not be erased yet", "see `dfs status` later", 5) from None
    if not verdict.is_allowed:
        hint = "`dfs status` shows how to choose"
        if not served.open_forks:
            hint += "; if not, upgrade all machines first"
        raise CommandFailed(f"{path} is kept, because {verdict.value}", hint)
    return f"the old metadata in {path} is erased"


def discard_proof(member: MemberLineage | None, served: LineageReport) -> DiscardedFolder:
    """Collect the facts from which dfs.erasing decides whether `dfs meta discard` may erase a folder.  Pure."""
    acknowledged = None if member is None else member.acknowledged(served.lineage).tail()
    evidence = None if acknowledged is None else Fork(acknowledged, "", has_member=True)
    is_given_up = evidence is not None and any(fork.settles(evidence) for fork in served.forks)
    return DiscardedFolder(acknowledged, served.lineage, bool(served.open_forks), is_given_up)


def key_proof(disk: Disk, served: LineageReport, is_refused: bool) -> DiskKey | None:
    """Collect the facts from which dfs.erasing decides whether a removed disk's key may be erased.  None until all
    members' folders on it are set aside and read.

    :param is_refused: the cluster has refused the disk's chunk server as removed.
    """
    seen = disk.contents
    if seen is None or not disk.is_present or disk.saved is None or disk.saved.member:
        return None
    if not disk.lineages.keys() >= {*seen.set_aside}:
        return None

    names = [*seen.set_aside, METADATA] if seen.has_metadata else seen.set_aside
    members = tuple(_logged(disk.lineages.get(name)) for name in names)
    has_chunk_server = seen.identity is not None or not is_metadata_disk(disk.saved.name)
    return DiskKey(has_chunk_server, is_refused, members, served.lineage)


def _names(disk: Disk) -> list[str]:
    return sorted(disk.lineages.keys() - {METADATA}) if disk.contents else []


def _logged(member: MemberLineage | None) -> Lineage | None:
    return None if member is None or member.is_damaged else member.logged
