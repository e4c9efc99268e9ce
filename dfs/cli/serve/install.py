"""`dfs serve --install`: a systemd unit that runs the same command.

The cluster is made or joined first. So the unit holds no invitation, and it never makes a new cluster, whatever is
mounted when it starts.
"""

from __future__ import annotations

import argparse
import os
import pwd
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence

from dfs.cli.commands.install import environment_lines, quoted
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.cli.serve import invite
from dfs.cli.serve.announcer import log_in
from dfs.client.logins import ADMIN_FILE
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import DISK_FILE, KEY_FILE
from dfs.serve.joining import join
from dfs.serve.machine import Machine

UNIT_FILE = "/etc/systemd/system/dfs.service"
USER = "dfs"
ADD_USER = ("useradd", "--system", "--create-home", "--home-dir=/var/lib/dfs", "--shell=/usr/sbin/nologin", USER)
KEPT_FLAGS = ("address", "gateway", "https", "cert", "cert_key", "external_url", "name", "meta", "processes")
MARK = "# Written by `dfs serve --install`. Run that again to change it."
UNIT = """{mark}
[Unit]
Description=dfs storage
After=local-fs.target network-online.target
Wants=network-online.target

[Service]
User={user}
{environment}ExecStart={command}
Restart=on-failure
RestartSec=5
KillMode=mixed
TimeoutStopSec=60
LimitNOFILE=65536
NoNewPrivileges=yes

[Install]
WantedBy=multi-user.target
"""
DONE = """{unit} runs as {user}, now and after each boot.
The S3 endpoint, what the cluster survives, and all warnings:  journalctl -u dfs -f
The keys for S3 clients:  sudo {dfs} login --s3"""


def unit_text(options: argparse.Namespace, settings: Mapping[str, str], user: str) -> str:
    words = [sys.executable, "-P", "-m", "dfs.cli.entry", "serve", "--existing"]
    words += [f"--{name.replace('_', '-')}={value}" for name in KEPT_FLAGS if (value := getattr(options, name))]
    words += [f"--{name.replace('_', '-')}" for name in ("any_folder", "verbose") if getattr(options, name)]
    words += [f"--mirror={shlex.join(each)}" for _, each in options.mirror]
    command = " ".join(map(quoted, [*words, *options.names]))
    return UNIT.format(mark=MARK, user=user, environment=environment_lines(settings), command=command)


async def install(options: argparse.Namespace, machine: Machine, settings: Mapping[str, str], runtime: Runtime) -> int:
    if os.geteuid() != 0:
        raise CommandFailed("--install needs root", f"run `sudo {shutil.which('dfs') or 'dfs'} serve --install ...`", 7)
    if shutil.which("systemctl") is None:
        raise CommandFailed(
            "this machine has no systemd", "have its service manager run `dfs serve --existing DISK...`"
        )
    if os.path.exists(UNIT_FILE) and not _read(UNIT_FILE).startswith(MARK):
        raise CommandFailed(f"{UNIT_FILE} exists, and was not written by this command", "move it away first", 4)
    is_there = await machine.find_disks()
    user = await runtime.threads.run(_choose_user, [disk.path for disk, _ in machine.in_use()])
    await runtime.threads.run(_check_access, user, options.names)
    keys = machine.options.disk_keys
    if keys is not None and not await runtime.threads.run(_may, user, ["test", "-r", keys.path]):
        hint = f"run `chown {user.pw_name} {shlex.quote(keys.path)}`, and keep it in a folder that this user may enter"
        raise CommandFailed(f"the user {user.pw_name} cannot read the disk key", hint)
    for note in machine.encryption_notes():
        print(f"dfs: {note}", file=sys.stderr)
    if options.join:
        await join(machine, invite.parse_invitation(options.join), runtime)
    elif not is_there:
        machine.found()
    if not is_there:
        await machine.saved()
    for disk in machine.disks:
        if complaint := machine.complaint(disk):
            print(f"dfs: {disk.path} {complaint}", file=sys.stderr)
    new = [disk.path for disk in machine.disks if (disk.record and not is_there) or disk in machine.new_disks()]
    await runtime.threads.run(_hand_over, new, user)
    await runtime.threads.run(log_in, machine.login)
    for disk in machine.disks:
        disk.release()
        await disk.lane.stop()
    await runtime.threads.run(_start, unit_text(options, settings, user.pw_name))
    if options.json:
        print_json({"unit": UNIT_FILE, "user": user.pw_name})
    else:
        program = os.path.join(os.path.dirname(sys.executable), "dfs")
        where = [] if keys is not None else ["--dir", options.names[0]]  # a sealed disk holds no login
        print(DONE.format(unit=UNIT_FILE, user=user.pw_name, dfs=shlex.join([program, *where])))
    return 0


