"""The *mirror key*, under which an encrypted mirror writes and reads its copy.  Pure.

It follows from the backup key, but not the other way round, and the cluster keeps it.  Whoever has only the public key
can make a file that `age` opens, but none that dfs accepts: each file's keys are derived from the mirror key.

A *salt* of 16 bytes chooses those keys, and is the file's nonce too.  It is an HMAC of random bytes and of all that the
keys will encrypt.  So other bytes get other keys, even if the random bytes are used again, as a resumed upload does.
doc/adr/encrypted-backups.md has the whole format.
"""

import hmac

from attrs import field, frozen

from dfs.protocol.security import age

SECRET_LENGTH = 32
SEED_LENGTH = 16


@frozen
class FileKeys:
    """The keys of one file of age."""

    recipient: bytes
    salt: bytes
    file_key: bytes = field(repr=False)
    ephemeral: bytes = field(repr=False)

    def head(self, stanza: bytes = b"") -> bytes:
        return age.make_head(self.recipient, self.ephemeral, self.file_key, self.salt, stanza)

    def payload(self, size: int) -> age.Payload:
        return age.Payload.of(self.file_key, self.salt, size)


@frozen
class MirrorKey:
    """
    :ivar recipient: the public key of the backup key.
    """

    secret: bytes = field(repr=False)
    recipient: bytes = field(repr=False)

    @classmethod
    def decode(cls, data: bytes) -> MirrorKey:
        return cls(data[:SECRET_LENGTH], data[SECRET_LENGTH:])

    def encode(self) -> bytes:
        return self.secret + self.recipient

    @property
    def id(self) -> str:
        """Tells keys apart.  It is not secret."""
        return self.mac("id")[:8].hex()

    def mac(self, purpose: str, *parts: bytes) -> bytes:
        """HMAC-SHA256 of a purpose and some parts, each after its length."""
        fields = (f"dfs mirror {purpose} 1".encode(), *parts)
        return hmac.digest(self.secret, b"".join(len(each).to_bytes(8) + each for each in fields), "sha256")

    def salt(self, seed: bytes, *contents: bytes) -> bytes:
        """The salt for keys that will encrypt nothing but what ``contents`` decide."""
        return self.mac("salt", seed, *contents)[: age.NONCE_LENGTH]

    def derive(self, purpose: str, salt: bytes, place: str = "", length: int = 32) -> bytes:
        return age.hkdf(self.secret, salt, f"dfs mirror {purpose} 1\0{place}".encode(), length)

    def file_keys(self, purpose: str, salt: bytes, place: str) -> FileKeys:
        """The keys of the file that lies at this place of a copy."""
        keys = self.derive(purpose, salt, place, age.FILE_KEY_LENGTH + 32)
        return FileKeys(self.recipient, salt, keys[: age.FILE_KEY_LENGTH], keys[age.FILE_KEY_LENGTH :])

    def encrypt_state(self, place: str, plain: bytes, seed: bytes) -> bytes:
        """Make a file of age out of a mirror's state."""
        keys = self.file_keys("state", self.salt(seed, place.encode(), plain), place)
        return b"".join([keys.head(), *keys.payload(len(plain)).encrypt(0, plain)])

    def decrypt_state(self, place: str, data: bytes) -> bytes:
        """Open what :meth:`encrypt_state` gave for this place.  Raises Inauthentic."""
        head = data[: age.USUAL_HEAD]
        keys = self.file_keys("state", head[-age.NONCE_LENGTH :], place)
        size = age.plain_size(len(data))
        if size is None or not hmac.compare_digest(head, keys.head()):
            raise age.Inauthentic
        return b"".join(keys.payload(size).decrypt(0, data[age.USUAL_HEAD :]))
