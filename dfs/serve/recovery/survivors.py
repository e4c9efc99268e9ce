"""Inspects this machine's members while they are stopped, and fails over to the survivor when one of two members is
lost (failover).

That loses no change, so its log is continued where it lies.  A `--recover` may, and is
:mod:`dfs.serve.recovery.recover`.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from attrs import evolve, frozen

from dfs.disk.errors import DiskError
from dfs.metaserver.damaged_tables import has_tables, was_damaged
from dfs.metaserver.lineage_file import MemberLineage, read_member
from dfs.raft.errors import RaftError
from dfs.raft.survivor import LogEnd, go_on_alone, log_end, next_epoch
from dfs.runtime.address import Address
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import METADATA, disk_of, member_name
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve.disk import Disk
from dfs.serve.forks.rollback import lacks
from dfs.serve.machine import Machine
from dfs.serve.record import Recovery
from dfs.serve.servers import Servers
from dfs.serve.system import Folder

DISK_TIMEOUT = 60.0
POLL_INTERVAL = 0.1
AGAIN = "check the disk, then run this command again"


class RolledBack(CommandFailed):
    """The survivor of a pair lacks changes that this machine has served, so it must not go on alone."""


@asynccontextmanager
async def members_stopped(servers: Servers, runtime: Runtime) -> AsyncIterator[None]:
    """Keep this machine's members stopped within the block.  One that hangs on its disk is waited for only a while.
    Its folder stays locked, so it is no survivor.
    """
    servers.has_members = False
    try:
        end = runtime.reactor.seconds() + DISK_TIMEOUT / 2
        while servers.runs("dfs-meta") and runtime.reactor.seconds() < end:
            await pause(runtime.reactor, POLL_INTERVAL)
        yield
    finally:
        servers.has_members = True


@frozen
class Survivor:
    """A member whose log can be read.  One without tables still counts for a majority, but cannot go on alone."""

    name: str
    disk: Disk
    folder: Folder
    end: LogEnd
    lineage: MemberLineage | None
    has_tables: bool


async def find(machine: Machine, runtime: Runtime, only: str = "") -> tuple[list[Survivor], dict[str, Exception]]:
    """Inspect the stopped members on this machine, also those of other branches.  Returns the usable ones, and the
    errors of the others by path.
    """
    survivors = []
    errors = dict[str, Exception]()
    for disk, record in machine.in_use():
        folder = disk.contents.folder if disk.contents and disk.is_present and not disk.problem else None
        if record.member and only in ("", record.member) and folder is not None:
            try:
                end, lineage, is_whole = await deadline(
                    disk.executor.run(_inspect, folder), DISK_TIMEOUT, runtime.reactor
                )
                disk.lineages[METADATA] = lineage
                survivors.append(Survivor(record.member, disk, folder, end, lineage, is_whole))
            except (RaftError, DiskError, DeadlineExceeded) as error:
                errors[disk.path] = error
    return survivors, errors


def _inspect(folder: Folder) -> tuple[LogEnd, MemberLineage | None, bool]:
    files = folder.files
    path = f"{folder.root}/{METADATA}"
    lineage = read_member(files, path)
    end = (lineage and lineage.end) or log_end(files, f"{path}/raft")
    if not end.index and not was_damaged(files, path):
        files.stat(f"{path}/tables/STORE")  # a member that has only begun is no survivor
    return end, lineage, has_tables(files, path)


def unusable(errors: Mapping[str, Exception]) -> list[str]:
    return [f"the metadata on {path} cannot be used: {error}" for path, error in errors.items()]


async def go_on_by_itself(machine: Machine, servers: Servers, runtime: Runtime, member: str) -> str:
    """Make the reconciler's lone survivor the only member. Returns the message for the owner. Raises CommandFailed."""
    epoch = machine.config.epoch
    disks = machine.config.disks
    lost = [disks[disk_of(name)].path for name in machine.config.members if name != member and disk_of(name) in disks]
    async with members_stopped(servers, runtime):
        survivors, errors = await find(machine, runtime, only=member)
        if not (survivors and survivors[0].has_tables) or epoch != machine.config.epoch:
            trouble = "has damaged metadata" if survivors and not survivors[0].has_tables else "has changed meanwhile"
            raise CommandFailed("; ".join(unusable(errors)) or f"{machine.path_of(disk_of(member))} {trouble}")
        if _is_rolled_back(machine, survivors[0].lineage):
            raise RolledBack(f"{survivors[0].disk.path} lacks changes that this machine has served")
        await _decide(machine, survivors[0], runtime)
    return (
        f"the metadata on {', '.join(lost)} does not answer, so the cluster goes on from that on "
        f"{survivors[0].disk.path}, which has every change"
    )


