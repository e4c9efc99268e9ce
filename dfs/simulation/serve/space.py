"""Compares what dfs says of its space with the bytes on the drives, and lets edited files meet full drives.

The tables only tell which files need a content.  Its bytes and the free space are read from the drives, so the checks
trust none of the leader's sums.
"""

from collections.abc import Container

from dfs.chunkserver.server import ChunkServer
from dfs.client import Properties
from dfs.client.api import Client
from dfs.client.parts.edits import Edit, Shared
from dfs.disk.watermarks import watermarks_of
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import Keeper
from dfs.protocol.messages import FileInfo, SpaceUse
from dfs.protocol.redundancy import DEFAULT_COPIES, chunk_of, data_of
from dfs.protocol.values import CHUNK_SIZE
from dfs.simulation.checks.stored_bytes import keepers, stored_bytes_problem
from dfs.simulation.cluster.disk_view import write_file
from dfs.simulation.cluster.inspection import leads, store_of
from dfs.simulation.serve.drives import Drive
from dfs.simulation.serve.holdings import Piece
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import Owner
from dfs.simulation.serve.redundancy import drives_survived, pieces_by_drive
from dfs.simulation.world.dice import Dice

MIB = 1 << 20
SHARD_PADDING = 4096  # the most that a shard has beyond its part of the chunk
REPLICA_OVERHEAD = 8192  # the most that a replica takes beyond its bytes
LEADER_LAG = MIB  # by which a drive may have filled since the leader has heard of it
FREEING_TIMEOUT = 120.0
WRITER_PATIENCE = 30.0  # the product's default
IMAGE = "images/disk"


def _tables(owner: Owner) -> IKeyValueStore | None:
    """The tables of a leader."""
    members = (member for machine in owner.all_machines for member in machine.launcher.members())
    return next((store_of(member) for member in members if leads(member)), None)


def _working_drives(owner: Owner) -> list[Drive]:
    """The data drives that can take chunks.  One that was removed from the cluster may still be mounted."""
    nodes = (node for machine in owner.machines for node in machine.launcher.nodes())
    served = [node.host.disk for node in nodes if isinstance(node.program, ChunkServer)]
    return [drive for drive in owner.data_drives() if drive.files in served and not drive.files.read_only]


def _lengths(owner: Owner) -> dict[Piece, int]:
    return owner.ledger.holdings(owner.data_drives()).lengths


def _bounds(lengths: dict[Piece, int], contents: Container[int]) -> tuple[int, int]:
    """The least and the most bytes that these contents have, by their pieces.  Each chunk counts once."""
    chunks: dict[tuple[int, int], tuple[int, int]] = {}
    for (content, index), length in sorted(lengths.items(), reverse=True):  # a whole copy comes last, and is exact
        if content in contents:
            data = data_of(index)
            chunks[content, chunk_of(index)] = data * (length - SHARD_PADDING * (data > 1)), data * length
    return sum(least for least, _ in chunks.values()), sum(most for _, most in chunks.values())


# ---- the checks


