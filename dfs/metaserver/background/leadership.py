"""The life of one leadership: load what the leader needs, then run its periodic jobs until leadership is lost.

It begins when Raft says that this server leads *and has applied the no-op of its own term*.  Nothing of it
outlives the term: the next leader knows only the tables, gives each node and each upload a full time-out, and
finds what lacks copies by scanning.

All jobs run while a fork is open.  What they would erase is refused where their commands and orders pass, in
Database.propose and Jobs.due, and the round that meets the refusal is tried again at its next turn.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import deferLater
from twisted.logger import Logger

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
from dfs.metaserver.leader.periodic import Periodic
from dfs.metaserver.services import Services
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import ProblemKind
from dfs.raft.errors import RaftError
from dfs.runtime.ticker import IDLE_TEMPO

_log = Logger()

LOAD_RETRY_DELAY = 0.2  # seconds after a try to load that failed

Round = Callable[[Leader], Coroutine[Any, Any, bool]]

#: The periodic jobs by name: seconds between rounds, and the round, which says whether more is waiting.
JOBS: dict[str, tuple[float, Round]] = {
    "forks": (1.0, forks.round),
    "table changes": (0.2, table_changes.round),
    "failure detector": (failure_detector.INTERVAL, failure_detector.round),
    "repair": (0.2, repair.round),
    "garbage": (0.5, garbage.round),
    "trims": (0.5, trims.round),
    "coding": (0.2, conversion.round),
    "walk": (0.2, walk.round),
    "sweep": (2.0, sweep.round),
    "node admin": (0.5, node_admin.round),
    "warnings": (2.0, warnings.round),
    "census": (0.2, lambda leader: leader.census.step()),
    "events": (2.0, housekeeping.record_events),
    "space samples": (2.0, housekeeping.record_space),
    "expired uploads": (1.0, housekeeping.expire_uploads),
    "multipart uploads": (5.0, housekeeping.end_multiparts),
    "reserved ids": (5.0, housekeeping.close_ranges),
    "deleted files": (1.0, housekeeping.purge_trash),
    "usage": (10.0, folders.count_names),
    "rows of names": (10.0, folders.copy_files),
    "folder renames": (10.0, folders.continue_renames),
    "expired files": (10.0, expiry.expire_files),
    "history": (5.0, folders.maintain_history),
    "feed readers": (5.0, feed_readers.round),
    "room": (1.0, space.round),
    "user keys": (2.0, user_keys.round),
    "cluster time": (1.0, clock.advance_time),
    "clock": (60.0, clock.check_clock),
    "member identities": (2.0, lambda leader: leader.services.identities.pin(leader.services.database)),
    "feature level": (1.0, housekeeping.agree_on_level),
    "state check": (5.0, lambda leader: leader.state_check.compare()),
    "disk space": (disk_space.INTERVAL, housekeeping.watch_disk_space),
    "pace": (1.0, housekeeping.set_pace),
}

WATCHING = ("failure detector", "disk space")
"""The jobs that notice failures, of which no command or request tells.  The pace does not slow them down."""

MAX_INTERVALS = {
    "cluster time": IDLE_TEMPO,  # a round must fall into own_disk.AWAKE after each probe
    "pace": IDLE_TEMPO,  # it speeds the others up when one of them has found work
}
"""Seconds, for the jobs that may not slow down as far as the others."""


class Leadership:
    """
    Loads a leader's state and runs its periodic jobs, for one term.

    :ivar leader: what it knows.
    """

    def __init__(self, services: Services, term: int) -> None:
        self.leader = Leader(services, term)
        self.leader.periodic = {
            name: Periodic(services.runtime.reactor, name, interval, partial(round, self.leader))
            for name, (interval, round) in (read_only.jobs(JOBS) if services.config.is_read_only else JOBS).items()
        }
        self.leader.pace.jobs = {
            job: MAX_INTERVALS.get(name, math.inf) for name, job in self.leader.periodic.items() if name not in WATCHING
        }
        self._loading: Deferred[None] | None = None

    def start(self) -> None:
        """Load, then serve and do the periodic jobs."""
        self._loading = Deferred.fromCoroutine(self._load_until_done()).addErrback(self._not_loaded)

    def stop(self) -> None:
        """Leadership is lost: nothing is decided, ordered or answered in its name after this."""
        self.leader.active = self.leader.loaded = False
        for job in self.leader.periodic.values():
            job.stop()
        self.leader.pace.jobs = {}  # the database keeps the pace, and must not keep the leader
        kinds = *feed_readers.KINDS, ProblemKind.CLOCK, ProblemKind.METADATA_READ_ONLY, ProblemKind.FORKED
        for kind in (*warnings.FINDERS, *kinds, ProblemKind.HALF_MOVED):
            self.leader.services.alarms.replace(kind, {})  # the next leader raises its own
        if self._loading is not None:
            self._loading.cancel()

    async def _load_until_done(self) -> None:
        """A failed try is followed by another: a leader that leads and never serves would stop the cluster."""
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
