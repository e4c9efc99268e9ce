"""Counts the rows that the leader's routine jobs read, with phantom objects at two sizes.  Prints a table.

The questions of each job run on the tables of a stopped member.  The bytes that they read are then scaled to the 300
million records of doc/internals/scale.md, and turned into the time of a spinning disk in the worst case: nothing is
cached, and each page costs a seek.
"""

import argparse
import signal
from collections.abc import Callable
from contextlib import closing
from typing import Any

from attrs import frozen

from bench.years.phantoms import PhantomDfs
from dfs.chunkserver.reports.inventory import RANGES_PER_COMPARISON, REPLICAS_PER_RANGE
from dfs.chunkserver.store.index import ListedReplica, ReplicaIndex
from dfs.disk.real import RealDisk
from dfs.kv.folder import StoreFolder
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.cluster.own_tables import USUAL_PERIOD
from dfs.metaserver.healing import scans
from dfs.metaserver.leader import inventories
from dfs.metaserver.tables import census, conversions, queries, schema
from dfs.metaserver.tables.replica_sums import ReplicaSums
from dfs.metaserver.tables.walks import ROUTINE_MS
from dfs.protocol.values import FileId, Generation
from dfs.runtime.rest import rest_after

TARGET_RECORDS = 300_000_000
PAGE = 4096
SEEK = 0.008
HOUR = 3600.0
DAY = 86_400.0

FIRST_INVENTORY = "inventories after a member's start"
INVENTORY = "inventories that agree"
BACKUP = "backup"
SCRUB = "scrub of the tables"
SWEEP = "sweep of all chunks"
WALK = "walk over all files"
CENSUS = "census, if the metrics are read while files change"
PERIODS = {
    BACKUP: DAY,
    SCRUB: USUAL_PERIOD,
    SWEEP: ROUTINE_MS / 1000,
    WALK: ROUTINE_MS / 1000,
    INVENTORY: inventories.INTERVAL,
    CENSUS: 0.0,
}
"""The usual ones, before the rest stretches them."""


class Reads:
    """A store that notes which rows are read.  A job reads in key order, so it finds a row in the cache the second
    time."""

    def __init__(self, store: IKeyValueStore) -> None:
        self._store = store
        self.lengths: dict[bytes, int] = {}

    def get(self, key: bytes) -> bytes | None:
        value = self._store.get(key)
        if value is not None:
            self.lengths[key] = len(key) + len(value)
        return value

    def scan(self, start: bytes, end: bytes | None, limit: int) -> list[tuple[bytes, bytes]]:
        pairs = self._store.scan(start, end, limit)
        self.lengths.update((key, len(key) + len(value)) for key, value in pairs)
        return pairs


@frozen
class Cost:
    rows: int
    length: int


def _everything(store: IKeyValueStore) -> None:
    start = b""
    while pairs := store.scan(start, None, 1000):
        start = pairs[-1][0] + b"\0"


def _sweep(store: IKeyValueStore) -> None:
    after: bytes | None = b""
    while after is not None:
        after = scans.answer(store, scans.Request(scans.SWEEP, after, ())).after


def _walk(store: IKeyValueStore) -> None:
    at: tuple[int, int] | None = (0, 0)
    while at is not None:
        at = conversions.walk(store, at, False).next


def _census(store: IKeyValueStore) -> None:
    places = {node: census.FailureDomains(node, "", True) for node, _ in queries.nodes_page(store, 0)}
    after: bytes | None = b""
    while after is not None:
        _, after = census.count_page(store, after, places)


