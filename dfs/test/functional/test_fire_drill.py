"""doc/backups.md: all is backed up, all disks are lost, and it comes back."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path

from botocore.exceptions import ClientError

from dfs.client.sync.test.line import Line
from dfs.client.sync.test.proxy import Proxy
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, StandIn
from dfs.gateway.test.clients import boto_client
from dfs.test.functional.client_view import all_seen, differences, fill_home, objects_seen
from dfs.test.functional.test_minio import KEYS, NO_MINIO, GuideCase
from dfs.test.functional.test_released import RELEASE_0_5_0, RELEASE_0_6_0, released_command
from dfs.test.functional.test_sync_s3 import aws_environment, bucket_contents

HOOK = "http://127.0.0.1:9/events"  # nothing matches its rule, so it is never called

# The manual stores the target (test_mirror.py).  These lines use a profile, and end when their work is done.
PROFILE = """[profile offsite]
endpoint_url = {}
region = us-east-1
aws_access_key_id = {}
aws_secret_access_key = {}
"""
ADD = "dfs mirror add cloud --all --backup-key backup.key --no-encrypt --no-history\n"
RUN = "dfs mirror run cloud s3://backup --profile offsite --once"
BACK_UP = f"{ADD}{RUN}\ndfs mirror check cloud s3://backup --profile offsite\n"
RESTORE = "dfs mirror restore s3://backup --all --backup-key backup.key --profile offsite\n"
TAKE_OVER = f"{ADD}{RUN} --take-over\n"


def bad_line(seed):
    return Line(seed, failures=0.03, break_after=8 << 20, outage=1.0)


class StandInCase(GuideCase):
    def setUp(self):
        super().setUp()
        self.service = StandIn(ALL_LIMITS)
        self.addCleanup(self.service.stop)
        self.url = self.service.url
        self.environment |= aws_environment(self.folder, self.url, ("none", "none")) | {"DFS_REPLICATION": "1"}

    def make_profile(self, url):
        self.url = url
        Path(self.folder, ".aws").mkdir(exist_ok=True)
        Path(self.folder, ".aws/config").write_text(PROFILE.format(url, *KEYS))


class FireDrillTests(StandInCase):
    def test_fire_drill(self):
        """One cluster feeds a second cluster, the stand-in, and MinIO if that is installed.  Each mends it while it
        works, and gives it back after a fire, as clients saw it.  The line to the services is bad."""
        back_up, restore, take_over = BACK_UP, RESTORE, TAKE_OVER
        first_site, second_site, restore_far = self.blocks("internals/plain-copies.md", "to-a-second-cluster")[:3]
        services = self.start_services()
        self.start_cluster()
        admin = self.start_cluster()
        second, first = self.machines
        self.fill(admin)
        self.assertIn("backup  missing for ", self.dfs("status"))

        for name, service in services.items():
            self.make_profile(service.url)
            self.type(back_up.replace("cloud", name))
        self.assertEqual(self.service.hasty, [])  # a write whose answer was lost is repeated sooner
        self.service.line = bad_line(seed=1)
        self.add_odd_names(admin)
        for name, service in services.items():
            self.make_profile(service.url)
            self.type(back_up.replace("cloud", name).partition("\n")[2])
        self.type(first_site)
        self.assertNotRegex(self.dfs("status"), "missing for|theft")
        self.dir = second
        self.type(second_site)
        for each in self.service.objects().values():
            self.assertNotIn(b"chosen-secret", each.body)

        self.dir = first
        self.seen = all_seen(self, admin)
        self.assertEqual(self.seen["home/site/index.html"]["content-type"], "text/html")
        self.assertIn("x-amz-checksum-sha256", self.seen["home/s3/described"])
        for service in services.values():
            self.make_profile(service.url)
            self.mend_and_check(admin, restore)
        self.mend_and_check(admin, restore_far)

        self.lose_cluster()
        for name, service in services.items():
            self.make_profile(service.url)
            self.restore_and_check(restore)
            self.assertRegex(self.type(take_over.replace("cloud", name))[0], "all buckets as of .*: copied 0 files")
            self.lose_cluster()
            self.assertTrue(service.line.breaks and service.line.failed)
        self.restore_and_check(restore_far)

    def start_services(self):
        """The targets that speak S3, by the name of their mirror."""
        services = {"cloud": self.service}
        if not NO_MINIO:
            self.start_minio().create_bucket(Bucket="backup", ObjectLockEnabledForBucket=True)
            services["minio"] = Proxy(self.url)
            self.addCleanup(services["minio"].stop)
            services["minio"].line = bad_line(seed=0)
        self.environment.pop("AWS_MAX_ATTEMPTS", None)
        return services

    def add_odd_names(self, admin):
        """Names that MinIO would hide or refuse."""
        self.dfs("rm", "home/taxes")
        self.dfs("put", "-", f"home/{'l' * 700}", data=b"its alias needs a label")
        for key in ("taxes/2026.pdf", "site/private", "odd//name", "n" * 300, "line\tbreak"):
            admin.put_object(Bucket="home", Key=key, Body=key.encode())

    def mend_and_check(self, admin, block):
        """The working cluster gets deleted files back, and keeps a new one."""
        for key in ("put.html", "s3/described", "site/start", "site/private/", "taxes/2026.pdf", "odd//name"):
            admin.delete_object(Bucket="home", Key=key)
        admin.put_object(Bucket="photos", Key="new", Body=b"new")
        self.type(block)
        self.assertEqual(admin.get_object(Bucket="photos", Key="new")["Body"].read(), b"new")
        admin.delete_object(Bucket="photos", Key="new")
        self.assertEqual(differences(self.seen, all_seen(self, admin)), {})

    def fill(self, admin):
        """Files from every way in, versions, locks, users and event rules."""
        fill_home(self, admin)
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
        self.assertIn("3 buckets and 2 users" if "--from" in block else "3 buckets and 1 user", self.type(block)[0])
        self.assertEqual(differences(self.seen, all_seen(self, admin)), {})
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
        with released_command(self, RELEASE_0_5_0):
            admin = self.start_cluster()
            admin.create_bucket(Bucket="photos")
            admin.put_object(Bucket="photos", Key="old", Body=b"old", Metadata={"camera": "x"})
            run = "mirror", "run", "cloud", "s3://backup/photos", "--once"
            self.dfs("mirror", "add", "cloud", "photos")
            self.service.profile = AMAZON  # 0.5.0 needs more of a service
            self.assertEqual(self.document(*run)["files"], 1)
        self.upgrade_clusters()
        state = self.service.objects()["photos/.dfs-mirror.json"].body
        self.assertNotIn(b'"exposure"', state)
        self.assertTrue(json.loads(state).get("source"), "0.5.0 could not read the cluster's lineage")

        admin.put_object(Bucket="photos", Key="new", Body=b"new")
        result = self.document(*run)
        self.assertEqual((result["files"], result["compared_all"]), (1, False))
        self.assertEqual(self.document("mirror", "check", "--quick", *run[2:4])["same"], 2)

    def test_all_buckets_of_0_6_0(self):
        """A mirror that the command of 0.6.0 has run copies nothing again, to a service or to a cluster.  Its backups
        give back all but what they have not recorded."""
        self.service.profile = AMAZON
        with released_command(self, RELEASE_0_6_0):
            self.start_cluster()
            admin = self.start_cluster()
            second, first = self.machines
            fill_home(self, admin)
            self.dir = second
            Path(self.folder, "far.login").write_text(self.dfs("user", "add", "site", "--allow", "backup/:all"))
            Path(self.folder, "far.login").chmod(0o600)
            self.dir = first
            targets = {"cloud": ("s3://backup",), "far": ("dfs:backup", "--to", "far.login")}
            for name, target in targets.items():
                self.dfs("mirror", "add", name, "--all", "--backup-key", "backup.key")
                self.dfs("mirror", "run", name, *target, "--once")
        self.upgrade_clusters()
        source = objects_seen(admin)

        for name, target in targets.items():
            restored = self.start_cluster()
            address = [word.replace("--to", "--from") for word in target]
            self.dfs("mirror", "restore", *address, "--all", "--backup-key", "backup.key")
            found = differences(source, objects_seen(restored))
            self.assertEqual({each for each in found if not self.is_unrecorded(name, *each)}, set(), found)
            self.lose_cluster()

        self.dir = first
        admin.put_object(Bucket="home", Key="new", Body=b"new")
        for name, target in targets.items():
            self.assertRegex(
                self.dfs("mirror", "run", name, *target, "--once"), "all buckets as of .*: copied 1 file\\b"
            )
            checked = self.document("mirror", "check", name, *target, "--quick")  # as a round that compares all does
            self.assertEqual(checked["same"], len(source))  # the new file in place of the bucket

    def is_unrecorded(self, mirror, name, field):
        """Whether doc/internals/mirrors.md says that a backup of 0.6.0 does not give this value back."""
        came_by_s3 = name.startswith("home/s3/")
        if field in ("made", "last-modified", "listed") and not came_by_s3:
            return True
        new_etags = ["home/mine/log.txt"] + ["home/s3/parts", "home/taxes"] * (mirror == "cloud")
        if field in ("etag", "listed") and name in new_etags:
            return True
        return mirror == "cloud" and field.startswith("x-amz-checksum-")
