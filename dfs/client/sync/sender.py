"""Sends the bytes of a file to a bucket: in one request, or in parts.

An upload in parts stays open after an error that may pass, and the next attempt sends only the parts that the service
lacks.  open_uploads.py says how it is found again.
"""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial

from attrs import evolve, frozen

from dfs.client.errors import ChunkUnreachable, DFSError, FileNotFound, PermissionDenied
from dfs.client.remote_file import RemoteFile
from dfs.client.sync import objects
from dfs.client.sync.bucket import (
    PASSING,
    UNANSWERED,
    BadDigest,
    Bucket,
    Full,
    Garbled,
    InvalidArgument,
    Refused,
    Unsupported,
    is_note,
    md5_of,
    required,
)
from dfs.client.sync.long_files import Paused
from dfs.client.sync.open_uploads import Note, OpenUploads, Part
from dfs.client.sync.route import MAX_SMALL_FILE, FlatRoute
from dfs.protocol.messages import FileInfo
from dfs.runtime.concurrency import gather
from dfs.runtime.locks import Lock, locked

PART_SIZE = 16 << 20
MAX_PART = 5 << 30  # this and the next are the limits of S3
MAX_PARTS = 10_000
PARTS_AT_ONCE = 3  # of one file.  A break of the line costs them all
MAX_HELD_BYTES = 256 << 20
"""Bytes of files and parts that are held while they are sent.  A larger part is held alone."""

COPY_PART = 256 << 20
"""Bytes that a service is asked to copy in one request, which must end within the timeout."""

NOT_RESUMED = "copy"  # in place of a fingerprint

MAX_IDLE = 86_400.0
"""Seconds without a new part after which a noted upload is aborted, although its file may still be there."""


