"""Limits how many copies each node takes part in at a time, and checks their rate limit.  Pure, for one leadership."""

from collections.abc import Container, Iterable, Mapping

from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.placement.policy import NodeView

QUICK_SECONDS = 8.0  # seconds within which a copy shows that its nodes could take part in more
MAX_COPY_STREAMS = 48  # up to which more are allowed; a chunk server takes 64 puts, those of clients included
JOBS_PER_STREAM = (
    4  # jobs for each stream of a node: a job waits for a heartbeat of its source, and the stream should not
)


def first_streams(repair_streams: int) -> int:
    """The initial number of concurrent copies for each node.  Only a setting above MAX_COPY_STREAMS takes streams away
    from clients.
    """
    return max(repair_streams, min(MAX_COPY_STREAMS, repair_streams * JOBS_PER_STREAM))


class Streams:
    """Counts the concurrent copies of each node, and adapts their limit.  Copies wait for heartbeats and share syncs at
    their target, so small ones need to be many.  Each quick copy therefore allows a busy node one more, and each slow
    or failed one takes half of these back.

    :param limit: copies of one node at a time, as source and target together, to begin with.
    :param extra: how many more may be allowed.

    :ivar busy: how many there are, by node.
    :ivar changed: nodes where one began or ended; the reader empties it.
    """

    def __init__(self, limit: int, rate_limit: RateLimit, extra: int = 0) -> None:
        self._max_extra = extra
        self._extra: dict[int, int] = {}
        self._began: dict[int, float] = {}  # by job
        self._limit = limit
        self.rate_limit = rate_limit
        self.busy: dict[int, int] = {}
        self.changed: set[int] = set()
        self._yields = True

    def yield_to_clients(self, does: bool, living: Mapping[int, NodeView]) -> None:
        """Set whether clients take priority over copies.  They do not while a chunk has only one live copy."""
        if does != self._yields:
            self._yields = does
            self.changed.update(number for number, view in living.items() if view.has_clients)

    def yields_at(self, view: NodeView) -> bool:
        """Whether clients use a node, and take priority over its copies."""
        return self._yields and view.has_clients

    def has_free(self, view: NodeView) -> bool:
        """Whether a node may take part in another copy.  Its limit is halved while clients use it and take priority."""
        limit = self._limit + self._extra.get(view.number, 0)
        return self.busy.get(view.number, 0) < (max(1, limit // 2) if self.yields_at(view) else limit)

    def wait(self, view: NodeView, now: float) -> float:
        """The seconds until a node's rate limit allows another copy, or 0 if it does now."""
        return self.rate_limit.wait(view.number, view.client_rate if self._yields else 0, now)

    def has_rate(self, views: Iterable[NodeView], now: float) -> bool:
        """Whether the rates of these nodes and of the cluster allow another copy."""
        return self.is_open(now) and not any(self.wait(view, now) for view in views)

    def is_open(self, now: float) -> bool:
        """Whether the rate of the whole cluster allows another copy."""
        return self.rate_limit.is_open(now)

    def begin(self, copy: Copy, now: float, living: Container[int] = ()) -> None:
        """
        Count a new copy against its nodes and the rate limit.

        :param living: the nodes from which a lost shard can be rebuilt.
        """
        if copy.takes_stream:
            self._began[copy.job] = now
        for node in {copy.source, copy.target}:
            self.busy[node] = self.busy.get(node, 0) + copy.takes_stream
            self.changed.add(node)
        self.rate_limit.began(copy.source, copy.target, copy.chunk.length, now)
        if copy.is_rebuild:  # the source reads K shards, of which it has one
            holders = [node for node in copy.chunk.others if node != copy.source and node in living]
            for node in holders[: copy.chunk.scheme.data - 1]:
                self.rate_limit.began(node, copy.source, copy.chunk.length, now)
                self.changed.add(node)

    def end(self, copy: Copy, done_at: float | None = None) -> None:
        """
        Free the nodes of a copy that has ended.

        :param done_at: when it succeeded; None if it did not.
        """
        if not copy.takes_stream:
            return
        began = self._began.pop(copy.job, 0.0)
        is_quick = done_at is not None and done_at - began <= QUICK_SECONDS
        for node in {copy.source, copy.target}:
            extra = self._extra.get(node, 0)
            if not is_quick:
                self._extra[node] = extra // 2
            elif 2 * self.busy[node] >= self._limit // 2 + extra:
                self._extra[node] = min(self._max_extra, extra + 1)
            self.busy[node] -= 1
            self.changed.add(node)
