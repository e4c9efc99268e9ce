"""`dfs serve --install` and `dfs disk add`: install the systemd service, or change it.

The cluster is made or joined first. So the unit holds no invitation, and it never makes a new cluster, whatever is
mounted when it starts. The command succeeds only when the service tells systemd that it serves.  If it ends instead,
its files are put back, because the next change would start from the one that does not work.
"""

import argparse
import os
import pwd
import shlex
import shutil
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager

from attrs import evolve, frozen

from dfs.cli import sudo
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json, printable
from dfs.cli.serve import accounts, invite, systemd, unit
from dfs.cli.serve.announcer import log_in
from dfs.cli.serve.unit import Argument, Change, TakesValue, Unit
from dfs.client.logins import Login
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import DISK_FILE, is_metadata_disk
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import KEY_FILE
from dfs.runtime.service_unit import SERVICE, UNIT_FILE
from dfs.serve import network
from dfs.serve.disk import Disk
from dfs.serve.folder_trouble import Cause
from dfs.serve.joining import join
from dfs.serve.machine import Machine

KEPT_FLAGS = (
    "address", "gateway", "https", "console", "cert", "cert_key", "external_url", "name", "meta", "metadata",
    "processes", "gateway_processes", "domain", "website_domain", "minio_metrics", "trusted_proxy",
    "advertise", "site", "witness",
)  # fmt: skip
DONE = """{unit} runs as {user}, now and after each boot.
Its warnings:  sudo journalctl -u dfs -f
{owner} is logged in. Try:  {dfs} status"""


@frozen
class Plan:
    """The service as it is, and as it is to be.

    :ivar is_installed: if not, ``before`` is the template.
    :ivar names_disks: whether the change names a disk.  If it does not, it never makes a new cluster.
    :ivar new_disks: the folders of `dfs disk add`.  Each must come into use, or else the command fails.
    """

    before: Unit
    after: Unit
    is_installed: bool
    names_disks: bool
    new_disks: tuple[str, ...] = ()


def named_arguments(options: argparse.Namespace) -> tuple[Argument, ...]:
    """Return the flags and disks of `dfs serve --install` that belong into the unit."""
    found = [Argument(name.replace("_", "-"), value) for name in KEPT_FLAGS if (value := getattr(options, name))]
    found += [Argument(name.replace("_", "-")) for name in ("any_folder", "verbose") if getattr(options, name)]
    found += [Argument(unit.MIRROR, shlex.join(words)) for _, words in options.mirror]
    return (*found, *(Argument(unit.DISK, path) for path in options.names))


def plan(change: Change, takes_value: TakesValue, is_disk_add: bool) -> Plan:
    """Read the service's files, and work out what they become.  This process takes on root's home folder.  Blocks.
    Raises CommandFailed.
    """
    if is_disk_add and not os.path.exists(UNIT_FILE):
        hint = "restart `dfs serve` with the new folder as well. `dfs manual grow add-a-disk` has the steps"
        raise CommandFailed("dfs is not installed as a service on this machine", hint, 2)
    if os.geteuid() != 0:
        again = f"`{shlex.join([*sudo.dfs_as(), *sys.argv[1:]])}`"
        if "--join" in " ".join(sys.argv):  # the invitation is a secret
            again = f"the same command with `{shlex.join(sudo.dfs_as())}` in the place of `dfs`"
        raise CommandFailed("only root can install or change the service", f"run {again}", 7)
    if shutil.which("systemctl") is None:
        hint = "have its service manager run `dfs serve --existing DISK...`"
        raise CommandFailed("this machine has no systemd", hint)
    accounts.leave_callers_home()

    before, is_installed = unit.read(takes_value)
    after = before.changed(change).upgraded()
    disks = tuple(str(each.value) for each in change.arguments if each.name == unit.DISK)
    if is_disk_add:
        return Plan(before, after, is_installed, names_disks=True, new_disks=disks)
    return Plan(before, after.with_interpreter(sys.executable), is_installed, names_disks=bool(disks))


