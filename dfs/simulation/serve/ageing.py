"""Events that take a cluster across its small thresholds: small files come and go, machines start many times, and
members move.
"""

from functools import partial

from dfs.chunkserver.server import ChunkServer
from dfs.client.api import Client
from dfs.protocol import lineage
from dfs.serve.members import VOTERS
from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.events import sound_health
from dfs.simulation.serve.indexes import check_indexes
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.dice import Dice

SMALL_FILES = 10
COMPACTION_TIMEOUT = 15.0  # seconds from the last delete in which the short trash ends and a compaction begins
STALL = 5.0  # seconds for which a drive retries one request
MOVES = 9  # after which the removed names have filled a small configuration
START_TIMEOUT = 3 * DEAD_AFTER


async def compaction_is_cut_short(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Store small files, and delete most of them.  When a drive begins to move the others, one of its next requests
    stalls.  The machine is then killed or loses power, and starts again.
    """
    if not machine.is_announced:
        return
    known = set(owner.ledger.files)
    for _ in range(SMALL_FILES):
        if not await owner.store(machine, dice.content(100)):
            return
    new = [name for name in owner.ledger.files if name not in known]
    for name in dice.shuffled(new)[: dice.pick([6, 7, 8])]:
        await owner.delete(machine, name)

    stalled: list[Drive] = []

    def stall(drive: Drive, calls: int) -> None:
        for node in machine.launcher.nodes():
            if isinstance(node.program, ChunkServer) and node.host.disk is drive.files and drive not in stalled:
                node.host.threads.stall(calls, STALL)
                stalled.append(drive)

    await owner.sleep(1.0)  # in which the uploads get their last copies, which are appends too
    drives = machine.usable_drives()
    for drive in drives:
        drive.on_append = partial(stall, drive, dice.pick([0, 1, 2, 2, 3]))
    await owner.until(lambda: stalled, COMPACTION_TIMEOUT)
    await owner.sleep(dice.pick([0.0, 1.5, 2.5, 2.5]))
    for drive in drives:
        drive.on_append = lambda: None

    if dice.chance(0.5):
        machine.cut_power()
    await _restart(owner, machine)
    await owner.sleep(1.0)  # a machine serves before all its chunk servers have opened their stores
    await check_indexes(owner)


async def member_is_left_behind(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Keep a member's drive away until another disk may have got a member in its place.  The former member's folder is
    then set aside, and stays.
    """
    paths = [path for path, drive in machine.drives.items() if drive.has_member]
    if paths and await sound_health(owner):
        path = dice.pick(paths)
        machine.pull(path)
        await owner.sleep(3 * DEAD_AFTER)
        machine.mount(path)
        await owner.sleep(DEAD_AFTER)


async def machines_start_daily(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Switch all machines off and on until the tables list none of their present runs.  Some days have an upload."""
    if dice.chance(0.7):
        await member_is_left_behind(owner, machine, dice)
    upload_chance = dice.pick([0.0, 0.3, 1.0])
    for _ in range(lineage.MAX_RUNS + 1):
        for each in owner.machines:
            each.cut_power()
        if not await _restart(owner, *owner.machines):
            return
        if dice.chance(upload_chance):
            await owner.store(machine, dice.content(100))


async def members_move_often(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Remove one follower after another, as `dfs meta remove` does.  Each must be replaced."""
    if len(list(owner.drives())) < VOTERS or not await sound_health(owner):
        return
    async with owner.client(machine) as client:
        for _ in range(MOVES):
            membership = await client.membership.members()
            followers = [each.name for each in membership.members if each.name != membership.leader]
            await client.membership.remove(dice.pick(followers))
            if not await regains_voters(owner, client):
                return


async def regains_voters(owner: Owner, client: Client) -> bool:
    """Wait until all members vote again, and return whether they do.  The end of the run insists on that."""
    for _ in range(int(START_TIMEOUT)):
        await owner.sleep(1.0)
        members = (await client.membership.members()).members
        if len(members) == VOTERS and all(each.voter for each in members):
            return True
    return False


async def _restart(owner: Owner, *machines: ServedMachine) -> bool:
    """Start the machines, and return whether they come to serve."""
    for machine in machines:
        machine.start()
    return await owner.until(lambda: all(machine.is_announced for machine in machines), START_TIMEOUT)
