"""What a machine tells the cluster about its disks and folders."""

from __future__ import annotations

import os
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping
from types import MappingProxyType

from dfs.protocol.limits import MAX_SENTENCE
from dfs.protocol.messages.safety import MAX_LABEL, MAX_LABELS, DiskLabel, ReportDisks, UnusedFolder, nothing_mounted
from dfs.runtime.local_cluster import BESIDE_MINIO
from dfs.serve.admission import MISSING, ON_HOST, UNMOUNTED, UNMOUNTED_ON_HOST
from dfs.serve.contents import FolderContents
from dfs.serve.machine import Machine
from dfs.serve.mounts import is_within
from dfs.serve.volumes import goes_with_container

KEPT = "holds metadata that the cluster went on without, so it may have changes that the cluster lacks"
KEPT_TWIN = "Do not erase it yet: it may hold the only copy of some files, which `dfs serve --read-only` shows"


def report(
    machine: Machine, too_small: Mapping[str, str] = MappingProxyType({}), kept: Iterable[str] = (),
    kept_twins: Collection[str] = (), shortage: str = "",
) -> ReportDisks:  # fmt: skip
    """What the cluster needs to name these disks, and to tell of the folders that are not used.

    :param too_small: see MetadataDisks.
    :param kept: the paths of metadata that is set aside.
    :param kept_twins: the paths of unused twins with changes that the cluster lacks.
    :param shortage: see ReportDisks.
    """
    present = [
        _label(record.name, seen, machine.name)
        for disk, record in machine.in_use()
        if (seen := disk.contents) is not None and disk.is_present
    ]
    absent = [DiskLabel(name, _text(known.path), machine=machine.name) for name, known in machine.absent().items()]
    unused = [
        UnusedFolder(_text(seen.path), _text(_unused(seen.path, complaint, seen.path in kept_twins), MAX_SENTENCE))
        for disk in machine.disks
        if disk.saved is None or not disk.saved.has_chunks  # otherwise its chunk server tells what is wrong
        if (seen := disk.contents) is not None and (complaint := machine.complaint(disk))
        if not (seen.record and seen.record.is_retired) and not machine.is_unplugged(disk)
    ]
    unused += [UnusedFolder(_text(path), _text(f"{path} {KEPT}", MAX_SENTENCE), is_set_aside=True) for path in kept]
    unused += [UnusedFolder(_text(path), _text(f"{path} {why}", MAX_SENTENCE)) for path, why in too_small.items()]
    unused += [
        UnusedFolder(_text(seen.path), _text(_exposed(seen.path, drive), MAX_SENTENCE), is_exposed=True)
        for disk, _ in machine.in_use()
        if (seen := disk.contents) and seen.record and seen.folder and (drive := seen.folder.minio_drive)
    ]
    unused += [UnusedFolder(_text(path), _text(why, MAX_SENTENCE)) for path, why in _passed_over(machine)]
    labels = tuple(present[:MAX_LABELS]), tuple(absent[:MAX_LABELS])
    return ReportDisks(machine.shown_host, *labels, tuple(unused[:MAX_LABELS]), shortage)


def transient(machine: Machine) -> list[str]:
    """The disks in use that are deleted with the container."""
    seen = [disk.contents for disk, _ in machine.in_use() if disk.contents]
    return [each.path for each in seen if goes_with_container(each.file_system)]


def _passed_over(machine: Machine) -> Iterator[tuple[str, str]]:
    """Volumes that are not named, while an earlier start has put the files where they do not last."""
    for path in transient(machine)[:1]:
        for volume in machine.volumes:
            if not any(is_within(disk.path, volume) for disk in machine.disks):
                why = f"the volume {volume} is not served, and the files in {path} will be deleted with the container"
                yield volume, f"{why}: move them as doc/containers.md shows"


def _exposed(path: str, drive: str) -> str:
    hidden = os.path.join(drive, BESIDE_MINIO)
    command = shlex.join(["mv", "-T", path, hidden])
    return f"MinIO can erase {path}, which it takes for a bucket: stop dfs, run `{command}`, and serve that folder"


def _label(name: str, seen: FolderContents, machine: str) -> DiskLabel:
    model, serial, is_rotational = seen.hardware
    path, drive = _text(seen.path), _text(seen.file_system.device)
    return DiskLabel(name, path, drive, _text(model), _text(serial), _text(machine), is_rotational)


def _text(text: str, most: int = MAX_LABEL) -> str:
    """Cut to fit a message.  Bytes of a path that are not UTF-8 are escaped."""
    return text.encode(errors="backslashreplace")[:most].decode(errors="ignore")


def _unused(path: str, complaint: str, is_kept: bool) -> str:
    """A running cluster is not told of --any-folder, which would fill the system's disk in the place of a lost one."""
    if is_kept:
        return f"{path} {complaint}. {KEPT_TWIN}"
    if complaint == UNMOUNTED_ON_HOST:
        return f"{path} {ON_HOST}"
    return nothing_mounted(path) if complaint in (MISSING, UNMOUNTED) else f"{path} {complaint}"
