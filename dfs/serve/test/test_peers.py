"""When a new machine may make a cluster, or join one."""

import os
import socket

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import UsageError
from dfs.cli.parse import parse
from dfs.protocol.errors import Disconnected
from dfs.protocol.messages import PeerState
from dfs.serve.machine import host_name
from dfs.serve.peers import obstacle

A, B, C = (PeerState(name, name.encode()) for name in "abc")
OFF = Disconnected("it is off")


class ObstacleTests(SynchronousTestCase):
    def test_one_founder(self):
        """Of new machines that all answer, only one goes on."""
        self.assertEqual([own for own in (A, B, C) if not obstacle(own, {"x": C, "y": A, "z": B}, {})], [A])

    def test_unheard(self):
        """No cluster is made while a peer is silent, or while its host name leads to another machine."""
        self.assertEqual(obstacle(A, {"a": A, "b": B}, {"c": OFF}), "it is off")
        self.assertIn("each machine once", obstacle(A, {"a": A, "b": B, "c": B}, {}))
        self.assertIn("this one too", obstacle(A, {"b": B, "c": C}, {}))

    def test_join(self):
        """One peer with a cluster is enough, unless it has the same name, or a second peer has another cluster."""
        member = {"b": PeerState("b", b"other start", "01"), "c": C}
        self.assertEqual(obstacle(C, member, {"a": OFF}), "")
        self.assertIn("--name", obstacle(B, member, {}))
        self.assertIn("different clusters", obstacle(C, member | {"a": PeerState("a", b"a", "02")}, {}))

    def test_different_lists(self):
        """With the lists a,c and b,c both a and b would make a cluster."""
        a, c = evolve(A, hosts=("a", "c")), evolve(C, hosts=("b", "c"))
        self.assertIn("the same list", obstacle(a, {"a": a, "c": c}, {}))


class CommandTests(SynchronousTestCase):
    def test_refusals(self):
        """Each says what is wrong."""
        self.patch(os, "environ", {"DFS_PEER_SECRET": "short"})
        for flags, words in (("a,b", "DFS_PEER_SECRET"), ("a:7000", "host name"), ("a --install", "neither")):
            self.assertIn(words, str(self.assertRaises(UsageError, parse, ["serve", "--peers", *flags.split(), "d"])))

    def test_secret_from_an_editor(self):
        """A Secret that was made from a file has that file's byte-order mark and line end."""
        self.patch(os, "environ", {"DFS_PEER_SECRET": f"\ufeff{'s' * 24}\r\n"})
        self.assertEqual(parse(["serve", "--peers=a", "d"]).peer_secret, b"s" * 24)

    def test_long_host_name(self):
        """The pods of a release with a long name are called differently."""
        self.patch(socket, "gethostname", lambda: "storage-of-the-shop-dfs-12.example")
        self.assertEqual(host_name(), "storage-of-th-12")
