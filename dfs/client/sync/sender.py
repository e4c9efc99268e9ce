"""Sends the bytes of a file to a bucket: in one request, or in parts."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from functools import partial
from typing import TypeVar

from attrs import frozen

from dfs.client.errors import DFSError
from dfs.client.remote_file import RemoteFile
from dfs.client.sync import objects
from dfs.client.sync.bucket import (
    Bucket,
    Garbled,
    InvalidArgument,
    Refused,
    ServiceFailed,
    Unsupported,
    md5_of,
    required,
)
from dfs.client.sync.route import MAX_SMALL_FILE, FlatRoute
from dfs.protocol.messages import FileInfo
from dfs.runtime.concurrency import gather

T = TypeVar("T")

PART_SIZE = 16 << 20
MAX_PART = 5 << 30  # this and the next are the limits of S3
MAX_PARTS = 10_000
PARTS_AT_ONCE = 4
MAX_HELD_BYTES = 256 << 20
"""Bytes of files and parts that are held while they are sent.  A larger part is held alone."""

ABANDONED_AFTER = timedelta(days=1)
"""A multipart upload of this age was left by a run that was killed."""


def part_size(size: int) -> int:
    """The size of the parts for a file.  Raises Refused if S3 cannot hold it."""
    if size > MAX_PART * MAX_PARTS:
        raise Refused("it is larger than the largest S3 object, 48.8 TiB")
    return max(PART_SIZE, -(-size // MAX_PARTS))


@frozen
class Sender:
    """Sends files of a route's cluster to a bucket, within the route's limits."""

    route: FlatRoute
    bucket: Bucket

    async def send(self, path: str, file: RemoteFile, advance: Callable[[int], None]) -> None:
        """Store a file as the object ``path``.  Raises DFSError."""
        if file.size <= PART_SIZE:
            await self._send_whole(path, file)
            advance(file.size)
        else:
            await self._send_parts(path, file, advance)

    async def _in_any_form(self, info: FileInfo, md5: str, request: Callable[..., Awaitable[T]]) -> T:
        """Make a request with the ``Headers`` of a file, in the first form that the service takes.  Raises Refused."""
        service = self.bucket.service
        refusals: list[tuple[dict[str, str], DFSError]] = []
        for form in objects.FORMS:
            headers = objects.to_headers(info, md5, form)
            is_tried = any(headers == each for each, _ in refusals)
            if is_tried or (service.refuses_tags and objects.TAGGING in headers):
                continue
            try:
                answer = await request(Headers=headers)
            except Garbled:
                raise
            except (Refused, Unsupported) as error:
                refusals.append((headers, error))
                continue

            # The next files need not be sent twice, if nothing but the tags was in the way.
            for refused, reason in refusals:
                differs_in_tags = refused == headers | {objects.TAGGING: refused.get(objects.TAGGING)}
                service.refuses_tags |= differs_in_tags and isinstance(reason, Unsupported | InvalidArgument)
            return answer

        # The last form with tags says nothing new where there are no tags.  Unsupported would hold up a whole round.
        reason = next(reason for refused, reason in reversed(refusals) if objects.TAGGING not in refused)
        raise Refused(reason.message, reason.hint) from reason

    @asynccontextmanager
    async def _held(self, file: RemoteFile, offset: int, length: int) -> AsyncIterator[bytes]:
        """Read a range of a file, and count it against MAX_HELD_BYTES while the context lasts."""
        await self.route.budget.memory(MAX_HELD_BYTES).acquire(length)
        try:
            yield await self.route.read(file, offset, length)
        finally:
            self.route.budget.memory(MAX_HELD_BYTES).release(length)

    async def _send_whole(self, path: str, file: RemoteFile) -> None:
        async with self._held(file, 0, file.size) as body:
            md5 = md5_of(body) if len(body) <= MAX_SMALL_FILE else await self.route.runtime.threads.run(md5_of, body)
            await self._in_any_form(file.info, md5.hex(), partial(self.bucket.send, "put_object", path, body, md5))

    async def _send_parts(self, path: str, file: RemoteFile, advance: Callable[[int], None]) -> None:
        call = self.bucket.service.call
        at = self.bucket.at(path)
        length = part_size(file.size)
        await self._abort_abandoned(path)
        begun = await self._in_any_form(file.info, objects.IN_PARTS, partial(call, "create_multipart_upload", **at))
        upload = required(begun, "UploadId")
        offsets = enumerate(range(0, file.size, length), 1)
        etags = dict[int, str]()

        async def work() -> None:
            for number, offset in offsets:
                async with self._held(file, offset, length) as body:
                    etags[number] = await self.bucket.send(
                        "upload_part", path, body, UploadId=upload, PartNumber=number
                    )
                advance(len(body))
                del body  # it no longer counts towards MAX_HELD_BYTES

        try:
            await gather(self.route.runtime.reactor, (work() for _ in range(PARTS_AT_ONCE)))
            parts = [{"PartNumber": number, "ETag": etag} for number, etag in sorted(etags.items())]
            await self.bucket.change(
                "complete_multipart_upload", path, UploadId=upload, MultipartUpload={"Parts": parts}
            )
        except Exception:
            with suppress(DFSError):  # the first error is the one to report, and a later run aborts the upload
                await call("abort_multipart_upload", **at, UploadId=upload)
            raise

    async def _abort_abandoned(self, path: str) -> None:
        """Abort the multipart uploads of this key that a killed run has left.  Parts cost money until their upload is
        aborted.  A younger upload may belong to a run that is still going.
        """
        call = self.bucket.service.call
        at = self.bucket.at(path)
        before = self.route.runtime.wall_time() - ABANDONED_AFTER.total_seconds()
        with suppress(Refused, PermissionError, ServiceFailed, FileNotFoundError):  # the copy does not depend on this
            found = await call("list_multipart_uploads", Bucket=at["Bucket"], Prefix=at["Key"])
            for upload in found.get("Uploads", ()):
                if upload.get("Key") == at["Key"] and required(upload, "Initiated").timestamp() < before:
                    await call("abort_multipart_upload", **at, UploadId=required(upload, "UploadId"))
