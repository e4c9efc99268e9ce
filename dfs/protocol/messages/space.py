"""Messages that say what uses the space of the disks, and what would free it (doc/adr/disk-space.md)."""

import enum
import shlex
from typing import Annotated

from dfs.codec.fields import U8, U32, U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_6, LEVEL_11
from dfs.protocol.messages.health import MAX_FOLDER
from dfs.protocol.values import Name, NodeName
from dfs.runtime.units import format_size

MAX_FILLED = 64
FILLED_IN_A_HINT = 4
MAX_TRASHED_NAMES = 16
SPARED_MS = 600_000  # a file stays in the trash for so long, however many are there


class Remedy(enum.IntEnum):
    """The step that would free the most space on full disks."""

    DELETE_FILES = 0  # nothing else is worth it
    EMPTY_TRASH = 1
    END_UPLOADS = 2
    DROP_HISTORY = 3
    DROP_VERSIONS = 4
    REMOVE_OTHER_FILES = 5
    ASK_ADMIN = 6  # the reader may not take the step, and perhaps may not see its folder
    FREE_MEMBER = 7  # a metadata member lacks space that no deleted file would give it
    REMOVE_MIRROR = 8  # unless it catches up; for peers of MIRROR_ALARM_LEVEL


class TrashCause(enum.IntEnum):
    """Why deleted files end before their time."""

    DISKS = 0  # uploads or healing need their space
    TABLES = 1  # the metadata has no space for more records
    SETTING = 2  # DFS_TRASH_FILES


@record
class TrashCut:
    """A record that files were purged from the trash before their time.  So many ``files`` of the trash have ended
    early, the last of them for this ``cause``.  That is reported until the cluster time ``until_ms``: for a day, or
    until their time would have been over anyway.
    """

    cause: TrashCause
    files: U64
    until_ms: U64


@record
class TrashedName:
    """A name, and the stored bytes of its former states that only the trash holds."""

    name: Name
    bytes: U64


@record
class TrashState:
    """How full the trash is, and whether it can keep its files for their time.

    :ivar files: that it holds, with the former names of renamed and restored files.
    :ivar limit: the most that it may hold now, if there is a limit.
    :ivar threat: why some of them are about to end early.
    :ivar cut: what has ended early of late.
    """

    files: U64 = 0
    limit: U64 | None = None
    threat: TrashCause | None = None
    cut: TrashCut | None = None

    @property
    def surplus(self) -> int:
        """How many of the oldest files end once they have been in the trash for SPARED_MS."""
        return 0 if self.limit is None else max(0, self.files - self.limit)


@record
class GetSpace:
    """Ask the leader what uses the space of the disks.  It answers with SpaceUse."""


@record
class FilledDisk:
    """A disk that other programs have filled, by a server on it and the folder that its owner has named."""

    server: NodeName
    folder: Annotated[str, Text(2 * MAX_FOLDER)]


