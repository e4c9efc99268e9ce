"""Give a user random IAM policies at `dfs serve` and at MinIO, send both the same requests, and compare the answers.

It fails if they differ in a way that doc/from-minio.md does not explain.  It needs MinIO and `mc`.  With --rates it
measures what ten statements cost.
"""

import argparse
import json
import re
import statistics
import sys
from base64 import b64encode
from collections import Counter
from hashlib import md5
from http.client import HTTPConnection
from random import Random
from typing import Any
from urllib.parse import quote, urlencode

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from bench.s3.load import rate
from bench.sides.minio import Minio
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET, Side, enter_own_network, installed
from dfs.gateway.test.attempts import policy, statement

ANN = "ann", "ann-secret"
BUCKETS = "box", "box2", "ann-pics"
OBJECTS = {"a": "", "a.jpg": "k=v", "d/x": "k=w", "d/y.jpg": "", "ann/z": "k=v", "e/d/f": ""}
RESOURCES = """* box box/* box* bo?/* */d/* box/d/* box/d* box/a box/*.jpg box/?/* box/${aws:username}/* box2 box2/*
    ${aws:username}-* *-pics/* box/*d*"""
ON_OBJECTS = "GetObject PutObject DeleteObject GetObjectTagging PutObjectTagging"
ACTIONS = f"* Get* Put* List* {ON_OBJECTS} ListBucket ListBucketVersions GetBucketVersioning GetBucketPolicy"
CONDITIONS: list[tuple[str, dict[str, Any]]] = [
    (ACTIONS, {"IpAddress": {"aws:SourceIp": "127.0.5.0/24"}}),
    (ACTIONS, {"NotIpAddress": {"aws:SourceIp": ["127.0.5.0/24", "127.0.7.7/32"]}}),
    (ACTIONS, {"Bool": {"aws:SecureTransport": "false"}}),
    (ACTIONS, {"Bool": {"aws:SecureTransport": "true"}}),
    (ACTIONS, {"StringLike": {"aws:Referer": "https://shop.example/*"}}),
    (ACTIONS, {"StringNotEquals": {"aws:UserAgent": "backup"}, "StringEquals": {"aws:username": "ann"}}),
    (ACTIONS, {"StringEqualsIgnoreCase": {"aws:UserAgent": "BACKUP"}}),
    (ACTIONS, {"StringEquals": {"aws:Referer": ""}}),
    ("GetObject", {"Null": {"s3:ExistingObjectTag/k": "true"}}),
    (ACTIONS, {"DateGreaterThan": {"aws:CurrentTime": "2020-01-01T00:00:00Z"}}),
    (ACTIONS, {"DateLessThan": {"aws:CurrentTime": "2020-01-01T00:00:00Z"}}),
    ("GetObject", {"StringEquals": {"s3:ExistingObjectTag/k": "v"}}),
    ("GetObject", {"StringNotEquals": {"s3:ExistingObjectTag/k": "v"}}),
    ("ListBucket", {"StringLike": {"s3:prefix": ["d/*", "${aws:username}/*"]}}),
    ("ListBucket", {"StringNotLike": {"s3:prefix": "d/*"}}),
    ("ListBucket", {"StringEquals": {"s3:prefix": ["", "e/"], "s3:delimiter": "/"}}),
]
"""Each with the actions for which MinIO takes it."""

TAGS = b"<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"
REQUESTS = {
    "get": ("GET", "", b""), "head": ("HEAD", "", b""), "put": ("PUT", "", b"x"), "delete": ("DELETE", "", b""),
    "get tags": ("GET", "tagging=", b""), "put tags": ("PUT", "tagging=", TAGS), "list": ("GET", "list-type=2", b""),
    "list versions": ("GET", "versions=", b""), "versioning": ("GET", "versioning=", b""),
    "policy": ("GET", "policy=", b""),
}  # fmt: skip
CHANGES = ("put", "delete", "put tags")
OF_BUCKETS = ("list", "list versions", "versioning", "policy")
EXPLAINED = ("a listing is cut down", "a denial hides names", "a denial of one listing holds for versions")


