"""What a chunk server lets pass."""

from attrs import evolve
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.authorizer import Authorizer
from dfs.chunkserver.clock import ClusterClock
from dfs.protocol.errors import Busy, Forbidden
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages.keys import Claim, ClaimKind, Protection
from dfs.protocol.security.keys import KeyRing
from dfs.protocol.security.partial_grants import RANGE_LENGTH, GrantedRange
from dfs.protocol.values import Purpose, Role

KEYS = KeyRing(b"k" * 32)
TICKET = Claim(ClaimKind.TICKET, "reader", 7, 0, b"s" * 16, 601_000)
GUEST = PeerInfo(Role.CLIENT, "", Purpose.BULK, b"", False, "")
READER = evolve(GUEST, claim=TICKET)
PROTECTED = Protection(True, (), 0, 1000)


class GateTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.authorizer = Authorizer("chunk-1", KEYS, ClusterClock(), self.clock.seconds)

    def test_partial_grant(self) -> None:
        """It holds for its range, file and session, until it expires.  It never passes for a whole grant."""
        grant = KEYS.sign_partial_read(TICKET.session, 1, 2000, GrantedRange(10, 20, 100))
        self.assertNotIn(KEYS.check_partial_read(grant, TICKET.session, 1, 1999), grant.mac)
        wider = evolve(grant, mac=GrantedRange(0, 20, 100).encode() + grant.mac[RANGE_LENGTH:])
        for wrong in (
            (wider, TICKET.session, 1, 0),
            (evolve(grant, expires_ms=2000), TICKET.session, 1, 0),
            (grant, b"another session!", 1, 0),
            (grant, TICKET.session, 2, 0),
            (grant, TICKET.session, 1, 2000),
        ):
            self.assertRaises(Forbidden, KEYS.check_partial_read, *wrong)
        for whole in grant, evolve(grant, expires_ms=2000):
            self.assertRaises(Forbidden, KEYS.check_read, whole, TICKET.session, 1, 0)

    def test_grant_to_read(self):
        """It holds for one file and one session, until it expires (S43)."""
        self.authorizer.observe(PROTECTED, is_current=True)
        grant = KEYS.sign_read(TICKET.session, 1, 2000)
        self.authorizer.check_read(READER, 1, grant)
        other = evolve(READER, claim=evolve(TICKET, session=bytes(16)))
        longer = evolve(grant, expires_ms=3000)
        for wrong in ((READER, 2, grant), (READER, 1, None), (READER, 1, longer), (other, 1, grant), (GUEST, 1, grant)):
            self.assertRaises(Forbidden, self.authorizer.check_read, *wrong)
        self.clock.advance(1)
        self.assertRaises(Forbidden, self.authorizer.check_read, READER, 1, grant)

    def test_ticket_ends_without_metadata(self):
        """Also a server that hears nothing refuses a ticket after its time."""
        self.authorizer.observe(PROTECTED, is_current=True)
        self.clock.advance(599)
        self.assertNotEqual(
            self.authorizer.secret_of(TICKET), self.authorizer.secret_of(evolve(TICKET, expires_ms=700_000))
        )
        self.clock.advance(1)
        self.assertRaises(Forbidden, self.authorizer.secret_of, TICKET)

    def test_word_of_a_follower(self):
        """It revokes keys, but neither opens the server nor brings an earlier state back."""
        self.authorizer.observe(evolve(PROTECTED, protected=False), is_current=False)
        self.assertRaises(Busy, self.authorizer.check_read, GUEST, 1, None)
        self.authorizer.observe(Protection(True, (7,), 0, 2000), is_current=False)
        self.authorizer.observe(PROTECTED, is_current=False)
        self.assertRaises(Forbidden, self.authorizer.secret_of, TICKET)
        self.authorizer.observe(evolve(PROTECTED, protected=False), is_current=True)
        self.authorizer.check_read(GUEST, 1, None)
