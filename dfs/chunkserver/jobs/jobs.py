"""The bounded queue of jobs from the metadata leader.  Each result is reported until a leader has acknowledged it.

A job is known by its number *and* what it names, only while it is queued, running or
unreported: numbers of another leader never hide a new order, and nothing is blocked by an
entry that leaked.

The jobs of a run (dfs.chunkserver.jobs.run) take one slot together.  Those that it leaves undone then run alone.

A copy that has sent its bytes makes way for the next job while its target gathers others for one sync.

A job that hangs, in a thread that waits for a dying disk above all, is reported as failed after its timeout, and its
slot goes to the next.  The thread cannot be stopped: with MAX_HANGING of them no further job begins.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import groupby

from attrs import define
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

type Key = tuple[int, JobKind, int, int, int]


def key_of(job: Job | JobResult) -> Key:
    """The key by which a repeated order is recognised: the job's number, kind and chunk."""
    return job.job, job.kind, job.file_id, job.index, job.generation


@define
class _Task:
    """One job, or the jobs of a run.  It has the key of its first job.

    :ivar issuer: the position of the leader that gave them.
    :ivar work: ends with the task, once that has begun.
    """

    jobs: tuple[Job, ...]
    issuer: Lineage
    work: Deferred[None] | None = None

    @property
    def key(self) -> Key:
        return key_of(self.jobs[0])


class JobQueue:
    """Runs the leader's jobs a few at a time, and keeps their results until a leader acknowledges them.

    :param perform: does one job, given the position of the leader that ordered it, and returns its results; raises
        DFSError.
    :param perform_run: does the jobs of a run, and returns the results of those that it has done; raises DFSError.
    :param ended: called when a job ended or the queue runs low: time for a heartbeat.
    """

    def __init__(
        self,
        clock: IReactorTime,
        perform: Callable[[Job, Lineage], Awaitable[Sequence[JobResult]]],
        perform_run: Callable[[Sequence[Job]], Awaitable[Sequence[JobResult]]],
        at_once: int,
        ended: Callable[[], None],
    ) -> None:
        self._clock = clock
        self._perform = perform
        self._perform_run = perform_run
        self._at_once = at_once
        self._ended = ended
        self._timers: dict[Key, IDelayedCall] = {}
        self._hanging: dict[Key, _Task] = {}
        self._queue: deque[_Task] = deque()
        self._running: dict[Key, _Task] = {}
        self._results: dict[Key, tuple[JobResult, ...]] = {}
        self._sent: set[Key] = set()
        self._stopped = False

    @property
    def running(self) -> tuple[int, ...]:
        """Numbers of the jobs accepted and not yet reported."""
        return tuple(job.job for task in (*self._running.values(), *self._queue) for job in task.jobs)

    @property
    def active(self) -> int:
        """How many jobs are running now.  A run counts as one."""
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
        tasks = (*self._queue, *self._running.values(), *self._hanging.values())
        known = {key_of(job) for task in tasks for job in task.jobs} | set(self._results)
        new = []
        for job in jobs:
            if key_of(job) not in known and len(known) < MAX_ACCEPTED_JOBS:
                known.add(key_of(job))
                new.append(job)

        for run, together in groupby(new, lambda job: job.run):
            if run:
                self._queue.append(_Task(tuple(together), issuer))
            else:
                self._queue += (_Task((job,), issuer) for job in together)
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
            task = self._queue.popleft()
            self._running[task.key] = task
            self._timers[task.key] = self._clock.callLater(timeout_of(task.jobs[0]), self._give_up, task)
            task.work = Deferred.fromCoroutine(self._run(task))

    def _give_up(self, task: _Task) -> None:
        """Abandon a task that hangs, and begin the next.  It is reported as failed, so that another server does it."""
        del self._timers[task.key]
        self._hanging[task.key] = self._running.pop(task.key)
        fields = _log_fields(task.jobs[0])
        _log.error("job {job} timed out and was abandoned: {kind} of chunk {index} of file {file_id}", **fields)
        self._finish(task, _all_failed(task, DeadlinePassed("the job timed out; the disk may be hanging")))

    def _finish(self, task: _Task, results: Sequence[JobResult]) -> None:
        """Keep a task's results for the leader, and queue the jobs that its run has left undone."""
        for result in results:
            self._results[key_of(result)] = (*self._results.get(key_of(result), ()), result)
        if not self._stopped:
            self._queue += (_Task((job,), task.issuer) for job in task.jobs if key_of(job) not in self._results)

        self._sent.discard(task.key)
        if len(self._queue) <= LOW_QUEUE_LENGTH:
            self._ended()
        self._next()

    async def _run(self, task: _Task) -> None:
        results = await self._results_of(task)
        if task.key in self._hanging:
            del self._hanging[task.key]
            _log.info("job {job} ended late: {kind} of chunk {index} of file {file_id}", **_log_fields(task.jobs[0]))
            self._next()
            return
        del self._running[task.key]
        timer = self._timers.pop(task.key, None)
        if timer is not None:
            timer.cancel()
        self._finish(task, results)

    async def _results_of(self, task: _Task) -> Sequence[JobResult]:
        """Perform a task.  An error becomes the result of each of its jobs."""
        first = task.jobs[0]
        try:
            if len(task.jobs) > 1:
                return await self._perform_run(task.jobs)
            results = await self._perform(first, task.issuer)
        except DFSError as error:
            _log.warn("job {job} failed: {error}", job=first.job, error=error)
            return _all_failed(task, error)
        except Exception:  # noqa: BLE001 - a defect in one job must not end the others
            _log.failure("job {job} failed", job=first.job)
            return _all_failed(task, InternalError("the job failed; see the node's log"))
        # Nothing to report would never be taken, and stay for ever.
        return results or _all_failed(task, InternalError("the job ended without a result"))


def _all_failed(task: _Task, error: DFSError) -> list[JobResult]:
    return [failed(job, error) for job in task.jobs]


def timeout_of(job: Job) -> float:
    """The seconds after which a job is abandoned as hanging."""
    return VERIFY_TIMEOUT if job.kind is JobKind.VERIFY else JOB_TIMEOUT + job.length / MIN_BYTES_PER_SECOND


def _log_fields(job: Job) -> dict[str, object]:
    return {"job": job.job, "kind": job.kind.name, "file_id": job.file_id, "index": job.index}


def failed(job: Job, error: DFSError) -> JobResult:
    """Build the result that reports a job's error."""
    target = job.targets[0].node if job.targets else NodeNumber(0)
    return JobResult(job.job, job.kind, job.file_id, job.index, job.generation, target, 0, error.code, error.message)
