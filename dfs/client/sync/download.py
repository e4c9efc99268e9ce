"""Reads an object from an S3 service, and compares it with its ETag.  A download that breaks off is continued."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import parse_qsl

from botocore import exceptions as boto
from xxhash import xxh3_128

from dfs.client.errors import ChunkUnreadable
from dfs.client.sync.bucket import (
    CHECKSUM_HEADER,
    CONNECTION_ERRORS,
    MAX_RESUMES,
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


class Download:
    """An object that is read from beginning to end, and compared with its ETag.  Everything here blocks.

    The ETag is the MD5 of the bytes.  For a multipart upload it is the MD5 of the parts' MD5s, so the service is asked
    for the length of each part.  That of an object encrypted with KMS says nothing about the bytes.  An object
    that dfs has uploaded in one piece has its MD5 in its record too, and either may prove the bytes.

    :ivar is_verified: false if only the length can be checked.
    :ivar fast_hash: of the bytes so far.
    :ivar etag: at the end, the ETag for a copy.
    """

    def __init__(self, bucket: Bucket, path: str, use_etag: bool, listed: Entry) -> None:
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
        self._part_ends = self._ends(part_count) if self._trusts_etag and part_count else []
        self._recorded_md5 = "" if recorded == IN_PARTS or self._part_ends else recorded
        self.is_verified = self._trusts_etag or bool(self._recorded_md5)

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

    def _ends(self, count: int) -> list[int]:
        """Ask the service for the offset at which each part of the object ends.  The list is empty if it does not
        tell."""
        ends = [0]
        for number in range(1, count + 1):
            try:
                part = self._client.head_object(**self._version, PartNumber=number)
            except boto.ClientError as error:
                if error.response["ResponseMetadata"]["HTTPStatusCode"] not in (400, 416, 501):
                    raise
                break
            if part.get("PartsCount") != count:
                break
            ends.append(ends[-1] + max(0, part.get("ContentLength", 0)))
        self._trusts_etag = len(ends) == count + 1 and ends[-1] == self.size
        return ends[1:] if self._trusts_etag else []

    def read(self, length: int) -> bytes:
        """The next bytes, fewer only at the end.  The last call raises ChunkUnreadable if the bytes are wrong."""
        pieces = []
        end = min(self.size, self.done + length)
        while self.done < end:
            pieces.append(self._read(min([end, *self._part_ends[len(self._digests) :][:1]]) - self.done))
            self._digest.update(pieces[-1])
            self.fast_hash.update(pieces[-1])
            self.done += len(pieces[-1])
            while self._part_ends[len(self._digests) :][:1] == [self.done]:
                self._digests.append(self._digest.digest())
                self._digest = new_md5()
        if self.done == self.size:
            self._finish()
        return b"".join(pieces)

    def _read(self, length: int) -> bytes:
        if not length:
            return b""
        for _ in range(MAX_RESUMES):
            with suppress(*CONNECTION_ERRORS):
                if piece := bytes(self._body.read(length)):  # an answer without a length may just end
                    return piece
            self._body.close()
            rest = f"bytes={self.done}-"
            answer = self._client.get_object(**self._version, Range=rest, AcceptsGzip=self._accepts_gzip)
            self._body = answer["Body"]
            if answer.get("ContentLength") != self.size - self.done:
                break
        raise ServiceFailed(f"the download broke off after {self.done} of {self.size} bytes", "run this again")

    def _finish(self) -> None:
        if "content-length" not in self.headers and self._body.read(1):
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
        if "-" not in self.etag:
            self.etag = found

    def close(self) -> None:
        """Give up the connection, unless all was read."""
        if self.done < self.size or self._body.read(1):  # the read puts the connection back into the pool
            self._body.close()


def _may_be_as_stored(answer: Mapping[str, Any], listed: Entry) -> bool:
    """Whether nothing in the headers of a download says that the service has packed or unpacked its bytes."""
    if answer.get("ETag", "").startswith("W/"):
        return False
    is_listed_object = listed.size >= 0 and etag_of(answer) in ("", listed.etag)
    if is_listed_object:
        return bool(answer.get("ContentLength", listed.size) == listed.size)
    return bool(answer.get("ContentLength", -1) >= 0)
