"""The calls of the Python API on one cluster, and how a client is made.

Sync, backup and import are built on these calls.  :mod:`dfs.client.api` joins them all in the class that programs use.
"""

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from functools import lru_cache, partial
from types import TracebackType
from typing import Any, Self, cast

from attrs import evolve, field, frozen
from twisted.internet.defer import Deferred, DeferredList

from dfs.client import logins
from dfs.client.admin.check import Finding
from dfs.client.admin.fsck import Report, check_files
from dfs.client.admin.members import Membership
from dfs.client.admin.metadata_backup import MetadataBackups
from dfs.client.admin.mirror_records import MirrorRecords
from dfs.client.admin.monitor import Monitor
from dfs.client.admin.nodes import Operator
from dfs.client.admin.notify import Notify
from dfs.client.admin.providers import Providers
from dfs.client.admin.survey import Part, parts
from dfs.client.admin.users import Users
from dfs.client.context import UPLOAD_MEMORY, Context
from dfs.client.context.any_member import AnyMember
from dfs.client.context.as_user import as_user
from dfs.client.context.corruption_reports import Reports
from dfs.client.context.local_files import LocalFiles
from dfs.client.context.login import LoginSearch, with_login
from dfs.client.context.session import Session
from dfs.client.context.shared_memory import SharedMemory
from dfs.client.download.chunk_map import ChunkMap, is_composed, retry_if_replaced
from dfs.client.download.download import DOWNLOAD_PARALLEL, FileDownload, download_to_stream
from dfs.client.errors import BadRequest, ChunkUnreadable, FileGone
from dfs.client.folders import Folder, Folders, has_contents, is_marker, matching, one_level
from dfs.client.many_files.trees import Trees
from dfs.client.names import check_name, check_parallel
from dfs.client.parts.edits import Edit, Editor
from dfs.client.parts.lost_chunks import LostChunks
from dfs.client.parts.merges import Merges
from dfs.client.parts.multipart import Multipart, condition
from dfs.client.parts.recipes import RecipeQueue
from dfs.client.parts.sharing import is_as_safe_shared
from dfs.client.past.history import History, view_of
from dfs.client.past.versions import Versions
from dfs.client.progress import Meter, Observer
from dfs.client.remote_file import RemoteFile
from dfs.client.results import DownloadResult, UploadResult
from dfs.client.small.requests import SharedRequests
from dfs.client.small.transfer import get_small, open_small
from dfs.client.upload.begin import PARALLEL, GivenProperties, UploadOptions
from dfs.client.upload.upload import show_digest
from dfs.client.upload_route import Uploadable, check_source, upload_any
from dfs.client.watch import FileEvent, batches
from dfs.disk.interfaces import IDisk, IMachine
from dfs.disk.real import RealDisk
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.connecting.tickets import TicketPool
from dfs.protocol.errors import FileNotFound, NoSpace, UnknownRequest
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import (
    ChunkInfo,
    CloseDraft,
    DeleteFile,
    Done,
    Explain,
    Explanation,
    Facts,
    FileInfo,
    FilePage,
    FreeSpace,
    GetFile,
    GetFreeSpace,
    GetStatus,
    ListFiles,
    ListTrash,
    RenameFile,
    RestoreFile,
    SetProperties,
    Source,
    Status,
    TrashedFile,
    TrashOrder,
    TrashPage,
)
from dfs.protocol.messages.history import Moment
from dfs.protocol.security.logins import ANONYMOUS, Login, access_key_id
from dfs.protocol.values import APPEND, Draft, FileId, FileSpec, Lock, Properties, Provenance, Role, When
from dfs.runtime.address import parse_addresses
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.interfaces import IThreads, Runtime
from dfs.runtime.local_cluster import DEFAULT_FOLDER, meta_addresses, read_cluster_file
from dfs.runtime.options import META
from dfs.runtime.timeout import wait_at_most

PAGE_SIZE = 1000
MAX_ACTED_FOR = 1024  # users whose clients a gateway keeps
MAX_TEMPORARY = 256  # the same for temporary keys and guests, who come by thousands
UNSIGNED = access_key_id(ANONYMOUS)
CLOSE_TIMEOUT = 0.5  # seconds that the ends of connections are waited for


