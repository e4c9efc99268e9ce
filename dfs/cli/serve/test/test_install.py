"""What `dfs serve --install` judges without systemd.  bench/lab/test_install.py runs it under a real one."""

from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse
from dfs.cli.serve import install
from dfs.runtime import service_unit


class UnitTests(SynchronousTestCase):
    def test_mounts(self):
        """The unit waits for every mount on the way to a disk or the disk key, and requires none."""
        options = parse(["serve", "--install", "/.my-disks/ä 1"])
        text = install.unit_text(options, {"DFS_DISK_KEY_FILE": "/k"}, "dfs")
        self.assertIn("\n" + r"After=\x2emy\x2ddisks-\xc3\xa4\x201.mount \x2emy\x2ddisks.mount k.mount" + "\n", text)
        self.assertNotIn("Requires", text)

    def test_reload(self):
        """`systemctl reload` sends SIGHUP to the main process."""
        text = install.unit_text(parse(["serve", "--install", "/disk"]), {}, "dfs")
        self.assertRegex(text, r"(?m)^ExecReload=.*kill -HUP \$+MAINPID")

    def test_home(self):
        """It is that of the unit's user.  Without a unit there is none."""
        self.patch(service_unit, "UNIT_FILE", self.mktemp())
        self.assertEqual(service_unit.service_home(), "")
        Path(service_unit.UNIT_FILE).write_text(install.unit_text(parse(["serve", "--install", "/disk"]), {}, "root"))
        self.assertEqual(service_unit.service_home(), str(Path("~root").expanduser()))

    def test_domains(self):
        """The unit has all of them."""
        options = parse(["serve", "--install", "--domain=A.test,b.test", "--domain=c.test", "/disk"])
        self.assertIn("--domain=a.test,b.test,c.test", install.unit_text(options, {}, "dfs"))

    def test_own_ports(self):
        """All ports of the service that runs are free for its successor."""
        self.assertEqual(install._ports_of(["--gateway=[::1]:80", "--console=9001", "/disk"]), {80, 9001, 9443})

    def test_left_out(self):
        """A disk of this cluster that is there must be named.  A missing one, or one of the former unit, is told."""
        folder = Path(self.mktemp()).resolve()
        here, gone = folder / "50% $x", str(folder / "gone")
        here.mkdir(parents=True)
        for name in ("disk.json", "cluster.key"):
            (here / name).touch()
        self.assertIn(str(here), self.assertRaises(CommandFailed, install._left_out, [], [str(here)], []).message)
        self.assertEqual(install._left_out([str(here), gone], [str(here), gone], [str(here)]), [])
        self.patch(install, "UNIT_FILE", str(folder / "unit"))
        (folder / "unit").write_text(install.unit_text(parse(["serve", "--install", str(here)]), {}, "dfs"))
        missing, former = install._left_out([], [gone], install._former_command())
        self.assertEqual((gone in missing, former.endswith(str(here))), (True, True))

    def test_service_that_does_not_serve(self):
        """The wait ends with what the service has said, and leaves it running."""
        self.patch(install, "_output", lambda *_: "dfs: nothing is served")
        self.patch(install, "_invocation", lambda: "1")
        self.patch(install, "_run", self.fail)
        runtime = SimpleNamespace(reactor=Clock(), threads=SimpleNamespace(run=maybeDeferred))
        waiting = Deferred.fromCoroutine(install._first_start("1", runtime))
        runtime.reactor.pump([install.START_TIMEOUT, 1])
        error = self.failureResultOf(waiting, CommandFailed).value
        self.assertEqual((error.exit_code, "nothing is served" in error.message), (5, True))
