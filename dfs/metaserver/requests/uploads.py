"""Handles the requests of writers: the leader chooses the nodes, a command records the choice, and the answer carries
signed grants.

Mutations that carry an Operation take effect once however often they are sent (S26); AllocateChunks and ReplaceChunk
answer the same when asked again.

Many small files are written with one log entry.  All uploads of a batch get the same nodes, drawn once for the bytes of
all: their chunks travel as one stream and are synced together.  Batches spread over the nodes as single chunks do.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.chunks.stripes import check_commit, policy_for_writer
from dfs.metaserver.apply.commands import filled
from dfs.metaserver.leader.allocation import Nodes, Reservation
from dfs.metaserver.leader.closed_drafts import folder_of_draft, shows_closes
from dfs.metaserver.leader.grants import note_for
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.requests import full_disks, lost_chunks, purging
from dfs.metaserver.services import Services
from dfs.metaserver.tables import multipart, queries
from dfs.metaserver.tables.records import UploadRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, DFSError, NotReady, Unavailable, UploadGone
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.limits import MAX_PLACEMENTS
from dfs.protocol.messages import (
    Done,
    FileInfo,
    FilesDeleted,
    Lease,
    Placement,
    Placements,
    UploadGranted,
)
from dfs.protocol.redundancy import FIRST_SHARD, Policy, Scheme
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.keys import KeyRing, Receipt
from dfs.protocol.values import (
    MAX_CHUNK_SIZE,
    MAX_REPLICATION,
    Label,
    check_name,
    label_name,
)


def _must_keep_trash(user: Principal) -> bool:
    """Whether this user's delete by id must leave a file in the trash alone.  The log's rule enforces it, because the
    file may reach the trash after the rights were checked: a batch can name it twice.
    """
    return not user.admin


class UploadRequests:
    """
    Handles the requests that create, resume and commit uploads.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def create(self, peer: PeerInfo, request: m.CreateUpload) -> UploadGranted:
        leader = self._leading()
        await full_disks.check_members(leader)
        check_replication(request.replication)
        if request.part is not None and not request.part.number:
            await self._database.read(multipart.check_recipe, request.name, request.part)
            leader.check()

        quorum = leader.write_quorum(request.replication)
        count = _wanted(request.count, request.size, request.chunk_size)
        command = filled(commands.CreateUpload, request, quorum=quorum, wall_ms=self._services.wall_ms(), placements=())
        policy = await self._policy(leader, command, request.scheme)
        reservation = leader.allocation.reserve(peer)
        placements, striped = reservation.chunks(0, count, command, policy)
        if len(placements) == 1 < count and request.size is not None:  # writers take that for the whole file
            placements = ()
            striped = None
        command = evolve(command, placements=placements, striped=striped)
        granted = await self._placed(leader, reservation, command, UploadGranted, request)
        return _granted(leader, request, granted)

    async def resume(self, peer: PeerInfo, request: m.ResumeUpload) -> UploadGranted:
        leader = self._leading()
        if (upload := await self._upload(request.file_id)) is not None:
            upload = await self._with_quorum(leader, request.file_id, upload)
        leader.check()
        count = _wanted(request.count, upload.size, upload.chunk_size) if upload is not None else 0
        reservation = leader.allocation.reserve(peer)
        placements: tuple[Nodes, ...] = ()
        if upload is not None:
            placements, _ = reservation.chunks(0, count, upload)
        command = commands.ResumeUpload(request.operation, request.file_id, placements)
        granted = await self._placed(leader, reservation, command, UploadGranted, upload)
        return _granted(leader, upload or await self._existing(request.file_id), granted)

    async def allocate(self, peer: PeerInfo, request: m.AllocateChunks) -> Placements:
        leader = self._leading()
        upload = await self._with_quorum(leader, request.file_id, await self._existing(request.file_id))
        leader.check()
        count = _wanted(request.count, None, upload.chunk_size)
        if request.first_index + count > FIRST_SHARD:
            raise BadRequest(f"a file has at most {FIRST_SHARD} chunks")
        policy = await self._policy(leader, upload, request.scheme)
        reservation = leader.allocation.reserve(peer)
        placements, striped = reservation.chunks(request.first_index, count, upload, policy)
        command = commands.AllocateChunks(request.file_id, request.epoch, request.first_index, placements, striped)
        placed = await self._placed(leader, reservation, command, Placements, upload)
        leader.check()
        leader.leases.granted(request.file_id, request.epoch, leader.now_ms())
        return Placements(_signed(leader, request.file_id, upload, placed))

    async def replace(self, peer: PeerInfo, request: m.ReplaceChunk) -> Placements:
        leader = self._leading()
        upload = await self._with_quorum(leader, request.file_id, await self._existing(request.file_id))
        leader.check()
        roster = self._services.roster
        avoid = {number for number in map(roster.find, request.avoid) if number is not None}
        reservation = leader.allocation.reserve(peer)
        length = min(upload.chunk_size, upload.size or MAX_CHUNK_SIZE, MAX_CHUNK_SIZE)
        nodes = reservation.chunk(request.index, upload.replication, length, avoid, request.preference)
        if len(nodes) < _quorum(leader, upload):  # better a node that failed before than none
            reservation.answered(())  # or the first draw would take the last free space from the second
            nodes = reservation.chunk(request.index, upload.replication, length, (), request.preference)
        command = filled(commands.ReplaceChunk, request, nodes=nodes)
        placed = await self._placed(leader, reservation, command, Placements, upload)
        leader.check()
        return Placements(_signed(leader, request.file_id, upload, placed))

    async def commit_shards(self, request: m.CommitShards) -> m.CommitOutcomes:
        self._leading()
        check_receipts(self._services.keys, request)
        return await self._database.propose(request.chunk, m.CommitOutcomes)

    async def renew(self, request: m.RenewLease) -> Lease:
        """Renew an upload's lease in memory.  The tables are read only if the lease is unknown or has another epoch."""
        leader = self._leading()
        try:
            return Lease(leader.leases.renew(request.file_id, request.epoch, leader.now_ms()))
        except DFSError:
            upload = await self._upload(request.file_id)
            leader.check()
            if upload is None or upload.epoch != request.epoch:
                raise
        leader.leases.granted(request.file_id, request.epoch, leader.now_ms())
        return Lease(leader.leases.renew(request.file_id, request.epoch, leader.now_ms()))

    async def commit(self, request: m.CommitFile) -> FileInfo:
        leader = self._leading()
        await lost_chunks.check_upload(leader, request.file_id)
        upload = await self._upload(request.file_id) if leader.is_backing_up else None
        is_backup = upload is not None and upload.part == m.BACKUP_PART
        command = filled(commands.CommitFile, request, wall_ms=self._services.wall_ms(), is_backup=is_backup)
        file = await self._database.propose(command, FileInfo)
        leader.leases.ended(file.file_id)
        return file

    async def abort(self, request: m.AbortUpload) -> Done:
        leader = self._leading()
        done = await self._database.propose(request, Done)
        leader.leases.ended(request.file_id)
        return done

    async def delete(self, request: m.DeleteFile, user: Principal) -> FileInfo:
        leader = self._leading()
        if request.file_id and _must_keep_trash(user):
            request = evolve(request, keeps_trash=True)
        async with purging.with_stand_ins(self._database, [request.file_id]):
            file = await self._database.propose(request, FileInfo)
        leader.leases.ended(file.file_id)
        return file

    async def change(self, request: m.RenameFile | m.SetProperties | m.RestoreFile) -> FileInfo:
        self._leading()
        return await self._database.propose(request, FileInfo)

    async def close_draft(self, request: m.CloseDraft) -> m.Done:
        """Close a draft.  Where nothing shows the difference, the answer does not wait for the log entry."""
        leader = self._leading()
        check_name(request.name)
        folder = await self._database.read(folder_of_draft, request)
        leader.check()
        if folder is None:
            return m.Done()
        if shows_closes(folder, leader.now_ms()) or not leader.closed_drafts.add(request, self._services.seconds()):
            return await self._database.propose(request, m.Done)
        return m.Done()

    async def compose(self, request: m.ComposeFile) -> FileInfo:
        leader = self._leading()
        await full_disks.check_members(leader)
        command = filled(commands.ComposeFile, request, wall_ms=self._services.wall_ms())
        return await self._database.propose(command, FileInfo)

    # ---- many small files at once

    async def delete_batch(self, request: m.DeleteFiles, user: Principal) -> FilesDeleted:
        leader = self._leading()
        if any(each.file_id for each in request.files) and _must_keep_trash(user):
            request = evolve(request, keeps_trash=True)
        async with purging.with_stand_ins(self._database, [each.file_id for each in request.files]):
            deleted = await self._database.propose(request, FilesDeleted)
        for outcome in deleted.outcomes:
            if outcome.info is not None:
                leader.leases.ended(outcome.info.file_id)
        return deleted

    # ---- parts of these

    async def _with_quorum(self, leader: Leader, file_id: int, upload: UploadRecord) -> UploadRecord:
        """Lower an upload's write quorum if disks have died since it began, and return its record."""
        command = commands.LowerQuorum(file_id, leader.write_quorum(upload.replication))
        is_lower = command.quorum < min(upload.quorum, self._services.config.write_quorum.of(upload.replication))
        if not is_lower:
            return upload
        await self._database.propose(command, Changed)
        return evolve(upload, quorum=command.quorum)

    async def _policy(
        self, leader: Leader, upload: UploadRecord | commands.CreateUpload, offered: Scheme | None
    ) -> Policy | None:
        """The policy by which the writer should code its chunks.  None unless the writer offers the folder's scheme."""
        if offered is None:
            return None
        policy = await self._database.read_stale(
            lambda store: policy_for_writer(Transaction.for_reading(store), upload)
        )
        leader.check()
        return leader.attainable(policy) if policy is not None and policy.scheme == offered else None

    async def _placed[Placed: (UploadGranted, Placements)](
        self,
        leader: Leader,
        reservation: Reservation,
        command: commands.Command,
        answer: type[Placed],
        upload: UploadRecord | m.CreateUpload | None,
    ) -> Placed:
        """Propose a command that carries placements, and return its answer.  Reserved nodes that it did not use are
        released.
        """
        taken: tuple[m.Placement, ...] = ()
        try:
            placed = await self._database.propose(command, answer)
            taken = placed.placements
        except Unavailable as error:
            if upload is None or isinstance(error, NotReady):
                raise
            reservation.answered(())  # its own nodes are no reason for the refusal
            length = min(upload.chunk_size, upload.size or MAX_CHUNK_SIZE, MAX_CHUNK_SIZE)
            raise await full_disks.refusal(leader, upload.replication, length) or error from None
        finally:
            reservation.answered(taken)
        return placed

    async def _upload(self, file_id: int) -> UploadRecord | None:
        """Read an upload's record.  The command checks it again when it is applied."""
        return await self._database.read(queries.upload, file_id)

    async def _existing(self, file_id: int) -> UploadRecord:
        upload = await self._upload(file_id)
        if upload is None:
            raise UploadGone("the upload was deleted, aborted or has expired", hint="start it again")
        return upload


