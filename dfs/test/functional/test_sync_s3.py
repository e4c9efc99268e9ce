"""`dfs sync` with a bucket, which is that of our own gateway behind a faulty proxy."""

import json
from pathlib import Path
from random import Random

from dfs.client.sync import bucket, sender
from dfs.client.sync.test.proxy import Proxy
from dfs.gateway.test.clients import boto_client
from dfs.test.functional.served import ServeCase

MIB = 1 << 20
LARGE = Random(1).randbytes(6 * MIB)
ODD = ("a", "a/b", "a//b", "dir/", "../up", "sp ace+%2F?#&é\n😀")
DESCRIBED = {"ContentType": "text/x-a", "CacheControl": "no-cache", "Metadata": {"who": "me", "mtime": "86400.5"}}


def aws_environment(home: str, url: str, keys: tuple[str, str]) -> dict[str, str]:
    """Nothing of this machine's AWS configuration counts, and no other address is ever asked."""
    return {
        "HOME": home, "AWS_CONFIG_FILE": f"{home}/.aws/config", "AWS_SHARED_CREDENTIALS_FILE": f"{home}/.aws/none",
        "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": url, "no_proxy": "*",
        "AWS_ACCESS_KEY_ID": keys[0], "AWS_SECRET_ACCESS_KEY": keys[1],
    }  # fmt: skip


def bucket_contents(client, name, prefix=""):
    """All that an S3 client can see of each object, by key."""
    found = {}
    for page in client.get_paginator("list_objects_v2").paginate(Bucket=name, Prefix=prefix):
        for key in (each["Key"] for each in page.get("Contents", ())):
            got = client.get_object(Bucket=name, Key=key)
            tags = {tag["Key"]: tag["Value"] for tag in client.get_object_tagging(Bucket=name, Key=key)["TagSet"]}
            described = {field: got.get(field) for field in (*DESCRIBED, "ETag")}
            found[key.removeprefix(prefix)] = {"bytes": hash(got["Body"].read()), "tags": tags, **described}
    return found


def put_in_parts(client, name, key, *parts):
    at = {"Bucket": name, "Key": key}
    at["UploadId"] = client.create_multipart_upload(**at, **DESCRIBED, Tagging="large=yes")["UploadId"]
    sent = [
        {"PartNumber": number, "ETag": client.upload_part(**at, PartNumber=number, Body=part)["ETag"]}
        for number, part in enumerate(parts, 1)
    ]
    client.complete_multipart_upload(**at, MultipartUpload={"Parts": sent})


