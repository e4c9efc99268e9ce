"""Writes the copy of an encrypted mirror, in the format of dfs 0.8.0 (dfs.client.sync.encryption).

No new such mirror can be made, and a later release will only read them.  It then deletes this module, its two uses in
locations.py, and ``MirrorKey.encrypt_state``.  Nothing else writes that format.
"""

import json
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Iterator, Mapping
from io import BytesIO
from itertools import pairwise

from attrs import evolve, frozen

from dfs.client.backup.target.state import ENCRYPTED_FORMAT, State
from dfs.client.remote_file import RemoteFile
from dfs.client.s3_formats.s3_metadata import DEFAULT_TYPE
from dfs.client.sync import objects
from dfs.client.sync.compare import Change, Entry
from dfs.client.sync.encryption import FIELDS, MOVED_VERSION, SEALED, VERSION, Encryption, Summary, Tampered, place_hash
from dfs.client.sync.route import READ_LENGTH, FlatRoute
from dfs.client.sync.s3 import ToMirror
from dfs.client.sync.sender import MAX_PART, Body, Sender, part_size
from dfs.protocol.messages import ALL_BUCKETS, FileInfo
from dfs.protocol.security import age
from dfs.protocol.security.mirror_keys import SEED_LENGTH, MirrorKey

MAX_RECORD = 1280
"""Bytes of a record that fit into SEALED."""

_PADDING = 256  # records are padded to a multiple of this


# ---- the bytes


def encrypt_state(state: State, key: MirrorKey, place: str, seed: bytes) -> bytes:
    """The state file of an encrypted mirror, for this place of its copy."""
    sealed = b64encode(key.encrypt_state(place, state.encode(), seed)).decode()
    document = {"format": ENCRYPTED_FORMAT, "key": key.id, "is_top": state.folder == ALL_BUCKETS, "age": sealed}
    return json.dumps(document, indent=1).encode()


