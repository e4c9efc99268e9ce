"""Compares the two sides of a sync, and yields the changes that make the target like the source.

A disk is compared folder by folder, so only the names of the folders on one path are held in memory.  No link is
followed.  A bucket has flat names, as the cluster has, so their two sorted listings are merged.  That takes one request
for a thousand names however many folders there are, and keeps names that no disk could hold, such as ``a//b``.
"""

import os
import stat as modes
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from typing import Any, Literal

from attrs import define, evolve, frozen

from dfs.client.base import BaseClient
from dfs.client.download.download import is_partial
from dfs.client.errors import BadName, DFSError, LocalFileError
from dfs.client.many_files.local_names import folded
from dfs.client.many_files.trees import GROUP_AND_OTHER_BITS, USUAL_FOLDER_MODES
from dfs.client.many_files.walk import Skipped, owner_of
from dfs.client.names import check_name
from dfs.client.sync.exclude import Excludes
from dfs.client.sync.last_run import Seen
from dfs.client.upload.sources import known_properties
from dfs.disk.real import PERMISSIONS
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import LINK, Properties, time_of
from dfs.runtime.concurrency import gather, next_or

BATCH_NAMES = 256
"""Names of flat sides that are compared side by side."""


@frozen
class Entry:
    """A name on one side of a sync: a file, a link to ``link``, or a folder.  If it is ``skipped``, both sides are left
    alone there.

    A file of the cluster has ``info``, and an object has an ``etag``, and ``headers`` if they were asked for.
    One of the past has a ``version``.  An object that a mirror keeps under an ``alias`` has that whole key.  An
    encrypted one has the ``size`` of its file, and ``stored_size`` is its own.  ``changed_ns`` is the ctime of a
    local file, and the last change of a stored one.
    """

    size: int = 0
    modified_ns: int = 0
    mode: int = 0
    link: str = ""
    info: FileInfo | None = None
    skipped: Skipped | None = None
    etag: str = ""
    headers: Mapping[str, str] | None = None
    version: str = ""
    alias: str = ""
    stored_size: int | None = None
    changed_ns: int = 0


type Level = dict[str, Entry]
"""By name; that of a folder ends in ``/``.  The name "" is the folder itself, if it would be there without files."""


@frozen
class Change:
    """One step of a sync: copy a path, delete it, or leave it as it is.  ``path`` is relative to both folders."""

    action: Literal["copy", "delete", "same"]
    path: str
    entry: Entry
    former: Entry | None = None

    @property
    def kind(self) -> Literal["missing", "different", "extra"]:
        """The kind of difference that this change mends at the target.  It has no meaning for the action "same"."""
        if self.action == "delete":
            return "extra"
        return "different" if self.former else "missing"


@frozen
class Swap:
    """The replacement of a file by a folder at ``path``, or the reverse.  The ``removals`` run once all ``copies`` are
    made.
    """

    path: str
    removals: AsyncIterator[Step]
    copies: AsyncIterator[Step]


Step = Change | Swap | Skipped

type Walk = AsyncIterator[Step | Walk | Tail]
"""Steps in their order.  A walk among them stands for its own steps."""


@frozen
class Tail:
    """A walk that is the end of another, and takes its place.  So a deep name does not keep the path of each level."""

    walk: Walk


def local_level(folder: str, mounts: Collection[str]) -> Level:
    """The entries of a local folder by name, with "" for the folder itself.  Blocks."""
    if owner := owner_of(folder, mounts):
        return {"": Entry(skipped=Skipped(folder, f"is {owner} and is left out"))}
    try:
        with os.scandir(folder) as found:
            itself = Entry(mode=known_properties(0, modes.S_IMODE(os.stat(folder).st_mode)).mode)
            return {"": itself, **dict(_local_entry(each) for each in found if not is_partial(each.name))}
    except OSError as error:
        return {"": _unreadable(folder, error)}


def _unreadable(path: str, error: OSError) -> Entry:
    return Entry(skipped=Skipped(path, f"cannot be read: {error.strerror}", True, "check its permissions"))


def _local_entry(found: os.DirEntry[str]) -> tuple[str, Entry]:
    try:
        stat = found.stat(follow_symlinks=False)
        link = os.readlink(found.path) if modes.S_ISLNK(stat.st_mode) else ""
        check_name(found.name)
        check_name(link or found.name)
    except OSError as error:
        return found.name, _unreadable(found.path, error)
    except BadName:
        return found.name, Entry(skipped=Skipped(found.path, "has a name that is not valid UTF-8", True, "rename it"))
    if link:
        return found.name, Entry(link=link)
    if modes.S_ISDIR(stat.st_mode):
        return f"{found.name}/", Entry()
    if modes.S_ISREG(stat.st_mode):
        known = known_properties(stat.st_mtime_ns, modes.S_IMODE(stat.st_mode))
        return found.name, Entry(stat.st_size, time_of(known), known.mode, changed_ns=stat.st_ctime_ns)
    return found.name, Entry(skipped=Skipped(found.path, "is not a regular file"))


