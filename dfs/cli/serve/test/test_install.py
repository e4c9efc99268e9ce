"""What `dfs serve --install` judges without systemd.  bench/lab/test_install.py runs it under a real one."""

import os
import sys
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.parse import parse
from dfs.cli.serve import accounts, install, systemd, unit
from dfs.cli.serve.test.test_unit import OF_0_6_0, TAKES_VALUE, change, first_unit, installed
from dfs.runtime import service_unit
from dfs.serve.folder_trouble import Cause, Trouble


class InstallTests(SynchronousTestCase):
    def test_home(self):
        """It is that of the unit's user.  Without a unit there is none."""
        self.patch(service_unit, "UNIT_FILE", self.mktemp())
        self.assertEqual(service_unit.service_home(), "")
        Path(service_unit.UNIT_FILE).write_text(first_unit("/disk"))
        self.assertEqual(service_unit.service_home(), str(Path("~root").expanduser()))

    def test_own_ports(self):
        """All ports of the service that runs are free for its successor, wherever they are set."""
        service = installed(OF_0_6_0.replace("=127.0.0.1:9000 --https=off", " [::1]:80"), DFS_CONSOLE="9001")
        self.assertEqual(install._ports_of(service), {80, 9001, 9443})

    def test_left_out(self):
        """A disk of this cluster that is there must be named.  A missing one is told."""
        folder = Path(self.mktemp()).resolve()
        here, gone = folder / "here", str(folder / "gone")
        here.mkdir(parents=True)
        for name in ("disk.json", "cluster.key"):
            (here / name).touch()
        self.assertIn(str(here), self.assertRaises(CommandFailed, install._left_out, [], [str(here)]).message)
        self.assertEqual(install._left_out([str(here), gone], [str(here), gone]), [])
        (missing,) = install._left_out([], [gone])
        self.assertIn(gone, missing)

    def test_disk_without_service(self):
        """`dfs disk add` installs no service, and takes nothing but folders."""
        self.patch(install, "UNIT_FILE", self.mktemp())
        error = self.assertRaises(CommandFailed, install.plan, change("/mnt/c"), TAKES_VALUE, True)
        self.assertEqual((error.exit_code, "start `dfs serve`" in error.hint), (2, True))
        for words in ([], ["nas2:/mnt/a"], ["--meta=a:1", "/mnt/a"]):
            self.assertRaises(UsageError, parse, ["disk", "add", *words])

    def plan(self, *words):
        """Plan this change of a service of 0.6.0, as root."""
        self.patch(install.os, "geteuid", lambda: 0)
        self.patch(install.shutil, "which", str)
        self.patch(unit, "read", lambda _: (installed(), True))
        return install.plan(change(*words), TAKES_VALUE, False)

    def test_change_without_disks(self):
        """While the disks are not mounted, a change that names none makes no new cluster in their mount points."""
        options = SimpleNamespace(existing=False, join=None)
        installing = install.install(options, self.plan("--gateway=8000"), None, False, None, self.fail)
        error = self.failureResultOf(Deferred.fromCoroutine(installing), CommandFailed).value
        self.assertEqual(error.hint, "mount the disks, and run this command again. Nothing was changed")

    def test_home_of_the_caller(self):
        """`sudo -E` passes on the caller's folders.  Root keeps its login and its notes in its own."""
        given = {"HOME": "/srv/anna", "XDG_CONFIG_HOME": "/srv/anna/.c"}
        self.patch(os, "environ", dict(given))
        self.plan()
        self.assertEqual(os.environ, given)
        os.environ["SUDO_USER"] = "nobody"
        self.plan()
        self.assertEqual(os.environ, {"HOME": str(Path("~root").expanduser()), "SUDO_USER": "nobody"})

    def test_disk_that_needs_a_flag(self):
        """`dfs disk add` has no --any-folder, so its refusal names the command that has."""
        machine = SimpleNamespace(disks=[SimpleNamespace(path="/mnt/c")], trouble=lambda _: Trouble(Cause.UNMOUNTED))
        checking = Deferred.fromCoroutine(install._check_disks(machine, ["/mnt/c"], None))
        hint = self.failureResultOf(checking, CommandFailed).value.hint
        self.assertIn("`sudo dfs serve --install --any-folder /mnt/c`", hint)

    def test_link(self):
        """The link to the program replaces one that leads nowhere, but no other program.  sudo may get its own."""
        folder = Path(self.mktemp()).absolute()
        folder.mkdir()
        link, program = folder / "link", folder / "dfs"
        program.touch()
        self.patch(accounts, "LINK", str(link))
        self.patch(accounts, "program", lambda: str(program))
        self.patch(accounts, "LINK_FOR_SUDO", str(folder / "second"))
        self.patch(accounts.shutil, "which", str)
        link.symlink_to("removed")
        for is_found in (True, False):
            self.patch(accounts, "_sudo_finds_dfs", lambda is_found=is_found: is_found)
            accounts.link_program()
            self.assertEqual((link.readlink(), (folder / "second").exists()), (program, not is_found))
        link.unlink()
        link.write_text("another")
        self.assertRaises(CommandFailed, accounts.link_program)
        self.assertEqual(link.read_text(), "another")

    def test_user_that_cannot_run_dfs(self):
        """The refusal has Python's own reason, and names the interpreter, which may lie in a home folder."""
        failed = SimpleNamespace(returncode=1, stderr="Traceback\nModuleNotFoundError: No module named 'dfs'\n")
        self.patch(accounts, "_run_as", lambda *_: failed)
        error = self.assertRaises(CommandFailed, accounts.check_access, SimpleNamespace(pw_name="dfs"), [])
        self.assertRegex(error.message, "^the user dfs cannot run dfs from .*: No module named 'dfs'$")
        self.assertIn(f"its Python, now in {sys.base_prefix},", error.hint)

    def test_link_without_sudo(self):
        """Root gets the link too, because a container of Proxmox has no other user."""
        linked = []
        self.patch(accounts, "caller", lambda: None)
        self.patch(accounts, "link_program", lambda: linked.append(True))
        self.assertEqual((install._let_in(None), linked), (("root", False), [True]))

    def test_service_that_does_not_serve(self):
        """The wait ends with what the service has said, and leaves it running."""
        self.patch(systemd, "_output", lambda *_: "dfs: nothing is served")
        self.patch(systemd, "show", lambda _: "")
        self.patch(systemd, "present_start", lambda: "1")
        self.patch(systemd, "run", self.fail)
        runtime = SimpleNamespace(reactor=Clock(), threads=SimpleNamespace(run=maybeDeferred))
        waiting = Deferred.fromCoroutine(systemd.first_start("1", runtime))
        runtime.reactor.pump([systemd.START_TIMEOUT, 1])
        error = self.failureResultOf(waiting, CommandFailed).value
        self.assertEqual((error.exit_code, "nothing is served" in error.message), (5, True))
