"""The console's calls and the gateway's figures, on a real cluster and without a browser."""

import json
from contextlib import closing
from http.client import HTTPConnection

from dfs.gateway.console.routes import API, CALLS
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase


class ConsoleTests(ServeCase):
    def ask(self, route, headers, body=None, status=200):
        method, path = route.replace(self.url, "").split()
        with closing(HTTPConnection(self.url.removeprefix("http://"), timeout=TIMEOUT)) as connection:
            sent = json.dumps(body) if isinstance(body, dict) else body
            connection.request(method, path if path.startswith("/") else API + path, sent, headers)
            self.response = connection.getresponse()
            text = self.response.read().decode()
        self.assertEqual(self.response.status, status, f"{route}: {text}")
        return json.loads(text) if self.response.getheader("Content-Type") == "application/json" else text

    def sign_in(self, **given):
        token = self.ask("POST login", {"X-Dfs-Token": ""}, given)["token"]
        cookie = self.response.getheader("Set-Cookie")
        self.assertIn("HttpOnly; SameSite=Strict", cookie)
        return {"Cookie": cookie.partition(";")[0], "X-Dfs-Token": token}

    def ticket(self):
        self.url, ticket = self.document("console")["url"].split("/_console/#login=")
        return ticket

    def test_console(self):
        """Every call needs a session and has the rights of its user; links end; health outlasts the cluster."""
        served = self.serve_new(3, DFS_TRASH="1h")
        ticket = self.ticket()
        self.admin = self.sign_in(ticket=ticket)
        self.ask("POST login", {"X-Dfs-Token": ""}, {"ticket": ticket}, 401)
        self.key = self.ask("POST user", self.admin, {"name": "anna", "prefix": "box/", "rights": 5})
        self.anna = self.sign_in(key="", secret=self.key["login"])
        for name in ("box/a.html", "private/b", "outside"):
            self.ask(f"PUT file?name={name}", self.admin, b"0123456789")
        self.refusals()
        self.rights()
        self.figures()
        self.links()
        self.unplug(*self.disks("disk2", "disk3"))
        self.until(lambda: self.ask("GET health", self.admin)["stale"], "an old health report")
        self.assertNotIn("Traceback", served.errors)

    def refusals(self):
        self.assertIn("<title>", self.ask("GET /_console/", {}))
        for route in (*CALLS, "GET health", "GET /metrics"):
            self.ask(route, {}, status=401)
            if not route.startswith("GET"):
                self.ask(route, {"Cookie": self.admin["Cookie"]}, status=403)
                for body in (b"\xff",) if route == "POST test-notifications" else (b"\xff", b"[]", {"name": 1}):
                    self.ask(route, self.admin, body, 400)
        self.ask("PUT file?name=outside", self.admin, b"other", 409)
        self.ask("POST check-upload", self.admin, {"name": "outside", "size": 1, "replace": False}, 409)
        self.ask("POST delete", self.admin, {"files": [{"name": "outside", "version": "1"}]}, 412)
        self.assertIn("not a size", self.ask("POST quota", self.admin, {"folder": "box/", "quota": "lots"}, 400))

    def rights(self):
        buckets = self.ask("GET files?folder=&after=&deep=", self.anna)["entries"]
        self.assertEqual(buckets, [{"name": "box/", "size": 10}])
        self.assertNotIn("events", self.ask("GET health", self.anna))
        for route, body in (
            ("GET file?name=private/b", None),
            ("PUT file?name=box/new", b"x"),
            ("POST share", {"name": "private/b", "seconds": 60}),
            ("GET access", None),
            ("POST key", {"name": "admin"}),
            ("POST whatif", {"names": ["m1-1"]}),
            ("GET notifications", None),
            ("POST add-notification", {"url": self.url}),
            ("POST remove-notification", {"number": 1, "target": self.url}),
            ("POST test-notifications", {}),
            ("POST node", {"name": "m1-1", "change": "drain", "dry_run": False}),
        ):
            self.ask(route, self.anna, body, 403)

    def figures(self):
        def scrape():
            return self.ask("GET /metrics", {"Authorization": f"Bearer {self.key['login']}"})

        self.until(lambda: 'op="ConsoleUpload",code="OK"} 3' in scrape(), "the gateway's report")
        page = scrape()
        self.assertIn('dfs_bucket_bytes{bucket="box"} 10', page)
        self.assertNotRegex(page, "private|AsUser")
        for text in (page, self.dfs("metrics")):
            self.assertIn('dfs_chunk_bytes_total{node="m1-3",way="received"}', text)
        self.assertRegex(self.dfs("top", "--interval", "0.1"), r"m1-3 +alive +0\.0")

    def links(self):
        def share(session, name):
            return "GET " + self.ask("POST share", session, {"name": name, "seconds": 600})["link"]

        link = share(self.admin, "outside")
        self.assertEqual(self.ask(link, {"Range": "bytes=2-4"}, status=206), "234")
        self.ask("PUT file?name=outside&replace=yes", self.admin, b"new")
        self.ask(link, {}, status=404)
        link = share(self.anna, "box/a.html")
        self.assertEqual(self.ask(link, {}), "0123456789")
        self.assertEqual(self.response.getheader("Content-Type"), "application/octet-stream")
        self.ask("POST revoke", self.admin, {"name": "anna", "key": self.key["key"]})
        self.ask(link, {}, status=403)
        self.ask("GET health", self.anna, status=401)
