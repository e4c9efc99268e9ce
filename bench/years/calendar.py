"""Lets the clock of a real `dfs serve` skip days.  That must be started with :attr:`Calendar.environment`.

The product has no switch for this.  A ``sitecustomize`` calls :func:`install` in each of its processes.  That adds an
offset from a shared file to the wall clock, and gives the leader one more job, which carries out the orders of
:class:`Calendar`.  The monotonic clock does not skip, because every peer would time out.  The long periods that count
by it are shortened instead.  The large caches are made small, so that they are full after a year, as those of a real
cluster would be.
"""

import gc
import json
import mmap
import os
import struct
import time
from collections import Counter
from pathlib import Path
from typing import Any, cast
from weakref import WeakKeyDictionary

from attrs import evolve

lazy from dfs.chunkserver.store import ended
lazy from dfs.gateway.memory import ContentCache
lazy from dfs.kv import sqlite_store
lazy from dfs.kv.interfaces import IKeyValueStore, prefix_end
lazy from dfs.metaserver.apply import machine
lazy from dfs.metaserver.background import leadership
lazy from dfs.metaserver.leader import inventories
lazy from dfs.metaserver.leader.leader import Leader
lazy from dfs.metaserver.leader.periodic_job import PeriodicJob
lazy from dfs.metaserver.tables.schema import TABLES
lazy from dfs.protocol.connecting.control_pool import ControlConnections
lazy from dfs.raft.config import NodeConfig

DAY = 86_400
OFFSET = struct.Struct("d")  # seconds that were skipped in all
SHORT_PERIOD = 3.0  # seconds, in the place of hours and days
SMALL_CACHE = 32 << 10  # bytes
SMALL_QUEUE = 200  # events
OBJECTS = "Python objects"
"""Those that the garbage collector tracks in the process of the members and chunk servers."""
QUEUED = "dfs.raft.messages", "dfs.metaserver.tables.transaction"
"""The modules whose objects are left out: the cache of the log, and a follower's events.  Both queues are bounded, and
their length varies."""
ROOT = Path(__file__).parents[2]


class Calendar:
    """Makes the servers' clocks skip days.  It gives its orders to the leader through files in ``folder``.

    :ivar environment: for `dfs serve`.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        (folder / "offset").write_bytes(OFFSET.pack(0.0))
        hook = f"from bench.years.calendar import install\ninstall({str(folder)!r})\n"
        (folder / "sitecustomize.py").write_text(hook)
        self.environment = {
            "PYTHONPATH": f"{folder}{os.pathsep}{ROOT}",
            "DFS_AUDIT_SIZE": "64KiB",  # so that the audit log reaches its limit
            "DFS_QUARANTINE": str(SHORT_PERIOD),
            "DFS_HEARTBEAT_INTERVAL": "0.5",  # chunk servers learn the time by these
        }

    def now(self) -> float:
        """The wall time of the servers."""
        (offset,) = OFFSET.unpack((self._folder / "offset").read_bytes())
        return time.time() + float(offset)

    def order(self, days: int, counts_objects: bool = False) -> None:
        """Have the leader skip so many days, run all its jobs, and count its rows.

        :param counts_objects: also count the OBJECTS, which takes a tenth of a CPU second.
        """
        (self._folder / "counts").unlink(missing_ok=True)
        _write(self._folder / "order", [days, counts_objects])

    def counts(self) -> dict[str, int] | None:
        """Return the number of rows by table, and perhaps the OBJECTS. None until the last order was carried out."""
        path = self._folder / "counts"
        return json.loads(path.read_text()) if path.exists() else None


def _write(path: Path, value: Any) -> None:
    part = path.with_suffix(".part")
    part.write_text(json.dumps(value))
    part.replace(path)


def install(folder: str) -> None:
    """Make this process follow the calendar.  Call it before anything has kept a reference to ``time.time``."""
    with open(f"{folder}/offset", "r+b") as file:
        offset = mmap.mmap(file.fileno(), OFFSET.size)
    real_time = time.time
    time.time = lambda: real_time() + OFFSET.unpack(offset)[0]

    async def obey(leader: Leader) -> bool:
        order = Path(folder, "order")
        if not order.exists():
            return False
        days, counts_objects = json.loads(order.read_text())
        seconds = days * DAY
        order.unlink()

        # Both clocks move in one turn, so the leader sees no drift between them.
        OFFSET.pack_into(offset, 0, OFFSET.unpack(offset)[0] + seconds)
        leader.services.clock._clock._base_ms += 1000 * seconds
        await leader.record_time()
        for job in leader.periodic.values():
            job.wake()
        counts = await leader.services.database.read_stale(count_rows)
        if counts_objects:
            gc.collect()
            counts[OBJECTS] = sum(type(each).__module__ not in QUEUED for each in gc.get_objects())
        _write(Path(folder, "counts"), counts)
        return False

    estimate_ms = ControlConnections.cluster_time_ms
    followed = WeakKeyDictionary[ControlConnections, float]()

    def cluster_time_ms(pool: ControlConnections) -> int:
        """Add the skipped time to a client's estimate, because a client counts on from the time that it was given
        once."""
        (skipped,) = OFFSET.unpack(offset)
        if pool._time_ms:
            pool._time_ms += int(1000 * (skipped - followed.get(pool, skipped)))
        followed[pool] = skipped
        return estimate_ms(pool)

    ControlConnections.cluster_time_ms = cluster_time_ms  # type: ignore[method-assign, assignment]
    machine.MAX_IDLE_MS = 1000 * DAY * 1000
    ended.REMEMBER_SECONDS = SHORT_PERIOD
    inventories.INTERVAL = SHORT_PERIOD
    leadership.JOBS[cast(PeriodicJob, "calendar")] = leadership.JobSpec(0.1, obey)
    _shrink_caches()


def _shrink_caches() -> None:
    """Make the caches small: those of the log, of a follower's events, of SQLite, and of the small files that the
    gateway has read.
    """
    core_config = NodeConfig.core_config
    make_cache = ContentCache.__init__

    def small_core_config(self: NodeConfig) -> Any:
        return evolve(core_config(self), cache_bytes=SMALL_CACHE)

    def make_small_cache(self: ContentCache, size: int, processes: Any = None) -> None:
        make_cache(self, SMALL_CACHE, processes)

    NodeConfig.core_config = small_core_config  # type: ignore[method-assign]
    machine.MAX_EVENTS = SMALL_QUEUE  # type: ignore[attr-defined]
    sqlite_store.PAGE_CACHE = sqlite_store.BLOCK_CACHE = SMALL_CACHE
    ContentCache.__init__ = make_small_cache  # type: ignore[method-assign]


def count_rows(store: IKeyValueStore) -> dict[str, int]:
    """Count the rows of each table, by its name.  Empty tables are left out."""
    rows = Counter[str]()
    for name, table in TABLES.items():
        start = table.letter
        while pairs := store.scan(start, prefix_end(table.letter), 1000):
            rows[name] += len(pairs)
            start = pairs[-1][0] + b"\0"
    return dict(rows)
