"""Reads the properties in which a mount keeps a file's owner and extended attributes.

Any client may have written them, so a malformed one counts as absent.

The property XATTRS is FORMAT and then, in URL-safe base64, for each attribute its HEADER, its name and its value.
"""

import re
import struct
from base64 import urlsafe_b64decode

from dfs.protocol.values import XATTRS, Properties

OWNER = "dfs.owner"  # "uid:gid"; without it a file belongs to whoever mounts

FORMAT = "1."
HEADER = struct.Struct(">BH")  # the lengths of the name and of the value
NAMESPACE = b"user."


def pair(text: str) -> tuple[int, int] | None:
    """Parse the two numbers in the property OWNER or SPECIAL.  None if the text is malformed."""
    found = re.fullmatch(r"([0-9]{1,10}):([0-9]{1,10})", text) if text else None
    return (int(found[1]), int(found[2])) if found and max(map(int, found.groups())) < 1 << 32 else None


def attributes_of(properties: Properties) -> dict[bytes, bytes]:
    """The values of a file's extended attributes by name."""
    text = properties.get(XATTRS)
    if not text.startswith(FORMAT):
        return {}

    found = {}
    try:
        packed = urlsafe_b64decode(text.removeprefix(FORMAT))
        while packed:
            name_length, value_length = HEADER.unpack_from(packed)
            name, value = struct.Struct(f"{name_length}s{value_length}s").unpack_from(packed, HEADER.size)
            packed = packed[HEADER.size + name_length + value_length :]
            if name.startswith(NAMESPACE) and b"\0" not in name:
                found[name] = value
    except ValueError, struct.error:
        return {}
    return found
