"""An owner's first weeks under a real systemd, typed from the manual; and the units of `dfs init`.

systemd-nspawn boots the system that `make setup-system` has made, with a network of its own. What it writes goes to
memory. A container has no udev, so a drive is a folder, and its label is a link to it. Its mount waits for a service,
which can take its time or fail, as a drive does that spins up.

It is one test, because two containers that run at once would share a control group.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.cli.serve.unit import CLOCK_TIMEOUT, RELOAD
from dfs.runtime.service_unit import UNIT_FILE
from dfs.test.functional.cluster import RealClusterCase
from dfs.test.pieces import ROOT

SYSTEM = ROOT / ".build" / "system"
DFS = [sys.executable, "-P", "-m", "dfs.cli.entry"]
KEY = "/etc/dfs/disk.key"
OWNER = "anna"
DRIVES = 6
SPIN_UP = """[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'test -e /srv/labels/%i && if test -e /srv/labels/%i.slow; then sleep 5; fi'
"""
MKFS = """#!/bin/sh
for drive in /srv/drive?; do mkdir "$drive.used" 2>/dev/null && exec ln -sfn "$drive" "/srv/labels/$4"; done
exit 1
"""
"""Gives the label of `mkfs.ext4 -m 0 -L LABEL` to the next drive that was never used."""
OFFSITE = ["env", "HOME=/srv/offsite", *DFS]
"""The command of another cluster, which stands for a rented S3 service."""
RECEIVER = """import http.server
class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.path, self.rfile.read(int(self.headers["Content-Length"] or 0)), file=open("/srv/received", "a"))
        self.send_response(200)
        self.end_headers()
    do_GET = do_POST
