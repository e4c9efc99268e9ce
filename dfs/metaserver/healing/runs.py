"""Runs: small chunks and shards that one source sends to one target together.  Pure.

Chunks wait in the order of their files' ids, which is about their order in the source's segments.  So a run costs its
source a few seeks, and its target one flush and one read-back (dfs.chunkserver.jobs.run).

Each copy of a run is still a job with its own grant, deadline and result.  It fails, is retried and is counted alone.

A client waits behind each step of a run, at the disk and in the reactor.  So runs are short while clients are at work.
"""

from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL, MAX_TOGETHER

STREAMS = 8  # that a full run counts against the limit of its nodes
SHORT_RUN = 16  # copies of a run while clients use its source or its target
EXAMINED_PER_COPY = 4  # waiting chunks that are examined for each copy that a run may have


def is_small(chunk: ChunkCopies) -> bool:
    """Whether a chunk or a shard is one that its target packs into a segment."""
    return 0 < chunk.length <= MAX_SMALL


class Run:
    """A run that is being planned.  It has the number of its first job.

    :param yields: clients take priority at its source or its target.
    :ivar max_copies: how many copies it may have.
    :ivar copies: those that it has so far.
    """

    def __init__(self, first: Copy, yields: bool) -> None:
        self._first = first
        self.max_copies = SHORT_RUN if yields else MAX_TOGETHER
        self._bytes_read = 0
        self.copies: list[Copy] = []

    @property
    def is_full(self) -> bool:
        """Whether it has as many copies, or its source reads as many bytes, as a run may."""
        return len(self.copies) >= self.max_copies or self._bytes_read >= MAX_MEDIUM

    def add(self, job: int, chunk: ChunkCopies) -> Copy:
        """Add the copy of a chunk, and return it."""
        first = self._first
        takes_stream = len(self.copies) % (self.max_copies // STREAMS) == 0
        copy = Copy(job, first.source, first.target, chunk, first.urgency, first.job, takes_stream)
        self._bytes_read += chunk.length * (chunk.scheme.data if copy.is_rebuild else 1)
        self.copies.append(copy)
        return copy
