"""Translates the command line of a MinIO container into that of `dfs serve`."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice

from attrs import frozen

from dfs.cli.errors import UsageError
from dfs.cli.flags import parser_of
from dfs.cli.minio_environment import listen_address
from dfs.cli.serve.command import SERVE
from dfs.client.names import is_bucket_name
from dfs.disk.clutter import is_clutter
from dfs.protocol.messages.safety import MAX_LABELS
from dfs.runtime.disk_names import BESIDE_MINIO

RANGE = re.compile(r"\{(\d+)\.\.\.(\d+)\}")
ADDRESS_FLAGS = {"--address": "--gateway", "--console-address": "--console"}
NEEDLESS = ("--quiet", "--anonymous")  # dfs logs little, and no secret
CERTIFICATES = "for HTTPS, use `dfs serve --cert FILE --cert-key FILE --https PORT` as the command"
HINTS = {"--certs-dir": CERTIFICATES, "-S": CERTIFICATES, "--json": "set DFS_LOG_FORMAT=json instead"}
NOT_PASSED_ON = ("--json", "--config", "--dir")  # MinIO means something else by the first two
PLACEHOLDERS = {".gitkeep", ".keep", ".gitignore"}


@frozen
class Translation:
    """The flags and folders for `dfs serve` that a MinIO command line means.

    :ivar dropped: flags that ask for what dfs does anyway.
    """

    flags: list[str]
    folders: list[str]
    dropped: list[str]


def translate(words: Sequence[str], volumes: str = "", base: str = "/") -> Translation:
    """Translate the arguments of ``minio server`` into flags and folders of `dfs serve`.  Raises UsageError for what
    dfs cannot obey.  The flags of `dfs serve` are passed on, because its messages advise them.

    :param words: what follows ``minio server``.
    :param volumes: MINIO_VOLUMES, which counts if no folder is named.
    :param base: the folder in which MinIO would run.
    """
    found = Translation([], [], [])
    own = parser_of("dfs serve", "", SERVE)
    rest = iter(words)
    patterns = []
    for word in rest:
        flag, has_value, value = word.partition("=")
        if flag in ADDRESS_FLAGS:
            address = listen_address(value if has_value else next(rest, ""))
            if flag == "--console-address" and address in ("", "0"):  # MinIO would draw a port
                found.dropped.append(flag)
            else:
                found.flags.append(f"{ADDRESS_FLAGS[flag]}={address}")
        elif word in NEEDLESS:
            found.dropped.append(word)
        elif own.takes(flag) and flag not in NOT_PASSED_ON:
            found.flags.append(word if has_value or not own.takes_value(flag) else _with_value(flag, rest))
        elif word.startswith("-"):
            raise UsageError(f"dfs has nothing like MinIO's {flag}", HINTS.get(flag, "leave it out of the command"))
        else:
            patterns.append(word)
    for pattern in patterns or volumes.split():
        if re.match(r"https?://", pattern):
            hint = "give each the command `dfs serve --peers HOST,HOST,HOST FOLDER...` and one DFS_PEER_SECRET"
            raise UsageError(f"{pattern} names other machines", hint)
        found.folders.extend(map(os.path.normpath, islice(_expand(os.path.join(base, pattern)), MAX_LABELS + 1)))
    if len(found.folders) > MAX_LABELS:
        raise UsageError(f"a machine has at most {MAX_LABELS} disks", "name fewer folders")
    return found


def _with_value(flag: str, rest: Iterator[str]) -> str:
    """Join a flag and the next word."""
    if (value := next(rest, "--")).startswith("--"):
        raise UsageError(f"{flag} needs a value", "see `dfs serve --help`")
    return f"{flag}={value}"


def prepared_buckets(volume: str) -> list[str] | None:
    """Return the empty folders in a volume, which scripts make so that MinIO takes them as buckets.  Blocks.

    None if the volume is empty, or holds more than those, placeholders and the disk of dfs beside them.
    """
    with suppress(OSError):
        names = _names_in(volume) - {"lost+found"}
        folders = {name: os.path.join(volume, name) for name in sorted(names - PLACEHOLDERS - {BESIDE_MINIO})}
        if names and all(is_bucket_name(name) and not _names_in(path) for name, path in folders.items()):
            return None if any(map(os.path.ismount, folders.values())) else list(folders)
    return None


def _names_in(folder: str) -> set[str]:
    return {name for name in os.listdir(folder) if not is_clutter(name)}


def _expand(pattern: str) -> Iterator[str]:
    if not (found := RANGE.search(pattern)):
        yield pattern
        return
    if int(found[1]) > int(found[2]):
        raise UsageError(f"{found[0]} names no folder", "write it as in /data{1...4}")
    for number in range(int(found[1]), int(found[2]) + 1):
        yield from _expand(pattern.replace(found[0], str(number).zfill(len(found[1])), 1))
