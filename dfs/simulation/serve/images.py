"""Events that bring an older state back: drives are copied, rolled back to an image, and served by another machine."""

from attrs import frozen

from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.events import HEALING, MAX_DRIVES, YEAR, sound_health
from dfs.simulation.serve.holdings import noted_changes, record_of
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Image, Owner
from dfs.simulation.world.dice import Dice


@frozen
class _MountedDrive:
    machine: ServedMachine
    path: str
    drive: Drive


async def image_is_taken(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Take a snapshot of all drives, and of what the machines remember, at one moment.  Each machine runs meanwhile, or
    is off.
    """
    stopped = [each for each in owner.machines if each.state is not None and dice.chance(0.3)]
    for each in stopped:
        each.cut_power()
    owner.take_image()
    for each in stopped:
        each.start()


def _in(image: Image, owner: Owner) -> list[_MountedDrive]:
    return [_MountedDrive(*each) for each in owner.drives() if each[2] in image.drives]


async def drives_are_put_back(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Roll drives back to an image: all, those of one machine, or a random set.  What their machines remember is rolled
    back too, or kept.  The outage that was the reason may have left other drives and machines off.
    """
    image = dice.pick(owner.images)
    all_drives = _in(image, owner)
    some = [each for each in all_drives if dice.chance(0.5)] or all_drives
    of_machine = [each for each in all_drives if each.machine is machine]
    machine_weight = 3.0 if len(owner.machines) > 1 else 0.0
    chosen = dice.weighted([(all_drives, 1.0), (of_machine, machine_weight), (some, 2.0)])

    is_sole_history = owner.ledger.is_whole and len(owner.machines) == 1
    for each in owner.machines:
        if dice.chance(0.2):
            each.cut_power()

    for each in dict.fromkeys(drive.machine for drive in chosen):
        own = [drive.path for drive in chosen if drive.machine is each]
        owner.put_back(image, each, own, with_memory=dice.chance(0.5))
        for path in [path for path in each.drives if path not in own and dice.chance(0.3)]:
            each.system.mounts.pop(path, None)
        each.start()
    if is_sole_history and dice.chance(0.3):
        await _check_start(owner, machine)


async def _check_start(owner: Owner, machine: ServedMachine) -> None:
    """Check that a lone machine that has just started serves no fewer changes than its memory has noted.  Raises
    DFSError if it serves nothing.
    """
    noted = noted_changes(machine.system.memory)
    await owner.sleep(0.1)  # in which it finds its disks
    async with owner.client(machine) as client:
        await client.operator.nodes()  # only a leader answers this
        served = (await client.monitor.lineage()).lineage.changes
    assert served >= noted, f"{machine.name} serves an older state than it remembers"


async def image_is_plugged(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Start a machine with a clone of one of its data disks, named before or after the original.

    A sound cluster must go on as if the copy were not there.
    """
    image = dice.pick(owner.images)
    places = [each for each in _in(image, owner) if each.machine is machine and each.path != machine.metadata]
    if places and len(list(owner.drives())) < MAX_DRIVES:
        was_sound = owner.ledger.is_whole and await sound_health(owner) is not None
        machine.kill()
        path = machine.plug()
        machine.drives[path].put_back(image.drives[dice.pick(places).drive])
        machine.mount(path)
        if dice.chance(0.5):
            machine.drives = {path: machine.drives[path], **machine.drives}
        machine.start()

        if was_sound:
            await owner.until(lambda: machine.is_announced or machine.state is None, HEALING)
            is_served = machine in await owner.inspect_machines()
            assert is_served or not all(each.state for each in owner.machines), "a copy of a disk stops the service"
        owner.ledger.is_whole = False
        owner.may_need_recovery = True


async def drive_is_lent(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Lend a drive to another machine while the cluster is off.  That machine, whose clock may be wrong, serves it with
    `--recover` and may store a file.  The drive returns later.
    """
    paths = [path for path in machine.data_paths if (record := record_of(machine.drives[path])) and record.member]
    if not paths:
        return
    running = [each for each in owner.machines if each.state is not None]
    for each in owner.machines:
        each.cut_power()
    await owner.lend(machine, dice.pick(paths), dice.pick([0.0, YEAR, -YEAR]), dice.pick([b"", dice.content(100)]))
    for each in running:
        each.start()


async def stand_in_recovers(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Let a spare machine on the same network serve a clone of a drive, mostly during an outage.  It stays on."""
    image = dice.pick(owner.images)
    clones = [files for drive, files in image.drives.items() if (record := record_of(drive)) and record.has_chunks]
    if owner.stand_ins or not clones:
        return
    running = [each for each in owner.machines if each.state is not None and dice.chance(0.8)]
    for each in running:
        each.cut_power()
    stand_in = await owner.start_stand_in(dice.pick(clones))
    if stand_in.state is not None and dice.chance(0.7):
        await owner.store(stand_in, dice.content(100))
    for each in running:
        each.start()
