"""`dfs sync`: its flags, and which sides they name."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import partial
from typing import TYPE_CHECKING

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.files.find import is_file, nothing_below
from dfs.cli.files.names import line, local_kind
from dfs.cli.files.past import as_of, at_flags, undoable
from dfs.cli.files.tally import DELETED, Tally, at_once
from dfs.cli.files.walk import mounts_of
from dfs.cli.output import Bar, count, print_error, printable
from dfs.cli.sync.compare import (
    Comparison,
    FlatComparison,
    TreeComparison,
    always,
    stored_listing,
)
from dfs.cli.sync.disk import FromDisk, ToDisk
from dfs.cli.sync.exclude import Excludes
from dfs.cli.sync.run import Sync
from dfs.client.api import Client
from dfs.client.errors import DFSError, FileExists, FileNotFound, LocalFileError, Unavailable
from dfs.client.folders import under
from dfs.client.names import check_name
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.messages import Right
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import PATIENCE
from dfs.runtime.settings import Settings
from dfs.runtime.threads import PoolThreads

if TYPE_CHECKING:
    from dfs.cli.sync.bucket import Service
    from dfs.cli.sync.s3 import BucketRoute

SCHEME, S3 = "dfs:", "s3://"
BUCKET = re.compile(r"[\w.-]+(/[^\ud800-\udfff]*)?", re.ASCII)
S3_FLAGS = ("endpoint_url", "profile", "ignore_etags")


def parse_paths(options: argparse.Namespace) -> None:
    """Set ``other``, the side outside the cluster; ``stored``, the prefix in it; and ``fetches``."""
    source, target = options.source, options.target
    options.fetches = source.startswith(SCHEME)
    other, stored = (target, source) if options.fetches else (source, target)
    for side in (source, target):
        if not side.startswith((SCHEME, S3)):
            flags.check_local(side)
    if other.startswith(SCHEME):
        raise UsageError("both folders are in the cluster", "`dfs cp --recursive` copies there")
    if not other or not stored.startswith(SCHEME):
        up, down = line("sync", "photos", "dfs:photos"), line("sync", "dfs:photos", "s3://backup/photos")
        raise UsageError(f"one side must be a folder of the cluster, written {SCHEME}FOLDER", f"as in {up} or {down}")
    if options.at is not None and not options.fetches:
        raise UsageError(f"--at works only when FROM begins with {SCHEME}", "`dfs undo` takes a stored folder back")
    if options.partial and options.delete:
        message = "with --partial, --delete could remove the last copy of a file that the history has lost"
        raise UsageError(message, "leave --delete out, or choose a later time")
    prefix = under(stored.removeprefix(SCHEME).lstrip("/"))
    if any(part in ("", ".", "..") for part in prefix.split("/")[:-1]):
        raise UsageError(f"{stored!r} has an empty part, . or ..", f"the top folder is {SCHEME}")
    if not other.startswith(S3):
        for name in S3_FLAGS:
            if getattr(options, name):
                raise UsageError(f"--{name.replace('_', '-')} needs a side that begins with {S3}", "")
    elif not BUCKET.fullmatch(other.removeprefix(S3)):
        if other != S3 or options.fetches:
            raise UsageError(f"{other!r} does not name a bucket", f"write {S3}BUCKET/PREFIX, and --endpoint-url URL")
    options.other, options.stored, options.excludes = other, prefix, Excludes(options.exclude)


async def sync(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    """`dfs sync`."""
    prefix, tally = options.stored, Tally(options.json, bar)
    tally.counts[DELETED] = 0
    if prefix:
        check_name(prefix)
    client = await as_of(client, options, [prefix])
    if prefix and not await client.folders.exists(prefix):
        if await is_file(client, prefix[:-1]):
            raise CommandFailed(f"{prefix[:-1]!r} is a file in the cluster", "name a folder")
        if options.fetches:
            raise nothing_below(prefix)
    run = _with_service if options.other.startswith(S3) else _with_disk
    deletes_stored = options.delete and not options.fetches and not options.dry_run
    async with undoable(client, options, prefix, tally) if deletes_stored else nullcontext():
        where = await run(client, options, settings, runtime, tally, bar)
    title = " to ".join(side + where * (side == options.other) for side in (options.source, options.target))
    return tally.code() if options.dry_run else tally.finish(printable(title))


async def _check_source(comparison: Comparison, options: argparse.Namespace, top: str = "") -> None:
    """An empty source is more often a mistake than an order to delete everything.  Raises DFSError."""
    if options.delete and await comparison.would_empty():
        target = under(options.target) + top if top and options.target != SCHEME else options.target + top
        raise DFSError(
            f"nothing was found in {options.source}{top}, so --delete would remove everything in {target}",
            "check the name; if you mean it, remove the files with `rm` or `dfs rm`",
        )


async def _visibility(client: Client, options: argparse.Namespace) -> Callable[[str], bool]:
    """Which paths the source would list.  A name that the login may not list is no proof that a file is gone."""
    if options.fetches and options.delete:
        with suppress(UnknownRequest):  # such servers have no users
            user = (await client.users.whoami()).user
            return lambda path: user.may(Right.LIST, options.stored + path)
    return always


async def _with_disk(
    client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, tally: Tally, bar: Bar
) -> str:
    given, fetches = options.other, options.fetches
    folder = await runtime.threads.run(os.path.realpath, given)
    kind = await runtime.threads.run(local_kind, folder)
    if kind == "file" or not (kind or fetches):
        raise LocalFileError(f"{given} is not a folder", "check the path; `dfs put` and `dfs get` take single files")
    mounts = await runtime.threads.run(mounts_of, (await client.status()).cluster_id)
    _check_apart(given, folder, options.stored, mounts)
    below = frozenset(mounts) - {folder}
    route = (ToDisk if fetches else FromDisk)(client, options, settings, runtime, options.stored, folder, below)
    source, target = (route.stored, route.local) if fetches else (route.local, route.stored)
    comparison = TreeComparison(
        source, target, fetches, options.delete, options.checksum, options.excludes, options.replication or 0,
        await _visibility(client, options), route.exists if fetches else None,
    )  # fmt: skip
    await _check_source(comparison, options)
    if not kind and not options.dry_run:
        try:
            await runtime.threads.run(os.makedirs, folder)
        except OSError as error:
            raise LocalFileError(f"cannot make the folder {given}: {error.strerror}", "choose another one") from error
    await Sync(route, comparison, tally, bar).run(is_new=not kind)
    return ""


def _check_apart(given: str, folder: str, prefix: str, mounts: dict[str, str | None]) -> None:
    """A folder within a mount is a folder of the cluster too.  Raises UsageError if it overlaps ``prefix``."""
    for mount, shown in mounts.items():
        if shown is not None and under(folder).startswith(under(mount)):
            same = shown + under(folder).removeprefix(under(mount))
            if same.startswith(prefix) or prefix.startswith(same):
                message = f"{given} is {SCHEME}{same} through a mount, so one of the two folders contains the other"
                raise UsageError(message, "choose folders that lie side by side")


@asynccontextmanager
async def open_service(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> AsyncIterator[Service]:
    """The S3 service that the flags name, with threads of its own.  Raises CommandFailed."""
    try:
        from dfs.cli.sync.bucket import Service
    except ModuleNotFoundError as error:
        hint = "install dfs with its extra [s3], or run `pip install 'boto3>=1.36'` where dfs is installed"
        raise CommandFailed(f"{S3} needs the Python package boto3: {error}", hint) from error
    size = 2 * at_once(options, settings)
    threads = PoolThreads(runtime.reactor, size)
    try:
        yield await threads.run(Service, threads, options.endpoint_url, options.profile, settings[PATIENCE], size)
    finally:
        threads.stop()  # type: ignore[unused-awaitable]  # after a failure, one may still wait for the service


async def _with_service(
    client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, tally: Tally, bar: Bar
) -> str:
    """Sync one bucket, or all; returns the words that name the service."""
    async with open_service(options, settings, runtime) as service:
        from dfs.cli.sync.bucket import Bucket
        from dfs.cli.sync.s3 import FromBucket, ToBucket

        kind = partial(ToBucket if options.fetches else FromBucket, client, options, settings, runtime)
        name, _, key = options.other.removeprefix(S3).partition("/")
        if await service.host_id(name) == (await client.status()).cluster_id.hex()[:16]:
            _check_same_cluster(options, service.url, name and f"{name}/{under(key)}")
        if name:
            await _with_bucket(kind(options.stored, Bucket(service, name, under(key))), tally, bar)
        elif not (buckets := await service.buckets()):
            raise CommandFailed(f"these keys see no bucket at {service.url}", "check the endpoint and the keys", 3)
        for each in () if name else buckets:
            if not options.excludes.match(top := f"{each}/"):
                await _move_bucket(kind(options.stored + top, Bucket(service, each, "")), tally, bar, top)
        return f" at {service.url}"


def _check_same_cluster(options: argparse.Namespace, url: str, prefix: str) -> None:
    """The AWS variables often still point at the cluster's own gateway.  Raises UsageError if the sides overlap."""
    message = f"{url} is a gateway of this same cluster"
    hint = "choose the other service with --endpoint-url and --profile"
    if prefix.startswith(options.stored) or options.stored.startswith(prefix):
        raise UsageError(message, hint)
    print_error(0, message, hint, options.json)


