"""What on this machine knows of another state of the cluster, and what becomes of it.

A member's folder is only ever set aside.  It is deleted once the served state is proven to contain it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from attrs import evolve

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.protocol.lineage import Lineage, contains
from dfs.protocol.messages import Fork, LineageReport
from dfs.protocol.messages.forks import MAX_WHERE, with_witness
from dfs.raft.survivor import epoch_of
from dfs.runtime.local_cluster import METADATA
from dfs.serve.disk import Disk
from dfs.serve.machine import Machine


def folder_witness(machine: Machine, disk: Disk, name: str, epoch: int | None) -> Fork | None:
    """The member's folder of this name.  None if its lineage is not known.

    :param epoch: of the cluster that it is compared with; None for one that a recovery is about to make.
    """
    if (member := disk.lineages.get(name)) is None or disk.contents is None:
        return None
    where = f"{machine.shown_host}:{disk.contents.path}/{name}".encode(errors="backslashreplace")[:MAX_WHERE]
    return Fork(member.acknowledged(epoch).tail(), where.decode(errors="ignore"), has_member=True)


def folders(machine: Machine) -> Iterator[Fork]:
    """All on this machine, for a recovery."""
    disks = *(disk for disk, _ in machine.in_use()), *machine.unused_twins()
    return filter(None, (folder_witness(machine, disk, name, None) for disk in disks for name in disk.lineages))


def _witnesses(machine: Machine, epoch: int) -> Iterator[Fork | None]:
    for disk, record in machine.in_use():
        yield from (folder_witness(machine, disk, name, epoch) for name in disk.lineages if name != METADATA)
        if record.member and not machine.is_of_our_side(record):  # its folder will get another name
            yield (witness := folder_witness(machine, disk, METADATA, epoch)) and evolve(witness, has_member=False)
    yield from (folder_witness(machine, disk, METADATA, epoch) for disk in machine.unused_twins())
    yield Fork(machine.memory.position, "")


def _is_in_doubt(disk: Disk, name: str, served: Lineage) -> bool:
    """Whether its log may hold an acknowledged change that the served state lacks, although nothing proves it.

    Either the log ends with a change that it does not know to be committed, and the others may have been put back.  Or
    it is damaged, and then the file of its lineage may be older than its tables."""
    if (member := disk.lineages[name]) is None:
        return False
    return member.is_damaged or not contains(served, member.logged)


async def report(machine: Machine, client: Client, served: LineageReport) -> None:
    """Tell the leader of those with changes that it lacks, and have the folders deleted that have none."""
    epoch = epoch_of(served.term)
    for disk, _ in machine.in_use():
        for name in disk.lineages.keys() - {METADATA}:
            witness = folder_witness(machine, disk, name, epoch)
            is_contained = witness is not None and contains(served.lineage, witness.lineage)
            if is_contained and not _is_in_doubt(disk, name, served.lineage):
                disk.discard(name)
    for witness in list(filter(None, _witnesses(machine, epoch))):
        if with_witness(served.forks, served.lineage, witness) != served.forks:
            with suppress(DFSError):  # it is told again, and the steward may have to replace a member first
                await client.monitor.report_witness(witness)


def kept(machine: Machine, served: LineageReport | None) -> list[str]:
    """The paths of the folders that are set aside, and that only the owner may delete.  An open fork is a problem of
    its own."""
    found = []
    for disk, _ in machine.in_use():
        for name in sorted(disk.lineages.keys() - {METADATA}):
            witness = folder_witness(machine, disk, name, machine.notes.epoch)
            is_given_up = witness is None or (served is not None and any(f.settles(witness) for f in served.forks))
            if witness and served and contains(served.lineage, witness.lineage):
                is_given_up |= _is_in_doubt(disk, name, served.lineage)
            found += [f"{disk.contents.path}/{name}"] if is_given_up and disk.contents else []
    return found


def kept_twins(machine: Machine, served: LineageReport | None) -> list[str]:
    """The paths of the unused twins that the owner has chosen against.  Their files were not added."""
    return [
        disk.contents.path
        for disk in machine.unused_twins()
        if served and disk.contents and (witness := folder_witness(machine, disk, METADATA, machine.notes.epoch))
        if not contains(served.lineage, witness.lineage) and any(fork.settles(witness) for fork in served.forks)
    ]
