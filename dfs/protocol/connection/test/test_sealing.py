"""Noise within Hello, and the frames after it."""

import hashlib
from itertools import product

from attrs import evolve
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.testing import StringTransport
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.connection.frames import Frame, FrameDecoder, FrameType, block_frame, encode_frame, seal
from dfs.protocol.connection.hello import Handshake
from dfs.protocol.connection.test.test_hello import CHUNK, CLIENT, META, first_hello, frame_of, shake, sides
from dfs.protocol.connection.transport import loopback_ends
from dfs.protocol.errors import BadRequest, DFSError, Forbidden, PermissionDenied, VersionMismatch, WrongCluster
from dfs.protocol.limits import MAX_BODY
from dfs.protocol.messages.keys import Claim, ClaimKind
from dfs.protocol.security.credentials import Credential
from dfs.protocol.security.noise import CipherState
from dfs.protocol.security.test.test_noise import other_side
from dfs.protocol.test.nodes import blocks
from dfs.protocol.values import BLOCK, Purpose

SECRET = b"s" * 32
LOGIN = Credential.of_user("reader", 7, SECRET)


def login(credential=LOGIN, server=META):
    listener = Handshake(server, Purpose.CONTROL, b"l" * 64, 6, "", False, lambda claim, token: SECRET)
    return sides(evolve(CLIENT, credential=credential), server)[0], listener


def flipped(data, at):
    return data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]


def ends(here, there):
    addresses = [(IPv6Address if ":" in host else IPv4Address)("TCP", host, port) for host, port in (here, there)]
    return loopback_ends(StringTransport(*addresses))


class HelloTests(SynchronousTestCase):
    def test_as_documented(self):
        """A dialer that follows doc/internals/protocol.md with noiseprotocol logs in, and reads a sealed frame."""
        dialer, listener = login()
        prologue = frame_of(dialer.start()).body[:-48]
        theirs = other_side(True, SECRET, prologue)
        hello = Frame(FrameType.HELLO, 0, 0, prologue + bytes(theirs.write_message()))
        welcome = frame_of(listener.receive(hello)).body
        self.assertEqual(theirs.read_message(welcome[-80:]), hashlib.sha256(welcome[:-80]).digest())
        self.assertIsNone(listener.established)
        listener.receive(Frame(FrameType.PROOF, 0, 0, theirs.encrypt(b"")))
        self.assertEqual((listener.established.claim, listener.established.trusted), (LOGIN.claim, False))
        ping = encode_frame(FrameType.PING, 0, 0)
        sealed = seal(listener.established.ciphers[0], [ping])
        self.assertEqual((sealed[:4], theirs.decrypt(sealed[4:])), (b"\0\0\0\x20", ping))

    def test_wrong_credentials(self):
        """A wrong secret is denied, and a right one counts only at the kind of server that it is for."""
        self.assertRaises(PermissionDenied, shake, *login(evolve(LOGIN, secret=bytes(32))))
        for kind, server in ((ClaimKind.USER, CHUNK), (ClaimKind.TICKET, META), (ClaimKind.NODE, META)):
            self.assertRaises(WrongCluster, shake, *login(Credential(Claim(kind), SECRET), server))

    def test_changed_welcome(self):
        """A client with a login takes no WELCOME that was changed or cut anywhere (S43)."""
        dialer, listener = login()
        welcome = frame_of(listener.receive(frame_of(dialer.start())))
        for at in range(len(welcome.body)):
            for body in (flipped(welcome.body, at), welcome.body[:at]):
                dialer, _ = login()
                dialer.start()
                self.assertRaises(DFSError, dialer.receive, evolve(welcome, body=body))

    def test_no_downgrade_of_nodes(self):
        """Two nodes that know Noise refuse each other if it is cut from HELLO, WELCOME or both (S43)."""
        hello_ends, welcome_ends = len(first_hello(CHUNK).body), len(first_hello(META).body)
        for first, second in ((hello_ends, None), (None, welcome_ends), (hello_ends, welcome_ends)):
            dialer, listener = sides(CHUNK, META)
            hello = frame_of(dialer.start())
            with self.assertRaises((Forbidden, VersionMismatch)):
                welcome = frame_of(listener.receive(evolve(hello, body=hello.body[:first])))
                listener.receive(frame_of(dialer.receive(evolve(welcome, body=welcome.body[:second]))))
            self.assertEqual((dialer.established, listener.established), (None, None))

    def test_loopback(self):
        """Frames stay plain only where both sides see the same connection between loopback addresses."""
        client, server, relay = ("127.0.0.1", 1), ("127.0.0.1", 2), ("127.0.0.1", 3)
        for seen, plain in (
            ((ends(client, server), ends(server, client)), True),
            ((ends(client, server), ends(("::ffff:127.0.0.1", 2), ("::ffff:127.0.0.1", 1))), True),
            ((ends(("::1", 1), ("::1", 2)),) * 2, True),
            ((ends(client, relay), ends(server, relay)), False),
            ((ends(client, server), ""), False),
            ((ends(client, ("10.0.0.1", 2)),) * 2, False),
        ):
            dialer, listener = pair = login()
            dialer.loopback, listener.loopback = seen
            shake(*pair)
            self.assertEqual({side.established.ciphers is None for side in pair}, {plain}, seen)


class FrameTests(SynchronousTestCase):
    def setUp(self):
        cipher, self.block, self.got = CipherState(SECRET), blocks(BLOCK)[0], []
        first, last = ([encode_frame(FrameType.MESSAGE, 0, 0, body)] for body in (b"a name", bytes(MAX_BODY)))
        self.sealed = [bytes(seal(cipher, frame)) for frame in (first, block_frame(1, self.block), last)]

    def receive(self, data, step=1 << 30):
        decoder, self.got = FrameDecoder(), []
        decoder.cipher, decoder.blocks, decoder.limit = CipherState(SECRET), True, MAX_BODY
        for at in range(0, len(data), step):
            decoder.receive(data[at : at + step])
            self.got.extend(iter(decoder.next_frame, None))

    def test_in_any_pieces(self):
        """Frames up to the longest come back as they were, however the bytes arrive."""
        for step in (43, 70_000, 1 << 30):
            self.receive(b"".join(self.sealed), step)
            self.assertEqual([each.block or each.body for each in self.got], [b"a name", self.block, bytes(MAX_BODY)])
        self.receive(self.sealed[0], 1)
        self.assertEqual(len(self.got), 1)

    def test_changed(self):
        """Nothing is handed out of a frame with a changed length, text or tag (S43)."""
        for number, at in product((0, 1), (0, 3, 4, 21, -17, -2)):
            sealed = list(self.sealed)
            sealed[number] = flipped(sealed[number], at)
            self.assertRaises(BadRequest, self.receive, b"".join(sealed))
            self.assertEqual(len(self.got), number)

    def test_dropped_or_repeated(self):
        """Only the next frame is taken (S43)."""
        for order in ((1,), (0, 0), (0, 2), (0, 1, 1)):
            self.assertRaises(BadRequest, self.receive, b"".join(self.sealed[number] for number in order))
            self.assertEqual(len(self.got), len(order) - 1)
