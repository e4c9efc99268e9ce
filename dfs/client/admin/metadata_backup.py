"""Backs the metadata up onto the chunk servers (doc/adr/metadata-backup.md).

The leader's tables are streamed into an upload, which is then read back.  Memory holds a few chunks, and threads
compress, encrypt and hash.
"""

from collections.abc import AsyncIterator

from attrs import evolve

from dfs.client.admin.nodes import Operator
from dfs.client.context import Context
from dfs.client.download.download import download_to_stream
from dfs.client.progress import Meter
from dfs.client.upload.begin import UploadOptions
from dfs.client.upload.sources import from_iterator
from dfs.client.upload.upload import upload_stream
from dfs.disk.watermarks import Fullness
from dfs.protocol import messages as m
from dfs.protocol.errors import ClusterFull, InternalError, Unavailable
from dfs.protocol.metadata_backup_file import BLOCK, BackupHead, seal_block
from dfs.protocol.values import CHUNK_SIZE, NodeState
from dfs.runtime.concurrency import pause
lazy from dfs.client.admin.metadata_backup_check import BackupCheck

PARALLEL_CHUNKS = 2  # chunks in flight
REPORTS_TIMEOUT = 30.0  # seconds to wait until a new leader knows the space of all disks


class MetadataBackups:
    """The cluster's backups of its own metadata.  Every call may raise DFSError."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def state(self) -> m.Backups:
        """How many backups there are, how old the newest is, and whether another one is due."""
        return await self._context.ask(m.GetBackups(), m.Backups)

    async def make(self) -> m.Backups:
        """
        Back up the metadata now, as an admin.  The backup counts once it has been read back and matches the state hash
        of the tables.
        """
        context = self._context
        reader = self._context.runtime.entropy(16)
        await self._check_free_space()
        copies, spec = await context.policies.copies(m.BACKUP_NAME, None)
        opened = await context.ask(m.OpenTables(reader), m.TablesOpened)
        stored: list[m.FileInfo] = []
        options = UploadOptions(
            m.BACKUP_NAME,
            CHUNK_SIZE,
            copies,
            PARALLEL_CHUNKS,
            False,
            part=m.BACKUP_PART,
            spec=spec,
            committed=stored.append,
        )
        await upload_stream(context, from_iterator(self._sealed(reader, opened), CHUNK_SIZE), options, None)
        length = await self._read_back(stored[0], opened)
        await context.ask(m.KeepBackup(stored[0].file_id, opened.moment, length), m.Done)
        return await self.state()

    async def _check_free_space(self) -> None:
        """Raise ClusterFull if a backup would take space that uploads need, or make the trash erase files early."""
        size = (await self.state()).size
        policy = await self._context.policies.of(m.BACKUP_NAME)
        alive = await self._alive_nodes()
        with_free_space = sum(node.fullness < Fullness.YIELDING and node.free > 2 * size for node in alive)
        if with_free_space < min(len(alive), policy.scheme.pieces if policy else len(alive)):
            raise ClusterFull("the disks are too full for a backup of the metadata", "delete files, or add a disk")

    async def _alive_nodes(self) -> list[m.NodeInfo]:
        """
        The live chunk servers that have reported their space.  A new leader counts a node as alive before it has heard
        from it.
        """
        reactor = self._context.runtime.reactor
        deadline = reactor.seconds() + REPORTS_TIMEOUT
        while True:
            alive = [node for node in await Operator(self._context).nodes() if node.state is NodeState.ALIVE]
            heard = [node for node in alive if node.total]
            is_late = reactor.seconds() >= deadline
            if heard and (is_late or len(heard) == len(alive)):
                return heard
            if is_late:
                raise Unavailable("no disk is in service for a backup of the metadata", "look at `dfs status`")
            await pause(reactor, 1.0)

    async def _sealed(self, reader: bytes, opened: m.TablesOpened) -> AsyncIterator[bytes]:
        context = self._context
        moment = opened.moment
        head = BackupHead(moment.key_number, moment.wall_ms, opened.salt, opened.position)
        yield head.encode()
        block = bytearray()
        offset = 0
        number = 0
        while True:
            piece = (await context.ask(m.ReadTables(reader, offset), m.TablesPiece)).data
            offset += len(piece)
            block += piece
            if not piece or len(block) + m.TABLES_PIECE > BLOCK:
                yield await context.runtime.threads.run(seal_block, head, opened.key, number, bytes(block))
                block = bytearray()
                number += 1
            if not piece:
                return

    async def _read_back(self, info: m.FileInfo, opened: m.TablesOpened) -> int:
        """Download the new backup and verify it, before it replaces an older one.  Returns the length of the snapshot
        stream.
        """
        context = evolve(self._context, is_proof=True)
        runtime = self._context.runtime
        check = BackupCheck(opened)

        async def take(piece: bytearray) -> None:
            await runtime.threads.run(check.receive, piece)

        try:
            await download_to_stream(context, info, take, PARALLEL_CHUNKS, Meter(runtime.reactor.seconds, None, None))
            check.finish()
        except ValueError as error:
            hint = "try again; if it fails again, look at `dfs status` and the leader's disk"
            raise InternalError(f"the new backup of the metadata failed its check: {error}", hint) from error
        return check.length
