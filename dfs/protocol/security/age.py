"""Writes and reads the file format of `age` (https://age-encryption.org/v1), with one X25519 recipient.  Pure.

    age-encryption.org/v1
    -> X25519 EPHEMERAL_SHARE
    THE FILE KEY, WRAPPED FOR THE RECIPIENT
    -> dfs-record                                     only in some files; `age` skips a stanza that it does not know
    BODY
    --- MAC OF THE HEADER
    16 bytes of nonce, then chunks of 64 KiB under ChaCha20-Poly1305, each with its tag

There is no parser of headers.  dfs derives all that a header is made of (mirror_keys.py), so its reader makes the
header again and compares.  That also refuses a valid file of age that somebody else has made for the recipient.
"""

import hmac
from base64 import b64decode, b64encode
from collections.abc import Iterator
from functools import reduce
from operator import xor
from typing import Any

from attrs import field, frozen
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
lazy from Crypto.Cipher import ChaCha20_Poly1305
lazy from Crypto.Hash import SHA256
lazy from Crypto.Protocol.KDF import HKDF

CHUNK = 64 << 10
TAG = 16
SEALED_CHUNK = CHUNK + TAG
FILE_KEY_LENGTH = NONCE_LENGTH = 16
USUAL_HEAD = 184
"""Bytes of a header without a further stanza, and of the nonce after it."""

IDENTITY_PREFIX = "age-secret-key-"
BECH32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"

_STANZA = b"-> dfs-record\n"
_STANZA_AT = 120  # the offset of that line
_COLUMNS = 64
_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)


class Inauthentic(Exception):
    """Bytes are not those that were encrypted under this key."""


# ---- the primitives.  pycryptodome is imported late, so that commands which encrypt nothing start without it


def hkdf(secret: bytes, salt: bytes, info: bytes, length: int = 32) -> bytes:
    """HKDF-SHA256 (RFC 5869)."""
    key = HKDF(secret, length, salt, SHA256, context=info)
    assert isinstance(key, bytes)
    return key


def _cipher(key: bytes, nonce: bytes) -> Any:
    return ChaCha20_Poly1305.new(key=key, nonce=nonce)


def encrypt(key: bytes, plain: bytes | memoryview, nonce: bytes = bytes(12)) -> bytes:
    """Encrypt with ChaCha20-Poly1305.  The caller never gives one key and nonce for other bytes."""
    return b"".join(_cipher(key, nonce).encrypt_and_digest(plain))


def decrypt(key: bytes, sealed: bytes | memoryview, nonce: bytes = bytes(12)) -> bytes:
    """Decrypt what :func:`encrypt` gave.  Raises Inauthentic."""
    try:
        return bytes(_cipher(key, nonce).decrypt_and_verify(sealed[:-TAG], sealed[-TAG:]))
    except ValueError:
        raise Inauthentic from None


# ---- sizes


