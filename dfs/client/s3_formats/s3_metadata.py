"""Translates the headers of an S3 object into the properties of its file, and back.  The gateway and sync share this.

``x-amz-meta-KEY`` is the own property KEY.  What only S3 knows has keys that begin with ``dfs.s3.``.
"""

import mimetypes
import re
from base64 import b64encode
from collections.abc import Sequence
from functools import lru_cache
from posixpath import splitext
from urllib.parse import parse_qsl
from wsgiref.handlers import format_date_time  # email.utils would slow the start of every command

from dfs.client.errors import BadRequest
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import ETAG, MAX_OWN, MAX_PROPERTIES, TAG, Properties, length_of

META = "x-amz-meta-"
RESERVED = "dfs."
S3 = "dfs.s3."
KEPT = ("Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires")
DEFAULT_TYPE = "binary/octet-stream"
MAX_TAGS = 10
MAX_BUCKET_TAGS = 50
MAX_TEXT = 255  # bytes of a key, and of the content type
OF_FILE = "the metadata and tags of a file"
OF_BUCKET = "the CORS rules, tags and website pages of a bucket"
# Kept free in the properties, for the ETag and the checksum.
SPARE_KEYS = 2
SPARE_BYTES = 192

_KEPT_BY_KEY = {S3 + name.lower(): name for name in KEPT}
_DESCRIBING = ("content-type", "x-amz-tagging", META, *map(str.lower, KEPT))
_TOKEN = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)


class ReservedKey(BadRequest):
    """A key of the user's metadata begins with ``dfs.``, which is reserved."""


class BadTags(BadRequest):
    """The tags break a limit of S3."""


class MetadataTooLarge(BadRequest):
    """The metadata and tags exceed the limits of a file's properties."""


@lru_cache(256)
def _http_date(second: int) -> str:
    return format_date_time(second)


# The keys of a bucket's properties.  Each has a row in dfs.client.sync.bucket_settings.
LOCATION = f"{S3}location"
OWNERSHIP = f"{S3}ownership"
DEFAULT_ENCRYPTION = f"{S3}encryption"
WEBSITE_INDEX = f"{S3}website-index"
WEBSITE_ERROR = f"{S3}website-error"
DROPS_SLASHES = "dfs.s3.drops-slashes"
"""A property of a bucket.  As at MinIO, the key ``/a//b`` then means ``a/b``."""

GUESS_TYPE = "dfs.guess-type"
"""A property of a copy that has the ETag of a file which did not come through S3.  See :func:`guesses_type`."""


def properties_of(info: FileInfo) -> Properties:
    return info.properties or Properties()


def etag_of(info: FileInfo) -> str:
    """The S3 ETag of a file.  One without an MD5 gets the form of a multipart ETag, which no client compares with the
    bytes.

    A rename leaves a stand-in behind, which has another digest.  An ETag must not change, so it is made of the digest
    that the bytes were stored with.
    """
    if etag := info.properties and info.properties.get(ETAG):
        return etag
    return etag_of_digest(info.origin_digest or info.digest)


def etag_of_digest(digest: bytes) -> str:
    return f"{digest[:16].hex()}-1"


def guesses_type(properties: Properties) -> bool:
    """Whether a file's Content-Type comes from its name.  An object that S3 stored without one has DEFAULT_TYPE."""
    return not properties.content_type and (not properties.get(ETAG) or bool(properties.get(GUESS_TYPE)))


def from_headers(headers: dict[str, str]) -> Properties:
    """The properties that S3 headers describe.  Raises BadRequest."""
    return _described(tuple([each for each in headers.items() if each[0].startswith(_DESCRIBING)]))


