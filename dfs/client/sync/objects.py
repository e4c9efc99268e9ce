"""Converts an S3 object's headers to a file's properties and back, and recognises a copy without reading it.

Content type, metadata and tags are kept as the gateway keeps them, so S3 clients see the same on both sides.

A file that was copied from an object has a *receipt*: a hash of what the listing said of the object, and of the file's
own properties.  While it fits, neither has changed.  In the copy of a whole bucket, the bucket's identity follows it.

An object that was copied from a file has the metadata EXTRA, its *record*.  That holds a *stamp*, which is a hash of
the file's digest and properties; no clocks are compared, because those of two sites differ.  It also holds all the
properties, because services drop, add and rewrite headers, and several have no tags.  And it holds the file's identity
(identity.py).  The usual headers are sent too, for other S3 clients.  If a service refuses them, the upload is tried in
the other FORMS, and at last without the file's extended attributes.
"""

import hashlib
import re
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from urllib.parse import parse_qsl, quote, urlencode

from attrs import evolve, frozen

from dfs.client.download.chunk_map import is_composed
from dfs.client.errors import BadRequest
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.client.s3_formats.s3_metadata import GUESS_TYPE, KEPT, META, etag_of, properties_of
from dfs.client.sync.compare import Entry
from dfs.client.sync.identity import Identity, if_it_fits, likely_upload_ms
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import CHECKSUM, ETAG, LINK, S3_TIME, TAG, XATTRS, Properties, check_properties

RECEIPT = "dfs.receipt"
REPAIRED = "dfs.repaired"
"""On a file that a check has repaired in a mirror's copy, so that a promotion does not take that back."""

LOCK = "dfs.lock"
"""The property in which a copy has the lock of its file: the mode, the end in ms, and 1 for a legal hold."""

UPLOADED = "dfs.uploaded"
"""On a mirror's copy in another cluster: the time of upload of its file, in ms."""

EXTRA = f"{META}dfs-sync"
OWN = "."  # in EXTRA, begins the key of an own property
TAGGING = "x-amz-tagging"
IN_PARTS = "parts"  # in EXTRA, in place of the MD5 of an object that was uploaded in parts
MAX_RECORD = 1 << 17  # bytes of an unpacked record, which is more than the largest properties take

_HASH_LENGTH = 32
_INESSENTIAL = ETAG, CHECKSUM, RECEIPT, REPAIRED, UPLOADED, GUESS_TYPE
_PLAIN_KEY = re.compile(r"[a-z0-9][a-z0-9_.-]*")
_PLAIN_VALUE = re.compile(r"[!-~]+( [!-~]+)*")


@frozen
class Form:
    """A way to put a file's properties into headers.

    :ivar holds: what the record has in full, so that the usual headers for it do not count.
    :ivar shows_tags: the tags are also sent as tags.
    :ivar is_packed: the record is compressed, and no other header says anything about the file.
    :ivar has_identity: the record has the file's identity.
    :ivar omits_xattrs: the record lacks the file's extended attributes, and says so.  Its stamp still covers them.
    """

    holds: tuple[str, ...] = ("headers", "tags", "metadata")
    shows_tags: bool = True
    is_packed: bool = False
    has_identity: bool = True
    omits_xattrs: bool = False


FORMS = (
    Form(),
    Form(shows_tags=False),
    Form(("headers", "tags")),  # Amazon takes only 2 KiB of metadata
    Form(("headers", "tags"), shows_tags=False),
    Form(shows_tags=False, is_packed=True),
    Form(("headers",)),  # long tags fit only where they do not count as metadata
    Form(shows_tags=False, is_packed=True, has_identity=False),  # the file matters more than its ETag
    Form(("headers",), has_identity=False),
)
"""In the order in which they are tried."""


def forms_for(info: FileInfo) -> list[Form]:
    """The forms to try for a file.  Its bytes matter more than its extended attributes, which can take 4 KiB."""
    shorter = [evolve(each, omits_xattrs=True) for each in FORMS] if properties_of(info).get(XATTRS) else []
    return [*FORMS, *shorter]


def omits_xattrs(headers: Mapping[str, str]) -> bool:
    """Whether an object was stored without the extended attributes of its file."""
    return _sound_record(headers).get("omits") == XATTRS


def xattrs_warning(name: str) -> str:
    return f"the copy of {name} lacks its extended attributes, because the service does not take so much metadata"


def essence(properties: Properties) -> tuple[str, int, list[tuple[str, str]]]:
    """The properties that a file and its copy must have in common, apart from the time."""
    own = sorted((each.key, each.value) for each in properties.own if each.key not in _INESSENTIAL)
    return properties.content_type, properties.mode, own


def _hash(*values: object) -> str:
    return hashlib.sha256(ascii(values).encode()).hexdigest()[:_HASH_LENGTH]