def _read(path: str) -> str:
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()


def _choose_user(disks: Sequence[str]) -> pwd.struct_passwd:
    """The owner of the disks. New ones go to a system user, or to whoever called sudo if only they can run dfs."""
    if disks:
        owner = os.stat(os.path.join(disks[0], DISK_FILE)).st_uid
        try:
            return pwd.getpwuid(owner)
        except KeyError:
            steps = [*([] if _has_user() else [ADD_USER]), ("chown", "-R", f"{USER}:", *disks)]
            lines = " and ".join(f"`sudo {shlex.join(step)}`" for step in steps)
            message = f"{disks[0]} is owned by uid {owner}, which has no account here"
            raise CommandFailed(message, f"run {lines}, and then this command again") from None
    caller = os.environ.get("SUDO_USER")
    if caller and not _may(pwd.getpwnam("nobody"), [sys.executable, "-P", "-c", "import dfs.cli.entry"]):
        return pwd.getpwnam(caller)
    if not _has_user():
        _run(*ADD_USER)
    return pwd.getpwnam(USER)


def _has_user() -> bool:
    return any(user.pw_name == USER for user in pwd.getpwall())


def _may(user: pwd.struct_passwd, command: list[str]) -> bool:
    groups = os.getgrouplist(user.pw_name, user.pw_gid)
    try:
        done = subprocess.run(
            command, user=user.pw_uid, group=user.pw_gid, extra_groups=groups, cwd="/", capture_output=True, check=False
        )
    except PermissionError:
        return False
    return done.returncode == 0


def _check_access(user: pwd.struct_passwd, paths: Iterable[str]) -> None:
    if not _may(user, [sys.executable, "-P", "-c", "import dfs.cli.entry"]):
        hint = "install dfs where all users can read it, such as /opt/dfs"
        raise CommandFailed(f"the user {user.pw_name} cannot run dfs from {sys.prefix}", hint)
    for above in {os.path.dirname(os.path.realpath(path)) for path in paths}:
        if os.path.isdir(above) and not _may(user, ["test", "-x", above]):
            raise CommandFailed(f"the user {user.pw_name} cannot enter {above}", "keep the disks somewhere else")


def _hand_over(paths: Iterable[str], user: pwd.struct_passwd) -> None:
    try:
        for path in paths:
            os.makedirs(path, exist_ok=True)
            for each in (path, *(os.path.join(path, name) for name in (DISK_FILE, KEY_FILE, ADMIN_FILE))):
                if os.path.exists(each):
                    os.chown(each, user.pw_uid, user.pw_gid)
    except OSError as error:
        raise CommandFailed(f"cannot give {error.filename} to {user.pw_name}: {error.strerror}") from error


def _start(text: str) -> None:
    try:
        with open(UNIT_FILE, "w", encoding="utf-8", errors="surrogateescape") as file:
            file.write(text)
    except OSError as error:
        raise CommandFailed(f"cannot write {UNIT_FILE}: {error.strerror}") from error
    _run("systemctl", "daemon-reload")
    _run("systemctl", "enable", os.path.basename(UNIT_FILE))
    _run("systemctl", "restart", os.path.basename(UNIT_FILE))


def _run(*command: str) -> None:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except OSError as error:
        raise CommandFailed(f"cannot run {command[0]}: {error.strerror}") from error
    if done.returncode:
        raise CommandFailed(f"`{' '.join(command)}` failed: {done.stderr.strip()}")
