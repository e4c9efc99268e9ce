"""The files of a repository as the objects of a bucket at an S3 service.

The requests are those of dfs.client.sync.bucket, so they are repeated as a mirror's are, and the service checks the MD5
of each file.  A download that breaks off goes on where it was.
"""

import re
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import closing, suppress
from functools import partial
from typing import Any

from attrs import Factory, define, evolve

from dfs.client.backup.repository.backend import PACKS, Listed
from dfs.client.errors import FileNotFound
from dfs.client.sync.bucket import BadAnswer, Bucket, ServiceFailed
from dfs.client.sync.compare import Listing
from dfs.client.sync.route import RateLimit
from dfs.runtime.locks import Semaphore, locked

READ_STEP = 64 << 10  # bytes.  A break of the line costs at most so many
MAX_KNOWN_VERSIONS = 10_000
RANGE_NOT_SATISFIABLE = 416


class BucketBackend:
    """A Backend.  If the bucket is a view of the past, so is the repository.

    :param limit: for the bytes that are sent.
    :param parallel: the most packs that are sent or read at once, if the owner has set that.
    """

    def __init__(self, bucket: Bucket, title: str, limit: RateLimit | None, parallel: int | None = None) -> None:
        self.title = title
        self._bucket = bucket
        self._limit = limit
        self._turns = Semaphore(parallel) if parallel else None
        self._versions: dict[str, str] = {}  # of a view of the past, by path

    async def put(self, path: str, content: bytes, uses_reserve: bool = False) -> None:
        assert self._bucket.until_ms is None
        if self._limit:
            await self._limit.take_in_pieces(len(content))
        await self._in_turn(path, partial(self._bucket.send, "put_object", path, content, Headers={}))

    async def get(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        at = self._bucket.at(path, await self._version_of(path))
        download = _Download(self._bucket, at, offset, None if length is None else offset + length)
        while not download.is_done:
            await self._in_turn(path, partial(self._bucket.service.request, download.go_on))
        return b"".join(download.pieces)

    async def _in_turn(self, path: str, request: Callable[[], Coroutine[Any, Any, object]]) -> None:
        """Only packs wait for a turn.  A lock must be renewed in time, however slow the line is."""
        await (locked(self._turns, request) if self._turns and path.startswith(f"{PACKS}/") else request())

    async def _version_of(self, path: str) -> str:
        """The version that a file had at the time of the view, or "" for the present.  Raises FileNotFound."""
        if self._bucket.until_ms is None:
            return ""
        if path in self._versions:
            return self._versions[path]

        found = [entry async for rest, entry in self._listed(path) if not rest]
        if not found:
            raise FileNotFound(f"{self.title} had no file {path} at that time")
        if len(self._versions) >= MAX_KNOWN_VERSIONS:
            self._versions.clear()
        self._versions[path] = found[0].version
        return found[0].version

    def _listed(self, start: str) -> Listing:
        return evolve(self._bucket, prefix=self._bucket.prefix + start).listed()

    async def list(self, folder: str) -> AsyncIterator[Listed]:
        folder = folder.rstrip("/") + "/"
        async for rest, entry in self._listed(folder):
            if entry.size < 0:
                raise BadAnswer(f"{self.title} lists {folder}{rest} without its size", "run this again")
            yield Listed(folder + rest, entry.size, entry.modified_ns // 10**6)

    async def delete(self, path: str) -> None:
        assert self._bucket.until_ms is None
        with suppress(FileNotFound):  # the answer of Google Cloud Storage for a missing object
            await self._bucket.change("delete_object", path)

    async def free_bytes(self) -> int | None:
        return None


@define
class _Download:
    """The bytes of an object from ``offset`` to ``end``, as far as they have arrived.  None is the object's end."""

    bucket: Bucket
    at: dict[str, str]
    offset: int
    end: int | None
    pieces: list[bytes] = Factory(list)
    is_done: bool = False

    def go_on(self) -> None:
        """Make one request for the rest.  It has succeeded if it brings any bytes.  Blocks."""
        service = self.bucket.service
        start = self.offset
        last = "" if self.end is None else max(start, self.end - 1)
        try:
            answer = service.client.get_object(**self.at, Range=f"bytes={start}-{last}")
        except Exception as error:
            if service.status_of(error) != RANGE_NOT_SATISFIABLE:
                raise
            self.is_done = True  # the object ends before the offset
            return

        with closing(answer["Body"]) as body, suppress(*service.connection_errors):
            end = self._end_of(answer.get("ContentRange", ""), answer.get("ContentLength"))
            while self.offset < end and (piece := body.read(min(READ_STEP, end - self.offset))):
                self.pieces.append(piece)
                self.offset += len(piece)
            self.is_done = self.offset == end
        if self.offset == start and not self.is_done:
            raise ServiceFailed(f"the download of {self.at['Key']} broke off", "run this again")

    def _end_of(self, content_range: str, length: int | None) -> int:
        """The offset up to which an answer is read.  Raises BadAnswer unless it begins with the wanted byte."""
        if (found := re.match(r"bytes (\d+)-(\d+)/", content_range)) and int(found[1]) == self.offset:
            end = int(found[2]) + 1
        elif not content_range and not self.offset and length is not None:  # it is the whole object
            end = length
        else:
            message = f"{self.bucket.service.url} does not send the wanted part of an object"
            raise BadAnswer(message, "a restore needs that, so check whether a proxy drops the header Range")
        return end if self.end is None else min(end, self.end)
