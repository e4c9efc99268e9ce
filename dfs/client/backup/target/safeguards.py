"""Keeps a backup from being readable or without history, unless the owner has accepted that.

A stored target is judged when it is stored (stored_targets.py), and any other one by the mirror's first run.  A mirror
that has begun is never stopped for this: the leader raises an alarm instead (metaserver/background/feed_readers.py).
"""

from dfs.client.backup.options import MirrorOptions
from dfs.client.backup.stored_targets import cannot_encrypt, lacks_history
from dfs.client.backup.target import past
from dfs.client.backup.target.locations import FolderLocation, Location
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, FileNotFound, PermissionDenied
from dfs.client.sync.bucket import UNSUPPORTED, Bucket, Refused
from dfs.protocol.reported_target import is_outside_dfs
from dfs.runtime.errors import UsageError

HISTORY_DAYS = 30
HISTORY_RULE = {
    "ID": "dfs-backup-history",
    "Status": "Enabled",
    "Filter": {"Prefix": ""},
    "NoncurrentVersionExpiration": {"NoncurrentDays": HISTORY_DAYS},
    "Expiration": {"ExpiredObjectDeleteMarker": True},
}


async def check_encryption(client: BaseClient, options: MirrorOptions, is_stored: bool) -> None:
    """Record what the options accept, and refuse a first run that would write readable files.  Raises UsageError."""
    found = await client.mirrors.find(options.name)
    if not (options.encrypt and options.history):
        try:
            await client.mirrors.accept(options.name, plain=not options.encrypt, no_history=not options.history)
        except BadRequest as error:
            raise UsageError(error.message, error.hint) from None

    is_accepted = found.details.accepts_plain or not options.encrypt
    has_begun = is_outside_dfs(found.mirror.report.target)
    if is_outside_dfs(options.target) and not (found.details.is_encrypted or is_stored or is_accepted or has_begun):
        refusal = cannot_encrypt("a mirror without a stored target", options.target)
        raise UsageError(refusal.message, refusal.hint)


async def check_history(client: BaseClient, options: MirrorOptions, location: Location) -> None:
    """Before a mirror's first round, give its target a history or refuse it.  Raises UsageError, DFSError."""
    found = await client.mirrors.find(options.name)
    is_accepted = found.details.accepts_no_history or not options.history
    if found.mirror.position or found.mirror.round or location.setup.stored or is_accepted:
        return

    if isinstance(location, FolderLocation):
        if not await past.will_be_kept(location):
            hint = "have an admin there type `dfs snapshot schedule --after-rounds`, or add --no-history"
            raise UsageError(lacks_history(location.title).message, hint)
    elif await location.bucket.has_versions() is False and not await give_history(location.bucket):
        refusal = lacks_history(location.title)
        raise UsageError(refusal.message, refusal.hint)


async def give_history(bucket: Bucket) -> bool:
    """Turn on versioning, with a rule that ends old versions.  Returns whether the bucket has it now.

    Both settings cover the whole bucket.  So they are made only in a new one that nobody else uses, where the rule
    cannot delete anything but the mirror's own versions.
    """
    call = bucket.service.call
    try:
        if not await _is_unused(bucket):
            return False
        # The rule comes first, because versions without one would be billed for ever.
        rules = {"Rules": [HISTORY_RULE]}
        await call("put_bucket_lifecycle_configuration", Bucket=bucket.name, LifecycleConfiguration=rules)
        await call("put_bucket_versioning", Bucket=bucket.name, VersioningConfiguration={"Status": "Enabled"})
    except (PermissionDenied, Refused, *UNSUPPORTED):
        return False
    return bool(await bucket.has_versions())


async def _is_unused(bucket: Bucket) -> bool:
    """Whether this is a whole bucket that is empty, has never had versions, and has no rule but ours."""
    call = bucket.service.call
    if bucket.prefix or (await call("get_bucket_versioning", Bucket=bucket.name)).get("Status"):
        return False
    if (await call("list_objects_v2", Bucket=bucket.name, MaxKeys=1)).get("Contents"):
        return False
    try:
        rules = (await call("get_bucket_lifecycle_configuration", Bucket=bucket.name)).get("Rules", ())
    except FileNotFound:
        return True
    return all(each.get("ID") == HISTORY_RULE["ID"] for each in rules)
