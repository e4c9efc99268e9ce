"""Checks that at rest the present files have their scheme's redundancy if they fit, whatever the trash holds.

The pieces and the free space are read from the drives, so the check does not trust the leader's estimates.
"""

from collections import Counter
from collections.abc import Mapping

from dfs.disk.watermarks import watermarks_of
from dfs.protocol.redundancy import chunk_of, data_of
from dfs.protocol.values import CHUNK_SIZE
from dfs.simulation.serve.changes import StoredFile
from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.holdings import Piece
from dfs.simulation.serve.owner import Owner

SLACK = CHUNK_SIZE + (512 << 10)
"""Bytes that a drive may need beyond those of the pieces.  Healing uses none that lacks the space for a whole chunk."""

HEALING_LAG = 1.0
"""Seconds in which healing learns of an upload that was acknowledged with too few copies."""

HEALING_TIMEOUT = 60.0

type Pieces = Mapping[Drive, set[Piece]]


def pieces_by_drive(owner: Owner) -> Pieces:
    return {drive: owner.ledger.holdings([drive]).replicas for drive in owner.data_drives()}


def drives_survived(pieces: Pieces, file_id: int, chunk: int) -> int:
    """How many drives a chunk can lose, by its copies or by its shards.  It is negative if the chunk is lost."""
    holders = Counter(needed for held in pieces.values() for needed in _codes(held, file_id, chunk))
    return max((count - needed for needed, count in holders.items()), default=-1)


def _codes(held: set[Piece], file_id: int, chunk: int) -> set[int]:
    """For each of a chunk's pieces among these, how many of its kind give the chunk."""
    return {data_of(index) for owner, index in held if owner == file_id and chunk_of(index) == chunk}


def _room_without_trash(drive: Drive, held: set[Piece], deleted: Mapping[int, StoredFile]) -> int:
    """The bytes that healing could write to a drive if it held no deleted file."""
    trash = sum(
        len(file.content) // file.chunks // data_of(index) for each, index in held if (file := deleted.get(each))
    )
    return drive.files.free + trash - watermarks_of(drive.capacity).healing


async def _await_healing(owner: Owner) -> None:
    """Wait while status says that healing counts or copies, as just after a drive has returned.  A chunk for which it
    has found no place is no reason to wait.  Raises AssertionError after HEALING_TIMEOUT.
    """
    end = owner.world.clock.now + HEALING_TIMEOUT
    while True:
        await owner.sleep(HEALING_LAG)
        health = await owner.health()
        healing = health.healing if health else None
        if healing and not healing.counting and healing.chunks <= healing.aside:
            return
        assert owner.world.clock.now < end, f"healing does not end: {healing}"


async def check_redundancy(owner: Owner) -> None:
    """Let healing end, and check that no present chunk lacks a piece for which a drive has space, or would have without
    the trash.  The cluster must have no problem left.  Raises AssertionError, DFSError.
    """
    await _await_healing(owner)
    async with owner.client() as client:
        policies = (await client.folders.coding()).policies
        present = {info.file_id async for info in client.list("")}
    wanted = min(each.policy.scheme.parity for each in policies if each.policy)
    files = [file for file in owner.ledger.files.values() if file.file_id]
    pieces = pieces_by_drive(owner)

    lacking = [
        (file, chunk)
        for file in files
        for chunk in range(file.chunks)
        if file.file_id in present and drives_survived(pieces, file.file_id, chunk) < wanted
    ]
    needed = SLACK + sum(len(file.content) // file.chunks for file, _ in lacking)
    deleted = {file.file_id: file for file in files if file.is_deleted}
    roomy = [drive for drive, held in pieces.items() if _room_without_trash(drive, held, deleted) >= needed]
    for file, chunk in lacking:
        takers = [drive.name for drive in roomy if not _codes(pieces[drive], file.file_id, chunk)]
        assert not takers, f"{file.name} lacks redundancy at rest, although it fits on {takers} without the trash"
