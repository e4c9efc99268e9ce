"""Hello, the handshake of a connection: it authenticates both ends, and checks that they belong together.  Pure: frames
in, frames out.

::

    dialer                          listener
      | HELLO    Hello, Noise 1       |     frame version 1 for ever: any version can read it
      |------------------------------>|
      |      WELCOME  Hello, Noise 2  |
      |<------------------------------|     the dialer is done
      | PROOF    empty Noise message  |
      |------------------------------>|     HELLO was no replay; requests follow without waiting

HELLO names a secret (a Claim), and Noise proves that both sides hold it.  The rest of HELLO is Noise's prologue, and
the SHA-256 of the rest of WELCOME is the payload of its second message, so no byte of either can be changed.  A guest
names no secret, and is done after WELCOME.  Either side that is not content sends FAILURE with request id 0 and closes.

All later frames are sealed, unless both sides name the same loopback connection: then no relay is between them.

A peer below OLDEST_LEVEL is refused, whichever side dials, and whether it is a server or a client.

Hello body (also of WELCOME), big endian::

    offset size
       0     4   magic, "DFS1"
       4     1   lowest version spoken
       5     1   highest version spoken
       6     1   role
       7     1   purpose
       8     1   1 if the sender holds a cluster key
       9    32   nonce
      41    16   cluster id, zeros: not known yet
      57    16   incarnation of the node's folder, zeros: none
      73     8   cluster time, ms, 0: not known
      81     2+n name of the node
       -     2+n in HELLO the node that the listener is taken for, empty: any
       -    0/16 founding of the cluster, zeros or left out: not known
       -       n Terms
       -     2+n the session token, if the claim is that of a temporary key
       -       n what later versions add; ignored, but covered by the proofs
       -   48/80 Noise's message, if HELLO has a claim
"""

import enum
import hashlib
from collections.abc import Callable
from typing import Annotated

from attrs import evolve

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import U8, U64, Bytes16, Bytes32, Raw, Text
from dfs.codec.record import record
from dfs.protocol.connection.frames import Frame, FrameType, encode_frame
from dfs.protocol.errors import BadRequest, DFSError, Forbidden, PermissionDenied, VersionMismatch, WrongCluster
from dfs.protocol.interfaces import Identity
from dfs.protocol.levels import OLDEST_LEVEL, RELEASE_OF_LEVEL
from dfs.protocol.messages.failures import decode_error
from dfs.protocol.messages.keys import Claim, ClaimKind
from dfs.protocol.messages.users import SessionToken
from dfs.protocol.security.keys import KeyRing
from dfs.protocol.security.noise import DH_LENGTH, TAG_LENGTH, CipherState, HandshakeState, NotAuthentic
from dfs.protocol.values import NodeName, Purpose, Role
lazy from dfs.codec.declare import parse_first

MAGIC = b"DFS1"
NONCE_LENGTH = 32
UNKNOWN = bytes(16)
FOUNDING_LENGTH = 16
ENTROPY_LENGTH = NONCE_LENGTH + DH_LENGTH
_VERSIONS = slice(4, 6)
_FIRST_LENGTH = DH_LENGTH + TAG_LENGTH
_SECOND_LENGTH = _FIRST_LENGTH + 32
_OF_RAFT = (Purpose.RAFT, Purpose.SNAPSHOT)
_CLIENTS_PROVE = {Role.META: (ClaimKind.USER, ClaimKind.TEMPORARY), Role.CHUNK: (ClaimKind.TICKET,)}


@record
class Hello:
    """The body of a HELLO or WELCOME frame, in which one side introduces itself."""

    magic: Annotated[bytes, Raw(4)]
    min_version: U8
    max_version: U8
    role: Role
    purpose: Purpose
    keyed: bool
    nonce: Bytes32
    cluster: Bytes16
    incarnation: Bytes16
    cluster_time_ms: U64
    name: NodeName
    expect: NodeName


@record
class Terms:
    """The feature level and the security that a peer offers in Hello.  ``loopback``: both ends of the connection as the
    sender sees them, if it would leave it unsealed.
    """

    level: U8 = 0
    loopback: Annotated[str, Text(255)] = ""
    claim: Claim | None = None


@record
class _Token:
    token: SessionToken


_CODEC = Codec(Hello)
_TOKEN = Codec(_Token)
_TERMS = Codec(Terms)


