"""The census of chunks and the labels of disks, in a simulated cluster."""

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall, deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.health import Losses
from dfs.metaserver.background.warnings import REPORT_LIFETIME
from dfs.metaserver.leader import census as taker
from dfs.metaserver.leader.pace import LONG_IDLE_INTERVAL
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.tables import census, queries, schema
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import DiskLabel, NodeChange, ReportDisks, UnusedFolder
from dfs.protocol.messages.safety import FailedStart
from dfs.protocol.redundancy import Scheme
from dfs.raft.survivor import EPOCH
from dfs.runtime import rest
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import slow


class SafetyCase(SynchronousTestCase):
    settings = ClusterSettings(chunk_servers=4)

    def setUp(self):
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world, self.settings)
        self.cluster.start()
        self.do = self.cluster.run
        self.do(self.cluster.wait_ready())
        self.fs = self.do(self.cluster.client().enter())
        self.wait(1)

    def wait(self, seconds):
        self.world.run_until(self.cluster.sleep(seconds), 3600)

    def health(self, **options):
        return self.do(self.fs.monitor.health(**options))

    def store(self, name, size=1000, **options):
        self.do(self.fs.upload(bytes(size), name, **options))
        self.wait(1)


class SiteTests(SafetyCase):
    settings = ClusterSettings(chunk_servers=4, racks=("x/r1", "x/r2", "y", "z"))

    def test_sites(self):
        """The census counts by the first level of the racks."""
        self.store("file")
        self.assertEqual([group.sites for group in self.health().census.groups], [2])


