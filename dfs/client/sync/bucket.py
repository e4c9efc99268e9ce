"""Makes the calls to an S3 service with boto3 on threads, and turns their errors into DFSErrors.

boto3 finds endpoint and credentials, and signs.  It sends each request once, and retries.py says when it is repeated.

Only what all services offer is needed; test/services.py has their differences.  An answer that lacks something, or
cannot be parsed, raises BadAnswer, which concerns that one request.
"""

from __future__ import annotations

import hashlib
import re
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import partial
from io import BytesIO
from typing import Any, TypeVar
from urllib.parse import quote, urlencode

import boto3
import jwt
from attrs import Factory, evolve, frozen
from botocore import UNSIGNED
from botocore import exceptions as boto
from botocore.config import Config
from botocore.parsers import ResponseParserError
from botocore.session import Session
from botocore.utils import parse_timestamp
from urllib3.exceptions import SSLError

from dfs.client.errors import BadRequest, DFSError, FileNotFound, PermissionDenied, Unavailable
from dfs.client.sync.bucket_settings import SETTINGS, BucketSetting
from dfs.client.sync.compare import Entry, Listing
from dfs.client.sync.retries import Retries, RetryLimits
from dfs.client.sync.route import RequestFailed
from dfs.codec.text import pasted
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock

T = TypeVar("T")

FIRST_PATIENCE = 5.0
"""Seconds for which a service is tried that has never answered.  Its address is more likely wrong than its line."""

MAX_FAILURES = 32
"""If the service fails on so many requests in a row, it is taken to be down or full."""

TOKEN_SECONDS = 3600

WRITE_GAP = 1.0
"""Seconds between two writes of one key.  R2 and Google Cloud Storage refuse a faster one, and B2 may reorder them."""

NOTE_PREFIX = ".dfs-upload-"
"""Begins the path of a note on an open upload (see open_uploads.py)."""

CHECKSUM_HEADER = "x-amz-checksum-"

GATEWAY_ID = re.compile("[0-9a-f]{16}")  # the host id in the answers of a dfs gateway

MINIO_REQUEST_ID = re.compile("1[0-9A-F]{15}")  # the time in nanoseconds.  Proxies leave this header alone

MINIO_OWNER = {"DisplayName": "minio", "ID": "02d6176db174dc93cb1b899f7c6078f08654445fe8cf1b6ce98d8855f66bdbf4"}
"""Of the buckets of every MinIO.  It shows one behind a proxy that replaces the header Server, as nginx does."""

KEYS_HINT = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or choose a profile with --profile"
ADDRESS_HINT = "check --endpoint-url or AWS_ENDPOINT_URL"
PADDED_SECRET_HINT = "AWS_SECRET_ACCESS_KEY begins or ends with a space; remove that, unless it belongs to the key"
CONNECTION_ERRORS = (boto.ConnectionError, boto.HTTPClientError, boto.IncompleteReadError, SSLError)
PARSE_ERRORS = (ResponseParserError, LookupError, ValueError, TypeError, AttributeError, OverflowError)
"""What botocore raises for an answer that is not as its model says."""

HINTS = {
    "InvalidAccessKeyId": f"{ADDRESS_HINT}, and {KEYS_HINT}",
    "SignatureDoesNotMatch": KEYS_HINT,
    "RequestTimeTooSkewed": "correct the clock of this machine",
    "NoSuchBucket": "check its name; dfs does not create buckets",
    "NoSuchKey": "it was deleted during the run; run the same command again",
    "PreconditionFailed": "it was replaced during the run; run the same command again",
    "InvalidObjectState": "it is archived; restore it first",
}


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
BY_CODE: dict[str, type[DFSError]] = {
    "NotImplemented": Unsupported,
    "MethodNotAllowed": NotAllowed,
    "PreconditionFailed": Replaced,
    "InvalidArgument": InvalidArgument,
    "BadDigest": BadDigest,
    "XAmzContentSHA256Mismatch": BadDigest,
    "IncompleteBody": Garbled,
    "RequestTimeout": Garbled,
    "ClientDisconnect": Garbled,  # R2
    "ConnectionClosed": Garbled,  # Wasabi
    "SlowDown": ServiceFailed,
    "RequestRateLimitExceeded": ServiceFailed,  # Wasabi, with the status 403
}
BY_STATUS: dict[int, type[DFSError]] = {
    401: PermissionDenied,
    403: PermissionDenied,
    404: FileNotFound,
    429: ServiceFailed,
    501: Unsupported,
    507: Full,
}

PASSING = (Unavailable, ServiceFailed, Garbled)
LASTING = (Full, Unsupported, BadAnswer)
"""A request is repeated after an error that is among PASSING, and not among these."""

UNANSWERED = (PermissionDenied, Refused, ServiceFailed, FileNotFound)
"""What comes of a question that the keys may not ask, or that the service does not know."""


