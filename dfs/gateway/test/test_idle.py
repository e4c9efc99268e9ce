"""A gateway that nobody uses seldom asks the leader anything, and is prompt again once it is used."""

from types import SimpleNamespace

from dfs.client.admin.monitor import Monitor
from dfs.gateway.console.metrics import Reporter
from dfs.gateway.console.test.test_files import ConsoleCase
from dfs.gateway.http import Exchange
from dfs.gateway.notify import notifier
from dfs.gateway.notify.all_clears import AllClearFile
from dfs.protocol.messages.metrics import IDLE_REPORT_INTERVAL, REPORT_INTERVAL
from dfs.test.marks import slow

HOOK = "http://hook.invalid/"  # never connected to


class IdleTests(ConsoleCase):
    def watch(self, name):
        """Returns a function that tells how often this call of the monitor is made in the next so many seconds."""
        calls = []
        original = getattr(Monitor, name)

        def counted(*arguments):
            calls.append(arguments)
            return original(*arguments)

        def calls_in(seconds):
            calls.clear()
            self.cluster.world.run(seconds)
            return len(calls)

        self.patch(Monitor, name, counted)
        return calls_in

    def test_reports(self):
        """Unchanged figures are reported each IDLE_REPORT_INTERVAL, and a request after the usual interval."""
        reports_in = self.watch("report")
        services = self.gateway.services
        reporter = Reporter(services)
        reporter.start([SimpleNamespace(host="127.0.0.1", port=1)])
        reports_in(IDLE_REPORT_INTERVAL)
        self.assertEqual(reports_in(3 * IDLE_REPORT_INTERVAL), 3)

        for _ in range(3):
            for observe in services.observers:
                observe(Exchange("GetObject", 200))
            self.assertEqual(reports_in(REPORT_INTERVAL), 1)
        self.cluster.run(reporter.stop())

    @slow
    def test_polls_for_targets(self):
        """They slow down while there is no target, and the first target brings the usual interval back."""
        polls_in = self.watch("poll_notifications")
        services = self.gateway.services
        all_clears = AllClearFile(self.cluster.world.hosts["gateway"].disk, services.runtime.threads, "/state")
        running = notifier.Notifier(services, all_clears, lambda target, fields: "")
        running.start("gateway")
        self.addCleanup(running.stop)
        polls_in(notifier.IDLE_AFTER + notifier.POLL_INTERVAL)
        self.assertEqual(polls_in(2 * notifier.IDLE_INTERVAL), 2)

        self.cluster.run(self.fs.notify.add(HOOK))
        polls_in(notifier.IDLE_INTERVAL)
        self.assertEqual(polls_in(3 * notifier.POLL_INTERVAL), 3)
