"""The operations of S3 that a mirror uses, on a store.  They have the parameters and the answers of boto3's client.

The whole store is one bucket.  A change is only staged here, and service.py has it committed.  Everything here blocks,
and raises DFSError or DiskError.
"""

import re
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from datetime import UTC, datetime, timedelta
from io import BytesIO
from itertools import islice
from typing import Any, NamedTuple

from dfs.client.backup.disk import index
from dfs.client.backup.disk.index import Version
from dfs.client.backup.disk.store import Move, Store, check_depth
from dfs.client.backup.disk.tree import Found
from dfs.client.backup.disk.uploads import Upload, Uploads
from dfs.client.errors import ChunkUnreadable, FileNotFound
from dfs.client.s3_formats.s3_metadata import META
from dfs.client.sync.bucket import Refused, Replaced, md5_of
from dfs.disk.errors import DiskError
from dfs.protocol.values import S3_TIME

PAGE_KEYS = 1000
KEPT_HEADERS = (f"{META}dfs", "content-type")
"""The beginnings of the headers that are stored.  The others repeat a file's record for clients of S3."""

DAMAGED = "to copy the file again, run `dfs mirror check NAME --repair`. To restore an earlier version, add --at"

type Answer = dict[str, Any]


class Session(NamedTuple):
    """A store while its directory is held."""

    store: Store
    uploads: Uploads


class Unreadable(DiskError):
    """The bytes of one file cannot be read."""


class Body:
    """The bytes of a version from an offset on.  It holds nothing open, and finds the file anew for each read."""

    def __init__(self, find: Callable[[], tuple[Store, Found]], offset: int, size: int) -> None:
        self._find = find
        self._offset = offset
        self._size = size

    def read(self, length: int | None = None) -> bytes:
        left = self._size - self._offset
        if left <= 0:
            return b""
        store, found = self._find()
        try:
            with closing(store.held.disk.open(found.path, writable=False)) as file:
                file.distrust_cache()  # a check is to test the disk
                content = file.pread(left if length is None else min(length, left), self._offset)
        except DiskError as error:
            raise Unreadable(error.path, error.reason, error.errno) from error
        self._offset += len(content)
        return content

    def close(self) -> None:
        """Do nothing, because nothing is open."""


