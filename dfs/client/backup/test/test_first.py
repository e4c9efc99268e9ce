"""A restore that brings the users and chosen buckets first."""

from pathlib import Path

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred

from dfs.cli.errors import CommandFailed, UsageError
from dfs.client.api import ClientOptions, connect
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import DFSError, FileNotFound
from dfs.client.sync.cluster import ToCluster
from dfs.protocol.errors import Forbidden, PermissionDenied


class FirstTests(WholeCase):
    """The source has the buckets a/, b/ and large/, and the user app, who may do everything in them."""

    def setUp(self):
        super().setUp()
        self.put("x", folder="b/")
        self.put("early", "late", folder="large/")
        self.app = self.do(self.fs.users.add("app", ["*:all"]))
        self.round()

    def hang_in_large(self, more):
        """Start a restore, which never gets the last file of large/."""
        copy = ToCluster._copy

        async def copy_or_hang(route, change, advance):
            if change.path == "late":
                await Deferred()
            return await copy(route, change, advance)

        patch = self.patch(ToCluster, "_copy", copy_or_hang)
        running = self.begin(self.restore_words(more))
        self.world.run(10)
        patch.restore()
        return running

    def as_app(self):
        """A client of the new cluster with a new key of app."""
        options = ClientOptions(login=self.do(self.new.users.new_key("app")), state_folder="/state")
        client = connect(self.fresh.meta_addresses, runtime=self.host.runtime, disk=self.host.disk, options=options)
        return self.do(client.__aenter__())

    def access(self, client):
        users = [evolve(each, keys=()) for each in self.do(client.users.list())]
        return users, self.do(client.users.groups()), self.do(client.users.policies())

    def test_first(self):
        """Keys work in the finished buckets, and not in the others.  After an interruption the buckets that are in use
        are left alone, and in the end nothing limits the users.
        """
        running = self.hang_in_large("--first a")
        self.assertIn('{"ready": ["a/"]}', self.said())
        self.assertTrue(self.works(self.app))
        app = self.as_app()
        self.assertEqual([self.do(app.read(name)) for name in ("a/old", "b/x")], [b"old", b"x"])
        self.assertEqual(self.do(app.folders.page("")).folders, ("a/", "b/"))
        self.do(app.delete("a/gone"))
        self.do(app.upload(b"newer", "a/old", replace=True, replication=1))
        self.assertEqual(self.do(self.new.read("large/early")), b"early")
        for work in (app.read("large/early"), app.delete("large/early"), app.upload(b"", "large/late", replication=1)):
            self.assertIsInstance(self.assertRaises(DFSError, self.do, work), Forbidden | PermissionDenied)

        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)
        self.assertIn("interrupted", str(self.assertRaises(UsageError, self.restore, has_key=False)))
        self.assertEqual(self.restore(more="--force")["buckets"], 3)
        self.assertEqual(self.files(self.new, "a/"), {"kept": b"kept", "old": b"newer"})
        self.assertEqual(self.do(app.read("large/late")), b"late")
        self.assertEqual(self.access(self.new), self.access(self.fs))

    def interrupt_and_back_up(self):
        """Kill a restore, and let the new cluster take the target over.  Returns a client of app there."""
        running = self.hang_in_large("--first a")
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)
        self.do(self.new.mirrors.add_all("all", key=Path(self.key_file).read_text()))
        self.clusters["source"] = self.fresh
        self.assertRaises(CommandFailed, self.round, more="--take-over")  # the target has files that the cluster lacks
        self.do(self.new.mirrors.confirm("all"))
        self.round(more="--take-over")
        return self.as_app()

    def test_finished_after_a_backup(self):
        """A restore can be finished although the new cluster has made a backup to the same target meanwhile."""
        app = self.interrupt_and_back_up()
        self.restore(more="--rights --yes")
        self.assertEqual(self.do(app.read("large/late")), b"late")

    def test_backup_of_an_unfinished_restore(self):
        """A backup that was made before the restore's end does not hold the users back in the next cluster."""
        self.interrupt_and_back_up()
        self.fresh, self.new = self.another("next-")
        self.restore()
        self.assertEqual(self.do(self.as_app().read("large/late")), b"late")

    def test_users_at_work(self):
        """With --rights, a user who has keys in the cluster already is not shut out of anything."""
        self.restore_words()
        self.do(self.new.users.add("app", ["*:all"]))
        running = self.hang_in_large("--first a --rights --yes")
        self.assertTrue(self.works(self.reader))
        self.do(self.as_app().upload(b"", "own/x", replication=1))
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)

    def test_python(self):
        """The Python call tells when the first buckets are back.  A bucket that the backup lacks is refused."""
        ready = []
        for folder in ("a", "b", "large"):
            self.do(self.far.folders.set_redundancy(folder, "1"))
        restore = self.far.mirrors.restore_all
        self.assertRaises(FileNotFound, self.do, restore("dfs:backup", first=["typo"]))
        self.assertEqual(self.do(restore("dfs:backup", first="large", ready=ready.append)).buckets, 3)
        self.assertEqual(ready, [("large/",)])
