"""The fire drill with an encrypted backup at MinIO, which `dfs serve` runs."""

import json
import os
import re
import shutil
from pathlib import Path
from random import Random

from dfs.gateway.test.clients import boto_client
from dfs.protocol.security.backup_keys import BackupKey
from dfs.test.functional.client_view import all_seen, differences, fill_home
from dfs.test.functional.test_minio import DOC, KEYS, NO_MINIO, GuideCase
from dfs.test.functional.test_sync_s3 import aws_environment

PHOTO = b"the-content-of-a-photo" * 9
FILM = Random(1).randbytes(17 << 20)  # it fills more than one pack
HIDDEN = "the-content-of", "the-tag", "the-metadata", "the-rule", "the-secret", "the-user", "image/x-mine"


class EncryptedDrillTests(GuideCase):
    skip = NO_MINIO or (not shutil.which("restic") and "restic is not installed") or None

    def test_drill(self):
        """MinIO's disk shows neither files nor names, and `restic` restores a file by the manual's steps.  After a
        fire the backup key brings everything back, and the new cluster goes on without copying it again."""
        self.start_minio().create_bucket(Bucket="backup", ObjectLockEnabledForBucket=True)
        self.environment |= aws_environment(self.folder, self.url, KEYS) | {"DFS_REPLICATION": "1"}
        admin = self.start_cluster()
        self.fill(admin)
        seen = all_seen(self, admin)
        self.assertIn("so are the names", self.back_up())
        self.assertIn('"missing": 0, "different": 0', self.dfs("mirror", "check", "cloud", "--json"))
        self.assert_hidden()

        text = (DOC / "backups.md").read_text("utf-8").replace("https://s3.example", self.url)
        lines = re.search(r"^export RESTIC_REPOSITORY.*\nrestic .*", text, re.MULTILINE)[0]
        self.environment["RESTIC_CACHE_DIR"] = os.path.join(self.folder, "restic-cache")
        self.type(lines.replace("YOUR-KEY", KEYS[0]).replace("YOUR-SECRET", KEYS[1]))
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

        before = self.stored_bytes()
        self.back_up("--take-over")
        self.assertLess(self.stored_bytes() - before, len(FILM) // 50)

    def stored_bytes(self):
        versions = boto_client(self.url, KEYS).list_object_versions(Bucket="backup")["Versions"]
        return sum(each["Size"] for each in versions)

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
        files = [each for each in Path(self.folder, "minio").rglob("*") if each.is_file()]
        stored = b"".join(bytes(each.relative_to(self.folder)) + each.read_bytes() for each in files)
        self.assertGreater(len(stored), len(FILM))
        for hidden in (*map(str.encode, HIDDEN), FILM[:32], FILM[-32:], b"photos", b"a.jpg", b'"settings"'):
            self.assertFalse(hidden in stored, hidden)

        secret = BackupKey.parse(Path(self.folder, "backup.key").read_text()).mirror_key.secret
        self.assertFalse(any(secret in each.read_bytes() for each in Path(self.dir).rglob("*") if each.is_file()))
