"""Samba on a mount, set up from the blocks of doc/drive.md.  It needs root.

The page's lines for the system are not run: no package is installed, and no account is made.  So the caller stands for
the account ``drive``, two accounts that every Debian has for ``anna`` and ``ben``, and this module for systemd.
"""

import getpass
import os
import re
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from dfs.test.harness import windows_copy
from dfs.test.harness.processes import Process, require
from dfs.test.harness.serve import ServeCluster
from dfs.test.pieces import ROOT

PORT = 4450
ANNA = "nobody"
BEN = "daemon"
PASSWORD = "secret"
FOLDERS = ("private dir", "lock directory", "state directory", "cache directory", "pid directory", "ncalrpc dir")


def is_installed() -> bool:
    return all(map(shutil.which, ("smbd", "smbclient")))


class Drive:
    """The shares ``family`` and ``private`` of a running cluster.

    :ivar home: that of the account ``drive``, which has the mount's local copies.
    :ivar old_files: stands for the root of the folders that the page brings in.
    :ivar folder: the one that ``family`` shares.
    :ivar share: the page's part of smb.conf.  It may be changed before :meth:`set_up`.
    """

    def __init__(self, cluster: ServeCluster) -> None:
        self._cluster = cluster
        self.host = cluster.address(1)
        self.home = Path(cluster.folder, "drive")
        self._samba = Path(cluster.folder, "samba")
        self.old_files = Path(cluster.folder, "old")
        self.folder = Path(cluster.folder, "mnt", "dfs", "family")
        self.config = self._samba / "smb.conf"

        page = (ROOT / "doc" / "drive.md").read_text()
        program = shlex.join(cluster.dfs_program)
        for theirs, ours in (
            ("/mnt/drive", str(self.folder.parents[1])),
            ("dfs sync /", f"dfs sync {self.old_files}/"),
            ("sudo -iu drive", f"env -u XDG_CONFIG_HOME -u DFS_STATE HOME={self.home}"),
            ("/opt/dfs/bin/dfs", program),
            ("force user = drive", f"force user = {getpass.getuser()}"),
            ("smbcontrol", f"smbcontrol --configfile={self.config}"),
        ):
            page = page.replace(theirs, ours)
        page = re.sub(r"\b(anna|ben)\b", lambda found: ANNA if found[0] == "anna" else BEN, page)
        blocks = re.findall(r"^```\w+\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
        self._make_buckets, self._unit, self.share, self._bring_files = blocks

    def set_up(self) -> Process:
        """Follow the page up to the shares.  Returns the mount's process."""
        self.home.mkdir(exist_ok=True)
        self._type(self._make_buckets)
        mount = self.start_mount()
        self._start_samba()
        return mount

    def bring_files(self) -> None:
        """Follow the page's last step."""
        self._type(self._bring_files)

    def _type(self, script: str) -> None:
        program = shlex.join(self._cluster.dfs_program)
        as_admin = f'dfs() {{ {program} "$@" --dir {self._cluster.dir}; }}\n'
        self._run("bash", "-euo", "pipefail", "-c", as_admin + script)

    def _run(self, *command: str, data: bytes = b"") -> None:
        done = self._cluster.execute(command, data)
        require(done.returncode == 0, f"{command[0]}: {done.stdout!r} {done.stderr!r}")

    def _unit_commands(self, key: str) -> list[list[str]]:
        return [shlex.split(line) for line in re.findall(rf"^{key}=[-+]*(.*)", self._unit, re.MULTILINE)]

    def start_mount(self) -> Process:
        """Start the mount as its unit does, and wait until it tells systemd that it is ready."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind("")  # Linux picks an abstract address
            address = f"@{systemd.getsockname()[1:].decode()}"
            environment = {"PATH": os.environ["PATH"], "HOME": str(self.home), "NOTIFY_SOCKET": address}
            (command,) = self._unit_commands("ExecStart")
            mount = self._cluster.spawn_logged("drive", command, env=environment)
            self._cluster.at_end(self._cluster.execute, ["fusermount3", "-uzq", str(self.folder.parent)])
            self._cluster.until(
                lambda: select.select([systemd], [], [], 0)[0] or mount.process.poll() is not None, "the mount"
            )
            require(mount.process.poll() is None, mount.errors)
            require(systemd.recv(4096).startswith(b"READY=1\n"), "the mount has not reported that it is ready")
        return mount

    def stop_mount(self, mount: Process) -> None:
        """Stop the mount as its unit does.  Another test's namespace may keep its process alive."""
        for command in self._unit_commands("ExecStop"):
            self._run(*command)
        mount.process.terminate()
        self._cluster.until(lambda: not os.path.ismount(self.folder.parent), "the unmount")

    def _start_samba(self) -> None:
        settings = {
            "server role": "standalone server",
            "interfaces": f"{self.host}/8",
            "bind interfaces only": "yes",
            "smb ports": PORT,
            "disable netbios": "yes",
            "load printers": "no",
            "log file": self._samba / "log",
            **{name: self._samba / name.split()[0] for name in FOLDERS},
        }
        for name in FOLDERS:
            os.makedirs(str(settings[name]))
        lines = "".join(f"{name} = {value}\n" for name, value in settings.items())
        self.config.write_text(f"[global]\n{lines}\n{self.share}")
        for user in (ANNA, BEN):
            self._run("smbpasswd", "-c", str(self.config), "-s", "-a", user, data=f"{PASSWORD}\n".encode() * 2)

        command = ["smbd", "--foreground", "--no-process-group", f"--configfile={self.config}"]
        smbd = self._cluster.spawn_logged("smbd", command, start_new_session=True)
        self._cluster.at_end(_kill_group, smbd.process.pid)
        self._cluster.until(self._is_listening, "smbd")

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((self.host, PORT)) == 0

    def client_command(self, program: str = "smbclient", share: str = "family", user: str = ANNA) -> list[str]:
        """The words that connect one of Samba's clients to the share."""
        login = f"--user={user}%{PASSWORD}"
        return [program, f"//{self.host}/{share}", f"--configfile={self.config}", f"-p{PORT}", login]

    def attempt(self, *commands: str, share: str = "family", user: str = ANNA) -> subprocess.CompletedProcess[bytes]:
        """Run commands of smbclient in the cluster's folder."""
        words = [*self.client_command(share=share, user=user), "-c", ";".join(commands)]
        return self._cluster.execute(words, b"", TZ="UTC")

    def run(self, *commands: str, share: str = "family", user: str = ANNA) -> str:
        """Run commands of smbclient that must all succeed.  Returns what they printed."""
        done = self.attempt(*commands, share=share, user=user)
        said = (done.stdout + done.stderr).decode()
        require(done.returncode == 0 and "NT_STATUS_" not in said, said)
        return said

    def copy_as_windows(self, source: Path, name: str, share: str = "family", user: str = ANNA) -> str:
        """Copy a local file to a share.  Returns the call whose failure Windows would show, or ""."""
        url = f"smb://{user}:{PASSWORD}@{self.host}:{PORT}/{share}/{name}"
        words = [sys.executable, "-P", windows_copy.__file__, str(source), url]
        done = self._cluster.execute(words, b"", HOME=str(self._samba))
        require(done.returncode == 0, done.stderr.decode())
        return done.stdout.decode().strip()


def _kill_group(leader: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(leader, signal.SIGKILL)
