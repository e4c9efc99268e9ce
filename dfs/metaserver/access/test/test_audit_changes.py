"""The lines of changes, and the gaps between them, on a simulated cluster."""

import json
from datetime import UTC, datetime, timedelta

from twisted.internet.defer import CancelledError, Deferred, gatherResults
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin.audit import AuditReader, GapKind
from dfs.client.api import connect
from dfs.metaserver.access import audit_changes
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.files import rename
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, PermissionDenied, QuotaExceeded
from dfs.simulation.checks.audit import deed_of
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

PUT, DELETE = "s3:PutObject", "s3:DeleteObject"


@simulated
class ChangeCase(SynchronousTestCase):
    settings = ClusterSettings()

    def setUp(self):
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world, self.settings)
        self.cluster.start()
        self.do(self.cluster.wait_ready())
        self.admin = self.client(self.cluster.login)
        self.ann = self.client(self.do(self.admin.users.add("ann", "box/:all")))

    def do(self, call):
        return self.cluster.run(call)

    def client(self, login):
        host = self.world.host(f"laptop-{login.user}")
        client = connect(self.cluster.meta_addresses, runtime=host.runtime, disk=host.disk, login=login)
        return self.do(client.__aenter__())

    def leader(self):
        return self.do(self.admin.status()).leader

    def services(self):
        return dict(self.cluster.meta_servers())[self.leader()]._service.services

    def lines(self, since=None):
        """Those about box/.  The gaps are in ``gaps`` afterwards."""

        async def read():
            lines = self.admin.users.audit(name="box/", since=since, missed=lambda *_: None, gap=self.gaps.append)
            return [line async for line in lines]

        self.gaps = []
        return self.do(read())

    def told(self):
        return [(line.get("user"), *deed_of(line), line["outcome"]) for line in self.lines()]


