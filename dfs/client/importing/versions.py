"""Compares the versions of one bucket with those of its folder, and carries out the plan for each name.

Many names are worked on at once, but the versions of one name in their order.  Each write names the file that it
expects to replace, so it fails if an application was faster.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import Factory, define, evolve, frozen
from xxhash import xxh3_128

from dfs.client.errors import (
    BadRequest,
    ChunkUnreadable,
    ClusterFull,
    DFSError,
    FileExists,
    FileNotFound,
    Locked,
    PreconditionFailed,
    Unavailable,
)
from dfs.client.importing.free_space import Reclaimable, cost_of
from dfs.client.importing.listing import SourceVersion, TagsAndLock
from dfs.client.importing.options import FORCE_HINT, ImportObserver
from dfs.client.importing.plan import Plan, Planner, in_force
from dfs.client.importing.source import SourceBucket
from dfs.client.many_files.many import Ended
from dfs.client.remote_file import RemoteFile
from dfs.client.results import Mismatch
from dfs.client.s3_formats.s3_metadata import properties_of, tags_of, with_tags
from dfs.client.sync import objects
from dfs.client.sync.bucket import Replaced
from dfs.client.sync.download import Download, Reader
from dfs.client.sync.route import MAX_SMALL_FILE, READ_LENGTH
from dfs.client.sync.s3 import Arrival, FromBucket
from dfs.protocol.messages import ChunkInfo, Retention, Version
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import CHECKSUM, NOTHING, NodeState, Provenance
from dfs.runtime.concurrency import for_each, next_or
from dfs.runtime.locks import Semaphore, locked

ENCRYPTED = "x-amz-server-side-encryption"


MAX_DELETIONS = 1000
MAX_DELETED_BYTES = 1 << 30
"""More deletions in a bucket need --delete.  Its owner may be freeing space at the source."""

MAX_DROPPED = 100_000
"""One move of a bucket erases about so many versions that dfs does not keep.  The rest stays for the next one."""


@define
class Totals:
    """
    The sums over the plans of many names.  ``own``, ``conflicts``, ``overwritten`` and ``differing`` count names, and
    the others versions.

    :ivar cost: what the missing versions would take on the disks.
    :ivar largest: the highest cost of one name, and ``locked_cost`` that of all names with a locked version.
    :ivar movable: the source's versions that a move would erase, and ``locked`` those that it would leave.
    :ivar dropped: the key and fingerprint of each movable version that dfs does not keep.
    :ivar needs_versioning: a missing version is not the null version.
    :ivar here_bytes: of the movable names that need no copy.
    :ivar unlisted: how many imported names the source still serves, but no longer lists.
    """

    same: int = 0
    outdated: int = 0
    missing: int = 0
    missing_bytes: int = 0
    cost: int = 0
    largest: int = 0
    locked_cost: int = 0
    locked: int = 0
    movable: int = 0
    movable_bytes: int = 0
    here_bytes: int = 0
    gone: int = 0
    gone_bytes: int = 0
    expired: int = 0
    own: int = 0
    conflicts: int = 0
    overwritten: int = 0
    differing: int = 0
    unlisted: int = 0
    an_unlisted_key: str = ""
    dropped: set[tuple[str, int]] = Factory(set)
    needs_versioning: bool = False

    def add(self, plan: Plan, scheme: Scheme) -> None:
        self.same += len(plan.same)
        self.outdated += len(plan.outdated)
        self.missing += len(plan.missing)
        self.missing_bytes += sum(each.size or 0 for each in plan.missing)
        cost = sum(cost_of(each.size or 0, scheme) for each in plan.missing)
        self.cost += cost
        self.needs_versioning |= any(not each.is_null for each in plan.missing)

        sizes = [each.size or 0 for each in plan.erasable]
        if plan.is_locked:
            self.locked += len(sizes)
            self.locked_cost += cost
        else:
            self.movable += len(sizes)
            self.movable_bytes += sum(sizes)
            self.largest = max(self.largest, cost)
            if not cost:
                self.here_bytes += sum(sizes)
            if len(self.dropped) < MAX_DROPPED:
                self.dropped.update((each.key, each.fingerprint) for each in plan.dropped)

        self.gone += len(plan.gone)
        self.gone_bytes += sum(each.info.size for each in plan.gone if each.info)
        self.expired += plan.expired
        self.own += plan.is_own
        self.conflicts += bool(plan.conflict)
        self.overwritten += plan.overwrites
        self.differing += plan.has_steps

    @property
    def has_work(self) -> bool:
        """Whether a pass would have anything to copy, update or delete.  Expired versions count, because the import may
        change the rules.
        """
        return bool(self.differing or self.expired)

    @property
    def has_many_gone(self) -> bool:
        return self.gone > MAX_DELETIONS or self.gone_bytes > MAX_DELETED_BYTES

    @property
    def is_mass_delete(self) -> bool:
        return self.has_many_gone or bool(self.gone and not self.same + self.outdated + self.missing)


@frozen
class Name:
    """A key with its versions on both sides, the oldest first."""

    key: str
    theirs: list[SourceVersion]
    ours: list[Version]


@frozen
class Copy:
    """The file that holds a version of the source.

    :ivar version_id: None if it was stored just now.
    :ivar fast_hash: of the source's bytes, if they have just matched their ETag.
    """

    original: SourceVersion
    file_id: int
    version_id: int | None = None
    fast_hash: bytes = b""
    is_on_top: bool = False


class VersionImport:
    """One pass of an import over the names of a bucket.  A failure of one name goes to the observer, and the others go
    on.

    :param has_past: the folder keeps deleted files, which show what applications have deleted.
    :param scheme: that of its new files.
    :param may_decrypt: an object that the source encrypts may be stored.
    """

    def __init__(
        self,
        source: SourceBucket,
        route: FromBucket,
        planner: Planner,
        observer: ImportObserver,
        has_past: bool,
        scheme: Scheme,
        may_decrypt: bool,
    ) -> None:
        self._source = source
        self._route = route
        self._planner = planner
        self._observer = observer
        self._client = route.client
        self._folder = route.prefix
        self._service = source.bucket.service
        self._has_past = has_past
        self._scheme = scheme
        self._may_decrypt = may_decrypt
        self._large = Semaphore(route.options.at_once)
        self._totals = Totals()

    async def survey(self) -> Totals:
        """Plan every name, and report the conflicts.  This changes nothing."""

        async def report(name: Name, plan: Plan) -> None:
            self._observer.compared(self._totals.same + self._totals.missing)
            if plan.conflict:
                raise FileExists(f"{plan.conflict}, so it is left as it is", FORCE_HINT)

        return await self._walk(report)

    async def compare(self) -> Totals:
        """Plan every name, and report the differences.  This changes nothing."""

        async def report(name: Name, plan: Plan) -> None:
            self._observer.compared(self._totals.same + self._totals.missing)
            if plan.has_steps:
                found = Mismatch("different" if name.ours else "missing", self._folder + name.key, 0)
                self._observer.differs(found if name.theirs else evolve(found, kind="extra"))
            for original, copy in plan.same if self._route.options.checksum else ():
                if copy.info:
                    await self.read_back([Copy(original, copy.info.file_id, copy.version_id)])

        return await self._walk(report)

    async def reclaimable(self) -> Reclaimable:
        """Ask the source what it frees when a move erases.  That takes a request for each version."""
        found = Reclaimable()

        async def add(name: Name, plan: Plan) -> None:
            self._observer.compared(self._totals.same + self._totals.missing)
            if plan.is_locked:
                return
            size = sum([await self._source.reclaimable(each) for each in plan.erasable])
            found.total += size
            if not any(each.size for each in plan.missing):
                found.at_once += size

        await self._walk(add)
        return found

    async def copy(
        self, advance: Callable[[int], None] | None, may_delete: Callable[[Totals], Awaitable[bool]]
    ) -> Totals:
        """Carry out each plan, or without ``advance`` only its deletions."""

        async def visit(name: Name, plan: Plan) -> None:
            gone = plan.gone if plan.gone and await may_delete(self._totals) else ()
            await self.carry_out(name, evolve(plan if advance else Plan(), gone=gone), advance or (lambda _: None))

        return await self._walk(visit)

    async def carry_out(self, name: Name, plan: Plan, advance: Callable[[int], None]) -> list[Copy]:
        """Take the steps of a plan.  Returns the copies of all its versions but the delete markers."""
        for original, copy in plan.outdated:
            await self._update(original, copy)
        pairs = (*plan.same, *plan.outdated)
        copies = [Copy(original, copy.info.file_id, copy.version_id) for original, copy in pairs if copy.info]

        present: int = name.ours[-1].info.file_id if name.ours and name.ours[-1].info else NOTHING
        try:
            for version in plan.missing:
                stored = await self._in_turn(version, partial(self._store, version, present, advance))
                present = stored.file_id if stored else NOTHING
                if stored:
                    copies.append(evolve(stored, is_on_top=version is plan.missing[-1]))
        except (FileExists, PreconditionFailed) as error:
            raise FileExists("it was written in dfs during the import, so it is left as it is", FORCE_HINT) from error

        for each in sorted((*plan.replaced, *plan.gone), key=lambda each: each.stamp):
            await self._erase(each, present)
        return copies

    async def _in_turn[T](self, version: SourceVersion, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        return await (work() if (version.size or 0) <= MAX_SMALL_FILE else locked(self._large, work))

    # ---- proving

    async def read_back(self, copies: Sequence[Copy]) -> bool:
        """Read the copies, and compare them with the source.  Raises ChunkUnreadable if one differs.  Returns whether
        all have their full redundancy.
        """
        return all([await self._in_turn(each.original, partial(self._read_back, each)) for each in copies])

    async def stored_markers(self, key: str, versions: Sequence[SourceVersion]) -> list[SourceVersion]:
        """The delete markers among these versions that the name has in dfs now."""
        if not (markers := [each for each in versions if each.size is None]):
            return []
        here = {self._planner.fingerprint(each) for each in await self.ours(key)}
        return [each for each in markers if each.fingerprint in here]

    async def are_whole(self, copies: Sequence[Copy]) -> bool:
        """Whether each chunk of these copies survives as many lost disks as the folder asks for."""
        return all([await self._is_whole(await self._open(each)) for each in copies])

    async def _open(self, copy: Copy) -> RemoteFile:
        client = self._client
        version_id = copy.version_id
        if not copy.is_on_top:
            client = client.at_version(await client.versions.id_of(copy.file_id) if version_id is None else version_id)
        file = await client.open(self._folder + copy.original.key)
        if file.info.file_id != copy.file_id:
            raise FileExists("it was written in dfs during the import, so it is left as it is", FORCE_HINT)
        return file

    async def _read_back(self, copy: Copy) -> bool:
        original = copy.original
        async with await self._open(copy) as file:
            if copy.fast_hash:
                found = xxh3_128()
                for _ in range(0, file.size, READ_LENGTH):
                    found.update(await file.read(READ_LENGTH))
                is_same = found.digest() == copy.fast_hash
            else:
                async with self._route.download(original.key, self._source.entry(original)) as download:
                    _check_listed(download, original)
                    is_same = await self._route.has_same_bytes(download, file)
            if not is_same:
                hint = "fetch it from both sides, and see which is right"
                raise ChunkUnreadable(f"its version {file.info.version_id or 'null'} differs from the source", hint)
            return await self._is_whole(file)

    async def _is_whole(self, file: RemoteFile) -> bool:
        parity = self._scheme.parity
        if only := file.state[2]:  # it came with the file
            return _spare_pieces(only) >= parity
        return all([_spare_pieces(chunk) >= parity async for chunk in self._client.chunks(file.info)])

    # ---- comparing

    async def _walk(self, visit: Callable[[Name, Plan], Awaitable[None]]) -> Totals:
        async def work(name: Name) -> None:
            try:
                plan = await self.plan(name)
                if plan.gone or plan.replaced:  # a gap in a long listing is no proof
                    name = evolve(name, theirs=await self._source.versions(name.key))
                    plan = await self.plan(name)
                if plan.gone and not name.theirs and await self._source.can_read(name.key):
                    self._totals.unlisted += 1
                    self._totals.an_unlisted_key = name.key
                    return
                self._totals.add(plan, self._scheme)
                await visit(name, plan)
            except Unavailable, ClusterFull:
                raise
            except Replaced, FileNotFound:  # it has changed since it was listed, which the comparison will tell
                self._totals.differing += 1
            except DFSError as error:
                self._observer.failed(self._folder + name.key, error)

        await for_each(self._route.runtime.reactor, self.names(), work, self._route.options.small_files)
        return self._totals

    def cost(self, name: Name) -> int:
        """Estimate the bytes that the missing versions of a name will take on the disks."""
        here = {self._planner.fingerprint(each) for each in name.ours}
        return sum(cost_of(each.size or 0, self._scheme) for each in name.theirs if each.fingerprint not in here)

    async def plan(self, name: Name) -> Plan:
        theirs = name.theirs
        planner = self._planner
        if name.ours or planner.rules or planner.source_rules or planner.is_moved:
            theirs = [await self._source.described(each) for each in theirs]
        plan = planner.plan(theirs, name.ours, self._service.now_ms)
        if plan.missing and self._has_past:
            former = [each.info async for each in self._client.history.former(self._folder + name.key)]
            plan = planner.plan(theirs, name.ours, self._service.now_ms, former)
        return plan

    async def names(self, only_theirs: bool = False) -> AsyncIterator[Name]:
        """Merge the source's listing with that of dfs, and yield each name with its versions on both sides."""
        stored = self._stored("")
        last = ""
        has_rights = False
        here = await next_or(stored, None)
        async for theirs in self._source.keys():
            if not has_rights and theirs[0].size is not None:
                await self._source.check_rights(theirs[0])
                has_rights = True

            key = theirs[0].key
            if key <= last:  # the service does not sort as S3 does
                yield Name(key, theirs, await self.ours(key))
                continue
            last = key
            ours = []
            while here is not None and here.key <= key:
                if here.key == key:
                    ours = here.ours
                elif not only_theirs:
                    yield here
                here = await next_or(stored, None)
            yield Name(key, theirs, ours)
        while here is not None and not only_theirs:
            yield here
            here = await next_or(stored, None)

    async def ours(self, key: str) -> list[Version]:
        """The versions that one name has in dfs now."""
        found = await next_or(self._stored(key), None)
        return found.ours if found and found.key == key else []

    async def _stored(self, prefix: str) -> AsyncIterator[Name]:
        """Yield each name in the folder with its versions in dfs, except the folder's marker."""
        versions: list[Version] = []
        async for version in self._client.versions.list(self._folder + prefix):
            if versions and versions[0].name != version.name:
                yield Name(versions[0].name.removeprefix(self._folder), [], versions[::-1])
                versions = []
            if version.name != self._folder:
                versions.append(version)
        if versions:
            yield Name(versions[0].name.removeprefix(self._folder), [], versions[::-1])

    # ---- the steps

    async def _store(self, version: SourceVersion, present: int, advance: Callable[[int], None]) -> Copy | None:
        """Store a version as the successor of the file ``present``.  A delete marker has no Copy."""
        name = self._folder + version.key
        age_ms = max(0, self._service.now_ms - version.time_ms)
        is_null = version.is_null or not self._planner.has_versions
        provenance = Provenance(version.time_ms, age_ms, self._planner.import_id, version.fingerprint, is_null)
        downloads: list[Download] = []

        def arrival(download: Reader) -> Arrival:
            assert isinstance(download, Download)
            _check_listed(download, version)
            if ENCRYPTED in download.headers and not self._may_decrypt:
                raise stays_encrypted()
            downloads.append(download)
            properties = objects.to_properties(download.headers, download.tags, version.entry, is_verbatim=True)
            lock = TagsAndLock.parse((), download.headers).lock if self._source.has_locks else None
            return Arrival(properties.changed({CHECKSUM: download.checksum or None}), provenance, lock, present)

        if version.size is None:
            await self._client.versions.delete(name, if_version=present, provenance=provenance)
            copy = None
        else:
            stored = await self._route.store(version.key, self._source.entry(version), advance, arrival)
            fast_hash = downloads[-1].fast_hash.digest() if downloads[-1].is_verified else b""
            copy = Copy(version, stored.file_id, None, fast_hash)
        self._observer.ended(Ended(name, "", version.size or 0, False, None))
        return copy

    async def _update(self, original: SourceVersion, copy: Version) -> None:
        assert original.mutable is not None and copy.info is not None
        versions = self._client.versions
        former = properties_of(copy.info)
        wanted, lock = (in_force(each, self._service.now_ms) for each in (original.mutable.lock, copy.info.lock))
        if self._source.has_locks and wanted != lock:
            is_same = (wanted.mode, wanted.until_ms) == (lock.mode, lock.until_ms)
            try:
                await versions.set_lock(
                    copy.name,
                    copy.version_id,
                    retention=None if is_same else Retention(wanted.mode, wanted.until_ms),
                    legal_hold=wanted.legal_hold,
                    by_import=True,
                    bypass=self._planner.force or (wanted.mode >= lock.mode and wanted.until_ms >= lock.until_ms),
                )
            except Locked as error:
                raise _still_locked("has shortened its lock", error) from error
        if list(original.mutable.tags) != tags_of(former):
            tagged = with_tags(former, original.mutable.tags)
            await versions.set_tags(copy.name, copy.version_id, tagged, former, by_import=True)
        self._observer.updated(copy.name)

    async def _erase(self, version: Version, present: int) -> None:
        """
        Erase a version, which moves it to the trash.  The fence keeps a null version that an application has written
        since.
        """
        info = version.info
        force = self._planner.force
        versions = (self._client.fenced_by(present) if present else self._client).versions
        try:
            if force and info and info.lock and info.lock.legal_hold:
                await versions.set_lock(version.name, version.version_id, legal_hold=False, by_import=True)
            with suppress(FileNotFound):  # it has expired meanwhile
                if version.is_latest or version.version_id:
                    await versions.erase(version.name, version.version_id, bypass=force)
                else:
                    await versions.erase_older(version)
        except Locked as error:
            raise _still_locked("does not have one of its versions", error) from error
        self._observer.deleted(version.name)


def _spare_pieces(chunk: ChunkInfo) -> int:
    """How many more copies or shards a chunk can lose, counting only those on servers that are in service."""
    pieces = [shard.replicas for shard in chunk.stripe.shards] if chunk.stripe else [(each,) for each in chunk.replicas]
    alive = sum(any(each.state is NodeState.ALIVE for each in replicas) for replicas in pieces)
    return alive - (chunk.stripe.scheme.data if chunk.stripe else 1)


def _check_listed(download: Reader, version: SourceVersion) -> None:
    if download.size != version.size or download.headers.get("etag", "").strip('"') != version.etag:
        raise Replaced("it was replaced during the run", "run the same command again")


def stays_encrypted() -> DFSError:
    """The refusal of a bucket or an object that MinIO encrypts."""
    message = "MinIO encrypts it, and this cluster does not promise encrypted disks"
    hint = "give dfs a disk key and run `dfs protect --at-rest`, or add --decrypt to store it unencrypted"
    return BadRequest(message, hint)


def _still_locked(what: str, error: Locked) -> DFSError:
    return FileExists(f"the source {what}, but {error.message}", "--force gets past all but compliance mode")