async def _with_bucket(route: BucketRoute, tally: Tally, bar: Bar, top: str = "") -> None:
    options, bucket = route.options, route.bucket
    if not options.fetches and bucket.prefix and not await anext(bucket.entries(), None):
        raise FileNotFound(f"there is no object below {S3}{bucket.name}/{bucket.prefix}", "check the prefix")
    stored = partial(stored_listing, route.client, route.prefix)
    source, target = (stored, bucket.entries) if options.fetches else (bucket.entries, stored)
    parallel = at_once(options, route.settings)
    comparison = FlatComparison(
        source, target, route.is_same, options.delete, options.excludes, top, route.runtime.reactor, parallel,
        await _visibility(route.client, options),
    )  # fmt: skip
    await _check_source(comparison, options, top)
    await Sync(route, comparison, tally, bar, top).run()
    if unverified := route.counts["unverified"]:
        bar.end()
        message = f"only the length of {count(unverified, 'object')} of {bucket.name} was checked, not an MD5"
        print_error(0, message, "--checksum reads both sides again and compares them", options.json)


async def _move_bucket(route: BucketRoute, tally: Tally, bar: Bar, top: str) -> None:
    """One of all buckets.  If it fails, the others are still copied."""
    from dfs.cli.sync.bucket_settings import settings_of

    try:
        await _with_bucket(route, tally, bar, top)
        if not route.options.dry_run:
            with suppress(FileExists):
                await route.client.folders.make(route.prefix)  # a bucket stays while it is empty
    except Unavailable:
        raise
    except DFSError as error:
        tally.failed(S3 + route.bucket.name, error)
        return
    if settings := [title async for title in settings_of(route.bucket)]:
        bar.end()
        message = f"{S3}{route.bucket.name} has settings that are not copied: {', '.join(settings)}"
        print_error(0, message, "", route.options.json)


