"""Makes the calls to an S3 service on threads, and names their errors.  retries.py says when a request is repeated.

Only what all services offer is needed; test/services.py has their differences.  An answer that lacks something, or
cannot be parsed, raises BadAnswer, which concerns that one request.
"""

import hashlib
import re
from abc import ABC, abstractmethod
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from datetime import datetime
from functools import partial
from io import BytesIO
from math import inf
from typing import Any

from attrs import evolve, frozen

from dfs.client.errors import BadRequest, DFSError, FileNotFound, PermissionDenied, Unavailable
from dfs.client.sync.bucket_settings import SETTINGS, BucketSetting
from dfs.client.sync.compare import Entry, Listing
from dfs.client.sync.retries import Retries, RetryLimits
from dfs.client.sync.route import RequestFailed
from dfs.runtime.concurrency import pause
from dfs.runtime.locks import Lock

FIRST_PATIENCE = 5.0
"""Seconds for which a service is tried that has never answered.  Its address is more likely wrong than its line."""

MAX_FAILURES = 32
"""If the service fails on so many requests in a row, it is taken to be down or full."""

WRITE_GAP = 1.0
"""Seconds between two writes of one key.  R2 and Google Cloud Storage refuse a faster one, and B2 may reorder them."""

NOTE_PREFIX = ".dfs-upload-"
"""Begins the path of a note on an open upload (see open_uploads.py)."""

CHECKSUM_HEADER = "x-amz-checksum-"

GATEWAY_ID = re.compile("[0-9a-f]{16}")  # the host id in the answers of a dfs gateway

MINIO_REQUEST_ID = re.compile("1[0-9A-F]{15}")  # the time in nanoseconds.  Proxies leave this header alone

MINIO_OWNER = {"DisplayName": "minio", "ID": "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"}
"""Of the buckets of every MinIO.  It shows one behind a proxy that replaces the header Server, as nginx does."""

ADDRESS_HINT = "check --endpoint-url or AWS_ENDPOINT_URL"


class Refused(BadRequest):
    """The service refused one request.  Others may succeed."""


class Replaced(Refused):
    """The object is no longer the one that was listed."""


class InvalidArgument(Refused):
    """The service does not take a header or a parameter of the request."""


class Garbled(Refused):
    """The request did not arrive as it was sent.  The same one may succeed later."""


class BadDigest(Garbled):
    """The bytes of the request were changed on the way."""


class BadAnswer(Garbled):
    """The answer lacks something, or cannot be parsed."""


class ServiceFailed(DFSError):
    """The service failed on one request, however often it was repeated."""

    exit_code = 5


class ServerError(ServiceFailed, RequestFailed):
    """The service answered with a status of 5xx, or hung up."""


class Full(ServiceFailed):
    """The service has no space left, or a quota is used up."""


class Unsupported(ServiceFailed):
    """The service does not have this operation."""


class NotAllowed(Refused):
    """The service answered MethodNotAllowed, which some services say of an operation that they do not have."""


UNSUPPORTED = (Unsupported, NotAllowed)

PASSING = (Unavailable, ServiceFailed, Garbled)
LASTING = (Full, Unsupported, BadAnswer)
"""A request is repeated after an error that is among PASSING, and not among these."""

UNANSWERED = (PermissionDenied, Refused, ServiceFailed, FileNotFound)
"""What comes of a question that the keys may not ask, or that the service does not know."""


class WriteSpacing:
    """Keeps two writes of one key WRITE_GAP apart.  It remembers only the keys of that time."""

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self._free_at: dict[tuple[str, str], float] = {}  # by bucket and key, the earliest first

    def note(self, bucket: str, key: str) -> None:
        """Remember that a key has just been written."""
        now = self._reactor.seconds()
        while self._free_at and self._free_at[oldest := next(iter(self._free_at))] <= now:
            del self._free_at[oldest]
        self._free_at.pop((bucket, key), None)
        self._free_at[bucket, key] = now + WRITE_GAP

    async def wait(self, bucket: str, key: str) -> None:
        """Wait until a key may be written."""
        if (free_at := self._free_at.get((bucket, key))) is not None:
            await pause(self._reactor, max(0.0, free_at - self._reactor.seconds()))


