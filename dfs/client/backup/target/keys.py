"""Finds the key with which a mirror's copy is written or read, if the copy is encrypted.

A command that names a mirror goes by the cluster's record, never by the target.  A restore has only the target, which
anybody may have changed.  So it goes by the backup key, where that is one for encrypted backups, or by the mirror
whose name stands for the target.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from attrs import evolve

from dfs.client.backup.options import Setup
from dfs.client.backup.target.catalog import Catalog
from dfs.client.backup.target.locations import BucketLocation, Location
from dfs.client.backup.target.state import State, StateDamaged, StateEncrypted, not_encrypted, plain_folder
from dfs.client.base import BaseClient
from dfs.client.errors import PermissionDenied
from dfs.client.folders import under
from dfs.protocol.messages import ALL_BUCKETS
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.security.mirror_keys import MirrorKey
from dfs.runtime.errors import CommandFailed, UsageError


async def with_key_of(setup: Setup, client: BaseClient, name: str) -> Setup:
    """The setup with which the mirror ``name`` opens any target: with its key if it is encrypted.  Raises DFSError."""
    is_encrypted = (await client.mirrors.find(name)).details.is_encrypted
    return evolve(setup, key=await _key_of(client, name) if is_encrypted else None)


async def _key_of(client: BaseClient, name: str) -> MirrorKey:
    return MirrorKey.decode((await client.mirrors.open_target(name)).secrets.encryption)


async def load_with[T](
    location: Location,
    key: BackupKey | None,
    client: BaseClient | None,
    load: Callable[[Location], Awaitable[T]],
) -> tuple[Location, T]:
    """Load the state of a copy that may be encrypted.  Returns the location from which to read on, and what ``load``
    gave for it.  Raises CommandFailed, UsageError, and what ``load`` raises.

    :param client: without a ``key``, this cluster is asked whether one of its mirrors has the copy's key.
    """
    known = location.setup.key  # the copy was named by its mirror, which is encrypted
    if isinstance(location, BucketLocation):
        location = evolve(location, encryption=None)  # only the state tells where the copy begins
    try:
        found = await load(location)
    except StateEncrypted as encrypted:
        if not isinstance(location, BucketLocation):
            hint = "name it as s3://BUCKET, through the gateway of that cluster"
            raise UsageError(f"{location.title} is encrypted, and such a copy is read only through S3", hint) from None
        mirror_key = key.mirror_key if key else known
        if mirror_key is None and client is not None:
            mirror_key = await key_in_cluster(client, encrypted.key_id)
        if mirror_key is None:
            raise
        location = location.encrypted(mirror_key, encrypted.is_top)
        _check_top(location)
        return location, await load(location)

    must_be_encrypted = known is not None or (key is not None and not _accepts_plain(key, found, location.title))
    if found is not None and must_be_encrypted:
        is_top = isinstance(found, State) and found.folder == ALL_BUCKETS  # only its users can show the key
        raise not_encrypted(location.title) if is_top else plain_folder(location.title)
    return location, found


def _accepts_plain(key: BackupKey, found: object, where: str) -> bool:
    """Whether a key accepts what was found in a plain copy.  One of `age` does if the copy was set up with it."""
    if not key.is_for_encryption:
        return True
    if not isinstance(found, State) or found.folder != ALL_BUCKETS:
        return False
    try:
        return key.for_plain.fits(Catalog.of(found, where).sealed_users)
    except StateDamaged:
        return False


def _check_top(location: BucketLocation) -> None:
    """Raises CommandFailed if a copy that was named by its mirror does not begin at that mirror's target.  The copy of
    the bucket ``b`` would else pass for the folder ``a/b``.
    """
    assert location.encryption is not None
    stored = location.setup.stored
    place = location.encryption.place_of(location.bucket.prefix)
    if stored is not None and location.title != under(stored.address) + place:
        message = f"{location.title} has a copy that the mirror has not written there, so somebody has moved it"
        raise CommandFailed(message, "delete it at the target, or take an earlier copy with --at", 6)


async def key_in_cluster(client: BaseClient, key_id: str) -> MirrorKey | None:
    """The key with this id, if a mirror of the cluster has it and the user may fetch it."""
    with suppress(PermissionDenied):
        for mirror in await client.mirrors.list():
            if mirror.is_encrypted and (key := await _key_of(client, mirror.name)).id == key_id:
                return key
    return None
