"""A change of the service's unit changes only what it names.  bench/lab/test_install.py has a real systemd read it."""

import os
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.flags import parser_of
from dfs.cli.parse import parse
from dfs.cli.serve import command, install, unit
from dfs.cli.serve import unit_syntax as syntax
from dfs.cli.serve.effect import Effect
from dfs.cli.serve.unit import Change, Unit
from dfs.runtime.service_unit import UNIT_FILE

TAKES_VALUE = partial(command.takes_value, parser_of("dfs serve", "", command.SERVE))
PROGRAM = "/opt/dfs/bin/python -P -m dfs.cli.entry serve --existing"
ODD_NAMES = "/mnt/a\rb", "/mnt/\x01\x1b\x7f\t", "/mnt/\x85\u2028"
DROP_IN = f"{UNIT_FILE}.d/override.conf"
OF_0_6_0 = f"""{unit.MARK}
[Unit]
Description=dfs storage
After=local-fs.target network-online.target time-set.target
Wants=network-online.target
# The mounts are waited for but not required, so that the service starts without a dead disk.
After=mnt-a.mount mnt-b.mount mnt.mount

[Service]
User=dfs
{unit.WAIT_FOR_CLOCK}Environment=DFS_TRASH=30d
ExecStart={PROGRAM} --gateway=127.0.0.1:9000 --https=off "--mirror=cloud s3://b" "--mirror=far s3://c" /mnt/a /mnt/b
Restart=on-failure
RestartSec=5
KillMode=mixed
TimeoutStopSec=60
LimitNOFILE=65536
# dfs starts a killed server again, and tells of it.
OOMPolicy=continue
# No sandbox: it would disable set-ID programs, which `mail` needs in a command of `dfs notify`.

[Install]
WantedBy=multi-user.target
"""


def change(*words, **variables):
    """What `dfs serve --install` makes of these words."""
    options = parse(["serve", "--install", *words])
    return Change(install.named_arguments(options), variables, tuple(options.without))


def simple_systemd(texts, **in_file):
    """Stands for systemd.  It knows the last ExecStart, Environment, and one environment file."""
    found = [each for path, text in texts.items() for each in syntax.directives(path, text)]
    line, environment = "", {}
    for each in (each for each in found if each.section == "Service"):
        words = [word.text.replace("%%", "%") for word in syntax.words(each.value)]
        if each.key == "ExecStart":
            line = " ".join(words)
        elif each.key == "Environment":
            environment = environment | dict(word.split("=", 1) for word in words) if words else {}
    return Effect(line, environment | in_file, {"/etc/default/dfs": in_file})


def installed(text=OF_0_6_0, drop_in="", **in_file):
    texts = {UNIT_FILE: text} | ({DROP_IN: f"[Service]\n{drop_in}"} if drop_in else {})
    return Unit(texts, TAKES_VALUE, partial(simple_systemd, **in_file))


def first_unit(*words, **variables):
    """The text of the unit after a first install."""
    made = installed(unit.TEMPLATE).changed(change(*words, **variables))
    return made.with_interpreter(sys.executable).with_user("root").texts[UNIT_FILE]


