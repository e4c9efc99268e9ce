"""Samba on a mount, set up from the blocks of doc/drive.md.  It needs root.

The page's lines for the system are not run: no package is installed, and no account is made.  So the caller stands for
the account ``drive``, ``nobody`` for ``anna``, and this module for systemd.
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
from contextlib import suppress
from pathlib import Path

from dfs.test.harness.processes import Process, require
from dfs.test.harness.serve import ServeCluster
from dfs.test.pieces import ROOT

PORT = 4450
USER = "nobody"
PASSWORD = "secret"
FOLDERS = ("private dir", "lock directory", "state directory", "cache directory", "pid directory", "ncalrpc dir")


def is_installed() -> bool:
    return all(map(shutil.which, ("smbd", "smbclient")))


class Drive:
    """The share ``office`` of a running cluster.

    :ivar folder: the one that is shared.
    :ivar share: the page's part of smb.conf.  It may be changed before :meth:`set_up`.
    """

    def __init__(self, cluster: ServeCluster) -> None:
        self._cluster = cluster
        self.host = cluster.address(1)
        self._home = Path(cluster.folder, "drive")
        self._samba = Path(cluster.folder, "samba")
        self.folder = self._home / "mount" / "office"
        self.config = self._samba / "smb.conf"

        page = (ROOT / "doc" / "drive.md").read_text()
        program = shlex.join(cluster.dfs_program)
        for theirs, ours in (
            ("/var/lib/drive", str(self._home)),
            ("sudo -iu drive", f"env -u XDG_CONFIG_HOME -u DFS_STATE HOME={self._home}"),
            ("/opt/dfs/bin/dfs", program),
            ("force user = drive", f"force user = {getpass.getuser()}"),
            ("anna", USER),
            ("smbcontrol", f"smbcontrol --configfile={self.config}"),
        ):
            page = page.replace(theirs, ours)
        self._script, self._unit, self.share = re.findall(r"^```\w+\n(.*?)^```", page, re.MULTILINE | re.DOTALL)

    def set_up(self) -> Process:
        """Follow the page.  Returns the mount's process."""
        self._home.mkdir()
        program = shlex.join(self._cluster.dfs_program)
        as_admin = f'dfs() {{ {program} "$@" --dir {self._cluster.dir}; }}\n'
        self._run("bash", "-euo", "pipefail", "-c", as_admin + self._script)
        mount = self.start_mount()
        self._start_samba()
        return mount

    def _run(self, *command: str, data: bytes = b"") -> None:
        done = self._cluster.execute(command, data)
        require(done.returncode == 0, f"{command[0]}: {done.stdout!r} {done.stderr!r}")

    def _unit_command(self, key: str) -> list[str]:
        (line,) = re.findall(rf"^{key}=[-+]*(.*)", self._unit, re.MULTILINE)
        return shlex.split(line)

    def start_mount(self) -> Process:
        """Start the mount as its unit does, and wait until it tells systemd that it is ready."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind("")  # Linux picks an abstract address
            address = f"@{systemd.getsockname()[1:].decode()}"
            environment = {"PATH": os.environ["PATH"], "HOME": str(self._home), "NOTIFY_SOCKET": address}
            mount = self._cluster.spawn_logged("drive", self._unit_command("ExecStart"), env=environment)
            self._cluster.at_end(self._cluster.execute, ["fusermount3", "-uzq", str(self.folder.parent)])
            self._cluster.until(
                lambda: select.select([systemd], [], [], 0)[0] or mount.process.poll() is not None, "the mount"
            )
            require(mount.process.poll() is None, mount.errors)
            require(systemd.recv(4096).startswith(b"READY=1\n"), "the mount has not reported that it is ready")
        return mount

    def stop_mount(self, mount: Process) -> None:
        """Stop the mount as its unit does.  Another test's namespace may keep its process alive."""
        self._run(*self._unit_command("ExecStop"))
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
        self._run("smbpasswd", "-c", str(self.config), "-s", "-a", USER, data=f"{PASSWORD}\n".encode() * 2)

        command = ["smbd", "--foreground", "--no-process-group", f"--configfile={self.config}"]
        smbd = self._cluster.spawn_logged("smbd", command, start_new_session=True)
        self._cluster.at_end(_kill_group, smbd.process.pid)
        self._cluster.until(self._is_listening, "smbd")

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((self.host, PORT)) == 0

    def client_command(self, program: str = "smbclient", share: str = "office") -> list[str]:
        """The words that connect one of Samba's clients to the share."""
        login = f"--user={USER}%{PASSWORD}"
        return [program, f"//{self.host}/{share}", f"--configfile={self.config}", f"-p{PORT}", login]

    def attempt(self, *commands: str, share: str = "office") -> subprocess.CompletedProcess[bytes]:
        """Run commands of smbclient in the cluster's folder."""
        return self._cluster.execute([*self.client_command(share=share), "-c", ";".join(commands)], b"", TZ="UTC")

    def run(self, *commands: str, share: str = "office") -> str:
        """Run commands of smbclient that must all succeed.  Returns what they printed."""
        done = self.attempt(*commands, share=share)
        said = (done.stdout + done.stderr).decode()
        require(done.returncode == 0 and "NT_STATUS_" not in said, said)
        return said


def _kill_group(leader: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(leader, signal.SIGKILL)
