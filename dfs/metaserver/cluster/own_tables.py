"""Watches this server's own tables: scrubs them for bit rot, and notices a call into them that does not return.

A slow disk is no hang.  The watch counts only the time that the tables' thread spends in one and the same call, and
counts it in ticks, so a process that was suspended blames nobody.  It acts in two steps:

1. The tables *stall*: a leader lets another member lead, and an alarm says why.  Nothing is lost if the call returns.
2. They *hang*, and count as damaged.  Either the call has used the processor for far longer than any sound one, or it
   has waited for minutes while the disk passed its probes.  A disk that fails them is own_disk's business.
"""

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.disk.probe import DiskState
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.own_disk import OwnDisk
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.damaged_tables import ASIDE, TablesHang, remove_aside
from dfs.metaserver.database import Database
from dfs.protocol.messages import ProblemKind
from dfs.raft.node import RaftNode
from dfs.runtime.concurrency import when
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.runtime.options import SCRUB_PERIOD
from dfs.runtime.periodic import Ticker
from dfs.runtime.rest import rest_after

_log = Logger()

INTERVAL = 1.0
STALL_CPU = 3.0  # seconds of the processor in one call
HANG_CPU = 20.0  # the same
STALL_TICKS = 30
HANG_TICKS = 600

FIRST_SCRUB_DELAY = 60.0
"""Seconds after a start in which the scrub leaves the disk to the requests."""
MIN_SLICE_RECORDS = 16
MAX_SLICE_RECORDS = 1000
SLICE_TIME = 0.05
"""Seconds that a request should wait for a slice at most.  The scrub rests at least as long after each."""
REST_FACTOR = 3
"""How many times as long as a slice took the scrub rests after it, unless busy tables ask for more."""
MIN_RATE = 1000
"""Records a second, below which the scrub does not slow down for clients.  A pass must end within its period."""
SAVE_INTERVAL = 10.0
USUAL_PERIOD = SCRUB_PERIOD.parse(SCRUB_PERIOD.default)


def scrub_period(setting: float, worked: float) -> float:
    """The seconds to wait between two scrub passes, if the last one read for ``worked`` seconds.  A setting shorter
    than the default is followed exactly, however long the passes take.
    """
    return setting if setting < USUAL_PERIOD else max(setting, rest_after(worked))


