"""Each row of the table of settings at a real source: what a stranger and each user can do there, after an import,
and after a restore.

A row is set in a bucket of its own, at a `dfs serve` and, if MinIO has it, at a MinIO too.
"""

import json
import os
import subprocess
import sys
from contextlib import closing
from functools import cache
from http.client import HTTPConnection
from urllib.parse import urlsplit

from botocore import UNSIGNED
from botocore.exceptions import ClientError
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.iam.public import BLOCKS
from dfs.client.sync import bucket_settings as table
from dfs.client.sync.bucket_settings import SETTINGS, Fate
from dfs.gateway.test.attempts import LIFECYCLE, TAGS, policy, statement
from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.clients.installed import programs
from dfs.test.functional.test_minio import KEYS, NO_MINIO, GuideCase
from dfs.test.functional.test_sync_s3 import aws_environment

USERS = {"reader": "readonly", "writer": "readwrite"}
ORIGIN = "https://app.example"
QUOTA = 10_000
FROM_A_HEADER = "TransitionDefaultMinimumObjectSize"  # of every lifecycle at dfs and at Amazon
HOOK = {"MINIO_NOTIFY_WEBHOOK_ENABLE_app": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_app": "http://127.0.0.1:1/"}
ENABLED = {"Status": "Enabled"}
RETENTION = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
AES256 = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
EVENTS = {"QueueConfigurations": [{"QueueArn": "arn:minio:sqs::app:webhook", "Events": ["s3:ObjectCreated:Copy"]}]}

BY_S3 = {
    table.VERSIONING: ("put_bucket_versioning", {"VersioningConfiguration": ENABLED}),
    table.LOCKING: ("put_object_lock_configuration", {"ObjectLockConfiguration": RETENTION}),
    table.ACL: ("put_bucket_acl", {"ACL": "public-read"}),
    table.BLOCK: ("put_public_access_block", {"PublicAccessBlockConfiguration": dict.fromkeys(BLOCKS, True)}),
    table.OWNERSHIP: (
        "put_bucket_ownership_controls",
        {"OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}},
    ),
    table.LIFECYCLE: ("put_bucket_lifecycle_configuration", {"LifecycleConfiguration": LIFECYCLE}),
    table.CORS: (
        "put_bucket_cors",
        {"CORSConfiguration": {"CORSRules": [{"AllowedOrigins": [ORIGIN], "AllowedMethods": ["GET"]}]}},
    ),
    table.TAGS: ("put_bucket_tagging", {"Tagging": TAGS}),
    table.ENCRYPTION: ("put_bucket_encryption", {"ServerSideEncryptionConfiguration": {"Rules": [AES256]}}),
    table.NOTIFICATIONS: ("put_bucket_notification_configuration", {"NotificationConfiguration": EVENTS}),
    table.WEBSITE: ("put_bucket_website", {"WebsiteConfiguration": {"IndexDocument": {"Suffix": "a"}}}),
}
BY_PYTHON = {
    table.SLASHES: "fs.folders.drop_slashes({!r})",
    table.QUOTA: f"fs.folders.set_quota({{!r}}, {QUOTA})",
    table.OTHER_PROPERTIES: "fs.folders.set_properties({!r}, Properties().changed(dict(colour='red')), Properties())",
    table.WINDOW: "fs.history.configure({!r}, keep=3600)",
    table.SCHEDULES: "fs.history.configure({!r}, schedules=[Schedule(86_400_000, 3)])",
    table.FEED: "fs.history.configure({!r}, feed=True)",
    table.REDUNDANCY: "fs.folders.set_redundancy({!r}, '1')",
    table.EXEMPTION: "fs.mirrors.exempt({!r})",
}
SCRIPT = """
import sys
from dfs.client import blocking
from dfs.protocol.messages import Schedule
from dfs.protocol.values import Properties
with blocking.connect(sys.argv[1]) as fs:
    {}
"""
AT_MINIO = (
    table.VERSIONING, table.LOCKING, table.POLICY, table.LIFECYCLE, table.SLASHES, table.TAGS, table.QUOTA,
    table.NOTIFICATIONS, table.REPLICATION,
)  # fmt: skip
AT_NEITHER = (table.LOGGING, table.REQUESTER_PAYS)
"""MinIO and dfs always answer that these are off."""

HIDDEN_FROM_S3 = (table.SLASHES, table.QUOTA)
"""An import finds these only at MinIO."""


def public_policy(bucket, pattern="a*"):
    """What it opens is narrowed by a denial."""
    allowing = statement("GetObject", f"{bucket}/{pattern}", Principal="*")
    return policy(allowing, statement("GetObject", f"{bucket}/a-secret", effect="Deny", Principal="*"))


@cache
def clients_at(url):
    clients = {"stranger": boto_client(url, ("", ""), UNSIGNED)}
    clients |= {name: boto_client(url, (name, f"{name}-secret")) for name in USERS}
    for s3 in clients.values():
        s3.meta.events.register("before-send", _close_connection)
    return clients


def abilities(root, bucket):
    """Pairs of who and what is allowed.  The attempts change the bucket, so those that open it come last."""
    url = root.meta.endpoint_url
    top = {"Bucket": bucket}
    version_id = root.list_object_versions(**top, Prefix="z")["Versions"][0]["VersionId"]
    attempts = {
        "get": ("get_object", {"Key": "a"}),
        "get-secret": ("get_object", {"Key": "a-secret"}),
        "list": ("list_objects_v2", {}),
        "put": ("put_object", {"Key": "new", "Body": b"x"}),
        "put-large": ("put_object", {"Key": "large", "Body": bytes(2 * QUOTA)}),
        "erase": ("delete_object", {"Key": "z", "VersionId": version_id}),
        "publish": ("put_bucket_policy", {"Policy": public_policy(bucket, "*")}),
    }
    found = set()
    for what, (operation, arguments) in attempts.items():
        for who, s3 in clients_at(url).items():
            try:
                getattr(s3, operation)(**top, **arguments)
                found.add((who, what))
            except ClientError as error:
                assert error.response["ResponseMetadata"]["HTTPStatusCode"] in (400, 403, 507), error

    for origin in ORIGIN, "https://other.example":
        with closing(HTTPConnection(urlsplit(url).netloc, timeout=30)) as connection:
            headers = {"Origin": origin, "Access-Control-Request-Method": "GET"}
            connection.request("OPTIONS", f"/{bucket}/a", headers=headers)
            if connection.getresponse().getheader("Access-Control-Allow-Origin"):
                found.add((origin, "script"))
    return found


def _close_connection(request, **_):
    """MinIO may drop a connection after a refusal, without saying so."""
    request.headers["Connection"] = "close"


def with_keys(s3):
    return s3.meta.endpoint_url.replace("://", f"://{KEYS[0]}:{KEYS[1]}@")


def shown(s3, bucket, row):
    """The setting as S3 shows it, if it does.  A policy is compared by what it allows."""
    if row.probe is None or row is table.POLICY:
        return None
    answer = getattr(s3, row.probe.operation)(Bucket=bucket)
    assert row.probe.is_set(answer), (bucket, row.title)
    return {name: value for name, value in answer.items() if name not in ("ResponseMetadata", FROM_A_HEADER)}


class CompletenessTests(SynchronousTestCase):
    def test_every_row_is_set(self):
        """A row that nothing sets would pass the test below without being tried."""
        is_set = {*BY_S3, *BY_PYTHON, table.POLICY, table.REGION}  # ``fill`` sets the last two
        self.assertEqual([row.title for row in SETTINGS if row.stored and row not in is_set], [])


class SettingsTests(GuideCase):
    skip = NO_MINIO

    def test_every_row(self):
        """Nobody can do more afterwards.  Where somebody can do less, the setting is named.  What is carried has its
        value."""
        self.start_all()
        rows = {f"row-{number}": row for number, row in enumerate(SETTINGS) if row not in AT_NEITHER}
        at_minio = {f"minio-{name}": row for name, row in rows.items() if row in AT_MINIO}
        at_dfs = {f"dfs-{name}": row for name, row in rows.items() if row.stored}
        self.assertEqual({*at_dfs.values(), *at_minio.values()}, set(rows.values()))
        for s3, buckets in (self.minio_s3, at_minio), (self.source_s3, at_dfs):
            for bucket, row in buckets.items():
                self.fill(s3, bucket, row)
        self.python(BY_PYTHON[row].format(bucket) for bucket, row in at_dfs.items() if row in BY_PYTHON)

        left_out = self.import_from(self.minio_s3) + self.import_from(self.source_s3)
        self.mirror(at_dfs)
        warnings = {bucket: self.restore(bucket, row) for bucket, row in at_dfs.items()}

        for bucket, row in at_minio.items():
            self.check_import(self.minio_s3, bucket, row, abilities(self.minio_s3, bucket), left_out)
        for bucket, row in at_dfs.items():
            before = abilities(self.source_s3, bucket)
            if row not in HIDDEN_FROM_S3:
                self.check_import(self.source_s3, bucket, row, before, left_out)
            self.check_restore(bucket, row, before, warnings[bucket])

    def check_import(self, source, bucket, row, before, left_out):
        after = abilities(self.target_s3, bucket)
        sentences = [each for each in left_out if each.startswith(f"{bucket}: ")]
        self.assertEqual(after - before, set(), (bucket, row.title))
        if row.imports is Fate.NAMED:
            self.assertIn(row.title, *sentences)
        else:
            self.assertEqual(after, before, (bucket, row.title))
        if row.imports is Fate.CARRIED and row is not table.NOTIFICATIONS:  # MinIO's rule has an empty filter
            self.assertEqual(shown(self.target_s3, bucket, row), shown(source, bucket, row))

    def check_restore(self, bucket, row, before, warnings):
        after = abilities(self.source_s3, f"new-{bucket}")
        self.assertEqual(after - before, set(), row.title)
        if row is table.LOCKING:
            self.assertIn("not their former locks", warnings)
        elif row.mirror is Fate.NAMED:
            self.assertRegex(warnings, f"set yourself: .*{row.title}")
        else:
            self.assertEqual(after, before, row.title)
            self.assertEqual(shown(self.source_s3, f"new-{bucket}", row), shown(self.source_s3, bucket, row))

    def start_all(self):
        """MinIO, the cluster that imports, and the source, at which commands run.  All have the same root keys."""
        self.minio_s3 = self.start_minio(**HOOK)
        self.environment |= aws_environment(self.folder, self.url, KEYS) | HOOK
        self.environment |= {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "DFS_REPLICATION": "1"}

        self.serve(2, self.disks("target"))
        self.target_dir = self.dir
        self.target_login = os.path.join(self.dir, "admin.login")
        self.target_s3 = boto_client(f"http://{self.address(2)}:9000", KEYS)

        key = self.environment["DFS_DISK_KEY_FILE"] = os.path.join(self.folder, "disk.key")
        self.assertEqual(self.run_dfs("disk-key", "create", key).returncode, 0)
        self.serve(1, self.disks("source"), "--website-domain", "sites.test")
        self.dfs("protect", "--at-rest")
        self.source_s3 = boto_client(f"http://{self.address(1)}:9000", KEYS)

        for s3 in self.minio_s3, self.source_s3:
            for name, rights in USERS.items():
                self.mc(s3, "admin", "user", "add", "m", name, f"{name}-secret")
                self.mc(s3, "admin", "policy", "attach", "m", rights, "--user", name)

    def mc(self, s3, *words):
        environment = {"HOME": self.folder, "MC_HOST_m": with_keys(s3), "MC_UPDATE": "off"}
        done = subprocess.run([programs("mc") / "mc", *words], env=environment, capture_output=True, timeout=60)
        self.assertEqual(done.returncode, 0, done.stderr)

    def python(self, statements):
        done = self.execute([sys.executable, "-c", SCRIPT.format("; ".join(statements)), f"{self.address(1)}:7001"])
        self.assertEqual(done.returncode, 0, done.stderr)

    def fill(self, s3, bucket, row):
        """Make a bucket with three objects, and with this setting unless Python must set that."""
        region = {"CreateBucketConfiguration": {"LocationConstraint": "eu-west-1"}} if row is table.REGION else {}
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=row is table.LOCKING, **region)
        if row in (table.POLICY, table.BLOCK) and s3 is self.minio_s3:
            s3.put_bucket_policy(Bucket=bucket, Policy=public_policy(bucket))
        elif row in (table.POLICY, table.BLOCK):  # at dfs the denial would hold for the import's key too
            s3.put_bucket_policy(Bucket=bucket, Policy=policy(statement("GetObject", f"{bucket}/a", Principal="*")))

        if row in BY_S3:
            operation, arguments = BY_S3[row]
            getattr(s3, operation)(Bucket=bucket, **arguments)
        elif row is table.QUOTA and s3 is self.minio_s3:
            self.mc(s3, "quota", "set", f"m/{bucket}", "--size", str(QUOTA))
        elif row is table.REPLICATION:
            s3.create_bucket(Bucket="replica")
            for name in bucket, "replica":
                s3.put_bucket_versioning(Bucket=name, VersioningConfiguration=ENABLED)
            self.mc(s3, "replicate", "add", f"m/{bucket}", "--remote-bucket", f"{with_keys(s3)}/replica", "--disable")

        for key in "a", "a-secret", "z":
            s3.put_object(Bucket=bucket, Key=key, Body=b"x")

    def import_from(self, s3):
        """Returns what it has left out."""
        done = self.run_dfs("import", s3.meta.endpoint_url, "--json", "--dir", self.target_dir)
        self.assertEqual(done.returncode, 0, (done.stdout[-1000:], done.stderr))
        return json.loads(done.stdout.splitlines()[-1])["left_out"]

    def mirror(self, buckets):
        """Into the other cluster."""
        run = "fs.mirrors.add({0!r}, {0!r}); fs.mirrors.run({0!r}, 'dfs:copy-{0}', target_login={1!r}, history=False)"
        self.python(run.format(bucket, self.target_login) for bucket in buckets)

    def restore(self, bucket, row):
        """Under another name at the source, which has the same users.  Returns the warnings."""
        places = f"dfs:copy-{bucket}", f"dfs:new-{bucket}"
        words = "mirror", "restore", *places, "--from", self.target_login, "--dir", self.dir
        if row is table.LOCKING:
            refused = self.run_dfs(*words)
            self.assertEqual(refused.returncode, 4, refused.stderr)
            self.dfs("mkdir", f"new-{bucket}/")
            self.dfs("lock", "enable", f"new-{bucket}/", "--mode", "governance", "--for", "1d", "--yes")
        done = self.run_dfs(*words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stderr.decode()
