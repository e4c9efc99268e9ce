"""Finds the copy for which the name of a mirror stands, and refuses that of another mirror."""

from contextlib import suppress

from dfs.client.backup import turns
from dfs.client.backup.options import Setup, names_mirror
from dfs.client.backup.restore.repositories import open_backup
from dfs.client.backup.restore.snapshot import Readable, SnapshotLocation
from dfs.client.backup.target.catalog import owner_of
from dfs.client.backup.target.locations import Location, directory_of, open_location
from dfs.client.backup.target.state import OtherKey, State, StateDamaged, StateEncrypted
from dfs.client.errors import FileNotFound, Unavailable
from dfs.client.folders import under


async def for_copy(setup: Setup, address: str) -> tuple[Setup, str]:
    """The setup and the address for a command that reads a copy.  The address may begin with the name of a mirror,
    which stands for its stored target.  Raises DFSError.
    """
    if not names_mirror(address):
        return setup, address
    name, slash, path = address.partition("/")
    setup, target = await setup.for_target(name, "")
    if setup.stored is not None and setup.stored.is_folder:
        async with open_location(setup, target) as location:
            await _check_disk(location, name)
    return setup, under(target) + path if slash else target


def check_writer(location: Readable, name: str, state: State) -> None:
    """Raises Unavailable if another mirror than ``name`` has written this state at its stored target."""
    stored = location.setup.stored
    if stored is not None and state.name != name and owner_of(state) != stored.former_owner:
        raise _other_mirror(location, name, state.name)


async def _check_disk(location: Location, name: str) -> None:
    """Raises Unavailable if the disk at a mirror's folder is another mirror's, as when two take turns."""
    setup = location.setup
    service = directory_of(location)
    assert setup.stored is not None and service is not None
    disk_id = (await service.present_mark()).id
    if disk_id == setup.stored.folder_id:
        return

    async with setup.folder_cluster() as client:
        if holder := turns.mirror_of_disk(await client.mirrors.records(), setup.stored, disk_id):
            raise _other_mirror(location, name, holder)

    # It may be the disk of a removed mirror, or one that has shared this mirror since 0.7.0.
    with suppress(OtherKey, StateDamaged, StateEncrypted, FileNotFound):  # the command meets these too, and says more
        async with open_backup(location, None) as backup:
            top = await backup.as_of(None) if backup else location
            if (state := await top.load()) is not None:
                check_writer(location, name, state)


def _other_mirror(location: Readable, name: str, other: str) -> Unavailable:
    place = location.place if isinstance(location, SnapshotLocation) else location
    hint = f"plug the disk of {name} in, or name this one" if directory_of(place) else "name it"
    message = f"{location.title} holds the backup of the mirror {other}, not that of {name}"
    return Unavailable(message, f"{hint} by its address")