def chunk_count(size: int) -> int:
    """The number of chunks for so many bytes of plaintext.  An empty file has one."""
    return max(1, -(-size // CHUNK))


def payload_size(size: int) -> int:
    return size + TAG * chunk_count(size)


def plain_size(stored: int) -> int | None:
    """The size of the plaintext in a file of this size that has the usual head.  None if no such file has this size."""
    payload = stored - USUAL_HEAD
    size = payload - TAG * -(-payload // SEALED_CHUNK)
    return size if size >= 0 and payload_size(size) == payload else None


def head_size(stanza_length: int) -> int:
    """The bytes before the first chunk, where the further stanza has a body of this length, or is missing with 0."""
    if not stanza_length:
        return USUAL_HEAD
    letters = -(-stanza_length * 4 // 3)
    return USUAL_HEAD + len(_STANZA) + letters + letters // _COLUMNS + 1


# ---- the header


def _base64(data: bytes) -> bytes:
    return b64encode(data).rstrip(b"=")


def _body(data: bytes) -> bytes:
    """The body of a stanza.  Its last line is shorter than the others, and may be empty."""
    text = _base64(data)
    return b"".join(text[start : start + _COLUMNS] + b"\n" for start in range(0, len(text) + 1, _COLUMNS))


def make_head(recipient: bytes, ephemeral: bytes, file_key: bytes, nonce: bytes, stanza: bytes = b"") -> bytes:
    """All bytes of a file before its first chunk.

    :param ephemeral: a private key of X25519 that belongs to this file key alone.
    :param stanza: the body of the further stanza, if there is one.
    """
    drawn = X25519PrivateKey.from_private_bytes(ephemeral)
    share = drawn.public_key().public_bytes_raw()
    shared = drawn.exchange(X25519PublicKey.from_public_bytes(recipient))
    wrapped = encrypt(hkdf(shared, share + recipient, b"age-encryption.org/v1/X25519"), file_key)

    header = b"age-encryption.org/v1\n-> X25519 " + _base64(share) + b"\n" + _body(wrapped)
    if stanza:
        header += _STANZA + _body(stanza)
    header += b"---"
    mac = hmac.digest(hkdf(file_key, b"", b"header"), header, "sha256")
    return header + b" " + _base64(mac) + b"\n" + nonce


def stanza_in(head: bytes) -> bytes:
    """The body of the further stanza in a head that has one.  Nothing is verified.  Raises Inauthentic."""
    try:
        return b64decode(head[_STANZA_AT + len(_STANZA) : _STANZA_AT - USUAL_HEAD] + b"==")
    except ValueError:
        raise Inauthentic from None


# ---- the chunks


@frozen
class Payload:
    """Encrypts and decrypts the chunks of one file whose plaintext has ``size`` bytes, in any order."""

    key: bytes = field(repr=False)
    size: int

    @classmethod
    def of(cls, file_key: bytes, nonce: bytes, size: int) -> Payload:
        return cls(hkdf(file_key, nonce, b"payload"), size)

    def _nonce(self, index: int) -> bytes:
        is_last = index == chunk_count(self.size) - 1
        return index.to_bytes(11) + bytes([is_last])

    def encrypt(self, first: int, plain: bytes) -> Iterator[bytes]:
        """Encrypt whole chunks, of which the first has this index."""
        end = first * CHUNK + len(plain)
        assert end == self.size or (end < self.size and not end % CHUNK), "a part of a chunk would use its nonce up"
        view = memoryview(plain)
        starts = enumerate(range(0, len(plain) or 1, CHUNK), first)
        return (encrypt(self.key, view[start : start + CHUNK], self._nonce(index)) for index, start in starts)

    def decrypt(self, first: int, sealed: bytes) -> list[bytes]:
        """Decrypt whole chunks, of which the first has this index.  Raises Inauthentic."""
        view = memoryview(sealed)
        starts = enumerate(range(0, len(sealed) or 1, SEALED_CHUNK), first)
        return [decrypt(self.key, view[start : start + SEALED_CHUNK], self._nonce(index)) for index, start in starts]


# ---- identities, which are written in Bech32 (BIP 173)


def _checksum(values: list[int]) -> int:
    prefix = IDENTITY_PREFIX.encode()
    state = 1
    for value in [*(each >> 5 for each in prefix), 0, *(each & 31 for each in prefix), *values, *bytes(6)]:
        taps = (tap for bit, tap in enumerate(_GENERATOR) if state >> (25 + bit) & 1)
        state = reduce(xor, taps, (state & 0x1FFFFFF) << 5 ^ value)
    return state ^ 1


def _groups(number: int, count: int) -> list[int]:
    return [number >> 5 * place & 31 for place in reversed(range(count))]


def identity_of(secret: bytes) -> str:
    """A private key of X25519 as `age -d -i` reads it."""
    values = _groups(int.from_bytes(secret) << 4, 52)
    values += _groups(_checksum(values), 6)
    return (IDENTITY_PREFIX + "1" + "".join(BECH32[each] for each in values)).upper()


def secret_in(letters: str) -> bytes | None:
    """The private key in the 58 small letters of BECH32 that end an identity.  None if their checksum is wrong."""
    number = reduce(lambda done, letter: done << 5 | BECH32.index(letter), letters[:52], 0)
    secret = (number >> 4).to_bytes(32)
    return secret if identity_of(secret).endswith(letters.upper()) else None
