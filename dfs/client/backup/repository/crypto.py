"""restic's encryption: AES-256 in counter mode, with a Poly1305-AES tag.  Pure.

======  ======  ==========================================
offset  length  sealed bytes
======  ======  ==========================================
0       16      the nonce, which is also the first counter
16      n       the ciphertext
16 + n  16      the tag of the ciphertext
======  ======  ==========================================

A *key file* is JSON.  It holds the master key, sealed under a key that scrypt makes of the password.
"""

import hashlib
import json
from base64 import b64decode, b64encode
from collections.abc import Callable
from compression import zstd
from typing import Any

from attrs import field, frozen
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

KEY_LENGTH = 64
NONCE_LENGTH = 16
TAG_LENGTH = 16
OVERHEAD = NONCE_LENGTH + TAG_LENGTH

SCRYPT = frozendict(N=1 << 12, r=8, p=1)
"""The password is a random key, which nobody can guess.  So the derivation may be cheap."""

MAX_SCRYPT_MEMORY = 256 << 20
COMPRESSED = b"\x02"  # begins a document that is compressed; any other begins with its JSON


class Inauthentic(ValueError):
    """The bytes were sealed under another key, or have changed since."""


@frozen
class MasterKey:
    """The key of a repository: 32 bytes for the cipher, then ``k`` and ``r`` of Poly1305-AES with 16 bytes each."""

    secret: bytes = field(repr=False)

    @classmethod
    def decode(cls, data: bytes) -> MasterKey:
        if len(data) != KEY_LENGTH:
            raise ValueError(f"a master key has {KEY_LENGTH} bytes")
        return cls(data)

    def encode(self) -> bytes:
        return self.secret

    def seal(self, nonce: bytes, plain: bytes | memoryview) -> bytes:
        """Encrypt under a nonce that is random, and never used again."""
        return Ciphers(self).seal(nonce, plain)

    def unseal(self, sealed: bytes | memoryview) -> bytes:
        """Raises Inauthentic."""
        return Ciphers(self).unseal(sealed)

    def seal_document(self, nonce: bytes, document: object) -> bytes:
        """The file of an index, a snapshot or a lock."""
        return self.seal(nonce, COMPRESSED + zstd.compress(json.dumps(document, separators=(",", ":")).encode()))

    def unseal_document(self, sealed: bytes) -> Any:
        """The JSON of such a file, or of the config.  Raises Inauthentic."""
        plain = self.unseal(sealed)
        return json.loads(zstd.decompress(plain[1:]) if plain.startswith(COMPRESSED) else plain)


class Ciphers:
    """Seals and unseals many messages under one key, on one thread.  Setting AES up takes as long as encrypting a small
    file.
    """

    def __init__(self, key: MasterKey) -> None:
        self._stream = Cipher(algorithms.AES(key.secret[:32]), modes.CTR(bytes(NONCE_LENGTH))).encryptor()
        self._masks = Cipher(algorithms.AES(key.secret[32:48]), modes.CTR(bytes(NONCE_LENGTH))).encryptor()
        self._r = key.secret[48:]

    def seal(self, nonce: bytes, plain: bytes | memoryview) -> bytes:
        """Encrypt under a nonce that is random, and never used again."""
        hidden = self._crypt(nonce, plain)
        return b"".join((nonce, hidden, Poly1305.generate_tag(self._one_time_key(nonce), hidden)))

    def unseal(self, sealed: bytes | memoryview) -> bytes:
        """Raises Inauthentic."""
        if len(sealed) < OVERHEAD:
            raise Inauthentic
        view = memoryview(sealed)
        nonce = bytes(view[:NONCE_LENGTH])
        hidden = view[NONCE_LENGTH:-TAG_LENGTH]
        try:
            Poly1305.verify_tag(self._one_time_key(nonce), hidden, bytes(view[-TAG_LENGTH:]))
        except InvalidSignature:
            raise Inauthentic from None
        return self._crypt(nonce, hidden)

    def _crypt(self, nonce: bytes, data: bytes | memoryview) -> bytes:
        self._stream.reset_nonce(nonce)
        return self._stream.update(data)

    def _one_time_key(self, nonce: bytes) -> bytes:
        # The first block of the counter mode's stream is the AES of the nonce.
        self._masks.reset_nonce(nonce)
        return self._r + self._masks.update(bytes(NONCE_LENGTH))


def make_key_file(key: MasterKey, password: str, entropy: Callable[[int], bytes]) -> bytes:
    """The key file by which restic opens a repository with this password.  It blocks."""
    salt = entropy(64)
    secret = key.secret
    inner = {"mac": {"k": _text(secret[32:48]), "r": _text(secret[48:])}, "encrypt": _text(secret[:32])}
    sealed = _of_password(password, salt, SCRYPT).seal(entropy(NONCE_LENGTH), json.dumps(inner).encode())
    outer = {
        "username": "dfs",
        "hostname": "dfs",
        "kdf": "scrypt",
        **SCRYPT,
        "salt": _text(salt),
        "data": _text(sealed),
    }
    return json.dumps(outer).encode()


def open_key_file(content: bytes, password: str) -> MasterKey | None:
    """The master key in a key file.  None if the password is another, or the file is damaged.  It blocks."""
    try:
        outer = json.loads(content)
        inner = json.loads(_of_password(password, b64decode(outer["salt"]), outer).unseal(b64decode(outer["data"])))
        return MasterKey.decode(b"".join(map(b64decode, (inner["encrypt"], inner["mac"]["k"], inner["mac"]["r"]))))
    except ValueError, LookupError, TypeError:
        return None


def _of_password(password: str, salt: bytes, cost: Any) -> MasterKey:
    n, r, p = cost["N"], cost["r"], cost["p"]
    secret = hashlib.scrypt(password.encode(), salt=salt, n=n, r=r, p=p, maxmem=MAX_SCRYPT_MEMORY, dklen=KEY_LENGTH)
    return MasterKey(secret)


def _text(data: bytes) -> str:
    return b64encode(data).decode()
