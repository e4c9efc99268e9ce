"""Decides whether an import fits into the free space of the disks, which MinIO may share.  Pure.

All sizes are bytes on the disks, with copies and parity, unless a name says otherwise.
"""

import json
import os
from collections.abc import Sequence

from attrs import define, evolve, frozen

from dfs.client.errors import ClusterFull
from dfs.client.importing.listing import BadAnswer
from dfs.disk.watermarks import watermarks_of
from dfs.health import Health, Problem, ProblemKind, Tone
from dfs.health.capacity import fitting
from dfs.health.layout import Disk
from dfs.protocol.redundancy import MAX_DATA, Scheme
from dfs.protocol.values import PIECE
from dfs.runtime.disk_names import BESIDE_MINIO
from dfs.runtime.units import format_size

KEPT_PART = 50
"""One part in so many of each disk is left to the source, whose applications may still write there."""

SLACK_PART = 16  # dfs and MinIO may differ by one part in so many about the space of one disk
MAX_CHOSEN_PARITY = 2
TOO_FULL = "add a disk, and run this again; do not delete objects at the source to make room"
RISKS = (
    ProblemKind.EXPOSED_FOLDER,
    ProblemKind.UNSAFE_FOLDER,
    ProblemKind.FORKED,
    ProblemKind.READ_ONLY,
    ProblemKind.DISK,
    ProblemKind.MEMBER,
)


def obstacle(health: Health) -> Problem | None:
    """The first problem of the cluster that forbids a move to erase at the source, or None.  Full disks do not count,
    because they are normal in a move.
    """
    grave = (each for each in health.problems if each.kind in RISKS or each.tone is Tone.MISSING)
    return next((each for each in grave if each.kind is not ProblemKind.FULL), None)


def cost_of(size: int, scheme: Scheme) -> int:
    """The bytes that a file of ``size`` bytes takes on the disks, with copies or parity.  Small files are never
    coded."""
    return int(size * (scheme.overhead if size > PIECE else scheme.written_copies))


@define
class Reclaimable:
    """The bytes that MinIO frees on all its drives in a move.  ``at_once`` is the part of the names that need no copy
    first.
    """

    total: int = 0
    at_once: int = 0


@frozen
class Drives:
    """MinIO's drives, each as its size and its free bytes.  Its objects survive the loss of ``parity`` of them."""

    spaces: tuple[tuple[int, int], ...] = ()
    parity: int = 0
    per_set: int = 1

    @classmethod
    def parse(cls, info: bytes) -> Drives:
        """Read the answer to MinIO's ``admin/v3/info``.  Raises BadAnswer."""
        try:
            found = json.loads(info)
            drives = [drive for server in found["servers"] for drive in server["drives"]]
            spaces = tuple((int(each.get("totalspace", 0)), int(each.get("availspace", 0))) for each in drives)
            parity = max(0, int(found["backend"].get("standardSCParity") or 0))
            per_set = int((found["backend"].get("totalDrivesPerSet") or [len(drives)])[0])
            return cls(spaces, parity, max(per_set, parity + 1))
        except ValueError, TypeError, LookupError, AttributeError, OverflowError, RecursionError:
            raise BadAnswer("the source does not describe its drives as MinIO does") from None

    def has(self, disk: Disk) -> bool:
        """Whether a disk of dfs is one of MinIO's drives.  Containers hide the paths, so equal size and free space
        count as a match too.
        """
        free = disk.free + watermarks_of(disk.size).uploads
        slack = disk.size // SLACK_PART
        is_alike = any(abs(size - disk.size) <= slack and abs(left - free) <= slack for size, left in self.spaces)
        return is_alike or os.path.basename(disk.path).startswith(BESIDE_MINIO)

    @property
    def scheme(self) -> Scheme:
        """The redundancy of dfs that is nearest to MinIO's, with a parity of at most MAX_CHOSEN_PARITY."""
        parity = min(self.parity, MAX_CHOSEN_PARITY)
        return Scheme(min(self.per_set - parity, MAX_DATA), parity)

    def share(self, size: int) -> int:
        """The part of ``size`` bytes that lies on each drive, if they are spread over all."""
        return size // max(1, len(self.spaces))


