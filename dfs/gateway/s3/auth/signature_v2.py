"""Parses Signature Version 2: in presigned URLs, which boto3 and aws 1 make by default, and in the header, as scripts
sign by hand.

Version 2 signs little: the method, the path, Content-Type, Content-MD5, the x-amz- headers and a few parameters.  So a
link is good only for OPERATIONS, and every x-amz- parameter counts as a signed header.  Otherwise whoever holds a link
for an upload could add ``x-amz-copy-source``, and read all that its maker may read.
"""

import re
from urllib.parse import quote, unquote, urlsplit

from dfs.codec.record import record
from dfs.gateway.http import Request
from dfs.gateway.s3.auth.links import CONTENT
from dfs.gateway.s3.auth.signature import ALGORITHM, check_time, moment_of, read_date
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.messages.users import MAX_SIGNED

OPERATIONS = ("GetObject", "HeadObject", "PutObject", "DeleteObject", "UploadPart")
"""Signed headers that boto3 also writes into the link."""

_PARAMETER = "partNumber|uploadId|versionId|response-[a-z-]+"
_SUBRESOURCE = (
    "acl|attributes|cors|delete|encryption|legal-hold|lifecycle|location|logging|notification|object-lock|policy|"
    "ownershipControls|policyStatus|publicAccessBlock|replication|requestPayment|retention|tagging|uploads|versioning|"
    "versions|website"
)
"""All that choose an operation, except list-type, which no client signs."""
_HEADER = re.compile(r"[\w!#$%&'*+.^`|~-]+:[^\x00-\x08\x0a-\x1f]*", re.ASCII)


@record
class Claim:
    """The Version 2 signature of a request, not yet verified.  It must be that of one of the ``texts``, which all mean
    the same request.
    """

    access_key: str
    signature: str
    texts: tuple[bytes, ...]


def read_link(request: Request, operation: str, now: float, hosted_bucket: str = "", external_url: str = "") -> Claim:
    """Parse the signature of a presigned URL, and check that it has not expired.  Raises S3Error."""
    query = request.query
    expires = request.query.get("Expires", "")
    if not {"AWSAccessKeyId", "Signature"} <= set(query) or not re.fullmatch("[0-9]{1,11}", expires):
        raise S3Error("AccessDenied", "a link of Signature Version 2 needs AWSAccessKeyId, Signature and Expires")
    if now >= int(expires):
        raise S3Error("AccessDenied", "Request has expired", Expires=moment_of(int(expires)))
    if operation not in OPERATIONS:
        message = f"a link of Signature Version 2 is good only for {', '.join(OPERATIONS)}; sign with {ALGORITHM}"
        raise S3Error("AccessDenied", message)
    in_query = _in_query(request)
    content = {name: request.headers.get(name, in_query.get(name, "")) for name in CONTENT}
    texts = _texts(request, content, expires, _PARAMETER, _paths(request, hosted_bucket, external_url))
    return Claim(query["AWSAccessKeyId"], query["Signature"], texts)


def is_in_header(request: Request) -> bool:
    return request.headers.get("authorization", "").startswith("AWS ")


def read_header(request: Request, now: float, hosted_bucket: str = "", external_url: str = "") -> Claim:
    """Parse the signature in the Authorization header, and check its time.  Raises S3Error."""
    headers = request.headers
    if not (found := re.fullmatch("AWS +([!-~]{1,128}):([!-~]+)", headers["authorization"])):
        raise S3Error("InvalidArgument", "write the Authorization header as AWS ACCESS-KEY:SIGNATURE")
    check_time(read_date(headers.get("x-amz-date") or headers.get("date", ""))[0], now, None)
    date = "" if headers.get("x-amz-date") else headers["date"]
    paths = _paths(request, hosted_bucket, external_url)
    if not hosted_bucket and re.fullmatch("/[^/]+", request.path):  # botocore signs a bucket with a slash behind it
        paths += [f"{path}/" for path in paths]
    content = {name: headers.get(name, "") for name in CONTENT}
    return Claim(found[1], found[2], _texts(request, content, date, f"{_PARAMETER}|{_SUBRESOURCE}", paths))


def _in_query(request: Request) -> dict[str, str]:
    return {name.lower(): value.encode().decode("latin-1") for name, value in request.query.items()}


def _texts(request: Request, content: dict[str, str], time: str, signed: str, paths: list[str]) -> tuple[bytes, ...]:
    """The strings that the client may have signed, one for each form of the path.  Raises S3Error if they would be
    ambiguous.

    :param signed: a pattern for the parameters that are signed.
    """
    headers = sorted(item for item in (request.headers | _in_query(request)).items() if item[0].startswith("x-amz-"))
    lines = [f"{name}:{value.strip(' ')}" for name, value in headers]
    parameters = sorted(item for item in request.query.items() if re.fullmatch(signed, item[0]))
    # A value must not look like the beginning of the next one, or two requests would have one signature.
    if (
        not all(map(_HEADER.fullmatch, [*map(":".join, content.items()), *lines]))
        or any(":" in name for name, _ in headers)
        or any(re.search(f"&(({_PARAMETER})=|({_SUBRESOURCE})($|[&=]))", value) for _, value in parameters)
    ):
        raise S3Error("AccessDenied", f"Signature Version 2 cannot protect one of these parameters; use {ALGORITHM}")
    head = "\n".join([request.method, *content.values(), time, *lines, ""])
    pairs = [f"{name}={text}" if text or re.fullmatch(_PARAMETER, name) else name for name, text in parameters]
    tail = ("?" if parameters else "") + "&".join(pairs)
    texts = tuple(head.encode("latin-1") + (path + tail).encode() for path in dict.fromkeys(paths))
    if max(map(len, texts)) > MAX_SIGNED:
        raise S3Error("AccessDenied", f"Signature Version 2 may sign at most {MAX_SIGNED} bytes")
    return texts


def _paths(request: Request, hosted_bucket: str, external_url: str) -> list[str]:
    """The forms of the path that the client may have signed."""
    paths = [request.raw_path, quote(request.path)]
    front = urlsplit(external_url).path
    if hosted_bucket:
        return [f"/{hosted_bucket}{path}" for path in paths]
    if front and request.path.startswith(f"{unquote(front)}/"):  # a link to the external /s3/b/k is for the bucket b
        return [front + paths[1]]
    return [*paths, front + paths[1]]
