"""A command on a backup's folder that belongs to the installed service is run again by sudo."""

import os
import pwd
import shutil
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli import sudo
from dfs.cli.serve.command import VARIABLES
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

    def test_settings(self):
        """Settings survive sudo."""
        os.environ.update(DFS_DISK_KEY_FILE="my key", DFS_GATEWAY="8000", OTHER="1")
        words = self.assertRaises(Replaced, sudo.use_backup_folder, ERROR, False).args
        self.assertEqual(words[4:8], ("env", "DFS_DISK_KEY_FILE=my key", "DFS_GATEWAY=8000", sys.executable))

    def test_flags(self):
        """Each variable that stands for a flag of `dfs serve` counts as a setting."""
        self.assertEqual(set(sudo.FLAG_VARIABLES), {f"DFS_{name.upper()}" for name in VARIABLES})

    def test_secrets(self):
        """They survive too, but stand on no command line.  With a login the command is only advised."""
        os.environ.update(DFS_LOGIN="secret", DFS_SECRET_KEY="secret", MINIO_ROOT_PASSWORD="secret", DFS_TRASH="1d")
        hint = self.assertRaises(CommandFailed, sudo.use_backup_folder, ERROR, True).hint
        self.assertEqual(hint, f"type `sudo -E env DFS_TRASH=1d {sudo.program()} mirror times usb --json`")

    def test_no_service(self):
        """Without an installed service, the command is only advised."""
        self.patch(sudo, "service_user", lambda: None)
        hint = self.assertRaises(CommandFailed, sudo.use_backup_folder, ERROR, False).hint
        self.assertEqual(hint, f"type `sudo -u dfs {sudo.program()} mirror times usb --json`")
