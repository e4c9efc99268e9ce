"""Checks that a cluster at rest is spread over its sites, and that status promises only what the drives bear out."""

from collections import Counter

from dfs.health import SiteSurvival
from dfs.protocol.redundancy import machines_survived
from dfs.simulation.serve.holdings import gives_file
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.serve.rest import POLL_INTERVAL, REST_TIMEOUT, VOTERS


async def check_sites(owner: Owner) -> None:
    """Wait until status promises what the sites allow, and compare that with the drives and the members.  Raises
    AssertionError or DFSError.
    """
    disks = Counter(machine.site for machine in owner.machines for _ in machine.data_paths)
    if len(disks) < 2:
        return
    sites = sorted({machine.site for machine in owner.machines})
    promised = await _await_promise(owner, [*disks.values()], len(sites))

    async with owner.client() as client:
        listed = {info.file_id async for info in client.list("")}
        voters = {member.name for member in (await client.membership.members()).members if member.voter}
    files = [file for file in owner.ledger.files.values() if file.file_id in listed]

    for site in sites:
        left = [machine for machine in owner.machines if machine.site != site]
        pieces = owner.ledger.holdings(drive for machine in left for drive in machine.drives.values()).replicas
        has_files = all(gives_file(pieces, file) for file in files)
        has_majority = 2 * len(voters & _members_on(left)) > len(voters)
        assert has_files or not promised.files, f"files would be lost with the site {site!r}, and status denies it"
        assert has_majority or not promised.without_pause, f"dfs would stop without {site!r}, and status denies it"


def _members_on(machines: list[ServedMachine]) -> set[str]:
    """The names of the members that run there.  One that was removed runs for a moment more."""
    return {member.config.node for machine in machines for member in machine.launcher.members()}


async def _await_promise(owner: Owner, disks: list[int], sites: int) -> SiteSurvival:
    """Return what status says of the sites, once copies and members have moved to them.

    :param disks: how many each site has that stores files.
    :param sites: how many there are, with that of a witness.
    """
    end = owner.world.clock.now + REST_TIMEOUT
    while True:
        health = await owner.health()
        promised = health.survives.sites if health and health.survives and not health.counted_ago else None
        if promised and health and health.room:
            files = min(1, machines_survived(health.room.scheme, disks))
            service = files if sites >= VOTERS else 0
            if promised.files >= files and promised.without_pause >= service:
                return promised
        if owner.has_unsettled_disk():
            end = owner.world.clock.now + REST_TIMEOUT
        assert owner.world.clock.now < end, f"the cluster does not spread over its sites: {promised}"
        await owner.sleep(POLL_INTERVAL)
