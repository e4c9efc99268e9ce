"""The event of a VPN that goes down on one machine, and the check that this machine does without it."""

from dfs.protocol.messages import OutageCause, ProblemKind
from dfs.simulation.serve.events import has_hidden_trouble, sound_health
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.dice import Dice

NOTICED_AFTER = 3 * DEAD_AFTER


def take_down(owner: Owner, machine: ServedMachine) -> None:
    """Take the advertised address from a machine.  No other machine reaches it, and it reaches none."""
    owner.world.note(f"the VPN of {machine.name} is down")
    owner.world.network.withdrawn.add(machine.advertise)
    for other in owner.all_machines:
        if other is not machine:
            owner.switch.cut(machine.name, other.name)


def bring_up(owner: Owner, machine: ServedMachine) -> None:
    owner.world.note(f"the VPN of {machine.name} is up")
    owner.world.network.withdrawn.discard(machine.advertise)
    owner.switch.heal()


async def vpn_goes_down(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Take a machine's VPN down for a while, perhaps over a restart."""
    if not machine.advertise or machine.state is None:
        return
    is_checked = await sound_health(owner) is not None and not has_hidden_trouble(owner)
    if is_checked:
        for _, _, drive in owner.drives():
            drive.files.crash_at(None)

    take_down(owner, machine)
    try:
        if dice.chance(0.5):
            machine.start()
        await owner.sleep(NOTICED_AFTER)
        if is_checked:
            await check_without_vpn(owner, machine)
    finally:
        bring_up(owner, machine)


async def check_without_vpn(owner: Owner, machine: ServedMachine) -> None:
    """Check that a machine with most of the members serves, and that one of several names its lost address."""
    assert machine.state is not None, f"`dfs serve` on {machine.name} ends without its VPN"
    members = machine.state.config.members
    has_majority = 2 * sum(map(machine.state.is_local, members)) > len(members)
    status = await owner.status(machine)
    assert status is not None, f"status on {machine.name} shows nothing without the VPN"

    if len(owner.machines) == 1:
        assert await owner.store(machine, b"without the VPN"), f"{machine.name} takes no upload without its VPN"
        return
    assert status.is_serving or not has_majority, f"{machine.name} does not serve without its VPN"
    named = {(ProblemKind.LOST_ADDRESS, machine.advertise), (ProblemKind.NO_LEADER, OutageCause.NO_ADDRESS)}
    is_named = any((problem.kind, problem.subject) in named for problem in status.problems)
    assert is_named, f"status does not name the lost address: {[problem.summary for problem in status.problems]}"