def _granted(leader: Leader, upload: m.CreateUpload | UploadRecord, granted: UploadGranted) -> UploadGranted:
    leader.check()
    leader.leases.granted(granted.file_id, granted.epoch, leader.now_ms())
    placements = _signed(leader, granted.file_id, upload, granted)
    return evolve(granted, lease_ms=leader.leases.lease_ms, placements=placements)


def _signed[Placed: (UploadGranted, Placements)](
    leader: Leader, file_id: int, upload: m.CreateUpload | UploadRecord, placed: Placed
) -> tuple[Placement, ...]:
    """Add grants to an upload's placements, valid for replicas that carry the file's label."""
    label = Label(label_name(upload.name, upload.part), upload.size, upload.chunk_size, upload.replication)
    placements = placed.placements
    if isinstance(upload, UploadRecord) and (quorum := _quorum(leader, upload)) > upload.quorum:
        placements = tuple(evolve(each, quorum=max(each.quorum, min(quorum, len(each.targets)))) for each in placements)
    placements = tuple(evolve(each, takes_fast_hashes=True) if each.scheme else each for each in placements)
    return leader.grants.placements(file_id, label, note_for(upload), placements)


def _quorum(leader: Leader, upload: UploadRecord) -> int:
    """
    The write quorum for an upload's next chunks.  That is more than its record says if disks are back since the quorum
    was lowered.
    """
    return max(upload.quorum, leader.write_quorum(upload.replication) if leader.services.config.lowers_quorum else 0)


