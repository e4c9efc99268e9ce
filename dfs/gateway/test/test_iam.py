"""Named policies, imported users and admin calls, on a simulated cluster."""

import json
from copy import deepcopy

from dfs.client.importing.users import UsersReport, import_users
from dfs.client.s3_formats.s3_metadata import with_tags
from dfs.gateway.minio.api import MAX_BODY, PREFIX
from dfs.gateway.test.attempts import allowed, policy, statement
from dfs.gateway.test.fuzz_iam import EXPORT, KEY, archive_of
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.errors import BadRequest, FileNotFound, PermissionDenied
from dfs.protocol.messages import BUILT_IN, KeySettings, KeyTerms, NamedPolicy, Right
from dfs.test.marks import slow

ANN, SERVICE = ("ann", "ann-secret"), ("svc", "svc-secret")


class IamCase(GatewayCase):
    def setUp(self):
        super().setUp()
        self.do, self.users = self.cluster.run, self.fs.users

    def denied(self, call):
        self.assertRaises(PermissionDenied, self.do, call)


class PolicyTests(IamCase):
    def ann(self, *statements):
        """Her boto3 client, and her client of the cluster."""
        self.do(self.users.set_policy("p", policy(*statements).encode()))
        login = self.do(self.users.add("ann", policies=["p"], s3_keys=ANN))
        return self.boto(ANN), self.fs.acting_as(login.access_key_id)

    def test_usual_policy(self):
        """Getting, putting and deleting objects gives no say over the bucket or over locks, by any door."""
        self.s3.create_bucket(Bucket="lock", ObjectLockEnabledForBucket=True)
        s3, fs = self.ann(
            statement("ListBucket GetBucketLocation", "lock"), statement("GetObject PutObject DeleteObject", "lock*")
        )
        expected = "get head get-version list list-versions put put-part copy delete erase"
        self.assertEqual(allowed(self.s3, s3, "lock"), set(expected.split()))
        self.assertEqual([each["Name"] for each in s3.list_buckets()["Buckets"]], ["lock"])
        self.do(fs.upload(bytes(200_000), "lock/large", chunk_size=1 << 16))
        self.denied(fs.delete("lock/"))
        self.denied(fs.folders.rename("lock/", "lock2/"))
        self.denied(fs.users.set_public("lock/", Right.READ))

    def test_write_only(self):
        """PutObject alone completes a multipart upload, and does not show it."""
        s3, _ = self.ann(statement("PutObject", "*"))
        upload = BOX | {"Key": "a", "UploadId": s3.create_multipart_upload(**BOX, Key="a")["UploadId"]}
        etag = s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
        self.assertEqual((self.get("a"), outcome(s3.head_object, Key="a")), (b"part", "403"))
        self.assertEqual(s3.list_buckets()["Buckets"], [])

    def test_slashes(self):
        """Where a bucket drops the slash before a key, the rights are those of the key that is meant."""
        self.s3.put_object(**BOX, Key="/kept", Body=b"")
        self.assertEqual(outcome(self.s3.get_object, Key="kept"), "NoSuchKey")
        self.do(self.fs.folders.drop_slashes("box"))
        self.cluster.world.clock.advance(2)
        s3, _ = self.ann(statement("*", "box/*"), statement("*", "box/secret/*", Effect="Deny"))
        self.assertEqual([outcome(s3.put_object, Key=key) for key in ("/a//b", "//secret/b")], ["", "AccessDenied"])
        s3.copy_object(**BOX, Key="/c", CopySource="box//a/b")
        s3.delete_objects(**BOX, Delete={"Objects": [{"Key": "/a/b"}]})
        self.assertEqual([each["Key"] for each in self.s3.list_objects(**BOX)["Contents"]], ["/kept", "c"])

    def test_size_of_a_file(self):
        """Any right shows it, also in a policy.  An action on tags does not."""
        self.do(self.fs.upload(b"x", "box/a"))
        s3, fs = self.ann(statement("GetObjectTagging", "box/*"))
        self.assertEqual([outcome(call, Key="a") for call in (s3.get_object_tagging, s3.head_object)], ["", "403"])
        self.do(self.users.set_policy("p", "box/:list"))
        self.assertEqual(self.do(fs.stat("box/a")).size, 1)

    def test_bucket_properties(self):
        """CORS and tags lie in one record, and the cluster tells their actions apart."""
        s3, fs = self.ann(statement("PutBucketCors", "box"))
        s3.put_bucket_cors(
            **BOX, CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]}
        )
        former = self.do(self.fs.folders.info("box/")).settings.properties
        self.denied(fs.folders.set_properties("box/", with_tags(former, [("a", "b")]), former))
        self.denied(fs.folders.set_properties("box/", former.changed({"dfs.s3.cors": None}), former))

    def test_deny(self):
        """A denial holds against other policies and rules, and cannot be avoided by a move or by making it public."""
        for name in ("box/a/open", "box/a/secret/x", "hidden/x", "last/x"):
            self.do(self.fs.upload(b"x", name))
        s3, fs = self.ann(statement("*", "box/a/secret/*", "hidden/*", effect="Deny"))
        self.do(self.users.change("ann", "*:all"))
        self.do(self.users.change_terms("ann", attach=["consoleAdmin"]))
        self.assertEqual([outcome(s3.get_object, Key=key) for key in ("a/open", "a/secret/x")], ["", "AccessDenied"])
        self.assertEqual(self.do(fs.folders.page("")).folders, ("box/", "last/"))
        self.denied(fs.folders.rename("box/a/", "box/b/"))
        self.denied(fs.copy("box/a/secret/x", "box/copy"))
        self.denied(fs.users.set_public("box/", Right.READ))
        self.denied(fs.users.list())

    @slow
    def test_each_denial(self):
        """It refuses its own requests, and no others."""
        self.s3.create_bucket(Bucket="lock", ObjectLockEnabledForBucket=True)
        s3, _ = self.ann(statement("*", "*"))
        everything = allowed(self.s3, s3, "lock")
        for actions, refused in {
            "GetObject": "get head get-version attributes version-attributes copy",
            "GetObjectAttributes GetBucketPolicyStatus": "attributes get-policy-status",
            "GetObjectVersionAttributes GetBucketNotification": "version-attributes get-notification",
        }.items():
            text = policy(statement("*", "*"), statement(actions, "lock/*", effect="Deny"))
            self.do(self.users.set_policy("p", text.encode()))
            self.assertEqual(everything - allowed(self.s3, s3, "lock"), set(refused.split()))
        text = policy(statement("GetObjectAcl", "*", effect="Deny"))
        self.assertRaises(BadRequest, self.do, self.users.set_policy("p", text.encode()))

    def test_deny_in_public(self):
        """What is public is open to a key, except for what its policies deny."""
        for name in ("box/open", "box/secret/x"):
            self.do(self.fs.upload(b"x", name))
        self.do(self.users.set_public("box/", Right.ALL))
        hidden = statement("ListBucket", "box", effect="Deny", Condition={"StringLike": {"s3:prefix": "secret/*"}})
        s3, _ = self.ann(statement("*", "box/secret/*", effect="Deny"), hidden)
        calls = s3.head_object, s3.get_object, s3.delete_object, s3.put_object
        for more in ([], ["readwrite"]):
            self.do(self.users.change_terms("ann", attach=more))
            self.assertEqual([outcome(call, Key="secret/x") for call in calls], ["403"] + 3 * ["AccessDenied"])
            self.assertEqual(outcome(s3.copy_object, Key="copy", CopySource="box/secret/x"), "AccessDenied")
            self.assertEqual([outcome(call, Key="open") for call in calls], 4 * [""])
            self.assertEqual([each["Key"] for each in s3.list_objects_v2(**BOX)["Contents"]], ["open"])

    def test_denial_elsewhere(self):
        """It does not keep a key from the chunks of a public file."""
        self.do(self.fs.upload(bytes(200_000), "box/large", chunk_size=1 << 16))
        self.do(self.users.set_public("box/", Right.READ))
        _, fs = self.ann(statement("*", "other/*", effect="Deny"))
        self.assertTrue(self.do(anext(fs.chunks(self.do(fs.stat("box/large"))))).grant)

    def test_public_uploads(self):
        """`mc anonymous get` takes a bucket for writable only if its policy has the actions of multipart uploads."""
        self.do(self.users.set_public("box/", Right.ALL))
        text = self.s3.get_bucket_policy(**BOX)["Policy"]
        for action in ("ListBucketMultipartUploads", "AbortMultipartUpload", "ListMultipartUploadParts"):
            self.assertIn(action, text)
        self.s3.put_bucket_policy(**BOX, Policy=text)

    def test_narrowed_key(self):
        """A narrowed key of admin is no admin.  Its own policy outlasts a pause, and ends with the key."""
        settings = KeySettings(own_policy=BUILT_IN["writeonly"])
        login = self.do(self.users.new_key("admin", s3_keys=SERVICE, settings=settings))
        self.do(self.users.enable("admin", login.key, on=False))
        s3 = self.boto(SERVICE)
        self.assertEqual(outcome(s3.put_object, Key="a"), "InvalidAccessKeyId")
        self.do(self.users.enable("admin", login.key))
        self.assertEqual([outcome(call, Key="a") for call in (s3.put_object, s3.get_object)], ["", "AccessDenied"])
        self.denied(self.fs.acting_as(login.access_key_id).users.new_key("admin"))
        (key,) = self.do(self.users.get("admin")).keys
        self.do(self.users.revoke("admin", login.key))
        self.assertRaises(FileNotFound, self.do, self.users.policy(key.terms.policy))

    def test_policy_in_use(self):
        """No user or key can name a policy that is not there."""
        self.do(self.users.set_policy("p", NamedPolicy("")))
        for _ in range(9):
            self.do(self.users.new_key("admin", settings=KeySettings(KeyTerms("p"))))
        self.assertRaises(BadRequest, self.do, self.users.remove_policy("p"))
        self.assertRaises(FileNotFound, self.do, self.users.add("ann", policies=["q"]))
        self.assertRaises(FileNotFound, self.do, self.users.new_key("admin", settings=KeySettings(KeyTerms("q"))))

    def test_quota_stays(self):
        """Whoever a policy lets delete and create a bucket does not lift its quota that way."""
        s3, _ = self.ann(statement("*", "box", "box/*"))
        self.do(self.fs.folders.set_quota("box/", 1))
        s3.delete_bucket(**BOX)
        s3.create_bucket(**BOX)
        self.assertEqual(outcome(s3.put_object, Key="a", Body=b"xx"), "QuotaExceeded")

    def test_admin_calls(self):
        """They need an admin's signature in the headers, and are never objects of a bucket called minio."""
        self.s3.create_bucket(Bucket="minio")
        self.ann(statement("*", "*"))

        def status(method, name, body=b"", keys=None):
            return self.ask(method, PREFIX + name, body, self.signed(method, PREFIX + name, keys=keys)).status

        link = self.s3.generate_presigned_url("get_object", {"Bucket": "minio", "Key": "admin/v3/info"})
        self.assertEqual([status("GET", "info"), status("GET", "info", keys=ANN)], [200, 403])
        self.assertEqual({self.ask("GET", link, headers=each).status for each in ({}, {"Authorization": "x"})}, {403})
        self.assertEqual([status("PUT", "set-config-kv", bytes(size)) for size in (1, MAX_BODY + 1)], [501, 400])
        self.assertEqual(status("PUT", "add-user?accessKey=bob", b"\2" * 99), 400)
        self.assertEqual(self.s3.list_objects_v2(Bucket="minio")["KeyCount"], 0)
        self.denied(self.users.body_key("ann", bytes(32), False))


