"""Deletes the snapshots that do not stay, and the bytes that only they use.  Nothing else deletes either.

1. Read every tree of the snapshots that stay, and find each of their blobs in a pack that is there with its size.
   If one is lacking, delete nothing: an older snapshot may have the only sound version of that file.
2. Delete the other snapshots.
3. Delete the packs of which nothing is in use, after the index files that name them.
4. Copy what is in use out of packs that are mostly unused, or small, read the copies back, and delete those packs.

A pruning may be killed at any point, and the next one finishes its work.  Steps 2 and 3 free the space that step 4
needs.  A disk keeps a reserve for the index files of step 3.  Where not even those fit, as in a bucket at its quota,
the unused packs go first.
"""

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from itertools import batched, pairwise
from math import ceil, inf

from attrs import frozen

from dfs.client.backup.repository.backend import PACKS, SNAPSHOTS, SPARE, files_in, path_of
from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.index import Index, State
from dfs.client.backup.repository.locks import holding
from dfs.client.backup.repository.mending import mend_packs
from dfs.client.backup.repository.repacking import Repacking
from dfs.client.backup.repository.retention import staying
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import REQUESTS_AT_ONCE, Repository
from dfs.client.backup.repository.usage import PackUse, Usage
from dfs.client.sync.bucket import Full
from dfs.erasing.gate import ErasurePermit, try_permit
from dfs.erasing.proofs import BackupFiles
from dfs.runtime.concurrency import gather

MAX_WASTE = 0.5
"""A pack is copied if more than this share of it is unused.  So no more bytes are copied than are freed."""

MAX_WASTE_WHEN_FULL = 0.05
SMALL_PACK = 1 << 20
MAX_SMALL_PACKS = 100
"""Each round leaves a few small packs.  They are joined once there are so many."""

MAX_BATCH = 256 << 20
"""Bytes that are copied before their former packs are deleted."""

ERASURES_PER_LOOK = 64  # at the lock
MAX_CUTS = 64
"""Into so many groups the snapshots are divided, to find how many must go to make room."""

MEND_HINT = "run `dfs mirror check --repair` for this backup, which stores again what the cluster still has"


@frozen
class Pruned:
    """
    :ivar snapshots: how many were deleted.
    :ivar freed: by how many bytes the packs have shrunk.
    :ivar until_ms: the time at which the newest of those snapshots was replaced, or 0.
    """

    snapshots: int = 0
    freed: int = 0
    until_ms: int = 0


@frozen
class Room:
    """What :func:`prune` would do on a full target with this ``erase_up_to``.

    :ivar until_ms, freed, snapshots: as in Pruned.
    :ivar is_enough: it frees the bytes that are needed.  Otherwise it erases all that may go.
    """

    erase_up_to: int
    until_ms: int
    freed: int
    snapshots: int
    is_enough: bool


async def prune(
    repository: Repository,
    keep_seconds: int,
    released: Collection[int] = (),
    erase_up_to: int = 0,
    only_if_expired: bool = False,
    is_full: bool = False,
) -> Pruned:
    """Delete what :func:`staying` does not keep, and what an unfinished round has sent.  Raises Damaged, and
    RepositoryLocked.

    :param released, erase_up_to: as for :func:`staying`.
    :param only_if_expired: do nothing unless a snapshot goes.
    :param is_full: also copy the packs of which only a little is unused.
    """
    async with holding(repository, is_exclusive=True) as lock:
        snapshots = await _read_state(repository)
        kept = staying(snapshots, keep_seconds, released, erase_up_to)
        if only_if_expired and len(kept) == len(snapshots):
            return Pruned()

        await repository.list_packs()
        before = await repository.ask(Index.listed_bytes)
        usage = await Usage.begin(repository)
        await usage.add(kept)
        pruning = _Pruning(Repacking(repository, lock, usage))
        await pruning.run(snapshots, kept, is_full)

        await repository.list_packs()
        freed = max(0, before - await repository.ask(Index.listed_bytes))
        return Pruned(len(snapshots) - len(kept), freed, _replaced_ms(snapshots, kept))