def send(
    side: Side,
    keys: tuple[str, str],
    method: str,
    target: str,
    body: bytes = b"",
    source: str = "127.0.0.1",
    **headers: str,
) -> tuple[int, str]:
    if body:
        headers["Content-MD5"] = b64encode(md5(body, usedforsecurity=False).digest()).decode()
    request = AWSRequest(method, side.url + target, headers, body)
    S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
    connection = HTTPConnection(side.hosts[0], side.port, timeout=30, source_address=(source, 0))
    try:
        connection.request(method, target, body or None, dict(request.headers))
        return (answer := connection.getresponse()).status, answer.read().decode()
    finally:
        connection.close()


def set_policy(side: Side, text: str) -> bool:
    return send(side, side.keys, "PUT", "/minio/admin/v3/add-canned-policy?name=p", text.encode())[0] == 200


def store(side: Side, bucket: str, key: str) -> None:
    tags = {"x-amz-tagging": OBJECTS[key]} if OBJECTS[key] else {}
    if (status := send(side, side.keys, "PUT", f"/{bucket}/{key}", b"x", "127.0.0.1", **tags)[0]) != 200:
        raise RuntimeError(f"{side.name} answered a PUT with {status}")


def prepare(side: Side) -> None:
    side.begin()
    side.cluster.environment |= {"MC_HOST_it": side.url.replace("//", f"//{':'.join(side.keys)}@"), "MC_UPDATE": "off"}
    set_policy(side, policy(statement("GetObject", "*")))
    side.run("mc", "admin", "user", "add", "it", *ANN)
    side.run("mc", "admin", "policy", "attach", "it", "p", "--user", "ann")
    for bucket in BUCKETS:
        send(side, side.keys, "PUT", f"/{bucket}")
        for key in OBJECTS:
            store(side, bucket, key)


def draw_statement(random: Random) -> dict[str, Any]:
    actions, condition = random.choice(CONDITIONS) if random.random() < 0.4 else (ACTIONS, {})
    chosen = " ".join(random.choices(actions.split(), k=random.randint(1, 3)))
    resources = random.sample(RESOURCES.split(), random.randint(1, 3))
    effect = random.choice(["Allow", "Allow", "Deny"])
    found = statement(chosen, *resources, effect=effect, **({"Condition": condition} if condition else {}))
    turned = "" if condition else random.choice([""] * 8 + ["Action", "Resource"])
    return {f"Not{key}" if key == turned else key: value for key, value in found.items()}


def ask(side: Side, random: Random) -> tuple[str, frozenset[str] | None]:
    """Send a random request.  Returns its description and the names in its answer, or None for those if it was
    refused."""
    kind = random.choice([*REQUESTS])
    bucket = random.choice(("box", *BUCKETS))
    key = random.choice([*OBJECTS])
    method, query, body = REQUESTS[kind]
    path = f"/{bucket}" if kind in OF_BUCKETS else f"/{bucket}/{key}"
    if kind.startswith("list"):
        more = {"prefix": random.choice(["", "d/", "e/", "ann/", "d/y"])} | random.choice([{}, {"delimiter": "/"}])
        query = "&".join(sorted([query, *urlencode(more, quote_via=quote, safe="").split("&")]))
    headers = random.choice([{}, {"Referer": "https://shop.example/a"}, {"User-Agent": "backup"}])
    source = random.choice(["127.0.0.1", "127.0.5.9", "127.0.7.7"])
    status, text = send(side, ANN, method, f"{path}{'?' * bool(query)}{query}", body, source, **headers)
    if status not in (200, 204, 403) and (kind, status) != ("policy", 404):
        raise RuntimeError(f"{side.name} answered {kind} {path} with {status}: {text}")
    if kind in CHANGES and status != 403:
        store(side, bucket, key)
    names = frozenset(re.findall("<Key>(.*?)</Key>|<CommonPrefixes><Prefix>(.*?)<", text) * kind.startswith("list"))
    return f"{kind} {path}?{query} from {source} {headers}", None if status == 403 else frozenset(map("".join, names))


