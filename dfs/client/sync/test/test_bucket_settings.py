"""The table of settings is complete, and its columns are true.  CONTRIBUTING.md has the steps for a new setting.

dfs.test.functional.test_minio_settings tries each row with real sources.
"""

from attrs import fields, has
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.test.test_named_commands import faults_of
from dfs.client.backup.source.settings import apply_settings
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.errors import FileExists, Locked, PreconditionFailed
from dfs.client.importing import settings as readers
from dfs.client.s3_formats import s3_metadata as metadata
from dfs.client.s3_formats.cors import OPEN_CORS
from dfs.client.sync import bucket_settings as table
from dfs.client.sync.bucket_settings import SETTINGS, Fate, Stored
from dfs.codec.fields import layout_of
from dfs.gateway.s3.operations import OPERATIONS
from dfs.metaserver.apply import effects
from dfs.metaserver.apply.table import is_change
from dfs.metaserver.tables.records import RemovalRecord
from dfs.protocol import messages as m
from dfs.protocol.messages.public import PublicBlock
from dfs.protocol.values import TAG, LockMode, Properties
from dfs.test.pieces import ROOT

NO_SETTINGS = {"", "list-type", "versions", "uploads", "delete", "events"}
"""The sub-resources of a bucket that list or change its objects."""

SAMPLES = {
    table.VERSIONING: m.Versioning.ENABLED,
    table.LOCKING: m.Locking(),
    table.POLICY: (m.Rule("a/www/", m.Right.READ),),
    table.BLOCK: PublicBlock.IS_SET | PublicBlock.ACLS,
    table.OWNERSHIP: "ObjectWriter",
    table.LIFECYCLE: (m.ExpiryRule("a/tmp/", 10**9),),
    table.CORS: OPEN_CORS,
    table.SLASHES: True,
    table.TAGS: {"site": "home"},
    table.QUOTA: 10**9,
    table.NOTIFICATIONS: (m.EventRule("app", ("s3:ObjectCreated:*",)),),
    table.WEBSITE: {metadata.WEBSITE_INDEX: "index.html"},
    table.REGION: {metadata.LOCATION: "eu-west-1"},
    table.OTHER_PROPERTIES: {"colour": "red"},
    table.WINDOW: 3_600_000,
    table.SCHEDULES: (m.Schedule(86_400_000, 3),),
    table.FEED: True,
    table.EXEMPTION: True,
}
"""A value for each row that a restore of all buckets carries.  ``set_all`` sets three more by hand."""

STORED = [row for row in SETTINGS if row.stored]


def paths(value, before=""):
    """The dotted paths of its fields.  A row may name a whole field, or each of the fields within it."""
    named = {path for row in SETTINGS for path in row.stored}
    for field in fields(type(value)):
        path = before + field.name
        inner = getattr(value, field.name)
        yield from paths(inner, f"{path}.") if has(type(inner)) and path not in named else [path]


class DocumentTests(SynchronousTestCase):
    def test_copying(self):
        """The table in copying.md has each row with its true fates, and the commands that it names exist."""
        words = {Fate.CARRIED: "carried", Fate.NAMED: "named", Fate.LEFT: "lost", Fate.ABSENT: "-"}
        text = (ROOT / "doc/internals/copying.md").read_text("utf-8")
        lines = text.partition("| setting | set by |")[2].partition("\n\n")[0].splitlines()[2:]
        documented = {title: cells for title, *cells in (line.strip("| ").split(" | ") for line in lines)}
        self.assertEqual(set(documented), {row.title for row in SETTINGS})

        for row in SETTINGS:
            set_by, *fates = documented[row.title]
            first_words = [cell.split()[0].strip(".,") for cell in fates]
            self.assertEqual(first_words, [words[row.rename], words[row.mirror], words[row.imports]], row.title)
            self.assertIs(row.undo, row.rename, row.title)
            self.assertEqual(faults_of(set_by, "doc/internals/copying.md"), [], row.title)

    def test_formats(self):
        """formats.md names each field that a feature level has added to the settings of a folder."""
        text = (ROOT / "doc/internals/formats.md").read_text("utf-8")
        added = [field.name for field in layout_of(m.FolderSettings).fields if field.since]
        self.assertEqual([name for name in added if f"`{name}`" not in text], [])


