"""Sessions, shared links and the user of one folder, on a simulated cluster."""

import json

from dfs.client.admin.users import Users
from dfs.gateway.console.routes import API, OF_DISKS
from dfs.gateway.console.test.test_files import BOX, ConsoleCase
from dfs.gateway.console.tokens import LIFETIMES, SCOPE, Token, day_of
from dfs.gateway.server import Gateway
from dfs.metaserver.apply.cluster import users
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import Right, Rule


class SignOutTests(ConsoleCase):
    def test_everywhere(self):
        """The cookie ends at once on a gateway that has seen it and on a new one.  The user's other session stays."""
        first = self.gateway
        keys = self.user("anna", Rule("box/", Right.ALL))
        leaving, staying = self.console(keys), self.console(keys)
        self.gateway = Gateway(first.services.config, first.services.runtime)
        self.assertEqual(self.call("POST logout", by=leaving), {})
        for gateway in self.gateway, first, Gateway(first.services.config, first.services.runtime):
            self.gateway = gateway
            self.call("GET session", 401, leaving)
            self.call("GET may", 401, leaving, **BOX)
            self.call("GET may", 200, staying, **BOX)

    def test_outage(self):
        """While the cluster is away, only the health is shown, and not to a session that was seen to end."""
        leaving = self.console(self.keys)
        self.call("POST logout", by=leaving)

        async def away(*_):
            raise Unavailable("no leader")

        self.patch(Users, "token_key", away)
        self.call("GET health", 401, leaving)
        self.call("GET health")
        self.call("GET may", 503, **BOX)

    def test_temporary_key(self):
        """A session of a temporary key, which single sign-on gives, ends too."""
        login = self.cluster.run(self.fs.users.temporary_key())
        session = self.console(("", login.line()))
        self.call("POST logout", by=session)
        self.call("GET session", 401, session)

    def test_logout_in_an_outage(self):
        """While the cluster cannot record it, the browser loses its cookie, and the user is told what is left."""

        async def end_token(*_):
            raise Unavailable("there is no leader")

        self.patch(type(self.fs.users), "end_token", end_token)
        answer = self.admin("POST logout")
        self.assertIn("Max-Age=0", answer.getheader("Set-Cookie"))
        self.assertRegex(json.loads(answer.content)["note"], "a copy of its cookie would work.*no leader")

    def test_bounded(self):
        """A key's record has a limit, and the sessions that have expired make room."""
        self.patch(users, "MAX_ENDED_TOKENS", 1)
        self.patch(users, "ENDED_TOKEN_MARGIN_MS", 0)
        self.addCleanup(LIFETIMES.update, dict(LIFETIMES))
        LIFETIMES["session"] = 20
        self.assertEqual(self.call("POST logout", by=self.console(self.keys)), {})
        self.assertIn("revoke the key", self.call("POST logout", by=self.console(self.keys))["note"])
        self.wait(25)
        self.assertEqual(self.call("POST logout", by=self.console(self.keys)), {})


class TicketTests(ConsoleCase):
    def ticket(self):
        login = self.cluster.login
        now = self.gateway.services.runtime.wall_time()
        ticket = Token(login.access_key_id, day_of(now), int(now) + LIFETIMES["ticket"], 1)
        return str(ticket.signed(login.signing_key(ticket.day, *SCOPE), "ticket"))

    def sign_in(self, ticket):
        return self.ask("POST", f"{API}login", json.dumps({"ticket": ticket}).encode(), {"X-Dfs-Token": ""}).status

    def new_gateway(self):
        return Gateway(self.gateway.services.config, self.gateway.services.runtime)

    def test_other_gateway(self):
        """The link of `dfs console` works once in the whole cluster."""
        other = self.new_gateway()
        ticket = self.ticket()
        self.assertEqual(self.sign_in(ticket), 200)
        self.gateway = other
        self.assertEqual(self.sign_in(ticket), 401)

    def test_restart(self):
        """It does not work again after a restart, even if the cluster could not record its use.  A new one works."""

        async def away(*_):
            raise Unavailable("no leader")

        self.patch(Users, "end_token", away)
        ticket = self.ticket()
        self.assertEqual([self.sign_in(ticket), self.sign_in(ticket)], [200, 401])
        self.wait(2)
        self.gateway = self.new_gateway()
        self.assertEqual([self.sign_in(ticket), self.sign_in(self.ticket())], [401, 200])


