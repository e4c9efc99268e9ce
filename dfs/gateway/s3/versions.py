"""Versioning: the setting of a bucket, version ids as text, and what an answer says about versions."""

import re
from contextlib import suppress
from email.utils import formatdate

from dfs.gateway.http import Response
from dfs.gateway.s3.call import Bucket, Buckets, Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.errors import DeleteMarker, FileNotFound, Locked
from dfs.protocol.messages.folders import Versioning
from dfs.protocol.messages.history import Version

VERSION_ID = "x-amz-version-id"
DELETE_MARKER = "x-amz-delete-marker"
STATUS = {Versioning.ENABLED: "Enabled", Versioning.SUSPENDED: "Suspended"}
FOREIGN = 10**19  # no version has it; it stands for ids of another form, such as those that a program kept from MinIO


def show_id(version_id: int) -> str:
    return str(version_id or "null")


def parse_id(text: str) -> int:
    if text == "null":
        return 0
    return int(text) if re.fullmatch("[1-9][0-9]{0,18}", text) else FOREIGN


def id_in(bucket: Bucket | None, text: str | None) -> int | None:
    """The version that a request names, or None for the present object.

    Without versioning "null" is the present object."""
    is_present = not text or (text == "null" and not (bucket and bucket.settings.versioning))
    return None if is_present else parse_id(text or "")


async def wanted_id(buckets: Buckets, bucket: str, text: str | None) -> int | None:
    """The version that a request's versionId names, or None for the present object.  It looks the bucket up only for
    "null".
    """
    return id_in(await buckets.find(bucket) if text == "null" else None, text)


def id_header(version_id: int, asked: int | None = None, name: str = VERSION_ID) -> dict[str, str]:
    """The response header that gives a version id.  The null version is named only to a client that asked for it."""
    return {name: show_id(version_id)} if version_id or asked is not None else {}


def headers_of(version: Version) -> dict[str, str]:
    return {VERSION_ID: show_id(version.version_id)} | ({} if version.info else {DELETE_MARKER: "true"})


async def id_of_upload(call: Call, bucket: Bucket, file_id: int) -> int:
    """The version id that an upload has got, or 0 in a bucket without versioning.  The gateway asks with its own
    rights, because a writer need not be allowed to read.
    """
    if bucket.settings.versioning:
        with suppress(FileNotFound):  # another client has erased the version already
            return await (await call.services.client()).versions.id_of(file_id)
    return 0


async def not_found(call: Call, error: FileNotFound) -> S3Error:
    """The S3 error for a request whose object is missing.  It says so if a delete marker is the reason."""
    bucket = await call.buckets.get(call.bucket, cached=bool(call.key))
    asked = call.version_id
    if isinstance(error, DeleteMarker) and asked is not None:
        headers = {VERSION_ID: show_id(asked), DELETE_MARKER: "true", "Allow": "DELETE"}
        if asked and (marker := await _marker(call, below=asked + 1)):
            headers["Last-Modified"] = formatdate(marker.changed_ms // 1000, usegmt=True)
        return S3Error("MethodNotAllowed", "this version is a delete marker, which can only be deleted", headers)
    if asked:
        text = call.query["versionId"]
        return S3Error("NoSuchVersion", "The specified version does not exist.", Key=call.key, VersionId=text)
    if asked is None and call.key and bucket.settings.versioning and (marker := await _marker(call)):
        return no_such_key(call.key, headers_of(marker))
    return no_such_key(call.key, {DELETE_MARKER: "false"})


def no_such_key(key: str, headers: dict[str, str] | None = None) -> S3Error:
    return S3Error("NoSuchKey", "The specified key does not exist.", headers, Key=key)


async def _marker(call: Call, below: int | None = None) -> Version | None:
    """The newest version of the object, or the newest whose id is below this one, if it is a delete marker."""
    versions = (await call.services.client()).versions
    page = await versions.page(call.name, after=call.name if below else "", after_id=below, limit=1)
    return next((each for each in page.versions if each.name == call.name and each.info is None), None)


async def get(call: Call) -> Response:
    return answer("VersioningConfiguration", {"Status": STATUS.get((await call.own_bucket()).settings.versioning)})


async def put(call: Call) -> Response:
    await call.own_bucket()
    document = await call.document()
    others = {each.tag for each in document if each.tag != "Status" and each.text not in ("Disabled", "false")}
    if others:
        raise S3Error("NotImplemented", f"dfs does not support {min(others)}; versioning holds for the whole bucket")
    if (status := document.findtext("Status")) not in STATUS.values():
        raise S3Error("MalformedXML", "the Status is Enabled or Suspended")
    try:
        await (call.fs.versions.enable if status == "Enabled" else call.fs.versions.suspend)(call.folder)
    except Locked:
        raise S3Error("InvalidBucketState", "a bucket with object lock keeps its versioning enabled") from None
    call.buckets.forget(call.bucket)
    return Response()