class OutcomeTests(ChangeCase):
    def test_uploads(self):
        """Each way of uploading gives one line, and one that the quota refuses gives no `ok`."""
        self.do(self.admin.folders.set_quota("box/", 1 << 20))
        sizes = {"box/empty": 0, "box/small": 100, "box/medium": 200_000}
        for name, size in sizes.items():
            self.do(self.ann.upload(bytes(size), name))
        self.do(self.ann.upload(pieces(b"a stream"), "box/stream"))
        self.assertRaises(QuotaExceeded, self.do, self.ann.upload(bytes(1 << 20), "box/long"))
        self.assertRaises(QuotaExceeded, self.do, self.ann.upload(pieces(bytes(1 << 20)), "box/late"))

        stored = [("ann", PUT, name, "ok") for name in (*sizes, "box/stream")]
        refused = [("ann", PUT, name, "QuotaExceeded") for name in ("box/long", "box/late")]
        self.assertEqual(self.told(), [("admin", "SetQuota", "", "ok"), *stored, *refused])
        self.assertEqual(self.gaps, [])

    def test_batch(self):
        """Each name of a batch gets its own outcome.  A denial names only what was denied."""
        self.do(self.ann.upload(b"x", "box/a"))
        self.delete("box/a", "box/none")
        self.assertRaises(PermissionDenied, self.delete, "box/b", "other/b")
        expected = [("ann", DELETE, "box/a", "ok"), ("ann", DELETE, "box/none", FileNotFound.__name__)]
        self.assertEqual(self.told()[1:], expected)

    def delete(self, *names):
        files = tuple(m.GetFile(name, None) for name in names)
        return self.do(self.ann._context.mutate(lambda operation: m.DeleteFiles(operation, files), m.FilesDeleted))

    def test_two_writers(self):
        """Uploads that are under way together keep their users."""
        writers = {"box/ann": self.ann, "box/admin": self.admin}

        async def both():
            await gatherResults([Deferred.fromCoroutine(fs.upload(b"x", name)) for name, fs in writers.items()])

        self.do(both())
        self.assertCountEqual(self.told(), [("ann", PUT, "box/ann", "ok"), ("admin", PUT, "box/admin", "ok")])

    def test_repeated_operation(self):
        """A request that is answered from its session adds no line."""
        self.do(self.ann.upload(b"x", "box/a"))
        sent = []

        def request(operation):
            sent.append(m.RenameFile(operation, "box/a", "box/b", False))
            return sent[0]

        for _ in range(2):
            self.do(self.ann._context.mutate(request, m.FileInfo))
        self.assertEqual([line["names"] for line in self.lines()], [["box/a"], ["box/a", "box/b"]])

    def test_folder_rename(self):
        """The steps that the leader takes by itself have the user too."""
        self.patch(rename, "NAMES_PER_ENTRY", 2)
        for number in range(5):
            self.do(self.ann.upload(b"", f"box/a/{number}"))
        self.do(self.ann.folders.rename("box/a/", "box/b/"))
        moves = [(line["user"], line["names"]) for line in self.lines() if line["request"] == "RenameFolder"]
        self.assertEqual(moves, [("ann", [f"box/a/{number}", f"box/b/{number}"]) for number in range(5)])

    def test_expiry(self):
        """A file that a rule deletes has a line without a user."""
        self.do(self.ann.upload(b"", "box/a"))
        self.do(self.admin.folders.set_expiry("box/", [m.ExpiryRule("box/", 1000)]))
        self.do(self.cluster.until(lambda: not self.cluster.meta_servers()[0][1]._machine.head.files, 120.0, "expiry"))
        self.assertEqual(self.told()[-1], (None, DELETE, "box/a", "ok"))

    def test_copy_in_the_file(self):
        """Programs that follow audit.log get the same line."""
        self.do(self.ann.upload(b"x", "box/a"))
        (line,) = self.lines()
        self.assertIn(line, self.copies(self.leader()))

    def copies(self, member):
        written = self.cluster.meta[member].host.disk.open("/data/audit.log").pread(1 << 20, 0)
        return [line for line in map(json.loads, written.splitlines()) if "position" in line]

    def test_copy_without_an_answer(self):
        """A change has its copy also if nobody waits for its answer."""
        self.do(self.ann.upload(b"x", "box/a"))
        database = self.services().database

        async def give_up():
            delete = m.DeleteFile(m.Operation(session, 1, 0), "box/a", None)
            waiting = Deferred.fromCoroutine(database.propose(delete, m.FileInfo))
            waiting.cancel()
            await waiting

        session = self.do(self.admin.cluster_time_ms()).to_bytes(8) + bytes(8)
        self.assertRaises(CancelledError, self.do, give_up())
        self.world.run(15.0)
        self.assertEqual(deed_of(self.copies(self.leader())[-1]), (DELETE, "box/a"))
        self.assertEqual(self.services().machine.proposals, {})

    def test_full_disk(self):
        """Deletes have their lines, which take the space of older ones and leave the reserve alone."""
        self.patch(audit_changes, "LENGTH_WHEN_FULL", 0)
        names = [f"box/{number}" for number in range(10)]
        for name in names:
            self.do(self.ann.upload(b"", name))
        leader = self.leader()
        services = self.services()
        before = services.machine.head
        self.lines()
        copies = self.copies(leader)

        services.disk_space.stop()
        services.disk_space.is_short = True
        for name in names[:5]:
            self.do(self.ann.delete(name))
        self.assertEqual(self.told()[-5:], [("ann", DELETE, name, "ok") for name in names[:5]])
        after = services.machine.head
        self.assertLessEqual(after.audit_end - after.audit_start, before.audit_end - before.audit_start)
        self.assertEqual(self.copies(leader), copies)

    def test_full_again(self):
        """A member that leads again on a full disk keeps as many lines as the other leader has stored meanwhile."""
        self.patch(audit_changes, "LENGTH_WHEN_FULL", 0)
        first = self.leader()
        services = self.services()
        services.disk_space.stop()
        services.disk_space.is_short = True
        self.do(self.admin.users.add("bob", "other/:all"))

        self.do(self.admin.membership.transfer())
        for number in range(10):
            self.do(self.ann.upload(b"", f"box/{number}"))
        self.do(self.admin.membership.transfer(first))
        self.do(self.ann.delete("box/0"))
        head = services.machine.head
        kept = [line for line in self.lines() if line["position"] >= head.audit_start]
        self.assertGreaterEqual(len(kept), 10)

    def test_upload_deleted_by_id(self):
        """To end somebody's upload is a change, though no name goes."""
        ask = self.ann._context.mutate
        upload = self.do(ask(lambda each: m.CreateUpload(each, "box/a", None, 1 << 20, 1, 0), m.UploadGranted))
        self.do(self.admin._context.mutate(lambda each: m.DeleteFile(each, None, upload.file_id), m.FileInfo))
        self.assertEqual(self.told(), [("admin", "s3:AbortMultipartUpload", "box/a", "ok")])

    def test_long_request(self):
        """Fields that do not fit an entry are cut, and the change is made."""
        self.patch(audit_changes, "MAX_AUDIT_FIELDS", 100)
        self.do(self.admin.folders.set_quota("box/", 1 << 20))
        line = self.all_lines()[-1]
        self.assertEqual((line["request"], line["is_cut"], "arguments" in line), ("SetQuota", True, False))

    def all_lines(self):
        async def read():
            return [line async for line in self.admin.users.audit() if "position" in line]

        return self.do(read())


