"""Finds out which volumes of a container outlive it, and which of those may be meant for files.  Everything here
blocks.
"""

import os
import re

from dfs.disk.clutter import is_clutter
from dfs.disk.file_systems import is_within
from dfs.runtime.container import platform
from dfs.runtime.disk_names import BESIDE_MINIO, DISK_FILE
from dfs.serve import mounts
from dfs.serve.mounts import FileSystem

ANONYMOUS = re.compile(r"/[0-9a-f]{64}/_data$|/kubernetes\.io~empty-dir/")
"""The root of a volume that the engine has made for one container, or of a pod's emptyDir."""

BITNAMI = "/bitnami/minio/data"
NOT_FOR_FILES = re.compile(r"/(dev|etc|proc|root|run|sys|tmp|usr|var/(run|tmp|log))(/|$)")


def goes_with_container(found: FileSystem) -> bool:
    """Whether files on this file system are deleted with the container."""
    return bool(platform()) and (found.mount == "/" or found.is_tmpfs or ANONYMOUS.search(found.root) is not None)


def for_files() -> list[str]:
    """The mount points of this container's lasting volumes that may be meant for files.  Raises OSError."""
    if not platform():
        return []
    places = [each for each in mounts.mount_points() if not NOT_FOR_FILES.match(each)]
    return sorted(each for each in places if not goes_with_container(mounts.file_system_of(each)) and _awaits(each))


def _awaits(folder: str) -> bool:
    if is_within(BITNAMI, folder):  # a new volume above it gets the image's folders
        return True
    try:
        names = {name for name in os.listdir(folder) if not is_clutter(name)}
    except OSError:  # a single file is mounted, or the folder is of another user
        return False
    return names <= {"lost+found"} or not names.isdisjoint((DISK_FILE, BESIDE_MINIO))
