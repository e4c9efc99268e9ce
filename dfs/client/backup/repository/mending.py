"""Finds damage in a repository, and mends what the repository itself can: all but the pieces of files.

A damaged pack gives up its sound blobs, and is taken out of the index.  Its file stays until a pruning has proven that
nothing needs it.  A piece that is lost so is *lacking*.  A round stores it again if the cluster still has the file,
which also mends the earlier snapshots that have that piece.
"""

from collections.abc import AsyncIterator
from math import inf

from attrs import frozen

from dfs.client.backup.repository.backend import CONFIG, INDEX, KEYS, SNAPSHOTS, SPARE, files_in, id_of, path_of
from dfs.client.backup.repository.crypto import Inauthentic
from dfs.client.backup.repository.index import Index, State
from dfs.client.backup.repository.locks import holding
from dfs.client.backup.repository.repacking import Repacking, verify_pack
from dfs.client.backup.repository.store import PAGE, REQUESTS_AT_ONCE, Repository
from dfs.client.backup.repository.usage import Usage
from dfs.client.errors import ChunkUnreadable, FileNotFound
from dfs.runtime.concurrency import for_each

PACKS_AT_ONCE = 2
NEWEST = 1  # the rank of the newest snapshot's blobs


@frozen
class Verified:
    """
    :ivar packs, size: of those that were found sound.
    :ivar damaged: the number of the other packs that were read.
    :ivar last: the id of the last pack that was read.
    """

    packs: int
    size: int
    damaged: int
    last: bytes


@frozen
class Mended:
    """
    :ivar repaired: the files that were written again or replaced.
    :ivar lacking: the blobs that some snapshot names, and of which no sound copy is left.
    :ivar lacking_in_newest: those of them that the newest snapshot names.
    """

    repaired: int
    lacking_in_newest: int
    lacking: int


async def verify_packs(repository: Repository, seconds: float = inf, after: bytes = b"") -> Verified:
    """Read packs whole, in the order of their ids, until all are read or the time is over.  It writes nothing.

    :param after: begin after this id, and go on with the lowest after the highest.
    """
    reactor = repository.runtime.reactor
    await repository.refresh()
    deadline = reactor.seconds() + seconds
    sizes: list[int] = []
    damaged: list[bytes] = []
    last = after

    async def due() -> AsyncIterator[bytes]:
        nonlocal last
        async for pack in _going_round(repository, after):
            yield (last := pack)
            if reactor.seconds() >= deadline:
                return

    async def verify(pack: bytes) -> None:
        if (size := await verify_pack(repository, pack)) is None:
            damaged.append(pack)
        else:
            sizes.append(size)

    await for_each(reactor, due(), verify, PACKS_AT_ONCE)
    await repository.refresh()  # a pack that a pruning has deleted meanwhile is no damage
    still_named = [pack for pack in damaged if await repository.ask(Index.files_naming, [pack])]
    return Verified(len(sizes), sum(sizes), len(still_named), last)


async def _going_round(repository: Repository, start: bytes) -> AsyncIterator[bytes]:
    for after, end in ((start, b"\xff" * 33), (b"", start)):
        while page := await repository.ask(Index.pack_ids, (State.TRUSTED, State.DAMAGED), after, PAGE):
            for pack in page:
                if pack > end:
                    return
                yield pack
            after = page[-1]


async def mend(repository: Repository) -> Mended:
    """Check all files but the packs, read all trees, and mend all damage found so far.  Raises RepositoryLocked."""
    async with holding(repository, is_exclusive=True) as lock:
        repaired = await _mend_from_spares(repository)
        snapshots = await repository.all_snapshots()
        await repository.refresh()
        await _verify_index_files(repository)
        await repository.list_packs()

        usage = await Usage.begin(repository)
        await usage.add(snapshots[-1:], NEWEST)
        await usage.add(snapshots)
        repaired += await mend_packs(Repacking(repository, lock, usage))
        return Mended(repaired, await usage.lacking(NEWEST), await usage.lacking())


async def mend_packs(repacking: Repacking) -> int:
    """Bring all blobs in use that can be read into trusted packs which an index file names, and take the damaged packs
    out of the index.  Returns how many files that has replaced.  The packs must have been listed just before.
    """
    repository = repacking.repository
    usage = repacking.usage
    damaged_files = sum(count is None for count in repository.index_files.values())
    if damaged_files or await usage.lacking():
        await repository.read_unlisted_packs()

    for pack in await usage.distrusted_packs():
        await verify_pack(repository, pack)  # its read may have failed only once
    await usage.read_again()

    await repacking.copy_out(await usage.distrusted_packs())
    added = await repacking.add_second_copies()
    damaged = await repository.ask(Index.pack_ids, [State.DAMAGED], b"", -1)
    if damaged or damaged_files:
        await repacking.unlist(damaged)
    replaced_packs = len(damaged) or min(added, 1)  # a lack of second copies counts as one lost pack
    return damaged_files + replaced_packs


async def _verify_index_files(repository: Repository) -> None:
    """Read the index files again.  They may have been read months ago, and a restore will need them."""
    for file in list(repository.index_files):
        if await _sound_content(repository, path_of(INDEX, file)) is None:
            repository.index_files[file] = None


async def _mend_from_spares(repository: Repository) -> int:
    """Where a file or its spare copy is damaged, write it again from the other.  Returns how many were written.

    A snapshot or a key file that is missing is left so, because the owner may have removed it with restic.
    """
    backend = repository.backend
    written = []

    async def paths() -> AsyncIterator[str]:
        yield CONFIG
        spare_keys = [key async for key, _ in files_in(backend, f"{SPARE}/{KEYS}")]
        keys = [key async for key, _ in files_in(backend, KEYS)]
        for key in spare_keys:
            if key in keys or not keys:
                yield path_of(KEYS, key)
        async for _, listed in files_in(backend, SNAPSHOTS):
            yield listed.path

    async def mend_pair(path: str) -> None:
        pair = {each: await _sound_content(repository, each) for each in (path, f"{SPARE}/{path}")}
        sound = next(filter(None, pair.values()), None)
        for each, content in pair.items():
            if content is None and sound is not None:
                await backend.put(each, sound, uses_reserve=True)
                written.append(each)

    await for_each(repository.runtime.reactor, paths(), mend_pair, REQUESTS_AT_ONCE)
    return len(written)


async def _sound_content(repository: Repository, path: str) -> bytes | None:
    """The bytes of a file, unless it is missing or damaged."""
    try:
        content = await repository.backend.get(path)
        if path.endswith(CONFIG):
            repository.document_in(path, content)
            return content
    except FileNotFound, ChunkUnreadable, Inauthentic:
        return None
    return content if id_of(content).hex() == path.rpartition("/")[2] else None
