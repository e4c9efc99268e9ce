"""Finds what the address of a restore names: a mirror's copy, now or as of a time, and a file or folder within it."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial

from attrs import frozen

from dfs.client.backup.options import Setup, check_location, is_directory
from dfs.client.backup.restore.repositories import Backup, open_backup
from dfs.client.backup.restore.snapshot import Readable
from dfs.client.backup.target import past
from dfs.client.backup.target.keys import load_with
from dfs.client.backup.target.locations import BucketLocation, Location, directory_service, open_location
from dfs.client.backup.target.state import State
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, FileNotFound, Forbidden, HistoryGone, PermissionDenied
from dfs.client.folders import under
from dfs.client.sync.compare import Entry, Listing
from dfs.client.sync.options import S3, SCHEME
from dfs.protocol.messages import ALL_BUCKETS
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.errors import UsageError


@frozen
class Copy:
    """The copy that an address lies in.

    :ivar present: the copy as it is now, or the top of its repository.
    :ivar location: the copy as it was at the wanted time, when it had this ``state``.
    :ivar path: the file within it, or the folder with its ``/``, that the address names.  "" is the whole copy.
    """

    present: Location
    location: Readable
    state: State
    path: str = ""


type Load = Callable[[Location], Awaitable[Copy]]
"""Gives the copy that begins exactly at a location."""


@frozen
class Placement:
    """Where a restore puts its files: each path below ``base`` of the copy becomes that path below ``prefix``.

    :ivar only: if it is not "", the one file or folder there that is restored.
    """

    base: str
    prefix: str
    only: str = ""


def placement(path: str, prefix: str) -> Placement:
    """Decide where the ``path`` of a copy goes, for a restore into the folder ``prefix``.

    A folder's contents go into the prefix, and so does a file.  A prefix that ends in the name of the file or folder is
    its own new place.
    """
    base = path[: path.rstrip("/").rfind("/") + 1]
    name = path.removeprefix(base)
    if path and prefix.endswith("/" + under(name)):
        return Placement(base, prefix.removesuffix(under(name)), name)
    if not path or path.endswith("/"):
        return Placement(path, prefix)
    return Placement(base, prefix, name)


@asynccontextmanager
async def open_copy(
    setup: Setup, address: str, at: str | None, key: BackupKey | None = None, client: BaseClient | None = None
) -> AsyncIterator[Copy]:
    """Connect to the copy that an address names or lies in.  Raises DFSError, CommandFailed, UsageError.

    :param at: take the copy as it was at this time, or in this snapshot.
    :param key: opens an encrypted copy.  Without it, the cluster of ``client`` is asked for the mirror's key.
    """

    async def load(present: Location) -> Copy:
        copy = (await load_with(present, key, client, partial(_load, at=at)))[1]
        if key and not (isinstance(copy.present, BucketLocation) and copy.present.encryption):
            hint = "leave the backup key out. An unencrypted backup needs the key only with --all"
            raise UsageError(f"{present.title} is not encrypted", hint)
        return copy

    check_location(address)
    top_address, path = await _split(setup, address)
    async with (
        open_location(setup, top_address) as top,
        open_backup(top.below(under(path)), key, client, at is not None) as backup,
    ):
        yield await (_find_in_snapshot(backup, top, path, at) if backup else _find(top, path, at, load))


async def _find_in_snapshot(backup: Backup, top: Location, path: str, at: str | None) -> Copy:
    bucket, _, rest = path[len(backup.place.bucket.prefix) :].partition("/")
    location = await backup.named_by(top.below(under(path)), at)
    if (state := await location.load()) is None:
        raise _not_found(backup.place, f"bucket {bucket}", at)
    copy = Copy(backup.place, location, state, rest)
    return await _narrowed(copy, at) if rest else copy


async def _split(setup: Setup, address: str) -> tuple[str, str]:
    """Split an address into that of its bucket or marked folder, and the path within."""
    if is_directory(address):
        async with directory_service(setup, address) as directory:
            await directory.find_top()
            return directory.url, address.removeprefix(directory.url).removeprefix("/")
    scheme = S3 if address.startswith(S3) else SCHEME
    bucket, _, path = address.removeprefix(scheme).partition("/")
    return scheme + bucket, path


async def _load(present: Location, at: str | None) -> Copy:
    """Raises FileNotFound or HistoryGone unless a copy begins exactly here."""
    if at is not None:
        return Copy(present, *await past.as_of(present, at))
    if (state := await present.load()) is None:
        hint = "give the name of a mirror, or its target. To copy a folder that is not a backup, use `dfs sync`"
        raise FileNotFound(f"no mirror has written to {present.title}", hint)
    return Copy(present, present, state)


async def _find(top: Location, path: str, at: str | None, load: Load) -> Copy:
    try:
        return await load(top.below(under(path)))
    except FileNotFound, HistoryGone, BadRequest:  # the last: a file's name may be too long to have a state below it
        with suppress(PermissionDenied, Forbidden):  # the keys reach no further up
            if copy := await _enclosing(top, path, load):
                return await _narrowed(copy, at)
        raise


async def _enclosing(top: Location, path: str, load: Load) -> Copy | None:
    """The nearest copy of one bucket that begins above this path."""
    root = path
    while root:
        root = root[: root[:-1].rfind("/") + 1]
        with suppress(FileNotFound, HistoryGone):
            copy = await load(top.below(root))
            if copy.state.folder == ALL_BUCKETS:
                return None
            return Copy(copy.present, copy.location, copy.state, path.removeprefix(root))
    return None


async def _narrowed(copy: Copy, at: str | None) -> Copy:
    """Find out whether the path is a file or a folder.  Raises FileNotFound if it is neither."""
    for path in dict.fromkeys((copy.path, under(copy.path))):
        async for _ in listing_of(copy.location, path):
            return Copy(copy.present, copy.location, copy.state, path)
    raise _not_found(copy.location, f"file or folder {copy.path}", at)


def _not_found(location: Readable, what: str, at: str | None) -> FileNotFound:
    has = "has" if at is None else "had at that time"
    hint = "check the name. For a file that was deleted, give --at an earlier time from `dfs mirror times`"
    return FileNotFound(f"{location.title} {has} no {what}", hint)


async def entry_of(location: Readable, path: str) -> Entry | None:
    """Look up one file of a copy, which may be one of the past."""
    if not isinstance(location, BucketLocation):
        return await location.lookup(path)
    async for rest, entry in location.within(path).listing():  # only a listing knows the past, and the object's time
        return None if rest else entry
    return None


async def listing_of(location: Readable, only: str) -> Listing:
    """List one file of a location, one folder of it with its ``/``, or with "" all of it."""
    if not only or only.endswith("/"):
        async for rest, entry in location.within(only).listing():
            yield only + rest, entry
    elif found := await entry_of(location, only):
        yield only, found
