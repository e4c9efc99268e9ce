"""The faults and the owner's actions that can happen to machines that run `dfs serve`.  Each event draws its victim,
and does nothing if it finds none.

An event that takes pieces or entries away does so in a block of :meth:`dfs.simulation.serve.ledger.Ledger.event`.
"""

from collections.abc import Awaitable, Callable

from dfs.disk.watermarks import watermarks_of
from dfs.health import Health
from dfs.metaserver.damaged_tables import note_damage
from dfs.metaserver.placement.replication import LEAVING
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import METADATA
from dfs.serve.record import KEY_FILES, RECORD_FILES
from dfs.simulation.cluster.disk_view import peek
from dfs.simulation.serve.drives import CAPACITY, MINIO_MARK, ROOT, Drive
from dfs.simulation.serve.holdings import record_of
from dfs.simulation.serve.launcher import DEAD_AFTER, ShortLogConfig
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.serve.redundancy import drives_survived, pieces_by_drive
from dfs.simulation.world.dice import Dice

MAX_MACHINES = 3
MAX_DRIVES = 7
RECOVERY_IS_OFFERED = 20.0  # seconds without a leader, after which the log must have printed the command
HEALING = 60.0  # seconds in which lost tables must be back
FLAPS = 5  # how often a drive with a loose cable fails in a row
YEAR = 365 * 86_400.0

type Event = Callable[[Owner, ServedMachine, Dice], Awaitable[None]]


def _mounted(machine: ServedMachine) -> list[str]:
    return [path for path in machine.drives if machine.is_mounted(path)]


async def sound_health(owner: Owner) -> Health | None:
    """Return the cluster's Health if everything is mounted and running and there is no problem; otherwise None."""
    if owner.switch.has_cuts or owner.stand_ins:
        return None
    if not all(machine.is_announced and drive in machine.usable_drives() for machine, _, drive in owner.drives()):
        return None
    if any(drive.is_slow for _, _, drive in owner.drives()):
        return None
    health = await owner.health()
    return health if health and health.is_complete and not health.problems else None


def has_hidden_trouble(owner: Owner) -> bool:
    """Whether a drive was filled or has turned read-only.  Status shows that only after the next probe."""
    return any(drive.files.volume.foreign or drive.files.read_only for _, _, drive in owner.drives())


async def _may_lose_a_disk(owner: Owner) -> bool:
    """Whether the cluster is healthy, and says that files and names survive the loss of one more disk."""
    survives = health.survives if (health := await sound_health(owner)) else None
    return survives is not None and survives.total.disks > 0


