"""Compiled codecs of classes that are made up here; those that are stored and sent have their own golden tests."""

import enum
from typing import Annotated, Any, NewType

from attrs import frozen
from construct import ConstructError
from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.compile import Codec, Malformed, UnknownVersion
from dfs.codec.declare import declared
from dfs.codec.fields import U8, U16, U32, U64, Absent, AtMost, Bit, Blob, Bytes16, Since, Text
from dfs.codec.test.values import values
from dfs.test.marks import slow
from dfs.test.properties import given, settings

Number = NewType("Number", U64)
Name = Annotated[str, Text(8)]


class Colour(enum.IntEnum):
    RED = 1
    GREEN = 3


@frozen
class Point:
    x: U16
    colour: Colour
    seen: bool


@frozen
class Everything:
    number: Number
    key: Bytes16
    name: Name
    bytes: Annotated[bytes, Blob(4)]
    maybe: Point | None
    points: Annotated[tuple[Point, ...], AtMost(3)]
    names: Annotated[tuple[Name, ...], AtMost(3)]
    lists: Annotated[tuple[Annotated[tuple[U32, ...], AtMost(2)], ...], AtMost(2)]
    last: U8
    low: Bit
    high: Bit


@frozen
class File:
    """Version 1."""

    name: Name
    size: U64


@frozen
class Page:
    files: Annotated[tuple[File, ...], AtMost(3)]
    total: U8


@frozen
class Owner:
    """Came with level 3, and grew."""

    name: Name
    group: Annotated[Name, Since(5)] = ""


@frozen
class NewFile:
    """File, some versions later."""

    name: Name
    size: U64
    mode: Annotated[U16, Since(2)] = 7
    owner: Annotated[Owner | None, Since(3)] = None
    comment: Annotated[Name, Since(5)] = ""


@frozen
class DatedFile(NewFile):
    """A field that was there from the beginning, after those that the other class got."""

    written: U8 = 0


@frozen
class NewPage:
    files: Annotated[tuple[NewFile, ...], AtMost(3)]
    total: U8
    token: Annotated[Name, Since(3)] = ""


def example() -> Everything:
    point = Point(258, Colour.GREEN, True)
    return Everything(Number(1), b"k" * 16, "näme", b"\0\1", point, (point,), ("a", ""), ((1, 2), ()), 255, False, True)


