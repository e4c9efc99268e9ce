"""What follows from the distances between machines: the choice of the primary, and who is blamed for a slow flow."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster.bad_paths import review_paths
from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.leader.allocation import Allocation
from dfs.metaserver.tables.records import NodeRecord
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.values import NodeState, Purpose, Role

NEAR, FAR = 0.0003, 0.06
SHORT, LONG = 4096, 2 << 20


def peer(host, round_trip):
    return PeerInfo(Role.CLIENT, "", Purpose.CONTROL, b"", True, f"10.0.0.{host}:5555", round_trip=round_trip)


def roster_of(*round_trips, sites=""):
    """A chunk server on each of the hosts from 1 on.  They advertise names, which tell nothing."""
    roster = Roster(1.0)
    for number, round_trip in enumerate(round_trips, 1):
        rack = sites[number - 1 : number]
        roster.recorded(number, NodeRecord(f"n{number}", f"name{number}:1", rack, bytes(16), 1, 0, 0, 0, 0))
        entry = roster.entry(number)
        entry.total = entry.available = 1 << 40
        entry.heard = 0.0
        roster.locate(number, peer(number, round_trip))
    return roster


def primaries(roster, writer, length):
    allocation = Allocation(
        roster, lambda number: roster.view(number, NodeState.ALIVE), Random(1).random, lambda copies: 2
    )
    return {allocation.reserve(writer).chunk(0, 3, length)[0] for _ in range(30)}


class PrimaryTests(SynchronousTestCase):
    def test_homes(self):
        """The writer's machine has the primary, in the leader's home and in another."""
        for length in (SHORT, LONG):
            self.assertEqual(primaries(roster_of(NEAR, FAR, FAR), peer(1, NEAR), length), {1})
            self.assertEqual(primaries(roster_of(NEAR, FAR, FAR), peer(3, FAR), length), {3})

    def test_same_home(self):
        """Without a target on the writer's machine, one at its site is the primary."""
        self.assertEqual(primaries(roster_of(NEAR, FAR, FAR, FAR, sites="xyzz"), peer(4, FAR), LONG), {3, 4})
        self.assertEqual(primaries(roster_of(NEAR, FAR, FAR), peer(9, NEAR), LONG), {1})

    def test_local_network(self):
        """There primaries take turns for long chunks, so that the writer's link does not carry each byte twice."""
        self.assertEqual(primaries(roster_of(NEAR, NEAR, NEAR), peer(2, NEAR), LONG), {1, 2, 3})
        self.assertEqual(primaries(roster_of(NEAR, NEAR, NEAR), peer(2, NEAR), SHORT), {2})

    def test_slow_server(self):
        """A slow server is no primary, however near it is."""
        roster = roster_of(NEAR, FAR, FAR)
        roster.slow = {1}
        self.assertNotIn(1, primaries(roster, peer(1, NEAR), LONG))


class IgnoredAlarms:
    def replace(self, kind, messages):
        """Keep nothing: the alarms follow the roster's slow nodes."""


def blamed(roster, *flows):
    for reporter, node in flows:
        roster.bad_paths.setdefault(reporter, {})[node] = 10_000
    review_paths(roster, IgnoredAlarms(), 0.0)
    return roster.slow


class BlameTests(SynchronousTestCase):
    def test_own_uplink(self):
        """One home alone blames no other, also if two of its machines report."""
        self.assertEqual(blamed(roster_of(NEAR, FAR, FAR), (1, 3)), set())
        self.assertEqual(blamed(roster_of(NEAR, FAR, FAR), (2, 1)), set())
        self.assertEqual(blamed(roster_of(NEAR, NEAR, FAR), (1, 3), (2, 3)), set())
        self.assertEqual(blamed(roster_of(NEAR, FAR, FAR, sites="xyy"), (2, 1), (3, 1)), set())

    def test_slow_home(self):
        """Two homes that find the third slow are believed."""
        self.assertEqual(blamed(roster_of(NEAR, FAR, FAR), (1, 3), (2, 3)), {3})

    def test_local_network(self):
        """Within a site one reporter is enough."""
        self.assertEqual(blamed(roster_of(NEAR, NEAR, NEAR), (1, 3)), {3})
        self.assertEqual(blamed(roster_of(NEAR, FAR, FAR, sites="xyy"), (2, 3)), {3})