async def install(
    options: argparse.Namespace,
    plan: Plan,
    machine: Machine,
    is_there: bool,
    runtime: Runtime,
    check_ports: Callable[[Collection[int]], object],
) -> int:
    """Make or join the cluster, write the unit, start the service, and wait until it serves.

    :param options: those with which the service will run, but with the owner's --join, --existing and --json.
    :param check_ports: raises CommandFailed if a port of the gateway is in use, and is none of those given.
    """
    if (options.existing or not plan.names_disks) and not is_there and not options.join:
        hint = "mount the disks, and run this command again. Nothing was changed"
        raise CommandFailed("none of these folders is a disk of a cluster", hint, 2)
    is_running = plan.is_installed and bool(await runtime.threads.run(systemd.present_start))
    own_ports = await runtime.threads.run(_ports_of, plan.before) if is_running else ()
    check_ports(own_ports)  # they are free after the restart
    await _check_disks(machine, plan.new_disks, runtime)
    user = await _checked_user(machine, runtime)
    await _prepare_disks(options, machine, is_there, user, runtime)
    working = machine.in_use()[0][0]
    for disk in machine.disks:
        disk.release()

    # A running service takes up a new disk at one of its folders by itself.
    plan = evolve(plan, after=plan.after.with_user(user.pw_name))
    removed: list[str] = []
    added: list[str] = []
    if plan.is_installed:
        removed, added = await runtime.threads.run(unit.difference, plan.before, plan.after)
    if plan.is_installed and not options.json:
        print(_difference_text(removed, added), flush=True)
    needs_start = not (plan.new_disks and is_running and plan.after == plan.before)
    try:
        output = await _start(plan, is_running, runtime) if needs_start else ""
    finally:
        login = await _admin_login(machine, working)
        owner, is_default = await runtime.threads.run(_let_in, login) if not plan.new_disks else ("", True)
    await _wait_for_disks(plan.new_disks, runtime)

    if options.json:
        print_json({"unit": UNIT_FILE, "user": user.pw_name, "output": output, "removed": removed, "added": added})
    elif plan.new_disks:
        print(*(printable(f"{path} is in use.") for path in plan.new_disks), sep="\n")
        print("Data moves there in the background. `dfs status` shows the free space.")
    else:
        is_on_path = os.path.realpath(accounts.LINK) == os.path.realpath(sudo.program())
        words = ["dfs" if is_on_path else sudo.program()]
        if not is_default and machine.options.disk_keys is None:  # a sealed disk holds no login
            words = [*(["sudo"] if accounts.caller() else []), *words, "--dir", working.path]
        print(output)
        print(DONE.format(unit=UNIT_FILE, user=user.pw_name, owner=owner, dfs=shlex.join(words)))
    return 0


def _warn(message: str) -> None:
    print(f"dfs: {message}", file=sys.stderr)


async def _check_disks(machine: Machine, new_disks: Collection[str], runtime: Runtime) -> None:
    """Raise CommandFailed if the service would lack a disk that it needs, or could not use one of the new ones."""
    for disk in machine.disks:
        if disk.path in new_disks and (trouble := machine.trouble(disk)):
            hint = "nothing was changed"
            if trouble.cause in (Cause.UNMOUNTED, Cause.UNSAFE):  # their messages name a flag of `dfs serve`
                hint += f". To use --any-folder, type `sudo dfs serve --install --any-folder {shlex.quote(disk.path)}`"
            raise CommandFailed(trouble.message(disk.path), hint, 2)
    if machine.left_out() and len(machine.config.members) <= 2:
        hint = (
            "give that folder with --metadata. To stop using it, see `dfs manual serve put-the-metadata-on-an-ssd`. "
            "Nothing was changed"
        )
        raise CommandFailed(f"the service would not start without the metadata on {machine.left_out()[0]}", hint, 2)
    absent = [at.path for name, at in machine.absent().items() if not (at.is_replaced or is_metadata_disk(name))]
    for note in await runtime.threads.run(_left_out, machine.options.folders, absent):
        _warn(note)


async def _checked_user(machine: Machine, runtime: Runtime) -> pwd.struct_passwd:
    """Choose the service's user.  Raises CommandFailed unless it can run dfs, and reach the disks and the disk key."""
    user: pwd.struct_passwd
    user = await runtime.threads.run(accounts.choose_user, [disk.path for disk, _ in machine.in_use()])
    await runtime.threads.run(accounts.check_access, user, machine.options.folders)
    keys = machine.options.disk_keys
    if keys is not None and not await runtime.threads.run(accounts.may, user, ["test", "-r", keys.path]):
        cure = shlex.join(["sudo", "chown", user.pw_name, keys.path])
        hint = f"run `{cure}`, and keep it in a folder that this user may enter"
        raise CommandFailed(f"the user {user.pw_name} cannot read the disk key", hint)
    for note in machine.encryption_notes():
        _warn(note)
    return user


async def _prepare_disks(
    options: argparse.Namespace, machine: Machine, is_there: bool, user: pwd.struct_passwd, runtime: Runtime
) -> None:
    """Join or make the cluster, so that the unit never has to, and give the new disks to the service's user."""
    if options.join:
        await join(machine, invite.parse_invitation(options.join), runtime)
    elif not is_there:
        machine.bootstrap()
    if not is_there:
        await machine.saved()
    if not is_there and not options.join:
        _warn("none of these folders was a disk yet, so this is a new, empty cluster")
    for disk in machine.disks:
        if trouble := machine.trouble(disk):
            _warn(trouble.message(disk.path))

    new = [disk.path for disk in machine.disks if (disk.record and not is_there) or disk in machine.new_disks()]
    await runtime.threads.run(accounts.hand_over, new, user)


