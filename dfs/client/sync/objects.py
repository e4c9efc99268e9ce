"""An object's headers as a file's properties, and back; and how a copy is recognised without reading it.

Content type, metadata and tags are kept as the gateway keeps them, so S3 clients see the same on both sides.

A file that was copied from an object has a *receipt*: a hash of what the listing said of the object, and of the file's
own properties.  While it fits, neither has changed.  In the copy of a whole bucket, the bucket's identity follows it.

An object that was copied from a file has the metadata EXTRA.  It holds a *stamp*, which is a hash of the file's digest
and properties, and whatever S3 has no place for: time, mode, link target, keys that are not valid in a header.  No
clocks are compared, because those of two sites differ.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from urllib.parse import parse_qsl, quote, urlencode

from attrs import evolve

from dfs.client import s3_metadata as metadata
from dfs.client.download.chunk_map import is_composed
from dfs.client.errors import BadRequest
from dfs.client.s3_metadata import KEPT, META, properties_of
from dfs.client.sync.compare import Entry
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import CHECKSUM, ETAG, S3_TIME, TAG, Properties, check_properties

RECEIPT = "dfs.receipt"
REPAIRED = "dfs.repaired"
"""On a file that a check has repaired in a mirror's copy, so that a promotion does not take that back."""

EXTRA = f"{META}dfs-sync"
OWN = "."  # in EXTRA, begins the key of an own property

_HASH_LENGTH = 32
_INESSENTIAL = ETAG, CHECKSUM, RECEIPT, REPAIRED
_PLAIN_KEY = re.compile(r"[a-z0-9][a-z0-9_.-]*")
_PLAIN_VALUE = re.compile(r"[!-~]+( [!-~]+)*")


def essence(properties: Properties) -> tuple[str, int, list[tuple[str, str]]]:
    """What a copy must have too, apart from the time."""
    own = sorted((each.key, each.value) for each in properties.own if each.key not in _INESSENTIAL)
    return properties.content_type, properties.mode, own


def _hash(*values: object) -> str:
    return hashlib.sha256(ascii(values).encode()).hexdigest()[:_HASH_LENGTH]


def _receipt(listed: Entry, properties: Properties) -> str:
    """A change of the file's bytes removes its ETAG."""
    file = properties.get(ETAG), properties.modified_ns, essence(properties)
    return _hash(listed.etag, listed.modified_ns, listed.size, file)


def _stamp(info: FileInfo) -> str:
    return _hash(info.digest, properties_of(info).modified_ns, essence(properties_of(info)))


def with_receipt(properties: Properties, listed: Entry, etag: str, identity: str = "") -> Properties:
    """The properties of a file that is copied from an object."""
    tagged = properties.changed({ETAG: etag})
    return tagged.changed({RECEIPT: _receipt(listed, tagged) + identity})


def is_copy_of_object(info: FileInfo, listed: Entry) -> bool:
    """Whether the file was copied from this object, and neither has changed."""
    return properties_of(info).get(RECEIPT).startswith(_receipt(listed, properties_of(info)))


def came_from(info: FileInfo, identity: str) -> bool:
    """Whether the file was copied from the bucket that has this identity."""
    return bool(identity) and properties_of(info).get(RECEIPT)[_HASH_LENGTH:] == identity


def is_copy_of_file(headers: Mapping[str, str], info: FileInfo) -> bool:
    """Whether the object was copied from this file as it is now."""
    return dict(parse_qsl(headers.get(EXTRA, ""))).get("stamp") == _stamp(info)


def for_other_cluster(info: FileInfo) -> Properties:
    """The properties of a file's copy in another cluster.

    Copies have the same digest, unless the file is composed of others.  Then a receipt stands for the digest."""
    given = properties_of(info)
    if given.get(REPAIRED):
        given = given.changed({REPAIRED: None})
    properties = evolve(given, modified_ns=given.modified_ns or info.created_ms * 10**6)
    if is_composed(info):
        with suppress(BadRequest):  # there is no room for it, so the file may be copied once too often
            check_properties(marked := properties.changed({RECEIPT: _hash(info.digest)}))
            return marked
    return properties


