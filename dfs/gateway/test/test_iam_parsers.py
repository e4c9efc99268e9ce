"""Policies, the bodies of admin calls and exports of users, as bytes."""

from fnmatch import fnmatchcase
from itertools import product

from attrs import evolve
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.iam.document import ARN
from dfs.client.iam.policies import exact_policy, nearest_policy, policy_text
from dfs.client.iam.public import nearest_public
from dfs.client.importing.iam_export import MAX_MEMBER, read_export
from dfs.gateway.minio.sealing import FRAGMENT, HEAD, TAG, Seal
from dfs.gateway.test import fuzz_iam
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.test_parsers import EDITS, seeded
from dfs.metaserver.access.body_keys import derive
from dfs.metaserver.tables.principals import narrowed, with_policies
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import BUILT_IN, Action, Facts, Layer, Public, User
from dfs.protocol.rights.actions import NAMES
from dfs.protocol.rights.evaluation import Principal, Rules
from dfs.protocol.rights.statements import of_public
from dfs.test.marks import slow
from dfs.test.properties import given, settings

FROM_MC = bytes.fromhex(
    "a6eaecb171ad7197b9c64e656976c91832c493da1507e7c77699df60f3f6e09800ee14546cf9c9d34662aa4d951e65646483c0853c0e2785"
    "46596f50ac45fcab8438a075d8df43b76b216a5a7699ead8f4cc3e14dd9dc59b560312a7b43a5fdbed89b088bb"
)
AT_HOME = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
HOME = Facts("10.0.0.1")
ODD = {"StringEquals": {"s3:x-amz-acl": "private"}}
PATTERNS = [
    "*",
    "*/*",
    "b*",
    "box",
    "box/*",
    "box/a",
    "box/a*",
    "box/a/*",
    "box/*/b",
    "*/a/*",
    "bo?/*",
    "*b",
    "box/${aws:username}/*",
    "box2/*",
    "box/${jwt:sub}/*",
]
STATEMENTS = st.lists(
    st.builds(
        statement,
        st.sampled_from(["*", "Get*", "GetObject PutObject", "DeleteObject", "*Bucket", "ListBucket"]),
        st.sampled_from(PATTERNS),
        effect=st.sampled_from(["Allow", "Allow", "Deny"]),
        Condition=st.sampled_from([{}, {}, {}, AT_HOME, ODD]),
    ),
    min_size=1,
    max_size=3,
)
REQUESTS = [
    *product((Action.GET, Action.PUT, Action.DELETE), ["box/a", "box/ab", "box/a/b", "box/ann/c", "box2/a/b", "cab/c"]),
    *product((Action.LIST, Action.DELETE_BUCKET), ("box/", "box2/", "cab/")),
]


def always_allows(statements, action, name):
    """By the rules of IAM, at home, and whatever the keys and variables are that dfs lacks."""
    effects = set()
    for each in statements:
        pattern = each["Resource"][0].removeprefix(ARN).replace("${aws:username}", "ann")
        pattern = pattern.replace("${jwt:sub}", "*" if each["Effect"] == "Deny" else "nobody")
        if fnmatchcase(name, pattern) or name == f"{pattern}/":
            if any(fnmatchcase(f"s3:{NAMES[action]}", word) for word in each["Action"]):
                effects |= {each["Effect"]} - ({"Allow"} if each["Condition"] == ODD else set())
    return effects == {"Allow"}


