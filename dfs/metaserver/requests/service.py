"""All requests that a metadata server answers: one literal table from request to handler.

Who may ask what is in the protocol's table; a peer that proved the cluster's key is a server, anybody else a client.
Each request of a client passes the guard first, which checks its user's rights.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NoReturn

from twisted.internet.defer import Deferred
from zope.interface import implementer

from dfs.metaserver.access.audit import AuditLog
from dfs.metaserver.access.guard import Guard
from dfs.metaserver.access.session_grants import SessionGrants
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.cluster import feature_level
from dfs.metaserver.cluster.raft_transport import RaftTransport
from dfs.metaserver.database import not_leader, translate
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.requests.chunk_servers import ChunkServerRequests
from dfs.metaserver.requests.damage import DamageRequests
from dfs.metaserver.requests.explain import ExplainRequests
from dfs.metaserver.requests.files import FileRequests
from dfs.metaserver.requests.folders import FolderRequests
from dfs.metaserver.requests.inventories import InventoryRequests
from dfs.metaserver.requests.keys import KeyRequests
from dfs.metaserver.requests.members import MemberRequests
from dfs.metaserver.requests.metrics import MetricsRequests
from dfs.metaserver.requests.multipart import MultipartRequests
from dfs.metaserver.requests.nodes import NodeRequests
from dfs.metaserver.requests.status import StatusRequests
from dfs.metaserver.requests.uploads import UploadRequests
from dfs.metaserver.requests.users import UserRequests
from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, Unavailable, UnknownRequest
from dfs.protocol.interfaces import IBlockSink, IConnection, IIncomingStream, IOutgoingStream, IService, PeerInfo
from dfs.protocol.messages import CommitOutcomes, Done
from dfs.protocol.messages.users import ADMIN
from dfs.protocol.security.ring_store import RingStore
from dfs.raft.errors import RaftError
from dfs.raft.node import RaftNode


@implementer(IService)
class MetaService:
    """:ivar leader: the present leadership of this server, or None."""

    def __init__(
        self, services: Services, transport: RaftTransport, raft: RaftNode, audit: AuditLog, rings: RingStore
    ) -> None:
        self.services = services
        self.leader: Leader | None = None
        self._transport, self._raft = transport, raft
        self.status = status = StatusRequests(services, raft.status, self._leader)
        uploads, explain = UploadRequests(services, self.leading), ExplainRequests(services, self.leading)
        files = FileRequests(services, self.leading, self._leader)
        members, nodes = MemberRequests(services, raft), NodeRequests(services, self.leading)
        damage = DamageRequests(services, self.leading, self._leader)
        folders = FolderRequests(services, self.leading)
        multipart = MultipartRequests(services, self.leading)
        self.guard = Guard(services, audit, self.leading)
        users = UserRequests(services, self.leading, self.guard.guests)
        self.keys = keys = KeyRequests(services, rings, self.leading)
        self._grants = SessionGrants(services, lambda: status.cluster_time_ms)
        inventories = InventoryRequests(services, self.leading)
        self.metrics = metrics = MetricsRequests(services, self.leading)
        chunk_servers = ChunkServerRequests(
            services, self.leading, self._leader, lambda: status.cluster_time_ms
        )  # fmt: skip
        self._handlers: dict[type[Any], Callable[[Any], Awaitable[object]]] = {
            m.CreateUpload: uploads.create,
            m.ResumeUpload: uploads.resume,
            m.AllocateChunks: uploads.allocate,
            m.ReplaceChunk: uploads.replace,
            m.RenewLease: uploads.renew,
            m.CommitFile: uploads.commit,
            m.AbortUpload: uploads.abort,
            m.DeleteFile: uploads.delete,
            m.RenameFile: uploads.rename,
            m.RestoreFile: uploads.restore,
            m.SetProperties: uploads.set_properties,
            m.ListTrash: files.list_trash,
            m.ComposeFile: uploads.compose,
            m.ListExtents: files.list_extents,
            m.BeginMultipart: multipart.begin,
            m.CopyPart: multipart.copy_part,
            m.CompleteMultipart: multipart.complete,
            m.ListParts: multipart.list_parts,
            m.LocatePart: multipart.locate_part,
            m.AbortMultipart: multipart.abort,
            m.GetRecipe: multipart.get_recipe,
            m.RecoverRecipe: multipart.recover_recipe,
            m.CreateUploads: uploads.create_batch,
            m.ReserveUploads: uploads.reserve_batch,
            m.AbortReserved: uploads.abort_reserved,
            m.CommitFiles: uploads.commit_batch,
            m.FinishUploads: uploads.finish_batch,
            m.DeleteFiles: uploads.delete_batch,
            m.GetFile: files.get_file,
            m.ListChunks: files.list_chunks,
            m.OpenFiles: files.open,
            m.OpenRange: files.open_range,
            m.GetFileAt: files.get_file_at,
            m.ListChunksAt: files.list_chunks_at,
            m.Survey: files.survey,
            m.RemoveFolder: folders.remove,
            m.RenameFolder: folders.rename,
            m.GetFolderRename: folders.rename_progress,
            m.SetQuota: folders.set_quota,
            m.GetExpiry: folders.expiry,
            m.SetExpiry: folders.set_expiry,
            m.Explain: explain.explain,
            m.ReportCorrupt: damage.report_corrupt,
            m.ListUsers: users.list_users,
            m.AddKey: users.add_key,
            m.ChangeUser: users.change,
            m.RevokeKeys: users.change,
            m.Protect: users.change,
            m.ListGuests: users.guests,
            m.GetStatus: status.status,
            m.GetCheckpoints: status.checkpoints,
            m.GetMetrics: metrics.metrics,
            m.ReportGateway: metrics.report_gateway,
            m.GetOverview: metrics.overview,
            m.GetMembers: members.members,
            m.ChangeMember: members.change,
            m.TransferLeadership: members.transfer,
            m.ListNodes: nodes.list_nodes,
            m.ChangeNode: nodes.change_node,
            m.Rebalance: nodes.rebalance,
            m.GetRedundancy: nodes.redundancy,
            m.ListEvents: nodes.list_events,
            m.CommitChunks: self._commit_chunks,
            m.AddReplicas: self._add_replicas,
            m.BeginRebuild: self._begin_rebuild,
            m.RecoverFile: self._recover_file,
            m.GetUnderstood: self._understood,
            m.GetProtection: chunk_servers.protection,
            m.GetRoom: self._room,
        }
        self._handlers_of_users: dict[type[Any], Callable[[Any, m.User], Awaitable[object]]] = {
            m.ListMultiparts: multipart.list_uploads,
            m.ListFiles: files.list_files,
            m.ListFilesAt: files.list_files_at,
            m.ListUsage: folders.usage,
            m.GetAccess: users.access,
            m.GetSigningKey: users.signing_key,
        }
        """Those whose answer depends on the user."""
        self._handlers_of_peers: dict[type[Any], Callable[[PeerInfo, Any], Awaitable[object]]] = {
            m.GetTicket: keys.ticket,
            m.GetRing: keys.ring,
            m.SpreadRing: keys.spread,
            m.Register: chunk_servers.register,
            m.Heartbeat: chunk_servers.heartbeat,
            m.Inventory: inventories.take,
            m.CompareInventory: inventories.compare,
            m.ReportDamage: damage.report_damage,
            m.ReportHealth: damage.report_health,
            m.JudgeQuarantined: damage.judge_quarantined,
        }
        """Those that speak for their own folder: it matters who asks."""

    def _leader(self) -> Leader | None:
        return self.leader

    def leading(self) -> Leader:
        """The present leadership.  Raises NotLeader with a hint, Unavailable while it still loads."""
        if self.leader is None:
            leader = self._raft.status().leader
            raise not_leader(leader if leader != self.services.config.node else None, self.services.members)
        if not self.leader.loaded:
            raise Unavailable("the new leader is getting ready", hint="ask again")
        return self.leader

    # ---- requests that are little more than a command

    async def _commit_chunks(self, request: m.CommitChunks) -> CommitOutcomes:
        self.leading()
        return await self.services.database.propose(request, CommitOutcomes)

    async def _add_replicas(self, request: m.AddReplicas) -> Done:
        self.leading()
        await self.services.database.propose(request, Changed)
        return Done()

    async def _begin_rebuild(self, request: m.BeginRebuild) -> Done:
        self.leading()
        await self.services.database.propose(request, Changed)
        return Done()

    async def _recover_file(self, request: m.RecoverFile) -> m.Recovered:
        leader = self.leading()
        changed: Changed | None = None
        try:
            changed = await self.services.database.propose(request, Changed)
        finally:
            if changed is None or changed.count:  # where the answer was not waited for it may be recorded all the same
                leader.inventories.recovered(self.services.seconds())
        return m.Recovered(changed.count > 0)

    # ---- what the leader asks the other members

    async def _understood(self, request: m.GetUnderstood) -> m.Understood:
        return m.Understood(feature_level.LEVEL)

    async def _room(self, request: m.GetRoom) -> m.RoomFound:
        return m.RoomFound(self.services.disk_space.is_short)

    # ---- IService

    def connected(self, connection: IConnection) -> None:
        """See IService."""
        peer = connection.peer
        if peer.user:
            self.guard.note_login(peer.user, peer.key, peer.address)

    def disconnected(self, connection: IConnection) -> None:
        """See IService."""
        self._transport.disconnected(connection)

    def handle(self, connection: IConnection, request: object) -> Deferred[object]:
        """See IService."""
        peer = connection.peer
        if peer.trusted:
            return Deferred.fromCoroutine(self._answer(peer, request, ADMIN))
        return Deferred.fromCoroutine(self.guard.serve(peer, request, partial(self._answer, peer)))

    async def _answer(self, peer: PeerInfo, request: object, user: m.User) -> object:
        try:
            return await self._grants.add(peer, user, request, await self._dispatch(peer, request, user))
        except RaftError as error:
            raise translate(error, self.services.members) from error

    def _dispatch(self, peer: PeerInfo, request: object, user: m.User) -> Awaitable[object]:
        kind = type(request)
        if kind in self._handlers:
            return self._handlers[kind](request)
        if kind in self._handlers_of_users:
            return self._handlers_of_users[kind](request, user)
        if kind in self._handlers_of_peers:
            return self._handlers_of_peers[kind](peer, request)
        raise UnknownRequest(f"a metadata server does not serve {kind.__name__}")

    def put_opened(
        self, connection: IConnection, request: object, stream: IIncomingStream
    ) -> tuple[IBlockSink, Deferred[object]]:
        """See IService: file bytes never come here."""
        self._refuse_bytes()

    def get_opened(self, connection: IConnection, request: object, stream: IOutgoingStream) -> Deferred[object]:
        """See IService: file bytes never come from here."""
        self._refuse_bytes()

    def _refuse_bytes(self) -> NoReturn:
        raise BadRequest("a metadata server holds no chunks")

    def message_received(self, connection: IConnection, payload: bytes) -> None:
        """See IService."""
        self._transport.message_received(connection, payload)
