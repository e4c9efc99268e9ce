"""The leader's timers read the folders that have changed or are due, and no others."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.test.test_past import PastCase
from dfs.metaserver.leader import agenda, pace
from dfs.metaserver.tables import schema, touched
from dfs.metaserver.test.test_walks import WalkCase
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import Schedule
from dfs.test.marks import slow

FOLDERS = 12
OF_FOLDERS = (schema.FOLDERS, schema.EXPIRY, schema.REMOVALS, schema.IN_WINDOW, schema.OPEN_MULTIPARTS)


class AgendaTests(WalkCase):
    def setUp(self):
        super().setUp()
        self.patch(agenda, "FOLDERS_AT_ONCE", 2)

    def set_history(self, folder, **settings):
        self.do(m.SetHistory, folder, m.HistorySettings(**settings), m.HistorySettings())

    def rows_of_a_busy_while(self):
        """What is read of the folders while one changes, and `dfs serve` asks what it asks in each round."""
        self.run_for(11.0)
        self.rows.clear()
        for _ in range(2):
            self.fill("busy/file")
            self.cluster.done(m.GetCoding(), m.Coding)
            self.run_for(10.0)
        return self.read(OF_FOLDERS)

    @slow
    def test_idle_folders_are_not_read(self):
        """Folders with a window, a feed and a rule of expiry add no read to the rounds."""
        self.set_history("busy/", window_ms=10**9)
        without = self.rows_of_a_busy_while()
        for folder in (f"idle-{number}/" for number in range(FOLDERS)):
            self.set_history(folder, window_ms=10**9, feed=True)
            self.do(m.SetExpiry, folder, m.Expiry((m.ExpiryRule(folder, 10**10, uploads_after_ms=1000),)), None)
        self.assertLess(self.rows_of_a_busy_while(), without + FOLDERS)

    def test_idle_subscriptions_are_not_read(self):
        """After a change, the progress of notifications is read only for the folder that has changed."""
        services = self.leader.services

        def wait(coroutine):
            return self.cluster.world.run_until(Deferred.fromCoroutine(coroutine))

        def do(kind, *fields):
            wait(services.database.propose(kind(self.cluster.operation(), *fields), m.Done))

        def backlog():
            return tuple(each.folder for each in wait(self.leader.feed_progress.read_stale()) if each.waiting)

        do(m.ChangeNotifyTarget, m.NotifyTarget("http://target/", name="target"), False)
        for number in range(FOLDERS):
            self.fill(f"f-{number}/file")
            do(m.SetEventRules, f"f-{number}/", (m.EventRule("target", ("s3:ObjectCreated:*",)),))

        self.assertEqual(backlog(), ())
        self.rows.clear()
        self.fill("f-3/new")
        self.assertEqual(backlog(), ("f-3/",))
        self.assertLess(self.read((schema.SUBSCRIPTIONS,)), FOLDERS / 2)
        do(m.SetEventRules, "f-3/", ())
        self.assertEqual(backlog(), ())

    @slow
    def test_idle_leader_follows_a_command(self):
        """Its jobs have slowed down, and the first command brings back their usual intervals."""
        self.run_for(3 * pace.IDLE_AFTER)
        for name in "abc":
            self.fill(name)
            self.run_for(0.3)
            self.assertEqual(self.leader.followed, self.leader.services.database.applied)
            self.run_for(3 * pace.IDLE_AFTER)

    def test_new_policy_is_seen_at_once(self):
        """The cached list of policies follows each change."""
        for word in ("2", "3"):
            self.set_policy("a/", word)
            (found,) = self.cluster.done(m.GetCoding(), m.Coding).policies
            self.assertEqual(str(found.policy.scheme.pieces), word)

    def schedule_snapshots(self):
        """Returns a function that tells whether all folders have got a snapshot after the first."""
        folders = [f"f-{number}/" for number in range(5)]
        for folder in folders:
            self.set_history(folder, schedules=(Schedule(15_000, 5),))
        return lambda: all(len(schema.FOLDERS.get(self.tables, each).snapshots) > 1 for each in folders)

    def test_next_leader_finds_what_is_due(self):
        """Due times are kept in memory, so a new leader reads them from the tables."""
        have_snapshots = self.schedule_snapshots()
        self.elect()
        self.until(have_snapshots, 30.0)

    def test_more_than_is_kept(self):
        """No folder is forgotten when more have changed than are remembered."""
        self.patch(touched, "MAX_TOUCHED", 0)
        self.until(self.schedule_snapshots(), 30.0)

    @slow
    def test_beyond_the_horizon(self):
        """Nor when more have a due time than are kept."""
        self.patch(agenda, "MAX_FOLDERS", 2)
        self.until(self.schedule_snapshots(), 30.0)

    @slow
    def test_file_that_enters_the_window(self):
        """A folder in which nothing was due gets a due time when a file of it is replaced."""
        self.set_history("a/", window_ms=12_000)
        self.run_for(6.0)
        self.fill("a/file")
        self.fill("a/file")
        self.assertTrue(schema.IN_WINDOW.scan(self.tables, 1))
        self.until(lambda: not schema.IN_WINDOW.scan(self.tables, 1), 20.0)


class TouchTests(PastCase):
    """No due time changes without a touch of its folder."""

    def test_tables_that_are_read(self):
        """Each is watched.  A row of the feed is counted in the folder's own row, and the head has no folder."""
        self.configure(window_ms=10**9, feed=True)
        self.do(commands.SetExpiry, "a/", m.Expiry((m.ExpiryRule("a/", 10**10, uploads_after_ms=1000),)), None, 1)
        self.bench.do(commands.ScheduleNames("a/"))
        self.put("a/file")
        letters = set()
        store = SimpleNamespace(
            get=lambda key: letters.add(key[0]) or self.tables.get(key),
            scan=lambda start, *rest, **options: letters.add(start[0]) or self.tables.scan(start, *rest, **options),
        )
        agenda._due_times(store, ["a/"], self.bench.time_ms)
        watched = {table.letter[0] for table in touched.OF_DUE_TIMES}
        self.assertEqual(letters - watched, {schema.FEED.letter[0], schema.HEAD.letter[0]})

    def test_erased_version(self):
        """Versions keep a removal.  Their count is read from the usage, which changes too often to be watched."""
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        self.put("a/file")
        self.put("a/file")
        self.bench.machine.touched.take()
        self.do(m.EraseVersion, "a/file", self.versions()[-1].version_id, False)
        self.assertEqual(self.bench.machine.touched.take(), {"a/"})
