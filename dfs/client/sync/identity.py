"""What S3 clients see of a file besides the properties that its writer chose: its *identity*.

The cluster makes these values when it stores a file, so a plain copy would get new ones.  Clients would take a restored
file for a changed one.  So a backup saves them, and a restore sets them again.
"""

import hashlib
from collections.abc import Mapping
from contextlib import suppress

from attrs import frozen

from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest
from dfs.client.s3_formats.s3_metadata import GUESS_TYPE, etag_of, etag_of_digest, guesses_type, properties_of
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import CHECKSUM, ETAG, LAST_DATE_MS, Properties, Provenance, check_properties, file_digest
from dfs.runtime.locks import Lock


@frozen
class Identity:
    """The values that S3 shows of a file.  What a backup does not have is "" or 0.

    :ivar checksum: in the format of the property CHECKSUM.
    :ivar guesses_type: the Content-Type comes from the file's name.
    :ivar uploaded_ms: Last-Modified, as a listing shows it.
    """

    etag: str = ""
    checksum: str = ""
    guesses_type: bool = False
    uploaded_ms: int = 0

    @classmethod
    def of(cls, info: FileInfo) -> Identity:
        properties = properties_of(info)
        shows_milliseconds = info.spec is not None and info.spec.provenance is not None
        uploaded_ms = info.last_change_ms if shows_milliseconds else _whole_seconds(info.last_change_ms)
        return cls(etag_of(info), properties.get(CHECKSUM), guesses_type(properties), uploaded_ms)

    def added_to(self, properties: Properties) -> Properties:
        """A copy of ``properties`` with as much of this identity as fits.  The time is no property."""
        for key, value in (ETAG, self.etag), (GUESS_TYPE, "1" * self.guesses_type), (CHECKSUM, self.checksum):
            if value:
                properties = if_it_fits(properties, {key: value})
        return properties


def if_it_fits(properties: Properties, values: Mapping[str, str]) -> Properties:
    """A copy of ``properties`` with these values, or without them if that would exceed the cluster's limits."""
    with suppress(BadRequest):
        check_properties(changed := properties.changed(values))
        return changed
    return properties


def _whole_seconds(time_ms: int) -> int:
    return time_ms // 1000 * 1000


def likely_upload_ms(mode: int, modified_ns: int) -> int:
    """The time of upload of a copy that 0.6.0 has made, or 0 if it is not known.

    A file that comes through S3 has neither a mode nor a time, and its copy got the time of the upload in its place.
    """
    is_time_of_upload = not mode and modified_ns % 10**6 == 0
    return _whole_seconds(modified_ns // 10**6) if is_time_of_upload else 0


def etag_of_one_chunk(content: bytes) -> str:
    """The ETag of a file of at most one chunk that did not come through S3."""
    return etag_of_digest(file_digest(hashlib.sha256(content).digest() if content else b""))


class UploadTimes:
    """Gives restored files their former time of upload.  Only an admin may do that."""

    def __init__(self, client: BaseClient) -> None:
        self._client = client
        self._asking = Lock()
        self._is_admin: bool | None = None

    async def provenance(self, uploaded_ms: int) -> Provenance | None:
        """The provenance for an upload, or None if the file gets the present time.  Its age for expiry begins anew."""
        if not 0 < uploaded_ms <= LAST_DATE_MS:
            return None
        async with self._asking:
            if self._is_admin is None:
                self._is_admin = (await self._client.users.whoami()).user.admin
        return Provenance(uploaded_ms) if self._is_admin else None
