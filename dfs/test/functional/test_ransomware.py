"""The manual, typed as it is written: all files are overwritten, that is mirrored, and the source is lost."""

import json
import os
from datetime import UTC, datetime
from operator import itemgetter
from pathlib import Path

from botocore.exceptions import ClientError

from dfs.gateway.test.clients import boto_client
from dfs.gateway.test.clients.installed import programs
from dfs.test.functional.test_minio import KEYS, NO_MINIO, GuideCase
from dfs.test.functional.test_sync_s3 import LARGE, aws_environment

GOOD = {"a.jpg": b"a", "2026/b é.jpg": b"b", "gone": b"gone", "film": LARGE * 3}
TIME = "2026-03-01T12:00"
MIRROR_KEYS = ("mirror", "MIRROR-SECRET")


class RansomwareCase(GuideCase):
    def setUp(self):
        super().setUp()
        self.environment["DFS_REPLICATION"] = "1"
        self.url = ""

    def store(self, files, folder):
        for name, content in files.items():
            (path := Path(self.folder, folder, name)).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        self.dfs("sync", folder, "dfs:photos", "--delete")

    def attack(self):
        """Returns a time before it."""
        before = datetime.now(UTC).isoformat(timespec="milliseconds")
        self.bad = {name: b"encrypted" for name in (*GOOD, "pay.txt") if name != "gone"}
        self.store(self.bad, "bad")
        return before

    def fetched(self, folder):
        self.dfs("sync", f"dfs:{folder}", top := Path(self.folder, f"got-{folder}").as_posix(), "--exclude", ".dfs-*")
        return {str(path.relative_to(top)): path.read_bytes() for path in Path(top).rglob("*") if path.is_file()}

    def assert_files(self, folder, files):
        found = self.fetched(folder)
        self.assertEqual({name: found[name] == files.get(name) for name in found}, dict.fromkeys(files, True))


class SecondClusterTests(RansomwareCase):
    def test_good_files_come_back(self):
        """They do from a copy that the first site pushed, whatever its login tries, and from one that was pulled."""
        prepare, push, restore = self.blocks("internals/plain-copies.md", "history-in-a-second-cluster")
        self.start_cluster()
        self.start_cluster()
        first, second = self.machines
        self.type(prepare)
        self.dir = first
        self.store(GOOD, "good")
        self.assertEqual(self.type(push)[1], "")
        Path(self.folder, "first.login").write_text(self.dfs("user", "add", "site2", "--allow", "photos/:read,list"))
        self.dfs("mirror", "add", "pull", "photos", "--user", "site2")
        pull = f"mirror run pull dfs:pulled --from first.login --once --dir {second}".split()
        self.assertEqual(self.run_dfs(*pull).returncode, 0)
        before = self.attack()
        self.type(push.splitlines()[1])
        self.assertEqual(self.run_dfs(*pull).returncode, 0)
        self.lose_cluster()
        self.dir = second
        self.assert_files("photos", self.bad)
        self.assert_files("pulled", self.bad)
        self.erase_with_the_login()
        self.assertEqual(self.type(restore.replace(TIME, before))[1], "")
        self.assert_files("good", GOOD)
        self.dfs("mirror", "restore", "dfs:pulled", "dfs:good2", "--at", before)
        self.assert_files("good2", GOOD)

    def erase_with_the_login(self):
        snapshots, login = self.dfs("snapshot", "list", "photos"), {"DFS_LOGIN": f"{self.folder}/second.login"}
        for words, code in (
            (f"snapshot delete photos {snapshots.splitlines()[1].split()[0]}", 7),
            ("snapshot schedule photos --every 1h --off", 7), ("snapshot schedule photos --every 1d --count 1", 7),
            ("snapshot create photos", 7), ("history drop photos --before now --yes", 7),
            ("rm -r photos/", 0), ("trash empty photos/ --yes", 7),
        ):  # fmt: skip
            self.dfs(*words.split(), code=code, **login)
        self.assertEqual(self.dfs("snapshot", "list", "photos"), snapshots)


