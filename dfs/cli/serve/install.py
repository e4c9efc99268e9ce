"""`dfs serve --install`: a systemd unit that runs the same command.

The cluster is made or joined first. So the unit holds no invitation, and it never makes a new cluster, whatever is
mounted when it starts. The command succeeds only when the service has printed its start.
"""

from __future__ import annotations

import argparse
import os
import pwd
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import PurePath

from attrs import evolve

from dfs.cli.commands.install import environment_lines, quoted
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.cli.serve import invite, welcome
from dfs.cli.serve.announcer import log_in
from dfs.client.logins import ADMIN_FILE
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import DISK_FILE, KEY_FILE, is_metadata_disk
from dfs.runtime.options import DISK_KEY_FILE
from dfs.runtime.service_unit import SERVICE, UNIT_FILE
from dfs.serve import network
from dfs.serve.disk import Disk
from dfs.serve.joining import join
from dfs.serve.machine import Machine
from dfs.serve.record import KEY_FILES, RECORD_FILES

START_TIMEOUT = 120.0
POLL_INTERVAL = 0.25
MAX_UNIT_NAME = 255
USER = "dfs"
ADD_USER = ("useradd", "--system", "--create-home", "--home-dir=/var/lib/dfs", "--shell=/usr/sbin/nologin", USER)
KEPT_FLAGS = (
    "address", "gateway", "https", "console", "cert", "cert_key", "external_url", "name", "meta", "metadata",
    "processes", "gateway_processes", "domain", "website_domain", "minio_metrics", "trusted_proxy",
)  # fmt: skip
MARK = "# Written by `dfs serve --install`. Run that again to change it."
CLOCK_TIMEOUT = 60  # seconds; below the 90 that systemd gives to a start
WAIT_FOR_CLOCK = (
    "[ -e /run/dfs.waited ] && exit; touch /run/dfs.waited; "
    f"for _ in $$(seq {CLOCK_TIMEOUT}); do systemctl list-jobs | grep -q time-sync.target || break; sleep 1; done"
)
UNIT = """{mark}
[Unit]
Description=dfs storage
After=local-fs.target network-online.target time-set.target
Wants=network-online.target
# The mounts are waited for but not required, so that the service starts without a dead disk.
After={mounts}

[Service]
User={user}
# Once in a boot, wait for the clock.  After=time-sync.target would wait for ever on a machine without internet.
ExecStartPre=-+/bin/sh -c '{wait_for_clock}'
{environment}ExecStart={command}
# Read the certificate again.  Not every system has /bin/kill.
ExecReload=/bin/sh -c 'kill -HUP $$MAINPID'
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
DONE = """{unit} runs as {user}, now and after each boot.
Its warnings:  journalctl -u dfs -f
Root is logged in, so give commands as in:  sudo {dfs} login --s3"""


def unit_text(options: argparse.Namespace, settings: Mapping[str, str], user: str) -> str:
    words = ["-P", "-m", "dfs.cli.entry", "serve", "--existing"]
    words += [f"--{name.replace('_', '-')}={value}" for name in KEPT_FLAGS if (value := getattr(options, name))]
    words += [f"--{name.replace('_', '-')}" for name in ("any_folder", "verbose") if getattr(options, name)]
    words += [f"--mirror={shlex.join(each)}" for _, each in options.mirror]
    command = " ".join([quoted(sys.executable, is_argument=False), *map(quoted, [*words, *options.names])])
    files = filter(None, (settings.get(DISK_KEY_FILE.name), options.cert, options.cert_key, options.metadata))
    mounts = " ".join(_mount_units([*options.names, *files]))
    environment = environment_lines(settings)
    return UNIT.format(
        mark=MARK, mounts=mounts, user=user, wait_for_clock=WAIT_FOR_CLOCK, environment=environment, command=command
    )


def _mount_units(paths: Iterable[str]) -> list[str]:
    """Return the names of systemd's mount units for every folder on the way to these paths, since a disk need not be
    mounted now.  See systemd-escape(1).
    """
    ends = [PurePath(each) for path in paths for each in (path, os.path.realpath(path))]
    folders = {os.fsencode(folder).strip(b"/") for end in ends for folder in (end, *end.parents)}
    escaped = (re.sub(rb"^\.|[^\w:./]", lambda found: rb"\x%02x" % found[0][0], each) for each in folders if each)
    names = (f"{each.decode().replace('/', '-')}.mount" for each in escaped)
    return sorted(name for name in names if len(name) <= MAX_UNIT_NAME)


async def install(
    options: argparse.Namespace,
    machine: Machine,
    is_there: bool,
    settings: Mapping[str, str],
    runtime: Runtime,
    check_ports: Callable[[Collection[int]], object],
) -> int:
    """`dfs serve --install`: make or join the cluster, write and start the systemd unit, and wait until it serves.

    :param check_ports: raises CommandFailed if a port of the gateway is in use, and is none of those given.
    """
    if os.geteuid() != 0:
        raise CommandFailed("--install needs root", f"run `sudo {shutil.which('dfs') or 'dfs'} serve --install ...`", 7)
    if shutil.which("systemctl") is None:
        raise CommandFailed(
            "this machine has no systemd", "have its service manager run `dfs serve --existing DISK...`"
        )

    former = _former_command()
    if options.existing and not is_there and not options.join:
        raise CommandFailed("none of these folders is a disk of a cluster", "mount the disks; nothing was changed", 2)
    is_running = bool(former) and await runtime.threads.run(_invocation)
    check_ports(_ports_of(former) if is_running else ())  # the service's own ports are free after its restart
    if machine.left_out() and len(machine.config.members) <= 2:
        hint = (
            "give it with --metadata; to do without it, see `dfs manual serve put-the-metadata-on-an-ssd`. "
            "Nothing was changed"
        )
        raise CommandFailed(f"the service would not start without the metadata on {machine.left_out()[0]}", hint, 2)
    absent = [at.path for name, at in machine.absent().items() if not (at.is_replaced or is_metadata_disk(name))]
    for note in await runtime.threads.run(_left_out, machine.options.folders, absent, former):
        print(f"dfs: {note}", file=sys.stderr)

    # The service's user must be able to run dfs, and to reach the disks and the disk key.
    user = await runtime.threads.run(_choose_user, [disk.path for disk, _ in machine.in_use()])
    await runtime.threads.run(_check_access, user, machine.options.folders)
    keys = machine.options.disk_keys
    if keys is not None and not await runtime.threads.run(_may, user, ["test", "-r", keys.path]):
        hint = f"run `chown {user.pw_name} {shlex.quote(keys.path)}`, and keep it in a folder that this user may enter"
        raise CommandFailed(f"the user {user.pw_name} cannot read the disk key", hint)
    for note in machine.encryption_notes():
        print(f"dfs: {note}", file=sys.stderr)

    # The cluster is joined or made here, so that the unit never has to.
    if options.join:
        await join(machine, invite.parse_invitation(options.join), runtime)
    elif not is_there:
        machine.bootstrap()
    if not is_there:
        await machine.saved()
    if not is_there and not options.join:
        print("dfs: none of these folders was a disk yet, so this is a new, empty cluster", file=sys.stderr)
    for disk in machine.disks:
        if trouble := machine.trouble(disk):
            print(f"dfs: {trouble.message(disk.path)}", file=sys.stderr)

    new = [disk.path for disk in machine.disks if (disk.record and not is_there) or disk in machine.new_disks()]
    await runtime.threads.run(_hand_over, new, user)
    working = machine.in_use()[0][0]
    for disk in machine.disks:
        disk.release()

    invocation = await runtime.threads.run(_start, unit_text(options, settings, user.pw_name))
    try:
        output = await _first_start(invocation, runtime)
    finally:
        is_default = await _log_in(machine, working, runtime)

    if options.json:
        print_json({"unit": UNIT_FILE, "user": user.pw_name, "output": output})
    else:
        program = os.path.join(os.path.dirname(sys.executable), "dfs")
        where = [] if is_default or keys is not None else ["--dir", working.path]  # a sealed disk holds no login
        print(output)
        print(DONE.format(unit=UNIT_FILE, user=user.pw_name, dfs=shlex.join([program, *where])))
    return 0


async def _log_in(machine: Machine, disk: Disk, runtime: Runtime) -> bool:
    """Save admin's login for root, with the members' addresses that the service has written on this disk.  See
    :func:`log_in` for the result.
    """
    while disk.contents is None and not disk.problem:
        await machine.poll_once()
    record = disk.contents.record if disk.contents else None
    if record is None:
        return False
    login = evolve(machine.login, meta=tuple(dict.fromkeys((*record.config.members.values(), *machine.options.hints))))
    return bool(await runtime.threads.run(log_in, login))


def _former_command() -> list[str]:
    """The arguments in the unit that is installed, if there is one. Raises CommandFailed if that is somebody else's."""
    if not os.path.exists(UNIT_FILE):
        return []
    with open(UNIT_FILE, encoding="utf-8", errors="surrogateescape") as file:
        text = file.read()
    if not text.startswith(MARK):
        raise CommandFailed(f"{UNIT_FILE} exists, and was not written by this command", "move it away first", 4)
    found = re.search(r"^ExecStart=.*? serve (.*)", text, re.MULTILINE)
    try:
        return shlex.split(found[1].replace("%%", "%").replace("$$", "$")) if found else []
    except ValueError:  # it was edited
        return []


