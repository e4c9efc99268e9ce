"""A command on a backup's folder that belongs to the installed service is run again by sudo."""

import os
import pwd
import shutil
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli import sudo
from dfs.runtime.errors import CommandFailed, OtherUsersFolder

ERROR = OtherUsersFolder("/mnt/usb", "dfs")


class Replaced(Exception):
    """The process would now run the command in the arguments."""


def replace(path, words):
    raise Replaced(*words)


class BackupFolderTests(SynchronousTestCase):
    def setUp(self):
        self.patch(sudo, "service_user", lambda: pwd.struct_passwd(("dfs", "", 999, 999, "", "/var/lib/dfs", "")))
        self.patch(shutil, "which", lambda name: name)
        self.patch(os, "execv", replace)
        self.patch(os, "environ", {})
        self.patch(sys, "argv", ["dfs", "mirror", "times", "usb", "--json"])

    def test_user(self):
        """A command that reads runs as root, who can read the backup key too.  One that writes runs as the service."""
        for only_reads, user in ((True, "root"), (False, "dfs")):
            words = self.assertRaises(Replaced, sudo.use_backup_folder, ERROR, only_reads).args
            self.assertEqual((words[:4], list(words[-4:])), (("sudo", "-H", "-u", user), sys.argv[1:]))

    def test_other_cluster(self):
        """A variable may name another cluster, and sudo would drop it.  So the command is only advised."""
        os.environ["DFS_LOGIN"] = "other.login"
        hint = self.assertRaises(CommandFailed, sudo.use_backup_folder, ERROR, True).hint
        self.assertIn("`sudo dfs mirror times usb --json`", hint)

    def test_no_service(self):
        """Without an installed service, the command is only advised."""
        self.patch(sudo, "service_user", lambda: None)
        hint = self.assertRaises(CommandFailed, sudo.use_backup_folder, ERROR, False).hint
        self.assertEqual(hint, "type `sudo -u dfs dfs mirror times usb --json`")