async def stored_level(client: BaseClient, folder: str) -> Level:
    """The entries of one folder of the cluster, by name.  A file that was stored without a time has that of its
    upload."""
    level: Level = {}
    after = ""
    while True:
        page = await client.folders.page(folder, after=after)
        found = dict.fromkeys(page.folders, Entry())
        for info in page.files:
            given = info.properties or Properties()
            kept = evolve(given, modified_ns=given.modified_ns or info.created_ms * 10**6)
            link = kept.get(LINK)
            size = 0 if link else info.size
            changed_ns = info.last_change_ms * 10**6
            described = evolve(info, properties=kept)
            found[info.name] = Entry(size, time_of(kept), kept.mode, link, described, changed_ns=changed_ns)
        for name, entry in found.items():
            own = name.removeprefix(folder)
            if own in ("/", ".", "./", "..", "../") or "\0" in entry.link or (not own and entry.size):
                own = own or "/"
                entry = Entry(skipped=Skipped(name, "cannot be the name of a local file", True, "rename it"))
            level[own] = entry
        if not page.token or not found:
            return level
        after = max(found)


async def _flattened(walk: Walk) -> AsyncIterator[Step]:
    """The steps of a walk and of the walks in it.  Folders can be nested deeper than Python's calls."""
    walks = [walk]
    while walks:
        found = await next_or(walks[-1], None)
        if found is None:
            walks.pop()
        elif isinstance(found, Change | Swap | Skipped):
            yield found
        elif isinstance(found, Tail):
            rest = await next_or(walks[-1], None)
            assert rest is None, "a tail must be the end of its walk"
            walks[-1] = found.walk
        else:
            walks.append(found)


def always(path: str) -> bool:
    return True


