"""The weekly test of a mirror: reads a sample of files at the target, and compares them with the source.

The cluster says when it is due, and keeps its outcome.  The sample is drawn from the source, so a file that the target
has lost is found too.  Another sample that finds nothing does not end a finding: only a check of all files does.

A false alarm would teach the owner to ignore true ones.  So these are no finding: a file that has changed since the
last round, one that the mirror has reported as refused, one that the source cannot read, and an error that does not
come again.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress

from attrs import evolve, frozen

from dfs.client.backup.source.changed import ChangedNames
from dfs.client.backup.source.lost import lost_file
from dfs.client.backup.source.views import SourceView
from dfs.client.backup.target import census
from dfs.client.backup.target.catalog import path_of
from dfs.client.backup.target.locations import Location, stored_entry
from dfs.client.backup.target.sample import Sample, length_to_read
from dfs.client.backup.target.state import STATE, OtherKey, StateDamaged
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, HistoryGone, Unavailable
from dfs.client.sync.compare import Entry, stored_listing
from dfs.client.sync.route import READ_LENGTH
from dfs.protocol.messages import BackupTest, Mirror, MirrorLag


@frozen
class _Copy:
    """One mirrored folder and its copy.  With ``has_work``, a round is due or under way."""

    source: BaseClient
    mirror: Mirror
    location: Location
    has_work: bool

    @classmethod
    def of(cls, source: BaseClient, found: MirrorLag, location: Location) -> _Copy:
        return cls(source, found.mirror, location, found.lag_ms is not None or found.mirror.round > 0)


async def spot_check(client: BaseClient, found: MirrorLag, location: Location) -> BackupTest:
    """Test a mirror's copy.  It changes nothing.  Raises DFSError."""
    sample: Sample[tuple[_Copy, str]] = Sample(location.setup.runtime.entropy(16))
    async for copy in _copies(client, found, location):
        if copy.mirror.position <= copy.mirror.doubted:  # the next round compares all of it
            continue
        async for path, entry in stored_listing(copy.source, copy.mirror.folder):
            if census.is_file(path):
                sample.offer((copy, path), entry.size)

    by_folder: dict[str, tuple[_Copy, list[str]]] = {}
    for copy, path in sample.drawn():
        by_folder.setdefault(copy.mirror.folder, (copy, []))[1].append(path)

    files = 0
    wrong = []
    for copy, paths in by_folder.values():
        with suppress(HistoryGone):  # the mirror is so far behind that nobody knows what the copy should have
            compared, names = await _test_folder(copy, paths)
            files += compared
            wrong += names
    former = found.details.test or BackupTest()
    return BackupTest(files, len(wrong), min(wrong, default=""), stamp=former.stamp)


async def _copies(client: BaseClient, found: MirrorLag, top: Location) -> AsyncIterator[_Copy]:
    """Each folder that a mirror copies."""
    if not found.mirror.is_whole:
        yield _Copy.of(client, found, top)
        return
    async for usage in client.folders.usage():
        if usage.folder not in found.details.left_out:
            source = SourceView.of_bucket(client, usage.folder)
            yield _Copy.of(source, await source.mirrors.find(found.mirror.name), top.below(path_of(usage.folder)))


async def _test_folder(copy: _Copy, paths: list[str]) -> tuple[int, list[str]]:
    """Compare these files.  Returns how many were judged, and the names of those that are wrong at the target."""
    folder = copy.mirror.folder
    try:
        state = await copy.location.load()
    except (StateDamaged, OtherKey):
        state = None
    if state is None or state.position < copy.mirror.position:  # a new target is like that until its round
        return (0, []) if copy.has_work else (1, [folder + STATE])

    same = 0
    suspects = []
    for path in (path for path in paths if path not in state.owed):
        is_same = await _is_same(copy, path)
        if not is_same and await lost_file(copy.source, folder + path):
            continue
        if is_same or await _is_same(copy, path):
            same += 1
        else:
            suspects.append(folder + path)

    changed = ChangedNames(copy.source, copy.mirror)
    if suspects:
        await copy.location.load()  # raises if the target has gone meanwhile, as a USB disk may
        await changed.read_on()
    wrong = [name for name in suspects if name not in changed]
    return same + len(wrong), wrong


async def _is_same(copy: _Copy, path: str) -> bool:
    """Whether the target has a file as the source has it now.  Raises Unavailable."""
    ours = await stored_entry(copy.source, copy.mirror.folder, path)
    theirs = await copy.location.lookup(path)
    if ours is None or theirs is None or ours.size != theirs.size:
        return False

    is_read_whole = length_to_read(ours.size) == ours.size
    setup = copy.location.setup
    location = evolve(copy.location, setup=evolve(setup, transfer=evolve(setup.transfer, checksum=is_read_whole)))
    if setup.limit is not None:
        await setup.limit.take(length_to_read(ours.size))
    if not await location.route_from(copy.source, copy.mirror.folder).is_same(path, ours, theirs):
        return False
    return is_read_whole or await _begins_alike(copy, path, theirs)


async def _begins_alike(copy: _Copy, path: str, theirs: Entry) -> bool:
    try:
        async with (
            copy.location.reading(path, theirs) as read,
            await copy.source.open(copy.mirror.folder + path) as file,
        ):
            for _ in range(0, length_to_read(theirs.size), READ_LENGTH):
                if await read(READ_LENGTH) != await file.read(READ_LENGTH):
                    return False
    except Unavailable:
        raise
    except DFSError:
        return False
    return True
