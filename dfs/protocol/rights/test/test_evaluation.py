"""The judge beside a plain model of IAM."""

import re
from itertools import product

from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Action, Condition, Facts, Layer, Statement, User
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.rights import GET, LIST, PUT, Below, Listing, Tagged, Throughout
from dfs.protocol.patterns import Pattern, escaped
from dfs.protocol.rights.conditions import ADDRESS, DELIMITER, PREFIX, SECURE, TAG, TIME, Test, values_of
from dfs.protocol.rights.evaluation import Principal, Rules
from dfs.protocol.rights.statements import as_permits, check_limits
from dfs.test.marks import slow
from dfs.test.properties import given, settings

seeded = settings(max_examples=300)
PATTERNS = ["*", "a/", "a/*", "a/d/*", "a/d*", "a/*.jpg", "a/d/x", "a/?/*", "*b/*", "b*", "b/", "*/d/*", "ab/"]
NAMES = ["a/x", "a/d/x", "a/d/y.jpg", "a/dd", "a/e/z", "ab/x", "ab/d/x", "b/d/x", "b/y.jpg"]
PREFIXES = ["", "a", "a/", "a/d", "a/d/", "a/e/", "ab/", "b/", "b/d/"]
OFFICE = Condition("IpAddress", ADDRESS, ("10.0.0.0/8",))
CONDITIONS = {
    (): lambda address, tags, prefix, delimiter: True,
    (OFFICE,): lambda address, tags, prefix, delimiter: address.startswith("10."),
    (Condition("StringNotEquals", f"{TAG}k", ("v",)),): lambda address, tags, prefix, delimiter: tags != (("k", "v"),),
    (Condition("StringLike", PREFIX, ("d/*",)),): lambda address, tags, prefix, delimiter: (prefix or "")[:2] == "d/",
    (Condition("StringNotLike", PREFIX, ("d*",)),): lambda address, tags, prefix, delimiter: (prefix or "")[:1] != "d",
    (Condition("StringEquals", DELIMITER, ("/",)),): lambda address, tags, prefix, delimiter: delimiter == "/",
}
STATEMENTS = st.lists(
    st.builds(
        Statement,
        st.sampled_from([False, False, True]),
        st.sampled_from([GET, PUT, LIST, GET | PUT | LIST]),
        st.lists(st.sampled_from(PATTERNS), min_size=1, max_size=2).map(tuple),
        st.sampled_from([False] * 5 + [True]),
        st.sampled_from([(), (), *CONDITIONS]),
    ),
    min_size=1,
    max_size=4,
)
LAYERS = st.lists(STATEMENTS, min_size=1, max_size=2)
ADDRESSES = st.sampled_from(["10.1.2.3", "192.0.2.1"])


def matches(pattern, name):
    return bool(re.fullmatch(re.escape(pattern).replace(r"\*", ".*").replace(r"\?", "."), name))


def model(layers, action, name, address, tags=(), prefix=None, delimiter=None):
    def effects(statements):
        return {
            each.denies
            for each in statements
            if each.actions & action
            and any(matches(pattern, name) for pattern in each.patterns) != each.is_negated
            and CONDITIONS[each.conditions](address, tags, prefix, delimiter)
        }

    return all(effects(statements) == {False} for statements in layers)


def principal(layers, address="10.1.2.3"):
    rules = [Rules(Layer("ann", tuple(statements))) for statements in layers]
    return Principal(User("ann"), rules).in_request(address and Facts(address), 0)


class PatternTests(SynchronousTestCase):
    @slow
    @seeded
    @given(st.text("ab*?", max_size=7), st.text("ab\n", max_size=7), st.text("ab", max_size=3))
    def test_as_a_regular_expression(self, text, name, rest):
        """It matches the same names, and what it says of a prefix holds for the names below."""
        pattern, regex = Pattern(text), re.compile(text.replace("?", ".").replace("*", ".*"), re.DOTALL)
        self.assertEqual(pattern.matches(name), bool(regex.fullmatch(name)))
        self.assertLessEqual(pattern.covers(name), pattern.matches(name + rest))
        self.assertLessEqual(pattern.matches(name + rest), pattern.touches(name))

    @seeded
    @given(st.text("a*?${}", max_size=8))
    def test_escaped(self, text):
        """A released prefix may hold any character."""
        pattern = Pattern(escaped(text))
        self.assertEqual((pattern.is_literal, pattern.beginning), (True, text))

    def test_no_backtracking(self):
        """A regular expression would never finish this."""
        self.assertFalse(Pattern("*a" * 400 + "*b*").matches("a" * 1000))

    def test_limits(self):
        """What would make the judge slow is refused."""
        for patterns in ["a/*"] * 129, ["a" * 1000] * 9, ["*" + "a" * 256 + "?*"]:
            self.assertRaises(BadRequest, check_limits, [Statement(False, GET, tuple(patterns))])