def _ports_of(command: Sequence[str]) -> set[int]:
    flags = dict(word.partition("=")[::2] for word in command)
    defaults = {"--gateway": str(network.S3_PORT), "--https": str(network.HTTPS_PORT), "--console": ""}
    places = [flags.get(flag, default) for flag, default in defaults.items()]
    return {int(port) for place in places if (port := place.rpartition(":")[2]).isdecimal()}


def _left_out(named: Iterable[str], absent: Iterable[str], former: Iterable[str]) -> list[str]:
    """Return warnings for disks that were served before and are not named now.  Raises CommandFailed if one of the
    machine's disks is mounted but not named.

    :param absent: where the disks of this machine were that have not been found.
    :param former: see :func:`_former_command`.
    """
    paths = set(map(os.path.realpath, named))
    missing = set(absent) - paths
    if there := sorted(filter(_is_disk, missing)):
        hint = "name all disks; to do without one, `dfs retire` or unmount it first. Nothing was changed"
        raise CommandFailed(f"this machine also serves {', '.join(there)}, which the service would lack", hint, 2)
    others = {os.path.realpath(word) for word in former if word.startswith("/")} - paths
    return [
        *(f"the disk that was at {path} is missing; `dfs retire` removes it" for path in sorted(missing)),
        *(f"the service no longer serves {path}" for path in sorted(filter(_is_disk, others))),
    ]


