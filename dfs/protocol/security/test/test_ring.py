"""Rings of cluster keys: their bytes, and how a node keeps them."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.errors import DiskFailed, Forbidden, WrongCluster
from dfs.protocol.security.ring import Ring
from dfs.protocol.security.ring_store import RingStore
from dfs.protocol.values import cluster_id_of
from dfs.simulation.world.host import World

FIRST = Ring.decode(b"0" * 32)
SECOND = FIRST.added(b"1" * 32).switched().retired()
THIRD = SECOND.added(b"2" * 32).switched().retired()


class RingTests(SynchronousTestCase):
    def setUp(self):
        self.world = World(1)
        self.host = self.world.host("node")

    def start(self, key_file):
        self.host.crash()
        store = RingStore(self.host.restart(), self.host.disk, "", key_file.encode())
        store.load()
        return store

    def take(self, store, *rings):
        for ring in rings:
            self.world.run_until(Deferred.fromCoroutine(store.take(ring.encode())))

    def test_bytes(self):
        """A ring keeps its bytes and its cluster's id, and any damage is refused."""
        data, cluster = SECOND.encode(), cluster_id_of(b"0" * 32)
        self.assertEqual(data[:-4], b"\1" + cluster + bytes.fromhex("00000003 00000001 0001 00000001") + b"1" * 32)
        self.assertEqual((Ring.decode(data), cluster_id_of(data)), (SECOND, cluster))
        for at in range(len(data)):
            self.assertRaises(Forbidden, Ring.decode, data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])

    def test_kept(self):
        """After a power cut a node has the newest ring with any of its key files; the folder alone tells no key."""
        self.take(self.start(FIRST), SECOND, THIRD, SECOND)
        for key_file in (FIRST, SECOND, THIRD):
            self.assertEqual(self.start(key_file).keys.ring, THIRD)
        self.assertNotIn(b"2" * 32, self.host.disk.open("/keys").pread(4096, 0))
        self.assertEqual(self.start(Ring.decode(b"x" * 32)).keys.version, 0)

    def test_not_taken(self):
        """A ring of another cluster, or one that cannot be stored, is not used."""
        store = self.start(FIRST)
        self.assertRaises(WrongCluster, self.take, store, Ring.decode(b"x" * 32).added(b"y" * 32))
        self.host.disk.capacity = 0
        self.assertRaises(DiskFailed, self.take, store, SECOND)
        self.assertEqual(store.keys.ring, FIRST)
