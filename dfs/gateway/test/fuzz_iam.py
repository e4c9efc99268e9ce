"""What must hold for any policy, admin call or export of users.

test_iam_parsers.py runs these checks on seeded examples.  To run one under atheris:

    python -m dfs.gateway.test.fuzz_iam policy|body|archive|export -max_total_time=150
"""

import io
import json
import sys
import tempfile
import zipfile
from contextlib import nullcontext, suppress
from pathlib import Path

from dfs.gateway.test.attempts import policy, statement
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Access, Facts, NamedPolicyPage, Operation, Public, PublicPage, SetPublic, User, table
from dfs.protocol.messages.rights import GET, LIST, Listing, Tagged, Throughout

if __name__ == "__main__":
    import atheris

with atheris.instrument_imports() if __name__ == "__main__" else nullcontext():
    from dfs.client.iam.fields import Fields
    from dfs.client.iam.policies import exact_policy, nearest_policy, policy_text
    from dfs.client.iam.public import nearest_public, render_policy
    from dfs.client.importing.iam_export import FILES, read_export
    from dfs.gateway.minio.sealing import Seal
    from dfs.metaserver.tables.principals import with_policies
    from dfs.protocol.rights.statements import check_limits


def archive_of(**files):
    """As export-iam makes it, from documents or their bytes."""
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        for name in FILES:
            content = files.get(name, {})
            text = content if isinstance(content, bytes) else json.dumps(content)
            archive.writestr(zipfile.ZipInfo(f"iam-assets/{name}.json"), text, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()


def check_policy(data):
    """The nearest policy can be stored and judged, and is the exact one if there is one."""
    nearest, lost = nearest_policy("p", data)
    table.encode(NamedPolicyPage((nearest,)))
    json.loads(policy_text(nearest))
    with suppress(BadRequest):
        assert (exact_policy("p", data), ()) == (nearest, lost)
    public, left_out = nearest_public(data, "box")
    table.encode(SetPublic(Operation(bytes(16), 1, 0), "box/", public, None, None))
    table.encode(PublicPage(rules := Public(public).rules("box/"), ""))
    assert all(rule.prefix.startswith("box/") and 0 < rule.rights < 16 for rule in rules)
    json.loads(render_policy(public, "box"))
    check_limits(nearest.statements), check_limits(public.statements)
    user = with_policies(User("ann"), [nearest]).in_request(Facts("10.0.0.1"), 0)
    table.encode(Access(user.user, True, layers=user.describe()))
    for subject in Tagged("box/a", (("a", "b"),)), Listing(""), Listing("box/a/", "/"), Throughout("box/"):
        user.reason(GET | LIST, subject).encode()
    "".join(lost + left_out).encode()


def check_body(data):
    """Only the body that was sealed opens, and each field is read or refused."""
    with suppress(BadRequest):
        assert Seal.of(data).open(bytes(32), data) == b"sealed"
    with suppress(BadRequest):
        fields = Fields.parse(data, "it")
        for name in fields.names():
            for read in (fields.text, fields.texts, fields.number, fields.time_ms, fields.policy, fields.only):
                with suppress(BadRequest):
                    read(name)


def check_archive(data):
    with suppress(BadRequest):
        export = read_export(data)
        "".join(user.name + user.secret for user in export.users).encode()


def check_export(data):
    """Each line is a file of the archive."""
    check_archive(archive_of(**dict(zip(FILES, data.split(b"\n"), strict=False))))


STATEMENTS = (
    statement("Get* PutObject", "box/${aws:username}/*", "box/a/*", Sid="own"),
    statement("ListBucket", "box", Condition={"StringLike": {"s3:prefix": ["a/*"]}}),
    {"Effect": "Deny", "NotAction": "s3:GetObject", "Resource": "arn:aws:s3:::box/a/b*"},
)
CONDITIONS = {
    "NotIpAddress": {"aws:SourceIp": ["10.0.0.0/8", "::1"]}, "Bool": {"aws:SecureTransport": True},
    "DateLessThan": {"aws:CurrentTime": "2030-01-01T00:00:00Z"}, "NumericEquals": {"s3:ExistingObjectTag/a": 1},
    "StringEquals": {"aws:Referer": "${aws:username}*${*}"}, "Null": {"s3:delimiter": "false"},
}  # fmt: skip
PATTERNS = statement("GetObject", "box/*.jp?", "box/one", Condition=CONDITIONS), {
    "Effect": "Deny", "Action": "s3:*", "NotResource": "arn:aws:s3:::box/*/b",
}  # fmt: skip
KEY = {
    "parent": "ann", "secretKey": "svc-secret", "status": "on", "expiration": "2099-03-01T00:00:00Z", "quota": 5,
    "claims": {"sa-policy": "embedded-policy"}, "sessionPolicy": {"Statement": STATEMENTS[:1]}, "groups": ["team"],
}  # fmt: skip
EXPORT = {
    "policies": {"p": {"Statement": STATEMENTS}},
    "users": {"ann": {"secretKey": "ann-secret", "status": "enabled"}},
    "groups": {"team": {"status": "enabled", "members": ["ann"]}},
    "svcaccts": {"svc": KEY},
    "user_mappings": {},
    "group_mappings": {"team": {"policy": "p"}},
}
TARGETS = {
    "policy": (
        check_policy,
        [
            policy(*(each | more for each in statements)).encode()
            for statements in (STATEMENTS, PATTERNS)
            for more in ({}, {"Principal": "*"})
        ],
    ),
    "body": (check_body, [json.dumps(KEY).encode(), Seal(bytes(32), 0, bytes(8)).close(bytes(32), b"sealed")]),
    "archive": (check_archive, [archive_of(**EXPORT)]),
    "export": (check_export, ["\n".join(json.dumps(EXPORT[name]) for name in FILES).encode()]),
}

if __name__ == "__main__":
    check, seeds = TARGETS[sys.argv[1]]
    with tempfile.TemporaryDirectory() as corpus:
        for number, seed in enumerate(seeds):
            Path(corpus, str(number)).write_bytes(seed)
        atheris.Setup([sys.argv[0], *sys.argv[2:], corpus], check)
        atheris.Fuzz()
