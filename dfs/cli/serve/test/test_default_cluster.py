"""Which cluster the plain commands of a user reach, after that user has served several."""

import io
import os
import sys

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.connect import naming_other_clusters
from dfs.cli.serve import announcer
from dfs.client import logins
from dfs.client.errors import Unavailable
from dfs.protocol.security.logins import admin_login
from dfs.serve import mounts
from dfs.serve.system import SERVED

TRIAL = evolve(admin_login(bytes(range(32))), cluster=b"t" * 16, meta=("127.0.0.1:7001",))
REAL = evolve(TRIAL, cluster=b"r" * 16, meta=("127.0.0.1:7001", "127.0.0.1:7003"))


class DefaultTests(SynchronousTestCase):
    def setUp(self):
        self.patch(os, "environ", {"XDG_CONFIG_HOME": os.path.abspath(self.mktemp())})
        self.patch(sys, "stderr", io.StringIO())
        self.patch(announcer, "greet", lambda *_: None)
        self.assertTrue(announcer.log_in(TRIAL))

    def test_stopped(self):
        """A start takes the default over from a cluster that this user has served and stopped, and says so once."""
        mounts.remember({TRIAL.cluster.hex(): "[]"}, SERVED)
        self.assertEqual([announcer.log_in(REAL), announcer.log_in(REAL), logins.default()], [True, True, REAL])
        self.assertEqual(sys.stderr.getvalue(), f"dfs: {announcer.TAKEN_OVER}\n")

    def test_boot(self):
        """Of two clusters that start unattended, the quicker does not become the default.  Its owner's start does."""
        mounts.remember({TRIAL.cluster.hex(): "[]"}, SERVED)
        logins.write(REAL)
        self.assertEqual((announcer.log_in(REAL, is_attended=False), logins.default()), (False, TRIAL))
        self.assertEqual((announcer.log_in(REAL), logins.default()), (True, REAL))

    def test_first_start(self):
        """The first start of a cluster takes the default over even without a terminal."""
        mounts.remember({TRIAL.cluster.hex(): "[]"}, SERVED)
        self.assertEqual((announcer.log_in(REAL, is_attended=False), logins.default()), (True, REAL))

    def test_kept(self):
        """A cluster that others serve stays the default while it is silent.  One's own stays while it runs."""
        self.assertFalse(announcer.log_in(REAL))
        mounts.remember({TRIAL.cluster.hex(): "[]"}, SERVED)
        self.patch(announcer, "greet", lambda *_: "")
        self.assertEqual((announcer.log_in(REAL), logins.default()), (False, TRIAL))

    def hint(self, *addresses):
        with self.assertRaises(Unavailable) as caught, naming_other_clusters(list(addresses)):
            raise Unavailable("no metadata server answers", "Start it")
        return caught.exception.hint

    def test_hint(self):
        """A command that gives up on the default cluster names the others."""
        self.assertEqual(self.hint(*TRIAL.meta), "Start it")
        logins.write(REAL)
        self.assertIn("add `--meta 127.0.0.1:7001,127.0.0.1:7003`", self.hint(*TRIAL.meta))
        self.assertEqual(self.hint("127.0.0.1:9"), "Start it")
