"""`dfs serve --install` under a real systemd.

systemd-nspawn boots the system that `make setup-system` has made, with a network of its own. What it writes goes to
memory. The disks are mount units that take their time, as drives do that spin up.

It is one test, because two containers that run at once would share a control group.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.test.functional.cluster import RealClusterCase
from dfs.test.pieces import ROOT

SYSTEM = ROOT / ".build" / "system"
DISKS = ["/mnt/disk1", "/mnt/disk2", "/mnt/my-disk 3"]
FSTAB = """/srv/drive1 /mnt/disk1 none bind,nofail,x-systemd.requires=cable.service
/srv/drive2 /mnt/disk2 none bind,nofail
/srv/drive3 /mnt/my-disk\\0403 none bind,nofail,x-systemd.requires=spin-up.service
"""
STEP = "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={}\n"


class InstallTests(RealClusterCase):
    def setUp(self) -> None:
        super().setUp()
        if os.geteuid() != 0 or not SYSTEM.exists() or not shutil.which("systemd-nspawn"):
            raise SkipTest("no system can be booted here: that takes root and `make setup-system`")
        self.cleanup = contextlib.ExitStack()
        self.addCleanup(self.cleanup.close)
        memory, self.root = Path(self.folder, "memory"), Path(self.folder, "root")
        self.mount("tmpfs", "size=1g", memory)
        for name in ("upper", "work"):
            (memory / name).mkdir()
        self.mount("overlay", f"lowerdir={SYSTEM},upperdir={memory}/upper,workdir={memory}/work", self.root)
        self.binds = [f"--bind-ro={path}" for path in {str(ROOT), sys.prefix, sys.base_prefix} - {"/usr"}]
        for number in (1, 2, 3):
            self.mount("tmpfs", "size=1g,mode=755", drive := Path(self.folder, f"drive{number}"))
            self.binds.append(f"--bind={drive}:/srv/drive{number}")
        (self.root / "root").chmod(0o755)  # the interpreter may lie there
        (self.root / "etc/fstab").write_text(FSTAB)
        self.steps(cable="true", spin_up="true")
        self.boot()

    def mount(self, kind: str, options: str, path: Path) -> None:
        path.mkdir()
        if subprocess.run(["mount", "-t", kind, "-o", options, kind, path], check=False).returncode:
            raise SkipTest(f"no system can be booted here: {kind} cannot be mounted")
        self.cleanup.callback(subprocess.run, ["umount", "--lazy", path], check=True)

    def steps(self, cable: str, spin_up: str) -> None:
        """The commands that the mounts of the first and the third disk need."""
        for name, command in (("cable", cable), ("spin-up", spin_up)):
            (self.root / f"etc/systemd/system/{name}.service").write_text(STEP.format(command))

    def boot(self, is_first: bool = True) -> None:
        log = Path(self.folder, "console")
        flags = ["--boot", "--private-network", "--register=no", "--keep-unit", "--link-journal=no", "--console=pipe"]
        with log.open("wb") as out:
            self.nspawn = subprocess.Popen(
                ["systemd-nspawn", f"--directory={self.root}", f"--machine=dfs-{os.getpid()}", *flags, *self.binds],
                stdin=subprocess.DEVNULL, stdout=out, stderr=out,
            )  # fmt: skip
        self.cleanup.callback(self.shut_down)
        self.until(lambda: self.nspawn.poll() is not None or self.is_booted(), "the boot")
        if is_first and self.nspawn.poll() is not None:
            raise SkipTest(f"no system can be booted here: {log.read_text(errors='replace')[-300:]!r}")
        if is_first and self.inside(sys.executable, "-c", "import ctypes, ssl", code=None).returncode:
            raise SkipTest("no system can be booted here that runs this interpreter")

    def init(self) -> str:
        """The id of the container's first process, or "" before it runs."""
        with contextlib.suppress(OSError):
            for pid in Path(f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children").read_text().split():
                if Path(f"/proc/{pid}/comm").read_text() == "systemd\n":
                    return pid
        return ""

    def is_booted(self) -> bool:
        state = self.inside("systemctl", "is-system-running", code=None).stdout if self.init() else ""
        return state.strip() in ("running", "degraded")

    def shut_down(self) -> None:
        self.nspawn.terminate()  # which shuts the system down in order
        try:
            self.nspawn.wait(70)
        finally:
            if init := self.init():
                os.kill(int(init), signal.SIGKILL)

    def inside(self, *words: str, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Run a command as the container's root."""
        init = self.init()
        self.assertTrue(init, "the container does not run")
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8"}
        command = ["nsenter", f"--target={init}", "--all", *words]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=200, check=False)
        self.assertIn(code, (None, done.returncode), f"{words}: {done.stdout} {done.stderr}")
        return done

    def root_runs(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.inside(sys.executable, "-P", "-m", "dfs.cli.entry", *words, code=code)

    def install(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.root_runs("serve", "--install", *words, code=code)

    def unit(self, name: str) -> str:
        return self.inside("systemctl", "show", "--value", f"--property={name}", "dfs").stdout.strip()

    def journal(self) -> str:
        return self.inside("journalctl", "--output=cat", f"_SYSTEMD_INVOCATION_ID={self.unit('InvocationID')}").stdout

    def test_story(self) -> None:
        """It succeeds only with a service that serves all disks.  A boot waits for a slow disk, but not a dead one."""
        self.inside("systemd-run", "--unit=other", "--socket-property=ListenStream=9000", "true")
        self.assertIn(":9000", self.install(*DISKS, code=1).stderr)
        self.install("--gateway=8000", "--existing", *DISKS, code=2)
        self.assertEqual((self.unit("LoadState"), os.listdir(Path(self.folder, "drive1"))), ("not-found", []))

        self.assertIn("/no.pem", self.install("--gateway=8000", "--cert=/no.pem", *DISKS, code=1).stderr)
        self.assertEqual((self.unit("ActiveState"), self.unit("UnitFileState")), ("inactive", "disabled"))

        self.assertRegex(self.install("--gateway=8000", *DISKS).stdout, r"(?s):8000.*on 3 disks.*runs as dfs")
        self.root_runs("put", "/etc/fstab", "notes/a")

        running = self.unit("InvocationID")
        self.assertIn(DISKS[0], self.install("--gateway=8000", *DISKS[1:], code=2).stderr)
        self.assertIn(":9000", self.install(*DISKS, code=1).stderr)
        self.assertEqual(self.unit("InvocationID"), running)
        self.reinstall()
        self.assertIn("on 3 disks", json.loads(self.install("--gateway=8000", "--json", *DISKS).stdout)["output"])

        self.shut_down()
        self.steps(cable="false", spin_up="sleep 5")
        self.boot(is_first=False)
        self.until(lambda: "Files have" in self.journal(), "the start")
        self.assertIn("on 2 disks", self.journal())
        self.assertNotIn(DISKS[2], self.journal())
        self.assertEqual(self.root_runs("cat", "notes/a").stdout, FSTAB)
        self.assertIn("time-sync.target", self.unit("After"))

    def reinstall(self) -> None:
        """On a new system the disks have an unknown owner, and the advice for that leads to a service."""
        self.inside("sh", "-ec", "systemctl disable --now dfs; userdel -r dfs; rm /etc/systemd/system/dfs.service")
        for command in self.install("--gateway=8000", *DISKS, code=1).stderr.split("`")[1::2]:
            self.inside("sh", "-c", command.removeprefix("sudo "))
        self.install("--gateway=8000", *DISKS)
