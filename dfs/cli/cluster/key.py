"""`dfs key`: change the cluster's key while it serves."""

import argparse
import os
import shlex
from functools import partial
from tempfile import TemporaryDirectory

from attrs import evolve

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.connect import cluster_key, key_login, meta_addresses
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.client import logins
from dfs.client.admin.keys import KeyState, Rotation
from dfs.client.errors import LocalFileError
from dfs.client.logins import Login
from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import replace_file, write_key_file
from dfs.protocol.security.logins import FIRST_USER_KEY
from dfs.protocol.security.sealing import sealed_content
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import ROTATION_SUFFIX
from dfs.runtime.options import META, PATIENCE
from dfs.runtime.owners import copy_access
from dfs.runtime.settings import Settings


async def key(options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    path, held = await runtime.threads.run(cluster_key, options)
    if not await runtime.threads.run(sealed_content, path):
        return await _change(options, settings, runtime, path, held, path)
    with TemporaryDirectory(dir="/dev/shm") as folder:  # in memory; `dfs serve` seals the new key on its disks itself
        await runtime.threads.run(write_key_file, RealDisk(), f"{folder}/key", held)
        return await _change(options, settings, runtime, f"{folder}/key", held, path)


async def _change(
    options: argparse.Namespace, settings: Settings, runtime: Runtime, path: str, held: bytes, shown: str
) -> int:
    """Rotate, retire or update the keys in the key file at ``path``, and print their state.

    :param shown: the key file as the user knows it.
    """
    rotation = Rotation(runtime, RealDisk(), path, held, meta_addresses(options, settings, META), settings[PATIENCE])
    rotation.prepare = partial(copy_access, path)
    try:
        if options.action == "retire":
            state = await rotation.retire(options.force)
        else:
            state = await (rotation.rotate() if options.action == "rotate" else rotation.update())
    finally:
        await rotation.close()
    await runtime.threads.run(renew_logins, path)
    if options.json:
        keys = [each.number for each in state.ring.keys]
        print_json({"key_file": shown, "current": state.ring.current, "keys": keys, "absent": state.absent})
    else:
        print("\n".join(lines(state, shown)))
    return 0


def renew_logins(key_file: str) -> None:
    """Renew the logins that follow from the cluster's key: this person's, and the one beside the key file."""
    admin = key_login(key_file)
    beside = os.path.join(os.path.dirname(key_file), logins.ADMIN_FILE)
    for path, write in (logins.path_of(admin.cluster), logins.write), (beside, _replace_login):
        saved = logins.read(path)
        if saved is not None and saved.cluster == admin.cluster and saved.key < FIRST_USER_KEY:
            write(evolve(admin, meta=saved.meta), path)


def _replace_login(login: Login, path: str) -> None:
    """Replace a login file atomically.  The file keeps its owner, and the temporary file has a name that `dfs serve`
    cleans up after a kill.
    """
    try:
        replace_file(RealDisk(), path, f"{login.line()}\n".encode(), partial(copy_access, path), ROTATION_SUFFIX)
    except (DiskError, OSError) as error:
        raise LocalFileError(f"cannot write {path}: {error}", "run `dfs key update` as the file's owner") from error
    except CommandFailed as error:
        hint = f"run `dfs key update` as root, or after `chmod 600 {shlex.quote(path)}` if only you need the file"
        raise CommandFailed(f"the key file is up to date, but {error.message}", hint) from error


def lines(state: KeyState, path: str) -> list[str]:
    ring = state.ring
    older = ", ".join(str(each.number) for each in ring.keys if each.number < ring.current)
    found = [f"the cluster uses key {ring.current}; keep a copy of {path}"]
    if ring.newest != ring.current:
        found.append("a rotation was interrupted: `dfs key rotate` finishes it")
    if state.absent:
        advice = "it gets the key when it is back" if older else "if it has an older key, copy this file there"
        found.append(f"no answer from {', '.join(state.absent)}: {advice}")
    if older:
        found.append(f"still valid: key {older}, with the login and the S3 key of admin that follow from it")
        found.append("restart what runs with those (`dfs login --s3` prints the new key), then run `dfs key retire`")
    else:
        found.append("no older key is valid")
    return found


def _retire_flags(parser: Parser) -> None:
    flags.key_file(parser)
    parser.add_argument(
        "--force", action="store_true", help="continue even if this shuts out servers that do not answer"
    )


KEY = (
    Action("rotate", "Give all servers a new key, and write it to the key file.", Command(key, flags.key_file)),
    Action(
        "retire",
        "Invalidate the older keys, and the admin logins that were derived from them.",
        Command(key, _retire_flags),
    ),
    Action("update", "Bring a key file up to date, and show which keys are valid.", Command(key, flags.key_file)),
)
