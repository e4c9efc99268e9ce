"""When a problem is told, and how it reaches a webhook or a command."""

from itertools import chain, cycle, repeat
from pathlib import Path

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.events.sender import Posted
from dfs.gateway.notify import delivery
from dfs.gateway.notify.evidence import Evidence
from dfs.gateway.notify.notices import RENOTIFY_AFTER, SETTLE_SECONDS, Notice, Problems
from dfs.gateway.notify.test.receiver import KeepingReceiver, RawReceiver, Receiver
from dfs.health import Advice, Problem, ProblemKind, Tone
from dfs.health.assessment import assess
from dfs.health.test.clusters import CODED, COPIES, ONE, TWO, facts, served
from dfs.protocol.messages import Alarm, Backups, NotifyTarget, TrashCause, TrashCut, TrashState

HOSTILE = delivery.document(Notice("began", "<!channel> $(touch x) & `id`", "mirror", "m"), "c1", "nas:9000", 0)
FAILED = Problem(
    ProblemKind.DISK, "nas-2", Tone.MISSING, "/mnt/disk2 on nas has failed.", "No file is lost.",
    (Advice("Mount an empty disk there."),), ("nas-2",),
)  # fmt: skip
FILLING = Problem(ProblemKind.FULL, "", Tone.DOUBT, "The disks are nearly full.")
FULL = evolve(FILLING, tone=Tone.MISSING, summary="The disks are full.")


