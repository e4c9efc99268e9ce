"""Multipart uploads.  The cluster keeps their state, so each request may go to another gateway."""

import re
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from hashlib import md5
from itertools import pairwise
from typing import Any
from xml.etree.ElementTree import Element

from attrs import evolve

from dfs.client.s3_formats import s3_metadata as metadata
from dfs.gateway.http import Response
from dfs.gateway.s3 import checksums, conditions, lifecycle, locks, versions
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.checksums import COMPOSITE, FULL_OBJECT
from dfs.gateway.s3.documents import OWNER, answer, timestamp
from dfs.gateway.s3.errors import S3Error, number
from dfs.gateway.s3.ids import parse_upload_id, show_upload_id
from dfs.gateway.s3.listing import encoder
from dfs.gateway.s3.objects import copy_source, source_header
from dfs.protocol.errors import FileNotFound, UploadGone
from dfs.protocol.messages import FileInfo, MultipartUpload, Part
from dfs.protocol.messages.multipart import MAX_PARTS
from dfs.protocol.values import CHECKSUM, ETAG, NOTHING, Properties

MIN_PART = 5 << 20  # bytes of each part but the last
LAST_ID = (1 << 64) - 1
WANTED_CHECKSUM = f"{metadata.S3}checksum"  # of an open upload: the algorithm, ":" and the type
OWNERS = {"Initiator": OWNER, "Owner": OWNER, "StorageClass": "STANDARD"}


async def _upload(call: Call) -> MultipartUpload:
    return await call.fs.multipart.get(call.name, parse_upload_id(call.query["uploadId"]))


def _wanted_checksum(upload: MultipartUpload) -> tuple[str, str]:
    return (upload.properties or Properties()).get(WANTED_CHECKSUM).partition(":")[::2]


def _etag(part: Part) -> str:
    """The ETag of a part.  A copied part has no MD5, since nobody read its bytes: its version stands for them."""
    return (part.properties or Properties()).get(ETAG)[:32] or f"{part.version:032x}"


def _whole_etag(etags: Iterable[str]) -> str:
    digests = [bytes.fromhex(etag) for etag in etags]
    return f"{md5(b''.join(digests), usedforsecurity=False).hexdigest()}-{len(digests)}"


def _describe(part: Part) -> dict[str, Any]:
    checksum = checksums.as_elements(checksums.stored(part.properties))
    return {"ETag": f'"{_etag(part)}"', "LastModified": timestamp(part.created_ms), **checksum, "ChecksumType": None}


async def create(call: Call) -> Response:
    properties = metadata.from_headers(call.headers)
    lock = locks.from_headers(call)
    headers = {}
    if algorithm := checksums.known(call.headers.get("x-amz-checksum-algorithm", "")):
        kind = call.headers.get("x-amz-checksum-type", FULL_OBJECT if algorithm == "CRC64NVME" else COMPOSITE).upper()
        if kind != COMPOSITE and (kind != FULL_OBJECT or algorithm not in checksums.CRCS):
            raise S3Error("InvalidRequest", f"the checksum type is {COMPOSITE}, or {FULL_OBJECT} for a CRC")
        properties = properties.changed({WANTED_CHECKSUM: f"{algorithm}:{kind}"})
        headers = {"x-amz-checksum-algorithm": algorithm, "x-amz-checksum-type": kind}
    await call.buckets.get(call.bucket, cached=True)
    if await conditions.replaceable(call.fs, call.name, call.headers) == NOTHING:  # minio-go sends its condition here
        with suppress(FileNotFound):
            await call.fs.stat(call.name)
            raise conditions.failed()
    upload = await call.fs.multipart.begin(call.name, properties, call.services.config.replication, lock=lock)
    result = {"Bucket": call.bucket, "Key": call.key, "UploadId": show_upload_id(upload.upload_id)}
    return answer("InitiateMultipartUploadResult", result, headers)


async def upload_part(call: Call) -> Response:
    part_number = number(call.query.get("partNumber"), "partNumber", 1, MAX_PARTS)
    upload = await _upload(call)
    payload = call.payload(_wanted_checksum(upload)[0])
    chosen = call.services.config.chunk_size
    source = await payload.source(chosen, is_part=True)
    describe = partial(payload.describe, Properties())
    await call.fs.multipart.upload_part(upload, part_number, source, describe, chunk_size=chosen)
    return Response(headers={"ETag": f'"{payload.etag}"', **checksums.as_headers(payload.checksum)})


