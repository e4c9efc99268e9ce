"""Versioning and object lock through S3, on a simulated cluster."""

from datetime import UTC, datetime, timedelta

from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.messages import Right, Rule
from dfs.test.marks import slow

KEY = {**BOX, "Key": "k"}
ALL = Right.READ | Right.WRITE | Right.LIST | Right.DELETE


def days(count):
    return datetime.now(UTC).replace(microsecond=0) + timedelta(days=count)


class VersionsCase(GatewayCase):
    def versioning(self, status):
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": status})

    def put(self, body, key="k", **arguments):
        return self.s3.put_object(**BOX, Key=key, Body=body, **arguments).get("VersionId")

    def send(self, method, path):
        return self.ask(method, path, b"", self.signed(method, path))


class VersionTests(VersionsCase):
    def test_life_of_an_object(self):
        """Every version stays readable behind a delete marker, and erasing the marker brings the newest back."""
        self.assertIsNone(self.put(b"plain"))
        self.assertEqual(outcome(self.s3.delete_object, Key="k", VersionId="7"), "NoSuchVersion")
        self.versioning("Enabled")
        one, two = self.put(b"one"), self.put(b"two")
        marker = self.s3.delete_object(**KEY)["VersionId"]
        self.assertEqual([self.get("k", VersionId=each) for each in ("null", one, two)], [b"plain", b"one", b"two"])
        for query, status in ("", 404), (f"?versionId={marker}", 405):
            answer = self.send("GET", f"/box/k{query}")
            told = answer.status, answer.getheader("x-amz-delete-marker"), answer.getheader("x-amz-version-id")
            self.assertEqual(told, (status, "true", marker))
        self.assertIsNotNone(answer.getheader("Last-Modified"))
        self.assertEqual(outcome(self.s3.get_object, Key="k", VersionId="17"), "NoSuchVersion")
        self.assertEqual(outcome(self.s3.delete_bucket), "BucketNotEmpty")
        self.assertEqual(outcome(self.s3.delete_object, Key="k", VersionId=two, IfMatch="other"), "PreconditionFailed")
        self.assertTrue(self.s3.delete_object(**KEY, VersionId=marker)["DeleteMarker"])
        self.assertEqual(self.s3.head_object(**KEY)["VersionId"], two)
        self.versioning("Suspended")
        self.assertIsNone(self.put(b"new null"))
        listed = [each["VersionId"] for each in self.s3.list_object_versions(**BOX)["Versions"]]
        self.assertEqual((listed, self.get("k", VersionId="null")), (["null", two, one], b"new null"))

    def test_id_of_another_form(self):
        """An id that a program kept from another store names no version: it is not found, and deleting it succeeds."""
        self.versioning("Enabled")
        self.put(b"kept")
        foreign = {"Key": "k", "VersionId": "0f6bd2a1-7c58-4d0e-9a57-3f1b2c4d5e6f"}
        self.assertEqual(outcome(self.s3.delete_object, **foreign), "")
        self.assertEqual(self.s3.delete_objects(**BOX, Delete={"Objects": [foreign]})["Deleted"], [foreign])
        self.assertEqual(outcome(self.s3.get_object, **foreign), "NoSuchVersion")
        marker = {"KeyMarker": "k", "VersionIdMarker": foreign["VersionId"]}
        self.assertEqual((outcome(self.s3.list_object_versions, **marker), self.get("k")), ("InvalidArgument", b"kept"))

    def test_uploads_behind_a_marker(self):
        """As in the other listings, a folder is not listed again behind a marker that lies within it."""
        for key in ("a/1", "a/2", "b/1"):
            self.s3.create_multipart_upload(**BOX, Key=key)
        page = self.s3.list_multipart_uploads(**BOX, Delimiter="/", KeyMarker="a/1")
        self.assertEqual(page["CommonPrefixes"], [{"Prefix": "b/"}])

    def test_bucket_of_versions_only(self):
        """A bucket is listed while it has versions, even after `dfs rm -r` has deleted all its names."""
        self.versioning("Enabled")
        self.put(b"kept")
        for name in "box/k", "box/":
            self.cluster.run(self.fs.delete(name))
        self.assertEqual([each["Name"] for each in self.s3.list_buckets(Prefix="bo")["Buckets"]], ["box"])

    def test_etag_of_a_version_stays(self):
        """A version that was stored without an MD5 keeps its ETag when its file is renamed."""
        self.versioning("Enabled")
        for content in b"no MD5", b"":
            self.cluster.run(self.fs.upload(content, "box/k"))
            before = self.s3.head_object(**KEY)
            self.cluster.run(self.fs.rename("box/k", f"box/moved-{len(content)}"))
            self.assertEqual(self.s3.head_object(**KEY, VersionId=before["VersionId"])["ETag"], before["ETag"])

    def test_etag_of_a_null_version_stays(self):
        """A null version without an MD5 has one ETag under its new name, under its old one, and once it is restored."""
        self.cluster.run(self.fs.upload(b"no MD5", "box/k"))
        before = self.s3.head_object(**KEY)["ETag"]
        self.versioning("Enabled")
        self.cluster.run(self.fs.rename("box/k", "box/moved"))
        found = [self.s3.head_object(**BOX, Key="moved"), self.s3.head_object(**KEY, VersionId="null")]
        (former,) = (each.info for each in self.cluster.run(self.fs.history.versions("box/k")) if each.info)
        self.cluster.run(self.fs.restore(former.file_id))
        found += [self.s3.head_object(**KEY), self.s3.head_object(**KEY, VersionId="null")]
        self.assertEqual([each["ETag"] for each in found], [before] * 4)

    def test_pages(self):
        """Pages of one entry give each version, marker and folder once, in order."""
        self.versioning("Enabled")
        first, second, _, last = self.put(b"1", "a"), self.put(b"2", "a"), self.put(b"3", "b/c"), self.put(b"4", "d")
        marker = self.s3.delete_objects(**BOX, Delete={"Objects": [{"Key": "a"}]})["Deleted"][0]
        pages = self.s3.get_paginator("list_object_versions").paginate(**BOX, Delimiter="/", MaxKeys=1)
        kinds = ("Versions", "DeleteMarkers", "CommonPrefixes")
        entries = [each for page in pages for kind in kinds for each in page.get(kind, ())]
        self.assertEqual(
            [(each.get("VersionId") or each["Prefix"], each.get("IsLatest")) for each in entries],
            [(marker["DeleteMarkerVersionId"], True), (second, False), (first, False), ("b/", None), (last, True)],
        )

    def test_copies_parts_and_tags(self):
        """An older version can be tagged, read by part, and copied whole or as a part."""
        s3 = self.s3
        self.versioning("Enabled")
        old, _ = self.put(b"old"), self.put(b"new")
        source, tags = {**KEY, "VersionId": old}, [{"Key": "a", "Value": "b"}]
        s3.put_object_tagging(**source, Tagging={"TagSet": tags})
        self.assertEqual([s3.get_object_tagging(**each)["TagSet"] for each in (source, KEY)], [tags, []])
        upload = {**KEY, "UploadId": s3.create_multipart_upload(**KEY)["UploadId"]}
        part = s3.upload_part_copy(**upload, PartNumber=1, CopySource=source, CopySourceRange="bytes=1-2")
        parts = {"Parts": [{"PartNumber": 1, "ETag": part["CopyPartResult"]["ETag"]}]}
        joined = s3.complete_multipart_upload(**upload, MultipartUpload=parts)["VersionId"]
        copy = s3.copy_object(**KEY, CopySource=source)
        self.assertEqual((copy["CopySourceVersionId"], self.get("k", VersionId=copy["VersionId"])), (old, b"old"))
        self.assertEqual(self.get("k", VersionId=joined, PartNumber=1), b"ld")

    def test_rights(self):
        """A writer learns its version id but cannot suspend versioning, and a guest erases no version."""
        self.versioning("Enabled")
        writer = self.boto(self.user("writer", Rule("box/", Right.WRITE)))
        version = writer.put_object(**KEY, Body=b"kept")["VersionId"]
        suspended = {"VersioningConfiguration": {"Status": "Suspended"}}
        self.assertEqual(outcome(writer.put_bucket_versioning, **suspended), "AccessDenied")
        self.cluster.run(self.fs.users.set_public("box/", ALL))
        erase = f"<Delete><Object><Key>k</Key><VersionId>{version}</VersionId></Object></Delete>".encode()
        self.assertIn(b"AccessDenied", self.ask("POST", "/box?delete", erase).content)
        copy = self.ask("PUT", "/box/copy", headers={"x-amz-copy-source": f"box/k?versionId={version}"})
        self.assertEqual((copy.status, self.ask("DELETE", "/box/k").status), (403, 204))
        self.assertEqual(self.get("k", VersionId=version), b"kept")

    @slow
    def test_lifecycle(self):
        """Rules for older versions are kept as they were put, and erase all but the newest of them."""
        self.versioning("Enabled")
        ids = [self.put(body) for body in (b"1", b"2", b"3")]
        self.s3.delete_object(**BOX, Key="never-there")
        rule = {
            "Status": "Enabled",
            "Filter": {"Prefix": ""},
            "Expiration": {"ExpiredObjectDeleteMarker": True},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": 1},
        }
        self.pass_hours(25)
        self.s3.put_bucket_lifecycle_configuration(**BOX, LifecycleConfiguration={"Rules": [rule]})
        self.assertEqual(self.s3.get_bucket_lifecycle_configuration(**BOX)["Rules"], [{"ID": "rule-1", **rule}])
        self.cluster.world.clock.advance(30)
        left = self.s3.list_object_versions(**BOX)
        self.assertEqual(
            ([each["VersionId"] for each in left["Versions"]], "DeleteMarkers" in left), (ids[:0:-1], False)
        )


