"""The object of an encrypted mirror, and how its headers are turned back into the file's.  Pure.

dfs.client.backup.target.age_writer makes such objects.  Each is a file of age.
Its only metadata is SEALED, in base64, which stands for all that objects.py would send:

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
from base64 import urlsafe_b64decode
from collections.abc import Mapping

from attrs import field, frozen

from dfs.client.errors import ChunkUnreadable
from dfs.client.s3_formats.s3_metadata import META
from dfs.client.sync import objects
from dfs.protocol.security import age
from dfs.protocol.security.mirror_keys import FileKeys, MirrorKey

SEALED = f"{META}dfs-sealed"

VERSION = b"\x01"
MOVED_VERSION = b"\x02"
_KEYS_LENGTH = age.FILE_KEY_LENGTH + 32
_SALT_END = 1 + age.NONCE_LENGTH
FIELDS = struct.Struct(">16sQI")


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
class Encryption:
    """The encryption of the copy that begins at the prefix ``top`` of its bucket."""

    key: MirrorKey
    top: str

    def place_of(self, object_key: str) -> str:
        """The place of the file that has this key in the bucket, or would have it without an alias."""
        assert object_key.startswith(self.top)
        return object_key.removeprefix(self.top)

    def file_keys(self, summary: Summary) -> FileKeys:
        if keys := summary.moved_keys:
            return FileKeys(self.key.recipient, summary.salt, keys[: age.FILE_KEY_LENGTH], keys[age.FILE_KEY_LENGTH :])
        return self.key.file_keys("file", summary.salt, summary.place)

    def record_key(self, salt: bytes, place: str, is_moved: bool) -> bytes:
        """The key of SEALED.  Its nonce is fixed, so each place of a moved object needs another key."""
        return self.key.derive("moved record", salt, place) if is_moved else self.key.derive("record", salt)

    def summary(self, place: str, headers: Mapping[str, str]) -> Summary:
        """Decrypt the metadata of the object at a place.  Raises Tampered."""
        if SEALED not in headers:
            hint = "delete it at the target; if the backup was moved, move it again with its metadata"
            raise Tampered("its object lacks the mirror's metadata, so somebody else has written it", hint)
        try:
            data = urlsafe_b64decode(headers[SEALED])
            is_moved = data.startswith(MOVED_VERSION)
            if not (is_moved or data.startswith(VERSION)):
                raise age.Inauthentic
            salt = data[1:_SALT_END]
            plain = age.decrypt(self.record_key(salt, place, is_moved), data[_SALT_END:])
        except ValueError, age.Inauthentic:
            raise tampered("the metadata of its object is damaged, or somebody has changed it") from None

        sealed_for, size, stanza_length = FIELDS.unpack_from(plain)
        if sealed_for != place_hash(place):
            raise tampered("its object is the copy of another file, so somebody has swapped or moved it")
        keys_end = FIELDS.size + (_KEYS_LENGTH if is_moved else 0)
        record = plain[keys_end:].rstrip(b"\0").decode()
        return Summary(place, salt, size, stanza_length, record, plain[FIELDS.size : keys_end])

    def open_head(self, summary: Summary, head: bytes) -> tuple[dict[str, str], age.Payload]:
        """Verify the beginning of an object.  Returns the file's headers, and what decrypts the rest.  Raises
        Inauthentic.
        """
        keys = self.file_keys(summary)
        stanza = age.stanza_in(head) if summary.stanza_length else b""
        if not hmac.compare_digest(head, keys.head(stanza)):
            raise age.Inauthentic

        headers = summary.headers
        if stanza:
            record = age.decrypt(self.key.derive("stanza", summary.salt), stanza)
            headers = {objects.EXTRA: record.rstrip(b"\0").decode()}
        return headers, keys.payload(summary.size)


def place_hash(place: str) -> bytes:
    return hashlib.sha256(place.encode()).digest()[:16]
