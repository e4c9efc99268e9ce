"""Where the files of a mirror lie in a bucket: under their own paths, or under aliases (aliases.py).

A path gets an alias if the service would refuse it, or would not list it.  MinIO keeps objects as folders of a file
system, and lists nothing below ``a/`` while ``a`` has any version or a delete marker.  So of ``a`` and ``a/b``, the one
that comes second gets an alias, and both the present and the past stay listed.

- A file that has an alias keeps it until the file is deleted.
- If a path has both objects, the alias counts.  So the other one is deleted first.
- A label is written before its alias, and deleted after it.
"""

from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager, suppress

from attrs import Factory, define, evolve, frozen

from dfs.client.errors import FileNotFound, PermissionDenied
from dfs.client.sync import aliases
from dfs.client.sync.bucket import ADDRESS_HINT, UNSUPPORTED, BadAnswer, Bucket, Refused
from dfs.client.sync.compare import Entry, Listing
from dfs.runtime.concurrency import next_or
from dfs.runtime.locks import Lock

MAX_KNOWN_FOLDERS = 10_000
PAGE_MARKERS = "ContinuationToken", "KeyMarker", "VersionIdMarker"


@define
class Known:
    """What one round or check has learned of a bucket, so that it need not ask for each file.

    :ivar has_aliases: None until the service was asked.
    :ivar is_object: by the path of a folder without its slash, whether an object has or had that path.
    :ivar writing: the paths that are being copied, which the service may not show yet.
    """

    has_aliases: bool | None = None
    is_object: dict[str, bool] = Factory(dict)
    writing: Counter[str] = Factory(Counter)
    asking: Lock = Factory(Lock)


