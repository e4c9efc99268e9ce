"""Reaches an S3 service with boto3, and turns its errors into DFSErrors.  No other part of a mirror needs boto3.

boto3 finds endpoint and credentials, and signs.  It sends each request once.
"""

import hashlib
import os
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Any
from urllib.parse import quote, urlencode

import boto3
import jwt
from attrs import Factory, frozen
from botocore import UNSIGNED
from botocore import exceptions as boto
from botocore.config import Config
from botocore.parsers import ResponseParserError
from botocore.session import Session
from botocore.utils import parse_timestamp
from urllib3.exceptions import SSLError

from dfs.client.errors import DFSError, FileNotFound, PermissionDenied, Unavailable
from dfs.client.sync.bucket import (
    ADDRESS_HINT,
    CHECKSUM_HEADER,
    BadAnswer,
    BadDigest,
    Full,
    Garbled,
    InvalidArgument,
    NotAllowed,
    Refused,
    Replaced,
    ServerError,
    Service,
    ServiceFailed,
    Unsupported,
    md5_of,
)
from dfs.client.sync.options import ServiceKeys
from dfs.client.sync.retries import RetryLimits
from dfs.codec.text import pasted
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import IThreads

TOKEN_SECONDS = 3600

KEYS_HINT = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or choose a profile with --profile"
PADDED_SECRET_HINT = "AWS_SECRET_ACCESS_KEY begins or ends with a space; remove that, unless it belongs to the key"
CONNECTION_ERRORS = (boto.ConnectionError, boto.HTTPClientError, boto.IncompleteReadError, SSLError)
PARSE_ERRORS = (ResponseParserError, LookupError, ValueError, TypeError, AttributeError, OverflowError)
"""What botocore raises for an answer that is not as its model says."""

STORED_KEYS_HINT = "check the address of the service, the access key and its secret"
HINTS = {
    "InvalidAccessKeyId": f"{ADDRESS_HINT}, and {KEYS_HINT}",
    "SignatureDoesNotMatch": KEYS_HINT,
    "RequestTimeTooSkewed": "correct the clock of this machine",
    "NoSuchBucket": "check its name; dfs does not create buckets",
    "NoSuchKey": "it was deleted during the run; run the same command again",
    "PreconditionFailed": "it was replaced during the run; run the same command again",
    "InvalidObjectState": "it is archived; restore it first",
}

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
    408: Garbled,
    429: ServiceFailed,
    501: Unsupported,
    507: Full,
}
REQUEST_ID = "x-amz-request-id"


class ProxyAnswer(Unavailable):
    """A proxy has answered in the place of the service, as Traefik does with 404 while the service restarts."""


@frozen
class _Resource:
    """The document that a GetObject request is redirected to, such as a bucket's setting or a page of metrics.

    :ivar url: "" for that of the bucket.
    :ivar credentials: headers that take the place of the signature.
    """

    url: str
    query: str
    credentials: Mapping[str, str] = Factory(dict)


