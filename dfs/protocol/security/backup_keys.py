"""The backup key, under which a whole mirror keeps the users and their secrets at its target.  The key of an encrypted
mirror's files follows from it (mirror_keys.py).

It is a private key of X25519.  The cluster has only the public key, so neither the cluster's disks nor the mirror's
process can open the users.  dfs never shows the public key, and it goes into each derived key.  So whoever can only
write to the target cannot make up users either.  An encrypted mirror does not rely on that, because `age-keygen -y`
prints the public key: there the users lie within the encrypted state.

======  =====  ======================================================================
offset  bytes  meaning
======  =====  ======================================================================
0       1      version, 1
1       8      id of the key: an HMAC under the public key
9       32     a public key of X25519 that was drawn for this one use
41             SavedUsers under AES-256-GCM, with bytes 0 to 40 as associated data
======  =====  ======================================================================

The key of AES is HKDF-SHA256 of the shared secret, with both public keys as its info.  It is used once, so the nonce
is zero.
"""

import base64
import hashlib
import hmac
import re
from collections.abc import Callable
from typing import Annotated, Any

from attrs import field, frozen
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
lazy from Crypto.Cipher import AES

from dfs.codec.compile import Codec, Malformed, UnknownVersion
from dfs.codec.fields import AtMost
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages.notify import ALL_TARGETS, NotifyTarget
from dfs.protocol.messages.permits import MAX_NAMED_POLICIES, NamedPolicy
from dfs.protocol.messages.saved_users import SavedKey
from dfs.protocol.messages.sign_on import MAX_PROVIDERS, Registration
from dfs.protocol.messages.users import MAX_GROUPS, MAX_KEYS, MAX_USERS, Group, User, UserTerms
from dfs.protocol.security import age
from dfs.protocol.security.mirror_keys import MirrorKey


@record
class SavedAccount:
    """A user and their unrevoked keys, as a backup holds them."""

    user: User
    terms: UserTerms
    keys: Annotated[tuple[SavedKey, ...], AtMost(MAX_KEYS)]


@record
class SavedUsers:
    """The users, groups, policies and all other secrets of the tables, as a backup holds them.  It leaves the cluster
    only sealed.
    """

    accounts: Annotated[tuple[SavedAccount, ...], AtMost(MAX_USERS + 1)]
    groups: Annotated[tuple[Group, ...], AtMost(MAX_GROUPS)]
    policies: Annotated[tuple[NamedPolicy, ...], AtMost(MAX_NAMED_POLICIES)]
    providers: Annotated[tuple[Registration, ...], AtMost(MAX_PROVIDERS)]
    targets: Annotated[tuple[NotifyTarget, ...], AtMost(ALL_TARGETS)]


KEY_LENGTH = 32
SAVED_USERS = Codec(SavedUsers, version=1)

_VERSION = b"\x01"
_ID_END = 9
_HEAD_END = _ID_END + KEY_LENGTH
_NONCE = bytes(12)
_TYPED = re.compile("(?<=backup[1l]:)[a-z0-8]{56}")
_LOOKALIKES = str.maketrans("018", "olb")  # base 32 has none of these digits
_TYPED_IDENTITY = re.compile("(?<=agesecretkey[1li])[a-z0-9]{58}")
_IDENTITY_LOOKALIKES = str.maketrans("o1ib", "0ll8")  # Bech32 has none of the first
_TAG_LENGTH = 16


