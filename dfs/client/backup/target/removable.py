"""What a mirror does besides its rounds if the target is a folder of this machine, whose disk comes and goes.

It prepares a new folder, warns of one that is a poor backup, and tells the cluster whether the disk is there and may be
unplugged.  dfs.client.backup.disk stores the files.
"""

from __future__ import annotations

import posixpath
from contextlib import suppress

from dfs.client.backup.disk.drives import Drives
from dfs.client.backup.disk.volume import DiskAway, holding, is_marked
from dfs.client.backup.options import POLL_INTERVAL, Setup
from dfs.client.backup.target.locations import Location, directory_of, directory_service
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, PermissionDenied
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.file_systems import Durability, is_within, risk_of
from dfs.protocol.errors import UnknownRequest, VersionMismatch
from dfs.protocol.messages import DiskInfo, Mirror, RemovableState
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import CommandFailed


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
    # Only an admin may see the disks, and a cluster that is being upgraded keeps no such note.
    with suppress(PermissionDenied, UnknownRequest, VersionMismatch):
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
            return f"{path} is on the system's disk. If another disk belongs there, mount it and set the target again."
    return ""


async def check_disk(location: Location, cluster: str, name: str) -> None:
    """Raises DiskAway unless the disk of a stored folder is the one that was prepared, or has the copy of the mirror
    ``name``.  So several disks can take turns, and a foreign one is waited out.

    A folder that was prepared before its disk was mounted leaves a copy in the mount point.  That one gets no turn.
    """
    stored = location.setup.stored
    if stored is None or (service := directory_of(location)) is None:
        return
    drives = location.setup.drives
    path = service.url
    in_mount_point = DiskAway(f"{path} is on the system's disk now; mount the backup's disk there")
    if await service.run(drives.lacks_its_disk, path):
        raise in_mount_point
    if (await service.mark()).id == stored.folder_id:
        return

    if (await service.run(drives.mount_of, path)).point == "/":
        raise in_mount_point
    state = await location.load()
    if state is None or (state.cluster, state.name) != (cluster, name):
        raise DiskAway(f"{path} is on a disk that does not have this backup", "plug the right one in")


async def wait_for_disk(setup: Setup, path: str, seconds: float) -> None:
    """Wait until a folder is back, or the seconds have passed.  Meanwhile the cluster is asked nothing."""
    reactor = setup.runtime.reactor
    end = reactor.seconds() + seconds
    async with directory_service(setup, path) as service:
        while reactor.seconds() < end:
            with suppress(DFSError):
                return await service.check_present()
            await pause(reactor, POLL_INTERVAL)


class DiskNotes:
    """Tells the cluster the state of the target's disk, when that changes.  For other targets it does nothing."""

    def __init__(self, is_directory: bool) -> None:
        self._is_directory = is_directory
        self._told = RemovableState.UNKNOWN

    async def _tell(self, client: BaseClient, mirror: Mirror, state: RemovableState) -> None:
        if self._is_directory and state is not self._told:
            self._told = RemovableState.UNKNOWN  # if the answer is lost, either may hold
            with suppress(UnknownRequest, VersionMismatch):  # a cluster that is being upgraded keeps no such note
                await client.mirrors.note(mirror, disk=state)
            self._told = state

    async def begin_round(self, client: BaseClient, mirror: Mirror) -> None:
        await self._tell(client, mirror, RemovableState.WRITING)

    async def rest(self, client: BaseClient, mirror: Mirror, location: Location) -> None:
        """Let go of the disk between two rounds.  Raises DiskAway if it has gone."""
        if service := directory_of(location):
            await service.let_go()
            await service.check_present()
            await self._tell(client, mirror, RemovableState.SAFE_TO_UNPLUG)

    async def fail(self, client: BaseClient, mirror: Mirror, error: Exception) -> None:
        """Call this once the location is closed."""
        is_away = isinstance(error, DiskAway)
        await self._tell(client, mirror, RemovableState.ABSENT if is_away else RemovableState.SAFE_TO_UNPLUG)