class CensusTests(SafetyCase):
    def counted(self, **options):
        found = self.health(**options).census
        return found and [(each.scheme.word, each.sure, each.disks, each.chunks, each.bytes) for each in found.groups]

    def test_follows_the_files(self):
        """A small cluster is counted at once after each change, the weakest chunks first."""
        self.assertEqual(self.counted(), [])
        self.store("box/a")
        self.assertEqual(self.counted(), [("3", 3, 2, 1, 1000)])
        self.store("box/single", 10, replication=1)
        self.assertEqual(self.counted(counts=False), [("1", 1, 0, 1, 10), ("3", 3, 2, 1, 1000)])
        self.assertEqual((self.health().survives.files, self.health().counted_ago), (Losses(0, 0), 0))

    def test_quorum_of_the_writer(self):
        """A writer of single copies needs one disk."""
        self.assertEqual([self.health(replication=each).room.quorum for each in (None, 1, 5)], [2, 1, 3])

    @slow
    def test_snapshot(self):
        """A file that only a snapshot holds counts until that ends."""
        self.store("box/single", replication=1)
        self.do(self.fs.history.create_snapshot("box/", "then"))
        self.do(self.fs.delete("box/single"))
        self.wait(60)
        self.assertEqual(self.counted(), [("1", 1, 0, 1, 1000)])
        self.do(self.fs.history.delete_snapshot("box/", "then"))
        self.do(self.fs.history.drop("box/"))
        self.wait(60)
        self.assertEqual(self.counted(), [])

    @slow
    def test_silent_disk(self):
        """Shards count where they lie, and none on a disk that does not answer."""
        self.do(self.fs.folders.set_redundancy("", Scheme(2, 2)))
        self.store("box/a", 1 << 20)
        self.wait(60)
        self.assertEqual(self.counted(), [("2+2", 4, 2, 1, 1 << 20)])
        self.do(self.fs.operator.change("chunk-1", NodeChange.MAINTENANCE, 600))
        self.wait(1)
        self.assertEqual(self.counted(), [("2+2", 3, 1, 1, 1 << 20)])

    def slow_pages(self, seconds):
        """Each file is a step of its own, which takes so long."""
        self.patch(census, "PAGE_ROWS", 2)
        self.patch(taker, "PAGES", 1)
        database = self.cluster.leader().program._service.services.database
        look = database.read_stale

        async def slowly(question, *arguments, **options):
            if question is taker.count_page:
                await deferLater(self.cluster.leader().program._service.services.runtime.reactor, seconds)
            return await look(question, *arguments, **options)

        self.patch(database, "read_stale", slowly)

    @slow
    def test_recount_is_waited_for(self):
        """A count of several steps is in the first answer after each change."""
        self.slow_pages(0.05)
        for number in range(12):
            self.store(f"box/{number}")
        self.assertEqual(self.counted(), [("3", 3, 2, 12, 12_000)])
        for singles in (1, 2, 3):
            self.do(self.fs.upload(b"x", f"box/single-{singles}", replication=1))
            self.assertEqual(self.counted()[0], ("1", 1, 0, singles, singles))

    @slow
    def test_long_count_is_waited_for_once(self):
        """The client gets its answer in time, and the next one does not wait for the same count."""
        self.slow_pages(0.4)
        for number in range(12):
            self.store(f"box/{number}")
        for most in (1.9, 0.2):
            began = self.world.clock.now
            self.assertIsNone(self.counted())
            self.assertLess(self.world.clock.now - began, most)

    @slow
    def test_counts_rest(self):
        """However often clients ask while files change, counting takes a small share of the time."""
        self.slow_pages(0.1)
        self.patch(rest, "MAX_CREDIT", 20.0)
        for number in range(10):
            self.store(f"box/{number}")
        fresh = 0
        for number in range(30):
            self.store(f"box/empty-{number}", 0)
            fresh += not self.health().counted_ago
        self.assertIn(fresh, range(5, 15))

    @slow
    def test_long_count_outlives_its_leader(self):
        """The next leader goes on with a long count, and the one after it has its result without counting."""
        pages, count_page = [], census.count_page
        self.patch(taker, "count_page", lambda *words: pages.append(words[1]) or count_page(*words))
        for name, value in (("PAGES", 1), ("RECOUNT_TIMEOUT", 0.0), ("KEEP_EVERY", 0.5)):
            self.patch(taker, name, value)
        self.patch(census, "PAGE_ROWS", 1)
        for number in range(16):
            self.do(self.fs.upload(bytes(1000), f"box/{number}"))
        self.wait(1)
        self.assertIsNone(self.counted())
        self.wait(2.5)
        for most in (8, 0):
            former = self.cluster.leader()
            former.crash()
            pages.clear()
            self.wait(3)
            former.start()
            self.wait(3)
            self.counted(counts=False)
            self.wait(2)
            self.assertEqual(self.counted(counts=False), [("3", 3, 2, 16, 16_000)])
            self.assertLessEqual(len(pages), most)

    def large_count(self):
        """Store a file of many pages.  Returns the list of pages that are read, and a client that has not begun."""
        pages, count_page = [], census.count_page
        self.patch(taker, "count_page", lambda *words: pages.append(words[1]) or count_page(*words))
        self.patch(taker, "RECOUNT_TIMEOUT", 0.0)
        self.patch(census, "PAGE_ROWS", 1)
        self.do(self.fs.upload(bytes(120 << 16), "box/a", chunk_size=1 << 16))
        services = self.cluster.leader().program._service.services
        reading = LoopingCall(lambda: Deferred.fromCoroutine(services.database.read(queries.head)))
        reading.clock = services.runtime.reactor
        return pages, reading

    @slow
    def test_clients_come_first(self):
        """A count for which nobody waits slows down while the tables are busy, but not for a few requests."""
        pages, reading = self.large_count()
        self.assertIsNone(self.counted())
        for interval, expected in ((0.002, range(5, 15)), (0.1, range(35, 65))):
            reading.start(interval)
            self.wait(0.4)
            pages.clear()
            self.wait(1)
            reading.stop()
            self.assertIn(len(pages), expected)

    @slow
    def test_recount_beside_clients(self):
        """While there is a result to give, busy tables spend about a twentieth of their time on the next one.  These
        rests do not put off the count after that."""
        pages, reading = self.large_count()
        self.counted()
        self.wait(5)
        self.store("box/b")
        self.slow_pages(0.05)
        reading.start(0.002)
        self.assertEqual(self.counted(), [("3", 3, 2, 120, 120 << 16)])
        pages.clear()
        self.wait(20)
        reading.stop()
        self.assertIn(len(pages), range(15, 25))
        self.wait(30)
        self.assertEqual(self.counted(counts=False)[0][3], 121)
        self.store("box/c")
        self.wait(200)
        self.counted()
        self.wait(30)
        self.assertEqual(self.counted(counts=False)[0][3], 122)

    @slow
    def test_pause_earns_no_rest(self):
        """A count that waited long for a request to the next leader rests only for the work that it has done."""
        for name, value in (("PAGES", 1), ("RECOUNT_TIMEOUT", 0.0), ("KEEP_EVERY", 0.5)):
            self.patch(taker, name, value)
        self.patch(rest, "MAX_CREDIT", 0.0)
        self.patch(census, "PAGE_ROWS", 1)
        for number in range(8):
            self.do(self.fs.upload(bytes(1000), f"box/{number}"))
        self.assertIsNone(self.counted())
        self.wait(1)
        self.cluster.leader().crash()
        self.wait(60)
        self.counted()
        self.wait(5)
        self.store("box/single", replication=1)
        self.wait(30)
        self.counted()
        self.wait(5)
        self.assertEqual(self.counted(), [("1", 1, 0, 1, 1000), ("3", 3, 2, 8, 8000)])

    @slow
    def test_large_cluster(self):
        """It is counted in steps, and anew only for a client that asks for that.  Until then the count has an age."""
        self.patch(census, "PAGE_ROWS", 3)
        self.patch(taker, "PAGES", 1)
        self.patch(taker, "RECOUNT_TIMEOUT", 0.0)
        self.do(self.fs.folders.set_redundancy("coded/", Scheme(2, 2)))
        for number in range(4):
            self.store(f"box/{number}")
            self.store(f"coded/{number}", 1 << 20)
        self.wait(60)
        self.assertEqual((self.counted(), self.health().survives), (None, None))
        self.wait(5)
        whole = [("3", 3, 2, 4, 4000), ("2+2", 4, 2, 4, 4 << 20)]
        self.assertEqual((self.counted(), self.health().counted_ago), (whole, 0))
        self.store("box/single", replication=1)
        for _ in range(2):
            self.wait(100)
            self.assertEqual(self.counted(counts=False), whole)
        self.assertIn("This was counted 3 min ago.", self.health().verdict.detail)
        self.wait(5)
        self.assertEqual(self.counted(), [("1", 1, 0, 1, 1000), *whole])


