"""The owner stores a mirror's target.  Whatever happens then, one machine must run it in the end, and another must take
it over from a dead one (doc/adr/mirror.md).
"""

from dfs.client.backup.mirrors import Target
from dfs.metaserver.leader.mirror_machines import TAKEOVER_AFTER
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner

NAME = "cloud"
TARGET = Target("s3://backup", "https://s3.example", "key", "the secret of the target")
NO_ALARM = 1000 * 365 * 86_400.0  # seconds; nothing is copied here
START_TIMEOUT = 60.0  # seconds; an idle machine may ask only after 45


async def store_target(owner: Owner) -> None:
    async with owner.client() as client:
        await client.mirrors.set_up(NAME, TARGET, alarm_after=NO_ALARM)


def running_on(owner: Owner) -> list[ServedMachine]:
    """The machines that run the mirror, once for each of their processes."""
    return [machine for machine in owner.machines for each in machine.launcher.runners if each.is_copying]


async def check_one_runner(owner: Owner, timeout: float = START_TIMEOUT) -> ServedMachine:
    """Check that exactly one machine comes to run the mirror, with its secret.  Returns that machine."""
    await owner.until(lambda: len(running_on(owner)) == 1, timeout)
    machines = running_on(owner)
    assert len(machines) == 1, f"the mirror runs on {[each.name for each in machines]}"

    secrets = [each.opened.secrets.secret_key for each in machines[0].launcher.runners if each.opened]
    assert secrets[-1] == TARGET.secret_key.encode(), "the runner was given another secret"
    return machines[0]


async def check_takeover(owner: Owner) -> bool:
    """Switch the mirror's machine off for long.  If the others serve on, one of them must take the mirror over, and
    keep it when the first is back.  Returns whether there was a takeover.
    """
    first = await check_one_runner(owner, TAKEOVER_AFTER + START_TIMEOUT)
    others = [each for each in owner.machines if each is not first and each.data_paths]
    if not others:
        return False

    first.cut_power()
    await owner.sleep(3 * DEAD_AFTER)
    is_serving = await owner.health(others[0]) is not None
    second = await check_one_runner(owner, TAKEOVER_AFTER + START_TIMEOUT) if is_serving else first
    first.start()
    await owner.until(lambda: first.is_announced, START_TIMEOUT)
    await owner.sleep(DEAD_AFTER)
    assert await check_one_runner(owner) is second, "the mirror has moved although its machine is alive"
    return is_serving
