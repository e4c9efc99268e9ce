"""The disk key file, and small secrets that are sealed with it.  doc/adr/encryption-at-rest.md gives the reasons.

The file has one key on each line, as 64 hexadecimal digits.  The first key seals.  The others are former keys, which
only open what has not been sealed again yet.  A line that begins with ``#`` is a note.  A sealed secret::

    offset size
       0     1   version, 1
       1     3   magic, "DFK"
       4     8   id of the disk key: the first bytes of the HMAC-SHA256 of "dfs disk key id" with that key
      12    32   salt, random, new each time
      44  n+16   the secret, encrypted with AES-256-GCM

The key of GCM is the HMAC-SHA256 of "dfs seal" and the salt, with the disk key.  It encrypts only once, so the nonce is
zero.  Bytes 0 to 43 and the purpose of the secret are authenticated with it.
"""

import hmac
import re
import shlex
from collections.abc import Callable
from contextlib import closing

from attrs import field, frozen
lazy from Crypto.Cipher import AES  # clients, which mostly have no disk key, start without pycryptodome
lazy from Crypto.Cipher._mode_gcm import GcmMode

from dfs.codec.text import NotText, text_of, without_notes
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk

HEAD = b"\x01DFK"
KEY = 32
ID = 8
SALT = 32
START = len(HEAD) + ID + SALT
TAG = 16
OVERHEAD = START + TAG
MAX_KEYS = 16
MAX_FILE = 64 << 10
NONCE = bytes(12)

WARNING = (
    "The files are encrypted with the key in {path}. If that key is lost, the files are lost. Keep a copy of it away"
    " from this machine."
)


class WrongKey(Exception):
    """The disk key is missing or is not the right one.  The message says what to do."""


def key_id(key: bytes) -> bytes:
    """Derive a key's short id, which identifies it without revealing it."""
    return hmac.digest(key, b"dfs disk key id", "sha256")[:ID]


def is_sealed(content: bytes) -> bool:
    return content.startswith(HEAD)


def sealed_with(sealed: bytes) -> bytes:
    """The id of the disk key that a sealed secret was encrypted with."""
    return sealed[len(HEAD) : len(HEAD) + ID]


def _joined(groups: list[str]) -> list[str]:
    """Join the groups of digits of keys that were typed from paper.  No group reaches into the next key, so a missing
    digit is noticed.
    """
    keys: list[str] = []
    for group in groups:
        if keys and len(keys[-1]) < 2 * KEY:
            keys[-1] += group
        else:
            keys.append(group)
    return keys


def _cipher(key: bytes, head: bytes, purpose: bytes) -> GcmMode:
    """The cipher for one secret, which also authenticates its head and its purpose."""
    cipher = AES.new(hmac.digest(key, b"dfs seal" + head[-SALT:], "sha256"), AES.MODE_GCM, nonce=NONCE)
    cipher.update(head + purpose)
    return cipher


@frozen
class DiskKeys:
    """The keys in the disk key file at ``path``: the current one first, then former ones."""

    path: str
    keys: tuple[bytes, ...] = field(repr=False)

    @classmethod
    def read(cls, disk: IDisk, path: str) -> DiskKeys:
        """Read a disk key file.  Blocks.  Raises WrongKey."""
        try:
            with closing(disk.open(path, writable=False)) as file:
                content = file.pread(MAX_FILE + 1, 0)
        except NotFound:
            raise WrongKey(
                f"the disk key file {path} is missing: put it back, "
                f"or for new disks run `dfs disk-key create {shlex.quote(path)}`"
            ) from None
        except DiskError as error:
            raise WrongKey(f"the disk key file {path} cannot be read: {error.reason}") from error
        try:
            groups = without_notes(text_of(content, has_notes=True)).replace("-", " ").split()
        except NotText as error:
            raise WrongKey(f"{path} is not a disk key file: {error}") from None
        lines = _joined(groups)
        are_keys = all(re.fullmatch("[0-9a-fA-F]{64}", line) for line in lines)
        if not are_keys or not 1 <= len(lines) <= MAX_KEYS or len(content) > MAX_FILE:
            raise WrongKey(f"{path} is not a disk key file: it needs 1 to {MAX_KEYS} keys of 64 hexadecimal digits")
        return cls(path, tuple(bytes.fromhex(line) for line in lines))

    def text(self) -> bytes:
        """Encode the keys as the content of a disk key file."""
        return "".join(f"{key.hex()}\n" for key in self.keys).encode()

    @property
    def current(self) -> bytes:
        """The id of the current key, with which new secrets are sealed."""
        return key_id(self.keys[0])

    def is_current(self, sealed: bytes) -> bool:
        """Whether a secret was sealed with the current key.  If not, it should be sealed again."""
        return sealed_with(sealed) == self.current

    def seal(self, purpose: bytes, secret: bytes, entropy: Callable[[int], bytes]) -> bytes:
        """
        Encrypt a secret under the current disk key.

        :param purpose: what the secret is for; it is needed to open it.
        """
        head = HEAD + self.current + entropy(SALT)
        encrypted, tag = _cipher(self.keys[0], head, purpose).encrypt_and_digest(secret)
        return head + encrypted + tag

    def unseal(self, purpose: bytes, sealed: bytes, what: str = "it") -> bytes:
        """
        Decrypt a sealed secret.  Raises WrongKey.

        :param what: names the secret's file or folder in the message.
        """
        head = sealed[:START]
        wanted = sealed_with(sealed)
        key = next((key for key in self.keys if key_id(key) == wanted), None)
        if key is None:
            raise WrongKey(
                f"{what} is encrypted with the disk key {wanted.hex()}, which is not in {self.path}: give the right"
                " disk key file"
            )
        try:
            return _cipher(key, head, purpose).decrypt_and_verify(sealed[START:-TAG], sealed[START:][-TAG:])
        except ValueError:
            raise WrongKey(f"{what} is damaged: the disk key is right, but does not open it") from None
