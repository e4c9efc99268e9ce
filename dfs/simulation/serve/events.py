"""What can happen to machines that run `dfs serve`.  Each event draws its victim, and does nothing if it finds none.

No event destroys bytes that `Health` does not call expendable, so every file must be readable in the end.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from dfs.client.health import Health
from dfs.metaserver.damaged_tables import note_damage
from dfs.runtime.local_cluster import METADATA
from dfs.serve.record import KEY_FILES, RECORD_FILES
from dfs.simulation.cluster.disk_view import peek
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.launcher import DEAD_AFTER, ShortLogConfig
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner, record_of
from dfs.simulation.world.dice import Dice

MAX_MACHINES, MAX_DRIVES = 3, 7
HEALING = 60.0  # seconds in which lost tables must be back
YEAR = 365 * 86_400.0

Event = Callable[[Owner, ServedMachine, Dice], Awaitable[None]]


def _mounted(machine: ServedMachine) -> list[str]:
    return [path for path in machine.drives if machine.is_mounted(path)]


async def _sound_health(owner: Owner) -> Health | None:
    """None unless all is mounted and running, and the cluster has no problem."""
    if any(machine.leaves_out for machine in owner.machines):
        return None
    if not all(machine.is_announced and machine.is_mounted(path) for machine, path, _ in owner.drives()):
        return None
    health = await owner.health()
    return health if health and health.is_complete and not health.problems else None


async def _may_lose_a_disk(owner: Owner) -> bool:
    """The cluster is sound, and says that files and names survive one more loss."""
    survives = health.survives if (health := await _sound_health(owner)) else None
    return survives is not None and survives.total.disks > 0


async def disk_fails(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if paths := _mounted(machine):
        machine.pull(dice.pick(paths))


async def disk_returns(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if away := [(each, path) for each, path, _ in owner.drives() if not each.is_mounted(path)]:
        machine, path = dice.pick(away)
        machine.mount(path)


async def disk_is_replaced(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """It is lost for good.  A machine keeps a disk that knows the cluster."""
    if len(machine.drives) > 1 and await _may_lose_a_disk(owner):
        machine.pull(path := dice.pick(_mounted(machine)))
        owner.has_destroyed_a_disk = True
        await owner.sleep(dice.pick([0.0, 2.0, 2 * DEAD_AFTER]))
        machine.plug(path)


async def disk_is_added(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if len(list(owner.drives())) < MAX_DRIVES:
        machine.plug()
        machine.start()


async def ssd_is_named(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """A start with --metadata: for the first time, or again.  If the last one had the flag, this one leaves it out."""
    if machine.metadata:
        machine.leaves_out = not machine.leaves_out
    else:
        machine.metadata = machine.plug()
    machine.start()


async def disk_is_retired(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Also a machine's last one.  The command refuses to leave fewer disks than a file has pieces."""
    path = dice.pick(machine.data_paths or list(machine.drives))
    if await _may_lose_a_disk(owner) and (record := record_of(machine.drives[path])):
        async with owner.client() as client:
            policies = (await client.folders.coding()).policies
            staying = len(await client.operator.nodes()) - 1
        if all(each.policy.scheme.pieces <= staying for each in policies if each.policy):
            await owner.retire(record.name, dice.pick([1.0, 60.0, 60.0]))


async def disk_fills(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Another program fills it, or removes its files again."""
    files = machine.drives[dice.pick(list(machine.drives))].files
    files.fill(files.capacity if files.volume.foreign else 0)


async def file_rots(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """One bit of the record or the key, while the other copy is sound."""
    files = machine.drives[dice.pick(list(machine.drives))].files
    name, other = dice.shuffled(dice.pick([RECORD_FILES, KEY_FILES]))
    if (content := peek(files, f"{ROOT}/{name}")) and content == peek(files, f"{ROOT}/{other}"):
        files.flip_bits(f"{ROOT}/{name}", dice.below(len(content)), 1 << dice.below(8))


async def tables_are_lost(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Those of all members, after a backup and a later change.  They must heal without the owner, also over a power
    cut.  It happens once in a run, and the logs stay short from then on."""
    if any(each.launcher.member_config is ShortLogConfig for each in owner.machines) or not await _sound_health(owner):
        return
    for _, _, drive in owner.drives():
        drive.files.crash_at(None)
    for each in owner.machines:
        each.launcher.member_config = ShortLogConfig
        each.start()
    await owner.sleep(3 * DEAD_AFTER)
    async with owner.client() as client:
        await client.backups.make()
    await owner.delete(machine, dice.pick(list(owner.ledger.files)))
    await owner.store(machine, b"newer than the backup")
    await owner.sleep(3.0)
    for each in owner.machines:
        each.kill()
        for files in (drive.files for drive in each.drives.values() if drive.files.exists(f"{ROOT}/{METADATA}")):
            if dice.chance(0.7):
                note_damage(files, f"{ROOT}/{METADATA}", "a page fails its check")
            else:
                files.remove_tree(f"{ROOT}/{METADATA}/tables")
        each.start()
    if dice.chance(0.5):
        await owner.sleep(dice.below(100) / 10)
        machine.cut_power()
        machine.start()
    await owner.sleep(HEALING)
    assert await owner.health(), "the tables were not made anew"


async def machine_joins(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if len(owner.machines) < MAX_MACHINES and len(list(owner.drives())) < MAX_DRIVES:
        await owner.add_machine(dice.pick([1, 2]), has_ssd=dice.chance(0.3))


async def process_is_killed(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if dice.chance(0.5) and (nodes := machine.launcher.nodes()):
        dice.pick(nodes).kill()
    else:
        machine.start()


async def power_is_cut(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Now, or between two steps on a disk.  The machine stays off until it boots."""
    if dice.chance(0.7) and (paths := _mounted(machine)):
        machine.drives[dice.pick(paths)].files.crash_at(1 + dice.below(300))
    else:
        machine.cut_power()


async def machine_boots(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Its disks are mounted in any order, and some of them only later.  Its clock may be wrong, or its system new."""
    machine = dice.pick([each for each in owner.machines if each.state is None] or [machine])
    machine.cut_power()
    machine.system.mounts.clear()
    if dice.chance(0.2):
        machine.system.memory.clear()
    machine.host.wall_offset = dice.weighted([(0.0, 8.0), (-50 * YEAR, 1.0)])
    machine.start()
    for path in dice.shuffled(machine.drives):
        if dice.chance(0.7):
            machine.mount(path)
            await owner.sleep(dice.pick([0.0, 0.0, 1.0, 6.0]))


async def owner_recovers(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Too soon, as people do: what is missing comes back later."""
    if _mounted(machine) and await owner.health(machine) is None:
        await owner.recover(machine)


async def disks_swap(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """The disks that were there go, and those that were missing come back."""
    machine.cut_power()
    away = [path for path in machine.drives if not machine.is_mounted(path)]
    machine.system.mounts.clear()
    if dice.chance(0.5):
        machine.system.memory.clear()
    for path in away:
        machine.mount(path)
    machine.start()


EVENTS: tuple[tuple[Event, float], ...] = (
    (disk_fails, 6.0),
    (disk_returns, 3.0),
    (disk_is_replaced, 2.0),
    (disk_is_added, 1.0),
    (ssd_is_named, 1.5),
    (disk_is_retired, 2.0),
    (disk_fills, 1.0),
    (file_rots, 1.0),
    (tables_are_lost, 2.0),
    (machine_joins, 1.0),
    (process_is_killed, 1.5),
    (power_is_cut, 1.5),
    (machine_boots, 3.0),
    (owner_recovers, 5.0),
    (disks_swap, 1.5),
)
