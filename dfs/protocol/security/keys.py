"""The cluster key, and the MACs that are made with it: grants, receipts and removal orders.

Everything stands on a 32-byte key that all nodes of a cluster share and no client has; during a rotation they hold
several (dfs.protocol.security.ring).  It never signs anything itself: HKDF-SHA256 (RFC 5869) derives a key
for each use, so no MAC made for one use is valid for another.

derived key   salt                                     context
node key      cluster id                               ``dfs node 1``
ticket key    cluster id                               ``dfs ticket 1``
read key      cluster id                               ``dfs read 1``
grant key     cluster id                               ``dfs grant 1``
removal key   cluster id                               ``dfs removal 1``
receipt key   cluster id                               ``dfs receipt 1``

MACs are HMAC-SHA256 and are compared in constant time.
"""

import hashlib
import hmac
import struct
from collections.abc import Callable
from functools import cached_property

from attrs import evolve, frozen
lazy from Crypto.Hash import SHA256  # clients, which have no cluster key, start without pycryptodome
lazy from Crypto.Protocol.KDF import HKDF

from dfs.codec.compile import Codec
from dfs.codec.fields import U8, U32
from dfs.codec.record import record
from dfs.codec.text import text_of, without_notes
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import Forbidden, NotReady
from dfs.protocol.messages.chunks import WrittenShard
from dfs.protocol.messages.keys import MAX_RING_LENGTH, Claim, ClaimKind
from dfs.protocol.messages.removal import Removal
from dfs.protocol.security.credentials import Credential, bound
from dfs.protocol.security.partial_grants import PARTIAL, RANGE_LENGTH, GrantedRange
from dfs.protocol.security.ring import Ring
from dfs.protocol.values import KEY_LENGTH, FileId, Generation, Grant, GrantKind, ReadGrant, Sha256, Targets

MAC_LENGTH = 32
_HALF_MAC = MAC_LENGTH // 2
_NO_MAC = bytes(MAC_LENGTH)
_GRANT = Codec(Grant)
_REMOVAL = Codec(Removal)
_CLAIM = Codec(Claim)
_READ = struct.Struct(">16sQQ")
_GRANTS = b"dfs grant 1"
_READS = b"dfs read 1"
_REMOVALS = b"dfs removal 1"
_RECEIPTS = b"dfs receipt 1"


def _hkdf(key: bytes, salt: bytes, context: bytes, count: int) -> list[bytes]:
    """Derive ``count`` keys by HKDF-SHA256."""
    derived = HKDF(key, KEY_LENGTH, salt, SHA256, count, context)
    return [derived] if isinstance(derived, bytes) else list(derived)


def _mac(key: bytes, data: bytes) -> bytes:
    return hmac.digest(key, data, "sha256")


# ---- the key file --------------------------------------------------------------------------------


def new_cluster_key(entropy: Callable[[int], bytes]) -> bytes:
    """A new cluster key, of unguessable bytes."""
    return entropy(KEY_LENGTH)


def key_file_text(key: bytes) -> bytes:
    return key.hex().encode("ascii") + b"\n"


def write_key_file(disk: IDisk, path: str, key: bytes) -> None:
    """Store the key as one line of hex in a new file that only its owner reads (the disk makes files with mode 0600).
    Durable on return; an existing file is never replaced (dfs.disk.errors.Exists), and what was
    not written whole is taken away."""
    _write_new(disk, path, key_file_text(key))
    disk.sync_folder(path.rpartition("/")[0] or "/")


def replace_file(
    disk: IDisk, path: str, content: bytes, prepare: Callable[[str], None] = lambda new: None, suffix: str = ".new"
) -> None:
    """
    Replace a key file atomically: after a crash it has the old content or the new.

    :param prepare: is given the path of the new file before that takes the name.
    :param suffix: of the new file until then.  Two programs that replace one file need different ones.
    """
    new = path + suffix
    if disk.exists(new):
        disk.unlink(new)
    _write_new(disk, new, content)
    try:
        prepare(new)
    except Exception:
        disk.unlink(new)
        raise
    disk.rename(new, path)
    disk.sync_folder(path.rpartition("/")[0] or "/")


def _write_new(disk: IDisk, path: str, content: bytes) -> None:
    file = disk.open(path, create=True, exclusive=True)
    try:
        file.pwrite([content], 0)
        file.sync()
    except DiskError:
        disk.unlink(path)
        raise
    finally:
        file.close()