class ProblemTests(SynchronousTestCase):
    def setUp(self):
        self.problems, self.now = Problems(), 0

    def lasting(self, *present, seconds=SETTLE_SECONDS + 1, is_complete=True):
        """The notices while these problems last."""
        notices, health = [], evolve(assess(facts()), problems=present, is_complete=is_complete)
        for _ in range(int(seconds)):
            self.now += 1
            notices += self.problems.update(present, self.now, Evidence(health))
        return notices

    def events(self, *present, **options):
        return [(notice.event, notice.kind, notice.subject) for notice in self.lasting(*present, **options)]

    def test_short_problem(self):
        """A problem that comes and goes, as an election does, is never told."""
        for _ in range(10):
            self.assertEqual(self.lasting(FAILED, seconds=5) + self.lasting(seconds=1), [])

    def test_one_notice_and_one_all_clear(self):
        """A problem is told once while its words change.  The all-clear names it as it was told, without the advice."""
        said = "/mnt/disk2 on nas has failed. No file is lost. Mount an empty disk there."
        self.assertEqual(self.lasting(FAILED), [Notice("began", said, "disk", "nas-2")])
        self.assertEqual(self.lasting(evolve(FAILED, summary="It is being replaced."), seconds=2 * RENOTIFY_AFTER), [])
        self.assertEqual(self.lasting(), [Notice("ended", "Resolved: /mnt/disk2 on nas has failed.", "disk", "nas-2")])
        self.assertEqual(self.problems.reported(), [])

    def test_subjects_differ(self):
        """Problems with the same words are told apart by their subject."""
        reported = self.events(FAILED, evolve(FAILED, subject="nas-3"))
        self.assertEqual(reported, [("began", "disk", "nas-2"), ("began", "disk", "nas-3")])

    def test_getting_worse(self):
        """Filling disks are told again when uploads are refused, but not whenever a little room comes and goes."""
        self.assertEqual([each.message for each in self.lasting(FILLING)], ["The disks are nearly full."])
        self.assertEqual([each.message for each in self.lasting(FULL)], ["The disks are full."])
        self.assertEqual(self.lasting(FILLING, seconds=60) + self.lasting(FULL), [])
        self.assertEqual(self.lasting(FILLING, seconds=RENOTIFY_AFTER), [])
        self.assertEqual(self.events(FULL), [("began", "full", "")])
        self.assertEqual(self.events(), [("ended", "full", "")])

    def test_no_end_without_a_leader(self):
        """While nobody can know, a problem is not said to have ended."""
        reported = self.lasting(FAILED)
        self.assertEqual(self.lasting(seconds=100, is_complete=False) + self.lasting(seconds=1), [])
        self.assertEqual(self.problems.reported(), reported)

    def test_no_end_behind_a_greater_problem(self):
        """A failed disk gets no all-clear because its whole machine is down now, nor does healing that is stuck."""
        stuck = Problem(ProblemKind.HEALING, "", Tone.MISSING, "Some files lack a copy.")
        failed, off = served("dead", hosts="aabc"), served("dead", "dead", hosts="aabc", silent=[0, 1])
        self.lasting(stuck)
        self.assertEqual(self.judged(failed), [("began", "disk", "nasa-1")])
        self.assertEqual(self.judged(off), [("began", "machine", "a")])
        self.assertEqual(self.judged(failed), [("ended", "machine", "a")])
        self.assertEqual(self.judged(served(hosts="aabc")), [("ended", "healing", ""), ("ended", "disk", "nasa-1")])

    def judged(self, given, seconds=3 * SETTLE_SECONDS, gateways=()):
        """The events while the cluster stands so."""
        health, notices = assess(given), []
        for _ in range(30):
            self.now += seconds / 30
            notices += self.problems.update(health.problems, self.now, Evidence(health, gateways))
        return [(notice.event, notice.kind, notice.subject) for notice in notices]

    def restart(self):
        owed, self.problems = self.problems.owed(), Problems()
        self.problems.inherit(owed)

    def test_all_clear_needs_knowledge(self):
        """A problem that is merely not listed has not ended, with or without a restart of the gateway."""
        single, ended = {"files": [(ONE, (0,))]}, TrashState(cut=TrashCut(TrashCause.DISKS, 1, 1))
        folder, store = Alarm("unused-folder", "a:/new", "odd"), Alarm("metadata-store", "nasa-1.m1", "large")
        strays = Alarm("unknown-replicas", "nasa-1", "kept")
        off = served("dead", "dead", hosts="aabc", silent=[0, 1])
        for kind, before, *unknown in (
            ("unreadable", served("failed", **single), served("suspect", **single), served("maintenance", **single)),
            ("disk", served("failed"), served("suspect"), served("unheard"), served("maintenance")),
            ("no-leader", served(leader=None, healing=None), served("suspect", "suspect"), served(counting=True)),
            ("full", served("full", hosts="aaa"), served("failed", hosts="aaa"), served("dead", hosts="aaa")),
            ("full", served("full", scheme=CODED), served("dead", scheme=CODED), served("read-only", scheme=CODED)),
            ("trash", served(trash=ended), served(trash=None), served(leader=None, healing=None, trash=None)),
            ("too-few-disks", served("dead", hosts="aa", scheme=TWO), served("maintenance", hosts="aa", scheme=TWO)),
            ("healing", served(chunks=5, aside=5), served(chunks=5, aside=4, lost=1), served("dead", chunks=5)),
            ("unused-folder", served(hosts="aabc", alarms=(folder,)), off),
            ("metadata-store", served(alarms=(store,)), served(silent=[0])),
            ("unknown-replicas", served(alarms=(strays,)), served(owed_inventories=1), served("maintenance")),
        ):
            for restarts in (False, True):
                self.problems = Problems()
                self.assertIn(("began", kind), [each[:2] for each in self.judged(before)])
                if restarts:
                    self.restart()
                for given in unknown:
                    self.assertNotIn(("ended", kind), [each[:2] for each in self.judged(given)])
                self.assertIn(("ended", kind), [each[:2] for each in self.judged(served())])

    def test_backup_must_be_made(self):
        """A new leader has not waited long for the backup of the metadata.  That is no all-clear."""
        due, made = Backups(0, None, 0, False, True, True), Backups(1, 0, 100, True, False, True)
        states = (evolve(due, due_ms=3_600_000), due, None, made)
        reported = [[each[0] for each in self.judged(served(backups=state))] for state in states]
        self.assertEqual(reported, [["began"], [], [], ["ended"]])

    def test_free_space_beside_a_dead_disk(self):
        """Full disks that have room again get their all-clear, although another disk is dead."""
        self.judged(served("dead", "full", "full", "full"))
        self.assertEqual(self.judged(served("dead")), [("ended", "full", "")])

    def test_gateway_must_report(self):
        """A new leader has no alarm about a gateway that is gone.  It must report, or its machine be retired."""
        for hosts, gateways in (("aabb", ["b:9000"]), ("aaaa", [])):
            self.judged(served(hosts="aabb", alarms=(Alarm("gateway", "b:9000", "it is silent"),)))
            self.assertEqual(self.judged(served(hosts="aabb")), [])
            self.assertEqual(self.judged(served(hosts=hosts), gateways=gateways), [("ended", "gateway", "b:9000")])

    def test_bad_news_first(self):
        """After a recovery the owner hears that uploads are refused before the end of the outage."""
        self.judged(served(hosts="abc", leader=None, healing=None))
        self.assertEqual(self.judged(served("alive", "suspect", "suspect", hosts="abc", seats=(0,))), [])
        first, *_, last = self.judged(served("alive", "dead", "dead", hosts="abc", seats=(0,)))
        self.assertEqual((first, last), (("began", "too-few-disks", ""), ("ended", "no-leader", "")))

    def test_heartbeat_needs_knowledge(self):
        """All is not well while a disk is silent, or while it is not known that the files can be read."""
        self.assertTrue(Evidence(assess(served("maintenance", files=[COPIES]))).is_well)
        for given in (served("suspect", files=[COPIES]), served("maintenance", files=[(ONE, (0,))]), served("dead")):
            self.assertFalse(Evidence(assess(given)).is_well)
        self.assertFalse(Evidence().is_well)

    def test_heartbeat_on_an_unsafe_file_system(self):
        """It goes on, because the owner may stay there for years, and must still hear of a dead machine."""
        unsafe = (Alarm(ProblemKind.UNSAFE_FOLDER, "a:/mnt/1", "/mnt/1 is on a mergerfs pool"),)
        health = assess(served(files=[COPIES], alarms=unsafe))
        self.assertEqual((len(health.problems), Evidence(health).is_well), (1, True))
        self.assertFalse(Evidence(assess(served("dead", files=[COPIES], alarms=unsafe))).is_well)


