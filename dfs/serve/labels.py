"""Builds the reports in which a machine describes its disks and unused folders to the cluster, for `dfs status`."""

import os
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping

from dfs.disk.file_systems import is_within
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages.outages import MAX_PLACES, OutageCause, ServeLine, ServeOutage
from dfs.protocol.messages.safety import (
    MAX_LABEL,
    MAX_LABELS,
    MAX_SUPERSEDED,
    DiskLabel,
    FailedStart,
    ReportDisks,
    SupersededFolder,
    UnusedFolder,
    nothing_mounted,
)
from dfs.runtime.container import platform
from dfs.runtime.disk_names import BESIDE_MINIO
from dfs.serve import unsafe_folders
from dfs.serve.contents import FolderContents
from dfs.serve.folder_trouble import ON_HOST, Cause, Trouble
from dfs.serve.forks.set_aside import KeptFolder, Standing
from dfs.serve.machine import Machine
from dfs.serve.servers import GATEWAY, Servers
from dfs.serve.volumes import goes_with_container

KEPT = "holds old metadata that dfs has set aside. It may have changes that the cluster lacks"
KEPT_CLONE = "Do not erase it yet: it may hold the only copy of some files"
TRY_CLONE = (
    "dfs has not compared the two. If files are missing or cannot be read, keep both, "
    "and follow `dfs manual recovery a-disk-and-its-clone`"
)


def report(
    machine: Machine,
    unfit: Mapping[str, str] = frozendict(),
    kept: Collection[KeptFolder] = (),
    shortage: str = "",
) -> ReportDisks:
    """Build the report of this machine's present and absent disks, and of the folders that it does not use.

    :param unfit: see MetadataDisks.
    :param shortage: see ReportDisks.
    """
    found = {record.name: disk.contents for disk, record in machine.in_use() if disk.contents and disk.is_present}
    drives = unsafe_folders.drive_names({name: seen.file_system for name, seen in found.items()})
    present = [_label(name, seen, drives[name], machine.name) for name, seen in found.items()]
    absent = [DiskLabel(name, text(known.path), machine=machine.name) for name, known in machine.absent().items()]

    doubtful = (folder for folder in kept if folder.standing is Standing.DOUBTFUL)
    unused = [
        *_unused_folders(machine, kept),
        *(_folder(each.path, f"{each.path} {KEPT}", is_set_aside=True) for each in doubtful),
        *(_folder(path, f"{path} {why}") for path, why in unfit.items()),
        *_exposed_folders(machine),
        *(_folder(path, message) for path, message in _passed_over(machine)),
    ]
    return ReportDisks(
        host=machine.shown_host,
        present=tuple(present[:MAX_LABELS]),
        absent=tuple(absent[:MAX_LABELS]),
        unused=tuple(unused[:MAX_LABELS]),
        shortage=shortage,
    )


def superseded(machine: Machine, kept: Collection[KeptFolder]) -> tuple[SupersededFolder, ...]:
    """List the folders of former members whose changes the cluster has.  Nothing needs them, but only the owner may
    delete them.
    """
    folders = [folder for folder in kept if folder.standing is Standing.SUPERSEDED][:MAX_SUPERSEDED]
    return tuple(SupersededFolder(machine.shown_host, text(each.path), each.length) for each in folders)


def outage(machine: Machine, cause: OutageCause, places: Iterable[str] = (), notes: Iterable[str] = ()) -> ServeOutage:
    """Describe an outage: its cause, this machine's command line, and a note for each folder that is not used."""
    options = machine.options
    line = ServeLine(
        machine=machine.name,
        disks=tuple(map(text, options.paths[:MAX_LABELS])),
        metadata=text(options.metadata),
        disk_key_file=text(options.disk_keys.path) if options.disk_keys else "",
        platform=platform(),
    )
    inspected = (disk for disk in machine.disks if (disk.contents or disk.problem) and not machine.is_unplugged(disk))
    troubles = [_why_unused(disk.path, trouble, False) for disk in inspected if (trouble := machine.trouble(disk))]
    return ServeOutage(cause.value, machine.shown_host, line, texts(places), notes=messages([*troubles, *notes]))


def texts(places: Iterable[str]) -> tuple[str, ...]:
    """Drop duplicates, and cut the texts and their number to fit a ServeOutage."""
    return tuple(dict.fromkeys(map(text, places)))[:MAX_PLACES]


def messages(notes: Iterable[str]) -> tuple[str, ...]:
    """Cut the messages and their number to fit a ServeOutage."""
    return tuple(text(note, MAX_MESSAGE_TEXT) for note in notes)[:MAX_PLACES]


def unsafe(machine: Machine) -> tuple[UnusedFolder, ...]:
    """The disks in use whose file system does not keep what was synced."""
    in_use = [disk.contents for disk, _ in machine.in_use() if disk.contents and disk.is_present]
    return tuple(
        _folder(seen.path, f"{seen.path} {unsafe_folders.message(seen.path, seen.file_system, is_in_use=True)}")
        for seen in in_use[:MAX_LABELS]
        if seen.file_system.is_unsafe
    )


