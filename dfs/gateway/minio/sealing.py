"""Encrypts and decrypts the bodies of admin calls, which `mc` encrypts under the secret key of whoever signs.  Pure.

======  =====  ===========================================================================================
offset  bytes  meaning
======  =====  ===========================================================================================
0       32     salt
32      1      0: Argon2id and AES-GCM; 1: Argon2id and ChaCha20-Poly1305; 2: PBKDF2 and AES-GCM
33      8      nonce
41             fragments of 16 KiB, each followed by its tag of 16 bytes; the last may be shorter
======  =====  ===========================================================================================

The nonce of a fragment ends with its number, from 1, as a little-endian u32.  Its associated data is one byte, 0x80 for
the last and else 0, and then the tag of an empty fragment number 0.
"""

from collections.abc import Iterator

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

from dfs.codec.record import record
from dfs.protocol.errors import BadRequest

ARGON2_AES, ARGON2_CHACHA, PBKDF2_AES = range(3)
HEAD = 41
FRAGMENT = 16 << 10
TAG = 16


@record
class Seal:
    """The header of an encrypted body: its salt, its method and its nonce."""

    salt: bytes
    method: int
    nonce: bytes

    @classmethod
    def of(cls, body: bytes) -> Seal:
        """Parse the header of an encrypted body.  Raises BadRequest."""
        if len(body) < HEAD + TAG or body[32] > PBKDF2_AES:
            raise BadRequest("the body is not encrypted as `mc` does it")
        return cls(body[:32], body[32], body[33:HEAD])

    @property
    def is_argon2(self) -> bool:
        return self.method != PBKDF2_AES

    def close(self, key: bytes, content: bytes) -> bytes:
        fragments = (self._cipher(key).encrypt(*each) for each in self._fragments(key, content, FRAGMENT))
        return b"".join((self.salt, bytes([self.method]), self.nonce, *fragments))

    def open(self, key: bytes, body: bytes) -> bytes:
        """Decrypt a body.  Raises BadRequest."""
        try:
            return b"".join(
                self._cipher(key).decrypt(*each) for each in self._fragments(key, body[HEAD:], FRAGMENT + TAG)
            )
        except InvalidTag:
            raise BadRequest("the body is damaged, or was not encrypted with the secret key that signed it") from None

    def _cipher(self, key: bytes) -> AESGCM | ChaCha20Poly1305:
        return ChaCha20Poly1305(key) if self.method == ARGON2_CHACHA else AESGCM(key)

    def _fragments(self, key: bytes, whole: bytes, length: int) -> Iterator[tuple[bytes, bytes, bytes]]:
        """Cut a body into fragments, and yield the nonce, the bytes and the associated data of each."""
        first = self._cipher(key).encrypt(self.nonce + bytes(4), b"", None)
        for number, start in enumerate(range(0, len(whole) or 1, length), 1):
            flag = b"\x80" if start + length >= len(whole) else b"\0"
            yield self.nonce + number.to_bytes(4, "little"), whole[start : start + length], flag + first
