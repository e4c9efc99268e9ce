"""Whose folder and key it is."""

import os
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime import owners
from dfs.runtime.errors import SettingError
from dfs.runtime.owners import check_owner, open_key, warn_of_open_key
from dfs.test.marks import as_root

SOMEBODY = 65534


class OwnerTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.folder = self.mktemp()
        os.makedirs(self.folder)
        self.file = os.path.join(self.folder, "identity")
        with open(self.file, "w", encoding="utf-8"):
            pass

    @as_root
    def test_root_in_the_folder_of_another(self) -> None:
        """Root does not start a server in a folder that another user works with; in a new one, or its own, it does, and
        where the mount gives that user what root writes."""
        self.patch(os, "geteuid", lambda: 0)
        self.patch(os, "fstat", lambda descriptor: SimpleNamespace(st_uid=0))
        if os.getuid() == 0:
            check_owner(self.folder, "identity")
            os.chown(self.file, SOMEBODY, SOMEBODY)
        message = str(self.assertRaises(SettingError, check_owner, self.folder, "identity"))
        self.assertIn(f"`sudo -u {owners.name_of(os.stat(self.file).st_uid)}`", message)
        self.assertNotIn("chown", message)  # a service that runs as that user would not start again
        check_owner(self.folder, "none")
        self.patch(os, "fstat", lambda descriptor: os.stat(self.file))
        check_owner(self.folder, "identity")
        self.patch(os, "geteuid", lambda: 1000)
        check_owner(self.folder, "identity")

    def test_open_key(self) -> None:
        """A key that everybody may read gets a line in the log, one that its group may read does not."""
        told: list[str] = []
        self.patch(owners._log, "warn", lambda text, sentence: told.append(sentence))
        for mode in (0o600, 0o640):
            os.chmod(self.file, mode)
            warn_of_open_key(self.file)
        self.assertEqual(told, [])
        os.chmod(self.file, 0o644)
        warn_of_open_key(self.file)
        self.assertEqual(told, [open_key(self.file)])
        self.assertIn("chmod 600", told[0])
