"""A bucket's Deny holds for every key, and rights that an earlier release stored keep their meaning."""

import re
import shlex

from attrs import evolve

from dfs.client.admin.users import parse_policy
from dfs.client.iam.public import exact_public
from dfs.gateway.test.attempts import policy, statement
from dfs.gateway.test.simulated import BOX, outcome
from dfs.gateway.test.test_rights import ANN, DENIED, RightsCase
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import KeySettings, KeyTerms, Right, Rule
from dfs.protocol.messages.public import PublicBlock


def deny(actions, resource, **more):
    return statement(actions, resource, effect="Deny", Principal="*", **more)


class DenialCase(RightsCase):
    def setUp(self):
        super().setUp()
        self.app = self.direct(self.do(self.users.add("ann", ":all", s3_keys=ANN)))
        self.app_s3 = self.boto(ANN)

    def store(self, *statements):
        self.s3.put_bucket_policy(**BOX, Policy=policy(*statements))


class BindingTests(DenialCase):
    def test_nobody_deletes(self):
        """It holds for users and admins, by name and by id, also under a public access block."""
        self.do(self.users.set_public_block("box/", PublicBlock.IS_SET | PublicBlock.POLICIES))
        self.store(deny("DeleteObject", "box/a*"))
        for s3 in self.app_s3, self.s3:
            self.assertEqual(outcome(s3.delete_object, **BOX, Key="a"), DENIED)
        for fs in self.app, self.fs:
            self.denied(fs.delete("box/a"))
            self.denied(fs.rename("box/a", "box/b"))
            self.do(fs.upload(b"x", "box/b"))
            self.do(fs.delete("box/b"))
        self.assertIn("the bucket policy of box", self.do(self.users.why("s3:DeleteObject", "box/a")).reason)
        self.assertRaises(BadRequest, self.do, self.users.set_public("box/other/", 0))
        self.s3.delete_bucket_policy(**BOX)
        self.do(self.app.delete("box/a"))

    def test_only_https(self):
        """Plain HTTP is refused, also for what the gateway checks by itself."""
        self.store(deny("*", "box/*", Condition={"Bool": {"aws:SecureTransport": "false"}}))
        for s3 in self.app_s3, self.s3:
            self.assertEqual(outcome(s3.get_object, **BOX, Key="a"), DENIED)
            self.assertEqual(outcome(s3.list_objects_v2, **BOX), DENIED)
            self.assertEqual(outcome(s3.get_bucket_versioning, **BOX), DENIED)
        self.address = "10.9.0.1"
        headers = self.signed("GET", "/box/a", {"X-Forwarded-For": "10.5.0.1", "X-Forwarded-Proto": "https"}, ANN)
        self.assertEqual(self.ask("GET", "/box/a", headers=headers).status, 200)

    def test_admin_is_not_locked_out(self):
        """An admin reads, replaces and removes a policy that denies all, and a backup goes on reading."""
        file_id = self.do(self.fs.stat("box/a")).file_id
        for _ in range(2):
            self.store(deny("*", "box/*"))
        self.assertIn("Deny", self.s3.get_bucket_policy(**BOX)["Policy"])
        self.assertEqual([each.name for each in self.do(self.fs.list("box/a"))], ["box/a"])
        self.assertEqual(self.do(self.app.list("")), [])
        self.denied(self.app.explain(file_id, 0))
        self.denied(self.fs.upload(b"x", "box/b"))
        self.do(self.users.set_public("box/", 0))
        self.do(self.app.upload(b"x", "box/b"))

    def test_other_buckets(self):
        """A NotResource says nothing about them."""
        denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "NotResource": "arn:aws:s3:::box/a"}
        self.store(denial)
        self.denied(self.app.upload(b"x", "box/b"))
        self.do(self.app.copy("box/a", "other/a"))
        self.assertEqual([each.name for each in self.do(self.app.list(""))], ["other/a"])


class UpgradeTests(DenialCase):
    def problems(self):
        self.clock.advance(30)
        problems = self.do(self.fs.monitor.health()).problems
        return {each.subject: each.summary for each in problems if each.kind in ("wide-rule", "weak-deny")}

    def test_deny(self):
        """A stored Deny locks no key out, and is a problem until the policy is stored again."""
        denial = deny("GetObject", "box/*")
        former = evolve(exact_public(policy(denial).encode(), "box"), binds_keys=False)
        self.do(self.users.set_public_policy("box/", former))
        self.app_s3.get_object(**BOX, Key="a")
        self.assertEqual([*self.problems()], ["box/"])
        self.s3.put_bucket_policy(**BOX, Policy=self.s3.get_bucket_policy(**BOX)["Policy"])
        self.assertEqual(outcome(self.app_s3.get_object, **BOX, Key="a"), DENIED)
        self.assertEqual(self.problems(), {})

    def test_rule(self):
        """A stored prefix without / keeps its reach, and is a problem until it is given with / or *."""
        former = [Rule("bo", Right.READ.value), Rule("logs/", Right.LIST.value)]
        self.do(self.users.change("ann", former))
        self.do(self.users.set_policy("team", parse_policy("team", former)))
        self.do(self.app.stat("box/a"))
        problems = self.problems()
        self.assertEqual([*problems], ["user ann", "policy team"])
        command = shlex.split(re.search("`(.*)`", problems["user ann"])[1])
        self.assertEqual(command, ["dfs", "user", "change", "ann", "--allow=bo/:read", "--allow=logs/:list"])

        self.do(self.users.set_policy("team", "bo*:read"))
        self.do(self.users.change("ann", "bo*:read"))
        self.do(self.app.stat("box/a"))
        self.assertEqual(self.problems(), {})
        self.do(self.users.change("ann", "bo:read"))
        self.denied(self.app.stat("box/a"))

    def test_rule_of_key(self):
        """The rules of a single key count too.  A prefix that no folder looks like is no problem."""
        self.do(self.users.change("ann", [Rule("backup-", Right.READ.value)]))
        for allow in [Rule("bo", Right.READ.value)], "bo*:read", "bo:read":
            settings = KeySettings(KeyTerms(), 0, parse_policy("", allow))
            self.do(self.users.new_key("ann", settings=settings))
        (problem,) = self.problems().values()
        self.assertIn("`dfs user key ann --allow=bo/:read`", problem)
