"""Reads the SHA-256 of replicas from their footers, because the index saves memory by not keeping it."""

from collections.abc import Sequence
from contextlib import suppress

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files import reader
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.store.damage import DamageCheck
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.index import ListedReplica, ReplicaIndex
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import Busy, DFSError, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import ChunkRef

_log = Logger()

FOOTERS_PER_CALL = 32
"""Footers read by one call on a thread."""


class Hashes:
    """Reads the hashes of replicas from their footers.  A replica whose footer cannot be read is checked for damage."""

    def __init__(self, disk: StoreDisk, index: ReplicaIndex, damage: DamageCheck) -> None:
        self._disk = disk
        self._index = index
        self._damage = damage
        self._rechecks: dict[ChunkRef, Deferred[None]] = {}

    async def of_all(self, listed: Sequence[ListedReplica]) -> list[HeldReplica]:
        """Read the hashes of replicas, leaving out any that leave the index meanwhile.  Raises DiskFailed."""
        found = []
        for first in range(0, len(listed), FOOTERS_PER_CALL):
            part = listed[first : first + FOOTERS_PER_CALL]
            wanted = [(each.ref, self._index.location(each.ref)) for each in part]
            for each, sha256 in zip(part, await self._disk.with_files(_read, wanted), strict=True):
                footer = None
                if not sha256:
                    footer = await self._damage.recheck(each.ref, "its footer cannot be read")
                if (sha256 or footer) and self._index.get(each.ref) == each:
                    found.append(each.held(footer.sha256 if footer else sha256))
        return found

    async def of_locked(self, listed: ListedReplica) -> HeldReplica:
        """
        Read the hash of a replica whose lock the caller holds.  Raises Busy if the replica has to be checked first,
        which begins when the lock is free; DiskFailed.
        """
        ref = listed.ref
        try:
            return listed.held((await self._disk.with_files(reader.footer_of, ref, self._index.location(ref))).sha256)
        except (ReplicaCorrupt, ReplicaNotFound, Unreadable) as error:
            if ref not in self._rechecks:
                self._rechecks[ref] = Deferred.fromCoroutine(self._recheck(ref, str(error)))
            raise Busy(f"{self._disk.node} is checking the replica that it has of this chunk") from error

    async def _recheck(self, ref: ChunkRef, why: str) -> None:
        try:
            await self._damage.recheck(ref, why)
        except DFSError as error:
            _log.warn("{ref} cannot be checked: {error}", ref=ref, error=error)
        finally:
            self._rechecks.pop(ref, None)


def _read(disk: IDisk, layout: Layout, wanted: Sequence[tuple[ChunkRef, RecordLocation | None]]) -> list[bytes]:
    """Read each replica's SHA-256 from its footer.  A failure gives b"", and a second check finds the reason."""
    found = [b""] * len(wanted)
    for at, (ref, location) in enumerate(wanted):
        with suppress(DFSError, DiskError):
            found[at] = reader.footer_of(disk, layout, ref, location).sha256
    return found
