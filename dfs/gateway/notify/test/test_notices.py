"""When a problem is told, and how it reaches a webhook or a command."""

from pathlib import Path

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.health import Advice, Problem, ProblemKind, Tone
from dfs.gateway.notify import delivery
from dfs.gateway.notify.notices import CALM, SETTLE, Notice, Problems
from dfs.gateway.notify.test.receiver import Receiver
from dfs.protocol.messages import NotifyTarget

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

    def lasting(self, *present, seconds=SETTLE + 1, is_complete=True):
        """The notices while these problems last."""
        notices = []
        for _ in range(int(seconds)):
            self.now += 1
            notices += self.problems.look(present, self.now, is_complete)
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
        self.assertEqual(self.lasting(evolve(FAILED, summary="It is being replaced."), seconds=2 * CALM), [])
        self.assertEqual(self.lasting(), [Notice("ended", "Resolved: /mnt/disk2 on nas has failed.", "disk", "nas-2")])
        self.assertEqual(self.problems.told(), [])

    def test_subjects_differ(self):
        """Problems with the same words are told apart by their subject."""
        told = self.events(FAILED, evolve(FAILED, subject="nas-3"))
        self.assertEqual(told, [("began", "disk", "nas-2"), ("began", "disk", "nas-3")])

    def test_getting_worse(self):
        """Filling disks are told again when uploads are refused, but not whenever a little room comes and goes."""
        self.assertEqual([each.message for each in self.lasting(FILLING)], ["The disks are nearly full."])
        self.assertEqual([each.message for each in self.lasting(FULL)], ["The disks are full."])
        self.assertEqual(self.lasting(FILLING, seconds=60) + self.lasting(FULL), [])
        self.assertEqual(self.lasting(FILLING, seconds=CALM), [])
        self.assertEqual(self.events(FULL), [("began", "full", "")])
        self.assertEqual(self.events(), [("ended", "full", "")])

    def test_no_end_without_a_leader(self):
        """While nobody can know, a problem is not said to have ended."""
        told = self.lasting(FAILED)
        self.assertEqual(self.lasting(seconds=100, is_complete=False) + self.lasting(seconds=1), [])
        self.assertEqual(self.problems.told(), told)

    def test_no_end_behind_a_greater_problem(self):
        """A failed disk gets no all-clear because its whole machine is down now, nor does healing that is stuck."""
        stuck = Problem(ProblemKind.HEALING, "", Tone.MISSING, "Some files lack a copy.")
        machine = evolve(FAILED, kind=ProblemKind.MACHINE, subject="nas", disks=("nas-1", "nas-2"))
        self.lasting(stuck)
        self.assertEqual(self.events(FAILED), [("began", "disk", "nas-2")])
        self.assertEqual(self.events(machine), [("began", "machine", "nas")])
        self.assertEqual(self.events(FAILED), [("ended", "machine", "nas")])
        self.assertEqual(self.events(), [("ended", "healing", ""), ("ended", "disk", "nas-2")])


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

    def test_failing_command(self):
        """Its exit code and its words are kept; one that hangs is ended."""
        failure = delivery.deliver(NotifyTarget("echo no mail >&2; exit 3", True), HOSTILE)
        self.assertEqual(failure, "it exited with 3: no mail")
        self.patch(delivery, "TIMEOUT", 0.1)
        self.assertIn("did not answer", delivery.deliver(NotifyTarget("sleep 600", True), HOSTILE))