class LossTests(SafetyCase):
    settings = ClusterSettings(chunk_servers=4, keep_deleted=3600.0)

    def lose(self, *names):
        """Store files of three chunks with one copy, and end all chunk servers."""
        for name in names:
            self.store(name, 3 << 16, replication=1, chunk_size=1 << 16)
        for node in self.cluster.chunks.values():
            node.host.crash()
        self.wait(90)

    @slow
    def test_lost_files(self):
        """Files that cannot be read are counted once each, and present ones apart from deleted ones."""
        self.patch(census, "PAGE_ROWS", 2)
        self.lose("box/a", "box/b")
        self.assertEqual(self.health().verdict.headline, "2 files cannot be read.")
        self.do(self.fs.delete("box/a"))
        self.assertEqual(self.health().verdict.headline, "1 file cannot be read.")
        self.do(self.fs.delete("box/b"))
        health = self.health()
        self.assertEqual(health.verdict.headline, "2 deleted or replaced files cannot be read.")
        self.assertIs(health.can_read, False)
        self.assertIn("No present file is affected.", health.verdict.detail)

    @slow
    def test_lost_bytes_of_a_copy(self):
        """A loss is not called one of deleted files while a present copy shares their bytes."""
        self.lose("box/a")
        self.do(self.fs.copy("box/a", "box/copy"))
        self.assertEqual(self.health().verdict.headline, "Some files cannot be read.")
        self.do(self.fs.delete("box/a"))
        self.assertEqual(self.health().verdict.headline, "Some files cannot be read.")


