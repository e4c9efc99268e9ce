"""What a mirror does besides its rounds if the target is a folder of this machine, whose disk comes and goes.

It prepares a new folder, warns of one that is a poor backup, leaves the disks of others alone, and tells the cluster
whether its own disk is there and may be unplugged.  dfs.client.backup.disk stores the files.
"""

import posixpath
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

from attrs import evolve

from dfs.client.backup import turns
from dfs.client.backup.disk.drives import Drives
from dfs.client.backup.disk.volume import DiskAway, Mark, Unplugged, holding, is_marked
from dfs.client.backup.options import POLL_INTERVAL, Setup, is_directory
from dfs.client.backup.target.catalog import owner_of
from dfs.client.backup.target.descent import check_descent
from dfs.client.backup.target.locations import Location, directory_of, directory_service, open_location
from dfs.client.backup.target.state import IsRepository, OtherKey, State, StateEncrypted
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, DFSError, PermissionDenied
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.file_systems import Durability, is_within, risk_of
from dfs.protocol.messages import DiskInfo, Mirror, MirrorTarget, RemovableState
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import CommandFailed

type LoadState = Callable[[Location], Awaitable[State | None]]
"""Reads whose backup lies at a target, if it has the mirror's format."""


class OtherDisk(Unplugged):
    """The disk with the mark ``folder_id`` is mounted in the place of the mirror's own."""

    folder_id = ""


def _other_disk(mark: Mark, message: str, name: str) -> OtherDisk:
    error = OtherDisk(message, f"plug the disk of {name} in")
    error.folder_id = mark.id
    return error


async def prepare(setup: Setup, client: BaseClient, path: str, is_trial: bool = False) -> tuple[bool, str]:
    """Make a folder ready for a mirror.  Returns whether it was ready, and a warning or "".  Raises CommandFailed.

    :param is_trial: only test that this could be done.
    """
    disks: list[DiskInfo] = []
    with suppress(PermissionDenied):  # only an admin may see them
        disks = [node.disk for node in await client.operator.nodes() if node.disk]
    async with directory_service(setup, path) as service:
        warning = await service.run(_objection, setup.drives, service.url, disks)
        return await service.prepare(is_trial), warning


async def note_shared_disk(client: BaseClient, name: str, location: Location) -> None:
    """Tell the cluster whether a mirror's target is a folder on one of the cluster's own disks."""
    with suppress(PermissionDenied):  # only an admin may see the disks
        is_shared = False
        if service := directory_of(location):
            disks = [node.disk for node in await client.operator.nodes() if node.disk]
            is_shared = await service.run(_is_on_one_of, location.setup.drives, service.url, disks)
        if (found := await client.mirrors.find(name)).details.shares_disk != is_shared:
            await client.mirrors.note_shared_disk(found.mirror, is_shared)


def _is_on_one_of(drives: Drives, path: str, disks: list[DiskInfo]) -> bool:
    device = _device_of(drives, path)
    return device is not None and any(each.device == device == _device_of(drives, each.folder) for each in disks)


async def check_mounted(setup: Setup, path: str) -> None:
    """Raises CommandFailed if a folder that has held a backup is now an ordinary one of the system's disk."""
    drives = setup.drives
    async with directory_service(setup, path) as service:
        if (await service.run(drives.mount_of, path)).point == "/" and not await service.run(is_marked, drives, path):
            raise CommandFailed(f"no disk is mounted at {path}", "mount it, or choose another folder")


def _device_of(drives: Drives, path: str) -> int | None:
    """The device of a directory of this machine, or None if there is no such directory."""
    try:
        with holding(drives, path) as held:
            return held.disk.stat(held.path).device
    except DiskError:
        return None


def _served_folder(drives: Drives, folder: str) -> str:
    """The disk of `dfs serve` that a server's folder lies in, or else that folder."""
    parent = posixpath.dirname(folder)
    with suppress(DiskError), holding(drives, parent) as held:
        if held.disk.exists(f"{held.path}/{DISK_FILE}"):
            return parent
    return folder


