"""Codec: encodes and decodes an attrs class, by two functions that are generated for it at its first use.

Problem: a metadata server reads and writes some ten thousand records and messages a second, and construct takes 14 to
300 us for one.  Design: :mod:`dfs.codec.fields` tells the layout; from it Python source is written, as attrs does for
``__init__``, and compiled.  All numbers and fixed bytes between two fields of variable length are one call of
``struct``.  For ``class Lease: file_id: U64; holder: Text(255); nodes: AtMost(16) of U32`` the reader is::

    def function(data, at):
        v1, v2, = unpack(data, at); at += 10
        if v2 > 255: above(v2, 255)
        v3 = data[at:at + v2].decode(); at += v2
        v4, = unpack_(data, at); at += 2
        if v4 > 16: above(v4, 16)
        v5 = unpack_from(f">{v4}I", data, at); at += 4 * v4
        return Lease(v1, v3, v5), at

:attr:`Codec.source` shows it for any class.  Every limit is checked before anything of that size is read or made.  A
slice past the end of the data is short, but ``at`` moves on by the whole length: the next ``unpack`` fails, or the end
does not fit.

Rejected: closures, one for each kind of field (two to three times slower); construct's
``compile()`` (it drops validators, and returns short fields from a cut input).

Invariants, held by tests for every class that is stored or sent: equal to construct's reading of the same layout
(:mod:`dfs.codec.declare`); no exception but :class:`Malformed` for any input; one encoding for a value.
"""

import enum
import struct
from collections.abc import Callable, Iterator
from functools import cache, cached_property
from typing import Any, NoReturn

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
from dfs.codec.record import record


class Malformed(ValueError):
    """The bytes, or the value, do not fit the declaration of the class.  The message says why."""


class UnknownVersion(Malformed):
    """A newer release wrote these bytes: the version byte is not ours, more fields follow than we know, or an enum has
    a member that we lack.
    """


class Codec[T]:
    """Encodes and decodes one class.

    :param version: of what is stored: a byte before the fields.  Messages have none.
    :param forms: where the bytes differ from what the classes say.
    """

    def __init__(self, cls: type[T], version: int | None = None, forms: Forms | None = None) -> None:
        self.cls = cls
        self.version = version
        self.forms = forms

    @cached_property
    def layout(self) -> Layout:
        """The layout of the class's fields, as its annotations declare it."""
        return layout_of(self.cls, self.forms)

    @cached_property
    def _reader(self) -> _Reader:
        return _Reader(self.layout, self.version)

    @cached_property
    def _writer(self) -> _Writer:
        return _Writer(self.layout, self.version)

    @property
    def source(self) -> str:
        """The Python source of the generated reader and writer, for people to read."""
        return f"{self._reader.source}\n\n{self._writer.source}"

    @cached_property
    def _read(self) -> Callable[[bytes, int], tuple[T, int]]:
        function: Callable[[bytes, int], tuple[T, int]] = self._reader.compiled()
        return function

    @cached_property
    def _write(self) -> Callable[[T], bytes]:
        function: Callable[[T], bytes] = self._writer.compiled()
        return function

    def encode(self, value: T) -> bytes:
        """The bytes of a value.  Raises Malformed for a value outside the limits."""
        try:
            return self._write(value)
        except (struct.error, UnicodeEncodeError) as error:
            raise Malformed(f"{self.cls.__name__}: {error}") from None

    def decode(self, data: bytes, offset: int = 0) -> T:
        """The value that lies from ``offset`` to the end of ``data``.  Raises Malformed for anything else."""
        try:
            value, end = self._read(data, offset)
        except _UNREADABLE as error:
            raise Malformed(str(error)) from None
        if end != len(data):
            self._refuse(end - len(data))
        return value

    def decode_first(self, data: bytes) -> tuple[T, int]:
        """Decode the value that ``data`` begins with.  Returns it, and the offset at which it ends."""
        try:
            value, end = self._read(data, 0)
        except _UNREADABLE as error:
            raise Malformed(str(error)) from None
        if end > len(data):
            self._refuse(end - len(data))
        return value, end

    def _refuse(self, missing: int) -> NoReturn:
        if missing > 0:
            raise Malformed(f"{missing} bytes are missing")
        raise (Malformed if self.version is None else UnknownVersion)(f"{-missing} bytes more than are known")


_UNREADABLE = (struct.error, UnicodeDecodeError, IndexError)
"""What the compiled functions raise for bytes that are cut or no text."""


# ---- what the compiled functions call --------------------------------------------------------------


def _above(found: int, limit: int) -> NoReturn:
    raise Malformed(f"{found} bytes or items are above the limit of {limit}")


def _wrong_length(found: int, length: int) -> NoReturn:  # struct would cut or pad without a word
    raise Malformed(f"{found} bytes where {length} belong")


