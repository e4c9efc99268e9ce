"""Erases versions at the source of an import.  Only a move builds an Eraser; nothing else changes the source.

MinIO ignores the conditions of a DELETE, so nothing is ever erased by its name alone: with versioning on, whatever is
written later gets an id of its own.  No lock is bypassed, and MinIO's forced delete, which takes ``a/b`` along with
``a``, is never sent.
"""

import hashlib
from base64 import b64encode
from collections.abc import Sequence
from typing import Any

from attrs import frozen

from dfs.client.importing.listing import SourceVersion
from dfs.client.sync.bucket import Bucket, Refused


@frozen
class Eraser:
    bucket: Bucket

    async def begin(self) -> None:
        """Turn on versioning for the whole bucket at the source.  Raises Refused if it stays off."""
        service = self.bucket.service
        service.client.meta.events.register("before-call.s3.DeleteObjects", _send_md5, unique_id="dfs-md5")
        enabled = {"Status": "Enabled"}
        await service.call("put_bucket_versioning", Bucket=self.bucket.name, VersioningConfiguration=enabled)
        if not await self.bucket.has_versions():
            raise Refused("the source does not turn its versioning on", "import it without --move")

    async def unfinished(self) -> set[str]:
        """The keys that have an open upload in parts.  One that began without versioning ends as version null."""
        answer = await self.bucket.service.call("list_multipart_uploads", Bucket=self.bucket.name)
        return {each["Key"] for each in answer.get("Uploads", ())}

    async def erase(self, versions: Sequence[SourceVersion]) -> dict[str, str]:
        """Erase up to 1,000 versions of different keys, in any order.  Returns by key why one was refused."""
        assert all(each.version_id for each in versions) and len({each.key for each in versions}) == len(versions)
        call = self.bucket.service.call
        refused = {}
        if objects := [{"Key": each.key, "VersionId": each.version_id} for each in versions if each.key.isprintable()]:
            answer = await call("delete_objects", Bucket=self.bucket.name, Delete={"Objects": objects, "Quiet": True})
            refused = {each.get("Key", ""): each.get("Message", "no reason") for each in answer.get("Errors", ())}
        for each in (each for each in versions if not each.key.isprintable()):  # XML could make another key of it
            try:
                await call("delete_object", **self.bucket.at(each.key, each.version_id))
            except Refused as error:
                refused[each.key] = error.message
        return refused


def _send_md5(params: dict[str, Any], **_: Any) -> None:
    """Add Content-MD5 to a DeleteObjects request.  MinIO before 2025 insists on it, and boto3 no longer sends it."""
    params["headers"]["Content-MD5"] = b64encode(hashlib.md5(params["body"], usedforsecurity=False).digest()).decode()
