"""Takes an S3 request to its handler: it finds the operation, authenticates the sender, checks the rights, and answers
errors.
"""

import re
from contextlib import suppress
from functools import partial

from attrs import evolve
from twisted.logger import Logger

from dfs.client.admin.users import principal_of
from dfs.gateway.facts import facts_of
from dfs.gateway.http import Request, Response
from dfs.gateway.s3 import cors, encryption, objects, versions, website
from dfs.gateway.s3.auth import actions
from dfs.gateway.s3.auth.authentication import sender_of
from dfs.gateway.s3.auth.links import headers_in_query
from dfs.gateway.s3.auth.signature import LINK_PARAMETERS
from dfs.gateway.s3.call import Buckets, Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error, translate
from dfs.gateway.s3.forms.upload import read_form
from dfs.gateway.s3.headers import check_headers
from dfs.gateway.s3.operations import FORM, OPERATIONS, Check, Operation
from dfs.gateway.services import Services
from dfs.protocol.errors import DFSError, FileNotFound, PermissionDenied
from dfs.protocol.messages.permits import ON_OBJECTS
from dfs.protocol.messages.rights import STAT, Tagged
from dfs.protocol.values import MAX_NAME

SUBRESOURCES = {route.partition("?")[2].removesuffix(" copy") for route in OPERATIONS}
OF_OBJECTS = {"attributes", "tagging", "acl", "retention", "legal-hold", "uploadId", "torrent", "annotation"}
"""The subresources that S3 has for reading an object."""

UNSUPPORTED = {
    "abac", "accelerate", "analytics", "annotation", "default-storage-class", "intelligent-tiering", "inventory",
    "max-directory-buckets", "metadataAnnotationTable", "metadataConfiguration", "metadataInventoryTable",
    "metadataJournalTable", "metadataTable", "metrics", "part", "renameObject", "restore", "select", "session",
    "torrent",
}  # fmt: skip
"""The parameters that choose an operation which dfs lacks, whatever value they have."""

MAY_BE_EMPTY = (
    "prefix", "delimiter", "marker", "start-after", "continuation-token", "fetch-owner", "key-marker", "max-",
    "version-id-marker", "upload-id-marker", "part-number-marker", "versionid", "encoding-type", "response-", "x-",
    "suffix",
)  # fmt: skip
"""Any other parameter without a value is a subresource: ``DELETE /bucket?metrics`` must not delete the bucket."""

_log = Logger()


def route_of(request: Request, bucket: str, key: str) -> str:
    """The route of a request: its method, kind of path and sub-resources, written as the keys of OPERATIONS are."""
    names = {
        name
        for name, value in request.query.items()
        if name in SUBRESOURCES or name in UNSUPPORTED or not (value or name.lower().startswith(MAY_BE_EMPTY))
    }
    is_read = request.method in ("GET", "HEAD")
    if is_read and key and names and _is_plain_read(request, names):
        names.clear()
    if "partNumber" in request.query and not is_read and "uploadId" not in names:
        names.add("partNumber")

    if key:
        path = "/bucket/key"
    elif bucket:
        path = "/bucket"
    else:
        path = "/"
    copy = " copy" if request.method == "PUT" and "x-amz-copy-source" in request.headers else ""
    return f"{request.method} {path}{'?' if names else ''}{'&'.join(sorted(names))}{copy}"


def _is_plain_read(request: Request, names: set[str]) -> bool:
    """Whether these parameters of a read of an object are a link's own, as against caches, and not subresources.

    An SDK signs in a header.  If it sends a word without a value, that chooses an operation, perhaps a very new one.
    """
    bare = {name for name in names if not request.query[name]}
    if OF_OBJECTS & names:
        return False
    return "authorization" not in request.headers or not any(re.fullmatch("[A-Za-z-]+", name) for name in bare)


def _with_hoisted_headers(request: Request) -> Request:
    """A copy of the request in which the parameters of a presigned URL that stand for headers are headers."""
    if LINK_PARAMETERS.issuperset(request.query):
        return request
    hoisted = headers_in_query(request)
    return evolve(request, headers=request.headers | hoisted) if hoisted else request


