"""Versions that bring their time from another service."""

from attrs import evolve

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.test.test_folders import DAY
from dfs.metaserver.apply.test.test_past import COMPLIANCE, WALL, PastCase
from dfs.metaserver.tables import expiry
from dfs.metaserver.test.bench import CHUNK
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.messages import Locking, Versioning
from dfs.protocol.values import ANYTHING, TAG, FileSpec, Lock, Properties, Provenance

OLD = Provenance(WALL - 10 * DAY, 10 * DAY, import_id=7)
NULL = evolve(OLD, is_null=True)


class ProvenanceTests(PastCase):
    def bring(self, provenance=OLD, lock=None, name="a/1"):
        shape = name, None, CHUNK, 3, 2, 7, ((1, 2, 3),), ANYTHING
        spec = FileSpec(lock, provenance=provenance)
        granted = self.bench.do(c.CreateUpload(self.bench.operation(), *shape, spec=spec))
        self.bench.write(granted, granted.placements[0])
        return self.bench.finish(granted.file_id, granted.epoch, 1)

    def lock_folder(self):
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.do(m.SetLocking, "a/", Locking(COMPLIANCE, DAY, DAY))

    def test_order_and_times(self):
        """Versions and markers keep equal times and their null id, although versioning is suspended."""
        self.do(m.SetVersioning, "a/", Versioning.SUSPENDED)
        self.bring(NULL)
        self.do(m.MarkDeleted, "a/1", self.bring().file_id, OLD)
        found = [(each.changed_ms, bool(each.version_id), bool(each.info), each.provenance) for each in self.versions()]
        time = OLD.time_ms
        self.assertEqual(found, [(time, True, False, OLD), (time, True, True, OLD), (time, False, True, NULL)])

    def test_marker_spares_a_new_file(self):
        """An imported marker that expects no file does not hide one."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.put("a/1")
        self.assertRaises(errors.FileExists, self.do, m.MarkDeleted, "a/1", 0, OLD)

    def test_default_lock_counts_from_now(self):
        """An old time does not shorten it."""
        self.lock_folder()
        for provenance in OLD, Provenance(OLD.time_ms):
            self.assertGreaterEqual(self.bring(provenance).lock.until_ms, WALL + DAY)

    def test_imported_locks(self):
        """They stay as they were: none, ended, or longer than the folder allows."""
        self.lock_folder()
        self.assertIsNone(self.bring(lock=Lock()).lock)
        for lock in Lock(COMPLIANCE, WALL - DAY), Lock(COMPLIANCE, WALL + 9 * DAY):
            self.assertEqual((info := self.bring(lock=lock)).lock, lock)
        self.assertRaises(errors.Locked, self.do, m.EraseVersion, "a/1", info.version_id, True)

    def test_locked_null_version(self):
        """Neither an imported null version nor such a marker replaces it, whether it is the newest or not."""
        self.lock_folder()
        present = self.bring(NULL, Lock(COMPLIANCE, WALL + DAY))
        for _ in range(2):
            self.assertRaises(errors.Locked, self.bring, NULL)
            self.assertRaises(errors.Locked, self.do, m.MarkDeleted, "a/1", present.file_id, NULL)
            present = self.bring()

    def test_changes_are_noted(self):
        """New tags mark the version unless the import sets them, and a renamed file is no longer an imported one."""
        self.bring()
        for by_import in False, True:
            info = self.do(m.SetProperties, "a/1", 0, Properties().changed({TAG + "k": "v"}), None, 0, by_import)
            self.assertEqual(info.spec.provenance.is_amended, not by_import)
        self.assertIsNone(self.do(m.RenameFile, "a/1", "a/2", False).spec)

    def test_age_of_files(self):
        """A file expires by its former age, also after a rename, but only if both clocks give it that age."""
        self.do(c.SetExpiry, "a/", m.Expiry((m.ExpiryRule("a/", 5 * DAY),)), None, WALL)
        given = {"a/old": OLD, "a/theirs": evolve(OLD, age_ms=DAY), "a/ours": evolve(OLD, time_ms=WALL - DAY)}
        ids = tuple(self.bring(provenance, name=name).file_id for name, provenance in given.items())
        self.do(m.RenameFile, "a/old", "a/moved", False)
        self.assertEqual(expiry.due_names(self.tables, self.bench.time_ms), ["a/moved"])
        self.bench.do(c.ExpireFiles("a/", WALL, ids))
        self.assertEqual(list(self.listing()), ["a/ours", "a/theirs"])

    def test_age_of_older_versions(self):
        """It counts from the former time of the next version."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        first, second = self.bring(), self.bring()
        self.do(m.MarkDeleted, "a/1", second.file_id, Provenance(WALL - DAY, DAY, 7))
        look = expiry.VersionScan("a/1")
        look.read(self.tables, [m.ExpiryRule("a/", 0, older_after_ms=5 * DAY)], self.bench.time_ms)
        self.assertEqual([each.version_id for each, _ in look.old], [first.version_id])