def _objection(drives: Drives, path: str, disks: list[DiskInfo]) -> str:
    """Say why a folder is a poor backup, or return "".  Raises CommandFailed if it belongs to a server.  Blocks."""
    device = _device_of(drives, path)
    if device is None:
        device = _device_of(drives, posixpath.dirname(path))
    shared = [
        _served_folder(drives, each.folder)
        for each in disks
        if each.device == device == _device_of(drives, each.folder)
    ]
    if inside := next((each for each in shared if is_within(path, each)), ""):
        raise CommandFailed(
            f"{path} lies in {inside}, where the cluster keeps its own data", "choose a folder on another disk"
        )
    if shared:
        return f"{path} is on the same disk as {shared[0]}, so both are lost together. Choose a folder on another disk."

    with suppress(NotFound):
        mount = drives.mount_of(path)
        if (risk := risk_of(mount)) and risk.durability is Durability.TRANSIENT:
            return f"{path} is on {risk.description}."
        if mount.point == "/":
            todo = "mount it first. If the mirror was added already, remove the mirror and add it again"
            return f"{path} is on the system's disk. If another disk belongs there, {todo}."
    return ""


async def check_turn(location: Location, client: BaseClient, name: str) -> None:
    """Raises OtherDisk if a location lies on the disk of a mirror that takes turns with the mirror ``name``."""
    target = (await client.mirrors.find(name)).details.target
    service = directory_of(location)
    if target is None or service is None or service.url != target.address:
        return
    mark = await service.present_mark()
    holder = turns.mirror_of_disk(await client.mirrors.records(), target, mark.id)
    if holder not in ("", name):
        raise _other_disk(mark, f"{target.address} has the disk of the mirror {holder}", name)


async def _check_disk(location: Location, client: BaseClient, mirror: Mirror, mark: Mark, load: LoadState) -> None:
    """Raises DiskAway unless the disk at a stored folder is the one that was prepared, or has this mirror's copy.

    A folder that was prepared before its disk was mounted leaves a copy in the mount point.  That one gets no turn.
    """
    stored = location.setup.stored
    service = directory_of(location)
    assert stored is not None and service is not None
    drives = location.setup.drives
    path = service.url
    in_mount_point = DiskAway(f"{path} is on the system's disk now; mount the backup's disk there")
    if await service.run(drives.lacks_its_disk, path):
        raise in_mount_point
    if mark.id == stored.folder_id:
        return

    await check_turn(location, client, mirror.name)
    if (await service.run(drives.mount_of, path)).point == "/":
        raise in_mount_point
    state = None
    with suppress(OtherKey, StateEncrypted, IsRepository):
        state = await load(location)
    cluster = (await client.status()).cluster_id.hex()
    if state is None or (state.cluster, state.name) != (cluster, mirror.name):
        raise _other_disk(mark, f"{path} is on a disk that does not have this backup", mirror.name)

    # Up to 0.7.0, disks that took turns shared one mirror.  Only its record can end the deletes that it holds.
    if mark.id and state.position < mirror.position and not mirror.report.held_deletes:
        await check_descent(client, mirror.name, state)  # a take-over would skip this
        await _split_off(client, mirror, evolve(stored, folder_id=mark.id, former_owner=owner_of(state)))
        await check_turn(location, client, mirror.name)


async def _split_off(client: BaseClient, mirror: Mirror, target: MirrorTarget) -> None:
    """Give a disk that shares this mirror with another a mirror of its own, which takes its copy over.  The disks go on
    sharing if the cluster has as many mirrors as it may.
    """
    name = turns.next_name(await client.mirrors.records(), mirror.name)
    with suppress(BadRequest):
        await client.mirrors.add_disk(name, mirror.name, target)


