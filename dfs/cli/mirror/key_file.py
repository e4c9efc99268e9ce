"""Reads and makes the file that holds a backup key."""

from __future__ import annotations

import os
from functools import partial

from dfs.cli.errors import CommandFailed
from dfs.client.errors import BadRequest
from dfs.codec.text import NotText, text_of
from dfs.protocol.security.backup_keys import KEY_LENGTH, BackupKey
from dfs.runtime.interfaces import Runtime

MAX_KEY_FILE = 64 << 10  # bytes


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


def make_key_file(path: str, runtime: Runtime, is_for_encryption: bool = False) -> bool:
    """Write a new key to this file, unless the file exists.  Returns whether it did.  Raises CommandFailed."""
    try:
        with open(path, "x", encoding="ascii", opener=partial(os.open, mode=0o600)) as file:
            file.write(BackupKey(runtime.entropy(KEY_LENGTH), is_for_encryption).line() + "\n")
            file.flush()
            os.fsync(file.fileno())
    except FileExistsError:
        return False  # a mirror that goes on after a restore keeps its key
    except OSError as error:
        raise CommandFailed(f"cannot write {path}: {error.strerror}", "name another file for the key", 2) from None
    return True