def check_receipts(keys: KeyRing, request: m.CommitShards) -> None:
    """Verify the receipts of a coded chunk.  Raises BadRequest, or Forbidden unless the server of each shard has signed
    what the writer says of it.
    """
    chunk = request.chunk
    check_commit(chunk)
    if not chunk.scheme.pieces == len(chunk.shards) == len(request.receipts):
        raise BadRequest("a coded chunk is committed with all of its shards, and a receipt for each")
    for index, shard, mac in zip(chunk.scheme.indexes(chunk.index), chunk.shards, request.receipts, strict=True):
        receipt = Receipt(chunk.file_id, index, chunk.generation, chunk.length, chunk.sha256, shard)
        keys.check_receipt(receipt, mac)


def check_replication(replication: int) -> None:
    """Raise BadRequest unless ``replication`` is from 1 to MAX_REPLICATION."""
    if not 1 <= replication <= MAX_REPLICATION:
        raise BadRequest(f"replication {replication} is not from 1 to {MAX_REPLICATION}")


def _wanted(count: int, size: int | None, chunk_size: int) -> int:
    """How many placements to draw: no more than the file has chunks, where its size is known."""
    if not 0 <= count <= MAX_PLACEMENTS:
        raise BadRequest(f"at most {MAX_PLACEMENTS} placements at once, not {count}")
    if size is None or chunk_size <= 0:
        return count
    return min(count, -(-size // chunk_size))
