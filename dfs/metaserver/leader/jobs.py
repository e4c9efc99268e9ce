"""Queues the jobs for chunk servers, and repeats each until its node confirms it.

A job rides on each answer to a heartbeat until a heartbeat names it as running or reports its result, for an answer may
be lost.  A job that nobody took in time is dropped; whoever planned it, whose deadline passed as well, makes a new one.
A node keeps its jobs in memory, so those that it had taken fail as soon as it registers as a new process.

Every job leaves through :meth:`Jobs.due`.  While a fork is open, only the kinds that are known to be harmless do.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection
from itertools import groupby

from dfs.codec.record import record
from dfs.erasing import gate
from dfs.erasing.proofs import LeaderStep
from dfs.protocol.messages import Job, JobKind, Recode, Removal
from dfs.protocol.values import FileId, Generation, Grant, Target

MAX_WAITING = 1000
"""Jobs that wait for one node; more are dropped, as if lost on the way."""
_HARMLESS = (JobKind.COPY, JobKind.VERIFY, JobKind.RESTORE, JobKind.RECODE, JobKind.SALVAGE)  # they erase nothing
_PRECEDENCE = {JobKind.VERIFY: 1, JobKind.DELETE: 2, JobKind.TRIM: 2}  # what makes a replica comes first

TERM_SHIFT = 32  # a job's number: the term, two bits for its kind, a count
KIND_SHIFT = 30


def first_job(term: int, kind: JobKind) -> int:
    """The first job number for this term and kind, apart from those of other terms and kinds.  A term may be large
    after a recovery.
    """
    return (term % (1 << 32) << TERM_SHIFT) | (int(kind) % 4 << KIND_SHIFT)


def make_job(
    number: int,
    kind: JobKind,
    file_id: int,
    index: int,
    generation: int,
    length: int = 0,
    sha256: bytes = bytes(32),
    targets: tuple[Target, ...] = (),
    grant: Grant | None = None,
    removal: Removal | None = None,
    recode: Recode | None = None,
    run: int = 0,
) -> Job:
    """A job for the replica of a chunk; see dfs.protocol.messages for what each kind needs."""
    chunk = FileId(file_id), index, Generation(generation)
    return Job(number, kind, *chunk, length, sha256, targets, grant, removal, recode, run=run)


@record
class _Waiting:
    job: Job
    expires: float


class Jobs:
    """
    The jobs that wait for each chunk server's next heartbeat.  Times are monotonic seconds.

    :param expired: called with each job that is dropped: it failed.
    """

    def __init__(self, expired: Callable[[Job], None]) -> None:
        self._expired = expired
        self._waiting: dict[int, OrderedDict[int, _Waiting]] = {}
        self._running: dict[int, dict[int, _Waiting]] = {}

    def __len__(self) -> int:
        """How many jobs no chunk server has taken yet."""
        return sum(map(len, self._waiting.values()))

    def put(self, node: int, job: Job, expires: float) -> None:
        """Queue a job for ``node``.  It is sent with the answers to its heartbeats until ``expires``."""
        waiting = self._waiting.setdefault(node, OrderedDict())
        if len(waiting) < MAX_WAITING:
            waiting[job.job] = _Waiting(job, expires)
        else:
            self._expired(job)

    def heard(self, node: int, running: Collection[int], done: Collection[int] = (), now: float = 0.0) -> None:
        """Stop repeating the jobs that a node's heartbeat names as running or done."""
        waiting = self._waiting.get(node, OrderedDict())
        taken = self._running.pop(node, {})
        taken.update((number, waiting.pop(number)) for number in running if number in waiting)
        for number in done:
            waiting.pop(number, None)
            taken.pop(number, None)
        if taken:
            self._running[node] = {number: each for number, each in taken.items() if now < each.expires}

    def restarted(self, node: int) -> None:
        """Fail the jobs that a node had taken, because its new process will never report them."""
        for each in self._running.pop(node, {}).values():
            self._expired(each.job)

    def due(self, node: int, limit: int, now: float, is_forked: bool) -> tuple[Job, ...]:
        """At most ``limit`` jobs for the answer to a heartbeat: copies first, deletions last, the oldest first.
        A run is never cut, and counts as at most half of the limit.

        :param is_forked: the jobs that would erase fail.  They are not kept, because the end of the fork may bring
            their files back.
        """
        waiting = self._waiting.get(node)
        if not waiting:
            return ()
        for number, each in list(waiting.items()):
            is_held = each.job.kind not in _HARMLESS and not gate.try_permit(LeaderStep(is_forked))
            if each.expires <= now or is_held:
                self._expired(waiting.pop(number).job)
        jobs = sorted((each.job for each in waiting.values()), key=lambda job: _PRECEDENCE.get(job.kind, 0))

        due: list[Job] = []
        left = limit
        for _, group in groupby(jobs, lambda job: job.run or job.job):
            if left <= 0:
                break
            together = list(group)
            due += together
            left -= min(len(together), max(1, limit // 2))
        return tuple(due)

    def drop(self, node: int) -> None:
        """Fail all running and waiting jobs of a node that is dead or removed."""
        self.restarted(node)
        for each in self._waiting.pop(node, OrderedDict()).values():
            self._expired(each.job)
