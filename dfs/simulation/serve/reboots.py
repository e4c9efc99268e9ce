"""The orderly reboot of a machine.  If the cluster was sound and can do without the machine, the others must go on at
once, make no copy of what it holds, and report no problem.
"""

from dfs.serve.launching import EXIT_TIMEOUT
from dfs.simulation.serve.events import sound_health
from dfs.simulation.serve.launcher import DEAD_AFTER, MACHINE_WAIT
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.dice import Dice


async def shut_down(owner: Owner, machine: ServedMachine) -> None:
    """Stop `dfs serve` in order, and then switch the machine off, so that its address is silent."""
    owner.world.note(f"{machine.name} shuts down")
    machine.terminate()
    await owner.until(lambda: machine.state is None, EXIT_TIMEOUT)
    machine.cut_power()


async def machine_reboots(owner: Owner, machine: ServedMachine, dice: Dice) -> None:
    """Shut a machine down and start it again: soon, or after its disks would have counted as dead, or too late."""
    if machine.state is None or not machine.is_announced:
        return
    host = machine.state.host
    is_checked = await _can_do_without_a_machine(owner)
    if is_checked:
        for _, _, drive in owner.drives():
            drive.files.crash_at(None)

    await shut_down(owner, machine)
    absence = dice.pick([1.0, 1.5 * DEAD_AFTER, 1.5 * DEAD_AFTER, MACHINE_WAIT + DEAD_AFTER])
    if is_checked:
        other = dice.pick([each for each in owner.machines if each is not machine])
        assert await owner.store(other, b"during a reboot"), f"{other.name} takes no upload while {machine.name} is off"
    await owner.sleep(absence)
    if is_checked:
        await _check_status(owner, machine, host, is_overdue=absence > MACHINE_WAIT)
    machine.start()


async def _can_do_without_a_machine(owner: Owner) -> bool:
    """Whether the cluster is sound and at rest, and promises to go on without any one machine."""
    health = await sound_health(owner)
    if health is None or health.survives is None or health.healing is None or health.healing.chunks:
        return False
    has_full_drive = any(drive.files.volume.foreign for _, _, drive in owner.drives())
    is_steady = all(disk.is_working for disk in health.layout.disks) and not has_full_drive
    return is_steady and owner.ledger.is_whole and health.survives.without_pause.machines > 0


async def _check_status(owner: Owner, machine: ServedMachine, host: str, is_overdue: bool) -> None:
    health = await owner.health()
    assert health is not None, f"nothing serves while {machine.name} is off"
    disks = () if machine.is_witness else health.layout.machines[host]
    if is_overdue:
        is_given_up = all(disk.is_lost and disk.repair_in is None for disk in disks)
        assert is_given_up, f"repair still waits for {machine.name}"
        assert health.problems, f"it is no problem that {machine.name} stays away"
        return
    assert all(disk.is_stopped for disk in disks), f"the stop of {machine.name} counts as a failure"
    assert not health.problems, f"the reboot of {machine.name} is a problem: {health.problems[0].summary}"