class BotoService(Service):
    """One S3 endpoint.  Creating it blocks, and raises CommandFailed.

    :param timeout: seconds without an answer after which a request is repeated.  One that the service fails on is
        repeated for as long.
    :param max_outage: seconds for which a request is repeated while the service cannot be reached.
    """

    _hints = HINTS
    connection_errors = CONNECTION_ERRORS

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
        keys: ServiceKeys | None = None,
    ) -> None:
        config = Config(
            connect_timeout=timeout,
            read_timeout=timeout,
            max_pool_connections=pool,
            retries={"total_max_attempts": 1},
            signature_version="s3v4",
            # Many services refuse the checksums that boto3 adds by default.  All of them check Content-MD5.
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
            ignore_configured_endpoint_urls=keys is not None or None,
        )

        try:
            session = Session(profile=profile) if keys is None else _session_with(keys)
            session.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=_timestamp)
            if profile and not endpoint:  # AWS_ENDPOINT_URL would win, and it often names the cluster's own gateway
                endpoint = session.get_scoped_config().get("endpoint_url")
            self.client = boto3.Session(botocore_session=session).client("s3", endpoint_url=endpoint, config=config)
            credentials = session.get_credentials()
            limits = RetryLimits(timeout, max(timeout, max_outage), session.get_config_variable("max_attempts"))
        except (boto.BotoCoreError, ValueError) as error:
            raise CommandFailed(f"cannot use S3: {error}", "check the flags and the AWS configuration", 2) from error
        if credentials is None:
            raise CommandFailed("no S3 credentials were found", KEYS_HINT, 7)
        if keys is not None:
            self._hints = HINTS | dict.fromkeys(("InvalidAccessKeyId", "SignatureDoesNotMatch"), STORED_KEYS_HINT)
        if credentials.method == "env":  # the client signs with this object
            credentials.access_key = pasted(credentials.access_key)
            credentials.token = credentials.token and pasted(credentials.token)
            secret = credentials.secret_key = pasted(credentials.secret_key, keeps_spaces=True)
            self._hints = HINTS if secret == pasted(secret) else HINTS | {"SignatureDoesNotMatch": PADDED_SECRET_HINT}

        super().__init__(reactor, limits, warn)
        self._threads = threads
        self._credentials = credentials
        self.access_key: Callable[[], str] = lambda: credentials.access_key  # it may block
        self.url = self.client.meta.endpoint_url

        for operation in ("PutObject", "CreateMultipartUpload", "CopyObject"):
            self.client.meta.events.register(f"provide-client-params.s3.{operation}", _keep_headers)
            self.client.meta.events.register(f"before-call.s3.{operation}", _send_headers)
        for operation in ("PutBucketLifecycleConfiguration", "PutBucketVersioning"):
            self.client.meta.events.register(f"before-call.s3.{operation}", _send_md5)
        self.client.meta.events.register("provide-client-params.s3.GetObject", _keep_resource)
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_resource)
        self.client.meta.events.register_first("choose-signer.s3.GetObject", _sign_unless_token)
        self.client.meta.events.register_last("request-created.s3", _accept_gzip)
        self.client.meta.events.register("after-call.s3", self._note_answer)

    def _note_answer(self, http_response: Any, parsed: Mapping[str, Any], **_: Any) -> None:
        if _may_be_from_proxy(parsed):
            return
        self._has_answered = True
        self._has_warned = False
        with suppress(ValueError, OverflowError):  # without a time, nothing counts as old
            self.now_ms = int(parsedate_to_datetime(http_response.headers.get("date", "")).timestamp()) * 1000

    def ask_for_checksums(self) -> None:
        """Make all later downloads ask for the checksum that their object was stored with."""
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_checksum)

    def _note_minio(self) -> None:
        super()._note_minio()
        self.client.meta.events.register("before-call.s3.GetObject", _ask_for_tags, unique_id="dfs-tags")

    async def run[T](self, function: Callable[..., T], *arguments: Any) -> T:
        with self._translated():
            result: T = await self._threads.run(function, *arguments)
        return result

    async def call(self, operation: str, **parameters: Any) -> Any:
        if operation == "head_object":
            return await self.request(self._head, parameters)
        return await super().call(operation, **parameters)

    def _head(self, parameters: Mapping[str, Any]) -> Any:
        """Send a HeadObject.  Its errors have no code, so a GET must confirm one that has no request id.  It blocks."""
        try:
            return self.client.head_object(**parameters)
        except boto.ClientError as error:
            if _may_be_from_proxy(error.response):
                self.client.get_object(**parameters)["Body"].close()
            raise

    def status_of(self, error: Exception) -> int:
        return int(error.response["ResponseMetadata"]["HTTPStatusCode"]) if isinstance(error, boto.ClientError) else 0

    async def document(self, bucket: str, query: Mapping[str, str], limit: int, path: str = "") -> bytes:
        resource = _Resource(path and self.url.rstrip("/") + path, urlencode(query, quote_via=quote))
        fetch = partial(self._fetch, bucket, resource, limit, path or f"/{bucket}?{next(iter(query))}")
        return await self.request(partial(self._beside_s3, fetch, path) if path else fetch)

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

        return await self.request(self._beside_s3, fetch, path)

    def _beside_s3(self, fetch: Callable[[], bytes], path: str) -> bytes:
        """Fetch a path that is not S3's, and that a proxy may therefore hide for good.  It is missing if its plain 404
        comes again after S3 has answered.  It blocks.
        """
        with suppress(ProxyAnswer), self._translated():
            return fetch()
        with suppress(PermissionDenied), self._translated():
            self.client.list_buckets()
        try:
            with self._translated():
                return fetch()
        except ProxyAnswer as error:
            raise FileNotFound(f"{self.url} does not serve {path}", "a proxy in front of it may hide that") from error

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

    async def probe_cors(self) -> None:
        """Find out whether the service allows requests from any origin, and set ``allows_any_origin``.  MinIO has one
        list of origins for all buckets, which S3 does not show.
        """
        self.client.meta.events.register("before-call.s3.ListBuckets", _send_origin)
        answer = await self.call("list_buckets")
        self.allows_any_origin = "access-control-allow-origin" in answer["ResponseMetadata"]["HTTPHeaders"]

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except boto.ClientError as error:
            found = error.response.get("Error", {})
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            if _may_be_from_proxy(error.response):
                message = f"{self.url} answered {error.operation_name} with a plain {status}, as a proxy does"
                raise ProxyAnswer(message, "check the address, and that the S3 service behind it runs") from error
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


def _may_be_from_proxy(answer: Mapping[str, Any]) -> bool:
    """Whether an answer is a 404 or a 408 with neither S3's error code nor a request id."""
    status = answer["ResponseMetadata"]["HTTPStatusCode"]
    has_code = answer.get("Error", {}).get("Code") not in (None, "", str(status))
    has_id = REQUEST_ID in answer["ResponseMetadata"]["HTTPHeaders"]
    return status in (404, 408) and not has_code and not has_id


def _session_with(keys: ServiceKeys) -> Session:
    """A session that has these keys, and takes no profile, file or region from the AWS configuration."""
    fixed = {"profile": None, "config_file": os.devnull, "credentials_file": os.devnull, "region": keys.region or None}
    session = Session(session_vars={name: (None, None, value, None) for name, value in fixed.items()})
    session.set_credentials(keys.access_key, keys.secret_key)
    return session


def _keep_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """A hook of boto3 that takes our parameter ``Headers`` aside, to be sent as it is. boto3 would refuse metadata that
    is not ASCII, and parse Expires.
    """
    context["dfs_headers"] = params.pop("Headers", {})


def _send_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    params["headers"].update(context["dfs_headers"])


def _send_md5(params: dict[str, Any], **_: Any) -> None:
    """Send Content-MD5 in place of boto3's CRC32.  MinIO demanded it until 2024, and some services refuse the other."""
    params["headers"]["Content-MD5"] = b64encode(md5_of(params["body"])).decode()
    params["headers"].pop("x-amz-sdk-checksum-algorithm", None)
    params["context"].get("checksum", {}).pop("request_algorithm", None)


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
    except ValueError, OverflowError, RuntimeError:
        return None
    return parsed
