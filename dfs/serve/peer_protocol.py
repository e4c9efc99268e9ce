"""How the machines of `dfs serve --peers` ask each other, before they share a cluster's key.

A connection has three messages, each after its length in two bytes::

    listener    a challenge of 16 random bytes
    dialer      its question, sealed
    listener    the answer, sealed

A sealed message is a nonce of 12 bytes and the output of AES-256-GCM.  The associated data are its direction and the
message before it, so a recorded message is of no use in another connection.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable, Coroutine
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError
from twisted.internet.protocol import Factory, connectionDone
from twisted.protocols.basic import Int16StringReceiver
from twisted.python.failure import Failure

from dfs.client.concurrency import cancellable
from dfs.runtime.address import Address, endpoint
from dfs.runtime.errors import NameNotFound
from dfs.runtime.interfaces import Runtime
from dfs.serve.network import PEER_PORT

CONNECT_TIMEOUT = 2.0
TIMEOUT = 10.0  # seconds that a connection lasts at most
MAX_CONNECTIONS = 128
NONCE_LENGTH = 12
QUESTION, ANSWER = b"?", b"!"


class NoAnswer(Exception):
    """The text ends a sentence that begins with the peer's host name."""


class Seal:
    def __init__(self, secret: bytes, entropy: Callable[[int], bytes]) -> None:
        self._cipher, self._entropy = AESGCM(hmac.digest(secret, b"dfs peers 1", "sha256")), entropy

    def close(self, text: bytes, context: bytes) -> bytes:
        nonce = self._entropy(NONCE_LENGTH)
        return nonce + self._cipher.encrypt(nonce, text, context)

    def open(self, message: bytes, context: bytes) -> bytes | None:
        """None unless it was sealed with this secret and context."""
        try:
            return self._cipher.decrypt(message[:NONCE_LENGTH], message[NONCE_LENGTH:], context)
        except (InvalidTag, ValueError):
            return None


class _Connection(Int16StringReceiver):
    transport: Any
    sendString: Callable[[bytes], None]

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    def connectionMade(self) -> None:
        self._timer = self._runtime.reactor.callLater(TIMEOUT, self.transport.abortConnection)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        if self._timer.active():
            self._timer.cancel()


class _Dialer(_Connection):
    """:ivar ended: fires with the answer, or with the reason why there is none."""

    def __init__(self, runtime: Runtime, seal: Seal, question: bytes) -> None:
        super().__init__(runtime)
        self.ended: Deferred[bytes | str] = Deferred()
        self._seal, self._question, self._sent = seal, question, b""
        self._outcome: bytes | str = "does not answer"

    def stringReceived(self, string: bytes) -> None:
        if self._sent:
            self._outcome = self._seal.open(string, ANSWER + self._sent) or "has another DFS_PEER_SECRET"
            self.transport.loseConnection()
        else:
            self._sent = self._seal.close(self._question, QUESTION + string)
            self.sendString(self._sent)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        super().connectionLost(reason)
        self.ended.callback(self._outcome)


async def ask(runtime: Runtime, seal: Seal, host: str, question: bytes) -> bytes:
    """Raises NoAnswer."""
    place, dialer = Address(host, PEER_PORT), _Dialer(runtime, seal, question)
    try:
        hosts = () if place.is_ip else await runtime.names.addresses(host)
        factory = Factory.forProtocol(lambda: dialer)
        await cancellable(endpoint(runtime.reactor, place, CONNECT_TIMEOUT, hosts).connect(factory))
    except NameNotFound as error:
        raise NoAnswer(f"cannot be looked up ({error.reason})") from None
    except (ConnectError, OSError):
        raise NoAnswer(f"does not answer on port {PEER_PORT}") from None
    if isinstance(outcome := await dialer.ended, str):
        raise NoAnswer(outcome)
    return outcome


class Listener(Factory):
    """:param answer: gets only the questions of those who know the secret."""

    noisy = False

    def __init__(self, runtime: Runtime, seal: Seal, answer: Callable[[bytes], Coroutine[Any, Any, bytes]]) -> None:
        self.runtime, self.seal, self.answer = runtime, seal, answer
        self.connections = 0

    def buildProtocol(self, addr: object) -> _Answerer | None:
        return _Answerer(self) if self.connections < MAX_CONNECTIONS else None


class _Answerer(_Connection):
    def __init__(self, listener: Listener) -> None:
        super().__init__(listener.runtime)
        self._listener, self._challenge = listener, listener.runtime.entropy(16)
        self._answering: Deferred[None] | None = None

    def connectionMade(self) -> None:
        super().connectionMade()
        self._listener.connections += 1
        self.sendString(self._challenge)

    def stringReceived(self, string: bytes) -> None:
        if self._answering is None:
            self._answering = Deferred.fromCoroutine(self._answer(string))

    async def _answer(self, message: bytes) -> None:
        """Whoever lacks the secret gets an empty message, and so nothing to guess it from."""
        seal = self._listener.seal
        question = seal.open(message, QUESTION + self._challenge)
        answer = b"" if question is None else seal.close(await self._listener.answer(question), ANSWER + message)
        self.sendString(answer)
        self.transport.loseConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        super().connectionLost(reason)
        self._listener.connections -= 1
