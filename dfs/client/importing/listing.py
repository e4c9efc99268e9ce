"""Parses an S3 service's listing of the versions of its objects.  Pure.

boto3 cannot be used for this: it sorts versions and delete markers into two lists, and so loses their order.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qsl, unquote_plus
from xml.etree.ElementTree import Element, ParseError, fromstring

from attrs import frozen

from dfs.client.errors import BadRequest
from dfs.client.sync.compare import Entry
from dfs.protocol.values import LAST_DATE_MS, Lock, LockMode

NULL = "null"
LOCK_HEADER = "x-amz-object-lock-"
MODES = {"GOVERNANCE": LockMode.GOVERNANCE, "COMPLIANCE": LockMode.COMPLIANCE}
LOCAL_CLASSES = ("STANDARD", "REDUCED_REDUNDANCY")  # any other storage class of MinIO is a remote tier
MAX_TAGS = 400_000  # opening and closing ones of an XML document

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_NAMESPACE = re.compile(r' xmlns="[^"<>]{0,200}"')
_USER_METADATA = re.compile(r"<x-amz-meta-[^<>]*>[^<]*</[^<>]*>", re.IGNORECASE)


class BadAnswer(BadRequest):
    """The service has sent something that is not S3."""


@frozen
class TagsAndLock:
    """The tags and the object lock of a version, which can change after it was stored."""

    tags: tuple[tuple[str, str], ...] = ()
    lock: Lock = Lock()

    @classmethod
    def parse(cls, tags: Iterable[tuple[str, str]], headers: Mapping[str, str]) -> TagsAndLock:
        """Build one from a version's tags and its object lock headers.  Raises BadAnswer."""
        mode, hold = (headers.get(LOCK_HEADER + name, "").upper() for name in ("mode", "legal-hold"))
        if mode and mode not in MODES:
            raise BadAnswer(f"the source names the unknown lock mode {mode[:40]!r}")
        until_ms = time_ms(headers.get(f"{LOCK_HEADER}retain-until-date", "")) if mode else 0
        return cls(tuple(sorted(tags)), Lock(MODES.get(mode, LockMode.NONE), until_ms, hold == "ON"))


@frozen
class SourceVersion:
    """A version at the source.  A delete marker has no ``size``.  ``mutable`` is None if the listing does not tell.

    :ivar on_drives: the bytes that it takes on all of MinIO's drives, unless it is compressed.  It is 0 if the listing
        does not tell its parity, or if it lies in a remote tier.
    """

    key: str
    version_id: str
    time_ms: int
    size: int | None
    etag: str = ""
    mutable: TagsAndLock | None = None
    on_drives: int = 0

    @property
    def is_null(self) -> bool:
        return self.version_id == NULL

    @property
    def fingerprint(self) -> int:
        """A hash that identifies this version.  The id is not enough, because the null version can be replaced."""
        described = ascii((self.version_id, self.time_ms, self.size, self.etag))
        return int.from_bytes(hashlib.sha256(described.encode()).digest()[:8])

    @property
    def entry(self) -> Entry:
        return Entry(self.size or 0, self.time_ms * 10**6, etag=self.etag, version=self.version_id)


@frozen
class Page:
    """
    A page of versions, sorted by key and then newest first.  ``after`` has the key and the version id that ask for the
    next page.
    """

    versions: tuple[SourceVersion, ...]
    after: tuple[str, str] | None


def time_ms(text: str) -> int:
    """Parse an ISO 8601 time into milliseconds since 1970.  Raises BadAnswer."""
    try:
        return min(max(1, (datetime.fromisoformat(text) - _EPOCH) // timedelta(milliseconds=1)), LAST_DATE_MS)
    except ValueError, TypeError:  # the second for a time without a zone
        raise BadAnswer(f"the source has sent {text[:40]!r} as a time") from None


def parse_xml(body: bytes) -> Element:
    """
    Parse an XML answer, dropping its namespace.  Raises BadAnswer.

    MinIO lists each key of an object's metadata as an element, even if that is no valid XML.  Those are left out.
    """
    try:
        text = _USER_METADATA.sub("", _NAMESPACE.sub("", body.decode("utf-8-sig"), 1))
        if "<!DOCTYPE" in text or "\0" in text or text.count("<") > MAX_TAGS:
            raise ParseError("it has a DOCTYPE, a NUL or too many elements")
        return fromstring(text)
    except (ParseError, ValueError, LookupError) as error:
        raise BadAnswer(f"the answer of the source is no valid XML: {error}") from None


def parse_page(body: bytes) -> Page:
    """Parse an answer to ListObjectVersions.  Raises BadAnswer."""
    root = parse_xml(body)
    if root.tag != "ListVersionsResult" or root.findtext("IsTruncated") not in ("true", "false"):
        raise BadAnswer("the source does not list versions as S3 does")
    decode = unquote_plus if root.findtext("EncodingType") == "url" else str
    listed = (each for each in root if each.tag in ("Version", "DeleteMarker"))
    versions = tuple(_version(each, decode(each.findtext("Key", ""))) for each in listed)
    if root.findtext("IsTruncated") == "false":
        return Page(versions, None)
    if not (key := decode(root.findtext("NextKeyMarker", ""))):
        raise BadAnswer("the source does not say where its listing goes on")
    return Page(versions, (key, root.findtext("NextVersionIdMarker", "")))


def _version(listed: Element, key: str) -> SourceVersion:
    version_id = listed.findtext("VersionId") or NULL
    time = time_ms(listed.findtext("LastModified", ""))
    if key and listed.tag == "DeleteMarker":
        return SourceVersion(key, version_id, time, None, "", TagsAndLock())
    if not key or not re.fullmatch("[0-9]{1,18}", size := listed.findtext("Size", "")):
        raise BadAnswer("the source lists a version without a key or a size")
    mutable = None
    if (metadata := listed.find("UserMetadata")) is not None and listed.find("Internal") is not None:
        tags = parse_qsl(listed.findtext("UserTags", ""), keep_blank_values=True)  # older MinIOs lack it, and Internal
        mutable = TagsAndLock.parse(tags, {each.tag.lower(): each.text or "" for each in metadata})
    etag = listed.findtext("ETag", "").strip('"')
    return SourceVersion(key, version_id, time, int(size), etag, mutable, _on_drives(listed, int(size)))


def _on_drives(listed: Element, size: int) -> int:
    """The size with its parity.  MinIO lists the numbers of an object's data and parity shards as K and M."""
    scheme = f"{listed.findtext('Internal/K')}+{listed.findtext('Internal/M')}"
    shards = re.fullmatch(r"([1-9][0-9]?)\+([0-9]{1,2})", scheme)
    if not shards or listed.findtext("StorageClass") not in LOCAL_CLASSES:
        return 0
    data, parity = map(int, shards.groups())
    return size * (data + parity) // data