class S3:
    """Answers the requests of S3 clients."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._buckets = Buckets(services)
        self._encryption = encryption.Encryption(services)

    def forget_buckets(self) -> None:
        self._buckets.forget_all()

    def hosted_bucket(self, request: Request) -> str:
        """The bucket in the request's host name (virtual-hosted style), or "" if the bucket is in the path."""
        return self._services.config.bucket_of(request.headers.get("host", ""))

    async def visit(self, request: Request, site: str) -> Response:
        """Answer a visitor of this bucket's website."""
        return await website.visit(request, site, self._buckets, self.respond)

    async def respond(self, request: Request) -> Response:
        bucket = self.hosted_bucket(request)
        key = request.path[1:]
        if not bucket:
            bucket, _, key = key.partition("/")
        headers = {"x-amz-request-id": f"{self._services.runtime.random.getrandbits(64):016X}", "Vary": "Origin"}
        headers["x-amz-id-2"] = self._services.login.cluster.hex()[:16]  # `dfs sync` recognises its own cluster by it
        refusal = partial(_refusal, request, headers)
        try:
            if not request.path.startswith("/"):
                raise S3Error("InvalidURI", "the path must be /BUCKET/KEY")
            _check_name(bucket, key)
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
        """Authenticate a request, check its headers and its action, and run the handler of its operation."""
        services = self._services
        request = _with_hoisted_headers(signed)
        route = route_of(request, bucket, key)
        operation = OPERATIONS.get(route)
        name = operation.name if operation else "Unknown"
        handler = operation.handler if operation else None
        request.exchange.operation = name

        if name == FORM:
            form = await read_form(services, request, bucket)
            sender = form.sender
            request = form.request
            key = form.key
            handler = form.store
            _check_name(bucket, key)
        else:
            sender = await sender_of(services, signed, name, self.hosted_bucket(signed))
        if sender.is_guest:
            await self._admit_guest(request, operation, bucket)
        else:
            request.share.trust()

        if operation is None or handler is None:
            hint = "; listen to one bucket at a time" if "events" in request.query and not bucket else ""
            raise S3Error("NotImplemented", f"dfs does not support {route}{hint}")
        if sender.signing_key:
            _check_unambiguous(signed)
        encryption.check_consistent(request.headers, name)
        check_headers(request, "PutObject" if name == FORM else name)

        version_id = await versions.wanted_id(self._buckets, bucket, request.query.get("versionId"))
        action = operation.action if version_id is None else operation.version_action
        if action is None:
            raise S3Error("InvalidArgument", f"{name} does not take a versionId")

        key = await self._buckets.stored_key(bucket, key)
        fs = (await services.client()).acting_as(sender.access_key, facts_of(signed, sender.written))
        call = Call(services, self._buckets, request, sender, fs, bucket, key, version_id, action.value)
        if operation.check is Check.GATEWAY and not sender.is_guest:
            call = await _for_view(call, signed, action.value)

        encrypted = await self._encryption.headers_for(request.headers, name)
        try:
            response = await handler(call)
        except FileNotFound as error:
            raise await versions.not_found(call, error) from None
        except PermissionDenied:
            if not sender.is_guest:
                raise
            if await objects.is_listed_as_missing(call):
                raise versions.no_such_key(key) from None
            raise _not_public() from None
        response.headers |= encrypted
        return response

    async def _admit_guest(self, request: Request, operation: Operation | None, bucket: str) -> None:
        """Refuse an unsigned request that cannot be public at all, so that it never reaches the cluster.  The cluster
        checks the rest.
        """
        if operation is None or not operation.is_for_guests or request.query.get("versionId"):
            raise _not_public()
        if any(name.startswith("response-") and value for name, value in request.query.items()):
            message = "the parameters response-... need a signed link; or store the header with the object"
            raise S3Error("AccessDenied", message)  # as in S3: a stranger's link must not relabel a public file
        if not self._services.http.admit_guest(request):
            raise S3Error("SlowDown", "too many unsigned requests are under way; try again", {"Connection": "close"})
        if not await self._buckets.has_public(bucket):
            raise _not_public()


async def _for_view(call: Call, signed: Request, action: int) -> Call:
    """Check in the gateway that the policies allow an action which the cluster cannot tell from others.  Returns the
    call to run.  Raises PermissionDenied.
    """
    user = await principal_of(call.fs.users)
    subject = Tagged(call.name, ())
    bound = await call.with_denials(user, signed)
    if bound.uses_tags and call.key:
        with suppress(FileNotFound):
            subject = actions.tagged(await evolve(call, is_view_only=True).viewed_file())
    is_denied = bound is not user and actions.is_denied(bound, action, subject)
    if is_denied or not actions.may_view(user, action, subject):
        reason = bound.reason(action, subject if action & ON_OBJECTS or not is_denied else call.folder)
        raise call.refusal(user, reason)
    is_allowed = user.allows(action, subject) or user.allows(action & ~ON_OBJECTS, call.folder)
    return evolve(call, is_view_only=is_allowed and not user.allows(STAT, subject))


def _check_name(bucket: str, key: str) -> None:
    if "/" in bucket or (key and not bucket) or "\0" in bucket + key:
        raise S3Error("InvalidURI", "the path must be /BUCKET/KEY, without NUL")
    if len(f"{bucket}/{key}".encode()) > MAX_NAME:
        raise S3Error("KeyTooLongError", f"bucket and key have at most {MAX_NAME} bytes together")


def _check_unambiguous(request: Request) -> None:
    """Raises S3Error if a parameter has several values.  A signature does not cover the order of parameters, so it
    cannot tell which of two values counts.
    """
    for name, value in request.parameters:
        if value != request.query[name] and name != "events":  # all of those count
            raise S3Error("InvalidArgument", f"the parameter {name} has several values")


def _not_public() -> S3Error:
    return S3Error(
        "AccessDenied", "the request is not signed, and this is not public; `dfs login --s3` prints your keys"
    )


def _refusal(request: Request, headers: dict[str, str], cause: S3Error | DFSError) -> Response:
    error = translate(cause)
    request_id = headers["x-amz-request-id"]
    request.exchange.error = error.code
    if error.status >= 500 and error.code != "NotImplemented":
        what = f"{request.exchange.operation} {request.raw_path}"  # never the query, which may hold a signature
        _log.warn("{what} failed, request {id}: {error}", what=what, id=request_id, error=str(error))
    message = str(error)
    if error.code == "AccessDenied" and request.origin.advice:
        message += f". Also, {request.origin.advice}"
    elements = {"Code": error.code, "Message": message, **error.details, "RequestId": request_id}
    return answer("Error", elements, headers | error.headers, error.status)
