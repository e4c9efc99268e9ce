"""Runs a recovery on this machine: chooses the disk for the new only member, and takes the steps of
:mod:`dfs.serve.recovery.restore` there.
"""

from collections.abc import Callable, Sequence

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.client.api import connect
from dfs.disk.errors import DiskError
from dfs.raft.survivor import next_epoch
from dfs.runtime.address import Address
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import METADATA, member_name
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve.disk import HANGS_AFTER, Disk
from dfs.serve.machine import POLL_INTERVAL, Machine
from dfs.serve.record import DiskRecord
from dfs.serve.recovery import restore
from dfs.serve.recovery.drafts import Base, Bases, Destination
from dfs.serve.servers import Servers


def _sound_disks(machine: Machine) -> list[tuple[Disk, DiskRecord]]:
    return [(disk, record) for disk, record in machine.in_use() if disk.is_present and not disk.problem]


def _member_folder(machine: Machine, disk: Disk) -> Destination:
    assert disk.contents is not None and disk.contents.folder is not None
    folder = disk.contents.folder
    return Destination(folder.files, disk.executor, f"{folder.root}/{METADATA}", machine.options.store)


def base_at(disk: Disk, name: str = METADATA) -> Base:
    """Describe the member's folder with this name as a base for a recovery.  The disk must be present."""
    assert disk.contents is not None and disk.contents.folder is not None
    folder = disk.contents.folder
    path = disk.path if name == METADATA else f"{disk.path}/{name}"
    return Base(path, folder.files, f"{folder.root}/{name}", disk.lineages.get(name))


def cluster_of(machine: Machine) -> restore.Cluster:
    addresses = tuple(str(Address(machine.host, record.port)) for _, record in _sound_disks(machine) if record.port)
    has_other_machines = not all(map(machine.is_local, machine.config.members))
    return restore.Cluster(machine.key, addresses, has_other_machines, machine.path_of, machine.paths_awaiting_rename())


def _lack_of_space(disk: Disk) -> tuple[bool, bool]:
    """A sort key: a disk with space for a member is the lowest, and a full one the highest."""
    return (disk.contents.is_full, disk.contents.is_nearly_full) if disk.contents else (False, False)


def _unfitness(disk: Disk, record: DiskRecord) -> tuple[bool, ...]:
    """A sort key for the disk of the new member: the lowest is best.  A metadata disk comes first if it had a member.
    Otherwise it comes last, because it may be too small.
    """
    return *_lack_of_space(disk), not record.member, record.has_chunks == bool(record.member)


def doubts(machine: Machine) -> list[str]:
    """Return a message for each named folder that cannot be used, and in which a member may still lie.  Such a member
    would know more than a backup, so the owner must give each folder up first.
    """
    found = []
    for disk in machine.disks:
        is_known_disk = disk.contents is not None and disk.contents.record is not None
        is_sound = disk.is_present and not disk.problem
        if not is_known_disk and not is_sound and (trouble := machine.trouble(disk)):
            found.append(trouble.message(disk.path))
    return found


def _choose_disk(
    disks: list[tuple[Disk, DiskRecord]], base_paths: list[str], with_log: Disk | None
) -> tuple[Disk, DiskRecord]:
    """Choose the disk for the new member: that of the log unless it is full, or that of the first base unless another
    is less full, or else the fittest.
    """
    best_space = min(_lack_of_space(disk) for disk, _ in disks)
    preferred = []
    for disk, record in disks:
        is_full = disk.contents is not None and disk.contents.is_full
        is_fit_base = disk.path in base_paths and _lack_of_space(disk) == best_space
        if not is_full and (disk is with_log or is_fit_base):
            preferred.append((disk, record))
    return min(preferred or disks, key=lambda each: _unfitness(*each))


async def make(
    machine: Machine, runtime: Runtime, log: Callable[[str], None], bases: Bases, with_log: Disk | None
) -> str:
    """Make the cluster's new only member from the best of the bases.  No member may run meanwhile.  Raises
    CommandFailed.

    :param with_log: the disk of a member that lacks only its tables.  If its log goes on from the backup, no member is
        made, and the result says so.  Otherwise the result is "".
    """
    disks = _sound_disks(machine)
    first = [base.path for base in bases.current[:1]]
    if not (bases.current or any(record.has_chunks for _, record in disks)):
        raise CommandFailed("none of these disks can be used", "name the disks that are left", 3)
    if not bases.current and bases.others:
        log("looking for the newest metadata among its backups and the folders of former metadata servers")
    elif not bases.current and bases.logs:
        log("the metadata on these disks is damaged; looking for its backup among the stored data")
    elif not bases.current:
        log("no metadata has survived on these disks; looking for its backup among the stored data")

    disk, record = _choose_disk(disks, first, with_log)
    name = member_name(record.name, record.member_number + 1)
    former = machine.config.epoch
    target = evolve(
        _member_folder(machine, disk), has_log=disk is with_log, executor=runtime.threads.serial_executor("recovery")
    )
    min_epoch = next_epoch(machine.highest_epoch, runtime.random.random())
    work = restore.prepare(runtime, cluster_of(machine), target, name, min_epoch, log, bases)
    done = await _unless_one_hangs(Deferred.fromCoroutine(work), [each for each, _ in disks], runtime)
    await target.executor.stop()
    if done is None:
        return _replayed(disk)

    away = sorted(map(machine.path_of, {*machine.config.disks} - {record.name for _, record in disks}))
    if away:
        log(f"this goes on without {', '.join(away)}; if one returns with later changes, `dfs status` tells of them")
    if disk.record is None or machine.config.epoch != former:
        raise CommandFailed("the disks have changed just now", restore.AGAIN)

    # The disk's former member is set aside first.  Then its record names the new one.
    port = disk.record.member_port  # other machines know that one
    machine.drop_member(disk)
    await _saved(machine, disk)
    machine.add_member(disk)
    disk.record = evolve(disk.record, member_port=port or disk.record.member_port, member_epoch=done.epoch)
    machine.change_branch(done.epoch, {name: str(Address(machine.host, disk.record.member_port))})
    await _saved(machine, disk)  # before the member gets its folder, which would otherwise be set aside

    try:
        await disk.executor.run(restore.install, target)
    except DiskError as error:
        raise CommandFailed(f"the recovery failed: {error}", f"check the disk; {restore.AGAIN}") from error
    disk.is_log_read = False
    await machine.remember(done.epoch, done.lineage)
    return ""