def difference(what: str, text: str, ours: frozenset[str] | None, theirs: frozenset[str] | None) -> str:
    """Describe a difference between the answers of dfs and MinIO: as one of EXPLAINED if it is known, or else with its
    request.
    """
    if what.startswith("list") and ours is not None and theirs is None and "s3:prefix" in text:
        return EXPLAINED[0]
    if what.startswith("list") and ours is not None and theirs is not None and ours < theirs and '"Deny"' in text:
        return EXPLAINED[1]
    if what.startswith("list versions") and ours is None and '"Deny"' in text:
        return EXPLAINED[2]
    return f"{what}: dfs {ours and sorted(ours)}, MinIO {theirs and sorted(theirs)}, by {text}"


def compare(ours: Side, theirs: Side, policies: int, requests: int) -> bool:
    counts = Counter[str]()
    seed = 0
    while counts["policies"] < policies:
        random = Random(seed := seed + 1)
        wide = [statement("*", random.choice(["*", "box*"]))] * (random.random() < 0.3)
        text = policy(*wide, *(draw_statement(random) for _ in range(random.randint(1, 4))))
        if not set_policy(theirs, text):
            counts["policies that MinIO refuses"] += 1
            continue
        counts["policies"] += 1
        if not set_policy(ours, text):
            counts[f"dfs refuses {text}"] += 1
            continue
        for number in range(requests):
            (what, here), (_, there) = (ask(side, Random(f"{seed} {number}")) for side in (ours, theirs))
            same = "refused by both" if here is None else "served alike"
            counts[same if here == there else difference(what, text, here, there)] += 1
    for what, count in counts.most_common():
        print(f"{count:6} {what}")
    return not any('"Statement"' in what for what in counts)


def rates(side: Side, rounds: int) -> None:
    """Print the rates of a user with ten statements, as the median of their ratios to admin's."""
    statements = [statement("*", f"other{n}/*.jpg", Condition=CONDITIONS[n][1], effect="Deny") for n in range(5)]
    statements += [statement("GetObject", f"{BUCKET}/*/{n}/*.png") for n in range(4)]
    set_policy(side, policy(*statements, statement("GetObject PutObject", f"{BUCKET}/*")))
    admin = side.keys
    ratios = {method: list[float]() for method in ("PUT", "GET")}
    for turn in range(rounds + 1):
        found = {}
        for side.keys in (admin, ANN) if turn % 2 else (ANN, admin):
            objects = {f"{BUCKET}/{turn}/{side.keys[0]}/{n}": memoryview(bytes(4096)) for n in range(512)}
            found[side.keys] = {method: rate(side, method, objects, 16) for method in ratios}
        for method, each in ratios.items() if turn else ():
            each.append(found[ANN][method] / found[admin][method])
    print(json.dumps({method: round(statistics.median(each), 2) for method, each in ratios.items()}))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.policies", description=__doc__)
    parser.add_argument("--policies", type=int, default=1000)
    parser.add_argument("--requests", type=int, default=10, help="for each policy")
    parser.add_argument("--rates", type=int, metavar="ROUNDS", help="measure small PUTs and GETs instead")
    options = parser.parse_args()
    installed("mc")
    enter_own_network("bench.s3.policies")
    with Dfs((4,)) as ours, Minio((1,), installed("minio")) as theirs:
        prepare(ours)
        if options.rates:
            return rates(ours, options.rates)
        prepare(theirs)
        sys.exit(not compare(ours, theirs, options.policies, options.requests))


if __name__ == "__main__":
    main()
