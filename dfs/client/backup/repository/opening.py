"""Reaches a repository at a location, tells it from a mirror's copy, and makes a new one.

A stored target says by itself that it is a repository.  An address does so by the *label*: a file beside ``config``,
which `restic` ignores.  It has the name of a mirror's state and a newer format, so dfs 0.8.0 refuses to write there.
``config`` alone would not do, because a mirror may have copied a bucket that holds somebody's repository.
"""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

from attrs import evolve

from dfs.client.backup.options import Setup
from dfs.client.backup.repository.backend import KEYS, Backend, files_in
from dfs.client.backup.repository.keys import master_key
from dfs.client.backup.repository.on_disk import DirectoryBackend
from dfs.client.backup.repository.on_service import BucketBackend
from dfs.client.backup.repository.store import create_repository, is_repository, open_repository
from dfs.client.backup.target.locations import BucketLocation, Location, directory_of, open_location
from dfs.client.backup.target.state import REPOSITORY_FORMAT, STATE
from dfs.client.errors import ChunkUnreadable, FileNotFound, PermissionDenied
from dfs.client.sync.bucket import Refused
from dfs.protocol.security.mirror_keys import MirrorKey
from dfs.runtime.errors import CommandFailed

MAX_LABEL = 1024
ABOUT = "This is a backup of dfs in the format of restic. Restore it with `dfs mirror restore`, or with `restic`."


class Found(NamedTuple):
    """The repository that an address lies in.

    :ivar location: its top.
    :ivar path: the rest of the address, with a ``/`` at its end unless it is "".
    :ivar key_id: that of its MirrorKey as the label tells it, or "".  Nothing has verified it.
    """

    location: BucketLocation
    path: str
    key_id: str


def backend_of(location: Location) -> Backend:
    """The files of the repository that begins at a bucket's prefix, or at the top of a marked directory."""
    assert isinstance(location, BucketLocation)
    limit = location.setup.limit
    if service := directory_of(location):
        assert not location.bucket.prefix
        return DirectoryBackend(service, location.title, limit)
    return BucketBackend(location.bucket, location.title, limit, location.setup.transfer.parallel)


@asynccontextmanager
async def open_backend(setup: Setup, address: str, writes: bool = False) -> AsyncIterator[Backend]:
    """Connect to the repository that begins at an address.  The arguments and errors are those of ``open_location``."""
    async with open_location(setup, address, writes) as location:
        yield backend_of(location)


async def create_at(location: Location, key: MirrorKey, key_file: bytes) -> None:
    """Make an empty repository.  The label comes first, so that no older dfs takes half of one for an empty target."""
    await _write_label(location, key)
    await create_repository(backend_of(location), master_key(key), key_file, location.setup.runtime)


async def make_ready(location: Location, key: MirrorKey, key_file: bytes) -> None:
    """Make the repository of a stored target if it is missing, and its label if that is.  Raises CommandFailed if
    something else lies there.
    """
    assert isinstance(location, BucketLocation)
    backend = backend_of(location)
    label = await _label_at(location)
    if label and label["format"] != REPOSITORY_FORMAT:
        message = f"another mirror has written its copy to {location.title}, so this backup needs another target"
        raise CommandFailed(message, "give it an empty one with `dfs mirror change NAME --to TARGET`")

    if not await is_repository(backend):
        await create_at(location, key, key_file)
    elif label.get("key") != key.id:
        async with open_repository(backend, master_key(key), location.setup.runtime):  # it proves whose that is
            await _write_label(location, key)


async def _write_label(location: Location, key: MirrorKey) -> None:
    if directory := directory_of(location):
        await directory.renew_mark()
    label = {"format": REPOSITORY_FORMAT, "key": key.id, "about": ABOUT}
    await backend_of(location).put(STATE, json.dumps(label, indent=1).encode() + b"\n", uses_reserve=True)


async def find_repository(location: Location) -> Found | None:
    """The nearest repository that begins at a location or above it.  Returns None if a mirror's copy is nearer, or if
    there is neither.  Raises DFSError.
    """
    if not isinstance(location, BucketLocation):
        return None
    unlabelled = None
    for top, path in _tops(location):
        with suppress(PermissionDenied, Refused):  # the keys reach no further up, or the service takes no such name
            label = await _label_at(top)
            if label.get("format") == REPOSITORY_FORMAT:
                return Found(top, path, str(label.get("key", "")))
            if label:
                return None
            if unlabelled is None and await _has_repository_files(top):
                unlabelled = Found(top, path, "")
    return unlabelled


async def repository_at(location: Location) -> Found | None:
    """The repository that begins exactly at a location, or None.  Raises DFSError."""
    assert isinstance(location, BucketLocation)
    label = await _label_at(location)
    is_there = label.get("format") == REPOSITORY_FORMAT if label else await _has_repository_files(location)
    return Found(location, "", str(label.get("key", ""))) if is_there else None


def _tops(location: BucketLocation) -> list[tuple[BucketLocation, str]]:
    """The places at which a repository around this location could begin, nearest first, each with the rest."""
    prefix = location.bucket.prefix
    ends = [0] if directory_of(location) else [0, *(at + 1 for at, each in enumerate(prefix) if each == "/")]
    tops = []
    for end in reversed(ends):
        rest = prefix[end:]
        bucket = evolve(location.bucket, prefix=prefix[:end])
        tops.append((evolve(location, bucket=bucket, title=location.title.removesuffix(rest), encryption=None), rest))
    return tops


async def _label_at(top: BucketLocation) -> dict[str, object]:
    """The fields of a repository's label, only the format of a mirror's state, or nothing if the file is missing or
    damaged.
    """
    try:
        start = await backend_of(top).get(STATE, 0, MAX_LABEL)
    except FileNotFound, ChunkUnreadable:
        return {}
    with suppress(ValueError, RecursionError):
        if isinstance(label := json.loads(start), dict) and "format" in label:
            return label
    return {"format": 0} if len(start) == MAX_LABEL and start.startswith(b'{\n "format"') else {}


async def _has_repository_files(top: BucketLocation) -> bool:
    backend = backend_of(top)
    return await is_repository(backend) and bool([each async for each in files_in(backend, KEYS)])
