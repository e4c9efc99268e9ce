"""The scrub of the tables, while they change and over restarts."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.errors import StoreCorrupt
from dfs.kv.interfaces import Batch
from dfs.kv.state_hash import EMPTY, updated
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.tables.scrub import FILE_NAME, Scrub
from dfs.metaserver.test.bench import CLUSTER, Bench
from dfs.simulation.cluster.disk_view import peek, write_file
from dfs.simulation.world.host import World


class ScrubTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bench, self.disk = Bench(), World(1).host("meta").disk
        self.disk.make_folders("/tables")
        self.restart()
        self.bench.nodes(20)

    def restart(self) -> None:
        self.machine = self.bench.machine = MetadataMachine(self.bench.folder, CLUSTER)
        self.machine.scrub.keep_in(self.disk, "/tables", self.machine.state_hash())

    def finish(self) -> int:
        """Returns how many more records the pass reads."""
        count = 0
        while not self.machine.scrub_next(1):
            count += 1
        return count

    def test_changes_between_slices(self) -> None:
        """Records that come, change and go on both sides of the position, and at it, cause no false alarm."""
        for seed in range(30):
            chance, store, scrub, total = Random(seed), Bench().machine.store, Scrub(), EMPTY
            for _ in range(100):
                keys = [bytes([1, chance.randrange(8)]) + bytes(chance.randrange(2)) for _ in range(3)]
                changes = {key: chance.choice((None, b"", chance.randbytes(2))) for key in keys}
                originals = {key: store.get(key) for key in keys}
                store.apply(Batch(changes))
                total = updated(total, originals, changes)
                scrub.follow(originals, changes)
                scrub.read(store, total, 1 + chance.randrange(3))

    def test_damage(self) -> None:
        """A record that is lost, added or changed ends the pass, and the machine answers nothing after that."""
        key, value = self.machine.store.scan(b"", None, 1, reverse=True)[0]
        store = self.machine.store
        for changed, wrong in ((key, None), (key + b"x", b""), (key, value + b"x")):
            self.restart()
            store.apply(Batch({changed: wrong}))
            self.assertRaises(StoreCorrupt, self.finish)
            self.assertRaises(StoreCorrupt, lambda: self.machine.store)
            self.assertRaises(StoreCorrupt, self.bench.node, "another")
            store.apply(Batch({key + b"x": None, key: value}))

    def test_restart(self) -> None:
        """A pass goes on where the tables were last synced, with the entries that were applied since it began."""
        whole = self.finish()
        self.machine.scrub_next(whole - 3)
        self.bench.node("a")
        self.machine.sync()
        self.restart()
        self.assertLess(self.finish(), 6)

    def test_position_of_other_tables(self) -> None:
        """After a crash that has left other tables than were synced, the pass begins again."""
        self.machine.scrub_next(30)
        self.machine.sync()
        self.bench.node("a")
        self.restart()
        self.assertEqual(self.finish(), self.machine.store.count())

    def test_damaged_position(self) -> None:
        """Damage to the scrub's own file is not taken for damage to the tables."""
        self.machine.scrub_next(30)
        self.machine.sync()
        saved = peek(self.disk, f"/tables/{FILE_NAME}") or b""
        self.assertGreater(len(saved), 77)
        for at in range(len(saved)):
            for damaged in (saved[:at], saved[:at] + bytes([saved[at] ^ 1]) + saved[at + 1 :]):
                self.disk.unlink(f"/tables/{FILE_NAME}")
                write_file(self.disk, f"/tables/{FILE_NAME}", damaged)
                self.restart()
                self.assertEqual(self.machine.scrub.position, b"")

    def test_nothing_is_written_between_passes(self) -> None:
        """So the scrub wakes no disk."""
        self.machine.sync()
        self.assertEqual(self.disk.list_folder("/tables"), [])
