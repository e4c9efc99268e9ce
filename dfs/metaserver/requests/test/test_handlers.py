"""Handlers are found by their signatures."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.requests.handlers import handlers_of
from dfs.protocol import messages as m
from dfs.protocol.interfaces import PeerInfo


class Requests:
    async def plain(self, request: m.GetStatus | m.GetMembers) -> object:
        return (request,)

    async def of_user(self, request: m.ListFiles, user: m.User) -> object:
        return request, user

    async def of_peer(self, peer: PeerInfo, request: m.Register) -> object:
        return peer, request

    async def _private(self, request: m.DeleteFile) -> object:
        return request

    def synchronous(self, request: m.RenameFile) -> bool:
        return True


class HandlerTests(SynchronousTestCase):
    def test_arguments(self):
        """A handler gets the user or the peer if it asks for it; private and synchronous methods are no handlers."""
        answers = {
            kind: self.successResultOf(Deferred.fromCoroutine(handler("peer", "request", "user")))
            for kind, handler in handlers_of(Requests()).items()
        }
        expected = {
            m.GetStatus: ("request",),
            m.GetMembers: ("request",),
            m.ListFiles: ("request", "user"),
            m.Register: ("peer", "request"),
        }
        self.assertEqual(answers, expected)

    def test_two_handlers(self):
        """A server with two handlers for one request does not start."""
        self.assertRaises(AssertionError, handlers_of, Requests(), Requests())
