"""After a fork, no timer erases a file that the other branch may have restored (S85)."""

from attrs import evolve

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.cluster import lineage
from dfs.metaserver.apply.test.test_past import PastCase
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import UNENDING_MS, LineageRecord
from dfs.protocol import messages as m
from dfs.protocol.levels import LEVEL
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.values import NOTHING

TRASH_MS = 20_000


class EndedForkTests(PastCase):
    def setUp(self):
        super().setUp()
        self.bench.do(c.BeginRun(1, self.bench.time_ms, 0, 1, 0))
        self.bench.do(c.SetTrashTime(TRASH_MS))

    def deleted(self, name):
        self.put(name)
        return self.do(m.DeleteFile, name, None).file_id

    def part(self):
        """The tables are put back to this moment.  Returns the branch that had gone on from it."""
        shared = self.bench.machine.lineage
        self.bench.do(c.BeginRun(2, self.bench.time_ms, 0, 1, 0))
        self.wait(2)
        return m.Fork(evolve(shared, changes=shared.changes + 1), "nas:/mnt/3/metadata", has_member=True)

    def choose(self, fork):
        self.bench.do(m.ReportWitness(fork))
        self.bench.do(m.EndForks((fork,)))
        self.wait(TRASH_MS // 1000)
        self.tend()
        self.tend()

    def spared(self):
        return [file.name for _, file in schema.FILES.page(self.tables, 99) if file.ends_ms == UNENDING_MS]

    def test_trash(self):
        """What was deleted before the branches parted stays until a person restores or purges it.  What the chosen
        branch has deleted since goes as usual."""
        restored, purged = self.deleted("a/restored"), self.deleted("a/purged")
        fork = self.part()
        own = self.deleted("a/own")
        self.choose(fork)
        self.assertEqual(self.spared(), ["a/restored", "a/purged"])
        self.assertEqual(queries.next_in_trash(self.tables, 9), [])
        self.assertIsNone(schema.FILES.get(self.tables, own))

        self.do(m.RestoreFile, restored, "", NOTHING)
        self.do(m.DeleteFile, None, purged)
        self.assertEqual((list(self.listing()), self.spared()), (["a/restored"], []))

        self.do(m.DeleteFile, "a/restored", None)
        self.wait(TRASH_MS // 1000)
        self.tend()
        self.assertIsNone(schema.FILES.get(self.tables, restored))

    def test_full_disks(self):
        """A lack of space does not end it either, and is not said to have."""
        file_id = self.deleted("a/1")
        self.bench.do(m.EndForks((self.part(),)))
        answer = self.bench.do(c.PurgeTrash((file_id,), True, m.TrashCause.DISKS))
        self.assertEqual((answer.count, self.spared(), schema.TRASH_CUT.get(self.tables)), (0, ["a/1"], None))

    def test_window(self):
        """The other branch may have undone the delete, so the file passes from the history to the trash."""
        self.bench.do(c.SetTrashTime(0))
        self.configure(window_ms=TRASH_MS)
        self.deleted("a/1")
        self.choose(self.part())
        self.assertEqual(self.spared(), ["a/1"])

    def test_version(self):
        """The other branch may have made an older version the latest."""
        for trash_ms, name in (0, "a/1"), (TRASH_MS, "a/2"):
            self.bench.do(c.SetTrashTime(trash_ms))
            self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
            self.deleted(name)
            (older,) = (each for each in self.versions() if each.name == name and each.info)
            self.bench.do(m.EndForks((m.Fork(Lineage((Run(7 + trash_ms),), changes=9), "position"),)))
            self.do(m.EraseVersion, name, older.version_id, False)
            self.wait(TRASH_MS // 1000)
            self.tend()
            self.assertIn(name, self.spared())

    def test_former_name(self):
        """The record that a rename leaves is no deleted file, and does not appear in the trash."""
        self.put("a/1")
        self.do(m.RenameFile, "a/1", "a/2", True)
        self.choose(self.part())
        self.assertEqual((self.spared(), queries.next_in_trash(self.tables, 9)), ([], []))

    def test_unknown_parting(self):
        """If the two branches list no common run, all that is in the trash stays."""
        self.part()
        self.deleted("a/1")
        self.choose(m.Fork(Lineage((Run(77),), changes=9), "position"))
        self.assertEqual(self.spared(), ["a/1"])

    def test_beside_the_previous_release(self):
        """The tables are those that 0.6.0 makes of the same entries (S39)."""
        self.patch(lineage, "SPARING_LEVEL", LEVEL + 1)
        self.deleted("a/1")
        self.choose(self.part())
        self.assertEqual((self.spared(), self.bench.machine.lineage_record.spared_until), ([], 0))

    def test_golden_bytes(self):
        """The new field follows the bytes of earlier releases (S39)."""
        golden = "010000000000000000" + "0000000000000005"
        self.assertEqual(schema.LINEAGE.codec.encode(LineageRecord(spared_until=5)).hex(), golden)