def read_key_file(disk: IDisk, path: str) -> bytes:
    """Read the cluster key, or the encoded ring of keys, from a key file.  Raises Forbidden when the file does not hold
    one, dfs.disk.errors when it cannot be read.
    """
    file = disk.open(path, writable=False)
    try:
        text = file.pread(8 * MAX_RING_LENGTH, 0)
    finally:
        file.close()
    try:
        key = bytes.fromhex(without_notes(text_of(text, has_notes=True)))
        Ring.decode(key)
    except ValueError, Forbidden:
        hint = "copy the key file of a running node there, as UTF-8 and with mode 0600"
        raise Forbidden(f"{path} holds no cluster key", hint) from None
    return key


def same_mac(shown: bytes, expected: bytes) -> bool:
    """Compare in constant time."""
    return hmac.compare_digest(shown, expected)


# ---- grants --------------------------------------------------------------------------------------


@frozen
class Spread:
    """The targets of a chunk and its write quorum, which a grant to write covers with its MAC.  A client carries them
    from the metadata to the primary.  If they were unsigned, it could send a chunk server, with its proofs, to any
    address.
    """

    targets: Targets = ()
    quorum: U8 = 0

    @cached_property
    def digest(self) -> bytes:
        """The SHA-256 of the targets and the quorum.  It is computed once for all grants of a batch."""
        return hashlib.sha256(_SPREAD.encode(self)).digest()


NOWHERE = Spread()
"""What a grant covers that is not for writing."""

_SPREAD = Codec(Spread)


@record
class Receipt:
    """The facts that a chunk server signs when a writer's shard is durable.  ``length`` and ``sha256`` are those of the
    chunk, as the shard's label gives them.  The writer carries the signature to metadata, which would not take its
    word.
    """

    file_id: FileId
    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    shard: WrittenShard


_RECEIPT = Codec(Receipt)


def _grant_text(grant: Grant, spread: Spread) -> bytes:
    return _GRANT.encode(grant)[:-MAC_LENGTH] + spread.digest


def _removal_text(removal: Removal) -> bytes:
    return _REMOVAL.encode(evolve(removal, mac=_NO_MAC))[:-MAC_LENGTH]


