"""The three listings of a bucket's objects.  Each page is one question to the metadata; nothing is cached."""

from __future__ import annotations

import re
from base64 import b64decode, urlsafe_b64encode
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

from dfs.gateway.http import Response
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import OWNER, Markup, answer, element, escape, timestamp
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.metadata import etag_of
from dfs.protocol.messages import FilePage

OWNED = element("Owner", OWNER)
LATEST = element("VersionId", "null") + element("IsLatest", True)


def encoder(call: Call) -> Callable[[str], str]:
    """How the client wants keys written."""
    if call.query.get("encoding-type") not in (None, "", "url"):
        raise S3Error("InvalidArgument", "the only encoding-type is url")
    return quote if call.query.get("encoding-type") else str


async def _page(call: Call, after: str, more: str) -> tuple[dict[str, Any], str | None]:
    """The elements that all listings have, each object with the markup ``more``; and where the next page begins."""
    prefix, delimiter = call.query.get("prefix", ""), call.query.get("delimiter", "")
    limit, encode, cut = call.limit("max-keys"), encoder(call), len(call.folder)
    after = call.folder + after  # at least the bucket's marker, which is so left out
    page = await call.fs.folders.page(call.folder + prefix, delimiter=delimiter, after=after, limit=limit or 1)
    if not page.files and not page.folders:
        await call.buckets.get(call.bucket)
    if not limit:
        page = FilePage((), b"")
    objects = [
        Markup(
            f"<Key>{escape(encode(info.name[cut:]))}</Key><LastModified>{timestamp(info.last_change_ms)}</LastModified>"
            f"<ETag>&quot;{escape(etag_of(info))}&quot;</ETag><Size>{info.size}</Size>"
            f"<StorageClass>STANDARD</StorageClass>{more}"
        )
        for info in page.files
    ]
    elements = {
        "Name": call.bucket,
        "Prefix": encode(prefix),
        "Delimiter": encode(delimiter) or None,
        "MaxKeys": limit,
        "EncodingType": call.query.get("encoding-type"),
        "IsTruncated": bool(page.token),
        "Contents": objects,
        "CommonPrefixes": [{"Prefix": encode(folder[cut:])} for folder in page.folders],
    }
    return elements, max([*page.folders[-1:], *(info.name for info in page.files[-1:])])[cut:] if page.token else None


async def list_objects(call: Call) -> Response:
    marker, encode = call.query.get("marker", ""), encoder(call)
    elements, last = await _page(call, marker, OWNED)
    # some SDKs decode this one and boto3 does not: both read it right if only what must be is encoded
    elements["Prefix"] = re.sub("[%+\x00-\x08\x0b-\x1f]", lambda found: encode(found[0]), call.query.get("prefix", ""))
    return answer("ListBucketResult", {"Marker": encode(marker), "NextMarker": last and encode(last), **elements})


async def list_objects_v2(call: Call) -> Response:
    token, start = call.query.get("continuation-token"), call.query.get("start-after")
    try:
        after = b64decode(token, b"-_", validate=True).decode() if token else start or ""
    except ValueError:
        raise S3Error("InvalidArgument", "the continuation token is not one that a listing gave") from None
    elements, last = await _page(call, after, OWNED if call.query.get("fetch-owner") == "true" else "")
    position = {
        "KeyCount": len(elements["Contents"]) + len(elements["CommonPrefixes"]),
        "StartAfter": start and encoder(call)(start),
        "ContinuationToken": token,
        "NextContinuationToken": last and urlsafe_b64encode(last.encode()).decode(),
    }
    return answer("ListBucketResult", position | elements)


async def list_versions(call: Call) -> Response:
    """Each object is its only version, as in a bucket that never had versioning."""
    marker, encode = call.query.get("key-marker", ""), encoder(call)
    elements, last = await _page(call, marker, LATEST + OWNED)
    elements["Version"] = elements.pop("Contents")
    position = {"KeyMarker": encode(marker), "VersionIdMarker": ""}
    if last:
        position |= {"NextKeyMarker": encode(last), "NextVersionIdMarker": "null"}
    return answer("ListVersionsResult", position | elements)
