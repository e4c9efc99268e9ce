"""PostObject: a browser uploads by a form that an application has signed.

The fields are read and checked first.  The form then becomes a PutObject of its signer, so it passes the same checks of
headers and rights as any other, and its file streams into the upload.
"""

import re
from collections.abc import AsyncIterator
from urllib.parse import quote, urlencode, urlsplit, urlunsplit

from attrs import evolve

from dfs.client.s3_formats import s3_metadata as metadata
from dfs.codec.record import record
from dfs.gateway.http import Request, Response
from dfs.gateway.s3 import documents, objects, tags
from dfs.gateway.s3.auth.authentication import Sender, signer_of_form
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.forms.data import MAX_FIELDS, PARSE_STEP, FormData
from dfs.gateway.s3.forms.policy import ANY_SIZE, parse_form_policy
from dfs.gateway.services import Services
from dfs.protocol.limits import MAX_SMALL

AS_HEADERS = {"content-type", "content-md5", "if-match", "if-none-match", *map(str.lower, metadata.KEPT)}
RENAMED = {"acl": "x-amz-acl", "x-amz-checksum-algorithm": "x-amz-sdk-checksum-algorithm"}
NOT_IN_FORMS = ("x-amz-copy-source", "x-amz-decoded-content-length", "x-amz-trailer")


@record
class Form:
    """A browser's form whose signature and policy are verified.  ``request`` is the PutObject that it stands for."""

    sender: Sender
    request: Request
    fields: dict[str, str]

    @property
    def key(self) -> str:
        return self.fields["key"]

    async def store(self, call: Call) -> Response:
        """Upload the file, and answer as the form asks."""
        if tagging := self.fields.get("tagging"):
            await call.require()
            header = urlencode(tags.tags_in(documents.parse(tagging.encode())))
            call = evolve(call, request=evolve(call.request, headers=call.headers | {"x-amz-tagging": header}))

        redirect = self._redirect()
        headers = (await objects.put_object(call)).headers
        if redirect:
            stored = urlencode({"bucket": call.bucket, "key": call.key, "etag": headers["ETag"]})
            target = urlsplit(redirect)
            location = urlunsplit(target._replace(query=f"{target.query}&{stored}".lstrip("&")))
            return Response(303, headers | {"Location": location})
        headers["Location"] = call.location
        status = self.fields.get("success_action_status")
        if status == "201":
            result = {"Location": call.location, "Bucket": call.bucket, "Key": call.key, "ETag": headers["ETag"]}
            return documents.answer("PostResponse", result, headers, 201, namespace=False)
        return Response(200 if status == "200" else 204, headers)

    def _redirect(self) -> str:
        """
        The URL to redirect to after the upload, or "".  As in S3, an address that cannot be read counts as absent.
        """
        address = quote(self.fields.get("success_action_redirect") or self.fields.get("redirect", ""), "%/:?&=#+@,;~")
        return address if re.fullmatch(r"https?://[\w.:@-]+([/?#].*)?", address, re.ASCII) else ""


async def read_form(services: Services, request: Request, bucket: str) -> Form:
    """Read a form's fields up to its file, and verify its signature and policy.  Raises S3Error."""
    data = FormData(request.headers.get("content-type", ""), request.body())
    fields = await data.fields()
    if not fields.get("key"):
        raise S3Error("InvalidArgument", "the form needs the field key before its file")
    policy = parse_form_policy(fields["policy"]) if fields.get("policy") else None
    sender = await signer_of_form(services, request, fields)
    if fields.setdefault("bucket", bucket) != bucket:
        raise S3Error("AccessDenied", "the form is for another bucket than its address names")
    if policy is not None:
        policy.check(fields, services.runtime.wall_time())
    min_size, max_size = policy.sizes if policy else ANY_SIZE
    if request.length is not None and request.length > max_size + 2 * (MAX_FIELDS + PARSE_STEP):
        raise _too_large(max_size)
    file = _limited(data.file(), min_size, max_size)
    headers = _headers(fields)
    headers["host"] = request.headers.get("host", "")
    if request.length is not None and request.length <= MAX_SMALL:  # so that it can travel together with others
        content = b"".join([piece async for piece in file])
        file = _once(content)
        headers["content-length"] = str(len(content))
    else:
        headers["transfer-encoding"] = "chunked"
    return Form(sender, evolve(request, method="PUT", query={}, headers=headers, body=lambda: file), fields)


def _headers(fields: dict[str, str]) -> dict[str, str]:
    if unfit := [name for name in fields if name.startswith(NOT_IN_FORMS)]:
        raise S3Error("InvalidArgument", f"a form cannot have the field {unfit[0][:100]}")
    named = {RENAMED.get(name, name): value for name, value in fields.items()}
    headers = {name: value for name, value in named.items() if name in AS_HEADERS or name.startswith("x-amz-")}
    return {name: metadata.header_value(value) for name, value in headers.items()}


async def _once(content: bytes) -> AsyncIterator[bytes]:
    yield content


def _too_large(max_size: int) -> S3Error:
    return S3Error("EntityTooLarge", f"the form allows files of at most {max_size} bytes", MaxSizeAllowed=str(max_size))


async def _limited(pieces: AsyncIterator[bytes], min_size: int, max_size: int) -> AsyncIterator[bytes]:
    """Pass the pieces of a file through, and check its size.  A wrong size raises before the end, so the upload never
    commits.
    """
    size = 0
    async for piece in pieces:
        if (size := size + len(piece)) > max_size:
            raise _too_large(max_size)
        yield piece
        del piece  # or it would stay in memory while the sender is silent
    if size < min_size:
        raise S3Error(
            "EntityTooSmall", f"the form needs a file of at least {min_size} bytes", MinSizeAllowed=str(min_size)
        )
