"""Checks the owners and permissions of a server's folder and key files."""

import os
import pwd
import shlex
import stat
import tempfile

from twisted.logger import Logger

from dfs.runtime.errors import CommandFailed, SettingError

_log = Logger()


def check_owner(folder: str, made_first: str) -> None:
    """Refuse to work as root in another user's folder, since that user could not read what root writes there.  Raises
    SettingError.

    :param made_first: a file that is in each folder that is in use; its owner counts.
    """
    try:
        owner = os.stat(os.path.join(folder, made_first)).st_uid
    except OSError:
        return  # a new folder; one that cannot be read is refused by whoever reads it
    if os.geteuid() == 0 and owner != 0 and owner_of_new_files(folder) != owner:
        name = name_of(owner)
        if not _has_account(owner):  # so no service runs as that user, and the folder may change hands
            cure = f"start the server as {name}, or give the folder to root with `chown -R root {shlex.quote(folder)}`"
        else:
            cure = f"run this command as {name}, with `sudo -u {shlex.quote(name)}` before it"
        raise SettingError(f"{folder} belongs to {name}, who could not use it after root has written there: {cure}")


def owner_of_new_files(folder: str) -> int:
    """The uid that our new files in ``folder`` get.  NFS, CIFS and virtual machines may map root to another user."""
    try:
        with tempfile.TemporaryFile(dir=folder) as probe:
            return os.fstat(probe.fileno()).st_uid
    except OSError:
        return os.geteuid()


def name_of(user: int) -> str:
    """The user's name, or the number where there is none."""
    return pwd.getpwuid(user).pw_name if _has_account(user) else f"user {user}"


def _has_account(user: int) -> bool:
    try:
        pwd.getpwuid(user)
    except KeyError:
        return False
    return True


def copy_access(old: str, new: str) -> None:
    """Give ``new`` the owner, group and mode of ``old``, so that servers can read a key file that root has replaced.

    After `chown -R USER` a file can have a group that its owner may not give.  That is refused only if the group has
    other rights than everybody else.  Raises CommandFailed for that, and OSError.
    """
    found = os.stat(old)
    try:
        os.chown(new, found.st_uid, found.st_gid)
    except PermissionError:
        if found.st_uid != os.geteuid():
            raise
        if (found.st_mode & stat.S_IRWXG) >> 3 != found.st_mode & stat.S_IRWXO:
            raise CommandFailed(
                f"{old} cannot be replaced with the same rights, because you are not in its group",
                f"run `chmod 600 {shlex.quote(old)}` if only you need the file, or run this command as root",
            ) from None
    os.chmod(new, found.st_mode & 0o777)


def open_key(path: str, what: str = "the cluster key") -> str:
    """The warning for a key file that everybody may read, or "" if it is private."""
    try:
        is_open = bool(os.stat(path).st_mode & 0o004)
    except OSError:
        return ""
    danger = f"everybody on this machine can read {what}, and with it all files"
    return f"{danger}: chmod 600 {shlex.quote(path)}" if is_open else ""


def warn_of_open_key(path: str, what: str = "the cluster key") -> None:
    """Log a warning if everybody may read the key file."""
    if sentence := open_key(path, what):
        _log.warn("{sentence}", sentence=sentence)


def _existing(path: str) -> str:
    while not os.path.exists(path) and path != os.path.dirname(path):
        path = os.path.dirname(path)
    return path


def share_a_disk(one: str, other: str) -> bool:
    """Whether two paths lie on one file system, or will when they are made."""
    try:
        return os.stat(_existing(one)).st_dev == os.stat(_existing(other)).st_dev
    except OSError:
        return False


def key_on_disk(path: str, folder: str) -> str:
    """The warning for a key file on the same file system as the encrypted folder, or "" if it lies elsewhere."""
    folder = _existing(folder)
    is_shared = os.path.exists(path) and share_a_disk(path, folder)
    return f"whoever takes the disk of {folder} gets the key {path} with it: move the key away" if is_shared else ""


def warn_of_key_on_disk(path: str, folder: str) -> None:
    """Log a warning if the key file lies on the same file system as the encrypted folder."""
    if sentence := key_on_disk(path, folder):
        _log.warn("{sentence}", sentence=sentence)
