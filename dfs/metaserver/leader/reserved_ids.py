"""Hands out the file ids that this leader has reserved to small uploads, and remembers those (doc/adr/reserved-ids.md).
Pure.

Safety rests on the tables alone (dfs.metaserver.apply.files.ranges).  An upload that is forgotten here cannot be
committed, and its writer begins again.  Times are cluster time in ms.
"""

from collections import OrderedDict, deque
from collections.abc import Iterable

from attrs import define

from dfs.metaserver.apply.answers import RangeReserved
from dfs.metaserver.apply.commands import CloseRange, ReservedUpload
from dfs.metaserver.tables.records import RANGE_IDS
from dfs.protocol.values import FileId, Generation

MAX_PENDING = 4096  # uploads between grant and commit; beyond it the oldest is forgotten


@define
class _Range:
    reserved: RangeReserved
    until_ms: int
    next: int = 0
    granted: int = 0


class ReservedIds:
    """
    The ranges of file ids that this leader has reserved.

    :param lease_ms: for how long ids are taken from a range, and how long its writers are waited for after that.
    """

    def __init__(self, lease_ms: int) -> None:
        self._lease_ms = lease_ms
        self._ranges: deque[_Range] = deque()
        self._pending: OrderedDict[int, ReservedUpload] = OrderedDict()

    def add(self, reserved: RangeReserved, now_ms: int) -> None:
        """Add a newly reserved range, from which all further ids are taken."""
        self._ranges.append(_Range(reserved, now_ms + self._lease_ms))

    def take(self, count: int, above: int, now_ms: int) -> list[tuple[FileId, Generation]]:
        """Take ``count`` ids above ``above``, each with its generation.  Returns none if a new range is needed."""
        if not self._ranges:
            return []
        current = self._ranges[-1]
        first = current.reserved.first
        generation = current.reserved.generation
        start = max(current.next, (above - first + 1) // 2)
        if start + count > RANGE_IDS or now_ms >= current.until_ms:
            return []
        current.next = start + count
        current.granted += count
        return [(FileId(first + 2 * at + 1), Generation(generation + at)) for at in range(start, start + count)]

    def next_to_close(self, now_ms: int) -> CloseRange | None:
        """Forget the oldest range once its writers have had their time, and return the command that closes it."""
        if not self._ranges or now_ms < self._ranges[0].until_ms + self._lease_ms:
            return None
        oldest = self._ranges.popleft()
        return CloseRange(oldest.reserved.first, oldest.granted)

    def remember(self, upload: ReservedUpload) -> None:
        """Remember a granted upload until its commit."""
        self._pending[upload.file_id] = upload
        if len(self._pending) > MAX_PENDING:
            self.forget(next(iter(self._pending)))

    def pending(self, ids: Iterable[int]) -> tuple[ReservedUpload, ...]:
        """The uploads among ``ids`` that wait for their commit."""
        return tuple([self._pending[file_id] for file_id in ids if file_id in self._pending])

    def forget(self, file_id: int) -> None:
        """Forget an id whose upload was committed or abandoned."""
        self._pending.pop(file_id, None)
