"""The life of one leadership: load what the leader needs, then run its periodic jobs until leadership is lost.

It begins when Raft says that this server leads *and has applied the no-op of its own term*.  Nothing of it
outlives the term: the next leader knows only the tables, gives each node and each upload a full timeout, and
finds what lacks copies by scanning.

All jobs run while a fork is open.  What they would erase is refused where their commands and orders pass, in
Database.propose and Jobs.due, and the round that meets the refusal is tried again at its next turn.
"""

import math
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger

from dfs.codec.record import record
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.cluster import founding
from dfs.metaserver.background import (
    clock,
    conversion,
    expiry,
    failure_detector,
    feed_readers,
    folders,
    forks,
    garbage,
    housekeeping,
    node_admin,
    repair,
    space,
    sweep,
    table_changes,
    trims,
    user_keys,
    walk,
    warnings,
)
from dfs.metaserver.cluster import disk_space
from dfs.metaserver.cluster.identity import members as pinned_members
from dfs.metaserver.leader import read_only
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import ProblemKind
from dfs.raft.errors import RaftError
from dfs.runtime.periodic import IDLE_TEMPO, Periodic

_log = Logger()

LOAD_RETRY_DELAY = 0.2  # seconds after a try to load that failed

type Round = Callable[[Leader], Coroutine[Any, Any, bool]]


@record
class JobSpec:
    """Describes one periodic job of the leader: what it does, how often, and which alarms it owns.

    :ivar interval: seconds between two rounds.
    :ivar round: does what is due, and returns whether more work is waiting.
    :ivar alarms: the kinds that the job raises.  They are cleared when the leadership ends.
    :ivar max_interval: seconds, up to which an idle leader may slow the job down.
    :ivar detects_failures: the job notices what no command or request reports, so an idle leader does not slow it down.
    :ivar runs_read_only: readers need the job, and it ends no file, so `dfs serve --read-only` runs it too.
    """

    interval: float
    round: Round
    alarms: tuple[ProblemKind, ...] = ()
    max_interval: float = math.inf
    detects_failures: bool = False
    runs_read_only: bool = False


JOBS: dict[PeriodicJob, JobSpec] = {
    PeriodicJob.FORKS: JobSpec(1.0, forks.round, alarms=(ProblemKind.FORKED,)),
    PeriodicJob.TABLE_CHANGES: JobSpec(0.2, table_changes.round, runs_read_only=True),
    PeriodicJob.FAILURE_DETECTOR: JobSpec(
        failure_detector.INTERVAL, failure_detector.round, detects_failures=True, runs_read_only=True
    ),
    PeriodicJob.REPAIR: JobSpec(0.2, repair.round),
    PeriodicJob.GARBAGE: JobSpec(0.5, garbage.round),
    PeriodicJob.TRIMS: JobSpec(0.5, trims.round),
    PeriodicJob.CONVERSION: JobSpec(0.2, conversion.round),
    PeriodicJob.WALK: JobSpec(0.2, walk.round),
    PeriodicJob.SWEEP: JobSpec(2.0, sweep.round),
    PeriodicJob.NODE_ADMIN: JobSpec(0.5, node_admin.round),
    PeriodicJob.WARNINGS: JobSpec(2.0, warnings.round, alarms=warnings.ALARMS),
    PeriodicJob.CENSUS: JobSpec(0.2, lambda leader: leader.census.step(), runs_read_only=True),
    PeriodicJob.EVENTS: JobSpec(2.0, housekeeping.record_events),
    PeriodicJob.SPACE_SAMPLES: JobSpec(2.0, housekeeping.record_space),
    PeriodicJob.EXPIRED_UPLOADS: JobSpec(1.0, housekeeping.expire_uploads),
    PeriodicJob.MULTIPART_UPLOADS: JobSpec(5.0, housekeeping.end_multiparts),
    PeriodicJob.CLOSED_DRAFTS: JobSpec(1.0, housekeeping.record_closed_drafts),
    PeriodicJob.IDLE_DRAFTS: JobSpec(60.0, housekeeping.close_idle_drafts),
    PeriodicJob.RESERVED_IDS: JobSpec(5.0, housekeeping.close_ranges),
    PeriodicJob.DELETED_FILES: JobSpec(1.0, housekeeping.purge_trash),
    PeriodicJob.USAGE: JobSpec(10.0, folders.count_names),
    PeriodicJob.STORED_BYTES: JobSpec(1.0, folders.count_stored),
    PeriodicJob.NAME_ROWS: JobSpec(10.0, folders.copy_files),
    PeriodicJob.FOLDER_RENAMES: JobSpec(10.0, folders.continue_renames, runs_read_only=True),
    PeriodicJob.EXPIRED_FILES: JobSpec(10.0, expiry.expire_files),
    PeriodicJob.HISTORY: JobSpec(5.0, folders.maintain_history),
    PeriodicJob.FEED_READERS: JobSpec(5.0, feed_readers.round, alarms=feed_readers.ALARMS),
    PeriodicJob.TRASH_FOR_SPACE: JobSpec(1.0, space.round),
    PeriodicJob.USER_KEYS: JobSpec(2.0, user_keys.round),
    # A round must fall into own_disk.AWAKE_SECONDS after each probe.
    PeriodicJob.CLUSTER_TIME: JobSpec(1.0, clock.advance_time, max_interval=IDLE_TEMPO, runs_read_only=True),
    PeriodicJob.CLOCK: JobSpec(60.0, clock.check_clock, alarms=(ProblemKind.CLOCK,)),
    PeriodicJob.MEMBER_IDENTITIES: JobSpec(
        2.0, lambda leader: leader.services.identities.pin(leader.services.database)
    ),
    PeriodicJob.FEATURE_LEVEL: JobSpec(1.0, housekeeping.agree_on_level),
    # Its alarm, METADATA_DIFFERS, is not listed, so it outlasts the leadership.
    PeriodicJob.STATE_CHECK: JobSpec(5.0, lambda leader: leader.state_check.compare()),
    PeriodicJob.DISK_SPACE: JobSpec(
        disk_space.INTERVAL,
        housekeeping.watch_disk_space,
        alarms=(ProblemKind.METADATA_READ_ONLY,),
        detects_failures=True,
    ),
    # It speeds the other jobs up when one of them has found work.
    PeriodicJob.PACE: JobSpec(1.0, housekeeping.set_pace, max_interval=IDLE_TEMPO),
}
"""One row for each job, in the order in which they start."""


