"""The units of `dfs serve --install` and of `dfs init` under a real systemd.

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

from dfs.cli.serve.install import CLOCK_TIMEOUT, UNIT_FILE
from dfs.test.functional.cluster import RealClusterCase
from dfs.test.pieces import ROOT

SYSTEM = ROOT / ".build" / "system"
DFS = [sys.executable, "-P", "-m", "dfs.cli.entry"]
KEY = "/etc/dfs/disk.key"
DISKS = ["/mnt/disk1", "/mnt/disk2", "/mnt/my-disk 3"]
FSTAB = """/srv/drive1 /mnt/disk1 none bind,nofail,x-systemd.requires=cable.service
/srv/drive2 /mnt/disk2 none bind,nofail
/srv/drive3 /mnt/my-disk\\0403 none bind,nofail,x-systemd.requires=spin-up.service
"""
NO_INTERNET = """[Unit]
DefaultDependencies=no
Before=time-sync.target
Wants=time-sync.target
[Service]
Type=oneshot
ExecStart=sleep infinity
[Install]
WantedBy=sysinit.target
"""
"""As systemd-time-wait-sync.service, which does not run in a container."""
MAIL = """cp /bin/dd /usr/sbin/postdrop; chgrp mail /usr/sbin/postdrop; chmod 2755 /usr/sbin/postdrop
install -d -m 730 -g mail /var/queue
printf '#!/bin/sh\\nexec /usr/sbin/postdrop status=none of=/var/queue/mail\\n' > /usr/bin/mail; chmod 755 /usr/bin/mail
"""
"""As with Postfix, only a set-group-ID program may write into the queue."""
PROFILE = """[profile offsite]
endpoint_url = http://127.0.0.1:8000
region = us-east-1
aws_access_key_id = {access_key_id}
aws_secret_access_key = {secret_access_key}
"""
INIT_UNITS = ["dfs-meta", "dfs-chunk", "dfs-s3"]
OPERATOR = ["env", "HOME=/srv", "DFS_META=127.0.0.1:7001", "DFS_REPLICATION=1", "/opt/my dfs/bin/python", *DFS[1:]]
"""The command of somebody who follows what `dfs init` prints, with logins of their own."""
READ_BY_HTTPS = """import boto3, sys
s3 = boto3.client(
    "s3", "us-east-1", endpoint_url="https://127.0.0.1:9443", verify="/var/lib/dfs/s3/certificate.pem",
    aws_access_key_id="{access_key_id}", aws_secret_access_key="{secret_access_key}",
)
sys.stdout.buffer.write(s3.get_object(Bucket="notes", Key="b")["Body"].read())
"""
ONESHOT_UNIT = "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={}\n"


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
            (self.root / f"etc/systemd/system/{name}.service").write_text(ONESHOT_UNIT.format(command))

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
        """A clock that is never set keeps the system in the state `starting`, so the target is asked."""
        state = self.inside("systemctl", "is-active", "multi-user.target", code=None).stdout if self.init() else ""
        return state == "active\n"

    def shut_down(self) -> None:
        self.nspawn.terminate()  # which shuts the system down in order
        try:
            self.nspawn.wait(70)
        finally:
            if init := self.init():
                os.kill(int(init), signal.SIGKILL)

    def inside(self, *argv: str, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Run a command as the container's root."""
        init = self.init()
        self.assertTrue(init, "the container does not run")
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8"}
        command = ["nsenter", f"--target={init}", "--all", *argv]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=200, check=False)
        self.assertIn(code, (None, done.returncode), f"{argv}: {done.stdout} {done.stderr}")
        return done

    def root_runs(self, *argv: str, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        return self.inside(*DFS, *argv, code=code)

    def install(self, *argv: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.root_runs("serve", "--install", *argv, code=code)

    def unit(self, name: str, unit: str = "dfs") -> str:
        return self.inside("systemctl", "show", "--value", f"--property={name}", unit).stdout.strip()

    def journal(self) -> str:
        return self.inside("journalctl", "--output=cat", f"_SYSTEMD_INVOCATION_ID={self.unit('InvocationID')}").stdout

    def test_story(self) -> None:
        """It succeeds only with a service that serves all disks, and the manual's recipes work under it.  A boot waits
        for a slow disk, but not for a dead one, and not for ever for the clock."""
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
        self.follow_recipes()

        self.never_set_the_clock()
        self.shut_down()
        self.steps(cable="false", spin_up="sleep 5")
        self.boot(is_first=False)
        self.until(lambda: "Files have" in self.journal(), "the start")
        self.assertIn("on 2 disks", self.journal())
        self.assertNotIn(f"{DISKS[2]} is an empty folder", self.journal())
        self.assertEqual(self.root_runs("cat", "notes/a").stdout, FSTAB)
        self.assertIn("time-sync.target", self.inside("systemctl", "list-jobs").stdout)
        began, started = (int(self.unit(f"{name}TimestampMonotonic")) for name in ("InactiveExit", "ExecMainStart"))
        self.assertGreaterEqual(started - began, 2_000_000)
        self.assertEqual(self.unit("OOMPolicy"), "continue")

        self.inside("systemctl", "disable", "--now", "dfs")
        self.install_by_init()

    def follow_recipes(self) -> None:
        """Install with the settings and flags that the manual advises, and see that each has its effect."""
        keys = json.loads(self.root_runs("login", "--s3", "--json").stdout)
        (self.root / "var/lib/dfs/.aws").mkdir()
        (self.root / "var/lib/dfs/.aws/config").write_text(PROFILE.format(**keys))
        self.inside("install", "-d", "-o", "dfs", "/etc/dfs")
        self.inside("runuser", "-u", "dfs", "--", *DFS, "disk-key", "create", KEY)
        self.root_runs("put", "/etc/fstab", "backup/first")
        self.root_runs("mirror", "add", "cloud", "notes")

        flags = ["--gateway=127.0.0.1:8000", "--trusted-proxy=127.0.0.1", "--external-url=https://s3.example.org"]
        flags += ["--metadata=/srv/ssd", f"--disk-key-file={KEY}", "--mirror=cloud s3://backup/notes --profile offsite"]
        done = self.inside("env", "DFS_PROBE_INTERVAL=12h", *DFS, "serve", "--install", "--json", *flags, *DISKS)
        self.assertRegex(json.loads(done.stdout)["output"], r"(?s)s3\.example\.org.*on 3 disks")
        self.assertIn("DFS_PROBE_INTERVAL=12h", self.unit("Environment"))
        self.until((self.root / "srv/ssd/metadata").exists, "a member on the SSD")
        self.until(lambda: self.root_runs("cat", "backup/notes/a", code=None).stdout == FSTAB, "the mirror's copy")

        self.inside("sh", "-ec", MAIL)
        self.root_runs("notify", "add", "--command", 'mail -s "$DFS_NOTICE_TITLE" me@example.org')
        self.root_runs("notify", "test")
        self.assertIn("This is a test", (self.root / "var/queue/mail").read_text())

        recover = [*DFS, "serve", "--recover", f"--disk-key-file={KEY}", "--metadata=/srv/ssd", *DISKS]
        self.assertIn("needs no recovery", self.inside("runuser", "-u", "dfs", "--", *recover, code=2).stderr)

    def never_set_the_clock(self) -> None:
        """From the next boot on.  The unit's wait for it is cut to two seconds."""
        (self.root / "etc/systemd/system/no-internet.service").write_text(NO_INTERNET)
        self.inside("systemctl", "enable", "no-internet")
        unit = self.root / UNIT_FILE.lstrip("/")
        unit.write_text(unit.read_text().replace(f"seq {CLOCK_TIMEOUT}", "seq 2"))

    def install_by_init(self) -> None:
        """The units of `dfs init` serve the command and S3, also from a path with a blank.  They stop cleanly, start at
        boot, and return after a kill."""
        (self.root / "opt/my dfs").symlink_to(sys.prefix)
        self.inside(*OPERATOR, "init", "--hosts", "127.0.0.1", "--out", "/srv/setup")
        self.inside("sh", "/srv/setup/127.0.0.1/install.sh")
        self.inside(*OPERATOR, "put", "/etc/fstab", "notes/b")
        keys = json.loads(self.inside(*OPERATOR, "login", "--s3", "--json").stdout)
        self.assertEqual(self.read_by_https(keys), FSTAB)
        self.assertEqual(self.of_init_units("NRestarts"), ["0"] * 3)

        self.inside("systemctl", "stop", *INIT_UNITS)
        self.assertEqual(self.of_init_units("Result"), ["success"] * 3)
        self.shut_down()
        self.steps(cable="true", spin_up="true")
        self.boot(is_first=False)
        self.assertEqual(self.read_by_https(keys), FSTAB)
        self.assertEqual(self.of_init_units("NRestarts"), ["0"] * 3)

        self.inside("systemctl", "kill", "--signal=KILL", *INIT_UNITS)
        self.until(lambda: self.of_init_units("NRestarts") == ["1"] * 3, "the restart of the units")
        self.assertEqual(self.read_by_https(keys), FSTAB)
        self.assertNotIn("Traceback", self.inside("journalctl", *(f"--unit={name}" for name in INIT_UNITS)).stdout)

    def of_init_units(self, name: str) -> list[str]:
        """Return a property of each unit of `dfs init`."""
        return [self.unit(name, each) for each in INIT_UNITS]

    def read_by_https(self, keys: dict[str, str]) -> str:
        """Wait until the gateway of `dfs init` listens, and return the file notes/b."""
        self.until(lambda: not self.inside("bash", "-c", ": </dev/tcp/127.0.0.1/9443", code=None).returncode, "S3")
        return self.inside(sys.executable, "-c", READ_BY_HTTPS.format(**keys)).stdout

    def reinstall(self) -> None:
        """On a new system the disks have an unknown owner, and the advice for that leads to a service."""
        self.inside("sh", "-ec", "systemctl disable --now dfs; userdel -r dfs; rm /etc/systemd/system/dfs.service")
        for command in self.install("--gateway=8000", *DISKS, code=1).stderr.split("`")[1::2]:
            self.inside("sh", "-c", command.removeprefix("sudo "))
        self.install("--gateway=8000", *DISKS)
