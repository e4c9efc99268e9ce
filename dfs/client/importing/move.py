"""Moves the versions of one bucket: what dfs has proven to hold is erased at the source.

Names go in batches, each no larger than the free space on the disks.  A batch takes these steps:

1. Copy what is missing, as any import does.
2. Read every version back, and see that each of its chunks has all its copies or shards.
3. Wait until the cluster has no problem.
4. Before the first null version goes, see that no upload is under way that could replace it.
5. List the names at the source again.  If one has changed, an application is still running, and the move stops.
6. Erase the versions by id, the oldest of each name first.

A version is erased only if step 2 has found it in dfs, or if the question before the move has counted it as one that
dfs does not keep.  A name with any other version stays whole at the source, and is reported.

A kill at any point leaves two things true.  Each version is whole on one side at least.  And the source shows the
present version of a name or none, never an older one.  Nothing is kept of a batch, so the next run proves anew.

Passes are repeated until one erases nothing, because erasing ``a`` makes MinIO list the ``a/b`` behind it.

Of two moves of a bucket, the later one takes over.  A write expects a certain file under its name, but that cannot
tell a delete marker from no version at all, so both would store such a name.  A lock would hold up a run after a kill.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Sequence

from attrs import Factory, define, evolve, frozen

from dfs.client.errors import ClusterFull, DFSError, FileExists, FileNotFound, Unavailable
from dfs.client.importing.eraser import Eraser
from dfs.client.importing.free_space import TOO_FULL, Space, obstacle
from dfs.client.importing.in_flight import METRICS_CACHE_SECONDS, uploads_in_flight
from dfs.client.importing.listing import SourceVersion
from dfs.client.importing.options import ImportObserver
from dfs.client.importing.source import SourceBucket
from dfs.client.importing.versions import Copy, Name, VersionImport
from dfs.client.sync.bucket import Refused, Replaced
from dfs.client.sync.s3 import FromBucket
from dfs.health.words import count
from dfs.protocol.errors import FileTooLarge
from dfs.runtime.concurrency import for_each, pause

MAX_BATCH_NAMES = 1000
MAX_BATCH_COST = 4 << 30  # bytes on the disks
POLL_INTERVAL = 1.0
REPORT_WAIT_AFTER = 10.0  # seconds, after which the owner is told what the move waits for
WAIT_TIMEOUT = 900.0

MOVER_NOTE = "mover "
"""With a top folder behind it, the subject of the note that has the token of the latest move."""

FOR_FREE_SPACE = "room on the disks; MinIO frees that of erased objects only every five minutes"


class StillWritten(DFSError):
    """An application writes to a bucket that is being moved."""

    exit_code = 1


@define
class _Batch:
    """Names that are copied, proven and erased together.

    :ivar after: the key that was listed before its first one.
    """

    after: str = ""
    names: list[Name] = Factory(list)
    cost: int = 0


@frozen
class _Proof:
    """The ``versions`` of a key that may be erased at the source, oldest first, once their ``copies`` in dfs are read
    back and have full redundancy.
    """

    key: str
    versions: list[SourceVersion]
    copies: Sequence[Copy]


class BucketMove:
    """Moves the versions of one bucket from MinIO into dfs.  The folder must be marked as moved, and the source's
    versioning be on.

    :param may_expire: the source's own rules delete the versions that dfs leaves out as expired.
    :param may_delete: what was deleted at the source since the move began is deleted here too.
    :param may_drop: the key and fingerprint of each version that the owner has agreed to erase without a copy.
    :ivar erased: how many versions so far.
    """

    def __init__(
        self,
        source: SourceBucket,
        route: FromBucket,
        versions: VersionImport,
        observer: ImportObserver,
        may_expire: bool,
        may_delete: bool,
        may_drop: Container[tuple[str, int]],
        advance: Callable[[int], None],
    ) -> None:
        self._source = source
        self._route = route
        self._versions = versions
        self._observer = observer
        self._may_expire = may_expire
        self._may_delete = may_delete
        self._advance = advance
        self._may_drop = may_drop
        self._eraser = Eraser(source.bucket)
        self._service = source.bucket.service
        self._reactor = route.runtime.reactor
        self._began_ms = self._service.now_ms + 1000  # the source tells its time in whole seconds
        self._metrics_fresh_at = self._reactor.seconds() + METRICS_CACHE_SECONDS
        self._have_early_uploads_ended = False
        self._token = route.runtime.entropy(8).hex()
        self._failed: set[str] = set()
        self._available = self._progress = self.erased = 0
        self._full_since: float | None = None

    async def run(self, has_copies: bool) -> None:
        """Repeat passes over the bucket until one erases nothing.  Raises DFSError.

        :param has_copies: some names are here already.  They go first, because that frees space.
        """
        await self._route.client.users.set_import_note(MOVER_NOTE + self._route.prefix, self._token)
        if has_copies:
            await self._pass(copies=False)
        former = 0
        while (progress := await self._pass()) not in (0, former) or self._full_since is not None:
            former = progress  # a source that only pretends to erase would get the same pass for ever
        await self._check_turn()
        await self._route.client.users.set_import_note(MOVER_NOTE + self._route.prefix, "")

    async def _check_turn(self) -> None:
        """Raises FileExists if another move of this bucket has taken over."""
        notes = await self._route.client.users.import_notes(MOVER_NOTE + self._route.prefix.removesuffix("/"))
        if notes.get("/") != self._token:
            raise FileExists("another move of it has taken over", "run only one at a time")

    async def _pass(self, copies: bool = True) -> int:
        """Move all names once, batch by batch.  Returns the sum of the fingerprints of the erased versions, as a sign
        of progress.
        """
        self._progress = 0
        batch = _Batch()
        has_failed_to_fit = False
        async for name in self._versions.names(only_theirs=True):
            self._check_quiet(name.theirs)
            cost = self._versions.cost(name)
            if name.key in self._failed or (cost and not copies):
                continue
            if cost > self._available and not (await self._versions.plan(name)).missing:  # a conflict, or expired
                cost = 0

            has_all_names = len(batch.names) >= MAX_BATCH_NAMES
            would_overflow = batch.cost + cost > min(self._available, MAX_BATCH_COST)
            if batch.names and (has_all_names or would_overflow):
                has_failed_to_fit |= not await self._move(batch)
                batch = _Batch(batch.names[-1].key)
            if cost > self._available:
                await self._wait_for_free_space(cost)
            batch.names.append(name)
            batch.cost += cost

        has_failed_to_fit |= not await self._move(batch)
        if has_failed_to_fit:
            await self._after_full_disks()
        else:
            self._full_since = None
        return self._progress

    async def _move(self, batch: _Batch) -> bool:
        """Copy, prove and erase one batch.  Returns False if the disks were full although they had reported free
        space."""
        proven: dict[str, list[SourceVersion]] = {}
        weak: list[_Proof] = []  # read back, but a copy or shard is still missing
        full: list[str] = []  # the keys that did not fit

        async def copy(name: Name) -> None:
            if any(each.size is None for each in name.theirs):
                name = evolve(name, ours=await self._versions.ours(name.key))
                await self._check_turn()
            try:
                proof = None if full else await self._copy(name)
                if proof is None:
                    return
                if await self._versions.read_back(proof.copies):
                    proven[proof.key] = proof.versions
                else:
                    weak.append(proof)
            except ClusterFull, FileTooLarge:
                full.append(name.key)
            except Unavailable:
                raise
            except Replaced, FileNotFound:  # MinIO's listing may be older than the erasing; the next pass will tell
                pass
            except DFSError as error:
                self._fail(name.key, error)

        async def heal() -> str:
            while weak and await self._versions.are_whole(weak[-1].copies):
                proof = weak.pop()
                proven[proof.key] = proof.versions
            return (
                f"all copies or shards of {self._route.prefix}{weak[-1].key}" if weak else await self._unmet_condition()
            )

        await for_each(self._reactor, _each_of(batch.names), copy, self._route.options.small_files)
        self._available = 0 if full else max(0, self._available - batch.cost)

        if proven or weak:
            if any(each.is_null for name in batch.names for each in name.theirs):
                await self._check_early_uploads()
            await self._wait(heal)
            await self._check_turn()
            await self._erase(await self._unchanged(batch.after, proven))
        return not full

    async def _copy(self, name: Name) -> _Proof | None:
        """Copy what is missing of a name.  Returns None if it has to stay at the source.  Raises Refused."""
        plan = await self._versions.plan(name)
        if plan.gone and not self._may_delete:  # move the object that lies below the delete marker
            objects = [each for each in name.theirs if each.size is not None]
            plan = await self._versions.plan(evolve(name, theirs=objects))
        if plan.conflict:  # the survey or the comparison tells it
            return None
        if plan.expired and not self._may_expire:
            raise Refused("lifecycle rules that only dfs has would delete it", "remove them with `dfs expire`")
        copies = await self._versions.carry_out(name, plan, self._advance)
        if plan.is_locked:
            return None

        stored = [copy.original for copy in copies] + await self._versions.stored_markers(name.key, plan.kept)
        here = {each.fingerprint for each in stored}
        erasable = [
            each for each in name.theirs if each.fingerprint in here or (each.key, each.fingerprint) in self._may_drop
        ]
        if unproven := len(name.theirs) - len(erasable):
            message = f"it stays at the source, because dfs lacks {count(unproven, 'version')} of it"
            raise Refused(message, "run the same command again, which counts what dfs does not keep and asks")
        return _Proof(name.key, erasable, copies)

    async def _check_early_uploads(self) -> None:
        """Raises StillWritten unless all uploads have ended that began before versioning was on.

        One moment without any upload proves that, since each later one gets a version id of its own."""
        if self._have_early_uploads_ended:
            return
        await pause(self._reactor, max(0.0, self._metrics_fresh_at - self._reactor.seconds()))
        if uploads := await uploads_in_flight(self._source.bucket):
            hint = "stop the applications that write to MinIO, and run the same command again; nothing is lost"
            raise StillWritten(f"the source is still receiving {count(uploads, 'upload')}", hint)
        self._have_early_uploads_ended = True

    async def _unchanged(self, after: str, proven: dict[str, list[SourceVersion]]) -> list[Name]:
        """List the proven names at the source again, and return those that may be erased.  Raises StillWritten if one
        has changed.

        The uploads are listed first, so each is either among them or has ended before the second listing.
        """
        unfinished = await self._eraser.unfinished()
        last = max(proven)
        same = set()
        async for theirs in self._source.keys(after):
            self._check_quiet(theirs)
            if (key := theirs[0].key) in proven and theirs == proven[key]:
                same.add(key)
            if key >= last:
                break

        found = []
        for key, erasable in proven.items():
            theirs = erasable if key in same else await self._source.versions(key)
            if theirs and theirs != erasable[-len(theirs) :]:
                raise self._still_written(key)
            if key in unfinished and any(each.is_null for each in theirs):
                self._fail(key, Refused("an upload could still replace it", "end that with `mc rm --incomplete`"))
            elif theirs:
                found.append(Name(key, theirs, []))
        return found

    async def _erase(self, names: list[Name]) -> None:
        """Erase these names' versions at the source, the oldest of each name first."""
        rank = 0
        while versions := [name.theirs[rank] for name in names]:
            refused = await self._eraser.erase(versions)
            if not refused.keys() <= {each.key for each in versions}:
                raise Refused(f"the source refuses to erase: {next(iter(refused.values()))}")
            for each in versions:
                if each.key in refused:
                    self._fail(each.key, Refused(f"it is here, but the source does not erase it: {refused[each.key]}"))
                else:
                    self._progress += each.fingerprint
                    self.erased += 1
            rank += 1
            names = [name for name in names if len(name.theirs) > rank and name.key not in refused]

    def _fail(self, key: str, error: DFSError) -> None:
        self._failed.add(key)
        self._observer.failed(self._route.prefix + key, error)

    def _check_quiet(self, theirs: Sequence[SourceVersion]) -> None:
        """Raises StillWritten if the newest version was written during the move.  A time in the future does not count:
        it comes from a clock that was wrong.
        """
        if self._began_ms <= theirs[-1].time_ms < self._service.now_ms + 1000:
            raise self._still_written(theirs[-1].key)

    def _still_written(self, key: str) -> StillWritten:
        hint = "stop the applications of this bucket, and run the same command again; nothing is lost"
        return StillWritten(f"{key!r} was changed at the source during the move", hint)

    # ---- waiting

    async def _unmet_condition(self, cost: int = 0) -> str:
        """Read the cluster's health, and return what the move has to wait for, or "".  Only a call with a ``cost`` may
        raise the estimate of the free space.
        """
        health = await self._route.client.monitor.health(False, self._route.options.replication)
        if (space := Space.of(health)) is None:
            return "the reports of all disks"
        self._available = space.available() if cost else min(self._available, space.available())
        if problem := obstacle(health):
            return f"the end of a problem: {problem.summary}"
        return FOR_FREE_SPACE if cost > self._available else ""

    async def _wait_for_free_space(self, cost: int) -> None:
        if self.erased:
            await pause(self._reactor, POLL_INTERVAL)  # the disks report a moment later what was just stored
        await self._wait(lambda: self._unmet_condition(cost))

    async def _after_full_disks(self) -> None:
        if self._progress or self._full_since is None:
            self._full_since = self._reactor.seconds()
        elif self._reactor.seconds() - self._full_since > WAIT_TIMEOUT:
            raise ClusterFull("the disks stay full", TOO_FULL)
        await pause(self._reactor, POLL_INTERVAL)

    async def _wait(self, lacking: Callable[[], Awaitable[str]]) -> None:
        began = self._reactor.seconds()
        reported = ""
        while what := await lacking():
            waited = self._reactor.seconds() - began
            if waited > WAIT_TIMEOUT:
                kind = ClusterFull if what == FOR_FREE_SPACE else Unavailable
                raise kind(f"the move has waited in vain for {what}", "see `dfs status`, and run this again")
            if waited > REPORT_WAIT_AFTER and what != reported:
                self._observer.report(f"waiting for {what}")
                reported = what
            await pause(self._reactor, POLL_INTERVAL)


async def _each_of[T](items: Iterable[T]) -> AsyncIterator[T]:
    for item in items:
        yield item