@frozen
class ClientOptions:
    """Settings of a client.  Times are in seconds.

    :ivar patience: a call gives up after this long without any progress.
    :ivar idle_timeout: one transfer is given up after this long without progress, and another replica is tried.
    :ivar hedge_after: a second replica is asked after this long without an answer.
    :ivar state_folder: where interrupted uploads are remembered.  The default is DFS_STATE or ``$XDG_STATE_HOME/dfs``.
    :ivar any_member: let every metadata server answer lookups, not only the leader.  Answers are still up to date.
    :ivar short_circuit: use the files of chunk servers on this machine, and shared memory, instead of sockets.
    :ivar login: a login, its text, or the path of a file that holds it.  The default is DFS_LOGIN or the saved login.
    :ivar upload_memory: a :class:`dfs.runtime.byte_semaphore.ByteSemaphore` for the chunks in flight of all uploads.
        By default the clients of a reactor share one of 128 MiB.
    """

    patience: float = 30.0
    idle_timeout: float = 10.0
    hedge_after: float = 1.0
    state_folder: str = ""
    any_member: bool = False
    short_circuit: bool = True
    login: Login | str | None = field(default=None, repr=False)
    upload_memory: ByteSemaphore | None = field(default=None, repr=False)


def default_state_folder(environment: Any = None) -> str:
    """The absolute path of the folder in which interrupted uploads are remembered: DFS_STATE or
    ``$XDG_STATE_HOME/dfs``.
    """
    environment = os.environ if environment is None else environment
    if environment.get("DFS_STATE"):
        return os.path.abspath(str(environment["DFS_STATE"]))
    home = environment.get("XDG_STATE_HOME") or os.path.join(os.path.expanduser("~"), ".local", "state")
    return os.path.abspath(os.path.join(home, "dfs"))


