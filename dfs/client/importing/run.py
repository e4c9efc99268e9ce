"""One run of an import.  It surveys all buckets, copies them, brings the users, and then compares both sides anew."""

import re
from collections.abc import Awaitable, Callable, Sequence

from attrs import evolve

from dfs.client.base import BaseClient
from dfs.client.errors import ClusterFull, DFSError, FileExists, FileNotFound, PermissionDenied, Unavailable
from dfs.client.importing.free_space import TOO_FULL, Drives, Reclaimable, Space, obstacle
from dfs.client.importing.options import ImportObserver, ImportOptions
from dfs.client.importing.transient import check_lasting
from dfs.client.importing.users import MAX_ARCHIVE, import_users
from dfs.client.progress import Meter
from dfs.client.results import ImportResult, Mismatch
from dfs.client.sync.sides import open_service
from dfs.health import Health
from dfs.health.words import count, listed, rounded, sentence_of
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import UsageError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_size
lazy from dfs.client.importing.bucket import BucketImport
lazy from dfs.client.importing.in_flight import CLUSTER_METRICS, MAX_METRICS_LENGTH
lazy from dfs.client.importing.settings import ADMIN_API
lazy from dfs.client.sync.boto_service import BotoService
lazy from dfs.client.sync.bucket import ADDRESS_HINT, UNANSWERED, Bucket
lazy from dfs.client.sync.s3 import FromBucket

type Confirm = Callable[[str], Awaitable[None]]

# Bytes and versions a second, as assumed for the length of a move.
BYTE_RATE = 100e6
VERSION_RATE = 100

FREES_EVERY = 300  # seconds, by MinIO's default
SPACE_TRIES = 60  # a second apart; a new leader hears from the disks, or calls them dead, within that time


async def run_import(
    client: BaseClient,
    options: ImportOptions,
    runtime: Runtime,
    observer: ImportObserver,
    confirm: Confirm | None = None,
) -> ImportResult:
    """Run an import, and return its final comparison.  Copies, and failures of one name or bucket, are reported only to
    the observer.

    ``confirm`` is told what a move will do before it changes anything, and raises to prevent it.

    Raises DFSError, CommandFailed, UsageError.
    """
    if not (await client.users.whoami()).user.admin:
        hint = "`dfs sync s3:// dfs:` copies the current objects with the rights that you have"
        raise PermissionDenied("permission denied: only an admin can import", hint)
    async with open_service(evolve(options.transfer, endpoint_url=options.url), runtime, observer.warn) as service:
        try:
            return await _Import(client, service, options, runtime, observer).run(confirm)
        except DFSError as error:
            if ADDRESS_HINT not in error.hint:  # that names a flag of `dfs sync`
                raise
            raise type(error)(error.message, error.hint.replace(ADDRESS_HINT, "check the address")) from error


def _deployment_in(info: bytes) -> str:
    """Find MinIO's deployment id in its answer to ``info``, or return "".  The id stays when MinIO's address
    changes."""
    found = re.search(rb'"deploymentID": ?"([\w-]{1,64})"', info)
    return found[1].decode() if found else ""


def _question(buckets: Sequence[BucketImport], length: str) -> str:
    """The text that the owner must confirm before a move.  ``length`` is how long the move will take."""
    versions = count(sum(each.totals.movable for each in buckets), "version")
    size = format_size(sum(each.totals.movable_bytes for each in buckets))
    messages = [f"the move erases {versions} with {size} in MinIO, and the only way back is a copy"]
    if dropped := sum(len(each.totals.dropped) for each in buckets):
        why = "expired by a lifecycle rule, or replaced or deleted since this move began"
        messages.append(f"Of those, dfs will not keep {dropped:,}: {why}")
    messages.append(
        "First stop every job that mirrors MinIO, such as `mc mirror --remove` or `rclone sync`: it would erase its "
        "backup too"
    )
    messages.append(f"The applications of {listed([each.name for each in buckets])} must pause for about {length}")
    return ". ".join(messages)


