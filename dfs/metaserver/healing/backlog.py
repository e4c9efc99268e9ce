"""The priority queue of chunks that wait for a copy, indexed by the nodes that could be their source.

A chunk waits in a queue of each node that holds it: a search for work for idle nodes never passes the chunks of busy
ones, and finds at once that nothing can be done.  Sums are kept up to date, never computed by a search.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice

from dfs.codec.record import record
from dfs.metaserver.healing.debt import Tally
from dfs.metaserver.tables.queries import ChunkCopies, Key


@record
class BacklogEntry:
    """A chunk that waits for a copy, with its number of ``live`` copies and its urgency."""

    chunk: ChunkCopies
    live: int
    urgency: int

    @property
    def holders(self) -> tuple[int, ...]:
        """The nodes that could be the source: for a lost shard, those of the other shards."""
        chunk = self.chunk
        return chunk.others if chunk.coded is not None and self.live <= chunk.coded.scheme.parity else chunk.nodes


NODES_PER_TURN = 64  # nodes that take turns, so that a short plan need not visit all nodes
NODE_SHARE_DIVISOR = 4  # one node may fill only this part of the backlog with its single copies, for it may be slow
ALL = 0  # beside the numbers of nodes: the queues of all chunks


type _Queues = dict[int, OrderedDict[Key, None]]  # by urgency


class Backlog:
    """Queues the chunks that wait for a copy, by urgency and by source node.  A smaller urgency goes first; see
    dfs.metaserver.placement.replication.

    :param limit: entries; when the backlog is full, less urgent ones make way for more urgent ones.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._entries: dict[Key, BacklogEntry] = {}
        self._all: _Queues = {}
        self._of_source: dict[int, _Queues] = {}
        self._sources: dict[int, dict[int, None]] = {}  # by urgency, the nodes where a chunk of it waits
        self.tally = Tally()

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: Key) -> bool:
        return key in self._entries

    def put(self, key: Key, chunk: ChunkCopies, live: int, urgency: int) -> BacklogEntry | None:
        """Add a chunk that is not queued yet.  If the backlog is full, returns the entry that was left out: this one,
        or a less urgent one.
        """
        evicted = None
        if len(self._entries) >= self._limit:
            worst = max(each for each, queue in self._all.items() if queue)
            if worst <= urgency:
                return BacklogEntry(chunk, live, urgency)
            last = next(reversed(self._all[worst]))
            evicted = self._entries[last]
            self.drop(last)
        self._entries[key] = BacklogEntry(chunk, live, urgency)
        self.tally.count(chunk, live)
        for node, queues in self._queues(self._entries[key]):
            queue = queues.get(urgency)
            if queue is None:
                queue = queues[urgency] = OrderedDict()
                self._sources.setdefault(urgency, {})[node] = None
            queue[key] = None
        return evicted

    def free_slots(self, queue: int) -> tuple[int, int]:
        """How many chunks could be added now, and how many to an empty backlog.

        :param queue: an urgency, for less urgent chunks make way; or, negative, a node: chunks of which it has the only
            copy.
        """
        if queue < 0:
            return self._limit // NODE_SHARE_DIVISOR - len(
                self._of_source.get(-queue, {}).get(1, ())
            ), self._limit // NODE_SHARE_DIVISOR
        return self._limit - sum(len(waiting) for each, waiting in self._all.items() if each <= queue), self._limit

    def keys(self, urgency: int) -> Iterable[Key]:
        return self._all.get(urgency, ())

    def most_urgent(self) -> int | None:
        """The highest urgency of a chunk that waits; None where nothing waits."""
        return min((urgency for urgency, queue in self._all.items() if queue), default=None)

    @property
    def has_last_copies(self) -> bool:
        """Whether a chunk waits that has only one live copy."""
        urgent = self.most_urgent()
        return urgent is not None and urgent <= 1

    def drop(self, key: Key) -> bool:
        """Remove a chunk.  Returns whether it was in the backlog."""
        entry = self._entries.pop(key, None)
        if entry is None:
            return False
        self.tally.count(entry.chunk, entry.live, -1)
        for node, queues in self._queues(entry):
            queue = queues[entry.urgency]
            del queue[key]
            if not queue:
                del queues[entry.urgency]
                del self._sources[entry.urgency][node]
        return True

    def stuck(self, idle: Collection[int], upto: int, limit: int) -> list[BacklogEntry]:
        """The waiting chunks that no idle node holds.  Only the first ``limit`` chunks up to the urgency ``upto`` are
        examined.
        """
        keys = islice((key for urgency in sorted(self._all) if urgency <= upto for key in self._all[urgency]), limit)
        return [self._entries[key] for key in keys if not any(n in idle for n in self._entries[key].holders)]

    def first_at(self, node: int, urgency: int, limit: int) -> list[tuple[Key, ChunkCopies]]:
        """The ``limit`` longest waiting chunks of this urgency of which the node could be the source."""
        queue = self._of_source.get(node, {}).get(urgency, ())
        return [(key, self._entries[key].chunk) for key in islice(queue, limit)]

    def postpone(self, key: Key) -> None:
        """Move a chunk that cannot be copied now behind the others of its urgency."""
        entry = self._entries.get(key)
        if entry is not None:
            for _, queues in self._queues(entry):
                queues[entry.urgency].move_to_end(key)

    def _queues(self, entry: BacklogEntry) -> list[tuple[int, _Queues]]:
        found = [(ALL, self._all)]
        of_source = self._of_source
        for node in dict.fromkeys(entry.holders + entry.chunk.retired):
            queues = of_source.get(node)
            if queues is None:
                queues = of_source[node] = {}
            found.append((node, queues))
        return found

    def candidates(
        self, idle: Collection[int], draw: Callable[[], float], limit: int, upto: int | None = None
    ) -> Iterator[tuple[Key, ChunkCopies, int]]:
        """Yield the chunks that a node in ``idle`` holds, with their urgency.  ``idle`` may shrink meanwhile.  The most
        urgent come first.  Among equals the nodes take turns, from a random one on, each with its longest waiting
        chunk.

        The caller drops or postpones each.

        :param limit: chunks, at each urgency.
        :param upto: the least urgent that count; None: all.
        """
        for urgency in sorted(self._all):
            if upto is not None and urgency > upto:
                break
            sources = self._sources[urgency]
            few, many = (idle, sources) if len(idle) <= len(sources) else (sources, idle)
            nodes = tuple(few)
            first = int(draw() * len(nodes))
            left = limit
            nodes = nodes[first:] + nodes[:first]
            for at in range(0, len(nodes), NODES_PER_TURN):
                turns = deque((node, 0) for node in nodes[at : at + NODES_PER_TURN] if node in many)
                while turns and left:
                    node, tried = turns.popleft()
                    queue = self._of_source[node].get(urgency)
                    if queue and node in idle and tried < len(queue):
                        left -= 1
                        key = next(iter(queue))
                        before = len(queue)
                        yield key, self._entries[key].chunk, urgency
                        turns.append((node, tried + (len(queue) == before)))