class BaseClient:
    """A connection to one cluster.  It has every call of :class:`dfs.client.api.Client` but those that sync.

    :param threads: they are this client's alone, and end with it.
    """

    def __init__(self, context: Context, threads: IThreads | None = None) -> None:
        self._context = context
        self._threads = threads
        self._users = Users(context)
        cls = type(self)  # a reference to self would keep displaced clients until the next garbage collection
        session = lru_cache(MAX_ACTED_FOR)(lambda key: Session(context.runtime.entropy, context.caller.cluster_time_ms))
        self._acting_as = lru_cache(MAX_ACTED_FOR)(lambda key, facts: cls(as_user(context, key, facts, session(key))))
        self._acting_briefly = lru_cache(MAX_TEMPORARY)(self._acting_as.__wrapped__)
        self._requests = SharedRequests(context)
        self._recipes = RecipeQueue(self._requests)
        self._lost_chunks = LostChunks(context)
        self._merges = Merges(self._requests, self._recipes)
        self._seconds = context.runtime.reactor.seconds

    async def __aenter__(self) -> Self:
        """Log in and contact a metadata server, to learn the cluster's id and time."""
        context = self._context
        try:
            await context.log_in()
            status = await self.status()
            if context.search.was_saved:
                await context.runtime.threads.run(logins.follow, status)
        except Exception:
            await self.close()
            raise
        context.pool.identity = evolve(context.pool.identity, cluster=context.caller.cluster)
        context.connect_early(status.chunk_servers)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections."""
        context = self._context
        await self._recipes.close_all()
        await context.reports.finish()
        for short_circuit in context.local_files, context.shared_memory:
            if short_circuit is not None:
                short_circuit.close()
        ends: tuple[Deferred[None], ...] = (context.pool.stop(), context.caller.stop())
        await wait_at_most(context.runtime.reactor, CLOSE_TIMEOUT, DeferredList(ends, consumeErrors=True))
        if self._threads is not None:
            self._threads.stop()  # type: ignore[unused-awaitable]  # one may wait for a pipe, or for a name server

    @property
    def login(self) -> Login | None:
        """The login that was given or found, or None for a guest."""
        return self._context.search.login

    def change_login(self, login: Login) -> None:
        """Switch to another login, so that a long-running program can outlive its first key."""
        context = self._context
        context.search.login = login
        context.caller.identity = with_login(context.caller.identity, login)
        context.caller.reconnect()
        context.pool.forget_ticket()

    def acting_as(self, access_key_id: str | None, facts: Facts | None = None) -> Self:
        """For gateways: a client with the rights of this key's user, or of a guest if the key is None.  It shares the
        connections of this client, so do not enter or close it.  Name a temporary key by its session token.
        Raises PermissionDenied.

        :param facts: of the gateway's client.  Without them, a condition on them allows nothing and denies.
        """
        is_brief = access_key_id is None or "~" in access_key_id or access_key_id == UNSIGNED  # a token has a ~
        return cast(Self, (self._acting_briefly if is_brief else self._acting_as)(access_key_id, facts))

    def at(self, moment: Moment) -> Self:
        """A client that reads and lists all names as they were at a moment, which ``fs.history.moment`` finds.  It
        cannot change anything.  In ``api`` it shares the connections of this client, so do not enter or close it."""
        return type(self)(evolve(self._context, when=view_of(moment)))

    def at_version(self, version_id: int) -> Self:
        """Like :meth:`at`, but the client reads one S3 version of a name.  Its reads raise FileNotFound, or
        DeleteMarker.
        """
        return type(self)(evolve(self._context, when=When(version_id=version_id)))

    def at_deletion(self) -> Self:
        """Like :meth:`at`, but the client reads the names that were deleted or renamed.  Each has its last file, while
        the trash, a version, the window or a snapshot keeps that.  Names that have a file now are not found.
        """
        return type(self)(evolve(self._context, when=When(is_deleted=True)))

    def fenced_by(self, file_id: int) -> Self:
        """A client whose changes raise Fenced once the file of this id is deleted or replaced, so the id is a fencing
        token.  The cluster checks it in the same step as each change, so it also stops changes that are under way.  The
        client shares connections as :meth:`at` does.
        """
        return type(self)(evolve(self._context, fence=file_id))

    def with_patience(self, patience: float) -> Self:
        """A client whose calls give up after so many seconds without progress.  It shares connections as :meth:`at`
        does.
        """
        return type(self)(evolve(self._context, patience=patience))

    def obstacle(self, after: float) -> str:
        """The reason why a call has been waiting for more than ``after`` seconds, or "" if none is waiting."""
        return self._context.obstacle(after)

    @property
    def membership(self) -> Membership:
        """Add, promote and remove metadata servers."""
        return Membership(self._context)

    # ---- writing ---------------------------------------------------------------------------

    async def upload(
        self,
        source: Uploadable,
        name: str,
        *,
        replication: int | None = None,
        chunk_size: int | None = None,
        parallel: int | None = None,
        resume: bool = True,
        progress: Observer | None = None,
        replace: bool = False,
        if_version: int | None = None,
        append: bool = False,
        properties: GivenProperties = None,
        lock: Lock | None = None,
        provenance: Provenance | None = None,
        draft: Draft | None = None,
    ) -> UploadResult:
        """Store ``source`` under ``name``; when it returns the file is durable and visible.

        :param source: a path (which can be resumed), the bytes, a file object, or an async iterator of bytes.  Small
            files that are held in memory (bytes, BytesIO) travel together with others under way at the same time.
        :param replication: keep so many copies, whatever is set for the folder.  None follows the folder's redundancy.
        :param chunk_size: bytes of each chunk but the last; None takes 32 MiB for a long file in a coded folder.
            Otherwise it takes 4 MiB, and 16 MiB for the path of a file of 256 MiB or more.
        :param parallel: chunks in flight at once; None takes 8, or 16 coded ones, and fewer beside many other uploads.
        :param progress: called with :class:`dfs.client.progress.Progress` as bytes move.
        :param replace: replace a file that has the name, in one step.  Readers always find the old file or the new one.
        :param if_version: replace the file only if it has this version.  Of several such writers only one succeeds.
        :param append: append to the file that has the name, or create it.  Readers see all of the new bytes or none.
            If several clients append at once, the bytes of each stay together.  The result describes what was added.
        :param properties: the file's time, mode, content type and so on.  None takes the time and mode of a path.
            A function is called after the last byte, so it can give checksums; if it raises, no file appears.
        :param lock: the version is locked from the moment it appears.  Its folder must allow locks.
        :param provenance: for admins, the time that the file had at another service.
        :param draft: for the mount, which stores files that are still open.
        :raises FileExists: a file of this name is there.
        :raises PreconditionFailed: the name has another version than ``if_version``.
        :raises LocalFileError: the source cannot be read, or changed while it was.
        :raises Unavailable: no progress for the patience given.
        """
        check_name(name)
        check_parallel(PARALLEL if parallel is None else parallel)
        check_source(source)
        if append and (replace or if_version is not None):
            raise BadRequest("append cannot be combined with replace or if_version")
        replaces = APPEND if append else condition(replace, if_version)
        resume = resume and not append  # a repeated append must append again
        copies, spec = await self._context.policies.copies(name, replication, draft)
        options = UploadOptions(name, chunk_size, copies, parallel, resume, replaces, spec=spec)
        options = options.with_properties(properties)
        if lock or provenance:  # it is not resumed, because a former upload may have had neither
            options = evolve(options, spec=evolve(spec or FileSpec(), lock=lock, provenance=provenance), resume=False)
        if not append:
            return await upload_any(self._requests, source, options, progress)

        options = evolve(options, unshare=self.multipart.unshare)
        async with self._merges.for_append(name) as merge:
            if merge is not None:
                options = evolve(options, spec=evolve(options.spec or FileSpec(), merge=merge))
            result = await upload_any(self._requests, source, options, progress)
        await self._recipes.add(name)
        return result

    @property
    def multipart(self) -> Multipart:
        """The calls for multipart uploads, whose parts come in any order and from any client."""
        return Multipart(self._requests, self._recipes)

    async def store_edit(self, edit: Edit) -> FileInfo:
        """For the mount: store a new version of a file, and send only the bytes that the cluster lacks."""
        editor = Editor(self._requests, self._recipes)
        with suppress(ChunkUnreadable, FileGone, NoSpace):  # the edit itself may still succeed
            if (mending := await self._lost_chunks.mending(edit)) is not None:
                return await editor.store(mending)
        return await editor.store(edit)

    async def may_share(self, source: FileInfo, offset: int, length: int, target: str, replication: int | None) -> bool:
        """For the mount: whether a shared range of a file is as safe in ``target`` as one that is stored again."""
        return await is_as_safe_shared(self._context, source, offset, length, target, replication)

    async def free_space(self, name: str, replication: int | None = None, wanted: int = 0) -> FreeSpace:
        """For the mount: how many bytes of new files fit in the top folder of a name, apart from its quota."""
        try:
            return await self._context.ask(GetFreeSpace(name, replication or 0, wanted), FreeSpace)
        except UnknownRequest:  # the leader is of 0.8.0, so the disks' own figures must do
            copies, _ = await self._context.policies.copies(name, replication)
            disks = (await self.status()).chunk_servers
            copies = max(1, min(copies, len(disks)))
            free = sum(each.free for each in disks) // copies
            return FreeSpace(free + sum(each.used for each in disks) // copies, free, is_known=False)

    async def takes_drafts(self, name: str) -> bool:
        """For the mount: whether the cluster knows drafts.  Servers of 0.8.0 keep each store as an ordinary version."""
        return (await self._context.policies.answer_for(name)).takes_drafts

    async def close_draft(self, name: str, file_id: int) -> None:
        """For the mount: make a draft an ordinary version, if it still has this name."""
        if await self.takes_drafts(name):
            await self._context.ask(CloseDraft(name, file_id), Done)

    async def delete(
        self, name: str | None = None, *, file_id: int | None = None, if_version: int | None = None
    ) -> FileInfo:
        """Remove a file by its name or its id (an id also ends an upload in progress).  A name that ends in ``/`` is
        the marker of a folder, as in S3.  ``fs.trees.delete`` removes the files in it.

        :raises FileNotFound: there is none.
        :raises PreconditionFailed: the name has another version than ``if_version``.
        """
        if (name is None) == (file_id is None):
            raise BadRequest("name the file or give its id, not both", "use --name NAME or --id FILE_ID")
        if name is not None:
            check_name(name)
        if file_id is not None and not (isinstance(file_id, int) and 0 <= file_id < 1 << 64):
            raise BadRequest(f"{file_id} is not a file id; a file id is a 64-bit number")
        number = None if file_id is None else FileId(file_id)
        if if_version is None:
            return await self._requests.delete(GetFile(name, number))
        if name is None or if_version <= 0:
            raise BadRequest("a delete with a condition takes a name and a version, as `dfs stat` shows it")
        return await self._context.mutate(
            lambda operation: DeleteFile(operation, name, number, if_version), FileInfo, repeatable=False
        )

    async def rename(self, name: str, target: str, *, replace: bool = False) -> FileInfo:
        """Rename a file in one step.  At no time does it have both names, or neither.

        :param replace: a file that has that name already is deleted with the same step.  So a name can get new
            content at once: upload it under another name, then rename it.
        :raises FileNotFound: there is no file ``name``.
        :raises FileExists: ``target`` is there, and not to be replaced.
        :raises BadRequest: ``name`` is a folder with files in it.  ``fs.folders.rename`` moves those.
        """
        await self._refuse_folder(name, "fs.folders.rename moves a folder")
        return await self._rename(name, target, replace=replace)

    async def _refuse_folder(self, name: str, hint: str) -> None:
        """Raises BadRequest for the marker of a folder that has files, which would stay behind."""
        check_name(name)
        if name.endswith("/") and is_marker(await self.stat(name)) and await has_contents(self.list, name):
            raise BadRequest(f"{name!r} is a folder with files in it", hint)

    async def _rename(self, name: str, target: str, *, replace: bool) -> FileInfo:
        check_name(name)
        check_name(target)
        info = await self._context.mutate(
            lambda operation: RenameFile(operation, name, target, replace), FileInfo, repeatable=False
        )
        if is_composed(info):
            await self._recipes.add(target)
        return info

    async def copy(self, /, name: str | Source, target: str, **options: Any) -> FileInfo:
        """Copy a file, or a range of it, as :meth:`compose` does and with its ``options``.

        :raises BadRequest: ``name`` is a folder with files in it.  ``fs.trees.rename`` with ``keep`` copies those.
        """
        if isinstance(name, str):
            await self._refuse_folder(name, "fs.trees.rename with keep=True copies a folder")
        return await self._copy(name, target, **options)

    async def _copy(self, /, name: str | Source, target: str, **options: Any) -> FileInfo:
        return await self.compose([name], target, **options)

    async def compose(
        self,
        names: Sequence[str | Source],
        target: str,
        *,
        replace: bool = False,
        if_version: int | None = None,
        properties: Properties | None = None,
        lock: Lock | None = None,
    ) -> FileInfo:
        """Make one file from up to 10,000 files or ranges, in this order.  No bytes are read or stored again.  Deleting
        a source later does not affect the new file.

        :param replace: a file that has the name ``target`` is replaced in the same step.
        :param if_version: replace it only while it is the file of this id.
        :param properties: None takes those of the first source.
        :param lock: as for :meth:`upload`.
        :raises FileNotFound: a source is missing.
        :raises FileExists: ``target`` is there, and not to be replaced.
        :raises PreconditionFailed: the target or a source has another version.
        """
        sources = [each if isinstance(each, Source) else Source(each) for each in names]
        return await self.multipart.compose(sources, target, condition(replace, if_version), properties, lock)

    async def set_properties(
        self, name: str, properties: Properties, *, if_version: int = 0, former: Properties | None = None
    ) -> FileInfo:
        """Change a file's properties, such as its time or content type.  Its version stays the same.

        :param former: change them only if the file still has these properties.
        :raises FileNotFound: there is no file ``name``.
        :raises PreconditionFailed: it has another version than ``if_version``, or other properties than ``former``.
        """
        check_name(name)
        return await self._context.mutate(
            lambda operation: SetProperties(operation, name, if_version, properties, former), FileInfo, repeatable=False
        )

    async def trash(
        self, prefix: str = "", order: TrashOrder = TrashOrder.OLDEST, *, after: str = ""
    ) -> AsyncIterator[TrashedFile]:
        """List the deleted and replaced files that can still be restored.

        :param order: ``OLDEST``, so those that expire first come first; ``NEWEST``; or ``BY_NAME``, which is the quick
            one for a prefix in a large trash.
        :param after: list only the names that follow this one.  It needs the order ``BY_NAME``.
        """
        if after and order is not TrashOrder.BY_NAME:
            raise BadRequest("only a list by name can begin after a name", "give the order BY_NAME")
        token = after.encode() + b"\x01" if after else b""  # the keys of that name go on with a NUL
        while True:
            page = await self._context.ask(ListTrash(token, PAGE_SIZE, order, prefix), TrashPage)
            for found in page.files:
                yield found
            token = page.token
            if not token:
                return

    async def restore(
        self, file_id: int, name: str = "", *, replace: bool = False, if_version: int | None = None
    ) -> FileInfo:
        """Give a deleted or replaced file its name again, or another one.  It may be in the trash or in the history.

        :param replace: replace a file that has the name; with ``if_version`` only the file of this id.
        :raises FileNotFound: it is not kept any more.
        :raises FileExists: the name is taken.
        """
        if name:
            check_name(name)
        request = partial(RestoreFile, file_id=FileId(file_id), name=name, replaces=condition(replace, if_version))
        info = await self._context.mutate(request, FileInfo, repeatable=False)
        if info.origin and is_composed(info):
            await self._recipes.add(info.name)
        return info

    @property
    def history(self) -> History:
        """The calls for the past of folders: moments, differences, undo, snapshots, and the feed of changes."""
        return History(self._context, self)

    @property
    def versions(self) -> Versions:
        """S3 versions and object lock."""
        return Versions(self._context)

    @property
    def mirrors(self) -> MirrorRecords:
        """The calls for mirrors, which keep copies of top folders in other places."""
        return MirrorRecords(self._context)

    async def cluster_time_ms(self) -> int:
        """The cluster's own clock in milliseconds.  Expiry times and events refer to it."""
        return await self._context.cluster_time_ms()

    # ---- reading ---------------------------------------------------------------------------

    async def download(
        self,
        name: str,
        out: str | os.PathLike[str] | Callable[[bytearray], Awaitable[None]],
        *,
        parallel: int = DOWNLOAD_PARALLEL,
        force: bool = False,
        sync: bool = True,
        progress: Observer | None = None,
    ) -> DownloadResult:
        """Download a file and verify it, into a path or to a coroutine function that takes its bytes in order.

        A path gets its name when all is there, not before.  A file that is replaced meanwhile is fetched anew, unless
        some of its bytes were given away already.

        :param force: overwrite an existing file.
        :param sync: make the file and its name durable before this returns.  With False, a power cut soon afterwards
            can leave the local file incomplete.
        :raises FileNotFound, OutputExists, LocalFileError, ChunkUnreadable, Unavailable:
        """
        check_name(name)
        check_parallel(parallel)
        began = self._seconds()
        path = os.path.abspath(os.fspath(out)) if isinstance(out, str | os.PathLike) else "-"
        read_small = partial(get_small, self._requests)
        written = 0

        async def write(data: bytearray) -> None:
            nonlocal written
            written += len(data)
            assert callable(out)
            await out(data)

        async def fetch(info: FileInfo) -> DownloadResult:
            meter = Meter(self._seconds, info.size, progress)
            only = opened.chunk if info.file_id == first.file_id else None
            if callable(out):
                await download_to_stream(self._context, info, write, parallel, meter, only, read_small)
            else:
                await FileDownload(self._context, info, path, force, sync, meter, only, read_small).run(parallel)
            seconds = self._seconds() - began
            digest = show_digest(info.digest, is_composed(info))
            return DownloadResult(info.name, info.size, digest, seconds, path, meter.short_circuit)

        opened = await open_small(self._requests, GetFile(name, None, properties=True))
        assert opened.info is not None
        first = opened.info
        return await retry_if_replaced(self._context, first, fetch, lambda: not written)

    async def open(self, name: str, *, parallel: int = 4, offset: int = 0, length: int | None = None) -> RemoteFile:
        """Open a file for reading.  Raises FileNotFound.

        If you know the range that you will read, give ``offset`` and ``length``: that saves one round trip.
        """
        check_name(name)
        check_parallel(parallel)
        return await RemoteFile.open(self._requests, name, parallel, offset, length)

    async def read(self, name: str, offset: int = 0, length: int | None = None) -> bytes:
        """The bytes of a whole file, or of one range of it.  To read several ranges, use :meth:`open`."""
        return await (await self.open(name, offset=offset, length=length)).read_range(offset, length)

    async def reopen(self, state: tuple[FileInfo, int, ChunkInfo | None, int]) -> RemoteFile:
        """Reopen a file from its ``state``, which another client gave, perhaps in another process."""
        return RemoteFile(self._requests, *state)

    async def stat(self, name: str | None = None, *, file_id: int | None = None) -> FileInfo:
        """The size, version and properties of a file.  Raises FileNotFound."""
        if name is not None:
            check_name(name)
        request = GetFile(name, None if file_id is None else FileId(file_id), properties=True)
        return await self._context.read(request, FileInfo)

    async def chunks(self, info: FileInfo) -> AsyncIterator[ChunkInfo]:
        """List a file's chunks in order, with the location of each replica."""
        chunks = ChunkMap(self._context, info).walk(skips_holes=True)
        while (part := await chunks.take()) is not None:
            yield part[1].chunk

    async def list(self, prefix: str = "", limit: int | None = None) -> AsyncIterator[FileInfo]:
        """List the files whose names begin with ``prefix``, in byte order."""
        token = b""
        while limit is None or limit > 0:
            wanted = PAGE_SIZE if limit is None else min(PAGE_SIZE, limit)
            page = await self._context.read(ListFiles(prefix, token, wanted, properties=True), FilePage)
            for info in page.files:
                yield info
            limit = None if limit is None else limit - len(page.files)
            token = page.token
            if not token:
                return

    async def watch(self, folder: str, *, after: int | None = None) -> AsyncIterator[FileEvent]:
        """The changes below a folder, in order, as they happen.  It never ends, so ``blocking`` too returns
        an iterator.  The top folder needs a feed: ``fs.history.configure(folder, feed=True)``.

        :param after: the ``position`` of the last event that was handled.  Without it, the events begin with the loop.
        :raises HistoryGone: the feed no longer reaches back to that position, or the cluster was recovered since.
        """
        async for events, _ in batches(self.history, self._context.runtime.reactor, folder, after):
            for event in events:
                yield event

    def level(self, prefix: str = "") -> AsyncIterator[FileInfo | Folder]:
        """List one folder level: the files and subfolders whose names begin with ``prefix``."""
        return one_level(self._page, prefix)

    def matching(self, pattern: str) -> AsyncIterator[FileInfo | Folder]:
        """The files and folders that match a pattern such as ``reports/*.csv``."""
        return matching(self._page, pattern)

    async def _page(self, request: ListFiles) -> FilePage:
        return await self._context.read(request, FilePage)

    async def explain(self, file_id: int, index: int) -> Explanation:
        """Explain where a chunk is stored and why, and the state of its repair.  Raises FileNotFound."""
        return await self._context.ask(Explain(FileId(file_id), index), Explanation)

    async def explain_file(self, info: FileInfo, index: int | None = None) -> AsyncIterator[Explanation]:
        """Explain each chunk of a file, or one.  They are counted as :meth:`chunks` lists them."""
        chunks = ChunkMap(self._context, info).walk(skips_holes=True)
        number = 0
        while (index is None or number <= index) and (part := await chunks.take()) is not None:
            if index in (None, number):
                yield evolve(await self.explain(part[1].file_id, part[1].chunk.index), name=info.name, index=number)
            number += 1
        if index is not None and number <= index:
            raise FileNotFound(f"{info.name!r} has no chunk {index}", hint="`dfs stat` lists its chunks")

    async def status(self) -> Status:
        """The state of the cluster, as seen by the metadata server that answers."""
        return await self._context.ask(GetStatus(), Status)

    @property
    def folders(self) -> Folders:
        """Make, remove and rename folders; their usage, quota and rules of expiry."""
        return Folders(self._context, self.upload)

    @property
    def trees(self) -> Trees:
        """The calls that upload, download, delete or rename many files at once."""
        return Trees(self._requests, self.list, self.delete, self._rename, self._copy)

    # ---- looking after it ------------------------------------------------------------------

    @property
    def users(self) -> Users:
        """Users, their keys and their rights."""
        return self._users

    @property
    def providers(self) -> Providers:
        """The OpenID Connect providers with which people sign in."""
        return Providers(self._context)

    @property
    def operator(self) -> Operator:
        """The calls for the states of chunk servers, rebalancing, and the cluster's events."""
        return Operator(self._context)

    @property
    def backups(self) -> MetadataBackups:
        """The cluster's backups of its own metadata."""
        return MetadataBackups(self._context)

    @property
    def notify(self) -> Notify:
        """The webhooks and commands that are notified of problems, and bucket notifications."""
        return Notify(self._context)

    @property
    def monitor(self) -> Monitor:
        """The status and the counters of all servers.  It works without ``async with``, and without a leader."""
        return Monitor(self._context, self.folders)

    def survey(self, prefix: str = "") -> AsyncIterator[Part]:
        """List every file with the locations of its chunks, also those that only the trash or the history keeps.

        A long file comes in several parts.  With a ``prefix`` only those files are read, and the bytes that they share
        with others, which keep the name under which they were stored.
        """
        return parts(self._context, prefix)

    async def check(
        self,
        prefix: str,
        found: Callable[[Finding], None],
        *,
        deep: bool = False,
        repair: bool = False,
        parallel: int = 4,
        progress: Callable[[Report], None] | None = None,
    ) -> Report:
        """Check the files below ``prefix``, as ``dfs fsck`` does, and call ``found`` with each finding.

        :param deep: also read and verify every replica.
        :param repair: with ``deep``, report bad replicas so that the cluster replaces them.
        """
        check_parallel(parallel)
        report = await check_files(
            self._context, prefix, found, deep=deep, repair=repair, parallel=parallel, progress=progress
        )
        if repair:
            async for info in self.list(prefix):
                if is_composed(info):
                    await self._recipes.add(info.name)
        return report


