"""How often a chunk server asks who the metadata servers are."""

from types import SimpleNamespace

from twisted.internet.defer import fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.reports.members import Reporters
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import Members


class AskingTests(SynchronousTestCase):
    def test_asks_again_without_a_leader(self):
        """It asks after a second, then every five seconds, and each second while nobody answers."""
        clock, asked, answer = Clock(), [], Members("meta-1", "meta-1", 1, 1, ())

        def call(*_):
            asked.append(clock.seconds())
            return fail(Unavailable("no leader")) if 10 <= clock.seconds() < 13 else succeed(answer)

        status = SimpleNamespace(runtime=SimpleNamespace(reactor=clock), number=1)
        reporters = Reporters(status, SimpleNamespace(name="chunk"), (), SimpleNamespace(call=call), self.fail)
        reporters.start()
        clock.pump([1] * 20)
        reporters.stop()
        self.assertEqual(asked, [1, 5, 10, 11, 12, 13, 15, 20])
