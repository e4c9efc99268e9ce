"""Tables that outgrow semidbm move to another engine by themselves."""

import errno
import os
from contextlib import closing

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.disk.errors import DiskFull
from dfs.disk.real import RealDisk
from dfs.kv import convert, engines, folder
from dfs.kv.engines import AUTO, BERKELEYDB, SEMIDBM, SQLITE, is_installed
from dfs.kv.errors import NotConverted
from dfs.kv.folder import read_marker
from dfs.kv.interfaces import Batch, scan_all
from dfs.kv.state_hash import EMPTY, updated
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster import store_growth
from dfs.metaserver.config import MetaConfig, open_tables
from dfs.metaserver.startup import check_folder
from dfs.metaserver.tables import raft_snapshot
from dfs.metaserver.tables.records import Head
from dfs.metaserver.tables.schema import HEAD
from dfs.metaserver.test.cluster import KEY, Cluster
from dfs.protocol.values import cluster_id_of
from dfs.raft.interfaces import Command
from dfs.simulation.cluster.growing_tables import growing

CLUSTER = cluster_id_of(KEY)
RECORDS = {b"~%03d" % number: b"value" for number in range(100)}


class EngineTests(SynchronousTestCase):
    """Real engines, on a machine without Berkeley DB."""

    def setUp(self):
        self.installed = {SEMIDBM, SQLITE}
        for module in (engines, folder):
            self.patch(module, "is_installed", lambda engine: engine in self.installed)
        self.patch(convert, "SLICE_RECORDS", 30)
        self.path = os.path.abspath(self.mktemp())
        with closing(open_tables(RealDisk(), f"{self.path}/tables", AUTO)) as tables:
            head = Head(CLUSTER, index=5, term=1, hash=updated(EMPTY, dict.fromkeys(RECORDS), RECORDS))
            tables.open().apply(Batch({**RECORDS, HEAD.letter: HEAD.codec.encode(head)}))

    def machine(self, path=None, engine=AUTO):
        machine = MetadataMachine(open_tables(RealDisk(), f"{path or self.path}/tables", engine), CLUSTER)
        self.addCleanup(machine.close)
        return machine

    def started(self, above, engine=AUTO):
        """The engine after the checks of a start."""
        check_folder(MetaConfig("m", {"m": "h:1"}, "", self.path, KEY, store=engine, convert_above=above), RealDisk())
        with closing(self.machine()) as machine:
            self.assertEqual(dict(scan_all(machine.store, b"~")), RECORDS)
            return machine.store.engine

    def test_start(self):
        """A start converts tables that are too large to SQLite, and leaves small ones in semidbm."""
        self.assertEqual([self.started(101), self.started(100)], [SEMIDBM, SQLITE])

    def test_berkeleydb(self):
        """Once Berkeley DB is installed, a start converts tables of any size to it."""
        if not is_installed(BERKELEYDB):
            raise SkipTest("berkeleydb is not installed")
        self.installed.add(BERKELEYDB)
        self.assertEqual(self.started(1000), BERKELEYDB)

    def test_chosen_engine(self):
        """Tables stay with semidbm if DFS_STORE says so."""
        self.assertEqual(self.started(1, SEMIDBM), SEMIDBM)

    def test_no_other_engine(self):
        """A Python without sqlite3 starts with what it has, and a conversion says what is missing."""
        self.installed.remove(SQLITE)
        self.assertEqual(self.started(1), SEMIDBM)
        self.assertIn("sqlite3", str(self.assertRaises(NotConverted, self.machine().convert_next)))

    def test_entries_meanwhile(self):
        """What is applied between the slices is in the new store."""
        machine = self.machine()
        while machine.convert_next():
            machine.apply([Command(machine.applied().index + 1, 1, b"")])
        applied = machine.applied()
        machine.close()
        machine = self.machine()
        self.assertEqual((machine.store.engine, machine.applied()), (SQLITE, applied))
        self.assertGreater(applied.index, 10)

    def test_waits_for_readers(self):
        """A snapshot or a backup that is being read is not cut off: the switch comes after its close."""
        machine = self.machine()
        for open_source in (machine.open_backup, machine.open_snapshot):
            source = open_source()
            while machine.convert_next():
                pass
            self.assertTrue(source.read(1 << 20))
            self.assertEqual(machine.store.engine, SEMIDBM)
            source.close()
        machine.convert_next()
        self.assertEqual(machine.store.engine, SQLITE)

    def received(self, receiver):
        """Its engine after a snapshot.  It tries to convert meanwhile."""
        with closing(self.machine()) as sender:
            source, sink = sender.open_snapshot(), receiver.receive_snapshot()
            while piece := source.read(100):
                sink.write(piece)
                self.assertFalse(receiver.convert_next())
            sink.commit()
            self.assertEqual(receiver.state_hash(), sender.state_hash())
        self.assertEqual(dict(scan_all(receiver.store, b"~")), RECORDS)
        return receiver.store.engine

    def test_snapshot(self):
        """A large snapshot or backup is loaded into SQLite, unless semidbm was chosen.  A small one is not."""
        self.assertEqual(self.received(self.machine(f"{self.path}-small")), SEMIDBM)
        self.patch(raft_snapshot, "LARGE_STREAM_BYTES", 500)
        self.assertEqual(self.received(self.machine(f"{self.path}-large")), SQLITE)
        self.assertEqual(self.received(self.machine(f"{self.path}-chosen", SEMIDBM)), SEMIDBM)

    def test_snapshot_ends_a_conversion(self):
        """A snapshot that arrives takes the place of the unfinished copy."""
        receiver = self.machine(f"{self.path}-other")
        self.assertTrue(receiver.convert_next())
        self.assertEqual((self.received(receiver), receiver.is_converting), (SEMIDBM, False))


