"""The first part of doc/backups.md, typed as it is written: all is backed up, all disks are lost, and it comes back."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

from botocore.exceptions import ClientError

from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, StandIn
from dfs.gateway.test.clients import boto_client
from dfs.test.functional.test_minio import NO_MINIO, GuideCase
from dfs.test.functional.test_released import released_command
from dfs.test.functional.test_sync_s3 import aws_environment, bucket_contents

RELEASE_0_5_0 = "368154ca"
HOOK = "http://127.0.0.1:9/events"  # nothing matches its rule, so it is never called


class StandInCase(GuideCase):
    def setUp(self):
        super().setUp()
        self.service = StandIn(ALL_LIMITS)
        self.addCleanup(self.service.stop)
        self.url = self.service.url
        self.environment |= aws_environment(self.folder, self.url, ("none", "none")) | {"DFS_REPLICATION": "1"}

    def make_profile(self, url):
        self.url = url
        Path(self.folder, ".aws/config").unlink(missing_ok=True)
        self.type(self.blocks("backups.md")[0])


class FireDrillTests(StandInCase):
    def test_fire_drill(self):
        """One cluster feeds a second cluster, the stand-in, and MinIO if that is installed.  Each gives it back."""
        _, back_up, restore, take_over, first_site, second_site, restore_far = self.blocks("backups.md")[:7]
        services = {"cloud": self.service.url}
        if not NO_MINIO:
            self.start_minio().create_bucket(Bucket="backup")
            services["minio"] = self.url
        self.start_cluster()
        self.fill(self.start_cluster())
        second, first = self.machines
        self.assertIn("backup  missing for photos/", self.dfs("status"))

        for name, url in services.items():
            self.make_profile(url)
            self.type(back_up.replace("cloud", name))
        self.type(first_site)
        self.assertNotRegex(self.dfs("status"), "missing for|theft")
        self.dir = second
        self.type(second_site)
        self.assertEqual(self.service.hasty, [])
        for each in self.service.objects().values():
            self.assertNotIn(b"chosen-secret", each.body)

        self.dir = first
        self.lose_cluster()
        for name, url in services.items():
            self.make_profile(url)
            self.restore_and_check(restore)
            if name == "cloud":
                self.assertRegex(self.type(take_over)[0], "all buckets as of .*: copied 0 files")
            self.lose_cluster()
        self.restore_and_check(restore_far)

    def fill(self, admin):
        """Versions, locks, users and event rules."""
        admin.create_bucket(Bucket="photos")
        admin.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        for body in (b"first", b"second" * 50_000):
            admin.put_object(Bucket="photos", Key="2026/a é.jpg", Body=body, Tagging="k=v", ContentType="image/jpeg")
        self.photos = bucket_contents(admin, "photos")

        admin.create_bucket(Bucket="records", ObjectLockEnabledForBucket=True)
        self.locked_until = datetime.now(UTC).replace(microsecond=0) + timedelta(days=30)
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": self.locked_until}
        admin.put_object(Bucket="records", Key="tax", Body=b"tax", **lock)

        self.dfs("notify", "add", HOOK, "--name", "app")
        self.dfs("notify", "events", "photos", "--to", "app", "--prefix", "in/")
        self.rules = admin.get_bucket_notification_configuration(Bucket="photos")["QueueConfigurations"]

        self.app = self.keys_of("add", "app", "--allow", "photos/:read,list")
        self.revoked = self.keys_of("key", "app")
        self.dfs("user", "revoke", "app", "--key", self.revoked[0])
        self.dfs("user", "key", "app", "--access-key", "chosen", data=b"chosen-secret\n")

    def keys_of(self, *words):
        made = json.loads(self.dfs("user", *words, "--json"))
        return made["access_key_id"], made["secret_access_key"]

    def restore_and_check(self, block):
        admin = self.start_cluster()
        self.assertIn("2 buckets and 2 users" if "--from" in block else "2 buckets and 1 user", self.type(block)[0])
        url = admin.meta.endpoint_url
        for keys in (self.app, ("chosen", "chosen-secret")):
            self.assertEqual(bucket_contents(boto_client(url, keys), "photos"), self.photos)
        self.assertRaises(ClientError, boto_client(url, self.app).get_object, Bucket="records", Key="tax")
        self.assertRaises(ClientError, boto_client(url, self.revoked).list_objects_v2, Bucket="photos")

        self.assertEqual(admin.get_bucket_versioning(Bucket="photos")["Status"], "Enabled")
        rules = admin.get_bucket_notification_configuration(Bucket="photos")["QueueConfigurations"]
        self.assertEqual(rules, self.rules)
        locked = admin.head_object(Bucket="records", Key="tax")
        self.assertEqual(locked["ObjectLockRetainUntilDate"], self.locked_until)
        self.assertRaises(ClientError, admin.delete_object, Bucket="records", Key="tax", VersionId=locked["VersionId"])


class ReleasedMirrorTests(StandInCase):
    def test_goes_on(self):
        """From the state and the objects that the command of 0.5.0 wrote, only what is new is copied."""
        admin = self.start_cluster()
        admin.create_bucket(Bucket="photos")
        admin.put_object(Bucket="photos", Key="old", Body=b"old", Metadata={"camera": "x"})
        run = "mirror", "run", "cloud", "s3://backup/photos", "--once"
        self.dfs("mirror", "add", "cloud", "photos")
        self.service.profile = AMAZON  # 0.5.0 needs more of a service
        with released_command(self, RELEASE_0_5_0):
            self.assertEqual(self.document(*run)["files"], 1)
        self.assertNotIn(b'"exposure"', self.service.objects()["photos/.dfs-mirror.json"].body)

        admin.put_object(Bucket="photos", Key="new", Body=b"new")
        result = self.document(*run)
        self.assertEqual((result["files"], result["compared_all"]), (1, False))
        self.assertEqual(self.document("mirror", "check", "--quick", *run[2:4])["same"], 2)

        # It would copy nothing, report success, and replace the catalog at the target.
        self.dfs("mirror", "add", "all", "--all", "--backup-key", Path(self.folder, "backup.key").as_posix())
        with released_command(self, RELEASE_0_5_0):
            self.assertIn("upgrade dfs", self.dfs("mirror", "run", "all", "s3://backup/all", "--once", code=1))
        self.assertNotIn("all/.dfs-mirror.json", self.service.objects())
