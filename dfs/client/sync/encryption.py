"""Turns a file into the object of an encrypted mirror, and that object's headers back into the file's.  Pure.

The object is a file of age.  Its only metadata is SEALED, in base64, which stands for all that objects.py would send:

======  =====  ======================================================================
offset  bytes  meaning
======  =====  ======================================================================
0       1      version: 1, or 2 if the object was moved
1       16     the salt (see dfs.protocol.security.mirror_keys)
17      16     from here on encrypted: a hash of the file's place
33      8      the file's size
41      4      the length of the stanza, or 0
45      0, 48  in version 2: age's file key and ephemeral secret
45, 93         the file's record (objects.py), padded with zeros; then the tag
======  =====  ======================================================================

A *place* is a path from the top of the whole copy, so it has the bucket's name, and a backup may be moved as a whole.

The keys of the bytes follow from the place for which they were encrypted.  So a moved object keeps its bytes, and gets
metadata that is sealed for its new place and has those keys.

Services take 2 KiB of metadata.  A longer record goes into a stanza of the file's header, and SEALED has only what a
comparison needs.  A listing must still tell the size of each file.  So such a stanza is padded until the object has a
size that no other can have, and only for those the metadata is fetched.

The marker of a folder stays an empty object, because some services take no other under such a name.
"""

import hashlib
import hmac
import struct
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterator, Mapping
from itertools import pairwise

from attrs import evolve, field, frozen

from dfs.client.errors import ChunkUnreadable
from dfs.client.s3_formats.s3_metadata import DEFAULT_TYPE, META
from dfs.client.sync import objects
from dfs.protocol.messages import FileInfo
from dfs.protocol.security import age
from dfs.protocol.security.mirror_keys import FileKeys, MirrorKey

SEALED = f"{META}dfs-sealed"
MAX_RECORD = 1280
"""Bytes of a record that fit into SEALED."""

_VERSION = b"\x01"
_MOVED_VERSION = b"\x02"
_KEYS_LENGTH = age.FILE_KEY_LENGTH + 32
_SALT_END = 1 + age.NONCE_LENGTH
_FIELDS = struct.Struct(">16sQI")
_PADDING = 256  # records are padded to a multiple of this


class Tampered(ChunkUnreadable):
    """An object is not what the mirror has written under its name."""


def tampered(message: str) -> Tampered:
    hint = "`dfs mirror check --repair` copies it again, and `dfs mirror restore --at` takes an earlier copy"
    return Tampered(message, hint)


def is_marker(place: str, size: int) -> bool:
    return size == 0 and (place.endswith("/") or not place)


def listed_size(place: str, stored: int) -> int | None:
    """The size of the file whose object has this size.  None if only the object's metadata can tell."""
    return 0 if is_marker(place, stored) else age.plain_size(stored)


@frozen
class Summary:
    """What the metadata SEALED says.  With a ``stanza_length``, the ``record`` is only a part of the file's.

    :ivar moved_keys: those of a moved object's bytes.  They are empty if they follow from the place.
    """

    place: str
    salt: bytes
    size: int
    stanza_length: int
    record: str
    moved_keys: bytes = field(default=b"", repr=False)

    @property
    def has_body(self) -> bool:
        return bool(self.stanza_length) or not is_marker(self.place, self.size)

    @property
    def head_size(self) -> int:
        return age.head_size(self.stanza_length)

    @property
    def stored_size(self) -> int:
        return self.head_size + age.payload_size(self.size) if self.has_body else 0

    @property
    def headers(self) -> dict[str, str]:
        """The headers that a plain object of this file would have, as far as dfs reads them."""
        return {objects.EXTRA: self.record}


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