def part_size(size: int) -> int:
    """The size of the parts for a file.  Raises Refused if S3 cannot hold it."""
    if size > MAX_PART * MAX_PARTS:
        raise Refused("it is larger than the largest S3 object, 48.8 TiB")
    return max(PART_SIZE, -(-size // MAX_PARTS))


@frozen
class Body:
    """The bytes of a file's object, which are those of the file."""

    file: RemoteFile

    @property
    def size(self) -> int:
        return self.file.size

    @property
    def headers(self) -> dict[str, str] | None:
        """The only headers that the object may have.  With None, it gets the file's in any form."""
        return None

    async def read(self, route: FlatRoute, offset: int, length: int) -> bytes:
        return await route.read(self.file, offset, length)

    def is_stored(self, headers: Mapping[str, str]) -> bool:
        """Whether the object with these headers is the one that was sent."""
        return objects.is_copy_of_file(headers, self.file.info)


@frozen
class Sender:
    """Sends files of a route's cluster to a bucket, within the route's limits."""

    route: FlatRoute
    bucket: Bucket

    async def send(self, path: str, file: RemoteFile, advance: Callable[[int], None]) -> None:
        """Store a file as the object ``path``.  Raises DFSError."""
        if is_note(path):
            raise Refused("dfs keeps this name for its notes on open uploads", "rename it")
        if file.size <= PART_SIZE:
            await self._send_whole(path, await self._body(file, self._new_seed()))
            advance(file.size)
        elif (line := self.bucket.service.whole_line) is None:
            await self._send_parts(path, file, advance)
        else:
            await locked(line, partial(self._send_alone, path, file, advance))

    def _new_seed(self) -> str:
        """The random bytes on which an object depends besides its file, in hexadecimal."""
        return ""

    async def _body(self, file: RemoteFile, seed: str) -> Body:
        return Body(file)

    async def _with_headers[T](self, body: Body, md5: str, request: Callable[..., Awaitable[T]]) -> T:
        if body.headers is not None:
            return await request(Headers=body.headers)
        return await self._in_any_form(body.file.info, md5, request)

    async def _in_any_form[T](self, info: FileInfo, md5: str, request: Callable[..., Awaitable[T]]) -> T:
        """Make a request with the ``Headers`` of a file, in the first form that the service takes.  Raises Refused."""
        service = self.bucket.service
        refusals: list[tuple[dict[str, str], DFSError]] = []
        for form in objects.forms_for(info):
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

            if form.omits_xattrs:
                service.warn(objects.xattrs_warning(info.name))

            # The next files need not be sent twice, if nothing but the tags was in the way.
            for refused, reason in refusals:
                differs_in_tags = refused == headers | {objects.TAGGING: refused.get(objects.TAGGING)}
                service.refuses_tags |= differs_in_tags and isinstance(reason, Unsupported | InvalidArgument)
            return answer

        # The last form with tags says nothing new where there are no tags.  Unsupported would hold up a whole round.
        reason = next(reason for refused, reason in reversed(refusals) if objects.TAGGING not in refused)
        raise Refused(reason.message, reason.hint) from reason

    @asynccontextmanager
    async def _held(self, length: int, read: Callable[[], Awaitable[bytes]]) -> AsyncIterator[bytes]:
        """Read ``length`` bytes of an object, and count them against MAX_HELD_BYTES while the context lasts."""
        await self.route.budget.memory(MAX_HELD_BYTES).acquire(length)
        try:
            yield await read()
        finally:
            self.route.budget.memory(MAX_HELD_BYTES).release(length)

    async def _read_whole(self, body: Body) -> bytes:
        """Read an object's bytes, if it has room.  Few files for a directory are between that check and their write."""

        async def read() -> bytes:
            await self.bucket.service.check_room(body.file.size)
            return await body.read(self.route, 0, body.size)

        return await (locked(self.route.budget.directory_reads, read) if self.bucket.service.is_directory else read())

    async def _send_whole(self, path: str, body: Body) -> None:
        async with self._held(body.size, partial(self._read_whole, body)) as data:
            md5 = md5_of(data) if len(data) <= MAX_SMALL_FILE else await self.route.runtime.threads.run(md5_of, data)
            await self._with_headers(body, md5.hex(), partial(self.bucket.send, "put_object", path, data, md5))

    # ---- within the service

    async def copy(self, source: str, former: Mapping[str, str], path: str, info: FileInfo) -> None:
        """Have the service make the plain object of a file from the bytes of another, which may have the same path.
        Raises DFSError.

        :param former: the headers of that object.
        """

        async def copy_whole(**described: dict[str, str]) -> None:
            has_tags = objects.TAGGING in described["Headers"] or f"{objects.TAGGING}-count" in former
            directives = {"MetadataDirective": "REPLACE"} | ({"TaggingDirective": "REPLACE"} if has_tags else {})
            await self.bucket.change("copy_object", path, CopySource=self.bucket.at(source), **directives, **described)

        if info.size <= COPY_PART:
            return await self._in_any_form(info, objects.recorded_md5(former), copy_whole)

        create = partial(self.bucket.service.call, "create_multipart_upload", **self.bucket.at(path))
        created = await self._in_any_form(info, objects.IN_PARTS, create)
        note = Note(await self._source(), info.name, path, NOT_RESUMED, required(created, "UploadId"))
        try:
            await self._save(note)
            await self._copy_parts(source, note, info.size)
        except DFSError:
            with suppress(DFSError):  # the first error is the one to report, and clean_up tries again
                await self._abandon(note)
            raise
        await self._uploads.forget(note)

    async def _copy_parts(self, source: str, note: Note, size: int) -> None:
        length = max(COPY_PART, part_size(size))
        upload = self.bucket.at(note.path) | {"UploadId": note.upload_id}
        listed = []
        for number, offset in enumerate(range(0, size, length), 1):
            answer = await self.bucket.service.call(
                "upload_part_copy",
                **upload,
                PartNumber=number,
                CopySource=self.bucket.at(source),
                CopySourceRange=f"bytes={offset}-{min(size, offset + length) - 1}",
            )
            listed.append({"PartNumber": number, "ETag": required(required(answer, "CopyPartResult"), "ETag")})
        parts = {"Parts": listed}
        await self.bucket.change("complete_multipart_upload", note.path, UploadId=note.upload_id, MultipartUpload=parts)

    # ---- in parts

    @property
    def _uploads(self) -> OpenUploads:
        return OpenUploads(self.bucket)

    async def _source(self) -> str:
        return f"{(await self.route.client.status()).cluster_id.hex()}:{self.route.prefix}"

    async def _send_alone(self, path: str, file: RemoteFile, advance: Callable[[int], None]) -> None:
        if self.route.long_files.is_paused:  # the service counts from the beginning of an upload
            raise Paused
        await self._send_parts(path, file, advance)

    def _expired(self) -> Refused:
        """The error for an upload that has ended before its last part.  From now on, long files go one at a time."""
        service = self.bucket.service
        if service.is_directory:
            return Refused("the parts that were copied are gone from the disk")
        service.whole_line = service.whole_line or Lock()
        # The line about a failed file shows no hint, so the message has the advice.
        advice = "allow uploads more time there (MinIO ends them after a day; see MINIO_API_STALE_UPLOADS_EXPIRY)"
        return Refused(f"its upload has expired at {service.url} before the last part was sent; {advice}")

    async def _send_parts(self, path: str, file: RemoteFile, advance: Callable[[int], None]) -> None:
        seed = self._new_seed()
        wanted = Note(await self._source(), file.info.name, path, self._fingerprint(file.info, seed), seed=seed)
        resumed = await self._resume(wanted, file.info)
        if resumed is None:
            await self.bucket.service.check_room(file.size)
        body = await self._body(file, resumed[0].seed if resumed else wanted.seed)
        note, parts = resumed or (await self._create(wanted, body), {})
        is_noted = resumed is not None

        try:
            is_noted = is_noted or await self._save(note)
            await self._send_missing(note, body, parts, is_noted, advance)
            await self._complete(note, body, parts)
        except Exception as error:
            if not is_noted or not _may_resume(error):
                with suppress(DFSError):  # the first error is the one to report, and clean_up tries again
                    await self._abandon(note)
            raise

        if is_noted:
            with suppress(DFSError):  # the file is copied, and clean_up tries again
                await self._uploads.forget(note)

    async def _resume(self, wanted: Note, info: FileInfo) -> tuple[Note, dict[int, Part]] | None:
        """Find the open upload of this very file, with its parts.  That of another state of the file is aborted."""
        with suppress(PermissionDenied):  # keys that may only write begin anew each time
            if (note := await self._uploads.load(wanted.own_path)) is None:
                return None
            if note.fingerprint == self._fingerprint(info, note.seed):
                try:
                    return note, await self._uploads.parts(note)
                except FileNotFound:
                    self.bucket.service.warn(f"{note.name} is sent again, because {self._expired().message}")
                    return None
                except (Refused, Unsupported, PermissionDenied) as error:
                    reason = f"the keys need s3:ListMultipartUploadParts to go on with it ({error.message})"
                    self.bucket.service.warn(f"{note.name} is sent from its beginning, because {reason}")
            await self._uploads.abort(note)
        return None

    async def _create(self, wanted: Note, body: Body) -> Note:
        create = partial(self.bucket.service.call, "create_multipart_upload", **self.bucket.at(wanted.path))
        created = await self._with_headers(body, objects.IN_PARTS, create)
        return evolve(wanted, upload_id=required(created, "UploadId"))

    async def _save(self, note: Note) -> bool:
        """Store a note.  Returns False if the service refuses it, as a policy on names may.  The upload then goes on,
        but cannot be resumed.
        """
        try:
            await self._uploads.save(note)
        except Garbled:
            raise
        except PermissionDenied, Refused:
            return False
        return True

    async def _send_missing(
        self, note: Note, body: Body, parts: dict[int, Part], may_pause: bool, advance: Callable[[int], None]
    ) -> None:
        """Send the parts that ``parts`` lacks, and add them to it.

        After an error, those in flight are still waited for.  The next attempt need not send them, and none arrives
        after an abort.
        """
        length = part_size(body.size)
        offsets = enumerate(range(0, body.size, length), 1)
        errors: list[Exception] = []

        async def send(number: int, offset: int, size: int) -> Part:
            if may_pause and self.route.long_files.is_paused:
                raise Paused
            async with self._held(size, partial(body.read, self.route, offset, size)) as data:
                try:
                    etag = await self.bucket.send(
                        "upload_part", note.path, data, UploadId=note.upload_id, PartNumber=number
                    )
                except FileNotFound as error:
                    raise self._expired() from error
            return Part(size, etag)

        async def work() -> None:
            for number, offset in offsets:
                if errors:
                    return
                size = min(length, body.size - offset)
                try:
                    if number not in parts or parts[number].size != size:
                        parts[number] = await send(number, offset, size)
                except (DFSError, Paused) as error:
                    errors.append(error)
                else:
                    advance(max(0, min(size, body.file.size - offset)))  # progress counts the file's bytes

        at_once = 1 if self.bucket.service.is_directory else PARTS_AT_ONCE  # a disk takes them in order
        await gather(self.route.runtime.reactor, (work() for _ in range(at_once)))
        if errors:
            raise errors[0]

    async def _complete(self, note: Note, body: Body, parts: dict[int, Part]) -> None:
        count = -(-body.size // part_size(body.size))
        listed = [{"PartNumber": number, "ETag": parts[number].etag} for number in range(1, count + 1)]
        try:
            await self.bucket.change(
                "complete_multipart_upload", note.path, UploadId=note.upload_id, MultipartUpload={"Parts": listed}
            )
        except FileNotFound:  # an earlier attempt may have completed it, and lost its answer
            if not body.is_stored((await self.bucket.head(note.path)).headers or {}):
                raise

    async def _abandon(self, note: Note) -> None:
        await self._uploads.abort(note)
        await self._uploads.forget(note)

    # ---- what interrupted uploads have left

    async def clean_up(self, warn: Callable[[str, str], None]) -> None:
        """Abort the noted uploads that nobody will resume, because a service bills their parts.  Raises Unavailable."""
        with suppress(*UNANSWERED):  # of the listing.  The notes stay for the next run
            async for note, written in self._uploads.notes():
                try:
                    if await self._is_abandoned(note, written):
                        await self._abandon(note)
                except UNANSWERED as error:
                    message = (
                        f"what an upload of {note.name} has left at the service cannot be removed: {error.message}"
                    )
                    warn(message, "the next run tries again; the keys must be allowed to abort uploads and to delete")

    async def _is_abandoned(self, note: Note, written: float) -> bool:
        if note.source == await self._source():
            try:
                async with await self.route.client.open(note.name) as file:
                    if self._fingerprint(file.info, note.seed) != note.fingerprint:
                        return True
            except FileNotFound:
                return True

        # The upload may be that of a run which is still going, or which will be started again.
        try:
            parts = await self._uploads.parts(note)
        except FileNotFound:
            return True
        except PermissionDenied:  # then nobody can resume it either
            parts = {}
        last_part = max([written, *(part.time for part in parts.values())])
        return 0 < last_part < self.bucket.service.now_ms / 1000 - MAX_IDLE

    def _fingerprint(self, info: FileInfo, seed: str) -> str:
        """A hash of all that decides the parts and the headers of a file's object."""
        return hashlib.sha256(ascii(self._decisive(info, seed)).encode()).hexdigest()

    def _decisive(self, info: FileInfo, seed: str) -> object:
        return info.digest, info.size, part_size(info.size), sorted(objects.to_headers(info).items())


def _may_resume(error: Exception) -> bool:
    """Whether an upload is kept open after this error.  At a full service its parts would keep other files out, and a
    way that changes the bytes at each attempt does not mend by itself.
    """
    if isinstance(error, Full | Unsupported | BadDigest):
        return False
    is_interruption = not isinstance(error, DFSError)  # it was paused or cancelled
    return is_interruption or isinstance(error, (*PASSING, ChunkUnreachable))