async def copy_part(call: Call) -> Response:
    part_number = number(call.query.get("partNumber"), "partNumber", 1, MAX_PARTS)
    upload = await _upload(call)
    info, whole = await copy_source(call)
    offset = 0
    length = info.size
    if (header := call.headers.get("x-amz-copy-source-range")) is not None:
        first, last = conditions.parse_range(header)
        if first is None or last is None:
            raise S3Error("InvalidArgument", "x-amz-copy-source-range must be bytes=FIRST-LAST")
        if last >= info.size:
            raise S3Error("InvalidRange", f"the source has {info.size} bytes")
        offset = first
        length = last + 1 - first
    source = evolve(whole, offset=offset, length=length)
    part = await call.fs.multipart.copy_part(upload, part_number, source, Properties())
    return answer("CopyPartResult", _describe(part), source_header(info, whole))


async def complete(call: Call) -> Response:
    """
    Answer CompleteMultipartUpload.  A client that repeats it gets the same answer, even after the object was replaced.
    """
    upload = await _upload(call)
    listed = (await call.admitted_document(own_checksum=False)).findall("Part")
    if not listed:
        raise S3Error("MalformedXML", "name at least one part")
    part_numbers = [number(each.findtext("PartNumber"), "PartNumber", 1, MAX_PARTS) for each in listed]
    if any(one > following for one, following in pairwise(part_numbers)):
        raise S3Error("InvalidPartOrder", "name the parts in ascending order")
    chosen = dict(
        zip(part_numbers, listed, strict=True)
    )  # a part that was sent twice may be named twice: the last counts
    etag = _whole_etag(map(_named_etag, chosen.values()))
    info = upload.file
    rules = await lifecycle.rules_shown(call)
    if info is None:
        with suppress(UploadGone):  # the first try may be finishing just now
            info = await _assemble(call, upload, chosen, etag)
        info = info or (await _upload(call)).file
    if info is None or metadata.etag_of(info) != etag:
        raise S3Error("NoSuchUpload", "the upload was completed with other parts")
    result = {"Location": call.location, "Bucket": call.bucket, "Key": call.key, "ETag": f'"{etag}"'}
    result |= checksums.as_elements(checksums.stored(info.properties))
    headers = versions.id_header(info.version_id)
    headers |= lifecycle.header(rules, info.name, info.size, info.properties, info.aged_from_ms)
    return answer("CompleteMultipartUploadResult", result, headers)


def _named_etag(entry: Element) -> str:
    etag = entry.findtext("ETag", "").strip().strip('"').lower()
    if not re.fullmatch("[0-9a-f]{32}", etag):
        raise S3Error("InvalidPart", "name each part with the ETag that its upload gave")
    return etag


async def _assemble(call: Call, upload: MultipartUpload, chosen: dict[int, Element], etag: str) -> FileInfo:
    stored = {part.number: part async for part in call.fs.multipart.parts(upload)}
    for part_number, entry in chosen.items():
        if part_number not in stored or _etag(stored[part_number]) != _named_etag(entry):
            raise S3Error("InvalidPart", f"part {part_number} was not uploaded, or has another ETag")
        found = checksums.stored(stored[part_number].properties)
        if found and entry.findtext(f"Checksum{found.algorithm}") not in (None, "", found.value):
            raise S3Error("InvalidPart", f"part {part_number} has another {found.algorithm}")
    parts = [stored[part_number] for part_number in chosen]
    if any(part.size < MIN_PART for part in parts[:-1]):
        raise S3Error("EntityTooSmall", f"each part but the last must have at least {MIN_PART} bytes")
    size = str(sum(part.size for part in parts))
    if call.headers.get("x-amz-mp-object-size", size) != size:
        raise S3Error("InvalidRequest", f"the parts have {size} bytes, not those of x-amz-mp-object-size")
    changes = {WANTED_CHECKSUM: None, ETAG: etag, CHECKSUM: _whole_checksum(call, upload, parts)}
    version = await conditions.replaceable(call.fs, call.name, call.headers)
    properties = (upload.properties or Properties()).changed(changes)
    return await call.fs.multipart.complete(upload, parts, properties, if_version=version)


