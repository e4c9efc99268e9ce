"""Where the entry point of the container image lets dfs save admin's login."""

import os
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import logins
from dfs.protocol.security.logins import Login
from dfs.test.pieces import ROOT

ADMIN = Login(bytes(16), "admin", 0, bytes(32), ("127.0.0.1:7001",))


class LoginTests(SynchronousTestCase):
    def setUp(self):
        spec = spec_from_file_location("container", ROOT / "tools" / "container.py")
        self.entry = module_from_spec(spec)
        spec.loader.exec_module(self.entry)
        self.folder = Path(self.mktemp()).resolve()
        self.volume = self.folder / "volume"
        self.volume.mkdir(parents=True)
        self.entry.GATEWAY, self.entry.SETTINGS = self.folder / "gateway", self.folder / "settings"
        self.patch(os, "getuid", lambda: 1000)
        self.patch(os, "execv", lambda *_: None)

    def saves(self, *words, **variables):
        """The file to which the `dfs` that these words start saves admin's login."""
        self.patch(sys, "argv", ["dfs", *words])
        with patch.dict(os.environ, {"HOME": str(self.volume), **variables}, clear=True):
            self.entry.main()
            logins.write(ADMIN)
            return Path(logins.path_of(ADMIN.cluster))

    def test_disk_key(self):
        """With a disk key the login leaves the volume, and the commands of `docker exec` still find it."""
        serve = "serve", str(self.volume / "data")
        self.assertIn(self.volume, self.saves(*serve).parents)

        saved = self.saves(*serve, "--disk-key-file", "/run/secrets/key")
        self.assertIn(self.entry.SETTINGS, saved.parents)
        self.assertEqual(list(self.volume.rglob("*.login")), [])
        self.assertEqual(self.saves("status"), saved)
