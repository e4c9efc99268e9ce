"""Conditions, groups, users' own keys, the past and the audit log, through the doors of a simulated cluster."""

import json
from datetime import UTC, datetime, timedelta
from hashlib import pbkdf2_hmac
from ipaddress import ip_network

from twisted.internet.address import IPv4Address

from dfs.client.api import connect
from dfs.client.errors import FileGone
from dfs.client.s3_formats.s3_metadata import with_tags
from dfs.gateway import refusals
from dfs.gateway.minio.api import PREFIX
from dfs.gateway.minio.sealing import Seal
from dfs.gateway.refusals import FREE_TRIES, PENALTY_SECONDS
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.gateway.test.test_http import Socket
from dfs.gateway.test.test_sts import ROLE, keys_in
from dfs.metaserver.access import own_keys
from dfs.metaserver.access.audit import COUNTING_INTERVAL
from dfs.metaserver.access.test.test_guard import LARGE, collect
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound, PermissionDenied, Unavailable
from dfs.protocol.values import Properties
from dfs.test.marks import slow

ANN, DENIED = ("ann", "ann-secret"), "AccessDenied"
OFFICE = {"IpAddress": {"aws:SourceIp": "10.5.0.0/16"}}
USUAL = statement("ListBucket", "box"), statement("GetObject PutObject DeleteObject", "box/*")


class RightsCase(GatewayCase):
    options = {"trusted_proxies": (ip_network("10.9.0.0/24"),)}

    def setUp(self):
        self.address = "10.5.0.1"
        self.patch(Socket, "getPeer", lambda socket: IPv4Address("TCP", self.address, 1))
        super().setUp()
        self.users, self.clock = self.fs.users, self.cluster.world.clock
        self.laptop = self.cluster.world.host("laptop")
        self.s3.put_object(**BOX, Key="a", Body=b"x")

    def do(self, call):
        return self.cluster.run(collect(call) if hasattr(call, "__aiter__") else call)

    def denied(self, call):
        self.assertRaises(PermissionDenied, self.do, call)

    def ann(self, *statements):
        """Her boto3 client.  ``login`` is her login."""
        self.do(self.users.set_policy("p", policy(*statements).encode()))
        self.login = self.do(self.users.add("ann", policies=["p"], s3_keys=ANN))
        return self.boto(ANN)

    def direct(self, login):
        """A client that talks to the cluster itself."""
        host = self.laptop
        client = connect(self.cluster.meta_addresses, runtime=host.runtime, disk=host.disk, login=login)
        return self.do(client.__aenter__())

    def audit(self, **filters):
        self.clock.advance(2)
        return self.do(self.users.audit(**filters))