@frozen
class Encryption:
    """The encryption of the copy that begins at the prefix ``top`` of its bucket."""

    key: MirrorKey
    top: str

    def place_of(self, object_key: str) -> str:
        """The place of the file that has this key in the bucket, or would have it without an alias."""
        assert object_key.startswith(self.top)
        return object_key.removeprefix(self.top)

    def fingerprint(self, place: str, info: FileInfo) -> bytes:
        """A MAC of all that is encrypted for a file.  Without the key, no guess can be checked against it.

        The digest alone does not decide the bytes: it may be made of XXH3 hashes, for which a writer can find
        collisions.  But the cluster never gives one id to other bytes.
        """
        file_id = info.origin or info.file_id
        contents = file_id.to_bytes(8), info.digest, info.size.to_bytes(8)
        return self.key.mac("fingerprint", place.encode(), *contents, _record_of(info).encode())

    def encrypt(self, place: str, info: FileInfo, seed: bytes) -> Encrypted:
        """Prepare the object of a file.  The same file and random ``seed`` give the same object."""
        salt = self.key.salt(seed, self.fingerprint(place, info))
        record = _record_of(info)
        stanza = b""
        if len(record) > MAX_RECORD:
            padded = record.encode().ljust(_stanza_length(len(record), info.size) - age.TAG, b"\0")
            stanza = age.encrypt(self.key.derive("stanza", salt), padded)
            record = objects.short_record(record)

        summary = Summary(place, salt, info.size, len(stanza), record)
        headers = {"Content-Type": DEFAULT_TYPE, SEALED: self._seal(summary)}
        keys = self.key.file_keys("file", salt, place)
        return Encrypted(headers, summary.stored_size, keys.head(stanza), keys.payload(info.size))

    def moved(self, summary: Summary, place: str) -> dict[str, str]:
        """The headers with which the bytes of an object are valid at another place."""
        keys = self._file_keys(summary)
        moved = evolve(summary, place=place, moved_keys=keys.file_key + keys.ephemeral)
        return {"Content-Type": DEFAULT_TYPE, SEALED: self._seal(moved)}

    def _file_keys(self, summary: Summary) -> FileKeys:
        if keys := summary.moved_keys:
            return FileKeys(self.key.recipient, summary.salt, keys[: age.FILE_KEY_LENGTH], keys[age.FILE_KEY_LENGTH :])
        return self.key.file_keys("file", summary.salt, summary.place)

    def _record_key(self, salt: bytes, place: str, is_moved: bool) -> bytes:
        """The key of SEALED.  Its nonce is fixed, so each place of a moved object needs another key."""
        return self.key.derive("moved record", salt, place) if is_moved else self.key.derive("record", salt)

    def _seal(self, summary: Summary) -> str:
        is_moved = bool(summary.moved_keys)
        record = summary.record.encode()
        plain = _FIELDS.pack(_hash(summary.place), summary.size, summary.stanza_length) + summary.moved_keys
        plain += record + bytes(-len(record) % _PADDING)
        sealed = age.encrypt(self._record_key(summary.salt, summary.place, is_moved), plain)
        return urlsafe_b64encode((_MOVED_VERSION if is_moved else _VERSION) + summary.salt + sealed).decode()

    def summary(self, place: str, headers: Mapping[str, str]) -> Summary:
        """Decrypt the metadata of the object at a place.  Raises Tampered."""
        if SEALED not in headers:
            hint = "delete it at the target; if the backup was moved, move it again with its metadata"
            raise Tampered("its object lacks the mirror's metadata, so somebody else has written it", hint)
        try:
            data = urlsafe_b64decode(headers[SEALED])
            is_moved = data.startswith(_MOVED_VERSION)
            if not (is_moved or data.startswith(_VERSION)):
                raise age.Inauthentic
            salt = data[1:_SALT_END]
            plain = age.decrypt(self._record_key(salt, place, is_moved), data[_SALT_END:])
        except ValueError, age.Inauthentic:
            raise tampered("the metadata of its object is damaged, or somebody has changed it") from None

        place_hash, size, stanza_length = _FIELDS.unpack_from(plain)
        if place_hash != _hash(place):
            raise tampered("its object is the copy of another file, so somebody has swapped or moved it")
        keys_end = _FIELDS.size + (_KEYS_LENGTH if is_moved else 0)
        record = plain[keys_end:].rstrip(b"\0").decode()
        return Summary(place, salt, size, stanza_length, record, plain[_FIELDS.size : keys_end])

    def open_head(self, summary: Summary, head: bytes) -> tuple[dict[str, str], age.Payload]:
        """Verify the beginning of an object.  Returns the file's headers, and what decrypts the rest.  Raises
        Inauthentic.
        """
        keys = self._file_keys(summary)
        stanza = age.stanza_in(head) if summary.stanza_length else b""
        if not hmac.compare_digest(head, keys.head(stanza)):
            raise age.Inauthentic

        headers = summary.headers
        if stanza:
            record = age.decrypt(self.key.derive("stanza", summary.salt), stanza)
            headers = {objects.EXTRA: record.rstrip(b"\0").decode()}
        return headers, keys.payload(summary.size)


def _record_of(info: FileInfo) -> str:
    return objects.to_headers(info)[objects.EXTRA]


def _hash(place: str) -> bytes:
    return hashlib.sha256(place.encode()).digest()[:16]


def _stanza_length(record_length: int, size: int) -> int:
    """A length for the stanza of a record, with which the object cannot be taken for one that has no stanza."""
    length = record_length + age.TAG
    while age.plain_size(age.head_size(length) + age.payload_size(size)) is not None:
        length += 9  # the object grows by at most 13 bytes, and such sizes come 16 in a row
    return length
