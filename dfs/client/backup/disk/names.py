"""The names under which files and directories lie on the disk.  Pure.

A name lies there as it is, unless the file system cannot hold it, or another entry has its place.  Then it gets a
*substitute*: its plain characters, a hash, and its extension.  The index has the true name.

    10:30.log   is stored on exFAT as   10_30~5c1d0e8f3a9b7246.log
"""

import hashlib
import re
import unicodedata
from datetime import UTC, datetime

from dfs.disk.clutter import is_clutter

MARK = ".dfs-disk.json"
TEST = ".dfs-write-test"
LOCK = ".dfs-lock"
PAST = ".dfs-past"
UPLOADS = ".dfs-uploads"
INDEX = ".dfs-index"
NEXT_INDEX = ".dfs-index.new"
INCOMING = ".dfs-new-"  # begins the name of a file that is being written

MAX_NAME = 255  # bytes

_OWN = frozenset((MARK, TEST, LOCK, PAST, UPLOADS, INDEX, NEXT_INDEX, "lost+found"))
_SUBSTITUTE = re.compile(r".*~[0-9a-f]{16}(\.\w+)?", re.ASCII | re.IGNORECASE)
_EXTENSION = re.compile(r"(?<=.)\.\w{1,10}\Z", re.ASCII)
_NOT_ON_WINDOWS = re.compile(r'[\x00-\x1f"*:<>?\\|]|[. ]\Z|\A(CON|PRN|AUX|NUL|COM\d|LPT\d)(\.|\Z)', re.IGNORECASE)


def is_own(name: str) -> bool:
    """Whether an entry of a directory belongs to the store or to the file system, and is no file of a copy."""
    return name.lower() in _OWN or name.lower().startswith(INCOMING)


def is_substitute(name: str) -> bool:
    return _SUBSTITUTE.fullmatch(name) is not None


def fits(name: str, is_strict: bool) -> bool:
    """Whether a name may lie on the disk as it is.

    :param is_strict: the file system has the rules of Windows, as exFAT has.
    """
    if name in ("", ".", "..") or "\0" in name or len(name.encode()) > MAX_NAME:
        return False
    if is_own(name) or is_clutter(name) or is_substitute(name):
        return False
    return not (is_strict and _NOT_ON_WINDOWS.search(name))


def folded(name: str, is_strict: bool) -> str:
    """A text that is equal for all names that the file system may take for one."""
    return unicodedata.normalize("NFC", name).upper().casefold() if is_strict else name


def _with_suffix(name: str, suffix: str) -> str:
    """Put a suffix before the extension of a name, and cut the name so that all fits."""
    extension = found[0] if (found := _EXTENSION.search(name)) else ""
    stem = name.removesuffix(extension).encode()[:200].decode(errors="ignore")
    return f"{stem}~{suffix}{extension}"


def substitute(name: str, is_directory: bool) -> str:
    """A name that every file system takes, and that no other name is given."""
    plain = re.sub(r"\A\.|[^\w.,+=() -]", "_", name, flags=re.ASCII)
    return _with_suffix(plain, hashlib.sha256((name + "/" * is_directory).encode()).hexdigest()[:16])


def day_of(time_us: int) -> str:
    """The name of the directory in PAST for the files that were replaced or deleted at this time."""
    return f"{datetime.fromtimestamp(time_us // 10**6, UTC):%Y-%m-%d}"


def is_day(name: str) -> bool:
    return re.fullmatch(r"\d{4}-\d\d-\d\d", name) is not None


def pin_suffix(prefix: str) -> str:
    """Ends the name of a copy's pin in PAST.  The name begins with the first day that must stay."""
    return f".keep-{hashlib.sha256(prefix.encode()).hexdigest()[:16]}"


def pinned_day(name: str) -> str:
    """The day in the name of a pin, or "" for any other name."""
    day, separator, _ = name.partition(".keep-")
    return day if separator and is_day(day) else ""


def past_name(name: str, time_us: int) -> str:
    """The name in PAST of a file that was replaced or deleted at this time."""
    return _with_suffix(name, f"{datetime.fromtimestamp(time_us // 10**6, UTC):%H%M%S}-{time_us % 10**6:06d}")
