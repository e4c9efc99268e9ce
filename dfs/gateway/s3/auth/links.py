"""Reads the headers that a presigned URL carries as parameters, since a browser sends only the URL."""

from dfs.client.s3_formats.s3_metadata import KEPT, header_value
from dfs.gateway.http import Request
from dfs.gateway.s3 import checksums

EMPTY_CRC32 = (f"{checksums.HEADER}crc32", "AAAAAA==")  # SDKs put it into links for bodies that they do not know
CONTENT = ("content-md5", "content-type")  # Signature Version 2 always covers these
OF_CONTENT = {*CONTENT, *map(str.lower, KEPT)}


def is_v2_link(request: Request) -> bool:
    return "AWSAccessKeyId" in request.query and "authorization" not in request.headers


def headers_in_query(request: Request) -> dict[str, str]:
    """The headers that a request's parameters stand for.

    Each x-amz- parameter does.  One that describes the content does if the link signs it as a header, and the request
    lacks that header.
    """
    if is_v2_link(request):
        signed = set(CONTENT)
    else:
        signed = OF_CONTENT.intersection(request.query.get("X-Amz-SignedHeaders", "").split(";"))
    absent = signed.difference(request.headers)

    headers = {}
    for parameter, value in request.query.items():
        name = parameter.lower()
        if name in absent or (name.startswith("x-amz-") and (name, value) != EMPTY_CRC32):
            headers[name] = header_value(value)
    return headers
