"""Keeps a take-over from replacing the newer files of a target by older ones.

A cluster has no lineage in common with the one whose backup it was restored from.  So a restore notes in the cluster
up to which time each bucket has the former cluster's changes, and a take-over compares that with the target.  If the
target may be newer, the mirror waits for an admin, as it does when its source was put back (descent.py).
"""

import hashlib
from collections.abc import AsyncIterator, Collection, Iterable
from contextlib import suppress

from dfs.client.backup.target.catalog import Catalog, path_of, title_of
from dfs.client.backup.target.locations import Location
from dfs.client.backup.target.state import IsRepository, State
from dfs.client.base import BaseClient
from dfs.client.errors import PermissionDenied
from dfs.client.past.times import show_time
from dfs.client.sync.compare import stored_listing
from dfs.protocol.messages import ALL_BUCKETS, Mirror, MirrorStep
from dfs.protocol.messages.mirrors import waiting
from dfs.runtime.concurrency import next_or
from dfs.runtime.errors import CommandFailed

NOTE = "as of "  # and the id of the former cluster, and a hash of a bucket's name


def _subject(state: State, folder: str) -> str:
    return f"{state.cluster} {hashlib.sha256(ascii(folder).encode()).hexdigest()}"


def _newest_ms(state: State) -> int:
    """No file of a copy is newer than this.  An unfinished round saved the state when it began."""
    return max(state.position_ms, state.saved_ms if state.is_torn or not state.position else 0)


async def note_restored(client: BaseClient, folder: str, state: State, time_ms: int) -> None:
    """Note that ``folder`` has got all files of a copy, whose time is ``time_ms``."""
    with suppress(PermissionDenied):  # only admins keep notes, and without one a take-over waits
        await client.users.set_import_note(NOTE + _subject(state, folder), str(max(time_ms, _newest_ms(state))))


async def check_not_newer(client: BaseClient, cluster: str, mirror: Mirror, location: Location) -> None:
    """Check that a target which is taken over has nothing newer than the source.  If it may have, this makes the mirror
    wait and raises CommandFailed.

    :param cluster: the id of the source.
    """
    await _check_no_repository(location)
    if not mirror.is_confirmed_anew:
        copies = [each async for each in _copies(mirror, location)]
        await check_copies_not_newer(client, cluster, mirror, location.title, copies)


async def _check_no_repository(location: Location) -> None:
    """Raises IsRepository if a mirror would take a repository over, whose files it would hold for leftovers."""
    stored = location.setup.stored
    try:
        if not (stored and stored.is_repository):
            await location.load()
    except IsRepository:
        raise
    except CommandFailed:  # a take-over replaces a state that is damaged, or has another key
        return


async def check_copies_not_newer(
    client: BaseClient,
    cluster: str,
    mirror: Mirror,
    title: str,
    copies: Iterable[tuple[str, State]],
    needed: Collection[str] = (),
) -> None:
    """The same for the target ``title``, which has copies of these folders with these states.

    :param needed: the folders that count even if the source has no file in them.  A mirror holds such deletes back, but
        the next snapshot of a repository would lack those files.
    """
    if mirror.is_confirmed_anew:
        return
    notes: dict[str, str] = {}
    with suppress(PermissionDenied):
        notes = await client.users.import_notes(NOTE)

    for folder, state in copies:
        if state.cluster == cluster or state.is_promoted:  # no restore lies between the source and such a copy
            continue
        restored_ms = int(notes.get(_subject(state, folder), 0))
        if _newest_ms(state) > restored_ms and (folder in needed or await _has_files(client, folder)):
            ours = f"was restored as of {show_time(restored_ms)}" if restored_ms else "has no complete restore of it"
            theirs = f"{title} has {title_of(folder)} as of {show_time(_newest_ms(state))}"
            await client.mirrors.move(mirror, 0, MirrorStep.WAIT)
            raise CommandFailed(f"{theirs}, and this cluster {ours}, so the take-over waits", waiting(mirror.name).hint)


async def _has_files(client: BaseClient, folder: str) -> bool:
    return await next_or(stored_listing(client, folder), None) is not None


async def _copies(mirror: Mirror, location: Location) -> AsyncIterator[tuple[str, State]]:
    """The folders of the source that would overwrite a copy at the target, each with the state of that copy."""
    top = await _readable_state(location)
    if top is None or (top.folder == ALL_BUCKETS) != mirror.is_whole:
        return
    if not mirror.is_whole:
        yield mirror.folder, top
        return
    for folder in Catalog.of(top, location.title).buckets:
        if state := await _readable_state(location.below(path_of(folder))):
            yield folder, state


async def _readable_state(location: Location) -> State | None:
    """The state of a copy.  One that is damaged or under another key has no time, and the round decides about it."""
    try:
        return await location.load()
    except CommandFailed:
        return None
