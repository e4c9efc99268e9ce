"""The layout of a class as a ``construct`` declaration.  A listener parses Hello with it, and the tests compare the
compiled codecs with it.

It is plain and slow (14 to 300 us a message), follows from the same annotations, and shares no logic with
:mod:`dfs.codec.compile`.  Nothing on a data path uses it.  With it a file or a message can be looked at by hand::

    declared(FileRecord).parse(data)

What construct lacks is here: each limit is checked before anything is read, 0 and 1 are the only truth values, unknown
members of an enum are refused, and an attrs class comes out, not a Container.
"""

from functools import cache
from io import BytesIO
from typing import Any, cast

from construct import (
    Construct,
    ConstructError,
    Int8ub,
    Int16ub,
    Int32ub,
    Int64ub,
    StreamError,
    ValidationError,
    stream_read,
)

from dfs.codec.compile import Malformed
from dfs.codec.fields import (
    Absent,
    Bits,
    Blob,
    Choice,
    Field,
    Flag,
    Forms,
    Items,
    Layout,
    Maybe,
    Number,
    Raw,
    Text,
    layout_of,
)

_NUMBERS = {"B": Int8ub, "H": Int16ub, "I": Int32ub, "Q": Int64ub}


def declared(cls: type[Any], forms: Forms | None = None) -> Construct:
    """A construct that parses and builds exactly one value of an attrs class, without a version byte."""
    return _Whole(layout_of(cls, forms))


@cache
def declared_first(cls: type[Any]) -> Construct:
    """A construct for a value that other bytes may follow.  The class must have no fields that later levels added."""
    return _First(layout_of(cls))


def parse_first[T](cls: type[T], data: bytes) -> tuple[T, int]:
    """Parse the value that ``data`` begins with.  Returns it, and the offset at which it ends.  Raises Malformed."""
    stream = BytesIO(data)
    layout = declared_first(cast("type", cls))  # mypy does not know that a class is hashable
    try:
        return layout.parse_stream(stream), stream.tell()
    except ConstructError as error:
        raise Malformed(str(error).rpartition("\n")[2]) from None  # the first line is a path within the layout


class _First(Construct):  # type: ignore[misc]  # construct has no types
    """A construct for the fields that a class has had from the start.  It leaves the rest of the data unread."""

    def __init__(self, layout: Layout) -> None:
        super().__init__()
        self._layout = layout

    def _parse(self, stream: BytesIO, context: Any, path: str) -> Any:
        context.level = 0
        context.late = []
        return _Field(self._layout)._parse(stream, context, path)

    def _build(self, value: Any, stream: BytesIO, context: Any, path: str) -> Any:
        context.level = 0
        context.late = []
        return _Field(self._layout)._build(value, stream, context, path)


class _Whole(_First):
    """A construct for a whole encoding: the value, the fields that later levels added to it, and the end of the
    data."""

    def _parse(self, stream: BytesIO, context: Any, path: str) -> Any:
        value = super()._parse(stream, context, path)
        at = stream.tell()
        end = at + len(stream.read())
        stream.seek(at)
        while stream.tell() < end and context.late:
            now = _next_level(context)
            for each, field in now:
                object.__setattr__(each, field.name, _Field(field.kind)._parse(stream, context, path))
            _check(stream.tell() < end or _says_anything(now), "added fields that say nothing", path)
        if stream.tell() != end:
            raise StreamError(f"{end - stream.tell()} bytes too many", path=path)
        return value

    def _build(self, value: Any, stream: BytesIO, context: Any, path: str) -> Any:
        super()._build(value, stream, context, path)
        end = stream.tell()
        while context.late:
            now = _next_level(context)
            for each, field in now:
                _Field(field.kind)._build(getattr(each, field.name), stream, context, path)
            if _says_anything(now):
                end = stream.tell()
        stream.truncate(end)
        return value


def _next_level(context: Any) -> list[tuple[Any, Field]]:
    """Advance to the lowest feature level that is left, and return its added fields with their objects."""
    context.level = min(level for level, _, _ in context.late)
    now = [(each, field) for level, each, field in context.late if level == context.level]
    context.late = [late for late in context.late if late[0] != context.level]
    return now


def _says_anything(late: list[tuple[Any, Field]]) -> bool:
    return any(getattr(each, field.name) != field.default for each, field in late)


