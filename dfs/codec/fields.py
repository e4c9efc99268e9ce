"""The annotations that say how the fields of an attrs class are written as bytes.  Nothing else decides that.

::

    @frozen
    class Lease:
        file_id: U64
        holder: Annotated[str, Text(255)]
        until_ms: U64 | None
        nodes: Annotated[tuple[U32, ...], AtMost(16)]
        comment: Annotated[str, Text(80), Since(3)] = ""

Numbers are big endian.  The fields follow one another in the order of the class, without gaps or names:

===============================  ==========================================================
annotation                       bytes
===============================  ==========================================================
U8, U16, U32, U64                1, 2, 4 or 8
Bytes16, Bytes32, any Raw(n)     exactly so many
bool                             u8, 0 or 1
Bit                              a bool; adjacent ones share a u8, the first is its lowest bit
an IntEnum                       u8, the number of a member
Text(limit) of a str             length u16 in bytes, then UTF-8
Blob(limit) of bytes             length u16, then the bytes
X | None                         u8, 0 for None, or 1 and the value
AtMost(limit) of a tuple         count u16, then the items one after the other
another attrs class              its fields
a NewType                        as what it is made of
===============================  ==========================================================

**A class grows by fields that a later version adds**: annotated ``Since(level)``, with a default.  Their bytes come
after all others, whatever class they belong to, lower levels first; so bytes of before, which end earlier, are read
with the defaults.  Where nothing but defaults would follow, nothing is written: a value has one encoding, and an older
reader understands all that does not use the new fields.  It refuses the rest, so whoever sets such a field makes sure
first that all who will read it know it.  Levels only rise: they are those of dfs.protocol.levels.
"""

import enum
from annotationlib import get_annotations
from collections.abc import Iterator, Mapping
from itertools import groupby
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

import attrs
from attrs import evolve

from dfs.codec.record import record


@record
class Number:
    """Marks a field as an unsigned integer.  ``code`` is its format letter in ``struct``."""

    code: str


@record
class Raw:
    """Marks a field of exactly ``length`` bytes."""

    length: int


@record
class Text:
    """A str of at most ``limit`` bytes of UTF-8."""

    limit: int


@record
class Blob:
    """Marks a field of at most ``limit`` bytes, which is written with its length."""

    limit: int


@record
class AtMost:
    """The largest number of items of a tuple."""

    limit: int


@record
class _Bit:
    """Marks a boolean that shares one byte with the adjacent ones."""


@record
class Since:
    """Marks a field that this feature level added (dfs.protocol.levels)."""

    level: int


U8 = Annotated[int, Number("B")]
U16 = Annotated[int, Number("H")]
U32 = Annotated[int, Number("I")]
U64 = Annotated[int, Number("Q")]
Bit = Annotated[bool, _Bit()]
Bytes16 = Annotated[bytes, Raw(16)]
Bytes32 = Annotated[bytes, Raw(32)]


# ---- what follows from the annotations ------------------------------------------------------------


@record
class Flag:
    """The kind of field for a bool: one byte, 0 or 1."""


@record
class Bits:
    """The kind of field for a packed bool: bit number ``place`` of the ``count`` that share a byte."""

    place: int
    count: int


@record
class Choice:
    """The kind of field for a member of an enum: one byte with its number."""

    members: type[enum.IntEnum]


@record
class Maybe:
    """The kind of field for an optional value: None, or a value of ``kind``."""

    kind: Any


@record
class Items:
    """A tuple of at most ``limit`` values of ``kind``."""

    kind: Any
    limit: int


@record
class Absent:
    """The kind of field that is not written at all.  It always has this value when the class is decoded."""

    value: Any


@record
class Field:
    """One field of a layout.  ``since`` is 0 for what was there from the beginning."""

    name: str
    kind: Any
    since: int
    default: Any


@record
class Layout:
    """The fields of ``cls`` in the order of their bytes."""

    cls: type[Any]
    fields: tuple[Field, ...]


type Forms = Mapping[type[Any], Mapping[str, Any]]
"""Classes whose bytes differ in one place from what they are elsewhere: for some of their fields the annotation (or
Absent) that counts there."""