def _parse_hello(body: bytes) -> tuple[Hello, int]:
    """Parse the Hello that a listener receives, and return it with the offset at which it ends.  Raises Malformed.

    These are a stranger's first bytes, and come once for each connection.  So the plain ``construct`` layout reads
    them, not generated code.  A dialer uses the codec, because a command starts sooner without importing construct.
    """
    return parse_first(Hello, body)


@record
class Established:
    """The result of a finished handshake.  ``founding`` is the peer's, UNKNOWN where it does not know.  ``ciphers`` are
    for sending and for receiving, None where frames are not sealed.
    """

    version: int
    theirs: Hello
    trusted: bool
    founding: bytes
    level: int
    claim: Claim | None
    ciphers: tuple[CipherState, CipherState] | None
    token: bytes


class State(enum.Enum):
    """The handshake message that is expected next."""

    HELLO = "hello"
    WELCOME = "welcome"
    PROOF = "proof"
    DONE = "done"


def check_version(mine: tuple[int, int], lowest: int, highest: int) -> int:
    """The highest version that both speak, given our range and the peer's; raises VersionMismatch."""
    version = min(highest, mine[1])
    if version < max(lowest, mine[0]):
        raise VersionMismatch(
            f"the peer speaks versions {lowest} to {highest} of the protocol, this node {mine[0]} to {mine[1]}",
            hint="upgrade the older of the two nodes",
        )
    return version


def check_cluster(mine: Hello, theirs: Hello) -> None:
    """Compare the cluster ids of both sides.  Raises WrongCluster when both know their cluster and it is not the
    same."""
    if UNKNOWN not in (mine.cluster, theirs.cluster) and mine.cluster != theirs.cluster:
        raise WrongCluster(
            f"{theirs.name or 'the peer'} belongs to cluster {theirs.cluster.hex()}, not to {mine.cluster.hex()}",
            hint="check the addresses; each cluster has its own nodes and folders",
        )


def check_founding(mine: bytes, theirs: bytes, name: str) -> None:
    """Raises WrongCluster when one key founded two clusters and the two sides belong to different ones."""
    if UNKNOWN not in (mine, theirs) and mine != theirs:
        raise WrongCluster(
            f"{name or 'the peer'} belongs to a cluster that was founded by other members with the same key",
            hint="each cluster needs its own key: give all founders the same --peers, and stop the wrong cluster",
        )


def check_name(name: str, expect: str) -> None:
    """Check that the node at the other end has the expected name, if one is expected.  Raises WrongCluster."""
    if expect and name != expect:
        raise WrongCluster(f"this is {name}, not {expect}", hint="check the address of each node")


def check_listener(purpose: Purpose, theirs: Hello) -> None:
    """Check that the listener has the role that this kind of connection is for.  Raises WrongCluster.

    This comes before the dialer's proof.  The listener's role is part of what is proven, so a stranger who gets a chunk
    server to dial him cannot pass the proof on to a metadata node.
    """
    if purpose is not Purpose.CONTROL:
        wanted = Role.CHUNK if purpose is Purpose.BULK else Role.META
        if theirs.role is not wanted:
            raise WrongCluster(
                f"{theirs.name or 'the node'} is a {theirs.role.name}, not a {wanted.name}",
                hint="check the address of each node",
            )


def no_logins(claim: Claim, token: bytes) -> bytes:
    raise PermissionDenied("permission denied: this server does not accept logins")