async def _do_nothing(leader: Leader) -> bool:
    return False


def _when_read_only(spec: JobSpec) -> JobSpec:
    """The job as `dfs serve --read-only` runs it.  Most jobs do nothing there, but all exist so that they can be
    woken."""
    return spec if spec.runs_read_only else evolve(spec, interval=3600.0, round=_do_nothing)


class Leadership:
    """
    Loads a leader's state and runs its periodic jobs, for one term.

    :ivar leader: what it knows.
    """

    def __init__(self, services: Services, term: int) -> None:
        self.leader = Leader(services, term)
        for name, usual in JOBS.items():
            spec = _when_read_only(usual) if services.config.is_read_only else usual
            job = Periodic(
                services.runtime.reactor,
                str(name),
                spec.interval,
                partial(spec.round, self.leader),
                expected=(DFSError, RaftError),
            )
            self.leader.periodic[name] = job
        self.leader.pace.jobs = {
            self.leader.periodic[name]: spec.max_interval for name, spec in JOBS.items() if not spec.detects_failures
        }
        self._loading: Deferred[None] | None = None

    def start(self) -> None:
        """Load the leader's state, then serve requests and run the periodic jobs."""
        self._loading = Deferred.fromCoroutine(self._load_until_done()).addErrback(self._not_loaded)

    def stop(self) -> None:
        """End the leadership: stop its jobs and clear their alarms.  Nothing is decided, ordered or answered in its
        name after this.
        """
        self.leader.active = self.leader.loaded = False
        for job in self.leader.periodic.values():
            job.stop()
        self.leader.pace.jobs = {}  # the database keeps the pace, and must not keep the leader
        for spec in JOBS.values():
            for kind in spec.alarms:
                self.leader.services.alarms.replace(kind, {})  # the next leader raises its own
        if self._loading is not None:
            self._loading.cancel()

    async def _load_until_done(self) -> None:
        """Load the leader's state, and retry after each failure: a leader that never serves would stop the cluster."""
        leader = self.leader
        while leader.active and not leader.loaded:
            try:
                await self._load()
            except (DFSError, RaftError) as error:
                _log.warn("the new leader could not load its state ({error}) and will try again", error=error)
            except CancelledError:
                raise  # leadership was lost meanwhile
            except Exception:  # noqa: BLE001 - a defect must not leave a leadership that silently serves nothing
                _log.failure("the new leader could not load its state and will try again")
            if not leader.loaded:
                await deferLater(leader.services.runtime.reactor, LOAD_RETRY_DELAY)

    async def _load(self) -> None:
        leader = self.leader
        services = self.leader.services
        database = services.database
        if services.config.is_read_only:
            await read_only.begin(services)
        await database.read_stale(lambda _: services.machine.take_events())  # what they say is in the tables, read next
        if not await database.read_stale(founding.is_begun):
            await database.propose(founding.draw(services.runtime.entropy, services.config.protect), Changed)
        services.identities.read(await database.read_stale(pinned_members))
        await leader.feature_level.pin_floor()
        if len(services.members) == 1:  # otherwise a job asks, because a member may be slow to answer
            await leader.feature_level.ask()
        await forks.begin_run(leader)  # first, so that a run tells where two histories part
        await clock.set_clock(leader)
        await table_changes.load(leader)
        if leader.active:
            leader.loaded = True
            _log.info("{node} leads in term {term}", node=services.config.node, term=leader.term)
            for job in leader.periodic.values():
                job.start()

    def _not_loaded(self, failure: Any) -> None:
        if not failure.check(CancelledError):
            _log.failure("the new leader stopped loading its state", failure)