class _Import:
    def __init__(
        self,
        client: BaseClient,
        service: BotoService,
        options: ImportOptions,
        runtime: Runtime,
        observer: ImportObserver,
    ) -> None:
        self._client = client
        self._service = service
        self._options = options
        self._runtime = runtime
        self._observer = observer
        self._buckets: list[BucketImport] = []

    async def run(self, confirm: Confirm | None = None) -> ImportResult:
        """Survey all buckets, check that they fit, copy them and the users, and compare both sides."""
        options = self._options
        names = await self._open()
        scheme = (await self._space())[1].scheme
        await self._each(lambda bucket: bucket.survey(scheme))
        has_work = options.move or any(bucket.totals.has_work for bucket in self._buckets)

        health, space = await self._space()
        cost = sum(bucket.totals.cost for bucket in self._buckets)
        for bucket in self._buckets:
            bucket.decide_on_deletions(space.keeps_trash(cost))
        if not options.move:
            space.check_copy(cost)
        elif self._buckets:
            await self._prepare_move(health, space, cost, confirm)

        total = sum(bucket.totals.missing_bytes for bucket in self._buckets)
        meter = Meter(self._runtime.reactor.seconds, total, self._observer.progress)
        try:
            await self._each(lambda bucket: bucket.copy(meter.advance))
        except ClusterFull as error:  # the cluster's own advice may be to delete at the source
            raise ClusterFull(error.message, TOO_FULL) from error
        if not options.buckets:
            await self._users()

        if options.transfer.checksum or (has_work and not options.dry_run):
            await self._each(lambda bucket: bucket.compare())
        new = [] if options.buckets else sorted(set(await self._service.buckets()) - names)
        for name in new:
            self._observer.differs(Mismatch("missing", f"{name}/", 0))
        for bucket in self._buckets:
            bucket.report_unlisted()
        return self._result(len(new))

    def _result(self, new_buckets: int) -> ImportResult:
        """Sum up the buckets.  ``new_buckets`` were made at the source during the import."""
        is_move = self._options.move
        totals = [bucket.totals for bucket in self._buckets]
        source_keeps_names = any(not is_move or each.locked or each.differing or each.conflicts for each in totals)
        return ImportResult(
            buckets=len(totals),
            same=sum(each.same for each in totals),
            expired=sum(each.expired for each in totals),
            differing=new_buckets + sum(each.differing + each.conflicts for each in totals),
            own=sum(each.own for each in totals),
            erased=sum(bucket.erased for bucket in self._buckets),
            locked=sum(each.locked for each in totals) if is_move else 0,
            may_hide=self._service.is_minio and source_keeps_names,
        )

    async def _open(self) -> set[str]:
        """Find the buckets, and return their names."""
        service = self._service
        options = self._options
        try:
            host_id = await service.host_id(next(iter(options.buckets), ""))
        except DFSError as error:
            hint = error.hint or "give the port of S3, not that of a console"
            raise type(error)(error.message, hint) from error
        if host_id == (await self._client.status()).cluster_id.hex()[:16]:
            raise UsageError(
                f"{service.url} is a gateway of this same cluster", "give the address of the other service"
            )

        service.ask_for_checksums()
        try:
            made = await service.buckets()
        except PermissionDenied:
            made = {}
        if not (made or options.buckets or service.is_minio):
            raise FileNotFound(f"these keys see no bucket at {service.url}", "check both, or name one with --bucket")
        if made and service.is_minio:
            await service.probe_cors()

        deployment = await self._deployment_id() if service.is_minio else ""
        for name in dict.fromkeys(options.buckets or made):
            route = FromBucket(self._client, options.transfer, self._runtime, f"{name}/", Bucket(service, name, ""))
            made_ms = max(0, made.get(name) or 0)
            self._buckets.append(BucketImport(route, made_ms, deployment, options, self._observer))
        return set(made)

    async def _each(self, step: Callable[[BucketImport], Awaitable[None]]) -> None:
        """Run one step for each bucket.  A bucket that fails takes no further steps, and the others go on."""
        for bucket in list(self._buckets):
            try:
                await step(bucket)
            except Unavailable, ClusterFull:
                raise
            except DFSError as error:
                self._observer.failed(bucket.name, error)
                self._buckets.remove(bucket)

    async def _space(self) -> tuple[Health, Space]:
        for _ in range(SPACE_TRIES):
            health = await self._client.monitor.health(False, self._options.transfer.replication)
            if space := Space.of(health):
                return health, space
            await pause(self._runtime.reactor, 1.0)
        raise Unavailable("the cluster does not tell how much room it has", "see `dfs status`, and run this again")

    async def _info(self) -> bytes:
        return await self._service.document("minio", {}, MAX_ARCHIVE, f"{ADMIN_API}info")

    async def _deployment_id(self) -> str:
        """Ask for MinIO's id.  It is "" for keys that are not those of an admin."""
        try:
            return _deployment_in(await self._info())
        except UNANSWERED:  # a move and the import of users ask again, and report it
            return ""

    async def _prepare_move(self, health: Health, space: Space, cost: int, confirm: Confirm | None) -> None:
        """Refuse a move that could lose files or could not end.  Otherwise ask the owner to confirm it."""
        if not self._service.is_minio:
            raise UsageError("--move erases only in MinIO", "import without it")
        drives = Drives.parse(await self._info())
        buckets = self._buckets
        if problem := obstacle(health):
            message = f"dfs must not get the only copy while it has a problem. {problem.summary}"
            raise Unavailable(message, "see `dfs status`")
        await check_lasting(self._client, health.layout)
        await self._check_metrics()

        for bucket in buckets:
            if bucket.echoes:
                message = f"{bucket.name} has {' and '.join(bucket.echoes)}, so others would follow the move's erasing"
                hint = "remove those rules first, with `mc replicate rm` or `mc event rm`; add events in dfs afterwards"
                raise UsageError(message, hint)
            if bucket.scheme.parity < drives.scheme.parity:
                message = f"MinIO survives more lost disks than {bucket.name} would in dfs, which has {bucket.scheme}"
                raise UsageError(message, f"give dfs all the disks, and see `dfs redundancy {drives.scheme.word}`")
        if space.has_too_few_drives(drives):
            message = "MinIO survives more lost disks than dfs would, because the folders of dfs share a disk"
            raise UsageError(message, "give dfs all the disks")

        buckets.sort(key=lambda bucket: (not bucket.totals.here_bytes, bool(bucket.totals.locked_cost)))
        totals = [bucket.totals for bucket in buckets]
        size = sum(each.movable_bytes for each in totals)
        versions = sum(each.movable for each in totals)
        await self._check_free_space(space.beside(drives), drives)

        waits = FREES_EVERY * (cost // max(space.available(), *(each.largest for each in totals), 1))
        length = rounded(max(60, size / BYTE_RATE + versions / VERSION_RATE, waits))
        consequence = _question(buckets, length)
        if self._options.dry_run:
            self._observer.report(sentence_of(consequence))
        elif confirm:
            await confirm(consequence)

    async def _check_metrics(self) -> None:
        """Refuse the move now if it could not see later whether uploads are under way."""
        try:
            await self._service.metrics(CLUSTER_METRICS, MAX_METRICS_LENGTH)
        except UNANSWERED as error:
            message = f"a move needs MinIO's metrics, to see that no upload is under way: {error.message}"
            raise type(error)(message, "give the root keys, and the address of MinIO itself, not of a proxy") from error

    async def _check_free_space(self, space: Space, drives: Drives) -> None:
        """Raises ClusterFull unless the buckets whose move is to begin fit.

        Buckets that are half moved only get a warning.  MinIO may be about to free their space, which cannot be seen,
        and a refusal would keep their applications stopped.
        """
        await self._check_fit([each for each in self._buckets if not each.is_half_moved], space, drives)
        try:
            await self._check_fit([each for each in self._buckets if each.is_half_moved], space, drives)
        except ClusterFull as error:
            hint = f"if it stopped within the last five minutes, MinIO may still free room; otherwise {error.hint}"
            self._observer.warn(f"the move that has begun may stop again, because {error.message}", hint)

    async def _check_fit(self, buckets: Sequence[BucketImport], space: Space, drives: Drives) -> None:
        """Raises ClusterFull unless these buckets fit, counting the space that erasing them at the source frees."""
        totals = [each.totals for each in buckets]
        cost = sum(each.cost for each in totals)
        if cost <= space.available():
            return

        reclaimable = Reclaimable()
        if (given := self._options.reclaimable) is not None:
            all_bytes = max(1, sum(each.totals.movable_bytes for each in self._buckets))
            reclaimable.total = given * sum(each.movable_bytes for each in totals) // all_bytes
            reclaimable.at_once = given * sum(each.here_bytes for each in totals) // all_bytes
        else:
            for bucket in buckets:
                found = await bucket.reclaimable()
                reclaimable.total += found.total
                reclaimable.at_once += found.at_once

        at_once = max(each.largest for each in totals) + sum(each.locked_cost for each in totals)
        space.check_move(drives, cost, at_once, reclaimable)

    async def _users(self) -> None:
        service = self._service
        observer = self._observer
        if not service.is_minio:
            observer.left_out("users, which only MinIO hands out; `dfs user add --access-key` keeps a key")
            return
        try:
            archive = await service.document("minio", {}, MAX_ARCHIVE, f"{ADMIN_API}export-iam")
            deployment = _deployment_in(await self._info())
            origin = f"minio {deployment}" if deployment else "minio"
            root = await service.run(service.access_key)
            report = await import_users(self._client, archive, dry_run=self._options.dry_run, root=root, origin=origin)
        except Unavailable:
            raise
        except DFSError as error:
            hint = "that needs the root keys, and a MinIO that can export its users; --bucket imports without users"
            observer.failed("users", type(error)(error.message, error.hint or hint))
            return

        accounts = await self._client.users.list()
        if not any(key.access_key == root for account in accounts for key in account.keys):
            observer.left_out(f"the root key {root}; start `dfs serve` with MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")
        for message in report.changed:
            observer.report(message)
        for message in report.left_out:
            observer.left_out(message)
        for message in report.failed:
            observer.failed("users", DFSError(message))
        for message in report.conflicts:
            observer.failed("users", FileExists(message, "`dfs user` changes it"))
