"""Checks that a cluster at rest is spread over its sites, and that status promises only what the drives bear out."""

from __future__ import annotations

from dfs.client.health import SiteSurvival
from dfs.simulation.serve.holdings import gives_file
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.serve.rest import POLL_INTERVAL, REST_TIMEOUT, VOTERS


async def check_sites(owner: Owner, awaits_old_files: bool = False) -> None:
    """Check that the members and a new file are spread over the sites, and that status promises no more than the drives
    hold.  Raises AssertionError or DFSError.

    :param awaits_old_files: all files must be spread too.  After a cut link or a dead disk that may take an hour.
    """
    with_disks = {machine.site for machine in owner.machines if machine.data_paths}
    if len(with_disks) < 2:
        return
    sites = sorted({machine.site for machine in owner.machines})
    assert await owner.store(owner.machines[0], b"sites"), "the cluster is at rest, but takes no upload"
    newest = list(owner.ledger.files.values())[-1]
    promised = await _await_promise(owner, int(awaits_old_files), min(VOTERS, len(sites)) - 1)

    async with owner.client() as client:
        listed = {info.file_id async for info in client.list("")}
    files = [file for file in owner.ledger.files.values() if file.file_id in listed]

    for site in sites:
        left = [machine for machine in owner.machines if machine.site != site]
        pieces = owner.ledger.holdings(drive for machine in left for drive in machine.drives.values()).replicas
        has_files = all(gives_file(pieces, file) for file in files)
        has_majority = 2 * _members_on(left) > _members_on(owner.machines)
        assert gives_file(pieces, newest), f"all copies of a new file are at the site {site!r}"
        assert has_files or not promised.files, f"files would be lost with the site {site!r}, and status denies it"
        assert has_majority or not promised.without_pause, f"dfs would stop without {site!r}, and status denies it"


def _members_on(machines: list[ServedMachine]) -> int:
    return sum(len(machine.launcher.members()) for machine in machines)


async def _await_promise(owner: Owner, files: int, names: int) -> SiteSurvival:
    """Return what status says of the sites, once the files and their names survive the loss of so many."""
    end = owner.world.clock.now + REST_TIMEOUT
    while True:
        health = await owner.health()
        promised = health.survives.sites if health and health.survives and not health.counted_ago else None
        if promised and promised.files >= files and promised.names >= names:
            return promised
        assert owner.world.clock.now < end, f"the cluster does not spread over its sites: {promised}"
        await owner.sleep(POLL_INTERVAL)