class Operations:
    """
    :param session: holds the directory, unless it is held.  Its argument says whether the call writes.
    """

    def __init__(self, session: Callable[[bool], Session]) -> None:
        self._session = session

    # ---- reading

    def _find(self, key: str, version_id: str) -> tuple[Store, Found]:
        store = self._session(False).store
        directory, name = store.tree.directory_of(key)
        found = None
        if directory and not version_id:
            found = store.tree.present(directory, name)
        elif directory:
            ids = [str(each.time_us) for each in directory.versions.get(name, ())]
            found = store.tree.found(directory, name, ids.index(version_id)) if version_id in ids else None
        if found is None or found.version.is_deletion:
            raise FileNotFound(
                f"the disk has no file {key}", "it was deleted during the run; run the same command again"
            )
        return store, found

    def head_object(self, **request: Any) -> Answer:
        store, found = self._find(request["Key"], request.get("VersionId", ""))
        version = found.version
        if request.get("IfMatch", version.etag).strip('"') != version.etag:
            raise Replaced("it was replaced during the run", "run the same command again")

        fields = index.read_line(store.held.disk, store.tree.path(found.directory, found.directory.index_name), version)
        headers = fields.get("headers", {}) | {"content-length": str(found.size), "last-modified": str(version.time_us)}
        answer = _described(version, found.size) | {"ResponseMetadata": {"HTTPHeaders": headers}}
        parts = fields.get("parts", ())
        if 0 < (number := request.get("PartNumber", 0)) <= len(parts):
            return answer | {"ContentLength": parts[number - 1], "PartsCount": len(parts)}
        return answer | {"ContentLength": found.size, "StoredLength": version.size}

    def get_object(self, **request: Any) -> Answer:
        answer = self.head_object(**request)
        size = answer["Size"]
        if size != answer["StoredLength"]:
            raise ChunkUnreadable(f"it has {size} bytes on the disk, but had {answer['StoredLength']}", DAMAGED)
        offset = int(request.get("Range", "bytes=0-").removeprefix("bytes=").partition("-")[0])
        body = Body(lambda: self._find(request["Key"], answer["VersionId"]), offset, size)
        return answer | {"Body": body, "ContentLength": size - offset}

    def list_objects_v2(self, **request: Any) -> Answer:
        tree = self._session(False).store.tree
        token = request.get("ContinuationToken")

        def rows() -> Iterator[Answer]:
            for key, directory, name in tree.walk(request.get("Prefix", ""), token and token[1:]):
                if found := tree.present(directory, name):
                    row = _described(found.version, found.size) | {"Key": key}
                    del row["VersionId"]
                    yield row

        limit = request.get("MaxKeys", PAGE_KEYS)
        page = list(islice(rows(), limit))
        if len(page) < limit:
            return {"Contents": page, "IsTruncated": False}
        return {"Contents": page, "IsTruncated": True, "NextContinuationToken": f">{page[-1]['Key']}"}

    def list_object_versions(self, **request: Any) -> Answer:
        tree = self._session(False).store.tree
        versions: list[Answer] = []
        markers: list[Answer] = []
        answer = {"Versions": versions, "DeleteMarkers": markers, "IsTruncated": False}
        for key, directory, name in tree.walk(request.get("Prefix", ""), request.get("KeyMarker")):
            known = directory.versions[name]
            for number in reversed(range(len(known))):
                row = {"Key": key, "IsLatest": number == len(known) - 1}
                found = tree.found(directory, name, number)
                if found and not found.version.is_deletion:
                    versions.append(row | _described(found.version, found.size))
                else:  # a version whose file is gone must not let an older one stand for it
                    markers.append(row | {"LastModified": _moment(known[number].time_us)})
            if key and len(versions) + len(markers) >= request.get("MaxKeys", PAGE_KEYS):
                return answer | {"IsTruncated": True, "NextKeyMarker": key}
        return answer

    def get_bucket_versioning(self, **request: Any) -> Answer:
        return {"Status": "Enabled"}

    # ---- writing

    def put_object(self, **request: Any) -> Answer:
        content, etag = _content(request)
        headers = _lowered(request["Headers"])
        self._session(True).store.put(request["Key"], content, etag, {"headers": _kept(headers)}, _time_in(headers))
        return {"ETag": f'"{etag}"'}

    def delete_object(self, **request: Any) -> Answer:
        self._session(True).store.delete(request["Key"])
        return {}

    def move_objects(self, **request: Any) -> Answer:
        """Give objects new keys or the same, and new headers, durably.  S3 has no such operation."""
        moves = []
        for each in request["Moves"]:
            headers = _lowered(each["Headers"])
            moves.append(Move(each["Source"], each["Key"], {"headers": _kept(headers)}, _time_in(headers)))
        return {"Moved": self._session(True).store.move(moves)}

    def pin_past(self, **request: Any) -> Answer:
        """Keep the past from ``TimeMs`` on, for the copy at ``Prefix``.  S3 has no such operation."""
        time_ms = request["TimeMs"]
        self._session(True).store.pin(request["Prefix"], None if time_ms is None else time_ms * 1000)
        return {}

    def get_pinned_day(self, **request: Any) -> Answer:
        return {"Day": self._session(False).store.pinned_day()}

    def create_multipart_upload(self, **request: Any) -> Answer:
        check_depth(request["Key"])  # the sender turns to an alias only before it has sent a part
        return {"UploadId": self._session(True).uploads.create(_lowered(request["Headers"]))}

    def _upload(self, request: Mapping[str, Any]) -> tuple[Session, Upload]:
        session = self._session(True)
        if (upload := session.uploads.find(request["UploadId"])) is None:
            raise FileNotFound("the parts that were copied are gone", "the next round begins anew")
        return session, upload

    def upload_part(self, **request: Any) -> Answer:
        session, upload = self._upload(request)
        content, etag = _content(request)
        session.uploads.add_part(upload, request["PartNumber"], content, etag)
        return {"ETag": etag}

    def list_parts(self, **request: Any) -> Answer:
        _, upload = self._upload(request)
        return {
            "Parts": [
                {"PartNumber": number, "Size": part.size, "ETag": part.etag, "LastModified": _moment(part.time_us)}
                for number, part in enumerate(upload.parts, 1)
            ]
        }

    def complete_multipart_upload(self, **request: Any) -> Answer:
        (store, uploads), upload = self._upload(request)
        etags = [each.etag for each in upload.parts]
        sizes = [each.size for each in upload.parts]
        is_whole = store.held.disk.stat(upload.content_path).length == sum(sizes)
        if not is_whole or etags != [each["ETag"] for each in request["MultipartUpload"]["Parts"]]:
            raise Refused("the disk has other parts than were copied", "the next round begins anew")

        etag = f"{md5_of(bytes.fromhex(''.join(etags))).hex()}-{len(etags)}"
        details = {"headers": _kept(upload.headers), "parts": sizes}
        store.move_in(request["Key"], upload.content_path, etag, details, _time_in(upload.headers))
        store.commit(store.batch)  # the file's new name is durable before its former directory goes
        uploads.remove(request["UploadId"])
        return {}

    def abort_multipart_upload(self, **request: Any) -> Answer:
        self._session(True).uploads.remove(request["UploadId"])
        return {}


def _moment(time_us: int) -> datetime:
    return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=time_us // 1000)


def _described(version: Version, size: int) -> Answer:
    time_us = version.time_us
    return {"ETag": version.etag, "Size": size, "VersionId": str(time_us), "LastModified": _moment(time_us)}


def _content(request: Mapping[str, Any]) -> tuple[bytes, str]:
    """The bytes of a request, and their MD5.  That is not computed again, because they have not left the process."""
    body: BytesIO = request["Body"]
    return body.getvalue(), b64decode(request["ContentMD5"]).hex()


def _lowered(headers: Mapping[str, str]) -> dict[str, str]:
    return {name.lower(): value for name, value in headers.items()}


def _kept(headers: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.startswith(KEPT_HEADERS)}


def _time_in(headers: Mapping[str, str]) -> int:
    """The file's time of modification in ns, or 0 if the headers do not show it."""
    found = re.fullmatch(r"(\d{1,10})\.(\d{9})", headers.get(META + S3_TIME, ""), re.ASCII)
    return int(found[1] + found[2]) if found else 0