class TableTests(MirrorCase):
    def test_complete(self):
        """Each stored field and each sub-resource of S3 has a row, and each row has what its columns need."""
        declared = {row.title for row in vars(table).values() if isinstance(row, table.BucketSetting)}
        self.assertEqual({row.title for row in SETTINGS}, declared)
        self.assertEqual({path for row in SETTINGS for path in row.stored}, set(paths(Stored())))
        kept_for_undo = {each.name for each in fields(RemovalRecord)} - {"folder"}
        self.assertLessEqual(kept_for_undo, {each.name for each in fields(Stored)})
        of_buckets = {route.partition("?")[2] for route in OPERATIONS if "/bucket/key" not in route}
        self.assertEqual({name for row in SETTINGS for name in row.subresources}, of_buckets - NO_SETTINGS)

        imported = {each.row for each in (readers.VersioningSetting, readers.LockSetting, *readers.OPTIONAL)}
        self.assertEqual(imported, {row for row in SETTINGS if row.imports is Fate.CARRIED})
        for row in SETTINGS:
            self.assertEqual(row.imports is Fate.NAMED, bool(row.probe and row.instead), row.title)
            self.assertEqual(row.set is None, not row.stored, row.title)
            self.assertEqual(row.mirror is Fate.ABSENT, not row.stored, row.title)

    def stored(self, folder):
        return self.do(Stored.read(self.fs, folder))

    def present(self, folder):
        stored = self.stored(folder)
        return {row.title for row in STORED if row.get(stored) is not None}

    def set_all(self):
        """The default encryption is stored as on a cluster with encrypted disks."""
        self.do(self.fs.notify.add("http://hook.invalid/", name="app"))
        self.do(self.fs.folders.set_redundancy("a", "1"))
        self.do(self.fs.users.set_public_policy("a/", None, m.Right.LIST))
        encrypted = Properties().changed({metadata.DEFAULT_ENCRYPTION: "AES256"})
        self.do(self.fs.folders.set_properties("a", encrypted, Properties()))
        for row, value in SAMPLES.items():
            self.do(row.set(self.fs, "a/", value))
            self.assertEqual(row.get(self.stored("a/")), value, row.title)
        self.assertEqual(self.present("a/"), {row.title for row in STORED})

    def test_setting_is_a_change(self):
        """Each setting is set by a command that counts as a change and names its ``folder``.  Otherwise a mirror of all
        buckets would not copy the new value, and the end of a fork could drop it without a word."""
        self.do(self.fs.notify.add("http://hook.invalid/", name="app"))
        applied = []
        note_success = effects.note_success
        self.patch(effects, "note_success", lambda state, each: applied.append(each) or note_success(state, each))
        for row, value in SAMPLES.items():
            applied.clear()
            self.do(row.set(self.fs, "a/", value))
            self.assertIn("a/", [getattr(each, "folder", None) for each in applied if is_change(each)], row.title)

    def test_rename_and_undo(self):
        """A renamed folder has the settings that the table says, and so has the old one after an undo."""
        self.do(self.fs.mirrors.remove("m"))
        self.do(self.fs.users.remove("reader"))  # a right in the folder would keep its quota
        self.do(self.fs.folders.make("a"))
        self.delete("kept", "old", "gone")  # their versions would keep the settings that govern them
        self.set_all()
        self.world.run(10)
        self.do(self.fs.folders.rename("a", "moved"))
        self.assertEqual(self.present("moved/"), {row.title for row in STORED if row.rename is Fate.CARRIED})
        self.assertEqual(self.present("a/"), {row.title for row in (table.WINDOW, table.SCHEDULES, table.FEED)})
        self.do(self.fs.history.undo("a/", "5s"))
        self.assertEqual(self.present("a/"), {row.title for row in STORED if row.undo is Fate.CARRIED})

    def test_old_name_with_versions(self):
        """A bucket that is made again under a former name has only the settings that govern the old versions."""
        self.do(self.fs.mirrors.remove("m"))
        self.do(self.fs.folders.make("a"))
        self.set_all()
        self.do(self.fs.folders.rename("a", "moved"))  # the versions stay behind
        self.do(self.fs.folders.make("a"))
        of_history = (table.WINDOW, table.SCHEDULES, table.FEED)
        of_versions = (table.VERSIONING, table.LOCKING, table.QUOTA, table.REDUNDANCY)
        self.assertEqual(self.present("a/"), {row.title for row in (*of_history, *of_versions)})

    def test_restore(self):
        """Each setting is given back with its value, or is named."""
        self.set_all()
        self.round()
        self.mirror("restore dfs:b dfs:c --from admin --without-locks")
        named = [row.title for row in STORED if row.mirror is Fate.NAMED] + [table.ENCRYPTION.title]
        self.assertIn(f"you must set yourself: {', '.join(named)}", self.out.getvalue() + self.errors.getvalue())
        self.assertEqual(self.present("c/"), {row.title for row in STORED} - set(named))
        restored = self.stored("c/")
        for row, value in (SAMPLES | {table.LIFECYCLE: (m.ExpiryRule("c/tmp/", 10**9),)}).items():
            self.assertEqual(row.get(restored), value if row.mirror is Fate.CARRIED else None, row.title)

    def test_own_settings(self):
        """A folder keeps those that it has, which are named, and gets the others.  The state is one of 0.5.0."""
        self.do(self.fs.folders.set_tags("a", {"site": "new"}))
        saved = {"quota": 0, "properties": {"dfs.s3.drops-slashes": "1", f"{TAG}site": "old"}}
        rest = self.do(apply_settings(self.fs, "a/", saved | {"others": ["public access"]}))
        self.assertEqual((rest.left, rest.own), (["public access"], [table.TAGS.title]))
        stored = self.stored("a/")
        self.assertEqual((table.TAGS.get(stored), table.SLASHES.get(stored), stored.quota), ({"site": "new"}, True, 0))

    def test_suspended_versioning(self):
        """It comes back as that."""
        self.do(self.fs.versions.suspend("a"))
        self.round()
        self.mirror("restore dfs:b dfs:c --from admin")
        self.assertIs(self.stored("c/").settings.versioning, m.Versioning.SUSPENDED)

    def test_restore_of_locked_files(self):
        """It is refused until the folder locks each file that arrives."""
        for folder in "a/", "c/":
            self.do(self.fs.versions.enable(folder))
            self.do(self.fs.versions.set_locking(folder))
        self.round()
        for folder in "c", "d":
            self.assertRaises(PreconditionFailed, self.mirror, f"restore dfs:b dfs:{folder} --from admin")
            self.assertEqual(self.tree(f"{folder}/"), {})

        self.do(self.fs.versions.set_locking("c/", m.Locking(LockMode.GOVERNANCE, 86_400_000)))
        self.mirror("restore dfs:b dfs:c --from admin")
        self.assertIn("default lock of c/", self.out.getvalue() + self.errors.getvalue())
        version_id = self.do(self.fs.stat("c/kept")).version_id
        self.assertRaises(Locked, self.do, self.fs.versions.erase("c/kept", version_id))

    def test_restore_into_a_public_folder(self):
        """It is refused, unless the mirrored folder was as public."""
        self.do(self.fs.folders.make("c"))
        self.do(self.fs.users.set_public("c/", m.Right.READ))
        self.round()
        self.assertRaises(FileExists, self.mirror, "restore dfs:b dfs:c --from admin")
        self.assertEqual(self.tree("c/"), {})
        self.do(self.fs.users.set_public("a/", m.Right.READ))
        self.round()
        self.mirror("restore dfs:b dfs:c --from admin")
        self.assertEqual(self.tree("c/"), self.tree("a/"))
