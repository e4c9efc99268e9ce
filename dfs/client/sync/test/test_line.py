"""Mirror, check, restore and sync over a line that breaks, between a simulated cluster and the stand-in."""

import os
from collections import Counter
from random import Random

from attrs import evolve
from botocore.exceptions import EndpointConnectionError
from twisted.internet.defer import CancelledError

from dfs.client.backup.rounds import giving_way
from dfs.client.backup.target.state import STATE
from dfs.client.errors import DFSError, FileNotFound
from dfs.client.sync import cluster, route, s3, sender, sides
from dfs.client.sync.bucket import is_note
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import LONG_AT_ONCE, SyncOptions, TransferOptions
from dfs.client.sync.sides import sync
from dfs.client.sync.test import services
from dfs.client.sync.test.line import Line
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, Stored
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.protocol.values import Properties

PART = 64 << 10  # also the size of a chunk, and of a read
PARTS = 10
SIZE = PARTS * PART
DAY = 86_400


def content(seed, parts=PARTS):
    return Random(seed).randbytes(parts * PART)


class LineCase(ServiceCase):
    """The folder a/ also has the long file film.  Requests are retried by time."""

    def setUp(self):
        super().setUp()
        self.patch(sender, "PART_SIZE", PART)
        for module in (route, s3, cluster, giving_way):
            self.patch(module, "LONG_FILE", PART)
        for module in (s3, cluster):
            self.patch(module, "READ_LENGTH", PART)
        self.unreachable_until = 0.0
        self.serve(AMAZON, page=3)
        self.put("film", content=content(1), chunk_size=PART)

    def serve(self, profile, **changes):
        super().serve(profile, **changes)
        del os.environ["AWS_MAX_ATTEMPTS"]

    def session(self, **arguments):
        session = super().session(**arguments)
        session.register("before-send.s3", self.connect)
        return session

    def connect(self, request, **_):
        if self.service.clock() < self.unreachable_until:
            raise EndpointConnectionError(endpoint_url=request.url)

    def set_line(self, **arguments):
        self.service.line = line = Line(clock=self.service.clock, **arguments)
        return line

    def after(self, count, is_counted, act):
        """Act once, when the service has carried out so many requests of a kind."""

        def tamper(request, answer):
            nonlocal count
            if is_counted(request):
                count -= 1
                if not count:
                    act()
            return answer

        self.service.tamper = tamper

    def cut_off(self, seconds):
        self.unreachable_until = self.service.clock() + seconds

    def interrupt(self, work=None):
        """Have the line fail for good after four parts, so that the command ends.  Then mend the line."""
        self.after(4, is_part, lambda: self.cut_off(DAY))
        with self.assertRaises(DFSError) as caught:
            (work or self.run_once)()
        self.assertEqual(caught.exception.exit_code, 5)
        self.assertEqual([len(parts) for stored, parts in self.service.uploads.values() if "film" in stored.key], [4])
        self.cut_off(0)

    def copy(self, source, target):
        """Sync with a short patience.  Returns the errors of single files."""
        ends = []
        observer = SyncObserver()
        observer.ended = ends.append
        transfer = TransferOptions(replication=1, chunk_size=PART, patience=2.0)
        self.do(sync(self.fs, SyncOptions(source, target, transfer=transfer), self.host.runtime, observer))
        return [end.error for end in ends if end.error]

    def parts_sent(self):
        return Counter(int(each.query["partNumber"]) for each in self.service.seen if is_part(each))

    def assert_nothing_left(self):
        self.assertEqual(self.service.uploads, {})
        self.assertEqual([key for key in self.service.objects() if is_note(key.removeprefix("p/"))], [])


def is_part(request):
    return request.method == "PUT" and "partNumber" in request.query