async def _unless_one_hangs[T](work: Deferred[T], disks: Sequence[Disk], runtime: Runtime) -> T:
    """Wait for ``work``, but give up as soon as one of the disks hangs.  Large tables take long, so there is no
    deadline.  Raises CommandFailed.
    """
    ended: list[T | Failure] = []
    work.addBoth(ended.append)  # type: ignore[unused-awaitable]
    while not ended:
        if hanging := next((disk for disk in disks if disk.hangs), None):
            raise CommandFailed(f"the recovery failed: {hanging.path} does not answer", restore.AGAIN)
        await pause(runtime.reactor, POLL_INTERVAL)
    if isinstance(ended[0], Failure):
        ended[0].raiseException()
    return ended[0]


async def replay(
    machine: Machine, runtime: Runtime, log: Callable[[str], None], disk: Disk, elsewhere: tuple[str, ...]
) -> str:
    """Give the stopped member on this disk the tables of the backup, if its log goes on from there.

    Returns the message for the owner.  Raises CommandFailed.

    :param elsewhere: addresses of the chunk servers of other machines.
    """
    if not (disk.is_present and disk.contents and disk.contents.folder):
        raise CommandFailed(f"{disk.path} has gone just now")
    if disk.contents.is_full:
        raise CommandFailed(f"{disk.path} is too full for a repaired copy of the metadata")
    cluster = restore.Cluster(machine.key, (*cluster_of(machine).chunk_servers, *elsewhere))
    await restore.replay(runtime, cluster, base_at(disk), _member_folder(machine, disk), log)
    return f"{_replayed(disk)} Check that disk."


def _replayed(disk: Disk) -> str:
    return f"the metadata on {disk.path} is made anew from its backup and the log. No change is missing."


async def _saved(machine: Machine, disk: Disk) -> None:
    await machine.saved()
    if disk.record is None or disk.saved != disk.record:
        raise CommandFailed(f"the recovery failed: {disk.path} {disk.problem or 'is slow'}", restore.AGAIN)


async def is_unfinished(machine: Machine, disk: Disk, runtime: Runtime) -> bool | None:
    """Whether the member on this disk comes from a restore that is still to be finished.  None if that is not known
    now, because the disk does not answer or the machine does not follow its member's branch.
    """
    record = disk.record
    if record is None or not disk.is_present or disk.problem:
        return None
    if record.member and not machine.has_current_member(record):
        return None
    if not record.member or not machine.config.epoch:
        return False

    asking = disk.executor.run(restore.is_unfinished, _member_folder(machine, disk))
    try:
        answer: bool = await deadline(asking, HANGS_AFTER, runtime.reactor)
    except DiskError, DeadlineExceeded:  # its member will not start either, and say why
        return None
    return answer if disk.is_present else None


async def finish(machine: Machine, servers: Servers, runtime: Runtime, log: Callable[[str], None]) -> str:
    """Finish a restore on any disk, as :func:`finish_on` does.  Returns "" if none is unfinished."""
    for disk in machine.disks:
        if await is_unfinished(machine, disk, runtime):
            if outcome := await finish_on(disk, machine, servers, runtime, log):
                return outcome
    return ""


async def finish_on(
    disk: Disk, machine: Machine, servers: Servers, runtime: Runtime, log: Callable[[str], None]
) -> str:
    """Finish the restore of this disk's member, by adding the files that are newer than its base.  Returns a message on
    what may be missing.  Raises CommandFailed.

    The cluster may have gained members while it was unfinished.  Then a failure is only logged and the result is "",
    because it must not stand in the way of a start, or of a recovery from the loss of those members.
    """
    assert disk.record is not None
    member = disk.record.member
    target = _member_folder(machine, disk)
    servers.has_members = True
    meta = machine.branch_addresses
    client = connect(meta, runtime=runtime, login=evolve(machine.login, meta=meta))
    try:
        return await restore.finish(runtime, cluster_of(machine), target, meta, client, log)
    except CommandFailed as failure:
        if list(machine.config.members) == [member]:
            raise
        log(f"files that are newer than the restored backup are still missing: {failure.message}")
        return ""
    finally:
        await client.close()