@record
class SpaceUse:
    """A breakdown of the used space, and the step that would free the most.  Sizes are stored bytes, without
    their copies and parity.  Shared bytes count once: for the files, else the versions, the snapshots, or the trash.

    :ivar snapshots: what only snapshots and windows keep.
    :ivar uploads: what unfinished uploads have stored so far.
    :ivar other: about how many bytes other programs have put on disks that are nearly full.
    :ivar remedy: what would free the most, up to ``frees`` bytes.
    :ivar place: the top folder of the remedy, or the name of its mirror.
    :ivar is_returning: space is on its way back, so uploads wait for it.
    :ivar trash_ended_ms: nobody reads it, and it only keeps its place.  TrashState tells when the trash was cut.
    :ivar may_be_locked: locks may keep what the remedy would free.  What a mirror keeps, other history may keep too.
        Such a remedy is named only if there is no other.
    :ivar filled: where the remedy is to remove the files of other programs.
    :ivar largest_in_trash: the names that add most to the trash, the largest first.  Only an admin is told.
    """

    files: U64 = 0
    trash: U64 = 0
    versions: U64 = 0
    snapshots: U64 = 0
    uploads: U64 = 0
    other: U64 = 0
    remedy: Remedy = Remedy.DELETE_FILES
    place: Annotated[str, Text(2 * MAX_FOLDER)] = ""
    frees: U64 = 0
    is_returning: bool = False
    trash_ended_ms: U64 | None = None
    may_be_locked: bool = False
    filled: Annotated[tuple[FilledDisk, ...], AtMost(MAX_FILLED), Since(LEVEL_6)] = ()
    largest_in_trash: Annotated[tuple[TrashedName, ...], AtMost(MAX_TRASHED_NAMES), Since(LEVEL_11)] = ()

    @property
    def stored(self) -> int:
        """All bytes that dfs has stored."""
        return self.files + self.trash + self.versions + self.snapshots + self.uploads

    @property
    def holders(self) -> str:
        """The breakdown as a text such as "files 1.2 GiB, trash 80.0 MiB", the largest first."""
        sizes = {
            "files": self.files,
            "trash": self.trash,
            "versions": self.versions,
            "snapshots": self.snapshots,
            "unfinished uploads": self.uploads,
            "other programs": self.other,
        }
        names = sorted((name for name, size in sizes.items() if size or name == "files"), key=lambda name: -sizes[name])
        return ", ".join(f"{name} {format_size(sizes[name])}" for name in names)

    @property
    def command(self) -> str:
        """The dfs command that carries the remedy out, or "" if there is none."""
        folder = shlex.quote(self.place)
        flags = "--before now --versions" if self.remedy is Remedy.DROP_VERSIONS else "--before now"
        drop = f"dfs history drop {flags} -- {folder}" if folder[0] == "-" else f"dfs history drop {folder} {flags}"
        return {
            Remedy.EMPTY_TRASH: "dfs trash empty",
            Remedy.END_UPLOADS: "dfs trash empty --uploads",
            Remedy.DROP_HISTORY: drop,
            Remedy.DROP_VERSIONS: drop,
            Remedy.REMOVE_MIRROR: f"dfs mirror remove {folder}",
        }.get(self.remedy, "")

    @property
    def gain(self) -> str:
        """The space that the remedy frees, as a text such as "up to 1.2 GiB"."""
        condition = " that no other history keeps" if self.remedy is Remedy.REMOVE_MIRROR else " that are not locked"
        return f"up to {format_size(self.frees)}{condition if self.may_be_locked else ''}"

    @property
    def advice(self) -> str:
        """The advice on how to free space, worded as the end of a message."""
        if self.remedy is Remedy.REMOVE_MIRROR:
            return f"let the mirror {self.place} catch up, which frees {self.gain}; `dfs status` says how"
        if self.command:
            return f"`{self.command}` frees {self.gain}, or add a disk"
        if self.remedy is Remedy.REMOVE_OTHER_FILES:
            return f"remove what other programs have stored outside dfs on {self._filled_disks()}, or add a disk"
        if self.remedy is Remedy.FREE_MEMBER:
            return f"remove what other programs have stored outside dfs on {self._filled_disks()}"
        if self.remedy is Remedy.ASK_ADMIN:
            return "ask an admin to run `dfs status`, which says how to free the most"
        return "add a disk, or delete files; `dfs du` shows the largest folders"

    def _filled_disks(self) -> str:
        folders = [each.folder for each in self.filled[:FILLED_IN_A_HINT]]
        folders += ["others"] * (len(self.filled) > len(folders))
        *first, last = folders or ["dfs"]
        return f"the disks of {', '.join(first)} and {last}" if first else f"the disk of {last}"


@record
class CheckRoom:
    """Ask whether a long upload will fit.  The leader answers with Done, or fails with FileTooLarge or ClusterFull."""

    name: Name
    length: U64
    replication: U8


@record
class GetFreeSpace:
    """Ask how many bytes of new files fit.  The leader answers with FreeSpace.

    :ivar name: the files' top folder, or any name in it.  "" counts the trash of all folders.
    :ivar copies: how many the writer has chosen, or 0 for the folder's redundancy.
    :ivar wanted: if fewer bytes fit, the leader finds out whether space is about to return.
    """

    name: Name
    copies: U8
    wanted: U64


@record
class FreeSpace:
    """What uploads may take now, in bytes of files.

    :ivar total: ``free``, and what is stored and would not give way.
    :ivar free: includes the trash that would give way.
    :ivar is_known: False while too few disks work for any upload, or one has not reported yet.
    :ivar is_returning: the wanted bytes do not fit, but more space is about to be free.
    """

    total: U64
    free: U64
    is_known: bool = True
    is_returning: bool = False


@record
class EndIdleUploads:
    """Give up the unfinished uploads, multipart ones too, that nobody has written to for the time of a lease.  The
    leader answers with UploadsEnded.  The request may be repeated."""


@record
class UploadsEnded:
    """How many unfinished uploads were aborted, and their bytes.  If there are ``more``, ask again."""

    count: U32
    bytes: U64
    more: bool
