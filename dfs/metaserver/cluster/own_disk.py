"""This metadata server probes its own disk (dfs.disk.probe).

A write to the log that fails ends the server.  The probe finds what no write does: a disk that fails while nothing is
stored, one that hangs, and a folder that was unmounted or deleted while the open log still accepts writes.
"""

import math
from collections.abc import Callable

from dfs.disk.interfaces import IDisk
from dfs.disk.probe import SUSPECT_AFTER_SECONDS, Condition, DiskState, DiskWatch, Probe, describe
from dfs.disk.speed import DiskSpeed
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.config import MetaConfig
from dfs.protocol.messages import ProblemKind
from dfs.protocol.messages.health import DiskInfo, disk_info
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.runtime.periodic import Ticker

REQUIRED_FILES = ("raft/identity", "raft/term-and-vote")
AWAKE_SECONDS = 5.0  # seconds after a probe


class OwnDisk:
    """
    Watches the disk of this metadata server.

    :param probed: called after each probe, and while one hangs.
    """

    def __init__(
        self, config: MetaConfig, runtime: Runtime, alarms: Alarms, probed: Callable[[Condition], None]
    ) -> None:
        self._config = config
        self._runtime = runtime
        self._alarms = alarms
        self._probed = probed
        self._watch: DiskWatch | None = None
        self._speed: DiskSpeed | None = None
        self._waited: Callable[[], float] = float
        self._ticker: Ticker | None = None
        self._executor: ISerialExecutor | None = None
        self._probed_at = -math.inf

    async def start(self, disk: IDisk, waited: Callable[[], float]) -> None:
        """Start probing the disk.  Call this once the folder is locked and has its log.  Raises DiskError.

        :param waited: tells for how many seconds the log or the tables have been in their present call.
        """
        config = self._config
        self._executor = executor = self._runtime.threads.serial_executor(f"probe {config.node}")
        probe = await executor.run(Probe, disk, config.folder, "LOCK", REQUIRED_FILES)
        self._speed = speed = DiskSpeed(self._runtime.reactor, executor.run)
        self._watch = watch = DiskWatch(probe, speed.run, config.probe_interval, self._found)
        self._waited = waited
        speed.probe = watch.probe_between_ticks
        watch.is_in_doubt = lambda: waited() > SUSPECT_AFTER_SECONDS
        self._ticker = Ticker(self._runtime.reactor, watch.tick_length, watch.tick, "probe")
        self._ticker.start()
        self._first = watch.check()

    async def stop(self) -> None:
        """Stop probing.  This waits for a running probe, unless the disk is known to have failed."""
        if self._ticker is not None:
            self._ticker.stop()
        if self._speed is not None:
            self._speed.stop()
        if self._executor is not None:
            stopped = self._executor.stop()
            if self._watch is None or self._watch.condition.state is not DiskState.FAILED:
                await stopped

    def sync_time(self) -> float:
        """The seconds that a sync takes on this disk, or 0 if that is not known.  It probes the disk if there is a
        doubt (dfs.disk.speed).
        """
        if self._speed is None:
            return 0.0
        self._speed.check(self._waited())
        return self._speed.sync_time

    @property
    def info(self) -> DiskInfo | None:
        """The disk's entry in the status, or None while the server starts."""
        return None if self._watch is None else disk_info(self._watch.probe, self._watch.condition)

    @property
    def was_just_probed(self) -> bool:
        """Whether the disk was probed so recently that it is still awake."""
        return bool(self._runtime.reactor.seconds() - self._probed_at < AWAKE_SECONDS)

    def _found(self, condition: Condition) -> None:
        self._probed_at = self._runtime.reactor.seconds()
        self._update_alarm(condition)
        self._probed(condition)

    def _update_alarm(self, condition: Condition) -> None:
        info = self.info
        if info is None or condition.state is DiskState.SOUND:
            self._alarms.clear(ProblemKind.METADATA_DISK, self._config.node)
            return
        self._alarms.set(
            ProblemKind.METADATA_DISK,
            self._config.node,
            f"{self._config.node}: the disk of {info.folder} {describe(condition)}. This metadata server cannot store"
            " changes",
        )