class ImportTests(IamCase):
    def setUp(self):
        super().setUp()
        self.export = deepcopy(EXPORT)

    def bring(self, dry_run=False, **more):
        return self.do(import_users(self.fs, archive_of(**self.export), dry_run=dry_run, root="root", **more))

    def writes(self, keys, key="ann/a"):
        self.gateway.services.forget_signing_keys()
        return outcome(self.boto(keys).put_object, Key=key) == ""

    def widen(self):
        self.export["policies"]["p"] = json.loads(policy(statement("*", "*")))

    def test_again(self):
        """A dry run tells what the run does.  Later runs bring only changes, and end what the source has lost."""
        planned = self.bring(dry_run=True)
        self.assertFalse(self.writes(ANN))
        self.assertEqual((self.bring(), len(planned.changed)), (planned, 5))
        self.assertEqual(self.bring(), UsersReport(unchanged=4))
        self.assertEqual([self.writes(SERVICE), self.writes(ANN), self.writes(ANN, "bob/a")], [True, True, False])
        self.widen()
        self.export["users"]["ann"]["secretKey"], self.export["svcaccts"] = "new-secret", {}
        self.assertEqual(len(self.bring().changed), 3)
        renewed = "ann", "new-secret"
        self.assertEqual([self.writes(SERVICE), self.writes(ANN), self.writes(renewed, "bob/a")], [False, False, True])
        self.export = {}
        self.assertEqual(self.bring(origin="another"), UsersReport())
        self.assertEqual((len(self.bring().changed), self.writes(renewed), self.bring()), (3, False, UsersReport()))

    def test_policy_by_address(self):
        """The line of a policy or a key that asks for the address names the flag that it needs behind a proxy."""
        local = {"IpAddress": {"aws:SourceIp": "192.168.0.0/16"}}
        document = json.loads(policy(statement("GetObject", "box/*", Condition=local)))
        self.export["policies"]["local"] = document
        self.export["svcaccts"]["local"] = KEY | {"sessionPolicy": document}
        told = [line.partition(".")[0] for line in self.bring().changed if "--trusted-proxy" in line]
        self.assertEqual(told, ["add the policy local", "add the key local of ann"])

    def test_own_user(self):
        """A user of dfs gets no key and no right from an import, not even through a policy that was imported."""
        own = self.user("ann", "box/own/:all")
        self.assertEqual(len(self.bring().left_out), 2)
        self.do(self.users.change_terms("ann", attach=["p"]))
        self.widen()
        self.bring()
        self.assertEqual([self.writes(ANN), self.writes(SERVICE), self.writes(own, "bob/a")], [False] * 3)

    def test_changes_here_stay(self):
        """What an admin has narrowed or revoked does not come back."""
        self.bring()
        self.do(self.users.set_policy("p", "box/own/:all"))
        self.assertEqual((len(self.bring().left_out), self.writes(ANN), self.writes(ANN, "own/a")), (1, False, True))
        self.do(self.users.revoke("ann"))
        self.bring()
        self.assertEqual(self.do(self.users.get("ann")).keys, ())

    def test_rights_never_come_back(self):
        """Removed users and revoked keys stay away.  A change on both sides is told once."""
        self.export["svcaccts"]["of-root"] = KEY | {"parent": "root"}
        self.bring()
        self.do(self.users.remove("ann"))
        self.do(self.users.revoke("admin", self.do(self.users.get("admin")).keys[-1].number))
        self.assertEqual(self.bring().changed, ())
        self.export["users"]["ann"]["secretKey"] = "new-secret"
        for conflicts in 1, 0:
            self.assertEqual(((told := self.bring()).changed, len(told.conflicts)), ((), conflicts))

    def test_renamed_policy_stays_narrow(self):
        """A policy that came under another name, and was narrowed here, is not attached anew under a third."""
        self.do(self.users.set_policy("p", "box/other/:all"))
        self.bring()
        self.assertTrue(self.writes(ANN))
        self.do(self.users.set_policy("p-imported", "box/own/:all"))
        for _ in range(2):
            self.bring()
            self.assertEqual([self.writes(ANN), self.writes(ANN, "own/a")], [False, True])

    def test_keys_added_by_hand(self):
        """Keys of the source that an import has found here do not come back after their removal."""
        self.export["svcaccts"]["svc"] = KEY | {"parent": "root"}
        for keys in ANN, SERVICE:
            self.do(self.users.add(keys[0], ["box/:all"], s3_keys=keys))
        self.bring()
        self.bring()
        self.assertEqual([self.writes(ANN), self.writes(SERVICE)], [True, True])
        for name, _ in ANN, SERVICE:
            self.do(self.users.remove(name))
        self.assertEqual((self.bring().changed, self.writes(ANN), self.writes(SERVICE)), ((), False, False))

    def test_an_end_at_the_source_wins(self):
        """Also over a change here, but only once."""
        self.bring()
        self.do(self.users.change_terms("ann", attach=["readwrite"]))
        self.export["svcaccts"]["svc"]["status"] = "off"
        self.bring()
        self.assertEqual([self.writes(ANN), self.writes(SERVICE)], [True, False])
        for end in lambda: self.export["users"]["ann"].update(status="disabled"), self.export["users"].clear:
            self.export["users"]["ann"]["status"] = "enabled"
            self.bring()
            end()
            self.bring()
            self.assertFalse(self.writes(ANN))
            self.do(self.users.enable("ann"))
            self.bring()
            self.assertTrue(self.writes(ANN))

    def test_groups(self):
        """Members follow the source, unless only an admin here has changed them.  Nobody escapes a group's denial."""
        self.bring()
        self.do(self.users.change_group("team", drop="ann"))
        self.assertEqual((self.bring().changed, self.writes(ANN)), ((), False))
        self.export["groups"]["other"] = {"status": "enabled", "members": ["ann"]}
        self.export["group_mappings"]["other"] = {"policy": "p"}
        self.export["groups"]["team"]["members"] = []
        self.bring()
        self.assertEqual((self.do(self.users.get("ann")).groups, self.writes(ANN)), (("other",), True))
        self.do(self.users.remove_group("team"))
        self.export["users"]["bob"] = {"secretKey": "bob-secret", "status": "enabled"}
        self.export["user_mappings"]["bob"], self.export["groups"]["team"]["members"] = {"policy": "p"}, ["bob"]
        for _ in range(2):
            self.assertEqual((len(self.bring().failed), self.writes(("bob", "bob-secret"), "bob/a")), (1, False))

    def test_parents(self):
        """Only root's service accounts become keys of admin.  Expired keys and disabled groups give nothing."""
        self.export["groups"]["team"]["status"] = "disabled"
        self.export["user_mappings"]["ann"] = {"policy": "p"}
        self.export["svcaccts"] = {
            "of-root": KEY | {"parent": "root"},
            "of-ldap": KEY | {"parent": "uid=eve,dc=example"},
            "expired": KEY | {"parent": "root", "expiration": "2001-01-01T00:00:00Z"},
        }
        self.assertIn("of-ldap", *self.bring().left_out)
        self.assertEqual([key.access_key for key in self.do(self.users.get("admin")).keys], ["of-root"])
        self.assertEqual([self.writes(("of-root", SERVICE[1]), key) for key in ("a/a", "admin/a")], [True, False])
        self.assertFalse(self.writes(ANN))

    def test_unreadable_policy(self):
        """It may have held a denial, so its users get nothing."""
        self.export["policies"]["odd"] = {"Statement": [{"Effect": "Deny", "Novelty": 1}]}
        self.export["user_mappings"]["ann"] = {"policy": "odd"}
        self.assertIn("denies everything", *self.bring().left_out)
        self.assertFalse(self.writes(ANN))
