"""Saves all settings of a bucket for a mirror of all buckets, and sets them again in a restore.

The state of each bucket has the document of settings.py, with two more keys: STORED holds the bytes of Stored, and is
missing if the bucket is gone.  NARROWED says that its public access was left out.
"""

from collections.abc import Sequence
from typing import Any

from attrs import evolve

from dfs.client.backup.source.settings import NotApplied, as_document
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, FileExists
from dfs.client.sync import bucket_settings as table
from dfs.client.sync.bucket_settings import SETTINGS, BucketSetting, CannotSet, Stored
from dfs.codec.compile import Codec, Malformed, UnknownVersion
from dfs.protocol import messages as m
from dfs.protocol.messages.permits import MAX_STATEMENTS
from dfs.protocol.messages.public import PublicBlock

STORED = "stored"
NARROWED = "narrowed"
STORED_CODEC = Codec(Stored, version=1)

PUBLIC_ROWS = (table.POLICY, table.ACL, table.BLOCK)
FIRST_ROWS = tuple(row for row in SETTINGS if not row.is_set_last and row not in PUBLIC_ROWS)
LAST_ROWS = (*(row for row in SETTINGS if row.is_set_last), *PUBLIC_ROWS)
RISKY_ROWS = (table.LIFECYCLE, table.POLICY, table.ACL)  # they show or delete files


def document_of(stored: Stored, folder: str) -> dict[str, Any]:
    return as_document(stored, folder) | {STORED: STORED_CODEC.encode(stored).hex()}


def stored_in(document: dict[str, Any]) -> Stored | None:
    """The settings in a state, or None if it has none.  Raises BadRequest."""
    if STORED not in document:
        return None
    try:
        return STORED_CODEC.decode(bytes.fromhex(document[STORED]))
    except (Malformed, UnknownVersion, TypeError, ValueError) as error:
        hint = "if a newer dfs wrote them, upgrade; `dfs mirror restore` fetches one bucket without them"
        raise BadRequest("the settings in its copy cannot be read", hint) from error


def for_mixed_copy(former: Stored, present: Stored, folder: str) -> dict[str, Any]:
    """The settings to save for a copy that may hold files from the times of both ``former`` and ``present``, such as
    the files of a bucket that was deleted and those of a new one of its name.  No file may come back less protected
    than it was.
    """
    settings = present.settings
    if former.settings.locking is not None and settings.locking is None:
        settings = evolve(settings, locking=former.settings.locking, versioning=m.Versioning.ENABLED)

    before = former.settings.public
    now = settings.public
    if evolve(before, policy=evolve(before.policy, tied=now.policy.tied, unclear=now.policy.unclear)) == now:
        return document_of(evolve(present, settings=settings), folder)
    denials = dict.fromkeys((*now.policy.denials, *before.policy.denials))
    binds_keys = bool(denials) and (now.policy.binds_keys or before.policy.binds_keys)
    policy = m.PublicPolicy(statements=tuple(denials)[:MAX_STATEMENTS], binds_keys=binds_keys)
    private = m.Public(policy, block=now.block)
    narrowed = document_of(evolve(present, settings=evolve(settings, public=private)), folder)
    return narrowed | {NARROWED: bool(now.rules(folder))}


def closed(saved: Stored) -> Stored:
    """These settings without those that open the bucket or tell others of its files.  The denials stay."""
    public = saved.settings.public
    private = m.Public(public.policy.only_denials(), block=public.block)
    return evolve(saved, settings=evolve(saved.settings, public=private), notifications=())


async def set_first(client: BaseClient, folder: str, saved: Stored) -> NotApplied:
    """Give a restored bucket the settings that must hold before its first file arrives.  Raises DFSError."""
    own = await Stored.read(client, folder)
    public = saved.settings.public
    own_public = own.settings.public
    own_policy = table.POLICY.get(own)
    denials = public.policy.only_denials()
    if table.POLICY.get(saved) and own_policy not in (None, table.POLICY.get(saved), table.granted_by(denials)):
        raise FileExists("a bucket of this name has another policy", "remove that policy, and restore again")

    # A policy may be stored that a block keeps out of force.  It must not be in force for a moment.
    if in_force := public.block & (PublicBlock.ACLS | PublicBlock.POLICIES) & ~own_public.block:
        await client.users.set_public_block(folder, own_public.block | in_force)
    # Denials limit what is public from the first file.  They bind keys only at the end, or they would stop the restore.
    if denials.statements and own_policy is None:
        await client.users.set_public_policy(folder, evolve(denials, binds_keys=False))
    # The default lock comes last, or each file would get a new one in place of its own.
    if saved.settings.locking is not None and own.settings.locking is None:
        await client.versions.enable(folder)
        await client.versions.set_locking(folder, m.Locking(longest_ms=saved.settings.locking.longest_ms))
        own = await Stored.read(client, folder)
    return await _set_rows(client, folder, saved, own, FIRST_ROWS)


def _with_ties(policy: m.PublicPolicy) -> m.PublicPolicy:
    """A saved policy as it is restored.  The rules of a backup of 0.8.0 count as those of `dfs public`."""
    return policy.with_ties([rule.prefix for rule in policy.rules], ()) if policy.predates_ties else policy


async def set_last(
    client: BaseClient, folder: str, saved: Stored, left_out: Sequence[BucketSetting] = ()
) -> NotApplied:
    """Give a restored bucket the settings that would have acted on the files as they arrived, and then its public
    access.  Raises DFSError.
    """
    rows = [row for row in LAST_ROWS if row not in left_out]
    return await _set_rows(client, folder, saved, await Stored.read(client, folder), rows)


async def risky_rows(client: BaseClient, folder: str, saved: Stored) -> list[BucketSetting]:
    """The settings that :func:`set_last` would give the bucket, and that show or delete its files."""
    own = await Stored.read(client, folder)
    differing = (row for row in RISKY_ROWS if row.get(saved) not in (None, row.get(own)))
    return [row for row in differing if not _is_own(row, row.get(own))]


async def _set_rows(
    client: BaseClient, folder: str, saved: Stored, own: Stored, rows: Sequence[BucketSetting]
) -> NotApplied:
    rest = NotApplied()
    for row in rows:
        wanted = row.get(saved)
        present = row.get(own)
        is_there = wanted == present
        if row is table.POLICY and saved.settings.public.policy.binds_keys:
            is_there &= own.settings.public.policy.binds_keys
        if wanted is None or is_there or (row is table.REDUNDANCY and wanted.automatic):
            continue
        if _is_own(row, present):
            rest.own.append(row.title)
            continue
        assert row.set is not None
        try:
            if row is table.POLICY:  # with its text
                await client.users.set_public_policy(folder, _with_ties(saved.settings.public.policy))
            elif row is table.BLOCK:  # what is blocked already stays so
                await row.set(client, folder, wanted | (present or 0))
            else:
                await row.set(client, folder, wanted)
        except CannotSet:
            rest.left.append(row.title)
    return rest


def _is_own(row: BucketSetting, present: Any) -> bool:
    """Whether an admin has given the new bucket this value, and not an earlier step of the restore or `dfs serve`."""
    if present is None or row in (table.POLICY, table.BLOCK):  # set_first has refused another policy
        return False
    if row is table.LOCKING:
        return bool(present.mode)
    return not (row is table.REDUNDANCY and present.automatic)
