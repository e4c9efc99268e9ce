"""Commits stored chunks with the metadata leader, many in one request (group commit).

Commits that arrive while a request is in flight wait for its end and are sent together.  So one log entry carries many
chunks, and a single chunk does not wait.
"""

from collections import deque
from collections.abc import Callable, Sequence

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.protocol.errors import Busy, DFSError, InternalError, StaleGeneration, UploadGone
from dfs.protocol.messages import (
    AddReplicas,
    ChunkCommit,
    CommitChunks,
    CommitOutcome,
    CommitOutcomes,
    FinishOutcome,
    FinishUploads,
    UploadsFinished,
)

_log = Logger()

MAX_COMMITS = 256
"""Commits in one request."""

MAX_WAITING_COMMITS = 4096
"""Commits that may wait; above it Busy."""


class CommitBatcher:
    """Collects the commits of stored chunks, and sends them to the leader in batches.

    :param call: asks the leading metadata server; it retries by itself and fails with a DFSError in the end.
    """

    def __init__(self, call: Callable[[object], Deferred[object]]) -> None:
        self._call = call
        self._commits: deque[tuple[ChunkCommit, Deferred[CommitOutcome]]] = deque()
        self._adds: deque[ChunkCommit] = deque()
        self._sending = False
        self._task: Deferred[None] | None = None

    async def commit(self, commit: ChunkCommit) -> None:
        """
        Commit a chunk with the next batch, and wait for the outcome.  Raises StaleGeneration, UploadGone, Busy, or what
        the call failed with.
        """
        if len(self._commits) >= MAX_WAITING_COMMITS:
            raise Busy("too many chunks are waiting to be committed")
        done: Deferred[CommitOutcome] = Deferred()
        self._commits.append((commit, done))
        self._kick()
        error = _refusal(await done)
        if error is not None:
            raise error

    async def finish_all(self, commits: Sequence[ChunkCommit]) -> list[DFSError | bool]:
        """Commit files that have a single chunk, and finish their uploads in the same request.  Returns for each
        whether the file is finished, or the error if its chunk was not committed.
        """
        try:
            answer = await self._call(FinishUploads(tuple(commits)))
            if not isinstance(answer, UploadsFinished) or len(answer.outcomes) != len(commits):
                raise InternalError("the leader gave an unexpected answer to a commit")
        except Exception as error:  # noqa: BLE001 - as in _send_commits
            return [_error_of(error) for _ in commits]
        return [_refusal(outcome) or outcome == FinishOutcome.FINISHED for outcome in answer.outcomes]

    def add(self, replicas: ChunkCommit) -> None:
        """Report replicas that became durable after the commit; if that fails, the next inventory reports them."""
        if len(self._adds) < MAX_WAITING_COMMITS:
            self._adds.append(replicas)
            self._kick()

    def _kick(self) -> None:
        if not self._sending:
            self._sending = True
            self._task = Deferred.fromCoroutine(self._run())

    async def _run(self) -> None:
        try:
            while self._commits or self._adds:
                if self._commits:
                    await self._send_commits()
                if self._adds:
                    await self._send_adds()
        finally:
            self._sending = False

    async def _send_commits(self) -> None:
        batch = [self._commits.popleft() for _ in range(min(MAX_COMMITS, len(self._commits)))]
        try:
            answer = await self._call(CommitChunks(tuple(commit for commit, _ in batch)))
            if not isinstance(answer, CommitOutcomes) or len(answer.outcomes) != len(batch):
                raise InternalError("the leader gave an unexpected answer to a commit")
        except Exception as error:  # noqa: BLE001 - a defect in one batch must not hold up the others
            for _, done in batch:
                done.errback(_error_of(error))
            return
        for (_, done), outcome in zip(batch, answer.outcomes, strict=True):
            done.callback(outcome)

    async def _send_adds(self) -> None:
        batch = [self._adds.popleft() for _ in range(min(MAX_COMMITS, len(self._adds)))]
        try:
            await self._call(AddReplicas(tuple(batch)))
        except Exception as error:  # noqa: BLE001 - as above
            _log.info(
                "{count} replicas could not be reported and wait for the next inventory: {error}",
                count=len(batch),
                error=_error_of(error),
            )


def _refusal(outcome: CommitOutcome | FinishOutcome) -> DFSError | None:
    """The error for a commit that the leader refused, or None if the chunk may be acknowledged."""
    if outcome == CommitOutcome.STALE:
        return StaleGeneration("this write came too late: the chunk was assigned to other servers")
    if outcome == CommitOutcome.GONE:
        return UploadGone("the upload was deleted, aborted or has expired")
    return None


def _error_of(error: Exception) -> DFSError:
    """Turn the exception of a failed call into the error for the put.  An unexpected one is logged, and becomes
    InternalError.
    """
    if isinstance(error, DFSError):
        return error
    _log.failure("a request to metadata failed unexpectedly", Failure(error))
    return InternalError("the commit could not be sent; see the node's log")
