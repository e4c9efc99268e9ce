"""Any value of a class, made of its layout: for tests of codecs."""

import struct
from typing import Any

from hypothesis import strategies as st

from dfs.codec.fields import Absent, Bits, Blob, Choice, Flag, Items, Maybe, Number, Raw, Text


def values(kind: Any) -> st.SearchStrategy[Any]:
    """Values of a kind of field or a layout; lists are short."""
    match kind:
        case Number(code):
            return st.integers(0, 2 ** (8 * struct.calcsize(">" + code)) - 1)
        case Raw(length):
            return st.binary(min_size=length, max_size=length)
        case Text(limit):
            return st.text(st.characters(exclude_categories=["Cs"]), max_size=min(20, limit // 4))
        case Blob(limit):
            return st.binary(max_size=min(20, limit))
        case Flag() | Bits():
            return st.booleans()
        case Choice(members):
            return st.sampled_from(list(members))
        case Absent(value):
            return st.just(value)
        case Maybe(inner):
            return st.none() | values(inner)
        case Items(inner, limit):
            return st.lists(values(inner), max_size=min(3, limit)).map(tuple)
    return st.builds(kind.cls, **{field.name: values(field.kind) for field in kind.fields})
