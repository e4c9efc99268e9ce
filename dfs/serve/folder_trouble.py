"""The reasons why a named folder is not used or not well, and their messages.  Code decides by the :class:`Cause`,
never by the text.  Pure.
"""

import enum
import shlex

from attrs import frozen

ON_HOST = "is an empty folder of the host where a disk should be mounted: mount it, and restart the container"
ANY_FOLDER = "(--any-folder uses the folder as it is)"
ANY_EMPTY_FOLDER = "(--any-folder uses the folder as it is, which may fill the system's disk)"


class Cause(enum.Enum):
    """A reason why a folder is not used.  Each value is the end of a message that begins with the folder's path. {path}
    is that path, quoted for a shell.
    """

    MISSING = "is missing: mount its disk there, or a new one"
    NO_FOLDER = (
        "is missing on the disk that is mounted there: if that is a new disk, create the folder with "
        "`sudo mkdir {path}`. Otherwise mount the right disk"
    )
    UNMOUNTED = f"is an empty folder where a disk should be mounted: mount it {ANY_EMPTY_FOLDER}"
    UNMOUNTED_ON_HOST = f"{ON_HOST} {ANY_EMPTY_FOLDER}"
    TRANSIENT = "would be deleted with the container, so nothing is stored there: use the volume {} instead"
    SAME_DEVICE = "is on the same disk as {}, and is not used: give dfs only one folder on each disk"
    UNSAFE = f"{{}} {ANY_FOLDER}"
    IN_POOLED_DISK = (
        "is where the pool keeps the files of {}, which dfs already uses: leave this folder as it is, "
        "and give dfs a new one beside it, such as {path}-direct"
    )
    SILENT = "does not answer: check its disk, its cable and its mount (see `dmesg`)"
    UNUSABLE = "{}"
    GONE = "is gone: mount its disk again, or a new one"
    RETIRED = "was removed from the cluster: unplug it, or erase it to use it as a new disk"
    NO_KEY = (
        "has no usable key in cluster.key: add another disk of its cluster to the command, and dfs takes the key "
        "from there. If there is none, copy cluster.key from another machine of the cluster, or from your backup"
    )
    OTHER_CLUSTER = "belongs to another cluster and is not used: if that is the wrong disk, mount the right one"
    CLONE = "is a clone or a second mount of {} and is not used"
    NAMESAKE = "has the same name as {}, and gets a new one if it stays in the command until the cluster has settled"


EMPTY_MOUNT_POINT = frozenset((Cause.UNMOUNTED, Cause.UNMOUNTED_ON_HOST))
NO_DISK_THERE = EMPTY_MOUNT_POINT | {Cause.MISSING, Cause.NO_FOLDER}


@frozen
class Trouble:
    """Why one folder is not used or not well.

    :ivar detail: fills the gap in the cause's message: another path, or the disk's own error.
    """

    cause: Cause
    detail: str = ""

    def message(self, path: str) -> str:
        return f"{path} {self.cause.value.format(self.detail, path=shlex.quote(path))}"
