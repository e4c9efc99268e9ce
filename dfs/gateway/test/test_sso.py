"""Providers, their tokens, and signing in with them."""

import hashlib
import hmac
import json
import threading
import time
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from attrs import evolve
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.utils import base64url_encode
from twisted.internet.address import IPv4Address
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.errors import BadRequest, FileExists, FileNotFound, PermissionDenied, Unavailable
from dfs.client.logins import Login
from dfs.client.oidc import fetch
from dfs.client.oidc.claims import person_of
from dfs.client.oidc.discovery import WELL_KNOWN
from dfs.gateway.console.routes import API
from dfs.gateway.http import Response
from dfs.gateway.test.provider import ScriptedProvider
from dfs.gateway.test.simulated import BOX, outcome
from dfs.gateway.test.test_sts import ROLE, TemporaryKeyCase, keys_in, policy
from dfs.protocol.messages import ProblemKind
from dfs.test.marks import simulated

RULES = "groups=staff:a", "groups=root:consoleAdmin"
ALLOWED, DENIED = ["", "AccessDenied"], ["AccessDenied"] * 2


@simulated
class ProviderCase(TemporaryKeyCase):
    def setUp(self):
        super().setUp()
        self.provider, self.sts = ScriptedProvider(self), self.boto(self.keys, service="sts")
        self.wait(self.fs.users.set_policy("a", "box/a/:all"))
        self.added = self.add()

    def add(self, rules=RULES, name="id", secret="s3 cret", client="dfs", **options):
        options = {"replace": True} | options
        return self.wait(self.fs.providers.add(name, self.provider.url, client, rules, secret=secret, **options))

    def exchange(self, token=None, **arguments):
        token = token or self.provider.token()
        return keys_in(self.sts.assume_role_with_web_identity(**ROLE, WebIdentityToken=token, **arguments))