class CodecTests(SynchronousTestCase):
    def test_bytes(self) -> None:
        """Each kind of field has the bytes that dfs.codec.fields tells."""
        expected = (
            "0000000000000001" + "6b" * 16 + "00056ec3a46d65" + "00020001" + "01" + "01020301" + "0001" + "01020301"
            "0002" + "000161" + "0000" + "0002" + "00020000000100000002" + "0000" + "ff" + "02"
        )
        self.assertEqual(Codec(Everything).encode(example()).hex(), expected)
        self.assertEqual(Codec(Everything).decode(bytes.fromhex(expected)), example())

    @slow
    def test_equal_to_the_declaration(self) -> None:
        """Any value has the same bytes by construct, and comes back by both; so with fields that were added."""
        for cls in (Everything, NewFile, DatedFile, NewPage):
            self.check_values(cls)

    def check_values(self, cls: type[Any]) -> None:
        codec, layout = Codec(cls), declared(cls)

        @settings(max_examples=200)
        @given(values(codec.layout))
        def check(value: Any) -> None:
            data = codec.encode(value)
            self.assertEqual(layout.build(value), data)
            self.assertEqual(codec.decode(data), value)
            self.assertEqual(layout.parse(data), value)

        check()

    def test_damage(self) -> None:
        """Bytes that are cut, or too many, are Malformed; with a flipped bit they are that, or the bytes of another
        value, as construct reads it (S43)."""
        for value in (example(), NewPage((NewFile("a", 1, 7, Owner("me", "us")),), 1, "x")):
            codec, layout = Codec(type(value)), declared(type(value))
            data = codec.encode(value)
            for bad in [data + b"\0", *(data[:length] for length in range(len(data)))]:
                self.assertEqual(self.read(codec, bad), self.parse(layout, bad))
            for bit in range(8 * len(data)):
                bad = bytearray(data)
                bad[bit // 8] ^= 1 << bit % 8
                found = self.read(codec, bytes(bad))
                self.assertEqual(found, self.parse(layout, bytes(bad)))
                if found is not None:
                    self.assertEqual(codec.encode(found), bytes(bad))
        codec = Codec(Everything)
        for length in range(len(codec.encode(example()))):
            self.assertRaises(Malformed, codec.decode, codec.encode(example())[:length])

    def read(self, codec: Codec[Any], data: bytes) -> Any:
        try:
            return codec.decode(data)
        except Malformed:
            return None

    def parse(self, layout: Any, data: bytes) -> Any:
        try:
            return layout.parse(data)
        except ConstructError:
            return None

    def test_limits(self) -> None:
        """What is above a limit, or no number, text or member of its field, is refused in both directions."""
        good = example()
        for name, value in {
            "number": -1,
            "key": b"short",
            "name": "x" * 9,
            "bytes": b"12345",
            "names": ("",) * 4,
            "lists": ((1, 2, 3),),
            "last": 256,
            "maybe": Point(1, 2, True),
        }.items():
            fields = {field: getattr(good, field) for field in Everything.__annotations__}
            self.assertRaises(Malformed, Codec(Everything).encode, Everything(**fields | {name: value}))
        self.assertRaises(Malformed, Codec(File).encode, File("\ud800", 1))
        self.assertRaises(Malformed, Codec(File).decode, b"\0\1\xff" + bytes(8))
        error = self.assertRaises(Malformed, Codec(Page).decode, b"\xff\xff")
        self.assertIn("limit", str(error))

    def test_version(self) -> None:
        """What is stored begins with its version; another one, and a new member of an enum, are named so (S39)."""
        codec = Codec(File, 1)
        self.assertEqual(codec.encode(File("a", 2)).hex(), "01" + "000161" + "0000000000000002")
        self.assertEqual(codec.decode(b"at 3" + codec.encode(File("a", 2)), 4), File("a", 2))
        self.assertRaises(UnknownVersion, codec.decode, b"\2" + codec.encode(File("a", 2))[1:])
        self.assertRaises(Malformed, codec.decode, b"")
        self.assertRaises(UnknownVersion, Codec(Point).decode, b"\0\1\2\0")

    def test_forms(self) -> None:
        """A class can have other bytes in one place: a shorter number, or a field that is not written."""
        codec = Codec(Page, forms={File: {"size": U8, "name": Absent("none")}})
        self.assertEqual(codec.encode(Page((File("a", 2),), 9)), b"\0\1\2\x09")
        self.assertEqual(codec.decode(b"\0\1\2\x09"), Page((File("none", 2),), 9))


class AddedFieldTests(SynchronousTestCase):
    """Fields that a later version adds, wherever the class stands."""

    def test_bytes_of_before(self) -> None:
        """What an older version wrote is read with the defaults, also of a class in a list."""
        self.assertEqual(Codec(NewFile).decode(Codec(File).encode(File("a", 1))), NewFile("a", 1))
        page = Codec(Page).encode(Page((File("a", 1), File("b", 2)), 9))
        self.assertEqual(Codec(NewPage).decode(page), NewPage((NewFile("a", 1), NewFile("b", 2)), 9))

    def test_older_reader(self) -> None:
        """An older version reads what says nothing new, and refuses the rest instead of dropping it."""
        said = Codec(NewPage).encode(NewPage((NewFile("a", 1),), 9))
        self.assertEqual(Codec(Page).decode(said), Page((File("a", 1),), 9))
        said = Codec(NewPage).encode(NewPage((NewFile("a", 1, 6),), 9))
        self.assertRaises(Malformed, Codec(Page).decode, said)

    def test_order(self) -> None:
        """Added fields follow all others, level by level, up to the last level that says anything."""
        files = (NewFile("a", 1, 6), NewFile("b", 2))
        before = Codec(NewPage).encode(NewPage((NewFile("a", 1), NewFile("b", 2)), 9))
        self.assertEqual(Codec(NewPage).encode(NewPage(files, 9)), before + b"\0\6\0\7")
        self.assertEqual(Codec(NewPage).encode(NewPage(files, 9, "t")), before + b"\0\6\0\7" + b"\0\0" + b"\0\1t")

    def test_one_encoding(self) -> None:
        """Added fields that say nothing are left out, and refused where they are written."""
        data = Codec(NewFile).encode(NewFile("a", 1))
        self.assertRaises(Malformed, Codec(NewFile).decode, data + b"\0\7")
        self.assertEqual(Codec(NewFile).decode(data + b"\0\6"), NewFile("a", 1, 6))