def _difference_text(removed: Iterable[str], added: Iterable[str]) -> str:
    lines = [*(f"  - {each}" for each in removed), *(f"  + {each}" for each in added)]
    if not lines:
        return "The service keeps all its settings."
    return "\n".join(["The service keeps its other settings, and changes these:", *map(printable, lines)])


async def _start(plan: Plan, was_running: bool, runtime: Runtime) -> str:
    """Write the files that differ, restart the service, and return what it has printed at its start.  Raises
    CommandFailed.
    """
    former: dict[str, str | None] = dict(plan.before.texts)
    if not plan.is_installed:
        former[UNIT_FILE] = None
    changed = {path: text for path, text in plan.after.texts.items() if text != former[path]}
    was_enabled = plan.is_installed and await runtime.threads.run(systemd.is_enabled)
    await runtime.threads.run(systemd.write, changed)
    try:
        return await systemd.first_start(await runtime.threads.run(systemd.restart), runtime)
    except systemd.Ended as ended:
        await runtime.threads.run(systemd.run, "systemctl", "stop", SERVICE)
        if not was_enabled:  # or it might take another program's port at boot
            await runtime.threads.run(systemd.run, "systemctl", "disable", SERVICE)
        await runtime.threads.run(systemd.write, {path: former[path] for path in changed})
        outcome = "has its former settings again" if plan.is_installed else "is not installed"
        if was_running:
            await runtime.threads.run(systemd.run, "systemctl", "start", SERVICE)
        hint = "fix that error, and run this command again. `sudo journalctl -u dfs` shows the whole log"
        raise CommandFailed(f"{SERVICE} ended at its start, and {outcome}{ended}", hint) from None


async def _wait_for_disks(paths: Collection[str], runtime: Runtime) -> None:
    """Wait until the service has made these folders disks.  Raises CommandFailed."""
    end = runtime.reactor.seconds() + systemd.START_TIMEOUT
    for path in paths:
        while not await runtime.threads.run(_is_disk, path):
            if runtime.reactor.seconds() > end:
                raise CommandFailed(f"the service has {path} now, but does not use it yet", "`dfs status` says why", 5)
            await pause(runtime.reactor, systemd.POLL_INTERVAL)


async def _admin_login(machine: Machine, disk: Disk) -> Login | None:
    """Return admin's login, with the members' addresses that the service has written on this disk."""
    while disk.contents is None and not disk.problem:
        await machine.poll_once()
    record = disk.contents.record if disk.contents else None
    if record is None:
        return None
    return evolve(machine.login, meta=tuple(dict.fromkeys((*record.config.members.values(), *machine.options.hints))))


@contextmanager
def _only_warn() -> Iterator[None]:
    """Print the failure of a step without which the service is installed all the same."""
    try:
        yield
    except CommandFailed as error:
        _warn(error.message)


def _let_in(login: Login | None) -> tuple[str, bool]:
    """Log in root and the user who has called sudo, and put `dfs` on the PATH.  Blocks.

    Returns the name of that user, or else root's, and whether this user's commands find the cluster without --dir.
    """
    found = "root", login is not None and log_in(login)
    with _only_warn():
        accounts.link_program()
    if caller := accounts.caller():
        with _only_warn():
            found = (caller.pw_name, accounts.log_in_as(caller, login)) if login else found
    return found


def _ports_of(service: Unit) -> set[int]:
    """The ports that the gateway of this service has."""
    given = {unit.subject_of(name): value for name, value in service.environment().items()}
    given |= {each.name: each.value or "" for each in service.arguments()}
    defaults = {"gateway": str(network.S3_PORT), "https": str(network.HTTPS_PORT), "console": ""}
    places = [given.get(name) or default for name, default in defaults.items()]
    return {int(port) for place in places if (port := place.rpartition(":")[2]).isdecimal()}


def _left_out(named: Iterable[str], absent: Iterable[str]) -> list[str]:
    """Return warnings for missing disks that the service will not look for.  Raises CommandFailed if one of the
    machine's disks is mounted but not named.

    :param absent: where the disks of this machine were that have not been found.
    """
    missing = set(absent) - set(map(os.path.realpath, named))
    if there := sorted(filter(_is_disk, missing)):
        hint = "to take a disk out of the service, first run `dfs retire` for it, or unmount it. Nothing was changed"
        raise CommandFailed(f"the service would run without {', '.join(there)}, which the cluster still uses", hint, 2)
    advice = "If it is lost for good, remove it with `dfs retire`"
    return [f"the disk that was at {path} is missing. {advice}" for path in sorted(missing)]


def _is_disk(path: str) -> bool:
    """Whether this folder is a disk of a cluster.  A retired disk is not, because it has no key."""
    return all(os.path.exists(os.path.join(path, name)) for name in (DISK_FILE, KEY_FILE))