def failed_starts(machine: Machine, servers: Servers) -> tuple[FailedStart, ...]:
    """The servers that cannot start, with their reasons.  Those of a disk that is gone are left out."""
    found = []
    for disk, record in machine.in_use():
        for name, role in (record.name, "chunk server"), (record.member, "metadata server"):
            if disk.is_present and (reason := servers.failure(name)):
                reason = "the disk is mounted read-only" if disk.is_read_only else reason
                sentence = f"The {role} on {disk.path} cannot start: {reason}"
                found.append(FailedStart(name, text(sentence, MAX_MESSAGE_TEXT), disk.is_read_only))
    if reason := servers.failure(GATEWAY):
        sentence = f"The gateway on {machine.name} cannot start: {reason}"
        found.append(FailedStart(servers.gateway_name, text(sentence, MAX_MESSAGE_TEXT)))
    return tuple(found[:MAX_LABELS])


def _folder(path: str, message: str, is_set_aside: bool = False, is_exposed: bool = False) -> UnusedFolder:
    return UnusedFolder(text(path), text(message, MAX_MESSAGE_TEXT), is_set_aside, is_exposed)


def _unused_folders(machine: Machine, kept: Collection[KeptFolder]) -> Iterator[UnusedFolder]:
    kept_clones = {folder.path for folder in kept if folder.standing is Standing.DOUBTFUL_CLONE}
    for disk in machine.disks:
        if disk.saved is not None and disk.saved.has_chunks and not disk.is_being_renamed:
            continue  # its chunk server tells what is wrong
        seen = disk.contents
        trouble = machine.trouble(disk)
        if seen is None or trouble is None or (seen.record and seen.record.is_retired) or machine.is_unplugged(disk):
            continue
        is_kept = seen.path in kept_clones
        message = _why_unused(seen.path, trouble, is_kept)
        if is_kept and seen.has_metadata:
            message += ", which `dfs serve --read-only` shows"
        if trouble.cause is Cause.CLONE:  # either may have pieces that the other lacks, even without a fork
            message += f". {TRY_CLONE}"
        yield _folder(seen.path, message)


def _why_unused(path: str, trouble: Trouble, is_kept: bool) -> str:
    """Return the message that says why a folder is not used.  It does not suggest --any-folder, which in a running
    cluster would fill the system's disk in the place of a lost one.
    """
    if is_kept:
        return f"{trouble.message(path)}. {KEPT_CLONE}"
    if trouble.cause is Cause.UNMOUNTED_ON_HOST:
        return f"{path} {ON_HOST}"
    if trouble.cause in (Cause.MISSING, Cause.UNMOUNTED):
        return nothing_mounted(path)
    if trouble.cause is Cause.UNSAFE:
        return f"{path} {trouble.detail}"
    return trouble.message(path)


def _exposed_folders(machine: Machine) -> Iterator[UnusedFolder]:
    for disk, _ in machine.in_use():
        seen = disk.contents
        if seen and seen.record and seen.folder and seen.folder.minio_drive:
            yield _folder(seen.path, _exposed(seen.path, seen.folder.minio_drive), is_exposed=True)


def transient(machine: Machine) -> list[str]:
    """The disks in use that are deleted with the container."""
    seen = [disk.contents for disk, _ in machine.in_use() if disk.contents]
    return [each.path for each in seen if goes_with_container(each.file_system)]


def _passed_over(machine: Machine) -> Iterator[tuple[str, str]]:
    """Yield the container's volumes that are not served, each with a message, if an earlier start has put the files
    where they are deleted with the container.
    """
    for path in transient(machine)[:1]:
        for volume in machine.volumes:
            if not any(is_within(disk.path, volume) for disk in machine.disks):
                why = f"the volume {volume} is not served, and the files in {path} will be deleted with the container"
                yield volume, f"{why}: move them as `dfs manual containers files-that-go-with-the-container` shows"


def _exposed(path: str, drive: str) -> str:
    hidden = os.path.join(drive, BESIDE_MINIO)
    command = shlex.join(["mv", "-T", path, hidden])
    steps = f"stop dfs, run `{command}`, and start dfs with {hidden} in its place"
    return f"MinIO can erase {path}, which it takes for a bucket: {steps}"


def _label(name: str, seen: FolderContents, drive: str, machine: str) -> DiskLabel:
    model, serial, is_rotational = seen.hardware
    path = text(seen.path)
    return DiskLabel(name, path, text(drive), text(model), text(serial), text(machine), is_rotational)


def text(value: str, limit: int = MAX_LABEL) -> str:
    """Cut a text to ``limit`` bytes of UTF-8, so that it fits a message on the wire.  Bytes of a path that are not
    UTF-8 are escaped.
    """
    return value.encode(errors="backslashreplace")[:limit].decode(errors="ignore")
