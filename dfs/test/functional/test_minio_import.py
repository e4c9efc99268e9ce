"""The guide on moving in, typed as it is written: from a real MinIO that has the same address and port."""

import json
import os
import re
import shlex
import subprocess
import sys
from http.client import HTTPConnection

from dfs.client.importing.test import estate
from dfs.client.sync.test.proxy import Proxy
from dfs.gateway.test.clients import boto_client
from dfs.test.functional.test_minio import KEYS, NO_MINIO, GuideCase
from dfs.test.functional.test_sync_s3 import LARGE, aws_environment, put_in_parts


class ImportTests(GuideCase):
    skip = NO_MINIO

    def test_guide(self):
        """After a kill and more writes both sides are equal, and what was changed in dfs is never overwritten."""
        self.theirs = self.start_minio(self.address(1), 9000)
        self.environment |= aws_environment(self.folder, self.url, KEYS) | {"DFS_ADDRESS": self.address(1)}
        self.dir = os.path.join(self.folder, "data")
        estate.set_up(self.url, KEYS)
        estate.fill(self.theirs, range(60))
        put_in_parts(self.theirs, "versioned", "film", LARGE, b"end")
        beside, first, last, in_place = self.blocks("from-minio.md")[:4]  # bench/lab/move.py has the rest
        served = self.serve_as(beside)
        self.ours = boto_client(f"http://{self.address(1)}:9100", KEYS)

        self.assertIn("plain: 15 versions with", self.dfs("import", self.url, "--dry-run"))
        self.assertEqual((self.ours.list_buckets()["Buckets"], "anna" in self.dfs("user", "list")), ([], False))
        self.killed()
        told = self.type(first)[0]
        self.assertRegex(told, r"Left out:\n  versioned: the lifecycle rule \w+: dfs does not support ExpiredObjectAll")
        self.assertIn("public, CORS: every origin", told)
        self.settings()
        estate.change(self.theirs, range(20))
        self.theirs.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Suspended"})
        self.theirs.delete_object(Bucket="versioned", Key="from-before")
        self.assertRegex(self.type(last)[0], r"Copied 7 versions with .*, updated 6, deleted 4\.")
        self.assertEqual(estate.seen(self.ours), estate.seen(self.theirs))
        self.conflicts()
        self.mass_delete()

        rights = estate.rights(self.theirs)
        self.minio.kill()
        self.minio.wait()
        served.stop()
        self.serve_as(in_place)
        self.assertEqual(estate.rights(boto_client(self.url, KEYS)), rights)
        self.other_service()

    def test_unlike_sides(self):
        """MinIO is behind a proxy, narrows CORS and hides a key.  dfs has two of its buckets, with other settings."""
        theirs = self.start_minio(MINIO_API_CORS_ALLOW_ORIGIN="https://app.example")
        self.addCleanup((proxy := Proxy(self.url)).stop)
        self.url, self.dir = proxy.url, os.path.join(self.folder, "data")
        self.environment |= aws_environment(self.folder, self.url, KEYS) | {"DFS_ADDRESS": self.address(1)}
        self.serve_as("MINIO_DEFAULT_BUCKETS=open:download,brief\n" + self.blocks("from-minio.md")[0])
        ours = boto_client(f"http://{self.address(1)}:9100", KEYS)
        for bucket in "open", "brief", "new":
            theirs.create_bucket(Bucket=bucket)
            theirs.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
            for _ in range(3):
                theirs.put_object(Bucket=bucket, Key="a/b", Body=b"kept")
        rule = {"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 1}}
        ours.put_bucket_lifecycle_configuration(Bucket="brief", LifecycleConfiguration={"Rules": [rule]})
        written = theirs.head_object(Bucket="new", Key="a/b")["ResponseMetadata"]["HTTPHeaders"]["date"]
        self.until(lambda: theirs.list_buckets()["ResponseMetadata"]["HTTPHeaders"]["date"] != written, "a second")
        result = self.run_import(code=4)
        self.assertEqual((result["copied"], result["failed"]), (3, 2))
        self.assertIn("new: CORS", "".join(result["left_out"]))
        self.assertNotIn("users", "".join(result["left_out"]))

        theirs.put_object(Bucket="new", Key="a", Body=b"")
        self.assertIn("'a/b'", "".join(self.run_import("--bucket", "new")["left_out"]))
        self.assertEqual(ours.get_object(Bucket="new", Key="a/b")["Body"].read(), b"kept")

    def test_container_without_a_volume(self):
        """A move is refused while the disk goes with the container, and only so long."""
        theirs = self.start_minio()
        theirs.create_bucket(Bucket="photos")
        theirs.put_object(Bucket="photos", Key="a", Body=b"only copy")
        self.environment |= aws_environment(self.folder, self.url, KEYS)
        move = "import", self.url, "--move", "--yes", "--bucket", "photos"
        disks = self.drives("in-memory")

        served = self.serve(1, disks, DFS_CONTAINER="1")
        self.assertIn("is deleted with its container", self.dfs(*move, code=2))
        served.stop()
        self.serve(1, disks)
        self.assertIn("Erased 1 version", self.dfs(*move))

    def test_upload_in_flight(self):
        """An upload that began before the move stops it, and the next move brings what it has stored."""
        theirs = self.start_minio()
        theirs.create_bucket(Bucket="photos")
        theirs.put_object(Bucket="photos", Key="a", Body=b"old")
        self.environment |= aws_environment(self.folder, self.url, KEYS)
        self.serve(1, self.disks("data"))
        move = "import", self.url, "--move", "--yes", "--bucket", "photos"

        signed = theirs.generate_presigned_url("put_object", {"Bucket": "photos", "Key": "a"})
        upload = HTTPConnection(self.url.removeprefix("http://"))
        self.addCleanup(upload.close)
        upload.request("PUT", signed.removeprefix(self.url), b"ne", {"Content-Length": "3"})
        self.assertIn("still receiving 1 upload", self.dfs(*move, code=1))

        upload.send(b"w")
        self.assertEqual(upload.getresponse().status, 200)
        versions = theirs.list_object_versions(Bucket="photos")["Versions"]
        self.assertEqual([each["VersionId"] for each in versions], ["null"])  # although versioning is on by now
        self.assertIn("Erased 1 version", self.dfs(*move))
        self.assertEqual(self.dfs("get", "photos/a", "-"), "new")

    def other_service(self):
        """From Python, and in pages of three.  The source is our own gateway, which lists neither tags nor locks."""
        theirs = boto_client(self.url, KEYS)
        self.serve(2, self.disks("second"))
        script = f"""if True:
            from dfs.client import blocking
            from dfs.client.importing import source
            source.PAGE_VERSIONS = 3
            with blocking.connect("{self.address(2)}:7001") as fs:
                print(fs.import_from("{self.url}").updated)
        """
        self.assertEqual(self.type(command := shlex.join([sys.executable, "-c", script]))[0], "0\n")
        estate.change(theirs, [48, 50, 55])
        self.assertEqual(self.type(command)[0], "3\n")
        self.assertEqual(estate.seen(self.s3(f"http://{self.address(2)}:9000")), estate.seen(theirs))

    def serve_as(self, block):
        variables = dict(re.findall(r"(MINIO_\w+)=(\S+)", block))
        return self.serving(self.start(shlex.split(block.splitlines()[-1])[2:], **variables))

    def killed(self):
        command = self.command("import", self.url, "--dir", self.dir, "--parallel", "1")
        process = self.spawn(command, stdout=subprocess.DEVNULL)
        self.until(lambda: self.ours.list_buckets()["Buckets"], "the first bucket")
        self.until(lambda: self.ours.list_objects_v2(Bucket="locked")["KeyCount"], "the first object")
        process.kill()
        self.assertEqual(process.wait(), -9)

    def settings(self):
        for call, bucket, field in (
            ("get_object_lock_configuration", "locked", "ObjectLockConfiguration"),
            ("get_bucket_tagging", "plain", "TagSet"),
            ("get_bucket_versioning", "versioned", "Status"),
        ):
            self.assertEqual(*(getattr(side, call)(Bucket=bucket)[field] for side in (self.ours, self.theirs)))
        (rule,) = self.ours.get_bucket_lifecycle_configuration(Bucket="versioned")["Rules"]
        self.assertEqual(rule["NoncurrentVersionExpiration"], {"NoncurrentDays": 30})
        self.assertIn("100.0 GiB", self.dfs("quota", "list"))
        for bucket, status in ("public", 200), ("plain", 403):
            self.addCleanup((connection := HTTPConnection(self.address(1), 9100, timeout=30)).close)
            connection.request("GET", f"/{bucket}", headers={"Origin": "http://app.example"})
            answer = connection.getresponse()
            self.assertEqual((answer.status, "Access-Control-Allow-Origin" in answer.headers), (status, True))

    def run_import(self, *flags, code=0):
        """The last document."""
        done = self.run_dfs("import", self.url, "--dir", self.dir, "--json", *flags)
        self.assertEqual(done.returncode, code, done.stderr)
        return json.loads(done.stdout.splitlines()[-1])

    def conflicts(self):
        for number in 20, 22:
            self.ours.put_object(**estate.place(number), Body=b"ours")
            self.theirs.put_object(**estate.place(number), Body=b"theirs")
            self.ours.delete_object(**estate.place(number + 4))
            self.ours.delete_object_tagging(**estate.place(number + 8))
        self.ours.put_object(Bucket="plain", Key="own", Body=b"own")
        self.ours.delete_bucket_policy(Bucket="public")
        before, result = estate.seen(self.ours), self.run_import(code=4)
        self.assertEqual((result["differing"], result["own"], result["complete"]), (6, 1, False))
        self.assertEqual((estate.seen(self.ours), "public/" in self.dfs("public")), (before, False))
        self.assertEqual(self.run_import("--force")["own"], 1)
        self.ours.delete_object(Bucket="plain", Key="own")
        self.assertEqual(estate.seen(self.ours), estate.seen(self.theirs))

    def mass_delete(self):
        for each in (objects := self.theirs.list_objects_v2(Bucket="public")["Contents"]):
            self.theirs.delete_object(Bucket="public", Key=each["Key"])
        self.assertEqual(self.run_import("--bucket", "public", code=1)["deleted"], 0)
        self.assertEqual(self.run_import("--bucket", "public", "--delete")["deleted"], len(objects))
