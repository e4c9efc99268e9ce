"""Buckets and users of every kind in a real MinIO, and all that an S3 client sees of them."""

import hashlib
import os
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from urllib.parse import quote, urlencode

from dfs.gateway.test.attempts import allowed, policy, statement
from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.clients.installed import programs

BUCKETS = ("plain", "public", "versioned", "locked")
ODD = ["plain", "a b", "a+b", "100%", "%2F", "é", "e\u0301", "日本語", "😀", "q?x=1&y", "#h", "\"q'", "<&>", "*[x]"]
ODD += ["tab\t", "nl\nx", ".dot", "-dash", "~", "a;b,c", "trail ", "$(x)"]
SIZES = (0, 100, 4000, 4000, 20_000, 60_000, 200_000)
KEYS = {name: f"{name}-secret" for name in ("anna", "bert", "cleo", "robot")}
SEEN = (
    "ETag", "LastModified", "ContentType", "CacheControl", "Metadata", "ChecksumCRC32", "ChecksumSHA256",
    "ObjectLockMode", "ObjectLockRetainUntilDate",
)  # fmt: skip
SETUP = """
mc mb m/plain m/public m/versioned
mc mb --with-lock m/locked m/tried
echo before | mc pipe m/versioned/from-before
echo before | mc pipe m/locked/without-a-lock
mc version enable m/versioned
echo after | mc pipe m/versioned/from-before
mc retention set --default governance 30d m/locked
mc anonymous set download m/public
mc quota set m/plain --size 100GiB
mc tag set m/plain site=home
mc ilm rule add m/versioned --noncurrent-expire-days 30 --tags kind=draft
mc ilm rule add m/versioned --expire-days 90 --expire-all-object-versions
for user in anna bert cleo; do mc admin user add m $user $user-secret; done
mc admin policy create m app app.json
mc admin policy attach m readwrite --user anna
mc admin policy attach m readonly --user bert
mc admin group add m staff cleo
mc admin policy attach m app --group staff
mc admin user svcacct add m anna --access-key robot --secret-key robot-secret --policy app.json
"""


def set_up(url, keys):
    with tempfile.TemporaryDirectory() as home:
        rights = statement("ListBucket", "tried"), statement("GetObject PutObject DeleteObject", "tried/*")
        Path(home, "app.json").write_text(policy(*rights))
        host = url.replace("://", f"://{keys[0]}:{keys[1]}@")
        environment = {"PATH": f"{programs('mc')}:{os.environ['PATH']}", "HOME": home, "MC_HOST_m": host}
        done = subprocess.run(["bash", "-exc", SETUP], cwd=home, env=environment, capture_output=True, timeout=200)
        assert not done.returncode, done.stderr


def place(number):
    draw = Random(number)
    key = f"{draw.choice(ODD)}d{number % 40}/{draw.choice(ODD)}s/{number}{draw.choice(ODD)}"
    return {"Bucket": BUCKETS[number % 4], "Key": key}


def in_days(days):
    return datetime.now(UTC) + timedelta(days=days)


def put(s3, number, draw):
    at, lock = place(number), {}
    if at["Bucket"] == "locked":
        compliance = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": in_days(2)}
        lock = draw.choice([{}, compliance, {"ObjectLockLegalHoldStatus": "ON"}])
    s3.put_object(
        **at, **lock, Body=draw.randbytes(draw.choice(SIZES)), ContentType=f"text/x-{number % 7}",
        CacheControl=f"max-age={number}", Metadata={"n": str(number), "odd!key": "a b=c"},
        Tagging=urlencode({"n": number, "k y": "v+/="}, quote_via=quote),
        ChecksumAlgorithm=draw.choice(["CRC32", "SHA256"]),
    )  # fmt: skip


def fill(s3, numbers):
    """A fifth of the objects is written twice, some of them with a delete between."""

    def write(number):
        put(s3, number, draw := Random(number))
        if not number % 15:
            s3.delete_object(**place(number))
        if not number % 5:
            put(s3, number, draw)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(write, numbers))


def change(s3, numbers):
    """One change of each kind in each bucket for every 20 numbers."""
    for number in numbers:
        at, kind = place(number), number // 4 % 5
        if kind == 0:
            put(s3, number, Random(-number - 1))
        elif kind == 1:
            s3.delete_object(**at)
        elif kind == 2:
            s3.put_object_tagging(**at, Tagging={"TagSet": [{"Key": "new", "Value": ""}]})
        elif at["Bucket"] == "versioned":
            s3.delete_object(**at, VersionId=s3.head_object(**at)["VersionId"])
        elif at["Bucket"] == "locked" and kind == 3:
            s3.put_object_retention(**at, Retention={"Mode": "COMPLIANCE", "RetainUntilDate": in_days(40)},
                                    BypassGovernanceRetention=True)  # fmt: skip
        elif at["Bucket"] == "locked":
            is_held = s3.head_object(**at).get("ObjectLockLegalHoldStatus") == "ON"
            s3.put_object_legal_hold(**at, LegalHold={"Status": "OFF" if is_held else "ON"})


def seen(s3, buckets=BUCKETS):
    """Each version and marker as it is listed, with its headers, its tags and a hash of its bytes."""

    def describe(found):
        bucket, listed = found
        row = bucket, listed["Key"], listed["LastModified"], listed["IsLatest"], listed["VersionId"] == "null"
        if "Size" not in listed:
            return row
        at = {"Bucket": bucket, "Key": listed["Key"], "VersionId": listed["VersionId"]}
        got, digest = s3.get_object(**at, ChecksumMode="ENABLED"), hashlib.sha256()
        for piece in got["Body"].iter_chunks(1 << 20):
            digest.update(piece)
        tags = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**at)["TagSet"]}
        is_held = got.get("ObjectLockLegalHoldStatus") == "ON"
        return *row, digest.hexdigest(), tags, is_held, *map(got.get, SEEN)

    listed = []
    for bucket in buckets:
        pages = list(s3.get_paginator("list_object_versions").paginate(Bucket=bucket))
        listed += [(bucket, each) for kind in ("Versions", "DeleteMarkers") for p in pages for each in p.get(kind, ())]
    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(describe, listed))


def rights(root):
    """The requests that each key is allowed.  It writes to the bucket ``tried``."""
    return {keys[0]: allowed(root, boto_client(root.meta.endpoint_url, keys), "tried") for keys in KEYS.items()}