def _sync_flags(parser: Parser) -> None:
    parser.epilog = """examples:
  dfs sync photos dfs:photos            store what is new or changed
  dfs sync dfs:photos photos --delete   fetch it, and remove what the cluster lacks
  dfs sync dfs: s3://backup/home        copy the whole cluster into a bucket
  dfs sync s3:// dfs: --profile minio   copy every bucket of an S3 service"""
    parser.add_argument("source", metavar="FROM", help="a local folder, dfs:FOLDER or s3://BUCKET/PREFIX")
    parser.add_argument(
        "target", metavar="TO", help="the place that gets the same contents; one of the two is dfs:FOLDER"
    )
    parser.add_argument("--delete", action="store_true", help="remove from TO what FROM lacks")
    parser.add_argument("-n", "--dry-run", action="store_true", help="show what differs; nothing is changed")
    parser.add_argument("-c", "--checksum", action="store_true", help="compare bytes even where size and time agree")
    parser.add_argument(
        "--exclude", action="append", default=[], metavar="PATTERN", help="leave alone what matches, such as '*.tmp'"
    )
    flags.replication(parser)
    parser.add_argument(
        "--parallel", type=flags.at_least_one, metavar="N", help="how many chunks or small files to transfer at once"
    )
    at_flags(parser)
    service_flags(parser)


def service_flags(parser: Parser) -> None:
    """The flags that choose an S3 service."""
    s3 = parser.add_argument_group("with s3://")
    s3.add_argument("--endpoint-url", metavar="URL", help="the S3 service (AWS_ENDPOINT_URL; default: Amazon)")
    s3.add_argument("--profile", metavar="NAME", help="take keys and endpoint from this AWS profile (AWS_PROFILE)")
    s3.add_argument("--ignore-etags", action="store_true", help="do not compare fetched objects with their ETags")


SYNC = Command(
    sync, _sync_flags, check=parse_paths, progress="sync", if_interrupted="run the same command again to continue"
)
