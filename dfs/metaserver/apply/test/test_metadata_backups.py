"""When a backup of the metadata is due, and how it shares the tables with Raft."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv import snapshot
from dfs.kv.errors import SnapshotTooOld
from dfs.kv.interfaces import Batch
from dfs.metaserver.apply import commands
from dfs.metaserver.tables import metadata_backups, schema
from dfs.metaserver.tables.metadata_backups import HOUR_MS, HOURLY_LENGTH, Changes
from dfs.metaserver.tables.records import BackupRecord
from dfs.metaserver.test.bench import Bench
from dfs.protocol.errors import Busy
from dfs.protocol.messages import KeepBackup, TablesMoment


class BackupTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bench = Bench()
        self.bench.upgrade()
        self.bench.nodes(3)

    def is_due(self, time_ms: int, changed: int = 0, key_number: int = 0, reach: tuple[int, int] = (0, 0)) -> bool:
        store, head = self.bench.machine.store, evolve(self.bench.machine.head, time_ms=time_ms)
        store.apply(Batch({schema.HEAD.letter: schema.HEAD.codec.encode(head)}))
        return metadata_backups.describe(store, Changes(changed), 0, key_number, reach=reach).is_due

    def back_up(self, length: int, took_ms: int = 0) -> None:
        file_id = self.bench.store_file(f"backup of {length}").file_id
        file = evolve(schema.FILES.get(self.bench.machine.store, file_id), created_ms=took_ms)
        self.bench.machine.store.apply(Batch({schema.FILES.key(file_id): schema.FILES.codec.encode(file)}))
        row = BackupRecord(KeepBackup(file_id, TablesMoment(100, 0, 0, 0), length))
        self.bench.machine.store.apply(Batch({schema.BACKUPS.key(file_id): schema.BACKUPS.codec.encode(row)}))

    def test_first(self) -> None:
        """The first backup waits for an hour, and for a file."""
        self.assertFalse(self.is_due(HOUR_MS))
        self.bench.store_file("a")
        self.assertEqual([self.is_due(HOUR_MS - 1), self.is_due(HOUR_MS)], [False, True])

    def test_interval(self) -> None:
        """A change is backed up hourly, and less often in long tables.  Without one no backup is ever due."""
        self.back_up(1000)
        self.assertEqual([self.is_due(HOUR_MS - 1, 101), self.is_due(HOUR_MS, 101)], [False, True])
        self.assertFalse(self.is_due(1000 * HOUR_MS, 100))
        self.back_up(5 * HOURLY_LENGTH)
        self.assertEqual([self.is_due(4 * HOUR_MS, 101), self.is_due(5 * HOUR_MS, 101)], [False, True])

    def test_rest(self) -> None:
        """A backup that took three hours is followed by sixty of rest, unless its key is about to be retired."""
        self.back_up(100 * HOURLY_LENGTH, took_ms=3 * HOUR_MS)
        self.assertEqual([self.is_due(63 * HOUR_MS - 1, 101), self.is_due(63 * HOUR_MS, 101)], [False, True])
        self.assertTrue(self.is_due(HOUR_MS, key_number=1))

    def test_clock_that_jumped(self) -> None:
        """A small backup during which the wall clock went on by a year does not put the next one off."""
        self.back_up(1000, took_ms=9000 * HOUR_MS)
        self.assertTrue(self.is_due(HOUR_MS, 101))

    def test_log(self) -> None:
        """A long log makes a backup due within a minute, and one that does not reach back to it within an hour."""
        self.assertEqual([self.is_due(0, reach=(0, 5)), self.is_due(HOUR_MS, reach=(5, 0))], [True, True])
        self.back_up(1000)
        self.assertEqual([self.is_due(60_000, reach=each) for each in ((99, 100), (100, 0))], [True, False])
        self.assertEqual([self.is_due(HOUR_MS, reach=each) for each in ((100, 0), (98, 99))], [True, False])

    def test_new_key(self) -> None:
        """A rotation of the cluster's key makes a backup due within a minute."""
        self.back_up(1000)
        self.assertTrue(self.is_due(60_000, key_number=1))

    def test_raft_comes_first(self) -> None:
        """A snapshot for a member ends a backup's stream, and no backup begins until that snapshot is closed."""
        backup, source = self.bench.machine.open_backup(), self.bench.machine.open_snapshot()
        self.assertFalse(backup.is_open)
        self.assertRaises(Busy, self.bench.machine.open_backup)
        source.close()
        self.assertTrue(self.bench.machine.open_backup().is_open)

    def test_bounded_memory(self) -> None:
        """A backup that is not read is given up once too many records have changed."""
        self.patch(snapshot, "MAX_IMAGES", 1500)
        backup = self.bench.machine.open_backup()
        self.bench.do(commands.AdvanceTime())
        self.assertTrue(backup.is_open)
        self.bench.store_file("a", 3)
        self.assertFalse(backup.is_open)

    def test_transfer_too_old(self) -> None:
        """The stream for a member fails then, and the tables do not count as damaged."""
        self.patch(snapshot, "MAX_IMAGES", 1500)
        source = self.bench.machine.open_snapshot()
        self.bench.store_file("a", 3)
        self.assertRaises(SnapshotTooOld, source.read, 1 << 20)
        self.assertIsNone(self.bench.machine.damage)
        self.assertTrue(self.bench.machine.open_snapshot().read(1 << 20))