def _other_version(found: int, version: int) -> NoReturn:
    raise UnknownVersion(f"version {found} where {version} is known")


def _idle() -> NoReturn:
    raise Malformed("added fields that say nothing")


class _Members(dict[int, Any]):
    """A table from a stored number to its enum member.  An unknown number raises UnknownVersion."""

    def __init__(self, members: dict[int, Any], what: str) -> None:
        super().__init__(members)
        self._what = what

    def __missing__(self, key: object) -> NoReturn:
        raise UnknownVersion(f"{key!r} is not a known {self._what}")


_TRUTH = _Members({0: False, 1: True}, "truth value")


@cache
def _flags(count: int) -> _Members:
    """A table from a byte to the ``count`` booleans that are packed in it."""
    table = {byte: tuple(bool(byte >> place & 1) for place in range(count)) for byte in range(1 << count)}
    return _Members(table, f"set of {count} flags")


@cache
def _members(members: type[enum.IntEnum]) -> _Members:
    return _Members({int(member): member for member in members}, members.__name__)


# ---- writing source --------------------------------------------------------------------------------


@record
class _Late:
    """An object with fields that later levels added, whose bytes come at the end.  It has its local name, whether it
    occurs just once, and the number of the line that puts it into the list of its level.
    """

    value: str
    fields: list[Field]
    is_single: bool
    line: int


class _Source:
    """The source of a function that is being generated: its lines, and the names that they use.

    Fields of fixed length gather in ``_run`` and become one call of struct at the next :meth:`flush`.
    """

    head: str

    def __init__(self, layout: Layout) -> None:
        self._begin: list[str] = []
        self._lines: list[str] = []
        self._depth = 1
        self._names: dict[str, Any] = {
            "above": _above,
            "wrong_length": _wrong_length,
            "other_version": _other_version,
            "idle": _idle,
            "truth": _TRUTH,
        }
        self._count = 0
        self._run: list[tuple[str, str]] = []  # letter of struct, local name or expression
        self._late: dict[int, list[_Late]] = {}  # by level
        self._level = 0
        self._flags = ""  # what reads, or makes, the byte of the flags that are being gone through
        self._name = layout.cls.__name__

    @property
    def source(self) -> str:
        return "\n".join([self.head, *self._begin, *filter(None, self._lines)])

    def compiled(self) -> Any:
        """Compile the generated source, and return the function."""
        code = compile(self.source, f"<{type(self).__name__.strip('_').lower()} of {self._name}>", "exec")
        exec(code, self._names)  # noqa: S102  # of the text above, to which no input comes
        return self._names["function"]

    def line(self, text: str) -> None:
        self._lines.append("    " * self._depth + text)

    def fresh(self) -> str:
        """A local name that is not used yet."""
        self._count += 1
        return f"v{self._count}"

    def constant(self, name: str, value: Any) -> str:
        """Make a value available to the generated code, and return the name that it has there."""
        while self._names.setdefault(name, value) is not value:
            name += "_"
        return name

    def layout(self) -> struct.Struct:
        """One struct for all the fields of fixed length that have gathered since the last flush."""
        return struct.Struct(">" + "".join(code for code, _ in self._run))

    def late(self, fields: list[Field], value: str) -> None:
        """Remember an object whose later fields come at the end."""
        for level in sorted({field.since for field in fields}):
            of_level = self._late.setdefault(level, [])
            late = _Late(value, [field for field in fields if field.since == level], self._depth == 1, len(self._lines))
            self.line(f"late{level}.append(({value}, {len(of_level)}))")
            of_level.append(late)

    def late_fields(self) -> Iterator[tuple[str, Field]]:
        """Generate the loop over the objects of the lowest level that is left.  Yields each object's local name with
        each of its added fields, so that the caller generates what is done with it.
        """
        level = self._level = min(self._late)
        of_level = self._late.pop(level)
        self.line("says = False")
        if all(late.is_single for late in of_level):
            for late in of_level:
                self._lines[late.line] = ""  # nobody looks at the list
                yield from self._with_each(late.value, late.fields)
            return
        self._begin.append(f"    late{level} = []")
        self.line(f"for each, which in late{level}:")
        self._depth += 1
        for number, late in enumerate(of_level):
            self.line(f"if which == {number}:")
            self._depth += 1
            yield from self._with_each("each", late.fields)
            self._depth -= 1
        self._depth -= 1

    def _with_each(self, value: str, fields: list[Field]) -> Iterator[tuple[str, Field]]:
        for field in fields:
            yield value, field
            self.line(f"says |= {self.differs(value, field)}")

    def differs(self, value: str, field: Field) -> str:
        """Source of an expression that is true if this field of an object does not have its default."""
        if field.default is None:  # ``!=`` would call a method of the value
            return f"{value}.{field.name} is not None"
        return f"{value}.{field.name} != {self.constant('default', field.default)}"

    def split(self, layout: Layout) -> tuple[list[Field], list[Field]]:
        """Split a class's fields into those that are written in place, and those that come at the end."""
        early = [field for field in layout.fields if field.since <= self._level]
        return early, [field for field in layout.fields if field.since > self._level]


