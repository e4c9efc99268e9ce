"""What a round builds on: the newest snapshot, and the last whole one."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple

from attrs import evolve, frozen

from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.manifest import Manifest, SavedBucket, load_manifest
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import Repository


class Saved(NamedTuple):
    """The files and the manifest of a snapshot.  ``root`` is None for no files, and ``number`` is 0 for no snapshot."""

    number: int
    root: bytes | None
    manifest: Manifest


@frozen
class Base:
    """
    :ivar snapshots: all of the repository, oldest first.
    :ivar latest: the newest one that can be read.  A round changes its files.
    :ivar whole: the last whole one.  It is ``latest`` if there was none, or if that one was erased or cannot be read.
        A round judges its losses against this, and takes its holds over.
    :ivar is_inherited: another mirror has written ``latest``.
    """

    snapshots: tuple[Snapshot, ...]
    latest: Saved
    whole: Saved
    is_inherited: bool = False

    @property
    def is_partial(self) -> bool:
        return any(each.is_partial for each in self.snapshots if each.number == self.latest.number)

    @property
    def newest(self) -> Snapshot | None:
        return self.snapshots[-1] if self.snapshots else None

    @property
    def manifest(self) -> Manifest:
        return self.latest.manifest

    def inherited_by(self, heir: Manifest, keeps_users: bool) -> Base:
        """This base for a mirror that was added anew, or takes the repository over.  The stamps of the former one mean
        nothing to it.  So it compares all files, and its owner must confirm each hold again.

        :param keeps_users: the users may be replaced even by none, because the cluster descends from theirs.
        """

        def bucket(saved: SavedBucket) -> SavedBucket:
            return evolve(saved, stamp=0, holds=tuple(evolve(hold, stamp=heir.added) for hold in saved.holds))

        def inherit(manifest: Manifest) -> Manifest:
            if manifest.is_by_same_mirror(heir):
                return manifest
            catalog = evolve(
                manifest.catalog, are_users_inherited=manifest.catalog.are_users_inherited or not keeps_users
            )
            buckets = {folder: bucket(saved) for folder, saved in manifest.buckets.items()}
            manifest = evolve(manifest, cluster=heir.cluster, name=heir.name, added=heir.added)
            return evolve(manifest, stamp=0, source="", catalog=catalog, buckets=buckets)

        return evolve(self._with_manifests(inherit), is_inherited=not self.manifest.is_by_same_mirror(heir))

    def without_stamps(self) -> Base:
        """This base for a round that compares all files."""

        def forget(manifest: Manifest) -> Manifest:
            return evolve(manifest, buckets={key: evolve(each, stamp=0) for key, each in manifest.buckets.items()})

        return evolve(self, latest=self.latest._replace(manifest=forget(self.manifest)))

    def without_files(self) -> Base:
        """This base for a round that writes all folders anew, because one cannot be read."""

        def forget(manifest: Manifest) -> Manifest:
            buckets = {key: SavedBucket(holds=each.holds) for key, each in manifest.buckets.items()}
            catalog = evolve(manifest.catalog, buckets=[], lagging={})
            return evolve(manifest, stamp=0, time_ms=0, catalog=catalog, buckets=buckets)

        base = self._with_manifests(forget)
        return evolve(base, latest=base.latest._replace(root=None), whole=base.whole._replace(root=None))

    def _with_manifests(self, change: Callable[[Manifest], Manifest]) -> Base:
        latest, whole = (each._replace(manifest=change(each.manifest)) for each in (self.latest, self.whole))
        return evolve(self, latest=latest, whole=whole)


async def load_base(repository: Repository, blank: Manifest) -> Base:
    """Read what a round builds on.  Raises DFSError, and CommandFailed if a newer dfs has written it.

    :param blank: the manifest of a repository without snapshots.
    """
    snapshots = tuple(await repository.snapshots())
    latest = await _first_readable(repository, reversed(snapshots)) or Saved(0, None, blank)
    whole = [each for each in snapshots if not each.is_partial and each.number <= latest.number]
    if whole and whole[-1].number == latest.number:
        return Base(snapshots, latest, latest)

    found = await _first_readable(repository, reversed(whole))
    if found is None or latest.manifest.time_ms not in (0, found.manifest.time_ms):
        return Base(snapshots, latest, latest)  # an earlier whole one lacks the holds that were raised since
    return Base(snapshots, latest, found)


async def _first_readable(repository: Repository, snapshots: Iterable[Snapshot]) -> Saved | None:
    for snapshot in snapshots:
        with suppress(Damaged):  # the weekly test reports it, and an older snapshot serves as well
            return Saved(
                snapshot.number,
                snapshot.tree,
                await load_manifest(repository, repository.runtime.threads, snapshot.tree),
            )
    return None
