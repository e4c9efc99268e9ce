"""Keeps a note at the service for each multipart upload that dfs has open, so that a later run can resume or abort it.

S3 lists an open upload with its key and its parts, but not with its metadata.  So it cannot tell who began an upload,
or of which file.  A *note* is a small object beside the copies that says both.

- A note is written before the first part, and deleted after the upload is completed or aborted.  So each part that dfs
  has sent belongs to an upload with a note.
- dfs touches no upload without a note.  Those belong to other programs.
- Only a sender with the note's fingerprint adds parts, and the service has checked the MD5 of each.  So the parts that
  it lists are those of the same bytes, also where their ETags are no MD5s.
"""

import hashlib
import json
from collections.abc import AsyncIterator
from contextlib import suppress

from attrs import asdict, evolve, fields, frozen

from dfs.client.errors import FileNotFound
from dfs.client.sync.bucket import NOTE_PREFIX, BadAnswer, Bucket, is_note, required

MAX_NOTE = 64 << 10


@frozen
class Note:
    """What dfs knows of one open upload.

    :ivar source: the cluster and the folder that are copied.
    :ivar name: of the file in that cluster.
    :ivar path: of the object, below the bucket's prefix.
    :ivar fingerprint: a hash of all that decides the object's parts and headers.
    :ivar seed: the random bytes from which the keys of an encrypted object follow, in hexadecimal.
    """

    source: str
    name: str
    path: str
    fingerprint: str
    upload_id: str = ""
    seed: str = ""

    @property
    def own_path(self) -> str:
        """The path of the note itself.  Each source has at most one upload of an object."""
        return NOTE_PREFIX + hashlib.sha256(ascii((self.source, self.path)).encode()).hexdigest()[:32]


@frozen
class Part:
    """A part that the service has.  ``time`` is when it arrived by the service's clock, or 0."""

    size: int
    etag: str
    time: float = 0.0


@frozen
class OpenUploads:
    """The uploads that dfs has open below the prefix of a bucket.  All calls raise DFSError."""

    bucket: Bucket

    async def save(self, note: Note) -> None:
        content = json.dumps(asdict(note), indent=1).encode()
        await self.bucket.send("put_object", note.own_path, content, Headers={"Content-Type": "application/json"})

    async def load(self, own_path: str) -> Note | None:
        """Fetch a note.  None if there is none, or if the object is not a note as dfs writes it."""
        try:
            content, _ = await self.bucket.read(own_path)
            found = {"seed": ""} | json.loads(content)
            note = Note(**{each.name: str(found[each.name]) for each in fields(Note)})
        except FileNotFound, ValueError, TypeError, KeyError, RecursionError:
            return None
        return note if note.own_path == own_path else None

    async def notes(self) -> AsyncIterator[tuple[Note, float]]:
        """Yield each note, with the time at which it was written by the service's clock."""
        async for rest, entry in evolve(self.bucket, prefix=self.bucket.prefix + NOTE_PREFIX).listed():
            if is_note(NOTE_PREFIX + rest) and entry.size <= MAX_NOTE and (note := await self.load(NOTE_PREFIX + rest)):
                yield note, entry.modified_ns / 1e9

    async def parts(self, note: Note) -> dict[int, Part]:
        """The parts that the service has, by number.  Raises FileNotFound if the upload has ended."""
        upload = self.bucket.at(note.path) | {"UploadId": note.upload_id}
        found = {}
        after = 0
        while True:
            page = await self.bucket.service.call("list_parts", **upload, PartNumberMarker=after)
            for each in page.get("Parts", ()):
                time = each["LastModified"].timestamp() if each.get("LastModified") else 0.0
                found[required(each, "PartNumber")] = Part(required(each, "Size"), required(each, "ETag"), time)
            if not page.get("IsTruncated"):
                return found
            if max(found, default=0) <= after:
                raise BadAnswer("the service lists the same parts again and again", "run this again")
            after = max(found)

    async def abort(self, note: Note) -> None:
        """Abort an upload.  Its note stays."""
        with suppress(FileNotFound):
            upload = self.bucket.at(note.path) | {"UploadId": note.upload_id}
            await self.bucket.service.call("abort_multipart_upload", **upload)

    async def forget(self, note: Note) -> None:
        """Delete the note of an upload that has ended."""
        with suppress(FileNotFound):
            await self.bucket.change("delete_object", note.own_path)
