"""Measures how long a disk takes for a sync, by timing its probes (dfs.disk.probe, doc/adr/slow-disks.md).

A probe is the same small write on every disk, so the times of different disks can be compared.  The *sync time* is the
median of the last five.  One stall does not move it.

Further probes are made only for a reason, so that an idle disk can still spin down:

- the last probe disagrees with the median on whether syncs are long;
- an ordinary call has waited long for the disk;
- the sync time is long.  Then the pause between two probes doubles, in order to notice a recovery.
"""

import math
from collections import deque
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

LONG_SYNC = 0.5
"""Seconds from which a sync is long.  A sound spinning disk under load needs a tenth of that."""

SAMPLE_COUNT = 5
MAJORITY = SAMPLE_COUNT // 2 + 1

AWAKE_SECONDS = 10.0
"""Seconds after a probe in which the disk cannot have spun down.  A long probe after that may be a spin-up."""

REPEAT_DELAY = 1.0
"""Seconds until the next probe, after one that settles nothing."""

MIN_PAUSE = 5.0
"""Seconds at least between two probes that are made for another reason."""

WORK_WINDOW = 15.0
"""Seconds over which the disk's work is added up."""


class DiskSpeed:
    """Keeps the sync time of one disk.  Used on the reactor thread.

    :param run: calls a function on the probe's thread.
    :ivar sync_time: in seconds, or 0 while it is not known.
    :ivar probe: begins a probe, unless one is running.
    :ivar work: returns the seconds that the bytes moved so far would keep any disk busy.
    :ivar on_change: called when the sync time becomes long, or short again.
    """

    def __init__(self, clock: IReactorTime, run: Callable[..., Deferred[Any]]) -> None:
        self.sync_time = 0.0
        self.probe: Callable[[], None] = lambda: None
        self.work: Callable[[], float] = float
        self.on_change: Callable[[], None] = lambda: None
        self._clock = clock
        self._run = run
        self._samples: deque[tuple[float, bool]] = deque(maxlen=SAMPLE_COUNT)  # seconds, and whether it was busy
        self._work_done: deque[tuple[float, float]] = deque()  # by time, within WORK_WINDOW
        self._probed_at = self._changed_at = -math.inf
        self._began = -math.inf  # of the latest probe
        self._repeat: IDelayedCall | None = None
        self._is_stopped = False

    @property
    def is_busy(self) -> bool:
        """Whether the disk's own work explains a long sync time, as while a heal fills it."""
        return self.sync_time >= LONG_SYNC and any(was_busy for _, was_busy in self._samples)

    def run(self, probe: Callable[[], Any]) -> Deferred[Any]:
        """Call ``probe`` on its thread, and take its time."""
        self._began = self._clock.seconds()
        return self._run(probe).addCallback(self._probed, self._began)

    def check(self, waited: float) -> None:
        """Begin a probe if there is a reason.  Call this every few seconds.

        :param waited: for how many seconds an ordinary call has been waiting for the disk.
        """
        now = self._clock.seconds()
        if not self._work_done or now - self._work_done[-1][0] >= 1.0:
            self._work_done.append((now, self.work()))
        while now - self._work_done[0][0] > WORK_WINDOW:
            self._work_done.popleft()

        # A probe that is long already need not end to tip the median.  On a slow disk that would take many seconds.
        is_running = 0 < self._began - self._probed_at <= AWAKE_SECONDS
        if is_running and self.sync_time < LONG_SYNC <= now - self._began:
            self._take_median([*(each for each, _ in self._samples), now - self._began][-SAMPLE_COUNT:])

        if self.sync_time >= LONG_SYNC:
            pause = max(MIN_PAUSE, self._probed_at - self._changed_at)
        else:
            pause = MIN_PAUSE if waited >= LONG_SYNC else math.inf
        if now - self._probed_at > pause and not self._is_stopped:
            self.probe()

    def stop(self) -> None:
        """Begin no more probes."""
        self._is_stopped = True
        self._cancel_repeat()

    def _probed(self, result: Any, began: float) -> Any:
        now = self._clock.seconds()
        is_long = now - began >= LONG_SYNC
        may_be_spin_up = is_long and began - self._probed_at > AWAKE_SECONDS
        self._probed_at = now
        if not may_be_spin_up:
            self._samples.append((now - began, is_long and self._has_much_work()))
            self._take_median([each for each, _ in self._samples])

        self._cancel_repeat()
        is_unsettled = may_be_spin_up or is_long != (self.sync_time >= LONG_SYNC)
        if is_unsettled and not self._is_stopped:
            self._repeat = self._clock.callLater(REPEAT_DELAY, self.probe)
        return result

    def _has_much_work(self) -> bool:
        return bool(self._work_done) and self.work() - self._work_done[0][1] >= WORK_WINDOW

    def _take_median(self, samples: list[float]) -> None:
        was_long = self.sync_time >= LONG_SYNC
        times = sorted(samples)
        if len(times) >= MAJORITY:
            self.sync_time = times[-MAJORITY]
        elif times[0] < LONG_SYNC:
            self.sync_time = times[0]
        if was_long != (self.sync_time >= LONG_SYNC):
            self._changed_at = self._clock.seconds()
            self.on_change()

    def _cancel_repeat(self) -> None:
        if self._repeat is not None and self._repeat.active():
            self._repeat.cancel()
