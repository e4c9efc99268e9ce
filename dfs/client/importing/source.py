"""Reads the versions of a bucket at the source, key by key.  It sends only GET and HEAD."""

from collections.abc import AsyncIterator
from contextlib import suppress
from itertools import groupby
from operator import attrgetter

from attrs import evolve, frozen

from dfs.client.errors import FileNotFound
from dfs.client.importing.listing import NULL, BadAnswer, SourceVersion, TagsAndLock, parse_page
from dfs.client.sync.bucket import UNSUPPORTED, Bucket, Refused, Unsupported
from dfs.client.sync.compare import Entry

PAGE_VERSIONS = 1000
MAX_PAGE_LENGTH = 32 << 20
MAX_VERSIONS = 100_000  # of one key, which are held in memory together
COMPRESSED = "x-minio-compressed"


@frozen
class SourceBucket:
    """
    A bucket that is being imported.

    :ivar has_versions: versioning is enabled or suspended.
    """

    bucket: Bucket
    has_versions: bool
    has_locks: bool

    async def keys(self, after: str = "") -> AsyncIterator[list[SourceVersion]]:
        """Yield the versions of each key, the oldest first.  Only a listing of versions can begin behind the key
        ``after``.

        MinIO can skip or repeat versions where a page ends, so a key that lies there is listed again by itself.
        """
        done = None
        async for versions, is_last in self._pages("", PAGE_VERSIONS, after):
            for key, group in groupby(versions, attrgetter("key")):
                if key != done:
                    is_cut = self.has_versions and not is_last and key == versions[-1].key
                    found = await self.versions(key) if is_cut else list(group)[::-1]
                    if found:
                        yield found
                done = key

    async def versions(self, key: str) -> list[SourceVersion]:
        """The versions of one key, oldest first."""
        found: dict[str, SourceVersion] = {}
        async for versions, _ in self._pages(key, PAGE_VERSIONS if self.has_versions else 1):
            found |= {each.version_id: each for each in versions if each.key == key}
            if len(found) > MAX_VERSIONS:
                raise Refused(f"{key!r} has more than {MAX_VERSIONS:,} versions", "erase some of them at the source")
            if versions and versions[-1].key != key:
                break
        return list(found.values())[::-1]

    async def can_read(self, key: str) -> bool:
        """Whether the source still serves this key.  MinIO serves ``a/b`` without listing it, once there is an object
        or a delete marker ``a``.
        """
        try:
            await self.bucket.head(key)
        except FileNotFound:
            return False
        return True

    async def _pages(
        self, prefix: str, size: int, start: str = ""
    ) -> AsyncIterator[tuple[tuple[SourceVersion, ...], bool]]:
        """Yield each page of versions, and whether it is the last."""
        service = self.bucket.service
        if not (self.has_versions or service.is_minio):  # some services cannot list versions at all
            async for path, entry in evolve(self.bucket, prefix=prefix).entries():
                time_ms = max(1, entry.modified_ns // 10**6)
                yield (SourceVersion(prefix + path, NULL, time_ms, entry.size, entry.etag),), False
            return
        query = {"versions": "", "encoding-type": "url", "prefix": prefix, "max-keys": str(size)}
        query |= {"metadata": "true"} if service.is_minio else {}
        after: tuple[str, str] | None = (start, "")
        while after is not None:
            markers = {
                name: value for name, value in zip(("key-marker", "version-id-marker"), after, strict=True) if value
            }
            body = await service.document(self.bucket.name, query | markers, MAX_PAGE_LENGTH)
            page = await service.run(parse_page, body)
            if page.after == after:
                raise BadAnswer(f"{service.url} sends the same page of its listing again and again")
            after = page.after
            yield page.versions, after is None

    def entry(self, version: SourceVersion) -> Entry:
        """The Entry by which a version is downloaded."""
        return version.entry if self.has_versions else evolve(version.entry, version="")

    async def described(self, version: SourceVersion) -> SourceVersion:
        """The version with its tags and its lock, which are fetched if missing."""
        if version.mutable is not None:
            return version
        version_id = self.entry(version).version
        tags = []
        with suppress(*UNSUPPORTED):
            answer = await self.bucket.service.call("get_object_tagging", **self.bucket.at(version.key, version_id))
            tags = [(tag["Key"], tag["Value"]) for tag in answer.get("TagSet", ())]
        headers = (await self.bucket.head(version.key, version_id)).headers if self.has_locks else None
        return evolve(version, mutable=TagsAndLock.parse(tags, headers or {}))

    async def reclaimable(self, version: SourceVersion) -> int:
        """The bytes that MinIO is sure to free on its drives when this version is erased.

        MinIO never tells what a compressed object takes, so that counts as nothing.  Its settings would not do in place
        of this request, because an object stays compressed when they change."""
        if not version.on_drives:
            return 0
        headers = (await self.bucket.head(version.key, self.entry(version).version)).headers
        return 0 if COMPRESSED in (headers or {}) else version.on_drives

    async def check_rights(self, version: SourceVersion) -> None:
        """Raises PermissionDenied unless the keys may read tags and locks.  S3 would silently leave those out of its
        answers.
        """
        at = self.bucket.at(version.key, self.entry(version).version)
        for what in ("tagging", "retention", "legal_hold") if self.has_locks else ("tagging",):
            with suppress(FileNotFound, Refused, Unsupported):  # it has none
                await self.bucket.service.call(f"get_object_{what}", **at)
