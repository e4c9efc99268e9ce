"""Seeded properties of the parsers of forms, policies and links of Signature Version 2."""

import hmac
import json
from base64 import b64encode
from hashlib import sha1
from urllib.parse import quote, urlencode

from botocore.auth import HmacV1QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from hypothesis import HealthCheck
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.iam.document import ARN, BadPolicy, PolicyTooLarge
from dfs.client.iam.public import exact_public, render_policy
from dfs.gateway.s3.errors import S3Error
from dfs.gateway.s3.forms.policy import parse_form_policy
from dfs.gateway.test import fuzz
from dfs.protocol.messages import PublicPolicy, Right, Rule
from dfs.protocol.messages.public import MAX_POLICY, merged
from dfs.test.marks import slow
from dfs.test.properties import given, settings

seeded = settings(max_examples=80, suppress_health_check=HealthCheck)
WORDS = st.text("abc-", min_size=1, max_size=4)
TEXTS = st.text('ab /+%é"\\$&', max_size=8)
EDITS = st.lists(
    st.tuples(
        st.integers(0, 400),
        st.integers(0, 12),
        st.sampled_from([b"", b"\r\n", b"\xff", b'"', b"[", b"*", b"%0A", b"&", b"null", b"\\ud800"]),
    ),
    max_size=3,
)


def statement(**changes):
    return {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{ARN}box/a*"} | changes


def rules_of(*statements):
    return exact_public(json.dumps({"Statement": statements}).encode(), "box").rules


class ParserTests(SynchronousTestCase):
    @slow
    @settings(seeded, max_examples=250)
    @given(st.sampled_from([(check, seed) for check, seeds in fuzz.TARGETS.values() for seed in seeds]), EDITS)
    def test_damaged(self, target, edits):
        """Valid inputs with bytes cut out or put in are read or refused, and keep the invariants."""
        check, data = target
        for at, length, new in edits:
            data = data[: at % len(data)] + new + data[at % len(data) + length :]
        check(data)

    @slow
    @seeded
    @given(
        st.dictionaries(WORDS, TEXTS, max_size=4),
        st.lists(st.sampled_from([b"\r", b"\n", b"--", b"BOUND", b"\xff"])),
        st.integers(1, 90),
    )
    def test_form(self, fields, pieces, step):
        """A form gives its fields and its file however the body is cut, and nothing if its end is missing."""
        body = fuzz.form_body(fields, content := b"".join(pieces))
        self.assertEqual(fuzz.read_form(body, step), (fields, content))
        self.assertRaises(S3Error, fuzz.read_form, body[: -2 - step], step)

    @slow
    @seeded
    @given(st.dictionaries(WORDS, st.tuples(TEXTS, TEXTS), min_size=1, max_size=4))
    def test_form_policy(self, parts):
        """Fields pass exactly while each has a condition that it meets, and the policy has not expired."""
        conditions = [
            ["starts-with", f"${name}", start] if rest else {name: start} for name, (start, rest) in parts.items()
        ]
        document = {"expiration": "1970-01-01T00:00:10Z", "conditions": conditions}
        policy = parse_form_policy(b64encode(json.dumps(document).encode()).decode())
        fields = {name: start + rest for name, (start, rest) in parts.items()}
        policy.check(fields, 9)
        self.assertRaises(S3Error, policy.check, fields, 10)
        self.assertRaises(S3Error, policy.check, fields | {"extra": ""}, 9)
        for name, (start, rest) in parts.items():
            if start or not rest:
                self.assertRaises(S3Error, policy.check, fields | {name: f"?{fields[name]}"}, 9)

    @slow
    @seeded
    @given(TEXTS, st.dictionaries(WORDS, TEXTS, max_size=3), st.dictionaries(WORDS, TEXTS.filter(bool), max_size=2))
    def test_link(self, key, metadata, overrides):
        """The gateway finds the text that botocore signed."""
        query = urlencode({"response-expires": "".join(overrides.values())} if overrides else {}, quote_via=quote)
        headers = {f"x-amz-meta-{name}": value for name, value in metadata.items()}
        request = AWSRequest("PUT", f"http://127.0.0.1:1/box/{quote(key)}?{query}", headers)
        HmacV1QueryAuth(Credentials("key", "secret")).add_auth(request)
        link = fuzz.link_of(request.url.removeprefix("http://127.0.0.1:1"))
        self.assertEqual(b64encode(hmac.digest(b"secret", link.texts[0], sha1)).decode(), link.signature)

    @slow
    @seeded
    @given(st.lists(st.builds(Rule, TEXTS.map("box/".__add__), st.integers(1, 15)), max_size=5))
    def test_policy(self, rules):
        """Any rules come back from the policy that is written for them."""
        self.assertEqual(exact_public(render_policy(PublicPolicy(rules), "box").encode(), "box").rules, merged(rules))

    def test_actions_and_resources(self):
        """Each action counts only on its kind of resource."""
        self.assertEqual(rules_of(statement(Action="*")), (Rule("box/a", Right.READ | Right.WRITE | Right.DELETE),))
        self.assertEqual(rules_of(statement(Action="s3:*", Resource=f"{ARN}box")), (Rule("box/", Right.LIST),))
        self.assertEqual(rules_of(statement(Resource="*")), (Rule("box/", Right.READ),))

    def test_inexact(self):
        """What rights cannot keep exactly is refused, and the statement is named."""
        for changes in (
            {"Effect": "Deny", "Action": "s3:GetObjectAttributes"},
            {"Principal": {"AWS": "arn:aws:iam::1:user/anna"}},
            {"NotAction": "s3:PutObject"},
            {"Action": "s3:GetObjectV*"},
            {"Action": "s3:GetObjectVersion"},
            {"Action": "s3:ListBucket"},
            {"Resource": f"{ARN}box/${{aws:username}}/*"},
            {"Resource": f"{ARN}other/*"},
            {"Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/33"}}},
            {"Condition": {"StringEquals": {"s3:x-amz-acl": "private"}}},
        ):
            error = self.assertRaises(BadPolicy, rules_of, statement(), statement(Sid="mine", **changes))
            self.assertIn('statement 2 ("mine"): ', str(error))
        self.assertRaises(PolicyTooLarge, exact_public, bytes(MAX_POLICY + 1), "box")
        self.assertRaises(BadPolicy, exact_public, b"[" * 10_000, "box")