@frozen
class TreeComparison:
    """Compares a local folder with a folder of the cluster, one folder at a time.

    :ivar source, target: give the level of a relative path.
    :ivar makes_folders: the target needs each folder made, not just the empty ones.
    :ivar checksum: size and time do not prove that files are the same.
    :ivar copies: a file of the cluster that has fewer is stored again.
    :ivar is_visible: whether the source would list a path if it had it.  Only such paths are deleted.
    :ivar is_one_name: whether the target takes two names in a folder for one.  It is given for a disk.
    :ivar has_same_bytes: compares a local file whose size and time prove nothing.  Without it, that is left to the
        copy.
    :ivar seen: which changes earlier runs have seen.
    """

    source: Callable[[str], Awaitable[Level]]
    target: Callable[[str], Awaitable[Level]]
    makes_folders: bool
    delete: bool
    checksum: bool
    exclude: Excludes
    copies: int = 0
    is_visible: Callable[[str], bool] = always
    is_one_name: Callable[[str, str, str], Awaitable[bool]] | None = None
    has_same_bytes: Callable[[str, FileInfo], Awaitable[bool]] | None = None
    seen: Seen = Seen()

    def changes(self, is_new: bool = False) -> AsyncIterator[Step]:
        """The steps that make the target like the source, in an order in which they can be done."""
        return _flattened(self._folder_changes("", is_new, False))

    async def _folder_changes(self, folder: str, is_new: bool, replaces: bool) -> Walk:
        """The steps for one folder.  A folder that ``replaces`` a file is made even if all in it is left out."""
        source = await self.source(folder)
        target = {} if is_new else await self.target(folder)
        is_made = "" in target or "/" in target  # the second may be a file with bytes, named like the marker
        itself = source.pop("", Entry())
        made = target.pop("", None)
        if skipped := itself.skipped or (made.skipped if made else None):
            yield skipped
            return
        await self._respell(folder, source, target)

        if folder:
            is_unusual = itself.mode & GROUP_AND_OTHER_BITS not in USUAL_FOLDER_MODES  # only a marker can say so
            must_be_made = self.makes_folders or replaces or is_unusual or not source
            if must_be_made and not is_made:
                yield Change("copy", folder, Entry(mode=itself.mode))
            elif made and itself.mode:
                has_other_mode = bool((itself.mode ^ made.mode) & GROUP_AND_OTHER_BITS) if made.mode else is_unusual
                if has_other_mode:
                    yield Change("copy", folder, Entry(mode=itself.mode), made)

        extra = (name for name in target if name not in source and _counterpart(name) not in source)
        removed = sorted(extra) if self.delete else []
        last = None if removed else max(source, default=None)
        for name, entry in sorted(source.items()):
            path = folder + name
            former = target.get(name)
            counterpart = _counterpart(name)
            if self.exclude.match(path):
                continue
            if skipped := entry.skipped or (former.skipped if former else None):
                yield skipped
            elif f"{name}/" in source:
                yield Skipped(path, "is both a file and a folder", True, "rename the file")
            elif counterpart in target:
                yield await self._swap(path, entry, former, target[counterpart])
            else:
                copies = self._copies(path, entry, former)
                yield Tail(copies) if name == last else copies

        for name in removed:
            yield self._removals(folder + name, target[name])

    async def _swap(self, path: str, entry: Entry, former: Entry | None, in_the_way: Entry) -> Swap | Skipped:
        """The step for a path that is a file on one side and a folder on the other."""
        other_path = _counterpart(path)
        if not self.delete or await self._is_spared(other_path, in_the_way):
            hint = "remove one" if self.delete else "remove one, or add --delete"
            return Skipped(path, "is a folder on one side only", True, hint)
        if path.endswith("/"):
            itself = (await self.source(path)).get("", Entry())
            if itself.skipped:
                return itself.skipped

        copies = self._copies(path, entry, former, replaces=True)
        return Swap(path, _flattened(self._removals(other_path, in_the_way)), _flattened(copies))

    async def would_empty(self) -> bool:
        """Whether the source has nothing to copy while the target has something to delete.  A disk that is new or not
        mounted looks like that."""

        def has_any(level: Level) -> bool:
            return any(name not in ("", "lost+found/") and not self.exclude.match(name) for name in level)

        return not has_any(await self.source("")) and has_any(await self.target(""))

    async def _respell(self, folder: str, source: Level, target: Level) -> None:
        """Match up the names that differ only in spelling, if the disk takes them for the same file.  Without this the
        file would be written under one spelling, and then deleted under the other.
        """
        missing = [name for name in source if name not in target and _counterpart(name) not in target]
        if not (missing and self.is_one_name):
            return
        spellings: dict[str, list[str]] = {}
        for name in target:
            spellings.setdefault(folded(name), []).append(name)

        for name in sorted(missing):
            if source[name].skipped:
                continue
            similar = spellings.setdefault(folded(name), [])
            try:
                other = await self._same_name(folder, name, similar)
            except LocalFileError as error:
                why = f"was not copied: {error.message}"
                source[name] = Entry(skipped=Skipped(folder + name, why, True, error.hint))
                continue
            if other is None:
                if not self.exclude.match(folder + name):
                    similar.append(name)
            elif other in source or _counterpart(other) in source or other not in target:
                why = f"is the same name as {other!r} on this disk, which cannot hold both"
                source[name] = Entry(skipped=Skipped(folder + name, why, True, "rename one of them"))
            else:
                target[name if name.endswith("/") == other.endswith("/") else _counterpart(name)] = target.pop(other)

    async def _same_name(self, folder: str, name: str, similar: list[str]) -> str | None:
        """The one of the similar names that the disk takes for ``name``.  Raises LocalFileError."""
        assert self.is_one_name is not None
        for other in similar:
            if other != _counterpart(name) and await self.is_one_name(folder, name.rstrip("/"), other.rstrip("/")):
                return other
        return None

    async def _copies(self, path: str, entry: Entry, former: Entry | None, replaces: bool = False) -> Walk:
        if path.endswith("/"):
            yield Tail(self._folder_changes(path, former is None, replaces))
        else:
            try:
                is_same = former is not None and await self._is_same(path, entry, former)
            except LocalFileError as error:
                yield Skipped(path, f"was not compared: {error.message}", True, error.hint)
            else:
                yield Change("same" if is_same else "copy", path, entry, former)

    async def _is_spared(self, path: str, entry: Entry) -> bool:
        """Whether a path, or anything below it, must not be deleted."""
        waiting = [(path, entry)]
        while waiting:
            path, entry = waiting.pop()
            if entry.skipped or self.exclude.match(path) or not self.is_visible(path):
                return True
            if path.endswith("/"):
                level = await self.target(path)
                waiting += [(path + name, each) for name, each in level.items() if name or each.skipped]
        return False

    async def _removals(self, path: str, entry: Entry) -> Walk:
        """Yield the deletions that remove a path from the target.  A folder comes after its contents."""
        if entry.skipped or self.exclude.match(path):
            return
        if not path.endswith("/"):
            if self.is_visible(path):
                yield Change("delete", path, entry)
            return
        level = await self.target(path)
        itself = level.pop("", None)
        for name, each in sorted(level.items()):
            yield self._removals(path + name, each)
        if itself is not None and not itself.skipped and self.is_visible(path):
            yield Change("delete", path, itself)

    async def _is_same(self, path: str, one: Entry, other: Entry) -> bool:
        if other.info and other.info.replication < self.copies:
            return False
        if one.link or other.link:
            return one.link == other.link
        has_mode = not one.mode or not (one.mode ^ other.mode) & PERMISSIONS
        if not has_mode or (one.size, one.modified_ns) != (other.size, other.modified_ns):
            return False
        if not (self.checksum or self._may_have_changed(one, other)):
            return True
        if self.has_same_bytes and (info := one.info or other.info):
            return await self.has_same_bytes(path, info)
        return False

    def _may_have_changed(self, source: Entry, target: Entry) -> bool:
        """Whether a file may have other bytes than its copy, although they have the same size and time."""
        seen = self.seen
        if seen.target_ns and target.changed_ns > seen.target_ns:
            return True
        return source.changed_ns > (seen.source_ns or target.changed_ns)  # a copy may end after its source has changed