@asynccontextmanager
async def _open_disk(setup: Setup, target: str, mark: Mark | None, writes: bool) -> AsyncIterator[Location]:
    """Open a target.  If it is a folder, only the disk with this mark is used."""
    async with open_location(setup, target, writes) as location:
        if mark is not None and (service := directory_of(location)):
            service.expect(mark)
        yield location


@asynccontextmanager
async def open_target(
    setup: Setup, client: BaseClient, mirror: Mirror, target: str, load: LoadState
) -> AsyncIterator[Location]:
    """Open a mirror's target for writing.  A disk is only read until it is known to be the mirror's.  Raises DiskAway
    if it is not.
    """
    mark = None
    if is_directory(target):
        async with directory_service(setup, target) as service:
            mark = await service.present_mark()
        if setup.stored is not None:
            async with _open_disk(setup, target, mark, writes=False) as location:
                await _check_disk(location, client, mirror, mark, load)
    async with _open_disk(setup, target, mark, writes=True) as location:
        yield location


async def wait_for_disk(setup: Setup, path: str, absence: DiskAway, seconds: float) -> None:
    """Wait until a disk is mounted that may be the mirror's, or the seconds have passed.  Meanwhile the cluster is
    asked nothing.
    """
    reactor = setup.runtime.reactor
    end = reactor.seconds() + seconds
    refused = absence.folder_id if isinstance(absence, OtherDisk) else None
    async with directory_service(setup, path) as service:
        while reactor.seconds() < end:
            with suppress(DFSError):
                if (await service.present_mark()).id != refused:
                    return
            await pause(reactor, POLL_INTERVAL)


def _state_at_rest(drives: Drives, path: str) -> RemovableState:
    """The state of a folder's disk while nothing is written.  The system's disk is never safe to unplug.  Blocks."""
    with suppress(DiskError):  # only another disk can be so broken that its mount is not found
        if drives.mount_of(path).point == "/":
            return RemovableState.UNKNOWN
    return RemovableState.SAFE_TO_UNPLUG


class DiskNotes:
    """Watches the target's disk, and tells the cluster when its state changes.  For other targets it does nothing."""

    def __init__(self, has_disk: bool) -> None:
        self._has_disk = has_disk
        self._told: RemovableState | None = None

    async def _tell(self, client: BaseClient, mirror: Mirror, state: RemovableState) -> None:
        if self._has_disk and state is not self._told:
            self._told = None  # if the answer is lost, either may hold
            await client.mirrors.note(mirror, disk=state)
            self._told = state

    async def begin_round(self, client: BaseClient, mirror: Mirror) -> None:
        await self._tell(client, mirror, RemovableState.WRITING)

    async def rest(self, client: BaseClient, mirror: Mirror, location: Location) -> None:
        """Let go of the disk between two rounds.  Raises DiskAway if it has gone."""
        if service := directory_of(location):
            await service.let_go()
            await service.check_present()
            await self._tell(client, mirror, await service.run(_state_at_rest, location.setup.drives, service.url))

    async def pause(self, location: Location, seconds: float) -> None:
        """Wait between two looks for changes.  Raises DiskAway as soon as the disk has gone."""
        reactor = location.setup.runtime.reactor
        service = directory_of(location)
        while service is not None and seconds > POLL_INTERVAL:
            await pause(reactor, POLL_INTERVAL)
            await service.check_present()
            seconds -= POLL_INTERVAL
        await pause(reactor, seconds)

    async def fail(self, setup: Setup, client: BaseClient, mirror: Mirror, target: str, error: Exception) -> None:
        """Call this once the location is closed."""
        if isinstance(error, DiskAway):
            await self._tell(client, mirror, RemovableState.ABSENT)
        elif self._has_disk:
            async with directory_service(setup, target) as service:
                state = await service.run(_state_at_rest, setup.drives, service.url)
            await self._tell(client, mirror, state)
