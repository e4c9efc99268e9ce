"""Public buckets: what a policy, an ACL or `dfs public` allows, and nothing else."""

import json
from random import Random

from botocore import UNSIGNED

from dfs.gateway.test.fuzz import FORM_TYPE, form_body
from dfs.gateway.test.simulated import BOX, MIN_MEMORY, GatewayCase, outcome
from dfs.gateway.test.test_parsers import statement
from dfs.metaserver.leader import census
from dfs.metaserver.tables import census as census_pages
from dfs.protocol.errors import BadRequest, FileNotFound, PermissionDenied
from dfs.protocol.messages import Right, Rule
from dfs.protocol.security.logins import ANONYMOUS, access_key_id
from dfs.protocol.values import Lock
from dfs.simulation.cluster.cluster import ClusterSettings

ARN = "arn:aws:s3:::box"
LARGE = Random(1).randbytes(200_000)
DOWNLOAD = [
    statement(Action=["s3:GetBucketLocation"], Resource=[ARN]),
    statement(Action=["s3:ListBucket"], Resource=[ARN], Condition={"StringEquals": {"s3:prefix": ["pub/"]}}),
    statement(Resource=[f"{ARN}/pub/*"]),
]
"""What `mc anonymous set download` writes."""


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class PublicCase(GatewayCase):
    options = {"memory": MIN_MEMORY}

    def setUp(self):
        super().setUp()
        self.guest, self.wait = self.boto(self.keys, signature=UNSIGNED), self.cluster.run
        for key, content in (("pub/small", b"small"), ("pub/large", LARGE), ("secret", b"secret")):
            self.s3.put_object(**BOX, Key=key, Body=content)

    def status(self, *routes):
        return [self.ask(*route.split(), headers={"Content-Length": "0"}).status for route in routes]


class LeaderTests(PublicCase):
    settings = ClusterSettings(meta_nodes=3)

    def test_leader_change(self):
        """A new leader knows what is public, and what became private again."""
        self.wait(self.fs.users.set_public("box/pub/", Right.READ))
        self.wait(self.fs.users.set_public("box/secret", Right.READ))
        self.assertEqual(self.status("GET /box/secret"), [200])
        self.wait(self.fs.users.set_public("box/secret", 0))
        self.cluster.leader().kill()
        self.assertEqual(self.status("GET /box/secret", "GET /box/pub/small"), [403, 200])

    def test_maintenance(self):
        """A machine may stop while the others can go on, and no longer once one is away."""
        probe = "GET /minio/health/cluster?maintenance=true"
        self.cluster.world.clock.advance(5)
        self.assertEqual(self.status(probe), [200])
        next(node for node in self.cluster.meta.values() if node is not self.cluster.leader()).kill()
        self.cluster.world.clock.advance(15)
        self.assertEqual(self.status(probe), [412])

    def test_maintenance_counts_anew(self):
        """It follows the files also in a cluster that is too large to be counted for every other probe."""
        self.patch(census, "PAGES", 1)
        self.patch(census_pages, "PAGE_ROWS", 2)
        probe = "GET /minio/health/cluster?maintenance=true"
        self.cluster.world.clock.advance(5)
        self.wait(self.fs.monitor.health())
        self.assertEqual(self.status(probe), [200])
        self.wait(self.fs.upload(b"x", "box/single", replication=1))
        self.cluster.world.clock.advance(5)
        self.assertEqual(self.status("GET /health", probe), [200, 412])

    def test_maintenance_delays_no_other_probe(self):
        """A load balancer gets its answer while the files are counted."""
        self.patch(census, "count_page", lambda *_: (census_pages.Page(), b"more"))
        self.patch(census, "PAGES", 1)
        clock = self.cluster.world.clock
        self.begin("GET", "/minio/health/cluster?maintenance=true", b"", {})
        clock.advance(0.2)
        began = clock.now
        self.assertEqual(self.status("GET /health"), [200])
        self.assertLess(clock.now - began, 0.5)