async def plan_room(
    repository: Repository, keep_seconds: int, needed: int, released: Collection[int] = (), free: float = inf
) -> Room:
    """Find the fewest of the oldest snapshots whose erasure frees ``needed`` bytes, and leaves none that is damaged.
    It writes nothing.  Raises Damaged if one is damaged that may not go.

    :param free: the bytes that are left for the copies of packs, with the reserve.
    """
    async with repository.one_holder:
        snapshots = await _read_state(repository)
        await repository.list_packs()
        numbers = sorted({each.number for each in snapshots if each.number})[:-1]
        step = ceil(len(numbers) / MAX_CUTS) or 1
        cuts = [0, *(group[-1] for group in batched(numbers, step, strict=False))]

        # A cut is a value of `erase_up_to`.  A blob gets the rank of the last cut after which it is still in use.
        usage = await Usage.begin(repository)
        for rank in reversed(range(len(cuts))):
            await usage.add(staying(snapshots, keep_seconds, released, cuts[rank]), rank)
        if await usage.lacking(len(cuts) - 1):
            raise _not_pruned(repository)
        unknown = sum(size for _, size in await repository.ask(Index.unknown_packs, b"", -1))

        async def room(rank: int) -> Room:
            freed = unknown
            for pack in _worth_copying(await usage.packs(rank), is_full=True):
                if pack.used <= free + freed:
                    freed += pack.size - pack.used
            kept = staying(snapshots, keep_seconds, released, cuts[rank])
            is_enough = freed >= needed and not await usage.lacking(rank)
            return Room(cuts[rank], _replaced_ms(snapshots, kept), freed, len(snapshots) - len(kept), is_enough)

        low, high = 0, len(cuts) - 1
        while low < high:
            middle = (low + high) // 2
            low, high = (low, middle) if (await room(middle)).is_enough else (middle + 1, high)
        return await room(low)


async def _read_state(repository: Repository) -> list[Snapshot]:
    snapshots = await repository.all_snapshots()
    if repository.damaged_snapshots:
        path = path_of(SNAPSHOTS, min(repository.damaged_snapshots))
        message = f"nothing is pruned, because the snapshot {path} of {repository.title} cannot be read"
        raise Damaged(message, "if that lasts, delete this file")
    await repository.refresh()
    return snapshots


def _not_pruned(repository: Repository) -> Damaged:
    return Damaged(f"{repository.title} is not pruned further, because a snapshot that must stay is damaged", MEND_HINT)


def _replaced_ms(snapshots: Sequence[Snapshot], kept: Iterable[Snapshot]) -> int:
    """The time of the snapshot after the newest one that goes.  The newest of all never does."""
    ids = {each.id for each in kept}
    return next((later.time_ms for each, later in reversed(list(pairwise(snapshots))) if each.id not in ids), 0)


def _is_wasteful(pack: PackUse, max_waste: float) -> bool:
    return pack.size - pack.used > pack.size * max_waste


def _worth_copying(packs: Sequence[PackUse], is_full: bool) -> list[PackUse]:
    if is_full:
        wasteful = (each for each in packs if _is_wasteful(each, MAX_WASTE_WHEN_FULL))
        return sorted(wasteful, key=lambda each: each.used)  # each copy makes room for the next
    small = SMALL_PACK if sum(each.size < SMALL_PACK for each in packs) > MAX_SMALL_PACKS else 0
    return [each for each in packs if _is_wasteful(each, MAX_WASTE) or each.size < small]