@frozen
class _Resource:
    """The document that a GetObject request is redirected to, such as a bucket's setting or a page of metrics.

    :ivar url: "" for that of the bucket.
    :ivar credentials: headers that take the place of the signature.
    """

    url: str
    query: str
    credentials: Mapping[str, str] = Factory(dict)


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


class Service:
    """One S3 endpoint.  Creating it blocks, and raises CommandFailed.

    :param timeout: seconds without an answer after which a request is repeated.  One that the service fails on is
        repeated for as long.
    :param max_outage: seconds for which a request is repeated while the service cannot be reached.
    :ivar warn: tells the user, for example of an outage that has lasted for ``timeout`` and is waited for longer.
    :ivar now_ms: the time of its last answer, by its own clock.
    :ivar refuses_tags: it has refused an upload with tags, and taken the same one without.
    :ivar has_folders: it may be MinIO, which keeps its objects in the folders of a file system.
    :ivar is_cloudflare: it may be R2, where the ETags of uploads in parts prove nothing, and names that are equal in
        Unicode's form NFC are one object.
    """

    _hints = HINTS
    is_dfs = is_cloudflare = has_folders = refuses_tags = False

    def __init__(
        self,
        reactor: Any,
        threads: IThreads,
        endpoint: str | None,
        profile: str | None,
        timeout: float,
        pool: int,
        max_outage: float = 0.0,
        warn: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._reactor = reactor
        self.warn = warn
        self._has_answered = self._has_warned = False
        self._threads = threads
        self._failures = self.now_ms = 0
        self.is_minio = self.allows_any_origin = False
        self._buckets: dict[str, int | None] | None = None
        self._asking = Lock()
        self._spacing = WriteSpacing(reactor)
        config = Config(
            connect_timeout=timeout,
            read_timeout=timeout,
            max_pool_connections=pool,
            retries={"total_max_attempts": 1},
            signature_version="s3v4",
            # Many services refuse the checksums that boto3 adds by default.  All of them check Content-MD5.
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )

        try:
            session = Session(profile=profile)
            session.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=_timestamp)
            if profile and not endpoint:  # AWS_ENDPOINT_URL would win, and it often names the cluster's own gateway
                endpoint = session.get_scoped_config().get("endpoint_url")
            self.client = boto3.Session(botocore_session=session).client("s3", endpoint_url=endpoint, config=config)
            credentials = session.get_credentials()
            self._limits = RetryLimits(timeout, max(timeout, max_outage), session.get_config_variable("max_attempts"))
        except (boto.BotoCoreError, ValueError) as error:
            raise CommandFailed(f"cannot use S3: {error}", "check the flags and the AWS configuration", 2) from error
        if credentials is None:
            raise CommandFailed("no S3 credentials were found", KEYS_HINT, 7)
        if credentials.method == "env":  # the client signs with this object
            credentials.access_key = pasted(credentials.access_key)
            credentials.token = credentials.token and pasted(credentials.token)
            secret = credentials.secret_key = pasted(credentials.secret_key, keeps_spaces=True)
            self._hints = HINTS if secret == pasted(secret) else HINTS | {"SignatureDoesNotMatch": PADDED_SECRET_HINT}

        self._credentials = credentials
        self.access_key: Callable[[], str] = lambda: credentials.access_key  # it may block
        self.url: str = self.client.meta.endpoint_url

        for operation in ("PutObject", "CreateMultipartUpload"):
            self.client.meta.events.register(f"provide-client-params.s3.{operation}", _keep_headers)
            self.client.meta.events.register(f"before-call.s3.{operation}", _send_headers)
        self.client.meta.events.register("provide-client-params.s3.GetObject", _keep_resource)
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_resource)
        self.client.meta.events.register_first("choose-signer.s3.GetObject", _sign_unless_token)
        self.client.meta.events.register_last("request-created.s3", _accept_gzip)
        self.client.meta.events.register("after-call.s3", self._note_time)

    def _note_time(self, http_response: Any, **_: Any) -> None:
        self._has_answered = True
        self._has_warned = False
        with suppress(ValueError, OverflowError):  # without a time, nothing counts as old
            self.now_ms = int(parsedate_to_datetime(http_response.headers.get("date", "")).timestamp()) * 1000

    def ask_for_checksums(self) -> None:
        """Make all later downloads ask for the checksum that their object was stored with."""
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_checksum)

    async def run(self, function: Callable[..., T], *arguments: Any) -> T:
        """Run a blocking function once on a thread, and translate its errors.  Raises DFSError."""
        with self._translated():
            result: T = await self._threads.run(function, *arguments)
        return result

    async def request(self, function: Callable[..., T], *arguments: Any) -> T:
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

    async def _repeat(self, function: Callable[..., T], *arguments: Any) -> T:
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

    async def write(self, at: Mapping[str, str], function: Callable[[], T]) -> T:
        """Run a function that replaces or deletes an object, WRITE_GAP after the last one for its key."""
        if self.is_minio or self.is_dfs:
            return await self.request(function)
        await self._spacing.wait(at["Bucket"], at["Key"])
        result = await self.request(function)
        self._spacing.note(at["Bucket"], at["Key"])
        return result

    def note_age(self, at: Mapping[str, str], answer: Mapping[str, Any]) -> None:
        """Delay the next write of an object that an answer shows to be new.  Another process may have written it."""
        # Both times have whole seconds, so they may differ by one although next to no time has passed.
        if answer.get("LastModified") and self.now_ms - _time_ms(answer) <= 1000:
            self._spacing.note(at["Bucket"], at["Key"])

    async def document(self, bucket: str, query: Mapping[str, str], limit: int, path: str = "") -> bytes:
        """Fetch a sub-resource of a bucket as raw bytes, or else the document at ``path``.  Raises Refused if it
        reaches ``limit`` bytes.
        """
        resource = _Resource(path and self.url.rstrip("/") + path, urlencode(query, quote_via=quote))
        return await self.request(self._fetch, bucket, resource, limit, path or f"/{bucket}?{next(iter(query))}")

    async def metrics(self, path: str, limit: int) -> bytes:
        """GET a page of MinIO's metrics, which takes a token instead of a signature.  It may have ``limit`` bytes."""

        def fetch() -> bytes:
            keys = self._credentials.get_frozen_credentials()
            claims = {"sub": keys.access_key, "iss": "prometheus", "exp": self.now_ms // 1000 + TOKEN_SECONDS}
            secret = _hmac_block(keys.secret_key)
            headers = {"Authorization": f"Bearer {jwt.encode(claims, secret, 'HS512')}"}
            if keys.token:
                headers["X-Amz-Security-Token"] = keys.token
            return self._fetch("minio", _Resource(self.url.rstrip("/") + path, "", headers), limit, path)

        return await self.request(fetch)

    def _fetch(self, bucket: str, resource: _Resource, limit: int, title: str) -> bytes:
        """Send a GetObject with another URL, because boto3 parses the answer of every other operation.  It blocks."""
        try:
            with closing(self.client.get_object(Bucket=bucket, Key="-", Resource=resource)["Body"]) as body:
                if len(content := bytes(body.read(limit))) == limit or body.read(1):
                    raise Refused(f"{self.url} has sent a document of more than {limit >> 20} MiB")
                return content
        except boto.ClientError as error:
            error.operation_name = f"GET {title}"
            raise

    async def host_id(self, bucket: str) -> str:
        """Make a first request, and return the host id in its answer.  In that header a gateway of dfs names its
        cluster.

        Call it first: it also learns which kind of service this is.
        """
        answer = await (self.call("list_objects_v2", Bucket=bucket, MaxKeys=1) if bucket else self.call("list_buckets"))
        server = answer["ResponseMetadata"]["HTTPHeaders"].get("server", "")
        host_id = str(answer["ResponseMetadata"].get("HostId", ""))
        self.is_dfs = bool(GATEWAY_ID.fullmatch(host_id))
        self.is_cloudflare = server == "cloudflare"
        if server.startswith("MinIO"):
            self.is_minio = True
            self.client.meta.events.register("before-call.s3.GetObject", _ask_for_tags, unique_id="dfs-tags")
        request_id = str(answer["ResponseMetadata"].get("RequestId", ""))
        self.has_folders = self.is_minio or (not self.is_dfs and bool(MINIO_REQUEST_ID.fullmatch(request_id)))
        return host_id

    async def probe_cors(self) -> None:
        """Find out whether the service allows requests from any origin, and set ``allows_any_origin``.  MinIO has one
        list of origins for all buckets, which S3 does not show.
        """
        self.client.meta.events.register("before-call.s3.ListBuckets", _send_origin)
        answer = await self.call("list_buckets")
        self.allows_any_origin = "access-control-allow-origin" in answer["ResponseMetadata"]["HTTPHeaders"]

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

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except boto.ClientError as error:
            found = error.response.get("Error", {})
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            code = found.get("Code") or str(status)
            kind = BY_STATUS.get(status, ServerError if status >= 500 else Refused)
            if "Quota" in code:  # it is full, whether it says so by 400 or by 403
                kind = Full
            kind = BY_CODE.get(code, kind)
            message = f"{self.url} answered {code} to {error.operation_name}: {found.get('Message') or 'no reason'}"
            raise kind(message, self._hints.get(code, "")) from error
        except boto.SSLError as error:
            raise Unavailable(str(error), "if the certificate is your own, name it in AWS_CA_BUNDLE") from error
        except boto.ConnectionError as error:
            raise Unavailable(f"{self.url} does not answer: {error}", f"{ADDRESS_HINT}, then run this again") from error
        except (
            CONNECTION_ERRORS
        ) as error:  # some services hang up on an object that they refuse, so the others are still tried
            raise ServerError(f"{self.url} did not finish its answer: {error}", "run this again") from error
        except boto.BotoCoreError as error:
            raise Refused(" ".join(str(error).split())) from error
        except DFSError:  # some are a ValueError too
            raise
        except PARSE_ERRORS as error:
            reason = " ".join(str(error).split())[:200]
            raise BadAnswer(f"{self.url} sent an answer that cannot be read: {reason}", "run this again") from error


def required(answer: Mapping[str, Any], field: str) -> Any:
    """A field of an answer.  Raises BadAnswer if it is missing."""
    if answer.get(field) in (None, ""):
        raise BadAnswer(f"the service's answer has no valid {field}", "run this again")
    return answer[field]


def _keep_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """A hook of boto3 that takes our parameter ``Headers`` aside, to be sent as it is. boto3 would refuse metadata that
    is not ASCII, and parse Expires.
    """
    context["dfs_headers"] = params.pop("Headers")


def _send_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    params["headers"].update(context["dfs_headers"])


def _keep_resource(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    context["dfs_resource"] = params.pop("Resource", None)
    context["dfs_accepts_gzip"] = params.pop("AcceptsGzip", False)


def _accept_gzip(request: Any, **_: Any) -> None:
    """Add ``Accept-Encoding: gzip`` to a request that is already signed.  Google Cloud Storage changes that header
    before it verifies the signature.
    """
    if request.context.get("dfs_accepts_gzip"):
        request.headers["Accept-Encoding"] = "gzip"


def _ask_for_resource(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    if resource := context["dfs_resource"]:
        params["url"] = f"{resource.url or params['url'].removesuffix('-')}?{resource.query}".removesuffix("?")
        params["headers"].update(resource.credentials)


def _sign_unless_token(context: dict[str, Any], **_: Any) -> object:
    resource = context.get("dfs_resource")
    return UNSIGNED if resource and resource.credentials else None


def _hmac_block(secret: str) -> bytes:
    """Pad a secret with zeros, as HMAC does itself.  PyJWT warns of the short secrets that MinIO allows."""
    return secret.encode().ljust(hashlib.sha512().block_size, b"\0")


def _ask_for_checksum(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """
    Request the stored checksum by a header.  The parameter would make boto3 compute it, which fails for a resumed
    download.
    """
    if not context["dfs_resource"]:
        params["headers"][f"{CHECKSUM_HEADER}mode"] = "ENABLED"


def _ask_for_tags(params: dict[str, Any], **_: Any) -> None:
    """Add the header that makes MinIO send an object's tags along with it, which saves a request for each."""
    params["headers"]["x-amz-tagging-directive"] = "ACCESS"


def _send_origin(params: dict[str, Any], **_: Any) -> None:
    params["headers"]["Origin"] = "http://any.invalid"


def _timestamp(text: str) -> datetime | None:
    """Parse a time, or return None.  botocore's own parser takes most of the time of a listing."""
    with suppress(ValueError, OverflowError):
        return datetime.fromisoformat(text) if text.endswith("Z") else parsedate_to_datetime(text)
    try:
        parsed: datetime = parse_timestamp(text)
    except (ValueError, OverflowError, RuntimeError):
        return None
    return parsed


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

    async def has_versions(self) -> bool | None:
        """Whether versioning is on.  None if the keys may not ask."""
        try:
            answer = await self.service.call("get_bucket_versioning", Bucket=self.name)
        except Unsupported:
            return False
        except UNANSWERED:
            return None
        return bool(answer.get("Status") == "Enabled")

    async def _present(self) -> Listing:
        after: dict[str, str] = {}
        while True:
            page = await self.service.call("list_objects_v2", Bucket=self.name, Prefix=self.prefix, **after)
            token = page.get("NextContinuationToken")
            is_cut = page.get("IsTruncated") and (not token or token == after.get("ContinuationToken"))
            if "IsTruncated" not in page or is_cut:
                raise Refused(f"{self.service.url} does not list objects as S3 does (ListObjectsV2)", ADDRESS_HINT)
            for found in sorted(page.get("Contents", ()), key=key_of):
                yield self._listed(found)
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

    async def read(self, path: str, version: str = "") -> tuple[bytes, Entry]:
        """Fetch a small object whole.  Its time has whole seconds, or is 0.  Raises FileNotFound."""
        at = self.at(path, version)

        # No tuple: a listing waits for this, and Python 3.11's anext() with a default takes one for several arguments.
        def read() -> Any:
            answer = self.service.client.get_object(**at)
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
