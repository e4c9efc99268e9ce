"""The entry point of a sync: it opens the two sides, and refuses those that look like a mistake."""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial

from attrs import frozen

from dfs.client.admin.users import principal_of
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileExists, FileNotFound, LocalFileError, PermissionDenied, Unavailable
from dfs.client.folders import under
from dfs.client.many_files.trees import make_folder
from dfs.client.many_files.walk import local_kind, mounts_of
from dfs.client.names import check_name
from dfs.client.sync.compare import Comparison, Entry, FlatComparison, TreeComparison, always, stored_listing
from dfs.client.sync.disk import FromDisk, ToDisk
from dfs.client.sync.exclude import Excludes
from dfs.client.sync.last_run import LastRun
from dfs.client.sync.objects import came_from
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import S3, SCHEME, SyncOptions, TransferOptions
from dfs.client.sync.run import Sync
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.health.words import count
from dfs.protocol.messages import Right
from dfs.protocol.messages.folders import top_folder
from dfs.runtime.concurrency import next_or
from dfs.runtime.errors import CommandFailed, UsageError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.threads import PoolThreads
lazy from dfs.client.sync.boto_service import BotoService
lazy from dfs.client.sync.bucket import Bucket
lazy from dfs.client.sync.s3 import BucketRoute, FromBucket, ToBucket


async def sync(client: BaseClient, options: SyncOptions, runtime: Runtime, observer: SyncObserver) -> str:
    """Run a sync.  Returns the address of the S3 service, or "".  Failures of single names are reported only to the
    observer.

    Raises DFSError, CommandFailed, UsageError.
    """
    if prefix := options.prefix:
        check_name(prefix)
    if prefix and not await client.folders.exists(prefix):
        with suppress(FileNotFound, PermissionDenied):
            await client.stat(prefix[:-1])
            raise CommandFailed(f"{prefix[:-1]!r} is a file in the cluster", "name a folder")
        if options.fetches:
            raise FileNotFound(f"there is no file below {prefix!r}", "`dfs ls` shows what is there")
    sides = _Sides(client, options, runtime, observer, Excludes(options.exclude))
    if options.other.startswith(S3):
        return await sides.with_service()
    await sides.with_disk()
    return ""


@asynccontextmanager
async def open_service(
    options: TransferOptions, runtime: Runtime, warn: Callable[[str], None]
) -> AsyncIterator[BotoService]:
    """Connect to the S3 service that the options name, with real threads of its own.  Raises CommandFailed."""
    try:
        from dfs.client.sync.boto_service import BotoService  # noqa: PLC0415 - the library may be missing
    except ModuleNotFoundError as error:
        hint = "install dfs with its extra [s3], or run `pip install boto3` where dfs is installed"
        raise CommandFailed(f"S3 needs the Python package boto3: {error}", hint) from error
    size = 2 * options.at_once
    threads = PoolThreads(runtime.reactor, size)
    try:
        yield await threads.run(
            BotoService,
            runtime.reactor,
            threads,
            options.endpoint_url,
            options.profile,
            options.patience,
            size,
            options.max_outage,
            warn,
            options.keys,
        )
    finally:
        threads.stop()  # type: ignore[unused-awaitable]  # after a failure, one may still wait for the service