class BucketTests(ServeCase):
    def test_both_ways(self):
        """Objects arrive whole and come back as they were; a faulty service loses and blocks nothing."""
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith("AWS_")}
        self.serve_new(DFS_REPLICATION="1")
        self.url, keys = self.gateway_url, self.admin_keys()
        self.s3, self.proxy = boto_client(self.url, keys), Proxy(self.url)
        self.addCleanup(self.proxy.stop)
        self.environment |= {**aws_environment(self.folder, self.proxy.url, keys), "AWS_MAX_ATTEMPTS": "2"}
        steps = self.moving_in, self.changes, self.backup, self.one_bucket, self.other_empty_bucket, self.refusals
        for step in steps:
            step()

    def sync(self, *words, code=0):
        """Files copied, skipped and deleted; and what was printed on stderr."""
        self.proxy.seen.clear()
        done = self.run_dfs("sync", *words, "--dir", self.dir, "--json")
        self.assertEqual(done.returncode, code, done.stderr)
        sums = json.loads(done.stdout)
        return (sums["files"], sums["skipped"], sums["deleted"]), done.stderr.decode()

    def moving_in(self):
        self.s3.create_bucket(Bucket="old")
        for key in ODD:
            self.s3.put_object(Bucket="old", Key=key, Body=key.encode(), Tagging="k=v%20%2B1", **DESCRIBED)
        put_in_parts(self.s3, "old", "large", LARGE[: 5 * MIB + 1], LARGE[5 * MIB + 1 :])
        self.proxy.faults = {("GET", "/large"): ["flip"], ("GET", "/dir/"): ["flip"]}
        sums, errors = self.sync("s3://old", "dfs:new", code=6)
        self.assertEqual((sums, errors.count("but its ETag is")), ((5, 0, 0), 2))
        self.assertEqual(set(bucket_contents(self.s3, "new")), {*ODD} - {"dir/"})
        self.proxy.faults = {("GET", "/large"): ["cut"], ("GET", "/dir/"): ["busy"]}
        self.assertEqual(self.sync("s3://old", "dfs:new"), ((2, 5, 0), ""))
        self.assertEqual(len([each for each in self.proxy.seen if each[2]]), 1, "the cut download goes on by a range")
        self.assertEqual(bucket_contents(self.s3, "new"), bucket_contents(self.s3, "old"))
        self.assertEqual(self.document("stat", "new/large")["properties"]["modified"], "1970-01-02T00:00:00Z")

    def changes(self):
        self.s3.put_object(Bucket="old", Key="a", Body=b"A")
        self.s3.delete_object(Bucket="old", Key="a/b")
        self.s3.put_object_tagging(Bucket="new", Key="dir/", Tagging={"TagSet": []})
        self.s3.put_object(Bucket="new", Key="mine/kept", Body=b"")
        self.proxy.faults = {("GET", "/dir/"): ["busy", "drop"]}
        sums, errors = self.sync("s3://old", "dfs:new", "--delete", "--exclude", "mine/", code=5)
        self.assertEqual((sums, "was not deleted" in errors), ((1, 4, 0), True))
        self.assertEqual(self.sync("s3://old", "dfs:new", "--delete", "--exclude", "mine/")[0], (1, 5, 1))
        self.assertEqual(self.sync("s3://old", "dfs:new")[0], (0, 6, 0))
        self.assertEqual([each for each in self.proxy.seen if "list-type" not in each[1]], [])
        self.s3.delete_object(Bucket="new", Key="mine/kept")
        self.assertEqual(bucket_contents(self.s3, "new"), bucket_contents(self.s3, "old"))

    def backup(self):
        home = Path(self.folder, "home")
        (home / "private").mkdir(0o700, parents=True)
        (home / "large").write_bytes(LARGE)
        (home / "small").write_text("text")
        (home / "link").symlink_to("small")
        self.dfs("sync", "home", "dfs:home")
        self.dfs("set", "home/small", "Odd Key=Grüße", "note= two  spaces", "plain=yes")
        self.s3.create_bucket(Bucket="far")
        self.patch(sender, "PART_SIZE", 5 * MIB)  # commands are forks of this process
        self.proxy.faults = {("PUT", "partNumber=2"): ["flip", "flip"], ("PUT", "/small"): ["busy"]}
        self.assertEqual(self.sync("dfs:home", "s3://far/p", code=1)[0], (3, 0, 0))
        self.assertEqual(self.s3.list_multipart_uploads(Bucket="far").get("Uploads", []), [])
        self.proxy.faults = {}
        self.assertEqual(self.sync("dfs:home", "s3://far/p")[0], (1, 3, 0))
        self.assertEqual(self.sync("s3://far/p", "dfs:back"), ((4, 0, 0), ""))
        for name in ("large", "small", "link", "private/"):
            one, other = (self.document("stat", f"--name={top}/{name}")["properties"] for top in ("home", "back"))
            self.assertLessEqual(one.items(), other.items())
            self.assertLessEqual(other.keys() - one.keys(), {"dfs.etag", "dfs.guess-type", "dfs.receipt", "modified"})
        self.dfs("set", "home/small", "plain=now")
        self.dfs("rm", "home/link")
        self.assertEqual(self.sync("dfs:home", "s3://far/p", "--delete")[0], (1, 2, 1))
        rotten = self.s3.head_object(Bucket="far", Key="p/small")
        self.s3.put_object(
            Bucket="far",
            Key="p/small",
            Body=b"TEXT",
            Metadata={"dfs-sync": rotten["Metadata"]["dfs-sync"], "plain": "now"},
        )
        self.assertEqual(self.dfs("sync", "dfs:home", "s3://far/p", "-c", "-n"), "would update small\n")

    def one_bucket(self):
        self.s3.create_bucket(Bucket="logs")
        self.s3.put_bucket_tagging(Bucket="logs", Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
        self.s3.put_object(Bucket="logs", Key="d/a", Body=b"a")
        for sides in (("s3://logs", "dfs:copy"), ("s3://logs", "dfs:all/logs")):
            self.assertIn("settings that are not copied: bucket tags", self.sync(*sides)[1])
        self.assertEqual(self.sync("s3://logs/d", "dfs:part")[1], "")
        for name, key in (("copy", "d/a"), ("part", "a")):
            self.s3.delete_object(Bucket=name, Key=key)
            self.s3.put_object(Bucket=name, Key="next", Body=b"")
        self.s3.delete_object(Bucket="logs", Key="d/a")
        self.dfs("put", "-", "all/logs/own", data=b"never an object")
        self.assertIn("remove everything", self.dfs("sync", "s3://logs", "dfs:all/logs", "--delete", code=1))
        self.assertEqual(self.sync("s3://logs", "dfs:all/logs", "--delete", "--exclude", "own")[0], (0, 0, 1))

    def other_empty_bucket(self):
        """An older bucket of the folder's name is not where its files came from.  Nor is one at another address."""
        for name in ("twin", "real"):
            self.s3.create_bucket(Bucket=name)
        self.s3.put_object(Bucket="real", Key="a", Body=b"a")
        self.sync("s3://real", "dfs:all/twin")
        self.assertIn("remove everything", self.dfs("sync", "s3://twin", "dfs:all/twin", "--delete", code=1))
        self.sync("s3://real", "dfs:all/real")
        self.s3.delete_object(Bucket="real", Key="a")
        elsewhere = "--endpoint-url", self.s3.meta.endpoint_url
        said = self.dfs("sync", "s3://real", "dfs:all/real", "--delete", *elsewhere, code=1)
        self.assertIn("remove everything", said)

    def refusals(self):
        self.s3.create_bucket(Bucket="void")
        for words, code, sentence in (
            ("s3://void dfs:new --delete", 1, "remove everything"),
            ("s3://old/typo dfs:new --delete", 3, "no object below"),
            ("dfs:home s3://none", 3, "does not create buckets"),
            ("dfs:home s3://", 2, "does not name a bucket"),
            ("s3://old home", 2, "must be a folder of the cluster"),
            ("home dfs:home --profile p", 2, "needs a side"),
            ("s3://old dfs:new --profile p", 2, "could not be found"),
            (f"dfs: s3://far/all --endpoint-url {self.url}", 2, "this same cluster"),
        ):
            self.assertIn(sentence, self.dfs("sync", *words.split(), code=code), words)
        self.assertIn("AWS_SECRET", self.dfs("sync", "s3://old", "dfs:new", code=7, AWS_SECRET_ACCESS_KEY="wrong"))
        self.assertIn("no S3 credentials", self.dfs("sync", "s3://old", "dfs:new", code=7, AWS_ACCESS_KEY_ID=""))
        blind = self.document("user", "add", "blind", "--allow", "elsewhere/:all")
        keys = {"AWS_ACCESS_KEY_ID": blind["access_key_id"], "AWS_SECRET_ACCESS_KEY": blind["secret_access_key"]}
        self.assertIn("see no bucket", self.dfs("sync", "s3://", "dfs:all", code=3, **keys))
        self.patch(bucket, "MAX_FAILURES", 3)
        self.proxy.faults = {("PUT", "/void/"): ["busy"] * 9}
        self.assertIn("3 requests in a row", self.dfs("sync", "dfs:new", "s3://void", code=5, AWS_MAX_ATTEMPTS="1"))
        self.proxy.stop()
        self.assertIn("does not answer", self.dfs("sync", "s3://old", "dfs:new", code=5, AWS_MAX_ATTEMPTS="1"))