class Handshake:
    """The state machine of the Hello handshake, for the dialer or for the listener.

    Feed frames to :meth:`receive` until ``established`` is not None; send what ``start`` and ``receive`` return.
    Both raise DFSError when the connection must end: tell the peer (FAILURE, request 0) and close.

    :param entropy: ENTROPY_LENGTH unguessable bytes.
    :param secret_of: gives a listener the secret of a client's claim and session token, or raises DFSError.

    :ivar loopback: see Terms; set it before the first frame.
    :ivar claim: the dialer's, proven or not.
    :ivar is_too_old: the peer was refused as a server below OLDEST_LEVEL.  A dialer has shown its key by then.
    """

    def __init__(
        self,
        identity: Identity,
        purpose: Purpose,
        entropy: bytes,
        cluster_time_ms: int,
        expect: str,
        dialer: bool,
        secret_of: Callable[[Claim, bytes], bytes] = no_logins,
    ) -> None:
        key = identity.key
        self._keys: KeyRing | None = None
        if isinstance(key, KeyRing):
            self._keys = key
        elif key:
            self._keys = KeyRing(key)
        self._credential = identity.credential
        self._level = identity.level
        self._secret_of = secret_of
        nonce = entropy[:NONCE_LENGTH]
        self._ephemeral = entropy[NONCE_LENGTH:]
        self._noise: HandshakeState | None = None
        self._ciphers: tuple[CipherState, CipherState] | None = None
        self._terms = Terms()  # the peer's
        self._token = b""  # the peer's
        self.loopback = ""
        self.is_too_old = False
        self.claim: Claim | None = None
        self._dialer = dialer
        self._my_founding = identity.founding or UNKNOWN
        self._their_founding = UNKNOWN
        self._mine = Hello(
            MAGIC,
            *identity.versions,
            identity.role,
            purpose,
            bool(identity.key),
            nonce,
            identity.cluster or UNKNOWN,
            identity.incarnation or UNKNOWN,
            cluster_time_ms,
            identity.name,
            expect,
        )
        self._theirs = self._mine
        self._version = 0
        self.state = State.WELCOME if dialer else State.HELLO
        self.established: Established | None = None

    @property
    def their_name(self) -> str:
        return self._theirs.name

    @property
    def cluster_key(self) -> int | None:
        """The number of the cluster key that authenticates the dialer, or None if it uses none."""
        if self.claim is None:
            return None
        return None if self.claim.kind in _CLIENTS_PROVE[Role.META] else self.claim.cluster_key

    def start(self) -> bytes:
        """The HELLO frame with which the dialer opens the handshake."""
        credential = self._credential if self._keys is None else self._keys.credential(Claim(ClaimKind.NODE))
        if credential is None:
            return encode_frame(FrameType.HELLO, 0, 0, self._body(self._mine))
        self.claim = credential.claim
        prologue = self._body(self._mine, self.claim)
        if credential.token:
            prologue += _TOKEN.encode(_Token(credential.token))
        self._noise = HandshakeState(True, credential.secret, prologue, self._ephemeral)
        return encode_frame(FrameType.HELLO, 0, 0, prologue + self._noise.write_message())

    def receive(self, frame: Frame) -> bytes:
        """Take the peer's next frame; return what to send."""
        if frame.type is FrameType.FAILURE:
            raise decode_error(frame.code, frame.body)
        expected, step = _STEPS[self.state]
        if frame.type is not expected:
            raise BadRequest(f"received {frame.type.name} during Hello, but expected {expected.name}")
        try:
            return step(self, frame.body)
        except NotAuthentic:
            raise self._wrong_secret() from None

    def _body(self, hello: Hello, claim: Claim | None = None) -> bytes:
        return _CODEC.encode(hello) + self._my_founding + _TERMS.encode(Terms(self._level, self.loopback, claim))

    def _hello_came(self, body: bytes) -> bytes:
        self._read(body)
        check_name(self._mine.name, self._theirs.expect)
        if self._theirs.role is not Role.CLIENT and not self._theirs.keyed:
            raise Forbidden(
                f"{self._theirs.name} did not prove that it belongs to this cluster",
                hint="give it the cluster's key file",
            )
        self._check_purpose()
        # The purpose is the dialer's choice: the answer repeats it.
        welcome = self._body(evolve(self._mine, purpose=self._theirs.purpose, expect=""))
        self.claim = self._terms.claim
        if self.claim is not None:
            noise = HandshakeState(False, self._secret(self.claim), body[:-_FIRST_LENGTH], self._ephemeral)
            noise.read_message(body[-_FIRST_LENGTH:])
            self._check_level()
            welcome += noise.write_message(hashlib.sha256(welcome).digest())
            self._ciphers = noise.split()
            self.state = State.PROOF
        else:
            self._check_level()
            if self._theirs.keyed:
                raise Forbidden(f"{self._theirs.name} did not prove that it holds the cluster key")
            self._finish(trusted=False)
        return encode_frame(FrameType.WELCOME, 0, 0, welcome)

    def _secret(self, claim: Claim) -> bytes:
        accepted = (ClaimKind.NODE,) if self._theirs.keyed else _CLIENTS_PROVE.get(self._mine.role, ())
        if claim.kind not in accepted:
            raise WrongCluster(
                f"{self._mine.name} is a {self._mine.role.name} server and does not accept a {claim.kind.name} login",
                hint="check the address of each node",
            )
        return self._ring().secret_of(claim) if self._theirs.keyed else self._secret_of(claim, self._token)

    def _welcome_came(self, body: bytes) -> bytes:
        self._read(body)
        check_name(self._theirs.name, self._mine.expect)
        check_listener(self._mine.purpose, self._theirs)
        self._check_level()
        if self._noise is None:
            self._finish(trusted=False)
            return b""
        if self._noise.read_message(body[-_SECOND_LENGTH:]) != hashlib.sha256(body[:-_SECOND_LENGTH]).digest():
            raise NotAuthentic
        sending, _ = self._ciphers = self._noise.split()
        self._finish(trusted=self._mine.keyed)
        return encode_frame(FrameType.PROOF, 0, 0, sending.encrypt(b""))

    def _proof_came(self, body: bytes) -> bytes:
        assert self._ciphers is not None
        _, receiving = self._ciphers
        receiving.decrypt(body)
        self._finish(trusted=self._theirs.keyed)
        return b""

    def _read(self, body: bytes) -> None:
        if body[:4] != MAGIC:
            raise BadRequest("the peer is not a dfs server, or runs an incompatible version")
        if len(body) < _VERSIONS.stop:
            raise BadRequest("malformed Hello: it is cut")
        mine = self._mine.min_version, self._mine.max_version
        self._version = check_version(mine, *body[_VERSIONS])  # first: what follows may be of a later version
        try:
            self._theirs, length = _CODEC.decode_first(body) if self._dialer else _parse_hello(body)
            if tail := body[length + FOUNDING_LENGTH :]:
                self._terms, end = _TERMS.decode_first(tail)
                if self._terms.claim and self._terms.claim.kind is ClaimKind.TEMPORARY:
                    self._token = _TOKEN.decode_first(tail[end:])[0].token
        except Malformed as error:
            raise BadRequest(f"malformed Hello: {error}") from None
        check_cluster(self._mine, self._theirs)
        if length < len(body) < length + FOUNDING_LENGTH:
            raise BadRequest("malformed Hello: its founding is cut")
        self._their_founding = body[length : length + FOUNDING_LENGTH] or UNKNOWN
        check_founding(self._my_founding, self._their_founding, self._theirs.name)

    def _check_level(self) -> None:
        """Refuse a peer whose feature level is below OLDEST_LEVEL.  Raises VersionMismatch."""
        level = self._terms.level
        if level >= OLDEST_LEVEL:
            return
        release = RELEASE_OF_LEVEL.get(level, f"of level {level}")
        need = f"runs dfs {release} and needs an upgrade to {RELEASE_OF_LEVEL[OLDEST_LEVEL]} or later"

        # Commands with the cluster key dial in the role META, but not for Raft.
        theirs = self._theirs
        is_server = self._dialer or theirs.role is Role.CHUNK or theirs.purpose in _OF_RAFT
        if not is_server:
            raise VersionMismatch(f"this client {need}", hint="upgrade dfs on this machine")

        self.is_too_old = self._dialer or self.claim is not None
        hint = "upgrade dfs on that server's machine; see `dfs manual upgrades`"
        raise VersionMismatch(f"{theirs.name} {need}", hint)

    def _check_purpose(self) -> None:
        if self._theirs.purpose in _OF_RAFT and self._theirs.role is not Role.META:
            raise Forbidden(f"only metadata servers open {self._theirs.purpose.name} connections")

    def _ring(self) -> KeyRing:
        if self._keys is None:
            raise Forbidden(f"{self._mine.name} holds no cluster key, so it cannot authenticate this server")
        return self._keys

    def _wrong_secret(self) -> DFSError:
        if self.claim is None or self.claim.kind is ClaimKind.NODE:
            message = f"{self._theirs.name or 'the peer'} holds another cluster key"
            return Forbidden(message, hint="every node of a cluster needs the same key file")
        if self._dialer or self.claim.kind is ClaimKind.TICKET:
            return Forbidden(
                f"{self._theirs.name} did not prove that it holds the login's key", hint="check the addresses"
            )
        return PermissionDenied(
            f"permission denied: this login of {self.claim.user!r} is not valid in this cluster",
            hint="check the addresses, or run `dfs login` again",
        )

    def _finish(self, trusted: bool) -> None:
        self.state = State.DONE
        self._noise = None
        self._ephemeral = b""
        ciphers = None if self.loopback and self.loopback == self._terms.loopback else self._ciphers
        level = self._terms.level
        self.established = Established(
            self._version, self._theirs, trusted, self._their_founding, level, self.claim, ciphers, self._token
        )


_STEPS: dict[State, tuple[FrameType, Callable[[Handshake, bytes], bytes]]] = {
    # state: what must come, what it does
    State.HELLO: (FrameType.HELLO, Handshake._hello_came),
    State.WELCOME: (FrameType.WELCOME, Handshake._welcome_came),
    State.PROOF: (FrameType.PROOF, Handshake._proof_came),
}
