"""A rule of `dfs public` ends with its folder, and a rename drops no protection of a bucket."""

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.files import snapshots
from dfs.metaserver.apply.test.test_folders import FolderCase
from dfs.metaserver.tables import folders
from dfs.metaserver.tables.schema import pin_of
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.errors import Forbidden
from dfs.protocol.levels import LEVEL_10
from dfs.protocol.messages.imports import IMPORT_KEY
from dfs.protocol.messages.public import merged
from dfs.protocol.values import Properties
from dfs.simulation.checks.history import history_problem

READ = m.Right.READ.value
BLOCK = 31
DENY = m.Statement(True, m.Action.GET.value, ("a/*",))


class PublicCase(FolderCase):
    def setUp(self):
        super().setUp()
        self.bench.do(c.PinMember(pin_of(LEVEL_10), bytes(16)))
        self.bench.do(c.SetTrashTime(60_000))
        self.count()
        self.store("a/other", "a/pub/1", "a/pub/2", "a/pub/3")
        self.addCleanup(lambda: self.assertEqual(history_problem(self.tables), ""))

    def public(self, bucket="a/"):
        return folders.get_folder(self.tables, bucket).settings.public

    def opened(self):
        return [rule.prefix for rule in self.public().rules("a/")]

    def publish(self, prefix, is_of_0_8_0=False):
        former = self.public().rules("a/")
        policy = m.PublicPolicy(merged([*former, m.Rule(prefix, READ)]))
        self.do(m.SetPublic, "a/", policy, 0, former, None, "" if is_of_0_8_0 else prefix)

    def store_policy(self, policy, block=None, bucket="a/"):
        self.do(m.SetPublic, bucket, policy, None, None, block)

    def delete(self, *names):
        for name in names:
            self.do(m.DeleteFile, name, None)


class EndTests(PublicCase):
    def setUp(self):
        super().setUp()
        self.bench.upgrade()

    def test_marker_last(self):
        """A folder that only runs empty stays public.  Its removal ends that, and no other rule."""
        self.publish("a/pub/")
        self.publish("a/pub2/")
        self.delete("a/pub/1", "a/pub/2", "a/pub/3")
        self.assertEqual(self.opened(), ["a/pub/", "a/pub2/"])
        self.do(m.RemoveFolder, "a/pub/")
        self.assertEqual(self.opened(), ["a/pub2/"])

    def test_marker_first(self):
        """A folder stays public while it has a file.  A rule for a beginning of its names ends with it too."""
        self.publish("a/pub/2026-")
        self.delete("a/pub/", "a/pub/1", "a/pub/2")
        self.assertEqual(self.opened(), ["a/pub/2026-"])
        self.do(m.RenameFile, "a/pub/3", "a/3", False)
        self.assertEqual(self.public(), m.Public())

    def test_bucket_runs_empty(self):
        """A public bucket does not vanish with its last file, or a later one of its name would be public."""
        self.publish("a/")
        self.delete(*self.names()[1:])
        self.assertEqual((self.names(), self.opened()), (["a/"], ["a/"]))

    def test_rename(self):
        """The rules of a folder and of those below it end with the first step of its rename."""
        self.publish("a/pub/")
        self.publish("a/pub/z/")
        self.assertTrue(self.do(m.RenameFolder, "a/pub/", "a/old/", False).number)
        self.assertEqual(self.opened(), [])

    def test_replaced_by_a_rename(self):
        """Files that are moved into a public folder are public.  A folder that replaces it is not."""
        self.store("a/x/1", "a/y/1")
        self.publish("a/into/")
        self.publish("a/over/")
        self.do(m.RenameFolder, "a/x/", "a/into/", False)
        self.do(m.RenameFolder, "a/y/", "a/over/", False, True)
        self.assertEqual(self.opened(), ["a/into/"])

    def test_policy_of_s3(self):
        """The rule of an S3 policy outlives its folder, also if it was imported, and beside a typed rule."""
        for text in "{}", "":
            self.store("a/s3/1")
            self.store_policy(m.PublicPolicy((m.Rule("a/s3/", READ),), text))
            self.publish("a/typed/")
            self.delete("a/s3/1", "a/typed/")
            self.assertEqual(self.opened(), ["a/s3/"])

    def test_restored_from_a_backup(self):
        """A restored rule is tied as it was.  One whose folder did not come back is left out."""
        rules = m.Rule("a/gone/", READ), m.Rule("a/pub/", READ)
        self.store_policy(m.PublicPolicy(rules, tied=("a/gone/", "a/pub/")))
        self.assertEqual(self.opened(), ["a/pub/"])
        self.delete("a/pub/1", "a/pub/2", "a/pub/3")
        self.assertEqual(self.opened(), [])


