"""The table of operations, and the way of a request to its operation."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from attrs import evolve
from twisted.logger import Logger

from dfs.gateway.http import Request, Response
from dfs.gateway.s3 import buckets, checksums, cors, lifecycle, listing, multipart, objects, tags
from dfs.gateway.s3.buckets import absent, fixed
from dfs.gateway.s3.call import Buckets, Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error, translate
from dfs.gateway.s3.headers import check_headers
from dfs.gateway.s3.metadata import header_value
from dfs.gateway.s3.signature import read_signature, verify
from dfs.gateway.services import Services
from dfs.protocol.errors import DFSError, FileNotFound, PermissionDenied
from dfs.protocol.values import MAX_NAME

Operation = Callable[[Call], Awaitable[Response]]

OPERATIONS: dict[str, tuple[str, Operation]] = {
    "GET /": ("ListBuckets", buckets.list_buckets),
    "PUT /bucket": ("CreateBucket", buckets.create_bucket),
    "HEAD /bucket": ("HeadBucket", buckets.head_bucket),
    "DELETE /bucket": ("DeleteBucket", buckets.delete_bucket),
    "GET /bucket": ("ListObjects", listing.list_objects),
    "GET /bucket?list-type": ("ListObjectsV2", listing.list_objects_v2),
    "GET /bucket?versions": ("ListObjectVersions", listing.list_versions),
    "GET /bucket?uploads": ("ListMultipartUploads", multipart.list_uploads),
    "POST /bucket?delete": ("DeleteObjects", objects.delete_objects),
    "GET /bucket?lifecycle": ("GetBucketLifecycleConfiguration", lifecycle.get),
    "PUT /bucket?lifecycle": ("PutBucketLifecycleConfiguration", lifecycle.put),
    "DELETE /bucket?lifecycle": ("DeleteBucketLifecycle", lifecycle.delete),
    "GET /bucket?cors": ("GetBucketCors", cors.get),
    "PUT /bucket?cors": ("PutBucketCors", cors.put),
    "DELETE /bucket?cors": ("DeleteBucketCors", cors.delete),
    "GET /bucket?tagging": ("GetBucketTagging", tags.get),
    "PUT /bucket?tagging": ("PutBucketTagging", tags.put),
    "DELETE /bucket?tagging": ("DeleteBucketTagging", tags.delete),
    "GET /bucket?acl": ("GetBucketAcl", buckets.get_acl),
    "PUT /bucket?acl": ("PutBucketAcl", buckets.put_acl),
    "GET /bucket?location": ("GetBucketLocation", buckets.get_location),
    "GET /bucket?versioning": ("GetBucketVersioning", fixed("VersioningConfiguration")),
    "GET /bucket?requestPayment": (
        "GetBucketRequestPayment",
        fixed("RequestPaymentConfiguration", Payer="BucketOwner"),
    ),
    "GET /bucket?policy": ("GetBucketPolicy", absent("NoSuchBucketPolicy")),
    "GET /bucket?encryption": ("GetBucketEncryption", absent("ServerSideEncryptionConfigurationNotFoundError")),
    "GET /bucket?object-lock": ("GetObjectLockConfiguration", absent("ObjectLockConfigurationNotFoundError")),
    "PUT /bucket/key": ("PutObject", objects.put_object),
    "PUT /bucket/key copy": ("CopyObject", objects.copy_object),
    "GET /bucket/key": ("GetObject", objects.get_object),
    "HEAD /bucket/key": ("HeadObject", objects.get_object),
    "DELETE /bucket/key": ("DeleteObject", objects.delete_object),
    "GET /bucket/key?attributes": ("GetObjectAttributes", objects.get_attributes),
    "GET /bucket/key?tagging": ("GetObjectTagging", tags.get),
    "PUT /bucket/key?tagging": ("PutObjectTagging", tags.put),
    "DELETE /bucket/key?tagging": ("DeleteObjectTagging", tags.delete),
    "GET /bucket/key?acl": ("GetObjectAcl", buckets.get_acl),
    "PUT /bucket/key?acl": ("PutObjectAcl", buckets.put_acl),
    "POST /bucket/key?uploads": ("CreateMultipartUpload", multipart.create),
    "PUT /bucket/key?uploadId": ("UploadPart", multipart.upload_part),
    "PUT /bucket/key?uploadId copy": ("UploadPartCopy", multipart.copy_part),
    "POST /bucket/key?uploadId": ("CompleteMultipartUpload", multipart.complete),
    "DELETE /bucket/key?uploadId": ("AbortMultipartUpload", multipart.abort),
    "GET /bucket/key?uploadId": ("ListParts", multipart.list_parts),
}

SUBRESOURCES = {route.partition("?")[2].removesuffix(" copy") for route in OPERATIONS}
MAY_BE_EMPTY = (
    "prefix", "delimiter", "marker", "start-after", "continuation-token", "fetch-owner", "key-marker", "max-",
    "version-id-marker", "upload-id-marker", "part-number-marker", "versionid", "encoding-type", "response-", "x-",
)  # fmt: skip
"""Any other parameter without a value is a subresource: ``DELETE /bucket?website`` must not delete the bucket."""

EMPTY_CRC32 = (f"{checksums.HEADER}crc32", "AAAAAA==")  # SDKs put it into links for bodies that they do not know
_log = Logger()


def route_of(request: Request, bucket: str, key: str) -> str:
    """A key of OPERATIONS, if the request is one of them."""
    names = {
        name
        for name, value in request.query.items()
        if name in SUBRESOURCES or not (value or name.lower().startswith(MAY_BE_EMPTY))
    }
    if "partNumber" in request.query and request.method not in ("GET", "HEAD") and "uploadId" not in names:
        names.add("partNumber")
    path = "/bucket/key" if key else "/bucket" if bucket else "/"
    copy = " copy" if request.method == "PUT" and "x-amz-copy-source" in request.headers else ""
    return f"{request.method} {path}{'?' if names else ''}{'&'.join(sorted(names))}{copy}"


def _with_hoisted_headers(request: Request) -> Request:
    """A link carries its x-amz- headers as parameters."""
    pairs = [(name.lower(), value) for name, value in request.query.items()]
    hoisted = {pair[0]: header_value(pair[1]) for pair in pairs if pair[0].startswith("x-amz-") and pair != EMPTY_CRC32}
    return evolve(request, headers=request.headers | hoisted) if hoisted else request


class S3:
    """Answers the requests of S3 clients."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._buckets = Buckets(services)

    def hosted_bucket(self, request: Request) -> str:
        """The bucket that the host name names, "" where the path does."""
        host, domain = request.headers.get("host", "").lower().partition(":")[0], self._services.config.domain
        return host.removesuffix(f".{domain}") if domain and host.endswith(f".{domain}") else ""

    async def respond(self, request: Request) -> Response:
        bucket, key = self.hosted_bucket(request), request.path[1:]
        if not bucket:
            bucket, _, key = key.partition("/")
        headers = {"x-amz-request-id": f"{self._services.runtime.random.getrandbits(64):016X}", "Vary": "Origin"}
        refusal = partial(_refusal, request, headers)
        try:
            if not request.path.startswith("/") or "/" in bucket or (key and not bucket) or "\0" in request.path:
                raise S3Error("InvalidURI", "the path must be /BUCKET/KEY, without NUL")
            if len(f"{bucket}/{key}".encode()) > MAX_NAME:
                raise S3Error("KeyTooLongError", f"bucket and key have at most {MAX_NAME} bytes together")
            if "origin" in request.headers and (found := await self._buckets.find(bucket, cached=True)):
                headers |= cors.headers_for(request, found)
            if request.method == "OPTIONS":
                request.exchange.operation = "Preflight"
                response = cors.preflight(request, "Access-Control-Allow-Origin" in headers)
            else:
                response = await self._call(request, bucket, key)
        except (S3Error, DFSError) as error:
            return refusal(error)
        response.headers |= headers
        response.refusal = refusal
        return response

    async def _call(self, signed: Request, bucket: str, key: str) -> Response:
        services, request = self._services, _with_hoisted_headers(signed)
        route = route_of(request, bucket, key)
        request.exchange.operation, operation = OPERATIONS.get(route, ("Unknown", None))
        signature = read_signature(signed, services.runtime.wall_time())
        own = await services.client()
        try:
            signing_key = await own.users.signing_key(signature.access_key, signature.day, signature.region)
        except PermissionDenied as error:
            raise S3Error("InvalidAccessKeyId", f"{error.message}; `dfs login --s3` prints your keys") from None
        # a host that names the bucket must be the one that was signed
        verify(signed, signature, signing_key, "" if self.hosted_bucket(signed) else services.config.external_url)
        if operation is None:
            raise S3Error("NotImplemented", f"dfs does not support {route}")
        check_headers(request, request.exchange.operation)
        objects.check_version(request.query.get("versionId"))
        fs = own.acting_as(signature.access_key)
        try:
            return await operation(Call(services, self._buckets, request, signature, signing_key, fs, bucket, key))
        except FileNotFound:
            await self._buckets.get(bucket, cached=bool(key))
            raise S3Error("NoSuchKey", "The specified key does not exist.", Key=key) from None


def _refusal(request: Request, headers: dict[str, str], cause: S3Error | DFSError) -> Response:
    error, request_id = translate(cause), headers["x-amz-request-id"]
    request.exchange.error = error.code
    if error.status >= 500 and error.code != "NotImplemented":
        what = f"{request.exchange.operation} {request.raw_path}"  # never the query, which may hold a signature
        _log.warn("{what} failed, request {id}: {error}", what=what, id=request_id, error=str(error))
    elements = {"Code": error.code, "Message": str(error), **error.details, "RequestId": request_id}
    return answer("Error", elements, headers | error.headers, error.status)