def _is_disk(path: str) -> bool:
    """Whether this folder is a disk of a cluster.  A retired disk is not, because it has no key."""
    return all(os.path.exists(os.path.join(path, name)) for name in (DISK_FILE, KEY_FILE))


def _choose_user(disks: Sequence[str]) -> pwd.struct_passwd:
    """Choose the user that the service runs as: the owner of the disks.  For new disks it is a system user, or the
    caller of sudo if other users cannot run dfs.
    """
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
            for each in (path, *(os.path.join(path, name) for name in (*RECORD_FILES, *KEY_FILES, ADMIN_FILE))):
                if os.path.exists(each):
                    os.chown(each, user.pw_uid, user.pw_gid)
    except OSError as error:
        raise CommandFailed(f"cannot give {error.filename} to {user.pw_name}: {error.strerror}") from error


def _start(text: str) -> str:
    """Write the unit file, and enable and restart the service.  Returns the id of this start, under which the journal
    has its output.
    """
    try:
        with open(UNIT_FILE, "w", encoding="utf-8", errors="surrogateescape") as file:
            file.write(text)
    except OSError as error:
        raise CommandFailed(f"cannot write {UNIT_FILE}: {error.strerror}") from error
    _run("systemctl", "daemon-reload")
    _run("systemctl", "enable", SERVICE)
    _run("systemctl", "restart", SERVICE)
    return _run("systemctl", "show", "--value", "--property=InvocationID", SERVICE)


def _invocation() -> str:
    """Return systemd's id of the service's present start, or "" if it does not run."""
    lines = _run("systemctl", "show", "--property=ActiveState,InvocationID", SERVICE).splitlines()
    shown = dict(line.partition("=")[::2] for line in lines)
    return shown.get("InvocationID", "") if shown.get("ActiveState") == "active" else ""


def _output(invocation: str, is_whole: bool = False) -> str:
    """Read from the journal what one start of the service has printed.

    :param is_whole: with what the journal has received but not stored yet.
    """
    if is_whole:
        _run("journalctl", "--sync")
    return _run("journalctl", "--quiet", "--all", "--output=cat", f"_SYSTEMD_INVOCATION_ID={invocation}")


async def _first_start(invocation: str, runtime: Runtime) -> str:
    """Wait until the service serves, and return what it has printed.  Raises CommandFailed if it ends first, or takes
    too long.
    """
    run = runtime.threads.run
    end = runtime.reactor.seconds() + START_TIMEOUT
    while True:
        has_started = welcome.is_in(await run(_output, invocation))
        has_ended = not invocation or await run(_invocation) != invocation
        if has_started or has_ended or runtime.reactor.seconds() > end:
            break
        await pause(runtime.reactor, POLL_INTERVAL)
    output: str = await run(_output, invocation, True)
    last = output[max(output.rfind("\ndfs: "), 0) :].strip().removeprefix("dfs: ")  # with the lines of its hint
    said = ": " + "; ".join(map(str.strip, last.splitlines())) if last else ""
    if has_ended:
        await run(_run, "systemctl", "disable", "--now", SERVICE)  # or it might take another program's port at boot
        hint = "mend that, and run this command again; `journalctl -u dfs` has more"
        raise CommandFailed(f"{SERVICE} ended at its start, and is disabled{said}", hint)
    if not has_started:
        hint = "it goes on trying, also after a boot; `journalctl -u dfs -f` follows it"
        raise CommandFailed(f"{SERVICE} is installed, but does not serve after {START_TIMEOUT:.0f} s{said}", hint, 5)
    return output


def _run(*command: str) -> str:
    try:
        done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    except OSError as error:
        raise CommandFailed(f"cannot run {command[0]}: {error.strerror}") from error
    if done.returncode:
        raise CommandFailed(f"`{' '.join(command)}` failed: {done.stderr.strip()}")
    return done.stdout.strip()