@frozen
class _Sides:
    client: BaseClient
    options: SyncOptions
    runtime: Runtime
    observer: SyncObserver
    excludes: Excludes

    async def _check_source(self, comparison: Comparison, top: str = "") -> None:
        """Raises DFSError if --delete would remove everything because the source is empty, which is most often a
        mistake.
        """
        options = self.options
        if options.delete and await comparison.would_empty():
            target = under(options.target) + top if top and options.target != SCHEME else options.target + top
            raise DFSError(
                f"nothing was found in {options.source}{top}, so --delete would remove everything in {target}",
                "check the name; if you mean it, remove the files with `rm` or `dfs rm`",
            )

    async def _visibility(self) -> Callable[[str], bool]:
        """A function that says whether the source would list a path.  A name that the login may not list is no proof
        that a file is gone.
        """
        if self.options.fetches and self.options.delete:
            user = await principal_of(self.client.users)
            prefix = self.options.prefix
            return lambda path: user.may(Right.LIST, prefix + path)
        return always

    async def with_disk(self) -> None:
        options = self.options
        transfer = self.options.transfer
        threads = self.runtime.threads
        given = options.other
        fetches = options.fetches
        folder = await threads.run(os.path.realpath, given)
        kind = await threads.run(local_kind, folder)
        if kind == "file" or not (kind or fetches):
            hint = "check the path; `dfs put` and `dfs get` take single files"
            raise LocalFileError(f"{given} is not a folder", hint)
        cluster_id = (await self.client.status()).cluster_id
        mounts = await threads.run(mounts_of, cluster_id)
        _check_apart(given, folder, options.prefix, mounts)
        below = frozenset(mounts) - {folder}
        route = (ToDisk if fetches else FromDisk)(self.client, transfer, self.runtime, options.prefix, folder, below)
        source, target = (route.stored, route.local) if fetches else (route.local, route.stored)
        sync = repr((cluster_id, options.prefix, options.exclude))
        last_run = LastRun(self.client._context.state_folder, folder, sync, fetches, self.runtime.wall_time)
        began_ns = last_run.now_ns()
        comparison = TreeComparison(
            source,
            target,
            fetches,
            options.delete,
            transfer.checksum or options.is_past,  # no time tells a former version from the present one
            self.excludes,
            transfer.min_copies,
            await self._visibility(),
            route.is_one_name if fetches else None,
            route.has_same_bytes if options.dry_run else None,
            await threads.run(last_run.seen),
        )
        await self._check_source(comparison)
        if not kind and not options.dry_run:
            marker = (await route.stored("")).get("", Entry())
            try:
                await threads.run(make_folder, RealDisk(), folder, marker.mode)
            except DiskError as error:
                raise LocalFileError(f"cannot make the folder {given}: {error.reason}", "choose another one") from error

        if fetches and options.is_past and not options.dry_run:
            await threads.run(last_run.distrust)
        run = Sync(route, comparison, self.observer, options.dry_run)
        await run.run(is_new=not kind)
        if not (run.has_failed or options.dry_run or options.is_past):
            await threads.run(last_run.save, began_ns)

    async def with_service(self) -> str:
        """Sync one bucket, or all; returns the address of the service."""
        options = self.options
        async with open_service(options.transfer, self.runtime, self.observer.warn) as service:
            shared = self.client, options.transfer, self.runtime
            kind: Callable[[str, Bucket], BucketRoute] = partial(ToBucket, *shared)
            if not options.fetches:
                is_admin = (await self.client.users.whoami()).user.admin
                kind = partial(FromBucket, *shared, keeps_times=is_admin, follows_edits=True)
            name, _, key = options.other.removeprefix(S3).partition("/")
            if await service.host_id(name) == (await self.client.status()).cluster_id.hex()[:16]:
                self._check_same_cluster(service.url, name and f"{name}/{under(key)}")
            if name:
                await self._with_bucket(kind(options.prefix, Bucket(service, name, under(key))))
            elif not (buckets := await service.buckets()):
                raise CommandFailed(f"these keys see no bucket at {service.url}", "check the endpoint and the keys", 3)
            for each in () if name else buckets:
                if not self.excludes.match(top := f"{each}/"):
                    await self._move_bucket(kind(options.prefix + top, Bucket(service, each, "")), top)
            return service.url

    def _check_same_cluster(self, url: str, prefix: str) -> None:
        """Warn that the S3 service is this cluster's own gateway, at which the AWS variables often still point.  Raises
        UsageError if the sides overlap.
        """
        message = f"{url} is a gateway of this same cluster"
        hint = "choose the other service with --endpoint-url and --profile"
        if prefix.startswith(self.options.prefix) or self.options.prefix.startswith(prefix):
            raise UsageError(message, hint)
        self.observer.warn(message, hint)

    async def _with_bucket(self, route: BucketRoute, top: str = "") -> None:
        options = self.options
        bucket = route.bucket
        if not options.fetches and bucket.prefix and not await next_or(bucket.entries(), None):
            raise FileNotFound(f"there is no object below {S3}{bucket.name}/{bucket.prefix}", "check the prefix")
        stored = partial(stored_listing, self.client, route.prefix)
        source, target = (stored, bucket.entries) if options.fetches else (bucket.entries, stored)
        comparison = FlatComparison(
            source,
            target,
            route.is_same,
            options.delete,
            self.excludes,
            top,
            self.runtime.reactor,
            options.transfer.at_once,
            await self._visibility(),
        )
        if not (options.delete and await self._was_emptied(route, top)):
            await self._check_source(comparison, top)
        await (run := Sync(route, comparison, self.observer, options.dry_run, top)).run()
        if not options.fetches:
            await self._make_bucket(route, bool(top) or run.has_work)
        if unverified := route.counts["unverified"]:
            message = f"only the length of {count(unverified, 'object')} of {bucket.name} was checked, not an MD5"
            self.observer.warn(message, "--checksum reads both sides again and compares them")

    async def _was_emptied(self, route: BucketRoute, top: str) -> bool:
        """Whether the source is the very bucket that the folder was copied from, and has lost its last object.

        A bucket at a wrong address has another identity than the receipts of the files.  So has one that was made
        anew, as by a service that has lost its disk.  And if the sides were swapped, the files have no receipts."""
        bucket = route.bucket
        if self.options.fetches or bucket.prefix or not f"/{route.prefix}".endswith(f"/{bucket.name}/"):
            return False
        if await next_or(bucket.entries(), None):
            return False
        identity = await bucket.service.identity(bucket.name)
        async for info in self.client.list(route.prefix):
            if (path := info.name.removeprefix(route.prefix)) and not self.excludes.cover(top + path):
                if not came_from(info, identity):
                    return False
        return True

    async def _make_bucket(self, route: BucketRoute, names_settings: bool) -> None:
        """Give the copy of a bucket a marker, so that it stays while it is empty, and warn of the settings that are not
        copied.
        """
        is_whole = not route.bucket.prefix
        if route.prefix and (is_whole or route.prefix == top_folder(route.prefix)) and not self.options.dry_run:
            with suppress(FileExists):
                await self.client.folders.make(route.prefix)
                names_settings = True
        if is_whole and names_settings and (settings := [title async for title in route.bucket.settings()]):
            self.observer.warn(f"{S3}{route.bucket.name} has settings that are not copied: {', '.join(settings)}")

    async def _move_bucket(self, route: BucketRoute, top: str) -> None:
        """Sync one bucket of a whole service.  If it fails, the others are still copied."""
        try:
            await self._with_bucket(route, top)
        except Unavailable:
            raise
        except DFSError as error:
            self.observer.failed(S3 + route.bucket.name, error)


def _check_apart(given: str, folder: str, prefix: str, mounts: dict[str, str | None]) -> None:
    """Raises UsageError if the local folder lies in a mount of the cluster, and there overlaps ``prefix``."""
    for mount, shown in mounts.items():
        if shown is not None and under(folder).startswith(under(mount)):
            same = shown + under(folder).removeprefix(under(mount))
            if same.startswith(prefix) or prefix.startswith(same):
                message = f"{given} is {SCHEME}{same} through a mount, so one of the two folders contains the other"
                raise UsageError(message, "choose folders that lie side by side")
