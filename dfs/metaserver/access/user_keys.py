"""Access keys: finds the owner of a key, and encrypts and decrypts its secret.

A hash of a secret would not do, since Hello and S3's signatures need the secret itself.  So the tables and the log hold
it sealed: XOR an HMAC of the key's number under a key derived from the cluster's.  Numbers are random and 64 bits long,
so no pad is used twice.  A copy of a metadata folder lets nobody log in.  The secrets of a mirror's target are sealed
in the same way, each time under a new number, and so are the targets of notifications.
"""

import hashlib
import hmac
import struct

from attrs import evolve

from dfs.codec.compile import Codec
from dfs.metaserver.apply.commands import ResealNotifyTarget
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables.records import KeyRecord, SealedSecrets
from dfs.protocol.errors import NotReady, PermissionDenied
from dfs.protocol.messages import Done
from dfs.protocol.messages.mirror_targets import MAX_TARGET_SECRET, TargetSecrets
from dfs.protocol.messages.notify import NotifyTarget
from dfs.protocol.messages.users import ADMIN, MAX_CHOSEN, ChosenKey, KeyInfo, KeySettings, User
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.logins import FIRST_USER_KEY, Login, access_key_id, admin_login, is_chosen, key_number

ROOT = Principal(ADMIN)
TARGET_SECRETS = Codec(TargetSecrets, 1)
SEALED_TARGET_LENGTH = 2 * MAX_TARGET_SECRET + 32
NOTIFY_TARGET = Codec(NotifyTarget, 1)
NOTIFY_HEADER = struct.Struct(">IQ")  # the number of the cluster key, and that of the pad
NOTIFY_BLOCK = 256  # a sealed target is padded to a multiple of it


def seal_of(stored: NotifyTarget) -> int | None:
    """The number of the cluster key that opens a stored target of notifications, or None if it is not sealed."""
    return NOTIFY_HEADER.unpack_from(stored.sealed)[0] if stored.sealed else None


