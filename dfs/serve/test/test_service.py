"""How `dfs serve` ends."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import CommandFailed
from dfs.serve.machine import ServeOptions
from dfs.serve.service import CALM_INTERVAL, Service

OPTIONS = ServeOptions(())


class EndTests(SynchronousTestCase):
    def setUp(self):
        self.clock, self.signals = Clock(), []
        self.work = Deferred(lambda work: work.errback(CommandFailed("a request was cut off")))
        config = SimpleNamespace(disks={"m-1": None})
        machine = SimpleNamespace(poll=list, release=lambda: succeed(None), config=config, options=OPTIONS)
        servers = SimpleNamespace(poll=list, held_back=(), stop=lambda: succeed(None))
        service = Service(machine, servers, SimpleNamespace(reactor=self.clock), 60.0, self.fail)
        service._keep_reconciling, service._reconciler.finish = self.reconciler, lambda: succeed(None)
        service._reconciler.branches.poll = list
        self.running = Deferred.fromCoroutine(service.run(self.signals, False, False, None))

    async def reconciler(self, *_):
        await self.work

    def test_failure_caused_by_the_stop(self):
        """Work that fails because the stop cancels it does not change the exit code."""
        self.signals.append(15)
        self.clock.advance(CALM_INTERVAL)
        self.assertEqual(self.successResultOf(self.running), 0)

    def test_servers_got_the_signal_too(self):
        """A gateway that ended by the same SIGTERM is not one that cannot start."""
        self.signals.append(15)
        self.work.errback(CommandFailed("the gateway cannot start: its process got SIGTERM"))
        self.clock.advance(CALM_INTERVAL)
        self.assertEqual(self.successResultOf(self.running), 0)

    def test_failure_without_a_signal(self):
        """It ends the command with its message."""
        self.work.errback(CommandFailed("the gateway cannot start"))
        self.clock.advance(CALM_INTERVAL)
        self.assertEqual(self.failureResultOf(self.running, CommandFailed).value.message, "the gateway cannot start")
