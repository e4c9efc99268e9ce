"""The three listings of a bucket's objects: ListObjects, ListObjectsV2 and ListObjectVersions.  Each page is one
request to the metadata servers; nothing is cached.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.parse import quote, urlencode

from dfs.client.admin.users import principal_of
from dfs.client.s3_formats.s3_metadata import KEPT, META, etag_of, properties_of, tags_of, to_headers
from dfs.gateway.facts import facts_of
from dfs.gateway.http import Response
from dfs.gateway.s3.auth.actions import may_see_tags, tagged
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import OWNER, Markup, answer, element, escape, exact_timestamp, timestamp
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.ids import parse_token, show_token
from dfs.gateway.s3.versions import FOREIGN, parse_id, show_id
from dfs.protocol.errors import PermissionDenied
from dfs.protocol.messages import GUEST, Action, FileInfo, FilePage, Layer
from dfs.protocol.messages.history import VersionPage
from dfs.protocol.rights.evaluation import Principal, Rules
from dfs.protocol.rights.statements import of_public

OWNED = element("Owner", OWNER)
_is_plain = re.compile(r"[A-Za-z0-9_.~/-]*").fullmatch  # what `quote` leaves as it is
_is_element = re.compile(r"[\w.-]+", re.ASCII).fullmatch


def encoder(call: Call) -> Callable[[str], str]:
    """The function that encodes keys as the request's encoding-type asks."""
    if call.query.get("encoding-type") not in (None, "", "url"):
        raise S3Error("InvalidArgument", "the only encoding-type is url")
    return _quoted if call.query.get("encoding-type") else str


def _quoted(key: str) -> str:
    return key if _is_plain(key) else quote(key)


def _object(key: str, modified: str, info: FileInfo | None, more: str) -> Markup:
    """The XML of a listed object, or of a delete marker if ``info`` is None."""
    stored = info and (
        f"<ETag>&quot;{escape(etag_of(info))}&quot;</ETag><Size>{info.size}</Size><StorageClass>STANDARD</StorageClass>"
    )
    return Markup(f"<Key>{escape(key)}</Key><LastModified>{modified}</LastModified>{stored or ''}{more}")


async def _describer(call: Call) -> Callable[[FileInfo | None], str]:
    """Make the function that writes the metadata and tags of a listed object, if MinIO's ``metadata=true`` asks for
    them.
    """
    if call.query.get("metadata") != "true":
        return lambda info: ""
    access = None if call.sender.is_guest else await call.fs.users.whoami()
    user = Principal.of(access) if access else Principal(GUEST)
    user = await call.with_denials(user, call.request)
    public = (await call.buckets.get(call.bucket, cached=True)).settings.public
    rules = Rules(Layer(call.folder, tuple(of_public(public, call.folder))))
    user = user.in_buckets({call.folder: rules}, facts_of(call.request), int(1000 * call.services.runtime.wall_time()))

    def describe(info: FileInfo | None) -> str:
        if info is None:
            return ""
        headers = to_headers(info)
        tags = tags_of(properties_of(info))
        own = {name.title(): value for name, value in headers.items() if _is_element(name) and name.startswith(META)}
        is_hidden = bool(own) and not user.allows(Action.GET.value, tagged(info))
        is_hidden |= bool(tags) and not may_see_tags(user, tagged(info))
        if is_hidden and (access is None or access.protected):  # a job would take it for an object that has none
            raise S3Error("AccessDenied", f"this key may not read the metadata or tags of {info.name}; list without")
        shown = {name.lower(): headers[name] for name in ("Content-Type", *KEPT) if name in headers} | own
        texts = {name: value.encode("latin-1").decode() for name, value in shown.items()}
        return element("UserMetadata", texts) + element("UserTags", urlencode(tags) or None)

    return describe


def _modified(info: FileInfo) -> str:
    """The LastModified of a listed object.  A time from another service is listed as it was there, with its
    milliseconds.
    """
    return (exact_timestamp if info.spec and info.spec.provenance else timestamp)(info.last_change_ms)


def _common(call: Call, folders: tuple[str, ...], is_truncated: bool) -> dict[str, Any]:
    """The elements that all listings have."""
    encode = encoder(call)
    cut = len(call.folder)
    return {
        "Name": call.bucket,
        "Prefix": encode(call.query.get("prefix", "")),
        "Delimiter": encode(call.query.get("delimiter", "")) or None,
        "MaxKeys": call.limit("max-keys"),
        "EncodingType": call.query.get("encoding-type"),
        "IsTruncated": is_truncated,
        "Contents": None,  # this keeps its place in the order
        "CommonPrefixes": [Markup(f"<Prefix>{escape(encode(each[cut:]))}</Prefix>") for each in folders],
    }


