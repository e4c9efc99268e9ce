"""All chunks of a survey, counted by how many losses they survive.  Pure.

The *margin* of a chunk is the number of lost disks at which it becomes unreadable.  It is 3 for three copies and for
the code 4+2, 1 for a single copy, and 0 for a chunk that cannot be read.  So copies and shards have one measure.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Sequence

from attrs import frozen

from dfs.client.admin.survey import Part
from dfs.gateway.console.cluster.layout import Disk, Layout
from dfs.protocol.messages import SurveyedChunk
from dfs.protocol.redundancy import Scheme


def margin(scheme: Scheme, pieces: int) -> int:
    return max(0, scheme.tolerance(pieces) + 1)


@frozen
class Group:
    """Chunks that are equally safe.  ``left`` of their pieces are not lost, and ``sure`` ones not in doubt either."""

    scheme: Scheme
    left: int
    sure: int


def _most_in_one(places: Iterable[set[Hashable]]) -> int:
    """The most pieces that one place takes with it.  A piece in two places is lost with neither."""
    return max(Counter(place for each in places if len(each) == 1 for place in each).values(), default=0)


class Census:
    """:param without: disks to count as lost, for "what if".

    :ivar chunks: how many are in each group.
    :ivar files: how many have each margin, which is that of their weakest chunk.  Empty files are left out.
    :ivar files_on_one_drive: how many would be lost with a single drive.
    :ivar files_on_one_machine: the same for a machine.
    """

    def __init__(self, layout: Layout, without: Collection[Disk] = ()) -> None:
        self._disks = {disk.name: disk for disk in layout.disks if not disk.is_lost and disk not in without}
        self.chunks: Counter[Group] = Counter()
        self.files: Counter[int] = Counter()
        self.files_on_one_drive = self.files_on_one_machine = 0
        self._margins: set[int] = set()  # this and the next two describe the file that is being read
        self._needs_drive = self._needs_machine = False

    @property
    def has_shards(self) -> bool:
        return any(group.scheme.is_coded for group in self.chunks)

    def take(self, part: Part) -> None:
        for chunk in part.chunks:
            self._take_chunk(part.scheme(chunk), self._pieces(part, chunk))
        if part.last and self._margins:
            self.files[min(self._margins)] += 1
            self.files_on_one_drive += self._needs_drive
            self.files_on_one_machine += self._needs_machine
            self._margins, self._needs_drive, self._needs_machine = set(), False, False

    def _pieces(self, part: Part, chunk: SurveyedChunk) -> list[list[Disk]]:
        """The disks that hold each copy or shard that is left."""

        def holders(stored: SurveyedChunk) -> list[Disk]:
            return [self._disks[node.name] for node in part.readable(stored) if node.name in self._disks]

        if chunk.stripe is None:
            return [[disk] for disk in holders(chunk)]
        return [disks for disks in map(holders, part.stored(chunk)) if disks]

    def _take_chunk(self, scheme: Scheme, pieces: Sequence[Sequence[Disk]]) -> None:
        left = min(len(pieces), scheme.pieces)  # a chunk that is being moved has one more
        sure = min(left, sum(not all(disk.is_in_doubt for disk in disks) for disks in pieces))
        self.chunks[Group(scheme, left, sure)] += 1
        self._margins.add(margin(scheme, left))
        spare = scheme.tolerance(len(pieces))
        self._needs_drive |= _most_in_one({disk.drive for disk in disks} for disks in pieces) > spare
        self._needs_machine |= _most_in_one({disk.host for disk in disks} for disks in pieces) > spare