class IamParserTests(SynchronousTestCase):
    @slow
    @settings(seeded, max_examples=250)
    @given(st.sampled_from([(check, seed) for check, seeds in fuzz_iam.TARGETS.values() for seed in seeds]), EDITS)
    def test_damaged(self, target, edits):
        """Valid inputs with bytes cut out or put in are read or refused."""
        check, data = target
        for at, length, new in edits:
            at = 3 * at % (len(data) + 1)
            data = data[:at] + new + data[at + length :]
        check(data)

    @slow
    @settings(seeded, max_examples=200)
    @given(STATEMENTS, STATEMENTS)
    def test_never_wider(self, first, second):
        """Attached together, narrowed or public, policies allow no more than IAM; and the same if they have no gap."""
        (one, lost), (other, also_lost) = (nearest_policy("p", policy(*each).encode()) for each in (first, second))
        both, key = with_policies(User("ann"), [one, other]), narrowed(with_policies(User("ann"), [one]), other, "key")
        public, _ = nearest_public(policy(*(each | {"Principal": "*"} for each in first)).encode(), "box")
        buckets = {"box/": Rules(Layer("", tuple(of_public(Public(public), "box/"))))}
        guest = Principal(User("guest")).in_buckets(buckets, HOME, 0)
        both, key = both.in_request(HOME, 0), key.in_request(HOME, 0)
        compare = self.assertLessEqual if lost or also_lost else self.assertEqual
        for action, name in REQUESTS:
            alone = [always_allows(each, action, name) for each in (first, second)]
            compare(both.allows(action.value, name), always_allows(first + second, action, name))
            compare(key.allows(action.value, name), all(alone))
            self.assertLessEqual(guest.allows(action.value, name), alone[0])

    def test_inexact(self):
        """What cannot be enforced is refused, and the statement is named."""
        for odd in (
            statement("GetObject", "box/${jwt:sub}/*"),
            statement("GetObjekt", "box/*"),
            statement("GetObject", "box/*", Condition=ODD),
            statement("GetObject", "box/*", Condition={"StringEqualsIfExists": {"aws:Referer": "x"}}),
            statement("GetObject", "box/*", Condition={"StringLike": {"aws:SourceIp": "10.*"}}),
            statement("GetObject", "box/*", Condition={"DateLessThan": {"aws:CurrentTime": "2030-01-01"}}),
            statement("GetObject", "box/*", NotPrincipal="*"),
            {"Effect": "Allow", "Action": "admin:CreateUser"},
        ):
            text = policy(statement("*", "*"), odd | {"Sid": "odd"}).encode()
            self.assertIn('statement 2 ("odd"): ', self.assertRaises(BadRequest, exact_policy, "p", text).message)
            self.assertFalse(nearest_policy("p", text)[0].admin)

    def test_usual_policies_need_no_statements(self):
        """A policy that permits can express is stored as permits."""
        for actions in "*", "Get* List*", "Put* Delete*", "ListBucket GetObject PutObjectLegalHold":
            text = policy(statement(actions, "box", "box/a", "box/a/*", "box/a*"), fuzz_iam.STATEMENTS[1])
            self.assertEqual(exact_policy("p", text.encode()).statements, ())

    def test_written_again(self):
        """The document that is shown for a policy means the same, also as Windows saves it."""
        own = evolve(exact_policy("p", policy(*fuzz_iam.STATEMENTS).encode()), text="")
        for each, encoding in product((own, BUILT_IN["consoleAdmin"], BUILT_IN["readonly"]), ("utf-8-sig", "utf-16")):
            self.assertTrue(exact_policy("p", policy_text(each).encode(encoding)).means(each))

    def test_nearest_public(self):
        """A Deny for somebody else may be meant for guests too."""
        denial = statement("*", "box/c/*", effect="Deny", Principal="x")
        text = policy(statement("GetObject", "box/*", Principal="*"), denial)
        public, left_out = nearest_public(text.encode(), "box")
        self.assertEqual(([each.denies for each in public.statements], public.text, len(left_out)), ([0, 1], "", 1))

    def test_sealing(self):
        """A body of the real `mc` opens.  One that lacks its last fragment does not."""
        seal = Seal.of(FROM_MC)
        key = derive(b"rootsecret", seal.salt, seal.is_argon2)
        self.assertEqual(seal.open(key, FROM_MC), b'{"secretKey":"annsecret","status":"enabled"}')
        for length in (0, FRAGMENT, FRAGMENT + 1):
            self.assertEqual(seal.open(key, body := seal.close(key, bytes(length))), bytes(length))
        self.assertRaises(BadRequest, seal.open, key, body[: HEAD + FRAGMENT + TAG])

    def test_large_export(self):
        """A small archive cannot unpack to any size."""
        archive = fuzz_iam.archive_of(users=b"{}" + b" " * MAX_MEMBER)
        self.assertIn("at most", self.assertRaises(BadRequest, read_export, archive).message)