def _receipt(listed: Entry, properties: Properties) -> str:
    """The hash that ties a file to the object that it was copied from.  A change of the file's bytes removes its ETAG,
    and so breaks the tie.
    """
    file = properties.get(ETAG), properties.modified_ns, essence(properties)
    return _hash(listed.etag, listed.modified_ns, listed.size, file)


def stamp_of(info: FileInfo) -> str:
    """A hash of a file's bytes, time and properties, but not of its name."""
    return _hash(info.digest, properties_of(info).modified_ns, essence(properties_of(info)))


def with_receipt(properties: Properties, listed: Entry, etag: str, identity: str = "") -> Properties:
    """Add the ETag and the receipt to the properties of a file that is copied from an object."""
    tagged = properties.changed({ETAG: etag})
    return tagged.changed({RECEIPT: _receipt(listed, tagged) + identity})


def is_copy_of_object(info: FileInfo, listed: Entry) -> bool:
    """Whether the file was copied from this object, and neither has changed."""
    return properties_of(info).get(RECEIPT).startswith(_receipt(listed, properties_of(info)))


def came_from(info: FileInfo, identity: str) -> bool:
    """Whether the file was copied from the bucket that has this identity."""
    return bool(identity) and properties_of(info).get(RECEIPT)[_HASH_LENGTH:] == identity


def recorded_stamp(headers: Mapping[str, str]) -> str:
    return dict(parse_qsl(headers.get(EXTRA, ""))).get("stamp", "")


def is_copy_of_file(headers: Mapping[str, str], info: FileInfo) -> bool:
    """Whether the object was copied from this file as it is now."""
    if recorded_stamp(headers) != stamp_of(info):
        return False
    record = _sound_record(headers)
    sums = etag_of(info), properties_of(info).get(CHECKSUM)  # the same bytes may have been uploaded in another way
    return "etag" not in record or (record["etag"], record.get("checksum", "")) == sums


def has_same_bytes(headers: Mapping[str, str], info: FileInfo) -> bool:
    """Whether the object was copied from a file with these bytes, whatever its properties were.

    The record has all that the stamp covers but the digest.  So the stamp fits only the digest of the same bytes.
    """
    try:
        properties = to_properties(headers, (), Entry())
    except BadRequest:
        return False
    times = properties.modified_ns, 0  # the record gives a file without a time that of its upload
    return recorded_stamp(headers) in [_hash(info.digest, each, essence(properties)) for each in times]


def with_saved_lock(info: FileInfo, saved: str) -> FileInfo:
    """A file's info with the property LOCK of its copy.  For a restore, another lock does not make it another file."""
    return evolve(info, properties=properties_of(info).changed({LOCK: saved or None}))


def recorded_lock(headers: Mapping[str, str]) -> str:
    return _sound_record(headers).get(OWN + LOCK, "")


def for_other_cluster(info: FileInfo) -> Properties:
    """The properties of a file's copy in another cluster.

    Copies have the same digest, unless the file is composed of others.  Then a receipt stands for the digest, and the
    copy is given the file's ETag."""
    given = properties_of(info)
    if given.get(REPAIRED) or given.get(UPLOADED):
        given = given.changed({REPAIRED: None, UPLOADED: None})
    properties = evolve(given, modified_ns=given.modified_ns or info.created_ms * 10**6)
    if is_composed(info):  # without the receipt, the file may be copied once too often
        return Identity.of(info).added_to(if_it_fits(properties, {RECEIPT: _hash(info.digest)}))
    return properties


def with_upload_time(properties: Properties, info: FileInfo) -> Properties:
    """Add the time of upload of the file ``info`` to the properties of its copy in another cluster."""
    return if_it_fits(properties, {UPLOADED: str(Identity.of(info).uploaded_ms)})


def saved_upload_ms(copy: FileInfo) -> int:
    """The time of upload that a copy in another cluster has saved, or 0."""
    properties = properties_of(copy)
    return _number(properties.get(UPLOADED)) or likely_upload_ms(properties.mode, properties.modified_ns)


def _number(text: str) -> int:
    return int(text) if re.fullmatch("[0-9]{1,20}", text) else 0


def as_repaired(properties: Properties) -> Properties:
    """Mark a copy as repaired.  If the mark does not fit, a promotion asks whether to undo this file."""
    return if_it_fits(properties, {REPAIRED: "1"})


def is_repaired(info: FileInfo | None) -> bool:
    return info is not None and bool(properties_of(info).get(REPAIRED))