class ProtectionTests(PublicCase):
    def setUp(self):
        super().setUp()
        self.bench.upgrade()
        self.delete("a/pub/1", "a/pub/2", "a/pub/3")

    def test_block(self):
        """The block goes along with a bucket.  A rename that cannot take it along needs a target that has it."""
        self.store("full/x")
        self.store_policy(None, BLOCK)
        for refused in ("full/", False), ("full/in/", False), ("new/", False, False, True):
            self.assertRaises(Forbidden, self.do, m.RenameFolder, "a/", *refused)
        self.do(m.RenameFolder, "a/", "b/", False)
        self.assertEqual(self.public("b/"), m.Public(block=BLOCK))

        self.store_policy(None, BLOCK, "full/")
        self.do(m.RenameFolder, "b/", "full/in/", False)
        self.assertEqual(self.names(), ["full/in/other", "full/x"])

    def test_deny(self):
        """A bucket with a Deny is not renamed."""
        self.store_policy(m.PublicPolicy(statements=(DENY,), binds_keys=True))
        self.assertRaises(Forbidden, self.do, m.RenameFolder, "a/", "b/", False)
        self.assertEqual((self.names(), self.public("b/")), (["a/other"], m.Public()))

    def test_undo(self):
        """The undo of a removal brings back the block and the Deny, and nothing that opens the bucket."""
        allow = m.Statement(False, m.Action.GET.value, ("a/*",))
        self.store_policy(m.PublicPolicy(statements=(DENY, allow), binds_keys=True))
        self.store_policy(None, BLOCK)
        self.delete("a/other")
        self.do(m.RemoveFolder, "a/")
        self.do(m.RestoreSettings, "a/", folders.get_folder(self.tables, "a/").removals[0].stamp)
        self.assertEqual(self.public(), m.Public(m.PublicPolicy(statements=(DENY,), binds_keys=True), block=BLOCK))


class UpgradeTests(PublicCase):
    def upgrade(self):
        self.bench.upgrade()
        self.assertEqual(snapshots.due_ms(Transaction.for_reading(self.tables), "a/"), 0)
        self.bench.do(c.TendHistory("a/"))
        self.assertGreater(snapshots.due_ms(Transaction.for_reading(self.tables), "a/"), self.bench.time_ms)

    def test_rules_of_0_8_0(self):
        """All stay in force.  Those with files are tied, and each other one only when it is typed again."""
        for prefix in "a/gone/", "a/inbox/", "a/pub/":
            self.publish(prefix, is_of_0_8_0=True)
        self.upgrade()
        self.store("a/gone/later")
        self.publish("a/inbox/")
        policy = self.public().policy
        self.assertEqual((policy.tied, policy.unclear), (("a/inbox/", "a/pub/"), ("a/gone/",)))
        self.assertEqual([name for name in self.names() if name.endswith("/")], ["a/inbox/", "a/pub/"])

    def test_imported_bucket(self):
        """Its rule may be an S3 policy of the source, so the owner decides."""
        self.do(m.SetFolderProperties, "a/", Properties().changed({IMPORT_KEY: "1"}), Properties())
        self.store_policy(m.PublicPolicy((m.Rule("a/pub/", READ),)))
        self.upgrade()
        self.assertEqual(self.public().policy.unclear, ("a/pub/",))

    def test_rule_without_a_right(self):
        """Such a rule may name anything, and opens nothing.  It gets no tie and no marker, and stops no upkeep."""
        self.store("b/in/1")
        idle = m.Rule("b/in/", 0), m.Rule("none/", 0), m.Rule("x", 0)
        self.store_policy(m.PublicPolicy((m.Rule("a/pub/", READ), *idle)))
        self.upgrade()
        self.assertEqual(self.public().policy.tied, ("a/pub/",))
        for rule in idle:
            self.do(m.SetPublic, "a/", m.PublicPolicy((rule,)), 0, self.public().rules("a/"), None, rule.prefix)
        self.assertEqual([name for name in self.names() if name.endswith("/")], ["a/pub/"])