class UserKeys:
    """Looks up access keys and their secrets.  It answers from this member's memory, which may lag behind the log."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._ring = services.keys

    def find(self, number: int | None) -> User | None:
        """The user who owns the key of this number, or None."""
        if number is None or number < FIRST_USER_KEY:
            return ADMIN if number in self._ring.secrets else None
        found = self._services.machine.accounts.by_key.get(number)
        return None if found is None else found[0]

    def owner(self, number: int) -> Principal:
        """The user of a key, limited to the key's rights.  Raises PermissionDenied."""
        accounts = self._services.machine.accounts
        if number < FIRST_USER_KEY and number in self._ring.secrets:
            return ROOT
        found = accounts.by_key.get(number)
        end_ms = 0 if found is None else found[1].info.expires_ms
        has_expired = end_ms and end_ms <= self._services.wall_ms()
        if found is None or has_expired:
            raise PermissionDenied(
                f"permission denied: the key {access_key_id(number)} was revoked, has expired or is not known",
                "get a new one from an admin (`dfs user key NAME`), or run `dfs login --key-file FILE`",
            )
        return accounts.holder(number)

    def login(self, number: int) -> Login:
        """The login for a key number, with its secret.  Raises PermissionDenied."""
        user = self.owner(number)
        cluster = self._services.config.cluster_id
        found = self._services.machine.accounts.by_key.get(number)
        if found is None:
            return admin_login(self._ring.ring.encode(), number)
        return Login(cluster, user.name, number, self.unseal(found[1]))

    def s3_secret(self, access_key: str, even_disabled: bool = False) -> tuple[int, str]:
        """The key number and the S3 secret for an access key id.  Raises PermissionDenied."""
        if not is_chosen(access_key):
            return key_number(access_key), self.login(key_number(access_key)).secret_access_key
        if (key := self._services.machine.accounts.by_chosen.get(access_key)) is None:
            raise PermissionDenied(f"permission denied: the key {access_key} was revoked, has expired or is not known")
        if not even_disabled:
            self.owner(key.info.number)
        return key.info.number, self.unseal_chosen(key).decode(errors="replace")

    def new(self, lifetime_ms: int, chosen: ChosenKey | None, settings: KeySettings) -> KeyRecord:
        entropy = self._services.runtime.entropy
        now_ms = self._services.wall_ms()
        number = int.from_bytes(entropy(8)) | FIRST_USER_KEY
        expires_ms = now_ms + lifetime_ms if lifetime_ms else settings.expires_ms
        info = KeyInfo(number, now_ms, expires_ms, chosen.access_key if chosen else "", settings.terms)
        return self.seal(info, entropy(32), chosen.secret if chosen else b"")

    def resealed(self, key: KeyRecord) -> KeyRecord:
        """The key sealed under the current cluster key.  The same object is returned if it already is."""
        if key.sealed_by >= self._ring.current:
            return key
        return evolve(self.seal(key.info, self.unseal(key), self.unseal_chosen(key)), made_by=key.made_by)

    def unseal(self, key: KeyRecord) -> bytes:
        return self._xor(key.sealed, key.info.number, key.sealed_by)

    def unseal_chosen(self, key: KeyRecord) -> bytes:
        return self._xor(key.sealed_chosen, key.info.number, key.sealed_by, is_chosen=True).rstrip(b"\0")

    def seal(self, info: KeyInfo, secret: bytes, chosen: bytes) -> KeyRecord:
        """Build the record of a key, with its secrets encrypted under the current cluster key."""
        present = self._ring.current
        padded = chosen and chosen.ljust(MAX_CHOSEN, b"\0")  # its length is secret too
        sealed_chosen = self._xor(padded, info.number, present, is_chosen=True)
        return KeyRecord(info, present, self._xor(secret, info.number, present), sealed_chosen)

    def seal_target(self, secrets: TargetSecrets) -> SealedSecrets:
        """Encrypt the secrets of a mirror's target under the current cluster key.  They are padded to one length."""
        number = int.from_bytes(self._services.runtime.entropy(8))
        padded = (TARGET_SECRETS.encode(secrets) + b"\x01").ljust(SEALED_TARGET_LENGTH, b"\0")
        return SealedSecrets(number, self._ring.current, self._xor(padded, number, self._ring.current, is_chosen=True))

    def unseal_target(self, secrets: SealedSecrets) -> TargetSecrets:
        padded = self._xor(secrets.sealed, secrets.number, secrets.sealed_by, is_chosen=True)
        return TARGET_SECRETS.decode(padded.rstrip(b"\0")[:-1])

    def seal_notify_target(self, target: NotifyTarget) -> NotifyTarget:
        """The stored form of a target of notifications: its URL or command and its token are encrypted.

        The number of the pad is an HMAC of the target, as in SIV.  So equal targets have equal stored forms under one
        cluster key, and the log's rule can compare them without that key.
        """
        present = self._ring.current
        plain = NOTIFY_TARGET.encode(evolve(target, sealed=b"")) + b"\x01"
        padded = plain + bytes(-len(plain) % NOTIFY_BLOCK)
        number = int.from_bytes(hmac.digest(self._ring.secrets[present], b"dfs notify target 1" + plain, "sha256")[:8])
        sealed = NOTIFY_HEADER.pack(present, number) + self._xor(padded, number, present, is_chosen=True)
        return evolve(target, text="", token=b"", sealed=sealed)

    def unseal_notify_target(self, stored: NotifyTarget) -> NotifyTarget:
        """The target of this stored form.  One that was stored before level 10 is not sealed."""
        if not stored.sealed:
            return stored
        cluster_key, number = NOTIFY_HEADER.unpack_from(stored.sealed)
        padded = self._xor(stored.sealed[NOTIFY_HEADER.size :], number, cluster_key, is_chosen=True)
        return NOTIFY_TARGET.decode(padded.rstrip(b"\0")[:-1])

    def _xor(self, data: bytes, number: int, cluster_key: int, is_chosen: bool = False) -> bytes:
        if cluster_key not in self._ring.secrets:
            raise NotReady(f"{self._services.config.node} does not have cluster key {cluster_key}")
        purpose = b"dfs chosen key 1" if is_chosen else b"dfs user key 1"
        pad = hmac.digest(self._ring.secrets[cluster_key], purpose + number.to_bytes(8), "sha256")
        if is_chosen:
            pad = hashlib.shake_256(pad).digest(len(data))
        return bytes(a ^ b for a, b in zip(data, pad, strict=True))


async def reseal_notify_targets(leader: Leader) -> None:
    """Seal each target of notifications that is stored in the clear, or under a former cluster key."""
    services = leader.services
    keys = UserKeys(services)
    for former in services.machine.accounts.notify_targets:
        seal = seal_of(former)
        if (seal is None or seal < services.keys.current) and leader.active:
            target = keys.seal_notify_target(keys.unseal_notify_target(former))
            await services.database.propose(ResealNotifyTarget(former, target), Done)