class RunningTests(SynchronousTestCase):
    """Three simulated members, whose tables are too large at once."""

    def start(self, above=0):
        self.patch(convert, "SLICE_RECORDS", 2)
        self.cluster = Cluster(configure=lambda config: growing(config, above, times=1))
        self.world = self.cluster.world
        for meta in self.cluster.metas:
            meta.start()
        for meta in self.cluster.metas:
            self.world.run_until(meta.server.ready)
        self.addCleanup(self.cluster.stop)

    def generations(self):
        return [read_marker(meta.host.disk, "/data/tables").generation for meta in self.cluster.metas]

    def alarms(self, meta):
        return [alarm.kind for alarm in meta.server._alarms.present(())]

    def test_one_at_a_time(self):
        """While one member converts the others wait, and then each has its turn, without an alarm."""
        self.start()
        machines = [meta.server._machine for meta in self.cluster.metas]
        sources = [machine.open_snapshot() for machine in machines]  # so the first cannot finish
        self.world.run(20.0)
        self.assertEqual(sum(machine.is_converting for machine in machines), 1)
        for source in sources:
            source.close()
        self.world.run(20.0)
        self.assertEqual((self.generations(), [*map(self.alarms, self.cluster.metas)]), ([2, 2, 2], [[], [], []]))

    def test_small_tables_stay(self):
        """Nothing is converted below the mark."""
        self.start(above=1000)
        self.world.run(10.0)
        self.assertEqual(self.generations(), [1, 1, 1])

    def test_dead_member(self):
        """A member that is down holds up nobody."""
        self.start()
        self.cluster.metas[0].host.kill()
        self.world.run(30.0)
        self.assertEqual(self.generations()[1:], [2, 2])

    def test_failure(self):
        """A member that cannot write the copy goes on, says so once that is overdue, and tries again later."""
        self.patch(store_growth, "RETRY_TICKS", 30)
        self.start()
        meta = self.cluster.metas[0]
        meta.host.disk.inject("pwrite", "/data/tables/tables-000002", DiskFull, errno.ENOSPC)
        self.world.run(20.0)
        self.assertEqual((self.generations(), self.alarms(meta), meta.fatal), ([1, 2, 2], ["metadata-store"], []))
        self.world.run(30.0)
        self.assertEqual((self.generations(), self.alarms(meta)), ([2, 2, 2], []))

    def test_short_of_space(self):
        """No copy is begun on a disk on which the member is short of space."""
        self.start()
        space = self.cluster.metas[0].server._disk_space
        space.stop()
        space.is_short = True
        self.world.run(20.0)
        self.assertEqual(self.generations(), [1, 2, 2])