class SharedMemoryTests(ChangeCase):
    settings = ClusterSettings(short_circuit=True)
    test_uploads = OutcomeTests.test_uploads


class SurvivalTests(ChangeCase):
    settings = ClusterSettings(trailing_entries=3, sync_interval=0.1, segment_length=4096)

    def upload(self, *names):
        for name in names:
            self.do(self.ann.upload(b"", f"box/{name}"))

    def assert_lines(self, names, gaps):
        self.assertEqual(self.told(), [("ann", PUT, f"box/{name}", "ok") for name in names])
        self.assertEqual([gap.kind for gap in self.gaps], gaps)

    def test_snapshot(self):
        """A member that has caught up by a snapshot gives all lines alone."""
        late = next(name for name in self.cluster.meta if name != self.leader())
        self.cluster.meta[late].kill()
        self.upload(*"abcdefghijklmnopqrstuvwxyz")
        self.world.run(5.0)
        self.cluster.meta[late].start()
        self.world.run(10.0)

        for name, node in self.cluster.meta.items():
            if name != late:
                node.kill()
        self.assert_lines("abcdefghijklmnopqrstuvwxyz", [])

    def test_power_cut(self):
        """The replay of the log neither loses a line nor doubles one."""
        self.upload(*"abc")
        self.world.run(2.0)
        self.upload(*"def")
        for node in self.cluster.meta.values():
            node.crash()
        for node in self.cluster.meta.values():
            node.start()
        self.upload("g")
        self.assert_lines("abcdefg", [])

    def test_log_was_off(self):
        """A change whose entry does not say who asked leaves a gap, which the next line closes."""
        self.upload("a")
        patch = self.patch(self.services().database, "auditor", None)
        self.upload("b")
        self.assert_lines("a", [GapKind.NOT_RECORDED])

        patch.restore()
        self.upload("c")
        self.assert_lines("ac", [GapKind.NOT_RECORDED])
        self.assertLess(self.gaps[0].start, self.gaps[0].end)

    def test_recovery(self):
        """The entry with which a survivor goes on marks a gap."""
        self.upload("a")
        self.do(self.services().database.propose(commands.SkipIds(), Changed))
        self.upload("b")
        self.assert_lines("ab", [GapKind.RECOVERY])

    def test_former_member(self):
        """Its logins and refusals are gone, also if it has never led.  A reader of later times is not told."""
        self.upload("a")
        follower = next(name for name in self.cluster.meta if name != self.leader())
        self.do(self.admin.membership.remove(follower))
        for ago, missed in (None, [follower]), (60, [follower]), (-60, []):
            now = datetime.fromtimestamp(self.services().wall_ms() / 1000, UTC)
            self.lines(since=ago and now - timedelta(seconds=ago))
            self.assertEqual([gap.member for gap in self.gaps], missed)

    def test_member_dies_while_read(self):
        """If the member whose tables are being read dies, another one gives the changes."""
        self.upload(*"abc")
        self.world.run(1.0)  # in which all members apply them
        page = AuditReader._page
        crashed = []

        def crash_first(reader, member, position):
            if position == 0 and not crashed:
                crashed.append(member.name)
                self.cluster.meta[member.name].crash()
            return page(reader, member, position)

        self.patch(AuditReader, "_page", crash_first)
        self.assertEqual([line["names"] for line in self.lines()], [["box/a"], ["box/b"], ["box/c"]])
        self.assertEqual(len(crashed), 1)

    def test_rotation(self):
        """A file that has been rotated may have lost older lines."""
        self.upload("a")
        self.lines()
        self.cluster.meta[self.leader()].program._audit._sizes[False] = 0
        self.upload("b")
        self.assert_lines("ab", [GapKind.ROTATED])

    def test_size(self):
        """The tables keep the newest changes.  The file gives the older ones, each once."""
        services = self.services()
        services.database.auditor._max_length = 1000
        self.upload(*"abcdefghijklmnopqrst")
        head = services.machine.head
        self.assertTrue(800 < head.audit_end - head.audit_start <= 1000)
        self.assert_lines("abcdefghijklmnopqrst", [GapKind.DROPPED])


async def pieces(content):
    yield content
