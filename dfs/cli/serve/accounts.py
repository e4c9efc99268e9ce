"""The two users of an installed service: the one that it runs as, and its owner, who has called sudo.  All blocks."""

import os
import pwd
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress

from dfs.cli.errors import CommandFailed
from dfs.cli.serve import systemd
from dfs.cli.sudo import program
from dfs.client.logins import ADMIN_FILE, Login
from dfs.runtime.disk_names import DISK_FILE
from dfs.serve.record import KEY_FILES, RECORD_FILES

USER = "dfs"
HOME = "/var/lib/dfs"
ADD_USER = ("useradd", "--system", "--create-home", f"--home-dir={HOME}", "--shell=/usr/sbin/nologin", USER)
LINK = "/usr/local/bin/dfs"
LINK_FOR_SUDO = "/usr/bin/dfs"
"""The sudo of RHEL, Rocky and Alma does not look in /usr/local/bin."""

LOG_IN = (
    "from dfs.cli.serve.announcer import log_in; from dfs.client.logins import Login; "
    "print(log_in(Login.parse(input())))"
)


# ---- the owner


def caller() -> pwd.struct_passwd | None:
    """The user who has called sudo, or None."""
    with suppress(KeyError):
        if (user := pwd.getpwnam(os.environ["SUDO_USER"])).pw_uid != 0:
            return user
    return None


def leave_callers_home() -> None:
    """Have this process use root's own folders.  `sudo -E` passes on those of its caller, who could not write to what
    root creates there.
    """
    if caller():
        os.environ["HOME"] = pwd.getpwuid(0).pw_dir
        for name in [name for name in os.environ if name.startswith("XDG_")]:
            del os.environ[name]


def log_in_as(user: pwd.struct_passwd, login: Login) -> bool:
    """Do :func:`dfs.cli.serve.announcer.log_in` as another user, so that root writes nothing into a folder that this
    user controls.  Raises CommandFailed.
    """
    try:
        done = _run_as(user, [sys.executable, "-P", "-c", LOG_IN], f"{login.line()}\n")
    except PermissionError:
        raise CommandFailed(f"{user.pw_name} is not logged in, and cannot run dfs from {sys.prefix}") from None
    if done.returncode or (done.stdout != "True\n" and done.stderr):
        reason = done.stderr.strip().rpartition("\n")[2].removeprefix("dfs: ")
        raise CommandFailed(f"{user.pw_name} is not logged in: {reason}")
    sys.stderr.write(done.stderr)
    return done.stdout == "True\n"


def link_program() -> None:
    """Put `dfs` on the PATH of all users, and of sudo.  Another program of that name stays.  Raises CommandFailed."""
    if not os.path.exists(program()):  # pip has installed it without a virtual environment, and so on a PATH
        return
    _link(LINK)
    if shutil.which("sudo") and not _sudo_finds_dfs():
        _link(LINK_FOR_SUDO)


def _sudo_finds_dfs() -> bool:
    """Ask sudo, which has a PATH of its own.  Root needs no password for that."""
    return subprocess.run(["sudo", "-n", "-l", "dfs"], capture_output=True, check=False).returncode == 0


def _link(link: str) -> None:
    try:
        if os.path.islink(link) and not os.path.exists(link):  # of an installation that was removed
            os.unlink(link)
        if not os.path.exists(link):
            os.symlink(program(), link)
    except OSError as error:
        message = f"cannot make the link {link}: {error.strerror}. Type {shlex.quote(program())} for `dfs`"
        raise CommandFailed(message) from error
    if not os.path.samefile(link, program()):
        cure = shlex.join(["sudo", "ln", "-sf", program(), link])
        raise CommandFailed(f"{link} is another program, so dfs has left it alone. To replace it, run `{cure}`")


# ---- the user of the service


def choose_user(disks: Sequence[str]) -> pwd.struct_passwd:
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
    if (owner_of_dfs := caller()) and _why_dfs_fails(pwd.getpwnam("nobody")):
        return owner_of_dfs
    if not _has_user():
        systemd.run(*ADD_USER)
        os.chmod(HOME, 0o711)  # so that everybody's `dfs status` can read why nothing is served
    return pwd.getpwnam(USER)


def _has_user() -> bool:
    return any(user.pw_name == USER for user in pwd.getpwall())


def _run_as(user: pwd.struct_passwd, command: list[str], stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run a command with a user's rights and home folder.  Raises PermissionError if the user may not run it."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("XDG_")}
    return subprocess.run(
        command,
        user=user.pw_uid,
        group=user.pw_gid,
        extra_groups=os.getgrouplist(user.pw_name, user.pw_gid),
        env=environment | {"HOME": user.pw_dir},
        cwd="/",
        input=stdin,
        text=True,
        errors="replace",
        capture_output=True,
        check=False,
    )


def may(user: pwd.struct_passwd, command: list[str]) -> bool:
    try:
        return _run_as(user, command).returncode == 0
    except PermissionError:
        return False


def _why_dfs_fails(user: pwd.struct_passwd) -> str:
    """Return why this user cannot run dfs, or "" if the user can."""
    try:
        done = _run_as(user, [sys.executable, "-P", "-c", "import dfs.cli.entry"])
    except PermissionError as error:
        return str(error.strerror)
    return (done.stderr.strip().rpartition("\n")[2] or f"exit code {done.returncode}") if done.returncode else ""


def check_access(user: pwd.struct_passwd, paths: Iterable[str]) -> None:
    if reason := _why_dfs_fails(user):
        hint = f"install both dfs and its Python, now in {sys.base_prefix}, where all users can read them, as in /opt"
        raise CommandFailed(f"the user {user.pw_name} cannot run dfs from {sys.prefix}: {reason}", hint)
    for above in {os.path.dirname(os.path.realpath(path)) for path in paths}:
        if os.path.isdir(above) and not may(user, ["test", "-x", above]):
            raise CommandFailed(f"the user {user.pw_name} cannot enter {above}", "keep the disks somewhere else")


def hand_over(paths: Iterable[str], user: pwd.struct_passwd) -> None:
    try:
        for path in paths:
            os.makedirs(path, exist_ok=True)
            for each in (path, *(os.path.join(path, name) for name in (*RECORD_FILES, *KEY_FILES, ADMIN_FILE))):
                if os.path.exists(each):
                    os.chown(each, user.pw_uid, user.pw_gid)
    except OSError as error:
        raise CommandFailed(f"cannot give {error.filename} to {user.pw_name}: {error.strerror}") from error
