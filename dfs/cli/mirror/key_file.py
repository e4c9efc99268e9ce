"""Reads and makes the file that holds a backup key, and asks the owner to keep a copy."""

import argparse
import os
import sys
from functools import partial

from dfs.cli.confirm import says_yes
from dfs.cli.errors import CommandFailed
from dfs.cli.output import printable
from dfs.client.backup.key_text import key_text
from dfs.client.backup.stored_targets import Target
from dfs.client.errors import BadRequest
from dfs.codec.text import NotText, text_of
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.interfaces import Runtime

MAX_KEY_FILE = 64 << 10  # bytes
SHOWN = """This is your backup key. It is also in {path}.

    {key}

If this machine is lost, you need the key to restore. Put it into a password manager, or write it down.
Have you saved it in another place?"""


def read_key(path: str) -> BackupKey:
    """Read the backup key from this file.  Raises CommandFailed."""
    try:
        with open(path, "rb") as file:
            return BackupKey.parse(text_of(file.read(MAX_KEY_FILE), has_notes=True))
    except NotText as error:
        raise CommandFailed(f"cannot read {path}: {error}", "", 2) from None
    except OSError as error:
        raise CommandFailed(f"cannot read {path}: {error.strerror}", "name the file with the backup key", 2) from None
    except BadRequest as error:
        raise CommandFailed(f"{path}: {error.message}", error.hint, 2) from None


def make_key_file(path: str, key: str, cluster: str, target: Target | None, runtime: Runtime) -> None:
    """Write a key to a new file, with notes on its use.  Raises CommandFailed."""
    try:
        with open(path, "x", encoding="utf-8", opener=partial(os.open, mode=0o600)) as file:
            file.write(key_text(key, cluster, runtime.wall_time(), target, os.path.basename(path)))
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        raise CommandFailed(f"cannot write {path}: {error.strerror}", "name another file for the key", 2) from None


def can_ask(options: argparse.Namespace) -> bool:
    """Whether somebody sits at a terminal.  A script is not held up, and its log never gets the key."""
    return not options.json and sys.stdin.isatty() and sys.stderr.isatty()


async def ask_to_keep(key: str, path: str, runtime: Runtime) -> None:
    """Show a new key, and return once the owner has saved it elsewhere.  Raises CommandFailed for a no."""
    if not await says_yes(SHOWN.format(key=key, path=printable(os.path.abspath(path))), runtime):
        raise CommandFailed("no backup was added", "type the command again when you can save its key")
