"""The *alias* of a path: the name under which a mirror stores a file whose own name an S3 service cannot hold.  Pure.

    taxes/2024.pdf   is stored as   .dfs-names/v1/taxes%2F2024%2Epdf

An alias has only characters that every service takes, and none is the folder of another.  Aliases sort as their paths
do, so their listing is merged with that of the other objects without holding either in memory.

The alias of a long path is its beginning and a hash.  A small object beside it, its *label*, has the whole path.
"""

import hashlib
import re
import unicodedata

RESERVED = ".dfs-names"
FOLDER = f"{RESERVED}/v1/"
LABEL = ".name"  # ends the name of a label

MAX_KEY = 1024  # bytes, at every service
MAX_PART = 255  # bytes between two slashes, at MinIO

_PART_LENGTH = 200
_HEAD_LENGTH = 3 * _PART_LENGTH  # the characters of a path that an alias spells out
_NEXT_PART = "+/"
_HASHED = "!"


def _spelled(byte: int) -> str:
    """A byte of a path in an alias.  "%" sorts before the bytes that stay, and "~" after them."""
    if byte < ord("0"):
        return f"%{byte:02X}"
    return chr(byte) if byte < ord("~") else f"~{byte:02X}"


_SPELLINGS = [_spelled(byte) for byte in range(256)]


def alias_of(path: str) -> str:
    text = "".join(_SPELLINGS[byte] for byte in path.encode()) or "%"
    head = text[:_HEAD_LENGTH]
    parts = [head[start : start + _PART_LENGTH] for start in range(0, len(head), _PART_LENGTH)]
    alias = FOLDER + _NEXT_PART.join(parts)
    return alias if head == text else alias + _HASHED + hashlib.sha256(path.encode()).hexdigest()[:32]


def needs_label(alias: str) -> bool:
    return _HASHED in alias


def head_of(alias: str) -> str:
    """An alias without its hash.  Those with the same head are not in the order of their paths."""
    return alias.partition(_HASHED)[0]


def path_of(alias: str) -> str | None:
    """The path that has this alias.  None if only its label can tell, or if it is no alias."""
    text = alias.removeprefix(FOLDER).replace(_NEXT_PART, "").removesuffix("%")
    spelled = re.sub(b"[%~]([0-9A-F]{2})", lambda found: bytes.fromhex(found[1].decode()), text.encode())
    path = spelled.decode(errors="replace")
    return path if alias_of(path) == alias else None


def is_reserved(path: str) -> bool:
    """Whether an object of this path would lie among the aliases, or hide them."""
    return path.partition("/")[0] == RESERVED


def is_no_file_name(path: str) -> bool:
    """Whether a service that keeps its objects in a file system refuses the path, or takes it for another one."""
    parts = path.removesuffix("/").split("/")
    is_own = "xl.meta" in parts or any(part.endswith("__XLDIR__") for part in parts)  # MinIO's
    return is_own or any(part.strip() in ("", ".", "..") or len(part.encode()) > MAX_PART for part in parts)


def is_unsafe(prefix: str, path: str, folds_unicode: bool) -> bool:
    """Whether some service, or a proxy before it, is known to refuse or change the key of this path.

    :param folds_unicode: this service takes names that are equal in Unicode's form NFC for one.
    """
    if folds_unicode and not unicodedata.is_normalized("NFC", path):
        return True
    has_control = re.search("[\x00-\x1f\x7f]", path) is not None
    return has_control or len((prefix + path).encode()) > MAX_KEY or is_no_file_name(path)