class FirstInstallTests(SynchronousTestCase):
    def unit(self):
        return first_unit("--join", "secret", "--gateway", "8000", "/mnt/a", "/mnt/50% $x", DFS_TRASH="30d")

    def test_unit(self):
        """The unit has the flags, disks and settings, but no invitation, and never makes a cluster."""
        line = f'{sys.executable} -P -m dfs.cli.entry serve --existing --gateway=8000 /mnt/a "/mnt/50%% $$x"'
        self.assertIn(f"\nExecStart={line}\n", self.unit())
        self.assertIn("\nEnvironment=DFS_TRASH=30d\nUser=root\n", self.unit())

    def test_read_back(self):
        """Any name of a folder is read as it was given."""
        for name in ("/mnt/50% $x", '/mnt/a"b', "/mnt/it's", "/mnt/a\\b", "/mnt/${x}", "/mnt/ä #;", *ODD_NAMES):
            self.assertEqual(installed(first_unit(name)).arguments()[1:], [(unit.DISK, name)])

    def test_mounts(self):
        """The unit waits for every mount on the way to a disk or the disk key, and requires none."""
        text = first_unit("/.my-disks/ä 1", DFS_DISK_KEY_FILE="/k")
        self.assertIn("\n" + r"After=\x2emy\x2ddisks-\xc3\xa4\x201.mount \x2emy\x2ddisks.mount k.mount" + "\n", text)
        self.assertNotIn("Requires", text)

    def test_reload(self):
        """`systemctl reload` sends SIGHUP to the main process."""
        self.assertRegex(first_unit("/disk"), r"(?m)^ExecReload=.*kill -HUP \$+MAINPID")

    def test_domains(self):
        """The unit has all of them."""
        self.assertIn("--domain=a.test,b.test,c.test", first_unit("--domain=A.test,b.test", "--domain=c.test", "/disk"))

    def test_mirror(self):
        """The unit keeps a mirror as one word."""
        text = first_unit("--mirror", "m 's3://b/a b'", "/mnt/a")
        self.assertIn("""--existing "--mirror=m 's3://b/a b'" /mnt/a""", text)

    def test_metadata(self):
        """The folder comes from the flag or the environment, is waited for at boot, and is never a data disk too."""
        self.patch(os, "environ", {**os.environ, "DFS_METADATA": "/mnt/ssd/"})
        for flag, folder in (([], "ssd"), (["--metadata", "/mnt/b"], "b")):
            text = first_unit(*flag, "/mnt/a", f"/mnt/{folder}")
            self.assertIn(f"--existing --metadata=/mnt/{folder} /mnt/a\n", text)
            self.assertIn(f"mnt-{folder}.mount", text)
        for words in (["/mnt/ssd"], ["--metadata", "", "/mnt/a"]):
            self.assertRaises(UsageError, parse, ["serve", *words])

    def test_witness(self):
        """The unit of a witness has its folder and waits for it.  A witness takes no disks."""
        text = first_unit("--join", "secret", "--witness", "/srv/dfs")
        self.assertIn("--existing --witness=/srv/dfs\n", text)
        self.assertIn("srv-dfs.mount", text)
        for words in (["/mnt/a"], ["--metadata", "/mnt/b"], ["--read-only"]):
            self.assertRaises(UsageError, parse, ["serve", "--witness", "/srv/dfs", *words])

    def test_systemd_takes_it(self):
        """systemd finds no fault in the unit."""
        if shutil.which("systemd-analyze") is None:
            raise SkipTest("systemd-analyze is not installed")
        path = Path(f"{self.mktemp()}.service").absolute()
        path.write_text(first_unit("/mnt/50% $x", *ODD_NAMES, DFS_DISK_KEY_FILE="/a\rb"))
        done = subprocess.run(["systemd-analyze", "verify", path], capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, path.name in done.stderr), (0, False), done.stderr)


