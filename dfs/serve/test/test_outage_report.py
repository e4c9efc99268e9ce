"""When an outage is logged, and when status learns of it."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.messages import OutageCause, ServeLine, ServeOutage
from dfs.serve.outage_report import ANSWERS_AGAIN, REPORT_AFTER, STUCK_AFTER, OutageReporter


class ReporterTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.logged = []
        self.published = None
        machine = SimpleNamespace(publish=self.publish)
        self.reporter = OutageReporter(machine, SimpleNamespace(reactor=self.clock), self.logged.append)

    async def publish(self, outage):
        self.published = outage and outage.cause

    def round(self, after, cause=None):
        self.clock.advance(after)
        outage = cause and ServeOutage(cause, "host", ServeLine("nas", ("/mnt/1",)), ("/mnt/1",), ("/mnt/2",))
        noting = self.reporter.note_outage(outage, ()) if outage else self.reporter.note_success()
        self.successResultOf(Deferred.fromCoroutine(noting))

    def test_pause(self):
        """The election after a pause of the machine is no reason to advise a recovery, but lasting trouble is."""
        self.round(0.0)
        for seconds in STUCK_AFTER + 1, REPORT_AFTER + 1:
            self.round(seconds, OutageCause.MISSING_MEMBERS)
            self.assertEqual((self.logged, self.published), ([], None))
        self.round(STUCK_AFTER, OutageCause.MISSING_MEMBERS)
        self.assertIn("--recover", self.logged[0])
        self.assertEqual(self.published, OutageCause.MISSING_MEMBERS)

    def test_cause_and_its_end(self):
        """Status knows a cause before the first notice is sent, and forgets it with the outage."""
        self.round(REPORT_AFTER + 1, OutageCause.OLD_STATE)
        self.assertEqual(self.published, OutageCause.OLD_STATE)
        self.round(STUCK_AFTER, OutageCause.OLD_STATE)
        self.round(1.0)
        self.assertEqual((self.published, self.logged[1:]), (None, [ANSWERS_AGAIN]))

    def test_only_news_is_logged(self):
        """A cause is logged after its symptom, but no symptom after its cause."""
        for cause in (OutageCause.MISSING_MEMBERS, OutageCause.OPENING, OutageCause.FULL_DISKS) * 2:
            self.round(STUCK_AFTER + 1, cause)
        self.assertEqual(["so full" in line for line in self.logged], [False, True])
