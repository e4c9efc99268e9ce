"""Tests a target before it is stored: that it answers, takes the keys, allows all that a mirror does, and is not the
mirrored cluster itself.  It also finds out whose copy lies there and for how long the target keeps history, and gives a
new bucket one.

Each test of a bucket writes an object with a name of its own.  A shared name would fail even tests that do not overlap:
B2 may put a write before the delete that another process has made of that key within the last second.
"""

import re
from contextlib import suppress
from urllib.parse import urlsplit

from attrs import evolve

from dfs.client.backup.options import Setup
from dfs.client.backup.repository.errors import WrongKey
from dfs.client.backup.repository.opening import backend_of
from dfs.client.backup.repository.owner import Holding, holding_of
from dfs.client.backup.rounds.run import cut_text
from dfs.client.backup.target import removable
from dfs.client.backup.target.bucket_history import PROBE_PREFIX, history_of
from dfs.client.backup.target.catalog import Catalog, owner_of
from dfs.client.backup.target.locations import BucketLocation, Location, directory_of, open_location
from dfs.client.backup.target.state import IsRepository, NotEncrypted, StateDamaged, StateEncrypted, wrong_key
from dfs.client.errors import BadRequest, DFSError, FileNotFound, Unavailable
from dfs.client.sync.bucket import Bucket, key_of
from dfs.protocol.messages import ALL_BUCKETS, MirrorTarget, Refusal, TargetVerdict
from dfs.protocol.security.backup_keys import key_id_in
from dfs.runtime.concurrency import gather
from dfs.runtime.errors import CommandFailed, UsageError

ABANDONED_AFTER = 300  # seconds after which no test reads its object any more
LISTED_NAMES = 12
PAGE_NAMES = 3
PART = 8, 16  # an offset and a length within that object
PATIENCE = 8.0  # seconds; somebody waits for the answer


async def probe(setup: Setup, prepares: bool) -> TargetVerdict:
    """Test the stored target of this setup.  A failure is told in the verdict.

    :param prepares: the target is about to be stored.  Otherwise nothing stays behind there.
    """
    target = setup.stored
    assert target is not None
    setup = evolve(setup, transfer=evolve(setup.transfer, patience=PATIENCE, waits_for_line=False))
    try:
        return await (
            _probe_folder(setup, target, prepares) if target.is_folder else _probe_bucket(setup, target, prepares)
        )
    except NotEncrypted:
        hint = "choose an empty target, or add --no-encrypt to go on with this one"
        return _refused(BadRequest.code, f"{target.address} holds a backup that is not encrypted", hint)
    except StateEncrypted, IsRepository:
        hint = "choose an empty target, or encrypt with the key that you saved for it; --backup-key names its file"
        return _refused(BadRequest.code, f"{target.address} holds an encrypted backup", hint)
    except DFSError as error:
        return _refused(error.code or Unavailable.code, error.message, error.hint)
    except (CommandFailed, UsageError) as error:
        return _refused(BadRequest.code, str(error), error.hint)


def _refused(code: int, message: str, hint: str) -> TargetVerdict:
    return TargetVerdict(Refusal(code, cut_text(message), cut_text(hint)))


async def _holding(location: Location, target: MirrorTarget) -> Holding:
    """What the target holds.  Raises BadRequest if a mirror would have to write into a repository."""
    try:
        holding = await holding_of(location)
    except WrongKey:
        raise wrong_key(location.title) from None
    if holding.is_repository and not target.is_repository:
        hint = "choose an empty target. To go on with that backup, use `dfs mirror add` with its backup key"
        raise BadRequest(f"{target.address} holds a backup in a newer format than this mirror has", hint)
    return holding


def _with_copy(verdict: TargetVerdict, holding: Holding, target: MirrorTarget) -> TargetVerdict:
    """Add whose copy lies at the target, in which format, and which key opens its users."""
    if (state := holding.state) is None:
        return verdict
    verdict = evolve(verdict, is_encrypted_mirror=target.is_encrypted and not holding.is_repository)
    key_id = b""
    if state.folder == ALL_BUCKETS:
        with suppress(StateDamaged):  # then no key opens them, and the first round says so
            key_id = key_id_in(Catalog.of(state, target.address).sealed_users)
    return evolve(verdict, owner=owner_of(state), owner_folder=state.folder, key_id=key_id)