class RetryTests(LineCase):
    def test_failing_requests(self):
        """Round, check and restore succeed although a third of all requests get 500, 503 or no answer."""
        for seed, profile in enumerate((AMAZON, ALL_LIMITS)):
            self.serve(profile, page=2)
            line = self.set_line(seed=seed, failures=0.3)
            self.run_once()
            self.assert_restores(f"{seed}/")
            self.assertGreater(line.failed, 10)
            self.assertEqual([parts for _, parts in self.service.uploads.values() if parts], [])

    def test_breaks(self):
        """Each break costs at most the part or the read that was in flight, in a round, a check and a restore."""
        line = self.set_line(break_after=7 * PART // 2)
        self.run_once()
        self.assertTrue(line.breaks >= 3 and line.sent < SIZE + line.breaks * PART, vars(line))
        for words in (f"check m {TARGET}", f"restore {TARGET} dfs:b"):
            line = self.set_line(break_after=7 * PART // 2)
            self.mirror(words)
            self.assertTrue(line.breaks >= 2 and line.received < SIZE + (line.breaks + 1) * PART, vars(line))
        self.assertEqual(self.files("b/"), self.files("a/"))
        self.assert_nothing_left()

    def test_break_in_a_listing(self):
        """A listing goes on with the page that failed, and lacks no name."""
        self.put(*"123456")
        self.run_once()
        self.after(1, lambda request: "continuation-token" in request.query, lambda: self.service.line.drop(1))
        self.set_line()
        self.assertEqual(self.copy(TARGET, "dfs:b"), [])
        self.assertEqual(self.service.line.breaks, 1)
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    def test_long_outage(self):
        """A restore waits for minutes, and says so once."""
        self.run_once()
        self.after(1, lambda request: request.key == "p/film", lambda: self.cut_off(120))
        self.mirror(f"restore {TARGET} dfs:b")
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        self.assertEqual((self.out.getvalue() + self.errors.getvalue()).count("cannot be reached"), 1)

    def test_wrong_address(self):
        """A service that has never answered is given up within seconds."""
        self.cut_off(10)
        self.assertEqual(self.attempt(f"restore {TARGET} dfs:b"), 5)

    def test_lost_completion(self):
        """A file counts as copied if only the answer to its completion was lost."""
        line = self.set_line()
        self.after(1, lambda request: request.method == "POST" and "uploadId" in request.query, lambda: line.drop(1))
        self.assertEqual(self.copy("dfs:a", TARGET), [])
        self.assertEqual((line.breaks, self.parts_sent().total()), (1, PARTS))
        self.assert_nothing_left()


class ProxyTests(LineCase):
    def answer_for(self, status, seconds, begins):
        """Have a proxy answer by itself for some time, from the first request of a kind on."""
        until = None

        def tamper(request, answer):
            nonlocal until
            if until is None and begins(request):
                until = self.service.clock() + seconds
            is_away = until is not None and self.service.clock() < until
            return services.Answer(status, {"content-length": "4"}, b"away") if is_away else answer

        self.service.tamper = tamper

    def test_restore(self):
        """A restore waits while a proxy answers with a plain 404."""
        self.run_once()
        self.answer_for(404, 5, lambda request: request.key == "p/kept")
        self.mirror(f"restore {TARGET} dfs:b")
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    def test_delete(self):
        """A plain 404 to a HEAD does not pass for a file that is gone already."""
        self.run_once()
        self.delete("gone")
        self.answer_for(404, 2, lambda request: request.key == "p/gone")
        self.run_once()
        self.assertNotIn("p/gone", self.service.objects())

    def test_stalled_part(self):
        """After a plain 408 an upload goes on."""
        self.answer_for(408, 0.1, lambda request: request.query.get("partNumber") == "9")
        self.run_once()
        self.assertEqual((self.service.objects()["p/film"].body, self.parts_sent()[1]), (content(1), 1))

    def test_settings(self):
        """A plain 404 is waited out for a setting.  A path beside S3 is missing only if S3 answers meanwhile."""

        async def fetch(query, path):
            async with sides.open_service(TransferOptions(), self.host.runtime, lambda _: None) as service:
                await service.host_id("backup")
                return await service.document("backup", query, 1000, path)

        for path in ("", "/backup"):
            self.answer_for(404, 2, lambda request: "versioning" in request.query)
            self.assertIn(b"Versioning", self.do(fetch({"versioning": ""}, path)))

        hidden = services.Answer(404, {"content-length": "0"})
        self.service.tamper = lambda request, answer: hidden if request.bucket == "minio" else answer
        self.assertRaises(FileNotFound, self.do, fetch({}, "/minio/admin/v3/info"))


class OpenUploadTests(LineCase):
    def add_again(self):
        """Give up the snapshot of the interrupted round, which would still have a deleted file."""
        self.do(self.fs.mirrors.remove("m"))
        self.do(self.fs.mirrors.add("m", "a", user="reader"))
        self.do(self.fs.mirrors.accept("m", plain=True, no_history=True))

    def test_next_process(self):
        """The next process sends only the parts that the service lacks."""
        self.interrupt()
        self.run_once()
        self.assertEqual(self.parts_sent(), Counter(range(1, PARTS + 1)))
        self.assert_restores()
        self.assert_nothing_left()

    def test_kill(self):
        """A mirror that is stopped leaves its upload to the next one."""
        running = self.begin(f"run m {TARGET} --limit 100k")
        self.world.run_until(lambda: self.parts_sent())
        running.cancel()
        self.world.run(1.0)
        self.failureResultOf(running, CancelledError)
        self.assertEqual(len(self.service.uploads), 1)
        self.run_once()
        self.assertEqual(self.parts_sent(), Counter(range(1, PARTS + 1)))
        self.assert_nothing_left()

    def test_changed_file(self):
        """No part is reused for other bytes of the same size and time, or for the same bytes with other properties."""
        for number, (seed, own) in enumerate(((2, {}), (1, {"who": "me"}))):
            self.serve(AMAZON)
            self.put("film", content=content(1), properties=Properties(5))
            self.interrupt(lambda: self.copy("dfs:a", TARGET))
            self.put("film", content=content(seed), properties=Properties(5).changed(own))
            self.assertEqual(self.copy("dfs:a", TARGET), [])
            self.assert_nothing_left()
            self.copy(TARGET, f"dfs:{number}")
            self.assertEqual(self.files(f"{number}/"), self.files("a/"))

    def test_parts_are_not_listed(self):
        """With keys that may not list parts, the file is sent anew, and a warning names the missing right."""
        self.interrupt()
        denied = services.error(403, "AccessDenied")
        self.service.tamper = lambda request, answer: denied if "part-number-marker" in request.query else answer
        self.run_once()
        self.assertIn("s3:ListMultipartUploadParts", self.errors.getvalue())
        self.assertEqual(self.service.objects()["p/film"].body, content(1))
        self.assert_nothing_left()

    def test_expired(self):
        """An upload that the service has ended is begun anew."""
        self.interrupt()
        self.service.uploads.clear()
        self.run_once()
        self.assertEqual(self.service.objects()["p/film"].body, content(1))
        self.assert_nothing_left()

    def test_expires_while_busy(self):
        """An upload that expires is owed and explained, and the round ends.  Then long files go one at a time."""
        self.put(*(f"film-{number}" for number in range(6)), content=content(2, 3))
        self.delete("gone")
        open_at_creation = []

        def tamper(request, answer):
            if "uploads" in request.query:
                open_at_creation.append(len(self.service.uploads))
            if is_part(request) and self.parts_sent().total() == 2:
                self.service.uploads.clear()
            return answer

        self.service.tamper = tamper
        self.assertEqual(self.attempt(f"run m {TARGET} --once"), 1)
        self.assertIn("MINIO_API_STALE_UPLOADS_EXPIRY", self.out.getvalue() + self.errors.getvalue())
        self.assertEqual((self.status().problem, self.status().refused > 0), ("", True))
        self.assertEqual(open_at_creation[-3:], [1, 1, 1])

    def test_deleted_file(self):
        """The parts of a file that was deleted meanwhile are removed, by a round and by a sync with nothing to copy."""
        for work in (self.run_once, lambda: self.copy("dfs:a", TARGET)):
            self.put("film", content=content(1))
            self.interrupt(work)
            self.delete("film")
            self.add_again()
            sent = self.parts_sent()
            work()
            self.assertEqual(self.parts_sent(), sent)
            self.assert_nothing_left()

    def test_failed_abort(self):
        """An abort that fails is named, and the next round tries it again."""
        self.interrupt()
        self.delete("film")
        self.add_again()
        before = dict(self.service.uploads)

        def refuse_aborts(request, answer):
            if request.method != "DELETE" or "uploadId" not in request.query:
                return answer
            self.service.uploads |= before
            return services.error(403, "AccessDenied")

        self.service.tamper = refuse_aborts
        self.run_once()
        self.assertIn("cannot be removed", self.out.getvalue() + self.errors.getvalue())
        self.service.tamper = lambda request, answer: answer
        self.run_once()
        self.assert_nothing_left()

    def test_full_service(self):
        """The parts of a file that does not fit do not keep other files out."""
        full = services.error(507, "XMinioStorageFull")
        self.service.tamper = lambda request, answer: full if request.query.get("partNumber") == "5" else answer
        self.assertEqual(self.attempt(f"run m {TARGET} --once"), 5)
        self.assert_nothing_left()

    def test_other_programs(self):
        """An upload without a note is neither resumed nor aborted, however old it is."""
        theirs = {"theirs": (Stored("p/film", None, time=self.service.clock() - 30 * DAY), {1: content(1, 1)})}
        self.service.uploads |= theirs
        self.run_once()
        self.assertEqual(self.service.uploads.keys(), theirs.keys())

    def test_other_source(self):
        """The upload of another folder's sync stays while it may go on, and is aborted after a day without a part."""
        self.put("film-2", folder="c/", content=content(2))
        self.interrupt(lambda: self.copy("dfs:c", TARGET))
        self.copy("dfs:a", TARGET)
        self.assertEqual(len(self.service.uploads), 1)

        clock = self.service.clock
        self.service.clock = lambda: clock() + DAY + 60
        self.copy("dfs:a", TARGET)
        self.assert_nothing_left()

    def test_notes_are_no_files(self):
        """A note is not copied back as a file."""
        self.interrupt()
        self.copy(TARGET, "dfs:b")
        self.assertLessEqual(self.tree("b/").keys(), {"kept", "old", "gone", STATE})


class DownloadTests(LineCase):
    def setUp(self):
        super().setUp()
        self.copy("dfs:a", TARGET)

    def interrupt_download(self):
        """The download of film breaks off in its seventh chunk, and the line stays down until the command has ended."""

        def tamper(request, answer):
            if "range" in request.headers:
                self.service.line.drop(DAY)
            is_download = (request.method, request.key) == ("GET", "p/film")
            return evolve(answer, body=answer.body[: 13 * PART // 2]) if is_download else answer

        self.service.tamper = tamper
        self.assertEqual(self.attempt_copy(), 5)
        self.service.tamper = lambda request, answer: answer
        self.service.line.mend()

    def attempt_copy(self):
        try:
            return max((error.exit_code for error in self.copy(TARGET, "dfs:b")), default=0)
        except DFSError as error:
            return error.exit_code

    def test_next_process(self):
        """The next process fetches only what the cluster lacks."""
        self.interrupt_download()
        self.assertEqual(self.attempt_copy(), 0)
        self.assertEqual(self.files("b/"), self.files("a/"))
        ranges = [each.headers["range"] for each in self.service.seen if "range" in each.headers]
        self.assertEqual(ranges[-1], f"bytes={5 * PART}-")  # the sixth chunk waited for the next byte

    def test_replaced_object(self):
        """What was fetched of another object of that name and size is not used."""
        self.interrupt_download()
        self.put("film", content=content(2))
        self.copy("dfs:a", TARGET)
        self.assertEqual(self.attempt_copy(), 0)
        self.assertEqual(self.tree("b/")["film"], content(2))

    def test_damage_before_the_break(self):
        """The bytes from before the break are verified with the rest.  If they are wrong, they are given up."""
        stored = self.service.objects()["p/film"]
        stored.body = b"?" + content(1)[1:]
        self.interrupt_download()
        stored.body = content(1)
        self.assertEqual(self.attempt_copy(), 6)
        self.assertNotIn("film", self.tree("b/"))
        self.assertEqual(self.attempt_copy(), 0)
        self.assertEqual(self.tree("b/")["film"], content(1))


class OrderTests(LineCase):
    def test_few_long_files(self):
        """Only a few long files are open at once, and small ones pass them."""
        self.put(*(f"film-{number}" for number in range(20)), content=content(2, 3))
        self.put("note")
        most = 0

        def watch(request, answer):
            nonlocal most
            most = max(most, len(self.service.uploads))
            return answer

        self.service.tamper = watch
        self.run_once()
        self.assertEqual(most, LONG_AT_ONCE)
        stored = self.service.objects()
        self.assertLess(sum(each.time < stored["p/note"].time for key, each in stored.items() if "film" in key), 3)

    def start(self, words):
        """Start a mirror that needs about half a minute for film."""
        running = self.begin(f"{words} --limit 20k")
        self.addCleanup(self.world.run, 1.0)
        self.addCleanup(running.addErrback(lambda failure: failure.trap(CancelledError)).cancel)
        self.world.run(2.0)

    def stored(self, path):
        return next((each for each in self.service.buckets["backup"].get(f"p/{path}", ())), None)

    def test_later_change(self):
        """A small file that is written during a long one passes it, and no part is sent twice."""
        self.start(f"run m {TARGET} --interval 1")
        self.put("note")
        self.world.run_until(lambda: self.stored("film"), 120)
        self.assertLess(self.stored("note").time, self.stored("film").time - 10)
        self.assertEqual(self.parts_sent(), Counter(range(1, PARTS + 1)))
        self.world.run(10.0)
        self.assertEqual(self.status().state, "current")
        self.assert_nothing_left()

    def test_replaced_long_file(self):
        """A long file arrives although it is replaced all the time, beside small changes."""
        self.start(f"run m {TARGET} --interval 1")
        for seed in range(2, 8):
            self.put("film", content=content(seed))
            self.put(f"note-{seed}")
            self.world.run(7.0)
        self.assertEqual(self.stored("film").body, content(1))

    def test_second_cluster(self):
        """On the way to another cluster too, a small file passes a long one, which is not read again."""
        read = route.FlatRoute.read
        offsets = Counter()

        def counted(self, file, offset, length):
            offsets[offset] += file.size > PART
            return read(self, file, offset, length)

        self.patch(route.FlatRoute, "read", counted)
        self.patch(cluster, "READ_AHEAD_BYTES", 0)
        self.put("film", content=content(1, 2 * PARTS), chunk_size=PART)
        self.start("run m dfs:b --from reader --interval 1")
        self.world.run(15.0)
        self.put("note")
        self.world.run(20.0)
        self.assertEqual(self.tree("b/").keys() & {"note", "film"}, {"note"})
        self.world.run(70.0)
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        self.assertEqual(offsets[0], 1)
