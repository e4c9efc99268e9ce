"""The event of a drive that becomes slow, and the check that it slows nobody (doc/adr/slow-disks.md)."""

from dfs.health import Health
from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.events import has_hidden_trouble, sound_health
from dfs.simulation.serve.holdings import record_of
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.dice import Dice

NOTICED_AFTER = 30.0  # seconds after which nobody may wait for the drive any more
SYNC_TIMES = (0.8, 2.0)
QUICK = 0.4  # seconds, less than any of those


async def disk_slows_down(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Make one of the machine's drives slow for a while.  If all else is well, uploads soon stop waiting for it."""
    if not (drives := machine.usable_drives()):
        return
    drive = dice.pick(drives)
    before = await sound_health(owner)
    owner.world.note(f"{drive.name} is slow")
    drive.slow_down(dice.pick(SYNC_TIMES))
    try:
        if before is not None and not has_hidden_trouble(owner) and _can_do_without(before, drive):
            await _check_uploads(owner, machine, drive, dice)
    finally:
        owner.world.clock.callLater(dice.pick([0.0, 10.0, 40.0]), drive.recover)


def _can_do_without(health: Health, drive: Drive) -> bool:
    """Whether the other drives hold a majority of the members, and two copies as far apart as with this one."""
    record = record_of(drive)
    disks = [disk for disk in health.layout.disks if disk.is_working and not disk.is_nearly_full]
    others = [disk for disk in disks if record is None or disk.name != record.name]
    is_spread = len({disk.host for disk in others}) >= min(2, len({disk.host for disk in health.layout.disks}))
    return len(others) >= 2 and is_spread and sum(member.is_up for member in health.layout.members) >= 3


async def _check_uploads(owner: Owner, machine: ServedMachine, drive: Drive, dice: Dice) -> None:
    servers = _servers(owner)
    await owner.sleep(NOTICED_AFTER)
    times = []
    stored = []
    for _ in range(3):
        began = owner.world.clock.now
        stored.append(await owner.store(machine, dice.content(100), settles=False))
        times.append(owner.world.clock.now - began)

    if _servers(owner) == servers:  # else a power cut has struck that an earlier event had prepared
        assert all(stored), f"an upload fails beside the slow drive {drive.name}"
        assert max(times) < QUICK, f"an upload waits {max(times):.1f} s for the slow drive {drive.name}"


def _servers(owner: Owner) -> list[object]:
    return [node.program for machine in owner.machines for node in machine.launcher.nodes()]