class KeyRing:
    """The cluster keys that a node holds now.  It signs with the current one, and accepts what any of them signed.

    :param cluster_key: what the key file holds.
    :param cluster_id: by default the key's own; a grant of another cluster never fits.
    """

    def __init__(self, cluster_key: bytes, cluster_id: bytes = b"") -> None:
        self.replace(Ring.decode(cluster_key))
        self.cluster = cluster_id or self.ring.cluster

    def replace(self, ring: Ring) -> None:
        self.ring = ring
        self.current = ring.current
        self.version = ring.version
        self.secrets = {key.number: key.secret for key in reversed(ring.keys)}
        self._derived: dict[bytes, dict[int, bytes]] = {}

    def derive(self, context: bytes) -> dict[int, bytes]:
        """Derive a key for the use that ``context`` names from each cluster key.  Returns them by the cluster key's
        number.
        """
        if context not in self._derived:
            self._derived[context] = {n: _hkdf(key, self.cluster, context, 1)[0] for n, key in self.secrets.items()}
        return self._derived[context]

    def _sign(self, context: bytes, text: bytes) -> bytes:
        return _mac(self.derive(context)[self.current], text)

    def _is_signed(self, context: bytes, text: bytes, shown: bytes, session: bytes = b"") -> bool:
        for key in self.derive(context).values():
            mac = _mac(key, text)
            if same_mac(shown, mac) or (session and same_mac(shown, bound(mac, session))):
                return True
        return False

    def credential(self, claim: Claim) -> Credential:
        """The credential for the claim of a node or a ticket, under the current key."""
        claim = evolve(claim, cluster_key=self.current)
        return Credential(claim, self.secret_of(claim))

    def secret_of(self, claim: Claim) -> bytes:
        """
        Derive the secret that proves exactly this claim of a node or a ticket.  Raises Forbidden; Unavailable for a key
        still to come.
        """
        key = self.derive(b"dfs node 1" if claim.kind is ClaimKind.NODE else b"dfs ticket 1").get(claim.cluster_key)
        if claim.cluster_key > self.ring.newest:
            raise NotReady(f"this server does not have cluster key {claim.cluster_key} yet")
        if key is None:
            raise Forbidden(f"cluster key {claim.cluster_key} was retired: use the key file that `dfs key` wrote last")
        return _mac(key, _CLAIM.encode(claim))

    def sign_partial_read(self, session: bytes, file_id: FileId, expires_ms: int, granted: GrantedRange) -> ReadGrant:
        """Sign a grant to read one range of a content.  It shows only the first half of its MAC."""
        mac = self._sign(_READS, _READ.pack(session, file_id, expires_ms) + granted.encode())
        return ReadGrant(expires_ms | PARTIAL, granted.encode() + mac[:_HALF_MAC])

    def check_partial_read(self, grant: ReadGrant, session: bytes, file_id: FileId, now_ms: int) -> bytes:
        """Like :meth:`check_read`, for a partial grant.  Returns the second half of its MAC: a secret that all servers
        derive alike, and that the holder does not know.
        """
        expires_ms = grant.expires_ms & ~PARTIAL
        text = _READ.pack(session, file_id, expires_ms) + grant.mac[:RANGE_LENGTH]
        macs = (_mac(key, text) for key in self.derive(_READS).values())
        signed = next((mac for mac in macs if same_mac(grant.mac[RANGE_LENGTH:], mac[:_HALF_MAC])), None)
        if signed is None or not grant.expires_ms & PARTIAL:  # without the bit, it would pass for a whole grant
            raise Forbidden("the partial grant was not signed by this cluster, or is for another file or session")
        if now_ms >= expires_ms:
            raise Forbidden("the partial grant has expired", hint="ask the metadata servers for a new one")
        return signed[_HALF_MAC:]

    def sign_read(self, session: bytes, file_id: FileId, expires_ms: int) -> ReadGrant:
        return ReadGrant(expires_ms, self._sign(_READS, _READ.pack(session, file_id, expires_ms)))

    def check_read(self, grant: ReadGrant, session: bytes, file_id: FileId, now_ms: int) -> None:
        """Check that the metadata signed this read grant for this session and file, and that it has not expired.
        Raises Forbidden.
        """
        if not self._is_signed(_READS, _READ.pack(session, file_id, grant.expires_ms), grant.mac):
            raise Forbidden("the grant to read was not signed by this cluster, or is for another file or session")
        if now_ms >= grant.expires_ms:
            raise Forbidden("the grant to read has expired", hint="ask the metadata servers for a new one")

    def sign(
        self,
        kind: GrantKind,
        file_id: FileId,
        index: int,
        generation: Generation,
        expires_ms: int,
        evidence: int = 0,
        spread: Spread = NOWHERE,
    ) -> Grant:
        """
        Sign a grant for one operation on one generation of a chunk, until ``expires_ms`` of cluster time.  A grant to
        write is valid only for this ``spread``.
        """
        unsigned = Grant(kind, file_id, index, generation, expires_ms, evidence, _NO_MAC)
        mac = self._sign(_GRANTS, _grant_text(unsigned, spread))
        return Grant(kind, file_id, index, generation, expires_ms, evidence, mac)

    def check(
        self,
        grant: Grant,
        kind: GrantKind,
        file_id: FileId,
        index: int,
        generation: Generation,
        now_ms: int,
        spread: Spread = NOWHERE,
        session: bytes = b"",
    ) -> None:
        """Check that this cluster's metadata signed the grant for exactly this operation, for anybody or for
        ``session``, and that it has not expired.  Raises Forbidden.
        """
        if len(grant.mac) != MAC_LENGTH or not self._is_signed(_GRANTS, _grant_text(grant, spread), grant.mac, session):
            raise Forbidden("the grant was not signed by this cluster, or is for other targets or another session")
        named = (grant.kind, grant.file_id, grant.index, grant.generation)
        if named != (kind, file_id, index, generation):
            raise Forbidden("the grant is for another operation or chunk")
        if now_ms >= grant.expires_ms:
            raise Forbidden("the grant has expired", hint="ask the metadata servers for a new one")

    def sign_receipt(self, receipt: Receipt) -> bytes:
        return self._sign(_RECEIPTS, _RECEIPT.encode(receipt))

    def check_receipt(self, receipt: Receipt, mac: bytes) -> None:
        """Check that a server of this cluster signed the receipt.  Raises Forbidden."""
        if not self._is_signed(_RECEIPTS, _RECEIPT.encode(receipt), mac):
            raise Forbidden("the receipt was not signed by this cluster, or is for another shard")

    def sign_removal(self, removal: Removal) -> Removal:
        """A copy of the removal order with its MAC filled in."""
        return evolve(removal, mac=self._sign(_REMOVALS, _removal_text(removal)))

    def check_removal(self, removal: Removal, file_id: FileId, index: int, generation: Generation, now_ms: int) -> None:
        """Check that this cluster's metadata signed the order to remove this replica, and that it has not expired.
        Raises Forbidden.
        """
        if not self._is_signed(_REMOVALS, _removal_text(removal), removal.mac):
            raise Forbidden("the order to remove was not signed by this cluster")
        if (removal.file_id, removal.index, removal.generation) != (file_id, index, generation):
            raise Forbidden("the order to remove is for another replica")
        if now_ms >= removal.expires_ms:
            raise Forbidden("the order to remove has expired", hint="the leader will send a new one")