async def disk_fails(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if paths := _mounted(machine):
        machine.pull(dice.pick(paths))


async def disk_returns(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if away := [(each, path) for each, path, _ in owner.drives() if not each.is_mounted(path)]:
        machine, path = dice.pick(away)
        machine.mount(path)


async def cable_is_loose(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Let one drive fail and return again and again, the metadata disk if there is one.  It happens once in a run.

    A member's name is used up for good, so the drive must not get a new member each time.  Only one of two data disks
    must, because the other goes on alone.
    """
    path = machine.metadata or dice.pick(list(machine.drives))
    if path not in _mounted(machine) or owner.has_had_a_loose_cable:
        return
    owner.has_had_a_loose_cable = True
    is_one_of_three = len(list(owner.drives())) > 2 and await sound_health(owner) is not None

    drive = machine.drives[path]
    names_before = _names_used(drive)
    absence = dice.pick([1.0, 3 * DEAD_AFTER, 3 * DEAD_AFTER])
    for _ in range(FLAPS):
        machine.pull(path)
        await owner.sleep(absence)
        machine.mount(path)
        await owner.sleep(1.5 * DEAD_AFTER)
    if path == machine.metadata or is_one_of_three:
        assert _names_used(drive) - names_before < FLAPS, f"{drive.name} gets a new member whenever it returns"


def _names_used(drive: Drive) -> int:
    record = record_of(drive)
    return record.member_number if record else 0


async def disk_hangs(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Freeze one of the machine's drives, so that no call on it returns for a while."""
    if drives := machine.usable_drives():
        drive = dice.pick(drives)
        owner.world.note(f"{drive.name} hangs")
        drive.files.freeze()
        owner.world.clock.callLater(dice.pick([3.0, 2 * DEAD_AFTER, 5 * DEAD_AFTER]), drive.files.thaw)


async def disk_turns_read_only(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Let a drive refuse all changes, as a file system does after an error, until the owner unmounts it.  That is no
    reason to acknowledge a file with one copy.
    """
    if not (paths := _mounted(machine)):
        return
    must_be_redundant = len(owner.data_drives()) > 1 and await _may_lose_a_disk(owner)
    path = dice.pick(paths)
    owner.world.note(f"{machine.drives[path].name} turns read-only")
    machine.drives[path].files.read_only = True
    for pause in (0.0, dice.pick([1.0, 0.5 * DEAD_AFTER, 2 * DEAD_AFTER])):
        await owner.sleep(pause)
        if await owner.store(machine, dice.content(100)) and must_be_redundant:
            *_, file = owner.ledger.files.values()
            assert drives_survived(pieces_by_drive(owner), file.file_id, 0) > 0, f"{file.name} has got only one copy"
    machine.pull(path)


async def disk_is_replaced(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Fail a drive, replace it with an empty one, and keep it on the shelf.  A machine's only drive is spared, so that
    one still knows the cluster.
    """
    if len(machine.drives) > 1 and await _may_lose_a_disk(owner):
        path = dice.pick(list(machine.drives))
        machine.pull(path)
        await owner.sleep(dice.pick([0.0, 2.0, 1.5 * DEAD_AFTER]))
        owner.replace(machine, path)


async def disk_leaves_the_shelf(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Plug in again a drive that was replaced or retired."""
    if owner.shelf:
        owner.bring_back(dice.pick(owner.shelf))


async def disk_is_added(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Restart the machine with one more drive.  MinIO may still be on it, and then it must stay unused until it is
    formatted.
    """
    if len(list(owner.drives())) >= MAX_DRIVES or machine.is_witness:
        return
    path = machine.plug()
    drive = machine.drives[path]
    if dice.chance(0.3):
        drive.files.make_folders(MINIO_MARK)
        machine.start()
        await owner.sleep(DEAD_AFTER)
        assert record_of(drive) is None, f"{drive.name} is used, although MinIO can erase it"
        machine.plug(path)
    machine.start()


async def ssd_is_named(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Restart the machine with --metadata on an SSD, for the first time or again.  If the last start had that flag,
    this one leaves it out.  A new SSD may be nearly full of other files, and must then get no member.
    """
    if machine.is_witness:
        return
    if machine.metadata:
        machine.leaves_out = not machine.leaves_out
        machine.start()
        return

    machine.metadata = machine.plug(capacity=CAPACITY)  # also beside small drives
    ssd = machine.drives[machine.metadata]
    is_too_small = dice.chance(0.15)
    if is_too_small:
        ssd.files.fill(dice.below(watermarks_of(CAPACITY).uploads))
    machine.start()
    if is_too_small:
        await owner.sleep(2 * DEAD_AFTER)
        assert not ssd.files.exists(f"{ROOT}/{METADATA}"), f"{ssd.name} gets a member, although it is full"


async def disk_is_retired(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Retire one of the machine's disks, even its last.  As with the command, no fewer disks may be left than a file
    has pieces.  Beside a witness, both machines stay.
    """
    if owner.has_witness and len(machine.data_paths) < 2:
        return
    path = dice.pick(machine.data_paths or list(machine.drives))
    if await _may_lose_a_disk(owner) and (record := record_of(machine.drives[path])):
        async with owner.client() as client:
            policies = (await client.folders.coding()).policies
            others = [node for node in await client.operator.nodes() if node.name != record.name]
        staying = sum(node.state not in (*LEAVING, NodeState.DEAD) for node in others)
        if all(each.policy.scheme.pieces <= staying for each in policies if each.policy):
            await owner.retire(record.name, dice.pick([1.0, 30.0, 30.0]))


async def disk_fills(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Let another program fill one of the machine's drives, or remove its files again."""
    files = machine.drives[dice.pick(list(machine.drives))].files
    files.fill(files.capacity if files.volume.foreign else 0)


async def file_rots(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Flip one bit in a drive's record or key file, while the other copy of that file is intact."""
    files = machine.drives[dice.pick(list(machine.drives))].files
    name, other = dice.shuffled(dice.pick([RECORD_FILES, KEY_FILES]))
    if (content := peek(files, f"{ROOT}/{name}")) and content == peek(files, f"{ROOT}/{other}"):
        files.flip_bits(f"{ROOT}/{name}", dice.below(len(content)), 1 << dice.below(8))


async def tables_are_lost(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Damage the tables of all members, after a backup and a later change.  They must heal without the owner, also over
    a power cut.  It happens once in a run, and the logs stay short from then on.
    """
    if any(each.launcher.member_config is ShortLogConfig for each in owner.machines) or not await sound_health(owner):
        return
    for _, _, drive in owner.drives():
        drive.files.crash_at(None)
    for each in owner.machines:
        each.launcher.member_config = ShortLogConfig
        each.start()
    await owner.until(lambda: all(each.is_announced for each in owner.machines), 3 * DEAD_AFTER)
    async with owner.client() as client:
        await client.backups.make()
    await owner.delete(machine, dice.pick(list(owner.ledger.files)))
    await owner.store(machine, b"newer than the backup")
    await owner.sleep(3.0)

    for each in owner.machines:
        each.kill()
    with owner.ledger.event("the tables are lost"):
        for _, _, drive in owner.drives():
            _damage_tables(drive, dice)
    for each in owner.machines:
        each.start()

    if dice.chance(0.5):
        await owner.sleep(dice.below(100) / 10)
        machine.cut_power()
        machine.start()
    await owner.until(lambda: all(each.is_announced for each in owner.machines), HEALING)
    assert await owner.health(), "the tables were not made anew"


async def member_loses_its_tables(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Damage the tables of one member, whatever else is wrong at the time.  Its Raft log stays."""
    if drives := machine.usable_drives():
        machine.kill()
        drive = dice.pick(drives)
        drive.files.crash_at(None)
        with owner.ledger.event(f"the tables on {drive.name} are lost"):
            _damage_tables(drive, dice)
        owner.may_need_recovery = True
        machine.start()


async def power_surges(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Harm several drives of a machine at once: each may fail, or lose its member's tables.  The owner starts it by
    hand with `--recover`, and may leave out --metadata from then on.

    If this machine was a whole and sound cluster, it must serve again unless the command is refused.
    """
    was_sound = len(owner.machines) == 1 and owner.ledger.is_whole and await sound_health(owner) is not None
    if was_sound:
        async with owner.client() as client:
            await client.backups.make()

    machine.cut_power()
    with owner.ledger.event(f"a power surge hits {machine.name}"):
        for path in _mounted(machine):
            drive = machine.drives[path]
            drive.files.crash_at(None)
            if dice.chance(0.3):
                machine.pull(path)
            elif dice.chance(0.4) and not drive.hangs:
                _damage_tables(drive, dice)
    owner.may_need_recovery = True
    machine.leaves_out = bool(machine.metadata) and dice.chance(0.7)
    if not machine.usable_drives():
        return

    refusals = len(machine.refusals)
    await owner.recover(machine)
    if was_sound and len(machine.refusals) == refusals:
        await owner.until(lambda: machine.is_announced, HEALING)
        assert await owner.health(), f"{machine.name} serves nothing after its recovery"


def _damage_tables(drive: Drive, dice: Dice) -> None:
    if not drive.files.exists(f"{ROOT}/{METADATA}/tables"):
        return
    if dice.chance(0.7):
        note_damage(drive.files, f"{ROOT}/{METADATA}", "a page fails its check")
    else:
        drive.files.remove_tree(f"{ROOT}/{METADATA}/tables")


async def leadership_moves(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    async with owner.client(machine) as client:
        membership = await client.membership.members()
        if others := [
            each.name for each in membership.members if each.voter and each.alive and each.name != membership.leader
        ]:
            await client.membership.transfer(dice.pick(others))


def redraw_links(owner: Owner, dice: Dice) -> None:
    """Heal all links between the machines.  Then perhaps cut one running machine off from all others, or from one."""
    owner.switch.heal()
    victim, *others = dice.shuffled(owner.all_machines)
    for other in dice.weighted([(others, 6.0), (others[:1], 1.0), ([], 3.0)]):
        owner.switch.cut(victim.name, other.name)


async def machine_joins(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if len(owner.machines) < MAX_MACHINES and len(list(owner.drives())) < MAX_DRIVES:
        await owner.add_machine(dice.pick([1, 2]), has_ssd=dice.chance(0.3))


async def process_is_killed(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    if dice.chance(0.5) and (nodes := machine.launcher.nodes()):
        dice.pick(nodes).kill()
    else:
        machine.start()


async def power_is_cut(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Cut the machine's power, now or between two later operations on one of its disks.  It stays off until it
    boots."""
    if dice.chance(0.7) and (paths := _mounted(machine)):
        machine.drives[dice.pick(paths)].files.crash_at(1 + dice.below(300))
    else:
        machine.cut_power()


async def machine_boots(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Boot a machine.  Its disks are mounted in any order, and some of them only later.  Its clock may be wrong, or its
    system newly installed.
    """
    machine = dice.pick([each for each in owner.machines if each.state is None] or [machine])
    machine.cut_power()
    machine.system.mounts.clear()
    if dice.chance(0.2):
        owner.reinstall(machine)
    machine.host.wall_offset = dice.weighted([(0.0, 8.0), (-50 * YEAR, 1.0)])
    machine.start()
    for path in dice.shuffled(machine.drives):
        if dice.chance(0.7):
            machine.mount(path)
            await owner.sleep(dice.pick([0.0, 0.0, 1.0, 6.0]))


async def owner_follows_advice(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Let the owner follow the product's advice too soon, as people do: what seems to be lost for good comes back
    later.
    """
    if machine.state is None or not machine.usable_drives():
        return
    if await owner.health(machine) is None:
        await _recover_when_told(owner, machine)
    if await owner.choose(dice.chance(0.5), machine):
        return
    await owner_replaces_when_told(owner, machine, dice)


async def owner_recovers_unasked(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Type `dfs serve --recover` although nothing has advised it, as somebody does who remembers the command."""
    if machine.usable_drives():
        await owner.recover(machine)


async def _recover_when_told(owner: Owner, machine: ServedMachine) -> None:
    end = owner.world.clock.now + RECOVERY_IS_OFFERED
    while owner.world.clock.now < end:
        if await owner.recover_if_advised(machine) or await owner.health(machine):
            return
        await owner.sleep(3.0)


async def owner_replaces_when_told(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Mount an empty drive in the place of a missing one, if status advises that."""
    if len(list(owner.drives())) + len(owner.shelf) >= MAX_DRIVES:
        return
    away = [path for path in machine.data_paths if not machine.is_mounted(path)]
    health = await owner.health(machine) if away else None
    advice = [step for problem in health.problems for step in problem.advice] if health else []
    for path in away:
        if any(f"mount an empty disk at {path}." in step.text + step.reason for step in advice):
            owner.replace(machine, path)
            await owner.sleep(1.5 * DEAD_AFTER)
            return


async def disks_swap(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Reboot the machine without the disks that were mounted, and with those that were missing."""
    machine.cut_power()
    away = [path for path in machine.drives if not machine.is_mounted(path)]
    machine.system.mounts.clear()
    if dice.chance(0.5):
        owner.reinstall(machine)
    for path in away:
        machine.mount(path)
    machine.start()
