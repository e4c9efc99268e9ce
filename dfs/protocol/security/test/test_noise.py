"""Our Noise against the published vector and against another implementation."""

from noise.connection import NoiseConnection
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.security import noise
from dfs.protocol.security.noise import NAME, CipherState, HandshakeState, NotAuthentic

# The vector of Cacophony for this protocol name.
PSK, PROLOGUE = b"This is my Austrian perspective!", b"John Galt"
INITIATOR = bytes.fromhex("893e28b9dc6ca8d611ab664754b8ceb7bac5117349a4439a6b0569da977c464a")
RESPONDER = bytes.fromhex("bbdb4cdbd309f1a1f2e1456967fe288cadd6f712d65dc7b7793d5e63da6b375b")
HASH = "9f3b1f9afd7767767b5b9d1069844a6154fdbdcc36dfb3e31c0fffc5c973d530"
HANDSHAKE = {
    b"Ludwig von Mises": "ca35def5ae56cec33dc2036731ab14896bc4c75dbb07a61f879f8e3afa4c7944"
    "7c37a89fc17813788d30df2d59501d6066f5f8aecc3406bbd9829f2d24a531b1",
    b"Murray Rothbard": "95ebc60d2b1fa672c1f46a8aa265ef51bfe38e7ccb39ec5be34069f144808843"
    "2f29d79368ef9de4e1ae7a362fb05bf0ad668e026bf5714554497b3a720461",
}
TRANSPORT = {
    b"F. A. Hayek": "7c01e898a6201f36aecee532e29cd0b7f8ffa29d3366ad0dce39a6",
    b"Carl Menger": "a9ff535aace3db6a1da1a7fb00fe2de2622bb373abad9fb42c00e0",
    b"Jean-Baptiste Say": "6cfc49a3e65472edc2d0152abe5ce950170a8a47c959f30bd48b5f0aacf29adbfd",
    b"Eugen B\xf6hm von Bawerk": "9bc86e6d974ed21ba04604a94aa68de21677eb409ead070c0cd569b069ee19ba142aa4c1a9",
}


def other_side(initiator, psk, prologue):
    """One of the noiseprotocol package."""
    side = NoiseConnection.from_name(NAME)
    (side.set_as_initiator if initiator else side.set_as_responder)()
    side.set_psks(psk)
    side.set_prologue(prologue)
    side.start_handshake()
    return side


def encrypted_in_pieces(cipher, text):
    message = bytearray(len(text) + 16)
    cipher.encrypt_into([text[:3], memoryview(text)[3:]], memoryview(message))
    return bytes(message)


class NoiseTests(SynchronousTestCase):
    def test_vector(self):
        """Every message and the hash of the handshake are the published ones."""
        sides = [HandshakeState(True, PSK, PROLOGUE, INITIATOR), HandshakeState(False, PSK, PROLOGUE, RESPONDER)]
        for payload, message in HANDSHAKE.items():
            self.assertEqual(sides[0].write_message(payload).hex(), message)
            self.assertEqual(sides[1].read_message(bytes.fromhex(message)), payload)
            sides.reverse()
        self.assertEqual([side.hash.hex() for side in sides], [HASH, HASH])
        ciphers = [side.split() for side in sides]
        for payload, message in TRANSPORT.items():
            self.assertEqual(ciphers[0][0].encrypt(payload).hex(), message)
            self.assertEqual(ciphers[1][1].decrypt(bytes.fromhex(message)), payload)
            ciphers.reverse()

    def test_other_implementation(self):
        """In either role we speak with noiseprotocol, with and without copies, and over changes of the key."""
        self.patch(noise, "REKEY_AFTER", 2)
        for initiator in (True, False):
            ours, theirs = HandshakeState(initiator, PSK, b"p", INITIATOR), other_side(not initiator, PSK, b"p")
            first, second = (ours, theirs) if initiator else (theirs, ours)
            second.read_message(bytes(first.write_message()))
            first.read_message(bytes(second.write_message()))
            sending, receiving = ours.split()
            for text in (b"", b"short", bytes(60_001)):
                self.assertEqual(theirs.decrypt(encrypted_in_pieces(sending, text)), text)
                self.assertEqual(theirs.decrypt(sending.encrypt(text)), text)
                self.assertEqual(receiving.decrypt(theirs.encrypt(text)), text)
                room = memoryview(bytearray(len(text) + 16))
                self.assertEqual(receiving.decrypt_into(memoryview(theirs.encrypt(text)), room), text)
                theirs.rekey_inbound_cipher()
                theirs.rekey_outbound_cipher()

    def test_no_nonce_twice(self):
        """The same text never gives the same message, in whichever way it is encrypted (S43)."""
        cipher, ways = CipherState(PSK), (CipherState.encrypt, encrypted_in_pieces, encrypted_in_pieces) * 2
        self.assertEqual(len({way(cipher, b"the same") for way in ways}), len(ways))

    def test_bad_public_key(self):
        """One that is cut or of low order is refused like any wrong message."""
        for message in (b"", bytes(31), bytes(80)):
            ours = HandshakeState(True, PSK, PROLOGUE, INITIATOR)
            ours.write_message()
            self.assertRaises(NotAuthentic, ours.read_message, message)