@frozen
class Encrypted:
    """The object of one file, of which any range can be made, any number of times."""

    headers: dict[str, str]
    size: int
    head: bytes
    payload: age.Payload

    def _chunks(self, offset: int, length: int) -> range:
        """The indexes of the chunks that a range of the object touches."""
        start = max(0, offset - len(self.head))
        end = max(0, offset + length - len(self.head))
        return range(start // age.SEALED_CHUNK, -(-end // age.SEALED_CHUNK))

    def source_of(self, offset: int, length: int) -> tuple[int, int]:
        """The offset and the length of the file's bytes from which a range of the object is made."""
        chunks = self._chunks(offset, length)
        start = chunks.start * age.CHUNK
        return start, min(chunks.stop * age.CHUNK, self.payload.size) - start

    def steps(self, offset: int, length: int, step: int) -> Iterator[tuple[int, int]]:
        """Split a range of the object where the file's offset is a multiple of ``step``, which is one of age.CHUNK.
        Yields the offset and the length of each piece.
        """
        stride = step // age.CHUNK * age.SEALED_CHUNK
        first = len(self.head) + (max(0, offset - len(self.head)) // stride + 1) * stride
        for start, end in pairwise((offset, *range(first, offset + length, stride), offset + length)):
            yield start, end - start

    def make(self, offset: int, length: int, plain: bytes) -> Iterator[bytes]:
        """Make a range of the object, in pieces, from the bytes that :meth:`source_of` names."""
        chunks = self._chunks(offset, length)
        yield self.head[offset : offset + length]
        start = len(self.head) + chunks.start * age.SEALED_CHUNK
        for piece in self.payload.encrypt(chunks.start, plain) if chunks else ():
            yield piece[max(0, offset - start) : offset + length - start]
            start += len(piece)


def fingerprint(encryption: Encryption, place: str, info: FileInfo) -> bytes:
    """A MAC of all that is encrypted for a file.  Without the key, no guess can be checked against it.

    The digest alone does not decide the bytes: it may be made of XXH3 hashes, for which a writer can find
    collisions.  But the cluster never gives one id to other bytes.
    """
    file_id = info.origin or info.file_id
    contents = file_id.to_bytes(8), info.digest, info.size.to_bytes(8)
    return encryption.key.mac("fingerprint", place.encode(), *contents, _record_of(info).encode())


def encrypt(encryption: Encryption, place: str, info: FileInfo, seed: bytes) -> Encrypted:
    """Prepare the object of a file.  The same file and random ``seed`` give the same object."""
    salt = encryption.key.salt(seed, fingerprint(encryption, place, info))
    record = _record_of(info)
    stanza = b""
    if len(record) > MAX_RECORD:
        padded = record.encode().ljust(_stanza_length(len(record), info.size) - age.TAG, b"\0")
        stanza = age.encrypt(encryption.key.derive("stanza", salt), padded)
        record = objects.short_record(record)

    summary = Summary(place, salt, info.size, len(stanza), record)
    headers = {"Content-Type": DEFAULT_TYPE, SEALED: _seal(encryption, summary)}
    keys = encryption.key.file_keys("file", salt, place)
    return Encrypted(headers, summary.stored_size, keys.head(stanza), keys.payload(info.size))


def moved(encryption: Encryption, summary: Summary, place: str) -> dict[str, str]:
    """The headers with which the bytes of an object are valid at another place."""
    keys = encryption.file_keys(summary)
    moved = evolve(summary, place=place, moved_keys=keys.file_key + keys.ephemeral)
    return {"Content-Type": DEFAULT_TYPE, SEALED: _seal(encryption, moved)}


def _seal(encryption: Encryption, summary: Summary) -> str:
    is_moved = bool(summary.moved_keys)
    record = summary.record.encode()
    plain = FIELDS.pack(place_hash(summary.place), summary.size, summary.stanza_length) + summary.moved_keys
    plain += record + bytes(-len(record) % _PADDING)
    sealed = age.encrypt(encryption.record_key(summary.salt, summary.place, is_moved), plain)
    return urlsafe_b64encode((MOVED_VERSION if is_moved else VERSION) + summary.salt + sealed).decode()


def _record_of(info: FileInfo) -> str:
    return objects.to_headers(info)[objects.EXTRA]


def _stanza_length(record_length: int, size: int) -> int:
    """A length for the stanza of a record, with which the object cannot be taken for one that has no stanza."""
    length = record_length + age.TAG
    while age.plain_size(age.head_size(length) + age.payload_size(size)) is not None:
        length += 9  # the object grows by at most 13 bytes, and such sizes come 16 in a row
    return length


# ---- sending them


@frozen
class _EncryptedBody(Body):
    encrypted: Encrypted

    @property
    def size(self) -> int:
        return self.encrypted.size

    @property
    def headers(self) -> dict[str, str]:
        return self.encrypted.headers

    async def read(self, route: FlatRoute, offset: int, length: int) -> bytes:
        # In steps, and into a buffer that need not grow.  Else a part would take three times its size for a moment.
        made = BytesIO(bytes(length))
        for step in self.encrypted.steps(offset, length, READ_LENGTH):
            plain = await route.read(self.file, *self.encrypted.source_of(*step))
            await route.runtime.threads.run(made.writelines, self.encrypted.make(*step, plain))
            del plain  # before the next is read
        return made.getvalue()

    def is_stored(self, headers: Mapping[str, str]) -> bool:
        return headers.get(SEALED) == self.encrypted.headers[SEALED]


@frozen
class _EncryptingSender(Sender):
    encryption: Encryption

    def _place(self, info: FileInfo) -> str:
        return self.encryption.place_of(self.bucket.prefix + info.name.removeprefix(self.route.prefix))

    def _new_seed(self) -> str:
        return self.route.runtime.entropy(SEED_LENGTH).hex()

    async def _body(self, file: RemoteFile, seed: str) -> Body:
        random = seed.encode(errors="replace")  # that of a note may be anything
        threads = self.route.runtime.threads
        encrypted = await threads.run(encrypt, self.encryption, self._place(file.info), file.info, random)
        return _EncryptedBody(file, encrypted)

    def _decisive(self, info: FileInfo, seed: str) -> object:
        return fingerprint(self.encryption, self._place(info), info), part_size(info.size), seed


@frozen
class ToEncryptedMirror(ToMirror):
    """Copies files to the bucket of an encrypted mirror."""

    @property
    def _encryption(self) -> Encryption:
        assert self.encryption is not None
        return self.encryption

    def _place(self, path: str) -> str:
        return self._encryption.place_of(self.bucket.prefix + path)

    def _sender(self) -> Sender:
        return _EncryptingSender(self, self.bucket, self._encryption)

    def stamp_of(self, path: str, copy: Entry) -> str:
        if not self._can_reuse(copy) or not copy.headers:
            return ""
        try:
            return objects.recorded_stamp(self._encryption.summary(self._place(path), copy.headers).headers)
        except Tampered:
            return ""

    def _can_reuse(self, copy: Entry) -> bool:
        fits_one_request = self.bucket.service.is_directory or (copy.stored_size or copy.size) <= MAX_PART
        return fits_one_request and super()._can_reuse(copy)

    async def update_records(self, changes: list[Change]) -> set[str]:
        """Leave all to ``transfer``, because the key of an object's record may seal only that one record."""
        return set()

    async def _new_headers(self, source: str, change: Change) -> Mapping[str, str]:
        headers = (await self.bucket.head(source)).headers or {}
        summary = self._encryption.summary(self._place(source), headers)
        return moved(self._encryption, summary, self._place(change.path))

    async def _copy_at_service(self, source: str, change: Change) -> None:
        request = {"CopySource": self.bucket.at(source), "Headers": await self._new_headers(source, change)}
        await self.bucket.change("copy_object", change.path, MetadataDirective="REPLACE", **request)
