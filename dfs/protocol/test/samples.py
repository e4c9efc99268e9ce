"""Messages for tests, made of their layouts: one full and one bare of each."""

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from dfs.codec.fields import Absent, Blob, Choice, Flag, Items, Layout, Maybe, Number, Raw, Text, layout_of
from dfs.protocol.messages.table import TABLE

GOLDEN = Path(__file__).parent / "golden" / "messages.hex"
FIRST_MEMBERS = {
    "JobKind": 5, "RemovalKind": 2, "GrantKind": 3, "ClaimKind": 3, "MirrorStep": 5, "Effect": 5, "Remedy": 8,
    "ClaimMode": 3,
}  # fmt: skip
"""Members that came later must not change the samples."""


def sample(kind: Any, full: bool, numbers: Iterator[int]) -> Any:
    """A value of a kind of field; ``full``: everything optional is there, lists have two items; else nothing is.
    Fields that later versions added have their defaults: the golden bytes are those of the first version."""
    if isinstance(kind, Layout):
        return kind.cls(*[sample(field.kind, full, numbers) for field in kind.fields if not field.since])
    if isinstance(kind, Items):
        return tuple(sample(kind.kind, full, numbers) for _ in range(2 if full else 0))
    if isinstance(kind, Maybe):
        return sample(kind.kind, full, numbers) if full else None
    if isinstance(kind, Absent):
        return kind.value
    number = next(numbers)
    if isinstance(kind, Number):
        return number % 256 if full else 0
    if isinstance(kind, Raw):
        return bytes((number + place) % 256 for place in range(kind.length)) if full else bytes(kind.length)
    if isinstance(kind, Text):
        return f"näme-{number}" if full else ""
    if isinstance(kind, Blob):
        return b"token %d" % number if full else b""
    if isinstance(kind, Flag):
        return full
    assert isinstance(kind, Choice)
    members = list(kind.members)[: FIRST_MEMBERS.get(kind.members.__name__)]
    return members[number % len(members)] if full else members[0]


def samples() -> list[tuple[int, str, Any]]:
    """(code, variant, message) for every message in both variants."""
    return [
        (code, "full" if full else "bare", sample(layout_of(entry.cls), full, itertools.count(1)))
        for code, entry in TABLE.items()
        for full in (True, False)
    ]


def golden() -> dict[tuple[int, str], bytes]:
    """The bytes that are checked in."""
    found = {}
    for line in GOLDEN.read_text("ascii").splitlines():
        code, _, variant, *data = line.split()
        found[int(code, 16), variant] = bytes.fromhex("".join(data))
    return found


if __name__ == "__main__":  # adds the golden bytes of new messages, and never changes a line that is there
    from dfs.protocol.messages.table import encode

    known = golden()
    with GOLDEN.open("a", encoding="ascii") as file:
        for code, variant, message in samples():
            if (code, variant) not in known:
                file.write(f"{code:02x} {type(message).__name__} {variant} {encode(message).hex()}".rstrip() + "\n")