class LinkTests(ConsoleCase):
    def link(self, name, by=None, seconds=600):
        return self.call("POST share", by=by, name=name, seconds=seconds)["link"]

    def test_types(self):
        """Media and PDFs open in the browser.  Whatever could hold a script is a download in a sandbox."""
        saved = "application/octet-stream", "attachment", True
        for name, expected in {
            "a.JPG": ("image/jpeg", "inline", True),
            "a.mp3": ("audio/mpeg", "inline", False),
            "a.mp4": ("video/mp4", "inline", False),
            "a.pdf": ("application/pdf", "inline", False),
            "a.html": saved,
            "a.svg": saved,
            "a.pdf.xhtml": saved,
        }.items():
            self.s3.put_object(Bucket="box", Key=name, Body=b"<script>", ContentType="text/html")
            header = self.ask("GET", self.link(f"box/{name}")).getheader
            way = header("Content-Disposition").partition(";")[0]
            self.assertEqual((header("Content-Type"), way, header("Content-Security-Policy") == "sandbox"), expected)
            self.assertEqual(header("X-Content-Type-Options"), "nosniff")

    def test_follows_and_ends(self):
        """A link follows a rename and a restore.  Its maker ends it alone, and a new link to the file works."""
        self.store("box/a")
        anna, other = self.user_with(Right.ALL), self.user_with(Right.READ)
        link, second = self.link("box/a", anna), self.link("box/a", anna, 60)
        self.cluster.run(self.fs.rename("box/a", "box/b"))
        version = self.cluster.run(self.fs.stat("box/b")).file_id
        self.delete("box/b")
        self.assertEqual(self.ask("GET", link).status, 404)
        self.cluster.run(self.fs.restore(version))
        self.call("POST end-link", 403, other, link=link)
        self.call("POST end-link", 400, anna, link=link[:40])
        self.assertEqual(self.ask("GET", link).content, b"box/a")

        self.call("POST end-link", by=anna, link=link)
        links = link, second, self.link("box/b", anna)
        self.assertEqual([self.ask("GET", each).status for each in links], [403, 200, 200])
        self.call("POST end-link", link=second)
        self.assertEqual(self.ask("GET", second).status, 403)


class HomeTests(ConsoleCase):
    def may(self, by, folder):
        return {name for name, is_held in self.call("GET may", by=by, folder=folder)["may"].items() if is_held}

    def test_folder_that_does_not_exist(self):
        """She lands in it, finds it from the top, and can upload there and nowhere else."""
        anna = self.user_with(Right.ALL, "family/anna/")
        self.assertEqual([self.call("GET session", by=by)["home"] for by in (anna, None)], ["family/anna/", ""])
        for folder, names in ("", ["family/"]), ("family/", ["family/anna/"]), ("family/anna/", []):
            entries = self.call("GET files", by=anna, folder=folder, deep="", after="")["entries"]
            self.assertEqual([each["name"] for each in entries], names)
            self.assertEqual(self.may(anna, folder), set() if names else {"read", "write", "delete"})
        self.assertEqual(anna("PUT file?name=family/anna/a", {"any": "bytes"}).status, 200)

    def test_buttons_and_quota(self):
        """A user of a bucket sees its quota.  A reader is offered no change."""
        self.store("box/a", "box/b", content=b"123")
        self.delete("box/b")
        self.cluster.run(self.fs.folders.set_quota("box", 100))
        reader = self.historian(Right.READ | Right.LIST)
        self.assertEqual(self.call("GET may", by=reader, **BOX)["quota"], {"used": 3, "limit": 100})
        self.assertEqual(self.may(reader, "box/"), {"read", "settings"})
        self.assertEqual(self.may(None, "box/"), {"read", "write", "delete", "publish", "settings"})
        rows = [self.call("GET deleted", by=by, search="")["entries"][0] for by in (reader, None)]
        self.assertEqual([row["may_restore"] for row in rows], [False, True])

    def test_quota_above_her_folder(self):
        """A user who writes in one folder sees the bucket's quota, and a refusal does not advise an admin's command."""
        self.store("box/a", content=b"123")
        self.cluster.run(self.fs.folders.set_quota("box", 10))
        anna = self.user_with(Right.ALL, "box/anna/")
        self.assertEqual(self.call("GET may", by=anna, folder="box/anna/")["quota"], {"used": 3, "limit": 10})
        self.assertIn(b"only 7 B", self.call("POST check-upload", 403, anna, name="box/anna/b", size=8, replace=False))
        self.assertIn(b"ask an admin to raise", anna("PUT file?name=box/anna/b", {"any": "bytes"}).content)

        reader = self.user_with(Right.READ | Right.LIST, "box/anna/")
        for by, folder in (reader, "box/anna/"), (anna, "box/"):
            self.assertIsNone(self.call("GET may", by=by, folder=folder)["quota"])

    def test_quota_under_a_denial(self):
        """A bucket's Deny hides the quota from her, although the gateway could read it."""
        self.cluster.run(self.fs.folders.set_quota("box", 10))
        anna = self.user_with(Right.ALL, "box/anna/")
        self.assertIsNotNone(self.call("GET may", by=anna, folder="box/anna/")["quota"])
        denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::box"}
        self.s3.put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
        self.assertIsNone(self.call("GET may", by=anna, folder="box/anna/")["quota"])

    def test_withheld(self):
        """The gateway tells her nothing of disks, mirrors and the owner's snapshots."""
        self.store("box/anna/a")
        self.cluster.run(self.fs.history.create_snapshot("box/", "owners"))
        anna = self.user_with(Right.ALL, "box/anna/")
        self.cluster.run(self.fs.mirrors.add("attic", "box"))
        viewers = self.user_with(Right.LIST), None
        self.assertEqual([len(self.call("GET settings", by=by, **BOX)["mirrors"]) for by in viewers], [0, 1])
        health = self.call("GET health", by=anna)
        self.assertEqual(set(health), {"stale", "verdict"})
        self.assertEqual(set(health["verdict"]), {"tone", "sign", "headline"})
        for route in OF_DISKS:
            self.call(route, 403, anna, host="", folder="/mnt/a", names=[])
        self.assertEqual(self.call("GET details", by=anna, name="box/anna/a")["storage"][0]["where"], "")
        timelines = [self.call("GET timeline", by=by, folder="box/anna/") for by in (anna, None)]
        self.assertEqual([len(each["snapshots"]) for each in timelines], [0, 1])
        self.call("GET settings", 403, anna, **BOX)
