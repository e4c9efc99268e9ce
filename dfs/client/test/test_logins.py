"""Logins and rules as people write them, and which login is found."""

import os
from pathlib import Path
from types import SimpleNamespace

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import logins
from dfs.client.admin.users import parse_rule
from dfs.client.errors import BadName, LocalFileError
from dfs.client.logins import Login
from dfs.protocol.rights.rules import show_rule
from dfs.runtime.errors import SettingError

ANN = Login(b"c" * 16, "ann@example.org", 1 << 40, bytes(range(32)), ("meta:7001", "[::1]:7001"))
LINE = (
    "login1:ann@example.org:mnrwgy3dmnrwgy3dmnrwgy3dmmaaaaiaaaaaaaaaaebagbafaydqqcikbmg"
    "a2dqpcaireeyuculbogazdinryhi6d5kpsf77@meta:7001,[::1]:7001"
)


class LoginTests(SynchronousTestCase):
    def setUp(self):
        self.patch(os, "environ", {"XDG_CONFIG_HOME": os.path.abspath(self.mktemp())})

    def test_never_changes(self):
        """Lines and S3 keys that were handed out stay valid."""
        self.assertEqual((ANN.line(), Login.parse(LINE)), (LINE, ANN))
        self.assertEqual(ANN.access_key_id, "DFS00000010000000000")
        self.assertEqual(ANN.secret_access_key, "81eba9c72d74f71e51f5419a10d88bf4f2b59905")

    def test_damage(self):
        """A line that is cut or mistyped is refused, and the error does not show it."""
        for line in (LINE[:60], LINE.replace("ann", "bob"), LINE[:50] + "7" + LINE[51:]):
            self.assertNotIn(LINE[30:45], str(self.assertRaises(SettingError, logins.given, line)))

    def test_file(self):
        """DFS_LOGIN may name a file, saved by any editor."""
        os.environ["DFS_LOGIN"] = path = self.mktemp()
        for encoding in ("utf-8-sig", "utf-16"):
            Path(path).write_bytes(f"{LINE}\r\n".encode(encoding))
            self.assertEqual(logins.given(), ANN)

    def test_find(self):
        """A login is found by its cluster under any address; at its own address the client never comes as a guest."""
        other = evolve(ANN, cluster=b"d" * 16, meta=())
        logins.write(ANN)
        logins.write(other)
        self.assertEqual(os.stat(logins.path_of(ANN.cluster)).st_mode & 0o777, 0o600)
        self.assertEqual(logins.find(other.cluster, ["meta:7001"]), other)
        self.assertEqual(logins.find(b"e" * 16, ["meta:7001"]), ANN)
        self.assertIsNone(logins.find(b"e" * 16, ["elsewhere:7001"]))

    def test_follow(self):
        """The addresses of former members go, and host names stay."""
        logins.write(evolve(ANN, meta=("10.0.0.1:7001", "10.0.0.1:7002", "nas:7001")))
        members = [SimpleNamespace(name=f"m{host}-1.m1", address=f"10.0.0.{host}:7001") for host in (1, 2)]
        logins.follow(SimpleNamespace(cluster_id=ANN.cluster, leader="m1-1.m1", members=members))
        self.assertEqual(logins.find(ANN.cluster, ()).meta, ("10.0.0.1:7001", "10.0.0.2:7001", "nas:7001"))

    def test_failed_write(self):
        """It leaves no file behind."""
        os.makedirs(path := logins.path_of(ANN.cluster))
        self.assertRaises(LocalFileError, logins.write, ANN)
        self.assertEqual(os.listdir(os.path.dirname(path)), [os.path.basename(path)])

    def test_rules(self):
        """A prefix may have colons; what would match nothing that was meant is refused."""
        self.assertEqual(show_rule(parse_rule("at 12:00/*:List, read,read")), "at 12:00/:read,list")
        self.assertEqual(show_rule(parse_rule(":all")), "*:read,write,list,delete")
        for typed, shown in ("photos", "photos/"), ("photos*", "photos*"), ("home/ann*", "home/ann*"), ("*", "*"):
            self.assertEqual(show_rule(parse_rule(f"{typed}:read")), f"{shown}:read")
        for text in ("home/ann:read", "read", "reports/", "reports/:", "reports/:raed", "/reports:read", "*.csv:read"):
            self.assertRaises(BadName, parse_rule, text)