class _Pruning:
    """The steps of one pruning, once it knows what the snapshots that stay use."""

    def __init__(self, repacking: Repacking) -> None:
        self._repacking = repacking
        self._repository = repacking.repository
        self._usage = repacking.usage
        self._lacking = 0

    async def run(self, snapshots: Sequence[Snapshot], kept: Sequence[Snapshot], is_full: bool) -> None:
        if await self._usage.lacking():
            await mend_packs(self._repacking)
        self._lacking = await self._usage.lacking()

        await self._delete_snapshots(snapshots, kept)
        await self._delete_unnamed_packs()
        await self._delete_packs([each.id for each in await self._usage.packs() if not each.used])

        await mend_packs(self._repacking)
        await self._repack(_worth_copying(await self._usage.packs(), is_full), is_full)

    async def _permit(self, packs: Collection[bytes] = ()) -> ErasurePermit:
        """The permit to delete snapshots, or these packs.  Raises Damaged."""
        permit = try_permit(BackupFiles(self._lacking, await self._usage.only_in(packs)))
        if permit is None:
            raise _not_pruned(self._repository)
        return permit

    async def _erase(self, paths: Iterable[str], permit: ErasurePermit) -> None:
        assert permit.verdict.is_allowed
        repository = self._repository
        lock = self._repacking.lock
        waiting = deque(paths)
        while waiting:
            await lock.confirm()
            # While the lock has no file, a round could begin in the room that the first deletion makes.
            count = min(ERASURES_PER_LOOK if lock.is_written else 1, len(waiting))
            page = [waiting.popleft() for _ in range(count)]
            for some in batched(page, REQUESTS_AT_ONCE, strict=False):
                await gather(repository.runtime.reactor, map(repository.backend.delete, some))

    async def _delete_snapshots(self, snapshots: Sequence[Snapshot], kept: Sequence[Snapshot]) -> None:
        permit = await self._permit()
        ids = {each.id for each in kept}
        expired = [each.id for each in snapshots if each.id not in ids]
        await self._erase([path_of(SNAPSHOTS, each) for each in expired], permit)
        self._repository.note_deleted_snapshots(expired)
        spares = files_in(self._repository.backend, f"{SPARE}/{SNAPSHOTS}")
        await self._erase([listed.path async for spare, listed in spares if spare not in ids], permit)

    async def _delete_unnamed_packs(self) -> None:
        """Delete the packs that no index file names: those of a killed writer, and damaged ones."""
        repository = self._repository
        packs = [pack for pack, _ in await repository.ask(Index.unknown_packs, b"", -1)]
        packs += await repository.ask(Index.pack_ids, [State.UNLISTED], b"", -1)
        await self._erase(_pack_paths(packs), await self._permit(packs))
        await repository.ask(Index.drop_packs, packs)

    async def _delete_packs(self, packs: Sequence[bytes]) -> None:
        permit = await self._permit(packs)
        try:
            await self._repacking.unlist(packs)
        except Full:
            # Until the index is replaced, it names packs that are gone.  So this process lists the packs before it
            # writes again, as does every other one that has found the target full.
            self._repository.has_listed_packs = False
            await self._erase(_pack_paths(packs), permit)
            await self._repacking.unlist(packs)
        else:
            await self._erase(_pack_paths(packs), permit)

    async def _repack(self, packs: Iterable[PackUse], is_full: bool) -> None:
        """Copy and delete packs, in batches that fit into the free space."""
        waiting = deque(packs)
        freed = 0
        while waiting:
            if (free := await self._repository.backend.free_bytes()) is None:  # a bucket does not tell
                free = freed if is_full else 2 * MAX_BATCH
            room = min(free // 2, MAX_BATCH)
            batch = [waiting.popleft()]
            room -= batch[0].used
            while waiting and (room := room - waiting[0].used) >= 0:
                batch.append(waiting.popleft())

            ids = [each.id for each in batch]
            await self._repacking.copy_out(ids)
            await self._delete_packs(ids)
            freed += sum(each.size - each.used for each in batch)


def _pack_paths(packs: Iterable[bytes]) -> list[str]:
    return [path_of(PACKS, pack) for pack in packs]