def _is_rolled_back(machine: Machine, lineage: MemberLineage | None) -> bool:
    return lineage is not None and lacks(lineage.logged, machine.last_served.position)


async def _decide(machine: Machine, survivor: Survivor, runtime: Runtime) -> None:
    """Save on the survivor's disk that it goes on alone, and then carry that out.  The other member does not run again,
    and the reconciler clears its folder.
    """
    disk = survivor.disk
    if disk.record is None or disk.record.member != survivor.name:
        raise CommandFailed(f"{disk.path} has gone just now", "mount it, then run this command again")
    known = max(machine.highest_epoch, survivor.end.epoch)
    recovery = Recovery(next_epoch(known, runtime.random.random()), machine.config.epoch)
    disk.record = evolve(disk.record, recovery=recovery)
    await machine.saved()
    if disk.saved is None or disk.saved.recovery != recovery:
        disk.record = disk.record and evolve(disk.record, recovery=None)
        raise CommandFailed(f"the recovery failed: {disk.path} {disk.problem or 'is slow'}", AGAIN)
    await _carry_out(machine, disk, survivor.folder, recovery, runtime)


async def _carry_out(machine: Machine, disk: Disk, folder: Folder, recovery: Recovery, runtime: Runtime) -> None:
    """Make the disk's member the only voter, in the recovery's epoch.  It may be repeated after a crash at any step."""
    assert disk.saved is not None
    former = machine.config.epoch
    number = disk.saved.member_number + 1
    name = member_name(disk.saved.name, number)
    log = f"{folder.root}/{METADATA}/raft"
    try:
        work = disk.executor.run(go_on_alone, folder.files, log, name, b"", recovery.epoch)
        epoch = await deadline(work, DISK_TIMEOUT, runtime.reactor)
    except DeadlineExceeded as error:
        raise CommandFailed(f"the recovery failed: {disk.path} does not answer", AGAIN) from error
    except (RaftError, DiskError) as error:
        raise CommandFailed(f"the recovery failed: {error}", AGAIN) from error
    if disk.record is None or machine.config.epoch != former:
        raise CommandFailed("the disks have changed just now", "see `dfs status`, then run this command again")
    disk.record = evolve(disk.record, member_number=number, member_epoch=epoch, recovery=None)
    disk.is_log_read = False
    members = {name: str(Address(machine.host, disk.record.member_port))}
    named_in = epoch if machine.config.named_in == former else machine.config.named_in  # this is the same history
    machine.update_config(epoch=epoch, members=members, is_founding=False, named_in=named_in)
    await machine.saved()
    await machine.remember(epoch, machine.last_served.position)


async def resume(machine: Machine, runtime: Runtime) -> str:
    """Finish a failover that a crash has interrupted, unless the other member has gone on since.

    Returns the message for the owner, or "" if there was nothing. Raises CommandFailed.
    """
    for disk, record in machine.in_use():
        folder = disk.contents.folder if disk.contents and disk.is_present and not disk.hangs else None
        recovery = record.recovery if disk.saved and disk.saved.recovery == record.recovery else None
        if not (folder and recovery and recovery.continues == machine.config.epoch):
            continue
        if not disk.read_log():
            continue

        if not _is_rolled_back(machine, disk.member_lineage):
            await _carry_out(machine, disk, folder, recovery, runtime)
            return f"an interrupted recovery is finished: the cluster goes on from the metadata on {disk.path}"
    return ""