class WebIdentityTests(ProviderCase):
    def test_not_replaced_unasked(self):
        """A provider's name is taken for other rules or another secret.  The same words may be given again."""
        self.add(RULES[1:])
        self.add()  # which gives the first rule a revision
        before = self.wait(self.fs.providers.registrations())
        self.add(replace=False)
        for other in {"rules": RULES[1:]}, {"secret": "another"}, {"client": "another"}:
            self.assertRaises(FileExists, self.add, replace=False, **other)
        self.assertEqual(self.wait(self.fs.providers.registrations()), before)

    def test_rights_come_from_rules(self):
        """No match gives no key, and no key from STS is an admin."""
        self.assertEqual(self.reads(self.exchange(f"{self.provider.token(aud=['other', 'dfs'])}\r\n")), ALLOWED)
        self.assertEqual(self.reads(self.exchange(Policy=policy("box/b/*"))), DENIED)
        for groups in (["guests"], "staffers", None, [["staff"]], {"staff": 1}, ["consoleAdmin"]):
            self.assertEqual(self.refusal(self.exchange, self.provider.token(groups=groups)), "AccessDenied")
        root = self.exchange(self.provider.token(groups="root"))
        self.assertEqual(self.reads(root), ["", ""])
        self.assertFalse(self.wait(self.fs.acting_as(root[2]).users.whoami()).user.admin)
        self.assertEqual(self.refusal(self.exchange, DurationSeconds=86400), "ValidationError")

    def test_kinds_of_rules(self):
        """A rule can match a prefix, a nested claim, or an address that was verified."""
        self.add(["sub=repo:us/app:*:a", "kubernetes.io.namespace=ci:a", "email=a@example.com:a"])
        verified = {"email": "a@example.com", "email_verified": True}
        for claims in ({"sub": "repo:us/app:ref:main"}, {"kubernetes.io": {"namespace": "ci"}}, verified):
            self.assertEqual(self.reads(self.exchange(self.provider.token(**claims))), ALLOWED)
        for claims in ({"sub": "repo:us/app2:ref"}, verified | {"email_verified": "false"}):
            self.assertEqual(self.refusal(self.exchange, self.provider.token(**claims)), "AccessDenied")

    def test_bad_tokens(self):
        """Each is refused, and makes the gateway call no other address."""
        provider, token, now = self.provider, self.provider.token, int(time.time())
        head, body, signature = token().split(".")
        pem = provider.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        confused = base64url_encode(b'{"alg": "HS256", "kid": "first"}') + b"." + body.encode()
        stranger = ec.generate_private_key(ec.SECP256R1())
        own = {"jwk": jwt.algorithms.ECAlgorithm.to_jwk(stranger.public_key(), True), "jku": f"{provider.url}/own"}
        for what, bad in {
            "altered": f"{head}.{token(groups='root').split('.')[1]}.{signature}",
            "audience": token(aud="dfs2"),
            "issuer": token(iss=f"{provider.url}/other"),
            "endless": token(exp=None),
            "early": token(nbf=now + 600),
            "nobody": token(sub=None),
            "logout": token(events={}),
            "none": jwt.encode(provider.claims(), None, "none"),
            "public key as secret": (confused + b"." + base64url_encode(hmac.digest(pem, confused, "sha256"))).decode(),
            "other type": jwt.encode(provider.claims(), rsa.generate_private_key(65537, 2048), "RS256"),
            "brings its key": jwt.encode(provider.claims(), stranger, "ES256", own),
            "long": token(padding="x" * 20_000),
            "no token": "é.é.é",
        }.items():
            self.assertEqual(self.refusal(self.exchange, bad), "InvalidIdentityToken", what)
        self.assertEqual(self.refusal(self.exchange, token(exp=now - 60)), "ExpiredTokenException")
        self.assertEqual({path for path, _, _ in provider.asked}, {WELL_KNOWN, "/keys"})

    def test_change_of_keys(self):
        """A new key counts at once, and a withdrawn one for at most a minute."""
        self.exchange(old := self.provider.token())
        self.provider.change_key("second")
        self.exchange(new := self.provider.token())
        self.assertEqual(self.refusal(self.exchange, old), "InvalidIdentityToken")
        self.provider.change_key("third")
        self.cluster.world.clock.advance(61)
        self.assertEqual(self.refusal(self.exchange, new), "InvalidIdentityToken")

    def test_unknown_tokens_share_a_fetch(self):
        """Strangers cannot make the gateway flood the provider."""
        body = urlencode({"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": self.provider.token()}).encode()
        self.provider.change_key("second")
        self.provider.asked.clear()
        sockets = [self.begin("POST", "/", body) for _ in range(20)]
        self.assertEqual({self.answer(each).status for each in sockets}, {400})
        self.assertLessEqual(len(self.provider.asked), 2)

    def test_abandoned_calls(self):
        """Calls that still wait are not made once they are cancelled, or the gateway stops."""
        issuer = self.wait(self.gateway._directory.issuer("id"))
        self.provider.asked.clear()
        for end, error in ((Deferred.cancel, CancelledError), (lambda _: issuer.stop(), Unavailable)):
            end(call := Deferred.fromCoroutine(issuer.call(self.added.endpoints.keys)))
            self.cluster.world.clock.advance(1)
            self.failureResultOf(call, error)
            self.assertEqual(self.provider.asked, [])

    def test_further_gateway(self):
        """It passes tokens to the first, since it may have started while the provider was down."""

        async def ask_first(request, max_body):
            return Response(body=b"first " + await request.read(max_body))

        patch = self.patch(self.gateway, "_further", SimpleNamespace(ask_first=ask_first, count=lambda _: None))
        self.assertEqual(self.ask("POST", "/", b"WebIdentityToken=x").content, b"first WebIdentityToken=x")
        self.assertEqual(self.reads(self.assume(self.keys)), ["", ""])
        patch.restore()

    def test_changes_apply_at_once(self):
        """Keys follow the rules, and end with the provider's key."""
        keys = self.exchange()
        self.add([*RULES, "groups=staff:readonly"])
        self.assertEqual(self.reads(keys), ["", ""])
        providers = self.fs.providers
        for end in (
            lambda: self.add(RULES[1:]),
            lambda: self.add(secret="another"),
            lambda: self.add(name_claim="preferred_username"),
            lambda: self.wait(providers.revoke("id")),
            lambda: (self.wait(providers.remove("id")), self.add()),
        ):
            self.add()
            self.assertEqual(self.reads(keys := self.exchange()), ALLOWED)
            end()
            self.assertEqual(self.reads(keys), DENIED)

    def test_wider_denial(self):
        """A denying rule that is newer than a sign-in counts, since nobody knows whether the person meets it."""
        self.wait(self.fs.users.set_policy("no", policy("*", Effect="Deny").encode()))
        self.add([*RULES, "groups=staff:no"])
        denied, before = self.exchange(), self.exchange(self.provider.token(groups="root"))
        self.add([*RULES, "groups=s*:no"])
        after = self.exchange(self.provider.token(groups="root"))
        self.assertEqual([self.reads(keys) for keys in (denied, before, after)], [DENIED, DENIED, ["", ""]])

    def test_own_folder(self):
        """Its name does not come from what a person can type, unless an admin says so."""
        self.wait(self.fs.users.set_policy("a", policy("box/${aws:username}/*").encode()))
        for claim, own in (("", "id:7"), ("preferred_username", "id:bob%2Fx")):
            self.add(name_claim=claim)
            s3 = self.boto(self.exchange(self.provider.token(preferred_username="bob/x")))
            folders = ("id:7", "id:bob%2Fx", "id:bob/x", "bob/x")
            self.assertEqual([each for each in folders if not outcome(s3.put_object, Key=f"{each}/f")], [own])
        names = {person_of(self.added, {"sub": "é" * 99 + end}).unique_name for end in "ab"}
        self.assertEqual([len(name.encode()) for name in names], [64, 64])

    def test_audit(self):
        """The log names the person, and never the client secret."""
        self.boto(self.exchange()).delete_object(**BOX, Key="a/1")
        self.assertEqual([self.audited("Delete")[name] for name in ("user", "subject")], ["id:anna", "7"])
        self.assertEqual(self.audited("AdmitPerson")["person"], "id:anna")
        self.assertNotIn("cret", str(self.audited("SetProvider")))

    def test_outage(self):
        """Keys and known tokens go on working, and health reports the provider until it is back."""

        def problems(seconds):
            self.cluster.world.clock.advance(seconds)
            found = self.wait(self.fs.monitor.health()).problems
            return [each.subject for each in found if each.kind == ProblemKind.PROVIDER]

        self.gateway._directory.start()
        self.gateway._reporter.start([IPv4Address("TCP", "127.0.0.1", 1)])
        keys, known = self.exchange(), self.provider.token()
        self.provider.change_key("second")
        self.provider.answers["/keys"] = lambda stream: None
        self.assertEqual((problems(35), problems(30)), ([], ["id"]))
        self.assertEqual((self.reads(keys), self.reads(self.exchange(known))), (ALLOWED, ALLOWED))
        self.assertEqual(self.console(self.keys)("GET session").status, 200)
        self.assertEqual(self.refusal(self.exchange), "IDPCommunicationError")
        self.provider.change_key("third")
        self.assertEqual(problems(35), [])