class ConditionTests(RightsCase):
    def test_addresses(self):
        """Only a proxy that the owner has named can speak for another address, or for HTTPS."""
        plain = statement("*", "*", effect="Deny", Condition={"Bool": {"aws:SecureTransport": False}})
        self.ann(statement("*", "*", Condition=OFFICE), plain)
        for self.address, forwarded, scheme, status in (
            ("10.9.0.1", "10.5.0.1", "https", 200),
            ("10.9.0.1", "192.0.2.1, 10.5.0.1:4711, 10.9.0.2", "https", 200),
            ("10.9.0.1", "10.5.0.1", "http", 403),
            ("10.9.0.1", "10.5.0.1, 192.0.2.1", "https", 403),
            ("10.9.0.1", "10.5.0.1, unknown", "https", 403),
            ("192.0.2.1", "10.5.0.1", "https", 403),
            ("10.5.0.1", "", "https", 403),
        ):
            headers = self.signed("GET", "/box/a", {"X-Forwarded-For": forwarded, "X-Forwarded-Proto": scheme}, ANN)
            self.assertEqual(self.ask("GET", "/box/a", headers=headers).status, status, (self.address, forwarded))

    def test_unknown_origin(self):
        """What a proxy hides fails in an Allow and holds in a Deny, though the proxy's own address would pass."""
        local = {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
        elsewhere = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
        plain = {"Bool": {"aws:SecureTransport": False}}
        secure = {"Bool": {"aws:SecureTransport": True}}
        self.ann(statement("*", "*"))
        for statements in (
            [statement("*", "*", Condition=local)],
            [statement("*", "*", Condition=plain)],
            [statement("*", "*"), statement("*", "*", effect="Deny", Condition=elsewhere)],
            [statement("*", "*"), statement("*", "*", effect="Deny", Condition=secure)],
        ):
            self.do(self.users.set_policy("p", policy(*statements).encode()))
            signed = self.signed("GET", "/box/a", keys=ANN)
            self.address = "10.5.0.1"
            self.assertEqual(self.ask("GET", "/box/a", headers=signed).status, 200)
            for self.address, forwarded in ("10.5.0.1", {"X-Real-IP": "192.0.2.1"}), ("10.9.0.1", {}):
                answer = self.ask("GET", "/box/a", headers=signed | forwarded)
                self.assertEqual(answer.status, 403, (statements, self.address))
                self.assertIn(f"--trusted-proxy {self.address}".encode(), answer.content)

    def test_status_names_an_unknown_proxy(self):
        """It prints the flag, but not for a public address without a key.  The audit log blames no named proxy."""
        reporter = self.gateway._reporter
        reporter.name = "gateway:9000"
        wrong = self.signed("GET", "/box/a", keys=(self.keys[0], "wrong"))
        for self.address in "10.5.0.1", "8.8.8.8", "10.9.0.1":
            self.ask("GET", "/box/a", headers=wrong | {"X-Forwarded-Proto": "https"})
        self.do(reporter._report())
        problems = self.do(self.fs.monitor.health()).problems
        (problem,) = (each for each in problems if each.kind == m.ProblemKind.UNKNOWN_PROXY)
        self.assertIn("`--trusted-proxy 10.5.0.1`", problem.summary)
        lines = repr(self.audit())
        self.assertIn("SignatureDoesNotMatch", lines)
        self.assertNotIn("10.9.0.1", lines)

    def test_wrong_secrets_behind_an_unknown_proxy(self):
        """A client that guesses one key does not slow another client of the same proxy."""

        def seconds(access_key):
            began = self.clock.seconds()
            self.ask("GET", "/box/a", headers=self.signed("GET", "/box/a", {"Via": "1.1 proxy"}, (access_key, "wrong")))
            return self.clock.seconds() - began

        self.assertGreaterEqual([seconds("guessed") for _ in range(FREE_TRIES + 1)][-1], PENALTY_SECONDS)
        self.assertLess(seconds("mistyped"), PENALTY_SECONDS)

    def test_links_behind_an_unknown_proxy(self):
        """A link has the address of the page that asked for it, or is left for the page to complete."""
        for page, start in ({"Origin": "https://s3.example.org"}, "https://s3.example.org/_share/"), ({}, "/_share/"):
            console = self.console(self.keys, page | {"X-Forwarded-Proto": "https"})
            answer = console("POST share", {"name": "box/a", "seconds": 60})
            self.assertIn(f'"link": "{start}'.encode(), answer.content)

    def test_every_front_end(self):
        """A condition holds in the console and for dfs's own clients too.  A gateway's request without facts gets
        nothing by it."""
        self.ann(statement("*", "*", Condition=OFFICE))
        for self.address, status in ("10.5.0.1", 200), ("192.0.2.1", 403):
            self.assertEqual(self.console(ANN)("GET file?name=box/a").status, status)
        self.denied(self.direct(self.login).stat("box/a"))
        self.denied(self.fs.acting_as(self.login.access_key_id).stat("box/a"))

    def test_tags(self):
        """The tags of the version that is read decide, also for a copy and for the chunks of a large file."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        draft = self.s3.put_object(**BOX, Key="a", Body=b"draft", Tagging="state=draft")["VersionId"]
        self.s3.put_object(**BOX, Key="a", Body=LARGE * 40, Tagging="state=released")
        released = {"StringEquals": {"s3:ExistingObjectTag/state": "released"}}
        s3 = self.ann(statement("GetObject GetObjectTagging", "box/*", Condition=released), statement("PutObject", "*"))
        self.assertEqual(s3.get_object(**BOX, Key="a")["Body"].read(), LARGE * 40)
        for version, code in ({}, ""), ({"VersionId": draft}, DENIED):
            for call in s3.get_object, s3.get_object_tagging:
                self.assertEqual(outcome(call, Key="a", **version), code)
            self.assertEqual(outcome(s3.copy_object, Key="b", CopySource=BOX | {"Key": "a"} | version), code)

    def test_tags_of_parts(self):
        """A part has an id of its own and no tags.  Those of its object decide."""
        upload = self.do(self.fs.multipart.begin("box/b", with_tags(Properties(), [("class", "secret")])))
        parts = [self.do(self.fs.multipart.upload_part(upload, number, b"SECRET")) for number in (1, 2)]
        self.do(self.fs.multipart.complete(upload, parts))
        first = self.do(self.fs.stat(file_id=parts[0].version))
        secret = {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}
        self.ann(*USUAL, statement("GetObject", "box/*", effect="Deny", Condition=secret))
        fs = self.direct(self.login)

        async def read_first():
            return await (await fs.reopen((first, 1, None, 0))).read()

        for call in read_first(), *(fs.stat(file_id=part.version) for part in parts):
            self.denied(call)
        self.do(self.fs.set_properties("box/b", Properties()))
        self.assertEqual(self.do(read_first()), b"SECRET")

    def test_deny_of_a_setting(self):
        """It leaves a user their buckets: they make, tag, rename, delete and restore them."""
        self.ann(statement("*", "*"), statement("PutBucketPolicy", "*", effect="Deny"))
        fs = self.direct(self.login)
        self.do(fs.folders.make("one/", with_tags(Properties(), [("k", "v")])))
        self.do(fs.folders.rename("one/", "two/"))
        self.do(fs.restore(self.do(fs.delete("two/")).file_id, "two/"))
        self.assertEqual(self.do(fs.folders.tags("two/")), {"k": "v"})

    def test_patterns_and_renames(self):
        """A folder moves only if every name in it may."""
        self.ann(statement("*", "box/*"), statement("GetObject", "box/in/*.key", effect="Deny"))
        fs = self.direct(self.login)
        for folder in "box/in/", "box/other/":
            self.do(fs.upload(b"x", f"{folder}a"))
        self.denied(fs.folders.rename("box/in/", "box/out/"))
        self.do(fs.folders.rename("box/other/", "box/out/"))

    def test_bucket_policy(self):
        """Its denials hold for strangers and users, and `dfs public` cannot turn it into wider rules."""
        given, hidden = statement("GetObject", "box/*", Condition=OFFICE), statement("*", "box/*.key", effect="Deny")
        self.s3.put_object(**BOX, Key="a.key", Body=b"x")
        self.s3.put_bucket_policy(**BOX, Policy=policy(*(each | {"Principal": "*"} for each in (given, hidden))))
        for self.address, key, status in ("10.5.0.1", "a", 200), ("10.5.0.1", "a.key", 403), ("192.0.2.1", "a", 403):
            self.assertEqual(self.ask("GET", f"/box/{key}").status, status)
        self.assertEqual(outcome(self.ann(*USUAL).get_object, Key="a.key"), DENIED)
        self.assertEqual(self.do(self.users.public()), [m.Rule("box/", m.Right.READ)])
        self.assertRaises(BadRequest, self.do, self.users.set_public("box/more/", m.Right.LIST))
        self.do(self.users.set_public("box/", 0))
        self.assertEqual(outcome(self.s3.get_bucket_policy), "NoSuchBucketPolicy")

    def test_nothing_to_delete(self):
        """A Deny of deleting tags or a policy refuses no request that finds none, such as a new time by `dfs sync`."""
        denials = [statement(action, "*", effect="Deny") for action in ("DeleteObjectTagging", "DeleteBucketPolicy")]
        self.do(self.users.set_policy("keeps", policy(statement("*", "*"), *denials).encode()))
        own = self.fs.acting_as(self.do(self.users.add("ann", policies=["keeps"])).access_key_id)
        self.s3.put_object(**BOX, Key="plain")
        self.s3.put_object(**BOX, Key="tagged", Tagging="a=b")
        self.do(own.set_properties("box/plain", Properties(modified_ns=1)))
        self.denied(own.set_properties("box/tagged", Properties(modified_ns=1)))

        self.s3.put_bucket_acl(**BOX, ACL="public-read")
        self.do(own.users.set_public("box/", 0))
        self.do(self.users.set_public("box/", m.Right.READ))
        self.denied(own.users.set_public("box/", 0))

    def test_statements_stay_in_their_bucket(self):
        """A pattern in the policy of one bucket opens no other, whatever client has stored it."""
        self.s3.create_bucket(Bucket="other")
        self.s3.put_object(Bucket="other", Key="a", Body=b"x")
        everything = m.Statement(False, m.Action.GET | m.Action.PUT, ("*",))
        self.do(self.users.set_public_policy("box/", m.PublicPolicy(statements=(everything,))))
        self.assertEqual(outcome(self.boto(self.user("bob")).copy_object, Key="b", CopySource="other/a"), DENIED)

    def test_versions_alone(self):
        """ListBucketVersions needs no ListBucket, also where there is no versioning."""
        s3 = self.ann(statement("ListBucketVersions", "box"))
        self.assertEqual([each["Key"] for each in s3.list_object_versions(**BOX)["Versions"]], ["a"])
        self.assertEqual(outcome(s3.list_objects_v2), DENIED)

    def test_first_file(self):
        """It creates a bucket, which a policy can deny."""
        self.ann(statement("*", "*"), statement("CreateBucket", "*", effect="Deny"))
        fs = self.direct(self.login)
        self.do(fs.upload(b"x", "box/b"))
        for call in fs.upload(b"x", "new/b"), fs.copy("box/b", "new/b"), fs.rename("box/b", "new/b"):
            self.denied(call)


class PastTests(RightsCase):
    def test_get_alone(self):
        """It reads no deleted file, by name or by id.  The action for the past does."""
        self.ann(statement("GetObject", "box/*"))
        fs, info = self.direct(self.login), self.do(self.fs.stat("box/a"))
        self.do(self.fs.delete("box/a"))
        self.denied(fs.at_deletion().open("box/a"))
        self.denied(fs.at_deletion().stat("box/a"))
        self.assertRaises(FileGone, self.do, fs.chunks(info))
        history = {"Effect": "Allow", "Action": ["s3:GetObject", "dfs:GetHistory"], "Resource": "*"}
        self.do(self.users.set_policy("p", policy(history).encode()))
        self.assertEqual(self.do(self.do(fs.at_deletion().open("box/a")).read()), b"x")

    def test_usual_policy_restores(self):
        """Who may get, put and delete can bring a file back."""
        self.ann(*USUAL)
        fs, info = self.direct(self.login), self.do(self.fs.stat("box/a"))
        self.do(fs.delete("box/a"))
        self.assertEqual(self.do(fs.restore(info.file_id)).name, "box/a")

    def test_temporary_locks(self):
        """A temporary key sets a retention only by a policy that names it."""
        self.s3.create_bucket(Bucket="lock", ObjectLockEnabledForBucket=True)
        self.ann(statement("PutObject PutObjectRetention", "lock/*"))
        camera, until = self.user("camera", "lock/:write"), datetime.now(UTC) + timedelta(3650)
        lock = {"Bucket": "lock", "Key": "a", "ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
        for keys, code in (camera, DENIED), (self.keys, DENIED), (ANN, ""):
            brief = keys_in(self.boto(keys, service="sts").assume_role(**ROLE))
            self.assertEqual([outcome(self.boto(each).put_object, **lock) for each in (keys, brief)], ["", code])


class GroupTests(RightsCase):
    def test_life(self):
        """A group gives and denies.  Disabled, it shuts its members out.  A later user of a name inherits nothing."""
        s3 = self.ann(*USUAL)
        self.do(self.users.set_policy("keep", policy(statement("DeleteObject", "*", effect="Deny")).encode()))
        self.do(self.users.change_group("team", add=["ann"], attach=["keep", "readwrite"], create=True))
        self.assertEqual([outcome(s3.get_object_tagging, Key="a"), outcome(s3.delete_object, Key="a")], ["", DENIED])
        for call in self.users.remove_policy("keep"), self.users.remove_group("team"):
            self.assertRaises(BadRequest, self.do, call)
        self.do(self.users.change_group("team", disabled=True))
        self.assertEqual(outcome(s3.get_object, Key="a"), DENIED)
        self.do(self.users.remove("ann"))
        self.assertEqual(self.do(self.users.groups()), [m.Group("team", (), ("keep", "readwrite"), True)])

    def test_mistakes(self):
        """A group has only users and policies that exist, and never admin."""
        for error, key, word in (FileNotFound, "add", "b"), (BadRequest, "add", "admin"), (FileNotFound, "attach", "q"):
            self.assertRaises(error, self.do, self.users.change_group("team", create=True, **{key: word}))
        self.assertRaises(FileNotFound, self.do, self.users.change_group("team", disabled=True))


class McTests(RightsCase):
    def get(self, call, keys):
        answer = self.ask("GET", PREFIX + call, headers=self.signed("GET", PREFIX + call, keys=keys))
        self.assertEqual(answer.status, 200, answer.content)
        seal = Seal.of(answer.content)
        key = pbkdf2_hmac("sha256", keys[1].encode(), seal.salt, 8192)
        return json.loads(seal.open(key, answer.content))

    def test_all_keys(self):
        """`mc admin accesskey ls` asks for all users, and a user who is no admin gets their own keys."""
        self.ann(*USUAL)
        self.user("bob")
        self.assertEqual([*self.get("list-access-keys-bulk?all=true&listType=all", ANN)], ["ann"])

    def test_entities(self):
        """`mc admin policy entities` shows what a user has from groups."""
        self.do(self.users.add("bob"))
        self.do(self.users.change_group("team", add=["bob"], attach=["readonly"], create=True))
        call = "idp/builtin/policy-entities?user=bob"
        expected = {"user": "bob", "policies": [], "memberOfMappings": [{"group": "team", "policies": ["readonly"]}]}
        self.assertEqual(self.get(call, self.keys)["userMappings"], [expected])


class KeyTests(RightsCase):
    def test_own_keys(self):
        """The main key makes and revokes further keys.  No other key does, and none touches another user."""
        self.ann(*USUAL)
        main, bob = self.direct(self.login).users.only("ann"), self.do(self.users.add("bob"))
        further = self.do(main.new_key("ann", settings=m.KeySettings(own_policy=m.BUILT_IN["readwrite"])))
        plain = self.do(main.new_key("ann"))
        self.denied(self.direct(further).upload(b"x", "other/a"))
        for login in further, plain, self.do(main.temporary_key()):
            self.denied(self.direct(login).users.new_key("ann"))
        for call in (
            main.new_key("bob"), main.revoke("bob", bob.key), main.revoke("ann"), main.revoke("ann", self.login.key),
            main.add("eve"), main.only("bob").list(), main.only("").policies(), main.change("ann", admin=True),
        ):  # fmt: skip
            self.denied(call)
        self.do(main.enable("ann", further.key, on=False))
        self.do(main.revoke("ann", plain.key))
        self.assertEqual([key.terms.disabled for key in self.do(main.get("ann")).keys], [False, True])

    def test_space_for_admins(self):
        """The policies of users' keys cannot use up those of the cluster."""
        self.patch(own_keys, "MAX_OWN_POLICIES", len(m.BUILT_IN) + 2)
        self.ann(*USUAL)
        own, settings = self.direct(self.login).users, m.KeySettings(own_policy=m.BUILT_IN["readonly"])
        self.do(own.new_key("ann", settings=settings))
        self.denied(own.new_key("ann", settings=settings))
        self.do(self.users.new_key("ann", settings=settings))

    def test_who_may_not(self):
        """Neither a user who is denied it, nor a gateway that is no admin, nor a key that ends."""
        self.ann(*USUAL, {"Effect": "Deny", "Action": "admin:CreateServiceAccount"})
        self.denied(self.direct(self.login).users.new_key("ann"))
        gateway, bob = self.direct(self.do(self.users.add("s3", gateway=True))), self.do(self.users.add("bob"))
        self.denied(gateway.acting_as(bob.access_key_id).users.new_key("bob"))
        self.denied(self.direct(self.do(self.users.add("cy", lifetime=3600))).users.new_key("cy"))

    def test_what_is_anothers(self):
        """A key takes no user's name as its access key, and no policy that its user could not read before."""
        self.do(self.users.set_policy("q", ["other/:read"]))
        self.do(self.users.set_policy("p", ["box/:read"]))
        own = self.direct(self.do(self.users.add("bob", policies=["p"]))).users.only("bob")
        for name in "admin", "bob":
            self.denied(own.new_key("bob", s3_keys=(name, "long-secret")))
        self.denied(own.new_key("bob", settings=m.KeySettings(m.KeyTerms("q"))))
        self.do(own.new_key("bob", settings=m.KeySettings(m.KeyTerms("readonly"))))
        self.do(own.new_key("bob", settings=m.KeySettings(m.KeyTerms("p"))))
        self.denied(own.change_key("bob", self.do(own.get("bob")).keys[-1], m.KeySettings(m.KeyTerms("q"))))
        given = self.do(self.users.new_key("bob", settings=m.KeySettings(m.KeyTerms("q"))))
        self.do(own.enable("bob", given.key, on=False))

    def test_console(self):
        """It gives a key its own policy and end."""
        self.ann(*USUAL)
        call = self.console(ANN)
        made = json.loads(call("POST key", {"name": "ann", "text": "box/:read", "seconds": 60}).content)
        s3 = self.boto((made["key"], made["secret"]))
        self.assertEqual([outcome(s3.get_object, Key="a"), outcome(s3.put_object, Key="a")], ["", DENIED])
        (key,) = json.loads(call("GET keys").content)["keys"]
        self.assertEqual(key["until"] - key["at"], 60_000)

    @slow
    def test_full_disks(self):
        """While nothing else can change, a key ends on time, and can be disabled and revoked."""
        logins = [self.do(self.users.add(name, "box/:all", lifetime=40 if name == "a" else None)) for name in "abc"]
        space = self.cluster.leader().program._service.leader.disk_space
        self.patch(space, "allow_changes", lambda: None)
        space._refuse_changes()
        self.assertRaises(Unavailable, self.do, self.users.add("d"))
        self.do(self.users.enable("b", on=False))
        self.do(self.users.revoke("c"))
        self.clock.advance(11)
        for login in logins:
            self.denied(self.fs.acting_as(login.access_key_id).stat("box/a"))


class AuditTests(RightsCase):
    def test_why(self):
        """The command and the audit line name the same statement."""
        scripts = statement("PutObject", "box/*.sh", effect="Deny", Sid="x")
        s3 = self.ann(statement("*", "box/*", Condition=OFFICE), scripts)
        self.assertEqual([outcome(s3.put_object, Key=key) for key in ("a.sh", "b")], [DENIED, ""])
        refused, stored = self.audit(user="ann", name="box/")
        reason = 'the policy p, statement 2 ("x"): Deny PutObject on box/*.sh'
        expected = {"user": "ann", "access_key": "ann", "address": "10.5.0.1", "action": "s3:PutObject"}
        self.assertEqual(refused, refused | expected | {"names": ["box/a.sh"], "reason": reason})
        self.assertEqual(stored, stored | expected | {"names": ["box/b"], "outcome": "ok"})
        self.assertEqual(self.audit(user="admin", name="box/")[0]["action"], "s3:CreateBucket")
        office, own = m.Facts("10.5.0.1"), self.direct(self.login).users
        self.assertEqual(self.do(self.users.why("PutObject", "box/a.sh", user="ann")), m.Decision(False, reason))
        self.assertIn("condition is not met", self.do(own.why("s3:GetObject", "box/a")).reason)
        self.assertTrue(self.do(own.why("ListBucket", "box", facts=office)).is_allowed)
        self.assertEqual(self.do(own.why("GetObject", "other/a")).reason, "no statement of ann allows it")
        self.denied(own.why("GetObject", "box/a", user="admin"))
        self.denied(own.audit())

    def test_why_keeps_a_bucket_policy_secret(self):
        """A Referer may be the password of a CDN.  Only those who can read the bucket's settings are told it."""
        secret = statement("GetObject", "box/*", Principal="*", Condition={"StringEquals": {"aws:Referer": "hush"}})
        self.s3.put_bucket_policy(**BOX, Policy=policy(secret))
        stranger, writer = (self.direct(self.do(self.users.add(name, f"{name}/:write"))) for name in ("bob", "box"))
        for facts, is_allowed in (m.Facts(), False), (m.Facts(referer="hush"), True):
            decisions = [self.do(fs.users.why("GetObject", "box/a", facts=facts)) for fs in (stranger, writer)]
            told = [(each.is_allowed, "hush" in each.reason) for each in decisions]
            self.assertEqual(told, [(is_allowed, False), (is_allowed, True)])

    def test_wrong_secrets(self):
        """They are counted and slowed.  The right secret is served at once, also from the same address."""
        right, wrong, waits = self.ann(*USUAL), self.boto(("ann", "wrong")), []
        for s3 in [wrong] * (refusals.FREE_TRIES + 2) + [right]:
            began = self.clock.seconds()
            outcome(s3.get_object, Key="a")
            waits.append(self.clock.seconds() - began >= refusals.PENALTY_SECONDS)
        self.assertEqual(waits, [False] * refusals.FREE_TRIES + [True, True, False])
        self.clock.advance(COUNTING_INTERVAL)
        first, rest = self.audit(user="ann")
        self.assertEqual(rest, first | {"time": rest["time"], "count": refusals.FREE_TRIES + 1})
        self.assertEqual((first["address"], first["outcome"]), ("10.5.0.1", "SignatureDoesNotMatch"))

    def test_unnamed_proxy(self):
        """A client that sends a proxy's header keeps its address in the log, for changes and for all refusals."""
        self.ann(*USUAL)
        self.s3.create_bucket(Bucket="other")
        for path, keys in ("/box/a", ANN), ("/other/a", ANN), ("/box/a", ("ann", "wrong")):
            self.ask("DELETE", path, headers=self.signed("DELETE", path, {"X-Forwarded-For": "192.0.2.1"}, keys))
        self.ask("PUT", "/box/b", b"x", self.signed("PUT", "/box/b", keys=ANN))
        logged = {(line["outcome"], line.get("address"), line.get("unnamed_proxy")) for line in self.audit(user="ann")}
        marked = {(each, "10.5.0.1", True) for each in ("ok", "PermissionDenied", "SignatureDoesNotMatch")}
        self.assertEqual(logged, {*marked, ("ok", "10.5.0.1", None)})

    def test_unknown_key(self):
        """Its lookup is no refusal of the gateway's own user."""
        self.assertEqual(outcome(self.boto(("gone", "secret")).get_object, Key="a"), "InvalidAccessKeyId")
        refused = [line for line in self.audit() if line["outcome"] != "ok"]
        self.assertEqual([(line.get("user"), line["access_key"]) for line in refused], [(None, "gone")])