class DeliveryTests(SynchronousTestCase):
    def test_webhook(self):
        """Path, query and password of the URL are used, and Slack's markup in a message stays text."""
        receiver = Receiver(self)
        target = NotifyTarget(f"http://anna:p%40ss@{receiver.address}/topic?priority=4")
        self.assertEqual(delivery.deliver(target, HOSTILE), "")
        ((path, headers, body),) = receiver.calls
        self.assertEqual((path, headers["Authorization"]), ("/topic?priority=4", "Basic YW5uYTpwQHNz"))
        self.assertEqual(body["message"], "<!channel> $(touch x) & `id`")
        self.assertIn("&lt;!channel&gt;", body["text"])
        self.assertEqual((body["kind"], body["subject"]), ("mirror", "m"))

    def test_discord(self):
        """Discord gets a content of at most 2,000 characters that pings nobody, and its own form of User-Agent."""
        receiver = Receiver(self)
        delivery.deliver(NotifyTarget(f"http://{receiver.address}"), HOSTILE | {"message": "@everyone " * 300})
        ((_, headers, body),) = receiver.calls
        self.assertEqual((len(body["content"]), body["allowed_mentions"]), (2000, {"parse": []}))
        self.assertTrue(body["content"].startswith("dfs needs attention: @everyone"))
        self.assertRegex(headers["User-Agent"], r"^dfs/\d")
        self.assertRegex(delivery.user_agent("discord.com"), r"^DiscordBot \(\S+, \S+\)$")

    def test_heartbeat(self):
        """A heartbeat is a GET, which tells the service nothing about the cluster."""
        receiver = Receiver(self)
        target = NotifyTarget(f"http://{receiver.address}/uuid?up=1", is_heartbeat=True)
        self.assertEqual(delivery.deliver(target, HOSTILE), "")
        self.assertEqual((receiver.heartbeats, receiver.calls), (["/uuid?up=1"], []))

    def test_heartbeat_that_is_ignored(self):
        """Healthchecks answers 200 for a mistyped address too.  That is a failure, because no alarm would ever come."""
        receiver = Receiver(self)
        target = NotifyTarget(f"http://{receiver.address}/uuid", is_heartbeat=True)
        for receiver.page, is_taken in ((b"OK", True), (b"OK (not found)", False), (b"OK (rate limited)", False)):
            self.assertEqual(delivery.deliver(target, HOSTILE) == "", is_taken, receiver.page)

    def test_refusal(self):
        """A redirect or an error is a failure, not a delivery."""
        receiver = Receiver(self)
        for receiver.status in (302, 500):
            failure = delivery.deliver(NotifyTarget(f"http://{receiver.address}"), HOSTILE)
            self.assertIn(f"it answered {receiver.status}", failure)

    def test_command(self):
        """A command gets the message as data."""
        path = Path(self.mktemp()).absolute()
        command = f'(cat; echo "$DFS_NOTICE_EVENT $DFS_NOTICE_MESSAGE") > {path}'
        self.assertEqual(delivery.deliver(NotifyTarget(command, True), HOSTILE), "")
        self.assertEqual(path.read_text(), f"{HOSTILE['message']}\nbegan {HOSTILE['message']}\n")

    def test_command_and_systemd(self):
        """A command does not get the service's socket, on which podman would declare itself the service's process."""
        self.patch(delivery.os, "environ", {"NOTIFY_SOCKET": "/none"})
        self.assertEqual(delivery.deliver(NotifyTarget('test -z "$NOTIFY_SOCKET"', True), HOSTILE), "")

    def test_failing_command(self):
        """Its exit code and its words are kept; one that hangs is ended."""
        failure = delivery.deliver(NotifyTarget("echo no mail >&2; exit 3", True), HOSTILE)
        self.assertEqual(failure, "it exited with 3: no mail")
        self.patch(delivery, "DELIVERY_TIMEOUT", 0.1)
        self.assertIn("did not answer", delivery.deliver(NotifyTarget("sleep 600", True), HOSTILE))