async def _page(call: Call, after: str, more: str) -> tuple[dict[str, Any], str | None]:
    """Fetch one page of a listing.  Returns its elements, each object with the markup ``more``, and the key after which
    the next page begins.
    """
    prefix = call.query.get("prefix", "")
    delimiter = call.query.get("delimiter", "")
    limit = call.limit("max-keys")
    encode = encoder(call)
    cut = len(call.folder)
    after = call.folder + after  # at least the bucket's marker, which is so left out
    page = await call.fs.folders.page(call.folder + prefix, delimiter=delimiter, after=after, limit=limit or 1)
    if not page.files and not page.folders:
        await call.buckets.get(call.bucket)
    if not limit:
        page = FilePage((), b"")
    describe = await _describer(call)
    objects = [_object(encode(info.name[cut:]), _modified(info), info, more + describe(info)) for info in page.files]
    elements = _common(call, page.folders, bool(page.token)) | {"Contents": objects}
    return elements, max([*page.folders[-1:], *(info.name for info in page.files[-1:])])[cut:] if page.token else None


async def list_objects(call: Call) -> Response:
    marker = call.query.get("marker", "")
    encode = encoder(call)
    elements, last = await _page(call, marker, OWNED)
    # some SDKs decode this one and boto3 does not: both read it right if only what must be is encoded
    elements["Prefix"] = re.sub("[%+\x00-\x08\x0b-\x1f]", lambda found: encode(found[0]), call.query.get("prefix", ""))
    return answer("ListBucketResult", {"Marker": encode(marker), "NextMarker": last and encode(last), **elements})


async def list_objects_v2(call: Call) -> Response:
    token = call.query.get("continuation-token")
    start = call.query.get("start-after")
    after = parse_token(token) if token else start or ""
    elements, last = await _page(call, after, OWNED if call.query.get("fetch-owner") == "true" else "")
    position = {
        "KeyCount": len(elements["Contents"]) + len(elements["CommonPrefixes"]),
        "StartAfter": start and encoder(call)(start),
        "ContinuationToken": token,
        "NextContinuationToken": last and show_token(last),
    }
    return answer("ListBucketResult", position | elements)


async def _may_be_denied_versions(call: Call) -> bool:
    user = await call.with_denials(await principal_of(call.fs.users), call.request)
    return bool(user.denials & Action.LIST_VERSIONS)


async def list_versions(call: Call) -> Response:
    """Answer ListObjectVersions.  Without versioning each object is its only version."""
    marker = call.query.get("key-marker", "")
    id_marker = call.query.get("version-id-marker", "")
    if id_marker and not marker:
        raise S3Error("InvalidArgument", "a version-id-marker needs a key-marker")
    if id_marker and parse_id(id_marker) == FOREIGN:
        raise S3Error("InvalidArgument", "the version-id-marker is not one that a listing gave")
    bucket = await call.buckets.find(call.bucket)
    encode = encoder(call)
    elements: dict[str, Any] = {}
    is_plain = not (bucket and bucket.settings.versioning)
    if is_plain and not await _may_be_denied_versions(call):  # the faster way
        with suppress(PermissionDenied):  # a policy may allow only the listing of versions
            elements, last = await _page(call, marker, _version(0, True))
            last_id = 0
            elements["Contents"] = element("Version", elements["Contents"])
    if not elements:
        elements, last, last_id = await _versions(call, marker, parse_id(id_marker) if id_marker else None)
    elements |= {"KeyMarker": encode(marker), "VersionIdMarker": id_marker}
    if last:
        elements |= {"NextKeyMarker": encode(last), "NextVersionIdMarker": show_id(last_id)}
    entries = elements.pop("Contents")
    return answer("ListVersionsResult", Markup("".join(element(*each) for each in elements.items()) + entries))


def _version(version_id: int, is_latest: bool) -> str:
    return element("VersionId", show_id(version_id)) + element("IsLatest", is_latest) + OWNED


async def _versions(call: Call, after: str, after_id: int | None) -> tuple[dict[str, Any], str | None, int]:
    """Fetch one page of a listing of versions.  Returns its elements, and the key and the version id after which the
    next page begins.  Versions and markers stay in one order, and have milliseconds, since clients sort by time.
    """
    prefix = call.folder + call.query.get("prefix", "")
    delimiter = call.query.get("delimiter", "")
    limit = call.limit("max-keys")
    encode = encoder(call)
    cut = len(call.folder)
    page = await call.fs.versions.page(
        prefix, delimiter=delimiter, after=call.folder + after, after_id=after_id, limit=limit or 1
    )
    if not limit:
        page = VersionPage((), (), False, "", None)
    entries = []
    describe = await _describer(call)
    for each in page.versions:
        more = _version(each.version_id, each.is_latest) + describe(each.info)
        entry = _object(encode(each.name[cut:]), exact_timestamp(each.changed_ms), each.info, more)
        entries.append(element("Version" if each.info else "DeleteMarker", entry))
    elements = _common(call, page.folders, page.more) | {"Contents": "".join(entries)}
    return elements, page.after[cut:] if page.more else None, page.after_id or 0