@frozen
class Layout:
    """The objects of a mirror's bucket, by the paths of their files.  All its calls raise DFSError."""

    bucket: Bucket
    known: Known

    # ---- reading

    async def listing(self, beginning: str) -> Listing:
        """Every object whose path begins so, by the rest of its path, in that order."""
        aliased = self._aliased(beginning)
        waiting = await next_or(aliased, None)
        async for path, entry in self._plain(beginning):
            is_outdated = False
            while waiting and waiting[0] <= path:
                is_outdated = waiting[0] == path
                yield waiting
                waiting = await next_or(aliased, None)
            if not is_outdated:
                yield path, entry
        while waiting:
            yield waiting
            waiting = await next_or(aliased, None)

    def _entries(self, beginning: str) -> Listing:
        return evolve(self.bucket, prefix=self.bucket.prefix + beginning).entries()

    async def _plain(self, beginning: str) -> Listing:
        """The part of a listing that lies under its own paths."""
        is_too_long = len((self.bucket.prefix + beginning).encode()) > aliases.MAX_KEY
        if beginning and (self._is_misread(beginning) or (is_too_long and not self.bucket.service.is_dfs)):
            return
        async for rest, entry in self._entries(beginning):
            if not (beginning + rest).startswith(aliases.FOLDER):
                yield rest, entry

    async def _aliased(self, beginning: str) -> Listing:
        """The part of a listing that lies under aliases."""
        async for group in self._groups(aliases.head_of(aliases.alias_of(beginning)) if beginning else aliases.FOLDER):
            found = {}
            for alias, entry in group.items():
                path = aliases.path_of(alias)
                if label := group.get(alias + aliases.LABEL):
                    path = await self._read_label(alias, label)
                if path is not None and path.startswith(beginning):
                    found[path.removeprefix(beginning)] = evolve(entry, alias=self.bucket.prefix + alias)
            for path in sorted(found):
                yield path, found[path]

    async def _groups(self, beginning: str) -> AsyncIterator[dict[str, Entry]]:
        """The aliases and labels that begin so, in groups of those that have the same head."""
        group: dict[str, Entry] = {}
        head = ""
        async for rest, entry in self._entries(beginning):
            alias = beginning + rest
            if aliases.head_of(alias) != head:
                yield group
                group = {}
                head = aliases.head_of(alias)
            group[alias] = entry
        yield group

    async def _read_label(self, alias: str, label: Entry) -> str | None:
        """The path that a label has.  None if it is damaged or gone, so that its file counts as missing."""
        try:
            content, _ = await self.bucket.read(alias + aliases.LABEL, label.version)
        except FileNotFound:
            return None
        path = content.decode(errors="replace")
        return path if aliases.alias_of(path) == alias else None

    async def lookup(self, path: str) -> Entry | None:
        """The object of a path, with its headers."""
        return await self._under_alias(path) or await self._under_own_path(path)

    async def _under_alias(self, path: str) -> Entry | None:
        async with self.known.asking:
            if self.known.has_aliases is None:
                self.known.has_aliases = await self._first_key("list_objects_v2", aliases.FOLDER) is not None
        if self.known.has_aliases:
            with suppress(FileNotFound):
                alias = aliases.alias_of(path)
                return evolve(await self.bucket.head(alias), alias=self.bucket.prefix + alias)
        return None

    async def _under_own_path(self, path: str) -> Entry | None:
        if self._never_fits(path):
            return None
        try:
            return await self.bucket.head(path)
        except BadAnswer:
            raise
        except FileNotFound, Refused:  # the second: no object can have this name
            return None

    def _never_fits(self, path: str) -> bool:
        """Whether no request may name this path, because it would reach another object or the bucket itself."""
        return self._is_misread(path) or aliases.is_reserved(path) or not self.bucket.prefix + path

    def _is_misread(self, path: str) -> bool:
        return self.bucket.service.has_folders and bool(path) and aliases.is_no_file_name(path)

    async def _first_key(self, operation: str, beginning: str) -> str | None:
        """The first path that begins so in a listing of objects or of versions."""
        bucket = self.bucket
        asked: dict[str, object] = {"MaxKeys": 1}
        while True:
            page = await bucket.service.call(operation, Bucket=bucket.name, Prefix=bucket.prefix + beginning, **asked)
            rows = [row for kind in ("Contents", "Versions", "DeleteMarkers") for row in page.get(kind, ())]
            if rows or not page.get("IsTruncated"):
                return min((str(row.get("Key", "")).removeprefix(bucket.prefix) for row in rows), default=None)

            # A page may be empty though more follows, as when Amazon has passed over many delete markers.
            after = {name: page[f"Next{name}"] for name in PAGE_MARKERS if page.get(f"Next{name}")}
            if not after or after == asked:
                raise Refused(f"{bucket.service.url} does not list objects as S3 does", ADDRESS_HINT)
            asked = after

    # ---- writing

    @contextmanager
    def writing(self, path: str) -> Iterator[None]:
        """The context in which a file is placed and sent."""
        known = self.known
        known.writing[path] += 1
        try:
            yield
        finally:
            known.writing -= Counter([path])
            known.is_object.pop(path, None)

    async def needs_alias(self, path: str, former: Entry | None) -> bool:
        """Whether a file must be stored under its alias.

        :param former: its object as a comparison found it.  The size is -1 if that lookup failed.
        """
        service = self.bucket.service
        if former and former.size < 0:
            former = await self._under_alias(path)
        if (former and former.alias) or self._never_fits(path):
            return True
        if service.is_dfs:  # it holds any name, and its copy can be promoted
            return False
        if not former and aliases.is_unsafe(
            self.bucket.prefix, path, service.is_cloudflare and not service.has_folders
        ):
            return True
        if not service.has_folders:
            return False
        return await self._would_be_hidden(path) or (not former and await self._would_hide(path))

    async def _would_be_hidden(self, path: str) -> bool:
        is_object = self.known.is_object
        for folder in (path[:end] for end, letter in enumerate(path) if letter == "/"):
            if folder in self.known.writing:
                return True
            if (found := is_object.get(folder)) is None:
                found = await self._first_of_any_time(folder) == folder
                if len(is_object) >= MAX_KNOWN_FOLDERS:
                    is_object.clear()
                is_object[folder] = found
            if found:
                return True
        return False

    async def _would_hide(self, path: str) -> bool:
        if path.endswith("/"):
            return False
        folder = f"{path}/"
        if any(each.startswith(folder) for each in self.known.writing):
            return True
        return await self._first_of_any_time(folder) is not None

    async def _first_of_any_time(self, beginning: str) -> str | None:
        """The first path that begins so and has a version or a delete marker, as far as the keys may see them."""
        try:
            return await self._first_key("list_object_versions", beginning)
        except (PermissionDenied, *UNSUPPORTED):
            return await self._first_key("list_objects_v2", beginning)

    async def prepare_alias(self, path: str) -> str:
        """Write the label of a path if it needs one.  Returns the alias."""
        alias = aliases.alias_of(path)
        if aliases.needs_label(alias):
            headers = {"Content-Type": "text/plain; charset=utf-8"}
            await self.bucket.send("put_object", alias + aliases.LABEL, path.encode(), Headers=headers)
        async with self.known.asking:
            self.known.has_aliases = True
        return alias

    async def remove(self, path: str, found: Entry) -> None:
        """Delete the objects of a path.  A delete of a key that has none would leave a delete marker."""
        aliased = await self._under_alias(path) if found.size < 0 else found
        if aliased is None or not aliased.alias:
            if not self._never_fits(path):
                await self.bucket.change("delete_object", path)
            return

        if await self._under_own_path(path):
            await self.bucket.change("delete_object", path)
        alias = aliases.alias_of(path)
        await self.bucket.change("delete_object", alias)
        if aliases.needs_label(alias):
            await self.bucket.change("delete_object", alias + aliases.LABEL)
