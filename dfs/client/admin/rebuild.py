"""A namespace made anew from what chunk servers hold, for metadata that is lost altogether.

Two passes over the lists of all chunk servers, merged in the order of file ids, so that memory holds the names and a
few files, never all chunks.  The first finds which file has which name and the highest ids, and reads the recipes of
composed files; the second records each whole file with the new metadata, in bounded parts.  Composed files follow.
Then the chunk servers leave the lost cluster for the new one, and their inventories tell which replicas are where.

Each step may be repeated, and so may the whole: what is recorded already is found, a server that came late adds what
was missing.  Nothing is ever deleted here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Sequence
from contextlib import suppress
from functools import partial

from attrs import define, evolve, field, frozen
from twisted.internet.defer import Deferred

from dfs.client.admin.compositions import ComposedFile, Composition, compositions
from dfs.client.admin.recovery import Candidate, Finding, Histories, Names, Verdict, lost_name, shortage
from dfs.client.concurrency import gather, pause
from dfs.client.destination import MemoryDestination
from dfs.client.download.receive import ChunkSink, Expected
from dfs.client.errors import DFSError, FileExists, Unavailable, WrongCluster
from dfs.codec import erasure
from dfs.codec.compile import Malformed
from dfs.protocol.backup_file import BadBackup
from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import Advice, BadRequest, FileNotFound
from dfs.protocol.interfaces import IConnection, Identity
from dfs.protocol.limits import MAX_RECOVERED
from dfs.protocol.lineage import Lineage, contains, parting
from dfs.protocol.messages import (
    BACKUP_PART,
    AdoptCluster,
    BeginRebuild,
    CommittedChunk,
    DescribedReplica,
    Done,
    EndForks,
    Fork,
    GetChunk,
    GetLineage,
    GetStatus,
    HeldReplica,
    LineageReport,
    ListReplicas,
    ProblemKind,
    Recipe,
    Recovered,
    RecoverFile,
    RecoverRecipe,
    ReplicaPage,
    Status,
)
from dfs.protocol.messages.forks import MAX_FORKS, with_witness
from dfs.protocol.messages.recipes import recipe_codec
from dfs.protocol.redundancy import ShardLabel, chunk_of, data_of, is_shard, position_of
from dfs.protocol.values import (
    MIN_CHUNK_SIZE,
    FileId,
    Generation,
    PartKey,
    Purpose,
    Role,
    cluster_id_of,
    label_name,
    parse_label_name,
)
from dfs.runtime.interfaces import Runtime

PAGE = 200
TOGETHER = 16
"""Files recorded at the same time."""

CALL_TIMEOUT = 30.0
LAST = b"\xff" * 12
NO_FORKS = EndForks(())


@frozen
class Settings:
    """
    The options of a rebuild.  ``patience`` in seconds for each question; ``allow_missing``: go on without servers that
    do not answer, unless they are ``awaited``; ``may_find_none``: even if none does.
    """

    key: bytes
    meta: tuple[str, ...]
    chunk_servers: tuple[str, ...]
    dry_run: bool
    allow_missing: bool
    patience: float
    may_find_none: bool = False
    awaited: Container[str] = ()


@define
class Report:
    """The totals of a rebuild."""

    servers: list[str] = field(factory=list)
    absent: list[str] = field(factory=list)
    adopted: list[str] = field(factory=list)
    verdicts: Counter[Verdict] = field(factory=Counter)
    bytes: int = 0
    chunks: int = 0
    contradictions: int = 0
    unreadable: int = 0
    forks: int = 0

    @property
    def exit_code(self) -> int:
        """0 all under their names; 1 something under lost+found or contradictory, or a server was not asked; 6 a file
        is not whole."""
        if self.verdicts[Verdict.INCOMPLETE] or self.verdicts[Verdict.REFUSED]:
            return 6
        doubtful = self.verdicts[Verdict.LOST_AND_FOUND] or self.contradictions or self.unreadable or self.absent
        return 1 if doubtful else 0


class Server:
    """A connection to one chunk server, which reconnects and retries until the patience runs out."""

    def __init__(self, runtime: Runtime, identity: Identity, address: str, patience: float) -> None:
        self._runtime, self._identity, self._patience = runtime, identity, patience
        self.address = address
        self.name = address
        self.founding = b""
        self.position: Lineage | None = None
        self._connection: IConnection | None = None

    async def ask(self, request: object) -> object:
        """Send a request and return the answer.  Raises the server's error, or Unavailable."""
        clock = self._runtime.reactor
        deadline = clock.seconds() + self._patience
        while True:
            try:
                if self._connection is None:
                    self._connection = await connect(
                        self._runtime, self.address, self._identity, Purpose.CONTROL, timeout=min(5.0, self._patience)
                    )
                return await self._connection.call(request, CALL_TIMEOUT)
            except DFSError as error:
                self.close()
                if error.advice is Advice.FAIL or clock.seconds() >= deadline:
                    raise
            await pause(clock, 0.2)

    async def page(self, after: bytes) -> ReplicaPage:
        """The next page of the server's replicas, starting after the position ``after``."""
        page = await self.ask(ListReplicas(after, PAGE))
        if not isinstance(page, ReplicaPage) or page.upto <= after:
            raise BadRequest(f"{self.address} does not list its replicas: is it a chunk server?")
        self.name, self.founding, self.position = page.node, page.founding, page.position
        return page

    def close(self) -> None:
        """Let go of the connection."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None


def _is_of_backup(replica: DescribedReplica) -> bool:
    label = ShardLabel.decode(replica.description) if is_shard(replica.held.index) else None
    said = label.description if label else replica.description
    return said is not None and parse_label_name(said.label.name)[1] == BACKUP_PART


def _decoded(shards: dict[int, bytes], length: int) -> bytes:
    return bytes(erasure.joined(erasure.decode(shards), length))


class _Cursor:
    """Where the merge is in one server's list."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self._after = bytes(12)
        self.rows: list[DescribedReplica] = []
        self.unreadable = 0

    async def fill(self) -> bool:
        """Have a row at hand; False at the end."""
        while not self.rows and self._after != LAST:
            page = await self.server.page(self._after)
            self._after = page.upto
            self.unreadable += page.unreadable
            self.rows = list(reversed(page.replicas))
        return bool(self.rows)

    @property
    def position(self) -> tuple[int, int]:
        return self.rows[-1].held.file_id, self.rows[-1].held.index

    def take(self, position: tuple[int, int]) -> list[DescribedReplica]:
        """The rows of a chunk: a page never ends within one."""
        found = []
        while self.rows and self.position == position:
            found.append(self.rows.pop())
        return found