class LockTests(VersionsCase):
    def configure(self, **default):
        rule = {"Rule": {"DefaultRetention": default}} if default else {}
        self.s3.put_object_lock_configuration(**BOX, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", **rule})

    def test_needs_its_bucket(self):
        """A lock that could not be kept refuses the write, and a malformed one too."""
        lock = {"Key": "k", "ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": days(1)}
        self.assertEqual(outcome(self.s3.put_object, **lock), "InvalidRequest")
        self.assertEqual(outcome(lambda **_: self.configure()), "InvalidBucketState")
        self.assertEqual(outcome(self.s3.create_bucket, ObjectLockEnabledForBucket=True), "BucketAlreadyOwnedByYou")
        self.versioning("Enabled")
        self.configure()
        for wrong in {"ObjectLockMode": "FOREVER"}, {"ObjectLockRetainUntilDate": days(-1)}:
            self.assertEqual(outcome(self.s3.put_object, **lock | wrong), "InvalidArgument")
        self.assertEqual(outcome(lambda **_: self.versioning("Suspended")), "InvalidBucketState")
        self.assertNotIn("Versions", self.s3.list_object_versions(**BOX))

    def test_every_write_locks(self):
        """Put, copy and multipart keep the lock that they ask for, and not even an admin erases such a version."""
        s3, lock = self.s3, {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": days(1)}
        self.versioning("Enabled")
        self.configure(Mode="GOVERNANCE", Days=365)
        ids = [self.put(b"x", **lock)]
        ids.append(s3.copy_object(**KEY, CopySource={**KEY, "VersionId": ids[0]}, **lock)["VersionId"])
        upload = {**KEY, "UploadId": s3.create_multipart_upload(**KEY, **lock)["UploadId"]}
        parts = {"Parts": [{"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}]}
        ids.append(s3.complete_multipart_upload(**upload, MultipartUpload=parts)["VersionId"])
        for version in ids:
            head = s3.head_object(**KEY, VersionId=version)
            self.assertEqual({name: head[name] for name in lock}, lock)
            refused = outcome(s3.delete_object, Key="k", VersionId=version, BypassGovernanceRetention=True)
            self.assertEqual(refused, "AccessDenied")
        default = s3.get_object_lock_configuration(**BOX)["ObjectLockConfiguration"]["Rule"]["DefaultRetention"]
        self.assertEqual(default, {"Mode": "GOVERNANCE", "Days": 365})

    def test_governance_and_hold(self):
        """Only the right manage lifts a hold or bypasses the bucket's default retention."""
        s3, user = self.s3, self.boto(self.user("anna", Rule("box/", ALL)))
        self.versioning("Enabled")
        self.configure(Mode="GOVERNANCE", Years=1)
        version = {"Key": "k", "VersionId": self.put(b"x", ObjectLockLegalHoldStatus="ON")}
        bypass, lift = {**version, "BypassGovernanceRetention": True}, {**version, "LegalHold": {"Status": "OFF"}}
        self.assertEqual(s3.get_object_retention(**KEY)["Retention"]["Mode"], "GOVERNANCE")
        steps = [
            (s3.delete_object, bypass, "AccessDenied"),
            (user.put_object_legal_hold, lift, "AccessDenied"),
            (s3.put_object_legal_hold, lift, ""),
            (user.delete_object, bypass, "AccessDenied"),
            (s3.put_object_retention, {**version, "Retention": {}}, "AccessDenied"),
            (s3.put_object_retention, {**bypass, "Retention": {}}, ""),
            (s3.get_object_retention, version, "NoSuchObjectLockConfiguration"),
            (user.delete_object, version, ""),
        ]
        self.assertEqual([outcome(call, **arguments) for call, arguments, _ in steps], [code for *_, code in steps])
