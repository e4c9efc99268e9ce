"""Remembers the state of the cluster that this machine has last served, to detect a rollback of all its disks.

It is kept on none of the disks, so it shows when they have all been put back.  It may be lost, and no start needs it.
Each entry names the disks' paths, because a copy that was served at another path says nothing about the originals.
"""

import json
from collections.abc import Collection
from contextlib import suppress

from attrs import evolve, frozen

from dfs.codec.compile import Malformed
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage
from dfs.runtime.address import parse_address
from dfs.runtime.interfaces import Runtime
from dfs.serve.system import ISystem

MAX_ENTRIES = 8
WRITE_INTERVAL = 60.0  # seconds; the system's disk may be a memory card


@frozen
class Served:
    """One entry of the note.

    :ivar members: the addresses of that branch's members.  The disks may have only those of another branch.
    """

    epoch: int
    position: Lineage
    paths: tuple[str, ...]
    members: tuple[str, ...] = ()


class LastServed:
    """Reads and writes the machine's note of the epoch and position that it has last served from these disks.

    :ivar latest: of these disks.  It may not be written yet.
    :ivar served_from: the paths that it had at the start.
    """

    def __init__(self, system: ISystem, runtime: Runtime) -> None:
        self.latest: Served | None = None
        self.served_from: tuple[str, ...] = ()
        self._system = system
        self._runtime = runtime
        self._cluster = ""
        self._written: Served | None = None
        self._next_write = 0.0

    @property
    def epoch(self) -> int | None:
        return self.latest.epoch if self.latest else None

    @property
    def position(self) -> Lineage:
        return self.latest.position if self.latest else Lineage()

    async def recall(self, cluster: str, named: Collection[str], former: Collection[str]) -> None:
        """Load the latest entry for these disks, and add the paths at which they are now.

        :param former: the paths that their config has.
        """
        self._cluster = cluster
        paths = {*named, *former}
        entries = await self._runtime.threads.run(self._read)
        found = next((each for each in entries if not paths.isdisjoint(each.paths)), None)
        self.latest = found and evolve(found, paths=tuple(sorted({*found.paths, *named})))
        self.served_from = found.paths if found else ()
        self._written = entries[0] if entries else None

    async def remember(
        self, cluster: str, epoch: int, lineage: Lineage, paths: Collection[str], members: Collection[str] = ()
    ) -> None:
        """Note what is served now.  A new epoch, run, path or member is written at once; further changes within one run
        are written at intervals.
        """
        self._cluster = cluster
        self.latest = latest = Served(epoch, lineage.position(), tuple(sorted(paths)), tuple(sorted(members)))
        written = self._written
        is_alike = written is not None and evolve(written, position=latest.position) == latest
        is_same_stage = is_alike and written is not None and written.position.stage == latest.position.stage
        if not is_same_stage or self._is_due():
            await self.write()

    def _is_due(self) -> bool:
        return bool(self._runtime.reactor.seconds() >= self._next_write)

    async def write(self) -> None:
        if self.latest is not None and self.latest != self._written:
            self._written = self.latest
            self._next_write = self._runtime.reactor.seconds() + WRITE_INTERVAL
            await self._runtime.threads.run(self._write, self.latest)

    def _read(self) -> list[Served]:
        return entries_of(self._system.recall(self._cluster))

    def _write(self, latest: Served) -> None:
        entries = [latest, *(each for each in self._read() if not set(each.paths) <= set(latest.paths))]
        self._system.remember(self._cluster, json.dumps([_row(each) for each in entries[:MAX_ENTRIES]]))


def entries_of(note: str) -> list[Served]:
    """Decode a cluster's note, the latest entry first.  A damaged note has none."""
    with suppress(ValueError, TypeError, Malformed):
        return [_entry(*row) for row in json.loads(note)]
    return []


def _row(entry: Served) -> tuple[object, ...]:
    return entry.epoch, LINEAGE_CODEC.encode(entry.position).hex(), entry.paths, entry.members


def _entry(epoch: int, position: str, paths: list[str], members: Collection[str] = ()) -> Served:
    """Decode a row of the note.  Those of 0.5.0 have no members.  Raises ValueError, TypeError or Malformed."""
    addresses = tuple(str(parse_address(each)) for each in members)
    return Served(epoch, LINEAGE_CODEC.decode(bytes.fromhex(position)), tuple(paths), addresses)