class _Field(Construct):  # type: ignore[misc]
    """A construct that parses and builds one field of the given kind."""

    def __init__(self, kind: Any) -> None:
        super().__init__()
        self._kind = kind

    def _parse(self, stream: BytesIO, context: Any, path: str) -> Any:
        match self._kind:
            case Number(code):
                return _NUMBERS[code]._parsereport(stream, context, path)
            case Raw(length):
                return bytes(stream_read(stream, length, path))
            case Absent(value):
                return value
            case Flag():
                number = Int8ub._parsereport(stream, context, path)
                _check(number <= 1, f"{number} is not a known truth value", path)
                return bool(number)
            case Bits(place, count):
                if not place:
                    context.flags = Int8ub._parsereport(stream, context, path)
                    _check(context.flags < 1 << count, f"{context.flags} is not a known set of {count} flags", path)
                return bool(context.flags >> place & 1)
            case Choice(members):
                number = Int8ub._parsereport(stream, context, path)
                _check(number in set(members), f"{number} is not a known {members.__name__}", path)
                return members(number)
            case Maybe(kind):
                is_there = _Field(Flag())._parse(stream, context, path)
                return _Field(kind)._parse(stream, context, path) if is_there else None
            case Text(limit) | Blob(limit) | Items(limit=limit):
                length = Int16ub._parsereport(stream, context, path)
                _check(length <= limit, f"{length} is above the limit of {limit}", path)
                if isinstance(self._kind, Items):
                    return tuple([_Field(self._kind.kind)._parse(stream, context, path) for _ in range(length)])
                data = bytes(stream_read(stream, length, path))
                return data if isinstance(self._kind, Blob) else _text(data, path)
        return self._parse_class(self._kind, stream, context, path)

    def _parse_class(self, layout: Layout, stream: BytesIO, context: Any, path: str) -> Any:
        level = context.level
        early = [field for field in layout.fields if field.since <= level]
        values = {field.name: _Field(field.kind)._parse(stream, context, f"{path} -> {field.name}") for field in early}
        value = layout.cls(**values)
        context.late += [(field.since, value, field) for field in layout.fields if field.since > level]
        return value

    def _build(self, value: Any, stream: BytesIO, context: Any, path: str) -> Any:
        match self._kind:
            case Number(code):
                _NUMBERS[code]._build(value, stream, context, path)
            case Raw(length):
                _check(len(value) == length, f"{len(value)} bytes where {length} belong", path)
                stream.write(value)
            case Flag():
                stream.write(b"\x01" if value else b"\x00")
            case Bits(place, count):
                context.flags = (context.flags if place else 0) | value << place
                if place + 1 == count:
                    stream.write(bytes([context.flags]))
            case Choice(members):
                _check(value in set(members), f"{value!r} is not a known {members.__name__}", path)
                stream.write(bytes([value]))
            case Maybe(kind):
                stream.write(b"\x00" if value is None else b"\x01")
                if value is not None:
                    _Field(kind)._build(value, stream, context, path)
            case Text(limit):
                data = _bytes(value, path)
                _build_length(len(data), limit, stream, context, path)
                stream.write(data)
            case Blob(limit):
                _build_length(len(value), limit, stream, context, path)
                stream.write(value)
            case Items(kind, limit):
                _build_length(len(value), limit, stream, context, path)
                for item in value:
                    _Field(kind)._build(item, stream, context, path)
            case Layout(fields=fields):
                for field in fields:
                    if field.since <= context.level:
                        _Field(field.kind)._build(getattr(value, field.name), stream, context, path)
                context.late += [(field.since, value, field) for field in fields if field.since > context.level]
        return value


def _build_length(length: int, limit: int, stream: BytesIO, context: Any, path: str) -> None:
    _check(length <= limit, f"{length} is above the limit of {limit}", path)
    Int16ub._build(length, stream, context, path)


def _check(holds: bool, message: str, path: str) -> None:
    if not holds:
        raise ValidationError(message, path=path)


def _text(data: bytes, path: str) -> str:
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError as error:
        raise ValidationError(str(error), path=path) from None


def _bytes(text: str, path: str) -> bytes:
    try:
        return text.encode("utf-8")
    except UnicodeEncodeError as error:
        raise ValidationError(str(error), path=path) from None
