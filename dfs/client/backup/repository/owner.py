"""Finds out whose backup a target holds, whether that is a repository or a mirror's copy."""

from typing import NamedTuple

from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.keys import master_key
from dfs.client.backup.repository.manifest import load_manifest
from dfs.client.backup.repository.opening import backend_of, repository_at
from dfs.client.backup.repository.store import Repository, is_repository, open_repository
from dfs.client.backup.target.locations import BucketLocation, Location
from dfs.client.backup.target.state import IsRepository, State


class Holding(NamedTuple):
    """What a target holds.  For a repository, ``state`` is made of its newest snapshot.  It is None if no round has
    written there.
    """

    state: State | None
    is_repository: bool


async def holding_of(location: Location) -> Holding:
    """Read what lies at the top of a target.  Raises what ``location.load`` raises, and WrongKey, Damaged.  Without the
    key in the location's setup, a repository raises IsRepository.
    """
    if not isinstance(location, BucketLocation):
        return Holding(await location.load(), False)
    key = location.setup.key
    backend = backend_of(location)
    if await repository_at(location) is None:
        state = await location.load()
        if state is not None or key is None or not await is_repository(backend):  # a config is never overwritten
            return Holding(state, False)

    if key is None:
        raise IsRepository(location.title)
    if not await is_repository(backend):  # its making was cut short, or its files were deleted
        return Holding(None, True)
    async with open_repository(backend, master_key(key), location.setup.runtime) as repository:
        return Holding(await _newest_state(repository), True)


async def _newest_state(repository: Repository) -> State | None:
    damage = None
    for snapshot in reversed(await repository.snapshots()):
        try:
            return (await load_manifest(repository, repository.runtime.threads, snapshot.tree)).top_state()
        except Damaged as error:
            damage = error
    if damage is not None:
        raise damage
    return None