@frozen
class BackupKey:
    """The private key that decrypts a backup.  The owner keeps it outside the cluster.

    :ivar is_for_encryption: it is written as an identity of `age`, as every new key is.  It accepts a plain backup only
        if that was made with :attr:`for_plain`, because whoever writes to a target could put a plain one there.
    """

    secret: bytes = field(repr=False)
    is_for_encryption: bool = False

    def line(self) -> str:
        """The key as one line.  It ends in a checksum, which finds a line that was mistyped."""
        if self.is_for_encryption:
            return age.identity_of(self.secret)
        checksum = hashlib.sha256(self.secret).digest()[:3]
        return "backup1:" + base64.b32encode(self.secret + checksum).decode().lower()

    @classmethod
    def parse(cls, line: str) -> BackupKey:
        """Find what :meth:`line` gave in a text.  Raises BadRequest, which does not repeat the text.

        The key may have been typed from paper: between notes, in capitals, in groups, on several lines, and with digits
        for the letters that look like them.  Its checksum makes it safe to accept all that.
        """
        keys = set()
        text = re.sub(r"[\s-]", "", line).lower()
        for typed in _TYPED.findall(text):
            letters = typed.translate(_LOOKALIKES)
            key = cls(base64.b32decode(letters.upper())[:KEY_LENGTH])
            if key.line().endswith(letters):
                keys.add(key)
        for typed in _TYPED_IDENTITY.findall(text):
            if secret := age.secret_in(typed.translate(_IDENTITY_LOOKALIKES)):
                keys.discard(cls(secret))
                keys.add(cls(secret, is_for_encryption=True))

        if len(keys) > 1:
            raise BadRequest("this holds several backup keys", "give only the key of this backup")
        if keys:
            return keys.pop()
        hint = "give the whole line that begins with backup1: or AGE-SECRET-KEY-1"
        raise BadRequest("this holds no backup key, or a mistyped one", hint)

    @property
    def public_key(self) -> bytes:
        return X25519PrivateKey.from_private_bytes(self.secret).public_key().public_bytes_raw()

    @property
    def for_plain(self) -> BackupKey:
        """The key for the users of a backup that is not encrypted.  Its public key does not follow from that of `age`,
        so only a mirror that the owner has set up with this key can name it.
        """
        return BackupKey(age.hkdf(self.secret, b"", b"dfs plain backup 1")) if self.is_for_encryption else self

    def fits(self, sealed: bytes) -> bool:
        """Whether these users were sealed for this key."""
        return key_id_in(sealed) == self.id

    @property
    def id(self) -> bytes:
        return key_id_of(self.public_key)

    @property
    def ids(self) -> set[bytes]:
        """The ids that its backups have: the encrypted ones, and the plain ones."""
        return {self.id, self.for_plain.id}

    @property
    def mirror_key(self) -> MirrorKey:
        return MirrorKey(age.hkdf(self.secret, b"", b"dfs mirror key 1"), self.public_key)

    def open(self, sealed: bytes) -> SavedUsers:
        """Decrypt the users.  Raises PermissionDenied for a wrong key, and BadRequest for other bytes."""
        newer = BadRequest("the users in this backup were saved by a newer dfs", "upgrade dfs on this machine")
        if sealed[:1] > _VERSION:
            raise newer
        if not self.fits(sealed):
            if self.is_for_encryption:
                return self.for_plain.open(sealed)
            hint = "give the key that `dfs mirror add --all` saved, or leave it out to restore only the files"
            raise PermissionDenied("this backup was made with another backup key", hint)

        head = sealed[:_HEAD_END]
        try:
            drawn = X25519PublicKey.from_public_bytes(head[_ID_END:])
            shared = X25519PrivateKey.from_private_bytes(self.secret).exchange(drawn)
            cipher = _cipher(shared, head, self.public_key)
            return SAVED_USERS.decode(cipher.decrypt_and_verify(sealed[_HEAD_END:-_TAG_LENGTH], sealed[-_TAG_LENGTH:]))
        except UnknownVersion:
            raise newer from None
        except Malformed, ValueError:
            hint = "take an earlier copy with --at, or leave the key out to restore only the files"
            raise BadRequest("the users in this backup are damaged, or someone has changed them", hint) from None


def chosen_key(line: str, entropy: Callable[[int], bytes]) -> BackupKey:
    """The key for a new mirror: the one in ``line``, or without that a new one.  Raises BadRequest."""
    return BackupKey.parse(line) if line else BackupKey(entropy(KEY_LENGTH), is_for_encryption=True)


def seal(plain: bytes, public_key: bytes, entropy: bytes) -> bytes:
    """Encrypt the bytes of SavedUsers.  Raises ValueError for a key that is none.

    :param entropy: KEY_LENGTH random bytes.
    """
    drawn = X25519PrivateKey.from_private_bytes(entropy)
    head = _VERSION + key_id_of(public_key) + drawn.public_key().public_bytes_raw()
    shared = drawn.exchange(X25519PublicKey.from_public_bytes(public_key))
    return b"".join([head, *_cipher(shared, head, public_key).encrypt_and_digest(plain)])


def digest_of(plain: bytes, public_key: bytes) -> bytes:
    """A digest that shows whether the users have changed.  Without the key, no guess can be checked against it."""
    return hmac.digest(public_key, b"dfs backup digest 1" + plain, "sha256")


def key_id_in(sealed: bytes) -> bytes:
    """The id of the key for which these users were sealed."""
    return sealed[1:_ID_END]


def key_id_of(public_key: bytes) -> bytes:
    """The id of the backup key that has this public key.  The public key does not follow from it."""
    return hmac.digest(public_key, b"dfs backup key id 1", "sha256")[: _ID_END - 1]


def _cipher(shared: bytes, head: bytes, public_key: bytes) -> Any:
    """AES-GCM for one use, which has been given the head as its associated data."""
    cipher = AES.new(age.hkdf(shared, b"", b"dfs backup 1" + head + public_key), AES.MODE_GCM, nonce=_NONCE)
    cipher.update(head)
    return cipher
