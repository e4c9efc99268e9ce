"""Typed tables on the key-value store.  A table has a letter that prefixes its keys, a key layout, and a class of
records.

Numbers in keys are big endian, so keys sort as their numbers do, and each question is one point or one short range.
"""

import struct
from collections.abc import Callable
from functools import partial
from typing import Any, cast

from dfs.codec.compile import Codec
from dfs.kv.interfaces import IKeyValueStore, prefix_end

MARK = b"\x01"
"""The value of a row whose key says everything."""

_WIDTHS = {"Q": 8, "I": 4, "s": 16}


class _Plain:
    """The codec of a table whose values are bytes."""

    encode = decode = staticmethod(bytes)


class Table[Record]:
    """A table in the key-value store: it encodes and parses its keys, and reads its records.

    :param letter: what all its keys begin with.
    :param parts: a letter for each part of a key.  ``Q`` is a number of 8 bytes, ``I`` one of 4, ``s`` are 16 bytes,
        and ``n`` is a name in UTF-8, with a NUL behind it if another part follows.
    :param record: an attrs class, or ``bytes``.
    :param codec: with ``encode`` and ``decode``, where the bytes do not follow from the class.
    :ivar key: the key that has these parts.
    """

    def __init__(self, letter: bytes, parts: str, record: type[Record], codec: object = None) -> None:
        self.letter = letter
        self.parts = parts
        self.codec = cast("Codec[Record]", codec or (_Plain if record is bytes else Codec(record, version=1)))
        self.key: Callable[..., bytes] = self.prefix
        if parts == "n":
            self.key = lambda name: letter + name.encode()
        elif "n" not in parts:  # in C: each chunk of each command needs several keys
            self.key = partial(struct.Struct(f">{len(letter)}s{parts.replace('s', '16s')}").pack, letter)

    def prefix(self, *values: Any) -> bytes:
        """The key prefix for these leading parts of a key.  If the last given part is a name, it matches all names that
        begin with it.
        """
        key = self.letter
        end = b""
        for part, value in zip(self.parts, values, strict=False):
            if part == "n":
                key += end + value.encode()
                end = b"\0"
            else:
                key += end + (value if part == "s" else value.to_bytes(_WIDTHS[part]))
                end = b""
        return key

    def parse(self, key: bytes) -> tuple[Any, ...]:
        """Decode a key into its parts."""
        values: list[Any] = []
        rest = key[len(self.letter) :]
        for part in self.parts:
            if part == "n":
                name, _, rest = rest.partition(b"\0")
                values.append(name.decode())
            else:
                value = rest[: _WIDTHS[part]]
                rest = rest[_WIDTHS[part] :]
                values.append(value if part == "s" else int.from_bytes(value))
        return tuple(values)

    def get(self, store: IKeyValueStore, *key: Any) -> Record | None:
        """Read the record whose key has these parts, or None."""
        raw = store.get(self.key(*key))
        return None if raw is None else self.codec.decode(raw)

    def scan(self, store: IKeyValueStore, limit: int, *prefix: Any, after: bytes = b"") -> list[tuple[bytes, bytes]]:
        """Read up to ``limit`` raw keys and values under a prefix.  ``after`` resumes behind an earlier key, given
        without the table's letter.
        """
        begin = self.prefix(*prefix)
        return store.scan(max(begin, self.letter + after + b"\0") if after else begin, prefix_end(begin), limit)

    def page(
        self, store: IKeyValueStore, limit: int, *prefix: Any, start: tuple[Any, ...] = ()
    ) -> list[tuple[Any, Record]]:
        """The first records under a prefix from the key ``start`` on, each with the last part of its key."""
        begin = self.prefix(*prefix)
        pairs = store.scan(max(begin, self.prefix(*start)), prefix_end(begin), limit)
        return [(self.parse(key)[-1], self.codec.decode(value)) for key, value in pairs]

    def page_backwards(
        self, store: IKeyValueStore, limit: int, *prefix: Any, end: tuple[Any, ...]
    ) -> list[tuple[Any, Record]]:
        """The last records under a prefix before the key ``end``, the last first, as :meth:`page` gives them."""
        pairs = store.scan(self.prefix(*prefix), self.prefix(*end), limit, reverse=True)
        return [(self.parse(key)[-1], self.codec.decode(value)) for key, value in pairs]
