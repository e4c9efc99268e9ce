"""`dfs sync`, and the guide on backups as it is written, against a real MinIO (`minio` in PATH)."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from random import Random

from dfs.cli.cluster.config import free_ports
from dfs.gateway.test.clients import boto_client
from dfs.manual import pages
from dfs.test.functional.cluster import TIMEOUT, end
from dfs.test.functional.served import ServeCase
from dfs.test.functional.test_sync_s3 import DESCRIBED, LARGE, aws_environment, bucket_contents, put_in_parts

DOC = Path(__file__).parents[3] / "doc"
KEYS = ("minio-user", "minio-secret")
NO_MINIO = None if shutil.which("minio") else "MinIO is not installed"


class GuideCase(ServeCase):
    def setUp(self):
        super().setUp()
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith("AWS_")}
        self.machines = {}

    def start_minio(self, host="127.0.0.1", port=0, **more):
        free, console = free_ports(2, Random())
        port = port or free
        settings = {
            "MINIO_ROOT_USER": KEYS[0],
            "MINIO_ROOT_PASSWORD": KEYS[1],
            "MINIO_UPDATE": "off",
            "MINIO_BROWSER": "off",
        }
        self.minio = server = subprocess.Popen(
            ["minio", "server", "minio", "--address", f"{host}:{port}", "--console-address", f"127.0.0.1:{console}"],
            env={"PATH": os.environ["PATH"], "HOME": self.folder, **settings, **more}, cwd=self.folder,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        self.addCleanup(end, server)
        self.assertTrue(any(line.startswith(b"API:") for line in server.stdout), "MinIO did not start")
        self.url = f"http://{host}:{port}"
        return boto_client(self.url, KEYS)

    def start_cluster(self):
        """A new one, on an address of its own.  Returns an S3 client."""
        host = len(self.served) + 1
        self.machines[self.disks(f"disk{host}")[0]] = self.serve(host, self.disks(f"disk{host}"))
        return boto_client(f"http://{self.address(host)}:9000", self.admin_keys())

    def upgrade_clusters(self):
        """Start each cluster again, with this version."""
        chosen = self.dir
        for host, (disk, served) in enumerate(self.machines.items(), 1):
            self.assertEqual(served.stop(), 0)
            self.machines[disk] = self.serve(host, [disk])
        self.dir = chosen

    def blocks(self, page, section="", language="sh"):
        """The blocks of commands on a page, or in the section with this anchor."""
        text = (DOC / page).read_text("utf-8").replace("YOUR-KEY", KEYS[0]).replace("YOUR-SECRET", KEYS[1])
        if section:
            text = pages.section(text, section)
        text = re.sub(r"https?://(\w+\.example|localhost)(:\d+)?", self.url, text)
        return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)

    def type(self, block):
        """What it printed on stdout and on stderr."""
        dfs = f'dfs() {{ {shlex.quote(sys.executable)} -m dfs.cli.entry --dir {shlex.quote(self.dir)} "$@"; }}'
        done = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", f"{dfs}\n{block}"], env=self.environment, cwd=self.folder,
            capture_output=True, text=True, check=False, timeout=2 * TIMEOUT,
        )  # fmt: skip
        self.assertEqual(done.returncode, 0, (block, done.stderr))
        return done.stdout, done.stderr

    def type_with_secret(self, block, secret=KEYS[1]):
        return self.type(f"{{ {block} }} <<< {secret}")

    def finish_round(self, is_copied=lambda: True):
        """Have the mirror `cloud`, which `dfs serve` runs, copy the waiting changes."""
        self.dfs("mirror", "change", "cloud", "--now")  # only once, because it starts the mirror anew

        def is_current():
            return is_copied() and re.search(r"(?m)^\s*cloud\b.*\): current", self.dfs("mirror", "list"))

        self.until(is_current, "a current mirror")

    def lose_cluster(self):
        self.power_off(self.machines[self.dir])
        shutil.rmtree(self.dir)


class MinioTests(GuideCase):
    skip = NO_MINIO

    def test_guides(self):
        """All buckets move in with their settings named, are mirrored, and come back twice after a cluster is lost."""
        minio = self.start_minio()
        self.environment |= {**aws_environment(self.folder, self.url, KEYS), "DFS_REPLICATION": "1"}
        ours = self.start_cluster()
        for bucket in ("photos", "logs", "empty"):
            minio.create_bucket(Bucket=bucket)
        for key in ("2026/a b+c%é😀.jpg", "dir/", "gone", "retagged"):
            minio.put_object(
                Bucket="photos", Key=key, Body=b"" if key == "dir/" else key.encode(), Tagging="k=v", **DESCRIBED
            )
        put_in_parts(minio, "photos", "film", *[LARGE] * 3, b"end")
        minio.put_bucket_versioning(Bucket="logs", VersioningConfiguration={"Status": "Enabled"})
        rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}
        minio.put_bucket_lifecycle_configuration(Bucket="logs", LifecycleConfiguration={"Rules": [rule]})

        copy = "dfs sync s3:// dfs: --dry-run\ndfs sync s3:// dfs:"
        switch = "dfs sync s3:// dfs: --delete\ndfs sync s3:// dfs: --delete --checksum --dry-run"
        named = self.type(copy)[1].splitlines()
        self.assertEqual(
            set(named),
            {"dfs: s3://logs has settings that are not copied: versioning and old versions, lifecycle rules"},
        )
        self.assertIn(named[0], (DOC / "files.md").read_text("utf-8"))
        self.assertEqual([each["Name"] for each in ours.list_buckets()["Buckets"]], ["empty", "logs", "photos"])
        self.assertEqual(*(side.head_object(Bucket="photos", Key="gone")["LastModified"] for side in (ours, minio)))
        minio.delete_object(Bucket="photos", Key="gone")
        minio.put_object_tagging(Bucket="photos", Key="retagged", Tagging={"TagSet": [{"Key": "new", "Value": "1"}]})
        self.assertEqual(re.findall("would .*", self.type(switch)[0]), ["would update photos/retagged"])
        self.type("dfs sync s3:// dfs: --checksum")
        photos = bucket_contents(minio, "photos")
        self.assertEqual(bucket_contents(ours, "photos"), photos)
        self.emptied_buckets(minio, ours, switch)

        minio.create_bucket(Bucket="backup", ObjectLockEnabledForBucket=True)
        own = {"AWS_ENDPOINT_URL": ours.meta.endpoint_url, "AWS_ACCESS_KEY_ID": "of-the-cluster"}
        self.environment |= own  # the flags count before them
        ours.put_bucket_tagging(Bucket="photos", Tagging={"TagSet": [{"Key": "site", "Value": "first"}]})
        first, check, restore, take_over = self.blocks("internals/plain-copies.md", "one-bucket-to-an-s3-service")
        self.type_with_secret(first)
        self.finish_round()
        self.assertEqual(self.type(check), ("4 same\n", ""))
        self.refused_name(minio)
        self.lose_cluster()
        ours = self.start_cluster()
        self.assertEqual(self.type_with_secret(restore)[1], "")
        restored = bucket_contents(ours, "photos")
        self.assertEqual(restored, photos)
        self.assertEqual(ours.get_bucket_tagging(Bucket="photos")["TagSet"], [{"Key": "site", "Value": "first"}])
        copied = minio.head_object(Bucket="backup", Key="photos/film")["LastModified"]
        self.type_with_secret(take_over)
        self.finish_round()
        self.assertEqual(minio.head_object(Bucket="backup", Key="photos/film")["LastModified"], copied)
        self.second_site(*self.blocks("internals/plain-copies.md", "one-bucket-to-a-second-cluster"), restored)

    def emptied_buckets(self, minio, ours, switch):
        """One that has lost its last object is emptied here too.  One that was made anew is taken for a mistake."""
        for is_new in (False, True):
            minio.put_object(Bucket="empty", Key="last", Body=b"last")
            self.type("dfs sync s3://empty dfs:empty")
            minio.delete_object(Bucket="empty", Key="last")
            if is_new:
                minio.delete_bucket(Bucket="empty")
                minio.create_bucket(Bucket="empty")
                self.assertIn("remove everything", self.dfs("sync", "s3://", "dfs:", "--delete", code=1))
            else:
                self.assertEqual(self.type(switch.splitlines()[1])[0], "would delete empty/last\n")
                self.assertNotIn("would", self.type(switch)[0])
            self.assertEqual(ours.list_objects_v2(Bucket="empty")["KeyCount"], int(is_new))

    def refused_name(self, minio):
        """MinIO takes no name with an empty part, so that file gets an alias."""

        def objects():
            return minio.list_objects_v2(Bucket="backup")["KeyCount"]

        before = objects()
        self.dfs("put", "-", "--name", "photos/a//b", data=b"odd")
        self.dfs("put", "-", "photos/new", data=b"new")
        self.finish_round(lambda: objects() == before + 2)
        self.assertEqual(self.document("status")["mirrors"][0]["refused"], 0)
        self.dfs("rm", "--name", "photos/a//b", "--name", "photos/new")
        self.finish_round(lambda: objects() == before)

    def second_site(self, add, run, promote, photos):
        self.type(add)
        first, theirs, second = self.dir, self.start_cluster(), self.dir
        self.assertEqual(self.type(run)[1], "")
        self.dir = first
        self.lose_cluster()
        self.dir = second
        self.assertEqual(self.type(promote)[1], "")
        promoted = bucket_contents(theirs, "photos")
        del promoted[".dfs-mirror.json"]
        self.assertEqual(promoted, photos)
