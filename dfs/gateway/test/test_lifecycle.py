"""Lifecycle rules at work, on a simulated cluster."""

from email.utils import formatdate

from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.messages import ExpiryFilter, ExpiryRule, Right, Rule
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.marks import slow

HOUR = 3600
DRAFT = {"Key": "kind", "Value": "draft"}
DRAFTS = ExpiryFilter.of([("kind", "draft")])


class LifecycleTests(GatewayCase):
    settings = ClusterSettings(meta_nodes=1, upload_ttl=1000 * HOUR)

    @slow
    def test_old_files_and_uploads_go(self):
        """Each goes after its own number of days; what is younger, elsewhere or under a disabled rule stays."""
        s3, left = self.s3, 51
        for key, hours in {"logs/51h": 51, "off/51h": 51, "other/51h": 51, "logs/46h": 46, "logs/22h": 22}.items():
            self.pass_hours(left - hours)
            left = hours
            s3.put_object(**BOX, Key=key, Body=b"file")
            upload = s3.create_multipart_upload(**BOX, Key=key)["UploadId"]
            s3.upload_part(**BOX, Key=key, UploadId=upload, PartNumber=1, Body=b"part")
        self.pass_hours(left)
        ages = {"Expiration": {"Days": 2}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}
        rules = [
            {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, **ages},
            {"Status": "Disabled", "Filter": {"Prefix": "off/"}, **ages},
        ]
        s3.put_bucket_lifecycle_configuration(**BOX, LifecycleConfiguration={"Rules": rules})
        self.pass_hours(1)
        files, uploads = s3.list_objects_v2(**BOX)["Contents"], s3.list_multipart_uploads(**BOX)["Uploads"]
        self.assertEqual([each["Key"] for each in files], ["logs/22h", "logs/46h", "off/51h", "other/51h"])
        self.assertEqual([each["Key"] for each in uploads], ["logs/22h", "off/51h", "other/51h"])