class WebhookTests(SynchronousTestCase):
    def webhook(self, receiver, token=b""):
        self.addCleanup((webhook := delivery.Webhook(f"http://{receiver.address}/events", token)).close)
        return webhook

    def test_tokens(self):
        """One with a blank names its own scheme."""
        receiver = Receiver(self)
        for token in (b"secret", b"Basic abc", b""):
            self.assertEqual(self.webhook(receiver, token).post([{}]), Posted(1))
        found = [headers["Authorization"] for _, headers, _ in receiver.calls]
        self.assertEqual(found, ["Bearer secret", "Basic abc", None])

    def test_one_connection(self):
        """Events share one.  It is no failure if the receiver has closed it meanwhile, but a refusal ends the batch."""
        receiver = KeepingReceiver(self, each=3)
        webhook = self.webhook(receiver)
        self.assertEqual(webhook.post([{"n": number} for number in range(7)], 60.0), Posted(7))
        self.assertEqual(([body["n"] for _, _, body in receiver.calls], receiver.connections), (list(range(7)), 3))
        self.assertEqual(webhook.post([{}, {}], 0.0), Posted(1))
        receiver.status = 500
        self.assertEqual(webhook.post([{}, {}], 60.0), Posted(0, "it answered 500 Internal Server Error"))

    def test_blame(self):
        """Only an answer about the event itself blames it."""
        receiver = Receiver(self)
        webhook = self.webhook(receiver)
        blamed = []
        for receiver.status in 400, 401, 403, 404, 405, 408, 409, 413, 415, 422, 429, 500, 503:
            blamed += [receiver.status] * webhook.post([{}]).blames_event
        self.assertEqual(blamed, [400, 409, 413, 422])

    def test_whole_answers(self):
        """Only a complete success on a connection that stays is taken without parsing."""
        whole = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
        self.assertTrue(all(map(delivery._is_whole_success, (whole, b"HTTP/1.1 204 No Content\r\n\r\n"))))
        changes = (b"200", b"500"), (b"1.1", b"1.0"), (b"OK", b"OK\r\nConnection: close"), (b": 2", b": 20")
        others = [whole[:length] for length in range(len(whole))] + [whole.replace(*each) for each in changes]
        self.assertEqual(list(filter(delivery._is_whole_success, others)), [])

    def test_status_decides(self):
        """An event is taken with a 2xx status, even if the body of the answer is cut short or has no end."""
        head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
        for pieces in [head, b"5\r\nok"], chain([head], repeat(b"2\r\nok\r\n")):
            receiver = RawReceiver(self, {"/events": pieces})
            self.assertEqual((self.webhook(receiver).post([{}]), len(receiver.calls)), (Posted(1), 1))

    def test_endless_answer(self):
        """The time to answer holds for the whole answer, and not for each piece."""
        self.patch(delivery, "DELIVERY_TIMEOUT", 0.2)
        # http.client takes 100 interim answers.  So each is long, and comes byte by byte.
        interim = b"HTTP/1.1 100 Continue\r\n" + b"Padding: %s\r\n" % (b"x" * 60_000) * 10 + b"\r\n"
        receiver = RawReceiver(self, {"/events": (bytes([byte]) for byte in cycle(interim))})
        self.assertEqual(self.webhook(receiver).post([{}]), Posted(0, "it did not answer within 0.2 s"))

    def test_redirects(self):
        """FastAPI and Flask redirect for a missing slash.  The token goes to no other server, and a loop ends."""
        receiver = RawReceiver(self, {"/events/": [b"HTTP/1.0 200 OK\r\n\r\n"]})
        for status, location, paths in (
            (307, f"http://{receiver.address}/events/", ["/events", "/events/"]),
            (308, "events/", ["/events", "/events/"]),
            (307, "/events", ["/events", "/events"]),
            (307, f"https://{receiver.address}/events/", ["/events"]),
            (302, "/events/", ["/events"]),
        ):
            receiver.answers["/events"] = [f"HTTP/1.0 {status} Moved\r\nLocation: {location}\r\n\r\n".encode()]
            receiver.calls.clear()
            expected = Posted(1) if "/events/" in paths else Posted(0, f"it answered {status} Moved")
            self.assertEqual(self.webhook(receiver, b"secret").post([{}]), expected)
            found = [(path, headers["Authorization"], body) for path, headers, body in receiver.calls]
            self.assertEqual(found, [(path, "Bearer secret", b"{}") for path in paths])

    def test_probe(self):
        """A test posts nothing to a target of events, and fails only if it is away or refuses the token."""
        receiver = Receiver(self)
        target = NotifyTarget(f"http://{receiver.address}/", name="app")
        for receiver.status, expected in ((200, ""), (405, ""), (401, "it answered 401 Unauthorized")):
            self.assertEqual((delivery.deliver(target, HOSTILE), receiver.calls), (expected, []))
