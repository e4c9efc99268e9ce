"""The logins that `dfs key` renews."""

import os
from pathlib import Path

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.cluster.key import renew_logins
from dfs.client import logins
from dfs.protocol.security.keys import key_file_text
from dfs.protocol.security.logins import admin_login
from dfs.protocol.security.ring import Ring
from dfs.runtime.errors import CommandFailed
from dfs.test.marks import as_root

SOMEBODY = 4321


class RenewalTests(SynchronousTestCase):
    @as_root
    def test_login_on_the_disk(self):
        """admin.login gets the new key.  It keeps its addresses, its mode and its owner, also under sudo."""
        folder = Path(self.mktemp()).absolute()
        self.patch(os, "environ", {**os.environ, "XDG_CONFIG_HOME": str(folder / "home")})
        path, key = folder / logins.ADMIN_FILE, Ring.decode(bytes(32)).added(b"1" * 32).switched().encode()
        logins.write(evolve(admin_login(key, 0), meta=("nas:7100",)), str(path))
        (folder / "cluster.key").write_bytes(key_file_text(key))
        owner = os.geteuid() or SOMEBODY
        os.chown(path, owner, -1)
        path.chmod(0o640)
        renew_logins(str(folder / "cluster.key"))
        self.assertEqual(logins.read(str(path)), evolve(admin_login(key), meta=("nas:7100",)))
        self.assertEqual((path.stat().st_uid, path.stat().st_mode & 0o777), (owner, 0o640))

    def test_login_of_a_foreign_group(self):
        """The key has changed by then, so the hint leads to `dfs key update` and not to a second rotation."""

        def refuse(*words):
            raise PermissionError

        folder = Path(self.mktemp()).absolute()
        self.patch(os, "environ", {**os.environ, "XDG_CONFIG_HOME": str(folder / "home")})
        path, key = folder / logins.ADMIN_FILE, Ring.decode(bytes(32)).added(b"1" * 32).switched().encode()
        logins.write(admin_login(key, 0), str(path))
        (folder / "cluster.key").write_bytes(key_file_text(key))
        path.chmod(0o640)
        self.patch(os, "chown", refuse)
        refused = self.assertRaises(CommandFailed, renew_logins, str(folder / "cluster.key"))
        self.assertIn("the key file is up to date", refused.message)
        self.assertIn("`dfs key update`", refused.hint)
