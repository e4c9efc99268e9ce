"""Reads an object from an S3 service, and compares it with its ETag.  A download that breaks off is continued."""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Protocol
from urllib.parse import parse_qsl

from xxhash import xxh3_128

from dfs.client.errors import ChunkUnreadable
from dfs.client.sync.bucket import (
    CHECKSUM_HEADER,
    BadAnswer,
    Bucket,
    ServiceFailed,
    etag_of,
    key_of,
    new_md5,
    required,
)
from dfs.client.sync.compare import Entry
from dfs.client.sync.objects import IN_PARTS, recorded_md5

MAX_RESUMES = 3
"""How often in a row a download is continued at once without getting any further."""


class Reader(Protocol):
    """Gives the bytes and the headers of an object: a Download, or the Decryption of one.  Download tells the rules."""

    size: int
    done: int
    headers: dict[str, str]
    tags: list[tuple[str, str]]
    etag: str
    identity: str

    @property
    def is_verified(self) -> bool: ...

    @property
    def lacks_parts(self) -> bool: ...

    def ask_for_part(self) -> None: ...

    def read(self, length: int) -> bytes: ...

    def skip(self, content: bytes) -> None: ...

    def close(self) -> None: ...


class Download:
    """An object that is read from beginning to end, and compared with its ETag.  Everything here blocks.

    The ETag is the MD5 of the bytes.  For a multipart upload it is the MD5 of the parts' MD5s, so the service is asked
    for the length of each part.  That of an object encrypted with KMS says nothing about the bytes.  An object
    that dfs has uploaded in one piece has its MD5 in its record too, and either may prove the bytes.

    ``ask_for_part`` and ``read`` may be called again after an error, and lose nothing by it.

    :param is_hashed: False if the caller verifies the bytes, and needs neither ``fast_hash`` nor a new ``etag``.
    :ivar identity: differs whenever the bytes may.  It is "" if the object has no ETag.
    :ivar fast_hash: of the bytes so far.
    :ivar etag: at the end, the ETag for a copy.
    """

    def __init__(self, bucket: Bucket, path: str, use_etag: bool, listed: Entry, is_hashed: bool = True) -> None:
        assert is_hashed or not use_etag
        self._is_hashed = is_hashed
        self._service = bucket.service
        self._client = bucket.service.client
        self._object = bucket.at(path, listed.version)
        self._accepts_gzip = False
        answer = self._get_as_stored(listed)
        self._body = answer["Body"]
        self.size: int = answer.get("ContentLength", listed.size)
        self.headers: dict[str, str] = answer["ResponseMetadata"]["HTTPHeaders"]
        etag = etag_of(answer) or listed.etag
        self.etag = etag.lower()
        self._version = self._object | ({"IfMatch": f'"{etag}"'} if etag else {})
        self.done = 0
        self._unread: list[bytes] = []  # what a read that failed had fetched
        self._is_broken = False  # the body does not go on at ``done``
        self.fast_hash = xxh3_128()
        self._digests: list[bytes] = []
        self._digest = new_md5()

        self.tags = parse_qsl(self.headers.get("x-amz-tagging", ""), keep_blank_values=True)
        if len(self.tags) != answer.get("TagCount", 0):
            tags = required(self._client.get_object_tagging(**self._object), "TagSet")
            self.tags = [(key_of(tag), tag.get("Value", "")) for tag in tags]

        recorded = recorded_md5(self.headers) if use_etag else ""
        form = re.fullmatch(r"[0-9a-f]{32}(?:-([1-9]\d*))?", self.etag)
        part_count = int(form[1] or 0) if form else 0
        is_encrypted = answer.get("ServerSideEncryption", "").startswith("aws:kms")
        may_be_r2 = bucket.service.is_cloudflare and not bucket.service.is_minio
        is_random = may_be_r2 if part_count else recorded == IN_PARTS  # the ETag is then no MD5

        self._trusts_etag = use_etag and bool(form) and not is_encrypted and not is_random
        self._part_count = part_count if self._trusts_etag else 0
        self._part_ends: list[int] = []
        self._recorded = "" if recorded == IN_PARTS else recorded
        self.identity = (
            ascii((bucket.service.url, self._object, etag, self.headers.get("last-modified"))) if etag else ""
        )

    @property
    def _recorded_md5(self) -> str:
        return "" if self._part_count else self._recorded

    @property
    def is_verified(self) -> bool:
        """False if only the length can be checked."""
        return self._trusts_etag or bool(self._recorded_md5)

    @property
    def lacks_parts(self) -> bool:
        """Whether ``ask_for_part`` must be called before the first read."""
        return len(self._part_ends) < self._part_count

    def _get_as_stored(self, listed: Entry) -> Any:
        """Request the object, so that it comes with the bytes that were stored.  Raises BadAnswer.

        R2 and Google Cloud Storage unpack an object with ``Content-Encoding: gzip``, unless the request accepts that.
        But R2 packs other objects for such a request.  So it is sent only after an answer that looks unpacked."""
        answer = self._client.get_object(**self._object)
        if "ContentLength" in answer and _may_be_as_stored(answer, listed):
            return answer
        answer["Body"].close()

        answer = self._client.get_object(**self._object, AcceptsGzip=True)
        if _may_be_as_stored(answer, listed):
            self._accepts_gzip = True
            return answer
        answer["Body"].close()

        answer = self._client.get_object(**self._object)  # it was not unpacked, but only has no length
        if _may_be_as_stored(answer, listed):
            return answer
        answer["Body"].close()
        raise BadAnswer("the service does not send it with the length and the ETag that it lists", "run this again")

    @property
    def checksum(self) -> str:
        """The object's checksum in the format of the property CHECKSUM, or ""."""
        for name, value in self.headers.items():
            if name.startswith(CHECKSUM_HEADER) and not name.endswith(("-type", "-algorithm")):
                return f"{name.removeprefix(CHECKSUM_HEADER).upper()}:{value}"
        return ""

    def ask_for_part(self) -> None:
        """Ask the service where the next part ends.  If it does not tell, the ETag cannot be checked."""
        try:
            part = self._client.head_object(**self._version, PartNumber=len(self._part_ends) + 1)
        except Exception as error:
            if self._service.status_of(error) not in (400, 416, 501):
                raise
            part = {}

        start = self._part_ends[-1] if self._part_ends else 0
        self._part_ends.append(start + max(0, part.get("ContentLength", 0)))
        adds_up = self.lacks_parts or self._part_ends[-1] == self.size
        if part.get("PartsCount") != self._part_count or not adds_up:
            self._trusts_etag = False
            self._part_count = 0
            self._part_ends = []

    def read(self, length: int) -> bytes:
        """The next bytes, fewer only at the end.  The last call raises ChunkUnreadable if the bytes are wrong."""
        end = min(self.size, self.done - sum(map(len, self._unread)) + length)
        while self.done < end:
            self._unread.append(self._read(end - self.done))
            self._digest_next(self._unread[-1])
        if self.done == self.size:
            self._finish()
        content = b"".join(self._unread)
        self._unread = []
        return content

    def skip(self, content: bytes) -> None:
        """Take the next bytes from an earlier download, in place of the service's.  They are verified with the rest."""
        self._break()
        self._digest_next(content)
        if self.done == self.size:
            self._finish()

    def seek(self, offset: int) -> None:
        """Have the next read begin at this offset.  Only for a download that is not hashed."""
        assert not self._is_hashed
        if offset != self.done - sum(map(len, self._unread)):
            self._break()
            self._unread = []
            self.done = offset

    def _digest_next(self, content: bytes) -> None:
        if not self._is_hashed:
            self.done += len(content)
            return
        self.fast_hash.update(content)
        rest = memoryview(content)
        while rest:
            number = len(self._digests)
            end = self._part_ends[number] if number < len(self._part_ends) else self.size
            piece, rest = rest[: end - self.done], rest[end - self.done :]
            self._digest.update(piece)
            self.done += len(piece)
            if self._part_ends and self.done == end:
                self._digests.append(self._digest.digest())
                self._digest = new_md5()

    def _read(self, length: int) -> bytes:
        """Fetch some of the next bytes, with a new request if the last one broke off."""
        for _ in range(MAX_RESUMES):
            if self._is_broken:
                self._request_rest()
            with suppress(*self._service.connection_errors):
                if piece := bytes(self._body.read(length)):  # an answer without a length may just end
                    return piece
            self._break()
        raise ServiceFailed(f"the download broke off after {self.done} of {self.size} bytes", "run this again")

    def _break(self) -> None:
        self._body.close()
        self._is_broken = True

    def _request_rest(self) -> None:
        answer = self._client.get_object(**self._version, Range=f"bytes={self.done}-", AcceptsGzip=self._accepts_gzip)
        if answer.get("ContentLength") != self.size - self.done:
            answer["Body"].close()
            raise BadAnswer(f"the download cannot go on after {self.done} of {self.size} bytes", "run this again")
        self._body = answer["Body"]
        self._is_broken = False

    def _has_more(self) -> bool:
        """Whether bytes follow the expected ones.  To find the end also puts the connection back into the pool."""
        with suppress(*self._service.connection_errors):
            return not self._is_broken and bool(self._body.read(1))
        return False

    def _finish(self) -> None:
        if "content-length" not in self.headers and self._has_more():
            raise BadAnswer(f"the service sent more than the {self.size} bytes that it lists", "run this again")
        found = self._digest.hexdigest()
        if self._part_ends:
            self._digests += [new_md5().digest()] * (
                len(self._part_ends) - len(self._digests)
            )  # those of an empty object
            found = f"{new_md5(b''.join(self._digests)).hexdigest()}-{len(self._digests)}"
        is_proven = found == self._recorded_md5 or (self._trusts_etag and found == self.etag)
        if self.is_verified and not is_proven:
            expected = f"its ETag is {self.etag}" if self._trusts_etag else f"it was stored with {self._recorded_md5}"
            hint = "it is damaged at the source or on the way; if this service's ETags are not MD5s, add --ignore-etags"
            raise ChunkUnreadable(f"its bytes have the MD5 {found}, but {expected}", hint)
        if "-" not in self.etag and self._is_hashed:
            self.etag = found

    def close(self) -> None:
        """Give up the connection, unless all was read."""
        if self.done < self.size or self._has_more():
            self._body.close()


def _may_be_as_stored(answer: Mapping[str, Any], listed: Entry) -> bool:
    """Whether nothing in the headers of a download says that the service has packed or unpacked its bytes."""
    if answer.get("ETag", "").startswith("W/"):
        return False
    is_listed_object = listed.size >= 0 and etag_of(answer) in ("", listed.etag)
    if is_listed_object:
        return bool(answer.get("ContentLength", listed.size) == listed.size)
    return bool(answer.get("ContentLength", -1) >= 0)
