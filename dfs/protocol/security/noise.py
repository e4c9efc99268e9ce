"""Noise_NNpsk0_25519_AESGCM_SHA256, as in revision 34 of the Noise specification, whose names are used here.  Pure.

::

    -> psk, e
    <- e, ee

Both sides know a shared key before.  They end with a new key for each direction, which nobody can compute from a
recording even if the shared key leaks later.  The first message can be replayed, so the responder knows that the
initiator is there only when a message under the new keys arrives.

The tests hold this module to the published vector and to the ``noiseprotocol`` package.  That package is not used here
because it limits a message to 65,535 bytes, where a frame has a MiB.
"""

import hashlib
import hmac
import struct
from collections.abc import Iterable

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

NAME = b"Noise_NNpsk0_25519_AESGCM_SHA256"
DH_LENGTH = 32
TAG_LENGTH = 16
_NONCE = struct.Struct(">4xQ")
LAST_NONCE = 2**64 - 1  # reserved for REKEY

REKEY_AFTER = 1 << 16
"""Messages under one key: at most 64 GiB, well within what AES-GCM is safe for (section 11.3)."""


class NotAuthentic(Exception):
    """The message was made with another key, was changed, or is not the next one."""


class CipherState:
    """
    The Noise cipher for one direction of a connection (section 5.1).  Every message takes its nonce from ``_nonces``,
    which gives none twice.
    """

    def __init__(self, key: bytes) -> None:
        self._begin(key, 0)

    def _begin(self, key: bytes, first: int) -> None:
        self._key = key
        self._aead = AESGCM(key)
        self._end = first + REKEY_AFTER
        assert self._end <= LAST_NONCE
        self._nonces = map(_NONCE.pack, range(first, self._end))

    def _rekey(self) -> bytes:
        """Switch to the next key, and return the first nonce under it."""
        self._begin(self._aead.encrypt(_NONCE.pack(LAST_NONCE), bytes(32), b"")[:32], self._end)
        return next(self._nonces)

    def encrypt(self, plaintext: bytes, associated: bytes = b"") -> bytes:
        nonce = next(self._nonces, None) or self._rekey()
        return self._aead.encrypt(nonce, plaintext, associated)

    def decrypt(self, message: bytes, associated: bytes = b"") -> bytes:
        """Decrypt and authenticate a message.  Raises NotAuthentic; the state is of no use after that."""
        nonce = next(self._nonces, None) or self._rekey()
        try:
            return self._aead.decrypt(nonce, message, associated)
        except InvalidTag:
            raise NotAuthentic from None

    def encrypt_into(self, pieces: Iterable[bytes | memoryview], message: memoryview) -> None:
        """Encrypt the pieces into ``message`` without a copy.  It is TAG_LENGTH longer than they are together."""
        nonce = next(self._nonces, None) or self._rekey()
        encryptor = Cipher(algorithms.AES(self._key), modes.GCM(nonce)).encryptor()
        for piece in pieces:
            message = message[encryptor.update_into(piece, message) :]
        encryptor.finalize()
        message[:] = encryptor.tag

    def decrypt_into(self, message: memoryview, output: memoryview) -> memoryview:
        """Decrypt a message into ``output`` without a copy, and return the plaintext.  ``output`` is as long as the
        message.
        """
        nonce = next(self._nonces, None) or self._rekey()
        text = message[:-TAG_LENGTH]
        tag = bytes(message[-TAG_LENGTH:])
        decryptor = Cipher(algorithms.AES(self._key), modes.GCM(nonce, tag)).decryptor()
        decryptor.update_into(text, output)
        try:
            decryptor.finalize()
        except InvalidTag:
            raise NotAuthentic from None
        return output[: len(text)]


class HandshakeState:
    """
    One side of a Noise handshake (sections 5.2, 5.3 and 9).  The initiator writes and then reads, the responder reads
    and then writes.

    :param ephemeral: DH_LENGTH unguessable bytes, never used again.
    """

    def __init__(self, initiator: bool, psk: bytes, prologue: bytes, ephemeral: bytes) -> None:
        self._initiator = initiator
        self._ephemeral = X25519PrivateKey.from_private_bytes(ephemeral)
        self._remote = b""
        self.hash = self._chaining_key = NAME  # it has just the length of a hash
        self._mix_hash(prologue)
        self._chaining_key, mixed, self._key = self._hkdf(psk, 3)
        self._mix_hash(mixed)

    def write_message(self, payload: bytes = b"") -> bytes:
        """Build this side's handshake message.  Raises NotAuthentic."""
        public = self._ephemeral.public_key().public_bytes_raw()
        self._mix_ephemeral(public, is_second=not self._initiator)
        ciphertext = CipherState(self._key).encrypt(payload, self.hash)
        self._mix_hash(ciphertext)
        return public + ciphertext

    def read_message(self, message: bytes) -> bytes:
        """Process the peer's handshake message, and return its payload.  Raises NotAuthentic."""
        self._remote = message[:DH_LENGTH]
        ciphertext = message[DH_LENGTH:]
        self._mix_ephemeral(self._remote, is_second=self._initiator)
        payload = CipherState(self._key).decrypt(ciphertext, self.hash)
        self._mix_hash(ciphertext)
        return payload

    def split(self) -> tuple[CipherState, CipherState]:
        """The ciphers for sending and for receiving.  Call it once, after both messages, and drop this object."""
        first, second = map(CipherState, self._hkdf(b"", 2))
        return (first, second) if self._initiator else (second, first)

    def _mix_ephemeral(self, public: bytes, is_second: bool) -> None:
        """Mix an ephemeral public key into the state: Noise's token ``e``, and in the second message also ``ee``."""
        self._mix_hash(public)
        self._mix_key(public)
        if is_second:
            try:
                self._mix_key(self._ephemeral.exchange(X25519PublicKey.from_public_bytes(self._remote)))
            except ValueError:  # too short, or of low order
                raise NotAuthentic from None

    def _mix_hash(self, data: bytes) -> None:
        self.hash = hashlib.sha256(self.hash + data).digest()

    def _mix_key(self, material: bytes) -> None:
        self._chaining_key, self._key = self._hkdf(material, 2)

    def _hkdf(self, material: bytes, count: int) -> list[bytes]:
        key = hmac.digest(self._chaining_key, material, "sha256")
        outputs = [b""]
        for number in range(1, count + 1):
            outputs.append(hmac.digest(key, outputs[-1] + bytes([number]), "sha256"))
        return outputs[1:]
