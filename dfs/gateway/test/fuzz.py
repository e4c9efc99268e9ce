"""What must hold for any bytes that reach the parsers of forms, policies and links of Signature Version 2.

test_parsers.py runs these checks on seeded examples.  To run one under atheris for ten minutes:

    python -m dfs.gateway.test.fuzz form|policy|link -max_total_time=600
"""

import json
import sys
import tempfile
from base64 import b64encode
from contextlib import nullcontext, suppress
from pathlib import Path

from dfs.gateway.http import Request, parse_query

if __name__ == "__main__":
    import atheris

with atheris.instrument_imports() if __name__ == "__main__" else nullcontext():
    from dfs.client.iam.document import BadPolicy
    from dfs.client.iam.public import exact_public, render_policy
    from dfs.gateway.s3.auth.signature_v2 import read_link
    from dfs.gateway.s3.documents import answer
    from dfs.gateway.s3.errors import S3Error, translate
    from dfs.gateway.s3.forms.data import FormData
    from dfs.gateway.s3.forms.policy import parse_form_policy
    from dfs.protocol.messages import PublicPolicy

FORM_TYPE = "multipart/form-data; boundary=BOUNDARY"


def form_body(fields, content, filename="a.txt"):
    """As a browser sends it."""
    parts = [(f'name="{name}"', value.encode()) for name, value in fields.items()]
    parts.append((f'name="file"; filename="{filename}"', content))
    head = b"--BOUNDARY\r\nContent-Disposition: form-data; %s\r\n\r\n%s\r\n"
    return b"".join(head % (options.encode(), value) for options, value in parts) + b"--BOUNDARY--\r\n"


def read_form(body, step):
    """The fields and the file of a body that comes in pieces of this length.  Raises S3Error."""

    async def pieces():
        for start in range(0, len(body), step):
            yield body[start : start + step]

    async def read():
        form = FormData(FORM_TYPE, pieces())
        return await form.fields(), b"".join([piece async for piece in form.file()])

    try:
        read().send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("the parser waited for something")


def link_of(target, method="PUT", headers=()):
    """Raises S3Error, UnicodeDecodeError."""
    path, _, query = target.partition("?")
    return read_link(
        Request(method, path, query, path, parse_query(query), dict(headers), None, None, None), "PutObject", 0
    )


def _outcome(parse, *arguments):
    """None for a refusal, which must be fit to be sent."""
    try:
        return parse(*arguments)
    except (S3Error, BadPolicy) as cause:
        error = translate(cause)
        answer("Error", {"Message": str(error), **error.details})
        return None


def check_form(data):
    """A body gives the same form however it is cut, and a form's policy is read or refused."""
    whole, cut = _outcome(read_form, data, len(data) or 1), _outcome(read_form, data, 7)
    assert None in (whole, cut) or whole == cut
    if policy := _outcome(parse_form_policy, b64encode(data).decode()):
        _outcome(policy.check, {"bucket": "box", "key": "a/b", "content-type": "a,b"}, 0)


def check_policy(data):
    """A policy gives rules only within its bucket.  Written out again, its rules are the same."""
    if (policy := _outcome(exact_public, data, "box")) and policy.rules:
        assert all(rule.prefix.startswith("box/") and 0 < rule.rights < 16 for rule in policy.rules)
        again = _outcome(exact_public, render_policy(PublicPolicy(policy.rules), "box").encode(), "box")
        assert again is None or again.rules == policy.rules


def check_link(data):
    """The signed text of a link has one line for each of its x-amz- parameters, and changes with any further one."""
    with suppress(UnicodeDecodeError):
        target = f"/box/key?{data.decode()}"
        if link := _outcome(link_of, target):
            names = {name.lower() for name in parse_query(data.decode()) if name.lower().startswith("x-amz-")}
            assert [line.partition(b":")[0].decode() for line in link.texts[0].split(b"\n")[4:]][
                : len(names)
            ] == sorted(names)
            if "x-amz-copy-source" not in names and (other := _outcome(link_of, f"{target}&x-amz-copy-source=a/b")):
                assert not set(other.texts) & set(link.texts)


FORM_POLICY = {
    "expiration": "2100-01-01T00:00:00.000Z",
    "conditions": [
        {"bucket": "box"},
        ["starts-with", "$key", "a/"],
        ["eq", "$content-type", "a,b"],
        ["content-length-range", 0, 9],
    ],
}
EVERYONE = {"Sid": "s", "Effect": "Allow", "Principal": {"AWS": ["*"]}}
BUCKET_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {**EVERYONE, "Action": ["s3:GetObject", "s3:PutObject"], "Resource": ["arn:aws:s3:::box/pub*"]},
        {
            **EVERYONE,
            "Action": "s3:ListBucket",
            "Resource": "arn:aws:s3:::box",
            "Condition": {"StringLike": {"s3:prefix": ["pub*"]}},
        },
    ],
}
TARGETS = {
    "form": (
        check_form,
        [form_body({"key": "a/${filename}", "acl": "private"}, b"text\r\n--BOUND"), json.dumps(FORM_POLICY).encode()],
    ),
    "policy": (check_policy, [json.dumps(BUCKET_POLICY).encode()]),
    "link": (
        check_link,
        [
            b"AWSAccessKeyId=K&Signature=S%3D&Expires=99&x-amz-meta-a=%C3%A9&content-type=a/b&partNumber=1&uploadId=2&response-expires=0"
        ],
    ),
}
"""Each check with valid inputs to begin from."""

if __name__ == "__main__":
    check, seeds = TARGETS[sys.argv[1]]
    with tempfile.TemporaryDirectory() as corpus:
        for number, seed in enumerate(seeds):
            Path(corpus, str(number)).write_bytes(seed)
        atheris.Setup([sys.argv[0], *sys.argv[2:], corpus], check)
        atheris.Fuzz()