class ChangeTests(SynchronousTestCase):
    def test_disk(self):
        """A new disk adds its folder and its mount, and not another byte changes."""
        expected = OF_0_6_0.replace("/mnt/b\n", "/mnt/b /mnt/c\n").replace("mnt-b.mount", "mnt-b.mount mnt-c.mount")
        for words in (["/mnt/c"], ["/mnt/a", "/mnt/b", "/mnt/c/"]):
            self.assertEqual(installed().changed(change(*words)).texts, {UNIT_FILE: expected})
        self.assertEqual(installed(expected).changed(change("--without=/mnt/c")), installed())

    def test_nothing_new(self):
        """What the service has already is no change."""
        same = change("--https=off", "--mirror=far s3://c", "/mnt/b", DFS_TRASH="30d")
        self.assertEqual(installed().changed(same), installed())

    def test_difference(self):
        """Each change removes and adds just these settings."""
        cloud, far = "'--mirror=cloud s3://b'", "'--mirror=far s3://c'"
        for named, removed, added in (
            (change("--gateway=8000"), ["--gateway=127.0.0.1:9000"], ["--gateway=8000"]),
            (change("-v", "--console=9001"), [], ["--console=9001", "--verbose"]),
            (change("--mirror=cloud s3://new"), [cloud], ["'--mirror=cloud s3://new'"]),
            (change("--without=mirror=far"), [far], []),
            (change("--without=mirror"), [cloud, far], []),
            (change("--without=https", "--without=DFS_TRASH"), ["--https=off", "DFS_TRASH=30d"], []),
            (change(DFS_TRASH="1d", DFS_LEASE="9"), ["DFS_TRASH=30d"], ["DFS_TRASH=1d", "DFS_LEASE=9"]),
        ):
            self.assertEqual(unit.difference(installed(), installed().changed(named)), (removed, added))

    def test_edited_unit(self):
        """Flags in the owner's spelling, continued lines, variables and further directives are understood and stay."""
        edits = " $MORE --config /etc/dfs.toml \\\n# mine\n  --console 9001 '/mnt/my disk'\nNice=5\nRestart="
        before = installed(OF_0_6_0.replace("\nRestart=", edits), MORE="-v --name nas")
        after = before.changed(change("--console=9002", "/mnt/my disk"))
        self.assertEqual(unit.difference(before, after), (["--console=9001"], ["--console=9002"]))
        self.assertIn(" $MORE --config /etc/dfs.toml '/mnt/my disk' --console=9002\nNice=5\n", after.texts[UNIT_FILE])
        self.assertIn(("name", "nas"), after.arguments())

    def test_drop_in(self):
        """A setting is changed in the drop-in that has it, or the change would have no effect."""
        before = installed(drop_in=f'Environment=A=1 "DFS_TRASH=2d"\nExecStart=\nExecStart=nice {PROGRAM} /mnt/a\n')
        after = before.changed(change("/mnt/c", DFS_TRASH="1d"))
        self.assertEqual(unit.difference(before, after), (["DFS_TRASH=2d"], ["/mnt/c", "DFS_TRASH=1d"]))
        expected = f"[Service]\nEnvironment=A=1\nExecStart=\nExecStart=nice {PROGRAM} /mnt/a /mnt/c\n"
        self.assertEqual(after.texts[DROP_IN], expected)

    def test_flag_and_variable(self):
        """They are one setting: --without removes both, and a new variable ends the flag that would go before it."""
        before = installed(drop_in="Environment=DFS_GATEWAY=1\n")
        removed, _ = unit.difference(before, before.changed(change("--without=gateway")))
        self.assertEqual(removed, ["--gateway=127.0.0.1:9000", "DFS_GATEWAY=1"])
        before = installed(OF_0_6_0.replace("--https=off", "--disk-key-file /old"))
        after = before.changed(change(DFS_DISK_KEY_FILE="/new"))
        self.assertEqual(unit.difference(before, after), (["--disk-key-file=/old"], ["DFS_DISK_KEY_FILE=/new"]))

    def test_refused(self):
        """A change that would have no effect is refused, and the message says why."""
        for before, named, words in (
            (installed(), change("/mnt/K\udcf6ln"), "not UTF-8"),
            (installed(), change("--without=cert"), "has no cert"),
            (installed(), change("--without=existing"), "has no existing"),
            (installed(), change("--without=https", "--https=1"), "both given and named"),
            (installed(DFS_TRASH="2d"), change(DFS_TRASH="1d"), "DFS_TRASH is set in /etc/default/dfs"),
            (installed(DFS_CONSOLE="1"), change("--without=console"), "DFS_CONSOLE is set in /etc/default/dfs"),
            (installed(drop_in="Environment=\n"), change(DFS_LEASE="9"), "lease is set by"),
            (installed(OF_0_6_0.replace("/mnt/b\n", "$A\n"), A="-v /b"), change("--without=/b"), "/b is set by"),
            (installed(drop_in="ExecStart=\nExecStart=/bin/my-dfs\n"), change("/mnt/c"), "was edited"),
        ):
            self.assertIn(words, self.assertRaises(CommandFailed, before.changed, named).message)

    def test_upgrade(self):
        """A unit gets what its release lacked.  What the owner has set stays."""
        before = installed(OF_0_6_0.replace("User=", "NoNewPrivileges=yes\nUser="))
        added = [each.splitlines()[1] for each in (unit.AFTER_VPN, unit.RELOAD, unit.RUNTIME_FOLDER, unit.NOTIFY)]
        self.assertEqual(unit.difference(before, before.upgraded()), ([], added))
        own_reload = installed(drop_in="ExecReload=/bin/true\n")
        self.assertEqual(unit.difference(own_reload, own_reload.upgraded()), ([], [added[0], *added[2:]]))

        oldest = OF_0_6_0.replace(unit.WAIT_FOR_CLOCK, "").replace(" time-set.target", "")
        oldest = oldest.replace(unit.OUT_OF_MEMORY + unit.NO_SANDBOX, "NoNewPrivileges=yes\n")
        self.assertEqual(unit.difference(installed(oldest).upgraded(), installed().upgraded()), ([], []))


class ReadTests(SynchronousTestCase):
    def test_foreign(self):
        """A unit that somebody else has written is left alone."""
        self.patch(unit, "UNIT_FILE", self.mktemp())
        self.patch(unit, "drop_ins", list)
        self.assertFalse(unit.read(TAKES_VALUE)[1])
        Path(unit.UNIT_FILE).write_text("[Service]\n")
        self.assertEqual(self.assertRaises(CommandFailed, unit.read, TAKES_VALUE).exit_code, 4)

    def test_ignored_lines(self):
        """A change is not written into lines that systemd ignores, and those lines are no settings."""
        ignored = f"Environment=DFS_LEASE=9\n[Unit]\nExecStart=\nExecStart={PROGRAM} /mnt/c\n"
        before = Unit({UNIT_FILE: OF_0_6_0, DROP_IN: ignored}, TAKES_VALUE, simple_systemd)
        after = before.changed(change("/mnt/c", DFS_LEASE="9"))
        self.assertEqual(unit.difference(before, after), ([], ["/mnt/c", "DFS_LEASE=9"]))
        self.assertEqual(after.texts[DROP_IN], ignored)

    def test_other_command(self):
        """If systemd runs another line than the one that dfs would edit, nothing is changed."""
        before = Unit({UNIT_FILE: OF_0_6_0}, TAKES_VALUE, lambda _: Effect(f"{PROGRAM} /mnt/a", {}))
        self.assertRaises(CommandFailed, before.changed, change("/mnt/c"))