async def _probe_folder(setup: Setup, target: MirrorTarget, prepares: bool) -> TargetVerdict:
    if target.folder_id:  # the mirror has had a disk at this folder
        await removable.check_mounted(setup, target.address)
    async with setup.folder_cluster() as client:
        was_ready, warning = await removable.prepare(setup, client, target.address, is_trial=not prepares)
    verdict = TargetVerdict(keeps_past=True, warning=cut_text(warning))
    if not (was_ready or prepares):
        return verdict
    async with open_location(setup, target.address) as location:
        directory = directory_of(location)
        assert directory is not None
        verdict = evolve(verdict, folder_id=(await directory.mark()).id)
        if (holding := await _holding(location, target)).state is None:
            return evolve(verdict, free=await directory.free_bytes())
    return _with_copy(verdict, holding, target)


async def _probe_bucket(setup: Setup, target: MirrorTarget, prepares: bool) -> TargetVerdict:
    async with open_location(setup, target.address) as location:
        assert isinstance(location, BucketLocation)
        bucket = location.bucket
        await _check_lists(bucket, target)
        async with setup.folder_cluster() as client:
            if (await location.site()).cluster == (await client.status()).cluster_id.hex()[:16]:
                raise BadRequest(f"{location.title} lies in this cluster itself", "name another cluster or service")
        holding = await _holding(location, target)

        await _delete_abandoned(bucket)  # first, so that keys which may not delete add no more
        token = setup.runtime.entropy(16).hex()
        path = PROBE_PREFIX + token
        await bucket.send("put_object", path, token.encode(), Headers={})
        read, _ = await bucket.read(path)
        part = await backend_of(location).get(path, *PART) if target.is_repository else None  # as a restore reads
        keeps_past = await bucket.has_versions(path)
        await bucket.change("delete_object", path)
        if read != token.encode() or part not in (None, read[PART[0] : sum(PART)]):
            raise BadRequest(f"{location.title} gave back other bytes than it was given", "choose another service")

        if not target.is_repository:
            await _check_order(setup, bucket)
        history = await history_of(bucket, keeps_past, may_change=prepares)
        verdict = TargetVerdict(keeps_past=history.is_kept, warning=cut_text(history.words))
        return _with_copy(verdict, holding, target)


async def _check_lists(bucket: Bucket, target: MirrorTarget) -> None:
    """List the bucket.  If the service's URL has a bucket in its path, the service takes that for reading a file."""
    try:
        async for _ in bucket.entries():
            break
    except FileNotFound as error:
        url = urlsplit(target.endpoint_url)
        if not url.path.strip("/"):
            raise
        hint = f"check the bucket's name, and give the URL without it, as in {url.scheme}://{url.netloc}"
        raise BadRequest(f"the service at {target.endpoint_url} has no bucket {bucket.name}", hint) from error


async def _check_order(setup: Setup, bucket: Bucket) -> None:
    """Raises BadRequest unless the service lists by name across pages.  A mirror's restore merges two listings."""
    folder = evolve(bucket, prefix=f"{bucket.prefix}{PROBE_PREFIX}{setup.runtime.entropy(16).hex()}/")
    paths = [f"{number:02d}" for number in range(LISTED_NAMES)]
    reactor = setup.runtime.reactor
    await gather(reactor, (folder.send("put_object", path, b"-", Headers={}) for path in paths))
    listed = [key_of(found) async for page in folder.pages(MaxKeys=PAGE_NAMES) for found in page]
    await gather(reactor, (folder.change("delete_object", path) for path in paths))
    if listed != sorted(set(listed)):
        message = f"{bucket.service.url} does not list objects in the order of their names, so a restore would fail"
        raise BadRequest(message, "choose another service, or a new encrypted backup, which needs no order")


async def _delete_abandoned(bucket: Bucket) -> None:
    """Delete the objects of earlier tests that were cut short."""
    async for token, entry in evolve(bucket, prefix=bucket.prefix + PROBE_PREFIX).listed():
        age = bucket.service.now_ms / 1000 - entry.modified_ns / 1e9
        if re.fullmatch("[0-9a-f]{32}(/[0-9]{2})?", token) and age > ABANDONED_AFTER:
            await bucket.change("delete_object", PROBE_PREFIX + token)