class Rebuild:
    """:param show: told of each file as its turn comes.

    :ivar highest: the file id and the generation of the replicas.
    :ivar whole: the ids of the files that have all their chunks.
    :ivar copies: after :meth:`find_backups`, by file id where there is more than one.
    """

    def __init__(self, runtime: Runtime, settings: Settings, show: Callable[[Finding], None]) -> None:
        self._runtime, self._settings, self._show = runtime, settings, show
        cluster = cluster_id_of(settings.key)
        self._identity = Identity(
            Role.META, f"rebuild-{runtime.entropy(4).hex()}", cluster, runtime.entropy(16), settings.key
        )
        self._servers: list[Server] = []
        self.highest = (FileId(0), Generation(0))
        self._pool = BulkPool(runtime, self._identity)
        self._recipes: dict[FileId, Recipe] = {}
        self._nameless: set[FileId] = set()  # content that comes back within composed files only
        self._shown: dict[FileId, int] = {}  # the longest row that shows a content
        self._knew: Callable[[int], bool] = lambda file_id: False
        self._backups: dict[tuple[FileId, int], list[tuple[Server, HeldReplica]]] = {}  # by file and chunk
        self.whole: Container[FileId] = ()
        self.copies: dict[int, int] = {}
        self.report = Report()

    async def run(
        self, known_below: int | None = None, unknown: Container[int] = (), ending: EndForks = NO_FORKS
    ) -> Report:
        """
        Run the rebuild and return its Report.  Raises DFSError, before any change, if the cluster is not fit for it.

        In a cluster with an open fork or with unknown replicas, it adds the files of those, and ends the fork.

        :param known_below: the metadata was restored from a state that knew all about the files with lower ids.
        :param unknown: the exceptions among those.
        :param ending: the sides that the restore has gone on without.
        """
        founding = b"" if self._settings.dry_run else await self._new_founding()
        metadata = LeaderCaller(self._runtime, self._identity, self._settings.meta)
        try:
            await self._reach_servers(founding)
            forks, merge_from = await self._forks(metadata, ending, known_below)
            self._knew = lambda file_id: file_id < (merge_from or known_below or 0) and file_id not in unknown
            if known_below:  # so that the leader heals nothing before all have told what they hold
                await self._tell(metadata, BeginRebuild(FileId(1), Generation(1)))
            names = Names()
            composed = await self._survey(names)
            if not self._settings.dry_run and self.highest[0]:
                await self._tell(metadata, BeginRebuild(*self.highest, merge_from))
            await self._recover_all(metadata, names)
            for first in range(0, len(composed), TOGETHER):
                some = composed[first : first + TOGETHER]
                await gather(self._runtime.reactor, (self._recover_list(metadata, names, each) for each in some))
            if not self._settings.dry_run:
                has_added = known_below is not None and self.report.verdicts[Verdict.RECOVERED]  # which is a change
                if forks or has_added or ending.overruled is not None:
                    await self._tell(metadata, evolve(ending, forks=forks))
                self.report.forks = len(forks)
                await self._adopt_all(founding)
        except Exception:
            await self._close(metadata)
            raise
        await self._close(metadata)  # not in a finally: one that is dropped with its program awaits nothing
        return self.report

    async def _forks(
        self, metadata: LeaderCaller, ending: EndForks, known_below: int | None
    ) -> tuple[tuple[Fork, ...], int]:
        """The forks whose files this adds, and the id from which on it merges them, or 0.

        A restore leaves a fork open that has a member.  It adds newer files anyway, so it merges only if its base has
        left a side behind."""
        served = None if self._settings.dry_run else await self._tell(metadata, GetLineage())
        if not isinstance(served, LineageReport):
            return (), 0
        lineage = served.lineage
        given_up = [fork for fork in ending.forks if not contains(lineage, fork.lineage)]
        forks = [*given_up, *(fork for fork in served.open_forks if known_below is None or not fork.has_member)]
        for server in self._servers:  # it may not have registered yet
            witness = Fork(server.position or Lineage(), server.name)
            is_new = with_witness(served.forks, lineage, witness) != served.forks
            if is_new and not any(evolve(fork, is_given_up=True).settles(witness) for fork in forks):
                forks.append(witness)
        if known_below is None and not forks and await self._has_unknown_replicas(metadata):
            return (), 1
        merged = forks if known_below is None else given_up
        first_id = min((parting(lineage, fork.lineage).first_id for fork in merged), default=0)
        return tuple(forks[:MAX_FORKS]), first_id if known_below is None or first_id < known_below else 0

    async def _has_unknown_replicas(self, metadata: LeaderCaller) -> bool:
        """They may be of a side that no witness has shown, because a position is written only now and then."""
        status = await self._tell(metadata, GetStatus())
        alarms = status.typed_alarms if isinstance(status, Status) else ()
        return any(alarm.kind == ProblemKind.UNKNOWN_REPLICAS for alarm in alarms)

    async def _close(self, metadata: LeaderCaller) -> None:
        await self.close()
        await metadata.stop()

    async def close(self) -> None:
        """Close all connections.  :meth:`run` does this by itself."""
        for server in self._servers:
            server.close()
        await self._pool.stop()

    # ---- backups of the metadata, which are read while there is none

    async def find_backups(self) -> list[Candidate]:
        """The metadata backups that the chunk servers hold, oldest first.  Raises DFSError."""
        await self._reach_servers(b"")
        backups = []
        async for candidate in self._candidates(counting=True):
            if candidate.part == BACKUP_PART and not candidate.rival:
                backups.append(candidate)
            elif candidate.copies > 1 and not candidate.rival:
                self.copies[candidate.file_id] = candidate.copies
        return backups

    @property
    def founding(self) -> bytes:
        """The founding id that the chunk servers report, or b"" if none has registered yet."""
        return max((server.founding for server in self._servers), default=b"")

    async def answers(self, name: str, address: str) -> bool:
        """Whether a further chunk server of the same cluster is there."""
        server = Server(self._runtime, self._identity, address, min(5.0, self._settings.patience))
        with suppress(DFSError):
            await server.page(bytes(12))
        server.close()
        return server.name == name and server.founding == (self.founding or server.founding)

    async def read_chunk(self, file_id: FileId, chunk: CommittedChunk) -> bytes:
        """Of a backup.  Raises BadBackup."""
        shards: dict[int, dict[int, bytes]] = {}  # by the number of data shards, and by position
        for server, held in self._backups.get((file_id, chunk.index), ()):
            if held.generation != chunk.generation or not (is_shard(held.index) or held.sha256 == chunk.sha256):
                continue
            with suppress(DFSError):  # another replica may do
                data = await self._read(server, held)
                if not is_shard(held.index):
                    return data
                found = shards.setdefault(data_of(held.index), {})
                found[position_of(held.index)] = data
                if len(found) == data_of(held.index):
                    decoded: bytes = await self._runtime.threads.run(_decoded, found, chunk.length)
                    return decoded
        raise BadBackup("has a chunk that cannot be read")

    # ---- who is there

    async def _new_founding(self) -> bytes:
        """
        The founding id of the new metadata servers.  All that answer must agree on it.  Raises Unavailable,
        WrongCluster.
        """
        found: dict[bytes, str] = {}
        clock = self._runtime.reactor
        deadline = clock.seconds() + self._settings.patience
        why: DFSError | None = None
        while not found:
            for address in self._settings.meta:
                try:
                    connection = await connect(self._runtime, address, self._identity, Purpose.CONTROL)
                except DFSError as error:
                    why = error
                    continue
                if any(connection.peer.founding):
                    found[connection.peer.founding] = address
                connection.close()
            if not found:
                if clock.seconds() >= deadline:
                    raise Unavailable(
                        f"no metadata server tells that it was founded: {why or 'there is no leader yet'}",
                        "start the new metadata servers with empty folders and the cluster's own key, then try again",
                    )
                await pause(clock, 0.5)
        if len(found) > 1:
            raise WrongCluster(f"{' and '.join(found.values())} belong to different clusters of this key")
        return next(iter(found))

    async def _reach_servers(self, founding: bytes) -> None:
        """
        Connect to the chunk servers.  Raises Unavailable if a required one does not answer, and WrongCluster if they
        belong to different clusters.
        """
        for address in self._settings.chunk_servers:
            server = Server(self._runtime, self._identity, address, self._settings.patience)
            try:
                await server.page(bytes(12))
            except DFSError as error:
                is_needed = address in self._settings.awaited or not self._settings.allow_missing
                if error.advice is Advice.FAIL or is_needed:
                    raise Unavailable(
                        f"the chunk server at {address} does not answer: {error.message}",
                        "start it, or go on without it (--allow-missing) and run the command again when it is back",
                    ) from error
                self.report.absent.append(address)
                continue
            self._servers.append(server)
        self.report.servers = [server.name for server in self._servers]
        if not self._servers and not self._settings.may_find_none:
            raise Unavailable("no chunk server answers", "name them with --chunk-servers")
        former = {server.founding for server in self._servers} - {b"", founding}
        if len(former) > 1:
            told = ", ".join(f"{server.name} of {server.founding.hex() or 'none'}" for server in self._servers)
            raise WrongCluster(f"the chunk servers belong to different clusters of this key ({told})")

    # ---- what they hold

    async def _survey(self, names: Names) -> list[Composition]:
        """The first pass: who has which name, and what composed files are made of."""
        digests: dict[FileId, bytes] = {}
        async for candidate in self._candidates(counting=True):
            names.note(candidate)
            if candidate.whole and not candidate.rival:
                digests[candidate.file_id] = candidate.digest
        self.whole = digests
        composed = list(compositions(self._recipes, digests))
        composed = [each for each in composed if not all(self._knew(file.content) for file in each.files)]
        for each in composed:
            for file in each.files:
                names.note(file.candidate)
            self._nameless.update(file.content for file in each.files if not file.shortage)
            for content, page in each.pages:
                self._nameless.update([content, *(row.content for row in page.rows if row.nameless)])
                for row in page.rows:
                    self._shown[row.content] = max(row.length, self._shown.get(row.content, 0))
        return composed

    async def _read_recipe(self, server: Server, replica: DescribedReplica) -> None:
        """
        Read the recipe in a replica, if it holds a new one.  A recipe counts only if it matches the replica's label.
        """
        held, label = replica.held, replica.description.label.name if replica.description else ""
        part = parse_label_name(label)[1]
        if part is None or part.number or held.file_id in self._recipes or held.length > MIN_CHUNK_SIZE:
            return
        try:
            recipe = recipe_codec.decode(await self._read(server, held))
        except (DFSError, Malformed):
            return  # another replica may do; else the second pass reports it
        if label == label_name(recipe.file.name, PartKey(recipe.file.file_id, 0, sha256=held.sha256)):
            self._recipes[held.file_id] = recipe

    async def _read(self, server: Server, held: HeldReplica) -> bytes:
        found = MemoryDestination(0, held.length)
        sink = ChunkSink(self._runtime.threads, found, Expected(server.name, 0, held.length, held.length, held.sha256))
        connection = await self._pool.acquire(server.address)
        try:
            request = GetChunk(held.file_id, held.index, held.generation, 0, held.length)
            sink.attach((await connection.open_get(request, sink, CALL_TIMEOUT))[1])
            await sink.finished()
        except Exception:
            self._pool.release(connection)
            raise
        self._pool.release(connection)
        return bytes(found.data)

    async def _candidates(self, counting: bool = False) -> AsyncIterator[Candidate]:
        """Every file, in the order of ids."""
        histories, current = None, FileId(0)
        async for file_id, index, replicas in self._merged(counting):
            if histories is not None and file_id != current:
                for candidate in histories.finish():
                    yield candidate
                histories = None
            if histories is None:
                histories, current = Histories(file_id), file_id
            histories.add(index, replicas)
            if counting:
                highest = max(replica.held.generation for replica in replicas)
                self.highest = (max(file_id, self.highest[0]), max(highest, self.highest[1]))
        if histories is not None:
            for candidate in histories.finish():
                yield candidate

    async def _merged(self, counting: bool) -> AsyncIterator[tuple[FileId, int, list[DescribedReplica]]]:
        """Every chunk with its replicas at all servers."""
        cursors = [_Cursor(server) for server in self._servers]
        left = list(cursors)
        while True:
            filled = await gather(self._runtime.reactor, (cursor.fill() for cursor in left))
            left = [cursor for cursor, more in zip(left, filled, strict=True) if more]
            if not left:
                break
            while all(cursor.rows for cursor in left):
                position = min(cursor.position for cursor in left)
                found = [(cursor.server, replica) for cursor in left for replica in cursor.take(position)]
                for server, replica in found if counting else ():
                    await self._read_recipe(server, replica)
                    if _is_of_backup(replica):
                        chunk = replica.held.file_id, chunk_of(replica.held.index)
                        self._backups.setdefault(chunk, []).append((server, replica.held))
                yield FileId(position[0]), position[1], [replica for _, replica in found]
        if counting:
            self.report.unreadable = sum(cursor.unreadable for cursor in cursors)

    # ---- what is recorded

    async def _recover_all(self, metadata: LeaderCaller, names: Names) -> None:
        batch: list[Candidate] = []
        async for candidate in self._candidates():
            if candidate.part == BACKUP_PART:
                await self._recover_backup(metadata, candidate)
            if candidate.part == BACKUP_PART or self._knew(candidate.file_id):
                continue
            if candidate.file_id in self._recipes and candidate.file_id not in self._nameless:
                continue  # a recipe of a former state, or of a file that is not whole
            if self._shown.get(candidate.file_id) == candidate.size and names.name_of(candidate)[1]:
                self._nameless.add(candidate.file_id)  # such as the beginning of an appended file
            batch.append(candidate)
            if len(batch) == TOGETHER:
                await self._recover_some(metadata, names, batch)
                batch = []
        await self._recover_some(metadata, names, batch)

    async def _recover_backup(self, metadata: LeaderCaller, candidate: Candidate) -> None:
        """
        Recover a metadata backup.  It is not reported, because it is no user's file.  The metadata keeps it until it
        has made newer ones.
        """
        if candidate.whole and not candidate.rival and not self._settings.dry_run:
            with suppress(FileExists, FileNotFound, BadRequest):
                await self._record(metadata, candidate, candidate.name)

    async def _recover_some(self, metadata: LeaderCaller, names: Names, batch: Sequence[Candidate]) -> None:
        work = (self._recover(metadata, names, candidate) for candidate in batch)
        for finding, candidate in zip(await gather(self._runtime.reactor, work), batch, strict=True):
            is_back = finding.verdict not in (Verdict.INCOMPLETE, Verdict.REFUSED)
            self.report.chunks += len(candidate.chunks) if is_back else 0
            if candidate.file_id not in self._nameless or finding.contradictions or not is_back:
                self._count(finding)

    def _count(self, finding: Finding) -> None:
        self.report.verdicts[finding.verdict] += 1
        self.report.contradictions += len(finding.contradictions)
        if finding.verdict not in (Verdict.INCOMPLETE, Verdict.REFUSED):
            self.report.bytes += finding.size
        self._show(finding)

    async def _recover_list(self, metadata: LeaderCaller, names: Names, composition: Composition) -> None:
        """Recover the files of a composition, each after the extent rows that it uses."""
        pages = list(reversed(composition.pages))

        async def record(file: ComposedFile, name: str) -> bool:
            while pages and pages[-1][1].first_row < file.recipe.count:
                content, page = pages[-1]
                rows = tuple(evolve(row, nameless=row.content in self._nameless) for row in page.rows)
                await self._tell(metadata, RecoverRecipe(content, evolve(page, rows=rows), ""))
                pages.pop()
            return await self._tell(metadata, RecoverRecipe(file.content, file.recipe, name)) == Recovered(True)

        for file in composition.files:
            own = file.candidate
            if file.shortage:
                self._count(Finding(Verdict.INCOMPLETE, own.file_id, own.name, own.size, file.shortage))
            else:
                self._count(await self._name(own, *names.name_of(own), partial(record, file)))

    async def _recover(self, metadata: LeaderCaller, names: Names, candidate: Candidate) -> Finding:
        """Record one file, under its own name or else under its ``lost_name``."""
        file_id, told = candidate.file_id, candidate.contradictions
        if not candidate.whole:
            own = candidate.name or lost_name(candidate)
            return Finding(Verdict.INCOMPLETE, file_id, own, candidate.size, shortage(candidate), told)
        if candidate.rival:
            own = candidate.name or lost_name(candidate)
            sentence = f"{candidate.rival!r}, of another history of the metadata, has the same file id: kept, not named"
            return Finding(Verdict.REFUSED, file_id, own, candidate.size, sentence, told)
        name, why = names.name_of(candidate)
        if file_id in self._nameless:
            name, why = lost_name(candidate), "a part of a composed file"
        elif candidate.is_recipe:
            return Finding(Verdict.INCOMPLETE, file_id, candidate.name, 0, "a recipe of it cannot be read", told)
        return await self._name(candidate, name, why, partial(self._record, metadata, candidate))

    async def _name(
        self, candidate: Candidate, name: str, why: str, record: Callable[[str], Awaitable[bool]]
    ) -> Finding:
        """Record a file under ``name``, or under its ``lost_name`` if that is taken."""
        file_id, told, new = candidate.file_id, candidate.contradictions, True
        try:
            if not self._settings.dry_run:
                try:
                    new = await record(name)
                except FileExists as error:
                    if why:
                        raise
                    name, why = lost_name(candidate), error.message
                    new = await record(name)
        except (FileExists, FileNotFound, BadRequest) as error:
            return Finding(Verdict.REFUSED, file_id, name, candidate.size, error.message, told)
        verdict = Verdict.LOST_AND_FOUND if why else Verdict.RECOVERED if new else Verdict.KNOWN
        return Finding(verdict, file_id, name, candidate.size, why, told)

    async def _record(self, metadata: LeaderCaller, candidate: Candidate, name: str) -> bool:
        """
        Record a file in the metadata, in batches.  Returns whether any of it was new.  Raises FileExists if another
        file has the name.
        """
        new = False
        count, shards = len(candidate.chunks), {found.index: found for found in candidate.shards}
        step = MAX_RECOVERED // 16 if shards else MAX_RECOVERED
        for first in range(0, count, step):
            part = RecoverFile(
                candidate.file_id,
                name,
                candidate.size,
                candidate.chunk_size,
                candidate.replication,
                count,
                candidate.digest,
                candidate.created_ms,
                first,
                candidate.chunks[first : first + step],
                candidate.properties,
                tuple(shards[index] for index in range(first, first + step) if index in shards),
                candidate.part == BACKUP_PART,
            )
            answer = await self._tell(metadata, part)
            new = new or (isinstance(answer, Recovered) and answer.new)
        return new

    def _tell(self, metadata: LeaderCaller, request: object) -> Deferred[object]:
        return metadata.call(request, patience=self._settings.patience)

    # ---- the new cluster

    async def _adopt_all(self, founding: bytes) -> None:
        """Have each server leave the lost cluster; those that did already, or never belonged to one, stay."""
        for server in self._servers:
            if server.founding in (b"", founding):
                continue
            if not isinstance(await server.ask(AdoptCluster(server.founding, founding)), Done):
                raise BadRequest(f"{server.name} does not leave its cluster")
            self.report.adopted.append(server.name)
