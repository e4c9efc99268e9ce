"""Temporary keys from AssumeRole, as boto3 gets and uses them."""

import gc
import json
from urllib.parse import urlencode

from attrs import evolve
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from urllib3 import encode_multipart_formdata

from dfs.client.base import MAX_TEMPORARY
from dfs.client.context import Context
from dfs.client.errors import BadName, PermissionDenied
from dfs.client.small.coalesce import Coalescer
from dfs.gateway.test.simulated import BOX, URL, GatewayCase, outcome
from dfs.protocol.messages import Done, ExpiryRule, Person, RestoreSettings
from dfs.protocol.security import session_tokens
from dfs.protocol.security.session_tokens import Reach

ROLE = {"RoleArn": "arn:xxx:xxx:xxx:xxxx", "RoleSessionName": "job"}
VERSIONING = {"VersioningConfiguration": {"Status": "Enabled"}}


def policy(*resources, action="s3:*", **more):
    statement = {"Effect": "Allow", "Action": action, "Resource": [f"arn:aws:s3:::{each}" for each in resources]}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more]})


def keys_in(answer):
    return tuple(answer["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))


class TemporaryKeyCase(GatewayCase):
    def setUp(self):
        super().setUp()
        self.wait = self.cluster.run
        for key in ("a/1", "b/1"):
            self.s3.put_object(**BOX, Key=key, Body=b"x")

    def assume(self, keys, **arguments):
        return keys_in(self.boto(keys, service="sts").assume_role(**ROLE | arguments))

    def refusal(self, call, *arguments, **keywords):
        return self.assertRaises(ClientError, call, *arguments, **keywords).response["Error"]["Code"]

    def reads(self, keys):
        """The error codes for a/1 and b/1."""
        s3 = self.boto(keys)
        return [outcome(s3.get_object, Key=key) for key in ("a/1", "b/1")]

    def audited(self, request):
        """The last line about such a request."""
        self.cluster.world.clock.advance(2)
        file = self.meta.disk.open("/data/audit.log")
        self.addCleanup(file.close)
        return [line for line in map(json.loads, file.pread(1 << 20, 0).splitlines()) if request in line["request"]][-1]


class AssumeRoleTests(TemporaryKeyCase):
    def setUp(self):
        super().setUp()
        self.ann = self.user("ann", "box/a/:all")

    def test_rights_follow_the_user(self):
        """A key has what its user may do at each moment."""
        keys = self.assume(self.ann)
        self.assertEqual(self.reads(keys), ["", "AccessDenied"])
        self.assertEqual(self.boto(keys, service="sts").get_caller_identity()["UserId"], "ann")
        self.wait(self.fs.users.change("ann", "box/b/:read"))
        self.assertEqual(self.reads(keys), ["AccessDenied", ""])

    def test_session_policy_only_narrows(self):
        """What a policy asks for beyond the user's rights is refused."""
        self.assertEqual(self.reads(self.assume(self.keys, Policy=policy("box/b/*"))), ["AccessDenied", ""])
        self.assertEqual(self.reads(self.assume(self.ann, Policy=policy("box/b/*"))), ["AccessDenied"] * 2)
        self.assertEqual(self.reads(self.assume(self.ann, Policy=policy("*", action="*"))), ["", "AccessDenied"])
        reader = self.boto(self.assume(self.ann, Policy=policy("*", action="s3:GetObject")))
        self.assertEqual(outcome(reader.delete_object, Key="a/1"), "AccessDenied")

    def test_what_cannot_be_obeyed(self):
        """No key is issued for a policy or a parameter that would be ignored."""
        by_acl = policy("box/*", Condition={"StringEquals": {"s3:x-amz-acl": "private"}})
        for arguments, code in (
            ({"Policy": by_acl}, "MalformedPolicyDocument"),
            ({"Policy": policy("box/${jwt:sub}/*")}, "MalformedPolicyDocument"),
            ({"Policy": "{"}, "MalformedPolicyDocument"),
            ({"Policy": policy(*(f"box/{n:0100}*" for n in range(30)))}, "ValidationError"),
            ({"PolicyArns": [{"arn": "arn:aws:iam::aws:policy/readonly"}]}, "ValidationError"),
            ({"DurationSeconds": 8 * 86400}, "ValidationError"),
            ({"RoleSessionName": "a b"}, "ValidationError"),
        ):
            self.assertEqual(self.refusal(self.assume, self.ann, **arguments), code, arguments)
        self.assertEqual(self.refusal(self.boto(self.ann, service="sts").get_session_token), "InvalidAction")

    def test_signature_covers_the_body(self):
        """Only a request that is signed for STS, with its whole body, gets a key."""
        self.assertEqual(self.refusal(self.assume, (self.ann[0], "wrong")), "SignatureDoesNotMatch")
        self.assertEqual(self.ask("POST", "/", b"Action=AssumeRole").status, 403)
        body = urlencode({"Action": "AssumeRole", "Policy": policy("box/a/x*")}).encode()
        request = AWSRequest("POST", f"{URL}/", data=body)
        SigV4Auth(Credentials(*self.ann), "sts", "").add_auth(request)
        self.assertEqual(self.ask("POST", "/", body, request.headers).status, 200)
        self.assertEqual(self.ask("POST", "/", b"Action=AssumeRole", request.headers).status, 403)
        self.assertEqual(self.ask("POST", "/", body, self.signed("POST", "/")).status, 400)  # signed for S3

    def test_manages_nothing(self):
        """Whatever its user may do, a key is no admin, publishes nothing and gets no keys."""
        by_policy = self.wait(self.fs.users.add("bob", policies=["readwrite"], gateway=True))
        by_rule = self.user("cy", "box/:all,manage")
        for lasting in (self.keys, by_rule, (by_policy.access_key_id, by_policy.secret_access_key)):
            keys = self.assume(lasting, Policy=policy("*", action="*"))
            s3, user = self.boto(keys), self.wait(self.fs.acting_as(keys[2]).users.whoami()).user
            self.assertEqual((user.admin, user.gateway, self.reads(keys)), (False, False, ["", ""]))
            self.assertEqual(outcome(s3.put_bucket_versioning, **VERSIONING), "AccessDenied")
            self.assertEqual(outcome(s3.put_bucket_acl, ACL="public-read"), "AccessDenied")
            self.assertEqual(self.refusal(self.assume, keys), "AccessDenied")
            path = "/minio/admin/v3/list-users"
            self.assertEqual(self.ask("GET", path, headers=self.signed("GET", path, keys=keys)).status, 403)

    def test_leaves_no_lifecycle_rule(self):
        """A rule would go on deleting after the key has ended."""
        rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
        lasting = self.user("bob", "box/:all")
        for keys, code in ((self.assume(lasting), "AccessDenied"), (lasting, "")):
            put = self.boto(keys).put_bucket_lifecycle_configuration
            self.assertEqual(outcome(put, LifecycleConfiguration={"Rules": [rule]}), code)

    def test_brings_no_lifecycle_rule(self):
        """Neither a rename nor an undo gives a folder a rule, and the audit log has the refusals."""
        fs = self.fs.acting_as(self.assume(self.keys)[2])
        self.wait(self.fs.folders.set_expiry("box/", [ExpiryRule("box/", 86400_000)]))
        self.wait(fs.folders.rename("box/a/", "box/c/"))
        self.assertRaises(PermissionDenied, self.wait, fs.folders.rename("box/", "other/"))
        restoring = fs._context.mutate(lambda operation: RestoreSettings(operation, "box/", 1), Done)
        self.assertRaises(PermissionDenied, self.wait, restoring)
        self.assertRaises(PermissionDenied, self.wait, fs.folders.set_expiry("box/", ()))
        for request in ("RenameFolder", "RestoreSettings", "SetExpiry"):
            self.assertEqual(self.audited(request)["outcome"], "PermissionDenied")

    def test_long_label(self):
        """The refusal names the limit."""
        error = self.assertRaises(BadName, self.wait, self.fs.users.temporary_key(label="é" * 33))
        self.assertIn("64 bytes", error.hint)

    def test_patterns(self):
        """A session policy may name single objects, as Lakekeeper's do, and have a * within a path, as Nessie's do."""
        for resources in ("box/a/", "box/a/*"), ("box/a/1",), ("box/a*/?",):
            self.assertEqual(self.reads(self.assume(self.keys, Policy=policy(*resources))), ["", "AccessDenied"])

    def test_token_is_needed_whole(self):
        """A token that is missing, cut, of another key or altered is refused."""
        key, secret, text = self.assume(self.ann, Policy=policy("box/a/x*"))
        token = session_tokens.from_text(text)
        wider = session_tokens.sign(evolve(session_tokens.read(token), policy=None), b"")[:-16] + token[-16:]
        for given, code in (
            (None, "InvalidAccessKeyId"),
            (text[:-9], "InvalidToken"),
            (self.assume(self.ann)[2], "InvalidToken"),
            (session_tokens.as_text(wider), "InvalidAccessKeyId"),
        ):
            self.assertEqual(self.reads((key, secret, given))[0], code)

    def test_own_token_gives_no_more(self):
        """Whoever has a login can sign tokens."""
        login = self.wait(self.fs.users.new_key("ann"))
        key = session_tokens.read(self.wait(self.fs.acting_as(login.access_key_id).users.temporary_key()).token)
        for change in ({"user": "admin"}, {"reach": Reach.ADMIN}, {"person": Person("id:a", "id:a", "a", ())}):
            text = session_tokens.as_text(session_tokens.sign(evolve(key, **change), login.secret))
            self.assertRaises(PermissionDenied, self.wait, self.fs.acting_as(text).users.whoami())

    def test_ends_at_once_with_its_user(self):
        """No cache lets a key outlast a disabled or revoked user."""
        keys = self.assume(self.ann)
        for change, code in (
            (self.fs.users.enable("ann", on=False), "AccessDenied"),
            (self.fs.users.enable("ann"), ""),
            (self.fs.users.revoke("ann"), "AccessDenied"),
        ):
            self.reads(keys)  # the gateway remembers the signing key and the object
            self.wait(change)
            self.assertEqual(self.reads(keys)[0], code)

    def test_expiry(self):
        """An upload that began in time is finished."""
        login = self.wait(self.fs.users.temporary_key(10))
        keys = login.access_key_id, login.secret_access_key, login.session_token
        socket = self.begin("PUT", "/box/late", b"a", self.signed("PUT", "/box/late", {"Content-Length": "2"}, keys))
        self.cluster.world.clock.advance(11)
        self.assertEqual(self.reads(keys)[0], "ExpiredToken")
        socket.protocol.dataReceived(b"b")
        self.assertEqual((self.answer(socket).status, self.get("late")), (200, b"ab"))
        self.gateway.services.runtime = evolve(
            self.gateway.services.runtime, wall_time=lambda: login.expires_ms / 1000 - 5
        )
        self.assertEqual(self.reads(keys)[0], "InvalidAccessKeyId")  # metadata's clock counts too

    def test_expires_with_its_parent(self):
        """A key tells the earlier expiry of the key that asked for it."""
        parent = self.wait(self.fs.users.new_key("ann", 100))
        login = self.wait(self.fs.acting_as(parent.access_key_id).users.temporary_key())
        self.assertEqual(login.expires_ms, self.wait(self.fs.users.get("ann")).keys[-1].expires_ms)

    def test_links_and_forms(self):
        """They carry the token and obey its policy, with both versions of signatures."""
        keys = self.assume(self.keys, Policy=policy("box/a/*"))
        for signature in ("s3v4", None):
            s3 = self.boto(keys, signature=signature)
            for key, statuses in (("a/1", (200, 204)), ("b/1", (403, 403))):
                link = s3.generate_presigned_url("get_object", BOX | {"Key": key})
                form = s3.generate_presigned_post("box", key)
                body, kind = encode_multipart_formdata(form["fields"] | {"file": ("f", b"x")})
                posted = self.ask("POST", form["url"], body, {"Content-Type": kind})
                self.assertEqual((self.ask("GET", link).status, posted.status), statuses)

    def test_nothing_is_stored(self):
        """Issuing keys takes no log entry."""
        machine = self.cluster.leader().program._machine
        before = machine.accounts, machine.head.index
        self.assertEqual(len({self.wait(self.fs.users.temporary_key()).secret for _ in range(200)}), 200)
        self.assertEqual((machine.accounts, machine.head.index), before)

    def test_few_clients_are_kept(self):
        """Those of temporary keys displace each other, and none of a lasting key."""
        tokens = [self.wait(self.fs.users.temporary_key()).session_token for _ in range(MAX_TEMPORARY + 1)]
        lasting, oldest, *_ = map(self.fs.acting_as, [self.ann[0], *tokens])
        self.assertIs(self.fs.acting_as(self.ann[0]), lasting)
        self.assertIsNot(self.fs.acting_as(tokens[0]), oldest)

    def test_displaced_clients_are_freed(self):
        """They do not wait for a full collection of garbage, which is rare in a gateway."""

        def live():
            return sum(type(each) in (Context, Coalescer) for each in gc.get_objects())

        gc.freeze()  # what other tests have left would take seconds to walk
        self.addCleanup(gc.unfreeze)
        own = self.wait(self.gateway.services.client())
        tokens = [self.wait(self.fs.users.temporary_key()).session_token for _ in range(MAX_TEMPORARY)]
        list(map(own.acting_as, tokens))
        keys = self.assume(self.ann)
        gc.collect()
        before = live()
        self.boto(keys).put_object(**BOX, Key="a/1", Body=b"y")
        self.assertEqual(self.reads(keys), ["", "AccessDenied"])
        gc.collect()
        gc.disable()
        self.addCleanup(gc.enable)
        list(map(own.acting_as, tokens))
        self.assertLessEqual(live(), before)

    def test_audit(self):
        """The log ties a key to its user, its parent and its session's name."""
        keys = self.assume(self.ann)
        self.boto(keys).delete_object(**BOX, Key="a/1")
        self.assertEqual(self.audited("GetTemporaryKey")["new_key"], keys[0])
        line = self.audited("Delete")
        shown = [line[name] for name in ("user", "key", "temporary_key", "session")]
        self.assertEqual(shown, ["ann", self.ann[0], keys[0], "job"])
