"""Records are values, as attrs' own frozen classes are."""

import copy
import pickle

import attrs
from attrs import frozen
from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.record import evolve, record


@record
class Point:
    x: int
    y: tuple[int, ...] = ()


@record
class Other:
    x: int
    y: tuple[int, ...] = ()


@frozen
class Plain:
    x: int
    y: tuple[int, ...] = ()


@record
class Early:
    later: Late | None = None


class Late:
    pass


class RecordTests(SynchronousTestCase):
    def test_forward_reference(self) -> None:
        """A field may name a class that is defined further down."""
        late = Late()
        self.assertIs(Early(late).later, late)

    def test_as_attrs(self) -> None:
        """They compare by class and fields, show their fields, can be keys, evolved and copied."""
        one = Point(1, (2,))
        self.assertEqual(one, Point(1, (2,)))
        self.assertEqual(len({one, Point(1, (2,)), Point(2)}), 2)
        self.assertNotEqual(one, Point(1))
        self.assertNotEqual(one, Other(1, (2,)))
        self.assertEqual(repr(one), repr(Plain(1, (2,))).replace("Plain", "Point"))
        self.assertEqual(attrs.evolve(one, x=3), Point(3, (2,)))
        self.assertEqual(copy.deepcopy(one), one)
        self.assertEqual(pickle.loads(pickle.dumps(one)), one)  # noqa: S301 - our own bytes

    def test_hidden_field(self) -> None:
        """A field with ``repr=False`` is not shown, also where it is inherited.  Secrets are declared so."""

        @record
        class Key:
            name: str
            secret: str = attrs.field(repr=False)

        @record
        class NumberedKey(Key):
            number: int

        self.assertEqual(repr(Key("a", "hidden")), "Key(name='a')")
        self.assertEqual(repr(NumberedKey("a", "hidden", 1)), "NumberedKey(name='a', number=1)")

    def test_evolve(self) -> None:
        """evolve gives what that of attrs gives, also with one field or inherited ones, and leaves the original."""

        @record
        class Single:
            x: int

        @record
        class Derived(Single):
            y: tuple[int, ...] = ()

        one = Point(1, (2,))
        self.assertEqual(evolve(one, y=(3,)), Point(1, (3,)))
        self.assertEqual(evolve(one, y=(), x=4), Point(4))
        self.assertEqual(one, Point(1, (2,)))
        self.assertEqual(evolve(Plain(1, (2,)), x=3), Plain(3, (2,)))
        self.assertEqual(evolve(Single(1), x=2), Single(2))
        self.assertEqual(evolve(Derived(1, (2,)), x=3), Derived(3, (2,)))

    def test_completed_at_first_use(self) -> None:
        """attrs works on a record when it is first used, also through a subclass, and instances have only slots."""

        @record
        class Base:
            x: int

        @record
        class Derived(Base):
            y: int = 2

        self.assertFalse(callable(vars(Base)["__init__"]))
        self.assertEqual(attrs.asdict(Derived(1)), {"x": 1, "y": 2})
        self.assertEqual([field.name for field in attrs.fields(Base)], ["x"])
        self.assertNotEqual(Derived(1), Derived(2))
        self.assertRaises(AttributeError, setattr, Derived(1), "z", 3)
