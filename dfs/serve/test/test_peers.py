"""When a new machine may make a cluster, and whom it answers."""

import os
import socket

from twisted.internet.testing import StringTransport
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import UsageError
from dfs.cli.parse import parse
from dfs.serve.machine import host_name
from dfs.serve.peer_protocol import QUESTION, Listener, Seal
from dfs.serve.peers import Answer, obstacle
from dfs.simulation.world.host import World

A, B, C = (Answer(name, name) for name in "abc")


class ObstacleTests(SynchronousTestCase):
    def test_one_founder(self):
        """Of new machines that all answer, only one goes on."""
        self.assertEqual([own for own in (A, B, C) if not obstacle(own, {"x": C, "y": A, "z": B}, {})], [A])

    def test_unheard(self):
        """No cluster is made while a peer is silent, or while its host name leads to another machine."""
        self.assertEqual(obstacle(A, {"a": A, "b": B}, {"c": "is off"}), "c is off")
        self.assertIn("each machine once", obstacle(A, {"a": A, "b": B, "c": B}, {}))
        self.assertIn("this one too", obstacle(A, {"b": B, "c": C}, {}))

    def test_join(self):
        """One peer with a cluster is enough, unless it has the same name, or a second peer has another cluster."""
        member = {"b": Answer("b", "other start", "01")}
        self.assertEqual(obstacle(C, member, {"a": "is off"}), "")
        self.assertIn("--name", obstacle(B, member, {}))
        self.assertIn("different clusters", obstacle(C, member | {"a": Answer("a", "a", "02")}, {}))


class ListenerTests(SynchronousTestCase):
    def test_only_fresh_questions(self):
        """A question is answered once.  In another connection it gets an empty message, as nonsense does."""
        runtime, asked = World(1).host("a").runtime, []

        async def answer(question):
            asked.append(question)
            return b"answer"

        listener = Listener(runtime, seal := Seal(b"secret", runtime.entropy), answer)
        first, second, third = connections = [listener.buildProtocol(None) for _ in range(3)]
        for each in connections:
            each.makeConnection(StringTransport())
        question = seal.close(b"invite", QUESTION + first.transport.value()[2:])
        for each, message in ((first, question), (first, question), (second, question), (third, b"x")):
            each.dataReceived(len(message).to_bytes(2) + message)
        self.assertEqual(asked, [b"invite"])
        self.assertEqual([each.transport.value()[18:] for each in (second, third)], [bytes(2)] * 2)


class CommandTests(SynchronousTestCase):
    def test_refusals(self):
        """Each says what is wrong."""
        self.patch(os, "environ", {"DFS_PEER_SECRET": "short"})
        for flags, words in (("a,b", "DFS_PEER_SECRET"), ("a:7000", "host name"), ("a --install", "neither")):
            self.assertIn(words, str(self.assertRaises(UsageError, parse, ["serve", "--peers", *flags.split(), "d"])))

    def test_long_host_name(self):
        """The pods of a release with a long name are called differently."""
        self.patch(socket, "gethostname", lambda: "storage-of-the-shop-dfs-12.example")
        self.assertEqual(host_name(), "storage-of-th-12")