class Inventories:
    """The inventories of all chunk servers, each of which holds exactly the replicas that the tables record."""

    def __init__(self, store: IKeyValueStore) -> None:
        self._sums = ReplicaSums()
        self._indexes = {node: ReplicaIndex() for node, _ in queries.nodes_page(store, 0)}
        for node, index in self._indexes.items():
            after = b""
            while page := queries.replicas_page(store, node, after):
                for file_id, chunk, record in page:
                    index.add(ListedReplica(FileId(file_id), chunk, Generation(1), record.length, record.number))
                after = schema.place(*page[-1][:2])

    def compare(self, store: IKeyValueStore, size: int) -> None:
        """Compare each inventory with the tables range by range, as the leader does.

        :param size: of a range.  Another one has the nodes cut elsewhere, as they do after deletes.
        """
        sums = self._sums
        for node, index in self._indexes.items():
            after = inventories.FIRST_PLACE
            while after != schema.LAST_PLACE:
                ranges = index.ranges(after, RANGES_PER_COMPARISON, size)
                known = [told for told in ranges if told.upto <= sums.known_upto(node)]
                if known and sums.are_recorded(store, node, after, known):
                    after = known[-1].upto
                    ranges = ranges[len(known) :]
                for told in ranges:
                    if not sums.is_recorded(store, node, after, told):
                        raise RuntimeError(f"the inventory of node {node} differs")
                    after = told.upto


def count(objects: int) -> dict[str, Cost]:
    """Count the rows and bytes that each routine job reads in a cluster with so many phantom objects."""
    with PhantomDfs(disks=6) as side:
        side.begin()
        side.add_phantoms(objects)
        with closing(StoreFolder(RealDisk(), f"{side.members()[0]}/tables")) as folder:
            store = folder.open()

            def cost(job: Callable[..., None], *arguments: int) -> Cost:
                reads: Any = Reads(store)
                job(reads, *arguments)
                return Cost(len(reads.lengths), sum(reads.lengths.values()))

            whole = cost(_everything)
            taken = Inventories(store)
            return {
                BACKUP: whole,
                SCRUB: whole,
                SWEEP: cost(_sweep),
                WALK: cost(_walk),
                FIRST_INVENTORY: cost(taken.compare, REPLICAS_PER_RANGE),
                INVENTORY: cost(taken.compare, REPLICAS_PER_RANGE + REPLICAS_PER_RANGE // 4),
                CENSUS: cost(_census),
            }


def seconds_at_target(job: str, small: dict[str, Cost], large: dict[str, Cost]) -> float:
    """Estimate the disk's seconds for one run of a job on TARGET_RECORDS records, by extrapolating the two counts
    linearly.

    The inventories that agree read one range for each message, and two sizes that fit a test have too few messages to
    show that.  So they get at least that share of the first ones.
    """
    per_record = (large[job].length - small[job].length) / (large[BACKUP].rows - small[BACKUP].rows)
    seconds = per_record * TARGET_RECORDS / PAGE * SEEK
    return (
        max(seconds, seconds_at_target(FIRST_INVENTORY, small, large) / RANGES_PER_COMPARISON)
        if job == INVENTORY
        else seconds
    )


def period(job: str, seconds: float) -> float:
    """Return the seconds from one run of a job to the next, if a run takes ``seconds``."""
    return max(PERIODS[job], seconds + rest_after(seconds))


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.years.routine", description=__doc__)
    parser.add_argument("--objects", type=int, nargs=2, default=[20_000, 200_000], metavar="COUNT")
    few, many = parser.parse_args(words).objects
    if not 0 < few < many:
        parser.error("--objects takes two counts, the smaller one first")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind

    small = count(few)
    large = count(many)
    print(f"| job | rows, {few:,} objects | rows, {many:,} | hours at the target | every, days | share of the disk |")
    print("|---|---|---|---|---|---|")
    for job in small:
        seconds = seconds_at_target(job, small, large)
        routine = " | "
        if job in PERIODS:
            routine = f"{period(job, seconds) / DAY:.2g} | {seconds / period(job, seconds):.1%}"
        print(f"| {job} | {small[job].rows:,} | {large[job].rows:,} | {seconds / HOUR:.2g} | {routine} |")


if __name__ == "__main__":
    main()