def layout_of(cls: type[Any], forms: Forms | None = None) -> Layout:
    """The layout of an attrs class, with those of the classes in it.  TypeError for a class that cannot be written."""
    forms = forms or {}
    annotations = _annotations(cls) | dict(forms.get(cls, {}))
    fields = []
    for attribute in attrs.fields(cls):
        annotation = annotations[attribute.name]
        markers = getattr(annotation, "__metadata__", ())
        since = max((marker.level for marker in markers if isinstance(marker, Since)), default=0)
        if since and (attribute.default is attrs.NOTHING or hasattr(attribute.default, "factory")):
            raise TypeError(f"{cls.__name__}.{attribute.name}: a field that was added needs a plain default")
        try:
            fields.append(Field(attribute.name, _kind(annotation, forms), since, attribute.default))
        except TypeError as error:
            raise TypeError(f"{cls.__name__}.{attribute.name}: {error}") from None
    return Layout(cls, tuple(_packed(fields)))


def level_of(kind: Any, value: Any, minimum: int = 0) -> int:
    """The level that a reader needs for a value: the highest ``Since`` of a field that is not at its default."""
    if isinstance(kind, Maybe) and value is not None:
        return level_of(kind.kind, value, minimum)
    if isinstance(kind, Items):
        return max((level_of(kind.kind, each, minimum) for each in value), default=minimum)
    for field in kind.fields if isinstance(kind, Layout) else ():
        if (each := getattr(value, field.name)) != field.default:
            minimum = level_of(field.kind, each, max(minimum, field.since))
    return minimum


def at_level(kind: Any, value: Any, level: int) -> Any:
    """A copy of a value that a reader of this feature level can decode: the fields that later levels added have their
    defaults.
    """
    if isinstance(kind, Maybe) and value is not None:
        return at_level(kind.kind, value, level)
    if isinstance(kind, Items):
        return tuple(at_level(kind.kind, each, level) for each in value)
    if not isinstance(kind, Layout):
        return value
    values = {
        field.name: field.default if field.since > level else at_level(field.kind, getattr(value, field.name), level)
        for field in kind.fields
    }
    return kind.cls(**values)


def _packed(fields: list[Field]) -> Iterator[Field]:
    """Yield the fields, with each run of adjacent Bit fields assigned to the bits of one shared byte."""
    for is_bit, run in groupby(fields, key=lambda field: isinstance(field.kind, _Bit)):
        together = list(run)
        for place, field in enumerate(together):
            yield evolve(field, kind=Bits(place, len(together))) if is_bit else field


def _annotations(cls: type[Any]) -> dict[str, Any]:
    """The annotations of a class by field name, inherited ones included."""
    found: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        found |= get_annotations(base)
    return found


def _kind(annotation: Any, forms: Forms) -> Any:
    """The kind of field that an annotation stands for."""
    if isinstance(annotation, Absent):
        return annotation
    if get_origin(annotation) is Annotated:
        return _annotated(annotation, forms)
    if get_origin(annotation) in (Union, UnionType):
        return _optional(annotation, forms)
    if hasattr(annotation, "__supertype__"):
        return _kind(annotation.__supertype__, forms)
    if annotation is bool:
        return Flag()
    if isinstance(annotation, type) and issubclass(annotation, enum.IntEnum):
        return Choice(annotation)
    if isinstance(annotation, type) and attrs.has(annotation):
        return layout_of(annotation, forms)
    raise TypeError(f"{annotation} does not say how it is written")


def _annotated(annotation: Any, forms: Forms) -> Any:
    for each in annotation.__metadata__:
        if isinstance(each, Number | Raw | Text | Blob | _Bit):
            return each
        if isinstance(each, AtMost):
            return Items(_kind(get_args(annotation.__origin__)[0], forms), each.limit)
    return _kind(annotation.__origin__, forms)


def _optional(annotation: Any, forms: Forms) -> Maybe:
    kinds = [each for each in get_args(annotation) if each is not NoneType]
    if len(kinds) != 1:
        raise TypeError(f"{annotation} may be several things")
    return Maybe(_kind(kinds[0], forms))