def has_bytes_of(copy: FileInfo, info: FileInfo) -> bool:
    """Whether ``copy``, a file of another cluster, is known to have the bytes and the checksums of the file
    ``info``."""
    ours = properties_of(info)
    theirs = properties_of(copy)
    if copy.size != info.size or ours.get(CHECKSUM) != theirs.get(CHECKSUM):
        return False
    has_same_etag = etag_of(copy) == etag_of(info)
    if copy.digest == info.digest or theirs.get(RECEIPT) == _hash(info.digest):
        return has_same_etag or ours.get(ETAG) == theirs.get(ETAG)

    # ``info`` may be a copy of ``copy``, as in a restore.  Its receipt would outlast a change, but not its ETag.
    return has_same_etag and ours.get(RECEIPT) == _hash(copy.digest)


def to_headers(info: FileInfo, md5: str = IN_PARTS, form: Form = FORMS[0]) -> dict[str, str]:
    """The headers with which a file is stored as an object.

    :param md5: of its bytes, in hexadecimal.
    """
    properties = properties_of(info)
    time = properties.modified_ns or info.created_ms * 10**6
    record = {"time": str(time), "mode": str(properties.mode), "type": properties.content_type, "md5": md5}
    record |= {OWN + key: value for key, value in essence(properties)[2] if _is_recorded(key, value, form)}
    # The record holds in full what the file has none of.  Forms that differ only in that give equal headers.
    lacks = {"tags": not metadata.tags_of(properties), "metadata": not _plain_metadata(properties)}
    record["holds"] = " ".join(each for each in FORMS[0].holds if each in form.holds or lacks.get(each))
    if form.omits_xattrs:
        del record[OWN + XATTRS]
        record["omits"] = XATTRS
    if form.has_identity:
        record |= _identity_fields(Identity.of(info))
    record["sum"] = _sum(record)

    stamp = {"stamp": stamp_of(info)}
    if form.is_packed:
        packed = urlsafe_b64encode(zlib.compress(urlencode(record).encode(), 9)).decode()
        return {"Content-Type": metadata.DEFAULT_TYPE, EXTRA: urlencode(stamp | {"packed": packed})}
    return _usual_headers(info, time, form.shows_tags) | {EXTRA: urlencode(stamp | record)}


def short_record(text: str) -> str:
    """Cut the value of EXTRA down to what tells whether the object is the copy of a file."""
    record = {key: value for key, value in parse_qsl(text) if key in ("stamp", "etag", "checksum", OWN + LOCK)}
    return urlencode(record)


def _identity_fields(identity: Identity) -> dict[str, str]:
    fields = {"etag": identity.etag, "uploaded": str(identity.uploaded_ms)}
    if identity.checksum:
        fields["checksum"] = identity.checksum
    if identity.guesses_type:
        fields["guess"] = "1"
    return fields


def recorded_identity(headers: Mapping[str, str]) -> Identity:
    """The identity of the file that an object was copied from, as far as it is known.

    The records of 0.6.0 have none.  But S3 makes no links, gives no mode, and guesses no type for its own objects.
    """
    record = _sound_record(headers)
    if "etag" in record:
        uploaded_ms = _number(record.get("uploaded", ""))
        return Identity(record["etag"], record.get("checksum", ""), "guess" in record, uploaded_ms)

    mode = _number(record.get("mode", ""))
    was_guessed = headers.get("content-type", metadata.DEFAULT_TYPE) != metadata.DEFAULT_TYPE
    guesses_type = record.get("type") == "" and (was_guessed or bool(mode) or OWN + LINK in record)
    return Identity(guesses_type=guesses_type, uploaded_ms=likely_upload_ms(mode, _number(record.get("time", ""))))


def _usual_headers(info: FileInfo, time_ns: int, shows_tags: bool) -> dict[str, str]:
    """The headers by which other S3 clients see a file's properties."""
    properties = properties_of(info)
    shown = metadata.to_headers(info)
    headers = {name: shown[name].encode("latin-1").decode() for name in ("Content-Type", *KEPT) if name in shown}
    caching = headers.get("Cache-Control", "")
    if "gzip" in headers.get("Content-Encoding", "") and "no-transform" not in caching:
        # Without this, R2 and Google Cloud Storage serve the object unpacked.
        headers["Cache-Control"] = f"{caching}, no-transform".removeprefix(", ")

    headers[META + S3_TIME] = f"{time_ns // 10**9}.{time_ns % 10**9:09d}"  # as rclone writes it
    for key, value in essence(properties)[2]:
        if _is_metadata(key):
            headers[META + key] = metadata.header_value(value).encode("latin-1").decode()
    if shows_tags and (tags := metadata.tags_of(properties)):
        headers[TAGGING] = urlencode(tags, quote_via=quote)
    return headers


def _is_metadata(key: str) -> bool:
    return bool(_PLAIN_KEY.fullmatch(key)) and not key.startswith(metadata.RESERVED) and META + key != EXTRA