class OwnTables:
    """Scrubs this member's tables, and detects when they stall or hang.  Used on the reactor thread.

    :param stalled: called at each tick while the tables stall.
    :param failed: called with what ends the server.
    """

    def __init__(
        self,
        config: MetaConfig,
        runtime: Runtime,
        disk: IDisk,
        alarms: Alarms,
        own_disk: OwnDisk,
        stalled: Callable[[], None],
        failed: Callable[[Failure], None],
    ) -> None:
        self._config = config
        self._runtime = runtime
        self._disk = disk
        self._alarms = alarms
        self._own_disk = own_disk
        self._stalled = stalled
        self._failed = failed
        self._ticker = Ticker(runtime.reactor, INTERVAL, self._tick, "tables")
        self._call: object = None  # in which the thread was at the last tick
        self._cpu_before = 0.0
        self._ticks = self._sound_ticks = 0
        self._has_aside = self._is_scrubbing = False
        self._limit = MIN_SLICE_RECORDS
        self._worked = 0.0  # seconds that the slices of the latest pass took
        self._resting: IDelayedCall | None = None

    async def prepare(self, executor: ISerialExecutor, machine: MetadataMachine) -> None:
        """Load the saved position of the scrub.  Call this before any entry is applied.  Raises DiskError."""
        self._executor = executor
        self._machine = machine
        self._has_aside = await executor.run(self._load)
        if not machine.applied().index:  # new tables need no pass yet, and it would wake a disk that has come to rest
            machine.scrub.ended = int(self._runtime.wall_time())

    def _load(self) -> bool:
        folder = self._config.folder
        self._machine.scrub.keep_in(self._disk, f"{folder}/tables", self._machine.state_hash())
        return bool(self._disk.exists(f"{folder}/{ASIDE}"))

    def start(self, raft: RaftNode, database: Database) -> None:
        self._raft = raft
        self._database = database
        self._logged = raft.status().last_index
        self._saved_at = self._runtime.reactor.seconds()
        self._scrub_from = self._saved_at + min(FIRST_SCRUB_DELAY, self._config.scrub_period or FIRST_SCRUB_DELAY)
        self._update_alarm()
        self._ticker.start()

    def stop(self) -> None:
        """Cancel the timers.  Idempotent."""
        self._ticker.stop()
        if self._resting is not None and self._resting.active():
            self._resting.cancel()

    def _tick(self, _ticks: int) -> None:
        if self._machine.damage is not None:
            self._failed(Failure(self._machine.damage))
            return
        self._watch()
        if not self._is_scrubbing and self._is_scrub_due():
            self._is_scrubbing = True
            when(Deferred.fromCoroutine(self._scrub()), lambda _: None, self._failed)

    def _update_alarm(self, is_stalled: bool = False) -> None:
        node = self._config.node
        folder = self._config.folder
        if is_stalled:
            message = f"{node} cannot lead, because the metadata in {folder} does not answer"
        else:
            message = f"{node} has found that the metadata in {folder} was damaged, and replaces it by itself"
        self._alarms.replace(ProblemKind.METADATA_DAMAGED, {node: message} if is_stalled or self._has_aside else {})

    # ---- a call that does not return

    @property
    def waited(self) -> float:
        """For how many seconds the tables' thread has been in its present call."""
        return self._ticks * INTERVAL

    def _watch(self) -> None:
        call, cpu = self._executor.busy_with()
        if call is None or call != self._call:
            self._call = call
            self._cpu_before = cpu
            self._ticks = 0
            self._sound_ticks = 0
        else:
            self._ticks += 1
            self._sound_ticks += 1

        disk = self._own_disk.info
        is_disk_sound = disk is None or disk.state is DiskState.SOUND
        if not is_disk_sound:
            self._sound_ticks = 0

        cpu -= self._cpu_before
        if cpu >= HANG_CPU or self._sound_ticks >= HANG_TICKS:
            how = f"has used the processor for {cpu:.0f} s" if cpu >= HANG_CPU else f"has waited for {self._ticks} s"
            self._failed(Failure(TablesHang(f"{self._config.folder}/tables: one call {how}, and does not return")))
            return
        is_stalled = cpu >= STALL_CPU or self._ticks >= STALL_TICKS
        self._update_alarm(is_stalled and is_disk_sound)
        if is_stalled:
            self._stalled()

    # ---- the scrub

    def _is_scrub_due(self) -> bool:
        """Whether a scrub pass should run now.  A wall clock that was set back by a period or more causes a pass
        too."""
        scrub = self._machine.scrub
        period = scrub_period(self._config.scrub_period, self._worked)
        if not self._ticker.running or self._runtime.reactor.seconds() < self._scrub_from:
            return False
        is_due = period > 0 and (bool(scrub.position) or abs(self._runtime.wall_time() - scrub.ended) >= period)
        if not (is_due or self._has_aside):
            return False
        status = self._raft.status()
        if self._has_aside and status.applied_index < min(self._logged, status.last_index):
            return False  # new tables are not proven before they have caught up with the log
        return status.leader is not None and not status.lacks_tables

    async def _scrub(self) -> None:
        """Scrub the tables slice by slice, until the pass is complete or the server stops.  Raises StoreError."""
        clock = self._runtime.reactor
        self._worked = 0.0
        while True:
            begun = clock.seconds()
            saves = begun - self._saved_at >= SAVE_INTERVAL
            self._saved_at = begun if saves else self._saved_at
            if await self._executor.run(self._slice, self._limit, saves, int(self._runtime.wall_time())):
                await self._passed()
                return
            if not self._ticker.running:
                return

            took = clock.seconds() - begun
            self._worked += took
            longest = 0.0 if self._has_aside else self._limit / MIN_RATE - took  # an alarm waits for that pass
            for_clients = min(self._database.rest_after(took), longest)
            if took > SLICE_TIME:
                self._limit = max(MIN_SLICE_RECORDS, self._limit // 2)
            else:
                self._limit = min(MAX_SLICE_RECORDS, 2 * self._limit)

            rest = min(max(SLICE_TIME, REST_FACTOR * took, for_clients), SAVE_INTERVAL)
            rested: Deferred[None] = Deferred()
            self._resting = clock.callLater(rest, rested.callback, None)
            await rested

    def _slice(self, limit: int, saves: bool, now: int) -> bool:
        """
        Scrub one slice on the tables' thread, and return whether the scrub is complete.  A sync saves the position.
        """
        machine = self._machine
        if is_complete := machine.scrub_next(limit):
            machine.scrub.ended = now
            machine.scrub.save(machine.state_hash())
        if (is_complete and self._has_aside) or (saves and not is_complete):
            machine.sync()
        return is_complete

    async def _passed(self) -> None:
        _log.info("the scrub has read all tables, and they match their hash")
        if self._has_aside and self._ticker.running:
            try:
                await self._executor.run(remove_aside, self._disk, self._config.folder)
            except DiskError as error:
                _log.warn("the damaged tables could not be removed: {error}", error=error)
            self._has_aside = False
        self._is_scrubbing = False
