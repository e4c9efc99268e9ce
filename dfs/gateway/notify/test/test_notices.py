"""When a problem is told, and how it reaches a webhook or a command."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.notify import delivery
from dfs.gateway.notify.notices import SETTLE, Notice, Problems
from dfs.gateway.notify.test.receiver import Receiver
from dfs.protocol.messages import NotifyTarget

HOSTILE = delivery.document(Notice("began", "<!channel> $(touch x) & `id`"), "c1", "nas:9000", 0)


class ProblemTests(SynchronousTestCase):
    def told(self, *sentences):
        problems = Problems()
        self.assertEqual(problems.look(sentences, 0, True), [])
        self.assertEqual(problems.look(sentences, SETTLE, True), [Notice("began", each) for each in sentences])
        return problems

    def test_short_problem(self):
        """A problem that comes and goes, as an election does, is never told."""
        problems = Problems()
        looks = [problems.look(["no leader"] if second % 6 else [], second, True) for second in range(60)]
        self.assertFalse(any(looks))

    def test_figures_change(self):
        """A problem is told once while its figures change, and ends with its last words."""
        problems = self.told("chunk-1 has 3 bad replicas, 1.5 GiB")
        self.assertEqual(problems.look(["chunk-1 has 1 bad replica, 900 MiB"], 50, True), [])
        self.assertEqual(problems.look([], 50 + SETTLE, True), [Notice("ended", "chunk-1 has 1 bad replica, 900 MiB")])
        self.assertEqual(problems.told(), [])

    def test_servers_differ(self):
        """Numbers in names, addresses and paths tell problems apart."""
        self.told("chunk-1 is dead", "chunk-2 is dead", "/mnt/1 failed", "/mnt/2 failed", "10.0.0.1:70", "10.0.0.2:70")

    def test_no_end_without_a_leader(self):
        """While nobody can know, a problem is not said to have ended."""
        problems = self.told("chunk-1 is dead")
        self.assertEqual([problems.look([], 100, False), problems.look([], 101, True)], [[], []])
        self.assertEqual(problems.told(), [Notice("began", "chunk-1 is dead")])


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