class AddingTests(ProviderCase):
    def test_is_no_user(self):
        """The account of a provider is out of reach of the calls for users."""
        self.assertEqual([each.user.name for each in self.wait(self.fs.users.list())], ["admin"])
        for call in (self.fs.users.new_key("id:"), self.fs.users.revoke("id:")):
            self.assertRaises(FileNotFound, self.wait, call)
        self.wait(self.fs.users.add("id", s3_keys=("chosen", "long enough")))
        self.assertIn("provider id", str(self.assertRaises(BadRequest, self.wait, self.fs.users.remove_policy("a"))))

    def test_who_may(self):
        """Only a gateway vouches for people, and only one that is an admin for admins."""
        root = person_of(self.added, self.provider.claims(groups="root"))
        user = self.fs.acting_as(self.user("ann", ":all,manage")[0]).providers
        gateway = self.fs.acting_as(self.wait(self.fs.users.add("door", gateway=True)).access_key_id).providers
        for call in (user.registrations(), user.admit(self.added, root), gateway.revoke("id"), gateway.remove("id")):
            self.assertRaises(PermissionDenied, self.wait, call)
        self.assertRaises(BadRequest, self.wait, gateway.admit(self.added, evolve(root, name="ann")))
        for front_end, is_admin in ((gateway, False), (self.fs.providers, True)):
            token = self.wait(front_end.admit(self.added, root)).session_token
            self.assertEqual(self.wait(self.fs.acting_as(token).users.whoami()).user.admin, is_admin)

    def test_mistakes(self):
        """A wrong argument or discovery document changes nothing."""
        self.assertRaises(FileNotFound, self.add, ["groups=staff:missing"])
        for options in (
            {"rules": []},
            {"rules": "groups=staff"},
            {"name": "a b"},
            {"name": "twin"},
            {"lifetime": 1e6},
            {"authority": "x"},
        ):
            self.assertRaises(BadRequest, self.add, **options)
        published = self.provider.answers[WELL_KNOWN]
        for change in ({"issuer": "other"}, {"jwks_uri": None}, {"authorization_endpoint": "javascript:1"}):
            self.provider.answers[WELL_KNOWN] = published | change
            self.assertRaises(BadRequest, self.add)
        self.assertEqual(self.wait(self.fs.providers.list()), [self.added])

    def test_long_arguments(self):
        """The refusal says which one is too long."""
        for what, options in {
            "client id": {"client": "é" * 128},
            "scope": {"scope": "x" * 510},  # openid is added
            "name claim": {"name_claim": "x" * 256},
            "claim of a rule": {"rules": f"{'x' * 256}=staff:a"},
            "value of a rule": {"rules": f"groups={'x' * 513}:a"},
            "authority": {"authority": "x" * 20_000},
        }.items():
            self.assertEqual(self.assertRaises(BadRequest, self.add, **options).message, f"the {what} is too long")
        self.add(f"{'x' * 255}={'x' * 512}:a", client="x" * 255)

    def test_answers_are_bounded(self):
        """A redirect is not followed, and a long or slow answer is cut off."""

        def trickle(stream):
            stream.write(b"HTTP/1.0 200 -\r\n\r\n")
            while not over.wait(0.02):
                stream.write(b" ")

        over, answers, url = threading.Event(), self.provider.answers, self.provider.url
        self.addCleanup(over.set)
        answers["/moved"] = lambda stream: stream.write(b"HTTP/1.0 302 -\r\nLocation: /keys\r\n\r\n")
        answers["/slow"], answers["/long"] = trickle, {"keys": "x" * fetch.MAX_ANSWER}
        self.assertEqual(fetch.fetch(f"{url}/moved").status, 302)
        self.assertIn("more than", str(self.assertRaises(Unavailable, fetch.fetch, f"{url}/long")))
        self.assertIn("within", str(self.assertRaises(Unavailable, fetch.fetch, f"{url}/slow", timeout=0.3)))