class _Reader(_Source):
    """Generates the decoder ``function(data, at)``, which returns the value and the offset at which it ends."""

    head = "def function(data, at):"

    def __init__(self, layout: Layout, version: int | None) -> None:
        super().__init__(layout)
        self._names["unpack_from"] = struct.unpack_from
        self._assignable: set[int] = set()  # the ids of added fields whose classes are not frozen
        if version is not None:
            self.line(f"if data[at] != {version}: other_version(data[at], {version})")
            self._run.append(("x", ""))  # passes over it
        value = self.record(layout)
        self.flush()
        if self._late:
            self.line(f"value = {value}")
            value = "value"
            self.rest()
        self.line(f"return {value}, at")

    def flush(self) -> None:
        if self._run:
            layout = self.layout()
            names = "".join(f"{name}, " for _, name in self._run if name)
            unpack = f"{names}= {self.constant('unpack', layout.unpack_from)}(data, at); " if names else ""
            self.line(f"{unpack}at += {layout.size}")
            self._run = []

    def fixed(self, code: str) -> str:
        name = self.fresh()
        self._run.append((code, name))
        return name

    def read(self, kind: Any) -> str:
        """Generate the lines that read one field.  Returns the expression that is its value after the next flush."""
        match kind:
            case Number(code):
                return self.fixed(code)
            case Raw(length):
                return self.fixed(f"{length}s")
            case Flag():
                return f"truth[{self.fixed('B')}]"
            case Bits(place, count):
                if not place:
                    self._flags = f"{self.constant(f'flags{count}', _flags(count))}[{self.fixed('B')}]"
                return f"{self._flags}[{place}]"
            case Choice(members):
                return f"{self.constant(members.__name__, _members(members))}[{self.fixed('B')}]"
            case Absent(value):
                return self.constant("absent", value)
            case Text(limit) | Blob(limit):
                size = self.length(limit)
                name = self.fresh()
                text = ".decode()" if isinstance(kind, Text) else ""
                self.line(f"{name} = data[at:at + {size}]{text}; at += {size}")
                return name
            case Maybe():
                return self.maybe(kind)
            case Items():
                return self.items(kind)
        return self.record(kind)

    def length(self, limit: int) -> str:
        """Generate the lines that read a length or a count and check it.  Returns its local name."""
        name = self.fixed("H")
        self.flush()
        self.line(f"if {name} > {limit}: above({name}, {limit})")
        return name

    def record(self, layout: Layout) -> str:
        early, late = self.split(layout)
        values = [self.read(field.kind) for field in early]
        if late:
            self.flush()
        if [*early, *late] != list(layout.fields):  # an added field stands before others, of a class that inherits it
            values = [f"{field.name.lstrip('_')}={value}" for field, value in zip(early, values, strict=True)]
        value = f"{self.constant(layout.cls.__name__, layout.cls)}({', '.join(values)})"
        if not late:
            return value
        name = self.fresh()
        self.line(f"{name} = {value}")
        self.late(late, name)
        if not any("__setattr__" in vars(each) for each in layout.cls.__mro__[:-1]):
            self._assignable.update(map(id, late))
        return name

    def maybe(self, kind: Maybe) -> str:
        present = self.read(Flag())
        name = self.fresh()
        self.flush()
        self.line(f"{name} = None")
        self.line(f"if {present}:")
        self._depth += 1
        value = self.read(kind.kind)
        self.flush()
        self.line(f"{name} = {value}")
        self._depth -= 1
        return name

    def items(self, kind: Items) -> str:
        count = self.length(kind.limit)
        name = self.fresh()
        if isinstance(kind.kind, Number):
            size = struct.calcsize(">" + kind.kind.code)
            self.line(f'{name} = unpack_from(f">{{{count}}}{kind.kind.code}", data, at); at += {size} * {count}')
            return name
        lines = len(self._lines)
        self._depth += 1
        value = self.read(kind.kind)
        if len(self._lines) == lines and self._run:  # all of fixed length: one loop in C
            layout = self.layout()
            iterate = self.constant("iterate", layout.iter_unpack)
            names = ", ".join(each for _, each in self._run)
            self._depth -= 1
            self.line(f"end = at + {layout.size} * {count}")
            self.line(f"{name} = tuple([{value} for {names}, in {iterate}(data[at:end])]); at = end")
            self._run = []
            return name
        self.flush()
        self.line(f"{name}.append({value})")
        self._depth -= 1
        self._lines[lines:lines] = [
            "    " * self._depth + f"{name} = []",
            "    " * self._depth + f"for _ in range({count}):",
        ]
        return f"tuple({name})"

    def rest(self) -> None:
        """Generate the lines that read the fields that later levels added, level by level, as far as the data goes."""
        self._names["fill"] = object.__setattr__
        while self._late:
            self.line("if at < len(data):")
            self._depth += 1
            for each, field in self.late_fields():
                value = self.read(field.kind)
                self.flush()
                if id(field) in self._assignable:  # ten times as quick
                    self.line(f"{each}.{field.name} = {value}")
                else:
                    self.line(f"fill({each}, {field.name!r}, {value})")
        self._depth = 2
        self.line("if not says: idle()")
        self._depth = 1


