"""DeleteObject and DeleteObjects.  With versioning a delete adds a marker, and only a version id erases anything."""

from contextlib import suppress
from typing import Any
from xml.etree.ElementTree import Element

from attrs import evolve

from dfs.gateway.http import Response
from dfs.gateway.s3 import conditions, locks, versions
from dfs.gateway.s3.call import MAX_PAGE, Bucket, Call
from dfs.gateway.s3.conditions import DeleteCondition
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error, translate
from dfs.protocol.errors import BadRequest, DeleteMarker, FileNotFound, Forbidden, PermissionDenied, PreconditionFailed
from dfs.protocol.messages.history import Version
from dfs.runtime.concurrency import gather

AT_ONCE = 128
CONDITION_HEADERS = ("if-match", "x-amz-if-match-size", "x-amz-if-match-last-modified-time")
CONDITION_ELEMENTS = ("ETag", "Size", "LastModifiedTime")


async def _checked_file(call: Call, condition: DeleteCondition) -> int:
    """The id of the file that meets the condition, or 0 for a delete marker that does.  Raises S3Error."""
    try:
        info = await call.reader.stat(call.name)
    except DeleteMarker:
        info = None
    if not condition.holds(info):
        raise conditions.failed()
    return info.file_id if info else 0


async def _delete(call: Call, bucket: Bucket, condition: DeleteCondition | None) -> Version | None:
    """Delete one object or version.  Returns the delete marker that was added or the version that was erased, and None
    for a plain delete.  Raises FileNotFound if there was nothing to do.
    """
    file_id = await _checked_file(call, condition) if condition else 0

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
        version = await _delete(call, bucket, DeleteCondition.parse(*map(call.headers.get, CONDITION_HEADERS)))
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
            if unknown := {each.tag for each in entry} - {"Key", "VersionId", *CONDITION_ELEMENTS}:
                known = ", ".join(CONDITION_ELEMENTS)
                raise S3Error("NotImplemented", f"the conditions of a delete are {known}, and not {min(unknown)}")
            condition = DeleteCondition.parse(*map(entry.findtext, CONDITION_ELEMENTS))
            version_id = versions.id_in(bucket, text)
            key = await call.buckets.stored_key(call.bucket, key)
            version = await _delete(evolve(call, key=key, version_id=version_id), bucket, condition)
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