def _counterpart(name: str) -> str:
    """The folder name ``a/`` for the file name ``a``, and the other way round."""
    return name[:-1] if name.endswith("/") else f"{name}/"


type Listing = AsyncIterator[tuple[str, Entry]]
"""Paths and their entries, sorted by path."""


async def stored_listing(client: BaseClient, prefix: str) -> Listing:
    """Every file below a prefix."""
    async for info in client.list(prefix):
        yield info.name.removeprefix(prefix), Entry(info.size, info=info)


@define
class FlatComparison:
    """Compares two sides that have flat names, such as a bucket and the cluster, by merging their sorted listings.

    :ivar is_same: compares two entries of one size, which may take a request.  Only the first pass asks it.
    :ivar top: stands before each path when it is matched with ``exclude``.
    :ivar is_visible: as in TreeComparison.
    """

    source: Callable[[], Listing]
    target: Callable[[], Listing]
    is_same: Callable[[str, Entry, Entry], Awaitable[bool]]
    delete: bool
    exclude: Excludes
    top: str
    reactor: Any
    parallel: int
    is_visible: Callable[[str], bool] = always
    _differing: set[int] | None = None  # hashes of the paths for which is_same said no

    async def changes(self, is_new: bool = False) -> AsyncIterator[Step]:
        """Yield the steps that make the target like the source."""
        differing = set[int]() if self._differing is None else self._differing
        async for batch in self._batches():
            if self._differing is None:
                await self._find_differing([each for each in batch if each.action == "same"], differing)
            for each in batch:
                yield evolve(each, action="copy") if each.action == "same" and hash(each.path) in differing else each
        self._differing = differing

    async def would_empty(self) -> bool:
        """Whether the source has nothing to copy while the target has something to delete."""
        has_source = bool(await next_or(self._listed(self.source), None))
        return not has_source and bool(await next_or(self._listed(self.target), None))

    async def _find_differing(self, changes: list[Change], differing: set[int]) -> None:
        """Ask ``is_same`` about each change, in parallel, and add the hashes of the paths that differ to
        ``differing``."""

        async def work() -> None:
            while changes:
                change = changes.pop()
                if not (change.former and await self.is_same(change.path, change.entry, change.former)):
                    differing.add(hash(change.path))

        await gather(self.reactor, (work() for _ in range(self.parallel)))

    async def _batches(self) -> AsyncIterator[list[Change]]:
        """Merge the two listings into batches of changes.  At this stage "same" means only equal sizes."""
        source = self._listed(self.source)
        target = self._listed(self.target)
        batch = []
        new = await next_or(source, None)
        old = await next_or(target, None)
        while new or (old and self.delete):
            if new and old and new[0] == old[0]:
                batch.append(Change("same" if new[1].size == old[1].size else "copy", *new, old[1]))
                new = await next_or(source, None)
                old = await next_or(target, None)
            elif new and (not old or new[0] < old[0]):
                batch.append(Change("copy", *new))
                new = await next_or(source, None)
            elif old:
                if self.delete and self.is_visible(old[0]):
                    batch.append(Change("delete", *old))
                old = await next_or(target, None)
            if len(batch) == BATCH_NAMES:
                yield batch
                batch = []
        yield batch

    async def _listed(self, side: Callable[[], Listing]) -> Listing:
        """One side's listing, without excluded names and the top folder's marker.  Raises DFSError."""
        last = None
        async for path, entry in side():
            if last is not None and path <= last:  # the merge would take names for missing
                hint = "only services that list in order can be synced; S3's directory buckets do not"
                raise DFSError(f"the listing is not sorted: {path!r} came after {last!r}", hint)
            last = path
            if (path or entry.size) and not self.exclude.cover(self.top + path):
                yield path, entry


type Comparison = TreeComparison | FlatComparison