@lru_cache(32)  # most uploads of a client have the same
def _described(describing: tuple[tuple[str, str], ...]) -> Properties:
    headers = dict(describing)
    own = {name.removeprefix(META): _text(value) for name, value in headers.items() if name.startswith(META)}
    if any(key.startswith(RESERVED) for key in own):
        raise ReservedKey(f"metadata keys that begin with {RESERVED} are reserved")
    kept = {name: headers.get(name.lower(), "") for name in KEPT}
    codings = kept["Content-Encoding"].split(",")
    kept["Content-Encoding"] = ",".join(each for each in codings if each.strip() != "aws-chunked").strip()
    own |= {S3 + name.lower(): _text(value) for name, value in kept.items() if value}
    properties = Properties(content_type=_text(headers.get("content-type", ""))).changed(own)
    tags = headers.get("x-amz-tagging")
    return with_tags(properties, parse_qsl(tags, keep_blank_values=True)) if tags else checked(properties)


def to_headers(info: FileInfo) -> dict[str, str]:
    properties = properties_of(info)
    tags = 0
    guessed = mimetypes.types_map.get(splitext(info.name)[1].lower()) if guesses_type(properties) else None
    headers = {
        "ETag": header_value(f'"{etag_of(info)}"'),
        "Last-Modified": _http_date(info.last_change_ms // 1000),
        "Content-Type": header_value(properties.content_type or guessed or DEFAULT_TYPE),
    }
    for each in properties.own:
        if each.key in _KEPT_BY_KEY:
            headers[_KEPT_BY_KEY[each.key]] = header_value(each.value)
        elif each.key.startswith(TAG):
            headers["x-amz-tagging-count"] = str(tags := tags + 1)
        elif not each.key.startswith(RESERVED) and _TOKEN.fullmatch(each.key):
            headers[META + each.key.lower()] = header_value(each.value)
    return headers


def _text(value: str) -> str:
    try:
        return value.encode("latin-1").decode()
    except UnicodeError:
        return value


def header_value(text: str) -> str:
    """Encode text for an HTTP header: as UTF-8, or by RFC 2047 if it has control characters."""
    if text.isascii() and text.isprintable():
        return text.strip(" ")
    if re.search("[\x00-\x08\x0a-\x1f\x7f]", text):
        return f"=?UTF-8?B?{b64encode(text.encode()).decode()}?="
    return text.strip(" \t").encode().decode("latin-1")


def tags_of(properties: Properties) -> list[tuple[str, str]]:
    return sorted((each.key.removeprefix(TAG), each.value) for each in properties.own if each.key.startswith(TAG))


def with_tags(properties: Properties, tags: Sequence[tuple[str, str]], limit: int = MAX_TAGS) -> Properties:
    """A copy of ``properties`` with its tags replaced.  Raises BadRequest."""
    if not len(dict(tags)) == len(tags) <= limit or any(not 0 < len(key) <= 128 or len(v) > 256 for key, v in tags):
        raise BadTags(f"give up to {limit} different keys of 1 to 128 characters, values of up to 256")
    removed = dict.fromkeys(TAG + key for key, _ in tags_of(properties))
    changed = properties.changed({**removed, **{TAG + key: value for key, value in tags}})
    return checked(changed, OF_BUCKET if limit == MAX_BUCKET_TAGS else OF_FILE)


def checked(properties: Properties, what: str = OF_FILE) -> Properties:
    """Return ``properties`` unchanged.  Raises BadRequest if they exceed the cluster's limits.

    :param what: the user's words for them.
    """
    keys = MAX_OWN - SPARE_KEYS
    length = MAX_PROPERTIES - SPARE_BYTES
    longest = max(len(text.encode()) for text in (properties.content_type, *(each.key for each in properties.own)))
    if len(properties.own) > keys:
        raise MetadataTooLarge(f"{what} may have {keys} keys together, not {len(properties.own)}", "remove some")
    if (found := length_of(properties)) > length:
        raise MetadataTooLarge(f"{what} may have {length} bytes together, not {found}", "remove or shorten some")
    if longest > MAX_TEXT:
        raise MetadataTooLarge(f"a key or a content type may have {MAX_TEXT} bytes, not {longest}", "shorten it")
    return properties