class SignInTests(ProviderCase):
    def post(self, route, **given):
        body = json.dumps({"provider": "id", "redirect": "http://console/sso/id"} | given).encode()
        return self.ask("POST", API + route, body, {"X-Dfs-Token": "x"})

    def sign_in(self, response=(), claims=(), tokens=(), **given):
        begun = json.loads(self.post("sso-begin").content)
        self.query = dict(parse_qsl(urlsplit(begun["url"]).query))
        token = self.provider.token(**{"nonce": self.query["nonce"], **dict(claims)})
        usual = {"id_token": token, "access_token": "access", "token_type": "bearer"}
        self.provider.answers["/token"] = usual | dict(tokens)
        response = urlencode({"code": "c", "state": self.query["state"], **dict(response)})
        return self.post("login", **{"seed": begun["seed"], "response": response} | given)

    def test_code_flow(self):
        """The gateway proves its secret and the code's verifier, and only a rule makes an admin."""
        for groups, is_admin in (("staff", False), ("root", True)):
            session = json.loads(self.sign_in(claims={"groups": groups}).content)
            self.assertEqual((session["name"], session["admin"]), ("id:anna", is_admin))
        _, headers, form = self.provider.asked[-1]
        challenge = base64url_encode(hashlib.sha256(form["code_verifier"].encode()).digest()).decode()
        self.assertEqual(
            (challenge, headers["Authorization"]), (self.query["code_challenge"], "Basic ZGZzOnMzK2NyZXQ=")
        )

    def test_refusals(self):
        """An answer or a token of another attempt, provider or client begins no session."""
        self.add(name="other", client="other")
        for wrong in (
            {"response": {"state": "é"}},
            {"response": {"iss": "other"}},
            {"response": {"error": "access_denied"}},
            {"seed": "of another tab"},
            {"provider": "other", "claims": {"aud": "other"}},
            {"claims": {"nonce": "of another attempt"}},
            {"claims": {"nonce": None}},
            {"claims": {"iss": "other"}},
            {"claims": {"aud": "other", "azp": "dfs"}},
            {"claims": {"aud": ["dfs", "other"]}},
            {"claims": {"azp": "other"}},
            {"claims": {"groups": "guests"}},
        ):
            answer = self.sign_in(**wrong)
            self.assertEqual((answer.status, answer.getheader("Set-Cookie")), (403, None), wrong)

    def test_userinfo(self):
        """Claims that the token lacks are asked for, and count only for the same person."""
        for subject, status in (("7", 200), ("8", 403)):
            self.provider.answers["/userinfo"] = {"sub": subject, "groups": ["staff"]}
            self.assertEqual(self.sign_in(claims={"groups": None}).status, status)

    def test_userinfo_needs_a_bearer_token(self):
        """A token of an unknown type is not used (Core 3.1.3.3)."""
        for tokens in ({"token_type": "DPoP"}, {"access_token": None}):
            self.assertIn(b"no bearer token", self.sign_in(claims={"groups": None}, tokens=tokens).content)
        self.assertNotIn("/userinfo", [path for path, _, _ in self.provider.asked])

    def test_device_request(self):
        """It has PKCE and no secret in its form, and a long interval is obeyed (RFC 8628, 3.5)."""
        code = {"device_code": "d", "user_code": "U", "verification_uri": "there", "interval": 90}
        self.provider.answers["/device_authorization"] = code
        self.post("sso-poll", **(begun := json.loads(self.post("sso-device").content)))
        first, second = (form for _, _, form in self.provider.asked[-2:])
        challenge = base64url_encode(hashlib.sha256(second["code_verifier"].encode()).digest()).decode()
        self.assertEqual((first["code_challenge"], first["code_challenge_method"]), (challenge, "S256"))
        self.assertNotIn("client_secret", first)
        self.assertEqual(begun["interval"], 90)

    def test_keys_and_links_end_with_the_sign_in(self):
        """What a person hands out lasts no longer, and says so."""
        self.add(lifetime=20)
        login = self.wait(self.fs.providers.admit(self.added, person_of(self.added, self.provider.claims())))
        call = self.console(("", login.line()))
        made = json.loads(call("POST temporary-key", {"seconds": 3600}).content)
        shared = json.loads(call("POST share", {"name": "box/a/1", "seconds": 3600}).content)
        keys = made["key"], made["secret"], made["token"]
        self.assertEqual((made["until"], shared["until"]), (login.expires_ms, login.expires_ms // 1000 * 1000))
        self.assertEqual((self.reads(keys), self.ask("GET", shared["link"]).status), (ALLOWED, 200))
        self.assertEqual(self.refusal(self.assume, keys), "AccessDenied")
        self.cluster.world.clock.advance(20)
        statuses = call("GET session").status, self.ask("GET", shared["link"]).status
        self.assertEqual((self.reads(keys)[0], statuses), ("ExpiredToken", (401, 403)))

    def test_device_flow(self):
        """The gateway passes on each state of a code, and at last a login."""
        answers = self.provider.answers
        answers["/device_authorization"] = {"device_code": "d", "user_code": "U", "verification_uri": "there"}
        begun = json.loads(self.post("sso-device", provider="").content)
        self.assertEqual((begun["url"], begun["user_code"], begun["interval"]), ("there", "U", 5))
        for error in ("authorization_pending", "slow_down"):
            answers["/token"] = {"error": error}
            polled = json.loads(self.post("sso-poll", **begun).content)
            self.assertEqual(polled, {"login": None, "slow_down": error == "slow_down"})
        answers["/token"] = {"error": "access_denied"}
        self.assertEqual(self.post("sso-poll", **begun).status, 403)
        answers["/token"] = {"id_token": self.provider.token()}
        self.assertEqual(Login.parse(json.loads(self.post("sso-poll", **begun).content)["login"]).user, "id:anna")