def as_repaired(properties: Properties) -> Properties:
    with suppress(BadRequest):  # there is no room for the mark, so a promotion asks whether to undo this file
        check_properties(marked := properties.changed({REPAIRED: "1"}))
        return marked
    return properties


def is_repaired(info: FileInfo | None) -> bool:
    return info is not None and bool(properties_of(info).get(REPAIRED))


def has_bytes_of(copy: FileInfo, info: FileInfo) -> bool:
    """Whether a file of another cluster is known to have the bytes and the checksums of this one."""
    ours, theirs = properties_of(info), properties_of(copy)
    is_marked = copy.digest == info.digest or theirs.get(RECEIPT) == _hash(info.digest)
    return is_marked and copy.size == info.size and all(ours.get(key) == theirs.get(key) for key in (ETAG, CHECKSUM))


def to_headers(info: FileInfo) -> dict[str, str]:
    """The headers with which a file is stored as an object."""
    properties, shown = properties_of(info), metadata.to_headers(info)
    headers = {name: shown[name].encode("latin-1").decode() for name in ("Content-Type", *KEPT) if name in shown}
    time = properties.modified_ns or info.created_ms * 10**6
    headers[META + S3_TIME] = f"{time // 10**9}.{time % 10**9:09d}"  # as rclone writes it
    extra = {"stamp": _stamp(info), "time": time, "mode": properties.mode, "type": properties.content_type}
    for key, value in essence(properties)[2]:
        is_metadata = _PLAIN_KEY.fullmatch(key) and not key.startswith(metadata.RESERVED) and META + key != EXTRA
        if is_metadata:
            headers[META + key] = metadata.header_value(value).encode("latin-1").decode()
        is_sent = is_metadata or key in (metadata.S3 + name.lower() for name in KEPT)
        if not key.startswith(TAG) and not (is_sent and _PLAIN_VALUE.fullmatch(value) and key != S3_TIME):
            extra[OWN + key] = value
    if tags := metadata.tags_of(properties):
        headers["x-amz-tagging"] = urlencode(tags, quote_via=quote)
    return {**headers, EXTRA: urlencode(extra)}


def to_properties(
    headers: Mapping[str, str], tags: Sequence[tuple[str, str]], listed: Entry, is_verbatim: bool = False
) -> Properties:
    """The properties of an object.  Raises BadRequest if the cluster cannot keep them.

    :param is_verbatim: EXTRA stays metadata like any other, so that a moved backup is still that backup.
    """
    extra = {} if is_verbatim else dict(parse_qsl(headers.get(EXTRA, ""), keep_blank_values=True))
    dropped = (EXTRA, META + S3_TIME) if extra else ()
    try:
        properties = metadata.from_headers({name: value for name, value in headers.items() if name not in dropped})
        own = {key.removeprefix(OWN): value for key, value in extra.items() if key.startswith(OWN)}
        properties = evolve(properties.changed(own), content_type=extra.get("type", properties.content_type))
        properties = metadata.with_tags(properties, tags)
    except BadRequest as error:
        raise BadRequest(f"its metadata cannot be kept: {error}", "change it at the source") from error
    time = listed.modified_ns
    if found := re.fullmatch(r"(\d{1,10})(?:\.(\d{1,9})\d*)?", properties.get(S3_TIME), re.ASCII):
        time = int(found[1] + (found[2] or "").ljust(9, "0"))
    with suppress(KeyError, ValueError):  # not written by us
        time, properties = int(extra["time"]), evolve(properties, mode=int(extra["mode"]) & 0xFFFF)
    return evolve(properties, modified_ns=min(max(1, time), (1 << 63) - 1))