class VersionedBucketTests(RansomwareCase):
    skip = NO_MINIO

    def test_good_files_come_back(self):
        """They do from MinIO, whatever the mirror's key tries.  A bucket without versions says that it has no past."""
        mc = programs("mc")
        minio = self.start_minio()
        self.environment |= aws_environment(self.folder, self.url, ("none", "none"))
        self.environment |= {"PATH": f"{mc}{os.pathsep}{os.environ['PATH']}", "MC_UPDATE": "off"}
        Path(self.folder, ".aws").mkdir()
        profile = "[profile {}]\naws_access_key_id = {}\naws_secret_access_key = {}\n".format
        Path(self.folder, ".aws/config").write_text(profile("rescue", *KEYS))
        for alias, keys in {"offsite": KEYS, "mirror": MIRROR_KEYS}.items():
            self.environment[f"MC_HOST_{alias}"] = self.url.replace("//", f"//{':'.join(keys)}@")
        (add,) = self.blocks("backups.md", "to-an-s3-service")
        prepare, restore = self.blocks("internals/mirrors.md", "protect-a-bucket-from-intruders")
        add = add.replace(KEYS[0], MIRROR_KEYS[0])
        self.type(prepare)
        self.start_cluster()
        self.store(GOOD, "good")
        self.type_with_secret(add, MIRROR_KEYS[1])
        self.finish_round()
        self.assertIs(self.document("mirror", "list")["keeps_past"], True)
        minio.create_bucket(Bucket="plain")
        plain = "dfs mirror run plain s3://plain/photos --profile rescue --once --no-encrypt --no-history"
        self.assertIn("keeps no past", self.type(f"dfs mirror add plain photos\n{plain}")[1])
        self.assertIn("the target keeps no history", self.dfs("status"))
        before = self.attack()
        attacked = datetime.now(UTC)
        times = "mirror", "times", "cloud", "--json"
        self.finish_round(
            lambda: json.loads(self.dfs(*times).splitlines()[-1])["time_ms"] > attacked.timestamp() * 1000
        )
        self.type(plain)
        self.lose_cluster()
        self.erase_with_the_key(minio)
        self.start_cluster()
        self.assertEqual(self.type_with_secret(restore.replace(TIME, before))[1], "")
        self.assert_files("photos", GOOD)
        self.assertIn("4 were there already", self.type_with_secret(restore.replace(TIME, before))[0])
        for name in (".dfs-mirror.json", "config"):
            minio.put_object(Bucket="backup", Key=name, Body=b'{"format": 3, "key": "encrypted"}')
        rescue = "--profile", "rescue", "--backup-key", "backup.key"
        self.dfs("mirror", "restore", "s3://backup/photos", "dfs:last", *rescue, "--at", "now")
        self.assert_files("last", self.bad)
        words = f"mirror restore s3://plain/photos dfs:other --profile rescue --at {before}"
        self.assertIn("has no versioning", self.dfs(*words.split(), code=3))

    def erase_with_the_key(self, minio):
        def versions():
            return list(map(itemgetter("Key", "VersionId"), minio.list_object_versions(Bucket="backup")["Versions"]))

        stolen, before = boto_client(self.url, MIRROR_KEYS), versions()
        listed = [{"Key": key, "VersionId": version} for key, version in before]
        rule = {"ID": "x", "Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
        for call, given in (
            (stolen.delete_object, listed[0]),
            (stolen.put_bucket_versioning, {"VersioningConfiguration": {"Status": "Suspended"}}),
            (stolen.put_bucket_lifecycle_configuration, {"LifecycleConfiguration": {"Rules": [rule]}}),
            (stolen.delete_bucket_policy, {}), (stolen.delete_bucket, {}),
        ):  # fmt: skip
            error = self.assertRaises(ClientError, call, Bucket="backup", **given)
            self.assertEqual(error.response["Error"]["Code"], "AccessDenied")
        answer = stolen.delete_objects(Bucket="backup", Delete={"Objects": listed})
        self.assertEqual({each["Code"] for each in answer["Errors"]}, {"AccessDenied"})
        self.assertIn("forbidden", self.type("! mc rm --force --purge mirror/backup/config")[1])
        for key in {key for key, _ in before}:
            stolen.delete_object(Bucket="backup", Key=key)
        self.assertEqual(versions(), before)
