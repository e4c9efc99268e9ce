"""Requests of one metadata server to another."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster import peers
from dfs.protocol.errors import Disconnected
from dfs.protocol.messages import GetStatus, Status


class StopTests(SynchronousTestCase):
    def test_stop_during_a_request(self):
        """A request that is under way when the server stops fails as disconnected, not with an internal error."""
        answer = Deferred()
        peer = SimpleNamespace(trusted=True, role=peers.Role.META, name="other", incarnation=b"")
        connection = SimpleNamespace(peer=peer, call=lambda *_: answer)
        pool = SimpleNamespace(get=lambda *_: succeed(connection), failed=lambda *_: None, stop=lambda: None)
        self.patch(peers, "ControlConnections", lambda *_: pool)
        others = peers.Peers(None, "this", {"other": "127.0.0.1:1"}, lambda *_: True)
        others.start(None)
        asked = Deferred.fromCoroutine(others.ask("other", GetStatus(), Status))
        others.stop()
        answer.errback(Disconnected("closed"))
        self.failureResultOf(asked, Disconnected)
