"""Which rights a change lets begin anew."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.compile import Codec
from dfs.protocol.messages import NamedPolicy, Permit, Right, Rule, Statement, User
from dfs.protocol.rights.beginnings import MAX_BEGINNINGS, Beginning, Grants, advanced, beginning_of, grants_of
from dfs.protocol.values import MAX_NAME

ALL, READ = Right.ALL.value, Right.READ.value
PICTURES = NamedPolicy("p", statements=(Statement(False, ALL, ("a/*.jpg",)),))
NOT_IN = NamedPolicy("n", denied=(Permit("a/in/", READ),))
NAMES = "a/x", "a/in/x", "b/x"


def having(*rules, policies=(), admin=False):
    return grants_of(User("ann", tuple(Rule(*each) for each in rules), admin), policies)


def after(*states):
    """The beginnings after these states, which come at the stamps from 1 on."""
    found, before = (), Grants()
    for stamp, state in enumerate(states, 1):
        found, before = advanced(found, before, state, stamp), state
    return found


class BeginningTests(SynchronousTestCase):
    def test_cases(self):
        """The history of a name begins when the user last gained one of its three actions there."""
        a, everything = having(("a/", ALL)), having(("", ALL))
        for states, expected in (
            ([a, having(("a/", ALL), ("b/", ALL))], [1, 1, 2]),
            ([having(("a/in/", ALL)), everything], [2, 1, 2]),
            ([everything, having(("a/", ALL), ("b/", ALL))], [1, 1, 1]),
            ([having(("", READ)), everything], [2, 2, 2]),
            ([everything, having(("b/", ALL)), everything], [3, 3, 1]),
            ([having(("", ALL), policies=[NOT_IN]), everything], [1, 2, 1]),
            ([having(admin=True), everything], [1, 1, 1]),
            ([having(policies=[PICTURES]), having(("b/", ALL), policies=[PICTURES])], [1, 1, 2]),
            ([having(("b/", ALL), policies=[PICTURES]), everything], [2, 2, 1]),
        ):
            self.assertEqual([beginning_of(after(*states), name).history for name in NAMES], expected, states)

    def test_bound(self):
        """Rights that have ended leave nothing.  Beyond the bound, all rights begin anew."""
        self.assertEqual(len(after(*(having((f"{number}/", ALL)) for number in range(20)))), 1)
        many = having(*((f"{number}/", ALL) for number in range(MAX_BEGINNINGS + 1)))
        self.assertEqual([(each.prefix, each.history) for each in after(having(("0/", ALL)), many)], [("", 2)])

    def test_pattern_longer_than_a_name(self):
        """It matches no file, and gets no beginning, which the tables could not store."""
        statement = Statement(False, ALL, ("a/*", "b/" + "x" * MAX_NAME + "*"))
        found = after(having(policies=[NamedPolicy("long", statements=(statement,))]))
        for each in found:
            Codec(Beginning, version=1).encode(each)
        self.assertEqual([each.prefix for each in found], ["a/"])
