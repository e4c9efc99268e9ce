"""Why a named folder is not used, or not well.  Code decides by the cause; the words are only here.  Pure."""

from __future__ import annotations

import enum

from attrs import frozen

ON_HOST = "is an empty folder of the host where a disk should be mounted: mount it, and restart the container"
ANY_FOLDER = "(--any-folder uses the folder as it is)"


class Cause(enum.Enum):
    """Each value is the end of a sentence that begins with the folder's path."""

    MISSING = "is missing: mount its disk there, or a new one"
    NO_FOLDER = "is missing, although a disk is mounted above it: if that is a new disk, create the folder with `mkdir`"
    UNMOUNTED = f"is an empty folder where a disk should be mounted: mount it {ANY_FOLDER}"
    UNMOUNTED_ON_HOST = f"{ON_HOST} {ANY_FOLDER}"
    TRANSIENT = "would be deleted with the container: name the volume {} instead"
    SAME_DEVICE = "is on the same disk as {}, so both count as one and it stays unused"
    UNSAFE = f"{{}} {ANY_FOLDER}"
    IN_POOLED_DISK = "is a part of the disk {}, whose pool shows it there: name a folder with another name"
    SILENT = "does not answer"
    UNUSABLE = "{}"
    GONE = "is gone: mount its disk again, or a new one"
    RETIRED = "was removed from the cluster: unplug it, or erase it to use it as a new disk"
    NO_KEY = "has no usable key: name another disk of its cluster as well, and the key is copied from there"
    OTHER_CLUSTER = "belongs to another cluster and is not used"
    CLONE = "holds the same disk as {} and is not used"


EMPTY_MOUNT_POINT = frozenset((Cause.UNMOUNTED, Cause.UNMOUNTED_ON_HOST))
NO_DISK_THERE = EMPTY_MOUNT_POINT | {Cause.MISSING, Cause.NO_FOLDER}


@frozen
class Trouble:
    """:ivar detail: what fills the gap in the cause's words: another path, or what the disk has said."""

    cause: Cause
    detail: str = ""

    def message(self, path: str) -> str:
        return f"{path} {self.cause.value.format(self.detail)}"