def why_trash_must_stay(owner: Owner) -> str:
    """Why the drives give no reason for an early end of the trash, or "" if they do.  Call it just after that end,
    while the pieces of the ended files are still there.

    The trash yields if too few drives have space for an upload.  For further copies it yields only if the present files
    then get all of them, or if some have no redundancy.
    """
    drives = owner.data_drives()
    short = [drive for drive in drives if drive.files.free < watermarks_of(drive.capacity).trash + LEADER_LAG]
    tables = _tables(owner)
    if not short:
        return "the drives have room"
    roomy = [drive for drive in _working_drives(owner) if drive not in short]
    if len(roomy) < min(len(drives), DEFAULT_COPIES // 2 + 1) or tables is None:
        return ""

    needed = {content for content, keeper in keepers(tables).items() if keeper is not Keeper.TRASH}
    lengths = _lengths(owner)
    pieces = pieces_by_drive(owner)
    chunks = {(content, chunk_of(index)) for content, index in lengths if content in needed}
    survived = {chunk: drives_survived(pieces, *chunk) for chunk in chunks}
    if any(count <= 0 for count in survived.values()):
        return ""

    lacking = sum(_lacking(tables, *chunk, count) for chunk, count in survived.items())
    unneeded = {content for content, _ in lengths} - needed
    trash = _bounds(lengths, unneeded)[1] + REPLICA_OVERHEAD * len(unneeded)
    room = sum(max(0, drive.files.free + trash - watermarks_of(drive.capacity).healing) for drive in short)
    if lacking > room + LEADER_LAG:
        return f"the present files lack {lacking} bytes of copies, and it makes room for {room}"
    return "the other drives have room" if not lacking and len(roomy) >= DEFAULT_COPIES else ""


def _lacking(tables: IKeyValueStore, content: int, index: int, survived: int) -> int:
    """The bytes of the pieces that a chunk lacks, if it survives so many lost drives."""
    file = schema.FILES.get(tables, content)
    chunk = schema.CHUNKS.get(tables, content, index)
    if file is None or chunk is None:
        return 0
    parity, data = (chunk.scheme.parity, chunk.scheme.data) if chunk.scheme else (file.replication - 1, 1)
    return max(0, parity - survived) * chunk.length // data


async def _figures(owner: Owner) -> tuple[SpaceUse, dict[int, Keeper]]:
    """What dfs says of its space, and the keepers of the contents at that time.  Raises AssertionError, DFSError."""
    end = owner.world.clock.now + FREEING_TIMEOUT
    while True:
        tables = _tables(owner)
        before = tables and keepers(tables)
        await owner.sleep(1.0)  # the leader keeps its answer for a moment
        async with owner.client() as client:
            use = await client.monitor.space()
        if tables is not None and tables is _tables(owner) and before == (after := keepers(tables)):
            assert not (problem := stored_bytes_problem(tables)), problem
            return use, after
        assert owner.world.clock.now < end, "the files do not come to rest"


async def check_figures(owner: Owner) -> None:
    """Check that each figure of space is the bytes that the drives have for it.  Then empty the trash, and check that
    the drives lose what it was said to hold.  Raises AssertionError, DFSError.
    """
    use, kept = await _figures(owner)
    lengths = _lengths(owner)
    said = {
        Keeper.NAME: use.files,
        Keeper.VERSION: use.versions,
        Keeper.HISTORY: use.snapshots,
        Keeper.TRASH: use.trash,
    }
    for keeper, figure in said.items():
        least, most = _bounds(lengths, {content for content in kept if kept[content] is keeper})
        assert least <= figure <= most, f"dfs counts {figure} bytes for {keeper.name}, and the drives have {most}"

    owner.ledger.end_trash()
    async with owner.client() as client:
        await client.history.empty_trash()
    after, _ = await _figures(owner)
    freed = use.trash - after.trash - (after.snapshots - use.snapshots)

    def gone() -> tuple[int, int]:
        return _bounds(lengths, kept.keys() - {content for content, _ in _lengths(owner)})

    await owner.until(lambda: gone()[1] >= freed, FREEING_TIMEOUT)
    assert gone()[0] <= freed <= gone()[1], f"the trash was said to free {freed} bytes, and {gone()[1]} have gone"


# ---- edits on full drives


async def _write(owner: Owner, client: Client, name: str, content: bytes) -> FileInfo:
    write_file(owner.world.hosts["owner"].disk, "/files/written", content)
    await client.upload("/files/written", name, replace=True)
    return await client.stat(name)


async def _edit(client: Client, file: FileInfo, start: bytes) -> FileInfo:
    """Replace the first bytes of a file, as a mount does."""

    async def source(begin: int, end: int) -> bytes:
        old = await (await client.open(file.name)).read_range(begin, end - begin) if end > len(start) else b""
        return start[begin:end] + old[max(0, len(start) - begin) :]

    shared = [Shared(len(start), file.size, file, len(start))]
    return await client.store_edit(Edit(file.name, file.file_id, file.size, shared, source, Properties()))


async def edit_beside_outgrown_drives(owner: Owner, dice: Dice) -> bool:
    """Let a file outgrow all but the two largest drives of a machine at rest, delete a small file, and edit the large
    one a little.  That is no reason to end the trash: see :func:`why_trash_must_stay`.  Returns False if the cluster
    has another shape.  Raises DFSError.
    """
    machine = owner.machines[0]
    small = sorted(_working_drives(owner), key=lambda drive: drive.capacity)[:-2]
    health = await owner.health()
    is_at_rest = health is not None and not any(disk.is_leaving for disk in health.layout.disks)
    if len(owner.machines) > 1 or not small or not is_at_rest:
        return False
    for drive in small:
        drive.files.fill(watermarks_of(drive.capacity).healing)
    await owner.sleep(DEAD_AFTER)

    async with owner.client(timeout=WRITER_PATIENCE) as client:
        file = await _write(owner, client, IMAGE, dice.content(CHUNK_SIZE))
        await owner.sleep(DEAD_AFTER)
        if await owner.store(machine, dice.content(100)):
            await owner.delete(machine, list(owner.ledger.files)[-1])
        for _ in range(4):
            file = await _edit(client, file, dice.content(4096))
    await owner.sleep(6 * DEAD_AFTER)
    for drive in small:
        drive.files.volume.foreign = 0
    return True


async def fill_with_edits(owner: Owner, dice: Dice) -> bool:
    """Let the former states of a large file take the last space of a cluster at rest, and store a file that fits in
    their place.  Returns False if some drive would lack a copy of them.  Raises DFSError.
    """
    drives = _working_drives(owner)
    health = await owner.health()
    if not (health and health.room) or health.room.scheme.is_coded or health.room.scheme.pieces != len(drives):
        return False
    if health.mirrors:  # a snapshot of theirs may keep the former states
        return False

    async with owner.client(timeout=WRITER_PATIENCE) as client:
        await _write(owner, client, IMAGE, dice.content(MIB))
        file = await client.compose([IMAGE] * 200, IMAGE, replace=True)  # it shows much, and stores little
        for _ in range(24):
            file = await _edit(client, file, dice.content(MIB // 4))
        await owner.sleep(1.0)  # in which they get their last copies
        for drive in drives:
            drive.files.fill(watermarks_of(drive.capacity).uploads - MIB // 4)
        await owner.sleep(1.0)
        await _write(owner, client, "films/new", dice.content(CHUNK_SIZE))
    for drive in drives:
        drive.files.volume.foreign = 0
    return True