http.server.HTTPServer(("127.0.0.1", 8081), Receiver).serve_forever()
"""
HERE = {
    r"^sudo python3\.15 -m venv .*": f"sudo ln -sT {sys.prefix} /opt/dfs",
    r"^sudo /opt/dfs/bin/pip install .*": "",
    r"LABEL=(\S+) (\S+) ext4 noatime,nofail 0 2": (
        r"/srv/labels/\1 \2 none bind,nofail,x-systemd.requires=spin-up@\1.service"
    ),
    r"https://s3\.example$": "http://127.0.0.2:8100",
    r"https://(ntfy\.sh|hc-ping\.com)": "http://127.0.0.1:8081",
    r".* --join LINE .*": "",  # there is no second machine
}
"""What the manual's lines become on a machine without drives and without internet."""
BY_HAND = {
    "etc/systemd/system/dfs.service.d/override.conf": (
        "[Service]\nEnvironment=DFS_TRASH=30d\nEnvironmentFile=/etc/default/dfs\nNice=5\n"
    ),
    "etc/default/dfs": "DFS_CONSOLE=9001\n",
}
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
printf '#!/bin/sh\\nexec /usr/sbin/postdrop status=none oflag=append conv=notrunc of=/var/queue/mail\\n' > /usr/bin/mail
chmod 755 /usr/bin/mail
"""
"""As with Postfix, only a set-group-ID program may write into the queue.  It keeps every mail, since a real notice may
follow the test's.
"""
ODD_CHANGE = """from attrs import evolve
from dfs.cli.serve.effect import effect_of
from dfs.cli.serve.test.test_unit import ODD_NAMES, change, installed
names = [*ODD_NAMES, '/mnt/50% $x "y"  ä', "/mnt/a\\\\b ; c"]
evolve(installed(), ask=effect_of).changed(change(*names, DFS_DISK_KEY_FILE="/a\\r\\x01 `$b%' ä"))
"""
"""Fails unless systemd reads these names back as they were given."""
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


def commands(page: str, heading: str = "") -> list[str]:
    """Return the blocks of commands on a page of the manual, or in one of its sections."""
    text = (ROOT / "doc" / f"{page}.md").read_text()
    if heading:
        text = text.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"(?ms)^```\w*\n(.*?)^```", text)


class InstallTests(RealClusterCase):
    def setUp(self) -> None:
        super().setUp()
        if os.geteuid() != 0 or not (SYSTEM / "usr/bin/sudo").exists() or not shutil.which("systemd-nspawn"):
            raise SkipTest("no system can be booted here: that takes root and `make setup-system`")
        self.cleanup = contextlib.ExitStack()
        self.addCleanup(self.cleanup.close)
        memory, self.root = Path(self.folder, "memory"), Path(self.folder, "root")
        self.mount("tmpfs", "size=1g", memory)
        for name in ("upper", "work"):
            (memory / name).mkdir()
        self.mount("overlay", f"lowerdir={SYSTEM},upperdir={memory}/upper,workdir={memory}/work", self.root)
        self.binds = [f"--bind-ro={path}" for path in {str(ROOT), sys.prefix, sys.base_prefix} - {"/usr"}]
        for number in range(1, DRIVES + 1):
            self.mount("tmpfs", "size=1g,mode=755", drive := Path(self.folder, f"drive{number}"))
            self.binds.append(f"--bind={drive}:/srv/drive{number}")
        (self.root / "root").chmod(0o755)  # the interpreter may lie there
        (self.root / "srv/labels").mkdir(parents=True)
        self.write("etc/fstab", "")
        self.write("etc/hosts", f"127.0.0.1 localhost dfs-{os.getpid()}\n")
        self.write("etc/systemd/system/spin-up@.service", SPIN_UP)
        self.write("usr/sbin/mkfs.ext4.new", MKFS, 0o755)
        (self.root / "usr/sbin/mkfs.ext4.new").replace(self.root / "usr/sbin/mkfs.ext4")  # which is a link
        self.write("etc/sudoers.d/owner", f"{OWNER} ALL=(ALL) NOPASSWD: ALL\n", 0o440)
        self.write("etc/sudoers.d/rhel", "Defaults secure_path=/sbin:/bin:/usr/sbin:/usr/bin\n", 0o440)
        self.boot()
        self.inside("useradd", "--create-home", "--shell=/bin/bash", OWNER)
        self.type("chmod 700 ~")
        self.files: list[str] = []

    def write(self, name: str, text: str, mode: int = 0o644) -> None:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)

    def mount(self, kind: str, options: str, path: Path) -> None:
        path.mkdir()
        if subprocess.run(["mount", "-t", kind, "-o", options, kind, path], check=False).returncode:
            raise SkipTest(f"no system can be booted here: {kind} cannot be mounted")
        self.cleanup.callback(subprocess.run, ["umount", "--lazy", path], check=True)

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
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=600, check=False)
        self.assertIn(code, (None, done.returncode), f"{argv}: {done.stdout} {done.stderr}")
        return done

    def type(self, lines: str, code: int | None = 0) -> subprocess.CompletedProcess[str]:
        """Have the owner type these lines, up to the first that fails."""
        for pattern, here in HERE.items():
            lines = re.sub(pattern, here, lines, flags=re.MULTILINE)
        return self.inside("su", "--login", OWNER, "--command", f"set -e\n{lines}", code=code)

    def install(self, words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        return self.type(f"sudo {sys.prefix}/bin/dfs serve --install {words}", code=code)

    def reboot(self) -> None:
        self.store_a_file()  # a mirror makes one round in half an hour, but also one at its start
        self.shut_down()
        self.boot(is_first=False)
        self.until(lambda: "Files have" in self.journal(), "the start")

    def listens(self, host: str, port: int) -> bool:
        return not self.inside("bash", "-c", f": </dev/tcp/{host}/{port}", code=None).returncode

    def unit(self, name: str, unit: str = "dfs") -> str:
        return self.inside("systemctl", "show", "--value", f"--property={name}", unit).stdout.strip()

    def journal(self, unit: str = "dfs") -> str:
        start = self.unit("InvocationID", unit)
        return self.inside("journalctl", "--output=cat", f"_SYSTEMD_INVOCATION_ID={start}").stdout

    def test_story(self) -> None:
        """An ordinary user with sudo types four pages, with a reboot after each.  Whatever the earlier ones have set up
        goes on working.  The manual's other recipes work under that service too.
        """
        self.try_the_readme()
        self.start()
        self.reboot()
        self.check_start(disks=3)
        self.upgrade()

        self.edit_by_hand()
        self.start_other_services()
        self.keep_safe()
        self.reboot()
        self.start_other_services()
        self.check_all(disks=3)

        self.grow()
        self.reboot()
        self.start_other_services()
        self.check_all(disks=4)
        self.until_healthy()

        self.boot_with_a_dead_disk()
        self.start_other_services()
        self.replace_the_dead_disk()
        self.check_all(disks=4)
        self.until_healthy()

        self.follow_recipes()
        self.change_past_drop_ins()
        self.reinstall()
        self.inside("systemctl", "disable", "--now", "dfs")
        self.install_by_init()

    # ---- the pages

    def mount_new_disk(self, name: str) -> None:
        (lines,) = commands("start", "1. Choose the disks")
        self.type(lines.replace("disk1", name))

    def try_the_readme(self) -> None:
        """The trial's cluster is the owner's first.  Later commands must not look for it."""
        (line,) = re.findall(r"(?m)^dfs serve ~/\S+", (ROOT / "README.md").read_text())
        self.inside("systemd-run", "--unit=trial", f"--uid={OWNER}", "sh", "-c", f"exec {sys.prefix}/bin/{line}")
        self.until(lambda: "Files have" in self.journal("trial"), "the start of the trial")
        self.inside("systemctl", "stop", "trial")

    def start(self) -> None:
        for name in ("disk1", "disk2", "disk-3"):  # systemd escapes a dash in the name of a mount
            self.mount_new_disk(name)

        # An install that cannot work leaves no service, and none of its flags.
        self.inside("systemd-run", "--unit=other", "--socket-property=ListenStream=9000", "true")
        self.assertIn(":9000", self.install("/mnt/disk*", code=1).stderr)
        self.inside("systemctl", "stop", "other.socket")
        self.install("--existing /mnt/disk*", code=2)
        self.assertEqual(os.listdir(Path(self.folder, "drive1")), [])
        self.assertIn("/no.pem", self.install("--cert=/no.pem /mnt/disk*", code=1).stderr)
        self.assertEqual((self.unit("LoadState"), self.unit("ActiveState")), ("not-found", "inactive"))

        output = self.type(commands("start", "2. Run it")[0]).stdout
        self.assertRegex(output, rf"(?s):9000.*on 3 disks.*runs as dfs.*{OWNER} is logged in")
        self.assertTrue(output.endswith("Try:  dfs status\n"), output)
        self.type(*commands("start", "3. Connect"))
        self.store_a_file()

    def edit_by_hand(self) -> None:
        """Make the unit one that 0.6.0 has written, and that its owner has added to."""
        unit = (self.root / UNIT_FILE[1:]).read_text()
        self.write(UNIT_FILE[1:], unit.replace(RELOAD, "").replace("--existing", "--existing --gateway 127.0.0.1:9000"))
        for name, text in BY_HAND.items():
            self.write(name, text)
        self.inside("sh", "-ec", "systemctl daemon-reload; systemctl restart dfs")
        self.until(lambda: "Files have" in self.journal(), "the start")

    def keep_safe(self) -> None:
        self.inside(*OFFSITE, "mkdir", "backup")
        self.inside(*OFFSITE, "versioning", "--enable", "backup")
        keys = json.loads(self.inside(*OFFSITE, "login", "--s3", "--json").stdout)
        back_up, *others = commands("keep-safe")
        running = self.unit("InvocationID")
        back_up = back_up.replace("YOUR-KEY", keys["access_key_id"])
        done = self.type(f"{{ {back_up} }} <<END\n{keys['secret_access_key']}\nEND")
        self.assertRegex(done.stdout, r"(?s)keeps replaced and deleted files.*`dfs serve` on \S+ does the copying")
        self.assertEqual(self.unit("InvocationID"), running)
        self.type("".join(others))
        self.assertIn("  + ExecReload=", self.install("--gateway-processes 1").stdout)
        self.assertEqual(self.type("stat --format=%U backup.key cluster.key").stdout.split(), [OWNER] * 2)
        self.until(self.is_backed_up, "the mirror's copy")

    def grow(self) -> None:
        # A change that cannot work leaves the service as it is.
        before = self.unit("InvocationID"), self.type("sudo systemctl cat dfs").stdout
        self.assertRegex(self.type("dfs disk add /mnt/disk4", code=7).stderr, r"`sudo /\S+/dfs disk add /mnt/disk4`")
        self.assertIn("should be mounted", self.type("sudo dfs disk add /mnt/disk4", code=2).stderr)
        self.assertIn("would run without /mnt/disk1", self.install("--without /mnt/disk1", code=2).stderr)
        self.assertIn("/etc/default/dfs", self.install("--without console", code=2).stderr)
        self.assertEqual((self.unit("InvocationID"), self.type("sudo systemctl cat dfs").stdout), before)
        self.assertIn("former settings", self.install("--cert=/no.pem", code=1).stderr)
        self.assertEqual(self.type("sudo systemctl cat dfs").stdout, before[1])
        self.until(lambda: "Files have" in self.journal(), "the start")

        self.mount_new_disk("disk4")
        output = self.type(*commands("grow", "Add a disk")).stdout
        self.assertIn("changes these:\n  + /mnt/disk4\n/mnt/disk4 is in use", output)

        self.mount_new_disk("disk5")
        output = self.type(*commands("grow", "Replace a disk by a larger one")).stdout
        self.assertIn("sudo dfs serve --install --without /mnt/disk1\n", output)
        self.type("sudo sed -i /disk1/d /etc/fstab")

        self.type(*commands("grow", "Get more space from the same disks"))
        self.assertIn("invite1:", self.type(*commands("grow", "Add a machine")).stdout)

    def boot_with_a_dead_disk(self) -> None:
        """A boot waits for a slow disk, but not for a dead one, and not for ever for the clock."""
        (self.root / "srv/labels/disk2").unlink()
        self.write("srv/labels/disk-3.slow", "")
        self.never_set_the_clock()
        self.reboot()
        (self.root / "srv/labels/disk-3.slow").unlink()

        self.assertIn("on 3 disks", self.journal())
        self.assertNotIn("/mnt/disk-3 is an empty folder", self.journal())
        self.assertIn("time-sync.target", self.inside("systemctl", "list-jobs").stdout)
        began, started = (int(self.unit(f"{name}TimestampMonotonic")) for name in ("InactiveExit", "ExecMainStart"))
        self.assertGreaterEqual(started - began, 2_000_000)
        self.assertEqual(self.unit("OOMPolicy"), "continue")

    def replace_the_dead_disk(self) -> None:
        """Status prints the line of the manual, and that needs no restart."""
        (lines,) = commands("something-is-wrong", "A disk is dead or missing")
        line = f"`{lines.splitlines()[-1]}`"
        self.until(lambda: line in " ".join(self.type("dfs status", code=None).stdout.split()), "the advice")
        running = self.unit("InvocationID")
        self.assertIn("/mnt/disk2 is in use", self.type(lines).stdout)
        self.assertEqual(self.unit("InvocationID"), running)

    # ---- what they have set up

    def store_a_file(self) -> None:
        self.files.append(f"photos/{len(self.files)}")
        self.type(f"echo {self.files[-1]} > new; dfs put new {self.files[-1]}")

    def check_start(self, disks: int) -> None:
        """The service survives a reload, and serves all files.  What the owner fetches belongs to the owner."""
        running = self.unit("InvocationID")
        self.type("sudo systemctl reload dfs")
        self.store_a_file()
        self.assertEqual(self.type(f"dfs cat {' '.join(self.files)}").stdout.split(), self.files)
        self.assertEqual(self.type("dfs get photos/0 got; stat --format=%U got; rm got").stdout.split()[-1], OWNER)
        self.until(lambda: self.working_disks() == disks, f"{disks} disks")
        self.assertEqual(self.unit("InvocationID"), running)

    def working_disks(self) -> int:
        servers = json.loads(self.type("dfs status --json", code=None).stdout)["chunk_servers"]
        return sum(each["state"] == "alive" for each in servers)

    def check_all(self, disks: int) -> None:
        """Beside that, the edits by hand hold, the backup gets new files, notices arrive, and history is kept."""
        self.until(self.is_backed_up, "the mirror's copy", 180)
        self.check_start(disks)
        self.assertEqual((self.unit("Nice"), self.unit("Environment")), ("5", "DFS_TRASH=30d"))
        places = ("127.0.0.1", 9000), ("127.0.0.1", 9001), ("127.0.0.3", 9000)
        self.assertEqual([self.listens(*place) for place in places], [True, True, False])

        self.write("srv/received", "", 0o666)
        self.type("dfs notify test")
        self.assertIn("This is a test", (self.root / "srv/received").read_text())
        self.assertIn("30", self.type("dfs history show photos/").stdout)

    def start_other_services(self) -> None:
        """Start the target of the backup and the receiver of notices.  dfs runs by now, so its ports are not taken."""
        flags = ["--address=127.0.0.2", "--gateway=8100", "--https=off", "--processes=1", "--any-folder"]
        self.inside("systemd-run", "--unit=offsite", *OFFSITE, "serve", *flags, "/srv/offsite/data")
        self.inside("systemd-run", "--unit=receiver", sys.executable, "-c", RECEIVER)
        self.until(lambda: "Files have" in self.journal("offsite"), "the start of the backup's target")
        self.until(lambda: self.listens("127.0.0.1", 8081), "the receiver")

    def until_healthy(self) -> None:
        self.until(lambda: not self.type("dfs status --check", code=None).returncode, "a status without problems", 180)

    def situation(self) -> str:
        lines = "dfs status -v; dfs mirror list; sudo journalctl -n 60 -u dfs"
        return self.type(f"set +e; {lines}", code=None).stdout if self.init() else ""

    def is_backed_up(self) -> bool:
        name = self.files[-1]
        restored = self.type(f"dfs mirror restore cloud/{name} ./found >&2 && cat found/* && rm -r found", code=None)
        return restored.stdout.split() == [name]

    # ---- the other pages

    def upgrade(self) -> None:
        """An upgrade that is given up at pip leaves the service as it was.  The next one goes through."""
        forward, back = commands("upgrades", "From the previous release")
        self.type(forward.partition("sudo /opt/dfs/bin/pip")[0] + back)
        self.until(lambda: "Files have" in self.journal(), "the start")
        self.check_start(disks=3)
        self.assertIn("keeps all its settings", self.type(forward).stdout)
        self.check_start(disks=3)

    def follow_recipes(self) -> None:
        """Add the settings and flags that the manual advises, and see that each has its effect."""
        self.type(f'sudo install -d -o "$USER" /etc/dfs; dfs disk-key create {KEY}; sudo chown dfs {KEY}')
        flags = "--trusted-proxy 127.0.0.1 --external-url https://s3.example.org --metadata '/srv/my ssd'"
        done = self.type(f"sudo env DFS_PROBE_INTERVAL=12h dfs serve --install --json {flags} --disk-key-file {KEY}")
        self.assertRegex(json.loads(done.stdout)["output"], r"(?s)s3\.example\.org.*on 4 disks")
        self.assertEqual(json.loads(done.stdout)["removed"], [])
        self.assertIn("DFS_PROBE_INTERVAL=12h", self.unit("Environment"))
        self.until((self.root / "srv/my ssd/metadata").exists, "a member on the SSD")

        self.inside("sh", "-ec", MAIL)
        self.type("""dfs notify add --command 'mail -s "$DFS_NOTICE_TITLE" me@example.org'; dfs notify test""")
        self.assertIn("This is a test", (self.root / "var/queue/mail").read_text())

        recover = f"DFS_DISK_KEY_FILE={KEY} dfs serve --recover --metadata '/srv/my ssd' /mnt/disk[-245]*"
        self.assertIn("needs no recovery", self.type(recover, code=2).stderr)

    def change_past_drop_ins(self) -> None:
        """Settings arrive whatever systemd ignores, wherever the log goes, and through the advised sudo."""
        drop_in = f"{UNIT_FILE[1:]}.d/z.conf"
        ignored = "Environment=DFS_LEASE=90\n[Unit]\nExecStart=\nExecStart=/opt/dfs/bin/dfs serve /srv/none\n"
        self.write(drop_in, f"{ignored}[Service]\nUnsetEnvironment=DFS_SETTLE_AFTER\nStandardOutput=append:/srv/log\n")
        self.assertIn("cannot edit", self.type("sudo env DFS_SETTLE_AFTER=9s dfs serve --install", code=2).stderr)

        advice = self.type("DFS_LEASE=90 dfs serve --install", code=7).stderr.split("`")[1]
        output = self.type(advice).stdout
        self.assertRegex(output, r"(?s)\+ DFS_LEASE=90\n.*S3 is served at")
        self.assertIn("DFS_LEASE=90", self.unit("Environment"))
        self.assertIn("Files have", (self.root / "srv/log").read_text())

        (self.root / drop_in).unlink()
        self.inside(sys.executable, "-c", ODD_CHANGE)
        self.assertEqual(self.inside("sh", "-c", "ls /run/systemd/system | grep dfs", code=1).stdout, "")

    def reinstall(self) -> None:
        """On a new system the disks have an unknown owner, and the advice for that leads to a service."""
        self.inside("sh", "-ec", f"systemctl disable --now dfs; userdel -r dfs; rm -r {UNIT_FILE} {UNIT_FILE}.d")
        words = f"--disk-key-file {KEY} --metadata '/srv/my ssd' /mnt/disk[-245]*"
        for line in self.install(words, code=1).stderr.split("`")[1::2]:
            self.type(line)
        self.type(f"sudo chown dfs {KEY}")
        self.install(words)
        self.assertEqual(self.type("dfs cat photos/0").stdout, "photos/0\n")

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
        fstab = (self.root / "etc/fstab").read_text()
        keys = json.loads(self.inside(*OPERATOR, "login", "--s3", "--json").stdout)
        self.assertEqual(self.read_by_https(keys), fstab)
        self.assertEqual(self.of_init_units("NRestarts"), ["0"] * 3)

        self.inside("systemctl", "stop", *INIT_UNITS)
        self.assertEqual(self.of_init_units("Result"), ["success"] * 3)
        self.shut_down()
        self.boot(is_first=False)
        self.assertEqual(self.read_by_https(keys), fstab)
        self.assertEqual(self.of_init_units("NRestarts"), ["0"] * 3)

        self.inside("systemctl", "kill", "--signal=KILL", *INIT_UNITS)
        self.until(lambda: self.of_init_units("NRestarts") == ["1"] * 3, "the restart of the units")
        self.assertEqual(self.read_by_https(keys), fstab)
        self.assertNotIn("Traceback", self.inside("journalctl", *(f"--unit={name}" for name in INIT_UNITS)).stdout)

    def of_init_units(self, name: str) -> list[str]:
        """Return a property of each unit of `dfs init`."""
        return [self.unit(name, each) for each in INIT_UNITS]

    def read_by_https(self, keys: dict[str, str]) -> str:
        """Wait until the gateway of `dfs init` listens, and return the file notes/b."""
        self.until(lambda: self.listens("127.0.0.1", 9443), "S3")
        return self.inside(sys.executable, "-c", READ_BY_HTTPS.format(**keys)).stdout