class PublicTests(PublicCase):
    def test_download(self):
        """Guests and other users read and list that prefix, until the policy is deleted."""
        self.assertEqual(self.status("GET /box/pub/small", "GET /nothing/k", "GET /"), [403] * 3)
        self.s3.put_bucket_policy(**BOX, Policy=policy(*DOWNLOAD))
        self.assertEqual(self.s3.get_bucket_policy(**BOX)["Policy"], policy(*DOWNLOAD))
        self.assertTrue(self.s3.get_bucket_policy_status(**BOX)["PolicyStatus"]["IsPublic"])
        for client in (self.guest, self.boto(self.user("other", Rule("other/", Right.ALL)))):
            self.assertTrue(client.get_object(**BOX, Key="pub/large", Range="bytes=9-")["Body"].read() == LARGE[9:])
            self.assertEqual(client.list_objects_v2(**BOX, Prefix="pub/")["KeyCount"], 2)
            self.assertEqual(
                outcome(client.put_object_tagging, Key="pub/small", Tagging={"TagSet": []}), "AccessDenied"
            )
        together = [self.begin("GET", path) for path in ("/box/pub/small", "/box/secret", "/box/pub/small")]
        self.assertEqual([self.answer(each).status for each in together], [200, 403, 200])
        self.assertEqual(self.status("GET /box/pub/missing", "HEAD /box/pub/large"), [404, 200])
        refused = [
            "HEAD /box/secret", "GET /box/missing", "GET /box", "GET /box?prefix=pub", "GET /box?versions&prefix=pub/",
            "GET /box/pub/small?versionId=1", "GET /box/pub/small?tagging", "GET /box?policy",
            "PUT /box/pub/new", "DELETE /box/pub/small", "DELETE /box", "DELETE /box?policy", "GET /box?uploads",
            "GET /box/pub/small?response-content-type=text/javascript",
        ]  # fmt: skip
        self.assertEqual(dict(zip(refused, self.status(*refused), strict=True)), dict.fromkeys(refused, 403))
        self.s3.delete_bucket_policy(**BOX)
        self.assertEqual(self.status("GET /box/pub/small"), [403])

    def test_suffix(self):
        """A link may end in anything but a subresource of objects.  A request that changes something may not."""
        self.wait(self.fs.users.set_public("box/pub/", Right.READ | Right.DELETE))
        suffixes = ("1699999999", "v=", "download", "v=1&v=2", "policy", "location=home", "response-expires=")
        routes = [f"{method} /box/pub/small?{suffix}" for method in ("GET", "HEAD") for suffix in suffixes]
        self.assertEqual(self.status(*routes), [200] * len(routes))
        self.assertEqual(self.status("GET /box/pub/small?torrent", "DELETE /box/pub/small?other"), [403, 403])

    def test_drop_box(self):
        """Guests who may only write store objects, parts and forms, but can neither see nor copy anything."""
        self.wait(self.fs.users.set_public("box/in/", Right.WRITE))
        guest, name = self.guest, {**BOX, "Key": "in/parts"}
        guest.put_object(**BOX, Key="in/large", Body=LARGE)
        name["UploadId"] = guest.create_multipart_upload(**name)["UploadId"]
        parts = [{"PartNumber": 1, "ETag": guest.upload_part(**name, PartNumber=1, Body=b"part")["ETag"]}]
        guest.complete_multipart_upload(**name, MultipartUpload={"Parts": parts})
        form = self.ask("POST", "/box", form_body({"key": "in/form"}, b"form"), {"Content-Type": FORM_TYPE})
        self.assertEqual((form.status, self.get("in/form"), self.get("in/parts")), (204, b"form", b"part"))
        self.wait(self.fs.folders.set_redundancy("box/", "2"))
        self.cluster.world.clock.advance(11)  # the gateway's client remembers the former one
        guest.put_object(**BOX, Key="in/two-copies", Body=b"text")
        self.assertEqual(self.status("HEAD /box/in/large", "GET /box/in/large", "PUT /box/secret"), [403] * 3)
        self.assertEqual(outcome(guest.copy_object, Key="in/copy", CopySource="box/secret"), "AccessDenied")

    def test_delete_with_versions(self):
        """Where anyone may delete, a guest and a user without rights both leave a delete marker."""
        self.s3.put_bucket_versioning(**BOX, VersioningConfiguration={"Status": "Enabled"})
        self.wait(self.fs.users.set_public("box/pub/", Right.DELETE))
        other = self.boto(self.user("other", Rule("other/", Right.ALL)))
        self.guest.delete_object(**BOX, Key="pub/small")
        other.delete_object(**BOX, Key="pub/large")
        self.assertEqual(outcome(other.delete_object, Key="secret"), "AccessDenied")
        markers = self.s3.list_object_versions(**BOX)["DeleteMarkers"]
        self.assertEqual([marker["Key"] for marker in markers], ["pub/large", "pub/small"])

    def test_acl(self):
        """As in S3, public-read lets guests list and not read; the ACL and the policy do not replace each other."""
        self.s3.put_bucket_acl(**BOX, ACL="public-read")
        self.assertEqual(
            self.status("GET /box", "GET /box/secret", "HEAD /box/secret", "GET /box/no"), [200, 403, 403, 404]
        )
        self.s3.put_bucket_policy(**BOX, Policy=policy(*DOWNLOAD))
        acl = self.s3.get_bucket_acl(**BOX)
        self.assertEqual([each["Permission"] for each in acl["Grants"]], ["READ", "FULL_CONTROL"])
        self.s3.put_bucket_acl(**BOX, AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"][1:]})
        self.assertEqual(self.status("GET /box", "GET /box/pub/small"), [403, 200])
        self.assertEqual(outcome(self.s3.create_bucket, ACL="public-read-write"), "BucketAlreadyOwnedByYou")
        self.assertEqual(outcome(self.s3.put_bucket_acl, ACL="authenticated-read"), "NotImplemented")
        self.s3.put_object(**BOX, Key="secret", ACL="public-read")
        self.assertEqual(self.status("GET /box/secret"), [403])

    def test_needs_manage(self):
        """Only who may manage the bucket makes anything public, and only with rights of their own."""
        everything = self.boto(self.user("all", Rule("", Right.ALL)))
        blind = self.boto(self.user("blind", Rule("box/", Right.MANAGE | Right.WRITE)))
        refused = [
            outcome(everything.put_bucket_policy, Policy=policy(*DOWNLOAD)),
            outcome(everything.put_bucket_acl, ACL="public-read"),
            outcome(everything.create_bucket, Bucket="new", ACL="public-read"),
            outcome(blind.put_bucket_policy, Policy=policy(*DOWNLOAD)),
        ]
        self.assertEqual(refused, ["AccessDenied"] * 4)
        self.assertEqual((self.wait(self.fs.users.public()), len(self.s3.list_buckets()["Buckets"])), ([], 1))
        everything.put_bucket_acl(**BOX, ACL="private")
        owner = self.boto(self.user("owner", Rule("box/", Right.ALL | Right.MANAGE)))
        owner.put_bucket_policy(**BOX, Policy=policy(*DOWNLOAD))
        self.assertEqual(self.wait(self.fs.users.public()), [Rule("box/pub/", Right.READ | Right.LIST)])

    def test_checked_by_the_cluster(self):
        """Even with all four rights, and in an open cluster, a gateway's guest gets only objects of that bucket."""
        self.wait(self.fs.users.set_public("box/", Right.ALL))
        self.wait(self.fs.users.protect(False))
        self.wait(self.fs.upload(b"x", "other/k"))
        guest = self.fs.acting_as(access_key_id(ANONYMOUS))
        self.wait(guest.delete("box/secret"))
        for attempt in (
            guest.stat("other/k"),
            guest.delete("box/"),
            guest.upload(b"x", "box/", replace=True),
            guest.upload(b"x", "box/locked", lock=Lock(legal_hold=True)),
            guest.rename("box/pub/small", "box/moved"),
            guest.folders.set_expiry("box/", ()),
            guest.users.set_public_policy("box/", None, 0),
            guest.status(),
        ):
            self.assertRaises(PermissionDenied, self.wait, attempt)

    def test_ends_with_the_bucket(self):
        """Neither a renamed bucket nor the next one of the same name is public."""
        self.wait(self.fs.users.set_public("box/", Right.READ))
        self.wait(self.fs.folders.rename("box/", "moved/"))
        self.s3.create_bucket(Bucket="gone", ACL="public-read")
        self.s3.delete_bucket(Bucket="gone")
        self.assertEqual(self.wait(self.fs.users.public()), [])
        self.assertEqual(self.status("GET /moved/secret"), [403])

    def test_off_after_mc(self):
        """A folder is made private by its name, although mc left out the /.  A wider prefix is named as it is typed."""
        self.s3.put_bucket_policy(**BOX, Policy=policy(statement(Resource=[f"{ARN}/pub*", f"{ARN}/pub2/*"])))
        with self.assertRaises(BadRequest) as refused:
            self.wait(self.fs.users.set_public("box/public/", 0))
        self.assertIn("`dfs public 'box/pub*' --off`", refused.exception.hint)
        self.wait(self.fs.users.set_public("box/pub/", 0))
        self.assertEqual([rule.prefix for rule in self.wait(self.fs.users.public())], ["box/pub2/"])

    def test_encodings(self):
        """A policy may be saved as Windows saves it, and comes back as UTF-8.  Other bytes are told what to do."""
        text = policy(statement(Resource=[f"{ARN}/pub/*"], Sid="SID")).replace("SID", "für alle")

        def put(body):
            return self.ask("PUT", "/box?policy", body, self.signed("PUT", "/box?policy"))

        for body in (text.encode("utf-8-sig"), text.encode("utf-16"), f"\ufeff{text}".encode("utf-16-be")):
            self.s3.delete_bucket_policy(**BOX)
            self.assertEqual((put(body).status, self.s3.get_bucket_policy(**BOX)["Policy"]), (204, text))
        self.assertIn(b"save the text as UTF-8", put(text.encode("latin-1")).content)
        self.assertIn(b"PolicyTooLarge", put(text.replace("ü", "\u20ac" * 8000).encode("utf-16")).content)

    def test_wider_actions(self):
        """Patterns and actions on versions give just the rights that they name, and no guest reaches a version."""
        for actions, rights in (
            (["s3:Get*"], Right.READ),
            (["s3:GetObject", "s3:GetObjectVersion"], Right.READ),
            (["s3:List*", "s3:ListBucketVersions", "s3:Get?bject"], Right.READ | Right.LIST),
            (["s3:*Object"], Right.READ | Right.WRITE | Right.DELETE),
        ):
            self.s3.put_bucket_policy(**BOX, Policy=policy(statement(Action=actions, Resource=[ARN, f"{ARN}/*"])))
            self.assertEqual(self.wait(self.fs.users.public()), [Rule("box/", rights)])
            self.assertEqual(self.status("GET /box/secret?versionId=null", "GET /box?versions"), [403, 403])
        for action in ("s3:GetObjectVersion", "s3:GetObjectV*", "s3:?", "iam:*", "s3:[G]etObject"):
            refused = outcome(self.s3.put_bucket_policy, Policy=policy(statement(Action=action)))
            self.assertEqual(refused, "NotImplemented", action)

    def test_prefixes(self):
        """Rules that the command sets appear as a policy and in the console, on more than one page."""
        users = self.fs.users
        names = [f"b{number:02}/" for number in range(34)]
        for name in names:
            self.wait(self.fs.folders.make(name))
            self.wait(users.set_public(name, Right.READ))
        self.wait(users.set_public("box/pub/", Right.READ))
        self.assertEqual([rule.prefix for rule in self.wait(users.public())], [*names, "box/pub/"])
        self.assertIn(f"{ARN}/pub/*", self.s3.get_bucket_policy(**BOX)["Policy"])
        shown = json.loads(self.console(self.user("ann", Rule("box/", Right.LIST)))("GET public").content)
        self.assertEqual(shown, {"rules": [{"prefix": "box/pub/", "rights": ["read"]}]})
        self.assertRaises(BadRequest, self.wait, users.set_public("box/pub/small", 0))
        self.assertRaises(BadRequest, self.wait, users.set_public("box/", Right.MANAGE))
        self.assertRaises(FileNotFound, self.wait, users.set_public("nothing/", Right.READ))
        self.wait(users.set_public("box/", 0))
        self.assertEqual(outcome(self.s3.get_bucket_policy), "NoSuchBucketPolicy")

    def test_guests_cannot_starve_users(self):
        """Stalled guests use up their own connections and memory, and a user's transfers go on at once."""
        self.wait(self.fs.users.set_public("box/pub/", Right.READ | Right.WRITE))
        http, clock = self.gateway.services.http, self.cluster.world.clock
        http.memory.connections = 20
        for number in range(5):
            self.begin("PUT", f"/box/pub/{number}", bytes(200_000), {"Content-Length": str(5 << 20)})
            self.begin("GET", "/box/pub/large", room=1)
        clock.advance(0.5)
        self.assertEqual((http.memory.guests.held.total > 0, http.memory.users.held.total), (True, 0))
        self.assertEqual(self.status("GET /box/pub/small"), [503])
        for _ in range(20):
            self.begin("POST", "/box", b"", {"Content-Length": "1000", "Content-Type": FORM_TYPE})
        began = clock.seconds()
        self.s3.put_object(**BOX, Key="mine", Body=LARGE)
        self.assertTrue(self.get("mine") == LARGE)
        self.assertLess(clock.seconds() - began, 2)
