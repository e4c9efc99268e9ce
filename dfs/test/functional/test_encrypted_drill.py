"""The fire drill with an encrypted backup at MinIO, which `dfs serve` runs."""

import json
import os
import re
import shutil
import sys
from pathlib import Path
from random import Random

from dfs.gateway.test.clients import boto_client
from dfs.protocol.security.backup_keys import BackupKey
from dfs.test.functional.client_view import all_seen, differences, fill_home
from dfs.test.functional.test_minio import DOC, KEYS, NO_MINIO, GuideCase
from dfs.test.functional.test_sync_s3 import aws_environment

PHOTO = b"the-content-of-a-photo" * 9
FILM = Random(1).randbytes(17 << 20)  # it goes in parts
HIDDEN = "the-content-of", "the-tag", "the-metadata", "the-rule", "the-secret", "the-user", "image/x-mine"


class EncryptedDrillTests(GuideCase):
    skip = NO_MINIO or (not shutil.which("age") and "age is not installed") or None

    def test_drill(self):
        """MinIO's disk shows nothing but names, and `age` opens a file by the manual's steps.  After a
        fire the backup key brings everything back, and the new cluster goes on without copying it again."""
        self.start_minio().create_bucket(Bucket="backup", ObjectLockEnabledForBucket=True)
        self.environment |= aws_environment(self.folder, self.url, KEYS) | {"DFS_REPLICATION": "1"}
        self.environment["PATH"] += os.pathsep + os.path.dirname(sys.executable)  # for aws
        admin = self.start_cluster()
        self.fill(admin)
        seen = all_seen(self, admin)
        self.assertIn("names and sizes stay visible", self.back_up())
        self.assertIn('"missing": 0, "different": 0', self.dfs("mirror", "check", "cloud", "--json"))
        self.assert_hidden()

        text = (DOC / "backups.md").read_text("utf-8").replace("https://s3.example", self.url)
        self.type(re.search(r"^aws s3 cp .*\nage -d .*", text, re.MULTILINE)[0])
        self.assertEqual(Path(self.folder, "a.jpg").read_bytes(), PHOTO)

        self.lose_cluster()
        admin = self.start_cluster()
        restore = "mirror", "restore", "s3://backup", "--all"
        self.assertIn("holds an encrypted backup", self.dfs(*restore, code=7))
        self.assertIn("2 buckets and 1 user", self.dfs(*restore, "--backup-key", "backup.key"))
        self.assertEqual(differences(seen, all_seen(self, admin)), {})
        user = boto_client(admin.meta.endpoint_url, ("chosen", "the-secret"))
        self.assertEqual(user.get_object(Bucket="photos", Key="film")["Body"].read(), FILM)
        self.assertEqual(admin.get_bucket_lifecycle_configuration(Bucket="photos")["Rules"][0]["ID"], "the-rule")

        self.back_up("--take-over")
        versions = boto_client(self.url, KEYS).list_object_versions(Bucket="backup", Prefix="photos/film")
        self.assertEqual(len(versions["Versions"]), 1)

    def fill(self, admin):
        fill_home(self, admin)
        admin.create_bucket(Bucket="photos")
        described = {"Tagging": "k=the-tag", "Metadata": {"k": "the-metadata"}, "ContentType": "image/x-mine"}
        admin.put_object(Bucket="photos", Key="a.jpg", Body=PHOTO, **described)
        admin.put_object(Bucket="photos", Key="film", Body=FILM, **described)
        admin.put_object(Bucket="photos", Key="wordy/", Body=b"", Metadata={"k": "the-metadata" * 150})
        rule = {"ID": "the-rule", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}
        admin.put_bucket_lifecycle_configuration(Bucket="photos", LifecycleConfiguration={"Rules": [rule]})
        self.dfs("user", "add", "the-user", "--allow", "photos/:read", "--access-key", "chosen", data=b"the-secret")

    def back_up(self, *more):
        """Add the mirror, and wait for its first round.  Returns what the command printed."""
        target = "--to", "s3://backup", "--endpoint-url", self.url, "--access-key", KEYS[0]
        said = self.dfs("mirror", "add", "cloud", "--all", *target, *more, data=KEYS[1].encode())
        self.until(lambda: json.loads(self.dfs("mirror", "list", "--json"))["state"] == "current", "the first round")
        return said

    def assert_hidden(self):
        """Nothing of the files lies on MinIO's disk, and their key does not lie open on that of the cluster."""
        stored = b"".join(each.read_bytes() for each in Path(self.folder, "minio").rglob("*") if each.is_file())
        self.assertIn(b"age-encryption.org/v1", stored)
        for hidden in (*map(str.encode, HIDDEN), FILM[:32], FILM[-32:], b"stamp=", b'"settings"'):
            self.assertFalse(hidden in stored, hidden)

        secret = BackupKey.parse(Path(self.folder, "backup.key").read_text()).mirror_key.secret
        self.assertFalse(any(secret in each.read_bytes() for each in Path(self.dir).rglob("*") if each.is_file()))
