"""Records the files that chunk servers hold and the metadata lacks (doc/adr/rebuild.md).

1. The footers are read, once, into a catalog.  Without a base those are all footers.  Otherwise the indexes are
   compared with the metadata, and footers are read from the oldest file on that the metadata lacks.
2. Each whole file is recorded, in bounded parts.  Composed files follow.
3. The files that the base knew are compared with the indexes, to find older backups and the files that are gone.
4. The chunk servers leave the lost cluster for the new one, and their inventories tell which replicas are where.

Each step may be repeated, and so may the whole: what is recorded already is found, a server that came late adds what
was missing.  Nothing is ever deleted here.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice

from attrs import define, evolve, field, frozen
from twisted.internet.defer import Deferred

from dfs.client.errors import DFSError, FileExists, Unavailable, WrongCluster
from dfs.client.rebuild.catalog import Catalog, ComposedFiles, Pass, PlainFile
from dfs.client.rebuild.comparison import ComparedFile, RecordedFile, compared_files
from dfs.client.rebuild.compositions import ComposedFile
from dfs.client.rebuild.recovery import MAX_REPORTED, Candidate, Finding, Verdict, lost_name, shortage
from dfs.client.rebuild.replica_lists import (
    ALL_IDS,
    Footers,
    ProgressLog,
    ReplicaLists,
    Server,
    missing_chunks,
)
from dfs.codec.compile import Malformed
from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.limits import MAX_RECOVERED
from dfs.protocol.lineage import Lineage, parting
from dfs.protocol.messages import (
    BACKUP_PART,
    AdoptCluster,
    BeginRebuild,
    DescribedReplica,
    Done,
    EndForks,
    Fork,
    GetLineage,
    GetRedundancy,
    GetStatus,
    LineageReport,
    ListRecipes,
    ProblemKind,
    Recipe,
    RecipePage,
    Recovered,
    RecoverFile,
    RecoverList,
    RecoverRecipe,
    Redundancy,
    Status,
    TreeRecipe,
)
from dfs.protocol.messages.forks import MAX_FORKS, has_own_changes, is_news
from dfs.protocol.messages.recipes import decode_recipe, owner_of
from dfs.protocol.values import HOLE, MIN_CHUNK_SIZE, FileId, Generation, PartKey, Purpose, label_name, parse_label_name
from dfs.runtime.concurrency import gather, pause
from dfs.runtime.interfaces import Runtime

PAGE_SIZE = 256
"""Files that are taken from the catalog at once."""

PARALLEL_FILES = 16
"""Files recorded, or recipes read, at the same time."""

INVENTORY_TIMEOUT = 600.0
"""Seconds for which a rebuild waits until the leader has the inventories of the chunk servers."""

POLL_INTERVAL = 0.5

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
        """The command's exit code.

        0: all files have their names.  1: a file is in lost+found or contradictory, or a server was not asked.  6: a
        file is not whole.
        """
        if self.verdicts[Verdict.INCOMPLETE] or self.verdicts[Verdict.REFUSED]:
            return 6
        doubtful = self.verdicts[Verdict.LOST_AND_FOUND] or self.contradictions or self.unreadable or self.absent
        return 1 if doubtful else 0


@frozen
class Known:
    """A test of whether the metadata knows all about a file id: it is below ``below``, and none of the
    ``exceptions``."""

    below: int = 0
    exceptions: range = range(0)

    def __call__(self, file_id: int) -> bool:
        return file_id < self.below and file_id not in self.exceptions

    @property
    def first_unknown(self) -> int:
        return min(self.below, self.exceptions.start) if self.exceptions else self.below


def _ignore(_: object) -> None:
    """Do nothing.  This is the default for optional callbacks."""


class Rebuild:
    """One run of a rebuild: it finds files in the chunk servers' footers, and records them in the metadata.

    :param show: called with the outcome of each file.
    :param log: gets a line of progress every half minute.
    :param show_gone: called with each file that a base has, and whose chunks the chunk servers lack.
    """

    def __init__(
        self,
        runtime: Runtime,
        settings: Settings,
        show: Callable[[Finding], None],
        log: Callable[[str], None] = _ignore,
        show_gone: Callable[[RecordedFile], None] = _ignore,
    ) -> None:
        self._runtime = runtime
        self._settings = settings
        self._show = show
        self._show_gone = show_gone
        self._progress = ProgressLog(runtime, log)
        self._lists = ReplicaLists(runtime, settings.key, settings.patience)
        self._executor = runtime.threads.serial_executor("rebuild")  # of the catalog
        self._known = Known()
        self._catalog: Catalog | None = None
        self._highest = (FileId(0), Generation(0))  # of the replicas that were seen
        self._found = 0  # files in the catalog that are to be recorded, roughly
        self.report = Report()

    async def run(
        self, known_below: int | None = None, unknown: range = range(0), ending: EndForks = NO_FORKS
    ) -> Report:
        """
        Run the rebuild and return its Report.  Raises DFSError, before any change, if the cluster is not fit for it.

        In a cluster with an open fork or with unknown replicas, it adds the files of those, and ends the fork.

        :param known_below: the metadata was restored from a state that knew all about the files with lower ids.
        :param unknown: the exceptions among those.
        :param ending: the branches that the restore has gone on without.
        """
        metadata = LeaderCaller(self._runtime, self._lists.identity, self._settings.meta)
        try:
            await self._run(metadata, known_below, unknown, ending)
        except Exception:
            await self._close(metadata)
            raise
        await self._close(metadata)  # not in a finally: one that is dropped with its program awaits nothing
        return self.report

    async def _run(self, metadata: LeaderCaller, known_below: int | None, unknown: range, ending: EndForks) -> None:
        settings = self._settings
        founding = b"" if settings.dry_run else await self._new_founding()
        required = settings.awaited if settings.allow_missing else settings.chunk_servers
        await self._lists.reach(settings.chunk_servers, required, settings.may_find_none, founding)
        self.report.servers = [server.name for server in self._lists.servers]
        self.report.absent = self._lists.absent

        forks, merge_from = await self._forks(metadata, ending, known_below)
        self._known = Known(merge_from or known_below or 0, unknown)
        if known_below:  # so that the leader heals nothing before all have told what they hold
            await self._ask_leader(metadata, BeginRebuild(FileId(1), Generation(1)))
        if merge_from:  # its ids go on above all replicas, also above those whose footers are not read
            outline = await self._lists.outline()
            self._highest = outline.file_id, outline.generation

        catalog = self._catalog = await self._executor.run(Catalog, self._runtime.entropy(64), self._known)
        await self._fill(metadata, catalog)

        has_begun = known_below and not merge_from
        if not settings.dry_run and self._highest[0] and not has_begun:
            await self._ask_leader(metadata, BeginRebuild(*self._highest, merge_from))
        await self._recover_all(metadata, catalog)
        await self._check_known(metadata)
        self.report.unreadable = sum(server.unreadable for server in self._lists.servers)

        if not settings.dry_run:
            has_added = known_below is not None and self.report.verdicts[Verdict.RECOVERED]  # which is a change
            if forks or has_added or ending.overruled is not None:
                await self._ask_leader(metadata, evolve(ending, forks=forks))
            self.report.forks = len(forks)
            await self._adopt_all(founding)

    async def _forks(
        self, metadata: LeaderCaller, ending: EndForks, known_below: int | None
    ) -> tuple[tuple[Fork, ...], int]:
        """Choose the forks whose files this run adds.  Returns them, and the file id from which on it merges them, or
        0.

        A restore leaves a fork open that has a member.  It adds newer files anyway, so it merges only if its base has
        left a branch behind.
        """
        served = None if self._settings.dry_run else await self._ask_leader(metadata, GetLineage())
        if not isinstance(served, LineageReport):
            return (), 0

        lineage = served.lineage
        given_up = [fork for fork in ending.forks if has_own_changes(served.forks, lineage, fork.lineage)]
        is_restore = known_below is not None
        still_open = [fork for fork in served.open_forks if not (is_restore and fork.has_member)]
        forks = [*given_up, *still_open]
        for server in self._lists.servers:  # it may not have registered yet
            evidence = Fork(server.position or Lineage(), server.name)
            is_new = is_news(served.forks, lineage, evidence)
            if is_new and not any(evolve(fork, is_given_up=True).settles(evidence) for fork in forks):
                forks.append(evidence)

        if not is_restore and not forks and await self._has_unknown_replicas(metadata):
            return (), 1
        merged = given_up if is_restore else forks
        first_id = min((parting(lineage, fork.lineage).first_id for fork in merged), default=0)
        needs_merge = known_below is None or first_id < known_below
        return tuple(forks[:MAX_FORKS]), (first_id if needs_merge else 0)

    async def _has_unknown_replicas(self, metadata: LeaderCaller) -> bool:
        """Whether the leader has an alarm about replicas that belong to no file.

        They may be of a branch of which there is no fork evidence, because servers write their position only now and
        then.  A new leader learns of them from the inventories, so this waits for those.
        """
        clock = self._runtime.reactor
        deadline = clock.seconds() + INVENTORY_TIMEOUT
        while True:
            repair = await self._ask_leader(metadata, GetRedundancy())  # first, as the last inventory may set the alarm
            status = await self._ask_leader(metadata, GetStatus())
            alarms = status.typed_alarms if isinstance(status, Status) else ()
            if any(alarm.kind == ProblemKind.UNKNOWN_REPLICAS for alarm in alarms):
                return True
            if not (isinstance(repair, Redundancy) and repair.owed_inventories):
                return False
            if clock.seconds() >= deadline:
                raise Unavailable(
                    f"the cluster is still counting the data on {repair.owed_inventories} of its disks",
                    "nothing was changed; run the command again later",
                )
            self._progress.report("disks whose data is still being counted", repair.owed_inventories, 0)
            await pause(clock, POLL_INTERVAL)

    async def _close(self, metadata: LeaderCaller) -> None:
        await self._lists.close()
        await metadata.stop()
        if self._catalog is not None:
            await self._executor.run(self._catalog.close)
        await self._executor.stop()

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
                    connection = await connect(self._runtime, address, self._lists.identity, Purpose.CONTROL)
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

    # ---- what they hold

    async def _fill(self, metadata: LeaderCaller, catalog: Catalog) -> None:
        """Fill the catalog with the files that the metadata may lack, and with those that may compete for their
        names."""
        first = await self._find_oldest_lost(metadata, catalog) if self._known.below else 0
        if first is not None:  # any newer file may have its name
            await self._read_footers(catalog, range(first, ALL_IDS.stop))

        if self._known.below:
            async for lists in self._pages(catalog.new_lists()):
                for extents in lists:
                    await self._read_older_rows(metadata, catalog, extents)

        async for lists in self._pages(catalog.new_lists()):
            for extents in lists:
                await self._executor.run(catalog.compose, extents)

    async def _find_oldest_lost(self, metadata: LeaderCaller, catalog: Catalog) -> int | None:
        """The id of the oldest whole file that the metadata lacks, if there is one.  Older files that it does not
        account for, such as uploads that never ended, go into the catalog."""
        oldest = None
        async for file in self._compared(metadata, range(self._known.first_unknown, ALL_IDS.stop)):
            if oldest is None and file.needs_footers:
                found = await self._read_file(catalog, file.file_id)
                is_whole = any(each.whole and each.part != BACKUP_PART for each in found)
                if is_whole and file.recorded is None and not self._known(file.file_id):
                    oldest = file.file_id
        return oldest

    async def _check_known(self, metadata: LeaderCaller) -> None:
        """Compare the files that the metadata should know with the indexes: report those that are gone, and recover
        backups.
        """
        if not self._known.first_unknown:
            return
        async for file in self._compared(metadata, range(self._known.first_unknown)):
            if file.recorded is None:
                async for footers in self._footers_of(file.file_id):
                    for candidate in footers.files:
                        if candidate.part == BACKUP_PART:
                            await self._recover_backup(metadata, candidate)

    async def _compared(self, metadata: LeaderCaller, ids: range) -> AsyncIterator[ComparedFile]:
        """Yield the comparison of these files with the chunk servers' indexes, and report those whose chunks are
        gone."""
        count = 0
        async for file in compared_files(partial(self._ask_leader, metadata), self._lists, ids):
            if file.recorded is not None and file.is_gone:
                self._show_gone(file.recorded)
            count += 1
            self._progress.report("files compared with the disks' indexes", count, 0)
            yield file

    async def _read_older_rows(self, metadata: LeaderCaller, catalog: Catalog, extents: int) -> None:
        """Add to the catalog the older recipes and content that the new recipes of an extent list build on."""
        if await self._executor.run(catalog.is_tree, extents):
            await self._read_older_lists(metadata, catalog, extents)
            return
        await self._read_kept_recipes(metadata, catalog, extents)
        for file_id in await self._executor.run(catalog.lacking_content, extents):
            await self._read_file(catalog, file_id)

    async def _read_older_lists(self, metadata: LeaderCaller, catalog: Catalog, extents: int) -> None:
        """Do the same for a list of a tree, and for all below it."""
        if await self._executor.run(catalog.has_passed, Pass.READ, extents):
            return
        await self._executor.run(catalog.note_passed, Pass.READ, extents)
        if await self._executor.run(catalog.tree_list, extents) is None:
            await self._read_kept_recipes(metadata, catalog, extents)
        if (stored := await self._executor.run(catalog.tree_list, extents)) is None:
            return

        shown = list(dict.fromkeys(row.content for row in stored[1].rows if row.content != HOLE))
        if stored[1].height > 1:
            for lower in shown:
                await self._read_older_lists(metadata, catalog, lower)
            return
        for file_id in await self._executor.run(catalog.lacking, shown):
            await self._read_file(catalog, file_id)

    async def _read_kept_recipes(self, metadata: LeaderCaller, catalog: Catalog, extents: int) -> None:
        """Add the recipes that the metadata keeps for a list to the catalog."""
        first_row: int | None = 0
        while first_row is not None:
            page = await self._ask_leader(metadata, ListRecipes(extents, first_row))
            if not isinstance(page, RecipePage):
                raise BadRequest("the metadata does not list its recipes")
            for file_id in await self._executor.run(catalog.lacking, page.contents):
                await self._read_file(catalog, file_id)
            first_row = page.next_row

    def _footers_of(self, file_id: int) -> AsyncIterator[Footers]:
        return self._lists.footers(range(file_id, file_id + 1))

    async def _read_file(self, catalog: Catalog, file_id: int) -> list[Candidate]:
        """Read the footers of one file id into the catalog.  Returns its candidates: one for each history that used the
        id.
        """
        found: list[Candidate] = []
        async for footers in self._footers_of(file_id):
            await self._note(catalog, footers)
            found += footers.files
        return found

    async def _read_footers(self, catalog: Catalog, ids: range) -> None:
        done = 0
        async for footers in self._lists.footers(ids):
            await self._note(catalog, footers)
            done += len(footers.replicas)
            remaining = sum(server.remaining for server in self._lists.servers)
            self._progress.report("copies and shards read from the disks", done, done + remaining if remaining else 0)

    async def _note(self, catalog: Catalog, footers: Footers) -> None:
        """Add files to the catalog, and the recipes among their replicas."""
        holders: dict[FileId, list[tuple[Server, DescribedReplica]]] = {}
        for server, replica in footers.replicas:
            held = replica.held
            self._highest = max(held.file_id, self._highest[0]), max(held.generation, self._highest[1])
            part = parse_label_name(replica.description.label.name)[1] if replica.description else None
            if part is not None and not part.number and held.length <= MIN_CHUNK_SIZE:
                holders.setdefault(held.file_id, []).append((server, replica))

        recipes = []
        contents = list(holders)
        for first in range(0, len(contents), PARALLEL_FILES):
            some = contents[first : first + PARALLEL_FILES]
            found = await gather(self._runtime.reactor, (self._read_recipe(holders[content]) for content in some))
            recipes += [(content, recipe) for content, recipe in zip(some, found, strict=True) if recipe is not None]

        await self._executor.run(catalog.add, footers.files, recipes)
        self._found += sum(not self._known(file.file_id) for file in footers.files)

    async def _read_recipe(self, replicas: Sequence[tuple[Server, DescribedReplica]]) -> Recipe | TreeRecipe | None:
        """Read a recipe from the first replica that is sound.  It counts only if it matches that replica's label."""
        for server, replica in replicas:
            try:
                recipe = decode_recipe(await self._lists.read(server, replica.held))
            except DFSError, Malformed:
                continue  # if no other replica does, its file is reported as incomplete
            name, file_id = owner_of(recipe)
            expected = label_name(name, PartKey(file_id, 0, sha256=replica.held.sha256))
            if replica.description is not None and replica.description.label.name == expected:
                return recipe
        return None

    async def _pages[Item](self, items: Iterator[Item], size: int = PAGE_SIZE) -> AsyncIterator[list[Item]]:
        """Take items from an iterator of the catalog, on its executor."""
        while page := await self._executor.run(list, islice(items, size)):
            yield page

    # ---- what is recorded

    async def _recover_all(self, metadata: LeaderCaller, catalog: Catalog) -> None:
        done = 0
        async for page in self._pages(catalog.plain_files()):
            files = await self._still_held(page)
            for file in files:
                if file.candidate.part == BACKUP_PART:
                    await self._recover_backup(metadata, file.candidate)
            files = [file for file in files if file.candidate.part != BACKUP_PART]
            for first in range(0, len(files), PARALLEL_FILES):
                await self._recover_some(metadata, files[first : first + PARALLEL_FILES])
            done += len(page)
            self._progress.report("files recorded", done, max(done, self._found))

        async for lists in self._pages(catalog.composed_files(), PARALLEL_FILES):
            await gather(self._runtime.reactor, (self._recover_list(metadata, catalog, each) for each in lists))

    async def _still_held(self, files: Sequence[PlainFile]) -> Sequence[PlainFile]:
        """Check these files against the indexes again: drop those that are gone, and mark those that have lost chunks.

        Hours may have passed since their footers were read, and a file that a client has deleted meanwhile must not
        return.
        """
        whole = {file.candidate.file_id for file in files if file.candidate.whole}
        if not whole or self._settings.dry_run:
            return files
        indexed = self._lists.indexed_files(range(min(whole), max(whole) + 1))
        held = {file_id: rows async for file_id, rows in indexed if file_id in whole}

        left = []
        for file in files:
            candidate = file.candidate
            if candidate.whole and candidate.file_id not in held:
                continue
            generations = {chunk.index: chunk.generation for chunk in candidate.chunks}
            if missing := missing_chunks(generations, held.get(candidate.file_id, ())):
                candidate = evolve(candidate, whole=False, chunks=(), missing=tuple(missing[:MAX_REPORTED]))
            left.append(evolve(file, candidate=candidate))
        return left

    async def _recover_backup(self, metadata: LeaderCaller, candidate: Candidate) -> None:
        """
        Recover a metadata backup.  It is not reported, because it is no user's file.  The metadata keeps it until it
        has made newer ones.
        """
        if candidate.whole and not candidate.id_taken_by and not self._settings.dry_run:
            with suppress(FileExists, FileNotFound, BadRequest):
                await self._record(metadata, candidate, candidate.name)

    async def _recover_some(self, metadata: LeaderCaller, files: Sequence[PlainFile]) -> None:
        work = (self._recover(metadata, file) for file in files)
        for finding, file in zip(await gather(self._runtime.reactor, work), files, strict=True):
            is_back = finding.verdict not in (Verdict.INCOMPLETE, Verdict.REFUSED)
            self.report.chunks += len(file.candidate.chunks) if is_back else 0
            if not file.is_nameless or finding.contradictions or not is_back:
                self._count(finding)

    def _count(self, finding: Finding) -> None:
        self.report.verdicts[finding.verdict] += 1
        self.report.contradictions += len(finding.contradictions)
        if finding.verdict not in (Verdict.INCOMPLETE, Verdict.REFUSED):
            self.report.bytes += finding.size
        self._show(finding)

    async def _recover_list(self, metadata: LeaderCaller, catalog: Catalog, composed: ComposedFiles) -> None:
        """Recover the files of a composition, each after the extent rows that it uses."""
        pages = list(reversed(composed.composition.pages))

        async def record(file: ComposedFile, name: str) -> bool:
            if not file.recipe.count:
                await self._recover_tree(metadata, catalog, file.recipe.file.file_id, file.recipe.extents)
            while pages and pages[-1][1].first_row < file.recipe.count:
                await self._ask_leader(metadata, RecoverRecipe(*pages[-1], ""))
                pages.pop()
            return await self._ask_leader(metadata, RecoverRecipe(file.content, file.recipe, name)) == Recovered(True)

        for file, naming in zip(composed.composition.files, composed.namings, strict=True):
            own = file.candidate
            if file.shortage:
                self._count(Finding(Verdict.INCOMPLETE, own.file_id, own.name, own.size, file.shortage))
            else:
                self._count(await self._name(own, *naming, partial(record, file)))

    async def _recover_tree(self, metadata: LeaderCaller, catalog: Catalog, file_id: FileId, extents: int) -> None:
        """Record a list of a whole file's tree, after the lists below it."""
        if await self._executor.run(catalog.has_passed, Pass.RECORDED, extents):
            return
        content, found = await self._executor.run(catalog.tree_list, extents)
        for row in found.rows if found.height > 1 else ():
            await self._recover_tree(metadata, catalog, file_id, row.content)
        await self._ask_leader(metadata, RecoverList(content, file_id, found))
        await self._executor.run(catalog.note_passed, Pass.RECORDED, extents)

    async def _recover(self, metadata: LeaderCaller, file: PlainFile) -> Finding:
        """Record one file, under its own name or else under its ``lost_name``."""
        candidate = file.candidate
        file_id = candidate.file_id
        contradictions = candidate.contradictions
        if not candidate.whole:
            own = candidate.name or lost_name(candidate)
            return Finding(Verdict.INCOMPLETE, file_id, own, candidate.size, shortage(candidate), contradictions)
        if candidate.id_taken_by:
            own = candidate.name or lost_name(candidate)
            message = (
                f"{candidate.id_taken_by!r}, of another history of the metadata, has the same file id: kept, not named"
            )
            return Finding(Verdict.REFUSED, file_id, own, candidate.size, message, contradictions)

        name, why = file.naming
        if file.is_nameless:
            name = lost_name(candidate)
            why = "a part of a composed file"
        elif candidate.is_recipe:
            return Finding(
                Verdict.INCOMPLETE, file_id, candidate.name, 0, "a recipe of it cannot be read", contradictions
            )
        return await self._name(candidate, name, why, partial(self._record, metadata, candidate))

    async def _name(
        self, candidate: Candidate, name: str, why: str, record: Callable[[str], Awaitable[bool]]
    ) -> Finding:
        """Record a file under ``name``, or under its ``lost_name`` if that is taken."""
        file_id = candidate.file_id
        contradictions = candidate.contradictions
        new = True
        try:
            if not self._settings.dry_run:
                try:
                    new = await record(name)
                except FileExists as error:
                    if why:
                        raise
                    name = lost_name(candidate)
                    why = error.message
                    new = await record(name)
        except (FileExists, FileNotFound, BadRequest) as error:
            return Finding(Verdict.REFUSED, file_id, name, candidate.size, error.message, contradictions)

        if why:
            verdict = Verdict.LOST_AND_FOUND
        else:
            verdict = Verdict.RECOVERED if new else Verdict.KNOWN
        return Finding(verdict, file_id, name, candidate.size, why, contradictions)

    async def _record(self, metadata: LeaderCaller, candidate: Candidate, name: str) -> bool:
        """
        Record a file in the metadata, in batches.  Returns whether any of it was new.  Raises FileExists if another
        file has the name.
        """
        new = False
        count = len(candidate.chunks)
        shards = {found.index: found for found in candidate.shards}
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
            answer = await self._ask_leader(metadata, part)
            new = new or (isinstance(answer, Recovered) and answer.new)
        return new

    def _ask_leader(self, metadata: LeaderCaller, request: object) -> Deferred[object]:
        return metadata.call(request, patience=self._settings.patience)

    # ---- the new cluster

    async def _adopt_all(self, founding: bytes) -> None:
        """Make each chunk server of the lost cluster join the new one.  Servers that have joined, or never had a
        cluster, stay.
        """
        for server in self._lists.servers:
            if server.founding in (b"", founding):
                continue
            if not isinstance(await server.ask(AdoptCluster(server.founding, founding)), Done):
                raise BadRequest(f"{server.name} does not leave its cluster")
            self.report.adopted.append(server.name)
