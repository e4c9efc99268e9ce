"""Deletes the leftovers of a mirror's copy (see leftovers.py), once the owner has seen them.

This is the only delete at a target that goes by a listing.  So it asks first, and it needs ``force`` where a copy would
lose more than half of its files.  It leaves alone what a later round will delete or hold back.

A repository has no leftovers, and repository/prune_command.py prunes it.
"""

from collections.abc import AsyncIterator, Awaitable, Callable

from dfs.client.backup.options import Setup
from dfs.client.backup.repository.prune_command import prune_repository
from dfs.client.backup.room import make_room
from dfs.client.backup.rounds.leftovers import Leftovers, find_leftovers
from dfs.client.backup.rounds.run import check_apart, check_owner
from dfs.client.backup.source.views import SourceView
from dfs.client.backup.target.catalog import Catalog, path_of, title_of
from dfs.client.backup.target.census import is_file
from dfs.client.backup.target.descent import check_descent
from dfs.client.backup.target.keys import with_key_of
from dfs.client.backup.target.locations import Location, directory_of, open_location, stored_entry
from dfs.client.backup.target.removable import check_turn
from dfs.client.backup.target.state import OWN_FILES, State
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileNotFound, HistoryGone
from dfs.client.results import Mismatch, PruneResult
from dfs.client.sync.compare import Change
from dfs.health.words import count, shell_word
from dfs.protocol.messages import Mirror, MirrorStep
from dfs.protocol.messages.mirrors import RESTORED, waiting
from dfs.runtime.concurrency import for_each
from dfs.runtime.errors import CommandFailed

type Ask = Callable[[str], Awaitable[None]]
"""Is awaited with a sentence that says what would be deleted.  It raises to prevent that."""


async def prune(
    setup: Setup, name: str, target: str, ask: Ask, bucket: str | None = None, force: bool = False
) -> PruneResult:
    """Delete the files at a mirror's target that its source lacks.  The observer is told each of them before ``ask`` is
    called, which happens once for each bucket.  Raises DFSError, CommandFailed, UsageError.

    :param bucket: only in this one.  If the mirror leaves it out, its whole copy is deleted.
    :param force: also where that is most of a copy.  On a full disk, also erase the oldest days of the past (room.py).
    """
    setup, target = await setup.for_target(name, target)
    async with setup.folder_cluster() as client, open_location(await with_key_of(setup, client, name), target) as top:
        found = await client.mirrors.find(name)
        mirror = found.mirror
        await client.mirrors.move(mirror, 0, MirrorStep.REPORT)  # may this user run it?
        cluster = await _check_target(setup, client, mirror, top)
        if found.details.is_repository:
            return await prune_repository(client, cluster, name, top, ask, bucket, force)

        state = await _own_state(client, cluster, mirror, top)
        folders = Catalog.of(state, top.title).buckets if mirror.is_whole else [mirror.folder]
        if bucket is not None and bucket not in folders:
            raise FileNotFound(f"{top.title} has no copy of {title_of(bucket)}", "check the name")

        left_out = found.details.left_out
        deleted = left = freed = 0

        def copy_of(folder: str) -> tuple[BaseClient, str, Location]:
            if mirror.is_whole:
                return SourceView.of_bucket(client, folder), folder, top.below(path_of(folder))
            return client, folder, top

        for folder in folders if bucket is None else [bucket]:
            source, _, location = copy_of(folder)
            if folder not in left_out:
                done = await _prune_folder(source, name, location, ask, force)
            elif bucket is not None:
                done = await _delete_copy(source, folder, location, ask, force)
            else:
                continue
            deleted += done.deleted
            left += done.left
        if bucket in left_out and not left:  # only a round changes the catalog
            await client.mirrors.move(mirror, 0, MirrorStep.DOUBT)
        if force and (disk := directory_of(top)):
            freed = await make_room(disk, [copy_of(each) for each in folders if each not in left_out], ask)
    return PruneResult(deleted, left, freed)


async def _check_target(setup: Setup, client: BaseClient, mirror: Mirror, top: Location) -> str:
    """Raises CommandFailed unless the mirror may go on, and its own disk is there.  Returns the id of the cluster."""
    if mirror.doubted == RESTORED:
        raise CommandFailed((refusal := waiting(mirror.name)).message, refusal.hint)
    cluster, _ = await check_apart(client, mirror, top, setup.observer)
    await check_turn(top, client, mirror.name)
    if disk := directory_of(top):
        disk.mirror_name = mirror.name
    return cluster


