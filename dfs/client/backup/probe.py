"""Tests a target before it is stored: that it answers, takes the keys, allows all that a mirror does, and is not the
mirrored cluster itself.  It also finds out whose copy lies there and whether the target keeps history, and gives a new
bucket one.

Each test of a bucket writes an object with a name of its own.  A shared name would fail even tests that do not overlap:
B2 may put a write before the delete that another process has made of that key within the last second.
"""

import re
from contextlib import suppress

from attrs import evolve

from dfs.client.backup.options import Setup
from dfs.client.backup.rounds.run import cut_text
from dfs.client.backup.target import removable
from dfs.client.backup.target.catalog import Catalog, owner_of
from dfs.client.backup.target.locations import BucketLocation, directory_of, open_location
from dfs.client.backup.target.safeguards import HISTORY_DAYS, give_history
from dfs.client.backup.target.state import NotEncrypted, State, StateDamaged, StateEncrypted
from dfs.client.errors import BadRequest, DFSError, Unavailable
from dfs.client.sync.bucket import Bucket
from dfs.protocol.messages import ALL_BUCKETS, MirrorTarget, Refusal, TargetVerdict
from dfs.protocol.security.backup_keys import key_id_in
from dfs.runtime.errors import CommandFailed, UsageError

PROBE_PREFIX = ".dfs-mirror.test-"  # 32 hexadecimal digits follow
ABANDONED_AFTER = 300  # seconds after which no test reads its object any more
GAVE_HISTORY = f"dfs has turned on the bucket's versioning. Old versions end after {HISTORY_DAYS} days."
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
    except StateEncrypted:
        hint = "choose an empty target, or encrypt with the key that you saved for it; --backup-key names its file"
        return _refused(BadRequest.code, f"{target.address} holds an encrypted backup", hint)
    except DFSError as error:
        return _refused(error.code or Unavailable.code, error.message, error.hint)
    except (CommandFailed, UsageError) as error:
        return _refused(BadRequest.code, str(error), error.hint)


def _refused(code: int, message: str, hint: str) -> TargetVerdict:
    return TargetVerdict(Refusal(code, cut_text(message), cut_text(hint)))


def _with_copy(verdict: TargetVerdict, state: State, target: MirrorTarget) -> TargetVerdict:
    """Add whose copy lies at the target, and which key opens its users."""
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
        if (state := await location.load()) is None:
            return evolve(verdict, free=await directory.free_bytes())
    return _with_copy(verdict, state, target)


async def _probe_bucket(setup: Setup, target: MirrorTarget, prepares: bool) -> TargetVerdict:
    async with open_location(setup, target.address) as location:
        assert isinstance(location, BucketLocation)
        bucket = location.bucket
        async for _ in bucket.entries():
            break
        async with setup.folder_cluster() as client:
            if (await location.site()).cluster == (await client.status()).cluster_id.hex()[:16]:
                raise BadRequest(f"{location.title} lies in this cluster itself", "name another cluster or service")
        state = await location.load()

        await _delete_abandoned(bucket)  # first, so that keys which may not delete add no more
        token = setup.runtime.entropy(16).hex()
        path = PROBE_PREFIX + token
        await bucket.send("put_object", path, token.encode(), Headers={})
        read, _ = await bucket.read(path)
        keeps_past = await bucket.has_versions(path)
        await bucket.change("delete_object", path)
        if read != token.encode():
            raise BadRequest(f"{location.title} gave back other bytes than it was given", "choose another service")

        verdict = TargetVerdict(keeps_past=keeps_past)
        if prepares and not keeps_past and await give_history(bucket):
            verdict = TargetVerdict(keeps_past=True, warning=GAVE_HISTORY)
        return _with_copy(verdict, state, target) if state else verdict


async def _delete_abandoned(bucket: Bucket) -> None:
    """Delete the objects of earlier tests that were cut short."""
    async for token, entry in evolve(bucket, prefix=bucket.prefix + PROBE_PREFIX).listed():
        age = bucket.service.now_ms / 1000 - entry.modified_ns / 1e9
        if re.fullmatch("[0-9a-f]{32}", token) and age > ABANDONED_AFTER:
            await bucket.change("delete_object", PROBE_PREFIX + token)
