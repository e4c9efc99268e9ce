"""Counts the chunks of all files by which losses they survive, a page at a time."""

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from functools import cache
from hashlib import blake2b
from typing import Literal, NamedTuple

from attrs import define, field

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries, schema, stored_bytes
from dfs.metaserver.tables.records import CensusRecord, FileRecord, FileState, Keeper
from dfs.protocol.limits import MAX_CHUNK_SERVERS
from dfs.protocol.messages import ChunkGroup, LostFiles
from dfs.protocol.redundancy import Scheme, is_shard, losses_survived

PAGE_ROWS = 200  # rows that are read at a time; meanwhile no command is applied
LAST_INDEX = 0xFFFFFFFF

type Loss = Literal["present", "past", "shared"]
"""See dfs.protocol.messages.LostFiles."""


@record
class FailureDomains:
    """The drive and the machine of a chunk server that is not lost.  Servers with the same ``drive`` fail together.
    ``is_sure`` says that it answers now.  ``site`` is None if sites are not counted.
    """

    drive: Hashable
    machine: str
    is_sure: bool
    site: str | None = None


class Margin(NamedTuple):
    """How safe a chunk is: how many of its pieces are left and surely readable, and how many lost disks and machines it
    survives.  See dfs.protocol.messages.ChunkGroup.
    """

    scheme: Scheme
    left: int
    sure: int
    disks: int
    machines: int
    sites: int | None = None

    @classmethod
    def of(cls, group: ChunkGroup) -> Margin:
        return cls(group.scheme, group.left, group.sure, group.disks, group.machines, group.sites)

    def group(self, chunks: int, length: int) -> ChunkGroup:
        return ChunkGroup(self.scheme, self.left, self.sure, self.disks, self.machines, chunks, length, self.sites)


@define
class Page:
    """
    The counts from one page of the census.

    :ivar lost: by id, the files with a chunk that cannot be read.
    """

    chunks: Counter[Margin] = field(factory=Counter)
    bytes: Counter[Margin] = field(factory=Counter)
    lost: dict[int, Loss] = field(factory=dict)


@define
class Tally:
    """The running totals of a census, over the pages counted so far."""

    chunks: Counter[Margin] = field(factory=Counter)
    bytes: Counter[Margin] = field(factory=Counter)
    _lost: Counter[Loss] = field(factory=Counter)
    last_lost: int = 0  # the chunks of this file may go on in the next page

    @classmethod
    def of(cls, kept: CensusRecord) -> Tally:
        lost = kept.lost or LostFiles()
        groups = {Margin.of(each): each for each in kept.groups}
        return cls(
            Counter({margin: group.chunks for margin, group in groups.items()}),
            Counter({margin: group.bytes for margin, group in groups.items()}),
            +Counter[Loss]({"present": lost.present, "past": lost.past, "shared": lost.shared}),
            kept.last_lost,
        )

    def add(self, page: Page) -> None:
        self.chunks.update(page.chunks)
        self.bytes.update(page.bytes)
        self._lost.update(loss for file_id, loss in page.lost.items() if file_id != self.last_lost)
        self.last_lost = max(page.lost, default=self.last_lost)

    def groups(self) -> list[ChunkGroup]:
        """The groups of chunks, weakest first."""
        groups = [each.group(chunks, self.bytes[each]) for each, chunks in self.chunks.items()]
        return sorted(groups, key=lambda each: (each.left >= each.scheme.data, each.disks, each.machines, each.sure))

    def lost_files(self) -> LostFiles | None:
        return LostFiles(self._lost["present"], self._lost["past"], self._lost["shared"]) if self._lost else None


def margin(scheme: Scheme, holders: Iterable[Sequence[int]], places: Mapping[int, FailureDomains]) -> Margin:
    """
    How many losses a chunk survives.

    :param holders: the nodes of each copy or shard.  Of a shard that is being moved only one replica counts.
    """
    pieces = [found for nodes in holders if (found := [places[node] for node in nodes if node in places])]
    sure = [first for each in pieces if (first := next((place for place in each if place.is_sure), None))]
    sites = Counter(place.site for place in sure)
    return Margin(
        scheme,
        min(len(pieces), scheme.pieces),
        min(len(sure), scheme.pieces),
        min(scheme.parity, losses_survived(scheme, Counter(place.drive for place in sure).values())),
        min(scheme.parity, losses_survived(scheme, Counter(place.machine for place in sure).values())),
        None if None in sites else min(scheme.parity, losses_survived(scheme, sites.values())),
    )


def count_page(store: IKeyValueStore, after: bytes, places: Mapping[int, FailureDomains]) -> tuple[Page, bytes | None]:
    """Count the next page of chunks after the cursor ``after``.  Returns the counts, and the next cursor or None after
    the last page.

    Chunks of uploads in progress and of files that have ended are left out.
    """
    page = Page()
    left = PAGE_ROWS
    pairs = schema.CHUNKS.scan(store, PAGE_ROWS, after=after)
    known_id = -1
    file = None
    margin_of = cache(lambda scheme, holders: margin(scheme, holders, places))  # a few disks have few combinations

    for key, raw in pairs:
        if left <= 0:
            return page, after
        file_id, index = schema.place_of(key)
        if file_id != known_id:
            known_id = file_id
            file = schema.FILES.get(store, file_id)
            left -= 1
        if file is None or is_shard(index):  # the shards of a file lie behind its chunks, and were read with them
            after = schema.place(file_id, LAST_INDEX)
            continue
        after = schema.place(file_id, index)
        chunk = schema.CHUNKS.codec.decode(raw)
        if not chunk.committed:
            continue

        holders: list[tuple[int, ...]] = [(node,) for node in chunk.nodes]
        if chunk.scheme is not None:
            holders = [shard.nodes for shard in queries.shards(store, file_id, index, chunk.scheme)]
            left -= len(holders)
        found = margin_of(chunk.scheme or Scheme.copies(file.replication), tuple(sorted(holders)))
        page.chunks[found] += 1
        page.bytes[found] += chunk.length
        if found.left < found.scheme.data and file_id not in page.lost:
            page.lost[file_id] = _loss(store, file_id, file)
    return page, after if len(pairs) == PAGE_ROWS else None


def _loss(store: IKeyValueStore, file_id: int, file: FileRecord) -> Loss:
    if file.state is FileState.CONTENT or schema.REFERENCES.get(store, file_id) is not None:
        keeper = stored_bytes.best_sharer(store, file_id)
        if keeper is None or keeper is Keeper.NAME:
            return "shared"
    return "present" if file.state is FileState.LIVE else "past"


def digest(value: object) -> bytes:
    """A hash of a value made of numbers and strings, which is the same in every process."""
    return blake2b(repr(value).encode(), digest_size=16).digest()


def changes(store: IKeyValueStore) -> bytes:
    """A fingerprint of the tables that differs once a file or a replica was added or removed."""
    head = queries.head(store)
    nodes = queries.nodes_page(store, 0, MAX_CHUNK_SERVERS)
    files = head and (head.stamp, head.files, head.uploads, head.garbage, head.chunks)
    return digest((files, [(number, node.chunks, node.highest) for number, node in nodes]))
