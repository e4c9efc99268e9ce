#!/opt/dfs/bin/python -I
"""`dfs` in the container image: it runs the real command as the user who owns the volumes.

Only an empty folder ever gets another owner. A server leaves its address in the file GATEWAY for the health check, and
commands of `docker exec` run as the owner of that file.
"""

from __future__ import annotations

import os
import pwd
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

MEMORY = Path("/dev/shm")  # writable with a read-only root too
GATEWAY = MEMORY / "dfs-gateway"
DEFAULT_DISK = "data"
Owner = tuple[int, int]


def owner_of(path: Path) -> Owner:
    status = path.stat()
    return status.st_uid, status.st_gid


def is_empty(folder: Path) -> bool:
    try:
        return set(os.listdir(folder)) <= {"lost+found"}
    except OSError:  # dfs will say what is wrong with it
        return False


def choose_owner(folders: Sequence[Path], default: Owner) -> Owner:
    """The owner of the stored data, or else that of a volume.  Empty volumes are given to this user."""
    from dfs.serve.mounts import file_system_of

    keys = [key for folder in folders if os.path.exists(key := folder / "cluster.key")]
    volumes = [next(filter(os.path.exists, (folder, *folder.parents))) for folder in folders]
    # A mistyped path must not make it root, which could store the files in the container itself.
    volumes = [each for each in volumes if file_system_of(os.path.realpath(each)).mount != "/"]
    empty = list(filter(is_empty, volumes))
    fixed = [owner_of(path) for path in (*keys, *volumes) if path not in empty]
    owner = next(iter(fixed or [each for each in map(owner_of, empty) if each[0] not in (0, default[0])]), default)
    for volume in empty:
        if owner[0] not in (0, owner_of(volume)[0]):
            try:
                os.chown(volume, *owner)
            except OSError:  # a network share, or no CAP_CHOWN
                if not fixed:
                    return owner_of(volume)
    return owner


def read_command(words: list[str]) -> tuple[list[str], list[Path], str]:
    """The words to run; and if they start a server, its folders and the address of its gateway."""
    if {"serve", "cluster"}.isdisjoint(words[:1]) or not {"-h", "--help"}.isdisjoint(words):
        return words, [], ""
    from dfs.cli.errors import UsageError
    from dfs.cli.parse import parse

    if words[:2] == ["cluster", "run"]:
        with suppress(UsageError):  # the real command prints it
            options = parse(words)
            return words, [Path(options.dir or "dfs-cluster").absolute()], str(options.gateway or "9000")
    for tried in (words, ["serve", DEFAULT_DISK, *words[1:]]) if words[0] == "serve" else ():
        with suppress(UsageError):
            options = parse(tried)
            host, gateway = options.address or "127.0.0.1", options.gateway or "9000"
            if ":" not in gateway:
                gateway = f"[{host}]:{gateway}" if ":" in host else f"{host}:{gateway}"
            return tried, [Path(each) for each in (*options.names, options.metadata) if each], gateway
    return words, [], ""


def become(user: int, group: int) -> None:
    try:
        os.setgroups([each for each in os.getgroups() if each])  # those of --group-add stay
        os.setgid(group)
        os.setuid(user)
    except OSError as error:
        sys.exit(f"dfs: cannot become user {user}: {error.strerror}; start the container with --user {user}:{group}")


def find_writable_folders() -> None:
    """For the saved login, and for temporary files."""
    home = Path(os.environ.get("HOME", "/"))
    if not os.access(home / ".config" if os.path.exists(home / ".config") else home, os.W_OK):
        os.environ["HOME"] = str(MEMORY / f"dfs-{os.getuid()}")
    if not os.access("/tmp", os.W_OK):
        os.environ.setdefault("TMPDIR", str(MEMORY))


def main() -> None:
    words, folders, gateway = read_command(sys.argv[1:])
    if os.getuid() == 0:
        account = pwd.getpwnam("dfs")
        owner = account.pw_uid, account.pw_gid
        if folders:
            owner = choose_owner(folders, owner)
        elif GATEWAY.exists():
            owner = owner_of(GATEWAY)
        elif os.path.exists(saved := Path.home() / ".config"):
            owner = owner_of(saved)
        if owner[0]:
            become(*owner)
    find_writable_folders()
    if gateway and not ("--recover" in words and GATEWAY.exists()):  # that only asks the server that runs
        try:
            GATEWAY.write_text(f"{gateway}\n")
        except OSError as error:
            print(f"dfs: cannot write {GATEWAY}: {error.strerror}; the health check needs DFS_GATEWAY", file=sys.stderr)
    command = str(Path(sys.executable).with_name("dfs"))
    os.execv(command, [command, *words])


if __name__ == "__main__":
    main()