async def _own_state(client: BaseClient, cluster: str, mirror: Mirror, top: Location) -> State:
    """The state at the target.  Raises CommandFailed unless the mirror has copied everything there."""
    if (state := await top.load()) is None:
        raise FileNotFound(f"no mirror has written to {top.title}", "check the target")
    check_owner(state, cluster, mirror, top)
    if not mirror.position or state.added != mirror.added:
        raise CommandFailed(f"the mirror {mirror.name} has not finished its first copy", "see `dfs mirror list`")
    await check_descent(client, mirror.name, state)
    return state


async def _prune_folder(source: BaseClient, name: str, location: Location, ask: Ask, force: bool) -> PruneResult:
    setup = location.setup
    mirror = (await source.mirrors.find(name)).mirror
    folder = mirror.folder
    state = await location.load()
    if state is None or state.is_promoted:
        return PruneResult(0, 0)

    route = (await location.fenced(state)).route_from(source, folder)
    found = await find_leftovers(route, source, folder, location)
    for path in state.owed:  # it may be the former name of a file that the target has refused
        found.discard(path)
    if obstacle := await _discard_pending(source, mirror, found):
        setup.observer.failed(title_of(folder), obstacle)
        return PruneResult(0, found.files)
    if not found.entries:
        return PruneResult(0, 0)

    share = f"{found.files} of the {count(found.files + found.shared, 'file')} in {location.title}"
    if found.files > found.shared and not force:
        flags = f"--bucket {shell_word(folder or '/')} --force"
        hint = f"restore them if you miss them; to delete them, add {flags}"
        setup.observer.failed(title_of(folder), DFSError(f"the source lacks {share}, so they stay", hint))
        return PruneResult(0, found.files)

    for path, entry in found.entries.items():
        setup.observer.differs(Mismatch("extra", folder + path, entry.size))
    await ask(f"this deletes {share}, which the source lacks")

    async def paths() -> AsyncIterator[str]:
        for path in list(found.entries):
            yield path

    async def delete(path: str) -> None:
        if await stored_entry(source, folder, path) is None:  # the question may have been open for long
            await route.remove(Change("delete", path, found.entries[path]))
        found.discard(path)

    before = found.files
    try:
        await for_each(setup.runtime.reactor, paths(), delete, route.removals_at_once)
    finally:
        # A round may have written one of these names just before.  And a round takes an emptied bucket off the catalog.
        await source.mirrors.move(mirror, 0, MirrorStep.DOUBT)
    return PruneResult(before - found.files, found.files)


async def _delete_copy(source: BaseClient, folder: str, location: Location, ask: Ask, force: bool) -> PruneResult:
    """Delete the copy of a bucket that the mirror leaves out.  The mirror's next round takes it off the catalog."""
    setup = location.setup
    state = await location.load()
    if state is None or state.is_promoted:
        return PruneResult(0, 0)

    async def copies() -> AsyncIterator[Change]:
        async for path, entry in location.listing():
            if path not in OWN_FILES:
                yield Change("delete", path, entry)

    files = 0
    async for each in copies():
        files += is_file(each.path)
    if not force:
        hint = "to delete them, add --force"
        setup.observer.failed(
            title_of(folder), DFSError(f"it is left out, and its copy has {count(files, 'file')}", hint)
        )
        return PruneResult(0, files)

    await ask(f"this deletes all {count(files, 'file')} in {location.title}, the copy of a bucket that is left out")
    route = (await location.fenced(state)).route_from(source, folder)

    async def delete(change: Change) -> None:
        await route.remove(change)

    await for_each(setup.runtime.reactor, copies(), delete, route.removals_at_once)
    return PruneResult(files, 0)


async def _discard_pending(source: BaseClient, mirror: Mirror, found: Leftovers) -> DFSError | None:
    """Take the names that have changed since the last round out of ``found``.  Returns an error if they are not known.

    A mirror of all buckets has no position in a bucket that the source lacks, and nothing is pending there.
    """
    unknown = DFSError("the mirror has not caught up here", "let it finish a round first")
    if not found.entries or not mirror.position:
        return unknown if found.entries and (mirror.round or found.shared) else None
    after = mirror.position
    while True:
        try:
            page = await source.history.changes(mirror.folder, after)
        except HistoryGone:
            return unknown
        for each in page.changes:
            found.discard(each.name.removeprefix(mirror.folder))
        if not page.more:
            return None
        after = page.position
