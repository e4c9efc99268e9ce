"""Computes which files would be lost with some chunk servers, for `dfs whatif`.  It changes nothing.

A lost server never comes back, nor do its disks.  Replicas on servers that are dead already do not count.
"""

from collections import Counter
from collections.abc import Callable
from itertools import combinations

from attrs import define, field, frozen

from dfs.client.admin.survey import Part
from dfs.protocol.messages import BACKUP_NAME, SurveyedNode

MAX_NAMED_FILES = 100
"""Files that are named in a report; the others are counted."""


@define
class Losses:
    """The files and chunks that losing some chunk servers would destroy or leave short of copies.

    :ivar lost: chunks (and their bytes) that could not be read any more, of those that can be read now.
    :ivar single: chunks that could not lose another copy or shard.
    :ivar to_copy: bytes of the copies to be made until each chunk that is left has its replication again.
    :ivar chunks_without_place: of those short of copies, that want more than there would be nodes.
    :ivar names: of the first files with a lost chunk.
    :ivar past_files_lost: those of ``files_lost`` that only the trash or the history keeps.  They are not named.
    """

    files_lost: int = 0
    files_single: int = 0
    chunks_lost: int = 0
    bytes_lost: int = 0
    chunks_single: int = 0
    chunks_short: int = 0
    chunks_without_place: int = 0
    to_copy: int = 0
    already_lost: int = 0
    names: list[str] = field(factory=list)
    past_files_lost: int = 0


class WhatIf:
    """Adds up the cost of losing the chunk servers for which ``loses`` is true, over a survey of all files.

    :param places: how many nodes would be left to hold copies.
    :param drains: they are emptied, not lost: they can be read until everything is copied.
    :ivar backups: the number of metadata backups; ``backups_left`` of them could still be read.
    """

    def __init__(self, loses: Callable[[SurveyedNode], bool], places: int, drains: bool = False) -> None:
        self._loses = loses
        self._places = places
        self._drains = drains
        self._file_lost = self._file_single = self._is_unreadable = False
        self.losses = Losses()
        self.backups = self.backups_left = 0

    def take(self, part: Part) -> None:
        """Add the chunks of one part of the survey to the totals."""
        losses = self.losses
        for chunk in part.chunks:
            scheme = part.scheme(chunk)
            left = part.live(chunk, self._loses)
            if scheme.tolerance(part.live(chunk)) < 0:
                self._is_unreadable = True
                losses.already_lost += 1
                continue
            if scheme.tolerance(left) < 0 and not self._drains:
                self._file_lost = True
                losses.chunks_lost += 1
                losses.bytes_lost += chunk.length
                continue
            if not scheme.is_whole(left):
                losses.chunks_short += 1
                losses.chunks_without_place += scheme.pieces > self._places
                losses.to_copy += (scheme.pieces - left) * -(-chunk.length // scheme.data)
            if scheme.tolerance(left) == 0 and not self._drains:
                losses.chunks_single += 1
                self._file_single = True
        if part.last:
            self._file_ends(part)

    def _file_ends(self, part: Part) -> None:
        losses = self.losses
        losses.files_lost += self._file_lost
        losses.files_single += self._file_single
        if self._file_lost and part.is_past:
            losses.past_files_lost += 1
        elif self._file_lost and len(losses.names) < MAX_NAMED_FILES:
            losses.names.append(part.info.name)
        if part.info.name == BACKUP_NAME:
            self.backups += 1
            self.backups_left += not (self._file_lost or self._is_unreadable)
        self._file_lost = self._file_single = self._is_unreadable = False


@frozen
class Pair:
    """Two chunk servers by their numbers, the smaller first."""

    one: int
    other: int


class AllLosses:
    """Adds up the cost of losing each chunk server alone, and each pair of them, in one pass over a survey.

    :ivar lost: chunks that the loss of a node, or of a pair, would end.
    :ivar single: chunks that the loss of a node would leave with one copy.
    :ivar bytes: that a node's loss would have to be copied.
    """

    def __init__(self) -> None:
        self.nodes: dict[int, SurveyedNode] = {}
        self.lost: Counter[int] = Counter()
        self.pairs_lost: Counter[Pair] = Counter()
        self.single: Counter[int] = Counter()
        self.bytes: Counter[int] = Counter()
        self.chunks: Counter[int] = Counter()
        self.already_lost = 0

    def take(self, part: Part) -> None:
        """Add the chunks of one part of the survey to the totals."""
        for chunk in part.chunks:
            scheme = part.scheme(chunk)
            holders = part.readable(chunk)
            self.nodes.update({node.number: node for node in holders})
            live = part.live(chunk)
            tolerance = scheme.tolerance(live)
            self.already_lost += tolerance < 0
            costs = {node.number: live - part.live(chunk, node.__eq__) if chunk.stripe else 1 for node in holders}
            for number, cost in costs.items():
                self.chunks[number] += 1
                self.bytes[number] += -(-chunk.length // scheme.data)
                self.lost[number] += cost > tolerance >= 0
                self.single[number] += cost == tolerance > 0
            for one, other in combinations(sorted(costs), 2):  # a single loss is not told again with each pair
                if max(costs[one], costs[other]) <= tolerance < costs[one] + costs[other]:
                    self.pairs_lost[Pair(one, other)] += 1