class RuleTests(GatewayCase):
    def put_rules(self, *rules):
        """The error code, "" for none."""
        whole = [{"Status": "Enabled", "Filter": {"Prefix": ""}} | rule for rule in rules]
        return outcome(self.s3.put_bucket_lifecycle_configuration, LifecycleConfiguration={"Rules": whole})

    def rules(self):
        return self.s3.get_bucket_lifecycle_configuration(**BOX)["Rules"]

    def test_every_rule_has_an_id(self):
        """Also one that was stored without, and it keeps that id when the rules are put again."""
        day = {"Expiration": {"Days": 1}}
        self.put_rules(day, day | {"ID": "rule-1"}, day)
        self.assertEqual([rule["ID"] for rule in self.rules()], ["rule-2", "rule-1", "rule-3"])
        stored = [ExpiryRule("box/a", 1000), ExpiryRule("box/idle", 0), ExpiryRule("box/b", 1000)]
        self.cluster.run(self.fs.folders.set_expiry("box/", stored))
        self.put_rules(*self.rules()[1:])
        self.assertEqual([(rule["ID"], rule["Filter"]["Prefix"]) for rule in self.rules()], [("rule-2", "b")])

    def test_needs_an_action(self):
        """A rule that would do nothing is refused."""
        for rule in (
            {}, {"Expiration": {}}, {"Expiration": {"ExpiredObjectDeleteMarker": False}},
            {"NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 0}},
        ):  # fmt: skip
            self.assertEqual(self.put_rules(rule), "InvalidRequest", rule)

    @slow
    def test_keeps_the_newest(self):
        """A number of versions needs no age.  The rule comes back as it was put, and goes on working."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        self.put_rules({"NoncurrentVersionExpiration": {"NewerNoncurrentVersions": 2}})
        self.assertEqual(self.rules()[0]["NoncurrentVersionExpiration"], {"NewerNoncurrentVersions": 2})
        ids = [self.s3.put_object(**BOX, Key="k", Body=b"x")["VersionId"] for _ in range(5)]
        self.cluster.world.clock.advance(80)
        self.assertEqual([each["VersionId"] for each in self.s3.list_object_versions(**BOX)["Versions"]], ids[:1:-1])

    def test_expiration_header(self):
        """Writes and reads name the first rule that deletes the object.  Others, and guests, are told nothing."""
        s3, name = self.s3, {**BOX, "Key": "logs/a"}
        self.assertNotIn("Expiration", s3.put_object(**name))
        self.put_rules(
            {"Filter": {"Prefix": "l"}, "Expiration": {"Days": 9}},
            {"ID": "two days", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 2}},
            {"Status": "Disabled", "Expiration": {"Days": 1}},
        )
        parts = {**name, "UploadId": s3.create_multipart_upload(**name)["UploadId"]}
        listed = [{"PartNumber": 1, "ETag": s3.upload_part(**parts, PartNumber=1, Body=b"x")["ETag"]}]
        reader = self.boto(self.user("reader", Rule("box/logs/", Right.READ)))
        for answer in (
            s3.complete_multipart_upload(**parts, MultipartUpload={"Parts": listed}),
            s3.put_object(**name, Body=b"x"),
            s3.copy_object(**BOX, Key="logs/b", CopySource="box/logs/a"),
            reader.get_object(**name),
        ):
            self.assertRegex(answer["Expiration"], '^expiry-date=".* GMT", rule-id="two%20days"$')
        head = s3.head_object(**name)
        self.assertIn(formatdate(head["LastModified"].timestamp() + 48 * HOUR, usegmt=True), head["Expiration"])
        for key in ("other", "logs/folder/"):
            self.assertNotIn("Expiration", s3.put_object(**BOX, Key=key))
        self.cluster.run(self.fs.users.set_public("box/", Right.READ))
        self.assertIsNone(self.ask("GET", "/box/logs/a").getheader("x-amz-expiration"))

    def test_filters_come_back(self):
        """As they were put."""
        whole = {"Prefix": "p", "Tags": [{"Key": "a", "Value": ""}, DRAFT], "ObjectSizeLessThan": 9}
        filters = [{"Tag": DRAFT}, {"ObjectSizeGreaterThan": 0}, {"And": whole}, {"And": {"Tags": whole["Tags"]}}]
        self.assertEqual(self.put_rules(*({"Filter": each, "Expiration": {"Days": 1}} for each in filters)), "")
        self.assertEqual([rule["Filter"] for rule in self.rules()], filters)

    def test_header_obeys_filters(self):
        """In each kind of answer, and after a change of tags."""
        s3, name, tagged = self.s3, {**BOX, "Key": "a"}, {"Tagging": "kind=draft&more=1"}
        only = {"Tags": [DRAFT], "ObjectSizeGreaterThan": 1, "ObjectSizeLessThan": 3}
        self.put_rules({"Filter": {"And": only}, "Expiration": {"Days": 1}})
        for body, tags in (b"x", tagged), (b"xxx", tagged), (b"xx", {"Tagging": "kind=final"}), (b"xx", tagged):
            parts = {**name, "UploadId": s3.create_multipart_upload(**name, **tags)["UploadId"]}
            listed = [{"PartNumber": 1, "ETag": s3.upload_part(**parts, PartNumber=1, Body=body)["ETag"]}]
            answers = [
                s3.complete_multipart_upload(**parts, MultipartUpload={"Parts": listed}),
                s3.put_object(**name, Body=body, **tags),
                s3.copy_object(**BOX, Key="b", CopySource="box/a"),
                s3.get_object(**name),
            ]
            self.assertEqual(["Expiration" in each for each in answers], [(body, tags) == (b"xx", tagged)] * 4)
        s3.delete_object_tagging(**name)
        self.assertNotIn("Expiration", s3.head_object(**name))

    @slow
    def test_tags_change(self):
        """A file or a version that loses its tag stays.  One that gets it when it is old already goes."""
        s3, advance = self.s3, self.cluster.world.clock.advance
        s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        rules = [
            ExpiryRule("box/f", 20_000, filter=DRAFTS),
            ExpiryRule("box/v", 0, older_after_ms=20_000, filter=DRAFTS),
        ]
        self.cluster.run(self.fs.folders.set_expiry("box/", rules))
        keys = ("f-draft", "f-kept", "v", "v", "v")
        ids = [s3.put_object(**BOX, Key=key, Body=b"x", Tagging="kind=draft")["VersionId"] for key in keys]
        kept = [{**BOX, "Key": "f-kept"}, {**BOX, "Key": "v", "VersionId": ids[2]}]

        def left():
            versions = s3.list_object_versions(**BOX)["Versions"]
            return sorted(ids.index(each["VersionId"]) for each in versions if each["IsLatest"] or each["Key"] == "v")

        advance(10)
        for each in kept:
            s3.delete_object_tagging(**each)
        advance(40)
        self.assertEqual(left(), [1, 2, 4])
        for each in kept:
            s3.put_object_tagging(**each, Tagging={"TagSet": [DRAFT]})
        advance(15)
        self.assertEqual(left(), [4])

    def test_edits_keep_filters_apart(self):
        """An age for all files does not change the rule for some, nor the reverse.  Only matching files are counted."""
        call = self.console(self.user("owner", Rule("box/", Right.LIST | Right.DELETE)))
        self.s3.put_object(**BOX, Key="untagged")
        self.cluster.world.clock.advance(5)

        def edit(after, **more):
            call("POST expiry", {"folder": "box/", "prefix": "box/", "after": after, "versions_after": "", **more})
            return [(rule.after_ms // 1000, rule.filter) for rule in self.cluster.run(self.fs.folders.expiry("box"))]

        self.assertEqual(edit("1s", tags="kind=draft"), [(1, DRAFTS)])
        self.assertEqual(edit("1h"), [(1, DRAFTS), (HOUR, None)])
        self.assertEqual(edit("2s", rule="rule-1"), [(2, DRAFTS), (HOUR, None)])
        self.assertEqual(edit("", tags="kind=draft"), [(HOUR, None)])
