"""Signature Version 2 in links, which boto3 and aws 1 make by default.

Version 2 signs little: the method, the path, Content-Type, Content-MD5, the x-amz- headers and a few parameters.  So a
link is good only for OPERATIONS, and every x-amz- parameter counts as a signed header.  Otherwise whoever holds a link
for an upload could add ``x-amz-copy-source``, and read all that its maker may read.
"""

from __future__ import annotations

import re
from urllib.parse import quote, unquote, urlsplit

from attrs import frozen

from dfs.gateway.http import Request
from dfs.gateway.s3.auth.signature import ALGORITHM, moment_of
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.messages.users import MAX_SIGNED

OPERATIONS = ("GetObject", "HeadObject", "PutObject", "DeleteObject", "UploadPart")
CONTENT = ("content-md5", "content-type")
"""Signed headers that boto3 also writes into the link."""

_PARAMETER = "partNumber|uploadId|versionId|response-[a-z-]+"
_HEADER = re.compile(r"[\w!#$%&'*+.^`|~-]+:[^\x00-\x08\x0a-\x1f]*", re.ASCII)


@frozen
class Link:
    """What a link claims: ``signature`` is that of one of the ``texts``, which all mean the same request."""

    access_key: str
    signature: str
    texts: tuple[bytes, ...]


def is_link(request: Request) -> bool:
    return "AWSAccessKeyId" in request.query and "authorization" not in request.headers


def read_link(request: Request, operation: str, now: float, hosted_bucket: str = "", external_url: str = "") -> Link:
    """The link's claim, if it is well formed and has not expired.  Raises S3Error."""
    query, expires = request.query, request.query.get("Expires", "")
    if not {"AWSAccessKeyId", "Signature"} <= set(query) or not re.fullmatch("[0-9]{1,11}", expires):
        raise S3Error("AccessDenied", "a link of Signature Version 2 needs AWSAccessKeyId, Signature and Expires")
    if now >= int(expires):
        raise S3Error("AccessDenied", "Request has expired", Expires=moment_of(int(expires)))
    if operation not in OPERATIONS:
        sentence = f"a link of Signature Version 2 is good only for {', '.join(OPERATIONS)}; sign with {ALGORITHM}"
        raise S3Error("AccessDenied", sentence)
    in_query = {name.lower(): value.encode().decode("latin-1") for name, value in query.items()}
    content = [f"{name}:{request.headers.get(name, in_query.get(name, ''))}" for name in CONTENT]
    headers = sorted(item for item in (request.headers | in_query).items() if item[0].startswith("x-amz-"))
    lines = [f"{name}:{value.strip(' ')}" for name, value in headers]
    parameters = sorted(item for item in query.items() if re.fullmatch(_PARAMETER, item[0]))
    # A value must not look like the beginning of the next one, or two requests would have one signature.
    if (
        not all(map(_HEADER.fullmatch, content + lines))
        or any(":" in name for name, _ in headers)
        or any(re.search(f"&({_PARAMETER})=", value) for _, value in parameters)
    ):
        raise S3Error("AccessDenied", f"Signature Version 2 cannot protect a parameter of this link; use {ALGORITHM}")
    head = "\n".join([request.method, *(line.partition(":")[2] for line in content), expires, *lines, ""])
    tail = ("?" if parameters else "") + "&".join(map("=".join, parameters))
    paths = _paths(request, hosted_bucket, external_url)
    texts = tuple(head.encode("latin-1") + (path + tail).encode() for path in dict.fromkeys(paths))
    if max(map(len, texts)) > MAX_SIGNED:
        raise S3Error("AccessDenied", f"a link of Signature Version 2 may sign at most {MAX_SIGNED} bytes")
    return Link(query["AWSAccessKeyId"], query["Signature"], texts)


def _paths(request: Request, hosted_bucket: str, external_url: str) -> list[str]:
    """The forms of the path that the client may have signed."""
    paths, front = [request.raw_path, quote(request.path)], urlsplit(external_url).path
    if hosted_bucket:
        return [f"/{hosted_bucket}{path}" for path in paths]
    if front and request.path.startswith(f"{unquote(front)}/"):  # a link to the external /s3/b/k is for the bucket b
        return [front + paths[1]]
    return [*paths, front + paths[1]]
