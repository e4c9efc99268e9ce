"""What a gateway tells the audit log of its own refusals."""

from types import SimpleNamespace

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.origin import Origin, Route
from dfs.gateway.refusals import REPORT_AFTER, Refusals
from dfs.protocol.errors import Unavailable
from dfs.runtime.errors import SettingError

ORIGIN = Origin(Route.DIRECT, "10.0.0.1", "http")
REQUEST = SimpleNamespace(origin=ORIGIN, exchange=SimpleNamespace(operation="GetObject"))


class ReportTests(SynchronousTestCase):
    def test_reports_go_on(self):
        """While the gateway has no client, refusals are counted for the next report."""
        errors, reports, clock = [Unavailable("no leader"), SettingError("a wrong setting")], [], Clock()

        async def report(refusals, left_out):
            reports.append((len(refusals), left_out))

        async def client():
            if errors:
                raise errors.pop()
            return SimpleNamespace(users=SimpleNamespace(report_refusals=report))

        refusals = Refusals(clock, client)
        for _ in range(3):
            refusals.note(REQUEST, "", "key", "", "SignatureDoesNotMatch")
            clock.advance(REPORT_AFTER)
        self.assertEqual(reports, [(1, 2)])
