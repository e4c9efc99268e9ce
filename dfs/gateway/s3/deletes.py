"""DeleteObject and DeleteObjects.  With versioning a delete adds a marker, and only a version id erases anything."""

from __future__ import annotations

from contextlib import suppress
from typing import Any
from xml.etree.ElementTree import Element

from attrs import evolve

from dfs.gateway.http import Response
from dfs.gateway.s3 import conditions, locks, versions
from dfs.gateway.s3.call import MAX_PAGE, Bucket, Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error, translate
from dfs.protocol.errors import BadRequest, DeleteMarker, FileNotFound, Forbidden, PermissionDenied, PreconditionFailed
from dfs.protocol.messages.history import Version
from dfs.runtime.concurrency import gather

AT_ONCE = 128


async def _delete(call: Call, bucket: Bucket, etags: str | None) -> Version | None:
    """Delete one object or version.  Returns the delete marker that was added or the version that was erased, and None
    for a plain delete.  Raises FileNotFound if there was nothing to do.
    """
    try:
        file_id = 0 if etags is None else await conditions.replaceable(call.reader, call.name, {"if-match": etags})
    except DeleteMarker:
        if etags != "*":
            raise conditions.failed() from None
        file_id = 0

    if call.version_id is not None:
        try:
            return await call.fs.versions.erase(call.name, call.version_id, bypass=locks.is_bypassed(call))
        except FileNotFound:
            if bucket.settings.versioning:
                raise
            raise S3Error("NoSuchVersion", "this bucket has no versions") from None

    if bucket.settings.versioning and not call.sender.is_guest:
        with suppress(PermissionDenied):  # a public rule may still allow the plain delete, which adds a marker too
            return await call.fs.versions.delete(call.name, if_version=file_id)
    await call.fs.delete(call.name, if_version=file_id or None)
    return None


async def _keep_bucket(call: Call, bucket: Bucket) -> None:
    """Give the bucket a marker after a delete.  Without one it would vanish with its last object."""
    if not bucket.has_marker:
        with suppress(Forbidden):  # for a user who may not make it
            await call.buckets.mark(call.bucket, call.fs)


async def delete_object(call: Call) -> Response:
    bucket = await call.buckets.get(call.bucket, cached=True)
    try:
        version = await _delete(call, bucket, call.headers.get("if-match"))
    except FileNotFound:
        is_named = call.version_id not in (None, versions.FOREIGN)
        return Response(204, versions.id_header(call.version_id or 0, call.version_id) if is_named else {})
    await _keep_bucket(call, bucket)
    return Response(204, versions.headers_of(version) if version else {})


async def delete_objects(call: Call) -> Response:
    document = await call.document()
    objects = document.findall("Object")
    names_versions = any(each.findtext("VersionId") for each in objects)  # what "null" means depends on the versioning
    bucket = await call.buckets.get(call.bucket, cached=not names_versions)
    if not 1 <= len(objects) <= MAX_PAGE or not all(each.findtext("Key") for each in objects):
        raise S3Error("MalformedXML", f"name 1 to {MAX_PAGE} objects, each with its Key")

    async def delete(entry: Element) -> dict[str, Any]:
        key = entry.findtext("Key", "")
        text = entry.findtext("VersionId")
        named: dict[str, Any] = {"Key": key, "VersionId": text}
        try:
            if unknown := {each.tag for each in entry} - {"Key", "VersionId", "ETag"}:
                raise S3Error("NotImplemented", f"a delete may have the ETag as its condition, not {min(unknown)}")
            version_id = versions.id_in(bucket, text)
            key = await call.buckets.stored_key(call.bucket, key)
            version = await _delete(evolve(call, key=key, version_id=version_id), bucket, entry.findtext("ETag"))
        except FileNotFound:
            return named
        except (S3Error, Forbidden, BadRequest, PreconditionFailed) as error:
            return named | {"Code": translate(error).code, "Message": str(error)}
        if version and version.info is None:
            return named | {"DeleteMarker": True, "DeleteMarkerVersionId": versions.show_id(version.version_id)}
        return named

    outcomes = []
    for first in range(0, len(objects), AT_ONCE):
        outcomes += await gather(call.services.runtime.reactor, map(delete, objects[first : first + AT_ONCE]))

    deleted = [each for each in outcomes if "Code" not in each]
    errors = [each for each in outcomes if "Code" in each]
    if deleted:
        await _keep_bucket(call, bucket)
    is_quiet = document.findtext("Quiet", "").strip().lower() == "true"
    return answer("DeleteResult", {"Deleted": None if is_quiet else deleted, "Error": errors})
