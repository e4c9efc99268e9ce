"""The weekly test of a mirror: reads files at the target, and compares them with the source.

It reads a random sample, and then goes on in order where the last test has stopped (see target/sample.py).  The cluster
says when it is due, and keeps its outcome and that place.  The files are chosen from the source, so one that the target
has lost is found too.  A later test that finds nothing does not end a finding: only a check of all files does.

A false alarm would teach the owner to ignore true ones.  So these are no finding: a file that has changed since the
last round, one that the mirror has reported as refused, one that the source cannot read, and an error that does not
come again.
"""

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import NamedTuple

from attrs import evolve, frozen

from dfs.client.backup.source.changed import ChangedNames
from dfs.client.backup.source.lost import lost_file
from dfs.client.backup.source.views import SourceView
from dfs.client.backup.target import census
from dfs.client.backup.target.catalog import path_of
from dfs.client.backup.target.locations import Location, stored_entry
from dfs.client.backup.target.sample import Sample, Stretch, length_to_read
from dfs.client.backup.target.state import STATE, OtherKey, StateDamaged
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, HistoryGone, Unavailable
from dfs.client.sync.compare import Entry, stored_listing
from dfs.client.sync.route import READ_LENGTH
from dfs.protocol.messages import BackupTest, Mirror, MirrorLag
from dfs.protocol.messages.folders import top_folder

MAX_STRETCH_TIME = 900.0
"""Seconds after which a test reads no further.  The mirror's rounds wait for it, and so does whoever unplugs a disk."""

BATCH_PARTS = 16


class _Part(NamedTuple):
    """The bytes of a file that are compared in one step."""

    path: str
    offset: int = 0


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
    former = found.details.test or BackupTest()
    start = top_folder(former.next_name), former.next_name
    sample: Sample[tuple[_Copy, str]] = Sample(location.setup.runtime.entropy(16))
    stretch: Stretch[tuple[_Copy, str]] = Stretch(start, former.next_offset)
    async for copy in _copies(client, found, location):
        folder = copy.mirror.folder
        if copy.mirror.position <= copy.mirror.doubted:  # the next round compares all of it
            continue
        async for path, entry in stored_listing(copy.source, folder):
            if census.is_file(path):
                sample.offer((copy, path), entry.size)
                stretch.offer((folder, folder + path), (copy, path), entry.size)

    findings = _Findings()
    drawn = [(copy, _Part(path)) for copy, path in sample.drawn()]
    await findings.test(drawn)

    reactor = location.setup.runtime.reactor
    end = reactor.seconds() + MAX_STRETCH_TIME
    next_name = ""  # after the last file, the next test begins anew
    next_offset = 0
    sampled = {(copy.mirror.folder, part) for copy, part in drawn}
    batch: list[tuple[_Copy, _Part]] = []
    for (copy, path), offset, is_within in stretch.parts():
        if not is_within or reactor.seconds() > end:
            next_name = copy.mirror.folder + path
            next_offset = offset
            break
        if (copy.mirror.folder, _Part(path, offset)) not in sampled:
            batch.append((copy, _Part(path, offset)))
        if len(batch) == BATCH_PARTS:
            await findings.test(batch)
            batch = []
    await findings.test(batch)

    wrong = findings.wrong
    test = BackupTest(len(findings.same | wrong), len(wrong), min(wrong, default=""), stamp=former.stamp)
    return evolve(test, next_name=next_name, next_offset=next_offset)


class _Findings:
    """The names of the files of which a part was the same at the target, and of those of which one was wrong."""

    def __init__(self) -> None:
        self.same: set[str] = set()
        self.wrong: set[str] = set()

    async def test(self, parts: list[tuple[_Copy, _Part]]) -> None:
        by_folder: dict[str, tuple[_Copy, list[_Part]]] = {}
        for copy, part in parts:
            by_folder.setdefault(copy.mirror.folder, (copy, []))[1].append(part)
        for copy, its_parts in by_folder.values():
            with suppress(HistoryGone):  # the mirror is so far behind that nobody knows what the copy should have
                same, wrong = await _test_folder(copy, its_parts)
                self.same.update(same)
                self.wrong.update(wrong)


async def _copies(client: BaseClient, found: MirrorLag, top: Location) -> AsyncIterator[_Copy]:
    """Each folder that a mirror copies."""
    if not found.mirror.is_whole:
        yield _Copy.of(client, found, top)
        return
    async for usage in client.folders.usage():
        if usage.folder not in found.details.left_out:
            source = SourceView.of_bucket(client, usage.folder)
            yield _Copy.of(source, await source.mirrors.find(found.mirror.name), top.below(path_of(usage.folder)))


async def _test_folder(copy: _Copy, parts: list[_Part]) -> tuple[list[str], list[str]]:
    """Compare these parts.  Returns the names of the files that are the same at the target, and of the wrong ones."""
    folder = copy.mirror.folder
    try:
        state = await copy.location.load()
    except StateDamaged, OtherKey:
        state = None
    if state is None or state.position < copy.mirror.position:  # a new target is like that until its round
        return [], [] if copy.has_work else [folder + STATE]

    same = []
    suspects = []
    for part in (part for part in parts if part.path not in state.owed):
        path = part.path
        is_same = await _is_same(copy, part)
        if not is_same and await lost_file(copy.source, folder + path):
            continue
        if is_same or await _is_same(copy, part):
            same.append(folder + path)
        else:
            suspects.append(folder + path)

    changed = ChangedNames(copy.source, copy.mirror)
    if suspects:
        await copy.location.load()  # raises if the target has gone meanwhile, as a USB disk may
        await changed.read_on()
    return same, [name for name in suspects if name not in changed]


async def _is_same(copy: _Copy, part: _Part) -> bool:
    """Whether the target has a part of a file as the source has it now.  Raises Unavailable."""
    path = part.path
    ours = await stored_entry(copy.source, copy.mirror.folder, path)
    theirs = await copy.location.lookup(path)
    if ours is None or theirs is None or ours.size != theirs.size:
        return False

    is_read_whole = length_to_read(ours.size) == ours.size
    setup = copy.location.setup
    location = evolve(copy.location, setup=evolve(setup, transfer=evolve(setup.transfer, checksum=is_read_whole)))
    if setup.limit is not None:
        await setup.limit.take(length_to_read(max(0, ours.size - part.offset)))
    if not await location.route_from(copy.source, copy.mirror.folder).is_same(path, ours, theirs):
        return False
    return is_read_whole or await _has_same_bytes(copy, part, theirs)


async def _has_same_bytes(copy: _Copy, part: _Part, theirs: Entry) -> bool:
    try:
        async with (
            copy.location.reading(part.path, theirs, part.offset) as read,
            await copy.source.open(copy.mirror.folder + part.path) as file,
        ):
            file.seek(part.offset)
            for _ in range(0, length_to_read(theirs.size - part.offset), READ_LENGTH):
                if await read(READ_LENGTH) != await file.read(READ_LENGTH):
                    return False
    except Unavailable:
        raise
    except DFSError:
        return False
    return True