@frozen
class Space:
    """The free space of the cluster: its working disks, and the scheme of new files in a folder without a setting."""

    disks: Sequence[Disk]
    scheme: Scheme

    @classmethod
    def of(cls, health: Health) -> Space | None:
        """Read the free space from the cluster's health.  None while a new leader has not heard from all disks."""
        if health.room is None or not health.layout.has_all_reports:
            return None
        return cls([disk for disk in health.layout.disks if disk.is_working], health.room.written)

    def beside(self, drives: Drives) -> Space:
        """A copy in which no disk that MinIO shares has more free space than MinIO sees. dfs seldom measures a disk
        that it does not write to, so it may not know yet what others have stored there.
        """

        def measured(disk: Disk) -> Disk:
            alike = [left for size, left in drives.spaces if abs(size - disk.size) <= disk.size // SLACK_PART]
            if not (alike and drives.has(disk)):
                return disk
            return evolve(disk, free=min(disk.free, max(0, max(alike) - watermarks_of(disk.size).uploads)))

        return evolve(self, disks=[measured(disk) for disk in self.disks])

    def available(self, drives: Drives | None = None, freed: int = 0) -> int:
        """The bytes that an import may take, once MinIO has freed ``freed`` bytes on its ``drives``."""

        def free(disk: Disk) -> int:
            of_others = max(0, disk.size - disk.free - disk.used)
            gain = min(drives.share(freed), of_others) if drives and drives.has(disk) else 0
            return disk.free + gain - max(0, disk.size // KEPT_PART - watermarks_of(disk.size).uploads)

        return self._fitting([free(disk) for disk in self.disks])

    def has_too_few_drives(self, drives: Drives) -> bool:
        """Whether the folders of dfs lie on too few drives to survive as many losses as MinIO does.  If they all lie on
        MinIO's own drives, nothing is lost.
        """
        is_few = len({disk.drive for disk in self.disks}) <= drives.scheme.parity
        return is_few and not all(drives.has(disk) for disk in self.disks)

    def keeps_trash(self, cost: int) -> bool:
        """Whether the trash would still have free space after ``cost`` more bytes were stored."""
        watermarks = [watermarks_of(disk.size) for disk in self.disks]
        free = [disk.free - (mark.quarantine - mark.uploads) for disk, mark in zip(self.disks, watermarks, strict=True)]
        return cost < self._fitting(free)

    def check_copy(self, cost: int) -> None:
        """Raises ClusterFull unless ``cost`` bytes fit while the source keeps all its objects."""
        if cost > (available := self.available()):
            hint = f"if MinIO is on these disks, add --move; or {TOO_FULL}"
            raise ClusterFull(f"the copy does not fit: {self.lack(cost, available)}", hint)

    def check_move(self, drives: Drives, cost: int, at_once: int, reclaimable: Reclaimable) -> None:
        """Raises ClusterFull unless a move has enough free space from its beginning to its end.

        :param at_once: what has to fit before more is erased than the names that need no copy.
        """
        if cost <= self.available():
            return
        if at_once > (available := self.available(drives, reclaimable.at_once)):
            message = f"the largest object and all that is locked must fit twice: {self.lack(at_once, available)}"
            hint = "add a disk; or finish the move of another bucket, and wait five minutes for MinIO to free its space"
            raise ClusterFull(message, hint)
        if cost > (available := self.available(drives, reclaimable.total)):
            hint = "add a disk"
            if drives.parity and self.scheme.overhead > drives.scheme.overhead:
                hint += f", or take MinIO's scheme with `dfs redundancy {drives.scheme.word}`"
            hint += ". If these buckets take more on MinIO's drives, as `du` shows, say how much with --reclaimable"
            freed = f"the {format_size(reclaimable.total)} that MinIO is sure to free"
            raise ClusterFull(f"it does not fit even with {freed}: {self.lack(cost, available)}", hint)

    def lack(self, cost: int, available: int) -> str:
        return f"with its redundancy it takes {format_size(cost)}, and there is room for {format_size(available)}"

    def _fitting(self, free: Sequence[int]) -> int:
        disks = [evolve(disk, free=max(0, each)) for disk, each in zip(self.disks, free, strict=True)]
        return int(fitting(self.scheme, disks) * self.scheme.overhead) if disks else 0