class JudgeTests(SynchronousTestCase):
    @slow
    @seeded
    @given(LAYERS, ADDRESSES)
    def test_objects(self, layers, address):
        """It answers as IAM does.  Where it lacks a fact, it allows only what every value would."""
        known, blind = principal(layers, address), principal(layers, None)
        for action, name, tags in product((GET, PUT), NAMES, ((), (("k", "v"),))):
            expected = model(layers, action, name, address, tags)
            self.assertEqual(known.allows(action, Tagged(name, tags)), expected)
            self.assertLessEqual(blind.allows(action, name), expected)
            for prefix in (each for each in PREFIXES if name.startswith(each)):
                self.assertLessEqual(known.allows(action, Throughout(prefix)), expected)
                self.assertLessEqual(expected, known.allows(action, Below(prefix)))

    @slow
    @seeded
    @given(LAYERS, ADDRESSES)
    def test_listings(self, layers, address):
        """What IAM lets a user list is not refused, and no listing shows a name that IAM lets no listing show."""

        def is_allowed(prefix, delimiter=""):
            folder = top_folder(prefix)
            return bool(folder) and model(layers, LIST, folder, address, (), prefix[len(folder) :], delimiter)

        user = principal(layers, address)
        for prefix, delimiter in product(PREFIXES, ("", "/")):
            visible = user.listing(LIST, Listing(prefix, delimiter))
            if is_allowed(prefix, delimiter):
                self.assertEqual(visible.shown, (prefix,))
                continue
            for name in (each for each in NAMES if each.startswith(prefix) and visible.has(each)):
                self.assertTrue(any(is_allowed(name[:length]) for length in range(len(name) + 1)), name)

    @slow
    @seeded
    @given(STATEMENTS, ADDRESSES)
    def test_permits(self, statements, address):
        """Those for older gateways allow no more than the statements."""
        allowed, denied, _ = as_permits(statements)
        older = User("ann", allowed=allowed, denied=denied)
        for action, name in product((GET, PUT), NAMES):
            self.assertLessEqual(bool(older.actions(name) & action), model([statements], action, name, address))

    def test_past(self):
        """Getting, putting and deleting together give the past, unless it is denied."""
        usual, past = Statement(False, GET | PUT | Action.DELETE.value, ("a/*",)), Action.HISTORY.value
        for denied, expected in (LIST, True), (PUT, False), (past, False):
            self.assertEqual(principal([[usual, Statement(True, denied, ("*",))]]).allows(past, "a/x"), expected)

    def test_mapped_addresses(self):
        """An IPv4 client is the same in both of its forms, in the request and in the policy."""
        for client in ("192.0.2.1", "::ffff:192.0.2.1"):
            values = values_of(Facts(client, True), "ann", 0)
            for wanted, expected in ("192.0.2.0/24", True), ("::ffff:192.0.2.0/120", True), ("::ffff:192.0.2.2", False):
                self.assertEqual(Test(Condition("IpAddress", ADDRESS, (wanted,))).holds(values), expected, wanted)

    def test_operators(self):
        """A negated one holds for an absent key, and a value that cannot be compared is not known."""
        values = values_of(Facts("2001:db8::1", True), "ann", 1_800_000_000_000) | {f"{TAG}n": "7", f"{TAG}s": "x"}
        for operator, key, wanted, expected in (
            ("IpAddress", ADDRESS, "2001:db8::/32", True),
            ("NotIpAddress", ADDRESS, "10.0.0.0/8", True),
            ("Bool", SECURE, "False", False),
            ("DateLessThan", TIME, "2027-01-15T08:00:01Z", True),
            ("DateGreaterThan", TIME, "2027-01-15T09:00:00+01:00", False),
            ("NumericGreaterThanEquals", f"{TAG}n", "7", True),
            ("NumericLessThan", f"{TAG}s", "7", None),
            ("StringNotEqualsIgnoreCase", "aws:username", "ANN", False),
            ("StringEquals", "aws:Referer", "", True),
            ("StringLike", PREFIX, "*", False),
            ("StringNotLike", PREFIX, "*", True),
            ("Null", "aws:Referer", "true", True),
            ("Null", f"{TAG}n", "true", False),
        ):
            self.assertIs(Test(Condition(operator, key, (wanted,))).holds(values), expected, (operator, key))