def _is_plain(key: str, value: str) -> bool:
    """Whether a property is metadata that every service gives back as it got it.  R2 decodes RFC 2047."""
    return _is_metadata(key) and key != S3_TIME and bool(_PLAIN_VALUE.fullmatch(value)) and "=?" not in value


def _plain_metadata(properties: Properties) -> dict[str, str]:
    return {each.key: each.value for each in properties.own if _is_plain(each.key, each.value)}


def _is_recorded(key: str, value: str, form: Form) -> bool:
    if key.startswith(TAG):
        return "tags" in form.holds
    return "metadata" in form.holds or not _is_plain(key, value)


def _sum(record: Mapping[str, str]) -> str:
    fields = sorted(each for each in record.items() if each[0] not in ("stamp", "sum"))
    return _hash(fields)[:8]


def _record(headers: Mapping[str, str]) -> dict[str, str]:
    """The fields of an object's record, if it has one.  Raises BadRequest if it is damaged."""
    record = dict(parse_qsl(headers.get(EXTRA, ""), keep_blank_values=True))
    damaged = BadRequest(f"its metadata {EXTRA} is damaged", "copy the file to the service again")
    if "packed" in record:
        try:
            text = zlib.decompressobj().decompress(urlsafe_b64decode(record["packed"]), MAX_RECORD).decode()
        except ValueError, zlib.error:
            raise damaged from None
        record = {"sum": ""} | dict(parse_qsl(text, keep_blank_values=True))
    if record.keys() & {"md5", "sum"} and record.get("sum") != _sum(record):  # 0.5.0 wrote neither
        raise damaged
    return record


def _sound_record(headers: Mapping[str, str]) -> dict[str, str]:
    """The fields of an object's record.  A damaged record has none."""
    try:
        return _record(headers)
    except BadRequest:  # to_properties reports it, unless the record is only metadata like any other
        return {}


def recorded_md5(headers: Mapping[str, str]) -> str:
    """The MD5 with which dfs has uploaded an object, IN_PARTS, or "" if that is not known."""
    return _sound_record(headers).get("md5", "")


def _without(headers: Mapping[str, str], beginnings: Iterable[str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if not name.startswith(tuple(beginnings))}


def _described(
    headers: Mapping[str, str], tags: Sequence[tuple[str, str]], record: Mapping[str, str], follows_edits: bool
) -> Properties:
    """The content type and the user's properties of an object: those in its record, and for the rest those in its
    headers.
    """
    holds = record.get("holds", "").split()
    own = {key.removeprefix(OWN): value for key, value in record.items() if key.startswith(OWN)}
    written_by_dfs = (EXTRA, META + S3_TIME) if record else ()
    shown = {name: value for name, value in headers.items() if name not in written_by_dfs}

    if "headers" in holds:
        shown = _without(shown, ("content-type", TAGGING, *map(str.lower, KEPT)))
    if "metadata" in holds and follows_edits:
        own = {key: value for key, value in own.items() if not (_is_plain(key, value) and META + key in shown)}
    elif "metadata" in holds:
        shown = _without(shown, [META])

    properties = metadata.from_headers(shown)
    if "tags" not in holds or (follows_edits and tags):
        properties = metadata.with_tags(properties, tags)
        own = {key: value for key, value in own.items() if not key.startswith(TAG)}

    # A file may have more properties than S3 can give it, so those of the record have only the cluster's limits.
    properties = evolve(properties.changed(own), content_type=record.get("type", properties.content_type))
    check_properties(properties)
    return properties


def to_properties(
    headers: Mapping[str, str],
    tags: Sequence[tuple[str, str]],
    listed: Entry,
    is_verbatim: bool = False,
    follows_edits: bool = False,
) -> Properties:
    """The properties of an object.  Raises BadRequest if the cluster cannot keep them.

    :param is_verbatim: EXTRA stays metadata like any other, so that a moved backup is still that backup.
    :param follows_edits: metadata and tags that the object shows count before those of its record.
    """
    extra = {} if is_verbatim else _record(headers)
    try:
        properties = _described(headers, tags, extra, follows_edits)
    except BadRequest as error:
        raise BadRequest(f"its metadata cannot be kept: {error}", "change it at the source") from error
    time = listed.modified_ns
    if found := re.fullmatch(r"(\d{1,10})(?:\.(\d{1,9})\d*)?", properties.get(S3_TIME), re.ASCII):
        time = int(found[1] + (found[2] or "").ljust(9, "0"))
    with suppress(KeyError, ValueError):  # not written by us
        recorded_time = int(extra["time"])
        properties = evolve(properties, mode=int(extra["mode"]) & 0xFFFF)
        time = recorded_time
    return evolve(properties, modified_ns=min(max(1, time), (1 << 63) - 1))
