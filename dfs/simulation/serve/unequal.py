"""The checks of clusters whose machines are not alike: one has far less space, or is a witness."""

from __future__ import annotations

from dfs.health.capacity import small_machines
from dfs.protocol.redundancy import NO_LESS
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import Owner

SMALL_CAPACITIES = (100 << 20, 160 << 20)
"""Of the drives of a small machine.  A drive of the first size takes no uploads once it has a member."""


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


async def switch_each_off(owner: Owner) -> None:
    """Cut the power of each machine of a cluster at rest in turn.  The others must serve all files meanwhile, and take
    an upload.  Raises AssertionError, DFSError.
    """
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