def _whole_checksum(call: Call, upload: MultipartUpload, parts: list[Part]) -> str | None:
    """The checksum of a completed multipart object.  Raises S3Error if the client states a different one."""
    algorithm, kind = _wanted_checksum(upload)
    claimed = checksums.claimed(call.headers)
    named = call.headers.get("x-amz-checksum-type", "").upper()
    if claimed and not algorithm:
        algorithm = claimed.algorithm
        kind = (named or claimed.kind) if claimed.algorithm in checksums.CRCS else COMPOSITE
    if algorithm and named and (named != kind or named not in (COMPOSITE, FULL_OBJECT)):
        raise S3Error("BadDigest", f"the upload's checksum does not have the type {named}")
    if not algorithm:
        return None
    found = checksums.combine(algorithm, kind, [(checksums.stored(part.properties), part.size) for part in parts])
    if claimed and str(claimed) not in (str(found), str(found).partition("-")[0]):
        raise S3Error("BadDigest", f"the parts give {found or 'no checksum'}, not {claimed}")
    return str(found) if found else None


async def abort(call: Call) -> Response:
    await call.fs.multipart.abort(await _upload(call))
    return Response(204)


async def list_parts(call: Call) -> Response:
    upload = await _upload(call)
    limit = call.limit("max-parts")
    after = number(call.query.get("part-number-marker") or "0", "part-number-marker", 0, MAX_PARTS)
    parts: list[Part] = []
    more = False
    async for part in call.fs.multipart.parts(upload, after):
        if more := len(parts) == limit:
            break
        parts.append(part)
    algorithm, kind = _wanted_checksum(upload)
    result = {
        "Bucket": call.bucket,
        "Key": call.key,
        "UploadId": call.query["uploadId"],
        "ChecksumAlgorithm": algorithm or None,
        "ChecksumType": kind or None,
        "PartNumberMarker": after,
        "NextPartNumberMarker": parts[-1].number if parts else after,
        "MaxParts": limit,
        "IsTruncated": more and bool(limit),
        "Part": [{"PartNumber": part.number, "Size": part.size, **_describe(part)} for part in parts],
    }
    return answer("ListPartsResult", OWNERS | result)


async def list_uploads(call: Call) -> Response:
    await call.buckets.get(call.bucket)
    names = ("prefix", "delimiter", "key-marker", "upload-id-marker")
    prefix, delimiter, marker, id_marker = (call.query.get(name, "") for name in names)
    limit = call.limit("max-uploads")
    encode = encoder(call)
    after = call.folder + marker, parse_upload_id(id_marker) if id_marker else LAST_ID
    uploads: list[dict[str, Any]] = []
    folders: list[dict[str, str]] = []
    last = marker
    last_id = ""
    more = False
    async for upload in call.fs.multipart.list(call.folder + prefix, after):
        key = upload.name.removeprefix(call.folder)
        cut = key.find(delimiter, len(prefix)) if delimiter else -1
        folder = key[: cut + len(delimiter)] if cut >= 0 else None
        if folder is not None and folder.encode() <= last.encode():
            continue
        if more := len(uploads) + len(folders) == limit:
            break
        last, last_id = (folder, "") if folder else (key, show_upload_id(upload.upload_id))
        if folder:
            folders.append({"Prefix": encode(folder)})
        else:
            began = timestamp(upload.created_ms)
            uploads.append({"Key": encode(key), "UploadId": last_id, "Initiated": began, **OWNERS})
    result = {
        "Bucket": call.bucket,
        "Prefix": encode(prefix),
        "Delimiter": encode(delimiter) or None,
        "EncodingType": call.query.get("encoding-type"),
        "KeyMarker": encode(marker),
        "UploadIdMarker": id_marker,
        "NextKeyMarker": encode(last),
        "NextUploadIdMarker": last_id,
        "MaxUploads": limit,
        "IsTruncated": more and bool(limit),
        "Upload": uploads,
        "CommonPrefixes": folders,
    }
    return answer("ListMultipartUploadsResult", result)
