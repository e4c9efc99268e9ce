"""The bounded queue of jobs from the metadata leader.  Each result is reported until a leader has acknowledged it.

A job is known by its number *and* what it names, only while it is queued, running or
unreported: numbers of another leader never hide a new order, and nothing is blocked by an
entry that leaked.

A copy that has sent its bytes makes way for the next job while its target gathers others for one sync.

A job that hangs, in a thread that waits for a dying disk above all, is reported as failed after its timeout, and its
slot goes to the next.  The thread cannot be stopped: with MAX_HANGING of them no further job begins.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from dfs.protocol.errors import DeadlinePassed, DFSError, InternalError
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import Job, JobKind, JobResult
from dfs.protocol.values import NodeNumber

_log = Logger()

MAX_ACCEPTED_JOBS = 1000
"""Jobs queued, running or not yet reported; more are not accepted, and metadata gives them again."""

JOB_TIMEOUT = 60.0
"""Seconds that a job may take, and one more for each MIN_BYTES_PER_SECOND bytes of its chunk."""

MIN_BYTES_PER_SECOND = 1 << 20

VERIFY_TIMEOUT = 300.0
"""Seconds that the reading of a replica may take: its order does not name the length."""

MAX_HANGING = 4
"""Jobs that were given up and still hang, above which none begins."""

MAX_WAITING_COPIES = 32
"""Copies that wait for their targets without taking a slot."""

LOW_QUEUE_LENGTH = 2
"""With no more jobs than this in the queue a heartbeat asks for more."""

Key = tuple[int, JobKind, int, int, int]


def key_of(job: Job | JobResult) -> Key:
    """The key by which a repeated order is recognised: the job's number, kind and chunk."""
    return job.job, job.kind, job.file_id, job.index, job.generation


class JobQueue:
    """Runs the leader's jobs a few at a time, and keeps their results until a leader acknowledges them.

    :param perform: does one job, given the position of the leader that ordered it, and returns its results; raises
        DFSError.
    :param ended: called when a job ended or the queue runs low: time for a heartbeat.
    """

    def __init__(
        self,
        clock: IReactorTime,
        perform: Callable[[Job, Lineage], Awaitable[Sequence[JobResult]]],
        at_once: int,
        ended: Callable[[], None],
    ) -> None:
        self._clock = clock
        self._perform = perform
        self._at_once = at_once
        self._ended = ended
        self._timers: dict[Key, IDelayedCall] = {}
        self._hanging: dict[Key, Deferred[None] | None] = {}
        self._queue: deque[tuple[Job, Lineage]] = deque()
        self._running: dict[Key, Deferred[None] | None] = {}
        self._results: dict[Key, tuple[JobResult, ...]] = {}
        self._sent: set[Key] = set()
        self._stopped = False

    @property
    def running(self) -> tuple[int, ...]:
        """Numbers of the jobs accepted and not yet reported."""
        return tuple(key[0] for key in self._running) + tuple(job.job for job, _ in self._queue)

    @property
    def active(self) -> int:
        """How many jobs are running now."""
        return len(self._running)

    @property
    def hanging(self) -> int:
        """How many jobs have timed out and still have not ended."""
        return len(self._hanging)

    def results(self, limit: int) -> tuple[JobResult, ...]:
        """Up to ``limit`` job results that no leader has acknowledged yet, oldest first."""
        found: list[JobResult] = []
        for results in self._results.values():
            if len(found) + len(results) > limit:
                break
            found += results
        return tuple(found)

    def accept(self, jobs: Iterable[Job], issuer: Lineage) -> None:
        """Queue the jobs that are not known yet, as far as MAX_ACCEPTED_JOBS allows.

        :param issuer: the position of the leader that gives them.
        """
        known = {key_of(job) for job, _ in self._queue} | set(self._running) | set(self._results) | set(self._hanging)
        for job in jobs:
            if key_of(job) not in known and len(known) < MAX_ACCEPTED_JOBS:
                known.add(key_of(job))
                self._queue.append((job, issuer))
        self._next()

    def taken(self, results: Iterable[JobResult]) -> None:
        """Forget results that the leader has received."""
        for result in results:
            self._results.pop(key_of(result), None)

    def sent(self, job: Job) -> None:
        """Note that a job has sent its bytes and only waits for its target, so that the next job may begin."""
        if key_of(job) in self._running and len(self._sent) < MAX_WAITING_COPIES:
            self._sent.add(key_of(job))
            self._next()

    def stop(self) -> None:
        """Drop the queued jobs.  Running jobs go on to their end."""
        self._stopped = True
        self._queue.clear()
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()

    def _next(self) -> None:
        while (
            self._queue
            and len(self._running) - len(self._sent) < self._at_once
            and len(self._hanging) < MAX_HANGING
            and not self._stopped
        ):
            job, issuer = self._queue.popleft()
            key = key_of(job)
            self._running[key] = None
            self._timers[key] = self._clock.callLater(timeout_of(job), self._give_up, job)
            task = Deferred.fromCoroutine(self._run(job, issuer))
            if key in self._running:
                self._running[key] = task

    def _give_up(self, job: Job) -> None:
        """Abandon a job that hangs, and begin the next.  It is reported as failed, so that another server does it."""
        key = key_of(job)
        del self._timers[key]
        self._hanging[key] = self._running.pop(key)
        _log.error(
            "job {job} timed out and was abandoned: {kind} of chunk {index} of file {file_id}", **_log_fields(job)
        )
        self._finish(job, (failed(job, DeadlinePassed("the job timed out; the disk may be hanging")),))

    def _finish(self, job: Job, results: tuple[JobResult, ...]) -> None:
        self._results[key_of(job)] = results
        self._sent.discard(key_of(job))
        if len(self._queue) <= LOW_QUEUE_LENGTH:
            self._ended()
        self._next()

    async def _run(self, job: Job, issuer: Lineage) -> None:
        try:
            results = tuple(await self._perform(job, issuer))
        except DFSError as error:
            _log.warn("job {job} failed: {error}", job=job.job, error=error)
            results = (failed(job, error),)
        except Exception:  # noqa: BLE001 - a defect in one job must not end the others
            _log.failure("job {job} failed", job=job.job)
            results = (failed(job, InternalError("the job failed; see the node's log")),)
        key = key_of(job)
        if key in self._hanging:
            del self._hanging[key]
            _log.info("job {job} ended late: {kind} of chunk {index} of file {file_id}", **_log_fields(job))
            self._next()
            return
        del self._running[key]
        timer = self._timers.pop(key, None)
        if timer is not None:
            timer.cancel()
        if not results:  # nothing to report would never be taken, and stay for ever
            results = (failed(job, InternalError("the job ended without a result")),)
        self._finish(job, results)


def timeout_of(job: Job) -> float:
    """The seconds after which a job is abandoned as hanging."""
    return VERIFY_TIMEOUT if job.kind is JobKind.VERIFY else JOB_TIMEOUT + job.length / MIN_BYTES_PER_SECOND


def _log_fields(job: Job) -> dict[str, object]:
    return {"job": job.job, "kind": job.kind.name, "file_id": job.file_id, "index": job.index}


def failed(job: Job, error: DFSError) -> JobResult:
    """Build the result that reports a job's error."""
    target = job.targets[0].node if job.targets else NodeNumber(0)
    return JobResult(job.job, job.kind, job.file_id, job.index, job.generation, target, 0, error.code, error.message)
