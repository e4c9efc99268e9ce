"""Tracks the copies that were ordered and have not ended yet.  Pure, for one leadership."""

from collections.abc import Mapping

from attrs import define

from dfs.codec.record import record
from dfs.metaserver.healing.debt import Tally, live_copies
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.tables.queries import ChunkCopies, Key


@record
class Copy:
    """An order to ``source`` to copy a chunk to ``target``.  If they are the same node, it restores a replica that it
    was to remove.  For ``urgency`` see dfs.metaserver.placement.replication.

    :ivar run: the first job of its run (dfs.metaserver.healing.runs), or 0 if it goes alone.
    :ivar takes_stream: whether it counts against its nodes' limit of copies.  Only some copies of a run do.
    """

    job: int
    source: int
    target: int
    chunk: ChunkCopies
    urgency: int = 0
    run: int = 0
    takes_stream: bool = True

    @property
    def is_restore(self) -> bool:
        return self.source == self.target

    @property
    def is_rebuild(self) -> bool:
        """Whether the source has to make a lost shard from the others."""
        return not self.is_restore and self.source not in self.chunk.nodes

    @property
    def seconds(self) -> float:
        """The time limit of this copy."""
        return JOB_TIMEOUT + self.chunk.length * self.chunk.scheme.data / MIN_COPY_RATE


JOB_TIMEOUT = 30.0  # a job's deadline, plus a second for each MIN_COPY_RATE bytes
MIN_COPY_RATE = 1 << 20
LATE_CHECK_INTERVAL = 1.0  # seconds between two searches for copies that take too long


@define
class PendingCopy:
    """A copy in progress.  ``is_doubtful``: something happened to its chunk meanwhile."""

    copy: Copy
    deadline: float
    is_doubtful: bool = False


class PendingCopies:
    """The copies in progress, indexed by job and by chunk."""

    def __init__(self) -> None:
        self._of_job: dict[int, PendingCopy] = {}
        self._of_key: dict[Key, PendingCopy] = {}
        self._checked_at = float("-inf")

    def __len__(self) -> int:
        return len(self._of_job)

    def __contains__(self, key: Key) -> bool:
        return key in self._of_key

    def begin(self, key: Key, copy: Copy, now: float) -> None:
        """Register a copy that was just ordered, with its deadline."""
        pending = PendingCopy(copy, now + copy.seconds)
        self._of_job[copy.job] = self._of_key[key] = pending

    def end(self, job: int) -> PendingCopy | None:
        """Remove and return a job's copy, or None if it was not in progress."""
        pending = self._of_job.pop(job, None)
        if pending is not None:
            del self._of_key[pending.copy.chunk.file_id, pending.copy.chunk.index]
        return pending

    def of(self, key: Key) -> PendingCopy | None:
        """The copy of this chunk that is in progress, or None."""
        return self._of_key.get(key)

    def doubt(self, key: Key) -> bool:
        """Mark a chunk's copy as doubtful, because the chunk has changed.  Returns whether one is in progress."""
        pending = self._of_key.get(key)
        if pending is not None:
            pending.is_doubtful = True
        return pending is not None

    def keys(self) -> list[Key]:
        return list(self._of_key)

    def files(self) -> set[int]:
        return {file_id for file_id, _ in self._of_key}

    def at(self, node: int) -> list[Copy]:
        """The copies from or to a node."""
        return [each.copy for each in self._of_job.values() if node in (each.copy.source, each.copy.target)]

    def late(self, now: float) -> list[int]:
        """The jobs whose deadline has passed.  This searches only every LATE_CHECK_INTERVAL, because it visits all
        copies.
        """
        if now - self._checked_at < LATE_CHECK_INTERVAL:
            return []
        self._checked_at = now
        return [job for job, pending in self._of_job.items() if pending.deadline <= now]

    def tally(self, nodes: Mapping[int, NodeView]) -> Tally:
        """Sum up the chunks that are being copied."""
        found = Tally()
        for pending in self._of_job.values():
            found.count(pending.copy.chunk, live_copies(pending.copy.chunk, nodes))
        return found
