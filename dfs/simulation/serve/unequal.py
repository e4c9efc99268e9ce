"""The checks of clusters whose parts are not alike: some drives or one machine have far less space, or a machine is a
witness.
"""

from dfs.disk.watermarks import watermarks_of
from dfs.health.capacity import small_machines
from dfs.protocol.redundancy import NO_LESS
from dfs.protocol.values import CHUNK_SIZE
from dfs.simulation.serve.drives import CAPACITY, Drive
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import Owner
from dfs.simulation.serve.redundancy import check_redundancy
from dfs.simulation.world.dice import Dice

SMALL_CAPACITIES = (100 << 20, 160 << 20)
"""Of the drives of a small machine.  A drive of the first size takes no uploads once it has a member."""

SMALLER_CAPACITY = 400 << 20
"""Of the smaller drives in a machine that also has large ones."""

SPREAD_TIMEOUT = 60.0

LAST_SPACE = CHUNK_SIZE - (512 << 10)  # too little for healing, until the old file has gone
OLD_LENGTH = 3 << 20
NEW_LENGTHS = (100, 70_000, 300_000)


def _small_drives(owner: Owner) -> list[Drive]:
    return [drive for drive in owner.data_drives() if drive.capacity < CAPACITY]


async def fill_with_trash(owner: Owner, dice: Dice) -> None:
    """Let a deleted file take the last space of the small drives of a cluster at rest, and store new files, which fit
    in its place.  They must get their redundancy.  Another program takes most of the space, which keeps the run short.
    Raises AssertionError, DFSError.
    """
    machine = owner.machines[0]
    assert await owner.store(machine, dice.content(OLD_LENGTH)), "the cluster is at rest, but takes no upload"
    *_, old = owner.ledger.files
    await owner.sleep(1.0)  # in which it gets its last copies
    for drive in _small_drives(owner):
        drive.files.fill(watermarks_of(drive.capacity).healing + LAST_SPACE)
    await owner.delete(machine, old)
    await owner.sleep(dice.pick([0.0, DEAD_AFTER]))
    for length in NEW_LENGTHS:
        await owner.store(machine, dice.content(length))

    await owner.sleep(6 * DEAD_AFTER)
    await check_redundancy(owner)
    for drive in _small_drives(owner):
        drive.files.volume.foreign = 0


async def add_witness(owner: Owner, is_small_machine_full: bool) -> None:
    """Let a witness join beside a small machine.  If the scheme changes for it, the files must survive the loss of a
    machine.  Raises AssertionError, DFSError.
    """
    if is_small_machine_full:
        for drive in _small_drives(owner):
            drive.files.fill(watermarks_of(drive.capacity).healing)
    await owner.sleep(DEAD_AFTER)
    before = await owner.health()
    await owner.add_machine(0)
    await owner.sleep(6 * DEAD_AFTER)
    after = await owner.health()
    assert before and before.room and after and after.room and after.census, "the cluster does not tell its scheme"
    is_safe = all(group.machines for group in after.census.groups)
    assert is_safe or after.room.scheme == before.room.scheme, f"a witness has brought {after.room.scheme} in vain"
    for drive in _small_drives(owner):
        drive.files.volume.foreign = 0


async def add_small_machine(owner: Owner, disks: int, capacity: int) -> None:
    """Let a small machine join a sound cluster, which must then hold no less, and know that the machine is small.
    Raises AssertionError, DFSError.
    """
    before = await owner.health()
    await owner.add_machine(disks, capacity=capacity)
    await owner.sleep(DEAD_AFTER)
    after = await owner.health()
    assert before and before.room and after and after.room, "the cluster does not tell its free space"
    assert after.room.fits_in_all >= NO_LESS * before.room.fits, f"a small machine has left only {after.room}"
    assert len(small_machines(after.layout)) == 1, "status does not know that a machine is small"


async def await_spreading(owner: Owner) -> None:
    """Wait until status says that the files survive the loss of a machine.  Those that were stored while the disks of
    one were away have all their copies, but must still spread.  Raises AssertionError SPREAD_TIMEOUT after all disks
    have settled.
    """
    end = owner.world.clock.now + SPREAD_TIMEOUT
    while not ((health := await owner.health()) and health.survives and health.survives.files.machines):
        if owner.has_unsettled_disk():
            end = owner.world.clock.now + SPREAD_TIMEOUT
        assert owner.world.clock.now < end, "the files do not spread over the machines"
        await owner.sleep(3.0)


async def switch_each_off(owner: Owner) -> None:
    """Cut the power of each machine of a cluster at rest in turn.  The others must serve all files meanwhile, and take
    an upload.  Raises AssertionError, DFSError.
    """
    await await_spreading(owner)
    for machine in owner.machines:
        other = next(each for each in owner.machines if each is not machine)
        async with owner.client(other) as client:
            files = await owner.read_all(client)
        machine.cut_power()
        await owner.sleep(1.5 * DEAD_AFTER)
        async with owner.client(other) as client:
            assert await owner.read_all(client) == files, f"files cannot be read without {machine.name}"
        assert await owner.store(other, b"meanwhile"), f"no upload is taken without {machine.name}"
        machine.start()
        await owner.sleep(3 * DEAD_AFTER)