class _Writer(_Source):
    """Generates the encoder ``function(value)``, which returns the bytes."""

    head = "def function(value):"

    def __init__(self, layout: Layout, version: int | None) -> None:
        super().__init__(layout)
        self._names["pack"] = struct.pack
        if version is not None:
            self._run.append(("B", str(version)))
        self.record(layout, "value")
        if not self._lines and self._run:  # all of fixed length
            self.line(f"return {self.packed()}")
            return
        self.flush()
        if self._late:
            self.rest()
        self._begin += ["    out = []", "    put = out.append"]
        self.line('return b"".join(out)')

    def packed(self) -> str:
        pack = self.constant("pack_run", self.layout().pack)
        values = ", ".join(value for _, value in self._run)
        self._run = []
        return f"{pack}({values})"

    def flush(self) -> None:
        if self._run:
            self.line(f"put({self.packed()})")

    def write(self, kind: Any, value: str) -> None:
        """Generate the lines that write one field.  ``value`` is the source of an expression that gives it."""
        match kind:
            case Number(code):
                self._run.append((code, value))
            case Raw(length):
                name = self.local(value)
                self.line(f"if len({name}) != {length}: wrong_length(len({name}), {length})")
                self._run.append((f"{length}s", name))
            case Flag():
                self._run.append(("?", value))
            case Bits(place, count):
                self._flags = f"{self._flags} | {value} << {place}" if place else value
                if place + 1 == count:
                    self._run.append(("B", self._flags))
            case Choice(members):
                self._run.append(("B", f"{self.constant(members.__name__, _members(members))}[{value}]"))
            case Absent():
                pass
            case Text(limit) | Blob(limit):
                name = self.local(value if isinstance(kind, Blob) else f"{value}.encode()")
                self.length(name, limit)
                self.flush()
                self.line(f"put({name})")
            case Maybe(inner):
                name = self.local(value)
                self._run.append(("?", f"{name} is not None"))
                self.flush()
                self.line(f"if {name} is not None:")
                self.block(inner, name)
            case Items():
                self.items(kind, self.local(value))
            case Layout():
                self.record(kind, value if value.isidentifier() else self.local(value))

    def local(self, value: str) -> str:
        name = self.fresh()
        self.line(f"{name} = {value}")
        return name

    def length(self, name: str, limit: int) -> str:
        length = self.fresh()
        self.line(f"if ({length} := len({name})) > {limit}: above({length}, {limit})")
        self._run.append(("H", length))
        return length

    def record(self, layout: Layout, value: str) -> None:
        early, late = self.split(layout)
        for field in early:
            self.write(field.kind, f"{value}.{field.name}")
        if late:
            self.late(late, value)

    def block(self, kind: Any, value: str) -> None:
        self._depth += 1
        lines = len(self._lines)
        self.write(kind, value)
        self.flush()
        if len(self._lines) == lines:  # a class without fields
            self.line("pass")
        self._depth -= 1

    def items(self, kind: Items, name: str) -> None:
        length = self.length(name, kind.limit)
        self.flush()
        if isinstance(kind.kind, Number):
            self.line(f'put(pack(f">{{{length}}}{kind.kind.code}", *{name}))')
            return
        each = self.fresh()
        self.line(f"for {each} in {name}:")
        self.block(kind.kind, each)

    def rest(self) -> None:
        """Generate the lines that write the fields that later levels added, up to the last level in which a field does
        not have its default.
        """
        late = [each for of_level in self._late.values() for each in of_level]
        if all(each.is_single for each in late):  # a quick look whether there is anything to say
            self.line(f"if {' or '.join(self.differs(each.value, field) for each in late for field in each.fields)}:")
            self._depth += 1
        self.line("keep = len(out)")
        while self._late:
            for value, field in self.late_fields():
                self.write(field.kind, f"{value}.{field.name}")
                self.flush()
            self.line("if says: keep = len(out)")
        self.line("del out[keep:]")
        self._depth = 1
