"""The long files that arrive in parts.  They survive an unplugged disk, so that a later round goes on with them.

An upload is a directory with two files: the bytes so far, and a log.  The log has a line with the headers, and one for
each part, which is written after the part is synced.  Parts come in order, so the file is written only once, and has no
holes, which exFAT would fill.  Everything here blocks, and raises DiskError.
"""

import errno
from collections.abc import Mapping
from contextlib import closing
from typing import NamedTuple

from attrs import Factory, define

from dfs.client.backup.disk import index, names
from dfs.client.backup.disk.store import DAY_US, Store
from dfs.disk.errors import DiskError, NotFound

MAX_AGE_US = 90 * DAY_US
"""An upload is removed after this time.  The sender aborts its own much earlier, unless it has lost their notes."""

MAX_KNOWN = 64


class StoredPart(NamedTuple):
    size: int
    etag: str
    time_us: int


@define
class Upload:
    path: str
    headers: dict[str, str]
    parts: list[StoredPart] = Factory(list)

    @property
    def content_path(self) -> str:
        return f"{self.path}/content"

    @property
    def log_path(self) -> str:
        return f"{self.path}/parts"


class Uploads:
    """The open uploads of a store, by their ids."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._disk = store.held.disk
        self._path = f"{store.held.path}/{names.UPLOADS}"
        self._known: dict[str, Upload] = {}

    def create(self, headers: Mapping[str, str]) -> str:
        upload_id = str(self._store.new_time())
        upload = Upload(f"{self._path}/{upload_id}", dict(headers))
        self._disk.make_folders(upload.path)
        self._disk.open(upload.content_path, exclusive=True).close()
        index.append(self._disk, upload.log_path, [{"headers": upload.headers}])
        self._disk.sync_folder(upload.path)
        return upload_id

    def find(self, upload_id: str) -> Upload | None:
        if upload_id not in self._known:
            if len(self._known) >= MAX_KNOWN:
                self._known.clear()
            if (upload := self._read(upload_id)) is None:
                return None
            self._known[upload_id] = upload
        return self._known[upload_id]

    def _read(self, upload_id: str) -> Upload | None:
        if not upload_id.isdecimal():
            return None
        upload = Upload(f"{self._path}/{upload_id}", {})
        try:
            length = self._disk.stat(upload.content_path).length
            for line in index.read_lines(self._disk, upload.log_path):
                match line.fields:
                    case {"headers": dict(headers)}:
                        upload.headers = headers
                    case {"part": int(number), "size": int(size), "etag": str(etag), "time": int(time_us)}:
                        if 0 < number <= len(upload.parts) + 1:
                            upload.parts[number - 1 :] = [StoredPart(size, etag, time_us)]
        except NotFound:
            upload.headers = {}
        if not upload.headers or length < sum(each.size for each in upload.parts):
            self.remove(upload_id)
            return None
        return upload

    def add_part(self, upload: Upload, number: int, content: bytes, etag: str) -> None:
        """Store the next part, durably."""
        if number != len(upload.parts) + 1:
            raise DiskError(upload.path, f"part {number} does not follow part {len(upload.parts)}", errno.EINVAL)
        offset = sum(each.size for each in upload.parts)
        with closing(self._disk.open(upload.content_path)) as file:
            file.truncate(offset)  # a torn part may follow
            file.pwrite([content], offset)
            file.sync()
        part = StoredPart(len(content), etag, self._store.new_time())
        index.append(
            self._disk, upload.log_path, [{"part": number, "size": part.size, "etag": etag, "time": part.time_us}]
        )
        upload.parts.append(part)

    def remove(self, upload_id: str) -> None:
        self._known.pop(upload_id, None)
        if upload_id.isdecimal():
            self._disk.remove_tree(f"{self._path}/{upload_id}")

    def expire(self, now_us: int) -> None:
        for name in self._disk.list_folder(self._path) if self._disk.exists(self._path) else ():
            if name.isdecimal() and int(name) < now_us - MAX_AGE_US:
                self.remove(name)