class Service(ABC):
    """A store of objects that answers the operations of S3: a real service (boto_service.py), or a folder (directory/).

    :ivar client: has a blocking method for each operation, with the parameters and the answers that boto3 gives it.
    :ivar connection_errors: what the body of a download raises if it may go on with a new request.
    :ivar warn: tells the user, for example of an outage that has lasted for long and is still waited for.
    :ivar now_ms: the time of its last answer, by its own clock.
    :ivar refuses_tags: it has refused an upload with tags, and taken the same one without.
    :ivar has_folders: it may be MinIO, which keeps its objects in the folders of a file system.
    :ivar is_cloudflare: it may be R2, where the ETags of uploads in parts prove nothing, and names that are equal in
        Unicode's form NFC are one object.
    :ivar whole_line: is there once the service has ended an upload that took too long.  Each long file then takes it.
    """

    client: Any
    url: str
    connection_errors: tuple[type[Exception], ...] = ()
    is_amazon = is_dfs = is_directory = is_cloudflare = has_folders = refuses_tags = False

    def __init__(self, reactor: Any, limits: RetryLimits, warn: Callable[[str], None]) -> None:
        self._reactor = reactor
        self._limits = limits
        self.warn = warn
        self._has_answered = self._has_warned = False
        self._failures = self.now_ms = 0
        self.is_minio = self.allows_any_origin = False
        self._buckets: dict[str, int | None] | None = None
        self._asking = Lock()
        self.whole_line: Lock | None = None
        self._spacing = WriteSpacing(reactor)

    @abstractmethod
    async def run[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Run a blocking function once on a thread, and translate its errors.  Raises DFSError."""

    def status_of(self, error: Exception) -> int:
        """The HTTP status of an error that ``client`` has raised, or 0 if it has none."""
        return 0

    async def request[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Run a blocking function that uses ``client``, and repeat it after an error that may pass.  Raises DFSError.

        The function must give the same result when it is called again.  The pages of a paginator do not: after an error
        they just end.
        """
        try:
            result = await self._repeat(function, *arguments)
        except ServiceFailed as error:
            self._failures += not isinstance(error, Unsupported)
            if self._failures < MAX_FAILURES:
                raise
            message = f"{MAX_FAILURES} requests in a row failed; {error.message}"
            raise Unavailable(message, "run the same command again when the service has recovered") from error
        self._failures = 0
        return result

    async def _repeat[T](self, function: Callable[..., T], *arguments: Any) -> T:
        limits = self._limits
        if not self._has_answered:
            patience = min(limits.errors, FIRST_PATIENCE)
            limits = evolve(limits, errors=patience, outage=patience)
        retries = Retries(limits)

        while True:
            try:
                return await self.run(function, *arguments)
            except LASTING:
                raise
            except PASSING as error:
                now = self._reactor.seconds()
                if (seconds := retries.failed(now, isinstance(error, Unavailable))) is None:
                    raise
            if limits.errors <= retries.outage_length(now) < limits.outage and not self._has_warned:
                self._has_warned = True
                self.warn(f"{self.url} cannot be reached; dfs waits up to {limits.outage:g} s for it")
            await pause(self._reactor, seconds)

    async def call(self, operation: str, **parameters: Any) -> Any:
        """Make one request.  Raises DFSError."""
        return await self.request(lambda: getattr(self.client, operation)(**parameters))

    async def write[T](self, at: Mapping[str, str], function: Callable[[], T]) -> T:
        """Run a function that replaces or deletes an object, WRITE_GAP after the last one for its key."""
        if self.is_minio or self.is_dfs:
            return await self.request(function)
        await self._spacing.wait(at["Bucket"], at["Key"])
        result = await self.request(function)
        self._spacing.note(at["Bucket"], at["Key"])
        return result

    def expecting_write(self) -> AbstractContextManager[None]:
        """A context in which a small file is read and then written.  Other writes may wait to share its commit."""
        return nullcontext()

    async def check_room(self, size: int) -> None:
        """Raises Full if a file of this size is known not to fit."""
        return

    def note_age(self, at: Mapping[str, str], answer: Mapping[str, Any]) -> None:
        """Delay the next write of an object that an answer shows to be new.  Another process may have written it."""
        # Both times have whole seconds, so they may differ by one although next to no time has passed.
        if answer.get("LastModified") and self.now_ms - _time_ms(answer) <= 1000:
            self._spacing.note(at["Bucket"], at["Key"])

    async def document(self, bucket: str, query: Mapping[str, str], limit: int, path: str = "") -> bytes:
        """Fetch a sub-resource of a bucket as raw bytes, or else the document at ``path``.  Raises Refused if it
        reaches ``limit`` bytes, and Unsupported if the service speaks no HTTP.
        """
        raise Unsupported(f"{self.url} serves no documents")

    async def metrics(self, path: str, limit: int) -> bytes:
        """Fetch a page of MinIO's metrics, which may have ``limit`` bytes."""
        raise Unsupported(f"{self.url} serves no metrics")

    async def host_id(self, bucket: str) -> str:
        """Make a first request, and return the host id in its answer.  In that header a gateway of dfs names its
        cluster.

        Call it first: it also learns which kind of service this is.
        """
        answer = await (self.call("list_objects_v2", Bucket=bucket, MaxKeys=1) if bucket else self.call("list_buckets"))
        server = answer["ResponseMetadata"]["HTTPHeaders"].get("server", "")
        host_id = str(answer["ResponseMetadata"].get("HostId", ""))
        self.is_dfs = bool(GATEWAY_ID.fullmatch(host_id))
        self.is_amazon = server == "AmazonS3"
        self.is_cloudflare = server == "cloudflare"
        if server.startswith("MinIO"):
            self._note_minio()
        request_id = str(answer["ResponseMetadata"].get("RequestId", ""))
        self.has_folders = self.is_minio or (not self.is_dfs and bool(MINIO_REQUEST_ID.fullmatch(request_id)))
        return host_id

    def _note_minio(self) -> None:
        self.is_minio = True

    async def buckets(self) -> dict[str, int | None]:
        """The names of all buckets, each with the wall time in ms at which it was made."""
        pages: list[Any] = await self.request(lambda: list(self.client.get_paginator("list_buckets").paginate()))
        self.is_minio |= pages[0].get("Owner") == MINIO_OWNER
        found = [bucket for page in pages for bucket in page.get("Buckets", ())]
        return {
            required(each, "Name"): _time_ms(each, "CreationDate") if each.get("CreationDate") else None
            for each in found
        }

    async def identity(self, bucket: str) -> str:
        """A hash of the bucket's address, name and time of creation.  It tells a bucket from one of the same name that
        is at another address, or was made anew.  It is "" if the keys may not list the buckets.
        """
        async with self._asking:
            if self._buckets is None:
                try:
                    self._buckets = await self.buckets()
                except UNANSWERED:
                    self._buckets = {}
        if (made_ms := self._buckets.get(bucket)) is None:
            return ""
        return hashlib.sha256(ascii((self.url.rstrip("/"), bucket, made_ms)).encode()).hexdigest()[:12]


def required(answer: Mapping[str, Any], field: str) -> Any:
    """A field of an answer.  Raises BadAnswer if it is missing."""
    if answer.get(field) in (None, ""):
        raise BadAnswer(f"the service's answer has no valid {field}", "run this again")
    return answer[field]


def _time_ms(listed: Mapping[str, Any], key: str = "LastModified") -> int:
    moment: datetime = required(listed, key)
    return round(moment.timestamp() * 1000)


def etag_of(answer: Mapping[str, Any]) -> str:
    return str(answer.get("ETag", "")).removeprefix("W/").strip('"')


def key_of(listed: Mapping[str, Any]) -> str:
    return str(required(listed, "Key"))


def _newness(listed: dict[str, Any]) -> tuple[int, bool, bool]:
    return _time_ms(listed), bool(listed.get("IsLatest")), "Size" in listed


def new_md5(data: bytes = b"") -> Any:
    return hashlib.md5(data, usedforsecurity=False)


def is_note(path: str) -> bool:
    """Whether a path below a bucket's prefix is that of a note on an open upload."""
    return path.startswith(NOTE_PREFIX) and bool(re.fullmatch("[0-9a-f]{32}", path.removeprefix(NOTE_PREFIX)))


def md5_of(data: bytes) -> bytes:
    return bytes(new_md5(data).digest())


@frozen
class Bucket:
    """The objects of a bucket whose keys begin with ``prefix``.  With ``until_ms`` it is a read-only view of the bucket
    at that time, made from its versions.
    """

    service: Service
    name: str
    prefix: str
    until_ms: int | None = None

    def at(self, path: str, version: str = "") -> dict[str, str]:
        """The parameters that name an object."""
        return {"Bucket": self.name, "Key": self.prefix + path} | ({"VersionId": version} if version else {})

    async def settings(self, among: Iterable[BucketSetting] = SETTINGS) -> AsyncIterator[str]:
        """The title of each setting that the bucket has, or that could not be read.  Raises Unavailable."""
        for row in among:
            try:
                if row.probe and row.probe.is_set(await self.service.call(row.probe.operation, Bucket=self.name)):
                    yield row.title
            except Unavailable:
                raise
            except DFSError as error:
                if not isinstance(error, (FileNotFound, *UNSUPPORTED)):
                    yield f"{row.title} (could not be read)"

    async def entries(self) -> Listing:
        """Every object but the notes on open uploads, by its path below the prefix, in the service's order."""
        async for path, entry in self.listed():
            if not is_note(path):
                yield path, entry

    def listed(self) -> Listing:
        """Every object, by its path below the prefix, in the service's order."""
        return self._present() if self.until_ms is None else self._past(self.until_ms)

    async def _past(self, until_ms: int) -> Listing:
        """
        Yield each key's newest version up to ``until_ms``, unless that is a delete marker.

        Versions and markers come in two lists.  Where their times cannot tell the order, the version counts.
        """
        best = None
        async for page in self._version_pages(self.prefix):
            for found in sorted((*page.get("Versions", ()), *page.get("DeleteMarkers", ())), key=key_of):
                if best and best["Key"] != found["Key"]:
                    if "Size" in best:
                        yield self._listed(best)
                    best = None
                if _time_ms(found) <= until_ms and (not best or _newness(found) > _newness(best)):
                    best = found
        if best and "Size" in best:
            yield self._listed(best)

    async def versions(self, path: str) -> AsyncIterator[Entry]:
        """Yield the versions of one object, newest first, without delete markers."""
        key = self.prefix + path
        async for page in self._version_pages(key):
            for found in page.get("Versions", ()):
                if key_of(found) == key:
                    yield self._listed(found)[1]

    async def first_versions(self) -> Listing:
        """Yield the oldest version of every object, also of a deleted one."""
        oldest = None
        async for page in self._version_pages(self.prefix):
            for found in page.get("Versions", ()):  # by key, and then newest first
                if oldest and oldest["Key"] != found["Key"]:
                    yield self._listed(oldest)
                oldest = found
        if oldest:
            yield self._listed(oldest)

    async def _version_pages(self, prefix: str) -> AsyncIterator[Any]:
        """Yield the pages of a listing of versions.  Raises Refused if the service has none as S3 has."""
        after: dict[str, str] = {}
        unlisted = Refused(f"{self.service.url} does not list versions as S3 does", "restore without --at")
        while True:
            try:
                page = await self.service.call("list_object_versions", Bucket=self.name, Prefix=prefix, **after)
            except Unsupported as error:
                raise unlisted from error
            markers = {
                name: page[f"Next{name}"] for name in ("KeyMarker", "VersionIdMarker") if page.get(f"Next{name}")
            }
            is_cut = page.get("IsTruncated") and ("KeyMarker" not in markers or markers == after)
            versions = page.get("Versions", ())
            is_whole = all(each.get("VersionId") and each.get("LastModified") and "Size" in each for each in versions)
            if is_cut or not is_whole:
                raise unlisted
            yield page
            if not page.get("IsTruncated"):
                return
            after = markers

    def _listed(self, found: dict[str, Any]) -> tuple[str, Entry]:
        """Turn an object of a listing into its path and its Entry.  A size that is missing is -1, which no file has."""
        time_ns = _time_ms(found) * 10**6 if found.get("LastModified") else 0
        entry = Entry(found.get("Size", -1), time_ns, etag=etag_of(found), version=found.get("VersionId") or "")
        return key_of(found).removeprefix(self.prefix), entry

    async def has_versions(self, written: str = "") -> bool | None:
        """Whether versioning is on.  None if the keys may not ask.

        :param written: an object that was just written.  If the keys may not ask, its version id tells.
        """
        try:
            answer = await self.service.call("get_bucket_versioning", Bucket=self.name)
        except Unsupported:
            return False
        except UNANSWERED:
            if not written:
                return None
            headers = (await self.head(written)).headers or {}
            return headers.get("x-amz-version-id", "null") != "null"
        return bool(answer.get("Status") == "Enabled")

    async def _present(self) -> Listing:
        async for page in self.pages():
            for found in sorted(page, key=key_of):
                yield self._listed(found)

    async def pages(self, **more: int) -> AsyncIterator[list[dict[str, Any]]]:
        """Yield the pages of a listing of the present objects, as the service gives them."""
        after: dict[str, str] = {}
        while True:
            page = await self.service.call("list_objects_v2", Bucket=self.name, Prefix=self.prefix, **after, **more)
            token = page.get("NextContinuationToken")
            is_cut = page.get("IsTruncated") and (not token or token == after.get("ContinuationToken"))
            if "IsTruncated" not in page or is_cut:
                raise Refused(f"{self.service.url} does not list objects as S3 does (ListObjectsV2)", ADDRESS_HINT)
            yield page.get("Contents", [])
            if not page["IsTruncated"]:
                return
            after = {"ContinuationToken": token}

    async def head(self, path: str, version: str = "") -> Entry:
        """Look up an object and its headers.  A size that is missing is -1.  Raises FileNotFound."""
        at = self.at(path, version)
        found = await self.service.call("head_object", **at)
        if self.service.is_cloudflare and not path.isascii() and not await self._is_spelled_so(path):
            raise FileNotFound(f"{path} is spelled otherwise at {self.service.url}")
        self.service.note_age(at, found)
        headers = found["ResponseMetadata"]["HTTPHeaders"]
        return Entry(found.get("ContentLength", -1), etag=etag_of(found), headers=headers)

    async def _is_spelled_so(self, path: str) -> bool:
        """Whether an object has exactly this name.  R2 finds it under any equal one, and only its listing tells.

        Otherwise a file that is renamed to another spelling would count as copied, and then be deleted."""
        async for rest, _ in evolve(self, prefix=self.prefix + path)._present():
            if not rest:
                return True
        return False

    async def read(self, path: str, version: str = "", limit: float = inf) -> tuple[bytes, Entry]:
        """Fetch a small object whole.  Its time has whole seconds, or is 0.  Raises FileNotFound.

        :param limit: an object of more bytes is not fetched, and its content is given as empty.
        """
        at = self.at(path, version)

        def read() -> Any:
            answer = self.service.client.get_object(**at)
            if answer.get("ContentLength", 0) > limit:
                answer["Body"].close()
                return answer | {"Body": b""}
            return answer | {"Body": bytes(answer["Body"].read())}

        found = await self.service.request(read)
        content: bytes = found["Body"]
        self.service.note_age(at, found)
        time_ns = _time_ms(found) * 10**6 if found.get("LastModified") else 0
        headers = found["ResponseMetadata"]["HTTPHeaders"]
        return content, Entry(len(content), time_ns, etag=etag_of(found), headers=headers)

    async def send(self, operation: str, path: str, body: bytes, md5: bytes = b"", **parameters: Any) -> str:
        """Upload an object or a part with its MD5, which the service verifies.  Returns the ETag.

        :param md5: of the body, if the caller has it already.
        """
        at = self.at(path)
        call = getattr(self.service.client, operation)

        def send() -> str:
            stream.seek(0)
            digest = b64encode(md5 or md5_of(stream.getvalue())).decode()
            return str(required(call(**at, Body=stream, ContentMD5=digest, **parameters), "ETag"))

        # The error of a failed attempt refers to the body until the garbage collector comes.  Closing frees it at once.
        with BytesIO(body) as stream:
            return await (self.service.request(send) if operation == "upload_part" else self.service.write(at, send))

    async def change(self, operation: str, path: str, **parameters: Any) -> None:
        """Delete an object, or complete its upload."""
        at = self.at(path)
        await self.service.write(at, partial(getattr(self.service.client, operation), **at, **parameters))