def find_meta(meta: str | Iterable[str] | None, login: Login | str | None = None) -> list[str]:
    """Resolve the first argument of ``connect`` to at least one metadata address.  Blocks, and raises as ``connect``
    does.
    """
    folder = DEFAULT_FOLDER
    with suppress(FileNotFoundError):  # the current folder was removed, or its disk was replaced
        folder = os.path.abspath(folder)
    if meta is None:
        meta = (
            os.environ.get(META.name)
            or logins.addresses_of(logins.given(login))
            or meta_addresses(folder, read_cluster_file(folder) or {})
            or logins.addresses_of(logins.default())
        )
    text = meta if isinstance(meta, str) else ",".join(meta)
    addresses = [str(address) for address in parse_addresses(text)]
    if not addresses:
        hint = "give host:port[,...], set DFS_META, or start a cluster here with `dfs serve ./data`"
        raise BadRequest("no cluster is named", f"{hint} (looked in {folder})")
    return addresses


def make_context(addresses: Iterable[str], runtime: Runtime, disk: IDisk, options: ClientOptions | None) -> Context:
    """Build the state that a client's operations share.  Nothing is connected yet."""
    options = options or ClientOptions()
    identity = Identity(Role.CLIENT, f"client-{runtime.entropy(6).hex()}", b"", runtime.entropy(16), b"")
    is_real = isinstance(disk, RealDisk)  # a simulated machine has none of this one's logins
    login = logins.given(options.login) if is_real or options.login else None
    caller = LeaderCaller(runtime, with_login(identity, login), tuple(addresses))
    machine = IMachine(disk, None) if options.short_circuit else None
    in_flight = options.upload_memory.size if options.upload_memory else UPLOAD_MEMORY
    return Context(
        runtime,
        disk,
        caller,
        TicketPool(runtime, identity, caller, options.patience),
        Session(runtime.entropy, caller.cluster_time_ms),
        Reports(runtime.reactor, caller),
        options.state_folder or default_state_folder(),
        options.patience,
        options.idle_timeout,
        options.hedge_after,
        AnyMember(caller) if options.any_member else None,
        search=LoginSearch(login, is_over=login is not None or not is_real),
        machine=machine,
        local_files=LocalFiles(runtime, machine, options.hedge_after) if machine else None,
        shared_memory=SharedMemory(runtime.reactor, machine, in_flight) if machine else None,
    )