class LabelTests(SafetyCase):
    def report(self, present=(), absent=(), unused=(), of="chunk-1"):
        host = next(disk.host for disk in self.health().layout.disks if disk.name == of)
        self.do(self.fs.monitor.report_disks(ReportDisks(host, present, absent, unused)))
        self.wait(3)
        return host

    def path(self):
        return self.health().layout.disks[0].path

    @slow
    def test_label_outlasts_disk_and_leader(self):
        """A disk is known by its label after it and the leader have died, until it is removed."""
        self.report((DiskLabel("chunk-1", "/mnt/a", "sda", "WD40", "X7"),))
        self.cluster.chunks["chunk-1"].kill()
        self.cluster.leader().kill()
        self.wait(60)
        disk = self.health().layout.disks[0]
        self.assertEqual((disk.is_lost, disk.path, disk.hardware), (True, "/mnt/a", "WD40, serial X7"))
        self.do(self.fs.operator.change("chunk-1", NodeChange.REMOVE))
        self.wait(30)
        database = self.cluster.leader().program._service.services.database
        self.assertEqual(self.do(database.read_stale(schema.LABELS.page, 10)), [])

    @slow
    def test_whose_label_counts(self):
        """That of the machine where the disk runs; what is remembered of an absent disk only fills a gap."""
        label = DiskLabel("chunk-1", "/mnt/a")
        self.report((label,), of="chunk-2")
        self.assertEqual(self.path(), "/data")
        self.report(absent=(label,))
        self.report(absent=(evolve(label, path="/mnt/b"),))
        self.assertEqual(self.path(), "/mnt/a")
        self.report((evolve(label, path="/mnt/c"),))
        self.assertEqual(self.path(), "/mnt/c")

    def test_missing_at_a_recovery(self):
        """Only the first leader after a recovery takes a disk for dead as soon as its machine reports without it."""
        settings = evolve(self.settings, meta_nodes=1, disks=4, dead_after=600.0)
        self.cluster = cluster = SimulatedCluster(World(1), settings)
        self.world, self.do, (member,) = cluster.world, cluster.run, cluster.meta.values()
        cluster.start()
        self.do(cluster.wait_ready())
        self.fs = self.do(cluster.client().enter())
        for name in ("chunk-2", "chunk-3"):
            cluster.chunks[name].kill()
        for term, lost in ((2, []), (EPOCH + 2, []), (EPOCH + 1, ["chunk-2"])):
            member.kill()
            member.start()
            self.do(cluster.wait_leader())
            self.wait(2)
            member.program._service.leader.term = term
            self.report((DiskLabel("chunk-1", "/mnt/a"), DiskLabel("chunk-3", "/mnt/c")))
            self.assertEqual([disk.name for disk in self.health().layout.disks if disk.is_lost], lost)

    def test_no_entry_without_news(self):
        """A report that is repeated writes nothing."""
        self.report((DiskLabel("chunk-1", "/mnt/a"),))
        database = self.cluster.leader().program._service.services.database
        self.patch(database, "propose", lambda *_: self.fail("a command was proposed"))
        host = self.health().layout.disks[0].host
        self.do(self.fs.monitor.report_disks(ReportDisks(host, (DiskLabel("chunk-1", "/mnt/a"),), (), ())))

    def test_unused_folder_shows_at_once(self):
        """The start of `dfs serve` asks for the health right after its report, before the next round of the alarms."""
        host = self.health().layout.disks[0].host
        self.cluster.leader().program._service.leader.periodic[PeriodicJob.WARNINGS].stop()
        for unused in (UnusedFolder("/mnt/b", "/mnt/b cannot be written"),), ():
            self.do(self.fs.monitor.report_disks(ReportDisks(host, (), (), unused)))
            self.assertEqual([each.kind for each in self.health().problems], ["unused-folder"] * len(unused))

    def test_other_reports_show_at_once(self):
        """They do not wait for the slow rounds of an idle leader either."""
        sound = ReportDisks(self.health().layout.disks[0].host, (), (), ())
        self.cluster.leader().program._service.leader.periodic[PeriodicJob.WARNINGS].stop()
        for kind, report in (
            ("unsafe-folder", evolve(sound, unsafe=(UnusedFolder("/mnt/b", "/mnt/b is on a mergerfs pool"),))),
            ("memory", evolve(sound, shortage="a server was killed for lack of memory")),
            ("split-brain", evolve(sound, stray="10.9.9.9")),
        ):
            for given, expected in (report, [kind]), (sound, []):
                self.do(self.fs.monitor.report_disks(given))
                self.assertEqual([each.kind for each in self.health().problems], expected)

    def test_failed_starts(self):
        """They show and end at once, also for a new machine, whose servers the cluster has never seen."""
        sound = ReportDisks("10.9.9.9", (), (), ())
        self.cluster.leader().program._service.leader.periodic[PeriodicJob.WARNINGS].stop()
        for kind, is_read_only in ("failed-start", False), ("read-only-mount", True):
            failed = evolve(sound, failed=(FailedStart("new-1", "It cannot start", is_read_only),))
            for given, expected in (failed, [(kind, "It cannot start.")]), (sound, []):
                self.do(self.fs.monitor.report_disks(given))
                self.assertEqual([(each.kind, each.summary) for each in self.health().problems], expected)

    def test_exposed_folder(self):
        """A folder that MinIO could erase is a problem of its own kind."""
        self.report(unused=(UnusedFolder("/mnt/b", "MinIO can erase /mnt/b", is_exposed=True),))
        self.assertEqual([each.kind for each in self.health().problems], ["exposed-folder"])

    def test_no_alarm_of_a_former_leader(self):
        """A report that outlasts the leadership raises no alarm there, because nothing would end it."""
        self.report(unused=(UnusedFolder("/mnt/b", "/mnt/b cannot be written"),))
        former = self.cluster.leader().program._service.leader
        self.do(self.fs.membership.transfer())
        self.failureResultOf(Deferred.fromCoroutine(former.run(PeriodicJob.WARNINGS)), Unavailable)
        self.assertEqual(former.services.alarms.present(()), ())

    @slow
    def test_unused_folder(self):
        """It is a problem for as long as its machine reports it."""
        host = self.report(unused=(UnusedFolder("/mnt/b", "/mnt/b cannot be written"),))
        (problem,) = self.health().problems
        self.assertEqual((problem.kind, problem.subject), ("unused-folder", f"{host}:/mnt/b"))
        self.wait(REPORT_LIFETIME + LONG_IDLE_INTERVAL + 5)  # an idle leader looks at its alarms seldom
        self.assertEqual(self.health().problems, ())
