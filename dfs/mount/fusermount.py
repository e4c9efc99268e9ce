"""Mounting and unmounting by ``fusermount3``, which lets ordinary users do so.  Everything here blocks."""

import errno
import os
import signal
import socket
import subprocess
from typing import Any

from dfs.client.errors import LocalFileError

PROGRAM = "fusermount3"


def prepare(folder: str) -> None:
    """Make the folder, and clear away a mount whose process died.  Raises LocalFileError unless it is empty then."""
    try:
        if _is_dead(folder):
            unmount(folder)
        os.makedirs(folder, exist_ok=True)
        is_mounted = os.path.ismount(folder)
        names = os.listdir(folder)
    except LocalFileError:
        raise
    except OSError as error:
        raise LocalFileError(f"cannot mount on {folder}: {error.strerror}", "name an empty folder") from error
    if is_mounted:
        raise LocalFileError(f"something is mounted on {folder} already", "unmount it, or name another folder")
    if names:
        raise LocalFileError(f"{folder} is not empty: the mount would hide its files", "name an empty folder")


def mount(folder: str, read_only: bool, allow_other: bool, source: str = "dfs") -> int:
    """Mount the folder, and return the descriptor on which the kernel sends its requests.  `df` shows ``source``.
    Raises LocalFileError.
    """
    options = [f"fsname={source}", "subtype=dfs", "default_permissions", "nosuid", "nodev", "noatime"]
    options += ["ro"] * read_only + ["allow_other"] * allow_other
    ours, theirs = socket.socketpair()
    with ours, theirs:
        environment = {**os.environ, "_FUSE_COMMFD": str(theirs.fileno())}
        _run("-o", ",".join(options), "--", folder, env=environment, pass_fds=[theirs.fileno()])
        (descriptor,) = socket.recv_fds(ours, 1, 1)[1]
    os.set_inheritable(descriptor, False)
    os.set_blocking(descriptor, False)
    return descriptor


def unmount(folder: str) -> None:
    """Unmount lazily.  The folder is free at once; the kernel goes on asking until the last file is closed.  Raises
    LocalFileError.
    """
    # systemd sends SIGTERM first to the mount, and then to its children.  By then this child may be among them.
    former = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGHUP, signal.SIGINT])
    try:
        _run("-u", "-z", "--", folder)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, former)


def _is_dead(folder: str) -> bool:
    try:
        os.statvfs(folder)
    except OSError as error:
        return error.errno == errno.ENOTCONN
    return False


def _run(*arguments: str, **options: Any) -> None:
    try:
        done = subprocess.run([PROGRAM, *arguments], capture_output=True, errors="replace", check=False, **options)
    except FileNotFoundError as error:
        raise LocalFileError(f"a mount needs the program {PROGRAM}", "install the package fuse3") from error
    if done.returncode:
        hint = (
            "a mount needs /dev/fuse and a folder that you may write to, and in a container CAP_SYS_ADMIN;"
            " Ubuntu's AppArmor allows only a few places, such as a folder below /mnt, /media or your home"
        )
        raise LocalFileError(done.stderr.strip(), hint)
