"""A snapshot of a repository as a location from which the restores read.

It answers as the copy of a mirror of all buckets does: a state with a catalog at the top, and below it one folder for
each bucket.  So there is one set of restores for every kind of backup.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from attrs import evolve, field, frozen

from dfs.client.backup.options import Setup
from dfs.client.backup.repository.manifest import Manifest
from dfs.client.backup.repository.nodes import BackedUpFile
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.trees import TreeReader
from dfs.client.backup.restore.from_snapshot import FromSnapshot
from dfs.client.backup.restore.pieces import TRY_EARLIER, Blobs, SnapshotEntry, file_of, reading
from dfs.client.backup.source.lost import Read
from dfs.client.backup.target.catalog import path_of, title_of
from dfs.client.backup.target.locations import BucketLocation, Location, OpenFile, Site
from dfs.client.backup.target.state import State
from dfs.client.base import BaseClient
from dfs.client.errors import ChunkUnreadable
from dfs.client.sync.compare import Entry, Listing
from dfs.client.sync.route import FlatRoute
from dfs.health.words import count


@frozen
class Gap(Entry):
    """Stands in a listing for the ``files`` of a folder whose tree cannot be read."""

    files: int = 0


@frozen
class SnapshotLocation:
    """A snapshot, one bucket in it, or a part of that.  It has the calls with which a FolderLocation is read.

    :ivar place: where the repository lies.
    :ivar folder: the bucket, or None at the top.
    :ivar inside: how the paths of the part begin.
    """

    place: BucketLocation
    title: str
    snapshot: Snapshot
    manifest: Manifest = field(eq=False)
    blobs: Blobs = field(eq=False)
    tree: TreeReader = field(eq=False)
    folder: str | None = None
    inside: str = ""

    is_past = True

    @property
    def setup(self) -> Setup:
        return self.place.setup

    @property
    def _prefix(self) -> str:
        assert self.folder is not None
        return self.folder + self.inside

    def below(self, path: str) -> SnapshotLocation:
        """The bucket that has this path in an address."""
        folders = {path_of(folder): folder for folder in ("", *self.manifest.buckets)}
        return evolve(self, title=self.title + path, folder=folders.get(path, path))

    def within(self, path: str) -> SnapshotLocation:
        return evolve(self, title=self.title + path, inside=self.inside + path)

    async def site(self) -> Site:
        return await self.place.site()

    async def load(self) -> State | None:
        """The state that a mirror's copy would have.  That of a partial snapshot has no position, and so no time."""
        manifest = self.manifest
        if self.folder is None:
            state = manifest.top_state()
        elif self.folder in manifest.catalog.buckets:
            marker = await self.tree.look_up(self.folder) if self.folder else None
            state = evolve(manifest.state_of(self.folder), files=0, marker=_saved_marker(marker))
        else:
            return None
        if self.snapshot.is_partial or not state.position_ms:
            return evolve(state, position=0, position_ms=0, saved_ms=manifest.begun_ms)
        return state

    async def listing(self) -> Listing:
        """List the files.  A folder that cannot be read is told to the observer, and listed as a Gap."""
        prefix = self._prefix
        gaps: list[tuple[str, Entry]] = []
        async for key, file in self.tree.walk(prefix, "", self._on_damage(gaps.append), is_deep=bool(self.folder)):
            while gaps:
                yield gaps.pop()
            yield key.removeprefix(prefix), SnapshotEntry.of(file)
        for gap in gaps:
            yield gap

    def _on_damage(self, note: Callable[[tuple[str, Entry]], None]) -> Callable[[str, int], None]:
        def on_damage(folder: str, files: int) -> None:
            message = f"the backup's list of this folder is damaged, which hides {count(files, 'file')}"
            self.setup.observer.failed(title_of(folder), ChunkUnreadable(message, TRY_EARLIER))
            is_inside = folder.startswith(self._prefix)
            note((folder.removeprefix(self._prefix), Gap(files=max(1, files if is_inside else 0))))

        return on_damage

    async def lookup(self, path: str) -> Entry | None:
        file = await self.tree.look_up(self._prefix + path)
        return SnapshotEntry.of(file) if file else None

    @asynccontextmanager
    async def reading(self, path: str, listed: Entry, offset: int = 0) -> AsyncIterator[Read]:
        async with reading(self.blobs, listed, offset) as read:
            yield read

    @asynccontextmanager
    async def opened(self, path: str, listed: Entry) -> AsyncIterator[OpenFile]:
        async with reading(self.blobs, listed) as read:
            yield OpenFile(read, listed.size, file_of(listed).properties)

    def route_to(self, client: BaseClient, prefix: str) -> FlatRoute:
        use = self.setup
        return FromSnapshot(client, use.transfer, use.runtime, prefix, self.blobs, budget=use.route_budget())


type Readable = Location | SnapshotLocation
"""A location from which a restore can read."""


def _saved_marker(marker: BackedUpFile | None) -> dict[str, Any]:
    """The marker of a bucket as a state holds it.  One that has bytes is listed as a file."""
    if marker is None or marker.size:
        return {}
    properties = marker.properties
    own = {each.key: each.value for each in properties.own}
    saved = {"time": properties.modified_ns, "mode": properties.mode, "type": properties.content_type, "own": own}
    return saved | {"uploaded": marker.identity.uploaded_ms}
